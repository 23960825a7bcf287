//! The difference between two states. A topic that was created and deleted between them is not in it.
//!
//! Objects are compared by their contents, not by the offsets of their last changes, because the states may
//! be of two clusters. For two states of one log, these offsets show which topics and partitions can be
//! skipped.

use std::collections::{BTreeMap, BTreeSet};

use super::partition_changes::{ReplicaChange, format_brokers, format_isr, format_leader};
use super::resource_name_format::id;
use super::{ChangeDescriber, ChangeDescription, ChangeGroup, ResourceNames};
use crate::features::KRAFT_VERSION;
use crate::ids::{BrokerId, ConfigKind, ConfigResource, NO_BROKER, PartitionIndex, TopicId, Voter};
use crate::image::{
    BrokerRegistration, ChangedObject, ConfigurationImage, DeletedObject, Image, ObjectKinds,
    Partition, TopicView,
};
use crate::records::{
    BrokerRegistrationChangeRecord, FeatureLevelRecord, RemoveUserScramCredentialRecord,
    UnregisterBrokerRecord, UnregisterControllerRecord,
};
use crate::rules::config_keys::is_secret;

/// Maximum number of partitions of a topic with their old and new leader, ISR or directories.
const VALUES_MAX: usize = 100;

/// The changes that lead from `from` to `to`, with old and new values. They are ordered by subject: features
/// and voters, nodes, topics by name, configurations, quotas, ACLs.
pub fn diff_states(from: &Image, to: &Image) -> Vec<ChangeDescription> {
    let (from, to) = (from.visible(), to.visible());
    describe_diff(from, to, &all_partitions(from, to), &|_| true)
}

/// The same for two states of one log, in either order. The time that this takes grows with the number of
/// changed partitions, not of all partitions. Changes of partitions whose action is not wanted may be left out.
pub fn diff_states_of_one_log(
    from: &Image,
    to: &Image,
    action_filter: ActionFilter<'_>,
) -> Vec<ChangeDescription> {
    let (from, to) = (from.visible(), to.visible());
    describe_diff(from, to, &changed_partitions(from, to), action_filter)
}

/// Says whether changes with this action are wanted.
type ActionFilter<'a> = &'a dyn Fn(&str) -> bool;

/// Topics that may differ, sorted by name, with those of their partitions that may.
type ChangedPartitions<'a> = BTreeMap<(&'a str, TopicId), BTreeSet<PartitionIndex>>;

fn all_partitions<'a>(from: &'a Image, to: &'a Image) -> ChangedPartitions<'a> {
    let mut candidates = ChangedPartitions::new();
    for topic in from.topics().chain(to.topics()) {
        let partitions = candidates.entry((topic.name(), topic.id())).or_default();
        partitions.extend(topic.partitions().map(|partition| partition.index()));
    }
    candidates
}

/// The topics and partitions that changed between the two states.
fn changed_partitions<'a>(from: &'a Image, to: &'a Image) -> ChangedPartitions<'a> {
    let is_forward = from.end_offset() <= to.end_offset();
    let (earlier, later) = if is_forward { (from, to) } else { (to, from) };
    let since = earlier.end_offset() - 1;
    if since < later.complete_since() {
        return all_partitions(from, to);
    }
    let mut candidates = ChangedPartitions::new();
    let updated = later.changed_since(since, ObjectKinds::TOPIC | ObjectKinds::PARTITION);
    for change in updated.chain(later.deleted_since(since, ObjectKinds::TOPIC)) {
        match change.what {
            ChangedObject::Topic(changed_topic) => {
                candidates.entry((changed_topic.name(), changed_topic.id())).or_default();
            }
            ChangedObject::Partition(partition) => {
                let topic = partition.topic();
                candidates.entry((topic.name(), topic.id())).or_default().insert(partition.index());
            }
            ChangedObject::Deleted(DeletedObject::Topic { id, name }) => {
                candidates.entry((name, *id)).or_default();
            }
            _ => {}
        }
    }
    candidates
}

