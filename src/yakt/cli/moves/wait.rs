//! `--wait`: shows the progress of the moves on standard error until they end.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;

use super::report_text::format_totals;
use crate::admin::maintenance;
use crate::cli::print_to_stderr;
use crate::cli::waiting::{TimeLimit, print_waiting};
use crate::client::bootstrap_controllers::BootstrapControllers;
use yakt_core::api::yakt_only::{MovesAction, MovesRequest};
use yakt_core::moves::report::{MoveState, MovesReport};

/// Exit status if the moves have not reached their goal; 1 means that no controller answered.
const EXIT_INCOMPLETE: u8 = 2;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Most requests in a row that may fail, as during an election or a restart of the controllers.
const FAILURES_MAX: usize = 60;
/// Blocked or paused moves rest if nothing has moved in this many reports in a row.
const STALLED_REPORTS: usize = 3;
/// Without a terminal, a line is printed for a new state, and for one of this many reports.
const REPORTS_PER_LINE: usize = 10;
const BAR_WIDTH: usize = 20;

/// Follows the moves from this report on. Returns the last report, and the exit status.
pub(super) async fn wait_for_completion(
    controllers: &BootstrapControllers,
    mut report: MovesReport,
    limit: &TimeLimit,
) -> anyhow::Result<(MovesReport, ExitCode)> {
    let is_terminal = io::stderr().is_terminal();
    let mut outcome = WaitOutcome::default();
    let mut printed_state = None;
    let mut reports = 0;
    let mut is_late = false;
    let is_complete = loop {
        if let Some(is_complete) = outcome.check_completion(&report) {
            break is_complete;
        }
        if limit.is_over() {
            is_late = true;
            break false;
        }
        if is_terminal {
            // Line wrapping is off meanwhile, so that the next bar replaces all of this one.
            write!(io::stderr(), "\r\x1b[K\x1b[?7l{}\x1b[?7h", format_progress_bar(&report)).ok();
        } else if printed_state.replace(report.state) != Some(report.state)
            || reports % REPORTS_PER_LINE == 0
        {
            print_to_stderr(&format_progress_bar(&report));
        }
        (report, reports) = (next_report(controllers, limit).await?, reports + 1);
    };
    if is_terminal {
        write!(io::stderr(), "\r\x1b[K").ok();
    }
    if is_late {
        print_to_stderr("The time of --wait is over. The moves are not cancelled.");
    }
    if outcome.is_outcome_unknown {
        print_to_stderr(
            "The operation has ended without a summary, because the active controller changed or runs an older release.",
        );
    }
    Ok((report, if is_complete { ExitCode::SUCCESS } else { ExitCode::from(EXIT_INCOMPLETE) }))
}

async fn next_report(
    controllers: &BootstrapControllers,
    limit: &TimeLimit,
) -> anyhow::Result<MovesReport> {
    let request = MovesRequest::new(MovesAction::Show);
    let mut failures = 0;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match maintenance::change_moves(controllers, request.clone()).await {
            Ok((report, _)) => return Ok(report),
            Err(error) if failures < FAILURES_MAX && !limit.is_over() => {
                if failures == 0 {
                    // The line may have a progress bar.
                    if io::stderr().is_terminal() {
                        print_to_stderr("");
                    }
                    print_waiting(&format!("{error:#}"));
                }
                failures += 1;
            }
            Err(error) => {
                return Err(error).context("the progress is unknown; the moves are not cancelled");
            }
        }
    }
}

/// Decides from consecutive reports whether the wait is over.
#[derive(Default)]
struct WaitOutcome {
    previous_report: Option<MovesReport>,
    /// Whether the newest summary is of an operation that ended during the wait.
    has_summary: bool,
    was_cancelled: bool,
    stalled_report_count: usize,
    /// Whether an operation has ended without a summary.
    is_outcome_unknown: bool,
}

