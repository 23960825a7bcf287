use super::outage_fixture::Replica::{
    self, CommittedLog, Empty, Fails, Hangs, Log, LogWithOldStart, Refuses,
};
use super::outage_fixture::{Outage, with_outage, with_partition};
use super::*;
use crate::base::ids::{ConfigResource, directory};
use crate::records::{ClearElrRecord, PartitionChangeRecord, Record};
use crate::rules::brokers::broker_changes::change_of;
use crate::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;
use crate::rules::test_cluster::{broker_ids, directory_id, topic_id};
use crate::rules::{BrokerChangePlan, LeaderSoftState};

mod changed_files;
mod changed_setting;
mod killed_brokers;
mod pending_elections;

const SHORT: Replica = Log(0, &[(0, 50)]);
const FULL: Replica = Log(0, &[(0, 100)]);
const MINUTE_MS: i64 = 60_000;

fn allow_unclean_elections(mut outage: Outage) -> Outage {
    let resource = ConfigResource::topic("a");
    outage.cluster = outage.cluster.with_config(resource, UNCLEAN_LEADER_ELECTION_ENABLE, "true");
    outage
}

/// A record of the partition that changes nothing.
fn no_change() -> PartitionChangeRecord {
    PartitionChangeRecord { topic_id: topic_id("a"), partition_id: 0, ..Default::default() }
}

fn set_isr(outage: &mut Outage, isr: &[i32]) {
    let isr = Some(broker_ids(isr));
    outage.cluster.write_records([PartitionChangeRecord { isr, ..no_change() }]);
}

#[test]
fn last_leader_is_replaced_only_with_proof() {
    let cases: [([Replica; 3], i32); 16] = [
        // A tie goes to Kafka's choice.
        ([FULL, FULL, FULL], 3),
        ([Empty(0), Empty(0), Empty(0)], 3),
        // The last leader has lost the end of its log, or all of it.
        ([Log(0, &[(0, 90)]), FULL, SHORT], 2),
        ([FULL, Log(0, &[(0, 100), (1, 120)]), SHORT], 2),
        ([FULL, SHORT, Empty(0)], 1),
        // A former leader has a long tail that was never acknowledged.
        ([Log(0, &[(0, 500)]), Log(0, &[(0, 50), (1, 100)]), SHORT], 2),
        ([Log(0, &[(0, 500)]), SHORT, Log(0, &[(0, 50), (2, 60)])], 3),
        // Records of epoch 0 were acknowledged in epoch 2. Broker 2 has led epoch 1 without them.
        ([Log(0, &[(0, 150)]), Log(0, &[(0, 100), (1, 200)]), Log(0, &[(0, 150)])], 3),
        // An expired log has a high offset, and none of the records.
        ([Empty(900), SHORT, FULL], 3),
        // The records of a stale replica were deleted.
        ([FULL, FULL, Empty(100)], 3),
        ([LogWithOldStart(0, &[(0, 150)]), FULL, Log(100, &[(0, 120)])], 3),
        ([Log(100, &[(0, 150)]), Log(0, &[(0, 150)]), Log(100, &[(0, 120)])], 1),
        // Retention has not yet deleted as much from the longer log.
        ([Log(90, &[(0, 150)]), FULL, Log(100, &[(0, 120)])], 1),
        // Retention has deleted all that the last leader has kept.
        ([SHORT, Log(500, &[(2, 900)]), SHORT], 2),
        ([SHORT, CommittedLog(500, &[(1, 900)]), SHORT], 2),
        ([SHORT, Log(500, &[(1, 900)]), SHORT], 3),
    ];
    for (logs, leader) in cases {
        with_outage(|mut outage| {
            for id in [3, 1, 2] {
                assert_eq!(outage.leader(), None, "{logs:?} before broker {id}");
                outage.start(id, logs[id as usize - 1]);
            }
            assert_eq!(outage.leader(), Some(leader), "{logs:?}");
            assert_eq!(*outage.view().isr(), [BrokerId(leader)]);
            let records = outage.cluster.take_raw_records();
            let is_marked = matches!(&records[..], [Record::PartitionChange(it)] if it.leader_recovery_state == 1);
            assert!(is_marked, "{records:?}");
        });
    }
}

