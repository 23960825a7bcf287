//! `yakt migrate-in-place`: converts the metadata directory of one voter, together with all others, to YAKt or back to
//! Kafka. `in_place/stages.rs` explains the stages.
//!
//! Every voter converts its own log before it reports, although only one result is used. So a log that cannot be
//! converted, or a full disk, shows while the old controllers can still start.

pub(crate) mod stages;
pub(crate) mod next_step;
pub(crate) mod objection;
pub(crate) mod peer_protocol;
pub(super) mod migration_directory;

use std::path::Path;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::checks::check_migration;
use super::from_kafka::migrate_from_kafka;
use super::to_kafka;
use crate::admin::log_files::kafka_metadata_dir::KafkaMetadataDir;
use crate::admin::log_files::kafka_quorum_copies::KafkaQuorumCopies;
use crate::admin::log_files::log_copies::LogCopy;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::directory_locks::LockedDirectory;
use crate::format::meta_properties::MetaProperties;
use crate::format::{check_owner, kafka_start_guard};
use crate::quorum::{self, Quorum};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use crate::system::sockets::BoundPort;
use migration_directory::{MigrationDirectory, check_is_not_sealed};
use next_step::{MigrationStep, next_step};
use objection::Objection;
use peer_protocol::ReportServer;
use stages::{LogEnd, MigrationStage, MigrationTarget, PeerState, VoterReport};
use yakt_core::base::files::create_directory;
use yakt_core::base::ids::{BrokerId, SKIPPED_EPOCHS, Uuid, listed};
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::rules::brokers::kafka_3_9;
use yakt_core::settings::Settings;

/// Interval between two rounds of requests to the other voters.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Minimum interval between two messages on what this voter waits for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// A majority that gives up waits this long for the other voters, which may be starting. One that comes later, and whose
/// log has no marks, waits as if it were the first one.
const GIVE_UP_DELAY: Duration = Duration::from_secs(10);

/// How a migration in place has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InPlaceOutcome {
    /// The controller of the target may start.
    Migrated,
    /// Marked partitions are not confirmed. The directory is unchanged, and YAKt has to run again.
    GivenUp,
}

/// The migration of this voter.
struct Migration<'a> {
    settings: Arc<Settings>,
    security: ConnectionSecurity,
    directory: MigrationDirectory,
    confirmed_marks: Option<&'a str>,
    on_progress: &'a dyn Fn(&str),
}

/// Returns when a controller may start on the directory of these settings: at once if the directory is converted already.
/// `settings.identity.cluster_id` must be set. `confirmed_marks` is the code of the marked partitions that Kafka may get.
/// `on_progress` gets messages for the operator.
pub(crate) async fn migrate_in_place(
    settings: Settings,
    target: MigrationTarget,
    confirmed_marks: Option<&str>,
    on_progress: &dyn Fn(&str),
) -> Result<InPlaceOutcome> {
    let path = settings.metadata_log_dir.clone();
    check_is_not_sealed(&path, Some(target))?;
    if let Some(meta) = MetaProperties::read(&path)? {
        check_owner(&path, &meta, Some(&settings.identity.cluster_id), settings.node_id)?;
    }
    let security = ConnectionSecurity::load(&settings)?;
    let directory = MigrationDirectory { path, target };
    let migration = Migration {
        settings: Arc::new(settings),
        security,
        directory,
        confirmed_marks,
        on_progress,
    };
    let (name, port) = migration.bind_listener().await?;
    {
        let _lock = LockedDirectory::take(&migration.directory.path)?;
        if migration.finish_file_swap()? {
            return Ok(InPlaceOutcome::Migrated);
        }
        if migration.directory.stage() != MigrationStage::Stopped {
            // The seal is two files.
            migration.directory.block_controller_start()?;
        } else if migration.is_converted()? {
            on_progress(&format!("This controller is migrated to {target} already."));
            migration.directory.remove_leftovers()?;
            return Ok(InPlaceOutcome::Migrated);
        }
    }
    let (report, report_rx) = watch::channel(Box::pin(migration.prepare_conversion()).await?);
    let _lock = LockedDirectory::take(&migration.directory.path)?;
    let server = ReportServer {
        settings: Arc::clone(&migration.settings),
        security: migration.security.at(&name),
        report: report_rx,
        exported: migration.directory.exported_log_path(),
    };
    let server = tokio::spawn(server.serve(port.listen()?));
    let selection = Box::pin(migration.wait_for_selected_log(&report)).await;
    server.abort();
    let outcome = selection?;
    if outcome == InPlaceOutcome::GivenUp {
        migration.directory.remove_leftovers()?;
        on_progress(
            "The migration is given up, and nothing has changed. YAKt has to run again, because marks end only under a leader.",
        );
    } else {
        migration.directory.block_controller_start()?;
        migration.directory.commit_file_swap()?;
        migration.finish_file_swap()?;
    }
    Ok(outcome)
}

