//! AlterClientQuotas (49), v0 and v1: sets and removes quotas of users, client ids and addresses
//! (`ClientQuotaControlManager.alterClientQuotas`, 4.3.1).
//!
//! Each entity is processed separately, and none of its quotas changes if one is invalid. There are two
//! differences from Kafka. An entity that is listed twice is refused as a whole; Kafka writes the first entry
//! and then returns an error. An `ip` must be an address or `localhost`; Kafka resolves other names by DNS,
//! which blocks the whole controller.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use kafka_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, alter_client_quotas_response,
};
use kafka_protocol::protocol::StrBytes;

use super::{WriteRequest, check_element_count, check_record_count, message};
use crate::base::refusal::{self, Refusal};
use crate::image::{QuotaEntity, Quotas};
use crate::records::{ClientQuotaRecord, Record};
use crate::rules::access::mutation_quota::CONTROLLER_MUTATION_RATE;
use crate::rules::{Decision, DecisionContext};

impl WriteRequest for AlterClientQuotasRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        check_element_count(self.entries.len())?;
        let mut outcomes: BTreeMap<QuotaEntity, Result<Vec<Record>, Refusal>> = BTreeMap::new();
        for entry in &self.entries {
            let entity = quota_entity(entry);
            let outcome = if outcomes.contains_key(&entity) {
                Err(invalid_request_error(format!(
                    "Ignoring duplicate entity {}",
                    format_entity(&entity)
                )))
            } else {
                alter_quotas(ctx, &entity, &entry.ops)
            };
            outcomes.insert(entity, outcome);
        }
        let mut records = Vec::new();
        let mut results = Vec::new();
        for (entity, outcome) in outcomes {
            results.push(entry_result(&entity, outcome.as_ref().err()));
            records.extend(outcome.into_iter().flatten());
        }
        check_record_count(&records)?;
        if self.validate_only {
            records.clear();
        }
        let response = AlterClientQuotasResponse::default().with_entries(results);
        Ok(Decision::write(records, response))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        let entries = self.entries.iter().map(quota_entity).collect::<BTreeSet<_>>();
        let results = entries.iter().map(|entity| entry_result(entity, Some(refusal)));
        AlterClientQuotasResponse::default().with_entries(results.collect())
    }
}

/// The entity of an entry. If a type is given twice, the last one counts.
fn quota_entity(entry: &EntryData) -> QuotaEntity {
    let name = |text: &StrBytes| text.to_string();
    let parts = entry.entity.iter();
    let parts: BTreeMap<String, Option<String>> =
        parts.map(|part| (name(&part.entity_type), part.entity_name.as_ref().map(name))).collect();
    QuotaEntity(parts.into_iter().collect())
}

/// The entity as Kafka's error messages show it.
fn format_entity(QuotaEntity(parts): &QuotaEntity) -> String {
    let part = |(kind, name): &(String, Option<String>)| {
        format!("{kind}={}", name.as_deref().unwrap_or("null"))
    };
    let parts: Vec<String> = parts.iter().map(part).collect();
    format!("ClientQuotaEntity(entries={{{}}})", parts.join(", "))
}

fn entry_result(
    QuotaEntity(parts): &QuotaEntity,
    refusal: Option<&Refusal>,
) -> alter_client_quotas_response::EntryData {
    let entity = parts.iter().map(|(kind, name)| {
        alter_client_quotas_response::EntityData::default()
            .with_entity_type(kind.clone().into())
            .with_entity_name(name.clone().map(StrBytes::from_string))
    });
    alter_client_quotas_response::EntryData::default()
        .with_error_code(refusal.map_or(0, Refusal::code))
        .with_error_message(refusal.and_then(message))
        .with_entity(entity.collect())
}

