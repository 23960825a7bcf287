//! Tests of the replicas that internal topics get after their creation.

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::*;
use crate::records::RemoveTopicRecord;
use crate::rules::stored_state::{StoredState, config_record};
use crate::rules::test_cluster::{TestCluster, broker_ids};

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const THROTTLE_KEY: &str = "follower.replication.throttled.replicas";

/// A cluster of one broker in which release 0.7.0 has created the topic of this coordinator type.
fn cluster_with_undersized_topic(key_type: usize) -> TestCluster {
    let topic = InternalTopic::ALL[key_type];
    let name = topic.name();
    let mut fixture = TestCluster::new().with_brokers(1).with_topic(name, &[&[1][..]; 50]);
    let raises_min_isr = topic != InternalTopic::Groups;
    if raises_min_isr {
        fixture = fixture.with_config(ConfigResource::topic(name), MIN_ISR, "1");
    }
    let topic_id = fixture.image.topic_by_name(name).unwrap().id();
    let mark = UndersizedMark { topic_id, replica_count: 1, raises_min_isr };
    fixture.write_records(mark.to_record(&fixture.image, name));
    fixture.clear_records()
}

fn run_completion_step(fixture: &mut TestCluster) -> Vec<String> {
    fixture.take_records();
    if let Some(decision) = complete(&fixture.decision_context(0)) {
        fixture.apply_decision(decision);
    }
    fixture.take_records()
}

fn has_mark(fixture: &TestCluster) -> bool {
    StoredState::of(&fixture.image).has_prefix("yakt.undersized.")
}

/// Reassigns the first partition of the offsets topic as a tool does, or with `None` cancels its reassignment.
fn reassign(fixture: &mut TestCluster, target: Option<&[i32]>) {
    let partition = ReassignablePartition::default().with_replicas(target.map(broker_ids));
    let topic = ReassignableTopic::default()
        .with_name(TopicName(OFFSETS.into()))
        .with_partitions(vec![partition]);
    fixture
        .send_request(&AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]), 0);
}

fn delete_offsets_topic(mut fixture: TestCluster) -> TestCluster {
    let topic_id = fixture.image.topic_by_name(OFFSETS).unwrap().id();
    fixture.write_records([RemoveTopicRecord { topic_id }]);
    fixture
}

/// Completes all reassignments.
fn complete_reassignments(fixture: &mut TestCluster, name: &str) {
    let topic = fixture.image.topic_by_name(name).expect("it is there");
    let completion_records = topic.partitions().map(|partition| {
        let mut record = partition.to_owned().to_record();
        record.isr = record.replicas.clone();
        (record.adding_replicas, record.removing_replicas) = (Vec::new(), Vec::new());
        record
    });
    let completion_records: Vec<_> = completion_records.collect();
    fixture.write_records(completion_records);
}

/// The number of partitions by number of replicas, the number of distinct preferred leaders, and the
/// value of this key.
fn topic_layout(
    fixture: &TestCluster,
    name: &str,
    key: &str,
) -> (Vec<usize>, usize, Option<String>) {
    let topic = fixture.image.topic_by_name(name).expect("it is there");
    let sizes: BTreeSet<usize> =
        topic.partitions().map(|partition| partition.replicas().len()).collect();
    let preferred_leaders: BTreeSet<_> =
        topic.partitions().filter_map(|partition| partition.preferred_leader()).collect();
    let value = fixture.image.config_value(&ConfigResource::topic(name), key);
    (sizes.into_iter().collect(), preferred_leaders.len(), value.map(str::to_owned))
}

#[test]
fn undersized_topic_gains_replicas_as_brokers_join() {
    let name = "__transaction_state";
    let mut fixture = cluster_with_undersized_topic(1);
    assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![1], 1, Some("1".to_owned())));
    assert_eq!(run_completion_step(&mut fixture), [""; 0], "no other broker is registered");

    fixture.add_broker(2, None);
    let mut written_records = run_completion_step(&mut fixture);
    assert!(written_records.pop().is_some_and(|mark| mark.contains(",2,true")));
    assert_eq!(written_records.len(), 50);
    assert!(
        written_records.iter().all(|record| record.contains("adding=[2]")),
        "{written_records:?}"
    );
    assert!(
        !written_records.iter().any(|record| record.contains("isr=") || record.contains("leader="))
    );
    assert_eq!(run_completion_step(&mut fixture), [""; 0], "it is under way");
    complete_reassignments(&mut fixture, name);

    fixture.add_broker(3, None);
    fixture.add_broker(4, None);
    assert_eq!(run_completion_step(&mut fixture).len(), 51, "the partitions and the mark");
    complete_reassignments(&mut fixture, name);
    assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![3], 4, Some("1".to_owned())));

    assert!(!run_completion_step(&mut fixture).is_empty());
    assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![3], 4, Some("2".to_owned())));
    assert!(!has_mark(&fixture));
    assert_eq!(run_completion_step(&mut fixture), [""; 0]);
}

