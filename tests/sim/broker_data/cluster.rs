//! The controller and the time.

use std::any::Any;
use std::sync::{Arc, mpsc};
use yakt_core::settings::NodeIdentity;

use yakt::internals::controller::quorum_controller::{
    ControllerEvent, QueuedRequest, QuorumController, RequestResult, StepEffects, StepTime,
};
use yakt::internals::controller::{ChangeSource, ProposalOutcome, QuorumEvent};
use yakt::internals::format::initial_feature_levels::InitialFeatureLevels;
use yakt_core::api::{AnyWriteRequest, erase};
use yakt_core::base::features::ELR_VERSION;
use yakt_core::base::ids::{BrokerId, Endpoint, Epoch, Stamp, Uuid, Voter};
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;
use yakt_core::rules::{Caller, periodic_tasks};
use yakt_core::settings::Settings;

use super::broker::Broker;
use super::checks::{Checks, Invariant};
use super::clients::Clients;
use super::connections::Connections;
use super::log_queries::LogQueries;
use super::maintenance::Maintenance;
use super::operator::Operator;
use super::oracle::Oracle;
use super::outages::OfflinePartitions;
use super::replication::partition_key;
use super::requested_elections::RequestedElections;
use super::schedule::{FOR_EVER_MS, Schedule};
use super::unclean_setting::CHECK_INTERVAL_MS;
use super::wait_checks::STOPPED_REPLICA_WAIT_MS;

pub(super) const BROKERS: usize = 4;
pub(super) const CLUSTER_ID: &str = "sim";
const CONTROLLER_ID: BrokerId = BrokerId(3000);
/// Kafka's defaults.
pub(super) const HEARTBEAT_INTERVAL_MS: i64 = 2_000;
pub(super) const SESSION_TIMEOUT_MS: i64 = 9_000;
/// Producers write, followers fetch and the controller moves partitions at this interval.
pub(super) const ROUND_MS: i64 = 1_000;
/// The cluster must have recovered this long after the last fault has ended, and after the longest wait for a broker that is gone.
const RECOVERY_MS_MAX: i64 = 120_000;

/// The controller under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variant {
    Product,
    /// `yakt.crash.detection.enable=false`: brokers are fenced as in Kafka.
    NoCrashDetection,
    Defective(Defect),
}

/// A rule that is taken out, to show that an invariant depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// All brokers count as alive after a crash.
    FencesWithoutProof,
    /// The Fetch of a new process counts for the registered one.
    CreditsFetchesById,
    /// A lost heartbeat connection and refused probes count as the end of the process, without the idle connection.
    TrustsRefusals,
    /// The decommission of an empty broker ends as soon as it is fenced.
    ForgetsDecommission,
    /// `--if-can-stop` demotes without its check.
    SkipsStopCheck,
    /// `yakt.log.comparison.enable=false`. The defects above have it too, since the comparison hides some of their effects.
    ElectsAsKafka,
    /// Brokers never tell the ends of their logs.
    NeverReportsLogs,
    /// An election waits for all replicas, and takes the highest epoch and then the highest offset.
    ElectsHighestEpoch,
}

pub(super) struct Cluster {
    pub(super) variant: Variant,
    pub(super) settings: Arc<Settings>,
    pub(super) now_ms: i64,
    /// `None` during a failover.
    pub(super) controller: Option<QuorumController>,
    controller_epoch: Epoch,
    /// When the active controller began, or when the next one begins.
    pub(super) elected_at_ms: i64,
    pub(super) time_without_controller_ms: i64,
    pub(super) image: Image,
    /// The metadata log.
    pub(super) batches: Vec<Batch>,
    pub(super) brokers: Vec<Broker>,
    pub(super) connections: Connections,
    pub(super) operator: Operator,
    pub(super) maintenance: Maintenance,
    /// Whether the controller can query the logs of brokers.
    pub(super) can_query: bool,
    pub(super) replays_early: bool,
    pub(super) log_queries: LogQueries,
    pub(super) offline_partitions: OfflinePartitions,
    pub(super) checks: Checks,
    pub(super) clients: Clients,
    pub(super) requested_elections: RequestedElections,
    /// See [`Schedule::operator_delay_ms`].
    pub(super) operator_delay_ms: Option<i64>,
    pub(super) oracle: Oracle,
    /// For pauses of producers, and for the details of faults.
    pub(super) random: RandomSource,
    trace_lines: Vec<String>,
}

