//! Values that depend on the configuration files of brokers: reported by the brokers, or marked as assumed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::BytesMut;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, DescribeConfigsResponse, UnregisterBrokerRequest,
};
use kafka_protocol::protocol::Encodable;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::settings::Settings;

use super::client::{Client, send_raw_request};
use super::node::Node;
use crate::requests::{self, BROKER, TOPIC, str_bytes};

/// The sources of values.
pub(crate) const FILE: i8 = 4;
const DEFAULT: i8 = 5;
const THREE_DAYS_MS: i64 = 259_200_000;

/// The body of a DescribeConfigs response of a broker with these values.
pub(crate) fn describe_configs_body(values: &[(&str, &str, i8)]) -> Vec<u8> {
    let config = |(name, value, source): &(&str, &str, i8)| {
        let synonym =
            DescribeConfigsSynonym::default().with_name(str_bytes(name)).with_source(*source);
        DescribeConfigsResourceResult::default()
            .with_name(str_bytes(name))
            .with_synonyms(vec![synonym.with_value(Some(str_bytes(value)))])
    };
    let configs = values.iter().chain(&[("process.roles", "broker", FILE)]).map(config);
    encode_result(DescribeConfigsResult::default().with_configs(configs.collect()))
}

fn three_day_retention_body() -> Vec<u8> {
    describe_configs_body(&[("log.retention.hours", "72", FILE)])
}

fn encode_result(result: DescribeConfigsResult) -> Vec<u8> {
    let mut body = BytesMut::new();
    let response = DescribeConfigsResponse::default().with_results(vec![result]);
    response.encode(&mut body, 4).expect("it is valid");
    body.to_vec()
}

/// Registers and unfences a broker that runs [`serve_bodies`]. Returns the number of its requests.
async fn start_broker(node: &Node, id: i32, bodies: Vec<Vec<u8>>) -> Arc<AtomicUsize> {
    let (port, count) = serve_bodies(bodies).await;
    register_broker(node, id, port).await;
    count
}

/// Responds with these bodies in turn, and then with the last one. Without any it never responds. Returns its port, and
/// the number of its requests. The check of each registration, which asks only for the voters, is not counted.
pub(crate) async fn serve_bodies(bodies: Vec<Vec<u8>>) -> (u16, Arc<AtomicUsize>) {
    serve_bodies_at(TcpListener::bind("127.0.0.1:0").await.expect("a free port"), bodies)
}

/// Works like `serve_bodies`, on this listener.
pub(crate) fn serve_bodies_at(
    listener: TcpListener,
    bodies: Vec<Vec<u8>>,
) -> (u16, Arc<AtomicUsize>) {
    let port = listener.local_addr().expect("an address").port();
    let count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&count);
    tokio::spawn(async move {
        let mut streams = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; stream.read_u32().await.expect("a frame") as usize];
            stream.read_exact(&mut request).await.expect("a request");
            let is_check = String::from_utf8_lossy(&request).contains("controller.quorum.voters");
            let index = counter.fetch_add(usize::from(!is_check), Ordering::SeqCst);
            if let Some(body) = bodies.get(index).or_else(|| bodies.last()) {
                // The correlation id, and no tagged fields.
                let frame = [&request[4..8], &[0], body].concat();
                stream.write_u32(frame.len() as u32).await.expect("it is open");
                stream.write_all(&frame).await.expect("it is open");
            }
            streams.push(stream);
        }
    });
    (port, count)
}

/// Registers and unfences a broker with a listener at this port.
pub(super) async fn register_broker(node: &Node, id: i32, port: u16) {
    let incarnation = Uuid::from_u128((u128::from(port) << 32) + id as u128);
    let mut registration = requests::broker_registration(id, "a cluster", incarnation);
    (registration.listeners[0].host, registration.listeners[0].port) =
        (str_bytes("127.0.0.1"), port);
    node.submit_write(registration, 4).await;
    node.submit_write(heartbeat_request(node, id), 1).await;
}

pub(super) fn heartbeat_request(node: &Node, id: i32) -> BrokerHeartbeatRequest {
    let image = &node.state_sender.borrow().image;
    testkit::broker::heartbeat_request(
        id,
        image.broker(BrokerId(id)).expect("it is registered").epoch,
    )
    .with_current_metadata_offset(image.end_offset())
}

