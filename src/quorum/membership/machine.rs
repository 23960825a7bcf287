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
//! 5. Every node compares its log with those of the servers that it knows and that are no members.
//!
//! The leader's part is `repairs.rs`. It changes the voters only if those that remain can commit (`membership_change.rs`).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::bootstrap_check::{
    HelloResponses, WaitMessage, check_can_bootstrap, describe_existing_log,
};
use crate::quorum::peers::identity_check::QuorumSigns;

/// The first pause before a task is repeated, and the longest. It doubles while the stage stays the same.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));
/// The pause between two comparisons of a node that has a leader.
const COMPARISON_PAUSE: Duration = Duration::from_secs(3);
/// A node that has waited this long for a leader is as ready as it can be until further nodes start.
const START_WAIT: Duration = Duration::from_secs(4);
/// The same for an empty node while a server is silent or has no address. That server may have the log, behind slow DNS.
const UNINFORMED_START_WAIT: Duration = Duration::from_secs(30);
/// A node that must not send its password to former voters compares logs only for this time after its start.
const START_COMPARISON_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is no initial voter, and has not received a log yet.
    Empty,
    /// It is an initial voter, and may begin a log.
    Forming,
    /// It copies the log, and is no member.
    Observer,
    /// It takes the place of a voter, or the leader has begun to add it.
    Joining,
    Voter,
    /// This process has been a voter. It observes.
    Removed,
    /// It is no member, and all servers that have a log have another one.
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
    /// Stores that this node has a log of the cluster.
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
    pub(super) is_expected: bool,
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
    /// Its newest membership has it, and no leader has said otherwise.
    pub(super) is_member: bool,
    pub(super) is_voter: bool,
    pub(super) leads: bool,
    pub(super) has_leader: bool,
    /// Its membership has an old address, or the leader no longer calls it.
    pub(super) has_outdated_entry: bool,
    pub(super) knows_other_log: bool,
    /// Apache's controllers have taken over. They may have the known addresses, and would log an error for each request.
    pub(super) is_migrated: bool,
}

