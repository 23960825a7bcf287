//! CreateTopics, DeleteTopics, CreatePartitions.

use std::collections::BTreeMap;

use anyhow::Result;
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use uuid::Uuid;

use super::{Generator, TIMEOUT_MS, configs, text, topic_name};
use crate::encoded_request::EncodedRequest;

/// CreateTopics.
pub(crate) fn create(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut topics: Vec<CreatableTopic> = generator.several(creatable_topic);
    // Kafka creates two of one request that collide: see the epilogue.
    let mut names: BTreeMap<String, String> = BTreeMap::new();
    topics.retain(|topic| {
        let first =
            names.entry(topic.name.replace('.', "_")).or_insert_with(|| topic.name.to_string());
        *first == topic.name.to_string()
    });
    let validate_only = generator.chance(20);
    let randomly_placed = topics.iter().filter(|topic| topic.assignments.is_empty());
    let randomly_placed: Vec<String> =
        randomly_placed.map(|topic| topic.name.to_string()).collect();
    let request = CreateTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(generator.timeout_ms())
        .with_validate_only(validate_only);
    let mut encoded = EncodedRequest::new(&request, generator.version::<CreateTopicsRequest>())?;
    if !validate_only {
        encoded.randomly_placed = randomly_placed;
    }
    Ok(encoded)
}

fn creatable_topic(generator: &mut Generator<'_>) -> CreatableTopic {
    let topic = CreatableTopic::default()
        .with_name(topic_name(generator.new_topic_name()))
        .with_configs(if generator.chance(30) { generator.several(config) } else { Vec::new() });
    if generator.chance(30) {
        let partitions = generator.one_of(&[1, 1, 2, 3, -1, 0, -2, 10_000, 10_001, 1_000_000]);
        let factor = generator.one_of(&[1, 1, 2, 3, -1, 0, -2, 7, i16::MAX]);
        return topic.with_num_partitions(partitions).with_replication_factor(factor);
    }
    let is_invalid = generator.chance(6);
    topic
        .with_num_partitions(if is_invalid { generator.one_of(&[1, 0, -1]) } else { -1 })
        .with_replication_factor(if is_invalid { generator.one_of(&[1, 0, -1]) } else { -1 })
        .with_assignments(assignments(generator))
}

fn assignments(generator: &mut Generator<'_>) -> Vec<CreatableReplicaAssignment> {
    let (partitions, replicas) =
        (generator.one_of(&[1, 1, 2, 3]), generator.one_of(&[1, 2, 3, 3, 4]));
    let mut assignments: Vec<_> = (0..partitions)
        .map(|index| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(generator.maybe_invalid_replicas(replicas))
        })
        .collect();
    if generator.chance(8) {
        let index = generator.one_of(&[0, 1, 5, -1]);
        assignments[0].partition_index = index;
    }
    assignments
}

fn config(generator: &mut Generator<'_>) -> CreatableTopicConfig {
    let (name, value) = configs::topic_entry(generator);
    CreatableTopicConfig::default().with_name(name).with_value(value)
}

/// DeleteTopics.
pub(crate) fn delete(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let version = generator.version::<DeleteTopicsRequest>();
    let request = DeleteTopicsRequest::default().with_timeout_ms(generator.timeout_ms());
    let request = if version < 6 {
        request.with_topic_names(generator.several(|generator| topic_name(generator.topic_name())))
    } else {
        request.with_topics(generator.several(deletable_topic))
    };
    EncodedRequest::new(&request, version)
}

fn deletable_topic(generator: &mut Generator<'_>) -> DeleteTopicState {
    let state = DeleteTopicState::default();
    match generator.below(10) {
        0 => state,
        1 => state.with_topic_id(generator.uuid()),
        2 => {
            let id = generator.topic().map_or(Uuid::nil(), |topic| topic.id());
            state.with_name(Some(topic_name(generator.topic_name()))).with_topic_id(id)
        }
        3..6 => state.with_topic_id(generator.topic().map_or(Uuid::nil(), |topic| topic.id())),
        _ => state.with_name(Some(topic_name(generator.topic_name()))),
    }
}

/// Deletes topics by name: what a run does with topics that were placed by chance.
pub(crate) fn delete_by_name(names: &[String]) -> Result<EncodedRequest> {
    let names = names.iter().map(|name| topic_name(text(name))).collect();
    let request =
        DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(TIMEOUT_MS);
    EncodedRequest::new(&request, 5)
}

/// CreatePartitions.
pub(crate) fn create_partitions(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let topics: Vec<CreatePartitionsTopic> = generator.several(create_partitions_topic);
    let validate_only = generator.chance(20);
    let randomly_placed = topics.iter().filter(|topic| topic.assignments.is_none());
    let randomly_placed: Vec<String> =
        randomly_placed.map(|topic| topic.name.to_string()).collect();
    let request = CreatePartitionsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(generator.timeout_ms())
        .with_validate_only(validate_only);
    let mut encoded =
        EncodedRequest::new(&request, generator.version::<CreatePartitionsRequest>())?;
    if !validate_only {
        encoded.randomly_placed = randomly_placed;
    }
    Ok(encoded)
}

fn create_partitions_topic(generator: &mut Generator<'_>) -> CreatePartitionsTopic {
    let name = generator.topic_name();
    let view = generator.image.topic_by_name(&name);
    let current_count = view.map_or(0, |view| view.partition_count() as i32);
    let replicas = view.and_then(|view| Some(view.partition(0)?.replicas().len())).unwrap_or(1);
    // Where partitions differ Kafka compares with whichever comes first in a hash map.
    let uniform =
        view.is_none_or(|view| view.partitions().all(|view| view.replicas().len() == replicas));
    let added = if uniform { generator.one_of(&[1, 1, 1, 2, 2, 0, -1]) } else { 0 };
    let count = if generator.chance(5) {
        generator.one_of(&[0, -1, i32::MIN, current_count + 10_001])
    } else {
        current_count + added
    };
    let replicas = if generator.chance(10) { generator.one_of(&[1, 2, 3]) } else { replicas };
    let assignment_count =
        if generator.chance(8) { generator.below(4) as i32 } else { added.max(0) };
    let assignments = generator.chance(80).then(|| {
        let lists = (0..assignment_count).map(|_| generator.maybe_invalid_replicas(replicas));
        lists
            .map(|replicas| CreatePartitionsAssignment::default().with_broker_ids(replicas))
            .collect()
    });
    CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count)
        .with_assignments(assignments)
}
