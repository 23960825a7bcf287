//! Describes what records did, object by object: `created orders: 12 partitions, 3 replicas each`. The
//! difference between two states is described in the same words ([`diff_states`]).

mod change_group;
mod partition_changes;
mod previous_state;
pub mod resource_name_format;
mod state_diff;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use rustc_hash::FxHashMap;
use serde::Serialize;
use utoipa::ToSchema;

use crate::features::{self, METADATA_VERSION};
use crate::ids::{BrokerId, ConfigKind, ConfigResource, Offset, TopicId, Uuid};
use crate::image::{ChangedObject, DeletedObject, Image, ObjectKinds, QuotaEntity};
use crate::records::control::ControlRecord;
use crate::records::{AccessControlEntryRecord, Record};
use crate::rules::acls;
use crate::rules::config_keys::{is_policy_key, is_secret};
use crate::rules::maintenance::demotions::{DemotionState, broker_of_key};
use crate::rules::policy::PROTECTED_PREFIX;

use change_group::ChangeGroup;
pub use change_group::many;
pub use previous_state::PreviousState;
use resource_name_format::{config_key, id, mechanism, quota_key, resource_type};
pub use state_diff::{diff_states, diff_states_of_one_log};

/// Kafka's number for topics in access control entries.
const TOPIC: i8 = 2;

/// How a broker is that is fenced, and one that is not.
const DOWN: &str = "down (fenced)";
const UP: &str = "up";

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
    /// The same in words.
    pub text: String,
    /// What was set, by name; null: taken away, or secret. A difference names the leaders and the ISR of at most 100
    /// partitions of a topic.
    pub values: BTreeMap<String, Option<String>>,
    /// What stood there before, by name; null: a secret. Differences have it, and `/v1/audit` and `/v1/watch` with
    /// `before`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub before: BTreeMap<String, Option<String>>,
    /// The value that applied or applies where none is set, by name. Only with `before`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub defaults: BTreeMap<String, String>,
}

impl ChangeDescription {
    /// Whether it is a routine change, which is shown only on request.
    pub fn is_routine(&self) -> bool {
        is_routine(self.action)
    }
}

/// Whether changes with this action are shown only on request.
pub fn is_routine(action: &str) -> bool {
    ROUTINE_ACTIONS.contains(&action)
}

/// Deleted objects by id.
type DeletedResources = (BTreeMap<TopicId, String>, BTreeMap<Uuid, AccessControlEntryRecord>);

/// Names of the objects that records identify by id.
pub struct ResourceNames {
    image: Image,
    deleted: OnceLock<DeletedResources>,
}

impl ResourceNames {
    /// The names that this image knows, including those of deleted objects.
    pub fn new(image: Image) -> Self {
        Self { image, deleted: OnceLock::new() }
    }

    fn deleted(&self) -> &DeletedResources {
        self.deleted.get_or_init(|| {
            let (mut topics, mut acls) = (BTreeMap::new(), BTreeMap::new());
            for change in self.image.deleted_since(-1, ObjectKinds::TOPIC | ObjectKinds::ACL) {
                match change.what {
                    ChangedObject::Deleted(DeletedObject::Topic { id, name }) => {
                        topics.insert(*id, name.clone());
                    }
                    ChangedObject::Deleted(DeletedObject::Acl(entry)) => {
                        acls.insert(entry.id, entry.clone());
                    }
                    _ => {}
                }
            }
            (topics, acls)
        })
    }

    fn topic(&self, topic: TopicId) -> String {
        let existing = self.image.topic(topic).map(|topic| topic.name().to_owned());
        existing.or_else(|| self.deleted().0.get(&topic).cloned()).unwrap_or_else(|| id(topic))
    }

    fn acl(&self, entry: Uuid) -> Option<AccessControlEntryRecord> {
        let existing = self.image.acl(entry).map(|entry| entry.value.clone());
        existing.or_else(|| self.deleted().1.get(&entry).cloned())
    }
}

/// Describes control records.
pub fn describe_control_records(records: &[ControlRecord]) -> Vec<ChangeDescription> {
    let change = |action, key: String, text| {
        let (topic, values, before, defaults) = Default::default();
        ChangeDescription { action, key, topic, text, values, before, defaults }
    };
    let descriptions = records.iter().filter_map(|record| match record {
        ControlRecord::LeaderChange { leader, .. } => {
            let leader = leader.0;
            let text = format!("controller {leader} became the active controller");
            Some(change("quorum.leader", leader.to_string(), text))
        }
        ControlRecord::KRaftVoters(voters) => {
            let voters: Vec<_> = voters.iter().map(|voter| voter.id.0.to_string()).collect();
            let voters = voters.join(", ");
            Some(change("quorum.voters", voters.clone(), format!("voters: {voters}")))
        }
        _ => None,
    });
    descriptions.collect()
}

