//! The metrics of this node's disk and of its links to the other controllers.

use super::text_format::{MetricsPage, label_pair, single_series};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::quorum_metrics::QuorumMetrics;

pub(super) fn add_quorum_metrics(page: &mut MetricsPage, metrics: &QuorumMetrics) {
    let syncs = &metrics.sync_time;
    let help = "Syncs of the metadata log";
    page.add_metric("yakt_log_syncs_total", "counter", help, single_series(syncs.count() as f64));
    let help = "Time that the syncs of the metadata log took";
    let seconds = single_series(syncs.sum_ms() / 1e3);
    page.add_metric("yakt_log_sync_seconds_total", "counter", help, seconds);
    let help = "The longest sync of the metadata log since the start";
    let seconds = single_series(syncs.max_ms() / 1e3);
    page.add_metric("yakt_log_sync_max_seconds", "gauge", help, seconds);
    let help =
        "For how long the current sync of the metadata log has been running; 0 if there is none";
    let seconds = single_series(metrics.sync_running_ms.get() as f64 / 1e3);
    page.add_metric("yakt_log_sync_running_seconds", "gauge", help, seconds);
    let round_trips = lock(&metrics.round_trip_seconds).clone().into_iter();
    let series = round_trips.map(|(id, seconds)| (label_pair("peer", &id.to_string()), seconds));
    let help = "The round trip to each other controller that has answered recently";
    page.add_metric("yakt_peer_round_trip_seconds", "gauge", help, series);
}
