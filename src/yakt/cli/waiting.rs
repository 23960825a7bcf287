//! How commands wait: `--wait`, `--timeout`, and the lines on standard error that say for what.

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::runtime::Runtime;
use tokio::time::{Instant, timeout};

use super::print_to_stderr;
use crate::client::awaited_responses::AwaitedResponses;
use yakt_core::base::locks::lock;
use yakt_core::base::text::escaping::escape_line;

/// Pause between two requests of `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A request that takes this long is reported.
const SLOW_REQUEST_TIME: Duration = Duration::from_secs(3);
/// Interval of the checks for slow requests and for the end of `--timeout`.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The limit of `--timeout`.
static COMMAND_LIMIT: OnceLock<TimeLimit> = OnceLock::new();
/// The slow requests that were reported: at most one for each address.
static REPORTED_SUBJECTS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// A time that runs from its creation.
pub(super) struct TimeLimit {
    started_at: Instant,
    length: Duration,
    /// Says why the command waits.
    report: fn(&str),
}

impl TimeLimit {
    pub(super) fn new(length: Duration) -> Self {
        Self { started_at: Instant::now(), length, report: print_waiting }
    }

    pub(super) fn reporting_to(self, report: fn(&str)) -> Self {
        Self { report, ..self }
    }

    /// Without the option it is over at once, and without a time never.
    pub(super) fn of_wait(wait: Option<Option<Duration>>) -> Self {
        Self::new(wait.map_or(Duration::ZERO, |length| length.unwrap_or(Duration::MAX)))
    }

    pub(super) fn is_over(&self) -> bool {
        self.started_at.elapsed() >= self.length
    }

    /// Repeats a request while it fails or its response has an obstacle, and returns the last result. Errors are retried
    /// because the controllers may be restarting.
    pub(super) async fn repeat_request<T>(
        &self,
        first_result: Result<T>,
        request: impl AsyncFn() -> Result<T>,
        obstacle: impl Fn(&T) -> Option<String>,
    ) -> Result<T> {
        let mut result = first_result;
        let mut last_message = String::new();
        while !self.is_over() {
            let message =
                result.as_ref().map_or_else(|error| Some(format!("{error:#}")), &obstacle);
            let Some(message) = message else { break };
            if message != last_message {
                (self.report)(&message);
                last_message = message;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            result = request().await;
        }
        result
    }
}

/// Says why the command waits.
pub(super) fn print_waiting(reason: &str) {
    print_to_stderr(&format!("Waiting: {}.", escape_line(reason.trim_end_matches('.'))));
}

/// Starts the time of `--timeout`.
pub(super) fn limit_command(length: Duration) {
    COMMAND_LIMIT.get_or_init(|| TimeLimit::new(length));
}

/// Runs the requests of a command. It reports the slow ones, and fails when the time of `--timeout` is over.
pub(super) fn run_requests<T>(runtime: Runtime, future: impl Future<Output = T>) -> Result<T> {
    let requests = AwaitedResponses::default();
    let mut future = Box::pin(requests.track(future));
    let result = runtime.block_on(async {
        loop {
            if let Ok(output) = timeout(CHECK_INTERVAL, &mut future).await {
                return Ok(output);
            }
            if let Some(limit) = COMMAND_LIMIT.get().filter(|limit| limit.is_over()) {
                let subjects = requests.older_than(Duration::ZERO).join(" and ");
                let cause = if subjects.is_empty() { "" } else { " while waiting for " };
                bail!("--timeout {:?} has expired{cause}{subjects}", limit.length);
            }
            for subject in requests.older_than(SLOW_REQUEST_TIME) {
                if lock(&REPORTED_SUBJECTS).insert(subject.clone()) {
                    print_to_stderr(&format!("Waiting for {}.", escape_line(&subject)));
                }
            }
        }
    });
    drop(future);
    if result.is_err() {
        // Dropping it would wait for look-ups of host names.
        runtime.shutdown_background();
    }
    result
}
