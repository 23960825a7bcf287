//! Rules against the requests that create, change and delete topics.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, CreatePartitionsRequest,
    CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, TopicName,
    alter_configs_request as whole, incremental_alter_configs_request as incremental,
};
use kafka_protocol::protocol::StrBytes;

use super::report::{PolicyListing, PolicyReport};
use super::*;
use crate::api::yakt_only::{PolicyAction, PolicyRequest};
use crate::base::ids::BrokerId;
use crate::base::ids::ConfigResource;
use crate::health::{HealthEvidence, assess};
use crate::observations::broker_files::ReportedFiles;
use crate::rules::SoftStateChange;
use crate::rules::test_cluster::{TestCluster, broker_ids, topic_id};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const OK: &str = "";

/// The rules of the manual.
fn example_rules() -> String {
    let (_, text_after_marker) =
        include_str!("../../../../docs/policy.md").split_once("rules.properties -->\n\n").unwrap();
    text_after_marker
        .lines()
        .map_while(|line| line.strip_prefix("    "))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Four brokers that have reported Kafka's defaults.
fn cluster_with_known_files() -> TestCluster {
    let cluster = TestCluster::new().with_brokers(4);
    (1..=4).for_each(|id| cluster.report_file(id, ""));
    cluster
}

fn cluster_with_rules(rules: &str) -> TestCluster {
    set_rules(cluster_with_known_files(), rules)
}

fn set_rules(mut cluster: TestCluster, rules: &str) -> TestCluster {
    change_policy(&mut cluster, PolicyAction::Replace(rules.to_owned())).unwrap();
    cluster
}

fn policy_request(action: PolicyAction) -> PolicyRequest {
    PolicyRequest { action, is_dry_run: false, listing: None }
}

fn change_policy(cluster: &mut TestCluster, action: PolicyAction) -> Result<(), String> {
    let decision = policy_request(action).decide(&cluster.decision_context(0));
    cluster.apply_decision(decision.map_err(|refusal| refusal.text)?);
    Ok(())
}

fn preview_policy(cluster: &TestCluster, action: PolicyAction) -> PolicyReport {
    policy_request(action)
        .preview(
            &cluster.decision_context(0),
            &PolicyListing { limit: 100, ..PolicyListing::default() },
        )
        .unwrap()
}

fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The message of a POLICY_VIOLATION, the code of another error, or nothing.
fn outcome_text(code: i16, message: Option<&StrBytes>) -> String {
    match code {
        0 => String::new(),
        44 => message.unwrap().to_string(),
        _ => format!("{code}: {}", message.map(|message| message.as_str()).unwrap_or_default()),
    }
}

/// `NAME PARTITIONS REPLICAS KEY=VALUE…`.
fn creatable_topic(spec: &str) -> CreatableTopic {
    let parts: Vec<_> = spec.split_whitespace().collect();
    let config = |word: &&str| {
        let (key, value) = word.split_once('=').unwrap();
        CreatableTopicConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)))
    };
    CreatableTopic::default()
        .with_name(TopicName(str_bytes(parts[0])))
        .with_num_partitions(parts[1].parse().unwrap())
        .with_replication_factor(parts[2].parse().unwrap())
        .with_configs(parts[3..].iter().map(config).collect())
}

fn create_request(topics: &[&str]) -> CreateTopicsRequest {
    CreateTopicsRequest::default()
        .with_topics(topics.iter().map(|spec| creatable_topic(spec)).collect())
}

/// `KEY=VALUE` sets, `KEY` deletes.
fn alter_configs_resource(kind: i8, name: &str, spec: &str) -> incremental::AlterConfigsResource {
    let config = |word: &str| {
        let (key, value) =
            word.split_once('=').map_or((word, None), |(key, value)| (key, Some(value)));
        incremental::AlterableConfig::default()
            .with_name(str_bytes(key))
            .with_config_operation(i8::from(value.is_none()))
            .with_value(value.map(str_bytes))
    };
    incremental::AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(str_bytes(name))
        .with_configs(spec.split_whitespace().map(config).collect())
}

/// Requests that return their [`outcome`].
trait Requests {
    fn create_topics(&mut self, request: &CreateTopicsRequest) -> Vec<String>;
    fn create_topic(&mut self, topic: &str) -> String;
    fn create_partitions(&mut self, topics: &[(&str, i32)]) -> Vec<String>;
    fn alter_configs(&mut self, kind: i8, name: &str, spec: &str) -> String;
    fn replace_configs(&mut self, kind: i8, name: &str, spec: &str) -> String;
    fn reassign_partition(&mut self, topic: &str, replicas: Option<&[i32]>) -> String;
    fn delete_topic(&mut self, topic: DeleteTopicState) -> String;
}

