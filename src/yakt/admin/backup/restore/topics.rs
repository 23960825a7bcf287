//! The deleted topics of a restore. Each returns under its old topic id (`api/yakt_only/restore_topic.rs`), and
//! `remaining_replicas.rs` finds the brokers that still have its records.
//!
//! A topic is not restored while a broker may have its records in renamed directories, also for an unknown time: the
//! broker would begin an empty log, and remove them. `yakt strays` restores such a topic (`admin/recovery/restore_strays.rs`).

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use super::{RestorePlan, RestoreSelection};
use crate::admin::backup::comparison::Comparison;
use crate::admin::backup::deleted_topics::{DeletedTopic, DeletedTopics};
use crate::admin::backup::remaining_replicas::{RemainingReplicas, restore_request};
use crate::format::meta_properties::date;
use yakt_core::base::ids::{BrokerId, ConfigKind, Millis, base64};
use yakt_core::image::Image;
use yakt_core::rules::policy::record_loss::record_keeping_key;

/// A stopped broker that still has records of restored topics.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordHolder {
    /// The names of these topics.
    pub topics: BTreeSet<String>,
    /// Whether the broker may have renamed the directories of its replicas already: `yakt strays` must name them
    /// back before it starts.
    pub has_strays: bool,
}

impl RestorePlan {
    /// Restores these topics, by name or id, as they were before their deletion.
    pub(crate) fn of_deleted_topics(
        current_image: &Image,
        history: &DeletedTopics,
        selection: &RestoreSelection,
        time: Millis,
    ) -> Result<Self> {
        let mut plan = Self::default();
        for name in selection.topic_names() {
            let mut candidates = history.find(name);
            if candidates.iter().any(|topic| current_image.topic(topic.id).is_some()) {
                candidates.retain(|topic| current_image.topic(topic.id).is_some());
            }
            match candidates[..] {
                [] if current_image.topic_by_name(name).is_some() => {}
                [] => bail!("the history has no deleted topic {name}: name a backup with --from"),
                [topic] => {
                    plan.add_topic(topic, current_image, history, selection.is_empty_accepted, time)
                }
                _ => {
                    let mut ids = Vec::new();
                    for topic in candidates {
                        let partitions: Vec<_> = topic.partitions.values().collect();
                        let remaining_replicas =
                            RemainingReplicas::new(topic, history, current_image, time, None);
                        plan.records_to_save
                            .extend(remaining_replicas.records_to_save(&partitions, time));
                        plan.chosen_topics.insert(topic.id, false);
                        let deletion_date =
                            date(topic.deletion_stamp.map_or(0, |stamp| stamp.time));
                        ids.push(format!("--topic {} (deleted {deletion_date})", base64(topic.id)));
                    }
                    plan.obstacles.push(format!(
                        "several deleted topics had the name {name}: select one with {}",
                        ids.join(" or ")
                    ));
                }
            }
        }
        Ok(plan)
    }

    /// Adds a chosen topic with its earlier configuration, as far as it is missing now.
    pub(super) fn add_earlier_topic(
        &mut self,
        mut topic: DeletedTopic,
        Comparison { current, deleted_topics, .. }: &Comparison,
        selection: &RestoreSelection,
        time: Millis,
    ) {
        // The records are where the replicas were at the deletion.
        if let Some(last_deletion) = deleted_topics.get(topic.id).cloned() {
            topic.partitions.extend(last_deletion.partitions);
            (topic.deletion_stamp, topic.unfenced_brokers) =
                (last_deletion.deletion_stamp, last_deletion.unfenced_brokers);
            // Earlier values could delete the records that remain. A later plan judges them.
            let keeps_records = |key: &str| record_keeping_key(ConfigKind::Topic, key).is_some();
            let remaining_replicas =
                RemainingReplicas::new(&topic, deleted_topics, current, time, None);
            let has_records = !selection.is_empty_accepted
                && (topic.partitions.values()).any(|partition| {
                    remaining_replicas.best_source_broker(partition, &BTreeSet::new()).is_some()
                });
            if has_records {
                topic.configs.retain(|key, _| !keeps_records(key));
                topic.configs.extend(
                    last_deletion.configs.into_iter().filter(|(key, _)| keeps_records(key)),
                );
            }
        }
        self.add_topic(&topic, current, deleted_topics, selection.is_empty_accepted, time);
    }

    /// Adds the partitions that are missing now: all of a deleted topic, or those that an interrupted restore
    /// did not reach.
    fn add_topic(
        &mut self,
        topic: &DeletedTopic,
        current_image: &Image,
        history: &DeletedTopics,
        is_empty_accepted: bool,
        time: Millis,
    ) {
        let name = &topic.name;
        let exists = current_image.topic(topic.id).is_some();
        let missing_partitions = topic
            .partitions
            .values()
            .filter(|partition| current_image.partition(topic.id, partition.index).is_none());
        let missing_partitions: Vec<_> = missing_partitions.collect();
        let is_complete = missing_partitions.is_empty() && exists;
        self.chosen_topics.insert(topic.id, is_complete);
        if is_complete {
            return;
        }
        let remaining_replicas = RemainingReplicas::new(topic, history, current_image, time, None);
        let source_broker = |partition| {
            remaining_replicas
                .best_source_broker(partition, &BTreeSet::new())
                .filter(|_| !is_empty_accepted)
        };
        // Without the log, `yakt strays` would know neither the replicas nor the configuration.
        let needs_strays = |partition| {
            topic.deletion_stamp.is_some()
                && source_broker(partition)
                    .is_some_and(|holder| !remaining_replicas.is_served_on_start(partition, holder))
        };
        let is_postponed = missing_partitions.iter().copied().any(needs_strays);
        if is_postponed {
            self.records_to_save
                .extend(remaining_replicas.records_to_save(&missing_partitions, time));
        }
        if !exists && current_image.topic_by_name(name).is_some() {
            self.obstacles.push(format!("another topic has the name {name} now: delete it first"));
            return;
        }
        if is_postponed {
            return;
        }
        let restored_partitions = missing_partitions.iter().map(|partition| {
            remaining_replicas.restored_partition(partition, source_broker(partition), false)
        });
        let partitions: Vec<_> = restored_partitions.collect();
        if partitions.iter().any(|partition| partition.replicas.is_empty()) {
            self.obstacles.push(format!("no broker of {name} is available: start one"));
            return;
        }
        let empty_partitions = missing_partitions.iter().filter(|it| source_broker(it).is_none());
        let unknown_brokers: BTreeSet<_> = empty_partitions
            .flat_map(|partition| &partition.replicas)
            .filter(|id| !is_empty_accepted && remaining_replicas.is_removal_assumed(**id))
            .collect();
        if !unknown_brokers.is_empty() {
            self.brokers_with_unknown_delay.extend(unknown_brokers);
            self.topics_with_unknown_delay.push(name.clone());
            return;
        }
        self.chosen_topics.insert(topic.id, true);
        for broker in partitions.iter().flat_map(|partition| &partition.holders) {
            let holder = self.holders.entry(BrokerId(*broker)).or_default();
            holder.topics.insert(name.clone());
            holder.has_strays |= topic.deletion_stamp.is_none();
        }
        self.topics.push(restore_request(name, topic.id, topic.configs.clone(), partitions));
    }
}
