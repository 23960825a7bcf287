//! Topics as text: `NAME PARTITIONS/RF`, or `NAME 0=1,2 1=2,3` with assignments, then `key=value`, or `key`
//! for a null value.

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopicConfig,
};
use kafka_protocol::protocol::StrBytes;

use super::*;
use crate::base::features::ELR_VERSION;
use crate::base::ids::Uuid;
use crate::rules::RECORDS_PER_DECISION_MAX;
use crate::rules::test_cluster::{TestCluster, broker_ids};

fn parse_topic(text: &str) -> CreatableTopic {
    let mut tokens = text.split(' ');
    let name = StrBytes::from_string(tokens.next().unwrap_or_default().to_owned());
    let mut topic = CreatableTopic::default()
        .with_name(TopicName(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1);
    for token in tokens {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        match (token.split_once('/'), token.split_once('=')) {
            (Some((count, factor)), _) => {
                topic.num_partitions = count.parse().unwrap();
                topic.replication_factor = factor.parse().unwrap();
            }
            (_, Some((index, brokers))) if index.parse::<i32>().is_ok() => {
                let brokers = brokers.split(',').filter(|id| !id.is_empty());
                let brokers: Vec<i32> = brokers.map(|id| id.parse().unwrap()).collect();
                let assignment = CreatableReplicaAssignment::default()
                    .with_partition_index(index.parse().unwrap())
                    .with_broker_ids(broker_ids(&brokers));
                topic.assignments.push(assignment);
            }
            (_, config) => {
                let (key, value) = config.unzip();
                let config = CreatableTopicConfig::default()
                    .with_name(text(key.unwrap_or(token)))
                    .with_value(value.map(text));
                topic.configs.push(config);
            }
        }
    }
    topic
}

fn topics_request(topics: &[&str]) -> CreateTopicsRequest {
    CreateTopicsRequest::default()
        .with_topics(topics.iter().map(|text| parse_topic(text)).collect())
}

/// Creates topics and checks the error codes, in the order of the response.
#[track_caller]
fn assert_create_topics(
    fixture: &TestCluster,
    topics: &[&str],
    codes: &[i16],
) -> Vec<CreatableTopicResult> {
    let decision = topics_request(topics)
        .decide(&fixture.decision_context(7))
        .expect("not refused as a whole");
    let results = decision.response.topics;
    let actual: Vec<i16> = results.iter().map(|result| result.error_code).collect();
    assert_eq!(actual, codes, "{topics:?}: {results:?}");
    for result in &results {
        assert_eq!(result.error_code == 0, result.error_message.is_none());
        assert_eq!(result.error_code == 0, result.topic_id != Uuid::nil());
    }
    results
}

/// The replicas and the ISR in each partition record, in order.
fn replicas_and_isrs(records: &[Record]) -> Vec<(Vec<i32>, Vec<i32>)> {
    let numbers = crate::rules::test_cluster::raw_ids;
    let partitions = records.iter().filter_map(|record| match record {
        Record::Partition(partition) => {
            assert_eq!((partition.leader_epoch, partition.partition_epoch), (0, 0));
            assert_eq!(partition.leader, partition.isr[0]);
            assert_eq!(partition.directories.len(), partition.replicas.len());
            Some((numbers(&partition.replicas), numbers(&partition.isr)))
        }
        _ => None,
    });
    partitions.collect()
}

#[test]
fn invalid_topics_get_kafka_error_codes() {
    let no_brokers = TestCluster::new();
    assert_create_topics(&no_brokers, &["a 1/1"], &[38]);
    let fixture = TestCluster::new().with_brokers(2).with_topic("old", &[&[1, 2]]);
    for (text, code) in [
        ("a 1/3", 38),
        ("a 1/0", 38),
        ("a 1/-2", 38),
        ("a/b 1/1", 17),
        (". 1/1", 17),
        (" 1/1", 17),
        ("a 0/1", 37),
        ("a -2/1", 37),
        ("a 0/0", 38),
        ("a 1/1 no.such.key=1", 40),
        ("a 1/1 retention.ms", 40),
        ("a 1/1 retention.ms=-2", 40),
        ("a 1/1 min.compaction.lag.ms=2 max.compaction.lag.ms=1", 40),
        ("a 1/-1 0=1", 42),
        ("a -1/1 0=1", 42),
        ("a 1=1", 39),
        ("a 0=1 2=1", 39),
        ("a 0=1 0=2", 39),
        ("a 0=9", 39),
        ("a 0=1,1", 39),
        ("a 0=", 39),
        ("a 0=1,2 1=1", 39),
        ("__cluster_metadata 1/1", 42),
        ("old 1/1", 36),
        ("old 1/9 no.such.key=1", 36),
        ("new 1/1", 0),
        ("new", 0),
        ("new 0=2,1 1=1,2 retention.ms=5", 0),
    ] {
        assert_create_topics(&fixture, &[text], &[code]);
    }
    assert_create_topics(&fixture, &[], &[]);
}

#[test]
fn topics_are_evaluated_one_by_one() {
    let fixture = TestCluster::new().with_brokers(2).with_topic("a_b", &[&[1]]);
    // Duplicates are last, also if they are listed three times.
    assert_create_topics(&fixture, &["x 1/1", "y 1/1", "x 1/1", "z 1/9", "x 1/1"], &[0, 38, 42]);
    assert_create_topics(&fixture, &["a.b 1/1", "a-b 1/1"], &[17, 0]);
    // Kafka creates both of these; YAKt creates the first.
    let results = assert_create_topics(&fixture, &["c.d 1/1", "c_d 1/1"], &[0, 17]);
    let text = results[1].error_message.clone().unwrap();
    assert!(text.contains("collides with existing topic"), "{text}");
}

/// All records of a decision can be encoded, for any metadata.version.
#[test]
fn topic_records_encode_at_every_metadata_version() {
    for metadata_version in [7, 14, 16, 17, 30] {
        let mut fixture = TestCluster::at_version(metadata_version).with_brokers(2).clear_records();
        let response = fixture.send_request(&topics_request(&["a 0=2,1"]), 7);
        assert_eq!(response.topics[0].error_code, 0, "{metadata_version}");
        let decision = topics_request(&["b 0=2,1"]).decide(&fixture.decision_context(7)).unwrap();
        for record in &decision.records {
            record.encode(metadata_version, &mut bytes::BytesMut::new()).unwrap();
        }
    }
}

#[test]
fn empty_request_never_times_out() {
    let empty_request = CreateTopicsRequest::default().with_timeout_ms(0);
    assert_eq!(empty_request.timeout_ms(), None);
    assert_eq!(topics_request(&["a 1/1"]).with_timeout_ms(0).timeout_ms(), Some(0));
}

#[test]
fn records_come_in_kafkas_order() {
    let mut fixture = TestCluster::new().with_brokers(3).clear_records();
    let texts = ["a 2/2 retention.ms=5 min.insync.replicas=2", "b 0=2,1"];
    let decision = topics_request(&texts).decide(&fixture.decision_context(7)).unwrap();
    let kinds: Vec<&str> = decision
        .records
        .iter()
        .map(|record| match record {
            Record::Topic(_) => "topic",
            Record::Config(config) => match config.name.as_str() {
                "min.insync.replicas" => "min isr",
                _ => "config",
            },
            Record::ClearElr(clear_elr) => {
                assert_eq!(clear_elr.topic_name, "a");
                "clear elr"
            }
            Record::Partition(_) => "partition",
            other => panic!("{other:?}"),
        })
        .collect();
    let expected =
        ["topic", "min isr", "config", "clear elr", "partition", "partition", "topic", "partition"];
    assert_eq!(kinds, expected);
    assert_eq!(replicas_and_isrs(&decision.records)[2], (vec![2, 1], vec![2, 1]));
    fixture.apply_decision(decision);
    assert_eq!(fixture.image.topic_by_name("a").unwrap().partition_count(), 2);

    let without_elr = TestCluster::new().with_feature(ELR_VERSION, 0).with_brokers(3);
    let decision = topics_request(&texts).decide(&without_elr.decision_context(7)).unwrap();
    assert!(!decision.records.iter().any(|record| matches!(record, Record::ClearElr(_))));
}

#[test]
fn fenced_replicas_begin_outside_the_isr() {
    let fixture = TestCluster::new().with_brokers(3).with_fenced_brokers(&[2]);
    let decision =
        topics_request(&["a 0=2,1,3", "b 0=2"]).decide(&fixture.decision_context(7)).unwrap();
    assert_eq!(replicas_and_isrs(&decision.records), [(vec![2, 1, 3], vec![1, 3])]);
    assert_eq!(decision.response.topics[1].error_code, 39);
    // Automatic placement uses a fenced broker only if necessary, and never as the leader.
    let decision =
        topics_request(&["c 30/2", "d 30/3"]).decide(&fixture.decision_context(7)).unwrap();
    for (replicas, isr) in replicas_and_isrs(&decision.records) {
        assert!(isr.len() == 2 && !isr.contains(&2), "{isr:?}");
        assert!(replicas.len() == 3 || !replicas.contains(&2), "{replicas:?}");
    }
}

#[test]
fn shutting_down_brokers_get_no_replicas() {
    use crate::rules::SoftStateChange;
    let mut fixture = TestCluster::new().with_brokers(2);
    let offset = fixture.image.end_offset();
    fixture.soft_state.apply(SoftStateChange::ShuttingDown { broker: BrokerId(2), offset });
    let decision = topics_request(&["a 20/1"]).decide(&fixture.decision_context(7)).unwrap();
    assert!(replicas_and_isrs(&decision.records).iter().all(|(replicas, _)| replicas == &[1]));
    assert_create_topics(&fixture, &["b 1/2"], &[38]);
}

#[test]
fn defaults_come_from_controller_settings() {
    let mut fixture = TestCluster::new().with_brokers(3);
    fixture.settings.num_partitions = 4;
    fixture.settings.default_replication_factor = 2;
    let result = assert_create_topics(&fixture, &["a"], &[0]).remove(0);
    assert_eq!((result.num_partitions, result.replication_factor), (4, 2));
    let result = assert_create_topics(&fixture, &["a -1/3"], &[0]).remove(0);
    assert_eq!((result.num_partitions, result.replication_factor), (4, 3));
}

#[test]
fn response_lists_all_topic_configs() {
    let mut fixture = TestCluster::new()
        .with_brokers(1)
        .with_config(ConfigResource::cluster(), "message.max.bytes", "7")
        .with_config(
            ConfigResource::broker(crate::rules::test_cluster::NODE),
            "log.segment.bytes",
            "8",
        );
    fixture.settings.given.insert("log.retention.hours".to_owned(), "2".to_owned());
    let result = assert_create_topics(&fixture, &["a 1/1 flush.ms=9"], &[0]).remove(0);
    let configs = result.configs.unwrap();
    assert_eq!(configs.len(), 37);
    assert!(
        configs.is_sorted_by(|previous_config, next_config| previous_config.name.as_str()
            < next_config.name.as_str())
    );
    let check = |name: &str, value: &str, source: i8| {
        let config = configs.iter().find(|config| &*config.name == name).unwrap();
        assert_eq!(config.value.as_deref(), Some(value), "{name}");
        assert_eq!(config.config_source, source, "{name}");
        assert!(!config.read_only && !config.is_sensitive);
    };
    check("flush.ms", "9", 1);
    check("segment.bytes", "8", 2);
    check("max.message.bytes", "7", 3);
    check("retention.ms", "7200000", 4);
    check("cleanup.policy", "delete", 5);
    // Versions before 5 have no fields for this.
    let decision = topics_request(&["a 1/1"]).decide(&fixture.decision_context(4)).unwrap();
    assert_eq!(decision.response.topics[0].configs, Some(Vec::new()));
}

#[test]
fn validate_only_request_writes_nothing() {
    let fixture = TestCluster::new().with_brokers(1);
    let request = topics_request(&["a 1/1", "b 1/2"]).with_validate_only(true);
    let decision = request.decide(&fixture.decision_context(7)).unwrap();
    assert!(decision.records.is_empty());
    let codes: Vec<i16> = decision.response.topics.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, 38]);
}

