//! The messages between controllers as bytes.
//!
//! Controllers use the Kafka listener and Kafka's request framing (length, API key, version, correlation id,
//! client id, body), with keys that Kafka will never use:
//!
//! | key | name | request | answer |
//! |---|---|---|---|
//! | 20000 | Append | vote, previous log id?, committed?, count u32, each: index u64, length u32, entry | 0 \| 1 conflict \| 2 higher vote |
//! | 20001 | Vote | vote, last log id?, is a hand-over u8 | vote, granted u8, last log id? |
//! | 20002 | PreVote | the same | the same |
//! | 20003 | Snapshot | 0 begin: vote, last log id?, membership, two lengths u64 \| 1 chunk: file u8, position u64, bytes \| 2 end: vote | vote |
//! | 20004 | HandOver | vote, to u64, last log id? | 0 \| 1 vote changed: two votes \| 2 not flushed: two log ids? |
//! | 20005 | Hello | the configured voters, as text | nothing stored yet u8, the same voters u8, a quorum of its own u8 |
//! | 20006 | Moved | the sender as a member | – |
//! | 20007 | Formats, version 1 | oldest, newest and written format of the log, u8 each; then the hard states (`peers/hard_states.rs`), the log position (`divergence.rs`), the clock and state hashes (`comparison/comparison_report.rs`), the standing (`divergence.rs`), a mark u8 (`peers/old_releases.rs`); more may follow | the same |
//! | 20008 | Leaving, version 1 | the sender is shutting down | whether the receiver is, too, u8; more may follow |
//! | 20009 | Observe, version 1 | next index u64, continues a snapshot u8; more may follow | 0 and the request Append \| 1 and the request Snapshot |
//! | 20100 | a Kafka request that a follower forwards | `controller/forwarded_request_codec.rs` | the same |
//! | 20101 | another write that it forwards | the same | the same |
//!
//! The version is 0 unless the table names one.
//!
//! Every request below 20100 begins with a [`PeerRequestHeader`]: format u8 = 1, cluster id, sender's node id
//! u64 and directory id, receiver's node id u64 and directory id (zero if unknown). Every response begins with a
//! status u8, and the node id u64 and directory id of its sender. `raft_values.rs` defines the single values; `?`
//! marks an optional one.

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::byte_reader::ByteReader;
use super::log_format_version::{NewerFormatError, SupportedFormats};
use super::raft_values;
use crate::quorum::openraft_types::{LogEntry, SnapshotMeta, TypeConfig, Vote};
use yakt_core::base::ids::Uuid;

/// Replicates entries; without entries it is a heartbeat.
pub(crate) const APPEND: i16 = 20_000;
/// Requests a vote.
pub(crate) const VOTE: i16 = 20_001;
/// Asks whether a vote would be given.
pub(crate) const PRE_VOTE: i16 = 20_002;
/// Sends a snapshot in chunks.
pub(crate) const SNAPSHOT: i16 = 20_003;
/// Transfers leadership.
pub(crate) const TRANSFER_LEADER: i16 = 20_004;
/// Introduces a node to another one.
pub(crate) const HELLO: i16 = 20_005;
/// Reports the new endpoints of a voter.
pub(crate) const UPDATE_ENDPOINTS: i16 = 20_006;

/// Exchanges the supported log formats.
pub(crate) const FORMATS: i16 = 20_007;
/// Reports a shutdown, and asks whether the receiver is shutting down as well.
pub(crate) const SHUTDOWN_NOTICE: i16 = 20_008;
/// Fetches the log for a controller that is not a member.
pub(crate) const OBSERVE: i16 = 20_009;

/// The version of each request.
pub(crate) fn request_version(key: i16) -> i16 {
    i16::from(matches!(key, FORMATS | SHUTDOWN_NOTICE | OBSERVE))
}

/// Format of an [`PeerRequestHeader`].
const FORMAT: u8 = 1;
/// Maximum number of entries in one append.
const ENTRIES_MAX: usize = 65_536;

/// A voter as Kafka identifies it: its node id and the id of its metadata directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReplicaKey {
    pub(crate) node_id: u64,
    /// Zero: not known.
    pub(crate) directory_id: Uuid,
}

/// Sender and receiver of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerRequestHeader {
    pub(crate) cluster_id: Arc<str>,
    pub(crate) from: ReplicaKey,
    pub(crate) to: ReplicaKey,
}

