//! Changes the membership on the leader: one change at a time, each until it is complete.
//!
//! A new voter is a learner first, and becomes a voter when its log has caught up.
//!
//! A change of the voters takes effect before it is committed, and cannot be taken back. If the new voters had no majority, the quorum
//! would have no leader until they get one. So each change begins with an empty entry, which both majorities must store.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::error::ResponseError;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Instant, Raft};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time;

use crate::controller::voter_change_origins::CHANGE_IN_PROGRESS;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::latencies::Latencies;
use crate::quorum::leader_confirmation;
use crate::quorum::openraft_types::{Member, Membership, StoredMembership, TypeConfig};
use crate::quorum::peers::link_progress::PeerLinks;
use crate::system::environment::spawn;
use yakt_core::base::ids::Uuid;
use yakt_core::base::refusal::{self, Refusal};

/// A learner that has come no closer to the leader for this time is removed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
/// A learner that is at most this many entries behind has caught up.
const LAG_MAX: u64 = 64;
/// How often the progress of a learner is checked.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);
/// A learner that acknowledges no heartbeat for this long is not waited for.
const LEARNER_TIMEOUT: Duration = Duration::from_secs(5);
/// A leader with a majority gets its confirmation within this time, beside the measured syncs and round trips.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// A new voter takes four commits, a connection with a login, and the search for the end of its log.
const ROUNDS_PER_CHANGE: u32 = 6;
/// Periodic checks hold the lock no longer than this.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// Only the holder may change the membership.
pub(crate) type MembershipChangeLock = OwnedMutexGuard<()>;

/// Clones share one lock.
#[derive(Clone)]
pub(crate) struct MembershipChanges {
    raft: Raft<TypeConfig, StateMachine>,
    links: PeerLinks,
    /// This node.
    local_id: u64,
    latencies: Latencies,
    /// How long Kafka waits for a change of the voters.
    time_limit: Duration,
    change_lock: Arc<Mutex<()>>,
    /// The member for whose removal a request waits, with its directory.
    requested_removal: watch::Sender<Option<(u64, Uuid)>>,
}

