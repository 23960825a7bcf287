//! Percentiles.

use std::time::Duration;

/// Durations of one kind.
#[derive(Clone, Debug, Default)]
pub(crate) struct Samples(Vec<Duration>);

impl Samples {
    pub(crate) fn push(&mut self, duration: Duration) {
        self.0.push(duration);
    }

    pub(crate) fn append(&mut self, mut other_samples: Self) {
        self.0.append(&mut other_samples.0);
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The smallest value that at least so much of the samples (0 to 1) do not exceed, in
    /// milliseconds; not a number if there is none.
    pub(crate) fn quantile_ms(&self, quantile: f64) -> f64 {
        let mut sorted_samples = self.0.clone();
        sorted_samples.sort_unstable();
        let rank = (quantile * sorted_samples.len() as f64).ceil() as usize;
        let sample = sorted_samples.get(rank.saturating_sub(1));
        sample.map_or(f64::NAN, |duration| duration.as_secs_f64() * 1e3)
    }
}

impl FromIterator<Duration> for Samples {
    fn from_iter<I: IntoIterator<Item = Duration>>(durations: I) -> Self {
        Self(durations.into_iter().collect())
    }
}

/// The middle value, or the mean of the middle two; not a number if there is none.
pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted_values = values.to_vec();
    sorted_values.sort_unstable_by(f64::total_cmp);
    let middle = sorted_values.len() / 2;
    match sorted_values.get(middle) {
        Some(upper) if sorted_values.len().is_multiple_of(2) => {
            (sorted_values[middle - 1] + upper) / 2.0
        }
        Some(value) => *value,
        None => f64::NAN,
    }
}
