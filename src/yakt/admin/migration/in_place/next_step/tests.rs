//! Single decisions, and every order of steps, restarts and fallbacks of three voters.

use std::collections::BTreeSet;

use super::super::stages::LogEnd;
use super::*;
use MigrationStage::{Exported, Sealed, Stopped};
use MigrationTarget::{Kafka, Yakt};

fn voter_report(
    id: i32,
    target: MigrationTarget,
    stage: MigrationStage,
    end: (i32, i64),
) -> VoterReport {
    let log = LogEnd { epoch: end.0, end_offset: end.1, known_epoch: end.0 };
    let log = Some(log).filter(|log| log.end_offset > 0);
    VoterReport {
        cluster_id: "c".to_owned(),
        node_id: id,
        voters: vec![0, 1, 2],
        target,
        stage,
        log,
        objection: None,
    }
}

fn next_step_with_peers(local_report: &VoterReport, peer_states: [PeerState; 2]) -> MigrationStep {
    let ids = (0..3).filter(|id| *id != local_report.node_id);
    next_step(local_report, &ids.zip(peer_states).collect::<Vec<_>>())
}

#[track_caller]
fn assert_waits(step: MigrationStep, expected: &str) {
    assert!(matches!(&step, MigrationStep::Wait(reason) if reason.contains(expected)), "{step:?}");
}

#[test]
fn latest_epoch_wins_over_longest_log() {
    let sealed_report = |id, end| voter_report(id, Yakt, Sealed, end);
    let peer = |id, end| PeerState::Migrating(sealed_report(id, end));
    let peer_states = || [peer(1, (4, 900)), peer(2, (5, 10))];
    assert_eq!(
        next_step_with_peers(&sealed_report(0, (5, 11)), peer_states()),
        MigrationStep::InstallOwnLog
    );
    assert_eq!(
        next_step_with_peers(&sealed_report(0, (5, 10)), peer_states()),
        MigrationStep::InstallOwnLog
    );
    assert_waits(
        next_step_with_peers(&sealed_report(0, (5, 9)), peer_states()),
        "controller 2 has the newest log",
    );
}

#[test]
fn migration_waits_until_majority_of_voters_have_logs() {
    let peer = |id, end| PeerState::Migrating(voter_report(id, Yakt, Stopped, end));
    let local_report = voter_report(0, Yakt, Stopped, (1, 5));
    assert_eq!(
        next_step_with_peers(&local_report, [peer(1, (0, 0)), peer(2, (1, 5))]),
        MigrationStep::Seal
    );
    assert_waits(
        next_step_with_peers(&local_report, [peer(1, (0, 0)), peer(2, (0, 0))]),
        "only 1 of 3 controllers have",
    );
}

#[test]
fn voter_of_another_migration_is_not_counted() {
    let check = |change: fn(&mut VoterReport), expected| {
        let mut other_report = voter_report(2, Yakt, Stopped, (1, 5));
        change(&mut other_report);
        let peer_states =
            [voter_report(1, Yakt, Stopped, (1, 5)), other_report].map(PeerState::Migrating);
        assert_waits(
            next_step_with_peers(&voter_report(0, Yakt, Stopped, (1, 5)), peer_states),
            expected,
        );
    };
    check(|report| report.node_id = 1, "controller 2 has the same address as node 1");
    check(|report| report.cluster_id.push('d'), "controller 2 belongs to cluster cd");
    check(|report| report.voters.push(3), "controller 2 has other controller.quorum.voters");
    check(|report| report.target = Kafka, "controller 2 migrates to Apache Kafka");
}

#[test]
fn only_empty_or_sealed_directory_joins_quorum() {
    let unreachable_peer = || PeerState::Unknown("timed out".to_owned());
    let yakt = |has_log| [PeerState::Yakt { has_log }, unreachable_peer()];
    assert_eq!(
        next_step_with_peers(&voter_report(0, Yakt, Stopped, (0, 0)), yakt(true)),
        MigrationStep::StartEmpty
    );
    assert_waits(
        next_step_with_peers(&voter_report(0, Yakt, Sealed, (1, 5)), yakt(false)),
        "controller 1 runs YAKt",
    );
    assert_waits(
        next_step_with_peers(&voter_report(0, Yakt, Stopped, (1, 5)), yakt(true)),
        "controller 1 runs YAKt",
    );
    let empty_report = voter_report(0, Kafka, Stopped, (0, 0));
    assert_eq!(
        next_step_with_peers(&empty_report, [PeerState::Kafka, PeerState::Kafka]),
        MigrationStep::StartEmpty
    );
    assert_waits(
        next_step_with_peers(&empty_report, [PeerState::Kafka, unreachable_peer()]),
        "controller 2 does not answer: timed out",
    );
}

