//! DescribeConfigs (32), v1 to v4 (`ConfigHelper.handleDescribeConfigsRequest`, 4.3.1): all keys of a
//! resource with value and source, and all synonyms on request.
//!
//! Any node answers, from its own image and its own configuration file: a topic's configuration is that on a
//! broker with this node's file, as with Kafka's controllers. In addition, YAKt describes other registered
//! brokers as far as this node knows them: their dynamic configuration, the data of their registration, and
//! defaults.

mod broker_keys;

use std::cell::LazyCell;
use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::{Encodable, StrBytes};

use super::alter_configs_shared::{BROKER_LOGGER, acl_resource};
use super::{AnyResponse, EncodedResponse, ReadRequest, message};
use crate::base::ids::{ApiKey, ConfigKind, ConfigResource};
use crate::base::refusal::{self, Refusal};
use crate::rules::ReadContext;
use crate::rules::access::acls::TOPIC;
use crate::rules::access::authorize::{AclOperation, RequestAuthorizer};
use crate::rules::configs::config_keys::{CLIENT_METRICS, ConfigKey, GROUP};
use crate::rules::configs::created_topic_configs::put_length;
use crate::rules::configs::values::canonical;
use crate::rules::configs::{ConfigLayers, ConfigSource, Overrides, overrides};
use crate::rules::stored_state::can_name_topics;
use crate::rules::topics::topic_names::check_topic_name;
pub use broker_keys::{configs_applied_by_brokers, effective_layers};
use broker_keys::{describe_broker, describe_cluster_defaults, synonyms_with_values};

/// Above this size, further resources get an error: a resource of a few bytes in the request has hundreds of
/// keys in the response, and it may be listed repeatedly or, as with groups, need not exist. About 100,000
/// topics fit, or 50,000 with all synonyms; kafka-topics requests all topics at once.
const RESPONSE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Bytes of a key or synonym in the response, without its name and value.
const PAIR_BYTES: usize = 14;
/// A resource with all its keys takes about as long as this many partitions.
const ITEMS_PER_RESOURCE: usize = 200;
/// The first version with compact lengths.
const COMPACT_SINCE: i16 = 4;

impl ReadRequest for DescribeConfigsRequest {
    /// One result per resource, in the order of the request, with keys ordered by name. Requested keys that
    /// do not exist are omitted.
    fn answer(&self, view: &ReadContext<'_>) -> Self::Response {
        let results = resource_results(self, view, RESPONSE_BYTES_MAX);
        DescribeConfigsResponse::default().with_results(results.collect())
    }

    fn answer_untyped(&self, view: &ReadContext<'_>) -> Box<dyn AnyResponse> {
        Box::new(EncodedResponse(encode_response(self, view)))
    }

    fn max_items_in_response(&self, _view: &ReadContext<'_>) -> usize {
        let keys = self.resources.iter().flat_map(|resource| &resource.configuration_keys);
        self.resources.len() * ITEMS_PER_RESOURCE + keys.map(Vec::len).sum::<usize>()
    }
}

/// Encodes each result immediately, to save memory.
fn encode_response(
    request: &DescribeConfigsRequest,
    view: &ReadContext<'_>,
) -> anyhow::Result<Bytes> {
    let version = view.version;
    let count = request.resources.len();
    let is_compact = version >= COMPACT_SINCE;
    let mut body = BytesMut::new();
    body.put_i32(0); // throttle_time_ms
    if is_compact {
        put_length(&mut body, count);
    } else {
        body.put_i32(i32::try_from(count)?);
    }
    for result in resource_results(request, view, RESPONSE_BYTES_MAX) {
        result.encode(&mut body, version)?;
    }
    if is_compact {
        body.put_u8(0); // no tagged fields
    }
    Ok(body.freeze())
}

