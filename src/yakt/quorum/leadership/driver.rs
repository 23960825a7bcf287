//! Runs the state machine of leadership: it gathers the inputs, and has openraft carry out the actions.
//!
//! openraft blocks while it syncs a vote. So a step never waits for an action, and other tasks pass their events under a mutex.

use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::{Instant as _, Raft, ServerState};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::findings;
use super::machine::{
    LeadershipAction, LeadershipEvent, LeadershipMachine, NodeSituation, ResignReason, Role,
};
use super::progress::{QuorumProgress, VoterProgress};
use super::raft_role::RoleReporter;
use super::replica_rows::ReplicaRows;
use super::time_limits::TimeLimits;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::latencies::Latencies;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::membership::{join, skip_used_terms};
use crate::quorum::openraft_types::{TypeConfig, Vote, term_to_epoch};
use crate::quorum::peers::link_progress::PeerLinks;
use crate::system::entropy::random_source;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::settings::Settings;

/// So many actions can wait for openraft. Further ones are left out: openraft is blocked, and the others elect a leader.
const WAITING_ACTIONS_MAX: usize = 64;
/// How often a leader that shuts down looks at its handover.
const HANDOVER_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Clones share one machine.
#[derive(Clone)]
pub(crate) struct LeadershipDriver(Arc<DriverInner>);

struct DriverInner {
    machine: Mutex<LeadershipMachine>,
    step_signal: Notify,
    greeting_signal: Notify,
    raft: Raft<TypeConfig, StateMachine>,
    log: RaftLog,
    links: PeerLinks,
    latencies: Latencies,
    settings: Arc<Settings>,
    /// The epoch in which this node leads while no majority answers; -1 if there is none.
    lost_epoch: Arc<AtomicI32>,
}

impl LeadershipDriver {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        log: RaftLog,
        links: PeerLinks,
        latencies: Latencies,
        settings: Arc<Settings>,
    ) -> Self {
        let machine = LeadershipMachine::new(
            latencies.context.local_key().node_id,
            log.vote(),
            TimeLimits::derive(&settings, latencies.measured_times()),
            random_source(),
            Instant::now(),
        );
        Self(Arc::new(DriverInner {
            machine: Mutex::new(machine),
            step_signal: Notify::new(),
            greeting_signal: Notify::new(),
            raft,
            log,
            links,
            latencies,
            settings,
            lost_epoch: Arc::new(AtomicI32::new(-1)),
        }))
    }

    pub(crate) fn lost_epoch(&self) -> Arc<AtomicI32> {
        Arc::clone(&self.0.lost_epoch)
    }

    pub(crate) fn notify(&self, event: LeadershipEvent) {
        let needs_step = !matches!(event, LeadershipEvent::LeaderRequest(_));
        lock(&self.0.machine).handle_event(event, Instant::now());
        if needs_step {
            self.0.step_signal.notify_one();
        }
    }

    /// Asks this node to resign, if it leads.
    pub(crate) fn ask_to_resign(&self, reason: ResignReason) {
        self.notify(LeadershipEvent::Resign(reason));
    }

    /// Whether this node becomes a candidate if its leader names it.
    pub(crate) fn accepts_succession(&self) -> bool {
        let context = &self.0.latencies.context;
        context.check().may_lead(context.local_key().node_id)
            && lock(&self.0.machine).accepts_succession(Instant::now())
    }

    /// Transfers leadership before a shutdown, and waits for the next term. A shutdown goes on without a successor.
    pub(crate) async fn hand_over(&self) {
        let (limits, term) = (lock(&self.0.machine).limits, self.0.vote().leader_id.term);
        let leads =
            || matches!(&lock(&self.0.machine).role, Role::Leader(it) if it.resigned_at.is_none());
        if !leads() || self.0.raft.voter_ids().count() < 2 {
            return;
        }
        self.ask_to_resign(ResignReason::Shutdown);
        if timeout(limits.shutdown, wait_while(leads)).await.is_err() {
            return tracing::info!("no voter is up to date: the others will elect a leader");
        }
        timeout(limits.handover, wait_while(|| self.0.vote().leader_id.term == term)).await.ok();
    }

    /// Answers a request for a vote or a pre-vote by the machine's lease instead of openraft's. An error means that raft has stopped.
    pub(crate) async fn answer_vote_request(
        &self,
        mut request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>> {
        let (raft, stored_vote) = (&self.0.raft, self.0.vote());
        // This changes nothing, and returns the vote and the last entry once earlier votes are on the disk.
        let mut response = raft.pre_vote(request.clone()).await.context("raft has stopped")?;
        if is_pre_vote || request.leadership_transfer_from.is_none() {
            // A pre-vote that has waited for the sync of a vote would end the election that this vote is about to decide.
            let is_outdated = is_pre_vote && response.vote.leader_id != stored_vote.leader_id;
            let has_left_quorum = response.vote.leader_id.voted_for == *raft.node_id()
                && self.0.vote() == response.vote
                && !raft.is_leader();
            let has_leader = lock(&self.0.machine).has_leader(response.vote, Instant::now());
            response.vote_granted = !is_outdated
                && (!has_leader || has_left_quorum)
                && request.last_log_id >= response.last_log_id
                && request.vote >= response.vote;
            if is_pre_vote || !response.vote_granted {
                return Ok(response);
            }
        }
        // openraft ignores its own lease if the leader that it follows has authorized the election.
        request.leadership_transfer_from = Some(response.vote);
        raft.vote(request).await.context("raft has stopped")
    }

    /// Runs until openraft stops; a regular shutdown ends this task first.
    pub(crate) async fn run(self, role: RoleReporter, rows: ReplicaRows, fault: FaultHandler) {
        let (sender, receiver) = mpsc::channel(WAITING_ACTIONS_MAX);
        let driver = &*self.0;
        let greet_members = async {
            loop {
                driver.greeting_signal.notified().await;
                join::send_hello_to_members(&driver.latencies.context).await;
            }
        };
        tokio::select! {
            biased;
            _ = driver.take_steps(role, rows, sender) => {}
            _ = driver.call_raft(receiver) => {}
            () = greet_members => {}
        }
        fault.raise_fault("raft has stopped".to_owned());
    }
}

