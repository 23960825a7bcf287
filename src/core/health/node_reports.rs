//! What controllers report of themselves to the leader, and the problems that follow from their findings.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::controller_problems::is_unresponsive;
use super::diagnosis::Diagnosis;
use super::problem_kinds::ProblemKind::{self, *};
use super::remedies::fill_template;
use super::remedy_actions::RemedyAction::{self, *};
use super::{HealthEvidence, NAMED_MAX};
use crate::base::ids::{BrokerId, Millis, QuorumView};
use crate::image::Image;
use crate::observations::broker_measurement::BrokerMeasurement;
use crate::observations::explanation::Explanation;
use crate::observations::node_findings::{FindingKind, NodeFinding, OwnFinding};
use crate::rules::access::omitted_authorizer::{CAUSE, REMEDY};
use crate::rules::configs::overridden_settings::postpone_if_replicas_are_missing;

/// With less free space than this a disk is nearly full: the default retention of the metadata log may take as much. For
/// small disks see [`low_disk_bytes`].
pub(crate) const DISK_LOW_BYTES: u64 = 1 << 30;
/// A disk is not nearly full while a larger part of it than one of this many is free.
pub(super) const DISK_LOW_DIVISOR: u64 = 10;
/// A certificate that expires within this time needs to be replaced.
pub(super) const CERTIFICATE_WARNING_MS: Millis = 14 * 86_400_000;

/// The report of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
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
    /// What it has found wrong with itself.
    #[serde(default)]
    pub findings: Vec<NodeFinding>,
    /// Whether it has answered the Fetch of a registered broker since its last report. Brokers send those to a follower while they look for the leader.
    #[serde(default)]
    pub has_answered_fetch: bool,
    /// These brokers.
    #[serde(default)]
    pub searching_brokers: Vec<i32>,
    /// The brokers that fetch from it with the id of another cluster, with that id. They may never find the leader.
    #[serde(default)]
    pub foreign_brokers: Vec<(i32, String)>,
    /// The brokers that its ACLs lock out, with the reason and the remedy. They exit before they find the leader.
    #[serde(default)]
    pub denied_brokers: Vec<(i32, String)>,
    /// The command that ends the lockout of each.
    #[serde(default)]
    pub lockout_commands: Vec<(i32, String)>,
    /// The ids of brokers that other denied clients have used, each with a sentence that names the client.
    #[serde(default)]
    pub claimed_brokers: Vec<(i32, String)>,
    /// The sentence about another log that it has found, perhaps at a server that the leader does not know.
    #[serde(default)]
    pub divergence: Option<String>,
    /// The fenced brokers from whose hosts logins have lately failed.
    #[serde(default)]
    pub failed_logins: Vec<i32>,
    /// The running brokers whose files name the controllers of another quorum that runs. Releases up to 0.7.0 send none.
    #[serde(default)]
    pub brokers_of_other_quorums: Vec<i32>,
    /// The brokers that do not apply their stored configuration, each with a sentence about it. Releases up to 0.8.0
    /// send none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unapplied_configs: Vec<(i32, String)>,
    /// The keys of its file that protect records, with their values.
    #[serde(default)]
    pub defaults: BTreeMap<String, String>,
    /// What its last request for the sizes of brokers has shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measurement: Option<BrokerMeasurement>,
    /// What it has of the history. Releases up to 0.8.0 send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<NodeHistory>,
    /// Its release and commit.
    #[serde(default)]
    pub version: String,
}

/// Where the history of a node begins, and where it is served.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeHistory {
    /// The first offset that it has.
    pub first_offset: i64,
    /// Its `yakt.http.listeners`.
    pub http_listeners: String,
}

impl NodeReport {
    pub(super) fn id(&self) -> BrokerId {
        BrokerId(self.node_id)
    }

    /// The notes in these reports, as sentences.
    pub fn notes<'a>(reports: impl IntoIterator<Item = &'a Self>) -> Vec<String> {
        merge_findings(reports, FindingKind::Note)
            .map(|(ids, note)| finding_text(&ids, &note))
            .collect()
    }

    pub(super) fn has_finding(&self, problem: &str) -> bool {
        self.findings.iter().any(|finding| finding.problem == problem)
    }
}

