//! Tests the original endpoints, in the order in which the original's own client calls them.

use serde_json::{Value, json};
use yakt_core::base::ids::Uuid;

use super::client::Client;
use super::node::Node;
use crate::requests::{broker_registration, create_topic_request};

fn broker_body(id: i32, port: &str) -> String {
    let fields = json!({
        "internalUUID": "", "brokerId": id, "brokerHost": "127.0.0.1", "brokerPort": port,
        "securityProtocol": "", "brokerStatus": "", "rackId": "", "epoch": 0,
    });
    record_body("RegisterBrokerRecord", fields)
}

pub(super) fn record_body(name: &str, fields: Value) -> String {
    json!({"type": "metadata", "name": name, "fields": fields, "timestamp": 1700000000}).to_string()
}

/// Posts, expects this status, and gives back the answer.
pub(super) async fn post_expecting_status(
    client: &Client,
    path: &str,
    body: impl ToString,
    status: u16,
) -> Value {
    let body = body.to_string();
    let response = client.post(path, &body).await;
    assert_eq!(response.status, status, "{path} {body}: {response:?}");
    response.json()
}

#[tokio::test]
async fn unversioned_http_api_stays_backward_compatible() {
    let (mut node, client) = Node::start_with_client().await;
    check_node_info(&client).await;
    let [_, broker_1] = check_broker_routes(&client).await;
    let topics = check_topic_routes(&client).await;
    check_partition_routes(&client, &topics).await;
    check_replica_routes(&client).await;
    check_producer_routes(&client, &broker_1).await;
    check_broker_changes(&client, &broker_1).await;
    check_unregistration(&client, &broker_1).await;
    check_delta_routes(&client, &broker_1).await;
    node.http.stop().await;
}

/// With this many topics the HTTP handler searches for the partition, not the active controller.
#[tokio::test]
async fn partition_without_topic_id_is_found_among_many_topics() {
    let (node, client) = Node::start_with_client().await;
    for id in [0, 1] {
        post_expecting_status(
            &client,
            "/register_broker",
            broker_body(id, &format!("800{id}")),
            200,
        )
        .await;
    }
    for numbers in [0..2_500, 2_500..5_000] {
        let topics =
            numbers.flat_map(|number| create_topic_request(&format!("t{number}"), 1, 1).topics);
        let request = create_topic_request("unused", 1, 1).with_topics(topics.collect());
        node.submit_write(request, 7).await;
    }
    node.submit_write(create_topic_request("wide", 2, 1), 7).await;
    let partition = async || {
        let topic = client.get("/v1/topics/wide").await.json();
        topic["partitions"][1]["replicas"].as_array().expect("replicas").clone()
    };
    let other_broker = 1 - partition().await[0].as_i64().expect("a broker id");
    let add = |index| {
        record_body(
            "PartitionRecord",
            json!({"partitionId": index, "addingReplicas": other_broker}),
        )
    };

    let ambiguous_response = post_expecting_status(&client, "/add_replica", add(0), 400).await;
    assert!(
        ambiguous_response.to_string().contains("Both t0 and t1 have a partition 0"),
        "{ambiguous_response}"
    );
    post_expecting_status(&client, "/add_replica", add(2), 404).await;
    post_expecting_status(&client, "/add_replica", add(1), 200).await;
    assert_eq!(partition().await.len(), 2);
}

async fn check_node_info(client: &Client) {
    let info = client.get("/get_node_info").await.json();
    let expected = json!({
        "nid": 3000, "ip": "127.0.0.1", "port": 9093, "role": "leader", "leader": 3000, "term": 1,
    });
    assert_eq!(info, expected);
}

