//! The rules, the topics that violate them and the protected topics, as commands and HTTP show them. A report reads every
//! topic, so it is never made in a decision.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::rule::TOPICS;
use super::topic_values::{TopicDefaultValues, TopicValues};
use super::violations::{TopicShape, Violation};
use super::{
    PolicyMode, TopicPolicy, file, stored_entries, stored_modes, topics_protected_by_name,
};
use crate::base::ids::{ApiKey, ConfigResource};
use crate::image::{Image, TopicView};
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// Most violations, and most topics, in a list of a report.
pub const LISTED_MAX: usize = 10_000;

/// The topic policy of a cluster. For a change, it shows the state after the change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PolicyReport {
    /// The rules, by name.
    pub rules: Vec<RuleReport>,
    /// The rules as a file.
    pub file: String,
    /// The entries of the file that the request changes.
    pub changes: Vec<PolicyEntryChange>,
    /// Violations by existing topics, by topic; new ones first. Topics whose configuration the caller may not describe
    /// are left out.
    pub violations: Vec<ViolationReport>,
    /// Their number, with those that are not listed.
    pub violation_count: usize,
    /// How many of them the request causes.
    pub new_violation_count: usize,
    /// The protected topics, by name. Topics that the caller may not describe are left out.
    pub protected: Vec<ProtectedTopic>,
    /// Their number, with those that are not listed.
    pub protected_count: usize,
    /// The topics that lose their protection by the request.
    pub unprotected: Vec<String>,
    /// Their number, with those that are not listed.
    pub unprotected_count: usize,
    /// Reasons why rules may not be enforced, one sentence each.
    pub warnings: Vec<String>,
    /// Only for `GET /v1/policy`: pass this as from to get further violations and protected topics; null: that was all.
    #[serde(default)]
    pub next: Option<String>,
    /// The first entries that are not listed.
    #[serde(skip)]
    pub rest: PolicyPosition,
}

/// An entry of each list; `None`: the end of that list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyPosition {
    /// The topic, the rule, and the number of earlier violations of that rule by that topic.
    violation: Option<(String, String, usize)>,
    protected_topic: Option<String>,
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleReport {
    /// Its name.
    pub name: String,
    /// Whether it refuses requests, or only logs and counts them.
    pub mode: PolicyMode,
    /// Its fields and their values.
    pub fields: BTreeMap<String, String>,
    /// The number of existing topics that it applies to.
    pub topic_count: usize,
    /// The number of its violations.
    pub violation_count: usize,
}

/// A changed entry of the file of rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PolicyEntryChange {
    /// `RULE.FIELD`.
    pub key: String,
    /// The old value; null: the entry is new.
    #[schema(required = true)]
    pub before: Option<String>,
    /// The new value; null: the entry is deleted.
    #[schema(required = true)]
    pub after: Option<String>,
}

/// A violation of a rule by an existing topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ViolationReport {
    /// The topic; null for `total.partitions`.
    #[schema(required = true)]
    pub topic: Option<String>,
    /// The name of the rule.
    pub rule: String,
    /// The mode of the rule.
    pub mode: PolicyMode,
    /// The field of the rule; for a configuration, its key.
    pub field: String,
    /// The rule, the value and what is allowed, as a sentence.
    pub message: String,
    /// Whether the request causes it.
    pub is_new: bool,
}

/// A topic that cannot be deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProtectedTopic {
    /// Its name.
    pub topic: String,
    /// Whether it is protected by name.
    pub by_name: bool,
    /// The rules that protect it.
    pub rules: Vec<String>,
}

/// The part of the lists that a report has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyListing {
    /// Where the lists begin; `None`: at their first entries. It is never sent to the leader.
    #[serde(skip)]
    pub start: Option<Box<PolicyPosition>>,
    /// Only this topic.
    pub topic: Option<String>,
    /// The number of entries to skip in each list.
    pub skip: usize,
    /// Most entries in each list; at most [`LISTED_MAX`].
    pub limit: usize,
}

