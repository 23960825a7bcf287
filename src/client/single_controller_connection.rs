//! A connection to one of Apache's controllers, for one request at a time.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::ids::Endpoint;
use crate::security::ConnectionSecurity;
use crate::sockets::ConnectionStream;

/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response: more than the largest batch and the fields around it.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(crate) struct ControllerConnection {
    stream: ConnectionStream,
    correlation_id: i32,
}

impl ControllerConnection {
    /// Connects with the security settings of this node's first controller listener.
    pub(crate) async fn open(
        security: &ConnectionSecurity,
        (host, port): &(String, u16),
    ) -> Result<Self> {
        let endpoint = Endpoint { name: String::new(), host: host.clone(), port: *port };
        let stream = security.connect(&[endpoint], CONNECT_TIMEOUT).await?;
        Ok(Self { stream, correlation_id: 0 })
    }

    /// Sends a request in this version, and waits for the response.
    pub(crate) async fn send<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some("yakt".into()));
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        header.encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        let length = i32::try_from(frame.len() - 4).context("the request is too large")?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        let response = timeout(RESPONSE_TIMEOUT, self.send_and_receive(&frame)).await;
        let mut response = response.context("it does not answer")??;
        ensure!(response.len() >= 4, "its answer is {} bytes long", response.len());
        let header = ResponseHeader::decode(&mut response, R::Response::header_version(version))?;
        ensure!(
            header.correlation_id == self.correlation_id,
            "its response has a wrong correlation id"
        );
        R::Response::decode(&mut response, version)
    }

    async fn send_and_receive(&mut self, frame: &[u8]) -> Result<Bytes> {
        self.stream.write_all(frame).await?;
        self.stream.flush().await?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).await?;
        let length = (&length[..]).get_u32() as usize;
        ensure!(length <= RESPONSE_BYTES_MAX, "an answer of {length} bytes");
        let mut response = BytesMut::new();
        // Allocates memory only for bytes that have arrived.
        let mut body = (&mut self.stream).take(length as u64);
        while response.len() < length {
            ensure!(body.read_buf(&mut response).await? > 0, "it closed the connection");
        }
        Ok(response.freeze())
    }
}