/// How a peer handles a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerStatus {
    /// It accepts the request; the response follows.
    Accepted,
    /// It belongs to another cluster.
    OtherCluster,
    /// Its directory id differs from the addressed one: it lost its directory, or is another node. It neither
    /// votes nor acknowledges.
    OtherIdentity,
    /// It knows the sender's node id with another directory id, or is the leader and does not know the node
    /// id.
    UnknownSender,
    /// The request is invalid in its current state.
    Refused,
    /// It is shutting down.
    Stopping,
    /// A newer release sent the request, and this one cannot read it.
    TooOld,
}

impl PeerStatus {
    const ALL: [Self; 7] = [
        Self::Accepted,
        Self::OtherCluster,
        Self::OtherIdentity,
        Self::UnknownSender,
        Self::Refused,
        Self::Stopping,
        Self::TooOld,
    ];

    fn code(self) -> u8 {
        Self::ALL.iter().position(|status| *status == self).map_or(u8::MAX, |index| index as u8)
    }

    fn from_code(code: u8) -> Result<Self> {
        Self::ALL.get(usize::from(code)).copied().context("a peer answers with an unknown status")
    }
}

fn write_identity(out: &mut Vec<u8>, identity: ReplicaKey) {
    out.put_u64(identity.node_id);
    out.put_u128(identity.directory_id.as_u128());
}

fn read_identity(input: &mut ByteReader) -> Result<ReplicaKey> {
    Ok(ReplicaKey { node_id: input.read_u64()?, directory_id: input.read_uuid()? })
}

/// Appends the header of a request.
pub(crate) fn write_request_header(out: &mut Vec<u8>, header: &PeerRequestHeader) {
    out.put_u8(FORMAT);
    raft_values::write_string(out, &header.cluster_id);
    write_identity(out, header.from);
    write_identity(out, header.to);
}

/// Reads the header of a request.
pub(crate) fn read_request_header(input: &mut ByteReader) -> Result<PeerRequestHeader> {
    let format = input.read_u8()?;
    ensure!(format == FORMAT, "a peer uses message format {format}, this node {FORMAT}");
    Ok(PeerRequestHeader {
        cluster_id: input.read_string()?.into(),
        from: read_identity(input)?,
        to: read_identity(input)?,
    })
}

/// Encodes a response with its status and sender.
pub(crate) fn encode_response(
    status: PeerStatus,
    from: ReplicaKey,
    body: impl FnOnce(&mut Vec<u8>),
) -> Bytes {
    let mut out = Vec::with_capacity(64);
    out.put_u8(status.code());
    write_identity(&mut out, from);
    body(&mut out);
    out.into()
}

/// The inverse of [`encode_response`]; the body is left in `input`.
pub(crate) fn read_response_header(input: &mut ByteReader) -> Result<(PeerStatus, ReplicaKey)> {
    Ok((PeerStatus::from_code(input.read_u8()?)?, read_identity(input)?))
}

/// Body of an append request.
pub(crate) fn write_append_request(out: &mut Vec<u8>, request: &AppendEntriesRequest<TypeConfig>) {
    let size: usize =
        request.entries.iter().map(|entry| 12 + raft_values::entry_size_hint(entry)).sum();
    out.reserve(64 + size);
    raft_values::write_vote(out, &request.vote);
    raft_values::write_log_id(out, request.prev_log_id.as_ref());
    raft_values::write_log_id(out, request.leader_commit.as_ref());
    out.put_u32(request.entries.len() as u32);
    for entry in &request.entries {
        write_sized_entry(out, entry);
    }
}

fn write_sized_entry(out: &mut Vec<u8>, entry: &LogEntry) {
    out.put_u64(entry.log_id.index);
    let length_position = out.len();
    out.put_u32(0);
    raft_values::write_entry(out, entry);
    let length = (out.len() - length_position - 4) as u32;
    if let Some(length_field) = out.get_mut(length_position..length_position + 4) {
        length_field.copy_from_slice(&length.to_be_bytes());
    }
}

