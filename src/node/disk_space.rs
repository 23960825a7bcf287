//! Free space on the disk of the metadata log. A full disk ends the process, so the node warns before, and
//! names the cause at the next start.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use rustix::fs::statvfs;
use rustix::process::geteuid;
use tokio::time::sleep;

use crate::metrics::Metrics;
use crate::rules::health::low_disk_bytes;

/// With less than this the store cannot be opened.
const FULL_BYTES: u64 = 1 << 20;
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// Refuses to start on a full disk.
pub(super) fn check(directory: &Path) -> anyhow::Result<()> {
    if let Some(DiskSpace { free, .. }) = DiskSpace::of(directory) {
        ensure!(
            free >= FULL_BYTES,
            "the disk of {} is full: {} KiB are left. Free space on it, and start the node again",
            directory.display(),
            free >> 10
        );
    }
    Ok(())
}

/// The free bytes on the disk of this directory, if it is nearly full.
pub(super) fn free_if_low(directory: &Path) -> Option<u64> {
    let DiskSpace { free, size } = DiskSpace::of(directory)?;
    (free < low_disk_bytes(Some(size))).then_some(free)
}

/// Runs until the node stops. Warns once when space is low, and again each time it has halved.
pub(super) async fn watch(directory: PathBuf, metrics: Arc<Metrics>) {
    let mut told = None;
    loop {
        let space = DiskSpace::of(&directory);
        let gauge = |bytes: Option<u64>| bytes.map_or(0, |it| it.try_into().unwrap_or(i64::MAX));
        metrics.disk_free_bytes.set(gauge(space.map(|it| it.free)));
        metrics.disk_size_bytes.set(gauge(space.map(|it| it.size)));
        if let Some(DiskSpace { free, size }) = space
            && should_warn(&mut told, free, low_disk_bytes(Some(size)))
        {
            tracing::warn!(
                "{} has {} MiB of disk left; this node stops when the disk is full",
                directory.display(),
                free >> 20
            );
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Whether this much free space needs a warning, after the last one. Less than `low` is little.
fn should_warn(told: &mut Option<u64>, free: u64, low: u64) -> bool {
    if free >= low {
        *told = None;
        return false;
    }
    let should_warn = told.is_none_or(|told| free < told && free <= told / 2);
    if should_warn {
        *told = Some(free);
    }
    should_warn
}

#[derive(Clone, Copy)]
struct DiskSpace {
    /// Bytes that this user can still write.
    free: u64,
    size: u64,
}

impl DiskSpace {
    /// Of the disk with this directory; `None`: unknown.
    fn of(directory: &Path) -> Option<Self> {
        let disk = statvfs(directory).ok()?;
        let free = if geteuid().is_root() { disk.f_bfree } else { disk.f_bavail };
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self { free: bytes(free), size: bytes(disk.f_blocks) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn little_room_is_reported_once_until_it_has_halved() {
        let mut told = None;
        let mut news = |mib: u64| should_warn(&mut told, mib << 20, 1 << 30);
        assert!(!news(2_000));
        assert!(news(1_000) && !news(900) && !news(501));
        assert!(news(500) && news(0) && !news(2_000) && news(1_000));
    }
}
