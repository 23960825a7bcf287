//! Where `yakt tail` and `yakt diff --since` read the history of a cluster.

use std::path::Path;

use anyhow::Result;
use clap::{ArgAction, Args};

use super::location::Location;
use super::print_to_stderr;
use crate::admin::inspect::MetadataSource;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::cluster_address::ClusterAddress;
use crate::client::http_client::{HttpClient, WITHHELD_LOGIN_TEXT};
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
    pub(super) async fn open(
        location: &Location,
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

    async fn find(location: &Location, command_config: Option<&Path>) -> Result<Self> {
        if let Location::Directory(path) = location
            && let Some(client) = operator_client(path)
        {
            return Ok(Self::Http(Box::new(client)));
        }
        if let Some(source) = location.open_stored_log().await? {
            return Ok(Self::Log(source));
        }
        let node = location.node_settings()?;
        if let Some(settings) = &node
            && let Some(client) = node_http_client(settings, command_config).await
        {
            return Ok(Self::Http(Box::new(client)));
        }
        let controllers = match location.listeners(command_config).await? {
            ClusterAddress::Http(client) => return Ok(Self::Http(Box::new(client))),
            ClusterAddress::Controllers(controllers) => controllers,
        };
        if controllers.are_apache().await? {
            return Ok(Self::Apache(controllers));
        }
        let cause = match find_http_client(&controllers, node.as_ref(), command_config).await {
            Ok(client) => return Ok(Self::Http(Box::new(client))),
            Err(cause) => cause,
        };
        let source = MetadataSource::from_controllers(&controllers, true).await?;
        print_warning(&format!(
            "HTTP is not available ({cause:#}). The controller listener provides only the changes from the last snapshot \
             to the present, without their authors"
        ));
        Ok(Self::Log(source))
    }
}

/// The HTTP listener of one of these controllers. Without `command_config` and a `node`, the file of a broker has the login.
pub(super) async fn find_http_client(
    controllers: &BootstrapControllers,
    node: Option<&Settings>,
    command_config: Option<&Path>,
) -> Result<HttpClient> {
    let file_of_broker = controllers.file.as_deref().filter(|_| node.is_none());
    let settings = node.cloned().unwrap_or_default();
    controllers.find_http_client(command_config.or(file_of_broker), &settings).await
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
