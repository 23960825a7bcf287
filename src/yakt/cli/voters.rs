//! `yakt add-controller` and `yakt remove-controller`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Args;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::AddRaftVoterRequest;

use super::cluster_args::{ClusterArgs, ConnectionArgs};
use super::maintenance::{print_outcome, reasons_to_wait};
use super::waiting::{TimeLimit, print_waiting};
use super::{block_on, load_settings, print_line};
use crate::admin::maintenance::fetch_stop_report;
use crate::admin::voters::{
    ActiveQuorum, ChangeOutcome, ControllerChange, attempt_change, request_to_add,
};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::leader_search::NoLeader;
use crate::client::properties_file::read_properties;
use yakt_core::base::ids::{BrokerId, ReplicaState, listed};
use yakt_core::base::refusal::Refusal;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::count_text;
use yakt_core::health::is_unresponsive;
use yakt_core::settings::listeners::join;

/// How long a change is repeated while a new voter starts or catches up, or a leader is elected.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(60);
/// How long a command waits for a leader before a change, and a removal for other voters that are behind.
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
    /// Also delete its registration, which needs metadata.version 4.4-IV2.
    #[arg(long)]
    unregister: bool,
    /// Remove it. Without this option, only the plan is shown.
    #[arg(short, long)]
    yes: bool,
}

pub(super) fn run_add_controller(args: &AddControllerArgs) -> Result<ExitCode> {
    // Kafka's tool takes the controller's file as --command-config.
    let is_of_node =
        |file: &&Path| read_properties(file).is_ok_and(|it| it.contains_key("node.id"));
    let file = args.file.as_deref().or(args.config.as_deref());
    let settings = match (load_settings(file, &[]), file) {
        (Ok(settings), None) if !settings.given.contains_key("node.id") => {
            load_settings(args.connection.command_config().filter(is_of_node), &[])?
        }
        (settings, _) => settings?,
    };
    let controllers = args.connection.controllers_of_node(&settings)?;
    let request = request_to_add(settings)?;
    block_on(async {
        let command = VoterCommand::begin(&controllers, args.yes, print_waiting).await?;
        print_outcome(&command.add(request).await?, true)
    })?
}

/// The exit status is 2 if the other voters cannot do without it.
pub(super) fn run_remove_controller(args: &RemoveControllerArgs) -> Result<ExitCode> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let (id, number) = (BrokerId(args.id), args.id);
    block_on(async {
        let command = VoterCommand::begin(&controllers, args.yes, print_waiting).await?;
        if command.quorum.voter(id).is_some() || !args.unregister {
            match command.remove(id).await? {
                Ok(text) => print_line(&text)?,
                Err(refusal) => return print_outcome(&refusal, false),
            }
        } else if let Some(text) = command.cancel_addition(id).await? {
            print_line(&text)?;
        }
        match (args.yes, args.unregister) {
            (false, true) => print_outcome(
                &format!("Controller {number} would be unregistered.\n{NOTHING_CHANGED}"),
                true,
            ),
            (false, false) => print_outcome(NOTHING_CHANGED, true),
            (true, true) => {
                command.make_change(&ControllerChange::Unregister(id)).await?;
                print_outcome(&format!("Controller {number} is not registered any more."), true)
            }
            (true, false) => Ok(ExitCode::SUCCESS),
        }
    })?
}

const NOTHING_CHANGED: &str = "Nothing was changed. With --yes, this is done.";

/// Both commands without their options and their output, so that the simulation can run them.
pub(crate) struct VoterCommand {
    controllers: BootstrapControllers,
    /// The quorum before the change.
    quorum: ActiveQuorum,
    is_confirmed: bool,
    report_wait: fn(&str),
}

impl VoterCommand {
    /// Finds the leader, also during an election.
    pub(crate) async fn begin(
        controllers: &BootstrapControllers,
        is_confirmed: bool,
        report_wait: fn(&str),
    ) -> Result<Self> {
        let find = async || Box::pin(ActiveQuorum::find(controllers)).await;
        let mut result = find().await;
        if result.as_ref().is_err_and(|error| error.is::<NoLeader>()) {
            let limit = TimeLimit::new(CATCH_UP_TIME_MAX).reporting_to(report_wait);
            result = limit.repeat_request(result, find, |_| None).await;
        }
        let quorum = result?;
        Ok(Self {
            controllers: quorum.all_controllers(controllers),
            quorum,
            is_confirmed,
            report_wait,
        })
    }

    /// Returns the text of the result or of the plan.
    pub(crate) async fn add(&self, request: AddRaftVoterRequest) -> Result<String> {
        let (quorum, id) = (&self.quorum, request.voter_id);
        let cluster_id = request.cluster_id.as_deref().unwrap_or_default();
        ensure!(
            cluster_id == quorum.cluster_id,
            "node {id} is formatted for cluster {cluster_id}, but the controllers belong to cluster {}",
            quorum.cluster_id
        );
        let mut voters = other_voters(quorum, BrokerId(id));
        voters.push(BrokerId(id));
        let voters = format_voters(quorum, voters);
        if quorum.has_added(&request) {
            return Ok(format!("Controller {id} is a voter already.\n{voters}"));
        }
        if !self.is_confirmed {
            let addresses = request.listeners.iter().map(|it| join(&it.host, it.port));
            let addresses = addresses.collect::<Vec<_>>().join(", ");
            return Ok(format!(
                "Controller {id} would be added, at {addresses}.\n{voters}\n{NOTHING_CHANGED}"
            ));
        }
        self.make_change(&ControllerChange::AddVoter(Box::new(request))).await?;
        Ok(format!("Controller {id} is added.\n{voters}"))
    }

