//! The check that a decision makes before it creates, changes or deletes a topic: after Kafka's own checks, and before the
//! mutation quota. Elections, changes of the ISR, the controller's own moves, cancelled reassignments and restored topics
//! are not checked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::error::ResponseError;

use super::protection::{ProtectionCheck, UnsafeChange};
use super::topic_values::{TopicDefaultValues, TopicValues};
use super::values::{CLEANUP_POLICY, PolicyValue};
use super::violations::{TopicShape, Violation};
use super::{PolicyMode, TopicPolicy};
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource};
use crate::base::refusal::Refusal;
use crate::image::TopicView;
use crate::records::Record;
use crate::rules::configs::{MIN_INSYNC_REPLICAS, Overrides};
use crate::rules::topics::reassignment;
use crate::rules::{Decision, DecisionContext, ReadContext, SoftStateChange};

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
pub(crate) struct NewTopicShape<'a> {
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
pub(crate) struct PolicyGuard<'a> {
    read_context: ReadContext<'a>,
    policy: Option<Arc<TopicPolicy>>,
    /// `None` without a policy.
    defaults: Option<TopicDefaultValues<'a>>,
    /// It is made when it is first needed.
    protection: Option<ProtectionCheck<'a>>,
    /// The partitions that the request has created so far.
    added_partition_count: usize,
    /// For a protected key, the first protected topic that gets its value from the brokers' defaults.
    inheriting_topics: BTreeMap<&'static str, Option<&'a str>>,
    violations: BTreeMap<Arc<str>, RuleViolations>,
}

impl<'a> PolicyGuard<'a> {
    /// The guard for one decision.
    pub(crate) fn of(ctx: &DecisionContext<'a>) -> Self {
        let policy = TopicPolicy::from_cache(ctx.view.image, &ctx.soft_state.policy_cache);
        Self {
            read_context: ctx.view,
            defaults: policy.is_some().then(|| TopicDefaultValues::from_cache(ctx)),
            policy,
            protection: None,
            added_partition_count: 0,
            inheriting_topics: BTreeMap::new(),
            violations: BTreeMap::new(),
        }
    }

    /// Checks a new topic.
    pub(crate) fn check_creation(&mut self, topic: NewTopicShape<'_>) -> Result<(), Refusal> {
        let NewTopicShape {
            name,
            partitions,
            replication_factor,
            defaults: default_flags,
            configs,
        } = topic;
        let total = self.total_partitions_after_adding(partitions);
        let Some(defaults) = self.defaults.clone() else { return Ok(()) };
        self.check_rules(|policy, report| {
            let configs = topic_values(configs, &defaults);
            let partitions = Some(partitions);
            let configs = Some(&configs);
            let shape_after = TopicShape {
                partition_count: partitions,
                replication_factor,
                configs,
                default_flags,
            };
            policy.report_violations(name, None, shape_after, report);
            if partitions > Some(0) {
                policy.report_total_violations(name, total, report);
            }
        })
    }

    /// Checks `count` more partitions with this number of replicas.
    pub(crate) fn check_new_partitions(
        &mut self,
        topic: TopicView<'_>,
        count: usize,
        replication_factor: usize,
    ) -> Result<(), Refusal> {
        let total = self.total_partitions_after_adding(count);
        self.check_rules(|policy, report| {
            let shape = |partitions, replication_factor| TopicShape {
                partition_count: Some(partitions),
                replication_factor,
                ..TopicShape::default()
            };
            let shape_before = shape(topic.partition_count(), reassignment::target_factor(topic));
            let shape_after = shape(topic.partition_count() + count, Some(replication_factor));
            policy.report_violations(topic.name(), Some(shape_before), shape_after, report);
            policy.report_total_violations(topic.name(), total, report);
        })
    }

    /// Counts partitions that have passed all checks, so that later topics of the request see them.
    pub(crate) fn add_partitions(&mut self, count: usize) {
        self.added_partition_count += count;
    }

