//! Decides when a controller is warm: when its latencies have stopped falling.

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
