//! Describes what records did, object by object: `created orders: 12 partitions, 3 replicas each`. The
//! difference between two states is described in the same words ([`diff_states`]).

mod change_group;
mod partition_changes;
mod previous_state;
mod record_changes;
pub mod resource_name_format;
pub mod resource_names;
mod state_diff;
mod stored_state;

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use serde::Serialize;
use utoipa::ToSchema;

use crate::base::ids::{ConfigResource, Offset, TopicId, Voter};
use crate::records::Record;
use crate::records::control::ControlRecord;
use crate::rules::configs::config_keys::is_broker_access_key;
use crate::rules::stored_state::{StoredFeature, is_relocation};

pub use crate::base::text::phrases::count_text as many;
use change_group::ChangeGroup;
pub use previous_state::PreviousState;
use resource_name_format::{config_key, parse_config_key};
pub use resource_names::ResourceNames;
pub use state_diff::for_each_difference;
pub use state_diff::{diff_states, diff_states_of_one_log};
pub use stored_state::{ChangeAuthor, is_bookkeeping};

/// All actions.
pub const ACTIONS: [&str; 36] = [
    "acl.add",
    "acl.remove",
    "broker.change",
    "broker.demote",
    "broker.directory",
    "broker.fence",
    "broker.register",
    "broker.remove",
    "broker.stop",
    "broker.undemote",
    "broker.unfence",
    "config.set",
    "config.unset",
    "controller.register",
    "controller.remove",
    "credential.remove",
    "credential.set",
    "feature.set",
    "partition.add",
    "partition.directory",
    "partition.elr",
    "partition.isr",
    "partition.leader",
    "partition.move",
    "partition.remove",
    "producer_ids.allocate",
    "quorum.leader",
    "quorum.voters",
    "quota.set",
    "quota.unset",
    "token.remove",
    "token.set",
    "topic.create",
    "topic.delete",
    "topic.protect",
    "topic.unprotect",
];

/// Routine changes by brokers, which are shown only on request.
const ROUTINE_ACTIONS: [&str; 4] =
    ["partition.isr", "partition.elr", "partition.directory", "producer_ids.allocate"];

/// What was done to one thing.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[schema(as = Deed)]
pub struct ChangeDescription {
    /// What, like `topic.create` or `config.set`.
    pub action: &'static str,
    /// To which thing, named as in `/v1/deltas`; a topic's name stands for several of its partitions.
    pub key: String,
    /// The topic that it is about.
    pub topic: Option<String>,
    /// The principal whose ACL, quota or password it is.
    #[serde(skip)]
    pub user: Option<String>,
    /// The change in words.
    pub text: String,
    /// What was set, by name; null: taken away, or secret. A difference names the leaders and the ISR of at most 100
    /// partitions of a topic.
    pub values: BTreeMap<String, Option<String>>,
    /// What stood there before, by name; null: a secret. Differences have it, and `/v1/audit` and `/v1/watch` with
    /// `before`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub before: BTreeMap<String, Option<String>>,
    /// The value that applied or applies where none is set, by name; null if it depends on the files of the brokers.
    /// Only with `before`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub defaults: BTreeMap<String, Option<String>>,
}

impl ChangeDescription {
    /// Whether it is a routine change, which is shown only on request.
    pub fn is_routine(&self) -> bool {
        is_routine(self.action) || is_bookkeeping(self, ChangeAuthor::Other)
    }

    /// Whether `yakt restore` has a step that takes it back. Only `yakt policy` removes a rule, so one that was set
    /// counts only if its old value is known.
    pub fn can_be_undone(&self) -> bool {
        let is_restored =
            |resource: &ConfigResource, name: &String| match StoredFeature::of(resource, name) {
                Some(feature) => {
                    feature.row().is_restored
                        && (self.action == "config.unset" || self.before.contains_key(name))
                }
                None => !is_broker_access_key(resource.kind, name),
            };
        match self.action.split_once('.') {
            Some(("config", _)) => parse_config_key(&self.key).is_some_and(|resource| {
                self.values.keys().any(|name| is_restored(&resource, name))
            }),
            Some(("acl" | "credential" | "quota", _) | ("topic", "delete" | "unprotect")) => true,
            _ => false,
        }
    }

