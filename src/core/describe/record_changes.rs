//! Describes each type of record. Changes of partitions are in [`super::partition_changes`].

use super::ChangeDescriber;
use super::change_group::ChangeGroup;
use super::resource_name_format::{
    config_key, id, mechanism, quota_key, quota_user, resource_type,
};
use crate::base::features::{self, METADATA_VERSION};
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource};
use crate::image::QuotaEntity;
use crate::records::{
    AccessControlEntryRecord, BrokerRegistrationChangeRecord, ClientQuotaRecord, ConfigRecord,
    FeatureLevelRecord, PartitionRecord, Record, RegisterBrokerRecord, RemoveTopicRecord,
    TopicRecord,
};
use crate::rules::access::acls;
use crate::rules::configs::config_keys::{is_policy_key, is_secret};
use crate::rules::maintenance::demotions::{DemotionState, broker_from_key};
use crate::rules::policy::PROTECTED_PREFIX;
use crate::rules::stored_state::StoredFeature;

/// How a broker is that is fenced, and one that is not.
const DOWN: &str = "down (fenced)";
const UP: &str = "up";

impl ChangeDescriber<'_, '_> {
    pub(super) fn add_record(&mut self, record: &Record) {
        match record {
            Record::Topic(topic) => self.add_topic(topic),
            Record::RemoveTopic(removal) => self.add_topic_removal(removal),
            Record::Partition(partition) => self.add_partition(partition),
            Record::PartitionChange(change) => self.add_partition_change(change),
            Record::ClearElr(clear_elr) => {
                let text = "eligible leader replicas are cleared".to_owned();
                self.set_text("partition.elr", &clear_elr.topic_name, text);
            }
            Record::Config(config) => self.add_config_record(config),
            Record::RegisterBroker(registration) => self.add_registration(registration),
            Record::UnregisterBroker(removal) => {
                self.add_broker_state("broker.remove", removal.broker_id, "removed")
            }
            Record::FenceBroker(fence) => self.add_broker_state("broker.fence", fence.id, DOWN),
            Record::UnfenceBroker(unfence) => {
                self.add_broker_state("broker.unfence", unfence.id, UP)
            }
            Record::BrokerRegistrationChange(change) => self.add_registration_change(change),
            Record::RegisterController(registration) => self.add_controller_state(
                "controller.register",
                registration.controller_id,
                "started",
            ),
            Record::UnregisterController(removal) => {
                self.add_controller_state("controller.remove", removal.controller_id, "is removed")
            }
            Record::AccessControlEntry(entry) => self.add_acl("acl.add", entry),
            Record::RemoveAccessControlEntry(removal) => match self.names.acl_entry(removal.id) {
                Some(entry) => self.add_acl("acl.remove", entry),
                None => {
                    self.set_text("acl.remove", &id(removal.id), "an ACL was deleted".to_owned())
                }
            },
            Record::ClientQuota(quota) => self.add_quota_record(quota),
            Record::UserScramCredential(credential) => self.add_credential(
                "credential.set",
                &credential.name,
                credential.mechanism,
                "a new",
            ),
            Record::RemoveUserScramCredential(removal) => {
                self.add_credential("credential.remove", &removal.name, removal.mechanism, "no")
            }
            Record::DelegationToken(token) => {
                let text = format!("a delegation token of {}", token.owner);
                self.set_text("token.set", &token.token_id, text);
            }
            Record::RemoveDelegationToken(removal) => {
                let text = "a delegation token was deleted".to_owned();
                self.set_text("token.remove", &removal.token_id, text);
            }
            Record::FeatureLevel(feature) => self.add_feature_level(feature),
            Record::ProducerIds(block) => {
                let broker = block.broker_id.0;
                let text = format!("broker {broker} got producer ids");
                self.set_text("producer_ids.allocate", &broker.to_string(), text);
            }
            Record::NoOp(_)
            | Record::ZkMigrationState(_)
            | Record::BeginTransaction(_)
            | Record::EndTransaction(_)
            | Record::AbortTransaction(_) => {}
        }
    }

