//! Reads the metadata of a running quorum into memory, with the requests that brokers use: Fetch and FetchSnapshot.
//!
//! There is one request at a time. A caller that has an earlier state gets only what was written since.

use std::io::Seek;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use kafka_protocol::messages::DescribeClusterRequest;
use tokio::time::{Instant, sleep};

use crate::client::log_fetcher;
use crate::client::log_fetcher::{FetchedNext, LeaderConnection};
use crate::feed::fetch::HISTORY_READER;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotId;
use crate::security::ConnectionSecurity;
use yakt_core::api::describe_cluster::{CONTROLLERS, SESSIONLESS_BROKERS_TAG};
use yakt_core::base::files::create_anonymous_file;
use yakt_core::base::ids::{Epoch, NO_BROKER, Offset, Uuid};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// Longest wait for a leader that knows its high watermark, from the first failure. A download may take any time.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between searches for a leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A leader that sends nothing new this many times in a row does not have the state that was read so far.
const EMPTY_RESPONSES_MAX: usize = 3;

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
        security: &ConnectionSecurity,
        servers: &[(String, u16)],
        known_state: Option<Self>,
    ) -> Result<Self> {
        let from = known_state.as_ref().map_or(ReadFrom::Newest, ReadFrom::Known);
        Self::read_with_observer(security, servers, from, None).await
    }

    /// Works like `read`, with an observer of the changes.
    pub(crate) async fn read_with_observer(
        security: &ConnectionSecurity,
        servers: &[(String, u16)],
        from: ReadFrom<'_>,
        mut observer: Option<&mut (dyn ChangeObserver + Send + 'static)>,
    ) -> Result<Self> {
        let mut first_failure = None;
        loop {
            let last_error = match LeaderConnection::connect_to_leader(security, servers).await {
                Ok(Some(leader)) => {
                    match ClusterStateReader::read_committed(leader, from, observer.as_deref_mut())
                        .await
                    {
                        Ok(state) => return Ok(state),
                        Err(error) => error,
                    }
                }
                Ok(None) => anyhow!("no controller leads"),
                // No controller answers at all, so this is not an election.
                Err(error) => return Err(error),
            };
            let failed_at = *first_failure.get_or_insert_with(Instant::now);
            if failed_at.elapsed() >= WAIT_TIMEOUT || last_error.is::<FatalError>() {
                return Err(last_error);
            }
            sleep(LEADER_POLL_INTERVAL).await;
        }
    }
}

/// An error that any other leader would return as well.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct FatalError(String);

/// The state that was read from a leader so far.
struct ClusterStateReader<'a> {
    observer: Option<&'a mut (dyn ChangeObserver + Send + 'static)>,
    image: Image,
    /// The first known high watermark. Reading ends there.
    target_offset: Option<Offset>,
    /// Number of responses in a row without new records.
    empty_response_count: usize,
}

