//! The differences between an earlier state and a later one, in both directions, and what a restore does with each.
//!
//! An object of the earlier state gets its values back, and loses those that were added. Newer objects stay as they are.

use std::collections::{BTreeMap, BTreeSet};

use super::{RestoreSelection, with_config_records};
use crate::admin::backup::comparison::Comparison;
use crate::client::coordinator_requests;
use yakt_core::base::ids::{BrokerId, ConfigKind, ConfigResource, TopicId};
use yakt_core::describe::diff_states;
use yakt_core::image::acls::{LITERAL, WILDCARD};
use yakt_core::image::{Image, PartitionView, QuotaEntity, TopicView};
use yakt_core::moves::ConfigsWithoutMoves;
use yakt_core::records::{AccessControlEntryRecord, UserScramCredentialRecord};
use yakt_core::rules::access::acls::{ALL, ALLOW, CLUSTER, GROUP, TOPIC};
use yakt_core::rules::access::authorize::AclOperation;
use yakt_core::rules::stored_state::{OWN_RESOURCE, StoredFeature, StoredState, config_record};

const EVERY_USER: &str = "User:*";
/// The beginnings of the broker keys for listeners, TLS, SASL and log directories.
const BROKER_ACCESS_KEYS: [&str; 7] = [
    "listener",
    "advertised.listeners",
    "ssl.",
    "sasl.",
    "principal.builder.",
    "log.dir",
    "cordoned.log.dirs",
];
/// The changes by operators that a restore does not undo. All others are settings, or the work of a running cluster.
const OTHER_ACTIONS: [&str; 9] = [
    "broker.register",
    "broker.remove",
    "controller.remove",
    "feature.set",
    "partition.add",
    "partition.move",
    "quorum.voters",
    "token.remove",
    "token.set",
];

/// A key with another value than before; `None`: it is not set.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ValueChange<T> {
    pub key: String,
    pub earlier: Option<T>,
    pub now: Option<T>,
}

/// One difference from the earlier state.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Difference {
    DeletedTopic {
        id: TopicId,
        name: String,
    },
    Config(ConfigResource, ValueChange<String>),
    /// A rule for topics or a protection that was changed or deleted.
    PolicyKey(ValueChange<String>),
    DeletedAcl(AccessControlEntryRecord),
    AddedAcl(AccessControlEntryRecord),
    Quota(QuotaEntity, ValueChange<f64>),
    Password {
        earlier: Option<UserScramCredentialRecord>,
        now: Option<UserScramCredentialRecord>,
    },
    /// In words: it is never restored.
    Other(String),
}

/// Why a difference stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeepReason {
    /// This option is missing.
    NotSelected(&'static str),
    /// The object is newer than the earlier state.
    CreatedSince,
    /// Without this ACL, a broker, a controller or the caller could be locked out.
    LockoutRisk,
    /// A key for the listeners or disks of brokers was added.
    BrokerAccess,
    RunningMove,
    /// A user of the earlier state has got a password for another mechanism.
    AddedPassword,
    /// A rule for topics or a protection was added.
    AddedRule,
    /// No restore changes such an object.
    NotRestorable,
}

/// What a restore does with a difference.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RestoreOutcome {
    Restored,
    /// It is restored only with the confirmation code, for this reason.
    NeedsCode(String),
    Kept(KeepReason),
    /// The controller refuses the earlier value, with this message.
    Refused(String),
}

/// A difference in a plan.
#[derive(Clone, Debug)]
pub(crate) struct PlanEntry {
    pub difference: Difference,
    pub outcome: RestoreOutcome,
    /// Whether the operator has selected its object. An object that was created since cannot be selected.
    pub is_selected: bool,
}

/// Collects the entries of a plan.
struct DifferenceFinder<'a> {
    earlier: &'a Image,
    later: &'a Image,
    selection: &'a RestoreSelection,
    entries: Vec<PlanEntry>,
}

/// The differences of the objects that a restore can change, between the earlier state and `later`.
pub(super) fn of_restorable_objects(
    comparison: &Comparison,
    later: &Image,
    selection: &RestoreSelection,
) -> Vec<PlanEntry> {
    let mut finder =
        DifferenceFinder { earlier: &comparison.earlier, later, selection, entries: Vec::new() };
    finder.add_deleted_topics();
    finder.add_configs();
    finder.add_stored_state();
    finder.add_acls();
    if selection.users || selection.includes_topic(None) {
        finder.add_quotas();
        finder.add_passwords(comparison.users_with_new_password.as_ref());
    }
    finder.entries
}

