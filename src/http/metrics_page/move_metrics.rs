//! Metrics of decommissions and rebalances. Only the active controller has values other than zero.

use super::text_format::{MetricsPage, label, single};
use crate::rules::moves::report::{MoveState, MovesReport};

/// Adds the metrics of this report, which a follower lacks.
pub(super) fn add_to(page: &mut MetricsPage, report: Option<&MovesReport>) {
    let is_in = |state| f64::from(u8::from(report.is_some_and(|report| report.state == state)));
    let states = MoveState::OVERALL.map(|state| (label("state", state.name()), is_in(state)));
    let help = "1 for the state of decommissions and rebalances, on the active controller";
    page.metric("yakt_moves_state", "gauge", help, states);
    let mut gauge = |name, help, value: fn(&MovesReport) -> u64| {
        page.metric(name, "gauge", help, single(report.map_or(0, value) as f64));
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
