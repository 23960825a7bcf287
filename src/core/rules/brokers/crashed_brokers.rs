//! Fences a broker whose process has ended, before its session is over. Kafka has no such rule.
//!
//! Kafka fences brokers in the order of their last heartbeats. So the replica that fails last stays in the ISR or is
//! the last known leader, and the others truncate their logs to its log. An early fence must not change that order: a
//! host that has lost power before the crash closes no connection, and its broker is still in the ISR.
//!
//! So the controller writes a record after the crash, and fences the broker only when every other unfenced broker has
//! received that record. The record ends the Fetch that each broker has waiting, and the next Fetch shows that it has
//! arrived. No clock is involved. If a broker stays silent, sessions expire as in Kafka.
//!
//! All brokers count, also those that share no ISR with the crashed one. This needs no search through its partitions,
//! and stays true if an ISR grows while the fence takes several batches.

use super::broker_changes;
use crate::image::{BrokerRegistration, Image};
use crate::rules::{BrokerChangePlan, Decision, DecisionContext, LeaderSoftState};

/// The unfenced broker that crashed first among those that can be fenced now.
pub fn next_broker_to_fence<'a>(
    image: &'a Image,
    soft_state: &LeaderSoftState,
) -> Option<&'a BrokerRegistration> {
    let crashes = soft_state.crash_offsets().iter().filter_map(|(id, offset)| {
        let broker = image.broker(*id).filter(|broker| !broker.fenced)?;
        (!soft_state.is_busy(*id)).then_some((broker, *offset))
    });
    // A broker that has not received the records after the first crash has not received later ones either.
    let (crashed_broker, offset) = crashes.min_by_key(|(_, offset)| *offset)?;
    let after_crash = offset..image.end_offset();
    // A broker that was registered over HTTP is never fenced, so it has no place in the order.
    let mut other_brokers = image.brokers().filter(|other_broker| {
        other_broker.id != crashed_broker.id
            && !other_broker.fenced
            && !image.is_sessionless(other_broker.id)
    });
    other_brokers
        .all(|other_broker| soft_state.has_received(other_broker.id, &after_crash))
        .then_some(crashed_broker)
}

/// Fences the broker of [`next_broker_to_fence`]. Its session remains, and keeps out a process with other directories.
pub fn fence(ctx: &DecisionContext<'_>) -> Option<Decision<()>> {
    let plan = BrokerChangePlan::fence(next_broker_to_fence(ctx.image, ctx.soft_state)?);
    Some(broker_changes::add_plan(Decision::answer(()), ctx, plan))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{BrokerId, Offset};
    use crate::records::NoOpRecord;
    use crate::rules::BrokerFetch;
    use crate::rules::test_cluster::TestCluster;

    /// Notes a crash, writes a record, and returns the offset of that record.
    fn crash_broker(cluster: &mut TestCluster, id: i32) -> Offset {
        let offset = cluster.image.end_offset();
        cluster.soft_state.set_crash_offset(BrokerId(id), offset);
        let stamp = crate::base::ids::Stamp { offset, time: 0 };
        cluster.image.apply(&NoOpRecord {}.into(), stamp).unwrap();
        offset
    }

    fn record_fetch(cluster: &mut TestCluster, id: i32, offset: Offset) {
        let epoch = cluster.image.broker(BrokerId(id)).unwrap().epoch;
        cluster.soft_state.note_fetch(&BrokerFetch { broker: BrokerId(id), epoch, offset });
    }

    fn next_fenced_id(cluster: &TestCluster) -> Option<i32> {
        next_broker_to_fence(&cluster.image, &cluster.soft_state).map(|broker| broker.id.0)
    }

    #[test]
    fn every_unfenced_broker_must_receive_a_record_after_the_crash() {
        let mut cluster =
            TestCluster::new().with_brokers(4).with_fenced_brokers(&[4]).clear_records();
        let offset = crash_broker(&mut cluster, 1);
        record_fetch(&mut cluster, 2, offset + 1);
        assert_eq!(next_fenced_id(&cluster), None, "broker 3 is silent");
        record_fetch(&mut cluster, 3, offset);
        assert_eq!(next_fenced_id(&cluster), None, "it may have sent this Fetch before the crash");
        record_fetch(&mut cluster, 3, offset + 2);
        assert_eq!(next_fenced_id(&cluster), None, "it has another log");
        cluster.soft_state.note_fetch(&BrokerFetch {
            broker: BrokerId(3),
            epoch: -7,
            offset: offset + 1,
        });
        assert_eq!(next_fenced_id(&cluster), None, "another process has sent it");
        record_fetch(&mut cluster, 3, offset + 1);
        assert_eq!(next_fenced_id(&cluster), Some(1));
    }

    #[test]
    fn crashed_brokers_are_fenced_only_once_crash_order_is_known() {
        let mut cluster = TestCluster::new().with_brokers(3).clear_records();
        let first_offset = crash_broker(&mut cluster, 2);
        let second_offset = crash_broker(&mut cluster, 1);
        record_fetch(&mut cluster, 3, second_offset + 1);
        assert_eq!(next_fenced_id(&cluster), None, "either may have ended first");
        record_fetch(&mut cluster, 1, first_offset + 1);
        assert_eq!(next_fenced_id(&cluster), Some(2));
    }

    #[test]
    fn only_unfenced_broker_is_fenced_immediately() {
        let mut cluster =
            TestCluster::new().with_brokers(2).with_fenced_brokers(&[2]).clear_records();
        cluster.soft_state.set_crash_offset(BrokerId(1), cluster.image.end_offset());
        assert_eq!(next_fenced_id(&cluster), Some(1));
    }
}
