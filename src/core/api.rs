//! Requests and responses: one file per Kafka API.
//!
//! Start with [`ReadRequest`], [`WriteRequest`] and `create_topics.rs`. [`TABLE`] has a row for each API;
//! code that several APIs share is in [`crate::rules`]. This module uses no async tasks, sockets, Raft or
//! disk.

mod allocate_producer_ids;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition;
mod alter_partition_reassignments;
mod alter_user_scram_credentials;
mod alter_configs_shared;
mod api_versions;
mod assign_replicas_to_dirs;
mod authorized_operations;
mod broker_heartbeat;
pub mod broker_registration;
mod controller_registration;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
mod describe_delegation_token;
mod describe_log_dirs;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod find_coordinator;
mod error_responses;
mod incremental_alter_configs;
mod init_producer_id;
pub mod internal_topics;
mod list_config_resources;
mod list_groups;
mod list_partition_reassignments;
mod list_transactions;
mod metadata;
mod removed_versions;
mod broker_only;
pub mod yakt_only;
mod renew_and_expire_delegation_token;
mod sasl_handshake;
pub mod message_schemas;
mod supported_apis;
mod client_telemetry;
pub mod auto_topic_creation;
mod unregister_broker;
mod unregister_controller;
mod update_features;

#[cfg(test)]
mod testing;

pub use api_versions::unsupported_api_versions;
pub use create_topics::{has_unplaced_topic, refused_internal_topics};
pub use describe_quorum::describe_quorum_request;
pub use describe_topic_partitions::{COUNTS_TAG, decode_counts};
pub(crate) use error_responses::RefusableRequest;
pub use removed_versions::RemovedVersion;
pub use supported_apis::{
    ApiAccess, ApiFlag, ApiHandler, SupportedApi, TABLE, check_request, find,
};

use std::any::Any;
use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::*;
use kafka_protocol::messages::{
    AssignReplicasToDirsRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest,
};
use kafka_protocol::protocol::{Encodable, Message, Request, StrBytes};

use self::internal_topics::InternalTopic;
use crate::base::ids::{BrokerEpoch, BrokerId};
use crate::base::refusal::{self, Refusal};
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX, ReadContext};

/// A request that any node answers from its own published image.
pub trait ReadRequest: Request<Response: Send + 'static> + Send + 'static {
    /// The response. Errors are in the API's own fields.
    fn answer(&self, view: &ReadContext<'_>) -> Self::Response;
    /// The response for sending. A long one may be encoded at once, which takes less memory.
    fn answer_untyped(&self, view: &ReadContext<'_>) -> Box<dyn AnyResponse> {
        Box::new(self.answer(view))
    }
    /// Whether the client reads a response. If not, an error closes the connection.
    fn expects_answer(&self) -> bool {
        true
    }
    /// Most topics, partitions or other objects that the response needs. It decides in which line the read waits
    /// for its turn, so that other requests need not wait.
    fn max_items_in_response(&self, _view: &ReadContext<'_>) -> usize {
        0
    }
    /// Missing topics that a broker would create automatically. The server has them created before it answers
    /// the request.
    fn topics_to_create(&self, _view: &ReadContext<'_>) -> Vec<CreatableTopic> {
        Vec::new()
    }
    /// A missing internal topic that the caller may cause a broker to create. The server asks a broker for it before it answers
    /// the request.
    fn missing_internal_topic(&self, _view: &ReadContext<'_>) -> Option<InternalTopic> {
        None
    }
}

/// A request that may write. The leader decides such requests one after another.
///
/// A decision passes through three methods. An API needs to implement only the last:
///
/// 1. [`AnyWriteRequest::decide`] is what the controller calls, since its queue holds requests of all types. It
///    checks the ACL that the whole request needs.
/// 2. [`WriteRequest::decide_untyped`] boxes the response. CreateTopics overrides it, to encode its long response
///    without the structs.
/// 3. [`WriteRequest::decide`] has the rules of the API and a typed response, which other decisions and tests use.
///
/// `refuse` and [`ReadRequest::answer`] have the same three levels.
pub trait WriteRequest: Request<Response: Send + 'static> + Send + 'static {
    /// Returns the records to write and the response after their commit. Changes nothing. Errors of single
    /// elements are in the response; `Err` refuses the whole request.
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal>;
    /// Works like `decide`, but with the response for sending. A long response that is nearly the same each time may be
    /// encoded without its struct.
    fn decide_untyped(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
        let decision = self.decide(ctx)?;
        Ok(decision.map(|response| Box::new(response) as Box<dyn AnyResponse>))
    }
    /// The response with this error, in the API's own field.
    fn refuse(&self, refusal: &Refusal) -> Self::Response;
    /// Works like `refuse`, but for sending. If an old version has no field for a general error, the encoder needs the
    /// version.
    fn refuse_untyped(&self, refusal: &Refusal) -> Box<dyn AnyResponse> {
        Box::new(self.refuse(refusal))
    }
    /// The longest time in the queue, in milliseconds, if the API has a timeout field that Kafka respects.
    fn timeout_ms(&self) -> Option<i32> {
        None
    }
    /// Whether the request fails after its timeout. Called only then.
    fn can_be_late(&self) -> bool {
        true
    }
    /// The broker that sent the request about itself, if any. Such requests have their own queue, and wait
    /// while the controller changes that broker's partitions in several batches.
    fn broker(&self) -> Option<BrokerId> {
        None
    }
    /// The broker and its epoch, if the request is a heartbeat.
    fn heartbeat(&self) -> Option<(BrokerId, BrokerEpoch)> {
        None
    }
    /// The request itself, if it is one of these.
    fn broker_request(&self) -> Option<BrokerRequest<'_>> {
        None
    }
}

