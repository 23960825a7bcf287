//! A Kafka client that discards its responses without decoding them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::{Encodable, Request};
use testkit::client::{REQUEST_TIMEOUT, Versions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::stats::Samples;

const BUFFER_BYTES: usize = 256 * 1024;
/// A partition takes more than this in a Metadata response. A shorter response is an error, and was not served.
pub(crate) const PARTITION_BYTES_MIN: usize = 24;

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

    /// Each of these connections sends the frame without a pause, and each response must have `bytes_min`. Returns the
    /// latencies. The last requests are completed after the duration.
    pub(crate) async fn repeat_on_all(
        readers: Vec<Self>,
        frame: &[u8],
        bytes_min: usize,
        duration: Duration,
    ) -> Result<Samples> {
        let (start, mut tasks) = (Instant::now(), JoinSet::new());
        for mut reader in readers {
            let frame = frame.to_vec();
            tasks.spawn(async move {
                let mut latencies = Samples::default();
                while start.elapsed() < duration {
                    let sent_at = Instant::now();
                    let bytes = reader.send(&frame).await?;
                    ensure!(bytes >= bytes_min, "a response has only {bytes} bytes");
                    latencies.push(sent_at.elapsed());
                }
                Ok(latencies)
            });
        }
        let mut all_latencies = Samples::default();
        while let Some(latencies) = tasks.join_next().await {
            all_latencies.append(latencies??);
        }
        Ok(all_latencies)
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