fn describe_diff(
    from: &Image,
    to: &Image,
    candidates: &ChangedPartitions<'_>,
    action_filter: ActionFilter<'_>,
) -> Vec<ChangeDescription> {
    let names = ResourceNames::new(to.clone());
    let mut describer = ChangeDescriber::new(&names);
    describer.diff_features(from, to);
    describer.diff_nodes(from, to);
    describer.diff_topics(from, to, candidates, action_filter);
    describer.diff_configs(from, to);
    describer.diff_quotas(from, to);
    describer.diff_acls_and_credentials(from, to);
    describer.diff_producer_ids(from, to);
    describer.into_descriptions()
}

impl ChangeDescriber<'_, '_> {
    fn diff_features(&mut self, from: &Image, to: &Image) {
        let (from, to) = (from.features(), to.features());
        let names = from.iter().chain(to.iter()).map(|(name, _, _)| name);
        let names: BTreeSet<_> = names.chain([KRAFT_VERSION]).collect();
        for name in names {
            let (before, after) = (from.level(name), to.level(name));
            if before != after {
                let record = FeatureLevelRecord { name: name.to_owned(), feature_level: after };
                self.add(&record.into());
                let (before, after) = (before.to_string(), after.to_string());
                self.group("feature.set", name).add_value("level", Some(before), Some(after));
            }
        }
        let ids = |voters: &[Voter]| {
            let mut ids: Vec<_> = voters.iter().map(|voter| voter.id).collect();
            ids.sort_unstable();
            format_brokers(&ids)
        };
        let (before, after) = (ids(from.voters()), ids(to.voters()));
        if before != after {
            self.set_text("quorum.voters", &after, format!("voters: {after}"));
            let before = Some(before).filter(|before| !before.is_empty());
            self.group("quorum.voters", &after).add_value("voters", before, Some(after.clone()));
        }
    }

    fn diff_nodes(&mut self, from: &Image, to: &Image) {
        for removed in from.brokers().filter(|broker| to.broker(broker.id).is_none()) {
            let record =
                UnregisterBrokerRecord { broker_id: removed.id, broker_epoch: removed.epoch };
            self.add(&record.into());
        }
        for current in to.brokers() {
            self.diff_broker(from.broker(current.id), current);
        }
        for removed in
            from.controllers().filter(|controller| to.controller(controller.id).is_none())
        {
            self.add(&UnregisterControllerRecord { controller_id: removed.id }.into());
        }
        for current in to.controllers() {
            let (before, current) = (from.controller(current.id), current.to_record());
            if before.is_none_or(|before| before.to_record() != current) {
                self.add(&current.into());
            }
        }
    }

    fn diff_broker(&mut self, before: Option<&BrokerRegistration>, current: &BrokerRegistration) {
        let registered = |broker: &BrokerRegistration| {
            (
                broker.incarnation_id,
                broker.end_points.clone(),
                broker.features.clone(),
                broker.rack.clone(),
            )
        };
        let is_new = before.is_none_or(|before| registered(before) != registered(current));
        if is_new {
            self.add(&current.to_record().into());
        }
        let change = || BrokerRegistrationChangeRecord {
            broker_id: current.id,
            broker_epoch: current.epoch,
            ..Default::default()
        };
        if before.is_some_and(|before| before.fenced) != current.fenced {
            let fenced = if current.fenced { 1 } else { -1 };
            self.add(&BrokerRegistrationChangeRecord { fenced, ..change() }.into());
        }
        let was_stopping = before.is_some_and(|before| before.in_controlled_shutdown);
        if current.in_controlled_shutdown && !was_stopping {
            let in_controlled_shutdown = 1;
            self.add(&BrokerRegistrationChangeRecord { in_controlled_shutdown, ..change() }.into());
        }
        let directories = |broker: &BrokerRegistration| {
            (broker.log_dirs.clone(), broker.cordoned_log_dirs.clone())
        };
        if !is_new && before.is_some_and(|before| directories(before) != directories(current)) {
            self.add(&change().into());
        }
    }

