//! Tests the HTTP limits on counts, sizes and time.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::http::Watcher;
use testkit::node::{CLUSTER, Node as NodeProcess};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use yakt::internals::http::{BODY_BYTES_MAX, HEADERS_MAX};

use super::client::{Client, TIMEOUT, send_raw_request};
use super::node::Node;
use crate::binary::{YAKT, temp_directory, write_properties};

/// A limit of open files, and the HTTP connections that it allows.
const FEW_FILES: usize = 512;
const FEW_CONNECTIONS: usize = 48;

/// A ready node with this limit of open files, and its HTTP address.
fn start_with_file_limit(directory: &Path, limit: usize) -> (NodeProcess, SocketAddr) {
    write_properties(directory, "");
    let script =
        format!(r#"ulimit -n {limit} && exec "$0" run node.properties --cluster-id "$1" 2>log"#);
    let mut command = Command::new("sh");
    command.args(["-c", &script, YAKT, CLUSTER]).current_dir(directory).env_clear();
    let node = NodeProcess::from_command(command);
    node.wait_until_ready();
    let address = node.banner_value("HTTP").parse().unwrap();
    (node, address)
}

async fn open_streams(address: SocketAddr, count: usize) -> Vec<Watcher> {
    let mut streams = Vec::new();
    for _ in 0..count {
        streams.push(Watcher::connect(&address.to_string()).await.unwrap());
    }
    streams
}

#[tokio::test]
async fn oversized_request_bodies_and_headers_are_rejected() {
    let node = Node::start().await;
    let address = node.address();
    let long_body = format!("{{\"name\": \"{}\"}}", "x".repeat(BODY_BYTES_MAX));
    let response = send_raw_request(address, "POST", "/create_topic", &[], &long_body).await;
    assert_eq!(response.status, 413, "{}", response.body);

    let headers: Vec<_> = (0..HEADERS_MAX + 1).map(|index| (format!("X-{index}"), "y")).collect();
    let headers: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), *value)).collect();
    assert_eq!(send_raw_request(address, "GET", "/healthz", &headers, "").await.status, 431);
    let big_value = "y".repeat(64 * 1024);
    assert_eq!(
        send_raw_request(address, "GET", "/healthz", &[("X-Big", &big_value)], "").await.status,
        431
    );
    assert_eq!(send_raw_request(address, "GET", "/healthz", &[], "").await.status, 200);
}

#[tokio::test]
async fn truncated_or_binary_body_is_rejected() {
    let (node, client) = Node::start_with_client().await;
    for body in ["", "null", "{\"a\":", "\u{0}", "[1]", "\"text\""] {
        assert_eq!(client.post("/create_topic", body).await.status, 400, "{body:?}");
    }
    let mut stream = TcpStream::connect(node.address()).await.expect("it listens");
    stream.write_all(b"\x16\x03\x01 not http\r\n\r\n").await.expect("it is written");
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.expect("it is answered or closed");
    assert!(response.is_empty() || response.starts_with(b"HTTP/1.1 400"), "{response:?}");
}

#[tokio::test]
async fn idle_connections_are_closed_at_the_limit_and_a_request_in_progress_is_not() {
    let directory = temp_directory();
    let (_node, address) = start_with_file_limit(directory.path(), FEW_FILES);
    let mut busy_connection = TcpStream::connect(address).await.expect("it listens");
    let head = "POST /create_topic HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
                Content-Length: 2\r\nExpect: 100-continue\r\n\r\n";
    busy_connection.write_all(head.as_bytes()).await.expect("it is written");
    let mut interim_response = [0; 25];
    busy_connection.read_exact(&mut interim_response).await.expect("it is answered");
    assert_eq!(&interim_response, b"HTTP/1.1 100 Continue\r\n\r\n");
    let mut connections = Vec::new();
    for _ in 0..FEW_CONNECTIONS + 10 {
        connections.push(TcpStream::connect(address).await.expect("it listens"));
    }
    assert_eq!(send_raw_request(address, "GET", "/healthz", &[], "").await.status, 200);
    assert_eq!(connections[0].read(&mut [0]).await.expect("it is closed"), 0);
    let mut newest_connection = connections.pop().expect("one of them");
    let request = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n".as_slice();
    for (connection, bytes, status) in [
        (&mut busy_connection, b"{}".as_slice(), b"HTTP/1.1 4".as_slice()),
        (&mut newest_connection, request, b"HTTP/1.1 2".as_slice()),
    ] {
        connection.write_all(bytes).await.expect("it is written");
        let mut response = [0; 10];
        connection.read_exact(&mut response).await.expect("it is answered");
        assert_eq!(response, status);
    }
}

