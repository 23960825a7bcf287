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
use crate::ids::Offset;
use crate::image::Image;
use crate::locks::lock;
use crate::quorum::log::offset_index::OffsetIndex;

/// Maximum number of base snapshots.
const BASES_MAX: usize = 64;
/// A base snapshot is not worth its disk space if it saves the replay of less than this, or of less than
/// twice its own size. So all of them together take no more space than the log.
const DISTANCE_BYTES: u64 = 4 * 1024 * 1024;

/// All kept snapshots, oldest first.
pub(super) struct KeptSnapshots {
    /// Only for requests about the past; brokers do not get them.
    pub(super) bases: Vec<SnapshotFilePair>,
    /// For raft's start and for downloads by brokers.
    pub(super) newest: Vec<SnapshotFilePair>,
}

impl KeptSnapshots {
    /// All snapshots, oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &SnapshotFilePair> {
        self.bases.iter().chain(&self.newest)
    }

    /// Removes base snapshots that are not worth their disk space.
    pub(super) fn thin(&mut self, index: &OffsetIndex) -> Vec<SnapshotFilePair> {
        let mut gone = Vec::new();
        loop {
            let place = |pair: &SnapshotFilePair| SnapshotPosition {
                at: index.bytes_before(pair.next()),
                bytes: pair.bytes(),
            };
            let places: Vec<_> = self.bases.iter().chain(self.newest.first()).map(place).collect();
            let Some(spare) = unneeded_base(&places, index.is_whole()) else { return gone };
            gone.push(self.bases.remove(spare));
        }
    }

    /// Removes base snapshots that no entry from `floor` on needs, because there is a later one.
    pub(super) fn below(&mut self, floor: u64) -> Vec<SnapshotFilePair> {
        let reached = self.iter().take_while(|pair| pair.next() <= floor).count();
        let spare = reached.saturating_sub(1).min(self.bases.len());
        self.bases.drain(..spare).collect()
    }
}

/// The kept states, for requests about the past.
pub(crate) struct KeptStates {
    pub(super) directory: PathBuf,
    pub(super) kept: Arc<Mutex<KeptSnapshots>>,
}

impl KeptStates {
    /// The newest state with an end offset from `first` to `last`. Blocks.
    pub(crate) fn newest(&self, first: Offset, last: Offset) -> Result<Option<Image>> {
        // The files may be deleted once they are open.
        let open = |pair: &SnapshotFilePair| SnapshotFiles::open(&self.directory, &pair.kept);
        let files = {
            let kept = lock(&self.kept);
            let fits = |pair: &&SnapshotFilePair| (first..=last).contains(&pair.kept.id.end_offset);
            kept.iter().rfind(fits).map(open).transpose()?
        };
        let load =
            |files: SnapshotFiles| Ok(file_pair::load(&files, &files.read_raft_state()?)?.image);
        files.map(load).transpose()
    }

    /// The checkpoints that end at or after `first`, oldest first.
    pub(crate) fn checkpoints(&self, first: Offset) -> Vec<Arc<Snapshot>> {
        let kept = lock(&self.kept);
        let pairs = kept.iter().filter(|pair| pair.kept.id.end_offset >= first);
        pairs.map(|pair| Arc::clone(&pair.checkpoint)).collect()
    }

    /// The end offset of the oldest state that ends at or after `first`.
    pub(crate) fn oldest_end(&self, first: Offset) -> Option<Offset> {
        let kept = lock(&self.kept);
        let mut ends = kept.iter().map(|pair| pair.kept.id.end_offset);
        ends.find(|end| *end >= first)
    }
}

/// The position of a snapshot in the log, and its size.
struct SnapshotPosition {
    at: u64,
    bytes: u64,
}

/// The index of a base snapshot that is not needed. The last one always is. `is_whole`: the log begins at
/// offset 0, which counts as a base, too.
fn unneeded_base(places: &[SnapshotPosition], is_whole: bool) -> Option<usize> {
    let bases = places.len().saturating_sub(1);
    let replay = |nth: usize| {
        let before = match nth.checked_sub(1) {
            Some(before) => places.get(before)?.at,
            None if is_whole => 0,
            None => return None,
        };
        Some((places.get(nth + 1)?.at.saturating_sub(before), nth))
    };
    let too_near = |(replay, nth): &(u64, usize)| {
        places.get(*nth).is_some_and(|place| *replay <= (2 * place.bytes).max(DISTANCE_BYTES))
    };
    let replays = (0..bases).filter_map(replay);
    let near = replays.clone().find(too_near);
    let found = match near {
        None if bases > BASES_MAX => replays.min(),
        found => found,
    };
    found.map(|(_, nth)| nth)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    /// What remains of snapshots that were taken one after another at these positions.
    fn left(ats: impl Iterator<Item = u64>, bytes: u64, is_whole: bool) -> Vec<u64> {
        let mut places: Vec<SnapshotPosition> = Vec::new();
        for at in ats {
            places.push(SnapshotPosition { at, bytes });
            while let Some(spare) = unneeded_base(&places, is_whole) {
                places.remove(spare);
            }
        }
        places.iter().map(|place| place.at / MIB).collect()
    }

    #[test]
    fn bases_stand_as_far_apart_as_a_replay_may_be_long() {
        assert_eq!(left((1..=12).map(|n| n * MIB), 1, true), [4, 8, 12]);
        assert_eq!(left((1..=12).map(|n| n * MIB), 1, false), [1, 5, 9, 12], "the first is needed");
        assert_eq!(left((1..=3).map(|n| n * 20 * MIB), 1, true), [20, 40, 60]);
        assert_eq!(left((1..=12).map(|n| n * MIB), 3 * MIB, true), [6, 12], "they are long");
    }

    #[test]
    fn there_are_never_too_many_and_they_stay_spread() {
        let left = left((1..=1_000).map(|n| n * 20 * MIB), 1, true);
        assert_eq!(left.len(), BASES_MAX + 1);
        let gaps = left.iter().zip(&left[1..]).map(|(before, after)| after - before);
        assert!(gaps.clone().max() <= Some(4 * 20_000 / BASES_MAX as u64), "{left:?}");
    }
}