#[test]
fn replica_that_was_in_sync_in_an_epoch_without_records_comes_before_a_higher_epoch() {
    with_partition(&[1, 2, 3], |mut outage| {
        outage.fence(1);
        outage.fence(2);
        outage.unfence(1);
        set_isr(&mut outage, &[3, 1]);
        outage.fence(1);
        outage.fence(3);
        outage.start_with_new_disk(3);
        outage.start(1, Log(0, &[(0, 150)]));
        outage.start(2, Log(0, &[(0, 100), (1, 200)]));
        assert_eq!(outage.leader(), Some(1));
    });
}

#[test]
fn replica_that_may_have_missed_a_deletion_does_not_replace_the_last_leader() {
    for (gap_ms, is_crash_seen) in [(5_000, false), (0, true)] {
        with_partition(&[1, 2], |mut outage| {
            outage.fence(1);
            outage.leader_after(gap_ms);
            if is_crash_seen {
                outage.kill(2)
            } else {
                outage.fence(2)
            }
            outage.start(1, Log(0, &[(0, 105)]));
            outage.start(2, Empty(100));
            assert_eq!(outage.leader(), Some(2), "{gap_ms} ms");
        });
    }
}

#[test]
fn failure_of_the_last_leader_during_the_wait_does_not_remove_the_limit() {
    for (replica, leader) in [(FULL, Some(1)), (SHORT, None)] {
        with_outage(|mut outage| {
            outage.start(3, FULL);
            assert_eq!(outage.leader_after(2 * MINUTE_MS), None);
            outage.fence(3);
            outage.start(1, replica);
            assert_eq!(outage.leader_after(3 * MINUTE_MS - 1), None);
            assert_eq!(outage.leader_after(1), leader);
        });
    }
}

#[test]
fn change_of_the_minimum_isr_during_the_wait_does_not_remove_the_limit() {
    with_outage(|mut outage| {
        outage.start(3, FULL);
        assert_eq!(outage.leader_after(MINUTE_MS), None);
        outage.cluster.write_records([ClearElrRecord { topic_name: "a".into() }]);
        assert_eq!(outage.leader_after(4 * MINUTE_MS - 1), None);
        assert_eq!(outage.leader_after(1), Some(3));
    });
}

#[test]
fn without_a_last_leader_only_a_log_that_contains_all_others_leads() {
    let cases: [([Replica; 3], Option<i32>); 3] = [
        ([SHORT, FULL, SHORT], Some(2)),
        ([FULL, Log(0, &[(0, 50), (1, 60)]), SHORT], None),
        ([LogWithOldStart(0, &[(0, 100)]), Empty(500), Empty(500)], None),
    ];
    for (logs, leader) in cases {
        with_outage(|mut outage| {
            if outage.view().elr().is_empty() {
                return;
            }
            outage.cluster.write_records([ClearElrRecord { topic_name: "a".into() }]);
            for id in [3, 1, 2] {
                assert_eq!(
                    outage.leader_after(10 * MINUTE_MS),
                    None,
                    "{logs:?} before broker {id}"
                );
                outage.start(id, logs[id as usize - 1]);
            }
            assert_eq!(outage.leader(), leader, "{logs:?}");
        });
    }
}

#[test]
fn complete_replica_is_awaited_and_needs_no_comparison() {
    with_outage(|mut outage| {
        outage.start(1, FULL);
        assert_eq!(
            (outage.leader_after(10 * MINUTE_MS), outage.awaited_brokers()),
            (None, vec![3])
        );
        outage.start_in(3, directory_id(3), true, Hangs);
        assert_eq!(outage.view().leader(), Some(BrokerId(3)));
        assert!(!outage.view().recovering());
    });
}

