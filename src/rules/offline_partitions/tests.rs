use std::sync::Arc;

use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use kafka_protocol::messages::{AssignReplicasToDirsRequest, ElectLeadersRequest};

use super::*;
use crate::features::ELR_VERSION;
use crate::ids::ConfigResource;
use crate::image::PartitionCursor;
use crate::records::{Record, RegisterBrokerRecord};
use crate::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;
use crate::rules::replica_logs::{IsrExits, LogAnswer};
use crate::rules::test_cluster::{TestCluster, broker_ids, directory_id, topic_id};
use crate::rules::{BrokerChangePlan, Decision, broker_changes, periodic_tasks};

/// A partition on brokers 1, 2 and 3, which have failed in this order.
struct Outage(TestCluster);

/// Runs the test with and without ELR.
fn with_outage(test: impl Fn(Outage)) {
    for elr in [0, 1] {
        let cluster = TestCluster::new().with_feature(ELR_VERSION, elr).with_brokers(3);
        test(Outage::of(cluster.with_topic("a", &[&[1, 2, 3]])));
    }
}

fn end(epoch: i32, offset: i64) -> LogAnswer {
    LogAnswer::End(ReplicaLogEnd { epoch: (epoch >= 0).then_some(epoch), offset })
}

fn isr_record(isr: &[i32]) -> Record {
    let (topic_id, isr) = (topic_id("a"), Some(broker_ids(isr)));
    PartitionChangeRecord { topic_id, partition_id: 0, isr, ..Default::default() }.into()
}

impl Outage {
    fn of(mut cluster: TestCluster) -> Self {
        cluster.soft_state.replica_logs = Some(Arc::default());
        let mut outage = Self(cluster);
        (1..=3).for_each(|id| outage.fence(id));
        outage
    }

    fn run_plan(&mut self, plan: BrokerChangePlan) {
        let ctx = self.0.decision_context(0);
        let decision = broker_changes::add_plan(Decision::answer(()), &ctx, plan);
        self.0.apply_decision(decision);
    }

    fn fence(&mut self, id: i32) {
        self.run_plan(BrokerChangePlan::fence(self.0.image.broker(BrokerId(id)).unwrap()));
    }

    /// Registers a new process of the broker, which assigns its replica to this directory and is unfenced.
    fn start_in(&mut self, id: i32, dir: Uuid, is_clean: bool) {
        let epoch = self.0.image.end_offset();
        let record = RegisterBrokerRecord {
            broker_id: BrokerId(id),
            incarnation_id: Uuid::from_u128(50_000 + epoch as u128),
            broker_epoch: epoch,
            fenced: true,
            log_dirs: vec![dir],
            ..RegisterBrokerRecord::default()
        };
        self.run_plan(BrokerChangePlan::restart(&self.0.decision_context(0), record, is_clean));
        let topic = TopicData::default()
            .with_topic_id(topic_id("a"))
            .with_partitions(vec![PartitionData::default()]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(id))
            .with_broker_epoch(epoch)
            .with_directories(vec![DirectoryData::default().with_id(dir).with_topics(vec![topic])]);
        assert_eq!(self.0.send_request(&request, 0).error_code, 0);
        self.run_plan(BrokerChangePlan::unfence(self.0.image.broker(BrokerId(id)).unwrap()));
    }

    fn start(&mut self, id: i32, answer: LogAnswer) {
        self.start_in(id, directory_id(id), false);
        self.answer(id, answer);
    }

    fn start_with_new_disk(&mut self, id: i32, answer: LogAnswer) {
        self.start_in(id, directory_id(id + 10), false);
        self.answer(id, answer);
    }

    fn answer(&mut self, id: i32, answer: LogAnswer) {
        let TestCluster { image, soft_state, ticks, .. } = &mut self.0;
        let Some(logs) = soft_state.replica_logs.as_mut().map(Arc::make_mut) else { return };
        let queries = logs.due_queries(image, *ticks).remove(&BrokerId(id)).unwrap_or_default();
        let answers = queries.into_iter().map(|query| (query, answer.clone()));
        logs.add_answers(image, BrokerId(id), answers, *ticks);
    }

    fn view(&self) -> PartitionView<'_> {
        self.0.image.partition(topic_id("a"), 0).unwrap()
    }

    /// The leader after the periodic task.
    fn leader(&mut self) -> Option<i32> {
        let ctx = self.0.decision_context(0);
        let decision = periodic_tasks::elect_leaderless(&ctx, PartitionCursor::default());
        self.0.apply_decision(decision);
        self.view().leader().map(|leader| leader.0)
    }

    fn awaited_brokers(&self) -> Vec<BrokerId> {
        awaited_brokers(&self.0.decision_context(0).view, self.view())
    }

    fn request_unclean_election(&mut self) -> i16 {
        let request =
            ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        self.0.send_request(&request, 2).error_code
    }
}

