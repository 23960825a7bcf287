//! The leader asks all members at its election, and then every two seconds, which log formats they read, and writes the newest that all of them do
//! (`encoding/log_format_version.rs`). The same request exchanges hard states (`peers/hard_states.rs`), log positions
//! (`divergence.rs`), clocks and state hashes (`peer_comparison.rs`). Every other node sends it to all members as well, and each measures the round trips.
//!
//! So a follower finds out whether it can connect to its leader: brokers and forwarded requests need that, too.
//! A leader to which no other voter can connect, for example because of its certificate, hears so and resigns,
//! provided that these voters are a majority.
//!
//! Nodes of the first release (0.1.0) do not know this request. They answer Hello and close the connection. They read
//! format 1 only. A node that stops at that moment does the same, but only once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::{BoxFuture, join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{self, Instant, error::Elapsed};

use super::{peer_comparison, skip_used_terms};
use crate::locks::lock;
use crate::observations::quorum_observation::PeerContact;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::comparison::comparison_report::ComparisonReport;
use crate::quorum::divergence::{LogReport, QuorumStanding, Relation};
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::log_format_version::{
    OLDEST, SupportedFormats, describe_incompatibility,
};
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey};
use crate::quorum::log::quorum_state;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{Member, TypeConfig, kafka_node_id};
use crate::quorum::peers::connect::PeerMismatch;
use crate::quorum::peers::hard_states::HardStateMessage;
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::{connect, hello};

/// How often a node sends the request. A round also waits this long for slow members, whose answers then count for the next one.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for a connection, and for each answer. A connection with TLS and SCRAM takes about seven round trips, and the answer
/// to Hello can wait for two syncs. A member that does not answer counts as one that reads only [`OLDEST`].
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// No new format comes into use for this time after a member was removed. A node with a new directory is removed and added again,
/// and can still run the previous release.
const REJOIN_TIME_MAX: Duration = Duration::from_secs(60);

/// After this many failed connections in a row a follower reports that to its leader, and logs it.
const FAILURES_BEFORE_REPORT: u32 = 3;

/// Nodes that start at the same time listen within this time. A node that is lost permanently delays this node's
/// first vote by it, or by [`REQUEST_TIMEOUT`] if its host is silent.
const RETRY_TIME_MAX: Duration = Duration::from_secs(2);
/// The interval between two requests to a node that does not answer yet.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The result of [`query_member`].
type QueryResult = Result<(Option<PeerConnection>, SupportedFormats)>;

/// The exchanges with the other members. Each takes its own time, so a silent member does not hold up the others.
struct MemberExchanges<'a> {
    identities: &'a PeerIdentities,
    log: &'a RaftLog,
    in_flight: FuturesUnordered<BoxFuture<'a, (u64, QueryResult)>>,
    awaited_members: BTreeSet<u64>,
    idle_connections: BTreeMap<u64, PeerConnection>,
    /// The formats of the members whose last exchange succeeded.
    peer_formats: BTreeMap<u64, SupportedFormats>,
    /// The leader, if this node follows one, and how often in a row it failed to connect to it.
    leader: Option<u64>,
    failures: u32,
    /// The other members at the last look, and when one of them was last found missing.
    members: BTreeSet<u64>,
    last_removal_at: Option<Instant>,
}

impl<'a> MemberExchanges<'a> {
    fn new(identities: &'a PeerIdentities, log: &'a RaftLog) -> Self {
        Self {
            identities,
            log,
            in_flight: FuturesUnordered::new(),
            awaited_members: BTreeSet::new(),
            idle_connections: BTreeMap::new(),
            peer_formats: BTreeMap::new(),
            leader: None,
            failures: 0,
            members: BTreeSet::new(),
            last_removal_at: None,
        }
    }

    /// The present members other than this node.
    fn update_members(&mut self) -> BTreeSet<u64> {
        let members: BTreeSet<u64> = self.identities.other_members().into_iter().collect();
        if !self.members.is_subset(&members) {
            self.last_removal_at = Some(Instant::now());
        }
        self.members.clone_from(&members);
        members
    }

