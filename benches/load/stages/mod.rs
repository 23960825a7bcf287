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

use crate::floor;
use crate::plan::Size;
use crate::report::Sheet;
use crate::subject::{Site, Subject};

/// Brokers that are registered wherever topics are created.
const BROKERS: i32 = 10;
/// Longest that a stage may take with one subject, beside the load that the command line asks for.
const PATIENCE: Duration = Duration::from_secs(300);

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
    pub(crate) fn about(self) -> String {
        let value = self.to_possible_value();
        let help = value.as_ref().and_then(|it| it.get_help());
        help.map(ToString::to_string).unwrap_or_default()
    }

    /// Whether this subject runs this stage in this run. Kafka's append linger only affects stages that wait for single
    /// writes; stages that take a JVM minutes run once.
    fn concerns(self, subject: Subject, run: u32) -> bool {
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
    turns: &[Subject],
    site: &Site,
    size: &Size,
    sheet: &mut Sheet,
) {
    let mut turns = turns.to_vec();
    turns.retain(|subject| stage.concerns(*subject, run));
    if stage == Stage::Idle {
        // Nothing happens in it, so all wait at the same time.
        return idle::measure(&turns, site, size, sheet).await;
    }
    for subject in turns {
        let work = AssertUnwindSafe(measure_one(stage, subject, site, size, sheet)).catch_unwind();
        let done = tokio::time::timeout(PATIENCE + size.steady, work).await;
        let done = match done.context("it does not come to an end") {
            Ok(Ok(done)) => done,
            Ok(Err(_)) => Err(anyhow!("it panicked")),
            Err(late) => Err(late),
        };
        if let Err(error) = done {
            sheet.trouble(subject, format!("{}: {error:#}", stage.about()));
        }
    }
}

async fn measure_one(
    stage: Stage,
    subject: Subject,
    site: &Site,
    size: &Size,
    sheet: &mut Sheet,
) -> Result<()> {
    if !matches!(stage, Stage::Image | Stage::Failover | Stage::BrokerCrash | Stage::Lan) {
        let floor = floor::measure(site.work(), size.syncs, Duration::ZERO)?;
        sheet.note(subject, "floor.p50", floor.ms(0.5));
        sheet.note(subject, "floor.p99", floor.ms(0.99));
    }
    match stage {
        Stage::Start => restart::measure(subject, site, size, sheet).await,
        Stage::Image => image::measure(sheet),
        Stage::Load => load::measure(subject, site, size, sheet).await,
        Stage::Three => load::measure_three(subject, site, size, sheet).await,
        Stage::Propagate => propagate::measure(subject, site, size, sheet).await,
        Stage::Scale => scale::measure(subject, site, size, sheet).await,
        Stage::History => history::measure(subject, site, size, sheet).await,
        Stage::Fencing => fencing::measure(subject, site, size, sheet).await,
        Stage::Heartbeats => heartbeats::measure(subject, site, size, sheet).await,
        Stage::Locked => tls_load::measure(subject, site, size, sheet).await,
        Stage::Hostile => hostile::measure(subject, site, size, sheet).await,
        Stage::Failover => failover::measure(subject, site, size, sheet).await,
        Stage::BrokerCrash => broker_crash::measure(subject, site, sheet).await,
        Stage::Lan => failover::measure_lan(site, size, sheet).await,
        Stage::Backup => backup::measure(site, size, sheet).await,
        Stage::Switch => migration::measure(site, sheet).await,
        Stage::Moves => moves::measure(site, size, sheet).await,
        Stage::Policy => policy::measure(site, size, sheet).await,
        Stage::CanStop => maintenance::measure(site, size, sheet).await,
        Stage::Idle => Ok(()),
    }
}
