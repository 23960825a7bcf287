//! Runs commands in the background during a load. They exit on their own.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use testkit::process::Process;

/// None may take longer.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// One that has begun. Dropping it ends its process.
pub(crate) struct BackgroundCommand {
    process: Process,
    started_at: Instant,
}

impl BackgroundCommand {
    /// Starts it; what it prints goes to this file.
    pub(crate) fn start(command: &mut Command, log: &Path) -> Result<Self> {
        File::create(log)?; // truncates the output of an earlier command
        Ok(Self { process: Process::spawn_with_log(command, log)?, started_at: Instant::now() })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Waits for these words.
    pub(crate) async fn wait_for_output(&mut self, expected: &str) -> Result<()> {
        while !self.output()?.contains(expected) {
            if self.has_exited()? {
                bail!("it ended with: {}", self.output()?);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for its end: how long it worked.
    pub(crate) async fn wait_for_exit(mut self) -> Result<Duration> {
        while !self.has_exited()? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let elapsed_time = self.started_at.elapsed();
        if !self.process.child.wait()?.success() {
            bail!("it failed: {}", self.output()?);
        }
        Ok(elapsed_time)
    }

    /// Whether its process has ended.
    pub(crate) fn has_exited(&mut self) -> Result<bool> {
        if self.started_at.elapsed() > TIMEOUT {
            bail!("it does not come to an end; so far: {}", self.output()?);
        }
        Ok(self.process.child.try_wait()?.is_some())
    }

    /// What it has printed so far.
    pub(crate) fn output(&self) -> Result<String> {
        self.process.read_log()
    }
}
