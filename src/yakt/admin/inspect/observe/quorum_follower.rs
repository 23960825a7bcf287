//! Follows the committed metadata log of a quorum, across its elections.
//!
//! It sends Fetch, FetchSnapshot and DescribeQuorum, without a replica id. So the leader keeps nothing about it, and it
//! acknowledges no record. The leader also sends records that are not committed; they are fetched again later.

use std::io::Seek;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow};
use kafka_protocol::error::ResponseError;
use tokio::time::{Instant, sleep};

use super::observed_state::ObservedState;
use super::observer_directory::ObserverDirectory;
use super::observer_publisher::{LOADING, ObserverPublisher};
use crate::admin::migration::checks::check_observed_cluster;
use crate::client::awaited_responses::AwaitedResponse;
use crate::client::kafka_client::BootstrapControllers;
use crate::client::log_fetcher::{self, FetchedNext, LeaderConnection};
use crate::client::quorum_description::{HostAndPort, QuorumDescription, describe_quorum};
use crate::feed::metadata_log::MetadataLog;
use crate::feed::snapshot_file::SnapshotId;
use crate::security::ConnectionSecurity;
use yakt_core::base::files::create_anonymous_file;
use yakt_core::base::ids::{Millis, Offset};
use yakt_core::image::{ApplyError, Image};
use yakt_core::records::batch::Batch;

/// Longest wait of a command for a leader, from the first failure.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure grows by this much each time, up to the maximum.
const BACKOFF_STEP: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Pause before records that were not committed are fetched again. The leader would send them at once.
const COMMIT_WAIT: Duration = Duration::from_millis(20);
/// Interval at which the leader is asked for its high watermark and the positions of the replicas.
const DESCRIBE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the checks for a migration, which can read all topics.
const MIGRATION_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of the log lines about the progress of loading.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Controllers answer, and none of them names a leader.
#[derive(Debug, thiserror::Error)]
#[error("no controller is active")]
pub(super) struct NoLeader;

/// An error that no repetition can end.
#[derive(Debug, thiserror::Error)]
#[error("following has stopped at offset {0}: {1}")]
struct CannotFollow(Offset, String);

/// Reads the log into an image, and publishes it.
pub(crate) struct QuorumFollower {
    security: ConnectionSecurity,
    /// The addresses that the user has given.
    servers: Vec<HostAndPort>,
    state: ObservedState,
    directory: Option<ObserverDirectory>,
    publisher: ObserverPublisher,
    leader: Option<LeaderConnection>,
    /// A description whose high watermark the image has not reached yet, with the time of its request.
    pending_description: Option<(QuorumDescription, Millis)>,
    /// Failures since the last confirmation.
    failure_count: u32,
    has_stopped: bool,
    next_description: Instant,
    next_migration_check: Instant,
    next_progress: Instant,
}

impl QuorumFollower {
    /// Continues after this image, and stores nothing.
    pub(crate) fn in_memory(controllers: &BootstrapControllers, image: Image) -> Self {
        let now = Instant::now();
        let log = MetadataLog::without_records(image.end_offset(), []);
        Self {
            security: controllers.security.clone(),
            servers: controllers.servers.clone(),
            publisher: ObserverPublisher::new(&image, log),
            state: ObservedState { image, ..ObservedState::default() },
            directory: None,
            leader: None,
            pending_description: None,
            failure_count: 0,
            has_stopped: false,
            next_description: now,
            next_migration_check: now,
            next_progress: now + PROGRESS_INTERVAL,
        }
    }

    /// Continues after the log in this directory, and appends to it. Blocks.
    pub(crate) fn with_directory(
        controllers: &BootstrapControllers,
        directory: ObserverDirectory,
    ) -> Result<Self> {
        let (state, gap) = (directory.last_state()?, directory.gap());
        let without_directory = Self::in_memory(controllers, state.image.clone());
        let follower = Self { state, directory: Some(directory), ..without_directory };
        follower.publisher.edit_report(|report| report.gap = gap);
        follower.publish_commit();
        Ok(follower)
    }

    pub(crate) fn publisher(&self) -> &ObserverPublisher {
        &self.publisher
    }

    /// The state after all batches that were returned.
    pub(crate) fn image(&self) -> &Image {
        &self.state.image
    }

    /// Whether the last error is one that no repetition can end.
    pub(crate) fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Returns when the leader has confirmed the state. Fails if no leader answers for some seconds.
    pub(crate) async fn catch_up(&mut self) -> Result<()> {
        while !self.publisher.current_state().quorum.active {
            self.next_batches(Some(LEADER_TIMEOUT)).await?;
        }
        Ok(())
    }

    /// Follows until an error that no repetition can end.
    pub(crate) async fn follow(&mut self) -> Error {
        loop {
            if let Err(error) = self.next_batches(None).await {
                return error;
            }
        }
    }

