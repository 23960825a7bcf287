//! The check `hidden problem`: the status of a leader has each voter and each broker that the
//! simulation has stopped, and each partition that is offline or lacks a replica.
//!
//! The check verifies each problem separately. One fault usually causes several problems, so the
//! status can omit one of them and still be unhealthy.

use std::collections::BTreeSet;
use std::time::Duration;

use super::cluster::Cluster;
use super::faults::FaultKind;
use super::hosts::Host;
use super::network::LinkCondition;
use super::world;
use yakt_core::base::ids::{Epoch, PartitionIndex, TopicId};
use yakt_core::health::{HealthAssessment, HealthProblem};

/// A leader misses a voter after 5 s, and a broker after 5.5 s.
const NOTICE_TIME: Duration = Duration::from_secs(8);

/// What the simulation knows at one moment. Equal entries of two moments have lasted between them.
#[derive(Default)]
pub(super) struct KnownProblems {
    /// The type of the node as a problem names it, its host, and since when it is down.
    stopped_nodes: BTreeSet<(&'static str, Host, Duration)>,
    /// The name of the problem, the partition, and its partition epoch.
    partitions: BTreeSet<(&'static str, TopicId, PartitionIndex, i32)>,
    /// The id and the epoch of the node, if it is active.
    leader: Option<(i32, Epoch)>,
}

impl KnownProblems {
    pub(super) fn at(cluster: &Cluster, node: Host) -> Self {
        let Some(state) = cluster.state(node).filter(|it| it.quorum.active) else {
            return Self::default();
        };
        let mut known = Self { leader: Some((node.id(), state.quorum.epoch)), ..Self::default() };

        let voters = state.quorum.voters.iter().map(|voter| ("controller", voter.id));
        let brokers = state.image.brokers().filter(|it| state.image.replica_count(it.id) > 0);
        let hosts = [&cluster.hosts(), cluster.brokers()].concat();
        for (kind, id) in voters.chain(brokers.map(|broker| ("broker", broker.id))) {
            if let Some(&host) = hosts.iter().find(|host| host.id() == id.0)
                && let Some(since) = noticeably_down_since(cluster, host, node)
            {
                known.stopped_nodes.insert((kind, host, since));
            }
        }

        for view in state.image.partitions() {
            let partition = view.to_owned();
            let needed_count = partition.replicas.len() - partition.adding.len();
            for (name, exists) in [
                ("offline_partitions", partition.leader.is_none()),
                ("under_replicated_partitions", partition.isr.len() < needed_count),
            ] {
                let entry = (name, view.topic_id(), view.index(), view.partition_epoch());
                known.partitions.extend(exists.then_some(entry));
            }
        }
        known
    }

    /// `self` is from before the request for this health, and `after` from after its response.
    pub(super) fn check_reported(&self, after: &Self, health: &HealthAssessment) {
        let is_from_leader = self.leader.is_some_and(|(id, _)| id == health.node_id);
        if !(health.is_complete && is_from_leader && self.leader == after.leader) {
            return;
        }
        for (kind, host, _) in &self.stopped_nodes & &after.stopped_nodes {
            let names_node = |problem: &HealthProblem| {
                problem.object_type == kind && problem.objects.contains(&host.id().to_string())
            };
            if !health.problems.iter().any(names_node) {
                world::fail(
                    "hidden problem",
                    format_args!("no problem names {host}, which is down"),
                );
            }
        }
        let partitions = &self.partitions & &after.partitions;
        for name in BTreeSet::from_iter(partitions.iter().map(|entry| entry.0)) {
            let count = partitions.iter().filter(|entry| entry.0 == name).count();
            if !health.problems.iter().any(|it| it.name == name && it.count >= count) {
                world::fail("hidden problem", format_args!("the status lacks {count} {name}"));
            }
        }
    }
}

/// `None` if the host runs, or if a fault of the leader or of the link can have delayed its last
/// requests until recently.
fn noticeably_down_since(cluster: &Cluster, host: Host, leader: Host) -> Option<Duration> {
    let faults = cluster.faults.borrow();
    let is_down = faults.has(host, |kind| {
        matches!(kind, FaultKind::Kill | FaultKind::SilentHost | FaultKind::Pause)
    });
    // The operator can start a new process on a host during its fault.
    let runs = cluster.process_of(host, |it| it.process.is_running()) == Some(true)
        || cluster.broker_processes.borrow().get(&host).is_some_and(|it| it.is_running());
    let link = world::with(|it| it.network.link(host, leader));
    let is_prompt =
        link.is_cut || link == LinkCondition { delay: link.delay, ..LinkCondition::default() };
    // The kernel of a host goes on retransmitting the requests of a process that has ended.
    let last_request_at = world::with(|it| it.network.data_received_at[host.0][leader.0]);
    let since = (faults.host_changed_at[host.0].max(faults.host_changed_at[leader.0]))
        .max(faults.link_changed_at[host.0][leader.0])
        .max(last_request_at);
    let has_noticed = is_prompt
        && !faults.has(leader, |_| true)
        && world::elapsed() > since + link.delay + NOTICE_TIME;
    (is_down && !runs && has_noticed).then_some(since)
}
