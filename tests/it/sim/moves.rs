//! Simulates a decommission during which brokers and controllers crash, and rounds arrive late, from former leaders, or
//! never. After the faults end, the broker is drained and unregistered, and no throttle remains.

use std::collections::BTreeMap;

use yakt::api::yakt_only::{MovesAction, MovesRequest};
use yakt::controller::read_context::view;
use yakt::image::Image;
use yakt::rules::Caller;
use yakt::rules::moves::intent::MoveIntent;
use yakt::rules::moves::scheduler::MoveScheduler;
use yakt::rules::moves::{MoveContext, throttles};
use yakt::settings::Settings;

use super::brokers::{BROKERS, SimRequest, broker_id};
use super::invariants;
use super::world::World;

/// The broker that is decommissioned. Another one shares its rack.
const DECOMMISSIONED: usize = 0;
const STEPS: usize = 1_500;
/// The default run takes further seeds until each of the [`EVENTS`] has happened.
const SEEDS_MIN: u64 = 6;
const SEEDS_MAX: u64 = 40;
const EVENTS: [&str; 4] = [
    "moves that were submitted",
    "moves that were abandoned",
    "processes that crashed",
    "elections",
];
/// The maximum number of fault-free rounds until the decommission ends.
const FAULT_FREE_ROUNDS_MAX: usize = 400;

/// The move task of every node.
struct MoveTasks {
    settings: Settings,
    /// By node and term.
    schedulers: BTreeMap<(usize, u64), MoveScheduler>,
}

impl MoveTasks {
    /// Every node that considers itself the leader submits a round.
    fn run_round(&mut self, simulation: &mut World) {
        for index in 0..simulation.nodes.len() {
            let node = &simulation.nodes[index];
            let Some(term) = node.leader_term.filter(|_| node.resumes_at.is_none()) else {
                continue;
            };
            let (published_state, caller, now) = (
                node.published_state(),
                Caller::internal(),
                node.local_time(simulation.now).millis,
            );
            let (view, intent) = (
                view(&published_state, &self.settings, &caller, 0),
                MoveIntent::of(&published_state.image),
            );
            let ctx = MoveContext { view, intent: &intent, sizes: &Default::default(), now };
            let (round, _) = self.schedulers.entry((index, term)).or_default().next_round(&ctx);
            simulation
                .event_counts
                .add_events("moves that were submitted", round.start.len() as u64);
            simulation.event_counts.add_events(
                "moves that were abandoned",
                round
                    .running
                    .iter()
                    .map(|running_operation| running_operation.abandoned.len() as u64)
                    .sum(),
            );
            simulation.send_request(index, SimRequest::MoveRound(Box::new(round)));
        }
    }
}

/// The operator repeats the command until it is stored, also if the broker has come back after its removal.
fn request_decommission(simulation: &mut World) {
    let index = simulation.presumed_leader();
    let image = &simulation.nodes[index].applied_state.image;
    if image.broker(broker_id(DECOMMISSIONED)).is_some() && MoveIntent::of(image).is_idle() {
        let brokers = vec![broker_id(DECOMMISSIONED).0];
        let action = MovesAction::Decommission {
            brokers,
            to: None,
            allows_fewer_racks: false,
            is_forced: true,
        };
        simulation.send_request(
            index,
            SimRequest::Moves(MovesRequest {
                action,
                throttle: None,
                is_dry_run: false,
                is_command: true,
            }),
        );
    }
}

/// All reassignments are the controller's here. Each is throttled, and within the limit of its destination.
fn check_moves(image: &Image, settings: &Settings) {
    let mut incoming_counts = BTreeMap::<_, usize>::new();
    for partition in image.reassigning() {
        assert!(
            throttles::has_rates(image)
                && throttles::ThrottleLists::new(image).has_mark(partition) == Some(true),
            "{partition:?}"
        );
        partition
            .adding()
            .iter()
            .for_each(|broker| *incoming_counts.entry(*broker).or_default() += 1);
    }
    assert!(
        incoming_counts.values().all(|count| *count <= settings.yakt_moves_max_per_broker),
        "{incoming_counts:?}"
    );
}

