//! The name, the severity and the texts of each kind of problem.

use super::ProblemSeverity;

/// A kind of problem. In texts, `{n}` stands for the number and the noun, with "is" or "are" behind it.
pub(super) struct ProblemKind {
    pub(super) name: &'static str,
    pub(super) severity: ProblemSeverity,
    pub(super) object_type: &'static str,
    pub(super) summary: &'static str,
    /// The hint where nothing more is known; empty if every problem of this kind gets its own.
    pub(super) hint: &'static str,
}

/// All kinds of problems, in the order in which they are shown.
pub(super) const KINDS: &[ProblemKind] = {
    use ProblemSeverity::{Critical, Warning};
    const fn problem_kind(
        name: &'static str,
        severity: ProblemSeverity,
        object_type: &'static str,
        summary: &'static str,
        hint: &'static str,
    ) -> ProblemKind {
        ProblemKind { name, severity, object_type, summary, hint }
    }
    &[
        problem_kind(
            "no_leader",
            Critical,
            "controller",
            "No active controller: metadata writes are unavailable",
            "A majority of the voters must run and reach each other. Start the controllers, and see their logs.",
        ),
        problem_kind(
            "unreachable_leader",
            Critical,
            "controller",
            "This node cannot reach the leader",
            "Other nodes may still reach it. Check the network between this node and the leader, and the leader's log.",
        ),
        problem_kind(
            "stale_observer",
            Critical,
            "controller",
            "The observer does not follow the controllers",
            "What it shows may be outdated. Check that the controllers run, and that the observer reaches them.",
        ),
        problem_kind(
            "stalled_commits",
            Critical,
            "controller",
            "The leader commits nothing: metadata writes are unavailable",
            "A majority of the voters must receive and sync its entries. Check their disks and their links.",
        ),
        problem_kind(
            "diverged_controllers",
            Critical,
            "controller",
            "Two metadata logs of one cluster",
            "Follow that section. If several controllers lead, stop the brokers first, because they could mix the logs.",
        ),
        problem_kind(
            "different_state",
            Critical,
            "controller",
            "{n} running with other metadata than the other voters",
            "The log of that controller has the remedy. Do not read metadata from it meanwhile.",
        ),
        problem_kind(
            "old_controllers_active",
            Critical,
            "controller",
            "Replaced Kafka controllers are active again",
            "Stop them at once, and prevent them from starting: brokers may register with them, and mark replicas stray. \
             The log names them.",
        ),
        problem_kind(
            "diverged_brokers",
            Critical,
            "broker",
            "{n} ahead of the controllers, and gets no metadata",
            "Are the controllers' real disks mounted? Restore the newest ones; or stop the broker and run \
             `yakt let-go` on its host, which lists what it would lose.",
        ),
        problem_kind(
            "refused_brokers",
            Critical,
            "broker",
            "{n} refused by the controllers, and cannot start",
            "See the log of the active controller.",
        ),
        problem_kind(
            "refused_internal_topics",
            Critical,
            "topic",
            "{n} needed by clients, but the controllers refuse to create it",
            "",
        ),
        problem_kind(
            "brokers_without_metadata",
            Critical,
            "broker",
            "{n} alive, but does not read the metadata log",
            "",
        ),
        problem_kind(
            "offline_partitions",
            Critical,
            "partition",
            "{n} offline (no leader)",
            "Clients can neither read nor write. Start the brokers that have the replicas.",
        ),
        problem_kind(
            "under_min_isr_partitions",
            Critical,
            "partition",
            "{n} below min.insync.replicas",
            "Producers with acks=all are refused. Start the brokers that have the other replicas.",
        ),
        problem_kind(
            "partitions_of_dropped_brokers",
            Critical,
            "partition",
            "{n} led by a broker that other leaders have dropped",
            "",
        ),
        problem_kind(
            "isolated_leaders",
            Warning,
            "broker",
            "{n} leading partitions, but healthy followers cannot fetch from it",
            "",
        ),
        problem_kind(
            "dropped_brokers",
            Warning,
            "broker",
            "{n} running, but dropped from the ISRs of other leaders",
            "",
        ),
        problem_kind(
            "flapping_brokers",
            Warning,
            "broker",
            "{n} flapping: fenced three times within 10 minutes",
            "",
        ),
        problem_kind(
            "unreachable_brokers",
            Warning,
            "broker",
            "{n} sending heartbeats, but a listener no longer accepts connections",
            "",
        ),
        problem_kind("offline_racks", Warning, "rack", "{n} down", ""),
        problem_kind(
            "unclean_elections",
            Warning,
            "partition",
            "{n} affected by a recent unclean leader election",
            "Acknowledged records may be lost: inform the owners of the topics. `yakt tail` shows the elections. This problem ends 10 minutes after the last one.",
        ),
        problem_kind(
            "failed_log_dirs",
            Warning,
            "broker",
            "{n} running with replicas in a failed log directory",
            "",
        ),
        problem_kind(
            "under_replicated_partitions",
            Warning,
            "partition",
            "{n} under-replicated",
            "Replicas are out of sync. Start the brokers that have them, or wait until they have caught up.",
        ),
        problem_kind(
            "fenced_brokers",
            Warning,
            "broker",
            "{n} down (fenced)",
            "Start the broker. If it is lost permanently, replace its replicas with `yakt decommission`.",
        ),
        problem_kind(
            "unconfirmed_brokers",
            Warning,
            "broker",
            "{n} in an unknown state: the leader has had no recent heartbeat",
            "Stop no other broker meanwhile. A broker that stays silent is fenced when its session ends.",
        ),
        problem_kind(
            "demoted_brokers",
            Warning,
            "broker",
            "{n} demoted",
            "It leads only where no other replica is in sync. After the maintenance, use `yakt demote ID --cancel`.",
        ),
        problem_kind(
            "slow_disks",
            Warning,
            "controller",
            "{n} slowed down by the disk",
            "Check the disk of the metadata log and what else writes to it, or move the controller to another disk.",
        ),
        problem_kind(
            "slow_links",
            Warning,
            "controller",
            "{n} cut off in part",
            "Check the MTU, the firewalls and the NATs on that link.",
        ),
        problem_kind(
            "unreachable_addresses",
            Warning,
            "controller",
            "{n} unable to reach a running voter at its advertised address",
            "Brokers and commands are sent to that address while the voter leads. Correct advertised.listeners of that voter \
             and restart it, or repair the network to that address.",
        ),
        problem_kind(
            "name_resolution",
            Warning,
            "controller",
            "{n} waiting for DNS, or getting errors from it",
            "Known addresses stay in use, but a controller that moves or restarts may not find the others. Check the name servers.",
        ),
        problem_kind(
            "wrong_clocks",
            Warning,
            "controller",
            "{n} running with a wrong clock",
            "Synchronize the clock of that host, for example with NTP.",
        ),
        problem_kind(
            "damaged_storage",
            Warning,
            "controller",
            "{n} running on a disk that has damaged data",
            "Check the disk and the memory of that host, and replace the disk if the damage recurs.",
        ),
        problem_kind(
            "frequent_elections",
            Warning,
            "controller",
            "{n} seeing frequent elections",
            "Check the controllers for pauses, lack of CPU and packet loss, or raise controller.quorum.election.timeout.ms.",
        ),
        problem_kind(
            "unconfirmed_controllers",
            Warning,
            "controller",
            "{n} in an unknown state: the new leader has had no response yet",
            "Ask again in 5 s, and stop no other controller meanwhile.",
        ),
        problem_kind(
            "unreported_controllers",
            Warning,
            "controller",
            "{n} following the leader, but no report arrives from there",
            "Its disk, its clock and its certificates are unknown. Check advertised.listeners of the leader, and the network \
             from that controller to the leader.",
        ),
        problem_kind(
            "offline_controllers",
            Warning,
            "controller",
            "{n} down, or cannot be reached by the leader",
            "Start the controller. Metadata writes need a majority of the voters.",
        ),
        problem_kind(
            "lagging_controllers",
            Warning,
            "controller",
            "{n} behind the leader",
            "Wait until the controller has caught up. If it does not, check its disk and its log.",
        ),
        problem_kind(
            "low_disk_space",
            Warning,
            "controller",
            "{n} short of disk space",
            "A controller stops when the disk of its metadata log is full. Free space on it.",
        ),
        problem_kind(
            "expiring_certificates",
            Warning,
            "controller",
            "{n} about to lose a certificate, which expires within 14 days",
            "Replace the certificate, or its CA if the log or `yakt doctor` names that. A running controller loads the new file automatically.",
        ),
        problem_kind(
            "ineffective_settings",
            Warning,
            "controller",
            "{n} configured with a setting that has no effect",
            "",
        ),
        problem_kind(
            "blocked_moves",
            Warning,
            "operation",
            "Partition moves are blocked",
            "An operator has to act. `yakt moves` shows the reasons and their remedies.",
        ),
        problem_kind(
            "policy_not_supported",
            Warning,
            "controller",
            "{n} too old for topic policies: they are not enforced while such a controller leads",
            "Upgrade the controller. While it leads, protected topics can be deleted.",
        ),
        problem_kind(
            "unreadable_policy",
            Warning,
            "rule",
            "{n} not enforced in full: the stored entries are invalid",
            "`yakt policy` shows the reason. Store a valid file with `yakt policy --file`.",
        ),
        problem_kind(
            "topics_block_upgrade",
            Warning,
            "topic",
            "{n} configured with a segment.bytes that keeps brokers of Kafka 4.1 and later from starting",
            "Before you upgrade a broker, set segment.bytes of these topics to 1048576 or more, or delete the key.",
        ),
        problem_kind(
            "migrated_to_kafka",
            Warning,
            "controller",
            "The controllers migrated to Kafka: these nodes only redirect brokers",
            "Give brokers the addresses of the new controllers, then stop these nodes.",
        ),
    ]
};

/// The name and the severity of every problem.
pub fn known_problems() -> impl Iterator<Item = (&'static str, ProblemSeverity)> {
    KINDS.iter().map(|kind| (kind.name, kind.severity))
}
