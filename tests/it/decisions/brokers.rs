//! Replays recorded requests of brokers and their operators. No broker counts as shutting down, because the log does
//! not contain that state.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use yakt_core::image::Image;

use super::recorded::{History, Outcome, Step, assert_subset, single_line_debug};

/// Steps that are answered differently here, and why.
const DIFFERENT_RESPONSES: &[(&str, &str)] = &[
    ("broker-3-kill9-immediate-restart", "its session was over"),
    ("broker-3-return-dir-repaired", "it was fenced, but its session was not over"),
    ("probe:re-register-while-in-controlled-shutdown", "the same"),
    ("probe:re-register-after-shutdown", "the same"),
    ("probe:want-shutdown-2", "it was shutting down, and others had read less"),
    ("probe:want-shutdown-3", "the same"),
    (
        "probe:alter-partition-bad-recovery-state",
        "Kafka fails inside and gives its leadership up; YAKt answers INVALID_REQUEST",
    ),
];
/// Steps that write something else here, and why.
const DIFFERENT_RECORDS: &[(&str, &str)] = &[
    ("unregister-broker-3", "Kafka leaves a broker eligible that is struck off"),
    ("unregister-live-broker-3-bc", "the same"),
    ("probe:unregister-live", "the same"),
    ("probe:alter-partition-leader-leaves", "and one that a reassignment takes away"),
    ("probe2:list-reassignments-by-topic", "the same"),
    ("probe3:alter-client-quotas-version-sweep", "the same"),
    ("probe:register-no-listeners", "its batch is not the next one"),
];

#[test]
fn recorded_broker_requests_match_kafka() {
    let mut history = History::new();
    let mut compared_counts = [0, 0];
    for step in Step::read_steps("decisions/brokers.jsonl") {
        history.catch_up(&step);
        let outcome = decide(&step, &history.image);
        let is_listed = |list: &[(&str, &str)]| list.iter().any(|(name, _)| *name == step.name);
        let context = format!("{} (API {}): {}", step.name, step.api_key, outcome.request);
        if outcome.response != outcome.recorded_response {
            let (actual, expected) = (outcome.response, outcome.recorded_response);
            assert!(
                is_listed(DIFFERENT_RESPONSES),
                "{context}\nhere {actual:#?}\nthere {expected:#?}"
            );
            continue;
        }
        compared_counts[0] += 1;
        if !outcome.records.is_empty() && !is_listed(DIFFERENT_RECORDS) {
            compared_counts[1] += assert_subset(outcome.records, history.next_records(), &context);
        }
    }
    assert_eq!(compared_counts, [183, 240], "answers and records compared");
}

fn decide(step: &Step, image: &Image) -> Outcome {
    match step.api_key {
        ElectLeadersRequest::KEY => step.handle_write::<ElectLeadersRequest>(image, |response| {
            let mut lines = vec![response.error_code.to_string()];
            for topic in response.replica_election_results {
                let name = topic.topic.to_string();
                let line = |result: &_| format!("{name} {result:?}");
                lines.push(name.clone());
                lines.extend(topic.partition_result.iter().map(line));
            }
            lines.sort();
            lines
        }),
        AlterPartitionRequest::KEY => {
            step.handle_write::<AlterPartitionRequest>(image, single_line_debug)
        }
        BrokerRegistrationRequest::KEY => {
            step.handle_write::<BrokerRegistrationRequest>(image, single_line_debug)
        }
        BrokerHeartbeatRequest::KEY => {
            step.handle_write::<BrokerHeartbeatRequest>(image, single_line_debug)
        }
        UnregisterBrokerRequest::KEY => {
            step.handle_write::<UnregisterBrokerRequest>(image, single_line_debug)
        }
        AllocateProducerIdsRequest::KEY => {
            step.handle_write::<AllocateProducerIdsRequest>(image, single_line_debug)
        }
        ControllerRegistrationRequest::KEY => {
            step.handle_write::<ControllerRegistrationRequest>(image, single_line_debug)
        }
        AssignReplicasToDirsRequest::KEY => {
            step.handle_write::<AssignReplicasToDirsRequest>(image, single_line_debug)
        }
        other => panic!("{}: no such API here: {other}", step.name),
    }
}
