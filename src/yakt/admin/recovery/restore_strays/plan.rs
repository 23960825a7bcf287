//! Decides what `yakt strays` does with each stray replica of a broker. It changes nothing.
//!
//! A replica gets its old name only if this broker then leads the partition. As a follower it would truncate its records
//! to those of the leader, which may have none. All others can be restored as topics of their own.
//!
//! The other replicas truncate their logs to this one. So a replica that may lack records is restored only if no other
//! broker may have any, or if the operator accepts the loss.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};

use crate::admin::backup::deleted_topics::{DeletedTopics, is_selected};
use crate::admin::backup::remaining_replicas::{RemainingReplicas, ReplicaFiles, was_in_sync};
use crate::admin::replica_dirs::replicas_on_disk::BrokerLogDirs;
use crate::admin::replica_dirs::stray_partition_dir::{StrayKind, StrayReplica};
use yakt_core::api::yakt_only::RestoredPartition;
use yakt_core::base::ids::{BrokerId, ConfigResource, Millis, TopicId, listed};
use yakt_core::base::text::phrases::count_text;
use yakt_core::image::{Image, Partition};
use yakt_core::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;

/// Longest name of a topic.
const TOPIC_NAME_MAX: usize = 249;
/// Names to try for a topic of its own: `orders-stray-1`, `orders-stray-1-2` and so on.
const NAMES_MAX: usize = 20;

/// Which stray replicas to restore.
#[derive(Clone, Debug, Default)]
pub(crate) struct StrayOptions {
    /// The names or ids of their topics; empty: all.
    pub topics: BTreeSet<String>,
    /// Restore replicas without a place as topics of their own.
    pub should_restore_separately: bool,
    /// Restore replicas that may lack records, although other brokers may have more.
    pub is_unclean_accepted: bool,
}

impl StrayOptions {
    pub(super) fn includes_topic(&self, name: &str, id: TopicId) -> bool {
        self.topics.is_empty() || is_selected(&self.topics, name, id)
    }
}

/// What can be done with a stray replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StrayState {
    /// The broker will lead the partition: only the directory needs its old name.
    Known,
    /// The topic or the partition was deleted, and can be restored.
    Gone,
    /// These brokers have the partition now.
    Elsewhere(Vec<BrokerId>),
    /// Another topic has this name now, with this id.
    Replaced(TopicId),
    /// The broker already has a directory for the partition, or another stray replica of it with later
    /// records.
    Superseded,
    /// The directory does not identify its topic.
    Nameless,
    /// The broker has records of several deleted topics with this name.
    Ambiguous,
    /// The topic was deleted, and other brokers may have more of its records.
    Incomplete {
        /// The reason that this replica may lack records.
        reason: &'static str,
        /// The other brokers.
        others: Vec<BrokerId>,
    },
}

/// A stray replica, and what can be done with it.
#[derive(Clone, Debug)]
pub(crate) struct FoundStray {
    /// The replica.
    pub replica: StrayReplica,
    /// Its state.
    pub state: StrayState,
    /// The topic that it becomes a partition of, if it is to be restored as a topic of its own.
    pub new_topic: Option<String>,
    /// Whether the history has the deletion of its partition.
    pub(crate) has_known_deletion: bool,
    /// The partition that is created for it.
    pub(super) partition: Option<RestoredPartition>,
}

impl FoundStray {
    /// Whether it can be restored under its own name.
    pub(crate) fn has_place(&self) -> bool {
        matches!(self.state, StrayState::Known | StrayState::Gone)
    }

    /// Whether it is restored under any name.
    pub(crate) fn is_restored(&self) -> bool {
        self.has_place() || self.new_topic.is_some()
    }

    /// Whether it is only renamed, so that the broker does not delete it.
    pub(crate) fn is_only_renamed(&self) -> bool {
        !self.is_restored() && self.replica.kind == StrayKind::Deleted && !self.replica.is_cut
    }
}

/// The disks of a broker beside the metadata.
pub(super) struct StrayPlanner<'a> {
    pub(super) log_dirs: &'a BrokerLogDirs,
    pub(super) image: &'a Image,
    pub(super) deleted_topics: &'a DeletedTopics,
    pub(super) options: &'a StrayOptions,
    pub(super) now: Millis,
    /// `log.segment.delete.delay.ms` in this broker's file. The other brokers probably have the same.
    pub(super) delete_delay_ms: Option<Millis>,
}

