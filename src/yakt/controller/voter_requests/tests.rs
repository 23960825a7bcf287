//! Requests that are refused before Raft's membership change, in Kafka's order.

use std::sync::Arc;

use futures::FutureExt;
use kafka_protocol::messages::add_raft_voter_request;
use kafka_protocol::messages::update_raft_voter_request;

use super::*;
use crate::controller::{BoxedFuture, Proposal};
use yakt_core::records::batch::Batch;
use yakt_core::records::control::ControlRecord;
use yakt_core::rules::test_cluster::TestCluster;
use yakt_core::settings::NodeIdentity;

const EPOCH: Epoch = 5;
const LOCAL_DIRECTORY: u128 = 300;

/// A quorum that accepts every change.
struct AcceptingRaftClient;

impl RaftClient for AcceptingRaftClient {
    fn propose(&self, _: Proposal) {}
    fn barrier(&self, _: Epoch) {}
    fn resign(&self, _: Epoch) {}
    fn add_voter(&self, _: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Ok(()) })
    }
    fn remove_voter(&self, _: BrokerId, _: Uuid) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Ok(()) })
    }
    fn update_voter(&self, _: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Ok(()) })
    }
}

fn test_voter(id: i32, directory: u128) -> Voter {
    let endpoint =
        Endpoint { name: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 };
    Voter { id: BrokerId(id), directory_id: Uuid::from_u128(directory), endpoints: vec![endpoint] }
}

/// Node 3000 leads voters 3000 and 3001; broker 1 is registered.
fn leader_state() -> PublishedState {
    let voters = vec![test_voter(3000, LOCAL_DIRECTORY), test_voter(3001, 301)];
    let mut image = TestCluster::new().with_brokers(1).image;
    let records = [ControlRecord::KRaftVersion(1), ControlRecord::KRaftVoters(voters.clone())];
    let batch = Batch::control(image.end_offset(), EPOCH, 0, &records).unwrap();
    image.apply_batch(&batch, &[]).unwrap();
    let mut published_state = PublishedState { image, ..PublishedState::default() };
    let quorum = &mut published_state.quorum;
    (quorum.node_id, quorum.epoch) = (3000, EPOCH);
    (quorum.leader, quorum.active) = (Some(BrokerId(3000)), true);
    quorum.voters = Arc::new(voters);
    published_state
}

fn follower_state() -> PublishedState {
    let mut published_state = leader_state();
    published_state.quorum.leader = Some(BrokerId(3001));
    published_state.quorum.active = false;
    published_state
}

/// The voter set changed, and the log does not contain it yet.
fn pending_voter_change() -> PublishedState {
    let mut published_state = leader_state();
    published_state.quorum.voters = Arc::new(vec![test_voter(3000, LOCAL_DIRECTORY)]);
    published_state
}

fn test_settings() -> Settings {
    Settings {
        identity: NodeIdentity { cluster_id: "here".to_owned(), ..NodeIdentity::default() },
        ..Settings::default()
    }
}

