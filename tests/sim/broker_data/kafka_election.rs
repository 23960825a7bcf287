//! The leader that Apache Kafka's controller elects for a partition that has lost its leader
//! (`PartitionChangeBuilder.electAnyLeader`, 4.3.1). It uses none of YAKt's rules, and keeps the ELR and the last leader itself.

use yakt_core::base::ids::{BrokerId, directory};
use yakt_core::image::{Image, Partition, PartitionView};

/// A leader, and the rule by which Kafka elects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KafkaChoice {
    pub(super) broker: BrokerId,
    pub(super) rule: KafkaRule,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KafkaRule {
    /// Without ELR, the last leader stays in the ISR whatever happens to its log.
    Isr,
    Elr,
    LastKnownLeader,
    Unclean,
}

/// What Kafka stores of a partition beside its leader and its ISR (`PartitionChangeBuilder.maybePopulateTargetElr`, 4.3.1).
#[derive(Clone, Debug, Default)]
pub(super) struct KafkaState {
    pub(super) elr: Vec<BrokerId>,
    pub(super) last_leader: Option<BrokerId>,
    /// The replicas whose directories have changed since they were last in sync or followed a leader from outside the ELR.
    pub(super) new_directories: Vec<BrokerId>,
}

impl KafkaState {
    /// Follows the leader, the ISR and the replicas of a partition with ELR.
    pub(super) fn follow(&mut self, old: &Partition, new: &Partition, min_isr: usize) {
        self.elr.extend(&old.isr);
        let is_unclean = new.leader.is_some_and(|id| !self.elr.contains(&id));
        let is_needed = new.isr.len() < min_isr.min(old.replicas.len()) && !is_unclean;
        self.elr.retain(|id| is_needed && new.replicas.contains(id) && !new.isr.contains(id));
        self.last_leader = (old.leader.or(self.last_leader))
            .filter(|id| new.leader.is_none() && new.replicas.contains(id));
    }

    /// The partition as Kafka's controller has it.
    pub(super) fn partition(&self, view: PartitionView<'_>) -> Partition {
        let (elr, last_known_elr) = (self.elr.clone(), Vec::from_iter(self.last_leader));
        Partition { elr, last_known_elr, ..view.to_owned() }
    }
}

/// `None` if the partition stays offline. If it still has a leader, that one is being removed from the ISR.
pub(super) fn kafka_choice(
    image: &Image,
    partition: &Partition,
    allows_unclean: bool,
) -> Option<KafkaChoice> {
    let is_leaving = |id: &BrokerId| partition.leader == Some(*id);
    let first_of = |members: &[BrokerId], rule| {
        let mut replicas = partition.replicas.iter().filter(|id| members.contains(id));
        let broker =
            *replicas.find(|id| !is_leaving(id) && is_acceptable(image, partition, **id))?;
        Some(KafkaChoice { broker, rule })
    };
    let clean_choice = if !partition.isr.iter().all(is_leaving) {
        first_of(&partition.isr, KafkaRule::Isr)
    } else if !partition.elr.is_empty() {
        first_of(&partition.elr, KafkaRule::Elr)
    } else {
        first_of(&partition.last_known_elr, KafkaRule::LastKnownLeader)
    };
    clean_choice
        .or_else(|| first_of(&partition.replicas, KafkaRule::Unclean).filter(|_| allows_unclean))
}

/// Whether the broker is active, and the directory of its replica online. Kafka stores the id of a new directory where YAKt
/// stores its mark.
pub(super) fn is_acceptable(image: &Image, partition: &Partition, id: BrokerId) -> bool {
    let Some((broker, directory)) = image.broker(id).zip(partition.directory(id)) else {
        return false;
    };
    let is_online = broker.log_dirs.contains(&directory)
        || [directory::UNASSIGNED, directory::MIGRATING, directory::REPLACED].contains(&directory);
    is_online && !broker.fenced && !broker.in_controlled_shutdown
}