/// Register 0, register 1, 1 again; active brokers, broker by id.
async fn check_broker_routes(client: &Client) -> [Value; 2] {
    let broker_0 =
        post_expecting_status(client, "/register_broker", broker_body(0, "8000"), 200).await;
    let broker_1 = post_expecting_status(client, "/register", broker_body(1, "8001"), 200).await;
    assert_eq!(broker_1["brokerId"], 1);
    post_expecting_status(client, "/register_broker", broker_body(1, "8001"), 400).await;

    let ids = [broker_0["internalUUID"].clone(), broker_1["internalUUID"].clone()];
    for route_alias in ["/get_active_brokers", "/get_all_active_brokers"] {
        let active_brokers = client.get(route_alias).await.json();
        assert_eq!(active_brokers["active_brokers_ids"], json!(ids));
    }
    let by_id = json!({"internalUUID": ids[1]});
    let record = post_expecting_status(client, "/get_broker_by_id", by_id, 200).await;
    let type_and_name = (&record["type"], &record["name"]);
    assert_eq!(type_and_name, (&json!("metadata"), &json!("RegisterBrokerRecord")));
    let expected = json!({
        "internalUUID": ids[1], "brokerId": 1, "brokerHost": "127.0.0.1", "brokerPort": 8001,
        "securityProtocol": "PLAINTEXT", "brokerStatus": "ALIVE", "rackId": null, "epoch": 0,
        "brokerEpoch": record["fields"]["brokerEpoch"],
    });
    assert_eq!(record["fields"], expected);
    let seconds = record["timestamp"].as_f64().expect("seconds");
    assert!(seconds > 1.7e9, "the time is the server's");
    let unknown_broker = r#"{"internalUUID": "nobody"}"#;
    for (body, status) in [(unknown_broker, 404), ("{}", 400), ("[]", 400), ("x", 400)] {
        post_expecting_status(client, "/get_broker_by_id", body, status).await;
    }
    ids
}

/// Topics Likes and Comments, topic by name.
async fn check_topic_routes(client: &Client) -> [Value; 2] {
    let mut ids = [Value::Null, Value::Null];
    for (id, name) in ids.iter_mut().zip(["Likes", "Comments"]) {
        let body = record_body("TopicRecord", json!({"name": name, "topicUUID": ""}));
        let create_response = post_expecting_status(client, "/create_topic", body, 200).await;
        assert_eq!(create_response["topic_name"], name);
        *id = create_response["topicUUID"].clone();
    }
    let duplicate = record_body("TopicRecord", json!({"name": "Likes"}));
    post_expecting_status(client, "/create_topic", duplicate, 400).await;
    let likes = json!({"topic_name": "Likes"});
    let topic = post_expecting_status(client, "/get_topic_by_name", likes, 200).await;
    let expected = json!({"name": "Likes", "topicUUID": ids[0]});
    assert_eq!(topic["fields"], expected);
    post_expecting_status(client, "/get_topic_by_name", json!({"topic_name": "Nope"}), 404).await;
    ids
}

/// A partition of a topic that does not exist, then one that does.
async fn check_partition_routes(client: &Client, [likes, comments]: &[Value; 2]) {
    let partition = |topic: &Value, replicas: Value, isr: Value, leader: Value| {
        let fields = json!({
            "partitionId": 0, "topicUUID": topic, "replicas": replicas, "ISR": isr,
            "removingReplicas": [], "addingReplicas": [], "leader": leader, "partitionEpoch": 0,
        });
        record_body("PartitionRecord", fields)
    };
    let unknown_topic_id = json!("AAAAAAAAAAAAAAAAAAAAZQ");
    let unknown_topic = partition(&unknown_topic_id, json!([0]), json!([0]), json!("0"));
    post_expecting_status(client, "/create_partition", unknown_topic, 404).await;
    let valid_body = partition(likes, json!([0, "1"]), json!([0, 1]), json!("1"));
    let create_response =
        post_expecting_status(client, "/create_partition", &valid_body, 200).await;
    assert_eq!(create_response, json!({"partitionId": 0}));
    for invalid_body in [
        valid_body,
        partition(comments, json!([0, 5]), json!([0]), json!("")),
        partition(comments, json!([0]), json!([1]), json!("")),
        partition(comments, json!([0, 1]), json!([0]), json!(1)),
    ] {
        post_expecting_status(client, "/create_partition", invalid_body, 400).await;
    }
}

