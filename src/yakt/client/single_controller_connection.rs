//! A connection to one of Apache's controllers, for one request at a time.

use std::io;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};

use super::awaited_responses::AwaitedResponse;
use crate::security::ConnectionSecurity;
use crate::system::sockets::{ConnectionStream, transfer};
use yakt_core::base::ids::Endpoint;
use yakt_core::settings::listeners::join;

/// Timeout of a connection attempt. The kernel repeats a lost packet after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for the start of a response, and for each further part of it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response: more than the largest batch and the fields around it.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(crate) struct ControllerConnection {
    stream: ConnectionStream,
    correlation_id: i32,
    address: String,
}

impl ControllerConnection {
    /// Connects with the security settings of this node's first controller listener.
    pub(crate) async fn open(
        security: &ConnectionSecurity,
        (host, port): &(String, u16),
    ) -> Result<Self> {
        let endpoint = Endpoint { name: String::new(), host: host.clone(), port: *port };
        let address = join(host, *port);
        let _pending = AwaitedResponse::begin_at(&address);
        let stream = security.connect(&[endpoint], CONNECT_TIMEOUT).await?;
        Ok(Self { stream, correlation_id: 0, address })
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
        let mut response = self.send_and_receive(&frame).await?;
        ensure!(response.len() >= 4, "its answer is {} bytes long", response.len());
        let header = ResponseHeader::decode(&mut response, R::Response::header_version(version))?;
        ensure!(
            header.correlation_id == self.correlation_id,
            "its response has a wrong correlation id"
        );
        R::Response::decode(&mut response, version)
    }

    async fn send_and_receive(&mut self, frame: &[u8]) -> Result<Bytes> {
        let _pending = AwaitedResponse::begin_at(&self.address);
        transfer::write_bytes(&mut self.stream, frame, RESPONSE_TIMEOUT).await?;
        let length = transfer::read_length(&mut self.stream, RESPONSE_TIMEOUT).await;
        let is_closed = matches!(&length, Err(error) if error.kind() != io::ErrorKind::TimedOut);
        ensure!(
            !is_closed || self.correlation_id != 1,
            "it closed the connection at the first request; it may require TLS or authentication"
        );
        let length = length.context("it does not answer")? as usize;
        ensure!(length <= RESPONSE_BYTES_MAX, "an answer of {length} bytes");
        Ok(transfer::read_bytes(&mut self.stream, length, RESPONSE_TIMEOUT).await?.into())
    }
}
