//! Warns if the log that `yakt dump` or `yakt tail` prints begins later than the user has asked for.

use super::history_source::print_warning;
use crate::admin::inspect::MetadataSource;
use crate::http::OffsetOrTime;
use yakt_core::base::ids::Stamp;
use yakt_core::base::time_and_random::utc;
use yakt_core::records::batch::Batch;

/// Compares the beginning of one log with the requested start, once.
pub(super) struct LogStartCheck {
    /// `None` stands for offset 0.
    start_position: Option<OffsetOrTime>,
    is_done: bool,
}

impl LogStartCheck {
    pub(super) fn new(start_position: Option<OffsetOrTime>) -> Self {
        Self { start_position, is_done: false }
    }

    /// Takes each batch of the log, in order.
    pub(super) fn note_batch(&mut self, batch: &Batch) {
        self.check_once(Stamp { offset: batch.base_offset(), time: batch.time() });
    }

    /// Ends the check. A log without batches begins at the end of its snapshot.
    pub(super) fn finish(mut self, source: &MetadataSource) -> anyhow::Result<()> {
        if !self.is_done {
            let state = source.first_state()?;
            self.check_once(Stamp { offset: state.end_offset(), time: state.last_time() });
        }
        Ok(())
    }

    /// Takes this position as the beginning of the log, unless an earlier call has named one.
    pub(super) fn check_once(&mut self, log_start: Stamp) {
        if std::mem::replace(&mut self.is_done, true) {
            return;
        }
        let is_later = match self.start_position {
            Some(OffsetOrTime::Time(time)) => time <= log_start.time,
            Some(OffsetOrTime::Offset(offset)) => offset < log_start.offset,
            None => true,
        };
        if is_later && log_start.offset > 0 {
            print_warning(&format!(
                "this log has no changes before offset {} ({})",
                log_start.offset,
                utc(log_start.time)
            ));
        }
    }
}
