//! What the stop of brokers would do to the existing topics, so that `yakt restore` names the broker that is missed least.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::BrokerId;
use crate::image::Image;
use crate::rules::configs::broker_values::BrokerValues;

/// The partitions that a stop affects. Fewer offline ones are better, whatever the other number is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AffectedCounts {
    pub(crate) offline: usize,
    pub(crate) under_min_isr: usize,
}

/// The number of partitions for each ISR and `min.insync.replicas`, under each member of the ISR.
#[derive(Clone, Debug, Default)]
pub(super) struct StopEffects(BTreeMap<BrokerId, BTreeMap<(Vec<BrokerId>, usize), usize>>);

impl StopEffects {
    /// Reads all partitions.
    pub(super) fn of(image: &Image) -> Self {
        let values = BrokerValues::without_file(image);
        let mut groups = BTreeMap::<_, usize>::new();
        for partition in image.partitions().filter(|partition| partition.leader().is_some()) {
            let min_isr = values.min_isr(partition.topic_name(), &partition.replicas());
            let mut isr = partition.isr().to_vec();
            isr.sort_unstable();
            *groups.entry((isr, min_isr.min(partition.replica_count()))).or_default() += 1;
        }
        let mut effects = Self::default();
        for (group, count) in groups {
            for member in &group.0 {
                effects.0.entry(*member).or_default().insert(group.clone(), count);
            }
        }
        effects
    }

    /// The partitions that suffer if these brokers are stopped together.
    pub(super) fn of_stopping(&self, brokers: &BTreeSet<BrokerId>) -> AffectedCounts {
        let mut counts = AffectedCounts::default();
        for broker in brokers {
            for ((isr, min_isr), count) in self.0.get(broker).into_iter().flatten() {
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
