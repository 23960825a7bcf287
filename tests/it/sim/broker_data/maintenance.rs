//! Demotions, restarts after `--if-can-stop`, and their invariants.

use std::collections::BTreeMap;

use yakt::api::yakt_only::{MaintenanceAction, MaintenanceRequest, YaktRequest, YaktResponse};
use yakt::ids::{BrokerId, Uuid};
use yakt::image::{Image, PartitionView};
use yakt::rules::maintenance::demotions::{DemotionState, Demotions};

use super::checks::Invariant;
use super::cluster::{Cluster, Defect, HEARTBEAT_INTERVAL_MS, TOPICS};
use super::replication::{PartitionKey, partition_key};

/// A demoted broker leads for at most this long beside a healthy replica in sync.
const TRANSFER_MS_MAX: i64 = 2 * HEARTBEAT_INTERVAL_MS;

#[derive(Default)]
pub(super) struct Maintenance {
    /// The next step for each broker, and how long its demotion lasts.
    steps: BTreeMap<BrokerId, (MaintenanceStep, i64)>,
    /// Since when the leadership of each partition could have moved from one broker to another.
    overdue_since_ms: BTreeMap<(PartitionKey, BrokerId, BrokerId), i64>,
}

#[derive(Clone, Copy)]
pub(super) enum MaintenanceStep {
    Demote,
    DemoteIfCanStop,
    Restart,
    Cancel { at_ms: i64 },
}

impl Maintenance {
    pub(super) fn begin(&mut self, broker: usize, first_step: MaintenanceStep, duration_ms: i64) {
        self.steps.entry(BrokerId(broker as i32)).or_insert((first_step, duration_ms));
    }

    pub(super) fn is_done(&self) -> bool {
        self.steps.is_empty()
    }
}

impl Cluster {
    /// Continues the maintenance of each broker. A request that fails is repeated in the next round.
    pub(super) fn run_maintenance(&mut self) {
        for (broker, (step, duration_ms)) in std::mem::take(&mut self.maintenance.steps) {
            let cancel = MaintenanceStep::Cancel { at_ms: self.now_ms + duration_ms };
            let next_step = match step {
                MaintenanceStep::Demote
                    if self.request_maintenance(broker, MaintenanceAction::Demote) =>
                {
                    cancel
                }
                MaintenanceStep::DemoteIfCanStop if self.demote_if_can_stop(broker) => {
                    MaintenanceStep::Restart
                }
                MaintenanceStep::Restart => {
                    self.brokers[broker.0 as usize].begin_shutdown(self.now_ms);
                    cancel
                }
                MaintenanceStep::Cancel { at_ms } if at_ms <= self.now_ms => {
                    if Demotions::of(&self.image).state(broker) == DemotionState::None {
                        continue;
                    }
                    self.request_maintenance(broker, MaintenanceAction::Cancel);
                    step
                }
                _ => step,
            };
            self.maintenance.steps.insert(broker, (next_step, duration_ms));
        }
        self.check_demoted_leaders();
    }

    fn request_maintenance(&mut self, broker: BrokerId, action: MaintenanceAction) -> bool {
        let request = MaintenanceRequest {
            nodes: vec![broker.0],
            action,
            is_dry_run: false,
            is_command: true,
        };
        let response = self.send_request(Box::new(YaktRequest::Maintenance(request)), 0);
        let response = response.map(|response| *response.downcast::<YaktResponse>().unwrap());
        let is_accepted = matches!(response, Some(YaktResponse::Liveness(_)));
        self.log_event(format!("{action:?} of broker {}: {is_accepted}", broker.0));
        is_accepted
    }

