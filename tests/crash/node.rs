//! Runs a YAKt process on a disk that can simulate power loss.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rand::Rng;
use rand::rngs::SmallRng;
use rustix::process::{Pid, Signal, kill_process};

use crate::disk::Disk;
use crate::options::Environment;
use crate::ports;

/// A node whose disk fails has ended within this time: a write, or a vote, comes up sooner.
const DISK_FAILURE_TIMEOUT: Duration = Duration::from_secs(15);
/// After SIGTERM a node has ended within this time.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A snapshot every so many bytes, so that there is always one being written, sent or purged for.
const SNAPSHOT_BYTES: u64 = 16 * 1024;

/// Addresses and ids of a quorum's nodes.
pub(crate) struct QuorumConfig {
    pub(crate) cluster_id: String,
    pub(crate) kafka: Vec<String>,
    pub(crate) http: Vec<String>,
}

impl QuorumConfig {
    pub(crate) fn new(count: usize) -> Self {
        let addresses = || (0..count).map(|_| format!("127.0.0.1:{}", ports::allocate())).collect();
        let cluster_id = "crash-test-of-YAKt-000".to_owned();
        Self { cluster_id, kafka: addresses(), http: addresses() }
    }

    fn properties(&self, index: usize, data: &Path) -> String {
        let voters: Vec<_> =
            (1..).zip(&self.kafka).map(|(id, address)| format!("{id}@{address}")).collect();
        format!(
            "process.roles=controller\n\
             node.id={}\n\
             controller.quorum.voters={}\n\
             controller.listener.names=CONTROLLER\n\
             listeners=CONTROLLER://{}\n\
             yakt.http.listeners=http://{}\n\
             log.dirs={}\n\
             metadata.log.max.record.bytes.between.snapshots={SNAPSHOT_BYTES}\n\
             yakt.history.retention.ms=0\n",
            index + 1,
            voters.join(","),
            self.kafka[index],
            self.http[index],
            data.display(),
        )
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
    pub(crate) index: usize,
    directory: PathBuf,
    /// `None` where nothing can be mounted.
    disk: Option<Disk>,
    process: Option<Child>,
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
        let properties = quorum.properties(index, &mount_point.join("data"));
        fs::write(directory.join("properties"), properties)?;
        let lossy = env.lossy.as_ref();
        Ok(Self {
            index,
            directory,
            disk: lossy.map(|lossy| Disk::mount(lossy, &mount_point)).transpose()?,
            process: None,
        })
    }

    pub(crate) fn start(&mut self, yakt: &Path, quorum: &QuorumConfig) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.directory.join("log"))?;
        let child = Command::new(yakt)
            .arg("run")
            .arg(self.directory.join("properties"))
            .args(["--cluster-id", &quorum.cluster_id])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn();
        self.process = Some(child.with_context(|| yakt.display().to_string())?);
        Ok(())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Returns an error with the process's last output if it exited on its own.
    pub(crate) fn ensure_alive(&mut self) -> Result<()> {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let Some(status) = process.try_wait()? else {
            return Ok(());
        };
        bail!("node {} ended with {status}: {}", self.index + 1, self.log_tail())
    }

    fn log_tail(&self) -> String {
        let log = fs::read_to_string(self.directory.join("log")).unwrap_or_default();
        let mut lines: Vec<_> = log.lines().rev().take(3).collect();
        lines.reverse();
        lines.join(" / ")
    }

    /// Ends it.
    pub(crate) async fn inject_fault(&mut self, fault: Fault, random: &mut SmallRng) -> Result<()> {
        match fault {
            Fault::Kill => self.kill(),
            Fault::Stop => {
                let pid = Pid::from_child(self.process.as_ref().context("it does not run")?);
                kill_process(pid, Signal::TERM)?;
                let status = self.wait_for_exit(STOP_TIMEOUT).await?;
                // The process may not have installed its SIGTERM handler yet.
                let killed_before_handler = status.signal() == Some(Signal::TERM.as_raw());
                self.check_exit(status, killed_before_handler || status.code() == Some(0))?;
            }
            Fault::PowerLoss | Fault::DiskFails => {
                if let Some(disk) = &mut self.disk {
                    disk.cut_power(random.random())?;
                }
                if fault == Fault::DiskFails && self.disk.is_some() {
                    let status = self.wait_for_exit(DISK_FAILURE_TIMEOUT).await?;
                    self.check_exit(status, status.code() == Some(1))?;
                } else {
                    // It goes on for a moment, on a disk that gives nothing but errors.
                    let delay = Duration::from_millis(random.random_range(0..20));
                    tokio::time::sleep(delay).await;
                    self.kill();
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
            None => truncate_temp_files(&self.directory.join("disk/data"), random),
        }
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It may have ended by itself.
            drop(process.kill());
            drop(process.wait());
        }
    }

    /// Waits until the process has ended by itself: how.
    async fn wait_for_exit(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let process = self.process.as_mut().context("it does not run")?;
        let start = Instant::now();
        let status = loop {
            if let Some(status) = process.try_wait()? {
                break status;
            }
            if start.elapsed() > timeout {
                bail!("node {} does not end: {}", self.index + 1, self.log_tail());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        self.process = None;
        Ok(status)
    }

    fn check_exit(&self, status: ExitStatus, is_expected: bool) -> Result<()> {
        if !is_expected {
            bail!("node {} ended with {status}: {}", self.index + 1, self.log_tail());
        }
        Ok(())
    }

    /// Copies what its disk holds to where it stays when the disk goes.
    pub(crate) fn keep_files(&mut self) -> Result<()> {
        self.kill();
        if self.disk.is_some() {
            copy_tree(&self.directory.join("disk"), &self.directory.join("disk.kept"))?;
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

impl Drop for Node {
    fn drop(&mut self) {
        // Before its disk goes.
        self.kill();
    }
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
