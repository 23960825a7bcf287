use super::*;
use crate::base::ids::BrokerId;
use crate::rules::test_cluster::{NODE, TestCluster};

fn cluster_fixture() -> TestCluster {
    let mut fixture = TestCluster::new()
        .with_racks(&["r1", "r2"])
        .with_topic("t", &[&[1]])
        .with_config(ConfigResource::topic("t"), "flush.ms", " 9 ")
        .with_config(ConfigResource::cluster(), "message.max.bytes", "7")
        .with_config(ConfigResource::cluster(), "no.such.key", "secret")
        .with_config(ConfigResource::broker(BrokerId(1)), "log.retention.ms", "8")
        .with_config(ConfigResource::broker(BrokerId(1)), "leader.replication.throttled.rate", "5")
        .with_config(
            ConfigResource { kind: ConfigKind::Group, name: "g".to_owned() },
            "share.session.timeout.ms",
            "50000",
        );
    for (key, value) in [
        ("log.retention.hours", "2"),
        ("ssl.key.password", "secret"),
        ("listener.name.controller.ssl.key.password", "secret"),
        ("listener.name.controller.plain.sasl.jaas.config", "secret"),
        ("super.users", "User:secret"),
        ("yakt.http.listeners", "http://127.0.0.1:5012"),
        ("group.share.heartbeat.interval.ms", "6000"),
    ] {
        fixture.settings.given.insert(key.to_owned(), value.to_owned());
    }
    fixture
}

fn describe_keys(kind: i8, name: &str, keys: &[&str]) -> DescribeConfigsResult {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(Some(keys.iter().map(|key| text(key)).collect()));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    request.answer(&cluster_fixture().decision_context(4)).results.remove(0)
}

/// Describes one key as `VALUE SOURCE [SYNONYM=VALUE SOURCE …]`, with `ro` if read-only and `secret` if
/// sensitive.
#[track_caller]
fn assert_described_config(kind: i8, name: &str, key: &str, expected: &str) {
    let result = describe_keys(kind, name, &[key]);
    assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    let [entry] = &result.configs[..] else { panic!("{key}: {:?}", result.configs) };
    let display = |value: &Option<StrBytes>| value.as_deref().unwrap_or("-").to_owned();
    let synonyms: Vec<String> = entry
        .synonyms
        .iter()
        .map(|synonym| format!("{}={} {}", synonym.name, display(&synonym.value), synonym.source))
        .collect();
    let mut line = format!("{} {} {synonyms:?}", display(&entry.value), entry.config_source);
    line.push_str(if entry.read_only { " ro" } else { "" });
    line.push_str(if entry.is_sensitive { " secret" } else { "" });
    assert_eq!(line.replace('"', ""), expected, "{key}");
}

#[track_caller]
fn assert_rejected(kind: i8, name: &str, code: i16) {
    let result = describe_keys(kind, name, &[]);
    assert_eq!((result.error_code, result.configs.len()), (code, 0), "{:?}", result.error_message);
}

#[test]
fn topic_configs_are_described() {
    assert_described_config(2, "t", "flush.ms", "9 1 [flush.ms=9 1]");
    assert_described_config(
        2,
        "t",
        "max.message.bytes",
        "7 3 [message.max.bytes=7 3, message.max.bytes=1048588 5]",
    );
    // As in Kafka, the list begins with the first value that is set under the first synonym's name.
    assert_described_config(2, "t", "retention.ms", "7200000 5 []");
    assert_described_config(2, "t", "remote.storage.enable", "false 5 []");
    assert_eq!(describe_keys(2, "t", &[]).configs.len(), 37);
    assert_eq!(describe_keys(2, "t", &["no.such.key"]).configs.len(), 0);
    assert_rejected(2, "nosuch", 3);
    assert_rejected(2, "a/b", 17);
    assert_rejected(2, "", 17);
}

#[test]
fn requested_keys_are_described_once_in_the_order_of_names() {
    let keys = ["segment.ms", "no.such.key", "flush.ms", "segment.ms", "cleanup.policy"];
    let configs = describe_keys(2, "t", &keys).configs;
    let names: Vec<&str> = configs.iter().map(|config| config.name.as_str()).collect();
    assert_eq!(names, ["cleanup.policy", "flush.ms", "segment.ms"]);
}

