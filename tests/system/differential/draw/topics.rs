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

use super::{Generator, TIMEOUT_MS, configs, str_bytes, to_topic_name};
use crate::encoded_request::EncodedRequest;

/// CreateTopics.
pub(crate) fn draw_create_topics(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut topics: Vec<CreatableTopic> = generator.pick_several(creatable_topic);
    // Kafka creates two of one request that collide: see the epilogue.
    let mut names: BTreeMap<String, String> = BTreeMap::new();
    topics.retain(|topic| {
        let first_name =
            names.entry(topic.name.replace('.', "_")).or_insert_with(|| topic.name.to_string());
        *first_name == topic.name.to_string()
    });
    let validate_only = generator.percent_chance(20);
    let unassigned_topics = topics.iter().filter(|topic| topic.assignments.is_empty());
    let unassigned_topics: Vec<String> =
        unassigned_topics.map(|topic| topic.name.to_string()).collect();
    let request = CreateTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(generator.timeout_ms())
        .with_validate_only(validate_only);
    let mut encoded_request =
        EncodedRequest::new(&request, generator.random_version::<CreateTopicsRequest>())?;
    if !validate_only {
        encoded_request.randomly_placed_topics = unassigned_topics;
    }
    Ok(encoded_request)
}

fn creatable_topic(generator: &mut Generator<'_>) -> CreatableTopic {
    let topic = CreatableTopic::default()
        .with_name(to_topic_name(generator.new_topic_name()))
        .with_configs(if generator.percent_chance(30) {
            generator.pick_several(topic_config)
        } else {
            Vec::new()
        });
    if generator.percent_chance(30) {
        let partitions = generator.pick_one(&[1, 1, 2, 3, -1, 0, -2, 10_000, 10_001, 1_000_000]);
        let factor = generator.pick_one(&[1, 1, 2, 3, -1, 0, -2, 7, i16::MAX]);
        return topic.with_num_partitions(partitions).with_replication_factor(factor);
    }
    let is_invalid = generator.percent_chance(6);
    topic
        .with_num_partitions(if is_invalid { generator.pick_one(&[1, 0, -1]) } else { -1 })
        .with_replication_factor(if is_invalid { generator.pick_one(&[1, 0, -1]) } else { -1 })
        .with_assignments(replica_assignments(generator))
}

fn replica_assignments(generator: &mut Generator<'_>) -> Vec<CreatableReplicaAssignment> {
    let (partitions, replicas) =
        (generator.pick_one(&[1, 1, 2, 3]), generator.pick_one(&[1, 2, 3, 3, 4]));
    let mut assignments: Vec<_> = (0..partitions)
        .map(|index| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(generator.maybe_invalid_replicas(replicas))
        })
        .collect();
    if generator.percent_chance(8) {
        let index = generator.pick_one(&[0, 1, 5, -1]);
        assignments[0].partition_index = index;
    }
    assignments
}

fn topic_config(generator: &mut Generator<'_>) -> CreatableTopicConfig {
    let (name, value) = configs::topic_config_entry(generator);
    CreatableTopicConfig::default().with_name(name).with_value(value)
}

/// DeleteTopics.
pub(crate) fn draw_delete_topics(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let version = generator.random_version::<DeleteTopicsRequest>();
    let request = DeleteTopicsRequest::default().with_timeout_ms(generator.timeout_ms());
    let request = if version < 6 {
        request.with_topic_names(
            generator.pick_several(|generator| to_topic_name(generator.random_topic_name())),
        )
    } else {
        request.with_topics(generator.pick_several(deletable_topic))
    };
    EncodedRequest::new(&request, version)
}

fn deletable_topic(generator: &mut Generator<'_>) -> DeleteTopicState {
    let state = DeleteTopicState::default();
    match generator.random_below(10) {
        0 => state,
        1 => state.with_topic_id(generator.random_uuid()),
        2 => {
            let id = generator.existing_topic().map_or(Uuid::nil(), |topic| topic.id());
            state.with_name(Some(to_topic_name(generator.random_topic_name()))).with_topic_id(id)
        }
        3..6 => {
            state.with_topic_id(generator.existing_topic().map_or(Uuid::nil(), |topic| topic.id()))
        }
        _ => state.with_name(Some(to_topic_name(generator.random_topic_name()))),
    }
}

/// Deletes topics by name: what a run does with topics that were placed by chance.
pub(crate) fn delete_topics_request(names: &[String]) -> Result<EncodedRequest> {
    let names = names.iter().map(|name| to_topic_name(str_bytes(name))).collect();
    let request =
        DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(TIMEOUT_MS);
    EncodedRequest::new(&request, 5)
}

/// CreatePartitions.
pub(crate) fn draw_create_partitions(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let topics: Vec<CreatePartitionsTopic> = generator.pick_several(create_partitions_topic);
    let validate_only = generator.percent_chance(20);
    let unassigned_topics = topics.iter().filter(|topic| topic.assignments.is_none());
    let unassigned_topics: Vec<String> =
        unassigned_topics.map(|topic| topic.name.to_string()).collect();
    let request = CreatePartitionsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(generator.timeout_ms())
        .with_validate_only(validate_only);
    let mut encoded_request =
        EncodedRequest::new(&request, generator.random_version::<CreatePartitionsRequest>())?;
    if !validate_only {
        encoded_request.randomly_placed_topics = unassigned_topics;
    }
    Ok(encoded_request)
}

fn create_partitions_topic(generator: &mut Generator<'_>) -> CreatePartitionsTopic {
    let name = generator.random_topic_name();
    let view = generator.image.topic_by_name(&name);
    let current_count = view.map_or(0, |view| view.partition_count() as i32);
    let replicas = view.and_then(|view| Some(view.partition(0)?.replicas().len())).unwrap_or(1);
    // Where partitions differ Kafka compares with whichever comes first in a hash map. It also counts the replicas that a
    // move removes: see the epilogue.
    let uniform = view.is_none_or(|view| {
        view.partitions().all(|it| it.replicas().len() == replicas && it.removing().is_empty())
    });
    let added_partitions = if uniform { generator.pick_one(&[1, 1, 1, 2, 2, 0, -1]) } else { 0 };
    let count = if generator.percent_chance(5) {
        generator.pick_one(&[0, -1, i32::MIN, current_count + 10_001])
    } else {
        current_count + added_partitions
    };
    let replicas =
        if generator.percent_chance(10) { generator.pick_one(&[1, 2, 3]) } else { replicas };
    let assignment_count = if generator.percent_chance(8) {
        generator.random_below(4) as i32
    } else {
        added_partitions.max(0)
    };
    let assignments = generator.percent_chance(80).then(|| {
        let lists = (0..assignment_count).map(|_| generator.maybe_invalid_replicas(replicas));
        lists
            .map(|replicas| CreatePartitionsAssignment::default().with_broker_ids(replicas))
            .collect()
    });
    CreatePartitionsTopic::default()
        .with_name(to_topic_name(name))
        .with_count(count)
        .with_assignments(assignments)
}
