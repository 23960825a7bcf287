//! The deleted topics in the metadata log, each in its last state, and the stops and starts of brokers since.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, Result};

use super::fetch_cluster_state::{ChangeObserver, ClusterState, ReadFrom};
use super::stop_effects::StopEffects;
use crate::client::bootstrap_controllers::BootstrapControllers;
use yakt_core::base::ids::{
    BrokerId, ConfigResource, Millis, PartitionIndex, Stamp, TopicId, base64,
};
use yakt_core::image::{ChangedObject, DeletedObject, Image, ObjectKinds, Partition, TopicView};
use yakt_core::moves::ConfigsWithoutMoves;
use yakt_core::rules::policy::record_loss::NodeFiles;

/// The key of topics that inherits a broker's `log.segment.delete.delay.ms`.
const TOPIC_DELETE_DELAY: &str = "file.delete.delay.ms";

/// A topic before its deletion.
#[derive(Clone, Debug)]
pub(crate) struct DeletedTopic {
    pub(crate) name: String,
    pub(crate) id: TopicId,
    pub(crate) configs: BTreeMap<String, String>,
    pub(crate) partitions: BTreeMap<PartitionIndex, Partition>,
    /// `None`: the topic is known from a backup only.
    pub(crate) deletion_stamp: Option<Stamp>,
    /// The brokers that were not fenced at the deletion.
    pub(crate) unfenced_brokers: Arc<BTreeSet<BrokerId>>,
}

impl DeletedTopic {
    /// The topic as it is in a backup.
    pub(crate) fn from_view(topic: TopicView<'_>, configs: &ConfigsWithoutMoves<'_>) -> Self {
        Self {
            name: topic.name().to_owned(),
            id: topic.id(),
            configs: configs.get(&ConfigResource::topic(topic.name())),
            partitions: topic
                .partitions()
                .map(|partition| (partition.index(), partition.to_owned()))
                .collect(),
            deletion_stamp: None,
            unfenced_brokers: Arc::default(),
        }
    }
}

/// A change of a broker's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerTransition {
    /// A new process has registered.
    Registered,
    Unfenced,
    Fenced,
    /// A decommission does that as soon as the broker is stopped, if the deletion has emptied it.
    Unregistered,
}

/// What the log has shown so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeletedTopics {
    /// The names or ids of the topics to look for; `None`: all.
    selected_topics: Option<BTreeSet<String>>,
    /// The last deletion of each topic id.
    topics: BTreeMap<TopicId, DeletedTopic>,
    /// Those of each broker since the first deletion, in the order of the log.
    broker_transitions: BTreeMap<BrokerId, Vec<(Stamp, BrokerTransition)>>,
    /// All topics share this set until a broker changes.
    unfenced_brokers: Option<Arc<BTreeSet<BrokerId>>>,
    /// For the last state that was read.
    pub(super) stop_effects: StopEffects,
    /// How long each broker that has reported its file keeps the replicas, unless that is set dynamically.
    pub(super) reported_delays: BTreeMap<BrokerId, Millis>,
}

/// Whether these values of `--topic` name the topic or its id.
pub(crate) fn is_selected(selected_topics: &BTreeSet<String>, name: &str, id: TopicId) -> bool {
    selected_topics.contains(name) || selected_topics.contains(&base64(id).to_string())
}

impl DeletedTopics {
    /// Reads the current state, and the deletions of these topics. It reads the log after the newest snapshot, and
    /// the whole history only if that is not enough.
    pub(crate) async fn read(
        controllers: &BootstrapControllers,
        selected_topics: BTreeSet<String>,
        is_enough: impl Fn(&Image, &Self) -> bool,
    ) -> Result<(ClusterState, Self)> {
        let state_and_deletions =
            Self::read_with_deletions(controllers, selected_topics.clone(), ReadFrom::Newest)
                .await?;
        if is_enough(&state_and_deletions.0.image, &state_and_deletions.1) {
            Ok(state_and_deletions)
        } else {
            Self::read_with_deletions(controllers, selected_topics, ReadFrom::Oldest).await
        }
    }

    async fn read_with_deletions(
        controllers: &BootstrapControllers,
        selected_topics: BTreeSet<String>,
        from: ReadFrom<'_>,
    ) -> Result<(ClusterState, Self)> {
        let mut deleted_topics = Self { selected_topics: Some(selected_topics), ..Self::default() };
        let state =
            ClusterState::read_with_observer(controllers, from, Some(&mut deleted_topics)).await;
        let state = state.context("cannot read the cluster metadata")?;
        deleted_topics.note_last_state(&state.image);
        Ok((state, deleted_topics))
    }

    /// Notes the delays of deletions in the files of the brokers.
    pub(crate) fn note_files(&mut self, files: &NodeFiles) {
        self.reported_delays.extend(files.values.iter().filter_map(|(id, values)| {
            Some((
                *id,
                values.as_ref().ok()?.get(TOPIC_DELETE_DELAY)?.trim().parse::<Millis>().ok()?,
            ))
        }));
    }

    /// Notes what depends on the state after the last batch.
    pub(crate) fn note_last_state(&mut self, image: &Image) {
        if !self.topics.is_empty() {
            self.stop_effects = StopEffects::of(image);
        }
    }

    /// The last deletion of this topic. It may have been restored since.
    pub(crate) fn get(&self, id: TopicId) -> Option<&DeletedTopic> {
        self.topics.get(&id)
    }

    /// The topics with this name or id, in the order of their deletion.
    pub(crate) fn find(&self, name_or_id: &str) -> Vec<&DeletedTopic> {
        let selected_topics = BTreeSet::from([name_or_id.to_owned()]);
        let topics = self
            .topics
            .values()
            .filter(|topic| is_selected(&selected_topics, &topic.name, topic.id));
        let mut topics: Vec<_> = topics.collect();
        topics.sort_by_key(|topic| topic.deletion_stamp.map(|topic| topic.offset));
        topics
    }

