//! The problems of the quorum: a missing leader, a second log, and voters that do not follow.
//!
//! The remedy for a voter follows from what this node's last request to it has shown.

use std::collections::{BTreeMap, BTreeSet};

use super::assessment::EVIDENCE_WAIT_MS_MAX;
use super::diagnosis::Diagnosis;
use super::evidence::HealthEvidence;
use super::moved_controller;
use super::notes::{HealthNote, NoteKind};
use super::problem_kinds::ProblemKind::*;
use super::remedies::{fill_template, sentence_about};
use super::remedy_actions::RemedyAction::{self, *};
use crate::base::ids::{BrokerId, Millis, QuorumView, ReplicaState};
use crate::observations::quorum_observation::{HOW_TO_BEGIN_AGAIN, PeerContact};

/// A voter that has not responded, or has lacked records, for longer than this has a problem.
pub(super) const VOTER_FETCH_TIMEOUT_MS: Millis = 5_000;
/// A voter that runs responds to a new leader within this time.
pub const FIRST_RESPONSE_WAIT_MS_MAX: Millis = 1_000;
/// A report that is older than this does not count any more, and one that is missing for as long will not come.
pub const REPORT_AGE_MS_MAX: Millis = 20_000;
/// The request that a voter has answered needs no sync and no large packet, so it does not show these faults.
const CHECKS_OF_ANSWERING_VOTERS: [RemedyAction; 2] = [CheckControllerDisks, CheckControllerLinks];

pub(super) struct ControllerProblems<'a> {
    evidence: &'a HealthEvidence<'a>,
    quorum: &'a QuorumView,
    /// The voters without a recent response, and those that respond but lack records. Only a leader knows them.
    silent_voters: Vec<BrokerId>,
    lagging_voters: Vec<BrokerId>,
}

impl<'a> ControllerProblems<'a> {
    pub(super) fn new(evidence: &'a HealthEvidence<'a>) -> Self {
        let quorum = evidence.view.quorum;
        let (mut silent_voters, mut lagging_voters) = (Vec::new(), Vec::new());
        let followers = quorum.voters.iter().filter(|it| Some(it.id) != quorum.leader);
        for voter in followers.filter(|_| quorum.active || quorum.leads()) {
            let row = evidence.replicas.iter().find(|row| voter.is_replica(row));
            if is_unresponsive(row, evidence.now) {
                silent_voters.push(voter.id);
            } else if row
                .is_some_and(|it| evidence.now - it.last_caught_up_ms > VOTER_FETCH_TIMEOUT_MS)
            {
                lagging_voters.push(voter.id);
            }
        }
        Self { evidence, quorum, silent_voters, lagging_voters }
    }

    pub(super) fn do_all_follow(&self) -> bool {
        self.silent_voters.is_empty() && self.lagging_voters.is_empty()
    }

    /// `None`: Apache's controllers send no reports, so an observer does not make this claim.
    pub(super) fn have_all_reported(&self) -> Option<bool> {
        let has_reported = |id| self.evidence.reports.iter().any(|it| it.id() == id);
        (!self.evidence.view.quorum.observes_apache())
            .then(|| self.quorum.voters.iter().all(|it| has_reported(it.id)))
    }

    /// Whether an unconfirmed voter should be confirmed in a moment.
    pub(super) fn is_evidence_due(&self) -> bool {
        let leading_ms = self.evidence.leading_ms;
        !self.silent_voters.is_empty() && leading_ms < FIRST_RESPONSE_WAIT_MS_MAX
            || !self.lagging_voters.is_empty() && leading_ms < EVIDENCE_WAIT_MS_MAX
            || self.evidence.unreported_ms.values().any(|ms| *ms < EVIDENCE_WAIT_MS_MAX)
    }