/// A controller whose own file has a retention of one day, and the topics `a` and `own`, which has one of an hour.
async fn start_cluster(edit: impl FnOnce(&mut Settings)) -> (Node, Client) {
    let node = Node::with_settings(|settings| {
        settings.broker_session_timeout_ms = 3_600_000;
        settings.given.insert("log.retention.hours".to_owned(), "24".to_owned());
        edit(settings);
    })
    .await;
    let client = Client::connect(node.address()).await;
    for name in ["a", "own"] {
        assert_eq!(client.create_topic(name).await.status, 200);
    }
    node.submit_write(requests::set_config_request(TOPIC, "own", "retention.ms", "3600000"), 1)
        .await;
    (node, client)
}

/// The retention of `a` in the list, or the reason why it is not known.
async fn listed_retention(client: &Client, query: &str) -> Value {
    let topic = &client.get(&format!("/v1/topics?{query}")).await.json()["topics"][0];
    topic["assumed"].get("retention_ms").unwrap_or_else(|| &topic["retention_ms"]).clone()
}

async fn get_config(client: &Client, resource: &str, name: &str) -> Value {
    let response = client.get(&format!("/v1/{resource}/configs")).await.json();
    let mut configs = response["configs"].as_array().expect("a list").iter();
    configs.find(|config| config["name"] == name).cloned().unwrap_or_default()
}

