//! Tests querying and watching the audit trail: which principal made which change.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::time::timeout;
use yakt::internals::controller::ChangeSource;
use yakt::internals::controller::mailbox::Mailbox;
use yakt_core::api::erase;
use yakt_core::base::ids::ApiKey;
use yakt_core::rules::Caller;

use super::client::{Client, TIMEOUT, send_raw_request};
use super::node::Node;
use crate::binary::{successful_stdout, yakt_command};
use crate::requests;

async fn create_topic(client: &Client, name: &str) {
    assert_eq!(client.create_topic(name).await.status, 200);
}

fn change_texts(audit: &Value) -> Vec<&str> {
    let entries = audit["entries"].as_array().expect("entries");
    let changes = entries.iter().flat_map(|entry| entry["changes"].as_array().expect("changes"));
    changes.map(|change| change["text"].as_str().expect("text")).collect()
}

#[tokio::test]
async fn audit_lists_changes_and_authors_newest_first() {
    let (_node, client) = Node::start_with_client().await;
    for name in ["a", "b", "c"] {
        create_topic(&client, name).await;
    }
    let get = async |query: &str| client.get(&format!("/v1/audit?{query}")).await.json();
    let topics = get("action=topic").await;
    assert_eq!(change_texts(&topics), ["created c", "created b", "created a"]);
    let entry = &topics["entries"][0];
    let author = ["principal", "host", "api", "client_id", "because"].map(|field| &entry[field]);
    assert_eq!(
        author,
        [&json!("User:ANONYMOUS"), &json!("127.0.0.1"), &json!("HTTP"), &Value::Null, &Value::Null]
    );
    assert_eq!(change_texts(&get("topic=b").await), ["created b"]);
    assert_eq!(
        change_texts(&get("action=topic.create&order=asc").await),
        ["created a", "created b", "created c"]
    );
    assert!(change_texts(&get("principal=User:b*").await).is_empty());
    assert_eq!(change_texts(&get("q=TED%20B&host=127.*").await), ["created b"]);
    let quorum_changes = get("action=quorum").await;
    assert_eq!(quorum_changes["entries"][0]["because"], "cluster created");

    // In pages, both ways.
    for (order, bound_parameter) in [("desc", "to"), ("asc", "from")] {
        let (mut all_texts, mut next_cursor) = (Vec::new(), String::new());
        loop {
            let page = get(&format!("action=topic&order={order}&limit=1{next_cursor}")).await;
            all_texts.extend(change_texts(&page).into_iter().map(str::to_owned));
            match page["next"].as_i64() {
                Some(offset) => next_cursor = format!("&{bound_parameter}={offset}"),
                None => break,
            }
        }
        all_texts.sort();
        assert_eq!(all_texts, ["created a", "created b", "created c"], "{order}");
    }

    // From when to when.
    let second_offset = topics["entries"][1]["offset"].as_i64().expect("an offset");
    assert_eq!(
        change_texts(&get(&format!("action=topic&from={second_offset}")).await),
        ["created c", "created b"]
    );
    assert_eq!(
        change_texts(&get(&format!("action=topic&to={second_offset}")).await),
        ["created a"]
    );
    assert_eq!(change_texts(&get("action=topic&from=-1h&to=2100-01-01T00:00:00Z").await).len(), 3);
    assert!(change_texts(&get("action=topic&to=-1h").await).is_empty());

    for bad_query in
        ["from=soon", "to=05/12/2026", "limit=0", "limit=1001", "order=up", "routine=1"]
    {
        assert_eq!(client.get(&format!("/v1/audit?{bad_query}")).await.status, 400, "{bad_query}");
    }
}

