//! Records that an observer has seen are never lost.
//!
//! Three voters keep logs by the Raft rules that safety needs. A vote and an append are one step each, and a late step
//! models message delay. The model adds YAKt's rules: a node serves only what it has *applied*; a leader serves it only
//! after its *barrier*, when it has applied the first entry of its own term; and an observer sends the newest epoch it
//! knows. Clocks are not modelled, so an isolated leader responds indefinitely.
//!
//! Node 0 starts as the leader of term 1; the choice of node makes no difference.

use std::fmt;

use arrayvec::ArrayVec;
use stateright::{Model, Property};

use super::{TitledModel, assert_holds, assert_violates, has_wide_bounds};

const NODES: usize = 3;
const LOG_MAX: usize = 8;

/// A rule that can be disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// `quorum/apply/leader_barrier.rs`: leading begins when the first entry of the own term is applied.
    Barrier,
    /// `quorum/apply/state_machine.rs`, `publish`: only what is committed and applied is shown.
    PublishApplied,
    /// `feed/leader_check.rs`: a fetch is answered only in the epoch that it names.
    Epoch,
    /// openraft: a majority commits entries of the leader's own term only, and older ones with them.
    OwnTerm,
    /// openraft: a vote goes to a log that is not behind.
    LongerLog,
    /// `quorum/log/open_store.rs`: a vote is synced before it is given.
    DurableVote,
    /// `quorum/log/writer.rs`: an entry is synced before it is acknowledged.
    DurableLog,
    /// `quorum/openraft_config.rs`, `enable_leader_restore`: a leader that restarts is one no longer.
    NoLeaderRestore,
    /// `format/lost_log_recovery.rs`: a voter that has lost its directory restarts as an observer.
    LostLogBecomesObserver,
}

struct VisibleRecordsModel {
    terms_max: u8,
    writes_max: u8,
    /// Restarts, and snapshots that are sent.
    faults_max: u8,
    disabled_rule: Option<Rule>,
}

impl VisibleRecordsModel {
    fn is_enabled(&self, rule: Rule) -> bool {
        self.disabled_rule != Some(rule)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    term: u8,
    /// Which record; 0: none, the first entry of a term.
    record_id: u8,
}

type Records = ArrayVec<u8, LOG_MAX>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    term: u8,
    is_elected: bool,
    log: ArrayVec<Entry, LOG_MAX>,
    /// As a leader: how far each log is known to be like its own.
    match_indexes: [usize; NODES],
    /// A node applies entries as soon as it knows they are committed; learning that late models a late apply.
    applied_count: usize,
}

impl Node {
    fn last_term_and_index(&self) -> (u8, usize) {
        (self.log.last().map_or(0, |entry| entry.term), self.log.len())
    }

    fn visible_records(&self, model: &VisibleRecordsModel) -> Records {
        let visible_count = if model.is_enabled(Rule::PublishApplied) {
            self.applied_count
        } else {
            self.log.len()
        };
        let visible_entries = self.log.iter().take(visible_count);
        visible_entries.map(|entry| entry.record_id).filter(|record| *record > 0).collect()
    }

    /// Whether it answers and decides as the leader.
    fn is_active_leader(&self, model: &VisibleRecordsModel) -> bool {
        let last_applied_entry =
            self.applied_count.checked_sub(1).and_then(|index| self.log.get(index));
        let passed_barrier = last_applied_entry.is_some_and(|entry| entry.term == self.term);
        self.is_elected && (passed_barrier || !model.is_enabled(Rule::Barrier))
    }

    /// It votes in this term, or follows its leader.
    fn learn_term(&mut self, term: u8) {
        self.is_elected &= self.term == term;
        self.term = term;
    }

