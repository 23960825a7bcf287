//! Follows the changes of a cluster over the HTTP listener of any node. Only HTTP tells who made a change.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use hyper::Response;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::client::http_client;
use crate::client::http_client::{HttpClient, HttpStatusError, TEXT_BYTES_MAX, next_chunk};
use yakt_core::base::ids::Offset;

/// After this silence the connection counts as lost: a node sends an event, or a keep-alive, every 15
/// seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);
/// Pause between attempts to reconnect.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);

/// What a watcher receives.
pub(crate) enum WatchEvent {
    /// A change, in the format of `/v1/audit`.
    Change(Value),
    /// A message for the operator about the query, a lost connection or missing changes.
    Warning(String),
}

/// Selects changes. Times are in the forms of `/v1/audit`.
#[derive(Debug, Default)]
pub(crate) struct ChangeQuery {
    /// The start; `None`: the present, or the start of the history if there is an end.
    pub since: Option<String>,
    /// The end.
    pub until: ChangesEnd,
    /// Further parameters of `/v1/audit` and `/v1/watch`, as a query string.
    pub parameters: String,
}

/// Where the selected changes end.
#[derive(Debug, Default, PartialEq)]
pub(crate) enum ChangesEnd {
    /// New changes are passed on when they are committed.
    #[default]
    Never,
    /// At the time of the first request.
    Now,
    /// At this offset or time, or at the time of the first request if that is earlier.
    At(String),
}

impl HttpClient {
    /// Passes the selected changes to `on_event`, then each new one when it is committed. Returns the first error of
    /// `on_event`, or an error if the first connection fails.
    pub(crate) async fn read_changes(
        &self,
        query: &ChangeQuery,
        on_event: &mut (dyn FnMut(WatchEvent) -> Result<()> + Send),
    ) -> Result<()> {
        let has_end = query.until != ChangesEnd::Never;
        let mut last_id = None;
        if has_end || query.since.is_some() {
            last_id = Some(self.read_past_changes(query, on_event).await?);
        }
        if has_end {
            return Ok(());
        }
        let response = self.open_event_stream(query, last_id.as_deref()).await?;
        if last_id.is_none() {
            http_client::response_warnings(&response)
                .into_iter()
                .try_for_each(|warning| on_event(WatchEvent::Warning(warning)))?;
        }
        let mut body = response.into_body();
        loop {
            let reason = read_events(body, &mut last_id, on_event).await?;
            on_event(WatchEvent::Warning(format!(
                "connection to {self} lost ({reason:#}): reconnecting"
            )))?;
            let mut has_reported_refusal = false;
            body = loop {
                sleep(RECONNECT_DELAY).await;
                match self.open_event_stream(query, last_id.as_deref()).await {
                    Ok(response) => break response.into_body(),
                    // It need not be final: a node that starts does not know its users or its leader yet.
                    Err(error) if !has_reported_refusal && error.is::<HttpStatusError>() => {
                        has_reported_refusal = true;
                        on_event(WatchEvent::Warning(format!("{error:#}")))?;
                    }
                    Err(_) => {}
                }
            };
        }
    }

    /// Reads the changes up to the present, and returns the cursor behind them.
    async fn read_past_changes(
        &self,
        query: &ChangeQuery,
        on_event: &mut (dyn FnMut(WatchEvent) -> Result<()> + Send),
    ) -> Result<String> {
        let to = if let ChangesEnd::At(to) = &query.until { Some(to.clone()) } else { None };
        let mut from = query.since.clone();
        let (mut end_offset, mut cursor) = (None, None);
        let mut reported_warnings = BTreeSet::new();
        loop {
            let to = to.clone().or_else(|| end_offset.map(|offset: Offset| offset.to_string()));
            let range = [("from", from), ("to", to)]
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)));
            let range =
                form_urlencoded::Serializer::new(String::new()).extend_pairs(range).finish();
            let response = self
                .get(&format!("/v1/audit?order=asc&limit=1000&{range}&{}", query.parameters))
                .await?;
            let end = response
                .headers()
                .get("yakt-offset")
                .and_then(|value| value.to_str().ok()?.parse().ok());
            let end_offset =
                *end_offset.get_or_insert(end.context("the response has no yakt-offset header")?);
            let exact_cursor =
                response.headers().get("yakt-cursor").and_then(|value| value.to_str().ok());
            let exact_cursor = exact_cursor.context("the response has no yakt-cursor header")?;
            let cursor: &String = cursor.get_or_insert_with(|| exact_cursor.to_owned());
            for warning in http_client::response_warnings(&response) {
                if reported_warnings.insert(warning.clone()) {
                    on_event(WatchEvent::Warning(warning))?;
                }
            }
            let mut page: Value = http_client::read_json(response).await?;
            for entry in page["entries"].as_array_mut().into_iter().flatten() {
                on_event(WatchEvent::Change(entry.take()))?;
            }
            match page["next"].as_i64().filter(|next_offset| *next_offset < end_offset) {
                Some(next_offset) => from = Some(next_offset.to_string()),
                None => return Ok(cursor.clone()),
            }
        }
    }

    async fn open_event_stream(
        &self,
        query: &ChangeQuery,
        after: Option<&str>,
    ) -> Result<Response<Incoming>> {
        let after = after.map_or_else(String::new, |after| format!("after={after}&"));
        self.get(&format!("/v1/watch?{after}{}", query.parameters)).await
    }
}

