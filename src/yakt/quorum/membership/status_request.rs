//! Both sides of the request Formats, in which two nodes exchange their status: log formats (`encoding/log_format_version.rs`), hard states
//! (`peers/hard_states.rs`), log positions (`divergence.rs`), clocks and state hashes (`peer_comparison.rs`). The sender measures the round trip.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{Instant, error::Elapsed};

use super::{peer_comparison, reused_directory_id};
use crate::quorum::comparison::comparison_report::ComparisonReport;
use crate::quorum::divergence::{LogReport, QuorumStanding, Relation};
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::log_format_version::{SupportedFormats, describe_incompatibility};
use crate::quorum::encoding::peer_messages::{self, PeerStatus, ReplicaKey};
use crate::quorum::log::quorum_state;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::member_signs::MemberEvent;
use crate::quorum::openraft_types::Member;
use crate::quorum::peers::connect::PeerMismatch;
use crate::quorum::peers::hard_states::HardStateMessage;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::quorum_context::QuorumContext;
use crate::quorum::peers::{connect, hello};
use yakt_core::base::ids::VotingStatus;
use yakt_core::observations::quorum_observation::PeerContact;

/// Time limit for a connection, and for each answer. A connection with TLS and SCRAM takes about seven round trips, and the answer
/// to Hello can wait for two syncs. A member that does not answer counts as one that reads only the oldest format.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Follows the standing, and spares the receiver the question for the release (`peers/old_releases.rs`).
const RELEASE_MARK: u8 = 9;

/// The result of [`query_member`].
pub(super) type QueryResult = Result<(PeerConnection, SupportedFormats)>;

/// There was no connection to the member.
#[derive(Debug)]
pub(super) struct NoConnection;

impl fmt::Display for NoConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no connection")
    }
}

/// The formats that a member reads, and the connection for the next request.
pub(crate) async fn query_member(
    context: &QuorumContext,
    log: &RaftLog,
    id: u64,
    existing_connection: Option<PeerConnection>,
) -> QueryResult {
    let member = context.membership().member(id).context("it is no longer a member")?;
    let is_new = existing_connection.is_none();
    let mut connection = match existing_connection {
        Some(connection) => connection,
        None => open_connection(context, log, id, &member).await?,
    };
    let mut formats = request_formats(context, log, &mut connection, id, &member).await?;
    if is_new && formats.is_none() {
        // A node that stops closes one new connection. Release 0.1.0 closes each.
        connection = open_connection(context, log, id, &member).await?;
        let result = request_formats(context, log, &mut connection, id, &member).await?;
        formats = Some(result.ok_or_else(|| context.old_releases().refuse(id))?);
    }
    Ok((connection, formats.context("it closed the connection")?))
}

/// Connects to a member and sends Hello. An error unless the member accepts it.
async fn open_connection(
    context: &QuorumContext,
    log: &RaftLog,
    id: u64,
    member: &Member,
) -> Result<PeerConnection> {
    let connect_result =
        connect::connect_to_member(context, id, member.clone(), REQUEST_TIMEOUT).await;
    let mut connection = connect_result.context(NoConnection)?;
    connection.time_limit = REQUEST_TIMEOUT;
    let hello_result = hello::send_hello(context, &mut connection, id, member, "").await;
    let (hello_response, _) = hello_result.context(NoConnection)?;
    if hello_response.status == PeerStatus::OtherIdentity && hello_response.identity.node_id == id {
        // It has a new directory and possibly another log; both must be checked.
        let current_member =
            Member { directory_id: hello_response.identity.directory_id, ..member.clone() };
        request_formats(context, log, &mut connection, id, &current_member).await?;
        bail!(PeerMismatch(PeerContact::OtherDirectory, "it has a new directory".to_owned()));
    }
    let contact = match hello_response.status {
        PeerStatus::Accepted => return Ok(connection),
        PeerStatus::OtherIdentity | PeerStatus::OtherCluster => PeerContact::OtherNode,
        _ => PeerContact::Rejects,
    };
    bail!(PeerMismatch(contact, hello_response.error_reason(id)))
}

/// Sends the request on a connection that has been used. `None`: the node closes the connection.
pub(crate) async fn request_formats(
    context: &QuorumContext,
    log: &RaftLog,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
) -> Result<Option<SupportedFormats>> {
    let header = context.request_header(id, member.directory_id);
    let mut formats = None;
    // If the other log ends before this one, the other node cannot compare them. A second request gives it
    // the result.
    for _ in 0..2 {
        let sent_at = Instant::now();
        let response = connection.exchange_request(peer_messages::FORMATS, |out| {
            peer_messages::write_request_header(out, &header);
            write_status(context, log, header.to, out);
        });
        let response = match response.await {
            Ok(response) => response,
            Err(error) if error.is::<Elapsed>() => return Err(error),
            Err(_) => return Ok(None),
        };
        let mut input = ByteReader(response);
        let (status, identity) = peer_messages::read_response_header(&mut input)?;
        ensure!(status == PeerStatus::Accepted, "its status is {status:?}");
        formats = Some(peer_messages::read_formats(&mut input)?);
        let round_trip = sent_at.elapsed();
        let Some(status) = StatusMessage::decode(&mut input)? else {
            return Err(context.old_releases().refuse(id));
        };
        let is_agreed = on_status(context, log, identity, status, Some(round_trip));
        context.old_releases().ask(connection, id, &header.cluster_id).await?;
        if is_agreed {
            break;
        }
    }
    Ok(formats)
}

