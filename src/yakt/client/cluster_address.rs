//! Finds the listener that a command needs from any address of a node: a controller listener from an HTTP listener, and
//! the other way round.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use futures::future::select_ok;
use futures::{FutureExt, TryFutureExt};
use hyper::Method;
use kafka_protocol::messages::DescribeClusterRequest;
use serde_json::Value;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::bootstrap_controllers::BootstrapControllers;
use super::http_client::{HttpClient, HttpStatusError};
use super::kafka_client::KafkaClient;
use yakt_core::base::ids::HTTP_LISTENERS_TAG;
use yakt_core::base::text::input_grammar::{AddressScheme, TypedAddress, parse_addresses};
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::{HttpListener, parse_http};

/// After this time, an address counts as what its form says.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The kind of listener behind the addresses that a user has typed.
pub(crate) enum ClusterAddress {
    /// Controller listeners.
    Controllers(BootstrapControllers),
    /// An HTTP listener.
    Http(HttpClient),
}

impl ClusterAddress {
    /// Connects to find out which protocol these addresses speak. If none responds, their form decides, and the command
    /// reports the error. `command_config`: the file of `--command-config`.
    pub(crate) async fn detect_protocol(text: &str, command_config: Option<&Path>) -> Result<Self> {
        let mut addresses = parse_addresses(text).map_err(anyhow::Error::msg)?;
        let probes = addresses.iter().enumerate().map(|(index, address)| {
            probe_address(address, command_config).map_ok(move |it| (index, it)).boxed_local()
        });
        let probe_result = timeout(PROBE_TIMEOUT, select_ok(probes)).await;
        let probe_result = probe_result.ok().and_then(Result::ok).map(|(first, _)| first);
        // A node that hangs would delay every request.
        addresses.rotate_left(probe_result.as_ref().map_or(0, |(index, _)| *index));
        let listener_by_scheme =
            || addresses.iter().find_map(|address| http_listener(address, address.scheme));
        Ok(match probe_result.map_or_else(listener_by_scheme, |(_, listener)| listener) {
            Some(listener) => Self::Http(http_client(&listener, command_config)?),
            None => Self::Controllers(bootstrap_controllers(&addresses, command_config)?),
        })
    }

    /// The controller listeners. An HTTP listener names those of the voters.
    pub(crate) async fn into_controllers(
        self,
        command_config: Option<&Path>,
    ) -> Result<BootstrapControllers> {
        let http = match self {
            Self::Controllers(controllers) => return Ok(controllers),
            Self::Http(http) => http,
        };
        let quorum = http.request_json(Method::GET, "/v1/quorum").await?;
        let server = |voter: &Value| {
            let endpoint = &voter["endpoint"];
            Some((
                endpoint["host"].as_str()?.to_owned(),
                endpoint["port"].as_u64()?.try_into().ok()?,
            ))
        };
        let servers: Vec<_> =
            quorum["voters"].as_array().into_iter().flatten().filter_map(server).collect();
        ensure!(!servers.is_empty(), "{http} knows no voters: name a controller listener");
        let controllers =
            BootstrapControllers::find(Some(servers), None, command_config, &Settings::default())?;
        // Advertised addresses such as localhost can lead to another cluster from this machine.
        let (cluster_id, _) = controllers.send_to_any_controller(KafkaClient::describe_cluster).await.with_context(|| {
            format!("this command needs a controller listener, and those that {http} names do not respond")
        })?;
        check_cluster_id(&http, &cluster_id).await?;
        Ok(controllers)
    }
}

impl BootstrapControllers {
    /// A client for the HTTP listener of one of these controllers. `settings` has the login if `command_config` is `None`.
    pub(crate) async fn find_http_client(
        &self,
        command_config: Option<&Path>,
        settings: &Settings,
    ) -> Result<HttpClient> {
        self.send_to_any_controller(async |client| {
            Self::http_client_for_controller(client, command_config, settings).await
        })
        .await
    }

