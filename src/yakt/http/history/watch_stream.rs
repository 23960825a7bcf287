//! `GET /v1/watch`: each change when it is committed, as server-sent events.
//!
//! A browser does not reconnect after a status other than 200. After a broken connection it sends the last id
//! that it received. So an id is the cursor behind its event, a client whose cursor does not fit this log gets an
//! event that says so, and ids without an event keep its position current. A node that cannot judge the cursor ends
//! the stream after a warning, and so does a listener at its limit of connections.
//!
//! A stream ends when the login of its client ends, or its rights change. The id that it then resumes with is older than
//! these rights, so it gets `reset` too, and then continues at that id under the present rights.

mod log_part;
mod shared_reader;
mod stream_rights;

use std::convert::Infallible;
use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::sync::watch as watch_channel;
use tokio::time::{Instant, timeout_at};

use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::deleted_names::DeletedNames;
use super::history_gap::GapCheck;
use super::node_lag::{self, LEADER_TIMEOUT, NodeLag};
use super::previous_values::PreviousValues;
use super::state_at::PastStates;
use crate::http::NodeContext;
use crate::http::auth::reader_rights::{ChangeReader, ReaderRights};
use crate::http::connections::ShutdownSignal;
use crate::http::extractors::{CheckedExtractor, parse_flag};
use crate::http::open_connections::ShortConnection;
use crate::http::query_parameters::query_parameters;
use crate::http::query_warnings::QueryWarnings;
use crate::http::read_confirmation::is_event_source;
use crate::http::response::HttpError;
use crate::http::v1::deltas::CURSOR_SCHEMA;
use crate::http::v1::deltas::cursor::{ClientCursor, CursorWriter, DeltaPosition};
use yakt_core::base::ids::{Epoch, Offset};
use yakt_core::base::metrics::GaugeGuard;
use yakt_core::describe::resource_names::UNKNOWN_NAMES_WARNING;

pub(in crate::http) use shared_reader::SharedLogReader;
use shared_reader::{QuorumUpdate, WatchUpdate};
use stream_rights::{StreamRights, may_resume_at};

/// How long a client waits before it reconnects.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// How long a client waits before it reconnects if there are too many connections.
const OVERLOAD_RECONNECT_DELAY: Duration = Duration::from_secs(10);
/// Longest pause in a stream, because proxies close idle connections.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// The position of a client whose cursor does not fit this log.
const UNKNOWN_POSITION: Offset = -1;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct WatchQuery {
        /// The last id, or an end offset: only changes after it; default: only new changes.
        after: Option<String> = Schema(CURSOR_SCHEMA),
        /// true: add the old values of configurations, quotas, replicas and leaders.
        before: Option<String> = Flag,
        /// true: at most 20 changes in an entry.
        fold: Option<String> = Flag,
        #[serde(flatten)]
        filter: ChangeFilter,
    }
}

