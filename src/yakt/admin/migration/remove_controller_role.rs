//! `yakt broker-only`: makes a broker of a stopped combined server (`process.roles=broker,controller`), once YAKt has
//! taken over the quorum.
//!
//! The server's copy of the metadata log names it as a voter. A broker that finds that would elect itself, and never
//! register. So the copy is replaced by a snapshot at its end, with YAKt's nodes as the voters, and `quorum-state` keeps
//! the epoch. The broker therefore still refuses controllers that know less than it does. No other file changes.
//!
//! The old files stay in a folder inside the new one, and can be put back until the broker has fetched from YAKt. A new
//! folder is complete before it takes the place of the old one, by two renames. Kafka does not start between these, and
//! the next call finishes them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::admin::log_files::kafka_metadata_dir::KafkaMetadataDir;
use crate::admin::log_files::kafka_quorum_state;
use crate::admin::replica_dirs::replicas_on_disk::BrokerLogDirs;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::leader_search::ELECTION_WAIT;
use crate::client::log_fetcher::{FetchedNext, LeaderConnection, fetch_log};
use crate::client::properties_file;
use crate::client::quorum_description;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotHeader;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use yakt_core::base::files::{rename_durably, write_durably};
use yakt_core::base::ids::Voter;
use yakt_core::image::Image;
use yakt_core::settings::Settings;

/// Folder of the old files, in the new folder of the log.
const OLD: &str = "combined-server";
/// The new folder until it takes its place. Kafka refuses to start beside a folder of this name.
const NEW: &str = "broker-only.unfinished";

/// What would change in the metadata directory of a combined server.
pub(crate) struct RoleRemovalPlan {
    /// The stopped server, with locks that keep it from starting.
    pub server: BrokerLogDirs,
    /// The folder of its metadata log.
    pub folder: PathBuf,
    /// The metadata log itself.
    pub copy: KafkaMetadataDir,
    /// The controllers that it will know.
    pub controllers: Vec<Voter>,
    image: Image,
}

impl RoleRemovalPlan {
    /// Reads the server's metadata directory, and compares it with the log of the running controllers. `file`: the
    /// configuration with which the broker will start. Changes nothing.
    pub(crate) async fn plan(file: &Path) -> Result<Self> {
        let (server, folder) = open_stopped_server(file)?;
        let id = server.owner.node_id;
        let path = folder.display();
        ensure!(!folder.join(OLD).exists(), "{path} already belongs to a broker");
        let copy = KafkaMetadataDir::read(&server.metadata_dir)?;
        let image = copy.image()?;
        ensure!(
            image.open_transaction().is_none(),
            "{path} ends within a metadata transaction: start the combined server again, and stop it"
        );
        let bootstrap = BootstrapControllers::find(None, Some(file), None, &Settings::default())?;
        let quorum =
            quorum_description::fetch_quorum_description(&bootstrap.security, &bootstrap.servers)
                .await;
        let quorum = quorum.context("no controller leads; start YAKt first")?;
        ensure!(
            quorum.voters.iter().all(|voter| voter.id != id),
            "node {} is a voter of the running controllers: migrate them with yakt take-over first",
            id.0
        );
        let mut leader = LeaderConnection::find(&bootstrap, ELECTION_WAIT).await?;
        let cluster_id = leader.cluster_id().await?;
        ensure!(
            cluster_id == server.owner.cluster_id,
            "the controllers have cluster {cluster_id}, and {path} belongs to cluster {}",
            server.owner.cluster_id
        );
        let fetch_outcome =
            fetch_log(&mut leader.connection, leader.epoch, copy.end).await?.outcome;
        ensure!(
            !matches!(fetch_outcome, FetchedNext::Diverging),
            "{path} has records that the controllers lack: it ends at offset {}, epoch {}. Repeat yakt take-over with \
             --from {}",
            copy.end.end_offset,
            copy.end.epoch,
            server.metadata_dir.display()
        );
        Ok(Self { server, folder, copy, controllers: quorum.voters, image })
    }

