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

use super::super::client::http_client::HttpClient;
use super::super::client::kafka_client;
use super::super::client::kafka_client::BootstrapControllers;
use super::offline::stopped_node;
use crate::client::cluster_address::ClusterAddress;
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotId;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::files_and_locks::{LockedDirectory, lock_owner};
use crate::format::meta_properties::MetaProperties;
use crate::ids::Offset;
use crate::image::Image;
use crate::quorum::{OfflineStore, Quorum};
use crate::records::batch::Batch;
use crate::security::ConnectionSecurity;
use crate::settings::{Settings, parse_properties};
use crate::takeover::kafka_log::KafkaLog;
use crate::takeover::log_copy_writer::LogCopyWriter;
use crate::takeover::log_follower::LogFollower;
use crate::text_escaping::shell_word;
use crate::time_and_random::{RandomSource, SystemClock};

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
pub struct MetadataSource(MetadataSourceKind);

enum MetadataSourceKind {
    /// A `.log` or a `.checkpoint` file.
    File(PathBuf),
    /// The metadata log of one of Apache's controllers.
    Folder(KafkaLog),
    /// The current state of a node, read over HTTP.
    Given(Box<Image>),
    /// A copy of the log of running controllers.
    Copied { log: KafkaLog, _kept: TemporaryDirectory },
    /// The store of a stopped node.
    Own { stopped: Box<OfflineStore>, _lock: LockedDirectory },
}

impl MetadataSource {
    /// Opens one of Kafka's files, a directory, addresses of controllers or of the HTTP listener of a node,
    /// or a node's properties file. `None`: the node that `here` describes. `login`: a
    /// file as Kafka's tools take it for `--command-config`.
    pub async fn open(place: Option<&str>, login: Option<&Path>, here: &Settings) -> Result<Self> {
        let Some(place) = place else { return Self::node(login, here).await };
        let path = Path::new(place);
        if path.is_dir() {
            Self::directory(path).await
        } else if !ClusterAddress::is_path(place) {
            match ClusterAddress::identify(place, login).await? {
                ClusterAddress::Http(web) => {
                    Ok(Self(MetadataSourceKind::Given(Box::new(download_state(&web).await?))))
                }
                ClusterAddress::Controllers(controllers) => Self::of_controllers(controllers).await,
            }
        } else if Self::has_records(path) {
            File::open(path).with_context(|| format!("cannot open {place}"))?;
            Ok(Self(MetadataSourceKind::File(path.to_owned())))
        } else {
            Self::check_is_properties(path)?;
            match Settings::from_given(kafka_client::read_properties(path)?) {
                Ok(settings) => Self::node(login, &settings).await,
                // A broker's properties name controllers, but do not describe one.
                Err(_) => {
                    Self::of_controllers(BootstrapControllers::find(None, Some(path), login, here)?)
                        .await
                }
            }
        }
    }

    /// The same for reading the log, which an HTTP listener does not provide.
    pub async fn open_log(
        place: Option<&str>,
        login: Option<&Path>,
        here: &Settings,
    ) -> Result<Self> {
        let Some(at) = place.filter(|it| !ClusterAddress::is_path(it)) else {
            return Self::open(place, login, here).await;
        };
        Self::of_controllers(
            ClusterAddress::identify(at, login).await?.into_controllers(login).await?,
        )
        .await
    }

    /// Whether this is a directory, or has the name of one of Kafka's files.
    pub fn has_records(path: &Path) -> bool {
        path.is_dir() || path.extension().is_some_and(|it| it == "log" || it == "checkpoint")
    }

    /// Refuses a file that describes no node. Any text is a valid properties file, and would stand for a node with
    /// default settings.
    pub fn check_is_properties(path: &Path) -> Result<()> {
        let mut start = Vec::new();
        let read =
            File::open(path).and_then(|file| file.take(READ_BYTES as u64).read_to_end(&mut start));
        read.with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(
            !start.starts_with(b"{\""),
            "{0} is JSON. The output of yakt dump has no secrets, and cannot be read as a state: compare it with \
             `yakt dump | diff {0} -`, or save states with yakt backup",
            shell_word(path.display())
        );
        let given =
            parse_properties(&start).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(
            given.keys().any(|key| NODE_KEYS.iter().any(|known| key.starts_with(known))),
            "{} is not a .log or .checkpoint file, and not the properties file of a controller or a broker",
            path.display()
        );
        Ok(())
    }