    /// After a yes, each partition of the broker keeps its minimum without the demoted brokers, or all its other replicas.
    fn demote_if_can_stop(&mut self, broker: BrokerId) -> bool {
        let action = if self.has_defect(Defect::SkipsStopCheck) {
            MaintenanceAction::Demote
        } else {
            MaintenanceAction::DemoteIfCanStop(Uuid::from_u128(self.now_ms as u128))
        };
        if !self.request_maintenance(broker, action) {
            return false;
        }
        let demotions = Demotions::of(&self.image);
        let partitions = self.image.partitions();
        for partition in partitions
            .filter(|partition| partition.leader().is_some() && partition.is_in_sync(broker))
        {
            let topic = TOPICS.iter().find(|topic| topic.0 == partition.topic_name()).unwrap();
            let required_replicas =
                topic.1.parse::<usize>().unwrap().min(partition.replica_count() - 1);
            if partition.isr().iter().filter(|id| !demotions.is_demoted(**id)).count()
                < required_replicas
            {
                let text = format!("at {} ms {broker:?} may stop: {partition:?}", self.now_ms);
                self.checks.violations.push((Invariant::StopKeepsMinimum, text));
            }
        }
        true
    }

    /// Checks that leadership leaves demoted brokers.
    fn check_demoted_leaders(&mut self) {
        let overdue_before = std::mem::take(&mut self.maintenance.overdue_since_ms);
        let image = self.image.clone();
        let demotions = Demotions::of(&image);
        for partition in image.partitions() {
            let Some(leader) = partition.leader().filter(|id| demotions.is_demoted(*id)) else {
                continue;
            };
            for successor in leader_candidates(&image, partition) {
                if self.brokers[successor.0 as usize].failed_at_ms.is_some() {
                    continue;
                }
                let key = (partition_key(partition), leader, successor);
                let since_ms = overdue_before
                    .get(&key)
                    .map_or(self.now_ms, |since_ms| self.elected_at_ms.max(*since_ms));
                self.maintenance.overdue_since_ms.insert(key, since_ms);
                let last_heartbeat_ms = self.brokers[successor.0 as usize].last_heartbeat_ms;
                if last_heartbeat_ms - since_ms > TRANSFER_MS_MAX {
                    let text =
                        format!("at {} ms {leader:?} still leads {partition:?}", self.now_ms);
                    self.checks.violations.push((Invariant::DemotedBrokerComesLast, text));
                }
            }
        }
    }

    /// Checks the new leader of a partition, if it has one.
    pub(super) fn check_election(
        &mut self,
        old_partition: PartitionView<'_>,
        new_partition: PartitionView<'_>,
    ) {
        let Some(leader) = new_partition.leader().filter(|id| Some(*id) != old_partition.leader())
        else {
            return;
        };
        let text = || format!("at {} ms {old_partition:?} becomes {new_partition:?}", self.now_ms);
        let is_safe = old_partition.is_in_sync(leader)
            || self.checks.is_leader_changing_isr
            || new_partition.isr_count() == 1 && old_partition.elr().contains(&leader)
            // The same record can remove the last member of the ELR, after its unclean shutdown.
            || old_partition.elr().len() <= 1 && new_partition.recovering() && *old_partition.last_known_elr() == [leader];
        if !is_safe {
            self.checks.violations.push((Invariant::ElectionIsSafe, text()));
        }
        // Brokers that are fenced in the same batch are still active in the image.
        let is_healthy = |id: BrokerId| self.brokers[id.0 as usize].failed_at_ms.is_none();
        if Demotions::of(&self.image).is_demoted(leader)
            && leader_candidates(&self.image, new_partition).into_iter().any(is_healthy)
        {
            self.checks.violations.push((Invariant::DemotedBrokerComesLast, text()));
        }
    }
}

/// The replicas in sync whose brokers are active and not demoted, and have the replica's directory.
fn leader_candidates(image: &Image, partition: PartitionView<'_>) -> Vec<BrokerId> {
    let mut isr = partition.isr().to_vec();
    isr.retain(|id| {
        let directory = partition.to_owned().directory(*id);
        let is_usable = image.broker(*id).is_some_and(|broker| {
            broker.is_active() && directory.is_some_and(|dir| broker.log_dirs.contains(&dir))
        });
        is_usable && !Demotions::of(image).is_demoted(*id)
    });
    isr
}
