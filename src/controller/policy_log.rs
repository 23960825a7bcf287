//! Logs and counts violations of topic policies. A client that retries in a loop causes one line a second for each rule.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::RecordOrigin;
use crate::metrics::Metrics;
use crate::rules::policy::PolicyMode;
use crate::rules::policy::guard::RuleViolations;
use crate::time_and_random::Ticks;

/// The least time between two lines of one rule.
const LOG_INTERVAL_MS: i64 = 1_000;
/// Most rules whose last line is remembered: more than a policy has. Beyond it, all are forgotten.
const RULES_MAX: usize = 5_000;

/// For each rule, the time of its last line and the violations since then.
#[derive(Default)]
pub(super) struct PolicyLog(BTreeMap<Arc<str>, (Ticks, u64)>);

impl PolicyLog {
    pub(super) fn log_violations(
        &mut self,
        origin: &RecordOrigin,
        violations: &RuleViolations,
        metrics: &Metrics,
        now: Ticks,
    ) {
        metrics.add_policy_violations(&violations.rule, violations.mode.name(), violations.count);
        let Some(omitted) = self.check_rate_limit(violations, now) else { return };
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

    /// The number of violations that have no line, if a line is due.
    fn check_rate_limit(&mut self, violations: &RuleViolations, now: Ticks) -> Option<u64> {
        if let Some((last_log_time, omitted_count)) = self.0.get_mut(&violations.rule)
            && now.ms_since(*last_log_time) < LOG_INTERVAL_MS
        {
            *omitted_count += violations.count;
            return None;
        }
        if self.0.len() >= RULES_MAX {
            self.0.clear();
        }
        let previous_entry = self.0.insert(Arc::clone(&violations.rule), (now, 0));
        Some(previous_entry.map_or(0, |(_, omitted_count)| omitted_count) + violations.count - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_are_rate_limited_per_rule() {
        let mut log = PolicyLog::default();
        let mut admit = |rule: &str, count, ms| {
            let violations = RuleViolations {
                rule: rule.into(),
                mode: PolicyMode::Warn,
                count,
                message: String::new(),
            };
            log.check_rate_limit(&violations, Ticks(0).plus_ms(ms))
        };
        assert_eq!(admit("a", 3, 0), Some(2));
        assert_eq!(admit("a", 4, 999), None);
        assert_eq!(admit("b", 1, 999), Some(0));
        assert_eq!(admit("a", 1, 1_000), Some(4));
    }
}