#[tokio::test]
async fn old_values_are_reported_on_request() {
    let (node, client) = Node::start_with_client().await;
    create_topic(&client, "a").await;
    for ms in ["5", "7"] {
        node.submit_write(
            requests::set_config_request(requests::TOPIC, "a", "retention.ms", ms),
            1,
        )
        .await;
    }
    for rate in [1.0, 2.0] {
        node.submit_write(
            requests::set_quota_request(Some("alice"), "producer_byte_rate", rate),
            1,
        )
        .await;
    }
    let get = async |query: &str| client.get(&format!("/v1/audit?{query}")).await.json();
    let configs = get("action=config&before=true").await;
    let change = |index: usize| configs["entries"][index]["changes"][0].clone();
    assert_eq!(change(0)["before"], json!({"retention.ms": "5"}));
    assert_eq!(change(1)["defaults"], json!({"retention.ms": null}), "it is in the brokers' files");
    let quota = get("action=quota&before=true&limit=1").await;
    assert_eq!(quota["entries"][0]["changes"][0]["before"], json!({"producer_byte_rate": "1"}));
    assert_eq!(get("action=config").await["entries"][0]["changes"][0]["before"], json!(null));
    // Names match by a part, too.
    assert_eq!(change_texts(&get("principal=*anonym*&action=topic").await), ["created a"]);
    assert!(change_texts(&get("principal=*chloe*").await).is_empty());
}

#[tokio::test]
async fn unknown_values_are_refused_and_doubtful_ones_produce_warnings() {
    let (_node, client) = Node::start_with_client().await;
    create_topic(&client, "a").await;
    for (path, error) in [
        ("/v1/audit?owner=x", "Known: from, to,"),
        ("/v1/audit?action=config,topic.deleted", "Known: topic.create, topic.delete,"),
        ("/v1/audit?action=topics", "Known: acl, broker, config,"),
        ("/v1/audit?api=DeleteTopic", "There is no api"),
        ("/v1/timeline?principal=alice", "Write User:alice."),
    ] {
        let response = client.get(path).await;
        assert!(response.status == 400 && response.body.contains(error), "{path}: {response:?}");
    }
    let response = client.get("/v1/audit?from=1700000000").await;
    let header = response.header("YAKt-Warning").unwrap_or_default();
    assert!(header.contains("is read as the Unix time 2023-11-14T22:13:20Z"), "{response:?}");
    assert_eq!(response.json()["query_warnings"], json!([header]));
    for path in client.read_routes().filter(|path| !path.starts_with("/v1/")) {
        let (plain_response, warned_response) =
            (client.get(&path).await, client.get(&format!("{path}?%C3%BC%0A=1")).await);
        assert_eq!(
            (plain_response.status, plain_response.header("YAKt-Warning")),
            (warned_response.status, None),
            "{path}"
        );
        assert!(
            warned_response.header("YAKt-Warning").unwrap().contains(r"\u{fc}\n"),
            "{warned_response:?}"
        );
    }
    let valid_path = "/v1/audit?action=topic,acl.add&api=Delete*&principal=*x*&by=people&consistent=true&format=json";
    assert_eq!(client.get(valid_path).await.header("YAKt-Warning"), None);
    let params: String = (0..100).map(|index| format!("p{index}=1&")).collect();
    let head = client.get(&format!("/get_active_brokers?{params}")).await.head;
    assert!(
        head.contains("p4")
            && !head.contains("p5")
            && head.contains("Further warnings are left out."),
        "{head}"
    );
}

#[tokio::test]
async fn routes_accept_human_time_formats() {
    let (_node, client) = Node::start_with_client().await;
    create_topic(&client, "a").await;
    for time in
        ["10m", "10+min+ago", "yesterday", "2020-01-01+06:14", "20200101T061400Z", "1577859240000"]
    {
        assert_eq!(
            change_texts(&client.get(&format!("/v1/audit?topic=a&from={time}")).await.json()),
            ["created a"]
        );
        for query in ["deltas?since", "timeline?from", "diff?from", "topics?at"] {
            assert_eq!(
                client.get(&format!("/v1/{query}={time}")).await.status,
                200,
                "{query}={time}"
            );
        }
    }
    let local_time = client.get("/v1/time?text=2020-01-01+07:14&zone=UTC%2B1").await.json();
    assert_eq!(local_time, json!({"time": 1_577_859_240_000_i64, "is_relative": false}));
    let ambiguous_response = client.get("/v1/time?text=06.15").await;
    assert!(
        ambiguous_response.status == 400 && ambiguous_response.body.contains("is ambiguous"),
        "{ambiguous_response:?}"
    );
}