/// The records that change an entity's quotas; unchanged quotas need none.
fn alter_quotas(
    ctx: &DecisionContext<'_>,
    entity: &QuotaEntity,
    ops: &[OpData],
) -> Result<Vec<Record>, Refusal> {
    let mut seen_keys = BTreeSet::new();
    if let Some(duplicate) = ops.iter().find(|op| !seen_keys.insert(&op.key)) {
        return Err(invalid_request_error(format!(
            "Duplicate quota key {} not updating quota for this entity {}",
            duplicate.key,
            format_entity(entity)
        )));
    }
    let keys = quota_keys(entity)?;
    let no_quotas = Quotas::new();
    let current_quotas = ctx.image.quota(entity);
    let current_quotas = current_quotas.map_or(&no_quotas, |quotas| &quotas.value);
    let mut records = Vec::new();
    for op in ops {
        let old_value = current_quotas.get(&*op.key);
        let is_changed = if op.remove {
            old_value.is_some()
        } else {
            check_quota_op(keys, op)?;
            old_value != Some(&op.value)
        };
        if is_changed {
            records.push(quota_record(entity, op).into());
        }
    }
    Ok(records)
}

fn quota_record(entity: &QuotaEntity, op: &OpData) -> ClientQuotaRecord {
    let value = if op.remove { 0.0 } else { op.value };
    ClientQuotaRecord {
        entity: entity.to_data(),
        key: op.key.to_string(),
        value,
        remove: op.remove,
    }
}

/// The allowed values of a quota.
#[derive(Clone, Copy)]
enum QuotaValueType {
    Double,
    Int,
    Long,
}

type Keys = &'static [(&'static str, QuotaValueType)];

/// The quotas of users and clients (`QuotaConfig.userAndClientQuotaConfigs`, 4.3.1).
const REQUEST_KEYS: Keys = &[
    ("producer_byte_rate", QuotaValueType::Long),
    ("consumer_byte_rate", QuotaValueType::Long),
    ("request_percentage", QuotaValueType::Double),
    (CONTROLLER_MUTATION_RATE, QuotaValueType::Double),
];

/// The quotas of addresses (`QuotaConfig.ipConfigs`, 4.3.1).
const CONNECTION_KEYS: Keys = &[("connection_creation_rate", QuotaValueType::Int)];

/// The quota keys of this entity, or an error if such an entity is not allowed.
fn quota_keys(QuotaEntity(parts): &QuotaEntity) -> Result<Keys, Refusal> {
    if parts.is_empty() {
        return Err(invalid_request_error("Invalid empty client quota entity".to_owned()));
    }
    for (kind, name) in parts {
        if !QuotaEntity::is_part(kind) {
            return Err(invalid_request_error(format!(
                "Unhandled client quota entity type: {kind}"
            )));
        }
        if name.as_deref() == Some("") {
            return Err(invalid_request_error(format!("Empty {kind} not supported")));
        }
    }
    let Some((_, ip)) = parts.iter().find(|(kind, _)| kind == QuotaEntity::IP) else {
        return Ok(REQUEST_KEYS);
    };
    if parts.len() > 1 {
        return Err(invalid_request_error(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId"
                .to_owned(),
        ));
    }
    match ip.as_deref() {
        Some(ip) if !is_address(ip) => {
            Err(invalid_request_error(format!("{ip} is not a valid IP or resolvable host.")))
        }
        _ => Ok(CONNECTION_KEYS),
    }
}

fn is_address(text: &str) -> bool {
    text == "localhost" || text.parse::<IpAddr>().is_ok()
}

fn check_quota_op(keys: Keys, op: &OpData) -> Result<(), Refusal> {
    let key = &op.key;
    let value = op.value;
    let Some((_, kind)) = keys.iter().find(|(known_key, _)| *known_key == &**key) else {
        return Err(invalid_request_error(format!("Invalid configuration key {key}")));
    };
    if !value.is_finite() {
        return Err(invalid_request_error(format!("Quota {key} must be a finite number")));
    }
    if value <= 0.0 {
        return Err(invalid_request_error(format!("Quota {key} must be greater than 0")));
    }
    let (max_value, name) = match kind {
        QuotaValueType::Double => return Ok(()),
        QuotaValueType::Int => (f64::from(i32::MAX), "an INT"),
        QuotaValueType::Long => (i64::MAX as f64, "a LONG"),
    };
    if value > max_value {
        return Err(invalid_request_error(format!(
            "Proposed value for {key} is too large for {name}."
        )));
    }
    if value.fract() > FRACTION_MAX {
        return Err(invalid_request_error(format!("{key} cannot be a fractional value.")));
    }
    Ok(())
}

