//! Finds the settings and topics that the selection returns to earlier values, and what stands in the way of each.
//!
//! With a moment or a backup alone, an object of the earlier state gets its values back, and loses those that were
//! added. Newer topics, users, brokers and subscriptions then stay as they are.

use std::collections::{BTreeMap, BTreeSet};

use super::reverts::{Revert, Reverts};
use super::setting::ImageSettings;
use super::{
    ChosenRequests, Difference, PlanEntry, RestoreOutcome, RestorePlan, RestoreSelection, Setting,
    with_config_records,
};
use crate::admin::backup::comparison::Comparison;
use crate::admin::backup::deleted_topics::DeletedTopic;
use yakt_core::base::ids::{BrokerId, ConfigKind, ConfigResource};
use yakt_core::describe::diff_states;
use yakt_core::describe::resource_name_format::{config_key, quota_user};
use yakt_core::image::acls::{LITERAL, WILDCARD};
use yakt_core::image::{Image, PartitionView, TopicView};
use yakt_core::moves::ConfigsWithoutMoves;
use yakt_core::rules::access::acls::TOPIC;
use yakt_core::rules::configs::config_keys::{self, broker_key_behind, is_broker_access_key};
use yakt_core::rules::stored_state::{OWN_RESOURCE, StoredState, config_record};

/// The changes by operators that a restore does not undo. All others are settings, or the work of a running cluster.
const OTHER_ACTIONS: [&str; 11] = [
    "broker.demote",
    "broker.register",
    "broker.remove",
    "broker.undemote",
    "controller.remove",
    "feature.set",
    "partition.add",
    "partition.move",
    "quorum.voters",
    "token.remove",
    "token.set",
];

/// Why a difference is not chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeepReason {
    /// It is a prefixed ACL, a wildcard or a default that applies to a chosen topic, and to others too.
    AffectsTopic,
    /// This option is missing.
    MissingOption(&'static str),
    /// The object is newer than the earlier state.
    CreatedSince,
    /// No restore changes such an object.
    NotRestorable,
}

/// Collects the entries of a plan.
struct DifferenceFinder<'a> {
    comparison: &'a Comparison,
    later: &'a Image,
    later_values: ImageSettings<'a>,
    selection: &'a RestoreSelection,
    plan: RestorePlan,
    /// The chosen topics that lack partitions in the later state.
    topics: Vec<DeletedTopic>,
}

impl RestorePlan {
    /// The plan for the settings of the state `later`, and the chosen topics that it lacks.
    pub(super) fn of_settings(
        comparison: &Comparison,
        later: &Image,
        selection: &RestoreSelection,
    ) -> (Self, Vec<DeletedTopic>) {
        let (later_values, plan, topics) = (ImageSettings::of(later), Self::default(), Vec::new());
        let mut finder =
            DifferenceFinder { comparison, later, later_values, selection, plan, topics };
        match &selection.requests {
            Some(requests) => finder.add_reverts(requests),
            None => finder.add_all_changes(),
        }
        if !selection.topics.is_empty() {
            finder.add_changes_that_affect_topics();
        }
        (finder.plan, finder.topics)
    }

    /// Adds new topics, and what has happened to partitions, nodes, features, tokens and operations.
    pub(super) fn add_other_differences(
        &mut self,
        Comparison { earlier, current, .. }: &Comparison,
        selection: &RestoreSelection,
    ) {
        let was_registered =
            |key: &str| key.parse().is_ok_and(|id| earlier.broker(BrokerId(id)).is_some());
        let mut add = |action: &str, topic: Option<&str>, key: &str, text: &str| {
            let (reason, text) = match action {
                _ if !selection.includes_object(topic, key) => return,
                "topic.create" => (KeepReason::CreatedSince, text.trim_start_matches("created ")),
                // A restart is no difference.
                "broker.register" if was_registered(key) => return,
                action if OTHER_ACTIONS.contains(&action) => (KeepReason::NotRestorable, text),
                _ => return,
            };
            self.other_differences.push((reason, text.to_owned()));
        };
        if let Some(requests) = &selection.requests {
            requests
                .changes()
                .for_each(|it| add(&it.action, it.topic.as_deref(), &it.key, &it.text));
            return;
        }
        for change in diff_states(earlier, current) {
            add(change.action, change.topic.as_deref(), &change.key, &change.text);
        }
        if selection.includes_object(None, &config_key(&ConfigResource::cluster())) {
            let texts = operation_texts(earlier, current).into_iter();
            let is_new = |text: &String| self.other_differences.iter().all(|(_, it)| it != text);
            let texts = Vec::from_iter(texts.filter(is_new));
            self.other_differences
                .extend(texts.into_iter().map(|it| (KeepReason::NotRestorable, it)));
        }
    }
}

