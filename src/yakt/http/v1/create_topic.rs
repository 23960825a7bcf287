//! `POST /v1/topics`: creates a topic with its partitions. The route sends Kafka's CreateTopics, so the active controller
//! applies the same checks, policies and quotas as to a Kafka client.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::json_views;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::{JsonObject, LenientFields, require_field};
use crate::http::query_parameters::{Parameter, ParameterKind};
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::yakt_only::required_acls::missing_acl_error;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::rules::access::authorize::{AclOperation, AclResource};

/// The first version whose response has the id of the topic.
const VERSION: i16 = 7;
/// The count for which the controller takes its default.
const DEFAULT_COUNT: i16 = -1;

/// The permission to create a topic, on each route.
pub(crate) const PERMISSION: &str = "Create on the cluster or on the topic";

pub(crate) const EXAMPLE: &str = r#"{"name": "visits", "partitions": 3, "replication_factor": 1,
    "config": {"retention.ms": "86400000"}}"#;

/// The fields of the body.
pub(crate) const FIELDS: &[Parameter] = &[
    Parameter { name: "name", description: "The name of the topic.", kind: ParameterKind::Text },
    Parameter {
        name: "partitions",
        description: "The number of partitions; default: num.partitions of the active controller.",
        kind: ParameterKind::Integer,
    },
    Parameter {
        name: "replication_factor",
        description: "The number of replicas of each partition; default: default.replication.factor of the active controller.",
        kind: ParameterKind::Integer,
    },
    Parameter {
        name: "config",
        description: "The configuration of the topic, by key. A value is a string, a number or a boolean.",
        kind: ParameterKind::Schema(
            r#"{"type": "object", "additionalProperties": {"type": ["string", "number", "boolean"]}}"#,
        ),
    },
];

/// A topic that was created with its partitions.
#[derive(Serialize, ToSchema)]
pub(crate) struct CreatedTopicJson {
    /// Its name.
    name: String,
    /// Its id.
    id: String,
    /// How many partitions it has; null for a caller that may not describe its configuration.
    #[schema(required = true)]
    partition_count: Option<i32>,
    /// How many replicas each partition has; null for the same callers.
    #[schema(required = true)]
    replication_factor: Option<i16>,
}

/// `POST /v1/topics`.
pub(crate) async fn create_topic(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    JsonObject(body): JsonObject,
) -> Result<JsonReply<CreatedTopicJson>, HttpError> {
    client.check_may_write()?;
    context.check_observer(true)?;
    let request = CreateTopicsRequest::default().with_topics(vec![parse_topic(&body)?]);
    let (response, state) =
        context.submit_kafka_write(request, VERSION, client.caller.clone()).await?;
    let result = response.topics.first().ok_or_else(refusal::internal)?;
    let message = result.error_message.as_deref().unwrap_or_default().to_owned();
    match ResponseError::try_from_code(result.error_code) {
        None => {}
        Some(ResponseError::TopicAlreadyExists) => {
            return Err(HttpError::new(StatusCode::CONFLICT, message));
        }
        // Kafka's message does not name the missing permission.
        Some(ResponseError::TopicAuthorizationFailed) => {
            let view = client.read_context(&state, &context.settings);
            let topic = AclResource::Topic(&result.name);
            return Err(missing_acl_error(&view, AclOperation::Create, topic).into());
        }
        Some(code) => return Err(Refusal::new(code, message).into()),
    }
    let has_counts = result.topic_config_error_code == 0;
    let topic = CreatedTopicJson {
        name: result.name.to_string(),
        id: json_views::id(result.topic_id),
        partition_count: has_counts.then_some(result.num_partitions),
        replication_factor: has_counts.then_some(result.replication_factor),
    };
    Ok(JsonReply::at_image_end(&state.image, topic))
}

/// An unknown field is refused: with a misspelled `partitions`, the topic would get the default.
fn parse_topic(body: &LenientFields) -> Result<CreatableTopic, HttpError> {
    let known_names: Vec<_> = FIELDS.iter().map(|field| field.name).collect();
    if let Some(name) = body.names().find(|name| !known_names.contains(name)) {
        return Err(HttpError::bad_request(format!(
            "The body has the unknown field {name:?}. It can have {}.",
            known_names.join(", ")
        )));
    }
    let configs = body.get_object("config")?.into_iter().flatten().map(parse_config);
    let partitions = body.get_number("partitions")?.unwrap_or_else(|| DEFAULT_COUNT.into());
    Ok(CreatableTopic::default()
        .with_name(TopicName(require_field("name", body.get_text("name")?)?.into()))
        .with_num_partitions(partitions)
        .with_replication_factor(body.get_number("replication_factor")?.unwrap_or(DEFAULT_COUNT))
        .with_configs(configs.collect::<Result<_, _>>()?))
}

fn parse_config((key, value): (&String, &Value)) -> Result<CreatableTopicConfig, HttpError> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Number(_) | Value::Bool(_) => value.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => {
            return Err(HttpError::bad_request(format!(
                "The value of {key:?} in config must be a string, a number or a boolean."
            )));
        }
    };
    Ok(CreatableTopicConfig::default().with_name(key.clone().into()).with_value(Some(text.into())))
}