    /// Checks a reassignment that changes the number of replicas of a partition from `replicas_before` to `replicas_after`.
    pub(crate) fn check_replica_change(
        &mut self,
        topic: &str,
        replicas_before: usize,
        replicas_after: usize,
    ) -> Result<(), Refusal> {
        // No rule objects to a value that stays, so the patterns need not be matched for each moved partition.
        if replicas_before == replicas_after {
            return Ok(());
        }
        let shape = |count| TopicShape { replication_factor: Some(count), ..TopicShape::default() };
        self.check_rules(|policy, report| {
            policy.report_violations(
                topic,
                Some(shape(replicas_before)),
                shape(replicas_after),
                report,
            )
        })
    }

    /// Checks the brokers that a reassignment adds to a partition of a protected topic. Each applies its own defaults, and
    /// as a leader makes all replicas delete what it has deleted.
    pub(crate) fn check_new_replicas(
        &mut self,
        topic: &str,
        replicas: &[BrokerId],
        target: &[BrokerId],
    ) -> Result<(), Refusal> {
        let new_brokers = target.iter().filter(|id| !replicas.contains(id));
        let adds_replicas = new_brokers.clone().next().is_some();
        if !adds_replicas || !self.is_guarded(topic) {
            return Ok(());
        }
        let protection = self.protection();
        let changes = new_brokers.flat_map(|id| protection.replica_changes(topic, replicas, *id));
        let changes: Vec<_> = changes.collect();
        changes.iter().try_for_each(|change| self.check_inherited_change(topic, change))
    }

    /// Checks the deletion of a topic.
    pub(crate) fn check_deletion(&mut self, topic: &str) -> Result<(), Refusal> {
        self.check_rules(|policy, report| policy.report_protection(topic, None, report))
    }

