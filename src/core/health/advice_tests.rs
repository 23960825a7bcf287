//! Advice does no harm, uses what the controllers know, and is only a note for what can be intended.

use expect_test::expect;

use super::assessment_tests::{Observed, actions, assess_after, note_texts};
use super::broker_faults::DISK_MEASUREMENT_AGE_MS_MAX;
use super::tests::{format_problems, healthy_cluster};
use super::*;
use crate::base::ids::{BrokerId, ConfigResource};
use crate::observations::broker_measurement::BrokerMeasurement;
use crate::observations::node_findings::NodeFinding;
use crate::records::{BrokerEndpoint, PartitionRecord, RemoveTopicRecord};
use crate::rules::stored_state::move_throttles::{FOLLOWER_LIST, LEADER_LIST, RATES};
use crate::rules::test_cluster::{TestCluster, broker_ids, topic_id};

fn assess_now(cluster: &TestCluster) -> HealthAssessment {
    assess_after(cluster, |_| {})
}

#[track_caller]
fn notes_of_healthy(assessment: &HealthAssessment) -> String {
    assert_eq!(assessment.problems, []);
    note_texts(assessment).join("\n")
}

fn partition_record(cluster: &TestCluster, topic: &str) -> PartitionRecord {
    cluster.image.partition(topic_id(topic), 0).unwrap().to_owned().to_record()
}

#[test]
fn no_command_confirms_itself_and_each_stop_of_a_working_broker_is_checked() {
    use RemedyAction::*;
    let stops_broker =
        regex::Regex::new(r"(?i)\b(stop|restart) (broker|it|its broker|the broker)\b").unwrap();
    // These concern controllers, or brokers that are fenced or not registered.
    let exempt = [
        MountControllerDisks,
        CorrectMovedController,
        CorrectBrokerLogin,
        SetBootstrapServers,
        RestartUnregisteredBrokers,
        AdmitDivergedBroker,
        FormatBroker,
    ];
    for action in RemedyAction::ALL {
        let advice = action.at([BrokerId(1)]).unwrap().to_advice("");
        assert!(!advice.text.contains("--yes"), "{advice:?}");
        let step = next_steps(std::slice::from_ref(&advice)).pop().filter(|it| !it.is_fallback);
        for text in step.iter().map(|it| &it.text).chain([&advice.text]) {
            assert_eq!(text.split('`').nth(1), advice.command.as_deref(), "{text}");
            assert_eq!(text.contains("That can lose"), advice.can_lose.is_some(), "{text}");
        }
        if stops_broker.is_match(&advice.text) && !exempt.contains(action) {
            assert_eq!(advice.command.as_deref(), Some("yakt can-stop 1"), "{advice:?}");
        }
    }
}

