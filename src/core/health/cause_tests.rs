//! The status names the true cause after a change of addresses, beside stand-ins, and after an outage.

use std::collections::BTreeMap;

use expect_test::expect;

use super::assessment_tests::{Observed, actions, assess_after, assess_elections};
use super::election_waits::EXAMINED_MAX;
use super::tests::healthy_cluster;
use super::*;
use crate::base::ids::{BrokerId, Endpoint, Uuid, Voter};
use crate::observations::quorum_observation::PeerContact;
use crate::records::control::ControlRecord;
use crate::records::{PartitionRecord, RegisterBrokerRecord};
use crate::rules::Decision;
use crate::rules::test_cluster::{TestCluster, broker_ids};

/// Writes the voters 3000 and up at these hosts.
fn write_voters(cluster: &mut TestCluster, hosts: &str) {
    let voter = |(id, host): (i32, &str)| Voter {
        id: BrokerId(id),
        directory_id: Uuid::from_u128(id as u128),
        endpoints: vec![Endpoint { name: "CONTROLLER".into(), host: host.into(), port: 9093 }],
    };
    let record = ControlRecord::KRaftVoters((3000..).zip(hosts.split(' ')).map(voter).collect());
    let (offset, epoch) = (cluster.image.end_offset(), cluster.quorum.epoch);
    cluster.image.apply_control(offset, epoch, cluster.now, &[record]).unwrap();
}

#[test]
fn broker_needs_bootstrap_servers_only_if_it_knows_no_present_address() {
    // The changes of the voters after "a b c", the time from then to the fencing, and whether a heartbeat lies between.
    let cases: [(&[&str], i64, bool, bool); 8] = [
        (&["x y z"], 9_000, false, true),
        (&["x b c", "x y c", "x y z"], 9_000, false, true),
        (&["x"], 9_000, false, true),
        (&[], 9_000, false, false),
        (&["x y c"], 9_000, false, false),
        (&["b c a"], 9_000, false, false),
        (&["x y z"], 9_000, true, false),
        (&["x y z"], 60_000, false, false),
    ];
    for (changes, fencing_ms, has_heartbeat, is_stranded) in cases {
        let mut cluster = healthy_cluster();
        write_voters(&mut cluster, "a b c");
        cluster.advance_clocks(1_000);
        changes.iter().for_each(|hosts| write_voters(&mut cluster, hosts));
        let heartbeat_time = cluster.now + if has_heartbeat { 1 } else { -1 };
        cluster.advance_clocks(fencing_ms);
        let result = assess_after(&cluster.with_fenced_brokers(&[2]), |it| {
            it.brokers.heartbeat_times.insert(BrokerId(2), heartbeat_time);
        });
        let first = if is_stranded { "set_bootstrap_servers" } else { "check_brokers" };
        assert_eq!(actions(&result), format!("{first} [2], replace_broker [2]"), "{changes:?}");
    }
}

#[test]
fn broker_that_was_down_during_a_move_gets_the_addresses_until_it_registers() {
    let mut cluster = healthy_cluster();
    write_voters(&mut cluster, "a b");
    let mut cluster = cluster.with_fenced_brokers(&[2]);
    cluster.advance_clocks(3_600_000);
    write_voters(&mut cluster, "x y");
    let result = assess_after(&cluster, |_| {});
    expect!["Broker 2 has not registered since the addresses of the controllers changed."]
        .assert_eq(&result.causes["fenced_brokers"]);
    expect!["Set controller.quorum.bootstrap.servers=x:9093,y:9093 on broker 2, and start or restart it. A changed controller.quorum.voters is not enough."]
        .assert_eq(&next_steps(&result.remedies)[0].text);

    let registration = cluster.image.broker(BrokerId(2)).unwrap().to_record();
    let (broker_epoch, incarnation_id) = (cluster.image.end_offset(), Uuid::from_u128(77));
    cluster.write_records([RegisterBrokerRecord { broker_epoch, incarnation_id, ..registration }]);
    assert!(actions(&assess_after(&cluster, |_| {})).starts_with("check_brokers [2]"));
}

