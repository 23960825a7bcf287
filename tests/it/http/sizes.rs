//! The sizes of topics and disks: reported by the brokers, or unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{
    ApiKey, BrokerId, CreateTopicsRequest, DescribeConfigsRequest, DescribeConfigsResponse,
    DescribeLogDirsResponse, RequestHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use yakt_core::rules::access::authorize::AclOperation;
use yakt_core::settings::Settings;

use super::broker_configs::{heartbeat_request, register_broker};
use super::client::{Client, send_raw_request};
use super::node::Node;
use super::users_fixture::{
    AUTHORIZED, allow_operation, basic_auth, set_password, settings_from_lines,
};
use crate::requests::str_bytes;

/// A log directory on a volume of 1,000 bytes, with these replicas: topic, partition and size.
fn log_dir(path: &str, replicas: &[(&str, i32, i64)]) -> DescribeLogDirsResult {
    let topic = |(name, index, bytes): &(&str, i32, i64)| {
        let replica = DescribeLogDirsPartition::default().with_partition_index(*index);
        DescribeLogDirsTopic::default()
            .with_name(TopicName(str_bytes(name)))
            .with_partitions(vec![replica.with_partition_size(*bytes)])
    };
    DescribeLogDirsResult::default()
        .with_log_dir(str_bytes(path))
        .with_topics(replicas.iter().map(topic).collect())
        .with_total_bytes(1_000)
        .with_usable_bytes(400)
}

/// The listener of a broker. Like Apache's, it refuses DescribeConfigs for another id.
#[derive(Clone)]
struct SizeReporter {
    id: i32,
    dirs: Vec<DescribeLogDirsResult>,
    port: u16,
    /// The number of DescribeLogDirs requests.
    request_count: Arc<AtomicUsize>,
}

impl SizeReporter {
    async fn start(node: &Node, id: i32, dirs: Vec<DescribeLogDirsResult>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let reporter = Self { id, dirs, port, request_count: Arc::default() };
        let server = reporter.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(server.clone().serve(stream));
            }
        });
        register_broker(node, id, port).await;
        reporter
    }

    async fn serve(self, mut stream: TcpStream) -> std::io::Result<()> {
        loop {
            let mut request = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut request).await?;
            // The correlation id, and no tagged fields.
            let mut frame = BytesMut::from(&[&request[4..8], &[0]].concat()[..]);
            let mut request = Bytes::from(request);
            let header = RequestHeader::decode(&mut request, 2).unwrap();
            if header.request_api_key == ApiKey::DescribeLogDirs as i16 {
                self.request_count.fetch_add(1, Ordering::SeqCst);
                let response = DescribeLogDirsResponse::default().with_results(self.dirs.clone());
                response.encode(&mut frame, 4).unwrap();
            } else {
                let request = DescribeConfigsRequest::decode(&mut request, 4).unwrap();
                let roles = DescribeConfigsResourceResult::default()
                    .with_name(str_bytes("process.roles"))
                    .with_value(Some(str_bytes("broker")));
                let result = match *request.resources[0].resource_name == self.id.to_string() {
                    true => DescribeConfigsResult::default().with_configs(vec![roles]),
                    false => DescribeConfigsResult::default()
                        .with_error_code(ResponseError::InvalidRequest.code()),
                };
                let response = DescribeConfigsResponse::default().with_results(vec![result]);
                response.encode(&mut frame, 4).unwrap();
            }
            stream.write_u32(frame.len() as u32).await?;
            stream.write_all(&frame).await?;
        }
    }

    fn request_count(&self) -> usize {
        self.request_count.load(Ordering::SeqCst)
    }
}

async fn start_node(edit: impl FnOnce(&mut Settings)) -> (Node, Client) {
    let node = Node::with_settings(|settings| {
        edit(settings);
        settings.broker_session_timeout_ms = 3_600_000;
    })
    .await;
    let client = Client::connect(node.address()).await;
    (node, client)
}

async fn create_topic(node: &Node, name: &str, partitions: &[&[i32]]) {
    let assignments = (0..).zip(partitions).map(|(index, replicas)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.iter().copied().map(BrokerId).collect())
    });
    let topic = CreatableTopic::default()
        .with_name(TopicName(str_bytes(name)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect());
    node.submit_write(CreateTopicsRequest::default().with_topics(vec![topic]), 7).await;
}

/// Name, bytes and disk_bytes of each topic.
async fn topic_sizes(client: &Client, query: &str) -> Value {
    let list = client.get(&format!("/v1/topics?{query}")).await.json();
    let row = |topic: &Value| json!([topic["name"], topic["bytes"], topic["disk_bytes"]]);
    list["topics"].as_array().unwrap().iter().map(row).collect()
}

