//! Heartbeats as (state, request) -> the flags of the response and the written records.

use super::*;
use crate::ids::{Offset, directory};
use crate::records::RegisterBrokerRecord;
use crate::rules::test_cluster::{TestCluster, directory_id};

/// A heartbeat of broker `id` in its epoch: it has read the whole log and wants to be unfenced.
fn request(fixture: &TestCluster, id: i32) -> BrokerHeartbeatRequest {
    let broker = fixture.image.broker(BrokerId(id)).expect("the fixture has it");
    BrokerHeartbeatRequest::default()
        .with_broker_id(broker.id)
        .with_broker_epoch(broker.epoch)
        .with_current_metadata_offset(fixture.image.end_offset() - 1)
}

/// The three flags of the response as letters: Caught up, Fenced, Stop.
fn send(fixture: &mut TestCluster, request: &BrokerHeartbeatRequest) -> String {
    let answer = fixture.send(request, 2);
    assert_eq!(answer.error_code, 0);
    let flags =
        [(answer.is_caught_up, 'C'), (answer.is_fenced, 'F'), (answer.should_shut_down, 'S')];
    flags.iter().filter(|(set, _)| *set).map(|(_, letter)| letter).collect()
}

#[track_caller]
fn check(
    fixture: &mut TestCluster,
    id: i32,
    want: impl FnOnce(&mut BrokerHeartbeatRequest),
    flags: &str,
    written: &[&str],
) {
    let mut request = request(fixture, id);
    want(&mut request);
    assert_eq!(send(fixture, &request), flags);
    assert_eq!(fixture.written(), written);
}

/// Partition a-0 on brokers 1 and 2 with leader 1; broker 3 has no partition.
fn fixture() -> TestCluster {
    TestCluster::new().brokers(3).topic("a", &[&[1, 2]]).begin()
}

const NOTHING: fn(&mut BrokerHeartbeatRequest) = |_| ();
const FENCE: fn(&mut BrokerHeartbeatRequest) = |it| it.want_fence = true;
const STOP: fn(&mut BrokerHeartbeatRequest) = |it| it.want_shut_down = true;
const BOTH: fn(&mut BrokerHeartbeatRequest) = |it| {
    it.want_fence = true;
    it.want_shut_down = true;
};
const BEHIND: fn(&mut BrokerHeartbeatRequest) = |it| it.current_metadata_offset = 0;

#[test]
fn every_state_leads_where_kafkas_does() {
    let gone = ["a-0 isr=[2] leader=2", "broker 1 fenced=1"];
    check(&mut fixture(), 1, NOTHING, "C", &[]);
    check(&mut fixture(), 1, FENCE, "CF", &gone);
    check(&mut fixture(), 1, BOTH, "CFS", &gone);
    check(&mut fixture(), 1, STOP, "C", &["broker 1 stopping", "a-0 isr=[2] leader=2"]);
    check(&mut fixture(), 2, STOP, "CFS", &["a-0 isr=[1]", "broker 2 fenced=1"]);

    let fenced = || fixture().partition("a", 0, &[], -1, &[1]).fenced(&[1]).begin();
    check(&mut fenced(), 1, FENCE, "CF", &[]);
    check(&mut fenced(), 1, BEHIND, "F", &[]);
    check(&mut fenced(), 1, STOP, "CFS", &["broker 1 fenced=1"]);
    check(&mut fenced(), 1, BOTH, "CFS", &["broker 1 fenced=1"]);
    let back = ["broker 1 fenced=-1", "a-0 isr=[1] leader=1 elr=[]"];
    check(&mut fenced(), 1, NOTHING, "C", &back);
}

#[test]
fn a_broker_stops_when_all_have_read_that_it_leads_nothing() {
    let mut fixture = fixture();
    check(&mut fixture, 1, STOP, "C", &["broker 1 stopping", "a-0 isr=[2] leader=2"]);
    let moved: Offset = fixture.image.end_offset() - 1;
    assert_eq!(fixture.live.shutdown_offset(BrokerId(1)), Some(moved));
    // The last heartbeats of brokers 2 and 3 had lower offsets.
    check(&mut fixture, 1, STOP, "C", &[]);
    check(&mut fixture, 2, NOTHING, "C", &[]);
    check(&mut fixture, 1, STOP, "C", &[]);
    check(&mut fixture, 3, NOTHING, "C", &[]);
    // A broker that is shutting down cannot return to another state.
    check(&mut fixture, 1, NOTHING, "CFS", &["broker 1 fenced=1"]);
    assert_eq!(fixture.live.shutdown_offset(BrokerId(1)), None);
}

/// A sessionless broker never reads the log.
#[test]
fn a_controlled_shutdown_does_not_wait_for_a_broker_without_a_session() {
    let mut fixture = fixture();
    fixture.live.apply(SoftStateChange::Forgotten { broker: BrokerId(3) });
    check(&mut fixture, 1, STOP, "C", &["broker 1 stopping", "a-0 isr=[2] leader=2"]);
    check(&mut fixture, 2, NOTHING, "C", &[]);
    check(&mut fixture, 1, STOP, "CFS", &["broker 1 fenced=1"]);
}

