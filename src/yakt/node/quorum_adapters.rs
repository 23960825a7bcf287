//! Connects modules that must not use each other: implements traits of `controller` and `wire` with `quorum`.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
};
use tokio::sync::watch;

use crate::controller::cluster_health_monitor::{HEALTH_TAG, HealthMonitor};
use crate::controller::forwarded_request_codec::CHANGE_KEY;
use crate::controller::leader_router::{AsyncApiHandler, KafkaRequest, LeaderRouter};
use crate::controller::read_context::view;
use crate::controller::voter_change_origins::{RequestedVoterChange, VoterChangeOrigins};
use crate::controller::voter_requests::VoterRequests;
use crate::controller::{BoxedFuture, ChangeSource, RaftClient, request_origin};
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::snapshot_file::SnapshotId;
use crate::http::SnapshotMaker;
use crate::quorum::Quorum;
use crate::wire::context::{PeerRequest, PeerRequestHandler};
use yakt_core::api::{AnyResponse, ApiResult, ReadRequest};
use yakt_core::base::ids::{ApiKey, BrokerId, QuorumView, Uuid};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::rules::ReadContext;
use yakt_core::settings::Settings;

/// DescribeQuorum, and the requests that change the voters.
#[derive(Clone)]
pub(super) struct QuorumApi {
    pub(super) quorum: Quorum,
    pub(super) fetch_server: FetchServer,
    pub(super) state_receiver: watch::Receiver<Arc<PublishedState>>,
    pub(super) settings: Arc<Settings>,
    pub(super) health_monitor: Arc<HealthMonitor>,
    pub(super) voter_changes: VoterChangeOrigins,
}

impl AsyncApiHandler for QuorumApi {
    fn serve(&self, kafka_request: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        let api = self.clone();
        Box::pin(async move { api.handle_request(kafka_request).await })
    }
}

impl QuorumApi {
    async fn handle_request(&self, kafka_request: KafkaRequest) -> Option<ApiResult> {
        let published_state = Arc::clone(&self.state_receiver.borrow());
        let raft_client: &dyn RaftClient = &self.quorum;
        let voters = VoterRequests {
            published: &published_state,
            settings: &self.settings,
            propose: raft_client,
        };
        let response: Box<dyn AnyResponse> = match kafka_request.api {
            ApiKey::DescribeQuorum => {
                Box::new(self.describe_quorum(&kafka_request, &published_state).await?)
            }
            ApiKey::AddRaftVoter => {
                let request: AddRaftVoterRequest = kafka_request.request()?;
                let change =
                    self.begin_change(&kafka_request, request.voter_id, request.voter_directory_id);
                let response = voters.add(&request).await;
                self.voter_changes.end(
                    &change,
                    response.error_code,
                    response.error_message.as_deref(),
                );
                Box::new(response)
            }
            ApiKey::RemoveRaftVoter => {
                let request: RemoveRaftVoterRequest = kafka_request.request()?;
                let change =
                    self.begin_change(&kafka_request, request.voter_id, request.voter_directory_id);
                let response = voters.remove(&request).await;
                self.voter_changes.end(
                    &change,
                    response.error_code,
                    response.error_message.as_deref(),
                );
                Box::new(response)
            }
            ApiKey::UpdateRaftVoter => Box::new(voters.update(&kafka_request.request()?).await),
            _ => return None,
        };
        Some(if published_state.quorum.leads() {
            Ok(response)
        } else {
            Err((refusal::not_controller(published_state.quorum.leader), response))
        })
    }

    fn begin_change(
        &self,
        request: &KafkaRequest,
        id: i32,
        directory: Uuid,
    ) -> RequestedVoterChange {
        let change = RequestedVoterChange {
            voter: (BrokerId(id), directory),
            is_added: request.api == ApiKey::AddRaftVoter,
            origin: request_origin(&request.caller, ChangeSource::Kafka(request.api)),
        };
        self.voter_changes.begin(&change);
        change
    }

    /// Raft knows the positions of the voters. Those of the observers come from their Fetch requests.
    async fn describe_quorum(
        &self,
        kafka_request: &KafkaRequest,
        published_state: &PublishedState,
    ) -> Option<DescribeQuorumResponse> {
        let request: DescribeQuorumRequest = kafka_request.request()?;
        if let Some(report) = request.unknown_tagged_fields.get(&HEALTH_TAG) {
            self.health_monitor.wait_before_answer(report).await;
        }
        let mut replicas = self.quorum.replicas();
        replicas.extend(self.fetch_server.observer_rows(published_state.quorum.epoch));
        let quorum = QuorumView { replicas: Arc::new(replicas), ..published_state.quorum.clone() };
        let mut response = request.answer(&ReadContext {
            quorum: &quorum,
            ..view(published_state, &self.settings, &kafka_request.caller, kafka_request.version)
        });
        if let Some(report) = request.unknown_tagged_fields.get(&HEALTH_TAG).cloned() {
            let caller = Arc::clone(&kafka_request.caller);
            let health =
                self.health_monitor.run_evaluation(move |health| health.answer(&report, &caller));
            response.unknown_tagged_fields.extend(health.await.map(|health| (HEALTH_TAG, health)));
        }
        Some(response)
    }
}

/// Requests from other nodes: Raft's messages, and the writes that followers forward.
pub(super) struct PeerApi {
    pub(super) quorum: Quorum,
    pub(super) leader_router: LeaderRouter,
}

impl PeerRequestHandler for PeerApi {
    fn answer(&self, peer_request: PeerRequest) -> BoxedFuture<Option<Bytes>> {
        if peer_request.key != CHANGE_KEY {
            return self.quorum.answer_peer(
                peer_request.key,
                peer_request.version,
                peer_request.body,
            );
        }
        let leader_router = self.leader_router.clone();
        Box::pin(async move { leader_router.answer_follower(&peer_request.body).await })
    }
}

impl SnapshotMaker for Quorum {
    fn make(&self) -> BoxedFuture<Result<SnapshotId, Refusal>> {
        let snapshot = self.take_snapshot();
        Box::pin(async move {
            snapshot.await.map_err(|error| {
                tracing::error!(%error, "could not create the requested snapshot");
                refusal::internal()
            })
        })
    }
}
