//! The event loop around [`QuorumController`]: waits for events, runs steps and carries out their effects. It
//! contains no Kafka logic.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::append_linger::AppendLinger;
use super::voter_change_origins::VoterChangeOrigins;
use crate::controller::event_loop_metrics::ControllerMetrics;
use crate::controller::mailbox::{
    BROKER_MAILBOX_MAX, ControllerHandle, DISCONNECTS_MAX, FETCHES_MAX, MAILBOX_MAX,
};
use crate::controller::operator_log::OperatorLog;
use crate::controller::policy_log::PolicyLog;
use crate::controller::quorum_controller::{
    ControllerEvent, QueuedRequest, QuorumController, SeenHeartbeat, StepEffects, StepTime,
};
use crate::controller::{ProposalOutcome, QuorumEvent, RaftClient};
use crate::feed::observers::Observers;
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::Metrics;
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::observations::NodeObservations;
use yakt_core::rules::access::mutation_quota::QuotaBuckets;
use yakt_core::rules::brokers::block_registration_on_divergence::BrokerLogPositions;
use yakt_core::rules::brokers::leader_soft_state::ElectionState;
use yakt_core::rules::elections::replica_logs::ReplicaLogs;
use yakt_core::rules::{BrokerFetch, DisconnectedBroker};

/// Most requests taken from a mailbox at a time, before quorum events are polled again.
const REQUESTS_PER_POLL_MAX: usize = 64;
/// After this time a step begins no further request. Raft, which shares the worker, and the requests of brokers go first then.
const STEP_MS_MAX: i64 = 10;

/// What the elections of this node depend on after its last step; `None` unless it leads.
pub(crate) type SharedElectionState = Arc<Mutex<Option<ElectionState>>>;

/// The loop and its inputs.
pub struct ControllerLoop {
    controller: QuorumController,
    clock: Arc<dyn Clock>,
    /// Whether the clock is certain enough to correct the timestamps of the log.
    is_clock_reliable: Box<dyn Fn() -> bool + Send + Sync>,
    raft_client: Arc<dyn RaftClient>,
    quorum_events: mpsc::UnboundedReceiver<QuorumEvent>,
    client_requests: mpsc::Receiver<QueuedRequest>,
    broker_requests: mpsc::Receiver<QueuedRequest>,
    linger: AppendLinger,
    /// The requests that the last step had no time for. No request of a client is taken while there are any.
    undecided_requests: VecDeque<QueuedRequest>,
    heartbeats: Arc<Mutex<Vec<SeenHeartbeat>>>,
    broker_disconnects: mpsc::Receiver<DisconnectedBroker>,
    broker_fetches: mpsc::Receiver<BrokerFetch>,
    mutation_quotas: Arc<Mutex<QuotaBuckets>>,
    /// Without a sender, nothing asks brokers about their logs.
    replica_logs: watch::Receiver<Arc<ReplicaLogs>>,
    election_state: SharedElectionState,
    observers: Arc<Observers>,
    voter_changes: VoterChangeOrigins,
    /// Whether `QuorumController` was notified of diverged brokers.
    has_reported_divergence: bool,
    /// Whether the last decisions have used up [`STEP_MS_MAX`], and no other task has run since.
    has_taken_long_step: bool,
    loop_metrics: ControllerMetrics,
    operator_log: OperatorLog,
    policy_log: PolicyLog,
}