impl Requests for TestCluster {
    fn create_topics(&mut self, request: &CreateTopicsRequest) -> Vec<String> {
        self.send_request(request, 7)
            .topics
            .iter()
            .map(|result| outcome_text(result.error_code, result.error_message.as_ref()))
            .collect()
    }
    fn create_topic(&mut self, topic: &str) -> String {
        self.create_topics(&create_request(&[topic])).remove(0)
    }
    fn create_partitions(&mut self, topics: &[(&str, i32)]) -> Vec<String> {
        let topic = |(name, count): &(&str, i32)| {
            CreatePartitionsTopic::default()
                .with_name(TopicName(str_bytes(name)))
                .with_count(*count)
                .with_assignments(None)
        };
        let request =
            CreatePartitionsRequest::default().with_topics(topics.iter().map(topic).collect());
        self.send_request(&request, 3)
            .results
            .iter()
            .map(|result| outcome_text(result.error_code, result.error_message.as_ref()))
            .collect()
    }
    fn alter_configs(&mut self, kind: i8, name: &str, spec: &str) -> String {
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![alter_configs_resource(kind, name, spec)]);
        let result = self.send_request(&request, 1).responses.remove(0);
        outcome_text(result.error_code, result.error_message.as_ref())
    }
    fn replace_configs(&mut self, kind: i8, name: &str, spec: &str) -> String {
        let configs = alter_configs_resource(kind, name, spec).configs.into_iter();
        let configs = configs.map(|config| {
            whole::AlterableConfig::default().with_name(config.name).with_value(config.value)
        });
        let resource = whole::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(name))
            .with_configs(configs.collect());
        let result = self
            .send_request(&AlterConfigsRequest::default().with_resources(vec![resource]), 2)
            .responses
            .remove(0);
        outcome_text(result.error_code, result.error_message.as_ref())
    }
    fn reassign_partition(&mut self, topic: &str, replicas: Option<&[i32]>) -> String {
        let partition = ReassignablePartition::default().with_replicas(replicas.map(broker_ids));
        let topic = ReassignableTopic::default()
            .with_name(TopicName(str_bytes(topic)))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let result = self.send_request(&request, 1).responses.remove(0).partitions.remove(0);
        outcome_text(result.error_code, result.error_message.as_ref())
    }
    fn delete_topic(&mut self, topic: DeleteTopicState) -> String {
        let result = self
            .send_request(&DeleteTopicsRequest::default().with_topics(vec![topic]), 6)
            .responses
            .remove(0);
        outcome_text(result.error_code, result.error_message.as_ref())
    }
}

fn deletion_by_name(name: &str) -> DeleteTopicState {
    DeleteTopicState::default().with_name(Some(TopicName(str_bytes(name))))
}

#[track_caller]
fn assert_contains(outcome: String, part: &str) {
    assert!(outcome.contains(part), "{outcome:?}");
}

#[test]
fn absent_or_satisfied_rules_change_no_decision() {
    let mut without_policy = TestCluster::new().with_brokers(4);
    assert!(
        TopicPolicy::from_cache(&without_policy.image, &without_policy.soft_state.policy_cache)
            .is_none()
    );
    let with_policy = cluster_with_rules("all.replication.factor=2..");
    let request = create_request(&["a 2 2 retention.ms=5", "a/b 1 2", "c 1 9"]);
    let (decision_without_policy, decision_with_policy) =
        (without_policy.decide(&request, 7).unwrap(), with_policy.decide(&request, 7).unwrap());
    assert_eq!(
        (decision_without_policy.response, decision_without_policy.records),
        (decision_with_policy.response, decision_with_policy.records)
    );
    assert_eq!(without_policy.create_topic("__consumer_offsets 1 1"), OK);
    assert_eq!(without_policy.delete_topic(deletion_by_name("__consumer_offsets")), OK);
}

#[test]
fn violating_topic_is_refused_without_using_quota() {
    let limited_cluster = || {
        cluster_with_rules("all.replication.factor=3..\nall.partitions=..200")
            .with_mutation_rate(1.0)
    };
    let request = create_request(&["a 1 3", "orders 100 1", "c 1 3"]);
    let expected = [OK, "Rule all: replication.factor of orders is 1, and must be at least 3.", OK];
    assert_eq!(
        limited_cluster().create_topics(&request.clone().with_validate_only(true)),
        expected
    );
    let mut cluster = limited_cluster();
    let quota = |request| {
        let changes = cluster.decide(request, 7).unwrap().soft_state_changes.into_iter();
        changes
            .filter(|change| matches!(change, SoftStateChange::Mutations { .. }))
            .collect::<Vec<_>>()
    };
    let valid_request = create_request(&["a 1 3", "c 1 3"]);
    assert!(quota(&request).len() == 1 && quota(&request) == quota(&valid_request));
    assert_eq!(cluster.create_topics(&request), expected);
    assert_eq!(cluster.image.topics().map(|topic| topic.name()).collect::<Vec<_>>(), ["a", "c"]);
    // Kafka's own checks come first.
    assert_contains(cluster.create_topic("a 1 1"), "36: ");
    assert_contains(cluster.create_topic("x 1 1 no.such.key=1"), "40: ");
}