/// New topics, and what has happened to partitions, nodes, features and tokens.
pub(super) fn of_other_objects(
    Comparison { earlier, current, .. }: &Comparison,
    selection: &RestoreSelection,
) -> Vec<PlanEntry> {
    let changes = diff_states(earlier, current).into_iter();
    let changes = changes.filter(|change| selection.includes_topic(change.topic.as_deref()));
    let was_registered =
        |key: &str| key.parse().is_ok_and(|id| earlier.broker(BrokerId(id)).is_some());
    let entries = changes.filter_map(|change| {
        let (reason, text) = match change.action {
            "topic.create" => {
                (KeepReason::CreatedSince, change.text.trim_start_matches("created "))
            }
            // A restart is no difference.
            "broker.register" if was_registered(&change.key) => return None,
            action if OTHER_ACTIONS.contains(&action) => (KeepReason::NotRestorable, &*change.text),
            _ => return None,
        };
        Some(PlanEntry {
            difference: Difference::Other(text.to_owned()),
            outcome: RestoreOutcome::Kept(reason),
            is_selected: reason != KeepReason::CreatedSince
                && selection.names_topic(change.topic.as_deref()),
        })
    });
    entries.collect()
}

impl DifferenceFinder<'_> {
    /// Adds a difference of this topic, or of no topic. `outcome` applies if the object is selected by its option.
    fn add(
        &mut self,
        difference: Difference,
        topic: Option<&str>,
        (has_option, option): (bool, &'static str),
        outcome: RestoreOutcome,
    ) {
        let is_user_setting =
            matches!(difference, Difference::Quota(..) | Difference::Password { .. });
        if !is_user_setting && !self.selection.includes_topic(topic) {
            return;
        }
        let is_new = outcome == RestoreOutcome::Kept(KeepReason::CreatedSince);
        let outcome = match outcome {
            RestoreOutcome::Restored | RestoreOutcome::NeedsCode(_) if !has_option => {
                RestoreOutcome::Kept(KeepReason::NotSelected(option))
            }
            outcome => outcome,
        };
        let is_selected = !is_new && (has_option || self.selection.names_topic(topic));
        self.entries.push(PlanEntry { difference, outcome, is_selected });
    }

    fn add_deleted_topics(&mut self) {
        let (earlier, later) = (self.earlier, self.later);
        for topic in earlier.topics().filter(|topic| later.topic(topic.id()).is_none()) {
            let difference =
                Difference::DeletedTopic { id: topic.id(), name: topic.name().to_owned() };
            let option = (self.selection.restores_topic(topic.name()), "--topics");
            self.add(difference, Some(topic.name()), option, RestoreOutcome::Restored);
        }
    }

    fn add_configs(&mut self) {
        let (earlier, later) = (self.earlier, self.later);
        let (earlier_configs, later_configs) =
            (ConfigsWithoutMoves::of(earlier), ConfigsWithoutMoves::of(later));
        let resources: BTreeSet<_> =
            earlier.configs().chain(later.configs()).map(|(resource, _)| resource).collect();
        for resource in resources {
            let topic = (resource.kind == ConfigKind::Topic).then_some(&*resource.name);
            let topic_id = |image: &Image| image.topic_by_name(topic?).map(TopicView::id);
            // A deleted topic returns with its configuration, and that of a new topic is listed with the topic.
            if topic_id(earlier) != topic_id(later) {
                continue;
            }
            let stored = later.config(resource).into_iter().flat_map(|config| config.iter());
            let stored = stored.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            for change in value_changes(&earlier_configs.get(resource), &stored) {
                if StoredFeature::of(resource, &change.key).is_some() {
                    continue;
                }
                let is_throttle_in_use = is_throttle(&change.key)
                    && (later_configs.get(resource).get(&change.key) != change.now.as_ref()
                        || self.is_moving(topic));
                let is_access_key =
                    || BROKER_ACCESS_KEYS.iter().any(|prefix| change.key.starts_with(prefix));
                let outcome = match resource.kind {
                    _ if self.is_new_resource(resource) => {
                        RestoreOutcome::Kept(KeepReason::CreatedSince)
                    }
                    _ if is_throttle_in_use => RestoreOutcome::Kept(KeepReason::RunningMove),
                    ConfigKind::Broker if change.earlier.is_none() && is_access_key() => {
                        RestoreOutcome::Kept(KeepReason::BrokerAccess)
                    }
                    _ => RestoreOutcome::Restored,
                };
                let option = (self.selection.configs, "--configs");
                self.add(Difference::Config(resource.clone(), change), topic, option, outcome);
            }
        }
    }

    /// Whether a partition of this topic, or with `None` of any topic, is being reassigned.
    fn is_moving(&self, topic: Option<&str>) -> bool {
        match topic.and_then(|name| self.later.topic_by_name(name)) {
            Some(topic) => topic.partitions().any(PartitionView::is_reassigning),
            None => self.later.reassigning().next().is_some(),
        }
    }

    /// The metadata does not say when a group began, so every group counts as one of the earlier state.
    fn is_new_resource(&self, resource: &ConfigResource) -> bool {
        let earlier = self.earlier;
        let is_new_node = |id| {
            earlier.broker(id).is_none()
                && earlier.controller(id).is_none()
                && earlier.features().voters().iter().all(|voter| voter.id != id)
        };
        earlier.config(resource).is_none()
            && match resource.kind {
                ConfigKind::Broker => resource.name.parse().map(BrokerId).is_ok_and(is_new_node),
                ConfigKind::ClientMetrics => true,
                ConfigKind::Topic | ConfigKind::Group => false,
            }
    }

    /// Rules and protections get their earlier values. Added ones stay, and so do operations.
    fn add_stored_state(&mut self) {
        let [earlier_state, later_state] = [self.earlier, self.later].map(|image| {
            let entries = StoredState::of(image).entries("").into_iter();
            entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        });
        let option = (self.selection.configs, "--configs");
        let (mut added_rules, mut operations) = (Vec::new(), Vec::new());
        for change in value_changes(&earlier_state, &later_state) {
            match StoredFeature::of_key(&change.key)
                .is_some_and(|feature| feature.row().is_restored)
            {
                true if change.earlier.is_some() => {
                    self.add(Difference::PolicyKey(change), None, option, RestoreOutcome::Restored)
                }
                true => added_rules.push(change),
                false => operations.push(change),
            }
        }
        // An operation is no setting, so no option selects it.
        for (changes, reason, option) in [
            (added_rules, KeepReason::AddedRule, option),
            (operations, KeepReason::NotRestorable, (false, "")),
        ] {
            for text in stored_state_texts(
                changes.iter().map(|change| (&*change.key, &change.earlier, &change.now)),
            ) {
                self.add(Difference::Other(text), None, option, RestoreOutcome::Kept(reason));
            }
        }
    }

    fn add_acls(&mut self) {
        let (earlier, later) = (self.earlier, self.later);
        for entry in earlier.acls().filter(|entry| !later.has_acl(entry)) {
            let option = (self.selection.acls, "--acls");
            self.add(
                Difference::DeletedAcl(entry.value.clone()),
                topic_of(entry),
                option,
                RestoreOutcome::Restored,
            );
        }
        let node_users = possible_users_of_nodes(later);
        for entry in later.acls().filter(|entry| !earlier.has_acl(entry)) {
            let RestoreSelection { acls, removes_acls, .. } = *self.selection;
            let outcome = if can_lock_out(entry, &node_users) {
                RestoreOutcome::Kept(KeepReason::LockoutRisk)
            } else if removes_acls {
                RestoreOutcome::NeedsCode("the ACL is removed".to_owned())
            } else {
                RestoreOutcome::Kept(KeepReason::NotSelected("--remove-acls"))
            };
            self.add(
                Difference::AddedAcl(entry.value.clone()),
                topic_of(entry),
                (acls, "--acls"),
                outcome,
            );
        }
    }

    fn add_quotas(&mut self) {
        let (earlier, later) = (self.earlier, self.later);
        let new_users = new_users(earlier, later);
        let entities: BTreeSet<_> =
            earlier.quotas().chain(later.quotas()).map(|(entity, _)| entity).collect();
        for entity in entities {
            let [earlier_quotas, later_quotas] = [earlier, later].map(|image| {
                let quotas = image.quota(entity).into_iter().flat_map(|quotas| &quotas.value);
                quotas.map(|(key, value)| (key.clone(), *value)).collect()
            });
            let is_new = quota_user(entity).is_some_and(|user| new_users.contains(user));
            let outcome = if is_new {
                RestoreOutcome::Kept(KeepReason::CreatedSince)
            } else {
                RestoreOutcome::Restored
            };
            for change in value_changes(&earlier_quotas, &later_quotas) {
                self.add(
                    Difference::Quota(entity.clone(), change),
                    None,
                    (self.selection.users, "--users"),
                    outcome.clone(),
                );
            }
        }
    }

    fn add_passwords(&mut self, users_with_new_password: Option<&BTreeSet<String>>) {
        let (earlier_image, later) = (self.earlier, self.later);
        let earlier_users = users_with_password(earlier_image);
        let credentials = earlier_image.scram_credentials().chain(later.scram_credentials());
        let keys: BTreeSet<_> =
            credentials.map(|credential| (&*credential.name, credential.mechanism)).collect();
        for (name, mechanism) in keys {
            let [earlier, now] = [earlier_image, later]
                .map(|image| image.scram_credential(mechanism, name).map(|it| it.value.clone()));
            let is_replaced =
                now.is_some() || users_with_new_password.is_some_and(|users| users.contains(name));
            let outcome = match &earlier {
                _ if earlier == now => continue,
                None if earlier_users.contains(name) => {
                    RestoreOutcome::Kept(KeepReason::AddedPassword)
                }
                None => RestoreOutcome::Kept(KeepReason::CreatedSince),
                Some(_) if is_replaced => RestoreOutcome::NeedsCode(
                    "that password was replaced, and may have leaked".to_owned(),
                ),
                Some(_) if users_with_new_password.is_none() => RestoreOutcome::NeedsCode(
                    "the history no longer shows whether that password was replaced".to_owned(),
                ),
                Some(_) => RestoreOutcome::Restored,
            };
            self.add(
                Difference::Password { earlier, now },
                None,
                (self.selection.users, "--users"),
                outcome,
            );
        }
    }
}

