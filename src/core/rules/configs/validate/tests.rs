use kafka_protocol::error::ResponseError::{self, *};

use super::*;

type Expected<'a> = Option<(ResponseError, &'a str)>;

/// Takes settings as `key=value`, separated by blanks. The prefix `was:` marks the existing configuration,
/// and `node:`, `all:` and `file:` the lower layers.
#[track_caller]
fn assert_validation(kind: ConfigKind, name: &str, settings: &str, expected: Expected<'_>) {
    let (mut old_config, mut new_config) = (Overrides::new(), Overrides::new());
    let mut layers = ConfigLayers::default();
    for setting in settings.split_whitespace() {
        let (key, value) = setting.split_once('=').unwrap();
        match key.split_once(':') {
            Some(("was", key)) => old_config.insert(key, value),
            Some(("node", key)) => layers.node.insert(key, value),
            Some(("all", key)) => layers.cluster.insert(key, value),
            Some(("file", key)) => layers.given.insert(key, value),
            _ => new_config.insert(key, value),
        };
    }
    let outcome = resource(kind, name, &old_config, &new_config, &layers);
    match (outcome, expected) {
        (Ok(()), None) => {}
        (Err(refusal), Some((code, text))) => {
            assert_eq!(refusal.code, code, "{settings}: {refusal}");
            assert!(refusal.text.contains(text), "{settings}: {refusal}");
        }
        (outcome, expected) => panic!("{settings}: {outcome:?}, not {expected:?}"),
    }
}

#[test]
fn topic_configs_are_validated() {
    let check = |settings: &str, expected: Expected<'_>| {
        assert_validation(ConfigKind::Topic, "t", settings, expected)
    };
    let tiered_settings = "file:remote.log.storage.system.enable=true remote.storage.enable=true";
    let with_tiered_storage = |extra_settings: &str| format!("{tiered_settings} {extra_settings}");
    for settings in [
        "",
        "retention.ms=1 cleanup.policy=compact,delete min.insync.replicas=2",
        "min.compaction.lag.ms=5 max.compaction.lag.ms=5",
        "internal.segment.bytes=100",
        tiered_settings,
        &with_tiered_storage("local.retention.ms=1 retention.ms=1 remote.log.copy.disable=true"),
        &with_tiered_storage("cleanup.policy="),
        &with_tiered_storage("cleanup.policy=delete,delete"),
        &with_tiered_storage("remote.copy.lag.ms=1 retention.ms=1"),
        &with_tiered_storage("remote.copy.lag.bytes=1"),
        "remote.copy.lag.ms=700000000 errors.deadletterqueue.group.enable=true",
        "max.decompressed.message.bytes=2147483639",
        "was:remote.storage.enable=true remote.log.delete.on.disable=true",
        "all:log.cleaner.max.compaction.lag.ms=never min.compaction.lag.ms=5",
    ] {
        check(settings, None);
    }
    for (settings, text) in [
        ("no.such=1", "Unknown topic config name: no.such"),
        ("retention.ms=x", "Not a number of type LONG"),
        ("min.compaction.lag.ms=6 max.compaction.lag.ms=5", "(6) > max.compaction.lag.ms (5)"),
        ("min.compaction.lag.ms=6 file:log.cleaner.max.compaction.lag.ms=5", "(6) >"),
        ("max.compaction.lag.ms=5 all:log.cleaner.min.compaction.lag.ms=6", "(6) >"),
        ("remote.storage.enable=true", "Tiered Storage functionality is disabled"),
        ("was:remote.storage.enable=true", "without deleting remote data"),
        (
            &with_tiered_storage("cleanup.policy=compact"),
            "only supports topics with cleanup.policy=delete",
        ),
        ("max.decompressed.message.bytes=2147483640", "Value must be no more than 2147483639"),
        (&with_tiered_storage("remote.copy.lag.ms=-2"), "Value must be at least -1"),
        (
            &with_tiered_storage("remote.copy.lag.ms=604800001"),
            "remote.copy.lag.ms: Value must not exceed local.retention.ms (effective value: 604800000)",
        ),
        (
            &with_tiered_storage(
                "remote.copy.lag.bytes=6 remote.copy.lag.ms=604800001 local.retention.bytes=5",
            ),
            "remote.copy.lag.bytes: Value must not exceed local.retention.bytes (effective value: 5)",
        ),
        (
            &with_tiered_storage("local.retention.ms=-1"),
            "must not be -1 as retention.ms value is set as 604800000",
        ),
        (
            &with_tiered_storage("local.retention.bytes=9 retention.bytes=8"),
            "not be more than retention.bytes",
        ),
        (
            &with_tiered_storage("local.retention.ms=7 remote.log.copy.disable=true"),
            "the identical value",
        ),
    ] {
        check(settings, Some((InvalidConfig, text)));
    }
}

#[test]
fn resource_names_are_validated() {
    assert_validation(ConfigKind::Topic, "", "", Some((InvalidRequest, "Default topic resources")));
    assert_validation(
        ConfigKind::Topic,
        "a b",
        "",
        Some((InvalidTopicException, "Topic name is invalid")),
    );
    assert_validation(ConfigKind::Broker, "", "what.ever=x", None);
    assert_validation(ConfigKind::Broker, "7", "what.ever=x", None);
    assert_validation(ConfigKind::Broker, "007", "what.ever=x", None);
    let zeros = "0".repeat(32);
    assert_validation(
        ConfigKind::Broker,
        &format!("{zeros}7"),
        "",
        Some((InvalidRequest, "base 10")),
    );
    assert_validation(ConfigKind::Broker, "seven", "", Some((InvalidRequest, "base 10")));
    assert_validation(ConfigKind::Broker, "-7", "", Some((InvalidRequest, "negative")));
    assert_validation(ConfigKind::Group, "", "", Some((InvalidRequest, "Default group")));
    assert_validation(ConfigKind::ClientMetrics, "", "", Some((InvalidRequest, "can't be empty")));
}

