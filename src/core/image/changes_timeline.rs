//! Where the log has left its earlier course: a recovery, which uses offsets a second time, and periods of timestamps that
//! a leader has taken back. A cursor from before either does not say what its owner has seen.

use imbl::Vector;

use crate::base::ids::{Millis, Offset, Stamp};

use super::Image;
use super::offset_times::TIME_CORRECTION_MIN_MS;

/// Recoveries within this time share their stored offset, by which releases up to 0.7.0 judge cursors.
const RECENT_RECOVERY_MS: Millis = 24 * 60 * 60 * 1000;
/// Most periods of corrected timestamps that are kept; the oldest are removed first.
const PERIODS_MAX: usize = 16;

/// The last recovery and the corrected timestamps. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct TimelineBreaks {
    /// The time of the last recovery, and the offset of the first of those that followed each other closely.
    recovery: Option<Stamp>,
    /// The first and the last timestamp of each period.
    corrected_periods: Vector<(Millis, Millis)>,
}

impl TimelineBreaks {
    /// A recovery has written this record.
    pub(super) fn on_recovery(&mut self, stamp: Stamp) {
        let offset = self.recent_recovery(stamp.time).map_or(stamp.offset, |last| last.offset);
        self.recovery = Some(Stamp { offset, ..stamp });
    }

    /// The log time goes back to `time`. `log_times` are those of the log so far, in ascending order.
    pub(super) fn on_time_corrected(
        &mut self,
        time: Millis,
        log_times: impl Iterator<Item = Millis>,
    ) {
        let mut periods: Vec<(Millis, Millis)> = Vec::new();
        for log_time in log_times.filter(|log_time| *log_time > time) {
            // Not every time is known: those of older batches are thinned out.
            let first = log_time.saturating_sub(TIME_CORRECTION_MIN_MS).max(time + 1);
            let is_full = periods.len() == PERIODS_MAX;
            match periods.last_mut() {
                Some((_, last)) if is_full || first <= *last => *last = log_time,
                _ => periods.push((first, log_time)),
            }
        }
        periods.into_iter().for_each(|period| self.add_period(period));
        self.recovery = self.recovery.map(|stamp| Stamp { time: stamp.time.min(time), ..stamp });
    }

    fn add_period(&mut self, period: (Millis, Millis)) {
        self.corrected_periods.push_back(period);
        if self.corrected_periods.len() > PERIODS_MAX {
            self.corrected_periods.pop_front();
        }
    }

    fn recent_recovery(&self, log_time: Millis) -> Option<Stamp> {
        self.recovery.filter(|stamp| log_time.saturating_sub(stamp.time) < RECENT_RECOVERY_MS)
    }

    /// Entries for the end of the list of log times beside a snapshot. Their offsets are negative, so releases before
    /// 0.3.0 skip them: odd for the recovery, even for a period.
    pub(super) fn to_time_entries(&self) -> impl Iterator<Item = (Offset, Millis)> + '_ {
        let recovery = self.recovery.map(|stamp| (-1 - 2 * stamp.offset, stamp.time));
        let period = |(first, last): &(Millis, Millis)| (-2 - 2 * first, *last);
        recovery.into_iter().chain(self.corrected_periods.iter().map(period))
    }

    /// The inverse of [`Self::to_time_entries`], for one entry.
    pub(super) fn add_time_entry(&mut self, offset: Offset, time: Millis) {
        let value = (-1 - offset) / 2;
        if offset % 2 == 0 {
            self.add_period((value, time));
        } else {
            self.recovery = Some(Stamp { offset: value, time });
        }
    }
}

impl Image {
    /// The time of the last recovery, however long ago.
    pub fn last_recovery_time(&self) -> Option<Millis> {
        self.timeline_breaks.recovery.map(|stamp| stamp.time)
    }

    /// Whether this time may be the timestamp of a record that was lost, or one that was corrected.
    pub fn is_ambiguous_time(&self, time: Millis) -> bool {
        let mut periods = self.timeline_breaks.corrected_periods.iter();
        self.last_recovery_time().is_some_and(|recovery_time| time < recovery_time)
            || periods.any(|(first, last)| (*first..=*last).contains(&time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::SnapshotLoader;
    use crate::image::offset_times::OffsetTimes;
    use crate::records::{NoOpRecord, Record};
    use crate::rules::epoch_jump::raise_epochs;

    const NOW: Millis = 1_800_000_000_000;
    const HOUR: Millis = 3_600_000;

    fn write(image: &mut Image, time: Millis, records: &[Record]) {
        image.apply_records(image.end_offset(), 1, time, records, &[]).unwrap();
    }

    fn write_no_ops(image: &mut Image, times: &[Millis]) {
        times.iter().for_each(|time| write(image, *time, &[NoOpRecord {}.into()]));
    }

    fn recover(image: &mut Image, time: Millis) {
        let records: Vec<_> = raise_epochs(image).collect();
        write(image, time, &records);
    }

    fn reloaded(image: &Image) -> Image {
        let extra_state = Some(image.side_bytes().into());
        let mut loader = SnapshotLoader::new(image.end_offset(), 1, extra_state).unwrap();
        image.snapshot_records().for_each(|record| loader.load_record(&record).unwrap());
        loader.finish().unwrap()
    }

    #[test]
    fn last_recovery_survives_a_snapshot() {
        let mut image = Image::default();
        write_no_ops(&mut image, &[NOW - HOUR]);
        assert_eq!(image.last_recovery_time(), None);
        recover(&mut image, NOW);
        recover(&mut image, NOW + HOUR);
        let mut image = reloaded(&image);
        write_no_ops(&mut image, &[NOW + 25 * HOUR]);
        assert_eq!(image.timeline_breaks.recovery, Some(Stamp { offset: 1, time: NOW + HOUR }));
        assert!(image.is_ambiguous_time(NOW + HOUR - 1) && !image.is_ambiguous_time(NOW + HOUR));
    }

    #[test]
    fn corrected_timestamps_stay_ambiguous_when_the_clocks_reach_them() {
        let mut image = Image::default();
        write_no_ops(&mut image, &[NOW, NOW + HOUR, NOW + HOUR + 500, NOW + 1_000]);
        write_no_ops(&mut image, &[NOW + 2 * HOUR]);
        let times = [NOW, NOW + 1_000, NOW + HOUR / 2, NOW + HOUR + 500, NOW + HOUR + 501];
        for image in [reloaded(&image), image] {
            let actual = times.map(|time| image.is_ambiguous_time(time));
            assert_eq!(actual, [false, false, false, true, false]);
        }
    }

    /// Older releases pass every entry of the list to `add_batch_time`.
    #[test]
    fn older_releases_skip_the_entries() {
        let mut image = Image::default();
        recover(&mut image, NOW);
        write_no_ops(&mut image, &[NOW + HOUR, NOW + 1]);
        let entries: Vec<_> = image.timeline_breaks.to_time_entries().collect();
        assert_eq!(entries.len(), 2);
        let mut times = OffsetTimes::default();
        for (offset, time) in image.offset_times.iter().chain(entries) {
            times.add_batch_time(offset, time);
        }
        assert!(times.iter().eq(image.offset_times.iter()));
    }
}
