//! One test for each rule of the machine.

use super::MemberTask::*;
use super::*;
use crate::quorum::member_signs::MemberEvent;

/// Node 2, which listens and has an empty directory.
struct Node {
    machine: MembershipMachine,
    facts: MemberFacts,
    now: Instant,
}

impl Node {
    fn new(edit: impl FnOnce(&mut MemberSetup)) -> Self {
        let mut setup = MemberSetup { local_id: 2, ..MemberSetup::default() };
        edit(&mut setup);
        let mut facts = MemberFacts::default();
        facts.signs.is_listening = true;
        facts.signs.has_nearby_log = setup.nearby_log.is_some();
        let now = Instant::now();
        Self { machine: MembershipMachine::new(setup, now), facts, now }
    }

    fn sole_voter() -> Self {
        Self::new(|setup| (setup.initial_voter_count, setup.is_expected_to_vote) = (1, true))
    }

    fn following(mut self, status: VotingStatus) -> Self {
        self.facts = MemberFacts { status, has_log: true, has_leader: true, ..self.facts };
        self
    }

    fn after(mut self, event: MemberEvent) -> Self {
        self.facts.signs.apply(event);
        self
    }

    fn step(&mut self) -> Vec<MemberTask> {
        self.machine.step(&self.facts, self.now)
    }

    fn finish(&mut self, task: MemberTask, outcome: TaskOutcome) -> Option<String> {
        self.machine.finish(task, outcome, &self.facts, self.now).map(|message| message.text)
    }

    fn compare(&mut self, survey: ServerSurvey) -> Option<String> {
        assert!(self.step().contains(&CompareLogs));
        self.finish(CompareLogs, TaskOutcome::Compared(survey))
    }

    fn start_condition_after(&mut self, seconds: u64) -> StartCondition {
        self.now += Duration::from_secs(seconds);
        self.step();
        self.machine.start_condition(&self.facts, self.now)
    }
}

#[test]
fn only_an_initial_voter_begins_a_log_and_only_after_a_survey() {
    assert_eq!(Node::sole_voter().step(), [CompareLogs]);
    for (mut node, tasks) in [(Node::sole_voter(), vec![BeginLog]), (Node::new(|_| {}), vec![])] {
        assert_eq!(node.compare(ServerSurvey::default()), None);
        assert_eq!(node.step(), tasks);
    }
}

#[test]
fn voter_that_has_seen_a_log_stores_that_once_and_joins() {
    let mut node = Node::sole_voter();
    node.compare(ServerSurvey::default());
    let mut node = node.after(MemberEvent::LogSeenAt(3)).after(MemberEvent::LogSeenAt(1));
    assert_eq!(node.step(), [AskToJoin, StoreSighting(3), CompareLogs]);
    node.finish(StoreSighting(3), TaskOutcome::Done);
    node.facts.has_leader = true;
    node.now += PAUSE_MAX;
    assert_eq!(node.step(), []);
    let message = node.finish(AskToJoin, TaskOutcome::Failed("no".to_owned().into())).unwrap();
    assert!(message.starts_with(NOT_JOINED) && message.ends_with(START_THE_OTHERS), "{message}");
}

#[test]
fn lowest_of_several_sole_voters_begins() {
    for (other_id, tasks) in [(1, vec![]), (3, vec![BeginLog])] {
        let mut node = Node::sole_voter();
        node.compare(ServerSurvey { lone_voters: vec![other_id], ..ServerSurvey::default() });
        assert_eq!(node.step(), tasks);
    }
}

#[test]
fn sole_voter_first_waits_for_the_call_of_a_leader() {
    let mut node = Node::sole_voter();
    node.machine.setup.leader_wait = Duration::from_secs(2);
    assert!(node.compare(ServerSurvey::default()).unwrap().contains("first waits for a leader"));
    assert_eq!(node.step(), []);
    node.now += Duration::from_secs(2);
    node.compare(ServerSurvey::default());
    assert_eq!(node.step(), [BeginLog]);
}