#[tokio::test]
#[ignore = "it needs a limit of 8,192 open files"]
async fn streams_use_the_files_that_kafka_clients_leave() {
    // The share of HTTP is 1,008 of these files.
    let (file_limit, stream_count) = (8_192, 1_200);
    let limit = getrlimit(Resource::Nofile);
    assert!(limit.maximum.is_none_or(|maximum| maximum >= file_limit), "{limit:?}");
    let current = limit.maximum.or_else(|| limit.current.max(Some(file_limit)));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit }).unwrap();
    let directory = temp_directory();
    let (_node, address) = start_with_file_limit(directory.path(), file_limit as usize);
    let streams = open_streams(address, stream_count).await;
    Client::connect(address).await.create_topic("news").await;
    for mut stream in streams {
        stream.wait_for_bytes(b"news").await.unwrap();
    }
}

#[tokio::test]
async fn polls_and_streams_past_the_limit_get_the_reason() {
    let directory = temp_directory();
    let (_node, address) = start_with_file_limit(directory.path(), FEW_FILES);
    let client = Client::connect(address).await;
    let offset = client.get("/v1/deltas").await.metadata_offset();
    let poll = async |wait| {
        client.get(&format!("/v1/deltas?kinds=topic&after={offset}&wait={wait}")).await
    };
    let mut streams = open_streams(address, 2 * FEW_CONNECTIONS).await;
    let reason = "limit of 36 connections that can wait";

    let refusal = poll(30).await;
    assert_eq!((refusal.status, refusal.header("Retry-After")), (503, Some("1")));
    assert!(refusal.body.contains(reason), "{refusal:?}");
    let events = send_raw_request(address, "GET", "/v1/watch", &[], "").await.body;
    let (_, warning) = events.split_once("event: warning\n").expect(&events);
    assert!(warning.contains(reason) && warning.ends_with("\nretry: 10000\n\n"), "{events}");

    // Requests that do not wait are still answered.
    assert_eq!((poll(0).await.status, client.get("/readyz").await.status), (200, 200));
    client.create_topic("news").await;
    assert_eq!(poll(30).await.json()["changes"][0]["key"], "news");
    streams[0].wait_for_bytes(b"news").await.unwrap();
}

/// Sends a request on a connection that stays open, and returns its whole response, which comes in chunks.
async fn exchange(connection: &mut TcpStream, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    connection.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n0\r\n\r\n") {
        let count = timeout(TIMEOUT, connection.read_buf(&mut response)).await.unwrap().unwrap();
        assert!(count > 0, "it is closed after {:?}", String::from_utf8_lossy(&response));
    }
    String::from_utf8(response).unwrap()
}

#[tokio::test]
async fn idle_connections_give_way_only_to_polls_and_streams() {
    const KEPT_CONNECTIONS: usize = FEW_CONNECTIONS / 4 * 3;
    let directory = temp_directory();
    let (_node, address) = start_with_file_limit(directory.path(), FEW_FILES);
    let full_state = "/v1/deltas?kinds=topic";
    let mut idle_connections = Vec::new();
    loop {
        let mut connection = TcpStream::connect(address).await.unwrap();
        if !exchange(&mut connection, full_state).await.contains("connection: close") {
            idle_connections.push(connection);
        } else if idle_connections.len() == KEPT_CONNECTIONS {
            break;
        }
        assert!(idle_connections.len() <= KEPT_CONNECTIONS);
    }
    // A connection counts as idle two seconds after its response.
    sleep(Duration::from_millis(2_100)).await;
    let client = Client::connect(address).await;
    let poll =
        format!("{full_state}&wait=30&after={}", client.get(full_state).await.metadata_offset());
    let mut program = TcpStream::connect(address).await.unwrap();
    let others = async {
        assert_eq!(idle_connections[0].read(&mut [0]).await.unwrap(), 0);
        let mut stream = open_streams(address, 1).await.remove(0);
        client.create_topic("news").await;
        stream.wait_for_bytes(b"news").await.unwrap();
    };
    let (response, ()) = tokio::join!(exchange(&mut program, &poll), others);
    assert!(response.contains("news"), "{response}");
    assert_eq!(idle_connections[1].read(&mut [0]).await.unwrap(), 0);
    for connection in idle_connections[2..].iter_mut().chain([&mut program]) {
        assert!(exchange(connection, full_state).await.contains("news"));
    }
}
