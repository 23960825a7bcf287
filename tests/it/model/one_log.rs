//! A cluster has one log, and two are never mixed.
//!
//! The model has three voters, each running or stopped, with a directory that holds a log or is empty. Directories can
//! be lost while their node is stopped, even a majority of them, and the other nodes return early or late. Deliberate
//! formatting is the only way to create a second log. The other models cover election and replication: here a leader is
//! any node that has a majority with the same log.

use std::fmt;

use stateright::{Model, Property};
use yakt::quorum::bootstrap_rule::{BootstrapObstacle, VoterState, may_begin};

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
    losses: u8,
    /// Directories that an administrator formats.
    formats: u8,
    disabled: Option<Rule>,
}

impl OneLog {
    fn is_enabled(&self, rule: Rule) -> bool {
        self.disabled != Some(rule)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    is_running: bool,
    /// Which log it has; 0: none.
    log: u8,
    is_formatted: bool,
    /// It has entries of two logs.
    is_mixed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [Node; NODES],
    losses: u8,
    formats: u8,
    /// The newest log.
    newest_log: u8,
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
        let node = Node { is_running: true, log: 1, ..Node::default() };
        vec![World {
            nodes: [node; NODES],
            losses: 0,
            formats: 0,
            newest_log: 1,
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
            let others = (0..NODES).filter(|other| *other != node);
            actions.extend(others.map(|to| Action::Replicate { leader: node, to }));
        }
    }

    fn next_state(&self, before: &World, action: Action) -> Option<World> {
        let mut world = before.clone();
        match action {
            Action::Start(node) => world.nodes[node].is_running = true,
            Action::Stop(node) => world.nodes[node].is_running = false,
            Action::Lose(node) => {
                let is_possible = !world.nodes[node].is_running && world.nodes[node].log > 0;
                if !is_possible || world.losses == self.losses {
                    return None;
                }
                world.losses += 1;
                world.nodes[node] = Node::default();
            }
            Action::Format(node) => {
                let is_possible = !world.nodes[node].is_running && world.nodes[node].log == 0;
                if !is_possible || world.formats == self.formats {
                    return None;
                }
                world.formats += 1;
                world.nodes[node].is_formatted = true;
            }
            Action::Begin(node) => world.bootstrap(self, node)?,
            Action::Replicate { leader, to } => world.replicate(self, leader, to)?,
        }
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_LOG, |_, world: &World| !world.has_unintended_log),
            Property::always(NOT_MIXED, |_, world: &World| {
                world.nodes.iter().all(|node| !node.is_mixed)
            }),
            Property::sometimes("an administrator begins a second log", |model, world: &World| {
                model.formats < 2 || world.newest_log == 2
            }),
            Property::sometimes("who lost its directory has the log again", |_, world: &World| {
                world.losses > 0 && world.nodes.iter().all(|node| node.log == 1)
            }),
        ]
    }
}

const ONE_LOG: &str = "no log begins by itself while there is another one";
const NOT_MIXED: &str = "no node has entries of two logs";

impl World {
    fn bootstrap(&mut self, model: &OneLog, node: usize) -> Option<()> {
        let states = self.nodes.map(|other| match other {
            Node { is_running: false, .. } => VoterState::Missing,
            Node { log: 0, is_formatted, .. } => VoterState::Empty { is_formatted },
            _ => VoterState::HasLog,
        });
        let is_allowed = match may_begin(&states) {
            Err(BootstrapObstacle::Missing) => !model.is_enabled(Rule::AllVotersRespond),
            Err(BootstrapObstacle::HasLog) => {
                let empty = |node: &&Node| node.is_running && node.log == 0;
                !model.is_enabled(Rule::NoSecondLog)
                    && self.nodes.iter().filter(empty).count() > NODES / 2
            }
            other => other.is_ok(),
        };
        if !is_allowed || !self.nodes[node].is_running || self.nodes[node].log > 0 {
            return None;
        }
        let formatted = self.nodes.iter().filter(|voter| voter.is_formatted).count();
        let has_log = self.nodes.iter().any(|voter| voter.log > 0);
        self.has_unintended_log = has_log && formatted <= NODES / 2;
        self.newest_log += 1;
        for other in self.nodes.iter_mut().filter(|voter| voter.is_running && voter.log == 0) {
            other.log = self.newest_log;
        }
        Some(())
    }

    fn replicate(&mut self, model: &OneLog, leader: usize, to: usize) -> Option<()> {
        let from = self.nodes[leader];
        let same_log_count =
            self.nodes.iter().filter(|voter| voter.is_running && voter.log == from.log).count();
        let other = &mut self.nodes[to];
        if !from.is_running || from.log == 0 || same_log_count <= NODES / 2 || !other.is_running {
            return None;
        }
        if other.log != 0 && other.log != from.log {
            if model.is_enabled(Rule::CompareLogs) {
                return None;
            }
            other.is_mixed = true;
        }
        other.log = from.log;
        Some(())
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, node) in self.nodes.iter().enumerate() {
            let status = if node.is_running { "" } else { " off" };
            let formatted = if node.is_formatted { " formatted" } else { "" };
            write!(f, "{index}:[log {}{status}{formatted}] ", node.log)?;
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
        let suffix = self.disabled.map(|rule| format!(" without {rule:?}"));
        format!(
            "one log{} ({NODES} nodes, {} directories lost, {} formatted)",
            suffix.unwrap_or_default(),
            self.losses,
            self.formats
        )
    }
}

#[test]
fn cluster_has_one_unmixed_log() {
    assert_holds(OneLog { losses: 2, formats: 0, disabled: None });
    assert_holds(OneLog { losses: 2, formats: 2, disabled: None });
}

#[test]
fn each_rule_is_needed_for_one_log() {
    for (rule, formats, invariant) in [
        (Rule::AllVotersRespond, 0, ONE_LOG),
        (Rule::NoSecondLog, 0, ONE_LOG),
        (Rule::CompareLogs, 2, NOT_MIXED),
    ] {
        assert_violates(OneLog { losses: 2, formats, disabled: Some(rule) }, invariant);
    }
}
