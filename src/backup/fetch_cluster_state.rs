//! Reads the metadata of a running quorum into memory, with the requests that brokers use: Fetch and FetchSnapshot.
//!
//! There is one request at a time. A caller that has an earlier state gets only what was written since.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::time::{Instant, sleep};

use super::super::client::log_fetcher;
use super::super::client::log_fetcher::{FetchedNext, LeaderConnection};
use crate::feed::fetch::HISTORY_READER;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotId;
use crate::ids::{Epoch, NO_BROKER, Offset};
use crate::image::Image;
use crate::records::batch::Batch;
use crate::security::ConnectionSecurity;

/// Longest wait for a leader that knows its high watermark. Elections take a second or two.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between searches for a leader.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A leader that sends nothing new this many times in a row does not have the state that was read so far.
const SILENT_MAX: usize = 3;

/// A committed state.
#[derive(Clone, Debug)]
pub struct ClusterState {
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
    /// The oldest state of the history. Kafka's controllers and YAKt 0.2.0 send the newest snapshot instead.
    Oldest,
    /// An earlier state of the same cluster.
    Known(&'a ClusterState),
}

/// Receives the changes that are read.
pub(crate) trait ChangeObserver {
    /// One batch has led from `before` to `after`.
    fn observe(&mut self, before: &Image, after: &Image);
    /// The next change does not follow the last one.
    fn reset(&mut self);
}

impl ClusterState {
    /// Reads what the quorum of these controllers has committed. It continues from `known` if that is an
    /// earlier state of the same cluster.
    pub async fn read(
        security: &ConnectionSecurity,
        servers: &[(String, u16)],
        known: Option<Self>,
    ) -> Result<Self> {
        let from = known.as_ref().map_or(ReadFrom::Newest, ReadFrom::Known);
        Self::read_from(security, servers, from, None).await
    }