#[test]
fn client_metrics_subscriptions_are_validated() {
    let check = |settings: &str, expected: Expected<'_>| {
        assert_validation(ConfigKind::ClientMetrics, "s", settings, expected)
    };
    check("metrics=org.apache.kafka. interval.ms=100 match=client_id=app.*", None);
    check("metrics= match=client_software_name=(Java|librdkafka),client_id=[a-z]+", None);
    check("no.such=1", Some((InvalidRequest, "Unknown client metrics configuration: no.such")));
    check("interval.ms=99", Some((InvalidRequest, "between 100 and 3600000")));
    check("interval.ms=3600001", Some((InvalidRequest, "between 100 and 3600000")));
    check("interval.ms=x", Some((InvalidConfig, "Not a number of type INT")));
    for pattern in ["client_id", "nobody=x", "client_id=", "a=b=c"] {
        let settings = format!("match={pattern}");
        check(&settings, Some((InvalidConfig, "Illegal client matching pattern")));
    }
    // Valid and invalid according to java.util.regex.Pattern.
    for valid_value in [
        r"(?:app|web)-\d{4}.*?",
        r"a*+b?+c{2}?",
        r"(a+)+|^*",
        r"\*\**",
        r"]}",
        r"[*({]+",
        r"[]a]",
        r"[^]a]",
        r"[^^]",
        r"[a-]",
        r"[-a]",
        r"[a-c-!]",
        r"[\w-.]",
        r"[a-z&&[^m]]",
        r"\p{Alpha}+\x{41}*\x2D?",
        r"[\p{L}-.\x2D-9]",
        r"\Qa**b\E+",
    ] {
        check(&format!("match=client_id={valid_value}"), None);
    }
    for invalid_value in [
        "*", "a**", "a*?*", "a+?+", "(*a)", "a|*", "a{2}*", "(x", "x)", "a{", "a{x}", "a{2",
        "a{2,3}", "[a", "[]", "[^]", "[z-a]", "[a-z9-0]", r"a\", r"\p{L",
    ] {
        let settings = format!("match=client_id={invalid_value}");
        check(&settings, Some((InvalidConfig, "Illegal client matching pattern")));
    }
}

#[test]
fn group_configs_are_validated() {
    let check = |settings: &str, expected: Expected<'_>| {
        assert_validation(ConfigKind::Group, "g", settings, expected)
    };
    check("", None);
    check("consumer.session.timeout.ms=50000 share.isolation.level=read_committed", None);
    check(
        "consumer.session.timeout.ms=70000 file:group.consumer.max.session.timeout.ms=70000",
        None,
    );
    // Values that the group does not set itself are not checked against the limits.
    check("file:group.consumer.min.session.timeout.ms=50000", None);
    check("streams.assignor.name=sticky errors.deadletterqueue.topic.name=dlq.a", None);
    check("streams.assignor.name=own file:group.streams.assignors=sticky,com.example.Own", None);
    for (settings, text) in [
        ("no.such=1", "Unknown group config name: no.such"),
        ("consumer.session.timeout.ms=x", "Not a number of type INT"),
        (
            "consumer.session.timeout.ms=44999",
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
        ),
        ("consumer.session.timeout.ms=60001", "in the range 45000 to 60000 inclusive."),
        ("share.delivery.count.limit=11", "in the range 2 to 10 inclusive."),
        ("streams.num.standby.replicas=3", "must be less than or equal to 2"),
        ("streams.num.warmup.replicas=21", "must be less than or equal to 20"),
        ("streams.task.offset.interval.ms=1", "must be greater than or equal to 15000"),
        ("share.assignment.interval.ms=15001", "in the range 0 to 15000 inclusive."),
        ("streams.assignor.name=own", "Registered assignors are: [sticky]."),
        ("streams.assignor.name=a.Own file:group.streams.assignors=a.Own", "are: [a.Own]."),
        ("streams.rack.aware.assignment.tags=a,a", "must not contain duplicate tag keys."),
        ("errors.deadletterqueue.topic.name=__dlq", "DLQ topic name must not start with '__'"),
        (
            "file:group.consumer.min.session.timeout.ms=1 consumer.session.timeout.ms=5000",
            "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms",
        ),
    ] {
        check(settings, Some((InvalidConfig, text)));
    }
}

#[test]
fn group_value_outside_of_new_limits_does_not_block_other_keys() {
    let check = |settings: &str, expected: Expected<'_>| {
        assert_validation(ConfigKind::Group, "g", settings, expected)
    };
    let key = "share.record.lock.duration.ms";
    let stale = format!("was:{key}=20000 file:group.share.min.record.lock.duration.ms=25000");
    check(&format!("{stale} {key}=20000 share.auto.offset.reset=earliest"), None);
    check(&format!("{stale} {key}=21000"), Some((InvalidConfig, "must be in the range 25000")));
    let key = "consumer.session.timeout.ms";
    let stale =
        format!("was:{key}=45000 {key}=45000 file:group.consumer.heartbeat.interval.ms=50000");
    check(&format!("{stale} share.auto.offset.reset=earliest"), None);
    check(
        &format!("{stale} was:consumer.heartbeat.interval.ms=5000"),
        Some((InvalidConfig, "must be greater than")),
    );
}