    fn add_topic(&mut self, topic: &TopicRecord) {
        self.new_topics.insert(topic.topic_id, topic.name.clone());
        // An earlier topic of this name has groups of its own.
        for action in ["topic.create", "topic.delete"] {
            self.group_indexes.remove(&(action, topic.name.clone()));
        }
        self.topic_group("topic.create", topic.topic_id);
    }

    fn add_topic_removal(&mut self, removal: &RemoveTopicRecord) {
        let image = self.previous_state.as_ref().map(|previous_state| previous_state.image);
        let group = self.topic_group("topic.delete", removal.topic_id);
        let config =
            image.and_then(|image| image.config(&ConfigResource::topic(&group.resource_key)));
        for (key, value) in config.iter().flat_map(|config| config.iter()) {
            group.old_values.insert(key.to_owned(), Some(value.to_owned()));
        }
    }

    fn add_partition(&mut self, partition: &PartitionRecord) {
        let is_new = self.new_topics.contains_key(&partition.topic_id);
        let action = if is_new { "topic.create" } else { "partition.add" };
        let group = self.topic_group(action, partition.topic_id);
        group.partitions.push(partition.partition_id);
        group.replica_count = group.replica_count.max(partition.replicas.len());
    }

    fn add_config_record(&mut self, config: &ConfigRecord) {
        let Some(kind) = ConfigKind::from_code(config.resource_type) else { return };
        let resource = ConfigResource { kind, name: config.resource_name.clone() };
        let value = config.value.as_deref();
        let old_value = self
            .previous_state
            .as_mut()
            .map(|previous_state| previous_state.replace_config(&resource, &config.name, value));
        // The deletion of a topic includes that of its keys.
        if kind == ConfigKind::Topic
            && self.group_indexes.contains_key(&("topic.delete", resource.name.clone()))
        {
            return;
        }
        self.end_groups_with_value(
            ["config.set", "config.unset"],
            &config_group_key(&resource, &config.name),
            &config.name,
        );
        let group = self.add_config(&resource, &config.name, value);
        if let Some(old_value) = old_value.filter(|_| group.action.starts_with("config.")) {
            group.set_old_value(&config.name, old_value, is_secret(kind, &config.name));
        }
    }

    fn add_registration(&mut self, registration: &RegisterBrokerRecord) {
        let id = registration.broker_id.0;
        // A change over HTTP is written as a whole registration if it has a new address.
        if registration.broker_epoch < self.since_offset {
            let state = if registration.fenced { DOWN } else { UP };
            let address = registration
                .end_points
                .first()
                .map(|address| format!(", at {}:{}", address.host, address.port));
            let text = format!("broker {id} is {state}{}", address.unwrap_or_default());
            self.set_text("broker.change", &id.to_string(), text);
        } else {
            let rack = registration.rack.as_deref().unwrap_or_default();
            let rack = if rack.is_empty() { "".into() } else { format!(", rack {rack}") };
            self.set_text("broker.register", &id.to_string(), format!("broker {id} started{rack}"));
        }
    }

