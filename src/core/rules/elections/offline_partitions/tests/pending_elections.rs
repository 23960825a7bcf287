//! What the status, the plan and the log say of each wait, and that the election keeps to it.

use super::*;
use crate::health::assessment_tests::{actions, assess_elections};
use crate::settings::Settings;

const UNLIMITED: &str = "or for your decision, without a time limit.";

/// Checks the plan, the status and the log, and then waits as long as they say. `leader` is elected at that moment.
#[track_caller]
fn assert_wait(outage: &mut Outage, text: &str, leader: Option<i32>) {
    assert_eq!(outage.leader(), None);
    let plan = outage.elect(None, false);
    assert_eq!(plan.wait_text, format!("It waits {text}"));
    let (status, log_lines) = assess_elections(&outage.cluster);
    for shown in [&status.causes["offline_partitions"], &log_lines[0]] {
        assert!(shown.starts_with(&format!("1 partition waits {text}")), "{shown}");
    }
    assert!(log_lines[0].ends_with("This concerns a-0"), "{log_lines:?}");
    assert!(!actions(&status).contains("ask_again"), "{status:?}");

    let wait_ms = plan.wait_ms.unwrap_or(600 * MINUTE_MS);
    assert_eq!(outage.leader_after(wait_ms - 1), None);
    assert_eq!(outage.leader_after(1), leader);
}

#[test]
fn each_wait_is_named_with_its_end() {
    type Case<'a> = (fn(&mut Outage), &'a str, Option<i32>);
    let for_last_leader = format!("for broker 3, {UNLIMITED}");
    let for_followers = format!("for brokers 1, 2, {UNLIMITED}");
    let for_follower = format!("for broker 2, {UNLIMITED}");
    let cases: [Case<'_>; 10] = [
        (|_| {}, &for_last_leader, None),
        (|it| it.start(1, FULL), &for_last_leader, None),
        // One broker does not boot after a power loss.
        (
            |it| [1, 3].into_iter().for_each(|id| it.start(id, FULL)),
            "for broker 2 at most 5 min more, and then gets a leader.",
            Some(3),
        ),
        (
            |it| {
                [1, 3].into_iter().for_each(|id| it.start(id, FULL));
                it.leader_after(29_500);
            },
            "for broker 2 at most 4 min 31 s more, and then gets a leader.",
            Some(3),
        ),
        (
            |it| {
                it.cluster.settings.log_comparison_wait_ms = -1;
                [1, 3].into_iter().for_each(|id| it.start(id, FULL));
            },
            &for_follower,
            None,
        ),
        // A firewall drops the queries.
        (
            |it| {
                [(1, FULL), (2, Hangs), (3, Hangs)]
                    .into_iter()
                    .for_each(|(id, log)| it.start(id, log))
            },
            "for the logs of brokers 2, 3 at most 25 s more.",
            Some(3),
        ),
        (|it| it.start(3, Hangs), "for the log of broker 3 at most 25 s more.", Some(3)),
        (|it| it.start_with_new_disk(3), &for_followers, None),
        (
            |it| (1..=3).for_each(|id| it.start_in(id, directory_id(id + 10), false, Hangs)),
            "for the logs of brokers 1, 2, 3 at most 25 s more, and without an answer for your decision.",
            None,
        ),
        // The return of brokers 1 and 2 would not end this wait.
        (
            |it| it.start_in(3, directory_id(13), false, Refuses),
            "for your decision, without a time limit: the controller does not know the log of broker 3.",
            None,
        ),
    ];
    for (steps, text, leader) in cases {
        with_outage(|mut outage| {
            steps(&mut outage);
            assert_wait(&mut outage, text, leader);
        });
    }
}

#[test]
fn wait_for_the_confirmation_of_a_killed_broker_ends_after_ten_seconds() {
    with_partition(&[2, 1], |mut outage| {
        [1, 2].into_iter().for_each(|id| outage.kill(id));
        outage.start(2, FULL);
        assert_wait(
            &mut outage,
            "for broker 1 at most 10 s more, and then gets a leader.",
            Some(2),
        );
    });
}

