//! DeleteTopics (20), v1 to v6 (`ControllerApis.deleteTopics`, 4.3.1).
//!
//! Topics are identified by name or, from v6 on, by id. Applying a RemoveTopicRecord also removes partitions
//! and configurations. The results are in random order, so that their positions reveal nothing
//! about topics that the caller may not describe. For such a topic, the response shows neither whether a name
//! exists nor the name of an id.
//!
//! Unlike Kafka, YAKt also writes a deletion of each configuration key. A broker that replays a topic's first key and
//! its RemoveTopicRecord in one step, as after a restart, keeps the keys and applies them to the next topic of that name
//! (`ConfigurationsDelta.replay`, 3.9 to 4.4.0). The deletions come after the RemoveTopicRecord, so no offset has the
//! topic without its configuration: no broker applies its default retention to it, and the history has the keys.

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};

use super::{WriteRequest, check_record_count, count_names, message};
use crate::base::ids::{ApiKey, ConfigResource, TopicId, Uuid};
use crate::base::refusal::{self, Refusal};
use crate::image::Image;
use crate::records::batch::BATCH_BYTES_MAX;
use crate::records::{Record, RemoveTopicRecord};
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::access::mutation_quota::MutationQuota;
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::stored_state::config_record;
use crate::rules::topics::placement::shuffle;
use crate::rules::{Decision, DecisionContext};

/// The first version in which clients know THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_SINCE: i16 = 5;

/// After this many deleted partitions, further topics are refused: partitions are removed from the image one
/// by one, and no other request is decided meanwhile. A single topic may have more.
const PARTITIONS_PER_REQUEST_MAX: usize = 200_000;

/// Most bytes of the deletions of keys in one request. The rest of the batch holds the RemoveTopicRecords and the
/// records of earlier requests.
const KEY_DELETION_BYTES_MAX: usize = BATCH_BYTES_MAX - 1024 * 1024;
/// Most bytes of such a deletion in a batch, without the names of its topic and its key.
const KEY_DELETION_OVERHEAD_BYTES_MAX: usize = 32;

impl WriteRequest for DeleteTopicsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        delete_topics(self, ctx, PARTITIONS_PER_REQUEST_MAX)
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        let by_name = self.topic_names.iter().map(|name| (Some(name), Uuid::nil()));
        let by_state = self.topics.iter().map(|topic| (topic.name.as_ref(), topic.topic_id));
        // If the whole request fails, Kafka omits the messages in this response.
        let results = by_name
            .chain(by_state)
            .map(|(name, id)| error_result(name, id, refusal).with_error_message(None));
        DeleteTopicsResponse::default().with_responses(results.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        // An empty request cannot time out.
        (!(self.topics.is_empty() && self.topic_names.is_empty())).then_some(self.timeout_ms)
    }

    fn can_be_late(&self) -> bool {
        // Duplicate topics are refused at once, so they cannot time out.
        let TopicsToDelete { counts_by_name: names, counts_by_id: ids } =
            requested_topics(self, &mut Vec::new());
        names.into_values().chain(ids.into_values()).any(|count| count == 1)
    }
}

fn delete_topics(
    request: &DeleteTopicsRequest,
    ctx: &DecisionContext<'_>,
    partitions_max: usize,
) -> Result<Decision<DeleteTopicsResponse>, Refusal> {
    check_deletion_enabled(ctx)?;
    let mut results = Vec::with_capacity(request.topics.len().max(request.topic_names.len()));
    let names_and_ids = requested_topics(request, &mut results);
    let to_delete = topics_to_delete(ctx, names_and_ids, &mut results);
    let mut quota = MutationQuota::of(ctx, STRICT_QUOTA_SINCE);
    let mut guard = PolicyGuard::of(ctx);
    let mut records = Vec::new();
    let mut deleted_resources = Vec::new();
    let mut partitions = 0;
    for (topic_id, name) in to_delete {
        let Some(name) = name else { continue };
        let count = ctx.image.topic(topic_id).map_or(0, |topic| topic.partition_count());
        let is_below_limit = partitions < partitions_max;
        let charge = |()| {
            if is_below_limit { quota.charge(count) } else { Err(refusal::too_many_records()) }
        };
        match guard.check_deletion(&name).and_then(charge) {
            Ok(()) => {
                partitions += count;
                records.push(RemoveTopicRecord { topic_id }.into());
                deleted_resources.push(ConfigResource::topic(name.as_str()));
                results.push(success_result(name, topic_id));
            }
            Err(refusal) => results.push(error_result(Some(&name), topic_id, &refusal)),
        }
    }
    check_record_count(&records)?;
    records.extend(key_deletions(ctx.image, &deleted_resources));
    shuffle(&mut results, ctx.random);
    let response = DeleteTopicsResponse::default()
        .with_throttle_time_ms(quota.throttle_time_ms())
        .with_responses(results);
    Ok(guard.save_in(quota.save_in(Decision::write(records, response))))
}

