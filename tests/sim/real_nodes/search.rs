//! Runs random schedules. One that fails is reduced to the fewest faults that fail the same check.
//!
//! `scripts/suites/sim --real-nodes` passes its options in the variables `YAKT_SIM_*`.

use std::time::Duration;

use super::schedule::Schedule;
use super::world::{Outcome, Violation};
use crate::system::environment::system::monotonic_time;

/// The seeds of `scripts/test`.
const DEFAULT_SEEDS: (u64, u64) = (0, 1);

fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not valid")))
}

/// What a search draws from a seed: a cluster, and numbered faults or steps.
pub(super) trait SearchedSchedule: Clone + std::fmt::Display {
    fn voter_count(&self) -> usize;
    /// The numbers of its faults or steps. They stay the same in a reduced schedule.
    fn numbers(&self) -> Vec<usize>;
    fn retain(&mut self, is_kept: impl Fn(usize) -> bool);
    fn simulate(&self) -> Outcome<()>;
}

impl SearchedSchedule for Schedule {
    fn voter_count(&self) -> usize {
        self.setup.voter_count
    }

    fn numbers(&self) -> Vec<usize> {
        self.faults.iter().map(|fault| fault.number).collect()
    }

    fn retain(&mut self, is_kept: impl Fn(usize) -> bool) {
        self.faults.retain(|fault| is_kept(fault.number));
    }

    fn simulate(&self) -> Outcome<()> {
        self.run()
    }
}

#[cfg(tokio_unstable)]
#[test]
#[ignore = "it is a long simulation"]
fn random_schedules_violate_no_check() {
    if variable::<String>("YAKT_SIM_FILE").is_some() {
        return search(" --file FILE", |seed| {
            let path: String = variable("YAKT_SIM_FILE").unwrap();
            let schedule = Schedule::parse(&std::fs::read_to_string(&path).expect(&path));
            Schedule { seed: schedule.seed + seed, ..schedule }
        });
    }
    match variable::<String>("YAKT_SIM_BROKER_FAULTS") {
        Some(_) => search(" --broker-faults", Schedule::random_for_brokers),
        None => search("", Schedule::random),
    }
}

/// Runs the schedules that `draw` makes of the seeds. `option` selects them in `scripts/suites/sim`.
pub(super) fn search<S: SearchedSchedule>(option: &str, draw: fn(u64) -> S) {
    let first_seed = variable("YAKT_SIM_SEED").unwrap_or(DEFAULT_SEEDS.0);
    let time_limit = variable("YAKT_SIM_SECONDS").map(Duration::from_secs);
    let seed_count = variable("YAKT_SIM_SEEDS").unwrap_or(DEFAULT_SEEDS.1);
    let kept_faults: Option<String> = variable("YAKT_SIM_FAULTS");
    let voter_count: Option<usize> = variable("YAKT_SIM_VOTERS");
    let keeps_going = variable::<String>("YAKT_SIM_KEEP_GOING").is_some();
    let reduces = kept_faults.is_none() && variable::<String>("YAKT_SIM_NO_REDUCTION").is_none();
    let started_at = monotonic_time();
    let (mut simulated_time, mut traffic_hash, mut failed_seeds) =
        (Duration::ZERO, 0_u64, Vec::new());
    // Reductions do not count.
    let mut search_time = Duration::ZERO;
    let cpu_time = || process_cpu_time().unwrap_or_else(|| monotonic_time() - started_at);
    let mut next_seed = first_seed;
    while time_limit
        .map_or(next_seed - first_seed < seed_count, |it| monotonic_time() - started_at < it)
    {
        let (seed, mut schedule) = (next_seed, draw(next_seed));
        next_seed += 1;
        if voter_count.is_some_and(|count| count != schedule.voter_count()) {
            continue;
        }
        if let Some(numbers) = &kept_faults {
            schedule.retain(|it| numbers.split(',').any(|number| number == it.to_string()));
        }
        let cpu_time_before = cpu_time();
        let outcome = schedule.simulate();
        search_time += cpu_time() - cpu_time_before;
        simulated_time += outcome.simulated_time;
        traffic_hash = traffic_hash.rotate_left(1) ^ outcome.traffic_hash;
        match outcome.result.clone() {
            Ok(()) if kept_faults.is_some() => println!("{}", outcome.timeline),
            Ok(()) => {}
            Err(violation) => {
                failed_seeds.push(seed);
                let (schedule, outcome) = match reduces {
                    true => reduce(schedule, outcome, violation.check),
                    false => (schedule, outcome),
                };
                report(option, seed, &schedule, outcome, !keeps_going);
                if !keeps_going {
                    break;
                }
            }
        }
    }
    println!(
        "seeds {first_seed} to {}: {} failed, {:.2} simulated hours, {:.1} s of CPU, traffic {traffic_hash:016x}",
        next_seed - 1,
        failed_seeds.len(),
        simulated_time.as_secs_f64() / 3_600.0,
        search_time.as_secs_f64(),
    );
    assert_eq!(failed_seeds, [0; 0], "these seeds fail");
}