    async fn http_client_for_controller(
        client: &mut KafkaClient,
        command_config: Option<&Path>,
        settings: &Settings,
    ) -> Result<HttpClient> {
        let server = client.server.clone();
        let mut request = DescribeClusterRequest::default();
        request.unknown_tagged_fields.insert(HTTP_LISTENERS_TAG, Bytes::new());
        let response = client.send(0, &request).await?;
        let encoded_listeners =
            response.unknown_tagged_fields.get(&HTTP_LISTENERS_TAG).cloned().unwrap_or_default();
        let listeners =
            parse_http(&String::from_utf8_lossy(&encoded_listeners)).map_err(anyhow::Error::msg)?;
        // Only the addresses of this machine can be bound.
        let is_local = UdpSocket::bind((&*server.0, 0)).await.is_ok();
        let mut cause = anyhow!("{} names no HTTP listener", client.address);
        for mut listener in listeners.into_iter().filter(|listener| listener.port != 0) {
            if listener.is_loopback() && !is_local {
                cause = anyhow!(
                    "{} serves HTTP only on its own machine, at {listener}",
                    client.address
                );
                continue;
            }
            if listener.is_wildcard() {
                listener.host.clone_from(&server.0);
            }
            let attempt = async {
                let http = HttpClient::at(Some(&listener.to_string()), command_config, settings)?;
                check_cluster_id(&http, &response.cluster_id).await.map(|()| http)
            };
            match attempt.await {
                Ok(http) => return Ok(http),
                Err(error) => cause = error,
            }
        }
        Err(cause)
    }
}

pub(crate) async fn check_cluster_id(http: &HttpClient, expected: &str) -> Result<()> {
    let cluster = http.request_json(Method::GET, "/v1/cluster?consistent=false").await?;
    let id = cluster["cluster_id"].as_str().unwrap_or_default();
    ensure!(
        id == expected,
        "{http} belongs to cluster {id}, but the controller listener to cluster {expected}"
    );
    Ok(())
}

/// The HTTP listener at this address; `None`: it is a controller listener. The protocol that the form names is tried
/// first, so that a correct address causes no warning in a node's log.
async fn probe_address(
    address: &TypedAddress,
    command_config: Option<&Path>,
) -> Result<Option<HttpListener>> {
    use AddressScheme::{Http, Https, Kafka, Unspecified};
    let schemes = match address.scheme {
        Kafka | Unspecified => &[Kafka, Https, Http][..],
        // TLS that was asked for is never left out.
        Https => &[Https],
        Http => &[Http, Kafka],
    };
    for scheme in schemes {
        let listener = http_listener(address, *scheme);
        let attempt = async {
            match &listener {
                Some(listener) => {
                    match http_client(listener, command_config)?
                        .without_login()
                        .get("/healthz")
                        .await
                    {
                        Err(error) if !error.is::<HttpStatusError>() => Err(error),
                        _ => Ok(()),
                    }
                }
                None => {
                    let addresses = std::slice::from_ref(address);
                    bootstrap_controllers(addresses, command_config)?
                        .connect_to_any()
                        .await
                        .map(drop)
                }
            }
        };
        if attempt.await.is_ok() {
            return Ok(listener);
        }
    }
    Err(anyhow!("no listener responds"))
}

fn http_listener(address: &TypedAddress, scheme: AddressScheme) -> Option<HttpListener> {
    let is_tls = scheme == AddressScheme::Https;
    (is_tls || scheme == AddressScheme::Http).then(|| HttpListener {
        is_tls,
        host: address.host.clone(),
        port: address.port,
    })
}

fn http_client(listener: &HttpListener, command_config: Option<&Path>) -> Result<HttpClient> {
    HttpClient::at(Some(&listener.to_string()), command_config, &Settings::default())
}

fn bootstrap_controllers(
    addresses: &[TypedAddress],
    command_config: Option<&Path>,
) -> Result<BootstrapControllers> {
    let servers = addresses.iter().map(|address| (address.host.clone(), address.port)).collect();
    BootstrapControllers::find(Some(servers), None, command_config, &Settings::default())
}
