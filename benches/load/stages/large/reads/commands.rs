//! Lists the commands that read from a running node. Those that change it show only their plan without `--yes`.

use std::path::Path;

use super::{NamedRead, Read};
use crate::stages::large::LargeCluster;
use crate::stages::topics;

/// The arguments of each command.
const COMMANDS: &[&str] = &[
    "status {kafka}",
    "tail {http} --topic {name} --until now",
    "diff {http} --since {end}",
    "dump {http}",
    "policy {kafka}",
    "can-stop 1 {kafka}",
    "demote 1 {kafka}",
    "decommission 1 {kafka}",
    "rebalance {kafka}",
    "replication-factor 4 {kafka} --topic {name}",
    "moves {kafka}",
    "backup {kafka} --output {directory}",
];

pub(super) fn list_command_reads(node: &LargeCluster<'_>, work_dir: &Path) -> Vec<NamedRead> {
    let reads = COMMANDS.iter().map(|template| {
        let arguments = template.split(' ').map(|argument| match argument {
            "{kafka}" => node.address.clone(),
            "{http}" => node.http_address.clone(),
            "{name}" => topics::topic_name(0, 0),
            "{directory}" => work_dir.join("backups").display().to_string(),
            _ => argument.to_owned(),
        });
        (format!("yakt {template}"), Read::Command(arguments.collect()))
    });
    reads.collect()
}
