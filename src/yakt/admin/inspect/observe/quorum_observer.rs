//! Keeps the state of a quorum current, and publishes it with the leader's description of the quorum.

use std::time::Duration;

use anyhow::{Context, Error, Result};
use tokio::time::{Instant, sleep};

use super::observer_directory::ObserverDirectory;
use super::observer_publisher::{LOADING, ObserverPublisher};
use crate::admin::migration::checks::check_observed_cluster;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::error_code::ErrorResponse;
use crate::client::followed_state::FollowedState;
use crate::client::kafka_client::HostAndPort;
use crate::client::leader_search::ELECTION_WAIT;
use crate::client::log_fetcher::LeaderConnection;
use crate::client::quorum_description::{QuorumDescription, describe_quorum};
use crate::client::quorum_follower::{CannotFollow, FollowedLog, QuorumFollower, cannot_apply};
use crate::feed::metadata_log::MetadataLog;
use crate::feed::snapshot_file::SnapshotId;
use yakt_core::base::files::create_anonymous_file;
use yakt_core::base::ids::Millis;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// Interval at which the leader is asked for its high watermark and the positions of the replicas.
const DESCRIBE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the checks for a migration, which can read all topics.
const MIGRATION_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of the log lines about the progress of loading.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the log into an image, and publishes it.
pub(crate) struct QuorumObserver {
    follower: QuorumFollower,
    log: PublishedLog,
}

struct PublishedLog {
    state: FollowedState,
    directory: Option<ObserverDirectory>,
    publisher: ObserverPublisher,
    /// What the last Fetch has applied.
    new_batches: Vec<Batch>,
    /// A description whose high watermark the image has not reached yet, with the time of its request.
    pending_description: Option<(QuorumDescription, Millis)>,
    /// Whether a failure was logged since the last confirmation.
    has_warned: bool,
    has_stopped: bool,
    next_description: Instant,
    next_migration_check: Instant,
    next_progress: Instant,
}

impl QuorumObserver {
    /// Continues after this image, and stores nothing.
    pub(crate) fn in_memory(controllers: &BootstrapControllers, image: Image) -> Self {
        let now = Instant::now();
        let metadata_log = MetadataLog::without_records(image.end_offset(), []);
        let log = PublishedLog {
            publisher: ObserverPublisher::new(&image, metadata_log),
            state: FollowedState { image, ..FollowedState::default() },
            directory: None,
            new_batches: Vec::new(),
            pending_description: None,
            has_warned: false,
            has_stopped: false,
            next_description: now,
            next_migration_check: now,
            next_progress: now + PROGRESS_INTERVAL,
        };
        Self { follower: QuorumFollower::new(controllers), log }
    }

    /// Continues after the log in this directory, and appends to it. Blocks.
    pub(crate) fn with_directory(
        controllers: &BootstrapControllers,
        directory: ObserverDirectory,
    ) -> Result<Self> {
        let (state, gap) = (directory.last_state()?, directory.gap());
        let Self { mut follower, log } = Self::in_memory(controllers, state.image.clone());
        follower.cluster_id = directory.cluster_id().map(str::to_owned);
        let log = PublishedLog { state, directory: Some(directory), ..log };
        log.publisher.edit_report(|report| report.gap = gap);
        log.publish_commit();
        Ok(Self { follower, log })
    }

    pub(crate) fn publisher(&self) -> &ObserverPublisher {
        &self.log.publisher
    }

    /// The state after all batches that were returned.
    pub(crate) fn image(&self) -> &Image {
        &self.log.state.image
    }

    /// Whether the last error is one that no repetition can end.
    pub(crate) fn has_stopped(&self) -> bool {
        self.log.has_stopped
    }

    /// Returns when the leader has confirmed the state. Fails if no leader answers for some seconds.
    pub(crate) async fn catch_up(&mut self) -> Result<()> {
        while !self.log.publisher.current_state().quorum.active {
            self.next_batches(Some(ELECTION_WAIT)).await?;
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
        self.follower.fetch(&mut self.log, time_limit).await?;
        self.log.confirm_if_caught_up();
        Ok(std::mem::take(&mut self.log.new_batches))
    }
}

impl FollowedLog for PublishedLog {
    fn end(&self) -> SnapshotId {
        self.state.end()
    }

    async fn prepare(&mut self, leader: &mut LeaderConnection, is_new: bool) -> Result<()> {
        if is_new {
            (self.pending_description, self.next_description) = (None, Instant::now());
            self.publisher.mark_stale(LOADING.to_owned());
        }
        if self.pending_description.is_none() && Instant::now() >= self.next_description {
            self.next_description = Instant::now() + DESCRIBE_INTERVAL;
            let requested_at = self.publisher.clock().now();
            let description = describe_quorum(&mut leader.connection).await?;
            let description = description.context("it does not lead")?;
            // A new leader does not know its high watermark yet.
            self.pending_description =
                (description.high_watermark >= 0).then_some((description, requested_at));
        }
        Ok(())
    }

    fn append(&mut self, batches: Vec<Batch>) -> Result<()> {
        self.new_batches = self.apply_batches(batches)?;
        Ok(())
    }

    /// Without a directory the snapshot is only in memory, because it holds secrets.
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
        let state = tokio::select! {
            biased;
            () = log_progress => unreachable!("it has no end"),
            state = FollowedState::download(leader, id, (&mut file, &path)) => state?,
        };
        if let Some(directory) = &mut self.directory {
            file.sync_all()?;
            directory.continue_after_download(id).await?;
            self.publisher.edit_report(|report| report.gap = directory.gap());
        }
        self.state = state;
        self.publish_commit();
        Ok(())
    }

    fn on_divergence(&mut self) -> Result<()> {
        let reason = "the controllers lack records that were committed, so they were restored or belong to another \
                      cluster. Begin a new history in another directory";
        Err(CannotFollow(self.state.image.end_offset(), reason.to_owned()).into())
    }

    fn should_repeat(&mut self, error: &Error) -> bool {
        let reason = format!("{error:#}");
        // After a confirmation, the cause of a refusal is a change that may be taken back.
        let is_refused =
            self.publisher.report().confirmed_at.is_none() && ErrorResponse::is_permanent(error);
        self.has_stopped = is_refused || error.is::<CannotFollow>();
        if !self.has_stopped && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!("cannot follow the metadata log, and trying again: {reason}");
        }
        self.publisher.mark_stale(reason);
        !self.has_stopped
    }

    /// The addresses of the voters. A controller may have several listeners: the one with a given
    /// port counts, or else the first.
    fn other_servers(&self, given: &[HostAndPort]) -> Vec<HostAndPort> {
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
        let is_given = |port: u16| given.iter().any(|server| server.1 == port);
        let given_listener = nodes.iter().flatten().find(|listener| is_given(listener.2));
        let mut servers = Vec::new();
        for listeners in &nodes {
            let listener = listeners
                .iter()
                .find(|listener| given_listener.is_none_or(|it| it.0 == listener.0));
            let server = listener.map(|(_, host, port)| ((*host).to_owned(), *port));
            servers.extend(server.filter(|server| !server.0.is_empty()));
        }
        servers
    }
}

impl PublishedLog {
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
            self.has_warned = false;
            tracing::info!(
                "up to date at offset {end}: controller {leader} leads in epoch {epoch}"
            );
        }
    }
}