#[test]
fn refusal_lists_violations_and_marks_defaults() {
    let mut cluster = cluster_with_rules(
        "a.name=[a-z]+[.].+\na.partitions=3,6\na.replication.factor=2..3\nb.config.retention.ms=1h..1d\n\
         b.config.compression.type=zstd, lz4",
    );
    assert_eq!(
        cluster.create_topic("x -1 -1 compression.type=gzip"),
        "Rule a: the name x must match [a-z]+[.].+. \
         Rule a: partitions of x is 1 by default, and must be one of 3, 6. \
         Rule a: replication.factor of x is 1 by default, and must be between 2 and 3. \
         Rule b: compression.type of x is gzip, and must be one of zstd, lz4. \
         Rule b: retention.ms of x is 604800000 (7d) by default, and must be between 3600000 (1h) and 86400000 (1d)."
    );
    assert_eq!(
        cluster.alter_configs(BROKER, "", "log.retention.ms=7200000 compression.type=lz4"),
        OK
    );
    assert_eq!(cluster.create_topic("x.y 6 2"), OK, "the new defaults apply");

    let many_rules: String = (0..100).map(|number| format!("r{number}.partitions=2..\n")).collect();
    let refusal = set_rules(cluster, &many_rules).create_topic("x 1 1");
    let listed_count = refusal.matches("Rule ").count();
    assert!(
        refusal.len() < 2_000
            && refusal.ends_with(&format!("Further violations: {}.", 100 - listed_count)),
        "{refusal}"
    );
}

#[test]
fn manual_assignment_is_checked() {
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(broker_ids(&[1]))
    };
    let mut request = create_request(&["x -1 -1"]);
    request.topics[0].assignments = (0..3).map(assignment).collect();
    assert_eq!(
        cluster_with_rules("a.partitions=..2\na.replication.factor=2..").create_topics(&request),
        [
            "Rule a: partitions of x is 3, and must be at most 2. Rule a: replication.factor of x is 1, and must be at least 2."
        ]
    );
}

#[test]
fn no_change_makes_a_topic_violate_a_rule() {
    let mut cluster = cluster_with_rules(
        "a.partitions=..4\na.replication.factor=3..\na.config.min.insync.replicas=2..\na.config.cleanup.policy=compact",
    );
    assert_eq!(cluster.create_topic("t 2 3 min.insync.replicas=2 cleanup.policy=compact"), OK);
    let end = cluster.image.end_offset();
    assert_eq!(
        cluster.create_partitions(&[("t", 5)]),
        ["Rule a: partitions of t is 5, and must be at most 4."]
    );
    assert_contains(
        cluster.reassign_partition("t", Some(&[1, 2])),
        "replication.factor of t is 2, and must be at least 3",
    );
    assert_contains(
        cluster.alter_configs(TOPIC, "t", "min.insync.replicas=1"),
        "min.insync.replicas of t is 1, and",
    );
    assert_contains(
        cluster.alter_configs(TOPIC, "t", "min.insync.replicas"),
        "min.insync.replicas of t is 1 by default",
    );
    assert_contains(
        cluster.alter_configs(TOPIC, "t", "cleanup.policy=delete,compact"),
        "is compact,delete, and must be compact",
    );
    assert_contains(
        cluster.alter_configs(TOPIC, "t", "cleanup.policy="),
        "is empty, and must be compact",
    );
    assert_contains(
        cluster.replace_configs(TOPIC, "t", "min.insync.replicas=2"),
        "cleanup.policy of t is delete by default",
    );
    assert_eq!(cluster.image.end_offset(), end);
    assert_eq!(cluster.create_partitions(&[("t", 4)]), [OK]);
    assert_eq!(
        cluster.replace_configs(TOPIC, "t", "min.insync.replicas=3 cleanup.policy=compact"),
        OK
    );
}

#[test]
fn existing_violating_topic_can_be_repaired() {
    let old_cluster = cluster_with_known_files().with_topic("Old", &[&[1]]);
    let old_cluster = old_cluster.with_config(ConfigResource::topic("Old"), "retention.ms", "-1");
    let mut cluster = set_rules(
        old_cluster,
        "a.name=[a-z]+\na.partitions=6..\na.replication.factor=3..\na.config.retention.ms=..1d",
    );
    assert_eq!(
        cluster.alter_configs(TOPIC, "Old", "flush.ms=5 leader.replication.throttled.replicas=*"),
        OK
    );
    assert_eq!(cluster.create_partitions(&[("Old", 2)]), [OK]);
    assert_eq!(cluster.alter_configs(TOPIC, "Old", "retention.ms=900000000"), OK);
    assert_contains(
        cluster.alter_configs(TOPIC, "Old", "retention.ms=900000001"),
        "must be at most 86400000 (1d)",
    );
    assert_eq!(
        cluster.alter_configs(TOPIC, "Old", "retention.ms"),
        OK,
        "the default of 7 days is nearer"
    );
    assert_eq!(cluster.reassign_partition("Old", Some(&[2])), OK);
    assert_eq!(cluster.reassign_partition("Old", Some(&[1, 2])), OK);
    assert_contains(
        cluster.reassign_partition("Old", Some(&[3])),
        "replication.factor of Old is 1",
    );
    assert_eq!(cluster.reassign_partition("Old", None), OK, "a cancellation is never refused");
    assert_eq!(cluster.delete_topic(deletion_by_name("Old")), OK);
}

