//! The configuration that applies to a topic or a broker, and client quotas.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use serde::Serialize;
use utoipa::ToSchema;

use super::describe_brokers_acls_users::{ELEMENTS_MAX, ListQuery};
use super::json_views::{QuotaJson, quota_key};
use crate::client::broker_files::{BrokerFile, BrokerFileCache};
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::broker_configs::{
    Assumption, InheritedConfigs, UnknownFileJson, brokers_with_unknown_file,
};
use crate::http::extractors::CheckedExtractor;
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::{ItemBudget, ListQueue};
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::ReadRequest;
use yakt_core::api::yakt_only::check_permission;
use yakt_core::base::ids::{ApiKey, BrokerId, ConfigKind};
use yakt_core::rules::access::acls::TOPIC;
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use yakt_core::rules::configs::config_keys;
use yakt_core::rules::configs::{ConfigLayers, ConfigSource};
use yakt_core::rules::stored_state::can_name_topics;
use yakt_core::rules::{Caller, ReadContext};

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
    /// The brokers concerned that have not reported their configuration file; absent if all have, and for a caller that may
    /// not describe the configuration of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    unknown_files: Vec<UnknownFileJson>,
}

/// A key with the value that applies.
#[derive(Default, Serialize, ToSchema)]
struct EffectiveConfigJson {
    /// Its name.
    name: String,
    /// The value that applies; null: there is none, or it is secret or not known.
    #[schema(required = true)]
    value: Option<String>,
    /// Kafka's default; null: there is none.
    #[schema(required = true)]
    default: Option<String>,
    /// Where the value comes from, as Kafka names it, like DYNAMIC_TOPIC_CONFIG or DEFAULT_CONFIG. STATIC_BROKER_CONFIG is the
    /// file of the brokers. It is UNKNOWN if the value is not known.
    source: &'static str,
    /// Whether it changes only with a restart.
    read_only: bool,
    /// Whether its value is never shown.
    sensitive: bool,
    /// Present if the value is not known: the reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    assumed: Option<Assumption>,
    /// Present if brokers apply different values: that of each, by its id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(required = false, value_type = BTreeMap<String, Option<String>>)]
    by_broker: BTreeMap<i32, Option<String>>,
}

impl EffectiveConfigJson {
    fn has_source(&self, source: ConfigSource) -> bool {
        self.source == SOURCES[source as usize]
    }

    fn set_unknown(&mut self, reason: Assumption) {
        (self.value, self.source, self.assumed) = (None, SOURCES[0], Some(reason));
    }
}

/// `GET /v1/topics/{name}/configs`.
pub(crate) async fn get_topic_configs(
    State(context): State<Arc<NodeContext>>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    Extension(files): Extension<BrokerFileCache>,
    requested_state: RequestedState,
    CheckedExtractor(Path(name)): CheckedExtractor<Path<String>>,
) -> Result<JsonReply<EffectiveConfigsJson>, HttpError> {
    let resource = AclResource::Topic(&name);
    let view = http_caller.read_context(&requested_state.latest_state, &context.settings);
    check_permission(&view, ApiKey::DescribeConfigs, AclOperation::DescribeConfigs, resource)?;
    if requested_state.image().topic_by_name(&name).is_none() {
        return Err(HttpError::not_found(format!("There is no topic {name}.")));
    }
    let mut configs =
        describe_resource_configs(&view, &requested_state, ConfigKind::Topic, name.clone())?;
    let may_describe_brokers = RequestAuthorizer::of(&view, ApiKey::DescribeConfigs)
        .may_also(AclOperation::DescribeConfigs, AclResource::Cluster);
    let files = files.unfenced_files(&requested_state).await;
    let image = requested_state.image();
    let inherited_configs = InheritedConfigs::new(&ReadContext { image, ..view }, &files);
    for config in configs.iter_mut().filter(|config| !config.has_source(ConfigSource::Topic)) {
        let inherited_value = inherited_configs.value_by_name(&config.name);
        (config.value, config.source) =
            (inherited_value.value, SOURCES[inherited_value.source as usize]);
        config.by_broker = inherited_value.values_by_broker;
        if let Some(reason) = inherited_value.assumption {
            config.set_unknown(reason);
        }
    }
    let unknown_files =
        if may_describe_brokers { brokers_with_unknown_file(&files) } else { Vec::new() };
    Ok(JsonReply::at_image_end(image, EffectiveConfigsJson { configs, unknown_files }))
}