/// Describes these records, in the order in which the changes begin. A broker whose epoch is older than
/// `since` was registered before.
pub fn describe_records(
    since: Offset,
    records: &[Record],
    names: &ResourceNames,
) -> Vec<ChangeDescription> {
    describe_changes(since, records, names, None)
}

/// The same with the old values, if the state before the records is known. It must get all records of its batch, in order.
pub fn describe_changes(
    since: Offset,
    records: &[Record],
    names: &ResourceNames,
    previous: Option<&mut PreviousState<'_>>,
) -> Vec<ChangeDescription> {
    let mut describer = ChangeDescriber { since, previous, ..ChangeDescriber::new(names) };
    records.iter().for_each(|record| describer.add(record));
    describer.into_descriptions()
}

struct ChangeDescriber<'a, 'b> {
    previous: Option<&'a mut PreviousState<'b>>,
    names: &'a ResourceNames,
    /// A broker whose epoch is older was registered before.
    since: Offset,
    groups: Vec<ChangeGroup>,
    group_indexes: BTreeMap<(&'static str, String), usize>,
    /// The same by topic id, which saves the search for the name for each of a million partitions.
    topic_group_indexes: FxHashMap<(&'static str, TopicId), usize>,
    /// Topics that these records create.
    new_topics: BTreeMap<TopicId, String>,
}

impl<'a> ChangeDescriber<'a, '_> {
    fn new(names: &'a ResourceNames) -> Self {
        let (groups, group_indexes, topic_group_indexes, new_topics) = Default::default();
        Self {
            previous: None,
            names,
            since: 0,
            groups,
            group_indexes,
            topic_group_indexes,
            new_topics,
        }
    }

    fn into_descriptions(self) -> Vec<ChangeDescription> {
        self.groups.into_iter().map(ChangeGroup::into_description).collect()
    }

    fn group(&mut self, action: &'static str, key: &str) -> &mut ChangeGroup {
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
    fn end_groups_with(&mut self, actions: [&'static str; 2], key: &str, name: &str) {
        let keys = actions.map(|action| (action, key.to_owned()));
        let mut group_indexes = keys.iter().filter_map(|key| self.group_indexes.get(key));
        if group_indexes.any(|index| self.groups[*index].values.contains_key(name)) {
            self.group_indexes.retain(|key, _| !keys.contains(key));
        }
    }

    fn set_text(&mut self, action: &'static str, key: &str, text: String) {
        self.group(action, key).text = text;
    }

    /// The group for a change of a topic or of its partitions.
    fn topic_group(&mut self, action: &'static str, topic: TopicId) -> &mut ChangeGroup {
        if let Some(index) = self.topic_group_indexes.get(&(action, topic)) {
            return &mut self.groups[*index];
        }
        let new_name = self.new_topics.get(&topic).cloned();
        let old_name = || Some(self.previous.as_ref()?.image.topic(topic)?.name().to_owned());
        let name = new_name.or_else(old_name).unwrap_or_else(|| self.names.topic(topic));
        let index = self.group_index(action, &name);
        self.topic_group_indexes.insert((action, topic), index);
        self.topic_group_by_name(action, &name)
    }

    /// The same by the topic's name.
    fn topic_group_by_name(&mut self, action: &'static str, topic: &str) -> &mut ChangeGroup {
        let group = self.group(action, topic);
        group.topic.get_or_insert_with(|| topic.to_owned());
        group
    }

    /// Adds a configuration value. The configuration of a new topic is part of its creation.
    fn add_config(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<&str>,
    ) -> &mut ChangeGroup {
        let ConfigResource { kind, name } = resource;
        if let Some(topic) =
            key.strip_prefix(PROTECTED_PREFIX).filter(|_| is_policy_key(resource, key))
        {
            let (action, verb) = match value {
                Some(_) => ("topic.protect", "protected"),
                None => ("topic.unprotect", "ended the protection by name of"),
            };
            let group = self.topic_group_by_name(action, topic);
            group.text = format!("{verb} {topic}");
            return group;
        }
        if let Some(BrokerId(id)) = broker_of_key(resource, key) {
            let (action, verb) = match DemotionState::of(value) {
                DemotionState::Demoted => ("broker.demote", "demoted"),
                DemotionState::Returning => ("broker.undemote", "cancelled the demotion of"),
                DemotionState::None => ("broker.undemote", "ended the demotion of"),
            };
            let group = self.group(action, &id.to_string());
            group.text = format!("{verb} broker {id}");
            return group;
        }
        let is_topic = *kind == ConfigKind::Topic;
        let is_new = is_topic && self.group_indexes.contains_key(&("topic.create", name.clone()));
        let group = match (is_new, value) {
            (true, _) => self.group("topic.create", name),
            (false, Some(_)) => self.group("config.set", &config_key(resource)),
            (false, None) => self.group("config.unset", &config_key(resource)),
        };
        let value = value.filter(|_| !is_secret(*kind, key));
        group.values.insert(key.to_owned(), value.map(str::to_owned));
        group.topic = is_topic.then(|| name.clone());
        group.text = match (resource_type(*kind), &**name) {
            ("topic", name) => name.to_owned(),
            (kind, "") => format!("all {kind}s"),
            (kind, name) => format!("{kind} {name}"),
        };
        group
    }

    /// Adds a quota of an entity; `None`: it is removed.
    fn add_quota(
        &mut self,
        entity: &QuotaEntity,
        key: &str,
        value: Option<f64>,
    ) -> &mut ChangeGroup {
        let entity_key = quota_key(entity);
        let action = if value.is_none() { "quota.unset" } else { "quota.set" };
        let group = self.group(action, &entity_key);
        group.values.insert(key.to_owned(), value.map(|value| value.to_string()));
        group.text = entity_key;
        group
    }

    fn add(&mut self, record: &Record) {
        match record {
            Record::Topic(topic) => {
                self.new_topics.insert(topic.topic_id, topic.name.clone());
                // An earlier topic of this name has groups of its own.
                for action in ["topic.create", "topic.delete"] {
                    self.group_indexes.remove(&(action, topic.name.clone()));
                }
                self.topic_group("topic.create", topic.topic_id);
            }
            Record::RemoveTopic(removal) => {
                let image = self.previous.as_ref().map(|previous| previous.image);
                let group = self.topic_group("topic.delete", removal.topic_id);
                let config =
                    image.and_then(|image| image.config(&ConfigResource::topic(&group.key)));
                for (key, value) in config.iter().flat_map(|config| config.iter()) {
                    group.before.insert(key.to_owned(), Some(value.to_owned()));
                }
            }
            Record::Partition(partition) => {
                let is_new = self.new_topics.contains_key(&partition.topic_id);
                let action = if is_new { "topic.create" } else { "partition.add" };
                let group = self.topic_group(action, partition.topic_id);
                group.partitions.push(partition.partition_id);
                group.replicas = group.replicas.max(partition.replicas.len());
            }
            Record::PartitionChange(change) => self.add_partition_change(change),
            Record::ClearElr(clear_elr) => {
                self.set_text(
                    "partition.elr",
                    &clear_elr.topic_name,
                    "eligible leader replicas are cleared".into(),
                );
            }
            Record::Config(config) => {
                let Some(kind) = ConfigKind::from_code(config.resource_type) else { return };
                let resource = ConfigResource { kind, name: config.resource_name.clone() };
                let value = config.value.as_deref();
                let old_value = self
                    .previous
                    .as_mut()
                    .map(|previous| previous.replace_config(&resource, &config.name, value));
                self.end_groups_with(
                    ["config.set", "config.unset"],
                    &config_key(&resource),
                    &config.name,
                );
                let group = self.add_config(&resource, &config.name, value);
                if let Some(old_value) = old_value.filter(|_| group.action.starts_with("config.")) {
                    group.set_before(&config.name, old_value, is_secret(kind, &config.name));
                }
            }
            // A change over HTTP is written as a whole registration if it has a new address.
            Record::RegisterBroker(registration) if registration.broker_epoch < self.since => {
                let (id, state) =
                    (registration.broker_id.0, if registration.fenced { DOWN } else { UP });
                let address = registration
                    .end_points
                    .first()
                    .map(|address| format!(", at {}:{}", address.host, address.port));
                let text = format!("broker {id} is {state}{}", address.unwrap_or_default());
                self.set_text("broker.change", &id.to_string(), text);
            }
            Record::RegisterBroker(registration) => {
                let (id, rack) =
                    (registration.broker_id.0, registration.rack.as_deref().unwrap_or_default());
                let rack = if rack.is_empty() { "".into() } else { format!(", rack {rack}") };
                self.set_text(
                    "broker.register",
                    &id.to_string(),
                    format!("broker {id} started{rack}"),
                );
            }
            Record::UnregisterBroker(removal) => {
                self.add_broker_state("broker.remove", removal.broker_id, "removed")
            }
            Record::FenceBroker(fence) => self.add_broker_state("broker.fence", fence.id, DOWN),
            Record::UnfenceBroker(unfence) => {
                self.add_broker_state("broker.unfence", unfence.id, UP)
            }
            Record::BrokerRegistrationChange(change) => {
                let (action, state) = match (change.fenced, change.in_controlled_shutdown) {
                    (1, _) => ("broker.fence", DOWN),
                    (-1, _) => ("broker.unfence", UP),
                    (_, 1) => ("broker.stop", "shutting down"),
                    _ => {
                        let id = change.broker_id.0;
                        let text = format!("broker {id} reported its log directories");
                        return self.set_text("broker.directory", &id.to_string(), text);
                    }
                };
                self.add_broker_state(action, change.broker_id, state);
            }
            Record::RegisterController(registration) => {
                let id = registration.controller_id.0;
                self.set_text(
                    "controller.register",
                    &id.to_string(),
                    format!("controller {id} started"),
                );
            }
            Record::UnregisterController(removal) => {
                let id = removal.controller_id.0;
                self.set_text(
                    "controller.remove",
                    &id.to_string(),
                    format!("controller {id} is removed"),
                );
            }
            Record::AccessControlEntry(entry) => self.add_acl("acl.add", entry),
            Record::RemoveAccessControlEntry(removal) => match self.names.acl(removal.id) {
                Some(entry) => self.add_acl("acl.remove", &entry),
                None => {
                    self.set_text("acl.remove", &id(removal.id), "an ACL was deleted".to_owned())
                }
            },
            Record::ClientQuota(quota) => {
                let value = (!quota.remove).then_some(quota.value);
                let entity = QuotaEntity::new(&quota.entity);
                let old_value = self
                    .previous
                    .as_mut()
                    .map(|previous| previous.replace_quota(&entity, &quota.key, value));
                self.end_groups_with(["quota.set", "quota.unset"], &quota_key(&entity), &quota.key);
                let group = self.add_quota(&entity, &quota.key, value);
                if let Some(old_value) = old_value {
                    group.set_before(
                        &quota.key,
                        old_value.map(|old_value| old_value.to_string()),
                        false,
                    );
                }
            }
            Record::UserScramCredential(credential) => {
                let key = format!("{}:{}", mechanism(credential.mechanism), credential.name);
                let text = format!(
                    "{} has a new {} password",
                    credential.name,
                    mechanism(credential.mechanism)
                );
                self.set_text("credential.set", &key, text);
            }
            Record::RemoveUserScramCredential(removal) => {
                let key = format!("{}:{}", mechanism(removal.mechanism), removal.name);
                let text =
                    format!("{} has no {} password", removal.name, mechanism(removal.mechanism));
                self.set_text("credential.remove", &key, text);
            }
            Record::DelegationToken(token) => {
                self.set_text(
                    "token.set",
                    &token.token_id,
                    format!("a delegation token of {}", token.owner),
                );
            }
            Record::RemoveDelegationToken(removal) => {
                self.set_text(
                    "token.remove",
                    &removal.token_id,
                    "a delegation token was deleted".to_owned(),
                );
            }
            Record::FeatureLevel(feature) => {
                let text = match features::metadata_version(feature.feature_level) {
                    Some(version) if feature.name == METADATA_VERSION => {
                        format!("{} is {version}", feature.name)
                    }
                    _ => format!("{} is at level {}", feature.name, feature.feature_level),
                };
                self.set_text("feature.set", &feature.name, text);
                let old_value = self
                    .previous
                    .as_ref()
                    .map(|previous| previous.image.features().level(&feature.name));
                if let Some(old_value) = old_value.filter(|old_value| *old_value > 0) {
                    let (old_value, level) =
                        (Some(old_value.to_string()), Some(feature.feature_level.to_string()));
                    self.group("feature.set", &feature.name).add_value("level", old_value, level);
                }
            }
            Record::ProducerIds(block) => {
                let (action, broker) = ("producer_ids.allocate", block.broker_id.0);
                self.set_text(
                    action,
                    &broker.to_string(),
                    format!("broker {broker} got producer ids"),
                );
            }
            Record::NoOp(_)
            | Record::ZkMigrationState(_)
            | Record::BeginTransaction(_)
            | Record::EndTransaction(_)
            | Record::AbortTransaction(_) => {}
        }
    }

    fn add_broker_state(&mut self, action: &'static str, broker: BrokerId, state: &str) {
        let id = broker.0;
        self.set_text(action, &id.to_string(), format!("broker {id} is {state}"));
    }

    fn add_acl(&mut self, action: &'static str, entry: &AccessControlEntryRecord) {
        let group = self.group(action, &id(entry.id));
        group.text = acls::ReadableAcl(entry).to_string();
        group.topic = (entry.resource_type == TOPIC).then(|| entry.resource_name.clone());
    }
}

#[cfg(test)]
mod tests;