#[test]
fn recent_replica_that_is_down_is_awaited_until_the_limit() {
    for (limit, wait_ms) in [(None, 5 * MINUTE_MS), (Some(40_000), 40_000)] {
        with_outage(|mut outage| {
            let configured_ms = &mut outage.cluster.settings.log_comparison_wait_ms;
            *configured_ms = limit.unwrap_or(*configured_ms);
            assert_eq!(outage.leader_after(60 * MINUTE_MS), None);
            outage.start(3, SHORT);
            outage.start(1, FULL);
            assert_eq!(
                (outage.leader_after(wait_ms - 1), outage.awaited_brokers()),
                (None, vec![2])
            );
            assert_eq!(outage.elect(None, false).waits_for, [2]);
            assert_eq!(outage.leader_after(1), Some(1));
        });
    }
    with_outage(|mut outage| {
        outage.cluster.settings.log_comparison_wait_ms = -1;
        outage.start(3, SHORT);
        outage.start(1, SHORT);
        assert_eq!(outage.leader_after(600 * MINUTE_MS), None);
        outage.start(2, FULL);
        assert_eq!(outage.leader(), Some(2));
    });
}

#[test]
fn restarts_and_failovers_do_not_extend_the_wait() {
    with_outage(|mut outage| {
        outage.start(3, SHORT);
        for _ in 0..4 {
            assert_eq!(outage.leader_after(MINUTE_MS), None);
            outage.fence(3);
            outage.start(3, SHORT);
            let cluster = &mut outage.cluster;
            cluster.soft_state = LeaderSoftState::begin(&cluster.image, cluster.ticks);
            cluster.soft_state.replica_logs = Some(Default::default());
        }
        assert_eq!(outage.leader_after(MINUTE_MS), Some(3));
    });
}

#[test]
fn replica_that_cannot_save_records_is_not_awaited() {
    type Fault = fn(&mut Outage);
    let faults: [(&str, Fault); 5] = [
        ("the last leader has restarted on a running host before it was fenced", |outage| {
            outage.fence(2);
            outage.kill_without_fence(1);
        }),
        ("it left the ISR long ago", |outage| {
            outage.fence(2);
            assert_eq!(outage.leader_after(70_000), Some(1));
            outage.fence(1);
        }),
        ("the host of the last leader was seen", |outage| {
            outage.fence(2);
            outage.kill(1);
        }),
        ("it is unregistered", |outage| {
            let broker = outage.cluster.image.broker(BrokerId(2)).unwrap();
            outage.run_plan(BrokerChangePlan::unregister(broker));
            outage.fence(1);
        }),
        ("its directory has failed", |outage| {
            let directories = Some(vec![directory_id(1), directory::LOST]);
            outage.cluster.write_records([PartitionChangeRecord { directories, ..no_change() }]);
            set_isr(outage, &[1]);
            outage.fence(1);
        }),
    ];
    for (name, fault) in faults {
        with_partition(&[1, 2], |mut outage| {
            fault(&mut outage);
            outage.start(1, FULL);
            assert_eq!(outage.leader(), Some(1), "{name}");
        });
    }
}

#[test]
fn new_replica_of_a_reassignment_is_not_awaited() {
    with_partition(&[1], |mut outage| {
        outage.fence(2);
        outage.cluster.write_records([PartitionChangeRecord {
            replicas: Some(broker_ids(&[1, 2])),
            directories: Some(vec![directory_id(1), directory_id(2)]),
            adding_replicas: Some(broker_ids(&[2])),
            ..no_change()
        }]);
        outage.fence(1);
        outage.start(1, FULL);
        assert_eq!(outage.leader(), Some(1));
    });
}

#[test]
fn time_without_a_controller_does_not_count_as_time_out_of_sync() {
    with_partition(&[1, 2], |mut outage| {
        outage.fence(2);
        outage.leader_after(60 * MINUTE_MS);
        outage.cluster.quorum.epoch += 1;
        outage.fence(1);
        outage.start(1, SHORT);
        assert_eq!(outage.leader_after(MINUTE_MS), None);
    });
}