    fn add_registration_change(&mut self, change: &BrokerRegistrationChangeRecord) {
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

    fn add_quota_record(&mut self, quota: &ClientQuotaRecord) {
        let value = (!quota.remove).then_some(quota.value);
        let entity = QuotaEntity::new(&quota.entity);
        let old_value = self
            .previous_state
            .as_mut()
            .map(|previous_state| previous_state.replace_quota(&entity, &quota.key, value));
        self.end_groups_with_value(["quota.set", "quota.unset"], &quota_key(&entity), &quota.key);
        let group = self.add_quota(&entity, &quota.key, value);
        if let Some(old_value) = old_value {
            group.set_old_value(
                &quota.key,
                old_value.map(|old_value| old_value.to_string()),
                false,
            );
        }
    }

    fn add_feature_level(&mut self, feature: &FeatureLevelRecord) {
        let text = match features::metadata_version(feature.feature_level) {
            Some(version) if feature.name == METADATA_VERSION => {
                format!("{} is {version}", feature.name)
            }
            _ => format!("{} is at level {}", feature.name, feature.feature_level),
        };
        self.set_text("feature.set", &feature.name, text);
        let old_value = self
            .previous_state
            .as_ref()
            .map(|previous_state| previous_state.image.features().level(&feature.name));
        if let Some(old_value) = old_value.filter(|old_value| *old_value > 0) {
            let old_value = Some(old_value.to_string());
            let level = Some(feature.feature_level.to_string());
            self.get_or_add_group("feature.set", &feature.name)
                .add_value("level", old_value, level);
        }
    }

    fn add_controller_state(&mut self, action: &'static str, controller: BrokerId, state: &str) {
        let id = controller.0;
        self.set_text(action, &id.to_string(), format!("controller {id} {state}"));
    }

    fn add_credential(&mut self, action: &'static str, user: &str, code: i8, article: &str) {
        let mechanism = mechanism(code);
        let group = self.get_or_add_group(action, &format!("{mechanism}:{user}"));
        group.text = format!("{user} has {article} {mechanism} password");
        group.user = Some(format!("User:{user}"));
    }

    /// Adds a configuration value. The configuration of a new topic is part of its creation.
    pub(super) fn add_config(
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
        if let Some(BrokerId(id)) = broker_from_key(resource, key) {
            let (action, verb) = match DemotionState::of(value) {
                DemotionState::Demoted => ("broker.demote", "demoted"),
                DemotionState::Returning => ("broker.undemote", "cancelled the demotion of"),
                DemotionState::None => ("broker.undemote", "ended the demotion of"),
            };
            let group = self.get_or_add_group(action, &id.to_string());
            group.text = format!("{verb} broker {id}");
            return group;
        }
        let is_topic = *kind == ConfigKind::Topic;
        let is_new = is_topic && self.group_indexes.contains_key(&("topic.create", name.clone()));
        let group = match (is_new, value) {
            (true, _) => self.get_or_add_group("topic.create", name),
            (false, Some(_)) => {
                self.get_or_add_group("config.set", &config_group_key(resource, key))
            }
            (false, None) => {
                self.get_or_add_group("config.unset", &config_group_key(resource, key))
            }
        };
        group.stored_feature = StoredFeature::of(resource, key);
        if group.stored_feature.is_some() {
            group.resource_key = config_key(&ConfigResource::cluster());
        }
        let value = value.filter(|_| !is_secret(*kind, key));
        group.new_values.insert(key.to_owned(), value.map(str::to_owned));
        group.topic = is_topic.then(|| name.clone());
        group.text = match (resource_type(*kind), &**name) {
            ("topic", name) => name.to_owned(),
            (kind, "") => format!("all {kind}s"),
            (kind, name) => format!("{kind} {name}"),
        };
        group
    }

    /// Adds a quota of an entity; `None`: it is removed.
    pub(super) fn add_quota(
        &mut self,
        entity: &QuotaEntity,
        key: &str,
        value: Option<f64>,
    ) -> &mut ChangeGroup {
        let entity_key = quota_key(entity);
        let action = if value.is_none() { "quota.unset" } else { "quota.set" };
        let group = self.get_or_add_group(action, &entity_key);
        group.new_values.insert(key.to_owned(), value.map(|value| value.to_string()));
        group.text = entity_key;
        group.user = quota_user(entity).map(|user| format!("User:{user}"));
        group
    }

    fn add_broker_state(&mut self, action: &'static str, broker: BrokerId, state: &str) {
        let id = broker.0;
        self.set_text(action, &id.to_string(), format!("broker {id} is {state}"));
    }

    pub(super) fn add_acl(&mut self, action: &'static str, entry: &AccessControlEntryRecord) {
        let group = self.get_or_add_group(action, &id(entry.id));
        group.text = acls::ReadableAcl(entry).to_string();
        group.user = Some(entry.principal.clone());
        group.topic = (entry.resource_type == acls::TOPIC).then(|| entry.resource_name.clone());
    }
}

/// What the configuration values of one group have in common. The state of each feature is a group of its own.
fn config_group_key(resource: &ConfigResource, key: &str) -> String {
    StoredFeature::of(resource, key)
        .map_or_else(|| config_key(resource), |feature| format!("{feature:?}"))
}