/// The voters that respond to this leader, and have none of these reports. Empty on other nodes.
pub fn unreported_voters(
    quorum: &QuorumView,
    reports: &[NodeReport],
    now: Millis,
) -> Vec<BrokerId> {
    let voters = quorum.replicas.iter().filter(|row| quorum.leads() && quorum.has_vote(row));
    let responding_voters = voters.filter(|row| !is_unresponsive(Some(row), now)).map(|row| row.id);
    responding_voters.filter(|id| reports.iter().all(|it| it.node_id != id.0)).collect()
}

impl FindingKind {
    /// The name under which nodes report it: that of its problem.
    pub fn problem_name(self) -> &'static str {
        let problem = match self {
            Self::StalledCommits => StalledCommits,
            Self::SlowDisk => SlowDisks,
            Self::SlowLink => SlowLinks,
            Self::UnreachableAddress => UnreachableAddresses,
            Self::FailedLogin => FailedControllerLogins,
            Self::FailedLoginAtBrokers => FailedLoginsAtBrokers,
            Self::NameResolution => NameResolution,
            Self::WrongClock => WrongClocks,
            Self::DifferentState => DifferentState,
            Self::DamagedStorage => DamagedStorage,
            Self::FailedTask => FailedTasks,
            Self::FrequentElections => FrequentElections,
            Self::OmittedAuthorizer => OmittedAuthorizer,
            Self::IneffectiveSetting => IneffectiveSettings,
            Self::Note => return "notes",
        };
        problem.name()
    }
}

impl From<OwnFinding> for NodeFinding {
    fn from(OwnFinding { kind, observation, command }: OwnFinding) -> Self {
        Self { problem: kind.problem_name().to_owned(), observation, command }
    }
}

/// Each observation of this kind, with the nodes that have made it. Controllers mostly have equal files.
fn merge_findings<'a>(
    reports: impl IntoIterator<Item = &'a NodeReport>,
    kind: FindingKind,
) -> impl Iterator<Item = (Vec<BrokerId>, Explanation)> {
    let mut findings = BTreeMap::<&str, (BTreeSet<_>, Option<&String>)>::new();
    for report in reports {
        for finding in report.findings.iter().filter(|it| it.problem == kind.problem_name()) {
            let (nodes, command) = findings.entry(&finding.observation).or_default();
            nodes.insert(report.id());
            *command = command.or(finding.command.as_ref());
        }
    }
    findings.into_iter().take(NAMED_MAX).map(|(observation, (nodes, command))| {
        let finding = Explanation { text: observation.to_owned(), command: command.cloned() };
        (Vec::from_iter(nodes), finding)
    })
}

fn finding_text(nodes: &[BrokerId], finding: &Explanation) -> String {
    format!("{}: {}.", fill_template("{Controller}", nodes), finding.text)
}

/// The problems that the nodes have reported of themselves.
pub(super) fn diagnose(
    evidence: &HealthEvidence<'_>,
    has_all_brokers: bool,
) -> Vec<Option<Diagnosis>> {
    let (nodes, now) = (evidence.reports, evidence.now);
    let nodes_with = |has_problem: &dyn Fn(&NodeReport) -> bool| -> Vec<BrokerId> {
        nodes.iter().filter(|it| has_problem(it)).map(|it| BrokerId(it.node_id)).collect()
    };
    let expires_soon = |it: &NodeReport| {
        it.certificate_ends_ms > 0 && it.certificate_ends_ms - now < CERTIFICATE_WARNING_MS
    };
    // After a recovery by mistake, the brokers follow the other quorum, and this one must be stopped.
    let may_be_mistaken = evidence.divergence.is_some() && !has_all_brokers;
    let mut problems = vec![
        OldControllersActive.when(nodes.iter().any(|it| it.old_controller_leads)).map(|it| {
            if may_be_mistaken {
                it.state(["Your brokers may follow them.".to_owned()]).advise(CompareControllers)
            } else {
                it.advise(StopOldControllers)
            }
        }),
        LowDiskSpace.with_actions_at(&nodes_with(&is_short_of_disk_space), &[FreeDiskSpace]),
        ExpiringCertificates.with_actions_at(&nodes_with(&expires_soon), &[ReplaceCertificate]),
    ];
    let findings = evidence.reports.iter().flat_map(|report| &report.findings);
    let mut names: BTreeSet<_> = findings.map(|finding| &*finding.problem).collect();
    names.remove(FindingKind::Note.problem_name());
    let image = evidence.view.image;
    problems.extend(names.into_iter().map(|name| diagnose_finding(evidence.reports, name, image)));
    problems
}

