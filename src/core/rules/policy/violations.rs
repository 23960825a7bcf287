//! Compares a topic, before and after a change, with the rules. Every API and every report uses
//! [`TopicPolicy::report_violations`], and for what protection forbids [`TopicPolicy::report_protection`].

use std::fmt;
use std::sync::Arc;

use super::protection::UnsafeChange;
use super::rule::{self, LimitedField, PolicyMode, PolicyRule};
use super::topic_values::TopicValues;
use super::values::{AllowedValues, PolicyValue};
use super::{PROTECTED_BY_NAME, TopicPolicy};
use crate::rules::topics::topic_names;

/// What rules see of a topic. A part that is `None` on both sides of a change is not compared.
#[derive(Clone, Copy, Default)]
pub(super) struct TopicShape<'a> {
    pub(super) partition_count: Option<usize>,
    pub(super) replication_factor: Option<usize>,
    pub(super) configs: Option<&'a TopicValues<'a>>,
    /// Whether the request left the partitions, and the replication factor, to their defaults.
    pub(super) default_flags: (bool, bool),
}

/// One violation. It becomes text only if it is shown.
pub(super) struct Violation<'a> {
    /// `None`: the topic is protected by name.
    rule: Option<&'a PolicyRule>,
    pub(super) topic: &'a str,
    cause: ViolationCause<'a>,
}

enum ViolationCause<'a> {
    Name(&'a str),
    Value {
        field: LimitedField,
        value: &'a PolicyValue,
        is_default: bool,
        allowed_values: &'a AllowedValues,
    },
    Deletion,
    ProtectedKey(&'a UnsafeChange),
    TotalPartitions {
        partition_count: usize,
        max_partitions: usize,
    },
}

impl TopicPolicy {
    /// Reports an unsafe change of this topic, or with `None` its deletion, once for each reason why it is protected.
    pub(super) fn report_protection(
        &self,
        topic: &str,
        change: Option<&UnsafeChange>,
        report: &mut dyn FnMut(Violation<'_>),
    ) {
        let matches = self.patterns.matches(topic.as_bytes());
        let rules =
            self.rules.iter().filter(|rule| rule.is_protecting && rule.applies_to_topic(&matches));
        let by_name = self.is_protected_by_name(topic).then_some(None);
        for rule in by_name.into_iter().chain(rules.map(Some)) {
            let cause = change.map_or(ViolationCause::Deletion, ViolationCause::ProtectedKey);
            report(Violation { rule, topic, cause });
        }
    }

    /// Reports each limit that a change violates. Without `shape_before` the topic is new, or is checked as it is. A value that
    /// violated a rule before may stay, or come nearer to what is allowed.
    pub(super) fn report_violations(
        &self,
        topic: &str,
        shape_before: Option<TopicShape<'_>>,
        shape_after: TopicShape<'_>,
        report: &mut dyn FnMut(Violation<'_>),
    ) {
        if is_exempt_topic(topic) {
            return;
        }
        let matches = self.patterns.matches(topic.as_bytes());
        let (old_values, new_values) =
            (shape_before.map(ShapeValues::new), ShapeValues::new(shape_after));
        for rule in self.rules.iter().filter(|rule| rule.applies_to_topic(&matches)) {
            let mut report =
                |cause: ViolationCause<'_>| report(Violation { rule: Some(rule), topic, cause });
            if let Some((pattern, text)) = &rule.name_pattern
                && shape_before.is_none()
                && !matches.matched(*pattern)
            {
                report(ViolationCause::Name(text));
            }
            for (field, allowed_values) in &rule.limits {
                let is_violation = |value: &PolicyValue| {
                    let distance = allowed_values.distance_to_value(value);
                    let is_no_worse = |old_value: &PolicyValue| {
                        old_value == value
                            || *old_value != PolicyValue::Unknown
                                && distance < allowed_values.distance_to_value(old_value)
                    };
                    let is_tolerated = |old_values: &ShapeValues<'_>| {
                        old_values.find_value(*field, is_no_worse).is_some()
                    };
                    distance > 0.0 && !old_values.as_ref().is_some_and(is_tolerated)
                };
                if let Some(value) = new_values.find_value(*field, is_violation) {
                    let is_default = new_values.is_default(*field);
                    report(ViolationCause::Value {
                        field: *field,
                        value,
                        is_default,
                        allowed_values,
                    });
                }
            }
        }
    }

    /// Reports the rules that forbid this number of partitions in the cluster. `topic` gets partitions; it is empty if the
    /// cluster is checked as it is.
    pub(super) fn report_total_violations(
        &self,
        topic: &str,
        total: usize,
        report: &mut dyn FnMut(Violation<'_>),
    ) {
        for rule in &self.rules {
            if let Some(max_partitions) = rule
                .total_partitions_max
                .filter(|max_partitions| total > *max_partitions && !is_exempt_topic(topic))
            {
                let cause =
                    ViolationCause::TotalPartitions { partition_count: total, max_partitions };
                report(Violation { rule: Some(rule), topic, cause });
            }
        }
    }
}

/// Kafka's own topics, to which only `protect` applies.
fn is_exempt_topic(topic: &str) -> bool {
    topic_names::is_internal(topic) || topic == "__remote_log_metadata"
}

/// A shape in the form that rules compare.
struct ShapeValues<'a> {
    shape: TopicShape<'a>,
    partition_count: Option<PolicyValue>,
    replication_factor: Option<PolicyValue>,
}

impl<'a> ShapeValues<'a> {
    fn new(shape: TopicShape<'a>) -> Self {
        let number = |count: usize| PolicyValue::Number(count as f64);
        Self {
            shape,
            partition_count: shape.partition_count.map(number),
            replication_factor: shape.replication_factor.map(number),
        }
    }

    /// The first value of this field that meets a condition.
    fn find_value(
        &self,
        field: LimitedField,
        condition: impl Fn(&PolicyValue) -> bool,
    ) -> Option<&PolicyValue> {
        match (field, self.shape.configs) {
            (LimitedField::Partitions, _) => {
                self.partition_count.as_ref().filter(|it| condition(it))
            }
            (LimitedField::ReplicationFactor, _) => {
                self.replication_factor.as_ref().filter(|it| condition(it))
            }
            (LimitedField::Config(key, is_retention), Some(configs))
                if !is_retention || configs.may_have_delete_policy() =>
            {
                configs.find_value(key, condition)
            }
            (LimitedField::Config(..), _) => None,
        }
    }

    fn is_default(&self, field: LimitedField) -> bool {
        match field {
            LimitedField::Partitions => self.shape.default_flags.0,
            LimitedField::ReplicationFactor => self.shape.default_flags.1,
            LimitedField::Config(key, _) => {
                self.shape.configs.is_some_and(|configs| configs.is_default(key))
            }
        }
    }
}

impl Violation<'_> {
    pub(super) fn rule_name(&self) -> Arc<str> {
        self.rule.map_or_else(|| PROTECTED_BY_NAME.into(), |rule| Arc::clone(&rule.name))
    }

    pub(super) fn mode(&self) -> PolicyMode {
        self.rule.map(|rule| rule.mode).unwrap_or_default()
    }

    /// The field of the rule; for a configuration, its key.
    pub(super) fn field_name(&self) -> &'static str {
        match self.cause {
            ViolationCause::Name(_) => rule::NAME,
            ViolationCause::Value { field, .. } => field.name(),
            ViolationCause::Deletion | ViolationCause::ProtectedKey(_) => rule::PROTECT,
            ViolationCause::TotalPartitions { .. } => rule::TOTAL_PARTITIONS,
        }
    }

    fn write_remedy(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rule {
            Some(rule) => {
                write!(f, " To allow it, add the topic to {}.except with yakt policy.", rule.name)
            }
            None => write!(f, " To allow it, run yakt policy --unprotect {} --yes.", self.topic),
        }
    }
}

