//! Sends requests to one other controller, on a connection that is opened when it is first needed.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use openraft::AnyError;
use openraft::error::Unreachable;
use tokio::task::JoinHandle;

use super::connect;
use super::connection_pool::ConnectionPool;
use super::identity_check::{PeerIdentities, PeerReply};
use super::peer_connection::PeerConnection;
use super::reachability_log::PeerReachability;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::log::quorum_state::HardState;
use crate::quorum::openraft_types::{Member, TypeConfig};

/// One connection to one peer, for one purpose.
pub(crate) struct PeerClient {
    identities: PeerIdentities,
    pub(super) reachability: PeerReachability,
    pool: ConnectionPool,
    pub(super) target_id: u64,
    /// The peer's entry in the membership when this client was created.
    member: Member,
    /// The open connection. It may still receive responses that are no longer needed.
    pub(super) connection: Option<PeerConnection>,
    /// A connection that is being opened. Its first caller may be dropped before it is open.
    pending_connect: Option<JoinHandle<Result<()>>>,
    /// Number of append streams since the last response.
    pub(super) missed_response_count: u32,
}

impl PeerClient {
    /// A client without a connection.
    pub(super) fn new(
        identities: PeerIdentities,
        reachability: PeerReachability,
        pool: ConnectionPool,
        (target_id, member): (u64, Member),
    ) -> Self {
        let connection = None;
        let pending_connect = None;
        let missed_response_count = 0;
        Self {
            identities,
            reachability,
            pool,
            target_id,
            member,
            connection,
            pending_connect,
            missed_response_count,
        }
    }

    pub(super) fn unreachable_error(&self, error: &anyhow::Error) -> Unreachable<TypeConfig> {
        self.reachability.note_failure(self.target_id, error);
        Unreachable::new(&AnyError::error(format!("{error:#}")))
    }

    /// Takes the open connection, or opens one. Opening continues if the caller is dropped, and the next
    /// caller gets the connection.
    pub(super) async fn connect(&mut self, time_limit: Duration) -> Result<PeerConnection> {
        ensure!(
            !self.identities.divergence().is_node_diverged(self.target_id),
            "its metadata log has diverged from this node's"
        );
        if let Some(connection) = self.connection.take().or_else(|| self.pool.take(self.target_id))
        {
            return Ok(connection);
        }
        let identities = self.identities.clone();
        let pool = self.pool.clone();
        let target = self.target_id;
        // The peer may have moved since this client was created.
        let member = identities.member(target).unwrap_or_else(|| self.member.clone());
        let open_connection = async move {
            pool.put_back(
                target,
                connect::connect_to_member(&identities, target, member, time_limit).await?,
            );
            Ok(())
        };
        let result =
            self.pending_connect.get_or_insert_with(|| tokio::spawn(open_connection)).await;
        self.pending_connect = None;
        result??;
        self.pool.take(self.target_id).context("another client took the connection")
    }

    /// Appends the header of every request.
    pub(super) fn write_header(&self, out: &mut Vec<u8>) {
        let directory =
            self.identities.member_directory(self.target_id).unwrap_or(self.member.directory_id);
        let header = self.identities.request_header(self.target_id, directory);
        peer_messages::write_request_header(out, &header);
    }

    /// Notes what the peer has acknowledged.
    pub(super) fn record_hard_state(&self, hard_state: HardState) {
        if let Some(PeerReply { identity, status: PeerStatus::Accepted }) =
            self.identities.last_reply(self.target_id)
        {
            self.identities.hard_states().record_hard_state(identity, hard_state);
        }
    }

    /// Checks the sender and the status of a response. The rest of the response is returned.
    pub(super) fn check_response(&self, response: Bytes) -> Result<ByteReader> {
        let mut input = ByteReader(response);
        let (status, identity) = peer_messages::read_response_header(&mut input)?;
        let peer_reply = PeerReply { identity, status };
        self.identities.set_last_reply(self.target_id, peer_reply);
        match status {
            PeerStatus::Accepted => {
                self.reachability.note_response(self.target_id);
                Ok(input)
            }
            _ => bail!("{}", peer_reply.error_reason(self.target_id)),
        }
    }

    /// Sends one request and returns the response. The connection is kept only without an error.
    pub(super) async fn exchange_request<T>(
        &mut self,
        key: i16,
        time_limit: Duration,
        write_body: impl FnOnce(&mut Vec<u8>),
        take: impl FnOnce(&mut ByteReader) -> Result<T>,
    ) -> Result<T> {
        let mut connection = self.connect(time_limit).await?;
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
        // Without TLS a new connection is fast, and it never contains half of an old request.
        let connection = self
            .connection
            .take()
            .filter(|_| self.identities.connection_security().needs_handshake());
        if let Some(connection) = connection {
            self.pool.put_back(self.target_id, connection);
        }
    }
}
