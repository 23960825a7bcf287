//! Finds the brokers that may still have the records of a deleted topic, from the metadata alone.
//!
//! A running broker renames its replicas to `...-delete`, and removes them after `log.segment.delete.delay.ms`. That
//! time begins again when it starts. A broker that was offline keeps its replicas, and renames them to `...-stray`
//! when it starts. If the topic exists again by then, under its old id, the broker serves them instead.
//!
//! Only `yakt strays` sees the disks. So every doubt here counts as "may still have them".

use std::collections::{BTreeMap, BTreeSet};

use super::deleted_topics::{BrokerTransition, DeletedTopic, DeletedTopics};
use super::stop_effects::AffectedCounts;
use yakt_core::api::yakt_only::{RestoreTopic, RestoredPartition};
use yakt_core::base::ids::{BrokerId, ConfigResource, Millis, TopicId};
use yakt_core::image::{Image, Partition};
use yakt_core::rules::topics::new_partitions::has_uncordoned_dirs;

/// How long a running broker keeps the files of a deleted topic.
pub(crate) const DELETE_DELAY: &str = "log.segment.delete.delay.ms";
/// Kafka's default for it.
const DELETE_DELAY_DEFAULT_MS: Millis = 60_000;
/// A broker may have ended this long before it is fenced, and deletes nothing for this long after its start
/// (`log.initial.task.delay.ms`).
const UNCERTAINTY_MS: Millis = 30_000;
/// How the keys of tiered storage begin.
const TIERED_STORAGE: [&str; 2] = ["remote.", "local.retention."];

/// What a broker has done with its replicas of a deleted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaFiles {
    /// Nothing: it has been offline since before the deletion.
    Unchanged,
    /// It runs, and removes them at this time.
    RemovedAt(Millis),
    /// It was stopped before it removed them.
    RemovalInterrupted,
    /// It may have renamed them to `...-stray`.
    Stray,
    /// It has removed them.
    Removed,
}

/// The replicas of one deleted topic on all brokers that are registered, or were at any time since the deletion. A broker
/// is examined only when it is asked for, because a plan can have thousands of topics that few of the brokers have held.
#[derive(Debug)]
pub(crate) struct RemainingReplicas<'a> {
    pub(crate) topic: &'a DeletedTopic,
    history: &'a DeletedTopics,
    image: &'a Image,
    now: Millis,
    /// What a broker's file is taken to set if the broker has not reported it.
    delay_in_file: Option<Millis>,
}

/// Records of a deleted topic that only `yakt strays` can restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordsToSave {
    pub(crate) topic_name: String,
    pub(crate) topic_id: TopicId,
    /// The running brokers to take them from.
    pub(crate) running_brokers: BTreeSet<BrokerId>,
    /// The stopped brokers to take them from.
    pub(crate) stopped_brokers: BTreeSet<BrokerId>,
    /// The time until the first of the running brokers removes them; `None` if none does.
    pub(crate) until_removal_ms: Option<Millis>,
    /// The partitions of other topics that suffer while the running brokers are stopped.
    pub(crate) affected_partitions: AffectedCounts,
}

/// The delay of a broker. `static_delay` is the value in its properties file, if that is known.
pub(crate) fn delete_delay_ms(
    image: &Image,
    broker: BrokerId,
    static_delay: Option<Millis>,
) -> Millis {
    dynamic_delay_ms(image, broker).or(static_delay).unwrap_or(DELETE_DELAY_DEFAULT_MS)
}

fn dynamic_delay_ms(image: &Image, broker: BrokerId) -> Option<Millis> {
    let value = |resource| image.config_value(&resource, DELETE_DELAY)?.trim().parse().ok();
    value(ConfigResource::broker(broker)).or_else(|| value(ConfigResource::cluster()))
}

/// Whether this broker had all committed records of the partition.
pub(crate) fn was_in_sync(partition: &Partition, broker: BrokerId) -> bool {
    if partition.isr.is_empty() { &partition.elr } else { &partition.isr }.contains(&broker)
}

impl<'a> RemainingReplicas<'a> {
    /// The replicas at the time `now`, when the cluster is in the state `image`.
    pub(crate) fn new(
        topic: &'a DeletedTopic,
        history: &'a DeletedTopics,
        image: &'a Image,
        now: Millis,
        delay_in_file: Option<Millis>,
    ) -> Self {
        Self { topic, history, image, now, delay_in_file }
    }