#[test]
fn unlimited_retention_violates_maximum_unless_compacted() {
    let mut cluster = cluster_with_rules(
        "a.config.retention.ms=..30d\nb.topics=sized.*\nb.config.local.retention.bytes=..1GiB",
    );
    let unlimited_message =
        "retention.ms of t is -1 (unlimited), and must be at most 2592000000 (30d).";
    assert_contains(cluster.create_topic("t 1 1 retention.ms=-1"), unlimited_message);
    assert_contains(
        cluster.create_topic("t 1 1 retention.ms=-1 cleanup.policy=compact,delete"),
        unlimited_message,
    );
    assert_eq!(cluster.create_topic("t 1 1 retention.ms=-1 cleanup.policy=compact"), OK);
    assert_contains(cluster.alter_configs(TOPIC, "t", "cleanup.policy=delete"), unlimited_message);
    assert_contains(
        cluster.create_topic("sized 1 1 retention.bytes=-7"),
        "local.retention.bytes of sized is -1 (unlimited) by default",
    );
    assert_eq!(cluster.create_topic("sized 1 1 retention.bytes=1000"), OK);
}

#[test]
fn total_partition_limit_applies_within_one_request() {
    let mut cluster = cluster_with_rules("c.total.partitions=..10\nc.replication.factor=2..");
    let refusal =
        "Rule c: total.partitions of the cluster would be 11 with c, and must be at most 10.";
    assert_eq!(
        cluster.create_topics(&create_request(&["a 4 2", "b 4 2", "c 3 2"])),
        [OK, OK, refusal]
    );
    let results = cluster.create_partitions(&[("a", 6), ("b", 5)]);
    assert!(results[0].is_empty() && results[1].contains("would be 11 with b"), "{results:?}");
    for internal in [
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
        "__remote_log_metadata",
    ] {
        assert_eq!(cluster.create_topic(&format!("{internal} 50 1")), OK);
    }
    assert_contains(cluster.create_topic("__other 1 2"), "would be 211");
    let violations = preview_policy(&cluster, PolicyAction::Show).violations;
    assert_eq!(violations.len(), 1);
    assert_eq!(
        violations[0].message,
        "Rule c: total.partitions of the cluster is 210, and must be at most 10."
    );
}

/// A topic that a rule protects, one that is protected by name, and an internal one.
fn protected_cluster() -> TestCluster {
    let topics = ["prod.a", "named", "__consumer_offsets", "prod.a-changelog"];
    let cluster = topics.iter().fold(TestCluster::new().with_brokers(4), |cluster, name| {
        cluster.with_topic(name, &[&[1]])
    });
    let mut cluster = set_rules(
        cluster,
        "p.topics=prod[.].*|__consumer_offsets\np.except=.*-changelog\np.protect=true",
    );
    change_policy(&mut cluster, PolicyAction::Protect(vec!["named".to_owned()])).unwrap();
    (1..=4).for_each(|id| cluster.report_file(id, ""));
    cluster
}

#[test]
fn rules_judge_the_defaults_in_the_files_of_the_brokers() {
    let cluster = TestCluster::new().with_brokers(3).with_topic("old", &[&[1]]);
    let mut cluster = set_rules(
        cluster,
        "r.config.retention.ms=2d..\nr.config.unclean.leader.election.enable=false",
    );
    cluster.settings.given.insert("log.retention.hours".to_owned(), "168".to_owned());
    assert_contains(cluster.create_topic("a 1 1"), "retention.ms of a must be at least");
    assert_contains(cluster.create_topic("a 1 1"), "is unknown, because no broker has reported");
    assert_eq!(cluster.create_topic("own 1 1 retention.ms=604800000"), OK);
    assert_eq!(cluster.create_topic("compacted 1 1 cleanup.policy=compact"), OK);
    assert_eq!(cluster.alter_configs(TOPIC, "old", "max.message.bytes=2000000"), OK);
    assert_contains(cluster.alter_configs(TOPIC, "old", "retention.ms=1000"), "is 1000 (1s)");
    assert_contains(cluster.alter_configs(TOPIC, "own", "retention.ms"), "is unknown");

    cluster.report_file(1, "retention.ms=259200000");
    assert_eq!(cluster.create_topic("a 1 1"), OK, "the others do not count yet");
    cluster.report_file(3, "retention.ms=86400000");
    assert_contains(cluster.create_topic("b 1 1"), "is 86400000 (1d) by default");
    let mut cluster = cluster.with_fenced_brokers(&[3]);
    assert_eq!(cluster.create_topic("b 1 1"), OK);
}

#[test]
fn rules_follow_each_change_of_the_dynamic_defaults() {
    let mut cluster = cluster_with_rules("r.config.retention.ms=2d..");
    let changes = [
        ("", "log.retention.ms=86400000", "is 86400000 (1d) by default"),
        ("", "log.retention.ms=259200000", OK),
        ("2", "log.retention.ms=3600000", "is 3600000 (1h) by default"),
        ("3", "log.retention.ms=7200000", "is 3600000 (1h) by default"),
        ("2", "log.retention.ms", "is 7200000 (2h) by default"),
        ("3", "log.retention.ms", OK),
        ("", "log.retention.ms=1000 log.cleanup.policy=compact", OK),
        ("", "log.cleanup.policy", "is 1000 (1s) by default"),
    ];
    assert_eq!(cluster.create_topic("first 1 1"), OK);
    for (number, (broker, change, expected)) in changes.into_iter().enumerate() {
        assert_eq!(cluster.alter_configs(BROKER, broker, change), OK);
        let outcome = cluster.create_topic(&format!("t{number} 1 1"));
        assert_eq!(outcome.is_empty(), expected == OK, "{broker} {change}: {outcome}");
        assert_contains(outcome, expected);
    }
}

