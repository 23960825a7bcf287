//! A minimal HTTP client for complete responses and for the stream of changes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a response or an event may take.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A complete response.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    pub head: String,
    /// The body, with its chunks joined.
    pub body: String,
}

impl HttpResponse {
    /// The body as JSON. Panics if it is not.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
    /// A header's value.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().skip(1).filter_map(|line| line.split_once(": "));
        lines.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
    /// The end offset of the metadata in the response. Panics without that header.
    pub fn metadata_offset(&self) -> i64 {
        self.header("YAKt-Offset")
            .and_then(|value| value.parse().ok())
            .expect("every response has it")
    }
}

/// Sends one request on a new connection. `Host` is the address unless it is among the headers.
pub async fn send_request(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<HttpResponse> {
    let request = format_request(address, method, path, headers, body);
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        // A server that refuses a request can close the connection before it has read all of it.
        stream.write_all(request.as_bytes()).await.ok();
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).await.ok();
        anyhow::Ok(bytes)
    };
    let bytes = timeout(TIMEOUT, exchange).await.with_context(|| path.to_owned())??;
    let text = String::from_utf8_lossy(&bytes);
    parse_response(&text).with_context(|| format!("{path}: no complete response: {text:?}"))
}

/// Sends a GET request. Any other status than 200 is an error.
pub async fn http_get(address: &str, path: &str) -> Result<HttpResponse> {
    let response = send_request(address, "GET", path, &[], "").await?;
    ensure!(response.status == 200, "{path} has status {}", response.status);
    Ok(response)
}

pub(crate) fn format_request(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> String {
    let mut request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
    if !headers.iter().any(|(name, _)| *name == "Host") {
        request += &format!("Host: {address}\r\n");
    }
    for (name, value) in headers {
        request += &format!("{name}: {value}\r\n");
    }
    request + &format!("Content-Length: {}\r\n\r\n{body}", body.len())
}

fn parse_response(text: &str) -> Option<HttpResponse> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let is_chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    let body = if is_chunked { join_chunks(body)? } else { body.to_owned() };
    Some(HttpResponse { status, head: head.to_owned(), body })
}

fn join_chunks(mut text: &str) -> Option<String> {
    let mut body = String::new();
    while let Some((size, remaining_text)) = text.split_once("\r\n") {
        let size = usize::from_str_radix(size, 16).ok()?;
        if size == 0 {
            break;
        }
        body += remaining_text.get(..size)?;
        text = remaining_text.get(size + 2..)?;
    }
    Some(body)
}

/// A stream of changes.
pub struct Watcher {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Watcher {
    /// Opens the stream, and returns when the node has confirmed it.
    pub async fn connect(address: &str) -> Result<Self> {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(format_request(address, "GET", "/v1/watch", &[], "").as_bytes()).await?;
        let mut watcher = Self { stream, buffer: Vec::new() };
        watcher.wait_for_bytes(b"event: hello").await?;
        Ok(watcher)
    }

    /// Reads until these bytes have arrived.
    pub async fn wait_for_bytes(&mut self, expected: &[u8]) -> Result<()> {
        loop {
            if let Some(position) =
                self.buffer.windows(expected.len()).position(|window| window == expected)
            {
                self.buffer.drain(..position + expected.len());
                return Ok(());
            }
            // The buffer is kept: it can end with the first of the expected bytes.
            let read_result = timeout(TIMEOUT, self.stream.read_buf(&mut self.buffer)).await;
            ensure!(read_result.context("no event arrives")?? > 0, "the stream has ended");
        }
    }

    /// Reads and discards all events.
    pub async fn drain(mut self) -> Result<()> {
        loop {
            self.buffer.clear();
            ensure!(self.stream.read_buf(&mut self.buffer).await? > 0, "the stream has ended");
        }
    }
}
