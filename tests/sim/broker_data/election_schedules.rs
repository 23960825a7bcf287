//! Random schedules that leave partitions without a complete replica, and the tests that run them.
//!
//! Each schedule draws its own weights for the kinds of faults, so that some have many faults of few kinds. Half of
//! them begin with a fault that makes a replica fall behind, and the failure of a leader often hits its successor too. In
//! the schedules with odd numbers, brokers also have crash loops, and operators change their files. In every fifth
//! schedule, the brokers fail one after the other, and an operator switches unclean elections on.

use std::collections::BTreeSet;

use yakt_core::base::time_and_random::RandomSource;

use super::cluster::{Cluster, Defect, SESSION_TIMEOUT_MS, Variant};
use super::election_checks::{ElectionCounts, LossPattern};
use super::file_changes::FileChange;
use super::schedule::{FOR_EVER_MS, Fault, FaultEvent, Schedule, Target};
use super::topics::ELECTION_TOPICS;
use super::{env_number, round_range};

const SCHEDULES_PER_ROUND: u64 = 600;
/// Most schedules that the search for a known defect takes. About one in a thousand shows each of its losses.
const DEFECT_SCHEDULES_MAX: u64 = 15_000;
const FAULTS_MIN: usize = 3;
const FAULTS_MAX: usize = 9;
/// The faults hit the brokers that have replicas.
const BROKERS_WITH_REPLICAS: usize = 3;
/// The longest gap before a fault is one of these.
const GAPS_MS: [usize; 8] = [200, 3_000, 3_000, 6_000, 6_000, 12_000, 20_000, 45_000];
/// A fault ends within a session, within the limit of a follower's lag, or within a minute.
const DURATIONS_MS: [i64; 6] = [2_000, 5_000, 12_000, 20_000, 35_000, 50_000];
/// In one of this many schedules, some faults and gaps last longer than a minute or than the longest wait.
const SCHEDULES_PER_LONG_ONE: usize = 6;
const LONG_DURATIONS_MS: [i64; 4] = [80_000, 150_000, 400_000, FOR_EVER_MS];
const LONG_GAP_MS: usize = 120_000;

/// The faults that make a replica fall behind, and how long they last at the start of a schedule.
const FIRST_FAULTS: [Fault; 4] =
    [Fault::CutFromPeers, Fault::CutFromPeers, Fault::Lag, Fault::NetworkLoss];
const FIRST_FAULT_MS: i64 = 35_000;
/// The longest gap before a fault hits the next leader.
const SUCCESSOR_GAP_MS: usize = 8_000;
/// The longest retention time and the longest delay of the operator, in the schedules that have one.
const RETENTION_MS_MAX: usize = 8_000;
const OPERATOR_DELAY_MS_MAX: usize = 8_000;
/// The time between the failures of brokers before unclean elections are switched on.
const FAILURE_GAP_MS: i64 = SESSION_TIMEOUT_MS + 3_000;
/// The stale replicas return within this time of that outage.
const RETURN_DELAY_MS_MAX: i64 = 10_000;

/// The kinds of faults, each with its highest weight. A schedule has a third of them.
const KINDS: [(&[Fault], usize); 12] = [
    (&[Fault::Crash], 6),
    (&[Fault::PowerLoss], 6),
    (&[Fault::NetworkLoss, Fault::Pause, Fault::Restart, Fault::Firewall], 3),
    (&[Fault::CutFromPeers, Fault::CutFromPeers, Fault::Lag], 5),
    (&[Fault::NewDisk, Fault::HostReplaced], 1),
    (&[Fault::DirectoryFailure, Fault::DirectoryReplacement], 2),
    (&[Fault::Outage, Fault::OutageWithNewDisk], 1),
    (&[Fault::Retention, Fault::Retention, Fault::DeleteRecords], 4),
    (&[Fault::UncleanElection, Fault::ElectCommand, Fault::ElectCommandWithBroker], 4),
    (&[Fault::QueryErrors, Fault::QueriesHang, Fault::LaterFirewallRule], 2),
    (&[Fault::Failover], 2),
    (&[Fault::Unregistration], 1),
];