#[test]
fn a_new_leader_lets_a_broker_begin_to_stop_again() {
    let mut fixture = fixture();
    check(&mut fixture, 1, STOP, "C", &["broker 1 stopping", "a-0 isr=[2] leader=2"]);
    fixture = fixture.topic("b", &[&[1, 2]]).begin();
    fixture.live = crate::rules::LeaderSoftState::begin(&fixture.image, fixture.ticks);
    check(&mut fixture, 1, STOP, "C", &["b-0 isr=[2] leader=2"]);
    assert!(fixture.live.shutdown_offset(BrokerId(1)).is_some());
}

#[test]
fn only_a_registered_broker_in_its_epoch_is_accepted() {
    let mut fixture = fixture();
    let wrong_epoch = request(&fixture, 1).with_broker_epoch(999);
    assert_eq!(fixture.send(&wrong_epoch, 2).error_code, 77);
    let nobody = request(&fixture, 1).with_broker_id(BrokerId(9));
    assert_eq!(fixture.send(&nobody, 2).error_code, 77);
}

#[test]
fn failed_directories_lose_their_replicas() {
    let failed = |it: &mut BrokerHeartbeatRequest| {
        it.offline_log_dirs = vec![directory_id(1), directory::LOST];
    };
    check(&mut fixture(), 1, failed, "C", &["a-0 isr=[2] leader=2", "broker 1"]);
    let unknown = |it: &mut BrokerHeartbeatRequest| it.offline_log_dirs = vec![directory_id(2)];
    check(&mut fixture(), 1, unknown, "C", &[]);
    let mut old = TestCluster::at(16).brokers(1).begin();
    check(&mut old, 1, failed, "C", &[]);
}

/// Otherwise it would be elected for the replicas that the same heartbeat reports as lost.
#[test]
fn a_failed_directory_is_given_up_before_its_broker_comes_back() {
    let mut fixture = TestCluster::new().brokers(2).topic("a", &[&[1, 2]]);
    let broker = fixture.image.broker(BrokerId(1)).expect("the fixture has it");
    let log_dirs = vec![directory_id(1), directory_id(9)];
    fixture.write([RegisterBrokerRecord { log_dirs, ..broker.to_record() }]);
    let mut fixture = fixture.partition("a", 0, &[], -1, &[1]).fenced(&[1]).begin();
    let failed = |it: &mut BrokerHeartbeatRequest| it.offline_log_dirs = vec![directory_id(1)];
    check(&mut fixture, 1, failed, "CF", &["broker 1 dirs=[109]"]);
    check(&mut fixture, 1, failed, "C", &["broker 1 fenced=-1"]);
    assert_eq!(fixture.image.leader_count(BrokerId(1)), 0);
}

#[test]
fn cordoned_directories_are_read_from_the_unknown_field() {
    let list = |ids: &[i32]| {
        let mut field = vec![ids.len() as u8 + 1];
        ids.iter().for_each(|id| field.extend(directory_id(*id).as_bytes()));
        Bytes::from(field)
    };
    let cordon = |field: Bytes| {
        move |it: &mut BrokerHeartbeatRequest| {
            it.unknown_tagged_fields.insert(1, field);
        }
    };
    let mut fixture = fixture();
    check(&mut fixture, 1, NOTHING, "C", &[]);
    check(&mut fixture, 1, cordon(Bytes::from_static(&[0])), "C", &[]);
    check(&mut fixture, 1, cordon(list(&[])), "C", &["broker 1 cordoned=[]"]);
    check(&mut fixture, 1, cordon(list(&[])), "C", &[]);
    check(&mut fixture, 1, cordon(list(&[1])), "C", &["broker 1 cordoned=[101]"]);
    // Version 1 does not have this field, so its content is ignored.
    let mut request = request(&fixture, 1);
    request.unknown_tagged_fields.insert(1, list(&[]));
    assert_eq!(fixture.send(&request, 1).error_code, 0);
    assert_eq!(fixture.written(), [""; 0]);
    for garbage in [&[][..], &[2, 0], &[0xff; 6], &[1, 0]] {
        request.unknown_tagged_fields.insert(1, Bytes::copy_from_slice(garbage));
        assert_eq!(fixture.send(&request, 2).error_code, 42, "{garbage:?}");
    }
}

#[test]
fn a_broker_whose_partitions_are_being_moved_comes_back_later() {
    let mut fixture = fixture();
    let kind = crate::rules::PlanKind::Fence;
    fixture.live.apply(SoftStateChange::PlanBegun {
        broker: BrokerId(1),
        kind,
        directories: vec![],
    });
    let request = request(&fixture, 1);
    assert_eq!(fixture.send(&request, 2).error_code, 7);
}
