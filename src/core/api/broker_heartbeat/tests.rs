//! Heartbeats as (state, request) -> the flags of the response and the written records.

use bytes::BytesMut;
use kafka_protocol::protocol::Encodable;

use super::*;
use crate::base::ids::{Offset, directory};
use crate::records::RegisterBrokerRecord;
use crate::rules::test_cluster::{TestCluster, directory_id};

/// A heartbeat of broker `id` in its epoch: it has read the whole log and wants to be unfenced.
fn heartbeat_request(fixture: &TestCluster, id: i32) -> BrokerHeartbeatRequest {
    let broker = fixture.image.broker(BrokerId(id)).expect("the fixture has it");
    BrokerHeartbeatRequest::default()
        .with_broker_id(broker.id)
        .with_broker_epoch(broker.epoch)
        .with_current_metadata_offset(fixture.image.end_offset() - 1)
}

/// The three flags of the response as letters: Caught up, Fenced, Stop.
fn send_heartbeat(fixture: &mut TestCluster, request: &BrokerHeartbeatRequest) -> String {
    let response = fixture.send_request(request, 2);
    assert_eq!(response.error_code, 0);
    let flags =
        [(response.is_caught_up, 'C'), (response.is_fenced, 'F'), (response.should_shut_down, 'S')];
    flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).collect()
}

#[track_caller]
fn assert_heartbeat(
    fixture: &mut TestCluster,
    id: i32,
    modify: impl FnOnce(&mut BrokerHeartbeatRequest),
    flags: &str,
    expected_records: &[&str],
) {
    let mut request = heartbeat_request(fixture, id);
    modify(&mut request);
    assert_eq!(send_heartbeat(fixture, &request), flags);
    assert_eq!(fixture.take_records(), expected_records);
}

/// Partition a-0 on brokers 1 and 2 with leader 1; broker 3 has no partition.
fn cluster_fixture() -> TestCluster {
    TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2]]).clear_records()
}

const UNCHANGED: fn(&mut BrokerHeartbeatRequest) = |_| ();
const FENCE: fn(&mut BrokerHeartbeatRequest) = |request| request.want_fence = true;
const STOP: fn(&mut BrokerHeartbeatRequest) = |request| request.want_shut_down = true;
const FENCE_AND_STOP: fn(&mut BrokerHeartbeatRequest) = |request| {
    request.want_fence = true;
    request.want_shut_down = true;
};
const BEHIND: fn(&mut BrokerHeartbeatRequest) = |request| request.current_metadata_offset = 0;

#[test]
fn state_transitions_match_kafka() {
    let fence_records = ["a-0 isr=[2] leader=2", "broker 1 fenced=1"];
    assert_heartbeat(&mut cluster_fixture(), 1, UNCHANGED, "C", &[]);
    assert_heartbeat(&mut cluster_fixture(), 1, FENCE, "CF", &fence_records);
    assert_heartbeat(&mut cluster_fixture(), 1, FENCE_AND_STOP, "CFS", &fence_records);
    assert_heartbeat(
        &mut cluster_fixture(),
        1,
        STOP,
        "C",
        &["broker 1 stopping", "a-0 isr=[2] leader=2"],
    );
    assert_heartbeat(&mut cluster_fixture(), 2, STOP, "CFS", &["a-0 isr=[1]", "broker 2 fenced=1"]);

    let fenced_cluster = || {
        cluster_fixture()
            .with_partition_state("a", 0, &[], -1, &[1])
            .with_fenced_brokers(&[1])
            .clear_records()
    };
    assert_heartbeat(&mut fenced_cluster(), 1, FENCE, "CF", &[]);
    assert_heartbeat(&mut fenced_cluster(), 1, BEHIND, "F", &[]);
    assert_heartbeat(&mut fenced_cluster(), 1, STOP, "CFS", &["broker 1 fenced=1"]);
    assert_heartbeat(&mut fenced_cluster(), 1, FENCE_AND_STOP, "CFS", &["broker 1 fenced=1"]);
    let unfence_records = ["broker 1 fenced=-1", "a-0 isr=[1] leader=1 elr=[]"];
    assert_heartbeat(&mut fenced_cluster(), 1, UNCHANGED, "C", &unfence_records);
}

#[test]
fn controlled_shutdown_waits_for_all_active_brokers() {
    let mut fixture = cluster_fixture();
    assert_heartbeat(&mut fixture, 1, STOP, "C", &["broker 1 stopping", "a-0 isr=[2] leader=2"]);
    let shutdown_offset: Offset = fixture.image.end_offset() - 1;
    assert_eq!(fixture.soft_state.shutdown_offset(BrokerId(1)), Some(shutdown_offset));
    // The last heartbeats of brokers 2 and 3 had lower offsets.
    assert_heartbeat(&mut fixture, 1, STOP, "C", &[]);
    assert_heartbeat(&mut fixture, 2, UNCHANGED, "C", &[]);
    assert_heartbeat(&mut fixture, 1, STOP, "C", &[]);
    assert_heartbeat(&mut fixture, 3, UNCHANGED, "C", &[]);
    // A broker that is shutting down cannot return to another state.
    assert_heartbeat(&mut fixture, 1, UNCHANGED, "CFS", &["broker 1 fenced=1"]);
    assert_eq!(fixture.soft_state.shutdown_offset(BrokerId(1)), None);
}

