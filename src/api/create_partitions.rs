//! CreatePartitions (37), v0 to v3 (`ReplicationControlManager.createPartitions`, 4.4.0).
//!
//! Adds partitions to topics, with as many replicas as the topic's first partition. Existing replicas do not
//! influence the placement of new ones.

use std::cell::OnceCell;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

use super::{WriteRequest, any_named_once, check_count, check_records, message, times_named};
use crate::ids::{ApiKey, BrokerId, PARTITION_INDEX_MAX};
use crate::image::TopicView;
use crate::records::Record;
use crate::refusal::{self, Refusal};
use crate::rules::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::mutation_quota::MutationQuota;
use crate::rules::placement::Racks;
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX, new_partitions};

/// The first version in which clients know THROTTLING_QUOTA_EXCEEDED.
const STRICT_SINCE: i16 = 3;

impl WriteRequest for CreatePartitionsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        check_count(self.topics.len())?;
        let named = times_named(self.topics.iter().map(|topic| &topic.name));
        let mut results = Vec::with_capacity(named.len());
        for (name, _) in named.iter().filter(|(_, times)| **times > 1) {
            results.push(result(name, Some(&refusal::duplicate_topic_name())));
        }
        let authorizer = RequestAuthorizer::of(ctx, ApiKey::CreatePartitions);
        let once = self.topics.iter().filter(|topic| named[&topic.name] == 1);
        let may_alter = |topic: &&CreatePartitionsTopic| {
            authorizer.may(AclOperation::Alter, AclResource::Topic(&topic.name))
        };
        let (allowed, denied): (Vec<_>, Vec<_>) = once.partition(may_alter);
        check_records(&allowed)?;
        for CreatePartitionsTopic { name, .. } in denied {
            results.push(result(name, Some(&AclResource::Topic(name).refusal())));
        }
        check_total(ctx, allowed.iter().copied())?;
        let mut quota = MutationQuota::of(ctx, STRICT_SINCE);
        let mut guard = PolicyGuard::of(ctx);
        let racks = OnceCell::new();
        let mut records = Vec::new();
        for topic in allowed {
            let created = create(ctx, topic, &racks, &mut quota, &mut guard);
            results.push(result(&topic.name, created.as_ref().err()));
            records.extend(created.into_iter().flatten());
        }
        if self.validate_only {
            records.clear();
        }
        let response = CreatePartitionsResponse::default()
            .with_throttle_time_ms(quota.throttle_time_ms())
            .with_results(results);
        Ok(guard.save_unless(self.validate_only, quota.save_in(Decision::write(records, response))))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        let results = self.topics.iter().map(|topic| result(&topic.name, Some(refusal)));
        CreatePartitionsResponse::default().with_results(results.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        // An empty request cannot time out.
        (!self.topics.is_empty()).then_some(self.timeout_ms)
    }

    fn can_be_late(&self) -> bool {
        // Duplicate topics are refused at once, so they cannot time out.
        any_named_once(self.topics.iter().map(|it| &it.name))
    }
}

fn result(name: &TopicName, refusal: Option<&Refusal>) -> CreatePartitionsTopicResult {
    // Kafka returns no message if the error code is sufficient.
    let says_more = |it: &&Refusal| it.code != ResponseError::UnknownTopicOrPartition;
    CreatePartitionsTopicResult::default()
        .with_name(name.clone())
        .with_error_code(refusal.map_or(0, Refusal::code))
        .with_error_message(refusal.filter(says_more).and_then(message))
}

