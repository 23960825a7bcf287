//! Tests everyday queries, each a single request: partitions by condition and broker, topics with their settings,
//! permissions, quotas, and configurations with defaults.

use serde_json::{Value, json};

use super::client::{Client, send_raw_request};
use super::node::Node;
use super::users_fixture::{AUTHORIZED, settings_from_lines};
use crate::requests::{self, ALLOW, BROKER, DENY, READ, TOPIC};

/// Three brokers in two racks; `orders` is out of sync on broker 3, `events` is in one rack, `single` has one replica.
async fn start_cluster() -> (Node, Client) {
    let (node, client) = Node::start_with_client().await;
    let post = async |path: &str, name: &str, fields: Value| {
        let response =
            client.post(path, &json!({"name": name, "fields": fields}).to_string()).await;
        assert_eq!(response.status, 200, "{response:?}");
        response.json()
    };
    for (id, rack) in [(1, "north"), (2, "north"), (3, "south")] {
        let broker = json!({"brokerId": id, "brokerHost": "h", "brokerPort": 9092, "rackId": rack});
        post("/register_broker", "RegisterBrokerRecord", broker).await;
    }
    for (name, partitions) in [
        ("events", vec![(json!([1, 2]), json!([1, 2]), 1)]),
        ("orders", vec![(json!([1, 3]), json!([1, 3]), 1), (json!([3, 1]), json!([1]), 1)]),
        ("single", vec![(json!([3]), json!([3]), 3)]),
    ] {
        let topic = post("/create_topic", "TopicRecord", json!({"name": name})).await;
        for (index, (replicas, isr, leader)) in partitions.into_iter().enumerate() {
            let partition = json!({"partitionId": index, "topicUUID": topic["topicUUID"],
                "replicas": replicas, "ISR": isr, "leader": leader});
            post("/create_partition", "PartitionRecord", partition).await;
        }
    }
    node.submit_write(requests::set_config_request(TOPIC, "orders", "retention.ms", "3600000"), 1)
        .await;
    node.submit_write(requests::set_config_request(BROKER, "", "log.retention.ms", "86400000"), 1)
        .await;
    (node, client)
}

fn listed_names(list: &Value, field: &str) -> Vec<String> {
    let text = |item: &Value| match (&item["topic"], &item["partition"]) {
        (Value::String(topic), index) => format!("{topic}-{index}"),
        _ => item["name"].as_str().expect("a name").to_owned(),
    };
    list[field].as_array().expect("a list").iter().map(text).collect()
}

#[tokio::test]
async fn partitions_are_found_by_condition_and_broker() {
    let (_node, client) = start_cluster().await;
    for (query, expected) in [
        ("", "events-0 orders-0 orders-1 single-0"),
        ("state=under_replicated", "orders-1"),
        ("state=offline", ""),
        ("state=reassigning", ""),
        ("state=one_rack", "events-0"),
        ("state=not_preferred", "orders-1"),
        ("state=at_min_isr", "orders-1 single-0"),
        ("state=no_spare_replica", "single-0"),
        ("broker=3", "orders-0 orders-1 single-0"),
        ("broker=3&role=leader", "single-0"),
        ("broker=3&role=out_of_sync", "orders-1"),
        ("broker=9", ""),
        ("topic=orders", "orders-0 orders-1"),
        ("topic=none", ""),
    ] {
        let response = client.get(&format!("/v1/partitions?{query}")).await.json();
        assert_eq!(listed_names(&response, "partitions").join(" "), expected, "{query}");
        assert_eq!(response["total"], json!(expected.split_whitespace().count()), "{query}");
    }
    let under_replicated_page =
        client.get("/v1/partitions?topic=orders&state=under_replicated").await.json();
    let under_replicated_partition = &under_replicated_page["partitions"][0];
    assert_eq!(
        under_replicated_partition["states"],
        json!(["under_replicated", "at_min_isr", "not_preferred"])
    );

    let page_with_counts =
        client.get("/v1/partitions?counts=true&state=offline&topic=orders").await.json();
    let counts = json!({"under_replicated": 1, "at_min_isr": 1, "not_preferred": 1});
    assert_eq!((&page_with_counts["total"], &page_with_counts["counts"]), (&json!(0), &counts));

    let (mut partitions, mut from) = (Vec::new(), String::new());
    while let Some(next_cursor) = {
        let page = client.get(&format!("/v1/partitions?limit=1&from={from}")).await.json();
        partitions.extend(listed_names(&page, "partitions"));
        assert_eq!(page["total"], 4);
        page["next"].as_str().map(str::to_owned)
    } {
        from = next_cursor;
    }
    assert_eq!(partitions.join(" "), "events-0 orders-0 orders-1 single-0");
    for bad_query in
        ["state=bad", "broker=x", "broker=-1", "role=leader", "from=x", "limit=0", "counts=1"]
    {
        assert_eq!(
            client.get(&format!("/v1/partitions?{bad_query}")).await.status,
            400,
            "{bad_query}"
        );
    }
}

