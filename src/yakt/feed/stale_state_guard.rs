//! Keeps a broker that is behind from acting on an outdated state, in which it would delete records.
//!
//! A broker that sees a topic disappear deletes its replicas. A broker that finds the topic missing in the first state
//! after its start only renames them to `...-stray`, and one that finds the topic restored serves them. Kafka's
//! controller restores no topics and needs none of the following rules.
//!
//! * The first state of a broker is that at its first high watermark, which is at most the end of its own log
//!   (`KafkaRaftClient.updateFollowerHighWatermark`, `MetadataLoader.stillNeedToCatchUp`, 4.3.1). So a broker that starts
//!   gets the high watermark only with the last records of the log.
//! * The end of a snapshot counts as a high watermark, too. So a broker gets no snapshot after which its replicas have
//!   changed: it waits for a new one.
//! * A running broker deletes a topic even if the same response restores it (`TopicsDelta.localChanges`). So a broker
//!   that has missed both the deletion and the restoration gets a snapshot instead of these records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use yakt_core::base::ids::{BrokerId, Offset};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::image::{ChangedObject, DeletedObject, Image, ObjectKinds, PartitionView};

/// A broker that has not asked for its snapshot for this long has got it, or has stopped.
const WAITING_MS_MAX: i64 = 5_000;

/// Whether a broker has or had this id. A broker fetches before it registers, and keeps its replicas when it is
/// unregistered.
pub(super) fn is_broker(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some()
        || (id.0 >= 0 && image.closed_brokers().any(|(_, broker)| broker.id == id))
}

/// Whether this is a broker that may not have acted on any metadata yet. Versions of Fetch before 18 do not
/// send the high watermark. A running broker is not harmed by the delay while it is fenced.
pub(super) fn may_be_starting(
    image: &Image,
    broker: BrokerId,
    high_watermark: Option<Offset>,
) -> bool {
    match image.broker(broker) {
        Some(registration) => {
            registration.fenced || high_watermark.is_some_and(|registration| registration < 0)
        }
        None => is_broker(image, broker),
    }
}

/// Whether the records from `offset` on may delete a topic and restore it with a replica on this broker. If the
/// tombstones do not reach back so far, each new topic may be a restored one.
pub(super) fn has_missed_restoration(image: &Image, broker: BrokerId, offset: Offset) -> bool {
    let after_offset = offset - 1;
    let deleted_topics =
        image.deleted_since(after_offset, ObjectKinds::TOPIC).filter_map(|change| {
            match change.what {
                ChangedObject::Deleted(DeletedObject::Topic { id, .. }) => Some(*id),
                _ => None,
            }
        });
    let deleted_topics: BTreeSet<_> = deleted_topics.collect();
    let has_all_tombstones = image.complete_since() <= after_offset;
    if has_all_tombstones && deleted_topics.is_empty() {
        // No topic was deleted since, so none can have been restored.
        return false;
    }
    image.changed_since(after_offset, ObjectKinds::TOPIC).any(|change| match change.what {
        ChangedObject::Topic(topic)
            if !has_all_tombstones || deleted_topics.contains(&topic.id()) =>
        {
            topic.partitions().any(|partition| has_replica(partition, broker))
        }
        _ => false,
    })
}

/// Whether a partition with a replica on this broker may have been created, changed or deleted from `offset` on.
pub(super) fn have_replicas_changed(image: &Image, broker: BrokerId, offset: Offset) -> bool {
    let after_offset = offset - 1;
    let kind = ObjectKinds::PARTITION;
    let mut changes =
        image.deleted_since(after_offset, kind).chain(image.changed_since(after_offset, kind));
    image.complete_since() > after_offset
        || changes.any(|change| match change.what {
            ChangedObject::Partition(partition) => has_replica(partition, broker),
            ChangedObject::Deleted(DeletedObject::Partition { partition, .. }) => {
                partition.replicas.contains(&broker)
            }
            _ => false,
        })
}

fn has_replica(partition: PartitionView<'_>, broker: BrokerId) -> bool {
    partition.replicas().contains(&broker)
}

/// The brokers that wait for a new snapshot. Clones share them.
///
/// Each waits for the end that the log had when it began to wait, so that later changes cannot keep it waiting.
#[derive(Clone, Debug, Default)]
pub struct AwaitedSnapshots(Arc<Mutex<BTreeMap<BrokerId, (Offset, Ticks)>>>);

impl AwaitedSnapshots {
    /// Records that this broker waits for a snapshot that ends at `end` or later.
    pub(super) fn add(&self, broker: BrokerId, end: Offset, now: Ticks) {
        let mut waiting_brokers = lock(&self.0);
        waiting_brokers
            .retain(|_, (_, requested_at)| now.ms_since(*requested_at) <= WAITING_MS_MAX);
        waiting_brokers.insert(broker, (end, now));
    }

    /// The end that this broker waits for.
    pub(super) fn awaited_end_offset(&self, broker: BrokerId, now: Ticks) -> Option<Offset> {
        let (end, requested_at) = *lock(&self.0).get(&broker)?;
        (now.ms_since(requested_at) <= WAITING_MS_MAX).then_some(end)
    }

    /// Whether a broker waits for a later snapshot than the one that ends here.
    pub(crate) fn is_any_beyond(&self, end: Offset) -> bool {
        lock(&self.0).values().any(|(awaited_end, _)| *awaited_end > end)
    }
}

#[cfg(test)]
mod tests;
