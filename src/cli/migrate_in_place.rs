//! `yakt migrate-in-place`: converts the directories of all controllers, to YAKt or back to Kafka.

use clap::{Args, ValueEnum};

use super::{NodeFile, block_on_multi_thread, load_settings, print_line};
use crate::admin::migration;
use crate::admin::migration::in_place::stages::MigrationTarget;
use crate::text_normalization;

#[derive(Debug, Args)]
pub(super) struct MigrateInPlaceArgs {
    #[command(flatten)]
    node: NodeFile,
    /// The controller that starts on the directory afterwards.
    #[arg(long, value_enum)]
    to: Target,
    /// The cluster id, the same for all controllers.
    #[arg(long)]
    cluster_id: String,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Target {
    Yakt,
    Kafka,
}

/// Returns when the new controller may start.
pub(super) fn migrate_in_place(args: &MigrateInPlaceArgs) -> anyhow::Result<()> {
    let mut settings = load_settings(args.node.path(), &[])?;
    settings.cluster_id = text_normalization::trim(&args.cluster_id).to_owned();
    let target = match args.to {
        Target::Yakt => MigrationTarget::Yakt,
        Target::Kafka => MigrationTarget::Kafka,
    };
    let print_progress = |text: &str| {
        print_line(text).ok(); // a closed standard output does not stop the migration
    };
    block_on_multi_thread(Box::pin(migration::migrate_in_place(settings, target, &print_progress)))?
}
