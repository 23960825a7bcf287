//! IncrementalAlterConfigs, AlterConfigs, DescribeConfigs.

use std::collections::BTreeSet;

use anyhow::Result;
use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    alter_configs_request as legacy, describe_configs_request as described,
    incremental_alter_configs_request as incremental,
};
use kafka_protocol::protocol::StrBytes;

use super::{BROKERS, Generator, str_bytes};
use crate::encoded_request::EncodedRequest;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const KINDS: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

/// Keys of topics, each with good and bad values.
const TOPIC_KEYS: &[(&str, &[&str])] = &[
    (
        "cleanup.policy",
        &[
            "compact",
            "delete",
            "compact,delete",
            "",
            "sometimes",
            " delete , compact ",
            "delete,delete",
        ],
    ),
    ("compression.type", &["zstd", "producer", "none", "bzip2"]),
    ("compression.gzip.level", &["1", "9", "-1", "10", "0"]),
    ("min.insync.replicas", &["1", "2", "3", "0", "two", "2147483648"]),
    (
        "retention.ms",
        &[
            "-1",
            "0",
            "1000",
            "-2",
            "9223372036854775807",
            "9223372036854775808",
            " 5 ",
            "+7",
            "1_000",
        ],
    ),
    ("segment.bytes", &["1048576", "1048575", "1", "1073741824"]),
    ("unclean.leader.election.enable", &["true", "false", "TRUE", "yes", ""]),
    ("min.cleanable.dirty.ratio", &["0", "1", "0.5", "1.1", "nan", "1e-1", "0x1p-1"]),
    ("max.compaction.lag.ms", &["1", "1000", "0"]),
    ("min.compaction.lag.ms", &["0", "10", "2000"]),
    ("message.timestamp.type", &["CreateTime", "LogAppendTime", "createtime"]),
    ("leader.replication.throttled.replicas", &["*", "0:1,1:2", "none", "0:1,"]),
    ("remote.storage.enable", &["true", "false"]),
    ("local.retention.ms", &["-2", "-1", "100"]),
    ("retention.bytes", &["-1", "10", "-3"]),
    ("max.decompressed.message.bytes", &["1", "1000000", "0", "2147483640"]),
    ("remote.copy.lag.ms", &["-1", "0", "50", "200", "-2"]),
    ("remote.copy.lag.bytes", &["-1", "5", "20", "-2"]),
    ("errors.deadletterqueue.group.enable", &["true", "false", "perhaps"]),
    ("no.such.key", &["1", ""]),
    ("", &["1"]),
];

/// Keys of brokers. Kafka's controller takes any.
const BROKER_KEYS: &[(&str, &[&str])] = &[
    ("min.insync.replicas", &["1", "2", "3"]),
    ("unclean.leader.election.enable", &["true", "false"]),
    ("log.retention.ms", &["1000", "soon"]),
    ("log.cleaner.threads", &["2"]),
    ("ssl.keystore.password", &["secret"]),
    ("cordoned.log.dirs", &["", "*", "/a,/b"]),
    ("no.such.key", &["1"]),
    ("advertised.listeners", &["PLAINTEXT://localhost:9092"]),
];

const CLIENT_METRICS_KEYS: &[(&str, &[&str])] = &[
    ("metrics", &["", "*", "org.apache.kafka.consumer.", "a,b", "a,a"]),
    ("interval.ms", &["100", "99", "3600000", "3600001", "often"]),
    (
        "match",
        &[
            "client_id=a.*",
            "client_id",
            "client_id=[",
            "nonsense=1",
            "client_software_name=x,client_id=y",
        ],
    ),
    ("no.such.key", &["1"]),
];

const GROUP_KEYS: &[(&str, &[&str])] = &[
    ("consumer.session.timeout.ms", &["45000", "60000", "1", "60001"]),
    ("consumer.heartbeat.interval.ms", &["5000", "15000", "15001", "often"]),
    ("share.auto.offset.reset", &["earliest", "latest", "by_duration:PT1H", "never"]),
    ("share.isolation.level", &["read_committed", "read_uncommitted", "read"]),
    ("share.record.lock.duration.ms", &["30000", "100", "60001"]),
    ("streams.num.standby.replicas", &["0", "1", "3"]),
    ("streams.assignor.name", &["sticky", "mine", ""]),
    ("streams.rack.aware.assignment.tags", &["", "zone", "zone,zone", "zone,,rack"]),
    ("streams.task.offset.interval.ms", &["60000", "15000", "14999", "0"]),
    ("streams.num.warmup.replicas", &["0", "2", "20", "21", "-1"]),
    ("streams.acceptable.recovery.lag", &["0", "-1"]),
    ("consumer.assignor.offload.enable", &["true", "maybe"]),
    ("errors.deadletterqueue.topic.name", &["dead", "", "__dead"]),
    ("errors.deadletterqueue.copy.record.enable", &["true", "false", "2"]),
    ("no.such.key", &["1"]),
];

/// A key and a value for a topic.
pub(crate) fn topic_config_entry(generator: &mut Generator<'_>) -> (StrBytes, Option<StrBytes>) {
    config_entry(generator, TOPIC)
}