fn value_changes<T: Clone + PartialEq>(
    earlier: &BTreeMap<String, T>,
    now: &BTreeMap<String, T>,
) -> Vec<ValueChange<T>> {
    let keys: BTreeSet<_> =
        earlier.keys().chain(now.keys()).filter(|key| earlier.get(*key) != now.get(*key)).collect();
    let change = |key: &String| ValueChange {
        key: key.clone(),
        earlier: earlier.get(key).cloned(),
        now: now.get(key).cloned(),
    };
    keys.into_iter().map(change).collect()
}

/// Describes changes of the stored features as the history does. Each change is a key, its old value and its new one.
pub(crate) fn stored_state_texts<'a>(
    changes: impl Iterator<Item = (&'a str, &'a Option<String>, &'a Option<String>)>,
) -> Vec<String> {
    let record = |key, value: &Option<String>| config_record(&OWN_RESOURCE, key, value.clone());
    let (old, new): (Vec<_>, Vec<_>) =
        changes.map(|(key, old, new)| (record(key, old), record(key, new))).unzip();
    let [old, new] = [old, new].map(|records| with_config_records(&Image::default(), &records));
    diff_states(&old, &new)
        .into_iter()
        .filter(|change| !change.is_routine())
        .map(|change| change.text)
        .collect()
}