    /// What this broker has done with its replicas.
    pub(crate) fn replica_files(&self, broker: BrokerId) -> ReplicaFiles {
        if !self.may_have_stored_records(broker) {
            return ReplicaFiles::Removed;
        }
        let Some(deletion_stamp) = self.topic.deletion_stamp else {
            // Each stopped broker may have been offline at the deletion.
            return if self.is_active(broker) {
                ReplicaFiles::Removed
            } else {
                ReplicaFiles::Stray
            };
        };
        let transitions = self.history.broker_transitions(broker, deletion_stamp);
        let transitions: Vec<_> =
            transitions.map(|(stamp, transition)| (stamp.time, transition)).collect();
        let reported_delay = self.history.reported_delays.get(&broker).copied();
        files_after_transitions(
            deletion_stamp.time,
            self.topic.unfenced_brokers.contains(&broker),
            &transitions,
            delete_delay_ms(self.image, broker, reported_delay.or(self.delay_in_file)),
            self.now,
        )
    }

    /// Whether this broker counts as having removed its replicas only because its delay is assumed to be Kafka's default.
    pub(crate) fn is_removal_assumed(&self, broker: BrokerId) -> bool {
        self.topic.deletion_stamp.is_some()
            && self.may_have_stored_records(broker)
            && self.replica_files(broker) == ReplicaFiles::Removed
            && !self.history.reported_delays.contains_key(&broker)
            && dynamic_delay_ms(self.image, broker).is_none()
    }

    /// Whether this broker was started since the deletion.
    pub(crate) fn has_restarted(&self, broker: BrokerId) -> bool {
        self.may_have_stored_records(broker)
            && self.has_transition(broker, BrokerTransition::Registered)
    }

    /// A broker without a listener was registered for placement only, and has no records.
    fn may_have_stored_records(&self, broker: BrokerId) -> bool {
        self.image.broker(broker).is_some_and(|broker| !broker.end_points.is_empty())
            || self.has_transition(broker, BrokerTransition::Unregistered)
    }

    /// Whether the log shows this transition of the broker since the deletion.
    fn has_transition(&self, broker: BrokerId, transition: BrokerTransition) -> bool {
        self.topic.deletion_stamp.is_some_and(|stamp| {
            self.history.broker_transitions(broker, stamp).any(|(_, it)| it == transition)
        })
    }

    /// The brokers that may still have records of the partition.
    pub(crate) fn brokers_with_records(&self, partition: &Partition) -> Vec<BrokerId> {
        let replicas = partition.replicas.iter().copied();
        replicas.filter(|id| self.replica_files(*id) != ReplicaFiles::Removed).collect()
    }

    /// The best of them: one that was in sync, then no unfinished copy, then one that is stopped or among `chosen_brokers`,
    /// then the one that stopped last.
    pub(crate) fn best_source_broker(
        &self,
        partition: &Partition,
        chosen_brokers: &BTreeSet<BrokerId>,
    ) -> Option<BrokerId> {
        self.equally_good_brokers(partition, chosen_brokers).first().copied()
    }

    /// The best ones, which differ only in whether they led the partition. The leader is the first.
    fn equally_good_brokers(
        &self,
        partition: &Partition,
        chosen_brokers: &BTreeSet<BrokerId>,
    ) -> Vec<BrokerId> {
        let rank = |id: &BrokerId| {
            let is_in_sync = was_in_sync(partition, *id);
            let is_finished = is_in_sync || !partition.adding.contains(id);
            let is_convenient = is_in_sync && (chosen_brokers.contains(id) || !self.is_active(*id));
            let stop_offset = match self.image.broker(*id) {
                Some(broker) if broker.is_active() => -1,
                Some(broker) => broker.stamp.offset,
                None => 0,
            };
            (is_in_sync, is_finished, is_convenient, stop_offset)
        };
        let mut brokers = self.brokers_with_records(partition);
        let best_rank = brokers.iter().map(rank).max();
        brokers.retain(|id| Some(rank(id)) == best_rank);
        brokers.sort_by_key(|id| partition.leader == Some(*id));
        brokers.reverse();
        brokers
    }