impl Cluster {
    /// Runs a schedule, and panics with its history if an invariant is violated.
    pub(super) fn run_and_check(schedule: &Schedule, variant: Variant) -> Self {
        let cluster = Self::run(schedule, variant);
        if let Some(text) = cluster.failure_text(schedule) {
            panic!("{text}");
        }
        cluster
    }

    /// Runs a schedule until the cluster has recovered.
    pub(super) fn run(schedule: &Schedule, variant: Variant) -> Self {
        let mut cluster = Self::start(schedule, variant);
        for event in &schedule.events {
            cluster.advance_to_time(event.at_ms);
            cluster.inject_fault(event);
        }
        let ending_events = schedule.events.iter().filter(|event| event.duration_ms != FOR_EVER_MS);
        let end_ms =
            ending_events.map(|it| it.at_ms + it.duration_ms).fold(cluster.now_ms, i64::max);
        let is_any_gone = cluster.brokers.iter().any(|broker| broker.is_gone);
        let deadline_ms =
            end_ms + RECOVERY_MS_MAX + if is_any_gone { STOPPED_REPLICA_WAIT_MS } else { 0 };
        while let Some(obstacle) = cluster.recovery_obstacle() {
            if cluster.now_ms > deadline_ms {
                cluster.checks.violations.push((Invariant::ClusterRecovers, obstacle));
                break;
            }
            cluster.advance_to_time(cluster.now_ms + HEARTBEAT_INTERVAL_MS);
        }
        cluster.create_topic_after_decommission();
        cluster
    }

    fn start(schedule: &Schedule, variant: Variant) -> Self {
        let mut settings = Settings {
            identity: NodeIdentity { cluster_id: CLUSTER_ID.to_owned(), ..NodeIdentity::default() },
            node_id: CONTROLLER_ID,
            broker_session_timeout_ms: SESSION_TIMEOUT_MS,
            metadata_max_idle_interval_ms: 0,
            unclean_leader_election_interval_ms: CHECK_INTERVAL_MS,
            ..Settings::default()
        };
        match variant {
            Variant::Product
            | Variant::NoCrashDetection
            | Variant::Defective(Defect::NeverReportsLogs) => {}
            Variant::Defective(Defect::ElectsHighestEpoch) => {
                settings.log_comparison_wait_ms = -1;
            }
            Variant::Defective(_) => settings.compares_logs = false,
        }
        let mut cluster = Self {
            variant,
            settings: Arc::new(settings),
            now_ms: 0,
            controller: None,
            controller_epoch: 0,
            elected_at_ms: 0,
            time_without_controller_ms: 0,
            image: Image::default(),
            batches: Vec::new(),
            brokers: (0..BROKERS)
                .map(|index| Broker::new(index, schedule.directory_count))
                .collect(),
            connections: Connections::default(),
            operator: Operator::default(),
            maintenance: Maintenance::default(),
            can_query: schedule.can_query,
            replays_early: schedule.replays_early,
            log_queries: LogQueries::default(),
            offline_partitions: OfflinePartitions::default(),
            checks: Checks::default(),
            clients: Clients::default(),
            requested_elections: RequestedElections::default(),
            operator_delay_ms: schedule.operator_delay_ms,
            oracle: Oracle::default(),
            random: RandomSource::seeded(
                schedule.heartbeat_phases_ms.iter().product::<i64>() as u64
            ),
            trace_lines: Vec::new(),
        };

        cluster.clients.has_pauses = schedule.has_pauses;
        cluster.clients.retention_ms = schedule.retention_ms;
        let is_elr = |record: &Record| matches!(record, Record::FeatureLevel(feature) if feature.name == ELR_VERSION);
        let mut bootstrap_records =
            InitialFeatureLevels::choose(None, &["metadata.version=30".to_owned()], 1)
                .unwrap()
                .records();
        bootstrap_records.retain(|record| schedule.has_elr || !is_elr(record));
        cluster.elect_controller(bootstrap_records);
        assert_eq!(cluster.image.features().elr_enabled(), schedule.has_elr);
        for (broker, phase_ms) in schedule.heartbeat_phases_ms.into_iter().enumerate() {
            cluster.run_broker(broker);
            cluster.brokers[broker].next_request_ms = phase_ms;
        }
        for topic in schedule.topics {
            cluster.send_request(erase(topic.create_request()), 7);
            assert!(cluster.image.topic_by_name(topic.name).is_some(), "{topic:?} is created");
        }
        cluster
    }