impl ControllerLoop {
    /// Creates the loop and its handle. The length of `quorum_events` is bounded by the proposals in flight: each
    /// gets one outcome.
    pub fn new(
        controller: QuorumController,
        clock: Arc<dyn Clock>,
        raft_client: Arc<dyn RaftClient>,
        quorum_events: mpsc::UnboundedReceiver<QuorumEvent>,
    ) -> (Self, ControllerHandle) {
        let (client_sender, client_requests) = mpsc::channel(MAILBOX_MAX);
        let (broker_sender, broker_requests) = mpsc::channel(BROKER_MAILBOX_MAX);
        let (disconnect_sender, broker_disconnects) = mpsc::channel(DISCONNECTS_MAX);
        let (fetch_sender, broker_fetches) = mpsc::channel(FETCHES_MAX);
        let heartbeats = Arc::new(Mutex::new(Vec::new()));
        let mutations = Arc::<Mutex<QuotaBuckets>>::default();
        let handle = ControllerHandle {
            client_request_sender: client_sender,
            broker_request_sender: broker_sender,
            heartbeats: Arc::clone(&heartbeats),
            disconnect_sender,
            fetch_sender,
            clock: Arc::clone(&clock),
            mutation_quotas: Arc::clone(&mutations),
        };
        let loop_metrics =
            ControllerMetrics::new(Arc::default(), Arc::default(), Arc::clone(&clock));
        (
            Self {
                linger: AppendLinger::new(controller.settings().append_linger_ms),
                undecided_requests: VecDeque::new(),
                controller,
                clock,
                is_clock_reliable: Box::new(|| false),
                raft_client,
                quorum_events,
                client_requests,
                broker_requests,
                heartbeats,
                broker_disconnects,
                broker_fetches,
                mutation_quotas: mutations,
                replica_logs: watch::channel(Arc::default()).1,
                election_state: Arc::default(),
                observers: Arc::default(),
                voter_changes: VoterChangeOrigins::default(),
                has_reported_divergence: false,
                has_taken_long_step: false,
                loop_metrics,
                operator_log: OperatorLog::default(),
                policy_log: PolicyLog::default(),
            },
            handle,
        )
    }

    /// Sets where metrics are recorded.
    pub(crate) fn with_metrics(
        mut self,
        metrics: Arc<Metrics>,
        observations: Arc<NodeObservations>,
    ) -> Self {
        self.loop_metrics = ControllerMetrics::new(metrics, observations, Arc::clone(&self.clock));
        self
    }

    /// Sets the observers that report diverged brokers.
    pub fn with_observers(mut self, observers: Arc<Observers>) -> Self {
        self.observers = observers;
        self
    }

    /// Lets the history name who has changed the voters.
    pub(crate) fn with_voter_changes(mut self, origins: VoterChangeOrigins) -> Self {
        self.voter_changes = origins;
        self
    }

    /// Lets the leader correct a log whose timestamps are in the future, whenever this function returns true.
    pub(crate) fn with_clock_check(
        mut self,
        is_reliable: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        self.is_clock_reliable = Box::new(is_reliable);
        self
    }

    /// Lets elections compare the logs that this channel reports.
    pub(crate) fn with_replica_logs(mut self, logs: watch::Receiver<Arc<ReplicaLogs>>) -> Self {
        self.controller.set_replica_logs(Arc::clone(&logs.borrow()), self.clock.ticks());
        self.replica_logs = logs;
        self
    }

    /// Lets the health say what offline partitions wait for.
    pub(crate) fn election_state(&self) -> SharedElectionState {
        Arc::clone(&self.election_state)
    }

    /// Runs until every [`ControllerHandle`] is gone or the quorum has stopped.
    pub async fn run(mut self) {
        let mut from_brokers = Vec::new();
        let mut from_clients = Vec::new();
        let mut fetches = Vec::new();
        loop {
            // The yield before the next decision is not enough: tokio may resume this task before those that it has woken.
            if std::mem::take(&mut self.has_taken_long_step) {
                tokio::task::yield_now().await;
            }
            let deadline = if self.controller.busy() {
                Some(self.clock.ticks())
            } else {
                self.controller.wake_at()
            };
            let (timer, linger_timer) =
                (self.wait_until(deadline), self.wait_until(self.linger.deadline()));
            let takes_requests = self.controller.takes_requests();
            let has_undecided_requests = !self.undecided_requests.is_empty();
            tokio::select! {
                biased;
                event = self.quorum_events.recv() => match event {
                    Some(event) => self.step(ControllerEvent::Quorum(event)),
                    // The quorum has stopped.
                    None => return,
                },
                Some(disconnected_broker) = self.broker_disconnects.recv() => {
                    // A heartbeat on another connection may have come first.
                    self.process_heartbeats();
                    self.step(ControllerEvent::Disconnected(disconnected_broker));
                }
                count = self.broker_requests.recv_many(&mut from_brokers, REQUESTS_PER_POLL_MAX), if takes_requests => {
                    // The last handle is gone, so the node stops.
                    if count == 0 { return }
                    add_arrived_requests(&mut self.broker_requests, &mut from_brokers).await;
                    self.process_heartbeats();
                    self.process_requests(std::mem::take(&mut from_brokers));
                }
                () = linger_timer, if takes_requests => self.process_requests(Vec::new()),
                Ok(()) = self.replica_logs.changed() => {
                    let logs = Arc::clone(&self.replica_logs.borrow_and_update());
                    self.controller.set_replica_logs(logs, self.clock.ticks());
                }
                () = timer => {
                    self.process_heartbeats();
                    self.step(ControllerEvent::Tick);
                    // tokio polls sockets only when a worker is idle. Yielding between two slices of a long task lets
                    // other requests and the answers of brokers in.
                    tokio::task::yield_now().await;
                }
                1.. = self.broker_fetches.recv_many(&mut fetches, FETCHES_MAX) => {
                    self.step(ControllerEvent::Fetches(std::mem::take(&mut fetches)));
                }
                () = std::future::ready(()), if takes_requests && has_undecided_requests => {
                    tokio::task::yield_now().await;
                    self.decide_requests();
                }
                count = self.client_requests.recv_many(&mut from_clients, REQUESTS_PER_POLL_MAX), if takes_requests => {
                    // The last handle is gone, so the node stops.
                    if count == 0 { return }
                    add_arrived_requests(&mut self.client_requests, &mut from_clients).await;
                    self.process_requests(std::mem::take(&mut from_clients));
                }
            }
        }
    }