    /// It is killed and begins again with the snapshot of so many entries.
    fn restart(&mut self, model: &VisibleRecordsModel, snapshot: usize) {
        let is_elected = self.is_elected && !model.is_enabled(Rule::NoLeaderRestore);
        if !model.is_enabled(Rule::DurableVote) {
            self.term = self.last_term_and_index().0;
        }
        if !model.is_enabled(Rule::DurableLog) {
            self.log.pop();
        }
        self.applied_count = snapshot;
        (self.is_elected, self.match_indexes) = (is_elected, [0; NODES]);
        if !model.is_enabled(Rule::LostLogBecomesObserver) {
            *self = Self::default();
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [Node; NODES],
    write_count: u8,
    fault_count: u8,
    /// The observer: the newest epoch it knows, and the records it has received as committed.
    observer_epoch: u8,
    fetched_records: Records,
    violation: Option<Violation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Violation {
    HighWatermark,
    Record,
    Committed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// openraft's election; the winner appends the first entry of its term.
    Elect { node: usize, voter: usize },
    /// openraft's replication, one entry at a time, with what is committed.
    Append { leader: usize, to: usize },
    /// openraft's commitment, and `quorum/apply/state_machine.rs`: an entry is applied and published.
    Apply { leader: usize },
    /// `controller/quorum_controller.rs`, then `quorum/apply/proposer.rs`: a leader decides, and its batch is appended.
    Write { leader: usize },
    /// `quorum/snapshot.rs`, `build` on the leader and `install` on the other.
    Install { leader: usize, follower: usize },
    /// `quorum.rs`, `start`: what was applied is forgotten, but for a snapshot of so many entries. A
    /// node that has lost its directory needs no action: it takes no part any more (`format/lost_log_recovery.rs`).
    Restart { node: usize, snapshot_entry_count: usize },
    /// `feed/fetch.rs`, `decide`: the observer asks.
    Fetch { target: usize },
}

impl Model for VisibleRecordsModel {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let first_entry = Entry { term: 1, record_id: 0 };
        let node = Node {
            term: 1,
            log: [first_entry].into_iter().collect(),
            applied_count: 1,
            ..Node::default()
        };
        let mut nodes = [node.clone(), node.clone(), node];
        (nodes[0].is_elected, nodes[0].match_indexes) = (true, [1; NODES]);
        vec![World {
            nodes,
            write_count: 0,
            fault_count: 0,
            observer_epoch: 1,
            fetched_records: Records::new(),
            violation: None,
        }]
    }

    fn actions(&self, model_state: &World, actions: &mut Vec<Action>) {
        for (node, node_state) in model_state.nodes.iter().enumerate() {
            for other_node in (0..NODES).filter(|other_node| *other_node != node) {
                actions.extend([
                    Action::Elect { node, voter: other_node },
                    Action::Append { leader: node, to: other_node },
                    Action::Install { leader: node, follower: other_node },
                ]);
            }
            actions.extend([
                Action::Apply { leader: node },
                Action::Write { leader: node },
                Action::Fetch { target: node },
            ]);
            let snapshots = 0..=node_state.applied_count;
            actions.extend(
                snapshots
                    .map(|snapshot_entry_count| Action::Restart { node, snapshot_entry_count }),
            );
        }
    }

    fn next_state(&self, state_before: &World, action: Action) -> Option<World> {
        if state_before.violation.is_some() {
            return None;
        }
        let mut model_state = state_before.clone();
        let is_enabled = match action {
            Action::Elect { node, voter } => model_state.elect_leader(self, node, voter),
            Action::Append { leader, to } => model_state.append_entries(leader, to),
            Action::Apply { leader } => model_state.apply_entry(self, leader),
            Action::Write { leader } => model_state.write_record(self, leader),
            Action::Install { leader, follower } => {
                model_state.install_snapshot(self, leader, follower)
            }
            Action::Restart { node, snapshot_entry_count: snapshot } => {
                model_state.restart_node(self, node, snapshot)
            }
            Action::Fetch { target } => model_state.fetch_records(self, target),
        };
        (is_enabled && model_state != *state_before).then_some(model_state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(HIGH_WATERMARK, |_, model_state: &World| {
                model_state.violation != Some(Violation::HighWatermark)
            }),
            Property::always(RECORD, |_, model_state: &World| {
                model_state.violation != Some(Violation::Record)
            }),
            Property::always(COMMITTED, |_, model_state: &World| {
                model_state.violation != Some(Violation::Committed)
            }),
            Property::sometimes(
                "a new leader knows less than the observer has seen",
                |model, model_state: &World| {
                    let is_behind = |node: &Node| {
                        node.is_elected
                            && node.visible_records(model).len() < model_state.fetched_records.len()
                    };
                    model_state
                        .nodes
                        .iter()
                        .any(|node| is_behind(node) && node.term > model_state.observer_epoch)
                },
            ),
            Property::sometimes("two nodes lead at once", |model, model_state: &World| {
                model_state.nodes.iter().filter(|node| node.is_active_leader(model)).count() > 1
            }),
            Property::sometimes(
                "the observer reads on in the last term",
                |model, model_state: &World| {
                    model_state.observer_epoch == model.terms_max
                        && model_state.fetched_records.len() == usize::from(model.writes_max)
                },
            ),
        ]
    }
}

const HIGH_WATERMARK: &str = "the high watermark that an observer sees never falls";
const RECORD: &str = "a record that an observer has seen stays what it is";
const COMMITTED: &str = "nothing that is committed is cut off";

impl World {
    fn elect_leader(&mut self, model: &VisibleRecordsModel, node: usize, voter: usize) -> bool {
        let term = self.nodes[node].term.max(self.nodes[voter].term) + 1;
        let is_up_to_date =
            self.nodes[node].last_term_and_index() >= self.nodes[voter].last_term_and_index();
        if term > model.terms_max || (!is_up_to_date && model.is_enabled(Rule::LongerLog)) {
            return false;
        }
        self.nodes[voter].learn_term(term);
        let winner = &mut self.nodes[node];
        winner.learn_term(term);
        winner.is_elected = true;
        winner.log.push(Entry { term, record_id: 0 });
        winner.match_indexes = [0; NODES];
        true
    }

    /// Whether that node accepts this leader's messages: it knows of no newer term.
    fn follower_accepts_leader(&self, leader: usize, follower: usize) -> bool {
        let (from, to) = (&self.nodes[leader], &self.nodes[follower]);
        let is_rival = to.is_elected && to.term == from.term;
        from.is_elected && to.term <= from.term && !is_rival
    }

    fn append_entries(&mut self, leader: usize, to: usize) -> bool {
        if !self.follower_accepts_leader(leader, to) {
            return false;
        }
        let (term, applied_count) = (self.nodes[leader].term, self.nodes[leader].applied_count);
        let log = self.nodes[leader].log.clone();
        let node = &mut self.nodes[to];
        node.learn_term(term);
        let mut common_length = log.iter().zip(&node.log).take_while(|(a, b)| a == b).count();
        if let Some(next_entry) = log.get(common_length) {
            if node.applied_count > common_length {
                self.violation = Some(Violation::Committed);
            }
            node.log.truncate(common_length);
            node.log.push(*next_entry);
            common_length += 1;
        }
        node.applied_count = node.applied_count.max(applied_count.min(common_length));
        self.nodes[leader].match_indexes[to] = common_length;
        true
    }

    fn apply_entry(&mut self, model: &VisibleRecordsModel, leader: usize) -> bool {
        let node = &mut self.nodes[leader];
        let mut match_indexes = node.match_indexes;
        match_indexes[leader] = node.log.len();
        match_indexes.sort_unstable();
        let majority = match_indexes[NODES / 2];
        let is_own_term = majority > 0 && node.log[majority - 1].term == node.term;
        let is_behind = majority <= node.applied_count;
        if !node.is_elected || is_behind || (!is_own_term && model.is_enabled(Rule::OwnTerm)) {
            return false;
        }
        node.applied_count += 1;
        true
    }

    fn write_record(&mut self, model: &VisibleRecordsModel, leader: usize) -> bool {
        let node = &mut self.nodes[leader];
        if !node.is_active_leader(model) || self.write_count == model.writes_max {
            return false;
        }
        self.write_count += 1;
        node.log.push(Entry { term: node.term, record_id: self.write_count });
        true
    }

    fn install_snapshot(
        &mut self,
        model: &VisibleRecordsModel,
        leader: usize,
        follower: usize,
    ) -> bool {
        let Node { term, applied_count, log, .. } = self.nodes[leader].clone();
        if !self.follower_accepts_leader(leader, follower)
            || self.nodes[follower].applied_count >= applied_count
        {
            return false;
        }
        self.fault_count += 1;
        let node = &mut self.nodes[follower];
        node.learn_term(term);
        if node.log.get(applied_count - 1) != log.get(applied_count - 1) {
            node.log = log.into_iter().take(applied_count).collect();
        }
        node.applied_count = applied_count;
        self.fault_count <= model.faults_max
    }

    fn restart_node(&mut self, model: &VisibleRecordsModel, node: usize, snapshot: usize) -> bool {
        self.fault_count += 1;
        self.nodes[node].restart(model, snapshot);
        self.fault_count <= model.faults_max
    }

    fn fetch_records(&mut self, model: &VisibleRecordsModel, target: usize) -> bool {
        let node = &self.nodes[target];
        let is_before_barrier = node.is_elected && !node.is_active_leader(model);
        let has_newer_epoch = self.observer_epoch > node.term && model.is_enabled(Rule::Epoch);
        if is_before_barrier || has_newer_epoch {
            return false;
        }
        if self.observer_epoch < node.term && model.is_enabled(Rule::Epoch) {
            self.observer_epoch = node.term;
            return true;
        }
        if !node.is_active_leader(model) {
            return false;
        }
        let visible_records = node.visible_records(model);
        if visible_records.len() < self.fetched_records.len() {
            self.violation = Some(Violation::HighWatermark);
        } else if !visible_records.starts_with(&self.fetched_records) {
            self.violation = Some(Violation::Record);
        }
        self.fetched_records = visible_records;
        true
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, node) in self.nodes.iter().enumerate() {
            let role = if node.is_elected { "L" } else { "" };
            write!(f, "{id}:t{}{role}[", node.term)?;
            for (index, entry) in node.log.iter().enumerate() {
                let end = match index + 1 {
                    end if end == node.applied_count => "|",
                    _ => " ",
                };
                write!(f, "{}.{}{end}", entry.term, entry.record_id)?;
            }
            write!(f, "] ")?;
        }
        write!(f, "observer:t{}{:?}", self.observer_epoch, self.fetched_records.as_slice())
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Elect { node, voter } => write!(f, "{node} is elected by {voter}"),
            Self::Append { leader, to } => write!(f, "{leader} replicates to {to}"),
            Self::Apply { leader } => write!(f, "{leader} commits and applies an entry"),
            Self::Write { leader } => write!(f, "{leader} writes"),
            Self::Install { leader, follower } => {
                write!(f, "{follower} gets the snapshot of {leader}")
            }
            Self::Restart { node, snapshot_entry_count: snapshot } => {
                write!(f, "{node} restarts with {snapshot} entries")
            }
            Self::Fetch { target } => write!(f, "the observer asks {target}"),
        }
    }
}

