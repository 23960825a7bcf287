//! What the stop of brokers would do to the existing topics, so that `yakt restore` names the broker that is missed least.

use std::collections::{BTreeMap, BTreeSet};

use yakt_core::base::ids::BrokerId;
use yakt_core::image::Image;
use yakt_core::rules::configs::broker_values::BrokerValues;
use yakt_core::rules::maintenance::min_isr_lookup::MinIsrLookup;

/// The partitions that a stop affects. Fewer offline ones are better, whatever the other number is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AffectedCounts {
    pub(crate) offline: usize,
    pub(crate) under_min_isr: usize,
}

/// An ISR and `min.insync.replicas`.
type IsrGroup = (Vec<BrokerId>, usize);

/// The partitions that have a leader, as far as a stop depends on them.
#[derive(Clone, Debug, Default)]
pub(super) struct StopEffects {
    /// The number of partitions in each group, under each member of its ISR.
    groups: BTreeMap<BrokerId, BTreeMap<IsrGroup, usize>>,
    /// The effect of each broker alone, which every deleted topic asks for.
    of_single_brokers: BTreeMap<BrokerId, AffectedCounts>,
}

impl StopEffects {
    /// Reads all partitions.
    pub(super) fn of(image: &Image) -> Self {
        let min_isrs = MinIsrLookup::new(&BrokerValues::without_files(image));
        let mut groups = BTreeMap::<_, usize>::new();
        for partition in image.partitions().filter(|partition| partition.leader().is_some()) {
            let min_isr = min_isrs.get(partition.topic(), &partition.replicas()).known;
            let mut isr = partition.isr().to_vec();
            isr.sort_unstable();
            *groups.entry((isr, min_isr.min(partition.replica_count()))).or_default() += 1;
        }
        let mut effects = Self::default();
        for (group, count) in groups {
            for member in &group.0 {
                effects.groups.entry(*member).or_default().insert(group.clone(), count);
            }
        }
        let brokers = effects.groups.keys();
        effects.of_single_brokers = brokers.map(|id| (*id, effects.count(&[*id].into()))).collect();
        effects
    }

    /// The partitions that suffer if these brokers are stopped together.
    pub(super) fn of_stopping(&self, brokers: &BTreeSet<BrokerId>) -> AffectedCounts {
        match brokers.first() {
            Some(broker) if brokers.len() == 1 => {
                self.of_single_brokers.get(broker).copied().unwrap_or_default()
            }
            _ => self.count(brokers),
        }
    }

    fn count(&self, brokers: &BTreeSet<BrokerId>) -> AffectedCounts {
        let mut counts = AffectedCounts::default();
        for broker in brokers {
            for ((isr, min_isr), count) in self.groups.get(broker).into_iter().flatten() {
                // Each group is counted for the first of its members that stops.
                if isr.iter().find(|id| brokers.contains(*id)) != Some(broker) {
                    continue;
                }
                match isr.iter().filter(|id| !brokers.contains(*id)).count() {
                    0 => counts.offline += count,
                    remaining if remaining < *min_isr => counts.under_min_isr += count,
                    _ => {}
                }
            }
        }
        counts
    }
}
