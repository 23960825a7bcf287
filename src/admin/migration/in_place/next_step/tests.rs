//! Single decisions, and every order of steps, restarts and fallbacks of three voters.

use std::collections::BTreeSet;

use super::super::stages::LogEnd;
use super::*;
use MigrationStage::{Exported, Sealed, Stopped};
use MigrationTarget::{Kafka, Yakt};

fn report(id: i32, target: MigrationTarget, stage: MigrationStage, end: (i32, i64)) -> VoterReport {
    let log = LogEnd { epoch: end.0, end_offset: end.1, known_epoch: end.0 };
    let log = Some(log).filter(|log| log.end_offset > 0);
    VoterReport {
        cluster_id: "c".to_owned(),
        node_id: id,
        voters: vec![0, 1, 2],
        target,
        stage,
        log,
    }
}

fn step(local: &VoterReport, others: [PeerState; 2]) -> MigrationStep {
    let ids = (0..3).filter(|id| *id != local.node_id);
    next_step(local, &ids.zip(others).collect::<Vec<_>>())
}

#[track_caller]
fn assert_waits(step: MigrationStep, expected: &str) {
    assert!(matches!(&step, MigrationStep::Wait(reason) if reason.contains(expected)), "{step:?}");
}

#[test]
fn latest_epoch_wins_over_longest_log() {
    let sealed = |id, end| report(id, Yakt, Sealed, end);
    let peer = |id, end| PeerState::Migrating(sealed(id, end));
    let others = || [peer(1, (4, 900)), peer(2, (5, 10))];
    assert_eq!(step(&sealed(0, (5, 11)), others()), MigrationStep::InstallOwnLog);
    assert_eq!(step(&sealed(0, (5, 10)), others()), MigrationStep::InstallOwnLog);
    assert_waits(step(&sealed(0, (5, 9)), others()), "controller 2 has the newest log");
}

#[test]
fn minority_of_logs_is_not_sealed() {
    let peer = |id, end| PeerState::Migrating(report(id, Yakt, Stopped, end));
    let local = report(0, Yakt, Stopped, (1, 5));
    assert_eq!(step(&local, [peer(1, (0, 0)), peer(2, (1, 5))]), MigrationStep::Seal);
    assert_waits(step(&local, [peer(1, (0, 0)), peer(2, (0, 0))]), "only 1 of 3 controllers have");
}

#[test]
fn voter_of_another_migration_is_not_counted() {
    let check = |change: fn(&mut VoterReport), expected| {
        let mut other = report(2, Yakt, Stopped, (1, 5));
        change(&mut other);
        let others = [report(1, Yakt, Stopped, (1, 5)), other].map(PeerState::Migrating);
        assert_waits(step(&report(0, Yakt, Stopped, (1, 5)), others), expected);
    };
    check(|report| report.node_id = 1, "controller 2 has the same address as node 1");
    check(|report| report.cluster_id.push('d'), "controller 2 belongs to cluster cd");
    check(|report| report.voters.push(3), "controller 2 has other controller.quorum.voters");
    check(|report| report.target = Kafka, "controller 2 migrates to Apache Kafka");
}

#[test]
fn only_empty_or_sealed_directory_joins_quorum() {
    let unreachable = || PeerState::Unknown("timed out".to_owned());
    let yakt = |has_log| [PeerState::Yakt { has_log }, unreachable()];
    assert_eq!(step(&report(0, Yakt, Stopped, (0, 0)), yakt(true)), MigrationStep::StartEmpty);
    assert_waits(step(&report(0, Yakt, Sealed, (1, 5)), yakt(false)), "controller 1 runs YAKt");
    assert_waits(step(&report(0, Yakt, Stopped, (1, 5)), yakt(true)), "controller 1 runs YAKt");
    let empty = report(0, Kafka, Stopped, (0, 0));
    assert_eq!(step(&empty, [PeerState::Kafka, PeerState::Kafka]), MigrationStep::StartEmpty);
    assert_waits(
        step(&empty, [PeerState::Kafka, unreachable()]),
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
    ends: [i64; 3],
    committed: i64,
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
        PeerState::Migrating(report(id as i32, target, stage, (1, self.ends[id])))
    }

    /// The states after one step of a voter, with each choice of answers that it can get.
    fn steps(&self, target: MigrationTarget) -> Vec<Self> {
        let mut next = Vec::new();
        for (id, choice) in (0..3).flat_map(|id| (0..9).map(move |choice| (id, choice))) {
            let PeerState::Migrating(local) = self.peer_state(target, id) else { continue };
            let others: Vec<_> = (0..3).filter(|other| *other != id).collect();
            let observe = |other: usize, choice| match (choice, self.disks[other], target) {
                (0, ..) => self.peer_state(target, other),
                (1, Disk::Old, Yakt) => PeerState::Kafka,
                (1, Disk::Old, Kafka) => PeerState::Yakt { has_log: true },
                _ => PeerState::Unknown(String::new()),
            };
            let mut after = self.clone();
            after.disks[id] = match step(
                &local,
                [observe(others[0], choice % 3), observe(others[1], choice / 3)],
            ) {
                MigrationStep::Wait(_) => continue,
                MigrationStep::Seal => Disk::OldSealed,
                MigrationStep::Export => Disk::OldExported,
                MigrationStep::InstallOwnLog => Disk::Converted(id),
                MigrationStep::Download(from) => Disk::Converted(from as usize),
                MigrationStep::StartEmpty => Disk::SetAside,
            };
            next.push(after);
        }
        next
    }

    /// The states after two old controllers have run and committed a record.
    fn commits(&self) -> impl Iterator<Item = Self> {
        let may_run = |pair: &[usize; 2]| pair.iter().all(|id| self.disks[*id] == Disk::Old);
        let pairs = [[0, 1], [0, 2], [1, 2]].into_iter().filter(may_run).collect::<Vec<_>>();
        pairs.into_iter().filter(|_| self.committed < 4).map(|pair| {
            let mut after = self.clone();
            after.committed += 1;
            pair.into_iter().for_each(|id| after.ends[id] = after.committed);
            after
        })
    }
}

#[test]
fn every_order_converts_one_complete_log() {
    for target in [Yakt, Kafka] {
        let mut pending = vec![Model { disks: [Disk::Old; 3], ends: [1; 3], committed: 1 }];
        let mut seen = BTreeSet::new();
        while let Some(model) = pending.pop() {
            if !seen.insert(model.clone()) {
                continue;
            }
            let source =
                |disk: &Disk| if let Disk::Converted(id) = disk { Some(*id) } else { None };
            let sources: BTreeSet<_> = model.disks.iter().filter_map(source).collect();
            assert!(sources.len() <= 1, "{model:?}");
            for id in &sources {
                assert_eq!(model.ends[*id], model.committed, "{model:?}");
                assert!(!model.disks.contains(&Disk::Old), "{model:?}");
            }
            let empty = model.disks.iter().filter(|disk| **disk == Disk::SetAside).count();
            assert!(empty == 0 || !sources.is_empty(), "{model:?}");
            assert!(target == Yakt || empty < 2, "{model:?}");
            let steps = model.steps(target);
            let is_done = |disk: &Disk| matches!(disk, Disk::Converted(_) | Disk::SetAside);
            assert!(!steps.is_empty() || model.disks.iter().all(is_done), "stuck: {model:?}");
            pending.extend(steps.into_iter().chain(model.commits()));
        }
        assert!(seen.len() > 100, "{}", seen.len());
    }
}
