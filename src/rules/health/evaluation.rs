//! Finds the problems of a cluster in its image, its quorum and the reports of its nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::broker_faults::BrokerEvidence;
use super::broker_problems::BrokerProblems;
use super::partition_problems::PartitionProblems;
use super::problem_kinds::KINDS;
use super::{ClusterHealth, HealthProblem, is_observer};
use crate::ids::{BrokerId, DivergedBroker, Millis, ReplicaState, Voter};
use crate::image::Image;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::{ReadContext, kafka_3_9};

/// A broker that has not read the metadata log for longer than this has a problem. A new leader waits as long.
pub(super) const BROKER_FETCH_TIMEOUT_MS: Millis = 30_000;
/// A voter that has not responded, or has lacked records, for longer than this has a problem.
pub(super) const VOTER_FETCH_TIMEOUT_MS: Millis = 5_000;
/// With less free space than this a disk is nearly full: the default retention of the metadata log may take as much. For
/// small disks see [`low_disk_bytes`].
pub const DISK_LOW_BYTES: u64 = 1 << 30;
/// A disk is not nearly full while a larger part of it than one of this many is free.
pub(super) const DISK_LOW_DIVISOR: u64 = 10;
/// A certificate that expires within this time needs to be replaced.
pub(super) const CERTIFICATE_WARNING_MS: Millis = 14 * 86_400_000;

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

/// Judges the health of a cluster.
pub fn evaluate(cluster: &ClusterCondition<'_>) -> ClusterHealth {
    evaluate_with_evidence(cluster, &BrokerEvidence::default())
}

/// The same, with what a running node has observed of the brokers.
pub(crate) fn evaluate_with_evidence(
    cluster: &ClusterCondition<'_>,
    evidence: &BrokerEvidence,
) -> ClusterHealth {
    let quorum = cluster.view.quorum;
    let node_id = quorum.node_id;
    let is_complete = quorum.active;
    let partitions = evidence.partition_problems.clone();
    let partitions =
        partitions.unwrap_or_else(|| PartitionProblems::from_context(&cluster.view).into());
    let mut problems = find_problems(cluster, &partitions);
    problems.extend(BrokerProblems::find(cluster, &partitions, evidence));
    problems.sort_by_key(|problem| KINDS.iter().position(|kind| kind.name == problem.name));
    let failed_dirs = partitions.failed_dirs.clone();
    let mut health = ClusterHealth { node_id, is_complete, problems, moves: None, failed_dirs };
    health.add_log_dir_paths(&BTreeMap::new());
    health
}

/// Most partitions and configurations that [`evaluate`] looks at.
pub fn max_items_evaluated(image: &Image) -> usize {
    let counts = image.counts();
    let partitions =
        if PartitionProblems::may_exist_in_image(image) { counts.partitions } else { 0 };
    partitions + if kafka_3_9::may_block_upgrade(image) { counts.topics } else { 0 }
}

/// The problems that [`BrokerProblems`] does not find.
fn find_problems(
    cluster: &ClusterCondition<'_>,
    partitions: &PartitionProblems,
) -> Vec<HealthProblem> {
    let ClusterCondition { view, nodes, .. } = cluster;
    let image = view.image;
    let diverged_broker =
        cluster.diverged_brokers.iter().map(|diverged_broker| diverged_broker.broker);
    let is_migrated = image.features().handed_over_by().is_some();
    let blocking_topics =
        if is_migrated { Vec::new() } else { kafka_3_9::topics_blocking_upgrade(image) };
    let no_leader = view.quorum.leader.is_none() && !is_migrated && !is_observer(view);
    let divergence_name = if is_observer(view) { "stale_observer" } else { "diverged_controllers" };
    let problems = [
        HealthProblem::new("no_leader", usize::from(no_leader), []),
        HealthProblem::new(divergence_name, usize::from(cluster.divergence.is_some()), []).map(
            |problem| HealthProblem {
                summary: cluster.divergence.unwrap_or_default().to_owned(),
                ..problem
            },
        ),
        HealthProblem::new(
            "old_controllers_active",
            usize::from(nodes.iter().any(|node| node.old_controller_leads)),
            [],
        ),
        HealthProblem::from_nodes("diverged_brokers", diverged_broker),
        cluster.refused_brokers_problem(),
        HealthProblem::from_nodes("failed_log_dirs", partitions.failed_dirs.keys().copied()),
        HealthProblem::from_nodes("demoted_brokers", Demotions::of(image).demoted_brokers()),
        HealthProblem::from_nodes("unconfirmed_controllers", cluster.unconfirmed_voters())
            .filter(|_| !is_migrated),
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
    fn refused_brokers_problem(&self) -> Option<HealthProblem> {
        let is_diverged =
            |id| self.diverged_brokers.iter().any(|diverged_broker| diverged_broker.broker == id);
        let mut refusals =
            self.refused_brokers.iter().filter(|refusal| !is_diverged(refusal.0)).peekable();
        let hint = refusals.peek().map(|(id, reason)| format!("Broker {}: {reason}", id.0))?;
        let problem =
            HealthProblem::from_nodes("refused_brokers", refusals.map(|refusal| refusal.0))?;
        Some(HealthProblem { hint: hint.into(), ..problem })
    }

    /// The other voters that have not responded since the election, until they count as offline.
    fn unconfirmed_voters(&self) -> impl Iterator<Item = BrokerId> {
        let quorum = self.view.quorum;
        let is_new_leader =
            (quorum.active || quorum.leads()) && self.leading_ms <= VOTER_FETCH_TIMEOUT_MS;
        let has_responded = move |voter: &Voter| {
            self.replicas.iter().any(|row| voter.is_replica(row) && row.last_fetch_ms >= 0)
        };
        let voters = quorum.voters.iter().filter(move |voter| {
            is_new_leader && Some(voter.id) != quorum.leader && !has_responded(voter)
        });
        voters.map(|voter| voter.id)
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
        let other_voters =
            quorum.voters.iter().filter(move |voter| knows_others && voter.id != quorum.node_id);
        other_voters
            .filter(move |voter| predicate(replica_state(voter), self.now))
            .map(|voter| voter.id)
    }

    fn filter_nodes(
        &self,
        predicate: impl Fn(&NodeCondition) -> bool,
    ) -> impl Iterator<Item = BrokerId> {
        self.nodes.iter().filter(move |node| predicate(node)).map(|node| BrokerId(node.node_id))
    }
}

pub(crate) fn is_unresponsive(voter: Option<&ReplicaState>, now: Millis) -> bool {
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
    node.disk_free_bytes.is_some_and(|free_bytes| free_bytes < low_disk_bytes(node.disk_size_bytes))
}
