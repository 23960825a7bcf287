//! Where `yakt dump`, `diff` and `tail` read a state or a log from: Kafka's files, the directory of a stopped
//! controller, or running controllers.
//!
//! Reading changes nothing. Running controllers get the requests of a consumer, and their log is kept in a
//! temporary folder that only this user can read.

use std::fs::{self, DirBuilder, File};
use std::io::{BufReader, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use hyper::Method;

use super::observe::{ObserverDirectory, QuorumFollower};
use crate::admin::log_files::kafka_log::KafkaLog;
use crate::admin::migration::log_copy_writer::LogCopyWriter;
use crate::admin::migration::log_follower::LogFollower;
use crate::admin::recovery::stopped_node;
use crate::client::cluster_address::ClusterAddress;
use crate::client::http_client::HttpClient;
use crate::client::kafka_client;
use crate::client::kafka_client::BootstrapControllers;
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotId;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::directory_locks::{LockedDirectory, lock_owner};
use crate::format::meta_properties::MetaProperties;
use crate::quorum::{self, OfflineStore, Quorum};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use yakt_core::base::ids::{Offset, Stamp};
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::settings::{Settings, parse_properties};

/// How much of a log is read at once.
const READ_BYTES: usize = 1024 * 1024;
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

/// An opened state or log. Its contents are read on request.
pub(crate) struct MetadataSource(MetadataSourceKind);

enum MetadataSourceKind {
    /// A `.log` or a `.checkpoint` file.
    File(PathBuf),
    /// The metadata log of one of Apache's controllers.
    Folder(KafkaLog),
    /// The current state of a node, read over HTTP.
    Downloaded(Box<Image>),
    /// A copy of the log of running controllers.
    Copied { log: KafkaLog, _directory: TemporaryDirectory },
    /// The store of a stopped node.
    Store { store: Box<OfflineStore>, _lock: LockedDirectory },
}

impl MetadataSource {
    /// Opens one of Kafka's files, a directory, addresses of controllers or of the HTTP listener of a node,
    /// or a node's properties file. `None`: the node that `local_settings` describes. `command_config`: a
    /// file as Kafka's tools take it for `--command-config`.
    pub(crate) async fn open(
        location: Option<&str>,
        command_config: Option<&Path>,
        local_settings: &Settings,
    ) -> Result<Self> {
        let Some(location) = location else {
            return Self::open_node(command_config, local_settings).await;
        };
        let path = Path::new(location);
        if path.is_dir() {
            Self::open_directory(path).await
        } else if !ClusterAddress::is_path(location) {
            match ClusterAddress::detect_protocol(location, command_config).await? {
                ClusterAddress::Http(client) => Ok(Self(MetadataSourceKind::Downloaded(Box::new(
                    download_state(&client).await?,
                )))),
                ClusterAddress::Controllers(controllers) => {
                    Self::from_controllers(controllers).await
                }
            }
        } else if Self::is_log_path(path) {
            File::open(path).with_context(|| format!("cannot open {location}"))?;
            Ok(Self(MetadataSourceKind::File(path.to_owned())))
        } else {
            Self::check_properties_file(path)?;
            match Settings::from_given(kafka_client::read_properties(path)?) {
                Ok(settings) => Self::open_node(command_config, &settings).await,
                // A broker's properties name controllers, but do not describe one.
                Err(_) => {
                    Self::from_controllers(BootstrapControllers::find(
                        None,
                        Some(path),
                        command_config,
                        local_settings,
                    )?)
                    .await
                }
            }
        }
    }

    /// Works like `open`, but for reading the log, which an HTTP listener does not provide.
    pub(crate) async fn open_log(
        location: Option<&str>,
        command_config: Option<&Path>,
        local_settings: &Settings,
    ) -> Result<Self> {
        let Some(addresses) = location.filter(|text| !ClusterAddress::is_path(text)) else {
            return Self::open(location, command_config, local_settings).await;
        };
        Self::from_controllers(
            ClusterAddress::detect_protocol(addresses, command_config)
                .await?
                .into_controllers(command_config)
                .await?,
        )
        .await
    }

    /// Whether this is a directory, or has the name of one of Kafka's files.
    pub(crate) fn is_log_path(path: &Path) -> bool {
        path.is_dir()
            || path
                .extension()
                .is_some_and(|extension| extension == "log" || extension == "checkpoint")
    }

    /// Refuses a file that describes no node. Any text is a valid properties file, and would stand for a node with
    /// default settings.
    pub(crate) fn check_properties_file(path: &Path) -> Result<()> {
        let mut start = Vec::new();
        let read_result =
            File::open(path).and_then(|file| file.take(READ_BYTES as u64).read_to_end(&mut start));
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

    /// Whether the node of these settings has a log here and is stopped.
    pub(crate) fn is_stopped(settings: &Settings) -> bool {
        let directory = &settings.metadata_log_dir;
        Quorum::has_log(directory) && lock_owner(directory).is_none()
    }

    /// Passes the batches of a stopped node to `on_batch` without applying them, and returns the end of its newest
    /// snapshot. `None` if this location, as for [`Self::open`], is not a stopped node. Blocks.
    pub(crate) fn read_stopped_log(
        location: Option<&str>,
        local_settings: &Settings,
        on_batch: &mut dyn FnMut(Batch) -> Result<()>,
    ) -> Option<Result<Stamp>> {
        let settings = match location.map(|text| (text, Path::new(text))) {
            None => local_settings.clone(),
            Some((_, path)) if path.is_dir() => directory_settings(path).ok()?,
            Some((text, path)) if ClusterAddress::is_path(text) && !Self::is_log_path(path) => {
                Self::check_properties_file(path).ok()?;
                Settings::from_given(kafka_client::read_properties(path).ok()?).ok()?
            }
            Some(_) => return None,
        };
        Self::is_stopped(&settings).then(|| {
            let _lock = stopped_node::lock_directory(&settings)?;
            quorum::read_committed_batches(&settings, Arc::new(SystemClock::new()), on_batch)
        })
    }

    async fn open_directory(path: &Path) -> Result<Self> {
        let log_dir = path.join(LOG_DIRECTORY);
        if !Quorum::has_log(path) {
            let folder = if log_dir.is_dir() { &log_dir } else { path };
            return Ok(Self(MetadataSourceKind::Folder(KafkaLog::find(folder)?)));
        }
        let settings = directory_settings(path)?;
        if let Some(process) = lock_owner(path) {
            bail!(
                "process {process} uses {}: name the address of that node instead",
                path.display()
            );
        }
        Self::open_stopped_node(&settings).await
    }

    /// Reads the node's own directory, or asks the node over the network if it runs or has no log here.
    async fn open_node(command_config: Option<&Path>, settings: &Settings) -> Result<Self> {
        if Self::is_stopped(settings) {
            return Self::open_stopped_node(settings).await;
        }
        Self::from_controllers(BootstrapControllers::find(None, None, command_config, settings)?)
            .await
    }

    async fn open_stopped_node(settings: &Settings) -> Result<Self> {
        let (lock, _) = stopped_node::lock_directory(settings)?;
        let store = OfflineStore::open(settings, Arc::new(SystemClock::new())).await?;
        Ok(Self(MetadataSourceKind::Store { store: Box::new(store), _lock: lock }))
    }

    /// Copies the log of the leader among these controllers, from its last snapshot on.
    pub(crate) async fn from_controllers(controllers: BootstrapControllers) -> Result<Self> {
        if controllers.are_apache().await? {
            return Self::from_apache_controllers(&controllers).await;
        }
        let BootstrapControllers { mut servers, security, .. } = controllers;
        let mut leader = None;
        for server in &servers {
            if let Ok(mut client) = kafka_client::KafkaClient::connect(&security, server).await {
                leader = client.describe_cluster().await?.1;
                break;
            }
        }
        // The leader comes first, because only it serves its log.
        servers.splice(0..0, leader);
        let (log, _directory) = copy_leader_log(&security, &servers).await?;
        Ok(Self(MetadataSourceKind::Copied { log, _directory }))
    }

    /// Works like `from_controllers`, but for Apache's controllers, which also send records that are not committed.
    pub(crate) async fn from_apache_controllers(
        controllers: &BootstrapControllers,
    ) -> Result<Self> {
        let temporary = TemporaryDirectory::new()?;
        let settings = Settings {
            metadata_log_dir: temporary.0.clone(),
            metadata_log_max_record_bytes_between_snapshots: u64::MAX,
            ..Settings::default()
        };
        let directory = ObserverDirectory::open(Arc::new(settings), None)?;
        let mut follower = Box::new(QuorumFollower::with_directory(controllers, directory)?);
        follower.catch_up().await?;
        let log = KafkaLog::find(&temporary.0.join(LOG_DIRECTORY))?;
        Ok(Self(MetadataSourceKind::Copied { log, _directory: temporary }))
    }

    /// The state at the end of the log.
    pub(crate) fn image(&self) -> Result<Image> {
        match &self.0 {
            MetadataSourceKind::File(path) => read_image(path),
            MetadataSourceKind::Downloaded(image) => Ok(Image::clone(image)),
            MetadataSourceKind::Folder(log) | MetadataSourceKind::Copied { log, .. } => {
                let mut image = log.first_state()?.unwrap_or_default();
                log.batches().try_for_each(|batch| apply_batch(&mut image, &batch?))?;
                Ok(image)
            }
            MetadataSourceKind::Store { store, .. } => Ok(store.published().image.clone()),
        }
    }

    /// The oldest state that the batches continue. For a file it is empty, whatever offset the file begins with.
    pub(crate) fn first_state(&self) -> Result<Image> {
        Ok(match &self.0 {
            MetadataSourceKind::File(_) => Image::default(),
            MetadataSourceKind::Downloaded(image) => Image::clone(image),
            MetadataSourceKind::Folder(log) | MetadataSourceKind::Copied { log, .. } => {
                log.first_state()?.unwrap_or_default()
            }
            MetadataSourceKind::Store { store, .. } => {
                let history = store.published().log.history().context("the store holds no log")?;
                history.state(-1, history.oldest_state())?.unwrap_or_default()
            }
        })
    }

    /// Whether it is a single file, whose records are all that is known.
    pub(crate) fn is_file(&self) -> bool {
        matches!(self.0, MetadataSourceKind::File(_))
    }

    /// Passes the batches from this offset on to `on_batch`, in order, as far as the log is kept. If the log is
    /// damaged, the error comes after all readable batches and names the position.
    pub(crate) fn batches(
        &self,
        from: Offset,
        on_batch: &mut dyn FnMut(LoggedBatch) -> Result<()>,
    ) -> Result<()> {
        let mut on_batch = |logged_batch: LoggedBatch| {
            if logged_batch.batch.next_offset() > from { on_batch(logged_batch) } else { Ok(()) }
        };
        match &self.0 {
            MetadataSourceKind::File(path) => {
                read_batches(path, &mut |batch| on_batch(batch.into()))
            }
            MetadataSourceKind::Downloaded(_) => {
                bail!("HTTP provides the state, but not the log: name the controllers by host:port")
            }
            MetadataSourceKind::Folder(log) | MetadataSourceKind::Copied { log, .. } => {
                log.batches().try_for_each(|batch| on_batch(batch?.into()))
            }
            MetadataSourceKind::Store { store, .. } => {
                let log = &store.published().log;
                let history = log.history().context("the store holds no log")?;
                let mut offset = history.first_offset().max(from);
                while offset < log.end() {
                    for logged_batch in history.logged(offset, READ_BYTES)? {
                        offset = logged_batch.batch.next_offset();
                        on_batch(logged_batch)?;
                    }
                }
                Ok(())
            }
        }
    }

    /// Releases the store for other processes. Blocks.
    pub(crate) fn close(self) {
        if let MetadataSourceKind::Store { store, _lock } = self.0 {
            store.close();
        }
    }
}

/// The settings of the node that this metadata directory belongs to, as far as reading needs them.
fn directory_settings(path: &Path) -> Result<Settings> {
    let meta = MetaProperties::read(path)?;
    let meta = meta.with_context(|| format!("{} has no meta.properties", path.display()))?;
    Ok(Settings { node_id: meta.node_id, metadata_log_dir: path.to_owned(), ..Settings::default() })
}

fn apply_batch(image: &mut Image, batch: &Batch) -> Result<()> {
    let apply_result = image.apply_batch(batch, &[]);
    apply_result.with_context(|| format!("the batch at offset {}", batch.base_offset()))
}

fn read_image(path: &Path) -> Result<Image> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if name.ends_with(".checkpoint") {
        let id = SnapshotId::parse(name);
        let id = id.with_context(|| format!("{name} is not a valid name of a Kafka snapshot"))?;
        return snapshot_file::load(path, id, None);
    }
    let mut image = Image::default();
    read_batches(path, &mut |batch| {
        ensure!(
            batch.base_offset() == image.end_offset(),
            "{} does not begin with offset 0: name the folder, which has the earlier segments",
            path.display()
        );
        apply_batch(&mut image, &batch)
    })?;
    Ok(image)
}

/// Passes the batches of a file to `on_batch`, control records included.
fn read_batches(path: &Path, on_batch: &mut dyn FnMut(Batch) -> Result<()>) -> Result<()> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let mut input = BufReader::with_capacity(READ_BYTES, file);
    let mut position = 0;
    let mut next_offset = 0;
    loop {
        let batch = snapshot_file::next_batch(&mut input).with_context(|| {
            let path = path.display();
            format!(
                "{path} cannot be read from byte {position} on, where offset {next_offset} would be"
            )
        })?;
        let Some(batch) = batch else { return Ok(()) };
        position += batch.len();
        next_offset = batch.next_offset();
        on_batch(batch)?;
    }
}

