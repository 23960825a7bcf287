//! The original endpoints as a new user meets them: ids in place of UUIDs, warnings, and errors.

use kafka_protocol::messages::{ListOffsetsRequest, ProduceRequest};
use serde_json::{Value, json};

use super::client::{Client, send_raw_request};
use super::node::Node;
use super::original::{post_expecting_status, record_body};
use crate::binary::{start_standalone, temp_directory};
use crate::requests::create_topic_request;

async fn write(client: &Client, path: &str, fields: Value, status: u16) -> Value {
    post_expecting_status(client, path, record_body(record_name(path), fields), status).await
}

/// The name of the record that a route takes.
pub(super) fn record_name(path: &str) -> &'static str {
    match path {
        "/register_broker" => "RegisterBrokerRecord",
        "/register_broker_change" => "RegistrationChangeBrokerRecord",
        "/create_topic" => "TopicRecord",
        "/record_producer" => "ProducerIdsRecord",
        _ => "PartitionRecord",
    }
}

#[track_caller]
fn assert_says(sentence: &Value, expected: &str) {
    assert!(sentence.as_str().is_some_and(|text| text.contains(expected)), "{sentence}");
}

#[tokio::test]
async fn broker_id_stands_for_the_latest_registration() {
    let (_node, client) = Node::start_with_client().await;
    let broker = || json!({"brokerId": 1});
    assert_says(
        &write(&client, "/record_producer", broker(), 404).await["error"],
        "/register_broker",
    );
    for _ in 0..2 {
        let uuid = write(&client, "/register_broker", broker(), 200).await["internalUUID"].clone();
        let repeat = write(&client, "/register_broker", broker(), 400).await;
        assert_says(&repeat["error"], uuid.as_str().unwrap());
        assert_eq!(write(&client, "/record_producer", broker(), 200).await["brokerUUId"], uuid);
        let change = json!({"brokerId": "1", "brokerStatus": "FENCED"});
        let record = write(&client, "/register_broker_change", change, 200).await;
        assert_eq!(record["fields"]["internalUUID"], uuid);
        assert_eq!(client.delete("/unregister_broker?brokerId=1", "").await.status, 200);
        for body in [json!({"internalUUID": 1}), broker()] {
            let fields =
                &post_expecting_status(&client, "/get_broker_by_id", body, 200).await["fields"];
            assert_eq!(
                (&fields["internalUUID"], &fields["brokerStatus"]),
                (&uuid, &json!("CLOSED"))
            );
        }
        assert_says(&write(&client, "/record_producer", broker(), 403).await["error"], "CLOSED");
    }
}

#[tokio::test]
async fn incomplete_topics_and_unknown_fields_get_a_warning() {
    let (_node, client) = Node::start_with_client().await;
    let body =
        record_body("RegisterBrokerRecord", json!({"brokerId": 1, "status": "FENCED", "epoch": 0}));
    let response = client.post("/register_broker", &body).await;
    assert_says(&response.json()["warning"], "Unknown fields are ignored: status. ");
    assert_eq!(response.header("YAKt-Warning"), response.json()["warning"].as_str());

    let topic = write(&client, "/create_topic", json!({"name": "t", "partitions": 3}), 200).await;
    assert_says(&topic["warning"], "ignored: partitions. ");
    assert_says(&topic["warning"], "Topic t has no partitions");
    assert_says(&topic["warning"], "POST /v1/topics creates");
    let add = async |index: i32, status| {
        let fields = json!({"topicUUID": topic["topicUUID"], "partitionId": index, "replicas": 1});
        write(&client, "/create_partition", fields, status).await
    };
    assert_says(&add(2, 200).await["warning"], "Add partition 0 ");
    assert_says(&add(0, 200).await["warning"], "Add partition 1 ");
    assert_eq!(add(1, 200).await, json!({"partitionId": 1}));
    assert_says(&add(i32::MAX, 400).await["error"], "from 0 to 2147483646");
}

