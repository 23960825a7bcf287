//! Models of the correctness arguments in ARCHITECTURE.md. stateright explores them exhaustively within stated bounds:
//!
//! | file | argument |
//! |---|---|
//! | `visible_records` | records that an observer has seen are never lost: only applied records are served; leader barrier |
//! | `stale_batches` | a batch is applied only to the state it was decided on: the guard, and how a leader resynchronizes |
//! | `one_log` | a cluster has one log, and two are never mixed: which nodes may create one, and which replicate together |
//!
//! Each action names the code that it models. A model that cannot fail proves nothing, so each guard is disabled in
//! turn, and the checker must find the violation that the guard prevents. `scripts/suites/model` prints the state counts and
//! those counterexamples; `--wide` widens the bounds.

mod stale_batches;
mod one_log;
mod visible_records;

use std::fmt::{Debug, Display};
use std::hash::Hash;

use stateright::{Checker, HasDiscoveries, Model, Path};

/// A model whose states and steps can be read.
trait TitledModel: Model<State: Printable, Action: Printable> + Send + Sync + 'static {
    /// What it shows, without which rule, and its bounds.
    fn title(&self) -> String;
}

/// What the checker and the reader want of a state or an action.
trait Printable: Clone + Debug + Display + Hash + PartialEq + Send + Sync + 'static {}
impl<T: Clone + Debug + Display + Hash + PartialEq + Send + Sync + 'static> Printable for T {}

/// Whether `scripts/suites/model --wide` asks for wider bounds.
fn has_wide_bounds() -> bool {
    std::env::var_os("YAKT_MODEL_WIDE").is_some()
}

/// Explores everything within the bounds: every invariant holds, and every thing that should come up does.
#[track_caller]
fn assert_holds<M: TitledModel>(model: M) {
    let title = model.title();
    let checker = model.checker().threads(2).spawn_bfs().join();
    println!(
        "{title}: holds in all {} states, the furthest {} steps away",
        checker.unique_state_count(),
        checker.max_depth()
    );
    for property in checker.model().properties() {
        let discovery = checker.discovery(property.name);
        if property.expectation.discovery_is_failure() {
            assert!(
                discovery.is_none(),
                "{}",
                format_trace(&title, property.name, discovery.expect("it is some"))
            );
        } else {
            assert!(discovery.is_some(), "{title}: never: {}", property.name);
        }
    }
}

/// A guard is missing: the checker finds a shortest way to break `invariant`.
#[track_caller]
fn assert_violates<M: TitledModel>(model: M, invariant: &'static str) {
    let title = model.title();
    let stop_condition = HasDiscoveries::AnyOf([invariant].into());
    let checker = model.checker().threads(2).finish_when(stop_condition).spawn_bfs().join();
    match checker.discovery(invariant) {
        Some(path) => println!("{}", format_trace(&title, invariant, path)),
        None => panic!(
            "{title}: nothing breaks \"{invariant}\" in {} states",
            checker.unique_state_count()
        ),
    }
}

/// A way through the states, one line a step.
fn format_trace<S: Display, A: Display>(title: &str, invariant: &str, path: Path<S, A>) -> String {
    let steps = path.into_vec();
    let mut lines = vec![format!("{title}: \"{invariant}\" breaks")];
    let mut action = "at the beginning".to_owned();
    for (state, next_action) in steps {
        lines.push(format!("    {action:<44} {state}"));
        action = next_action.map_or_else(String::new, |next_action| next_action.to_string());
    }
    lines.join("\n")
}
