//! The difference between two states. A topic that was created and deleted between them is not in it.
//!
//! Objects are compared by their contents, not by the offsets of their last changes, because the states may
//! be of two clusters. For two states of one log, these offsets show which topics and partitions can be
//! skipped.

use std::collections::{BTreeMap, BTreeSet};

use super::partition_changes::{ReplicaChange, format_brokers, format_isr, format_leader};
use super::resource_name_format::id;
use super::{ChangeDescriber, ChangeDescription, ChangeGroup, ResourceNames};
use crate::base::features::KRAFT_VERSION;
use crate::base::ids::{
    BrokerId, ConfigKind, ConfigResource, NO_BROKER, PartitionIndex, TopicId, Voter,
};
use crate::image::{
    BrokerRegistration, ChangedObject, ConfigurationImage, DeletedObject, Image, ObjectKinds,
    Partition, TopicView,
};
use crate::records::{
    BrokerRegistrationChangeRecord, FeatureLevelRecord, RemoveUserScramCredentialRecord,
    UnregisterBrokerRecord, UnregisterControllerRecord,
};
use crate::rules::configs::config_keys::is_secret;
use crate::rules::stored_state::{StoredFeature, StoredState};
use crate::rules::topics::reassignment::target_replicas;

/// Maximum number of partitions of a topic with their old and new leader, ISR or directories.
const VALUES_MAX: usize = 100;

/// The changes that lead from `from` to `to`, with old and new values. They are ordered by subject: features
/// and voters, nodes, topics by name, configurations, quotas, ACLs.
pub fn diff_states(from: &Image, to: &Image) -> Vec<ChangeDescription> {
    let (from, to) = (from.visible(), to.visible());
    let mut changes = Vec::new();
    describe_diff(from, to, &all_partitions(from, to), &|_| true, &mut |change| {
        changes.push(change)
    });
    changes
}

/// Works like `diff_states`, but for two states of one log, in either order. The time that this takes grows with the number of
/// changed partitions, not of all partitions. Changes of partitions whose action is not wanted may be left out.
pub fn diff_states_of_one_log(
    from: &Image,
    to: &Image,
    action_filter: ActionFilter<'_>,
) -> Vec<ChangeDescription> {
    let mut changes = Vec::new();
    for_each_difference(from, to, action_filter, &mut |change| changes.push(change));
    changes
}

/// Passes the changes of `diff_states_of_one_log` to `receiver`, in their order. A caller that needs only some of them
/// saves the memory of the others.
pub fn for_each_difference(
    from: &Image,
    to: &Image,
    action_filter: ActionFilter<'_>,
    receiver: ChangeReceiver<'_>,
) {
    let (from, to) = (from.visible(), to.visible());
    describe_diff(from, to, &changed_partitions(from, to), action_filter, receiver);
}

/// Gets each change when it is complete.
type ChangeReceiver<'a> = &'a mut dyn FnMut(ChangeDescription);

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
    let (earlier_image, later_image) = if is_forward { (from, to) } else { (to, from) };
    let since_offset = earlier_image.end_offset() - 1;
    if since_offset < later_image.complete_since() {
        return all_partitions(from, to);
    }
    let mut candidates = ChangedPartitions::new();
    let updated_objects =
        later_image.changed_since(since_offset, ObjectKinds::TOPIC | ObjectKinds::PARTITION);
    for change in updated_objects.chain(later_image.deleted_since(since_offset, ObjectKinds::TOPIC))
    {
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
    receiver: ChangeReceiver<'_>,
) {
    let names = ResourceNames::new(to.clone());
    let mut describer = ChangeDescriber::new(&names);
    describer.diff_features(from, to);
    describer.diff_nodes(from, to);
    describer.diff_topics(from, to, candidates, action_filter);
    // The configuration of a new topic is part of its creation, so the changes of topics are complete only after this.
    describer.diff_configs(from, to);
    describer.flush(receiver);
    describer.diff_quotas(from, to, receiver);
    describer.diff_acls_and_credentials(from, to, receiver);
    describer.diff_producer_ids(from, to);
    describer.flush(receiver);
}

impl ChangeDescriber<'_, '_> {
    /// Passes on the changes so far. Nothing can be added to them afterwards.
    fn flush(&mut self, receiver: ChangeReceiver<'_>) {
        self.group_indexes.clear();
        self.topic_group_indexes.clear();
        self.groups.drain(..).for_each(|group| receiver(group.into_description(self.author)));
    }

