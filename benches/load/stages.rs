//! Defines the stages that run against each subject. A stage that fails for a subject records a note as its result.

mod backup;
mod broker_cost;
mod broker_crash;
mod change_streams;
mod consistent_reads;
mod failover;
mod fencing;
mod fleet;
mod heartbeats;
mod history;
mod hostile;
mod idle;
mod large;
mod load;
mod tls_load;
mod maintenance;
mod many_polls;
mod metadata_speed;
mod metadata_storm;
mod moves;
mod observe;
mod policy;
mod power_loss;
mod propagate;
mod restart;
pub(crate) mod scale;
mod secured;
mod migration;
mod stock_broker;
mod team_polls;
mod topics;

use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use clap::ValueEnum;
use futures::FutureExt;
use testkit::cluster::{Environment, Subject};

use crate::plan::Workload;
use crate::results::Results;

/// Brokers that are registered wherever topics are created.
const BROKERS: i32 = 10;
/// The longest run of a stage with one subject, beside the load of `--steady`.
const STAGE_TIMEOUT: Duration = Duration::from_secs(1_800);

/// One part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Stage {
    /// From exec to the first responses, and the first writes
    Start,
    /// Resident memory and CPU time of a fresh, empty controller
    Idle,
    /// CreateTopics and AllocateProducerIds, one at a time and many
    Load,
    /// CreateTopics at the leader of three controllers
    Three,
    /// BrokerRegistration, one at a time and many
    Register,
    /// TLS, SCRAM and 100,000 ACLs: new connections, CreateTopics, Metadata and a snapshot
    Secured,
    /// From a creation to the observers of the log
    Propagate,
    /// Up to two million partitions: creation, memory, disk, catch-up and restart
    Scale,
    /// Past states of a million partitions
    Past,
    /// All pages of /v1/deltas
    Deltas,
    /// Every route, API and command that reads, and writes beside it
    Reads,
    /// Writes and heartbeats beside Metadata requests for all topics
    Metadata,
    /// A thousand programs poll for changes
    Polls,
    /// One change reaches 10,000 waiting polls or streams
    ManyPolls,
    /// 1,000 users with few rights poll a million partitions while a broker fails
    TeamPolls,
    /// Small reads over HTTP at a follower, beside etcd if it is installed
    ConsistentReads,
    /// Metadata for one topic and for all, beside a warm stock broker
    MetadataSpeed,
    /// Writes and heartbeats at the leader of three, while 1,000 clients request all Metadata
    MetadataStorm,
    /// Streams of changes
    History,
    /// A thousand brokers send heartbeats
    Heartbeats,
    /// Creations and heartbeats over TLS, after a login
    Locked,
    /// A broker that leads a hundred thousand partitions stops sending heartbeats
    Fencing,
    /// The logs of up to a million offline partitions are compared after a power loss
    PowerLoss,
    /// Connections that announce more than they send, and many idle and hostile ones
    Hostile,
    /// Three controllers, whose leader is killed, or stopped
    Failover,
    /// A stock broker is killed while a producer writes to it
    BrokerCrash,
    /// What streams of changes cost a stock broker; Apache's controller has its default linger
    BrokerCost,
    /// Three controllers with the timeouts of a LAN: steady load, then elections by timeout
    Lan,
    /// Backup of a million partitions beside a load, and their restore
    Backup,
    /// YAKt replaces three of Apache's controllers
    Switch,
    /// Writes and heartbeats while a broker is decommissioned
    Moves,
    /// CreateTopics with 100 rules for topics, and writes beside the list of violations
    Policy,
    /// can-stop with 1,000 brokers and a million partitions, and writes beside it
    CanStop,
    /// yakt observe follows a controller with a million partitions
    Observe,
    /// Failures with three controllers, 2,000 brokers and millions of partitions
    Fleet,
}

impl Stage {
    /// The name in `--only`.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// The text of `--help`.
    pub(crate) fn description(self) -> String {
        let value = self.to_possible_value();
        let help = value.as_ref().and_then(|value| value.get_help());
        help.map(ToString::to_string).unwrap_or_default()
    }

    /// Whether the stage runs on the cluster of `large`.
    pub(crate) fn shares_cluster(self) -> bool {
        matches!(self, Self::Past | Self::Deltas | Self::Reads | Self::Metadata | Self::Polls)
    }

    /// Whether this subject is measured in this stage.
    pub(crate) fn applies_to(self, subject: Subject) -> bool {
        subject == Subject::Yakt
            || matches!(
                self,
                Self::Start
                    | Self::Idle
                    | Self::Load
                    | Self::Three
                    | Self::Register
                    | Self::Secured
                    | Self::Scale
                    | Self::MetadataSpeed
                    | Self::Fencing
                    | Self::Failover
                    | Self::BrokerCrash
                    | Self::BrokerCost
                    | Self::Observe
                    | Self::Fleet
            )
    }

