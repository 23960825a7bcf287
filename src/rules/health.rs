//! The problems of a cluster, as one list. `GET /v1/health`, `yakt status`, `/readyz`, the metrics, the alerts and the web
//! console all show this list, so that they agree.
//!
//! The names are stable, because scripts and alerts use them: [`known_problems`] gives all of them.

mod partition_problems;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::{ApiKey, BrokerId, DivergedBroker, Millis, ReplicaState, Voter};
use crate::rules::ReadContext;
use crate::rules::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::kafka_3_9;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::moves::report::{MoveState, MovesReport, count_text};
use crate::rules::moves::summary::OperationKind;
use crate::rules::policy::{TopicPolicy, outdated_voters};

pub use partition_problems::FailedLogDirs;
use partition_problems::{PartitionProblems, failed_dirs_hint};

/// Most objects that a problem names.
pub const NAMED_MAX: usize = 10;
/// A broker that has not read the metadata log for longer than this has a problem. A new leader waits as long.
const BROKER_FETCH_TIMEOUT_MS: Millis = 30_000;
/// A voter that has not responded, or has lacked records, for longer than this has a problem.
const VOTER_FETCH_TIMEOUT_MS: Millis = 5_000;
/// With less free space than this a disk is nearly full: the default retention of the metadata log may take as much. For
/// small disks see [`low_disk_bytes`].
pub const DISK_LOW_BYTES: u64 = 1 << 30;
/// A disk is not nearly full while a larger part of it than one of this many is free.
const DISK_LOW_DIVISOR: u64 = 10;
/// A certificate that expires within this time needs to be replaced.
const CERTIFICATE_WARNING_MS: Millis = 14 * 86_400_000;

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProblemSeverity {
    /// Clients do not notice it yet.
    Warning,
    /// Clients fail, or data is at risk.
    Critical,
}

impl ProblemSeverity {
    /// As JSON and metrics name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// A problem of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthProblem {
    /// Its stable name, such as `offline_partitions`.
    pub name: Cow<'static, str>,
    /// How bad it is.
    pub severity: ProblemSeverity,
    /// Number of objects concerned; at least 1.
    pub count: usize,
    /// What is wrong, as a sentence without its full stop.
    pub summary: String,
    /// What to do, in one or two sentences.
    pub hint: Cow<'static, str>,
    /// What the objects are: `partition`, `topic`, `broker`, `controller`, `operation` or `rule`.
    pub object_type: Cow<'static, str>,
    /// The first few of them: `topic-0` for a partition, else an id or a name.
    pub objects: Vec<String>,
}

/// The health of a cluster, as one node judges it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealth {
    /// That node.
    pub node_id: i32,
    /// Whether it leads. Other nodes do not know the state of the controllers.
    pub is_complete: bool,
    /// The problems, in the order of their kinds.
    pub problems: Vec<HealthProblem>,
    /// The state of the controller's moves in one line, while an operation is requested. Only the leader knows it.
    #[serde(default)]
    pub moves: Option<String>,
    /// The directories of the problem `failed_log_dirs`, on the node that has found it.
    #[serde(skip)]
    pub failed_dirs: FailedLogDirs,
}

/// A kind of problem. In texts, `{n}` stands for the number and the noun, with "is" or "are" behind it.
struct ProblemKind {
    name: &'static str,
    severity: ProblemSeverity,
    object_type: &'static str,
    summary: &'static str,
    hint: &'static str,
}

/// The state of one node that only this node can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCondition {
    /// Its id.
    pub node_id: i32,
    /// Free bytes on the disk of its metadata log; `None`: unknown.
    pub disk_free_bytes: Option<u64>,
    /// Size of that disk; `None`: unknown.
    pub disk_size_bytes: Option<u64>,
    /// When the first of its certificates expires; 0: it has none.
    pub certificate_ends_ms: Millis,
    /// Whether it has seen a replaced Kafka controller lead.
    pub old_controller_leads: bool,
}

