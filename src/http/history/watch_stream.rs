//! `GET /v1/watch`: each change when it is committed, as server-sent events.
//!
//! A browser does not reconnect after a status other than 200. After a broken connection it sends the last id
//! that it received. So an id is the end offset of a whole batch, a client that is too far behind gets an
//! event that says so, and ids without an event keep its position current.

mod shared_reader;

use std::convert::Infallible;
use std::future;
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
use tokio::time::{Instant, timeout, timeout_at};

use super::change_filter::ChangeFilter;
use super::previous_values::PreviousValues;
use super::state_at::PastStates;
use crate::http::HttpContext;
use crate::http::connections::{ShortConnection, ShutdownSignal};
use crate::http::extractors::{CheckedExtractor, KnownHost, parse_flag};
use crate::http::query_parameters::query_parameters;
use crate::http::response::HttpError;
use crate::ids::Offset;

pub(in crate::http) use shared_reader::SharedLogReader;
use shared_reader::{QuorumUpdate, WatchUpdate};

/// How long a client waits before it reconnects.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// The same if there are too many connections.
const OVERLOAD_RECONNECT_DELAY: Duration = Duration::from_secs(10);
/// Longest pause in a stream, because proxies close idle connections.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// Longest wait until this node reaches a given offset.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// After that, the longest wait until this node has all that the leader has committed.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct WatchQuery {
        /// An end offset: only changes after it; default: only new changes.
        after: Option<String> = Integer,
        /// true: add the old values of configurations, quotas, replicas and leaders. CSV has them by default.
        before: Option<String> = Flag,
        /// true: at most 20 changes in an entry.
        fold: Option<String> = Flag,
        #[serde(flatten)]
        filter: ChangeFilter,
    }
}

/// `GET /v1/watch`.
pub(crate) async fn get_watch_stream(
    State(context): State<HttpContext>,
    Extension(reader): Extension<SharedLogReader>,
    Extension(past_states): Extension<PastStates>,
    short_connection: Option<Extension<ShortConnection>>,
    shutdown: Option<Extension<ShutdownSignal>>,
    _: KnownHost,
    headers: HeaderMap,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<WatchQuery>>,
) -> Result<Response, HttpError> {
    query.filter.validate()?;
    let has_before = parse_flag("before", query.before)?;
    let folds = parse_flag("fold", query.fold)?.unwrap_or(false);
    let last_event_id =
        headers.get("last-event-id").and_then(|id| id.to_str().ok().map(str::to_owned));
    let after_offset = last_event_id.or(query.after);
    let after_offset =
        after_offset.map(|text| text.parse::<Offset>().ok().filter(|offset| *offset >= 0));
    let after_offset = match after_offset {
        Some(None) => return Err(HttpError::bad_request("after must be an end offset.")),
        parsed => parsed.flatten(),
    };
    if let Some(after_offset) = after_offset {
        // The client may have changes from another node that this one does not have yet.
        if context.wait_for_offset(after_offset, CATCH_UP_TIMEOUT).await.is_none() {
            timeout(LEADER_TIMEOUT, context.catch_up_with_leader()).await.ok();
        }
    }
    let state = context.user_visible_state();
    let end = state.log.end();
    let quorum = QuorumUpdate::from(&*state);
    let position = after_offset.unwrap_or(end);
    let retry = if short_connection.is_some() { OVERLOAD_RECONNECT_DELAY } else { RECONNECT_DELAY };
    let hello = encode_event("hello", position, &quorum);
    let updates = reader.subscribe(&context);
    // This update may be slightly older than `hello`. The next event may then repeat something, but never
    // contradicts it.
    let last_quorum_update = updates.borrow().quorum.clone();
    let hello = [format!("retry: {}\n", retry.as_millis()).into(), hello];
    let watcher = short_connection.is_none().then(|| Watcher {
        updates,
        reader,
        filter: query.filter,
        should_fold_entries: folds,
        previous_values: (has_before == Some(true)).then(|| PreviousValues {
            context,
            past_states,
            published_image: Some(state.image.clone()),
            last_built_offset: None,
            should_fold_entries: folds,
        }),
        last_quorum_update,
        min_update_offset: end,
        next_offset: position,
        heartbeat_interval: HEARTBEAT_INTERVAL,
        next_heartbeat: Instant::now() + HEARTBEAT_INTERVAL,
    });
    let change_events = stream::unfold(watcher, async |watcher| {
        let mut watcher = watcher?;
        watcher.next_event().await.map(|next_event| (next_event, Some(watcher)))
    });
    // A response without an end would delay the shutdown of the node.
    let stop = async {
        match shutdown {
            Some(Extension(ShutdownSignal(mut stop))) => drop(stop.wait_for(|stop| *stop).await),
            None => future::pending().await,
        }
    };
    let events = stream::iter(hello).chain(change_events.take_until(stop)).map(Ok::<_, Infallible>);
    let response_headers = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CACHE_CONTROL, "no-cache"),
        // Without this, nginx buffers events.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    Ok((response_headers, Body::from_stream(events)).into_response())
}