impl Migration<'_> {
    /// The name and the port of the controller listener. The port is taken only if no controller runs.
    async fn bind_listener(&self) -> Result<(String, BoundPort)> {
        let settings = &self.settings;
        let id = self.settings.node_id;
        ensure!(
            self.voter_ids().contains(&id.0),
            "node.id={}: a migration in place needs controller.quorum.voters with all controllers",
            id.0
        );
        let name = &settings.controller_endpoint().name;
        ensure!(
            self.security.at(name).sasl.is_none(),
            "listener {name} uses SASL, but a migration in place supports only PLAINTEXT and SSL: use yakt take-over or \
             yakt hand-back"
        );
        let listener = settings.listeners.iter().find(|listener| listener.name == *name);
        let listener = listener.with_context(|| format!("listeners has no {name}"))?;
        let label = format!("port {}", listener.port);
        Ok((name.clone(), BoundPort::take(label, &listener.host, listener.port).await?))
    }

    fn voter_ids(&self) -> Vec<i32> {
        let voters = self.settings.controller_quorum_voters.iter();
        let mut voters: Vec<_> = voters.map(|(id, ..)| id.0).collect();
        voters.sort_unstable();
        voters
    }

    fn has_yakt_log(&self) -> Result<bool> {
        Ok(Quorum::has_log(&self.directory.path) && !quorum::is_empty(&self.settings)?)
    }

    fn has_kafka_log(&self) -> Result<bool> {
        kafka_start_guard::holds_segments(&self.directory.path.join(LOG_DIRECTORY))
    }

    fn is_converted(&self) -> Result<bool> {
        Ok(match self.directory.target {
            MigrationTarget::Yakt => self.has_yakt_log()?,
            MigrationTarget::Kafka => self.has_kafka_log()? && !self.has_yakt_log()?,
        })
    }

    /// Converts this voter's log into the folder for the new contents, and returns its first report.
    async fn prepare_conversion(&self) -> Result<VoterReport> {
        let target = self.directory.target;
        let stage = self.directory.stage();
        let is_first_attempt = !self.directory.has_earlier_attempt();
        let new_dir = self.directory.create_new_folder()?;
        let mut marks_obstacle = None;
        let log = match target {
            _ if stage == MigrationStage::Exported => Ok(None),
            MigrationTarget::Yakt if self.has_kafka_log()? => self.import_kafka_log(&new_dir).await,
            MigrationTarget::Kafka if self.has_yakt_log()? => {
                self.export_yakt_log(&new_dir, &mut marks_obstacle).await
            }
            _ => Ok(None),
        };
        if log.is_err() && stage == MigrationStage::Stopped {
            self.directory.remove_leftovers()?;
        }
        let log = log?;
        let id = self.settings.node_id.0;
        let path = self.directory.path.display();
        let marks_obstacle = marks_obstacle.filter(|_| stage == MigrationStage::Stopped);
        let objection = marks_obstacle.as_ref().map(|_| Objection::of_voter(id, is_first_attempt));
        (self.on_progress)(&match (stage, log, marks_obstacle) {
            (.., Some(obstacle)) => format!("Controller {id} does not migrate: {obstacle}"),
            (MigrationStage::Stopped, Some(LogEnd { epoch, end_offset, .. }), _) => format!(
                "Controller {id} is ready for the migration to {target}: its log ends at offset {end_offset}, epoch \
                 {epoch}. Restart all other controllers with the same command."
            ),
            (MigrationStage::Stopped, None, _) => format!(
                "Warning: {path} has no metadata log. If the other controllers lose theirs at a restart, too, do not \
                 restart them: the cluster's metadata would be lost."
            ),
            _ => format!("Controller {id} continues its migration to {target}."),
        });
        let cluster_id = self.settings.identity.cluster_id.clone();
        let voters = self.voter_ids();
        Ok(VoterReport { cluster_id, node_id: id, voters, target, stage, log, objection })
    }

    /// Writes a YAKt directory from Kafka's log.
    async fn import_kafka_log(&self, new_dir: &Path) -> Result<Option<LogEnd>> {
        let copies = KafkaQuorumCopies::read(slice::from_ref(&self.directory.path))?;
        // It is used only if no voter has a newer one.
        let copies = KafkaQuorumCopies { is_complete: true, ..copies };
        if copies.image.features().metadata_version().is_none() && copies.image.brokers().len() == 0
        {
            return Ok(None);
        }
        self.check_voters(&copies.image, copies.voters())?;
        let findings = check_migration(&copies, &self.settings);
        let obstacles = [findings.running, findings.obstacles].concat();
        ensure!(obstacles.is_empty(), "{}", obstacles.join("; "));
        for warning in findings.warnings.iter().chain(&kafka_3_9::upgrade_warning(&copies.image)) {
            (self.on_progress)(&format!("Warning: {warning}."));
        }
        let log_dirs = vec![new_dir.to_owned()];
        let metadata_log_dir = new_dir.to_owned();
        let settings = Settings { log_dirs, metadata_log_dir, ..(*self.settings).clone() };
        Box::pin(migrate_from_kafka(settings, &copies)).await?;
        let end = copies.best().end;
        let known_epoch = copies.best().quorum_state.epoch;
        Ok(Some(LogEnd { epoch: end.epoch, end_offset: end.end_offset, known_epoch }))
    }

    /// Writes a Kafka directory from YAKt's log. It does so in spite of a `marks_obstacle`, which a seal would overrule.
    async fn export_yakt_log(
        &self,
        new_dir: &Path,
        marks_obstacle: &mut Option<String>,
    ) -> Result<Option<LogEnd>> {
        let copy = LogCopy::read(&self.settings, &self.directory.path).await?;
        if let Some(defect) = &copy.flaw {
            bail!("{}: {defect}", copy.directory.display());
        }
        if copy.image().features().metadata_version().is_none() {
            return Ok(None);
        }
        self.check_voters(copy.image(), copy.voters().iter().map(|voter| voter.id).collect())?;
        let warn = |warning: &str| (self.on_progress)(&format!("Warning: {warning}."));
        *marks_obstacle = to_kafka::check_export(copy.image(), self.confirmed_marks, &warn);
        let epoch = copy.epoch.saturating_add(SKIPPED_EPOCHS);
        to_kafka::write_for_configured_voters(&self.settings, &copy, epoch, new_dir)?;
        let end = copy.end;
        let known_epoch = copy.epoch;
        Ok(Some(LogEnd { epoch: end.epoch, end_offset: end.end_offset, known_epoch }))
    }

    /// Only configured voters are waited for, and none of them may be a broker.
    fn check_voters(&self, image: &Image, mut known_voters: Vec<BrokerId>) -> Result<()> {
        let configured_voters = self.voter_ids();
        known_voters.retain(|id| !configured_voters.contains(&id.0));
        ensure!(
            known_voters.is_empty(),
            "the quorum has voters that controller.quorum.voters lacks: {}. Remove them from the quorum first",
            listed(known_voters)
        );
        match configured_voters.iter().find(|id| image.broker(BrokerId(**id)).is_some()) {
            Some(id) => bail!(
                "node {id} is a broker, too: a migration in place needs dedicated controllers"
            ),
            None => Ok(()),
        }
    }

    /// Returns when the folder for the new contents has what this voter continues with, or the migration is given up.
    async fn wait_for_selected_log(
        &self,
        report: &watch::Sender<VoterReport>,
    ) -> Result<InPlaceOutcome> {
        let mut last_progress_log: Option<(String, Instant)> = None;
        let mut objection_changed_at = Instant::now();
        loop {
            let peers = self.query_peers().await;
            let step = next_step(&report.borrow(), &peers);
            let reason = match step {
                MigrationStep::Wait(reason) => reason,
                MigrationStep::Object(objection) => {
                    if report.borrow().objection.is_none() {
                        (self.on_progress)(&format!(
                            "Controller {} does not migrate: {}. See the output there.",
                            self.settings.node_id.0,
                            objection.cause()
                        ));
                    }
                    report.send_modify(|report| report.objection = Some(objection));
                    objection_changed_at = Instant::now();
                    continue;
                }
                MigrationStep::GiveUpSoon(reason)
                    if objection_changed_at.elapsed() < GIVE_UP_DELAY =>
                {
                    reason
                }
                MigrationStep::GiveUp | MigrationStep::GiveUpSoon(_) => {
                    return Ok(InPlaceOutcome::GivenUp);
                }
                MigrationStep::Seal => {
                    self.directory.block_controller_start()?;
                    if report.borrow().objection.is_some() {
                        (self.on_progress)(
                            "Warning: another controller is sealed already, so the migration finishes with the marked \
                             partitions. Afterwards follow the steps of the warning about them.",
                        );
                    }
                    report.send_modify(|report| {
                        (report.stage, report.objection) = (MigrationStage::Sealed, None);
                    });
                    (self.on_progress)(
                        "All controllers have stopped. The migration cannot be undone any more.",
                    );
                    continue;
                }
                MigrationStep::Export => {
                    self.directory.mark_exported()?;
                    report.send_modify(|report| report.stage = MigrationStage::Exported);
                    (self.on_progress)(
                        "This controller has the newest log, and offers it to the others.",
                    );
                    continue;
                }
                MigrationStep::InstallOwnLog => return Ok(InPlaceOutcome::Migrated),
                MigrationStep::StartEmpty => {
                    self.directory.create_new_folder()?;
                    return Ok(InPlaceOutcome::Migrated);
                }
                MigrationStep::Download(id) => match self.download_export(BrokerId(id)).await {
                    Ok(()) => return Ok(InPlaceOutcome::Migrated),
                    Err(error) => format!("the download from controller {id} failed: {error:#}"),
                },
            };
            if last_progress_log.as_ref().is_none_or(|(last_reason, logged_at)| {
                *last_reason != reason && logged_at.elapsed() >= PROGRESS_INTERVAL
            }) {
                (self.on_progress)(&format!("Waiting: {reason}."));
                last_progress_log = Some((reason, Instant::now()));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn query_peers(&self) -> Vec<(i32, PeerState)> {
        let voters = self.settings.controller_quorum_voters.iter();
        let other_voters = voters.filter(|(id, ..)| *id != self.settings.node_id);
        let mut peers = join_all(other_voters.map(|(id, host, port)| async move {
            (id.0, peer_protocol::ask_peer(&self.security, &(host.clone(), *port)).await)
        }))
        .await;
        let is_yakt = |(_, peer): &(i32, PeerState)| matches!(peer, PeerState::Yakt { .. });
        if self.directory.target == MigrationTarget::Yakt && peers.iter().any(is_yakt) {
            let with_log =
                quorum::voters_with_log(&self.settings, self.security.clone(), &[]).await;
            for (id, peer) in &mut peers {
                if let PeerState::Yakt { has_log } = peer {
                    *has_log = with_log.contains(&BrokerId(*id));
                }
            }
        }
        peers
    }

    /// Copies the export of another voter, reads all of it, and takes the directory id that it has for this voter.
    async fn download_export(&self, from: BrokerId) -> Result<()> {
        let mut voters = self.settings.controller_quorum_voters.iter();
        let (_, host, port) = voters.find(|(id, ..)| *id == from).context("it is not a voter")?;
        let new_dir = self.directory.create_new_folder()?;
        let id = self.settings.node_id;
        let log = new_dir.join(LOG_DIRECTORY);
        create_directory(&log)?;
        peer_protocol::download(&self.security, &(host.clone(), *port), &log).await?;
        let now = SystemClock::new().now();
        let mut meta =
            MetaProperties::new(self.settings.identity.cluster_id.clone(), id, Uuid::nil());
        meta.write(&new_dir, now)?;
        let image = KafkaMetadataDir::read(&new_dir)?.image()?;
        let voter = image.features().voters().iter().find(|voter| voter.id == id);
        meta.directory_id = voter.context("its log does not name this voter")?.directory_id;
        meta.write(&new_dir, now)
    }

    /// Replaces the files if that was decided, and returns whether it was.
    fn finish_file_swap(&self) -> Result<bool> {
        let old_files = self.directory.finish_file_swap(SystemClock::new().now())?;
        if let Some(old_files) = &old_files {
            (self.on_progress)(&format!(
                "This controller is migrated to {}. Its old files are in {}.",
                self.directory.target,
                old_files.display()
            ));
        }
        Ok(old_files.is_some())
    }
}
