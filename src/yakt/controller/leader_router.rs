//! Routes writes to the active controller: decides them on this node if it leads, and otherwise forwards them
//! with their caller.
//!
//! `wire` and `http` decode a request, pass it on here, and encode the response. The response is returned
//! after this node has applied the write, so that clients can read their own writes. A request that was not
//! sent is refused with a reason and can be retried. If a request was sent and has no response, its outcome
//! is unknown. The caller decides how long to wait.

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready as when_ready};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use futures::FutureExt;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeQuorumRequest;
use serde::Serialize;
use tokio::sync::{oneshot, watch};

use super::mailbox::Mailbox;
use super::move_service::{LocalController, MoveService, not_leader_refusal};
use super::operation::{AnyOperation, Operation};
use super::quorum_controller::{RequestResult, RequestTimes};
use super::read_context::view;
use super::{BoxedFuture, ChangeSource, forwarded_request_codec};
use crate::feed::PublishedState;
use yakt_core::api::yakt_only::required_acls::check_cluster_permissions;
use yakt_core::api::yakt_only::{YaktRequest, YaktResponse};
use yakt_core::api::{AnyWriteRequest, ApiResult};
use yakt_core::base::ids::{ApiKey, Offset};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::rules::{Caller, ReadContext};
use yakt_core::settings::Settings;

pub use super::kafka_request::KafkaRequest;

/// How long a response of the leader waits until this node has applied the write. The write is committed by
/// then, so the response is a success even if this node lags longer.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The connection to the current leader.
pub trait RemoteLeader: Send + Sync {
    /// Sends a frame body with this private API key and returns the response body. Requests arrive in the
    /// order of the calls. An error that is a [`Refusal`] means that nothing was sent. After any other error
    /// it is unknown whether the request arrived.
    fn send(&self, key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>>;

    /// Works like `send`, but for requests that can take long. They do not delay others and have no order. Only a few can
    /// be in flight.
    fn send_unordered(&self, key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        self.send(key, body)
    }
}

/// Answers an API asynchronously, for example a delayed Fetch.
pub trait AsyncApiHandler: Send + Sync {
    /// The response. `None` closes the connection, so that the client finds another node. The future is
    /// dropped when the client disconnects or the node stops.
    fn serve(&self, kafka_request: KafkaRequest) -> BoxedFuture<Option<ApiResult>>;
}

/// Routes requests to the leader. A clone costs a few reference counts.
#[derive(Clone)]
pub struct LeaderRouter {
    /// The leader, and the state that this node has applied.
    pub published: watch::Receiver<Arc<PublishedState>>,
    /// Requests that this node decides.
    pub mailbox: Arc<dyn Mailbox>,
    /// Answers requests about Raft's state and membership on this node.
    pub quorum: Arc<dyn AsyncApiHandler>,
    /// The connection to the leader if it is another node.
    pub remote_leader: Arc<dyn RemoteLeader>,
    /// Plans decommissions and rebalances on this node.
    pub moves: Arc<MoveService>,
    /// This node's configuration.
    pub settings: Arc<Settings>,
}

/// The future response to a write. `None`: this node stops.
pub enum WriteReply {
    /// This node decides.
    Local(oneshot::Receiver<RequestResult>),
    /// The request was forwarded, or is planned before it is decided.
    Remote(BoxedFuture<RequestResult>),
}

impl Future for WriteReply {
    type Output = Option<RequestResult>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Local(reply) => reply.poll_unpin(cx).map(Result::ok),
            Self::Remote(reply) => Poll::Ready(Some(when_ready!(reply.poll_unpin(cx)))),
        }
    }
}

impl LeaderRouter {
    /// Whether another node is known to lead.
    pub(crate) fn is_leader_remote(&self) -> bool {
        let published_state = self.published.borrow();
        let quorum = &published_state.quorum;
        // After a migration to Kafka's controllers, those do not know YAKt's private APIs.
        !published_state.is_transferred()
            && quorum.leader.is_some_and(|leader| !quorum.active && leader.0 != quorum.node_id)
    }

