//! What a partition without a leader waits for, and how that wait ends. The status, the plan of `yakt elect` and the log show it.
//!
//! It has no rule of its own. It holds the election of the periodic task, discards the record, and describes the outcome.

use std::cell::Cell;
use std::sync::Arc;

use super::unclean_setting::{UncleanSince, postpone_until_check};
use super::waits::LimitedWait;
use super::{Candidate, Candidates, ElectionOutcome, UncleanElection, replica_answers};
use crate::base::ids::BrokerId;
use crate::base::text::phrases::first_ids;
use crate::base::time_and_random::time_left_text;
use crate::image::{Partition, PartitionView};
use crate::rules::DecisionContext;
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::partition_change::PartitionChange;

/// What an election waits for. Those that need an operator most come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitKind {
    /// An operator must elect a leader, or let the controller ask the running replicas.
    Decision,
    /// Brokers that are down, without a time limit.
    Broker,
    /// The same, but the topic allows an unclean election of any replica that starts.
    AnyBroker,
    /// Failed log directories of running brokers, without a time limit.
    Directory,
    /// The periodic check that applies a changed `unclean.leader.election.enable`.
    UncleanCheck,
    /// Brokers that are down, until a time limit. An election follows.
    BrokerUntilLimit,
    /// The answers of running brokers, without which an operator must decide.
    AnswersOrDecision,
    /// The answers of running brokers, until a time limit.
    Answers,
    /// Nothing: the next run of the periodic task elects a leader.
    Election,
}

/// The election of one partition without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingElection {
    pub kind: WaitKind,
    /// All brokers that the election waits for.
    pub awaited: Vec<BrokerId>,
    /// The brokers that `kind` is about, in ascending order.
    pub named: Vec<BrokerId>,
    /// `None` if the wait has no limit.
    pub remaining_ms: Option<i64>,
    /// The first of the named brokers that could not be asked for its log, with the reason.
    pub failure: Option<(BrokerId, Arc<str>)>,
}

impl PendingElection {
    pub(crate) fn of(
        ctx: &DecisionContext<'_>,
        eligibility: &LeaderEligibility<'_>,
        view: PartitionView<'_>,
    ) -> Self {
        let partition = view.to_owned();
        let pending =
            Self::hold(ctx, eligibility, view, &partition, |it| postpone_until_check(ctx, it));
        if !eligibility.topic(view.topic()).unclean {
            return pending;
        }
        let mut replicas = partition.replicas.iter();
        if !replicas.any(|id| eligibility.is_running(*id, &partition)) {
            let has_other_replica = pending.awaited.len() < partition.replicas.len();
            let takes_any = pending.kind == WaitKind::Broker && has_other_replica;
            return if takes_any { Self { kind: WaitKind::AnyBroker, ..pending } } else { pending };
        }

        let Some(check_at) = ctx.soft_state.unclean_checks.next_at else { return pending };
        let check_ms = check_at.ms_since(ctx.ticks).max(0);
        let ends_before_check = pending.remaining_ms.is_some_and(|ms| ms <= check_ms);
        if ends_before_check || UncleanSince::of(ctx, &partition) != UncleanSince::NextCheck {
            return pending;
        }
        let at_check = Self::hold(ctx, eligibility, view, &partition, |_| {});
        if !matches!(at_check.kind, WaitKind::Election | WaitKind::Answers) {
            return pending;
        }
        let mut named = pending.named;
        named.retain(|id| !eligibility.is_running(*id, &partition));
        let remaining_ms = Some(check_ms + at_check.remaining_ms.unwrap_or(0));
        Self { kind: WaitKind::UncleanCheck, named, remaining_ms, failure: None, ..pending }
    }