    pub(super) fn diagnose(&self) -> Vec<Option<Diagnosis>> {
        let evidence = self.evidence;
        let is_migrated = evidence.view.image.features().handed_over_by().is_some();
        let lacks_leader =
            self.quorum.leader.is_none() && !is_migrated && !evidence.view.quorum.observes_apache();
        let unreported = self.evidence.unreported_ms.iter();
        let (overdue, awaited): (BTreeMap<BrokerId, Millis>, _) =
            unreported.partition(|(_, ms)| **ms > REPORT_AGE_MS_MAX);
        let mut unconfirmed: BTreeSet<_> = awaited.into_keys().collect();
        let (mut silent, mut lagging) = (self.silent_voters.clone(), self.lagging_voters.clone());
        // A new leader has not heard from all.
        if !self.quorum.active || evidence.leading_ms <= VOTER_FETCH_TIMEOUT_MS {
            unconfirmed.extend(silent.drain(..).chain(lagging.drain(..)));
        }
        // A voter whose disk hangs acknowledges nothing, and has its own problem.
        silent.retain(|id| {
            !self
                .evidence
                .reports
                .iter()
                .any(|it| it.id() == *id && it.has_finding(SlowDisks.name()))
        });
        vec![
            NoLeader.when(lacks_leader).map(|it| self.explain_missing_leader(it)),
            self.evidence.is_leader_unreachable.then(|| unreachable_leader(self.quorum.leader)),
            evidence.divergence.map(|text| {
                let problem = match evidence.view.quorum.observes_apache() {
                    true => StaleObserver.of(1, []).advise(CheckControllers),
                    false => {
                        DivergedControllers.of(1, []).advise(CompareControllers).advise(KeepOneLog)
                    }
                };
                problem.edit(|it| it.summary = text.to_owned())
            }),
            UnconfirmedControllers
                .with_actions_at(&Vec::from_iter(unconfirmed), &[AskAgain])
                .filter(|_| !is_migrated),
            UnreportedControllers
                .with_actions_at(&Vec::from_iter(overdue.into_keys()), &[CheckControllerLinks]),
            self.offline_controllers(&silent),
            self.lagging_controllers(lagging),
            MigratedToKafka.when(is_migrated).map(|it| it.advise(FinishMigration)),
        ]
    }

    fn explain_missing_leader(&self, problem: Diagnosis) -> Diagnosis {
        let (observed, own_id) = (&self.evidence.quorum, BrokerId(self.quorum.node_id));
        if !observed.initial_contacts.is_empty() && observed.nearby_log.is_none() {
            return self.explain_new_quorum(problem);
        }
        if observed.is_no_member {
            let holder = observed.log_holder.filter(|id| *id != own_id);
            return problem
                .state(observed.nearby_log.iter().map(|text| format!("{text}.")))
                .state(sentence_about(
                    "{Controller} runs on a new directory, or is no voter.",
                    [own_id],
                ))
                .state(sentence_about("It has seen a metadata log at {controller}.", holder))
                .state(holder.map(|_| format!("{HOW_TO_BEGIN_AGAIN}.")))
                .advise(AskController.at(holder))
                .advise(CheckControllers)
                .advise(CorrectControllerIdentity.at([own_id]))
                .advise(MountControllerDisks.at([own_id]))
                .advise(ReadControllerLogs.at([own_id]))
                .advise(RecoverQuorum);
        }
        let voters: BTreeSet<_> = observed.voter_sets.iter().flatten().copied().collect();
        let is_absent =
            |id: &BrokerId| self.contact(*id).is_some_and(|it| it != PeerContact::Answers);
        let absent_voters: Vec<_> = voters.into_iter().filter(is_absent).collect();
        let lacks_majority = |is_missing: &dyn Fn(&BrokerId) -> bool| {
            observed
                .voter_sets
                .iter()
                .any(|set| 2 * set.iter().filter(|id| is_missing(id)).count() >= set.len())
        };
        let mut former_addresses = observed.former_addresses.clone();
        former_addresses.retain(|id, _| self.contact(*id) != Some(PeerContact::Answers));
        let problem = moved_controller::explain(problem, own_id, &former_addresses);
        let problem = self.explain_absence(problem, &absent_voters);
        if lacks_majority(&is_absent) {
            let may_be_lost = lacks_majority(&|id| is_absent(id) && self.may_have_lost_data(*id));
            let survivor = sentence_about(
                "{Controller} has a copy of the metadata.",
                may_be_lost.then_some(own_id),
            );
            return problem.state(survivor).advise(may_be_lost.then(|| RecoverQuorum.into()));
        }
        // An election takes a moment.
        let problem = problem.advise(AskAgain).advise(ReadControllerLogs);
        problem.advise_all(CHECKS_OF_ANSWERING_VOTERS.map(Into::into))
    }