/// Counts for [`ReadRequest::max_items_in_response`], and stops far beyond the size of a small response.
fn count_items(items: impl Iterator) -> usize {
    items.take(COUNTED_ITEMS_MAX).count()
}

/// The APIs that use [`count_items`], so that finding the size of a response is work of its own.
pub const COUNTING_APIS: [ApiKey; 3] =
    [ApiKey::DescribeAcls, ApiKey::ListPartitionReassignments, ApiKey::ListConfigResources];

/// Most items that [`count_items`] counts.
pub const COUNTED_ITEMS_MAX: usize = 20_000;

/// Refuses a request that needs more records than one decision may have.
fn check_record_count<T>(records: &[T]) -> Result<(), Refusal> {
    if records.len() > RECORDS_PER_DECISION_MAX { Err(refusal::too_many_records()) } else { Ok(()) }
}

/// Most elements of a request that are checked one by one. It is ten times the limit of records, because
/// tools also send elements that exist already.
const REQUEST_ELEMENTS_MAX: usize = 10 * RECORDS_PER_DECISION_MAX;

/// Refuses a request with too many elements before any is checked: even if it writes nothing, it blocks the
/// controller for all others.
fn check_element_count(count: usize) -> Result<(), Refusal> {
    if count > REQUEST_ELEMENTS_MAX { Err(refusal::too_many_records()) } else { Ok(()) }
}

/// How often each topic is listed, ordered by name. Duplicates are refused.
fn count_names<'a>(names: impl Iterator<Item = &'a TopicName>) -> BTreeMap<&'a TopicName, u32> {
    let mut counts = BTreeMap::new();
    names.for_each(|name| *counts.entry(name).or_default() += 1);
    counts
}

/// Whether any topic is listed exactly once.
fn has_unique_name<'a>(names: impl Iterator<Item = &'a TopicName>) -> bool {
    count_names(names).into_values().any(|count| count == 1)
}