/// Reads the body of an append request with entries up to format `newest_format`; the batches are slices of the
/// input.
pub(crate) fn read_append_request(
    input: &mut ByteReader,
    newest_format: u8,
) -> Result<AppendEntriesRequest<TypeConfig>> {
    let vote = input.read_vote()?;
    let prev_log_id = input.read_log_id()?;
    let leader_commit = input.read_log_id()?;
    let count = input.read_u32()? as usize;
    ensure!(count <= ENTRIES_MAX, "{count} entries, more than the limit of {ENTRIES_MAX}");
    let mut entries = Vec::with_capacity(count.min(input.0.len() / 26));
    for _ in 0..count {
        let index = input.read_u64()?;
        let length = input.read_u32()? as usize;
        let entry = input.read_bytes(length)?;
        let format = entry.first().copied().unwrap_or_default();
        NewerFormatError::check_format(format!("entry {index}"), format, newest_format)?;
        entries.push(raft_values::decode_entry(index, entry)?);
    }
    input.expect_end()?;
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// The result of an append, without the log ids that its sender knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendResponse {
    Success,
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

/// Body of the response to an append.
pub(crate) fn write_append_response(out: &mut Vec<u8>, response: &AppendResponse) {
    match response {
        AppendResponse::Success => out.put_u8(0),
        AppendResponse::Conflict => out.put_u8(1),
        AppendResponse::HigherVote(vote) => {
            out.put_u8(2);
            raft_values::write_vote(out, vote);
        }
    }
}

/// The inverse of [`write_append_response`].
pub(crate) fn read_append_response(input: &mut ByteReader) -> Result<AppendResponse> {
    let response = match input.read_u8()? {
        0 => AppendResponse::Success,
        1 => AppendResponse::Conflict,
        2 => AppendResponse::HigherVote(input.read_vote()?),
        other => bail!("unknown result of an append: {other}"),
    };
    input.expect_end()?;
    Ok(response)
}

/// Body of a vote or pre-vote request.
pub(crate) fn write_vote_request(out: &mut Vec<u8>, request: &VoteRequest<TypeConfig>) {
    raft_values::write_vote(out, &request.vote);
    raft_values::write_log_id(out, request.last_log_id.as_ref());
    out.put_u8(u8::from(request.leadership_transfer_from.is_some()));
}

/// The inverse of [`write_vote_request`].
pub(crate) fn read_vote_request(input: &mut ByteReader) -> Result<VoteRequest<TypeConfig>> {
    let mut request = VoteRequest::new(input.read_vote()?, input.read_log_id()?);
    // The request only says that a leader has authorized it. The receiver puts in that leader's vote.
    request.leadership_transfer_from = input.read_bool()?.then_some(request.vote);
    input.expect_end()?;
    Ok(request)
}

/// Body of the response to a vote request.
pub(crate) fn write_vote_response(out: &mut Vec<u8>, response: &VoteResponse<TypeConfig>) {
    raft_values::write_vote(out, &response.vote);
    out.put_u8(u8::from(response.vote_granted));
    raft_values::write_log_id(out, response.last_log_id.as_ref());
}

/// The inverse of [`write_vote_response`].
pub(crate) fn read_vote_response(input: &mut ByteReader) -> Result<VoteResponse<TypeConfig>> {
    let vote = input.read_vote()?;
    let vote_granted = input.read_bool()?;
    let last_log_id = input.read_log_id()?;
    input.expect_end()?;
    Ok(VoteResponse::new(vote, last_log_id, vote_granted))
}

/// Body of a request to transfer leadership.
pub(crate) fn write_transfer_request(
    out: &mut Vec<u8>,
    request: &TransferLeaderRequest<TypeConfig>,
) {
    raft_values::write_vote(out, request.from_leader());
    out.put_u64(*request.to_node_id());
    raft_values::write_log_id(out, request.last_log_id());
}

/// The inverse of [`write_transfer_request`].
pub(crate) fn read_transfer_request(
    input: &mut ByteReader,
) -> Result<TransferLeaderRequest<TypeConfig>> {
    let request =
        TransferLeaderRequest::new(input.read_vote()?, input.read_u64()?, input.read_log_id()?);
    input.expect_end()?;
    Ok(request)
}

/// Body of the response to it.
pub(crate) fn write_transfer_response(
    out: &mut Vec<u8>,
    response: &TransferLeaderResponse<TypeConfig>,
) {
    match response {
        Ok(()) => out.put_u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.put_u8(1);
            raft_values::write_vote(out, expected);
            raft_values::write_vote(out, actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.put_u8(2);
            raft_values::write_log_id(out, expected.as_ref());
            raft_values::write_log_id(out, actual.as_ref());
        }
    }
}

/// The inverse of [`write_transfer_response`].
pub(crate) fn read_transfer_response(
    input: &mut ByteReader,
) -> Result<TransferLeaderResponse<TypeConfig>> {
    let response = match input.read_u8()? {
        0 => Ok(()),
        1 => {
            let (expected, actual) = (input.read_vote()?, input.read_vote()?);
            Err(TransferLeaderError::VoteChanged { expected, actual })
        }
        2 => {
            let (expected, actual) = (input.read_log_id()?, input.read_log_id()?);
            Err(TransferLeaderError::LogNotFlushed { expected, actual })
        }
        other => bail!("unknown result of a leadership transfer: {other}"),
    };
    input.expect_end()?;
    Ok(response)
}

/// One step of a snapshot transfer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SnapshotStep {
    /// Begins the transfer; the receiver drops an unfinished earlier one.
    Begin { vote: Vote, meta: SnapshotMeta, file_sizes: [u64; 2] },
    /// The next bytes of one of the files.
    Chunk { file_index: usize, position: u64, bytes: Bytes },
    /// All bytes were sent.
    End { vote: Vote },
}

