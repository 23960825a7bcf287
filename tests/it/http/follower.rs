//! A follower forwards writes to the leader and responds after it has applied them itself.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use kafka_protocol::protocol::Encodable;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use yakt::internals::controller::BoxedFuture;
use yakt::internals::controller::cluster_health_monitor::HEALTH_TAG;
use yakt::internals::controller::forwarded_request_codec::{CALL_KEY, CHANGE_KEY, take_call};
use yakt::internals::controller::leader_router::RemoteLeader;
use yakt::internals::feed::PublishedState;
use yakt::internals::http::NodeContext;
use yakt_core::health::HealthAssessment;
use yakt_core::records::NoOpRecord;

use super::client::{Client, TIMEOUT, send_raw_request};
use super::node::{NoLeader, Node, follower_context, leader_context, start_server};

/// The context of a leader, asked directly.
struct InProcessLeader(NodeContext);

impl RemoteLeader for InProcessLeader {
    fn send(&self, key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        assert_eq!(key, CHANGE_KEY);
        let leader = self.0.leader.clone();
        Box::pin(async move {
            let response = leader.answer_follower(&body).await;
            response.ok_or_else(|| anyhow::anyhow!("not for this cluster"))
        })
    }
}

/// A leader that never answers.
struct DisconnectedLeader;

impl RemoteLeader for DisconnectedLeader {
    fn send(&self, _key: i16, _body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        Box::pin(async { anyhow::bail!("the connection broke") })
    }
}

/// A leader that answers DescribeQuorum with the health of the cluster, or without it.
struct HealthReportingLeader(Option<HealthAssessment>);

impl RemoteLeader for HealthReportingLeader {
    fn send(&self, key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        assert_eq!(key, CALL_KEY);
        let call = take_call(body, "a cluster").expect("it is for this cluster");
        let request: DescribeQuorumRequest = call.request().expect("it can be read");
        let report: Value = serde_json::from_slice(&request.unknown_tagged_fields[&HEALTH_TAG])
            .expect("the condition of the node");
        assert_eq!((&report["node_id"], &report["disk_free_bytes"]), (&json!(3000), &json!(7)));
        let mut response = DescribeQuorumResponse::default();
        if let Some(health) = &self.0 {
            let health = serde_json::to_vec(health).expect("JSON");
            response.unknown_tagged_fields.insert(HEALTH_TAG, health.into());
        }
        let mut bytes = BytesMut::new();
        bytes.put_i64(0);
        response.encode(&mut bytes, call.version).expect("valid");
        Box::pin(async { Ok(bytes.freeze()) })
    }
}

fn unconfirmed(path: &str) -> String {
    format!("{path}{}consistent=false", if path.contains('?') { '&' } else { '?' })
}

#[tokio::test]
async fn leader_evaluates_cluster_health() {
    let problem = json!({"name": "a_new_one", "severity": "warning", "count": 2, "summary": "s",
        "hint": "h", "object_type": "broker", "objects": ["1", "2"]});
    let health_json = json!({"node_id": 3001, "is_complete": true, "problems": [problem]});
    let health: HealthAssessment = serde_json::from_value(health_json).expect("health");
    let unreachable_problem = "unreachable_leader";
    for (leader, node, names) in [
        (
            Arc::new(HealthReportingLeader(Some(health))) as Arc<dyn RemoteLeader>,
            3001,
            vec!["a_new_one"],
        ),
        (
            Arc::new(HealthReportingLeader(None)) as Arc<dyn RemoteLeader>,
            3000,
            vec![unreachable_problem, "low_disk_space"],
        ),
        (
            Arc::new(DisconnectedLeader) as Arc<dyn RemoteLeader>,
            3000,
            vec![unreachable_problem, "low_disk_space"],
        ),
    ] {
        let (follower, _published) = follower_context(leader);
        follower.health.observations().host.lock().unwrap().disk_free_bytes = Some(7);
        let server = start_server(follower).await;
        let client = Client::connect(server.addresses()[0]).await;
        let response = client.get("/v1/health").await.json();
        let problems = response["problems"].as_array().expect("problems");
        let actual: Vec<_> =
            problems.iter().filter_map(|problem| problem["name"].as_str()).collect();
        assert_eq!((&response["node_id"], actual), (&json!(node), names), "{response}");
    }
}

