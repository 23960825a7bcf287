//! Elections after an operator has moved or deleted files of a broker, and with brokers that fail again.

use super::*;
use crate::rules::configs::MIN_INSYNC_REPLICAS;

/// One more record than [`FULL`], but without its first 90.
const TRIMMED: Replica = Log(90, &[(0, 101)]);

/// Runs the test with ELR, after broker 1 has stopped. It is in the ELR, and broker 2 leads.
fn with_eligible_follower(test: impl Fn(Outage)) {
    with_partition(&[1, 2], |mut outage| {
        if outage.cluster.image.features().elr_enabled() {
            let resource = ConfigResource::topic("a");
            outage.cluster = outage.cluster.with_config(resource, MIN_INSYNC_REPLICAS, "2");
            outage.fence(1);
            test(outage);
        }
    });
}

fn start_after_move(outage: &mut Outage, id: i32, replica: Replica) {
    outage.start_in(id, directory_id(id + 10), true, replica);
}

fn assert_needs_name(outage: &mut Outage, id: i32) {
    assert_eq!(outage.leader_after(60 * MINUTE_MS), None);
    assert!(outage.elect(None, true).text.contains("you must name that broker"));
    outage.request_unclean_election();
    assert_eq!(outage.leader(), None);
    assert_eq!(outage.elect(Some(id), true).leader, Some(id));
}

#[test]
fn stale_replica_does_not_replace_a_moved_one_that_does_not_answer() {
    for (is_unclean, stale) in [(false, Refuses), (false, SHORT), (true, Refuses), (true, SHORT)] {
        with_outage(|outage| {
            let mut outage = if is_unclean { allow_unclean_elections(outage) } else { outage };
            start_after_move(&mut outage, 3, Refuses);
            outage.start(1, stale);
            assert_eq!(outage.leader_after(MINUTE_MS), None);
            outage.fence(3);
            assert_eq!(outage.leader_after(MINUTE_MS), None, "a restart of the moved replica");
            start_after_move(&mut outage, 3, Refuses);
            assert_needs_name(&mut outage, 3);
        });
    }
}

#[test]
fn last_leader_does_not_erase_a_moved_replica_of_the_elr() {
    for flags in 0..8 {
        let [is_moved_early, has_new_disk, crashes] = [1, 2, 4].map(|bit| flags & bit != 0);
        with_eligible_follower(|mut outage| {
            if is_moved_early {
                start_after_move(&mut outage, 1, Refuses);
                outage.fence(2);
            } else {
                outage.fence(2);
                start_after_move(&mut outage, 1, Refuses);
            }
            if crashes {
                outage.fence(1);
                outage.start_in(1, directory_id(11), false, Refuses);
            }
            outage.start_in(2, directory_id(if has_new_disk { 12 } else { 2 }), false, Refuses);
            assert_needs_name(&mut outage, 1);
        });
    }
}

#[test]
fn moved_replica_waits_for_a_complete_one_without_a_limit_only_if_it_is_empty() {
    for (replica, leader) in [(FULL, Some(1)), (Empty(0), None)] {
        with_eligible_follower(|mut outage| {
            outage.kill(2);
            start_after_move(&mut outage, 1, replica);
            assert_eq!(
                (outage.leader_after(5 * MINUTE_MS - 1), outage.awaited_brokers()),
                (None, vec![2])
            );
            assert_eq!(outage.leader_after(1), leader);
            assert!(outage.view().elr().contains(&BrokerId(2)));
        });
    }
}

#[test]
fn complete_replica_replaces_a_moved_one_which_is_marked_until_it_is_in_sync() {
    with_eligible_follower(|mut outage| {
        outage.fence(2);
        start_after_move(&mut outage, 1, Refuses);
        outage.start_in(2, directory_id(2), true, Refuses);
        assert_eq!((outage.leader(), outage.view().recovering()), (Some(2), false));
        assert_eq!(outage.view().directories()[0], directory::REPLACED);
        set_isr(&mut outage, &[2, 1]);
        outage.fence(2);
        assert_eq!((outage.leader(), outage.view().recovering()), (Some(1), false));
        assert_eq!(outage.view().directories()[0], directory_id(11));
    });
}

