//! What producers, DeleteRecords and retention do, and what has happened to each record.

use std::collections::BTreeMap;

use yakt_core::base::ids::Epoch;

use super::cluster::{BROKERS, Cluster};
use super::partition_log::LogRecord;
use super::replication::{PartitionKey, partition_key};

/// A producer that pauses begins or ends a pause in one of this many rounds, and at half of the changes of the leader.
const ROUNDS_PER_PAUSE: usize = 10;

#[derive(Default)]
pub(super) struct Clients {
    /// Whether producers pause at random times.
    pub(super) has_pauses: bool,
    /// The retention time, if it is short enough to matter.
    pub(super) retention_ms: Option<i64>,
    /// For each partition, the leader epoch that its producer knows, and whether it pauses.
    producers: BTreeMap<PartitionKey, (Epoch, bool)>,
    /// By the id of the record.
    histories: Vec<RecordHistory>,
    /// The records that were produced until then have expired.
    expired_until_ms: i64,
    /// The DeleteRecords requests without a response: the broker that has got each, and the new log start offset.
    pending_deletions: BTreeMap<PartitionKey, (usize, usize)>,
}

#[derive(Clone, Copy, Default)]
struct RecordHistory {
    produced_at_ms: i64,
    /// The leader epoch in which it was first acknowledged with `acks=all`.
    acknowledged_in: Option<Epoch>,
    /// Whether retention or DeleteRecords has deleted it on some replica.
    is_deleted: bool,
    /// Whether a DeleteRecords for it has succeeded.
    is_purged: bool,
}

impl Clients {
    /// A record of an earlier epoch is acknowledged to an idempotent producer that sends it again.
    pub(super) fn acknowledge(&mut self, records: &[LogRecord], epoch: Epoch) {
        for record in records {
            self.histories[record.id].acknowledged_in.get_or_insert(epoch);
        }
    }

    pub(super) fn acknowledged_in(&self, record: &LogRecord) -> Option<Epoch> {
        self.histories[record.id].acknowledged_in
    }

    /// Whether the record is acknowledged, and not deleted.
    pub(super) fn must_keep(&self, record: &LogRecord) -> bool {
        self.acknowledged_in(record).is_some() && !self.histories[record.id].is_deleted
    }

    pub(super) fn is_deleted(&self, record: &LogRecord) -> bool {
        self.histories[record.id].is_deleted
    }

    pub(super) fn is_purged(&self, record: &LogRecord) -> bool {
        self.histories[record.id].is_purged
    }

    fn note_deleted(&mut self, records: &[LogRecord]) {
        records.iter().for_each(|record| self.histories[record.id].is_deleted = true);
    }
}

impl Cluster {
    /// The record that the leader of this partition gets in this round, if any.
    pub(super) fn produce(&mut self, key: PartitionKey, epoch: Epoch) -> Option<LogRecord> {
        let clients = &mut self.clients;
        if clients.has_pauses {
            let (known_epoch, is_idle) = clients.producers.entry(key).or_insert((epoch, false));
            let rounds =
                if std::mem::replace(known_epoch, epoch) == epoch { ROUNDS_PER_PAUSE } else { 2 };
            *is_idle ^= self.random.below(rounds) == 0;
            if *is_idle {
                return None;
            }
        }
        clients
            .histories
            .push(RecordHistory { produced_at_ms: self.now_ms, ..RecordHistory::default() });
        Some(LogRecord { epoch, id: clients.histories.len() - 1, appended_at_ms: self.now_ms })
    }

    /// Each leader deletes all or half of its committed records.
    pub(super) fn delete_records(&mut self) {
        let divisor = 1 + self.random.below(2);
        for partition in self.image.partitions() {
            let leader = partition.leader().map(|leader| &mut self.brokers[leader.0 as usize]);
            let leader = leader.filter(|leader| leader.running_process(self.now_ms).is_some());
            if let Some(log) =
                leader.and_then(|it| it.disk.online_log_mut(partition_key(partition)))
            {
                log.advance_start_offset(log.high_watermark / divisor);
                self.clients.note_deleted(&log.records[..log.start_offset]);
                let deletion = partition.leader().map(|id| (id.0 as usize, log.start_offset));
                self.clients
                    .pending_deletions
                    .extend(deletion.map(|it| (partition_key(partition), it)));
            }
        }
    }

    /// A leader responds to DeleteRecords when all replicas that are unfenced in its metadata have deleted the records.
    pub(super) fn complete_deletions(&mut self) {
        let Clients { pending_deletions, histories, .. } = &mut self.clients;
        pending_deletions.retain(|key, (index, offset)| {
            let leader = &self.brokers[*index];
            let Some(image) = leader.process.as_ref().map(|it| &it.image) else { return false };
            let partition =
                image.partition(key.0, key.1).filter(|it| it.leader() == Some(leader.id));
            let Some((partition, log)) = partition.zip(leader.disk.online_log(*key)) else {
                return false;
            };
            let is_complete = partition.replicas().iter().all(|id| {
                let log = self.brokers[id.0 as usize].disk.logs.get(key);
                image.broker(*id).is_none_or(|it| it.fenced)
                    || log.is_some_and(|it| it.start_offset >= *offset)
            });
            for record in log.records.iter().take(*offset).filter(|_| is_complete) {
                histories[record.id].is_purged = true;
            }
            !is_complete
        });
    }

    /// All records reach the retention time. A broker that does not run deletes them at its next check.
    pub(super) fn expire_records(&mut self) {
        self.clients.expired_until_ms = self.now_ms;
        (0..BROKERS).for_each(|index| self.apply_retention(index));
    }

    pub(super) fn apply_retention(&mut self, index: usize) {
        let broker = &mut self.brokers[index];
        let retained_ms = self.clients.retention_ms.unwrap_or(self.now_ms);
        let expired_until_ms = self.clients.expired_until_ms.max(self.now_ms - retained_ms);
        if expired_until_ms == 0 || broker.running_process(self.now_ms).is_none() {
            return;
        }
        for log in broker.disk.online_logs_mut() {
            let is_expired =
                |it: &LogRecord| self.clients.histories[it.id].produced_at_ms <= expired_until_ms;
            let expired_count = log.records.partition_point(is_expired);
            log.delete_segments(expired_count);
            self.clients.note_deleted(&log.records[..log.start_offset.min(expired_count)]);
        }
    }
}