#[test]
fn new_disks_that_cannot_be_asked_need_a_decision_or_their_answers() {
    with_outage(|mut outage| {
        (1..=3).for_each(|id| outage.start_in(id, directory_id(id + 10), false, Fails));
        assert_eq!(outage.leader_after(25_000), None);
        let (status, _) = assess_elections(&outage.cluster);
        expect_test::expect!["1 partition waits for your decision, without a time limit: the controller does not know the logs of brokers 1, 2, 3. Broker 1 cannot be asked: it responds with an error. A log directory of broker 3 has changed, so its replicas may be complete or empty."]
            .assert_eq(&status.causes["offline_partitions"]);
        let steps = actions(&status);
        assert!(steps.contains("allow_log_queries [1, 2, 3], show_election []"), "{steps}");
        assert!(!steps.contains("ask_again") && !steps.contains("_brokers"), "{steps}");

        (1..=3).for_each(|id| outage.set_replica(id, Empty(0)));
        outage.cluster.advance_clocks(10_000);
        assert_eq!(outage.leader(), Some(3));
    });
}

#[test]
fn failed_directory_of_a_running_broker_is_named_and_no_start_is_advised() {
    with_outage(|mut outage| {
        let directories = Some(vec![directory_id(1), directory_id(2), directory::LOST]);
        outage.cluster.write_records([PartitionChangeRecord { directories, ..no_change() }]);
        outage.unfence(3);
        assert_wait(
            &mut outage,
            &format!("for a failed log directory of broker 3, {UNLIMITED}"),
            None,
        );
        let (status, _) = assess_elections(&outage.cluster);
        let mut remedies = status.remedies.iter().filter(|it| it.targets.contains(&3));
        assert!(remedies.all(|it| !it.action.ends_with("_brokers")), "{status:?}");
    });
}

#[test]
fn unclean_election_is_announced_from_the_change_of_the_setting_on() {
    with_outage(|mut outage| {
        outage.start(1, SHORT);
        outage.cluster.soft_state.unclean_checks.next_at =
            Some(outage.cluster.ticks.plus_ms(90_000));
        assert_eq!(outage.elect(None, false).wait_ms, None);
        let mut outage = allow_unclean_elections(outage);
        let text = "for broker 3 at most 1 min 30 s more, and then gets an unclean election, which can lose records.";
        assert_wait(&mut outage, text, None);
        assert_eq!(outage.leader_after_periodic_check(), Some(1));
    });
    with_outage(|outage| {
        let mut outage = allow_unclean_elections(outage);
        let text = "for broker 3, without a time limit. Another replica that starts first gets an unclean election, which can lose records.";
        assert_wait(&mut outage, text, None);
        outage.start(1, SHORT);
        assert_eq!(outage.leader_after_periodic_check(), Some(1));
    });
}

#[test]
fn kafkas_rules_name_the_last_leader_without_a_comparison() {
    with_outage(|mut outage| {
        outage.cluster.settings.compares_logs = false;
        outage.cluster.soft_state.replica_logs = None;
        outage.start(1, FULL);
        assert_wait(&mut outage, &format!("for broker 3, {UNLIMITED}"), None);
    });
}

/// The table "Elect as fast as Kafka" of docs/reliability.md.
#[test]
fn settings_for_kafkas_speed_elect_without_the_broker_that_is_down() {
    for (key, value, leader) in [("wait.ms", "0", 1), ("enable", "false", 3)] {
        with_outage(|mut outage| {
            let given = [(format!("yakt.log.comparison.{key}"), value.to_owned())];
            let settings = Settings::from_given(given.into()).unwrap();
            outage.cluster.settings.compares_logs = settings.compares_logs;
            outage.cluster.settings.log_comparison_wait_ms = settings.log_comparison_wait_ms;
            outage.start(1, FULL);
            outage.start(3, SHORT);
            assert_eq!(outage.leader(), Some(leader));
        });
    }
}
