//! What controllers report of themselves to the leader, and the problems that follow from their findings.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::evaluation::is_unresponsive;
use super::problem_kinds::KINDS;
use super::{ClusterHealth, HealthProblem, NAMED_MAX, NodeCondition};
use crate::ids::{BrokerId, Millis, QuorumView};
use crate::metrics::node_findings::{FindingKind, NodeFinding};
use crate::text_escaping::escape_line;

/// The report of one node. Older releases send and read only its condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeReport {
    #[serde(flatten)]
    pub(crate) condition: NodeCondition,
    /// What it has found wrong with itself.
    #[serde(default)]
    pub(crate) findings: Vec<NodeFinding>,
    /// Whether it has answered the Fetch of a registered broker since its last report. Brokers send those to a follower while they look for the leader.
    #[serde(default)]
    pub(crate) has_answered_fetch: bool,
    /// These brokers. Releases before 0.4.0 send none.
    #[serde(default)]
    pub(crate) searching_brokers: Vec<i32>,
    /// The brokers that fetch from it with the id of another cluster, with that id. They may never find the leader.
    #[serde(default)]
    pub(crate) foreign_brokers: Vec<(i32, String)>,
    /// The brokers that its ACLs lock out, with the reason and the remedy. They exit before they find the leader.
    #[serde(default)]
    pub(crate) denied_brokers: Vec<(i32, String)>,
    /// The ids of brokers that other denied clients have used, each with a sentence that names the client.
    #[serde(default)]
    pub(crate) claimed_brokers: Vec<(i32, String)>,
    /// The sentence about another log that it has found, perhaps at a server that the leader does not know.
    #[serde(default)]
    pub(crate) divergence: Option<String>,
    /// Its release and commit. Releases before 0.3.0 send none.
    #[serde(default)]
    pub(crate) version: Option<String>,
}

impl NodeReport {
    /// Its foreign and its denied brokers, each with the reason and the remedy.
    pub(crate) fn refused_brokers(&self, cluster_id: &str) -> Vec<(BrokerId, String)> {
        let refusal = |(broker, foreign_id): &(i32, String)| {
            let reason = format!(
                "It has the cluster id {}, but this cluster has {cluster_id}. If it belongs to another cluster, correct the \
                 addresses of its controllers. If it has no data, empty its directories and format them with \
                 `kafka-storage.sh format -t {cluster_id}`. Do not edit meta.properties: it would discard its partitions.",
                escape_line(foreign_id)
            );
            (BrokerId(*broker), reason)
        };
        let denials = self.denied_brokers.iter().map(|(id, text)| (BrokerId(*id), text.clone()));
        self.foreign_brokers.iter().map(refusal).chain(denials).collect()
    }

    /// The notes in these reports, as sentences.
    pub(crate) fn notes<'a>(reports: impl IntoIterator<Item = &'a Self>) -> Vec<String> {
        merge_observations(reports, FindingKind::Note)
    }

    fn has_finding(&self, problem: &str) -> bool {
        self.findings.iter().any(|finding| finding.problem == problem)
    }
}

/// The voters that respond to this leader, and have none of these reports. Empty on other nodes.
pub(crate) fn unreported_voters(
    quorum: &QuorumView,
    reports: &[NodeReport],
    now: Millis,
) -> Vec<BrokerId> {
    let voters = quorum.replicas.iter().filter(|row| quorum.leads() && quorum.has_vote(row));
    let responding_voters = voters.filter(|row| !is_unresponsive(Some(row), now)).map(|row| row.id);
    responding_voters.filter(|id| reports.iter().all(|it| it.condition.node_id != id.0)).collect()
}

/// One sentence for each observation of this kind, with the nodes that have made it. Controllers mostly have equal files.
fn merge_observations<'a>(
    reports: impl IntoIterator<Item = &'a NodeReport>,
    kind: FindingKind,
) -> Vec<String> {
    let mut nodes_by_observation = BTreeMap::<&str, BTreeSet<i32>>::new();
    for report in reports {
        for finding in report.findings.iter().filter(|it| it.problem == kind.problem_name()) {
            let nodes = nodes_by_observation.entry(&finding.observation).or_default();
            nodes.insert(report.condition.node_id);
        }
    }
    let sentence = |(observation, nodes): (&str, BTreeSet<i32>)| {
        let noun = if nodes.len() == 1 { "Controller" } else { "Controllers" };
        let ids: Vec<_> = nodes.iter().map(i32::to_string).collect();
        format!("{noun} {}: {observation}.", ids.join(", "))
    };
    nodes_by_observation.into_iter().take(NAMED_MAX).map(sentence).collect()
}

impl ClusterHealth {
    /// Adds one problem for each kind of finding in these reports. Its hint begins with what the nodes have observed.
    pub(crate) fn add_findings(&mut self, reports: &[NodeReport]) {
        self.remove_offline_controllers_with_slow_disks(reports);
        for kind in KINDS {
            let nodes = reports.iter().filter(|report| report.has_finding(kind.name));
            let ids = nodes.clone().map(|report| BrokerId(report.condition.node_id));
            let Some(problem) = HealthProblem::from_nodes(kind.name, ids) else { continue };
            let observations = nodes.take(NAMED_MAX).filter_map(|report| {
                let finding =
                    report.findings.iter().find(|finding| finding.problem == kind.name)?;
                Some(format!("Controller {}: {}. ", report.condition.node_id, finding.observation))
            });
            let hint = if kind.name == FindingKind::IneffectiveSetting.problem_name() {
                merge_observations(reports, FindingKind::IneffectiveSetting).join(" ")
            } else {
                observations.collect::<String>() + kind.hint
            };
            self.insert(HealthProblem { hint: hint.into(), ..problem });
        }
    }

