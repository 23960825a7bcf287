//! The faults, and sequences of them.

use yakt_core::base::time_and_random::RandomSource;

use super::cluster::{BROKERS, HEARTBEAT_INTERVAL_MS, SESSION_TIMEOUT_MS};
use super::file_changes::FileChange;
use super::topics::{TOPICS, TopicSpec};

/// By this time the controller watches the connections of all brokers.
const FIRST_FAULT_MS: i64 = 4_500;
/// The gaps between two faults: at once, before a crash is confirmed, within a heartbeat interval, within a session,
/// just after a session, and two sessions.
const GAPS_MS: [i64; 6] = [0, 100, 1_000, 4_000, SESSION_TIMEOUT_MS + 500, 2 * SESSION_TIMEOUT_MS];
/// A fault ends well within a session, at about its end, or well after it.
const DURATIONS_MS: [i64; 3] = [3_000, 8_000, 15_000];
/// The duration of a fault from which the broker never returns.
pub(super) const FOR_EVER_MS: i64 = 1_000_000_000;
/// Most faults of a seeded schedule.
const FAULTS_MAX: usize = 5;

/// What happens to a broker. Each fault ends after its duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// `kill -9`. The page cache survives.
    Crash,
    /// `kill -9`, and the next process has an empty disk.
    NewDisk,
    /// The host falls silent, and starts again without its unflushed data.
    PowerLoss,
    /// The host falls silent, and one with an empty disk takes its address.
    HostReplaced,
    /// The host drops all packets. Its process lives.
    NetworkLoss,
    /// SIGSTOP.
    Pause,
    /// The host answers all packets of the controller with resets.
    Firewall,
    /// The host refuses new connections of the controller, and the broker closes its heartbeat connection once.
    LaterFirewallRule,
    /// The replication factor of a topic changes. `replication_factor.rs` adds it to the other schedules.
    ReplicationFactor,
    /// A rebalance. `maintenance.rs` has the schedules with this and the next two.
    Rebalance,
    /// A tool reduces a partition of a protected topic to its replica on the broker.
    ProtectedRemoval,
    /// The broker sends heartbeats, but applies no metadata.
    MetadataStall,
    /// A controlled shutdown.
    Restart,
    /// The broker is decommissioned.
    Decommission,
    /// The broker is demoted.
    Demotion,
    /// The broker is demoted with `--if-can-stop`, and restarted.
    Maintenance,
    /// Another controller becomes active.
    Failover,
    /// A topic is deleted, and restored from the disks of the brokers.
    Restore,
    /// All brokers and the controller lose power. This broker and another one lose their unflushed data.
    Outage,
    /// The same, and this broker gets an empty disk.
    OutageWithNewDisk,
    /// The broker reaches the controller, but no other broker. `election_schedules.rs` uses this fault and the next ones.
    CutFromPeers,
    /// The followers on the broker copy each record late.
    Lag,
    /// One of the broker's directories fails. The broker is restarted when it is repaired.
    DirectoryFailure,
    /// The same, but an empty directory takes its place.
    DirectoryReplacement,
    /// All records reach the retention time.
    Retention,
    /// A client deletes records of all partitions.
    DeleteRecords,
    /// An unclean ElectLeaders for all partitions.
    UncleanElection,
    /// `unclean.leader.election.enable` is switched on for all topics.
    UncleanSetting,
    /// `yakt elect --yes`.
    ElectCommand,
    /// The same with `--broker`.
    ElectCommandWithBroker,
    /// The broker answers the queries for its logs with errors.
    QueryErrors,
    /// The broker does not respond to these queries.
    QueriesHang,
    /// The host loses power, and an operator unregisters the broker.
    Unregistration,
    /// A controlled shutdown, after which an operator changes the files.
    StopAnd(FileChange),
    /// The same after `kill -9`.
    CrashAnd(FileChange),
    /// `kill -9`, and the next processes fail before they are unfenced.
    CrashLoop,
}

impl Fault {
    const ALL: [Self; 14] = [
        Self::Crash,
        Self::NewDisk,
        Self::PowerLoss,
        Self::HostReplaced,
        Self::NetworkLoss,
        Self::Pause,
        Self::Firewall,
        Self::LaterFirewallRule,
        Self::Restart,
        Self::Decommission,
        Self::Demotion,
        Self::Maintenance,
        Self::Failover,
        Self::Restore,
    ];

    pub(super) fn can_last_for_ever(self) -> bool {
        matches!(self, Self::Crash | Self::PowerLoss | Self::Unregistration)
    }

