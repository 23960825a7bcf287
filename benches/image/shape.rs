//! Builds images of a million partitions from records, as a log or a snapshot delivers them.
//!
//! Records are created in slices outside the measured time, so they do not count in the memory measurement.

use std::time::{Duration, Instant};

use yakt_core::base::ids::{BrokerId, Offset, Stamp, Uuid};
use yakt_core::image::Image;
use yakt_core::records::{PartitionChangeRecord, PartitionRecord, Record, TopicRecord};

/// As in the program itself: its memory and its speed depend on it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub(crate) const BROKERS: usize = 100;
pub(crate) const REPLICAS: usize = 3;
/// Records made at a time: few enough to be still in the caches, as after decoding.
pub(crate) const RECORDS_PER_SLICE: usize = 1_000;

/// So many topics of so many partitions each.
pub(crate) struct Shape {
    pub(crate) name: &'static str,
    pub(crate) topic_count: usize,
    pub(crate) partition_count: usize,
    /// Topics arrive in the order of their names, as YAKt's own snapshots have them; else in none,
    /// as in Apache's.
    is_sorted: bool,
}

pub(crate) const SHAPES: &[Shape] = &[
    Shape { name: "1,000 x 1,000", topic_count: 1_000, partition_count: 1_000, is_sorted: true },
    Shape { name: "1,000,000 x 1", topic_count: 1_000_000, partition_count: 1, is_sorted: true },
    Shape {
        name: "1,000,000 x 1, unsorted",
        topic_count: 1_000_000,
        partition_count: 1,
        is_sorted: false,
    },
];

/// An image, and what it took.
pub(crate) struct BuiltImage {
    pub(crate) image: Image,
    /// Memory that it keeps resident, in MB of a million bytes.
    pub(crate) resident_mb: f64,
    /// For applying all its records, decoded before.
    pub(crate) elapsed_time: Duration,
    /// The part of it that this thread was on a processor.
    pub(crate) cpu_time: Duration,
}

impl Shape {
    /// How many partitions there are in all.
    pub(crate) fn partition_count(&self) -> usize {
        self.topic_count * self.partition_count
    }

    /// Builds the image, a slice of records at a time.
    pub(crate) fn build_image(&self) -> BuiltImage {
        let before_mb = resident_mb();
        let mut image = Image::default();
        let (mut elapsed_time, mut on_cpu, mut offset) = (Duration::ZERO, 0, 0);
        let mut slice = Vec::with_capacity(RECORDS_PER_SLICE + 1);
        let mut flush = |slice: &mut Vec<Record>| {
            let (start, start_cpu) = (Instant::now(), on_cpu_ns());
            for record in slice.iter() {
                image.apply(record, stamp_at_offset(offset)).expect("the record fits");
                offset += 1;
            }
            elapsed_time += start.elapsed();
            on_cpu += on_cpu_ns() - start_cpu;
            slice.clear();
        };
        for topic in 0..self.topic_count {
            // An odd multiplier visits every number below a power of ten once.
            let number = if self.is_sorted { topic } else { topic * 7_368_787 % self.topic_count };
            slice.push(topic_record(number).into());
            for index in 0..self.partition_count {
                slice.push(partition_record(number, index).into());
                if slice.len() >= RECORDS_PER_SLICE {
                    flush(&mut slice);
                }
            }
        }
        flush(&mut slice);
        BuiltImage {
            image,
            resident_mb: resident_mb() - before_mb,
            elapsed_time,
            cpu_time: Duration::from_nanos(on_cpu),
        }
    }
}

pub(crate) fn stamp_at_offset(offset: Offset) -> Stamp {
    Stamp { offset, time: 1_700_000_000_000 + offset / 1000 }
}

pub(crate) fn topic_uuid(topic: usize) -> Uuid {
    let mixed_bits = (topic as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    Uuid::from_u128(mixed_bits)
}

pub(crate) fn replica_brokers(topic: usize, index: usize) -> [BrokerId; REPLICAS] {
    let start = topic * 31 + index;
    std::array::from_fn(|replica| BrokerId(((start + replica * 7) % BROKERS) as i32))
}

fn topic_record(topic: usize) -> TopicRecord {
    TopicRecord { name: format!("some-topic-of-ours-{topic:07}"), topic_id: topic_uuid(topic) }
}

fn partition_record(topic: usize, index: usize) -> PartitionRecord {
    let replicas = replica_brokers(topic, index).to_vec();
    PartitionRecord {
        partition_id: index as i32,
        topic_id: topic_uuid(topic),
        leader: replicas[0],
        isr: replicas.clone(),
        leader_epoch: 0,
        partition_epoch: 0,
        directories: replicas
            .iter()
            .map(|broker| Uuid::from_u128(1000 + broker.0 as u128))
            .collect(),
        replicas,
        ..PartitionRecord::default()
    }
}

pub(crate) fn partition_change_record(
    topic_id: Uuid,
    partition_id: i32,
    isr: Vec<BrokerId>,
    leader: i32,
) -> PartitionChangeRecord {
    PartitionChangeRecord { partition_id, topic_id, isr: Some(isr), leader, ..Default::default() }
}

/// Nanoseconds that this thread was on a processor, as Linux tells it: on a busy machine the wall
/// clock also counts the others' work.
fn on_cpu_ns() -> u64 {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    stat.split(' ').next().and_then(|ns| ns.parse().ok()).unwrap_or_default()
}

/// Resident memory of this process, in MB, as Linux tells it; 0 elsewhere.
fn resident_mb() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default();
    let kb: f64 = line.trim().trim_end_matches(" kB").parse().unwrap_or_default();
    kb * 1024.0 / 1e6
}
