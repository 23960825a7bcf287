//! The records that leaders have acknowledged with `acks=all`, and the check `lost records`: each later leader has them.
//!
//! Kafka guarantees that while fewer than `min.insync.replicas` replicas shut down uncleanly (KIP-966). So a loss is only counted if
//! that many have crashed during the run, and one has lost data. `tests/sim/broker_data` judges those cases.

use std::collections::{BTreeMap, BTreeSet};

use crate::broker_data_sim::partition_log::{LogRecord, common_prefix_length};
use crate::broker_data_sim::replication::{PartitionKey, partition_key};
use yakt_core::base::ids::{BrokerId, Epoch};
use yakt_core::image::PartitionView;

#[derive(Default)]
pub(super) struct AcknowledgedRecords {
    /// The brokers that have started after an unclean shutdown.
    pub(super) crashed_brokers: BTreeSet<BrokerId>,
    /// The brokers that have lost a disk, or unflushed data.
    pub(super) damaged_brokers: BTreeSet<BrokerId>,
    pub(super) acknowledged_count: usize,
    pub(super) lost_count: usize,
    produced_count: usize,
    partitions: BTreeMap<PartitionKey, AcknowledgedLog>,
}

#[derive(Default)]
struct AcknowledgedLog {
    records: Vec<LogRecord>,
    /// The newest epoch in which a broker has led.
    leader_epoch: Epoch,
    /// All brokers that have had a replica.
    replicas: BTreeSet<BrokerId>,
}

impl AcknowledgedRecords {
    pub(super) fn produce(&mut self, epoch: Epoch, now_ms: i64) -> LogRecord {
        self.produced_count += 1;
        LogRecord { epoch, id: self.produced_count, appended_at_ms: now_ms }
    }

    /// Checks the log of a broker that considers itself the leader, and that acknowledges the records before `end`.
    pub(super) fn check_leader(
        &mut self,
        view: PartitionView<'_>,
        min_isr: usize,
        log: &[LogRecord],
        end: usize,
    ) -> Result<(), String> {
        let known = self.partitions.entry(partition_key(view)).or_default();
        known.replicas.extend(view.replicas().iter());
        known.leader_epoch = known.leader_epoch.max(view.leader_epoch());
        let kept_count = common_prefix_length(&known.records, log);
        let missing_count = known.records.len() - kept_count;
        // A former leader may lack records, as long as it acknowledges no others in their place.
        if missing_count > 0 && (view.leader_epoch() == known.leader_epoch || end > kept_count) {
            if known.replicas.is_disjoint(&self.damaged_brokers)
                || known.replicas.intersection(&self.crashed_brokers).count() < min_isr
            {
                let (topic, index, epoch) = (view.topic_name(), view.index(), view.leader_epoch());
                return Err(format!(
                    "leads {topic}-{index} in epoch {epoch} without {missing_count} acknowledged records"
                ));
            }
            self.lost_count += missing_count;
            known.records.truncate(kept_count);
        }
        let new_records = log.get(known.records.len()..end).unwrap_or_default();
        self.acknowledged_count += new_records.len();
        known.records.extend_from_slice(new_records);
        Ok(())
    }
}
