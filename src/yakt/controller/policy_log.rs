//! Logs and counts violations of topic policies. A client that retries in a loop causes one line a second for each rule.

use std::sync::Arc;

use super::RecordOrigin;
use yakt_core::base::metrics::Metrics;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::base::time_and_random::log_rate_limit::LogRateLimit;
use yakt_core::rules::policy::PolicyMode;
use yakt_core::rules::policy::guard::RuleViolations;

/// The least time between two lines of one rule.
const LOG_INTERVAL_MS: i64 = 1_000;

/// For each rule, the time of its last line and the violations since then.
#[derive(Default)]
pub(super) struct PolicyLog(LogRateLimit<Arc<str>, LOG_INTERVAL_MS>);

impl PolicyLog {
    pub(super) fn log_violations(
        &mut self,
        origin: &RecordOrigin,
        violations: &RuleViolations,
        metrics: &Metrics,
        now: Ticks,
    ) {
        metrics.add_policy_violations(&violations.rule, violations.mode.name(), violations.count);
        let rule = Arc::clone(&violations.rule);
        // A rule is logged only at intervals, and the next line counts these violations.
        let Some(omitted) = self.0.add_events(rule, violations.count, now) else { return };
        let principal = origin.principal.escape_debug();
        let client_id = origin.client_id.escape_debug();
        let caller = format_args!("{principal} ({client_id}, {})", origin.host);
        let omitted = match omitted {
            0 => String::new(),
            count => format!(" Violations of this rule that were not logged: {count}."),
        };
        let message = &violations.message;
        match violations.mode {
            PolicyMode::Enforce => {
                tracing::warn!("topic policy refused a request of {caller}: {message}{omitted}")
            }
            PolicyMode::Warn => {
                tracing::warn!(
                    "topic policy would refuse a request of {caller}: {message}{omitted}"
                );
            }
        }
    }
}