#[tokio::test]
async fn topics_and_disks_have_the_reported_sizes() {
    let (node, client) = start_node(|_| {}).await;
    let mut second_dir = log_dir("/b", &[("a", 1, 20), ("a", 0, 3), ("deleted", 0, 5)]);
    second_dir.topics[1].partitions[0].is_future_key = true;
    let dirs = vec![log_dir("/a", &[("a", 0, 10), ("b", 0, 100)]), second_dir];
    let broker = SizeReporter::start(&node, 1, dirs).await;
    // This broker is not a replica of b.
    let replicas = [("a", 0, 11), ("a", 1, 19), ("b", 0, 500), ("__own", 0, 0)];
    SizeReporter::start(&node, 2, vec![log_dir("/a", &replicas)]).await;
    create_topic(&node, "a", &[&[1, 2], &[2, 1]]).await;
    create_topic(&node, "b", &[&[1]]).await;
    create_topic(&node, "__own", &[&[2]]).await;

    let list = client.get("/v1/topics").await.json();
    assert_eq!((list.get("sizes"), list["topics"][0].get("bytes")), (None, None));
    assert_eq!(broker.request_count(), 0, "only a request for sizes asks for them");
    let expected = json!([["b", 100, 100], ["a", 31, 60], ["__own", 0, 0]]);
    assert_eq!(topic_sizes(&client, "sort=size&order=desc").await, expected);
    let expected = json!([["a", 31, 60], ["b", 100, 100]]);
    assert_eq!(topic_sizes(&client, "sizes=true&internal=false").await, expected);
    let csv = async |query: &str| {
        send_raw_request(node.address(), "GET", &format!("/v1/topics?format=csv{query}"), &[], "")
            .await
            .body
    };
    let text = csv("&sizes=true").await;
    assert!(
        text.contains(",assumed,bytes,disk_bytes,retention_bytes,") && text.contains(",31,60,"),
        "{text}"
    );
    assert!(csv("").await.contains(",assumed,retention_bytes,retention_limit,protected\r\n"));
    let list = client.get("/v1/partitions?topic=a&sizes=true").await.json();
    let sizes = [0, 1].map(|index| {
        let partition = &list["partitions"][index];
        json!([partition["bytes"], partition["disk_bytes"]])
    });
    assert_eq!(sizes, [json!([11, 21]), json!([20, 39])]);
    assert_eq!(client.get("/v1/partitions").await.json()["partitions"][0].get("bytes"), None);

    let disks = client.get("/v1/disks").await.json();
    let dir = |path, bytes| json!({"path": path, "is_offline": false, "bytes": bytes, "total_bytes": 1000, "usable_bytes": 400, "used_percent": 60});
    let expected = json!({"id": 1, "bytes": 138, "fullest_disk_percent": 60, "log_dirs": [dir("/a", 110), dir("/b", 28)], "unknown_reason": null});
    assert_eq!(disks["brokers"][0], expected);
    assert_eq!(client.get("/v1/brokers?sizes=true").await.json()["brokers"][0]["disks"], expected);
    let text = client.get("/v1/brokers?sizes=true&ids=1&format=csv").await.body;
    let columns = ",log_dirs,bytes,fullest_disk_percent,disks\r\n";
    assert!(text.contains(columns) && text.contains(",138,60,path=/a "), "{text}");
    assert!(disks["measured_at"].is_i64(), "{disks}");
    assert_eq!(client.get("/v1/topics?sizes=true&at=now").await.status, 400);

    create_topic(&node, "new", &[&[1]]).await;
    assert_eq!(topic_sizes(&client, "sort=size").await[3], json!(["new", null, null]));
    node.submit_write(heartbeat_request(&node, 1).with_want_fence(true), 1).await;
    let expected = json!({"id": 1, "bytes": null, "fullest_disk_percent": null, "log_dirs": [], "unknown_reason": "it is down"});
    assert_eq!(client.get("/v1/disks").await.json()["brokers"][0], expected);
}

