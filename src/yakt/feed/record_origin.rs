//! The origins of the records of a batch. The log stores them with the batch, for the audit trail.

use std::sync::Arc;

use yakt_core::base::ids::{ApiKey, BrokerId};
use yakt_core::records::batch::Batch;

/// The origin of some records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordOrigin {
    /// For example `User:ANONYMOUS`.
    pub principal: Arc<str>,
    /// The client id of the request header; empty if none.
    pub client_id: Arc<str>,
    /// The client's address; empty if the format of the log entry does not contain it.
    pub host: Arc<str>,
    /// The API or interface of the request.
    pub source: ChangeSource,
}

/// The API, interface or task that caused records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeSource {
    /// A request of this Kafka API.
    Kafka(ApiKey),
    /// A request of a Kafka API that only a newer release knows.
    Newer(i16),
    /// A request over HTTP.
    Http,
    /// A `yakt` command, for changes that no Kafka request can express.
    Command,
    /// The controller's own work, without a request.
    BackgroundTask(BackgroundTask),
}

/// The controller's own tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundTask {
    /// The format of the log entry does not contain it.
    Unknown,
    /// The first records of a term: the voters, and the bootstrap records of an empty log.
    Term,
    /// Fencing of a broker whose session expired.
    SilentBroker,
    /// Fencing of a broker whose process has ended without a controlled shutdown.
    CrashedBroker,
    /// Elections for partitions without a leader.
    Leaderless,
    /// Elections of preferred leaders.
    PreferredLeaders,
    /// Unclean elections, where the topic allows them.
    UncleanElection,
    /// Removal of expired delegation tokens.
    ExpiredTokens,
    /// Replicas that internal topics could not have when they were created.
    InternalTopics,
    /// Moves of a decommission or a rebalance, and their throttles.
    PartitionMoves,
    /// Elections that move leadership off demoted brokers, and back.
    Demotion,
    /// A NoOp record, after nothing was written for some time.
    Idle,
}

impl RecordOrigin {
    /// The origin of records that the controller writes without a request.
    pub(crate) fn background_task(task: BackgroundTask) -> Self {
        let empty_text = Arc::<str>::default;
        Self {
            principal: empty_text(),
            client_id: empty_text(),
            host: empty_text(),
            source: ChangeSource::BackgroundTask(task),
        }
    }
}

/// A batch of the log with its origins and sessionless brokers.
#[derive(Clone, Debug)]
pub struct LoggedBatch {
    /// The records.
    pub batch: Batch,
    /// Brokers that become sessionless with this batch.
    pub sessionless: Vec<BrokerId>,
    /// The origins of the records in their order, each with the number of its records.
    pub origins: Vec<(u32, RecordOrigin)>,
}

/// A batch without origins.
impl From<Batch> for LoggedBatch {
    fn from(batch: Batch) -> Self {
        Self { batch, sessionless: Vec::new(), origins: Vec::new() }
    }
}
