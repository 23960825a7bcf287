//! The leader's part of membership changes: voters are added, removed, moved, and added again after they lost their
//! directory.
//!
//! All these changes except removals end in `MembershipChanges::make_voter`. There are three ways to it: a node that asks
//! automatically (`join.rs`), an operator's request, and a node that answers the leader under a new directory id, which may
//! know no server that it could ask.
//!
//! Adding a voter again after it lost its directory needs a majority of the others. So this is impossible for one voter
//! of one, and for one of two.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kafka_protocol::error::ResponseError;
use openraft::Raft;
use tokio::time;

use super::membership_change::{MembershipChanges, has_voter, unchanged_voters_error};
use super::repairs::{MemberReport, MembershipRepair, needed_repairs};
use super::status_request::{self, REQUEST_TIMEOUT};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey};
use crate::quorum::latencies::Latencies;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{Member, Membership, TypeConfig, raft_node_id};
use crate::quorum::peers::configured_addresses::local_member;
use crate::quorum::peers::connect;
use crate::quorum::peers::hello;
use crate::quorum::peers::link_progress::PeerLinks;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::quorum_context::QuorumContext;
use yakt_core::base::ids::{BrokerId, Endpoint, Uuid, Voter};
use yakt_core::base::locks::lock;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::settings::Settings;

/// How often the leader checks the membership while nothing changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Another node can replace a member that is silent for this long.
const REPLACE_DELAY: Duration = Duration::from_secs(10);

/// Clones share one state.
#[derive(Clone)]
pub(crate) struct VoterManager {
    changes: MembershipChanges,
    context: QuorumContext,
    log: RaftLog,
    settings: Arc<Settings>,
    /// Silent members whose place another node requested: since when they are silent, and when the last
    /// request came.
    unresponsive_members: Arc<std::sync::Mutex<BTreeMap<u64, (time::Instant, time::Instant)>>>,
}

