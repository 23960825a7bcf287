//! The controllers that a command was given, and what it has learned of them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeClusterRequest;

use super::error_code::check_error_code;
use super::kafka_client::{HostAndPort, KafkaClient};
use super::leader_search::{LeaderAnswer, find_leader};
use super::properties_file::{client_security, read_properties};
use crate::security::ConnectionSecurity;
use yakt_core::api::describe_cluster::CONTROLLERS;
use yakt_core::base::locks::lock;
use yakt_core::image::Image;
use yakt_core::settings::listeners::parse_servers;
use yakt_core::settings::{Settings, listener_security};

/// The controllers of a cluster, and how to connect to them. Clones share what they learn.
#[derive(Clone, Debug)]
pub(crate) struct BootstrapControllers {
    /// Their addresses.
    pub servers: Vec<HostAndPort>,
    /// TLS and SASL for the connections.
    pub security: ConnectionSecurity,
    /// The properties file that has named them. It stands in for those of all brokers, if the
    /// controllers turn out to be Apache's.
    pub file: Option<PathBuf>,
    /// The address that has ended the last search. The next one begins there.
    last_server: Arc<Mutex<Option<HostAndPort>>>,
    /// The state that was last read from Apache's controllers. A command that waits fetches only what is new.
    pub last_state: Arc<Mutex<Option<Image>>>,
}

/// A properties file has neither voters nor bootstrap servers.
#[derive(Debug, thiserror::Error)]
#[error("{} names no controllers", .0.display())]
pub(crate) struct NoControllersInFile(PathBuf);

impl BootstrapControllers {
    pub(crate) fn new(servers: Vec<HostAndPort>, security: ConnectionSecurity) -> Self {
        let (last_server, last_state) = Default::default();
        Self { servers, security, file: None, last_server, last_state }
    }

    /// The controllers at these addresses, or those that this properties file names; without either, the node
    /// of these settings. `command_config`: a file as Kafka's tools take it for `--command-config`.
    pub(crate) fn find(
        addresses: Option<Vec<HostAndPort>>,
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
                (_, Some(file)) => return Err(NoControllersInFile(file.to_owned()).into()),
                (_, None) => vec![local_address(settings)],
            },
        };
        let (listener, keys) = match command_config {
            Some(command_config) => client_security(&read_properties(command_config)?)?,
            None => listener_security::of_broker(&properties).map_err(anyhow::Error::msg)?,
        };
        let controllers = Self::new(servers, ConnectionSecurity::to_dial(listener, &keys)?);
        Ok(Self { file: file.map(Path::to_owned), ..controllers })
    }

    /// Works like [`find_leader`] for these controllers.
    pub(crate) async fn find_leader<T>(
        &self,
        election_wait: Duration,
        ask: impl AsyncFn(&mut KafkaClient) -> Result<LeaderAnswer<T>>,
    ) -> Result<(KafkaClient, T)> {
        let last_server = lock(&self.last_server).clone();
        let servers = last_server.into_iter().chain(self.servers.iter().cloned()).collect();
        let (client, answer) = find_leader(&self.security, servers, election_wait, ask).await?;
        *lock(&self.last_server) = Some(client.server.clone());
        Ok((client, answer))
    }

    /// The result of the first controller at which `send` succeeds.
    pub(crate) async fn send_to_any_controller<T>(
        &self,
        send: impl AsyncFn(&mut KafkaClient) -> Result<T>,
    ) -> Result<T> {
        let ask = async |client: &mut KafkaClient| send(client).await.map(LeaderAnswer::Final);
        Ok(self.find_leader(Duration::ZERO, ask).await?.1)
    }

    /// A connection to a controller that answers.
    pub(crate) async fn connect_to_any(&self) -> Result<KafkaClient> {
        let ask = async |_: &mut KafkaClient| Ok(LeaderAnswer::Final(()));
        Ok(self.find_leader(Duration::ZERO, ask).await?.0)
    }

    /// Whether the first controller that answers is one of Apache's.
    pub(crate) async fn are_apache(&self) -> Result<bool> {
        self.send_to_any_controller(KafkaClient::is_apache_controller).await
    }

    /// The cluster id. `None`: Apache's controller refuses it to a user without Alter on the cluster, or has a
    /// `metadata.version` below 3.7.
    pub(crate) async fn cluster_id_if_allowed(&self) -> Result<Option<String>> {
        use ResponseError::{ClusterAuthorizationFailed, UnsupportedVersion};
        self.send_to_any_controller(async |client| {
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
}

/// The address of this node on its own machine.
pub(crate) fn local_address(settings: &Settings) -> HostAndPort {
    let endpoint = settings.controller_endpoint();
    let host = if endpoint.is_wildcard() { "localhost" } else { &endpoint.host };
    (host.to_owned(), endpoint.port)
}

/// The controllers that a broker's or a controller's properties name, if any.
pub(crate) fn bootstrap_controllers(
    properties: &BTreeMap<String, String>,
) -> Result<Vec<HostAndPort>> {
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
