//! AlterClientQuotas.

use std::collections::BTreeSet;

use anyhow::Result;
use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::{Generator, THROTTLED, str_bytes};
use crate::encoded_request::EncodedRequest;

/// Partitions a second: none.
const MINIMAL_RATE: f64 = 0.001;
/// Quotas by which requests have to wait.
const THROTTLING_QUOTAS: [&str; 2] = ["request_percentage", "controller_mutation_rate"];

/// The quota of [`THROTTLED`], as the fixed beginning of a run sets it.
pub(crate) fn throttle_user_request(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    set_quotas_request(THROTTLED, "controller_mutation_rate", &[MINIMAL_RATE])
}

/// AlterClientQuotas that gives a user these quotas, in an entry each.
pub(crate) fn set_quotas_request(user: &str, key: &str, values: &[f64]) -> Result<EncodedRequest> {
    let user = EntityData::default()
        .with_entity_type(str_bytes("user"))
        .with_entity_name(Some(str_bytes(user)));
    let entry = |value: &f64| {
        let op = OpData::default().with_key(str_bytes(key)).with_value(*value);
        EntryData::default().with_entity(vec![user.clone()]).with_ops(vec![op])
    };
    let request =
        AlterClientQuotasRequest::default().with_entries(values.iter().map(entry).collect());
    EncodedRequest::new(&request, 1)
}

/// AlterClientQuotas.
pub(crate) fn alter_client_quotas(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut entries = generator.pick_several(quota_entry);
    // Of two for one entity Kafka writes the first and says that it did not: see the epilogue.
    let mut seen_entities = BTreeSet::new();
    entries.retain(|entry| seen_entities.insert(entity_key(entry)));
    let request = AlterClientQuotasRequest::default()
        .with_entries(entries)
        .with_validate_only(generator.percent_chance(15));
    let version = generator.random_version::<AlterClientQuotasRequest>();
    EncodedRequest::new(&request, version)
}

fn quota_entry(generator: &mut Generator<'_>) -> EntryData {
    let entity = match generator.random_below(16) {
        0 => Vec::new(),
        1 => vec![quota_entity(generator, "group")],
        2 => vec![quota_entity(generator, "ip"), quota_entity(generator, "user")],
        3 | 4 => vec![quota_entity(generator, "ip")],
        5..8 => vec![quota_entity(generator, "user"), quota_entity(generator, "client-id")],
        8 => vec![quota_entity(generator, "client-id"), quota_entity(generator, "user")],
        9..13 => vec![quota_entity(generator, "user")],
        _ => vec![quota_entity(generator, "client-id")],
    };
    let mut ops = generator.pick_several(quota_operation);
    // A default quota would also throttle this run's own requests.
    if entity.iter().any(|part| part.entity_name.is_none()) {
        ops.retain(|op| !THROTTLING_QUOTAS.contains(&&*op.key));
    }
    EntryData::default().with_entity(entity).with_ops(ops)
}

/// The entity, whatever the order in which it is named.
fn entity_key(entry: &EntryData) -> BTreeSet<String> {
    let parts = entry.entity.iter();
    let parts = parts.map(|part| format!("{} {:?}", part.entity_type, part.entity_name));
    parts.collect()
}

fn quota_entity(generator: &mut Generator<'_>, kind: &str) -> EntityData {
    let long_name = "x".repeat(1_000);
    let names: &[Option<&str>] = match kind {
        "ip" => {
            &[None, Some("127.0.0.1"), Some("10.0.0.1"), Some("::1"), Some("not an ip"), Some("")]
        }
        _ => &[
            None,
            Some("alice"),
            Some("alice"),
            Some("bob"),
            Some(""),
            Some("é <>"),
            Some(&long_name),
        ],
    };
    let name = generator.pick_one(names);
    EntityData::default().with_entity_type(str_bytes(kind)).with_entity_name(name.map(str_bytes))
}

fn quota_operation(generator: &mut Generator<'_>) -> OpData {
    let key = generator.pick_one(&[
        "producer_byte_rate",
        "producer_byte_rate",
        "consumer_byte_rate",
        "request_percentage",
        "controller_mutation_rate",
        "connection_creation_rate",
        "connection_creation_rate",
        "no_such_rate",
        "SCRAM-SHA-256",
        "",
    ]);
    let value = generator.pick_one(&[
        1.0,
        1000.0,
        1000.0,
        0.0,
        -1.0,
        0.5,
        1_000.000_000_1,
        2_147_483_647.0,
        2_147_483_648.0,
        1e19,
        f64::INFINITY,
        f64::NAN,
    ]);
    OpData::default()
        .with_key(str_bytes(key))
        .with_value(value)
        .with_remove(generator.percent_chance(30))
}
