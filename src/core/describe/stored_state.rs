//! Describes changes of the state of moves and topic policies by what was requested or done, not by its stored form. The
//! keys and values of such a change stay those of a configuration of all brokers, wherever the state is stored.

use std::collections::BTreeMap;

use super::ChangeDescription;
use super::change_group::ChangeGroup;
use crate::base::text::normalization::list;
use crate::base::text::phrases::count_text;
use crate::moves::report::size_text;
use crate::moves::summary::{MoveSummary, OperationKind};
use crate::rules::policy::RULE_PREFIX;
use crate::rules::stored_state::StoredFeature;
use crate::rules::stored_state::move_intent::{
    DECOMMISSION, DISK_CHECKS, EPOCHS, FACTORS, LAST_OPERATION, LIMITED_REBALANCE, MoveIntent,
    PAUSED, REBALANCE, SAVED_RATES, THROTTLE, parse_entry, parse_factor, parse_rebalance,
};
use crate::rules::stored_state::move_throttles::{FOLLOWER_LIST, LEADER_LIST, has_marked_entry};
use crate::rules::stored_state::undersized_topics;

/// The description of records that only change the place of the state.
pub(super) const RELOCATION_TEXT: &str =
    "stored the state of moves, policies and demotions in the place that all controllers read";

/// Who has written some records. The same deletion is a cancellation by an operator, and the end of its work by the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeAuthor {
    /// A `yakt` command, or a request over HTTP.
    Operator,
    /// The controller, while it carries out moves.
    MoveTask,
    /// Anything else, or it is not known.
    Other,
}

/// Whether this change only keeps track of moves, whose request and result are changes of their own.
pub fn is_bookkeeping(change: &ChangeDescription, author: ChangeAuthor) -> bool {
    let is_bookkeeping_value = |(name, value): (&String, &Option<String>)| match (&**name, value) {
        (LAST_OPERATION, Some(text)) => MoveSummary::parse(text).is_none_or(|it| it.is_cancelled),
        (PAUSED, Some(_)) => false,
        _ if author == ChangeAuthor::MoveTask => true,
        (EPOCHS, _) => author != ChangeAuthor::Operator,
        (SAVED_RATES, _) => true,
        (LEADER_LIST | FOLLOWER_LIST, Some(entries)) => has_marked_entry(entries),
        _ => false,
    };
    change.action.starts_with("config.")
        && !change.values.is_empty()
        && change.values.iter().all(is_bookkeeping_value)
}

impl ChangeGroup {
    /// The text of a change of configurations that only YAKt reads. `None` for other configurations.
    pub(super) fn stored_state_text(&self, author: ChangeAuthor) -> Option<String> {
        match self.stored_feature {
            Some(StoredFeature::Moves) => Some(self.moves_text(author)),
            Some(StoredFeature::Policy) => Some(self.policy_text()),
            Some(StoredFeature::UndersizedTopics) => Some(self.undersized_topics_text()),
            // Demotions have actions of their own.
            Some(StoredFeature::Demotions) => None,
            None => self.throttle_text(author),
        }
    }

    fn old_value(&self, name: &str) -> Option<&str> {
        self.old_values.get(name)?.as_deref()
    }

    fn policy_text(&self) -> String {
        let entry = |(name, value): (&String, &Option<String>)| {
            let value = value.as_ref().map(|value| format!(" = {value}")).unwrap_or_default();
            let field = name.strip_prefix(RULE_PREFIX).unwrap_or(name);
            format!("{field}{value}{}", self.old_value_suffix(name))
        };
        let entries: Vec<_> = self.new_values.iter().map(entry).collect();
        let verb = if self.action == "config.set" { "set in" } else { "removed from" };
        format!("{verb} the topic policy: {}", entries.join(", "))
    }

    fn undersized_topics_text(&self) -> String {
        let names = self.new_values.keys().filter_map(|key| undersized_topics::parse_key(key));
        let names = names.collect::<Vec<_>>().join(", ");
        if self.action == "config.set" {
            format!("noted that replicas are added to {names} as brokers register")
        } else {
            format!("ended the adding of replicas to {names}")
        }
    }