#[tokio::test]
async fn leader_with_an_address_of_its_own_reports_its_isr() {
    let (node, client) = Node::start_with_client().await;
    for id in [1, 2] {
        let fields = json!({"brokerId": id, "brokerHost": "127.0.0.1", "brokerPort": id});
        write(&client, "/register_broker", fields, 200).await;
    }
    let topic_id = client.create_topic("t").await.json()["topicUUID"].clone();
    let change = async |path, mut fields: Value, status| {
        (fields["topicUUID"], fields["partitionId"]) = (topic_id.clone(), json!(0));
        write(&client, path, fields, status).await
    };
    let advised_report = |response: Value| {
        response["warning"]
            .as_str()
            .unwrap()
            .split_once("POST /alter_partition with ")
            .unwrap()
            .1
            .to_owned()
    };
    change("/create_partition", json!({"replicas": 1}), 200).await;
    let stale_report =
        advised_report(change("/add_replica", json!({"addingReplicas": 2}), 200).await);
    let report =
        advised_report(change("/remove_replica", json!({"removingReplicas": 1}), 200).await);
    let repeat = change("/remove_replica", json!({"removingReplicas": 1}), 400).await;
    assert_says(&repeat["error"], "Broker 1 is being removed already");

    let refusal = post_expecting_status(&client, "/alter_partition", stale_report, 400).await;
    assert_says(&refusal["error"], "partitionEpoch is 2, not 1");
    for isr in [json!([]), json!([2]), json!([1, 3]), json!([1, 1])] {
        let refusal =
            change("/alter_partition", json!({"partitionEpoch": 2, "ISR": isr}), 400).await;
        assert_says(&refusal["error"], "must have the leader");
    }
    post_expecting_status(&client, "/alter_partition", report, 200).await;
    let partition = &client.get("/v1/topics/t").await.json()["partitions"][0];
    assert_eq!(
        json!([partition["replicas"], partition["isr"], partition["leader"]]),
        json!([[2], [2], 2])
    );

    // New replicas are assigned to a broker with a session. Only that broker may report its ISRs.
    super::broker_configs::register_broker(&node, 3, 3).await;
    node.submit_write(create_topic_request("real", 1, 1), 7).await;
    let topic_id = &client.get("/v1/topics/real").await.json()["id"];
    let fields = json!({"topicUUID": topic_id, "partitionId": 0, "partitionEpoch": 0, "ISR": 3});
    assert_says(
        &write(&client, "/alter_partition", fields, 400).await["error"],
        "reports its ISR itself",
    );
}

#[tokio::test]
async fn responses_end_their_line_and_name_alternatives() {
    let node = Node::start().await;
    for (method, path, expected) in [
        ("GET", "/topic/", "Use /v1/topics."),
        ("POST", "/v1/create-topic", "Use /create_topic."),
        ("GET", "/nothing", "/openapi.json lists"),
        ("GET", "/create_topic", "Use POST."),
        ("POST", "/v1/topics/t/protection", "Use PUT or DELETE."),
        ("POST", "/", "Use GET."),
        ("GET", "/v1/cluster", "\"kraft_version\":"),
        ("GET", "/v1/deltas?consistent=false", "query_warnings"),
    ] {
        let body = send_raw_request(node.address(), method, path, &[], "").await.body;
        assert!(body.contains(expected) && body.ends_with("}\n"), "{path}: {body}");
    }
}

#[test]
fn log_says_once_that_a_stand_in_stores_no_records() {
    let directory = temp_directory();
    let address = crate::ports::free_address();
    let listener = format!(
        "listeners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=3000@{address}"
    );
    let node = start_standalone(directory.path(), "warn", &listener);
    assert_eq!(node.get_json("/v1/cluster")["kraft_version"], 1);
    let create_topic = || node.send_request(&create_topic_request("t", 1, 1), 7).topics.remove(0);
    assert!(create_topic().error_message.unwrap().contains("No broker is registered"));
    let (host, port) = node.kafka_address().split_once(':').unwrap();
    let broker = json!({"brokerId": 1, "brokerHost": host, "brokerPort": port});
    node.http_request("POST", "/register_broker", &record_body("RegisterBrokerRecord", broker));
    assert_eq!(create_topic().error_code, 0);
    for _ in 0..3 {
        node.send_request(&ProduceRequest::default().with_acks(1), 9);
        node.send_request(&ListOffsetsRequest::default(), 7);
    }
    let log = node.stop();
    let texts = ["broker 1 stores no records", "A producer at", "A consumer at"];
    assert_eq!(texts.map(|text| log.matches(text).count()), [2, 1, 1], "{log}");
}