    /// This node is an empty initial voter, and has seen no log of its cluster.
    fn explain_new_quorum(&self, problem: Diagnosis) -> Diagnosis {
        let observed = &self.evidence.quorum;
        let lists = &observed.initial_voter_lists;
        let own_list = lists.get(&BrokerId(self.quorum.node_id));
        let contacts = observed.initial_contacts.iter();
        let awaited =
            contacts.filter(|(_, contact)| **contact != PeerContact::Answers).map(|(id, _)| *id);
        let (rejecting, absent): (Vec<_>, Vec<_>) =
            awaited.clone().partition(|id| self.contact(*id) == Some(PeerContact::Rejects));
        // A voter sends no list if its own lacks this node, or if it knows of a log.
        let (differing, unexplained): (Vec<_>, Vec<_>) = rejecting
            .into_iter()
            .partition(|id| lists.get(id).is_some_and(|list| Some(list) != own_list));

        let unexplained_fact = "{Controller} {has|have} other controller.quorum.voters, or {knows|know} of a metadata log.";
        let problem = problem
            .state(sentence_about(unexplained_fact, unexplained.clone()))
            .state(sentence_about("A new quorum waits for {controller}.", awaited.clone()))
            .advise(
                (!differing.is_empty())
                    .then(|| CorrectVoters.with_detail(differing, &describe_voter_lists(lists))),
            );
        self.explain_absence(problem, &absent)
            .state_details(["If the cluster is not new, check log.dirs and the mounts.".to_owned()])
            .advise(AskController.at(unexplained))
            .advise((awaited.count() == 0).then(|| AskAgain.into()))
    }

    fn offline_controllers(&self, ids: &[BrokerId]) -> Option<Diagnosis> {
        let problem = self.explain_absence(OfflineControllers.of_nodes(ids.to_vec())?, ids);
        let has_commands = !self.evidence.view.quorum.observes_apache();
        let lost = ids.iter().copied().filter(|id| has_commands && self.may_have_lost_data(*id));
        Some(
            problem
                .advise(ReplaceControllerDirectory.at(lost.clone()))
                .advise(RemoveController.at(lost)),
        )
    }

    /// Adds what the last request to each of these voters has shown, and what to do about that.
    fn explain_absence(&self, mut problem: Diagnosis, ids: &[BrokerId]) -> Diagnosis {
        let mut voters_by_contact = BTreeMap::<_, Vec<_>>::new();
        for id in ids {
            voters_by_contact
                .entry(self.contact(*id).unwrap_or(PeerContact::Silent))
                .or_default()
                .push(*id);
        }
        for (contact, ids) in voters_by_contact {
            let (fact, action) = match contact {
                PeerContact::OtherDirectory => (
                    "{Controller} {runs|run} on an empty or another data directory, and cannot vote.",
                    MountControllerDisks,
                ),
                PeerContact::OtherNode => (
                    "Another node answers in the place of {controller}.",
                    CorrectControllerIdentity,
                ),
                PeerContact::LoginFailed => {
                    ("{Controller} {runs|run}, but TLS or the login fails.", CorrectControllerLogin)
                }
                PeerContact::ClosedPort => {
                    ("The {port|ports} of {controller} {is|are} closed.", StartControllers)
                }
                PeerContact::Silent => (
                    "{Controller} {does|do} not respond to the node that has given this status.",
                    CheckControllers,
                ),
                PeerContact::Rejects | PeerContact::Answers => (
                    "{Controller} {runs, but takes|run, but take} no part in this quorum.",
                    ReadControllerLogs,
                ),
            };
            problem =
                problem.state(sentence_about(fact, ids.clone())).advise(action.at(ids.clone()));
            if contact == PeerContact::Answers {
                problem = problem.advise_all(
                    CHECKS_OF_ANSWERING_VOTERS.iter().filter_map(|it| it.at(ids.clone())),
                );
            }
        }
        problem
    }