#[tokio::test]
async fn sum_that_lacks_a_part_is_unknown() {
    let (node, client) = start_node(|_| {}).await;
    let failed_dir =
        log_dir("/failed", &[]).with_error_code(ResponseError::KafkaStorageError.code());
    let replicas = [("half", 0, 10), ("replicated", 0, 20), ("behind", 0, 1)];
    SizeReporter::start(&node, 1, vec![log_dir("/a", &replicas), failed_dir]).await;
    SizeReporter::start(&node, 2, Vec::new()).await;
    // Broker 1 is fenced at the creation, and so is not in sync.
    node.submit_write(heartbeat_request(&node, 1).with_want_fence(true), 1).await;
    create_topic(&node, "behind", &[&[2, 1]]).await;
    node.submit_write(heartbeat_request(&node, 1), 1).await;
    create_topic(&node, "half", &[&[1], &[2]]).await;
    create_topic(&node, "replicated", &[&[2, 1]]).await;

    let expected = json!([["replicated", 20, null], ["behind", null, null], ["half", null, null]]);
    for order in ["asc", "desc"] {
        assert_eq!(topic_sizes(&client, &format!("sort=size&order={order}")).await, expected);
    }
    let sizes = &client.get("/v1/topics?sizes=true").await.json()["sizes"];
    assert_eq!(
        sizes["unknown_brokers"],
        json!([{"broker": 2, "reason": "it reports no log directory"}])
    );
    let broker = &client.get("/v1/disks").await.json()["brokers"][0];
    let expected = json!({"path": "/failed", "is_offline": true, "bytes": null, "total_bytes": null, "usable_bytes": null, "used_percent": null});
    assert_eq!((&broker["bytes"], &broker["log_dirs"][1]), (&Value::Null, &expected));
}

#[tokio::test]
async fn sizes_of_another_broker_at_the_address_are_not_used() {
    let (node, client) = start_node(|_| {}).await;
    let broker = SizeReporter::start(&node, 2, vec![log_dir("/a", &[("a", 0, 400)])]).await;
    register_broker(&node, 3, broker.port).await;
    create_topic(&node, "a", &[&[2, 3]]).await;

    let brokers = &client.get("/v1/disks").await.json()["brokers"];
    assert_eq!((&brokers[0]["bytes"], &brokers[1]["bytes"]), (&json!(400), &Value::Null));
    let reason = format!("another broker answers at 127.0.0.1:{}", broker.port);
    assert_eq!(brokers[1]["unknown_reason"], reason);
    assert_eq!(broker.request_count(), 1);
    assert_eq!(topic_sizes(&client, "sizes=true").await, json!([["a", 400, null]]));
}

#[tokio::test]
async fn health_has_the_full_disk_of_a_measurement_and_asks_no_broker() {
    let (node, client) = start_node(|_| {}).await;
    let broker = SizeReporter::start(&node, 1, vec![log_dir("/a", &[]).with_usable_bytes(5)]).await;
    client.get("/v1/disks").await;
    let notes = client.get("/v1/health").await.json()["notes"].to_string();
    assert!(notes.contains("Broker 1 had a nearly full disk"), "{notes}");
    assert_eq!(broker.request_count(), 1);
}

#[tokio::test]
async fn sizes_can_be_disabled() {
    let (node, client) = start_node(|settings| settings.yakt_moves_sizes = false).await;
    let broker = SizeReporter::start(&node, 1, vec![log_dir("/a", &[("a", 0, 1)])]).await;
    create_topic(&node, "a", &[&[1]]).await;
    assert_eq!(topic_sizes(&client, "sizes=true").await, json!([["a", null, null]]));
    let disks = client.get("/v1/disks").await.json();
    assert_eq!(disks["brokers"][0]["unknown_reason"], "yakt.moves.sizes is false");
    assert_eq!((&disks["measured_at"], broker.request_count()), (&Value::Null, 0));
}

#[tokio::test]
async fn sizes_need_describe_on_the_cluster() {
    let (node, _) = start_node(|settings| *settings = settings_from_lines(AUTHORIZED)).await;
    let dirs = vec![log_dir("/a", &[("a", 0, 1), ("b", 0, 2)])];
    let broker = SizeReporter::start(&node, 1, dirs).await;
    for name in ["a", "b"] {
        create_topic(&node, name, &[&[1]]).await;
    }
    set_password(&node, "alice", "a").await;
    allow_operation(&node, "alice", AclOperation::Describe, Some("a")).await;
    let login = basic_auth("alice", "a");
    let get = async |path: &str| {
        send_raw_request(node.address(), "GET", path, &[("Authorization", &login)], "").await
    };
    for path in ["/v1/topics?sizes=true", "/v1/topics?sort=size", "/v1/disks"] {
        assert_eq!(get(path).await.status, 403, "{path}");
    }
    assert_eq!(broker.request_count(), 0);
    allow_operation(&node, "alice", AclOperation::Describe, None).await;
    assert_eq!(get("/v1/disks").await.json()["brokers"][0]["bytes"], 3);
    let list = get("/v1/topics?sizes=true").await.json();
    assert_eq!((&list["total"], &list["topics"][0]["bytes"]), (&json!(1), &json!(1)));
}
