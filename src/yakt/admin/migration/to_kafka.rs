//! Writes data directories with which Apache's controllers continue the cluster of stopped YAKt nodes.
//!
//! Each holds the newest part of the log, a snapshot at its end, and one more segment, which names the new voters:
//! brokers find the address of a controller only there. That segment has an epoch of its own, because nodes whose records
//! are missing here may have used the earlier ones. The first election uses the next epoch (`quorum-state`).

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::admin::log_files::kafka_quorum_state;
use crate::admin::log_files::log_copies::{LogCopy, check_same_cluster, running_voters};
use crate::admin::log_files::write_kafka_files::{SEGMENT_BYTES_MAX, write_log, write_snapshot};
use crate::feed::PublishedState;
use crate::feed::snapshot_file::SnapshotHeader;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::meta_properties::MetaProperties;
use crate::quorum::Quorum;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use yakt_core::base::files::write_durably;
use yakt_core::base::ids::{BrokerId, Endpoint, Epoch, Voter};
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::records::control::ControlRecord;
use yakt_core::rules::elections::marked_partitions::MarkedPartitions;
use yakt_core::rules::maintenance::demotions::{Demotions, EXPORT_WARNING};
use yakt_core::rules::policy;
use yakt_core::rules::stored_state::move_removal;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::parse_voters;

/// The cluster to migrate.
struct MigratedCluster<'a> {
    id: &'a str,
    /// The latest epoch that its controllers know.
    epoch: Epoch,
    published_state: &'a PublishedState,
}

impl<'a> MigratedCluster<'a> {
    fn from_copy(copy: &'a LogCopy, epoch: Epoch) -> Result<Self> {
        let path = copy.directory.display();
        let published_state = copy.published();
        let published_state =
            published_state.with_context(|| format!("{path} holds no log of YAKt's"))?;
        ensure!(published_state.image.end_offset() > 0, "{path} holds no records yet");
        ensure!(
            published_state.image.open_transaction().is_none(),
            "the log ends within a metadata transaction: start the controllers, and stop them again"
        );
        Ok(Self { id: &copy.owner.cluster_id, epoch, published_state })
    }
}

/// Writes a directory for each of these controllers, named after its id, and returns the paths. `from`: the
/// directories of the other voters. Marked partitions need their code as `confirmed_marks`.
pub(crate) async fn write_directories(
    settings: &Settings,
    from: &[PathBuf],
    controllers: &str,
    output: &Path,
    confirmed_marks: Option<&str>,
    warn: &(dyn Fn(&str) + Sync),
) -> Result<Vec<PathBuf>> {
    let voters = parse_new_voters(settings, controllers).map_err(anyhow::Error::msg);
    let voters = voters.with_context(|| format!("--controllers {controllers}"))?;
    let (copies, epoch) = read_majority_copies(settings, from).await?;
    let cluster = MigratedCluster::from_copy(&copies[0], epoch)?;
    for voter in &voters {
        ensure!(
            cluster.published_state.image.broker(voter.id).is_none(),
            "--controllers {controllers}: {} is a broker's id",
            voter.id.0
        );
    }
    if let Some(obstacle) = check_export(&cluster.published_state.image, confirmed_marks, warn) {
        bail!(obstacle);
    }
    let write = |voter: &Voter| {
        let directory = output.join(voter.id.0.to_string());
        ensure!(!directory.exists(), "{} already exists", directory.display());
        write_voter_directory(&cluster, voter, &voters, &directory).map(|()| directory)
    };
    voters.iter().map(write).collect()
}

const MOVES_WARNING: &str = "partitions are being moved. Kafka's controllers finish the running copies without a \
    throttle, and begin no others";

/// Warns of what Kafka's controllers will find in this image, and not handle as YAKt does. Each warning lacks its last
/// period. Returns the obstacle if partitions are marked, and `confirmed_marks` is not their code.
pub(super) fn check_export(
    image: &Image,
    confirmed_marks: Option<&str>,
    warn: &dyn Fn(&str),
) -> Option<String> {
    if !Demotions::of(image).demoted_brokers().is_empty() {
        warn(EXPORT_WARNING);
    }
    if move_removal::has_operation(image) {
        warn(MOVES_WARNING);
    }
    if policy::has_policy(image) {
        warn(policy::MIGRATION_WARNING);
    }
    let marks = MarkedPartitions::of(image).migration_warning()?;
    warn(&marks.text);
    marks.obstacle(confirmed_marks)
}

/// Writes this node's files for a quorum of `controller.quorum.voters` into `directory`. No controller has been in a
/// later epoch than `epoch`.
pub(super) fn write_for_configured_voters(
    settings: &Settings,
    copy: &LogCopy,
    epoch: Epoch,
    directory: &Path,
) -> Result<()> {
    let voters = new_voters(settings, settings.controller_quorum_voters.clone());
    let voter = voters.iter().find(|voter| voter.id == settings.node_id);
    let voter = voter.context("controller.quorum.voters does not name this node")?;
    write_voter_directory(&MigratedCluster::from_copy(copy, epoch)?, voter, &voters, directory)
}

