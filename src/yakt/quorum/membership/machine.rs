//! The life of a node in its quorum: when it may begin a log, when it asks for a vote, and when it is ready.
//!
//! The machine does no I/O. `driver.rs` gives it the facts, and runs the tasks that it returns. The rules are:
//!
//! 1. Only an initial voter begins a log, and only while its directory has never seen a log of the cluster, and no directory near
//!    it has one (`format/nearby.rs`). Several initial voters must agree (`bootstrap_rule.rs`). Of several nodes that would each
//!    begin alone, the one with the lowest id does.
//! 2. A node votes only under the directory id that the leader has added (`peers/identity_check.rs`). An empty directory with the
//!    id of a lost one takes a new id (`reused_directory_id.rs`).
//! 3. A node asks to be added if it takes the place of a voter, or joins automatically. Any other node observes.
//! 4. A process that has served as a voter never asks to be added.
//! 5. Every node compares its log with those of the servers that it knows and that are not members.
//!
//! The leader's part is `repairs.rs`. It changes the voters only if those that remain can commit (`membership_change.rs`).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::bootstrap_check::{
    HelloResponses, WaitMessage, check_can_bootstrap, describe_existing_log,
};
use crate::quorum::member_signs::QuorumSigns;
use yakt_core::base::ids::VotingStatus;

/// The pause before a task is repeated. It doubles while the stage stays the same.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause between two comparisons of a node that has a leader.
const COMPARISON_PAUSE: Duration = Duration::from_secs(3);
/// A node that has waited this long for a leader is as ready as it can be until further nodes start.
const START_WAIT: Duration = Duration::from_secs(4);
/// An empty node waits longer while a server is silent or has no address, because that server may
/// have the log, behind slow DNS.
const UNINFORMED_START_WAIT: Duration = Duration::from_secs(30);
/// A node that must not send its password to former voters compares logs only for this time after its start.
const START_COMPARISON_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is not an initial voter, and has not received a log yet.
    Empty,
    /// It is an initial voter, and may begin a log.
    Forming,
    /// It copies the log, and is not a member.
    Observer,
    /// It takes the place of a voter, or the leader has begun to add it.
    Joining,
    Voter,
    /// This process has been a voter. It observes.
    Removed,
    /// It is not a member, and all servers that have a log have another one.
    Diverged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MemberTask {
    /// Asks the known servers for their logs, and while the node is forming, the initial voters too.
    CompareLogs,
    BeginLog,
    /// Ends the process: this node is the only voter, and its log is in another directory.
    ExitBesideLog,
    RenewDirectoryId,
    /// Stores on the disk that the node with this id has a log of the cluster.
    StoreSighting(u64),
    AskToJoin,
    /// Fetches the log for as long as the leader gives it.
    Observe,
    /// Sends the address to the leader, which also says whether this node is still a member.
    ReportAddress,
}

pub(super) enum TaskOutcome {
    Done,
    Failed(WaitMessage),
    /// The leader has a member with this node's id.
    IdInUse,
    Compared(ServerSurvey),
}

/// What the other servers have answered.
#[derive(Default)]
pub(super) struct ServerSurvey {
    pub(super) initial_voters: HelloResponses,
    /// The nodes that are about to begin a log alone.
    pub(super) lone_voters: Vec<u64>,
    /// For each server with a log, whether it is another one than this node's.
    pub(super) are_logs_diverged: Vec<bool>,
    /// A server has neither answered nor refused the connection.
    pub(super) has_silent_server: bool,
    /// An address at which this node itself has answered. It is not asked again.
    pub(super) own_address: Option<SocketAddr>,
}

/// What a node still needs before it logs that it has started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum StartCondition {
    /// It must have caught up, and be a committed voter.
    #[default]
    Vote,
    CatchUp,
    /// There is no leader, and a script may be waiting to start the next node.
    Nothing,
}

