//! One line for an event that changes many partitions: `broker 102 is down (fenced): 303 topics changed leader, 2
//! partitions offline`.

use rustc_hash::FxHashSet;

use crate::describe::{ChangeDescription, many};
use crate::ids::{NO_BROKER, TopicId};
use crate::records::Record;

/// So many changes of partitions need no summary.
const FEW: usize = 3;

/// What an event did to partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionEffects {
    /// Topics with a new leader of a partition.
    led: FxHashSet<TopicId>,
    offline: usize,
    moved: usize,
}

impl PartitionEffects {
    /// `records`: all that the event wrote.
    pub(super) fn of(records: &[Record]) -> Self {
        let mut effects = Self::default();
        for record in records {
            let Record::PartitionChange(it) = record else { continue };
            if it.replicas.is_some()
                || it.adding_replicas.is_some()
                || it.removing_replicas.is_some()
            {
                effects.moved += 1;
            } else if it.leader == NO_BROKER.0 {
                effects.offline += 1;
            } else if it.leader >= 0 {
                effects.led.insert(it.topic_id);
            }
        }
        effects
    }

    /// Adds those of another batch of the same event.
    pub(super) fn add(&mut self, other: Self) {
        self.led.extend(other.led);
        self.offline += other.offline;
        self.moved += other.moved;
    }

    /// The summary, if these changes are one event with effects on partitions.
    pub(super) fn summary(&self, changes: &[ChangeDescription]) -> Option<String> {
        let is_about =
            |kind: &'static str| move |it: &&ChangeDescription| it.action.starts_with(kind);
        let broker = changes.iter().find(is_about("broker."));
        if broker.is_none() && changes.iter().filter(is_about("partition.")).count() <= FEW {
            return None;
        }
        let effects = [
            (self.led.len(), "topic", " changed leader"),
            (self.offline, "partition", " offline"),
            (self.moved, "partition", " with new replicas"),
        ];
        let effects = effects.into_iter().filter(|(count, _, _)| *count > 0);
        let effects: Vec<_> =
            effects.map(|(count, what, how)| format!("{}{how}", many(count, what))).collect();
        if effects.is_empty() {
            return None;
        }
        let effects = effects.join(", ");
        Some(broker.map_or_else(|| effects.clone(), |broker| format!("{}: {effects}", broker.text)))
    }
}
