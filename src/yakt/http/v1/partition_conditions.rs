//! What can need attention in a partition, in the terms of `kafka-topics.sh --describe` (`TopicCommand`, 4.3.1).

use std::cell::LazyCell;
use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use serde::{Deserialize, Serialize};

use crate::client::broker_files::BrokerFiles;
use crate::http::NodeContext;
use crate::http::history::state_at::RequestedState;
use yakt_core::base::ids::BrokerId;
use yakt_core::health::PartitionIds;
use yakt_core::image::{Image, PartitionView};
use yakt_core::rules::configs::MIN_INSYNC_REPLICAS;
use yakt_core::rules::configs::broker_values::BrokerValues;
use yakt_core::rules::maintenance::min_isr_lookup::{MinIsrLookup, PartitionMinIsr};

/// One of the conditions of a partition. They do not exclude each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartitionCondition {
    /// It has no leader.
    Offline,
    /// It has a leader, but fewer in-sync replicas than min.insync.replicas: writes with acks=all fail.
    UnderMinIsr,
    /// Replicas are out of sync; those that a reassignment adds do not count.
    UnderReplicated,
    /// A reassignment is in progress.
    Reassigning,
    /// All its replicas are in one rack, although the cluster has several.
    OneRack,
    /// It has no more in-sync replicas than min.insync.replicas: one more failure stops writes with acks=all.
    AtMinIsr,
    /// Its leader is not the preferred one.
    NotPreferred,
    /// Its leader is recovering from an unclean election, or the health still reports that election: records may be lost.
    UncleanElection,
    /// It has no more replicas than min.insync.replicas, whichever of them are in sync: the failure of any replica stops
    /// writes with acks=all. Replicas that a reassignment adds do not count.
    NoSpareReplica,
    /// Its leader has not reported min.insync.replicas, so it may also be in the conditions that depend on that.
    UnknownMinIsr,
}

/// All conditions with their names, the worst first.
const TABLE: [(PartitionCondition, &str); 10] = [
    (PartitionCondition::Offline, "offline"),
    (PartitionCondition::UnderMinIsr, "under_min_isr"),
    (PartitionCondition::UnderReplicated, "under_replicated"),
    (PartitionCondition::Reassigning, "reassigning"),
    (PartitionCondition::OneRack, "one_rack"),
    (PartitionCondition::AtMinIsr, "at_min_isr"),
    (PartitionCondition::NotPreferred, "not_preferred"),
    (PartitionCondition::UncleanElection, "unclean_election"),
    (PartitionCondition::NoSpareReplica, "no_spare_replica"),
    (PartitionCondition::UnknownMinIsr, "unknown_min_isr"),
];

/// The names of all conditions.
pub(crate) const NAMES: [&str; TABLE.len()] = {
    let mut names = [""; TABLE.len()];
    let mut index = 0;
    while index < names.len() {
        names[index] = TABLE[index].1;
        index += 1;
    }
    names
};

impl PartitionCondition {
    /// The condition with this name.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        TABLE
            .iter()
            .find(|(_, condition_name)| *condition_name == name)
            .map(|(condition, _)| *condition)
    }

    /// Whether a search for this condition finds the partition: it is in the condition, or its unknown minimum leaves that open.
    #[inline]
    pub(crate) fn finds(
        self,
        partition: PartitionView<'_>,
        context: &ConditionContext<'_>,
    ) -> bool {
        let min_isr = LazyCell::new(|| context.min_isrs.of_partition(partition));
        let can_hold = || match self {
            Self::UnderMinIsr => partition.isr_count() < partition.replica_count(),
            Self::AtMinIsr => partition.isr_count() >= min_isr.at_least,
            Self::NoSpareReplica => true,
            _ => false,
        };
        self.holds(partition, || *min_isr, context)
            || can_hold() && min_isr.unknown_leader.is_some()
    }

    #[inline]
    fn holds(
        self,
        partition: PartitionView<'_>,
        min_isr: impl Fn() -> PartitionMinIsr,
        context: &ConditionContext<'_>,
    ) -> bool {
        match self {
            Self::Offline => partition.leader().is_none(),
            Self::UnderMinIsr => {
                partition.isr_count() < min_isr().at_least && partition.leader().is_some()
            }
            Self::UnderReplicated => partition.is_under_replicated(),
            Self::Reassigning => partition.is_reassigning(),
            Self::OneRack => context.racks.is_single_rack(partition),
            Self::AtMinIsr => {
                let min_isr = min_isr();
                partition.isr_count() == min_isr.at_least && min_isr.unknown_leader.is_none()
            }
            Self::NotPreferred => partition.leader() != partition.preferred_leader(),
            Self::UncleanElection => {
                let elected = &context.uncleanly_elected;
                partition.recovering()
                    || elected.count() > 0
                        && elected.contains(partition.topic_id(), partition.index())
            }
            Self::NoSpareReplica => {
                partition.replica_count() <= min_isr().at_least + partition.adding().len()
            }
            Self::UnknownMinIsr => min_isr().unknown_leader.is_some(),
        }
    }

    /// The number of partitions in this condition, if the image has it without a look at all of them.
    pub(crate) fn count_from_counters(self, image: &Image) -> Option<usize> {
        let counts = image.counts();
        match self {
            Self::Offline => Some(counts.leaderless),
            Self::UnderReplicated => Some(counts.under_replicated),
            Self::NotPreferred => Some(counts.not_preferred),
            Self::Reassigning => Some(image.reassigning().count()),
            Self::UnderMinIsr if are_all_replicas_in_sync(image) => Some(0),
            _ => None,
        }
    }

    /// Whether the counters of the image rule out that any partition is in this condition.
    pub(crate) fn is_ruled_out_by_counters(self, image: &Image) -> bool {
        self.count_from_counters(image) == Some(0)
    }
}

