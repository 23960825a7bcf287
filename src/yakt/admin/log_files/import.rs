//! Writes the data directory of a new quorum from a copy of a log, for `yakt take-over` and `yakt recover`.
//!
//! Each batch becomes an entry (`quorum/offline/import_log.rs`), so that brokers continue at their offset.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::RECORDS_PER_BATCH_MAX;
use crate::format::meta_properties::MetaProperties;
use crate::format::{self, FormatOptions, InitialControllers, lost_log_recovery};
use crate::quorum::{self, OfflineStore};
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use yakt_core::base::ids::{BrokerId, Epoch, Millis, Offset};
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::records::control::ControlRecord;
use yakt_core::records::{AbortTransactionRecord, Record};
use yakt_core::rules::epoch_jump::raise_epochs;
use yakt_core::settings::Settings;

/// More than any quorum has.
const EARLIER_CONTROLLERS_MAX: usize = 32;

/// The contents of a new log.
pub(crate) struct ImportedLog<'a, L> {
    pub(crate) cluster_id: String,
    /// The state where the log begins; `None`: it begins empty.
    pub(crate) start_state: Option<Image>,
    /// The batches after that state.
    pub(crate) log: L,
    /// The state at the end of the log.
    pub(crate) image: &'a Image,
    /// No controller has ever been in a later epoch than this.
    pub(crate) epoch: Epoch,
    /// Whether brokers may have seen later records. If so, the first new records raise the counters that
    /// brokers compare.
    pub(crate) is_possibly_outdated: bool,
}

/// Formats the directories of these settings and writes the log into them. The node that starts there is the
/// only controller.
pub(crate) async fn write_imported_log<L>(
    settings: &mut Settings,
    imported_log: ImportedLog<'_, impl Iterator<Item = Result<L>>>,
) -> Result<()>
where
    L: Into<LoggedBatch>,
{
    let directory = settings.metadata_log_dir.clone();
    let clock = SystemClock::new();
    let random = random_source();
    let options = FormatOptions {
        cluster_id: imported_log.cluster_id,
        controllers: InitialControllers::None,
        ignore_formatted: true,
        ..FormatOptions::default()
    };
    let now = clock.now();
    format::format(settings, &options, now, &random)?;
    let meta = MetaProperties::read(&directory)?.context("format has just written it")?;
    settings.identity.directory_id = meta.directory_id;
    let ImportedLog { start_state, image, epoch, .. } = imported_log;
    let mut expected = image.clone();
    let leader_change = leader_change_batch(image, epoch, now, settings.node_id)?;
    leader_change.iter().try_for_each(|batch| expected.apply_batch(batch, &[]))?;
    let end = expected.clone();
    let epoch_jumps = || {
        imported_log
            .is_possibly_outdated
            .then(|| epoch_jump_batches(&end, epoch, now))
            .into_iter()
            .flatten()
    };
    let extra_batches = || leader_change.clone().map(Ok).into_iter().chain(epoch_jumps());
    for batch in epoch_jumps() {
        expected.apply_batch(&batch?, &[])?;
    }
    let log = imported_log.log.map(|batch_result| batch_result.map(Into::into));
    let log = log.chain(extra_batches().map(|batch| batch.map(LoggedBatch::from)));
    quorum::import_log(settings, start_state.as_ref(), log, epoch)?;
    let mut store = OfflineStore::open(settings, Arc::new(clock)).await?;
    store.take_snapshot().await?;
    let is_same =
        store.published().image.snapshot_records().eq(expected.visible().snapshot_records());
    store.close();
    ensure!(is_same, "{} differs from the source after the import", directory.display());
    lost_log_recovery::note_log_created(settings, now)
}

/// A LeaderChange record for this node, if the log ends with the transfer of the quorum to other controllers.
fn leader_change_batch(
    image: &Image,
    epoch: Epoch,
    now: Millis,
    leader: BrokerId,
) -> Result<Option<Batch>> {
    let Some(_) = image.features().handed_over_by() else { return Ok(None) };
    let voters = vec![leader];
    let record =
        ControlRecord::LeaderChange { leader, voters: voters.clone(), granting_voters: voters };
    let time = now.max(image.last_time());
    Ok(Some(Batch::control(image.end_offset(), epoch, time, &[record])?))
}

/// The first batches, in this epoch, after a log that may be an older copy: they raise the counters that
/// brokers compare.
fn epoch_jump_batches(
    image: &Image,
    epoch: Epoch,
    now: Millis,
) -> impl Iterator<Item = Result<Batch>> + '_ {
    let time = now.max(image.last_time());
    let metadata_version = image.features().metadata_version().unwrap_or_default();
    let abort = image.open_transaction().map(|_| AbortTransactionRecord::default().into());
    let mut records = abort.into_iter().chain(raise_epochs(image.visible())).peekable();
    let mut next_offset = image.end_offset();
    std::iter::from_fn(move || {
        records.peek()?;
        let chunk: Vec<Record> = records.by_ref().take(RECORDS_PER_BATCH_MAX).collect();
        let batch = Batch::build(next_offset, epoch, time, metadata_version, &chunk);
        next_offset += chunk.len() as Offset;
        Some(batch.map_err(Into::into))
    })
}

/// Addresses of the replaced controllers, which the node will ask whether one is active again. `known_addresses`:
/// addresses from a log, or from the controllers themselves.
pub(crate) fn replaced_controller_addresses(
    known_addresses: impl Iterator<Item = (String, u16)>,
    settings: &Settings,
) -> Vec<(String, u16)> {
    // No log has the addresses of static voters. The new controllers are configured with them, because
    // brokers look there.
    let configured_voters = settings.controller_quorum_voters.iter();
    let configured_addresses = configured_voters.map(|(_, host, port)| (host.clone(), *port));
    // Port 0 meant a different port at each start.
    let is_valid = |(host, port): &(String, u16)| !host.is_empty() && *port != 0;
    let addresses: BTreeSet<_> =
        known_addresses.chain(configured_addresses).filter(is_valid).collect();
    addresses.into_iter().take(EARLIER_CONTROLLERS_MAX).collect()
}
