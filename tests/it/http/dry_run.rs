//! Tests dry runs, which report the effect of a Kafka request without applying it.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};
use yakt::internals::controller::BoxedFuture;
use yakt::internals::controller::leader_router::RemoteLeader;
use yakt::internals::http::NodeContext;

use super::client::Client;
use super::node::{Node, follower_context, leader_context, start_server};

async fn register_brokers(client: &Client) {
    for id in [1, 2] {
        let fields = json!({"brokerId": id, "brokerHost": "h", "brokerPort": 9092});
        let broker = json!({"name": "RegisterBrokerRecord", "fields": fields});
        assert_eq!(client.post("/register_broker", &broker.to_string()).await.status, 200);
    }
}

const NO_TOKENS: &str = "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED";

fn dry_run_body(api: &str, request: Value) -> String {
    json!({"api": api, "request": request}).to_string()
}

#[tokio::test]
async fn plan_reports_changes_without_applying_them() {
    let (_node, client) = Node::start_with_client().await;
    register_brokers(&client).await;
    let topic = json!({"name": "a", "numPartitions": 2, "replication_factor": 2,
        "configs": [{"name": "retention.ms", "value": "5"}]});
    let create = dry_run_body("CreateTopics", json!({"topics": [topic], "validateOnly": true}));
    let topics_before = client.get("/v1/topics").await;
    let plan = client.post("/v1/plan", &create).await;
    assert_eq!(plan.status, 200, "{plan:?}");
    let plan = plan.json();
    let expected = "created a: 2 partitions, 2 replicas each, retention.ms = 5";
    assert_eq!(plan["changes"][0]["text"], expected, "{plan}");
    assert_eq!((&plan["records"], &plan["whole"]), (&json!(4), &json!(true)));
    let topic_result = &plan["answer"]["topics"][0];
    assert_eq!(
        (&topic_result["errorCode"], &topic_result["numPartitions"]),
        (&json!(0), &json!(2))
    );
    let topics_after = client.get("/v1/topics").await;
    assert_eq!(
        (topics_after.json(), topics_after.metadata_offset()),
        (topics_before.json(), topics_before.metadata_offset())
    );

    let snapshot = client.post("/v1/snapshots?dry_run=true", "").await.json();
    assert_eq!(snapshot["end_offset"], topics_after.metadata_offset());
    assert_eq!(client.post("/v1/snapshots?dry_run=yes", "").await.status, 400);
}

#[tokio::test]
async fn all_admin_requests_can_be_planned() {
    let (_node, client) = Node::start_with_client().await;
    register_brokers(&client).await;
    assert_eq!(client.create_topic("a").await.status, 200);
    let config = json!({"name": "retention.ms", "configOperation": 0, "value": "5"});
    let plain_config = json!({"name": "retention.ms", "value": "5"});
    let resources =
        |config: &Value| json!([{"resourceType": 2, "resourceName": "a", "configs": [config]}]);
    let acl = json!({"resourceType": 2, "resourceName": "a", "principal": "User:b", "host": "*",
        "operation": 3, "permissionType": 3});
    let filter = json!({"resourceTypeFilter": 1, "patternTypeFilter": 1, "operation": 1, "permissionType": 1});
    let quota = json!({"entity": [{"entityType": "user", "entityName": "b"}],
        "ops": [{"key": "request_percentage", "value": 10.5}]});
    let password = json!({"name": "b", "mechanism": 1, "iterations": 4096, "salt": "c2FsdA==",
        "saltedPassword": "aHVudGVyMg=="});
    let reassignment = json!({"name": "a", "partitions": [{"partitionIndex": 0, "replicas": [1]}]});
    let election = json!([{"topic": "a", "partitions": [0]}]);
    let level = json!({"feature": "nope", "maxVersionLevel": 1});
    // Each with the name of what is answered, and what would be done.
    for (api, request, error, action) in [
        ("CreatePartitions", json!({"topics": [{"name": "a", "count": 3}]}), "", "partition.add"),
        ("DeleteTopics", json!({"topics": [{"name": "a"}]}), "", "topic.delete"),
        ("deletetopics", json!({"topics": [{"name": "b"}]}), "UNKNOWN_TOPIC_OR_PARTITION", ""),
        ("IncrementalAlterConfigs", json!({"resources": resources(&config)}), "", "config.set"),
        ("AlterConfigsRequest", json!({"resources": resources(&plain_config)}), "", "config.set"),
        ("CreateAcls", json!({"creations": [acl]}), "SECURITY_DISABLED", ""),
        ("DeleteAcls", json!({"filters": [filter]}), "SECURITY_DISABLED", ""),
        ("AlterClientQuotas", json!({"entries": [quota]}), "", "quota.set"),
        ("AlterUserScramCredentials", json!({"upsertions": [password]}), "", "credential.set"),
        (
            "AlterPartitionReassignments",
            json!({"topics": [reassignment]}),
            "UNKNOWN_TOPIC_OR_PARTITION",
            "",
        ),
        (
            "ElectLeaders",
            json!({"electionType": 0, "topicPartitions": election}),
            "UNKNOWN_TOPIC_OR_PARTITION",
            "",
        ),
        ("UpdateFeatures", json!({"featureUpdates": [level]}), "INVALID_UPDATE_VERSION", ""),
        // Tokens require an authenticated principal.
        ("CreateDelegationToken", json!({"maxLifetimeMs": -1}), NO_TOKENS, ""),
        ("RenewDelegationToken", json!({"hmac": "aG1hYw==", "renewPeriodMs": -1}), NO_TOKENS, ""),
        (
            "ExpireDelegationToken",
            json!({"hmac": "aG1hYw==", "expiryTimePeriodMs": -1}),
            NO_TOKENS,
            "",
        ),
        ("UnregisterBroker", json!({"brokerId": 1}), "", "broker.remove"),
        ("UnregisterController", json!({"controllerId": 7}), "UNSUPPORTED_VERSION", ""),
    ] {
        let plan = client.post("/v1/plan", &dry_run_body(api, request)).await;
        assert_eq!(plan.status, 200, "{api}: {plan:?}");
        assert!(!plan.body.contains("aHVudGVyMg"), "{plan:?}");
        let changes = plan.json()["changes"].clone();
        assert_eq!(changes[0]["action"].as_str().unwrap_or_default(), action, "{api}: {plan:?}");
        let expected = if error.is_empty() { "\"errorCode\":0" } else { error };
        assert!(plan.body.contains(expected), "{api}: {plan:?}");
    }
}