    /// Waits forever without a deadline.
    fn wait_until(&self, deadline: Option<Ticks>) -> impl Future<Output = ()> + use<> {
        let wait = deadline.map(|deadline| {
            Duration::from_micros(deadline.0.saturating_sub(self.clock.ticks().0).max(0) as u64)
        });
        async move {
            match wait {
                Some(wait) if wait.is_zero() => {}
                Some(wait) => tokio::time::sleep(wait).await,
                None => std::future::pending().await,
            }
        }
    }

    fn process_heartbeats(&mut self) {
        let mut heartbeats = lock(&self.heartbeats);
        let pending_heartbeats = std::mem::take(&mut *heartbeats);
        drop(heartbeats);
        if !pending_heartbeats.is_empty() {
            if let Some(ahead) = self.controller.ahead() {
                self.loop_metrics.record_heartbeats(&pending_heartbeats, ahead);
            }
            if let Some(soft_state) = self.controller.leader_soft_state() {
                self.loop_metrics.record_standstills(&pending_heartbeats, soft_state);
            }
            self.step(ControllerEvent::Heartbeats(pending_heartbeats));
        }
    }

    /// Passes on what the logs of brokers have shown, while diverged brokers can block registrations or a
    /// request needs to know the followers.
    fn step_broker_logs(&mut self) {
        let diverged_brokers = self.observers.diverged_brokers().all();
        let needs_observer_positions = self
            .undecided_requests
            .iter()
            .any(|queued_request| queued_request.request.needs_observer_positions());
        if diverged_brokers.is_empty() && !self.has_reported_divergence && !needs_observer_positions
        {
            // No decision needs the positions, and collecting them visits every broker.
            return;
        }
        self.has_reported_divergence = !diverged_brokers.is_empty();
        let epoch = self.controller.ahead().map_or(0, |ahead| ahead.last_epoch());
        let followers = self.observers.rows_at(epoch, (self.clock.ticks(), self.clock.now()));
        let end_offsets = followers.iter().map(|row| (row.id, row.end_offset)).collect();
        self.step(ControllerEvent::BrokerLogs(BrokerLogPositions {
            diverged: diverged_brokers,
            agreeing: end_offsets,
            followers,
        }));
    }

    fn process_requests(&mut self, arrived_requests: Vec<QueuedRequest>) {
        let now = self.clock.ticks();
        let mut requests = self.linger.admit(arrived_requests, now);
        if requests.is_empty() {
            // All of them wait for more requests to share their batch.
            return;
        }
        requests.iter_mut().for_each(|queued_request| {
            self.loop_metrics.record_dequeue(queued_request, self.controller.ahead())
        });
        let has_undecided_requests = !self.undecided_requests.is_empty();
        self.undecided_requests.extend(requests);
        if has_undecided_requests {
            // Brokers pass the clients, as they do in the mailboxes. The sort keeps the order of each.
            let requests = self.undecided_requests.make_contiguous();
            requests.sort_by_key(|queued_request| queued_request.request.broker().is_none());
        }
        self.decide_requests();
    }