/// What is on the disk of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Disk {
    Old,
    OldSealed,
    OldExported,
    /// The log of this voter.
    Converted(usize),
    SetAside,
}

/// Three voters. Any of them can be unreachable, or run its old controller, whenever another one asks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Model {
    disks: [Disk; 3],
    end_offsets: [i64; 3],
    committed_offset: i64,
}

impl Model {
    fn peer_state(&self, target: MigrationTarget, id: usize) -> PeerState {
        let stage = match (self.disks[id], target) {
            (Disk::Old, _) => Stopped,
            (Disk::OldSealed, _) => Sealed,
            (Disk::OldExported, _) => Exported,
            (_, Kafka) => return PeerState::Kafka,
            (disk, Yakt) => return PeerState::Yakt { has_log: disk != Disk::SetAside },
        };
        PeerState::Migrating(voter_report(id as i32, target, stage, (1, self.end_offsets[id])))
    }

    /// The states after one step of a voter, with each choice of answers that it can get.
    fn states_after_step(&self, target: MigrationTarget) -> Vec<Self> {
        let mut next_states = Vec::new();
        for (id, choice) in (0..3).flat_map(|id| (0..9).map(move |choice| (id, choice))) {
            let PeerState::Migrating(local_report) = self.peer_state(target, id) else { continue };
            let other_ids: Vec<_> = (0..3).filter(|other_id| *other_id != id).collect();
            let observe = |other_id: usize, choice| match (choice, self.disks[other_id], target) {
                (0, ..) => self.peer_state(target, other_id),
                (1, Disk::Old, Yakt) => PeerState::Kafka,
                (1, Disk::Old, Kafka) => PeerState::Yakt { has_log: true },
                _ => PeerState::Unknown(String::new()),
            };
            let mut model_after = self.clone();
            model_after.disks[id] = match next_step_with_peers(
                &local_report,
                [observe(other_ids[0], choice % 3), observe(other_ids[1], choice / 3)],
            ) {
                MigrationStep::Wait(_) => continue,
                MigrationStep::Seal => Disk::OldSealed,
                MigrationStep::Export => Disk::OldExported,
                MigrationStep::InstallOwnLog => Disk::Converted(id),
                MigrationStep::Download(from) => Disk::Converted(from as usize),
                MigrationStep::StartEmpty => Disk::SetAside,
                step @ (MigrationStep::Object(_)
                | MigrationStep::GiveUp
                | MigrationStep::GiveUpSoon(_)) => {
                    panic!("{step:?} without marks")
                }
            };
            next_states.push(model_after);
        }
        next_states
    }

    /// The states after two old controllers have run and committed a record.
    fn states_after_commit(&self) -> impl Iterator<Item = Self> {
        let can_run = |pair: &[usize; 2]| pair.iter().all(|id| self.disks[*id] == Disk::Old);
        let pairs = [[0, 1], [0, 2], [1, 2]].into_iter().filter(can_run).collect::<Vec<_>>();
        pairs.into_iter().filter(|_| self.committed_offset < 4).map(|pair| {
            let mut model_after = self.clone();
            model_after.committed_offset += 1;
            pair.into_iter()
                .for_each(|id| model_after.end_offsets[id] = model_after.committed_offset);
            model_after
        })
    }
}

#[test]
fn migration_converts_one_complete_log_in_every_interleaving() {
    for target in [Yakt, Kafka] {
        let mut pending_models =
            vec![Model { disks: [Disk::Old; 3], end_offsets: [1; 3], committed_offset: 1 }];
        let mut seen_models = BTreeSet::new();
        while let Some(model) = pending_models.pop() {
            if !seen_models.insert(model.clone()) {
                continue;
            }
            let source =
                |disk: &Disk| if let Disk::Converted(id) = disk { Some(*id) } else { None };
            let sources: BTreeSet<_> = model.disks.iter().filter_map(source).collect();
            assert!(sources.len() <= 1, "{model:?}");
            for id in &sources {
                assert_eq!(model.end_offsets[*id], model.committed_offset, "{model:?}");
                assert!(!model.disks.contains(&Disk::Old), "{model:?}");
            }
            let set_aside_count =
                model.disks.iter().filter(|disk| **disk == Disk::SetAside).count();
            assert!(set_aside_count == 0 || !sources.is_empty(), "{model:?}");
            assert!(target == Yakt || set_aside_count < 2, "{model:?}");
            let steps = model.states_after_step(target);
            let is_done = |disk: &Disk| matches!(disk, Disk::Converted(_) | Disk::SetAside);
            assert!(!steps.is_empty() || model.disks.iter().all(is_done), "stuck: {model:?}");
            pending_models.extend(steps.into_iter().chain(model.states_after_commit()));
        }
        assert!(seen_models.len() > 100, "{}", seen_models.len());
    }
}