    /// Fetches once, and returns the batches that it has applied. After a snapshot there are none, although the image has
    /// changed. Failures are repeated for `time_limit`.
    pub(crate) async fn next_batches(
        &mut self,
        time_limit: Option<Duration>,
    ) -> Result<Vec<Batch>> {
        let (mut first_failure, mut pending) = (None, None);
        loop {
            let error = match Box::pin(self.fetch_once()).await {
                Ok(batches) => return Ok(batches),
                Err(error) => error,
            };
            let reason = format!("{error:#}");
            // After a confirmation, the cause of a refusal is a change that may be taken back.
            let is_refused = self.publisher.report().confirmed_at.is_none()
                && [
                    ResponseError::ClusterAuthorizationFailed,
                    ResponseError::InconsistentClusterId,
                ]
                .iter()
                .any(|code| reason.contains(&format!("{code:?}")));
            self.publisher.mark_stale(reason.clone());
            let failing_time = first_failure.get_or_insert_with(Instant::now).elapsed();
            self.has_stopped = is_refused || error.is::<CannotFollow>();
            if self.has_stopped || time_limit.is_some_and(|limit| failing_time >= limit) {
                return Err(error);
            }
            if self.failure_count == 0 {
                tracing::warn!("cannot follow the metadata log, and trying again: {reason}");
            }
            pending.get_or_insert_with(AwaitedResponse::begin_for_leader);
            self.failure_count = self.failure_count.saturating_add(1);
            sleep(BACKOFF_STEP.saturating_mul(self.failure_count).min(BACKOFF_MAX)).await;
        }
    }

    /// After an error, or if the future is dropped, the next call connects again.
    async fn fetch_once(&mut self) -> Result<Vec<Batch>> {
        let mut leader = match self.leader.take() {
            Some(leader) => leader,
            None => self.connect().await?,
        };
        if self.pending_description.is_none() && Instant::now() >= self.next_description {
            self.next_description = Instant::now() + DESCRIBE_INTERVAL;
            let requested_at = self.publisher.clock().now();
            let description = describe_quorum(&mut leader.connection).await?;
            // A new leader does not know its high watermark yet.
            self.pending_description =
                (description.high_watermark >= 0).then_some((description, requested_at));
        }
        let end = SnapshotId {
            epoch: self.state.image.last_epoch(),
            end_offset: self.state.image.end_offset(),
        };
        let cluster_id = self.directory.as_ref().and_then(ObserverDirectory::cluster_id);
        let response = log_fetcher::fetch_from_cluster(cluster_id, &mut leader, end).await?;
        let batches = match response.outcome {
            FetchedNext::Batches(mut batches) => {
                let has_records = !batches.is_empty();
                batches.retain(|batch| batch.next_offset() <= response.high_watermark);
                if has_records && batches.is_empty() {
                    sleep(COMMIT_WAIT).await;
                }
                self.apply_batches(batches)?
            }
            FetchedNext::Snapshot(id) if id.end_offset > end.end_offset => {
                self.load_snapshot(&mut leader, id).await?;
                Vec::new()
            }
            // Only committed records were applied, and each later leader of the same log has those.
            FetchedNext::Snapshot(_) | FetchedNext::Diverging => {
                let reason = "the controllers lack records that were committed, so they were restored or belong to \
                              another cluster. Begin a new history in another directory";
                return Err(CannotFollow(end.end_offset, reason.to_owned()).into());
            }
        };
        self.confirm_if_caught_up();
        self.leader = Some(leader);
        Ok(batches)
    }

    async fn connect(&mut self) -> Result<LeaderConnection> {
        (self.pending_description, self.next_description) = (None, Instant::now());
        // Certificates may have been replaced since the last connection. Unreadable ones leave the old ones in use.
        self.security.refresh();
        let mut servers = self.known_servers();
        let first_index = self.failure_count as usize % servers.len().max(1);
        servers.rotate_left(first_index);
        let leader = LeaderConnection::connect_to_leader(&self.security, &servers).await?;
        let leader = leader.ok_or(NoLeader)?;
        self.publisher.mark_stale(LOADING.to_owned());
        Ok(leader)
    }

    /// The given addresses, and those of the other voters. A controller may have several listeners: the one with a given
    /// port counts, or else the first.
    fn known_servers(&self) -> Vec<HostAndPort> {
        let state = self.publisher.current_state();
        let voters = &state.quorum.voters;
        let mut nodes: Vec<Vec<(&str, &str, u16)>> = Vec::new();
        for voter in voters.iter() {
            nodes.push(voter.endpoints.iter().map(|e| (&*e.name, &*e.host, e.port)).collect());
        }
        // The log of a static quorum does not name its voters.
        for node in self
            .state
            .image
            .controllers()
            .filter(|node| voters.is_empty() || state.quorum.is_voter(node.id))
        {
            nodes.push(node.end_points.iter().map(|e| (&*e.name, &*e.host, e.port)).collect());
        }
        let is_given = |port: u16| self.servers.iter().any(|server| server.1 == port);
        let given_listener = nodes.iter().flatten().find(|listener| is_given(listener.2));
        let mut servers = self.servers.clone();
        for listeners in &nodes {
            let listener = listeners
                .iter()
                .find(|listener| given_listener.is_none_or(|given| given.0 == listener.0));
            let server = listener.map(|(_, host, port)| ((*host).to_owned(), *port));
            servers
                .extend(server.filter(|server| !server.0.is_empty() && !servers.contains(server)));
        }
        servers
    }