#[cfg(tokio_unstable)]
#[test]
#[ignore = "it is a long simulation"]
fn schedule_of_broker_faults_violates_no_check() {
    let outcome = Schedule::random_for_brokers(0).run();
    assert!(outcome.result.is_ok(), "{}", outcome.timeline);
}

fn report(
    option: &str,
    seed: u64,
    schedule: &impl SearchedSchedule,
    outcome: Outcome<()>,
    has_timeline: bool,
) {
    let Violation { check, text, time } = outcome.result.expect_err("it fails");
    if has_timeline {
        println!("{}", outcome.timeline);
    }
    let numbers: Vec<_> = schedule.numbers().iter().map(usize::to_string).collect();
    let numbers = if numbers.is_empty() { "none".to_owned() } else { numbers.join(",") };
    println!("seed {seed}: the check `{check}` fails at {time:.1?}: {text}\n  {schedule}");
    println!("  scripts/suites/sim --real-nodes{option} --seed {seed} --faults {numbers}");
}

/// Leaves out faults for as long as this check still fails: first large groups of them, and at last each single one.
fn reduce<S: SearchedSchedule>(
    mut schedule: S,
    mut outcome: Outcome<()>,
    check: &str,
) -> (S, Outcome<()>) {
    let mut group_size = schedule.numbers().len().div_ceil(2);
    while group_size > 0 {
        let numbers = schedule.numbers();
        for group in numbers.chunks(group_size) {
            let mut smaller = schedule.clone();
            smaller.retain(|number| !group.contains(&number));
            let smaller_outcome = smaller.simulate();
            if smaller_outcome.result.as_ref().is_err_and(|violation| violation.check == check) {
                (schedule, outcome) = (smaller, smaller_outcome);
            }
        }
        if group_size > 1 || schedule.numbers() == numbers {
            group_size /= 2;
        }
    }
    (schedule, outcome)
}

/// Of all threads of this process, on Linux.
fn process_cpu_time() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    Some(Duration::from_millis(10 * ticks.filter_map(|it| it.parse::<u64>().ok()).sum::<u64>()))
}

#[cfg(tokio_unstable)]
#[test]
#[ignore = "it is a long simulation"]
fn seed_gives_the_same_bytes_every_time() {
    let run = |seed| {
        let mut schedule = Schedule::random(seed);
        // Faults of all kinds follow each other quickly.
        for fault in &mut schedule.faults {
            (fault.start_ms, fault.end_ms) = (fault.start_ms / 8, fault.end_ms / 8);
        }
        let outcome = schedule.run();
        (outcome.traffic_hash, outcome.simulated_time)
    };
    let [first, other, second] = [5, 6, 5].map(run);
    assert_eq!(first, second);
    assert_ne!(first.0, other.0);
}
