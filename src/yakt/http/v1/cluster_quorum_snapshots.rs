//! `/v1/quorum`, `/v1/cluster` and `/v1/snapshots`.

use std::io;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::Serialize;
use tokio::sync::{Semaphore, SemaphorePermit};
use utoipa::ToSchema;

use super::dry_run::DryRun;
use super::json_views;
use super::json_views::{EndpointJson, FeatureJson};
use crate::feed::PublishedState;
use crate::feed::snapshot_file::{Snapshot, SnapshotId};
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::history::state_at::{PastState, RequestedState};
use crate::http::legacy::endpoints::quorum_role;
use crate::http::response;
use crate::http::response::{HttpError, JsonReply};
use crate::http::site_check::check_host_name;
use crate::system::environment::spawn_blocking;
use yakt_core::base::features;
use yakt_core::base::ids::{Millis, Offset, ReplicaState, Stamp, Uuid};
use yakt_core::base::locks::lock;
use yakt_core::base::refusal;
use yakt_core::observations::observer_report::ObserverReport;

/// Bytes of a snapshot to read at a time. A download holds that much while its client reads.
const LARGE_CHUNK_BYTES: usize = 256 << 10;
/// Most downloads with such chunks at a time. The others have chunks of [`response::CHUNK_BYTES`], so that none has to wait.
const LARGE_CHUNKS_MAX: usize = 128;
/// Most reads for downloads at a time.
const RUNNING_READS_MAX: usize = 8;

/// The quorum.
#[derive(Serialize, ToSchema)]
pub(crate) struct QuorumJson {
    /// Node id; null: no leader is known.
    leader: Option<i32>,
    /// The newest term this node knows.
    term: i32,
    /// What this node is: leader, follower, candidate or learner.
    role: &'static str,
    /// End of the committed log as this node knows it.
    high_watermark: i64,
    /// Whether the positions are those that the leader knows. Other nodes know only few.
    is_complete: bool,
    /// The voters.
    voters: Vec<ReplicaJson>,
    /// The observers: brokers, and controllers that do not vote.
    observers: Vec<ReplicaJson>,
}

/// A voter or an observer.
#[derive(Serialize, ToSchema)]
struct ReplicaJson {
    /// Node id.
    id: i32,
    /// Its metadata directory.
    directory_id: String,
    /// Its first controller listener; null for an observer.
    endpoint: Option<EndpointJson>,
    /// End of its log; null where this node does not know.
    end_offset: Option<i64>,
    /// How many records it is behind; null where this node does not know.
    lag: Option<i64>,
    /// For how long it has lacked something that the leader has, in milliseconds; null where this node does not know.
    behind_ms: Option<i64>,
    /// How long ago it responded last, in milliseconds; null where this node does not know.
    #[schema(required = true)]
    silent_ms: Option<i64>,
    /// The release and the commit of a voter; absent if it has not reported them lately.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
}

/// The leader that wrote the last record of a past state; `None`: its epoch has ended, and began before this node's history.
fn past_leader(past: &PastState, state: &PublishedState) -> Option<i32> {
    let leader = state.quorum.leader.filter(|_| state.quorum.epoch == past.image.last_epoch());
    past.leader.or_else(|| leader.map(|leader| leader.0))
}

