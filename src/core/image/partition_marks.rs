//! Two values in a partition to which YAKt gives a meaning that Kafka does not know.
//!
//! `rules/elections/partition_change.rs` sets and ends both marks, and all other files read them through this one.
//! `rules/elections/offline_partitions.rs` explains what they do in an election.
//!
//! | value | meaning for YAKt | meaning for Kafka |
//! |---|---|---|
//! | the directory [`directory::REPLACED`] | The replica's directory has changed, so its log may be empty. | The replica is offline. |
//! | a second broker in the [last known ELR](LastKnownElr) | The election of that broker is deferred. | No last leader is known. |

use super::{Partition, PartitionView};
use crate::base::ids::{BrokerId, Uuid, directory};

/// The last known ELR of a partition without a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastKnownElr {
    /// The replica that has led last. Kafka stores only this one.
    pub last_leader: BrokerId,
    /// The member of the ELR that Kafka would have elected since. YAKt defers that election, because its directory has
    /// changed.
    pub(crate) deferred: Option<BrokerId>,
}

impl LastKnownElr {
    /// The meaning of a stored list; `None` if it names no last leader.
    pub(crate) fn from_list(list: &[BrokerId]) -> Option<Self> {
        match *list {
            [last_leader] => Some(Self { last_leader, deferred: None }),
            [last_leader, deferred] => Some(Self { last_leader, deferred: Some(deferred) }),
            _ => None,
        }
    }

    /// The list that is stored.
    pub(crate) fn to_list(self) -> Vec<BrokerId> {
        [self.last_leader].into_iter().chain(self.deferred).collect()
    }

    /// The replica that would be the last leader with Kafka's controller.
    pub(crate) fn kafkas_last_leader(self) -> BrokerId {
        self.deferred.unwrap_or(self.last_leader)
    }
}

impl Partition {
    /// Whether the replica of this broker has the mark of a changed directory.
    pub(crate) fn has_replaced_directory(&self, broker: BrokerId) -> bool {
        self.directory(broker) == Some(directory::REPLACED)
    }
}

impl PartitionView<'_> {
    /// Whether the replica of this broker has the mark of a changed directory.
    pub(crate) fn has_replaced_directory(self, broker: BrokerId) -> bool {
        let position = self.replicas().iter().position(|replica| *replica == broker);
        position.is_some_and(|it| self.directories().get(it) == Some(&directory::REPLACED))
    }
}

/// Whether one of these directories of a partition or a record is the mark of a changed directory.
pub fn contains_replaced_directory(directories: &[Uuid]) -> bool {
    directories.contains(&directory::REPLACED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_leader_is_stored_before_the_deferred_one() {
        let [one, two] = [1, 2].map(BrokerId);
        for (list, deferred, kafkas) in [(&[two][..], None, two), (&[two, one], Some(one), one)] {
            let elr = LastKnownElr::from_list(list).unwrap();
            assert_eq!(elr, LastKnownElr { last_leader: two, deferred });
            assert_eq!((&elr.to_list()[..], elr.kafkas_last_leader()), (list, kafkas));
        }
        assert_eq!(LastKnownElr::from_list(&[]), None);
    }
}
