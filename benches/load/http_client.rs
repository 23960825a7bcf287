//! Minimal HTTP client for the benchmarks: reads complete responses and endless streams.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Nothing takes longer.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Asks for a route, and reads its whole answer.
pub(crate) async fn get(address: &str, path: &str) -> Result<String> {
    let mut response = Vec::new();
    let mut stream = send_request(address, path).await?;
    timeout(TIMEOUT, stream.read_to_end(&mut response)).await.context(path.to_owned())??;
    let response = String::from_utf8_lossy(&response).into_owned();
    let line = response.lines().next().unwrap_or_default();
    ensure!(line.ends_with("200 OK"), "{path} is answered by {line:?}");
    Ok(response)
}

/// The end offset that an answer is true for.
pub(crate) fn offset(response: &str) -> Result<i64> {
    let parse_header = |line: &str| {
        let (name, value) = line.split_once(": ")?;
        name.eq_ignore_ascii_case("yakt-offset").then(|| value.trim().parse().ok())?
    };
    response.lines().find_map(parse_header).context("an answer without an offset")
}

/// A stream of changes.
pub(crate) struct Watcher {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Watcher {
    /// Opens the stream, and returns when the node has confirmed it.
    pub(crate) async fn listen(address: &str) -> Result<Self> {
        let stream = send_request(address, "/v1/watch").await?;
        let mut watcher = Self { stream, buffer: Vec::new() };
        watcher.wait_for(b"event: hello").await?;
        Ok(watcher)
    }

    /// Returns when these words have come.
    pub(crate) async fn wait_for(&mut self, expected: &[u8]) -> Result<()> {
        loop {
            if let Some(position) =
                self.buffer.windows(expected.len()).position(|window| window == expected)
            {
                self.buffer.drain(..position + expected.len());
                return Ok(());
            }
            // The words may begin in what is there.
            let read = timeout(TIMEOUT, self.stream.read_buf(&mut self.buffer)).await;
            ensure!(read.context("a change is not told")?? > 0, "the stream has ended");
        }
    }

    /// Reads and discards all events.
    pub(crate) async fn drain(mut self) -> Result<()> {
        loop {
            self.buffer.clear();
            ensure!(self.stream.read_buf(&mut self.buffer).await? > 0, "the stream has ended");
        }
    }
}

async fn send_request(address: &str, path: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    Ok(stream)
}