/// `GET /v1/watch`.
pub(crate) async fn get_watch_stream(
    State(context): State<Arc<NodeContext>>,
    Extension(reader): Extension<SharedLogReader>,
    Extension(past_states): Extension<PastStates>,
    Extension(names): Extension<DeletedNames>,
    Extension(warnings): Extension<QueryWarnings>,
    short_connection: Option<Extension<ShortConnection>>,
    shutdown: Option<Extension<ShutdownSignal>>,
    client: ChangeReader,
    gap_check: GapCheck,
    headers: HeaderMap,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<WatchQuery>>,
) -> Result<Response, HttpError> {
    query.filter.validate(&client.current_rights()?.0)?;
    let has_before = parse_flag("before", query.before)?;
    let folds = parse_flag("fold", query.fold)?.unwrap_or(false);
    // Some clients send the header before they have an id.
    let last_event_id = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let (id_source, last_id) = match last_event_id.filter(|id| !id.is_empty()) {
        Some(id) => ("Last-Event-ID", Some(id.to_owned())),
        None => ("after", query.after),
    };
    let cursor = last_id.as_deref().map(|id| parse_event_id(id_source, id)).transpose()?;
    let position = find_position(&context, cursor).await;
    let lag = match position {
        Ok(_) => node_lag::check_is_current(&context).await.err(),
        Err(lag) => Some(lag),
    };
    let state = context.user_visible_state();
    let end = state.log.end();
    let quorum = QuorumUpdate::from(&*state);
    let rights = client.rights(&state)?;
    let has_other_rights =
        cursor.is_some_and(|cursor| !may_resume_at(cursor, &rights, &state.image));
    let position = position.ok().map(|position| position.unwrap_or(end));
    let first_offset = state.log.history().map_or(0, |history| history.first_offset());
    let gap = match position.is_some_and(|offset| (0..first_offset).contains(&offset)) {
        true => Box::pin(gap_check.find_gap(&state)).await,
        false => None,
    };
    let gap_text = match gap {
        Some(gap) if !is_event_source(&headers) => return Err(gap),
        gap => gap.map(HttpError::into_message),
    };
    let cursors = CursorWriter::new(&state).with_rights_tag(rights.tag());
    let ids = EventIds(cursors);
    // The client keeps its own cursor until it gets a change or `reset`.
    let first_id = last_id.or_else(|| position.map(|position| ids.at_offset(position)));
    let refusal = gap_text.or_else(|| short_connection?.keep().err());
    let retry = if refusal.is_some() { OVERLOAD_RECONNECT_DELAY } else { RECONNECT_DELAY };
    let hello = match rights.describes_cluster() {
        true => encode_event("hello", first_id.as_deref(), &quorum),
        false => encode_event("hello", first_id.as_deref(), &serde_json::json!({})),
    };
    if let Some(lag) = lag {
        lag.warn(&warnings);
    }
    let warning = lag.map(|lag| warning_event(first_id.as_deref(), lag.text()));
    let retry = format!("retry: {}\n", retry.as_millis());
    let overload_end = refusal
        .as_ref()
        .map(|reason| [warning_event(first_id.as_deref(), reason), format!("{retry}\n").into()]);
    let updates = reader.subscribe(&context, names);
    // This update may be slightly older than `hello`. The next event may then repeat something, but never
    // contradicts it.
    let last_quorum_update = updates.borrow().quorum.clone();
    let hello = [retry.into(), hello];
    let watcher = position.filter(|_| refusal.is_none()).map(|position| Watcher {
        _counted: context.metrics.http.streams.count_until_dropped(),
        has_warned_of_names: false,
        has_other_rights,
        updates,
        reader,
        rights: Some(StreamRights::new(client, &rights, &state.image)),
        filter: query.filter,
        should_fold_entries: folds,
        previous_values: (has_before == Some(true)).then(|| {
            Box::new(PreviousValues {
                context,
                past_states,
                published_image: Some(state.image.clone()),
                last_built_offset: None,
                should_fold_entries: folds,
            })
        }),
        last_quorum_update,
        min_update_offset: end,
        next_offset: position,
        heartbeat_interval: HEARTBEAT_INTERVAL,
        next_heartbeat: Instant::now() + HEARTBEAT_INTERVAL,
    });
    let change_events = stream::unfold(watcher.map(Box::new), async |watcher| {
        let mut watcher = watcher?;
        watcher.next_event().await.map(|next_event| (next_event, Some(watcher)))
    });
    // A response without an end would delay the shutdown of the node.
    let stop = ShutdownSignal::wait(shutdown.map(|Extension(signal)| signal));
    let events =
        stream::iter(hello.into_iter().chain(warning).chain(overload_end.into_iter().flatten()))
            .chain(change_events.take_until(stop))
            .map(Ok::<_, Infallible>);
    let response_headers = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CACHE_CONTROL, "no-cache"),
        // Without this, nginx buffers events.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    Ok((response_headers, Body::from_stream(events)).into_response())
}

fn parse_event_id(source: &str, text: &str) -> Result<ClientCursor, HttpError> {
    let cursor = ClientCursor::parse(text);
    cursor.ok_or_else(|| {
        HttpError::bad_request(format!("{source} must be an end offset, or the id of an event."))
    })
}