#[test]
fn crash_of_another_process_does_not_show_that_the_host_has_survived() {
    with_partition(&[1, 2], |mut outage| {
        outage.kill(1);
        outage.start(1, FULL);
        set_isr(&mut outage, &[2, 1]);
        outage.fence(2);
        outage.fence(1);
        outage.start(1, SHORT);
        assert_eq!(outage.leader(), None);
        outage.kill(1);
        outage.start(1, SHORT);
        assert_eq!(outage.leader(), None);
    });
}

#[test]
fn running_replica_without_an_answer_is_awaited_for_25_seconds() {
    for (replicas, leader) in [
        ([FULL, Fails, SHORT], 1),
        ([FULL, Hangs, SHORT], 1),
        ([FULL, FULL, Fails], 3),
        ([FULL, FULL, Hangs], 3),
    ] {
        with_outage(|mut outage| {
            (1..=3).for_each(|id| outage.start(id, replicas[id as usize - 1]));
            assert_eq!(outage.leader_after(24_999), None, "{replicas:?}");
            assert_eq!(outage.leader_after(1), Some(leader), "{replicas:?}");
        });
    }
}

#[test]
fn refused_query_is_not_awaited() {
    with_outage(|mut outage| {
        outage.start(3, Refuses);
        assert_eq!(outage.leader(), Some(3));
    });
    with_outage(|mut outage| {
        outage.start(3, SHORT);
        outage.start(1, Refuses);
        assert_eq!(outage.leader(), None, "broker 2 may answer when it returns");
        outage.start(2, FULL);
        assert_eq!(outage.leader(), Some(2));
    });
}

#[test]
fn answer_of_an_earlier_process_does_not_count() {
    with_outage(|mut outage| {
        outage.start(1, FULL);
        outage.start(2, Log(0, &[(0, 90)]));
        assert_eq!(outage.leader(), None);
        outage.fence(1);
        outage.start(1, Hangs);
        outage.start(3, SHORT);
        assert_eq!(outage.leader(), None);
        outage.set_replica(1, SHORT);
        assert_eq!(outage.leader(), Some(2));
    });
}

#[test]
fn new_disk_waits_without_a_limit_and_is_marked_until_another_replica_leads() {
    with_outage(|mut outage| {
        outage.start_with_new_disk(3);
        assert_eq!(outage.view().directories()[2], directory::REPLACED);
        assert_eq!(
            (outage.leader_after(60 * MINUTE_MS), outage.awaited_brokers()),
            (None, vec![1, 2])
        );
        outage.start(1, SHORT);
        assert_eq!(outage.leader_after(60 * MINUTE_MS), None);
        outage.start(2, FULL);
        assert_eq!(outage.leader(), Some(2));
        assert_eq!(outage.view().directories()[2], directory_id(13));
    });
}

#[test]
fn new_disk_that_does_not_answer_is_replaced_only_by_name() {
    with_outage(|mut outage| {
        outage.start_in(3, directory_id(13), false, Refuses);
        outage.start(1, SHORT);
        outage.start(2, FULL);
        assert_eq!(outage.leader_after(60 * MINUTE_MS), None, "its records may have been copied");
        assert_eq!(outage.elect(None, true).leader, None);
        assert_eq!(outage.elect(Some(2), true).leader, Some(2));
    });
}

#[test]
fn new_disk_does_not_wait_for_a_stale_replica_beside_a_recent_one() {
    for (id, leader) in [(1, None), (2, Some(2))] {
        with_partition(&[1, 2, 3], |mut outage| {
            outage.fence(1);
            outage.leader_after(10 * MINUTE_MS);
            outage.fence(2);
            outage.fence(3);
            outage.start_with_new_disk(3);
            outage.start(id, FULL);
            assert_eq!(outage.leader_after(60 * MINUTE_MS), leader);
        });
    }
}

