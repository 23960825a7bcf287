//! What the HTTP handlers use: the published state for reads, and the router to the leader for writes.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::BytesMut;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeQuorumResponse;
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::sync::watch;

use super::auth::authorization::HttpCaller;
use super::response::{HttpError, JsonReply, WriteError};
use crate::client::broker_client::BrokerConnector;
use crate::controller::BoxedFuture;
use crate::controller::cluster_health_monitor::HealthMonitor;
use crate::controller::leader_router::{KafkaRequest, LeaderRouter};
use crate::controller::mailbox::ControllerHandle;
use crate::controller::mailbox::read_only_controller::write_refusal;
use crate::controller::operation::Operation;
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::snapshot_file::SnapshotId;
use yakt_core::api::yakt_only::required_acls::{ClusterPermissions, check_cluster_permissions};
use yakt_core::api::yakt_only::{DryRunRequest, DryRunResult, YaktRequest, YaktResponse};
use yakt_core::api::{AnyWriteRequest, WriteRequest, describe_quorum_request, erase};
use yakt_core::base::ids::{ApiKey, BrokerId, Millis, Offset, ReplicaState, Uuid, VotingStatus};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::Metrics;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::Clock;
use yakt_core::rules::Caller;
use yakt_core::settings::Settings;

/// Longest wait for the response to a write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Longest wait for the positions that the leader knows.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// The first version with directory ids.
const DESCRIBE_QUORUM_VERSION: i16 = 2;

/// What the HTTP handlers use.
#[derive(Clone)]
pub struct NodeContext {
    /// The state that reads are answered from.
    pub published: watch::Receiver<Arc<PublishedState>>,
    /// The server of the metadata log, which knows the positions of the observers.
    pub feed: FetchServer,
    /// The router to the leader.
    pub leader: LeaderRouter,
    /// The controller's mailbox, for its metrics.
    pub mailbox: ControllerHandle,
    /// Creates snapshots.
    pub snapshots: Arc<dyn SnapshotMaker>,
    /// This node's configuration.
    pub settings: Arc<Settings>,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The metrics of this node.
    pub metrics: Arc<Metrics>,
    /// Judges the health of the cluster.
    pub health: Arc<HealthMonitor>,
    /// Connects to the brokers; `None` if `yakt.moves.sizes` is false.
    pub broker_connector: Option<BrokerConnector>,
}

/// The quorum as its leader knows it.
pub(super) struct LeaderView {
    /// Voters and observers.
    pub(super) replicas: Vec<ReplicaState>,
    /// The end of the leader's log.
    pub(super) end_offset: Offset,
    /// The leader's clock.
    pub(super) now: Millis,
}

impl LeaderView {
    fn from_response(response: &DescribeQuorumResponse) -> Option<Self> {
        let partition = response.topics.first()?.partitions.first()?;
        let voters = &partition.current_voters;
        let leader = voters.iter().find(|replica| replica.replica_id == partition.leader_id)?;
        let replicas = voters.iter().chain(&partition.observers).map(|replica| ReplicaState {
            id: BrokerId(replica.replica_id.0),
            directory_id: replica.replica_directory_id,
            end_offset: replica.log_end_offset,
            last_fetch_ms: replica.last_fetch_timestamp,
            last_caught_up_ms: replica.last_caught_up_timestamp,
        });
        Some(Self {
            replicas: replicas.collect(),
            end_offset: leader.log_end_offset,
            now: leader.last_fetch_timestamp,
        })
    }
}

/// Creates snapshots.
pub trait SnapshotMaker: Send + Sync {
    /// Creates a snapshot of the current state, or returns the id of the one that exists.
    fn make(&self) -> BoxedFuture<Result<SnapshotId, Refusal>>;
}

impl NodeContext {
    /// The published state as it is now.
    pub(super) fn current_state(&self) -> Arc<PublishedState> {
        self.published.borrow().clone()
    }

    /// The published state for users: a leader that its quorum does not answer is not a leader.
    pub(super) fn user_visible_state(&self) -> Arc<PublishedState> {
        let fetch_timeout_ms = self.settings.controller_quorum_fetch_timeout_ms;
        self.current_state().for_users(self.clock.ticks(), fetch_timeout_ms)
    }

    /// The positions of voters and observers that this node knows. A follower knows only few.
    pub(super) fn replica_states(&self, state: &PublishedState) -> Vec<ReplicaState> {
        let mut replicas = state.quorum.replicas.as_ref().clone();
        replicas.extend(self.feed.observer_rows(state.quorum.epoch));
        replicas
    }