    /// Whether it is the creation or the deletion of a topic, and has the topic's configuration.
    pub fn includes_topic_configs(&self) -> bool {
        matches!(self.action, "topic.create" | "topic.delete")
            && !(self.values.is_empty() && self.before.is_empty())
    }

    /// Removes the other keys from a change of a configuration, also from its text.
    pub fn retain_configs(&mut self, is_kept: impl Fn(&str) -> bool) {
        if self.values.keys().all(|name| is_kept(name)) {
            return;
        }
        for values in [&mut self.values, &mut self.before, &mut self.defaults] {
            values.retain(|name, _| is_kept(name));
        }
        let phrase = |(name, value): (&String, &Option<String>)| {
            let value = value.as_ref().map(|value| format!(" = {value}"));
            let old_value =
                self.before.get(name).and_then(Option::as_ref).map(|it| format!(" (was {it})"));
            format!("{name}{}{}", value.unwrap_or_default(), old_value.unwrap_or_default())
        };
        let phrases = Vec::from_iter(self.values.iter().map(phrase)).join(", ");
        let subject = self.text.split(": ").next().unwrap_or_default();
        let ending = if self.action == "config.unset" { " reset to default" } else { "" };
        self.text = format!("{subject}: {phrases}{ending}");
    }

    /// The configuration with which this topic is created, as a change of its own; `None`: it is no such creation.
    pub fn first_topic_configs(&self) -> Option<Self> {
        (self.action == "topic.create" && !self.values.is_empty()).then(|| {
            let phrase = |(name, value): (&String, &Option<String>)| match value {
                Some(value) => format!("{name} = {value}"),
                None => format!("{name} (secret)"),
            };
            let phrases = Vec::from_iter(self.values.iter().map(phrase)).join(", ");
            let key = config_key(&ConfigResource::topic(&self.key));
            Self {
                action: "config.set",
                key,
                text: format!("{}: {phrases}", self.key),
                ..self.clone()
            }
        })
    }

    /// Removes that configuration. In the text, it follows the name and the size of the topic.
    pub fn remove_topic_configs(&mut self) {
        let first_name = self.values.keys().next();
        if let Some(end) = first_name.and_then(|name| self.text.find(&format!(", {name} "))) {
            self.text.truncate(end);
        }
        self.values.clear();
        self.before.clear();
    }
}

/// Whether changes with this action are shown only on request.
pub fn is_routine(action: &str) -> bool {
    ROUTINE_ACTIONS.contains(&action)
}

/// Describes control records. `old_voters` are the voters before them, or none if they are not known.
pub fn describe_control_records(
    records: &[ControlRecord],
    old_voters: &[Voter],
) -> Vec<ChangeDescription> {
    let change = |action, key: String, text| {
        let (topic, user, values, old_values, defaults) = Default::default();
        ChangeDescription { action, key, topic, user, text, values, before: old_values, defaults }
    };
    let descriptions = records.iter().filter_map(|record| match record {
        ControlRecord::LeaderChange { leader, .. } => {
            let leader = leader.0;
            let text = format!("controller {leader} became the active controller");
            Some(change("quorum.leader", leader.to_string(), text))
        }
        ControlRecord::KRaftVoters(voters) => {
            let ids: Vec<_> = voters.iter().map(|voter| voter.id.0.to_string()).collect();
            let ids = ids.join(", ");
            let text =
                moved_voters_text(old_voters, voters).unwrap_or_else(|| format!("voters: {ids}"));
            Some(change("quorum.voters", ids, text))
        }
        _ => None,
    });
    descriptions.collect()
}

/// The new addresses of voters, if the voters are the same as before and one of them has another address.
fn moved_voters_text(old_voters: &[Voter], voters: &[Voter]) -> Option<String> {
    let mut texts = Vec::new();
    for voter in voters {
        let old_voter = old_voters.iter().find(|old_voter| old_voter.id == voter.id)?;
        let address =
            voter.endpoints.first().filter(|new| old_voter.endpoints.first() != Some(new));
        texts.extend(address.map(|address| {
            format!("controller {} moved to {}:{}", voter.id.0, address.host, address.port)
        }));
    }
    (voters.len() == old_voters.len() && !texts.is_empty()).then(|| texts.join("; "))
}