/// `GET /v1/quorum`.
pub(crate) async fn get_quorum(
    State(context): State<Arc<NodeContext>>,
    requested_state: RequestedState,
) -> JsonReply<QuorumJson> {
    let state = context.user_visible_state();
    if let Some(past) = requested_state.past_state() {
        return JsonReply::at_image_end(&past.image, past_quorum_json(past, &state));
    }
    let quorum = &state.quorum;
    let mut end = state.image.end_offset();
    let mut replicas = context.replica_states(&state);
    let mut now_ms = context.clock.now();
    let leaders_view = context.fetch_leader_view().await;
    let is_complete = quorum.active || leaders_view.is_some();
    if let Some(view) = leaders_view {
        (replicas, now_ms, end) = (view.replicas, view.now, end.max(view.end_offset));
    }
    let age_ms =
        |time: Millis| Some(time).filter(|time| *time >= 0).map(|time| (now_ms - time).max(0));
    let replica_position = |replica: &ReplicaState| ReplicaPosition {
        end_offset: replica.end_offset,
        lag_ms: age_ms(replica.last_caught_up_ms),
        since_fetch_ms: age_ms(replica.last_fetch_ms),
    };
    let own_position = ReplicaPosition {
        end_offset: state.image.end_offset(),
        lag_ms: quorum.active.then_some(0),
        since_fetch_ms: Some(0),
    };
    let versions = context.health.controller_versions();
    let voters = quorum.voters.iter().map(|voter| {
        let reported_position =
            replicas.iter().find(|replica| voter.is_replica(replica)).map(replica_position);
        let is_local =
            voter.id.0 == quorum.node_id && (quorum.active || reported_position.is_none());
        let position = if is_local { Some(own_position) } else { reported_position };
        let endpoint = voter.endpoints.first().map(EndpointJson::from);
        let version = versions.get(&voter.id.0).cloned();
        ReplicaJson {
            version,
            ..replica_json(voter.id.0, voter.directory_id, endpoint, position, end)
        }
    });
    let observers = replicas.iter().filter(|observer| !quorum.has_vote(observer));
    let observers = observers.map(|observer| {
        replica_json(
            observer.id.0,
            observer.directory_id,
            None,
            Some(replica_position(observer)),
            end,
        )
    });
    let body = QuorumJson {
        leader: quorum.leader.map(|leader| leader.0),
        term: quorum.epoch,
        role: quorum_role(&state),
        high_watermark: state.image.end_offset(),
        is_complete,
        voters: voters.collect(),
        observers: observers.collect(),
    };
    JsonReply::at_image_end(&state.image, body)
}

/// The log position of a replica. Unknown times are `None`.
#[derive(Clone, Copy)]
struct ReplicaPosition {
    end_offset: Offset,
    lag_ms: Option<Millis>,
    since_fetch_ms: Option<Millis>,
}

/// A past quorum, as the log describes it. The log does not have the positions of the replicas.
fn past_quorum_json(past: &PastState, state: &PublishedState) -> QuorumJson {
    let image = &past.image;
    let voters = image.features().voters().iter().map(|voter| {
        let endpoint = voter.endpoints.first().map(EndpointJson::from);
        replica_json(voter.id.0, voter.directory_id, endpoint, None, image.end_offset())
    });
    QuorumJson {
        leader: past_leader(past, state),
        term: image.last_epoch(),
        role: quorum_role(state),
        high_watermark: image.end_offset(),
        is_complete: false,
        voters: voters.collect(),
        observers: Vec::new(),
    }
}

/// `position`: its position, if that is known. `end`: the end of the leader's log.
fn replica_json(
    id: i32,
    directory_id: Uuid,
    endpoint: Option<EndpointJson>,
    position: Option<ReplicaPosition>,
    end: Offset,
) -> ReplicaJson {
    let position = position.filter(|position| position.end_offset >= 0);
    let end_offset = position.map(|position| position.end_offset);
    ReplicaJson {
        id,
        version: None,
        directory_id: json_views::id(directory_id),
        endpoint,
        end_offset,
        lag: end_offset.map(|offset| (end - offset).max(0)),
        behind_ms: position.and_then(|position| position.lag_ms),
        silent_ms: position.and_then(|position| position.since_fetch_ms),
    }
}

/// The cluster in numbers.
#[derive(Serialize, ToSchema)]
pub(crate) struct ClusterJson {
    /// Its id.
    cluster_id: String,
    /// Its display name: `yakt.cluster.name` of the node that answers.
    #[schema(required = true)]
    name: Option<String>,
    /// The metadata.version, like 4.3-IV0; null before the first.
    #[schema(required = true)]
    metadata_version: Option<String>,
    /// The node that answers.
    node_id: i32,
    /// Node id of the active controller; null: none is known. With at, this node's history does not name it.
    controller: Option<i32>,
    /// Registered brokers.
    brokers: usize,
    /// Those that are unfenced.
    live_brokers: usize,
    /// Topics.
    topics: usize,
    /// Partitions.
    partitions: usize,
    /// Partitions without a leader.
    leaderless_partitions: usize,
    /// Partitions with replicas that are not in sync; what a reassignment adds does not count.
    under_replicated_partitions: usize,
    /// Partitions with a reassignment in progress.
    reassigning_partitions: usize,
    /// Partitions that their preferred replica does not lead, with those that are offline.
    not_preferred_partitions: usize,
    /// Finalized features, by name.
    features: Vec<FeatureJson>,
    /// The level of kraft.version, which is not among the features. A BrokerRegistration must support it too.
    kraft_version: i16,
    /// Only from `yakt observe`: the age of its state, the gap in its history, and what prevents a migration.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    observer: Option<ObserverReport>,
}