#[test]
fn new_disk_is_marked_if_its_replica_is_assigned_before_the_registration() {
    for is_fenced in [true, false] {
        with_partition(&[1, 2], |mut outage| {
            outage.fence(2);
            if is_fenced {
                outage.kill(1);
            }
            outage.assign_directory(1, directory_id(11));
            outage.start_with_new_disk(1);
            assert_eq!(outage.leader_after(60 * MINUTE_MS), None);
            outage.start(2, FULL);
            assert_eq!(outage.leader(), Some(2));
        });
    }
}

#[test]
fn replica_without_a_directory_id_is_marked_at_the_registration() {
    with_partition(&[1, 2, 3], |mut outage| {
        let mut record = outage.view().to_owned().to_record();
        record.directories = vec![directory::UNASSIGNED; 3];
        outage.cluster.write_records([record]);
        outage.cluster.soft_state.replica_logs = None;
        (1..=3).for_each(|id| outage.fence(id));
        outage.start_with_new_disk(3);
        assert_eq!(outage.view().directories()[2], directory::REPLACED);
        assert_eq!(outage.leader(), None);
    });
}

#[test]
fn without_queries_the_last_leader_leads_unless_its_disk_is_new() {
    with_outage(|mut outage| {
        outage.cluster.soft_state.replica_logs = None;
        outage.start(3, SHORT);
        assert_eq!(outage.view().leader(), Some(BrokerId(3)));
        assert!(outage.view().recovering());
    });
    with_outage(|mut outage| {
        outage.cluster.soft_state.replica_logs = None;
        for id in [1, 3, 2] {
            assert_eq!(outage.leader(), None, "broker {id} may have records");
            outage.start_with_new_disk(id);
        }
        assert_eq!(outage.leader(), None, "any of the logs may have been moved");
    });
}

#[test]
fn only_replica_leads_with_a_new_disk() {
    with_partition(&[3], |mut outage| {
        outage.fence(3);
        outage.start_with_new_disk(3);
        assert_eq!(outage.leader(), Some(3));
    });
}

#[test]
fn unclean_election_replaces_the_first_replica_only_with_proof() {
    let cases: [([Replica; 2], i32); 8] = [
        ([FULL, FULL], 1),
        ([SHORT, FULL], 2),
        // Broker 3 may have acknowledged the tail of broker 1, unless broker 2 has a committed record instead, or has
        // copied one from broker 3.
        ([FULL, Log(0, &[(0, 50), (1, 200)])], 1),
        ([FULL, CommittedLog(0, &[(0, 50), (1, 200)])], 2),
        ([FULL, Log(0, &[(0, 50), (2, 60)])], 2),
        ([FULL, Empty(500)], 1),
        ([SHORT, Refuses], 1),
        ([Empty(0), Refuses], 1),
    ];
    for (replicas, leader) in cases {
        with_outage(|mut outage| {
            (1..=2).for_each(|id| outage.start(id, replicas[id as usize - 1]));
            assert_eq!(outage.elect(None, false).leader, Some(leader), "{replicas:?}");
            assert_eq!(outage.request_unclean_election(), 0);
            assert_eq!(outage.view().leader(), Some(BrokerId(leader)), "{replicas:?}");
        });
    }
}

#[test]
fn unclean_election_keeps_records_that_an_earlier_one_has_dropped() {
    with_outage(|mut outage| {
        outage.start(3, SHORT);
        outage.elect(Some(3), true);
        outage.fence(3);
        outage.start(1, FULL);
        outage.start(2, Log(0, &[(0, 50), (4, 60)]));
        let plan = outage.elect(None, false);
        assert_eq!(plan.leader, Some(1));
        assert!(plan.text.starts_with("The log of broker 2 may have other records"), "{plan:?}");
    });
}