    /// The positions that the leader knows, if that is another node and it answers.
    pub(super) async fn fetch_leader_view(&self) -> Option<LeaderView> {
        if !self.leader.is_leader_remote() {
            return None;
        }
        let request = describe_quorum_request();
        let mut body = BytesMut::new();
        request.encode(&mut body, DESCRIBE_QUORUM_VERSION).ok()?;
        let kafka_request = KafkaRequest {
            api: ApiKey::DescribeQuorum,
            version: DESCRIBE_QUORUM_VERSION,
            body: body.freeze(),
            caller: Arc::new(Caller::internal()),
        };
        let response = tokio::time::timeout(LEADER_TIMEOUT, self.leader.ask_leader(kafka_request));
        let mut body = BytesMut::new();
        response.await.ok()??.ok()?.append_to(&mut body, DESCRIBE_QUORUM_VERSION).ok()?;
        let response =
            DescribeQuorumResponse::decode(&mut body.freeze(), DESCRIBE_QUORUM_VERSION).ok()?;
        LeaderView::from_response(&response)
    }

    /// In `yakt observe`, refuses every write, and a request for the leader while the state is outdated.
    pub(super) fn check_observer(&self, writes: bool) -> Result<(), Refusal> {
        let state = self.current_state();
        match &state.divergence {
            _ if !state.quorum.observes_apache() => Ok(()),
            _ if writes => Err(write_refusal()),
            Some(age) => Err(Refusal::new(ResponseError::NotController, format!("{age}."))),
            None => Ok(()),
        }
    }

    /// Sends a write to the leader, and waits until this node has applied it. Returns the result, and a state
    /// that includes it.
    pub(super) async fn submit_write(
        &self,
        change: YaktRequest,
        caller: Caller,
    ) -> Result<(YaktResponse, Arc<PublishedState>), WriteError> {
        self.check_observer(!change.needs_confirmation())?;
        let result = tokio::time::timeout(WRITE_TIMEOUT, self.leader.change(change, caller)).await;
        let reply = result.ok().flatten().ok_or_else(refusal::outcome_unknown)?;
        Ok((YaktResponse::of(reply.result)?, self.state_with(reply.offset)?))
    }

    /// Works like `submit_write`, but for a request of Kafka's protocol.
    pub(super) async fn submit_kafka_write<R: WriteRequest>(
        &self,
        request: R,
        version: i16,
        caller: Caller,
    ) -> Result<(R::Response, Arc<PublishedState>), WriteError> {
        let api = ApiKey::try_from(R::KEY).map_err(|()| refusal::internal())?;
        let mut body = BytesMut::new();
        request.encode(&mut body, version).map_err(|_| refusal::internal())?;
        let kafka_request =
            KafkaRequest { api, version, body: body.split().freeze(), caller: caller.into() };
        let reply =
            tokio::time::timeout(WRITE_TIMEOUT, self.leader.write(kafka_request, erase(request)))
                .await;
        let reply = reply.ok().flatten().ok_or_else(refusal::outcome_unknown)?;
        // The response of another node is only available as bytes.
        let encoding = reply.result.map_err(|(refusal, _)| refusal)?.append_to(&mut body, version);
        let response = encoding.and_then(|()| R::Response::decode(&mut body.freeze(), version));
        Ok((response.map_err(|_| refusal::internal())?, self.state_with(reply.offset)?))
    }

    /// The current state, if it includes the write with this end offset.
    fn state_with(&self, offset: Offset) -> Result<Arc<PublishedState>, WriteError> {
        let state = self.current_state();
        if state.image.end_offset() < offset { Err(WriteError::Behind(offset)) } else { Ok(state) }
    }

    /// Refuses a client that may not write, or lacks one of these permissions. A route calls it before it reads its
    /// parameters or its body.
    pub(super) fn authorize_change(
        &self,
        client: &HttpCaller,
        permissions: ClusterPermissions,
    ) -> Result<(), HttpError> {
        client.check_may_write()?;
        let state = self.current_state();
        Ok(check_cluster_permissions(&client.read_context(&state, &self.settings), permissions)?)
    }