impl WaitOutcome {
    /// `None` to go on; else whether the moves are complete.
    fn check_completion(&mut self, report: &MovesReport) -> Option<bool> {
        let previous_report = self.previous_report.replace(report.clone());
        if let Some(last_summary) = report.last.as_ref().filter(|summary| {
            previous_report
                .as_ref()
                .is_some_and(|old_report| old_report.last.as_ref() != Some(summary))
        }) {
            self.has_summary = true;
            self.was_cancelled |= last_summary.is_cancelled;
        }
        let is_moving = report.moves.iter().any(|partition| partition.state == MoveState::Moving)
            || previous_report
                .as_ref()
                .is_some_and(|old_report| old_report.partitions_left != report.partitions_left);
        match report.state {
            MoveState::Empty => return Some(!self.was_cancelled),
            MoveState::Idle => {
                self.is_outcome_unknown = previous_report.is_some() && !self.has_summary;
                return Some(!self.was_cancelled && !self.is_outcome_unknown);
            }
            MoveState::Blocked | MoveState::Paused if !is_moving => self.stalled_report_count += 1,
            _ => self.stalled_report_count = 0,
        }
        (self.stalled_report_count >= STALLED_REPORTS).then_some(false)
    }
}

/// The part that is done: of the bytes, or of the partitions if there is nothing to copy or the sizes are unknown.
fn format_progress_bar(report: &MovesReport) -> String {
    let bytes = report
        .bytes_done
        .zip(report.bytes_left)
        .filter(|(_, remaining_bytes)| *remaining_bytes > 0);
    let (done_count, remaining_count) =
        bytes.unwrap_or((report.partitions_done as u64, report.partitions_left as u64));
    let percent = (u128::from(done_count) * 100
        / (u128::from(done_count) + u128::from(remaining_count)).max(1)) as usize;
    let bar = "#".repeat(percent * BAR_WIDTH / 100);
    format!(
        "[{bar:-<BAR_WIDTH$}] {percent:3}% {}: {}",
        report.state.name(),
        format_totals(report, false)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::moves::summary::MoveSummary;

    #[test]
    fn wait_returns_result_of_its_operation() {
        use MoveState::*;
        // Each report has a state, and the end and the result of the last operation.
        let outcome = |reports: &[(MoveState, i64, bool)]| {
            let mut outcome = WaitOutcome::default();
            let results = reports.iter().map(|&(state, ended_ms, is_cancelled)| {
                let last_summary =
                    Some(MoveSummary { ended_ms, is_cancelled, ..MoveSummary::default() });
                outcome.check_completion(&MovesReport {
                    state,
                    last: last_summary,
                    ..MovesReport::default()
                })
            });
            results.last().flatten()
        };
        assert_eq!(outcome(&[(Idle, 1, true)]), Some(true));
        assert_eq!(outcome(&[(Moving, 1, true), (Waiting, 1, true)]), None);
        assert_eq!(outcome(&[(Moving, 1, true), (Idle, 2, false)]), Some(true));
        assert_eq!(outcome(&[(Moving, 1, true), (Empty, 1, true)]), Some(true));
        assert_eq!(outcome(&[(Moving, 1, false), (Idle, 1, false)]), Some(false));
        assert_eq!(
            outcome(&[(Moving, 1, false), (Moving, 2, true), (Idle, 3, false)]),
            Some(false)
        );
        assert_eq!(outcome(&[(Blocked, 1, false); 2]), None);
        assert_eq!(outcome(&[(Paused, 1, false); 3]), Some(false));
    }

    #[test]
    fn progress_bar_shows_bytes_or_partitions() {
        let report = MovesReport {
            state: MoveState::Moving,
            partitions_done: 1,
            partitions_left: 3,
            ..MovesReport::default()
        };
        assert!(
            format_progress_bar(&report)
                .starts_with("[#####---------------]  25% moving: 3 partitions to move")
        );
        let report = MovesReport { bytes_done: Some(90), bytes_left: Some(10), ..report };
        assert!(format_progress_bar(&report).starts_with("[##################--]  90%"));
    }
}