#[test]
fn log_that_begins_later_replaces_the_last_leader_only_after_a_power_loss() {
    let committed = CommittedLog(90, &[(0, 101)]);
    let cases = [
        (true, 0, TRIMMED, FULL, 2),
        (true, 0, committed, FULL, 2),
        (true, 0, TRIMMED, Empty(0), 1),
        (false, 0, TRIMMED, FULL, 1),
        // The brokers have failed one after the other, so the logs must show that the last leader has lost records.
        (false, 9_000, TRIMMED, FULL, 2),
        (false, 9_000, committed, FULL, 1),
        (false, 9_000, Log(90, &[(0, 100), (1, 101)]), FULL, 1),
    ];
    for case @ (is_crash_seen, gap_ms, other, last_leader, leader) in cases {
        with_partition(&[1, 2], |mut outage| {
            outage.fence(1);
            outage.leader_after(gap_ms);
            if is_crash_seen {
                outage.kill_without_fence(2);
            }
            outage.fence(2);
            outage.start(1, other);
            outage.start(2, last_leader);
            assert_eq!(outage.leader(), Some(leader), "{case:?}");
        });
    }
}

#[test]
fn log_that_begins_later_replaces_a_stale_replica_but_no_eligible_one() {
    with_outage(|mut outage| {
        outage.start(1, FULL);
        outage.start(2, TRIMMED);
        let plan = outage.elect(None, false);
        assert_eq!((plan.leader, plan.is_at_risk), (Some(2), true));
        assert!(plan.text.starts_with("The log of broker 1 begins earlier"), "{plan:?}");
        assert_eq!(plan.candidates[1].start_offset, Some(90));
        assert_eq!(outage.elect(Some(1), false).offsets_lost, 1);
        start_after_move(&mut outage, 3, FULL);
        assert_eq!(outage.leader(), Some(3));
    });
}

#[test]
fn oldest_records_are_kept_after_a_power_loss_if_a_replica_has_all() {
    with_outage(|mut outage| {
        for (id, replica) in [(1, Log(0, &[(0, 101)])), (2, TRIMMED), (3, FULL)] {
            outage.start(id, replica);
        }
        assert_eq!(outage.leader(), Some(1));
    });
}

#[test]
fn first_of_two_moved_replicas_leads_wherever_their_logs_begin() {
    with_eligible_follower(|mut outage| {
        outage.fence(2);
        start_after_move(&mut outage, 2, Log(10, &[(0, 100)]));
        start_after_move(&mut outage, 1, FULL);
        assert_eq!(outage.leader(), Some(2));
    });
}

#[test]
fn last_leader_in_a_crash_loop_is_replaced_at_the_limit() {
    for is_unfenced in [false, true] {
        with_outage(|mut outage| {
            outage.start(3, FULL);
            assert_eq!(outage.leader_after(MINUTE_MS), None);
            outage.fence(3);
            outage.register(3, directory_id(3), false);
            if is_unfenced {
                outage.start(3, Fails);
                assert_eq!(outage.leader(), None);
                outage.fence(3);
            }
            outage.start(2, Log(0, &[(0, 100), (1, 101)]));
            assert_eq!(outage.leader_after(4 * MINUTE_MS - 1), None);
            assert_eq!(outage.leader_after(1), Some(2));
        });
    }
}

#[test]
fn plan_names_the_last_leader_if_all_directories_have_new_ids() {
    with_outage(|mut outage| {
        (1..=3).for_each(|id| start_after_move(&mut outage, id, Refuses));
        let text = outage.elect(None, false).text;
        assert!(text.contains("Broker 3 was the last leader"), "{text}");
        assert_needs_name(&mut outage, 3);
    });
}

