//! What serving brokers do in each round: appends, fetches of followers, the high watermark, acknowledgements with `acks=all`,
//! changes of the ISR, and checkpoints (`ReplicaManager`, `Partition`). Each broker acts on the metadata that it has
//! fetched, which may be old.

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use yakt_core::api::erase;
use yakt_core::base::ids::{BrokerId, PartitionIndex, TopicId};
use yakt_core::image::{Image, PartitionView};

use super::cluster::{BROKERS, Cluster, ROUND_MS};
use super::leadership::{Leadership, alter_partition_request};
use super::partition_log::PartitionLog;
use super::topics::TopicSpec;

/// Kafka's defaults: `replica.high.watermark.checkpoint.interval.ms`,
/// `log.flush.start.offset.checkpoint.interval.ms`, `log.retention.check.interval.ms` and `log.initial.task.delay.ms`.
const HIGH_WATERMARK_CHECKPOINT_MS: i64 = 5_000;
const START_OFFSET_CHECKPOINT_MS: i64 = 60_000;
const RETENTION_CHECK_MS: i64 = 300_000;
const INITIAL_TASK_DELAY_MS: i64 = 30_000;
/// With a short retention time, brokers check it this often.
const FREQUENT_RETENTION_CHECK_MS: i64 = 4_000;

pub(crate) type PartitionKey = (TopicId, PartitionIndex);

pub(crate) fn partition_key(partition: PartitionView<'_>) -> PartitionKey {
    (partition.topic_id(), partition.index())
}

impl Cluster {
    /// Every broker applies its metadata to its disk, and every leader gets a record for each partition that is not idle.
    pub(super) fn run_replication_round(&mut self) {
        let serving_image = |index: usize| {
            let process = self.brokers[index]
                .running_process(self.now_ms)
                .filter(|process| process.is_serving)?;
            Some(process.image.clone())
        };
        let images: Vec<Option<Image>> = (0..BROKERS).map(serving_image).collect();
        for (index, image) in images.iter().enumerate() {
            if let Some(image) = image {
                self.apply_assignments(index, image);
                self.run_log_tasks(index);
            }
        }
        for (index, image) in images.iter().enumerate() {
            let id = BrokerId(index as i32);
            let image = image.iter().filter(|image| image.leader_count(id) > 0);
            let partitions = image.flat_map(|image| image.partitions());
            for partition in partitions.filter(|partition| partition.leader() == Some(id)) {
                self.run_leader_round(index, partition, &images);
            }
        }
        self.complete_deletions();
    }

    /// Makes the disk follow this metadata. The logs of a deleted topic stay until it is restored.
    pub(super) fn apply_assignments(&mut self, index: usize, image: &Image) {
        let broker = &mut self.brokers[index];
        let Some(process) =
            broker.process.as_mut().filter(|process| process.applied_offset < image.end_offset())
        else {
            return;
        };
        let id = broker.id;
        let directories = broker.disk.follow_assignments(id, image);
        if directories.is_empty() {
            process.applied_offset = image.end_offset();
        } else if broker.reaches_controller(self.now_ms) {
            let request = AssignReplicasToDirsRequest::default()
                .with_broker_id(id)
                .with_broker_epoch(self.broker_epoch(index))
                .with_directories(directories);
            self.send_request(erase(request), 0);
        }
    }

    /// The periodic tasks of a process: checkpoints and retention.
    fn run_log_tasks(&mut self, index: usize) {
        let broker = &mut self.brokers[index];
        let Some(process) = &broker.process else { return };
        let (age_ms, is_first_process) =
            (self.now_ms - process.started_at_ms, process.started_at_ms == 0);
        let is_due = |delay_ms, interval_ms| {
            age_ms >= delay_ms && (age_ms - delay_ms) % interval_ms < ROUND_MS
        };
        if is_due(0, HIGH_WATERMARK_CHECKPOINT_MS) {
            broker.disk.online_logs_mut().for_each(PartitionLog::checkpoint_high_watermark);
        }
        if is_due(INITIAL_TASK_DELAY_MS, START_OFFSET_CHECKPOINT_MS) {
            broker.disk.online_logs_mut().for_each(PartitionLog::checkpoint_start_offset);
        }
        // The first processes have run before the schedule begins.
        let delay_ms = if is_first_process { 0 } else { INITIAL_TASK_DELAY_MS };
        if is_due(
            delay_ms,
            self.clients.retention_ms.map_or(RETENTION_CHECK_MS, |_| FREQUENT_RETENTION_CHECK_MS),
        ) {
            self.apply_retention(index);
        }
    }

