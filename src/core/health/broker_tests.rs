//! Which broker the problems name, and what their hints advise.

use std::sync::Arc;

use expect_test::{Expect, expect};

use super::broker_faults::CONTACT_AGE_MS_MAX;
use super::recent_events::{DROP_AGE_MS_MIN, RECENT_MS};
use super::*;
use crate::base::ids::directory;
use crate::base::ids::{BrokerId, ConfigResource};
use crate::records::batch::Batch;
use crate::records::{
    BrokerEndpoint, BrokerRegistrationChangeRecord, NoOpRecord, PartitionChangeRecord, Record,
    RegisterBrokerRecord,
};
use crate::rules::brokers::broker_changes::change_of;
use crate::rules::test_cluster::{TestCluster, broker_ids, topic_id};

const DAY_MS: i64 = 86_400_000;

/// A cluster whose log is read as a node reads it.
struct WatchedCluster {
    cluster: TestCluster,
    evidence: BrokerEvidence,
}

impl WatchedCluster {
    /// Brokers 1 to 4. Partitions 0 to 2 of `t` are led by brokers 1 to 3; `idle` never changes its ISR.
    fn new() -> Self {
        let cluster = TestCluster::new()
            .with_racks(&["a", "b", "b", "c"])
            .with_topic("t", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]])
            .with_topic("idle", &[&[4, 1]])
            .with_config(ConfigResource::topic("t"), "min.insync.replicas", "2");
        Self { cluster, evidence: BrokerEvidence::default() }
    }

    fn commit(&mut self, record: impl Into<Record>, is_requested: bool) {
        self.commit_batch(vec![record.into()], is_requested);
    }

    fn commit_batch(&mut self, records: Vec<Record>, is_requested: bool) {
        self.commit_from(records, is_requested, false);
    }

    fn commit_from(&mut self, records: Vec<Record>, is_requested: bool, is_fencing: bool) {
        let image = self.cluster.image.clone();
        let version = image.features().metadata_version().unwrap();
        let batch =
            Batch::build(image.end_offset(), 1, self.cluster.now, version, &records).unwrap();
        let events = Arc::make_mut(&mut self.evidence.events);
        self.cluster.write_records(records);
        events.note_batch(&batch, [&image, &self.cluster.image], |_| is_requested, |_| is_fencing);
        events.forget_outdated(&self.cluster.image);
    }

    fn set_isr(&mut self, index: i32, isr: &[i32], elr: &[i32]) {
        self.commit(isr_change(index, isr, elr), true);
    }

    fn set_fenced(&mut self, id: i32, fenced: i8, is_requested: bool) {
        let change = change_of(self.cluster.image.broker(BrokerId(id)).unwrap());
        self.commit(BrokerRegistrationChangeRecord { fenced, ..change }, is_requested);
    }

    fn problems(&self) -> Vec<HealthProblem> {
        let view = self.cluster.decision_context(0).view;
        let evidence = HealthEvidence::of(view, self.cluster.now, None);
        tests::known_problems_of(&HealthEvidence { brokers: self.evidence.clone(), ..evidence })
    }

    fn names(&self) -> Vec<String> {
        let line = |it: &HealthProblem| format!("{} {}", it.name, it.objects.join(","));
        self.problems().iter().map(line).collect()
    }

    fn hint(&self, name: &str) -> String {
        self.problems().into_iter().find(|it| it.name == name).unwrap().hint.into_owned()
    }

    fn assert_problems(&self, expected: Expect) {
        let text =
            |it: &HealthProblem| format!("{} {}\n  {}\n", it.name, it.objects.join(","), it.hint);
        expected.assert_eq(&self.problems().iter().map(text).collect::<String>());
    }
}

fn isr_change(index: i32, isr: &[i32], elr: &[i32]) -> PartitionChangeRecord {
    PartitionChangeRecord {
        topic_id: topic_id("t"),
        partition_id: index,
        isr: Some(broker_ids(isr)),
        eligible_leader_replicas: Some(broker_ids(elr)),
        ..PartitionChangeRecord::default()
    }
}

