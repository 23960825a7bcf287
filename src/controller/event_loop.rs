//! The event loop around [`QuorumController`]: waits for events, runs steps and carries out their effects. It
//! contains no Kafka logic.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc;

use crate::controller::event_loop_metrics::ControllerMetrics;
use crate::controller::mailbox::{
    BROKER_MAILBOX_MAX, ControllerHandle, DISCONNECTS_MAX, FETCHES_MAX, MAILBOX_MAX,
};
use crate::controller::operator_log::OperatorLog;
use crate::controller::policy_log::PolicyLog;
use crate::controller::quorum_controller::{
    ControllerEvent, QueuedRequest, QuorumController, SeenHeartbeat, StepEffects, StepTime,
};
use crate::controller::{QuorumEvent, RaftClient};
use crate::feed::observers::Observers;
use crate::locks::lock;
use crate::metrics::Metrics;
use crate::rules::block_registration_on_divergence::BrokerLogPositions;
use crate::rules::mutation_quota::QuotaBuckets;
use crate::rules::{BrokerFetch, DisconnectedBroker};
use crate::time_and_random::Clock;

/// Most requests taken from a mailbox at a time, before quorum events are polled again.
const REQUESTS_PER_POLL_MAX: usize = 64;

/// The loop and its inputs.
pub struct ControllerLoop {
    core: QuorumController,
    clock: Arc<dyn Clock>,
    propose: Arc<dyn RaftClient>,
    events: mpsc::UnboundedReceiver<QuorumEvent>,
    clients: mpsc::Receiver<QueuedRequest>,
    brokers: mpsc::Receiver<QueuedRequest>,
    touches: Arc<Mutex<Vec<SeenHeartbeat>>>,
    disconnects: mpsc::Receiver<DisconnectedBroker>,
    fetches: mpsc::Receiver<BrokerFetch>,
    mutations: Arc<Mutex<QuotaBuckets>>,
    observers: Arc<Observers>,
    /// Whether `QuorumController` was notified of diverged brokers.
    is_warned: bool,
    meter: ControllerMetrics,
    operator_log: OperatorLog,
    policy_log: PolicyLog,
}

impl ControllerLoop {
    /// Creates the loop and its handle. The length of `events` is bounded by the proposals in flight: each
    /// gets one outcome.
    pub fn new(
        core: QuorumController,
        clock: Arc<dyn Clock>,
        propose: Arc<dyn RaftClient>,
        events: mpsc::UnboundedReceiver<QuorumEvent>,
    ) -> (Self, ControllerHandle) {
        let (clients_in, clients) = mpsc::channel(MAILBOX_MAX);
        let (brokers_in, brokers) = mpsc::channel(BROKER_MAILBOX_MAX);
        let (disconnects_in, disconnects) = mpsc::channel(DISCONNECTS_MAX);
        let (fetches_in, fetches) = mpsc::channel(FETCHES_MAX);
        let touches = Arc::new(Mutex::new(Vec::new()));
        let mutations = Arc::<Mutex<QuotaBuckets>>::default();
        let handle = ControllerHandle {
            clients: clients_in,
            brokers: brokers_in,
            touches: Arc::clone(&touches),
            disconnects: disconnects_in,
            fetches: fetches_in,
            clock: Arc::clone(&clock),
            mutations: Arc::clone(&mutations),
        };
        let meter = ControllerMetrics::new(Arc::default(), Arc::clone(&clock));
        (
            Self {
                core,
                clock,
                propose,
                events,
                clients,
                brokers,
                touches,
                disconnects,
                fetches,
                mutations,
                observers: Arc::default(),
                is_warned: false,
                meter,
                operator_log: OperatorLog::default(),
                policy_log: PolicyLog::default(),
            },
            handle,
        )
    }

    /// Sets where metrics are recorded.
    pub fn with_metrics(mut self, metrics: Arc<Metrics>) -> Self {
        self.meter.metrics = metrics;
        self
    }

    /// Sets the observers that report diverged brokers.
    pub fn with_observers(mut self, observers: Arc<Observers>) -> Self {
        self.observers = observers;
        self
    }

    /// Runs until every [`ControllerHandle`] is gone or the quorum has stopped.
    pub async fn run(mut self) {
        let mut from_brokers = Vec::new();
        let mut from_clients = Vec::new();
        let mut fetches = Vec::new();
        loop {
            let wake = self.wake();
            let takes_requests = self.core.takes_requests();
            tokio::select! {
                biased;
                event = self.events.recv() => match event {
                    Some(event) => self.step(ControllerEvent::Quorum(event)),
                    None => return,
                },
                Some(gone) = self.disconnects.recv() => {
                    // A heartbeat on another connection may have come first.
                    self.step_touches();
                    self.step(ControllerEvent::Disconnected(gone));
                }
                taken = self.brokers.recv_many(&mut from_brokers, REQUESTS_PER_POLL_MAX), if takes_requests => {
                    if taken == 0 { return }
                    self.step_touches();
                    self.step_requests(std::mem::take(&mut from_brokers));
                }
                () = wake => {
                    let in_slices = self.core.busy();
                    self.step_touches();
                    self.step(ControllerEvent::Tick);
                    if in_slices {
                        // tokio polls sockets only when a worker is idle. Yielding between two slices lets
                        // other requests in.
                        tokio::task::yield_now().await;
                    }
                }
                1.. = self.fetches.recv_many(&mut fetches, FETCHES_MAX) => {
                    self.step(ControllerEvent::Fetches(std::mem::take(&mut fetches)));
                }
                taken = self.clients.recv_many(&mut from_clients, REQUESTS_PER_POLL_MAX), if takes_requests => {
                    if taken == 0 { return }
                    self.step_requests(std::mem::take(&mut from_clients));
                }
            }
        }
    }

