//! `POST /v1/topics`.

use serde_json::{Value, json};

use super::client::Client;
use super::node::Node;
use super::original::{post_expecting_status, record_body};
use super::users_fixture::settings_from_lines;

async fn start_with_two_brokers() -> (Node, Client) {
    let node = Node::with_settings(|settings| {
        (settings.num_partitions, settings.default_replication_factor) = (4, 2);
    })
    .await;
    let client = Client::connect(node.address()).await;
    for id in [1, 2] {
        let broker = record_body("RegisterBrokerRecord", json!({"brokerId": id}));
        post_expecting_status(&client, "/register_broker", broker, 200).await;
    }
    (node, client)
}

async fn create(client: &Client, body: Value, status: u16) -> Value {
    post_expecting_status(client, "/v1/topics", body, status).await
}

#[tokio::test]
async fn one_request_creates_partitions_and_configuration() {
    let (_node, client) = start_with_two_brokers().await;
    let config = json!({"cleanup.policy": "compact", "retention.ms": 1000, "preallocate": true});
    let body = json!({"name": "a.b", "partitions": 3, "replication_factor": 1, "config": config});
    let created = create(&client, body, 200).await;
    let topic = client.get("/v1/topics/a.b").await.json();
    assert_eq!(
        created,
        json!({"name": "a.b", "id": topic["id"], "partition_count": 3, "replication_factor": 1})
    );
    assert_eq!(
        topic["config"],
        json!({"cleanup.policy": "compact", "retention.ms": "1000", "preallocate": "true"})
    );
    let partitions = topic["partitions"].as_array().unwrap();
    assert_eq!(partitions.len(), 3);
    assert!(partitions.iter().all(|it| it["replicas"] == json!([it["leader"]])), "{topic}");
    let history = client.get("/v1/audit?topic=a.b").await.json();
    assert_eq!(history["entries"].as_array().unwrap().len(), 1, "{history}");
    assert_eq!(history["entries"][0]["api"], "CreateTopics", "{history}");

    let defaults = create(&client, json!({"name": "c", "partitions": null}), 200).await;
    assert_eq!(
        (&defaults["partition_count"], &defaults["replication_factor"]),
        (&json!(4), &json!(2))
    );
}

#[tokio::test]
async fn refused_request_names_its_cause_and_writes_nothing() {
    let (node, client) = start_with_two_brokers().await;
    create(&client, json!({"name": "a.b"}), 200).await;
    let rules = client.send_and_validate("PUT", "/v1/policy", "small.partitions=..10").await;
    assert_eq!(rules.status, 200, "{rules:?}");
    let end = node.state_sender.borrow().image.end_offset();
    for (body, status, cause) in [
        (json!({}), 400, "name is missing"),
        (json!({"name": "a.b"}), 409, "already exists"),
        (json!({"name": "a_b"}), 400, "collides"),
        (json!({"name": "a b"}), 400, "is invalid"),
        (json!({"name": "t", "partition": 3}), 400, "unknown field \"partition\""),
        (json!({"name": "t", "partitions": 0}), 400, "non-positive"),
        (json!({"name": "t", "partitions": 1.5}), 400, "partitions must be a whole number"),
        (json!({"name": "t", "partitions": 11}), 400, "small"),
        (json!({"name": "t", "partitions": i32::MAX}), 400, "Excessively large"),
        (json!({"name": "t", "replication_factor": 3}), 400, "Unable to replicate"),
        (json!({"name": "t", "replication_factor": 65_537}), 400, "in its range"),
        (json!({"name": "t", "config": ["retention.ms=1"]}), 400, "must be a JSON object"),
        (json!({"name": "t", "config": {"retention.ms": null}}), 400, "must be a string"),
        (json!({"name": "t", "config": {"retention.ms": "long"}}), 400, "retention.ms"),
        (json!({"name": "t", "config": {"retension.ms": 1}}), 400, "retension.ms"),
        (json!({"name": "t".repeat(40_000)}), 400, "is invalid"),
    ] {
        let error = create(&client, body, status).await;
        assert!(error["error"].as_str().unwrap().contains(cause), "{cause}: {error}");
    }
    assert_eq!(node.state_sender.borrow().image.end_offset(), end);
}

#[tokio::test]
async fn listener_without_writes_refuses_the_request() {
    let node = Node::with_settings(|it| *it = settings_from_lines("yakt.http.writes=false")).await;
    create(&Client::connect(node.address()).await, json!({"name": "t"}), 403).await;
}
