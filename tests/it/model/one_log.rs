//! A cluster has one log, and two are never mixed.
//!
//! The model has three voters, each running or stopped, with a directory that holds a log or is empty. Directories can
//! be lost while their node is stopped, even a majority of them, and the other nodes return early or late. Deliberate
//! formatting is the only way to create a second log. The other models cover election and replication: here a leader is
//! any node that has a majority with the same log.

use std::fmt;

use stateright::{Model, Property};
use yakt::internals::quorum::bootstrap_rule::{BootstrapObstacle, VoterState, may_begin};

use super::{TitledModel, assert_holds, assert_violates};

const NODES: usize = 3;

/// A rule that can be disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// `quorum/bootstrap_rule.rs`: a missing voter may have the log.
    AllVotersRespond,
    /// The same: no log begins beside one that is seen.
    NoSecondLog,
    /// `quorum/divergence.rs`: nothing is replicated to a node whose log is another one.
    CompareLogs,
}

struct OneLog {
    /// Directories that get lost.
    losses_max: u8,
    /// Directories that an administrator formats.
    formats_max: u8,
    disabled_rule: Option<Rule>,
}

impl OneLog {
    fn is_enabled(&self, rule: Rule) -> bool {
        self.disabled_rule != Some(rule)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    is_running: bool,
    /// Which log it has; 0: none.
    log_id: u8,
    is_formatted: bool,
    /// It has entries of two logs.
    has_mixed_logs: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [Node; NODES],
    loss_count: u8,
    format_count: u8,
    /// The newest log.
    newest_log_id: u8,
    /// A second log was created without an operator's request.
    has_unintended_log: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// `node.rs`, `start`.
    Start(usize),
    Stop(usize),
    /// A disk is replaced, or not mounted, while its node is stopped.
    Lose(usize),
    /// `yakt format` in an empty directory.
    Format(usize),
    /// `quorum/membership/quorum_bootstrap.rs`, `form`, with all empty nodes that are there.
    Begin(usize),
    /// openraft's replication, and `quorum/membership/add_remove_voters.rs` where a directory is new.
    Replicate {
        leader: usize,
        to: usize,
    },
}

impl Model for OneLog {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let node = Node { is_running: true, log_id: 1, ..Node::default() };
        vec![World {
            nodes: [node; NODES],
            loss_count: 0,
            format_count: 0,
            newest_log_id: 1,
            has_unintended_log: false,
        }]
    }

    fn actions(&self, _: &World, actions: &mut Vec<Action>) {
        for node in 0..NODES {
            actions.extend([
                Action::Start(node),
                Action::Stop(node),
                Action::Lose(node),
                Action::Format(node),
                Action::Begin(node),
            ]);
            let other_nodes = (0..NODES).filter(|other_node| *other_node != node);
            actions.extend(other_nodes.map(|to| Action::Replicate { leader: node, to }));
        }
    }

    fn next_state(&self, state_before: &World, action: Action) -> Option<World> {
        let mut model_state = state_before.clone();
        match action {
            Action::Start(node) => model_state.nodes[node].is_running = true,
            Action::Stop(node) => model_state.nodes[node].is_running = false,
            Action::Lose(node) => {
                let is_possible =
                    !model_state.nodes[node].is_running && model_state.nodes[node].log_id > 0;
                if !is_possible || model_state.loss_count == self.losses_max {
                    return None;
                }
                model_state.loss_count += 1;
                model_state.nodes[node] = Node::default();
            }
            Action::Format(node) => {
                let is_possible =
                    !model_state.nodes[node].is_running && model_state.nodes[node].log_id == 0;
                if !is_possible || model_state.format_count == self.formats_max {
                    return None;
                }
                model_state.format_count += 1;
                model_state.nodes[node].is_formatted = true;
            }
            Action::Begin(node) => model_state.bootstrap(self, node)?,
            Action::Replicate { leader, to } => model_state.replicate(self, leader, to)?,
        }
        (model_state != *state_before).then_some(model_state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_LOG, |_, model_state: &World| !model_state.has_unintended_log),
            Property::always(NOT_MIXED, |_, model_state: &World| {
                model_state.nodes.iter().all(|node| !node.has_mixed_logs)
            }),
            Property::sometimes(
                "an administrator begins a second log",
                |model, model_state: &World| {
                    model.formats_max < 2 || model_state.newest_log_id == 2
                },
            ),
            Property::sometimes(
                "who lost its directory has the log again",
                |_, model_state: &World| {
                    model_state.loss_count > 0
                        && model_state.nodes.iter().all(|node| node.log_id == 1)
                },
            ),
        ]
    }
}

