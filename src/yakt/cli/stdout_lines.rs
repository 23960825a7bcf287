//! Standard output for commands that print a lot, or run for long, and the escaping of responses and errors.

use std::fmt;
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::Interest;
use tokio::net::unix::pipe;

use yakt_core::base::text::escaping::escape_line;

/// Size of the output buffer.
const BUFFER_BYTES: usize = 64 * 1024;

/// The reader has closed standard output, as `| head` does. That ends a command, but is not an error.
#[derive(Debug, thiserror::Error)]
#[error("standard output was closed by its reader")]
pub(super) struct StdoutClosed;

/// An error whose line feeds are its own. All other errors are printed as one line.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct MultilineError(pub(super) String);

/// The text that reports an error. It can quote users' text.
pub(super) fn error_text(error: &anyhow::Error) -> String {
    let text = format!("yakt: {error:#}");
    if error.is::<MultilineError>() { text + "\n" } else { format!("{}\n", escape_line(&text)) }
}

/// Buffered lines for standard output.
pub(super) struct Lines(BufWriter<io::Stdout>);

impl Lines {
    pub(super) fn new() -> Self {
        Self(BufWriter::with_capacity(BUFFER_BYTES, io::stdout()))
    }

    /// Prints one line, with control characters escaped. It may stay in the buffer for a while.
    pub(super) fn write_line(&mut self, line: impl fmt::Display) -> anyhow::Result<()> {
        check_write_result(writeln!(self.0, "{}", escape_line(&line.to_string())))
    }

    /// Writes the rest of the buffer.
    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        check_write_result(self.0.flush())
    }
}

/// A copy of a response in which every string is escaped, for output of several lines.
pub(super) fn escape_strings<T: Serialize + DeserializeOwned>(response: &T) -> anyhow::Result<T> {
    fn escape_value(value: &mut Value) {
        match value {
            Value::String(text) => *text = escape_line(text).into_owned(),
            Value::Array(items) => items.iter_mut().for_each(escape_value),
            Value::Object(fields) => fields.values_mut().for_each(escape_value),
            _ => {}
        }
    }
    let mut value = serde_json::to_value(response)?;
    escape_value(&mut value);
    Ok(serde_json::from_value(value)?)
}

/// Returns when the reader has closed standard output. Only a pipe reports that.
pub(super) async fn wait_until_closed() {
    let output = io::stdout().as_fd().try_clone_to_owned();
    // Nothing is written through this object, so the pipe may stay in blocking mode.
    match output.and_then(pipe::Sender::from_owned_fd_unchecked) {
        Ok(output) => drop(output.ready(Interest::ERROR).await),
        Err(_) => std::future::pending().await,
    }
}

/// Recognizes a closed standard output in the result of a write.
pub(super) fn check_write_result(result: io::Result<()>) -> anyhow::Result<()> {
    result.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => StdoutClosed.into(),
        _ => anyhow::Error::new(error).context("cannot write to standard output"),
    })
}
