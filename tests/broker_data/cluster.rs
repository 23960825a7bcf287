//! The controller, the time, and the effect of each fault.

use std::any::Any;
use std::sync::{Arc, mpsc};

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopicConfig,
};
use yakt::api::{AnyWriteRequest, erase};
use yakt::controller::quorum_controller::{
    ControllerEvent, QueuedRequest, QuorumController, StepEffects, StepTime,
};
use yakt::controller::{ChangeSource, ProposalOutcome, QuorumEvent};
use yakt::features::ELR_VERSION;
use yakt::format::initial_feature_levels::InitialFeatureLevels;
use yakt::ids::{BrokerId, Endpoint, Epoch, Stamp, Uuid, Voter};
use yakt::image::Image;
use yakt::records::Record;
use yakt::rules::Caller;
use yakt::settings::Settings;
use yakt::time_and_random::{RandomSource, Ticks};

use super::broker::Broker;
use super::checks::{Checks, Invariant};
use super::connections::Connections;
use super::log_comparison::LogComparison;
use super::maintenance::{Maintenance, MaintenanceStep};
use super::operator::Operator;
use super::requests;
use super::schedule::{Fault, FaultEvent, Schedule};

pub(super) const BROKERS: usize = 4;
pub(super) const CLUSTER_ID: &str = "sim";
const CONTROLLER_ID: BrokerId = BrokerId(3000);
/// Kafka's defaults.
pub(super) const HEARTBEAT_INTERVAL_MS: i64 = 2_000;
pub(super) const SESSION_TIMEOUT_MS: i64 = 9_000;
/// Producers write, followers fetch and the controller moves partitions at this interval.
const ROUND_MS: i64 = 1_000;
/// No controller is active for this time during a failover.
const ELECTION_MS: i64 = 1_000;
/// The cluster must have recovered this long after the last fault began.
const RECOVERY_MS_MAX: i64 = 120_000;

/// The topics: name, `min.insync.replicas`, and the replicas of each partition. The last broker begins empty.
pub(super) const TOPICS: [(&str, &str, &[&[i32]]); 3] = [
    ("one", "1", &[&[0]]),
    ("two", "1", &[&[0, 1], &[1, 0], &[1, 2]]),
    ("three", "2", &[&[0, 1, 2], &[2, 1, 0]]),
];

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
    pub(super) image: Image,
    pub(super) brokers: Vec<Broker>,
    pub(super) connections: Connections,
    pub(super) operator: Operator,
    pub(super) maintenance: Maintenance,
    pub(super) log_comparison: LogComparison,
    pub(super) checks: Checks,
    /// The number of records that producers have sent.
    pub(super) produced_count: u32,
    trace_lines: Vec<String>,
}

