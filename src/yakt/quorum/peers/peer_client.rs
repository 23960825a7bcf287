//! Sends requests to one other controller, on a connection that is opened when it is first needed.

use std::mem::replace;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use openraft::AnyError;
use openraft::error::Unreachable;
use tokio::sync::oneshot;

use super::connect::{self, CONNECT_TIMEOUT};
use super::link_progress::Link;
use super::peer_connection::PeerConnection;
use super::peer_reply::PeerReply;
use super::raft_network::PeerNetwork;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages::{self, PeerStatus};
use crate::quorum::log::quorum_state::HardState;
use crate::quorum::openraft_types::{Member, TypeConfig};
use crate::system::environment::spawn;

/// One connection to one peer, for one purpose.
pub(crate) struct PeerClient {
    pub(super) network: PeerNetwork,
    pub(super) target_id: u64,
    /// The peer's entry in the membership when this client was created.
    member: Member,
    /// The open connection. It may still receive responses that are no longer needed.
    pub(super) connection: Option<PeerConnection>,
    /// The interval of the heartbeats, if this client sends them.
    pub(super) heartbeat_interval: Option<Duration>,
}

impl PeerClient {
    /// A client without a connection.
    pub(super) fn new(network: PeerNetwork, target_id: u64, member: Member) -> Self {
        Self { network, target_id, member, connection: None, heartbeat_interval: None }
    }

    /// Gives access to what is known of the link to the peer.
    pub(super) fn with_link<T>(&self, access: impl FnOnce(&mut Link) -> T) -> T {
        self.network.links.with_link(self.target_id, access)
    }

    /// Logs that the peer does not answer, unless that is known. openraft would report every attempt.
    pub(super) fn note_failure(&self, error: &anyhow::Error) {
        if !self.with_link(|link| replace(&mut link.is_unreachable, true)) {
            tracing::warn!("node {} does not answer: {error:#}", self.target_id);
        }
    }

    /// Logs the failure of a request, and abandons the connections to the peer.
    pub(super) fn unreachable_error(&mut self, error: &anyhow::Error) -> Unreachable<TypeConfig> {
        self.note_failure(error);
        self.abandon_connections(error)
    }

    /// Makes the next request to the peer use a new connection. Returns the error for openraft.
    pub(super) fn abandon_connections(&mut self, error: &anyhow::Error) -> Unreachable<TypeConfig> {
        self.connection = None;
        self.network.pool.close_connections(self.target_id);
        Unreachable::new(&AnyError::error(format!("{error:#}")))
    }

    /// An error if the peer must get no requests.
    pub(super) fn check_not_refused(&self) -> Result<()> {
        let (context, id) = (&self.network.context, self.target_id);
        let directory =
            context.membership().member_directory(id).unwrap_or(self.member.directory_id);
        ensure!(
            !context.divergence().is_node_diverged(id, directory),
            "its metadata log has diverged from this node's"
        );
        context.old_releases().check(id)
    }

    /// Takes the open connection or one from the pool, or opens one. Opening continues if the caller is dropped, and the pool
    /// gets the connection.
    pub(super) async fn connect(&mut self) -> Result<PeerConnection> {
        self.check_not_refused()?;
        let (pool, target) = (&self.network.pool, self.target_id);
        if let Some(connection) = self.connection.take().or_else(|| pool.take(target)) {
            return Ok(connection);
        }
        let (attempt, pool) = (self.open_connection(), pool.clone());
        let (sender, receiver) = oneshot::channel();
        spawn(async move {
            if let Err(Ok(connection)) = sender.send(attempt.await) {
                pool.put_back(target, connection);
            }
        });
        receiver.await.context("the node is stopping")?
    }

    /// Opens a new connection.
    pub(super) fn open_connection(&self) -> impl Future<Output = Result<PeerConnection>> + use<> {
        let (context, target) = (self.network.context.clone(), self.target_id);
        // The peer may have moved since this client was created.
        let member = context.membership().member(target).unwrap_or_else(|| self.member.clone());
        Box::pin(async move {
            connect::connect_to_member(&context, target, member, CONNECT_TIMEOUT).await
        })
    }

    /// Appends the header of every request.
    pub(super) fn write_header(&self, out: &mut Vec<u8>) {
        let directory = self
            .network
            .context
            .membership()
            .member_directory(self.target_id)
            .unwrap_or(self.member.directory_id);
        let header = self.network.context.request_header(self.target_id, directory);
        peer_messages::write_request_header(out, &header);
    }

    /// Notes what the peer has acknowledged.
    pub(super) fn record_hard_state(&self, hard_state: HardState) {
        if let Some(PeerReply { identity, status: PeerStatus::Accepted }) =
            self.network.context.last_reply(self.target_id)
        {
            self.network.context.hard_states().record_hard_state(identity, hard_state);
        }
    }

    /// Checks the sender and the status of a response. The rest of the response is returned.
    pub(super) fn check_response(&self, response: Bytes) -> Result<ByteReader> {
        let mut input = ByteReader(response);
        let (status, identity) = peer_messages::read_response_header(&mut input)?;
        let peer_reply = PeerReply { identity, status };
        self.network.context.set_last_reply(self.target_id, peer_reply);
        ensure!(status == PeerStatus::Accepted, "{}", peer_reply.error_reason(self.target_id));
        if self.with_link(|link| replace(&mut link.is_unreachable, false)) {
            tracing::info!("node {} answers again", self.target_id);
        }
        Ok(input)
    }

    /// Sends one request and returns the response, for which it waits up to `time_limit` without data. The connection is kept only without an error.
    pub(super) async fn exchange_request<T>(
        &mut self,
        key: i16,
        time_limit: Duration,
        write_body: impl FnOnce(&mut Vec<u8>),
        take: impl FnOnce(&mut ByteReader) -> Result<T>,
    ) -> Result<T> {
        let mut connection = self.connect().await?;
        connection.time_limit = time_limit;
        let mut header = Vec::new();
        self.write_header(&mut header);
        let response = connection.exchange_request(key, |out| {
            out.extend_from_slice(&header);
            write_body(out);
        });
        let response = response.await?;
        let value = take(&mut self.check_response(response)?)?;
        self.connection = Some(connection);
        Ok(value)
    }
}

impl Drop for PeerClient {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.network.pool.put_back(self.target_id, connection);
        }
    }
}
