//! A Kafka client for controllers. It uses requests that every listener answers, with the listener's TLS and
//! SASL settings.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, MetadataRequest, MetadataResponse, RequestHeader,
    ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use tokio::time::Instant;

use super::awaited_responses::AwaitedResponse;
use super::log_fetcher::{CONTROLLERS, check_error_code};
use super::read_kubernetes_secrets;
use crate::security::ConnectionSecurity;
use crate::system::sockets::{ConnectionStream, transfer};
use yakt_core::api::describe_quorum_request;
use yakt_core::base::files::read_small_file;
use yakt_core::base::ids::{ApiKey, COMMAND_CLIENT_ID, Endpoint};
use yakt_core::settings::listener_security::ListenerSecurityKeys;
use yakt_core::settings::listeners::{join, parse_servers};
use yakt_core::settings::{
    Settings, config_providers, jaas_file, listener_security, parse_properties,
};

/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the start of a response, and for each further part of it.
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

/// The controllers of a cluster, and how to connect to them.
#[derive(Debug)]
pub(crate) struct BootstrapControllers {
    /// Their addresses.
    pub servers: Vec<(String, u16)>,
    /// TLS and SASL for the connections.
    pub security: ConnectionSecurity,
    /// The properties file that has named them. It stands in for those of all brokers, if the
    /// controllers turn out to be Apache's.
    pub file: Option<PathBuf>,
}

impl BootstrapControllers {
    /// The controllers at these addresses, or those that this properties file names; without either, the node
    /// of these settings. `command_config`: a file as Kafka's tools take it for `--command-config`.
    pub(crate) fn find(
        addresses: Option<Vec<(String, u16)>>,
        file: Option<&Path>,
        command_config: Option<&Path>,
        settings: &Settings,
    ) -> Result<Self> {
        let properties =
            file.map(read_properties).transpose()?.unwrap_or_else(|| settings.given.clone());
        let servers = match addresses {
            Some(servers) => servers,
            None => match (bootstrap_controllers(&properties)?, file) {
                (servers, _) if !servers.is_empty() => servers,
                (_, Some(file)) => bail!("{} names no controllers", file.display()),
                (_, None) => vec![local_address(settings)],
            },
        };
        let (listener, keys) = match command_config {
            Some(command_config) => client_security(&read_properties(command_config)?)?,
            None => listener_security::of_broker(&properties).map_err(anyhow::Error::msg)?,
        };
        Ok(Self {
            servers,
            security: ConnectionSecurity::to_dial(listener, &keys)?,
            file: file.map(Path::to_owned),
        })
    }

    /// Whether the first controller that answers is one of Apache's.
    pub(crate) async fn are_apache(&self) -> Result<bool> {
        self.send_to_any_controller(async |mut client| client.is_apache_controller().await).await
    }

    /// The cluster id. `None`: Apache's controller refuses it to a user without Alter on the cluster, or has a
    /// `metadata.version` below 3.7.
    pub(crate) async fn cluster_id_if_allowed(&self) -> Result<Option<String>> {
        use ResponseError::{ClusterAuthorizationFailed, UnsupportedVersion};
        self.send_to_any_controller(async |mut client| {
            let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
            let response = client.send(1, &request).await?;
            match ResponseError::try_from_code(response.error_code) {
                Some(ClusterAuthorizationFailed | UnsupportedVersion) => Ok(None),
                _ => check_error_code(response.error_code)
                    .map(|()| Some(response.cluster_id.to_string())),
            }
        })
        .await
    }

    /// Asks the controllers one after another until one of them answers.
    pub(crate) async fn send_to_any_controller<T>(
        &self,
        send: impl AsyncFn(KafkaClient) -> Result<T>,
    ) -> Result<T> {
        let mut errors = Vec::new();
        for server in &self.servers {
            let attempt = async { send(KafkaClient::connect(&self.security, server).await?).await };
            match attempt.await {
                Ok(response) => return Ok(response),
                Err(error) => errors.push(format!("{error:#}")),
            }
        }
        bail!("{}", errors.join("; "))
    }
}

/// The security settings in a file as Kafka's tools take it for `--command-config`. A node's own file works
/// as well.
pub(crate) fn client_security(
    properties: &BTreeMap<String, String>,
) -> Result<(String, ListenerSecurityKeys)> {
    let is_client_config = properties.contains_key("security.protocol");
    let keys = if is_client_config {
        listener_security::of_client(properties)
    } else {
        listener_security::of_broker(properties)
    };
    keys.map_err(|reason| hide_joined_secrets(properties, anyhow::Error::msg(reason)))
}

/// Replaces an error about these properties if it could quote a secret, because lines of their file are joined.
pub(super) fn hide_joined_secrets(
    properties: &BTreeMap<String, String>,
    error: anyhow::Error,
) -> anyhow::Error {
    const SECRET_ENDINGS: [&str; 4] = ["password", "secret", "jaas.config", "keystore.key"];
    let is_secret = |key: &str| SECRET_ENDINGS.iter().any(|it| key.trim_end().ends_with(it));
    // Errors never quote the value of a secret key.
    let mut entries = properties.iter().filter(|(key, _)| key.contains('.') && !is_secret(key));
    match entries.find(|(_, value)| value.replace(": ", "=").rsplit('=').skip(1).any(is_secret)) {
        Some((key, _)) => anyhow::anyhow!(
            "the value of {key} contains other keys: each key needs a line of its own"
        ),
        None => error,
    }
}