/// The current state of this node, from a new snapshot.
async fn download_state(client: &HttpClient) -> Result<Image> {
    let snapshot = client.request_json(Method::POST, "/v1/snapshots").await?;
    let name = format!("{}.checkpoint", snapshot["id"].as_str().unwrap_or_default());
    let id =
        SnapshotId::parse(&name).with_context(|| format!("{client} returned no snapshot id"))?;
    let temporary = TemporaryDirectory::new()?;
    let path = temporary.0.join(&name);
    let mut file = File::create(&path)?;
    client.save_response(&format!("/v1/snapshots/{}", id.file_name()), &mut file).await?;
    snapshot_file::load(&path, id, None)
}

/// Copies the log of the leader among these controllers.
async fn copy_leader_log(
    security: &ConnectionSecurity,
    servers: &[(String, u16)],
) -> Result<(KafkaLog, TemporaryDirectory)> {
    let temporary = TemporaryDirectory::new()?;
    let partial = temporary.0.join("growing");
    let complete = temporary.0.join("whole");
    let writer = LogCopyWriter::begin(&partial)?;
    let mut follower = LogFollower::begin(security, servers, writer, &|_| {}).await?;
    follower.catch_up().await?;
    // The follower removes its own folder when it is dropped.
    fs::rename(&partial, &complete)?;
    Ok((KafkaLog::find(&complete.join(LOG_DIRECTORY))?, temporary))
}

/// A folder that only this user can read, because logs hold secrets. It is removed on drop.
struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    fn new() -> Result<Self> {
        let path = std::env::temp_dir().join(format!("yakt-{}", random_source().uuid()));
        let create_result = DirBuilder::new().mode(0o700).create(&path);
        create_result.with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}
