//! The one interpreter of the argument that names a cluster or its files: `HOST:PORT,...|FILE|DIR`.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use super::list_entries::{LIST_HINT, is_like_entry};
use super::load_settings;
use crate::admin::inspect::{MetadataSource, directory_settings};
use crate::client::bootstrap_controllers::{BootstrapControllers, NoControllersInFile};
use crate::client::cluster_address::ClusterAddress;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::settings::{Settings, parse_properties};

/// How much of a file shows whether it is the properties file of a node.
const START_BYTES: u64 = 1024 * 1024;
/// Every properties file of a node has a key that begins with one of these.
const NODE_KEYS: [&str; 7] = [
    "process.roles",
    "node.id",
    "listeners",
    "controller.",
    "log.dir",
    "metadata.log.dir",
    "yakt.",
];

/// What a user has named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// Nothing: the node that the environment variables configure, or a node with default settings on this machine.
    LocalNode,
    /// Controller listeners or HTTP listeners.
    Addresses(String),
    /// The file of a controller or a broker.
    PropertiesFile(PathBuf),
    /// The metadata directory of YAKt or of Kafka.
    Directory(PathBuf),
    /// A `.log` or a `.checkpoint` file of Kafka.
    LogFile(PathBuf),
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocalNode => f.write_str("this machine's node"),
            Self::Addresses(text) => f.write_str(text),
            Self::PropertiesFile(path) | Self::Directory(path) | Self::LogFile(path) => {
                path.display().fmt(f)
            }
        }
    }
}

impl Location {
    pub(super) fn parse(text: &str) -> Self {
        let path = Path::new(text);
        if text.contains(':') && !path.exists() {
            Self::Addresses(text.to_owned())
        } else {
            Self::of_path(path)
        }
    }

    pub(super) fn of_path(path: &Path) -> Self {
        if path.is_dir() {
            Self::Directory(path.to_owned())
        } else if path.extension().is_some_and(|it| it == "log" || it == "checkpoint") {
            Self::LogFile(path.to_owned())
        } else {
            Self::PropertiesFile(path.to_owned())
        }
    }

    /// Whether it names stored records, and no cluster.
    pub(super) fn is_stored_log(&self) -> bool {
        matches!(self, Self::Directory(_) | Self::LogFile(_))
    }

    /// The settings of the controller that it names, as `yakt run` would read them. `None`: it names none, as the file of a
    /// broker.
    pub(super) fn node_settings(&self) -> Result<Option<Settings>> {
        match self {
            Self::LocalNode => load_settings(None, &[]).map(Some),
            Self::PropertiesFile(file) => {
                check_properties_file(file)?;
                Ok(load_settings(Some(file), &[]).ok())
            }
            Self::Addresses(_) | Self::Directory(_) | Self::LogFile(_) => Ok(None),
        }
    }

    /// The settings of the stopped controller that it names, if that has a log on this machine.
    pub(super) fn stopped_node(&self) -> Result<Option<Settings>> {
        let settings = match self {
            Self::Directory(path) => directory_settings(path).ok(),
            _ => self.node_settings()?,
        };
        Ok(settings.filter(MetadataSource::is_stopped))
    }

    /// The listeners of the running cluster that it names. `command_config`: the file of `--command-config`.
    pub(super) async fn listeners(&self, command_config: Option<&Path>) -> Result<ClusterAddress> {
        let of_node = |settings| BootstrapControllers::find(None, None, command_config, &settings);
        let controllers = match self {
            Self::Addresses(text) => {
                return ClusterAddress::detect_protocol(text, command_config).await;
            }
            Self::LocalNode => of_node(load_settings(None, &[])?),
            Self::PropertiesFile(file)
                if is_like_entry(&file.to_string_lossy()) && !file.exists() =>
            {
                bail!(
                    "cannot read {}: it is neither a file nor HOST:PORT. {LIST_HINT}",
                    file.display()
                )
            }
            // The file comes before the environment, which may configure a node of another cluster.
            Self::PropertiesFile(file) => {
                match BootstrapControllers::find(
                    None,
                    Some(file),
                    command_config,
                    &Settings::default(),
                ) {
                    Err(error) if error.is::<NoControllersInFile>() => {
                        of_node(self.node_settings().ok().flatten().ok_or(error)?)
                    }
                    controllers => controllers,
                }
            }
            Self::Directory(path) | Self::LogFile(path) => bail!(
                "{} holds a stored log, and this command needs running controllers: name them by HOST:PORT, or by a \
                 properties file",
                path.display()
            ),
        };
        controllers.map(ClusterAddress::Controllers)
    }

    /// Opens what is stored on this machine. `None`: it names a running cluster.
    pub(super) async fn open_stored_log(&self) -> Result<Option<MetadataSource>> {
        match self {
            Self::LogFile(path) => MetadataSource::open_file(path).map(Some),
            Self::Directory(path) => MetadataSource::open_directory(path).await.map(Some),
            _ => match self.stopped_node()? {
                Some(settings) => MetadataSource::open_stopped_node(&settings).await.map(Some),
                None => Ok(None),
            },
        }
    }

    /// Opens the state, wherever it is. With `needs_log`, running controllers also send their log.
    pub(super) async fn open(
        &self,
        command_config: Option<&Path>,
        needs_log: bool,
    ) -> Result<MetadataSource> {
        if let Some(source) = self.open_stored_log().await? {
            return Ok(source);
        }
        match self.listeners(command_config).await? {
            ClusterAddress::Http(client) if !needs_log => MetadataSource::from_http(&client).await,
            listeners => {
                let controllers = listeners.into_controllers(command_config).await?;
                MetadataSource::from_controllers(&controllers, needs_log).await
            }
        }
    }
}

/// Refuses a file that describes no node. Any text is a valid properties file, and would stand for a node with
/// default settings.
fn check_properties_file(path: &Path) -> Result<()> {
    let mut start = Vec::new();
    let read_result =
        File::open(path).and_then(|file| file.take(START_BYTES).read_to_end(&mut start));
    read_result.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        !start.starts_with(b"{\""),
        "{0} is JSON. The output of yakt dump has no secrets, and cannot be read as a state: compare it with \
         `yakt dump | diff {0} -`, or save states with yakt backup",
        quote_shell_argument(path.display())
    );
    let properties =
        parse_properties(&start).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        properties.keys().any(|key| NODE_KEYS.iter().any(|prefix| key.starts_with(prefix))),
        "{} is not a .log or .checkpoint file, and not the properties file of a controller or a broker",
        path.display()
    );
    Ok(())
}
