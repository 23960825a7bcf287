//! A state or a log that `yakt dump`, `diff` and `tail` read: Kafka's files, the directory of a stopped controller, or a
//! copy of what running controllers have. Reading changes nothing, and writes no file.

use std::fs::File;
use std::io::{BufReader, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use hyper::Method;

use crate::admin::backup::fetch_cluster_state::FetchedMetadata;
use crate::admin::log_files::kafka_log::KafkaLog;
use crate::admin::recovery::stopped_node;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::http_client::HttpClient;
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotId;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::directory_locks::{LockedDirectory, lock_owner};
use crate::format::meta_properties::MetaProperties;
use crate::quorum::{self, OfflineStore, Quorum};
use crate::system::clock::SystemClock;
use yakt_core::base::files::create_anonymous_file;
use yakt_core::base::ids::{Offset, Stamp};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::settings::Settings;

/// How much of a log is read at once.
const READ_BYTES: usize = 1024 * 1024;

/// An opened state or log. Its contents are read on request.
pub(crate) struct MetadataSource(MetadataSourceKind);

enum MetadataSourceKind {
    /// A `.log` or a `.checkpoint` file.
    File(PathBuf),
    /// The metadata log of one of Apache's controllers.
    Folder(KafkaLog),
    /// What running controllers have sent.
    Copied(Box<FetchedMetadata>),
    /// The store of a stopped node.
    Store { store: Box<OfflineStore>, _lock: LockedDirectory },
}

impl MetadataSource {
    pub(crate) fn open_file(path: &Path) -> Result<Self> {
        File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
        Ok(Self(MetadataSourceKind::File(path.to_owned())))
    }

    /// Opens the directory of Apache's controller, or that of a stopped node.
    pub(crate) async fn open_directory(path: &Path) -> Result<Self> {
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

    pub(crate) async fn open_stopped_node(settings: &Settings) -> Result<Self> {
        let (lock, _) = stopped_node::lock_directory(settings)?;
        let store = OfflineStore::open(settings, Arc::new(SystemClock::new())).await?;
        Ok(Self(MetadataSourceKind::Store { store: Box::new(store), _lock: lock }))
    }

    /// Copies the state of these controllers. `keeps_log` also copies the log from their last snapshot on.
    pub(crate) async fn from_controllers(
        controllers: &BootstrapControllers,
        keeps_log: bool,
    ) -> Result<Self> {
        let copy = FetchedMetadata::read(controllers, keeps_log).await?;
        Ok(Self(MetadataSourceKind::Copied(Box::new(copy))))
    }

    /// The current state of this node, from a new snapshot. HTTP provides no log.
    pub(crate) async fn from_http(client: &HttpClient) -> Result<Self> {
        let snapshot = client.request_json(Method::POST, "/v1/snapshots").await?;
        let name = format!("{}.checkpoint", snapshot["id"].as_str().unwrap_or_default());
        let id = SnapshotId::parse(&name)
            .with_context(|| format!("{client} returned no snapshot id"))?;
        let (mut file, path) = create_anonymous_file()?;
        client.save_response(&format!("/v1/snapshots/{}", id.file_name()), &mut file).await?;
        file.rewind()?;
        let copy = FetchedMetadata::of_state(snapshot_file::load(&path, id, None)?);
        Ok(Self(MetadataSourceKind::Copied(Box::new(copy))))
    }

    /// Whether the node of these settings has a log here and is stopped.
    pub(crate) fn is_stopped(settings: &Settings) -> bool {
        let directory = &settings.metadata_log_dir;
        Quorum::has_log(directory) && lock_owner(directory).is_none()
    }

    /// Passes the batches of a stopped node to `on_batch` without applying them, and returns the end of its newest
    /// snapshot. Blocks.
    pub(crate) fn read_stopped_log(
        settings: &Settings,
        on_batch: &mut dyn FnMut(Batch) -> Result<()>,
    ) -> Result<Stamp> {
        let _lock = stopped_node::lock_directory(settings)?;
        quorum::read_committed_batches(settings, Arc::new(SystemClock::new()), on_batch)
    }

    /// The state at the end of the log.
    pub(crate) fn image(&self) -> Result<Image> {
        match &self.0 {
            MetadataSourceKind::File(path) => read_image(path),
            MetadataSourceKind::Copied(copy) => Ok(copy.last_state.clone()),
            MetadataSourceKind::Folder(log) => {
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
            MetadataSourceKind::Copied(copy) => copy.first_state.clone(),
            MetadataSourceKind::Folder(log) => log.first_state()?.unwrap_or_default(),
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
            MetadataSourceKind::Copied(copy) => {
                copy.batches.iter().try_for_each(|batch| on_batch(batch.clone().into()))
            }
            MetadataSourceKind::Folder(log) => {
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
pub(crate) fn directory_settings(path: &Path) -> Result<Settings> {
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