    /// The throttle lists of a topic, if they hold or held the controller's marks.
    fn throttle_text(&self, author: ChangeAuthor) -> Option<String> {
        let topic = self.topic.as_deref()?;
        let is_list = |name: &String| [LEADER_LIST, FOLLOWER_LIST].contains(&&**name);
        let has_mark = |values: &BTreeMap<String, Option<String>>| {
            values.values().flatten().any(|entries| has_marked_entry(entries))
        };
        if !self.new_values.keys().all(is_list) {
            None
        } else if has_mark(&self.new_values) {
            Some(format!("throttled the running moves of {topic}"))
        } else {
            (author == ChangeAuthor::MoveTask || has_mark(&self.old_values))
                .then(|| format!("ended the throttle of the moves of {topic}"))
        }
    }

    fn moves_text(&self, author: ChangeAuthor) -> String {
        let ended = if author == ChangeAuthor::Operator { "cancelled" } else { "ended" };
        let mut phrases = Vec::new();
        for (name, value) in &self.new_values {
            let old_value = self.old_value(name);
            match (&**name, value.as_deref()) {
                (FACTORS, value) => phrases.extend(factor_phrases(old_value, value, ended)),
                (DECOMMISSION, value) => {
                    phrases.extend(decommission_phrases(old_value, value, ended));
                }
                (REBALANCE | LIMITED_REBALANCE, Some(value)) => {
                    phrases.push(format!("requested a {}", rebalance_name(Some(value))));
                }
                (REBALANCE | LIMITED_REBALANCE, None) => {
                    phrases.push(format!("{ended} the {}", rebalance_name(old_value)));
                }
                (PAUSED, Some(reason)) => phrases.push(format!("paused the moves: {reason}")),
                (THROTTLE, Some(rate)) => {
                    let rate = rate.parse().ok().map(size_text);
                    phrases.extend(rate.map(|rate| format!("limited the moves to {rate}/s")));
                }
                (LAST_OPERATION, Some(text)) => {
                    phrases.extend(MoveSummary::parse(text).as_ref().map(summary_phrase));
                }
                _ => {}
            }
        }
        let has = |name: &str| self.new_values.contains_key(name);
        match phrases.is_empty() {
            false => phrases.join("; "),
            // A pause also ends with the last operation.
            true if has(PAUSED) => "resumed the moves".to_owned(),
            true if has(EPOCHS) => "updated the list of decommissioned brokers".to_owned(),
            true if has(DISK_CHECKS) => "changed which moves need the sizes of disks".to_owned(),
            true if has(SAVED_RATES) && self.action == "config.set" => {
                "saved the replication throttle of all brokers until the moves end".to_owned()
            }
            true if has(SAVED_RATES) => {
                "restored the replication throttle of all brokers".to_owned()
            }
            true => "updated the state of moves".to_owned(),
        }
    }
}

/// The entries of a stored list that are new or different, and the keys that are gone. Without an old value all are new.
fn compare_lists<K: Ord, V: PartialEq>(
    old_value: Option<&str>,
    new_value: Option<&str>,
    parse: fn(&str) -> Option<(K, V)>,
) -> (Vec<(K, V)>, Vec<K>) {
    let entries = |value: Option<&str>| list(value.unwrap_or_default()).filter_map(parse).collect();
    let (mut old_entries, new_entries): (BTreeMap<K, V>, BTreeMap<K, V>) =
        (entries(old_value), entries(new_value));
    let is_new = |(key, value): &(K, V)| old_entries.remove(key).as_ref() != Some(value);
    let changed_entries = new_entries.into_iter().filter(is_new).collect();
    (changed_entries, old_entries.into_keys().collect())
}

fn factor_phrases(old_value: Option<&str>, new_value: Option<&str>, ended: &str) -> Vec<String> {
    let (requested_changes, ended_topics) = compare_lists(old_value, new_value, parse_factor);
    let mut topics_by_factor: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for (topic, change) in requested_changes {
        topics_by_factor.entry(change.factor).or_default().push(topic);
    }
    let request = |(factor, topics): (usize, Vec<String>)| {
        format!("requested replication factor {factor} for {}", topics.join(", "))
    };
    let mut phrases: Vec<_> = topics_by_factor.into_iter().map(request).collect();
    if !ended_topics.is_empty() {
        let topics = ended_topics.join(", ");
        phrases.push(format!("{ended} the change of the replication factor of {topics}"));
    } else if new_value.is_none() {
        phrases.push(format!("{ended} the change of the replication factor"));
    }
    phrases
}