    fn diff_features(&mut self, from: &Image, to: &Image) {
        let (from, to) = (from.features(), to.features());
        let names = from.iter().chain(to.iter()).map(|(name, _, _)| name);
        let names: BTreeSet<_> = names.chain([KRAFT_VERSION]).collect();
        for name in names {
            let (old_level, new_level) = (from.level(name), to.level(name));
            if old_level != new_level {
                let record = FeatureLevelRecord { name: name.to_owned(), feature_level: new_level };
                self.add_record(&record.into());
                let (old_level, new_level) = (old_level.to_string(), new_level.to_string());
                self.get_or_add_group("feature.set", name).add_value(
                    "level",
                    Some(old_level),
                    Some(new_level),
                );
            }
        }
        let ids = |voters: &[Voter]| {
            let mut ids: Vec<_> = voters.iter().map(|voter| voter.id).collect();
            ids.sort_unstable();
            format_brokers(&ids)
        };
        let (old_voters, new_voters) = (ids(from.voters()), ids(to.voters()));
        if old_voters != new_voters {
            self.set_text("quorum.voters", &new_voters, format!("voters: {new_voters}"));
            let old_voters = Some(old_voters).filter(|old_voters| !old_voters.is_empty());
            self.get_or_add_group("quorum.voters", &new_voters).add_value(
                "voters",
                old_voters,
                Some(new_voters.clone()),
            );
        }
    }

    fn diff_nodes(&mut self, from: &Image, to: &Image) {
        for removed_broker in from.brokers().filter(|broker| to.broker(broker.id).is_none()) {
            let record = UnregisterBrokerRecord {
                broker_id: removed_broker.id,
                broker_epoch: removed_broker.epoch,
            };
            self.add_record(&record.into());
        }
        for current_broker in to.brokers() {
            self.diff_broker(from.broker(current_broker.id), current_broker);
        }
        for removed in
            from.controllers().filter(|controller| to.controller(controller.id).is_none())
        {
            self.add_record(&UnregisterControllerRecord { controller_id: removed.id }.into());
        }
        for current_controller in to.controllers() {
            let (old_controller, current_controller) =
                (from.controller(current_controller.id), current_controller.to_record());
            if old_controller
                .is_none_or(|old_controller| old_controller.to_record() != current_controller)
            {
                self.add_record(&current_controller.into());
            }
        }
    }

    fn diff_broker(
        &mut self,
        old_broker: Option<&BrokerRegistration>,
        current_broker: &BrokerRegistration,
    ) {
        let registration_fields = |broker: &BrokerRegistration| {
            (
                broker.incarnation_id,
                broker.end_points.clone(),
                broker.features.clone(),
                broker.rack.clone(),
            )
        };
        let is_new = old_broker.is_none_or(|old_broker| {
            registration_fields(old_broker) != registration_fields(current_broker)
        });
        if is_new {
            self.add_record(&current_broker.to_record().into());
        }
        let change = || BrokerRegistrationChangeRecord {
            broker_id: current_broker.id,
            broker_epoch: current_broker.epoch,
            ..Default::default()
        };
        if old_broker.is_some_and(|old_broker| old_broker.fenced) != current_broker.fenced {
            let fenced = if current_broker.fenced { 1 } else { -1 };
            self.add_record(&BrokerRegistrationChangeRecord { fenced, ..change() }.into());
        }
        let was_stopping = old_broker.is_some_and(|old_broker| old_broker.in_controlled_shutdown);
        if current_broker.in_controlled_shutdown && !was_stopping {
            let in_controlled_shutdown = 1;
            self.add_record(
                &BrokerRegistrationChangeRecord { in_controlled_shutdown, ..change() }.into(),
            );
        }
        let directories = |broker: &BrokerRegistration| {
            (broker.log_dirs.clone(), broker.cordoned_log_dirs.clone())
        };
        if !is_new
            && old_broker
                .is_some_and(|old_broker| directories(old_broker) != directories(current_broker))
        {
            self.add_record(&change().into());
        }
    }

