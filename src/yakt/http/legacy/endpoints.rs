//! The original YAKt endpoints, for the programs that were written for them. Names, envelopes and statuses
//! are unchanged, and use the replicated metadata.
//!
//! A record comes as `{"name": …, "fields": {…}}`. For two records, the names in the original README are
//! accepted as well. Ids are in Kafka's base64 form; the usual form with hyphens is accepted, too.
//! A broker id can stand for the `internalUUID` of that broker.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{FromRequest, Request, State};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::record_json;
use super::record_json::{RecordJson, RecordShape};
use super::warnings::{self, WithWarning};
use crate::controller::read_context::view;
use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::{JsonObject, LenientFields, require_field};
use crate::http::history::node_lag::check_has_log;
use crate::http::query_parameters::{Parameter, ParameterKind};
use crate::http::query_warnings::QueryWarnings;
use crate::http::response::{HttpError, JsonReply};
use crate::http::unsupported_query_params::no_dry_run_error;
use crate::http::v1::deltas::poll_scheduler::PollScheduler;
use crate::http::v1::json_views;
use crate::system::sockets;
use yakt_core::api::yakt_only::{
    ChangeReplicas, CreateEmptyTopic, CreateOnePartition, RegisterSessionlessBroker,
    SessionlessStatus, UpdateSessionlessBroker, YaktRequest, YaktResponse, check_permission,
    unknown_topic_uuid,
};
use yakt_core::base::ids::{ApiKey, BrokerId, SECURITY_PROTOCOLS as PROTOCOLS, Uuid, parse_base64};
use yakt_core::base::refusal;
use yakt_core::image::Image;
use yakt_core::rules::access::authorize::{AclOperation, AclResource};
use yakt_core::rules::brokers::client_endpoints;
use yakt_core::rules::{Caller, CallerKind};

/// With more topics, the node that gets a request without `topicUUID` searches them for the partition, because
/// the active controller would delay other writes.
const CONTROLLER_SEARCH_TOPICS_MAX: usize = 5_000;

pub(crate) const REGISTER_BROKER: &str = r#"{"type": "metadata", "name": "RegisterBrokerRecord", "fields":
    {"brokerId": 0, "brokerHost": "127.0.0.1", "brokerPort": "9093", "securityProtocol": "PLAINTEXT",
    "rackId": "", "brokerStatus": "ALIVE"}}"#;
pub(crate) const CREATE_TOPIC: &str =
    r#"{"type": "metadata", "name": "TopicRecord", "fields": {"name": "Likes"}}"#;
pub(crate) const CREATE_PARTITION: &str = r#"{"type": "metadata", "name": "PartitionRecord", "fields":
    {"partitionId": 0, "topicUUID": "j4i0V3LuRY2p8FRCoUra5Q", "replicas": [0, 1], "ISR": [0, 1],
    "leader": 0}}"#;
pub(crate) const ADD_REPLICA: &str = r#"{"type": "metadata", "name": "PartitionRecord", "fields":
    {"partitionId": 0, "topicUUID": "j4i0V3LuRY2p8FRCoUra5Q", "addingReplicas": 2}}"#;
pub(crate) const REMOVE_REPLICA: &str = r#"{"type": "metadata", "name": "PartitionRecord", "fields":
    {"partitionId": 0, "topicUUID": "j4i0V3LuRY2p8FRCoUra5Q", "removingReplicas": [1]}}"#;
pub(crate) const RECORD_PRODUCER: &str = r#"{"type": "metadata", "name": "ProducerIdsRecord", "fields":
    {"brokerId": "L8yzvSMmSgCYTYFrEhJw8w"}}"#;
pub(crate) const CHANGE_BROKER: &str = r#"{"type": "metadata", "name": "RegistrationChangeBrokerRecord",
    "fields": {"brokerId": "L8yzvSMmSgCYTYFrEhJw8w", "brokerHost": "127.0.0.1", "brokerPort": "9093",
    "securityProtocol": "PLAINTEXT", "brokerStatus": "FENCED"}}"#;

/// The parameter of `unregister_broker`, because many clients send no body with DELETE.
pub(crate) const BROKER_ID: &[Parameter] = &[Parameter {
    name: "brokerId",
    description: "The id or the internalUUID of the broker.",
    kind: ParameterKind::Text,
}];

