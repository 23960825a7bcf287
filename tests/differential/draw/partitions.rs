//! AlterPartition, ElectLeaders, AssignReplicasToDirs, reassignments.

use std::collections::BTreeSet;

use anyhow::Result;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BrokerId, ElectLeadersRequest, ListPartitionReassignmentsRequest,
    assign_replicas_to_dirs_request as dirs,
};
use uuid::Uuid;
use yakt::ids::NO_BROKER;

use super::{Generator, topic_name};
use crate::encoded_request::EncodedRequest;

/// AlterPartition, as the leader of a partition sends it.
pub(crate) fn alter(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut topics: Vec<TopicData> = generator.several(alter_partition_topic);
    let leader = topics.first().and_then(|topic| {
        let index = topic.partitions.first()?.partition_index;
        generator.image.partition(topic.topic_id, index)?.leader()
    });
    let sender =
        if generator.chance(90) { leader.unwrap_or(BrokerId(1)) } else { generator.broker() };
    let version = generator.version::<AlterPartitionRequest>();
    for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if version < 3 {
            let with_epochs = std::mem::take(&mut partition.new_isr_with_epochs);
            partition.new_isr = with_epochs.iter().map(|member| member.broker_id).collect();
        }
    }
    let request = AlterPartitionRequest::default()
        .with_broker_id(sender)
        .with_broker_epoch(generator.epoch_of(sender))
        .with_topics(topics);
    EncodedRequest::new(&request, version)
}

fn alter_partition_topic(generator: &mut Generator<'_>) -> TopicData {
    let Some(view) = generator.partition() else {
        return TopicData::default().with_topic_id(Uuid::from_u128(1_000));
    };
    let (topic_id, index) = (view.topic_id(), view.index());
    let (leader_epoch, partition_epoch) = (view.leader_epoch(), view.partition_epoch());
    let (replicas, recovering) = (view.replicas().to_vec(), view.recovering());
    let mut isr: Vec<BrokerId> = replicas.into_iter().filter(|_| generator.chance(75)).collect();
    if generator.chance(5) {
        isr.push(generator.broker());
    }
    let isr = isr.into_iter().map(|id| {
        let epoch = if generator.chance(10) { -1 } else { generator.epoch_of(id) };
        BrokerState::default().with_broker_id(id).with_broker_epoch(epoch)
    });
    let isr: Vec<BrokerState> = isr.collect();
    let epoch_delta = |generator: &mut Generator<'_>| {
        if generator.chance(4) { generator.one_of(&[-1, 1]) } else { 0 }
    };
    let partition = PartitionData::default()
        .with_partition_index(if generator.chance(3) { 100 } else { index })
        .with_leader_epoch(leader_epoch + epoch_delta(generator))
        .with_partition_epoch(partition_epoch + epoch_delta(generator))
        .with_new_isr_with_epochs(isr)
        .with_leader_recovery_state(i8::from(if generator.chance(10) {
            !recovering
        } else {
            recovering && generator.chance(50)
        }));
    TopicData::default()
        .with_topic_id(if generator.chance(3) {
            generator.one_of(&[Uuid::nil(), Uuid::from_u128(1_000)])
        } else {
            topic_id
        })
        .with_partitions(vec![partition])
}

/// ElectLeaders.
pub(crate) fn elect(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let partitions =
        if generator.chance(10) { None } else { Some(generator.several(election_topic)) };
    let kind = if generator.chance(5) {
        generator.one_of(&[2, -1, 127])
    } else {
        generator.one_of(&[0, 1])
    };
    let request = ElectLeadersRequest::default()
        .with_election_type(kind)
        .with_topic_partitions(partitions)
        .with_timeout_ms(generator.timeout_ms());
    let version = generator.version::<ElectLeadersRequest>();
    EncodedRequest::new(&request, version)
}

fn election_topic(generator: &mut Generator<'_>) -> TopicPartitions {
    TopicPartitions::default()
        .with_topic(topic_name(generator.topic_name()))
        .with_partitions(generator.several(Generator::partition_index))
}

/// AssignReplicasToDirs.
pub(crate) fn assign_directories(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let broker = generator.partition().and_then(|partition| partition.replicas().first().copied());
    let broker =
        if generator.chance(85) { broker.unwrap_or(NO_BROKER) } else { generator.broker() };
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(broker)
        .with_broker_epoch(generator.epoch_of(broker))
        .with_directories(generator.several(|generator| directory(generator, broker)));
    let version = generator.version::<AssignReplicasToDirsRequest>();
    EncodedRequest::new(&request, version)
}

fn directory(generator: &mut Generator<'_>, broker: BrokerId) -> dirs::DirectoryData {
    let mut log_dirs = generator
        .image
        .broker(broker)
        .map(|registration| registration.log_dirs.clone())
        .unwrap_or_default();
    log_dirs.push(generator.uuid());
    let id = if generator.chance(6) {
        Uuid::from_u128(generator.below(3) as u128)
    } else {
        generator.one_of(&log_dirs)
    };
    dirs::DirectoryData::default().with_id(id).with_topics(generator.several(|generator| {
        let existing =
            generator.partition().map(|partition| (partition.topic_id(), partition.index()));
        let (id, index) = existing.unwrap_or_default();
        let id = if generator.chance(4) { generator.uuid() } else { id };
        let index = if generator.chance(4) { 100 } else { index };
        let partition = dirs::PartitionData::default().with_partition_index(index);
        dirs::TopicData::default().with_topic_id(id).with_partitions(vec![partition])
    }))
}

/// AlterPartitionReassignments.
pub(crate) fn reassign(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut topics = generator.several(|generator| {
        let name = generator.topic_name();
        let partitions = generator.several(|generator| {
            let index = generator.partition_index();
            let count = generator.one_of(&[1, 2, 3, 3, 4]);
            let replicas = generator.maybe_invalid_replicas(count);
            // Over an ongoing one Kafka leaves the lists of the old one: see the epilogue.
            let ongoing =
                generator.image.topic_by_name(&name).and_then(|topic| topic.partition(index));
            let ongoing = ongoing.is_some_and(|partition| partition.is_reassigning());
            ReassignablePartition::default()
                .with_partition_index(index)
                .with_replicas((!ongoing && generator.chance(75)).then_some(replicas))
        });
        ReassignableTopic::default().with_name(topic_name(name)).with_partitions(partitions)
    });
    // Of one that is named twice Kafka writes records that do not fit together.
    let mut seen = BTreeSet::new();
    for topic in &mut topics {
        topic
            .partitions
            .retain(|partition| seen.insert((topic.name.clone(), partition.partition_index)));
    }
    let version = generator.version::<AlterPartitionReassignmentsRequest>();
    let request = AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(generator.timeout_ms())
        .with_allow_replication_factor_change(version < 1 || generator.chance(80))
        .with_topics(topics);
    EncodedRequest::new(&request, version)
}

/// ListPartitionReassignments.
pub(crate) fn list_reassignments(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let topics = generator.several(|generator| {
        ListPartitionReassignmentsTopics::default()
            .with_name(topic_name(generator.topic_name()))
            .with_partition_indexes(generator.several(Generator::partition_index))
    });
    let request = ListPartitionReassignmentsRequest::default()
        .with_topics(generator.chance(50).then_some(topics));
    EncodedRequest::new(&request, 0)
}