#[tokio::test]
async fn fenced_broker_takes_partitions_offline() {
    let (_node, client) = start_cluster().await;
    let brokers = client.get("/v1/brokers").await.json();
    let third_broker = &brokers["brokers"][2];
    assert_eq!(
        (&third_broker["replica_count"], &third_broker["leader_count"]),
        (&json!(3), &json!(1))
    );
    let out_of_sync = [0, 1, 2].map(|index| &brokers["brokers"][index]["out_of_sync_count"]);
    assert_eq!(out_of_sync, [0, 0, 1]);
    let cluster = client.get("/v1/cluster").await.json();
    assert_eq!([&cluster["not_preferred_partitions"], &cluster["reassigning_partitions"]], [1, 0]);
    let changed_at_before = third_broker["changed_at"].as_i64().expect("a time");
    let fence_request = json!({"name": "RegistrationChangeBrokerRecord", "fields":
        {"brokerId": third_broker["incarnation_id"], "brokerStatus": "FENCED"}});
    let fence_response = client.post("/register_broker_change", &fence_request.to_string()).await;
    assert_eq!(fence_response.status, 200, "{fence_response:?}");
    let offline_partitions = client.get("/v1/partitions?state=offline").await.json();
    assert_eq!(listed_names(&offline_partitions, "partitions"), ["single-0"]);
    let topics = client.get("/v1/topics?state=offline").await.json();
    assert_eq!(listed_names(&topics, "topics"), ["single"]);
    assert_eq!(topics["topics"][0]["states"]["offline"], 1);
    let brokers = client.get("/v1/brokers?q=fenced").await.json();
    assert!(brokers["brokers"][0]["changed_at"].as_i64() >= Some(changed_at_before), "{brokers}");
}

#[tokio::test]
async fn topics_are_sorted_and_found_by_their_settings() {
    let (_node, client) = start_cluster().await;
    let list = async |query: &str| {
        let response = client.get(&format!("/v1/topics?{query}")).await.json();
        (listed_names(&response, "topics").join(" "), response)
    };
    for (query, expected) in [
        ("sort=partitions&order=desc", "orders events single"),
        ("sort=replication_factor", "single events orders"),
        ("sort=retention", "orders events single"),
        ("sort=name&order=desc", "single orders events"),
        ("sort=state&order=desc", "orders events single"),
        ("sort=name&from=f&limit=1", "orders"),
        ("config=retention.ms", "orders"),
        ("config=*", "orders"),
        ("config=cleanup.policy", ""),
        ("state=under_replicated", "orders"),
    ] {
        assert_eq!(list(query).await.0, expected, "{query}");
    }
    let (_, response) = list("limit=2").await;
    assert_eq!((&response["total"], &response["next"]), (&json!(3), &json!("single")));
    let (events, orders) = (&response["topics"][0], &response["topics"][1]);
    assert_eq!((&events["retention_ms"], &events["config"]), (&json!(86_400_000), &json!({})));
    assert_eq!(orders["retention_ms"], 3_600_000);
    assert_eq!(orders["config"], json!({"retention.ms": "3600000"}));
    assert_eq!(
        (&orders["replication_factor"], &orders["cleanup_policy"]),
        (&json!(2), &json!(null))
    );
    for bad_query in ["sort=colour", "order=up", "state=bad", "skip=-1", "sort=state&from=a"] {
        assert_eq!(client.get(&format!("/v1/topics?{bad_query}")).await.status, 400, "{bad_query}");
    }
}