    /// Sends the request to all members that have answered the previous one.
    fn begin_round(&mut self, leader: Option<u64>) {
        let (identities, log, members) = (self.identities, self.log, self.update_members());
        if std::mem::replace(&mut self.leader, leader) != leader {
            self.failures = count_failed_connections(identities, self.failures, None);
        }
        self.idle_connections.retain(|id, _| members.contains(id));
        self.peer_formats.retain(|id, _| members.contains(id));
        lock(identities.observation()).contacts.retain(|id, _| members.contains(&(id.0 as u64)));
        for id in members {
            if self.awaited_members.insert(id) {
                let query = query_member(identities, log, id, self.idle_connections.remove(&id));
                self.in_flight.push(Box::pin(async move { (id, query.await) }));
            }
        }
    }

    /// Waits until all exchanges have ended. It can be dropped and called again.
    async fn receive_responses(&mut self) {
        while let Some((id, result)) = self.in_flight.next().await {
            self.awaited_members.remove(&id);
            if self.leader == Some(id) {
                let attempt = Some((id, result.as_ref().err()));
                self.failures = count_failed_connections(self.identities, self.failures, attempt);
            }
            let contact =
                result.as_ref().err().map_or(PeerContact::Answers, connect::contact_after);
            lock(self.identities.observation()).contacts.insert(kafka_node_id(id), contact);
            self.peer_formats.remove(&id);
            if let Ok((connection, peer_formats)) = result {
                self.peer_formats.insert(id, peer_formats);
                self.idle_connections.extend(connection.map(|connection| (id, connection)));
            }
        }
    }
}

/// Exchanges formats with the others until the node stops. `resign` asks this leader to resign.
pub(crate) async fn negotiate_formats(
    raft: Raft<TypeConfig, StateMachine>,
    identities: PeerIdentities,
    log: RaftLog,
    resign: impl Fn(),
) {
    let (identities, log, log_format) = (&identities, &log, log.log_format());
    let mut exchanges = MemberExchanges::new(identities, log);
    let mut role = raft.server_metrics();
    let mut is_leader = false;
    loop {
        // A new leader begins at once: format 1 has no address for the audit trail.
        let election = async {
            while is_leader || !role.borrow_and_update().state.is_leader() {
                if role.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        let late_responses = async {
            exchanges.receive_responses().await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = election => {}
            () = late_responses => {}
            () = identities.exchange_signal().notified() => {}
            () = time::sleep(EXCHANGE_INTERVAL) => {}
        }
        identities.divergence().remove_stopped_peers();
        is_leader = role.borrow_watched().state.is_leader();
        exchanges.begin_round(raft.current_leader().await.filter(|_| !is_leader));
        if !is_leader {
            log_format.set_common_format(OLDEST);
            continue;
        }
        time::timeout(EXCHANGE_INTERVAL, exchanges.receive_responses()).await.ok();
        let mut common_format = log_format.supported_formats().newest_format;
        let mut responders = Vec::new();
        for id in exchanges.update_members() {
            let peer_formats = exchanges.peer_formats.get(&id).copied();
            // A member that does not answer may return with the previous release.
            common_format =
                common_format.min(peer_formats.map_or(OLDEST, |formats| formats.newest_format));
            let Some(peer_formats) = peer_formats else { continue };
            responders.push(id);
            let problem = describe_incompatibility(
                (identities.local_key().node_id, log_format.supported_formats()),
                (id, peer_formats),
            );
            log_format.log_incompatibility(id, problem.as_deref());
            let is_refused = identities
                .last_reply(id)
                .is_some_and(|peer_reply| peer_reply.status == PeerStatus::Refused);
            if is_refused && peer_formats == SupportedFormats::UNREPORTED {
                let term = raft.server_metrics().borrow_watched().vote.leader_id.term;
                if let Err(error) = skip_used_terms::raise_peer_term(identities, id, term).await {
                    tracing::debug!(%error, "node {id} does not accept this term yet");
                }
            }
        }
        let may_rejoin = exchanges.last_removal_at.is_some_and(|it| it.elapsed() < REJOIN_TIME_MAX);
        log_format.set_common_format(if may_rejoin { OLDEST } else { common_format });
        let voters = identities.other_voters();
        responders.retain(|id| voters.contains(id));
        let can_elect_a_successor = responders.len() > voters.len().div_ceil(2);
        if can_elect_a_successor
            && responders.iter().all(|id| identities.divergence().cannot_reach_leader(*id))
        {
            tracing::error!(
                "no other controller can connect to this one, which can connect to them, so it \
                     resigns. Their logs have the reason; check its certificate and its address \
                     in controller.quorum.voters or advertised.listeners"
            );
            resign();
        }
    }
}

/// Counts how often in a row this node failed to connect to its leader, and reports it. Returns the count.
fn count_failed_connections(
    identities: &PeerIdentities,
    failures: u32,
    attempt: Option<(u64, Option<&anyhow::Error>)>,
) -> u32 {
    let failure = attempt.and_then(|(leader, error)| Some((leader, error?)));
    let failure = failure.filter(|(_, error)| error.is::<NoConnection>());
    let Some((leader, error)) = failure else {
        identities.divergence().set_unreachable_leader(None);
        return 0;
    };
    if failures + 1 == FAILURES_BEFORE_REPORT {
        tracing::error!(
            "cannot connect to the leader, controller {leader}: {error:#}. It resigns if no other \
             controller can either"
        );
        identities.divergence().set_unreachable_leader(Some(leader));
    }
    failures.saturating_add(1)
}

/// There was no connection to the member.
#[derive(Debug)]
struct NoConnection;

impl fmt::Display for NoConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no connection")
    }
}