    /// A member that is being added counts as behind, because the quorum tolerates fewer failures than its operator expects.
    fn lagging_controllers(&self, mut ids: Vec<BrokerId>) -> Option<Diagnosis> {
        let joining = self.joining_members(true);
        ids.extend(&joining);
        let actions =
            [WaitForControllers, ReadControllerLogs, CheckControllerDisks, CheckControllerLinks];
        let fact =
            sentence_about("{Controller} {is|are} being added, and cannot vote yet.", joining);
        Some(LaggingControllers.with_actions_at(&ids, &actions)?.state(fact))
    }

    /// Such a member may have been given up, and blocks nothing.
    pub(super) fn absent_joiner_note(&self) -> Option<HealthNote> {
        let text = "{Controller} {was|were} being added, and {is|are} down. {It becomes a voter|They become voters} after a start.";
        NoteKind::AbsentJoiner.about(text, self.joining_members(false))
    }

    /// Such a controller can be a spare one, about to be added, or just removed.
    pub(super) fn missing_vote_note(&self) -> Option<HealthNote> {
        // The rows of `yakt observe` include brokers, but it never leads.
        let rows = self.quorum.replicas.iter().filter(|_| self.quorum.leads());
        let running = rows.filter(|row| !is_unresponsive(Some(row), self.evidence.now));
        let joining = &self.evidence.quorum.joining_members;
        let ids = running
            .map(|row| row.id)
            .filter(|id| !self.quorum.is_voter(*id) && !joining.contains(id));
        let text = "{Controller} {runs|run} without a vote, and cannot take over from a failed voter. \
                    To add {it|one}, run `yakt add-controller FILE` on its host.";
        NoteKind::ControllerWithoutVote.about(text, BTreeSet::from_iter(ids))
    }

    fn joining_members(&self, is_running: bool) -> Vec<BrokerId> {
        let runs = |id| {
            matches!(
                self.contact(id),
                None | Some(PeerContact::Answers | PeerContact::OtherDirectory)
            )
        };
        // The newest membership has the vote of a member before that is committed.
        let observed = &self.evidence.quorum;
        let next_voters = observed.voter_sets.last().into_iter().flatten();
        let members = observed.joining_members.iter().chain(next_voters).copied();
        let lacks_vote = |id| self.quorum.voters.iter().all(|voter| voter.id != id);
        members
            .filter(|id| self.quorum.active && lacks_vote(*id) && runs(*id) == is_running)
            .collect()
    }

    fn may_have_lost_data(&self, id: BrokerId) -> bool {
        !matches!(
            self.contact(id),
            Some(PeerContact::Answers | PeerContact::LoginFailed | PeerContact::Rejects)
        )
    }

    fn contact(&self, id: BrokerId) -> Option<PeerContact> {
        let observed = &self.evidence.quorum;
        observed.initial_contacts.get(&id).or_else(|| observed.contacts.get(&id)).copied()
    }
}

/// One sentence for each list, with the controllers that have it.
fn describe_voter_lists(lists: &BTreeMap<BrokerId, String>) -> String {
    let mut ids_by_list = BTreeMap::<_, Vec<_>>::new();
    for (id, list) in lists {
        ids_by_list.entry(list).or_default().push(*id);
    }
    let sentences = ids_by_list
        .iter()
        .map(|(list, ids)| format!("{} {list}.", fill_template("{Controller} {has|have}", ids)));
    sentences.collect::<Vec<_>>().join(" ")
}

pub(super) fn unreachable_leader(leader: Option<BrokerId>) -> Diagnosis {
    UnreachableLeader.of(1, []).advise(CheckControllers.with_detail(leader, ""))
}

pub fn is_unresponsive(voter: Option<&ReplicaState>, now: Millis) -> bool {
    voter.is_none_or(|voter| now - voter.last_fetch_ms > VOTER_FETCH_TIMEOUT_MS)
}
