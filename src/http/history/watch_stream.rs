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
use tokio::sync::watch as news;
use tokio::time::{Instant, timeout_at};

use super::audit_trail::BEFORE;
use super::change_filter::ChangeFilter;
use super::previous_values::PreviousValues;
use super::state_at::PastStates;
use crate::http::HttpContext;
use crate::http::connections::{ShortConnection, ShutdownSignal};
use crate::http::extractors::{CheckedExtractor, KnownHost, flag};
use crate::http::openapi::Parameter;
use crate::http::response::HttpError;
use crate::ids::Offset;

pub(in crate::http) use shared_reader::SharedLogReader;
use shared_reader::{QuorumUpdate, WatchUpdate};

/// How long a client waits before it reconnects.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// The same if there are too many connections.
const OVERLOAD_RECONNECT_DELAY: Duration = Duration::from_secs(10);
/// Longest pause in a stream, because proxies close idle connections.
const MARK_EVERY: Duration = Duration::from_secs(15);
/// Longest wait until this node reaches a given offset.
const LAG_WAIT_MAX: Duration = Duration::from_secs(1);

/// The parameters, besides those of the filter.
pub(crate) const PARAMETERS: &[Parameter] = &[
    Parameter {
        name: "after",
        about: "An end offset: only changes after it; default: only new changes.",
        kind: "integer",
    },
    BEFORE,
    Parameter { name: "fold", about: "true: at most 20 changes in an entry.", kind: "boolean" },
];

#[derive(Deserialize)]
pub(crate) struct WatchQuery {
    after: Option<String>,
    before: Option<String>,
    fold: Option<String>,
    #[serde(flatten)]
    filter: ChangeFilter,
}

/// `GET /v1/watch`.
pub(crate) async fn watch(
    State(context): State<HttpContext>,
    Extension(looks): Extension<SharedLogReader>,
    Extension(states): Extension<PastStates>,
    brief: Option<Extension<ShortConnection>>,
    stopping: Option<Extension<ShutdownSignal>>,
    _: KnownHost,
    headers: HeaderMap,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<WatchQuery>>,
) -> Result<Response, HttpError> {
    asked.filter.check()?;
    let (has_before, folds) =
        (flag("before", asked.before)?, flag("fold", asked.fold)?.unwrap_or(false));
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok().map(str::to_owned));
    let after = last.or(asked.after);
    let after = after.map(|text| text.parse::<Offset>().ok().filter(|offset| *offset >= 0));
    let after = match after {
        Some(None) => return Err(HttpError::bad("after must be an end offset.")),
        known => known.flatten(),
    };
    if let Some(after) = after {
        // The client may have changes from another node that this one does not have yet.
        context.wait_for_offset(after, LAG_WAIT_MAX).await;
    }
    let now = context.published_for_users();
    let (end, quorum) = (now.log.end(), QuorumUpdate::from(&*now));
    let at = after.unwrap_or(end);
    let retry = if brief.is_some() { OVERLOAD_RECONNECT_DELAY } else { RECONNECT_DELAY };
    let hello = event("hello", at, &quorum);
    let news = looks.subscribe(&context);
    // This update may be slightly older than `hello`. The next event may then repeat something, but never
    // contradicts it.
    let quorum = news.borrow().quorum.clone();
    let hello = [format!("retry: {}\n", retry.as_millis()).into(), hello];
    let watcher = brief.is_none().then(|| Watcher {
        news,
        looks,
        filter: asked.filter,
        folds,
        previous: (has_before == Some(true)).then(|| PreviousValues {
            context,
            states,
            recent: Some(now.image.clone()),
            folds,
        }),
        quorum,
        seen: end,
        at,
        mark_every: MARK_EVERY,
        mark_at: Instant::now() + MARK_EVERY,
    });
    let told = stream::unfold(watcher, async |watcher| {
        let mut watcher = watcher?;
        watcher.next().await.map(|told| (told, Some(watcher)))
    });
    // A response without an end would delay the shutdown of the node.
    let stop = async {
        match stopping {
            Some(Extension(ShutdownSignal(mut stop))) => drop(stop.wait_for(|stop| *stop).await),
            None => future::pending().await,
        }
    };
    let events = stream::iter(hello).chain(told.take_until(stop)).map(Ok::<_, Infallible>);
    let head = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CACHE_CONTROL, "no-cache"),
        // Without this, nginx buffers events.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    Ok((head, Body::from_stream(events)).into_response())
}

/// An event in the format of the stream.
fn event(name: &str, id: Offset, data: &impl Serialize) -> Bytes {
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
    looks: SharedLogReader,
    news: news::Receiver<Arc<WatchUpdate>>,
    filter: ChangeFilter,
    folds: bool,
    /// `None`: the client wants no old values.
    previous: Option<PreviousValues>,
    /// The last state of the quorum that was sent.
    quorum: QuorumUpdate,
    /// Updates that end before this offset are older than the client's position.
    seen: Offset,
    /// The client has everything below this offset.
    at: Offset,
    /// Interval of events, or of ids without an event.
    mark_every: Duration,
    mark_at: Instant,
}