pub(super) struct MembershipMachine {
    pub(super) setup: MemberSetup,
    pub(super) stage: Stage,
    /// The last survey. The log begins with the directory ids in it.
    pub(super) survey: Option<ServerSurvey>,
    /// Whether that survey lets this node begin the log.
    may_begin: bool,
    has_asked_to_join: bool,
    /// It takes the place of a voter, by its setup or by the call of a leader.
    is_expected: bool,
    /// When each task may run again; `None` while it runs.
    due_at: BTreeMap<MemberTask, Option<Instant>>,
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
            is_expected: setup.is_expected,
            due_at: BTreeMap::new(),
            pause: PAUSES.0,
            has_leader: false,
            started_at: now,
            leader_seen_at: now,
            setup,
        }
    }

    /// The tasks that begin now.
    pub(super) fn step(&mut self, facts: &MemberFacts, now: Instant) -> Vec<MemberTask> {
        self.is_expected |= facts.signs.is_called_as_member;
        let stage = self.stage_for(facts);
        if (stage, facts.has_leader) != (self.stage, self.has_leader) {
            (self.stage, self.has_leader, self.pause) = (stage, facts.has_leader, PAUSES.0);
            self.due_at.retain(|_, due_at| due_at.is_none());
        }
        if facts.has_leader {
            self.leader_seen_at = now;
        }
        let mut tasks = self.needed_tasks(facts, now);
        tasks.retain(|task| self.due_at.get(task).is_none_or(|it| it.is_some_and(|it| it <= now)));
        self.due_at.extend(tasks.iter().map(|task| (*task, None)));
        tasks
    }

    fn stage_for(&self, facts: &MemberFacts) -> Stage {
        let logs = self.survey.as_ref().map_or(&[][..], |survey| &survey.are_logs_diverged);
        let is_new = !facts.has_log && facts.signs.log_holder.is_none();
        match facts {
            MemberFacts { is_voter: true, .. } => Stage::Voter,
            MemberFacts { is_member: true, .. } => Stage::Joining,
            _ if is_new && self.setup.initial_voter_count > 0 => Stage::Forming,
            _ if facts.signs.has_been_voter => Stage::Removed,
            _ if !facts.has_leader && !logs.is_empty() && !logs.contains(&false) => Stage::Diverged,
            _ if self.is_expected => Stage::Joining,
            MemberFacts { has_log: true, .. } => Stage::Observer,
            _ => Stage::Empty,
        }
    }

    fn needed_tasks(&self, facts: &MemberFacts, now: Instant) -> Vec<MemberTask> {
        use MemberTask::*;
        let needs_new_id = facts.signs.needs_new_directory_id(facts.has_log);
        let mut tasks = match self.stage {
            // The start writes `meta.properties` too, before the node listens.
            _ if needs_new_id => {
                Vec::from_iter(facts.signs.is_listening.then_some(RenewDirectoryId))
            }
            _ if facts.leads => vec![],
            _ if facts.is_member && facts.has_leader && !facts.has_outdated_entry => vec![],
            _ if facts.is_member => vec![ReportAddress],
            Stage::Forming if self.may_begin && facts.signs.has_nearby_log => vec![ExitBesideLog],
            Stage::Forming if self.may_begin => vec![BeginLog],
            Stage::Joining => vec![AskToJoin],
            Stage::Empty | Stage::Observer if self.setup.joins_automatically => {
                if self.has_asked_to_join { vec![AskToJoin, Observe] } else { vec![AskToJoin] }
            }
            Stage::Empty | Stage::Observer | Stage::Removed => vec![Observe],
            Stage::Forming | Stage::Voter | Stage::Diverged => vec![],
        };
        // Tools turn to an observer as soon as the leader lists it.
        tasks.retain(|task| *task != Observe || facts.signs.is_listening);
        tasks.extend(facts.signs.log_holder.filter(|_| !facts.has_log).map(StoreSighting));
        // The configuration of a running node still has the addresses of removed voters, which can have new owners.
        let is_settled = facts.has_leader && now - self.started_at > START_COMPARISON_TIME;
        let may_compare = !(self.setup.sends_secret && is_settled) || facts.knows_other_log;
        if may_compare && !facts.is_migrated {
            tasks.push(CompareLogs);
        }
        tasks
    }

    /// Notes the end of a task. Returns what the node waits for, for its log.
    pub(super) fn finish(
        &mut self,
        task: MemberTask,
        outcome: TaskOutcome,
        facts: &MemberFacts,
        now: Instant,
    ) -> Option<WaitMessage> {
        let pause = match task {
            MemberTask::StoreSighting(_) => return None,
            _ if self.stage == Stage::Forming => PAUSES.0,
            MemberTask::CompareLogs if self.has_leader && self.pause == PAUSES.1 => {
                COMPARISON_PAUSE
            }
            _ => self.pause,
        };
        self.pause = (self.pause * 2).min(PAUSES.1);
        self.due_at.insert(task, Some(now + pause));
        self.has_asked_to_join |= task == MemberTask::AskToJoin;
        let initial_count = self.setup.initial_voter_count;
        let (prefix, reason) = match outcome {
            TaskOutcome::Compared(survey) => {
                let decision = self.check_may_begin(&survey, now);
                (self.may_begin, self.survey) = (decision == Ok(true), Some(survey));
                let reason = decision.err().filter(|_| self.stage == Stage::Forming)?;
                ("waiting to create the quorum", reason)
            }
            _ if facts.is_member || self.stage == Stage::Removed => return None,
            TaskOutcome::Done => return None,
            TaskOutcome::Failed(mut reason) if task == MemberTask::AskToJoin => {
                if let Some(id) = facts.signs.log_holder.filter(|_| initial_count > 0) {
                    let advice = describe_existing_log(id, initial_count);
                    reason.text = format!("{advice}. The servers answer: {}", reason.text);
                }
                ("this node has not joined the quorum yet", reason)
            }
            TaskOutcome::IdInUse if self.setup.joins_automatically => {
                self.is_expected = true;
                return None;
            }
            _ if self.setup.joins_automatically => return None,
            TaskOutcome::IdInUse => (NO_MEMBER, "another node has its node.id".to_owned().into()),
            TaskOutcome::Failed(reason) => (NO_MEMBER, reason),
        };
        // A script that starts one node after another would wait for this one without a limit.
        let holds_back_start_line = facts.signs.log_holder.is_some() && !facts.has_log;
        let advice = if holds_back_start_line { START_THE_OTHERS } else { "" };
        Some(WaitMessage { text: format!("{prefix}: {}{advice}", reason.text), ..reason })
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

    pub(super) fn start_condition(&self, facts: &MemberFacts, now: Instant) -> StartCondition {
        let has_waited = self.survey.as_ref().is_some_and(|survey| {
            let is_uninformed = survey.has_silent_server && !facts.has_log;
            now - self.leader_seen_at
                >= if is_uninformed { UNINFORMED_START_WAIT } else { START_WAIT }
        });
        match self.stage {
            // The next voter may lose its disk as soon as this node is ready.
            Stage::Joining => StartCondition::Vote,
            Stage::Voter if self.is_expected => StartCondition::Vote,
            Stage::Empty if facts.signs.log_holder.is_some() => StartCondition::Vote,
            _ if has_waited => StartCondition::Nothing,
            Stage::Observer | Stage::Removed
                if !self.setup.joins_automatically || now - self.started_at >= START_WAIT =>
            {
                StartCondition::CatchUp
            }
            _ => StartCondition::Vote,
        }
    }
}

const NO_MEMBER: &str = "this node is not a member of a quorum yet. Add it with yakt add-controller. It cannot copy the log before that";
const START_THE_OTHERS: &str = ". This node logs its start line only after it has reached a leader. If the other controllers are \
    stopped, start them without waiting for that line";