impl MembershipChanges {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        links: PeerLinks,
        latencies: Latencies,
        time_limit: Duration,
    ) -> Self {
        let local_id = latencies.context.local_key().node_id;
        let (change_lock, requested_removal) = Default::default();
        Self { raft, links, local_id, latencies, time_limit, change_lock, requested_removal }
    }

    /// Begins a change by this leader, unless another one is in progress. It waits for periodic checks, which
    /// are short.
    pub(crate) async fn begin_change(&self) -> Result<MembershipChangeLock, Refusal> {
        let guard = Arc::clone(&self.change_lock).lock_owned();
        let guard = time::timeout(LOCK_TIMEOUT, guard).await;
        // Checked last, because the previous change may have removed this leader.
        if !self.can_change_membership() {
            return Err(refusal::not_leader(None));
        }
        guard.map_err(|_| refusal::voters_not_ready())
    }

    /// Works like `begin_change`, but for a removal. It ends the wait for a learner that is to be removed, which can last for minutes.
    pub(crate) async fn begin_removal(
        &self,
        id: u64,
        directory_id: Uuid,
    ) -> Result<MembershipChangeLock, Refusal> {
        /// Withdraws the request also if its future is dropped.
        struct PendingRemoval<'a>(&'a MembershipChanges);
        impl Drop for PendingRemoval<'_> {
            fn drop(&mut self) {
                self.0.requested_removal.send_replace(None);
            }
        }
        self.requested_removal.send_replace(Some((id, directory_id)));
        let _removal = PendingRemoval(self);
        self.begin_change().await
    }

    fn is_removal_requested(&self, id: u64) -> bool {
        let Some((requested_id, directory_id)) = *self.requested_removal.borrow() else {
            return false;
        };
        let effective = self.effective_membership();
        let member = effective.membership().get_node(&id);
        requested_id == id && member.is_some_and(|it| it.matches_directory(directory_id))
    }

    /// Begins a change for periodic checks, which can wait; `None` also if the newest membership is not committed.
    pub(crate) fn begin_if_idle(&self) -> Option<(MembershipChangeLock, Arc<StoredMembership>)> {
        let guard = Arc::clone(&self.change_lock).try_lock_owned().ok()?;
        self.committed_membership()
            .filter(|_| self.can_change_membership())
            .map(|membership| (guard, membership))
    }

    /// The newest membership, committed or not.
    pub(crate) fn effective_membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config)
    }

    /// The newest membership, if it is committed.
    pub(crate) fn committed_membership(&self) -> Option<Arc<StoredMembership>> {
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let newest_membership = metrics.membership_config;
        let committed_config = metrics.committed_membership_config;
        (newest_membership.log_id() == committed_config.log_id()).then_some(newest_membership)
    }

    /// Whether this node leads and is a member itself. A leader that removed itself continues for a moment,
    /// in which openraft panics at a further change.
    pub(crate) fn can_change_membership(&self) -> bool {
        self.raft.is_leader()
            && self.effective_membership().membership().get_node(&self.local_id).is_some()
    }

    /// Runs a change to its end, but waits only as long as Kafka does, plus the time that the measured round trips and syncs need.
    pub(crate) async fn run_with_timeout<F: Future<Output = Result<()>> + Send + 'static>(
        &self,
        guard: MembershipChangeLock,
        change: F,
    ) -> Result<(), Refusal> {
        let changes = self.clone();
        let old_membership = self.effective_membership();
        let task = spawn(async move {
            let result = match change.await {
                Ok(()) => Ok(()),
                Err(error) => {
                    Err(changes.refusal_for_failure(old_membership.membership(), &error).await)
                }
            };
            drop(guard);
            result
        });
        let time_limit = self.time_limit + self.latencies.round_time() * ROUNDS_PER_CHANGE;
        match time::timeout(time_limit, task).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(unknown_outcome_error("the change was aborted")),
            Err(_) => Err(timeout_error(CHANGE_IN_PROGRESS)),
        }
    }

    /// The outcome of a change that ended with an error. It may be half complete, or the next leader may
    /// complete it. Only a leader with a majority can be certain that the voters are as `old_membership`.
    async fn refusal_for_failure(
        &self,
        old_membership: &Membership,
        error: &anyhow::Error,
    ) -> Refusal {
        let reason = format!("{error:#}");
        let is_leader = self.confirm_leadership().await;
        let new_membership = self.committed_membership().filter(|_| is_leader);
        if new_membership.is_some_and(|new_membership| {
            has_same_voters(old_membership, new_membership.membership())
        }) {
            unchanged_voters_error(&reason)
        } else {
            unknown_outcome_error(&reason)
        }
    }

    /// Whether a majority confirms now that this node leads.
    pub(crate) async fn confirm_leadership(&self) -> bool {
        leader_confirmation::confirm_leadership(&self.raft, &self.latencies, CONFIRM_TIMEOUT).await
    }

    /// Makes the node a voter with its current directory id and endpoints, whatever the membership contains.
    /// If it lost its directory, its old entry is removed first, with raft's state of its log.
    pub(crate) async fn make_voter(&self, id: u64, member: Member) -> Result<()> {
        // `SetNodes` would end a joint membership too, but keep the removed voter as a learner, which becomes a voter again.
        let is_member = || self.effective_membership().membership().get_node(&id).is_some();
        let was_member = is_member();
        if self.finish_joint_change().await? {
            ensure!(self.can_change_membership(), "this node no longer leads");
            ensure!(!was_member || is_member(), "node {id} has been removed");
        }
        let effective = self.effective_membership();
        let membership = effective.membership();
        let existing_member = membership.get_node(&id);
        let has_other_directory = existing_member
            .is_some_and(|existing_member| !existing_member.matches_directory(member.directory_id));
        if has_other_directory {
            self.remove_member(id).await?;
            tracing::warn!(
                "node {id} has lost its directory: it is removed and added again with its new one"
            );
        }
        if has_other_directory || existing_member != Some(&member) {
            let change = ChangeMembers::SetNodes(BTreeMap::from([(id, member)]));
            self.change_members(change, true)
                .await
                .with_context(|| format!("node {id} is not changed"))?;
        }
        if has_other_directory || !has_voter(membership, id) {
            self.promote_learner(id).await
        } else {
            Ok(())
        }
    }

    /// Writes the members as this leader knows them, so that all nodes know the same.
    pub(crate) async fn rewrite_nodes(&self, nodes: BTreeMap<u64, Member>) -> Result<()> {
        self.change_members(ChangeMembers::SetNodes(nodes), true).await
    }

    /// Removes a voter or a learner.
    pub(crate) async fn remove_member(&self, id: u64) -> Result<()> {
        let ids = BTreeSet::from([id]);
        let change = if has_voter(self.effective_membership().membership(), id) {
            self.check_can_commit(&self.voter_ids() - &ids).await?;
            ChangeMembers::RemoveVoters(ids)
        } else {
            ChangeMembers::RemoveNodes(ids)
        };
        self.change_members(change, false).await
    }

    /// Completes a change of the voters that a failed leader did not finish. Returns whether there was one.
    pub(crate) async fn finish_joint_change(&self) -> Result<bool> {
        let effective = self.effective_membership();
        let [_, target_voters] = effective.membership().get_joint_config().as_slice() else {
            return Ok(false);
        };
        tracing::info!("completed an unfinished change of the voters");
        self.change_members(ChangeMembers::ReplaceAllVoters(target_voters.clone()), false).await?;
        Ok(true)
    }

    /// Makes a learner a voter when it has caught up, or removes it if it makes no progress. A silent learner
    /// stays, and becomes a voter when it answers again, since it cannot know that it would have to ask.
    async fn promote_learner(&self, id: u64) -> Result<()> {
        if !self.wait_for_catch_up(id).await? {
            self.remove_member(id).await?;
            bail!("node {id} does not catch up and is removed");
        }
        let ids = BTreeSet::from([id]);
        self.check_can_commit(&self.voter_ids() | &ids).await?;
        self.change_members(ChangeMembers::AddVoterIds(ids), true).await
    }

    fn voter_ids(&self) -> BTreeSet<u64> {
        self.effective_membership().membership().voter_ids().collect()
    }

    /// Succeeds if a new entry is committed, and reaches a majority of the next voters too.
    async fn check_can_commit(&self, next_voters: BTreeSet<u64>) -> Result<()> {
        let proof = async {
            let entry = self.raft.write_blank().await.context("this node no longer leads")?.log_id;
            let mut metrics = self.raft.data_metrics();
            loop {
                let stored = metrics.borrow_watched().replication.clone().unwrap_or_default();
                let count =
                    next_voters.iter().filter(|id| stored.get(id) >= Some(&Some(entry))).count();
                if 2 * count > next_voters.len() {
                    return anyhow::Ok(());
                }
                metrics.changed().await?;
            }
        };
        let result = time::timeout(CONFIRM_TIMEOUT + 2 * self.latencies.round_time(), proof).await;
        result.ok().context("too few of the voters that would remain are running and up to date")?
    }

    /// Whether a learner has acknowledged a heartbeat recently.
    pub(crate) fn is_responsive(&self, id: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last_ack_time =
            metrics.heartbeat.as_ref().and_then(|last_ack_time| last_ack_time.get(&id)?.as_ref());
        last_ack_time.is_some_and(|last_ack_time| last_ack_time.elapsed() <= LEARNER_TIMEOUT)
    }

    /// Waits until a learner's log is close to the leader's end. `false`: it makes no progress.
    async fn wait_for_catch_up(&self, id: u64) -> Result<bool> {
        let started_at = time::Instant::now();
        let mut progress = CatchUpProgress::new(started_at);
        loop {
            ensure!(
                started_at.elapsed() <= LEARNER_TIMEOUT || self.is_responsive(id),
                "node {id} does not answer; it becomes a voter when it does"
            );
            ensure!(!self.is_removal_requested(id), "the removal of node {id} is requested");
            {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow_watched();
                let match_ids =
                    metrics.replication.as_ref().context("this node no longer leads")?;
                let match_index = match_ids
                    .get(&id)
                    .and_then(Option::as_ref)
                    .map(|match_index| match_index.index);
                let last_index = metrics.last_log_index.unwrap_or_default();
                // A node whose log still has its lost directory gives no vote.
                let knows_members =
                    match_index >= metrics.membership_config.log_id().map(|it| it.index);
                if knows_members && match_index.is_some_and(|index| index + LAG_MAX >= last_index) {
                    return Ok(true);
                }
                let lag = match_index.map_or(u64::MAX, |match_index| last_index - match_index);
                let snapshot_bytes = self.links.with_link(id, |link| link.snapshot_bytes);
                if progress.has_stopped(lag, snapshot_bytes, time::Instant::now()) {
                    return Ok(false);
                }
            }
            time::sleep(PROGRESS_INTERVAL).await;
        }
    }

    async fn change_members(&self, change: ChangeMembers<u64, Member>, retain: bool) -> Result<()> {
        match self.raft.change_membership(change, retain).await {
            Ok(_) => Ok(()),
            Err(error) if error.forward_to_leader().is_some() => {
                anyhow::bail!("this node is not the leader")
            }
            Err(error) => Err(error).context("the membership"),
        }
    }
}