/// Runs a request; the quorum responds at once.
fn with_voter_requests<T>(
    published_state: &PublishedState,
    send: impl AsyncFnOnce(&VoterRequests<'_>) -> T,
) -> T {
    let settings = test_settings();
    let voters = VoterRequests {
        published: published_state,
        settings: &settings,
        propose: &AcceptingRaftClient,
    };
    send(&voters).now_or_never().expect("nothing waits")
}

#[track_caller]
fn assert_add_voter(
    published_state: &PublishedState,
    id: i32,
    directory: u128,
    listener: &str,
    cluster: &str,
    expected: i16,
) {
    let listener = add_raft_voter_request::Listener::default()
        .with_name(listener.to_owned().into())
        .with_host("localhost".into())
        .with_port(9093);
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(Some(cluster.to_owned().into()))
        .with_voter_id(id)
        .with_voter_directory_id(Uuid::from_u128(directory))
        .with_listeners(vec![listener]);
    let response = with_voter_requests(published_state, async |voters| voters.add(&request).await);
    assert_eq!(response.error_code, expected);
    if cluster != "here" {
        let text = format!("Expected cluster ID here, but got cluster ID {cluster}");
        assert_eq!(response.error_message.as_deref(), Some(&*text));
    }
}

#[test]
fn add_voter_validates_request() {
    assert_add_voter(&leader_state(), 3002, 302, "controller", "here", 0);
    assert_add_voter(&follower_state(), 3002, 302, "CONTROLLER", "there", 104);
    assert_add_voter(&follower_state(), -1, 0, "OTHER", "here", 6);
    assert_add_voter(&pending_voter_change(), -1, 302, "CONTROLLER", "here", 42);
    assert_add_voter(&pending_voter_change(), 3002, 0, "CONTROLLER", "here", 42);
    assert_add_voter(&pending_voter_change(), 3002, 302, "OTHER", "here", 42);
    assert_add_voter(&pending_voter_change(), 3002, 302, "CONTROLLER", "here", 7);
    assert_add_voter(&leader_state(), 1, 302, "CONTROLLER", "here", 42);
}

#[test]
fn voter_listener_count_is_limited() {
    let listener = |listener_index: usize| {
        let name = if listener_index == 0 {
            "CONTROLLER".to_owned()
        } else {
            format!("L{listener_index}")
        };
        add_raft_voter_request::Listener::default()
            .with_name(name.into())
            .with_host("localhost".into())
            .with_port(9093)
    };
    for (count, code) in [(ENDPOINTS_MAX, 0), (ENDPOINTS_MAX + 1, 42)] {
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_voter_id(3002)
            .with_voter_directory_id(Uuid::from_u128(302))
            .with_listeners((0..count).map(listener).collect());
        let response =
            with_voter_requests(&leader_state(), async |voters| voters.add(&request).await);
        assert_eq!(response.error_code, code, "{count} listeners");
    }
}

#[track_caller]
fn assert_remove_voter(published_state: &PublishedState, id: i32, directory: u128, expected: i16) {
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(Uuid::from_u128(directory));
    let response =
        with_voter_requests(published_state, async |voters| voters.remove(&request).await);
    assert_eq!(response.error_code, expected);
}

#[test]
fn remove_voter_validates_request() {
    assert_remove_voter(&leader_state(), 3001, 301, 0);
    assert_remove_voter(&leader_state(), 3000, LOCAL_DIRECTORY, 0);
    assert_remove_voter(&follower_state(), 3001, 301, 6);
    assert_remove_voter(&leader_state(), -1, 301, 42);
    assert_remove_voter(&pending_voter_change(), 3001, 301, 7);
    assert_remove_voter(&leader_state(), 3002, 302, 0);
}

#[track_caller]
fn assert_update_voter(
    published_state: &PublishedState,
    epoch: Epoch,
    id: i32,
    range: (i16, i16),
    expected: i16,
) {
    let listener = update_raft_voter_request::Listener::default()
        .with_name("CONTROLLER".into())
        .with_host("elsewhere".into())
        .with_port(9093);
    let feature = update_raft_voter_request::KRaftVersionFeature::default()
        .with_min_supported_version(range.0)
        .with_max_supported_version(range.1);
    let request = UpdateRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_current_leader_epoch(epoch)
        .with_voter_id(id)
        .with_voter_directory_id(Uuid::from_u128(301))
        .with_listeners(vec![listener])
        .with_k_raft_version_feature(feature);
    let response =
        with_voter_requests(published_state, async |voters| voters.update(&request).await);
    assert_eq!(response.error_code, expected);
    let leader = published_state.quorum.leader.unwrap();
    assert_eq!(response.current_leader.leader_id, leader);
    assert_eq!(response.current_leader.leader_epoch, EPOCH);
}

#[test]
fn update_voter_validates_epoch_and_version() {
    assert_update_voter(&leader_state(), EPOCH, 3001, (0, 1), 0);
    assert_update_voter(&follower_state(), EPOCH - 1, 3001, (0, 1), 74);
    assert_update_voter(&follower_state(), EPOCH + 1, 3001, (0, 1), 75);
    assert_update_voter(&follower_state(), EPOCH, 3001, (0, 1), 6);
    assert_update_voter(&pending_voter_change(), EPOCH, 3001, (1, 0), 42);
    assert_update_voter(&pending_voter_change(), EPOCH, 3001, (0, 1), 7);
    assert_update_voter(&leader_state(), EPOCH, 3001, (0, 0), 42);
    assert_update_voter(&leader_state(), EPOCH, 3002, (0, 1), 127);
}
