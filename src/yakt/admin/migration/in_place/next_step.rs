//! What a voter does next in a migration in place, from its own report and the answers of all other voters.

use std::cmp::Reverse;

use super::objection::{Objection, step_on_objection};
use super::stages::{MigrationStage, MigrationTarget, PeerState, VoterReport};

/// The next step of a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MigrationStep {
    /// Nothing yet, for this reason.
    Wait(String),
    /// Keep the old controller from starting.
    Seal,
    /// Offer its log to the others.
    Export,
    /// Replace its files with its own converted log, and end.
    InstallOwnLog,
    /// Replace its files with the export of this voter, and end.
    Download(i32),
    /// Set its files aside and end: the new quorum has the log.
    StartEmpty,
    /// Report this objection from now on.
    Object(Objection),
    /// End without a change, so that YAKt runs again.
    GiveUp,
    /// Wait for this reason, and give up if that lasts.
    GiveUpSoon(String),
}

/// Decides for the voter `local_report`. `peers` has all other voters, by id.
pub(crate) fn next_step(local_report: &VoterReport, peers: &[(i32, PeerState)]) -> MigrationStep {
    if local_report.stage == MigrationStage::Exported {
        return step_after_export(peers);
    }
    // A log that is not sealed was never compared with the selected one.
    let may_drop_log = local_report.stage == MigrationStage::Sealed || local_report.log.is_none();
    if let Some(step) = follow_selected_voter(local_report, peers).filter(|_| may_drop_log) {
        return step;
    }
    let mut reports = vec![local_report];
    let mut wait_reasons = Vec::new();
    for (id, peer) in peers {
        match peer_report(local_report, *id, peer) {
            Ok(report) => reports.push(report),
            Err(reason) => wait_reasons.push(format!("controller {id} {reason}")),
        }
    }
    if let Some(step) = step_on_objection(local_report, &reports, peers) {
        return step;
    }
    if !wait_reasons.is_empty() {
        return MigrationStep::Wait(wait_reasons.join("; "));
    }
    // Every committed record is in one of the logs of any majority.
    let with_log = reports.iter().filter(|report| report.log.is_some()).count();
    if with_log <= reports.len() / 2 {
        return MigrationStep::Wait(format!(
            "only {with_log} of {} controllers have a metadata log, so committed records may be missing. Restore their \
             volumes, or use yakt recover. A new cluster needs no migration",
            reports.len()
        ));
    }
    if local_report.stage == MigrationStage::Stopped {
        return MigrationStep::Seal;
    }
    if let Some(unsealed_report) =
        reports.iter().find(|report| report.stage == MigrationStage::Stopped)
    {
        return MigrationStep::Wait(format!(
            "controller {} has not reached all other controllers yet",
            unsealed_report.node_id
        ));
    }
    let newest_report = reports.iter().max_by_key(|report| (report.log, Reverse(report.node_id)));
    match (
        newest_report.map(|report| report.node_id).filter(|id| *id != local_report.node_id),
        local_report.target,
    ) {
        (Some(id), _) => {
            MigrationStep::Wait(format!("controller {id} has the newest log, and converts it"))
        }
        (None, MigrationTarget::Yakt) => MigrationStep::InstallOwnLog,
        (None, MigrationTarget::Kafka) => MigrationStep::Export,
    }
}

/// The export is needed until all other voters run with it.
fn step_after_export(peers: &[(i32, PeerState)]) -> MigrationStep {
    match peers.iter().find(|(_, peer)| *peer != PeerState::Kafka) {
        Some((id, _)) => MigrationStep::Wait(format!("controller {id} has not started Kafka yet")),
        None => MigrationStep::InstallOwnLog,
    }
}

/// The step of a voter whose log is not needed, if the selected one is converted already.
fn follow_selected_voter(
    local_report: &VoterReport,
    peers: &[(i32, PeerState)],
) -> Option<MigrationStep> {
    let count = |state: PeerState| peers.iter().filter(|(_, peer)| *peer == state).count();
    if local_report.target == MigrationTarget::Yakt {
        return (count(PeerState::Yakt { has_log: true }) > 0).then_some(MigrationStep::StartEmpty);
    }
    let has_exported = |(id, peer): &&(i32, PeerState)| {
        peer_report(local_report, *id, peer)
            .is_ok_and(|report| report.stage == MigrationStage::Exported)
    };
    if let Some((id, _)) = peers.iter().find(has_exported) {
        return Some(MigrationStep::Download(*id));
    }
    (count(PeerState::Kafka) > local_report.voters.len() / 2).then_some(MigrationStep::StartEmpty)
}

/// The report of a voter that takes part in the same migration; else the rest of a sentence that begins with its name.
fn peer_report<'a>(
    local_report: &VoterReport,
    id: i32,
    peer: &'a PeerState,
) -> Result<&'a VoterReport, String> {
    let report = match peer {
        PeerState::Migrating(report) => report,
        PeerState::Kafka => return Err("runs Apache Kafka".to_owned()),
        PeerState::Yakt { .. } => return Err("runs YAKt".to_owned()),
        PeerState::Unknown(reason) => return Err(format!("does not answer: {reason}")),
    };
    if report.node_id != id {
        Err(format!("has the same address as node {}", report.node_id))
    } else if report.cluster_id != local_report.cluster_id {
        Err(format!("belongs to cluster {}", report.cluster_id))
    } else if report.voters != local_report.voters {
        Err("has other controller.quorum.voters".to_owned())
    } else if report.target != local_report.target {
        Err(format!("migrates to {}", report.target))
    } else {
        Ok(report)
    }
}

#[cfg(test)]
mod tests;
