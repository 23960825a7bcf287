//! The clocks of the operating system, or those of a simulated host.

use std::time::{Instant, UNIX_EPOCH};

use crate::system::environment;
use yakt_core::base::ids::Millis;
use yakt_core::base::time_and_random::{Clock, Ticks};

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    origin: Instant,
}

impl SystemClock {
    /// Ticks count from now on.
    pub fn new() -> Self {
        Self { origin: environment::monotonic_time() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Millis {
        environment::wall_clock_time()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since_epoch| since_epoch.as_millis() as Millis)
    }
    fn ticks(&self) -> Ticks {
        Ticks((environment::monotonic_time() - self.origin).as_micros() as i64)
    }
}