    /// Whether the node of these settings has a log here and is stopped.
    pub fn is_stopped(settings: &Settings) -> bool {
        let directory = &settings.metadata_log_dir;
        Quorum::has_log(directory) && lock_owner(directory).is_none()
    }

    async fn directory(path: &Path) -> Result<Self> {
        let below = path.join(LOG_DIRECTORY);
        if !Quorum::has_log(path) {
            let folder = if below.is_dir() { &below } else { path };
            return Ok(Self(MetadataSourceKind::Folder(KafkaLog::find(folder)?)));
        }
        let meta = MetaProperties::read(path)?;
        let meta = meta.with_context(|| format!("{} has no meta.properties", path.display()))?;
        let settings = Settings {
            node_id: meta.node_id,
            metadata_log_dir: path.to_owned(),
            ..Settings::default()
        };
        if let Some(process) = lock_owner(path) {
            bail!(
                "process {process} uses {}: name the address of that node instead",
                path.display()
            );
        }
        Self::stopped(&settings).await
    }

    /// Reads the node's own directory, or asks the node over the network if it runs or has no log here.
    async fn node(login: Option<&Path>, settings: &Settings) -> Result<Self> {
        if Self::is_stopped(settings) {
            return Self::stopped(settings).await;
        }
        Self::of_controllers(BootstrapControllers::find(None, None, login, settings)?).await
    }

    async fn stopped(settings: &Settings) -> Result<Self> {
        let (lock, _) = stopped_node::lock_directory(settings)?;
        let stopped = OfflineStore::open(settings, Arc::new(SystemClock::new())).await?;
        Ok(Self(MetadataSourceKind::Own { stopped: Box::new(stopped), _lock: lock }))
    }

    /// Copies the log of the leader among these controllers, from its last snapshot on.
    pub async fn of_controllers(controllers: BootstrapControllers) -> Result<Self> {
        let BootstrapControllers { mut servers, security } = controllers;
        let mut known = None;
        for server in &servers {
            if let Ok(mut client) = kafka_client::KafkaClient::connect(&security, server).await {
                known = client.cluster().await?.1;
                break;
            }
        }
        // The leader comes first, because only it serves its log.
        servers.splice(0..0, known);
        let (log, _kept) = copied(&security, &servers).await?;
        Ok(Self(MetadataSourceKind::Copied { log, _kept }))
    }

    /// The state at the end of the log.
    pub fn image(&self) -> Result<Image> {
        match &self.0 {
            MetadataSourceKind::File(path) => image_of_file(path),
            MetadataSourceKind::Given(image) => Ok(Image::clone(image)),
            MetadataSourceKind::Folder(log) | MetadataSourceKind::Copied { log, .. } => {
                let mut image = log.first_state()?.unwrap_or_default();
                log.batches().try_for_each(|batch| apply(&mut image, &batch?))?;
                Ok(image)
            }
            MetadataSourceKind::Own { stopped, .. } => Ok(stopped.published().image.clone()),
        }
    }

    /// The oldest state that the batches continue. For a file it is empty, whatever offset the file begins with.
    pub fn first_state(&self) -> Result<Image> {
        Ok(match &self.0 {
            MetadataSourceKind::File(_) => Image::default(),
            MetadataSourceKind::Given(image) => Image::clone(image),
            MetadataSourceKind::Folder(log) | MetadataSourceKind::Copied { log, .. } => {
                log.first_state()?.unwrap_or_default()
            }
            MetadataSourceKind::Own { stopped, .. } => {
                let history =
                    stopped.published().log.history().context("the store holds no log")?;
                history.state(-1, history.oldest_state())?.unwrap_or_default()
            }
        })
    }

    /// Whether it is a single file, whose records are all that is known.
    pub fn is_file(&self) -> bool {
        matches!(self.0, MetadataSourceKind::File(_))
    }

