//! Maps offsets to log times: exactly for the newest batches, less exactly for older ones.

use imbl::Vector;

use crate::base::ids::{Millis, Offset};

/// Most entries kept. If the table is full, every second entry of the older half is removed. So the time of a
/// batch that is n entries old has an error of about n / 8,000 of its age.
pub(super) const TIMES_MAX: usize = 16_384;

/// The log time is set back only by more than this. If it is less far ahead, it stands still until the clocks reach it.
pub(super) const TIME_CORRECTION_MIN_MS: i64 = 60_000;

/// Pairs of (first offset, log time), both increasing: one for each batch whose time is newer than that of
/// the previous one. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct OffsetTimes(Vector<(Offset, Millis)>);

impl OffsetTimes {
    /// Adds a batch that begins at this offset and has this time.
    pub(super) fn add_batch_time(&mut self, offset: Offset, time: Millis) {
        if self
            .0
            .last()
            .is_some_and(|(base_offset, last_time)| *last_time >= time || *base_offset >= offset)
        {
            return;
        }
        if self.0.len() >= TIMES_MAX {
            let newer_times = self.0.split_off(TIMES_MAX / 2);
            let mut thinned_times: Vector<_> = self.0.iter().step_by(2).copied().collect();
            thinned_times.append(newer_times);
            self.0 = thinned_times;
        }
        self.0.push_back((offset, time));
    }

    /// Replaces all later times by this one, which is the latest at which their batches can have been written.
    pub(super) fn lower_times_to(&mut self, time: Millis) {
        let position = self.0.binary_search_by_key(&time, |(_, entry_time)| *entry_time);
        let earlier_count = position.unwrap_or_else(|next_index| next_index);
        if let Some((offset, _)) = self.0.get(earlier_count).copied() {
            self.0.truncate(earlier_count);
            self.0.push_back((offset, time));
        }
    }

    /// The log time of this offset, or an older one if the exact time is no longer stored. 0 if nothing is
    /// known.
    pub(super) fn time_at(&self, offset: Offset) -> Millis {
        if let Some((_, time)) = self.0.last().filter(|(base_offset, _)| *base_offset <= offset) {
            return *time;
        }
        let position = self.0.binary_search_by_key(&offset, |(base_offset, _)| *base_offset);
        let index = position.map_or_else(|next_index| next_index.checked_sub(1), Some);
        index.and_then(|i| self.0.get(i)).map_or(0, |(_, time)| *time)
    }

    /// [`time_at`](Self::time_at) for offsets that do not decrease, with one search for each entry.
    pub(super) fn ascending_time_lookup(&self) -> impl FnMut(Offset) -> Millis {
        let (mut time, mut next_base_offset) = (0, Offset::MIN);
        move |offset| {
            if offset >= next_base_offset {
                let position =
                    self.0.binary_search_by_key(&offset, |(base_offset, _)| *base_offset);
                let next_index = position.map_or_else(|next_index| next_index, |index| index + 1);
                time = next_index.checked_sub(1).map_or(0, |index| self.0[index].1);
                next_base_offset = self.0.get(next_index).map_or(Offset::MAX, |entry| entry.0);
            }
            time
        }
    }

    /// An offset that precedes everything with a log time of at least `time`; `None` if no such offset is
    /// known. `end` is the end of the log.
    pub(super) fn offset_before(&self, time: Millis, end: Offset) -> Option<Offset> {
        let older_count = self.0.binary_search_by_key(&time, |(_, entry_time)| *entry_time);
        let older_count = older_count.unwrap_or_else(|next_index| next_index);
        if older_count == self.0.len() && older_count > 0 {
            return Some(end - 1);
        }
        older_count.checked_sub(1).and_then(|i| self.0.get(i)).map(|(offset, _)| *offset)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Offset, Millis)> + '_ {
        self.0.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_offset_times_are_exact() {
        let mut times = OffsetTimes::default();
        for (offset, time) in [(0, 1000), (3, 1000), (5, 1010), (9, 2000)] {
            times.add_batch_time(offset, time);
        }
        let actual = [0, 4, 5, 8, 9, 100].map(|offset| times.time_at(offset));
        assert_eq!(actual, [1000, 1000, 1010, 1010, 2000, 2000]);
        assert_eq!([0, 4, 5, 8, 9, 100].map(times.ascending_time_lookup()), actual);
        let offsets_before =
            [1000, 1001, 1010, 2000, 2001].map(|time| times.offset_before(time, 12));
        assert_eq!(offsets_before, [None, Some(0), Some(0), Some(5), Some(11)]);
        assert_eq!(OffsetTimes::default().offset_before(5, 0), None);
    }

    #[test]
    fn old_offset_times_stay_lower_bounds() {
        let mut times = OffsetTimes::default();
        let end = 10 * TIMES_MAX as i64;
        for offset in 0..end {
            times.add_batch_time(offset, offset * 7);
        }
        assert!(times.0.len() <= TIMES_MAX);
        for offset in (0..end).step_by(1001) {
            assert!(times.time_at(offset) <= offset * 7);
            assert!(
                times
                    .offset_before(offset * 7, end)
                    .is_none_or(|earlier_offset| earlier_offset < offset)
            );
        }
        assert_eq!(times.time_at(end - 5), (end - 5) * 7);
    }
}