impl<'a> StrayPlanner<'a> {
    /// The stray replicas, by topic and partition.
    pub(super) fn find_strays(&self) -> Result<Vec<FoundStray>> {
        let strays = self.selected_strays()?;
        // The deleted topics that have records here, by name.
        let mut with_records = BTreeMap::<&str, BTreeSet<TopicId>>::new();
        for stray in strays.iter().filter(|stray| self.stray_state(stray) == StrayState::Gone) {
            let ids = with_records.entry(&stray.name).or_default();
            ids.extend((stray.bytes > 0).then_some(stray.topic_id));
        }
        let mut planned_strays = Vec::new();
        for topic_strays in strays.chunk_by(|a, b| (&a.name, a.topic_id) == (&b.name, b.topic_id)) {
            let StrayReplica { name, topic_id, .. } = &topic_strays[0];
            let remaining_replicas = self.remaining_replicas(*topic_id);
            let name_conflict = with_records.get(&**name).and_then(|ids| match ids.len() {
                0 => None,
                _ if !ids.contains(topic_id) => Some(StrayState::Superseded),
                1 => None,
                _ => Some(StrayState::Ambiguous),
            });
            for partition_strays in topic_strays.chunk_by(|a, b| a.index == b.index) {
                for (rank, replica) in partition_strays.iter().enumerate() {
                    let state = match (self.stray_state(replica), &name_conflict) {
                        (StrayState::Gone, Some(conflict)) => conflict.clone(),
                        (StrayState::Known | StrayState::Gone, _) if rank > 0 => {
                            StrayState::Superseded
                        }
                        (state, _) => state,
                    };
                    let partition =
                        (state == StrayState::Gone).then(|| self.single_replica_partition(replica));
                    let replica = replica.clone();
                    let mut stray = FoundStray {
                        replica,
                        state,
                        new_topic: None,
                        has_known_deletion: false,
                        partition,
                    };
                    if let Some(remaining_replicas) =
                        remaining_replicas.as_ref().filter(|_| stray.state == StrayState::Gone)
                    {
                        self.assign_former_replicas(
                            &mut stray,
                            remaining_replicas,
                            partition_strays.len(),
                        )?;
                    }
                    planned_strays.push(stray);
                }
            }
        }
        planned_strays.retain(|stray| self.is_listed(stray));
        if self.options.should_restore_separately {
            name_new_topics(&mut planned_strays, self.broker(), self.image)?;
            for stray in planned_strays.iter_mut().filter(|stray| stray.new_topic.is_some()) {
                stray.partition = Some(self.single_replica_partition(&stray.replica));
            }
        }
        Ok(planned_strays)
    }

    /// What the restored topics lack afterwards, one sentence each.
    pub(super) fn remaining_work_messages(&self, planned_strays: &[FoundStray]) -> Vec<String> {
        let mut topics = BTreeMap::<_, BTreeMap<_, _>>::new();
        for stray in planned_strays.iter().filter(|stray| stray.state == StrayState::Gone) {
            let partitions =
                topics.entry((&stray.replica.name, stray.replica.topic_id)).or_default();
            partitions.extend(
                stray.partition.iter().map(|partition| (partition.index, partition.replicas.len())),
            );
        }
        let mut steps = Vec::new();
        for ((name, id), restored_strays) in topics {
            let Some(remaining_replicas) = self.remaining_replicas(id) else {
                steps.push(format!("{name} has replicas on this broker only: add others with kafka-reassign-partitions."));
                continue;
            };
            let partitions = || remaining_replicas.topic.partitions.values();
            let has_fewer = |partition: &Partition| {
                restored_strays.get(&partition.index).is_some_and(|count| {
                    count + partition.removing.len() < partition.replicas.len()
                })
            };
            if partitions().any(has_fewer) {
                steps.push(format!(
                    "{name} has fewer replicas than before: add the others with kafka-reassign-partitions, after you have \
                     checked its records."
                ));
            }
            let is_missing = |partition: &&Partition| {
                !restored_strays.contains_key(&partition.index)
                    && self.image.partition(id, partition.index).is_none()
            };
            let missing_partitions: Vec<_> = partitions().filter(is_missing).collect();
            if !missing_partitions.is_empty() {
                let other_brokers = missing_partitions
                    .iter()
                    .flat_map(|partition| remaining_replicas.brokers_with_records(partition));
                let other_brokers: BTreeSet<_> =
                    other_brokers.filter(|id| *id != self.broker()).collect();
                let count = count_text(missing_partitions.len(), "partition");
                let empty_restore_command = format!("`yakt restore --topic {name} --empty`");
                steps.push(if other_brokers.is_empty() {
format!("{name} still lacks {count}, whose records no broker has. Add them with {empty_restore_command}.")
} else {
format!(
                        "{name} still lacks {count}. Broker {} may have the records: stop it, and run this command there. \
                         To go without the records, use {empty_restore_command}.",
                        listed(other_brokers)
                    )
});
            }
        }
        steps
    }