    fn diff_topics(
        &mut self,
        from: &Image,
        to: &Image,
        candidates: &ChangedPartitions<'_>,
        action_filter: ActionFilter<'_>,
    ) {
        let removed_keys = candidates.keys().filter(|(_, id)| to.topic(*id).is_none());
        for removed_topic in removed_keys.filter_map(|(_, id)| from.topic(*id)) {
            let group = self.topic_group_by_name("topic.delete", removed_topic.name());
            set_topic_size(group, removed_topic);
            let resource = ConfigResource::topic(removed_topic.name());
            for (key, value) in from.config(&resource).iter().flat_map(|config| config.iter()) {
                group.old_values.insert(key.to_owned(), Some(value.to_owned()));
            }
        }
        let (mut old_partition, mut new_partition) = (Partition::default(), Partition::default());
        // A broker that goes down changes the ISR and the leader of very many partitions.
        let (has_leaders, has_isr) =
            (action_filter("partition.leader"), action_filter("partition.isr"));
        for ((name, id), partitions) in candidates {
            let Some(current_topic) = to.topic(*id) else { continue };
            let Some(old_topic) = from.topic(*id) else {
                set_topic_size(self.topic_group_by_name("topic.create", name), current_topic);
                continue;
            };
            for index in partitions {
                match (old_topic.partition(*index), current_topic.partition(*index)) {
                    (Some(old_view), Some(current_view)) => {
                        old_view.copy_to(&mut old_partition);
                        current_view.copy_to(&mut new_partition);
                        if !has_leaders {
                            old_partition.leader = new_partition.leader;
                        }
                        if !has_isr {
                            old_partition.isr.clone_from(&new_partition.isr);
                        }
                        self.diff_partition(name, &mut old_partition, &mut new_partition);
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

    fn diff_partition(
        &mut self,
        topic: &str,
        old_partition: &mut Partition,
        new_partition: &mut Partition,
    ) {
        // The order of the ISR has no meaning.
        for partition in [&mut *old_partition, &mut *new_partition] {
            partition.isr.sort_unstable();
        }
        let is_moved = old_partition.replicas != new_partition.replicas;
        if is_moved
            || (&old_partition.adding, &old_partition.removing)
                != (&new_partition.adding, &new_partition.removing)
        {
            ReplicaChange::from_partitions(old_partition, new_partition).add_to_group(
                self.topic_group_by_name("partition.move", topic),
                new_partition.index,
            );
        }
        let mut add_change = |action, text: String, old_text: String, new_text: String| {
            let group = self.topic_group_by_name(action, topic);
            group.add_partition(new_partition.index, text);
            if group.new_values.len() < VALUES_MAX {
                group.add_value(
                    &format!("{topic}-{}", new_partition.index),
                    Some(old_text),
                    Some(new_text),
                );
            }
        };
        if old_partition.leader != new_partition.leader {
            let number = |leader_id: Option<BrokerId>| leader_id.unwrap_or(NO_BROKER).0;
            let (old_leader, new_leader) =
                (format_leader(number(old_partition.leader), false), number(new_partition.leader));
            add_change(
                "partition.leader",
                format_leader(new_leader, new_partition.recovering),
                old_leader,
                format_leader(new_leader, false),
            );
        }
        if old_partition.isr != new_partition.isr {
            let (old_isr, new_isr) =
                (format_brokers(&old_partition.isr), format_brokers(&new_partition.isr));
            add_change("partition.isr", format_isr(&new_partition.isr), old_isr, new_isr);
        }
        if old_partition.directories != new_partition.directories && !is_moved {
            let ids = |partition: &Partition| {
                let ids: Vec<_> = partition.directories.iter().copied().map(id).collect();
                ids.join(",")
            };
            add_change(
                "partition.directory",
                String::new(),
                ids(old_partition),
                ids(new_partition),
            );
        }
        if (&old_partition.elr, &old_partition.last_known_elr)
            != (&new_partition.elr, &new_partition.last_known_elr)
        {
            add_change(
                "partition.elr",
                String::new(),
                format_brokers(&old_partition.elr),
                format_brokers(&new_partition.elr),
            );
        }
    }

    fn diff_configs(&mut self, from: &Image, to: &Image) {
        // If a topic was deleted or replaced, the description of that covers its configuration.
        let is_replaced = |resource: &ConfigResource| {
            let topic = |image: &Image| image.topic_by_name(&resource.name).map(TopicView::id);
            resource.kind == ConfigKind::Topic && topic(from) != topic(to)
        };
        for (resource, current_configs) in to.configs() {
            let old_configs = from.config(resource).filter(|_| !is_replaced(resource));
            for (key, value) in current_configs.iter() {
                let old_value = old_configs.and_then(|old_configs| old_configs.get(key));
                if old_value != Some(value) && StoredFeature::of(resource, key).is_none() {
                    self.diff_config(resource, key, old_value, Some(value));
                }
            }
        }
        for (resource, old_configs) in from.configs().filter(|(resource, _)| !is_replaced(resource))
        {
            let current_configs = to.config(resource);
            let is_removed = |key: &str| {
                current_configs
                    .and_then(|current_configs: &ConfigurationImage| current_configs.get(key))
                    .is_none()
                    && StoredFeature::of(resource, key).is_none()
            };
            for (key, value) in old_configs.iter().filter(|(key, _)| is_removed(key)) {
                self.diff_config(resource, key, Some(value), None);
            }
        }
        // The place of the stored state is no difference.
        let [old_state, new_state] = [from, to].map(|image| StoredState::of(image).entries(""));
        for key in old_state.keys().chain(new_state.keys()).collect::<BTreeSet<_>>() {
            let (old_value, new_value) = (old_state.get(key).copied(), new_state.get(key).copied());
            if old_value != new_value {
                self.diff_config(&ConfigResource::cluster(), key, old_value, new_value);
            }
        }
    }

    fn diff_config(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        old_value: Option<&str>,
        new_value: Option<&str>,
    ) {
        let group = self.add_config(resource, key, new_value);
        if let Some(old_value) = old_value {
            let old_value = (!is_secret(resource.kind, key)).then_some(old_value);
            group.old_values.insert(key.to_owned(), old_value.map(str::to_owned));
        }
    }

    fn diff_quotas(&mut self, from: &Image, to: &Image, receiver: ChangeReceiver<'_>) {
        for (entity, current_quotas) in to.quotas() {
            let old_quotas = from.quota(entity);
            for (key, value) in &current_quotas.value {
                let old_value = old_quotas.and_then(|old_quotas| old_quotas.get(key));
                if old_value != Some(value) {
                    let group = self.add_quota(entity, key, Some(*value));
                    group.old_values.extend(
                        old_value.map(|old_value| (key.clone(), Some(old_value.to_string()))),
                    );
                }
            }
            self.flush(receiver);
        }
        for (entity, old_quotas) in from.quotas() {
            let current_quotas = to.quota(entity);
            for (key, old_value) in &old_quotas.value {
                if current_quotas.is_none_or(|current_quotas| !current_quotas.contains_key(key)) {
                    let group = self.add_quota(entity, key, None);
                    group.old_values.insert(key.clone(), Some(old_value.to_string()));
                }
            }
            self.flush(receiver);
        }
    }

    fn diff_acls_and_credentials(
        &mut self,
        from: &Image,
        to: &Image,
        receiver: ChangeReceiver<'_>,
    ) {
        // ACL ids do not matter: an entry that was deleted and created again is no difference.
        for removed_acl in from.acls().filter(|entry| !to.has_acl(entry)) {
            self.add_acl("acl.remove", removed_acl);
            self.flush(receiver);
        }
        for added_acl in to.acls().filter(|entry| !from.has_acl(entry)) {
            self.add_acl("acl.add", added_acl);
            self.flush(receiver);
        }
        for removed_credential in from.scram_credentials() {
            if to.scram_credential(removed_credential.mechanism, &removed_credential.name).is_none()
            {
                let name = removed_credential.name.clone();
                let mechanism = removed_credential.mechanism;
                self.add_record(&RemoveUserScramCredentialRecord { name, mechanism }.into());
            }
            self.flush(receiver);
        }
        for current_credential in to.scram_credentials() {
            let old_credential =
                from.scram_credential(current_credential.mechanism, &current_credential.name);
            if old_credential
                .is_none_or(|old_credential| old_credential.value != current_credential.value)
            {
                self.add_record(&current_credential.value.clone().into());
            }
            self.flush(receiver);
        }
        for removed_token in from.delegation_tokens() {
            if to.delegation_token(&removed_token.token_id).is_none() {
                let text = format!("a delegation token of {} was deleted", removed_token.owner);
                self.set_text("token.remove", &removed_token.token_id, text);
            }
            self.flush(receiver);
        }
        for current_token in to.delegation_tokens() {
            let old_token = from.delegation_token(&current_token.token_id);
            if old_token.is_none_or(|old_token| old_token.value != current_token.value) {
                self.add_record(&current_token.value.clone().into());
            }
            self.flush(receiver);
        }
    }

    fn diff_producer_ids(&mut self, from: &Image, to: &Image) {
        let next_producer_id = |image: &Image| image.next_producer_id().unwrap_or_default();
        let (old_id, new_id) = (next_producer_id(from), next_producer_id(to));
        if old_id != new_id {
            let action = "producer_ids.allocate";
            let text = "producer ids are allocated up to";
            self.set_text(action, "", format!("{text} {new_id}"));
            self.get_or_add_group(action, "").add_value(
                "next",
                Some(old_id.to_string()),
                Some(new_id.to_string()),
            );
        }
    }
}

/// Adds the size of this topic.
fn set_topic_size(group: &mut ChangeGroup, topic: TopicView<'_>) {
    group.partitions = topic.partitions().map(|partition| partition.index()).collect();
    group.replica_count = topic
        .partitions()
        .map(|partition| target_replicas(partition).len())
        .max()
        .unwrap_or_default();
}