/// Lets all brokers run, except the empty one if `stop_empty_broker`, until the leader's image satisfies `is_done`.
fn run_without_faults(
    simulation: &mut World,
    tasks: &mut MoveTasks,
    stop_empty_broker: bool,
    is_done: fn(&Image) -> bool,
) -> Result<(), String> {
    for _ in 0..FAULT_FREE_ROUNDS_MAX {
        for broker in 0..BROKERS {
            simulation.set_running(broker, !stop_empty_broker || broker != DECOMMISSIONED);
            simulation.step_broker(broker);
        }
        simulation.catch_up_followers();
        request_decommission(simulation);
        tasks.run_round(simulation);
        for _ in 0..4 {
            simulation.deliver_everything();
            simulation.advance_time(100);
        }
        let image =
            &simulation.nodes[simulation.log.leader.expect("a node leads")].applied_state.image;
        check_moves(image, &tasks.settings);
        if is_done(image) {
            return Ok(());
        }
    }
    let remaining_partitions = simulation.nodes[0]
        .applied_state
        .image
        .partitions_on_broker(broker_id(DECOMMISSIONED), Default::default());
    Err(format!("it does not end; the broker has {:?}", remaining_partitions.collect::<Vec<_>>()))
}

#[test]
fn decommission_ends_with_empty_broker_and_no_throttle() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let seeds = number("YAKT_SIM_SEED")
        .map_or(0..SEEDS_MAX, |seed| seed..seed + number("YAKT_SIM_SEEDS").unwrap_or(1));
    let mut counts = super::EventCounts::default();
    let missing_event = |counts: &super::EventCounts| {
        EVENTS.into_iter().find(|event| counts.event_count(event) == 0)
    };
    let is_default_run = number("YAKT_SIM_SEED").is_none();
    for seed in seeds {
        if is_default_run && seed >= SEEDS_MIN && missing_event(&counts).is_none() {
            break;
        }
        let settings = Settings { yakt_moves_broker_timeout_ms: 1_000, ..Settings::default() };
        let (mut simulation, mut tasks) =
            (World::new(seed), MoveTasks { settings, schedulers: BTreeMap::new() });
        simulation.has_large_topics = false;
        let mut victim = None;
        for step in 0..STEPS {
            simulation.step();
            // The first destination of a move crashes, and stays down until the faults end.
            let destination = || {
                simulation.nodes[0]
                    .applied_state
                    .image
                    .reassigning()
                    .find_map(|partition| partition.adding().first().copied())
            };
            victim = victim.or_else(|| destination().map(|broker| broker.0 as usize - 1));
            if let Some(broker) = victim {
                simulation.set_running(broker, false);
            }
            if step > STEPS / 3 && step % 5 == 0 {
                request_decommission(&mut simulation);
                // A move starts only when its destination has reported since the request.
                (0..BROKERS).for_each(|broker| simulation.step_broker(broker));
                tasks.run_round(&mut simulation);
            }
            if step % 60 == 0 {
                simulation.catch_up_followers();
            }
            invariants::check_step_invariants(&mut simulation)
                .unwrap_or_else(|violation| panic!("seed {seed}, step {step}: {violation}"));
            simulation
                .nodes
                .iter()
                .for_each(|node| check_moves(&node.applied_state.image, &tasks.settings));
        }
        simulation.quiesce();
        let is_empty = |image: &Image| {
            !MoveIntent::of(image).is_idle() && image.replica_count(broker_id(DECOMMISSIONED)) == 0
        };
        let is_unregistered = |image: &Image| {
            image.broker(broker_id(DECOMMISSIONED)).is_none()
                && MoveIntent::of(image) == MoveIntent::default()
                && !throttles::has_rates(image)
        };
        run_without_faults(&mut simulation, &mut tasks, false, is_empty)
            .and_then(|()| run_without_faults(&mut simulation, &mut tasks, true, is_unregistered))
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        simulation.quiesce();
        let image = &simulation.nodes[0].applied_state.image;
        let keys = image.configs().flat_map(|(_, config)| config.iter()).map(|(key, _)| key);
        let remaining_keys: Vec<_> =
            keys.filter(|key| !["min.insync.replicas", "yakt.moves.last"].contains(key)).collect();
        assert!(remaining_keys.is_empty(), "seed {seed}: {remaining_keys:?}");
        assert_eq!(image.replica_count(broker_id(DECOMMISSIONED)), 0, "seed {seed}");
        counts.merge(&simulation.event_counts);
    }
    println!("{counts}");
    assert_eq!(missing_event(&counts).filter(|_| is_default_run), None, "this never happened");
}
