//! The kinds of problems: the name, the severity, the claim that it concerns, and the texts that need no evidence.

use super::ProblemSeverity;

/// What "healthy" says. The first comment of `health.rs` has the evidence for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HealthClaim {
    ActiveLeader,
    VotersFollow,
    VotersHaveNoFault,
    BrokersWork,
    PartitionsAreInSync,
    OperationsWork,
}

/// A problem can cause those of the later levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CauseLevel {
    ControllerFault,
    Quorum,
    BrokerFault,
    AbsentBroker,
    Partition,
    /// It causes no other problem.
    Independent,
}

pub(super) struct KindRow {
    pub(super) name: &'static str,
    pub(super) severity: ProblemSeverity,
    pub(super) object_type: &'static str,
    pub(super) claim: HealthClaim,
    pub(super) level: CauseLevel,
    /// `{n}` stands for the number and the noun, with "is" or "are" behind it. In both texts, `{gets|get}` has the
    /// words for one object and for several.
    pub(super) summary: &'static str,
    /// The beginning of the hint; it can be empty. Remedies follow from the evidence, so they are not here.
    pub(super) effect: &'static str,
}

macro_rules! problem_kinds {
    ($($kind:ident, $name:literal, $severity:ident, $noun:literal, $claim:ident, $level:ident, $summary:literal, $effect:literal;)*) => {
        /// In the order of the released list of problems.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ProblemKind { $($kind),* }

        impl ProblemKind {
            const ALL: &[Self] = &[$(Self::$kind),*];

            pub(super) fn row(self) -> KindRow {
                match self {
                    $(Self::$kind => KindRow {
                        name: $name,
                        severity: ProblemSeverity::$severity,
                        object_type: $noun,
                        claim: HealthClaim::$claim,
                        level: CauseLevel::$level,
                        summary: $summary,
                        effect: $effect,
                    }),*
                }
            }
        }
    };
}

