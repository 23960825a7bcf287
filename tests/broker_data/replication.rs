//! Partition logs: appends, truncation to the leader, acknowledgements with `acks=all`, and ISR expansion
//! (`ReplicaManager`, `Partition`). Each broker acts on the metadata that it has fetched, which may be old.

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use yakt::api::erase;
use yakt::ids::{BrokerId, Epoch, PartitionIndex, TopicId};
use yakt::image::{Image, Partition, PartitionView};

use super::cluster::{BROKERS, Cluster, TOPICS};
use super::requests::alter_partition_request;

pub(super) type PartitionKey = (TopicId, PartitionIndex);
/// The records of a replica: the leader epoch, and a number that no other record has.
pub(super) type PartitionLog = Vec<(Epoch, u32)>;

/// The number of records at the start of both logs.
pub(super) fn common_prefix_length(first_log: &PartitionLog, second_log: &PartitionLog) -> usize {
    // Logs that have the same record at one offset have the same records before it.
    (0..first_log.len().min(second_log.len()))
        .rfind(|offset| first_log[*offset] == second_log[*offset])
        .map_or(0, |offset| offset + 1)
}

pub(super) fn partition_key(partition: PartitionView<'_>) -> PartitionKey {
    (partition.topic().id(), partition.index())
}

impl Cluster {
    /// Every broker applies its metadata to its disk, and every leader gets one record for each partition.
    pub(super) fn run_replication_round(&mut self) {
        let serving_image = |index: usize| {
            let process = self.brokers[index]
                .running_process(self.now_ms)
                .filter(|process| process.is_serving)?;
            Some(process.image.clone())
        };
        let images: Vec<Option<Image>> = (0..BROKERS).map(serving_image).collect();
        for (index, image) in images.iter().enumerate() {
            image.iter().for_each(|image| self.apply_assignments(index, image));
        }
        for (index, image) in images.iter().enumerate() {
            let partitions = image.iter().flat_map(|image| image.partitions());
            for partition in
                partitions.filter(|partition| partition.leader() == Some(BrokerId(index as i32)))
            {
                self.run_leader_round(index, partition, &images);
            }
        }
    }

    /// Creates the logs of new replicas, and deletes those that were reassigned. The logs of a deleted topic stay until
    /// it is restored.
    pub(super) fn apply_assignments(&mut self, index: usize, image: &Image) {
        let broker = &mut self.brokers[index];
        let Some(process) =
            broker.process.as_mut().filter(|process| process.applied_offset < image.end_offset())
        else {
            return;
        };
        let (id, directory) = (broker.id, broker.disk.id);
        let is_removed = |key: &PartitionKey| {
            image
                .partition(key.0, key.1)
                .is_some_and(|partition| !partition.replicas().contains(&id))
        };
        broker.disk.logs.retain(|key, _| !is_removed(key));
        let mut topics = Vec::new();
        for partition in image.partitions_on_broker(id, Default::default()) {
            broker.disk.logs.entry(partition_key(partition)).or_default();
            let position = partition.replicas().iter().position(|replica| *replica == id);
            if position.is_some_and(|position| partition.directories()[position] != directory) {
                let partitions =
                    vec![PartitionData::default().with_partition_index(partition.index())];
                topics.push(
                    TopicData::default()
                        .with_topic_id(partition.topic().id())
                        .with_partitions(partitions),
                );
            }
        }
        if topics.is_empty() {
            process.applied_offset = image.end_offset();
        } else if broker.reaches_controller(self.now_ms) {
            let request = AssignReplicasToDirsRequest::default()
                .with_broker_id(id)
                .with_broker_epoch(self.broker_epoch(index))
                .with_directories(vec![
                    DirectoryData::default().with_id(directory).with_topics(topics),
                ]);
            self.send_request(erase(request), 0);
        }
    }

    /// One round of a broker that considers itself the leader. `images` has the metadata of each serving broker.
    fn run_leader_round(
        &mut self,
        leader: usize,
        partition: PartitionView<'_>,
        images: &[Option<Image>],
    ) {
        let (key, epoch) = (partition_key(partition), partition.leader_epoch());
        let is_in_epoch = |image: &Image| {
            image.partition(key.0, key.1).is_some_and(|partition| partition.leader_epoch() == epoch)
        };
        if is_in_epoch(&self.image) {
            self.check_leader(leader, key);
        }
        self.produced_count += 1;
        let mut log = self.brokers[leader].disk.logs.remove(&key).unwrap_or_default();
        log.push((epoch, self.produced_count));
        let mut caught_up = partition.replicas().to_vec();
        caught_up.retain(|replica| images[replica.0 as usize].as_ref().is_some_and(is_in_epoch));
        for follower in caught_up.iter().filter(|replica| replica.0 as usize != leader) {
            let copy = self.brokers[follower.0 as usize].disk.logs.entry(key).or_default();
            copy.truncate(common_prefix_length(copy, &log));
            copy.extend_from_slice(&log[copy.len()..]);
        }
        let isr = partition.isr();
        let min_isr = TOPICS
            .iter()
            .find(|topic| topic.0 == partition.topic().name())
            .map_or(1, |topic| topic.1.parse().unwrap());
        if isr.len() >= min_isr && isr.iter().all(|replica| caught_up.contains(replica)) {
            self.checks.acknowledge_records(key, &log);
        }
        self.brokers[leader].disk.logs.insert(key, log);
        caught_up.retain(|replica| !isr.contains(replica));
        if !caught_up.is_empty() && self.brokers[leader].reaches_controller(self.now_ms) {
            self.expand_isr(leader, &partition.to_owned(), caught_up);
        }
    }

    /// A leader that recovers from an unclean election first reports that it has recovered.
    fn expand_isr(
        &mut self,
        leader: usize,
        partition: &Partition,
        mut joining_replicas: Vec<BrokerId>,
    ) {
        joining_replicas.retain(|replica| {
            let registration = self.image.broker(*replica).filter(|broker| broker.is_active());
            registration.is_some_and(|broker| broker.epoch == self.broker_epoch(replica.0 as usize))
        });
        if partition.recovering {
            joining_replicas.clear();
        } else if joining_replicas.is_empty() {
            return;
        }
        let isr = [&partition.isr[..], &joining_replicas].concat();
        let request = alter_partition_request(
            &self.image,
            partition,
            isr,
            self.brokers[leader].id,
            self.broker_epoch(leader),
        );
        self.checks.is_leader_changing_isr = true;
        self.send_request(erase(request), 3);
        self.checks.is_leader_changing_isr = false;
    }

    fn broker_epoch(&self, index: usize) -> i64 {
        self.brokers[index].process.as_ref().and_then(|process| process.epoch).unwrap_or(-1)
    }
}