    /// Whether `holder` serves the best remaining records of the partition as soon as it starts.
    pub(crate) fn is_served_on_start(&self, partition: &Partition, holder: BrokerId) -> bool {
        let is_behind =
            |other_broker| was_in_sync(partition, holder) && !was_in_sync(partition, other_broker);
        self.brokers_with_records(partition).into_iter().all(|id| {
            self.replica_files(id) == ReplicaFiles::Unchanged && (id == holder || is_behind(id))
        })
    }

    /// Where the records of these partitions can be saved; `None` if no broker has any.
    pub(crate) fn records_to_save(
        &self,
        partitions: &[&Partition],
        now: Millis,
    ) -> Option<RecordsToSave> {
        let mut chosen_brokers = BTreeSet::new();
        // A broker that is the only choice for one partition often has others too.
        let mut partitions = partitions.to_vec();
        partitions.sort_by_cached_key(|partition| {
            self.equally_good_brokers(partition, &BTreeSet::new()).len()
        });
        for partition in partitions {
            let candidates = self.equally_good_brokers(partition, &chosen_brokers);
            if candidates.iter().any(|id| chosen_brokers.contains(id)) {
                continue;
            }
            let effect_with = |id: &BrokerId| {
                self.history.stop_effects.of_stopping(&(&chosen_brokers | &[*id].into()))
            };
            let best_broker = candidates.into_iter().min_by_key(effect_with);
            chosen_brokers.extend(best_broker);
        }
        let removals = chosen_brokers.iter().filter_map(|id| match self.replica_files(*id) {
            ReplicaFiles::RemovedAt(time) => Some(time.saturating_sub(now).max(0)),
            _ => None,
        });
        let (running_brokers, stopped_brokers): (BTreeSet<BrokerId>, BTreeSet<BrokerId>) =
            chosen_brokers.iter().partition(|id| self.is_active(**id));
        let topic_name = self.topic.name.clone();
        let topic_id = self.topic.id;
        let records = RecordsToSave {
            topic_name,
            topic_id,
            affected_partitions: self.history.stop_effects.of_stopping(&running_brokers),
            running_brokers,
            stopped_brokers,
            until_removal_ms: removals.min(),
        };
        (!chosen_brokers.is_empty()).then_some(records)
    }

    /// The partition with the records of `holder`, or without records. `is_complete`: the holder has all committed
    /// records, so that no other replica can lose any when it truncates its log to the holder's.
    pub(crate) fn restored_partition(
        &self,
        partition: &Partition,
        holder: Option<BrokerId>,
        is_complete: bool,
    ) -> RestoredPartition {
        let may_follow = |id: BrokerId| {
            holder.is_some() && (is_complete || self.replica_files(id) == ReplicaFiles::Removed)
        };
        // During a reassignment the list has both the old and the new replicas. The partition gets those that the holder
        // is among, so that it keeps its replication factor.
        let is_old = holder.is_some_and(|id| partition.removing.contains(&id));
        let omitted_replicas = if is_old { &partition.adding } else { &partition.removing };
        let target = partition.replicas.iter().copied().filter(|id| !omitted_replicas.contains(id));
        let takes_replicas = |id| self.image.broker(id).is_some_and(has_uncordoned_dirs);
        // A stopped broker that is left out keeps its replica as a stray one.
        let mut replicas: Vec<_> = target
            .filter(|id| {
                Some(*id) == holder
                    || (takes_replicas(*id) && (self.is_active(*id) || may_follow(*id)))
            })
            .collect();
        if holder.is_some_and(|id| !replicas.contains(&id)) {
            replicas.extend(holder);
        }
        RestoredPartition {
            index: partition.index,
            replicas: replicas.iter().map(|id| id.0).collect(),
            holders: holder.iter().map(|id| id.0).collect(),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
        }
    }

    fn is_active(&self, broker: BrokerId) -> bool {
        self.image.broker(broker).is_some_and(|broker| broker.is_active())
    }
}