#[test]
fn nearby_log_ends_a_sole_voter_and_makes_other_voters_wait() {
    let waiting = format!("{NOT_FORMED}: elsewhere");
    for (count, message, tasks) in [(1, None, vec![ExitBesideLog]), (3, Some(waiting), vec![])] {
        let mut node = Node::new(|setup| {
            setup.initial_voter_count = count;
            setup.nearby_log = Some("elsewhere".to_owned());
        });
        assert_eq!(node.compare(ServerSurvey::default()), message);
        assert_eq!(node.step(), tasks);
    }
}

#[test]
fn reused_or_excluded_directory_id_is_renewed_before_the_node_joins() {
    for event in [MemberEvent::DirectoryIdReused, MemberEvent::DirectoryExcluded] {
        let mut node = Node::new(|setup| setup.is_expected_to_vote = true).after(event);
        node.facts.signs.is_listening = false;
        assert_eq!(node.step(), [CompareLogs]);
        let mut node = node.after(MemberEvent::Listening);
        assert_eq!(node.step(), [RenewDirectoryId]);
        assert_eq!(node.after(MemberEvent::DirectoryIdRenewed).after(event).step(), [AskToJoin]);
    }
}

#[test]
fn excluded_directory_with_a_log_keeps_its_id() {
    let node = Node::new(|_| {}).following(VotingStatus::Voter);
    assert_eq!(node.after(MemberEvent::DirectoryExcluded).step(), [CompareLogs]);
}

#[test]
fn other_node_observes_once_it_listens_and_joins_once_it_is_called() {
    let mut node = Node::new(|_| {});
    node.facts.signs.is_listening = false;
    assert_eq!(node.step(), [CompareLogs]);
    let mut node = node.after(MemberEvent::Listening);
    assert_eq!(node.step(), [Observe]);
    assert!(node.finish(Observe, TaskOutcome::IdInUse).unwrap().ends_with("has its node.id"));
    assert_eq!(node.step(), []);
    assert_eq!(node.after(MemberEvent::CalledAsMember).step(), [AskToJoin]);
}

#[test]
fn automatic_join_observes_after_a_request_and_replaces_a_member_with_its_id() {
    let mut node = Node::new(|setup| setup.joins_automatically = true);
    assert_eq!(node.step(), [AskToJoin, CompareLogs]);
    node.finish(AskToJoin, TaskOutcome::Done);
    assert_eq!(node.step(), [Observe]);
    assert_eq!(node.finish(Observe, TaskOutcome::IdInUse), None);
    assert_eq!((node.step(), node.machine.stage), (vec![AskToJoin], Stage::Joining));
}

#[test]
fn removed_voter_never_asks_to_join() {
    let node =
        Node::new(|setup| (setup.joins_automatically, setup.is_expected_to_vote) = (true, true));
    let mut node = node.following(VotingStatus::Absent).after(MemberEvent::ServedAsVoter);
    assert_eq!(node.step(), [Observe, CompareLogs]);
    assert_eq!(node.finish(Observe, TaskOutcome::IdInUse), None);
    assert!(!node.machine.is_plain_observer());
}

#[test]
fn follower_reports_its_address_only_without_contact() {
    for (leads, has_leader, has_outdated_entry, reports) in [
        (false, true, false, false),
        (false, false, false, true),
        (false, true, true, true),
        (true, true, true, false),
    ] {
        for status in [VotingStatus::Learner, VotingStatus::Voter] {
            let mut node = Node::new(|_| {}).following(status);
            node.facts = MemberFacts { leads, has_leader, has_outdated_entry, ..node.facts };
            assert_eq!(node.step().contains(&ReportAddress), reports, "{:?}", node.facts);
        }
    }
}

