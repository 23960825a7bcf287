//! The answers of brokers about their logs, a power loss of all nodes, and the invariant that partitions get a leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::ElectLeadersRequest;
use yakt::api::erase;
use yakt::controller::quorum_controller::ControllerEvent;
use yakt::ids::BrokerId;
use yakt::rules::replica_logs::{LogAnswer, LogQuery, ReplicaLogEnd, ReplicaLogs};

use super::checks::{Invariant, LossCause};
use super::cluster::{BROKERS, Cluster, Defect, Variant};
use super::replication::{PartitionKey, partition_key};
use super::round_range;
use super::schedule::{Fault, FaultEvent, Schedule};

/// A partition has a leader this long after its brokers and a controller are back.
const ELECTION_MS_MAX: i64 = 10_000;

#[derive(Default)]
pub(super) struct LogComparison {
    /// Whether the controller can query brokers.
    pub(super) can_query: bool,
    logs: ReplicaLogs,
    /// Since when each partition has had no leader although all its brokers are healthy.
    offline_since_ms: BTreeMap<PartitionKey, i64>,
    /// Whether an operator has asked for unclean elections.
    pub(super) has_operator_elected: bool,
}

impl Cluster {
    /// A new controller knows no answers.
    pub(super) fn begin_log_queries(&mut self) {
        self.log_comparison.logs = ReplicaLogs::default();
        self.report_logs();
    }

    /// As `node/replica_log_queries.rs`.
    pub(super) fn run_log_queries(&mut self) {
        if self.controller.is_none() || self.image.counts().leaderless == 0 {
            return;
        }
        let mut has_changed = false;
        for (broker, queries) in self.log_comparison.logs.due_queries(&self.image, self.ticks()) {
            let answers: Vec<_> =
                queries.into_iter().map(|query| (query, self.log_answer(broker, query))).collect();
            let now = self.ticks();
            has_changed |= self.log_comparison.logs.add_answers(&self.image, broker, answers, now);
        }
        if has_changed {
            self.report_logs();
            self.step_controller(ControllerEvent::Tick);
        }
    }

    fn report_logs(&mut self) {
        let (logs, now) = (Arc::new(self.log_comparison.logs.clone()), self.ticks());
        if let Some(controller) = self.controller.as_mut().filter(|_| self.log_comparison.can_query)
        {
            controller.set_replica_logs(logs, now);
        }
    }

    fn log_answer(&self, id: BrokerId, query: LogQuery) -> LogAnswer {
        let broker = &self.brokers[id.0 as usize];
        let registered_epoch = self.image.broker(id).map(|registration| registration.epoch);
        let process = broker.process.as_ref().filter(|process| {
            process.is_serving
                && process.epoch == registered_epoch
                && broker.reaches_controller(self.now_ms)
                && broker.refuses_until_ms <= self.now_ms
        });
        let Some(process) = process else { return LogAnswer::Failed("no connection".into()) };
        let partition = process.image.partition(query.topic_id, query.index);
        let is_in_epoch = partition.is_some_and(|it| it.leader_epoch() == query.leader_epoch);
        match broker.disk.logs.get(&(query.topic_id, query.index)) {
            Some(log) if is_in_epoch && !self.has_defect(Defect::NeverReportsLogs) => {
                let epoch = log.last().map(|(epoch, _)| *epoch);
                LogAnswer::End(ReplicaLogEnd { epoch, offset: log.len() as i64 })
            }
            _ => LogAnswer::NotReady("another epoch".into()),
        }
    }

    /// All brokers and the controller lose power. The brokers lose different parts of their logs, and return one after the
    /// other, beginning with that of the event.
    pub(super) fn cut_power_of_all_nodes(&mut self, event: &FaultEvent) {
        let until_ms = self.now_ms + event.duration_ms;
        for turn in 0..BROKERS {
            let index = (event.broker + turn) % BROKERS;
            self.brokers[index].silent_until_ms = until_ms;
            self.kill_broker(index, until_ms + 1_500 * turn as i64);
            let disk = &mut self.brokers[index].disk;
            match turn {
                0 if event.fault == Fault::OutageWithNewDisk => disk.replace(),
                0 | 2 => disk.lose_unflushed_data(),
                _ => {}
            }
        }
        self.stop_controller(until_ms);
    }

