//! `yakt export`: writes Kafka's own files from YAKt's store.

use std::path::PathBuf;

use clap::Args;

use super::marks_confirmation::MarksConfirmation;
use super::{NodeFile, block_on_multi_thread, load_settings, print_line, print_to_stderr};
use crate::admin::inspect;

/// Printed when a cluster that uses SCRAM migrates to more than one Apache Kafka controller.
const SCRAM_WARNING: &str = "Warning: this cluster uses SCRAM. Kafka's controllers cannot elect a leader after \
    all of them have stopped if they log in to each other with SCRAM (KAFKA-15513). The new controllers \
    need PLAIN between them; brokers can keep SCRAM. See \"Migrate back with SCRAM\" in docs/migrate.md.";

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    what: ExportChoice,
    #[command(flatten)]
    node: NodeFile,
    /// With --controllers: the metadata directory of another controller, or a copy of it. Together with this node,
    /// they must be a majority of the quorum.
    #[arg(long, value_name = "DIR", requires = "controllers")]
    from: Vec<PathBuf>,
    /// Output directory; created if missing.
    #[arg(short, long, value_name = "DIR")]
    output: PathBuf,
    #[command(flatten)]
    confirmation: MarksConfirmation,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct ExportChoice {
    /// The metadata log, as segments of __cluster_metadata-0.
    #[arg(long)]
    log: bool,
    /// The newest snapshot, as a .checkpoint file.
    #[arg(long)]
    snapshot: bool,
    /// A metadata directory for each of these Kafka controllers, which replace YAKt's while brokers keep running.
    /// YAKt's controllers must not start again.
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    controllers: Option<String>,
}

/// Writes the files, and prints their paths.
pub(super) fn run_export(args: &ExportArgs) -> anyhow::Result<()> {
    let settings = load_settings(args.node.path(), &[])?;
    let kind = match &args.what {
        ExportChoice { log: true, .. } => inspect::Export::Log,
        ExportChoice { controllers: Some(controllers), .. } => {
            if controllers.contains(',') && settings.logs_in_by_scram() {
                print_to_stderr(SCRAM_WARNING);
            }
            inspect::Export::Controllers(controllers.clone(), args.from.clone())
        }
        ExportChoice { .. } => inspect::Export::Snapshot,
    };
    let warn = |warning: &str| print_to_stderr(&format!("Warning: {warning}."));
    let code = args.confirmation.code();
    let export = inspect::export(&settings, kind, &args.output, code.as_deref(), &warn);
    for file in block_on_multi_thread(export)?? {
        print_line(&file.display().to_string())?;
    }
    Ok(())
}
