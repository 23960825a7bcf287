//! Copies of a cluster's metadata log that can be read to their end, from YAKt's controllers, Apache's controllers,
//! brokers or backups; and how they compare.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use super::kafka_metadata_dir::KafkaMetadataDir;
use super::kafka_quorum_copies;
use crate::feed::PublishedState;
use crate::feed::metadata_log::MetadataLog;
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::SnapshotId;
use crate::format::directory_locks::LockedDirectory;
use crate::format::meta_properties;
use crate::format::meta_properties::MetaProperties;
use crate::quorum::{self, OfflineLog, Quorum, ReplayFallback};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::{BrokerId, Epoch, TopicId, Voter, listed};
use yakt_core::image::Image;
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

/// A copy of the metadata log that can be read to its end.
pub(crate) struct LogCopy {
    /// Its directory.
    pub directory: PathBuf,
    /// The node that it belongs to.
    pub owner: MetaProperties,
    /// The epoch of the last batch, and the offset behind it.
    pub end: SnapshotId,
    /// The latest epoch that its owner knows.
    pub epoch: Epoch,
    /// Why its owner would refuse to start on it, if it would.
    pub flaw: Option<String>,
    log: CopiedLog,
}

/// The batches of a log, one after another.
type CopiedBatches<'a> = Box<dyn Iterator<Item = Result<LoggedBatch>> + 'a>;

enum CopiedLog {
    Yakt { offline_log: Box<OfflineLog>, _lock: LockedDirectory },
    Kafka { copy: Box<KafkaMetadataDir>, image: Box<Image>, tail: MetadataLog },
}

/// A topic, or partitions of it, that one copy has and another one lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MissingTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub topic_id: TopicId,
    /// Number of missing partitions.
    pub partitions: usize,
}

impl LogCopy {
    /// Reads a metadata directory. Its controller must not run; a broker may.
    pub(crate) async fn read(
        settings: &Settings,
        directory: &Path,
    ) -> Result<Self, UnreadableCopy> {
        Self::read_with(settings, directory, false).await
    }

    /// Works like `read`. With `may_fall_back`, a controller's log that cannot be applied is read as far as possible: see
    /// [`Self::fallback`].
    pub(crate) async fn read_with(
        settings: &Settings,
        directory: &Path,
        may_fall_back: bool,
    ) -> Result<Self, UnreadableCopy> {
        let path = directory.display();
        if !Quorum::has_log(directory) {
            return Self::read_kafka_copy(directory);
        }
        let lock = LockedDirectory::take(directory).map_err(UnreadableCopy::InUse)?;
        let read_future = async {
            let owner = MetaProperties::read(directory)?;
            let owner =
                owner.with_context(|| format!("{path} has no {}", meta_properties::FILE))?;
            let clock = Arc::new(SystemClock::new());
            let offline_log =
                OfflineLog::read_with(directory, settings.log_format, clock, may_fall_back).await;
            anyhow::Ok((owner, offline_log.with_context(|| path.to_string())?))
        };
        let (owner, offline_log) = read_future.await.map_err(UnreadableCopy::Damaged)?;
        Ok(Self {
            directory: directory.to_owned(),
            owner,
            end: offline_log.end,
            epoch: offline_log.epoch,
            flaw: offline_log.startup_error.clone(),
            log: CopiedLog::Yakt { offline_log: Box::new(offline_log), _lock: lock },
        })
    }

    fn read_kafka_copy(directory: &Path) -> Result<Self, UnreadableCopy> {
        let read_result = KafkaMetadataDir::read(directory)
            .and_then(|copy| Ok((copy.image()?, copy)))
            .with_context(|| directory.display().to_string());
        let (image, copy) = read_result.map_err(UnreadableCopy::Damaged)?;
        let tail =
            MetadataLog::without_records(copy.end.end_offset, copy.log.epochs().iter().copied());
        let log_copy = Self {
            directory: directory.to_owned(),
            owner: copy.owner.clone(),
            end: copy.end,
            epoch: copy.quorum_state.epoch.max(copy.end.epoch),
            flaw: None,
            log: CopiedLog::Kafka { copy: Box::new(copy), image: Box::new(image), tail },
        };
        match &log_copy.log {
            CopiedLog::Kafka { copy, .. } if copy.unused.is_none() && !log_copy.is_brokers() => {
                let path = directory.display();
                let error =
                    anyhow::anyhow!("{path}: {} is running: stop it first", log_copy.owner_name());
                Err(UnreadableCopy::InUse(error))
            }
            _ => Ok(log_copy),
        }
    }

    /// The state at the end of the log.
    pub(crate) fn image(&self) -> &Image {
        match &self.log {
            CopiedLog::Yakt { offline_log, .. } => offline_log.image(),
            CopiedLog::Kafka { image, .. } => image,
        }
    }

    /// The voters that the copy names.
    pub(crate) fn voters(&self) -> Vec<Voter> {
        match &self.log {
            CopiedLog::Yakt { offline_log, .. } => offline_log.published().quorum.voters.to_vec(),
            CopiedLog::Kafka { image, .. } => image.features().voters().to_vec(),
        }
    }

    /// The log and the state at its end, if the copy belongs to a YAKt controller.
    pub(crate) fn published(&self) -> Option<&PublishedState> {
        match &self.log {
            CopiedLog::Yakt { offline_log, .. } => Some(offline_log.published()),
            CopiedLog::Kafka { .. } => None,
        }
    }

