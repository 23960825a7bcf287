//! Tests what the listener reports to the controller about the process of a broker that closes its connections.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerHeartbeatRequest, FetchRequest};
use kafka_protocol::protocol::Encodable;
use tokio::net::{TcpListener, TcpStream};
use yakt::feed::PublishedState;
use yakt::ids::{ApiKey, BrokerId, Stamp};
use yakt::records::{BrokerEndpoint, RegisterBrokerRecord};
use yakt::rules::BrokerFetch;
use yakt::settings::Settings;

use super::server::{Client, PATIENCE, Server, leader};

const EPOCH: i64 = 7;
/// After this time nothing more is reported, and what the controller has seen is noted.
const SETTLED: Duration = Duration::from_millis(800);

/// A broker whose listener accepts connections.
struct Broker {
    id: i32,
    host: &'static str,
    listener: TcpListener,
    /// The idle connection of the controller.
    idle: Option<TcpStream>,
}

impl Broker {
    async fn listening(id: i32) -> Self {
        Self {
            id,
            host: "127.0.0.1",
            listener: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            idle: None,
        }
    }

    /// Sends a heartbeat, and returns when the controller has connected to the listener.
    async fn connect(&mut self, server: &Server) -> Client {
        let client = heartbeat(server, self.id, EPOCH).await;
        let probed = tokio::time::timeout(PATIENCE, self.listener.accept()).await;
        self.idle = Some(probed.expect("the controller connects in time").unwrap().0);
        tokio::time::sleep(SETTLED).await;
        client
    }
}

async fn heartbeat(server: &Server, id: i32, epoch: i64) -> Client {
    let mut client = server.connect().await;
    let request =
        BrokerHeartbeatRequest::default().with_broker_id(BrokerId(id)).with_broker_epoch(epoch);
    let mut body = BytesMut::new();
    request.encode(&mut body, 1).unwrap();
    assert!(client.ask(ApiKey::BrokerHeartbeat, 1, &body).await.is_some());
    client
}

/// A controller that leads, and knows these brokers as unfenced.
async fn controller(settings: Settings, brokers: &[&Broker]) -> Server {
    let mut published: PublishedState = leader(3000);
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
        published.image.apply(&record.into(), Stamp { offset: 1, time: 0 }).unwrap();
    }
    Server::with(settings, published).await
}