#[test]
fn replica_that_has_answered_and_is_moved_during_the_wait_is_still_awaited() {
    for (moved_log, early_leader, leader) in [(FULL, None, 2), (SHORT, Some(3), 3)] {
        with_outage(|mut outage| {
            outage.start(3, SHORT);
            outage.start(2, moved_log);
            assert_eq!(outage.leader(), None, "broker 1 is awaited");
            outage.fence(2);
            outage.start(1, SHORT);
            assert_eq!(outage.leader(), None, "broker 2 is awaited");

            let new_directory = directory_id(12);
            outage.register(2, new_directory, true);
            outage.assign_directory(2, new_directory);
            assert_eq!(outage.view().leader().map(|id| id.0), early_leader);
            outage.unfence(2);
            assert_eq!(outage.leader(), Some(leader));
        });
    }
}

/// Broker 1 is in the ELR, and broker 2 is the last leader. Broker 3 has been down for a long time.
fn with_eligible_follower_and_stale_replica(test: impl Fn(Outage)) {
    with_partition(&[1, 2, 3], |mut outage| {
        if outage.cluster.image.features().elr_enabled() {
            let resource = ConfigResource::topic("a");
            outage.cluster = outage.cluster.with_config(resource, MIN_INSYNC_REPLICAS, "2");
            outage.fence(3);
            outage.leader_after(10 * MINUTE_MS);
            outage.fence(1);
            test(outage);
        }
    });
}

#[test]
fn moved_member_of_the_elr_stays_kafkas_choice_after_its_crash() {
    // The log of the moved replica, that of the last leader if it returns, and the new leader.
    let cases = [(FULL, Some(FULL), 1), (SHORT, Some(FULL), 2), (FULL, Some(SHORT), 1)];
    for case @ (moved_log, last_leaders_log, leader) in cases.into_iter().chain([(FULL, None, 1)]) {
        for is_crash_seen in [false, true] {
            with_eligible_follower_and_stale_replica(|mut outage| {
                if is_crash_seen {
                    outage.kill(2)
                } else {
                    outage.fence(2)
                }
                start_after_move(&mut outage, 1, moved_log);
                assert_eq!(outage.leader(), None);
                assert_eq!(*outage.view().last_known_elr(), *broker_ids(&[2, 1]));

                outage.fence(1);
                outage.start_in(1, directory_id(11), false, moved_log);
                outage.register(2, directory_id(2), false);
                assert_eq!(outage.leader_after(MINUTE_MS), None, "broker 2 is awaited: {case:?}");
                match last_leaders_log {
                    Some(log) => outage.start(2, log),
                    None => _ = outage.leader_after(4 * MINUTE_MS),
                }
                assert_eq!(outage.leader(), Some(leader), "{case:?}");
                assert!(outage.view().last_known_elr().is_empty());
            });
        }
    }
}

#[test]
fn last_leader_stays_kafkas_choice_if_a_moved_member_of_the_elr_crashes_before_it_runs() {
    with_eligible_follower_and_stale_replica(|mut outage| {
        outage.fence(2);
        outage.register(1, directory_id(11), true);
        outage.assign_directory(1, directory_id(11));
        outage.register(1, directory_id(11), false);
        assert_eq!(*outage.view().last_known_elr(), [BrokerId(2)]);
        outage.start(2, FULL);
        assert_eq!(outage.leader_after(5 * MINUTE_MS - 1), None, "broker 1 is awaited");
        assert_eq!(outage.leader_after(1), Some(2));
    });
}

#[test]
fn first_moved_member_of_the_elr_is_the_last_known_leader_while_it_runs() {
    with_eligible_follower(|mut outage| {
        outage.fence(2);
        start_after_move(&mut outage, 1, Refuses);
        start_after_move(&mut outage, 2, Refuses);
        assert_eq!(outage.leader(), None);
        assert_eq!(*outage.view().last_known_elr(), *broker_ids(&[2, 1]));
        outage.fence(1);
        assert_eq!(outage.leader(), None);
        assert_eq!(*outage.view().last_known_elr(), [BrokerId(2)]);
        start_after_move(&mut outage, 1, Refuses);
        assert_eq!(outage.leader(), None);
        assert_eq!(*outage.view().last_known_elr(), [BrokerId(2)]);
    });
}