/// Everything from which the problems of a cluster follow.
pub struct ClusterCondition<'a> {
    /// The image, the leader and the voters.
    pub view: ReadContext<'a>,
    /// Voters and observers with their positions; only the leader has them.
    pub replicas: &'a [ReplicaState],
    /// Brokers whose metadata log has diverged.
    pub diverged_brokers: &'a [DivergedBroker],
    /// Brokers whose registration is refused, with the reason.
    pub refused_brokers: &'a [(BrokerId, String)],
    /// Which controllers have another metadata log, and what to do: a sentence without its full stop.
    pub divergence: Option<&'a str>,
    /// The known nodes.
    pub nodes: &'a [NodeCondition],
    /// The time of the leader.
    pub now: Millis,
    /// For how long this node has known that it leads.
    pub leading_ms: Millis,
}

/// All kinds of problems, in the order in which they are shown.
const KINDS: &[ProblemKind] = {
    use ProblemSeverity::{Critical, Warning};
    const fn kind(
        name: &'static str,
        severity: ProblemSeverity,
        object_type: &'static str,
        summary: &'static str,
        hint: &'static str,
    ) -> ProblemKind {
        ProblemKind { name, severity, object_type, summary, hint }
    }
    &[
        kind(
            "no_leader",
            Critical,
            "controller",
            "No active controller: metadata writes are unavailable",
            "A majority of the voters must run and reach each other. Start the controllers, and see their logs.",
        ),
        kind(
            "unreachable_leader",
            Critical,
            "controller",
            "This node cannot reach the leader",
            "Other nodes may still reach it. Check the network between this node and the leader, and the leader's log.",
        ),
        kind(
            "diverged_controllers",
            Critical,
            "controller",
            "Two metadata logs of one cluster",
            "Stop all controllers, and compare their directories with `yakt recover`.",
        ),
        kind(
            "old_controllers_active",
            Critical,
            "controller",
            "Replaced Kafka controllers are active again",
            "Stop them at once, and prevent them from starting: brokers may register with them, and mark replicas stray. \
             The log names them.",
        ),
        kind(
            "diverged_brokers",
            Critical,
            "broker",
            "{n} ahead of the controllers, and gets no metadata",
            "Are the controllers' real disks mounted? Restore the newest ones; or stop the broker and run \
             `yakt let-go` on its host, which lists what it would lose.",
        ),
        kind(
            "refused_brokers",
            Critical,
            "broker",
            "{n} refused by the controllers, and cannot start",
            "See the log of the active controller.",
        ),
        kind(
            "brokers_without_metadata",
            Critical,
            "broker",
            "{n} alive, but does not read the metadata log",
            "It serves outdated metadata, and does not know new topics. See its log.",
        ),
        kind(
            "offline_partitions",
            Critical,
            "partition",
            "{n} offline (no leader)",
            "Clients can neither read nor write. Start the brokers that have the replicas.",
        ),
        kind(
            "under_min_isr_partitions",
            Critical,
            "partition",
            "{n} below min.insync.replicas",
            "Producers with acks=all are refused. Start the brokers that have the other replicas.",
        ),
        kind(
            "failed_log_dirs",
            Warning,
            "broker",
            "{n} running with replicas in a failed log directory",
            "",
        ),
        kind(
            "under_replicated_partitions",
            Warning,
            "partition",
            "{n} under-replicated",
            "Replicas are out of sync. Start the brokers that have them, or wait until they have caught up.",
        ),
        kind(
            "fenced_brokers",
            Warning,
            "broker",
            "{n} down (fenced)",
            "Start the broker. If it is lost permanently, replace its replicas with `yakt decommission`.",
        ),
        kind(
            "demoted_brokers",
            Warning,
            "broker",
            "{n} demoted",
            "It leads only where no other replica is in sync. After the maintenance, use `yakt demote ID --cancel`.",
        ),
        kind(
            "offline_controllers",
            Warning,
            "controller",
            "{n} down, or cannot be reached by the leader",
            "Start the controller. Metadata writes need a majority of the voters.",
        ),
        kind(
            "lagging_controllers",
            Warning,
            "controller",
            "{n} behind the leader",
            "Wait until the controller has caught up. If it does not, check its disk and its log.",
        ),
        kind(
            "low_disk_space",
            Warning,
            "controller",
            "{n} short of disk space",
            "A controller stops when the disk of its metadata log is full. Free space on it.",
        ),
        kind(
            "expiring_certificates",
            Warning,
            "controller",
            "{n} about to lose a certificate, which expires within 14 days",
            "Replace the certificate. A running controller loads the new file automatically.",
        ),
        kind(
            "blocked_moves",
            Warning,
            "operation",
            "Partition moves are blocked",
            "An operator has to act. `yakt moves` shows the reasons and their remedies.",
        ),
        kind(
            "policy_not_supported",
            Warning,
            "controller",
            "{n} too old for topic policies: they are not enforced while such a controller leads",
            "Upgrade the controller. While it leads, protected topics can be deleted.",
        ),
        kind(
            "unreadable_policy",
            Warning,
            "rule",
            "{n} not enforced in full: the stored entries are invalid",
            "`yakt policy` shows the reason. Store a valid file with `yakt policy --file`.",
        ),
        kind(
            "topics_block_upgrade",
            Warning,
            "topic",
            "{n} configured with a segment.bytes that keeps brokers of Kafka 4.1 and later from starting",
            "Before you upgrade a broker, set segment.bytes of these topics to 1048576 or more, or delete the key.",
        ),
        kind(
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

impl HealthProblem {
    fn new(name: &str, count: usize, objects: impl IntoIterator<Item = String>) -> Option<Self> {
        let kind = KINDS.iter().find(|kind| kind.name == name).filter(|_| count > 0)?;
        let noun = kind.object_type;
        let subject = match count {
            1 => format!("1 {noun} is"),
            _ => format!("{count} {noun}s are"),
        };
        Some(Self {
            name: kind.name.into(),
            severity: kind.severity,
            count,
            summary: kind.summary.replace("{n}", &subject),
            hint: kind.hint.into(),
            object_type: noun.into(),
            objects: objects.into_iter().take(NAMED_MAX).collect(),
        })
    }

    fn from_nodes(name: &str, nodes: impl IntoIterator<Item = BrokerId>) -> Option<Self> {
        let nodes: Vec<_> = nodes.into_iter().map(|id| id.0.to_string()).collect();
        Self::new(name, nodes.len(), nodes)
    }
}

impl ClusterHealth {
    /// `healthy`, or the severity of the worst problem: `warning` or `critical`.
    pub fn status(&self) -> &'static str {
        let worst = self.problems.iter().map(|problem| problem.severity).max();
        worst.map_or("healthy", ProblemSeverity::name)
    }

    /// Adds the problem that this node cannot reach the leader.
    pub fn add_unreachable_leader(&mut self) {
        let problem = HealthProblem::new("unreachable_leader", 1, []);
        self.problems.splice(0..0, problem);
    }

    /// Names failed log directories by these paths.
    pub fn add_paths(&mut self, paths: &BTreeMap<BrokerId, Vec<String>>) {
        for problem in self.problems.iter_mut().filter(|problem| problem.name == "failed_log_dirs")
        {
            problem.hint = failed_dirs_hint(&self.failed_dirs, paths).into();
        }
    }

    /// Adds the state of the controller's moves. It names no topic, because not every caller may see them.
    pub fn add_moves(&mut self, report: &MovesReport, operations: &[OperationKind]) {
        let names: Vec<_> =
            operations.iter().map(|operation| operation.noun().to_owned()).collect();
        self.moves = match report.state {
            MoveState::Empty => {
                Some("the decommissioned brokers are empty, and can be stopped".to_owned())
            }
            MoveState::Idle => None,
            _ if names.is_empty() => None,
            state => Some(format!(
                "{}: {}, {} left",
                names.join(", "),
                state.name(),
                count_text(report.partitions_left, "partition")
            )),
        };
        if report.state == MoveState::Blocked {
            self.problems.extend(HealthProblem::new("blocked_moves", names.len(), names));
        }
    }

    /// Adds the problems of the topic policy, unless the list has them. A leader of an older release does not know them.
    pub fn add_policy_problems(&mut self, view: &ReadContext<'_>, policy: &TopicPolicy) {
        let rules =
            policy.unreadable.iter().map(|(key, _)| key.split('.').next().unwrap_or_default());
        let rules: BTreeSet<String> = rules.map(str::to_owned).collect();
        let problems = [
            HealthProblem::from_nodes(
                "policy_not_supported",
                outdated_voters(view).unwrap_or_default(),
            ),
            HealthProblem::new("unreadable_policy", rules.len(), rules),
        ];
        let is_migrated = view.image.features().handed_over_by().is_some();
        for problem in problems.into_iter().flatten().filter(|_| !is_migrated) {
            if self.problems.iter().all(|existing| existing.name != problem.name) {
                self.problems.push(problem);
            }
        }
    }

    /// Removes the names of topics that this caller may not describe. The counts remain.
    pub fn hide_topics(&mut self, caller: &ReadContext<'_>) {
        let authorizer = RequestAuthorizer::of(caller, ApiKey::Metadata);
        let can_describe =
            |topic: &str| authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic));
        for problem in self.problems.iter_mut().filter(|problem| problem.object_type == "partition")
        {
            problem.objects.retain(|object| {
                object.rsplit_once('-').is_some_and(|parts| can_describe(parts.0))
            });
        }
        for problem in self.problems.iter_mut().filter(|problem| problem.object_type == "topic") {
            problem.objects.retain(|topic| can_describe(topic));
        }
    }

    /// What follows from the numbers that controllers of older releases report. `leader` is `None` if there is none.
    pub fn of_counts(
        leader: Option<BrokerId>,
        offline_partitions: usize,
        under_replicated_partitions: usize,
        fenced_brokers: Vec<BrokerId>,
        lagging_controllers: Vec<BrokerId>,
    ) -> Self {
        let problems = [
            HealthProblem::new("no_leader", usize::from(leader.is_none()), []),
            HealthProblem::new("offline_partitions", offline_partitions, []),
            HealthProblem::new("under_replicated_partitions", under_replicated_partitions, []),
            HealthProblem::from_nodes("fenced_brokers", fenced_brokers),
            HealthProblem::from_nodes("lagging_controllers", lagging_controllers),
        ];
        let node_id = leader.map_or(-1, |leader| leader.0);
        Self { node_id, problems: problems.into_iter().flatten().collect(), ..Self::default() }
    }
}

