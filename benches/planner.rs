//! Time and memory of plans for 1,000 brokers and a million partitions with three replicas, and of one round.
//!
//! `cargo bench --bench planner` runs each case in a process of its own. Memory is the peak of resident memory beyond
//! the image and the sizes. It fails if a plan takes more than 2 s or 100 MB, or a round more than 100 ms of the
//! controller. A number as argument after `--` is another number of partitions.

#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a benchmark tells the time")]

use std::collections::BTreeSet;
use std::process::{Command, ExitCode};
use std::time::Instant;

use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsResponse, TopicName};
use yakt_core::base::ids::{BrokerId, QuorumView, Stamp, Uuid};
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::Image;
use yakt_core::moves::scheduler::MoveScheduler;
use yakt_core::moves::sizes::ReplicaSizes;
use yakt_core::moves::{MoveContext, planner};
use yakt_core::records::{PartitionRecord, Record, RegisterBrokerRecord, TopicRecord};
use yakt_core::rules::stored_state::move_intent::{Decommission, FactorChange, MoveIntent};
use yakt_core::rules::{Caller, DecisionContext, LeaderSoftState, ReadContext, SoftStateChange};
use yakt_core::settings::Settings;

const BROKERS: usize = 1_000;
const RACKS: usize = 3;
const PARTITIONS_PER_TOPIC: usize = 100;
const SECONDS_MAX: f64 = 2.0;
const MEGABYTES_MAX: f64 = 100.0;
const ROUND_MS_MAX: f64 = 100.0;

/// A name, the number of empty brokers, that of decommissioned ones, and that of topics that get a fourth replica. Without
/// the last two it is a rebalance.
const CASES: [(&str, usize, i32, usize); 5] = [
    ("decommission of 1 broker", 0, 1, 0),
    ("decommission of 50 brokers", 0, 50, 0),
    ("rebalance without a new broker", 0, 0, 0),
    ("rebalance with 50 new brokers", 50, 0, 0),
    ("replication factor of 100 topics", 0, 0, 100),
];

fn main() -> ExitCode {
    let mut numbers = std::env::args().filter_map(|arg| arg.parse::<usize>().ok());
    let partitions = numbers.next().unwrap_or(1_000_000);
    if let Some(case) = numbers.next() {
        return measure_planner(partitions, CASES[case]);
    }
    println!("{BROKERS} brokers in {RACKS} racks, {partitions} partitions with 3 replicas");
    let executable = std::env::current_exe().expect("a process knows its file");
    let run_case = |case: usize| {
        Command::new(&executable).args([partitions, case].map(|number| number.to_string())).status()
    };
    let failed_count = (0..CASES.len())
        .filter(|case| !run_case(*case).is_ok_and(|status| status.success()))
        .count();
    ExitCode::from(failed_count as u8)
}

fn measure_planner(
    partitions: usize,
    (name, empty_brokers, decommissioned, topics): (&str, usize, i32, usize),
) -> ExitCode {
    let mut image = build_image(partitions, BROKERS - empty_brokers);
    let factor_change = |topic_id| FactorChange { topic_id, factor: 4, allows_fewer_racks: false };
    let intent = MoveIntent {
        factors: image
            .topics()
            .take(topics)
            .map(|topic| (topic.name().to_owned(), factor_change(topic.id())))
            .collect(),
        decommissions: (0..decommissioned)
            .map(|id| (BrokerId(id), Decommission::default()))
            .collect(),
        rebalance: (decommissioned == 0 && topics == 0).then(BTreeSet::new),
        ..MoveIntent::default()
    };
    intent.records(&image).into_iter().for_each(|record| apply_record(&mut image, record));
    let (sizes, settings, quorum) =
        (replica_sizes(&image), Settings::default(), QuorumView::default());
    let (caller, random) = (Caller::internal(), || RandomSource::seeded(1));
    let view = ReadContext {
        image: &image,
        quorum: &quorum,
        caller: &caller,
        settings: &settings,
        broker_files: &Default::default(),
        version: 0,
        past_offset: None,
        random,
    };
    let ctx = MoveContext { view, intent: &intent, sizes: &sizes, now: 0 };

    // Resets the peak.
    std::fs::write("/proc/self/clear_refs", "5").ok();
    let (resident_mb_before, start) = (process_status_mb("VmRSS:"), Instant::now());
    let plan = planner::plan(&ctx, &BTreeSet::new());
    let (seconds, megabytes) =
        (start.elapsed().as_secs_f64(), process_status_mb("VmHWM:") - resident_mb_before);
    assert!(plan.obstacles.is_empty(), "{:?}", plan.obstacles);
    assert!(plan.factor_obstacles.is_empty(), "{:?}", plan.factor_obstacles);

    let mut scheduler = MoveScheduler::default();
    scheduler.next_round(&ctx);
    let start = Instant::now();
    let (round, _) = scheduler.next_round(&ctx);
    let scheduled_ms = start.elapsed().as_secs_f64() * 1e3;
    let mut soft_state = LeaderSoftState::default();
    for broker in view.image.brokers() {
        soft_state.apply(SoftStateChange::Heartbeat {
            broker: broker.id,
            epoch: broker.epoch,
            at: Ticks(0),
            metadata_offset: view.image.end_offset() - 1,
        });
    }
    let start = Instant::now();
    let decision = round.decide(&DecisionContext {
        view,
        soft_state: &soft_state,
        now: 0,
        ticks: Ticks(0),
        random: &random(),
    });
    let decided_ms = start.elapsed().as_secs_f64() * 1e3;
    println!(
        "{name}: {} moves planned in {seconds:.2} s and {megabytes:.0} MB; a round takes {scheduled_ms:.1} ms beside the \
         controller, and {decided_ms:.2} ms in it for {} records",
        plan.moves.len(),
        decision.records.len()
    );
    ExitCode::from(u8::from(
        seconds > SECONDS_MAX || megabytes > MEGABYTES_MAX || decided_ms > ROUND_MS_MAX,
    ))
}

