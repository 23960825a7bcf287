//! Tests the deltas that report metadata changes, old and new.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use yakt_core::records::NoOpRecord;

use super::client::Client;
use super::node::Node;
use crate::requests;

async fn create_topic(client: &Client, name: &str) -> super::client::HttpResponse {
    let response = client.create_topic(name).await;
    assert_eq!(response.status, 200, "{response:?}");
    response
}

async fn register_broker(client: &Client, id: i32) -> String {
    let body = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": id}}).to_string();
    let response = client.post("/register_broker", &body).await.json();
    response["internalUUID"].as_str().expect("an id").to_owned()
}

fn object_keys(map: &Value) -> Vec<&str> {
    map.as_object().expect("a map").keys().map(String::as_str).collect()
}

fn change_summaries(deltas: &Value) -> Vec<String> {
    let change = |change: &Value| {
        let text = |name: &str| change[name].as_str().expect("text").to_owned();
        format!("{} {} {}", text("op"), text("kind"), text("key"))
    };
    deltas["changes"].as_array().expect("changes").iter().map(change).collect()
}

#[tokio::test]
async fn deltas_are_polled_by_time_and_offset() {
    let (_node, client) = Node::start_with_client().await;
    let id = register_broker(&client, 1).await;
    create_topic(&client, "Likes").await;
    let body = json!({"name": "ProducerIdsRecord", "fields": {"brokerId": id}}).to_string();
    client.post("/record_producer", &body).await;
    let body = json!({"name": "RegistrationChangeBrokerRecord", "fields":
        {"brokerId": id, "brokerStatus": "FENCED"}});
    client.post("/register_broker_change", &body.to_string()).await;

    let all_deltas = client.post("/broker_mgmt", r#"{"timestamp": 0}"#).await;
    assert_eq!(all_deltas.header("YAKt-Full"), Some("true"));
    let expected = [
        "ProducerIdsRecord:0".to_owned(),
        format!("RegisterBrokerRecord:{id}"),
        format!("RegistrationChangeBrokerRecord:{id}"),
        "TopicRecord:Likes".to_owned(),
    ];
    assert_eq!(object_keys(&all_deltas.json()), expected);
    let clients = client.post("/client_mgmt", r#"{"timestamp": 0}"#).await;
    assert_eq!(object_keys(&clients.json()), [&*expected[1], &expected[3]]);

    // The offset is exact: no change is reported twice.
    let offset = all_deltas.metadata_offset();
    let request = json!({"offset": offset}).to_string();
    let empty_response = client.post("/broker_mgmt", &request).await;
    assert_eq!(
        (empty_response.json(), empty_response.header("YAKt-Full")),
        (json!({}), Some("false"))
    );
    create_topic(&client, "Comments").await;
    let delta = client.post("/broker_mgmt", &request).await;
    assert_eq!(object_keys(&delta.json()), ["TopicRecord:Comments"]);
    assert!(delta.metadata_offset() > offset);

    // A time repeats up to a second, and loses nothing.
    let time: f64 = delta.header("YAKt-Time").expect("a time").parse().expect("milliseconds");
    create_topic(&client, "Shares").await;
    let later_response =
        client.post("/client_mgmt", &json!({"timestamp": time / 1000.0}).to_string()).await;
    assert!(
        object_keys(&later_response.json()).contains(&"TopicRecord:Shares"),
        "{later_response:?}"
    );
    let in_millis = client.post("/client_mgmt", &json!({"timestamp": time}).to_string()).await;
    assert_eq!(in_millis.json(), later_response.json(), "milliseconds are known by their size");
    let old_time = json!({"timestamp": time / 1000.0 - 660.0}).to_string();
    let old_time = client.post("/client_mgmt", &old_time).await;
    assert_eq!(old_time.header("YAKt-Full"), Some("true"));
    // A time in the future does not say what the client has seen.
    let future = json!({"timestamp": time / 1000.0 + 3600.0}).to_string();
    assert_eq!(client.post("/client_mgmt", &future).await.header("YAKt-Full"), Some("true"));
}

#[tokio::test]
async fn changes_are_ordered_by_offset() {
    let (_node, client) = Node::start_with_client().await;
    let start = client.get("/v1/deltas").await;
    assert_eq!((start.status, &start.json()["full"]), (200, &json!(true)));
    let next_offset = start.metadata_offset();
    assert_eq!(start.json()["next"], start.json()["cursor"]);

    create_topic(&client, "a").await;
    let create_response = create_topic(&client, "b").await;
    register_broker(&client, 1).await;
    let delta = client.get(&format!("/v1/deltas?after={next_offset}")).await.json();
    assert_eq!(change_summaries(&delta), ["set topic a", "set topic b", "set broker 1"]);
    assert_eq!(delta["full"], false);
    // Every offset that an answer holds is a cursor.
    let offset_after_b = create_response.metadata_offset();
    assert_eq!(delta["changes"][1]["offset"].as_i64(), Some(offset_after_b));
    let remaining_deltas = client.get(&format!("/v1/deltas?after={offset_after_b}")).await.json();
    assert_eq!(change_summaries(&remaining_deltas), ["set broker 1"]);
    let path = format!("/v1/deltas?after={}", delta["next"].as_str().unwrap());
    assert!(change_summaries(&client.get(&path).await.json()).is_empty());

    // In pages, and of one kind.
    let first_page = client.get(&format!("/v1/deltas?after={next_offset}&limit=1")).await.json();
    assert_eq!(change_summaries(&first_page), ["set topic a"]);
    let second_page = client
        .get(&format!("/v1/deltas?after={}&limit=1", first_page["next"].as_str().unwrap()))
        .await
        .json();
    assert_eq!(change_summaries(&second_page), ["set topic b"]);
    let cursor = second_page["cursor"].as_str().expect("text");
    let last_page = client.get(&format!("/v1/deltas?after={cursor}&limit=1")).await.json();
    assert_eq!(change_summaries(&last_page), ["set broker 1"]);
    assert_eq!((&second_page["more"], &last_page["more"]), (&json!(true), &json!(false)));
    let other_epoch = client.get(&format!("/v1/deltas?after={cursor}0")).await.json();
    assert_eq!(other_epoch["full"], true);
    let brokers =
        client.get(&format!("/v1/deltas?after={next_offset}&kinds=broker,config")).await.json();
    assert_eq!(change_summaries(&brokers), ["set broker 1"]);

    // By time.
    let deltas_since_time =
        client.get("/v1/deltas?since=2000-01-01T00:00:00Z&kinds=topic").await.json();
    assert_eq!(
        (change_summaries(&deltas_since_time), &deltas_since_time["full"]),
        (vec!["set topic a".into(), "set topic b".into()], &json!(true))
    );
    let time = deltas_since_time["time"].as_i64().expect("a time");
    let future = client.get(&format!("/v1/deltas?since={}", time + 3_600_000)).await.json();
    assert_eq!(future["full"], true);

    for bad_query in [
        "after=x",
        "after=1&since=1",
        "since=soon",
        "since=1797754551000000",
        "since=2026-02-31T00:00:00Z",
        "wait=61",
        "kinds=cats",
        "limit=0",
        "limit=x",
    ] {
        assert_eq!(client.get(&format!("/v1/deltas?{bad_query}")).await.status, 400, "{bad_query}");
    }
    let past_end = client.get("/v1/deltas?after=1000000").await;
    assert_eq!(past_end.status, 400);
    assert!(past_end.body.contains("beyond the end, "), "the end is named: {past_end:?}");
}

/// The leader's clock was a year ahead, and a client has a timestamp of that period.
#[tokio::test]
async fn corrected_timestamp_leads_to_the_full_state() {
    let (node, client) = Node::start_with_client().await;
    let now = node.context.clock.now();
    let wrong_time = now + 365 * 86_400_000;
    let write_no_op = |time| {
        node.state_sender.send_modify(|state| {
            let image = &mut Arc::make_mut(state).image;
            image.apply_records(image.end_offset(), 1, time, &[NoOpRecord {}.into()], &[]).unwrap();
        });
    };
    let is_full = async |time: i64| {
        let deltas = client.get(&format!("/v1/deltas?since={time}")).await;
        let records = client.post("/client_mgmt", &json!({"timestamp": time}).to_string()).await;
        assert_eq!((deltas.status, records.status), (200, 200), "{deltas:?}");
        assert_eq!(deltas.header("YAKt-Full"), records.header("YAKt-Full"));
        deltas.json()["full"] == true
    };
    write_no_op(wrong_time);
    assert!(!is_full(wrong_time).await);
    write_no_op(now + 2_000);
    assert!(is_full(wrong_time).await && !is_full(now + 2_000).await);
}

/// It is sent in pieces, and only an answer that is whole can be read.
#[tokio::test]
async fn large_response_is_complete() {
    const PARTITIONS: usize = 2_000;
    let (node, client) = Node::start_with_client().await;
    register_broker(&client, 1).await;
    node.submit_write(requests::create_topic_request("many", PARTITIONS as i32, 1), 7).await;
    let all_deltas = client.get("/v1/deltas?kinds=partition").await.json();
    assert_eq!(change_summaries(&all_deltas).len(), PARTITIONS);
    assert_eq!(all_deltas["changes"][7]["value"]["topic"], "many");
}

#[tokio::test]
async fn long_poll_waits_for_matching_change() {
    let (node, client) = Node::start_with_client().await;
    let next_offset = client.get("/v1/deltas").await.json()["next"].as_str().unwrap().to_owned();
    let path = format!("/v1/deltas?after={next_offset}&kinds=topic&wait=20");
    let poll = client.get(&path);
    let write = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        // Another kind does not wake it.
        register_broker(&client, 1).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        create_topic(&client, "late").await
    };
    let (response, _) = tokio::join!(poll, write);
    assert_eq!(change_summaries(&response.json()), ["set topic late"]);

    let start = node.context.clock.ticks();
    let response = client
        .get(&format!("/v1/deltas?after={}&wait=1", response.json()["next"].as_str().unwrap()))
        .await;
    assert!(
        change_summaries(&response.json()).is_empty()
            && node.context.clock.ticks().ms_since(start) >= 1000
    );
}

#[tokio::test]
async fn deletions_are_reported() {
    let (node, client) = Node::start_with_client().await;
    let id = register_broker(&client, 1).await;
    let topic = create_topic(&client, "Likes").await.json()["topicUUID"].clone();
    let body = json!({"name": "PartitionRecord", "fields":
        {"partitionId": 0, "topicUUID": topic, "replicas": [1]}});
    assert_eq!(client.post("/create_partition", &body.to_string()).await.status, 200);
    let offset_before = client.get("/v1/deltas").await.json()["next"].as_str().unwrap().to_owned();

    node.submit_write(requests::delete_topic_request("Likes"), 6).await;
    client.delete("/unregister_broker", &json!({"brokerId": id}).to_string()).await;

    let delta =
        client.get(&format!("/v1/deltas?after={offset_before}&kinds=topic,partition,broker")).await;
    assert_eq!(
        change_summaries(&delta.json()),
        ["delete partition Likes-0", "delete topic Likes", "delete broker 1"]
    );
    let map =
        client.post("/client_mgmt", &json!({"offset": offset_before}).to_string()).await.json();
    assert_eq!(map["TopicRecord:Likes"]["deleted"], true);
    assert_eq!(map["PartitionRecord:Likes-0"]["deleted"], true);
    assert_eq!(map["PartitionRecord:Likes-0"]["fields"]["replicas"], json!([1]));
    let closed_broker = &map[format!("RegisterBrokerRecord:{id}")];
    assert_eq!(
        (&closed_broker["fields"]["brokerStatus"], &closed_broker["deleted"]),
        (&json!("CLOSED"), &Value::Null)
    );
    // A client that starts from the beginning gets only the closed broker.
    let all_deltas = client.post("/client_mgmt", r#"{"timestamp": 0}"#).await.json();
    assert_eq!(object_keys(&all_deltas), [format!("RegisterBrokerRecord:{id}")]);
}
