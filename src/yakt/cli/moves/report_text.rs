//! A report of moves as text.

use crate::cli::text_table::format_table;
use yakt_core::api::yakt_only::MovesAction;
use yakt_core::base::text::phrases::count_text;
use yakt_core::base::time_and_random::utc;
use yakt_core::moves::report::{BrokerMoves, MoveState, MovesReport, PartitionMove, size_text};
use yakt_core::moves::summary::MoveSummary;

/// The response to this action, with at most `limit` partitions.
pub(super) fn format_response(
    action: &MovesAction,
    report: &MovesReport,
    is_plan: bool,
    limit: usize,
) -> String {
    let mut lines = Vec::new();
    match action {
        MovesAction::CancelDecommission(_) | MovesAction::CancelRebalance => {
            return "Cancelled. Running moves are taken back; completed moves stay.".to_owned();
        }
        MovesAction::CancelReplicationFactor(_) => {
            return "Cancelled. Running copies are taken back. Completed changes stay, so the partitions of a topic may \
                    differ in their number of replicas.".to_owned();
        }
        _ if report.state == MoveState::Idle => {
            lines.push("No decommission or rebalance is in progress.".to_owned());
            lines.extend(report.notes.iter().map(|text| format!("  {text}.")));
            lines.extend(report.last.iter().flat_map(format_summary));
            return lines.join("\n");
        }
        _ if is_plan => lines.push(format!("Plan: {}", format_totals(report, true))),
        _ => {
            lines.push(format!("State: {}; {}", report.state.name(), format_totals(report, false)))
        }
    }
    if !report.operations.is_empty() && (!is_plan || report.operations.len() > 1) {
        lines.push(format!("Operation: {}", report.operations.join("; ")));
    }
    lines.extend(report.reasons.iter().chain(&report.notes).map(|text| format!("  {text}.")));
    let last_summary = report.last.iter().filter(|_| report.state == MoveState::Empty && !is_plan);
    lines.extend(last_summary.flat_map(format_summary));
    lines.push(String::new());
    let header = ["Broker", "Rack", "Replicas", "Leaders", "Size", "Decommission"];
    lines.extend(format_table(
        header,
        report.brokers.iter().map(|broker| broker_row(broker, is_plan)),
    ));
    if !report.moves.is_empty() {
        lines.push(String::new());
        let rows = report.moves.iter().take(limit).map(partition_row);
        lines.extend(format_table(["Partition", "From", "To", "Size", "Left", "State"], rows));
        let omitted_count = report.partitions_left.saturating_sub(report.moves.len().min(limit));
        lines.extend((omitted_count > 0).then(|| format!("and {omitted_count} more")));
    }
    let empty_brokers = report
        .brokers
        .iter()
        .filter(|broker| !is_plan && broker.decommission == Some(MoveState::Empty));
    lines.extend(empty_brokers.map(|broker| {
        format!(
            "\nBroker {} is empty and can be stopped. It is unregistered when it has stopped.",
            broker.id
        )
    }));
    lines.join("\n") + if is_plan { "\n" } else { "" }
}

fn format_summary(summary: &MoveSummary) -> Vec<String> {
    let result = if summary.is_cancelled { "was cancelled" } else { "was completed" };
    let mut parts = vec![format!("{} moved", count_text(summary.partitions_moved, "partition"))];
    parts.extend(
        (summary.leader_changes > 0).then(|| count_text(summary.leader_changes, "leader change")),
    );
    parts.extend(
        summary
            .bytes_copied
            .filter(|bytes| *bytes > 0)
            .map(|bytes| format!("{} copied", size_text(bytes))),
    );
    let since_suffix = if summary.is_partial { " since the active controller changed" } else { "" };
    let header =
        format!("Last operation: the {} {result} at {}.", summary.operation, utc(summary.ended_ms));
    let figures =
        format!("  {} in {}{since_suffix}.", parts.join(", "), format_seconds(summary.seconds));
    [header, figures]
        .into_iter()
        .chain(summary.notes.iter().map(|text| format!("  {text}.")))
        .collect()
}