/// Four brokers whose files are unknown, and the protected topic `t` on brokers 1 and 2, with these `KEY=VALUE`.
fn cluster_with_protected_topic(spec: &str) -> TestCluster {
    let mut cluster = TestCluster::new().with_brokers(4).with_topic("t", &[&[1, 2]]);
    assert_eq!(cluster.alter_configs(TOPIC, "t", spec), OK);
    set_rules(cluster, "p.protect=true")
}

#[test]
fn omitted_key_is_judged_by_the_files_of_the_topics_brokers() {
    let mut cluster = cluster_with_protected_topic("retention.ms=604800000");
    cluster.settings.given.insert("log.retention.hours".to_owned(), "9999".to_owned());
    assert_eq!(
        cluster.replace_configs(TOPIC, "t", "max.message.bytes=2000000"),
        "Rule p: t is protected, and its retention.ms cannot be changed from 604800000 (7d) to the value in the file of \
         broker 1. The broker has not reported its file: it has not responded yet. To allow it, add the topic to p.except \
         with yakt policy."
    );
    cluster.report_file(1, "");
    cluster.report_file(2, "retention.ms=5000");
    assert_contains(
        cluster.alter_configs(TOPIC, "t", "retention.ms"),
        "cannot be lowered from 604800000 (7d) to 5000 (5s), the default of broker 2.",
    );
    cluster.report_file(2, "retention.ms=-1");
    let mut files = ReportedFiles::clone(&cluster.broker_files.current());
    files.get_mut(&BrokerId(2)).unwrap().broker_epoch -= 1;
    cluster.broker_files.replace(files);
    assert_contains(cluster.alter_configs(TOPIC, "t", "retention.ms"), "file of broker 2");
    cluster.report_file(2, "retention.ms=-1");
    assert_eq!(cluster.alter_configs(TOPIC, "t", "retention.ms"), OK, "3 and 4 have no replica");
    assert_contains(
        cluster.alter_configs(TOPIC, "t", "retention.ms=2592000000"),
        "cannot be lowered from -1 (unlimited) to 2592000000 (30d).",
    );
}

#[test]
fn unknown_file_allows_only_changes_that_are_safe_with_any_value() {
    let mut cluster =
        cluster_with_protected_topic("cleanup.policy=compact,delete delete.retention.ms=0");
    for (kind, name, spec) in [
        (TOPIC, "t", "retention.ms=2592000000"),
        (TOPIC, "t", "cleanup.policy"),
        (BROKER, "", "log.retention.ms=2592000000"),
        (BROKER, "2", "log.cleaner.min.compaction.lag.ms=5"),
    ] {
        assert_contains(cluster.alter_configs(kind, name, spec), "has not reported its file");
    }
    for (kind, name, spec) in [
        (TOPIC, "t", "segment.ms=5 delete.retention.ms unclean.leader.election.enable=false"),
        (TOPIC, "t", "retention.bytes=-1"),
        (BROKER, "3", "log.retention.ms=2592000000"),
        (BROKER, "", "log.cleaner.min.compaction.lag.ms=9223372036854775807"),
        (TOPIC, "t", "retention.ms=-1"),
    ] {
        assert_eq!(cluster.alter_configs(kind, name, spec), OK, "{spec}");
    }
}

#[test]
fn protection_covers_compaction_and_unclean_elections() {
    let mut cluster =
        cluster_with_protected_topic("cleanup.policy=compact min.compaction.lag.ms=31536000000");
    (1..=4).for_each(|id| cluster.report_file(id, ""));
    assert_contains(
        cluster.replace_configs(TOPIC, "t", "cleanup.policy=compact"),
        "min.compaction.lag.ms cannot be lowered from 31536000000 (365d) to 0",
    );
    let controller = cluster.settings.node_id.0.to_string();
    let unclean = "unclean.leader.election.enable=true";
    for (kind, name, spec, text) in [
        (TOPIC, "t", "delete.retention.ms=0", "lowered from 86400000 (1d) to 0."),
        (BROKER, "", "log.cleaner.delete.retention.ms=0", "lowered from 86400000 (1d) to 0."),
        (TOPIC, "t", unclean, "changed from false to true."),
        (BROKER, "", unclean, "changed from false to true."),
        (BROKER, controller.as_str(), unclean, "changed from false to true."),
    ] {
        assert_contains(cluster.alter_configs(kind, name, spec), text);
    }
    assert_eq!(cluster.alter_configs(BROKER, "1", unclean), OK, "brokers elect no leaders");
    let mut uncompacted_cluster = protected_cluster();
    assert_eq!(uncompacted_cluster.alter_configs(TOPIC, "named", "delete.retention.ms=0"), OK);
    assert_eq!(
        uncompacted_cluster.alter_configs(BROKER, "", "log.cleaner.delete.retention.ms=0"),
        OK
    );
}

