//! Records that raise epochs and producer ids, for a quorum that continues from a copy of the log that may be older
//! than what brokers have seen.
//!
//! Brokers identify records by these values. A broker ignores what a leader says of a partition in an earlier epoch
//! than its own (`Partition.makeLeader`). A broker that restarts truncates acknowledged records of later epochs
//! (`LeaderEpochFileCache`), and its followers truncate theirs as well. A block of producer ids that is allocated twice
//! makes brokers confuse the records of two producers (4.3.1).

use crate::base::ids::Epoch;
use crate::image::Image;
use crate::records::{ProducerIdsRecord, Record};

/// More than the elections of one partition that a copy can lack.
const EPOCH_INCREMENT: Epoch = 1_000;
/// More than the producer ids that a copy can lack. The range is large enough for billions of such steps.
const PRODUCER_ID_INCREMENT: i64 = 1_000_000_000;

/// The records that raise all epochs and the next producer id.
pub fn raise_epochs(image: &Image) -> impl Iterator<Item = Record> + '_ {
    let partitions = image.snapshot_records().filter_map(|record| {
        let Record::Partition(mut partition) = record else { return None };
        partition.leader_epoch = partition.leader_epoch.saturating_add(EPOCH_INCREMENT);
        partition.partition_epoch = partition.partition_epoch.saturating_add(EPOCH_INCREMENT);
        Some(Record::Partition(partition))
    });
    let current_next_id = image.next_producer_id().unwrap_or(0);
    let next_producer_id = current_next_id.saturating_add(PRODUCER_ID_INCREMENT);
    partitions.chain([ProducerIdsRecord::without_broker(next_producer_id).into()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn epoch_bump_changes_only_epochs_and_producer_ids() {
        let mut fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2], &[2]]);
        let state = |fixture: &TestCluster, index| {
            let partition = fixture.image.partition(topic_id("a"), index).expect("it is there");
            partition.to_owned()
        };
        let states_before = [0, 1].map(|index| state(&fixture, index));
        let records: Vec<_> = raise_epochs(&fixture.image).collect();
        fixture.write_records(records);
        for (index, state_before) in (0..).zip(states_before) {
            let mut state_after = state(&fixture, index);
            assert_eq!(state_after.leader_epoch, state_before.leader_epoch + 1_000);
            assert_eq!(state_after.partition_epoch, state_before.partition_epoch + 1_000);
            (state_after.leader_epoch, state_after.partition_epoch) =
                (state_before.leader_epoch, state_before.partition_epoch);
            assert_eq!(state_after, state_before);
        }
        assert_eq!(fixture.image.next_producer_id(), Some(1_000_000_000));
    }
}
