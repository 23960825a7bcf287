//! The metric of topic policies. Each stored rule has a series from the start, so that its first violation is an increase.

use super::text_format::{MetricsPage, label_pair};
use yakt_core::base::metrics::Metrics;
use yakt_core::image::Image;
use yakt_core::rules::policy::{self, PROTECTED_BY_NAME, PolicyMode};

pub(super) fn add_policy_metrics(page: &mut MetricsPage, metrics: &Metrics, image: &Image) {
    let mut counts = metrics.policy_violations();
    let by_name = (PROTECTED_BY_NAME, PolicyMode::Enforce);
    for (rule, mode) in policy::stored_modes(image).into_iter().chain([by_name]) {
        counts.entry((rule.into(), mode.name())).or_default();
    }
    let series = counts.into_iter().map(|((rule, mode), count)| {
        (format!("{},{}", label_pair("rule", &rule), label_pair("mode", mode)), count as f64)
    });
    let help = "Violations of topic policies by requests that this node decided; (protected): protection by name";
    page.add_metric("yakt_policy_violations_total", "counter", help, series);
}
