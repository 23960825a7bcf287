//! Pipelined requests are decided together and answered in order, and no client waits for another client's `Fetch`.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use kafka_protocol::messages::{CreateTopicsResponse, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use yakt::internals::controller::large_reads::{RUNNING_READS_MAX, SMALL_READ_ITEMS_MAX};
use yakt::internals::feed::QuorumContact;
use yakt::internals::system::clock::SystemClock;
use yakt::internals::wire::connection::IN_FLIGHT_MAX;
use yakt_core::base::ids::{ApiKey, BrokerId, Offset, Stamp, Uuid, Voter};
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::time_and_random::Clock;
use yakt_core::records::{FeatureLevelRecord, Record};
use yakt_core::settings::Settings;

use super::apis::api;
use super::server::{
    Client, PEER_KEY, Server, request_frame, state_with_large_topic, state_with_leader,
};

const ALLOCATE: ApiKey = ApiKey::AllocateProducerIds;

pub(super) fn sample_body(key: ApiKey, version: i16) -> Vec<u8> {
    (api(key).sample_request)(version).unwrap().to_vec()
}

async fn has_no_response(client: &Client) -> bool {
    let timeout = Duration::from_millis(60);
    tokio::time::timeout(timeout, client.stream.readable()).await.is_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_writes_get_responses_in_order() {
    let server = Server::start_leader().await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let mut client = server.connect().await;
    let body = sample_body(ALLOCATE, 0);
    let pipeline: Vec<u8> =
        (0..8).flat_map(|id| request_frame(ALLOCATE as i16, 0, id, &body)).collect();
    client.send_bytes(&pipeline).await;
    let held_writes = server.fakes.wait_for_held_writes(8).await;
    assert!(held_writes.iter().all(|held_write| held_write.api == ALLOCATE));
    assert_eq!(held_writes[0].caller.client_id.as_deref(), Some("test"));
    assert_eq!(held_writes[0].caller.host, "127.0.0.1");
    assert_eq!(held_writes[0].caller.local_addr, Some(server.address));
    // The last is ready first, and waits for the others.
    let mut reversed_writes = held_writes.into_iter().rev();
    for held_write in reversed_writes.by_ref().take(7) {
        held_write.decide(&server.fakes);
    }
    assert!(has_no_response(&client).await);
    reversed_writes.for_each(|held_write| held_write.decide(&server.fakes));
    for id in 0..8 {
        assert_eq!(client.receive_correlation_id().await, Some(id));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn throttled_client_is_muted_after_response() {
    const THROTTLE_TIME_MS: i64 = 300;
    let server = Server::with_state(Settings::default(), state_with_leader(3001)).await;
    let response = CreateTopicsResponse::default().with_throttle_time_ms(THROTTLE_TIME_MS as i32);
    let mut forwarded_response = BytesMut::zeroed(size_of::<Offset>());
    response.encode(&mut forwarded_response, 7).unwrap();
    *server.fakes.forward_response.lock().unwrap() = Some(forwarded_response.freeze());
    let mut client = server.connect().await;
    let clock = SystemClock::new();
    let start = clock.ticks();
    for (id, key, version) in [(1, ApiKey::CreateTopics, 7), (2, ApiKey::ApiVersions, 4)] {
        let body = sample_body(key, version);
        client.send_request(key as i16, version, id, &body).await;
        assert_eq!(client.receive_correlation_id().await, Some(id));
    }
    assert!(clock.ticks() >= start.plus_ms(THROTTLE_TIME_MS));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_sees_preceding_writes() {
    let server = Server::start_leader().await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let mut client = server.connect().await;
    client.send_request(ALLOCATE as i16, 0, 1, &sample_body(ALLOCATE, 0)).await;
    client
        .send_request(ApiKey::ApiVersions as i16, 4, 2, &sample_body(ApiKey::ApiVersions, 4))
        .await;
    let held_writes = server.fakes.wait_for_held_writes(1).await;
    assert!(has_no_response(&client).await, "the read waits for the write before it");
    // The image moves on with the write, and the read must see that.
    let mut state_after = state_with_leader(3000);
    let level = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 29 };
    state_after.image.apply(&Record::FeatureLevel(level), Stamp { offset: 0, time: 0 }).unwrap();
    server.state_sender.send_replace(state_after.into());
    held_writes.into_iter().for_each(|held_write| held_write.decide(&server.fakes));
    assert_eq!(client.receive_correlation_id().await, Some(1));
    let frame = client.receive_frame().await.unwrap();
    let response = (api(ApiKey::ApiVersions).read_response)(frame.slice(4..), 4).unwrap();
    assert!(response.contains("max_version_level: 29"), "{response}");
}

/// Clients that come during an election are spared a second question, if it is soon over.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_waits_for_a_leader() {
    let mut leaderless_state = state_with_leader(3000);
    (leaderless_state.quorum.leader, leaderless_state.quorum.active) = (None, false);
    let server = Server::with_state(Settings::default(), leaderless_state).await;
    let mut client = server.connect().await;
    let all_topics = [0xff, 0xff, 0xff, 0xff];
    let controller_id = async |client: &mut Client| {
        let mut response = client.send_and_receive(ApiKey::Metadata, 1, &all_topics).await.unwrap();
        MetadataResponse::decode(&mut response, 1).unwrap().controller_id
    };
    assert_eq!(controller_id(&mut client).await, BrokerId(-1), "nobody was elected");
    let elect = async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        server.state_sender.send_replace(state_with_leader(3000).into());
    };
    let (controller, ()) = tokio::join!(controller_id(&mut client), elect);
    assert_eq!(controller, BrokerId(3000));
}

/// Otherwise it would indefinitely serve the state that it had when it was removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_voter_closes_metadata_connections() {
    let mut removed_state = state_with_leader(3000);
    (removed_state.quorum.leader, removed_state.quorum.active) = (None, false);
    let other_voter =
        Voter { id: BrokerId(1), directory_id: Uuid::from_u128(1), endpoints: Vec::new() };
    removed_state.quorum.voters = Arc::new(vec![other_voter]);
    let server = Server::with_state(Settings::default(), removed_state).await;
    let mut client = server.connect().await;
    assert!(client.is_responsive().await);
    assert_eq!(client.send_and_receive(ApiKey::Metadata, 1, &[0xff; 4]).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_wrong_image_closes_the_connections_of_readers() {
    let mut wrong_state = state_with_leader(3000);
    wrong_state.has_wrong_image = true;
    let server = Server::with_state(Settings::default(), wrong_state).await;
    let mut client = server.connect().await;
    assert!(client.is_responsive().await);
    assert_eq!(client.send_and_receive(ApiKey::Metadata, 1, &[0xff; 4]).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_read_is_offloaded_and_stays_ordered() {
    let server = Server::with_state(Settings::default(), state_with_large_topic()).await;
    let mut client = server.connect().await;
    let mut all_topics = BytesMut::new();
    let request = MetadataRequest::default().with_topics(None);
    request.encode(&mut all_topics, 8).unwrap();
    // A large read waits for other large reads; a small one does not.
    let permits = server.large_read_permits.acquire_many(RUNNING_READS_MAX as u32).await.unwrap();
    client.send_request(ApiKey::Metadata as i16, 8, 1, &all_topics).await;
    client.send_request(ApiKey::ApiVersions as i16, 0, 2, &[]).await;
    assert!(has_no_response(&client).await);
    assert!(server.connect().await.is_responsive().await);
    let mut small_client = server.connect().await;
    small_client.send_request(ApiKey::Metadata as i16, 1, 3, b"\0\0\0\x01\0\x05small").await;
    assert_eq!(small_client.receive_correlation_id().await, Some(3));
    let mut large_client = server.connect().await;
    large_client.send_request(ApiKey::Metadata as i16, 1, 4, b"\0\0\0\x01\0\x05large").await;
    assert!(has_no_response(&large_client).await);
    drop(permits);
    let mut frame = client.receive_frame().await.unwrap();
    assert_eq!(frame.get_i32(), 1);
    let response = MetadataResponse::decode(&mut frame, 8).unwrap();
    let partition_count = response.topics[0].partitions.len();
    assert_eq!(partition_count, SMALL_READ_ITEMS_MAX + 1);
    assert_eq!(client.receive_correlation_id().await, Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_large_and_small_responses_are_not_interleaved() {
    let server = Server::with_state(Settings::default(), state_with_large_topic()).await;
    let mut client = server.connect().await;
    for correlation in (0..IN_FLIGHT_MAX as i32).step_by(4) {
        client.send_request(ApiKey::ApiVersions as i16, 0, correlation, &[]).await;
        client.send_request(ApiKey::Metadata as i16, 1, correlation + 1, &[0xff; 4]).await;
    }
    for correlation in (0..IN_FLIGHT_MAX as i32).step_by(4) {
        assert_eq!(client.receive_correlation_id().await, Some(correlation));
        let mut frame = client.receive_frame().await.unwrap();
        assert_eq!(frame.get_i32(), correlation + 1);
        let response = MetadataResponse::decode(&mut frame, 1).unwrap();
        let partition_count = response.topics[0].partitions.len();
        assert_eq!((partition_count, frame.len()), (SMALL_READ_ITEMS_MAX + 1, 0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_fetch_blocks_only_its_connection() {
    let server = Server::start_leader().await;
    let mut parked_client = server.connect().await;
    parked_client.send_request(ApiKey::Fetch as i16, 17, 1, &sample_body(ApiKey::Fetch, 17)).await;
    parked_client.send_request(ApiKey::ApiVersions as i16, 0, 2, &[]).await;
    assert!(has_no_response(&parked_client).await);
    let mut other_client = server.connect().await;
    assert!(other_client.is_responsive().await);
    server.fakes.is_fetch_ready.send_replace(true);
    assert_eq!(parked_client.receive_correlation_id().await, Some(1));
    assert_eq!(parked_client.receive_correlation_id().await, Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_flight_limit_applies_backpressure() {
    let server = Server::start_leader().await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let mut client = server.connect().await;
    let body = sample_body(ALLOCATE, 0);
    let count = IN_FLIGHT_MAX as i32 * 3;
    let pipeline: Vec<u8> =
        (0..count).flat_map(|id| request_frame(ALLOCATE as i16, 0, id, &body)).collect();
    client.send_bytes(&pipeline).await;
    let first_writes = server.fakes.wait_for_held_writes(IN_FLIGHT_MAX).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(
        server.fakes.held_writes.lock().unwrap().is_empty(),
        "no more than the bound are under way"
    );
    *server.fakes.should_hold_writes.lock().unwrap() = false;
    first_writes.into_iter().for_each(|held_write| held_write.decide(&server.fakes));
    for id in 0..count {
        assert_eq!(client.receive_correlation_id().await, Some(id));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_reading_client_does_not_block_others() {
    let server = Server::start_leader().await;
    let mut non_reading = server.connect().await;
    // Some 300 bytes each, a million and a half of them: far more than any buffer takes.
    let request = request_frame(ApiKey::ApiVersions as i16, 0, 1, &[]);
    let requests = request.repeat(1000);
    let mut sent_count = 0;
    while sent_count < 1500 {
        let write = tokio::io::AsyncWriteExt::write_all(&mut non_reading.stream, &requests);
        match tokio::time::timeout(Duration::from_millis(200), write).await {
            Ok(write_result) => write_result.unwrap(),
            Err(_) => break,
        }
        sent_count += 1;
    }
    assert!(sent_count < 1500, "the server reads on although nobody reads its answers");
    assert!(server.connect().await.is_responsive().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_peer_requests_get_ordered_responses() {
    let server = Server::start_leader().await;
    let mut peer = server.connect().await;
    for id in 0..4 {
        peer.send_request(PEER_KEY, 3, id, &[id as u8; 5]).await;
    }
    for id in 0..4_i32 {
        let response = peer.receive_frame().await.unwrap();
        assert_eq!(response, [&id.to_be_bytes()[..], &[id as u8; 5]].concat());
    }
    assert_eq!(server.fakes.peer_frames.lock().unwrap().len(), 4);
    peer.send_request(PEER_KEY + 1, 0, 5, &[]).await;
    assert_eq!(peer.receive_frame().await, None);
    server.wait_for_closed_connections(CloseReason::Peer, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_sends_in_flight_responses() {
    let server = Server::start_leader().await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let mut client = server.connect().await;
    let mut idle_client = server.connect().await;
    assert!(idle_client.is_responsive().await);
    client.send_request(ALLOCATE as i16, 0, 5, &sample_body(ALLOCATE, 0)).await;
    let held_writes = server.fakes.wait_for_held_writes(1).await;
    let Server { listeners: wire, fakes, address, metrics, .. } = server;
    let stop_task = tokio::spawn(wire.stop());
    assert_eq!(idle_client.receive_frame().await, None);
    held_writes.into_iter().for_each(|held_write| held_write.decide(&fakes));
    assert_eq!(client.receive_correlation_id().await, Some(5));
    assert_eq!(client.receive_frame().await, None);
    stop_task.await.unwrap();
    assert_eq!(metrics.connections_closed(CloseReason::Stopping), 2);
    assert_eq!(metrics.connections.get(), 0);
    assert!(tokio::net::TcpStream::connect(address).await.is_err());
}

/// What clients wait for may depend on them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_are_served_while_clients_drain() {
    let server = Server::start_leader().await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let [mut client, mut broker, mut peer] =
        [server.connect().await, server.connect().await, server.connect().await];
    peer.send_request(PEER_KEY, 0, 1, b"first").await;
    assert_eq!(peer.receive_correlation_id().await, Some(1));
    let snapshot = sample_body(ApiKey::FetchSnapshot, 0);
    assert!(broker.send_and_receive(ApiKey::FetchSnapshot, 0, &snapshot).await.is_some());
    client.send_request(ALLOCATE as i16, 0, 5, &sample_body(ALLOCATE, 0)).await;
    let held_writes = server.fakes.wait_for_held_writes(1).await;
    let Server { listeners: mut wire, fakes, .. } = server;
    let drain = async {
        assert_eq!(broker.receive_frame().await, None);
        peer.send_request(PEER_KEY, 0, 2, b"second").await;
        assert_eq!(peer.receive_correlation_id().await, Some(2));
        held_writes.into_iter().for_each(|held_write| held_write.decide(&fakes));
        assert_eq!(client.receive_correlation_id().await, Some(5));
    };
    tokio::join!(wire.close_client_connections(), drain);
    assert_eq!(wire.connections(), 1);
    wire.stop().await;
    assert_eq!(peer.receive_frame().await, None);
}

/// A leader without contact to its quorum may have been replaced. If it kept responding to a broker, that broker would
/// never look for the new leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_leader_closes_only_broker_connections() {
    let server = Server::start_leader().await;
    let heartbeat = sample_body(ApiKey::BrokerHeartbeat, 1);
    let registration = sample_body(ApiKey::BrokerRegistration, 4);
    let mut client = server.connect().await;
    let response = client.send_and_receive(ApiKey::BrokerHeartbeat, 1, &heartbeat).await;
    assert!(response.is_some());
    server.state_sender.send_modify(|published_state| {
        let mut isolated_state = (**published_state).clone();
        isolated_state.contact = QuorumContact::default();
        *published_state = Arc::new(isolated_state);
    });
    assert!(client.is_responsive().await);
    assert_eq!(client.send_and_receive(ApiKey::BrokerHeartbeat, 1, &heartbeat).await, None);
    let mut client = server.connect().await;
    let response = client.send_and_receive(ApiKey::BrokerRegistration, 4, &registration).await;
    assert_eq!(response, None);
    server.wait_for_closed_connections(CloseReason::NotNow, 2).await;
    // One that does not lead says so instead.
    server.state_sender.send_replace(Arc::new(state_with_leader(3001)));
    let mut client = server.connect().await;
    let response = client.send_and_receive(ApiKey::BrokerHeartbeat, 1, &heartbeat).await;
    assert!(response.is_some());
}