    /// Holds the election. `edit` can change its type.
    fn hold(
        ctx: &DecisionContext<'_>,
        eligibility: &LeaderEligibility<'_>,
        view: PartitionView<'_>,
        partition: &Partition,
        edit: impl FnOnce(&mut PartitionChange<'_>),
    ) -> Self {
        let compared = Cell::new(None);
        let record = eligibility.observed_change(view.topic(), partition, edit, |comparison| {
            compared.set(Some(comparison.describe()));
        });
        if record.is_some_and(|record| record.leader >= 0) {
            return Self::due();
        }
        compared.take().unwrap_or_else(|| {
            // No logs are compared, and Kafka has no choice.
            let answers = replica_answers(ctx, partition);
            let candidates = Candidates::of(ctx, eligibility, partition, &answers);
            let awaited = candidates.awaited_without_kafkas_choice();
            candidates.describe_unlimited_wait(awaited, None, 0)
        })
    }

    fn due() -> Self {
        let (awaited, named) = Default::default();
        Self { kind: WaitKind::Election, awaited, named, remaining_ms: Some(0), failure: None }
    }

    /// Sentences about partitions with this wait. `subject` names `count` of them.
    pub(crate) fn text(&self, subject: &str, count: usize) -> String {
        let (waits, gets) = if count == 1 { ("waits", "gets") } else { ("wait", "get") };
        let noun = if self.named.len() == 1 { "broker" } else { "brokers" };
        let brokers = format!("{noun} {}", first_ids(self.named.iter().copied()));
        let logs = if self.named.len() == 1 { "log" } else { "logs" };
        let limit = format!("at most {} more", time_left_text(self.remaining_ms.unwrap_or(0)));
        let unlimited = "or for your decision, without a time limit";
        let unclean = "an unclean election, which can lose records";
        let wait = match self.kind {
            WaitKind::Decision if self.named.is_empty() => {
                "for your decision, without a time limit: no replica is known to have all records"
                    .to_owned()
            }
            WaitKind::Decision => format!(
                "for your decision, without a time limit: the controller does not know the {logs} of {brokers}"
            ),
            WaitKind::Broker => format!("for {brokers}, {unlimited}"),
            WaitKind::AnyBroker => format!(
                "for {brokers}, without a time limit. Another replica that starts first gets {unclean}"
            ),
            WaitKind::Directory => format!("for a failed log directory of {brokers}, {unlimited}"),
            WaitKind::UncleanCheck if self.named.is_empty() => {
                format!("{limit}, and then {gets} {unclean}")
            }
            WaitKind::UncleanCheck => format!("for {brokers} {limit}, and then {gets} {unclean}"),
            WaitKind::BrokerUntilLimit => {
                format!("for {brokers} {limit}, and then {gets} a leader")
            }
            WaitKind::AnswersOrDecision => format!(
                "for the {logs} of {brokers} {limit}, and without an answer for your decision"
            ),
            WaitKind::Answers => format!("for the {logs} of {brokers} {limit}"),
            WaitKind::Election => "only for an election that is due".to_owned(),
        };
        format!("{subject} {waits} {wait}.")
    }
}

impl WaitKind {
    /// As JSON names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Decision => "decision",
            Self::Broker | Self::AnyBroker | Self::BrokerUntilLimit => "brokers",
            Self::Directory => "log_directories",
            Self::UncleanCheck => "unclean_election",
            Self::AnswersOrDecision | Self::Answers => "answers",
            Self::Election => "election",
        }
    }
}

/// One call of [`Candidates::elect`].
pub(crate) struct ReplicaComparison<'a> {
    pub candidates: &'a Candidates<'a>,
    pub(crate) kafkas_choice: Option<BrokerId>,
    pub unclean: UncleanElection,
    pub outcome: &'a ElectionOutcome,
}

impl ReplicaComparison<'_> {
    fn describe(&self) -> PendingElection {
        let &Self { candidates, kafkas_choice, unclean, outcome } = self;
        let choice = candidates.first_choice(kafkas_choice, unclean);
        match (outcome, choice) {
            (ElectionOutcome::UnlimitedWait(awaited), _) => {
                let answer_ms = candidates.query_time_left(unclean);
                candidates.describe_unlimited_wait(awaited.clone(), choice, answer_ms)
            }
            (ElectionOutcome::LimitedWait(wait), Some(choice)) => {
                candidates.describe_limited_wait(wait, choice, unclean)
            }
            _ => PendingElection::due(),
        }
    }
}