    /// Adds the voters that respond to the leader, but have sent no report for a long time.
    pub(crate) fn add_unreported_controllers(&mut self, voters: Vec<BrokerId>) {
        if let Some(problem) = HealthProblem::from_nodes("unreported_controllers", voters) {
            self.insert(problem);
        }
    }

    /// A voter whose disk hangs acknowledges nothing. It runs, so the advice to start it would be wrong.
    fn remove_offline_controllers_with_slow_disks(&mut self, reports: &[NodeReport]) {
        let slow_nodes = reports
            .iter()
            .filter(|report| report.has_finding(FindingKind::SlowDisk.problem_name()));
        let slow_ids: Vec<_> =
            slow_nodes.map(|report| report.condition.node_id.to_string()).collect();
        let problems = std::mem::take(&mut self.problems).into_iter().filter_map(|problem| {
            if problem.name != "offline_controllers" {
                return Some(problem);
            }
            let (slow, offline): (Vec<_>, Vec<_>) =
                problem.objects.into_iter().partition(|id| slow_ids.contains(id));
            HealthProblem::new(&problem.name, problem.count - slow.len(), offline)
        });
        self.problems = problems.collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(node_id: i32, findings: &[(&str, &str)]) -> NodeReport {
        let finding = |(problem, observation): &(&str, &str)| NodeFinding {
            problem: (*problem).to_owned(),
            observation: (*observation).to_owned(),
        };
        let condition = NodeCondition { node_id, ..NodeCondition::default() };
        let findings = findings.iter().map(finding).collect();
        NodeReport { condition, findings, ..NodeReport::default() }
    }

    #[test]
    fn findings_become_problems_in_the_order_of_their_kinds() {
        let problems = [
            HealthProblem::new("offline_partitions", 1, ["a-0".to_owned()]),
            HealthProblem::from_nodes("offline_controllers", [BrokerId(2), BrokerId(3)]),
        ];
        let mut health = ClusterHealth {
            problems: problems.into_iter().flatten().collect(),
            ..ClusterHealth::default()
        };
        health.add_findings(&[
            report(1, &[("stalled_commits", "no commit"), ("slow_disks", "syncs take 900 ms")]),
            report(2, &[("slow_disks", "a sync hangs"), ("of_a_later_release", "unknown")]),
        ]);
        let line =
            |problem: &HealthProblem| format!("{} {}", problem.name, problem.objects.join(","));
        let lines: Vec<_> = health.problems.iter().map(line).collect();
        let expected = [
            "stalled_commits 1",
            "offline_partitions a-0",
            "slow_disks 1,2",
            "offline_controllers 3",
        ];
        assert_eq!(lines, expected);
        assert_eq!(health.status(), "critical");
        let hint = &health.problems[2].hint;
        assert!(hint.starts_with("Controller 1: syncs take 900 ms. Controller 2: a sync hangs. "));
    }

    #[test]
    fn voter_that_responds_without_a_report_is_unreported() {
        use crate::ids::{ReplicaState, Uuid, Voter};
        let (now, directory_id) = (100_000, Uuid::from_u128(1));
        let voter = |id| Voter { id: BrokerId(id), directory_id, endpoints: Vec::new() };
        let row = |(id, last_fetch_ms)| ReplicaState {
            id: BrokerId(id),
            directory_id,
            end_offset: 1,
            last_fetch_ms,
            last_caught_up_ms: last_fetch_ms,
        };
        let quorum = QuorumView {
            node_id: 1,
            epoch: 1,
            leader: Some(BrokerId(1)),
            active: true,
            voters: [1, 2, 3, 4].map(voter).to_vec().into(),
            replicas: [(1, now), (2, now), (3, now), (4, -1), (5, now)].map(row).to_vec().into(),
        };
        let reports = [report(1, &[]), report(2, &[])];
        assert_eq!(unreported_voters(&quorum, &reports, now), [BrokerId(3)]);
        let observer = QuorumView { node_id: -1, ..quorum };
        assert!(unreported_voters(&observer, &reports, now).is_empty());
    }

    #[test]
    fn equal_settings_are_named_once_and_notes_are_no_problem() {
        let (first, second) = (("ineffective_settings", "a=2"), ("ineffective_settings", "b=1"));
        let reports =
            [report(1, &[first, second]), report(2, &[first]), report(3, &[("notes", "c=3")])];
        let mut health = ClusterHealth::default();
        health.add_findings(&reports);
        let [problem] = &health.problems[..] else { panic!("{health:?}") };
        assert_eq!(problem.hint, "Controllers 1, 2: a=2. Controller 1: b=1.");
        assert_eq!(NodeReport::notes(&reports), ["Controller 3: c=3."]);
    }

    #[test]
    fn every_kind_of_finding_has_a_problem() {
        use FindingKind::*;
        let kinds = [
            StalledCommits,
            SlowDisk,
            SlowLink,
            UnreachableAddress,
            NameResolution,
            WrongClock,
            DifferentState,
            DamagedStorage,
            FrequentElections,
            IneffectiveSetting,
        ];
        for name in kinds.map(FindingKind::problem_name) {
            assert!(KINDS.iter().any(|kind| kind.name == name), "{name}");
        }
    }
}
