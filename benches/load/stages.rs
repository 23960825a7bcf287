//! Defines the stages that run against each subject. A stage that fails for a subject records a note as its result.

mod backup;
mod broker_crash;
mod failover;
mod fencing;
mod heartbeats;
mod history;
mod hostile;
mod idle;
pub(crate) mod image;
mod load;
mod tls_load;
mod maintenance;
mod moves;
mod policy;
mod propagate;
mod restart;
mod scale;
mod migration;
mod topics;

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::ValueEnum;
use futures::FutureExt;
use testkit::cluster::{Environment, Subject};

use crate::floor;
use crate::plan::Workload;
use crate::report::Results;

/// Brokers that are registered wherever topics are created.
const BROKERS: i32 = 10;
/// Longest that a stage may take with one subject, beside the load that the command line asks for.
const STAGE_TIMEOUT: Duration = Duration::from_secs(300);

/// One part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Stage {
    /// From exec to the first answers
    Start,
    /// Resident memory and CPU time of a fresh, empty controller
    Idle,
    /// The image alone, from decoded records
    Image,
    /// CreateTopics and AllocateProducerIds, one at a time and many
    Load,
    /// CreateTopics at the leader of three controllers
    Three,
    /// From a creation to those who follow the log
    Propagate,
    /// Up to two million partitions: created, held, caught up with, read again
    Scale,
    /// States of the past, and streams of changes
    History,
    /// Up to a thousand brokers send heartbeats
    Heartbeats,
    /// Creations and heartbeats over TLS, after a login
    Locked,
    /// A broker that leads up to a hundred thousand partitions stops sending heartbeats
    Fencing,
    /// Connections that announce more than they send, and a crowd of idle and hostile ones
    Hostile,
    /// Three controllers, whose leader is killed, or stopped
    Failover,
    /// A stock broker is killed while a producer writes to it
    BrokerCrash,
    /// Three controllers with the timeouts of a LAN: steady load, then elections by timeout
    Lan,
    /// A million partitions backed up beside a load, and brought back
    Backup,
    /// YAKt takes the place of three of Apache's controllers
    Switch,
    /// Writes and heartbeats while a broker is decommissioned
    Moves,
    /// CreateTopics with 100 rules for topics, and writes beside the list of violations
    Policy,
    /// can-stop with 1,000 brokers and a million partitions, and writes beside it
    CanStop,
}

impl Stage {
    /// As the help has it.
    pub(crate) fn description(self) -> String {
        let value = self.to_possible_value();
        let help = value.as_ref().and_then(|value| value.get_help());
        help.map(ToString::to_string).unwrap_or_default()
    }

    /// Whether this subject runs this stage in this run. Kafka's append linger only affects stages that wait for single
    /// writes; stages that take a JVM minutes run once.
    fn applies_to(self, subject: Subject, run: u32) -> bool {
        let is_first = run == 1;
        match (self, subject) {
            (Self::Idle, Subject::Yakt | Subject::Apache) => is_first,
            (Self::Switch, Subject::Yakt) => is_first,
            (Self::Load, Subject::Apache) => is_first,
            (_, Subject::Yakt) | (Self::Load | Self::Propagate, _) => true,
            (Self::Three, _) | (Self::BrokerCrash, Subject::Apache) => is_first,
            (_, Subject::Tuned) | (Self::Image | Self::History | Self::Lan, _) => false,
            (Self::Backup | Self::Switch | Self::Moves | Self::Policy | Self::CanStop, _) => false,
            (Self::Scale | Self::Heartbeats | Self::Locked | Self::Fencing | Self::Failover, _) => {
                is_first
            }
            (Self::Start | Self::Hostile, Subject::Apache) => true,
        }
    }
}

/// Measures one stage, subject after subject. Whatever happens in it, it comes to an end, and what
/// could not be measured is noted.
pub(crate) async fn measure(
    stage: Stage,
    run: u32,
    subjects: &[Subject],
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) {
    let mut subjects = subjects.to_vec();
    subjects.retain(|subject| stage.applies_to(*subject, run));
    if stage == Stage::Idle {
        // Nothing happens in it, so all wait at the same time.
        return idle::measure(&subjects, env, workload, results).await;
    }
    for subject in subjects {
        let work =
            AssertUnwindSafe(measure_one(stage, subject, env, workload, results)).catch_unwind();
        let result = tokio::time::timeout(STAGE_TIMEOUT + workload.steady_duration, work).await;
        let result = match result.context("it does not come to an end") {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(anyhow!("it panicked")),
            Err(timeout_error) => Err(timeout_error),
        };
        if let Err(error) = result {
            results.record_failure(subject, format!("{}: {error:#}", stage.description()));
        }
    }
}

async fn measure_one(
    stage: Stage,
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    if !matches!(stage, Stage::Image | Stage::Failover | Stage::BrokerCrash | Stage::Lan) {
        let floor = floor::measure(env.work_dir(), workload.syncs, Duration::ZERO)?;
        results.record(subject, "floor.p50", floor.quantile_ms(0.5));
        results.record(subject, "floor.p99", floor.quantile_ms(0.99));
    }
    match stage {
        Stage::Start => restart::measure(subject, env, workload, results).await,
        Stage::Image => image::measure(results),
        Stage::Load => load::measure(subject, env, workload, results).await,
        Stage::Three => load::measure_three_nodes(subject, env, workload, results).await,
        Stage::Propagate => propagate::measure(subject, env, workload, results).await,
        Stage::Scale => scale::measure(subject, env, workload, results).await,
        Stage::History => history::measure(subject, env, workload, results).await,
        Stage::Fencing => fencing::measure(subject, env, workload, results).await,
        Stage::Heartbeats => heartbeats::measure(subject, env, workload, results).await,
        Stage::Locked => tls_load::measure(subject, env, workload, results).await,
        Stage::Hostile => hostile::measure(subject, env, workload, results).await,
        Stage::Failover => failover::measure(subject, env, workload, results).await,
        Stage::BrokerCrash => broker_crash::measure(subject, env, results).await,
        Stage::Lan => failover::measure_lan(env, workload, results).await,
        Stage::Backup => backup::measure(env, workload, results).await,
        Stage::Switch => migration::measure(env, results).await,
        Stage::Moves => moves::measure(env, workload, results).await,
        Stage::Policy => policy::measure(env, workload, results).await,
        Stage::CanStop => maintenance::measure(env, workload, results).await,
        Stage::Idle => Ok(()),
    }
}
