//! Follows the changes of a cluster over the HTTP listener of any node. Only HTTP tells who made a change.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::client::http_client;
use crate::client::http_client::{HttpClient, TEXT_BYTES_MAX, chunk};
use crate::ids::Offset;

/// After this silence the connection counts as lost: a node sends an event, or a keep-alive, every 15
/// seconds.
const SILENCE_MAX: Duration = Duration::from_secs(45);
/// Pause between attempts to reconnect.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);

/// What a watcher receives.
pub enum WatchEvent {
    /// A change, in the format of `/v1/audit`.
    Change(Value),
    /// A message for the operator about a lost connection or missing changes.
    Warning(String),
}

impl HttpClient {
    /// Passes the changes since that moment to `tell`, then each new change when it is committed. Returns the
    /// first error of `tell`, or an error if the first connection fails.
    pub async fn follow(
        &self,
        since: Option<&str>,
        tell: &mut (dyn FnMut(WatchEvent) -> Result<()> + Send),
    ) -> Result<()> {
        let mut after = match since {
            Some(since) => Some(self.read_past_changes(since, tell).await?),
            None => None,
        };
        let mut answer = self.watch(after).await?;
        loop {
            let ended = listen(answer, &mut after, tell).await?;
            tell(WatchEvent::Warning(format!(
                "connection to {self} lost ({ended:#}): reconnecting"
            )))?;
            answer = loop {
                sleep(RECONNECT_DELAY).await;
                if let Ok(answer) = self.watch(after).await {
                    break answer;
                }
            };
        }
    }

    /// Reads the changes since then, and returns the offset behind them.
    async fn read_past_changes(
        &self,
        since: &str,
        tell: &mut (dyn FnMut(WatchEvent) -> Result<()> + Send),
    ) -> Result<Offset> {
        let mut from = since.to_owned();
        loop {
            let query: String = form_urlencoded::byte_serialize(from.as_bytes()).collect();
            let path = format!("/v1/audit?order=asc&limit=1000&from={query}");
            let answer = self.get(&path).await?;
            let end =
                answer.headers().get("yakt-offset").and_then(|it| it.to_str().ok()?.parse().ok());
            let page: Value = http_client::json(answer).await?;
            for entry in page["entries"].as_array().into_iter().flatten() {
                tell(WatchEvent::Change(entry.clone()))?;
            }
            match page["next"].as_i64() {
                Some(next) => from = next.to_string(),
                None => return end.context("the response has no yakt-offset header"),
            }
        }
    }

    async fn watch(&self, after: Option<Offset>) -> Result<Incoming> {
        let path = after.map_or_else(String::new, |after| format!("?after={after}"));
        Ok(self.get(&format!("/v1/watch{path}")).await?.into_body())
    }
}

/// Passes events to `tell`, and returns the reason why the stream ended.
async fn listen(
    mut body: Incoming,
    after: &mut Option<Offset>,
    tell: &mut (dyn FnMut(WatchEvent) -> Result<()> + Send),
) -> Result<anyhow::Error> {
    let mut events = ServerSentEvents::default();
    loop {
        let chunk = match timeout(SILENCE_MAX, chunk(&mut body)).await {
            Err(_) => return Ok(anyhow::anyhow!("no events received in time")),
            Ok(None) => return Ok(anyhow::anyhow!("it closed the stream")),
            Ok(Some(Err(error))) => return Ok(error),
            Ok(Some(Ok(chunk))) => chunk,
        };
        for event in events.take(&chunk)? {
            match event.name.as_str() {
                "change" => tell(WatchEvent::Change(serde_json::from_str(&event.data)?))?,
                "reset" => tell(WatchEvent::Warning(
                    "changes made in between are no longer available: continuing with new ones"
                        .to_owned(),
                ))?,
                _ => {}
            }
            *after = event.id.or(*after);
        }
    }
}

/// Parses server-sent events, which arrive in chunks.
#[derive(Default)]
struct ServerSentEvents {
    rest: BytesMut,
}

#[derive(Debug, Default, PartialEq)]
struct ServerSentEvent {
    name: String,
    data: String,
    id: Option<Offset>,
}

impl ServerSentEvents {
    /// The events that this chunk completes.
    fn take(&mut self, piece: &[u8]) -> Result<Vec<ServerSentEvent>> {
        self.rest.extend_from_slice(piece);
        ensure!(self.rest.len() <= TEXT_BYTES_MAX, "an event of more than {TEXT_BYTES_MAX} bytes");
        let mut events = Vec::new();
        while let Some(end) = self.rest.windows(2).position(|two| two == b"\n\n") {
            let text = self.rest.split_to(end + 2);
            let mut event = ServerSentEvent::default();
            for line in std::str::from_utf8(&text)?.lines() {
                match line.split_once(':').map(|(name, value)| (name, value.trim_start())) {
                    Some(("event", name)) => name.clone_into(&mut event.name),
                    Some(("data", data)) => event.data += data,
                    Some(("id", id)) => event.id = id.parse().ok(),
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
    fn events_come_in_pieces() {
        let text = "retry:2000\nevent:hello\nid: 3\ndata:{}\n\nid:5\n\nevent: change\ndata: {\"a\":1}\nid:7\n\nevent";
        let event = |name: &str, data: &str, id| ServerSentEvent {
            name: name.into(),
            data: data.into(),
            id,
        };
        let expected = [
            event("hello", "{}", Some(3)),
            event("", "", Some(5)),
            event("change", "{\"a\":1}", Some(7)),
        ];
        for size in [1, 7, 1000] {
            let mut events = ServerSentEvents::default();
            let pieces = text.as_bytes().chunks(size);
            let read: Vec<_> = pieces.flat_map(|piece| events.take(piece).unwrap()).collect();
            assert_eq!(read, expected, "{size}");
        }
    }
}
