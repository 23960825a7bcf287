//! Whether the election after `kill -9` of all brokers is reported as unclean.

use super::*;

/// Broker 3 is the last leader, and its host survives.
fn with_killed_brokers(test: impl Fn(Outage)) {
    with_partition(&[1, 2, 3], |mut outage| {
        (1..=3).for_each(|id| outage.kill(id));
        assert_eq!(outage.leader(), None);
        test(outage);
    });
}

fn is_reported_as_unclean(outage: &mut Outage) -> bool {
    let records = outage.cluster.take_raw_records();
    let election = records.iter().find_map(|record| match record {
        Record::PartitionChange(change) if change.leader >= 0 => Some(change),
        _ => None,
    });
    election.expect("a leader is elected").leader_recovery_state == 1
}

#[test]
fn election_is_clean_only_if_all_replicas_confirm_the_last_leaders_log() {
    let cases = [
        ([FULL, FULL, FULL], 3, false),
        ([Empty(0), Empty(0), Empty(0)], 3, false),
        ([SHORT, FULL, FULL], 3, false),
        ([FULL, SHORT, Empty(0)], 1, true),
        ([Refuses, FULL, FULL], 3, true),
    ];
    for (logs, leader, is_unclean) in cases {
        for order in [[1, 2, 3], [3, 1, 2]] {
            with_killed_brokers(|mut outage| {
                (1..=3).for_each(|id| outage.register(id, directory_id(id), false));
                for id in order {
                    assert_eq!(outage.leader_after(2_000), None, "{logs:?} before broker {id}");
                    outage.unfence(id);
                    outage.set_replica(id, logs[id as usize - 1]);
                }
                assert_eq!(outage.leader(), Some(leader), "{logs:?}");
                assert_eq!(*outage.view().isr(), [BrokerId(leader)]);
                assert_eq!(is_reported_as_unclean(&mut outage), is_unclean, "{logs:?}");
            });
        }
    }
}

#[test]
fn election_of_a_last_leader_in_a_new_directory_is_unclean() {
    with_killed_brokers(|mut outage| {
        (1..=2).for_each(|id| outage.start(id, FULL));
        outage.start_in(3, directory_id(13), false, FULL);
        assert_eq!(outage.leader(), Some(3));
        assert!(is_reported_as_unclean(&mut outage));
    });
}

#[test]
fn broker_that_registers_after_the_last_leader_is_unfenced_can_confirm() {
    with_killed_brokers(|mut outage| {
        for id in [3, 1, 2] {
            assert_eq!(outage.leader_after(4_000), None, "before broker {id}");
            outage.start(id, FULL);
        }
        assert_eq!(outage.leader(), Some(3));
        assert!(!is_reported_as_unclean(&mut outage));
    });
}

#[test]
fn killed_and_starting_replicas_are_awaited_for_10_seconds() {
    for starting_count in 0..=2 {
        with_killed_brokers(|mut outage| {
            (1..=starting_count).for_each(|id| outage.register(id, directory_id(id), false));
            outage.start(3, FULL);
            assert_eq!(outage.leader_after(9_999), None);
            assert_eq!(outage.leader_after(1), Some(3));
            assert!(is_reported_as_unclean(&mut outage));
        });
    }
}

#[test]
fn nothing_is_awaited_if_a_replica_has_failed_earlier_or_with_its_host() {
    let faults: [fn(&mut Outage); 2] = [
        |outage| outage.fence(1),
        |outage| {
            outage.kill(1);
            assert_eq!(outage.leader_after(5_000), Some(2));
        },
    ];
    for fault in faults {
        with_partition(&[1, 2, 3], |mut outage| {
            fault(&mut outage);
            (2..=3).for_each(|id| outage.kill(id));
            assert_eq!(outage.leader(), None);
            outage.start(3, FULL);
            assert!(is_reported_as_unclean(&mut outage));
        });
    }
}