/// The records that delete the keys of these topics, as many as the batch holds. They count against no limit of Kafka,
/// which accepts the request without them.
fn key_deletions(image: &Image, resources: &[ConfigResource]) -> Vec<Record> {
    let keys = resources.iter().flat_map(|resource| {
        let entries = image.config(resource).into_iter().flat_map(|config| config.iter());
        entries.map(move |(key, _)| (resource, key))
    });
    let mut bytes = 0;
    let fitting_keys = keys.take_while(|(resource, key)| {
        bytes += KEY_DELETION_OVERHEAD_BYTES_MAX + resource.name.len() + key.len();
        bytes <= KEY_DELETION_BYTES_MAX
    });
    fitting_keys.map(|(resource, key)| config_record(resource, key, None)).collect()
}

fn check_deletion_enabled(ctx: &DecisionContext<'_>) -> Result<(), Refusal> {
    if ctx.settings.delete_topic_enable {
        Ok(())
    } else if ctx.version < 3 {
        Err(refusal::invalid_request("This version does not support topic deletion."))
    } else {
        Err(Refusal::new(ResponseError::TopicDeletionDisabled, "Topic deletion is disabled."))
    }
}

/// The topics of the request, with the number of times that each is listed.
struct TopicsToDelete<'a> {
    counts_by_name: BTreeMap<&'a TopicName, u32>,
    counts_by_id: BTreeMap<TopicId, u32>,
}

/// Separates names and ids. Entries with neither or both are refused at once.
fn requested_topics<'a>(
    request: &'a DeleteTopicsRequest,
    results: &mut Vec<DeletableTopicResult>,
) -> TopicsToDelete<'a> {
    let mut ids = BTreeMap::new();
    let mut names: Vec<&TopicName> = request.topic_names.iter().collect();
    for topic in &request.topics {
        let id = topic.topic_id;
        match &topic.name {
            Some(name) if id.is_nil() => names.push(name),
            Some(name) => {
                let reason = "You may not specify both topic name and topic id.";
                results.push(error_result(Some(name), id, &refusal::invalid_request(reason)));
            }
            None if id.is_nil() => {
                let reason = "Neither topic name nor id were specified.";
                results.push(error_result(None, id, &refusal::invalid_request(reason)));
            }
            None => *ids.entry(id).or_default() += 1,
        }
    }
    TopicsToDelete { counts_by_name: count_names(names.into_iter()), counts_by_id: ids }
}

/// The topic to delete and the name for the response; `None` if the topic is listed more than once, by name
/// or id. An error if it cannot be deleted.
fn topics_to_delete(
    ctx: &DecisionContext<'_>,
    TopicsToDelete { counts_by_name: names, counts_by_id: ids }: TopicsToDelete<'_>,
    results: &mut Vec<DeletableTopicResult>,
) -> BTreeMap<TopicId, Option<TopicName>> {
    let mut refuse = |name: Option<&TopicName>, id: TopicId, refusal: &Refusal| {
        results.push(error_result(name, id, refusal));
    };
    let authorizer = RequestAuthorizer::of(ctx, ApiKey::DeleteTopics);
    let may_delete_all = authorizer.may_also(AclOperation::Delete, AclResource::Cluster);
    let permissions = |name: &str| {
        let is_allowed =
            |operation| may_delete_all || authorizer.may(operation, AclResource::Topic(name));
        Permissions {
            can_describe: is_allowed(AclOperation::Describe),
            can_delete: is_allowed(AclOperation::Delete),
        }
    };
    let mut to_delete = BTreeMap::new();
    for (id, count) in ids {
        if count > 1 {
            refuse(None, id, &refusal::invalid_request("Duplicate topic id."));
            to_delete.insert(id, None);
        } else if let Some(topic) = ctx.image.topic(id) {
            let name = TopicName(topic.name().to_owned().into());
            match permissions(&name) {
                Permissions { can_delete: true, .. } => drop(to_delete.insert(id, Some(name))),
                Permissions { can_describe: true, .. } => {
                    refuse(Some(&name), id, &authorization_error(&name))
                }
                Permissions { .. } => refuse(None, id, &authorization_error(&name)),
            }
        } else {
            refuse(None, id, &refusal::unknown_topic_id());
        }
    }
    for (name, count) in names {
        if count > 1 {
            refuse(Some(name), Uuid::nil(), &refusal::duplicate_topic_name());
            continue;
        }
        let Permissions { can_describe: describe, can_delete: delete } = permissions(name);
        let topic = ctx.image.topic_by_name(name);
        if !describe || !delete && topic.is_some() {
            refuse(Some(name), Uuid::nil(), &authorization_error(name));
        } else if let Some(topic) = topic {
            let id = topic.id();
            if to_delete.insert(id, Some(name.clone())).is_some() {
                to_delete.insert(id, None);
                let reason = "The provided topic name maps to an ID that was already supplied.";
                refuse(Some(name), id, &refusal::invalid_request(reason));
            }
        } else {
            refuse(Some(name), Uuid::nil(), &refusal::unknown_topic_or_partition());
        }
    }
    to_delete
}

