//! Reassignments: moving a partition to other replicas without reducing the number of copies meanwhile.
//!
//! A reassignment first adds the new replicas, then waits until they are in the ISR, then removes the old
//! ones. Its state is three lists of the partition: `replicas` (all current ones), `adding` and `removing`.
//! Every change of a partition can complete it (`PartitionReassignmentReplicas`,
//! `PartitionReassignmentRevert`, 4.3.1).
//!
//! A reassignment can be replaced before it completes. Then `adding` contains the replicas that did not exist
//! before the first reassignment, so that cancelling restores the original ones. `removing` contains the
//! replicas that are not in the last target. A replica that an earlier target added is in both. Kafka
//! differs: it compares with the current replicas, and keeps an old list if the new one is empty. There, a
//! replaced reassignment that is cancelled can keep unwanted replicas, remove original ones, or never end.

use crate::base::ids::BrokerId;
use crate::image::{Partition, PartitionView, TopicView};

/// The lists at the start of a reassignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignmentStart {
    /// The target in its own order, followed by the replicas to remove.
    pub replicas: Vec<BrokerId>,
    /// Replicas that did not exist before the first reassignment, ascending.
    pub adding: Vec<BrokerId>,
    /// Replicas that are not in the target, ascending.
    pub removing: Vec<BrokerId>,
}

/// The result of a completed or cancelled reassignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignmentEnd {
    /// The replicas.
    pub replicas: Vec<BrokerId>,
    /// The ISR.
    pub isr: Vec<BrokerId>,
    /// Whether no member of the ISR remained, so that the first replica replaces it. Records may be lost, so
    /// this is allowed only where unclean elections are.
    pub unclean: bool,
}

/// The lists for a reassignment from `current_replicas` to `target`. `current_replicas` includes replicas that an unfinished
/// reassignment is `adding`.
pub fn start(
    current_replicas: &[BrokerId],
    adding: &[BrokerId],
    target: &[BrokerId],
) -> ReassignmentStart {
    let original = list_difference(current_replicas, adding);
    let removing = sorted_difference(current_replicas, target);
    let replicas: Vec<BrokerId> = target.iter().chain(&removing).copied().collect();
    ReassignmentStart { adding: sorted_difference(&replicas, &original), replicas, removing }
}

/// The replicas after the current reassignment, if any, has ended.
pub fn target_replicas(partition: PartitionView<'_>) -> Vec<BrokerId> {
    list_difference(&partition.replicas(), partition.removing())
}

/// The replication factor that new partitions of this topic get: that of its first partition after its reassignment. Kafka
/// counts the replicas that are being removed too (`ReplicationControlManager.createPartitions`, 4.4.0).
pub(crate) fn target_factor(topic: TopicView<'_>) -> Option<usize> {
    topic.partitions().next().map(|partition| target_replicas(partition).len())
}

/// The number of replicas after the current reassignment, if any, has ended
/// (`ReplicationControlManager.validatePartitionReplicationFactorUnchanged`, 4.3.1).
pub(crate) fn target_size(partition: &Partition) -> usize {
    list_difference(&partition.replicas, &partition.removing).len()
}

/// The end of a reassignment with these lists, if the ISR allows it: all new replicas are in the ISR, and at
/// least one replica stays. If the number of replicas decreases, all that stay must be in the ISR.
pub fn complete(
    replicas: &[BrokerId],
    adding: &[BrokerId],
    removing: &[BrokerId],
    isr: &[BrokerId],
) -> Option<ReassignmentEnd> {
    if adding.is_empty() && removing.is_empty() {
        return None;
    }
    let isr = list_difference(isr, removing);
    let replicas = list_difference(replicas, removing);
    if !removing.is_empty() && (isr.is_empty() || replicas.is_empty()) {
        return None;
    }
    let in_isr = |list: &[BrokerId]| list.iter().all(|replica| isr.contains(replica));
    // Replicas that an earlier target added and the last one does not contain are removed too.
    if !in_isr(&list_difference(adding, removing))
        || (adding.len() < removing.len() && !in_isr(&replicas))
    {
        return None;
    }
    Some(ReassignmentEnd { replicas, isr, unclean: false })
}

/// The result of cancelling a reassignment: the replicas without those that it was adding. `None` if it was
/// adding all of them, which no valid log contains.
pub fn cancel(partition: &Partition) -> Option<ReassignmentEnd> {
    let replicas = list_difference(&partition.replicas, &partition.adding);
    let isr = list_difference(&partition.isr, &partition.adding);
    if isr.is_empty() {
        let first_replica = *replicas.first()?;
        return Some(ReassignmentEnd { replicas, isr: vec![first_replica], unclean: true });
    }
    Some(ReassignmentEnd { replicas, isr, unclean: false })
}

/// `list` without the elements of `excluded_brokers`, in its own order.
pub fn list_difference(list: &[BrokerId], excluded_brokers: &[BrokerId]) -> Vec<BrokerId> {
    list.iter().filter(|replica| !excluded_brokers.contains(replica)).copied().collect()
}