/// The fields in the body of `get_broker_by_id`.
pub(crate) const BROKER_LOOKUP: &[Parameter] = &[
    Parameter {
        name: "internalUUID",
        description: "The internalUUID or the id of the broker.",
        kind: ID_OR_TEXT,
    },
    Parameter {
        name: "brokerId",
        description: "Another name of internalUUID. The body must have one of them.",
        kind: ID_OR_TEXT,
    },
];
const ID_OR_TEXT: ParameterKind = ParameterKind::Schema(r#"{"type": ["integer", "string"]}"#);

/// The field in the body of `get_topic_by_name`.
pub(crate) const TOPIC_LOOKUP: &[Parameter] = &[Parameter {
    name: "topic_name",
    description: "The name of the topic.",
    kind: ParameterKind::Text,
}];

/// This node.
#[derive(Serialize, ToSchema)]
pub(crate) struct NodeInfo {
    /// Node id.
    nid: i32,
    /// Host of its advertised Kafka listener.
    ip: String,
    /// Port of its advertised Kafka listener.
    port: u16,
    /// leader, follower, candidate or learner.
    role: &'static str,
    /// Node id of the leader.
    leader: Option<i32>,
    /// The newest term it knows.
    term: i32,
}

/// `GET get_node_info`.
pub(crate) async fn get_node_info(State(context): State<Arc<NodeContext>>) -> JsonReply<NodeInfo> {
    let state = context.user_visible_state();
    let quorum = &state.quorum;
    let caller = Caller::internal().with_kind(CallerKind::KafkaClient(""));
    let view = view(&state, &context.settings, &caller, 0);
    let (ip, port) = client_endpoints::own_address(&view).unwrap_or_else(|| {
        let bound_endpoint = context.settings.controller_endpoint();
        let host =
            if bound_endpoint.is_wildcard() { sockets::host_name() } else { &bound_endpoint.host };
        (host.to_owned(), bound_endpoint.port)
    });
    let info = NodeInfo {
        nid: quorum.node_id,
        ip,
        port,
        role: quorum_role(&state),
        leader: quorum.leader.map(|leader| leader.0),
        term: quorum.epoch,
    };
    JsonReply::at_image_end(&state.image, info)
}

/// The role of this node in its quorum.
pub(crate) fn quorum_role(state: &PublishedState) -> &'static str {
    let quorum = &state.quorum;

    match quorum.leader {
        _ if quorum.leads() => "leader",
        _ if !quorum.votes() => "learner",
        Some(_) => "follower",
        None => "candidate",
    }
}

/// The response to a write.
pub(super) type LegacyReply<T> = Result<JsonReply<WithWarning<T>>, HttpError>;

/// A write request with its caller.
pub(crate) struct LegacyRequest {
    pub(super) context: Arc<NodeContext>,
    pub(super) caller: Arc<HttpCaller>,
    scheduler: PollScheduler,
    body: LenientFields,
    /// The warnings about the write, which also go into the headers.
    warnings: Vec<String>,
    warning_headers: QueryWarnings,
}

impl FromRequest<Arc<NodeContext>> for LegacyRequest {
    type Rejection = Response;

    async fn from_request(request: Request, context: &Arc<NodeContext>) -> Result<Self, Response> {
        let path = request.uri().path().to_owned();
        let (Extension(caller), Extension(scheduler), Extension(warning_headers), JsonObject(body)) =
            <(Extension<_>, Extension<_>, Extension<_>, JsonObject)>::from_request(request, context)
                .await?;
        if body.asks_for_dry_run() {
            return Err(no_dry_run_error(&path).into_response());
        }
        Ok(Self {
            context: context.clone(),
            caller,
            scheduler,
            body,
            warnings: Vec::new(),
            warning_headers,
        })
    }
}

impl LegacyRequest {
    /// The fields of the record in the body.
    pub(super) fn read_record(&mut self, shape: &RecordShape) -> Result<LenientFields, HttpError> {
        let fields = self.body.record_fields(shape.names)?;
        self.warnings.extend(warnings::unknown_fields(&self.body, &fields, shape.fields));
        Ok(fields)
    }

    /// The response with this result and the warnings.
    pub(super) fn reply<T>(self, image: &Image, result: T) -> JsonReply<WithWarning<T>> {
        let warning = (!self.warnings.is_empty()).then(|| self.warnings.join(" "));
        self.warnings.into_iter().for_each(|warning| self.warning_headers.add(warning));
        JsonReply::at_image_end(image, WithWarning { result, warning })
    }

    /// The incarnation id for the field `brokerId`.
    async fn incarnation_id(&self, fields: &LenientFields) -> Result<Uuid, HttpError> {
        let name = require_field("brokerId", fields.get_text("brokerId")?)?;
        if parse_id(&name).is_none() && name.parse::<i32>().is_ok() {
            self.caller.check_may_write()?;
            // The broker may just have been registered through another node.
            self.context.catch_up_with_leader().await?;
        }
        incarnation_id(&self.context.current_state().image, &name)
    }

