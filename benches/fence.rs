//! Measures the active controller's work when a broker that leads 100,000 partitions stops sending heartbeats.
//!
//! `cargo bench --bench fence` uses three brokers, one of which leads every partition and stops its heartbeats. It
//! measures the steps from session expiry to the fencing record: deciding, writing and applying to `ahead`, and
//! checking each batch before it is proposed. Every proposal is committed immediately.

#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a benchmark tells the time")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use yakt::internals::controller::quorum_controller::{
    ControllerEvent, QuorumController, SeenHeartbeat, StepTime,
};
use yakt::internals::controller::{Proposal, ProposalOutcome, QuorumEvent};
use yakt_core::base::ids::{BrokerId, Stamp, Uuid};
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::Image;
use yakt_core::records::{
    FeatureLevelRecord, PartitionRecord, Record, RegisterBrokerRecord, TopicRecord,
};
use yakt_core::settings::Settings;

/// As in the program itself.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PARTITIONS: u32 = 100_000;
const ROUNDS: usize = 5;
/// Heartbeat interval of the other brokers: with a longer one the controller assumes that it was paused.
const HEARTBEAT_INTERVAL_MS: i64 = 250;

fn main() {
    for topics in [100, PARTITIONS] {
        let image = build_image(topics);
        for _ in 0..ROUNDS {
            let mut leader = Leader::new(image.clone());
            leader.advance_to_session_expiry();
            let FenceStats {
                record_count: records,
                step_count: steps,
                total_duration: total,
                slowest_step_duration: slowest,
            } = leader.measure_fencing();
            println!(
                "{topics} topics: {records} records in {steps} steps and {} us, slowest step {} us",
                total.as_micros(),
                slowest.as_micros()
            );
        }
    }
}

/// A leader whose proposals are committed at once.
struct Leader {
    controller: QuorumController,
    now: StepTime,
    session_timeout_ms: i64,
    /// All brokers except the one that stops its heartbeats.
    other_brokers: Vec<(BrokerId, i64)>,
    /// As the outside sees it: what it shares with `ahead` is copied before it is changed.
    published_image: Image,
}

/// What the fencing took.
struct FenceStats {
    record_count: usize,
    step_count: usize,
    total_duration: Duration,
    slowest_step_duration: Duration,
}

impl Leader {
    fn new(image: Image) -> Self {
        let settings = Arc::new(Settings::default());
        let other_brokers = [2, 3].map(BrokerId).map(|id| {
            let broker = image.broker(id).expect("registered");
            (id, broker.epoch)
        });
        let mut leader = Self {
            session_timeout_ms: settings.broker_session_timeout_ms,
            controller: QuorumController::new(settings, Vec::new(), RandomSource::seeded(1)),
            now: StepTime { millis: 0, ticks: Ticks(0) },
            other_brokers: other_brokers.to_vec(),
            published_image: image.clone(),
        };
        leader.handle_event(ControllerEvent::Quorum(QuorumEvent::Leading { epoch: 1, image }));
        leader
    }

    fn advance_to_session_expiry(&mut self) {
        while self.now.millis + HEARTBEAT_INTERVAL_MS < self.session_timeout_ms {
            self.advance_clock(HEARTBEAT_INTERVAL_MS);
            let heartbeats = self.other_brokers.iter().map(|(broker, epoch)| SeenHeartbeat {
                broker: *broker,
                epoch: *epoch,
                at: self.now.ticks,
            });
            let heartbeats = heartbeats.collect();
            self.handle_event(ControllerEvent::Heartbeats(heartbeats));
            self.handle_event(ControllerEvent::Tick);
        }
        // Up to and including its last moment.
        self.advance_clock(self.session_timeout_ms - self.now.millis + 1);
    }

    fn measure_fencing(&mut self) -> FenceStats {
        let mut stats = FenceStats {
            record_count: 0,
            step_count: 0,
            total_duration: Duration::ZERO,
            slowest_step_duration: Duration::ZERO,
        };
        loop {
            let start = Instant::now();
            let proposals = self.handle_event(ControllerEvent::Tick);
            for proposal in &proposals {
                proposal.batch.verify().expect("as the proposer does");
                stats.record_count += proposal.batch.record_count() as usize;
            }
            let elapsed_time = start.elapsed();
            stats.step_count += 1;
            stats.total_duration += elapsed_time;
            stats.slowest_step_duration = stats.slowest_step_duration.max(elapsed_time);
            if let Some(proposal) = proposals.into_iter().last() {
                self.published_image = proposal.after;
            }
            if !self.controller.busy() {
                assert!(stats.record_count > PARTITIONS as usize, "the broker was not fenced");
                return stats;
            }
        }
    }

    fn advance_clock(&mut self, ms: i64) {
        self.now.millis += ms;
        self.now.ticks = self.now.ticks.plus_ms(ms);
    }

    fn handle_event(&mut self, event: ControllerEvent) -> Vec<Proposal> {
        let proposals = self.controller.step(event, self.now).proposals;
        for proposal in &proposals {
            let outcome =
                QuorumEvent::Outcome { ticket: proposal.ticket, outcome: ProposalOutcome::Applied };
            self.controller.step(ControllerEvent::Quorum(outcome), self.now);
        }
        proposals
    }
}

/// Every partition on brokers 1, 2 and 3, led by 1.
fn build_image(topics: u32) -> Image {
    let brokers = [1, 2, 3].map(BrokerId);
    let directory = |broker: &BrokerId| Uuid::from_u128(100 + broker.0 as u128);
    let mut records: Vec<Record> =
        [("metadata.version", 30), ("eligible.leader.replicas.version", 1)]
            .map(|(name, feature_level)| {
                FeatureLevelRecord { name: name.to_owned(), feature_level }.into()
            })
            .into();
    for broker in &brokers {
        records.push(
            RegisterBrokerRecord {
                broker_id: *broker,
                incarnation_id: Uuid::from_u128(broker.0 as u128),
                broker_epoch: records.len() as i64,
                fenced: false,
                log_dirs: vec![directory(broker)],
                ..RegisterBrokerRecord::default()
            }
            .into(),
        );
    }
    for topic in 0..topics {
        let topic_id = Uuid::from_u128(1000 + u128::from(topic));
        records.push(TopicRecord { name: format!("topic-{topic}"), topic_id }.into());
        for partition_id in 0..(PARTITIONS / topics) as i32 {
            records.push(
                PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas: brokers.to_vec(),
                    isr: brokers.to_vec(),
                    leader: brokers[0],
                    leader_epoch: 0,
                    partition_epoch: 0,
                    directories: brokers.iter().map(directory).collect(),
                    ..PartitionRecord::default()
                }
                .into(),
            );
        }
    }
    let mut image = Image::default();
    for (offset, record) in (0..).zip(&records) {
        image.apply(record, Stamp { offset, time: 0 }).expect("valid");
    }
    image
}