fn resource_results(
    request: &DescribeConfigsRequest,
    view: &ReadContext<'_>,
    bytes_max: usize,
) -> impl Iterator<Item = DescribeConfigsResult> {
    let unknown_resource =
        request.resources.iter().find(|resource| !is_known_type(resource.resource_type));
    let request_error =
        unknown_resource.map(|resource| unexpected_type_error(resource.resource_type));
    let layers = LazyCell::new(|| effective_layers(view));
    let authorizer = RequestAuthorizer::of(view, ApiKey::DescribeConfigs);
    let mut sees_all_topics = None;
    let mut response_bytes = 0;
    request.resources.iter().map(move |resource| {
        let mut describe_result = match &request_error {
            Some(refusal) => Err(refusal.clone()),
            None if response_bytes >= bytes_max => Err(response_too_large()),
            None => authorizer
                .check(
                    AclOperation::DescribeConfigs,
                    acl_resource(resource.resource_type, &resource.resource_name),
                )
                .and_then(|()| describe_resource(view, &layers, resource)),
        };
        if let Ok(entries) = &mut describe_result
            && resource.resource_type == ConfigKind::Broker as i8
            && !*sees_all_topics
                .get_or_insert_with(|| authorizer.may_with_all(TOPIC, AclOperation::Describe))
        {
            entries.retain(|entry| !can_name_topics(&entry.name));
        }
        // Keys that were not requested count as well, because they were looked up.
        let entries = describe_result.iter().flatten();
        response_bytes +=
            entries.map(|entry| entry.size_in_bytes(request.include_synonyms)).sum::<usize>();
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        match describe_result {
            Ok(entries) => {
                let keys = resource.configuration_keys.as_deref().unwrap_or_default();
                let entries = requested_entries(entries, keys).into_iter();
                let configs = entries.map(|entry| config_result(entry, request.include_synonyms));
                result.with_configs(configs.collect())
            }
            // Without a message the field is empty, not null.
            Err(refusal) => result
                .with_error_code(refusal.code())
                .with_error_message(Some(message(&refusal).unwrap_or_default())),
        }
    })
}

/// The entries that `keys` names, or all if it is empty. `keys` is read only once, because a request can have
/// millions of them.
fn requested_entries(mut entries: Vec<DescribedConfig>, keys: &[StrBytes]) -> Vec<DescribedConfig> {
    if keys.is_empty() {
        return entries;
    }
    let existing_names: BTreeSet<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    // `collect` would first store every repeated key.
    let mut requested_names = BTreeSet::new();
    requested_names
        .extend(keys.iter().map(StrBytes::as_str).filter(|key| existing_names.contains(*key)));
    entries.retain(|entry| requested_names.contains(entry.name.as_str()));
    entries
}

fn response_too_large() -> Refusal {
    Refusal::new(
        ResponseError::PolicyViolation,
        "The response would be too large; describe this resource in another request.",
    )
}

fn is_known_type(resource_type: i8) -> bool {
    resource_type == BROKER_LOGGER || ConfigKind::from_code(resource_type).is_some()
}

fn unexpected_type_error(resource_type: i8) -> Refusal {
    refusal::invalid_request(format!("Unexpected resource type {resource_type}."))
}

/// One key of a resource.
struct DescribedConfig {
    name: String,
    /// Its definition, if any. The value of an unknown key is not shown, because it may be a secret.
    definition: Option<&'static ConfigKey>,
    value: Option<String>,
    is_read_only: bool,
    /// All synonyms with a value, in the order of precedence.
    synonyms: Vec<DescribedSynonym>,
}

impl DescribedConfig {
    /// Its size in the response.
    fn size_in_bytes(&self, with_synonyms: bool) -> usize {
        let pair = |name: &str, value: &str| PAIR_BYTES + name.len() + value.len();
        let synonyms = self.synonyms.iter().filter(|_| with_synonyms);
        let synonyms: usize = synonyms.map(|synonym| pair(&synonym.name, &synonym.value)).sum();
        pair(&self.name, self.value.as_deref().unwrap_or_default()) + synonyms
    }
}

/// A value of a key, from one of its sources.
struct DescribedSynonym {
    name: String,
    value: String,
    source: ConfigSource,
}

/// All keys of a resource.
fn describe_resource<'a>(
    view: &ReadContext<'a>,
    layers: &LazyCell<ConfigLayers<'a>, impl FnOnce() -> ConfigLayers<'a>>,
    requested_resource: &DescribeConfigsResource,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let name = requested_resource.resource_name.as_str();
    let Some(kind) = ConfigKind::from_code(requested_resource.resource_type) else {
        return describe_loggers(view, name);
    };
    let resource = ConfigResource { kind, name: name.to_owned() };
    let configured_values = overrides(view.image, &resource);
    match kind {
        ConfigKind::Topic => {
            check_topic_name(name)?;
            if view.image.topic_by_name(name).is_none() {
                // Kafka returns no message here (`ConfigHelper.describeConfigs`, 4.3.1).
                return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, ""));
            }
            Ok(config_entries(
                layers.topic_keys(),
                &configured_values,
                ConfigSource::Topic,
                |key| topic_config_fallback(layers, key),
            ))
        }
        ConfigKind::Broker if name.is_empty() => {
            Ok(describe_cluster_defaults(&configs_applied_by_brokers(configured_values, true)))
        }
        ConfigKind::Broker => describe_broker(view, name, configured_values),
        ConfigKind::ClientMetrics if name.is_empty() => {
            Err(refusal::invalid_request("Client metrics subscription name must not be empty"))
        }
        ConfigKind::ClientMetrics => {
            let default = |key: &ConfigKey| (key.default.map(str::to_owned), Vec::new());
            Ok(config_entries(
                CLIENT_METRICS,
                &configured_values,
                ConfigSource::ClientMetrics,
                default,
            ))
        }
        ConfigKind::Group if name.is_empty() => {
            Err(refusal::invalid_request("Group name must not be empty"))
        }
        ConfigKind::Group => {
            Ok(config_entries(GROUP, &configured_values, ConfigSource::Group, |key| {
                group_config_fallback(layers, key)
            }))
        }
    }
}

