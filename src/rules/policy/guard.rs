//! The check that a decision makes before it creates, changes or deletes a topic: after Kafka's own checks, and before the
//! mutation quota. Elections, changes of the ISR, the controller's own moves, cancelled reassignments and restored topics
//! are not checked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::error::ResponseError;

use super::values::{CLEANUP_POLICY, TopicDefaultValues, TopicValues, is_retention_key};
use super::violations::{PROTECTED_KEYS, TopicShape, Violation, may_delete_records};
use super::{PolicyMode, TopicPolicy};
use crate::ids::{ConfigKind, ConfigResource};
use crate::image::TopicView;
use crate::records::Record;
use crate::refusal::Refusal;
use crate::rules::configs::{Overrides, cluster_defaults};
use crate::rules::{Decision, DecisionContext, ReadContext, SoftStateChange, reassignment};

/// A refusal names further violations until it has this length, and then only their number.
const MESSAGE_BYTES_MAX: usize = 1_500;

/// The violations of one rule by one request, for the log and the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleViolations {
    /// The name of the rule.
    pub rule: Arc<str>,
    /// Its mode.
    pub mode: PolicyMode,
    /// The number of violations.
    pub count: u64,
    /// The message of the first one.
    pub message: String,
}

/// A topic that a request creates.
#[derive(Clone, Copy, Debug)]
pub struct NewTopicShape<'a> {
    /// Its name.
    pub name: &'a str,
    /// The number of its partitions.
    pub partitions: usize,
    /// The replicas of each; `None` without partitions.
    pub replication_factor: Option<usize>,
    /// Whether the request left the partitions, and the replication factor, to their defaults.
    pub defaults: (bool, bool),
    /// Its own configuration.
    pub configs: &'a Overrides<'a>,
}

/// Checks the changes of one request. Without rules every check succeeds at once.
pub struct PolicyGuard<'a> {
    read_context: ReadContext<'a>,
    policy: Option<Arc<TopicPolicy>>,
    /// The partitions that the request has created so far.
    added_partition_count: usize,
    /// For a protected key, the first protected topic that gets its value from the brokers' defaults.
    inheriting_topics: BTreeMap<&'static str, Option<&'a str>>,
    violations: BTreeMap<Arc<str>, RuleViolations>,
}

impl<'a> PolicyGuard<'a> {
    /// The guard for one decision.
    pub fn of(ctx: &DecisionContext<'a>) -> Self {
        Self {
            read_context: ctx.view,
            policy: TopicPolicy::from_cache(&ctx.view, &ctx.soft_state.policy_cache),
            added_partition_count: 0,
            inheriting_topics: BTreeMap::new(),
            violations: BTreeMap::new(),
        }
    }

    /// Checks a new topic.
    pub fn check_creation(&mut self, topic: NewTopicShape<'_>) -> Result<(), Refusal> {
        let NewTopicShape {
            name,
            partitions,
            replication_factor,
            defaults: default_flags,
            configs,
        } = topic;
        let total = self.total_partitions_after_adding(partitions);
        self.check_rules(|policy, report| {
            let configs = topic_values(configs, &policy.defaults);
            let partitions = Some(partitions);
            let configs = Some(&configs);
            let shape_after = TopicShape {
                partition_count: partitions,
                replication_factor,
                configs,
                default_flags,
            };
            policy.report_violations(name, None, Some(shape_after), report);
            if partitions > Some(0) {
                policy.report_total_violations(name, total, report);
            }
        })
    }

    /// Checks `count` more partitions with this number of replicas.
    pub fn check_new_partitions(
        &mut self,
        topic: TopicView<'_>,
        count: usize,
        replication_factor: usize,
    ) -> Result<(), Refusal> {
        let total = self.total_partitions_after_adding(count);
        self.check_rules(|policy, report| {
            let current_replica_count = topic
                .partitions()
                .next()
                .map(|partition| reassignment::target_replicas(partition).len());
            let shape = |partitions, replication_factor| TopicShape {
                partition_count: Some(partitions),
                replication_factor,
                ..TopicShape::default()
            };
            let shape_before = shape(topic.partition_count(), current_replica_count);
            let shape_after = shape(topic.partition_count() + count, Some(replication_factor));
            policy.report_violations(topic.name(), Some(shape_before), Some(shape_after), report);
            policy.report_total_violations(topic.name(), total, report);
        })
    }