/// The offset at which the stream of a client with this cursor begins; `None`: at the present. The client may have changes
/// from another node, and a node that is behind must not take its cursor for a wrong one: it would repeat them.
async fn find_position(
    context: &NodeContext,
    cursor: Option<ClientCursor>,
) -> Result<Option<Offset>, NodeLag> {
    let offset = cursor.map_or(0, ClientCursor::required_offset);
    if let Err(lag) = node_lag::reach_offset(context, offset).await {
        // It may be about to find its leader.
        context.wait_for_offset(offset, LEADER_TIMEOUT).await.ok_or(lag)?;
    }
    let state = context.current_state();
    node_lag::check_has_log(&state)?;
    Ok(cursor.map(|cursor| {
        if cursor.is_from_log(&state) { cursor.position.offset } else { UNKNOWN_POSITION }
    }))
}

/// Makes the ids of a stream.
struct EventIds(CursorWriter);

impl EventIds {
    /// The id for an end offset within the state of the writer.
    fn at_offset(&self, offset: Offset) -> String {
        self.0.text(DeltaPosition::at_offset(offset), offset)
    }

    /// The id for an end offset within a batch of this epoch, which may be newer than that state.
    fn in_epoch(&self, offset: Offset, epoch: Epoch) -> String {
        self.0.text_in_epoch(DeltaPosition::at_offset(offset), offset, epoch)
    }
}

/// An event in the format of the stream.
fn encode_event(name: &str, id: Option<&str>, data: &impl Serialize) -> Bytes {
    // JSON without line breaks is one line of data.
    let data = serde_json::to_string(data).expect("it has no keys but text");
    let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
    format!("event: {name}\n{id}data: {data}\n\n").into()
}

fn warning_event(id: Option<&str>, text: &str) -> Bytes {
    encode_event("warning", id, &serde_json::json!({ "warning": text }))
}

/// The stream of one client. The next event is created only after the client has read the previous one, so a
/// slow client takes the memory of a single piece of text.
struct Watcher {
    reader: SharedLogReader,
    updates: watch_channel::Receiver<Arc<WatchUpdate>>,
    /// `None`: the stream has no client, in a test.
    rights: Option<StreamRights>,
    filter: ChangeFilter,
    should_fold_entries: bool,
    /// `None`: the client wants no old values.
    previous_values: Option<Box<PreviousValues>>,
    /// The last state of the quorum that was sent.
    last_quorum_update: QuorumUpdate,
    /// Updates that end before this offset are older than the client's position.
    min_update_offset: Offset,
    /// The client has everything below this offset.
    next_offset: Offset,
    /// Interval of events, or of ids without an event.
    heartbeat_interval: Duration,
    next_heartbeat: Instant,
    /// Whether the client knows that changes lack a name.
    has_warned_of_names: bool,
    /// Whether the client is still to be told that its earlier events were made for other rights.
    has_other_rights: bool,
    _counted: GaugeGuard,
}

