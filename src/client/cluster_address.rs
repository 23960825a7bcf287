//! Finds the listener that a command needs from any address of a node: a controller listener from an HTTP listener, and
//! the other way round.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::select_ok;
use hyper::Method;
use kafka_protocol::messages::{ApiVersionsRequest, DescribeClusterRequest};
use serde_json::Value;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::http_client::{HttpClient, HttpStatusError};
use super::kafka_client::{BootstrapControllers, KafkaClient};
use crate::ids::HTTP_LISTENERS_TAG;
use crate::input_grammar::{AddressScheme, TypedAddress, parse_addresses};
use crate::settings::Settings;
use crate::settings::listeners::{HttpListener, parse_http};

/// After this time, an address counts as what its form says.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The kind of listener behind the addresses that a user has typed.
pub enum ClusterAddress {
    /// Controller listeners.
    Controllers(BootstrapControllers),
    /// An HTTP listener.
    Http(HttpClient),
}

impl ClusterAddress {
    /// Whether this argument is the name of a file or a directory.
    pub fn is_path(text: &str) -> bool {
        Path::new(text).exists() || !text.contains(':')
    }

    /// Connects to find out which protocol these addresses speak. If none responds, their form decides, and the command
    /// reports the error. `login`: the file of `--command-config`.
    pub async fn identify(text: &str, login: Option<&Path>) -> Result<Self> {
        let addresses = parse_addresses(text).map_err(anyhow::Error::msg)?;
        let probes = addresses.iter().map(|it| probe(it, login).boxed_local());
        let found = timeout(PROBE_TIMEOUT, select_ok(probes)).await.ok().and_then(Result::ok);
        let as_typed = || addresses.iter().find_map(|it| http_listener(it, it.scheme));
        Ok(match found.map_or_else(as_typed, |(listener, _)| listener) {
            Some(listener) => Self::Http(http_client(&listener, login)?),
            None => Self::Controllers(controllers(&addresses, login)?),
        })
    }

    /// The controller listeners. An HTTP listener names those of the voters.
    pub async fn into_controllers(self, login: Option<&Path>) -> Result<BootstrapControllers> {
        let web = match self {
            Self::Controllers(controllers) => return Ok(controllers),
            Self::Http(web) => web,
        };
        let quorum = web.json(Method::GET, "/v1/quorum").await?;
        let server = |voter: &Value| {
            let endpoint = &voter["endpoint"];
            Some((
                endpoint["host"].as_str()?.to_owned(),
                endpoint["port"].as_u64()?.try_into().ok()?,
            ))
        };
        let servers: Vec<_> =
            quorum["voters"].as_array().into_iter().flatten().filter_map(server).collect();
        ensure!(!servers.is_empty(), "{web} knows no voters: name a controller listener");
        let found = BootstrapControllers::find(Some(servers), None, login, &Settings::default())?;
        // Advertised addresses such as localhost can lead to another cluster from this machine.
        let (cluster_id, _) = found.ask_any(async |mut client| client.cluster().await).await.with_context(|| {
            format!("this command needs a controller listener, and those that {web} names do not respond")
        })?;
        check_cluster_id(&web, &cluster_id).await?;
        Ok(found)
    }
}

impl BootstrapControllers {
    /// A client for the HTTP listener of one of these controllers. `here` has the login if `login` is `None`.
    pub async fn find_http(&self, login: Option<&Path>, here: &Settings) -> Result<HttpClient> {
        let mut causes = Vec::new();
        for server in &self.servers {
            match self.http_of(server, login, here).await {
                Ok(web) => return Ok(web),
                Err(error) => causes.push(format!("{error:#}")),
            }
        }
        Err(anyhow!("{}", causes.join("; ")))
    }

    async fn http_of(
        &self,
        server: &(String, u16),
        login: Option<&Path>,
        here: &Settings,
    ) -> Result<HttpClient> {
        let mut client = KafkaClient::connect(&self.security, server).await?;
        let mut request = DescribeClusterRequest::default();
        request.unknown_tagged_fields.insert(HTTP_LISTENERS_TAG, Bytes::new());
        let response = client.send(0, &request).await?;
        let listed =
            response.unknown_tagged_fields.get(&HTTP_LISTENERS_TAG).cloned().unwrap_or_default();
        let listeners =
            parse_http(&String::from_utf8_lossy(&listed)).map_err(anyhow::Error::msg)?;
        // Only the addresses of this machine can be bound.
        let is_local = UdpSocket::bind((&*server.0, 0)).await.is_ok();
        let mut cause = anyhow!("{} names no HTTP listener", client.address);
        for mut listener in listeners.into_iter().filter(|it| it.port != 0) {
            if listener.is_loopback() && !is_local {
                cause = anyhow!(
                    "{} serves HTTP only on its own machine, at {listener}",
                    client.address
                );
                continue;
            }
            if ["", "0.0.0.0", "::"].contains(&&*listener.host) {
                listener.host.clone_from(&server.0);
            }
            let checked = async {
                let web = HttpClient::at(Some(&listener.to_string()), login, here)?;
                check_cluster_id(&web, &response.cluster_id).await.map(|()| web)
            };
            match checked.await {
                Ok(web) => return Ok(web),
                Err(error) => cause = error,
            }
        }
        Err(cause)
    }
}

async fn check_cluster_id(web: &HttpClient, expected: &str) -> Result<()> {
    let cluster = web.json(Method::GET, "/v1/cluster").await?;
    let id = cluster["cluster_id"].as_str().unwrap_or_default();
    ensure!(
        id == expected,
        "{web} belongs to cluster {id}, but the controller listener to cluster {expected}"
    );
    Ok(())
}

/// The HTTP listener at this address; `None`: it is a controller listener. The protocol that the form names is tried
/// first, so that a correct address causes no warning in a node's log.
async fn probe(address: &TypedAddress, login: Option<&Path>) -> Result<Option<HttpListener>> {
    use AddressScheme::{Http, Https, Kafka, Unspecified};
    let schemes = match address.scheme {
        Kafka | Unspecified => &[Kafka, Https, Http][..],
        // TLS that was asked for is never left out.
        Https => &[Https],
        Http => &[Http, Kafka],
    };
    for scheme in schemes {
        let listener = http_listener(address, *scheme);
        let responded = async {
            match &listener {
                Some(listener) => {
                    match http_client(listener, login)?.without_login().get("/healthz").await {
                        Err(error) if !error.is::<HttpStatusError>() => Err(error),
                        _ => Ok(()),
                    }
                }
                None => {
                    let request = async |mut client: KafkaClient| {
                        client.send(0, &ApiVersionsRequest::default()).await
                    };
                    controllers(std::slice::from_ref(address), login)?
                        .ask_any(request)
                        .await
                        .map(drop)
                }
            }
        };
        if responded.await.is_ok() {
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

fn http_client(listener: &HttpListener, login: Option<&Path>) -> Result<HttpClient> {
    HttpClient::at(Some(&listener.to_string()), login, &Settings::default())
}

fn controllers(addresses: &[TypedAddress], login: Option<&Path>) -> Result<BootstrapControllers> {
    let servers = addresses.iter().map(|it| (it.host.clone(), it.port)).collect();
    BootstrapControllers::find(Some(servers), None, login, &Settings::default())
}