    /// Sends a write to the leader, if the listener accepts writes from this caller.
    async fn submit_write(
        &self,
        change: YaktRequest,
    ) -> Result<(YaktResponse, Arc<PublishedState>), HttpError> {
        self.caller.check_may_write()?;
        Ok(self.context.submit_write(change, self.caller.caller.clone()).await?)
    }
}

/// A broker that was registered.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Registered {
    /// Incarnation id.
    #[serde(rename = "internalUUID")]
    internal_uuid: String,
    /// Broker id.
    broker_id: i32,
}

/// `POST register_broker`.
pub(crate) async fn register_broker(mut http_request: LegacyRequest) -> LegacyReply<Registered> {
    let fields = http_request.read_record(&record_json::BROKER)?;
    let request = RegisterSessionlessBroker {
        broker_id: require_field("brokerId", fields.get_number("brokerId")?)?,
        host: fields.get_text("brokerHost")?,
        port: fields.get_number("brokerPort")?,
        security_protocol: parse_security_protocol(&fields)?.unwrap_or(0),
        rack: fields.get_text("rackId")?,
        fenced: match parse_status(&fields)? {
            None | Some(SessionlessStatus::Alive) => false,
            Some(SessionlessStatus::Fenced) => true,
            Some(SessionlessStatus::Closed) => {
                return Err(HttpError::bad_request("A new broker cannot be CLOSED."));
            }
        },
    };
    let (response, state) = http_request.submit_write(YaktRequest::RegisterBroker(request)).await?;
    let YaktResponse::Broker { incarnation_id, broker_id } = response else {
        return Err(unexpected_response());
    };
    let body = Registered { internal_uuid: json_views::id(incarnation_id), broker_id };
    Ok(http_request.reply(&state.image, body))
}

/// The brokers that are ALIVE.
#[derive(Serialize, ToSchema)]
pub(crate) struct ActiveBrokers {
    /// Their incarnation ids, in the order of broker ids.
    active_brokers_ids: Vec<String>,
}

/// `GET get_active_brokers`.
pub(crate) async fn get_active_brokers(
    State(context): State<Arc<NodeContext>>,
) -> Result<JsonReply<ActiveBrokers>, HttpError> {
    let state = context.current_state();
    check_has_log(&state)?;
    let unfenced_brokers = state.image.brokers().filter(|broker| !broker.fenced);
    let ids = unfenced_brokers.map(|broker| json_views::id(broker.incarnation_id)).collect();
    Ok(JsonReply::at_image_end(&state.image, ActiveBrokers { active_brokers_ids: ids }))
}

/// `POST get_broker_by_id`.
pub(crate) async fn get_broker_by_id(
    State(context): State<Arc<NodeContext>>,
    JsonObject(body): JsonObject,
) -> Result<JsonReply<RecordJson>, HttpError> {
    let name = body.get_text("internalUUID")?.or_else(|| body.get_text("brokerId").ok()?);
    let name = require_field("internalUUID", name)?;
    let state = context.current_state();
    check_has_log(&state)?;
    let record = broker_record(&state.image, incarnation_id(&state.image, &name)?)?;
    Ok(JsonReply::at_image_end(&state.image, record))
}

fn broker_record(image: &Image, id: Uuid) -> Result<RecordJson, HttpError> {
    let registration = image
        .incarnation(id)
        .and_then(|incarnation| Some((incarnation, image.broker_of(incarnation)?)));
    let (incarnation, broker) =
        registration.ok_or_else(|| HttpError::from(refusal::no_incarnation(id)))?;
    Ok(record_json::broker_json(image, broker, incarnation))
}

/// A topic that was created.
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicCreated {
    /// Its name.
    topic_name: String,
    /// Its id.
    #[serde(rename = "topicUUID")]
    topic_uuid: String,
}

/// `POST create_topic`.
pub(crate) async fn create_topic(mut http_request: LegacyRequest) -> LegacyReply<TopicCreated> {
    let fields = http_request.read_record(&record_json::TOPIC)?;
    let name = require_field("name", fields.get_text("name")?)?;
    let request = CreateEmptyTopic { name: name.clone() };
    let (response, state) = http_request.submit_write(YaktRequest::CreateTopic(request)).await?;
    let YaktResponse::Topic { topic_id } = response else {
        return Err(unexpected_response());
    };
    http_request.warnings.extend(state.image.topic(topic_id).and_then(warnings::incomplete_topic));
    let body = TopicCreated { topic_name: name, topic_uuid: json_views::id(topic_id) };
    Ok(http_request.reply(&state.image, body))
}