const ONE_LOG: &str = "no log begins by itself while there is another one";
const NOT_MIXED: &str = "no node has entries of two logs";

impl World {
    fn bootstrap(&mut self, model: &OneLog, node: usize) -> Option<()> {
        let states = self.nodes.map(|other_node| match other_node {
            Node { is_running: false, .. } => VoterState::Missing,
            Node { log_id: 0, is_formatted, .. } => VoterState::Empty { is_formatted },
            _ => VoterState::HasLog,
        });
        let is_allowed = match may_begin(&states) {
            Err(BootstrapObstacle::Missing) => !model.is_enabled(Rule::AllVotersRespond),
            Err(BootstrapObstacle::HasLog) => {
                let is_empty_node = |node: &&Node| node.is_running && node.log_id == 0;
                !model.is_enabled(Rule::NoSecondLog)
                    && self.nodes.iter().filter(is_empty_node).count() > NODES / 2
            }
            other => other.is_ok(),
        };
        if !is_allowed || !self.nodes[node].is_running || self.nodes[node].log_id > 0 {
            return None;
        }
        let formatted_count = self.nodes.iter().filter(|voter| voter.is_formatted).count();
        let has_log = self.nodes.iter().any(|voter| voter.log_id > 0);
        self.has_unintended_log = has_log && formatted_count <= NODES / 2;
        self.newest_log_id += 1;
        for other_node in
            self.nodes.iter_mut().filter(|voter| voter.is_running && voter.log_id == 0)
        {
            other_node.log_id = self.newest_log_id;
        }
        Some(())
    }

    fn replicate(&mut self, model: &OneLog, leader: usize, to: usize) -> Option<()> {
        let from = self.nodes[leader];
        let same_log_count = self
            .nodes
            .iter()
            .filter(|voter| voter.is_running && voter.log_id == from.log_id)
            .count();
        let other_node = &mut self.nodes[to];
        if !from.is_running
            || from.log_id == 0
            || same_log_count <= NODES / 2
            || !other_node.is_running
        {
            return None;
        }
        if other_node.log_id != 0 && other_node.log_id != from.log_id {
            if model.is_enabled(Rule::CompareLogs) {
                return None;
            }
            other_node.has_mixed_logs = true;
        }
        other_node.log_id = from.log_id;
        Some(())
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, node) in self.nodes.iter().enumerate() {
            let status = if node.is_running { "" } else { " off" };
            let formatted_label = if node.is_formatted { " formatted" } else { "" };
            write!(f, "{index}:[log {}{status}{formatted_label}] ", node.log_id)?;
        }
        Ok(())
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(node) => write!(f, "{node} starts"),
            Self::Stop(node) => write!(f, "{node} stops"),
            Self::Lose(node) => write!(f, "{node} loses its directory"),
            Self::Format(node) => write!(f, "an administrator formats {node}"),
            Self::Begin(node) => write!(f, "{node} begins a log"),
            Self::Replicate { leader, to } => write!(f, "{leader} replicates to {to}"),
        }
    }
}

impl TitledModel for OneLog {
    fn title(&self) -> String {
        let suffix = self.disabled_rule.map(|rule| format!(" without {rule:?}"));
        format!(
            "one log{} ({NODES} nodes, {} directories lost, {} formatted)",
            suffix.unwrap_or_default(),
            self.losses_max,
            self.formats_max
        )
    }
}

#[test]
fn bootstrap_never_creates_second_log_or_merges_diverged_logs() {
    assert_holds(OneLog { losses_max: 2, formats_max: 0, disabled_rule: None });
    assert_holds(OneLog { losses_max: 2, formats_max: 2, disabled_rule: None });
}

#[test]
fn disabling_any_bootstrap_safeguard_violates_single_log_invariant() {
    for (rule, formats_max, invariant) in [
        (Rule::AllVotersRespond, 0, ONE_LOG),
        (Rule::NoSecondLog, 0, ONE_LOG),
        (Rule::CompareLogs, 2, NOT_MIXED),
    ] {
        assert_violates(
            OneLog { losses_max: 2, formats_max, disabled_rule: Some(rule) },
            invariant,
        );
    }
}