    /// Counts partitions that have passed all checks, so that later topics of the request see them.
    pub fn add_partitions(&mut self, count: usize) {
        self.added_partition_count += count;
    }

    /// Checks a reassignment that changes the number of replicas of a partition from `replicas_before` to `replicas_after`.
    pub fn check_replica_change(
        &mut self,
        topic: &str,
        replicas_before: usize,
        replicas_after: usize,
    ) -> Result<(), Refusal> {
        let shape =
            |count| Some(TopicShape { replication_factor: Some(count), ..TopicShape::default() });
        self.check_rules(|policy, report| {
            policy.report_violations(topic, shape(replicas_before), shape(replicas_after), report)
        })
    }

    /// Checks the deletion of a topic.
    pub fn check_deletion(&mut self, topic: &str) -> Result<(), Refusal> {
        self.check_rules(|policy, report| {
            policy.report_violations(topic, Some(TopicShape::default()), None, report)
        })
    }

    /// Checks the ConfigRecords for one resource. `topics` are all topics whose configuration the request changes.
    pub fn check_configs(
        &mut self,
        resource: &ConfigResource,
        existing_overrides: &Overrides<'_>,
        records: &[Record],
        topics: &BTreeSet<&str>,
    ) -> Result<(), Refusal> {
        let Some(policy) = self.policy.clone() else { return Ok(()) };
        let mut resulting_overrides = existing_overrides.clone();
        for record in records {
            let Record::Config(record) = record else { continue };
            match &record.value {
                Some(value) => resulting_overrides.insert(&record.name, value),
                None => resulting_overrides.remove(&*record.name),
            };
        }
        match resource.kind {
            ConfigKind::Topic => self.check_rules(|policy, report| {
                let (old_values, new_values) = (
                    topic_values(existing_overrides, &policy.defaults),
                    topic_values(&resulting_overrides, &policy.defaults),
                );
                policy.report_violations(
                    &resource.name,
                    Some(shape_from_configs(&old_values)),
                    Some(shape_from_configs(&new_values)),
                    report,
                );
            }),
            ConfigKind::Broker => {
                let view = self.read_context;
                let no_overrides = Overrides::new();
                let cluster = cluster_defaults(view.image);
                let defaults = |layer| {
                    if resource.name.is_empty() {
                        TopicDefaultValues::new(&view, &no_overrides, layer)
                    } else {
                        TopicDefaultValues::new(&view, layer, &cluster)
                    }
                };
                self.check_defaults(
                    &policy,
                    &defaults(existing_overrides),
                    &defaults(&resulting_overrides),
                    topics,
                )
            }
            ConfigKind::Group | ConfigKind::ClientMetrics => Ok(()),
        }
    }

    /// Adds the violations to a decision, so that the controller logs and counts them.
    pub fn save_in<R>(self, decision: Decision<R>) -> Decision<R> {
        if self.violations.is_empty() {
            return decision;
        }
        decision.with_live(SoftStateChange::PolicyViolated(self.violations.into_values().collect()))
    }

    /// The same for a request that can only validate. Then nothing is logged or counted.
    pub fn save_unless_validate_only<R>(
        self,
        validate_only: bool,
        decision: Decision<R>,
    ) -> Decision<R> {
        if validate_only { decision } else { self.save_in(decision) }
    }