    fn is_in_earlier_epoch(&self) -> bool {
        let published_state = self.published.borrow();
        (1..published_state.quorum.epoch).contains(&published_state.image.last_epoch())
    }

    /// The controller of this node, whether it leads or not.
    pub fn local_controller(&self) -> LocalController {
        LocalController {
            published: self.published.clone(),
            mailbox: Arc::clone(&self.mailbox),
            settings: Arc::clone(&self.settings),
        }
    }

    /// Sends a write to the leader. Writes are decided in the order of the calls. A node whose log ends in an earlier
    /// epoch refuses them, as Kafka's followers do: its disk or its link may be broken, and the response would wait for it.
    pub fn write(
        &self,
        kafka_request: KafkaRequest,
        request: Box<dyn AnyWriteRequest>,
    ) -> WriteReply {
        if !self.is_leader_remote() || self.is_in_earlier_epoch() {
            return self.write_here(kafka_request, request);
        }
        let body = forwarded_request_codec::encode_kafka_request(
            &kafka_request,
            &self.settings.identity.cluster_id,
        );
        let response = self.remote_leader.send(forwarded_request_codec::CALL_KEY, body);
        self.await_leader_response(request, response, forwarded_request_codec::decode_response)
    }

    /// Decides a write on this node, and refuses it if this node does not lead. Forwarded requests are not
    /// forwarded again, and brokers find the leader themselves.
    pub(crate) fn write_here(
        &self,
        kafka_request: KafkaRequest,
        request: Box<dyn AnyWriteRequest>,
    ) -> WriteReply {
        let KafkaRequest { api, version, caller, .. } = kafka_request;
        WriteReply::Local(self.mailbox.submit(request, caller, ChangeSource::Kafka(api), version))
    }

    /// Does the same as [`Self::write`] for changes that no Kafka request can express. The response is a
    /// [`YaktResponse`].
    pub fn change(&self, change: YaktRequest, caller: Caller) -> WriteReply {
        if self.published.borrow().quorum.active {
            return self.submit_local_change(change, caller);
        }
        let response = self.send_change(&change, &caller, false, |view| match &change {
            // The leader may know a topic that this node has not applied yet.
            YaktRequest::CreatePartition(request)
                if view.image.topic(request.topic_id).is_none() =>
            {
                Ok(())
            }
            _ => change.check(view),
        });
        self.await_leader_response(Box::new(change), response, forwarded_request_codec::take_done)
    }

    /// Lets the leader carry out an operation. Returns the end offset from which an image holds its result, and its report.
    pub(crate) async fn send_operation<O: Operation>(
        &self,
        operation: &O,
        caller: &Caller,
    ) -> Result<(Offset, O::Report), Refusal> {
        let change = forwarded_request_codec::named_operation(operation);
        let response = self.send_change(&change, caller, operation.is_slow(), |view| {
            check_cluster_permissions(view, operation.permissions())
        });
        let decode = forwarded_request_codec::decode_report::<O>;
        await_applied(self.published.clone(), response, decode).await
    }