#[test]
fn each_broker_has_its_own_layers() {
    let with_default = |cluster: TestCluster, resource, value| {
        cluster.with_config(resource, "log.retention.ms", value)
    };
    let broker = |id| ConfigResource::broker(BrokerId(id));
    let cluster = cluster_with_protected_topic("retention.ms=9000");
    let controller = broker(cluster.settings.node_id.0);
    let cluster = with_default(cluster, controller, "-1");
    let cluster = with_default(cluster, ConfigResource::cluster(), "9000");
    let mut cluster = with_default(cluster, broker(2), "5000");
    assert_contains(cluster.alter_configs(TOPIC, "t", "retention.ms"), "the default of broker 2");
    assert_eq!(cluster.alter_configs(BROKER, "2", "log.retention.ms=9000"), OK);
    assert_eq!(cluster.alter_configs(TOPIC, "t", "retention.ms"), OK);
    assert_contains(
        cluster.alter_configs(BROKER, "", "log.retention.ms=1"),
        "from 9000 (9s) to 1.",
    );
    assert_contains(
        cluster.replace_configs(BROKER, "", "min.insync.replicas=1"),
        "file of broker 1",
    );
    assert_contains(cluster.alter_configs(BROKER, "", "log.retention.ms=soon"), "file of broker 1");

    // Either change alone leaves all brokers at 9000.
    for id in ["1", "3", "4"] {
        assert_eq!(cluster.alter_configs(BROKER, id, "log.retention.ms=9000"), OK);
    }
    let changes = [("", "log.retention.ms=1"), ("1", "log.retention.ms")];
    for order in [[0, 1], [1, 0]] {
        let resources = order
            .map(|index: usize| alter_configs_resource(BROKER, changes[index].0, changes[index].1));
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.to_vec())
            .with_validate_only(true);
        let results = cluster.send_request(&request, 1).responses;
        assert_eq!([results[0].error_code, results[1].error_code], [0, 44]);
    }
}

#[test]
fn replica_is_not_assigned_to_a_broker_that_keeps_less() {
    let mut cluster = cluster_with_protected_topic("segment.ms=5000");
    for (id, spec) in [(1, "retention.ms=-1"), (3, ""), (4, "retention.ms=-1")] {
        cluster.report_file(id, spec);
    }
    assert_contains(
        cluster.reassign_partition("t", Some(&[1, 3])),
        "from -1 (unlimited) to 604800000 (7d), the default of broker 3.",
    );
    assert_eq!(cluster.reassign_partition("t", Some(&[1, 2, 4])), OK);
    cluster.report_file(2, "retention.ms=-1");
    assert_eq!(cluster.alter_configs(TOPIC, "t", "retention.ms=-1"), OK);
    assert_eq!(cluster.reassign_partition("t", Some(&[1, 2, 3, 4])), OK);
}

#[test]
fn rules_allow_the_min_isr_that_a_repair_needs() {
    let cluster = TestCluster::new()
        .with_brokers(3)
        .with_topic("old", &[&[1], &[1, 2]])
        .with_topic("new", &[&[1, 2, 3]])
        .with_config(ConfigResource::cluster(), "min.insync.replicas", "2");
    let mut cluster = set_rules(cluster, &example_rules());
    assert_contains(cluster.alter_configs(TOPIC, "new", "min.insync.replicas=1"), "at least 2");
    assert_eq!(cluster.alter_configs(TOPIC, "old", "min.insync.replicas=1"), OK);
    let violations = preview_policy(&cluster, PolicyAction::Show).violations;
    assert!(violations.iter().any(|violation| violation.field == "min.insync.replicas"));
    assert_eq!(cluster.alter_configs(TOPIC, "old", "min.insync.replicas"), OK);
}

#[test]
fn rule_without_topics_gets_a_warning() {
    let cluster = TestCluster::new().with_brokers(1).with_topic("prod-eu", &[&[1]]);
    for (rules, warning) in [
        (
            "p.topics=prod-*\np.protect=true",
            "Rule p protects no topic. p.topics=prod-* is a regular expression. Did you mean prod-.*?",
        ),
        ("p.topics=prod[.].*\np.protect=true", "Rule p protects no topic."),
        ("p.except=prod.*\np.protect=true", "Rule p protects no topic."),
        (
            "p.topics=a*|b[.]*|c[0-9]*\np.partitions=1",
            "Rule p applies to no topic. p.topics=a*|b[.]*|c[0-9]* is a regular expression. Did you mean a.*|b[.].*|c[0-9]*?",
        ),
        ("p.topics=future.*\np.partitions=1", ""),
        ("p.topics=prod-.*\np.protect=true", ""),
    ] {
        let report = preview_policy(&cluster, PolicyAction::Replace(rules.to_owned()));
        assert_eq!(report.warnings.concat(), warning);
    }
}

