//! `yakt hand-back`: transfers the quorum to Apache's controllers, which already follow it.

use std::fmt::Write as _;

use anyhow::ensure;
use clap::Args;

use super::cluster_args::ClusterArgs;
use super::list_entries::parse_number_entry;
use super::marks_confirmation::MarksConfirmation;
use super::{block_on, print_line, print_to_stderr};
use crate::admin::migration;
use yakt_core::api::yakt_only::{MigrateToKafka, NewController};
use yakt_core::rules::confirmation_code::confirmation_code;
use yakt_core::rules::elections::marked_partitions::MarksWarning;
use yakt_core::rules::policy::MIGRATION_WARNING;
use yakt_core::settings::listeners::join;

const MOVES_WARNING: &str = "Warning: the migration ends the running moves. Their copies continue without a \
    throttle, and no others start. `yakt moves` shows them.";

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
    block_on(async {
        let check = MigrateToKafka { to: args.to.clone(), ..MigrateToKafka::default() };
        let mut response = migration::migrate_to_kafka(&controllers, check.clone()).await?;
        let mut obstacles =
            migration::successor_obstacles(&controllers, &response.successors).await?;
        // The leader checks the marks again in the transfer, unless it runs 0.7.0 or an older release.
        let marks = migration::marked_partitions_warning(&controllers).await;
        if let Some(marks) = &marks {
            print_to_stderr(&format!("Warning: {}.", marks.text));
        }
        let (code, ends_moves) = (args.confirmation.code(), response.ends_moves);
        obstacles.extend(if ends_moves {
            print_to_stderr(MOVES_WARNING);
            unconfirmed_moves(&args.to, marks.as_ref(), code.as_deref())
        } else {
            marks.as_ref().and_then(|marks| marks.obstacle(code.as_deref()))
        });
        if args.yes && obstacles.is_empty() {
            let confirmed_marks = marks.map(|marks| marks.code);
            let transfer = MigrateToKafka { is_agreed: true, confirmed_marks, ends_moves, ..check };
            response = migration::migrate_to_kafka(&controllers, transfer).await?;
        }
        response.obstacles.extend(obstacles);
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

/// Why the migration stops while moves run, unless `confirmation` is the code. That code covers the marks too.
fn unconfirmed_moves(
    successors: &[i32],
    marks: Option<&MarksWarning>,
    confirmation: Option<&str>,
) -> Option<String> {
    let code = confirmation_code(&format!("moves {successors:?} {:?}", marks.map(|it| &it.code)));
    (confirmation != Some(&code)).then(|| {
        format!(
            "moves are running. Wait for their end, or cancel them. To migrate in spite of the warnings, repeat the \
             command with --confirm {code}"
        )
    })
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
