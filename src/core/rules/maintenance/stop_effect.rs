//! What the stop of brokers does to one partition: now, and when its reassignment completes.

use super::broker_reliability::{BrokerDoubt, BrokerDoubts};
use super::leader_transfer::has_online_directory;
use super::min_isr_lookup::MinIsrLookup;
use super::stop_check::StopEffect;
use crate::base::ids::BrokerId;
use crate::image::PartitionView;
use crate::rules::topics::reassignment::target_replicas;

/// The brokers that count as stopped. Each list is sorted.
pub(super) struct StoppedBrokers<'a> {
    /// Those that the request wants to stop.
    pub(super) requested: &'a [BrokerId],
    /// Those that another operation may stop.
    pub(super) demoted: &'a [BrokerId],
    /// Those that cannot be counted on.
    pub(super) unreliable: &'a [BrokerId],
    /// The causes for that, as far as they are known.
    pub(super) doubts: &'a BrokerDoubts,
    /// The topics whose outage the request accepts.
    pub(super) accepted_topics: &'a [&'a str],
}

/// What a stop does to a partition that it affects.
pub(super) enum PartitionOutcome {
    /// Members of the ELR take over, and are enough for the minimum.
    ElrTakesOver,
    Shortfall(ReplicaShortfall),
}

impl PartitionOutcome {
    fn is_blocking(&self) -> bool {
        matches!(self, Self::Shortfall(shortfall) if shortfall.is_blocking)
    }
}

/// A partition that lacks replicas in sync after a stop if a minimum that is unknown is high enough.
pub(super) struct PossibleShortfall {
    /// A broker that has not reported its file.
    pub(super) unknown_broker: BrokerId,
    /// As in [`ReplicaShortfall`].
    pub(super) is_blocking: bool,
}

/// `min.insync.replicas` of a partition if it has replicas on these brokers.
type MinIsrOn<'a> = dyn Fn(&[BrokerId]) -> usize + 'a;

/// A partition that lacks replicas in sync after a stop.
pub(super) struct ReplicaShortfall {
    pub(super) effect: StopEffect,
    /// Whether it is worse than the stop of one broker while all others are healthy.
    pub(super) is_blocking: bool,
    /// Whether it happens only when the reassignment completes.
    pub(super) is_after_reassignment: bool,
    /// Whether the partition has no running leader even without the stop, and its election can need a stopped replica.
    pub(super) is_before_election: bool,
    /// The replicas that would be in sync without the stop.
    pub(super) isr: Vec<BrokerId>,
    pub(super) isr_after: Vec<BrokerId>,
    pub(super) min_isr: usize,
}