/// Body of a snapshot request.
pub(crate) fn write_snapshot_request(out: &mut Vec<u8>, step: &SnapshotStep) {
    match step {
        SnapshotStep::Begin { vote, meta, file_sizes: lengths } => {
            out.put_u8(0);
            raft_values::write_vote(out, vote);
            raft_values::write_log_id(out, meta.last_log_id.as_ref());
            raft_values::write_stored_membership(out, &meta.last_membership);
            lengths.iter().for_each(|length| out.put_u64(*length));
        }
        SnapshotStep::Chunk { file_index: file, position, bytes } => {
            out.put_u8(1);
            out.put_u8(u8::from(*file != 0));
            out.put_u64(*position);
            out.put_slice(bytes);
        }
        SnapshotStep::End { vote } => {
            out.put_u8(2);
            raft_values::write_vote(out, vote);
        }
    }
}

/// The inverse of [`write_snapshot_request`].
pub(crate) fn read_snapshot_request(input: &mut ByteReader) -> Result<SnapshotStep> {
    let step = match input.read_u8()? {
        0 => {
            let vote = input.read_vote()?;
            let last_log_id = input.read_log_id()?;
            let last_membership = input.read_stored_membership()?;
            let meta = SnapshotMeta { last_log_id, last_membership };
            SnapshotStep::Begin { vote, meta, file_sizes: [input.read_u64()?, input.read_u64()?] }
        }
        1 => {
            let file_index = usize::from(input.read_bool()?);
            let position = input.read_u64()?;
            SnapshotStep::Chunk { file_index, position, bytes: std::mem::take(&mut input.0) }
        }
        2 => SnapshotStep::End { vote: input.read_vote()? },
        other => bail!("unknown snapshot step {other}"),
    };
    input.expect_end()?;
    Ok(step)
}

/// A node's response to Hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HelloResponse {
    /// It has neither a vote nor a log.
    pub(crate) is_empty: bool,
    /// It has the same configured voters.
    pub(crate) has_same_voters: bool,
    /// It is the only voter of its quorum, so its log is another one.
    pub(crate) is_only_voter: bool,
}

/// Body of the response to Hello.
pub(crate) fn write_hello_response(out: &mut Vec<u8>, hello: HelloResponse) {
    out.put_u8(u8::from(hello.is_empty));
    out.put_u8(u8::from(hello.has_same_voters));
    out.put_u8(u8::from(hello.is_only_voter));
}

/// The inverse of [`write_hello_response`].
pub(crate) fn read_hello_response(input: &mut ByteReader) -> Result<HelloResponse> {
    let hello = HelloResponse {
        is_empty: input.read_bool()?,
        has_same_voters: input.read_bool()?,
        is_only_voter: input.read_bool()?,
    };
    input.expect_end()?;
    Ok(hello)
}

/// Appends the log formats of a node.
pub(crate) fn write_formats(out: &mut Vec<u8>, formats: SupportedFormats) {
    out.extend([formats.oldest_format, formats.newest_format, formats.written_format]);
}

/// The inverse of [`write_formats`]. Newer releases may append more fields.
pub(crate) fn read_formats(input: &mut ByteReader) -> Result<SupportedFormats> {
    Ok(SupportedFormats {
        oldest_format: input.read_u8()?,
        newest_format: input.read_u8()?,
        written_format: input.read_u8()?,
    })
}

/// Appends whether the sender is shutting down.
pub(crate) fn write_shutdown_flag(out: &mut Vec<u8>, is_shutting_down: bool) {
    out.put_u8(u8::from(is_shutting_down));
}

/// The inverse of [`write_shutdown_flag`].
pub(crate) fn read_shutdown_flag(input: &mut ByteReader) -> Result<bool> {
    input.read_bool()
}

/// A whole request frame, length included.
pub(crate) fn encode_request(
    key: i16,
    version: i16,
    correlation: i32,
    body: impl FnOnce(&mut Vec<u8>),
) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    out.put_i32(0);
    out.put_i16(key);
    out.put_i16(version);
    out.put_i32(correlation);
    out.put_i16(-1);
    body(&mut out);
    let length = (out.len() - 4) as i32;
    if let Some(length_field) = out.get_mut(..4) {
        length_field.copy_from_slice(&length.to_be_bytes());
    }
    out
}

#[cfg(test)]
mod tests;
