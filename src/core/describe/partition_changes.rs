//! Describes changes of partitions: replicas, leaders and the ISR.

use std::fmt::Write;

use super::ChangeDescriber;
use super::change_group::ChangeGroup;
use super::change_group::NO_LEADER;
use crate::base::ids::{BrokerId, NO_BROKER};
use crate::image::Partition;
use crate::records::PartitionChangeRecord;

/// The record's value for "no change".
const SAME_LEADER: i32 = -2;

impl ChangeDescriber<'_, '_> {
    pub(super) fn add_partition_change(&mut self, record: &PartitionChangeRecord) {
        let states = self
            .previous_state
            .as_mut()
            .and_then(|previous_state| previous_state.change_partition(record));
        let moves = [&record.replicas, &record.adding_replicas, &record.removing_replicas];
        if moves.into_iter().any(Option::is_some) {
            let change = match states {
                Some((old_partition, new_partition)) => {
                    ReplicaChange::from_partitions(&old_partition, new_partition)
                }
                None => ReplicaChange::from_record(record),
            };
            return change.add_to_group(
                self.topic_group("partition.move", record.topic_id),
                record.partition_id,
            );
        }
        let old_partition = states.map(|(old_partition, _)| old_partition);
        let (action, text, values) = if record.leader != SAME_LEADER {
            let values = old_partition.map(|previous_partition| {
                (
                    format_leader(previous_partition.leader.unwrap_or(NO_BROKER).0, false),
                    format_leader(record.leader, false),
                )
            });
            (
                "partition.leader",
                format_leader(record.leader, record.leader_recovery_state == 1),
                values,
            )
        } else if let Some(members) = &record.isr {
            (
                "partition.isr",
                format_isr(members),
                old_partition.map(|previous_partition| {
                    (format_isr(&previous_partition.isr), format_isr(members))
                }),
            )
        } else if record.directories.is_some() {
            ("partition.directory", String::new(), None)
        } else {
            ("partition.elr", String::new(), None)
        };
        let group = self.topic_group(action, record.topic_id);
        group.add_partition(record.partition_id, text);
        if let Some((old_value, new_value)) = values {
            group.add_value(
                &format!("{}-{}", group.resource_key, record.partition_id),
                Some(old_value),
                Some(new_value),
            );
        }
    }
}

/// A change of the replicas of one partition. Lists that are `None` are unknown.
pub(super) struct ReplicaChange {
    old_value: Option<String>,
    new_value: Option<String>,
    text: String,
}

impl ReplicaChange {
    pub(super) fn from_partitions(old_partition: &Partition, new_partition: &Partition) -> Self {
        Self::new(
            Some(&old_partition.replicas),
            Some(&new_partition.replicas),
            &new_partition.adding,
            &new_partition.removing,
        )
    }

    fn from_record(record: &PartitionChangeRecord) -> Self {
        let (adding, removing) =
            (record.adding_replicas.as_deref(), record.removing_replicas.as_deref());
        Self::new(
            None,
            record.replicas.as_deref(),
            adding.unwrap_or_default(),
            removing.unwrap_or_default(),
        )
    }

    /// During a reassignment, the replicas include those that it adds and removes.
    fn new(
        old_replicas: Option<&[BrokerId]>,
        new_replicas: Option<&[BrokerId]>,
        adding: &[BrokerId],
        removing: &[BrokerId],
    ) -> Self {
        let is_same = new_replicas.is_none() || old_replicas == new_replicas;
        let (old_replicas, new_replicas) =
            (old_replicas.map(format_brokers), new_replicas.map(format_brokers));
        let state = match (adding, removing) {
            ([], []) => is_same.then(|| "reassignment ended".to_owned()),
            _ => Some("reassigning".to_owned()),
        };
        let previous_suffix =
            old_replicas.as_ref().filter(|_| !is_same).map(|list| format!(" (was {list})"));
        let replicas = new_replicas
            .as_ref()
            .map(|list| format!("replicas {list}{}", previous_suffix.unwrap_or_default()));
        let removing_text =
            (!removing.is_empty()).then(|| format!("removing {}", format_brokers(removing)));
        let parts: Vec<_> = [state, replicas, removing_text].into_iter().flatten().collect();
        Self { old_value: old_replicas, new_value: new_replicas, text: parts.join(", ") }
    }

    pub(super) fn add_to_group(self, group: &mut ChangeGroup, partition: i32) {
        group.add_move(partition, self.text);
        if self.new_value.is_some() {
            group.add_value(
                &format!("{}-{partition}", group.resource_key),
                self.old_value,
                self.new_value,
            );
        }
    }
}

/// The new leader. `is_unclean`: it was not in sync.
pub(super) fn format_leader(broker: i32, is_unclean: bool) -> String {
    match broker {
        -1 => NO_LEADER.to_owned(),
        _ if is_unclean => format!("broker {broker} (unclean election: records may be lost)"),
        _ => format!("broker {broker}"),
    }
}

/// The new ISR.
pub(super) fn format_isr(members: &[BrokerId]) -> String {
    if members.is_empty() { "empty".to_owned() } else { format_brokers(members) }
}

pub(super) fn format_brokers(brokers: &[BrokerId]) -> String {
    let mut text = String::new();
    for broker in brokers {
        let comma = if text.is_empty() { "" } else { "," };
        // A string takes any text.
        let _ = write!(text, "{comma}{}", broker.0);
    }
    text
}
