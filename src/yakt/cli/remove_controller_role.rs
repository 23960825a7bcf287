//! `yakt broker-only`: makes a broker of a combined server whose quorum YAKt has taken over.

use std::path::PathBuf;

use clap::Args;

use super::{block_on, print_line};
use crate::admin::migration::{self, RoleRemovalPlan};
use yakt_core::base::ids::listed;
use yakt_core::base::text::escaping::quote_shell_argument;

#[derive(Debug, Args)]
pub(super) struct BrokerOnlyArgs {
    /// The configuration with which the broker will start, as yakt split has written it.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Make the changes. Without this option, they are only shown.
    #[arg(short, long)]
    yes: bool,
    /// Put the old files back. This works until the broker has connected to YAKt.
    #[arg(long, conflicts_with = "yes")]
    undo: bool,
}

/// Shows what changes in the server's metadata directory, and changes it with `--yes`.
pub(super) fn run_broker_only(args: &BrokerOnlyArgs) -> anyhow::Result<()> {
    if args.undo {
        let folder = migration::restore_controller_role(&args.config)?;
        return print_line(&format!(
            "{} has its old files again. Stop YAKt before you start the combined server.",
            folder.display()
        ));
    }
    let plan = block_on(RoleRemovalPlan::plan(&args.config))??;
    print_line(&format_plan(&plan))?;
    if !args.yes {
        return print_line(
            "Nothing has changed yet. To make these changes, repeat the command with --yes.",
        );
    }
    let old_files_dir = plan.execute()?;
    print_line(&format!(
        "Done; the old files are in {}. Start the broker with {}. To undo this before that: yakt broker-only -c {1} --undo",
        old_files_dir.display(),
        quote_shell_argument(args.config.display())
    ))
}

fn format_plan(plan: &RoleRemovalPlan) -> String {
    format!(
        "Node {} becomes a broker of the controllers {}. Only {} changes:\n  \
         its log, which names the old voters, is replaced by a snapshot of the same state at offset {}, epoch {}\n  \
         quorum-state keeps the epoch, and forgets the vote\n\
         Records, ids and all other files stay as they are.",
        plan.server.owner.node_id.0,
        listed(plan.controllers.iter().map(|voter| voter.id)),
        plan.folder.display(),
        plan.copy.end.end_offset,
        plan.copy.end.epoch
    )
}
