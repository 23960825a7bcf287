//! An HTTP client that keeps its connection, and discards all of a response but its beginning.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);
const BUFFER_BYTES: usize = 32 * 1024;
/// Bytes of a body that are kept.
const PREFIX_BYTES_MAX: usize = 1024;

/// One client.
pub(crate) struct HttpReader {
    address: String,
    /// The line of the header `Authorization`, or nothing.
    login: String,
    /// `None` after the node has closed the connection.
    stream: Option<BufReader<TcpStream>>,
}

/// What is kept of a response.
#[derive(Default)]
pub(crate) struct ResponseSummary {
    pub(crate) status: u16,
    /// The header `YAKt-Offset`.
    pub(crate) offset: Option<i64>,
    /// The header `YAKt-Cursor`.
    pub(crate) cursor: Option<String>,
    pub(crate) body_bytes: usize,
    body_prefix: Vec<u8>,
}

impl ResponseSummary {
    /// The number that follows the first occurrence of this text at the beginning of the body.
    pub(crate) fn number_after_text(&self, text: &str) -> Option<u64> {
        let prefix = String::from_utf8_lossy(&self.body_prefix);
        let (_, remaining_text) = prefix.split_once(text)?;
        remaining_text.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
    }

    /// An error unless the status is 200.
    pub(crate) fn require_ok(self) -> Result<Self> {
        let prefix = &self.body_prefix;
        ensure!(self.status == 200, "status {}: {}", self.status, String::from_utf8_lossy(prefix));
        Ok(self)
    }
}

impl HttpReader {
    pub(crate) async fn connect(address: &str) -> Result<Self> {
        let stream = Some(open_stream(address).await?);
        Ok(Self { address: address.to_owned(), login: String::new(), stream })
    }

    /// Sends this user and password with each further request.
    pub(crate) fn log_in(&mut self, user: &str, password: &str) {
        let credentials = BASE64_STANDARD.encode(format!("{user}:{password}"));
        self.login = format!("Authorization: Basic {credentials}\r\n");
    }

    /// Sends a request, and reads the whole response.
    pub(crate) async fn send(
        &mut self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<ResponseSummary> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => open_stream(&self.address).await?,
        };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\n{}Content-Length: {}\r\n\r\n{body}",
            self.address,
            self.login,
            body.len()
        );
        stream.write_all(request.as_bytes()).await?;
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, read_response(&mut stream)).await;
        let (response, is_closed) = response.context("no response")??;
        self.stream = (!is_closed).then_some(stream);
        Ok(response)
    }
}

async fn open_stream(address: &str) -> Result<BufReader<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, stream))
}

/// Returns the response, and whether the connection ends with it.
async fn read_response(stream: &mut BufReader<TcpStream>) -> Result<(ResponseSummary, bool)> {
    let mut response = ResponseSummary::default();
    let mut line = String::new();
    let status = read_line(stream, &mut line).await?.split(' ').nth(1);
    response.status = status.context("no status line")?.parse()?;
    let mut content_length = None;
    let mut is_closed = false;
    while let Some((name, value)) = read_line(stream, &mut line).await?.split_once(": ") {
        if name.eq_ignore_ascii_case("content-length") {
            content_length = Some(value.parse()?);
        } else if name.eq_ignore_ascii_case("yakt-offset") {
            response.offset = Some(value.parse()?);
        } else if name.eq_ignore_ascii_case("yakt-cursor") {
            response.cursor = Some(value.to_owned());
        } else if name.eq_ignore_ascii_case("connection") {
            is_closed = value == "close";
        }
    }
    if let Some(length) = content_length {
        read_body(stream, length, &mut response).await?;
        return Ok((response, is_closed));
    }
    loop {
        let length = usize::from_str_radix(read_line(stream, &mut line).await?, 16)?;
        read_body(stream, length, &mut response).await?;
        read_line(stream, &mut line).await?;
        if length == 0 {
            return Ok((response, is_closed));
        }
    }
}

async fn read_line<'a>(stream: &mut BufReader<TcpStream>, line: &'a mut String) -> Result<&'a str> {
    line.clear();
    ensure!(stream.read_line(line).await? > 0, "the connection was closed");
    Ok(line.trim_end_matches(['\r', '\n']))
}

async fn read_body(
    stream: &mut BufReader<TcpStream>,
    mut length: usize,
    response: &mut ResponseSummary,
) -> Result<()> {
    response.body_bytes += length;
    while length > 0 {
        let buffer = stream.fill_buf().await?;
        ensure!(!buffer.is_empty(), "the connection was closed within a body");
        let count = buffer.len().min(length);
        let kept_count = count.min(PREFIX_BYTES_MAX - response.body_prefix.len());
        response.body_prefix.extend_from_slice(&buffer[..kept_count]);
        stream.consume(count);
        length -= count;
    }
    Ok(())
}
