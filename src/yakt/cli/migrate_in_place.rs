//! `yakt migrate-in-place`: converts the directories of all controllers, to YAKt or back to Kafka.

use std::process::ExitCode;

use clap::{Args, ValueEnum};

use super::marks_confirmation::MarksConfirmation;
use super::{NodeFile, block_on_multi_thread, load_settings, print_line};
use crate::admin::migration;
use crate::admin::migration::in_place::InPlaceOutcome;
use crate::admin::migration::in_place::stages::MigrationTarget;
use yakt_core::base::text::normalization;

/// The exit status after which a start script runs YAKt again.
const EXIT_GIVEN_UP: u8 = 2;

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
    #[command(flatten)]
    confirmation: MarksConfirmation,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Target {
    Yakt,
    Kafka,
}

/// Returns when a controller may start. The exit status says which one.
pub(super) fn migrate_in_place(args: &MigrateInPlaceArgs) -> anyhow::Result<ExitCode> {
    let mut settings = load_settings(args.node.path(), &[])?;
    settings.identity.cluster_id = normalization::trim(&args.cluster_id).to_owned();
    let target = match args.to {
        Target::Yakt => MigrationTarget::Yakt,
        Target::Kafka => MigrationTarget::Kafka,
    };
    let print_progress = |text: &str| {
        print_line(text).ok(); // a closed standard output does not stop the migration
    };
    let code = args.confirmation.code();
    let migration = migration::migrate_in_place(settings, target, code.as_deref(), &print_progress);
    Ok(match block_on_multi_thread(Box::pin(migration))?? {
        InPlaceOutcome::Migrated => ExitCode::SUCCESS,
        InPlaceOutcome::GivenUp => ExitCode::from(EXIT_GIVEN_UP),
    })
}
