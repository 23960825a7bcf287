//! Free space on the disk of the metadata log. A full disk ends the process, so the node warns before, and keeps a
//! reserve for its next start. Log retention deletes history before the disk is full.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::time::sleep;

use crate::quorum::{DiskReserve, DiskSpace};
use crate::system::environment::spawn_blocking;
use yakt_core::base::locks::lock;
use yakt_core::health::low_disk_bytes;
use yakt_core::observations::NodeObservations;

/// With less than this the store cannot be opened.
const FULL_BYTES: u64 = 1 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Deletes the reserve if the disk is full, and refuses to start if it is full all the same.
pub(super) fn make_space_for_start(directory: &Path) -> anyhow::Result<()> {
    let released_bytes = DiskReserve::of(directory).release_if_full();
    let released_bytes = released_bytes
        .with_context(|| format!("cannot delete the disk reserve in {}", directory.display()))?;
    if released_bytes > 0 {
        tracing::warn!(
            "the disk of {} is full, so this node starts with its reserve of {} MiB. Free space on the disk",
            directory.display(),
            released_bytes >> 20
        );
    }
    check_free_space(directory)?;
    if DiskSpace::from_directory(directory).is_some_and(|space| space.free_bytes < FULL_BYTES) {
        tracing::warn!(
            "the disk of {} is full, except for blocks that are reserved for root. Free space on the disk",
            directory.display()
        );
    }
    Ok(())
}

/// Fails if a node cannot start on this disk, even with its reserve. Root may try while blocks are left that only root can use.
pub(crate) fn check_free_space(directory: &Path) -> anyhow::Result<()> {
    if let Some(free_bytes) = DiskSpace::writable_bytes_max(directory) {
        ensure!(
            free_bytes.saturating_add(DiskReserve::of(directory).bytes()) >= FULL_BYTES,
            "the disk of {} is full: {} KiB are left. Free space on it, and start the node again",
            directory.display(),
            free_bytes >> 10
        );
    }
    Ok(())
}

/// The free bytes on the disk of this directory, if it is nearly full.
pub(crate) fn free_bytes_if_low(directory: &Path) -> Option<u64> {
    let DiskSpace { free_bytes, total_bytes: size } = DiskSpace::from_directory(directory)?;
    (free_bytes < low_disk_bytes(Some(size))).then_some(free_bytes)
}

/// Runs until the node stops. Keeps the reserve. Warns once when space is low, and again each time it has halved.
pub(super) async fn watch_disk_space(directory: PathBuf, observations: Arc<NodeObservations>) {
    let mut last_warned_bytes = None;
    loop {
        let measured_directory = directory.clone();
        let space = spawn_blocking(move || measure_and_reserve(&measured_directory));
        let space = space.await.unwrap_or_default();
        lock(&observations.host).disk_free_bytes = space.map(|space| space.free_bytes);
        lock(&observations.host).disk_size_bytes = space.map(|space| space.total_bytes);
        if let Some(DiskSpace { free_bytes, total_bytes: size }) = space
            && should_warn(&mut last_warned_bytes, free_bytes, low_disk_bytes(Some(size)))
        {
            tracing::warn!(
                "{} has {} MiB of disk left; this node stops when the disk is full",
                directory.display(),
                free_bytes >> 20
            );
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Creates the reserve if that is due, and returns the space after it. Blocks.
fn measure_and_reserve(directory: &Path) -> Option<DiskSpace> {
    let space = DiskSpace::from_directory(directory)?;
    if let Err(error) = DiskReserve::of(directory).create_if_missing(space) {
        tracing::debug!(%error, "no disk space is reserved");
    }
    DiskSpace::from_directory(directory)
}

/// Whether this much free space needs a warning, after the last one. Less than `threshold` is little.
fn should_warn(last_warned_bytes: &mut Option<u64>, free_bytes: u64, threshold: u64) -> bool {
    if free_bytes >= threshold {
        *last_warned_bytes = None;
        return false;
    }
    let should_warn = last_warned_bytes.is_none_or(|last_warned_bytes| {
        free_bytes < last_warned_bytes && free_bytes <= last_warned_bytes / 2
    });
    if should_warn {
        *last_warned_bytes = Some(free_bytes);
    }
    should_warn
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_disk_warning_repeats_when_free_space_halves() {
        let mut last_warned_bytes = None;
        let mut warns = |mib: u64| should_warn(&mut last_warned_bytes, mib << 20, 1 << 30);
        assert!(!warns(2_000));
        assert!(warns(1_000) && !warns(900) && !warns(501));
        assert!(warns(500) && warns(0) && !warns(2_000) && warns(1_000));
    }
}