    /// One round of a broker that considers itself the leader. `images` has the metadata of each serving broker.
    fn run_leader_round(
        &mut self,
        leader: usize,
        view: PartitionView<'_>,
        images: &[Option<Image>],
    ) {
        let (key, epoch) = (partition_key(view), view.leader_epoch());
        let is_in_epoch = |image: &Image| {
            image.partition(key.0, key.1).is_some_and(|partition| partition.leader_epoch() == epoch)
        };
        if self.brokers[leader].disk.online_log(key).is_none() {
            return;
        }
        if is_in_epoch(&self.image) {
            self.check_leader(leader, key);
        }
        let broker = &mut self.brokers[leader];
        let mut log = std::mem::take(broker.disk.logs.get_mut(&key).expect("the log is online"));
        let earlier = broker.leaderships.remove(&key);
        let mut leadership = Leadership::resume(earlier, view, &mut log, BROKERS, self.now_ms);
        if let Some(record) = self.produce(key, epoch) {
            log.append(record);
        }
        for replica in leadership.partition.replicas.clone() {
            let index = replica.0 as usize;
            if index == leader {
                leadership.note_fetch(replica, &log, 0, self.now_ms);
            } else if images[index].as_ref().is_some_and(is_in_epoch)
                && self.brokers[leader].cut_off_until_ms <= self.now_ms
            {
                self.run_follower(index, key, &log, &mut leadership);
            }
        }
        if let Some(offsets) =
            leadership.acknowledge(&mut log, TopicSpec::of(view).min_isr, self.now_ms)
        {
            self.checks.acknowledge_records(&leadership.partition, &log.records[..offsets.end]);
            self.clients.acknowledge(&log.records[offsets], epoch);
        }
        if self.brokers[leader].reaches_controller(self.now_ms) {
            self.change_isr(leader, &mut leadership, &log);
        }
        self.brokers[leader].disk.logs.insert(key, log);
        self.brokers[leader].leaderships.insert(key, leadership);
    }

    fn run_follower(
        &mut self,
        index: usize,
        key: PartitionKey,
        leader_log: &PartitionLog,
        leadership: &mut Leadership,
    ) {
        let (broker, now_ms) = (&mut self.brokers[index], self.now_ms);
        let lag_ms = if broker.lags_until_ms > now_ms { broker.lag_ms } else { 0 };
        let is_connected = broker.cut_off_until_ms <= now_ms;
        let Some(log) = broker.disk.online_log_mut(key).filter(|_| is_connected) else { return };
        log.fetch_from(leader_log, now_ms - lag_ms, now_ms);
        let is_caught_up = log.end_offset() == leader_log.end_offset();
        leadership.note_fetch(broker.id, log, if is_caught_up { 0 } else { lag_ms }, now_ms);
    }

    fn change_isr(&mut self, leader: usize, leadership: &mut Leadership, log: &PartitionLog) {
        let partition = &leadership.partition;
        let is_eligible = |replica: &BrokerId| {
            let registration = self.image.broker(*replica).filter(|broker| broker.is_active());
            registration.is_some_and(|broker| broker.epoch == self.broker_epoch(replica.0 as usize))
        };
        let Some(isr) = leadership.wanted_isr(log, is_eligible, self.now_ms) else { return };
        let (id, epoch) = (self.brokers[leader].id, self.broker_epoch(leader));
        let request = alter_partition_request(&self.image, partition, isr, id, epoch);
        self.checks.is_leader_changing_isr = true;
        self.send_request(erase(request), 3);
        self.checks.is_leader_changing_isr = false;
        let current = self.image.partition(partition.topic_id, partition.index);
        if let Some(current) = current.filter(|it| it.leader_epoch() == partition.leader_epoch) {
            leadership.partition = current.to_owned();
        }
    }

    fn broker_epoch(&self, index: usize) -> i64 {
        let broker = &self.brokers[index];
        let epoch = broker.process.as_ref().and_then(|process| process.epoch);
        epoch.or_else(|| Some(self.image.broker(broker.id)?.epoch)).unwrap_or(-1)
    }
}