/// These take the place of other faults.
const FILE_FAULTS: [Fault; 8] = [
    Fault::StopAnd(FileChange::MoveReplicas),
    Fault::StopAnd(FileChange::MoveReplicas),
    Fault::CrashAnd(FileChange::MoveReplicas),
    Fault::StopAnd(FileChange::RemoveDirectory),
    Fault::CrashAnd(FileChange::TrimLogs),
    Fault::CrashAnd(FileChange::DeleteFolders),
    Fault::HostReplaced,
    Fault::CrashLoop,
];

impl Schedule {
    /// Replaces about half of the faults, with two kinds.
    fn change_files(&mut self) {
        let random = RandomSource::seeded(!self.seed);
        let faults = [(); 2].map(|()| pick(&random, &FILE_FAULTS));
        for event in &mut self.events {
            let is_kept = event.duration_ms == FOR_EVER_MS || FIRST_FAULTS.contains(&event.fault);
            if !is_kept && random.below(2) == 0 {
                event.fault = pick(&random, &faults);
            }
        }
        self.directory_count = self.directory_count.max(1 + random.below(2));
        self.can_query = random.below(3) != 0;
    }

    /// Adds a failure of each broker with replicas, and unclean elections that are switched on
    /// after the last one. About half of the other faults are left out.
    fn switch_unclean_elections_on(&mut self) {
        let random = RandomSource::seeded(self.seed.rotate_left(32));
        let mut at_ms = self.events[0].at_ms;
        self.events.retain(|_| random.below(2) == 0);
        let mut brokers = Vec::from_iter(0..BROKERS_WITH_REPLICAS);
        let mut add = |at_ms, fault, broker, duration_ms| {
            self.events.push(fault_event((at_ms, fault, broker, Target::Broker, duration_ms)));
        };
        // Records are written between the failures. The first two brokers return in any order.
        let outage_ms = at_ms + 3 * FAILURE_GAP_MS;
        while !brokers.is_empty() {
            let broker = brokers.remove(random.below(brokers.len()));
            let fault =
                pick(&random, &[Fault::Crash, Fault::Crash, Fault::PowerLoss, Fault::NetworkLoss]);
            let absence_ms =
                if brokers.is_empty() { LONG_DURATIONS_MS[0] } else { RETURN_DELAY_MS_MAX };
            add(at_ms, fault, broker, outage_ms - at_ms + random.below(absence_ms as usize) as i64);
            if random.below(2) == 0 {
                add(at_ms, Fault::Retention, 0, 0);
            }
            at_ms += FAILURE_GAP_MS;
        }
        add(
            outage_ms + random.below(2 * RETURN_DELAY_MS_MAX as usize) as i64,
            Fault::UncleanSetting,
            0,
            0,
        );
        self.events.sort_by_key(|event| event.at_ms);
    }

    /// The random schedule with this number.
    fn for_elections(number: u64) -> Self {
        let random = RandomSource::seeded(number);
        let mut schedule = Self::single_fault(number, Fault::Crash);
        schedule.events = draw_events(&random, schedule.events[0].at_ms);
        let is_directory_fault = |event: &FaultEvent| {
            matches!(event.fault, Fault::DirectoryFailure | Fault::DirectoryReplacement)
        };
        schedule.directory_count = 1 + usize::from(schedule.events.iter().any(is_directory_fault));
        schedule.can_query = random.below(10) != 0;
        schedule.has_pauses = random.below(4) != 0;
        let sometimes = |ms_max| (random.below(3) == 0).then(|| random.below(ms_max) as i64);
        schedule.retention_ms = sometimes(RETENTION_MS_MAX);
        schedule.operator_delay_ms = sometimes(OPERATOR_DELAY_MS_MAX);
        schedule.topics = &ELECTION_TOPICS;
        schedule.replay_option = "--schedule";
        schedule
    }
}

