//! What the HTTP handlers use: the published state for reads, and the router to the leader for writes.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::BytesMut;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::sync::watch;

use super::response::{HttpError, WriteError};
use crate::api::yakt_only::{DryRunRequest, DryRunResult, YaktRequest, YaktResponse};
use crate::controller::BoxedFuture;
use crate::controller::cluster_health_monitor::HealthMonitor;
use crate::controller::leader_router::{KafkaRequest, LeaderRouter};
use crate::controller::mailbox::ControllerHandle;
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::snapshot_file::SnapshotId;
use crate::ids::{ApiKey, BrokerId, METADATA_TOPIC, Millis, Offset, ReplicaState};
use crate::metrics::Metrics;
use crate::refusal::{self, Refusal};
use crate::rules::Caller;
use crate::settings::Settings;
use crate::time_and_random::Clock;

/// Longest wait for the response to a write.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(30);

/// Longest wait for the positions that the leader knows.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(1);
/// The first version with directory ids.
const DESCRIBE_QUORUM_VERSION: i16 = 2;

/// What the HTTP handlers use.
#[derive(Clone)]
pub struct HttpContext {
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
    fn of(answer: &DescribeQuorumResponse) -> Option<Self> {
        let partition = answer.topics.first()?.partitions.first()?;
        let voters = &partition.current_voters;
        let leader = voters.iter().find(|it| it.replica_id == partition.leader_id)?;
        let replicas = voters.iter().chain(&partition.observers).map(|it| ReplicaState {
            id: BrokerId(it.replica_id.0),
            directory_id: it.replica_directory_id,
            end_offset: it.log_end_offset,
            last_fetch_ms: it.last_fetch_timestamp,
            last_caught_up_ms: it.last_caught_up_timestamp,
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

impl HttpContext {
    /// The published state as it is now.
    pub(super) fn now(&self) -> Arc<PublishedState> {
        self.published.borrow().clone()
    }

    /// The published state for users: a leader that its quorum does not answer is no leader.
    pub(super) fn published_for_users(&self) -> Arc<PublishedState> {
        let fetch_timeout_ms = self.settings.controller_quorum_fetch_timeout_ms;
        self.now().for_users(self.clock.ticks(), fetch_timeout_ms)
    }

    /// The positions of voters and observers that this node knows. A follower knows only few.
    pub(super) fn replicas(&self, now: &PublishedState) -> Vec<ReplicaState> {
        let mut replicas = now.quorum.replicas.as_ref().clone();
        replicas.extend(self.feed.observer_rows(now.quorum.epoch));
        replicas
    }

    /// The positions that the leader knows, if that is another node and it answers.
    pub(super) async fn replicas_by_leader(&self) -> Option<LeaderView> {
        if !self.leader.is_leader_remote() {
            return None;
        }
        let partitions = vec![PartitionData::default()];
        let topic = TopicData::default().with_topic_name(TopicName(METADATA_TOPIC.into()));
        let request =
            DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(partitions)]);
        let mut body = BytesMut::new();
        request.encode(&mut body, DESCRIBE_QUORUM_VERSION).ok()?;
        let call = KafkaRequest {
            api: ApiKey::DescribeQuorum,
            version: DESCRIBE_QUORUM_VERSION,
            body: body.freeze(),
            caller: Arc::new(Caller::internal()),
        };
        let answer = tokio::time::timeout(LEADER_WAIT_MAX, self.leader.ask_leader(call));
        let mut body = BytesMut::new();
        answer.await.ok()??.ok()?.append_to(&mut body, DESCRIBE_QUORUM_VERSION).ok()?;
        let answer =
            DescribeQuorumResponse::decode(&mut body.freeze(), DESCRIBE_QUORUM_VERSION).ok()?;
        LeaderView::of(&answer)
    }

    /// Sends a write to the leader, and waits until this node has applied it. Returns the result, and a state
    /// that includes it.
    pub(super) async fn write(
        &self,
        change: YaktRequest,
        caller: Caller,
    ) -> Result<(YaktResponse, Arc<PublishedState>), WriteError> {
        let answered =
            tokio::time::timeout(WRITE_WAIT_MAX, self.leader.change(change, caller)).await;
        let replied = answered.ok().flatten().ok_or_else(refusal::outcome_unknown)?;
        let done = YaktResponse::of(replied.result)?;
        let now = self.now();
        if now.image.end_offset() < replied.offset {
            return Err(WriteError::Behind(replied.offset));
        }
        Ok((done, now))
    }

    /// Asks the leader what a request would do. Nothing is written, even if this fails.
    pub(super) async fn plan(
        &self,
        plan: DryRunRequest,
        caller: Caller,
    ) -> Result<(DryRunResult, Arc<PublishedState>), HttpError> {
        match self.read_at_leader(YaktRequest::DryRun(plan), caller).await? {
            (YaktResponse::Planned(planned), now) => Ok((planned, now)),
            _ => Err(refusal::internal().into()),
        }
    }

    /// Sends a request that writes nothing to the leader. Without a response the error is a 503.
    pub(super) async fn read_at_leader(
        &self,
        request: YaktRequest,
        caller: Caller,
    ) -> Result<(YaktResponse, Arc<PublishedState>), HttpError> {
        match self.write(request, caller).await {
            Ok(answered) => Ok(answered),
            Err(WriteError::Refused(refusal)) if refusal != refusal::outcome_unknown() => {
                Err(refusal.into())
            }
            Err(unanswered) => Err(unwritten(unanswered)),
        }
    }

    /// Waits until this node has applied everything that was decided before. Nothing is written, so any
    /// failure is a 503.
    pub(super) async fn catch_up(&self) -> Result<(), HttpError> {
        waited(self.write(YaktRequest::Nothing, Caller::internal()).await.map(drop))
    }

    /// The same, but it also fails if the leader blocks a diverged broker.
    pub(super) async fn check_ready(&self) -> Result<(), HttpError> {
        match self.write(YaktRequest::Ready, Caller::internal()).await {
            // A leader of an older version does not know this request.
            Err(WriteError::Refused(refusal))
                if refusal.code == ResponseError::UnsupportedVersion =>
            {
                self.catch_up().await
            }
            answered => waited(answered.map(drop)),
        }
    }

    /// The first state from now on that includes everything below this end offset. `None`: the time is over,
    /// or the node stops.
    pub(super) async fn wait_for_offset(
        &self,
        offset: Offset,
        time_limit: Duration,
    ) -> Option<Arc<PublishedState>> {
        let mut published = self.published.clone();
        let there = published.wait_for(|now| now.image.end_offset() >= offset);
        let now = tokio::time::timeout(time_limit, there).await.ok()?.ok()?;
        Some(now.clone())
    }
}

/// The result of a wait in which nothing was written.
fn waited(caught_up: Result<(), WriteError>) -> Result<(), HttpError> {
    caught_up.map_err(unwritten)
}

fn unwritten(unanswered: WriteError) -> HttpError {
    let text = match unanswered {
        WriteError::Behind(_) => "This node is too far behind the leader.".into(),
        WriteError::Refused(refusal) if refusal == refusal::outcome_unknown() => {
            "The leader did not answer.".into()
        }
        WriteError::Refused(refusal) => refusal.text,
    };
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text)
}