/// Copies of the log from a majority of the voters, which must all be stopped, and the latest epoch that any
/// of them knows. The first copy holds everything that was committed. It is used whole, as after any
/// election.
async fn read_majority_copies(
    settings: &Settings,
    from: &[PathBuf],
) -> Result<(Vec<LogCopy>, Epoch)> {
    let local_dir = &settings.metadata_log_dir;
    ensure!(Quorum::has_log(local_dir), "{} holds no log", local_dir.display());
    let mut copies = Vec::new();
    for directory in std::iter::once(local_dir).chain(from) {
        let copy = LogCopy::read(settings, directory).await?;
        if let Some(defect) = &copy.flaw {
            bail!("{}: {defect}; run yakt recover first", directory.display());
        }
        copies.push(copy);
    }
    check_same_cluster(&copies)?;
    copies.sort_by_key(LogCopy::rank);
    let voters = copies[0].voters();
    let has_copy = |voter: &&Voter| {
        let ids = (voter.id, voter.directory_id);
        copies.iter().any(|copy| (copy.owner.node_id, copy.owner.directory_id) == ids)
    };
    let copy_count = voters.iter().filter(has_copy).count();
    ensure!(
        copy_count > voters.len() / 2,
        "{copy_count} of {} controllers are not a majority, so committed records may be missing: stop all, and name the \
         directories of more of them with --from",
        voters.len()
    );
    let other_voters = voters.iter().filter(|voter| voter.id != settings.node_id);
    let other_voters: Vec<_> = other_voters.cloned().collect();
    let running_voter_list =
        running_voters(settings, &copies[0].owner.cluster_id, &other_voters).await?;
    ensure!(running_voter_list.is_empty(), "controller {running_voter_list} runs: stop it first");
    let epoch = copies.iter().map(|copy| copy.epoch).max().unwrap_or_default();
    Ok((copies, epoch))
}

fn parse_new_voters(settings: &Settings, controllers: &str) -> Result<Vec<Voter>, String> {
    let voters = new_voters(settings, parse_voters(controllers)?);
    if voters.is_empty() { Err("it must name a controller".to_owned()) } else { Ok(voters) }
}

/// Voters with these ids and addresses, and new directory ids.
fn new_voters(settings: &Settings, addresses: Vec<(BrokerId, String, u16)>) -> Vec<Voter> {
    let random = random_source();
    let listener = settings.controller_listener_names.first();
    let voter = |(id, host, port)| {
        let name = listener.cloned().unwrap_or_default();
        Voter { id, directory_id: random.uuid(), endpoints: vec![Endpoint { name, host, port }] }
    };
    addresses.into_iter().map(voter).collect()
}

fn write_voter_directory(
    cluster: &MigratedCluster<'_>,
    voter: &Voter,
    voters: &[Voter],
    directory: &Path,
) -> Result<()> {
    let published_state = cluster.published_state;
    let image = &cluster.published_state.image;
    let log = directory.join(LOG_DIRECTORY);
    fs::create_dir_all(&log).with_context(|| format!("cannot create {}", log.display()))?;
    // The log does not begin at 0 if it was recovered, or if its beginning was deleted.
    let first_offset = published_state.log.history().map_or(0, |history| history.first_offset());
    write_log(
        published_state,
        published_state.log_start().max(first_offset),
        &log,
        SEGMENT_BYTES_MAX,
    )?;
    let header =
        SnapshotHeader { kraft_version: 1, voters: voters.to_vec(), ..SnapshotHeader::of(image) };
    write_snapshot(published_state, header, &log)?;
    let end = image.end_offset();
    let epoch = cluster.epoch.saturating_add(1);
    write_durably(&log.join(format!("{end:020}.log")), &last_segment(image, voters, epoch)?)?;
    write_durably(&log.join(kafka_quorum_state::FILE), kafka_quorum_state::text(epoch).as_bytes())?;
    let meta = MetaProperties::new(cluster.id.to_owned(), voter.id, voter.directory_id);
    meta.write(directory, SystemClock::new().now())
}

/// The batches that follow the image: the new voters, and the end of all moves, whose throttles Kafka's controllers would
/// never remove. Each record has its own batch, so that none exceeds the limit of a batch.
fn last_segment(image: &Image, voters: &[Voter], epoch: Epoch) -> Result<Vec<u8>> {
    let metadata_version = image.features().metadata_version().context("the log is still empty")?;
    let time = image.last_time();
    let voter_records =
        [ControlRecord::KRaftVersion(1), ControlRecord::KRaftVoters(voters.to_vec())];
    let mut batch = Batch::control(image.end_offset(), epoch, time, &voter_records)?;
    let mut segment = batch.0.to_vec();
    for record in move_removal::cancellation_records(image) {
        batch = Batch::build(batch.next_offset(), epoch, time, metadata_version, &[record])?;
        segment.extend_from_slice(&batch.0);
    }
    Ok(segment)
}