/// Passes events to `on_event`, and returns the reason why the stream ended.
async fn read_events(
    mut body: Incoming,
    last_id: &mut Option<String>,
    on_event: &mut (dyn FnMut(WatchEvent) -> Result<()> + Send),
) -> Result<anyhow::Error> {
    let mut events = ServerSentEvents::default();
    let mut last_warning = None;
    loop {
        let chunk = match timeout(IDLE_TIMEOUT, next_chunk(&mut body)).await {
            Err(_) => return Ok(anyhow::anyhow!("no events received in time")),
            Ok(None) => return Ok(anyhow::anyhow!("it closed the stream")),
            Ok(Some(Err(error))) => return Ok(error),
            Ok(Some(Ok(chunk))) => chunk,
        };
        for event in events.push_chunk(&chunk)? {
            match event.name.as_str() {
                "change" => on_event(WatchEvent::Change(serde_json::from_str(&event.data)?))?,
                "reset" => {
                    let data: Value = serde_json::from_str(&event.data)?;
                    let text = match data["reason"].as_str() {
                        Some("rights_changed") => {
                            "the rights of this user have changed: continuing with the new ones"
                        }
                        _ => {
                            "changes made in between are no longer available: continuing with new ones"
                        }
                    };
                    on_event(WatchEvent::Warning(text.to_owned()))?;
                }
                // The node repeats it while it has no leader.
                "warning" if last_warning.as_ref() != Some(&event.data) => {
                    let data: Value = serde_json::from_str(&event.data)?;
                    on_event(WatchEvent::Warning(
                        data["warning"].as_str().unwrap_or_default().to_owned(),
                    ))?;
                    last_warning = Some(event.data.clone());
                }
                "quorum" => last_warning = None,
                _ => {}
            }
            *last_id = event.id.or_else(|| last_id.take());
        }
    }
}

/// Parses server-sent events, which arrive in chunks.
#[derive(Default)]
struct ServerSentEvents {
    unparsed_bytes: BytesMut,
}

#[derive(Debug, Default, PartialEq)]
struct ServerSentEvent {
    name: String,
    data: String,
    id: Option<String>,
}

impl ServerSentEvents {
    /// The events that this chunk completes.
    fn push_chunk(&mut self, chunk: &[u8]) -> Result<Vec<ServerSentEvent>> {
        self.unparsed_bytes.extend_from_slice(chunk);
        ensure!(
            self.unparsed_bytes.len() <= TEXT_BYTES_MAX,
            "an event of more than {TEXT_BYTES_MAX} bytes"
        );
        let mut events = Vec::new();
        while let Some(end) = self.unparsed_bytes.windows(2).position(|pair| pair == b"\n\n") {
            let text = self.unparsed_bytes.split_to(end + 2);
            let mut event = ServerSentEvent::default();
            for line in std::str::from_utf8(&text)?.lines() {
                match line.split_once(':').map(|(name, value)| (name, value.trim_start())) {
                    Some(("event", name)) => name.clone_into(&mut event.name),
                    Some(("data", data)) => event.data += data,
                    Some(("id", id)) => event.id = Some(id.to_owned()),
                    _ => {}
                }
            }
            events.push(event);
        }
        Ok(events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_parsed_across_chunks() {
        let text = "retry:2000\nevent:hello\nid: 3\ndata:{}\n\nid:5\n\nevent: change\ndata: {\"a\":1}\nid:7\n\nevent";
        let event = |name: &str, data: &str, id: Option<i64>| ServerSentEvent {
            name: name.into(),
            data: data.into(),
            id: id.map(|id| id.to_string()),
        };
        let expected = [
            event("hello", "{}", Some(3)),
            event("", "", Some(5)),
            event("change", "{\"a\":1}", Some(7)),
        ];
        for size in [1, 7, 1000] {
            let mut events = ServerSentEvents::default();
            let chunks = text.as_bytes().chunks(size);
            let parsed_events: Vec<_> =
                chunks.flat_map(|chunk| events.push_chunk(chunk).unwrap()).collect();
            assert_eq!(parsed_events, expected, "{size}");
        }
    }
}