#[test]
fn best_log_leads_when_all_have_answered() {
    let cases = [
        // Equal logs: the last leader, as in Kafka.
        ([(1, 100), (1, 100), (1, 100)], 3),
        ([(1, 90), (1, 100), (1, 50)], 2),
        // A former leader has a long tail that was never acknowledged.
        ([(0, 500), (1, 100), (1, 50)], 2),
        ([(-1, 0), (-1, 0), (-1, 0)], 3),
        // Retention has deleted all records of one log, and with them its epochs.
        ([(-1, 900), (1, 100), (1, 50)], 1),
        ([(-1, 90), (1, 100), (1, 50)], 2),
    ];
    for (logs, leader) in cases {
        with_outage(|mut outage| {
            for id in [3, 1, 2] {
                assert_eq!(outage.leader(), None, "{logs:?} before broker {id}");
                let (epoch, offset) = logs[id as usize - 1];
                outage.start(id, end(epoch, offset));
            }
            assert_eq!(outage.leader(), Some(leader), "{logs:?}");
            assert_eq!(*outage.view().isr(), [BrokerId(leader)]);
            assert!(outage.view().recovering());
        });
    }
}

#[test]
fn complete_replica_is_awaited_and_needs_no_comparison() {
    with_outage(|mut outage| {
        outage.start(1, end(1, 100));
        assert_eq!((outage.leader(), outage.awaited_brokers()), (None, broker_ids(&[3])));
        outage.start_in(3, directory_id(3), true);
        assert_eq!(outage.view().leader(), Some(BrokerId(3)));
        assert!(!outage.view().recovering());
    });
}

#[test]
fn new_disk_is_marked_until_another_replica_leads() {
    with_outage(|mut outage| {
        outage.start_with_new_disk(3, end(-1, 0));
        assert_eq!(outage.view().directories()[2], directory::REPLACED);
        assert_eq!((outage.leader(), outage.awaited_brokers()), (None, broker_ids(&[1, 2])));
        outage.start(1, end(0, 10));
        outage.start(2, end(1, 20));
        assert_eq!(outage.leader(), Some(2));
        assert_eq!(outage.view().directories()[2], directory_id(13));
    });
}

#[test]
fn replica_without_a_directory_id_is_marked_at_the_registration() {
    for elr in [0, 1] {
        let cluster = TestCluster::new().with_feature(ELR_VERSION, elr).with_brokers(3);
        let mut cluster = cluster.with_topic("a", &[&[1, 2, 3]]);
        let mut record = cluster.image.partition(topic_id("a"), 0).unwrap().to_owned().to_record();
        record.directories = vec![directory::UNASSIGNED; 3];
        cluster.write_records([record]);
        let mut outage = Outage::of(cluster);
        outage.0.soft_state.replica_logs = None;
        outage.start_with_new_disk(3, end(-1, 0));
        assert_eq!(outage.view().directories()[2], directory::REPLACED);
        assert_eq!(outage.leader(), None);
    }
}

#[test]
fn without_queries_the_last_leader_leads_unless_its_disk_is_new() {
    with_outage(|mut outage| {
        outage.0.soft_state.replica_logs = None;
        outage.start(3, end(1, 1));
        assert_eq!(outage.view().leader(), Some(BrokerId(3)));
    });
    with_outage(|mut outage| {
        outage.0.soft_state.replica_logs = None;
        for id in [1, 3, 2] {
            assert_eq!(outage.leader(), None, "broker {id} may have records");
            outage.start_with_new_disk(id, end(-1, 0));
        }
        assert_eq!(outage.leader(), Some(3), "all replicas are empty");
    });
}

#[test]
fn only_replica_leads_with_a_new_disk() {
    for elr in [0, 1] {
        let cluster = TestCluster::new().with_feature(ELR_VERSION, elr).with_brokers(3);
        let mut outage = Outage::of(cluster.with_topic("a", &[&[3]]));
        outage.start_with_new_disk(3, end(-1, 0));
        assert_eq!(outage.leader(), Some(3));
    }
}

#[test]
fn rule_of_kafka_applies_after_30_seconds_without_contact() {
    let failed = || LogAnswer::Failed("connection refused".into());
    for (answer, leader) in [(failed(), Some(3)), (LogAnswer::NotReady("behind".into()), None)] {
        with_outage(|mut outage| {
            outage.start(3, answer.clone());
            for (pause_ms, leader) in [(29_000, None), (10_000, leader)] {
                outage.0.advance_clocks(pause_ms);
                outage.answer(3, answer.clone());
                assert_eq!(outage.leader(), leader);
            }
        });
    }
}

#[test]
fn answers_improve_the_rule_of_kafka_if_one_broker_cannot_be_queried() {
    with_outage(|mut outage| {
        outage.start(3, end(1, 50));
        outage.start(1, LogAnswer::Refused("no listener".into()));
        assert_eq!(outage.leader(), None, "broker 2 may answer when it returns");
        outage.start(2, end(1, 100));
        assert_eq!(outage.leader(), Some(2));
    });
}