    fn broker(&self) -> BrokerId {
        self.log_dirs.owner.node_id
    }

    fn remaining_replicas(&self, id: TopicId) -> Option<RemainingReplicas<'a>> {
        let topic = self.deleted_topics.get(id)?;
        Some(RemainingReplicas::new(
            topic,
            self.deleted_topics,
            self.image,
            self.now,
            self.delete_delay_ms,
        ))
    }

    /// The selected replicas that the broker does not serve after its start. Of several for one partition, the one with
    /// the latest records comes first.
    fn selected_strays(&self) -> Result<Vec<StrayReplica>> {
        let is_selected =
            |stray: &&StrayReplica| self.options.includes_topic(&stray.name, stray.topic_id);
        let mut strays: Vec<_> = self.log_dirs.strays.iter().filter(is_selected).cloned().collect();
        for ((name, id), partitions) in &self.log_dirs.topics {
            for index in partitions.keys().filter(|_| self.options.includes_topic(name, *id)) {
                let partition = self
                    .image
                    .partition(*id, *index)
                    .filter(|partition| partition.topic_name() == name);
                let is_assigned = partition
                    .is_some_and(|partition| partition.replicas().contains(&self.broker()));
                if !is_assigned && let Some(directory) = self.log_dirs.directory(name, *index) {
                    strays.extend(StrayReplica::read(directory)?);
                }
            }
        }
        strays.sort_by_key(|stray| {
            let recency_key =
                Reverse((stray.bytes > 0, stray.leader_epoch, stray.written, stray.bytes));
            (stray.name.clone(), stray.topic_id, stray.index, recency_key)
        });
        Ok(strays)
    }

    /// The state of a replica by the current metadata.
    fn stray_state(&self, stray: &StrayReplica) -> StrayState {
        if stray.topic_id.is_nil() || stray.is_cut {
            return StrayState::Nameless;
        }
        let Some(topic) = self.image.topic_by_name(&stray.name) else { return StrayState::Gone };
        if topic.id() != stray.topic_id {
            return StrayState::Replaced(topic.id());
        }
        let Some(partition) = topic.partition(stray.index).map(|partition| partition.to_owned())
        else {
            return StrayState::Gone;
        };
        if !partition.replicas.contains(&self.broker()) {
            return StrayState::Elsewhere(partition.replicas);
        }
        let mut other_brokers = self.possible_leaders(&stray.name, &partition);
        other_brokers.retain(|id| *id != self.broker());
        let served_sizes = self.log_dirs.topics.get(&(stray.name.clone(), stray.topic_id));
        match served_sizes.and_then(|sizes| sizes.get(&stray.index)) {
            _ if !other_brokers.is_empty() => StrayState::Elsewhere(other_brokers),
            Some(bytes) if *bytes > 0 => StrayState::Superseded,
            _ => StrayState::Known,
        }
    }

    /// The replicas that lead the partition, or can be elected without an operator.
    fn possible_leaders(&self, topic: &str, partition: &Partition) -> Vec<BrokerId> {
        let value = |resource| self.image.config_value(&resource, UNCLEAN_LEADER_ELECTION_ENABLE);
        let unclean_config =
            value(ConfigResource::topic(topic)).or_else(|| value(ConfigResource::cluster()));
        let is_unclean =
            unclean_config.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let eligible_replicas = [&partition.isr[..], &partition.elr].concat();
        match (is_unclean, &eligible_replicas[..], &partition.last_known_elr[..]) {
            (true, _, _) | (_, [], []) => partition.replicas.clone(),
            (_, [], last_leader) => last_leader.to_vec(),
            _ => eligible_replicas,
        }
    }

    /// A partition with this replica only.
    fn single_replica_partition(&self, replica: &StrayReplica) -> RestoredPartition {
        RestoredPartition {
            index: replica.index,
            replicas: vec![self.broker().0],
            holders: vec![self.broker().0],
            leader_epoch: replica.leader_epoch,
            // Both epochs rise together, except for changes without an election. No disk records those.
            partition_epoch: replica.leader_epoch,
        }
    }

    /// Gives a deleted partition its former replicas, or leaves it to a broker with more records. This broker has
    /// `directories` for the partition.
    fn assign_former_replicas(
        &self,
        stray: &mut FoundStray,
        remaining_replicas: &RemainingReplicas<'_>,
        directories: usize,
    ) -> Result<()> {
        let Some(last_partition) = remaining_replicas.topic.partitions.get(&stray.replica.index)
        else {
            return Ok(());
        };
        let broker = self.broker();
        let reasons = [
            (!was_in_sync(last_partition, broker), "it was not in sync at the deletion"),
            (stray.replica.is_partly_deleted()?, "the broker has deleted some of its segments"),
            (!self.log_dirs.is_clean_shutdown, "the broker was not shut down cleanly"),
            // It may have lost records in an earlier stop.
            (
                remaining_replicas.has_restarted(broker),
                "the broker was restarted after the deletion",
            ),
            (
                directories > 1
                    || remaining_replicas.replica_files(broker) == ReplicaFiles::Removed,
                "it may be older than the deletion",
            ),
        ];
        let reason = reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason));
        let mut other_brokers = remaining_replicas.brokers_with_records(last_partition);
        other_brokers.retain(|id| *id != broker);
        stray.has_known_deletion = true;
        stray.partition = match reason {
            Some(reason) if !other_brokers.is_empty() && !self.options.is_unclean_accepted => {
                stray.state = StrayState::Incomplete { reason, others: other_brokers };
                None
            }
            _ => {
                let mut partition = remaining_replicas.restored_partition(
                    last_partition,
                    Some(broker),
                    reason.is_none(),
                );
                partition.leader_epoch = partition.leader_epoch.max(stray.replica.leader_epoch);
                Some(partition)
            }
        };
        Ok(())
    }

    fn is_listed(&self, FoundStray { replica, state, .. }: &FoundStray) -> bool {
        // Brokers delete moved replicas in the same way. Other brokers have those.
        let is_moved = replica.kind == StrayKind::Deleted
            && matches!(state, StrayState::Elsewhere(_) | StrayState::Superseded)
            && self.options.topics.is_empty();
        // An empty replica gave way to one with records.
        let is_empty = replica.bytes == 0 && *state == StrayState::Superseded;
        !is_moved && !is_empty
    }
}