/// The formats that a member reads, and the connection if it can be used again.
pub(crate) async fn query_member(
    identities: &PeerIdentities,
    log: &RaftLog,
    id: u64,
    existing_connection: Option<PeerConnection>,
) -> QueryResult {
    let member = identities.member(id).context("it is no longer a member")?;
    let Some(mut connection) = existing_connection else {
        let mut connection = open_connection(identities, log, id, &member).await?;
        return match request_formats(identities, log, &mut connection, id, &member).await? {
            None => Ok((None, request_formats_again(identities, log, id, &member).await?)),
            Some(peer_formats) => Ok((Some(connection), peer_formats)),
        };
    };
    let peer_formats = request_formats(identities, log, &mut connection, id, &member).await?;
    Ok((Some(connection), peer_formats.context("it closed the connection")?))
}

/// Connects to a member and sends Hello. An error unless the member accepts it.
async fn open_connection(
    identities: &PeerIdentities,
    log: &RaftLog,
    id: u64,
    member: &Member,
) -> Result<PeerConnection> {
    let connect_result =
        connect::connect_to_member(identities, id, member.clone(), REQUEST_TIMEOUT).await;
    let mut connection = connect_result.context(NoConnection)?;
    connection.time_limit = REQUEST_TIMEOUT;
    let hello_result = hello::send_hello(identities, &mut connection, id, member, "").await;
    let (hello_response, _) = hello_result.context(NoConnection)?;
    if hello_response.status == PeerStatus::OtherIdentity && hello_response.identity.node_id == id {
        // It has a new directory and possibly another log; both must be checked.
        let current_member =
            Member { directory_id: hello_response.identity.directory_id, ..member.clone() };
        request_formats(identities, log, &mut connection, id, &current_member).await?;
        bail!(PeerMismatch(PeerContact::OtherDirectory, "it has a new directory".to_owned()));
    }
    let contact = match hello_response.status {
        PeerStatus::Accepted => return Ok(connection),
        PeerStatus::OtherIdentity | PeerStatus::OtherCluster => PeerContact::OtherNode,
        _ => PeerContact::Rejects,
    };
    bail!(PeerMismatch(contact, hello_response.error_reason(id)))
}

