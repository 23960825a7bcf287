use super::*;
use crate::quorum::leadership::progress::VoterProgress;

/// Node 1 of three, with times in milliseconds.
struct TestMachine {
    machine: LeadershipMachine,
    node: NodeSituation,
    start: Instant,
    now_ms: u64,
}

impl TestMachine {
    /// It leads, and entry 9 waits for its commit.
    fn leader() -> Self {
        let (start, limits) = (Instant::now(), TimeLimits::with_round_trip(0));
        let machine = LeadershipMachine::new(1, None, limits, RandomSource::seeded(1), start);
        let vote = Vote::new(0, 1);
        let node = NodeSituation {
            vote,
            newest_vote: None,
            may_campaign: true,
            other_voters: vec![2, 3],
            quorum: None,
            limits,
        };
        let mut test = Self { machine, node, start, now_ms: 0 };
        test.win_election();
        test
    }

    fn win_election(&mut self) {
        let voter = |id| VoterProgress {
            id,
            is_responsive: true,
            is_reachable: true,
            may_lead: true,
            match_index: Some(8),
            ..VoterProgress::default()
        };
        self.node.vote = Vote::new_committed(self.node.vote.leader_id.term + 1, 1);
        self.node.newest_vote = Some(self.node.vote);
        self.node.quorum = Some(QuorumProgress {
            last_index: Some(9),
            commit_index: Some(8),
            synced_index: Some(9),
            majority_silence: Some(Duration::ZERO),
            voters: vec![voter(2), voter(3)],
            voter_sets: vec![vec![1, 2, 3]],
            has_followers: true,
            ..QuorumProgress::default()
        });
        self.step();
    }

    fn now(&self) -> Instant {
        self.start + Duration::from_millis(self.now_ms)
    }

    fn step(&mut self) -> Vec<LeadershipAction> {
        self.machine.step(&self.node, self.now()).0
    }

    /// Steps every 100 ms for 40 s, after `change` has got the quorum and the time so far. Returns the first resignation.
    fn resignation(
        &mut self,
        change: impl Fn(&mut QuorumProgress, Duration),
    ) -> Option<(u64, ResignReason, u64)> {
        (100..=40_000).step_by(100).find_map(|ms| {
            self.now_ms += 100;
            change(self.node.quorum.as_mut().unwrap(), Duration::from_millis(ms));
            self.step().into_iter().find_map(|action| match action {
                LeadershipAction::Resign { reason, successor } => Some((ms, reason, successor)),
                _ => None,
            })
        })
    }

    fn request(&mut self, reason: ResignReason) -> Option<u64> {
        self.machine.handle_event(LeadershipEvent::Resign(reason), self.now());
        self.resignation(|quorum, time| quorum.voters[0].snapshot_bytes = time.as_secs())
            .map(|it| it.2)
    }
}

fn drop_entries(quorum: &mut QuorumProgress, time: Duration) {
    quorum.voters[0].is_responsive = false;
    (quorum.voters[1].entries_wait_time, quorum.voters[1].overdue_time) = (time, time);
}

#[test]
fn leader_without_progress_resigns_although_it_sees_no_majority_of_the_others() {
    let hang_disk = |quorum: &mut QuorumProgress, time| {
        quorum.voters[0].is_responsive = false;
        (quorum.sync_time, quorum.synced_index, quorum.voters[1].match_index) =
            (time, Some(8), Some(9));
    };
    let isolate = |quorum: &mut QuorumProgress, time| quorum.majority_silence = Some(time);
    assert_eq!(
        TestMachine::leader().resignation(hang_disk),
        Some((2_100, ResignReason::SlowDisk, 3))
    );
    assert_eq!(
        TestMachine::leader().resignation(drop_entries),
        Some((2_100, ResignReason::StuckEntries, 3))
    );
    assert_eq!(
        TestMachine::leader().resignation(isolate),
        Some((3_100, ResignReason::NoMajority, 3))
    );
    assert_eq!(
        TestMachine::leader().resignation(|_, _| {}),
        Some((8_100, ResignReason::StuckEntries, 3))
    );
}

#[test]
fn leader_stays_while_its_followers_are_as_slow_or_receive_bytes() {
    let slow_disks = |quorum: &mut QuorumProgress, time: Duration| {
        quorum.sync_time = Duration::from_millis(time.as_millis() as u64 % 5_000);
        quorum.commit_index = Some(8 + time.as_secs() / 5);
        (quorum.synced_index, quorum.last_index) = (quorum.commit_index, Some(100));
    };
    let snapshot = |quorum: &mut QuorumProgress, time: Duration| {
        quorum.voters[0].snapshot_bytes = time.as_secs() / 5
    };
    assert_eq!(TestMachine::leader().resignation(slow_disks), None);
    assert_eq!(TestMachine::leader().resignation(snapshot), None);
}

