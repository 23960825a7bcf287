//! How much history has to give way when the disk runs short, whatever `yakt.history.retention.*` allows.

use crate::quorum::log::free_space::DiskSpace;
use crate::quorum::log::offset_index::{INDEX_INTERVAL_BYTES, OffsetIndex};
use crate::quorum::log::store_layout::TABLE_BYTES;
use crate::quorum::snapshot::RetainedSnapshot;
use yakt_core::base::ids::Offset;

/// This much stays free beside the space for two snapshots, or half of the disk if that is less: for the journal, and for
/// what a fast writer adds until history is deleted. A disk of the documented size has raised its alert long before.
const HEADROOM_BYTES: u64 = 256 << 20;

/// A disk with less free space than it should have.
pub(super) struct DiskShortage<'a> {
    pub(super) free_bytes: u64,
    missing_bytes: u64,
    /// Oldest first.
    snapshots: &'a [RetainedSnapshot],
}

/// The free space that history must leave on this disk.
pub(super) fn headroom_bytes(space: DiskSpace, snapshots: &[RetainedSnapshot]) -> u64 {
    (HEADROOM_BYTES + 2 * newest_bytes(snapshots)).min(space.total_bytes / 2)
}

fn newest_bytes(snapshots: &[RetainedSnapshot]) -> u64 {
    snapshots.last().map_or(0, |snapshot| snapshot.size_bytes)
}

impl<'a> DiskShortage<'a> {
    /// `None` if there is enough space.
    pub(super) fn of(space: DiskSpace, snapshots: &'a [RetainedSnapshot]) -> Option<Self> {
        let missing_bytes = headroom_bytes(space, snapshots).saturating_sub(space.free_bytes);
        (missing_bytes > 0).then_some(Self {
            free_bytes: space.free_bytes,
            missing_bytes,
            snapshots,
        })
    }

    /// The first end of a snapshot at which history may begin for the shortage to end. The store drops whole tables only.
    pub(super) fn history_floor(&self, index: &OffsetIndex) -> u64 {
        let needed_bytes = self.missing_bytes + TABLE_BYTES;
        let mut floors = self.snapshots.iter().map(|snapshot| snapshot.next_index);
        floors.find(|floor| index.bytes_before(*floor) >= needed_bytes).unwrap_or(u64::MAX)
    }

    /// Whether a snapshot should be taken early. The log since the second newest one always stays, so that is the only way
    /// to delete more. It must fit on the disk, and free more than it takes.
    pub(super) fn needs_snapshot(&self, index: &OffsetIndex, end_offset: Offset) -> bool {
        let second_newest = self.snapshots.iter().nth_back(1);
        let history_bytes =
            second_newest.map_or(0, |snapshot| index.bytes_before(snapshot.next_index));
        let log_bytes = index.indexed_batches().count() as u64 * INDEX_INTERVAL_BYTES;
        let snapshot_bytes = newest_bytes(self.snapshots);
        history_bytes < self.missing_bytes
            && log_bytes - history_bytes >= 2 * snapshot_bytes.max(TABLE_BYTES)
            && self.free_bytes >= 2 * snapshot_bytes
            && self.snapshots.last().is_none_or(|snapshot| snapshot.end_offset < end_offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::log::offset_index::IndexedBatch;

    const MIB: u64 = 1 << 20;

    /// 100 entries of one record and 1 MiB.
    fn sample_index() -> OffsetIndex {
        let mut index = OffsetIndex::default();
        for entry_index in 0..100 {
            let offset = entry_index as i64;
            index.push(IndexedBatch { offset, timestamp: 0, entry_index }, 1, MIB as usize);
        }
        index
    }

    fn snapshots(next_indexes: &[u64], mib: u64) -> Vec<RetainedSnapshot> {
        let snapshot = |&next_index: &u64| RetainedSnapshot {
            next_index,
            end_offset: next_index as i64,
            size_bytes: mib * MIB,
        };
        next_indexes.iter().map(snapshot).collect()
    }

    fn disk(free_mib: u64, total_mib: u64) -> DiskSpace {
        DiskSpace { free_bytes: free_mib * MIB, total_bytes: total_mib * MIB }
    }

    #[test]
    fn only_as_much_history_gives_way_as_is_needed() {
        let snapshots = snapshots(&[20, 40, 60, 80], 2);
        let floor = |space| {
            DiskShortage::of(space, &snapshots).map(|disk| disk.history_floor(&sample_index()))
        };
        assert_eq!(
            [260, 259, 240, 100].map(|free_mib| floor(disk(free_mib, 8_000))),
            [None, Some(20), Some(40), Some(u64::MAX)]
        );
        assert_eq!([floor(disk(125, 250)), floor(disk(124, 250))], [None, Some(20)]);
    }

    #[test]
    fn snapshot_is_taken_early_only_if_it_frees_space() {
        let needs_snapshot = |free_mib, next_indexes: &[u64], mib| {
            let snapshots = snapshots(next_indexes, mib);
            let shortage = DiskShortage::of(disk(free_mib, 250), &snapshots).unwrap();
            shortage.needs_snapshot(&sample_index(), 100)
        };
        assert!(needs_snapshot(100, &[], 0));
        assert!(needs_snapshot(100, &[90], 2), "the log before the only snapshot stays");
        assert!(needs_snapshot(100, &[10, 99], 1));
        assert!(!needs_snapshot(100, &[10, 100], 1), "nothing is new");
        assert!(!needs_snapshot(100, &[40, 60], 1), "history is enough");
        assert!(!needs_snapshot(10, &[90, 95], 1), "the log is short");
        assert!(!needs_snapshot(100, &[10, 60], 48), "it takes what it frees");
        assert!(!needs_snapshot(10, &[10, 60], 6), "it does not fit");
    }
}