#[tokio::test]
async fn invalid_plan_request_is_rejected_with_reason() {
    let (_node, client) = Node::start_with_client().await;
    for (api, request, expected) in [
        ("Fetch", json!({}), "api must be one of AlterClientQuotas, "),
        ("DeleteTopics", json!([]), "request must be a JSON object."),
        ("DeleteTopics", json!({"topic": 1}), "topic is unknown: there are topics, timeoutMs."),
        ("CreatePartitions", json!({"topics": [{}]}), "topics[0].name is missing."),
        (
            "CreatePartitions",
            json!({"topics": [{"name": "a", "count": 1.5}]}),
            "topics[0].count must be",
        ),
        (
            "CreatePartitions",
            json!({"topics": [{"name": "a".repeat(40_000), "count": 1}]}),
            "the string is longer",
        ),
        (
            "UnregisterBroker",
            json!({"brokerId": 3_000_000_000_u32}),
            "from -2147483648 to 2147483647.",
        ),
    ] {
        let refused_response = client.post("/v1/plan", &dry_run_body(api, request)).await;
        let error = refused_response.json()["error"].to_string();
        assert!(
            refused_response.status == 400 && error.contains(expected),
            "{api}: {refused_response:?}"
        );
    }
}

/// The context of a leader; `is_old_release`: of a release that knows no plans.
struct VersionedLeader {
    leader: NodeContext,
    is_old_release: bool,
}

impl RemoteLeader for VersionedLeader {
    fn send(&self, _key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        let leader = self.leader.leader.clone();
        let mut text = String::from_utf8(body.to_vec()).expect("it is JSON");
        if self.is_old_release {
            text = text.replace("\"Plan\"", "\"Unheard of\"");
        }
        Box::pin(async move { Ok(leader.answer_follower(text.as_bytes()).await.expect("its own")) })
    }
}

#[tokio::test]
async fn forwarded_plan_writes_nothing_on_any_version() {
    let (leader, _published) = leader_context(|_| {}).await;
    let request = json!({"upsertions": [{"name": "b", "mechanism": 1, "iterations": 4096, "salt": "c2FsdA==",
        "saltedPassword": "aHVudGVyMg=="}]});
    for (is_old, status) in [(false, 200), (true, 400)] {
        let (follower, state_sender) = follower_context(Arc::new(VersionedLeader {
            leader: leader.clone(),
            is_old_release: is_old,
        }));
        let image = leader.published.borrow().image.clone();
        state_sender.send_modify(|state| Arc::make_mut(state).image = image.clone());
        let node = start_server(follower).await;
        let client = Client::connect(node.addresses()[0]).await;
        let plan = client
            .post("/v1/plan", &dry_run_body("AlterUserScramCredentials", request.clone()))
            .await;
        assert_eq!(plan.status, status, "{plan:?}");
        let expected =
            if is_old { "it runs an older version" } else { "b has a new SCRAM-SHA-256 password" };
        assert!(plan.body.contains(expected), "{plan:?}");
        let end = leader.published.borrow().image.end_offset();
        assert_eq!(end, image.end_offset(), "nothing is written");
    }
}
