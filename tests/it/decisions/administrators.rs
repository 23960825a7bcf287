//! Replays recorded requests for reassignments, client quotas and feature levels.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use yakt_core::image::Image;
use yakt_core::records::Record;

use super::recorded::{History, Outcome, Step, assert_subset, single_line_debug, sorted_lines};

#[test]
fn recorded_admin_requests_match_kafka() {
    let mut history = History::new();
    let mut compared_counts = [0, 0];
    for step in Step::read_steps("decisions/administrators.jsonl") {
        history.catch_up(&step);
        let Outcome { request, response, recorded_response: recorded, mut records } =
            decide(&step, &history.image);
        let context = format!("{}: {request}", step.name);
        assert_eq!(response, recorded, "{context}");
        compared_counts[0] += 1;
        // A NoOpRecord is like those of an idle controller, which are passed over.
        records.retain(|record| !matches!(record, Record::NoOp(_)));
        if !records.is_empty() {
            compared_counts[1] += assert_subset(records, history.next_records(), &context);
        }
    }
    assert_eq!(compared_counts, [95, 37], "answers and records compared");
}

fn decide(step: &Step, image: &Image) -> Outcome {
    match step.api_key {
        AlterPartitionReassignmentsRequest::KEY => {
            step.handle_write::<AlterPartitionReassignmentsRequest>(image, single_line_debug)
        }
        ListPartitionReassignmentsRequest::KEY => {
            step.handle_read::<ListPartitionReassignmentsRequest>(image, single_line_debug)
        }
        AlterClientQuotasRequest::KEY => {
            step.handle_write::<AlterClientQuotasRequest>(image, |response| {
                sorted_lines(response.entries.into_iter().map(|mut entry| {
                    // Kafka's order is that of a hash table.
                    entry.entity.sort_by(|a, b| a.entity_type.cmp(&b.entity_type));
                    entry
                }))
            })
        }
        UpdateFeaturesRequest::KEY => {
            step.handle_write::<UpdateFeaturesRequest>(image, single_line_debug)
        }
        other => panic!("{}: no such API here: {other}", step.name),
    }
}