/// Judges the health of a cluster.
pub fn evaluate(cluster: &ClusterCondition<'_>) -> ClusterHealth {
    let quorum = cluster.view.quorum;
    let (node_id, is_complete) = (quorum.node_id, quorum.active);
    let partitions = PartitionProblems::from_context(&cluster.view);
    let failed_dirs = partitions.failed_dirs.clone();
    let problems = problems(cluster, partitions);
    let mut health = ClusterHealth { node_id, is_complete, problems, moves: None, failed_dirs };
    health.add_paths(&BTreeMap::new());
    health
}

/// All problems of the cluster, in the order of their kinds: the most urgent ones first.
fn problems(cluster: &ClusterCondition<'_>, partitions: PartitionProblems) -> Vec<HealthProblem> {
    let ClusterCondition { view, nodes, .. } = cluster;
    let image = view.image;
    let brokers = image.brokers().filter(|broker| broker.fenced).map(|broker| broker.id);
    let diverged = cluster.diverged_brokers.iter().map(|diverged| diverged.broker);
    let is_migrated = image.features().handed_over_by().is_some();
    let blocking_topics =
        if is_migrated { Vec::new() } else { kafka_3_9::topics_blocking_upgrade(image) };
    let no_leader = view.quorum.leader.is_none() && !is_migrated;
    let problems = [
        HealthProblem::new("no_leader", usize::from(no_leader), []),
        HealthProblem::new("diverged_controllers", usize::from(cluster.divergence.is_some()), [])
            .map(|problem| HealthProblem {
                summary: cluster.divergence.unwrap_or_default().to_owned(),
                ..problem
            }),
        HealthProblem::new(
            "old_controllers_active",
            usize::from(nodes.iter().any(|node| node.old_controller_leads)),
            [],
        ),
        HealthProblem::from_nodes("diverged_brokers", diverged),
        cluster.refused_brokers(),
        HealthProblem::from_nodes("brokers_without_metadata", cluster.brokers_without_metadata()),
        partitions.offline.problem("offline_partitions"),
        partitions.under_min_isr.problem("under_min_isr_partitions"),
        HealthProblem::from_nodes("failed_log_dirs", partitions.failed_dirs.keys().copied()),
        partitions.under_replicated.problem("under_replicated_partitions").map(|mut problem| {
            if !partitions.failed_dirs.is_empty() {
                problem.hint += " That does not help those in a failed log directory.";
            }
            problem
        }),
        HealthProblem::from_nodes("fenced_brokers", brokers),
        HealthProblem::from_nodes("demoted_brokers", Demotions::of(image).demoted()),
        HealthProblem::from_nodes("offline_controllers", cluster.filter_voters(is_unresponsive)),
        HealthProblem::from_nodes("lagging_controllers", cluster.filter_voters(is_lagging)),
        HealthProblem::from_nodes("low_disk_space", cluster.filter_nodes(is_short_of_disk_space)),
        HealthProblem::from_nodes(
            "expiring_certificates",
            cluster.filter_nodes(|node| {
                node.certificate_ends_ms > 0
                    && node.certificate_ends_ms - cluster.now < CERTIFICATE_WARNING_MS
            }),
        ),
        HealthProblem::new(
            "topics_block_upgrade",
            blocking_topics.len(),
            blocking_topics.into_iter().map(str::to_owned),
        ),
        HealthProblem::new("migrated_to_kafka", usize::from(is_migrated), []),
    ];
    problems.into_iter().flatten().collect()
}

