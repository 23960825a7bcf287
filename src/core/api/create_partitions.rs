//! CreatePartitions (37), v0 to v3 (`ReplicationControlManager.createPartitions`, 4.4.0).
//!
//! Adds partitions to topics, with as many replicas as the topic's first partition has after its reassignment.
//! Existing replicas do not influence the placement of new ones.

use std::cell::OnceCell;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

use super::{
    WriteRequest, check_element_count, check_record_count, count_names, has_unique_name, message,
};
use crate::base::ids::{ApiKey, BrokerId, PARTITION_INDEX_MAX};
use crate::base::refusal::{self, Refusal};
use crate::image::TopicView;
use crate::records::Record;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::access::mutation_quota::MutationQuota;
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::topics::new_partitions;
use crate::rules::topics::placement::Racks;
use crate::rules::topics::reassignment::target_factor;
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

/// The first version in which clients know THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_SINCE: i16 = 3;

impl WriteRequest for CreatePartitionsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        check_element_count(self.topics.len())?;
        let name_counts = count_names(self.topics.iter().map(|topic| &topic.name));
        let mut results = Vec::with_capacity(name_counts.len());
        for (name, _) in name_counts.iter().filter(|(_, count)| **count > 1) {
            results.push(topic_result(name, Some(&refusal::duplicate_topic_name())));
        }
        let authorizer = RequestAuthorizer::of(ctx, ApiKey::CreatePartitions);
        let unique = self.topics.iter().filter(|topic| name_counts[&topic.name] == 1);
        let may_alter = |topic: &&CreatePartitionsTopic| {
            authorizer.may(AclOperation::Alter, AclResource::Topic(&topic.name))
        };
        let (allowed_topics, denied_topics): (Vec<_>, Vec<_>) = unique.partition(may_alter);
        check_record_count(&allowed_topics)?;
        for CreatePartitionsTopic { name, .. } in denied_topics {
            results.push(topic_result(name, Some(&AclResource::Topic(name).refusal())));
        }
        check_total_partitions(ctx, allowed_topics.iter().copied())?;
        let mut quota = MutationQuota::of(ctx, STRICT_QUOTA_SINCE);
        let mut guard = PolicyGuard::of(ctx);
        let racks = OnceCell::new();
        let mut records = Vec::new();
        for topic in allowed_topics {
            let create_result =
                create_partition_records(ctx, topic, &racks, &mut quota, &mut guard);
            results.push(topic_result(&topic.name, create_result.as_ref().err()));
            records.extend(create_result.into_iter().flatten());
        }
        if self.validate_only {
            records.clear();
        }
        let response = CreatePartitionsResponse::default()
            .with_throttle_time_ms(quota.throttle_time_ms())
            .with_results(results);
        Ok(guard.save_unless_validate_only(
            self.validate_only,
            quota.save_in(Decision::write(records, response)),
        ))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        let results = self.topics.iter().map(|topic| topic_result(&topic.name, Some(refusal)));
        CreatePartitionsResponse::default().with_results(results.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        // An empty request cannot time out.
        (!self.topics.is_empty()).then_some(self.timeout_ms)
    }

    fn can_be_late(&self) -> bool {
        // Duplicate topics are refused at once, so they cannot time out.
        has_unique_name(self.topics.iter().map(|topic| &topic.name))
    }
}

fn topic_result(name: &TopicName, refusal: Option<&Refusal>) -> CreatePartitionsTopicResult {
    // Kafka returns no message if the error code is sufficient.
    let needs_message = |refusal: &&Refusal| refusal.code != ResponseError::UnknownTopicOrPartition;
    CreatePartitionsTopicResult::default()
        .with_name(name.clone())
        .with_error_code(refusal.map_or(0, Refusal::code))
        .with_error_message(refusal.filter(needs_message).and_then(message))
}

/// Refuses very large requests as a whole, before any replicas are placed.
fn check_total_partitions<'a>(
    ctx: &DecisionContext<'_>,
    topics: impl Iterator<Item = &'a CreatePartitionsTopic>,
) -> Result<(), Refusal> {
    let additional = |request: &CreatePartitionsTopic| {
        let current_count = ctx.image.topic_by_name(&request.name)?.partition_count();
        Some((i64::from(request.count) - current_count as i64).max(0))
    };
    if topics.filter_map(additional).sum::<i64>() > RECORDS_PER_DECISION_MAX as i64 {
        return Err(Refusal::new(
            ResponseError::PolicyViolation,
            "Excessively large number of additional partitions per request.",
        ));
    }
    Ok(())
}

