//! What the committed log has shown lately: followers that leaders dropped, brokers that failed, unclean elections.
//!
//! Every node reads its own log, so a new leader knows what happened under its predecessor. A node that restarts begins
//! without events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::diagnosis::Diagnosis;
use super::partition_ids::PartitionIds;
use super::partition_problems::NamedPartitions;
use super::problem_kinds::ProblemKind;
use crate::base::ids::{BrokerId, Millis, Offset, Stamp};
use crate::base::time_and_random::time_left_text;
use crate::image::Image;
use crate::image::partition::NO_LEADER_CHANGE;
use crate::records::batch::Batch;
use crate::records::{PartitionChangeRecord, Record};

/// Failures of brokers and unclean elections count for this time.
pub(super) const RECENT_MS: Millis = 10 * 60_000;
/// A broker flaps if it has failed this often within [`RECENT_MS`].
pub(super) const FLAPPING_FAILURES_MIN: usize = 3;
/// A drop counts from this age on. A broker that is being fenced leaves its ISRs before the record that fences it.
pub(super) const DROP_AGE_MS_MIN: Millis = 5_000;
/// Most pairs of leader and dropped follower that are kept: 100 brokers of 1,000 can be cut off.
const DROPS_MAX: usize = 200_000;
/// The types of PartitionChangeRecord and BrokerRegistrationChangeRecord. No other record is decoded.
const RECORD_TYPES: [u8; 2] = [5, 17];

/// Most partitions with an unclean election that are kept.
const UNCLEAN_PARTITIONS_MAX: usize = 2_000_000;

/// The recent events of a cluster.
#[derive(Clone, Default)]
pub struct RecentEvents {
    /// When a leader first removed a follower from an ISR, since the last change of the follower's registration.
    drops: BTreeMap<(BrokerId, BrokerId), Stamp>,
    /// The times of the newest fencings of each broker since its last orderly stop.
    failure_times: BTreeMap<BrokerId, VecDeque<Millis>>,
    /// The brokers that have begun a controlled shutdown, and have not been fenced or unfenced since. An image does not show
    /// that if both records follow it.
    stopping_brokers: BTreeSet<BrokerId>,
    /// The partitions of the unclean elections that followed each other within [`RECENT_MS`].
    unclean_partitions: NamedPartitions,
    unclean_partition_ids: PartitionIds,
    last_unclean_time: Millis,
}

impl RecentEvents {
    /// Notes a batch that was committed between two images. `is_requested` tells whether a request caused the record at
    /// an offset, and `is_fencing` whether that record is known to belong to the fencing of a broker.
    pub fn note_batch(
        &mut self,
        batch: &Batch,
        images: [&Image; 2],
        is_requested: impl Fn(Offset) -> bool,
        is_fencing: impl Fn(Offset) -> bool,
    ) {
        if batch.is_control() {
            return;
        }
        for raw_record in batch.raw_records().flatten() {
            let stamp = Stamp { offset: raw_record.offset, time: batch.time() };
            // A value begins with the version of its frame and the type of its record.
            if raw_record.value.get(1).is_some_and(|kind| RECORD_TYPES.contains(kind))
                && let Ok(record) = Record::decode(raw_record.value)
                // No leader drops a follower in a fencing.
                && !matches!(&record, Record::PartitionChange(change)
                    if !is_unclean_election(change) && is_fencing(stamp.offset))
            {
                self.note_record(&record, stamp, images, &is_requested);
            }
        }
    }

    fn note_record(
        &mut self,
        record: &Record,
        stamp: Stamp,
        images @ [image_before, _]: [&Image; 2],
        is_requested: impl Fn(Offset) -> bool,
    ) {
        match record {
            Record::PartitionChange(change) => self.note_partition_change(change, stamp, images),
            Record::BrokerRegistrationChange(change) if change.fenced == 1 => {
                let broker = image_before.broker(change.broker_id);
                let is_stopping = self.stopping_brokers.remove(&change.broker_id)
                    || broker.is_some_and(|broker| broker.in_controlled_shutdown);
                if is_stopping || is_requested(stamp.offset) {
                    self.failure_times.remove(&change.broker_id);
                    return;
                }
                let times = self.failure_times.entry(change.broker_id).or_default();
                if times.len() == FLAPPING_FAILURES_MIN {
                    times.pop_front();
                }
                times.push_back(stamp.time);
            }
            Record::BrokerRegistrationChange(change) if change.in_controlled_shutdown == 1 => {
                self.stopping_brokers.insert(change.broker_id);
            }
            Record::BrokerRegistrationChange(change) if change.fenced == -1 => {
                self.stopping_brokers.remove(&change.broker_id);
            }
            _ => {}
        }
    }