/// `POST get_topic_by_name`.
pub(crate) async fn get_topic_by_name(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    JsonObject(body): JsonObject,
) -> Result<JsonReply<RecordJson>, HttpError> {
    let name = require_field("topic_name", body.get_text("topic_name")?)?;
    let state = context.current_state();
    let view = client.read_context(&state, &context.settings);
    check_permission(&view, ApiKey::Metadata, AclOperation::Describe, AclResource::Topic(&name))?;
    check_has_log(&state)?;
    let topic = state.image.topic_by_name(&name);
    let topic = topic.ok_or_else(|| {
        HttpError::not_found(format!("There is no topic {name}. GET /v1/topics lists the topics."))
    })?;
    Ok(JsonReply::at_image_end(&state.image, record_json::topic_json(topic)))
}

/// A partition that was created or changed.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PartitionChanged {
    /// Its index.
    pub(super) partition_id: i32,
}

/// `POST create_partition`.
pub(crate) async fn create_partition(
    mut http_request: LegacyRequest,
) -> LegacyReply<PartitionChanged> {
    let fields = http_request.read_record(&record_json::PARTITION)?;
    let request = CreateOnePartition {
        topic_id: parse_topic_id(&fields)?
            .ok_or_else(|| HttpError::bad_request("topicUUID is missing."))?,
        index: require_field("partitionId", fields.get_number("partitionId")?)?,
        replicas: fields.get_numbers("replicas")?,
        isr: fields.get_numbers("ISR")?,
        leader: fields.get_number("leader")?,
    };
    let (topic_id, partition_id) = (request.topic_id, request.index);
    let (_, state) = http_request.submit_write(YaktRequest::CreatePartition(request)).await?;
    http_request.warnings.extend(state.image.topic(topic_id).and_then(warnings::incomplete_topic));
    Ok(http_request.reply(&state.image, PartitionChanged { partition_id }))
}

/// `POST add_replica`.
pub(crate) async fn add_replica(mut http_request: LegacyRequest) -> LegacyReply<PartitionChanged> {
    let fields = http_request.read_record(&record_json::PARTITION)?;
    let adding_replicas = fields.get_numbers("addingReplicas")?;
    move_replicas(http_request, &fields, adding_replicas, Vec::new()).await
}

/// `POST remove_replica`.
pub(crate) async fn remove_replica(
    mut http_request: LegacyRequest,
) -> LegacyReply<PartitionChanged> {
    let fields = http_request.read_record(&record_json::PARTITION)?;
    let removing_replicas = fields.get_numbers("removingReplicas")?;
    move_replicas(http_request, &fields, Vec::new(), removing_replicas).await
}

async fn move_replicas(
    mut http_request: LegacyRequest,
    fields: &LenientFields,
    adding_replicas: Vec<i32>,
    removing_replicas: Vec<i32>,
) -> LegacyReply<PartitionChanged> {
    let mut request = ChangeReplicas {
        topic_id: parse_topic_id(fields)?,
        index: require_field("partitionId", fields.get_number("partitionId")?)?,
        adding: adding_replicas,
        removing: removing_replicas,
    };
    let context = &http_request.context;
    if request.topic_id.is_none()
        && context.current_state().image.counts().topics > CONTROLLER_SEARCH_TOPICS_MAX
    {
        http_request.caller.check_may_write()?;
        context.catch_up_with_leader().await?;
        let (state, unresolved_request) = (context.current_state(), request.clone());
        let search =
            move || unresolved_request.partition_by_index(&state.image).map(|view| view.topic_id());
        request.topic_id = Some(http_request.scheduler.run_search(false, search).await??);
    }
    let (_, state) = http_request.submit_write(YaktRequest::MoveReplicas(request.clone())).await?;
    let partition = request.find_partition(&state.image).ok();
    http_request.warnings.extend(partition.and_then(warnings::waiting_reassignment));
    Ok(http_request.reply(&state.image, PartitionChanged { partition_id: request.index }))
}

/// A block of producer ids that was given.
#[derive(Serialize, ToSchema)]
pub(crate) struct ProducerRecorded {
    /// Its first id.
    #[serde(rename = "producerId")]
    producer_id: i64,
    /// The broker's incarnation id, in the original's spelling.
    #[serde(rename = "brokerUUId")]
    broker_uuid: String,
}

