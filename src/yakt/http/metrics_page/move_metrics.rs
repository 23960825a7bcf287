//! Metrics of decommissions and rebalances. Only the active controller has values other than zero.

use super::text_format::{MetricsPage, label_pair, single_series};
use yakt_core::moves::report::{MoveState, MovesReport};

/// Adds the metrics of this report, which a follower lacks.
pub(super) fn add_move_metrics(page: &mut MetricsPage, report: Option<&MovesReport>) {
    let state_gauge =
        |state| f64::from(u8::from(report.is_some_and(|report| report.state == state)));
    let states =
        MoveState::OVERALL.map(|state| (label_pair("state", state.name()), state_gauge(state)));
    let help = "1 for the state of decommissions and rebalances, on the active controller";
    page.add_metric("yakt_moves_state", "gauge", help, states);
    let mut gauge = |name, help, value: fn(&MovesReport) -> u64| {
        page.add_metric(name, "gauge", help, single_series(report.map_or(0, value) as f64));
    };
    gauge("yakt_moves_partitions_moving", "Partitions that the controller is moving", |report| {
        report.partitions_moving as u64
    });
    gauge(
        "yakt_moves_partitions_left",
        "Partitions that it is moving or has planned to move",
        |report| report.partitions_left as u64,
    );
    gauge(
        "yakt_moves_left_bytes",
        "Bytes that these moves still have to copy; 0 without sizes",
        |report| report.bytes_left.unwrap_or(0),
    );
    gauge("yakt_moves_blocked_seconds", "Time since moves are blocked: see yakt moves", |report| {
        report.seconds_blocked
    });
}