    /// Applies and stores the batches before the first one that cannot be applied. If that is the first, it fails.
    fn apply_batches(&mut self, mut batches: Vec<Batch>) -> Result<Vec<Batch>> {
        if batches.is_empty() {
            return Ok(batches);
        }
        let mut state = self.state.clone();
        for (index, batch) in batches.iter().enumerate() {
            if let Err(error) = state.apply_batch(batch) {
                if index == 0 {
                    return Err(cannot_apply(self.state.image.end_offset(), &error));
                }
                batches.truncate(index);
                return self.apply_batches(batches);
            }
        }
        if let Some(directory) = &mut self.directory {
            directory.append(&batches, &state, self.publisher.clock().now())?;
        }
        self.state = state;
        self.publish_commit();
        Ok(batches)
    }

    /// Replaces the state by a snapshot of the leader. Without a directory it is only in memory, because it holds secrets.
    async fn load_snapshot(&mut self, leader: &mut LeaderConnection, id: SnapshotId) -> Result<()> {
        let (mut file, path) = match &self.directory {
            Some(directory) => directory.create_download()?,
            None => create_anonymous_file()?,
        };
        let same_file = file.try_clone()?;
        let log_progress = async {
            loop {
                let megabytes = same_file.metadata().map_or(0, |file| file.len() / 1_000_000);
                tracing::info!("loading the snapshot at offset {}: {megabytes} MB", id.end_offset);
                sleep(PROGRESS_INTERVAL).await;
            }
        };
        let download =
            log_fetcher::download_snapshot(&mut leader.connection, leader.epoch, id, &mut file);
        tokio::select! {
            biased;
            () = log_progress => {}
            result = download => result.context("the leader's snapshot")?,
        }
        file.rewind()?;
        tracing::info!("reading the records of the snapshot");
        let state = ObservedState::load(&path, id).map_err(|error| {
            if error.is::<ApplyError>() {
                cannot_apply(self.state.image.end_offset(), &error)
            } else {
                error
            }
        })?;
        if let Some(directory) = &mut self.directory {
            file.sync_all()?;
            directory.continue_after_download(id).await?;
            self.publisher.edit_report(|report| report.gap = directory.gap());
        }
        self.state = state;
        self.publish_commit();
        Ok(())
    }

    fn publish_commit(&self) {
        let log = match &self.directory {
            Some(directory) => directory.metadata_log(),
            None => MetadataLog::without_records(self.state.image.end_offset(), []),
        };
        self.publisher.publish_commit(&self.state.image, log);
    }

    fn confirm_if_caught_up(&mut self) {
        let (end, now) = (self.state.image.end_offset(), Instant::now());
        let was_current = self.publisher.current_state().quorum.active;
        let Some((description, requested_at)) = self.pending_description.take() else { return };
        if end < description.high_watermark {
            if !was_current && now >= self.next_progress {
                self.next_progress = now + PROGRESS_INTERVAL;
                tracing::info!("loading the log: offset {end} of {}", description.high_watermark);
            }
            self.pending_description = Some((description, requested_at));
            return;
        }
        if now >= self.next_migration_check || !was_current {
            self.next_migration_check = now + MIGRATION_CHECK_INTERVAL;
            let findings = check_observed_cluster(
                self.state.image.visible(),
                self.state.zookeeper_state,
                &description,
            );
            self.publisher.edit_report(|report| {
                report.migration_obstacles = findings.obstacles;
                report.migration_warnings = findings.warnings;
            });
        }
        let (leader, epoch) = (description.leader.0, description.epoch);
        let leading_ms = description.leader_time.max(self.state.image.last_time())
            - self.state.epoch_start_time.unwrap_or_default();
        if self.publisher.confirm(description, requested_at, leading_ms) && !was_current {
            self.failure_count = 0;
            tracing::info!(
                "up to date at offset {end}: controller {leader} leads in epoch {epoch}"
            );
        }
    }
}

fn cannot_apply(offset: Offset, error: &Error) -> Error {
    let reason = format!(
        "{error:#}. The cluster may use records that are newer than this release of YAKt: upgrade YAKt"
    );
    anyhow!(CannotFollow(offset, reason))
}