#[tokio::test]
async fn audit_and_watch_truncate_changes_only_with_fold_parameter() {
    let (node, client) = Node::start_with_client().await;
    let mut deletion = requests::delete_topic_request("t0");
    for index in 0..25 {
        create_topic(&client, &format!("t{index}")).await;
        deletion.topics.extend(
            requests::delete_topic_request(&format!("t{index}"))
                .topics
                .into_iter()
                .filter(|_| index > 0),
        );
    }
    let mut streams = Vec::new();
    for (query, count) in [("", 25), ("?before=true", 25), ("?fold=true", 20)] {
        let mut events = Events::connect(&node, query, "").await;
        events.next_event().await;
        streams.push((events, count));
    }
    node.submit_write(deletion, 6).await;
    let counts = |entry: &Value| {
        (entry["changes"].as_array().expect("changes").len(), entry["more"].clone())
    };
    for (mut events, count) in streams {
        assert_eq!(
            counts(&events.next_event().await.expect("an event").2),
            (count, json!(25 - count))
        );
    }
    for (query, count) in [("", 25), ("before=true", 25), ("fold=true", 20)] {
        let audit = client.get(&format!("/v1/audit?action=topic.delete&{query}")).await.json();
        assert_eq!(counts(&audit["entries"][0]), (count, json!(25 - count)), "{query}");
    }
    for query in ["", "limit=1", "fold=true"] {
        let path = format!("/v1/audit?action=topic.delete&format=csv&{query}");
        assert_eq!(
            send_raw_request(node.address(), "GET", &path, &[], "").await.body.lines().count(),
            1 + 25,
            "{query}"
        );
    }
}

#[tokio::test]
#[ignore = "it takes long"]
async fn unlimited_csv_includes_all_pages() {
    let (node, client) = Node::start_with_client().await;
    create_topic(&client, "a").await;
    for ms in 1..=1_100 {
        node.submit_write(
            requests::set_config_request(requests::TOPIC, "a", "retention.ms", &ms.to_string()),
            1,
        )
        .await;
    }
    let old_value = |ms: i32| if ms == 1 { "not set".to_owned() } else { (ms - 1).to_string() };
    let mut expected: Vec<_> =
        (1..=1_100).map(|ms| format!("a: retention.ms = {ms} (was {})", old_value(ms))).collect();
    for order in ["asc", "desc"] {
        let path = format!("/v1/audit?action=config&topic=a&format=csv&before=true&order={order}");
        let file = send_raw_request(node.address(), "GET", &path, &[], "").await;
        let texts: Vec<_> =
            file.body.lines().skip(1).filter_map(|line| line.rsplit(',').next()).collect();
        assert!(
            texts == expected && file.header("YAKt-Next").is_none(),
            "{order}: {:?}",
            texts.first()
        );
        expected.reverse();
    }
}

/// The end of a broker is the first thing to know, however many partitions it led.
#[tokio::test]
async fn broker_fencing_is_one_event() {
    let (node, client) = Node::start_with_client().await;
    let mut broker = json!(null);
    for id in [1, 2] {
        let fields = json!({"brokerId": id, "brokerHost": "h", "brokerPort": 9092});
        let body = json!({"name": "RegisterBrokerRecord", "fields": fields}).to_string();
        broker = client.post("/register_broker", &body).await.json()["internalUUID"].clone();
    }
    for index in 0..30 {
        let replicas = if index < 2 { vec![2] } else { vec![2, 1] };
        let topic = client.create_topic(&format!("t{index}")).await.json();
        let fields = json!({"partitionId": 0, "topicUUID": topic["topicUUID"], "replicas": replicas,
            "ISR": replicas, "leader": 2});
        let body = json!({"name": "PartitionRecord", "fields": fields}).to_string();
        assert_eq!(client.post("/create_partition", &body).await.status, 200);
    }
    let fields = json!({"brokerId": broker, "brokerStatus": "FENCED"});
    let body = json!({"name": "RegistrationChangeBrokerRecord", "fields": fields}).to_string();
    assert_eq!(client.post("/register_broker_change", &body).await.status, 200);
    let newest_page = client.get("/v1/audit?limit=1").await.json();
    let event = &newest_page["entries"][0];
    let expected = "broker 2 is down (fenced): 28 topics changed leader, 2 partitions offline";
    assert_eq!(event["summary"], expected, "{event}");
    assert_eq!(event["changes"][0]["key"], "2", "it is not cut off: {event}");
    let topic_audit = client.get("/v1/audit?topic=t0&limit=1").await.json();
    assert_eq!(topic_audit["entries"][0]["summary"], json!(null));
    assert_eq!(change_texts(&topic_audit), ["t0-0 offline: no leader"]);
    drop(node);
}