fn is_throttle(key: &str) -> bool {
    key.contains(".replication.throttled.")
        || key == "replica.alter.log.dirs.io.max.bytes.per.second"
}

/// The one topic of an ACL. One with a prefix concerns other topics, too.
fn topic_of(entry: &AccessControlEntryRecord) -> Option<&str> {
    (entry.resource_type == TOPIC
        && entry.pattern_type == LITERAL
        && entry.resource_name != WILDCARD)
        .then_some(&entry.resource_name)
}

/// The principals that brokers, controllers or this command can have, unless they are super users. The metadata names none
/// of them, but all need ClusterAction, except the controllers' login at brokers, which needs an ACL for one group.
fn possible_users_of_nodes(image: &Image) -> BTreeSet<&str> {
    let is_needed_by_node = |entry: &AccessControlEntryRecord| match entry.resource_type {
        CLUSTER => [ALL, AclOperation::ClusterAction as i8].contains(&entry.operation),
        GROUP => entry.resource_name == coordinator_requests::KEY && entry.pattern_type == LITERAL,
        _ => false,
    };
    let entries =
        image.acls().filter(|entry| entry.permission_type == ALLOW && is_needed_by_node(entry));
    entries.map(|entry| &*entry.principal).collect()
}

/// Whether the removal of this entry can take a right from one of these principals that it cannot get back by itself.
fn can_lock_out(entry: &AccessControlEntryRecord, node_users: &BTreeSet<&str>) -> bool {
    let is_own_entry = entry.principal != EVERY_USER && node_users.contains(&*entry.principal);
    let is_shared_entry = node_users.contains(EVERY_USER)
        || (entry.principal == EVERY_USER && !node_users.is_empty());
    entry.permission_type == ALLOW
        && (is_own_entry || (is_shared_entry && entry.resource_type == CLUSTER))
}

fn quota_user(QuotaEntity(parts): &QuotaEntity) -> Option<&str> {
    parts.iter().find(|(kind, _)| kind == QuotaEntity::USER)?.1.as_deref()
}

fn users_with_password(image: &Image) -> BTreeSet<&str> {
    image.scram_credentials().map(|credential| &*credential.name).collect()
}

/// The users that were created between two states. One with a certificate or a token has no password here, and begins
/// with its first ACL.
fn new_users<'a>(earlier: &'a Image, later: &'a Image) -> BTreeSet<&'a str> {
    let users_with_acl =
        |image: &'a Image| image.acls().filter_map(|entry| entry.principal.strip_prefix("User:"));
    let earlier_users_with_acl: BTreeSet<_> = users_with_acl(earlier).collect();
    let mut users = users_with_password(later);
    users.extend(users_with_acl(later).filter(|user| !earlier_users_with_acl.contains(user)));
    let mut earlier_users = users_with_password(earlier);
    earlier_users.extend(earlier.quotas().filter_map(|(entity, _)| quota_user(entity)));
    &users - &earlier_users
}