#[tokio::test]
async fn static_broker_config_is_fetched_once() {
    let (node, client) = start_cluster(|_| {}).await;
    let file = describe_configs_body(&[
        ("log.retention.hours", "72", FILE),
        ("log.cleanup.policy", "compact", FILE),
        ("ssl.key.password", "hunter2", FILE),
        ("log.segment.bytes", "1000000000", DEFAULT),
    ]);
    let count = start_broker(&node, 1, vec![file]).await;
    assert_eq!(listed_retention(&client, "").await, THREE_DAYS_MS);
    let csv = send_raw_request(node.address(), "GET", "/v1/topics?format=csv", &[], "").await.body;
    assert!(csv.contains(",compact,259200000,") && csv.contains(",compact,3600000,"), "{csv}");
    for (resource, name, value, source) in [
        ("topics/a", "retention.ms", json!("259200000"), "STATIC_BROKER_CONFIG"),
        ("topics/own", "retention.ms", json!("3600000"), "DYNAMIC_TOPIC_CONFIG"),
        ("topics/a", "segment.bytes", json!("1000000000"), "DEFAULT_CONFIG"),
        ("topics/a", "segment.ms", json!("604800000"), "DEFAULT_CONFIG"),
        ("brokers/1", "log.retention.hours", json!("72"), "STATIC_BROKER_CONFIG"),
        ("brokers/1", "log.segment.bytes", json!("1000000000"), "DEFAULT_CONFIG"),
        ("brokers/1", "ssl.key.password", json!(null), "STATIC_BROKER_CONFIG"),
    ] {
        let entry = get_config(&client, resource, name).await;
        let expected = (&value, &json!(source), None);
        assert_eq!(
            (&entry["value"], &entry["source"], entry.get("assumed")),
            expected,
            "{resource} {name}"
        );
    }
    assert_eq!(
        get_config(&client, "brokers/1", "num.io.threads").await,
        json!(null),
        "not reported"
    );
    node.submit_write(requests::set_config_request(BROKER, "", "log.retention.ms", "5000"), 1)
        .await;
    assert_eq!(listed_retention(&client, "").await, 5000);
    assert_eq!(count.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn unavailable_static_config_is_shown_as_broker_default() {
    let denied_code = ResponseError::ClusterAuthorizationFailed.code();
    let denied_body = encode_result(DescribeConfigsResult::default().with_error_code(denied_code));
    let (node, client) = start_cluster(|_| {}).await;
    assert_eq!(listed_retention(&client, "").await, "broker default", "no broker");
    let cases = [
        (vec![denied_body], "needs DescribeConfigs on the cluster"),
        // An array that claims four billion elements.
        (vec![vec![0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]], "its response is invalid"),
        (vec![encode_result(DescribeConfigsResult::default())], "not that of a broker"),
        (vec![], "respond"),
    ];
    for (id, (bodies, _)) in (1..).zip(cases.clone()) {
        start_broker(&node, id, bodies).await;
    }
    let list = client.get("/v1/topics").await.json();
    for (index, (_, reason)) in cases.into_iter().enumerate() {
        assert!(list["unknown_files"][index]["reason"].to_string().contains(reason), "{list}");
    }
    assert_eq!(list["topics"][0]["assumed"]["retention_ms"], "broker default");
    assert!(list["topics"][0]["retention_ms"].is_null(), "{list}");
    for path in ["/v1/topics/a/configs", "/v1/brokers/1/configs"] {
        let configs = client.get(path).await.json();
        let configs = configs["configs"].as_array().unwrap().iter();
        let unknown_configs: Vec<_> = configs.filter(|it| it["assumed"].is_string()).collect();
        assert!(unknown_configs.len() > 20, "{path}");
        assert!(
            unknown_configs.iter().all(|it| it["value"].is_null() && it["source"] == "UNKNOWN")
        );
    }
    let csv = send_raw_request(node.address(), "GET", "/v1/topics?format=csv", &[], "").await.body;
    for row in [
        ",1,,,,,cleanup_policy=broker default retention_ms=broker default,,,\r\n",
        ",1,,3600000,,retention.ms=3600000,cleanup_policy=broker default,,time,\r\n",
    ] {
        assert!(csv.contains(row), "{csv}");
    }
    for order in ["asc", "desc"] {
        let query = format!("sort=retention&order={order}");
        assert_eq!(listed_retention(&client, &query).await, 3_600_000, "known values come first");
    }
    for (resource, name, assumed_source) in [
        ("topics/a", "retention.ms", json!("broker default")),
        ("topics/a", "segment.bytes", json!("broker default")),
        ("topics/a", "remote.storage.enable", json!(null)),
        ("topics/own", "retention.ms", json!(null)),
        ("brokers/1", "log.retention.hours", json!("broker default")),
        ("brokers/1", "node.id", json!(null)),
    ] {
        assert_eq!(
            get_config(&client, resource, name).await["assumed"],
            assumed_source,
            "{resource} {name}"
        );
    }
    node.submit_write(requests::set_config_request(BROKER, "1", "log.retention.ms", "4000"), 1)
        .await;
    assert_eq!(listed_retention(&client, "").await, "broker default", "three brokers are unknown");
    node.submit_write(requests::set_config_request(BROKER, "", "log.retention.ms", "4000"), 1)
        .await;
    assert_eq!(listed_retention(&client, "").await, 4000);
}

#[tokio::test]
async fn failed_config_request_is_retried() {
    let (node, client) = start_cluster(|_| {}).await;
    start_broker(&node, 1, vec![Vec::new(), three_day_retention_body()]).await;
    assert_eq!(listed_retention(&client, "").await, "broker default");
    let wait_for_retention = async {
        while listed_retention(&client, "").await != THREE_DAYS_MS {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), wait_for_retention)
        .await
        .expect("a retry");
}

#[tokio::test]
async fn static_config_is_cached_per_registration() {
    let (node, client) = start_cluster(|_| {}).await;
    start_broker(&node, 1, vec![three_day_retention_body()]).await;
    start_broker(&node, 2, vec![describe_configs_body(&[("log.retention.minutes", "1", FILE)])])
        .await;
    assert_eq!(listed_retention(&client, "").await, "differs by broker");
    let differing_config = get_config(&client, "topics/a", "retention.ms").await;
    assert_eq!(differing_config["by_broker"], json!({"1": "259200000", "2": "60000"}));

    node.submit_write(heartbeat_request(&node, 2).with_want_shut_down(true), 1).await;
    assert_eq!(
        listed_retention(&client, "").await,
        THREE_DAYS_MS,
        "a fenced broker does not count"
    );
    assert_eq!(get_config(&client, "brokers/2", "log.retention.minutes").await["value"], "1");
    node.submit_write(UnregisterBrokerRequest::default().with_broker_id(2.into()), 0).await;
    start_broker(&node, 2, vec![three_day_retention_body()]).await;
    assert_eq!(listed_retention(&client, "").await, THREE_DAYS_MS);
}

#[tokio::test]
async fn config_requests_can_be_disabled() {
    let (node, client) = start_cluster(|settings| settings.yakt_moves_sizes = false).await;
    let count = start_broker(&node, 1, vec![three_day_retention_body()]).await;
    assert_eq!(listed_retention(&client, "").await, "broker default");
    assert_eq!(count.load(Ordering::SeqCst), 0);
}