/// `GET /v1/brokers/{id}/configs`. `default` stands for the dynamic defaults of all brokers.
pub(crate) async fn get_broker_configs(
    State(context): State<Arc<NodeContext>>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    Extension(files): Extension<BrokerFileCache>,
    requested_state: RequestedState,
    CheckedExtractor(Path(id)): CheckedExtractor<Path<String>>,
) -> Result<JsonReply<EffectiveConfigsJson>, HttpError> {
    let view = http_caller.read_context(&requested_state.latest_state, &context.settings);
    let name = if id == "default" { String::new() } else { id };
    let broker = name.parse().ok().map(BrokerId);
    let is_known = |broker_id| {
        requested_state.image().broker(broker_id).is_some() || broker_id == context.settings.node_id
    };
    if !name.is_empty() && !broker.is_some_and(is_known) {
        return Err(HttpError::not_found(format!("There is no broker {name}.")));
    }
    let mut configs = describe_resource_configs(&view, &requested_state, ConfigKind::Broker, name)?;
    if !RequestAuthorizer::of(&view, ApiKey::DescribeConfigs)
        .may_with_all(TOPIC, AclOperation::Describe)
    {
        configs.retain(|config| !can_name_topics(&config.name));
    }
    let files = files
        .broker_files(
            requested_state.image(),
            &requested_state.latest_state.image,
            |registration| Some(registration.id) == broker,
        )
        .await;
    match files.values().next() {
        Some(Ok(file)) => add_file_configs(&mut configs, file),
        Some(Err(_)) => {
            let defaults =
                configs.iter_mut().filter(|config| config.has_source(ConfigSource::Default));
            defaults.for_each(|config| config.set_unknown(Assumption::BrokerDefault));
        }
        None => {}
    }
    let unknown_files = brokers_with_unknown_file(&files);
    Ok(JsonReply::at_image_end(
        requested_state.image(),
        EffectiveConfigsJson { configs, unknown_files },
    ))
}

/// Replaces the defaults of a broker by what it has reported. Dynamic values stay: the metadata has the newest ones.
fn add_file_configs(configs: &mut Vec<EffectiveConfigJson>, file: &BrokerFile) {
    configs.retain(|config| {
        !config.has_source(ConfigSource::Default) || !file.lacks_key(&config.name)
    });
    for (name, default) in file.differing_defaults() {
        let Some(config) = configs.iter_mut().find(|config| config.name == name) else { continue };
        config.default = Some(default.to_owned());
        if config.has_source(ConfigSource::Default) {
            config.value = config.default.clone();
        }
    }
    let source = SOURCES[ConfigSource::StaticBroker as usize];
    for (name, value) in &file.entries {
        match configs.binary_search_by(|config| config.name.cmp(name)) {
            Ok(index) if configs[index].has_source(ConfigSource::Default) => {
                (configs[index].value, configs[index].source) = (value.clone(), source);
            }
            Ok(_) => {}
            Err(index) => configs.insert(
                index,
                EffectiveConfigJson {
                    name: name.clone(),
                    value: value.clone(),
                    source,
                    read_only: true,
                    sensitive: value.is_none(),
                    ..EffectiveConfigJson::default()
                },
            ),
        }
    }
}

/// As DescribeConfigs answers. The caller's permissions are checked.
fn describe_resource_configs(
    view: &ReadContext<'_>,
    requested_state: &RequestedState,
    kind: ConfigKind,
    name: String,
) -> Result<Vec<EffectiveConfigJson>, HttpError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind as i8)
        .with_resource_name(name.into())
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let image = requested_state.image();
    let caller = Caller::internal();
    let view = ReadContext { image, caller: &caller, version: VERSION, ..*view };
    let result = request.answer(&view).results.pop().unwrap_or_default();
    if let Some(error) = ResponseError::try_from_code(result.error_code) {
        let message = result.error_message.filter(|message| !message.is_empty());
        return Err(HttpError::bad_request(
            message.map_or_else(|| format!("{error:?}."), |message| message.to_string()),
        ));
    }
    let table = match kind {
        ConfigKind::Topic => ConfigLayers::of(&view).topic_keys(),
        kind => config_keys::of(kind),
    };
    let configs = result.configs.into_iter().map(|config| EffectiveConfigJson {
        default: config_keys::find(table, &config.name)
            .and_then(|key| key.default)
            .map(str::to_owned),
        name: config.name.to_string(),
        value: config.value.map(|value| value.to_string()),
        source: usize::try_from(config.config_source)
            .ok()
            .and_then(|index| SOURCES.get(index))
            .unwrap_or(&SOURCES[0]),
        read_only: config.read_only,
        sensitive: config.is_sensitive,
        ..EffectiveConfigJson::default()
    });
    Ok(configs.collect())
}

/// Client quotas.
#[derive(Serialize, ToSchema)]
pub(crate) struct QuotasJson {
    /// By entity.
    quotas: Vec<QuotaJson>,
    /// Pass this as from to get the next page; null: that was all.
    #[schema(required = true)]
    next: Option<String>,
}

/// `GET /v1/quotas`.
pub(crate) async fn list_quotas(
    Extension(ListQueue(queue)): Extension<ListQueue>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<ListQuery>>,
) -> Response {
    let list = move |budget: &ItemBudget| {
        let image = requested_state.image();
        let (page, next_page_start) = query.select_page(
            image.quotas(),
            ELEMENTS_MAX,
            |(entity, _)| entity.0.clone(),
            |(entity, _)| quota_key(entity),
            budget,
        )?;
        let quotas = page.into_iter().map(|(entity, quotas)| QuotaJson::new(entity, quotas));
        Ok::<_, HttpError>(JsonReply::at_image_end(
            image,
            QuotasJson { quotas: quotas.collect(), next: next_page_start },
        ))
    };
    queue.respond_with_budget(list).await
}