/// Appends the body of the request Formats, or of its response.
pub(crate) fn write_status(
    context: &QuorumContext,
    log: &RaftLog,
    to: ReplicaKey,
    out: &mut Vec<u8>,
) {
    peer_messages::write_formats(out, log.log_format().supported_formats());
    context.hard_states().message_for_peer(log, to).encode(out);
    context.divergence().report_for_peer(to).encode(out);
    peer_comparison::own_report(context).encode(out);
    let signs = context.signs();
    let is_lone_voter = signs.initial_voter_count == 1 && signs.log_holder.is_none();
    context.divergence().own_standing(is_lone_voter).encode(out);
    out.push(RELEASE_MARK);
}

/// What follows the formats in that body.
pub(crate) struct StatusMessage {
    message: HardStateMessage,
    report: LogReport,
    comparison: ComparisonReport,
    standing: QuorumStanding,
    has_release_mark: bool,
}

impl StatusMessage {
    /// `None`: it ends before the standing, as those of releases before 0.5.0 do.
    pub(crate) fn decode(input: &mut ByteReader) -> Result<Option<Self>> {
        let message = (!input.0.is_empty()).then(|| HardStateMessage::decode(input)).transpose()?;
        let report = (!input.0.is_empty()).then(|| LogReport::decode(input)).transpose()?;
        let (Some(message), Some(report), false) = (message, report, input.0.is_empty()) else {
            return Ok(None);
        };
        let comparison = ComparisonReport::decode(input)?;
        let Some(standing) = QuorumStanding::decode(input)? else { return Ok(None) };
        let has_release_mark = !input.0.is_empty();
        Ok(Some(Self { message, report, comparison, standing, has_release_mark }))
    }
}

/// Handles the status in a request, or in a response with its round trip. Returns whether both
/// nodes agree on the relation of their logs.
pub(crate) fn on_status(
    context: &QuorumContext,
    log: &RaftLog,
    from: ReplicaKey,
    StatusMessage { message, report, comparison, standing, has_release_mark }: StatusMessage,
    round_trip: Option<Duration>,
) -> bool {
    if context.old_releases().on_status(from.node_id, has_release_mark) {
        context.exchange_signal().notify_one();
    }
    if message.watermark().is_some() {
        context.note(MemberEvent::LogSeenAt(from.node_id));
    }
    let divergence = context.divergence();
    let has_rival = message.hard_state.vote.zip(log.vote()).is_some_and(|(theirs, own)| {
        theirs.committed
            && own.committed
            && theirs.leader_id.term == own.leader_id.term
            && theirs != own
    });
    let own_standing = divergence.own_standing(false);
    let is_other_quorum = standing.is_other_quorum(&own_standing);
    if log.is_empty() {
        let remembered = &message.receiver_state;
        reused_directory_id::on_remembered_state(context, from.node_id, remembered, &standing);
    }
    // The message about another log names the leader of this standing.
    divergence.set_standing(from, Some(standing));
    let relation = if has_rival || is_other_quorum {
        divergence.mark_diverged(from, Some(&report))
    } else {
        on_peer_hard_state(context, log, from, &message, &report)
    };
    context.hard_states().note_informant(from.node_id);
    // A node that only has the id of a member says nothing about that member, and the link to a non-member sets no time limit.
    if context.membership().accepts_directory(from) {
        if let Some(time) =
            round_trip.filter(|_| context.membership().member(from.node_id).is_some())
        {
            context.round_trips().record(from.node_id, time);
        }
        peer_comparison::on_peer_report(context, from.node_id, comparison, round_trip);
    }
    report.relation == relation
}

/// Checks whether a node that answered Hello on this connection can follow this leader. The error says why
/// not.
pub(crate) async fn check_can_follow(
    context: &QuorumContext,
    log: &RaftLog,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
) -> Result<()> {
    let peer_formats = request_formats(context, log, connection, id, member).await?;
    let peer_formats = peer_formats.context("it closed the connection")?;
    ensure!(
        !context.divergence().is_node_diverged(id, member.directory_id),
        "its metadata log has diverged from that of this quorum"
    );
    match describe_incompatibility(
        (context.local_key().node_id, log.log_format().supported_formats()),
        (id, peer_formats),
    ) {
        None => Ok(()),
        Some(problem) => Err(anyhow::anyhow!(problem)),
    }
}

/// Handles the hard state and the log position of another node, and returns the relation of the logs. This
/// node must end if the other one remembers more of it than its own log has, unless the logs have diverged.
fn on_peer_hard_state(
    context: &QuorumContext,
    log: &RaftLog,
    from: ReplicaKey,
    message: &HardStateMessage,
    report: &LogReport,
) -> Relation {
    let is_known = message.watermark().and_then(|watermark| log.contains_committed(&watermark));
    let relation = context.divergence().on_log_report(from, report, is_known);
    if relation == Relation::Diverged {
        return relation;
    }
    context.hard_states().on_message(from, message);
    let is_up_to_date = quorum_state::check_store_is_current(
        &message.receiver_state,
        log.vote(),
        log.last_log_id(),
    )
    .is_ok();
    if !is_up_to_date && has_majority_without_self(context) {
        let local_id = context.local_key().node_id;
        let peer_id = from.node_id;
        context.hard_states().mark_outdated(format!(
            "this directory is an older copy: node {peer_id} has received votes or acknowledgements \
             of node {local_id} that are missing here. Mount the current disk of this node, and start it \
             again, unless it runs elsewhere. If that disk is lost, keep this directory, and see \"Copies and cloned \
             disks\" in docs/recover.md"
        ));
    }
    relation
}

/// Whether the others can decide without this voter, so that its hard state matters to them.
fn has_majority_without_self(context: &QuorumContext) -> bool {
    context.membership().local().status() == VotingStatus::Voter
        && context.membership().other_voters().len() > 1
}