    fn concerns_one_broker(self) -> bool {
        !matches!(self, Self::Failover | Self::Restore)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FaultEvent {
    pub(super) at_ms: i64,
    pub(super) fault: Fault,
    /// The index of the broker, which is its id.
    pub(super) broker: usize,
    pub(super) target: Target,
    pub(super) duration_ms: i64,
}

/// The broker that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// That of the event.
    Broker,
    /// The one that leads most partitions at that time.
    Leader,
}

/// Everything that determines a run.
#[derive(Clone, Debug)]
pub(super) struct Schedule {
    /// The option of `scripts/suites/sim --broker-data` that repeats it with `seed`.
    pub(super) replay_option: &'static str,
    pub(super) seed: u64,
    pub(super) topics: &'static [TopicSpec],
    pub(super) events: Vec<FaultEvent>,
    pub(super) has_elr: bool,
    /// Whether the controller can query the logs of brokers.
    pub(super) can_query: bool,
    /// Whether a broker has replayed the metadata before a refused registration succeeds.
    pub(super) replays_early: bool,
    /// Whether producers pause at random times.
    pub(super) has_pauses: bool,
    /// The retention time of all topics, if records expire without a fault.
    pub(super) retention_ms: Option<i64>,
    /// The time after which an operator runs `yakt elect` in the first outage, if there is such an operator.
    pub(super) operator_delay_ms: Option<i64>,
    /// The number of log directories of each broker.
    pub(super) directory_count: usize,
    /// When each broker sends its second heartbeat.
    pub(super) heartbeat_phases_ms: [i64; BROKERS],
}

impl Schedule {
    /// All sequences of two faults at all gaps. The second one hits the same broker or another one. The assignments of
    /// the partitions give these two brokers every role.
    pub(super) fn all_fault_pairs(round: u64) -> impl Iterator<Item = Self> {
        let random = RandomSource::seeded(round);
        let mut schedules = Vec::new();
        for (first, second) in Fault::ALL
            .into_iter()
            .flat_map(|fault| Fault::ALL.map(|second_fault| (fault, second_fault)))
        {
            let brokers =
                if first.concerns_one_broker() && second.concerns_one_broker() { 2 } else { 1 };
            for (broker, gap_ms) in (0..brokers).flat_map(|broker| GAPS_MS.map(|gap| (broker, gap)))
            {
                schedules.push(Self::new(
                    round,
                    &random,
                    &[(0, first, 0), (gap_ms, second, broker)],
                ));
            }
        }
        schedules.into_iter()
    }

    /// A power loss of all nodes at each gap before and after each other fault, and before another power loss.
    pub(super) fn outage_pairs(round: u64) -> impl Iterator<Item = Self> {
        const OUTAGES: [Fault; 2] = [Fault::Outage, Fault::OutageWithNewDisk];
        let random = RandomSource::seeded(round);
        let mut schedules = Vec::new();
        for (outage, other) in
            Fault::ALL.into_iter().chain(OUTAGES).flat_map(|other| OUTAGES.map(|it| (it, other)))
        {
            for gap_ms in GAPS_MS {
                for (first, second) in [(outage, other), (other, outage)] {
                    let faults = [(0, first, random.below(3)), (gap_ms, second, random.below(3))];
                    schedules.push(Self::new(round, &random, &faults));
                }
            }
        }
        schedules.into_iter()
    }

    /// Three to five faults of any broker.
    pub(super) fn from_seed(round: u64, index: u64) -> Self {
        let random = RandomSource::seeded(round << 32 | index);
        let fault = |_| {
            let gap_ms_max = GAPS_MS[random.below(GAPS_MS.len())];
            let gap_ms = random.below(gap_ms_max as usize + 1) as i64;
            (gap_ms, Fault::ALL[random.below(Fault::ALL.len())], random.below(BROKERS))
        };
        let faults: Vec<_> = (0..3 + random.below(FAULTS_MAX - 2)).map(fault).collect();
        Self::new(round, &random, &faults)
    }

    pub(super) fn single_fault(round: u64, fault: Fault) -> Self {
        Self::new(round, &RandomSource::seeded(round), &[(0, fault, 0)])
    }

    /// `faults`: the gap before each fault, the fault, and its broker.
    fn new(round: u64, random: &RandomSource, faults: &[(i64, Fault, usize)]) -> Self {
        let mut at_ms = FIRST_FAULT_MS;
        let event = |&(gap_ms, fault, broker): &(i64, Fault, usize)| {
            at_ms += gap_ms;
            let duration_ms = DURATIONS_MS[random.below(DURATIONS_MS.len())];
            FaultEvent { at_ms, fault, broker, target: Target::Broker, duration_ms }
        };
        let phase = |_| 1 + random.below(HEARTBEAT_INTERVAL_MS as usize) as i64;
        let events = faults.iter().map(event).collect();
        let has_elr = random.below(3) != 0;
        let heartbeat_phases_ms: [i64; BROKERS] = std::array::from_fn(phase);
        Self {
            replay_option: "--seed",
            seed: round,
            topics: &TOPICS,
            events,
            has_elr,
            can_query: heartbeat_phases_ms[0] % 4 != 0,
            replays_early: heartbeat_phases_ms[1] % 2 == 0,
            has_pauses: false,
            retention_ms: None,
            operator_delay_ms: None,
            directory_count: 1,
            heartbeat_phases_ms,
        }
    }
}