#[test]
fn steps_merge_their_targets_and_replace_the_commands_of_an_earlier_release() {
    let remedy = |action: &str, targets: &[i32], text: &str| AdvisedRemedy {
        action: action.to_owned(),
        targets: targets.to_vec(),
        text: text.to_owned(),
        ..AdvisedRemedy::default()
    };
    let steps = next_steps(&[
        remedy("start_brokers", &[2], "a"),
        remedy("demote_broker", &[4], "`yakt demote 4 --yes`"),
        remedy("repair_cause", &[4], "b"),
        remedy("start_brokers", &[1, 2], "c"),
        remedy("of_later_release", &[], "Do this."),
        remedy("of_later_release", &[], "Do that."),
        remedy("of_later_release", &[], "Do this."),
    ]);
    expect![[r#"
        Start brokers 1, 2.
        To move the leaders away from broker 4, read the plan of `yakt demote 4`, and confirm it. That can lose records that were written with acks=1.
        Do this.
        Do that."#]].assert_eq(&steps.iter().map(|it| &*it.text).collect::<Vec<_>>().join("\n"));
}

#[test]
fn change_of_the_minimum_waits_while_a_partition_may_need_its_elr() {
    let offline = healthy_cluster().with_partition_state("a-b", 0, &[], -1, &[1]);
    for (cluster, entry, is_advised) in [
        (&healthy_cluster(), "min.insync.replicas=2", true),
        (&offline, "min.insync.replicas=2", false),
        (&offline, "unclean.leader.election.enable=false", true),
    ] {
        let observation = format!("kafka-configs.sh --add-config {entry}");
        let (problem, command) = ("ineffective_settings".into(), Some(observation.clone()));
        let finding = NodeFinding { problem, observation, command };
        let result = assess_after(cluster, |it| it.reports[1].findings.push(finding));
        assert!(actions(&result).contains("correct_setting [3001]"));
        assert_eq!(format!("{result:?}").contains("kafka-configs"), is_advised, "{result:?}");
    }
}

#[test]
fn reassignment_is_a_problem_only_below_the_minimum() {
    let mut cluster = healthy_cluster().with_topic("moved", &[&[1, 2]]);
    let (isr, adding_replicas) = (broker_ids(&[1]), broker_ids(&[2]));
    cluster.write_records([PartitionRecord {
        isr,
        adding_replicas,
        ..partition_record(&cluster, "moved")
    }]);
    assert_eq!(notes_of_healthy(&assess_now(&cluster)), "");
    let cluster = cluster.with_config(ConfigResource::topic("moved"), "min.insync.replicas", "2");
    let result = assess_now(&cluster);
    assert_eq!(format_problems(&result.problems), ["under_min_isr_partitions 1: moved-0"]);
    assert_eq!(actions(&result), "finish_reassignment [2]");
    let result = assess_now(&cluster.with_fenced_brokers(&[2]));
    assert_eq!(actions(&result), "check_brokers [2], check_brokers [2], replace_broker [2]");
}

#[test]
fn throttle_is_named_only_if_it_applies_to_a_missing_replica() {
    let broker = |id| ConfigResource::broker(BrokerId(id));
    for (resource, rate, list, entries, expected) in [
        (broker(3), RATES[1], FOLLOWER_LIST, "1:1, 0:3", "raise_throttle [3], "),
        (ConfigResource::cluster(), RATES[0], LEADER_LIST, "*", "raise_throttle [1], "),
        (broker(3), RATES[1], FOLLOWER_LIST, "1:3,0:2", ""),
        (broker(2), RATES[1], FOLLOWER_LIST, "*", ""),
        (broker(3), RATES[0], FOLLOWER_LIST, "*", ""),
    ] {
        let cluster = healthy_cluster()
            .with_partition_state("a-b", 0, &[1, 2], 1, &[])
            .with_config(resource, rate, "1")
            .with_config(ConfigResource::topic("a-b"), list, entries);
        assert_eq!(actions(&assess_now(&cluster)), format!("{expected}wait_for_replicas [3]"));
    }
}

#[test]
fn no_election_is_advised_for_a_single_replica() {
    let cluster =
        healthy_cluster().with_fenced_brokers(&[3]).with_partition_state("c", 0, &[3], -1, &[]);
    let result = assess_now(&cluster);
    assert!(!actions(&result).contains("elect"), "{result:?}");
    assert_eq!(
        result.causes["offline_partitions"],
        "1 partition waits for broker 3, or for your decision, without a time limit. No other replica exists."
    );
    let cluster = cluster.with_fenced_brokers(&[1]).with_partition_state("a-b", 0, &[], -1, &[1]);
    assert!(actions(&assess_now(&cluster)).ends_with("elect_leaders [1]"));
}

#[test]
fn drained_brokers_that_are_down_are_a_note() {
    let mut cluster = TestCluster::new().with_racks(&["a", "b", "b"]).with_fenced_brokers(&[2, 3]);
    cluster.quorum = healthy_cluster().quorum;
    assert_eq!(actions(&assess_now(&cluster)), "check_rack [2, 3], check_brokers [2, 3]");
    expect!["Brokers 2, 3 are down, and have no replicas. If one is no longer needed, unregister it with `yakt decommission ID`."].assert_eq(&notes_of_healthy(&assess_now(&cluster.with_topic("t", &[&[1]]))));
}

#[test]
fn loopback_address_is_a_note_only_beside_other_addresses_of_its_listener() {
    let advertising = |hosts: [[&str; 2]; 3]| {
        let mut cluster = healthy_cluster();
        for (id, hosts) in (1..).zip(hosts) {
            let mut record = cluster.image.broker(BrokerId(id)).unwrap().to_record();
            let endpoint = |(name, host): (&str, &str)| BrokerEndpoint {
                name: name.into(),
                host: host.into(),
                ..Default::default()
            };
            record.end_points = ["A", "B"].into_iter().zip(hosts).map(endpoint).collect();
            cluster.write_records([record]);
        }
        cluster
    };
    let notes = |hosts| notes_of_healthy(&assess_now(&advertising(hosts)));
    assert_eq!(notes([["a", "localhost"], ["b", "127.0.0.1"], ["c", "::1"]]), "");
    expect!["Broker 2 advertises a loopback address where other brokers do not, so clients on other hosts cannot reach it. Unless that is intended, correct advertised.listeners."].assert_eq(&notes([["a", "a"], ["b", "localhost"], ["c", "c"]]));

    let cluster = advertising([["localhost"; 2], ["b"; 2], ["c"; 2]]).with_partition_state(
        "a-b",
        0,
        &[1, 2],
        1,
        &[],
    );
    for (host, expected) in [("c", "correct_broker_address [1]"), ("a", "wait_for_replicas [3]")] {
        let hosts = [(BrokerId(1), "a".to_owned()), (BrokerId(3), host.to_owned())].into();
        assert_eq!(actions(&assess_after(&cluster, |it| it.brokers.hosts = hosts)), expected);
    }
}

#[test]
fn expired_certificate_is_a_problem_until_a_restart_or_a_newer_measurement() {
    let cluster = healthy_cluster();
    let epoch = cluster.image.broker(BrokerId(2)).unwrap().epoch;
    let measured_at =
        |time| BrokerMeasurement { measured_at: [(2, time)].into(), ..Default::default() };
    for (seen_epoch, other_time, expected) in
        [(epoch, 1, "replace_broker_certificate [2]"), (epoch, 3, ""), (epoch - 1, 1, "")]
    {
        let result = assess_after(&cluster, |it| {
            let expired_certificates = [(2, seen_epoch)].into();
            it.reports[1].measurement =
                Some(BrokerMeasurement { expired_certificates, ..measured_at(2) });
            it.reports[2].measurement = Some(measured_at(other_time));
        });
        assert_eq!(actions(&result), expected);
    }
}

#[test]
fn full_disk_is_a_note_and_then_the_first_step_for_its_broker() {
    let cluster = healthy_cluster();
    let (now, epoch) = (cluster.now, cluster.image.broker(BrokerId(2)).unwrap().epoch);
    let measure = |usable_bytes, age_ms: i64| {
        let mut measurement = BrokerMeasurement::default();
        measurement.note_volumes(
            BrokerId(2),
            epoch,
            &[(100, 50), (100, usable_bytes)],
            now - age_ms - 1,
        );
        // The leader measures when a directory has failed, and gets no size of that one.
        let mut later = BrokerMeasurement::default();
        later.note_volumes(BrokerId(1), epoch, &[(100, 50)], now);
        later.note_volumes(BrokerId(2), epoch, &[(100, 50), (-1, -1)], now);
        move |it: &mut Observed| {
            it.reports[0].measurement = Some(later);
            it.reports[1].measurement = Some(measurement);
        }
    };
    let notes = |edit| notes_of_healthy(&assess_after(&cluster, edit));
    assert_eq!([measure(6, 0), measure(5, DISK_MEASUREMENT_AGE_MS_MAX + 1)].map(notes), ["", ""]);
    expect!["Broker 2 had a nearly full disk at the last measurement, which GET /v1/disks repeats. Free space or move replicas: see docs/balance.md."].assert_eq(&notes(measure(5, 0)));
    let result = assess_after(&cluster.with_fenced_brokers(&[2]), measure(5, 0));
    assert_eq!(
        actions(&result),
        "free_broker_disk_space [2], check_brokers [2], replace_broker [2]"
    );
}

#[test]
fn incomplete_topics_are_a_note_whose_names_need_describe() {
    let mut cluster = healthy_cluster().with_topic("empty", &[]);
    let first_partition = partition_record(&cluster, "c");
    cluster.write_records([PartitionRecord { partition_id: 2, ..first_partition.clone() }]);
    let mut result = assess_now(&cluster);
    expect!["Kafka's tools fail on 2 topics without partitions, or with a gap in the partition ids. Add the missing ids from 0 on with POST /create_partition. After that, kafka-topics.sh can also delete a topic. This concerns c, empty."].assert_eq(&notes_of_healthy(&result));
    cluster.settings.authorizer_is_set = true;
    result.hide_from(&cluster.decision_context(0).view);
    assert!(result.notes.len() == 1 && !format!("{result:?}").contains("empty"), "{result:?}");

    cluster.write_records([PartitionRecord { partition_id: 1, ..first_partition }]);
    cluster
        .write_records(["empty", "a-b"].map(|name| RemoveTopicRecord { topic_id: topic_id(name) }));
    assert_eq!(notes_of_healthy(&assess_now(&cluster)), "");
}