/// `GET /v1/cluster`.
pub(crate) async fn get_cluster(
    State(context): State<Arc<NodeContext>>,
    requested_state: RequestedState,
) -> JsonReply<ClusterJson> {
    let state = context.user_visible_state();
    let image = requested_state.past_state().map_or(&state.image, |past| &past.image);
    let controller = match requested_state.past_state() {
        Some(past) => past_leader(past, &state),
        None => state.quorum.leader.map(|leader| leader.0),
    };
    let counts = image.counts();
    let level = image.features().metadata_version();
    let features = image.features().iter();
    let features = features.map(|(name, level, _)| FeatureJson { name: name.to_owned(), level });
    let body = ClusterJson {
        cluster_id: context.settings.identity.cluster_id.clone(),
        name: context.settings.yakt_cluster_name.clone(),
        metadata_version: level.and_then(features::metadata_version).map(ToString::to_string),
        node_id: state.quorum.node_id,
        controller,
        brokers: image.brokers().count(),
        live_brokers: image.brokers().filter(|broker| !broker.fenced).count(),
        topics: counts.topics,
        partitions: counts.partitions,
        leaderless_partitions: counts.leaderless,
        under_replicated_partitions: counts.under_replicated,
        reassigning_partitions: image.reassigning().count(),
        not_preferred_partitions: counts.not_preferred,
        features: features.collect(),
        kraft_version: image.features().kraft_version(),
        observer: state
            .quorum
            .observes_apache()
            .then(|| lock(&context.health.observations().observer).clone()),
    };
    JsonReply::at_image_end(image, body)
}

/// A snapshot.
#[derive(Serialize, ToSchema)]
pub(crate) struct SnapshotJson {
    /// Its id: end offset and epoch, as Kafka names the file.
    id: String,
    /// It holds everything below this offset.
    end_offset: i64,
    /// Epoch of the last batch in it.
    epoch: i32,
    /// Its size; null while that is not known here.
    bytes: Option<u64>,
}

impl SnapshotJson {
    fn new(id: SnapshotId, bytes: Option<u64>) -> Self {
        Self { id: snapshot_name(id), end_offset: id.end_offset, epoch: id.epoch, bytes }
    }
}

/// The id of a snapshot: its file name without the suffix.
fn snapshot_name(id: SnapshotId) -> String {
    id.file_name().trim_end_matches(".checkpoint").to_owned()
}

/// The snapshots that are kept.
#[derive(Serialize, ToSchema)]
pub(crate) struct SnapshotsJson {
    /// The oldest first.
    snapshots: Vec<SnapshotJson>,
}

/// `GET /v1/snapshots`.
pub(crate) async fn list_snapshots(
    State(context): State<Arc<NodeContext>>,
) -> JsonReply<SnapshotsJson> {
    let state = context.current_state();
    let snapshots = state
        .snapshots
        .iter()
        .map(|snapshot| SnapshotJson::new(snapshot.id(), Some(snapshot.bytes())));
    JsonReply::at_image_end(&state.image, SnapshotsJson { snapshots: snapshots.collect() })
}

/// `POST /v1/snapshots`.
pub(crate) async fn create_snapshot(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<DryRun>>,
) -> Result<JsonReply<SnapshotJson>, HttpError> {
    client.check_may_write()?;
    let id = if query.is_requested()? {
        let image = &context.current_state().image;
        SnapshotId { end_offset: image.end_offset(), epoch: image.last_epoch() }
    } else {
        context.snapshots.make().await?
    };
    let state = context.current_state();
    let bytes = find_snapshot(&state, id).map(|snapshot| snapshot.bytes());
    Ok(JsonReply::at_image_end(&state.image, SnapshotJson::new(id, bytes)))
}

