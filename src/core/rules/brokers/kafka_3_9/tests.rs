//! Topic configurations in clusters with brokers of Kafka 3.9.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{CreateTopicsRequest, DescribeConfigsRequest, TopicName};

use super::*;
use crate::api::ReadRequest;
use crate::base::ids::{BrokerId, ConfigResource};
use crate::rules::configs::alter::{self, ConfigChanges};
use crate::rules::configs::{ConfigLayers, overrides};
use crate::rules::test_cluster::TestCluster;

/// A cluster at 3.9-IV0 with topic `t`, and a broker for each of these highest levels of `metadata.version`.
pub(crate) fn cluster_with_levels(levels: &[i16]) -> TestCluster {
    let brokers = i32::try_from(levels.len()).unwrap();
    let mut cluster =
        TestCluster::at_version(gate::KAFKA_3_9).with_brokers(brokers).with_topic("t", &[&[1]]);
    for (id, level) in (1..).zip(levels) {
        register_broker(&mut cluster, id, *level);
    }
    cluster
}

fn register_broker(cluster: &mut TestCluster, id: i32, level: i16) {
    let mut record = cluster.image.broker(BrokerId(id)).unwrap().to_record();
    let feature = record.features.iter_mut().find(|feature| feature.name == METADATA_VERSION);
    feature.unwrap().max_supported_version = level;
    cluster.write_records([record]);
}

/// Sets `key=value` of topic `t`, or deletes `key`. Returns the reason of a refusal.
fn alter_config_error(cluster: &TestCluster, setting: &str) -> Option<String> {
    let (key, value) =
        setting.split_once('=').map_or((setting, None), |pair| (pair.0, Some(pair.1)));
    let named_entries = [(key, value.map(str::to_owned))].into();
    let changes = ConfigChanges { named: named_entries, unnamed: Vec::new() };
    let ctx = cluster.decision_context(1);
    let topic = ConfigResource::topic("t");
    let old_config = overrides(ctx.image, &topic);
    let layers = ConfigLayers::of(&ctx);
    let records = alter::records(&ctx, &topic, &old_config, &changes, &layers, false);
    records.err().map(|refusal| refusal.text.into_owned())
}

#[test]
fn release_is_derived_from_registrations() {
    for (levels, any, every) in
        [(&[21, 21][..], true, true), (&[21, 25], true, false), (&[25, 33], false, false)]
    {
        let image = cluster_with_levels(levels).image;
        assert_eq!(
            (has_any_3_9_broker(&image), has_only_3_9_brokers(&image)),
            (any, every),
            "{levels:?}"
        );
    }
    assert!(!has_only_3_9_brokers(&TestCluster::at_version(gate::KAFKA_3_9).image));
}

#[test]
fn kafka_3_config_values_are_accepted_until_newer_broker_registers() {
    let old_cluster = cluster_with_levels(&[21, 21]);
    let mixed_cluster = cluster_with_levels(&[21, 33]);
    for setting in [
        "segment.bytes=14",
        "message.downconversion.enable=false",
        "message.timestamp.difference.max.ms=0",
        "message.format.version=0.10.2",
        "message.format.version=0.8.2.2",
        "message.format.version=2.8.1",
        "message.format.version=3.0-IV1",
    ] {
        assert_eq!(alter_config_error(&old_cluster, setting), None, "{setting}");
        assert!(alter_config_error(&mixed_cluster, setting).is_some(), "{setting}");
    }
    for cluster in [&old_cluster, &mixed_cluster] {
        assert_eq!(alter_config_error(cluster, "cleanup.policy=compact,compact"), None);
    }
    for setting in ["remote.copy.lag.ms=5", "internal.segment.bytes=100"] {
        assert!(
            alter_config_error(&old_cluster, setting)
                .unwrap()
                .starts_with("Unknown topic config name")
        );
        assert_eq!(alter_config_error(&mixed_cluster, setting), None, "{setting}");
    }
    for (setting, reason) in [
        ("segment.bytes=13", "Value must be at least 14"),
        ("cleanup.policy=compact,", "String must be one of: compact, delete"),
        ("message.timestamp.difference.max.ms=-1", "Value must be at least 0"),
        ("message.format.version=0.10", "not a valid version"),
        ("message.format.version=2.9", "not a valid version"),
        ("message.format.version=2.8.", "not a valid version"),
        ("message.format.version= 2.8", "not a valid version"),
        ("message.format.version=2.8-IV2", "not a valid version"),
        ("message.format.version=0.9.0-IV0", "not a valid version"),
    ] {
        let text = alter_config_error(&old_cluster, setting).unwrap_or_default();
        assert!(text.contains(reason), "{setting}: {text}");
    }
}