/// A sessionless broker never reads the log.
#[test]
fn controlled_shutdown_ignores_sessionless_brokers() {
    let mut fixture = cluster_fixture();
    fixture.soft_state.apply(SoftStateChange::Forgotten { broker: BrokerId(3) });
    assert_heartbeat(&mut fixture, 1, STOP, "C", &["broker 1 stopping", "a-0 isr=[2] leader=2"]);
    assert_heartbeat(&mut fixture, 2, UNCHANGED, "C", &[]);
    assert_heartbeat(&mut fixture, 1, STOP, "CFS", &["broker 1 fenced=1"]);
}

#[test]
fn controlled_shutdown_restarts_after_failover() {
    let mut fixture = cluster_fixture();
    assert_heartbeat(&mut fixture, 1, STOP, "C", &["broker 1 stopping", "a-0 isr=[2] leader=2"]);
    fixture = fixture.with_topic("b", &[&[1, 2]]).clear_records();
    fixture.soft_state = crate::rules::LeaderSoftState::begin(&fixture.image, fixture.ticks);
    assert_heartbeat(&mut fixture, 1, STOP, "C", &["b-0 isr=[2] leader=2"]);
    assert!(fixture.soft_state.shutdown_offset(BrokerId(1)).is_some());
}

#[test]
fn unknown_broker_or_stale_epoch_is_rejected() {
    let mut fixture = cluster_fixture();
    let wrong_epoch = heartbeat_request(&fixture, 1).with_broker_epoch(999);
    assert_eq!(fixture.send_request(&wrong_epoch, 2).error_code, 77);
    let unknown_broker = heartbeat_request(&fixture, 1).with_broker_id(BrokerId(9));
    assert_eq!(fixture.send_request(&unknown_broker, 2).error_code, 77);
}

#[test]
fn failed_directories_lose_their_replicas() {
    let report_failed_dirs = |request: &mut BrokerHeartbeatRequest| {
        request.offline_log_dirs = vec![directory_id(1), directory::LOST];
    };
    assert_heartbeat(
        &mut cluster_fixture(),
        1,
        report_failed_dirs,
        "C",
        &["a-0 isr=[2] leader=2", "broker 1"],
    );
    let report_unknown_dir =
        |request: &mut BrokerHeartbeatRequest| request.offline_log_dirs = vec![directory_id(2)];
    assert_heartbeat(&mut cluster_fixture(), 1, report_unknown_dir, "C", &[]);
    let mut old_cluster = TestCluster::at_version(16).with_brokers(1).clear_records();
    assert_heartbeat(&mut old_cluster, 1, report_failed_dirs, "C", &[]);
}

/// Otherwise it would be elected for the replicas that the same heartbeat reports as lost.
#[test]
fn failed_directory_is_removed_before_unfencing() {
    let mut fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
    let broker = fixture.image.broker(BrokerId(1)).expect("the fixture has it");
    let log_dirs = vec![directory_id(1), directory_id(9)];
    fixture.write_records([RegisterBrokerRecord { log_dirs, ..broker.to_record() }]);
    let mut fixture = fixture
        .with_partition_state("a", 0, &[], -1, &[1])
        .with_fenced_brokers(&[1])
        .clear_records();
    let report_failed_dir =
        |request: &mut BrokerHeartbeatRequest| request.offline_log_dirs = vec![directory_id(1)];
    assert_heartbeat(&mut fixture, 1, report_failed_dir, "CF", &["broker 1 dirs=[109]"]);
    assert_heartbeat(&mut fixture, 1, report_failed_dir, "C", &["broker 1 fenced=-1"]);
    assert_eq!(fixture.image.leader_count(BrokerId(1)), 0);
}

#[test]
fn cordoned_directories_are_read_from_the_bytes_of_a_broker() {
    let list = |ids: &[i32]| {
        let mut field = vec![ids.len() as u8 + 1];
        ids.iter().for_each(|id| field.extend(directory_id(*id).as_bytes()));
        field
    };
    // The bytes pass the decoder, because its release decides where the field ends up.
    let cordon = |field: Vec<u8>| {
        move |request: &mut BrokerHeartbeatRequest| {
            let mut body = BytesMut::new();
            request.encode(&mut body, 2).unwrap();
            let without_tags = &body[..body.len() - 1];
            let body = [without_tags, &[1, 1, field.len() as u8], &field].concat();
            *request = crate::api::decode(body.into(), 2).unwrap();
        }
    };
    let mut fixture = cluster_fixture();
    assert_heartbeat(&mut fixture, 1, UNCHANGED, "C", &[]);
    assert_heartbeat(&mut fixture, 1, cordon(vec![0]), "C", &[]);
    assert_heartbeat(&mut fixture, 1, cordon(list(&[])), "C", &["broker 1 cordoned=[]"]);
    assert_heartbeat(&mut fixture, 1, cordon(list(&[])), "C", &[]);
    assert_heartbeat(&mut fixture, 1, cordon(list(&[1])), "C", &["broker 1 cordoned=[101]"]);
}

#[test]
fn heartbeat_during_fencing_gets_retriable_error() {
    let mut fixture = cluster_fixture();
    let kind = crate::rules::PlanKind::Fence;
    fixture.soft_state.apply(SoftStateChange::PlanBegun {
        broker: BrokerId(1),
        kind,
        directories: vec![],
    });
    let request = heartbeat_request(&fixture, 1);
    assert_eq!(fixture.send_request(&request, 2).error_code, 7);
}