    /// Checks the ConfigRecords for one resource. `topics` are all topics whose configuration the request changes.
    pub(crate) fn check_configs(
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
            ConfigKind::Topic => {
                self.check_topic_configs(&resource.name, existing_overrides, &resulting_overrides)
            }
            ConfigKind::Broker => {
                for change in self.protection().default_changes(resource, &resulting_overrides) {
                    if let Some(topic) = self.find_inheriting_topic(&policy, change.key, topics) {
                        self.check_inherited_change(topic, &change)?;
                    }
                }
                self.protection().accept_defaults(resource, &resulting_overrides);
                Ok(())
            }
            ConfigKind::Group | ConfigKind::ClientMetrics => Ok(()),
        }
    }

    /// Adds the violations to a decision, so that the controller logs and counts them.
    pub(crate) fn save_in<R>(self, decision: Decision<R>) -> Decision<R> {
        if self.violations.is_empty() {
            return decision;
        }
        decision.with_live(SoftStateChange::PolicyViolated(self.violations.into_values().collect()))
    }

    /// Works like `save_in`, but for a request that can only validate. Then nothing is logged or counted.
    pub(crate) fn save_unless_validate_only<R>(
        self,
        validate_only: bool,
        decision: Decision<R>,
    ) -> Decision<R> {
        if validate_only { decision } else { self.save_in(decision) }
    }

    fn check_topic_configs(
        &mut self,
        name: &str,
        before: &Overrides<'_>,
        after: &Overrides<'_>,
    ) -> Result<(), Refusal> {
        let topic = self.read_context.image.topic_by_name(name);
        let unsafe_changes = match topic {
            Some(topic) if self.is_guarded(name) => {
                self.protection().topic_changes(topic, before, after)
            }
            _ => Vec::new(),
        };
        let Some(defaults) = self.defaults.clone() else { return Ok(()) };
        self.check_rules(|policy, report| {
            for change in &unsafe_changes {
                policy.report_protection(name, Some(change), report);
            }
            let (old_values, new_values) =
                (topic_values(before, &defaults), topic_values(after, &defaults));
            let (old_shape, new_shape) =
                (shape_from_configs(&old_values), shape_from_configs(&new_values));
            policy.report_violations(name, Some(old_shape), new_shape, &mut |violation| {
                if violation.field_name() != MIN_INSYNC_REPLICAS
                    || !topic
                        .is_some_and(|topic| is_min_isr_of_smallest_partition(topic, &new_values))
                {
                    report(violation);
                }
            });
        })
    }

    /// The first protected topic for which this key has an effect, and comes from the brokers' defaults. Only protection
    /// applies to changes of those. The request also changes `changed_topics`, and may delete their own values.
    fn find_inheriting_topic(
        &mut self,
        policy: &TopicPolicy,
        key: &'static str,
        changed_topics: &BTreeSet<&str>,
    ) -> Option<&'a str> {
        if let Some(topic) = self.inheriting_topics.get(key) {
            return *topic;
        }
        let image = self.read_context.image;
        let protection = self.protection();
        let brokers: Vec<_> = image.brokers().map(|broker| broker.id).collect();
        let has_effect_by_default = protection.has_effect(key, None, &brokers);
        let inherits = |topic: &&str| {
            let own_value = |key| image.config_value(&ConfigResource::topic(*topic), key);
            let has_effect = || match own_value(CLEANUP_POLICY) {
                None => has_effect_by_default,
                own_policy => protection.has_effect(key, own_policy, &[]),
            };
            changed_topics.contains(topic) || (own_value(key).is_none() && has_effect())
        };
        let names = || image.topics().map(TopicView::name);
        let enforced_topic = names().filter(|name| policy.is_protected(name)).find(inherits);
        let topic = enforced_topic
            .or_else(|| names().filter(|name| policy.warns_of_deletion(name)).find(inherits));
        self.inheriting_topics.insert(key, topic);
        topic
    }

    /// Checks an unsafe change of a value that this topic takes from the brokers.
    fn check_inherited_change(
        &mut self,
        topic: &str,
        change: &UnsafeChange,
    ) -> Result<(), Refusal> {
        let result = self
            .check_rules(|policy, report| policy.report_protection(topic, Some(change), report));
        // While a file is unknown, protection refuses that remedy too.
        let remedy = change.is_certain().then(|| {
            format!(
                " Or set {} on the topic, which takes it from the brokers' default.",
                change.key
            )
        });
        result.map_err(|refusal| Refusal {
            text: format!("{}{}", refusal.text, remedy.unwrap_or_default()).into(),
            ..refusal
        })
    }

    /// Whether this topic is protected, in any mode.
    fn is_guarded(&self, topic: &str) -> bool {
        let policy = self.policy.as_ref();
        policy.is_some_and(|policy| policy.is_protected(topic) || policy.warns_of_deletion(topic))
    }

    fn protection(&mut self) -> &mut ProtectionCheck<'a> {
        self.protection.get_or_insert_with(|| ProtectionCheck::new(&self.read_context))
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

/// Whether `min.insync.replicas` is the number of replicas of the topic's smallest partition. Brokers require no more of that
/// partition anyway, and it accepts writes during a copy only with this value. So rules allow it for the repair of old topics.
fn is_min_isr_of_smallest_partition(topic: TopicView<'_>, values: &TopicValues<'_>) -> bool {
    let sizes = topic.partitions().map(|partition| reassignment::target_replicas(partition).len());
    sizes.min().is_some_and(|size| {
        values.values_by_name(MIN_INSYNC_REPLICAS) == [PolicyValue::Number(size as f64)]
    })
}

fn topic_values<'a>(
    overrides: &Overrides<'_>,
    defaults: &'a TopicDefaultValues<'a>,
) -> TopicValues<'a> {
    TopicValues::new(overrides.iter().map(|(key, value)| (*key, *value)), defaults)
}

fn shape_from_configs<'a>(configs: &'a TopicValues<'a>) -> TopicShape<'a> {
    TopicShape { configs: Some(configs), ..TopicShape::default() }
}
