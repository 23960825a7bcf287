//! The leader asks all members at its election, and then every two seconds, which log formats they read, and writes the newest that all of them do
//! (`encoding/log_format_version.rs`). Every other node sends this request (`status_request.rs`) to all members as well.
//!
//! So a follower finds out whether it can connect to its leader: brokers and forwarded requests need that, too.
//! A leader to which no other voter can connect, for example because of its certificate, hears so and resigns,
//! provided that these voters are a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{self, Instant};

use super::status_request::{NoConnection, QueryResult, query_member};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::log_format_version::{
    OLDEST, SupportedFormats, describe_incompatibility,
};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{TypeConfig, kafka_node_id};
use crate::quorum::peers::connect;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::quorum_context::QuorumContext;
use yakt_core::base::locks::lock;
use yakt_core::observations::quorum_observation::PeerContact;

/// How often a node sends the request. A round also waits this long for slow members, whose answers then count for the next one.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(2);

/// No new format comes into use for this time after a member was removed. A node with a new directory is removed and added again,
/// and can still run the previous release. It is not a member only during one commit, because its addition takes effect when it is appended.
const REJOIN_TIME_MAX: Duration = Duration::from_secs(60);

/// After this many failed connections in a row a follower reports that to its leader, and logs it.
const FAILURES_BEFORE_REPORT: u32 = 3;

/// The exchanges with the other members. Each takes its own time, so a silent member does not hold up the others.
struct MemberExchanges<'a> {
    context: &'a QuorumContext,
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
    fn new(context: &'a QuorumContext, log: &'a RaftLog) -> Self {
        Self {
            context,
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
        let members: BTreeSet<u64> =
            self.context.membership().other_members().into_iter().collect();
        if !self.members.is_subset(&members) {
            self.last_removal_at = Some(Instant::now());
        }
        self.members.clone_from(&members);
        members
    }

    /// Sends the request to all members that have answered the previous one.
    fn begin_round(&mut self, leader: Option<u64>) {
        let (context, log, members) = (self.context, self.log, self.update_members());
        if std::mem::replace(&mut self.leader, leader) != leader {
            self.failures = count_failed_connections(context, self.failures, None);
        }
        self.idle_connections.retain(|id, _| members.contains(id));
        self.peer_formats.retain(|id, _| members.contains(id));
        lock(context.observation()).contacts.retain(|id, _| members.contains(&(id.0 as u64)));
        for id in members {
            if self.awaited_members.insert(id) {
                let query = query_member(context, log, id, self.idle_connections.remove(&id));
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
                self.failures = count_failed_connections(self.context, self.failures, attempt);
            }
            let contact =
                result.as_ref().err().map_or(PeerContact::Answers, connect::contact_after);
            lock(self.context.observation()).contacts.insert(kafka_node_id(id), contact);
            self.peer_formats.remove(&id);
            if let Ok((connection, peer_formats)) = result {
                self.peer_formats.insert(id, peer_formats);
                self.idle_connections.insert(id, connection);
            }
        }
    }
}

/// Exchanges formats with the others until the node stops. `resign` asks this leader to resign.
pub(crate) async fn negotiate_formats(
    raft: Raft<TypeConfig, StateMachine>,
    context: QuorumContext,
    log: RaftLog,
    resign: impl Fn(),
) {
    let (context, log, log_format) = (&context, &log, log.log_format());
    let mut exchanges = MemberExchanges::new(context, log);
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
            () = context.exchange_signal().notified() => {}
            () = time::sleep(EXCHANGE_INTERVAL) => {}
        }
        context.divergence().remove_stopped_peers();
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
                (context.local_key().node_id, log_format.supported_formats()),
                (id, peer_formats),
            );
            log_format.log_incompatibility(id, problem.as_deref());
        }
        let may_rejoin = exchanges.last_removal_at.is_some_and(|it| it.elapsed() < REJOIN_TIME_MAX);
        log_format.set_common_format(if may_rejoin { OLDEST } else { common_format });
        let voters = context.membership().other_voters();
        responders.retain(|id| voters.contains(id));
        let can_elect_a_successor = responders.len() > voters.len().div_ceil(2);
        if can_elect_a_successor
            && responders.iter().all(|id| context.divergence().cannot_reach_leader(*id))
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
    context: &QuorumContext,
    failures: u32,
    attempt: Option<(u64, Option<&anyhow::Error>)>,
) -> u32 {
    let failure = attempt.and_then(|(leader, error)| Some((leader, error?)));
    let failure = failure.filter(|(_, error)| error.is::<NoConnection>());
    let Some((leader, error)) = failure else {
        context.divergence().set_unreachable_leader(None);
        return 0;
    };
    if failures + 1 == FAILURES_BEFORE_REPORT {
        tracing::error!(
            "cannot connect to the leader, controller {leader}: {error:#}. It resigns if no other \
             controller can either"
        );
        context.divergence().set_unreachable_leader(Some(leader));
    }
    failures.saturating_add(1)
}