/// All keys of a table with their values: the one in `configured_values`, or else the one from `fallback`, with its synonyms.
/// Internal keys are included only if a value is set for them.
fn config_entries(
    table: &'static [ConfigKey],
    configured_values: &Overrides<'_>,
    source: ConfigSource,
    fallback: impl Fn(&'static ConfigKey) -> (Option<String>, Vec<DescribedSynonym>),
) -> Vec<DescribedConfig> {
    let entry = |key: &'static ConfigKey| {
        let (mut value, mut synonyms) = fallback(key);
        if let Some(text) = configured_values.get(key.name) {
            let text = canonical(key, text);
            synonyms.insert(
                0,
                DescribedSynonym { name: key.name.to_owned(), value: text.clone(), source },
            );
            value = Some(text);
        }
        let is_configured = synonyms.iter().any(|synonym| synonym.source != ConfigSource::Default);
        let name = key.name.to_owned();
        let entry =
            DescribedConfig { name, definition: Some(key), value, is_read_only: false, synonyms };
        (!key.internal || is_configured).then_some(entry)
    };
    table.iter().filter_map(entry).collect()
}

fn topic_config_fallback(
    layers: &ConfigLayers<'_>,
    key: &'static ConfigKey,
) -> (Option<String>, Vec<DescribedSynonym>) {
    let value = layers.resolve(key).value.map(|text| canonical(key, &text));
    let synonyms = key.behind.first().map(|synonym| synonyms_with_values(layers, synonym.name));
    let mut synonyms = synonyms.unwrap_or_default();
    // The table of broker keys has the defaults of the newest release only.
    if let (true, [_], Some(default)) = (layers.is_kafka_3_9, key.behind, key.default) {
        let defaults =
            synonyms.iter_mut().filter(|synonym| synonym.source == ConfigSource::Default);
        defaults.for_each(|synonym| default.clone_into(&mut synonym.value));
    }
    (value, synonyms)
}

fn group_config_fallback(
    layers: &ConfigLayers<'_>,
    key: &'static ConfigKey,
) -> (Option<String>, Vec<DescribedSynonym>) {
    let (value, mut synonyms) = topic_config_fallback(layers, key);
    if let (true, Some(default)) = (key.behind.is_empty(), key.default) {
        let name = key.name.to_owned();
        let value = default.to_owned();
        synonyms.push(DescribedSynonym { name, value, source: ConfigSource::Default });
    }
    (value, synonyms)
}

/// This node has no loggers with adjustable levels.
fn describe_loggers(view: &ReadContext<'_>, name: &str) -> Result<Vec<DescribedConfig>, Refusal> {
    if name.is_empty() {
        return Err(refusal::invalid_request("Broker id must not be empty"));
    }
    let id = parse_broker_id(name)?;
    let node_id = view.settings.node_id.0;
    if id != node_id {
        return Err(refusal::invalid_request(format!(
            "Unexpected broker id, expected {node_id} but received {id}"
        )));
    }
    Ok(Vec::new())
}

fn parse_broker_id(name: &str) -> Result<i32, Refusal> {
    name.parse().map_err(|_| {
        refusal::invalid_request(format!("Broker id must be an integer, but it is: {name}"))
    })
}

fn config_result(entry: DescribedConfig, with_synonyms: bool) -> DescribeConfigsResourceResult {
    let is_sensitive = entry.definition.is_none_or(ConfigKey::is_sensitive);
    let redact = |text: String| (!is_sensitive).then(|| StrBytes::from_string(text));
    let source = entry.synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source);
    let synonym = |synonym: DescribedSynonym| {
        DescribeConfigsSynonym::default()
            .with_name(synonym.name.into())
            .with_value(redact(synonym.value))
            .with_source(synonym.source as i8)
    };
    let synonyms = entry.synonyms.into_iter().filter(|_| with_synonyms);
    DescribeConfigsResourceResult::default()
        .with_name(entry.name.into())
        .with_value(entry.value.and_then(redact))
        .with_read_only(entry.is_read_only)
        .with_config_source(source as i8)
        .with_is_sensitive(is_sensitive)
        .with_synonyms(synonyms.map(synonym).collect())
        .with_config_type(entry.definition.map_or(0, |key| key.kind as i8))
        .with_documentation(None)
}

#[cfg(test)]
mod tests;