    /// Exchanges the files. Returns the folder of the old ones.
    pub(crate) fn execute(&self) -> Result<PathBuf> {
        let new_folder = self.server.metadata_dir.join(NEW);
        fs::create_dir(&new_folder)
            .with_context(|| format!("cannot create {}", new_folder.display()))?;
        let level = self.image.features().metadata_version();
        let level = level.context("its log has no metadata.version")?;
        let voters = self.controllers.clone();
        let header = SnapshotHeader { kraft_version: 1, voters, ..SnapshotHeader::of(&self.image) };
        let end = self.copy.end;
        snapshot_file::write(
            &new_folder.join(end.file_name()),
            end,
            &header,
            level,
            self.image.snapshot_records(),
        )?;
        let state = kafka_quorum_state::text(self.copy.quorum_state.epoch.max(end.epoch));
        write_durably(&new_folder.join(kafka_quorum_state::FILE), state.as_bytes())?;
        rename_durably(&self.folder, &new_folder.join(OLD))?;
        rename_durably(&new_folder, &self.folder)?;
        Ok(self.folder.join(OLD))
    }
}

/// Puts the old files back, so that the combined server can start again. Fails if the broker has fetched from the new
/// controllers: then the old ones would lack records that it knows. Returns the folder of the metadata log.
pub(crate) fn restore_controller_role(file: &Path) -> Result<PathBuf> {
    let (server, folder) = open_stopped_server(file)?;
    let path = folder.display();
    ensure!(folder.join(OLD).exists(), "{path} has no files of a combined server");
    for entry in fs::read_dir(&folder).with_context(|| format!("cannot list {path}"))? {
        let entry = entry.with_context(|| format!("cannot list {path}"))?;
        let is_segment = entry.path().extension().is_some_and(|kind| kind == "log");
        ensure!(
            !is_segment || entry.metadata()?.len() == 0,
            "the broker has connected to the new controllers, so the old ones are out of date. To migrate back to Kafka's \
             controllers, use yakt hand-back"
        );
    }
    let new_folder = server.metadata_dir.join(NEW);
    rename_durably(&folder, &new_folder)?;
    rename_durably(&new_folder.join(OLD), &folder)?;
    fs::remove_dir_all(&new_folder)
        .with_context(|| format!("cannot remove {}", new_folder.display()))?;
    Ok(folder)
}

/// The server that this configuration describes, and the folder of its metadata log. It must not run.
fn open_stopped_server(file: &Path) -> Result<(BrokerLogDirs, PathBuf)> {
    let properties: BTreeMap<String, String> = properties_file::read_properties(file)?;
    let path = file.display();
    let get = |key: &str| properties.get(key).map_or("", |value| value.trim());
    ensure!(
        get("process.roles") == "broker",
        "{path}: process.roles={}: it must be broker; yakt split writes such a file",
        get("process.roles")
    );
    let server = BrokerLogDirs::read(&properties)?;
    let id = server.owner.node_id.0;
    ensure!(
        get("node.id") == id.to_string(),
        "{path}: node.id={}: it must be {id}, as in {}",
        get("node.id"),
        server.metadata_dir.display()
    );
    let folder = server.metadata_dir.join(LOG_DIRECTORY);
    let new_folder = server.metadata_dir.join(NEW);
    // An earlier call was interrupted.
    match (folder.exists(), new_folder.join(OLD).exists()) {
        (false, true) => rename_durably(&new_folder, &folder)?,
        (true, false) if new_folder.exists() => {
            fs::remove_dir_all(&new_folder)
                .with_context(|| format!("cannot remove {}", new_folder.display()))?;
        }
        (true, true) => bail!("{} and {} both hold a log", folder.display(), new_folder.display()),
        _ => {}
    }
    Ok((server, folder))
}
