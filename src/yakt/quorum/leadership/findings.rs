//! Names the cause when this node syncs, commits or elects badly. Each finding is a problem in the health of the cluster.

use std::time::Duration;

use tokio::time::Instant;

use super::machine::{LeadershipMachine, NodeSituation, ResignReason, Role};
use crate::quorum::latencies::Latencies;
use yakt_core::base::locks::lock;
use yakt_core::observations::node_findings::FindingKind;

/// A disk is slow if one sync takes the first time, or several in a row take the second.
const SLOW_SYNC_TIMES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_millis(900));
/// A request can wait for two entries, and the status must not be healthy after writes have failed for 10 seconds.
const ENTRY_TIME_MAX: Duration = Duration::from_secs(4);
/// So many recently lost leaders are reported.
const FREQUENT_ELECTIONS: usize = 4;

/// Updates the findings and the metrics after a step.
pub(super) fn update(
    machine: &LeadershipMachine,
    node: &NodeSituation,
    latencies: &Latencies,
    now: Instant,
) {
    let Latencies { sync_times, context } = latencies;
    let findings = context.connection_security().findings();
    // Returns the observation if it is new.
    let report = |kind, subject, observation: Option<String>| {
        let Some(observation) = observation else {
            findings.clear(kind, subject);
            return None;
        };
        findings.set(kind, subject, observation.clone()).then_some(observation)
    };
    let limits = &node.limits;

    let (running_time, sustained_time) = (sync_times.running_time(), sync_times.sustained_time());
    let slow_disk = if running_time > SLOW_SYNC_TIMES.0 {
        Some(format!(
            "a sync of the metadata log has not returned for {} s",
            running_time.as_secs()
        ))
    } else {
        let ms = sustained_time.as_millis();
        (sustained_time > SLOW_SYNC_TIMES.1)
            .then(|| format!("syncs of the metadata log take {ms} ms"))
    };
    if let Some(observation) = report(FindingKind::SlowDisk, "", slow_disk) {
        tracing::warn!("the disk of this node is slow: {observation}");
    }

    let (count, minutes) =
        (machine.lease.lost_leader_count(limits, now), limits.memory.as_secs() / 60);
    let elections = (count >= FREQUENT_ELECTIONS)
        .then(|| format!("{count} leaders became silent and were replaced in {minutes} minutes"));
    if let Some(observation) = report(FindingKind::FrequentElections, "", elections) {
        tracing::warn!("elections are frequent: {observation}");
    }

    let (stalled_commits, voters) = match (&machine.role, &node.quorum) {
        (Role::Leader(term), Some(quorum)) => {
            let time = Some(term.progress.entry_time(now)).filter(|time| *time > ENTRY_TIME_MAX);
            (
                time.map(|it| format!("a write waits {} s for its commit", it.as_secs())),
                &quorum.voters[..],
            )
        }
        _ => (None, &[][..]),
    };
    if let Some(observation) = report(FindingKind::StalledCommits, "", stalled_commits) {
        tracing::warn!("metadata writes do not complete: {observation}");
    }

    // The reason of a resignation is reported for a while, since the node no longer notices the fault.
    let recent_reasons = || machine.recent_resignations(limits.stand_back, now);
    let stuck_voters = voters.iter().filter(|voter| voter.overdue_time > limits.stall);
    let ids: Vec<_> = stuck_voters.map(|voter| voter.id.to_string()).collect();
    let slow_link = if ids.is_empty() {
        recent_reasons()
            .find(|it| **it == ResignReason::StuckEntries)
            .map(|it| it.text().to_owned())
    } else {
        Some(format!(
            "its heartbeats reach controller {}, but its entries do not",
            ids.join(" and ")
        ))
    };
    if let Some(observation) = report(FindingKind::SlowLink, "", slow_link) {
        tracing::warn!("a link of this node drops data: {observation}");
    }
    let unreached = recent_reasons().find(|reason| reason.is_about_brokers());
    let text = "it has resigned because most brokers made no progress on their link to it";
    report(FindingKind::SlowLink, "brokers", unreached.map(|_| text.to_owned()));

    lock(context.observation()).sync_running_ms = running_time.as_millis() as i64;
    let metrics = sync_times.metrics();
    metrics.sync_running_ms.set(running_time.as_millis() as i64);
    let round_trips = context.round_trips().recent().into_iter();
    *lock(&metrics.round_trip_seconds) =
        round_trips.map(|(id, time)| (id, time.as_secs_f64())).collect();
}
