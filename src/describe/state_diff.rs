//! The difference between two states. A topic that was created and deleted between them is not in it.
//!
//! Objects are compared by their contents, not by the offsets of their last changes, because the states may
//! be of two clusters. For two states of one log, these offsets show which topics and partitions can be
//! skipped.

use std::collections::{BTreeMap, BTreeSet};

use super::partition_changes::{ReplicaChange, isr, leader, numbers};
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
    difference(from, to, &all_places(from, to), &|_| true)
}

/// The same for two states of one log, in either order. The time that this takes grows with the number of
/// changed partitions, not of all partitions. Changes of partitions whose action is not wanted may be left out.
pub fn diff_states_of_one_log(
    from: &Image,
    to: &Image,
    is_wanted: ActionTest<'_>,
) -> Vec<ChangeDescription> {
    let (from, to) = (from.visible(), to.visible());
    difference(from, to, &changed_places(from, to), is_wanted)
}

/// Says whether changes with this action are wanted.
type ActionTest<'a> = &'a dyn Fn(&str) -> bool;

/// Topics that may differ, sorted by name, with those of their partitions that may.
type ChangedPartitions<'a> = BTreeMap<(&'a str, TopicId), BTreeSet<PartitionIndex>>;

fn all_places<'a>(from: &'a Image, to: &'a Image) -> ChangedPartitions<'a> {
    let mut places = ChangedPartitions::new();
    for topic in from.topics().chain(to.topics()) {
        let partitions = places.entry((topic.name(), topic.id())).or_default();
        partitions.extend(topic.partitions().map(|it| it.index()));
    }
    places
}

/// The topics and partitions that changed between the two states.
fn changed_places<'a>(from: &'a Image, to: &'a Image) -> ChangedPartitions<'a> {
    let is_forward = from.end_offset() <= to.end_offset();
    let (earlier, later) = if is_forward { (from, to) } else { (to, from) };
    let since = earlier.end_offset() - 1;
    if since < later.complete_since() {
        return all_places(from, to);
    }
    let mut places = ChangedPartitions::new();
    let there = later.changed_since(since, ObjectKinds::TOPIC | ObjectKinds::PARTITION);
    for change in there.chain(later.deleted_since(since, ObjectKinds::TOPIC)) {
        match change.what {
            ChangedObject::Topic(it) => {
                places.entry((it.name(), it.id())).or_default();
            }
            ChangedObject::Partition(it) => {
                let topic = it.topic();
                places.entry((topic.name(), topic.id())).or_default().insert(it.index());
            }
            ChangedObject::Deleted(DeletedObject::Topic { id, name }) => {
                places.entry((name, *id)).or_default();
            }
            _ => {}
        }
    }
    places
}

fn difference(
    from: &Image,
    to: &Image,
    places: &ChangedPartitions<'_>,
    is_wanted: ActionTest<'_>,
) -> Vec<ChangeDescription> {
    let names = ResourceNames::new(to.clone());
    let mut told = ChangeDescriber::new(&names);
    told.features_between(from, to);
    told.nodes_between(from, to);
    told.topics_between(from, to, places, is_wanted);
    told.configs_between(from, to);
    told.quotas_between(from, to);
    told.rights_between(from, to);
    told.producer_ids_between(from, to);
    told.into_descriptions()
}

