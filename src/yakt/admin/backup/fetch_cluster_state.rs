//! Reads the metadata of a running quorum into memory. It holds secrets, so nothing is written to a disk.
//!
//! A caller that has an earlier state gets only what was written since.

use anyhow::{Error, Result, ensure};
use bytes::Bytes;
use kafka_protocol::messages::DescribeClusterRequest;

use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::error_code::ErrorResponse;
use crate::client::followed_state::FollowedState;
use crate::client::leader_search::NoAnswer;
use crate::client::log_fetcher::LeaderConnection;
use crate::client::quorum_follower::{CannotFollow, FollowedLog, QuorumFollower, cannot_apply};
use crate::feed::fetch::HISTORY_READER;
use crate::feed::snapshot_file::SnapshotId;
use yakt_core::api::describe_cluster::{CONTROLLERS, SESSIONLESS_BROKERS_TAG};
use yakt_core::base::files::create_anonymous_file;
use yakt_core::base::ids::{Epoch, Uuid};
use yakt_core::base::refusal::Refusal;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// A committed state.
#[derive(Clone, Debug)]
pub(crate) struct ClusterState {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The epoch of its controllers.
    pub epoch: Epoch,
    /// The metadata.
    pub image: Image,
}

/// Where reading begins.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReadFrom<'a> {
    /// The newest snapshot.
    Newest,
    /// The oldest state of the history. Kafka's controllers send the newest snapshot instead.
    Oldest,
    /// An earlier state of the same cluster.
    Known(&'a ClusterState),
}

/// Receives the changes that are read.
pub(crate) trait ChangeObserver {
    /// One batch has led from `image_before` to `image_after`.
    fn on_batch(&mut self, image_before: &Image, image_after: &Image);
    /// Follows `on_batch`, for an observer that needs the single records.
    fn on_records(&mut self, _batch: &Batch, _image_after: &Image) -> Result<()> {
        Ok(())
    }
    /// The next change does not follow the last one.
    fn reset(&mut self);
}

impl ClusterState {
    /// Reads what the quorum of these controllers has committed. It continues from `known_state` if that is an
    /// earlier state of the same cluster.
    pub(crate) async fn read(
        controllers: &BootstrapControllers,
        known_state: Option<Self>,
    ) -> Result<Self> {
        let from = known_state.as_ref().map_or(ReadFrom::Newest, ReadFrom::Known);
        Self::read_with_observer(controllers, from, None).await
    }

    /// Works like `read`, with an observer of the changes.
    pub(crate) async fn read_with_observer(
        controllers: &BootstrapControllers,
        from: ReadFrom<'_>,
        observer: Option<&mut (dyn ChangeObserver + Send + 'static)>,
    ) -> Result<Self> {
        let mut follower = QuorumFollower::new(controllers);
        let mut log = LogInMemory { observer, needs_cluster_id: true, ..LogInMemory::default() };
        match from {
            ReadFrom::Newest => {}
            ReadFrom::Oldest => follower.consumer = HISTORY_READER,
            ReadFrom::Known(known_state) => {
                log.cluster_id = Some(known_state.cluster_id.clone());
                log.state.image = known_state.image.clone();
            }
        }
        log.observer.iter_mut().for_each(|observer| observer.reset());
        let mut leader = Box::pin(follower.catch_up(&mut log)).await?;
        // An unfinished metadata transaction is left out.
        let mut image = log.state.image.visible().clone();
        image.restore_sessionless_marks(&fetch_sessionless_brokers(&mut leader).await?);
        let cluster_id = log.cluster_id.expect("each connection begins with the cluster id");
        Ok(Self { cluster_id, epoch: leader.epoch, image })
    }
}

/// The log of a leader from its newest snapshot on, or from its beginning.
pub(crate) struct FetchedMetadata {
    /// The state before the batches.
    pub(crate) first_state: Image,
    pub(crate) batches: Vec<Batch>,
    pub(crate) last_state: Image,
}

impl FetchedMetadata {
    /// A state without the log before it.
    pub(crate) fn of_state(image: Image) -> Self {
        Self { first_state: image.clone(), batches: Vec::new(), last_state: image }
    }

