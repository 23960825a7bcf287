//! Counts how often each fault occurred, because a fault that never occurs tests nothing.

use std::collections::BTreeMap;
use std::fmt;

/// Counters by what they count.
#[derive(Default)]
pub(super) struct EventCounts(BTreeMap<&'static str, u64>);

impl EventCounts {
    pub(super) fn count_event(&mut self, event: &'static str) {
        self.add_events(event, 1);
    }

    pub(super) fn add_events(&mut self, event: &'static str, times: u64) {
        *self.0.entry(event).or_default() += times;
    }

    pub(super) fn event_count(&self, event: &'static str) -> u64 {
        self.0.get(event).copied().unwrap_or(0)
    }

    pub(super) fn merge(&mut self, other_counts: &Self) {
        for (event, times) in &other_counts.0 {
            self.add_events(event, *times);
        }
    }
}

impl fmt::Display for EventCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (event, times) in &self.0 {
            writeln!(f, "{times:>12} {event}")?;
        }
        Ok(())
    }
}

/// What must have come up in any run that is long enough.
pub(super) const EXPECTED: &[&str] = &[
    "acknowledged writes",
    "answers: done",
    "answers: outcome unknown",
    "answers: outcome unknown, of a leader that was cut off",
    "answers that were lost on their way",
    "batches that were void",
    "brokers fenced because their process had ended",
    "clock jumps",
    "elections",
    "entries that an election cut off",
    "fetches: closed by a leader out of contact",
    "fetches: fenced",
    "fetches: held back at the barrier",
    "fetches: records",
    "leaders cut off",
    "leaders cut off that went on deciding",
    "leaders that began again after settling",
    "majorities without their disks",
    "news that came late",
    "processes that crashed",
    "processes stopped",
    "processes stopped while leading",
    "proposals lost",
    "proposals refused",
    "proposals that came late",
    "requests lost on their way",
    "requests taken together with others",
];
