//! Tests that connection quotas apply to clients, and to neither controllers nor brokers.

use std::time::Duration;

use yakt::internals::controller::forwarded_request_codec::{CHANGE_KEY, COMMAND_VERSION};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::settings::Settings;

use super::apis::api;
use super::authorization::{CLUSTER_ACTION, settings_with_authorizer, state_with_acls};
use super::server::{Client, PEER_KEY, Server, request_frame, state_with_leader};

fn with_quota(settings: Settings, key: &str, value: &str) -> Settings {
    Settings { given: [(key.to_owned(), value.to_owned())].into(), ..settings }
}

async fn start_with_quota(key: &str, value: &str) -> Server {
    Server::with_state(with_quota(Settings::default(), key, value), state_with_leader(3000)).await
}

async fn is_answered(client: &mut Client, key: ApiKey) -> bool {
    let version = if key == ApiKey::AlterPartition { 2 } else { 0 };
    let body = (api(key).sample_request)(version).unwrap();
    client.send_and_receive(key, version, &body).await.is_some()
}

async fn is_answered_as_voter(client: &mut Client) -> bool {
    client.send_request(PEER_KEY, 0, 1, b"x").await;
    client.receive_frame().await.is_some()
}

/// A connection after the first request of a Kafka broker with this client id.
pub(super) async fn connect_as_broker(server: &Server, client_id: &str) -> Client {
    let header = [0, 18, 0, 0, 0, 0, 0, 1, 0, client_id.len() as u8];
    let length = ((header.len() + client_id.len()) as u32).to_be_bytes();
    let mut broker = server.connect().await;
    broker.send_bytes(&[&length[..], &header, client_id.as_bytes()].concat()).await;
    assert_eq!(broker.receive_correlation_id().await, Some(1));
    broker
}

#[tokio::test]
async fn limit_of_zero_for_an_address_refuses_only_clients() {
    let server = start_with_quota("max.connections.per.ip", "0").await;
    assert!(is_answered_as_voter(&mut server.connect().await).await);
    for key in [ApiKey::BrokerHeartbeat, ApiKey::AlterPartition, ApiKey::Envelope] {
        for client_id in ["7", "any"] {
            let mut broker = connect_as_broker(&server, client_id).await;
            assert!(is_answered(&mut broker, key).await, "{key:?}");
            assert!(broker.is_responsive().await, "{key:?}");
        }
    }
    assert!(!is_answered(&mut server.connect().await, ApiKey::DescribeCluster).await);
    let mut client = connect_as_broker(&server, "7").await;
    assert!(!is_answered(&mut client, ApiKey::DescribeCluster).await);
    let mut command = server.connect().await;
    command.send_request(CHANGE_KEY, COMMAND_VERSION, 1, b"{}").await;
    assert_eq!(command.receive_frame().await, None);
    server.wait_for_closed_connections(CloseReason::Evicted, 3).await;
}

#[tokio::test]
async fn request_of_a_node_escapes_the_quota_only_if_it_is_authorized() {
    for (user, is_authorized) in [("ANONYMOUS", true), ("other", false)] {
        let settings = with_quota(settings_with_authorizer(), "max.connections.per.ip", "0");
        let server =
            Server::with_state(settings, state_with_acls(3000, &[(user, CLUSTER_ACTION)])).await;
        let mut broker = connect_as_broker(&server, "7").await;
        assert_eq!(is_answered(&mut broker, ApiKey::BrokerHeartbeat).await, is_authorized);
        assert_eq!(is_answered_as_voter(&mut server.connect().await).await, is_authorized);
    }
}

#[tokio::test]
async fn clients_at_the_limit_of_a_listener_evict_no_new_broker_or_voter() {
    let server = start_with_quota("listener.name.controller.max.connections", "1").await;
    let mut voter = server.connect().await;
    let mut broker = connect_as_broker(&server, "raft-client-7").await;
    let mut clients = [server.connect().await, server.connect().await];
    assert!(clients[0].is_responsive().await && clients[1].is_responsive().await);
    assert_eq!(clients[0].receive_frame().await, None);
    assert!(is_answered_as_voter(&mut voter).await);
    assert!(is_answered(&mut broker, ApiKey::BrokerHeartbeat).await);
    assert!(clients[1].is_responsive().await);
}

#[tokio::test]
async fn voters_and_brokers_pass_the_clients_that_wait_for_the_creation_rate() {
    let server = start_with_quota("max.connection.creation.rate", "1").await;
    // The last one has its turn after minutes.
    let mut clients = Vec::new();
    for _ in 0..200 {
        let mut client = server.connect().await;
        client.send_request(ApiKey::ApiVersions as i16, 0, 1, &[]).await;
        clients.push(client);
    }
    assert!(is_answered_as_voter(&mut server.connect().await).await);
    let mut broker = connect_as_broker(&server, "7").await;
    assert!(is_answered(&mut broker, ApiKey::BrokerHeartbeat).await);
    assert_eq!(clients[1].receive_correlation_id().await, Some(1));
    let is_waiting = |client: &&Client| client.stream.try_read(&mut [0]).is_err();
    assert!(clients.iter().filter(is_waiting).count() > 100);
}

#[tokio::test]
async fn silent_connection_counts_as_a_client() {
    let server = start_with_quota("max.connections.per.ip", "0").await;
    assert_eq!(server.connect().await.receive_frame().await, None);
    server.wait_for_closed_connections(CloseReason::Evicted, 1).await;
}

#[tokio::test]
async fn incomplete_requests_of_brokers_leave_memory_for_raft() {
    let server = Server::with_memory_budget(1_000_000).await;
    let request = request_frame(ApiKey::BrokerHeartbeat as i16, 0, 1, &vec![0; 1_000_000]);
    let mut brokers = [server.connect().await, server.connect().await];
    // Together they would leave next to nothing.
    brokers[0].send_bytes(&request[..870_000]).await;
    brokers[1].send_bytes(&request[..120_000]).await;
    server.wait_for_closed_connections(CloseReason::Memory, 1).await;
    let mut voter = server.connect().await;
    voter.send_request(PEER_KEY, 0, 1, &vec![0; 120_000]).await;
    assert_eq!(voter.receive_correlation_id().await, Some(1));
}

#[tokio::test]
async fn large_request_that_makes_progress_is_not_idle() {
    let settings = Settings { connections_max_idle_ms: 2_000, ..Settings::default() };
    let server = Server::with_state(settings, state_with_leader(3000)).await;
    let mut voter = server.connect().await;
    for part in request_frame(PEER_KEY, 0, 1, &vec![0; 35 * 20_000]).chunks(20_000) {
        voter.send_bytes(part).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(voter.receive_correlation_id().await, Some(1));
}
