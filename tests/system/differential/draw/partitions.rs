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
use yakt_core::base::ids::NO_BROKER;

use super::{Generator, to_topic_name};
use crate::encoded_request::EncodedRequest;

/// AlterPartition, as the leader of a partition sends it.
pub(crate) fn draw_alter_partition(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut topics: Vec<TopicData> = generator.pick_several(alter_partition_topic);
    let leader = topics.first().and_then(|topic| {
        let index = topic.partitions.first()?.partition_index;
        generator.image.partition(topic.topic_id, index)?.leader()
    });
    let sender = if generator.percent_chance(90) {
        leader.unwrap_or(BrokerId(1))
    } else {
        generator.random_broker()
    };
    let version = generator.random_version::<AlterPartitionRequest>();
    for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if version < 3 {
            let with_epochs = std::mem::take(&mut partition.new_isr_with_epochs);
            partition.new_isr = with_epochs.iter().map(|member| member.broker_id).collect();
        }
    }
    let request = AlterPartitionRequest::default()
        .with_broker_id(sender)
        .with_broker_epoch(generator.draw_broker_epoch(sender))
        .with_topics(topics);
    EncodedRequest::new(&request, version)
}

fn alter_partition_topic(generator: &mut Generator<'_>) -> TopicData {
    let Some(view) = generator.existing_partition() else {
        return TopicData::default().with_topic_id(Uuid::from_u128(1_000));
    };
    let (topic_id, index) = (view.topic_id(), view.index());
    let (leader_epoch, partition_epoch) = (view.leader_epoch(), view.partition_epoch());
    let (replicas, is_recovering) = (view.replicas().to_vec(), view.recovering());
    let mut isr: Vec<BrokerId> =
        replicas.into_iter().filter(|_| generator.percent_chance(75)).collect();
    if generator.percent_chance(5) {
        isr.push(generator.random_broker());
    }
    let isr = isr.into_iter().map(|id| {
        let epoch = if generator.percent_chance(10) { -1 } else { generator.draw_broker_epoch(id) };
        BrokerState::default().with_broker_id(id).with_broker_epoch(epoch)
    });
    let isr: Vec<BrokerState> = isr.collect();
    let epoch_delta = |generator: &mut Generator<'_>| {
        if generator.percent_chance(4) { generator.pick_one(&[-1, 1]) } else { 0 }
    };
    let partition = PartitionData::default()
        .with_partition_index(if generator.percent_chance(3) { 100 } else { index })
        .with_leader_epoch(leader_epoch + epoch_delta(generator))
        .with_partition_epoch(partition_epoch + epoch_delta(generator))
        .with_new_isr_with_epochs(isr)
        .with_leader_recovery_state(i8::from(if generator.percent_chance(10) {
            !is_recovering
        } else {
            is_recovering && generator.percent_chance(50)
        }));
    TopicData::default()
        .with_topic_id(if generator.percent_chance(3) {
            generator.pick_one(&[Uuid::nil(), Uuid::from_u128(1_000)])
        } else {
            topic_id
        })
        .with_partitions(vec![partition])
}

/// ElectLeaders.
pub(crate) fn draw_elect_leaders(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let partitions = if generator.percent_chance(10) {
        None
    } else {
        Some(generator.pick_several(election_topic))
    };
    let kind = if generator.percent_chance(5) {
        generator.pick_one(&[2, -1, 127])
    } else {
        generator.pick_one(&[0, 1])
    };
    let request = ElectLeadersRequest::default()
        .with_election_type(kind)
        .with_topic_partitions(partitions)
        .with_timeout_ms(generator.timeout_ms());
    let version = generator.random_version::<ElectLeadersRequest>();
    EncodedRequest::new(&request, version)
}

fn election_topic(generator: &mut Generator<'_>) -> TopicPartitions {
    TopicPartitions::default()
        .with_topic(to_topic_name(generator.random_topic_name()))
        .with_partitions(generator.pick_several(Generator::partition_index))
}

/// AssignReplicasToDirs.
pub(crate) fn draw_assign_directories(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let broker =
        generator.existing_partition().and_then(|partition| partition.replicas().first().copied());
    let broker = if generator.percent_chance(85) {
        broker.unwrap_or(NO_BROKER)
    } else {
        generator.random_broker()
    };
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(broker)
        .with_broker_epoch(generator.draw_broker_epoch(broker))
        .with_directories(
            generator.pick_several(|generator| directory_assignment(generator, broker)),
        );
    let version = generator.random_version::<AssignReplicasToDirsRequest>();
    EncodedRequest::new(&request, version)
}

fn directory_assignment(generator: &mut Generator<'_>, broker: BrokerId) -> dirs::DirectoryData {
    let mut log_dirs = generator
        .image
        .broker(broker)
        .map(|registration| registration.log_dirs.clone())
        .unwrap_or_default();
    log_dirs.push(generator.random_uuid());
    let id = if generator.percent_chance(6) {
        Uuid::from_u128(generator.random_below(3) as u128)
    } else {
        generator.pick_one(&log_dirs)
    };
    dirs::DirectoryData::default().with_id(id).with_topics(generator.pick_several(|generator| {
        let existing_partition = generator
            .existing_partition()
            .map(|partition| (partition.topic_id(), partition.index()));
        let (id, index) = existing_partition.unwrap_or_default();
        let id = if generator.percent_chance(4) { generator.random_uuid() } else { id };
        let index = if generator.percent_chance(4) { 100 } else { index };
        let partition = dirs::PartitionData::default().with_partition_index(index);
        dirs::TopicData::default().with_topic_id(id).with_partitions(vec![partition])
    }))
}

/// AlterPartitionReassignments.
pub(crate) fn draw_reassign_partitions(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut topics = generator.pick_several(|generator| {
        let name = generator.random_topic_name();
        let partitions = generator.pick_several(|generator| {
            let index = generator.partition_index();
            let count = generator.pick_one(&[1, 2, 3, 3, 4]);
            let replicas = generator.maybe_invalid_replicas(count);
            // Over an ongoing one Kafka leaves the lists of the old one: see the epilogue.
            let current_partition =
                generator.image.topic_by_name(&name).and_then(|topic| topic.partition(index));
            let is_reassigning =
                current_partition.is_some_and(|partition| partition.is_reassigning());
            ReassignablePartition::default().with_partition_index(index).with_replicas(
                (!is_reassigning && generator.percent_chance(75)).then_some(replicas),
            )
        });
        ReassignableTopic::default().with_name(to_topic_name(name)).with_partitions(partitions)
    });
    // Of one that is named twice Kafka writes records that do not fit together.
    let mut seen_partitions = BTreeSet::new();
    for topic in &mut topics {
        topic.partitions.retain(|partition| {
            seen_partitions.insert((topic.name.clone(), partition.partition_index))
        });
    }
    let version = generator.random_version::<AlterPartitionReassignmentsRequest>();
    let request = AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(generator.timeout_ms())
        .with_allow_replication_factor_change(version < 1 || generator.percent_chance(80))
        .with_topics(topics);
    EncodedRequest::new(&request, version)
}

/// ListPartitionReassignments.
pub(crate) fn draw_list_reassignments(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let topics = generator.pick_several(|generator| {
        ListPartitionReassignmentsTopics::default()
            .with_name(to_topic_name(generator.random_topic_name()))
            .with_partition_indexes(generator.pick_several(Generator::partition_index))
    });
    let request = ListPartitionReassignmentsRequest::default()
        .with_topics(generator.percent_chance(50).then_some(topics));
    EncodedRequest::new(&request, 0)
}