/// Chooses unused names for the topics of replicas that have no place.
fn name_new_topics(
    planned_strays: &mut [FoundStray],
    broker: BrokerId,
    image: &Image,
) -> Result<()> {
    let name = |topic: &str, attempt: usize| {
        let suffix = match attempt {
            0 => format!("-stray-{}", broker.0),
            _ => format!("-stray-{}-{}", broker.0, attempt + 1),
        };
        format!("{}{suffix}", &topic[..topic.len().min(TOPIC_NAME_MAX - suffix.len())])
    };
    // The topic and the partition of each replica so far.
    let mut used_names = BTreeMap::new();
    for stray in planned_strays.iter_mut().filter(|stray| !stray.has_place()) {
        let StrayReplica { name: topic, topic_id, index, .. } = &stray.replica;
        let is_free = |name: &String| {
            let name_conflict = used_names.iter().find(|((taken_name, _), _)| taken_name == name);
            image.topic_by_name(name).is_none()
                && name_conflict.is_none_or(|(_, id)| id == topic_id)
                && !used_names.contains_key(&(name.clone(), *index))
        };
        let free_name = (0..NAMES_MAX).map(|attempt| name(topic, attempt)).find(is_free);
        let free_name =
            free_name.with_context(|| format!("all names for the records of {topic} are taken"))?;
        used_names.insert((free_name.clone(), *index), *topic_id);
        stray.new_topic = Some(free_name);
    }
    Ok(())
}