async fn wait_while(condition: impl Fn() -> bool) {
    while condition() {
        sleep(HANDOVER_CHECK_INTERVAL).await;
    }
}

impl DriverInner {
    fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    async fn take_steps(
        &self,
        mut role: RoleReporter,
        mut rows: ReplicaRows,
        raft_actions: mpsc::Sender<(LeadershipAction, Vote)>,
    ) -> Result<()> {
        let mut metrics = self.raft.server_metrics();
        let mut removed_watch = self.latencies.context.membership().watch_removed();
        loop {
            let server = metrics.borrow_and_update().clone();
            let leader_vote = lock(&self.machine).lease.leader_vote;
            // No guard of a watch may be held during the update, which reads the same watches.
            let is_removed = *removed_watch.borrow_and_update();
            role.update(&server, leader_vote, is_removed);
            let (node, now) = (self.situation(server.vote, server.state), Instant::now());
            let (actions, wake_at) = {
                let mut machine = lock(&self.machine);
                let step = machine.step(&node, now);
                findings::update(&machine, &node, &self.latencies, now);
                step
            };
            for action in actions {
                match action {
                    LeadershipAction::GreetMembers => self.greeting_signal.notify_waiters(),
                    LeadershipAction::NoteContact(time) => {
                        let ticks = rows.clock.ticks().0 - (now - time).as_micros() as i64;
                        rows.publisher.current_state().contact.note_acknowledgement(Ticks(ticks));
                    }
                    LeadershipAction::ReportLostMajority => {
                        let epoch = term_to_epoch(node.vote.leader_id.term);
                        self.lost_epoch.store(epoch, Ordering::Relaxed);
                        role.leadership.report_out_of_contact(epoch);
                    }
                    action => drop(raft_actions.try_send((action, node.vote))),
                }
            }
            rows.publish_if_due(now);
            tokio::select! {
                biased;
                changed = metrics.changed() => changed?,
                _ = removed_watch.changed() => {}
                () = self.step_signal.notified() => {}
                () = sleep_until(wake_at) => {}
            }
        }
    }

    fn situation(&self, vote: Vote, state: ServerState) -> NodeSituation {
        let context = &self.latencies.context;
        let limits = TimeLimits::derive(&self.settings, self.latencies.measured_times());
        NodeSituation {
            vote,
            newest_vote: self.log.vote(),
            may_campaign: context.check().can_become_candidate(),
            other_voters: context.membership().other_voters(),
            quorum: (state == ServerState::Leader).then(|| self.quorum_progress(&limits)),
            limits,
        }
    }

