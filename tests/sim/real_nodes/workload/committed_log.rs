//! Replays the committed log beside the nodes, and checks the state after each batch.
//!
//! | check | what holds |
//! |---|---|
//! | `replay` | Each node has the state that its log gives. A leader publishes what it has decided on, so this also checks `ahead`. |
//! | `snapshots` | An image that is loaded from the records of another one has the same records. |
//! | `log time` | The time of the batches never falls, except by over a minute, which corrects a wrong clock. |
//! | `broker epochs` | A new process of a broker gets a higher epoch, and no two brokers share one. |
//! | `partitions` | A leader is unfenced and in the ISR, which consists of replicas. Epochs never fall, and rise with each change. |
//! | `eligible replicas` | No partition stays without a leader while an unfenced broker is in its ISR or ELR. |
//! | `moves` | Each move is throttled, and no broker receives more than its limit. |
//! | `stored log` | The log on each node's disk ends without a gap or a falling term, so that the node could start from it. |

use std::time::Duration;

use tokio::time::sleep;

use crate::real_nodes_sim::cluster::Cluster;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::{BrokerId, Millis, Stamp};
use yakt_core::image::{Image, PartitionView};
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;
use yakt_core::rules::brokers::broker_changes::RECORDS_PER_SLICE_MAX;
use yakt_core::rules::stored_state::move_throttles::{self, ThrottleLists};
use yakt_core::settings::Settings;

const ROUND_TIME: Duration = Duration::from_millis(500);
const ROUNDS_PER_COMPARISON: usize = 20;
const ROUNDS_PER_SNAPSHOT: usize = 100;
const TIME_CORRECTION_MS_MIN: Millis = 60_000;