/// An event in the format of the stream.
fn encode_event(name: &str, id: Offset, data: &impl Serialize) -> Bytes {
    // JSON without line breaks is one line of data.
    let data = serde_json::to_string(data).expect("it has no keys but text");
    format!("event: {name}\nid: {id}\ndata: {data}\n\n").into()
}

/// The client's position, without an event.
fn id_event(id: Offset) -> Bytes {
    format!("id: {id}\n\n").into()
}

/// The stream of one client. The next event is created only after the client has read the previous one, so a
/// slow client takes the memory of a single piece of text.
struct Watcher {
    reader: SharedLogReader,
    updates: watch_channel::Receiver<Arc<WatchUpdate>>,
    filter: ChangeFilter,
    should_fold_entries: bool,
    /// `None`: the client wants no old values.
    previous_values: Option<PreviousValues>,
    /// The last state of the quorum that was sent.
    last_quorum_update: QuorumUpdate,
    /// Updates that end before this offset are older than the client's position.
    min_update_offset: Offset,
    /// The client has everything below this offset.
    next_offset: Offset,
    /// Interval of events, or of ids without an event.
    heartbeat_interval: Duration,
    next_heartbeat: Instant,
}

impl Watcher {
    /// The next event, as soon as there is one. `None`: the stream ends.
    async fn next_event(&mut self) -> Option<Bytes> {
        let next_event = loop {
            let update = self
                .updates
                .wait_for(|update| update.end_offset >= self.min_update_offset)
                .await
                .ok()?
                .clone();
            if update.quorum != self.last_quorum_update {
                self.last_quorum_update.clone_from(&update.quorum);
                break encode_event("quorum", self.next_offset, &self.last_quorum_update);
            }
            if let Some(log) = &update.log {
                if !(log.first_offset()..=update.end_offset).contains(&self.next_offset) {
                    // The client's position is too old, or from another cluster.
                    (self.next_offset, self.min_update_offset) =
                        (update.end_offset, update.end_offset);
                    break encode_event(
                        "reset",
                        self.next_offset,
                        &Reset { oldest: log.first_offset() },
                    );
                }
                if self.next_offset < update.end_offset {
                    let (text, end) = match &mut self.previous_values {
                        Some(previous_values) => {
                            self.reader
                                .render_with_old_values(
                                    self.next_offset,
                                    log,
                                    &self.filter,
                                    previous_values,
                                )
                                .await?
                        }
                        None => {
                            self.reader
                                .render_next_part(
                                    self.next_offset,
                                    log,
                                    &self.filter,
                                    self.should_fold_entries,
                                )
                                .await?
                        }
                    };
                    // This part may have been read for a client with a newer state.
                    (self.next_offset, self.min_update_offset) = (end, end);
                    if !text.is_empty() {
                        break text;
                    }
                    // A filter may remove most of a long log.
                    if Instant::now() < self.next_heartbeat {
                        continue;
                    }
                    break id_event(self.next_offset);
                }
            }
            if let Some(previous_values) = &mut self.previous_values {
                previous_values.published_image = Some(update.image.clone());
            }
            drop(update);
            // A leader writes regularly, but the client does not see what the filter removes.
            match timeout_at(self.next_heartbeat, self.updates.changed()).await {
                Ok(change_result) => change_result.ok()?,
                Err(_) => break id_event(self.next_offset),
            }
        };
        self.next_heartbeat = Instant::now() + self.heartbeat_interval;
        Some(next_event)
    }
}

