//! A minimal HTTP client that gives tests the raw bytes, and a check that every response matches `/openapi.json`.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::schema;

/// How long a response may take, beyond the requested wait time.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// Talks to one node and knows its OpenAPI document.
pub(super) struct Client {
    address: SocketAddr,
    document: Value,
}

/// What came back.
#[derive(Debug)]
pub(super) struct HttpResponse {
    pub(super) status: u16,
    head: String,
    pub(super) body: String,
}

impl HttpResponse {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
    /// A header's value.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().skip(1).filter_map(|line| line.split_once(": "));
        lines.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
    /// The end offset it is true for.
    pub(super) fn offset(&self) -> i64 {
        self.header("YAKt-Offset")
            .and_then(|value| value.parse().ok())
            .expect("every answer has it")
    }
}

impl Client {
    pub(super) async fn connect(address: SocketAddr) -> Self {
        let document = send_raw(address, "GET", "/openapi.json", &[], "").await.json();
        Self { address, document }
    }

    pub(super) async fn get(&self, path: &str) -> HttpResponse {
        self.call("GET", path, "").await
    }
    pub(super) async fn post(&self, path: &str, body: &str) -> HttpResponse {
        self.call("POST", path, body).await
    }
    pub(super) async fn delete(&self, path: &str, body: &str) -> HttpResponse {
        self.call("DELETE", path, body).await
    }

    /// The paths of the document that are asked by GET.
    pub(super) fn reading_routes(&self) -> impl Iterator<Item = String> {
        let paths = self.document["paths"].as_object().expect("paths").iter();
        let read = paths.filter(|(_, operations)| operations["get"].is_object());
        read.map(|(path, _)| path.replace("{name}", "Likes").replace("{id}", "0-0"))
    }

    /// All others: method, path and the example of a body.
    pub(super) fn writing_routes(&self) -> Vec<(String, String, String)> {
        let mut routes = Vec::new();
        for (path, operations) in self.document["paths"].as_object().expect("paths") {
            for (method, operation) in operations.as_object().expect("methods") {
                let body = &operation["requestBody"]["content"]["application/json"]["example"];
                if method != "get" {
                    routes.push((method.to_uppercase(), path.clone(), body.to_string()));
                }
            }
        }
        routes
    }

    /// Creates a topic by the original endpoint.
    pub(super) async fn create_topic(&self, name: &str) -> HttpResponse {
        self.post("/create_topic", &topic(name)).await
    }

    /// Asks, and checks the answer against the document.
    pub(super) async fn call(&self, method: &str, path: &str, body: &str) -> HttpResponse {
        let response = send_raw(self.address, method, path, &[], body).await;
        schema::check_response(&self.document, method, path, response.status, &response.body);
        assert!(response.header("YAKt-Offset").is_some() && response.header("YAKt-Time").is_some());
        response
    }
}

/// What the original endpoint wants to know of a new topic.
pub(super) fn topic(name: &str) -> String {
    json!({"name": "TopicRecord", "fields": {"name": name}}).to_string()
}

/// One request on a connection of its own.
pub(super) async fn send_raw(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> HttpResponse {
    let mut request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
    if !headers.iter().any(|(name, _)| *name == "Host") {
        request += &format!("Host: {address}\r\n");
    }
    for (name, value) in headers {
        request += &format!("{name}: {value}\r\n");
    }
    request += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        // A server that refuses early closes while we still write; its answer is what counts.
        let _ = stream.write_all(request.as_bytes()).await;
        let mut bytes = Vec::new();
        let _ = stream.read_to_end(&mut bytes).await;
        bytes
    };
    let bytes = tokio::time::timeout(TIMEOUT, exchange).await.expect("an answer in time");
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer: {text:?}"));
    let status =
        head.split(' ').nth(1).and_then(|value| value.parse().ok()).expect("a status line");
    let chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    let body = if chunked { unchunk(body) } else { body.to_owned() };
    HttpResponse { status, head: head.to_owned(), body }
}

fn unchunk(mut text: &str) -> String {
    let mut body = String::new();
    while let Some((size, rest)) = text.split_once("\r\n") {
        let size = usize::from_str_radix(size, 16).expect("a chunk's size");
        if size == 0 {
            break;
        }
        body += &rest[..size];
        text = &rest[size + 2..];
    }
    body
}