/// `POST record_producer`.
pub(crate) async fn allocate_producer_ids(
    mut http_request: LegacyRequest,
) -> LegacyReply<ProducerRecorded> {
    let fields = http_request.read_record(&record_json::PRODUCER_IDS)?;
    let incarnation_id = http_request.incarnation_id(&fields).await?;
    let (response, state) =
        http_request.submit_write(YaktRequest::AllocateProducerIds { incarnation_id }).await?;
    let YaktResponse::ProducerIds { first: first_producer_id } = response else {
        return Err(unexpected_response());
    };
    let body = ProducerRecorded {
        producer_id: first_producer_id,
        broker_uuid: json_views::id(incarnation_id),
    };
    Ok(http_request.reply(&state.image, body))
}

/// `POST register_broker_change`.
pub(crate) async fn register_broker_change(
    mut http_request: LegacyRequest,
) -> LegacyReply<RecordJson> {
    let fields = http_request.read_record(&record_json::BROKER_CHANGE)?;
    let request = UpdateSessionlessBroker {
        incarnation_id: http_request.incarnation_id(&fields).await?,
        host: fields.get_text("brokerHost")?,
        port: fields.get_number("brokerPort")?,
        security_protocol: parse_security_protocol(&fields)?,
        status: parse_status(&fields)?,
    };
    let (response, state) = http_request.submit_write(YaktRequest::ChangeBroker(request)).await?;
    let YaktResponse::Broker { incarnation_id, .. } = response else {
        return Err(unexpected_response());
    };
    Ok(http_request.reply(&state.image, broker_record(&state.image, incarnation_id)?))
}

/// A sentence for people.
#[derive(Serialize, ToSchema)]
#[schema(as = Message)]
pub(crate) struct MessageJson {
    /// The sentence.
    message: String,
}

/// `DELETE unregister_broker`.
pub(crate) async fn unregister_broker(
    http_request: LegacyRequest,
) -> Result<JsonReply<MessageJson>, HttpError> {
    let incarnation_id = http_request.incarnation_id(&http_request.body).await?;
    let (_, state) =
        http_request.submit_write(YaktRequest::UnregisterBroker { incarnation_id }).await?;
    let id = json_views::id(incarnation_id);
    let message = format!("Broker with ID {id} has been marked as CLOSED.");
    Ok(JsonReply::at_image_end(&state.image, MessageJson { message }))
}

/// The controller's response has the wrong type, which only a bug can cause.
fn unexpected_response() -> HttpError {
    HttpError::from(refusal::internal())
}

fn parse_security_protocol(fields: &LenientFields) -> Result<Option<i16>, HttpError> {
    let Some(name) = fields.get_text("securityProtocol")? else {
        return Ok(None);
    };
    let number = PROTOCOLS.iter().position(|protocol| protocol.eq_ignore_ascii_case(&name));
    match number {
        Some(number) => Ok(Some(number as i16)),
        None => Err(HttpError::bad_request(format!(
            "securityProtocol must be {}.",
            PROTOCOLS.join(", ")
        ))),
    }
}

/// INIT is the state of a broker before its first heartbeat: fenced. UNFENCED is ALIVE.
fn parse_status(fields: &LenientFields) -> Result<Option<SessionlessStatus>, HttpError> {
    let Some(name) = fields.get_text("brokerStatus")? else {
        return Ok(None);
    };
    match name.to_ascii_uppercase().as_str() {
        "INIT" | "FENCED" => Ok(Some(SessionlessStatus::Fenced)),
        "UNFENCED" | "ALIVE" => Ok(Some(SessionlessStatus::Alive)),
        "CLOSED" => Ok(Some(SessionlessStatus::Closed)),
        _ => Err(HttpError::bad_request(
            "brokerStatus must be INIT, FENCED, UNFENCED, ALIVE or CLOSED.",
        )),
    }
}

/// The id in this text, or the latest incarnation of the broker with this number. Invalid text refers
/// to no object, so it is a 404 like an unknown id.
fn incarnation_id(image: &Image, name: &str) -> Result<Uuid, HttpError> {
    let by_broker_id = || {
        let id = BrokerId(name.parse().ok()?);
        let closed_brokers = image.closed_brokers().map(|(_, broker)| broker);
        let broker = image.broker(id).or_else(|| closed_brokers.filter(|it| it.id == id).last())?;
        Some(broker.incarnation_id)
    };
    parse_id(name).or_else(by_broker_id).ok_or_else(|| refusal::unknown_broker(name).into())
}

pub(super) fn parse_topic_id(fields: &LenientFields) -> Result<Option<Uuid>, HttpError> {
    let Some(text) = fields.get_text("topicUUID")? else {
        return Ok(None);
    };
    let id = parse_id(&text);
    id.map(Some).ok_or_else(|| unknown_topic_uuid(text).into())
}

fn parse_id(text: &str) -> Option<Uuid> {
    parse_base64(text).or_else(|| Uuid::parse_str(text).ok())
}
