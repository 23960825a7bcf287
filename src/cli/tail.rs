//! `yakt tail`: prints each change with its origin as it happens, one per line.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use serde_json::Value;

use super::nonblocking_stderr::StderrLog;
use super::stdout_lines::{Lines, wait_until_closed};
use super::{load, run_to_end};
use crate::describe::ResourceNames;
use crate::http::{OffsetOrTime, audit_entries, parse_offset_or_time};
use crate::node::{HttpClient, MetadataSource, WatchEvent};
use crate::settings::Settings;
use crate::time_and_random::{Clock, SystemClock, utc};

#[derive(Debug, Args)]
pub(super) struct TailArgs {
    /// The HTTP listener of a running node, or a controller's directory, or a .log file of Kafka's, which is printed
    /// to its end; by default the node that the environment variables configure, or a node with default settings on
    /// this machine.
    #[arg(value_name = "http://HOST:PORT|FILE|DIR")]
    at: Option<String>,
    /// The node's properties file.
    #[arg(short, long, value_name = "FILE", conflicts_with = "at")]
    config: Option<PathBuf>,
    /// Start with the changes since a time like 2026-11-24T08:10:00Z, a relative time like -15m, -2h or -3d, or an
    /// offset of the log.
    #[arg(short, long, value_name = "WHEN", allow_hyphen_values = true)]
    since: Option<String>,
    /// Print JSON as /v1/audit returns it, one object per line.
    #[arg(long)]
    json: bool,
    /// Client properties file with the trust store for an https:// listener, as for Kafka's tools.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// Prints changes until it is stopped; those of a file or of a stopped node to their end.
pub(super) fn tail(args: &TailArgs, log: &StderrLog) -> anyhow::Result<()> {
    let at = args.at.as_deref();
    let here = match at {
        None => load(args.config.as_deref(), &[])?,
        Some(_) => Default::default(),
    };
    let mut printer = Printer { lines: Lines::new(), json: args.json };
    if at.map_or_else(|| MetadataSource::is_stopped(&here), |at| Path::new(at).exists()) {
        return from_files(args, &here, &mut printer);
    }
    let web = HttpClient::at(at, args.command_config.as_deref(), &here)?;
    let mut tell = |news| match news {
        WatchEvent::Change(entry) => {
            printer.entry(&entry)?;
            printer.lines.flush()
        }
        WatchEvent::Warning(text) => {
            log.end_with(&format!("yakt: {text}\n"));
            Ok(())
        }
    };
    run_to_end(async {
        tokio::select! {
            ended = web.follow(args.since.as_deref(), &mut tell) => ended,
            () = wait_until_closed() => Ok(()),
        }
    })?
}

fn from_files(args: &TailArgs, here: &Settings, printer: &mut Printer) -> anyhow::Result<()> {
    let since = args.since.as_deref().map(|since| {
        let now = SystemClock::new().now();
        parse_offset_or_time(since, now)
            .with_context(|| format!("--since {since}: it must be a time or an offset"))
    });
    let (from, time) = match since.transpose()? {
        None => (0, 0),
        Some(OffsetOrTime::Offset(offset)) => (offset, 0),
        Some(OffsetOrTime::Time(time)) => (0, time),
    };
    let source = run_to_end(MetadataSource::open(args.at.as_deref(), None, here))??;
    // Records identify topics by id. A file without the beginning of the log does not name all of them.
    let names = ResourceNames::new(source.image().unwrap_or_default());
    let told = source.batches(from, &mut |logged| {
        if logged.batch.time() < time {
            return Ok(());
        }
        audit_entries(&logged, &names)?.iter().try_for_each(|entry| printer.entry(entry))
    });
    source.close();
    printer.lines.flush()?;
    told
}

struct Printer {
    lines: Lines,
    json: bool,
}

impl Printer {
    /// Prints what one request changed, or the controller's own work.
    fn entry(&mut self, entry: &Value) -> anyhow::Result<()> {
        if self.json {
            return self.lines.write_line(entry);
        }
        let time = utc(entry["time"].as_i64().unwrap_or_default());
        let who = who(entry);
        for change in entry["changes"].as_array().into_iter().flatten() {
            let text = change["text"].as_str().unwrap_or_default();
            self.lines.write_line(format_args!("{time}  {who}{text}"))?;
        }
        match entry["more"].as_u64() {
            None | Some(0) => Ok(()),
            Some(more) => self.lines.write_line(format_args!("{time}  {who}{more} more changes")),
        }
    }
}

/// `User:alice (kafka-topics, 10.0.0.9): `, or the reason of a change by the controller; empty if the log
/// does not say.
fn who(entry: &Value) -> String {
    let said = |name: &str| entry[name].as_str().filter(|text| !text.is_empty());
    if let Some(why) = said("because") {
        return format!("({why}) ");
    }
    let by: Vec<&str> = ["client_id", "host"].into_iter().filter_map(said).collect();
    match (said("principal"), by.is_empty()) {
        (None, _) => String::new(),
        (Some(principal), true) => format!("{principal}: "),
        (Some(principal), false) => format!("{principal} ({}): ", by.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_author_of_a_change_is_shown_as_far_as_it_is_known() {
        let entry = |principal: &str, client: &str, host: &str| json!({"principal": principal, "client_id": client, "host": host, "because": null});
        for (entry, expected) in [
            (entry("User:a", "kafka-topics", "::1"), "User:a (kafka-topics, ::1): "),
            (entry("User:a", "", ""), "User:a: "),
            (json!({"principal": null}), ""),
            (json!({"because": "leaders are balanced"}), "(leaders are balanced) "),
        ] {
            assert_eq!(who(&entry), expected);
        }
        assert_eq!(utc(1_700_000_000_123), "2023-11-14T22:13:20Z");
    }
}
