//! The problems of a cluster, as one list. `GET /v1/health`, `yakt status`, `/readyz`, the metrics, the alerts and the web
//! console all show this list, so that they agree.
//!
//! The names are stable, because scripts and alerts use them: [`known_problems`] gives all of them.
//!
//! An empty list makes these claims. Each needs recent evidence, and is a problem without it:
//!
//! | claim | evidence | problem without it |
//! |---|---|---|
//! | A leader is active. | A majority has responded within the fetch timeout. | `no_leader` |
//! | Each voter follows. | It has responded to this leader. | `unconfirmed_controllers`, `offline_controllers` |
//! | Each voter has no fault of its own. | It has sent its report. | `unreported_controllers` |
//! | Each voter is at its advertised address. | Another voter has identified it there. | `unreachable_addresses` |
//! | Each unfenced broker runs, and so do its replicas. | It has sent a heartbeat to this node. | `unconfirmed_brokers` |
//! | Each such broker has current metadata. | It fetches, and the offset in its heartbeats advances. | `brokers_without_metadata` |

mod broker_faults;
mod broker_problems;
mod evaluation;
mod node_reports;
mod partition_problems;
mod problem_kinds;
mod recent_events;
mod refusals;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::{ApiKey, BrokerId};
use crate::rules::ReadContext;
use crate::rules::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::moves::report::{MoveState, MovesReport, count_text};
use crate::rules::moves::summary::OperationKind;
use crate::rules::policy::{TopicPolicy, outdated_voters};

pub(crate) use broker_faults::BrokerEvidence;
pub(crate) use evaluation::evaluate_with_evidence;
pub(crate) use evaluation::is_unresponsive;
pub use evaluation::{
    ClusterCondition, DISK_LOW_BYTES, NodeCondition, evaluate, low_disk_bytes, max_items_evaluated,
};
pub(crate) use node_reports::{NodeReport, unreported_voters};
pub use partition_problems::FailedLogDirs;
pub(crate) use partition_problems::PartitionProblems;
use partition_problems::failed_dirs_hint;
use problem_kinds::KINDS;
pub use problem_kinds::known_problems;
pub(crate) use recent_events::{PartitionIds, RecentEvents};

/// Most objects that a problem names.
pub const NAMED_MAX: usize = 10;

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
    /// What to do, in a few sentences.
    pub hint: Cow<'static, str>,
    /// What the objects are: `partition`, `topic`, `broker`, `rack`, `controller`, `operation` or `rule`.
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

    /// The same problem with a hint of these sentences. Empty ones are left out.
    fn with_hint(self, sentences: impl IntoIterator<Item = String>) -> Self {
        let sentences: Vec<_> = sentences.into_iter().filter(|it| !it.is_empty()).collect();
        Self { hint: sentences.join(" ").into(), ..self }
    }
}

/// Whether this is the view of `yakt observe`, which is no member of the quorum.
fn is_observer(view: &ReadContext<'_>) -> bool {
    view.quorum.node_id < 0
}

impl ClusterHealth {
    /// `healthy`, or the severity of the worst problem: `warning` or `critical`.
    pub fn status(&self) -> &'static str {
        let worst_severity = self.problems.iter().map(|problem| problem.severity).max();
        worst_severity.map_or("healthy", ProblemSeverity::name)
    }

    /// Whether a new leader still waits for the first response of a voter.
    pub(crate) fn has_unconfirmed_controllers(&self) -> bool {
        self.problem("unconfirmed_controllers").is_some()
    }

    /// The problem with this name.
    pub(crate) fn problem(&self, name: &str) -> Option<&HealthProblem> {
        self.problems.iter().find(|problem| problem.name == name)
    }

    /// Adds a problem at the position of its kind.
    fn insert(&mut self, problem: HealthProblem) {
        let later_kinds = KINDS.iter().skip_while(|kind| kind.name != problem.name);
        let is_later = |other: &HealthProblem| later_kinds.clone().any(|it| it.name == other.name);
        let index = self.problems.iter().position(is_later).unwrap_or(self.problems.len());
        self.problems.insert(index, problem);
    }

    /// Adds the problem that this node cannot reach the leader.
    pub fn add_unreachable_leader(&mut self) {
        self.problems.retain(|problem| problem.name != "unconfirmed_controllers");
        let problem = HealthProblem::new("unreachable_leader", 1, []);
        self.problems.splice(0..0, problem);
    }

    /// Only an active leader knows whether writes succeed. If another voter has found no problem, the state is unknown.
    pub(crate) fn require_leaders_view(&mut self) {
        if !self.is_complete && self.node_id >= 0 && self.problems.is_empty() {
            let summary =
                "The state of the controllers is unknown: no active leader has reported it";
            let problem = HealthProblem::new("unconfirmed_controllers", 1, []);
            self.problems.extend(problem.map(|it| HealthProblem { summary: summary.into(), ..it }));
        }
    }

    /// Names failed log directories by these paths.
    pub fn add_log_dir_paths(&mut self, paths: &BTreeMap<BrokerId, Vec<String>>) {
        for problem in self.problems.iter_mut().filter(|problem| problem.name == "failed_log_dirs")
        {
            problem.hint = failed_dirs_hint(&self.failed_dirs, paths).into();
        }
    }

    /// Adds the state of the controller's moves. It names no topic, because not every caller may see them.
    pub fn add_move_problems(&mut self, report: &MovesReport, operations: &[OperationKind]) {
        let names: Vec<_> =
            operations.iter().map(|operation| operation.generic_name().to_owned()).collect();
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
                outdated_voters(view).filter(|_| !is_observer(view)).unwrap_or_default(),
            ),
            HealthProblem::new("unreadable_policy", rules.len(), rules),
        ];
        let is_migrated = view.image.features().handed_over_by().is_some();
        for problem in problems.into_iter().flatten().filter(|_| !is_migrated) {
            if self.problems.iter().all(|existing_problem| existing_problem.name != problem.name) {
                self.problems.push(problem);
            }
        }
    }

    /// Removes what this caller could not get from Kafka: names of topics, and values of settings, which these notes have too.
    pub(crate) fn hide_from(&mut self, caller: &ReadContext<'_>, notes: &mut Vec<String>) {
        self.hide_topics(caller);
        let problem = self.problems.iter_mut().find(|it| it.name == "ineffective_settings");
        let authorizer = RequestAuthorizer::of(caller, ApiKey::DescribeConfigs);
        if problem.is_none() && notes.is_empty()
            || authorizer.may_also(AclOperation::DescribeConfigs, AclResource::Cluster)
        {
            return;
        }
        let remedy =
            "The details need DescribeConfigs on the cluster, or `yakt doctor` on the controller.";
        if let Some(problem) = problem {
            problem.hint = format!(
                "A stored setting is less safe than the controller's file, or the file of yakt.moves.client.config cannot be \
                 used. {remedy}"
            )
            .into();
        }
        if !notes.is_empty() {
            *notes = vec![format!("A setting of a controller has no effect. {remedy}")];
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

#[cfg(test)]
mod broker_tests;
#[cfg(test)]
mod tests;