/// Replicas added and removed.
async fn check_replica_routes(client: &Client) {
    post_expecting_status(client, "/register_broker", broker_body(2, "8002"), 200).await;
    let mut partition_states = Vec::new();
    for (path, field) in
        [("/add_replica", "addingReplicas"), ("/remove_replica", "removingReplicas")]
    {
        let body = record_body("PartitionRecord", json!({"partitionId": 0, field: 2}));
        let response = post_expecting_status(client, path, body, 200).await;
        assert_eq!(response["partitionId"], 0, "{path}");
        let all_records =
            post_expecting_status(client, "/broker_mgmt", json!({"timestamp": 0}), 200).await;
        partition_states.push(all_records["PartitionRecord:Likes-0"]["fields"].clone());
    }
    let [state_after_add, state_after_remove] = &partition_states[..] else {
        unreachable!("one for each")
    };
    assert_eq!(state_after_add["addingReplicas"], json!([2]));
    assert_eq!(
        (&state_after_add["partitionEpoch"], &state_after_remove["partitionEpoch"]),
        (&json!(1), &json!(2))
    );
    assert_eq!(
        (&state_after_remove["replicas"], &state_after_remove["leader"]),
        (&json!([0, 1]), &json!(1))
    );
}

/// A producer, by both names of the record.
async fn check_producer_routes(client: &Client, broker: &Value) {
    let fields = json!({"brokerId": broker, "producerId": 7});
    let producer_response = post_expecting_status(
        client,
        "/record_producer",
        record_body("ProducerIdsRecord", fields),
        200,
    )
    .await;
    assert_eq!(producer_response, json!({"producerId": 0, "brokerUUId": broker}));
    let readme = record_body("ProducerIDsRecord", json!({"brokerId": broker}));
    let producer_response = post_expecting_status(client, "/register_producer", readme, 200).await;
    assert_eq!(producer_response["producerId"], 1000);
    let unknown_broker = record_body("ProducerIdsRecord", json!({"brokerId": "nobody"}));
    post_expecting_status(client, "/record_producer", unknown_broker, 404).await;
}

/// Changes a broker, then tries to change an unknown one.
async fn check_broker_changes(client: &Client, broker: &Value) {
    let change = |id: &Value, status: &str| {
        let fields = json!({
            "brokerId": id, "brokerHost": "h", "brokerPort": "9999", "securityProtocol": "SSL",
            "brokerStatus": status, "epoch": 0,
        });
        record_body("RegistrationChangeBrokerRecord", fields)
    };
    let path = "/register_broker_change";
    let change_response = post_expecting_status(client, path, change(broker, "FENCED"), 200).await;
    let expected = json!({
        "internalUUID": broker, "brokerId": 1, "brokerHost": "h", "brokerPort": 9999,
        "securityProtocol": "SSL", "brokerStatus": "FENCED", "rackId": null, "epoch": 1,
        "brokerEpoch": change_response["fields"]["brokerEpoch"],
    });
    assert_eq!(change_response["fields"], expected);
    post_expecting_status(client, path, change(&json!("x"), "ALIVE"), 404).await;
    post_expecting_status(client, path, change(broker, "SLEEPY"), 400).await;
    let (route, readme) =
        ("RegistrationChangeBrokerRecord", "BrokerRegistrationChangeBrokerRecord");
    let change_response =
        post_expecting_status(client, path, change(broker, "UNFENCED").replace(route, readme), 200)
            .await;
    let fields = &change_response["fields"];
    assert_eq!((&fields["brokerStatus"], &fields["epoch"]), (&json!("ALIVE"), &json!(2)));
}

/// Unregister: the broker is CLOSED and keeps its record, and its id is free.
async fn check_unregistration(client: &Client, id: &Value) {
    let delete = async |body: Value, status: u16| {
        let response = client.delete("/unregister_broker", &body.to_string()).await;
        assert_eq!(response.status, status, "{response:?}");
        response.json()
    };
    let response = delete(json!({"brokerId": id}), 200).await;
    let message = response["message"].as_str().expect("a message");
    assert!(message.contains("CLOSED"), "{message}");
    let record =
        post_expecting_status(client, "/get_broker_by_id", json!({"internalUUID": id}), 200).await;
    assert_eq!(record["fields"]["brokerStatus"], "CLOSED");
    delete(json!({"brokerId": "nobody"}), 404).await;
    delete(json!({}), 400).await;
    let producer = record_body("ProducerIdsRecord", json!({"brokerId": id}));
    post_expecting_status(client, "/record_producer", producer, 403).await;
    post_expecting_status(client, "/register_broker", broker_body(1, "8001"), 200).await;
}

