//! The one client of Kafka's protocol: a connection to a controller or a broker, for one request at a time.

use std::io;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, MetadataRequest, MetadataResponse, RequestHeader,
    ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use tokio::time::Instant;

use super::awaited_responses::AwaitedResponse;
use super::error_code::check_error_code;
use crate::security::ConnectionSecurity;
use crate::system::sockets::{ConnectionStream, transfer};
use yakt_core::api::describe_cluster::CONTROLLERS;
use yakt_core::api::describe_quorum_request;
use yakt_core::base::ids::{ApiKey, COMMAND_CLIENT_ID, Endpoint};
use yakt_core::settings::listeners::join;

/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The default of [`KafkaClient::response_timeout`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of requests that measure the round trip.
const ROUND_TRIPS: usize = 5;
/// Maximum size of a response.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The error if a listener closes the connection without a response.
const CLOSED: &str = "it closed the connection; it may require TLS or authentication (--command-config), or be a new or removed controller without a leader";
/// The error if it has responded before, which rules out TLS. ApiVersions needs no login.
const CLOSED_AFTER_RESPONSE: &str = "it closed the connection; it may be a new or removed controller without a leader, or require authentication (--command-config)";
/// Version of Metadata requests: the first that can name no topics and prevent their creation.
pub(crate) const METADATA_VERSION: i16 = 12;
/// The first version of DescribeQuorum with the addresses of the voters; Kafka 3.9 added it.
pub(crate) const DESCRIBE_QUORUM_OF_3_9: i16 = 2;

pub(crate) type HostAndPort = (String, u16);

/// An open connection to a node.
pub(crate) struct KafkaClient {
    stream: ConnectionStream,
    /// The node's address, for messages.
    pub(crate) address: String,
    pub(crate) server: HostAndPort,
    /// Timeout for the start of a response, and for each further part of it.
    pub(crate) response_timeout: Duration,
    /// That of the last request.
    correlation_id: i32,
    has_responded: bool,
    /// Empty until the node was asked.
    apis: Vec<ApiVersion>,
}

impl KafkaClient {
    pub(crate) async fn connect(
        security: &ConnectionSecurity,
        server: &HostAndPort,
    ) -> Result<Self> {
        let (host, port) = server.clone();
        let address = join(&host, port);
        let endpoint = Endpoint { name: String::new(), host, port };
        let _pending = AwaitedResponse::begin_at(&address);
        let stream = security.connect(&[endpoint], CONNECT_TIMEOUT).await?;
        Ok(Self {
            stream,
            address,
            server: server.clone(),
            response_timeout: RESPONSE_TIMEOUT,
            correlation_id: 0,
            has_responded: false,
            apis: Vec::new(),
        })
    }

    /// Sends a request in this version and returns the response.
    pub(crate) async fn send<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response> {
        let mut body = self.send_without_decoding(version, request).await?;
        R::Response::decode(&mut body, version)
            .with_context(|| format!("{} does not answer", self.address))
    }

    /// Works like `send`, with the body of the response as it was encoded.
    pub(crate) async fn send_without_decoding<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<Bytes> {
        let mut frame = self.begin_frame(R::KEY, version, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        self.exchange(frame, R::Response::header_version(version)).await
    }

    /// Sends this body with one of YAKt's private API keys, and returns the body of the response.
    pub(crate) async fn send_private_request(
        &mut self,
        key: i16,
        version: i16,
        body: &[u8],
    ) -> Result<Bytes> {
        let mut frame = self.begin_frame(key, version, 1)?;
        frame.put_slice(body);
        self.exchange(frame, 0).await
    }

    /// The place for the length of a new request, and its header.
    fn begin_frame(&mut self, key: i16, version: i16, header_version: i16) -> Result<BytesMut> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(key)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(COMMAND_CLIENT_ID.into()));
        let mut frame = BytesMut::zeroed(size_of::<i32>());
        header.encode(&mut frame, header_version)?;
        Ok(frame)
    }

    async fn exchange(&mut self, frame: BytesMut, header_version: i16) -> Result<Bytes> {
        let _pending = AwaitedResponse::begin_at(&self.address);
        let result = self.send_and_receive(frame, header_version).await;
        result.with_context(|| format!("{} does not answer", self.address))
    }

    async fn send_and_receive(
        &mut self,
        mut frame: BytesMut,
        header_version: i16,
    ) -> Result<Bytes> {
        let time_limit = self.response_timeout;
        let length = i32::try_from(frame.len() - size_of::<i32>()).context("a long request")?;
        frame[..size_of::<i32>()].copy_from_slice(&length.to_be_bytes());
        transfer::write_bytes(&mut self.stream, &frame, time_limit).await?;
        let length = match transfer::read_length(&mut self.stream, time_limit).await {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                bail!("no answer came in time")
            }
            length if self.has_responded => length.context(CLOSED_AFTER_RESPONSE)?,
            length => length.context(CLOSED)?,
        };
        let is_http = length.to_be_bytes() == *b"HTTP";
        ensure!(!is_http, "this is an HTTP port; use the port of a Kafka listener");
        // The first bytes of a TLS record, usually an alert.
        let is_tls = matches!(length.to_be_bytes(), [0x14..=0x17, 3, ..]);
        ensure!(
            !is_tls,
            "the listener uses TLS; name a file with security.protocol=SSL or SASL_SSL as --command-config"
        );
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        ensure!(length <= RESPONSE_BYTES_MAX, "its answer has {length} bytes");
        let response = transfer::read_bytes(&mut self.stream, length, time_limit).await?;
        let mut response = Bytes::from(response);
        let header = ResponseHeader::decode(&mut response, header_version)?;
        ensure!(header.correlation_id == self.correlation_id, "it has answered another request");
        self.has_responded = true;
        Ok(response)
    }

    /// The shortest of several round trips, because the machine may be busy.
    pub(crate) async fn measure_round_trip(&mut self) -> Result<Duration> {
        let mut shortest_time = RESPONSE_TIMEOUT;
        for _ in 0..ROUND_TRIPS {
            let start = Instant::now();
            self.send(0, &ApiVersionsRequest::default()).await?;
            shortest_time = shortest_time.min(start.elapsed());
        }
        Ok(shortest_time)
    }

    /// The APIs of this listener. They need no login, and are requested once.
    pub(super) async fn supported_apis(&mut self) -> Result<&[ApiVersion]> {
        if self.apis.is_empty() {
            self.apis = self.send(0, &ApiVersionsRequest::default()).await?.api_keys;
        }
        Ok(&self.apis)
    }

    /// Whether it lists the APIs of Apache's controllers. They do not offer Metadata, and log an error for each request that
    /// they do not offer. It fails for those before Kafka 3.9, which close the connection at the requests of a follower.
    pub(crate) async fn has_apache_apis(&mut self) -> Result<bool> {
        let apis = self.supported_apis().await?;
        let find = |key: ApiKey| apis.iter().find(|api| api.api_key == key as i16);
        let Some(describe_quorum) = find(ApiKey::DescribeQuorum) else { return Ok(false) };
        let is_apache = find(ApiKey::Metadata).is_none();
        ensure!(
            !is_apache || describe_quorum.max_version >= DESCRIBE_QUORUM_OF_3_9,
            "the controller at {} is older than Kafka 3.9: upgrade the controllers and brokers first",
            self.address
        );
        Ok(is_apache)
    }

    /// Works like `has_apache_apis`, but also fails if Apache's controller requires a login that this connection lacks.
    pub(crate) async fn is_apache_controller(&mut self) -> Result<bool> {
        let is_apache = self.has_apache_apis().await?;
        if is_apache {
            // ApiVersions is answered before a login. Any other request shows whether one is missing.
            self.send_without_decoding(DESCRIBE_QUORUM_OF_3_9, &describe_quorum_request()).await?;
        }
        Ok(is_apache)
    }

    /// The cluster id, and the address of the active controller, if there is one.
    pub(crate) async fn describe_cluster(&mut self) -> Result<(String, Option<HostAndPort>)> {
        if self.is_apache_controller().await? {
            let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
            let response = self.send(1, &request).await?;
            check_error_code(response.error_code)
                .context("Apache's controller did not describe the cluster")?;
            let leader =
                response.brokers.iter().find(|node| node.broker_id == response.controller_id);
            let leader =
                leader.map(|node| (node.host.to_string(), u16::try_from(node.port).unwrap_or(0)));
            return Ok((response.cluster_id.to_string(), leader));
        }
        let request = MetadataRequest::default()
            .with_topics(Some(Vec::new()))
            .with_allow_auto_topic_creation(false);
        let response: MetadataResponse = self.send(METADATA_VERSION, &request).await?;
        let is_leader = |broker: &&MetadataResponseBroker| broker.node_id == response.controller_id;
        let leader = response.brokers.iter().find(is_leader);
        let leader =
            leader.map(|broker| (broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0)));
        Ok((response.cluster_id.map(|id| id.to_string()).unwrap_or_default(), leader))
    }
}