/// The client's state cannot be updated, because the changes after it are missing.
#[derive(Serialize)]
struct Reset {
    oldest: Offset,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::feed::PublishedState;
    use crate::feed::metadata_log::tests::{Store, test_batch};
    use crate::feed::metadata_log::{LogHistory, MetadataLog};
    use crate::ids::Epoch;

    const EPOCH: Epoch = 1;

    /// An idle log with this many records, for a client that knows it up to `end`.
    fn idle_update(records: Offset, end: Offset) -> Arc<WatchUpdate> {
        let batches = (0..records).map(|offset| test_batch(offset, EPOCH, 1)).collect();
        let history = Arc::new(Store(batches)) as Arc<dyn LogHistory>;
        let tail = MetadataLog::new(end, [], history);
        Arc::new(WatchUpdate::from(&PublishedState { log: tail, ..PublishedState::default() }))
    }

    fn test_watcher(
        updates: watch_channel::Receiver<Arc<WatchUpdate>>,
        heartbeat_interval: Duration,
    ) -> Watcher {
        let last_quorum_update = QuorumUpdate::from(&PublishedState::default());
        let reader = SharedLogReader::default();
        let filter = ChangeFilter::default();
        let next_heartbeat = Instant::now() + heartbeat_interval;
        Watcher {
            reader,
            updates,
            filter,
            should_fold_entries: false,
            previous_values: None,
            last_quorum_update,
            min_update_offset: 0,
            next_offset: 0,
            heartbeat_interval,
            next_heartbeat,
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
            for end in 8.. {
                tokio::time::sleep(heartbeat_interval / 10).await;
                update_sender.send_replace(idle_update(end, end));
            }
        };
        let heartbeat = tokio::select! {
            () = commits => panic!("it has no end"),
            heartbeat = watcher.next_event() => heartbeat.expect("nobody has ended it"),
        };
        let heartbeat = std::str::from_utf8(&heartbeat).expect("text");
        let offset = heartbeat.strip_prefix("id: ").expect("a mark that wakes nobody").trim_end();
        assert!(offset.parse::<Offset>().is_ok_and(|offset| offset >= 7), "{heartbeat}");
    }

    /// A part that was read for another client may end after the state that this stream knows.
    #[tokio::test]
    async fn watcher_ahead_of_published_offset_waits_for_next_update() {
        let (update_sender, updates) = watch_channel::channel(idle_update(10, 4));
        let mut watcher = test_watcher(updates, Duration::from_millis(30));
        let newer_update = idle_update(10, 10);
        let log = newer_update.log.as_ref().expect("it has a log");
        let rendered_text = watcher
            .reader
            .render_next_part(0, log, &ChangeFilter::default(), false)
            .await
            .expect("it can be read");
        assert_eq!(rendered_text.1, 10);
        let commits = async {
            tokio::task::yield_now().await;
            update_sender.send_replace(Arc::clone(&newer_update));
            future::pending::<()>().await;
        };
        let next_event = tokio::select! {
            () = commits => None,
            next_event = watcher.next_event() => next_event,
        };
        assert_eq!(next_event.as_deref(), Some(&b"id: 10\n\n"[..]));
    }
}