/// An error has the name of the check, and its finding.
type CheckResult = Result<(), (&'static str, String)>;

#[derive(Default)]
struct Replay {
    image: Image,
    /// Whether a broker may have been unfenced in several batches. It then leads before the last one has unfenced it.
    has_slices: bool,
}

pub(super) async fn run(cluster: &Cluster) {
    let mut replay = Replay::default();
    for round in 1..=usize::MAX {
        sleep(ROUND_TIME).await;
        for (host, view) in &cluster.observed().views {
            if let Some(defect) = view.quorum.defect_of_stored_log() {
                world::fail("stored log", format_args!("on the disk of {host}, {defect}"));
            }
        }
        let has_one_log = cluster.observed().has_always_had_one_log();
        if has_one_log && let Err((check, text)) = replay.run_round(cluster, round) {
            world::fail(check, format_args!("at offset {}, {text}", replay.image.end_offset()));
        }
    }
}

fn require(holds: bool, check: &'static str, text: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err((check, text())) }
}

impl Replay {
    fn run_round(&mut self, cluster: &Cluster, round: usize) -> CheckResult {
        let states = cluster.hosts().into_iter().filter_map(|it| Some((it, cluster.state(it)?)));
        let mut states: Vec<_> = states.collect();
        states.sort_by_key(|(_, state)| state.image.end_offset());
        let compared_node =
            round.is_multiple_of(ROUNDS_PER_COMPARISON).then(|| cluster.random_node());
        for (host, state) in states {
            while self.image.end_offset() < state.image.end_offset() {
                match state.log.slice(self.image.end_offset(), usize::MAX) {
                    Ok(batches) if !batches.is_empty() => {
                        batches.iter().try_for_each(|batch| self.apply(batch))?;
                    }
                    // The node has these records only in a snapshot.
                    _ => self.image = state.image.clone(),
                }
            }
            if compared_node == Some(Some(host))
                && state.image.end_offset() == self.image.end_offset()
            {
                let is_equal = state.image.snapshot_records().eq(self.image.snapshot_records());
                require(is_equal, "replay", || {
                    format!("{host} has another state than the log gives")
                })?;
            }
        }
        if round.is_multiple_of(ROUNDS_PER_SNAPSHOT) { check_snapshot(&self.image) } else { Ok(()) }
    }

    fn apply(&mut self, batch: &Batch) -> CheckResult {
        let fall_ms = self.image.last_time() - batch.time();
        let is_in_order = fall_ms <= 0 || fall_ms > TIME_CORRECTION_MS_MIN;
        require(is_in_order, "log time", || format!("it falls by {fall_ms} ms"))?;
        let is_unchecked = |it: &Record| matches!(it, Record::NoOp(_) | Record::ClientQuota(_));
        let before =
            (!batch.decode().unwrap().iter().all(is_unchecked)).then(|| self.image.clone());
        self.image.apply_batch(batch, &[]).map_err(|error| ("replay", error.to_string()))?;
        let Some(before) = before else { return Ok(()) };
        self.has_slices |= batch.record_count() as usize >= RECORDS_PER_SLICE_MAX;
        check_broker_epochs(&before, &self.image)?;
        check_moves(&self.image)?;
        self.image.partitions().try_for_each(|it| self.check_partition(&before, it))
    }

    fn check_partition(&self, before: &Image, new: PartitionView<'_>) -> CheckResult {
        let describe = |text: &str| format!("{} {text}: {:?}", new.topic_name(), new.to_owned());
        let may_lead = |id: BrokerId| {
            new.is_in_sync(id)
                && self.image.broker(id).is_some_and(|it| !it.fenced || self.has_slices)
        };
        require(new.leader().is_none_or(may_lead), "partitions", || {
            describe("has an unfit leader")
        })?;
        let has_valid_isr = new.isr().iter().all(|id| new.replicas().contains(id));
        require(has_valid_isr, "partitions", || describe("has other brokers in its ISR"))?;
        if new.leader().is_none() && !self.has_slices {
            let is_active = |id: &BrokerId| self.image.broker(*id).is_some_and(|it| it.is_active());
            let has_candidate = new.isr().iter().chain(new.elr().iter()).any(is_active);
            require(!has_candidate, "eligible replicas", || describe("has no leader"))?;
        }
        let Some(old) = before.partition(new.topic_id(), new.index()) else { return Ok(()) };
        let has_new_leader = new.leader() != old.leader();
        let has_changed = has_new_leader || *new.isr() != *old.isr();
        let have_risen = new.leader_epoch() >= old.leader_epoch() + i32::from(has_new_leader)
            && new.partition_epoch() >= old.partition_epoch() + i32::from(has_changed);
        require(have_risen, "partitions", || describe("has too low an epoch"))
    }
}

fn check_broker_epochs(before: &Image, after: &Image) -> CheckResult {
    after.brokers().try_for_each(|new| {
        let has_risen = before.broker(new.id).is_none_or(|old| {
            new.epoch >= old.epoch + i64::from(new.incarnation_id != old.incarnation_id)
        });
        let is_unique = after.brokers().all(|it| it.id == new.id || it.epoch != new.epoch);
        require(has_risen && is_unique, "broker epochs", || {
            format!("broker {} gets {}", new.id.0, new.epoch)
        })
    })
}

/// All reassignments are the controller's own.
fn check_moves(image: &Image) -> CheckResult {
    image.reassigning().try_for_each(|partition| {
        let is_throttled = move_throttles::has_rates(image)
            && ThrottleLists::new(image).has_mark(partition) == Some(true);
        require(is_throttled, "moves", || format!("{partition:?} has no throttle"))?;
        let count = |id| image.reassigning().filter(|it| it.adding().contains(id)).count();
        let highest_count = partition.adding().iter().map(count).max().unwrap_or(0);
        let is_limited = highest_count <= Settings::default().yakt_moves_max_per_broker;
        require(is_limited, "moves", || format!("a broker receives {highest_count} partitions"))
    })
}

fn check_snapshot(image: &Image) -> CheckResult {
    let mut loaded = Image::default();
    for (offset, record) in (0..).zip(image.snapshot_records()) {
        loaded
            .apply(&record, Stamp { offset, time: 0 })
            .map_err(|it| ("snapshots", it.to_string()))?;
    }
    let is_equal = loaded.snapshot_records().eq(image.snapshot_records());
    require(is_equal, "snapshots", || {
        "an image differs from the one that its records give".to_owned()
    })
}