impl Candidates<'_> {
    fn describe_limited_wait(
        &self,
        wait: &LimitedWait,
        choice: &Candidate<'_>,
        unclean: UncleanElection,
    ) -> PendingElection {
        // The end of a limit is no news if a wait without a limit follows it.
        if let ElectionOutcome::UnlimitedWait(awaited) = self.elect_after_wait(choice, unclean) {
            let answer_ms = wait.remaining_ms.min(self.query_time_left(unclean));
            return self.describe_unlimited_wait(awaited, Some(choice), answer_ms);
        }
        let down = self.brokers(|it| !it.is_running && wait.brokers.contains(&it.broker));
        // Until Kafka's choice has answered, the time for that answer limits the whole wait.
        let (kind, named) = if down.is_empty() || choice.log.is_none() {
            (WaitKind::Answers, self.brokers(|it| it.is_answer_expected))
        } else if wait.remaining_ms == i64::MAX {
            (WaitKind::Broker, down)
        } else {
            (WaitKind::BrokerUntilLimit, down)
        };
        let remaining_ms = (kind != WaitKind::Broker).then_some(wait.remaining_ms);
        self.pending(kind, wait.brokers.clone(), named, remaining_ms)
    }

    /// `answer_ms` is the time that running replicas still have for their answers.
    fn describe_unlimited_wait(
        &self,
        awaited: Vec<BrokerId>,
        choice: Option<&Candidate<'_>>,
        answer_ms: i64,
    ) -> PendingElection {
        let is_awaited = |it: &Candidate<'_>| awaited.contains(&it.broker);
        let is_unproven_choice = |it: &Candidate<'_>| {
            it.may_be_new() && choice.is_some_and(|choice| choice.broker == it.broker)
        };
        let may_answer = |it: &Candidate<'_>| it.is_answer_expected && answer_ms > 0;
        let is_unknown = |it: &Candidate<'_>| it.is_running && it.log.is_none() && !may_answer(it);
        let is_down = |id: &BrokerId| self.ctx.image.broker(*id).is_none_or(|it| !it.is_active());

        let absent = self.brokers(|it| is_awaited(it) && !it.is_running);
        let answering = self.brokers(may_answer);
        let unknown =
            self.brokers(|it| is_unknown(it) && (is_awaited(it) || is_unproven_choice(it)));
        // Only a complete replica needs no comparison with the unknown logs.
        let has_complete = self.iter().any(|it| is_awaited(it) && !it.is_running && it.is_complete);
        let does_return_help = !absent.is_empty() && (unknown.is_empty() || has_complete);

        let (kind, named, remaining_ms) = if does_return_help && absent.iter().any(is_down) {
            (WaitKind::Broker, absent.into_iter().filter(is_down).collect(), None)
        } else if does_return_help {
            (WaitKind::Directory, absent, None)
        } else if absent.is_empty() && !answering.is_empty() {
            (WaitKind::AnswersOrDecision, answering, Some(answer_ms))
        } else {
            (WaitKind::Decision, unknown, None)
        };
        self.pending(kind, awaited, named, remaining_ms)
    }

    fn pending(
        &self,
        kind: WaitKind,
        awaited: Vec<BrokerId>,
        mut named: Vec<BrokerId>,
        remaining_ms: Option<i64>,
    ) -> PendingElection {
        named.sort_unstable();
        let mut named_replicas = self.iter().filter(|it| named.contains(&it.broker));
        let failure = named_replicas.find_map(|it| Some((it.broker, it.failure?.into())));
        PendingElection { kind, awaited, named, remaining_ms, failure }
    }
}