impl PolicyReport {
    /// The report of `image_after`, and its differences to `image_before`. The ACLs of `view` say what the caller sees.
    pub fn of(
        view: &ReadContext<'_>,
        image_before: Option<&Image>,
        image_after: &Image,
        listing: &PolicyListing,
    ) -> Self {
        let old_policy = image_before.map(TopicPolicy::of);
        let policy = TopicPolicy::of(image_after);
        let defaults = TopicDefaultValues::new(&ReadContext { image: image_after, ..*view });
        let mut lists = ReportLists::new(&policy, old_policy.as_ref(), listing);
        if listing.topic.is_none() {
            let total = image_after.counts().partitions;
            lists.add_violations(|policy, on_violation| {
                policy.report_total_violations("", total, on_violation)
            });
        }
        let authorizer = RequestAuthorizer::of(view, ApiKey::DescribeConfigs);
        let is_needed =
            super::has_policy(image_after) || image_before.is_some_and(super::has_policy);
        let topics = image_after.topics_from(listing.topic.as_deref().unwrap_or_default());
        let is_requested = |topic: &TopicView<'_>| {
            is_needed && listing.topic.as_ref().is_none_or(|name| name == topic.name())
        };
        for topic in topics.take_while(is_requested) {
            let is_allowed =
                |operation| authorizer.may_also(operation, AclResource::Topic(topic.name()));
            if is_allowed(AclOperation::Describe) {
                lists.add_topic(topic.name());
                if is_allowed(AclOperation::DescribeConfigs) {
                    lists.add_violations(|policy, on_violation| {
                        check_topic_rules(policy, &defaults, image_after, topic, on_violation)
                    });
                }
            }
        }
        let mut report = lists.into_report(image_after);
        report.changes = image_before
            .map(|image_before| entry_changes(image_before, image_after))
            .unwrap_or_default();
        report.warnings = policy_warnings(&ReadContext { image: image_after, ..*view }, &policy);
        if listing.topic.is_none() {
            let unused_rules = report.rules.iter().filter(|rule| rule.topic_count == 0);
            let warnings = unused_rules.filter_map(|rule| unused_rule_warning(view, &policy, rule));
            let warnings: Vec<_> = warnings.collect();
            report.warnings.extend(warnings);
        }
        let is_missing = |topic: &&str| {
            image_after.topic_by_name(topic).is_none()
                && authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic))
        };
        let missing_topics =
            topics_protected_by_name(image_after).filter(is_missing).take(listing.limit);
        report.warnings.extend(
            missing_topics
                .map(|topic| format!("Topic {topic} is protected by name, but does not exist.")),
        );
        report
    }
}

/// Compares an existing topic with the rules. Of partitions with different numbers of replicas, the fewest and the most count.
fn check_topic_rules(
    policy: &TopicPolicy,
    defaults: &TopicDefaultValues<'_>,
    image: &Image,
    topic: TopicView<'_>,
    on_violation: &mut dyn FnMut(Violation<'_>),
) {
    let overrides = image.config(&ConfigResource::topic(topic.name()));
    let configs =
        TopicValues::new(overrides.into_iter().flat_map(|config| config.iter()), defaults);
    let sizes = || {
        topic
            .partitions()
            .map(|partition| partition.replica_count().saturating_sub(partition.removing().len()))
    };
    let (min_replicas, max_replicas) = (sizes().min(), sizes().max());
    let shape = TopicShape {
        partition_count: Some(topic.partition_count()),
        replication_factor: min_replicas,
        configs: Some(&configs),
        ..TopicShape::default()
    };
    policy.report_violations(topic.name(), None, shape, on_violation);
    if max_replicas != min_replicas {
        let shape = |replication_factor| TopicShape { replication_factor, ..TopicShape::default() };
        policy.report_violations(
            topic.name(),
            Some(shape(min_replicas)),
            shape(max_replicas),
            on_violation,
        );
    }
}

/// A report while the topics are read.
struct ReportLists<'a> {
    policy: &'a TopicPolicy,
    old_policy: Option<&'a TopicPolicy>,
    listing: &'a PolicyListing,
    report: PolicyReport,
    new_violations: Vec<ViolationReport>,
    /// For each compiled rule, its topics and its violations.
    rule_counts: Vec<(usize, usize)>,
    /// The entries before the start of the listing.
    earlier_violation_count: usize,
    earlier_protected_count: usize,
}

