//! Arguments that select a cluster, and the login for it.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::thread;

use anyhow::ensure;
use clap::Args;

use super::block_on;
use super::location::Location;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::cluster_address::ClusterAddress;
use crate::client::http_client::HttpClient;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::base::text::input_grammar::parse_addresses;
use yakt_core::settings::Settings;

/// The default of `--command-config`.
const COMMAND_CONFIG_VARIABLE: &str = "YAKT_COMMAND_CONFIG";

/// The options that Kafka's tools have too.
#[derive(Clone, Debug, Args)]
pub(super) struct ConnectionArgs {
    /// Addresses of controllers, as for Kafka's tools.
    #[arg(long, value_name = "HOST:PORT,...", value_parser = check_addresses)]
    pub(super) bootstrap_controller: Option<String>,
    /// Client properties file with security settings, as for Kafka's tools; by default the file that YAKT_COMMAND_CONFIG
    /// names, or else the node's properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl ConnectionArgs {
    /// The file of `--command-config`, or of its variable. An empty variable counts as not set.
    pub(super) fn command_config(&self) -> Option<&Path> {
        static FROM_VARIABLE: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
            let value = std::env::var_os(COMMAND_CONFIG_VARIABLE);
            value.filter(|value| !value.is_empty()).map(PathBuf::from)
        });
        self.command_config.as_deref().or(FROM_VARIABLE.as_deref())
    }

    /// These options for a printed command, each after a space.
    pub(super) fn arguments_text(&self) -> String {
        argument_text(" --bootstrap-controller", self.bootstrap_controller.as_ref())
            + &argument_text(
                " --command-config",
                self.command_config.as_ref().map(|path| path.display()),
            )
    }

    /// The controllers at the given addresses, or else those that this node knows. By default it has the login.
    pub(super) fn controllers_of_node(
        &self,
        settings: &Settings,
    ) -> anyhow::Result<BootstrapControllers> {
        let addresses = self.bootstrap_controller.as_deref().map(parse_addresses).transpose();
        let servers = addresses
            .map_err(anyhow::Error::msg)?
            .map(|addresses| addresses.into_iter().map(|it| (it.host, it.port)).collect());
        BootstrapControllers::find(servers, None, self.command_config(), settings)
    }
}

fn argument_text(option: &str, value: Option<impl Display>) -> String {
    value.map(|value| format!("{option} {}", quote_shell_argument(value))).unwrap_or_default()
}

fn check_addresses(text: &str) -> Result<String, String> {
    if !matches!(Location::parse(text), Location::Addresses(_)) {
        return Err("it must be HOST:PORT, or several separated by commas".to_owned());
    }
    parse_addresses(text).map(|_| text.to_owned())
}

#[derive(Clone, Debug, Args)]
pub(super) struct ClusterArgs {
    /// Addresses of controllers or of their HTTP listeners, or the properties file of a controller or a broker; by
    /// default the node that the environment variables configure, or a node with default settings on this machine.
    #[arg(value_name = "HOST:PORT,...|FILE", conflicts_with = "bootstrap_controller")]
    at: Option<String>,
    /// The properties file.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["at", "bootstrap_controller"])]
    config: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl ClusterArgs {
    /// What the arguments name.
    pub(super) fn location(&self) -> Location {
        let text = self.at.as_ref().or(self.connection.bootstrap_controller.as_ref());
        let location = text.map(|text| Location::parse(text));
        location
            .or_else(|| self.config.as_deref().map(Location::of_path))
            .unwrap_or(Location::LocalNode)
    }

    /// Whether the cluster is named by the argument, and not by an option.
    pub(super) fn has_argument(&self) -> bool {
        self.at.is_some()
    }

    /// The listeners that the arguments name.
    pub(super) fn listeners(&self) -> anyhow::Result<ClusterAddress> {
        let location = self.location();
        block_on_new_thread(|| location.listeners(self.command_config()))
    }

    /// A client for the given address, if it is that of an HTTP listener.
    pub(super) fn http_client(&self) -> anyhow::Result<Option<HttpClient>> {
        if !self.has_addresses() {
            return Ok(None);
        }
        Ok(match self.listeners()? {
            ClusterAddress::Http(client) => Some(client),
            ClusterAddress::Controllers(_) => None,
        })
    }

    /// The controller listeners, from the given addresses or files.
    pub(super) fn bootstrap_controllers(&self) -> anyhow::Result<BootstrapControllers> {
        let listeners = self.listeners()?;
        block_on_new_thread(|| listeners.into_controllers(self.command_config()))
    }

    /// The file of `--command-config`.
    pub(super) fn command_config(&self) -> Option<&Path> {
        self.connection.command_config()
    }

    /// Takes the addresses or the file from an argument that clap has given to an optional one before it.
    pub(super) fn set_location(&mut self, location: String) -> anyhow::Result<()> {
        ensure!(self.location() == Location::LocalNode, "unexpected argument {location}");
        self.at = Some(location);
        Ok(())
    }

    /// These arguments for a printed command, each after a space.
    pub(super) fn arguments_text(&self) -> String {
        let file = self.config.as_ref().map(|path| path.display());
        argument_text("", self.at.as_ref())
            + &argument_text(" -c", file)
            + &self.connection.arguments_text()
    }

    /// The properties file, if one is named.
    pub(super) fn file(&self) -> Option<PathBuf> {
        match self.location() {
            Location::PropertiesFile(file) => Some(file),
            _ => None,
        }
    }

    pub(super) fn has_addresses(&self) -> bool {
        matches!(self.location(), Location::Addresses(_))
    }

    /// The options without the cluster's argument and file, for a printed command.
    pub(super) fn connection_text(&self) -> String {
        self.connection.arguments_text()
    }
}

/// Runs requests on a thread of their own, because the caller may be in a runtime.
fn block_on_new_thread<T: Send, F: Future<Output = anyhow::Result<T>>>(
    requests: impl FnOnce() -> F + Send,
) -> anyhow::Result<T> {
    let result = thread::scope(|scope| scope.spawn(|| block_on(requests())?).join());
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