#[test]
fn huge_requests_are_refused_as_a_whole() {
    let fixture = TestCluster::new().with_brokers(1);
    let check = |texts: &[&str], is_refused: bool| {
        let outcome = topics_request(texts).decide(&fixture.decision_context(7));
        let code = outcome.as_ref().err().map(|refusal| refusal.code);
        assert_eq!(code, is_refused.then_some(ResponseError::PolicyViolation), "{texts:?}");
        if let Ok(decision) = outcome {
            assert!(decision.records.len() <= RECORDS_PER_DECISION_MAX);
        }
    };
    check(&["a 9999/1"], false);
    check(&["a 10000/1"], true);
    check(&["a 10001/1"], true);
    check(&["a 2147483647/1", "b 2147483647/1"], true);
    // Topics that will fail count; omitted ones do not.
    check(&["a 5000/9", "b 5001/1"], true);
    check(&["a 9000/1", "a 9000/1", "b 9000/1"], false);
    let oversized_request = topics_request(&["a 10001/1"]);
    let response = oversized_request.refuse(&refusal::too_many_records());
    assert_eq!(response.topics[0].error_code, 44);
}

#[test]
fn creation_above_quota_is_refused_or_throttled() {
    let mut fixture = TestCluster::new().with_brokers(1).with_mutation_rate(1.0);
    let dry_run = topics_request(&["a 20/1"]).with_validate_only(true);
    let codes = |response: &CreateTopicsResponse| -> Vec<(i16, bool)> {
        let code =
            |result: &CreatableTopicResult| (result.error_code, result.error_message.is_some());
        response.topics.iter().map(code).collect()
    };
    // Validation uses the quota, too: it takes 20 of 11 tokens.
    let response = fixture.send_request(&dry_run, 7);
    assert_eq!((codes(&response), response.throttle_time_ms), (vec![(0, false)], 0));
    let response = fixture.send_request(&topics_request(&["b 1/1", "c 1/1", "d 0/1"]), 7);
    let expected = vec![(89, false), (89, false), (37, true)];
    assert_eq!((codes(&response), response.throttle_time_ms), (expected, 9_000));
    let response = fixture.send_request(&topics_request(&["b 1/1"]), 5);
    assert_eq!((codes(&response), response.throttle_time_ms), (vec![(0, false)], 10_000));
}
