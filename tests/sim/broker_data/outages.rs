//! The invariant that partitions get a leader once all their replicas are back, and the tests of a power loss of all nodes.

use std::collections::BTreeMap;

use yakt_core::base::ids::BrokerId;

use super::checks::{Invariant, LossCause};
use super::cluster::{Cluster, Defect, Variant};
use super::replication::{PartitionKey, partition_key};
use super::round_range;
use super::schedule::Schedule;
use super::wait_checks::QUERY_RETRY_MS_MAX;

/// A partition has a leader this long after its brokers and a controller are back.
const ELECTION_MS_MAX: i64 = 10_000;

#[derive(Default)]
pub(super) struct OfflinePartitions {
    /// Since when each partition has had no leader although all its brokers are healthy.
    since_ms: BTreeMap<PartitionKey, i64>,
    /// Whether one of them has needed an unclean election.
    has_operator_elected: bool,
}

impl Cluster {
    /// Checks that partitions get a leader. Where brokers cannot be queried, a changed directory needs an operator.
    pub(super) fn check_offline_partitions(&mut self) {
        let image = self.image.clone();
        let earlier_times = std::mem::take(&mut self.offline_partitions.since_ms);
        let mut waiting_partitions = Vec::new();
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
            self.offline_partitions.since_ms.insert(key, since_ms);
            if self.now_ms - since_ms < ELECTION_MS_MAX {
                continue;
            }
            let (replicas, directories) = (partition.replicas(), partition.directories());
            let mut assignments = replicas.iter().zip(directories.iter());
            let has_lost_directory = assignments.any(|(id, dir)| {
                !self.brokers[id.0 as usize].disk.online_directories().contains(dir)
            });
            if !self.can_query && has_lost_directory {
                self.offline_partitions.has_operator_elected = true;
                waiting_partitions.push(partition);
            } else {
                let text = format!("at {} ms {partition:?} has no leader", self.now_ms);
                self.checks.violations.push((Invariant::PartitionsGetLeaders, text));
            }
        }
        waiting_partitions.into_iter().for_each(|it| self.name_longest_log(it));
    }

    /// Whether the broker applies the metadata of the controller, and will answer a query within the limit.
    fn log_answer_is_possible(&self, id: BrokerId) -> bool {
        let broker = &self.brokers[id.0 as usize];
        let offset = broker.process.as_ref().map(|process| process.image.end_offset());
        broker.unanswering_at_ms < self.now_ms + ELECTION_MS_MAX - QUERY_RETRY_MS_MAX
            && offset == Some(self.image.end_offset())
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn power_loss_of_all_nodes_keeps_every_intact_copy() {
    let (mut acknowledged_count, mut operator_count, mut losses_without_queries) = (0, 0, 0);
    for schedule in round_range().flat_map(Schedule::outage_pairs) {
        let cluster = Cluster::run_and_check(&schedule, Variant::Product);
        acknowledged_count += cluster.checks.acknowledged_count();
        operator_count += usize::from(cluster.offline_partitions.has_operator_elected);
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
        let is_found = Schedule::outage_pairs(0).filter(|it| it.can_query == can_query).any(|it| {
            let checks = Cluster::run(&it, Variant::Defective(defect)).checks;
            checks.violations.iter().any(|(violated, _)| *violated == invariant)
        });
        assert!(is_found, "{defect:?} does not violate {invariant:?}");
    }
}
