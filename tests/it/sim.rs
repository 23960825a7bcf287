//! Simulates a whole quorum in one thread: several controllers (the real `Core`, rules and image) on one replicated
//! in-memory log; brokers that register, run, crash, restart and fetch the log; and clients that send requests. The
//! faults are clock jumps, flapping leadership, an isolated leader that still acts as leader, process pauses and
//! crashes, and delayed or lost messages.
//!
//! All randomness comes from one seed, so the command that a failure prints reproduces it:
//! `scripts/suites/sim --seed N --steps M`. The invariants, one per file, are checked after every step.
//!
//! | file | what it is |
//! |---|---|
//! | `world` | nodes, the log and time: the possible events and their probabilities |
//! | `faults` | elections, clock jumps, an isolated leader, process pauses and crashes |
//! | `unmounted` | a majority that starts on empty directories |
//! | `messages_in_flight` | requests, responses, proposals and events, which may be delayed or lost |
//! | `node` | one controller: the real core, what it has applied, its clocks |
//! | `log` | Raft as the controllers see it: terms, commits, truncation at a leader change |
//! | `brokers` | brokers and clients: their requests and the responses |
//! | `observers` | brokers that fetch the log, answered by the real rules of Fetch |
//! | `moves` | a simulated decommission |
//! | `invariants` | the properties that must always hold |
//! | `fault_counts` | how often each fault occurred |

mod brokers;
mod invariants;
mod log;
mod moves;
mod node;
mod observers;
mod fault_counts;
mod messages_in_flight;
mod faults;
mod unmounted;
mod world;

use yakt::quorum::bootstrap_rule::{BootstrapObstacle, may_begin};

use fault_counts::{EXPECTED, EventCounts};
use unmounted::BootstrapRule;
use world::World;

/// Steps of each seed in the ordinary tests.
const STEPS: usize = 1_000;
/// Seeds of the ordinary tests.
const SEEDS: std::ops::Range<u64> = 0..8;

/// One run. Panics with the invariant that broke and the line that replays it.
fn run_simulation(seed: u64, steps: usize) -> World {
    let mut simulation = World::new(seed);
    if let Err(violation) = run_steps(&mut simulation, seed, steps) {
        panic!("{violation}");
    }
    simulation
}

fn run_steps(simulation: &mut World, seed: u64, steps: usize) -> Result<(), String> {
    for step in 0..steps {
        simulation.step();
        invariants::check_step_invariants(simulation).map_err(|violation| {
            format!(
                "{violation}\n  after step {step} of seed {seed}; the last events:\n{}\n  replay: scripts/suites/sim --seed {seed} --steps {}",
                simulation.recent_events(),
                step + 1
            )
        })?;
    }
    simulation.quiesce();
    invariants::check_quiescent_invariants(simulation).map_err(|violation| {
        format!(
            "{violation}\n  when calm again, after {steps} steps\n{}\n  replay: scripts/suites/sim --seed {seed} --steps {steps}",
            simulation.recent_events()
        )
    })
}

#[test]
fn seeded_simulations_violate_no_invariant() {
    // `scripts/suites/sim` names a seed of its own.
    let parse = |text: String| text.parse::<u64>().unwrap_or_else(|_| panic!("no number: {text}"));
    let number = |name: &str| std::env::var(name).ok().map(parse);
    let steps = number("YAKT_SIM_STEPS").map_or(STEPS, |steps| steps as usize);
    let seeds = match (number("YAKT_SIM_SEED"), number("YAKT_SIM_SEEDS")) {
        (Some(seed), count) => seed..seed + count.unwrap_or(1),
        (None, _) => SEEDS,
    };
    let is_default_run = seeds == SEEDS && steps == STEPS;
    let mut counts = EventCounts::default();
    for seed in seeds {
        let simulation = run_simulation(seed, steps);
        counts.merge(&simulation.event_counts);
        counts.add_events("acknowledged writes", simulation.history.acknowledged_write_count);
    }
    println!("{counts}");
    // A simulation in which nothing happens proves nothing. Other seeds may miss something rare.
    let missing_events: Vec<_> =
        EXPECTED.iter().filter(|event| counts.event_count(event) == 0).collect();
    assert!(!is_default_run || missing_events.is_empty(), "never happened: {missing_events:?}");
}

#[test]
fn same_seed_gives_same_history() {
    let (first_run, second_run) = (run_simulation(7, 400), run_simulation(7, 400));
    assert_eq!(first_run.log.entry_contents(), second_run.log.entry_contents());
}

/// Without either half of the rule for a first start two nodes without their disks begin a second log, and that shows.
#[test]
fn second_bootstrap_violates_an_invariant() {
    let defective_rules: [BootstrapRule; 2] = [
        |voters| matches!(may_begin(voters), Ok(()) | Err(BootstrapObstacle::Missing)),
        |voters| matches!(may_begin(voters), Ok(()) | Err(BootstrapObstacle::HasLog)),
    ];
    for rule in defective_rules {
        let mut seeds = SEEDS;
        let violation = seeds.find_map(|seed| {
            let mut simulation = World::new(seed);
            simulation.bootstrap_rule = rule;
            run_steps(&mut simulation, seed, STEPS).err()
        });
        let violation = violation.expect("nobody notices");
        assert!(violation.contains("two nodes without their disks begin a log"), "{violation}");
    }
}