    /// Passes the batches from this offset on to `tell`, in order, as far as the log is kept. If the log is
    /// damaged, the error comes after all readable batches and names the position.
    pub fn batches(
        &self,
        from: Offset,
        tell: &mut dyn FnMut(LoggedBatch) -> Result<()>,
    ) -> Result<()> {
        let mut tell = |logged: LoggedBatch| match logged.batch.next_offset() > from {
            true => tell(logged),
            false => Ok(()),
        };
        match &self.0 {
            MetadataSourceKind::File(path) => read_file(path, &mut |batch| tell(batch.into())),
            MetadataSourceKind::Given(_) => {
                bail!("HTTP provides the state, but not the log: name the controllers by host:port")
            }
            MetadataSourceKind::Folder(log) | MetadataSourceKind::Copied { log, .. } => {
                log.batches().try_for_each(|batch| tell(batch?.into()))
            }
            MetadataSourceKind::Own { stopped, .. } => {
                let tail = &stopped.published().log;
                let history = tail.history().context("the store holds no log")?;
                let mut at = history.first_offset().max(from);
                while at < tail.end() {
                    for logged in history.logged(at, READ_BYTES)? {
                        at = logged.batch.next_offset();
                        tell(logged)?;
                    }
                }
                Ok(())
            }
        }
    }

    /// Releases the store for other processes. Blocks.
    pub fn close(self) {
        if let MetadataSourceKind::Own { stopped, _lock } = self.0 {
            stopped.close();
        }
    }
}

fn apply(image: &mut Image, batch: &Batch) -> Result<()> {
    let applied = image.apply_batch(batch, &[]);
    applied.with_context(|| format!("the batch at offset {}", batch.base_offset()))
}

fn image_of_file(path: &Path) -> Result<Image> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if name.ends_with(".checkpoint") {
        let id = SnapshotId::parse(name);
        let id = id.with_context(|| format!("{name} is not a valid name of a Kafka snapshot"))?;
        return snapshot_file::load(path, id, None);
    }
    let mut image = Image::default();
    read_file(path, &mut |batch| {
        ensure!(
            batch.base_offset() == image.end_offset(),
            "{} does not begin with offset 0: name the folder, which has the earlier segments",
            path.display()
        );
        apply(&mut image, &batch)
    })?;
    Ok(image)
}

/// Passes the batches of a file to `tell`, control records included.
fn read_file(path: &Path, tell: &mut dyn FnMut(Batch) -> Result<()>) -> Result<()> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let mut input = BufReader::with_capacity(READ_BYTES, file);
    let (mut position, mut next) = (0, 0);
    loop {
        let batch = snapshot_file::next_batch(&mut input).with_context(|| {
            let path = path.display();
            format!("{path} cannot be read from byte {position} on, where offset {next} would be")
        })?;
        let Some(batch) = batch else { return Ok(()) };
        position += batch.len();
        next = batch.next_offset();
        tell(batch)?;
    }
}

/// The current state of this node, from a new snapshot.
async fn download_state(web: &HttpClient) -> Result<Image> {
    let made = web.json(Method::POST, "/v1/snapshots").await?;
    let name = format!("{}.checkpoint", made["id"].as_str().unwrap_or_default());
    let id = SnapshotId::parse(&name).with_context(|| format!("{web} returned no snapshot id"))?;
    let temporary = TemporaryDirectory::new()?;
    let path = temporary.0.join(&name);
    let mut file = File::create(&path)?;
    web.save(&format!("/v1/snapshots/{}", id.file_name()), &mut file).await?;
    snapshot_file::load(&path, id, None)
}

/// Copies the log of the leader among these controllers.
async fn copied(
    security: &ConnectionSecurity,
    servers: &[(String, u16)],
) -> Result<(KafkaLog, TemporaryDirectory)> {
    let temporary = TemporaryDirectory::new()?;
    let (growing, whole) = (temporary.0.join("growing"), temporary.0.join("whole"));
    let followed = LogCopyWriter::begin(&growing)?;
    let mut follower = LogFollower::begin(security, servers, followed, &|_| {}).await?;
    follower.catch_up().await?;
    // The follower removes its own folder when it is dropped.
    fs::rename(&growing, &whole)?;
    Ok((KafkaLog::find(&whole.join(LOG_DIRECTORY))?, temporary))
}

/// A folder that only this user can read, because logs hold secrets. It is removed on drop.
struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    fn new() -> Result<Self> {
        let path =
            std::env::temp_dir().join(format!("yakt-{}", RandomSource::from_entropy().uuid()));
        let made = DirBuilder::new().mode(0o700).create(&path);
        made.with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}