/// Describes these records, in the order in which the changes begin. A broker whose epoch is older than
/// `since_offset` was registered before.
///
/// The descriptions have the old values if `previous_state` is known. It must get all records of its batch, in order.
pub fn describe_changes(
    author: ChangeAuthor,
    since_offset: Offset,
    records: &[Record],
    names: &ResourceNames,
    previous_state: Option<&mut PreviousState<'_>>,
) -> Vec<ChangeDescription> {
    let mut describer =
        ChangeDescriber { author, since_offset, previous_state, ..ChangeDescriber::new(names) };
    // This also brings the previous state up to date for later records of the batch.
    records.iter().for_each(|record| describer.add_record(record));
    if !is_relocation(records) {
        return describer.into_descriptions();
    }
    let (action, key) = ("config.set", config_key(&ConfigResource::cluster()));
    let text = stored_state::RELOCATION_TEXT.to_owned();
    let (topic, user, values, before, defaults) = Default::default();
    vec![ChangeDescription { action, key, topic, user, text, values, before, defaults }]
}

struct ChangeDescriber<'a, 'b> {
    previous_state: Option<&'a mut PreviousState<'b>>,
    names: &'a ResourceNames,
    author: ChangeAuthor,
    /// A broker whose epoch is older was registered before.
    since_offset: Offset,
    groups: Vec<ChangeGroup>,
    group_indexes: BTreeMap<(&'static str, String), usize>,
    /// The indexes of the groups by topic id, which saves the search for the name for each of a million partitions.
    topic_group_indexes: FxHashMap<(&'static str, TopicId), usize>,
    /// Topics that these records create.
    new_topics: BTreeMap<TopicId, String>,
}

impl<'a> ChangeDescriber<'a, '_> {
    fn new(names: &'a ResourceNames) -> Self {
        let (groups, group_indexes, topic_group_indexes, new_topics) = Default::default();
        Self {
            previous_state: None,
            names,
            author: ChangeAuthor::Other,
            since_offset: 0,
            groups,
            group_indexes,
            topic_group_indexes,
            new_topics,
        }
    }

    fn into_descriptions(self) -> Vec<ChangeDescription> {
        self.groups.into_iter().map(|group| group.into_description(self.author)).collect()
    }

    fn get_or_add_group(&mut self, action: &'static str, key: &str) -> &mut ChangeGroup {
        let index = self.group_index(action, key);
        &mut self.groups[index]
    }

    /// The index of a group, which is added if it is new.
    fn group_index(&mut self, action: &'static str, key: &str) -> usize {
        let end = self.groups.len();
        let index = *self.group_indexes.entry((action, key.to_owned())).or_insert(end);
        if index == end {
            debug_assert!(ACTIONS.contains(&action), "{action}");
            self.groups.push(ChangeGroup::new(action, key));
        }
        index
    }

    /// Ends the groups of an object if one has this value already, so that a second change does not replace the first.
    fn end_groups_with_value(&mut self, actions: [&'static str; 2], key: &str, name: &str) {
        let keys = actions.map(|action| (action, key.to_owned()));
        let mut group_indexes = keys.iter().filter_map(|key| self.group_indexes.get(key));
        if group_indexes.any(|index| self.groups[*index].new_values.contains_key(name)) {
            self.group_indexes.retain(|key, _| !keys.contains(key));
        }
    }

    fn set_text(&mut self, action: &'static str, key: &str, text: String) {
        self.get_or_add_group(action, key).text = text;
    }

    /// The group for a change of a topic or of its partitions.
    fn topic_group(&mut self, action: &'static str, topic: TopicId) -> &mut ChangeGroup {
        if let Some(index) = self.topic_group_indexes.get(&(action, topic)) {
            return &mut self.groups[*index];
        }
        let new_name = self.new_topics.get(&topic).cloned();
        let old_name = || Some(self.previous_state.as_ref()?.image.topic(topic)?.name().to_owned());
        let name = new_name.or_else(old_name).unwrap_or_else(|| self.names.topic_name(topic));
        let index = self.group_index(action, &name);
        self.topic_group_indexes.insert((action, topic), index);
        self.topic_group_by_name(action, &name)
    }

    /// Works like `topic_group`, but by the topic's name.
    fn topic_group_by_name(&mut self, action: &'static str, topic: &str) -> &mut ChangeGroup {
        let group = self.get_or_add_group(action, topic);
        group.topic.get_or_insert_with(|| topic.to_owned());
        group
    }
}

#[cfg(test)]
mod tests;