#[test]
fn local_node_configs_are_described() {
    let node = &NODE.0.to_string();
    assert_described_config(4, node, "node.id", "3000 4 [node.id=3000 4] ro");
    assert_described_config(
        4,
        node,
        "listeners",
        "CONTROLLER://127.0.0.1:9093 4 [listeners=CONTROLLER://127.0.0.1:9093 4, listeners=PLAINTEXT://:9092 5]",
    );
    assert_described_config(
        4,
        node,
        "log.retention.hours",
        "2 4 [log.retention.hours=2 4, log.retention.hours=168 5] ro",
    );
    assert_described_config(4, node, "log.retention.ms", "- 5 []");
    assert_described_config(4, node, "num.partitions", "1 5 [num.partitions=1 5] ro");
    assert_described_config(4, node, "ssl.key.password", "- 4 [ssl.key.password=- 4] secret");
    let listener = "listener.name.controller.";
    assert_described_config(
        4,
        node,
        &format!("{listener}ssl.key.password"),
        &format!("- 4 [{listener}ssl.key.password=- 4, ssl.key.password=- 4] ro secret"),
    );
    assert_described_config(
        4,
        node,
        &format!("{listener}plain.sasl.jaas.config"),
        &format!("- 4 [{listener}plain.sasl.jaas.config=- 4] ro secret"),
    );
    assert_described_config(4, node, "super.users", "- 4 [super.users=- 4] ro secret");
    assert_described_config(
        4,
        node,
        "yakt.http.listeners",
        "http://127.0.0.1:5012 4 [yakt.http.listeners=http://127.0.0.1:5012 4] ro",
    );
    assert_described_config(4, node, "no.such.key", "- 3 [no.such.key=- 3] ro secret");
    // 350 keys of Kafka's. The other five that are set: three of listeners and users, one of YAKt's own, and
    // an unknown one.
    assert_eq!(describe_keys(4, node, &[]).configs.len(), 350 + 5);
}

#[test]
fn broker_configs_are_described() {
    assert_described_config(4, "1", "node.id", "1 4 [node.id=1 4] ro");
    assert_described_config(4, "1", "broker.rack", "r1 4 [broker.rack=r1 4] ro");
    assert_described_config(
        4,
        "1",
        "log.retention.ms",
        "8 2 [log.retention.ms=8 2, log.retention.hours=168 5]",
    );
    assert_described_config(
        4,
        "1",
        "leader.replication.throttled.rate",
        "5 2 [leader.replication.throttled.rate=5 2]",
    );
    assert_described_config(
        4,
        "1",
        "message.max.bytes",
        "7 3 [message.max.bytes=7 3, message.max.bytes=1048588 5]",
    );
    assert_described_config(4, "2", "log.retention.ms", "- 5 []");
    assert_described_config(4, "", "message.max.bytes", "7 3 [message.max.bytes=7 3]");
    // Besides the keys set here, a new cluster sets min.insync.replicas.
    assert_eq!(describe_keys(4, "", &[]).configs.len(), 3);
    assert_rejected(4, "99", 42);
    assert_rejected(4, "one", 42);
}

#[test]
fn group_and_client_metrics_configs_are_described() {
    assert_described_config(
        32,
        "g",
        "share.session.timeout.ms",
        "50000 8 [share.session.timeout.ms=50000 8, group.share.session.timeout.ms=45000 5]",
    );
    let heartbeat = "group.share.heartbeat.interval.ms";
    assert_described_config(
        32,
        "g",
        "share.heartbeat.interval.ms",
        &format!("6000 4 [{heartbeat}=6000 4, {heartbeat}=5000 5]"),
    );
    assert_described_config(
        32,
        "new",
        "share.isolation.level",
        "read_uncommitted 5 [share.isolation.level=read_uncommitted 5]",
    );
    assert_described_config(
        32,
        "new",
        "streams.assignor.name",
        "sticky 5 [group.streams.assignors=sticky 5]",
    );
    assert_described_config(16, "new", "interval.ms", "300000 5 []");
    assert_rejected(32, "", 42);
    assert_rejected(16, "", 42);
}

#[test]
fn only_local_loggers_are_described() {
    assert_eq!(describe_keys(8, "3000", &[]).error_code, 0);
    assert_rejected(8, "1", 42);
    assert_rejected(8, "", 42);
    assert_rejected(8, "x", 42);
}

#[test]
fn unknown_resource_type_fails_whole_request() {
    let resource = |kind| DescribeConfigsResource::default().with_resource_type(kind);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource(2), resource(77)]);
    let results = request.answer(&cluster_fixture().decision_context(4)).results;
    assert!(results.iter().all(|result| result.error_code == 42), "{results:?}");
}

#[test]
fn missing_error_message_is_empty_not_null() {
    let result = describe_keys(2, "missing", &[]);
    assert_eq!(result.error_code, 3);
    assert_eq!(result.error_message.as_deref(), Some(""));
}

