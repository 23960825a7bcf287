//! The types of time and random numbers. This crate gets both as arguments, and the crate `yakt` takes
//! them from its module `system` (`clippy.toml` enforces it).

pub mod log_rate_limit;

use std::cell::RefCell;
use std::sync::atomic::{AtomicI64, Ordering};

use jiff::Timestamp;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::base::ids::{Millis, Uuid, directory};

/// Monotonic time in microseconds since some moment before the process started. Deadlines and sessions use
/// it, because it never goes back and ignores leap seconds and NTP steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticks(pub i64);

impl Ticks {
    /// This time plus some milliseconds.
    pub fn plus_ms(self, ms: i64) -> Self {
        Self(self.0.saturating_add(ms.saturating_mul(1000)))
    }
    /// Milliseconds from `earlier_ticks` to this time; negative if `earlier_ticks` is later.
    pub fn ms_since(self, earlier_ticks: Self) -> i64 {
        self.0.saturating_sub(earlier_ticks.0) / 1000
    }
}

/// A source of time.
pub trait Clock: Send + Sync {
    /// Wall-clock time, for records and for display.
    fn now(&self) -> Millis;
    /// Monotonic time, for deadlines.
    fn ticks(&self) -> Ticks;
}

/// A clock that tests advance by hand.
#[derive(Debug, Default)]
pub struct ManualClock {
    now: AtomicI64,
    ticks: AtomicI64,
}

impl ManualClock {
    /// A clock at wall-clock time `now` and zero ticks.
    pub fn at(now: Millis) -> Self {
        Self { now: AtomicI64::new(now), ticks: AtomicI64::new(0) }
    }
    /// Advances wall-clock and monotonic time.
    pub fn advance_ms(&self, ms: i64) {
        self.now.fetch_add(ms, Ordering::SeqCst);
        self.ticks.fetch_add(ms * 1000, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Millis {
        self.now.load(Ordering::SeqCst)
    }
    fn ticks(&self) -> Ticks {
        Ticks(self.ticks.load(Ordering::SeqCst))
    }
}

/// Pseudo-random numbers from a seed. Decisions draw ids and placement from them, so a test with a fixed seed
/// always gets the same records.
#[derive(Debug)]
pub struct RandomSource(RefCell<SmallRng>);

impl RandomSource {
    /// A source with a fixed seed.
    pub fn seeded(seed: u64) -> Self {
        Self(RefCell::new(SmallRng::seed_from_u64(seed)))
    }
    /// A source that draws from this generator.
    pub fn new(generator: SmallRng) -> Self {
        Self(RefCell::new(generator))
    }
    /// A number from 0 to `upper_bound` - 1; 0 where `upper_bound` is 0.
    pub fn below(&self, upper_bound: usize) -> usize {
        if upper_bound == 0 { 0 } else { self.0.borrow_mut().random_range(0..upper_bound) }
    }
    /// A random id as Kafka makes them: version 4, never a reserved one, and never with a text that begins
    /// with `-`, which command lines would parse as an option (`Uuid.randomUuid`, 4.3.1).
    pub fn uuid(&self) -> Uuid {
        loop {
            let id = uuid::Builder::from_random_bytes(self.0.borrow_mut().random()).into_uuid();
            let begins_with_dash = id.as_u128() >> 122 == 62;
            if !directory::is_reserved(id) && !begins_with_dash {
                return id;
            }
        }
    }
}

/// A time in UTC in a format of `strftime`; as plain milliseconds if the calendar has no such year.
pub fn format_time(time: Millis, format: &str) -> String {
    Timestamp::from_millisecond(time)
        .map_or_else(|_| time.to_string(), |timestamp| timestamp.strftime(format).to_string())
}

/// A remaining time, rounded up: `25 s`, `4 min 31 s`, `5 min`, `2 h 10 min`.
pub(crate) fn time_left_text(ms: Millis) -> String {
    let seconds = ms.max(1).unsigned_abs().div_ceil(1_000);
    let (count, units) = if seconds < 3_600 {
        (seconds, ["min", "s"])
    } else {
        (seconds.div_ceil(60), ["h", "min"])
    };
    let parts = [count / 60, count % 60].into_iter().zip(units).filter(|(count, _)| *count > 0);
    parts.map(|(count, unit)| format!("{count} {unit}")).collect::<Vec<_>>().join(" ")
}

/// A time in UTC as in RFC 3339: `2026-11-24T08:10:00Z`.
pub fn utc(time: Millis) -> String {
    format_time(time, "%Y-%m-%dT%H:%M:%SZ")
}
