//! Where `yakt tail` and `yakt diff --since` read the history of a cluster.

use std::path::Path;

use anyhow::Result;
use clap::{ArgAction, Args};

use super::{load_settings, print_to_stderr};
use crate::admin::inspect::MetadataSource;
use crate::client::cluster_address::ClusterAddress;
use crate::client::http_client::{HttpClient, WITHHELD_LOGIN_TEXT};
use crate::client::kafka_client::BootstrapControllers;
use crate::format::directory_locks::lock_owner;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::settings::Settings;

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct ConsistencyArgs {
    /// false: read the history of a running controller even if no leader confirms that it is complete.
    #[arg(long, value_name = "true|false", default_value_t = true, action = ArgAction::Set, hide_possible_values = true)]
    consistent: bool,
}

pub(super) enum HistorySource {
    /// A running node. Only HTTP tells who made a change.
    Http(Box<HttpClient>),
    /// Files, or a copy of the log of running controllers.
    Log(MetadataSource),
    /// Apache's controllers, whose log can be copied and followed.
    Apache(BootstrapControllers),
}

impl HistorySource {
    /// Opens addresses, a properties file, a directory or one of Kafka's files; `None`: this machine's node.
    pub(super) async fn open(
        location: Option<&str>,
        command_config: Option<&Path>,
        ConsistencyArgs { consistent }: ConsistencyArgs,
    ) -> Result<Self> {
        let client = match Box::pin(Self::find(location, command_config)).await? {
            Self::Http(client) => client,
            source => return Ok(source),
        };
        if client.withholds_login() {
            print_warning(&format!("{client} is asked as User:ANONYMOUS: {WITHHELD_LOGIN_TEXT}"));
        }
        Ok(Self::Http(Box::new(client.with_consistency(consistent))))
    }

    async fn find(location: Option<&str>, command_config: Option<&Path>) -> Result<Self> {
        let defaults = Settings::default();
        if let Some(client) = location.and_then(|path| operator_client(Path::new(path))) {
            return Ok(Self::Http(Box::new(client)));
        }
        match location {
            Some(location) if !ClusterAddress::is_path(location) => {
                match ClusterAddress::detect_protocol(location, command_config).await? {
                    ClusterAddress::Http(client) => Ok(Self::Http(Box::new(client))),
                    ClusterAddress::Controllers(controllers) => {
                        Self::from_controllers(controllers, command_config, &defaults).await
                    }
                }
            }
            Some(location) if MetadataSource::is_log_path(Path::new(location)) => Ok(Self::Log(
                MetadataSource::open(Some(location), command_config, &defaults).await?,
            )),
            Some(location) => {
                let file = Path::new(location);
                MetadataSource::check_properties_file(file)?;
                match load_settings(Some(file), &[]) {
                    Ok(settings) => Self::from_node(&settings, command_config).await,
                    // A broker's properties name controllers, but do not describe one.
                    Err(_) => {
                        let controllers = BootstrapControllers::find(
                            None,
                            Some(file),
                            command_config,
                            &defaults,
                        )?;
                        Self::from_controllers(
                            controllers,
                            command_config.or(Some(file)),
                            &defaults,
                        )
                        .await
                    }
                }
            }
            None => Self::from_node(&load_settings(None, &[])?, command_config).await,
        }
    }

    async fn from_node(settings: &Settings, command_config: Option<&Path>) -> Result<Self> {
        if MetadataSource::is_stopped(settings) {
            return Ok(Self::Log(MetadataSource::open(None, command_config, settings).await?));
        }
        if let Some(client) = node_http_client(settings, command_config).await {
            return Ok(Self::Http(Box::new(client)));
        }
        Self::from_controllers(
            BootstrapControllers::find(None, None, command_config, settings)?,
            command_config,
            settings,
        )
        .await
    }

    async fn from_controllers(
        controllers: BootstrapControllers,
        command_config: Option<&Path>,
        settings: &Settings,
    ) -> Result<Self> {
        if controllers.are_apache().await? {
            return Ok(Self::Apache(controllers));
        }
        let cause = match controllers.find_http_client(command_config, settings).await {
            Ok(client) => return Ok(Self::Http(Box::new(client))),
            Err(cause) => cause,
        };
        let source = MetadataSource::from_controllers(controllers).await?;
        print_warning(&format!(
            "HTTP is not available ({cause:#}). The controller listener provides only the changes from the last snapshot \
             to the present, without their authors"
        ));
        Ok(Self::Log(source))
    }
}

/// The HTTP listener of the node with these settings, if it admits this command. The user in `command_config` comes before
/// the operator's token, and the token before the node's own login.
pub(super) async fn node_http_client(
    settings: &Settings,
    command_config: Option<&Path>,
) -> Option<HttpClient> {
    let user_client = || HttpClient::at(None, command_config, settings).ok();
    let operator =
        operator_client(&settings.metadata_log_dir).map(|it| it.with_user(user_client()));
    let user = user_client();
    let is_withheld = user.as_ref().is_some_and(HttpClient::withholds_login);
    if command_config.is_some() && is_withheld && operator.is_some() {
        print_warning(&format!(
            "the node is asked with the operator's token: {WITHHELD_LOGIN_TEXT}"
        ));
    }
    let is_user_first = command_config.is_some() && !is_withheld;
    let clients = if is_user_first { [user, operator] } else { [operator, user] };
    for client in clients.into_iter().flatten() {
        if client.is_admitted().await {
            return Some(client);
        }
    }
    None
}

/// A client with the token in this directory, if a process of this machine uses it. A copy of a directory has the token
/// of another machine, which must not be sent to a program on this one.
fn operator_client(directory: &Path) -> Option<HttpClient> {
    lock_owner(directory).and_then(|_| HttpClient::as_operator(directory).ok())
}

/// Prints a warning of one line.
pub(super) fn print_warning(text: &str) {
    print_to_stderr(&format!("yakt: {}", escape_line(text)));
}
