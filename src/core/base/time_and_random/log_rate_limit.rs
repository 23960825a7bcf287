//! Limits the lines that a client can cause in the log by repeating a request.

use std::collections::BTreeMap;

use super::Ticks;

/// Most subjects whose last line is remembered. Beyond it, all are forgotten.
const SUBJECTS_MAX: usize = 5_000;

/// Allows one line for each subject in `INTERVAL_MS`, and counts the events that get none.
pub struct LogRateLimit<Subject, const INTERVAL_MS: i64> {
    last_lines: BTreeMap<Subject, LastLine>,
}

struct LastLine {
    time: Ticks,
    events_since: u64,
}

impl<Subject, const INTERVAL_MS: i64> Default for LogRateLimit<Subject, INTERVAL_MS> {
    fn default() -> Self {
        Self { last_lines: BTreeMap::new() }
    }
}

impl<Subject: Ord, const INTERVAL_MS: i64> LogRateLimit<Subject, INTERVAL_MS> {
    /// Whether an event of this subject would get a line now.
    pub fn is_due(&self, subject: &Subject, now: Ticks) -> bool {
        self.last_lines.get(subject).is_none_or(|line| now.ms_since(line.time) >= INTERVAL_MS)
    }

    /// Adds `count` events. If the first of them gets a line, returns the number of those that have got none since the last line.
    pub fn add_events(&mut self, subject: Subject, count: u64, now: Ticks) -> Option<u64> {
        if !self.is_due(&subject, now) {
            self.last_lines.get_mut(&subject)?.events_since += count;
            return None;
        }
        if self.last_lines.len() >= SUBJECTS_MAX {
            self.last_lines.clear();
        }
        let last_line = self.last_lines.insert(subject, LastLine { time: now, events_since: 0 });
        Some(last_line.map_or(0, |line| line.events_since) + count - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subject_gets_one_line_in_the_interval() {
        let mut limit = LogRateLimit::<&str, 1_000>::default();
        let mut add = |subject, count, ms| limit.add_events(subject, count, Ticks(0).plus_ms(ms));
        assert_eq!(add("a", 3, 0), Some(2));
        assert_eq!(add("a", 4, 999), None);
        assert_eq!(add("b", 1, 999), Some(0));
        assert_eq!(add("a", 1, 1_000), Some(4));
    }
}