    /// The encoded response of the leader, which may be this node.
    fn send_change(
        &self,
        change: &impl Serialize,
        caller: &Caller,
        is_slow: bool,
        authorize: impl FnOnce(&ReadContext<'_>) -> Result<(), Refusal>,
    ) -> BoxedFuture<anyhow::Result<Bytes>> {
        let state = Arc::clone(&self.published.borrow());
        let precheck = match (state.quorum.active, self.is_leader_remote()) {
            (true, _) => Ok(()),
            // The leader checks the ACLs again. A refusal here takes none of its time.
            (false, true) => authorize(&view(&state, &self.settings, caller, 0)),
            (false, false) => Err(not_leader_refusal(&state)),
        };
        let body = precheck.and_then(|()| {
            forwarded_request_codec::encode_change(
                &self.settings.identity.cluster_id,
                caller,
                change,
            )
        });
        let key = forwarded_request_codec::CHANGE_KEY;
        match body {
            Err(refusal) => Box::pin(ready(Err(refusal.into()))),
            Ok(body) if state.quorum.active => {
                let router = self.clone();
                Box::pin(async move { router.answer_follower(&body).await.context("no response") })
            }
            Ok(body) if is_slow => self.remote_leader.send_unordered(key, body),
            Ok(body) => self.remote_leader.send(key, body),
        }
    }

    fn submit_local_change(&self, change: YaktRequest, caller: Caller) -> WriteReply {
        let source = if change.is_command() { ChangeSource::Command } else { ChangeSource::Http };
        WriteReply::Local(self.mailbox.submit(Box::new(change), caller.into(), source, 0))
    }

    /// Lets the leader answer requests about Raft's state and changes of the voters. If the leader does not
    /// respond, this node answers.
    pub(crate) fn ask_leader(&self, kafka_request: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        let body = forwarded_request_codec::encode_kafka_request(
            &kafka_request,
            &self.settings.identity.cluster_id,
        );
        let response = match kafka_request.api {
            // The health of a large cluster can take long.
            ApiKey::DescribeQuorum if is_health_request(&kafka_request) => {
                self.send_slow_read(body)
            }
            ApiKey::DescribeQuorum => {
                self.remote_leader.send(forwarded_request_codec::CALL_KEY, body)
            }
            // Voter changes can take long.
            _ => self.remote_leader.send_unordered(forwarded_request_codec::CALL_KEY, body),
        };
        let local_handler = Arc::clone(&self.quorum);
        Box::pin(async move {
            match response.await.and_then(forwarded_request_codec::decode_response) {
                Ok((_, result)) => Some(result),
                Err(_) => local_handler.serve(kafka_request).await,
            }
        })
    }

    /// Sends a read to the leader if that is another node, and returns the body of its response.
    pub(crate) async fn ask_remote_leader(
        &self,
        kafka_request: &KafkaRequest,
    ) -> anyhow::Result<Bytes> {
        let body = forwarded_request_codec::encode_kafka_request(
            kafka_request,
            &self.settings.identity.cluster_id,
        );
        let response = self.remote_leader.send(forwarded_request_codec::CALL_KEY, body).await?;
        Ok(forwarded_request_codec::decode_response_body(response)?.1)
    }

    /// Works like `ask_remote_leader`, but for a read that takes long, so that the responses to forwarded writes do not wait for it.
    pub(super) async fn send_to_leader_unordered(
        &self,
        kafka_request: &KafkaRequest,
    ) -> anyhow::Result<Bytes> {
        let body = forwarded_request_codec::encode_kafka_request(
            kafka_request,
            &self.settings.identity.cluster_id,
        );
        Ok(forwarded_request_codec::decode_response_body(self.send_slow_read(body).await?)?.1)
    }

    /// Sends a read on a connection of its own if one is free, and otherwise with the forwarded writes.
    fn send_slow_read(&self, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        let remote_leader = Arc::clone(&self.remote_leader);
        Box::pin(async move {
            let key = forwarded_request_codec::CALL_KEY;
            match remote_leader.send_unordered(key, body.clone()).await {
                // Nothing was sent, for example because too many such requests are in flight.
                Err(error) if error.is::<Refusal>() => remote_leader.send(key, body).await,
                response => response,
            }
        })
    }

    /// Decides a [`YaktRequest`] that a follower forwarded. `None` if it is for another cluster.
    pub async fn answer_follower(&self, body: &[u8]) -> Option<Bytes> {
        self.decide_encoded_request(body, None).await
    }

    /// Decides a [`YaktRequest`] or carries out an operation for `sender`, or without one for the caller that the request
    /// names. `None` if it is for another cluster.
    pub(crate) async fn decide_encoded_request(
        &self,
        body: &[u8],
        sender: Option<Caller>,
    ) -> Option<Bytes> {
        let cluster_id = &self.settings.identity.cluster_id;
        let choose_caller = |named_caller: Caller| {
            let caller =
                sender.clone().or_else(|| named_caller.without_loopback_trust(&self.settings));
            let message = "The active controller requires a login for this request.";
            caller.ok_or_else(|| Refusal::new(ResponseError::ClusterAuthorizationFailed, message))
        };
        if let Ok((operation, named_caller)) =
            forwarded_request_codec::decode_change::<AnyOperation>(body, cluster_id)?
        {
            let source = if sender.is_some() { ChangeSource::Command } else { ChangeSource::Http };
            return match choose_caller(named_caller) {
                Ok(caller) => operation.run(self, caller, source).await,
                Err(refusal) => forwarded_request_codec::encode_result(Err(refusal), 0),
            };
        }
        let (result, offset) =
            match forwarded_request_codec::decode_change::<YaktRequest>(body, cluster_id)? {
                Ok((change, _))
                    if !change.is_open_to_clients()
                        && sender.as_ref().is_some_and(|caller| !caller.is_trusted()) =>
                {
                    let message = "This request needs the operation ClusterAction on the cluster.";
                    (Err(Refusal::new(ResponseError::ClusterAuthorizationFailed, message)), 0)
                }
                Ok((change, named_caller)) => {
                    let caller = match change {
                        // A follower sends these for itself, and they need no permission.
                        YaktRequest::Nothing | YaktRequest::Ready => Ok(named_caller),
                        _ => choose_caller(named_caller),
                    };
                    match caller {
                        Ok(caller) => match self.submit_local_change(change, caller).await {
                            Some(reply) => (YaktResponse::of(reply.result), reply.offset),
                            None => (Err(refusal::outcome_unknown()), 0),
                        },
                        Err(refusal) => (Err(refusal), 0),
                    }
                }
                Err(refusal) => (Err(refusal), 0),
            };
        forwarded_request_codec::encode_result(result, offset)
    }

    /// The leader's response, once this node has applied the write.
    fn await_leader_response(
        &self,
        request: Box<dyn AnyWriteRequest>,
        response: BoxedFuture<anyhow::Result<Bytes>>,
        decode: fn(Bytes) -> anyhow::Result<(Offset, ApiResult)>,
    ) -> WriteReply {
        let result = await_applied(self.published.clone(), response, decode);
        WriteReply::Remote(Box::pin(async move {
            match result.await {
                Ok((offset, result)) => {
                    RequestResult { result, offset, times: RequestTimes::default() }
                }
                Err(refusal) => RequestResult::refused(&*request, refusal),
            }
        }))
    }
}

async fn await_applied<T: Send>(
    mut published_state: watch::Receiver<Arc<PublishedState>>,
    response: BoxedFuture<anyhow::Result<Bytes>>,
    decode: fn(Bytes) -> anyhow::Result<(Offset, T)>,
) -> Result<(Offset, T), Refusal> {
    let (offset, result) = response.await.and_then(decode).map_err(|error| {
        tracing::debug!(%error, "the leader does not accept a write");
        error.downcast().unwrap_or_else(|_| refusal::no_response_from_leader())
    })?;
    let applied_future = published_state.wait_for(|state| state.image.end_offset() >= offset);
    let _ = tokio::time::timeout(APPLY_TIMEOUT, applied_future).await;
    Ok((offset, result))
}

/// Whether this DescribeQuorum request has YAKt's tagged field. Kafka defines none.
pub(crate) fn is_health_request(kafka_request: &KafkaRequest) -> bool {
    let request = kafka_request.request::<DescribeQuorumRequest>();
    request.is_some_and(|request| !request.unknown_tagged_fields.is_empty())
}
