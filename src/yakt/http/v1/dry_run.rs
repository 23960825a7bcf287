//! `POST /v1/plan`: what a Kafka request would do, without executing it.

use std::borrow::Cow;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::kafka_json_codec;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::auth::reader_rights::ChangeReader;
use crate::http::extractors::{JsonObject, require_field};
use crate::http::query_parameters::{Parameter, ParameterKind, query_parameters};
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::message_schemas;
use yakt_core::api::message_schemas::{ANSWERS, MessageSchema};
use yakt_core::api::yakt_only::DryRunRequest;
use yakt_core::api::{SupportedApi, find};
use yakt_core::base::refusal;
use yakt_core::describe;
use yakt_core::describe::{ChangeDescription, ResourceNames};

/// Maximum number of changes to describe.
const CHANGES_MAX: usize = 1_000;

/// The fields of the body.
pub(crate) const FIELDS: &[Parameter] = &[
    Parameter {
        name: "api",
        description: "Kafka's name of the API, such as CreateTopics.",
        kind: ParameterKind::Text,
    },
    Parameter {
        name: "request",
        description: "The request, with the fields of Kafka's schema for that API.",
        kind: ParameterKind::Schema(r#"{"type": "object", "additionalProperties": true}"#),
    },
];

/// An example of a body.
pub(crate) const EXAMPLE_BODY: &str =
    r#"{"api": "CreatePartitions", "request": {"topics": [{"name": "orders", "count": 24}]}}"#;

query_parameters! {
    /// The query of a route that writes.
    #[derive(Deserialize)]
    pub(crate) struct DryRun {
        /// true: return the result of the request without making the change.
        dry_run: Option<String> = Flag,
    }
}

impl DryRun {
    /// Whether this is a dry run. An unknown value is refused, because it must not lead to a write.
    pub(crate) fn is_requested(&self) -> Result<bool, HttpError> {
        match self.dry_run.as_deref() {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(HttpError::bad_request("dry_run must be true or false.")),
        }
    }
}

/// The result of a dry run. Topic ids and replica placement differ on each call.
#[derive(Serialize, ToSchema)]
pub(crate) struct PlanJson {
    /// Kafka's name of the API.
    api: String,
    /// What would be answered, by the fields of Kafka's schema; beside an errorCode its name.
    #[schema(value_type = Object)]
    answer: Value,
    /// How many records would be written.
    records: usize,
    /// What they would do.
    changes: Vec<ChangeDescription>,
    /// How many more things would be changed.
    more: usize,
    /// false: there would be more of the same, partition by partition.
    whole: bool,
}

/// `POST /v1/plan`. It needs the same permissions as the planned request.
pub(crate) async fn plan_request(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    reader: ChangeReader,
    JsonObject(body): JsonObject,
) -> Result<JsonReply<PlanJson>, HttpError> {
    client.check_may_write()?;
    let (schema, row) = find_dry_run_api(&body.get_text("api")?.unwrap_or_default())?;
    let version = *row.versions.end();
    let request = message_schemas::find(schema.key).ok_or_else(refusal::internal)?;
    let bytes = kafka_json_codec::encode_request(
        request,
        version,
        require_field("request", body.get_object("request")?)?,
    );
    let bytes = bytes.map_err(|reason| HttpError::bad_request(format!("request: {reason}.")))?;
    message_schemas::check_body(schema.key, version, &bytes)
        .map_err(|encode_error| HttpError::bad_request(format!("request: {encode_error}.")))?;
    let plan = DryRunRequest::new(schema.key, version, &bytes);
    let (result, state) = context.preview_request(plan, client.caller.clone()).await?;
    let response = result
        .answer()
        .ok()
        .and_then(|body| kafka_json_codec::decode_response(schema, version, &body));
    let (Some(response), Ok(records)) = (response, result.metadata_records()) else {
        return Err(refusal::internal().into());
    };
    let changes = describe::describe_changes(
        describe::ChangeAuthor::Other,
        state.image.end_offset(),
        &records,
        &ResourceNames::new(state.image.clone()),
        None,
    );
    // The right to alter a configuration does not always include that to read it.
    let rights = reader.rights(&state)?;
    let visible_part = |change: ChangeDescription| match change.action.starts_with("config.") {
        true => rights.visible_part(&change, state.image.end_offset()).map(Cow::into_owned),
        false => Some(change),
    };
    let mut changes = Vec::from_iter(changes.into_iter().filter_map(visible_part));
    let omitted_count = changes.len().saturating_sub(CHANGES_MAX);
    changes.truncate(CHANGES_MAX);
    let plan = PlanJson {
        api: format!("{:?}", schema.key),
        answer: response,
        records: records.len(),
        changes,
        more: omitted_count,
        whole: result.is_whole,
    };
    Ok(JsonReply::at_image_end(&state.image, plan))
}

fn find_dry_run_api(
    name: &str,
) -> Result<(&'static MessageSchema, &'static SupportedApi), HttpError> {
    let name = name.strip_suffix("Request").unwrap_or(name);
    let has_name = |schema: &&MessageSchema| format!("{:?}", schema.key).eq_ignore_ascii_case(name);
    let matching_schema = ANSWERS.iter().find(has_name);
    matching_schema.and_then(|schema| Some((schema, find(schema.key as i16)?))).ok_or_else(|| {
        let names: Vec<_> = ANSWERS.iter().map(|schema| format!("{:?}", schema.key)).collect();
        HttpError::bad_request(format!("api must be one of {}.", names.join(", ")))
    })
}
