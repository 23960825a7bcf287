//! Sends one of openraft's heartbeats, and waits for its response as long as that takes.
//!
//! openraft sends a follower the next heartbeat only after the response to the last one. That response can be late: the round trip is
//! long, or the follower syncs entries. So the request is repeated meanwhile, and the follower hears its leader. If the response is
//! later than usual, the request is also sent on a new connection, since the old one may be broken without an error. The first
//! response counts. All copies are sent after the time from which openraft counts the heartbeat, so no response proves too much.

use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout};

use super::peer_client::PeerClient;
use super::peer_connection::PeerConnection;
use crate::quorum::encoding::peer_messages;
use crate::quorum::openraft_types::TypeConfig;

/// A request without a response is repeated after so many heartbeat intervals.
const REPEAT_HEARTBEATS: u32 = 2;
/// Most copies on one connection. A node stops reading at 64 requests without a response, and would not notice a closed connection.
const COPIES_MAX: u32 = 48;
/// A second connection is opened after so many heartbeat intervals at the earliest. After a lost packet TCP retries in growing
/// intervals, and a new connection is faster.
const STALLED_HEARTBEATS: u32 = 4;
/// Most connections for one heartbeat. The wait for the next one doubles.
const CONNECTIONS_MAX: u32 = 4;

impl PeerClient {
    /// The body of the first response.
    pub(super) async fn send_heartbeat(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
        interval: Duration,
    ) -> Result<Bytes> {
        let sent_at = Instant::now();
        let open_connection = self.connection.take();
        let client = &*self;
        let usual_time = client.with_link(|link| link.response_time());
        let mut time_limit = (interval * STALLED_HEARTBEATS).max(usual_time * 2);
        let mut attempts = FuturesUnordered::new();
        attempts.push(client.repeat_heartbeat(open_connection, request, interval));
        let mut connection_count = 1;
        let (connection, body) = loop {
            match timeout(time_limit, attempts.next()).await {
                Ok(Some(Err(_))) if !attempts.is_empty() => {}
                Ok(result) => break result.unwrap_or_else(|| Err(anyhow!("not connected")))?,
                Err(_) if connection_count == CONNECTIONS_MAX => {}
                Err(_) => {
                    attempts.push(client.repeat_heartbeat(None, request, interval));
                    (connection_count, time_limit) = (connection_count + 1, time_limit * 2);
                    if connection_count == CONNECTIONS_MAX {
                        let error = anyhow!("no response for {:.1?}", sent_at.elapsed());
                        client.note_failure(&error);
                    }
                }
            }
        };
        drop(attempts);
        self.with_link(|link| link.note_heartbeat_response(sent_at));
        self.connection = Some(connection);
        Ok(body)
    }

    /// Repeats the request on one connection until the first copy has its response. Later responses are skipped.
    async fn repeat_heartbeat(
        &self,
        open_connection: Option<PeerConnection>,
        request: &AppendEntriesRequest<TypeConfig>,
        interval: Duration,
    ) -> Result<(PeerConnection, Bytes)> {
        self.check_not_refused()?;
        let mut connection = match open_connection {
            Some(connection) => connection,
            None => self.open_connection().await?,
        };
        let write_request = |out: &mut Vec<u8>| {
            self.write_header(out);
            peer_messages::write_append_request(out, request);
        };
        let sent_at = Instant::now();
        let correlation = connection.send_request(peer_messages::APPEND, write_request).await?;
        let mut copy_count = 1;
        let body = loop {
            let response = connection.receive_response(correlation);
            match timeout(interval * REPEAT_HEARTBEATS, response).await {
                Ok(body) => break body?,
                Err(_) if copy_count == COPIES_MAX => {}
                Err(_) => {
                    connection.send_request(peer_messages::APPEND, write_request).await?;
                    copy_count += 1;
                }
            }
        };
        self.with_link(|link| link.note_response_time(sent_at.elapsed()));
        Ok((connection, body))
    }
}