impl<'a> ReportLists<'a> {
    fn new(
        policy: &'a TopicPolicy,
        old_policy: Option<&'a TopicPolicy>,
        listing: &'a PolicyListing,
    ) -> Self {
        let rule_counts = vec![(0, 0); policy.rules.len()];
        Self {
            policy,
            old_policy,
            listing,
            report: PolicyReport::default(),
            new_violations: Vec::new(),
            rule_counts,
            earlier_violation_count: 0,
            earlier_protected_count: 0,
        }
    }

    /// Whether the entry at this position of its list is shown.
    fn is_listed(&self, position: usize) -> bool {
        let PolicyListing { skip, limit, .. } = *self.listing;
        position >= skip && position - skip < limit.min(LISTED_MAX)
    }

    /// Whether the entry at this position is the first one after those that are shown.
    fn is_next(&self, position: usize) -> bool {
        position == self.listing.skip + self.listing.limit.min(LISTED_MAX)
    }

    fn add_topic(&mut self, topic: &str) {
        let matches = self.policy.patterns.matches(topic.as_bytes());
        for (rule, (topics, _)) in self.policy.rules.iter().zip(&mut self.rule_counts) {
            *topics += usize::from(rule.applies_to_topic(&matches));
        }
        if self.policy.is_protected(topic) {
            let position = self.report.protected_count - self.earlier_protected_count;
            let start = self.listing.start.as_ref().map(|start| start.protected_topic.as_deref());
            if start.is_some_and(|first| first.is_none_or(|first| topic < first)) {
                self.earlier_protected_count += 1;
            } else if self.is_next(position) {
                self.report.rest.protected_topic = Some(topic.to_owned());
            } else if self.is_listed(position) {
                self.report.protected.push(ProtectedTopic {
                    topic: topic.to_owned(),
                    by_name: self.policy.is_protected_by_name(topic),
                    rules: self.policy.protecting_rules(topic).map(str::to_owned).collect(),
                });
            }
            self.report.protected_count += 1;
        } else if self.old_policy.is_some_and(|old_policy| old_policy.is_protected(topic)) {
            if self.is_listed(self.report.unprotected_count) {
                self.report.unprotected.push(topic.to_owned());
            }
            self.report.unprotected_count += 1;
        }
    }