    fn quorum_progress(&self, limits: &TimeLimits) -> QuorumProgress {
        let (metrics, context) = (self.raft.metrics(), &self.latencies.context);
        let majority_acknowledged_at =
            self.raft.as_leader().ok().and_then(|it| it.last_quorum_acked());
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let match_index = |id| Some(metrics.replication.as_ref()?.get(&id)?.as_ref()?.index);
        let voter = |id: u64| {
            let acknowledged_at =
                metrics.heartbeat.as_ref().and_then(|times| times.get(&id)?.as_ref());
            let is_reachable =
                context.round_trips().last_answer_age(id).is_some_and(|age| age <= limits.contact);
            let may_lead = context.check().may_lead(id);
            self.links.with_link(id, |link| VoterProgress {
                id,
                is_responsive: acknowledged_at.is_some_and(|time| {
                    time.elapsed() <= limits.response + link.response_time() * 2
                }),
                is_reachable,
                response_time: link.response_time(),
                may_lead,
                match_index: match_index(id),
                snapshot_bytes: link.snapshot_bytes,
                entries_wait_time: link.entries_wait_time(),
                overdue_time: link.overdue_time(),
            })
        };
        QuorumProgress {
            last_index: metrics.last_log_index,
            commit_index: metrics.local_committed.map(|id| id.index),
            applied_index: metrics.last_applied.map(|id| id.index),
            synced_index: match_index(metrics.id),
            sync_time: self.latencies.sync_times.running_time(),
            majority_silence: majority_acknowledged_at.map(|time| time.elapsed()),
            voters: members.voter_ids().filter(|id| *id != metrics.id).map(voter).collect(),
            voter_sets: members
                .get_joint_config()
                .iter()
                .map(|ids| ids.iter().copied().collect())
                .collect(),
            has_followers: members.nodes().any(|(id, _)| *id != metrics.id),
            is_removed: members.get_node(&metrics.id).is_none()
                && metrics.committed_membership_config == metrics.membership_config,
        }
    }

    /// Carries out each action, unless the vote of its step is no longer the newest.
    async fn call_raft(&self, mut actions: mpsc::Receiver<(LeadershipAction, Vote)>) -> Result<()> {
        let (raft, mut initial_vote) = (&self.raft, self.log.vote());
        while let Some((action, vote)) = actions.recv().await {
            let term = vote.leader_id.term;
            match action {
                _ if vote != self.vote() => {}
                LeadershipAction::SendHeartbeats => raft.trigger().heartbeat().await?,
                LeadershipAction::AskForPreVotes => self.ask_for_pre_votes().await?,
                LeadershipAction::ElectSelf => self.elect_single_voter(initial_vote.take()).await?,
                LeadershipAction::Resign { reason, successor } => {
                    match reason {
                        ResignReason::Shutdown => {
                            tracing::info!("leadership is transferred to node {successor}")
                        }
                        _ => tracing::warn!(
                            "this node resigns from epoch {term} in favour of node {successor}, because {}",
                            reason.text()
                        ),
                    }
                    raft.trigger().transfer_leader(successor).await?;
                }
                // The vote in the next term names no node, and gives way to any leader of that term.
                LeadershipAction::EndOwnTerm => {
                    if let Some(last_log_id) = self.log.last_log_id() {
                        skip_used_terms::skip_past_term(raft, term + 1, last_log_id).await?;
                    }
                }
                LeadershipAction::LeaveQuorum => {
                    let membership_id =
                        *raft.server_metrics().borrow_watched().membership_config.log_id();
                    raft.trigger().refresh_server_state(Some(vote), membership_id).await?;
                }
                LeadershipAction::GreetMembers
                | LeadershipAction::NoteContact(_)
                | LeadershipAction::ReportLostMajority => {}
            }
        }
        Ok(())
    }

    async fn ask_for_pre_votes(&self) -> Result<()> {
        // openraft asks for none during its own lease. A transfer to another node only ends that lease.
        let is_other_leader =
            |vote: &Vote| vote.committed && vote.leader_id.voted_for != *self.raft.node_id();
        if let Some(vote) = self.log.vote().filter(is_other_leader) {
            let request = TransferLeaderRequest::new(vote, vote.leader_id.voted_for, None);
            self.raft.handle_transfer_leader(request).await?.ok();
        }
        Ok(self.raft.trigger().elect(true).await?)
    }

    /// A vote for itself belongs to a running election, unless the node has started with it.
    async fn elect_single_voter(&self, initial_vote: Option<Vote>) -> Result<()> {
        let local_id = *self.raft.node_id();
        let needs_election = self.raft.with_raft_state(move |state| {
            let candidate = state.vote_ref().leader_id;
            let is_initial = initial_vote.is_some_and(|vote| vote.leader_id == candidate);
            state.membership_state.effective().voter_ids().eq([local_id])
                && (candidate.voted_for != local_id || is_initial)
        });
        if needs_election.await? {
            self.raft.trigger().elect(false).await?;
        }
        Ok(())
    }
}