/// The records of one topic's new partitions.
fn create_partition_records(
    ctx: &DecisionContext<'_>,
    request: &CreatePartitionsTopic,
    racks: &OnceCell<Arc<Racks>>,
    quota: &mut MutationQuota,
    guard: &mut PolicyGuard<'_>,
) -> Result<Vec<Record>, Refusal> {
    let topic =
        ctx.image.topic_by_name(&request.name).ok_or_else(refusal::unknown_topic_or_partition)?;
    let additional = added_partition_count(&topic, request)?;
    if let Some(assignments) = &request.assignments
        && assignments.len() != additional
    {
        return Err(new_partitions::assignment(format!(
            "Attempted to add {additional} additional partition(s), but only {} assignment(s) were \
             specified.",
            assignments.len()
        )));
    }
    // Kafka charges the quota before it places the replicas.
    let factor = target_factor(topic);
    let assigned_factor =
        request.assignments.iter().flatten().next().map(|assignment| assignment.broker_ids.len());
    let default = ctx.settings.default_replication_factor as usize;
    guard.check_new_partitions(topic, additional, factor.or(assigned_factor).unwrap_or(default))?;
    quota.charge(additional)?;
    let placements = place_replicas(ctx, factor, request, additional, racks)?;
    let mut records = Vec::with_capacity(additional);
    for (replicas, index) in placements.into_iter().zip(topic.next_partition_index()..) {
        let replication_factor = replicas.len();
        let record = new_partitions::record(ctx, topic.id(), index, replicas);
        let record = record.ok_or_else(|| match request.assignments {
            Some(_) => new_partitions::none_active_by_hand(index),
            None => new_partitions::none_active(replication_factor),
        })?;
        records.push(record.into());
    }
    guard.add_partitions(additional);
    Ok(records)
}

/// The number of partitions to add.
fn added_partition_count(
    topic: &TopicView<'_>,
    request: &CreatePartitionsTopic,
) -> Result<usize, Refusal> {
    let current_count = topic.partition_count();
    let requested_count = i64::from(request.count);
    match requested_count - current_count as i64 {
        0 => Err(invalid_partitions_error(format!(
            "Topic already has {current_count} partition(s)."
        ))),
        added if added < 0 => Err(invalid_partitions_error(format!(
            "The topic {} currently has {current_count} partition(s); {requested_count} would not be an increase.",
            topic.name()
        ))),
        // Partitions that were created over HTTP may have gaps in their indexes, up to the highest one.
        added
            if i64::from(topic.next_partition_index()) + added - 1 > PARTITION_INDEX_MAX.into() =>
        {
            Err(invalid_partitions_error(format!(
                "The topic {} cannot have {added} more partition(s): their ids would be too high.",
                topic.name()
            )))
        }
        added => Ok(added as usize),
    }
}

/// The replicas of each new partition. A topic without partitions, which HTTP can create, has no `factor`, and
/// gets the default.
fn place_replicas(
    ctx: &DecisionContext<'_>,
    mut factor: Option<usize>,
    request: &CreatePartitionsTopic,
    additional: usize,
    racks: &OnceCell<Arc<Racks>>,
) -> Result<Vec<Vec<BrokerId>>, Refusal> {
    let Some(assignments) = &request.assignments else {
        let factor = factor.map_or(ctx.settings.default_replication_factor, |count| count as i16);
        let racks = racks.get_or_init(|| new_partitions::racks(ctx));
        return racks.place(additional, factor, ctx.random);
    };
    for assignment in assignments {
        new_partitions::check_assignment(ctx, &assignment.broker_ids, factor)?;
        factor = Some(assignment.broker_ids.len());
    }
    Ok(assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect())
}

