//! A Kafka client that discards its responses without decoding them.

use anyhow::{Context, Result};
use bytes::BytesMut;
use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::{Encodable, Request};
use testkit::client::{REQUEST_TIMEOUT, Versions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const BUFFER_BYTES: usize = 256 * 1024;

/// The frame of a request, in the newest version that both sides know.
pub(crate) fn encode_frame<R: Request>(request: &R, versions: &Versions) -> Result<Vec<u8>> {
    let (_, version_max) = versions.version_range(R::KEY).context("the API is not served")?;
    let version = version_max.min(R::VERSIONS.max);
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let mut payload = BytesMut::new();
    header.encode(&mut payload, R::header_version(version))?;
    request.encode(&mut payload, version)?;
    Ok([&u32::try_from(payload.len())?.to_be_bytes(), &payload[..]].concat())
}

/// One connection.
pub(crate) struct KafkaReader {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl KafkaReader {
    pub(crate) async fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, buffer: vec![0; BUFFER_BYTES] })
    }

    /// Sends a frame, reads the whole response, and returns its size.
    pub(crate) async fn send(&mut self, frame: &[u8]) -> Result<usize> {
        let exchange = async {
            self.stream.write_all(frame).await?;
            let length = self.stream.read_u32().await? as usize;
            for position in (0..length).step_by(BUFFER_BYTES) {
                let count = BUFFER_BYTES.min(length - position);
                self.stream.read_exact(&mut self.buffer[..count]).await?;
            }
            Ok(length)
        };
        tokio::time::timeout(REQUEST_TIMEOUT, exchange).await.context("no response")?
    }
}
