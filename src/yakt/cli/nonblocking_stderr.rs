//! Writes the log to standard error without blocking the node.
//!
//! The reader of standard error may pause: a pager, or a container's log driver. A write blocks then, and
//! with it a worker that Raft and all connections need. So lines go to a buffer, and a separate thread writes
//! them. Lines that do not fit are dropped, and their number is logged when the reader continues.
//!
//! `tracing-appender` is not used: it limits lines, not bytes, and does not report dropped lines in the log.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::borrow::Cow;
use std::io::{self, Write};
use std::panic;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use serde_json::json;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use yakt_core::base::locks::lock;
use yakt_core::base::text::escaping::escape_lines;

/// Maximum size of the buffer; a single line may be longer.
const BUFFER_BYTES_MAX: usize = 1 << 20;
/// Lines that come within this time are written together. Waking a thread for each batch of a busy leader
/// would cost more than the line.
const FLUSH_INTERVAL: Duration = Duration::from_millis(10);
/// How long the process waits at its end until the buffer is written.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The log. Clones share it.
#[derive(Clone, Default)]
pub(super) struct StderrLog(Arc<StderrLogState>);

#[derive(Default)]
struct StderrLogState {
    buffer: Mutex<UnwrittenText>,
    buffer_changed: Condvar,
    /// Whether each line is a JSON object.
    is_json: AtomicBool,
    /// Whether systemd's journal reads standard error. It takes a number before each line as its priority.
    is_systemd_journal: AtomicBool,
}

/// Text that is not written yet.
#[derive(Default)]
struct UnwrittenText {
    text: Vec<u8>,
    /// Number of lines that did not fit behind it.
    dropped_line_count: u64,
    /// Whether earlier text is being written at the moment.
    is_writing: bool,
    /// Whether new lines go to `deferred_text`.
    is_deferring: bool,
    /// Lines that are written before the next line.
    deferred_text: Vec<u8>,
}

impl StderrLog {
    /// Starts the thread that writes to standard error. Panics are logged as well.
    pub(super) fn start() -> io::Result<Self> {
        let log = Self::default();
        log.0.is_systemd_journal.store(is_stderr_journal(), Ordering::Relaxed);
        let writer = log.clone();
        thread::Builder::new().name("log".to_owned()).spawn(move || {
            loop {
                // If standard error is closed, there is no other place to report it.
                let _ = io::stderr().write_all(&writer.take_text());
                writer.mark_written();
                thread::park_timeout(FLUSH_INTERVAL);
            }
        })?;
        let panic_log = log.clone();
        panic::set_hook(Box::new(move |panic| {
            let thread = thread::current();
            let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>"));
            let trace = Backtrace::capture();
            if trace.status() == BacktraceStatus::Captured {
                text += &format!("stack backtrace:\n{trace}");
            }
            panic_log.write_fatal_error(&text);
            // The process may end with this panic.
            panic_log.wait_until_flushed();
        }));
        Ok(log)
    }

    pub(super) fn set_json(&self, is_json: bool) {
        self.0.is_json.store(is_json, Ordering::Relaxed);
    }

    /// Keeps what `log` logs until the next log line, and writes it before that one. If only a fatal error follows, that error
    /// is the whole output.
    pub(super) fn defer(&self, log: impl FnOnce()) {
        lock(&self.0.buffer).is_deferring = true;
        log();
        lock(&self.0.buffer).is_deferring = false;
    }

    /// Adds the error that ends the process, with a line break.
    pub(super) fn write_fatal_error(&self, text: &str) {
        lock(&self.0.buffer).deferred_text.clear();
        self.write_line(&self.with_priority(Level::ERROR, self.format_line(text).as_bytes()));
    }

