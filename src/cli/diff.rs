//! `yakt diff`: shows the differences between two states.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;

use super::nonblocking_stderr::StderrLog;
use super::stdout_lines::{Lines, StdoutClosed};
use super::{load, run_to_end};
use crate::describe::diff_states;
use crate::image::Image;
use crate::node::MetadataSource;

/// The status with which `diff` ends if it cannot compare.
const EXIT_ERROR: u8 = 2;

#[derive(Debug, Args)]
pub(super) struct DiffArgs {
    /// The older state: a .checkpoint or .log file of Kafka's, a controller's directory, a node's properties file, or
    /// addresses of running controllers.
    #[arg(value_name = "FROM")]
    from: String,
    /// The newer state; by default that of the node that the environment variables configure, or of a node with
    /// default settings on this machine.
    #[arg(value_name = "TO")]
    to: Option<String>,
    /// Include frequent changes made by brokers, for example of the ISR.
    #[arg(long)]
    chatter: bool,
    /// Print JSON, one object per line.
    #[arg(long)]
    json: bool,
    /// Client properties file with security settings, as for Kafka's tools; by default those of the node's
    /// properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// Prints the differences. The exit status is that of `diff`: 0 if there are none, 1 if there are some, 2
/// after an error.
pub(super) fn diff(args: &DiffArgs, log: &StderrLog) -> anyhow::Result<ExitCode> {
    match compare(args) {
        Err(error) if !error.is::<StdoutClosed>() => {
            log.end_with(&format!("yakt: {error:#}\n"));
            Ok(ExitCode::from(EXIT_ERROR))
        }
        Ok(true) => Ok(ExitCode::SUCCESS),
        Ok(false) | Err(_) => Ok(ExitCode::FAILURE),
    }
}

fn compare(args: &DiffArgs) -> anyhow::Result<bool> {
    let from = image(args, Some(&args.from))?;
    let to = image(args, args.to.as_deref())?;
    let mut lines = Lines::new();
    let mut is_same = true;
    for change in diff_states(&from, &to) {
        if change.is_routine() && !args.chatter {
            continue;
        }
        is_same = false;
        match args.json {
            true => lines.write_line(serde_json::to_string(&change)?)?,
            false => lines.write_line(&change.text)?,
        }
    }
    lines.flush()?;
    Ok(is_same)
}

fn image(args: &DiffArgs, place: Option<&str>) -> anyhow::Result<Image> {
    let here = if place.is_some() { Default::default() } else { load(None, &[])? };
    let source = run_to_end(MetadataSource::open(place, args.command_config.as_deref(), &here))?;
    let source = source.with_context(|| place.unwrap_or("this machine's node").to_owned())?;
    let image = source.image();
    source.close();
    image
}
