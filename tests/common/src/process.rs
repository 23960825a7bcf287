//! A child process with its log file. Signals go to its process id, and it is killed when it is dropped.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Lines of the log in an error message.
const LOG_TAIL_LINES: usize = 3;

/// A process that has been started.
pub struct Process {
    /// Gives access to the pipes and the exit status.
    pub child: Child,
    pub(crate) log_path: Option<PathBuf>,
}

impl Process {
    /// Starts the command with the input and output that it has.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let child = command.spawn();
        let child = child.with_context(|| format!("cannot start {:?}", command.get_program()))?;
        Ok(Self { child, log_path: None })
    }

    /// Starts the command without input, and appends all its output to the file `log`.
    pub fn spawn_with_log(command: &mut Command, log: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let mut process = Self::spawn(command)?;
        process.log_path = Some(log.to_owned());
        Ok(process)
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal, and does not wait for its effect.
    pub fn send_signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Returns an error with the end of the log if the process has exited.
    pub fn ensure_alive(&mut self) -> Result<()> {
        if let Some(status) = self.child.try_wait()? {
            bail!("ended with {status}: {}", self.log_tail());
        }
        Ok(())
    }

    /// Waits until the process exits. Returns an error with the end of the log after the timeout.
    pub async fn wait_for_exit(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let start = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if start.elapsed() > timeout {
                bail!("does not end: {}", self.log_tail());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The contents of the log file.
    pub fn read_log(&self) -> Result<String> {
        let path = self.log_path.as_ref().context("the process has no log file")?;
        Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())
    }

    /// The last lines of the log, as one line.
    pub fn log_tail(&self) -> String {
        let log = self.read_log().unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join(" / ")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().ok(); // it may have exited
        self.child.wait().ok();
    }
}