impl Watcher {
    /// The next event, as soon as there is one. `None`: the stream ends.
    async fn next_event(&mut self) -> Option<Bytes> {
        let mut is_heartbeat_due = false;
        let mut has_turn = false;
        let next_event = loop {
            let update = self
                .updates
                .wait_for(|update| update.end_offset >= self.min_update_offset)
                .await
                .ok()?
                .clone();
            let (rights_tag, sees_quorum) =
                self.unchanged_rights().map(|rights| (rights.tag(), rights.describes_cluster()))?;
            let cursors = update.cursors.clone().with_rights_tag(rights_tag);
            let ids = EventIds(cursors);
            let oldest = update.log.as_ref().map_or(0, |log| log.first_offset());
            let has_other_rights = mem::take(&mut self.has_other_rights);
            let reason = match self.next_offset {
                UNKNOWN_POSITION => Some(ResetReason::OtherLog),
                offset if offset < oldest => Some(ResetReason::HistoryDeleted),
                _ => has_other_rights.then_some(ResetReason::RightsChanged),
            };
            if let Some(reason) = reason {
                if reason != ResetReason::RightsChanged {
                    (self.next_offset, self.min_update_offset) =
                        (update.end_offset, update.end_offset);
                }
                let id = ids.at_offset(self.next_offset);
                break encode_event("reset", Some(&id), &Reset { oldest, reason });
            }
            let current_offset = self.next_offset;
            if sees_quorum && update.quorum != self.last_quorum_update {
                self.last_quorum_update.clone_from(&update.quorum);
                break encode_event("quorum", Some(&ids.at_offset(current_offset)), &update.quorum);
            }
            if is_heartbeat_due {
                let id = ids.at_offset(current_offset);
                // Without a leader, silence does not mean that nothing changes.
                break match update.quorum.leader {
                    Some(_) => format!("id: {id}\n\n").into(),
                    None => warning_event(Some(&id), NodeLag::NoLeader.text()),
                };
            }
            if let Some(log) = &update.log
                && self.next_offset < update.end_offset
            {
                if !mem::take(&mut has_turn) {
                    self.reader.turns.wait_for_turn().await;
                }
                // A waiting stream does not keep the memory of this future.
                let (text, end) = Box::pin(self.render_next_part(log, &ids)).await?;
                // This part may have been read for a client with a newer state.
                (self.next_offset, self.min_update_offset) = (end, end);
                if !text.is_empty() {
                    break text;
                }
                // A filter may remove most of a long log.
                is_heartbeat_due = Instant::now() >= self.next_heartbeat;
                continue;
            }
            if let Some(previous_values) = &mut self.previous_values {
                previous_values.published_image = Some(update.image.clone());
            }
            drop((update, ids));
            // A leader writes regularly, but the client does not see what the filter removes.
            let change = timeout_at(self.next_heartbeat, self.updates.changed());
            match self.reader.turns.resume_in_turn(pin!(change)).await {
                Ok(change_result) => change_result.ok()?,
                Err(_) => is_heartbeat_due = true,
            }
            has_turn = true;
        };
        self.next_heartbeat = Instant::now() + self.heartbeat_interval;
        Some(next_event)
    }

    /// The client's rights in the newest state; `None`: they are not those with which the stream began.
    fn unchanged_rights(&mut self) -> Option<ReaderRights> {
        self.rights.as_mut().map_or_else(|| Some(ReaderRights::default()), StreamRights::check)
    }

    /// The text for the next part of the log, and where that part ends.
    async fn render_next_part(
        &mut self,
        log: &Arc<CommittedLog>,
        ids: &EventIds,
    ) -> Option<(Bytes, Offset)> {
        let part = self.reader.part_at(self.next_offset, log).await.ok()?;
        if part.has_unknown_names && !mem::replace(&mut self.has_warned_of_names, true) {
            // Without an id, the client keeps its own.
            return Some((warning_event(None, UNKNOWN_NAMES_WARNING), self.next_offset));
        }
        // The part can be newer than the last check.
        let rights = Some(self.unchanged_rights()?).filter(|rights| !rights.sees_everything());
        let limited_filter = rights.map(|rights| self.filter.clone().with_rights(rights));
        let (filter, folds) =
            (limited_filter.as_ref().unwrap_or(&self.filter), self.should_fold_entries);
        let text = match &mut self.previous_values {
            // This text is not shared, so that other streams do not wait for a past state.
            Some(values) => {
                let entries = part.entries(filter, folds);
                let (entries, _) = values.add_to_entries(entries, log, filter).await.ok()?;
                part.render_entries(&entries, ids)
            }
            None => part.text(filter, folds, ids),
        };
        Some((text, part.end_offset))
    }
}

/// The events cannot update the client's state, so it must read that again.
#[derive(Serialize)]
struct Reset {
    oldest: Offset,
    reason: ResetReason,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum ResetReason {
    /// The log no longer has the changes after the client's id. The stream continues at the present.
    HistoryDeleted,
    /// The id is not one of this log. The stream continues at the present.
    OtherLog,
    /// The client may lack objects that it now sees, or have some that it does not. No event is left out.
    RightsChanged,
}

#[cfg(test)]
mod tests {
    use std::future;

    use super::*;
    use crate::feed::PublishedState;
    use crate::feed::metadata_log::tests::{Store, test_batch};
    use crate::feed::metadata_log::{LogHistory, MetadataLog};
    use yakt_core::base::ids::BrokerId;
    use yakt_core::base::metrics::Gauge;

    const EPOCH: Epoch = 1;