    /// Checks a change of the brokers' defaults. Only protection applies to it: a lower `log.retention.ms` deletes the
    /// records of every topic without a retention of its own.
    fn check_defaults(
        &mut self,
        policy: &TopicPolicy,
        defaults_before: &TopicDefaultValues,
        defaults_after: &TopicDefaultValues,
        changed_topics: &BTreeSet<&str>,
    ) -> Result<(), Refusal> {
        let (old_values, new_values) =
            (TopicValues::new([], defaults_before), TopicValues::new([], defaults_after));
        let image = self.read_context.image;
        for key in PROTECTED_KEYS {
            let values = old_values.value_by_name(key).zip(new_values.value_by_name(key));
            if !values
                .is_some_and(|(old_value, new_value)| may_delete_records(key, old_value, new_value))
            {
                continue;
            }
            let inherits = |topic: &&str| {
                let topic_value = |key| image.config_value(&ConfigResource::topic(*topic), key);
                let is_only_compacted =
                    topic_value(CLEANUP_POLICY).is_some_and(|policy| !policy.contains("delete"));
                // The same request may delete the topic's own values.
                changed_topics.contains(topic)
                    || (topic_value(key).is_none() && !(is_retention_key(key) && is_only_compacted))
            };
            let find = || {
                let names = || image.topics().map(TopicView::name);
                let enforced_topic =
                    names().filter(|name| policy.is_protected(name)).find(inherits);
                enforced_topic.or_else(|| {
                    names().filter(|name| policy.warns_of_deletion(name)).find(inherits)
                })
            };
            let Some(topic) = *self.inheriting_topics.entry(key).or_insert_with(find) else {
                continue;
            };
            self.check_rules(|policy, report| {
                policy.report_violations(
                    topic,
                    Some(shape_from_configs(&old_values)),
                    Some(shape_from_configs(&new_values)),
                    &mut |violation| {
                        if violation.protected_key() == Some(key) {
                            report(violation);
                        }
                    },
                );
            })
            .map_err(|refusal| {
                let remedy =
                    format!("Or set {key} on the topic, which takes it from the brokers' default.");
                Refusal { text: format!("{} {remedy}", refusal.text).into(), ..refusal }
            })?;
        }
        Ok(())
    }

    fn total_partitions_after_adding(&self, partitions: usize) -> usize {
        self.read_context.image.counts().partitions + self.added_partition_count + partitions
    }

    /// Runs a comparison with the rules, notes its violations, and refuses if an enforced rule is among them.
    fn check_rules(
        &mut self,
        compare: impl FnOnce(&TopicPolicy, &mut dyn FnMut(Violation<'_>)),
    ) -> Result<(), Refusal> {
        let Some(policy) = &self.policy else { return Ok(()) };
        let mut messages = Vec::new();
        let mut length = 0;
        let mut omitted_count = 0;
        compare(policy, &mut |violation| {
            let rule = violation.rule_name();
            let mode = violation.mode();
            let message =
                || Refusal::new(ResponseError::PolicyViolation, violation.to_string()).text;
            let new_violations = |rule: &Arc<str>| RuleViolations {
                rule: Arc::clone(rule),
                mode,
                count: 0,
                message: message().into_owned(),
            };
            self.violations.entry(rule).or_insert_with_key(new_violations).count += 1;
            match mode {
                PolicyMode::Warn => {}
                PolicyMode::Enforce if length >= MESSAGE_BYTES_MAX => omitted_count += 1,
                PolicyMode::Enforce => {
                    let message = message();
                    length += message.len();
                    messages.push(message);
                }
            }
        });
        if messages.is_empty() {
            return Ok(());
        }
        messages.extend(
            (omitted_count > 0).then(|| format!("Further violations: {omitted_count}.").into()),
        );
        Err(Refusal { code: ResponseError::PolicyViolation, text: messages.join(" ").into() })
    }
}

fn topic_values<'a>(
    overrides: &Overrides<'_>,
    defaults: &'a TopicDefaultValues,
) -> TopicValues<'a> {
    TopicValues::new(overrides.iter().map(|(key, value)| (*key, *value)), defaults)
}

fn shape_from_configs<'a>(configs: &'a TopicValues<'a>) -> TopicShape<'a> {
    TopicShape { configs: Some(configs), ..TopicShape::default() }
}