    /// Lets the leader carry out an operation, and returns its report once this node has applied the change. An obstacle
    /// that prevents the change is a 409.
    pub(super) async fn send_operation<O: Operation>(
        &self,
        operation: O,
        client: &HttpCaller,
    ) -> Result<JsonReply<O::Report>, HttpError> {
        self.check_observer(operation.writes())?;
        let result = self.leader.send_operation(&operation, &client.caller);
        let result = tokio::time::timeout(WRITE_TIMEOUT, result).await;
        let (offset, report) = match result.unwrap_or_else(|_| Err(refusal::outcome_unknown())) {
            Err(refusal) if !operation.writes() && refusal.is_outcome_unknown() => {
                return Err(unavailable_error(refusal.into()));
            }
            result => result?,
        };
        match O::obstacle(&report).filter(|_| operation.writes()) {
            Some(obstacle) => Err(HttpError::new(StatusCode::CONFLICT, obstacle)),
            None => Ok(JsonReply::at_image_end(&self.state_with(offset)?.image, report)),
        }
    }

    /// Asks the leader what a request would do. Nothing is written, even if this fails.
    pub(super) async fn preview_request(
        &self,
        plan: DryRunRequest,
        caller: Caller,
    ) -> Result<(DryRunResult, Arc<PublishedState>), HttpError> {
        match self.read_at_leader(YaktRequest::DryRun(plan), caller).await? {
            (YaktResponse::Planned(dry_run), state) => Ok((dry_run, state)),
            _ => Err(refusal::internal().into()),
        }
    }

    /// Sends a request that writes nothing to the leader. Without a response the error is a 503.
    pub(super) async fn read_at_leader(
        &self,
        request: YaktRequest,
        caller: Caller,
    ) -> Result<(YaktResponse, Arc<PublishedState>), HttpError> {
        match self.submit_write(request, caller).await {
            Ok(result) => Ok(result),
            Err(WriteError::Refused(refusal)) if !refusal.is_outcome_unknown() => {
                Err(refusal.into())
            }
            Err(error) => Err(unavailable_error(error)),
        }
    }

    /// Waits until this node has applied everything that was decided before. Nothing is written, so any
    /// failure is a 503.
    pub(super) async fn catch_up_with_leader(&self) -> Result<(), HttpError> {
        to_http_result(self.submit_write(YaktRequest::Nothing, Caller::internal()).await.map(drop))
    }

    /// Fails if this node knows that its image is wrong. No confirmation of its offset shows that.
    pub(super) fn check_image(&self) -> Result<(), HttpError> {
        if self.published.borrow().has_wrong_image {
            let text =
                "The metadata of this node differs from that of other controllers. Ask the leader.";
            return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text.to_owned()));
        }
        Ok(())
    }

    /// Whether this node has all that its leader had decided when it was called.
    pub(crate) async fn has_caught_up(&self) -> bool {
        let state = self.current_state();
        let is_current = state.quorum.leader.is_some()
            && state.image.last_epoch() == state.quorum.epoch
            && state.image.features().metadata_version().is_some();
        is_current && (state.quorum.active || self.catch_up_with_leader().await.is_ok())
    }

    /// The directory id that this node has now.
    pub(super) fn own_directory_id(&self) -> Uuid {
        let renewed_id = lock(&self.health.observations().quorum).renewed_directory_id;
        renewed_id.unwrap_or(self.settings.identity.directory_id)
    }

    /// The status of this node among the committed voters that it has applied.
    pub(crate) fn voting_status(&self) -> VotingStatus {
        let state = self.current_state();
        VotingStatus::among(&state.quorum.voters, self.settings.node_id, self.own_directory_id())
    }

    /// Waits like [`Self::catch_up_with_leader`], but also fails if the leader blocks a diverged broker.
    pub(super) async fn check_ready(&self) -> Result<(), HttpError> {
        to_http_result(self.submit_write(YaktRequest::Ready, Caller::internal()).await.map(drop))
    }

    /// The first state from now on that includes everything below this end offset. `None`: the time is over,
    /// or the node stops.
    pub(super) async fn wait_for_offset(
        &self,
        offset: Offset,
        time_limit: Duration,
    ) -> Option<Arc<PublishedState>> {
        let mut published_state = self.published.clone();
        let offset_reached = published_state.wait_for(|state| state.image.end_offset() >= offset);
        let state = tokio::time::timeout(time_limit, offset_reached).await.ok()?.ok()?;
        Some(state.clone())
    }
}

/// The result of a wait in which nothing was written.
fn to_http_result(result: Result<(), WriteError>) -> Result<(), HttpError> {
    result.map_err(unavailable_error)
}

fn unavailable_error(error: WriteError) -> HttpError {
    let text = match error {
        WriteError::Behind(_) => "This node is too far behind the leader.".into(),
        WriteError::Refused(refusal) if refusal.is_outcome_unknown() => {
            "The leader did not answer.".into()
        }
        WriteError::Refused(refusal) => refusal.text,
    };
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text)
}
