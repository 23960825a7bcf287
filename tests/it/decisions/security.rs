//! Replays recorded requests for ACLs, SCRAM users and delegation tokens. Ids are random and are not compared; their
//! owners and effects are.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use yakt_core::base::ids::Uuid;
use yakt_core::image::Image;
use yakt_core::records::{AccessControlEntryRecord, DelegationTokenRecord, Record};

use super::recorded::{History, Outcome, Step, single_line_debug};

#[test]
fn recorded_security_requests_match_kafka() {
    let mut history = History::new();
    let mut compared_counts = [0, 0];
    for step in Step::read_steps("decisions/security.jsonl") {
        history.catch_up(&step);
        let outcome = decide(&step, &history.image);
        let context = format!("{} (API {}): {}", step.name, step.api_key, outcome.request);
        assert_eq!(outcome.response, outcome.recorded_response, "{context}");
        compared_counts[0] += 1;
        if outcome.records.is_empty() {
            continue;
        }
        let expected = history.next_records().into_iter();
        let expected: Vec<_> =
            expected.map(|record| strip_random_id(record, &history.image)).collect();
        for actual in outcome.records {
            let actual = strip_random_id(actual, &history.image);
            assert!(expected.contains(&actual), "{context}\n{actual:?}, not {expected:#?}");
            compared_counts[1] += 1;
        }
    }
    assert_eq!(compared_counts, [58, 28], "answers and records compared");
}

fn decide(step: &Step, image: &Image) -> Outcome {
    match step.api_key {
        DescribeAclsRequest::KEY => describe_acls(step, image),
        CreateAclsRequest::KEY => step.handle_write::<CreateAclsRequest>(image, |response| {
            response.results.iter().map(|result| format!("{result:?}")).collect()
        }),
        DeleteAclsRequest::KEY => step.handle_write::<DeleteAclsRequest>(image, |response| {
            response.filter_results.iter().map(|result| format!("{result:?}")).collect()
        }),
        AlterUserScramCredentialsRequest::KEY => step
            .handle_write::<AlterUserScramCredentialsRequest>(image, |response| {
                response.results.iter().map(|result| format!("{result:?}")).collect()
            }),
        CreateDelegationTokenRequest::KEY => {
            step.handle_write::<CreateDelegationTokenRequest>(image, |mut response| {
                let lengths = format!("{} {}", response.token_id.len(), response.hmac.len());
                response.token_id = "".into();
                response.hmac = "".into();
                vec![lengths, format!("{response:?}")]
            })
        }
        RenewDelegationTokenRequest::KEY => {
            step.handle_write::<RenewDelegationTokenRequest>(image, single_line_debug)
        }
        ExpireDelegationTokenRequest::KEY => {
            step.handle_write::<ExpireDelegationTokenRequest>(image, single_line_debug)
        }
        other => panic!("{}: no such API here: {other}", step.name),
    }
}

/// Kafka lists resources in hash table order.
fn describe_acls(step: &Step, image: &Image) -> Outcome {
    step.handle_read::<DescribeAclsRequest>(image, |response| {
        let mut lines = vec![format!("{} {:?}", response.error_code, response.error_message)];
        for resource in response.resources {
            let name = (resource.resource_type, resource.resource_name, resource.pattern_type);
            lines.extend(resource.acls.iter().map(|acl| format!("{name:?} {acl:?}")));
        }
        lines.sort();
        lines
    })
}

/// A record without its random id.
fn strip_random_id(record: Record, image: &Image) -> Record {
    match record {
        Record::AccessControlEntry(acl) => {
            AccessControlEntryRecord { id: Uuid::nil(), ..acl }.into()
        }
        Record::DelegationToken(token) if image.delegation_token(&token.token_id).is_none() => {
            DelegationTokenRecord { token_id: String::new(), ..token }.into()
        }
        other => other,
    }
}