fn config_entry(generator: &mut Generator<'_>, kind: i8) -> (StrBytes, Option<StrBytes>) {
    let keys = match kind {
        BROKER => BROKER_KEYS,
        CLIENT_METRICS => CLIENT_METRICS_KEYS,
        GROUP => GROUP_KEYS,
        _ => TOPIC_KEYS,
    };
    let (key, values) = generator.pick_one(keys);
    let value = match generator.random_below(50) {
        0 => None,
        // Elsewhere the value would be in the error message, and be too long for Kafka's answer.
        1..=2 if kind != BROKER => Some(generator.pick_one(values).to_owned()),
        1 => Some("y".repeat(32_767)),
        2 => Some("y".repeat(32_768)),
        _ => Some(generator.pick_one(values).to_owned()),
    };
    (str_bytes(key), value.map(|value| str_bytes(&value)))
}

/// A kind of resource and the name of one.
fn config_resource(generator: &mut Generator<'_>) -> (i8, StrBytes) {
    let kind = generator.pick_one(&[
        TOPIC,
        TOPIC,
        TOPIC,
        TOPIC,
        BROKER,
        BROKER,
        CLIENT_METRICS,
        GROUP,
        GROUP,
        BROKER_LOGGER,
        0,
        1,
        77,
        -1,
    ]);
    let name = match kind {
        TOPIC => generator.random_topic_name(),
        BROKER => {
            // Below metadata.version 3.7 Kafka knows no controllers but those in its configuration.
            let controllers = generator.image.controllers().next();
            let controller = controllers.map_or("1", |_| "3000");
            str_bytes(generator.pick_one(&["", "", "1", "2", controller, "7", "-1", "one", "01"]))
        }
        BROKER_LOGGER => str_bytes(generator.pick_one(&["1", "7", "", "one"])),
        CLIENT_METRICS | GROUP => {
            let long_name = "g".repeat(1_000);
            str_bytes(
                generator.pick_one(&["", "g1", "g1", "g2", "g2", "m1", "m1", "é", &long_name]),
            )
        }
        _ => str_bytes(generator.pick_one(&["u1", "u2", "u3"])),
    };
    (kind, name)
}

/// Keeps the first of all resources of unknown types that have the same name: where there are two,
/// Kafka does not answer, see the epilogue.
fn dedup_unknown_resources<T>(resources: &mut Vec<T>, resource_key: impl Fn(&T) -> (i8, StrBytes)) {
    let mut seen_resources = BTreeSet::new();
    resources.retain(|resource| {
        let (kind, name) = resource_key(resource);
        KINDS.contains(&kind) || seen_resources.insert(name)
    });
}

/// IncrementalAlterConfigs.
pub(crate) fn incremental_alter_configs(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut resources = generator.pick_several(|generator| {
        let (kind, name) = config_resource(generator);
        let configs = generator.pick_several(|generator| {
            let (key, value) = config_entry(generator, kind);
            let operation = generator.pick_one(&[0, 0, 0, 0, 1, 2, 3]);
            // Kafka's controller resigns over these: see the epilogue.
            let value = if operation >= 2 { value.or_else(|| Some(str_bytes("a"))) } else { value };
            incremental::AlterableConfig::default()
                .with_name(key)
                .with_config_operation(operation)
                .with_value(value)
        });
        incremental::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configs(configs)
    });
    dedup_unknown_resources(&mut resources, |resource| {
        (resource.resource_type, resource.resource_name.clone())
    });
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(resources)
        .with_validate_only(generator.percent_chance(15));
    let version = generator.random_version::<IncrementalAlterConfigsRequest>();
    EncodedRequest::new(&request, version)
}

/// AlterConfigs.
pub(crate) fn draw_alter_configs(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut resources = generator.pick_several(|generator| {
        let (kind, name) = config_resource(generator);
        let configs = generator.pick_several(|generator| {
            let (key, value) = config_entry(generator, kind);
            legacy::AlterableConfig::default().with_name(key).with_value(value)
        });
        legacy::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configs(configs)
    });
    dedup_unknown_resources(&mut resources, |resource| {
        (resource.resource_type, resource.resource_name.clone())
    });
    let request = AlterConfigsRequest::default()
        .with_resources(resources)
        .with_validate_only(generator.percent_chance(15));
    let version = generator.random_version::<AlterConfigsRequest>();
    EncodedRequest::new(&request, version)
}

/// DescribeConfigs.
pub(crate) fn draw_describe_configs(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let resources = generator.pick_several(|generator| {
        let (kind, mut name) = config_resource(generator);
        // YAKt answers for registered brokers, too: see the epilogue.
        if kind == BROKER && name.parse().is_ok_and(|id| BROKERS.contains(&id)) {
            name = str_bytes("3000");
        }
        let keys = generator.pick_several(|generator| config_entry(generator, kind).0);
        described::DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configuration_keys(generator.percent_chance(50).then_some(keys))
    });
    let request = DescribeConfigsRequest::default()
        .with_resources(resources)
        .with_include_synonyms(generator.percent_chance(50))
        .with_include_documentation(generator.percent_chance(20));
    let version = generator.random_version::<DescribeConfigsRequest>();
    EncodedRequest::new(&request, version)
}

/// The same 32 kB again: Kafka writes a broker's configuration even where nothing changes.
pub(crate) fn padding_request(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let config = incremental::AlterableConfig::default()
        .with_name(str_bytes("padding"))
        .with_value(Some(str_bytes(&"z".repeat(32_000))));
    let resource = incremental::AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    EncodedRequest::new(&request, 1)
}