/// The caller's permissions for a topic.
struct Permissions {
    can_describe: bool,
    can_delete: bool,
}

fn authorization_error(name: &str) -> Refusal {
    AclResource::Topic(name).refusal()
}

fn success_result(name: TopicName, id: TopicId) -> DeletableTopicResult {
    DeletableTopicResult::default().with_name(Some(name)).with_topic_id(id).with_error_message(None)
}

fn error_result(name: Option<&TopicName>, id: TopicId, refusal: &Refusal) -> DeletableTopicResult {
    DeletableTopicResult::default()
        .with_name(name.cloned())
        .with_topic_id(id)
        .with_error_code(refusal.code())
        .with_error_message(message(refusal))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::delete_topics_request::DeleteTopicState;

    use super::*;
    use crate::records::TopicRecord;
    use crate::records::batch::BatchBuilder;
    use crate::rules::RECORDS_PER_DECISION_MAX;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    fn topic_name(text: &str) -> TopicName {
        TopicName(text.to_owned().into())
    }

    /// Topics to delete: `NAME`; `#NAME` by the id of the topic with that name; `NAME#NAME` by both; an empty
    /// string by neither.
    fn deletion_request(entries: &[&str]) -> DeleteTopicsRequest {
        let state = |text: &&str| {
            let (by_name, by_id) = text.split_once('#').unwrap_or((*text, ""));
            let id = if by_id.is_empty() { Uuid::nil() } else { topic_id(by_id) };
            DeleteTopicState::default()
                .with_name((!by_name.is_empty()).then(|| topic_name(by_name)))
                .with_topic_id(id)
        };
        DeleteTopicsRequest::default().with_topics(entries.iter().map(state).collect())
    }

    /// Deletes topics, and checks the results (`NAME#CODE`, sorted) and the number of records.
    #[track_caller]
    fn assert_delete_topics(entries: &[&str], expected: &[&str], records: usize) {
        let fixture =
            TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]).with_topic("b", &[&[1]]);
        let decision = deletion_request(entries).decide(&fixture.decision_context(6)).unwrap();
        let responses = decision.response.responses;
        let line = |result: &DeletableTopicResult| {
            let name = result.name.as_ref().map_or("", |name| name.as_str());
            format!("{name}#{}", result.error_code)
        };
        let mut actual: Vec<String> = responses.iter().map(line).collect();
        actual.sort();
        assert_eq!(actual, expected, "{entries:?}");
        assert_eq!(decision.records.len(), records, "{entries:?}");
    }

    #[test]
    fn topics_are_deleted_by_name_or_id() {
        assert_delete_topics(&["a"], &["a#0"], 1);
        assert_delete_topics(&["#a"], &["a#0"], 1);
        assert_delete_topics(&["a", "#b"], &["a#0", "b#0"], 2);
        assert_delete_topics(&["nosuch", "#nosuch", "a"], &["#100", "a#0", "nosuch#3"], 1);
        assert_delete_topics(&[], &[], 0);
    }

    #[test]
    fn keys_are_deleted_after_their_topic() {
        let [deleted, kept] = ["a", "b"].map(ConfigResource::topic);
        let fixture = TestCluster::new()
            .with_brokers(1)
            .with_topic("a", &[&[1]])
            .with_topic("b", &[&[1]])
            .with_config(deleted.clone(), "retention.ms", "1000")
            .with_config(deleted.clone(), "cleanup.policy", "compact")
            .with_config(kept, "retention.ms", "1000");
        let expected = [
            RemoveTopicRecord { topic_id: topic_id("a") }.into(),
            config_record(&deleted, "cleanup.policy", None),
            config_record(&deleted, "retention.ms", None),
        ];
        // The deletion of b is refused.
        for entries in [["a", "b", "b"], ["#a", "b", "#b"]] {
            let decision = deletion_request(&entries).decide(&fixture.decision_context(6)).unwrap();
            assert_eq!(decision.records, expected, "{entries:?}");
        }
    }

    #[test]
    fn largest_request_is_accepted_with_the_keys_that_fit() {
        let keys = ["cleanup.policy", "retention.bytes", "retention.ms"];
        for (name_length, key_count) in [(30, 30_000), (249, 24_909)] {
            let names: Vec<_> = (0..RECORDS_PER_DECISION_MAX)
                .map(|index| format!("{index:0name_length$}"))
                .collect();
            let mut fixture = TestCluster::new();
            fixture.write_records(names.iter().zip(1_000..).flat_map(|(name, id)| {
                let topic = TopicRecord { name: name.clone(), topic_id: Uuid::from_u128(id) };
                let resource = ConfigResource::topic(name.as_str());
                let configs = keys.map(|key| config_record(&resource, key, Some("1".to_owned())));
                std::iter::once(Record::from(topic)).chain(configs)
            }));
            let names: Vec<_> = names.iter().map(String::as_str).collect();
            let decision = deletion_request(&names).decide(&fixture.decision_context(6)).unwrap();
            assert!(decision.response.responses.iter().all(|result| result.error_code == 0));
            assert_eq!(decision.records.len(), names.len() + key_count);
            let mut batch = BatchBuilder::new(0, 1, 0);
            let version = fixture.image.features().metadata_version().unwrap();
            decision.records.iter().for_each(|record| batch.push(record, version).unwrap());
        }
    }

    #[test]
    fn duplicate_or_ambiguous_entries_are_rejected() {
        assert_delete_topics(&[""], &["#42"], 0);
        assert_delete_topics(&["a#a"], &["a#42"], 0);
        assert_delete_topics(&["a", "a", "a", "b"], &["a#42", "b#0"], 1);
        assert_delete_topics(&["#a", "#a"], &["#42"], 0);
        assert_delete_topics(&["a", "#a"], &["a#42"], 0);
        assert_delete_topics(&["#a", "#a", "a"], &["#42", "a#42"], 0);
    }

    #[test]
    fn topics_above_partition_limit_are_rejected() {
        let replicas: [&[i32]; 3] = [&[1]; 3];
        let fixture = TestCluster::new()
            .with_brokers(1)
            .with_topic("a", &replicas)
            .with_topic("b", &replicas);
        for (partitions_max, codes) in [(1, [0, 44]), (3, [0, 44]), (4, [0, 0])] {
            let decision = delete_topics(
                &deletion_request(&["a", "b"]),
                &fixture.decision_context(6),
                partitions_max,
            )
            .unwrap();
            let responses = decision.response.responses.iter();
            let mut actual: Vec<i16> = responses.map(|result| result.error_code).collect();
            actual.sort();
            assert_eq!(actual, codes, "{partitions_max}");
            assert_eq!(decision.records.len(), codes.iter().filter(|code| **code == 0).count());
        }
    }

    #[test]
    fn request_with_only_duplicate_topics_never_times_out() {
        assert!(deletion_request(&["a", "b", "a"]).can_be_late());
        assert!(deletion_request(&["a", "a", "#b"]).can_be_late());
        assert!(!deletion_request(&["a", "a", "#b", "#b"]).can_be_late());
    }

    #[test]
    fn old_versions_delete_by_name() {
        let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
        let request =
            DeleteTopicsRequest::default().with_topic_names(vec![topic_name("a"), topic_name("b")]);
        let decision = request.decide(&fixture.decision_context(5)).unwrap();
        let remove_record = RemoveTopicRecord { topic_id: topic_id("a") };
        assert_eq!(decision.records, [Record::from(remove_record)]);
        assert_eq!(fixture.apply_decision(decision).responses.len(), 2);
        assert!(fixture.image.topic_by_name("a").is_none());
    }

    #[test]
    fn deletion_can_be_switched_off() {
        let mut fixture = TestCluster::new();
        fixture.settings.delete_topic_enable = false;
        for (version, code) in [(1, 42), (2, 42), (3, 73), (6, 73)] {
            let request = deletion_request(&["a"]);
            let refusal = request.decide(&fixture.decision_context(version)).unwrap_err();
            let result = request.refuse(&refusal).responses.remove(0);
            assert_eq!((result.error_code, result.error_message), (code, None));
        }
    }

    #[test]
    fn deletion_above_quota_is_refused_or_throttled() {
        let replicas: Vec<&[i32]> = vec![&[1]; 12];
        let mut fixture = TestCluster::new()
            .with_brokers(1)
            .with_topic("a", &replicas)
            .with_topic("b", &[&[1]])
            .with_mutation_rate(1.0);
        assert_eq!(fixture.send_request(&deletion_request(&["a"]), 6).throttle_time_ms, 0);
        let response = fixture.send_request(&deletion_request(&["b"]), 6);
        let result = &response.responses[0];
        assert_eq!((result.error_code, response.throttle_time_ms), (89, 1_000));
        assert_eq!(result.error_message, None);
        let mut by_name = DeleteTopicsRequest::default();
        by_name.topic_names = vec![topic_name("b")];
        let response = fixture.send_request(&by_name, 4);
        let result = &response.responses[0];
        assert_eq!((result.error_code, response.throttle_time_ms), (0, 2_000));
    }
}
