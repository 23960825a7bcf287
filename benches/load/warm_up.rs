//! Decides when a controller is warm: when its latencies have stopped falling.

use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::cluster::Subject;

use crate::plan::Workload;

/// One load alone gets this fraction (a third) of the time for a warm-up.
const SINGLE_LOAD_DIVISOR: u32 = 3;
/// A latency has fallen if it is below this share of the lowest one so far.
const IMPROVEMENT_RATIO: f64 = 0.97;
/// A controller is warm after so many rounds in which no latency has fallen.
const STEADY_ROUNDS: usize = 4;

/// The lowest latency of each kind of request, round by round.
#[derive(Default)]
pub(crate) struct WarmUp {
    lowest_latencies: Vec<f64>,
    steady_round_count: usize,
}

impl WarmUp {
    /// Notes the latencies of a round, always in the same order.
    pub(crate) fn record_round(&mut self, latencies: &[f64]) {
        self.lowest_latencies.resize(latencies.len(), f64::INFINITY);
        self.steady_round_count += 1;
        for (lowest_latency, latency) in self.lowest_latencies.iter_mut().zip(latencies) {
            if *latency < *lowest_latency * IMPROVEMENT_RATIO {
                (*lowest_latency, self.steady_round_count) = (*latency, 0);
            }
        }
    }

    pub(crate) fn is_warm(&self) -> bool {
        self.steady_round_count >= STEADY_ROUNDS
    }
}

/// Repeats a measurement until its cost has stopped falling, and returns the runs after that.
pub(crate) async fn measure_warm(
    subject: Subject,
    workload: &Workload,
    measure: impl AsyncFn() -> Result<f64>,
) -> Result<Vec<f64>> {
    let (time_min, time_max) = match subject {
        Subject::Yakt => (Duration::ZERO, workload.yakt_warm_up_max),
        _ => (workload.apache_warm_up_min, workload.apache_warm_up_max),
    };
    let (start, mut warm_up) = (Instant::now(), WarmUp::default());
    while start.elapsed() * SINGLE_LOAD_DIVISOR
        < if warm_up.is_warm() { time_min } else { time_max }
    {
        warm_up.record_round(&[measure().await?]);
    }
    let mut costs = Vec::new();
    for _ in 0..workload.run_count {
        costs.push(measure().await?);
    }
    Ok(costs)
}