#[test]
fn answer_of_an_earlier_process_does_not_count() {
    with_outage(|mut outage| {
        outage.start(1, end(1, 100));
        outage.start(2, end(1, 90));
        outage.fence(1);
        outage.start_in(1, directory_id(1), false);
        outage.start(3, end(1, 80));
        assert_eq!(outage.leader(), None);
        outage.answer(1, end(1, 50));
        assert_eq!(outage.leader(), Some(2));
    });
}

#[test]
fn requested_unclean_election_waits_for_the_answers() {
    with_outage(|mut outage| {
        outage.start(1, end(0, 150));
        outage.start_in(2, directory_id(2), false);
        assert_eq!(outage.request_unclean_election(), logs_are_awaited().code());
        outage.answer(2, end(1, 130));
        assert_eq!(outage.request_unclean_election(), 0);
        assert_eq!(outage.view().leader(), Some(BrokerId(2)));
    });
}

#[test]
fn only_a_request_elects_a_new_disk_uncleanly() {
    with_outage(|outage| {
        let resource = ConfigResource::topic("a");
        let mut outage =
            Outage(outage.0.with_config(resource, UNCLEAN_LEADER_ELECTION_ENABLE, "true"));
        outage.start_with_new_disk(3, end(-1, 0));
        assert_eq!(outage.leader(), None);
        assert_eq!(outage.request_unclean_election(), 0);
        assert_eq!(outage.view().leader(), Some(BrokerId(3)));
    });
}

#[test]
fn topic_with_unclean_elections_takes_the_best_running_replica() {
    for elr in [0, 1] {
        let mut cluster = TestCluster::new()
            .with_feature(ELR_VERSION, elr)
            .with_brokers(3)
            .with_topic("a", &[&[1, 2, 3]])
            .with_partition_state("a", 0, &[3], 3, &[])
            .with_config(ConfigResource::topic("a"), UNCLEAN_LEADER_ELECTION_ENABLE, "true");
        cluster.soft_state.replica_logs = Some(Arc::default());
        let mut outage = Outage(cluster);
        outage.fence(3);
        outage.answer(1, end(0, 10));
        assert_eq!(outage.leader(), None);
        outage.answer(2, end(0, 20));
        assert_eq!(outage.leader(), Some(2));
    }
}

#[test]
fn operator_sees_the_possible_loss_and_elects_any_running_replica() {
    with_outage(|mut outage| {
        outage.start(1, end(0, 70));
        outage.start(2, end(1, 100));
        let ctx = outage.0.decision_context(0);
        let partition = OfflinePartition::of(&ctx, outage.view());
        assert_eq!((partition.best, partition.is_certain), (Some(BrokerId(2)), false));
        assert_eq!(partition.waits_for, broker_ids(&[3]));
        let loss = PossibleLoss {
            records: 30,
            better_replicas: broker_ids(&[2]),
            unknown_replicas: broker_ids(&[3]),
        };
        assert_eq!(partition.loss(BrokerId(1)), loss);
        assert_eq!(elect_replica(&ctx, outage.view(), BrokerId(3)), None);
        let record = elect_replica(&ctx, outage.view(), BrokerId(1)).unwrap();
        assert_eq!((record.leader, record.isr), (1, Some(broker_ids(&[1]))));
    });
}

#[test]
fn replica_leaves_the_isr_with_the_first_record_that_lacks_it() {
    with_outage(|outage| {
        let mut exits = IsrExits::of(&outage.0.image);
        for (time, isr) in [(10, &[3][..]), (20, &[3, 2]), (30, &[3])] {
            exits.note(&isr_record(isr), time);
        }
        let times = [1, 2, 3].map(|id| exits.left_at(&outage.view().to_owned(), BrokerId(id)));
        assert_eq!(times, [Some(10), Some(30), None]);
    });
}

#[test]
fn elected_replica_needs_no_second_comparison_unless_it_shuts_down_uncleanly() {
    for (is_clean, leader) in [(true, Some(2)), (false, None)] {
        with_outage(|mut outage| {
            outage.start(2, end(1, 100));
            let record = elect_replica(&outage.0.decision_context(0), outage.view(), BrokerId(2));
            outage.0.write_records(record);
            outage.fence(2);
            outage.start_in(2, directory_id(2), is_clean);
            outage.answer(2, end(1, 100));
            assert_eq!(outage.leader(), leader);
        });
    }
}

#[test]
fn unclean_election_without_answers_takes_the_last_replica_to_leave_the_isr() {
    with_outage(|mut outage| {
        for id in [1, 2] {
            outage.start(id, LogAnswer::Refused("no listener".into()));
        }
        let mut exits = IsrExits::of(&outage.0.image);
        for (time, isr) in [(10, &[2, 3][..]), (20, &[3])] {
            exits.note(&isr_record(isr), time);
        }
        let logs = outage.0.soft_state.replica_logs.as_mut().unwrap();
        Arc::make_mut(logs).isr_exits = Arc::new(exits);
        assert_eq!(outage.request_unclean_election(), 0);
        assert_eq!(outage.view().leader(), Some(BrokerId(2)));
    });
}
