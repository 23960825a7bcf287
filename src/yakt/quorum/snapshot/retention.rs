//! Which snapshots are kept, and for what.
//!
//! The newest serve restarts, other controllers and brokers. The older ones, the *base snapshots*, serve requests for
//! states of the past: such a state is the last base snapshot before it and the log entries since. They are close
//! enough to keep each replay short, and far enough apart to take no more disk than the log between them.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::Result;

use super::file_pair;
use super::file_pair::SnapshotFilePair;
use super::transfer::SnapshotFiles;
use crate::feed::snapshot_file::Snapshot;
use crate::quorum::log::offset_index::OffsetIndex;
use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::image::Image;

/// Maximum number of base snapshots.
const BASES_MAX: usize = 64;
/// A base snapshot is not worth its disk space if it saves the replay of less than this, or of less than
/// twice its own size. So all of them together take no more space than the log.
const DISTANCE_BYTES: u64 = 4 * 1024 * 1024;

/// All kept snapshots, oldest first.
pub(super) struct RetainedSnapshots {
    /// Only for requests about the past; brokers do not get them.
    pub(super) history_snapshots: Vec<SnapshotFilePair>,
    /// For raft's start and for downloads by brokers.
    pub(super) newest_snapshots: Vec<SnapshotFilePair>,
}

impl RetainedSnapshots {
    /// All snapshots, oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &SnapshotFilePair> {
        self.history_snapshots.iter().chain(&self.newest_snapshots)
    }

    /// Removes base snapshots that are not worth their disk space. The first one from `history_floor` on stays;
    /// `index` may be older than that floor.
    pub(super) fn remove_unneeded_bases(
        &mut self,
        index: &OffsetIndex,
        history_floor: u64,
    ) -> Vec<SnapshotFilePair> {
        let starts_at_zero = history_floor == 0 && index.starts_at_zero();
        let unreachable_count =
            self.history_snapshots.partition_point(|pair| pair.next_index() < history_floor);
        let mut removed_bases = Vec::new();
        loop {
            let position = |pair: &SnapshotFilePair| SnapshotPosition {
                preceding_log_bytes: index.bytes_before(pair.next_index()),
                snapshot_bytes: pair.size_bytes(),
            };
            let positions: Vec<_> = self
                .history_snapshots
                .iter()
                .skip(unreachable_count)
                .chain(self.newest_snapshots.first())
                .map(position)
                .collect();
            let Some(unneeded_index) = find_unneeded_snapshot(&positions, starts_at_zero) else {
                return removed_bases;
            };
            removed_bases.push(self.history_snapshots.remove(unreachable_count + unneeded_index));
        }
    }

    /// Removes base snapshots that no entry from `floor` on needs, because there is a later one.
    pub(super) fn remove_bases_below(&mut self, floor: u64) -> Vec<SnapshotFilePair> {
        let covered_count = self.iter().take_while(|pair| pair.next_index() <= floor).count();
        let unneeded_count = covered_count.saturating_sub(1).min(self.history_snapshots.len());
        self.history_snapshots.drain(..unneeded_count).collect()
    }
}

/// The kept states, for requests about the past.
pub(crate) struct RetainedStates {
    pub(super) directory: PathBuf,
    pub(super) retained_snapshots: Arc<Mutex<RetainedSnapshots>>,
}

/// Where a kept snapshot ends, and its size on the disk.
pub(crate) struct RetainedSnapshot {
    /// Index of the first entry after it.
    pub(crate) next_index: u64,
    pub(crate) end_offset: Offset,
    pub(crate) size_bytes: u64,
}

impl RetainedStates {
    /// All kept snapshots, oldest first.
    pub(crate) fn snapshots(&self) -> Vec<RetainedSnapshot> {
        let describe = |pair: &SnapshotFilePair| RetainedSnapshot {
            next_index: pair.next_index(),
            end_offset: pair.summary.id.end_offset,
            size_bytes: pair.size_bytes(),
        };
        lock(&self.retained_snapshots).iter().map(describe).collect()
    }

    /// The newest state with an end offset from `first_offset` to `last_offset`. Blocks.
    pub(crate) fn newest_state(
        &self,
        first_offset: Offset,
        last_offset: Offset,
    ) -> Result<Option<Image>> {
        // The files may be deleted once they are open.
        let open_snapshot =
            |pair: &SnapshotFilePair| SnapshotFiles::open(&self.directory, &pair.summary);
        let files = {
            let retained_snapshots = lock(&self.retained_snapshots);
            let is_in_range = |pair: &&SnapshotFilePair| {
                (first_offset..=last_offset).contains(&pair.summary.id.end_offset)
            };
            retained_snapshots.iter().rfind(is_in_range).map(open_snapshot).transpose()?
        };
        let load = |files: SnapshotFiles| {
            Ok(file_pair::load_state(&files, &files.read_raft_state()?)?.image)
        };
        files.map(load).transpose()
    }