/// Each partition has one replica in each rack, on random brokers among the first `used_brokers`.
fn build_image(partitions: usize, used_brokers: usize) -> Image {
    let (mut image, random) = (Image::default(), RandomSource::seeded(1));
    for id in 0..BROKERS {
        let (broker_id, incarnation_id) = (BrokerId(id as i32), Uuid::from_u128(1 + id as u128));
        let rack = Some(format!("rack-{}", id % RACKS));
        apply_record(
            &mut image,
            RegisterBrokerRecord {
                broker_id,
                incarnation_id,
                rack,
                fenced: false,
                ..Default::default()
            }
            .into(),
        );
    }
    for number in 0..partitions {
        let (topic, index) = (number / PARTITIONS_PER_TOPIC, number % PARTITIONS_PER_TOPIC);
        let topic_id = Uuid::from_u128(1 << 100 | topic as u128);
        if index == 0 {
            apply_record(
                &mut image,
                TopicRecord { name: format!("topic-{topic}"), topic_id }.into(),
            );
        }
        let broker = |position| {
            BrokerId(
                (random.below(used_brokers / RACKS) * RACKS + (number + position) % RACKS) as i32,
            )
        };
        let replicas: Vec<_> = (0..RACKS).map(broker).collect();
        let (partition_id, isr, leader) = (index as i32, replicas.clone(), replicas[0]);
        apply_record(
            &mut image,
            PartitionRecord { partition_id, topic_id, replicas, isr, leader, ..Default::default() }
                .into(),
        );
    }
    image
}

fn apply_record(image: &mut Image, record: Record) {
    image.apply(&record, Stamp { offset: image.end_offset(), time: 0 }).expect("the record fits");
}

/// The partitions of a topic have one size, between 1 MB and 16 GB.
fn replica_sizes(image: &Image) -> ReplicaSizes {
    let mut sizes = ReplicaSizes::new(0);
    for broker in image.brokers() {
        let topics = image.partitions_on_broker(broker.id, Default::default()).map(|partition| {
            let replica =
                DescribeLogDirsPartition::default().with_partition_index(partition.index());
            let replica =
                replica.with_partition_size(1_000_000 << (partition.topic_id().as_u128() % 15));
            let name = TopicName(partition.topic_name().to_owned().into());
            DescribeLogDirsTopic::default().with_name(name).with_partitions(vec![replica])
        });
        let dir =
            DescribeLogDirsResult::default().with_total_bytes(1 << 46).with_usable_bytes(1 << 45);
        let dirs = vec![dir.with_topics(topics.collect())];
        sizes.add(image, broker.id, &DescribeLogDirsResponse::default().with_results(dirs));
    }
    sizes
}

/// A line of `/proc/self/status`; 0 on other systems than Linux.
fn process_status_mb(key: &str) -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kibibytes = status
        .lines()
        .find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse::<f64>().ok());
    kibibytes.unwrap_or(0.0) * 1024.0 / 1e6
}