#[test]
fn topic_protection_applies_to_super_users() {
    let mut cluster = protected_cluster();
    cluster.settings.authorizer_is_set = true;
    cluster.settings.given.insert("remote.log.storage.system.enable".to_owned(), "true".to_owned());
    cluster.settings.super_users.insert("User:ANONYMOUS".to_owned());
    assert_eq!(
        cluster.delete_topic(deletion_by_name("prod.a")),
        "Rule p: prod.a is protected, and cannot be deleted. To allow it, add the topic to p.except with yakt policy."
    );
    assert_eq!(
        cluster.delete_topic(DeleteTopicState::default().with_topic_id(topic_id("named"))),
        "Topic named is protected, and cannot be deleted. To allow it, run yakt policy --unprotect named --yes."
    );
    assert_contains(cluster.delete_topic(deletion_by_name("__consumer_offsets")), "is protected");
    assert_eq!(cluster.delete_topic(deletion_by_name("prod.a-changelog")), OK);
    for topic in ["prod.a", "named"] {
        let mut alter = |spec| cluster.alter_configs(TOPIC, topic, spec);
        assert_contains(
            alter("retention.ms=1000"),
            "its retention.ms cannot be lowered from 604800000 (7d) to 1000 (1s).",
        );
        assert_contains(
            alter("retention.bytes=5"),
            "its retention.bytes cannot be lowered from -1 (unlimited) to 5.",
        );
        assert_contains(
            alter("cleanup.policy=compact"),
            "its cleanup.policy cannot be changed from delete to compact.",
        );
        assert_eq!(
            alter("retention.ms=-1 cleanup.policy=delete segment.ms=5 remote.storage.enable=true"),
            OK
        );
        assert_contains(
            alter("remote.storage.enable=false remote.log.delete.on.disable=true"),
            "from true to false",
        );
        assert_contains(alter("retention.ms"), "cannot be lowered from -1 (unlimited)");
        assert_contains(
            cluster.replace_configs(TOPIC, topic, "remote.storage.enable=true"),
            "cannot be lowered",
        );
    }
}

#[test]
fn broker_defaults_cannot_lower_protected_retention() {
    let mut cluster = protected_cluster();
    assert_contains(
        cluster.alter_configs(BROKER, "", "log.retention.ms=1000"),
        "Or set retention.ms on the topic",
    );
    assert_contains(
        cluster.alter_configs(BROKER, "2", "log.retention.bytes=1000"),
        "retention.bytes cannot be lowered",
    );
    assert_contains(
        cluster.alter_configs(BROKER, "", "log.cleanup.policy=compact"),
        "cleanup.policy cannot be changed",
    );
    assert_eq!(cluster.alter_configs(BROKER, "", "log.retention.ms=-1 log.retention.hours=1"), OK);
    assert_contains(
        cluster.alter_configs(BROKER, "", "log.retention.ms"),
        "from -1 (unlimited) to 604800000 (7d)",
    );
    for topic in ["prod.a", "named"] {
        assert_eq!(cluster.alter_configs(TOPIC, topic, "retention.ms=-1"), OK);
    }
    // The retention of a compacted topic has no effect.
    let mut cluster = cluster.with_config(
        ConfigResource::topic("__consumer_offsets"),
        "cleanup.policy",
        "compact",
    );
    // Each of the two changes alone would cut nothing.
    let both_resources = vec![
        alter_configs_resource(TOPIC, "named", "retention.ms"),
        alter_configs_resource(BROKER, "", "log.retention.ms=1000"),
    ];
    let both_request = IncrementalAlterConfigsRequest::default()
        .with_resources(both_resources)
        .with_validate_only(true);
    assert_eq!(
        cluster
            .send_request(&both_request, 1)
            .responses
            .iter()
            .map(|result| result.error_code)
            .collect::<Vec<_>>(),
        [0, 44]
    );
    assert_eq!(cluster.alter_configs(BROKER, "", "log.retention.ms=1000"), OK);
}

#[test]
fn protection_by_name_survives_rule_replacement() {
    let mut cluster = protected_cluster();
    let names = |name: &str| vec![name.to_owned()];
    let plan =
        preview_policy(&cluster, PolicyAction::Replace("p.topics=__.*\np.protect=true".to_owned()));
    assert_eq!(plan.unprotected, ["prod.a",]);
    assert_contains(
        change_policy(&mut cluster, PolicyAction::Unprotect(names("prod.a"))).unwrap_err(),
        "add it to p.except",
    );
    assert_contains(
        change_policy(&mut cluster, PolicyAction::Protect(names("nmaed"))).unwrap_err(),
        "does not exist",
    );
    assert_contains(
        change_policy(&mut cluster, PolicyAction::Replace("# nothing".to_owned())).unwrap_err(),
        "it has no rules",
    );
    change_policy(&mut cluster, PolicyAction::Clear).unwrap();
    assert_eq!(cluster.delete_topic(deletion_by_name("prod.a")), OK);
    assert_contains(cluster.delete_topic(deletion_by_name("named")), "is protected");
    change_policy(&mut cluster, PolicyAction::Unprotect(names("named"))).unwrap();
    assert_eq!(cluster.delete_topic(deletion_by_name("named")), OK);
    assert!(!has_policy(&cluster.image));
}