/// The controller fences a broker with many partitions in several batches.
#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the pause of the controller is the fault")]
#[ignore = "it takes long"]
async fn fold_parameter_merges_multi_batch_fencing_into_one_event() {
    let (node, client) = Node::start_with_client().await;
    let mut broker = json!(null);
    for id in [1, 2] {
        let fields = json!({"brokerId": id, "brokerHost": "h", "brokerPort": 9092});
        let body = json!({"name": "RegisterBrokerRecord", "fields": fields}).to_string();
        broker = client.post("/register_broker", &body).await.json()["internalUUID"].clone();
    }
    for name in ["a", "b", "c"] {
        node.submit_write(requests::create_topic_request(name, 8_000, 1), 7).await;
    }
    let fields = json!({"brokerId": broker, "brokerStatus": "FENCED"});
    let body = json!({"name": "RegistrationChangeBrokerRecord", "fields": fields}).to_string();
    let mut state = node.context.published.clone();
    let first_batch_end = state.borrow().log.end() + 1_000;
    // The commit of the second batch is slow, because this task blocks the controller's thread.
    tokio::spawn(async move {
        state.wait_for(|state| state.log.end() > first_batch_end).await.expect("the node runs");
        std::thread::sleep(std::time::Duration::from_millis(2_100));
    });
    assert_eq!(client.post("/register_broker_change", &body).await.status, 200);
    let get = async |query: &str| client.get(&format!("/v1/audit?{query}")).await.json();

    let slices = get("action=partition").await["entries"].as_array().expect("entries").clone();
    // The first batch has 1,000 changes. Each later one has at most 10,000, however long a commit takes.
    assert!(slices.len() >= 3, "{slices:?}");
    assert_eq!(slices[slices.len() - 1]["records"], 1_000);
    let folded_page = get("fold=true&limit=1").await;
    let [event] = &**folded_page["entries"].as_array().expect("entries") else {
        panic!("{folded_page}")
    };
    assert_eq!(event["summary"], "broker 2 is down (fenced): 12000 partitions offline");
    assert_eq!(event["began"]["offset"], slices[slices.len() - 1]["offset"]);
    // The next page begins before the whole event.
    let older_page = get(&format!("fold=true&limit=1&to={}", folded_page["next"])).await;
    assert_eq!(change_texts(&older_page), ["created c: 8000 partitions, 1 replica each"]);
    assert_eq!(
        change_texts(&get("topic=a&action=topic").await),
        ["created a: 8000 partitions, 1 replica each"]
    );
    let diff = format!("/v1/diff?from={}&action=partition.leader", event["began"]["offset"]);
    let diff = client.get(&diff).await.json();
    assert_eq!(diff["changes"][2]["text"], "c (4000 partitions) offline: no leader", "{diff}");
    for bad_query in ["fold=yes", "fold=true&order=asc"] {
        assert_eq!(client.get(&format!("/v1/audit?{bad_query}")).await.status, 400, "{bad_query}");
    }
}

/// Events as they come.
struct Events(Lines<BufReader<TcpStream>>);

