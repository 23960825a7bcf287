//! `yakt split`: writes a file for the broker and one for the controller, from a file for combined mode. A server that
//! holds data continues with it: its broker keeps its id, and YAKt takes over its quorum.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;

use crate::format::meta_properties::MetaProperties;
use yakt_core::base::files::read_small_file;
use yakt_core::base::text::escaping::{escape_line, quote_shell_argument};
use yakt_core::settings::split_combined_mode;
use yakt_core::settings::split_combined_mode::{FirstStart, NewNodeId, SplitConfig};

#[derive(Debug, Args)]
pub(super) struct SplitArgs {
    /// The file with process.roles=broker,controller. It is not changed.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Begin a new cluster, in which the broker has this node.id. No other broker or controller may have it. By default
    /// a server that holds data keeps its id and its data, and any other one gets an id 100 above the file's.
    #[arg(long, value_name = "ID")]
    broker_id: Option<i32>,
}

/// Writes both files beside the original one, and returns instructions for them.
pub(super) fn run_split(args: &SplitArgs) -> anyhow::Result<String> {
    let file = &args.file;
    let text = read_small_file(file).with_context(|| format!("cannot read {}", file.display()))?;
    let split_configs = |new_id| {
        let configs = split_combined_mode::split(&text, new_id);
        configs.with_context(|| format!("cannot split {}", file.display()))
    };
    let mut configs = split_configs(NewNodeId::Broker(args.broker_id))?;
    let data = find_formatted_directory(&configs)?;
    let keeps_data = data.is_some() && args.broker_id.is_none();
    if keeps_data {
        configs = split_configs(NewNodeId::Controller)?;
    }
    let controller = path_for_role(file, "controller");
    let broker = path_for_role(file, "broker");
    for path in [&controller, &broker] {
        ensure!(!path.exists(), "{} already exists; move it away first", path.display());
    }
    write_new_file(&controller, &configs.controller)?;
    write_new_file(&broker, &configs.broker)?;
    let controller = quote_shell_argument(controller.display());
    let broker = quote_shell_argument(broker.display());
    let summary = format!(
        "{controller} is for YAKt, node {}; {broker} for the broker beside it, node {}:\n",
        configs.controller_id, configs.broker_id
    );
    Ok(match data {
        Some((_, meta)) if keeps_data => {
            summary + &migration_instructions(&configs, &meta, &controller, &broker)
        }
        data => {
            let warning = data.map(|(directory, meta)| {
                format!(
                    "\n{} holds data of cluster {}. YAKt creates a new cluster, whose brokers drop unknown partitions: \
                     give the broker other log.dirs.",
                    directory.display(),
                    meta.cluster_id,
                )
            });
            let instructions = new_cluster_instructions(&configs.first_start, &controller, &broker);
            summary + &instructions + &warning.unwrap_or_default()
        }
    })
}

/// How a server begins a new cluster. Each line can be given to a shell.
fn new_cluster_instructions(first_start: &FirstStart, controller: &str, broker: &str) -> String {
    let format = format!("yakt format -t \"$CLUSTER_ID\" -c {controller} --standalone");
    let format = match first_start {
        FirstStart::Run => String::new(),
        FirstStart::Standalone => format!("  {format}\n"),
        FirstStart::Join(address) => {
            format!("  # Only if this is the server at {}: {format}\n", escape_line(address))
        }
    };
    format!(
        "  CLUSTER_ID=${{CLUSTER_ID:-$(yakt random-uuid)}}    # all servers of the cluster need the same one\n\
         {format}\
         \x20 kafka-storage.sh format -t \"$CLUSTER_ID\" -c {broker} --no-initial-controllers\n\
         \x20 yakt run {controller} --cluster-id \"$CLUSTER_ID\" &\n\
         \x20 kafka-server-start.sh -daemon {broker}"
    )
}

/// How a combined server continues with its data.
fn migration_instructions(
    configs: &SplitConfig,
    meta: &MetaProperties,
    controller: &str,
    broker: &str,
) -> String {
    let directory = quote_shell_argument(configs.metadata_dir.display());
    let cluster_id = quote_shell_argument(&meta.cluster_id);
    let take_over = if configs.controllers.contains(',') {
        format!(
            "\x20 yakt take-over -c {controller} --follow {}    # on one server; it says which ones to stop\n\
             \x20 yakt run {controller} --cluster-id {cluster_id}    # on that server first\n",
            quote_shell_argument(&configs.controllers)
        )
    } else {
        format!(
            "\x20 kafka-server-stop.sh\n\
             \x20 yakt take-over -c {controller} --from {directory}\n\
             \x20 yakt run {controller}\n"
        )
    };
    format!(
        "{take_over}\
         \x20 yakt broker-only -c {broker}    # shows what changes in {directory}; with --yes it does so\n\
         \x20 kafka-server-start.sh {broker}\n\
         The broker keeps its id and the data of cluster {cluster_id}."
    )
}

/// `server.properties` becomes `server-controller.properties`.
fn path_for_role(file: &Path, role: &str) -> PathBuf {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    file.with_file_name(format!("{stem}-{role}.properties"))
}

fn write_new_file(path: &Path, text: &[u8]) -> anyhow::Result<()> {
    let create_result = File::options().write(true).create_new(true).open(path);
    let write_result = create_result.and_then(|mut file| file.write_all(text));
    write_result.with_context(|| format!("cannot write {}", path.display()))
}

/// The first data directory that belongs to a cluster, and to which one.
fn find_formatted_directory(
    configs: &SplitConfig,
) -> anyhow::Result<Option<(PathBuf, MetaProperties)>> {
    for directory in &configs.log_dirs {
        if let Some(meta) = MetaProperties::read(directory)? {
            return Ok(Some((directory.clone(), meta)));
        }
    }
    Ok(None)
}
