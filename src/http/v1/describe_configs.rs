//! The configuration that applies to a topic or a broker, and client quotas.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, State};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use serde::Serialize;
use utoipa::ToSchema;

use super::describe_brokers_acls_users::{ELEMENTS_MAX, ListQuery};
use super::json_views::{QuotaJson, quota_key};
use crate::api::ReadRequest;
use crate::api::yakt_only::check_permission;
use crate::http::HttpContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::history::state_at::RequestedState;
use crate::http::response::{HttpError, JsonReply};
use crate::ids::{ApiKey, BrokerId, ConfigKind};
use crate::rules::authorize::{AclOperation, AclResource};
use crate::rules::configs::ConfigLayers;
use crate::rules::{Caller, ReadContext, config_keys};

/// The version of DescribeConfigs that is asked.
const VERSION: i16 = 4;

/// `ConfigEntry.ConfigSource` by number, 4.3.1.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];

/// The configuration that applies to a resource.
#[derive(Serialize, ToSchema)]
pub(crate) struct EffectiveConfigsJson {
    /// All keys, by name.
    configs: Vec<EffectiveConfigJson>,
}

/// A key with the value that applies.
#[derive(Serialize, ToSchema)]
struct EffectiveConfigJson {
    /// Its name.
    name: String,
    /// The value that applies; null: there is none, or it is secret.
    #[schema(required = true)]
    value: Option<String>,
    /// Kafka's default; null: there is none.
    #[schema(required = true)]
    default: Option<&'static str>,
    /// Where the value comes from, as Kafka names it, like DYNAMIC_TOPIC_CONFIG or DEFAULT_CONFIG. STATIC_BROKER_CONFIG is the
    /// file of the controller that answers: controllers do not know the files of brokers.
    source: &'static str,
    /// Whether it changes only with a restart.
    read_only: bool,
    /// Whether its value is never shown.
    sensitive: bool,
}

/// `GET /v1/topics/{name}/configs`.
pub(crate) async fn topic_configs(
    State(context): State<HttpContext>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    seen: RequestedState,
    CheckedExtractor(Path(name)): CheckedExtractor<Path<String>>,
) -> Result<JsonReply<EffectiveConfigsJson>, HttpError> {
    let resource = AclResource::Topic(&name);
    let view = http_caller.view(&seen.now, &context.settings);
    check_permission(&view, ApiKey::DescribeConfigs, AclOperation::DescribeConfigs, resource)?;
    if seen.image().topic_by_name(&name).is_none() {
        return Err(HttpError::not_found(format!("There is no topic {name}.")));
    }
    describe(&view, &seen, ConfigKind::Topic, name.clone())
}

/// `GET /v1/brokers/{id}/configs`. `default` stands for the dynamic defaults of all brokers.
pub(crate) async fn broker_configs(
    State(context): State<HttpContext>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    seen: RequestedState,
    CheckedExtractor(Path(id)): CheckedExtractor<Path<String>>,
) -> Result<JsonReply<EffectiveConfigsJson>, HttpError> {
    let view = http_caller.view(&seen.now, &context.settings);
    let name = if id == "default" { String::new() } else { id };
    if !name.is_empty() {
        let broker = name.parse().ok().map(BrokerId);
        let is_known = |it| seen.image().broker(it).is_some() || it == context.settings.node_id;
        if !broker.is_some_and(is_known) {
            return Err(HttpError::not_found(format!("There is no broker {name}.")));
        }
    }
    describe(&view, &seen, ConfigKind::Broker, name)
}

/// As DescribeConfigs answers. The caller's permissions are checked.
fn describe(
    view: &ReadContext<'_>,
    seen: &RequestedState,
    kind: ConfigKind,
    name: String,
) -> Result<JsonReply<EffectiveConfigsJson>, HttpError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind as i8)
        .with_resource_name(name.into())
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let (image, caller) = (seen.image(), Caller::internal());
    let view = ReadContext { image, caller: &caller, version: VERSION, ..*view };
    let result = request.answer(&view).results.pop().unwrap_or_default();
    if let Some(error) = ResponseError::try_from_code(result.error_code) {
        let why = result.error_message.filter(|why| !why.is_empty());
        return Err(HttpError::bad(
            why.map_or_else(|| format!("{error:?}."), |why| why.to_string()),
        ));
    }
    let table = match kind {
        ConfigKind::Topic => ConfigLayers::of(&view).topic_keys(),
        kind => config_keys::of(kind),
    };
    let configs = result.configs.into_iter().map(|it| EffectiveConfigJson {
        default: config_keys::find(table, &it.name).and_then(|key| key.default),
        name: it.name.to_string(),
        value: it.value.map(|value| value.to_string()),
        source: usize::try_from(it.config_source)
            .ok()
            .and_then(|at| SOURCES.get(at))
            .unwrap_or(&SOURCES[0]),
        read_only: it.read_only,
        sensitive: it.is_sensitive,
    });
    Ok(JsonReply::at_end(image, EffectiveConfigsJson { configs: configs.collect() }))
}

/// Client quotas.
#[derive(Serialize, ToSchema)]
pub(crate) struct QuotasJson {
    /// By entity.
    quotas: Vec<QuotaJson>,
    /// Ask from here on for more; null: that was all.
    #[schema(required = true)]
    next: Option<usize>,
}

/// `GET /v1/quotas`.
pub(crate) async fn quotas(
    seen: RequestedState,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<ListQuery>>,
) -> Result<JsonReply<QuotasJson>, HttpError> {
    let (page, next) = asked.page(seen.image().quotas(), ELEMENTS_MAX, |(of, _)| quota_key(of))?;
    let quotas = page.into_iter().map(|(of, quotas)| QuotaJson::new(of, quotas)).collect();
    Ok(JsonReply::at_end(seen.image(), QuotasJson { quotas, next }))
}
