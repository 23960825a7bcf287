//! Single decisions, and every order in which three voters start, ask each other and end.

use super::super::next_step::next_step;
use super::super::stages::{LogEnd, MigrationTarget};
use super::*;

const YAKT: PeerState = PeerState::Yakt { has_log: false };
const SILENT: PeerState = PeerState::Unknown(String::new());

fn report(id: i32, objection: Option<Objection>) -> VoterReport {
    VoterReport {
        cluster_id: "c".to_owned(),
        node_id: id,
        voters: vec![0, 1, 2],
        target: MigrationTarget::Kafka,
        stage: MigrationStage::Stopped,
        log: Some(LogEnd { epoch: 1, end_offset: 5, known_epoch: 1 }),
        objection,
    }
}

/// The step of voter 0, which has marks, when it has learned all that these answers tell.
fn final_step(is_first_attempt: bool, peers: [PeerState; 2]) -> MigrationStep {
    let mut local_report = report(0, Some(Objection::of_voter(0, is_first_attempt)));
    let peers = Vec::from_iter((1..).zip(peers));
    if let MigrationStep::Object(objection) = next_step(&local_report, &peers) {
        local_report.objection = Some(objection);
    }
    next_step(&local_report, &peers)
}

#[test]
fn voter_with_marks_returns_to_a_running_quorum() {
    for is_first_attempt in [true, false] {
        assert_eq!(final_step(is_first_attempt, [YAKT, YAKT]), MigrationStep::GiveUp);
    }
}

#[test]
fn missing_voter_is_left_out_only_by_a_majority_that_excludes_its_seal() {
    assert!(matches!(final_step(true, [YAKT, SILENT]), MigrationStep::GiveUpSoon(_)));
    let reason =
        "the migration cannot continue, and controller 2 must give it up, too, or run YAKt";
    assert_eq!(final_step(false, [YAKT, SILENT]), MigrationStep::Wait(reason.to_owned()));
    assert!(matches!(final_step(true, [SILENT, SILENT]), MigrationStep::Wait(_)));
}

#[test]
fn voter_of_an_older_release_does_not_hold_a_majority_back() {
    let older_voter = PeerState::Migrating(report(2, None));
    assert!(matches!(final_step(true, [YAKT, older_voter]), MigrationStep::GiveUpSoon(_)));
}

#[test]
fn seal_overrules_objections() {
    let sealed_voter =
        || PeerState::Migrating(VoterReport { stage: MigrationStage::Sealed, ..report(2, None) });
    let objecting_voter = PeerState::Migrating(report(1, Some(Objection::of_voter(1, true))));
    assert_eq!(final_step(true, [objecting_voter, sealed_voter()]), MigrationStep::Seal);
    let wait = MigrationStep::Wait("controller 1 runs YAKt".to_owned());
    assert_eq!(final_step(true, [YAKT, sealed_voter()]), wait);
}

#[test]
fn objection_of_another_cluster_is_ignored() {
    let stranger =
        VoterReport { cluster_id: "d".to_owned(), ..report(1, Some(Objection::of_voter(1, true))) };
    let step = next_step(&report(0, None), &[(1, PeerState::Migrating(stranger)), (2, YAKT)]);
    assert!(matches!(step, MigrationStep::Wait(_)), "{step:?}");
}

/// A voter of the model. One that has ended answers nothing, as when no script starts YAKt.
#[derive(Clone, Debug, PartialEq)]
enum ModelVoter {
    NotStarted,
    Migrating(VoterReport),
    Ended,
}

/// The states after one step of a voter. Either of its requests can fail.
fn next_states(voters: &[ModelVoter], start: impl Fn(i32) -> VoterReport) -> Vec<Vec<ModelVoter>> {
    let mut states = Vec::new();
    for (id, unreached_id) in (0..3).flat_map(|id| (0..3).map(move |other_id| (id, other_id))) {
        let answer = |peer_id: i32| match &voters[peer_id as usize] {
            ModelVoter::Migrating(report) if peer_id != unreached_id => {
                (peer_id, PeerState::Migrating(report.clone()))
            }
            _ => (peer_id, SILENT),
        };
        let peers = Vec::from_iter((0..3).filter(|peer_id| *peer_id != id).map(answer));
        let mut state = voters.to_vec();
        state[id as usize] = match &voters[id as usize] {
            ModelVoter::NotStarted => ModelVoter::Migrating(start(id)),
            ModelVoter::Ended => continue,
            ModelVoter::Migrating(local_report) => match next_step(local_report, &peers) {
                MigrationStep::Wait(_) | MigrationStep::GiveUpSoon(_) => continue,
                MigrationStep::Object(objection) => {
                    ModelVoter::Migrating(report(id, Some(objection)))
                }
                // A voter that it cannot reach learns the rest from the YAKt nodes.
                MigrationStep::GiveUp if unreached_id != id => continue,
                MigrationStep::GiveUp => ModelVoter::Ended,
                step => panic!("{step:?} in {voters:?}"),
            },
        };
        states.push(state);
    }
    states
}

#[test]
fn all_voters_give_up_in_every_order_if_one_has_marks() {
    for (marked_count, is_first_attempt) in [(1, true), (1, false), (2, true), (3, false)] {
        let start =
            |id| report(id, (id < marked_count).then(|| Objection::of_voter(id, is_first_attempt)));
        let mut seen_states = Vec::new();
        let mut pending_states = vec![vec![ModelVoter::NotStarted; 3]];
        while let Some(voters) = pending_states.pop() {
            if seen_states.contains(&voters) {
                continue;
            }
            let states = next_states(&voters, start);
            let have_ended = voters.iter().all(|voter| *voter == ModelVoter::Ended);
            assert!(have_ended || !states.is_empty(), "stuck: {voters:?}");
            pending_states.extend(states);
            seen_states.push(voters);
        }
        assert!(seen_states.len() > 20, "{}", seen_states.len());
    }
}
