//! Tests what the listener reports to the controller about the process of a broker that closes its connections.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::protocol::Encodable;
use testkit::broker::heartbeat_request;
use tokio::net::{TcpListener, TcpStream};
use yakt::internals::feed::PublishedState;
use yakt_core::base::ids::{ApiKey, BrokerId, Stamp};
use yakt_core::records::{BrokerEndpoint, RegisterBrokerRecord};
use yakt_core::rules::BrokerFetch;
use yakt_core::settings::Settings;

use super::server::{Client, Server, TIMEOUT, state_with_leader};

const EPOCH: i64 = 7;
/// After this time nothing more is reported, and what the controller has seen is noted.
const SETTLE_DELAY: Duration = Duration::from_millis(800);

/// A broker whose listener accepts connections.
struct Broker {
    id: i32,
    host: &'static str,
    listener: TcpListener,
    /// The idle connection of the controller.
    idle_connection: Option<TcpStream>,
}

impl Broker {
    async fn bind(id: i32) -> Self {
        Self {
            id,
            host: "127.0.0.1",
            listener: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            idle_connection: None,
        }
    }

    /// Sends a heartbeat, and returns when the controller has connected to the listener.
    async fn connect(&mut self, server: &Server) -> Client {
        let client = send_heartbeat(server, self.id, EPOCH).await;
        let accept_result = tokio::time::timeout(TIMEOUT, self.listener.accept()).await;
        self.idle_connection =
            Some(accept_result.expect("the controller connects in time").unwrap().0);
        tokio::time::sleep(SETTLE_DELAY).await;
        client
    }
}

async fn send_heartbeat(server: &Server, id: i32, epoch: i64) -> Client {
    let mut client = server.connect().await;
    let request = heartbeat_request(id, epoch);
    let mut body = BytesMut::new();
    request.encode(&mut body, 1).unwrap();
    assert!(client.send_and_receive(ApiKey::BrokerHeartbeat, 1, &body).await.is_some());
    client
}

/// A controller that leads, and knows these brokers as unfenced.
async fn start_controller(settings: Settings, brokers: &[&Broker]) -> Server {
    let mut published_state: PublishedState = state_with_leader(3000);
    for broker in brokers {
        let port = broker.listener.local_addr().unwrap().port();
        let end_point = BrokerEndpoint {
            name: "P".to_owned(),
            host: broker.host.to_owned(),
            port,
            security_protocol: 0,
        };
        let record = RegisterBrokerRecord {
            broker_id: BrokerId(broker.id),
            broker_epoch: EPOCH,
            end_points: vec![end_point],
            fenced: false,
            ..RegisterBrokerRecord::default()
        };
        published_state.image.apply(&record.into(), Stamp { offset: 1, time: 0 }).unwrap();
    }
    Server::with_state(settings, published_state).await
}