impl fmt::Display for Violation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = self.topic;
        match self.rule {
            Some(rule) => write!(f, "Rule {}: ", rule.name)?,
            None => f.write_str("Topic ")?,
        }
        match self.cause {
            ViolationCause::Name(pattern) => write!(f, "the name {topic} must match {pattern}."),
            ViolationCause::Value {
                field, value: PolicyValue::Unknown, allowed_values, ..
            } => {
                let field = field.name();
                write!(
                    f,
                    "{field} of {topic} must be {}, and is unknown, because no broker has reported its file. Set it on the \
                     topic or for the cluster, or correct the cause that yakt doctor shows on the active controller.",
                    allowed_values.display_text(field)
                )
            }
            ViolationCause::Value { field, value, is_default, allowed_values: allowed } => {
                let field = field.name();
                let source = if is_default { " by default" } else { "" };
                let value = value.display_text(field);
                let allowed = allowed.display_text(field);
                write!(f, "{field} of {topic} is {value}{source}, and must be {allowed}.")
            }
            ViolationCause::Deletion => {
                write!(f, "{topic} is protected, and cannot be deleted.")?;
                self.write_remedy(f)
            }
            ViolationCause::ProtectedKey(change) => {
                write!(f, "{topic} is protected, and {change}")?;
                self.write_remedy(f)
            }
            ViolationCause::TotalPartitions { partition_count: total, max_partitions: max }
                if topic.is_empty() =>
            {
                write!(f, "total.partitions of the cluster is {total}, and must be at most {max}.")
            }
            ViolationCause::TotalPartitions { partition_count: total, max_partitions: max } => {
                write!(
                    f,
                    "total.partitions of the cluster would be {total} with {topic}, and must be at most {max}."
                )
            }
        }
    }
}
