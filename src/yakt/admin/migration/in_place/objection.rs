//! How the voters give up a migration to Kafka because a log has marked partitions that the operator has not confirmed.
//!
//! Marks end only under a leader, so the voters have to run YAKt again. Their logs and their codes can differ, so they
//! agree on it, or some would wait while the others lack a majority:
//!
//! * A voter with such a log objects, and so does every voter that reads an objection. Each report has all that its voter
//!   has learned, so the last voter can end although the others have gone.
//! * Nobody seals while a voter objects. A seal that exists already overrules all objections.
//! * A voter ends when all voters are known to object or to run YAKt. If a voter is missing, it could be sealed. So the others
//!   end without it only if one of them has objected since its first report, because a seal needs the consent of all.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::next_step::MigrationStep;
use super::stages::{MigrationStage, PeerState, VoterReport};
use yakt_core::base::ids::BrokerId;
use yakt_core::base::text::phrases::nodes_text;

/// What a voter that gives up the migration knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Objection {
    /// The voters whose logs have marks that are not confirmed.
    pub marked_voters: BTreeSet<i32>,
    /// The voters that object, or run YAKt.
    pub withdrawn_voters: BTreeSet<i32>,
    /// Whether one of them has never consented, so that no directory can be sealed.
    pub excludes_seal: bool,
}

impl Objection {
    /// The objection of a voter to its own log. `is_first_attempt`: it has not reported before.
    pub(super) fn of_voter(id: i32, is_first_attempt: bool) -> Self {
        let voters = BTreeSet::from([id]);
        Self {
            marked_voters: voters.clone(),
            withdrawn_voters: voters,
            excludes_seal: is_first_attempt,
        }
    }

    /// The cause, as a sentence without its period.
    pub(super) fn cause(&self) -> String {
        let voters = Vec::from_iter(self.marked_voters.iter().copied().map(BrokerId));
        format!(
            "the marked partitions in the metadata log of {} are not confirmed",
            nodes_text("controller", &voters)
        )
    }

    fn merged_with(mut self, other: &Self) -> Self {
        self.marked_voters.extend(&other.marked_voters);
        self.withdrawn_voters.extend(&other.withdrawn_voters);
        self.excludes_seal |= other.excludes_seal;
        self
    }
}

/// The step of a voter if an objection holds. `reports` are those of this migration, its own among them.
pub(super) fn step_on_objection(
    local_report: &VoterReport,
    reports: &[&VoterReport],
    peers: &[(i32, PeerState)],
) -> Option<MigrationStep> {
    if reports.iter().any(|report| report.stage != MigrationStage::Stopped) {
        return None;
    }
    let mut objections = reports.iter().filter_map(|report| report.objection.as_ref());
    let first_objection = objections.next()?.clone();
    let mut objection = objections.fold(first_objection, Objection::merged_with);
    let running_peers = peers.iter().filter(|(_, peer)| matches!(peer, PeerState::Yakt { .. }));
    objection.withdrawn_voters.extend(running_peers.map(|(id, _)| *id));
    objection.withdrawn_voters.insert(local_report.node_id);
    if local_report.objection.as_ref() != Some(&objection) {
        return Some(MigrationStep::Object(objection));
    }

    let voters = &local_report.voters;
    let is_withdrawn = |id: &i32| objection.withdrawn_voters.contains(id);
    let knows_less = |id: &i32| {
        reports.iter().any(|it| it.node_id == *id && it.objection != local_report.objection)
    };
    let awaited_voters = voters.iter().filter(|id| !is_withdrawn(id) || knows_less(id));
    let awaited_voters = Vec::from_iter(awaited_voters.copied().map(BrokerId));
    if awaited_voters.is_empty() {
        return Some(MigrationStep::GiveUp);
    }
    let reason = format!(
        "the migration cannot continue, and {} must give it up, too, or run YAKt",
        nodes_text("controller", &awaited_voters)
    );
    let withdrawn_count = voters.iter().filter(|id| is_withdrawn(id)).count();
    // A minority would get no leader.
    let is_enough = withdrawn_count == voters.len()
        || (objection.excludes_seal && withdrawn_count > voters.len() / 2);
    Some(if is_enough { MigrationStep::GiveUpSoon(reason) } else { MigrationStep::Wait(reason) })
}

#[cfg(test)]
mod tests;