impl TitledModel for VisibleRecordsModel {
    fn title(&self) -> String {
        let suffix = self.disabled_rule.map(|rule| format!(" without {rule:?}"));
        format!(
            "seen stays{} ({NODES} nodes, {} terms, {} records, {} accidents)",
            suffix.unwrap_or_default(),
            self.terms_max,
            self.writes_max,
            self.faults_max
        )
    }
}

fn visible_records_model(
    disabled_rule: Option<Rule>,
    [terms_max, writes_max, faults_max]: [u8; 3],
) -> VisibleRecordsModel {
    VisibleRecordsModel { terms_max, writes_max, faults_max, disabled_rule }
}

#[test]
#[ignore = "it explores many states"]
fn fetched_records_are_never_lost() {
    if has_wide_bounds() {
        return assert_holds(visible_records_model(None, [3, 2, 1]));
    }
    assert_holds(visible_records_model(None, [2, 2, 1]));
    assert_holds(visible_records_model(None, [3, 1, 0]));
}

#[test]
#[ignore = "it explores many states"]
fn disabling_any_safeguard_violates_fetched_record_invariants() {
    for (rule, invariant, bounds) in [
        (Rule::Barrier, HIGH_WATERMARK, [2, 1, 0]),
        (Rule::PublishApplied, RECORD, [2, 2, 0]),
        (Rule::Epoch, HIGH_WATERMARK, [2, 1, 0]),
        (Rule::OwnTerm, COMMITTED, [4, 1, 0]),
        (Rule::LongerLog, COMMITTED, [2, 1, 0]),
        (Rule::DurableVote, COMMITTED, [2, 2, 1]),
        (Rule::DurableLog, COMMITTED, [2, 1, 1]),
        (Rule::NoLeaderRestore, HIGH_WATERMARK, [1, 1, 1]),
        (Rule::LostLogBecomesObserver, COMMITTED, [2, 1, 1]),
    ] {
        assert_violates(visible_records_model(Some(rule), bounds), invariant);
    }
}