async fn wait_for_disconnect_reports(server: &Server, count: usize) {
    let enough_reports = async {
        while server.fakes.disconnected_brokers.lock().unwrap().len() < count {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, enough_reports).await.expect("the controller is told in time");
}

/// Waits for at least `count` reports to the controller: the broker, and whether its listener refused connections.
async fn collect_disconnect_reports(server: &Server, count: usize) -> Vec<(i32, bool)> {
    wait_for_disconnect_reports(server, count).await;
    tokio::time::sleep(SETTLE_DELAY).await;
    let disconnected_brokers = server.fakes.disconnected_brokers.lock().unwrap();
    disconnected_brokers.iter().map(|report| (report.broker.0, report.refuses)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_exit_is_reported() {
    let mut broker = Broker::bind(1).await;
    let server = start_controller(Settings::default(), &[&broker]).await;
    let client = broker.connect(&server).await;
    drop((client, broker));
    assert_eq!(collect_disconnect_reports(&server, 2).await, [(1, false), (1, true)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_broker_is_not_reported_as_exited() {
    let (mut reset, mut moved_broker) = (Broker::bind(1).await, Broker::bind(2).await);
    let server = start_controller(Settings::default(), &[&reset, &moved_broker]).await;
    let client = reset.connect(&server).await;
    drop(client);
    assert_eq!(
        collect_disconnect_reports(&server, 1).await,
        [(1, false)],
        "its listener accepts connections"
    );
    let first_connection = moved_broker.connect(&server).await;
    let second_connection = send_heartbeat(&server, 2, EPOCH).await;
    drop(first_connection);
    assert_eq!(collect_disconnect_reports(&server, 1).await.len(), 1, "it has another connection");
    drop((second_connection, moved_broker));
    assert_eq!(collect_disconnect_reports(&server, 3).await[1..], [(2, false), (2, true)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_exit_after_an_earlier_disconnect_is_reported() {
    let mut broker = Broker::bind(1).await;
    let server = start_controller(Settings::default(), &[&broker]).await;
    drop(broker.connect(&server).await);
    let probe = tokio::time::timeout(TIMEOUT, broker.listener.accept()).await;
    probe.expect("the controller probes the listener in time").unwrap();
    assert_eq!(collect_disconnect_reports(&server, 1).await, [(1, false)]);
    let client = broker.connect(&server).await;
    drop((client, broker));
    assert_eq!(collect_disconnect_reports(&server, 3).await[1..], [(1, false), (1, true)]);
}

/// A firewall that rejects resets established connections and refuses new ones. A process that ends with an unread
/// response resets only its heartbeat connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_fin_on_idle_connection_proves_exit() {
    for is_firewall in [true, false] {
        let mut broker = Broker::bind(1).await;
        let server = start_controller(Settings::default(), &[&broker]).await;
        let client = broker.connect(&server).await;
        client.stream.set_zero_linger().unwrap();
        if is_firewall {
            broker.idle_connection.as_ref().unwrap().set_zero_linger().unwrap();
        }
        drop((client, broker));
        let expected: &[_] = if is_firewall { &[(1, false)] } else { &[(1, false), (1, true)] };
        assert_eq!(collect_disconnect_reports(&server, expected.len()).await, expected);
    }
}

/// A rule that is added later refuses new connections, and leaves the idle one open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusal_is_ignored_while_idle_connection_is_open() {
    let mut broker = Broker::bind(1).await;
    let server = start_controller(Settings::default(), &[&broker]).await;
    let client = broker.connect(&server).await;
    drop((client, broker.listener));
    assert_eq!(collect_disconnect_reports(&server, 1).await, [(1, false)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetches_of_registered_processes_are_reported_after_a_crash() {
    let mut crashing_broker = Broker::bind(1).await;
    let mut survivor = Broker::bind(2).await;
    let server = start_controller(Settings::default(), &[&crashing_broker, &survivor]).await;
    server.fakes.is_fetch_ready.send_replace(true);
    let mut fetcher = server.connect().await;
    send_fetch(&mut fetcher, 2, 10).await;
    let _heartbeats = survivor.connect(&server).await;
    let client = crashing_broker.connect(&server).await;
    send_fetch(&mut fetcher, 2, 11).await;
    let mut new_process = server.connect().await;
    drop((client, crashing_broker));
    wait_for_disconnect_reports(&server, 2).await;
    send_fetch(&mut fetcher, 2, 12).await;
    send_fetch(&mut new_process, 2, 13).await;
    let expected = BrokerFetch { broker: BrokerId(2), epoch: EPOCH, offset: 12 };
    assert_eq!(*server.fakes.fetches.lock().unwrap(), [expected]);
}

async fn send_fetch(client: &mut Client, id: i32, offset: i64) {
    let topic = FetchTopic::default()
        .with_partitions(vec![FetchPartition::default().with_fetch_offset(offset)]);
    let request = FetchRequest::default().with_replica_id(BrokerId(id)).with_topics(vec![topic]);
    let mut body = BytesMut::new();
    request.encode(&mut body, 13).unwrap();
    assert!(client.send_and_receive(ApiKey::Fetch, 13, &body).await.is_some());
}

/// A proxy between broker and controller may end, too, and refuse connections to a port that it passes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs several loopback addresses")]
async fn proxy_exit_is_not_a_broker_crash() {
    let broker = Broker { host: "127.0.0.2", ..Broker::bind(1).await };
    let server = start_controller(Settings::default(), &[&broker]).await;
    let client = send_heartbeat(&server, 1, EPOCH).await;
    tokio::time::sleep(SETTLE_DELAY).await;
    drop((client, broker));
    assert_eq!(collect_disconnect_reports(&server, 1).await, [(1, false)]);
}

/// The connection of an unregistered process says nothing about the registered one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnect_of_unknown_broker_or_stale_epoch_is_ignored() {
    let broker = Broker::bind(1).await;
    let server = start_controller(Settings::default(), &[&broker]).await;
    drop((send_heartbeat(&server, 1, EPOCH - 1).await, send_heartbeat(&server, 9, EPOCH).await));
    drop(broker);
    assert_eq!(collect_disconnect_reports(&server, 0).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_timeout_and_disabled_detection_report_nothing() {
    let mut broker = Broker::bind(1).await;
    // The limit also applies before the first request, and the controller must watch the broker when it expires.
    let settings = Settings { connections_max_idle_ms: 2_000, ..Settings::default() };
    let server = start_controller(settings, &[&broker]).await;
    let mut client = broker.connect(&server).await;
    assert_eq!(client.receive_frame().await, None, "it was idle");
    drop(broker);
    assert_eq!(collect_disconnect_reports(&server, 0).await, []);

    let broker = Broker::bind(1).await;
    let settings = Settings { yakt_crash_detection_enable: false, ..Settings::default() };
    let server = start_controller(settings, &[&broker]).await;
    drop((send_heartbeat(&server, 1, EPOCH).await, broker));
    assert_eq!(collect_disconnect_reports(&server, 0).await, []);
}

/// A new leader knows nothing of the connections that a broker had to the earlier one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inactive_controller_watches_no_broker() {
    let broker = Broker::bind(1).await;
    let server = start_controller(Settings::default(), &[&broker]).await;
    let mut published_state = server.state_sender.borrow().as_ref().clone();
    published_state.quorum.active = false;
    server.state_sender.send_replace(Arc::new(published_state));
    drop((send_heartbeat(&server, 1, EPOCH).await, broker));
    assert_eq!(collect_disconnect_reports(&server, 0).await, []);
}