/// The request that restores a topic with these partitions.
pub(crate) fn restore_request(
    name: &str,
    topic_id: TopicId,
    mut configs: BTreeMap<String, String>,
    partitions: Vec<RestoredPartition>,
) -> RestoreTopic {
    if partitions.iter().any(|partition| !partition.holders.is_empty()) {
        // The remaining records are all that is left: tiered storage was emptied with the topic, and records may have
        // grown older than the retention.
        configs.retain(|key, _| !TIERED_STORAGE.iter().any(|prefix| key.starts_with(prefix)));
        configs.insert("retention.ms".to_owned(), "-1".to_owned());
    }
    RestoreTopic { name: name.to_owned(), topic_id, configs, partitions }
}

/// What a broker has done with its replicas by `now`, after these transitions since the deletion.
fn files_after_transitions(
    deletion_time: Millis,
    was_unfenced: bool,
    transitions: &[(Millis, BrokerTransition)],
    delay_ms: Millis,
    now: Millis,
) -> ReplicaFiles {
    use BrokerTransition::{Fenced, Registered, Unfenced, Unregistered};
    use ReplicaFiles::{RemovalInterrupted, Removed, RemovedAt, Stray, Unchanged};
    let state_at = |files, time: Millis| match files {
        RemovedAt(removal_time) if time > removal_time.saturating_add(UNCERTAINTY_MS) => {
            // A broker that was stopped in between may have missed the deletion, or `yakt strays` may have renamed its
            // directories.
            let has_run_throughout = was_unfenced
                && transitions.first().is_none_or(|(first_time, _)| *first_time >= time);
            if has_run_throughout { Removed } else { Stray }
        }
        files => files,
    };
    let removal_from = |time: Millis| RemovedAt(time.saturating_add(delay_ms));
    let mut files = if was_unfenced { removal_from(deletion_time) } else { Unchanged };
    for (time, transition) in transitions {
        files = match (state_at(files, *time), transition) {
            (Unchanged, Registered) => Stray,
            (RemovedAt(_), Fenced | Registered | Unregistered) => RemovalInterrupted,
            (Unchanged | RemovalInterrupted, Unfenced) => removal_from(*time),
            (files, _) => files,
        };
    }
    state_at(files, now)
}

#[cfg(test)]
mod tests {
    use super::BrokerTransition::{Fenced, Registered, Unfenced};
    use super::ReplicaFiles::{RemovalInterrupted, Removed, RemovedAt, Stray, Unchanged};
    use super::*;
    use yakt_core::rules::test_cluster::TestCluster;

    #[test]
    fn replica_file_state_follows_broker_transitions() {
        let stop_transitions = [(5, Fenced)];
        let restart_transitions = [(5, Fenced), (500, Registered), (510, Unfenced)];
        // The deletion is at 0. All times are seconds.
        for (was_unfenced, transitions, now, expected) in [
            (true, &[][..], 7, RemovedAt(60_000)),
            (true, &[], 90, RemovedAt(60_000)),
            (true, &[], 91, Removed),
            (true, &stop_transitions, 9_999, RemovalInterrupted),
            (true, &[(91, Fenced)], 92, Removed),
            (true, &restart_transitions, 520, RemovedAt(570_000)),
            (true, &restart_transitions, 601, Stray),
            (false, &[], 9_999, Unchanged),
            (false, &[(500, Registered), (510, Unfenced)], 9_999, Stray),
            (false, &[(500, Unfenced)], 510, RemovedAt(560_000)),
        ] {
            let in_ms: Vec<_> =
                transitions.iter().map(|(time, transition)| (time * 1_000, *transition)).collect();
            let files = files_after_transitions(0, was_unfenced, &in_ms, 60_000, now * 1_000);
            assert_eq!(files, expected, "{was_unfenced} {transitions:?} {now}");
        }
    }

    #[test]
    fn dynamic_delay_overrides_static_delay() {
        let delay = |cluster: &TestCluster, static_delay| {
            delete_delay_ms(&cluster.image, BrokerId(1), static_delay)
        };
        let cluster = TestCluster::new();
        assert_eq!((delay(&cluster, None), delay(&cluster, Some(5))), (60_000, 5));
        let cluster = cluster.with_config(ConfigResource::cluster(), DELETE_DELAY, "7");
        assert_eq!(delay(&cluster, Some(5)), 7);
        let cluster = cluster.with_config(ConfigResource::broker(BrokerId(1)), DELETE_DELAY, "9");
        assert_eq!(delay(&cluster, Some(5)), 9);
    }
}