/// Distinguishes a node of the first release from one that has stopped, after it closed a new connection.
async fn request_formats_again(
    identities: &PeerIdentities,
    log: &RaftLog,
    id: u64,
    member: &Member,
) -> Result<SupportedFormats> {
    let mut connection = open_connection(identities, log, id, member).await?;
    let formats = request_formats(identities, log, &mut connection, id, member).await?;
    if formats.is_none() {
        peer_comparison::on_peer_report(identities, id, None, None);
        identities.hard_states().note_informant(id);
    }
    Ok(formats.unwrap_or(SupportedFormats::UNREPORTED))
}

/// Sends the request on a connection that has been used. `None`: the node closes the connection.
pub(crate) async fn request_formats(
    identities: &PeerIdentities,
    log: &RaftLog,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
) -> Result<Option<SupportedFormats>> {
    let header = identities.request_header(id, member.directory_id);
    let mut formats = None;
    // If the other log ends before this one, the other node cannot compare them. A second request gives it
    // the result.
    for _ in 0..2 {
        let sent_at = Instant::now();
        let response = connection.exchange_request(peer_messages::FORMATS, |out| {
            peer_messages::write_request_header(out, &header);
            write_status(identities, log, header.to, out);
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
        if read_status(identities, log, identity, &mut input, Some(sent_at.elapsed()))? {
            break;
        }
    }
    Ok(formats)
}

/// Appends the body of the request Formats, or of its response.
pub(crate) fn write_status(
    identities: &PeerIdentities,
    log: &RaftLog,
    to: ReplicaKey,
    out: &mut Vec<u8>,
) {
    peer_messages::write_formats(out, log.log_format().supported_formats());
    identities.hard_states().message_for_peer(log, to).encode(out);
    identities.divergence().report_for_peer(to).encode(out);
    peer_comparison::own_report(identities).encode(out);
    let signs = identities.signs();
    let is_lone_voter = signs.is_lone_voter && signs.log_holder.is_none();
    identities.divergence().own_standing(is_lone_voter).encode(out);
}

/// Handles what follows the formats in that body. Returns whether both nodes agree on the relation of their logs.
pub(crate) fn read_status(
    identities: &PeerIdentities,
    log: &RaftLog,
    from: ReplicaKey,
    input: &mut ByteReader,
    round_trip: Option<Duration>,
) -> Result<bool> {
    let (message, report) = (HardStateMessage::decode(input)?, LogReport::decode(input)?);
    let (comparison, standing) = (ComparisonReport::decode(input)?, QuorumStanding::decode(input)?);
    if message.watermark().is_some() {
        identities.note_log_at(from.node_id);
    }
    let divergence = identities.divergence();
    let has_rival = message.hard_state.vote.zip(log.vote()).is_some_and(|(theirs, own)| {
        theirs.committed
            && own.committed
            && theirs.leader_id.term == own.leader_id.term
            && theirs != own
    });
    let own_standing = divergence.own_standing(false);
    let relation = if has_rival || standing.iter().any(|it| it.is_other_quorum(&own_standing)) {
        divergence.mark_diverged(from, report.as_ref())
    } else {
        on_peer_hard_state(identities, log, from, &message, report.as_ref())
    };
    divergence.set_standing(from, standing);
    identities.hard_states().note_informant(from.node_id);
    // A node that only has the id of a member says nothing about that member, and the link to a non-member sets no time limit.
    if identities.matches_membership(from) {
        if let Some(time) = round_trip.filter(|_| identities.member(from.node_id).is_some()) {
            identities.record_round_trip(from.node_id, time);
        }
        peer_comparison::on_peer_report(identities, from.node_id, comparison, round_trip);
    }
    Ok(report.is_none_or(|report| report.relation == relation))
}

/// Checks whether a node that answered Hello on this connection can follow this leader. The error says why
/// not.
pub(crate) async fn check_can_follow(
    identities: &PeerIdentities,
    log: &RaftLog,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
) -> Result<()> {
    let peer_formats = match request_formats(identities, log, connection, id, member).await? {
        Some(formats) => formats,
        None => request_formats_again(identities, log, id, member).await?,
    };
    ensure!(
        !identities.divergence().is_node_diverged(id, member.directory_id),
        "its metadata log has diverged from that of this quorum"
    );
    match describe_incompatibility(
        (identities.local_key().node_id, log.log_format().supported_formats()),
        (id, peer_formats),
    ) {
        None => Ok(()),
        Some(problem) => Err(anyhow::anyhow!(problem)),
    }
}

/// Makes a node that has just started ask the others, before it votes, which hard state they remember of it
/// and whether they have the same log.
pub(crate) fn begin_startup_check(identities: &PeerIdentities, log: &RaftLog) {
    let has_state = log.vote().is_some() || log.last_log_id().is_some();
    if has_state && has_majority_without_self(identities) {
        identities.hard_states().require_check_before_entries();
    }
    identities.hard_states().set_check_pending(
        has_state && identities.is_voter() && !identities.other_voters().is_empty(),
    );
}

/// Asks the others at start. Ends this node if its directory is an older copy, after it has told the others.
pub(crate) async fn check_own_hard_state(identities: PeerIdentities, log: RaftLog) {
    if identities.hard_states().is_check_pending() {
        query_members(&identities, &log, RETRY_TIME_MAX).await;
        identities.hard_states().set_check_pending(false);
    }
    let reason = identities.hard_states().wait_until_outdated().await;
    query_members(&identities, &log, Duration::ZERO).await;
    log.writer().fault_handler().raise_fault(reason);
}

/// Asks each member until it answers. No attempt begins after `retry_time`, but one that makes progress is completed.
async fn query_members(identities: &PeerIdentities, log: &RaftLog, retry_time: Duration) {
    let deadline = Instant::now() + retry_time;
    let requests = identities.other_members().into_iter().map(|id| async move {
        while query_member(identities, log, id, None).await.is_err() && Instant::now() < deadline {
            time::sleep(RETRY_DELAY).await;
        }
    });
    join_all(requests).await;
}

/// Handles the hard state and the log position of another node, and returns the relation of the logs. This
/// node must end if the other one remembers more of it than its own log has, unless the logs have diverged.
fn on_peer_hard_state(
    identities: &PeerIdentities,
    log: &RaftLog,
    from: ReplicaKey,
    message: &HardStateMessage,
    report: Option<&LogReport>,
) -> Relation {
    let is_known = message.watermark().and_then(|watermark| log.contains_committed(&watermark));
    let relation = identities.divergence().on_log_report(from, report, is_known);
    if relation == Relation::Diverged {
        return relation;
    }
    identities.hard_states().on_message(from, message);
    let is_up_to_date = quorum_state::check_store_is_current(
        &message.receiver_state,
        log.vote(),
        log.last_log_id(),
    )
    .is_ok();
    if !is_up_to_date && has_majority_without_self(identities) {
        let local_id = identities.local_key().node_id;
        let peer_id = from.node_id;
        identities.hard_states().mark_outdated(format!(
            "this directory is an older copy: node {peer_id} has received votes or acknowledgements \
             of node {local_id} that are missing here. Mount the current disk of this node, and start it \
             again, unless it runs elsewhere. If that disk is lost, keep this directory, and see \"Copies and cloned \
             disks\" in docs/recover.md"
        ));
    }
    relation
}

/// Whether the others can decide without this voter, so that its hard state matters to them.
fn has_majority_without_self(identities: &PeerIdentities) -> bool {
    identities.is_voter() && identities.other_voters().len() > 1
}

#[cfg(test)]
mod tests;