    fn diff_topics(
        &mut self,
        from: &Image,
        to: &Image,
        candidates: &ChangedPartitions<'_>,
        action_filter: ActionFilter<'_>,
    ) {
        let removed = candidates.keys().filter(|(_, id)| to.topic(*id).is_none());
        for removed in removed.filter_map(|(_, id)| from.topic(*id)) {
            let group = self.topic_group_by_name("topic.delete", removed.name());
            set_topic_size(group, removed);
            let resource = ConfigResource::topic(removed.name());
            for (key, value) in from.config(&resource).iter().flat_map(|config| config.iter()) {
                group.before.insert(key.to_owned(), Some(value.to_owned()));
            }
        }
        let (mut old, mut new) = (Partition::default(), Partition::default());
        // A broker that goes down changes the ISR and the leader of very many partitions.
        let (has_leaders, has_isr) =
            (action_filter("partition.leader"), action_filter("partition.isr"));
        for ((name, id), partitions) in candidates {
            let Some(current) = to.topic(*id) else { continue };
            let Some(before) = from.topic(*id) else {
                set_topic_size(self.topic_group_by_name("topic.create", name), current);
                continue;
            };
            for index in partitions {
                match (before.partition(*index), current.partition(*index)) {
                    (Some(before), Some(current)) => {
                        before.copy_to(&mut old);
                        current.copy_to(&mut new);
                        if !has_leaders {
                            old.leader = new.leader;
                        }
                        if !has_isr {
                            old.isr.clone_from(&new.isr);
                        }
                        self.diff_partition(name, &mut old, &mut new);
                    }
                    (None, _) => self
                        .topic_group_by_name("partition.add", name)
                        .add_partition(*index, String::new()),
                    (_, None) => self
                        .topic_group_by_name("partition.remove", name)
                        .add_partition(*index, String::new()),
                }
            }
        }
    }

    fn diff_partition(&mut self, topic: &str, old: &mut Partition, new: &mut Partition) {
        // The order of the ISR has no meaning.
        for partition in [&mut *old, &mut *new] {
            partition.isr.sort_unstable();
        }
        let is_moved = old.replicas != new.replicas;
        if is_moved || (&old.adding, &old.removing) != (&new.adding, &new.removing) {
            ReplicaChange::between(old, new)
                .add_to(self.topic_group_by_name("partition.move", topic), new.index);
        }
        let mut add_change = |action, text: String, before: String, after: String| {
            let group = self.topic_group_by_name(action, topic);
            group.add_partition(new.index, text);
            if group.values.len() < VALUES_MAX {
                group.add_value(&format!("{topic}-{}", new.index), Some(before), Some(after));
            }
        };
        if old.leader != new.leader {
            let number = |leader_id: Option<BrokerId>| leader_id.unwrap_or(NO_BROKER).0;
            let (before, after) = (format_leader(number(old.leader), false), number(new.leader));
            add_change(
                "partition.leader",
                format_leader(after, new.recovering),
                before,
                format_leader(after, false),
            );
        }
        if old.isr != new.isr {
            let (before, after) = (format_brokers(&old.isr), format_brokers(&new.isr));
            add_change("partition.isr", format_isr(&new.isr), before, after);
        }
        if old.directories != new.directories && !is_moved {
            let ids = |partition: &Partition| {
                let ids: Vec<_> = partition.directories.iter().copied().map(id).collect();
                ids.join(",")
            };
            add_change("partition.directory", String::new(), ids(old), ids(new));
        }
        if (&old.elr, &old.last_known_elr) != (&new.elr, &new.last_known_elr) {
            add_change(
                "partition.elr",
                String::new(),
                format_brokers(&old.elr),
                format_brokers(&new.elr),
            );
        }
    }

