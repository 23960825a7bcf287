//! `yakt add-controller` and `yakt remove-controller`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Args;

use super::cluster_args::{ClusterArgs, ConnectionArgs};
use super::maintenance::{print_outcome, refusal_reasons};
use super::waiting::TimeLimit;
use super::{block_on, load_settings, print_line};
use crate::admin::maintenance::fetch_stop_report;
use crate::admin::voters::{
    ActiveQuorum, ChangeOutcome, ControllerChange, attempt_change, request_to_add,
};
use crate::client::kafka_client::BootstrapControllers;
use crate::describe::many;
use crate::ids::{BrokerId, listed};
use crate::settings::listeners::join;
use crate::text_escaping::escape_line;

/// How long a change is repeated while a new voter starts or catches up, or a leader is elected.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(60);
/// How long a removal waits for other voters that are behind.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct AddControllerArgs {
    /// The properties file of the new controller; by default the environment variables configure it.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The properties file, instead of the argument FILE.
    #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
    config: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Add it. Without this option, only the plan is shown.
    #[arg(short, long)]
    yes: bool,
}

#[derive(Debug, Args)]
pub(super) struct RemoveControllerArgs {
    /// The node id of the controller.
    #[arg(value_name = "ID")]
    id: i32,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Also delete its registration, which needs metadata.version 4.4-IV2. A controller that still runs registers again.
    #[arg(long)]
    unregister: bool,
    /// Remove it. Without this option, only the plan is shown.
    #[arg(short, long)]
    yes: bool,
}

pub(super) fn run_add_controller(args: &AddControllerArgs) -> Result<ExitCode> {
    let settings = load_settings(args.file.as_deref().or(args.config.as_deref()), &[])?;
    let controllers = args.connection.controllers_of_node(&settings)?;
    let request = request_to_add(settings)?;
    let id = BrokerId(request.voter_id);
    block_on(async {
        let quorum = ActiveQuorum::find(&controllers).await?;
        let cluster_id = request.cluster_id.as_deref().unwrap_or_default();
        ensure!(
            cluster_id == quorum.cluster_id,
            "node {} is formatted for cluster {cluster_id}, but the controllers belong to cluster {}",
            id.0,
            quorum.cluster_id
        );
        let mut voters = other_voters(&quorum, id);
        voters.push(id);
        let voters = format_voters(voters);
        if quorum.has_added(&request) {
            return print_outcome(
                &format!("Controller {} is a voter already.\n{voters}", id.0),
                true,
            );
        }
        if !args.yes {
            let addresses = request.listeners.iter().map(|it| join(&it.host, it.port));
            let addresses = addresses.collect::<Vec<_>>().join(", ");
            return print_plan(&format!(
                "Controller {} would be added, at {addresses}.\n{voters}",
                id.0
            ));
        }
        let change = ControllerChange::AddVoter(Box::new(request));
        make_change(&controllers, &change).await?;
        print_outcome(&format!("Controller {} is added.\n{voters}", id.0), true)
    })?
}

/// The exit status is 2 if the other voters cannot do without it.
pub(super) fn run_remove_controller(args: &RemoveControllerArgs) -> Result<ExitCode> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let (id, number) = (BrokerId(args.id), args.id);
    block_on(async {
        let quorum = ActiveQuorum::find(&controllers).await?;
        let others = other_voters(&quorum, id);
        let is_voter = quorum.voter(id).is_some();
        ensure!(!others.is_empty(), "controller {number} is the only voter: add another one first");
        ensure!(
            is_voter || args.unregister,
            "node {number} is not a voter; the voters are {}",
            listed(others.iter().copied())
        );
        if is_voter {
            // Without a running majority of the others, the change could not be committed, and would stop all writes.
            let nodes = [number];
            let check = async || fetch_stop_report(&controllers, &nodes).await;
            let limit = TimeLimit::new(CATCH_UP_TIME_MAX);
            let report = limit.repeat_request(Ok(check().await?), check, refusal_reasons).await?;
            if !report.can_stop {
                let reasons = report.reasons.iter().map(|it| format!("\n  {}.", escape_line(it)));
                let reasons: String = reasons.collect();
                let text = format!(
                    "Controller {number} cannot be removed now.{reasons}\nStart or remove the controllers that are down first."
                );
                return print_outcome(&text, false);
            }
            let voters = format_voters(others);
            if args.yes {
                make_change(&controllers, &ControllerChange::RemoveVoter(id)).await?;
                print_line(&format!("Controller {number} is removed. Stop it.\n{voters}"))?;
            } else {
                print_line(&format!("Controller {number} would be removed.\n{voters}"))?;
            }
        }
        match (args.yes, args.unregister) {
            (false, true) => print_plan(&format!("Controller {number} would be unregistered.")),
            (false, false) => print_outcome(NOTHING_CHANGED, true),
            (true, true) => {
                make_change(&controllers, &ControllerChange::Unregister(id)).await?;
                print_outcome(&format!("Controller {number} is not registered any more."), true)
            }
            (true, false) => Ok(ExitCode::SUCCESS),
        }
    })?
}

const NOTHING_CHANGED: &str = "Nothing was changed. With --yes, this is done.";

fn print_plan(text: &str) -> Result<ExitCode> {
    print_outcome(&format!("{text}\n{NOTHING_CHANGED}"), true)
}

async fn make_change(controllers: &BootstrapControllers, change: &ControllerChange) -> Result<()> {
    let limit = TimeLimit::new(CHANGE_TIME_MAX);
    let attempt = async || Box::pin(attempt_change(controllers, change)).await;
    let obstacle = |outcome: &ChangeOutcome| match outcome {
        ChangeOutcome::Pending(reason) => Some(reason.clone()),
        ChangeOutcome::Done | ChangeOutcome::Refused(_) => None,
    };
    match limit.repeat_request(attempt().await, attempt, obstacle).await? {
        ChangeOutcome::Done => Ok(()),
        ChangeOutcome::Refused(refusal) => Err(refusal.into()),
        ChangeOutcome::Pending(reason) => bail!(
            "the change is not complete after {CHANGE_TIME_MAX:?}, and the command can be repeated: {reason}"
        ),
    }
}

fn other_voters(quorum: &ActiveQuorum, id: BrokerId) -> Vec<BrokerId> {
    quorum.description.voters.iter().map(|voter| voter.id).filter(|other| *other != id).collect()
}

/// The voters after a change, and what they tolerate.
fn format_voters(mut ids: Vec<BrokerId>) -> String {
    ids.sort_unstable();
    let failures = many(ids.len().saturating_sub(1) / 2, "failure");
    format!("With the voters {}, the quorum tolerates {failures}.", listed(ids))
}