impl ClusterCondition<'_> {
    /// The brokers that cannot register, with the reason of the first one as the hint. Diverged brokers have a problem
    /// of their own.
    fn refused_brokers(&self) -> Option<HealthProblem> {
        let is_diverged = |id| self.diverged_brokers.iter().any(|diverged| diverged.broker == id);
        let mut refused =
            self.refused_brokers.iter().filter(|refusal| !is_diverged(refusal.0)).peekable();
        let hint = refused.peek().map(|(id, reason)| format!("Broker {}: {reason}", id.0))?;
        let problem =
            HealthProblem::from_nodes("refused_brokers", refused.map(|refusal| refusal.0))?;
        Some(HealthProblem { hint: hint.into(), ..problem })
    }

    /// Unfenced brokers that have not had the whole metadata log for a while. Brokers that were registered over HTTP
    /// never read it.
    fn brokers_without_metadata(&self) -> Vec<BrokerId> {
        let image = self.view.image;
        if !self.view.quorum.active || self.leading_ms <= BROKER_FETCH_TIMEOUT_MS {
            return Vec::new();
        }
        let is_caught_up = |id: BrokerId| {
            let mut rows = self.replicas.iter().filter(|replica| replica.id == id);
            rows.any(|replica| self.now - replica.last_caught_up_ms <= BROKER_FETCH_TIMEOUT_MS)
        };
        let alive =
            image.brokers().filter(|broker| !broker.fenced && !image.is_sessionless(broker.id));
        alive.map(|broker| broker.id).filter(|id| !is_caught_up(*id)).collect()
    }

    /// The other voters with this property. Empty on a node that does not lead, because it does not know them, and on a new
    /// leader, which has not heard from all.
    fn filter_voters(
        &self,
        predicate: impl Fn(Option<&ReplicaState>, Millis) -> bool,
    ) -> impl Iterator<Item = BrokerId> {
        let quorum = self.view.quorum;
        let replica_state =
            |voter: &Voter| self.replicas.iter().find(|replica| voter.is_replica(replica));
        let knows_others = quorum.active && self.leading_ms > VOTER_FETCH_TIMEOUT_MS;
        let others =
            quorum.voters.iter().filter(move |voter| knows_others && voter.id != quorum.node_id);
        others.filter(move |voter| predicate(replica_state(voter), self.now)).map(|voter| voter.id)
    }

    fn filter_nodes(
        &self,
        predicate: impl Fn(&NodeCondition) -> bool,
    ) -> impl Iterator<Item = BrokerId> {
        self.nodes.iter().filter(move |node| predicate(node)).map(|node| BrokerId(node.node_id))
    }
}

fn is_unresponsive(voter: Option<&ReplicaState>, now: Millis) -> bool {
    voter.is_none_or(|voter| now - voter.last_fetch_ms > VOTER_FETCH_TIMEOUT_MS)
}

fn is_lagging(voter: Option<&ReplicaState>, now: Millis) -> bool {
    !is_unresponsive(voter, now)
        && voter.is_some_and(|voter| now - voter.last_caught_up_ms > VOTER_FETCH_TIMEOUT_MS)
}

/// With less free space than this a disk of this size is nearly full.
pub fn low_disk_bytes(size: Option<u64>) -> u64 {
    size.map_or(DISK_LOW_BYTES, |size| DISK_LOW_BYTES.min(size / DISK_LOW_DIVISOR))
}

fn is_short_of_disk_space(node: &NodeCondition) -> bool {
    node.disk_free_bytes.is_some_and(|free| free < low_disk_bytes(node.disk_size_bytes))
}

#[cfg(test)]
mod tests;