fn draw_events(random: &RandomSource, mut at_ms: i64) -> Vec<FaultEvent> {
    let mut kinds = vec![KINDS[0].0; 2];
    for (faults, weight_max) in KINDS.into_iter().filter(|_| random.below(3) == 0) {
        kinds.extend(std::iter::repeat_n(faults, 1 + random.below(weight_max)));
    }
    let is_long = random.below(SCHEDULES_PER_LONG_ONE) == 0;
    let is_rare = |one_of| is_long && random.below(one_of) == 0;
    let mut events = Vec::new();
    if random.below(2) == 0 {
        let (fault, broker) = (pick(random, &FIRST_FAULTS), random.below(BROKERS_WITH_REPLICAS));
        events.push(FaultEvent {
            at_ms,
            fault,
            broker,
            target: Target::Broker,
            duration_ms: FIRST_FAULT_MS,
        });
    }
    for _ in 0..FAULTS_MIN + random.below(FAULTS_MAX - FAULTS_MIN + 1) {
        let repeated =
            events.last().filter(|it| it.target == Target::Leader && random.below(2) == 0);
        let (fault, target, gap_ms_max) = match repeated {
            Some(event) => (event.fault, Target::Leader, SUCCESSOR_GAP_MS),
            None => (
                pick(random, pick(random, &kinds)),
                pick(random, &[Target::Broker, Target::Leader, Target::Leader]),
                if is_rare(4) { LONG_GAP_MS } else { pick(random, &GAPS_MS) },
            ),
        };
        at_ms += random.below(gap_ms_max) as i64;
        let durations = if is_rare(3) { &LONG_DURATIONS_MS[..] } else { &DURATIONS_MS };
        let duration_ms = match pick(random, durations) {
            FOR_EVER_MS if !fault.can_last_for_ever() => LONG_DURATIONS_MS[0],
            duration_ms => duration_ms,
        };
        let broker = random.below(BROKERS_WITH_REPLICAS);
        events.push(FaultEvent { at_ms, fault, broker, target, duration_ms });
    }
    events
}

fn pick<T: Copy>(random: &RandomSource, values: &[T]) -> T {
    values[random.below(values.len())]
}

#[test]
#[ignore = "it is a long simulation"]
fn random_elections_are_never_worse_than_kafkas() {
    let rounds = round_range();
    let only_number = env_number("YAKT_SIM_SCHEDULE");
    let all_numbers = rounds.start * SCHEDULES_PER_ROUND..rounds.end * SCHEDULES_PER_ROUND;
    let numbers = only_number.map_or(all_numbers, |number| number..number + 1);
    let (mut counts, mut failures) = (ElectionCounts::default(), Vec::new());
    for number in numbers.clone() {
        let mut schedule = Schedule::for_elections(number);
        if number % 2 == 1 {
            schedule.change_files();
        }
        if number % 5 == 3 {
            schedule.switch_unclean_elections_on();
        }
        let cluster = Cluster::run(&schedule, Variant::Product);
        counts.add(cluster.checks.election_counts);
        if let Some(text) = cluster.failure_text(&schedule) {
            println!("{text}\n");
            failures.push((number, cluster.checks.violations[0].0));
        }
    }
    println!("schedules {numbers:?}: {counts:#?}");
    assert!(failures.is_empty(), "these schedules violate an invariant: {failures:?}");
    let has_differences = counts.saves_records > 0 && counts.long_waits > 0;
    assert!(only_number.is_some() || has_differences, "{counts:?}");
}

