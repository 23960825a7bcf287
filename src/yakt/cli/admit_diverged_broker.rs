//! `yakt let-go`: shows what a diverged broker would lose, and allows it to register after a confirmation.

use std::path::PathBuf;

use clap::Args;

use super::{block_on, print_line};
use crate::admin::recovery::{self, AdmissionPlan};
use yakt_core::base::ids::base64;
use yakt_core::base::text::escaping::quote_shell_argument;

#[derive(Debug, Args)]
pub(super) struct LetGoArgs {
    /// The broker's properties file.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Accept that the listed replicas become stray: the code printed below the list.
    #[arg(long, value_name = "CODE")]
    confirm: Option<String>,
}

/// Shows the topics. The broker may register if it loses nothing, or if the operator agrees.
pub(super) fn admit_broker(args: &LetGoArgs) -> anyhow::Result<()> {
    let plan = block_on(recovery::admit_diverged_broker(&args.config, args.confirm.as_deref()))??;
    print_line(&format_plan(&plan, &quote_shell_argument(args.config.display())))
}

fn format_plan(plan: &AdmissionPlan, file: &str) -> String {
    let broker = plan.disks.owner.node_id.0;
    // A broker with controller.quorum.bootstrap.servers knows no voters after it has truncated their record, until it restarts.
    let start_hint = "Start it now; if the leader changes before it registers, run this command again. If it exits after a \
                      minute because it cannot register, start it once more.";
    if plan.strays.is_empty() {
        return format!("Broker {broker} loses no replicas, and may register. {start_hint}");
    }
    let mut lines = vec![format!(
        "Broker {broker} has replicas that this quorum's metadata does not assign to it:"
    )];
    for topic in &plan.strays {
        let name = &topic.name;
        let id = base64(topic.topic_id);
        let partitions = topic.partitions.len();
        let bytes = plan.disks.bytes(topic);
        lines.push(format!("  {name}  id {id}  partitions {partitions}  bytes {bytes}"));
    }
    lines.push(if plan.is_agreed {
        format!("It may register, and will rename their directories to ...-stray. {start_hint}")
    } else {
        format!(
            "If it registers, these replicas become stray and offline: their directories are renamed to ...-stray. \
             Nothing has changed yet. To keep them, restore the controllers' newest disks. To accept the loss:\n  \
             yakt let-go -c {file} --confirm {}",
            plan.code()
        )
    });
    lines.join("\n")
}