    fn diff_configs(&mut self, from: &Image, to: &Image) {
        // If a topic was deleted or replaced, the description of that covers its configuration.
        let is_replaced = |resource: &ConfigResource| {
            let topic = |image: &Image| image.topic_by_name(&resource.name).map(TopicView::id);
            resource.kind == ConfigKind::Topic && topic(from) != topic(to)
        };
        for (resource, current) in to.configs() {
            let before = from.config(resource).filter(|_| !is_replaced(resource));
            for (key, value) in current.iter() {
                let old = before.and_then(|before| before.get(key));
                if old != Some(value) {
                    self.diff_config(resource, key, old, Some(value));
                }
            }
        }
        for (resource, before) in from.configs().filter(|(resource, _)| !is_replaced(resource)) {
            let current = to.config(resource);
            let is_removed = |key: &str| {
                current.and_then(|current: &ConfigurationImage| current.get(key)).is_none()
            };
            for (key, value) in before.iter().filter(|(key, _)| is_removed(key)) {
                self.diff_config(resource, key, Some(value), None);
            }
        }
    }

    fn diff_config(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        old: Option<&str>,
        new: Option<&str>,
    ) {
        let group = self.add_config(resource, key, new);
        if let Some(old) = old {
            let old = Some(old).filter(|_| !is_secret(resource.kind, key));
            group.before.insert(key.to_owned(), old.map(str::to_owned));
        }
    }

    fn diff_quotas(&mut self, from: &Image, to: &Image) {
        for (entity, current) in to.quotas() {
            let before = from.quota(entity);
            for (key, value) in &current.value {
                let old = before.and_then(|before| before.get(key));
                if old != Some(value) {
                    let group = self.add_quota(entity, key, Some(*value));
                    group.before.extend(old.map(|old| (key.clone(), Some(old.to_string()))));
                }
            }
        }
        for (entity, before) in from.quotas() {
            let current = to.quota(entity);
            for (key, old) in &before.value {
                if current.is_none_or(|current| !current.contains_key(key)) {
                    let group = self.add_quota(entity, key, None);
                    group.before.insert(key.clone(), Some(old.to_string()));
                }
            }
        }
    }

    fn diff_acls_and_credentials(&mut self, from: &Image, to: &Image) {
        // ACL ids do not matter: an entry that was deleted and created again is no difference.
        for removed in from.acls().filter(|entry| !to.has_acl(entry)) {
            self.add_acl("acl.remove", removed);
        }
        for added in to.acls().filter(|entry| !from.has_acl(entry)) {
            self.add_acl("acl.add", added);
        }
        for removed in from.scram_credentials() {
            if to.scram_credential(removed.mechanism, &removed.name).is_none() {
                let name = removed.name.clone();
                let mechanism = removed.mechanism;
                self.add(&RemoveUserScramCredentialRecord { name, mechanism }.into());
            }
        }
        for current in to.scram_credentials() {
            let before = from.scram_credential(current.mechanism, &current.name);
            if before.is_none_or(|before| before.value != current.value) {
                self.add(&current.value.clone().into());
            }
        }
        for removed in from.delegation_tokens() {
            if to.delegation_token(&removed.token_id).is_none() {
                let text = format!("a delegation token of {} was deleted", removed.owner);
                self.set_text("token.remove", &removed.token_id, text);
            }
        }
        for current in to.delegation_tokens() {
            let before = from.delegation_token(&current.token_id);
            if before.is_none_or(|before| before.value != current.value) {
                self.add(&current.value.clone().into());
            }
        }
    }

    fn diff_producer_ids(&mut self, from: &Image, to: &Image) {
        let next = |image: &Image| image.next_producer_id().unwrap_or_default();
        let (before, after) = (next(from), next(to));
        if before != after {
            let action = "producer_ids.allocate";
            let text = "producer ids are allocated up to";
            self.set_text(action, "", format!("{text} {after}"));
            self.group(action, "").add_value(
                "next",
                Some(before.to_string()),
                Some(after.to_string()),
            );
        }
    }
}

/// Adds the size of this topic.
fn set_topic_size(group: &mut ChangeGroup, topic: TopicView<'_>) {
    group.partitions = topic.partitions().map(|partition| partition.index()).collect();
    group.replicas =
        topic.partitions().map(|partition| partition.replicas().len()).max().unwrap_or_default();
}