/// The largest allowed distance of an integer quota from a whole number.
const FRACTION_MAX: f64 = 1e-6;

fn invalid_request_error(text: String) -> Refusal {
    refusal::invalid_request(text)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_client_quotas_request;

    use super::*;
    use crate::api::REQUEST_ELEMENTS_MAX;
    use crate::records::EntityData;
    use crate::rules::RECORDS_PER_DECISION_MAX;
    use crate::rules::test_cluster::TestCluster;

    /// An entry as text: `user=alice client-id=* producer_byte_rate=7 request_percentage=-`; `*` is the
    /// default entity of the type, `-` removes the quota.
    fn parse_entry(text: &'static str) -> EntryData {
        let mut entry = EntryData::default();
        for field in text.split(' ').filter(|field| !field.is_empty()) {
            let (name, value) = field.split_once('=').expect("name=value");
            let name_bytes = StrBytes::from_static_str(name);
            if name.contains('_') {
                let op = OpData::default().with_key(name_bytes).with_remove(value == "-");
                entry.ops.push(op.with_value(value.parse().unwrap_or_default()));
            } else {
                let part = alter_client_quotas_request::EntityData::default()
                    .with_entity_type(name_bytes)
                    .with_entity_name((value != "*").then(|| StrBytes::from_static_str(value)));
                entry.entity.push(part);
            }
        }
        entry
    }

    fn quotas_request(entries: &[&'static str]) -> AlterClientQuotasRequest {
        let entries = entries.iter().map(|text| parse_entry(text));
        AlterClientQuotasRequest::default().with_entries(entries.collect())
    }

    /// A record as text, in the format of [`entry`].
    fn record_text(record: &Record) -> String {
        let Record::ClientQuota(quota) = record else {
            return record.name().to_owned();
        };
        let name = |part: &EntityData| part.entity_name.clone().unwrap_or_else(|| "*".to_owned());
        let parts = quota.entity.iter();
        let mut fields: Vec<_> =
            parts.map(|part| format!("{}={}", part.entity_type, name(part))).collect();
        let value = if quota.remove { "-".to_owned() } else { quota.value.to_string() };
        fields.push(format!("{}={value}", quota.key));
        fields.join(" ")
    }

    /// Checks the error codes of the entities, in the order of the request, and the written records.
    #[track_caller]
    fn assert_alter_quotas(
        fixture: &mut TestCluster,
        entries: &[&'static str],
        codes: &[i16],
        expected_records: &[&str],
    ) {
        let decision =
            fixture.decide(&quotas_request(entries), 1).expect("it is answered one by one");
        let dry_run = quotas_request(entries).with_validate_only(true);
        let dry_run = fixture.decide(&dry_run, 1).expect("it is answered one by one");
        assert_eq!(
            (dry_run.response.clone(), dry_run.records),
            (decision.response.clone(), Vec::new())
        );
        let actual: Vec<_> =
            decision.response.entries.iter().map(|entry| entry.error_code).collect();
        assert_eq!(actual, codes, "{:?}", decision.response);
        let lines: Vec<_> = decision.records.iter().map(record_text).collect();
        assert_eq!(lines, expected_records);
        fixture.apply_decision(decision);
    }

    #[test]
    fn quotas_are_set_changed_and_removed() {
        let mut fixture = TestCluster::new();
        let two_quotas = "user=u client-id=c producer_byte_rate=100 controller_mutation_rate=5.5";
        let expected_records = [
            "client-id=c user=u producer_byte_rate=100",
            "client-id=c user=u controller_mutation_rate=5.5",
        ];
        assert_alter_quotas(&mut fixture, &[two_quotas], &[0], &expected_records);
        assert_alter_quotas(&mut fixture, &[two_quotas], &[0], &[]);
        assert_alter_quotas(
            &mut fixture,
            &["client-id=c user=u producer_byte_rate=101 request_percentage=- nosuch_key=-"],
            &[0],
            &["client-id=c user=u producer_byte_rate=101"],
        );
        assert_alter_quotas(
            &mut fixture,
            &["client-id=c user=u producer_byte_rate=-", "user=* consumer_byte_rate=1"],
            &[0, 0],
            &["client-id=c user=u producer_byte_rate=-", "user=* consumer_byte_rate=1"],
        );
        for ip in ["ip=*", "ip=127.0.0.9", "ip=::1", "ip=localhost"] {
            let entry = format!("{ip} connection_creation_rate=10").leak();
            assert_alter_quotas(&mut fixture, &[entry], &[0], &[entry]);
        }
    }

    #[test]
    fn invalid_entries_do_not_block_valid_ones() {
        for (entry, expected_message) in [
            ("producer_byte_rate=1", "Invalid empty client quota entity"),
            ("group=g producer_byte_rate=1", "Unhandled client quota entity type: group"),
            ("user= producer_byte_rate=1", "Empty user not supported"),
            (
                "user=u ip=1.2.3.4 connection_creation_rate=1",
                "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId",
            ),
            (
                "ip=no.such.host connection_creation_rate=1",
                "no.such.host is not a valid IP or resolvable host.",
            ),
            ("ip=1.2.3.4 producer_byte_rate=1", "Invalid configuration key producer_byte_rate"),
            (
                "user=u connection_creation_rate=1",
                "Invalid configuration key connection_creation_rate",
            ),
            ("user=u request_percentage=0", "Quota request_percentage must be greater than 0"),
            ("user=u request_percentage=NaN", "Quota request_percentage must be a finite number"),
            ("user=u request_percentage=inf", "Quota request_percentage must be a finite number"),
            ("user=u producer_byte_rate=1.5", "producer_byte_rate cannot be a fractional value."),
            (
                "user=u producer_byte_rate=1e19",
                "Proposed value for producer_byte_rate is too large for a LONG.",
            ),
            (
                "ip=* connection_creation_rate=2147483648",
                "Proposed value for connection_creation_rate is too large for an INT.",
            ),
            (
                "user=u request_percentage=1 request_percentage=2",
                "Duplicate quota key request_percentage not updating quota for this entity \
                 ClientQuotaEntity(entries={user=u})",
            ),
        ] {
            let mut fixture = TestCluster::new();
            let decision =
                fixture.decide(&quotas_request(&[entry]), 1).expect("it is answered one by one");
            let text = decision.response.entries[0].error_message.as_deref();
            assert_eq!(text, Some(expected_message), "{entry}");
            let valid_entry = "user=z request_percentage=1";
            assert_alter_quotas(&mut fixture, &[entry, valid_entry], &[42, 0], &[valid_entry]);
        }
    }

    #[test]
    fn duplicate_entity_is_rejected() {
        let entries = ["user=u request_percentage=1", "user=u request_percentage=2"];
        assert_alter_quotas(&mut TestCluster::new(), &entries, &[42], &[]);
    }

    #[test]
    fn oversized_request_is_rejected() {
        let oversized_request = AlterClientQuotasRequest::default().with_entries(
            (0..=RECORDS_PER_DECISION_MAX)
                .map(|user| {
                    let entry = parse_entry("user=u request_percentage=1");
                    let name = StrBytes::from_string(user.to_string());
                    let part = entry.entity[0].clone().with_entity_name(Some(name));
                    entry.with_entity(vec![part])
                })
                .collect(),
        );
        let refusal =
            TestCluster::new().decide(&oversized_request, 1).expect_err("it is one too many");
        assert_eq!(refusal.code(), 44);
        assert_eq!(oversized_request.refuse(&refusal).entries.len(), RECORDS_PER_DECISION_MAX + 1);
        let no_op_result =
            TestCluster::new().decide(&quotas_request(&["user=u"; REQUEST_ELEMENTS_MAX + 1]), 1);
        assert_eq!(no_op_result.expect_err("it is looked at all the same").code(), 44);
    }
}