#[tokio::test]
async fn configs_show_value_default_and_source() {
    let (_node, client) = start_cluster().await;
    let config_values = async |path: &str, key: &str| {
        let response = client.get(path).await.json();
        let entry = response["configs"]
            .as_array()
            .expect("configs")
            .iter()
            .find(|config| config["name"] == key);
        let config = entry.unwrap_or_else(|| panic!("{path} has no {key}"));
        [config["value"].clone(), config["default"].clone(), config["source"].clone()]
    };
    let week = json!("604800000");
    assert_eq!(
        config_values("/v1/topics/orders/configs", "retention.ms").await,
        [json!("3600000"), week.clone(), json!("DYNAMIC_TOPIC_CONFIG")]
    );
    assert_eq!(
        config_values("/v1/topics/events/configs", "retention.ms").await,
        [json!("86400000"), week, json!("DYNAMIC_DEFAULT_BROKER_CONFIG")]
    );
    for broker in ["1", "default"] {
        let values =
            config_values(&format!("/v1/brokers/{broker}/configs"), "log.retention.ms").await;
        assert_eq!(
            (&values[0], &values[2]),
            (&json!("86400000"), &json!("DYNAMIC_DEFAULT_BROKER_CONFIG"))
        );
    }
    for missing_path in
        ["/v1/topics/none/configs", "/v1/brokers/9/configs", "/v1/brokers/x/configs"]
    {
        assert_eq!(client.get(missing_path).await.status, 404, "{missing_path}");
    }
}

#[tokio::test]
async fn acls_that_apply_are_found_by_topic_and_principal() {
    let node = Node::with_settings(|config| *config = settings_from_lines(AUTHORIZED)).await;
    let client = Client::as_operator(&node.http).await;
    let prefixed_pattern_type = 4;
    for (name, principal, permission, pattern) in [
        ("payments.", "User:media", ALLOW, prefixed_pattern_type),
        ("payments.events", "User:media", DENY, 3),
        ("*", "User:*", ALLOW, 3),
        ("orders", "User:media", ALLOW, 3),
    ] {
        let mut request = requests::create_acl_request((TOPIC, name), principal, READ, permission);
        request.creations[0].resource_pattern_type = pattern;
        node.submit_write(request, 3).await;
    }
    let list_acls = async |query: &str| {
        let response = client.get(&format!("/v1/acls?{query}")).await.json();
        let text = |acl: &Value| format!("{} {}", acl["permission"], acl["name"]).replace('"', "");
        response["acls"].as_array().expect("acls").iter().map(text).collect::<Vec<_>>().join(", ")
    };
    let expected = "DENY payments.events, ALLOW *, ALLOW payments.";
    assert_eq!(list_acls("topic=payments.events").await, expected);
    assert_eq!(list_acls("topic=other").await, "ALLOW *");
    assert_eq!(list_acls("topic=payments.events&principal=User:bob").await, "ALLOW *");
    assert_eq!(
        list_acls("principal=User:media").await,
        "DENY payments.events, ALLOW *, ALLOW orders, ALLOW payments."
    );
    assert_eq!(list_acls("group=payments.events").await, "");
    let response = client.get("/v1/acls?limit=1").await.json();
    assert_eq!(
        (&response["super_users"], &response["authorizer"]),
        (&json!(["User:root"]), &json!(true))
    );
    assert_eq!(client.get("/v1/acls?topic=a&group=b").await.status, 400);
}

#[tokio::test]
async fn quotas_are_listed_and_lists_support_csv() {
    let (node, client) = start_cluster().await;
    node.submit_write(requests::set_quota_request(Some("alice"), "producer_byte_rate", 1024.0), 1)
        .await;
    node.submit_write(requests::set_quota_request(None, "consumer_byte_rate", 2048.0), 1).await;
    let quotas = client.get("/v1/quotas?q=alice").await.json();
    let alice = json!({"entity": {"user": "alice"}, "quotas": {"producer_byte_rate": 1024.0}});
    assert_eq!(quotas, json!({"quotas": [alice], "next": null}));
    for (path, rows, line) in [
        ("/v1/quotas", 3, "user=alice,producer_byte_rate=1024.0"),
        ("/v1/partitions", 5, "orders,1,1,3 1,1,,,under_replicated at_min_isr not_preferred"),
        ("/v1/brokers", 4, "3,ALIVE,south,1,3,"),
        ("/v1/brokers", 4, ",h:9092,1,false,false,"),
        ("/v1/topics", 4, ",retention.ms=3600000"),
        ("/v1/users", 1, "user,mechanism,iterations"),
    ] {
        let csv =
            send_raw_request(node.address(), "GET", &format!("{path}?format=csv"), &[], "").await;
        assert_eq!(csv.body.lines().count(), rows, "{csv:?}");
        assert!(csv.body.contains(line), "{csv:?}");
    }
}