/// Whether no replica is out of sync, and no reassignment is in progress.
pub(crate) fn are_all_replicas_in_sync(image: &Image) -> bool {
    image.counts().under_replicated == 0 && image.reassigning().next().is_none()
}

/// The conditions of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionConditions(u16);

impl PartitionConditions {
    pub(crate) fn new(partition: PartitionView<'_>, context: &ConditionContext<'_>) -> Self {
        let min_isr = context.min_isrs.of_partition(partition);
        let has_condition =
            |condition: PartitionCondition| condition.holds(partition, || min_isr, context);
        let bits = TABLE.iter().enumerate();
        Self(bits.fold(0, |mask, (bit, (condition, _))| {
            mask | u16::from(has_condition(*condition)) << bit
        }))
    }

    /// Their names, the worst first.
    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        self.indexes().map(|index| TABLE[index].1)
    }

    fn indexes(self) -> impl Iterator<Item = usize> {
        (0..TABLE.len()).filter(move |bit| self.0 & 1 << bit != 0)
    }
}

/// How many partitions are in each condition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ConditionCounts([usize; TABLE.len()]);

impl ConditionCounts {
    /// Counts one more partition.
    pub(crate) fn add(&mut self, conditions: PartitionConditions) {
        conditions.indexes().for_each(|index| self.0[index] += 1);
    }

    /// Those that are not zero, by name.
    pub(crate) fn counts_by_name(&self) -> BTreeMap<&'static str, usize> {
        let named_counts = NAMES.into_iter().zip(self.0);
        named_counts.filter(|(_, count)| *count > 0).collect()
    }
}

/// What conditions depend on besides a partition.
pub(crate) struct ConditionContext<'a> {
    min_isrs: MinIsrLookup<'a>,
    racks: BrokerRacks,
    uncleanly_elected: PartitionIds,
}

impl<'a> ConditionContext<'a> {
    /// `files` are those that the request has waited for. `values` may not have them yet.
    pub(crate) fn new(
        values: &BrokerValues<'a>,
        files: &BrokerFiles,
        uncleanly_elected: PartitionIds,
    ) -> Self {
        let value_in_file =
            |id| files.get(&id)?.as_ref().ok()?.topic_defaults().remove(MIN_INSYNC_REPLICAS);
        Self {
            min_isrs: MinIsrLookup::new(values).with_reported(value_in_file),
            racks: BrokerRacks::from_image(values.image),
            uncleanly_elected,
        }
    }
}

/// The partitions whose unclean elections the health reports. It is known only for the present.
pub(crate) fn uncleanly_elected(context: &NodeContext, state: &RequestedState) -> PartitionIds {
    match state.past_state() {
        Some(_) => PartitionIds::default(),
        None => context.health.uncleanly_elected_partitions(),
    }
}

/// A number for the rack of each broker, if there are several racks.
struct BrokerRacks(FxHashMap<BrokerId, usize>);

impl BrokerRacks {
    fn from_image(image: &Image) -> Self {
        let mut numbers = BTreeMap::new();
        let racks = image.brokers().filter_map(|broker| {
            let next_number = numbers.len();
            Some((broker.id, *numbers.entry(broker.rack.as_deref()?).or_insert(next_number)))
        });
        let racks = racks.collect();
        Self(if numbers.len() > 1 { racks } else { FxHashMap::default() })
    }

    fn is_single_rack(&self, partition: PartitionView<'_>) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let [first_replica, other_replicas @ ..] = &*partition.replicas() else { return false };
        let first_rack = self.0.get(first_replica);
        first_rack.is_some()
            && !other_replicas.is_empty()
            && other_replicas.iter().all(|broker| self.0.get(broker) == first_rack)
    }
}