    /// Reads what these controllers have committed. Without `keeps_batches`, only the last state stays in memory.
    pub(crate) async fn read(
        controllers: &BootstrapControllers,
        keeps_batches: bool,
    ) -> Result<Self> {
        let copy = keeps_batches.then(|| Self::of_state(Image::default()));
        let mut log = LogInMemory { copy, ..LogInMemory::default() };
        Box::pin(QuorumFollower::new(controllers).catch_up(&mut log)).await?;
        Ok(match log.copy {
            Some(copy) => Self { last_state: log.state.image, ..copy },
            None => Self::of_state(log.state.image),
        })
    }
}

/// What was read so far.
#[derive(Default)]
struct LogInMemory<'a> {
    state: FollowedState,
    observer: Option<&'a mut (dyn ChangeObserver + Send + 'static)>,
    copy: Option<FetchedMetadata>,
    /// Apache's controllers tell the id only to a user with Alter on the cluster.
    needs_cluster_id: bool,
    cluster_id: Option<String>,
}

impl LogInMemory<'_> {
    fn continue_from(&mut self, state: FollowedState) {
        self.observer.iter_mut().for_each(|observer| observer.reset());
        self.copy
            .iter_mut()
            .for_each(|copy| *copy = FetchedMetadata::of_state(state.image.clone()));
        self.state = state;
    }
}

impl FollowedLog for LogInMemory<'_> {
    fn end(&self) -> SnapshotId {
        self.state.end()
    }

    async fn prepare(&mut self, leader: &mut LeaderConnection, is_new: bool) -> Result<()> {
        if is_new && self.needs_cluster_id {
            let id = leader.cluster_id().await?;
            let known_id = self.cluster_id.get_or_insert_with(|| id.clone());
            ensure!(*known_id == id, OtherCluster(id, known_id.clone()));
        }
        Ok(())
    }

    fn append(&mut self, batches: Vec<Batch>) -> Result<()> {
        for batch in &batches {
            // A clone makes the next batch copy what it changes.
            let image_before = self.observer.is_some().then(|| self.state.image.clone());
            let apply_result = self.state.apply_batch(batch);
            apply_result.map_err(|error| cannot_apply(batch.base_offset(), &error))?;
            if let Some((observer, image_before)) = self.observer.as_mut().zip(image_before) {
                observer.on_batch(&image_before, &self.state.image);
                observer.on_records(batch, &self.state.image)?;
            }
        }
        if let Some(copy) = &mut self.copy {
            copy.batches.extend(batches);
        }
        Ok(())
    }

    async fn load_snapshot(&mut self, leader: &mut LeaderConnection, id: SnapshotId) -> Result<()> {
        let (mut file, path) = create_anonymous_file()?;
        let state = FollowedState::download(leader, id, (&mut file, &path)).await?;
        self.continue_from(state);
        Ok(())
    }

    fn on_divergence(&mut self) -> Result<()> {
        self.continue_from(FollowedState::default());
        Ok(())
    }

    fn should_repeat(&mut self, error: &Error) -> bool {
        // If no controller answers at all, this is not an election.
        let is_final = error.is::<NoAnswer>() || error.is::<CannotFollow>();
        let is_refused = error.is::<OtherCluster>() || error.is::<Refusal>();
        !(is_final || is_refused || ErrorResponse::is_permanent(error))
    }
}

/// The leader belongs to the first cluster, and the known state to the second.
#[derive(Debug, thiserror::Error)]
#[error("it is cluster {0}, not {1}")]
struct OtherCluster(String, String);

/// The incarnation ids of the brokers that were registered over HTTP. Kafka's controllers name none.
async fn fetch_sessionless_brokers(leader: &mut LeaderConnection) -> Result<Vec<Uuid>> {
    let request = DescribeClusterRequest::default()
        .with_endpoint_type(CONTROLLERS)
        .with_unknown_tagged_field(SESSIONLESS_BROKERS_TAG, Bytes::new());
    let response = leader.connection.send(1, &request).await?;
    ensure!(
        response.error_code == 0,
        "DescribeCluster failed with error code {}",
        response.error_code
    );
    let field = response.unknown_tagged_fields.get(&SESSIONLESS_BROKERS_TAG);
    field.into_iter().flat_map(|ids| ids.chunks(16)).map(|id| Ok(Uuid::from_slice(id)?)).collect()
}