#[test]
#[ignore = "it is a long simulation"]
fn random_schedules_find_the_losses_of_the_highest_epoch_and_offset() {
    let mut missing = BTreeSet::from([LossPattern::EpochWithoutRecords, LossPattern::ExpiredLog]);
    let variant = Variant::Defective(Defect::ElectsHighestEpoch);
    // The search skips the schedules that take long, and those without a comparison or without idle partitions.
    let mut schedules = (0..DEFECT_SCHEDULES_MAX).map(Schedule::for_elections).filter(|schedule| {
        let is_short = schedule.events.iter().all(|it| DURATIONS_MS.contains(&it.duration_ms));
        is_short && schedule.can_query && schedule.has_pauses
    });
    let is_found = schedules.any(|schedule| {
        let checks = Cluster::run(&schedule, variant).checks;
        missing.retain(|pattern| !checks.loss_patterns.contains(pattern));
        missing.is_empty()
    });
    assert!(is_found, "no schedule shows {missing:?}");
}

/// An election coincides with the report that the directory of Kafka's choice has failed.
#[test]
fn replica_in_a_failed_directory_is_not_kafkas_choice() {
    let events = [
        (4_500, Fault::CutFromPeers, 2, Target::Broker, 35_000),
        (7_839, Fault::Crash, 1, Target::Broker, 20_000),
        (15_653, Fault::DirectoryReplacement, 2, Target::Broker, 20_000),
        (17_639, Fault::Crash, 2, Target::Leader, 12_000),
        (27_058, Fault::DirectoryFailure, 0, Target::Leader, 20_000),
        (28_643, Fault::DirectoryFailure, 1, Target::Leader, 5_000),
        (36_536, Fault::DirectoryFailure, 2, Target::Leader, 50_000),
    ];
    let schedule = Schedule {
        replay_option: "--seed",
        seed: 0,
        topics: &ELECTION_TOPICS,
        events: events.map(fault_event).into(),
        has_elr: true,
        can_query: true,
        replays_early: true,
        has_pauses: true,
        retention_ms: Some(3_564),
        operator_delay_ms: Some(3_142),
        directory_count: 2,
        heartbeat_phases_ms: [1_693, 108, 950, 1_018],
    };
    let counts = Cluster::run_and_check(&schedule, Variant::Product).checks.election_counts;
    assert!(counts.compared > 0, "{counts:?}");
}

/// Kafka elects broker 1, which has lost its directory, while YAKt waits for broker 2. Both brokers then crash, so that
/// broker 1 is Kafka's last leader. No replica of the partition `min-two-1` has a record.
#[test]
fn deferred_member_of_the_elr_wins_a_tie_after_its_crash() {
    let events = [
        (4_500, Fault::CutFromPeers, 2, Target::Broker, 35_000),
        (19_408, Fault::StopAnd(FileChange::RemoveDirectory), 2, Target::Leader, 50_000),
        (25_400, Fault::StopAnd(FileChange::RemoveDirectory), 1, Target::Leader, 5_000),
        (32_695, Fault::CrashAnd(FileChange::TrimLogs), 0, Target::Leader, 12_000),
        (35_452, Fault::CrashAnd(FileChange::TrimLogs), 0, Target::Leader, 20_000),
        (35_582, Fault::Crash, 2, Target::Broker, 20_000),
        (39_401, Fault::Crash, 2, Target::Broker, 12_000),
        (41_663, Fault::Crash, 2, Target::Broker, 20_000),
    ];
    let schedule = Schedule {
        replay_option: "--schedule",
        seed: 1_079_293_164_289,
        topics: &ELECTION_TOPICS,
        events: events.map(fault_event).into(),
        has_elr: true,
        can_query: true,
        replays_early: false,
        has_pauses: true,
        retention_ms: None,
        operator_delay_ms: Some(4_641),
        directory_count: 1,
        heartbeat_phases_ms: [295, 619, 203, 358],
    };
    let counts = Cluster::run_and_check(&schedule, Variant::Product).checks.election_counts;
    assert!(counts.compared > 0, "{counts:?}");
}

fn fault_event(
    (at_ms, fault, broker, target, duration_ms): (i64, Fault, usize, Target, i64),
) -> FaultEvent {
    FaultEvent { at_ms, fault, broker, target, duration_ms }
}
