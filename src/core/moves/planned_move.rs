//! One entry of a plan: the replicas of a partition before and after its move.

use super::PartitionKey;
use super::sizes::ReplicaSizes;
use crate::base::ids::BrokerId;
use crate::image::PartitionView;
use crate::rules::topics::reassignment::target_replicas;

/// The change of one partition. With the same brokers in both lists, only the leader changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The partition.
    pub partition: PartitionKey,
    /// Its replicas before.
    pub from: Box<[BrokerId]>,
    /// Its replicas afterwards.
    pub to: Box<[BrokerId]>,
}

impl PlannedMove {
    /// The move that a reassignment carries out. The order of the replicas before it is not stored, so each old replica is
    /// taken to have had the place of a new one.
    pub(super) fn from_reassignment(partition: PartitionView<'_>) -> Self {
        let to = target_replicas(partition);
        let is_new = |id: &BrokerId| partition.adding().contains(id);
        let mut old_replicas = partition.removing().iter().copied().filter(|id| !is_new(id));
        let mut from: Vec<_> = to
            .iter()
            .filter_map(|id| if is_new(id) { old_replicas.next() } else { Some(*id) })
            .collect();
        from.extend(old_replicas);
        Self { partition: super::partition_key(partition), from: from.into(), to: to.into() }
    }

    /// The bytes of all its copies.
    pub(super) fn bytes_to_copy(&self, sizes: &ReplicaSizes) -> u64 {
        sizes.bytes(self.partition).saturating_mul(self.adding().count() as u64)
    }

    /// The brokers that get a copy.
    pub(crate) fn adding(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.to.iter().copied().filter(|broker| !self.from.contains(broker))
    }

    /// The brokers that lose their replica.
    pub(crate) fn removing(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.from.iter().copied().filter(|broker| !self.to.contains(broker))
    }

    /// Whether any data is copied.
    pub(crate) fn copies(&self) -> bool {
        self.adding().next().is_some()
    }

    /// Whether the number of replicas changes.
    pub(crate) fn changes_factor(&self) -> bool {
        self.from.len() != self.to.len()
    }

    /// Whether the brokers stay the same.
    pub(crate) fn is_leader_change(&self) -> bool {
        !self.copies() && !self.changes_factor()
    }
}