impl DifferenceFinder<'_> {
    /// Chooses all that differs from the earlier state.
    fn add_all_changes(&mut self) {
        let (earlier, later, selection) = (&self.comparison.earlier, self.later, self.selection);
        let (earlier_users, new_users) = (users_with_password(earlier), new_users(earlier, later));
        for difference in self.state_differences().into_iter().filter(|it| selection.includes(it)) {
            let is_new = match &difference.setting {
                _ if selection.names_changes() => false,
                Setting::Config(resource, _) => is_new_resource(earlier, resource),
                Setting::Quota(entity, _) => {
                    quota_user(entity).is_some_and(|user| new_users.contains(user))
                }
                Setting::Password(user, _) => !earlier_users.contains(&**user),
                Setting::Policy(_) | Setting::Acl(_) => false,
            };
            match is_new {
                true => self.push(difference, RestoreOutcome::NotChosen(KeepReason::CreatedSince)),
                false => self.add_chosen(difference, None),
            }
        }
        for (resource, key) in self.comparison.changed_broker_keys() {
            if selection.includes_object(None, &config_key(&resource)) {
                self.note_broker_key(&resource, key);
            }
        }
        let configs = ConfigsWithoutMoves::of(earlier);
        for topic in earlier.topics() {
            let present_count = later.topic(topic.id()).map(|it| it.partitions().count());
            // An interrupted restore can lack partitions that were added before the deletion.
            let deletion = self.comparison.deleted_topics.get(topic.id());
            let full_count =
                deletion.map_or_else(|| topic.partitions().count(), |it| it.partitions.len());
            if present_count.is_none_or(|count| count < full_count) {
                self.add_topic(DeletedTopic::from_view(topic, &configs));
            }
        }
    }

    /// Chooses what these requests have changed.
    fn add_reverts(&mut self, requests: &ChosenRequests) {
        let Reverts { settings, deleted_topics } =
            Reverts::find(self.comparison, self.later, requests);
        self.plan.has_nothing_to_undo = settings.is_empty() && deleted_topics.is_empty();
        let deletions =
            deleted_topics.iter().filter_map(|id| self.comparison.deleted_topics.get(*id));
        let mut topics: BTreeMap<_, _> = deletions.map(|topic| (topic.id, topic.clone())).collect();
        for Revert { change, conflict, topic_id } in settings.into_values() {
            if !self.selection.includes(&change) {
                continue;
            }
            if let Setting::Config(resource, key) = &change.setting {
                self.note_broker_key(resource, key);
            }
            let is_deleted = topic_id.is_some_and(|id| self.later.topic(id).is_none());
            let deleted_topic = topic_id.filter(|_| is_deleted).and_then(|id| topics.get_mut(&id));
            // A deleted topic returns with its configuration.
            if let (Some(topic), Some(key), None) =
                (deleted_topic, change.setting.name(), &conflict)
            {
                topic.configs.remove(key);
                topic.configs.extend(change.earlier_text().map(|value| (key.to_owned(), value)));
                continue;
            }
            let now = self.later_values.get(&change.setting).filter(|_| !is_deleted);
            if now != change.earlier {
                self.add_chosen(Difference { now, ..change }, conflict);
            }
        }
        // A name can have been deleted several times. It returns to the topic before the first chosen deletion.
        let mut topics = Vec::from_iter(topics.into_values());
        topics.sort_by_key(|it| (it.name.clone(), it.deletion_stamp.map(|stamp| stamp.offset)));
        topics.dedup_by(|later, first| later.name == first.name);
        for topic in topics {
            let present_count = self.later.topic(topic.id).map(|it| it.partitions().count());
            if present_count.is_none_or(|count| count < topic.partitions.len()) {
                self.add_topic(topic);
            }
        }
    }

    fn state_differences(&self) -> Vec<Difference> {
        let earlier = &self.comparison.earlier;
        let earlier_values = ImageSettings::of(earlier);
        let differs = |it: &Setting| earlier_values.get(it) != self.later_values.get(it);
        let settings: BTreeSet<_> =
            earlier_values.names().chain(self.later_values.names()).filter(differs).collect();
        // A deleted topic returns with its configuration, and that of a new topic is listed with the topic.
        let is_of_same_topic = |setting: &Setting| {
            let topic_id = |image: &Image| image.topic_by_name(setting.topic()?).map(TopicView::id);
            !matches!(setting, Setting::Config(..)) || topic_id(earlier) == topic_id(self.later)
        };
        let difference = |setting: Setting| Difference {
            earlier: earlier_values.get(&setting),
            now: self.later_values.get(&setting),
            setting,
            earlier_offset: earlier.end_offset(),
        };
        settings.into_iter().filter(is_of_same_topic).map(difference).collect()
    }

    fn add_topic(&mut self, topic: DeletedTopic) {
        if !self.selection.includes_object(Some(&topic.name), &topic.name) {
            return;
        }
        if self.selection.restores_topics() {
            self.topics.push(topic);
        } else {
            let text = format!("deleted {}", topic.name);
            self.plan.other_differences.push((KeepReason::MissingOption("--topics"), text));
        }
    }

    fn add_chosen(&mut self, difference: Difference, conflict: Option<String>) {
        let obstacle = conflict.or_else(|| self.find_obstacle(&difference).map(str::to_owned));
        let outcome = match (self.selection.missing_option(&difference), obstacle) {
            (Some(option), _) => RestoreOutcome::NotChosen(KeepReason::MissingOption(option)),
            (None, Some(reason)) => RestoreOutcome::Left(reason),
            (None, None) => RestoreOutcome::Step,
        };
        self.push(difference, outcome);
    }

    fn push(&mut self, difference: Difference, outcome: RestoreOutcome) {
        self.plan.entries.push(PlanEntry { difference, outcome, harms: BTreeMap::new() });
    }

    fn note_broker_key(&mut self, resource: &ConfigResource, key: &str) {
        let kinds = self.selection.kinds;
        if resource.kind == ConfigKind::Broker && (kinds.has_all() || kinds.configs) {
            self.plan.chosen_broker_keys.insert(key.to_owned());
        }
    }

    /// Why no restore takes this step, whatever the others are.
    fn find_obstacle(&self, difference: &Difference) -> Option<&'static str> {
        match &difference.setting {
            Setting::Config(resource, key) if is_broker_access_key(resource.kind, key) => {
                Some("keys for listeners, TLS, SASL and log directories are never restored")
            }
            Setting::Config(resource, key) if is_throttle(key) => {
                let now = difference.now.as_ref().map(ToString::to_string);
                let is_set_by_move = self.later.config_value(resource, key) != now.as_deref()
                    || difference.earlier_text().is_some_and(|it| it.contains(&OWN_RESOURCE.name));
                (is_set_by_move || self.is_moving(difference.setting.topic()))
                    .then_some("a move of replicas uses this throttle")
            }
            Setting::Policy(_) if difference.earlier.is_none() => {
                Some("only yakt policy removes rules and protections")
            }
            _ => None,
        }
    }

    /// Whether a partition of this topic, or with `None` of any topic, is being reassigned.
    fn is_moving(&self, topic: Option<&str>) -> bool {
        match topic.and_then(|name| self.later.topic_by_name(name)) {
            Some(topic) => topic.partitions().any(PartitionView::is_reassigning),
            None => self.later.reassigning().next().is_some(),
        }
    }

    /// Lists the changes that apply to a chosen topic, and that its name does not choose.
    fn add_changes_that_affect_topics(&mut self) {
        let mut names: BTreeSet<_> = self.selection.topic_names().map(String::as_str).collect();
        let topics = self.later.topics().map(TopicView::name);
        names.extend(topics.filter(|name| self.selection.has_topic(name)));
        for difference in self.state_differences() {
            let is_chosen =
                self.selection.has_topic(difference.setting.topic().unwrap_or_default());
            if !is_chosen && names.iter().any(|name| self.affects(&difference.setting, name)) {
                self.push(difference, RestoreOutcome::NotChosen(KeepReason::AffectsTopic));
            }
        }
    }

    fn affects(&self, setting: &Setting, topic: &str) -> bool {
        match setting {
            Setting::Acl(acl) if acl.resource_type == TOPIC => match acl.pattern_type {
                LITERAL => acl.resource_name == WILDCARD,
                _ => topic.starts_with(&acl.resource_name),
            },
            Setting::Config(resource, key) if resource.kind == ConfigKind::Broker => {
                let is_inherited = |name: &str| {
                    let own_value = |image: &Image| {
                        image.config_value(&ConfigResource::topic(topic), name).is_some()
                    };
                    !own_value(self.later) || !own_value(&self.comparison.earlier)
                };
                let mut names = config_keys::TOPIC.iter().map(|row| row.name);
                names.any(|name| broker_key_behind(name) == Some(key) && is_inherited(name))
            }
            _ => false,
        }
    }
}

/// The metadata does not say when a group began, so every group counts as one of the earlier state.
fn is_new_resource(earlier: &Image, resource: &ConfigResource) -> bool {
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

/// The moves and demotions that were requested or have ended.
fn operation_texts(earlier: &Image, later: &Image) -> Vec<String> {
    let [earlier, later] = [earlier, later].map(|image| StoredState::of(image).entries(""));
    let keys: BTreeSet<_> = earlier.keys().chain(later.keys()).copied().collect();
    let keys = keys.into_iter().filter(|key| Setting::of_stored_key(key).is_none());
    let value = |state: &BTreeMap<&str, &str>, key: &str| state.get(key).map(|it| (*it).to_owned());
    stored_state_texts(keys.map(|key| (key, value(&earlier, key), value(&later, key))))
}

/// Describes changes of the stored features as the history does. Each change is a key, its old value and its new one.
pub(crate) fn stored_state_texts<'a>(
    changes: impl Iterator<Item = (&'a str, Option<String>, Option<String>)>,
) -> Vec<String> {
    let record = |key, value| config_record(&OWN_RESOURCE, key, value);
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