/// What does not change while the node runs.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberSetup {
    pub(super) local_id: u64,
    /// The number of the initial voters; 0 if this node is not among them.
    pub(super) initial_voter_count: usize,
    pub(super) is_formatted_by_administrator: bool,
    /// It starts without a log, and is an initial voter or has lost its log.
    pub(super) is_expected_to_vote: bool,
    pub(super) joins_automatically: bool,
    /// Its login gives a password or a token to the server.
    pub(super) sends_secret: bool,
    /// How long it waits for the call of a leader before it begins a log alone.
    pub(super) leader_wait: Duration,
    /// The message about its log in another directory, if it has started without a log.
    pub(super) nearby_log: Option<String>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MemberFacts {
    pub(super) signs: QuorumSigns,
    /// It has stored an entry or a vote.
    pub(super) has_log: bool,
    /// Its status in its newest membership, unless a leader has said that it was removed.
    pub(super) status: VotingStatus,
    pub(super) leads: bool,
    pub(super) has_leader: bool,
    /// Its membership has an old address, or the leader no longer calls it.
    pub(super) has_outdated_entry: bool,
    pub(super) knows_other_log: bool,
    /// Apache's controllers have taken over. They may have the known addresses, and would log an error for each request.
    pub(super) is_migrated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TaskState {
    Running,
    PausedUntil(Instant),
    /// The task is needed only once.
    Finished,
}

pub(super) struct MembershipMachine {
    pub(super) setup: MemberSetup,
    pub(super) stage: Stage,
    /// The last survey. The log begins with the directory ids in it.
    pub(super) survey: Option<ServerSurvey>,
    /// Whether that survey lets this node begin the log.
    may_begin: bool,
    has_asked_to_join: bool,
    /// Its setup or the call of a leader shows that the voters include its node id. If a log
    /// exists already, this node takes the place of that voter.
    is_expected_to_vote: bool,
    /// A task without an entry may begin at once.
    tasks: BTreeMap<MemberTask, TaskState>,
    pause: Duration,
    has_leader: bool,
    started_at: Instant,
    leader_seen_at: Instant,
}

impl MembershipMachine {
    pub(super) fn new(setup: MemberSetup, now: Instant) -> Self {
        Self {
            stage: Stage::Empty,
            survey: None,
            may_begin: false,
            has_asked_to_join: false,
            is_expected_to_vote: setup.is_expected_to_vote,
            tasks: BTreeMap::new(),
            pause: PAUSE_MIN,
            has_leader: false,
            started_at: now,
            leader_seen_at: now,
            setup,
        }
    }

    /// The tasks that begin now.
    pub(super) fn step(&mut self, facts: &MemberFacts, now: Instant) -> Vec<MemberTask> {
        self.is_expected_to_vote |= facts.signs.is_called_as_member;
        if facts.has_leader {
            self.leader_seen_at = now;
        }

        // A task that has failed may succeed in another stage or with a leader, so all pauses end.
        let stage = self.stage_for(facts);
        if stage != self.stage || facts.has_leader != self.has_leader {
            self.stage = stage;
            self.has_leader = facts.has_leader;
            self.pause = PAUSE_MIN;
            self.tasks.retain(|_, state| !matches!(state, TaskState::PausedUntil(_)));
        }

        let mut tasks = self.needed_tasks(facts, now);
        tasks.retain(|task| match self.tasks.get(task) {
            None => true,
            Some(TaskState::PausedUntil(time)) => *time <= now,
            Some(TaskState::Running | TaskState::Finished) => false,
        });
        self.tasks.extend(tasks.iter().map(|task| (*task, TaskState::Running)));

        let knows_log = facts.has_log || facts.signs.log_holder.is_some();
        debug_assert!(!(knows_log && tasks.contains(&MemberTask::BeginLog)), "rule 1");
        debug_assert!(
            !(facts.signs.has_been_voter && tasks.contains(&MemberTask::AskToJoin)),
            "rule 4"
        );
        tasks
    }

    /// The first stage whose condition holds.
    fn stage_for(&self, facts: &MemberFacts) -> Stage {
        let knows_no_log = !facts.has_log && facts.signs.log_holder.is_none();
        let is_initial_voter = self.setup.initial_voter_count > 0;
        let sees_only_other_logs = self.survey.as_ref().is_some_and(|survey| {
            !survey.are_logs_diverged.is_empty() && !survey.are_logs_diverged.contains(&false)
        });

        if facts.status.votes() {
            Stage::Voter
        } else if facts.status == VotingStatus::Learner {
            Stage::Joining
        } else if is_initial_voter && knows_no_log {
            Stage::Forming
        } else if facts.signs.has_been_voter {
            // An operator has removed it. If it joined again, it would undo that removal.
            Stage::Removed
        } else if sees_only_other_logs && !facts.has_leader {
            Stage::Diverged
        } else if self.is_expected_to_vote {
            Stage::Joining
        } else if facts.has_log {
            Stage::Observer
        } else {
            Stage::Empty
        }
    }

    /// The tasks that should run, including those that are running or paused.
    fn needed_tasks(&self, facts: &MemberFacts, now: Instant) -> Vec<MemberTask> {
        let mut tasks = if facts.signs.needs_new_directory_id(facts.has_log) {
            // The start writes `meta.properties` too, and has done so when the node listens.
            Vec::from_iter(facts.signs.is_listening.then_some(MemberTask::RenewDirectoryId))
        } else if facts.leads {
            // A leader corrects its own entry (`repairs.rs`).
            Vec::new()
        } else if facts.status.is_member() {
            // Without calls of a leader, this node may have moved or may have been removed.
            let is_in_contact = facts.has_leader && !facts.has_outdated_entry;
            Vec::from_iter((!is_in_contact).then_some(MemberTask::ReportAddress))
        } else {
            self.tasks_of_non_member(facts)
        };

        // An empty node must remember the log across a restart, or it could begin a second one.
        if let Some(log_holder) = facts.signs.log_holder.filter(|_| !facts.has_log) {
            tasks.push(MemberTask::StoreSighting(log_holder));
        }
        if self.may_compare_logs(facts, now) {
            tasks.push(MemberTask::CompareLogs);
        }
        tasks
    }

    fn tasks_of_non_member(&self, facts: &MemberFacts) -> Vec<MemberTask> {
        use MemberTask::*;
        let mut tasks = match self.stage {
            Stage::Forming if self.may_begin && facts.signs.has_nearby_log => vec![ExitBesideLog],
            Stage::Forming if self.may_begin => vec![BeginLog],
            Stage::Joining => vec![AskToJoin],
            // It observes only if its first request has not made it a member.
            Stage::Empty | Stage::Observer if self.setup.joins_automatically => {
                if self.has_asked_to_join { vec![AskToJoin, Observe] } else { vec![AskToJoin] }
            }
            Stage::Empty | Stage::Observer | Stage::Removed => vec![Observe],
            Stage::Forming | Stage::Voter | Stage::Diverged => vec![],
        };
        // Tools connect to an observer as soon as the leader lists it.
        tasks.retain(|task| *task != Observe || facts.signs.is_listening);
        tasks
    }

    /// The configuration of a running node still has the addresses of removed voters, which can
    /// have new owners. So a node whose login reveals a secret stops asking them once it has
    /// started and has a leader, unless it must learn when a known second log is gone.
    fn may_compare_logs(&self, facts: &MemberFacts, now: Instant) -> bool {
        let is_settled = facts.has_leader && now - self.started_at > START_COMPARISON_TIME;
        let protects_secret = self.setup.sends_secret && is_settled && !facts.knows_other_log;
        !protects_secret && !facts.is_migrated
    }

    /// Notes the end of a task. Returns what the node waits for, for its log.
    pub(super) fn finish(
        &mut self,
        task: MemberTask,
        outcome: TaskOutcome,
        facts: &MemberFacts,
        now: Instant,
    ) -> Option<WaitMessage> {
        debug_assert_eq!(self.tasks.get(&task), Some(&TaskState::Running), "{task:?}");
        if matches!(task, MemberTask::StoreSighting(_)) {
            self.tasks.insert(task, TaskState::Finished);
            return None;
        }
        self.pause_task(task, now);
        self.has_asked_to_join |= task == MemberTask::AskToJoin;

        let waits_to_be_added = !facts.status.is_member() && self.stage != Stage::Removed;
        let (situation, reason) = match outcome {
            TaskOutcome::Compared(survey) => (NOT_FORMED, self.note_survey(survey, now)?),
            TaskOutcome::Done => return None,
            _ if !waits_to_be_added => return None,
            TaskOutcome::Failed(reason) if task == MemberTask::AskToJoin => {
                (NOT_JOINED, self.explain_failed_join(reason, facts))
            }
            // The member with this node's id is its lost directory, whose place it takes.
            TaskOutcome::IdInUse if self.setup.joins_automatically => {
                self.is_expected_to_vote = true;
                return None;
            }
            TaskOutcome::IdInUse => (NO_MEMBER, "another node has its node.id".to_owned().into()),
            // Its requests to join report the same failure.
            TaskOutcome::Failed(_) if self.setup.joins_automatically => return None,
            TaskOutcome::Failed(reason) => (NO_MEMBER, reason),
        };

        // A script that starts one node after another would wait for this one without a limit.
        let holds_back_start_line = facts.signs.log_holder.is_some() && !facts.has_log;
        let advice = if holds_back_start_line { START_THE_OTHERS } else { "" };
        Some(WaitMessage { text: format!("{situation}: {}{advice}", reason.text), ..reason })
    }

    fn pause_task(&mut self, task: MemberTask, now: Instant) {
        let is_stable = self.has_leader && self.pause == PAUSE_MAX;
        let pause = if self.stage == Stage::Forming {
            // A new quorum should begin as soon as its last voter has started.
            PAUSE_MIN
        } else if task == MemberTask::CompareLogs && is_stable {
            COMPARISON_PAUSE
        } else {
            self.pause
        };
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.tasks.insert(task, TaskState::PausedUntil(now + pause));
    }

    /// Returns why a forming quorum cannot begin its log.
    fn note_survey(&mut self, survey: ServerSurvey, now: Instant) -> Option<WaitMessage> {
        let decision = self.check_may_begin(&survey, now);
        self.may_begin = decision == Ok(true);
        self.survey = Some(survey);
        decision.err().filter(|_| self.stage == Stage::Forming)
    }

    /// The operator of an initial voter expects a new quorum, and must learn that one exists.
    fn explain_failed_join(&self, mut reason: WaitMessage, facts: &MemberFacts) -> WaitMessage {
        let initial_count = self.setup.initial_voter_count;
        if let Some(log_holder) = facts.signs.log_holder.filter(|_| initial_count > 0) {
            let advice = describe_existing_log(log_holder, initial_count);
            reason.text = format!("{advice}. The servers answer: {}", reason.text);
        }
        reason
    }

    /// Whether this node is the one that begins the log. The error says why none may.
    fn check_may_begin(&self, survey: &ServerSurvey, now: Instant) -> Result<bool, WaitMessage> {
        let MemberSetup { local_id, is_formatted_by_administrator, .. } = self.setup;
        if self.setup.initial_voter_count > 1 {
            if let Some(text) = &self.setup.nearby_log {
                return Err(text.clone().into());
            }
            check_can_bootstrap(local_id, is_formatted_by_administrator, &survey.initial_voters)
        } else if let Some(id) = survey.lone_voters.iter().find(|id| **id < local_id) {
            Err(format!("node {id} is formatted as the only voter too, and begins the log").into())
        } else if now - self.started_at < self.setup.leader_wait {
            Err("this node first waits for a leader of an existing quorum".to_owned().into())
        } else {
            Ok(true)
        }
    }

    /// Whether this node serves as it should without being a voter.
    pub(super) fn is_plain_observer(&self) -> bool {
        self.stage == Stage::Observer && !self.setup.joins_automatically
    }

    /// What this node still needs before it logs `Kafka Server started`, for which scripts wait.
    pub(super) fn start_condition(&self, facts: &MemberFacts, now: Instant) -> StartCondition {
        // A script that replaces disks in turn erases the next voter when it sees that line. This
        // node must have its committed vote by then, or the quorum could lose its majority.
        let may_replace_voter = match self.stage {
            Stage::Joining => true,
            Stage::Voter => self.is_expected_to_vote,
            Stage::Empty => facts.signs.log_holder.is_some(),
            _ => false,
        };
        if may_replace_voter {
            return StartCondition::Vote;
        }

        // A script that starts the nodes in turn must go on, or there will never be a leader.
        if self.has_waited_for_leader(facts, now) {
            return StartCondition::Nothing;
        }

        let observes = matches!(self.stage, Stage::Observer | Stage::Removed);
        let may_join_soon = self.setup.joins_automatically && now - self.started_at < START_WAIT;
        if observes && !may_join_soon { StartCondition::CatchUp } else { StartCondition::Vote }
    }

    fn has_waited_for_leader(&self, facts: &MemberFacts, now: Instant) -> bool {
        let Some(survey) = &self.survey else { return false };
        let is_uninformed = survey.has_silent_server && !facts.has_log;
        let wait = if is_uninformed { UNINFORMED_START_WAIT } else { START_WAIT };
        now - self.leader_seen_at >= wait
    }
}

const NOT_FORMED: &str = "waiting to create the quorum";
const NOT_JOINED: &str = "this node has not joined the quorum yet";
const NO_MEMBER: &str = "this node is not a member of a quorum yet. Add it with yakt add-controller. It cannot copy the log before that";
const START_THE_OTHERS: &str = ". This node logs its start line only after it has reached a leader. If the other controllers are \
    stopped, start them without waiting for that line";

#[cfg(test)]
mod tests;
