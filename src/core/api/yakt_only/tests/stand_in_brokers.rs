//! The controller extends an ISR only where no record can exist, and sends clients to running nodes.

use SessionlessStatus::{Alive, Closed, Fenced};

use super::*;
use crate::base::features::gate;
use crate::base::ids::{ReplicaState, directory};
use crate::image::extra_state::CLOSED_MAX;
use crate::records::{Record, RegisterBrokerRecord};
use crate::rules::BrokerChangePlan;
use crate::rules::brokers::broker_changes::{RECORDS_PER_SLICE_MAX, add_plan};
use crate::rules::brokers::client_endpoints::{
    ReachableBrokers, broker_node, controller_for_clients,
};
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::partition_change::Election;
use crate::rules::test_cluster::raw_ids;

/// Without directories, without ELR, and with both.
const LEVELS: [i16; 3] = [METADATA_VERSION_MIN, gate::DIRECTORIES, METADATA_VERSION_MAX];

/// A cluster with the topic `t`.
struct OneTopic(TestCluster);

impl OneTopic {
    /// The stand-ins 1 to 5, and a partition on 1, 2 and 3.
    fn new(level: i16, isr: &[i32]) -> Self {
        let mut cluster = Self(TestCluster::at_version(level));
        (1..=5).for_each(|id| cluster.register(id));
        cluster.create_topic(1, isr);
        cluster
    }

    fn apply(&mut self, request: YaktRequest) {
        apply_request(&mut self.0, request);
    }

    fn register(&mut self, id: i32) {
        self.apply(YaktRequest::RegisterBroker(register_request(id)));
    }

    /// The stand-ins 1 to `count`, and a partition on all of them.
    fn with_replicas(level: i16, count: i32) -> Self {
        let mut cluster = Self(TestCluster::at_version(level));
        (1..=count).for_each(|id| cluster.register(id));
        cluster.create_topic_on(&Vec::from_iter(1..=count), 1, &[]);
        cluster
    }

    fn create_topic(&mut self, partition_count: i32, isr: &[i32]) {
        self.create_topic_on(&[1, 2, 3], partition_count, isr);
    }

    fn create_topic_on(&mut self, replicas: &[i32], partition_count: i32, isr: &[i32]) {
        self.apply(YaktRequest::CreateTopic(CreateEmptyTopic { name: "t".to_owned() }));
        let topic_id = self.0.image.topic_by_name("t").unwrap().id();
        for index in 0..partition_count {
            let (replicas, isr) = (replicas.to_vec(), isr.to_vec());
            let request = CreateOnePartition { topic_id, index, replicas, isr, leader: None };
            self.apply(YaktRequest::CreatePartition(request));
        }
    }

    fn update(&self, id: i32) -> UpdateSessionlessBroker {
        update_request(self.0.image.broker(id.into()).unwrap().incarnation_id)
    }

    fn set_status(&mut self, id: i32, status: SessionlessStatus) {
        let request = UpdateSessionlessBroker { status: Some(status), ..self.update(id) };
        self.apply(match status {
            Closed => YaktRequest::UnregisterBroker { incarnation_id: request.incarnation_id },
            _ => YaktRequest::ChangeBroker(request),
        });
    }

    fn set_address(&mut self, id: i32, host: &str, port: u16) {
        let (host, port) = (Some(host.to_owned()), Some(port));
        self.apply(YaktRequest::ChangeBroker(UpdateSessionlessBroker {
            host,
            port,
            ..self.update(id)
        }));
    }

    fn move_replicas(&mut self, adding: &[i32], removing: &[i32]) {
        let epoch = self.partition().partition_epoch;
        let (adding, removing) = (adding.to_vec(), removing.to_vec());
        self.apply(YaktRequest::MoveReplicas(ChangeReplicas {
            topic_id: None,
            index: 0,
            adding,
            removing,
        }));
        assert_eq!(self.partition().partition_epoch, epoch + 1);
    }