    /// The checkpoints that end at or after `first_offset`, oldest first.
    pub(crate) fn checkpoints(&self, first_offset: Offset) -> Vec<Arc<Snapshot>> {
        let retained_snapshots = lock(&self.retained_snapshots);
        let pairs =
            retained_snapshots.iter().filter(|pair| pair.summary.id.end_offset >= first_offset);
        pairs.map(|pair| Arc::clone(&pair.checkpoint)).collect()
    }

    /// The end offset of the oldest state that ends at or after `first_offset`.
    pub(crate) fn oldest_end_offset(&self, first_offset: Offset) -> Option<Offset> {
        let retained_snapshots = lock(&self.retained_snapshots);
        let mut ends = retained_snapshots.iter().map(|pair| pair.summary.id.end_offset);
        ends.find(|end| *end >= first_offset)
    }
}

/// The position of a snapshot in the log, and its size.
struct SnapshotPosition {
    preceding_log_bytes: u64,
    snapshot_bytes: u64,
}

/// The index of a base snapshot that is not needed. The last one always is. `starts_at_zero`: the log begins at
/// offset 0, which counts as a base, too.
fn find_unneeded_snapshot(positions: &[SnapshotPosition], starts_at_zero: bool) -> Option<usize> {
    let bases = positions.len().saturating_sub(1);
    let replay = |index: usize| {
        let previous_bytes = match index.checked_sub(1) {
            Some(previous_index) => positions.get(previous_index)?.preceding_log_bytes,
            None if starts_at_zero => 0,
            None => return None,
        };
        Some((positions.get(index + 1)?.preceding_log_bytes.saturating_sub(previous_bytes), index))
    };
    let is_too_close = |(replay, index): &(u64, usize)| {
        positions
            .get(*index)
            .is_some_and(|position| *replay <= (2 * position.snapshot_bytes).max(DISTANCE_BYTES))
    };
    let replays = (0..bases).filter_map(replay);
    let too_close_base = replays.clone().find(is_too_close);
    let candidate = match too_close_base {
        None if bases > BASES_MAX => replays.min(),
        candidate => candidate,
    };
    candidate.map(|(_, index)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    /// What remains of snapshots that were taken one after another at these positions.
    fn retained_positions(
        log_positions: impl Iterator<Item = u64>,
        snapshot_bytes: u64,
        starts_at_zero: bool,
    ) -> Vec<u64> {
        let mut positions: Vec<SnapshotPosition> = Vec::new();
        for preceding_log_bytes in log_positions {
            positions.push(SnapshotPosition { preceding_log_bytes, snapshot_bytes });
            while let Some(unneeded_index) = find_unneeded_snapshot(&positions, starts_at_zero) {
                positions.remove(unneeded_index);
            }
        }
        positions.iter().map(|position| position.preceding_log_bytes / MIB).collect()
    }

    #[test]
    fn base_snapshots_are_spaced_by_replay_distance() {
        assert_eq!(retained_positions((1..=12).map(|number| number * MIB), 1, true), [4, 8, 12]);
        assert_eq!(
            retained_positions((1..=12).map(|number| number * MIB), 1, false),
            [1, 5, 9, 12],
            "the first is needed"
        );
        assert_eq!(
            retained_positions((1..=3).map(|number| number * 20 * MIB), 1, true),
            [20, 40, 60]
        );
        assert_eq!(
            retained_positions((1..=12).map(|number| number * MIB), 3 * MIB, true),
            [6, 12],
            "they are long"
        );
    }

    #[test]
    fn base_snapshots_are_bounded_and_evenly_spread() {
        let retained_mib = retained_positions((1..=1_000).map(|number| number * 20 * MIB), 1, true);
        assert_eq!(retained_mib.len(), BASES_MAX + 1);
        let gaps = retained_mib
            .iter()
            .zip(&retained_mib[1..])
            .map(|(earlier_position, later_position)| later_position - earlier_position);
        assert!(gaps.clone().max() <= Some(4 * 20_000 / BASES_MAX as u64), "{retained_mib:?}");
    }
}