impl Watcher {
    /// The next event, as soon as there is one. `None`: the stream ends.
    async fn next(&mut self) -> Option<Bytes> {
        let told = loop {
            let look = self.news.wait_for(|look| look.end >= self.seen).await.ok()?.clone();
            if look.quorum != self.quorum {
                self.quorum.clone_from(&look.quorum);
                break event("quorum", self.at, &self.quorum);
            }
            if let Some(log) = &look.log {
                if !(log.first()..=look.end).contains(&self.at) {
                    // The client's position is too old, or from another cluster.
                    (self.at, self.seen) = (look.end, look.end);
                    break event("reset", self.at, &Reset { oldest: log.first() });
                }
                if self.at < look.end {
                    let (text, end) = match &mut self.previous {
                        Some(previous) => {
                            self.looks
                                .render_with_old_values(self.at, log, &self.filter, previous)
                                .await?
                        }
                        None => {
                            self.looks.render_next(self.at, log, &self.filter, self.folds).await?
                        }
                    };
                    // This part may have been read for a client with a newer state.
                    (self.at, self.seen) = (end, end);
                    if !text.is_empty() {
                        break text;
                    }
                    // A filter may remove most of a long log.
                    if Instant::now() < self.mark_at {
                        continue;
                    }
                    break id_event(self.at);
                }
            }
            if let Some(previous) = &mut self.previous {
                previous.recent = Some(look.image.clone());
            }
            drop(look);
            // A leader writes regularly, but the client does not see what the filter removes.
            match timeout_at(self.mark_at, self.news.changed()).await {
                Ok(changed) => changed.ok()?,
                Err(_) => break id_event(self.at),
            }
        };
        self.mark_at = Instant::now() + self.mark_every;
        Some(told)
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
    use crate::feed::metadata_log::tests::{Store, batch};
    use crate::feed::metadata_log::{LogHistory, MetadataLog};
    use crate::ids::Epoch;

    const EPOCH: Epoch = 1;

    /// An idle log with this many records, for a client that knows it up to `end`.
    fn idle(records: Offset, end: Offset) -> Arc<WatchUpdate> {
        let batches = (0..records).map(|offset| batch(offset, EPOCH, 1)).collect();
        let history = Arc::new(Store(batches)) as Arc<dyn LogHistory>;
        let tail = MetadataLog::new(end, [], history);
        Arc::new(WatchUpdate::from(&PublishedState { log: tail, ..PublishedState::default() }))
    }

    fn watcher(news: news::Receiver<Arc<WatchUpdate>>, mark_every: Duration) -> Watcher {
        let quorum = QuorumUpdate::from(&PublishedState::default());
        let (looks, filter, mark_at) =
            (SharedLogReader::default(), ChangeFilter::default(), Instant::now() + mark_every);
        Watcher {
            looks,
            news,
            filter,
            folds: false,
            previous: None,
            quorum,
            seen: 0,
            at: 0,
            mark_every,
            mark_at,
        }
    }

    /// A leader writes regularly, and a filter may remove all of it. Proxies must not take that for a dead
    /// connection, and a client that reconnects must not ask for the removed records again.
    #[tokio::test]
    async fn a_watcher_without_matching_changes_still_gets_the_offset() {
        let mark_every = Duration::from_millis(30);
        let (update_sender, news) = news::channel(idle(7, 7));
        let mut watcher = watcher(news, mark_every);
        let committing = async {
            for end in 8.. {
                tokio::time::sleep(mark_every / 10).await;
                update_sender.send_replace(idle(end, end));
            }
        };
        let mark = tokio::select! {
            () = committing => panic!("it has no end"),
            mark = watcher.next() => mark.expect("nobody has ended it"),
        };
        let mark = std::str::from_utf8(&mark).expect("text");
        let offset = mark.strip_prefix("id: ").expect("a mark that wakes nobody").trim_end();
        assert!(offset.parse::<Offset>().is_ok_and(|offset| offset >= 7), "{mark}");
    }

    /// A part that was read for another client may end after the state that this stream knows.
    #[tokio::test]
    async fn a_watcher_ahead_of_an_update_waits_for_the_next_one() {
        let (update_sender, news) = news::channel(idle(10, 4));
        let mut watcher = watcher(news, Duration::from_millis(30));
        let newer = idle(10, 10);
        let log = newer.log.as_ref().expect("it has a log");
        let ahead = watcher
            .looks
            .render_next(0, log, &ChangeFilter::default(), false)
            .await
            .expect("it can be read");
        assert_eq!(ahead.1, 10);
        let committing = async {
            tokio::task::yield_now().await;
            update_sender.send_replace(Arc::clone(&newer));
            future::pending::<()>().await;
        };
        let told = tokio::select! {
            () = committing => None,
            told = watcher.next() => told,
        };
        assert_eq!(told.as_deref(), Some(&b"id: 10\n\n"[..]));
    }
}