#[test]
fn moved_controller_names_its_former_addresses_and_corrects_the_advice_of_its_leader() {
    let mut alone = healthy_cluster();
    (alone.quorum.node_id, alone.quorum.leader, alone.quorum.active) = (3001, None, false);
    let keeps_away = |contact| {
        move |it: &mut Observed| {
            for id in broker_ids(&[3000, 3002]) {
                it.quorum.former_addresses.insert(id, format!("old{}:9093", id.0));
                it.quorum.contacts.insert(id, contact);
            }
        }
    };
    // After a move of all voters, they answer at the addresses in the file.
    assert!(!actions(&assess_after(&alone, keeps_away(PeerContact::Answers))).contains("moved"));
    let own = assess_after(&alone, keeps_away(PeerContact::ClosedPort));
    assert!(actions(&own).starts_with("correct_moved_controller [3001]"), "{own:?}");
    assert!(own.remedies[0].text.contains("3000@old3000:9093, 3002@old3002:9093"), "{own:?}");

    let fallbacks = "replace_controller_directory [3002], remove_controller [3002]";
    for (silent, expected) in [
        (&[3001][..], "correct_moved_controller [3001]".to_owned()),
        (
            &[3001, 3002],
            format!("correct_moved_controller [3001], start_controllers [3002], {fallbacks}"),
        ),
        (&[3002], format!("start_controllers [3002], {fallbacks}")),
    ] {
        let mut leader = assess_after(&healthy_cluster(), |it| {
            it.replicas.retain(|row| !silent.contains(&row.id.0));
            let contacts = silent.iter().map(|id| (BrokerId(*id), PeerContact::ClosedPort));
            it.quorum.contacts = BTreeMap::from_iter(contacts);
        });
        let HealthAssessment { problems, remedies, causes, .. } = &mut leader;
        correct_advice_for_moved_controller(&own.remedies, problems, remedies, causes);
        assert_eq!(actions(&leader), expected);
        for text in [&*leader.problems[0].hint, &leader.causes["offline_controllers"]] {
            assert_eq!(
                text.contains("3001 runs, but keeps away"),
                silent.contains(&3001),
                "{text}"
            );
        }
    }
}

#[test]
fn no_wait_is_advised_for_a_replica_that_a_stand_in_keeps_out_of_sync() {
    for (stand_ins, expected) in [
        (&[1][..], "replace_stand_ins [1]"),
        (&[3], "replace_stand_ins [3]"),
        (&[1, 3], "replace_stand_ins [1, 3]"),
        (&[2], "wait_for_replicas [3]"),
    ] {
        let mut cluster = healthy_cluster().with_partition_state("a-b", 0, &[1, 2], 1, &[]);
        for id in broker_ids(stand_ins) {
            let registration = cluster.image.broker(id).unwrap().to_record();
            let record = RegisterBrokerRecord { end_points: Vec::new(), ..registration };
            let decision = Decision::write(vec![record.into()], ());
            cluster.apply_decision(Decision { sessionless: vec![id], ..decision });
        }
        assert_eq!(actions(&assess_after(&cluster, |_| {})), expected);
    }
}

#[test]
fn only_the_active_controller_says_that_an_election_is_due() {
    let cluster = healthy_cluster().with_partition_state("a-b", 0, &[], -1, &[1]);
    expect!["1 partition waits only for an election that is due."]
        .assert_eq(&assess_elections(&cluster).0.causes["offline_partitions"]);
    expect!["Only an active controller knows the wait of 1 partition."]
        .assert_eq(&assess_after(&cluster, |_| {}).causes["offline_partitions"]);
}

#[test]
#[ignore = "it takes long"]
fn scan_holds_a_limited_number_of_elections_and_says_so() {
    let replicas = vec![&[1, 2][..]; EXAMINED_MAX + 2];
    let mut cluster =
        TestCluster::new().with_brokers(2).with_topic("a", &replicas).with_fenced_brokers(&[1]);
    let (isr, leader) = (broker_ids(&[1]), BrokerId(-1));
    let records = cluster.image.partitions().map(|view| view.to_owned().to_record());
    let records: Vec<_> =
        records.map(|it| PartitionRecord { isr: isr.clone(), leader, ..it }).collect();
    cluster.write_records(records);
    expect!["100000 partitions wait for broker 1, or for your decision, without a time limit. Only `yakt elect --topic NAME` shows the wait of 2 further partitions."]
        .assert_eq(&assess_elections(&cluster).0.causes["offline_partitions"]);
}
