//! Simulates what brokers store, under several faults at once, and counts the acknowledged records that are lost.
//!
//! The controller is the real `QuorumController` with the real rules for crashes, moves and restores. Its proposals
//! commit at once. The brokers are models with partition logs. The simulation keeps
//! Kafka's times, because the order of fences depends on them. It is a module of the library's tests, because it
//! uses items that are not public.
//!
//! | file | what it is |
//! |---|---|
//! | `schedule` | the faults, and sequences of them |
//! | `election_schedules` | random schedules that leave partitions without a complete replica |
//! | `faults` | the effect of each fault |
//! | `file_changes` | what an operator does to the files of a stopped broker |
//! | `topics` | the topics with which a cluster begins |
//! | `cluster` | the controller and the time |
//! | `broker` | a broker's host and process: registration, heartbeats, shutdown |
//! | `disk` | its log directories |
//! | `partition_log` | one log, with its leader epoch cache and checkpoints |
//! | `leadership` | a leader's rules for acknowledgements and changes of the ISR |
//! | `replication` | the rounds of leaders and followers |
//! | `clients` | producers, DeleteRecords and retention |
//! | `connections` | what the controller sees of connections, as `wire/broker_watch.rs` reports it |
//! | `log_queries` | the answers of brokers about their logs |
//! | `operator` | a decommission, and the deletion and restore of a topic |
//! | `requested_elections` | unclean ElectLeaders, and `yakt elect` |
//! | `unclean_setting` | unclean elections that are switched on during an outage |
//! | `maintenance` | demotions, restarts after `--if-can-stop`, and their invariants |
//! | `replication_factor` | a higher or lower replication factor among the faults |
//! | `checks` | the invariants, and the causes for which Kafka loses records too |
//! | `outages` | a power loss of all nodes, and a leader once all replicas are back |
//! | `kafka_election` | Kafka's rule for elections, and its own ELR and last leader |
//! | `oracle` | which replica Kafka would have elected in each offline partition, and since when |
//! | `election_checks` | YAKt's leader beside Kafka's |
//! | `wait_checks` | how long YAKt may wait, and for which replicas it must |

mod broker;
mod checks;
mod clients;
mod cluster;
mod connections;
pub(crate) mod disk;
mod election_checks;
mod election_schedules;
mod faults;
mod file_changes;
mod kafka_election;
pub(crate) mod leadership;
mod log_queries;
mod maintenance;
mod operator;
mod oracle;
mod outages;
pub(crate) mod partition_log;
pub(crate) mod replication;
mod replication_factor;
mod requested_elections;
#[path = "../../it/requests.rs"]
#[expect(dead_code, reason = "the integration tests use the other requests")]
pub(crate) mod requests;
mod schedule;
mod topics;
mod unclean_setting;
mod wait_checks;

use std::collections::BTreeMap;

use checks::{Invariant, LossCause};
use cluster::{Cluster, Defect, Variant};
use schedule::{Fault, Schedule};

/// Seeded schedules of the ordinary tests.
const SEEDED_SCHEDULES: u64 = 250;

/// The result of schedules that ran with and without crash detection.
#[derive(Debug, Default)]
struct Comparison {
    schedule_count: usize,
    acknowledged_record_count: usize,
    early_fence_count: u64,
    /// Schedules that lose more records of a partition with crash detection, by cause.
    worse_with_detection: BTreeMap<LossCause, usize>,
    /// The same without it.
    worse_without_detection: BTreeMap<LossCause, usize>,
}

/// Runs each schedule with and without crash detection, and panics if an invariant is violated.
fn compare_crash_detection(schedules: impl Iterator<Item = Schedule>) -> Comparison {
    let mut comparison = Comparison::default();
    for schedule in schedules {
        let [with_detection, without_detection] = [Variant::Product, Variant::NoCrashDetection]
            .map(|variant| Cluster::run_and_check(&schedule, variant).checks);
        comparison.schedule_count += 1;
        comparison.acknowledged_record_count += with_detection.acknowledged_count();
        comparison.early_fence_count += with_detection.early_fence_count;
        for cause in with_detection.additional_loss_causes(&without_detection) {
            *comparison.worse_with_detection.entry(cause).or_default() += 1;
        }
        for cause in without_detection.additional_loss_causes(&with_detection) {
            *comparison.worse_without_detection.entry(cause).or_default() += 1;
        }
    }
    println!("{comparison:#?}");
    assert!(
        comparison.acknowledged_record_count > 0 && comparison.early_fence_count > 0,
        "{comparison:?}"
    );
    comparison
}

/// Each round has other durations of faults and other phases of heartbeats. `scripts/suites/sim` names its own.
fn round_range() -> std::ops::Range<u64> {
    let first_round = env_number("YAKT_SIM_SEED").unwrap_or(0);
    first_round..first_round + env_number("YAKT_SIM_SEEDS").unwrap_or(1)
}

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

#[test]
#[ignore = "it is a long simulation"]
fn two_faults_violate_no_invariant() {
    let comparison = compare_crash_detection(round_range().flat_map(Schedule::all_fault_pairs));
    // Writes resume earlier with crash detection, so a second fault can destroy records that Kafka has not accepted yet.
    // No loss may come from the order of fences.
    let mut causes = comparison.worse_with_detection.keys();
    assert!(causes.all(|cause| *cause <= LossCause::LastReplicaToFail), "{comparison:?}");
}

#[test]
#[ignore = "it is a long simulation"]
fn up_to_five_faults_violate_no_invariant() {
    let seeded_schedules =
        |round| (0..SEEDED_SCHEDULES).map(move |index| Schedule::from_seed(round, index));
    compare_crash_detection(round_range().flat_map(seeded_schedules));
}

#[test]
fn single_crash_is_fenced_within_half_a_second() {
    for round in 0..8 {
        let schedule = Schedule::single_fault(round, Fault::Crash);
        let checks = Cluster::run(&schedule, Variant::Product).checks;
        assert_eq!(checks.early_fence_count, 1, "{schedule:?}");
        assert!(checks.slowest_fence_ms <= 500, "{} ms, {schedule:?}", checks.slowest_fence_ms);
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn invariants_detect_each_defect() {
    let expected = [
        (Defect::FencesWithoutProof, Fault::HostReplaced, Invariant::RecordsSurvive),
        (Defect::CreditsFetchesById, Fault::HostReplaced, Invariant::FailureOrder),
        (Defect::TrustsRefusals, Fault::Firewall, Invariant::LivingBrokerKeepsSession),
        (Defect::TrustsRefusals, Fault::LaterFirewallRule, Invariant::LivingBrokerKeepsSession),
        (Defect::ForgetsDecommission, Fault::Decommission, Invariant::EmptyBrokerHoldsNothing),
        (Defect::SkipsStopCheck, Fault::Demotion, Invariant::StopKeepsMinimum),
    ];
    for (defect, first_fault, invariant) in expected {
        let schedules = (0..4).flat_map(Schedule::all_fault_pairs);
        let is_found =
            schedules.filter(|schedule| schedule.events[0].fault == first_fault).any(|schedule| {
                let checks = Cluster::run(&schedule, Variant::Defective(defect)).checks;
                checks
                    .violations
                    .iter()
                    .any(|(violated_invariant, _)| *violated_invariant == invariant)
            });
        assert!(is_found, "{defect:?} does not violate {invariant:?}");
    }
}
