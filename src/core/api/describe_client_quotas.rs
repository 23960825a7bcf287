//! DescribeClientQuotas (48): the quotas of all entities that match a filter (`ClientQuotasImage.describe`,
//! 4.3.1).

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{ReadRequest, message};
use crate::base::refusal::Refusal;
use crate::image::{QuotaEntity, Quotas};
use crate::rules::ReadContext;

impl ReadRequest for DescribeClientQuotasRequest {
    fn answer(&self, view: &ReadContext<'_>) -> DescribeClientQuotasResponse {
        let filter = match entity_filters(&self.components) {
            Ok(filter) => filter,
            Err(refusal) => {
                return DescribeClientQuotasResponse::default()
                    .with_error_code(refusal.code())
                    .with_error_message(message(&refusal))
                    .with_entries(None);
            }
        };
        let entries =
            view.image.quotas().filter(|(entity, _)| matches_filter(entity, &filter, self.strict));
        DescribeClientQuotasResponse::default().with_error_message(Some("".into())).with_entries(
            Some(entries.map(|(entity, quotas)| quota_entry(entity, quotas)).collect()),
        )
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        view.image.quota_count()
    }
}

/// The condition for one part of an entity.
enum EntityFilter<'a> {
    /// This name; `None` is the default of its type.
    Exactly(Option<&'a str>),
    /// Any name, the default included.
    Any,
}

/// The filter by entity type. Each type may be listed once, and `ip` only alone.
fn entity_filters(
    components: &[ComponentData],
) -> Result<BTreeMap<&str, EntityFilter<'_>>, Refusal> {
    let invalid_request = |text: String| Err(Refusal::new(ResponseError::InvalidRequest, text));
    let mut filter = BTreeMap::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return invalid_request("Invalid empty entity type.".to_owned());
        }
        if filter.contains_key(kind) {
            return invalid_request(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
        if !QuotaEntity::is_part(kind) {
            return Err(Refusal::new(
                ResponseError::UnsupportedVersion,
                format!("Unsupported entity type {kind}"),
            ));
        }
        let condition = match (component.match_type, component._match.as_deref()) {
            (0, Some(name)) => EntityFilter::Exactly(Some(name)),
            (0, None) => {
                return invalid_request(
                    "Request specified MATCH_TYPE_EXACT, but set match string to null.".to_owned(),
                );
            }
            (1, None) => EntityFilter::Exactly(None),
            (2, None) => EntityFilter::Any,
            (kind @ (1 | 2), Some(_)) => {
                let name = if kind == 1 { "MATCH_TYPE_DEFAULT" } else { "MATCH_TYPE_SPECIFIED" };
                return invalid_request(format!(
                    "Request specified {name}, but also specified a match string."
                ));
            }
            (match_type, _) => return invalid_request(format!("Unknown match type {match_type}")),
        };
        filter.insert(kind, condition);
    }
    if filter.contains_key(QuotaEntity::IP) && filter.len() > 1 {
        return invalid_request(
            "Invalid entity filter component combination. IP filter component should not be used \
             with user or clientId filter component."
                .to_owned(),
        );
    }
    Ok(filter)
}

/// Whether the entity matches all parts of the filter and, if `strict`, has no other parts.
fn matches_filter(
    entity: &QuotaEntity,
    filter: &BTreeMap<&str, EntityFilter<'_>>,
    strict: bool,
) -> bool {
    let QuotaEntity(parts) = entity;
    let matches_part = |(kind, condition): (&&str, &EntityFilter<'_>)| {
        let part = parts.iter().find(|(part_type, _)| part_type == kind);
        part.is_some_and(|(_, name)| match condition {
            EntityFilter::Exactly(expected) => name.as_deref() == *expected,
            EntityFilter::Any => true,
        })
    };
    (!strict || parts.len() == filter.len()) && filter.iter().all(matches_part)
}