    /// Checks that partitions get a leader. Where brokers cannot be queried, a lost directory needs an operator.
    pub(super) fn check_offline_partitions(&mut self) {
        let image = self.image.clone();
        let earlier_times = std::mem::take(&mut self.log_comparison.offline_since_ms);
        for partition in image.partitions().filter(|partition| partition.leader().is_none()) {
            let is_back = |id: &BrokerId| {
                let broker = &self.brokers[id.0 as usize];
                broker.is_healthy(self.now_ms)
                    && self.log_answer_is_possible(*id)
                    && image.broker(*id).is_some_and(|registration| registration.is_active())
            };
            if self.controller.is_none() || !partition.replicas().iter().all(is_back) {
                continue;
            }
            let key = partition_key(partition);
            let since_ms = earlier_times.get(&key).copied().unwrap_or(self.now_ms);
            self.log_comparison.offline_since_ms.insert(key, since_ms);
            if self.now_ms - since_ms < ELECTION_MS_MAX {
                continue;
            }
            let (replicas, directories) = (partition.replicas(), partition.directories());
            let mut assignments = replicas.iter().zip(directories.iter());
            let has_lost_directory =
                assignments.any(|(id, dir)| self.brokers[id.0 as usize].disk.id != *dir);
            if !self.log_comparison.can_query && has_lost_directory {
                self.log_event("an operator asks for unclean elections".to_owned());
                self.log_comparison.has_operator_elected = true;
                let request = ElectLeadersRequest::default()
                    .with_election_type(1)
                    .with_topic_partitions(None);
                self.send_request(erase(request), 2);
            } else {
                let text = format!("at {} ms {partition:?} has no leader", self.now_ms);
                self.checks.violations.push((Invariant::PartitionsGetLeaders, text));
            }
        }
    }

    /// Whether the broker accepts connections of the controller and applies its metadata.
    fn log_answer_is_possible(&self, id: BrokerId) -> bool {
        let broker = &self.brokers[id.0 as usize];
        let offset = broker.process.as_ref().map(|process| process.image.end_offset());
        broker.refuses_until_ms <= self.now_ms && offset == Some(self.image.end_offset())
    }
}

#[test]
fn power_loss_of_all_nodes_keeps_every_intact_copy() {
    let (mut acknowledged_count, mut operator_count, mut losses_without_queries) = (0, 0, 0);
    for schedule in round_range().flat_map(Schedule::outage_pairs) {
        let cluster = Cluster::run(&schedule, Variant::Product);
        let violation = cluster.checks.violations.first();
        assert!(violation.is_none(), "{violation:?}\n{schedule:?}\n{}", cluster.history_text());
        acknowledged_count += cluster.checks.acknowledged_count();
        operator_count += usize::from(cluster.log_comparison.has_operator_elected);
        let causes = cluster.checks.additional_loss_causes(&Default::default());
        losses_without_queries +=
            usize::from(causes.iter().any(|it| *it != LossCause::AllCopiesLost));
    }
    // The schedules reach both exceptions.
    assert!(acknowledged_count > 0 && operator_count > 0 && losses_without_queries > 0);
}

#[test]
fn invariants_detect_elections_without_a_comparison() {
    let expected = [
        (Defect::ElectsAsKafka, true, Invariant::IntactCopyIsKept),
        (Defect::ElectsAsKafka, false, Invariant::IntactCopyIsKept),
        (Defect::NeverReportsLogs, true, Invariant::PartitionsGetLeaders),
    ];
    for (defect, can_query, invariant) in expected {
        let is_found =
            Schedule::outage_pairs(0).filter(|it| it.can_query() == can_query).any(|it| {
                let checks = Cluster::run(&it, Variant::Defective(defect)).checks;
                checks.violations.iter().any(|(violated, _)| *violated == invariant)
            });
        assert!(is_found, "{defect:?} does not violate {invariant:?}");
    }
}