#[test]
fn unclean_election_waits_10_seconds_for_answers() {
    with_outage(|mut outage| {
        outage.start(1, SHORT);
        outage.leader_after(MINUTE_MS);
        outage.start(2, Hangs);
        outage.leader_after(9_999);
        assert_eq!(outage.request_unclean_election(), logs_are_awaited().code());
        outage.leader_after(1);
        assert_eq!(outage.request_unclean_election(), 0);
        assert_eq!(outage.view().leader(), Some(BrokerId(1)));
    });
    for (replica, wait_ms, leader) in [(FULL, 0, 2), (Hangs, 10_000, 1)] {
        with_partition(&[3, 1, 2], |outage| {
            let mut outage = allow_unclean_elections(outage);
            set_isr(&mut outage, &[3]);
            outage.set_replica(1, SHORT);
            outage.fence(3);
            assert_eq!(outage.leader(), None);
            outage.set_replica(2, replica);
            assert_eq!(outage.leader_after(wait_ms), Some(leader));
        });
    }
}

#[test]
fn change_of_a_running_brokers_registration_does_not_change_kafkas_choice() {
    with_partition(&[3, 1, 2], |outage| {
        let mut outage = allow_unclean_elections(outage);
        set_isr(&mut outage, &[3]);
        outage.set_replica(1, FULL);
        outage.fence(3);
        assert_eq!(outage.leader(), None);
        // Another directory of broker 1 has failed.
        let mut change = change_of(outage.cluster.image.broker(BrokerId(1)).unwrap());
        change.log_dirs = vec![directory_id(1)];
        outage.cluster.write_records([change]);
        outage.set_replica(2, FULL);
        assert_eq!(outage.leader(), Some(1));
    });
}

#[test]
fn last_leader_that_returns_during_an_unclean_election_does_not_erase_the_first_choice() {
    with_partition(&[1, 2, 3], |outage| {
        let mut outage = allow_unclean_elections(outage);
        set_isr(&mut outage, &[3]);
        outage.leader_after(MINUTE_MS);
        outage.fence(3);
        outage.start(3, Empty(90));
        (1..=2).for_each(|id| outage.set_replica(id, [FULL, SHORT][id as usize - 1]));
        assert_eq!(outage.leader(), Some(1));
    });
}

#[test]
fn only_a_request_elects_a_new_disk_uncleanly() {
    with_outage(|outage| {
        let mut outage = allow_unclean_elections(outage);
        outage.start_with_new_disk(3);
        assert_eq!(outage.leader_after(60 * MINUTE_MS), None);
        assert!(outage.elect(None, true).text.contains("you must name that broker"));
        assert_eq!(outage.request_unclean_election(), 0);
        assert_eq!(outage.view().leader(), Some(BrokerId(3)));
    });
}

#[test]
fn operator_elects_an_empty_replica_that_has_kept_its_directory() {
    with_outage(|mut outage| {
        outage.start(1, Empty(0));
        let election = outage.elect(None, true);
        assert_eq!((election.leader, election.is_at_risk), (Some(1), true));
        assert_eq!(outage.view().leader(), Some(BrokerId(1)));
    });
}

#[test]
fn operator_sees_the_possible_loss_and_elects_any_running_replica() {
    with_outage(|mut outage| {
        outage.start(1, Log(0, &[(0, 70)]));
        outage.start(2, Log(0, &[(0, 70), (1, 100)]));
        let plan = outage.elect(None, false);
        assert_eq!((plan.leader, plan.offsets_lost, plan.waits_for), (Some(2), 0, vec![3]));
        assert_eq!(outage.elect(Some(3), true).leader, None);
        let election = outage.elect(Some(1), true);
        assert_eq!((election.leader, election.offsets_lost), (Some(1), 30));
        assert_eq!(*outage.view().isr(), [BrokerId(1)]);
    });
}

#[test]
fn elected_replica_needs_no_second_comparison_unless_it_shuts_down_uncleanly() {
    for (is_clean, leader) in [(true, Some(2)), (false, None)] {
        with_outage(|mut outage| {
            outage.start(2, FULL);
            outage.elect(Some(2), true);
            outage.fence(2);
            outage.start_in(2, directory_id(2), is_clean, FULL);
            assert_eq!(outage.leader(), leader);
        });
    }
}
