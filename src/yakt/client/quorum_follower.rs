//! Follows the committed metadata log of a running quorum, across its elections. Commands and `yakt observe` use it.
//!
//! It sends Fetch and FetchSnapshot as a consumer. So the leader keeps nothing about it, and it acknowledges no record.
//! Apache's leader also sends records that are not committed; they are fetched again later.

use std::time::Duration;

use anyhow::{Error, Result, anyhow, ensure};
use tokio::time::{Instant, sleep};

use super::awaited_responses::AwaitedResponse;
use super::bootstrap_controllers::BootstrapControllers;
use super::kafka_client::HostAndPort;
use super::leader_search::ELECTION_WAIT;
use super::log_fetcher::{self, FetchedNext, LeaderConnection};
use crate::feed::snapshot_file::SnapshotId;
use yakt_core::base::ids::{BrokerId, NO_BROKER, Offset};
use yakt_core::records::batch::Batch;

/// The pause after a failure grows by this much each time, up to the maximum.
const BACKOFF_STEP: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Pause before records that were not committed are fetched again. The leader would send them at once.
const COMMIT_WAIT: Duration = Duration::from_millis(20);
/// A leader that sends neither records nor a high watermark for this long does not have the state that was read so far.
const SILENT_LOG_TIME: Duration = Duration::from_millis(300);

/// An error that no repetition can end.
#[derive(Debug, thiserror::Error)]
#[error("following has stopped at offset {0}: {1}")]
pub(crate) struct CannotFollow(pub(crate) Offset, pub(crate) String);

/// Where a follower puts what it fetches.
pub(crate) trait FollowedLog {
    /// The end of what it has.
    fn end(&self) -> SnapshotId;
    /// Asks the leader what it needs to know before a Fetch.
    async fn prepare(&mut self, leader: &mut LeaderConnection, is_new: bool) -> Result<()>;
    /// Takes the next committed batches. There may be none.
    fn append(&mut self, batches: Vec<Batch>) -> Result<()>;
    /// Replaces its state by this snapshot of the leader, which is after its end.
    async fn load_snapshot(&mut self, leader: &mut LeaderConnection, id: SnapshotId) -> Result<()>;
    /// The leader lacks records that it has. It begins again, or fails.
    fn on_divergence(&mut self) -> Result<()>;
    /// Notes a failed Fetch, and returns whether to repeat it.
    fn should_repeat(&mut self, error: &Error) -> bool;
    /// The addresses of other controllers than these.
    fn other_servers(&self, _given: &[HostAndPort]) -> Vec<HostAndPort> {
        Vec::new()
    }
}

pub(crate) struct QuorumFollower {
    controllers: BootstrapControllers,
    /// The replica id of its requests, which is negative.
    pub(crate) consumer: BrokerId,
    /// If it is set, a leader of another cluster refuses the requests.
    pub(crate) cluster_id: Option<String>,
    leader: Option<LeaderConnection>,
}

impl QuorumFollower {
    pub(crate) fn new(controllers: &BootstrapControllers) -> Self {
        Self {
            controllers: controllers.clone(),
            consumer: NO_BROKER,
            cluster_id: None,
            leader: None,
        }
    }

    /// Fetches until the log has all that was committed at the call, and returns the connection to the leader.
    pub(crate) async fn catch_up(
        &mut self,
        log: &mut impl FollowedLog,
    ) -> Result<LeaderConnection> {
        let (mut target, mut changed_at, mut has_begun_again) =
            (Offset::MAX, Instant::now(), false);
        loop {
            let end_before = log.end();
            // A busy leader never has nothing new, so its first high watermark is the goal.
            target = target.min(self.fetch(log, Some(ELECTION_WAIT)).await?.unwrap_or(target));
            if log.end().end_offset >= target {
                return Ok(self.leader.take().expect("a successful Fetch keeps its connection"));
            } else if log.end() != end_before {
                changed_at = Instant::now();
            } else if !has_begun_again && changed_at.elapsed() >= SILENT_LOG_TIME {
                // A new leader answers like this too, and then the records are only read twice.
                has_begun_again = true;
                log.on_divergence()?;
            }
            ensure!(changed_at.elapsed() < ELECTION_WAIT, "the leader returns no high watermark");
        }
    }

    /// Fetches once, and repeats failures for `time_limit`. Returns the high watermark, if the response has records and the
    /// leader knows it.
    pub(crate) async fn fetch(
        &mut self,
        log: &mut impl FollowedLog,
        time_limit: Option<Duration>,
    ) -> Result<Option<Offset>> {
        let (mut first_failure, mut pending, mut backoff) = (None, None, Duration::ZERO);
        loop {
            let error = match Box::pin(self.fetch_once(log)).await {
                Ok(high_watermark) => return Ok(high_watermark),
                Err(error) => error,
            };
            let failing_time = first_failure.get_or_insert_with(Instant::now).elapsed();
            if !log.should_repeat(&error) || time_limit.is_some_and(|limit| failing_time >= limit) {
                return Err(error);
            }
            pending.get_or_insert_with(AwaitedResponse::begin_for_leader);
            backoff = (backoff + BACKOFF_STEP).min(BACKOFF_MAX);
            sleep(backoff).await;
        }
    }

    /// After an error, or if the future is dropped, the next call connects again.
    async fn fetch_once(&mut self, log: &mut impl FollowedLog) -> Result<Option<Offset>> {
        let (mut leader, is_new) = match self.leader.take() {
            Some(leader) => (leader, false),
            None => (self.connect(log.other_servers(&self.controllers.servers)).await?, true),
        };
        log.prepare(&mut leader, is_new).await?;
        let (end, cluster_id) = (log.end(), self.cluster_id.as_deref());
        let response =
            log_fetcher::fetch_as_consumer(self.consumer, cluster_id, &mut leader, end).await?;
        let mut high_watermark = None;
        match response.outcome {
            FetchedNext::Batches(mut batches) => {
                let has_records = !batches.is_empty();
                batches.retain(|batch| batch.next_offset() <= response.high_watermark);
                if has_records && batches.is_empty() {
                    sleep(COMMIT_WAIT).await;
                }
                log.append(batches)?;
                // A new leader sends -1.
                high_watermark = Some(response.high_watermark).filter(|offset| *offset >= 0);
            }
            FetchedNext::Snapshot(id) if id.end_offset > end.end_offset => {
                log.load_snapshot(&mut leader, id).await?;
            }
            // Only committed records were taken, and each later leader of the same log has those.
            FetchedNext::Snapshot(_) | FetchedNext::Diverging => log.on_divergence()?,
        }
        self.leader = Some(leader);
        Ok(high_watermark)
    }

    async fn connect(&self, other_servers: Vec<HostAndPort>) -> Result<LeaderConnection> {
        // Certificates may have been replaced since the last connection. Unreadable ones leave the old ones in use.
        self.controllers.security.refresh();
        let mut controllers = self.controllers.clone();
        controllers.servers.extend(other_servers);
        LeaderConnection::find(&controllers, Duration::ZERO).await
    }
}

/// The error for records at this offset that cannot be applied.
pub(crate) fn cannot_apply(offset: Offset, error: &Error) -> Error {
    let reason = format!(
        "{error:#}. The cluster may use records that are newer than this release of YAKt: upgrade YAKt"
    );
    anyhow!(CannotFollow(offset, reason))
}
