//! Tests requests for topics that do not exist yet.

use kafka_protocol::messages::{CreateTopicsResponse, MetadataResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use yakt::internals::feed::PublishedState;
use yakt_core::base::ids::{ApiKey, BrokerId, Offset, Stamp, Uuid};
use yakt_core::records::{PartitionRecord, Record, RegisterBrokerRecord, TopicRecord};
use yakt_core::settings::Settings;

use super::server::{Client, Server, state_with_leader};

/// Metadata of version 1 that asks for the topic "new".
const NEW: &[u8] = b"\0\0\0\x01\0\x03new";
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

/// What is true while this node leads, with a live broker and these records.
fn state_with_broker(leader_id: i32, records: Vec<Record>) -> PublishedState {
    let mut published_state = state_with_leader(leader_id);
    let broker =
        RegisterBrokerRecord { broker_id: BrokerId(1), fenced: false, ..Default::default() };
    for (offset, record) in (0..).zip(std::iter::once(broker.into()).chain(records)) {
        published_state.image.apply(&record, Stamp { offset: 10 + offset, time: 0 }).unwrap();
    }
    published_state
}

fn partition_record(topic_id: Uuid) -> PartitionRecord {
    let brokers = vec![BrokerId(1)];
    PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas: brokers.clone(),
        isr: brokers,
        leader: BrokerId(1),
        directories: vec![Uuid::from_u128(0)],
        ..PartitionRecord::default()
    }
}

async fn metadata_error_code(client: &mut Client) -> i16 {
    let mut response = client.send_and_receive(ApiKey::Metadata, 1, NEW).await.unwrap();
    MetadataResponse::decode(&mut response, 1).unwrap().topics[0].error_code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_auto_create_topic_once() {
    let server = Server::with_state(Settings::default(), state_with_broker(3000, Vec::new())).await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let (mut first_connection, mut second_connection) =
        (server.connect().await, server.connect().await);
    let second_client = async {
        let held_writes = server.fakes.wait_for_held_writes(1).await;
        assert_eq!(held_writes[0].api, ApiKey::CreateTopics);
        assert_eq!(held_writes[0].caller.client_id.as_deref(), Some("test"));
        assert_eq!(
            metadata_error_code(&mut second_connection).await,
            UNKNOWN_TOPIC_OR_PARTITION,
            "it is to ask again"
        );
        assert!(server.fakes.held_writes.lock().unwrap().is_empty());
        let topic_id = Uuid::from_u128(7);
        let topic = TopicRecord { name: "new".to_owned(), topic_id };
        let partition = partition_record(topic_id);
        let state_after = state_with_broker(3000, vec![topic.into(), partition.into()]);
        server.state_sender.send_replace(state_after.into());
        held_writes.into_iter().for_each(|held_write| held_write.decide(&server.fakes));
    };
    let (error_code, ()) = tokio::join!(metadata_error_code(&mut first_connection), second_client);
    assert_eq!(error_code, UNKNOWN_TOPIC_OR_PARTITION, "brokers may not know it yet");
    assert_eq!(metadata_error_code(&mut second_connection).await, 0);
    assert!(server.fakes.held_writes.lock().unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_forwards_auto_creation() {
    let server = Server::with_state(Settings::default(), state_with_broker(3001, Vec::new())).await;
    let mut forwarded_response = bytes::BytesMut::zeroed(size_of::<Offset>());
    CreateTopicsResponse::default().encode(&mut forwarded_response, 7).unwrap();
    *server.fakes.forward_response.lock().unwrap() = Some(forwarded_response.freeze());
    assert_eq!(metadata_error_code(&mut server.connect().await).await, UNKNOWN_TOPIC_OR_PARTITION);
    let sent_requests = server.fakes.forwarded_requests.lock().unwrap();
    assert_eq!(sent_requests.len(), 1);
    assert!(sent_requests[0].windows(3).any(|window| window == b"new"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn auto_creation_can_be_disabled() {
    let settings = Settings { auto_create_topics_enable: false, ..Settings::default() };
    let server = Server::with_state(settings, state_with_broker(3000, Vec::new())).await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    assert_eq!(metadata_error_code(&mut server.connect().await).await, UNKNOWN_TOPIC_OR_PARTITION);
    assert!(server.fakes.held_writes.lock().unwrap().is_empty());
}
