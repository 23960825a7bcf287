//! Finds the copies that make no progress, so that they are reported and give up their slots.
//!
//! The copies to one broker are judged together, because a throttled broker may serve one of them after the other.

use std::collections::{BTreeMap, BTreeSet};

use super::{MoveContext, PartitionKey, partition_key};
use crate::base::ids::{BrokerId, Millis, TopicId};
use crate::image::PartitionView;
use crate::rules::stored_state::move_throttles;

/// Copies to a broker that have not come closer to their leaders for this long are stalled.
pub(super) const STALL_TIMEOUT_MS: Millis = 120_000;

/// What this leader has seen of the progress of the running copies.
#[derive(Clone, Default)]
pub(super) struct StalledCopies {
    /// The throttle under which they ran.
    throttle_rate: u64,
    /// The copies that are not stalled, by destination.
    backlogs: BTreeMap<BrokerId, CopyBacklog>,
    /// The stalled copies, each with the bytes that it lacked then.
    missing_bytes_by_copy: BTreeMap<(PartitionKey, BrokerId), u64>,
}

/// The fewest bytes that the running copies to a broker have lacked.
#[derive(Clone)]
struct CopyBacklog {
    partitions: Vec<PartitionKey>,
    remaining_bytes: u64,
    last_progress_at: Millis,
}

impl StalledCopies {
    /// Compares the running moves with the newest sizes. Another throttle gives every copy a new chance.
    pub(super) fn update<'a>(
        &mut self,
        ctx: &MoveContext<'_>,
        running_moves: impl Iterator<Item = PartitionView<'a>>,
    ) {
        let throttle = move_throttles::rate(ctx.view.image, ctx.intent);
        let previous_state =
            std::mem::replace(self, Self { throttle_rate: throttle, ..Self::default() });
        let previous_state =
            if previous_state.throttle_rate == throttle { previous_state } else { Self::default() };
        let is_measured = |id: &&BrokerId| ctx.sizes.broker_bytes(**id).is_some();
        for partition in running_moves.filter(|partition| partition.leader().is_some()) {
            let key = partition_key(partition);
            for broker in partition.adding().iter().filter(is_measured) {
                let bytes = ctx.sizes.bytes_to_copy(key, *broker);
                if let Some(missing_bytes) = previous_state
                    .missing_bytes_by_copy
                    .get(&(key, *broker))
                    .filter(|stalled_bytes| **stalled_bytes <= bytes)
                {
                    self.missing_bytes_by_copy.insert((key, *broker), *missing_bytes);
                    continue;
                }
                let empty_backlog = || CopyBacklog {
                    partitions: Vec::new(),
                    remaining_bytes: 0,
                    last_progress_at: ctx.now,
                };
                let backlog = self.backlogs.entry(*broker).or_insert_with(empty_backlog);
                backlog.partitions.push(key);
                backlog.remaining_bytes += bytes;
            }
        }
        for (broker, new_backlog) in &mut self.backlogs {
            let has_no_progress = |old_backlog: &&CopyBacklog| {
                old_backlog.partitions == new_backlog.partitions
                    && old_backlog.remaining_bytes <= new_backlog.remaining_bytes
            };
            if let Some(old_backlog) = previous_state.backlogs.get(broker).filter(has_no_progress) {
                (new_backlog.remaining_bytes, new_backlog.last_progress_at) =
                    (old_backlog.remaining_bytes, old_backlog.last_progress_at);
            }
            if ctx.sizes.measured_at - new_backlog.last_progress_at >= STALL_TIMEOUT_MS {
                let with_missing_bytes =
                    |key: &PartitionKey| ((*key, *broker), ctx.sizes.bytes_to_copy(*key, *broker));
                self.missing_bytes_by_copy
                    .extend(new_backlog.partitions.iter().map(with_missing_bytes));
            }
        }
    }

    /// Whether the copy of this partition to this broker is stalled.
    pub(super) fn contains(&self, partition: PartitionKey, broker: BrokerId) -> bool {
        self.missing_bytes_by_copy.contains_key(&(partition, broker))
    }

    /// The moves that take no slot. Each still reserves space on its destination, and may use its network, so there are at
    /// most `yakt.moves.max`.
    pub(super) fn moves_without_slot(&self, ctx: &MoveContext<'_>) -> BTreeSet<PartitionKey> {
        let partitions: BTreeSet<_> =
            self.missing_bytes_by_copy.keys().map(|(key, _)| *key).collect();
        partitions.into_iter().take(ctx.view.settings.yakt_moves_max).collect()
    }

    /// The topics with a stalled copy. Their other partitions probably stall too.
    pub(super) fn stalled_topics(&self) -> BTreeSet<TopicId> {
        self.missing_bytes_by_copy.keys().map(|((topic, _), _)| *topic).collect()
    }
}