impl Cluster {
    /// Runs a schedule until the cluster has recovered.
    pub(super) fn run(schedule: &Schedule, variant: Variant) -> Self {
        let mut cluster = Self::start(schedule, variant);
        for event in &schedule.events {
            cluster.advance_to_time(event.at_ms);
            cluster.inject_fault(event);
        }
        let deadline_ms = cluster.now_ms + RECOVERY_MS_MAX;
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
            cluster_id: CLUSTER_ID.to_owned(),
            node_id: CONTROLLER_ID,
            broker_session_timeout_ms: SESSION_TIMEOUT_MS,
            metadata_max_idle_interval_ms: 0,
            ..Settings::default()
        };
        if matches!(variant, Variant::Defective(defect) if defect != Defect::NeverReportsLogs) {
            settings.given.insert("yakt.log.comparison.enable".to_owned(), "false".to_owned());
        }
        let mut cluster = Self {
            variant,
            settings: Arc::new(settings),
            now_ms: 0,
            controller: None,
            controller_epoch: 0,
            elected_at_ms: 0,
            image: Image::default(),
            brokers: (0..BROKERS).map(Broker::new).collect(),
            connections: Connections::default(),
            operator: Operator::default(),
            maintenance: Maintenance::default(),
            log_comparison: LogComparison::default(),
            checks: Checks::default(),
            produced_count: 0,
            trace_lines: Vec::new(),
        };
        cluster.log_comparison.can_query = schedule.can_query();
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
        for (name, min_isr, partitions) in TOPICS {
            cluster.create_topic(name, min_isr, partitions);
        }
        cluster
    }

    fn create_topic(&mut self, name: &str, min_isr: &str, partitions: &[&[i32]]) {
        let assignment = |(index, replicas): (i32, &&[i32])| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(replicas.iter().copied().map(BrokerId).collect())
        };
        let config = CreatableTopicConfig::default()
            .with_name("min.insync.replicas".into())
            .with_value(Some(requests::str_bytes(min_isr)));
        let mut request = requests::create_topic_request(name, -1, -1);
        request.topics[0].assignments = (0..).zip(partitions).map(assignment).collect();
        request.topics[0].configs = vec![config];
        self.send_request(erase(request), 7);
        assert!(self.image.topic_by_name(name).is_some(), "{name} is created");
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

    fn inject_fault(&mut self, event: &FaultEvent) {
        let FaultEvent { fault, broker, .. } = *event;
        let until_ms = self.now_ms + event.duration_ms;
        self.log_event(format!("{fault:?} of broker {broker} until {until_ms}"));
        match fault {
            Fault::Crash | Fault::NewDisk => self.kill_broker(broker, until_ms),
            Fault::PowerLoss | Fault::HostReplaced => {
                self.brokers[broker].silent_until_ms = until_ms;
                self.kill_broker(broker, until_ms);
            }
            Fault::NetworkLoss => self.brokers[broker].silent_until_ms = until_ms,
            Fault::Pause => self.brokers[broker].paused_until_ms = until_ms,
            Fault::Firewall => self.brokers[broker].resets_until_ms = until_ms,
            Fault::LaterFirewallRule => {
                self.brokers[broker].refuses_until_ms = until_ms;
                self.time_out_heartbeat(broker);
            }
            Fault::ReplicationFactor => self.operator.factor_request.begin(broker),
            Fault::Rebalance => self.operator.begin_rebalance(),
            Fault::ProtectedRemoval => self.operator.begin_protected_removal(broker),
            Fault::MetadataStall => self.brokers[broker].stalled_until_ms = until_ms,
            Fault::Restart => self.brokers[broker].begin_shutdown(self.now_ms),
            Fault::Decommission => self.operator.begin_decommission(broker),
            Fault::Demotion => {
                self.maintenance.begin(broker, MaintenanceStep::Demote, event.duration_ms)
            }
            Fault::Maintenance => {
                self.maintenance.begin(broker, MaintenanceStep::DemoteIfCanStop, event.duration_ms)
            }
            Fault::Restore => self.operator.delete_and_restore(until_ms),
            Fault::Failover => self.stop_controller(self.now_ms + ELECTION_MS),
            Fault::Outage | Fault::OutageWithNewDisk => self.cut_power_of_all_nodes(event),
        }
        let broker = &mut self.brokers[broker];
        match fault {
            Fault::NewDisk | Fault::HostReplaced => broker.disk.replace(),
            Fault::PowerLoss => broker.disk.lose_unflushed_data(),
            Fault::NetworkLoss | Fault::Pause => _ = broker.failed_at_ms.get_or_insert(self.now_ms),
            _ => {}
        }
    }

    /// No controller is active until this time.
    pub(super) fn stop_controller(&mut self, until_ms: i64) {
        self.controller = None;
        self.elected_at_ms = self.elected_at_ms.max(until_ms);
        self.connections = Connections::default();
        self.operator.discard_plan();
    }

    /// Handles everything that is due up to this time.
    fn advance_to_time(&mut self, end_ms: i64) {
        while self.now_ms < end_ms {
            let wake_at = self.controller.as_ref().and_then(QuorumController::wake_at);
            let deadlines = [
                wake_at.map(|deadline| (deadline.0 + 999) / 1000),
                self.connections.next_probe_ms(),
                Some(self.elected_at_ms).filter(|_| self.controller.is_none()),
                self.brokers.iter().map(|broker| broker.next_action_ms()).min(),
                Some((self.now_ms / ROUND_MS + 1) * ROUND_MS),
            ];
            let next_ms = deadlines.into_iter().flatten().fold(end_ms, i64::min);
            self.now_ms = next_ms.max(self.now_ms + 1);
            if self.controller.is_none() && self.elected_at_ms <= self.now_ms {
                self.elect_controller(Vec::new());
            }
            (0..BROKERS).for_each(|broker| self.run_broker(broker));
            self.probe_listeners();
            self.fetch_metadata();
            self.run_log_queries();
            let wake_at = self.controller.as_ref().and_then(QuorumController::wake_at);
            if wake_at.is_some_and(|deadline| deadline <= self.ticks()) {
                self.step_controller(ControllerEvent::Tick);
            }
            if self.now_ms % ROUND_MS == 0 {
                self.run_operator();
                self.run_maintenance();
                self.fetch_metadata();
                self.check_offline_partitions();
                self.run_replication_round();
            }
        }
    }

    /// What is not yet as it was before the faults.
    fn recovery_obstacle(&self) -> Option<String> {
        let unhealthy_broker = self.brokers.iter().find(|broker| !broker.is_healthy(self.now_ms));
        let unhealthy_reason =
            unhealthy_broker.map(|broker| format!("broker {} has not returned", broker.id.0));
        let is_settled =
            self.controller.is_some() && self.operator.is_done() && self.maintenance.is_done();
        let unsettled_reason =
            (!is_settled).then(|| "an election or an operation is not complete".to_owned());
        unhealthy_reason.or(unsettled_reason).or_else(|| {
            let mut partitions = self.image.partitions();
            let partition = partitions.find(|partition| {
                partition.leader().is_none() || partition.isr().len() < partition.replicas().len()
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
        let (sender, receiver) = mpsc::channel();
        self.step_controller(ControllerEvent::Requests(vec![QueuedRequest {
            request,
            caller: Caller::internal().into(),
            source: ChangeSource::Http,
            version,
            arrived: self.ticks(),
            reply: Box::new(move |result| sender.send(result).expect("the receiver waits")),
        }]));
        Some(receiver.try_recv().ok()?.result.ok()?.into_any())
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
            for record in batch.into_iter().flat_map(|batch| batch.decode().unwrap()) {
                let image_before = self.image.clone();
                let stamp = Stamp { offset: image_before.end_offset(), time: self.now_ms };
                self.image.apply(&record, stamp).unwrap();
                self.check_record(&record, &image_before);
            }
            self.image = proposal.after;
            let outcome =
                QuorumEvent::Outcome { ticket: proposal.ticket, outcome: ProposalOutcome::Applied };
            self.step_controller(ControllerEvent::Quorum(outcome));
        }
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