    /// Works like `add`. The inner error says why the other voters cannot do without this one.
    pub(crate) async fn remove(&self, id: BrokerId) -> Result<Result<String, String>> {
        let (others, number) = (other_voters(&self.quorum, id), id.0);
        ensure!(!others.is_empty(), "controller {number} is the only voter: add another one first");
        if self.quorum.voter(id).is_none() {
            if let Some(text) = self.cancel_addition(id).await? {
                return Ok(Ok(text));
            }
            let may_be_joining = !self.is_confirmed && self.quorum.observer_directory(id).is_some();
            let hint =
                if may_be_joining { ". If it is being added, --yes cancels that" } else { "" };
            bail!("node {number} is not a voter; the voters are {}{hint}", listed(others));
        }
        // The leader would refuse it too, but this check says why, and gives the others time to catch up.
        let nodes = [number];
        let check = async || Box::pin(fetch_stop_report(&self.controllers, &nodes)).await;
        let limit = TimeLimit::new(CATCH_UP_TIME_MAX).reporting_to(self.report_wait);
        let report = limit.repeat_request(check().await, check, reasons_to_wait).await?;
        if !report.can_stop {
            let reasons = report.reasons.iter().map(|it| format!("\n  {}.", escape_line(it)));
            let reasons: String = reasons.collect();
            return Ok(Err(format!(
                "Controller {number} cannot be removed now.{reasons}\nStart or remove the controllers that are down first."
            )));
        }
        let voters = format_voters(&self.quorum, others);
        if !self.is_confirmed {
            return Ok(Ok(format!("Controller {number} would be removed.\n{voters}")));
        }
        self.make_change(&ControllerChange::RemoveVoter(id)).await?;
        Ok(Ok(format!("Controller {number} is removed. Stop it.\n{voters}")))
    }

    /// Removes a node that is being added, if the command is confirmed. Returns the text of the result; `None`: nothing is changed.
    async fn cancel_addition(&self, id: BrokerId) -> Result<Option<String>> {
        let directory_id = self.quorum.observer_directory(id).filter(|_| self.is_confirmed);
        let Some(directory_id) = directory_id else { return Ok(None) };
        let only_observes = |error: &anyhow::Error| {
            error
                .downcast_ref::<Refusal>()
                .is_some_and(|it| it.code == ResponseError::VoterNotFound)
        };
        match self.make_change(&ControllerChange::CancelAddition(id, directory_id)).await {
            Err(error) if only_observes(&error) => return Ok(None),
            result => result?,
        }
        let voters = format_voters(&self.quorum, other_voters(&self.quorum, id));
        Ok(Some(format!("Controller {} was being added, and is removed. Stop it.\n{voters}", id.0)))
    }

    async fn make_change(&self, change: &ControllerChange) -> Result<()> {
        let limit = TimeLimit::new(CHANGE_TIME_MAX).reporting_to(self.report_wait);
        let attempt = async || Box::pin(attempt_change(&self.controllers, change)).await;
        let obstacle = |outcome: &ChangeOutcome| match outcome {
            ChangeOutcome::Pending(reason) => Some(reason.clone()),
            ChangeOutcome::Done | ChangeOutcome::Refused(_) => None,
        };
        let reason = match limit.repeat_request(attempt().await, attempt, obstacle).await {
            Ok(ChangeOutcome::Done) => return Ok(()),
            Ok(ChangeOutcome::Refused(refusal)) => return Err(refusal.into()),
            Ok(ChangeOutcome::Pending(reason)) => reason,
            Err(error) => format!("{error:#}"),
        };
        bail!(
            "the change is not complete after {CHANGE_TIME_MAX:?}, and the command can be repeated: {reason}"
        )
    }
}

fn other_voters(quorum: &ActiveQuorum, id: BrokerId) -> Vec<BrokerId> {
    quorum.description.voters.iter().map(|voter| voter.id).filter(|other| *other != id).collect()
}

/// The voters after a change, and what they tolerate.
fn format_voters(quorum: &ActiveQuorum, mut ids: Vec<BrokerId>) -> String {
    ids.sort_unstable();
    let tolerated_count = ids.len().saturating_sub(1) / 2;
    let failures = count_text(tolerated_count, "failure");
    let text = format!("With the voters {}, the quorum tolerates {failures}.", listed(ids.clone()));
    let description = &quorum.description;
    let is_down = |row: &ReplicaState| is_unresponsive(Some(row), description.leader_time);
    let rows = &description.replicas[..description.voters.len()];
    ids.retain(|id| rows.iter().any(|row| row.id == *id && is_down(row)));
    if ids.is_empty() {
        return text;
    }
    let left = count_text(tolerated_count.saturating_sub(ids.len()), "further failure");
    format!("{text} With {} down, as now, it tolerates {left}.", listed(ids))
}