    fn elect_controller(&mut self, bootstrap_records: Vec<Record>) {
        self.controller_epoch += 1;
        let random = RandomSource::seeded(self.controller_epoch as u64);
        self.controller =
            Some(QuorumController::new(Arc::clone(&self.settings), bootstrap_records, random));
        self.begin_log_queries();
        self.step_controller(ControllerEvent::Quorum(QuorumEvent::Voters(vec![voter()])));
        let leading_event =
            QuorumEvent::Leading { epoch: self.controller_epoch, image: self.image.clone() };
        self.step_controller(ControllerEvent::Quorum(leading_event));
    }

    /// No controller is active until this time.
    pub(super) fn stop_controller(&mut self, until_ms: i64) {
        // This controller writes no periodic NoOp records, which take time to simulate. The last of them shows when it has ended.
        self.decide(|_| Ok(periodic_tasks::no_op()));
        self.controller = None;
        self.elected_at_ms = self.elected_at_ms.max(until_ms);
        self.connections = Connections::default();
        self.operator.discard_plan();
        self.requested_elections = RequestedElections::default();
        self.oracle.forget_requested_elections();
        self.oracle.forget_periodic_checks();
    }

    /// Handles everything that is due up to this time.
    fn advance_to_time(&mut self, end_ms: i64) {
        while self.now_ms < end_ms {
            let wake_at = self.controller.as_ref().and_then(QuorumController::wake_at);
            let deadlines = [
                wake_at.map(|deadline| (deadline.0 + 999) / 1000),
                self.connections.next_probe_ms(),
                self.controller.is_none().then_some(self.elected_at_ms),
                self.brokers.iter().map(|broker| broker.next_action_ms()).min(),
                Some((self.now_ms / ROUND_MS + 1) * ROUND_MS),
            ];
            let next_ms = deadlines.into_iter().flatten().fold(end_ms, i64::min);
            let step_ms = (next_ms - self.now_ms).max(1);
            self.now_ms += step_ms;
            if self.controller.is_none() {
                self.time_without_controller_ms += step_ms;
            }
            if self.controller.is_none() && self.elected_at_ms <= self.now_ms {
                self.elect_controller(Vec::new());
            }
            self.run_periodic_unclean_check();
            (0..BROKERS).for_each(|broker| self.run_broker(broker));
            self.probe_listeners();
            self.fetch_metadata();
            self.note_broker_states();
            self.run_log_queries();
            let wake_at = self.controller.as_ref().and_then(QuorumController::wake_at);
            if wake_at.is_some_and(|deadline| deadline <= self.ticks()) {
                self.step_controller(ControllerEvent::Tick);
            }
            if self.now_ms % ROUND_MS == 0 {
                self.run_operator();
                self.run_maintenance();
                self.elect_overdue_partitions();
                self.run_elect_command();
                self.fetch_metadata();
                self.check_offline_partitions();
                self.check_waits();
                self.run_replication_round();
            }
        }
    }

    /// What is not yet as it was before the faults.
    fn recovery_obstacle(&self) -> Option<String> {
        let unhealthy_broker =
            self.brokers.iter().find(|broker| !broker.is_gone && !broker.is_healthy(self.now_ms));
        let unhealthy_reason =
            unhealthy_broker.map(|broker| format!("broker {} has not returned", broker.id.0));
        let is_settled =
            self.controller.is_some() && self.operator.is_done() && self.maintenance.is_done();
        let unsettled_reason =
            (!is_settled).then(|| "an election or an operation is not complete".to_owned());
        unhealthy_reason.or(unsettled_reason).or_else(|| {
            let mut partitions = self.image.partitions();
            let partition = partitions.find(|partition| {
                let is_gone = |id: &BrokerId| self.brokers[id.0 as usize].is_gone;
                let replicas = partition.replicas();
                match partition.leader() {
                    Some(_) => replicas.iter().any(|id| partition.is_in_sync(*id) == is_gone(id)),
                    None => {
                        !replicas.iter().any(is_gone)
                            || self.wait_limit_ms(partition_key(*partition)).is_some()
                    }
                }
            });
            partition.map(|partition| format!("{partition:?} is not in sync"))
        })
    }

