//! Which brokers can register while diverged brokers are known (`feed/diverged_brokers.rs`).
//!
//! If leadership of a partition goes to a broker with fewer records, the other replicas lose theirs. So until an
//! operator has decided about the diverged brokers, a broker can register only if it has followed this log beyond the
//! point of divergence. There is one exception: if more unfenced brokers follow this log than diverge from it, the
//! diverged ones come from another cluster or an old disk. They are refused, and all others can register.

use crate::base::ids::{BrokerId, DivergedBroker, Offset, ReplicaState, Uuid};
use crate::image::Image;

/// The log positions of brokers in this term.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerLogPositions {
    /// Brokers whose logs have diverged from this one.
    pub diverged: Vec<DivergedBroker>,
    /// Brokers whose logs agree with this one, with their end offsets.
    pub agreeing: Vec<(BrokerId, Offset)>,
    /// All observers of the log, if a request needs them.
    pub followers: Vec<ReplicaState>,
}

impl BrokerLogPositions {
    /// The diverged broker because of which a broker with these log directories cannot register now.
    pub(crate) fn registration_blocker(
        &self,
        image: &Image,
        broker: BrokerId,
        log_dirs: &[Uuid],
    ) -> Option<&DivergedBroker> {
        let is_same_broker = |candidate_broker: &&DivergedBroker| {
            candidate_broker.broker == broker && log_dirs.contains(&candidate_broker.directory_id)
        };
        self.diverged.iter().find(is_same_broker).or_else(|| {
            let diverged_broker = self.unresolved_divergence(image)?;
            let mut agreeing_brokers = self.agreeing.iter();
            let follows = agreeing_brokers
                .any(|(id, end)| *id == broker && *end > diverged_broker.divergence_offset);
            (!follows).then_some(diverged_broker)
        })
    }

    /// The diverged broker that blocks registrations. `None` also if more unfenced brokers follow this log
    /// than diverge from it.
    pub(crate) fn unresolved_divergence(&self, image: &Image) -> Option<&DivergedBroker> {
        let is_unfenced = |id: BrokerId| image.broker(id).is_some_and(|broker| !broker.fenced);
        let unfenced_count = self.agreeing.iter().filter(|(id, _)| is_unfenced(*id)).count();
        let latest_divergence =
            self.diverged.iter().max_by_key(|candidate_broker| candidate_broker.divergence_offset);
        latest_divergence.filter(|_| unfenced_count <= self.diverged.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    fn diverged_broker(broker: i32, divergence_offset: Offset) -> DivergedBroker {
        let (broker, directory_id) = (BrokerId(broker), Uuid::from_u128(broker as u128));
        DivergedBroker { broker, directory_id, end_offset: 900, last_epoch: 7, divergence_offset }
    }

    #[test]
    fn registration_requires_fetching_past_divergence() {
        let fixture = TestCluster::new().with_brokers(2).clear_records();
        let blocker = |positions: &BrokerLogPositions, broker: i32| {
            let blocker = positions.registration_blocker(
                &fixture.image,
                BrokerId(broker),
                &[Uuid::from_u128(broker as u128)],
            );
            blocker.map(|blocking_broker| blocking_broker.broker.0)
        };
        let empty_positions = BrokerLogPositions::default();
        assert_eq!(blocker(&empty_positions, 3), None);
        let agreeing_brokers = vec![(BrokerId(1), 40), (BrokerId(4), 30), (BrokerId(5), 31)];
        let positions = BrokerLogPositions {
            diverged: vec![diverged_broker(3, 30)],
            agreeing: agreeing_brokers,
            ..BrokerLogPositions::default()
        };
        assert_eq!(blocker(&positions, 3), Some(3));
        assert_eq!(blocker(&positions, 6), Some(3), "an empty one");
        assert_eq!(blocker(&positions, 4), Some(3), "one that is older than the parting");
        assert_eq!(blocker(&positions, 5), None);
        assert_eq!(blocker(&positions, 1), None);
    }

    #[test]
    fn diverged_minority_does_not_block_registrations() {
        let fixture = TestCluster::new().with_brokers(2).clear_records();
        let agreeing_brokers = vec![(BrokerId(1), 40), (BrokerId(2), 40), (BrokerId(7), 40)];
        let positions = |strays: &[i32]| BrokerLogPositions {
            diverged: strays.iter().map(|id| diverged_broker(*id, 0)).collect(),
            agreeing: agreeing_brokers.clone(),
            ..BrokerLogPositions::default()
        };
        let is_unresolved =
            |strays: &[i32]| positions(strays).unresolved_divergence(&fixture.image).is_some();
        assert_eq!([&[][..], &[8], &[8, 9]].map(is_unresolved), [false, false, true]);
        let stray = positions(&[8]);
        let log_dirs = [Uuid::from_u128(8)];
        assert!(stray.registration_blocker(&fixture.image, BrokerId(8), &log_dirs).is_some());
        assert!(
            stray.registration_blocker(&fixture.image, BrokerId(8), &[]).is_none(),
            "the same id with a new disk"
        );
    }
}