    /// Decides as many requests as one step has time for.
    fn decide_requests(&mut self) {
        self.step_broker_logs();
        let end_offset = |it: &QuorumController| it.ahead().map_or(0, |image| image.end_offset());
        let first_offset = end_offset(&self.controller);
        let now = self.step_time();
        self.correct_log_time(now);
        let is_time_up = || self.clock.ticks().ms_since(now.ticks) >= STEP_MS_MAX;
        let requests = ControllerEvent::Requests(std::mem::take(&mut self.undecided_requests));
        let mut effects = self.controller.step_until(requests, now, &is_time_up);
        self.has_taken_long_step = is_time_up();
        self.undecided_requests = std::mem::take(&mut effects.undecided_requests);
        self.carry_out(effects, None, now);
        self.linger.note_records(end_offset(&self.controller) - first_offset, now.ticks);
    }

    fn step_time(&self) -> StepTime {
        StepTime { millis: self.clock.now(), ticks: self.clock.ticks() }
    }

    fn correct_log_time(&mut self, now: StepTime) {
        if let Some(effects) = self.controller.correct_log_time(now, &self.is_clock_reliable) {
            self.carry_out(effects, None, now);
        }
    }

    fn step(&mut self, event: ControllerEvent) {
        let now = self.step_time();
        let mut completed_proposal = None;
        if let ControllerEvent::Quorum(quorum_event) = &event {
            self.loop_metrics.record_quorum_event(quorum_event, self.controller.node_id());
            match quorum_event {
                QuorumEvent::Outcome { ticket, outcome } => {
                    completed_proposal = Some((*ticket, *outcome))
                }
                QuorumEvent::Voters(voters) => {
                    let old_voters = self.controller.ahead().map(|it| it.features().voters());
                    if let Some(origin) =
                        old_voters.and_then(|it| self.voter_changes.take(it, voters))
                    {
                        self.controller.set_voter_change_origin(origin);
                    }
                }
                QuorumEvent::Following { .. } => {
                    self.voter_changes.clear();
                    self.operator_log.clear();
                    *lock(&self.mutation_quotas) = QuotaBuckets::default();
                }
                _ => {}
            }
        } else {
            self.correct_log_time(now);
        }
        let effects = self.controller.step(event, now);
        self.carry_out(effects, completed_proposal, now);
    }

    fn carry_out(
        &mut self,
        effects: StepEffects,
        completed_proposal: Option<(u64, ProposalOutcome)>,
        now: StepTime,
    ) {
        *lock(&self.election_state) = self.controller.leader_soft_state().map(ElectionState::of);
        self.loop_metrics.record_step(now.ticks, &effects);
        let StepEffects {
            proposals,
            replies,
            barrier,
            resign,
            elections: _,
            fences: _,
            mutations,
            admitted_brokers,
            policy_violations,
            undecided_requests,
        } = effects;
        assert!(undecided_requests.is_empty(), "only `decide_requests` limits a step");
        for proposal in proposals {
            self.operator_log.track_proposal(&proposal);
            self.raft_client.propose(proposal);
        }
        // Before the response, because the operator may start the broker as soon as it arrives.
        for replica in admitted_brokers {
            tracing::warn!(
                "broker {} is admitted; the replicas that `yakt let-go` listed will become stray",
                replica.0.0
            );
            self.observers.diverged_brokers().allow_registration(replica);
        }
        for (origin, violations) in policy_violations {
            self.policy_log.log_violations(
                &origin,
                &violations,
                &self.loop_metrics.metrics,
                now.ticks,
            );
        }
        for (reply, result) in replies {
            reply(result);
        }
        for (owner, bucket) in mutations {
            lock(&self.mutation_quotas).put(owner, bucket);
        }
        if let Some((ticket, outcome)) = completed_proposal {
            self.operator_log.log_if_committed(ticket, outcome, now.ticks);
        }
        if let Some(epoch) = barrier {
            self.raft_client.barrier(epoch);
        }
        if let Some(epoch) = resign {
            self.raft_client.resign(epoch);
        }
    }
}

/// Adds the requests that have reached other connections, so that all share one log entry. tokio runs a task directly after the
/// one that has woken it, so the first request would otherwise be decided alone. It also yields if there is no room for
/// them, or a full mailbox would be decided without a pause.
async fn add_arrived_requests(
    mailbox: &mut mpsc::Receiver<QueuedRequest>,
    requests: &mut Vec<QueuedRequest>,
) {
    let free_count = REQUESTS_PER_POLL_MAX.saturating_sub(requests.len());
    tokio::task::yield_now().await;
    requests.extend(std::iter::from_fn(|| mailbox.try_recv().ok()).take(free_count));
}

#[cfg(test)]
mod tests;