fn invalid_partitions_error(text: String) -> Refusal {
    Refusal::new(ResponseError::InvalidPartitions, text)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use crate::rules::elections::leader_eligibility::LeaderEligibility;
    use crate::rules::test_cluster::{TestCluster, broker_ids, raw_ids, topic_id};

    /// `NAME COUNT`, then the assignments as `1,2`; `-` means an empty list of assignments.
    fn parse_topic(text: &str) -> CreatePartitionsTopic {
        let mut tokens = text.split(' ');
        let name = StrBytes::from_string(tokens.next().unwrap_or_default().to_owned());
        let count = tokens.next().unwrap_or_default().parse().unwrap();
        let assignment = |token: &str| {
            let brokers: Vec<i32> = token.split(',').map(|id| id.parse().unwrap()).collect();
            CreatePartitionsAssignment::default().with_broker_ids(broker_ids(&brokers))
        };
        let tokens: Vec<&str> = tokens.collect();
        let is_manual = !tokens.is_empty();
        let assignments = tokens.into_iter().filter(|token| *token != "-").map(assignment);
        let assignments: Vec<_> = assignments.collect();
        CreatePartitionsTopic::default()
            .with_name(TopicName(name))
            .with_count(count)
            .with_assignments(is_manual.then_some(assignments))
    }

    fn partitions_request(topics: &[&str]) -> CreatePartitionsRequest {
        let topics = topics.iter().map(|text| parse_topic(text)).collect();
        CreatePartitionsRequest::default().with_topics(topics)
    }

    fn cluster_fixture() -> TestCluster {
        TestCluster::new()
            .with_brokers(3)
            .with_topic("a", &[&[1, 2], &[2, 3]])
            .with_topic("b", &[&[1]])
    }

    /// Adds partitions, and checks the error codes and the written partitions, as `INDEX:REPLICAS`.
    #[track_caller]
    fn assert_create_partitions(topics: &[&str], codes: &[i16], expected_partitions: &[&str]) {
        let decision =
            partitions_request(topics).decide(&cluster_fixture().decision_context(3)).unwrap();
        let actual: Vec<i16> =
            decision.response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(actual, codes, "{topics:?}: {:?}", decision.response);
        let line = |record: &Record| match record {
            Record::Partition(partition) => {
                format!("{}:{:?}", partition.partition_id, raw_ids(&partition.replicas))
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(
            decision.records.iter().map(line).collect::<Vec<_>>(),
            expected_partitions,
            "{topics:?}"
        );
    }

    #[test]
    fn manual_assignments_are_validated() {
        assert_create_partitions(&["a 4 3,1 1,2"], &[0], &["2:[3, 1]", "3:[1, 2]"]);
        for (text, code) in [
            ("nosuch 2", 3),
            ("a 2", 37),
            ("a 1", 37),
            ("a -1", 37),
            ("a 4 1,2", 39),
            ("a 3 -", 39),
            ("a 3 1", 39),
            ("a 3 1,1", 39),
            ("a 3 1,9", 39),
        ] {
            assert_create_partitions(&[text], &[code], &[]);
        }
        assert_create_partitions(&["a 3 1,2", "b 2 3", "b 3 1"], &[42, 0], &["2:[1, 2]"]);
    }

    #[test]
    fn new_partitions_keep_replication_factor() {
        let decision = partitions_request(&["a 12", "b 3"])
            .decide(&cluster_fixture().decision_context(3))
            .unwrap();
        let factor = |record: &Record| match record {
            Record::Partition(partition) => partition.replicas.len(),
            other => panic!("{other:?}"),
        };
        let factors: Vec<usize> = decision.records.iter().map(factor).collect();
        assert_eq!(factors, [vec![2; 10], vec![1; 2]].concat());
    }

    #[test]
    fn partitions_added_during_a_move_get_the_factor_of_its_target() {
        for target in [&[4, 2, 3][..], &[4, 5, 6], &[4, 5], &[1, 2, 3, 4]] {
            let mut fixture = TestCluster::new().with_brokers(6).with_topic("a", &[&[1, 2, 3]]);
            let view = fixture.image.partition(topic_id("a"), 0).unwrap();
            let record = LeaderEligibility::of(&fixture.decision_context(0)).reassign(
                view.topic(),
                &view.to_owned(),
                &broker_ids(target),
            );
            fixture.write_records(record);
            let mut code = |text: &str| {
                fixture.send_request(&partitions_request(&[text]), 3).results[0].error_code
            };
            let assignment =
                |count| format!("a 3 {}", ["1", "2", "3", "4", "5"][..count].join(","));
            assert_eq!(code("a 2"), 0);
            assert_eq!([target.len() + 1, target.len()].map(|it| code(&assignment(it))), [39, 0]);
            let partition = |index| fixture.image.partition(topic_id("a"), index).unwrap();
            assert!(partition(0).is_reassigning());
            assert_eq!([1, 2].map(|index| partition(index).replica_count()), [target.len(); 2]);
        }
    }

    #[test]
    fn fenced_brokers_stay_out_of_isr() {
        let fixture = cluster_fixture().with_fenced_brokers(&[1]);
        let decision =
            partitions_request(&["a 3 1,2", "b 2 1"]).decide(&fixture.decision_context(3)).unwrap();
        let codes: Vec<i16> =
            decision.response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, 39]);
        let Record::Partition(partition) = &decision.records[0] else { panic!("a partition") };
        assert_eq!(raw_ids(&partition.isr), [2]);
        let decision = partitions_request(&["b 2"])
            .decide(&fixture.with_fenced_brokers(&[2, 3]).decision_context(3))
            .unwrap();
        assert_eq!(decision.response.results[0].error_code, 38);
    }

    #[test]
    fn too_many_partitions_fail_whole_request() {
        let response =
            cluster_fixture().send_request(&partitions_request(&["a 10002", "nosuch 9", "b 1"]), 3);
        let codes = |response: &CreatePartitionsResponse| -> Vec<i16> {
            response.results.iter().map(|result| result.error_code).collect()
        };
        assert_eq!(codes(&response), [0, 3, 37]);
        let response = cluster_fixture().send_request(&partitions_request(&["a 10002", "b 2"]), 3);
        assert_eq!(codes(&response), [44, 44]);
        let text = response.results[0].error_message.as_deref();
        let expected = "Excessively large number of additional partitions per request.";
        assert_eq!(text, Some(expected));
    }

    #[test]
    fn validate_only_request_writes_nothing() {
        let request = partitions_request(&["a 3", "b 1"]).with_validate_only(true);
        let decision = request.decide(&cluster_fixture().decision_context(3)).unwrap();
        let codes: Vec<i16> =
            decision.response.results.iter().map(|result| result.error_code).collect();
        assert_eq!((codes, decision.records.len()), (vec![0, 37], 0));
    }

    #[test]
    fn partitions_above_quota_are_refused_or_throttled() {
        let mut fixture = cluster_fixture().with_mutation_rate(1.0);
        let codes = |response: &CreatePartitionsResponse| -> Vec<i16> {
            response.results.iter().map(|result| result.error_code).collect()
        };
        let response = fixture.send_request(&partitions_request(&["a 14", "b 2"]), 3);
        assert_eq!((codes(&response), response.throttle_time_ms), (vec![0, 89], 1_000));
        let response = fixture.send_request(&partitions_request(&["b 2"]), 2);
        assert_eq!((codes(&response), response.throttle_time_ms), (vec![0], 2_000));
    }

    #[test]
    fn request_with_only_duplicate_topics_never_times_out() {
        let request = |names: &[&'static str]| {
            let topic = |name: &&'static str| {
                CreatePartitionsTopic::default().with_name(TopicName((*name).into()))
            };
            CreatePartitionsRequest::default().with_topics(names.iter().map(topic).collect())
        };
        assert!(request(&["a", "b", "a"]).can_be_late());
        assert!(!request(&["a", "b", "a", "b"]).can_be_late());
        assert!(!request(&[]).can_be_late());
    }

    /// Partitions that were created over HTTP may have gaps in their indexes.
    #[test]
    fn partition_index_overflow_is_rejected() {
        let mut fixture = cluster_fixture();
        let partition = fixture.image.partition(topic_id("b"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        record.partition_id = PARTITION_INDEX_MAX - 1;
        fixture.write_records([record]);
        assert_eq!(
            fixture.send_request(&partitions_request(&["b 4"]), 3).results[0].error_code,
            37
        );
        assert_eq!(fixture.send_request(&partitions_request(&["b 3"]), 3).results[0].error_code, 0);
        assert_eq!(
            fixture.send_request(&partitions_request(&["b 4"]), 3).results[0].error_code,
            37
        );
    }
}