impl VoterManager {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        latencies: Latencies,
        links: PeerLinks,
        log: RaftLog,
        settings: Arc<Settings>,
    ) -> Self {
        let time_limit = settings.controller_quorum_request_timeout_ms.unsigned_abs();
        let context = latencies.context.clone();
        let changes =
            MembershipChanges::new(raft, links, latencies, Duration::from_millis(time_limit));
        Self { changes, context, log, settings, unresponsive_members: Arc::default() }
    }

    /// AddRaftVoter: the checks that need raft, then both steps of the change. A change that takes too long
    /// continues, but the request fails with REQUEST_TIMED_OUT ([`MembershipChanges::run_with_timeout`]).
    pub(crate) async fn add_voter(&self, voter: Voter) -> Result<(), Refusal> {
        let guard = self.changes.begin_change().await?;
        let id = raft_node_id(voter.id);
        let effective = self.changes.effective_membership();
        let membership = effective.membership();
        let is_voter = has_voter(membership, id);
        let has_other_directory = membership
            .get_node(&id)
            .is_some_and(|node| !node.matches_directory(voter.directory_id));
        // Its old entry is removed first, with raft's state of its log.
        let replaces_member = has_other_directory
            && (!is_voter || tolerates_one_failure(membership))
            && self.is_replaceable(id);
        if is_voter && !replaces_member {
            return Err(duplicate_voter_error(voter.id));
        }
        if has_other_directory && !replaces_member {
            return Err(refusal::voters_not_ready());
        }
        let member = Member::from(&voter);
        let security = self.context.connection_security();
        let connect_attempt = PeerConnection::open(security, &member, REQUEST_TIMEOUT);
        self.check_identity(id, &member, connect_attempt).await.map_err(|error| {
            unchanged_voters_error(&format!("node {id} cannot become a voter: {error:#}"))
        })?;
        let changes = self.changes.clone();
        let change = async move { changes.make_voter(id, member).await };
        self.changes.run_with_timeout(guard, change).await
    }

    /// Whether a member has been silent for so long that another node may replace it: it lost its directory
    /// and now runs elsewhere. Kafka's controllers replace a voter with the same id at once if nodes join
    /// automatically.
    fn is_replaceable(&self, id: u64) -> bool {
        let mut unresponsive_members = lock(&self.unresponsive_members);
        // This node is running, whatever raft records about its own heartbeats.
        if id == self.context.local_key().node_id || self.changes.is_responsive(id) {
            unresponsive_members.remove(&id);
            return false;
        }
        let now = time::Instant::now();
        let (silence_start, last_request) = unresponsive_members.entry(id).or_insert((now, now));
        // A node that needs the place repeats its request.
        if now - *last_request > REPLACE_DELAY {
            *silence_start = now;
        }
        *last_request = now;
        now - *silence_start >= REPLACE_DELAY
    }

    /// RemoveRaftVoter. A leader that removes itself transfers leadership after the change is committed. A
    /// learner can be removed as well, since it would otherwise become a voter as soon as it answers.
    pub(crate) async fn remove_voter(
        &self,
        id: BrokerId,
        directory_id: Uuid,
    ) -> Result<(), Refusal> {
        let node = raft_node_id(id);
        let guard = self.changes.begin_removal(node, directory_id).await?;
        let effective = self.changes.effective_membership();
        let membership = effective.membership();
        let member =
            membership.get_node(&node).filter(|member| member.matches_directory(directory_id));
        let is_voter = has_voter(membership, node);
        if member.is_none() || (is_voter && membership.voter_ids().count() == 1) {
            return Err(refusal::voter_not_found(id));
        }
        let changes = self.changes.clone();
        let change = async move { changes.remove_member(node).await };
        self.changes.run_with_timeout(guard, change).await
    }

    /// UpdateRaftVoter: new endpoints for the same node id and directory id.
    pub(crate) async fn update_voter(&self, voter: Voter) -> Result<(), Refusal> {
        let guard = self.changes.begin_change().await?;
        let effective = self.changes.effective_membership();
        let id = raft_node_id(voter.id);
        let membership = effective.membership();
        let existing_member =
            membership.get_node(&id).filter(|member| member.matches_directory(voter.directory_id));
        if existing_member.is_none() || !has_voter(membership, id) {
            return Err(refusal::voter_not_found(voter.id));
        }
        let changes = self.changes.clone();
        let change = async move { changes.make_voter(id, Member::from(&voter)).await };
        self.changes.run_with_timeout(guard, change).await
    }

    /// Checks that the node answers, has this identity, and belongs to this cluster. Two kinds of nodes must
    /// not join, because raft would take the entries of both logs for the same: one that created a quorum of
    /// its own, and one with a diverged log (`divergence.rs`).
    async fn check_identity(
        &self,
        id: u64,
        member: &Member,
        connect_attempt: impl Future<Output = Result<PeerConnection>>,
    ) -> Result<()> {
        let identity = ReplicaKey { node_id: id, directory_id: member.directory_id };
        ensure!(
            !self.context.excluded_directories().contains(identity),
            "it runs on the directory that yakt recover excluded, whose log is not that of this \
             quorum. Move that directory away, and start the node with an empty one"
        );
        let mut connection = connect_attempt.await?;
        connection.time_limit = REQUEST_TIMEOUT;
        let (peer_reply, hello) =
            hello::send_hello(&self.context, &mut connection, id, member, "").await?;
        ensure!(peer_reply.status == PeerStatus::Accepted, "its status is {:?}", peer_reply.status);
        ensure!(
            peer_reply.identity.directory_id == member.directory_id,
            "it has a different directory id"
        );
        ensure!(
            !hello.is_some_and(|hello| hello.is_only_voter),
            "it has a quorum of its own: format it with --no-initial-controllers to join this one"
        );
        status_request::check_can_follow(&self.context, &self.log, &mut connection, id, member)
            .await
    }

    /// Carries out the repairs of `repairs.rs` whenever this node leads.
    pub(crate) async fn run_repair_loop(self) {
        let (mut logged_nodes, mut signs) = (BTreeSet::new(), self.context.watch_signs());
        loop {
            let is_signal = time::timeout(CHECK_INTERVAL, signs.changed()).await.is_ok();
            if self.changes.can_change_membership()
                && !(is_signal && self.context.membership().other_members().is_empty())
                && let Err(error) = self.repair_membership(&mut logged_nodes).await
            {
                tracing::warn!("cannot repair the voter set yet: {error:#}");
            }
        }
    }

    async fn repair_membership(&self, logged_nodes: &mut BTreeSet<u64>) -> Result<()> {
        let Some(stored) = self.changes.committed_membership() else { return Ok(()) };
        let ReplicaKey { node_id: local_id, directory_id } = self.context.local_key();
        let report = |id, member: &Member| match id == local_id {
            true => MemberReport::Own(
                local_member(&self.settings, Some(member))
                    .map(|own| Member { directory_id, ..own }),
            ),
            false => MemberReport::Peer {
                last_reply: self.context.last_reply(id),
                is_responsive: self.changes.is_responsive(id),
            },
        };
        let mut result = Ok(());
        for repair in
            needed_repairs(&stored, self.settings.identity.is_formatted_by_administrator, report)
        {
            // Before the lock is taken: a member that does not answer must not delay other changes.
            if let MembershipRepair::Replace(id, member) = &repair
                && let Err(reason) = self.check_can_rejoin(stored.membership(), *id, member).await
            {
                if logged_nodes.insert(*id) {
                    tracing::warn!("node {id} has a new directory and cannot rejoin: {reason:#}");
                }
                continue;
            }
            let Some(_guard) = self.changes.begin_if_idle().filter(|it| it.1 == stored) else {
                break;
            };
            result = match repair {
                MembershipRepair::FinishChange => {
                    self.changes.finish_joint_change().await.map(drop)
                }
                MembershipRepair::RewriteFirstEntry => {
                    let nodes = stored.nodes().map(|(id, member)| (*id, member.clone())).collect();
                    self.changes.rewrite_nodes(nodes).await
                }
                MembershipRepair::Complete(id, member) | MembershipRepair::Replace(id, member) => {
                    self.changes.make_voter(id, member).await
                }
            };
        }
        result
    }

    /// Checks the new directory of a member.
    async fn check_can_rejoin(
        &self,
        membership: &Membership,
        id: u64,
        member: &Member,
    ) -> Result<()> {
        ensure!(
            !has_voter(membership, id) || tolerates_one_failure(membership),
            "one of two voters cannot be added again, because the change needs its vote. Restore its directory from a backup"
        );
        let attempt =
            connect::connect_to_member(&self.context, id, member.clone(), REQUEST_TIMEOUT);
        self.check_identity(id, member, attempt).await
    }

    /// The leader's response to a node that reports its address. Only a leader with a majority may answer
    /// that it does not know the node: a replaced leader may have missed the entry that adds it.
    pub(crate) async fn on_announcement(
        &self,
        from: ReplicaKey,
        endpoints: Vec<Endpoint>,
    ) -> PeerStatus {
        let Ok(guard) = self.changes.begin_change().await else {
            return PeerStatus::Refused;
        };
        let effective = self.changes.effective_membership();
        let membership = effective.membership();
        let existing_member = membership
            .get_node(&from.node_id)
            .filter(|member| member.matches_directory(from.directory_id));
        let is_updated = match existing_member {
            Some(existing_member) if existing_member.endpoints == endpoints => true,
            Some(_) => {
                let member = Member { directory_id: from.directory_id, endpoints };
                let changes = self.changes.clone();
                let change = async move { changes.make_voter(from.node_id, member).await };
                self.changes.run_with_timeout(guard, change).await.is_ok()
            }
            None => {
                let committed_membership = self.changes.committed_membership();
                if committed_membership
                    .is_some_and(|committed_membership| committed_membership == effective)
                    && self.changes.confirm_leadership().await
                {
                    return PeerStatus::UnknownSender;
                }
                false
            }
        };
        if is_updated { PeerStatus::Accepted } else { PeerStatus::Refused }
    }
}

/// Whether the remaining voters can decide to remove one that does not answer.
fn tolerates_one_failure(membership: &Membership) -> bool {
    membership.voter_ids().count() > 2
}

/// AddRaftVoter for an id that is a voter already, in any directory.
fn duplicate_voter_error(id: BrokerId) -> Refusal {
    Refusal::new(ResponseError::DuplicateVoter, format!("Node {} is a voter already.", id.0))
}