    /// An idle log with this many records, for a client that knows it up to `end`.
    fn idle_update(records: Offset, end: Offset) -> Arc<WatchUpdate> {
        let batches = (0..records).map(|offset| test_batch(offset, EPOCH, 1)).collect();
        let history = Arc::new(Store(batches)) as Arc<dyn LogHistory>;
        let tail = MetadataLog::new(end, [], history);
        Arc::new(WatchUpdate::new(
            &PublishedState { log: tail, ..state_with_leader() },
            DeletedNames::default(),
        ))
    }

    fn state_with_leader() -> PublishedState {
        let mut state = PublishedState::default();
        state.quorum.leader = Some(BrokerId(1));
        state
    }

    fn test_watcher(
        updates: watch_channel::Receiver<Arc<WatchUpdate>>,
        heartbeat_interval: Duration,
    ) -> Watcher {
        let last_quorum_update = QuorumUpdate::from(&state_with_leader());
        let reader = SharedLogReader::default();
        let filter = ChangeFilter::default();
        let next_heartbeat = Instant::now() + heartbeat_interval;
        Watcher {
            reader,
            updates,
            rights: None,
            has_other_rights: false,
            filter,
            should_fold_entries: false,
            previous_values: None,
            last_quorum_update,
            min_update_offset: 0,
            next_offset: 0,
            heartbeat_interval,
            next_heartbeat,
            has_warned_of_names: false,
            _counted: Arc::<Gauge>::default().count_until_dropped(),
        }
    }

    /// A leader writes regularly, and a filter may remove all of it. Proxies must not take that for a dead
    /// connection, and a client that reconnects must not ask for the removed records again.
    #[tokio::test]
    async fn watcher_without_matches_still_receives_offsets() {
        let heartbeat_interval = Duration::from_millis(30);
        let (update_sender, updates) = watch_channel::channel(idle_update(7, 7));
        let mut watcher = test_watcher(updates, heartbeat_interval);
        let commits = async {
            for end in 8..Offset::MAX {
                tokio::time::sleep(heartbeat_interval / 10).await;
                update_sender.send_replace(idle_update(end, end));
            }
        };
        let heartbeat = tokio::select! {
            () = commits => panic!("it has no end"),
            heartbeat = watcher.next_event() => heartbeat.expect("nobody has ended it"),
        };
        let heartbeat = std::str::from_utf8(&heartbeat).expect("text");
        let offset = heartbeat
            .strip_prefix("id: ")
            .expect("a heartbeat begins with its id")
            .split('-')
            .next()
            .unwrap();
        assert!(offset.parse::<Offset>().is_ok_and(|offset| offset >= 7), "{heartbeat}");
    }

    #[tokio::test]
    async fn watcher_without_leader_repeats_a_warning() {
        let update =
            Arc::new(WatchUpdate::new(&PublishedState::default(), DeletedNames::default()));
        let (_update_sender, updates) = watch_channel::channel(update);
        let mut watcher = test_watcher(updates, Duration::from_millis(10));
        for name in ["quorum", "warning", "warning"] {
            let event = watcher.next_event().await.expect("nobody has ended it");
            assert!(
                event.starts_with(format!("event: {name}\nid: 0-0-0-0\n").as_bytes()),
                "{event:?}"
            );
        }
    }

    /// A part that was read for another client may end after the state that this stream knows.
    #[tokio::test]
    async fn watcher_ahead_of_published_offset_waits_for_next_update() {
        let (update_sender, updates) = watch_channel::channel(idle_update(10, 4));
        let mut watcher = test_watcher(updates, Duration::from_millis(30));
        let newer_update = idle_update(10, 10);
        let log = newer_update.log.as_ref().expect("it has a log");
        assert_eq!(watcher.reader.part_at(0, log).await.expect("it can be read").end_offset, 10);
        let commits = async {
            tokio::task::yield_now().await;
            update_sender.send_replace(Arc::clone(&newer_update));
            future::pending::<()>().await;
        };
        let next_event = tokio::select! {
            () = commits => None,
            next_event = watcher.next_event() => next_event,
        };
        assert_eq!(next_event.as_deref(), Some(&b"id: 10-0-10-0\n\n"[..]));
    }
}
