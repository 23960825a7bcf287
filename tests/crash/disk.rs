//! Provides a node's disk: a `lossy-fs/` file system, which runs as a separate process.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail};

/// A disk that can simulate power loss. Dropping it unmounts it.
pub(crate) struct Disk {
    process: Child,
    orders: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
}

impl Disk {
    /// Mounts an empty one on a directory.
    pub(crate) fn mount(lossy: &Path, at: &Path) -> Result<Self> {
        let mut process = Command::new(lossy)
            .arg(at)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| lossy.display().to_string())?;
        let answers = process.stdout.take().context("its output is piped")?;
        let mut disk =
            Self { orders: process.stdin.take(), process, answers: BufReader::new(answers) };
        disk.hear()?;
        Ok(disk)
    }

    /// Cuts the power. All I/O fails until [`Self::restart`].
    pub(crate) fn cut(&mut self, seed: u64) -> Result<()> {
        self.order(&format!("cut {seed}"))
    }

    /// Restores the power and remounts the disk. No file on it may be open.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.order("restart")
    }

    fn order(&mut self, order: &str) -> Result<()> {
        let orders = self.orders.as_mut().context("it still takes orders")?;
        writeln!(orders, "{order}")?;
        self.hear()
    }

    fn hear(&mut self) -> Result<()> {
        let mut answer = String::new();
        self.answers.read_line(&mut answer)?;
        match answer.trim() {
            "done" => Ok(()),
            trouble => bail!("the disk says: {trouble}"),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // It unmounts when its input ends.
        drop(self.orders.take());
        drop(self.process.wait());
    }
}
