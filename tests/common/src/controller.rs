//! A controller that can be stopped and started again: its directory, its configuration and its process.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::client::Client;
use crate::process::{Process, Signal};

/// A controller that is not up after this is a failure.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two polls of a controller that is not up yet.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// After SIGTERM, before SIGKILL.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// One controller, of YAKt or of Apache Kafka. Its process is killed when it is dropped.
pub struct Controller {
    id: usize,
    /// The address of the controller listener.
    pub address: String,
    /// The parent of its configuration file, its log file and its data.
    pub directory: PathBuf,
    /// The name of its data directory.
    pub(crate) data_dir_name: &'static str,
    process: Option<Process>,
    /// The size of its log before its last start.
    old_log_bytes: usize,
}

impl Controller {
    /// A stopped controller. No file is written.
    pub fn new(
        id: usize,
        address: String,
        directory: PathBuf,
        data_dir_name: &'static str,
    ) -> Self {
        Self { id, address, directory, data_dir_name, process: None, old_log_bytes: 0 }
    }

    /// The text of its configuration file. `quorum` is the line by which it finds the others.
    pub fn properties(&self, quorum: &str) -> String {
        let common = controller_properties(self.id, &self.address, quorum);
        format!("{common}log.dirs={}\n", self.data_dir().display())
    }

    /// Starts this command with the configuration file as its last argument, and does not wait.
    pub fn start(&mut self, command: &mut Command) -> Result<()> {
        let log = self.directory.join("log");
        self.old_log_bytes = std::fs::metadata(&log).map_or(0, |file| file.len() as usize);
        self.process = Some(Process::spawn_with_log(command.arg(self.properties_path()), &log)?);
        Ok(())
    }

    /// Whether it was started, and has not been stopped since.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// The address of YAKt's HTTP listener. Waits for the startup banner, which can follow the first responses.
    pub async fn http_address(&self) -> Result<String> {
        let start = Instant::now();
        while start.elapsed() < START_TIMEOUT {
            let log = std::fs::read_to_string(self.directory.join("log"))?;
            let log = &log[self.old_log_bytes..];
            let mut lines = log.split_inclusive('\n').rev().filter(|line| line.ends_with('\n'));
            if let Some(address) = lines.find_map(|line| line.trim().strip_prefix("HTTP ")) {
                return Ok(address.trim().to_owned());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("no HTTP listener is in the log")
    }

    /// Its `node.id`.
    pub fn id(&self) -> i32 {
        self.id as i32
    }

    /// The process id; 0 if the node is stopped.
    pub fn pid(&self) -> u32 {
        self.process.as_ref().map_or(0, Process::id)
    }

    /// Its `log.dirs`.
    pub fn data_dir(&self) -> PathBuf {
        self.directory.join(self.data_dir_name)
    }

    /// The directory of its metadata log, as Kafka lays it out.
    pub fn metadata_log_dir(&self) -> PathBuf {
        self.data_dir().join("__cluster_metadata-0")
    }

    /// The path of the configuration file.
    pub fn properties_path(&self) -> PathBuf {
        self.directory.join("controller.properties")
    }

    /// Returns an error with the end of the log if the process has exited unexpectedly.
    pub fn ensure_alive(&mut self) -> Result<()> {
        let result = self.process.as_mut().map_or(Ok(()), Process::ensure_alive);
        result.with_context(|| format!("controller {}", self.id))
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM, and does not wait.
    pub fn terminate(&self) -> Result<()> {
        self.process.as_ref().context("it does not run")?.send_signal(Signal::TERM)
    }

    /// Waits until the process has exited after [`Self::terminate`]. Kills it after a timeout.
    pub async fn wait_for_exit(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.wait_for_exit(STOP_TIMEOUT).await.ok();
        }
    }

    /// Waits until the process has exited, and checks its status.
    pub async fn expect_exit(
        &mut self,
        timeout: Duration,
        is_expected: impl FnOnce(ExitStatus) -> bool,
    ) -> Result<()> {
        let name = format!("controller {}", self.id);
        let mut process = self.process.take().context("it does not run")?;
        let status = process.wait_for_exit(timeout).await.with_context(|| name.clone())?;
        ensure!(is_expected(status), "{name} ended with {status}: {}", process.log_tail());
        Ok(())
    }

    /// Waits until the node answers ApiVersions.
    pub async fn wait_until_serving(&mut self) -> Result<Client> {
        let start = Instant::now();
        loop {
            match Client::connect(&self.address).await {
                Ok(client) => return Ok(client),
                Err(error) if start.elapsed() > START_TIMEOUT => return Err(error),
                Err(_) => self.ensure_alive()?,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The lines that every controller's file has. `quorum` is the line by which it finds the others.
pub(crate) fn controller_properties(id: usize, address: &str, quorum: &str) -> String {
    format!(
        "process.roles=controller\n\
         node.id={id}\n\
         listeners=CONTROLLER://{address}\n\
         controller.listener.names=CONTROLLER\n\
         {quorum}\n"
    )
}

/// The line that names these ids and addresses as the voters.
pub fn static_voters<'a>(voters: impl Iterator<Item = (i32, &'a String)>) -> String {
    let voters: Vec<_> = voters.map(|(id, address)| format!("{id}@{address}")).collect();
    format!("controller.quorum.voters={}", voters.join(","))
}