#[test]
fn node_has_diverged_only_without_a_leader_and_without_an_equal_log() {
    for (are_logs_diverged, has_leader, stage) in [
        (vec![true, true], false, Stage::Diverged),
        (vec![true, true], true, Stage::Observer),
        (vec![true, false], false, Stage::Observer),
        (vec![], false, Stage::Observer),
    ] {
        let mut node = Node::new(|_| {}).following(VotingStatus::Absent);
        node.facts.has_leader = has_leader;
        node.compare(ServerSurvey { are_logs_diverged, ..ServerSurvey::default() });
        node.step();
        assert_eq!(node.machine.stage, stage);
    }
}

#[test]
fn comparisons_end_to_protect_a_password_and_after_a_migration() {
    let compares = |sends_secret, seconds, edit: fn(&mut MemberFacts)| {
        let node = Node::new(|setup| setup.sends_secret = sends_secret);
        let mut node = node.following(VotingStatus::Voter);
        edit(&mut node.facts);
        node.now += Duration::from_secs(seconds);
        node.step().contains(&CompareLogs)
    };
    assert!(compares(false, 11, |_| {}));
    assert!(compares(true, 10, |_| {}));
    assert!(!compares(true, 11, |_| {}));
    assert!(compares(true, 11, |facts| facts.has_leader = false));
    assert!(compares(true, 11, |facts| facts.knows_other_log = true));
    assert!(!compares(false, 0, |facts| facts.is_migrated = true));
}

#[test]
fn pauses_double_and_end_with_the_loss_of_the_leader() {
    let mut node = Node::new(|_| {}).following(VotingStatus::Voter);
    for pause_ms in [100, 200, 400, 800, 3_000] {
        node.compare(ServerSurvey::default());
        node.now += Duration::from_millis(pause_ms - 1);
        assert_eq!(node.step(), []);
        node.now += Duration::from_millis(1);
    }
    node.compare(ServerSurvey::default());
    node.facts.has_leader = false;
    assert_eq!(node.step(), [ReportAddress, CompareLogs]);
}

#[test]
fn node_that_may_replace_a_voter_starts_only_with_its_vote() {
    let expected = || Node::new(|setup| setup.is_expected_to_vote = true);
    for mut node in [
        expected(),
        expected().following(VotingStatus::Voter),
        Node::new(|_| {}).following(VotingStatus::Learner),
        Node::new(|_| {}).after(MemberEvent::LogSeenAt(1)),
    ] {
        node.facts.has_leader = false;
        node.compare(ServerSurvey::default());
        assert_eq!(node.start_condition_after(3_600), StartCondition::Vote, "{:?}", node.facts);
    }
}

#[test]
fn node_without_a_leader_starts_after_a_survey_and_a_wait() {
    assert_eq!(Node::new(|_| {}).start_condition_after(3_600), StartCondition::Vote);
    for (status, has_silent_server, seconds) in [
        (VotingStatus::Absent, false, 4),
        (VotingStatus::Absent, true, 30),
        (VotingStatus::Voter, true, 4),
    ] {
        let mut node = Node::new(|_| {});
        node.facts = MemberFacts { status, has_log: status.votes(), ..node.facts };
        node.compare(ServerSurvey { has_silent_server, ..ServerSurvey::default() });
        assert_eq!(node.start_condition_after(seconds - 1), StartCondition::Vote);
        assert_eq!(node.start_condition_after(1), StartCondition::Nothing);
    }
}

#[test]
fn observer_starts_without_a_vote_unless_it_may_join_soon() {
    let mut observer = Node::new(|_| {}).following(VotingStatus::Absent);
    assert_eq!(observer.start_condition_after(0), StartCondition::CatchUp);
    assert!(observer.machine.is_plain_observer());
    let joining = Node::new(|setup| setup.joins_automatically = true);
    let mut joining = joining.following(VotingStatus::Absent);
    assert_eq!(joining.start_condition_after(3), StartCondition::Vote);
    assert_eq!(joining.start_condition_after(1), StartCondition::CatchUp);
    assert!(!joining.machine.is_plain_observer());
}