    /// What a broker did after this record.
    pub(crate) fn broker_transitions(
        &self,
        broker: BrokerId,
        start_stamp: Stamp,
    ) -> impl Iterator<Item = (Stamp, BrokerTransition)> {
        let transitions = self.broker_transitions.get(&broker).into_iter().flatten().copied();
        transitions.filter(move |(stamp, _)| stamp.offset > start_stamp.offset)
    }

    fn add_deletions(&mut self, image_before: &Image, image_after: &Image) {
        let since_offset = image_before.end_offset() - 1;
        let tombstones = image_after.deleted_since(since_offset, ObjectKinds::TOPIC);
        let tombstones = tombstones.filter_map(|tombstone| match tombstone.what {
            ChangedObject::Deleted(DeletedObject::Topic { id, .. }) => image_before.topic(*id),
            _ => None,
        });
        // One batch can delete more objects than there are tombstones.
        let mut deleted_topics: Vec<_> = if image_after.complete_since() <= since_offset {
            tombstones.collect()
        } else {
            image_before.topics().filter(|topic| image_after.topic(topic.id()).is_none()).collect()
        };
        let selected_topics = self.selected_topics.as_ref();
        deleted_topics.retain(|topic| {
            selected_topics.is_none_or(|names| is_selected(names, topic.name(), topic.id()))
        });
        if deleted_topics.is_empty() {
            return;
        }
        let configs = ConfigsWithoutMoves::of(image_before);
        // All transitions of brokers in the same batch count as later.
        let stamp = Stamp { offset: since_offset, time: image_after.last_time() };
        let unfenced_brokers = self.unfenced_brokers.get_or_insert_with(|| {
            let brokers = image_before.brokers().filter(|broker| !broker.fenced);
            Arc::new(brokers.map(|broker| broker.id).collect())
        });
        for topic in deleted_topics {
            let unfenced_brokers = Arc::clone(unfenced_brokers);
            let topic = DeletedTopic::from_view(topic, &configs);
            self.topics.insert(
                topic.id,
                DeletedTopic { deletion_stamp: Some(stamp), unfenced_brokers, ..topic },
            );
        }
    }

    fn add_transitions(&mut self, image_before: &Image, image_after: &Image) {
        let stamp = Stamp { offset: image_after.end_offset() - 1, time: image_after.last_time() };
        let unregistered_brokers = image_before.brokers().filter(|broker| {
            !broker.end_points.is_empty() && image_after.broker(broker.id).is_none()
        });
        for broker in unregistered_brokers {
            let transitions = self.broker_transitions.entry(broker.id).or_default();
            transitions.push((stamp, BrokerTransition::Unregistered));
        }
        for current_broker in
            image_after.brokers().filter(|broker| broker.stamp.offset >= image_before.end_offset())
        {
            let same_process = image_before
                .broker(current_broker.id)
                .filter(|broker| broker.epoch == current_broker.epoch);
            let was_fenced = same_process.is_none_or(|broker| broker.fenced);
            let transitions = [
                (same_process.is_none(), BrokerTransition::Registered),
                (was_fenced && !current_broker.fenced, BrokerTransition::Unfenced),
                (!was_fenced && current_broker.fenced, BrokerTransition::Fenced),
            ];
            let applicable = transitions.into_iter().filter(|(applies, _)| *applies);
            self.broker_transitions
                .entry(current_broker.id)
                .or_default()
                .extend(applicable.map(|(_, transition)| (current_broker.stamp, transition)));
        }
    }
}

impl ChangeObserver for DeletedTopics {
    fn on_batch(&mut self, image_before: &Image, image_after: &Image) {
        self.add_deletions(image_before, image_after);
        if image_after.shares_brokers_with(image_before) {
            return;
        }
        self.unfenced_brokers = None;
        if !self.topics.is_empty() {
            self.add_transitions(image_before, image_after);
        }
    }

    fn reset(&mut self) {
        self.topics.clear();
        self.broker_transitions.clear();
        self.unfenced_brokers = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::records::RemoveTopicRecord;
    use yakt_core::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn deletions_share_the_unfenced_brokers_until_a_broker_changes() {
        let mut cluster = TestCluster::new().with_brokers(3);
        for name in ["a", "b", "c"] {
            cluster = cluster.with_topic(name, &[&[1]]);
        }
        let mut history = DeletedTopics::default();
        for deleted_topic in [Some("a"), Some("b"), None, Some("c")] {
            let image_before = cluster.image.clone();
            match deleted_topic {
                Some(name) => {
                    cluster.write_records([RemoveTopicRecord { topic_id: topic_id(name) }])
                }
                None => cluster = cluster.with_fenced_brokers(&[3]),
            }
            history.on_batch(&image_before, &cluster.image);
        }
        let [a, b, c] = ["a", "b", "c"].map(|name| history.get(topic_id(name)).unwrap());
        assert!(Arc::ptr_eq(&a.unfenced_brokers, &b.unfenced_brokers));
        assert_eq!((a.unfenced_brokers.len(), c.unfenced_brokers.len()), (3, 2));
        let transitions = |topic: &DeletedTopic| {
            let transitions =
                history.broker_transitions(BrokerId(3), topic.deletion_stamp.unwrap());
            transitions.map(|(_, transition)| transition).collect::<Vec<_>>()
        };
        assert_eq!((transitions(b), transitions(c)), (vec![BrokerTransition::Fenced], Vec::new()));
    }
}