    /// The same, with an observer of the changes.
    pub(crate) async fn read_from(
        security: &ConnectionSecurity,
        servers: &[(String, u16)],
        from: ReadFrom<'_>,
        mut observer: Option<&mut (dyn ChangeObserver + Send + 'static)>,
    ) -> Result<Self> {
        let begun = Instant::now();
        loop {
            let failed = match LeaderConnection::find(security, servers).await {
                Ok(Some(leader)) => {
                    match ClusterStateReader::of(leader, from, observer.as_deref_mut()).await {
                        Ok(state) => return Ok(state),
                        Err(error) => error,
                    }
                }
                Ok(None) => anyhow!("no controller leads"),
                // No controller answers at all, so this is no election.
                Err(error) => return Err(error),
            };
            if begun.elapsed() >= WAIT_TIMEOUT || failed.is::<Final>() {
                return Err(failed);
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

/// An error that any other leader would return as well.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Final(String);

/// The state that was read from a leader so far.
struct ClusterStateReader<'a> {
    observer: Option<&'a mut (dyn ChangeObserver + Send + 'static)>,
    image: Image,
    /// The first known high watermark. Reading ends there.
    until: Option<Offset>,
    /// Number of responses in a row without new records.
    silent: usize,
}

impl<'a> ClusterStateReader<'a> {
    /// Reads what this leader has committed.
    async fn of(
        mut leader: LeaderConnection,
        from: ReadFrom<'_>,
        observer: Option<&'a mut (dyn ChangeObserver + Send + 'static)>,
    ) -> Result<ClusterState> {
        let (consumer, known) = match from {
            ReadFrom::Newest => (NO_BROKER, None),
            ReadFrom::Oldest => (HISTORY_READER, None),
            ReadFrom::Known(known) => (NO_BROKER, Some(known)),
        };
        let cluster_id = leader.cluster_id().await?;
        if let Some(other) = known.filter(|known| known.cluster_id != cluster_id) {
            return Err(
                Final(format!("it is cluster {cluster_id}, not {}", other.cluster_id)).into()
            );
        }
        let mut reading = Self { observer, image: Image::default(), until: None, silent: 0 };
        reading.continue_from(known.map(|known| known.image.clone()).unwrap_or_default());
        let epoch = leader.epoch;
        loop {
            let Self { image, .. } = &reading;
            let end = SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() };
            let answer =
                log_fetcher::fetch_as(consumer, &mut leader.connection, epoch, end).await?;
            match answer.next {
                FetchedNext::Diverging => reading.continue_from(Image::default()),
                FetchedNext::Snapshot(id) => {
                    let image = load(&mut leader, id).await.context("the leader's snapshot")?;
                    reading.continue_from(image);
                }
                FetchedNext::Batches(batches) => {
                    if reading.take(answer.high_watermark, &batches)? {
                        // An unfinished metadata transaction is left out.
                        let image = reading.image.visible().clone();
                        return Ok(ClusterState { cluster_id, epoch, image });
                    }
                }
            }
        }
    }

    fn continue_from(&mut self, image: Image) {
        self.image = image;
        if let Some(observer) = &mut self.observer {
            observer.reset();
        }
    }

    /// Applies those of these batches that are committed. Returns whether the state is complete.
    fn take(&mut self, high_watermark: Offset, batches: &[Batch]) -> Result<bool> {
        let before = self.image.end_offset();
        for batch in batches.iter().take_while(|it| it.next_offset() <= high_watermark) {
            let observed = self.observer.as_mut().map(|it| (it, self.image.clone()));
            let applied = self.image.apply_batch(batch, &[]);
            applied.with_context(|| format!("the batch at {}", batch.base_offset()))?;
            if let Some((observer, before)) = observed {
                observer.observe(&before, &self.image);
            }
        }
        let end = self.image.end_offset();
        if high_watermark >= 0 && end >= *self.until.get_or_insert(high_watermark) {
            return Ok(true);
        }
        self.silent = if end > before { 0 } else { self.silent + 1 };
        if self.silent >= SILENT_MAX {
            // A new leader answers like this, and one whose log lacks the state that was read so far.
            ensure!(end > 0, "it returned no high watermark");
            self.silent = 0;
            self.continue_from(Image::default());
        }
        Ok(false)
    }
}

/// Reads a snapshot of the leader. It is kept in memory only, because it holds secrets.
async fn load(leader: &mut LeaderConnection, id: SnapshotId) -> Result<Image> {
    let mut file = File::from(memfd_create("snapshot", MemfdFlags::CLOEXEC)?);
    log_fetcher::download(&mut leader.connection, leader.epoch, id, &mut file).await?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    snapshot_file::load(Path::new(&path), id, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{FeatureLevelRecord, Record};

    #[test]
    fn only_what_is_committed_counts() {
        let batch = |offset| {
            let level =
                FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 25 };
            Batch::build(offset, 1, 0, 25, &[Record::from(level)]).expect("a batch")
        };
        let begin = || ClusterStateReader {
            observer: None,
            image: Image::default(),
            until: None,
            silent: 0,
        };
        let mut reading = begin();
        assert!(reading.take(1, &[batch(0), batch(1)]).expect("valid"));
        assert_eq!(reading.image.end_offset(), 1);
        // A new leader sends records before it knows the high watermark.
        let mut reading = begin();
        assert!(!reading.take(-1, &[batch(0)]).expect("valid"));
        assert!(!reading.take(2, &[batch(0)]).expect("valid"));
        assert!(reading.take(3, &[batch(1), batch(2)]).expect("valid"));
        // A leader that has nothing after the known state has a different log.
        assert!(!reading.take(-1, &[]).expect("valid") && !reading.take(-1, &[]).expect("valid"));
        assert!(!reading.take(-1, &[]).expect("valid"));
        assert_eq!(reading.image.end_offset(), 0);
        let silent = (0..SILENT_MAX).map(|_| reading.take(-1, &[])).find_map(Result::err);
        assert!(silent.is_some());
    }
}