fn sorted_difference(list: &[BrokerId], excluded_brokers: &[BrokerId]) -> Vec<BrokerId> {
    let mut difference = list_difference(list, excluded_brokers);
    difference.sort_unstable();
    difference.dedup();
    difference
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::PartitionRecord;

    fn broker_ids(list: &[i32]) -> Vec<BrokerId> {
        list.iter().copied().map(BrokerId).collect()
    }

    #[test]
    fn start_matches_kafka_replica_lists() {
        #[track_caller]
        fn assert_reassignment_start(
            (current, adding): (&[i32], &[i32]),
            target: &[i32],
            replicas: &[i32],
            add: &[i32],
            remove: &[i32],
        ) {
            let expected = ReassignmentStart {
                replicas: broker_ids(replicas),
                adding: broker_ids(add),
                removing: broker_ids(remove),
            };
            assert_eq!(
                start(&broker_ids(current), &broker_ids(adding), &broker_ids(target)),
                expected
            );
        }
        let idle_partition: (&[i32], &[i32]) = (&[14, 12], &[]);
        assert_reassignment_start(
            idle_partition,
            &[13, 11],
            &[13, 11, 12, 14],
            &[11, 13],
            &[12, 14],
        );
        assert_reassignment_start(idle_partition, &[12, 14], &[12, 14], &[], &[]);
        // Replacing an unfinished reassignment from [24, 22]: to one old and one new replica, to the same
        // target again, back, and to other replicas.
        let moving_partition: (&[i32], &[i32]) = (&[23, 21, 22, 24], &[21, 23]);
        assert_reassignment_start(
            moving_partition,
            &[21, 24],
            &[21, 24, 22, 23],
            &[21, 23],
            &[22, 23],
        );
        assert_reassignment_start(
            moving_partition,
            &[23, 21],
            &[23, 21, 22, 24],
            &[21, 23],
            &[22, 24],
        );
        assert_reassignment_start(
            moving_partition,
            &[24, 22],
            &[24, 22, 21, 23],
            &[21, 23],
            &[21, 23],
        );
        assert_reassignment_start(
            moving_partition,
            &[25, 26],
            &[25, 26, 21, 22, 23, 24],
            &[21, 23, 25, 26],
            &[21, 22, 23, 24],
        );
    }

    #[test]
    fn reassignment_completes_when_new_replicas_are_in_sync() {
        #[track_caller]
        fn assert_completion(
            replicas: &[i32],
            add: &[i32],
            remove: &[i32],
            isr: &[i32],
            end: Option<&[i32]>,
        ) {
            let actual = complete(
                &broker_ids(replicas),
                &broker_ids(add),
                &broker_ids(remove),
                &broker_ids(isr),
            );
            assert_eq!(actual.map(|end| end.replicas), end.map(broker_ids));
        }
        assert_completion(&[1, 2], &[], &[], &[1, 2], None);
        assert_completion(&[3, 4, 1, 2], &[3, 4], &[1, 2], &[1, 2, 3], None);
        assert_completion(&[3, 4, 1, 2], &[3, 4], &[1, 2], &[1, 2, 3, 4], Some(&[3, 4]));
        assert_completion(&[3, 1, 2], &[3], &[1], &[1], None);
        assert_completion(&[1, 2, 3], &[3], &[], &[1, 3], Some(&[1, 2, 3]));
        // The number of replicas decreases, so all that stay must be in sync.
        assert_completion(&[1, 2, 3], &[], &[3], &[1, 3], None);
        assert_completion(&[1, 2, 3], &[], &[3], &[1, 2], Some(&[1, 2]));
        assert_completion(&[1, 2], &[], &[1, 2], &[1], None);
        // An earlier target added 23, so the reassignment does not wait for it.
        let replicas = &[21, 24, 22, 23];
        let add = &[21, 23];
        let remove = &[22, 23];
        assert_completion(replicas, add, remove, &[24, 22], None);
        assert_completion(replicas, add, remove, &[24, 22, 21], Some(&[21, 24]));
    }

    #[test]
    fn cancel_drops_adding_replicas() {
        #[track_caller]
        fn assert_cancellation(
            replicas: &[i32],
            add: &[i32],
            isr: &[i32],
            end: Option<(&[i32], &[i32], bool)>,
        ) {
            let record = PartitionRecord {
                partition_id: 0,
                replicas: broker_ids(replicas),
                adding_replicas: broker_ids(add),
                isr: broker_ids(isr),
                ..PartitionRecord::default()
            };
            let partition = Partition::from_record(&record).unwrap();
            let expected = end.map(|(replicas, isr, is_unclean)| ReassignmentEnd {
                replicas: broker_ids(replicas),
                isr: broker_ids(isr),
                unclean: is_unclean,
            });
            assert_eq!(cancel(&partition), expected);
        }
        assert_cancellation(
            &[13, 11, 12, 14],
            &[11, 13],
            &[14, 12],
            Some((&[12, 14], &[14, 12], false)),
        );
        assert_cancellation(&[3, 1], &[3], &[3], Some((&[1], &[1], true)));
        assert_cancellation(&[3], &[3], &[3], None);
    }
}