impl Events {
    async fn connect(node: &Node, query: &str, headers: &str) -> Self {
        let mut stream = TcpStream::connect(node.address()).await.expect("it listens");
        let head = format!("GET /v1/watch{query} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
        stream.write_all(head.as_bytes()).await.expect("it reads");
        Self(BufReader::new(stream).lines())
    }

    /// The next event: name, the offset in its id, and data.
    async fn next_event(&mut self) -> Option<(String, i64, Value)> {
        let (mut name, mut id) = (String::new(), 0);
        loop {
            let line =
                timeout(TIMEOUT, self.0.next_line()).await.expect("nothing comes").ok()??;
            match line.split_once(": ") {
                Some(("event", value)) => name = value.to_owned(),
                Some(("id", value)) => {
                    id = value.split('-').next().unwrap().parse().expect("a cursor")
                }
                Some(("data", value)) => {
                    return Some((name, id, serde_json::from_str(value).expect("JSON")));
                }
                _ => {}
            }
        }
    }

    async fn next_change_text(&mut self) -> (i64, String) {
        let (name, id, data) = self.next_event().await.expect("an event");
        assert_eq!(name, "change");
        (id, data["changes"][0]["text"].as_str().expect("text").to_owned())
    }
}

#[tokio::test]
async fn watch_streams_changes_without_duplicates() {
    let (mut node, client) = Node::start_with_client().await;
    create_topic(&client, "before").await;
    let mut events = Events::connect(&node, "?action=topic", "").await;
    let (name, start_offset, hello) = events.next_event().await.expect("an event");
    assert_eq!((&*name, &hello["role"], &hello["epoch"]), ("hello", &json!("leader"), &json!(1)));
    create_topic(&client, "a").await;
    let (first_id, text) = events.next_change_text().await;
    assert_eq!(text, "created a");
    create_topic(&client, "b").await;
    assert_eq!(events.next_change_text().await.1, "created b");
    drop(events);

    // A client that reconnects with its last id gets the later changes, whatever its query contains.
    let header = format!("Last-Event-ID: {first_id}\r\n");
    let mut events = Events::connect(&node, "?action=topic&after=0", &header).await;
    events.next_event().await;
    assert_eq!(events.next_change_text().await.1, "created b");
    let mut events =
        Events::connect(&node, &format!("?action=topic&after={start_offset}"), "").await;
    events.next_event().await;
    assert_eq!(events.next_change_text().await, (first_id, "created a".to_owned()));

    // An empty header is none.
    let query = format!("?action=topic&after={first_id}");
    let mut events = Events::connect(&node, &query, "Last-Event-ID: \r\n").await;
    events.next_event().await;
    assert_eq!(events.next_change_text().await.1, "created b");
    let bad_id = [("Last-Event-ID", "x")];
    let refusal = send_raw_request(node.address(), "GET", "/v1/watch", &bad_id, "").await;
    assert!(refusal.status == 400 && refusal.body.contains("Last-Event-ID must"), "{refusal:?}");

    // An id of another cluster.
    let mut stale_events = Events::connect(&node, "?after=1000000", "").await;
    stale_events.next_event().await;
    let (name, id, _) = stale_events.next_event().await.expect("an event");
    assert_eq!((&*name, id), ("reset", node.state_sender.borrow().log.end()));

    // An answer without an end does not hold the node up.
    node.http.stop().await;
    while events.next_event().await.is_some() {}
}

#[tokio::test]
async fn program_reads_the_history_under_the_name_of_a_service() {
    let node = Node::start().await;
    for path in ["watch", "audit", "timeline", "diff?from=0", "brokers?at=0", "deltas?at=0"] {
        let program = [("Host", "controllers-yakt.kafka.svc:5012")];
        let browser = [program[0], ("Accept-Language", "de")];
        for (headers, status) in [(&program[..], 200), (&browser, 403)] {
            let path = format!("/v1/{path}");
            let response = send_raw_request(node.address(), "HEAD", &path, headers, "").await;
            assert_eq!(response.status, status, "{path} {headers:?}");
        }
    }
}

#[tokio::test]
async fn deleted_topic_keeps_its_name_without_a_tombstone() {
    let (node, client) = Node::start_with_client().await;
    let fields = json!({"brokerId": 1, "brokerHost": "h", "brokerPort": 9092});
    let body = json!({"name": "RegisterBrokerRecord", "fields": fields}).to_string();
    assert_eq!(client.post("/register_broker", &body).await.status, 200);
    node.submit_write(requests::create_topic_request("orders", 3, 1), 7).await;
    let before_deletion = node.state_sender.borrow().image.end_offset();
    node.submit_write(requests::delete_topic_request("orders"), 6).await;
    let after_deletion = node.state_sender.borrow().image.end_offset();
    while node.state_sender.borrow().image.complete_since() < after_deletion {
        node.submit_write(requests::create_topic_request("ci", 7_000, 1), 7).await;
        node.submit_write(requests::delete_topic_request("ci"), 6).await;
    }

    // The second request uses the index of the log.
    for query in ["order=asc", "order=desc", "order=desc", "before=true"] {
        let audit =
            client.get(&format!("/v1/audit?topic=orders&action=topic.delete&{query}")).await;
        assert_eq!(change_texts(&audit.json()), ["deleted orders"], "{query}");
        assert_eq!(audit.header("YAKt-Warning"), None);
    }
    let timeline = client.get("/v1/timeline?topic=orders&action=topic.delete").await.json();
    assert_eq!(timeline["slots"][0]["changes"], json!({"topic": 1}), "{timeline}");
    let query = format!("?topic=orders&after={before_deletion}");
    let mut events = Events::connect(&node, &query, "").await;
    events.next_event().await;
    assert_eq!(events.next_change_text().await.1, "deleted orders");
    let address = format!("http://{}", node.address());
    let args = ["tail", "--until", "now", "--topic", "orders", &address];
    let mut tail = yakt_command(&std::env::temp_dir(), &args);
    let output = tokio::task::spawn_blocking(move || tail.output()).await.unwrap().unwrap();
    assert!(successful_stdout(output).contains("deleted orders"));
}

/// Requests that are decided together share a batch.
#[tokio::test]
async fn watch_resumes_within_a_batch() {
    let (node, client) = Node::start_with_client().await;
    let start = client.create_topic("a").await.metadata_offset();
    let writes = (0..5).map(|number| {
        let request =
            requests::set_config_request(requests::TOPIC, "a", "retention.ms", &number.to_string());
        let mut caller = Caller::internal();
        caller.client_id = Some(format!("client-{number}").into());
        let source = ChangeSource::Kafka(ApiKey::IncrementalAlterConfigs);
        node.context.mailbox.submit(erase(request), Arc::new(caller), source, 1)
    });
    futures::future::join_all(writes.collect::<Vec<_>>()).await;
    let batches = node.state_sender.borrow().log.slice(start, usize::MAX).unwrap();
    assert!(batches.len() < 5, "{} batches", batches.len());

    let mut id = start;
    for number in 0..5 {
        let mut events = Events::connect(&node, &format!("?after={id}"), "").await;
        events.next_event().await;
        let text;
        (id, text) = events.next_change_text().await;
        assert_eq!(text, format!("a: retention.ms = {number}"));
    }
}

#[tokio::test]
async fn audit_reads_a_large_end_as_an_offset() {
    let (_node, client) = Node::start_with_client().await;
    create_topic(&client, "a").await;
    let audit = client.get("/v1/audit?action=topic&to=1000000000").await;
    assert_eq!(
        (change_texts(&audit.json()), audit.header("YAKt-Warning")),
        (vec!["created a"], None)
    );
    assert!(
        change_texts(&client.get("/v1/audit?action=topic&to=1700000000").await.json()).is_empty()
    );
}

#[tokio::test]
async fn concurrent_watchers_get_only_matching_changes() {
    let (node, client) = Node::start_with_client().await;
    let mut streams = Vec::new();
    for query in ["?action=topic", "?topic=b", "?action=topic", "?topic=a", "?topic=b"] {
        let mut events = Events::connect(&node, query, "").await;
        events.next_event().await;
        streams.push((query, events));
    }
    create_topic(&client, "a").await;
    create_topic(&client, "b").await;
    for (query, events) in &mut streams {
        if *query != "?topic=b" {
            assert_eq!(events.next_change_text().await.1, "created a", "{query}");
        }
        if *query != "?topic=a" {
            assert_eq!(events.next_change_text().await.1, "created b", "{query}");
        }
    }
}

#[tokio::test]
async fn past_states_and_diffs_are_served() {
    let (node, client) = Node::start_with_client().await;
    create_topic(&client, "a").await;
    let old_offset = client.get("/v1/topics").await.metadata_offset();
    create_topic(&client, "b").await;

    let names = async |query: &str| {
        let response = client.get(&format!("/v1/topics{query}")).await;
        let topics = response.json()["topics"].as_array().expect("topics").clone();
        let names: Vec<_> = topics.iter().map(|topic| topic["name"].clone()).collect();
        (names, response.metadata_offset())
    };
    let end_offset = node.state_sender.borrow().image.end_offset();
    // Back, on, and back again: whatever is at hand, the answer is the same.
    for _ in 0..2 {
        assert_eq!(names(&format!("?at={old_offset}")).await, (vec![json!("a")], old_offset));
        assert_eq!(
            names(&format!("?at={end_offset}")).await,
            (vec![json!("a"), json!("b")], end_offset)
        );
        assert_eq!(names("?at=0").await, (vec![], 0));
    }
    assert_eq!(names("?at=-1h").await.0, Vec::<Value>::new());
    assert_eq!(names("?at=-0s").await.0.len(), 2);
    let old_response = client.get(&format!("/v1/topics/b?at={old_offset}")).await;
    assert_eq!((old_response.status, client.get("/v1/topics/b").await.status), (404, 200));
    let deltas = client.get(&format!("/v1/deltas?kinds=topic&at={old_offset}")).await.json();
    assert_eq!(
        (deltas["changes"].as_array().map(Vec::len), &deltas["full"]),
        (Some(1), &json!(true))
    );
    for (route, leader) in [("cluster", "controller"), ("quorum", "leader")] {
        let past = client.get(&format!("/v1/{route}?at={old_offset}")).await.json();
        let current_state = client.get(&format!("/v1/{route}")).await.json();
        assert_eq!(past[leader], current_state[leader], "{past}");
    }
    let (beyond_end_query, future) =
        (format!("at={}", end_offset + 1_000), "at=2100-01-01T00:00:00Z".to_owned());
    for bad_query in [beyond_end_query, future, "at=soon".to_owned(), "at=9797751800000".to_owned()]
    {
        assert_eq!(
            client.get(&format!("/v1/brokers?{bad_query}")).await.status,
            400,
            "{bad_query}"
        );
    }

    let diff_texts = async |query: &str| {
        let diff = client.get(&format!("/v1/diff?{query}")).await.json();
        let changes = diff["changes"].as_array().expect("changes").clone();
        changes
            .iter()
            .map(|change| change["text"].as_str().expect("text").to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(diff_texts(&format!("from={old_offset}")).await, ["created b"]);
    assert_eq!(diff_texts(&format!("from={end_offset}&to={old_offset}")).await, ["deleted b"]);
    assert_eq!(diff_texts("from=0&topic=a").await, ["created a"]);
    assert!(diff_texts(&format!("from={old_offset}&action=config")).await.is_empty());
    for bad_query in ["", "from=0&limit=0", "from=0&routine=1", "from=0&to=soon"] {
        assert_eq!(client.get(&format!("/v1/diff?{bad_query}")).await.status, 400, "{bad_query}");
    }

    let timeline = client.get("/v1/timeline?from=-1h&slots=4&action=topic").await.json();
    let slots = timeline["slots"].as_array().expect("slots");
    let topics: i64 = slots.iter().filter_map(|slot| slot["changes"]["topic"].as_i64()).sum();
    assert_eq!((topics, &timeline["counted_from"]), (2, &timeline["from"]), "{timeline}");
    assert_eq!(client.get("/v1/timeline?slots=0").await.status, 400);
}