#[test]
fn each_resignation_that_has_not_helped_doubles_the_wait() {
    let mut test = TestMachine::leader();
    let times = [(); 4].map(|()| {
        let (ms, ..) = test.resignation(drop_entries).unwrap();
        test.win_election();
        ms
    });
    assert_eq!(times, [2_100, 4_100, 8_100, 8_100]);
}

#[test]
fn leader_tries_once_whether_another_has_faster_links() {
    let send_slowly = |quorum: &mut QuorumProgress, time| {
        quorum.voters.iter_mut().for_each(|voter| voter.entries_wait_time = time);
    };
    let mut test = TestMachine::leader();
    assert_eq!(test.resignation(send_slowly), Some((4_100, ResignReason::StuckEntries, 3)));
    test.win_election();
    assert_eq!(test.resignation(send_slowly), None);
}

#[test]
fn request_needs_a_successor_that_can_be_elected() {
    let mut test = TestMachine::leader();
    assert_eq!(test.request(ResignReason::UnreachedByBrokers(vec![4])), None);
    test.node.quorum.as_mut().unwrap().voters[0].may_lead = false;
    assert_eq!(test.request(ResignReason::DifferentState), Some(3));
    test.win_election();
    test.node.quorum.as_mut().unwrap().voter_sets.push(vec![4, 5, 3]);
    test.node
        .quorum
        .as_mut()
        .unwrap()
        .voters
        .extend([4, 5].map(|id| VoterProgress { id, ..Default::default() }));
    assert_eq!(test.request(ResignReason::DifferentState), None, "the new voters have no majority");
    test.win_election();
    assert_eq!(test.request(ResignReason::Shutdown), None, "no voter has the whole log");
}

#[test]
fn node_leads_longer_before_it_resigns_for_brokers_again() {
    let mut test = TestMachine::leader();
    let seconds = [0, 0, 0, 0, 0, 300_000].map(|pause_ms| {
        test.now_ms += pause_ms;
        test.win_election();
        test.node.quorum.as_mut().unwrap().last_index = Some(8);
        (1..100).find(|_| {
            test.now_ms += 1_000;
            let request = LeadershipEvent::Resign(ResignReason::UnreachedByBrokers(vec![3]));
            test.machine.handle_event(request, test.now());
            test.step().iter().any(|action| matches!(action, LeadershipAction::Resign { .. }))
        })
    });
    assert_eq!(seconds, [1, 1, 18, 36, 36, 1].map(Some));
    assert!(test.machine.accepts_succession(test.now()));
    test.win_election();
    test.resignation(drop_entries).unwrap();
    assert!(!test.machine.accepts_succession(test.now()));
}

#[test]
fn failed_leader_grants_votes_ends_its_term_and_campaigns_last() {
    let mut test = TestMachine::leader();
    assert!(test.machine.has_leader(test.node.vote, test.now()));
    test.resignation(drop_entries).unwrap();
    assert!(!test.machine.has_leader(test.node.vote, test.now()));
    assert!(!test.step().contains(&LeadershipAction::SendHeartbeats));
    test.now_ms += 3_001;
    assert!(test.step().contains(&LeadershipAction::EndOwnTerm));

    let attempt_ms_after_crash = |test: &mut TestMachine, term| {
        (test.node.vote, test.node.quorum) = (Vote::new_committed(term, 2), None);
        test.node.newest_vote = Some(test.node.vote);
        test.machine
            .handle_event(LeadershipEvent::LeaseEnded(test.node.vote, LeaseEnd::Crash), test.now());
        (1..).find(|_| {
            test.now_ms += 1;
            test.step() == [LeadershipAction::AskForPreVotes]
        })
    };
    assert_eq!(attempt_ms_after_crash(&mut test, 5), Some(534));
    test.now_ms += 60_000;
    assert_eq!(attempt_ms_after_crash(&mut test, 6), Some(4));
}

#[test]
fn node_asks_for_no_pre_votes_while_it_writes_a_vote() {
    let mut test = TestMachine::leader();
    (test.node.quorum, test.node.newest_vote) = (None, Some(Vote::new(5, 2)));
    for _ in 0..100 {
        test.now_ms += 100;
        assert_eq!(test.step(), []);
    }
    test.node.vote = Vote::new(5, 2);
    assert_eq!(test.step(), [LeadershipAction::AskForPreVotes]);
}

#[test]
fn last_voter_waits_until_its_leader_has_left() {
    let mut test = TestMachine::leader();
    (test.node.vote, test.node.quorum, test.node.other_voters) =
        (Vote::new_committed(5, 2), None, Vec::new());
    test.machine.handle_event(LeadershipEvent::LeaderRequest(test.node.vote), test.now());
    assert_eq!(test.step(), []);
    test.now_ms += 1_000;
    assert_eq!(test.step(), [LeadershipAction::ElectSelf]);
}
