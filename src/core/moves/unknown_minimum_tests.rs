//! Moves while `min.insync.replicas` is only in the files of the brokers.

use super::report::MoveState;
use super::tests::Operation;
use crate::api::yakt_only::{MovesAction, MovesRequest};
use crate::base::features::gate::KAFKA_3_9;
use crate::observations::broker_files::ReportedFile;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::test_cluster::TestCluster;

/// Four brokers that have failed to report their files, and the topic `a` with one partition.
fn operation_with_unknown_files(replicas: &[i32]) -> Operation {
    let mut cluster =
        TestCluster::at_version(KAFKA_3_9).with_brokers(4).with_topic("a", &[replicas]);
    cluster.settings.given.insert(MIN_INSYNC_REPLICAS.to_owned(), "1".to_owned());
    let failure = |broker_epoch| ReportedFile { broker_epoch, values: Err("no login".to_owned()) };
    cluster
        .broker_files
        .replace(cluster.image.brokers().map(|it| (it.id, failure(it.epoch))).collect());
    Operation::new(cluster)
}

fn report_files(op: &Operation, spec: &'static str) {
    (1..=4).for_each(|id| op.cluster.report_file(id, spec));
}

#[test]
fn copy_waits_for_the_minimum_in_the_files() {
    let mut op = operation_with_unknown_files(&[1]).decommission(&[1]);
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1]));
    assert!(report.reasons[0].contains("--add-config min.insync.replicas="), "{report:?}");
    op.cluster.broker_files.replace([].into());
    assert_ne!(op.run_round().state, MoveState::Blocked, "the first requests still run");
    report_files(&op, "min.insync.replicas=2");
    assert!(op.run_until_done().reasons[0].contains("would reject writes with acks=all"));
    report_files(&op, "");
    assert_eq!(op.run_until_done().state, MoveState::Empty);
}

#[test]
fn lost_replica_is_replaced_although_the_minimum_is_unknown() {
    for replicas in [&[2, 1][..], &[2, 3, 1]] {
        let mut op = operation_with_unknown_files(replicas);
        op.stop_broker(1);
        let mut op = op.decommission(&[1]);
        op.run_until_done();
        let new_replicas = op.replicas(0);
        assert!(!new_replicas.contains(&1) && new_replicas.len() == replicas.len(), "{replicas:?}");
    }
}

#[test]
fn factor_is_not_lowered_below_the_minimum_in_the_files() {
    let action = || MovesAction::ChangeReplicationFactor {
        topics: vec!["a".to_owned()],
        factor: 1,
        allows_fewer_racks: false,
        is_forced: true,
    };
    let mut op = operation_with_unknown_files(&[1, 2, 3]);
    op.send_request(action(), None);
    assert_eq!((op.run_until_done().state, op.replicas(0).len()), (MoveState::Blocked, 3));

    let op = operation_with_unknown_files(&[1, 2, 3]);
    report_files(&op, "min.insync.replicas=2");
    let request = MovesRequest::new(action());
    let decision = request.decide(&op.cluster.decision_context(0)).unwrap();
    let response = format!("{:?}", decision.response);
    assert!(response.contains("Topic a has min.insync.replicas=2"), "{response}");
}
