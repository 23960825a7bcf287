//! The state of one simulation: its hosts, its network, its random numbers and its timeline.
//!
//! A simulation runs on one thread, in a tokio runtime whose clock is paused. tokio skips the time in which no task can run.

use std::cell::RefCell;
use std::fmt::{self, Write};
use std::sync::Once;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::time::Instant;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use super::hosts::{Host, HostCondition};
use super::network::Network;
use super::process::Process;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

pub(super) struct World {
    pub(super) started_at: Instant,
    pub(super) random: SmallRng,
    pub(super) conditions: [HostCondition; Host::COUNT],
    pub(super) network: Network,
    timeline: String,
    violation: Option<Violation>,
}

/// A guarantee that does not hold.
#[derive(Clone, Debug)]
pub(super) struct Violation {
    /// The name of the check.
    pub(super) check: &'static str,
    pub(super) text: String,
    pub(super) time: Duration,
}

/// What a simulation leaves.
pub(super) struct Outcome<T> {
    /// What the scenario has returned, or the first violation.
    pub(super) result: Result<T, Violation>,
    pub(super) timeline: String,
    pub(super) simulated_time: Duration,
    /// The hash of all packets with their times.
    pub(super) traffic_hash: u64,
}

/// Runs a scenario until it returns, or a check fails. The same seed gives the same outcome.
pub(super) fn run<T: Send>(seed: u64, scenario: impl AsyncFnOnce() -> T + Send) -> Outcome<T> {
    copy_logs_to_timeline();
    let simulate = || {
        let runtime = seeded_runtime(seed);
        let outcome = runtime.block_on(run_until_violation(seed, scenario));
        // Tasks are dropped in no fixed order, so they must not find a world.
        WORLD.take();
        outcome
    };
    // A new thread has none of the thread-local state of earlier runs.
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(64 << 20).spawn_scoped(scope, simulate);
        thread.unwrap().join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

#[cfg(tokio_unstable)]
fn seeded_runtime(seed: u64) -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()))
        .on_task_spawn(|task| super::process::check_spawn(task.spawned_at()))
        .build()
        .unwrap()
}

#[cfg(not(tokio_unstable))]
fn seeded_runtime(_: u64) -> tokio::runtime::Runtime {
    panic!("the simulation needs the flags of .cargo/config.toml; RUSTFLAGS replaces them")
}

async fn run_until_violation<T>(seed: u64, scenario: impl AsyncFnOnce() -> T) -> Outcome<T> {
    use futures::FutureExt;
    WORLD.set(Some(World {
        started_at: Instant::now(),
        random: SmallRng::seed_from_u64(seed),
        conditions: Default::default(),
        network: Network::default(),
        timeline: String::new(),
        violation: None,
    }));
    tokio::spawn(super::network::deliver_packets());
    let violation = async {
        while with(|world| world.violation.is_none()) {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let value = tokio::select! {
        biased;
        () = violation => None,
        result = std::panic::AssertUnwindSafe(scenario()).catch_unwind() => {
            result.inspect_err(|_| fail("scenario", "the scenario has panicked")).ok()
        }
    };
    with(|world| Outcome {
        result: world.violation.take().map_or_else(|| Ok(value.unwrap()), Err),
        timeline: std::mem::take(&mut world.timeline),
        simulated_time: world.started_at.elapsed(),
        traffic_hash: world.network.traffic_hash,
    })
}

/// Gives access to the world. `access` must neither log nor drop a socket.
pub(super) fn with<T>(access: impl FnOnce(&mut World) -> T) -> T {
    try_with(access).expect("no simulation runs on this thread")
}

/// The same, unless the simulation has ended.
pub(super) fn try_with<T>(access: impl FnOnce(&mut World) -> T) -> Option<T> {
    WORLD.with_borrow_mut(|world| world.as_mut().map(access))
}

/// The time since the start of the simulation.
pub(super) fn elapsed() -> Duration {
    with(|world| world.started_at.elapsed())
}

/// Adds a line to the timeline.
pub(super) fn note(subject: impl fmt::Display, text: impl fmt::Display) {
    let line = format!("{:9} {text}", subject.to_string());
    try_with(|world| {
        let seconds = world.started_at.elapsed().as_secs_f64();
        if world.violation.is_none() {
            writeln!(world.timeline, "{seconds:8.3}  {line}").unwrap();
        }
    });
}

/// Ends the simulation with a violation.
pub(super) fn fail(check: &'static str, text: impl fmt::Display) {
    note("VIOLATION", format_args!("{check}: {text}"));
    let text = text.to_string();
    try_with(|world| {
        let time = world.started_at.elapsed();
        world.violation.get_or_insert(Violation { check, text, time });
    });
}

/// The lines of the nodes' logs in the timeline so far that contain this text.
pub(super) fn logged_lines(text: &str) -> Vec<String> {
    with(|world| world.timeline.lines().filter(|it| it.contains(text)).map(str::to_owned).collect())
}

/// `YAKT_SIM_LOG` selects other lines than an operator sees, for example `yakt=debug,openraft=info`.
fn copy_logs_to_timeline() {
    static SUBSCRIBER: Once = Once::new();
    SUBSCRIBER.call_once(|| {
        let targets = std::env::var("YAKT_SIM_LOG").map(|text| text.parse::<Targets>().unwrap());
        let targets =
            targets.unwrap_or_else(|_| Targets::new().with_target("yakt", LevelFilter::INFO));
        tracing_subscriber::registry().with(targets).with(TimelineLayer).init();
    });
}

struct TimelineLayer;

impl<S: tracing::Subscriber> Layer<S> for TimelineLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let Some(process) = Process::current() else { return };
        let mut line = String::new();
        event.record(
            &mut |field: &tracing::field::Field, value: &dyn fmt::Debug| match field.name() {
                "message" => write!(line, "{value:?} ").unwrap(),
                name => write!(line, "{name}={value:?} ").unwrap(),
            },
        );
        if !line.contains(super::clients::NAME_PREFIX) {
            note(process.host, line.trim_end());
        }
    }
}
