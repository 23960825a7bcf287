//! Which log entries are older than `yakt.history.retention.ms`.
//!
//! A wall clock can be wrong by a year, on this node or on the leader that stamped the records, and deleted history does
//! not come back. So no wall clock is read. An entry is old if one of two measures says so, and neither can jump:
//!
//! * the steps between the timestamps in the log after it, without steps that are negative or long;
//! * the monotonic time since this process saw it applied. This covers an idle log, and timestamps that stand still.
//!
//! The time in which the whole quorum was stopped is a long step, and does not count.

use std::collections::VecDeque;

use crate::quorum::log::offset_index::OffsetIndex;
use yakt_core::base::time_and_random::Ticks;

/// A longer step between two positions of the index is a jump of a clock, or a pause of the quorum. A leader writes twice
/// a second, which gives a position every few minutes.
const STEP_MS_MAX: i64 = 2 * 3_600_000;
/// Nor may one step be more than this fraction of the retention time.
const STEP_DIVISOR: i64 = 8;
/// The end of the log is noted so many times within the retention time.
const SAMPLES_MAX: i64 = 1_000;

/// The age of the entries of one log.
pub(super) struct HistoryAge {
    /// -1: no entry is too old.
    max_age_ms: i64,
    /// When the entries before this index had been applied, oldest first.
    samples: VecDeque<(Ticks, u64)>,
    /// The index of the last sample that has expired.
    expired_before_index: u64,
}

impl HistoryAge {
    pub(super) fn new(max_age_ms: i64) -> Self {
        Self { max_age_ms, samples: VecDeque::new(), expired_before_index: 0 }
    }

    /// The first entry that is not too old. The entries before `next_index` are applied by now.
    pub(super) fn first_retained_index(
        &mut self,
        index: &OffsetIndex,
        next_index: u64,
        now: Ticks,
    ) -> u64 {
        if self.max_age_ms < 0 {
            // The history has no limit of age.
            return 0;
        }
        let sample_interval_ms = self.max_age_ms / SAMPLES_MAX;
        if self.samples.back().is_none_or(|(at, _)| now.ms_since(*at) >= sample_interval_ms) {
            self.samples.push_back((now, next_index));
        }
        while let Some(&(at, sampled_index)) = self.samples.front()
            && now.ms_since(at) >= self.max_age_ms
        {
            self.expired_before_index = sampled_index;
            self.samples.pop_front();
        }
        self.expired_before_index.max(self.first_retained_by_timestamps(index))
    }

    fn first_retained_by_timestamps(&self, index: &OffsetIndex) -> u64 {
        let counted_steps = 0..=STEP_MS_MAX.min(self.max_age_ms / STEP_DIVISOR);
        // Each position but the first, with the time that counts since the one before it.
        let steps = || {
            index.indexed_batches().zip(index.indexed_batches().skip(1)).map(|(earlier, later)| {
                let step_ms = later.timestamp.saturating_sub(earlier.timestamp);
                (later.entry_index, if counted_steps.contains(&step_ms) { step_ms } else { 0 })
            })
        };
        let mut age_ms: i64 = steps().map(|(_, step_ms)| step_ms).sum();
        let mut first_retained_index = 0;
        for (entry_index, step_ms) in steps() {
            if age_ms <= self.max_age_ms {
                break;
            }
            (first_retained_index, age_ms) = (entry_index, age_ms - step_ms);
        }
        first_retained_index
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::log::offset_index::{INDEX_INTERVAL_BYTES, IndexedBatch};

    const HOUR: i64 = 3_600_000;
    const WEEK: i64 = 168 * HOUR;
    const YEAR: i64 = 52 * WEEK;

    /// An entry for each of these timestamps.
    fn index_of(timestamps: impl Iterator<Item = i64>) -> OffsetIndex {
        let mut index = OffsetIndex::default();
        for (entry_index, timestamp) in (0..).zip(timestamps) {
            let indexed_batch = IndexedBatch { offset: entry_index as i64, timestamp, entry_index };
            index.push(indexed_batch, 1, INDEX_INTERVAL_BYTES as usize);
        }
        index
    }

    /// The first retained one of 201 hourly entries, when a node starts. `error` is that of the leader's clock at each.
    fn first_retained(max_age_ms: i64, error: impl Fn(i64) -> i64) -> u64 {
        let index = index_of((0..=200).map(|hour| hour * HOUR + error(hour)));
        HistoryAge::new(max_age_ms).first_retained_index(&index, 201, Ticks(0))
    }

    #[test]
    fn age_is_the_time_that_has_passed_in_the_log() {
        assert_eq!(first_retained(WEEK, |_| 0), 32);
        assert_eq!(first_retained(WEEK, |_| -YEAR), 32);
        assert_eq!(first_retained(YEAR, |_| 0), 0);
        assert_eq!(first_retained(-1, |_| 0), 0);
        assert_eq!(first_retained(0, |_| 0), 201);
    }

    #[test]
    fn jump_of_the_timestamps_ages_no_entry() {
        let ahead = |hours: std::ops::Range<i64>| {
            first_retained(WEEK, |hour| if hours.contains(&hour) { YEAR } else { 0 })
        };
        assert_eq!(ahead(200..201), 31, "it has just jumped");
        assert_eq!(ahead(100..201), 31, "it stays ahead");
        assert_eq!(ahead(100..101), 30, "it was ahead for a moment");
        assert_eq!(ahead(0..100), 31, "an old log is ahead, and new records are right");
    }

    #[test]
    fn entries_with_one_timestamp_expire_by_the_monotonic_clock() {
        let index = index_of(std::iter::repeat_n(YEAR, 10));
        let mut age = HistoryAge::new(WEEK);
        for minute in 0..2 * WEEK / 60_000 {
            let now = Ticks(0).plus_ms(minute * 60_000);
            let first_retained = age.first_retained_index(&index, 10 + minute as u64, now) as i64;
            match minute - WEEK / 60_000 {
                ..0 => assert_eq!(first_retained, 0),
                // A sample is taken every 11 minutes.
                expired => assert!((expired..=10 + expired).contains(&first_retained), "{minute}"),
            }
            assert!(age.samples.len() <= SAMPLES_MAX as usize + 1);
        }
    }
}
