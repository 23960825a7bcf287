//! The problem of brokers that run in two processes at once, as after a disk was cloned.
//!
//! One process is registered. The other one has its registration refused, or sends heartbeats with a former epoch. A
//! broker that restarts or moves with its disk is refused too, so only two lifetimes that overlap are evidence. Neither
//! process is banned, because the controller cannot know which one is the original.

use std::collections::BTreeSet;

use super::diagnosis::Diagnosis;
use super::problem_kinds::ProblemKind::DuplicateBrokers;
use super::remedy_actions::RemedyAction::CorrectRegistration;
use super::{HealthEvidence, NAMED_MAX};
use crate::base::ids::{BrokerId, Uuid, base64};
use crate::image::{BrokerRegistration, Image};
use crate::observations::broker_processes::{ProcessId, RunningProcesses};

/// A shorter overlap can come from the last request of an ended process that was delayed on its way.
const OVERLAP_MS_MIN: i64 = 3_000;
const ADVICE: &str = "Stop the process on the copy. If that is the registered one, restart the original afterwards: \
    see docs/recover.md.";

/// A process that runs beside the registered one of a broker.
#[derive(Debug, PartialEq, Eq)]
struct SecondProcess<'a> {
    broker: BrokerId,
    host: &'a str,
    /// A directory id that both have. `None`: heartbeats show only that both have the broker's id.
    directory: Option<Uuid>,
}

pub(super) fn diagnose(evidence: &HealthEvidence<'_>) -> Option<Diagnosis> {
    let processes = find_second_processes(&evidence.brokers.processes, evidence.view.image);
    let ids: BTreeSet<_> = processes.iter().map(|it| it.broker).collect();
    let facts =
        processes.iter().take(NAMED_MAX).map(|SecondProcess { broker, host, directory }| {
            let shared = directory
                .map_or_else(|| "node.id".to_owned(), |it| format!("directory id {}", base64(it)));
            let place = evidence.brokers.hosts.get(broker).map(|it| format!(" at {it}"));
            let (id, place) = (broker.0, place.unwrap_or_default());
            format!("A process at {host} has the {shared} of broker {id}, which runs{place}.")
        });
    let problem = DuplicateBrokers.of_nodes(ids.clone())?.state(facts);
    Some(problem.advise(CorrectRegistration.with_detail(Vec::from_iter(ids), ADVICE)))
}

fn find_second_processes<'a>(
    processes: &'a RunningProcesses,
    image: &Image,
) -> Vec<SecondProcess<'a>> {
    let refused_processes = processes.refused.iter().filter_map(|(process, refused)| {
        let (broker, directory) = registered_twin(*process, &refused.directories, image)?;
        let (epoch, lifetime) = processes.accepted.get(&broker.id)?;
        let overlap_end = lifetime.last.min(refused.lifetime.last);
        let overlap_ms = overlap_end.ms_since(lifetime.first.max(refused.lifetime.first));
        let second_process = SecondProcess { broker: broker.id, host: &refused.host, directory };
        (*epoch == broker.epoch && overlap_ms >= OVERLAP_MS_MIN).then_some(second_process)
    });
    refused_processes.collect()
}

/// The registration of another process with one of these directories, or with this broker id if they are unknown.
fn registered_twin<'a>(
    (id, process): (BrokerId, ProcessId),
    directories: &[Uuid],
    image: &'a Image,
) -> Option<(&'a BrokerRegistration, Option<Uuid>)> {
    match process {
        ProcessId::Epoch(epoch) => Some((image.broker(id).filter(|it| it.epoch != epoch)?, None)),
        ProcessId::Incarnation(incarnation) => {
            let mut others = image.brokers().filter(|it| it.incarnation_id != incarnation);
            others.find_map(|other| {
                let shared = other.log_dirs.iter().find(|it| directories.contains(it))?;
                Some((other, Some(*shared)))
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time_and_random::Ticks;
    use crate::observations::broker_processes::BrokerProcesses;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn only_processes_that_live_at_the_same_time_are_duplicates() {
        let cluster = TestCluster::new().with_brokers(2);
        let broker = cluster.image.broker(BrokerId(1)).unwrap();
        let (own, other) = (broker.log_dirs[0], Uuid::from_u128(u128::MAX));
        let new = ProcessId::Incarnation(other);
        // The refused process with its directory, its seconds, the seconds of the heartbeats, and the result at 12 s.
        type Case<'a> = ((i32, ProcessId), Uuid, &'a [i64], &'a [i64], Option<Option<Uuid>>);
        let cases: [Case<'_>; _] = [
            ((1, new), own, &[0, 9], &[1, 4], Some(Some(own))),
            ((7, new), own, &[0, 9], &[1, 4], Some(Some(own))),
            ((1, ProcessId::Epoch(broker.epoch - 1)), other, &[0, 9], &[1, 4], Some(None)),
            ((1, new), other, &[0, 9], &[1, 4], None),
            ((1, ProcessId::Incarnation(broker.incarnation_id)), own, &[0, 9], &[1, 4], None),
            // A restart: the last heartbeats of the old process are late, or the registered process is the later one.
            ((1, new), own, &[0, 9], &[1, 2], None),
            ((1, new), own, &[0, 5], &[6, 11], None),
            // One of both has ended.
            ((1, new), own, &[-20, -9], &[-19, 11], None),
            ((1, new), own, &[-20, -5, 9], &[-19, -9], None),
        ];
        for ((id, process), directory, refusals, heartbeats, expected) in cases {
            let brokers = BrokerProcesses::default();
            let at = |seconds: i64| Ticks(0).plus_ms(1_000 * seconds);
            for second in -20..12 {
                if refusals.contains(&second) {
                    brokers.note_refused((BrokerId(id), process), "h", &[directory], at(second));
                }
                if heartbeats.contains(&second) {
                    brokers.note_accepted_heartbeat(broker.id, broker.epoch, at(second));
                }
            }
            let expected =
                expected.map(|directory| SecondProcess { broker: broker.id, host: "h", directory });
            let processes = brokers.running(at(12));
            let found = find_second_processes(&processes, &cluster.image);
            assert_eq!(found, Vec::from_iter(expected), "{process:?} {refusals:?} {heartbeats:?}");
        }
    }
}