impl StoppedBrokers<'_> {
    /// The effect on a partition that has a replica on a requested broker.
    pub(super) fn effect_on(
        &self,
        partition: PartitionView<'_>,
        min_isrs: &MinIsrLookup<'_>,
    ) -> Option<PartitionOutcome> {
        let topic = partition.topic();
        self.effect_with_minimum(partition, &|brokers| min_isrs.get(topic, brokers).known)
    }

    /// Whether a minimum that is unknown can make the effect worse than `known_outcome`. Only the brokers that remain count,
    /// because one of them leads after the stop.
    pub(super) fn possible_effect_on(
        &self,
        partition: PartitionView<'_>,
        min_isrs: &MinIsrLookup<'_>,
        known_outcome: Option<&PartitionOutcome>,
    ) -> Option<PossibleShortfall> {
        let mut remaining_replicas = partition.replicas().to_vec();
        remaining_replicas.retain(|id| self.remains(*id));
        let unknown_broker = min_isrs.get(partition.topic(), &remaining_replicas).unknown_broker?;
        let worst_outcome = self.effect_with_minimum(partition, &|_| usize::MAX)?;
        let is_blocking = worst_outcome.is_blocking();
        let is_worse = known_outcome.is_none_or(|known| is_blocking && !known.is_blocking());
        is_worse.then_some(PossibleShortfall { unknown_broker, is_blocking })
    }

    fn effect_with_minimum(
        &self,
        partition: PartitionView<'_>,
        min_isr_on: &MinIsrOn<'_>,
    ) -> Option<PartitionOutcome> {
        self.effect_under_leader(partition, min_isr_on).or_else(|| {
            self.effect_on_election(partition, min_isr_on).map(PartitionOutcome::Shortfall)
        })
    }

    /// The election of a partition without a leader can need any replica that runs: as the leader, or for the comparison of
    /// the logs. A partition whose whole ISR cannot be counted on is about to have no leader. A partition with one replica
    /// is offline during every stop of its broker.
    fn effect_on_election(
        &self,
        partition: PartitionView<'_>,
        min_isr_on: &MinIsrOn<'_>,
    ) -> Option<ReplicaShortfall> {
        let (replicas, isr) = (partition.replicas(), partition.isr());
        let has_leader = partition.leader().is_some() && isr.iter().any(|id| self.is_reliable(*id));
        let is_needed =
            |id: &BrokerId| self.is_requested(*id) && self.has_running_replica(partition, *id);
        if has_leader || replicas.len() == 1 || !replicas.iter().any(is_needed) {
            return None;
        }
        let min_isr = min_isr_on(&replicas).min(replicas.len());
        Some(ReplicaShortfall {
            is_blocking: true,
            is_before_election: true,
            ..ReplicaShortfall::new(isr.to_vec(), Vec::new(), replicas.len(), min_isr)
        })
    }

    /// Whether this replica can take part in an election, now or when its broker has started. A broker that is silent or whose
    /// metadata stands still needs the restart, and so does a failed directory.
    fn has_running_replica(&self, partition: PartitionView<'_>, id: BrokerId) -> bool {
        let image = partition.image();
        match self.doubts.get(&id) {
            // It has not reported the directories of its replicas yet.
            Some(BrokerDoubt::Starting) => true,
            Some(BrokerDoubt::Inactive | BrokerDoubt::Silent | BrokerDoubt::MetadataStalled) => {
                false
            }
            Some(BrokerDoubt::NoReportYet) | None => {
                image.broker(id).is_some_and(|broker| broker.is_active())
                    && (has_online_directory(image, partition, id)
                        || partition.has_replaced_directory(id))
            }
        }
    }

    /// The worse of the effects now and after the reassignment.
    fn effect_under_leader(
        &self,
        partition: PartitionView<'_>,
        min_isr_on: &MinIsrOn<'_>,
    ) -> Option<PartitionOutcome> {
        partition.leader()?;
        let outcome = self.current_effect(partition, min_isr_on);
        if !partition.is_reassigning()
            || outcome.as_ref().is_some_and(PartitionOutcome::is_blocking)
        {
            return outcome;
        }
        match self.effect_after_reassignment(partition, min_isr_on).map(PartitionOutcome::Shortfall)
        {
            Some(later_outcome) if later_outcome.is_blocking() => Some(later_outcome),
            later_outcome => outcome.or(later_outcome),
        }
    }

    pub(super) fn is_requested(&self, id: BrokerId) -> bool {
        self.requested.binary_search(&id).is_ok()
    }

    pub(super) fn accepts_outage_of(&self, partition: PartitionView<'_>) -> bool {
        self.accepted_topics.binary_search(&partition.topic_name()).is_ok()
    }

    /// Whether the request accepts this shortfall. An accepted outage is no accepted loss: if the last replica in sync stops
    /// while another one is behind, that one can be elected, and the records that it lacks are lost.
    fn accepts(
        &self,
        partition: PartitionView<'_>,
        shortfall: &ReplicaShortfall,
        replicas: &[BrokerId],
    ) -> bool {
        let stops_in_sync = |id: &BrokerId| shortfall.isr.contains(id) && self.may_be_stopped(*id);
        self.accepts_outage_of(partition)
            && (!shortfall.isr_after.is_empty() || replicas.iter().all(stops_in_sync))
    }

    fn may_be_stopped(&self, id: BrokerId) -> bool {
        self.is_requested(id) || self.demoted.binary_search(&id).is_ok()
    }

    fn is_reliable(&self, id: BrokerId) -> bool {
        self.unreliable.binary_search(&id).is_err()
    }

    fn remains(&self, id: BrokerId) -> bool {
        !self.may_be_stopped(id) && self.is_reliable(id)
    }

    fn current_effect(
        &self,
        partition: PartitionView<'_>,
        min_isr_on: &MinIsrOn<'_>,
    ) -> Option<PartitionOutcome> {
        let (image, replicas, isr) = (partition.image(), partition.replicas(), partition.isr());
        // `Partition.effectiveMinIsr`, 4.3.1.
        let min_isr = min_isr_on(&replicas).min(replicas.len());
        if isr.iter().filter(|id| self.remains(**id)).count() >= min_isr {
            return None;
        }
        let can_fetch = |id: BrokerId| {
            self.is_reliable(id)
                && image.broker(id).is_some_and(|broker| broker.is_active())
                && has_online_directory(image, partition, id)
        };
        // A partition below its minimum also needs the replicas that are catching up.
        let is_needed = |id: BrokerId| isr.contains(&id) || isr.len() < min_isr && can_fetch(id);
        if !replicas.iter().any(|id| self.is_requested(*id) && is_needed(*id)) {
            return None;
        }
        let isr_after = isr.iter().copied().filter(|id| self.remains(*id)).collect();
        let mut shortfall = ReplicaShortfall::new(isr.to_vec(), isr_after, replicas.len(), min_isr);
        if self.accepts(partition, &shortfall, &replicas) {
            return None;
        }
        if shortfall.effect == StopEffect::Offline {
            let elr = partition.elr();
            match elr.iter().filter(|id| self.remains(**id) && can_fetch(**id)).count() {
                0 => {}
                count if count >= min_isr => return Some(PartitionOutcome::ElrTakesOver),
                _ => shortfall.effect = StopEffect::UnderMinIsr,
            }
        }
        Some(PartitionOutcome::Shortfall(shortfall))
    }

    /// The reassignment can complete between the answer and the stop.
    fn effect_after_reassignment(
        &self,
        partition: PartitionView<'_>,
        min_isr_on: &MinIsrOn<'_>,
    ) -> Option<ReplicaShortfall> {
        let target = target_replicas(partition);
        let min_isr = min_isr_on(&target).min(target.len());
        // These replicas are in sync then (`reassignment::complete`).
        let is_reduced = partition.adding().len() < partition.removing().len();
        let mut isr = target.clone();
        isr.retain(|id| is_reduced || partition.is_in_sync(*id) || partition.adding().contains(id));
        // A broker that is down now runs by the time that it joins the ISR.
        let mut isr_after = isr.clone();
        isr_after.retain(|id| {
            !self.may_be_stopped(*id) && (self.is_reliable(*id) || !partition.is_in_sync(*id))
        });
        let is_affected = isr_after.len() < min_isr && isr.iter().any(|id| self.is_requested(*id));
        let shortfall = ReplicaShortfall {
            is_after_reassignment: true,
            ..ReplicaShortfall::new(isr, isr_after, target.len(), min_isr)
        };
        (is_affected && !self.accepts(partition, &shortfall, &target)).then_some(shortfall)
    }
}

impl ReplicaShortfall {
    fn new(
        isr: Vec<BrokerId>,
        isr_after: Vec<BrokerId>,
        replica_count: usize,
        min_isr: usize,
    ) -> Self {
        Self {
            effect: if isr_after.is_empty() {
                StopEffect::Offline
            } else {
                StopEffect::UnderMinIsr
            },
            is_blocking: isr_after.len() + 1 < replica_count,
            is_after_reassignment: false,
            is_before_election: false,
            isr,
            isr_after,
            min_isr,
        }
    }
}
