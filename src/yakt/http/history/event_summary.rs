//! One line for an event that changes many partitions: `broker 102 is down (fenced): 303 topics changed leader, 2
//! partitions offline`.

use rustc_hash::FxHashSet;

use yakt_core::base::ids::{NO_BROKER, TopicId};
use yakt_core::base::text::phrases::count_text;
use yakt_core::describe::ChangeDescription;
use yakt_core::records::Record;

/// So many changes of partitions need no summary.
const SUMMARY_THRESHOLD: usize = 3;

/// What an event did to partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionEffects {
    /// Topics with a new leader of a partition.
    leader_changed_topics: FxHashSet<TopicId>,
    offline_count: usize,
    moved_count: usize,
}

impl PartitionEffects {
    /// `records`: all that the event wrote.
    pub(super) fn from_records(records: &[Record]) -> Self {
        let mut effects = Self::default();
        for record in records {
            let Record::PartitionChange(change) = record else { continue };
            if change.replicas.is_some()
                || change.adding_replicas.is_some()
                || change.removing_replicas.is_some()
            {
                effects.moved_count += 1;
            } else if change.leader == NO_BROKER.0 {
                effects.offline_count += 1;
            } else if change.leader >= 0 {
                effects.leader_changed_topics.insert(change.topic_id);
            }
        }
        effects
    }

    /// Adds those of another batch of the same event.
    pub(super) fn add(&mut self, other_effects: Self) {
        self.leader_changed_topics.extend(other_effects.leader_changed_topics);
        self.offline_count += other_effects.offline_count;
        self.moved_count += other_effects.moved_count;
    }

    /// The summary, if these changes are one event with effects on partitions.
    pub(super) fn summary(&self, changes: &[ChangeDescription]) -> Option<String> {
        let has_prefix =
            |kind: &'static str| move |change: &&ChangeDescription| change.action.starts_with(kind);
        let broker = changes.iter().find(has_prefix("broker."));
        if broker.is_none()
            && changes.iter().filter(has_prefix("partition.")).count() <= SUMMARY_THRESHOLD
        {
            return None;
        }
        let effects = [
            (self.leader_changed_topics.len(), "topic", " changed leader"),
            (self.offline_count, "partition", " offline"),
            (self.moved_count, "partition", " with new replicas"),
        ];
        let effects = effects.into_iter().filter(|(count, _, _)| *count > 0);
        let effects: Vec<_> = effects
            .map(|(count, noun, suffix)| format!("{}{suffix}", count_text(count, noun)))
            .collect();
        if effects.is_empty() {
            return None;
        }
        let effects = effects.join(", ");
        Some(broker.map_or_else(|| effects.clone(), |broker| format!("{}: {effects}", broker.text)))
    }
}