    fn note_partition_change(
        &mut self,
        change: &PartitionChangeRecord,
        stamp: Stamp,
        [image_before, image_after]: [&Image; 2],
    ) {
        let before = image_before.partition(change.topic_id, change.partition_id);
        let after = || image_after.partition(change.topic_id, change.partition_id);
        let Some(partition) = before.or_else(after) else { return };
        // A partition that is newer than the first image began with its replicas in sync.
        let isr_before = before.map_or_else(|| partition.replicas(), |before| before.isr());
        // No other replica can have had more records than the only one.
        if is_unclean_election(change) && partition.replica_count() > 1 {
            if stamp.time - self.last_unclean_time > RECENT_MS {
                self.unclean_partitions = NamedPartitions::default();
                self.unclean_partition_ids = PartitionIds::default();
            }
            let ids = &mut self.unclean_partition_ids;
            if ids.count() >= UNCLEAN_PARTITIONS_MAX
                || ids.insert(change.topic_id, change.partition_id)
            {
                self.unclean_partitions.add(partition);
            }
            self.last_unclean_time = stamp.time;
        }
        let keeps_leader =
            |leader: &BrokerId| [NO_LEADER_CHANGE, leader.0].contains(&change.leader);
        let (Some(leader), Some(isr), None) =
            (partition.leader().filter(keeps_leader), &change.isr, &change.replicas)
        else {
            return;
        };
        for follower in isr_before.iter().filter(|member| !isr.contains(member)) {
            let pair = (leader, *follower);
            if is_in_same_registration(image_after, *follower, stamp)
                && (self.drops.len() < DROPS_MAX || self.drops.contains_key(&pair))
            {
                let drop = self.drops.entry(pair).or_insert(stamp);
                if !is_in_same_registration(image_before, *follower, *drop) {
                    *drop = stamp;
                }
            }
        }
    }

    /// Forgets what has no effect on this image or a later one.
    pub fn forget_outdated(&mut self, image: &Image) {
        let has_missing_replicas = image.counts().under_replicated > 0;
        self.drops.retain(|(_, follower), drop| {
            has_missing_replicas && is_in_same_registration(image, *follower, *drop)
        });
        self.failure_times.retain(|broker, _| image.broker(*broker).is_some());
        self.stopping_brokers.retain(|broker| image.broker(*broker).is_some());
        // If the leader has corrected the time of the log, earlier events count from that correction.
        let times = (self.drops.values_mut().map(|drop| &mut drop.time))
            .chain(self.failure_times.values_mut().flatten())
            .chain([&mut self.last_unclean_time]);
        times.for_each(|time| *time = image.last_time().min(*time));
    }

    /// Whether this leader has removed this follower from an ISR, although the follower has been active all along.
    pub(super) fn has_dropped(
        &self,
        image: &Image,
        (leader, follower): (BrokerId, BrokerId),
        now: Millis,
    ) -> bool {
        self.drops.get(&(leader, follower)).is_some_and(|drop| {
            now - drop.time >= DROP_AGE_MS_MIN && is_in_same_registration(image, follower, *drop)
        })
    }

    /// Whether this broker has lately been fenced without an orderly stop.
    pub(super) fn has_failed_lately(&self, broker: BrokerId, now: Millis) -> bool {
        let last_failure = self.failure_times.get(&broker).and_then(VecDeque::back);
        last_failure.is_some_and(|time| now - *time <= RECENT_MS)
    }

    /// The brokers that have failed again and again.
    pub(super) fn flapping_brokers(&self, now: Millis) -> Vec<BrokerId> {
        let is_flapping = |times: &VecDeque<Millis>| {
            times.iter().filter(|time| now - **time <= RECENT_MS).count() >= FLAPPING_FAILURES_MIN
        };
        let brokers = self.failure_times.iter().filter(|(_, times)| is_flapping(times));
        brokers.map(|(broker, _)| *broker).collect()
    }

    /// The partitions of [`Self::unclean_elections_problem`].
    pub fn uncleanly_elected_partitions(&self, now: Millis) -> PartitionIds {
        let is_recent = now - self.last_unclean_time <= RECENT_MS;
        if is_recent { self.unclean_partition_ids.clone() } else { PartitionIds::default() }
    }

    /// The problem of the recent unclean elections.
    pub(super) fn unclean_elections_problem(&self, now: Millis) -> Option<Diagnosis> {
        let remaining_ms = RECENT_MS - (now - self.last_unclean_time);
        if remaining_ms < 0 {
            return None;
        }
        let fact = format!(
            "After a power loss, even equal logs can lack the newest records. This warning ends in {}.",
            time_left_text(remaining_ms.min(RECENT_MS))
        );
        Some(self.unclean_partitions.to_problem(ProblemKind::UncleanElections)?.state([fact]))
    }
}

fn is_unclean_election(change: &PartitionChangeRecord) -> bool {
    change.leader >= 0 && change.leader_recovery_state == 1
}

/// Whether the broker is active, and its registration has not changed since this record.
fn is_in_same_registration(image: &Image, broker: BrokerId, record: Stamp) -> bool {
    image.broker(broker).is_some_and(|it| it.is_active() && it.stamp.offset < record.offset)
}