#[test]
fn explicitly_chosen_replication_factor_is_not_raised() {
    let mut fixture = cluster_with_undersized_topic(0);
    fixture.add_broker(2, None);
    fixture.settings.offsets_topic_replication_factor = Some(1);
    assert_eq!(run_completion_step(&mut fixture).len(), 1, "only the mark goes");
    fixture.settings.offsets_topic_replication_factor = None;
    assert_eq!(run_completion_step(&mut fixture), [""; 0]);
}

/// `kafka-reassign-partitions --throttle` writes the empty value if its plan adds no replica.
#[test]
fn throttle_list_is_no_mark() {
    for replicas in [&[1][..], &[1, 2], &[2, 3, 1]] {
        let resource = ConfigResource::topic(TRANSACTIONS);
        let mut fixture = TestCluster::new()
            .with_brokers(3)
            .with_topic(TRANSACTIONS, &[replicas])
            .with_config(resource.clone(), MIN_ISR, "1")
            .with_config(resource, THROTTLE_KEY, "");
        assert_eq!(run_completion_step(&mut fixture), [""; 0], "{replicas:?}");
    }
}

#[test]
fn accepted_reassignment_of_a_tool_removes_the_mark() {
    let cases = [(Some(&[1][..]), false), (Some(&[2]), false), (Some(&[9]), true), (None, true)];
    for (target, keeps_mark) in cases {
        let mut fixture = cluster_with_undersized_topic(0);
        fixture.add_broker(2, None);
        reassign(&mut fixture, target);
        assert_eq!(has_mark(&fixture), keeps_mark, "{target:?}");
    }
}

#[test]
fn cancelled_reassignment_is_not_started_again() {
    let mut fixture = cluster_with_undersized_topic(0);
    fixture.add_broker(2, None);
    assert_eq!(run_completion_step(&mut fixture).len(), 51);
    reassign(&mut fixture, None);
    complete_reassignments(&mut fixture, OFFSETS);
    assert_eq!(run_completion_step(&mut fixture), [""; 0]);
    assert_eq!(topic_layout(&fixture, OFFSETS, MIN_ISR).0, [1, 2]);
}

/// The changes are written as by a controller that does not know marks.
#[test]
fn mark_is_void_for_other_replicas_or_another_topic() {
    let changes: [fn(TestCluster) -> TestCluster; 3] = [
        |mut fixture| {
            let partition = fixture.image.topic_by_name(OFFSETS).unwrap().partition(0).unwrap();
            let mut record = partition.to_owned().to_record();
            record.replicas = broker_ids(&[1, 2]);
            record.directories = vec![record.directories[0]; 2];
            fixture.write_records([record]);
            fixture
        },
        delete_offsets_topic,
        |fixture| {
            let mut fixture = delete_offsets_topic(fixture);
            let topic = CreatableTopic::default().with_name(TopicName(OFFSETS.into()));
            let topics = vec![topic.with_num_partitions(1).with_replication_factor(1)];
            fixture.send_request(&CreateTopicsRequest::default().with_topics(topics), 7);
            assert!(fixture.image.topic_by_name(OFFSETS).is_some());
            fixture
        },
    ];
    for change in changes {
        let mut fixture = cluster_with_undersized_topic(0);
        fixture.add_broker(2, None);
        let mut fixture = change(fixture);
        assert_eq!(run_completion_step(&mut fixture).len(), 1, "only the mark is removed");
        assert!(!has_mark(&fixture));
    }
}

#[test]
fn min_isr_of_an_operator_stays() {
    // The coordinator type, its topic, the value, and whether it comes as a request or from another controller.
    for (key_type, name, min_isr, is_request) in [
        (1, TRANSACTIONS, 1, true),
        (1, TRANSACTIONS, 3, true),
        (1, TRANSACTIONS, 3, false),
        (0, OFFSETS, 1, false),
    ] {
        let mut fixture = cluster_with_undersized_topic(key_type);
        let value = Some(min_isr.to_string());
        if is_request {
            fixture.send_request(&min_isr_request(name, min_isr), 1);
        } else {
            let resource = ConfigResource::topic(name);
            fixture.write_records([config_record(&resource, MIN_ISR, value.clone())]);
        }
        fixture.add_broker(2, None);
        fixture.add_broker(3, None);
        run_completion_step(&mut fixture);
        complete_reassignments(&mut fixture, name);
        run_completion_step(&mut fixture);
        assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![3], 3, value), "{name}");
        assert!(!has_mark(&fixture));
    }
}

#[test]
fn current_replicas_are_kept() {
    #[track_caller]
    fn assert_kept_replicas(placement: &[i32], current_replicas: &[i32], expected: &[i32]) {
        use crate::rules::test_cluster::raw_ids;
        assert_eq!(
            raw_ids(&keep_current_replicas(broker_ids(placement), &broker_ids(current_replicas))),
            expected
        );
    }
    assert_kept_replicas(&[2, 1, 3], &[1], &[2, 1, 3]);
    assert_kept_replicas(&[2, 3, 4], &[1], &[2, 3, 1]);
    assert_kept_replicas(&[2, 3, 4], &[1, 5], &[2, 1, 5]);
    assert_kept_replicas(&[2, 3, 4], &[1, 3], &[2, 3, 1]);
}