fn decommission_phrases(
    old_value: Option<&str>,
    new_value: Option<&str>,
    ended: &str,
) -> Vec<String> {
    let (requests, ended_brokers) = compare_lists(old_value, new_value, parse_entry);
    let mut phrases = Vec::new();
    for (broker, options) in requests {
        let to = options.to.map(|to| format!(", with broker {} in its place", to.0));
        let to = to.unwrap_or_default();
        phrases.push(format!("requested the decommission of broker {}{to}", broker.0));
    }
    if ended_brokers.is_empty() && new_value.is_none() {
        phrases.push(format!("{ended} the decommission"));
    }
    phrases.extend(
        ended_brokers.iter().map(|id| format!("{ended} the decommission of broker {}", id.0)),
    );
    phrases
}

fn rebalance_name(value: Option<&str>) -> String {
    let (rebalance, limits) = value.and_then(parse_rebalance).unzip();
    let rebalance_limits = limits.unwrap_or_default();
    OperationKind::Rebalance.describe(&MoveIntent {
        rebalance,
        rebalance_limits,
        ..Default::default()
    })
}

fn summary_phrase(summary: &MoveSummary) -> String {
    let MoveSummary { operation, partitions_moved, leader_changes, seconds, .. } = summary;
    let verb =
        if summary.is_cancelled { "noted the result of the cancelled" } else { "completed the" };
    let (moves, leaders) =
        (count_text(*partitions_moved, "partition"), count_text(*leader_changes, "leader"));
    let since = if summary.is_partial { " since the last failover" } else { "" };
    format!("{verb} {operation}: moved {moves} and {leaders} in {seconds} s{since}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{ConfigKind, ConfigResource};
    use crate::describe::{PreviousState, ResourceNames, describe_changes, diff_states};
    use crate::records::{ConfigRecord, Record};
    use crate::rules::stored_state::OWN_RESOURCE;
    use crate::rules::test_cluster::TestCluster;
    use ChangeAuthor::{MoveTask, Operator};

    const ID: &str = "e2dc23d4-0000-0000-0000-000000000001";

    fn record(resource: &ConfigResource, key: &str, value: Option<&str>) -> Record {
        let (resource_type, resource_name) = (resource.kind as i8, resource.name.clone());
        let (name, value) = (key.to_owned(), value.map(str::to_owned));
        ConfigRecord { resource_type, resource_name, name, value }.into()
    }

    /// Writes the records, and returns their descriptions. Those of routine changes are in brackets.
    fn write(cluster: &mut TestCluster, author: ChangeAuthor, records: Vec<Record>) -> String {
        let image = cluster.image.clone();
        let (names, mut state) = (ResourceNames::new(image.clone()), PreviousState::new(&image));
        let logged: Vec<_> = records.clone();
        let changes = describe_changes(author, 0, &logged, &names, Some(&mut state));
        cluster.write_records(records);
        let text = |change: &ChangeDescription| match is_bookkeeping(change, author) {
            true => format!("[{}]", change.text),
            false => change.text.clone(),
        };
        changes.iter().map(text).collect::<Vec<_>>().join(" | ")
    }

    #[test]
    fn requests_and_results_are_described_in_both_places() {
        let (big, both) = (format!("big:2:{ID}"), format!("big:2:{ID},small:3:{ID}"));
        let complete = "complete;1798361573148;8;5;1;;|decommission of broker 3";
        let cancelled = "cancelled;1798361573148;8;0;0;;|rebalance";
        let steps = [
            (Operator, FACTORS, Some(&*big), "requested replication factor 2 for big"),
            (Operator, FACTORS, Some(&*both), "requested replication factor 3 for small"),
            (
                Operator,
                FACTORS,
                Some(&*big),
                "cancelled the change of the replication factor of small",
            ),
            (MoveTask, FACTORS, None, "[ended the change of the replication factor of big]"),
            (
                Operator,
                DECOMMISSION,
                Some("3;to=7"),
                "requested the decommission of broker 3, with broker 7 in its place",
            ),
            (Operator, DECOMMISSION, None, "cancelled the decommission of broker 3"),
            (MoveTask, EPOCHS, Some("3:120"), "[updated the list of decommissioned brokers]"),
            (
                Operator,
                LIMITED_REBALANCE,
                Some("*;leaders-only;exclude=a"),
                "requested a rebalance of leaders except a",
            ),
            (Operator, LIMITED_REBALANCE, None, "cancelled the rebalance of leaders except a"),
            (
                MoveTask,
                PAUSED,
                Some("a move was cancelled"),
                "paused the moves: a move was cancelled",
            ),
            (Operator, PAUSED, None, "resumed the moves"),
            (Operator, THROTTLE, Some("80000000"), "limited the moves to 80.0 MB/s"),
            (
                MoveTask,
                SAVED_RATES,
                Some("/"),
                "[saved the replication throttle of all brokers until the moves end]",
            ),
            (
                MoveTask,
                LAST_OPERATION,
                Some(complete),
                "completed the decommission of broker 3: moved 5 partitions and 1 leader in 8 s",
            ),
            (
                MoveTask,
                LAST_OPERATION,
                Some(cancelled),
                "[noted the result of the cancelled rebalance: moved 0 partitions and 0 leaders in 8 s]",
            ),
            (
                Operator,
                "yakt.policy.p.protect",
                Some("true"),
                "set in the topic policy: p.protect = true (was not set)",
            ),
            (
                Operator,
                "yakt.policy.p.protect",
                None,
                "removed from the topic policy: p.protect (was true)",
            ),
            (Operator, "yakt.protected.big", Some("true"), "protected big"),
            (Operator, "yakt.demoted.1", Some("true;request=1"), "demoted broker 1"),
        ];
        for resource in [&ConfigResource::cluster(), &*OWN_RESOURCE] {
            let mut cluster = TestCluster::new();
            for (author, key, value, text) in steps {
                assert_eq!(write(&mut cluster, author, vec![record(resource, key, value)]), text);
            }
        }
    }

    #[test]
    fn only_the_controllers_throttles_are_routine() {
        let mut cluster = TestCluster::new().with_brokers(1).with_topic("big", &[&[1]]);
        let topic = ConfigResource { kind: ConfigKind::Topic, name: "big".to_owned() };
        for (author, value, text) in [
            (MoveTask, Some("0:2,0:2147483647"), "[throttled the running moves of big]"),
            (MoveTask, None, "[ended the throttle of the moves of big]"),
            (
                Operator,
                Some("0:2"),
                "big: leader.replication.throttled.replicas = 0:2 (was not set)",
            ),
        ] {
            assert_eq!(write(&mut cluster, author, vec![record(&topic, LEADER_LIST, value)]), text);
        }
    }

    #[test]
    fn another_place_is_no_change_of_the_state() {
        let (defaults, key) = (ConfigResource::cluster(), "yakt.protected.big");
        let mut cluster = TestCluster::new();
        cluster.write_records([record(&defaults, key, Some("true"))]);
        let image_before = cluster.image.clone();
        let records = vec![record(&OWN_RESOURCE, key, Some("true")), record(&defaults, key, None)];
        assert_eq!(write(&mut cluster, ChangeAuthor::Other, records), RELOCATION_TEXT);
        assert_eq!(diff_states(&image_before, &cluster.image), []);

        cluster.write_records([record(&OWN_RESOURCE, REBALANCE, Some("*"))]);
        let [change] = &diff_states(&image_before, &cluster.image)[..] else {
            panic!("one change")
        };
        assert_eq!((change.action, &*change.text), ("config.set", "requested a rebalance"));
        assert_eq!(change.key, crate::describe::resource_name_format::config_key(&defaults));
        assert_eq!(change.values[REBALANCE].as_deref(), Some("*"));
    }
}