    /// What was skipped or left out because the log cannot be applied.
    pub(crate) fn fallback(&self) -> Option<&ReplayFallback> {
        match &self.log {
            CopiedLog::Yakt { offline_log, .. } => offline_log.fallback(),
            CopiedLog::Kafka { .. } => None,
        }
    }

    /// Whether it belongs to a broker.
    pub(crate) fn is_brokers(&self) -> bool {
        let id = self.owner.node_id;
        let is_kafka_copy = matches!(self.log, CopiedLog::Kafka { .. });
        is_kafka_copy
            && self.image().broker(id).is_some()
            && !self.voters().iter().any(|voter| voter.id == id)
    }

    /// Its owner, as messages name it.
    pub(crate) fn owner_name(&self) -> String {
        kafka_quorum_copies::describe_owner(&self.owner, self.is_brokers())
    }

    /// Newest first. Of two that end alike, the one of a YAKt controller comes first, because it holds more.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        Reverse((self.end, matches!(self.log, CopiedLog::Yakt { .. })))
    }

    /// What the other copy has and this one lacks. Nothing, if this log contains all of the other one: then
    /// the topics were deleted later.
    pub(crate) fn missing_topics(&self, other_copy: &Self) -> Vec<MissingTopic> {
        let image = self.image();
        let other_image = other_copy.image();
        let tail = match &self.log {
            CopiedLog::Yakt { offline_log, .. } => &offline_log.published().log,
            CopiedLog::Kafka { tail, .. } => tail,
        };
        if tail.holds(other_image.end_offset(), other_image.last_epoch()) {
            return Vec::new();
        }
        let missing_topics = other_image.topics().map(|topic| {
            let known_topic = image.topic(topic.id());
            let is_unknown = |index| {
                known_topic.is_none_or(|known_topic| known_topic.partition(index).is_none())
            };
            let partitions =
                topic.partitions().filter(|partition| is_unknown(partition.index())).count();
            MissingTopic { name: topic.name().to_owned(), topic_id: topic.id(), partitions }
        });
        missing_topics.filter(|topic| topic.partitions > 0).collect()
    }

    /// The state where the log begins, and the batches after it. Blocks.
    pub(crate) fn first_state_and_batches(&self) -> Result<(Image, CopiedBatches<'_>)> {
        let (start_state, mut log): (_, CopiedBatches<'_>) = match &self.log {
            CopiedLog::Yakt { offline_log, .. } => {
                let start_state = offline_log.first_state()?;
                let from = start_state.as_ref().map_or(0, Image::end_offset);
                (start_state, Box::new(offline_log.log(from)))
            }
            CopiedLog::Kafka { copy, .. } => {
                let batches = copy.log.batches().map(|batch| batch.map(LoggedBatch::from));
                (copy.log.first_state()?, Box::new(batches))
            }
        };
        if let Some(start_state) = start_state {
            return Ok((start_state, log));
        }
        // A snapshot needs a metadata.version, and no open transaction.
        let mut image = Image::default();
        while image.features().metadata_version().is_none() || image.open_transaction().is_some() {
            let logged_batch = log.next().context("it holds no committed records")??;
            image.apply_batch(&logged_batch.batch, &logged_batch.sessionless)?;
        }
        Ok((image, log))
    }
}

/// Why a directory has no readable copy.
#[derive(Debug)]
pub(crate) enum UnreadableCopy {
    /// Another process uses it.
    InUse(anyhow::Error),
    /// It cannot be read to its end, or holds no log.
    Damaged(anyhow::Error),
}

impl From<UnreadableCopy> for anyhow::Error {
    fn from(error: UnreadableCopy) -> Self {
        let (UnreadableCopy::InUse(error) | UnreadableCopy::Damaged(error)) = error;
        error
    }
}

/// Those of these voters that run and have a log, as a list for messages.
pub(crate) async fn running_voters(
    settings: &Settings,
    cluster_id: &str,
    voters: &[Voter],
) -> Result<String> {
    let settings = Settings {
        identity: NodeIdentity { cluster_id: cluster_id.to_owned(), ..settings.identity.clone() },
        ..settings.clone()
    };
    let security = ConnectionSecurity::load(&settings)?;
    let running_voters = quorum::voters_with_log(&settings, security, voters).await;
    Ok(listed(running_voters))
}

/// Refuses copies of different clusters, and directories that are named twice.
pub(crate) fn check_same_cluster(copies: &[LogCopy]) -> Result<()> {
    let Some((first_copy, other_copies)) = copies.split_first() else { return Ok(()) };
    for (index, other_copy) in other_copies.iter().enumerate() {
        ensure!(
            other_copy.owner.cluster_id == first_copy.owner.cluster_id,
            "{} belongs to cluster {}, and {} to cluster {}",
            first_copy.directory.display(),
            first_copy.owner.cluster_id,
            other_copy.directory.display(),
            other_copy.owner.cluster_id
        );
        let is_same = |copy: &LogCopy| copy.directory == other_copy.directory;
        ensure!(
            !copies[..=index].iter().any(is_same),
            "{} is named twice",
            other_copy.directory.display()
        );
    }
    Ok(())
}

/// Registered brokers in this image that have no copy among these.
pub(crate) fn brokers_without_copy(image: &Image, copies: &[LogCopy]) -> Vec<BrokerId> {
    let is_seen = |id| copies.iter().any(|copy| copy.owner.node_id == id);
    image.brokers().map(|broker| broker.id).filter(|id| !is_seen(*id)).collect()
}