/// What is left to do. A plan has no figures of what was done before.
pub(super) fn format_totals(report: &MovesReport, is_plan: bool) -> String {
    let leaders = report.leader_changes_left;
    let removals = report.removals_left;
    let copies = report.partitions_left.saturating_sub(leaders + removals);
    let mut parts = Vec::new();
    parts.extend(
        (copies > 0 || leaders + removals == 0)
            .then(|| format!("{} to move", count_text(copies, "partition"))),
    );
    parts.extend(
        (removals > 0)
            .then(|| format!("{} to get fewer replicas", count_text(removals, "partition"))),
    );
    parts.extend((leaders > 0).then(|| count_text(leaders, "leader change")));
    if copies > 0 {
        parts.extend(report.bytes_left.map(|bytes| format!("{} to copy", size_text(bytes))));
        parts.extend(
            report
                .bytes_done
                .filter(|bytes| *bytes > 0 && !is_plan)
                .map(|bytes| format!("{} done", size_text(bytes))),
        );
        parts.extend(
            report
                .bytes_per_second
                .filter(|_| !is_plan)
                .map(|rate| format!("{}/s", size_text(rate))),
        );
        parts.extend(match report.seconds_left {
            Some(seconds) => Some(format!("about {}", format_seconds(seconds))),
            None => report.bytes_left.map(|_| "the copies come no closer to their end".to_owned()),
        });
        parts.push(format!("throttle {}/s for each broker", size_text(report.throttle)));
    }
    parts.join(", ")
}

fn format_seconds(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{:.1} h", seconds as f64 / 3_600.0),
    }
}

fn broker_row(broker: &BrokerMoves, is_plan: bool) -> [String; 6] {
    let change = |current_value: String, new_value: String| {
        if current_value == new_value {
            current_value
        } else {
            format!("{current_value} -> {new_value}")
        }
    };
    let state = broker.decommission.map(|state| match state {
        MoveState::Moving if is_plan => MoveState::Planned.name(),
        state => state.name(),
    });
    [
        broker.id.to_string(),
        broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
        change(broker.replicas.to_string(), broker.replicas_after.to_string()),
        change(broker.leaders.to_string(), broker.leaders_after.to_string()),
        change(format_optional_size(broker.bytes), format_optional_size(broker.bytes_after)),
        state.unwrap_or_default().to_owned(),
    ]
}

fn partition_row(partition: &PartitionMove) -> [String; 6] {
    let ids = |list: &[i32]| list.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let copies = partition.to.iter().any(|broker| !partition.from.contains(broker));
    let size = |bytes| if copies { format_optional_size(bytes) } else { "-".to_owned() };
    let state = match partition.to.first() {
        _ if partition.to.len() < partition.from.len() => {
            format!("{} (fewer replicas)", partition.state.name())
        }
        Some(leader) if !copies => {
            format!("{} (broker {leader} becomes leader)", partition.state.name())
        }
        _ => partition.state.name().to_owned(),
    };
    [
        format!("{}-{}", partition.topic, partition.partition),
        ids(&partition.from),
        if partition.to == partition.from { "same".to_owned() } else { ids(&partition.to) },
        size(partition.bytes),
        size(partition.bytes_left),
        state,
    ]
}

fn format_optional_size(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "unknown".to_owned(), size_text)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn plan_separates_copies_removals_and_leader_changes() {
        let planned_move = |partition, from: &[i32], to: &[i32]| PartitionMove {
            topic: "a".to_owned(),
            partition,
            from: from.to_vec(),
            to: to.to_vec(),
            state: MoveState::Planned,
            ..PartitionMove::default()
        };
        let report = MovesReport {
            state: MoveState::Moving,
            partitions_left: 3,
            leader_changes_left: 2,
            removals_left: 1,
            bytes_left: Some(0),
            bytes_done: Some(5_000),
            moves: vec![
                planned_move(0, &[1, 2], &[1]),
                planned_move(1, &[1, 2], &[2, 1]),
                planned_move(2, &[3, 1], &[3, 1]),
            ],
            ..MovesReport::default()
        };
        expect![[r#"
            Plan: 1 partition to get fewer replicas, 2 leader changes

            Broker  Rack  Replicas  Leaders  Size  Decommission

            Partition  From  To    Size  Left  State
            a-0        1,2   1     -     -     planned (fewer replicas)
            a-1        1,2   2,1   -     -     planned (broker 2 becomes leader)
            a-2        3,1   same  -     -     planned (broker 3 becomes leader)
        "#]]
        .assert_eq(&format_response(&MovesAction::Show, &report, true, 20));
        let copying_report =
            MovesReport { partitions_left: 4, bytes_left: Some(7), throttle: 9, ..report };
        assert!(!format_totals(&copying_report, true).contains("done"));
        assert!(
            format_totals(&copying_report, false)
                .contains("7 B to copy, 5.0 kB done, the copies come no closer")
        );
    }
}