/// The address of this node on its own machine.
pub(crate) fn local_address(settings: &Settings) -> (String, u16) {
    let endpoint = settings.controller_endpoint();
    let host = if endpoint.is_wildcard() { "localhost" } else { &endpoint.host };
    (host.to_owned(), endpoint.port)
}

/// An open connection to a node.
pub(crate) struct KafkaClient {
    stream: ConnectionStream,
    /// The node's address, for messages.
    pub(crate) address: String,
    has_responded: bool,
}

impl KafkaClient {
    pub(crate) async fn connect(
        security: &ConnectionSecurity,
        server: &(String, u16),
    ) -> Result<Self> {
        let (host, port) = server.clone();
        let address = join(&host, port);
        let endpoint = Endpoint { name: String::new(), host, port };
        let _pending = AwaitedResponse::begin_at(&address);
        let stream = security.connect(&[endpoint], CONNECT_TIMEOUT).await?;
        Ok(Self { stream, address, has_responded: false })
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
        let _pending = AwaitedResponse::begin_at(&self.address);
        let result = self.send_and_receive(version, request).await;
        result.with_context(|| format!("{} does not answer", self.address))
    }

    async fn send_and_receive<R: Request>(&mut self, version: i16, request: &R) -> Result<Bytes> {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_client_id(Some(COMMAND_CLIENT_ID.into()));
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        header.encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        let length = i32::try_from(frame.len() - size_of::<i32>()).context("a long request")?;
        frame[..size_of::<i32>()].copy_from_slice(&length.to_be_bytes());
        transfer::write_bytes(&mut self.stream, &frame, RESPONSE_TIMEOUT).await?;
        let length = match transfer::read_length(&mut self.stream, RESPONSE_TIMEOUT).await {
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
        let response = transfer::read_bytes(&mut self.stream, length, RESPONSE_TIMEOUT).await?;
        let mut response = Bytes::from(response);
        ResponseHeader::decode(&mut response, R::Response::header_version(version))?;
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

    /// Whether this is one of Apache's controllers. They do not offer Metadata, and log an error for each request that they
    /// do not offer. It fails for those before Kafka 3.9, and for those that require a login that this connection lacks.
    pub(crate) async fn is_apache_controller(&mut self) -> Result<bool> {
        let apis = self.send(0, &ApiVersionsRequest::default()).await?.api_keys;
        let find = |key: ApiKey| apis.iter().find(|api| api.api_key == key as i16);
        let Some(describe_quorum) = find(ApiKey::DescribeQuorum) else { return Ok(false) };
        let is_apache = find(ApiKey::Metadata).is_none();
        ensure!(
            !is_apache || describe_quorum.max_version >= DESCRIBE_QUORUM_OF_3_9,
            "the controller at {} is older than Kafka 3.9: upgrade the controllers and brokers first",
            self.address
        );
        if is_apache {
            // ApiVersions is answered before a login. Any other request shows whether one is missing.
            self.send_without_decoding(DESCRIBE_QUORUM_OF_3_9, &describe_quorum_request()).await?;
        }
        Ok(is_apache)
    }

    /// The cluster id, and the address of the active controller, if there is one.
    pub(crate) async fn describe_cluster(&mut self) -> Result<(String, Option<(String, u16)>)> {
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

/// Reads a properties file, and resolves its config providers.
pub(crate) fn read_properties(file: &Path) -> Result<BTreeMap<String, String>> {
    let text = read_small_file(file).map_err(anyhow::Error::from);
    let properties = text.and_then(|text| parse_properties(&text));
    let mut properties = properties.with_context(|| format!("cannot read {}", file.display()))?;
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    config_providers::resolve(&mut properties, &environment, &read_kubernetes_secrets::read_object)
        .map_err(anyhow::Error::msg)?;
    jaas_file::resolve(&mut properties, &environment).map_err(anyhow::Error::msg)?;
    Ok(properties)
}

/// The controllers that a broker's or a controller's properties name, if any.
pub(crate) fn bootstrap_controllers(
    properties: &BTreeMap<String, String>,
) -> Result<Vec<(String, u16)>> {
    let text = |key: &str| properties.get(key).map_or("", String::as_str);
    let voters = text("controller.quorum.voters");
    // Each is `id@host:port`.
    let voters = voters.split(',').filter_map(|voter| Some(voter.split_once('@')?.1));
    let voters = voters.collect::<Vec<_>>().join(",");
    let servers = match text("controller.quorum.bootstrap.servers") {
        "" => voters.as_str(),
        servers => servers,
    };
    parse_servers(servers).map_err(anyhow::Error::msg)
}
