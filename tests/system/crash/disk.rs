//! Provides a node's disk: a `lossy-fs/` file system, which runs as a separate process.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail};

/// A disk that can simulate power loss. Dropping it unmounts it.
pub(crate) struct Disk {
    process: Child,
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
}

impl Disk {
    /// Mounts an empty one on a directory.
    pub(crate) fn mount(lossy: &Path, mount_point: &Path) -> Result<Self> {
        let mut process = Command::new(lossy)
            .arg(mount_point)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| lossy.display().to_string())?;
        let stdout = process.stdout.take().context("its output is piped")?;
        let mut disk =
            Self { stdin: process.stdin.take(), process, stdout: BufReader::new(stdout) };
        disk.read_response()?;
        Ok(disk)
    }

    /// Cuts the power. All I/O fails until [`Self::restart`].
    pub(crate) fn cut_power(&mut self, seed: u64) -> Result<()> {
        self.send_command(&format!("cut {seed}"))
    }

    /// Restores the power and remounts the disk. No file on it may be open.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.send_command("restart")
    }

    fn send_command(&mut self, command: &str) -> Result<()> {
        let stdin = self.stdin.as_mut().context("it still takes orders")?;
        writeln!(stdin, "{command}")?;
        self.read_response()
    }

    fn read_response(&mut self) -> Result<()> {
        let mut response = String::new();
        self.stdout.read_line(&mut response)?;
        match response.trim() {
            "done" => Ok(()),
            error => bail!("the disk says: {error}"),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // It unmounts when its input ends.
        drop(self.stdin.take());
        drop(self.process.wait());
    }
}
