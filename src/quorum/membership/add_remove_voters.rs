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

use anyhow::{Context, Result, anyhow, bail, ensure};
use kafka_protocol::error::ResponseError;
use openraft::Raft;
use tokio::time;

use super::membership_change::{MembershipChanges, votes};
use super::peer_status_exchange;
use crate::ids::{BrokerId, Endpoint, Uuid, Voter};
use crate::locks::lock;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{Member, Membership, TypeConfig, raft_id};
use crate::quorum::peers::configured_addresses::own_member;
use crate::quorum::peers::connect;
use crate::quorum::peers::hello;
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::refusal::{self, Refusal};
use crate::settings::Settings;

/// How often the leader checks the membership.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Another node can replace a member that is silent for this long.
const GONE_AFTER: Duration = Duration::from_secs(10);

/// Clones share one state.
#[derive(Clone)]
pub(crate) struct VoterManager {
    changes: MembershipChanges,
    identities: PeerIdentities,
    log: RaftLog,
    settings: Arc<Settings>,
    /// Silent members whose place another node requested: since when they are silent, and when the last
    /// request came.
    missed: Arc<std::sync::Mutex<BTreeMap<u64, (time::Instant, time::Instant)>>>,
}

impl VoterManager {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        identities: PeerIdentities,
        log: RaftLog,
        settings: Arc<Settings>,
    ) -> Self {
        let time_limit = settings.controller_quorum_request_timeout_ms.unsigned_abs();
        let changes =
            MembershipChanges::new(raft, identities.me().node, Duration::from_millis(time_limit));
        Self { changes, identities, log, settings, missed: Arc::default() }
    }

    /// AddRaftVoter: the checks that need raft, then both steps of the change. A change that takes longer
    /// than `controller.quorum.request.timeout.ms` continues, but the request fails with REQUEST_TIMED_OUT.
    pub(crate) async fn add(&self, voter: Voter) -> Result<(), Refusal> {
        let changing = self.changes.begin().await?;
        let id = raft_id(voter.id);
        let effective = self.changes.effective();
        let membership = effective.membership();
        let is_voter = votes(membership, id);
        let is_another = membership.get_node(&id).is_some_and(|it| !it.is(voter.directory_id));
        // Its old entry is removed first, with raft's state of its log.
        let takes_over = is_another && (!is_voter || may_lose_one(membership)) && self.is_gone(id);
        if is_voter && !takes_over {
            return Err(duplicate_voter(voter.id));
        }
        if is_another && !takes_over {
            return Err(refusal::voters_not_ready());
        }
        let member = Member::from(&voter);
        let members = self.clone();
        let adding = async move {
            let opening = PeerConnection::open(
                members.identities.security(),
                &member,
                members.changes.time_limit,
            );
            let met = members.check_identity(id, &member, opening).await;
            met.with_context(|| format!("node {id} cannot become a voter"))?;
            members.changes.make_voter(id, member).await
        };
        self.changes.within_limit(changing, adding).await
    }

    /// Whether a member has been silent for so long that another node may replace it: it lost its directory
    /// and now runs elsewhere. Kafka's controllers replace a voter with the same id at once if nodes join
    /// automatically.
    fn is_gone(&self, id: u64) -> bool {
        let mut missed = lock(&self.missed);
        // This node is running, whatever raft records about its own heartbeats.
        if id == self.identities.me().node || self.changes.answers(id) {
            missed.remove(&id);
            return false;
        }
        let now = time::Instant::now();
        let (since, asked) = missed.entry(id).or_insert((now, now));
        // A node that needs the place repeats its request.
        if now - *asked > GONE_AFTER {
            *since = now;
        }
        *asked = now;
        now - *since >= GONE_AFTER
    }

    /// RemoveRaftVoter. A leader that removes itself transfers leadership after the change is committed. A
    /// learner can be removed as well, since it would otherwise become a voter as soon as it answers.
    pub(crate) async fn remove(&self, id: BrokerId, directory_id: Uuid) -> Result<(), Refusal> {
        let changing = self.changes.begin().await?;
        let (effective, node) = (self.changes.effective(), raft_id(id));
        let membership = effective.membership();
        let member = membership.get_node(&node).filter(|it| it.is(directory_id));
        let is_voter = votes(membership, node);
        if member.is_none() || (is_voter && membership.voter_ids().count() == 1) {
            return Err(refusal::voter_not_found(id));
        }
        let changes = self.changes.clone();
        let removing = async move { changes.take_out(node).await };
        self.changes.within_limit(changing, removing).await
    }

    /// UpdateRaftVoter: new endpoints for the same node id and directory id.
    pub(crate) async fn update(&self, voter: Voter) -> Result<(), Refusal> {
        let changing = self.changes.begin().await?;
        let (effective, id) = (self.changes.effective(), raft_id(voter.id));
        let membership = effective.membership();
        let known = membership.get_node(&id).filter(|it| it.is(voter.directory_id));
        if known.is_none() || !votes(membership, id) {
            return Err(refusal::voter_not_found(voter.id));
        }
        let changes = self.changes.clone();
        let moving = async move { changes.make_voter(id, Member::from(&voter)).await };
        self.changes.within_limit(changing, moving).await
    }

    /// Checks that the node answers, has this identity, and belongs to this cluster. Two kinds of nodes must
    /// not join, because raft would take the entries of both logs for the same: one that created a quorum of
    /// its own, and one with a diverged log (`divergence.rs`).
    async fn check_identity(
        &self,
        id: u64,
        member: &Member,
        opening: impl Future<Output = Result<PeerConnection>>,
    ) -> Result<()> {
        let identity = ReplicaKey { node: id, directory: member.directory_id };
        if let Some(owner) =
            self.identities.owner_of(member.directory_id).filter(|owner| *owner != id)
        {
            bail!("its directory is a copy of node {owner}'s; each node needs its own");
        }
        ensure!(
            !self.identities.is_left_behind(identity),
            "it runs on the directory that yakt recover excluded, whose log is not that of this \
             quorum. Move that directory away, and start the node with an empty one"
        );
        let mut connection = opening.await?;
        connection.time_limit = self.changes.time_limit;
        let (heard, hello) =
            hello::send_hello(&self.identities, &mut connection, id, member, "").await?;
        ensure!(heard.status == PeerStatus::Fine, "its status is {:?}", heard.status);
        ensure!(heard.identity.directory == member.directory_id, "it has a different directory id");
        ensure!(
            !hello.is_some_and(|hello| hello.alone),
            "it has a quorum of its own: format it with --no-initial-controllers to join this one"
        );
        peer_status_exchange::check(&self.identities, &self.log, &mut connection, id, member).await
    }

    /// Repairs the membership as long as this node leads: unknown directory ids, changes that a failed leader
    /// did not finish, and voters that lost their directory.
    pub(crate) async fn keep_in_order(self) {
        let mut told = BTreeSet::new();
        loop {
            time::sleep(LOOK_EVERY).await;
            if self.changes.may_change()
                && let Err(error) = self.repair_membership(&mut told).await
            {
                tracing::warn!("cannot repair the voter set yet: {error:#}");
            }
        }
    }

    async fn repair_membership(&self, told: &mut BTreeSet<u64>) -> Result<()> {
        // Before the lock is taken: a member that does not answer must not delay other changes.
        let returning = self.replaced_directories(told).await;
        let Some((_changing, settled)) = self.changes.begin_if_idle() else {
            return Ok(());
        };
        if self.changes.finish().await? {
            return Ok(());
        }
        let membership = settled.membership();
        let is_first = settled.log_id().is_some_and(|written| written.index == 0);
        if is_first && self.settings.is_formatted_by_administrator && may_differ(membership) {
            // Another voter may have begun the log as well, with other known directory ids
            // (`quorum_bootstrap.rs`).
            let nodes = membership.nodes().map(|(id, known)| (*id, known.clone())).collect();
            return self.changes.write_again(nodes).await;
        }
        let as_it_is = |(id, known): (&u64, &Member)| {
            let (now, status) = self.member_as_reported(*id, known)?;
            let is_due = match status {
                PeerStatus::OtherIdentity => returning.contains(&now.directory_id),
                _ => now != *known,
            };
            is_due.then_some((*id, now))
        };
        let mut due: Vec<_> = membership.nodes().filter_map(as_it_is).collect();
        // Learners are future voters. The leader that added them may have failed.
        let learner = membership.learner_ids().find(|id| self.changes.answers(*id));
        let learner = learner.and_then(|id| Some((id, membership.get_node(&id)?.clone())));
        due.extend(learner.filter(|(id, _)| due.iter().all(|(other, _)| other != id)));
        for (id, now) in due {
            self.changes.make_voter(id, now).await?;
        }
        Ok(())
    }

    /// The member with the identity of its last answer; `None` if it did not answer, or another node answers
    /// there.
    fn member_as_reported(&self, id: u64, member: &Member) -> Option<(Member, PeerStatus)> {
        if id == self.identities.me().node {
            return Some((own_member(&self.settings, Some(member))?, PeerStatus::Fine));
        }
        let heard = self.identities.last_answer(id).filter(|heard| heard.identity.node == id)?;
        let directory_id = heard.identity.directory;
        let is_new = !directory_id.is_nil() && directory_id != member.directory_id;
        let now = Member { directory_id, endpoints: member.endpoints.clone() };
        match heard.status {
            PeerStatus::Fine if member.directory_id.is_nil() && is_new => {
                Some((now, PeerStatus::Fine))
            }
            PeerStatus::OtherIdentity if is_new => Some((now, PeerStatus::OtherIdentity)),
            _ => None,
        }
    }

    /// The new directories of members that lost theirs and can rejoin. The reason why a member cannot rejoin
    /// is logged once.
    async fn replaced_directories(&self, told: &mut BTreeSet<u64>) -> BTreeSet<Uuid> {
        let effective = self.changes.effective();
        let membership = effective.membership();
        let mut returning = BTreeSet::new();
        for (id, member) in membership.nodes() {
            let Some((now, PeerStatus::OtherIdentity)) = self.member_as_reported(*id, member)
            else {
                continue;
            };
            let may_return = if votes(membership, *id) && !may_lose_one(membership) {
                Err(anyhow!(
                    "one of two voters cannot be added again, because the change needs its vote. \
                     Restore its directory from a backup"
                ))
            } else {
                let opening = connect::connect(
                    &self.identities,
                    *id,
                    member.clone(),
                    self.changes.time_limit,
                );
                self.check_identity(*id, &now, opening).await
            };
            match may_return {
                Ok(()) => {
                    returning.insert(now.directory_id);
                }
                Err(why) if told.insert(*id) => {
                    tracing::warn!("node {id} has a new directory and cannot rejoin: {why:#}");
                }
                Err(_) => {}
            }
        }
        returning
    }

    /// The leader's response to a node that reports its address. Only a leader with a majority may answer
    /// that it does not know the node: a replaced leader may have missed the entry that adds it.
    pub(crate) async fn on_announcement(
        &self,
        from: ReplicaKey,
        endpoints: Vec<Endpoint>,
    ) -> PeerStatus {
        let Ok(changing) = self.changes.begin().await else {
            return PeerStatus::Refused;
        };
        let effective = self.changes.effective();
        let membership = effective.membership();
        let known = membership.get_node(&from.node).filter(|it| it.is(from.directory));
        let done = match known {
            Some(known) if known.endpoints == endpoints => true,
            Some(_) => {
                let member = Member { directory_id: from.directory, endpoints };
                let changes = self.changes.clone();
                let moving = async move { changes.make_voter(from.node, member).await };
                self.changes.within_limit(changing, moving).await.is_ok()
            }
            None => {
                let settled = self.changes.committed_membership();
                if settled.is_some_and(|it| it == effective)
                    && self.changes.leads_for_certain().await
                {
                    return PeerStatus::UnknownSender;
                }
                false
            }
        };
        if done { PeerStatus::Fine } else { PeerStatus::Refused }
    }
}

/// Whether the first entry may differ on another node. A single voter is the only one to write it.
fn may_differ(membership: &Membership) -> bool {
    membership.voter_ids().count() > 1
}

/// Whether the remaining voters can decide to remove one that does not answer.
fn may_lose_one(membership: &Membership) -> bool {
    membership.voter_ids().count() > 2
}

/// AddRaftVoter for an id that is a voter already, in any directory.
fn duplicate_voter(id: BrokerId) -> Refusal {
    Refusal::new(ResponseError::DuplicateVoter, format!("Node {} is a voter already.", id.0))
}