/// Deltas old and new, for broker and client.
async fn check_delta_routes(client: &Client, closed_broker_id: &Value) {
    let closed_broker_key =
        format!("RegisterBrokerRecord:{}", closed_broker_id.as_str().expect("an id"));
    let all_records =
        post_expecting_status(client, "/broker_mgmt", json!({"timestamp": 0}), 200).await;
    for key in [
        "TopicRecord:Likes",
        "PartitionRecord:Likes-0",
        "ProducerIdsRecord:1000",
        &closed_broker_key,
    ] {
        assert!(all_records.get(key).is_some(), "{key} in {all_records}");
    }
    let clients = post_expecting_status(client, "/client_mgmt", json!({"timestamp": 0}), 200).await;
    assert!(clients.get("TopicRecord:Comments").is_some(), "{clients}");
    assert!(clients.get("ProducerIdsRecord:1000").is_none(), "{clients}");
    let end = client.get("/get_node_info").await.metadata_offset();
    let request = json!({"offset": end});
    assert_eq!(post_expecting_status(client, "/broker_mgmt", &request, 200).await, json!({}));
    let body = record_body("TopicRecord", json!({"name": "Shares"}));
    post_expecting_status(client, "/create_topic", body, 200).await;
    let delta = post_expecting_status(client, "/client_mgmt", &request, 200).await;
    let keys: Vec<_> = delta.as_object().expect("a map").keys().collect();
    assert_eq!(keys, ["TopicRecord:Shares"]);
}

#[tokio::test]
async fn kafka_registration_replaces_http_registration() {
    let (node, client) = Node::start_with_client().await;
    let old_uuid = post_expecting_status(&client, "/register_broker", broker_body(1, "8001"), 200)
        .await["internalUUID"]
        .clone();
    let incarnation_id = Uuid::from_u128(7 << 64 | 7);
    node.submit_write(broker_registration(1, "a cluster", incarnation_id), 4).await;

    let status = async |id: &Value| {
        let record =
            post_expecting_status(&client, "/get_broker_by_id", json!({"internalUUID": id}), 200)
                .await;
        record["fields"]["brokerStatus"].clone()
    };
    let new_uuid = json!(yakt_core::base::ids::base64(incarnation_id).to_string());
    assert_eq!(
        (status(&old_uuid).await, status(&new_uuid).await),
        (json!("CLOSED"), json!("INIT"))
    );
    for id in [old_uuid, new_uuid] {
        let fields = json!({"brokerId": id, "brokerStatus": "ALIVE"});
        let change = record_body("RegistrationChangeBrokerRecord", fields);
        post_expecting_status(&client, "/register_broker_change", change, 400).await;
    }
}

#[tokio::test]
async fn node_info_never_returns_wildcard_address() {
    for host in ["", "0.0.0.0"] {
        let node =
            Node::with_settings(|settings| settings.listeners[0].host = host.to_owned()).await;
        let info = Client::connect(node.address()).await.get("/get_node_info").await.json();
        assert_eq!(
            (&info["ip"], &info["port"]),
            (&json!(yakt::internals::system::sockets::host_name()), &json!(9093))
        );
    }
}