fn diagnose_finding(reports: &[NodeReport], name: &str, image: &Image) -> Option<Diagnosis> {
    let (kind, reports) =
        (ProblemKind::from_name(name), reports.iter().filter(|it| it.has_finding(name)));
    let ids: Vec<_> = reports.clone().map(NodeReport::id).collect();
    let problem = kind.of_nodes(ids.clone())?.edit(|it| it.name = name.to_owned().into());
    // The reporting node is the target, unless it has only seen an effect of another one.
    let (actions, targets): (&[RemedyAction], _) = match kind {
        IneffectiveSettings => {
            let findings = merge_findings(reports, FindingKind::IneffectiveSetting);
            return Some(problem.advise_all(findings.map(|(ids, finding)| {
                let finding = postpone_if_replicas_are_missing(finding, image);
                let text = finding_text(&ids, &finding);
                CorrectSetting.with_detail(ids, &text).with_command(finding.command.as_ref())
            })));
        }
        OmittedAuthorizer => {
            let text = format!(
                "{REMEDY}. Then restart {}.",
                fill_template("{controller}{|, one at a time}", &ids)
            );
            let cause = format!("{}: {CAUSE}.", fill_template("{Controller}", &ids));
            return Some(problem.state([cause]).advise(CorrectSetting.with_detail(ids, &text)));
        }
        StalledCommits => (&[CheckControllerDisks, CheckControllerLinks], Vec::new()),
        UnreachableAddresses => (&[CorrectAdvertisedAddress, CheckControllerLinks], Vec::new()),
        FailedControllerLogins => (&[CorrectControllerLogin], ids),
        FailedLoginsAtBrokers => (&[CorrectLoginAtBrokers], ids),
        FrequentElections => (&[CheckControllerPauses], Vec::new()),
        WrongClocks => (&[SynchronizeClocks], Vec::new()),
        SlowDisks | DamagedStorage => (&[CheckControllerDisks], ids),
        SlowLinks => (&[CheckControllerLinks], ids),
        NameResolution => (&[CheckNameServers], ids),
        _ => (&[ReadControllerLogs], ids),
    };
    let observations = reports.take(NAMED_MAX).filter_map(|report| {
        let finding = report.findings.iter().find(|finding| finding.problem == name)?;
        Some(format!("Controller {}: {}.", report.node_id, finding.observation))
    });
    Some(
        problem
            .state(observations)
            .advise_all(actions.iter().map(|it| it.with_detail(targets.clone(), ""))),
    )
}

/// With less free space than this a disk of this size is nearly full.
pub fn low_disk_bytes(size: Option<u64>) -> u64 {
    size.map_or(DISK_LOW_BYTES, |size| DISK_LOW_BYTES.min(size / DISK_LOW_DIVISOR))
}

fn is_short_of_disk_space(node: &NodeReport) -> bool {
    node.disk_free_bytes.is_some_and(|free_bytes| free_bytes < low_disk_bytes(node.disk_size_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(node_id: i32, findings: &[(&str, &str)]) -> NodeReport {
        let finding = |(problem, observation): &(&str, &str)| NodeFinding {
            problem: (*problem).to_owned(),
            observation: (*observation).to_owned(),
            command: None,
        };
        let findings = findings.iter().map(finding).collect();
        NodeReport { node_id, findings, ..NodeReport::default() }
    }

    #[test]
    fn voter_that_responds_without_a_report_is_unreported() {
        use crate::base::ids::{ReplicaState, Uuid, Voter};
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
        let (problem, _) = diagnose_finding(&reports, first.0, &Image::default()).unwrap().finish();
        assert_eq!(problem.hint, "Controllers 1, 2: a=2. Controller 1: b=1.");
        assert_eq!(NodeReport::notes(&reports), ["Controller 3: c=3."]);
    }
}