    /// Sends a request to the controller. `None` if there is none, or if it refuses the whole request.
    pub(super) fn send_request(
        &mut self,
        request: Box<dyn AnyWriteRequest>,
        version: i16,
    ) -> Option<Box<dyn Any>> {
        Some(self.queue_request(request, version).try_recv().ok()?.result.ok()?.into_any())
    }

    /// Sends a request whose response may come later.
    pub(super) fn queue_request(
        &mut self,
        request: Box<dyn AnyWriteRequest>,
        version: i16,
    ) -> mpsc::Receiver<RequestResult> {
        let (sender, receiver) = mpsc::channel();
        self.step_controller(ControllerEvent::Requests(
            [QueuedRequest {
                request,
                caller: Caller::internal().into(),
                source: ChangeSource::Http,
                version,
                arrived: self.ticks(),
                reply: Box::new(move |result| sender.send(result).expect("the receiver waits")),
            }]
            .into(),
        ));
        receiver
    }

    /// Passes an event to the controller, and commits its proposals.
    pub(super) fn step_controller(&mut self, event: ControllerEvent) {
        let now = StepTime { millis: self.now_ms, ticks: self.ticks() };
        let Some(controller) = &mut self.controller else { return };
        let StepEffects { proposals, replies, fences, .. } = controller.step(event, now);
        self.checks.early_fence_count += fences.process_ended;
        replies.into_iter().for_each(|(reply, result)| reply(result));
        for proposal in proposals {
            // One batch can fence several brokers, and their order matters.
            let batch = Some(&proposal.batch).filter(|batch| !batch.is_control());
            let records = batch.map(|batch| batch.decode().unwrap()).unwrap_or_default();
            self.oracle.begin_batch(&records);
            for record in records {
                let image_before = self.image.clone();
                let stamp = Stamp { offset: image_before.end_offset(), time: self.now_ms };
                self.image.apply(&record, stamp).unwrap();
                self.check_record(&record, &image_before);
            }
            self.image = proposal.after;
            self.batches.push(proposal.batch);
            self.note_kafka_choices(false);
            let outcome =
                QuorumEvent::Outcome { ticket: proposal.ticket, outcome: ProposalOutcome::Applied };
            self.step_controller(ControllerEvent::Quorum(outcome));
        }
        self.requested_elections.drop_answered_requests();
    }

    pub(super) fn has_defect(&self, defect: Defect) -> bool {
        self.variant == Variant::Defective(defect)
    }

    pub(super) fn ticks(&self) -> Ticks {
        Ticks(self.now_ms * 1000)
    }

    pub(super) fn log_event(&mut self, line: String) {
        self.trace_lines.push(format!("{:>6} {line}", self.now_ms));
    }

    /// The history up to the end, the first violation, and the command that repeats it. `None` if there is no violation.
    pub(super) fn failure_text(&self, schedule: &Schedule) -> Option<String> {
        let (invariant, text) = self.checks.violations.first()?;
        let Schedule { has_elr, can_query, retention_ms, replay_option, seed, .. } = schedule;
        Some(format!(
            "{}\n{:?}, ELR: {has_elr}, queries: {can_query}, retention: {retention_ms:?}\n\
             {invariant:?} is violated: {text}\n\
             replay: scripts/suites/sim --broker-data {replay_option} {seed}",
            self.history_text(),
            self.variant,
        ))
    }

    /// The faults, and the changes of brokers and ISRs.
    pub(super) fn history_text(&self) -> String {
        self.trace_lines.join("\n")
    }
}

fn voter() -> Voter {
    let endpoint =
        Endpoint { name: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 };
    Voter { id: CONTROLLER_ID, directory_id: Uuid::from_u128(1000), endpoints: vec![endpoint] }
}