#[tokio::test]
async fn invalid_requests_return_400() {
    let (_node, client) = Node::start_with_client().await;
    let cases = [
        ("/register_broker", record_body("TopicRecord", json!({"brokerId": 1}))),
        ("/register_broker", record_body("RegisterBrokerRecord", json!({}))),
        ("/register_broker", record_body("RegisterBrokerRecord", json!({"brokerId": "one"}))),
        ("/register_broker", record_body("RegisterBrokerRecord", json!({"brokerId": -1}))),
        ("/register_broker", record_body("RegisterBrokerRecord", json!({"brokerId": 3000}))),
        (
            "/register_broker",
            record_body("RegisterBrokerRecord", json!({"brokerId": 1, "brokerStatus": "?"})),
        ),
        (
            "/register_broker",
            record_body("RegisterBrokerRecord", json!({"brokerId": 1, "brokerStatus": "CLOSED"})),
        ),
        (
            "/register_broker",
            record_body("RegisterBrokerRecord", json!({"brokerId": 1, "securityProtocol": "?"})),
        ),
        (
            "/register_broker",
            record_body("RegisterBrokerRecord", json!({"brokerId": 1, "brokerPort": 70000})),
        ),
        (
            "/register_broker",
            record_body("RegisterBrokerRecord", json!({"brokerId": 1, "brokerHost": "h"})),
        ),
        ("/register_broker", r#"{"name": "RegisterBrokerRecord"}"#.to_owned()),
        ("/create_topic", record_body("TopicRecord", json!({"name": ""}))),
        ("/create_topic", record_body("TopicRecord", json!({"name": "bad name"}))),
        ("/create_topic", record_body("TopicRecord", json!({"name": ["x"]}))),
        ("/create_partition", record_body("PartitionRecord", json!({"partitionId": 0}))),
        ("/add_replica", record_body("PartitionRecord", json!({"addingReplicas": 1}))),
        ("/broker_mgmt", "{}".to_owned()),
        ("/broker_mgmt", r#"{"timestamp": "soon"}"#.to_owned()),
        // Micro- and nanoseconds.
        ("/broker_mgmt", r#"{"timestamp": 1797754551000000}"#.to_owned()),
        ("/client_mgmt", r#"{"timestamp": 1797754551000000000}"#.to_owned()),
        ("/client_mgmt", r#"{"offset": 1000000}"#.to_owned()),
    ];
    for (path, body) in cases {
        let response = client.post(path, &body).await;
        assert_eq!(response.status, 400, "{path} {body}: {response:?}");
    }
    assert!(client.get("/get_active_brokers").await.json()["active_brokers_ids"] == json!([]));
}

#[tokio::test]
async fn unusable_broker_host_is_rejected() {
    let (_node, client) = Node::start_with_client().await;
    let register = |host: &str| {
        record_body(
            "RegisterBrokerRecord",
            json!({"brokerId": 1.0, "brokerHost": host, "brokerPort": 9092}),
        )
    };
    for host in ["http://h", "127.0.0.1:9092", "0.0.0.0", "::", "Büro-PC", "a b"] {
        let response = client.post("/register_broker", &register(host)).await;
        assert_eq!(response.status, 400, "{host}: {response:?}");
    }
    assert_eq!(client.post("/register_broker", &register(" 127.0.0.1 \r\n")).await.status, 200);
    let all_records = client.post("/broker_mgmt", r#"{"timestamp": 0}"#).await.json();
    let record = all_records
        .as_object()
        .and_then(|all_records| all_records.values().next())
        .expect("a broker");
    assert_eq!(record["fields"]["brokerHost"], "127.0.0.1");
}

#[tokio::test]
async fn reads_work_when_writes_are_disabled() {
    let node = Node::with_settings(|settings| settings.yakt_http_writes = false).await;
    let client = Client::connect(node.address()).await;
    let body = record_body("TopicRecord", json!({"name": "Likes"}));
    let refused_response = client.post("/create_topic", &body).await;
    assert_eq!(refused_response.status, 403);
    assert!(refused_response.body.contains("yakt.http.writes"), "{refused_response:?}");
    assert_eq!(client.post("/v1/snapshots", "").await.status, 403);
    let secrets = client.get("/v1/snapshots/00000000000000000005-0000000001").await;
    assert_eq!(secrets.status, 403, "whether it exists or not");
    assert!(secrets.body.contains("yakt.http.writes"), "{secrets:?}");
    assert_eq!(client.post("/broker_mgmt", r#"{"timestamp": 0}"#).await.status, 200);
    assert_eq!(client.get("/v1/cluster?consistent=true").await.status, 200);
}
