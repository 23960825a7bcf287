//! `yakt hand-back`: transfers the quorum to Apache's controllers, which already follow it.

use std::fmt::Write as _;

use anyhow::ensure;
use clap::Args;

use super::cluster_args::ClusterArgs;
use super::list_entries::parse_number_entry;
use super::marks_confirmation::MarksConfirmation;
use super::{block_on, print_line, print_to_stderr};
use crate::admin::migration;
use yakt_core::api::yakt_only::NewController;
use yakt_core::rules::policy::MIGRATION_WARNING;
use yakt_core::settings::listeners::join;

/// Printed when a cluster that uses SCRAM migrates to more than one Apache Kafka controller.
pub(super) const SCRAM_WARNING: &str = "Warning: this cluster uses SCRAM. Kafka's controllers cannot elect a leader after \
    all of them have stopped if they log in to each other with SCRAM (KAFKA-15513). The new controllers \
    need PLAIN between them; brokers can keep SCRAM. See \"Migrate back with SCRAM\" in docs/migrate.md.";

#[derive(Debug, Args)]
pub(super) struct HandBackArgs {
    #[command(flatten)]
    cluster_options: ClusterArgs,
    /// The node ids of the controllers.
    #[arg(long, value_name = "ID,...", value_delimiter = ',', value_parser = parse_number_entry, required = true)]
    to: Vec<i32>,
    /// Migrate. Without this option, only the state of the controllers is shown.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    confirmation: MarksConfirmation,
}

/// Shows the followers and what prevents the transfer, and transfers the quorum with `--yes`.
pub(super) fn migrate_to_kafka(args: &HandBackArgs) -> anyhow::Result<()> {
    let controllers = args.cluster_options.bootstrap_controllers()?;
    if args.to.len() > 1 && controllers.security.logs_in_by_scram() {
        print_to_stderr(SCRAM_WARNING);
    }
    block_on(async {
        let code = args.confirmation.code();
        let request = |is_agreed| {
            migration::migrate_to_kafka(&controllers, args.to.clone(), is_agreed, code.clone())
        };
        let mut response = request(false).await?;
        let mut marks_obstacle = None;
        // The leader checks the marks again in the transfer, unless it runs 0.7.0 or an older release.
        if let Some(warning) = migration::marked_partitions_warning(&controllers).await {
            print_to_stderr(&format!("Warning: {}.", warning.text));
            marks_obstacle = warning.obstacle(code.as_deref());
        }
        if args.yes && marks_obstacle.is_none() {
            response = request(true).await?;
        }
        response.obstacles.extend(marks_obstacle);
        print_line(&format_controllers(&response.successors))?;
        if response.has_topic_policy {
            print_to_stderr(&format!("Warning: {MIGRATION_WARNING}."));
        }
        if response.ends_demotions {
            print_to_stderr(
                "Warning: the migration ends all demotions, because Kafka's controllers do not know them.",
            );
        }
        ensure!(response.obstacles.is_empty(), "{}", response.obstacles.join("; "));
        if response.ends_moves {
            print_line(
                "The migration ends the decommission or rebalance: running moves continue without a throttle, \
                 and no others start.",
            )?;
        }
        if !response.is_done {
            return print_line(
                "No obstacles found. With --yes, these controllers become the quorum, and YAKt's never lead again.",
            );
        }
        let leader = migration::wait_for_leader(&controllers, &response.successors).await?;
        print_line(&format!(
            "Controller {} leads. The YAKt nodes now only redirect brokers: stop them once no broker names them in \
             controller.quorum.bootstrap.servers.",
            leader.0
        ))
    })?
}

fn format_controllers(successors: &[NewController]) -> String {
    let mut text = "New controllers:".to_owned();
    for NewController { id, host, port, lag } in successors {
        let status = match lag {
            None => "does not follow".to_owned(),
            Some(lag) => format!("follows, lacks {lag} records"),
        };
        let address =
            if host.is_empty() { "address not known".to_owned() } else { join(host, *port) };
        write!(text, "\n  {id}  {address}  {status}").expect("a String takes everything");
    }
    text
}