#[tokio::test]
async fn forwarded_write_waits_for_local_apply() {
    let (leader, _leader_state) = leader_context(|_| {}).await;
    let (follower, state_sender) = follower_context(Arc::new(InProcessLeader(leader.clone())));
    let node = start_server(follower).await;
    let client = Client::connect(node.addresses()[0]).await;

    let mut state = leader.published.clone();
    let catch_up = async {
        // The follower receives the write shortly after the leader has responded.
        let leader_state =
            state.wait_for(|state| state.image.topic_by_name("Likes").is_some()).await;
        let image = leader_state.expect("it is written").image.clone();
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        state_sender.send_modify(|state| Arc::make_mut(state).image = image);
    };
    let (create_response, ()) = tokio::join!(client.create_topic("Likes"), catch_up);
    assert_eq!(create_response.status, 200, "{create_response:?}");
    let read_response = client.post("/get_topic_by_name", r#"{"topic_name": "Likes"}"#).await;
    assert_eq!(read_response.status, 200, "a POST that said yes is not followed by a 404");
    let duplicate = client.create_topic("Likes").await;
    assert_eq!(duplicate.status, 400, "the leader's refusal comes through: {duplicate:?}");
    assert_eq!(client.get("/v1/topics/Likes").await.status, 200);
    assert_eq!(client.get("/get_node_info").await.json()["role"], "follower");
}

#[tokio::test]
async fn write_not_applied_on_follower_returns_504_with_outcome_written() {
    let (leader, _leader_state) = leader_context(|_| {}).await;
    let (follower, _published) = follower_context(Arc::new(InProcessLeader(leader.clone())));
    let node = start_server(follower).await;
    let client = Client::connect(node.addresses()[0]).await;
    let mut state = leader.published.clone();
    let end = async {
        let write_result =
            state.wait_for(|state| state.image.topic_by_name("Likes").is_some()).await;
        write_result.expect("it is written").image.end_offset()
    };
    let (response, end) = tokio::join!(client.create_topic("Likes"), end);
    assert_eq!(
        (response.status, &response.json()["outcome"]),
        (504, &json!("written")),
        "{response:?}"
    );
    assert_eq!(response.metadata_offset(), end);
    let read_response = client.get("/v1/cluster").await;
    assert_eq!(read_response.status, 503, "nothing was to be written: {read_response:?}");
}

/// Another node may have given it, from which this one is cut off.
#[tokio::test]
async fn offset_ahead_of_follower_returns_503() {
    let (follower, _published) = follower_context(Arc::new(NoLeader));
    let node = start_server(follower).await;
    let client = Client::connect(node.addresses()[0]).await;
    assert_eq!(client.get("/v1/deltas?after=1000&consistent=false").await.status, 503);
    assert_eq!(
        client.post("/client_mgmt?consistent=false", r#"{"offset": 1000}"#).await.status,
        503
    );
}

#[tokio::test]
async fn node_without_a_log_does_not_show_an_empty_cluster() {
    let (follower, _published) = follower_context(Arc::new(NoLeader));
    let node = start_server(follower).await;
    let client = Client::connect(node.addresses()[0]).await;
    for path in [
        "/v1/deltas",
        "/v1/deltas?after=0",
        "/v1/deltas?since=-1h",
        "/v1/topics",
        "/v1/topics/a",
        "/v1/partitions",
        "/v1/brokers",
        "/v1/acls",
        "/v1/users",
        "/v1/quotas",
        "/get_active_brokers",
    ] {
        let response = client.get(&unconfirmed(path)).await;
        assert!(
            response.status == 503 && response.body.contains("no log yet"),
            "{path}: {response:?}"
        );
    }
    for (path, body) in [
        ("/client_mgmt", r#"{"timestamp": 1700000000}"#),
        ("/broker_mgmt", r#"{"offset": 0}"#),
        ("/get_topic_by_name", r#"{"topic_name": "a"}"#),
    ] {
        assert_eq!(client.post(&unconfirmed(path), body).await.status, 503, "{path}");
    }
    assert_eq!(client.get("/v1/quorum").await.status, 200);
    // The stream has no position to begin at, and ends.
    let watch = send_raw_request(
        node.addresses()[0],
        "GET",
        "/v1/watch",
        &[("Accept", "text/event-stream")],
        "",
    )
    .await;
    assert!(watch.body.contains("event: warning") && !watch.body.contains("\nid: "), "{watch:?}");
}

/// The leader has written `later`, and the follower does not know the leader any more.
#[tokio::test]
async fn node_without_a_leader_warns_and_never_takes_a_watch_back() {
    let (leader, leader_client) = Node::start_with_client().await;
    leader_client.create_topic("earlier").await;
    let (follower, state_sender) = follower_context(Arc::new(NoLeader));
    let follow_leader = || {
        let mut state = PublishedState::clone(&leader.state_sender.borrow());
        (state.quorum.leader, state.quorum.active) = (None, false);
        state_sender.send_replace(Arc::new(state));
        state_sender.borrow().image.end_offset()
    };
    let own_end = follow_leader();
    let leaders_end = leader_client.create_topic("later").await.metadata_offset();
    let node = start_server(follower).await;
    let client = Client::connect(node.addresses()[0]).await;

    for response in [
        client.get(&format!("/v1/deltas?after={own_end}&consistent=false")).await,
        client.post("/client_mgmt?consistent=false", &json!({"offset": own_end}).to_string()).await,
        client.post("/client_mgmt?consistent=false", r#"{"timestamp": 0}"#).await,
        client.get("/v1/audit?consistent=false").await,
        client.get(&format!("/v1/audit?to={leaders_end}&consistent=false")).await,
    ] {
        assert!(
            response.status == 200 && response.head.contains("may lack changes"),
            "{response:?}"
        );
    }
    let own_part = client.get(&format!("/v1/audit?to={own_end}&consistent=false")).await;
    assert!(!own_part.head.contains("may lack changes"), "{own_part:?}");

    // The watch waits for the changes that its client has, and sends only those after them.
    let (address, path) =
        (node.addresses()[0], format!("/v1/watch?after={leaders_end}&consistent=false"));
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(1_200)).await;
    leader_client.create_topic("last").await;
    follow_leader();
    let mut text = Vec::new();
    while !String::from_utf8_lossy(&text).contains("created last") {
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut text));
        assert!(read.await.unwrap().unwrap() > 0, "{}", String::from_utf8_lossy(&text));
    }
    let text = String::from_utf8_lossy(&text);
    assert!(!text.contains("event: reset") && !text.contains("created later"), "{text}");

    // A client that sends its own clock would never get the changes that this node lacks.
    let now = leader.context.clock.now();
    let by_time =
        client.post("/client_mgmt?consistent=false", &json!({"timestamp": now}).to_string()).await;
    assert_eq!(by_time.status, 503, "{by_time:?}");
}

#[tokio::test]
async fn unreachable_and_unknown_leader_differ_in_status() {
    for (leader, status, outcome) in [
        (Arc::new(NoLeader) as Arc<dyn RemoteLeader>, 503, json!(null)),
        (Arc::new(DisconnectedLeader) as Arc<dyn RemoteLeader>, 504, json!("unknown")),
    ] {
        let (follower, _published) = follower_context(leader);
        let node = start_server(follower).await;
        let client = Client::connect(node.addresses()[0]).await;
        let response = client.create_topic("Likes").await;
        assert_eq!(
            (response.status, &response.json()["outcome"]),
            (status, &outcome),
            "{response:?}"
        );
        for read_path in ["/readyz", "/v1/cluster"] {
            let response = client.get(read_path).await;
            let actual = (response.status, response.header("Retry-After"));
            assert_eq!(actual, (503, Some("1")), "nothing was to be written: {response:?}");
        }
    }
}

#[tokio::test]
async fn follower_waits_for_requested_offset() {
    let (follower, state_sender) = follower_context(Arc::new(NoLeader));
    let node = start_server(follower).await;
    let client = Client::connect(node.addresses()[0]).await;
    let (leader, _leader_state) = leader_context(|_| {}).await;
    let mut leader_image = leader.published.borrow().image.clone();
    state_sender.send_modify(|state| Arc::make_mut(state).image = leader_image.clone());
    let (offset, epoch) = (leader_image.end_offset(), leader_image.last_epoch());
    let (time, records) = (leader_image.last_time(), [NoOpRecord {}.into()]);
    leader_image.apply_records(offset, epoch, time, &records, &[]).unwrap();
    let path = format!("/v1/deltas?consistent=false&after={}", leader_image.end_offset());
    let catch_up = async {
        // This node receives the write a little later.
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        state_sender.send_modify(|state| Arc::make_mut(state).image = leader_image);
    };
    let (response, ()) = tokio::join!(client.get(&path), catch_up);
    assert_eq!((response.status, &response.json()["changes"]), (200, &json!([])), "{response:?}");
}

#[tokio::test]
async fn request_from_other_cluster_is_ignored() {
    let (leader, _published) = leader_context(|_| {}).await;
    let body = json!({"cluster_id": "another", "principal": "", "host": "", "change": "Nothing"});
    assert!(leader.leader.answer_follower(body.to_string().as_bytes()).await.is_none());
}

/// No answer would end the connection that the requests of others are on.
#[tokio::test]
async fn unknown_forwarded_write_is_rejected() {
    let (leader, _published) = leader_context(|_| {}).await;
    let unknown_change =
        json!({"cluster_id": "a cluster", "principal": "", "host": "", "change": "Later"});
    for body in [unknown_change.to_string().as_bytes(), b"x"] {
        let response = leader.leader.answer_follower(body).await.expect("an answer");
        let response: Value = serde_json::from_slice(&response).unwrap();
        assert_eq!(response["done"]["Refused"]["code"], 35, "{response}");
    }
}