#[test]
fn warn_mode_reports_without_refusing() {
    let mut cluster = cluster_with_rules("w.replication.factor=3..\nw.protect=true\nw.mode=warn");
    let reported_violations = |changes: Vec<SoftStateChange>| match &changes[..] {
        [SoftStateChange::PolicyViolated(violations)] => {
            Some((violations[0].mode, violations[0].count))
        }
        _ => None,
    };
    let request = create_request(&["a 1 1", "b 1 2"]);
    assert_eq!(
        reported_violations(cluster.decide(&request, 7).unwrap().soft_state_changes),
        Some((PolicyMode::Warn, 2))
    );
    let validation_decision = cluster.decide(&request.clone().with_validate_only(true), 7);
    assert_eq!(reported_violations(validation_decision.unwrap().soft_state_changes), None);
    assert_eq!(cluster.create_topics(&request), [OK, OK]);
    let report = preview_policy(&cluster, PolicyAction::Show);
    assert_eq!((report.violation_count, report.protected_count), (2, 0));
    assert_eq!(cluster.alter_configs(BROKER, "", "log.retention.ms=1"), OK);
    assert_eq!(cluster.delete_topic(deletion_by_name("a")), OK);
}

#[test]
fn documented_rules_allow_common_application_topics() {
    let mut cluster = cluster_with_rules(&example_rules());
    cluster.settings.default_replication_factor = 3;
    assert_eq!(cluster.alter_configs(BROKER, "", "min.insync.replicas=2"), OK);
    let topics = include_str!("../../../../tests/data/clients/application-topics.txt").lines();
    for topic in topics.filter(|line| !line.starts_with('#')) {
        assert_eq!(cluster.create_topic(topic), OK);
    }
    let report = preview_policy(&cluster, PolicyAction::Show);
    assert_eq!((report.violations, report.rules[0].topic_count > 10), (Vec::new(), true));
    // The reset tool deletes the internal topics of an application.
    let names: Vec<_> = cluster.image.topics().map(|topic| topic.name().to_owned()).collect();
    for name in names.iter().filter(|name| name.starts_with("prod.app-")) {
        assert_eq!(cluster.delete_topic(deletion_by_name(name)), OK);
    }
}

#[test]
fn configuration_requests_can_neither_change_nor_delete_the_policy() {
    let mut cluster = protected_cluster();
    let report_before = preview_policy(&cluster, PolicyAction::Show);
    for spec in [
        "yakt.policy.p.protect=false",
        "yakt.policy.p.protect",
        "yakt.policy.p.mode=warn",
        "yakt.protected.named",
    ] {
        assert_contains(
            cluster.alter_configs(BROKER, "", spec),
            "cannot be altered: use yakt policy.",
        );
    }
    assert_eq!(cluster.replace_configs(BROKER, "", "min.insync.replicas=1"), OK);
    assert_eq!(
        cluster.alter_configs(BROKER, "1", "yakt.policy.p.mode=warn"),
        OK,
        "the key of one broker has no effect"
    );
    assert_eq!(preview_policy(&cluster, PolicyAction::Show), report_before);
}

#[test]
fn invalid_entry_is_reported_and_others_apply() {
    let stored_entries =
        [("a.partitions", "..2"), ("a.future", "1"), ("b.topics", "("), ("b.partitions", "9")];
    let store = |cluster: TestCluster, (key, value): &(&str, &str)| {
        cluster.with_config(ConfigResource::cluster(), &format!("{RULE_PREFIX}{key}"), value)
    };
    let mut cluster = stored_entries.iter().fold(TestCluster::new().with_brokers(1), store);
    assert_eq!(
        cluster.create_topic("t 3 1"),
        "Rule a: partitions of t is 3, and must be at most 2."
    );
    let (view, policy) = (cluster.decision_context(0).view, TopicPolicy::of(&cluster.image));
    let evidence = HealthEvidence { policy: Some(&policy), ..HealthEvidence::of(view, 0, None) };
    let problem = assess(&evidence).problems.pop().unwrap();
    assert_eq!(
        (&*problem.name, &problem.objects[..]),
        ("unreadable_policy", &["a", "b"].map(String::from)[..])
    );
    assert_contains(
        preview_policy(&cluster, PolicyAction::Show).warnings.remove(1),
        "The entry b.topics is not enforced",
    );
}

#[test]
fn preview_lists_new_violations_first_if_authorized() {
    let cluster = TestCluster::new()
        .with_brokers(4)
        .with_topic("a", &[&[1]])
        .with_topic("b", &[&[1, 2], &[1, 2, 3, 4]]);
    let mut cluster = set_rules(cluster, "r.replication.factor=2..");
    let action = PolicyAction::Replace("r.replication.factor=2..3".to_owned());
    let report = preview_policy(&cluster, action.clone());
    let listed_violations: Vec<_> =
        report.violations.iter().map(|violation| (&*violation.message, violation.is_new)).collect();
    assert_eq!(
        listed_violations,
        [
            ("Rule r: replication.factor of b is 4, and must be between 2 and 3.", true),
            ("Rule r: replication.factor of a is 1, and must be between 2 and 3.", false)
        ]
    );
    assert_eq!(
        (report.changes.len(), report.rules[0].topic_count, report.new_violation_count),
        (1, 2, 1)
    );
    cluster.settings.authorizer_is_set = true;
    assert_eq!(preview_policy(&cluster, action).violation_count, 0);
}