/// `GET /v1/snapshots/{id}`: the whole file, even if it is deleted during the transfer. It has everything
/// that the log has, including salts and passwords.
pub(crate) async fn download_snapshot(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    CheckedExtractor(Path(snapshot_id)): CheckedExtractor<Path<String>>,
    request: Request,
) -> Result<Response, HttpError> {
    client.check_may_read_secrets()?;
    check_host_name(request.headers(), request.extensions())?;
    context.check_image()?;
    let file_name = format!("{}.checkpoint", snapshot_id.trim_end_matches(".checkpoint"));
    let snapshot = SnapshotId::parse(&file_name)
        .and_then(|id| find_snapshot(&context.current_state(), id).cloned());
    let snapshot = snapshot
        .ok_or_else(|| HttpError::not_found(format!("There is no snapshot {snapshot_id}.")))?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, snapshot.bytes().to_string()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{file_name}\"")),
    ];
    let stamp = snapshot_end_stamp(&snapshot).await?;
    static LARGE_CHUNKS: Semaphore = Semaphore::const_new(LARGE_CHUNKS_MAX);
    let body = Body::from_stream(stream_chunks(snapshot, &LARGE_CHUNKS));
    let mut response = (StatusCode::OK, headers, body).into_response();
    response::set_state_headers(response.headers_mut(), stamp);
    Ok(response)
}

/// The end of the state in a snapshot. A client that loads the snapshot continues from there.
async fn snapshot_end_stamp(snapshot: &Arc<Snapshot>) -> Result<Stamp, HttpError> {
    let file = Arc::clone(snapshot);
    match read_in_turn(move || file.head()).await.map_err(anyhow::Error::from).flatten() {
        Ok(head) => {
            Ok(Stamp { offset: snapshot.id().end_offset, time: head.last_contained_log_time })
        }
        Err(error) => {
            tracing::error!("a snapshot that was asked for cannot be read: {error:#}");
            Err(refusal::internal().into())
        }
    }
}

/// Runs `read` on a blocking thread.
async fn read_in_turn<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    static READS: Semaphore = Semaphore::const_new(RUNNING_READS_MAX);
    let _permit = READS.acquire().await;
    spawn_blocking(read).await
}

fn find_snapshot(state: &PublishedState, id: SnapshotId) -> Option<&Arc<Snapshot>> {
    state.snapshots.iter().find(|snapshot| snapshot.id() == id)
}

/// The file in chunks. Each is read on a blocking thread after the previous one was taken.
fn stream_chunks(
    snapshot: Arc<Snapshot>,
    large_chunks: &'static Semaphore,
) -> impl futures::Stream<Item = io::Result<Bytes>> {
    let start = (snapshot, 0, None::<SemaphorePermit<'static>>);
    futures::stream::try_unfold(start, move |(snapshot, position, permit)| async move {
        let permit = permit.or_else(|| large_chunks.try_acquire().ok());
        let chunk_bytes = if permit.is_some() { LARGE_CHUNK_BYTES } else { response::CHUNK_BYTES };
        let read_task = read_in_turn(move || {
            let chunk = snapshot.read_at(position, chunk_bytes);
            (snapshot, chunk)
        });
        let (snapshot, chunk) = read_task.await.map_err(io::Error::other)?;
        let chunk = chunk?;
        let next_position = position + chunk.len() as u64;
        Ok((!chunk.is_empty()).then_some((chunk, (snapshot, next_position, permit))))
    })
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;

    use super::*;

    #[tokio::test]
    async fn download_has_small_chunks_until_it_gets_a_place_for_large_ones() {
        static LARGE_CHUNKS: Semaphore = Semaphore::const_new(1);
        let (directory, id) =
            (tempfile::tempdir().unwrap(), SnapshotId { end_offset: 1, epoch: 1 });
        let file = Vec::from_iter((0..251).cycle().take(2 * LARGE_CHUNK_BYTES));
        std::fs::write(directory.path().join(id.file_name()), &file).unwrap();
        let snapshot = Arc::new(Snapshot::open(directory.path(), id).unwrap());
        let [mut first, mut second] =
            [(); 2].map(|()| Box::pin(stream_chunks(Arc::clone(&snapshot), &LARGE_CHUNKS)));
        assert_eq!(first.try_next().await.unwrap().unwrap().len(), LARGE_CHUNK_BYTES);
        let mut chunks = vec![second.try_next().await.unwrap().unwrap()];
        drop(first);
        chunks.extend(second.try_collect::<Vec<_>>().await.unwrap());
        let small = response::CHUNK_BYTES;
        let lengths = Vec::from_iter(chunks.iter().map(Bytes::len));
        assert_eq!(lengths, [small, LARGE_CHUNK_BYTES, LARGE_CHUNK_BYTES - small]);
        assert_eq!(chunks.concat(), file);
    }
}
