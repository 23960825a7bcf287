//! Replays recorded requests for topics and configurations.

use kafka_protocol::messages::{
    AlterConfigsRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeConfigsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::Request;
use yakt_core::base::ids::Uuid;
use yakt_core::image::Image;
use yakt_core::records::{PartitionRecord, Record, TopicRecord};

use super::recorded::{History, Outcome, Step, assert_subset, sorted_lines};

/// The step that is answered differently on purpose: Kafka fails inside over an unknown operation,
/// answers UNKNOWN_SERVER_ERROR and gives its leadership up; YAKt answers INVALID_REQUEST.
const DIFFERENT_RESPONSE: &str = "probe:incremental-alter-configs-unknown-op";
/// The step that writes something else: new partitions get as many replicas as one that is there
/// already, which Kafka picks by the order of its hash table and YAKt by its number. Here one of
/// them was being reassigned and had more.
const DIFFERENT_RECORDS: &str = "pending-reassign:create-partitions-during";

#[test]
fn recorded_topic_and_config_requests_match_kafka() {
    let mut history = History::new();
    let mut compared_counts = [0, 0];
    for step in Step::read_steps("decisions/topics-and-configs.jsonl") {
        history.catch_up(&step);
        let (name, version) = (&step.name, step.version);
        let mut outcome = decide(&step, &history.image);
        // YAKt also deletes the keys of a deleted topic (`api/delete_topics.rs`).
        if step.api_key == DeleteTopicsRequest::KEY {
            outcome.records.retain(
                |record| !matches!(record, Record::Config(config) if config.value.is_none()),
            );
        }
        if name == DIFFERENT_RESPONSE {
            let (expected, actual) = (&outcome.recorded_response[0], &outcome.response[0]);
            assert!(expected.contains("error_code: -1"), "{expected}");
            assert!(actual.contains("error_code: 42"), "{actual}");
            continue;
        }
        assert_eq!(outcome.response, outcome.recorded_response, "{name} v{version}");
        compared_counts[0] += 1;
        if outcome.records.is_empty() || name == DIFFERENT_RECORDS {
            continue;
        }
        let exact = name.contains("manual");
        let format_records = |records: Vec<Record>| -> Vec<String> {
            let line = |record| format_record(&history.image, record, exact);
            records.iter().map(line).collect()
        };
        let expected = format_records(history.next_records());
        assert_subset(format_records(outcome.records), expected, name);
        compared_counts[1] += 1;
    }
    assert_eq!(compared_counts, [152, 62], "answers and batches compared");
}

fn decide(step: &Step, image: &Image) -> Outcome {
    match step.api_key {
        CreateTopicsRequest::KEY => step.handle_write::<CreateTopicsRequest>(image, |response| {
            let topics = response.topics.into_iter().map(|mut topic| {
                if let Some(configs) = &mut topic.configs {
                    configs.retain(|config| !is_new_key(&config.name));
                }
                topic.with_topic_id(Uuid::nil())
            });
            sorted_lines(topics)
        }),
        DeleteTopicsRequest::KEY => step.handle_write::<DeleteTopicsRequest>(image, |response| {
            sorted_lines(response.responses)
        }),
        CreatePartitionsRequest::KEY => step
            .handle_write::<CreatePartitionsRequest>(image, |response| {
                sorted_lines(response.results)
            }),
        AlterConfigsRequest::KEY => step.handle_write::<AlterConfigsRequest>(image, |response| {
            sorted_lines(response.responses)
        }),
        IncrementalAlterConfigsRequest::KEY => step
            .handle_write::<IncrementalAlterConfigsRequest>(image, |response| {
                sorted_lines(response.responses)
            }),
        DescribeConfigsRequest::KEY => {
            step.handle_read::<DescribeConfigsRequest>(image, |response| {
                let result_lines = response.results.into_iter().flat_map(|mut result| {
                    let configs = std::mem::take(&mut result.configs).into_iter();
                    let entries = sorted_lines(configs.filter(|config| !is_new_key(&config.name)));
                    [format!("{result:?}")].into_iter().chain(entries)
                });
                result_lines.collect()
            })
        }
        other => panic!("{}: no such API here: {other}", step.name),
    }
}

/// Whether a key is new in Kafka 4.4, and so is missing from the recorded responses.
fn is_new_key(key: &str) -> bool {
    let fragments = [
        "deadletterqueue",
        "copy.lag",
        "decompressed",
        "streams.assignor",
        "rack.aware.assignment",
        "topology.description",
        "allow.unverified",
    ];
    fragments.iter().any(|fragment| key.contains(fragment))
}

/// Formats a record as one line, without its random ids. Replicas are listed only for manual assignments.
fn format_record(image: &Image, record: &Record, is_manual: bool) -> String {
    match record {
        Record::Topic(topic) => {
            format!("{:?}", TopicRecord { topic_id: Uuid::nil(), ..topic.clone() })
        }
        Record::Partition(partition) if is_manual => {
            format!("{:?}", PartitionRecord { topic_id: Uuid::nil(), ..partition.clone() })
        }
        Record::Partition(partition) => {
            assert_eq!(partition.isr.first(), Some(&partition.leader), "the first in sync leads");
            let directories: Vec<_> =
                partition.replicas.iter().zip(&partition.directories).collect();
            for (broker, directory) in directories {
                let registered_dirs = &image.broker(*broker).unwrap().log_dirs;
                assert_eq!(registered_dirs.len() == 1, registered_dirs.contains(directory));
            }
            let (replicas, in_sync) = (partition.replicas.len(), partition.isr.len());
            format!("partition {} on {replicas}, {in_sync} in sync", partition.partition_id)
        }
        other => format!("{other:?}"),
    }
}
