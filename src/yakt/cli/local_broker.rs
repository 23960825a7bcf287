//! Prepares the configuration of a stock broker on the same host, for a node that runs on the defaults.
//!
//! The file and the broker's data are in a folder of their own, so that no printed command formats or starts a
//! broker of the user's. An existing file is never changed.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use crate::format::meta_properties::MetaProperties;
use yakt_core::base::files::read_small_file;
use yakt_core::settings::{Settings, properties};

/// The folder, in the working directory.
pub(super) const FOLDER: &str = "yakt-broker";
/// The broker's listener.
pub(super) const ADDRESS: &str = "127.0.0.1:9092";

/// A broker configuration that exists.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LocalBroker {
    /// An absolute path, because Kafka's scripts are often run in another directory.
    pub(super) properties_path: PathBuf,
    /// Whether the file differs from the one that would be written now.
    pub(super) is_changed: bool,
    /// The broker's data directory, if it was formatted for another cluster.
    pub(super) foreign_data_dir: Option<PathBuf>,
}

/// Whether this node is a single controller in the default directory, which a broker can join without credentials.
pub(super) fn supports_local_broker(settings: &Settings) -> bool {
    let mut listeners = settings.listener_security.values();
    settings.metadata_log_dir == Settings::default().metadata_log_dir
        && settings.controller_quorum_voters.is_empty()
        && settings.controller_quorum_bootstrap_servers.is_empty()
        && listeners.all(|keys| keys.tls.is_none() && keys.sasl.is_none())
        && !settings.authorizer_is_set
}

/// Writes `broker.properties` into the folder, unless it exists.
pub(super) fn prepare_broker_config(
    folder: &Path,
    settings: &Settings,
    bootstrap_servers: &str,
) -> anyhow::Result<LocalBroker> {
    let folder = std::path::absolute(folder).context("cannot find the working directory")?;
    let file = folder.join("broker.properties");
    let data = folder.join("data");
    let text = broker_config_text(settings, bootstrap_servers, &data)?;
    let is_changed = fs::create_dir_all(&folder)
        .and_then(|()| write_if_absent(&file, &text))
        .with_context(|| format!("cannot create {}", file.display()))?;
    // Kafka's own commands report a file that cannot be read.
    let meta = MetaProperties::read(&data).ok().flatten();
    let is_foreign = meta.is_some_and(|meta| meta.cluster_id != settings.identity.cluster_id);
    Ok(LocalBroker {
        properties_path: file,
        is_changed,
        foreign_data_dir: is_foreign.then_some(data),
    })
}

/// Returns whether the file exists with other contents.
fn write_if_absent(path: &Path, text: &str) -> std::io::Result<bool> {
    match File::create_new(path) {
        Ok(mut file) => {
            let write_result = file.write_all(text.as_bytes());
            // The next start would keep an incomplete file.
            write_result.inspect_err(|_| fs::remove_file(path).unwrap_or_default()).map(|()| false)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Ok(read_small_file(path)? != text.as_bytes())
        }
        Err(error) => Err(error),
    }
}

fn broker_config_text(settings: &Settings, servers: &str, data: &Path) -> anyhow::Result<String> {
    let path = data.to_str().with_context(|| format!("{} is not valid UTF-8", data.display()))?;
    ensure!(!path.contains(','), "{path} has a comma, which separates directories in log.dirs");
    let node_id = if settings.node_id.0 == 1 { 2 } else { 1 };
    let listener = &settings.controller_endpoint().name;
    Ok(format!(
        "# An Apache Kafka broker on this host. YAKt writes this file only if it does not exist.\n\
         process.roles=broker\n\
         node.id={node_id}\n\
         controller.quorum.bootstrap.servers={servers}\n\
         controller.listener.names={listener}\n\
         listeners=PLAINTEXT://{ADDRESS}\n\
         log.dirs={}\n\
         \n\
         # Internal topics need three brokers by default.\n\
         offsets.topic.replication.factor=1\n\
         transaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\n\
         share.coordinator.state.topic.replication.factor=1\n\
         share.coordinator.state.topic.min.isr=1\n",
        properties::escape(path),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::{BrokerId, Uuid};
    use yakt_core::settings::NodeIdentity;

    fn test_settings(cluster_id: &str) -> Settings {
        Settings {
            identity: NodeIdentity { cluster_id: cluster_id.to_owned(), ..NodeIdentity::default() },
            ..Settings::default()
        }
    }

    #[test]
    fn directory_name_is_escaped_for_java() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("Zürich's \\ a=b");
        let broker = prepare_broker_config(&folder, &test_settings("a"), "[::1]:9093").unwrap();
        let keys =
            properties::parse_properties(&fs::read(broker.properties_path).unwrap()).unwrap();
        assert_eq!(Path::new(&keys["log.dirs"]), folder.join("data"));
        assert_eq!(keys["controller.quorum.bootstrap.servers"], "[::1]:9093");

        let error = prepare_broker_config(&root.path().join("a,b"), &test_settings("a"), "c:1")
            .unwrap_err();
        assert!(error.to_string().contains("has a comma"), "{error}");
        assert!(!root.path().join("a,b").exists());
    }

    #[test]
    fn existing_file_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let prepare = || prepare_broker_config(folder.path(), &test_settings("a"), "c:1").unwrap();
        let first_broker = prepare();
        assert!(!first_broker.is_changed);
        assert_eq!(prepare(), first_broker);
        fs::write(&first_broker.properties_path, "node.id=7").unwrap();
        assert!(prepare().is_changed);
        assert_eq!(fs::read_to_string(first_broker.properties_path).unwrap(), "node.id=7");
    }

    #[test]
    fn data_of_another_cluster_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        fs::create_dir(&data).unwrap();
        let meta = MetaProperties::new("a".to_owned(), BrokerId(1), Uuid::from_u128(1 << 70));
        meta.write(&data, 0).unwrap();
        let foreign_data = |id| {
            prepare_broker_config(folder.path(), &test_settings(id), "c:1")
                .unwrap()
                .foreign_data_dir
        };
        assert_eq!(foreign_data("a"), None);
        assert_eq!(foreign_data("b"), Some(data));
    }

    #[test]
    fn broker_id_differs_from_the_controllers() {
        let settings = Settings { node_id: BrokerId(1), ..Settings::default() };
        let text = broker_config_text(&settings, "c:1", Path::new("/data")).unwrap();
        assert!(text.contains("\nnode.id=2\n"), "{text}");
    }

    #[test]
    fn local_broker_config_is_offered_only_with_default_settings() {
        let default = Settings::default;
        assert!(supports_local_broker(&default()));
        for settings in [
            Settings { metadata_log_dir: "/var/lib/yakt".into(), ..default() },
            Settings { authorizer_is_set: true, ..default() },
            Settings { controller_quorum_bootstrap_servers: vec![("c".into(), 1)], ..default() },
        ] {
            assert!(!supports_local_broker(&settings));
        }
    }
}