fn quota_entry(QuotaEntity(parts): &QuotaEntity, quotas: &Quotas) -> EntryData {
    let entity = parts.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(kind.clone().into())
            .with_entity_name(name.clone().map(StrBytes::from_string))
    });
    let values = quotas
        .iter()
        .map(|(key, value)| ValueData::default().with_key(key.clone().into()).with_value(*value));
    EntryData::default().with_entity(entity.collect()).with_values(values.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::ReadFixture;
    use crate::records::{self, ClientQuotaRecord};

    fn quota_record(entity: &[(&str, Option<&str>)], key: &str, value: f64) -> records::Record {
        let part = |(kind, name): &(&str, Option<&str>)| records::EntityData {
            entity_type: (*kind).to_owned(),
            entity_name: name.map(str::to_owned),
        };
        let entity = entity.iter().map(part).collect();
        ClientQuotaRecord { entity, key: key.to_owned(), value, remove: false }.into()
    }

    /// The matching entities, as `type=name` parts and the number of their quotas; or the error code.
    #[track_caller]
    fn assert_described_quotas(strict: bool, filter: &[(&str, i8, Option<&str>)], expected: &str) {
        let fixture = ReadFixture::from_records(vec![
            quota_record(&[("user", Some("u1"))], "producer_byte_rate", 5.5),
            quota_record(&[("user", Some("u1"))], "consumer_byte_rate", 7.0),
            quota_record(&[("user", None)], "request_percentage", 200.0),
            quota_record(&[("user", Some("u1")), ("client-id", None)], "consumer_byte_rate", 1.0),
            quota_record(&[("ip", Some("127.0.0.9"))], "connection_creation_rate", 10.0),
        ]);
        let component = |(kind, match_type, name): &(&str, i8, Option<&str>)| {
            ComponentData::default()
                .with_entity_type((*kind).to_owned().into())
                .with_match_type(*match_type)
                .with_match(name.map(|name| StrBytes::from_string(name.to_owned())))
        };
        let request = DescribeClientQuotasRequest::default()
            .with_components(filter.iter().map(component).collect())
            .with_strict(strict);
        let response = fixture.respond(&request, 1);
        let format_entry = |entry: &EntryData| {
            let name = |part: &EntityData| {
                part.entity_name.as_ref().map_or_else(|| "*".to_owned(), |name| name.to_string())
            };
            let parts =
                entry.entity.iter().map(|part| format!("{}={}", part.entity_type, name(part)));
            format!("{}:{}", parts.collect::<Vec<_>>().join(","), entry.values.len())
        };
        let actual: Vec<_> = match &response.entries {
            Some(entries) => entries.iter().map(format_entry).collect(),
            None => vec![response.error_code.to_string()],
        };
        assert_eq!(actual.join(" "), expected);
    }

    #[test]
    fn quota_entities_are_matched_by_filter_components() {
        assert_described_quotas(
            false,
            &[],
            "client-id=*,user=u1:1 ip=127.0.0.9:1 user=*:1 user=u1:2",
        );
        assert_described_quotas(true, &[], "");
        assert_described_quotas(true, &[("user", 0, Some("u1"))], "user=u1:2");
        assert_described_quotas(
            false,
            &[("user", 0, Some("u1"))],
            "client-id=*,user=u1:1 user=u1:2",
        );
        assert_described_quotas(true, &[("user", 1, None)], "user=*:1");
        assert_described_quotas(
            false,
            &[("user", 2, None)],
            "client-id=*,user=u1:1 user=*:1 user=u1:2",
        );
        assert_described_quotas(
            true,
            &[("client-id", 1, None), ("user", 2, None)],
            "client-id=*,user=u1:1",
        );
        assert_described_quotas(false, &[("user", 0, Some("nobody"))], "");
    }

    #[test]
    fn invalid_filters_are_rejected() {
        assert_described_quotas(false, &[("", 0, Some("x"))], "42");
        assert_described_quotas(false, &[("group", 0, Some("x"))], "35");
        assert_described_quotas(false, &[("user", 0, Some("x")), ("user", 2, None)], "42");
        assert_described_quotas(false, &[("user", 0, None)], "42");
        assert_described_quotas(false, &[("user", 1, Some("x"))], "42");
        assert_described_quotas(false, &[("user", 2, Some("x"))], "42");
        assert_described_quotas(false, &[("user", 3, None)], "42");
        assert_described_quotas(false, &[("ip", 2, None), ("user", 2, None)], "42");
    }
}
