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
struct WarmUp {
    lowest_latencies: Vec<f64>,
    steady_round_count: usize,
}

impl WarmUp {
    /// Notes the latencies of a round, always in the same order.
    fn record_round(&mut self, latencies: &[f64]) {
        self.lowest_latencies.resize(latencies.len(), f64::INFINITY);
        self.steady_round_count += 1;
        for (lowest_latency, latency) in self.lowest_latencies.iter_mut().zip(latencies) {
            if *latency < *lowest_latency * IMPROVEMENT_RATIO {
                (*lowest_latency, self.steady_round_count) = (*latency, 0);
            }
        }
    }

    fn is_warm(&self) -> bool {
        self.steady_round_count >= STEADY_ROUNDS
    }
}

/// Repeats `round`, which returns its costs, until they have stopped falling. It gets this fraction of the time for a warm-up.
pub(crate) async fn warm_up<const N: usize>(
    subject: Subject,
    workload: &Workload,
    time_divisor: u32,
    mut round: impl AsyncFnMut() -> Result<[f64; N]>,
) -> Result<Duration> {
    let (time_min, time_max) = match subject {
        Subject::Yakt => (Duration::ZERO, workload.yakt_warm_up_max),
        _ => (workload.apache_warm_up_min, workload.apache_warm_up_max),
    };
    let (start, mut progress) = (Instant::now(), WarmUp::default());
    while start.elapsed() * time_divisor < if progress.is_warm() { time_min } else { time_max } {
        progress.record_round(&round().await?);
    }
    Ok(start.elapsed())
}

/// Repeats a measurement until its cost has stopped falling, and returns the runs after that.
pub(crate) async fn measure_warm(
    subject: Subject,
    workload: &Workload,
    measure: impl AsyncFn() -> Result<f64>,
) -> Result<Vec<f64>> {
    warm_up(subject, workload, SINGLE_LOAD_DIVISOR, async || Ok([measure().await?])).await?;
    let mut costs = Vec::new();
    for _ in 0..workload.run_count {
        costs.push(measure().await?);
    }
    Ok(costs)
}