/// Configurations that a broker ignores are in the log all the same, but the description omits them.
#[test]
fn configs_ignored_by_brokers_are_omitted() {
    let resource_keys = |resource: ConfigResource| {
        let keys = [
            "advertised.listeners",
            "cordoned.log.dirs",
            "ssl.keystore.location",
            "ssl.client.auth",
            "listener.name.a.ssl.keystore.location",
            "listener.name.a.max.connections",
            "log.retention.ms",
            // 7 is not a boolean.
            "unclean.leader.election.enable",
            "no.such.key",
        ];
        keys.map(|key| (resource.clone(), key))
    };
    let described_configs = |resource: ConfigResource| -> Vec<String> {
        let mut fixture = TestCluster::new();
        for (resource, key) in resource_keys(resource.clone()) {
            fixture = fixture.with_config(resource, key, "7");
        }
        let requested_resource = DescribeConfigsResource::default()
            .with_resource_type(4)
            .with_resource_name(resource.name.into());
        let request = DescribeConfigsRequest::default().with_resources(vec![requested_resource]);
        let result = request.answer(&fixture.decision_context(4)).results.remove(0);
        // min.insync.replicas is set for the cluster if eligible leader replicas are enabled.
        let is_dynamic = |config: &&DescribeConfigsResourceResult| {
            [2, 3].contains(&config.config_source) && config.name != *"min.insync.replicas"
        };
        let dynamic = result.configs.iter().filter(is_dynamic);
        dynamic.map(|config| config.name.to_string()).collect()
    };
    assert_eq!(
        described_configs(ConfigResource::cluster()),
        ["listener.name.a.max.connections", "log.retention.ms", "no.such.key"]
    );
    assert_eq!(
        described_configs(ConfigResource::broker(NODE)),
        [
            "cordoned.log.dirs",
            "listener.name.a.max.connections",
            "listener.name.a.ssl.keystore.location",
            "log.retention.ms",
            "no.such.key",
            "ssl.client.auth",
        ]
    );
}

#[test]
fn unparsable_cluster_default_is_ignored() {
    let fixture = TestCluster::new()
        .with_topic("t", &[])
        .with_config(ConfigResource::cluster(), "log.retention.ms", "soon")
        .with_config(ConfigResource::cluster(), "log.segment.bytes", "2000000");
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let requested_resource = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("t"))
        .with_configuration_keys(Some(["retention.ms", "segment.bytes"].map(text).into()));
    let request = DescribeConfigsRequest::default().with_resources(vec![requested_resource]);
    let result = request.answer(&fixture.decision_context(4)).results.remove(0);
    let actual: Vec<_> = result
        .configs
        .iter()
        .map(|config| (config.value.as_deref(), config.config_source))
        .collect();
    assert_eq!(actual, [(Some("604800000"), 5), (Some("2000000"), 3)]);
}

#[test]
fn response_size_is_limited() {
    let resource = |name: &'static str| {
        DescribeConfigsResource::default().with_resource_type(4).with_resource_name(name.into())
    };
    let codes = |names: &[&'static str], synonyms, bytes_max| -> Vec<i16> {
        let resources = names.iter().map(|name| resource(name)).collect();
        let request = DescribeConfigsRequest::default().with_resources(resources);
        let request = request.with_include_synonyms(synonyms);
        resource_results(&request, &cluster_fixture().decision_context(4), bytes_max)
            .map(|result| result.error_code)
            .collect()
    };
    let broker_names = ["1", "1", ""];
    assert_eq!(codes(&broker_names, true, RESPONSE_BYTES_MAX), [0, 0, 0], "named again or not");
    assert_eq!(codes(&broker_names, true, 1), [0, 44, 44]);
    // Synonyms are a large part of a response.
    assert_eq!(codes(&broker_names, false, 20_000), [0, 0, 44]);
    assert_eq!(codes(&broker_names, true, 20_000), [0, 44, 44]);
}

#[test]
fn streamed_response_equals_full_encoding_and_fits_80000_topics() {
    let fixture = cluster_fixture();
    let resource = |name: &'static str| {
        DescribeConfigsResource::default().with_resource_type(2).with_resource_name(name.into())
    };
    let resources = vec![resource("t"), resource("missing")];
    let request = DescribeConfigsRequest::default().with_resources(resources);
    for version in 1..=4 {
        let view = fixture.decision_context(version).view;
        let mut expected = BytesMut::new();
        let mut actual = BytesMut::new();
        request.answer(&view).encode(&mut expected, version).expect("it can be said");
        request.answer_untyped(&view).append_to(&mut actual, version).expect("it can be said");
        assert_eq!(actual, expected, "version {version}");
    }
    let view = fixture.decision_context(4).view;
    let layers = LazyCell::new(|| effective_layers(&view));
    let entries = describe_resource(&view, &layers, &resource("t")).expect("it is there");
    let bytes: usize = entries.iter().map(|entry| entry.size_in_bytes(false)).sum();
    assert!(bytes * 80_000 < RESPONSE_BYTES_MAX, "{bytes} bytes for each");
}