impl<'a> ClusterStateReader<'a> {
    /// Reads what this leader has committed.
    async fn read_committed(
        mut leader: LeaderConnection,
        from: ReadFrom<'_>,
        observer: Option<&'a mut (dyn ChangeObserver + Send + 'static)>,
    ) -> Result<ClusterState> {
        let (consumer, known_state) = match from {
            ReadFrom::Newest => (NO_BROKER, None),
            ReadFrom::Oldest => (HISTORY_READER, None),
            ReadFrom::Known(known_state) => (NO_BROKER, Some(known_state)),
        };
        let cluster_id = leader.cluster_id().await?;
        if let Some(foreign_state) =
            known_state.filter(|known_state| known_state.cluster_id != cluster_id)
        {
            return Err(FatalError(format!(
                "it is cluster {cluster_id}, not {}",
                foreign_state.cluster_id
            ))
            .into());
        }
        let mut reader = Self {
            observer,
            image: Image::default(),
            target_offset: None,
            empty_response_count: 0,
        };
        reader.continue_from_image(
            known_state.map(|known_state| known_state.image.clone()).unwrap_or_default(),
        );
        let epoch = leader.epoch;
        loop {
            let Self { image, .. } = &reader;
            let end = SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() };
            let response =
                log_fetcher::fetch_as_consumer(consumer, &mut leader.connection, epoch, end)
                    .await?;
            match response.outcome {
                FetchedNext::Diverging => reader.continue_from_image(Image::default()),
                FetchedNext::Snapshot(id) => {
                    let image =
                        load_snapshot(&mut leader, id).await.context("the leader's snapshot")?;
                    reader.continue_from_image(image);
                }
                FetchedNext::Batches(batches) => {
                    if reader.apply_committed_batches(response.high_watermark, &batches)? {
                        // An unfinished metadata transaction is left out.
                        let mut image = reader.image.visible().clone();
                        image.restore_sessionless_marks(
                            &fetch_sessionless_brokers(&mut leader).await?,
                        );
                        return Ok(ClusterState { cluster_id, epoch, image });
                    }
                }
            }
        }
    }

    fn continue_from_image(&mut self, image: Image) {
        self.image = image;
        if let Some(observer) = &mut self.observer {
            observer.reset();
        }
    }

    /// Applies those of these batches that are committed. Returns whether the state is complete.
    fn apply_committed_batches(
        &mut self,
        high_watermark: Offset,
        batches: &[Batch],
    ) -> Result<bool> {
        let offset_before = self.image.end_offset();
        for batch in batches.iter().take_while(|batch| batch.next_offset() <= high_watermark) {
            let observer_and_image =
                self.observer.as_mut().map(|observer| (observer, self.image.clone()));
            let apply_result = self.image.apply_batch(batch, &[]);
            apply_result.with_context(|| format!("the batch at {}", batch.base_offset()))?;
            if let Some((observer, image_before)) = observer_and_image {
                observer.on_batch(&image_before, &self.image);
                observer.on_records(batch, &self.image)?;
            }
        }
        let end = self.image.end_offset();
        if high_watermark >= 0 && end >= *self.target_offset.get_or_insert(high_watermark) {
            return Ok(true);
        }
        self.empty_response_count =
            if end > offset_before { 0 } else { self.empty_response_count + 1 };
        if self.empty_response_count >= EMPTY_RESPONSES_MAX {
            // A new leader answers like this, and one whose log lacks the state that was read so far.
            ensure!(end > 0, "it returned no high watermark");
            self.empty_response_count = 0;
            self.continue_from_image(Image::default());
        }
        Ok(false)
    }
}

/// The incarnation ids of the brokers that were registered over HTTP. Kafka's controllers name none.
async fn fetch_sessionless_brokers(leader: &mut LeaderConnection) -> Result<Vec<Uuid>> {
    let request = DescribeClusterRequest::default()
        .with_endpoint_type(CONTROLLERS)
        .with_unknown_tagged_field(SESSIONLESS_BROKERS_TAG, Bytes::new());
    let response = leader.connection.send(&request, 1).await?;
    ensure!(
        response.error_code == 0,
        "DescribeCluster failed with error code {}",
        response.error_code
    );
    let field = response.unknown_tagged_fields.get(&SESSIONLESS_BROKERS_TAG);
    field.into_iter().flat_map(|ids| ids.chunks(16)).map(|id| Ok(Uuid::from_slice(id)?)).collect()
}

/// Reads a snapshot of the leader. It is kept in memory only, because it holds secrets.
async fn load_snapshot(leader: &mut LeaderConnection, id: SnapshotId) -> Result<Image> {
    let (mut file, path) = create_anonymous_file()?;
    log_fetcher::download_snapshot(&mut leader.connection, leader.epoch, id, &mut file).await?;
    file.rewind()?;
    snapshot_file::load(&path, id, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::records::{FeatureLevelRecord, Record};

    #[test]
    fn only_committed_batches_are_applied() {
        let batch = |offset| {
            let level =
                FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 25 };
            Batch::build(offset, 1, 0, 25, &[Record::from(level)]).expect("a batch")
        };
        let new_reader = || ClusterStateReader {
            observer: None,
            image: Image::default(),
            target_offset: None,
            empty_response_count: 0,
        };
        let mut reader = new_reader();
        assert!(reader.apply_committed_batches(1, &[batch(0), batch(1)]).expect("valid"));
        assert_eq!(reader.image.end_offset(), 1);
        // A new leader sends records before it knows the high watermark.
        let mut reader = new_reader();
        assert!(!reader.apply_committed_batches(-1, &[batch(0)]).expect("valid"));
        assert!(!reader.apply_committed_batches(2, &[batch(0)]).expect("valid"));
        assert!(reader.apply_committed_batches(3, &[batch(1), batch(2)]).expect("valid"));
        // A leader that has nothing after the known state has a different log.
        assert!(
            !reader.apply_committed_batches(-1, &[]).expect("valid")
                && !reader.apply_committed_batches(-1, &[]).expect("valid")
        );
        assert!(!reader.apply_committed_batches(-1, &[]).expect("valid"));
        assert_eq!(reader.image.end_offset(), 0);
        let error = (0..EMPTY_RESPONSES_MAX)
            .map(|_| reader.apply_committed_batches(-1, &[]))
            .find_map(Result::err);
        assert!(error.is_some());
    }
}