problem_kinds! {
    NoLeader, "no_leader", Critical, "controller", ActiveLeader, Quorum,
        "No active controller: metadata writes are unavailable",
        "A majority of the voters must run on their own directories, and reach each other.";
    UnreachableLeader, "unreachable_leader", Critical, "controller", ActiveLeader, Quorum,
        "This node cannot reach the leader",
        "Other nodes may still reach it.";
    StaleObserver, "stale_observer", Critical, "controller", ActiveLeader, ControllerFault,
        "The observer does not follow the controllers",
        "What it shows may be outdated.";
    StalledCommits, "stalled_commits", Critical, "controller", ActiveLeader, Quorum,
        "The leader commits nothing: metadata writes are unavailable",
        "A majority of the voters must receive and sync its entries.";
    DivergedControllers, "diverged_controllers", Critical, "controller", VotersHaveNoFault, ControllerFault,
        "Two metadata logs of one cluster", "";
    DifferentState, "different_state", Critical, "controller", VotersHaveNoFault, ControllerFault,
        "{n} running with other metadata than the other voters",
        "{It refuses|Each refuses} reads if it differs from a majority, or from the leader.";
    OldControllersActive, "old_controllers_active", Critical, "controller", VotersHaveNoFault, ControllerFault,
        "Controllers that this quorum has replaced are active again", "";
    OmittedAuthorizer, "omitted_authorizer", Critical, "controller", VotersHaveNoFault, Independent,
        "{n} refusing admin requests, because authorizer.class.name is missing",
        "Brokers are still served.";
    DuplicateBrokers, "duplicate_brokers", Critical, "broker", BrokersWork, BrokerFault,
        "{n} running twice, as on a copy of {its directory|their directories}",
        "Either process can register after a restart, and records that only the other one has are then lost.";
    DivergedBrokers, "diverged_brokers", Critical, "broker", BrokersWork, BrokerFault,
        "{n} ahead of the controllers, and {gets|get} no metadata",
        "The controllers run on empty disks or on an older copy of the metadata.";
    RefusedBrokers, "refused_brokers", Critical, "broker", BrokersWork, BrokerFault,
        "{n} refused by the controllers, and cannot start", "";
    RefusedInternalTopics, "refused_internal_topics", Critical, "topic", PartitionsAreInSync, Partition,
        "{n} needed by clients, but the controllers refuse to create {it|them}", "";
    BrokersWithoutMetadata, "brokers_without_metadata", Critical, "broker", BrokersWork, BrokerFault,
        "{n} alive, but {does|do} not read the metadata log",
        "{It serves|They serve} outdated metadata, and {does|do} not know new topics or leaders.";
    ExpiredBrokerCertificates, "expired_broker_certificates", Critical, "broker", BrokersWork, BrokerFault,
        "{n} using an expired certificate or CA",
        "Clients and followers cannot open new connections.";
    OfflinePartitions, "offline_partitions", Critical, "partition", PartitionsAreInSync, Partition,
        "{n} offline (no leader)",
        "Clients can neither read nor write.";
    UnderMinIsrPartitions, "under_min_isr_partitions", Critical, "partition", PartitionsAreInSync, Partition,
        "{n} below min.insync.replicas",
        "Producers with acks=all are refused.";
    PartitionsOfDroppedBrokers, "partitions_of_dropped_brokers", Critical, "partition", PartitionsAreInSync, Partition,
        "{n} led by a broker that other leaders have dropped",
        "They may take no writes, although their replicas are in sync.";
    SharedBrokerAddresses, "shared_broker_addresses", Warning, "broker", BrokersWork, BrokerFault,
        "{n} advertising the same address as another broker",
        "Clients and followers can reach only one of them there.";
    BrokersOfOtherQuorums, "brokers_of_other_quorums", Warning, "broker", BrokersWork, BrokerFault,
        "{n} registered here, but configured for the controllers of another quorum",
        "Clients that mean the other cluster change this one.";
    UnappliedConfigs, "unapplied_configs", Warning, "broker", BrokersWork, Independent,
        "{n} not applying the stored configuration",
        "A broker that rejects one key also ignores later changes of the others, such as the retention.";
    IsolatedLeaders, "isolated_leaders", Warning, "broker", BrokersWork, BrokerFault,
        "{n} leading partitions, but healthy followers cannot fetch from {it|them}", "";
    DroppedBrokers, "dropped_brokers", Warning, "broker", BrokersWork, BrokerFault,
        "{n} running, but dropped from the ISRs of other leaders", "";
    FlappingBrokers, "flapping_brokers", Warning, "broker", BrokersWork, BrokerFault,
        "{n} flapping: fenced three times within 10 minutes",
        "Each time, all partitions with a replica on {it|such a broker} stall, also if it is demoted.";
    UnreachableBrokers, "unreachable_brokers", Warning, "broker", BrokersWork, BrokerFault,
        "{n} sending heartbeats, but a listener no longer accepts connections",
        "Clients may be cut off, too.";
    OfflineRacks, "offline_racks", Warning, "rack", BrokersWork, BrokerFault,
        "{n} down", "";
    UncleanElections, "unclean_elections", Warning, "partition", PartitionsAreInSync, Independent,
        "{n} affected by a recent unclean leader election",
        "Acknowledged records may be lost.";
    FailedLogDirs, "failed_log_dirs", Warning, "broker", BrokersWork, BrokerFault,
        "{n} running with replicas in a failed log directory", "";
    UnderReplicatedPartitions, "under_replicated_partitions", Warning, "partition", PartitionsAreInSync, Partition,
        "{n} under-replicated",
        "Replicas are out of sync.";
    FencedBrokers, "fenced_brokers", Warning, "broker", BrokersWork, AbsentBroker,
        "{n} down (fenced)", "";
    UnregisteredBrokers, "unregistered_brokers", Warning, "broker", BrokersWork, BrokerFault,
        "{n} running, but not registered", "A broker registers only at its start.";
    UnconfirmedBrokers, "unconfirmed_brokers", Warning, "broker", BrokersWork, AbsentBroker,
        "{n} in an unknown state: the leader has had no recent heartbeat",
        "A broker that stays silent is fenced when its session ends.";
    DemotedBrokers, "demoted_brokers", Warning, "broker", OperationsWork, Independent,
        "{n} demoted",
        "{It leads|They lead} only where no other replica is in sync.";
    SlowDisks, "slow_disks", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} slowed down by the disk", "";
    SlowLinks, "slow_links", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} cut off in part", "";
    UnreachableAddresses, "unreachable_addresses", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} unable to reach a running voter at its advertised address",
        "Brokers and commands are sent to that address while the voter leads.";
    FailedControllerLogins, "failed_controller_logins", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} unable to log in to a running voter",
        "Open connections go on, but the next election can fail.";
    FailedLoginsAtBrokers, "failed_logins_at_brokers", Warning, "controller", VotersHaveNoFault, Independent,
        "{n} unable to log in to running brokers",
        "After an outage, such a controller cannot compare logs, so partitions can stay offline or lose records.";
    NameResolution, "name_resolution", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} waiting for DNS, or getting errors from it",
        "Known addresses stay in use, but a controller that moves or restarts may not find the others.";
    WrongClocks, "wrong_clocks", Warning, "controller", VotersHaveNoFault, Independent,
        "{n} running with a wrong clock", "";
    DamagedStorage, "damaged_storage", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} running on a disk that has damaged data", "";
    FailedTasks, "failed_tasks", Warning, "controller", VotersHaveNoFault, Independent,
        "{n} running with a check that has failed", "This is a bug of YAKt, and affects no record. Report it with the log.";
    FrequentElections, "frequent_elections", Warning, "controller", VotersHaveNoFault, Independent,
        "{n} seeing frequent elections", "";
    UnconfirmedControllers, "unconfirmed_controllers", Warning, "controller", VotersFollow, Quorum,
        "{n} in an unknown state: the leader still waits for a response or a report", "";
    UnreportedControllers, "unreported_controllers", Warning, "controller", VotersHaveNoFault, Quorum,
        "{n} following the leader, but no report arrives from there",
        "{Its disk, its clock and its|Their disks, clocks and} certificates are unknown. {It sends its|They send their} reports to advertised.listeners of the leader.";
    OfflineControllers, "offline_controllers", Warning, "controller", VotersFollow, Quorum,
        "{n} down, or cannot be reached by the leader",
        "Metadata writes need a majority of the voters.";
    LaggingControllers, "lagging_controllers", Warning, "controller", VotersFollow, Quorum,
        "{n} behind the leader", "";
    LowDiskSpace, "low_disk_space", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} short of disk space",
        "A controller stops when the disk of its metadata log is full.";
    ExpiringCertificates, "expiring_certificates", Warning, "controller", VotersHaveNoFault, Independent,
        "{n} about to lose a certificate, which expires within 14 days", "";
    IneffectiveSettings, "ineffective_settings", Warning, "controller", VotersHaveNoFault, Independent,
        "{n} configured with a setting that has no effect", "";
    BlockedMoves, "blocked_moves", Warning, "operation", OperationsWork, Independent,
        "Partition moves are blocked",
        "An operator has to act.";
    UnreadablePolicy, "unreadable_policy", Warning, "rule", OperationsWork, Independent,
        "{n} not enforced in full: the stored entries are invalid", "";
    TopicsBlockUpgrade, "topics_block_upgrade", Warning, "topic", OperationsWork, Independent,
        "{n} configured with a segment.bytes that keeps brokers of Kafka 4.1 and later from starting", "";
    MigratedToKafka, "migrated_to_kafka", Warning, "controller", ActiveLeader, ControllerFault,
        "The controllers migrated to Kafka: these nodes only redirect brokers", "";
    // It gets the name that the controller has reported.
    OfLaterRelease, "", Warning, "controller", VotersHaveNoFault, ControllerFault,
        "{n} reporting a problem that the release of the leader does not know", "";
}

impl ProblemKind {
    pub fn name(self) -> &'static str {
        self.row().name
    }

    pub fn from_name(name: &str) -> Self {
        Self::ALL.iter().copied().find(|kind| kind.name() == name).unwrap_or(Self::OfLaterRelease)
    }

    /// Whether it leaves its claim unknown. All other kinds refute it.
    pub(super) fn is_missing_evidence(self) -> bool {
        use ProblemKind::*;
        matches!(
            self,
            UnreachableLeader
                | StaleObserver
                | UnconfirmedBrokers
                | UnconfirmedControllers
                | UnreportedControllers
        )
    }
}

/// The name and the severity of every problem.
pub fn known_problems() -> impl Iterator<Item = (&'static str, ProblemSeverity)> {
    let kinds = ProblemKind::ALL.iter().filter(|kind| **kind != ProblemKind::OfLaterRelease);
    kinds.map(|kind| (kind.name(), kind.row().severity))
}