async fn await_reports(server: &Server, count: usize) {
    let all_there = async {
        while server.fakes.disconnected.lock().unwrap().len() < count {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, all_there).await.expect("the controller is told in time");
}

/// Waits for at least `count` reports to the controller: the broker, and whether its listener refused connections.
async fn told(server: &Server, count: usize) -> Vec<(i32, bool)> {
    await_reports(server, count).await;
    tokio::time::sleep(SETTLED).await;
    let disconnected = server.fakes.disconnected.lock().unwrap();
    disconnected.iter().map(|gone| (gone.broker.0, gone.refuses)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_ends_is_reported() {
    let mut broker = Broker::listening(1).await;
    let server = controller(Settings::default(), &[&broker]).await;
    let client = broker.connect(&server).await;
    drop((client, broker));
    assert_eq!(told(&server, 2).await, [(1, false), (1, true)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_living_broker_is_not_reported_as_ended() {
    let (mut reset, mut moved) = (Broker::listening(1).await, Broker::listening(2).await);
    let server = controller(Settings::default(), &[&reset, &moved]).await;
    let client = reset.connect(&server).await;
    drop(client);
    assert_eq!(told(&server, 1).await, [(1, false)], "its listener accepts connections");
    let first = moved.connect(&server).await;
    let second = heartbeat(&server, 2, EPOCH).await;
    drop(first);
    assert_eq!(told(&server, 1).await.len(), 1, "it has another connection");
    drop((second, moved));
    assert_eq!(told(&server, 3).await[1..], [(2, false), (2, true)]);
}

/// A firewall that rejects resets established connections and refuses new ones. A process that ends with an unread
/// response resets only its heartbeat connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_fin_on_the_idle_connection_shows_the_end_of_a_process() {
    for is_firewall in [true, false] {
        let mut broker = Broker::listening(1).await;
        let server = controller(Settings::default(), &[&broker]).await;
        let client = broker.connect(&server).await;
        client.stream.set_zero_linger().unwrap();
        if is_firewall {
            broker.idle.as_ref().unwrap().set_zero_linger().unwrap();
        }
        drop((client, broker));
        let expected: &[_] = if is_firewall { &[(1, false)] } else { &[(1, false), (1, true)] };
        assert_eq!(told(&server, expected.len()).await, expected);
    }
}

/// A rule that is added later refuses new connections, and leaves the idle one open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_does_not_count_while_the_idle_connection_is_open() {
    let mut broker = Broker::listening(1).await;
    let server = controller(Settings::default(), &[&broker]).await;
    let client = broker.connect(&server).await;
    drop((client, broker.listener));
    assert_eq!(told(&server, 1).await, [(1, false)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetches_of_registered_processes_are_reported_after_a_crash() {
    let mut crashing = Broker::listening(1).await;
    let mut living = Broker::listening(2).await;
    let server = controller(Settings::default(), &[&crashing, &living]).await;
    server.fakes.news.send_replace(true);
    let mut fetcher = server.connect().await;
    fetch(&mut fetcher, 2, 10).await;
    let _heartbeats = living.connect(&server).await;
    let client = crashing.connect(&server).await;
    fetch(&mut fetcher, 2, 11).await;
    let mut new_process = server.connect().await;
    drop((client, crashing));
    await_reports(&server, 2).await;
    fetch(&mut fetcher, 2, 12).await;
    fetch(&mut new_process, 2, 13).await;
    let expected = BrokerFetch { broker: BrokerId(2), epoch: EPOCH, offset: 12 };
    assert_eq!(*server.fakes.fetches.lock().unwrap(), [expected]);
}

async fn fetch(client: &mut Client, id: i32, offset: i64) {
    let topic = FetchTopic::default()
        .with_partitions(vec![FetchPartition::default().with_fetch_offset(offset)]);
    let request = FetchRequest::default().with_replica_id(BrokerId(id)).with_topics(vec![topic]);
    let mut body = BytesMut::new();
    request.encode(&mut body, 13).unwrap();
    assert!(client.ask(ApiKey::Fetch, 13, &body).await.is_some());
}

/// A proxy between broker and controller may end, too, and refuse connections to a port that it passes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_is_not_taken_for_the_broker() {
    let broker = Broker { host: "127.0.0.2", ..Broker::listening(1).await };
    let server = controller(Settings::default(), &[&broker]).await;
    let client = heartbeat(&server, 1, EPOCH).await;
    tokio::time::sleep(SETTLED).await;
    drop((client, broker));
    assert_eq!(told(&server, 1).await, [(1, false)]);
}

/// The connection of an unregistered process says nothing about the registered one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_registered_process_counts() {
    let broker = Broker::listening(1).await;
    let server = controller(Settings::default(), &[&broker]).await;
    drop((heartbeat(&server, 1, EPOCH - 1).await, heartbeat(&server, 9, EPOCH).await));
    drop(broker);
    assert_eq!(told(&server, 0).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_that_the_controller_closes_or_need_not_watch_are_not_reported() {
    let mut broker = Broker::listening(1).await;
    let settings = Settings { connections_max_idle_ms: 10, ..Settings::default() };
    let server = controller(settings, &[&broker]).await;
    let mut client = broker.connect(&server).await;
    assert_eq!(client.receive().await, None, "it was idle");
    drop(broker);
    assert_eq!(told(&server, 0).await, []);

    let broker = Broker::listening(1).await;
    let settings = Settings { yakt_crash_detection_enable: false, ..Settings::default() };
    let server = controller(settings, &[&broker]).await;
    drop((heartbeat(&server, 1, EPOCH).await, broker));
    assert_eq!(told(&server, 0).await, []);
}

/// A new leader knows nothing of the connections that a broker had to the earlier one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_lead_watches_no_broker() {
    let broker = Broker::listening(1).await;
    let server = controller(Settings::default(), &[&broker]).await;
    let mut published = server.published.borrow().as_ref().clone();
    published.quorum.active = false;
    server.published.send_replace(Arc::new(published));
    drop((heartbeat(&server, 1, EPOCH).await, broker));
    assert_eq!(told(&server, 0).await, []);
}
