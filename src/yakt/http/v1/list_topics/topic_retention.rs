//! How long a topic keeps its records. The list, its order, its CSV and the console all take that from here.

use serde::Serialize;
use utoipa::ToSchema;

use yakt_core::base::text::normalization::list;

/// What deletes the records of a topic. Without `delete` in `cleanup.policy`, neither limit applies: the topic is
/// `compacted`, or has `no limit`. `no time limit`: `retention.bytes` is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) enum RetentionLimit {
    #[serde(rename = "time")]
    Time,
    #[serde(rename = "time or size")]
    TimeOrSize,
    #[serde(rename = "size")]
    Size,
    #[serde(rename = "no time limit")]
    NoTimeLimit,
    #[serde(rename = "compacted")]
    Compacted,
    #[serde(rename = "no limit")]
    NoLimit,
}

/// The settings that apply to a topic; `None`: the value is not known.
pub(super) struct TopicRetention<'a> {
    pub(super) cleanup_policy: Option<&'a str>,
    pub(super) ms: Option<i64>,
    pub(super) bytes: Option<i64>,
}

impl TopicRetention<'_> {
    /// `None`: it is not known. An unknown policy counts as Kafka's default (`UnifiedLog.deleteOldSegments`, 4.3.1).
    pub(super) fn limit(&self) -> Option<RetentionLimit> {
        let has_policy = |name| list(self.cleanup_policy.unwrap_or("delete")).any(|it| it == name);
        let is_limit = |value| (0..i64::MAX).contains(&value);
        let limits = match has_policy("delete") {
            true => (self.ms.map(is_limit), self.bytes.map(is_limit)),
            false => (Some(false), Some(false)),
        };
        Some(match limits {
            (Some(true) | None, Some(true)) => RetentionLimit::TimeOrSize,
            (None, _) => return None,
            (Some(true), _) => RetentionLimit::Time,
            (Some(false), Some(true)) => RetentionLimit::Size,
            (Some(false), None) => RetentionLimit::NoTimeLimit,
            (Some(false), Some(false)) if has_policy("compact") => RetentionLimit::Compacted,
            (Some(false), Some(false)) => RetentionLimit::NoLimit,
        })
    }

    /// Topics with a limit of time come first, by that time. The others follow in the order of [`RetentionLimit`].
    pub(super) fn sort_value(&self) -> Option<i64> {
        match self.limit()? {
            RetentionLimit::Time | RetentionLimit::TimeOrSize => self.ms,
            limit => Some(i64::MAX - RetentionLimit::NoLimit as i64 + limit as i64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RetentionLimit::*;
    use super::*;

    #[test]
    fn limits_apply_only_with_the_policy_delete() {
        let cases_in_order = [
            (None, Some(0), None, Some(Time)),
            (Some("compact, delete"), Some(5), Some(0), Some(TimeOrSize)),
            (Some("delete"), Some(9), Some(i64::MAX), Some(Time)),
            (Some("delete"), Some(-1), Some(7), Some(Size)),
            (Some("delete"), Some(i64::MAX), None, Some(NoTimeLimit)),
            (Some("compact"), Some(1), Some(1), Some(Compacted)),
            (Some(""), Some(1), Some(1), Some(NoLimit)),
        ];
        let sort_values = cases_in_order.map(|(cleanup_policy, ms, bytes, expected)| {
            let retention = TopicRetention { cleanup_policy, ms, bytes };
            assert_eq!(retention.limit(), expected, "{cleanup_policy:?} {ms:?} {bytes:?}");
            retention.sort_value().unwrap()
        });
        assert!(sort_values.is_sorted_by(|left, right| left < right), "{sort_values:?}");
        let unknown_time = TopicRetention { cleanup_policy: None, ms: None, bytes: Some(-1) };
        assert_eq!((unknown_time.limit(), unknown_time.sort_value()), (None, None));
    }
}