#[test]
fn leader_that_drops_all_followers_is_named() {
    let mut watched = WatchedCluster::new();
    watched.set_isr(0, &[1], &[2, 3]);
    assert_eq!(
        watched.names(),
        ["under_min_isr_partitions t-0", "under_replicated_partitions t-0"]
    );
    watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
    watched.assert_problems(expect![[r#"
        under_min_isr_partitions t-0
          Producers with acks=all are refused. Broker 1 has a problem of its own: repair that first.
        isolated_leaders 1
          Broker 1 has dropped brokers 2, 3 from its ISRs. Check the network and the firewalls at the listeners of broker 1. To move the leaders away from broker 1, read the plan of `yakt demote 1`, and confirm it. Do this only if you cannot repair the cause. That can lose records that were written with acks=1.
        under_replicated_partitions t-0
          Replicas are out of sync. Broker 1 has a problem of its own: repair that first.
    "#]]);
    watched.set_isr(0, &[1], &[]);
    let hint = watched.hint("isolated_leaders");
    assert!(
        hint.contains("Do not stop it: it has the only complete replica of 1 partition.")
            && !hint.contains("demote"),
        "{hint}"
    );
    watched.set_isr(0, &[1, 2, 3], &[]);
    assert_eq!(watched.problems(), []);
}

#[test]
fn leader_that_sends_from_another_address_than_it_advertises_is_not_blamed_on_a_firewall() {
    for (isr, elr, problem) in
        [(&[1][..], &[2, 3][..], "isolated_leaders"), (&[1, 2], &[], "under_replicated_partitions")]
    {
        let mut watched = WatchedCluster::new();
        watched.evidence.unadvertised_sources.insert(BrokerId(1), "192.0.2.9".parse().unwrap());
        assert_eq!(watched.problems(), [], "that alone is no fault");
        watched.set_isr(0, isr, elr);
        watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
        let hint = watched.hint(problem);
        let cause = "Broker 1 sends its heartbeats from 192.0.2.9, but advertises localhost.";
        assert!(
            hint.contains(cause) && hint.contains("Compare advertised.listeners of broker 1"),
            "{hint}"
        );
        assert!(!hint.contains("network"), "{hint}");
    }
}

#[test]
fn long_fencing_blames_no_leader_and_its_unclean_elections_count() {
    let mut watched = WatchedCluster::new();
    let unclean_election =
        PartitionChangeRecord { leader: 3, leader_recovery_state: 1, ..isr_change(1, &[3], &[]) };
    let slice = vec![isr_change(0, &[1], &[2, 3]).into(), unclean_election.into()];
    watched.commit_from(slice, false, true);
    watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
    let names = watched.names();
    assert!(names.contains(&"unclean_elections t-1".to_owned()), "{names:?}");
    assert!(!names.iter().any(|name| name.starts_with("isolated_")), "{names:?}");
}

#[test]
fn broker_that_leaders_drop_is_named_with_the_partitions_that_it_leads() {
    let mut watched = WatchedCluster::new();
    watched.set_isr(1, &[2, 3], &[]);
    watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
    watched.assert_problems(expect![[r#"
        under_replicated_partitions t-1
          Replicas are out of sync. Replication fails between brokers that run: leader 2 has dropped broker 1. Check the disks, the network and the load of brokers 1, 2.
    "#]]);
    watched.set_isr(2, &[3, 2], &[]);
    watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
    watched.assert_problems(expect![[r#"
        partitions_of_dropped_brokers t-0
          They may take no writes, although their replicas are in sync. Broker 1 has a problem of its own: repair that first.
        dropped_brokers 1
          Broker 1 was dropped by brokers 2, 3, and leads 1 partition. Check the disks, the network and the load of broker 1. To move the leaders away from broker 1, read the plan of `yakt demote 1`, and confirm it. That can lose records that were written with acks=1.
        under_replicated_partitions t-1,t-2
          Replicas are out of sync. Broker 1 has a problem of its own: repair that first.
    "#]]);
    // Cut off in both directions, it is still the only one at fault.
    watched.set_isr(0, &[1], &[2, 3]);
    watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
    assert_eq!(watched.names()[2..4], ["isolated_leaders 1", "dropped_brokers 1"]);
}

#[test]
fn leader_is_not_blamed_for_followers_whose_metadata_stands_still() {
    let mut watched = WatchedCluster::new();
    watched.evidence.standstill_ms =
        [(1, 2_000), (2, 31_000), (3, 31_000)].map(|(id, ms)| (BrokerId(id), ms)).into();
    watched.set_isr(0, &[1], &[2, 3]);
    watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
    let expected = [
        "brokers_without_metadata 2,3",
        "under_min_isr_partitions t-0",
        "partitions_of_dropped_brokers t-1,t-2",
        "dropped_brokers 2,3",
        "under_replicated_partitions t-0",
    ];
    assert_eq!(watched.names(), expected);
}

#[test]
fn restarted_broker_is_advised_by_its_state_and_is_not_blamed() {
    let mut watched = WatchedCluster::new();
    watched.set_isr(1, &[2, 3], &[]);
    watched.set_isr(2, &[3, 2], &[]);
    watched.evidence.heartbeat_times.insert(BrokerId(1), watched.cluster.now);
    watched.set_fenced(1, 1, false);
    let advice = |watched: &WatchedCluster| {
        watched.hint("under_replicated_partitions").replace("Replicas are out of sync. ", "")
    };
    assert!(advice(&watched).starts_with("Check whether broker 1 runs."), "it is only silent");
    let epoch = watched.cluster.image.broker(BrokerId(1)).unwrap().epoch;
    watched.evidence.ended_processes.insert((BrokerId(1), epoch));
    let start = "Start broker 1. If it exits or stays fenced, its log says why.";
    assert_eq!(advice(&watched), start, "the heartbeat preceded the crash");
    watched.cluster.advance_clocks(1);
    watched.evidence.heartbeat_times.insert(BrokerId(1), watched.cluster.now);
    let wait = "Broker 1 runs, and is starting or stopping. If that lasts, see its log.";
    assert_eq!([advice(&watched), watched.hint("fenced_brokers")], [wait, wait]);
    watched.cluster.advance_clocks(CONTACT_AGE_MS_MAX + 1);
    assert_eq!(advice(&watched), start);
    watched.set_fenced(1, -1, true);
    watched.cluster.advance_clocks(DROP_AGE_MS_MIN);
    assert_eq!(watched.names(), ["under_replicated_partitions t-1,t-2"]);
    assert!(advice(&watched).starts_with("Broker 1 runs: wait until it has caught up."));
}

#[test]
fn broker_flaps_after_three_failures_until_it_is_stopped_or_stable() {
    let mut watched = WatchedCluster::new();
    let fence_and_return = |watched: &mut WatchedCluster, is_requested| {
        watched.set_fenced(1, 1, is_requested);
        watched.set_fenced(1, -1, true);
        watched.cluster.advance_clocks(30_000);
        watched.problems().len()
    };
    let requests = [true, true, true, false, false, false, false, true, false, false, false];
    let counts = requests.map(|is_requested| fence_and_return(&mut watched, is_requested));
    assert_eq!(counts, [0, 0, 0, 0, 0, 1, 1, 0, 0, 0, 1]);
    assert!(watched.hint("flapping_brokers").contains("Stop broker 1 if `yakt can-stop 1` agrees"));
    watched.set_fenced(1, 1, false);
    assert!(watched.hint("fenced_brokers").starts_with("Check whether broker 1 runs."));
    watched.cluster.advance_clocks(RECENT_MS);
    assert_eq!(watched.names(), ["fenced_brokers 1"]);
}

#[test]
fn broker_without_replicas_is_a_problem_for_ten_minutes_after_a_crash() {
    let mut watched = WatchedCluster::new();
    (5..=6).for_each(|id| watched.cluster.add_broker(id, None));
    watched.set_fenced(5, 1, true);
    assert_eq!(watched.names(), [""; 0], "an orderly stop is a scale-down");
    watched.set_fenced(6, 1, false);
    watched.cluster.advance_clocks(RECENT_MS);
    assert_eq!(watched.names(), ["fenced_brokers 6"]);
    watched.cluster.advance_clocks(1);
    assert_eq!(watched.names(), [""; 0]);
}

/// The log of Apache's controllers does not show which records a request has caused.
#[test]
fn controlled_shutdown_between_two_images_is_no_failure() {
    let mut watched = WatchedCluster::new();
    for _ in 0..3 {
        let broker = watched.cluster.image.broker(BrokerId(1)).unwrap();
        let registration = broker.to_record();
        let changes = [
            BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change_of(broker) },
            BrokerRegistrationChangeRecord { fenced: 1, ..change_of(broker) },
        ];
        watched.commit_batch(changes.into_iter().map(Record::from).collect(), false);
        watched.commit(registration, false);
    }
    assert_eq!(watched.problems(), []);
}

#[test]
fn operator_is_asked_to_name_a_broker_only_if_kafkas_choice_has_a_new_directory() {
    for (eligible_broker, must_name) in [(3, true), (2, false)] {
        let mut watched = WatchedCluster::new();
        let directories =
            Some(vec![directory::UNASSIGNED, directory::UNASSIGNED, directory::REPLACED]);
        let change = isr_change(0, &[], &[eligible_broker]);
        watched.commit(PartitionChangeRecord { leader: -1, directories, ..change }, false);
        let hint = &watched.problems()[0].hint;
        assert_eq!(hint.contains("A log directory of broker 3 has changed"), must_name, "{hint}");
        assert_eq!(hint.contains("--broker ID"), must_name, "{hint}");
    }
}

#[test]
fn offline_partitions_name_the_broker_that_they_wait_for() {
    let mut watched = WatchedCluster::new();
    watched.commit(PartitionChangeRecord { leader: -1, ..isr_change(0, &[], &[3]) }, false);
    watched.set_fenced(2, 1, false);
    assert!(!watched.names().contains(&"offline_racks b".to_owned()));
    watched.set_fenced(3, 1, false);
    watched.assert_problems(expect![[r#"
        offline_partitions t-0
          Clients can neither read nor write. 1 partition waits for broker 3, or for your decision, without a time limit. Check whether broker 3 runs. If it does not, start it. If it does, see its log, and check its connection to the controllers. If this lasts, `yakt elect` shows the candidates and what an election could lose. Only if broker 3 cannot return with its disks, read the plan of `yakt elect`, and confirm it as docs/lost-broker.md describes. That can lose the records that only the missing replicas have.
        offline_racks b
          Check the power and the network of brokers 2, 3. Stop no broker of another rack meanwhile.
        under_replicated_partitions t-0
          Replicas are out of sync. Check whether brokers 2, 3 run. If one does not, start it. If it does, see its log, and check its connection to the controllers.
        fenced_brokers 2,3
          Check whether brokers 2, 3 run. If one does not, start it. If it does, see its log, and check its connection to the controllers. If a broker is lost permanently, replace or decommission it: see docs/lost-broker.md. That can lose the records of which it has the only copy.
    "#]]);
    // Apache's controllers carry out no command of YAKt.
    watched.cluster.quorum.node_id = -1;
    assert!(watched.problems().iter().all(|problem| !problem.hint.contains("`yakt")));
}

#[test]
fn unclean_election_is_shown_for_ten_minutes() {
    let mut watched = WatchedCluster::new();
    watched.commit(PartitionChangeRecord { leader: 2, ..isr_change(0, &[1, 2, 3], &[]) }, true);
    assert_eq!(watched.problems(), []);
    let election = isr_change(1, &[3], &[]);
    watched
        .commit(PartitionChangeRecord { leader: 3, leader_recovery_state: 1, ..election }, false);
    watched.commit(
        PartitionChangeRecord { leader_recovery_state: 0, ..isr_change(1, &[3, 1, 2], &[]) },
        true,
    );
    watched.cluster.advance_clocks(60_000);
    let hint = watched.hint("unclean_elections");
    assert!(
        hint.contains("equal logs can lack the newest records. This warning ends in 9 min."),
        "{hint}"
    );
    watched.cluster.advance_clocks(RECENT_MS - 60_000);
    assert_eq!(watched.names(), ["unclean_elections t-1"]);
    watched.cluster.advance_clocks(1);
    assert_eq!(watched.problems(), []);
}

#[test]
fn silent_listener_of_an_active_broker_is_named() {
    let mut watched = WatchedCluster::new();
    watched.evidence.silent_listeners.insert(BrokerId(1), "127.0.0.1:9001".parse().unwrap());
    watched.assert_problems(expect![[r#"
        unreachable_brokers 1
          Clients may be cut off, too. Broker 1: 127.0.0.1:9001. Check the network and the firewalls at the listeners of broker 1. To move the leaders away from broker 1, read the plan of `yakt demote 1`, and confirm it. That can lose records that were written with acks=1.
    "#]]);
    watched.set_fenced(1, 1, true);
    assert_eq!(watched.names(), ["fenced_brokers 1"]);
}

#[test]
fn running_brokers_on_several_hosts_must_not_advertise_only_the_same_addresses() {
    let mut watched = WatchedCluster::new();
    for (id, names) in [(5, ["a", "b"]), (6, ["b", "a"]), (7, ["a", "c"])] {
        let endpoint = |host: &str| BrokerEndpoint {
            name: host.into(),
            host: host.into(),
            ..Default::default()
        };
        let (broker_id, end_points) = (BrokerId(id), names.map(endpoint).into());
        let record = RegisterBrokerRecord { broker_id, end_points, ..Default::default() };
        watched.commit(RegisterBrokerRecord { fenced: false, ..record }, true);
    }
    watched.cluster.advance_clocks(1);
    watched.evidence.heartbeat_times =
        [5, 6, 7].map(|id| (BrokerId(id), watched.cluster.now)).into();
    watched.evidence.hosts = [5, 6, 7].map(|id| (BrokerId(id), "one".to_owned())).into();
    assert_eq!(watched.problems(), []);
    watched.evidence.hosts = [5, 6, 7].map(|id| (BrokerId(id), id.to_string())).into();
    watched.assert_problems(expect![[r#"
        shared_broker_addresses 5,6
          Clients and followers can reach only one of them there. Brokers 5, 6 advertise a:0, b:0. Compare advertised.listeners of brokers 5, 6 with their hosts. Correct each wrong file, and restart its broker if `yakt can-stop ID` agrees. If it refuses, see docs/maintain.md.
    "#]]);
    watched.evidence.heartbeat_times.remove(&BrokerId(5));
    assert_eq!(watched.problems(), []);
}

#[test]
fn unfenced_broker_needs_a_recent_heartbeat() {
    let mut watched = WatchedCluster::new();
    watched.evidence.receives_heartbeats = true;
    assert_eq!(watched.names(), ["unconfirmed_brokers 1,2,3,4"]);
    let now = watched.cluster.now;
    let heartbeat = |(id, age_ms): (i32, i64)| (BrokerId(id), now - age_ms);
    watched.evidence.heartbeat_times = [(1, 0), (2, 5_500), (3, 5_501)].map(heartbeat).into();
    watched.evidence.standstill_ms.insert(BrokerId(3), 60_000);
    assert_eq!(watched.names(), ["unconfirmed_brokers 3,4"]);
    watched.cluster.settings.broker_session_timeout_ms = 60_000;
    assert_eq!(watched.names(), ["brokers_without_metadata 3", "unconfirmed_brokers 4"]);
}

#[test]
fn observer_needs_a_recent_fetch_of_each_broker() {
    let mut watched = WatchedCluster::new();
    watched.cluster.quorum.node_id = -1;
    assert!(watched.names().contains(&"unconfirmed_brokers 1,2,3,4".to_owned()));
}

#[test]
fn node_without_a_leader_does_not_advise_to_give_up_a_broker() {
    let mut watched = WatchedCluster::new();
    watched.commit(PartitionChangeRecord { leader: -1, ..isr_change(0, &[], &[3]) }, false);
    watched.set_fenced(3, 1, false);
    let can_lose_records = |watched: &WatchedCluster| {
        ["offline_partitions", "fenced_brokers"].map(|it| watched.hint(it).contains("can lose"))
    };
    assert_eq!(can_lose_records(&watched), [true, true]);
    (watched.cluster.quorum.leader, watched.cluster.quorum.active) = (None, false);
    assert_eq!(can_lose_records(&watched), [false, false]);
}

#[test]
fn broker_that_was_fenced_under_a_wrong_clock_is_seen_to_run() {
    let mut watched = WatchedCluster::new();
    watched.cluster.now += DAY_MS;
    watched.set_fenced(1, 1, false);
    watched.cluster.now -= DAY_MS;
    watched.evidence.heartbeat_times.insert(BrokerId(1), watched.cluster.now);
    assert!(watched.hint("fenced_brokers").starts_with("Broker 1 runs"));
    watched.cluster.advance_clocks(CONTACT_AGE_MS_MAX + 1);
    assert!(watched.hint("fenced_brokers").starts_with("Check whether broker 1 runs."));
}

#[test]
fn events_under_a_wrong_clock_count_from_its_correction() {
    let mut watched = WatchedCluster::new();
    watched.cluster.now += DAY_MS;
    [1, -1, 1, -1, 1, -1].into_iter().for_each(|fenced| watched.set_fenced(4, fenced, false));
    let change = isr_change(1, &[3, 1, 2], &[]);
    watched.commit(PartitionChangeRecord { leader: 3, leader_recovery_state: 1, ..change }, false);
    watched.set_isr(0, &[1], &[2, 3]);
    watched.cluster.now -= DAY_MS;
    watched.commit(NoOpRecord {}, false);
    let problems = ["isolated_leaders 1", "flapping_brokers 4", "unclean_elections t-1"];
    let mut shown_after = |ms| {
        watched.cluster.advance_clocks(ms);
        problems.map(|it| watched.names().contains(&it.to_owned()))
    };
    assert_eq!(shown_after(DROP_AGE_MS_MIN), [true, true, true]);
    assert_eq!(shown_after(RECENT_MS), [true, false, false]);
}