    /// A new process of a Kafka broker registers with a new disk, and is unfenced.
    fn start_process(&mut self, id: i32) {
        let unique_id = Uuid::from_u128(50_000 + self.0.image.end_offset() as u128);
        let record = RegisterBrokerRecord {
            broker_id: id.into(),
            incarnation_id: unique_id,
            broker_epoch: self.0.image.end_offset(),
            fenced: true,
            log_dirs: vec![unique_id],
            ..RegisterBrokerRecord::default()
        };
        self.run_plan(|ctx| BrokerChangePlan::restart(ctx, record, false));
        // The broker assigns its replica to its directory before it asks to be unfenced.
        let (mut partition, position) = (self.partition(), id as usize - 1);
        if partition.directories[position] != directory::REPLACED {
            partition.directories[position] = unique_id;
            self.0.write_records([partition.to_record()]);
        }
        self.run_plan(|ctx| BrokerChangePlan::unfence(ctx.image.broker(id.into()).unwrap()));
    }

    fn run_plan(&mut self, plan: impl FnOnce(&DecisionContext<'_>) -> BrokerChangePlan) {
        let ctx = self.0.decision_context(0);
        let decision = add_plan(Decision::answer(()), &ctx, plan(&ctx));
        self.0.apply_decision(decision);
    }

    /// The leaders that were elected since the last call. An election that is reported as unclean has a `!`.
    fn take_elections(&mut self) -> String {
        let elections = self.0.take_raw_records().into_iter().filter_map(|record| match record {
            Record::PartitionChange(change) if change.leader >= 0 => Some(format!(
                "{}{}",
                change.leader,
                if change.leader_recovery_state == 1 { "!" } else { "" }
            )),
            _ => None,
        });
        elections.collect::<Vec<_>>().join(" ")
    }

    fn partition(&self) -> crate::image::Partition {
        self.0.image.topic_by_name("t").unwrap().partition(0).unwrap().to_owned()
    }

    /// The replicas, the ISR and the leader.
    fn state(&self) -> String {
        let partition = self.partition();
        let (replicas, isr) = (raw_ids(&partition.replicas), raw_ids(&partition.isr));
        let suffix = if partition.is_reassigning() { " reassigning" } else { "" };
        format!("{replicas:?} {isr:?} {}{suffix}", partition.leader.map_or(-1, |id| id.0))
    }
}

#[test]
fn reassignment_completes_in_one_record() {
    type Ids = &'static [i32];
    // The ISR, the replicas to add and to remove, and the result.
    let cases: [(Ids, Ids, Ids, &str); 6] = [
        (&[], &[4], &[], "[1, 2, 3, 4] [1, 2, 3, 4] 1"),
        (&[], &[4], &[1], "[2, 3, 4] [2, 3, 4] 2"),
        (&[], &[4, 5], &[1, 2, 3], "[4, 5] [4, 5] 4"),
        (&[1], &[4], &[], "[1, 2, 3, 4] [1, 4] 1"),
        (&[1], &[], &[1], "[2, 3] [2, 3] 2"),
        (&[1], &[], &[3], "[1, 2] [1, 2] 1"),
    ];
    for level in LEVELS {
        for (isr, adding, removing, expected) in cases {
            let mut cluster = OneTopic::new(level, isr);
            cluster.move_replicas(adding, removing);
            assert_eq!(cluster.state(), expected, "level {level}");
        }
    }
}

#[test]
fn reassignment_replaces_a_closed_broker_and_waits_for_a_fenced_one() {
    for level in LEVELS {
        let mut cluster = OneTopic::new(level, &[]);
        cluster.set_status(3, Closed);
        cluster.set_status(4, Fenced);
        cluster.move_replicas(&[4], &[3]);
        assert_eq!(cluster.state(), "[1, 2, 4, 3] [1, 2] 1 reassigning");
        cluster.set_status(4, Alive);
        assert_eq!(cluster.state(), "[1, 2, 4] [1, 2, 4] 1");
    }
}

#[test]
fn any_broker_that_returns_is_in_sync_and_can_lead() {
    for level in LEVELS {
        let mut cluster = OneTopic::new(level, &[]);
        for (id, status) in [(1, Fenced), (2, Closed), (3, Fenced), (1, Alive)] {
            cluster.set_status(id, status);
        }
        assert_eq!(cluster.state(), "[1, 2, 3] [1] 1");
        cluster.register(2);
        cluster.set_status(3, Alive);
        assert_eq!(cluster.state(), "[1, 2, 3] [1, 2, 3] 1");
        let partition = cluster.partition();
        assert!(
            !partition.recovering
                && partition.elr.is_empty()
                && partition.last_known_elr.is_empty()
        );
    }
}

#[test]
fn broker_returns_to_more_partitions_than_one_batch_holds() {
    let mut cluster = OneTopic(TestCluster::new());
    (1..=3).for_each(|id| cluster.register(id));
    cluster.create_topic(RECORDS_PER_SLICE_MAX as i32 + 1, &[]);
    cluster.set_status(1, Fenced);
    cluster.set_status(2, Closed);
    cluster.set_status(1, Alive);
    cluster.register(2);
    assert_eq!(cluster.0.image.counts().under_replicated, 0);
}

#[test]
fn given_isr_stays_while_no_broker_outside_it_returns() {
    let mut cluster = OneTopic::new(METADATA_VERSION_MAX, &[1, 2]);
    cluster.set_status(3, Alive);
    cluster.set_address(3, "localhost", 9093);
    cluster.set_status(2, Fenced);
    cluster.set_status(2, Alive);
    assert_eq!(cluster.state(), "[1, 2, 3] [1, 2] 1");
    let ctx = cluster.0.decision_context(0);
    let (topic, partition) = (ctx.image.topic_by_name("t").unwrap(), cluster.partition());
    assert_eq!(LeaderEligibility::of(&ctx).reassign(topic, &partition, &partition.replicas), None);
}

#[test]
fn only_the_address_of_a_controller_makes_a_stand_in() {
    let addresses = [
        ("LocalHost", 9093, true),
        ("127.0.0.1", 9093, true),
        ("127.0.0.2", 9093, false),
        ("localhost", 9092, false),
        ("broker", 9093, false),
    ];
    // The leader, a follower, and the new replica.
    for id in [1, 2, 4] {
        for (host, port, is_stand_in) in addresses {
            let mut cluster = OneTopic::new(METADATA_VERSION_MAX, &[]);
            cluster.set_address(id, host, port);
            cluster.move_replicas(&[4], &[]);
            assert_eq!(cluster.partition().isr.len() == 4, is_stand_in, "{id} at {host}:{port}");
        }
    }
}

#[test]
fn isr_is_not_extended_once_a_real_broker_has_replaced_a_stand_in() {
    for level in LEVELS {
        let mut cluster = OneTopic::new(level, &[1]);
        cluster.0.add_broker(3, None);
        cluster.move_replicas(&[4], &[]);
        cluster.set_status(3, Closed);
        cluster.register(3);
        cluster.move_replicas(&[5], &[]);
        assert_eq!(cluster.state(), "[1, 2, 3, 4, 5] [1] 1 reassigning");
    }
}

#[test]
fn stand_ins_with_the_ids_of_real_brokers_join_only_in_later_topics() {
    for level in LEVELS {
        for (is_later, is_forgotten) in [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut cluster = OneTopic(TestCluster::at_version(level).with_brokers(3));
            if !is_later {
                cluster.create_topic(1, &[]);
            }
            (1..=3).for_each(|id| cluster.set_status(id, Closed));
            for _ in 0..if is_forgotten { CLOSED_MAX } else { 0 } {
                cluster.register(9);
                cluster.set_status(9, Closed);
            }
            (1..=4).for_each(|id| cluster.register(id));
            if is_later {
                cluster.create_topic(1, &[]);
            }
            cluster.move_replicas(&[4], &[]);
            let has_joined = [1, 4].map(|id| cluster.partition().isr.contains(&id.into()));
            assert_eq!(
                has_joined,
                [is_later; 2],
                "level {level}, {is_forgotten}: {}",
                cluster.state()
            );
        }
    }
}

#[test]
fn only_the_first_election_of_a_process_after_stand_ins_is_clean() {
    for level in [gate::DIRECTORIES, METADATA_VERSION_MAX] {
        for (count, expected) in [(1, "1"), (2, "2 2"), (3, "2 3 3")] {
            let mut cluster = OneTopic::with_replicas(level, count);
            (1..count).for_each(|id| cluster.start_process(id));
            // Only the answers of the brokers could end the wait for a new directory.
            cluster.0.settings.compares_logs = false;
            cluster.start_process(count);
            assert_eq!(cluster.take_elections(), expected, "level {level}");
            assert!(!cluster.partition().recovering);

            // That process may have stored records. Without ELR, Kafka does not notice the new disk.
            cluster.start_process(count);
            let mark = if level == METADATA_VERSION_MAX { "!" } else { "" };
            assert_eq!(cluster.take_elections(), format!("{count}{mark}"), "level {level}");
        }
    }
}

#[test]
fn election_is_unclean_if_a_process_has_led_before_the_stand_in() {
    let mut cluster = OneTopic::with_replicas(METADATA_VERSION_MAX, 1);
    cluster.start_process(1);
    cluster.set_status(1, Closed);
    cluster.register(1);
    cluster.take_elections();
    cluster.start_process(1);
    assert_eq!(cluster.take_elections(), "1!");
}

#[test]
fn election_is_unclean_if_another_process_may_have_records() {
    let mut cluster = OneTopic::with_replicas(METADATA_VERSION_MAX, 2);
    cluster.0.settings.compares_logs = false;
    (1..=2).for_each(|id| cluster.start_process(id));
    cluster.run_plan(|ctx| BrokerChangePlan::fence(ctx.image.broker(2.into()).unwrap()));
    let ctx = cluster.0.decision_context(0);
    let (topic, partition) = (ctx.image.topic_by_name("t").unwrap(), cluster.partition());
    let change =
        LeaderEligibility::of(&ctx).change(topic, &partition, |it| it.election = Election::Unclean);
    assert_eq!(change.map(|it| (it.leader, it.leader_recovery_state)), Some((1, 1)));
}

#[test]
fn stand_in_that_the_caller_can_reach_is_named_as_the_controller() {
    let controller_id = |cluster: &OneTopic| {
        let view = cluster.0.decision_context(0).view;
        controller_for_clients(&view, &ReachableBrokers::of(&view)).unwrap().id.0
    };
    let mut cluster = OneTopic::new(METADATA_VERSION_MAX, &[]);
    cluster.set_address(1, "broker", 9092);
    assert_eq!(controller_id(&cluster), NODE.0, "no stand-in has an address");
    (2..=3).for_each(|id| cluster.set_address(id, "localhost", 9093));
    assert_eq!(controller_id(&cluster), 2);
    cluster.set_status(2, Fenced);
    assert_eq!(controller_id(&cluster), 3);

    cluster.0.caller.local_addr = Some("192.168.1.5:9093".parse().unwrap());
    assert_eq!(controller_id(&cluster), NODE.0, "localhost is another host for this client");
    cluster.0.caller.local_addr = None;
    cluster.0.caller.listener = "OUTSIDE".to_owned();
    assert_eq!(controller_id(&cluster), NODE.0, "the stand-in is at another listener");

    cluster.0.caller.listener = "CONTROLLER".to_owned();
    cluster.0.add_broker(7, None);
    assert_eq!(controller_id(&cluster), 7, "a Kafka broker comes first");
}

#[test]
fn stand_in_is_listed_at_a_controller_that_is_known_to_run() {
    let mut cluster = OneTopic::new(METADATA_VERSION_MAX, &[]);
    cluster.set_address(1, "localhost", 9094);
    cluster.set_address(2, "localhost", 9095);
    let (OneTopic(mut cluster), other_id) = (cluster, BrokerId(3001));
    let mut voters = vec![cluster.quorum.voters[0].clone(); 2];
    (voters[1].id, voters[1].endpoints[0].port) = (other_id, 9094);
    cluster.quorum.voters = voters.into();
    let row = |id, last_fetch_ms| ReplicaState {
        id,
        directory_id: Uuid::nil(),
        end_offset: 0,
        last_fetch_ms,
        last_caught_up_ms: 0,
    };
    for (leader, rows, expected_port) in [
        (Some(other_id), vec![], 9094),
        (None, vec![], 9093),
        (Some(NODE), vec![row(NODE, 9_000), row(other_id, 8_500)], 9094),
        (Some(NODE), vec![row(NODE, 9_000), row(other_id, 7_000)], 9093),
        (Some(NODE), vec![row(NODE, 9_000), row(other_id, -1)], 9093),
    ] {
        (cluster.quorum.leader, cluster.quorum.replicas) = (leader, rows.into());
        let view = cluster.decision_context(0).view;
        let nodes = view.image.brokers().filter_map(|broker| broker_node(&view, broker));
        assert_eq!(nodes.map(|node| node.port).collect::<Vec<_>>(), [expected_port, 9095]);
    }
}