/// The best that a learner has reached. A transfer that begins again is no progress until it gets further.
struct CatchUpProgress {
    lag_min: u64,
    snapshot_bytes_max: u64,
    advanced_at: time::Instant,
}

impl CatchUpProgress {
    fn new(now: time::Instant) -> Self {
        Self { lag_min: u64::MAX, snapshot_bytes_max: 0, advanced_at: now }
    }

    /// Notes the learner's position, and returns whether it has not advanced for [`CATCH_UP_TIMEOUT`].
    fn has_stopped(&mut self, lag: u64, snapshot_bytes: u64, now: time::Instant) -> bool {
        if lag < self.lag_min || snapshot_bytes > self.snapshot_bytes_max {
            self.advanced_at = now;
        }
        self.lag_min = self.lag_min.min(lag);
        self.snapshot_bytes_max = self.snapshot_bytes_max.max(snapshot_bytes);
        now - self.advanced_at > CATCH_UP_TIMEOUT
    }
}

/// Whether this member is a voter.
pub(crate) fn has_voter(membership: &Membership, id: u64) -> bool {
    membership.voter_ids().any(|voter| voter == id)
}

/// Whether both have the same voters with the same endpoints.
fn has_same_voters(old_membership: &Membership, new_membership: &Membership) -> bool {
    let is_same = |id| old_membership.get_node(&id) == new_membership.get_node(&id);
    old_membership.get_joint_config() == new_membership.get_joint_config()
        && old_membership.voter_ids().all(is_same)
}

/// The error for a change that took too long.
fn timeout_error(reason: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ResponseError::RequestTimedOut, reason)
}

/// The error for a change that has certainly had no effect.
pub(super) fn unchanged_voters_error(reason: &str) -> Refusal {
    timeout_error(format!("The voters were not changed: {reason}."))
}

/// The error for a change whose outcome is unknown here.
fn unknown_outcome_error(reason: &str) -> Refusal {
    timeout_error(format!("It is not known whether the voters were changed: {reason}."))
}

#[cfg(test)]
#[cfg(tokio_unstable)]
mod tests;