/// Refuses very large requests as a whole, before any replicas are placed.
fn check_total<'a>(
    ctx: &DecisionContext<'_>,
    topics: impl Iterator<Item = &'a CreatePartitionsTopic>,
) -> Result<(), Refusal> {
    let additional = |request: &CreatePartitionsTopic| {
        let has = ctx.image.topic_by_name(&request.name)?.partition_count();
        Some((i64::from(request.count) - has as i64).max(0))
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
fn create(
    ctx: &DecisionContext<'_>,
    request: &CreatePartitionsTopic,
    racks: &OnceCell<Arc<Racks>>,
    quota: &mut MutationQuota,
    guard: &mut PolicyGuard<'_>,
) -> Result<Vec<Record>, Refusal> {
    let topic =
        ctx.image.topic_by_name(&request.name).ok_or_else(refusal::unknown_topic_or_partition)?;
    let additional = additional(&topic, request)?;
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
    let first = topic.partitions().next().map(|partition| partition.replica_count());
    let assigned = request.assignments.iter().flatten().next().map(|it| it.broker_ids.len());
    let default = ctx.settings.default_replication_factor as usize;
    guard.check_partitions(topic, additional, first.or(assigned).unwrap_or(default))?;
    quota.charge(additional)?;
    let placed = place(ctx, &topic, request, additional, racks)?;
    let mut records = Vec::with_capacity(additional);
    for (replicas, index) in placed.into_iter().zip(topic.next_partition_index()..) {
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
fn additional(topic: &TopicView<'_>, request: &CreatePartitionsTopic) -> Result<usize, Refusal> {
    let (has, wanted) = (topic.partition_count(), i64::from(request.count));
    match wanted - has as i64 {
        0 => Err(invalid_partitions(format!("Topic already has {has} partition(s)."))),
        more if more < 0 => Err(invalid_partitions(format!(
            "The topic {} currently has {has} partition(s); {wanted} would not be an increase.",
            topic.name()
        ))),
        // Partitions that were created over HTTP may have gaps in their indexes, up to the highest one.
        more if i64::from(topic.next_partition_index()) + more - 1 > PARTITION_INDEX_MAX.into() => {
            Err(invalid_partitions(format!(
                "The topic {} cannot have {more} more partition(s): their ids would be too high.",
                topic.name()
            )))
        }
        more => Ok(more as usize),
    }
}

/// The replicas of each new partition. A topic without partitions, which HTTP can create, gets the default
/// replication factor.
fn place(
    ctx: &DecisionContext<'_>,
    topic: &TopicView<'_>,
    request: &CreatePartitionsTopic,
    additional: usize,
    racks: &OnceCell<Arc<Racks>>,
) -> Result<Vec<Vec<BrokerId>>, Refusal> {
    let mut factor = topic.partitions().next().map(|partition| partition.replicas().len());
    let Some(assignments) = &request.assignments else {
        let factor = factor.map_or(ctx.settings.default_replication_factor, |it| it as i16);
        let racks = racks.get_or_init(|| new_partitions::racks(ctx));
        return racks.place(additional, factor, ctx.random);
    };
    for assignment in assignments {
        new_partitions::check_assignment(ctx, &assignment.broker_ids, factor)?;
        factor = Some(assignment.broker_ids.len());
    }
    Ok(assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect())
}

fn invalid_partitions(text: String) -> Refusal {
    Refusal::new(ResponseError::InvalidPartitions, text)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use crate::rules::test_cluster::{TestCluster, ids, numbers, topic_id};

    /// `NAME COUNT`, then the assignments as `1,2`; `-` means an empty list of assignments.
    fn topic(text: &str) -> CreatePartitionsTopic {
        let mut words = text.split(' ');
        let name = StrBytes::from_string(words.next().unwrap_or_default().to_owned());
        let count = words.next().unwrap_or_default().parse().unwrap();
        let assignment = |word: &str| {
            let brokers: Vec<i32> = word.split(',').map(|id| id.parse().unwrap()).collect();
            CreatePartitionsAssignment::default().with_broker_ids(ids(&brokers))
        };
        let words: Vec<&str> = words.collect();
        let by_hand = !words.is_empty();
        let assignments = words.into_iter().filter(|word| *word != "-").map(assignment);
        let assignments: Vec<_> = assignments.collect();
        CreatePartitionsTopic::default()
            .with_name(TopicName(name))
            .with_count(count)
            .with_assignments(by_hand.then_some(assignments))
    }

    fn request(topics: &[&str]) -> CreatePartitionsRequest {
        let topics = topics.iter().map(|text| topic(text)).collect();
        CreatePartitionsRequest::default().with_topics(topics)
    }

    fn fixture() -> TestCluster {
        TestCluster::new().brokers(3).topic("a", &[&[1, 2], &[2, 3]]).topic("b", &[&[1]])
    }

    /// Adds partitions, and checks the error codes and the written partitions, as `INDEX:REPLICAS`.
    #[track_caller]
    fn check(topics: &[&str], codes: &[i16], written: &[&str]) {
        let decision = request(topics).decide(&fixture().ctx(3)).unwrap();
        let found: Vec<i16> = decision.response.results.iter().map(|it| it.error_code).collect();
        assert_eq!(found, codes, "{topics:?}: {:?}", decision.response);
        let line = |record: &Record| match record {
            Record::Partition(it) => format!("{}:{:?}", it.partition_id, numbers(&it.replicas)),
            other => panic!("{other:?}"),
        };
        assert_eq!(decision.records.iter().map(line).collect::<Vec<_>>(), written, "{topics:?}");
    }

    #[test]
    fn by_hand() {
        check(&["a 4 3,1 1,2"], &[0], &["2:[3, 1]", "3:[1, 2]"]);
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
            check(&[text], &[code], &[]);
        }
        check(&["a 3 1,2", "b 2 3", "b 3 1"], &[42, 0], &["2:[1, 2]"]);
    }

    #[test]
    fn placed_with_as_many_replicas_as_before() {
        let decision = request(&["a 12", "b 3"]).decide(&fixture().ctx(3)).unwrap();
        let factor = |record: &Record| match record {
            Record::Partition(it) => it.replicas.len(),
            other => panic!("{other:?}"),
        };
        let factors: Vec<usize> = decision.records.iter().map(factor).collect();
        assert_eq!(factors, [vec![2; 10], vec![1; 2]].concat());
    }

    #[test]
    fn fenced_brokers() {
        let fixture = fixture().fenced(&[1]);
        let decision = request(&["a 3 1,2", "b 2 1"]).decide(&fixture.ctx(3)).unwrap();
        let codes: Vec<i16> = decision.response.results.iter().map(|it| it.error_code).collect();
        assert_eq!(codes, [0, 39]);
        let Record::Partition(partition) = &decision.records[0] else { panic!("a partition") };
        assert_eq!(numbers(&partition.isr), [2]);
        let decision = request(&["b 2"]).decide(&fixture.fenced(&[2, 3]).ctx(3)).unwrap();
        assert_eq!(decision.response.results[0].error_code, 38);
    }

    #[test]
    fn too_many_partitions_are_none() {
        let answer = fixture().send(&request(&["a 10002", "nosuch 9", "b 1"]), 3);
        let codes = |answer: &CreatePartitionsResponse| -> Vec<i16> {
            answer.results.iter().map(|it| it.error_code).collect()
        };
        assert_eq!(codes(&answer), [0, 3, 37]);
        let answer = fixture().send(&request(&["a 10002", "b 2"]), 3);
        assert_eq!(codes(&answer), [44, 44]);
        let text = answer.results[0].error_message.as_deref();
        let excessive = "Excessively large number of additional partitions per request.";
        assert_eq!(text, Some(excessive));
    }

    #[test]
    fn validating_only_writes_nothing() {
        let request = request(&["a 3", "b 1"]).with_validate_only(true);
        let decision = request.decide(&fixture().ctx(3)).unwrap();
        let codes: Vec<i16> = decision.response.results.iter().map(|it| it.error_code).collect();
        assert_eq!((codes, decision.records.len()), (vec![0, 37], 0));
    }

    #[test]
    fn adding_partitions_above_the_mutation_quota_is_refused_or_throttled() {
        let mut fixture = fixture().mutation_rate(1.0);
        let codes = |answer: &CreatePartitionsResponse| -> Vec<i16> {
            answer.results.iter().map(|it| it.error_code).collect()
        };
        let answer = fixture.send(&request(&["a 14", "b 2"]), 3);
        assert_eq!((codes(&answer), answer.throttle_time_ms), (vec![0, 89], 1_000));
        let answer = fixture.send(&request(&["b 2"]), 2);
        assert_eq!((codes(&answer), answer.throttle_time_ms), (vec![0], 2_000));
    }

    #[test]
    fn only_a_topic_that_is_named_once_can_be_late() {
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
    fn behind_the_last_index_there_is_no_room() {
        let mut fixture = fixture();
        let partition = fixture.image.partition(topic_id("b"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        record.partition_id = PARTITION_INDEX_MAX - 1;
        fixture.write([record]);
        assert_eq!(fixture.send(&request(&["b 4"]), 3).results[0].error_code, 37);
        assert_eq!(fixture.send(&request(&["b 3"]), 3).results[0].error_code, 0);
        assert_eq!(fixture.send(&request(&["b 4"]), 3).results[0].error_code, 37);
    }
}