    /// How often the stage starts its controllers.
    fn run_count(self, subject: Subject, workload: &Workload) -> u32 {
        match (self, subject) {
            (Self::Start | Self::BrokerCost, _)
            | (Self::BrokerCrash | Self::PowerLoss, Subject::Yakt) => workload.run_count,
            // These repeat their measurements themselves.
            (
                Self::Load
                | Self::Three
                | Self::Register
                | Self::Secured
                | Self::Scale
                | Self::ConsistentReads
                | Self::MetadataSpeed
                | Self::MetadataStorm,
                _,
            ) => 1,
            (_, Subject::Yakt) => workload.minor_run_count,
            _ => 1,
        }
    }
}

/// Measures one stage, or several that share a cluster, and replaces their results. Failures are recorded there.
pub(crate) async fn measure_stage_group(
    stages: &[Stage],
    subjects: &[Subject],
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) {
    let stage = stages[0];
    let mut subjects = subjects.to_vec();
    subjects.retain(|subject| stage.applies_to(*subject));
    if subjects.is_empty() {
        return;
    }
    if stage.shares_cluster() {
        return Box::pin(large::measure_large_cluster(stages, env, workload, results)).await;
    }
    results.enter_stage(stage);
    for subject in &subjects {
        results.clear_stage(stage, *subject);
    }
    if stage == Stage::Idle {
        return idle::measure_idle_usage(&subjects, env, workload, results).await;
    }
    // The subjects alternate, so that a change of the machine's speed affects both.
    for run_index in 0..workload.run_count {
        for &subject in
            subjects.iter().filter(|subject| run_index < stage.run_count(**subject, workload))
        {
            let start = Instant::now();
            let work = Box::pin(measure_stage(stage, subject, env, workload, results));
            if let Err(error) = run_catching_panic_and_timeout(work, workload).await {
                results.record_failure(subject, format!("{error:#}"));
            }
            results.record_duration(subject, start.elapsed());
        }
    }
}

/// Turns a panic or a hang of the work into an error.
async fn run_catching_panic_and_timeout(
    work: impl Future<Output = Result<()>>,
    workload: &Workload,
) -> Result<()> {
    let work = AssertUnwindSafe(work).catch_unwind();
    let result = tokio::time::timeout(STAGE_TIMEOUT + workload.steady_load_duration, work).await;
    // A stage with TLS that was ended early has left its connector.
    testkit::client::set_connector(None);
    result.context("the stage timed out")?.map_err(|_| anyhow!("the stage panicked"))?
}

async fn measure_stage(
    stage: Stage,
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    match stage {
        Stage::Start => restart::measure_restart(subject, env, workload, results).await,
        Stage::Load => load::measure_single_node(subject, env, workload, results).await,
        Stage::Three => load::measure_three_nodes(subject, env, workload, results).await,
        Stage::Register => load::measure_registration(subject, env, workload, results).await,
        Stage::Secured => secured::measure_secured_path(subject, env, workload, results).await,
        Stage::Propagate => propagate::measure_propagation(subject, env, workload, results).await,
        Stage::Scale => scale::measure_scaling(subject, env, workload, results).await,
        Stage::ManyPolls => many_polls::measure_many_polls(env, results).await,
        Stage::TeamPolls => team_polls::measure_team_polls(env, results).await,
        Stage::ConsistentReads => {
            consistent_reads::measure_consistent_reads(env, workload, results).await
        }
        Stage::MetadataSpeed => {
            metadata_speed::measure_metadata_speed(subject, env, workload, results).await
        }
        Stage::MetadataStorm => {
            metadata_storm::measure_metadata_storm(env, workload, results).await
        }
        Stage::History => history::measure_history(subject, env, workload, results).await,
        Stage::Fencing => fencing::measure_fencing(subject, env, results).await,
        Stage::PowerLoss => power_loss::measure_power_loss(env, results).await,
        Stage::Heartbeats => heartbeats::measure_heartbeats(subject, env, workload, results).await,
        Stage::Locked => tls_load::measure_tls_load(subject, env, workload, results).await,
        Stage::Hostile => hostile::measure_hostile_clients(subject, env, workload, results).await,
        Stage::Failover => failover::measure_failover(subject, env, workload, results).await,
        Stage::BrokerCrash => broker_crash::measure_broker_crash(subject, env, results).await,
        Stage::BrokerCost => {
            broker_cost::measure_broker_cost(subject, env, workload, results).await
        }
        Stage::Lan => failover::measure_lan_failover(env, workload, results).await,
        Stage::Backup => backup::measure_backup(env, workload, results).await,
        Stage::Switch => migration::measure_migration(env, results).await,
        Stage::Moves => moves::measure_partition_moves(env, workload, results).await,
        Stage::Policy => policy::measure_policy(env, workload, results).await,
        Stage::CanStop => maintenance::measure_maintenance_checks(env, workload, results).await,
        Stage::Observe => observe::measure_observer(subject, env, workload, results).await,
        Stage::Fleet => fleet::measure_fleet(subject, env, workload, results).await,
        Stage::Idle
        | Stage::Past
        | Stage::Deltas
        | Stage::Reads
        | Stage::Metadata
        | Stage::Polls => unreachable!("`measure` runs these stages itself"),
    }
}