    fn add_violations(&mut self, compare: impl Fn(&TopicPolicy, &mut dyn FnMut(Violation<'_>))) {
        let mut previous_violations = BTreeSet::new();
        if let Some(old_policy) = self.old_policy {
            compare(old_policy, &mut |violation| {
                _ = previous_violations.insert((violation.rule_name(), violation.field_name()))
            });
        }
        let mut counts_by_rule = BTreeMap::new();
        compare(self.policy, &mut |violation| {
            let rule = violation.rule_name();
            let number = *counts_by_rule
                .entry(violation.rule_name())
                .and_modify(|count| *count += 1)
                .or_insert(0);
            let field = violation.field_name();
            if let Ok(position) =
                self.policy.rules.binary_search_by(|other_rule| other_rule.name.cmp(&rule))
            {
                self.rule_counts[position].1 += 1;
            }
            let key = (rule, field);
            let is_new = self.old_policy.is_some() && !previous_violations.contains(&key);
            let PolicyReport { violation_count, new_violation_count, .. } = self.report;
            let position = if is_new {
                new_violation_count
            } else {
                violation_count - new_violation_count - self.earlier_violation_count
            };
            let is_before = |(topic, rule, first_number): &(String, String, usize)| {
                (violation.topic, &*key.0, number) < (topic, rule, *first_number)
            };
            if self
                .listing
                .start
                .as_ref()
                .is_some_and(|start| start.violation.as_ref().is_none_or(is_before))
            {
                self.earlier_violation_count += 1;
            } else if self.is_next(position) {
                self.report.rest.violation =
                    Some((violation.topic.to_owned(), key.0.to_string(), number));
            } else if self.is_listed(position) {
                let list =
                    if is_new { &mut self.new_violations } else { &mut self.report.violations };
                list.push(ViolationReport {
                    topic: Some(violation.topic.to_owned()).filter(|topic| !topic.is_empty()),
                    rule: key.0.to_string(),
                    mode: violation.mode(),
                    field: field.to_owned(),
                    message: violation.to_string(),
                    is_new,
                });
            }
            self.report.violation_count += 1;
            self.report.new_violation_count += usize::from(is_new);
        });
    }

    fn into_report(mut self, image: &Image) -> PolicyReport {
        self.report.violations.splice(0..0, self.new_violations);
        self.report.violations.truncate(self.listing.limit.min(LISTED_MAX));
        let entries = stored_entries(image);
        for (name, mode) in stored_modes(image) {
            let prefix = format!("{name}.");
            let fields = entries.range(prefix.clone()..);
            let fields = fields.map_while(|(key, value)| {
                Some((key.strip_prefix(&prefix)?.to_owned(), value.clone()))
            });
            let position = self.policy.rules.binary_search_by(|rule| (*rule.name).cmp(name));
            let (topic_count, violation_count) =
                position.map_or((0, 0), |index| self.rule_counts[index]);
            let name = name.to_owned();
            let fields = fields.collect();
            self.report.rules.push(RuleReport { name, mode, fields, topic_count, violation_count });
        }
        PolicyReport { file: file::format_entries(&entries), ..self.report }
    }
}

fn entry_changes(image_before: &Image, image_after: &Image) -> Vec<PolicyEntryChange> {
    let (entries_before, entries_after) =
        (stored_entries(image_before), stored_entries(image_after));
    let keys: BTreeSet<&String> = entries_before.keys().chain(entries_after.keys()).collect();
    let changed_keys =
        keys.into_iter().filter(|key| entries_before.get(*key) != entries_after.get(*key));
    let change = |key: &String| PolicyEntryChange {
        key: key.clone(),
        before: entries_before.get(key).cloned(),
        after: entries_after.get(key).cloned(),
    };
    changed_keys.map(change).collect()
}

/// The warning for a rule that applies to no topic. One that only sets limits may be meant for future topics, so it gets a
/// warning only if its expression looks like a pattern of the shell.
fn unused_rule_warning(
    view: &ReadContext<'_>,
    policy: &TopicPolicy,
    rule: &RuleReport,
) -> Option<String> {
    let name = &rule.name;
    let is_protecting = policy.rules.iter().find(|rule| *rule.name == **name)?.is_protecting;
    let hint = rule.fields.get(TOPICS).and_then(|pattern| {
        let suggestion = wildcards_as_expression(pattern);
        (suggestion != *pattern).then(|| {
            format!(
                " {name}.{TOPICS}={pattern} is a regular expression. Did you mean {suggestion}?"
            )
        })
    });
    if !is_protecting && hint.is_none() {
        return None;
    }
    let verb = if is_protecting { "protects" } else { "applies to" };
    let scope = if view.settings.authorizer_is_set { " that you may describe" } else { "" };
    Some(format!("Rule {name} {verb} no topic{scope}.{}", hint.unwrap_or_default()))
}

/// The expression with `.*` for each `*` that repeats a character of a name.
fn wildcards_as_expression(pattern: &str) -> String {
    let mut expression = String::new();
    for c in pattern.chars() {
        let mut previous = expression.chars().rev();
        let follows_literal = match (previous.next(), previous.next()) {
            (Some(last), Some('\\')) => matches!(last, '.' | '-'),
            (Some(last), _) => last.is_ascii_alphanumeric() || matches!(last, '-' | '_'),
            (None, _) => false,
        };
        if c == '*' && (follows_literal || expression.ends_with("[.]")) {
            expression.push('.');
        }
        expression.push(c);
    }
    expression
}

fn policy_warnings(view: &ReadContext<'_>, policy: &TopicPolicy) -> Vec<String> {
    if !super::has_policy(view.image) {
        return Vec::new();
    }
    let apache_warning = "Apache Kafka's controllers enforce neither rules nor protection.";
    let apache_warning = view.quorum.observes_apache().then(|| apache_warning.to_owned());
    let unreadable = policy.unreadable.iter();
    let unreadable =
        unreadable.map(|(key, reason)| format!("The entry {key} is not enforced: {reason}"));
    apache_warning.into_iter().chain(unreadable).collect()
}