/// A [`ReadRequest`] of any type.
pub trait AnyReadRequest: Send {
    /// See [`ReadRequest::answer`].
    fn answer(&self, view: &ReadContext<'_>) -> Box<dyn AnyResponse>;
    /// See [`ReadRequest::expects_answer`].
    fn expects_answer(&self) -> bool;
    /// See [`ReadRequest::max_items_in_response`].
    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize;
    /// See [`ReadRequest::topics_to_create`].
    fn topics_to_create(&self, view: &ReadContext<'_>) -> Vec<CreatableTopic>;
    /// See [`ReadRequest::missing_internal_topic`].
    fn missing_internal_topic(&self, view: &ReadContext<'_>) -> Option<InternalTopic>;
}

/// A [`WriteRequest`] of any type, for the controller's queue.
pub trait AnyWriteRequest: Send {
    /// See [`WriteRequest::decide`].
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Box<dyn AnyResponse>>, Refusal>;
    /// See [`WriteRequest::refuse`].
    fn refuse(&self, refusal: &Refusal) -> Box<dyn AnyResponse>;
    /// See [`WriteRequest::timeout_ms`].
    fn timeout_ms(&self) -> Option<i32> {
        None
    }
    /// See [`WriteRequest::can_be_late`].
    fn can_be_late(&self) -> bool {
        true
    }
    /// See [`WriteRequest::broker`].
    fn broker(&self) -> Option<BrokerId> {
        None
    }
    /// See [`WriteRequest::heartbeat`].
    fn heartbeat(&self) -> Option<(BrokerId, BrokerEpoch)> {
        None
    }
    /// Whether the decision needs the positions of observers, which are expensive to collect.
    fn needs_observer_positions(&self) -> bool {
        false
    }
    /// See [`WriteRequest::broker_request`].
    fn broker_request(&self) -> Option<BrokerRequest<'_>> {
        None
    }
    /// Whether it only reads, and its response is valid only once a majority has confirmed the leader. It has no default,
    /// so that each wrapper of a request must say it.
    fn needs_confirmation(&self) -> bool;
}

/// The requests that show the active controller the process and the directories of a broker.
#[derive(Clone, Copy, Debug)]
pub enum BrokerRequest<'a> {
    Registration(&'a BrokerRegistrationRequest),
    Heartbeat(&'a BrokerHeartbeatRequest),
    Assignment(&'a AssignReplicasToDirsRequest),
}

/// A response of any type. The connection's task encodes it, not the controller.
pub trait AnyResponse: Any + Send {
    /// Appends the body in this version, without header. After an error, `out` may contain a part of it.
    fn append_to(&self, out: &mut BytesMut, version: i16) -> anyhow::Result<()>;
    /// The response struct, for the HTTP API.
    fn into_any(self: Box<Self>) -> Box<dyn Any>;
    /// The length of the body in this version, if it can be found without encoding.
    fn encoded_bytes(&self, _version: i16) -> Option<usize> {
        None
    }
}

impl<T: Message + Encodable + Any + Send> AnyResponse for T {
    fn append_to(&self, out: &mut BytesMut, version: i16) -> anyhow::Result<()> {
        Encodable::encode(self, out, version)
    }
    fn encoded_bytes(&self, version: i16) -> Option<usize> {
        self.compute_size(version).ok()
    }
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// The result of a request: its response, or the error with the response that carries it.
pub type ApiResult = Result<Box<dyn AnyResponse>, (Refusal, Box<dyn AnyResponse>)>;

/// An encoded response in the requested version: another node encoded it, or its structs would take several
/// times the memory.
pub struct EncodedResponse(pub anyhow::Result<Bytes>);

impl AnyResponse for EncodedResponse {
    fn append_to(&self, out: &mut BytesMut, _version: i16) -> anyhow::Result<()> {
        let body = self.0.as_ref().map_err(|error| anyhow::anyhow!("{error:#}"))?;
        out.extend_from_slice(body);
        Ok(())
    }
    fn encoded_bytes(&self, _version: i16) -> Option<usize> {
        self.0.as_ref().ok().map(Bytes::len)
    }
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

struct TypedRequest<R>(R);

impl<R: ReadRequest> AnyReadRequest for TypedRequest<R> {
    fn answer(&self, view: &ReadContext<'_>) -> Box<dyn AnyResponse> {
        self.0.answer_untyped(view)
    }
    fn expects_answer(&self) -> bool {
        self.0.expects_answer()
    }
    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        self.0.max_items_in_response(view)
    }
    fn topics_to_create(&self, view: &ReadContext<'_>) -> Vec<CreatableTopic> {
        self.0.topics_to_create(view)
    }
    fn missing_internal_topic(&self, view: &ReadContext<'_>) -> Option<InternalTopic> {
        self.0.missing_internal_topic(view)
    }
}

impl<R: WriteRequest> AnyWriteRequest for TypedRequest<R> {
    /// Authorizes the request here, against the state on which it is decided, whatever its protocol.
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
        supported_apis::check_access(R::KEY, ctx)?;
        self.0.decide_untyped(ctx)
    }
    fn refuse(&self, refusal: &Refusal) -> Box<dyn AnyResponse> {
        self.0.refuse_untyped(refusal)
    }
    fn timeout_ms(&self) -> Option<i32> {
        self.0.timeout_ms()
    }
    fn can_be_late(&self) -> bool {
        self.0.can_be_late()
    }
    fn broker(&self) -> Option<BrokerId> {
        self.0.broker()
    }
    fn heartbeat(&self) -> Option<(BrokerId, BrokerEpoch)> {
        self.0.heartbeat()
    }
    fn broker_request(&self) -> Option<BrokerRequest<'_>> {
        self.0.broker_request()
    }
    fn needs_confirmation(&self) -> bool {
        false
    }
}

/// Converts a write into a trait object for the controller's queue.
pub fn erase<R: WriteRequest>(request: R) -> Box<dyn AnyWriteRequest> {
    Box::new(TypedRequest(request))
}

/// Decodes a request body; extra bytes are ignored, as in Kafka. Check the body against its schema
/// first, which bounds the memory that it takes.
pub fn decode<R: Request>(mut body: Bytes, version: i16) -> anyhow::Result<R> {
    R::decode(&mut body, version)
}

/// The message of an error for the response; null if there is none, and if Kafka has none because the error
/// code is sufficient.
pub fn message(refusal: &Refusal) -> Option<StrBytes> {
    use ResponseError::{NoReassignmentInProgress, ThrottlingQuotaExceeded};
    let is_code_sufficient =
        matches!(refusal.code, NoReassignmentInProgress | ThrottlingQuotaExceeded);
    let needs_message = !is_code_sufficient && !refusal.text.is_empty();
    needs_message.then(|| match &refusal.text {
        Cow::Borrowed(text) => StrBytes::from_static_str(text),
        Cow::Owned(text) => StrBytes::from_string(text.clone()),
    })
}
