//! Tests how the wait of a poll ends without a change: at its longest time, and when the node stops.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use testkit::http::Watcher;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt;
use yakt::internals::http::NodeContext;
use yakt::internals::security::TokenValidator;

use super::client::{Client, TIMEOUT};
use super::node::{Node, leader_context};

fn poll_path(context: &NodeContext, wait: u32) -> String {
    format!("/v1/deltas?after={}&wait={wait}", context.published.borrow().image.end_offset())
}

async fn get(router: &Router, path: &str) -> Response {
    router.clone().oneshot(Request::get(path).body(Body::empty()).unwrap()).await.unwrap()
}

/// Waits until `/metrics` has these numbers of polls, streams and connections, without its own.
async fn wait_for_programs(client: &Client, polls: usize, streams: usize, connections: usize) {
    let expected = [
        format!("yakt_http_waiting_programs{{kind=\"poll\"}} {polls}\n"),
        format!("yakt_http_waiting_programs{{kind=\"stream\"}} {streams}\n"),
        format!("yakt_http_connections {}\n", connections + 1),
    ];
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let page = client.get("/metrics").await.body;
        if expected.iter().all(|line| page.contains(line)) {
            return;
        }
        assert!(Instant::now() < deadline, "{expected:?} are not in {page}");
        sleep(Duration::from_millis(5)).await;
    }
}

/// A connection with a poll, of a program that would keep it.
async fn send_poll(node: &Node) -> TcpStream {
    let mut connection = TcpStream::connect(node.address()).await.unwrap();
    let path = poll_path(&node.context, 60);
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    connection.write_all(request.as_bytes()).await.unwrap();
    connection
}

#[tokio::test]
async fn metrics_count_the_programs_that_wait() {
    let (node, client) = Node::start_with_client().await;
    let polls = [send_poll(&node).await, send_poll(&node).await];
    let stream = Watcher::connect(&node.address().to_string()).await.unwrap();
    wait_for_programs(&client, 2, 1, 3).await;
    client.create_topic("news").await;
    wait_for_programs(&client, 0, 1, 3).await;
    drop((polls, stream));
    wait_for_programs(&client, 0, 0, 0).await;
}

#[tokio::test]
async fn longest_wait_ends_before_haproxy_gives_up() {
    let (context, _state_sender) = leader_context(|_| {}).await;
    let router = yakt::internals::http::router(context.clone(), TokenValidator::default());
    tokio::time::pause();
    for (wait, seconds) in [(44, 44), (50, 45), (60, 45)] {
        let started_at = Instant::now();
        assert_eq!(get(&router, &poll_path(&context, wait)).await.status(), 200);
        assert_eq!(started_at.elapsed().as_secs(), seconds);
    }
}

#[tokio::test]
async fn stop_answers_waiting_polls_and_takes_no_further_ones() {
    let (mut node, client) = Node::start_with_client().await;
    let polls = [send_poll(&node).await, send_poll(&node).await];
    wait_for_programs(&client, 2, 0, 2).await;
    node.http.stop().await;
    for mut poll in polls {
        let mut response = String::new();
        timeout(TIMEOUT, poll.read_to_string(&mut response)).await.unwrap().unwrap();
        for part in ["HTTP/1.1 200", "connection: close", "node is stopping", r#""changes":[]"#] {
            assert!(response.contains(part), "{part} is not in {response:?}");
        }
    }
}

/// A leader stops its quorum before its listeners.
#[tokio::test]
async fn program_that_polls_again_at_a_stopping_node_is_told_to_pause() {
    let (context, _state_sender) = leader_context(|_| {}).await;
    let (state_sender, published) = watch::channel(Arc::clone(&context.published.borrow()));
    let context = NodeContext { published, ..context };
    let router = yakt::internals::http::router(context.clone(), TokenValidator::default());
    tokio::time::pause();
    let (path, started_at) = (poll_path(&context, 30), Instant::now());
    let stop = async {
        sleep(Duration::from_secs(1)).await;
        drop(state_sender);
    };
    let (response, ()) = tokio::join!(get(&router, &path), stop);
    assert_eq!((response.status().as_u16(), started_at.elapsed().as_secs()), (200, 1));
    let response = get(&router, &path).await;
    assert_eq!(response.status(), 503);
    assert_eq!(response.headers()["retry-after"], "1");
    assert_eq!(get(&router, &poll_path(&context, 0)).await.status(), 200);
}