#[test]
fn stored_values_do_not_block_changes_of_other_keys() {
    let topic = || ConfigResource::topic("t");
    let cluster = cluster_with_levels(&[33])
        .with_config(topic(), "segment.bytes", "10000")
        .with_config(topic(), "cleanup.policy", "compact,compact")
        .with_config(topic(), "message.format.version", "0.10.2")
        .with_config(topic(), "min.compaction.lag.ms", "9")
        .with_config(topic(), "max.compaction.lag.ms", "5")
        .with_config(topic(), "remote.storage.enable", "true");
    for setting in [
        "leader.replication.throttled.replicas=*",
        "retention.ms=5",
        "segment.bytes=1048576",
        "segment.bytes",
        "message.format.version",
        "max.compaction.lag.ms=9",
        "cleanup.policy=delete",
    ] {
        assert_eq!(alter_config_error(&cluster, setting), None, "{setting}");
    }
    for (setting, reason) in [
        ("segment.bytes=10001", "at least 1048576"),
        ("message.format.version=2.8", "Unknown topic config name"),
        ("max.compaction.lag.ms=8", "(9) > max.compaction.lag.ms (8)"),
        ("cleanup.policy=compact", "only supports topics with cleanup.policy=delete"),
        ("local.retention.ms=-1", "must not be -1"),
        ("remote.storage.enable", "without deleting remote data"),
    ] {
        let text = alter_config_error(&cluster, setting).unwrap_or_default();
        assert!(text.contains(reason), "{setting}: {text}");
    }
}

#[test]
fn responses_have_the_keys_and_defaults_of_the_brokers() {
    const AFTER: &str = "message.timestamp.after.max.ms";
    let mut cluster = cluster_with_levels(&[21]);
    for (level, keys, default) in [(21, 36, "9223372036854775807"), (33, 37, "3600000")] {
        register_broker(&mut cluster, 1, level);
        let topic = CreatableTopic::default()
            .with_name(TopicName(format!("at-{level}").into()))
            .with_num_partitions(1)
            .with_replication_factor(1);
        let create_response =
            cluster.send_request(&CreateTopicsRequest::default().with_topics(vec![topic]), 7);
        let configs = create_response.topics[0].configs.as_ref().unwrap();
        let after_max_config = configs.iter().find(|config| config.name.as_str() == AFTER).unwrap();
        assert_eq!((configs.len(), after_max_config.value.as_deref()), (keys, Some(default)));

        let resource = DescribeConfigsResource::default()
            .with_resource_type(ConfigKind::Topic as i8)
            .with_resource_name("t".into());
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource])
            .with_include_synonyms(true);
        let configs = request.answer(&cluster.decision_context(4).view).results.remove(0).configs;
        let after_max_config = configs.iter().find(|config| config.name.as_str() == AFTER).unwrap();
        assert_eq!((configs.len(), after_max_config.value.as_deref()), (keys, Some(default)));
        assert_eq!(after_max_config.synonyms[0].value.as_deref(), Some(default));
    }
}

#[test]
fn upgrade_warning_lists_small_segment_topics() {
    let mut cluster = cluster_with_levels(&[21]).with_config(
        ConfigResource::topic("t"),
        SEGMENT_BYTES,
        "1048576",
    );
    assert_eq!(upgrade_warning(&cluster.image), None);
    for name in ('a'..='l').map(String::from) {
        let topic = ConfigResource::topic(&name);
        cluster = cluster.with_topic(&name, &[&[1]]).with_config(topic, SEGMENT_BYTES, "1048575");
    }
    let warning = upgrade_warning(&cluster.image).unwrap();
    assert!(warning.ends_with("for: a, b, c, d, e, f, g, h, i, j and 2 more"), "{warning}");
}
