//! Runs a YAKt process on a disk that can simulate power loss.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::RngExt;
use rand::rngs::SmallRng;
use testkit::controller::{Controller, STOP_TIMEOUT, static_voters};
use testkit::ports;
use testkit::process::Signal;

use crate::disk::Disk;
use crate::options::Environment;

/// A node whose disk fails has ended within this time: a write, or a vote, comes up sooner.
const DISK_FAILURE_TIMEOUT: Duration = Duration::from_secs(15);
/// A snapshot every so many bytes, so that there is always one being written, sent or purged for.
const SNAPSHOT_BYTES: u64 = 16 * 1024;

/// Addresses and ids of a quorum's nodes.
pub(crate) struct QuorumConfig {
    pub(crate) cluster_id: String,
    pub(crate) kafka_addresses: Vec<String>,
    pub(crate) http_addresses: Vec<String>,
}

impl QuorumConfig {
    pub(crate) fn new(count: usize) -> Self {
        let addresses = || (0..count).map(|_| ports::free_address()).collect();
        let cluster_id = "crash-test-of-YAKt-000".to_owned();
        Self { cluster_id, kafka_addresses: addresses(), http_addresses: addresses() }
    }
}

/// How a node ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// The power of its disk goes, then the process.
    PowerLoss,
    /// The power of its disk goes, and the process must end by itself.
    DiskFails,
    /// kill -9: what was written stays.
    Kill,
    /// SIGTERM.
    Stop,
}

/// One node.
pub(crate) struct Node {
    /// It is dropped first, so its process ends before its disk is unmounted.
    pub(crate) controller: Controller,
    /// `None` where nothing can be mounted.
    disk: Option<Disk>,
}

impl Node {
    /// A node with an empty disk, in a directory of its own.
    pub(crate) fn new(
        env: &Environment,
        work_dir: &Path,
        index: usize,
        quorum: &QuorumConfig,
    ) -> Result<Self> {
        let directory = work_dir.join(format!("node-{}", index + 1));
        let mount_point = directory.join("disk");
        fs::create_dir_all(&mount_point).with_context(|| directory.display().to_string())?;
        let address = quorum.kafka_addresses[index].clone();
        let controller = Controller::new(index + 1, address, directory, "disk/data");
        let properties = format!(
            "{}yakt.http.listeners=http://{}\n\
             metadata.log.max.record.bytes.between.snapshots={SNAPSHOT_BYTES}\n\
             yakt.history.retention.ms=0\n",
            controller.properties(&static_voters((1..).zip(&quorum.kafka_addresses))),
            quorum.http_addresses[index],
        );
        fs::write(controller.properties_path(), properties)?;
        let lossy = env.lossy_fs_binary.as_ref();
        let disk = lossy.map(|lossy| Disk::mount(lossy, &mount_point)).transpose()?;
        Ok(Self { controller, disk })
    }

    pub(crate) fn start(&mut self, yakt: &Path, quorum: &QuorumConfig) -> Result<()> {
        let mut command = Command::new(yakt);
        command.args(["run", "--cluster-id", &quorum.cluster_id]);
        // The most that a node starts by default, whatever the cores of this machine.
        self.controller.start(command.env("TOKIO_WORKER_THREADS", "4"))
    }

    /// Ends it.
    pub(crate) async fn inject_fault(&mut self, fault: Fault, random: &mut SmallRng) -> Result<()> {
        match fault {
            Fault::Kill => self.controller.kill(),
            Fault::Stop => {
                self.controller.terminate()?;
                // The process may not have installed its SIGTERM handler yet.
                let is_expected = |status: ExitStatus| {
                    status.signal() == Some(Signal::TERM.as_raw()) || status.code() == Some(0)
                };
                self.controller.expect_exit(STOP_TIMEOUT, is_expected).await?;
            }
            Fault::PowerLoss | Fault::DiskFails => {
                if let Some(disk) = &mut self.disk {
                    disk.cut_power(random.random())?;
                }
                if fault == Fault::DiskFails && self.disk.is_some() {
                    self.controller
                        .expect_exit(DISK_FAILURE_TIMEOUT, |status| status.code() == Some(1))
                        .await?;
                } else {
                    // It goes on for a moment, on a disk that gives nothing but errors.
                    let delay = Duration::from_millis(random.random_range(0..20));
                    tokio::time::sleep(delay).await;
                    self.controller.kill();
                }
                self.restore_power(random)?;
            }
        }
        Ok(())
    }

    /// The power is back.
    fn restore_power(&mut self, random: &mut SmallRng) -> Result<()> {
        match &mut self.disk {
            Some(disk) => disk.restart(),
            None => truncate_temp_files(&self.controller.data_dir(), random),
        }
    }

    /// A node that finds a damaged snapshot renames it and starts from an older one, so no write is missing. Without
    /// this check, the test would not notice a snapshot that got its final name before its sync.
    pub(crate) fn ensure_intact_snapshots(&self) -> Result<()> {
        let data_dir = self.controller.data_dir();
        // A follower may still be in its first start.
        if !data_dir.exists() {
            return Ok(());
        }
        for entry in fs::read_dir(data_dir)? {
            let path = entry?.path();
            let is_damaged = path.extension().is_some_and(|extension| extension == "damaged");
            ensure!(!is_damaged, "a snapshot was damaged: {}", path.display());
        }
        Ok(())
    }

    /// Copies what its disk holds to where it stays when the disk goes.
    pub(crate) fn save_files(&mut self) -> Result<()> {
        self.controller.kill();
        if self.disk.is_some() {
            copy_tree(
                &self.controller.directory.join("disk"),
                &self.controller.directory.join("disk.kept"),
            )?;
        }
        Ok(())
    }
}

fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}

/// Fallback where nothing can be mounted: damages only files that have no final name yet, because it is unknown which
/// other data was synced.
fn truncate_temp_files(data: &Path, random: &mut SmallRng) -> Result<()> {
    let Ok(listing) = fs::read_dir(data) else {
        return Ok(());
    };
    for entry in listing {
        let path = entry?.path();
        if path.is_dir() {
            truncate_temp_files(&path, random)?;
        } else if path.extension().is_some_and(|extension| extension == "tmp") {
            let file = File::options().write(true).open(&path)?;
            file.set_len(random.random_range(0..=file.metadata()?.len()))?;
        }
    }
    Ok(())
}