impl ChangeDescriber<'_, '_> {
    fn features_between(&mut self, from: &Image, to: &Image) {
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
            let mut ids: Vec<_> = voters.iter().map(|it| it.id).collect();
            ids.sort_unstable();
            numbers(&ids)
        };
        let (before, after) = (ids(from.voters()), ids(to.voters()));
        if before != after {
            self.set_text("quorum.voters", &after, format!("voters: {after}"));
            let before = Some(before).filter(|before| !before.is_empty());
            self.group("quorum.voters", &after).add_value("voters", before, Some(after.clone()));
        }
    }

    fn nodes_between(&mut self, from: &Image, to: &Image) {
        for gone in from.brokers().filter(|it| to.broker(it.id).is_none()) {
            let record = UnregisterBrokerRecord { broker_id: gone.id, broker_epoch: gone.epoch };
            self.add(&record.into());
        }
        for now in to.brokers() {
            self.broker_between(from.broker(now.id), now);
        }
        for gone in from.controllers().filter(|it| to.controller(it.id).is_none()) {
            self.add(&UnregisterControllerRecord { controller_id: gone.id }.into());
        }
        for now in to.controllers() {
            let (before, now) = (from.controller(now.id), now.to_record());
            if before.is_none_or(|before| before.to_record() != now) {
                self.add(&now.into());
            }
        }
    }

    fn broker_between(&mut self, before: Option<&BrokerRegistration>, now: &BrokerRegistration) {
        let registered = |it: &BrokerRegistration| {
            (it.incarnation_id, it.end_points.clone(), it.features.clone(), it.rack.clone())
        };
        let is_new = before.is_none_or(|before| registered(before) != registered(now));
        if is_new {
            self.add(&now.to_record().into());
        }
        let change = || BrokerRegistrationChangeRecord {
            broker_id: now.id,
            broker_epoch: now.epoch,
            ..Default::default()
        };
        if before.is_some_and(|before| before.fenced) != now.fenced {
            let fenced = if now.fenced { 1 } else { -1 };
            self.add(&BrokerRegistrationChangeRecord { fenced, ..change() }.into());
        }
        let was_stopping = before.is_some_and(|before| before.in_controlled_shutdown);
        if now.in_controlled_shutdown && !was_stopping {
            let in_controlled_shutdown = 1;
            self.add(&BrokerRegistrationChangeRecord { in_controlled_shutdown, ..change() }.into());
        }
        let directories =
            |it: &BrokerRegistration| (it.log_dirs.clone(), it.cordoned_log_dirs.clone());
        if !is_new && before.is_some_and(|before| directories(before) != directories(now)) {
            self.add(&change().into());
        }
    }

    fn topics_between(
        &mut self,
        from: &Image,
        to: &Image,
        places: &ChangedPartitions<'_>,
        is_wanted: ActionTest<'_>,
    ) {
        let gone = places.keys().filter(|(_, id)| to.topic(*id).is_none());
        for gone in gone.filter_map(|(_, id)| from.topic(*id)) {
            let group = self.topic_group_by_name("topic.delete", gone.name());
            measure(group, gone);
            let resource = ConfigResource::topic(gone.name());
            for (key, value) in from.config(&resource).iter().flat_map(|it| it.iter()) {
                group.before.insert(key.to_owned(), Some(value.to_owned()));
            }
        }
        let (mut was, mut is) = (Partition::default(), Partition::default());
        // A broker that goes down changes the ISR and the leader of very many partitions.
        let (has_leaders, has_isr) = (is_wanted("partition.leader"), is_wanted("partition.isr"));
        for ((name, id), partitions) in places {
            let Some(now) = to.topic(*id) else { continue };
            let Some(before) = from.topic(*id) else {
                measure(self.topic_group_by_name("topic.create", name), now);
                continue;
            };
            for index in partitions {
                match (before.partition(*index), now.partition(*index)) {
                    (Some(before), Some(now)) => {
                        before.copy_to(&mut was);
                        now.copy_to(&mut is);
                        if !has_leaders {
                            was.leader = is.leader;
                        }
                        if !has_isr {
                            was.isr.clone_from(&is.isr);
                        }
                        self.partition_between(name, &mut was, &mut is);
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

    fn partition_between(&mut self, topic: &str, was: &mut Partition, is: &mut Partition) {
        // The order of the ISR has no meaning.
        for it in [&mut *was, &mut *is] {
            it.isr.sort_unstable();
        }
        let is_moved = was.replicas != is.replicas;
        if is_moved || (&was.adding, &was.removing) != (&is.adding, &is.removing) {
            ReplicaChange::between(was, is)
                .add_to(self.topic_group_by_name("partition.move", topic), is.index);
        }
        let mut turn = |action, text: String, before: String, after: String| {
            let group = self.topic_group_by_name(action, topic);
            group.add_partition(is.index, text);
            if group.values.len() < VALUES_MAX {
                group.add_value(&format!("{topic}-{}", is.index), Some(before), Some(after));
            }
        };
        if was.leader != is.leader {
            let number = |it: Option<BrokerId>| it.unwrap_or(NO_BROKER).0;
            let (before, after) = (leader(number(was.leader), false), number(is.leader));
            turn("partition.leader", leader(after, is.recovering), before, leader(after, false));
        }
        if was.isr != is.isr {
            let (before, after) = (numbers(&was.isr), numbers(&is.isr));
            turn("partition.isr", isr(&is.isr), before, after);
        }
        if was.directories != is.directories && !is_moved {
            let ids = |it: &Partition| {
                let ids: Vec<_> = it.directories.iter().copied().map(id).collect();
                ids.join(",")
            };
            turn("partition.directory", String::new(), ids(was), ids(is));
        }
        if (&was.elr, &was.last_known_elr) != (&is.elr, &is.last_known_elr) {
            turn("partition.elr", String::new(), numbers(&was.elr), numbers(&is.elr));
        }
    }

    fn configs_between(&mut self, from: &Image, to: &Image) {
        // If a topic was deleted or replaced, the description of that covers its configuration.
        let is_other = |resource: &ConfigResource| {
            let topic = |image: &Image| image.topic_by_name(&resource.name).map(TopicView::id);
            resource.kind == ConfigKind::Topic && topic(from) != topic(to)
        };
        for (resource, now) in to.configs() {
            let before = from.config(resource).filter(|_| !is_other(resource));
            for (key, value) in now.iter() {
                let was = before.and_then(|before| before.get(key));
                if was != Some(value) {
                    self.config_between(resource, key, was, Some(value));
                }
            }
        }
        for (resource, before) in from.configs().filter(|(resource, _)| !is_other(resource)) {
            let now = to.config(resource);
            let is_gone =
                |key: &str| now.and_then(|now: &ConfigurationImage| now.get(key)).is_none();
            for (key, value) in before.iter().filter(|(key, _)| is_gone(key)) {
                self.config_between(resource, key, Some(value), None);
            }
        }
    }

    fn config_between(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        was: Option<&str>,
        is: Option<&str>,
    ) {
        let group = self.config(resource, key, is);
        if let Some(was) = was {
            let was = Some(was).filter(|_| !is_secret(resource.kind, key));
            group.before.insert(key.to_owned(), was.map(str::to_owned));
        }
    }

    fn quotas_between(&mut self, from: &Image, to: &Image) {
        for (entity, now) in to.quotas() {
            let before = from.quota(entity);
            for (key, value) in &now.value {
                let was = before.and_then(|before| before.get(key));
                if was != Some(value) {
                    let group = self.quota(entity, key, Some(*value));
                    group.before.extend(was.map(|was| (key.clone(), Some(was.to_string()))));
                }
            }
        }
        for (entity, before) in from.quotas() {
            let now = to.quota(entity);
            for (key, was) in &before.value {
                if now.is_none_or(|now| !now.contains_key(key)) {
                    let group = self.quota(entity, key, None);
                    group.before.insert(key.clone(), Some(was.to_string()));
                }
            }
        }
    }

    fn rights_between(&mut self, from: &Image, to: &Image) {
        // ACL ids do not matter: an entry that was deleted and created again is no difference.
        for gone in from.acls().filter(|it| !to.has_acl(it)) {
            self.acl("acl.remove", gone);
        }
        for new in to.acls().filter(|it| !from.has_acl(it)) {
            self.acl("acl.add", new);
        }
        for gone in from.scram_credentials() {
            if to.scram_credential(gone.mechanism, &gone.name).is_none() {
                let (name, mechanism) = (gone.name.clone(), gone.mechanism);
                self.add(&RemoveUserScramCredentialRecord { name, mechanism }.into());
            }
        }
        for now in to.scram_credentials() {
            let before = from.scram_credential(now.mechanism, &now.name);
            if before.is_none_or(|before| before.value != now.value) {
                self.add(&now.value.clone().into());
            }
        }
        for gone in from.delegation_tokens() {
            if to.delegation_token(&gone.token_id).is_none() {
                let text = format!("a delegation token of {} was deleted", gone.owner);
                self.set_text("token.remove", &gone.token_id, text);
            }
        }
        for now in to.delegation_tokens() {
            let before = from.delegation_token(&now.token_id);
            if before.is_none_or(|before| before.value != now.value) {
                self.add(&now.value.clone().into());
            }
        }
    }

    fn producer_ids_between(&mut self, from: &Image, to: &Image) {
        let next = |image: &Image| image.next_producer_id().unwrap_or_default();
        let (before, after) = (next(from), next(to));
        if before != after {
            let (action, text) = ("producer_ids.allocate", "producer ids are allocated up to");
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
fn measure(group: &mut ChangeGroup, topic: TopicView<'_>) {
    group.partitions = topic.partitions().map(|it| it.index()).collect();
    group.replicas = topic.partitions().map(|it| it.replicas().len()).max().unwrap_or_default();
}