    /// For the journal, adds a priority before each line: `sd-daemon(3)`.
    fn with_priority<'a>(&self, level: Level, text: &'a [u8]) -> Cow<'a, [u8]> {
        if !self.0.is_systemd_journal.load(Ordering::Relaxed) {
            return text.into();
        }
        let priority: &[u8] = match level {
            Level::ERROR => b"<3>",
            Level::WARN => b"<4>",
            Level::INFO => b"<6>",
            Level::DEBUG | Level::TRACE => b"<7>",
        };
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        lines.flat_map(|line| [priority, line]).flatten().copied().collect::<Vec<u8>>().into()
    }

    /// The text as a line of the log.
    fn format_line(&self, text: &str) -> String {
        if !self.0.is_json.load(Ordering::Relaxed) {
            return escape_lines(text).into_owned();
        }
        let line = json!({"level": "ERROR", "message": text.trim_end(), "target": "yakt"});
        format!("{line}\n")
    }

    /// Adds one or several lines, with their line breaks.
    pub(super) fn write_line(&self, line: &[u8]) {
        let mut buffer = lock(&self.0.buffer);
        if buffer.is_deferring {
            return buffer.deferred_text.extend_from_slice(line);
        }
        let deferred_text = std::mem::take(&mut buffer.deferred_text);
        buffer.text.extend(deferred_text);
        let fits = buffer.text.len() + line.len() <= BUFFER_BYTES_MAX;
        // Dropped lines are reported with the next write. If no text is waiting there is none, so any line is
        // accepted.
        if buffer.dropped_line_count > 0 || !(fits || buffer.text.is_empty()) {
            buffer.dropped_line_count += 1;
            return;
        }
        buffer.text.extend_from_slice(line);
        drop(buffer);
        self.0.buffer_changed.notify_all();
    }

    /// Waits, within a limit, until everything is written.
    pub(super) fn wait_until_flushed(&self) {
        let is_pending = |buffer: &mut UnwrittenText| buffer.is_writing || !buffer.text.is_empty();
        let buffer = lock(&self.0.buffer);
        let _ = self.0.buffer_changed.wait_timeout_while(buffer, FINAL_FLUSH_TIMEOUT, is_pending);
    }

    /// Waits for text, and takes all of it.
    fn take_text(&self) -> Vec<u8> {
        let buffer = lock(&self.0.buffer);
        let buffer = self.0.buffer_changed.wait_while(buffer, |buffer| buffer.text.is_empty());
        let mut buffer = buffer.unwrap_or_else(PoisonError::into_inner);
        buffer.is_writing = true;
        let mut text = std::mem::take(&mut buffer.text);
        let dropped_lines = std::mem::take(&mut buffer.dropped_line_count);
        if dropped_lines > 0 {
            let notice = format!(
                "yakt: {dropped_lines} log lines were dropped here: standard error was not read in time\n"
            );
            let notice = self.format_line(&notice);
            text.extend_from_slice(&self.with_priority(Level::ERROR, notice.as_bytes()));
        }
        text
    }

    /// Marks the taken text as written.
    fn mark_written(&self) {
        lock(&self.0.buffer).is_writing = false;
        self.0.buffer_changed.notify_all();
    }
}

/// Whether standard error is the stream that the journal opened for this service: `systemd.exec(5)`.
fn is_stderr_journal() -> bool {
    let stream = std::env::var("JOURNAL_STREAM").unwrap_or_default();
    let stderr = rustix::fs::fstat(io::stderr());
    stderr.is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// A writer for log lines of one level.
pub(super) struct LogLine(StderrLog, Level);

impl MakeWriter<'_> for StderrLog {
    type Writer = LogLine;

    fn make_writer(&self) -> LogLine {
        LogLine(self.clone(), Level::INFO)
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> LogLine {
        LogLine(self.clone(), *metadata.level())
    }
}

/// One write is one line, as `tracing_subscriber` writes.
impl Write for LogLine {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_line(&self.0.with_priority(self.1, line));
        Ok(line.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deferred_line_precedes_the_next_line_but_no_fatal_error() {
        let [running, refused] = [(); 2].map(|()| StderrLog::default());
        for log in [&running, &refused] {
            log.defer(|| log.write_line(b"starts\n"));
        }
        running.write_line(b"leads\n");
        running.write_line(b"stops\n");
        assert_eq!(running.take_text(), b"starts\nleads\nstops\n");
        refused.write_fatal_error("refused\n");
        assert_eq!(refused.take_text(), b"refused\n");
    }

    #[test]
    fn dropped_lines_are_counted_and_reported() {
        let log = StderrLog::default();
        let line = [b'x'; 1023];
        let line = [&line[..], b"\n"].concat();
        let capacity = BUFFER_BYTES_MAX / line.len();
        (0..capacity + 3).for_each(|_| log.write_line(&line));
        log.write_line(b"short\n");
        let text = String::from_utf8(log.take_text()).unwrap();
        assert_eq!(text.lines().count(), capacity + 1);
        let last_line = text.lines().last().unwrap();
        assert_eq!(
            last_line,
            "yakt: 4 log lines were dropped here: standard error was not read in time"
        );
        log.write_line(b"again\n");
        assert_eq!(log.take_text(), b"again\n");
    }

    #[test]
    fn fatal_error_uses_the_log_format() {
        let log = StderrLog::default();
        log.write_fatal_error("yakt: a \"word\"\n");
        assert_eq!(log.take_text(), b"yakt: a \"word\"\n");
        log.set_json(true);
        log.write_fatal_error("yakt: a \"word\"\nand more\n");
        let line: serde_json::Value = serde_json::from_slice(&log.take_text()).unwrap();
        assert_eq!(line["message"], "yakt: a \"word\"\nand more");
    }

    #[test]
    fn journal_lines_have_priority_prefix() {
        let log = StderrLog::default();
        log.0.is_systemd_journal.store(true, Ordering::Relaxed);
        log.write_fatal_error("yakt: a\nand b\n");
        assert_eq!(log.take_text(), b"<3>yakt: a\n<3>and b\n");
        LogLine(log.clone(), Level::WARN).write_all(b"x\n").unwrap();
        assert_eq!(log.take_text(), b"<4>x\n");
    }

    #[test]
    fn oversized_line_does_not_block_logging() {
        let log = StderrLog::default();
        let long_line = vec![b'x'; BUFFER_BYTES_MAX + 1];
        log.write_line(&long_line);
        assert!(lock(&log.0.buffer).text == long_line);
        log.write_line(b"dropped\n");
        log.take_text();
        log.write_line(b"again\n");
        assert_eq!(log.take_text(), b"again\n");
    }
}