    /// Waits until the next deadline of `QuorumController`; forever if there is none.
    fn wake(&self) -> impl Future<Output = ()> + use<> {
        let now = self.clock.ticks();
        let wait = match (self.core.busy(), self.core.wake_at()) {
            (true, _) => Some(Duration::ZERO),
            (false, at) => {
                at.map(|at| Duration::from_micros(at.0.saturating_sub(now.0).max(0) as u64))
            }
        };
        async move {
            match wait {
                Some(wait) if wait.is_zero() => {}
                Some(wait) => tokio::time::sleep(wait).await,
                None => std::future::pending().await,
            }
        }
    }

    fn step_touches(&mut self) {
        let mut touches = lock(&self.touches);
        let taken = std::mem::take(&mut *touches);
        drop(touches);
        if !taken.is_empty() {
            if let Some(ahead) = self.core.ahead() {
                self.meter.note_heartbeats(&taken, ahead);
            }
            self.step(ControllerEvent::Heartbeats(taken));
        }
    }

    /// Passes on what the logs of brokers have shown, while diverged brokers can block registrations or a
    /// request needs to know the followers.
    fn step_broker_logs(&mut self, asks: &[QueuedRequest]) {
        let diverged_brokers = self.observers.diverged_brokers().all();
        let needs_observer_positions =
            asks.iter().any(|ask| ask.request.needs_observer_positions());
        if diverged_brokers.is_empty() && !self.is_warned && !needs_observer_positions {
            return;
        }
        self.is_warned = !diverged_brokers.is_empty();
        let epoch = self.core.ahead().map_or(0, |ahead| ahead.last_epoch());
        let followers = self.observers.rows(epoch, self.clock.ticks());
        let agreeing = followers.iter().map(|row| (row.id, row.end_offset)).collect();
        let may_be_given = self.propose.supports_quorum_transfer();
        self.step(ControllerEvent::BrokerLogs(BrokerLogPositions {
            diverged: diverged_brokers,
            agreeing,
            followers,
            supports_handover: may_be_given,
        }));
    }

    fn step_requests(&mut self, mut asks: Vec<QueuedRequest>) {
        self.step_broker_logs(&asks);
        asks.iter_mut().for_each(|ask| self.meter.note_dequeued(ask));
        self.step(ControllerEvent::Requests(asks));
    }

    fn step(&mut self, event: ControllerEvent) {
        let now = StepTime { millis: self.clock.now(), ticks: self.clock.ticks() };
        let mut ended = None;
        if let ControllerEvent::Quorum(news) = &event {
            self.meter.note_event(news, self.core.node_id());
            match news {
                QuorumEvent::Outcome { ticket, outcome } => ended = Some((*ticket, *outcome)),
                QuorumEvent::Following { .. } => {
                    self.operator_log.forget();
                    *lock(&self.mutations) = QuotaBuckets::default();
                }
                _ => {}
            }
        }
        let effects = self.core.step(event, now);
        self.meter.stepped(now.ticks, &effects);
        let StepEffects {
            proposals,
            replies,
            barrier,
            resign,
            elections: _,
            fences: _,
            mutations,
            admitted_brokers: let_in,
            policy_violations,
        } = effects;
        for proposal in proposals {
            self.operator_log.proposed(&proposal);
            self.propose.propose(proposal);
        }
        // Before the response, because the operator may start the broker as soon as it arrives.
        for replica in let_in {
            tracing::warn!(
                "broker {} is admitted; the replicas that `yakt let-go` listed will become stray",
                replica.0.0
            );
            self.observers.diverged_brokers().allow_registration(replica);
        }
        for (origin, violations) in policy_violations {
            self.policy_log.note(&origin, &violations, &self.meter.metrics, now.ticks);
        }
        for (reply, replied) in replies {
            reply(replied);
        }
        for (owner, bucket) in mutations {
            lock(&self.mutations).put(owner, bucket);
        }
        if let Some((ticket, outcome)) = ended {
            self.operator_log.ended(ticket, outcome, now.ticks);
        }
        if let Some(epoch) = barrier {
            self.propose.barrier(epoch);
        }
        if let Some(epoch) = resign {
            self.propose.resign(epoch);
        }
    }
}
