//! Measures the memory of a million partitions, and how fast they are built and changed.
//!
//! `cargo bench --bench image` runs each shape in its own process and prints all results.

#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a benchmark tells the time")]

mod shape;

use std::process::Command;
use std::time::{Duration, Instant};

use yakt_core::base::ids::{BrokerId, Offset};
use yakt_core::image::{Image, ObjectKinds, PartitionCursor};
use yakt_core::records::Record;

use self::shape::{
    BROKERS, BuiltImage, RECORDS_PER_SLICE, REPLICAS, SHAPES, Shape, partition_change_record,
    replica_brokers, stamp_at_offset, topic_uuid,
};

fn main() {
    let shape = std::env::args().skip(1).find_map(|arg| arg.parse::<usize>().ok());
    if let Some(shape) = shape {
        return measure_image(&SHAPES[shape]);
    }
    let executable = std::env::current_exe().expect("a process knows its file");
    for shape in 0..SHAPES.len() {
        let status = Command::new(&executable).arg(shape.to_string()).status();
        assert!(status.is_ok_and(|status| status.success()), "shape {shape} failed");
    }
}

fn measure_image(shape: &Shape) {
    println!("{} partitions of {REPLICAS} replicas on {BROKERS} brokers", shape.name);
    let BuiltImage { mut image, resident_mb, elapsed_time, cpu_time: on_cpu } = shape.build_image();
    let partitions = shape.partition_count() as f64;
    let records = partitions + shape.topic_count as f64;
    let seconds = elapsed_time.as_secs_f64();
    println!("  resident         {resident_mb:8.1} MB");
    println!(
        "  built in         {:8.0} ms: {:.2} M records/s, {:.2} M partitions/s",
        seconds * 1e3,
        records / seconds / 1e6,
        partitions / seconds / 1e6
    );
    println!("  on the processor {:8.0} ms", on_cpu.as_secs_f64() * 1e3);
    measure_clone(&image);
    measure_fencing(&mut image);
    measure_scattered_changes(&mut image, shape);
    let start = Instant::now();
    let count = image.snapshot_records().count();
    println!("  to records       {:8.0} ms: {count} records", elapsed_ms(start));
    let start = Instant::now();
    let side_bytes = image.side_bytes().len();
    println!("  to side bytes    {:8.0} ms: {:.1} MB", elapsed_ms(start), side_bytes as f64 / 1e6);
    let start = Instant::now();
    let leaderless_count =
        image.partitions().filter(|partition| partition.leader().is_none()).count();
    println!("  scan all         {:8.1} ms: {leaderless_count} leaderless", elapsed_ms(start));
    let start = Instant::now();
    drop(image);
    println!("  drop             {:8.1} ms", elapsed_ms(start));
}

fn measure_clone(image: &Image) {
    const ITERATIONS: u32 = 100_000;
    let start = Instant::now();
    for _ in 0..ITERATIONS {
        std::hint::black_box(image.clone());
    }
    println!(
        "  clone            {:8.0} ns",
        start.elapsed().as_nanos() as f64 / f64::from(ITERATIONS)
    );
}

/// Fences a broker while an older image is alive: lists what it is in sync for, then takes it out.
fn measure_fencing(image: &mut Image) {
    let (broker, old_image, since_offset) = (BrokerId(7), image.clone(), image.end_offset() - 1);
    let start = Instant::now();
    let in_sync: Vec<_> = image
        .partitions_on_broker(broker, PartitionCursor::default())
        .filter(|partition| partition.is_in_sync(broker))
        .map(|partition| partition.next())
        .collect();
    println!("  list for a fence {:8.1} ms: {} partitions", elapsed_ms(start), in_sync.len());
    let mut offset = image.end_offset();
    let mut elapsed_time = Duration::ZERO;
    let mut cursor = PartitionCursor::default();
    loop {
        let views = image.partitions_on_broker(broker, cursor);
        let views = views.filter(|partition| partition.is_in_sync(broker)).take(RECORDS_PER_SLICE);
        let mut next_cursor = cursor;
        let records: Vec<Record> = views
            .map(|view| {
                next_cursor = view.next();
                let isr: Vec<_> =
                    view.isr().iter().copied().filter(|replica| *replica != broker).collect();
                let leader = if view.leader() == Some(broker) { isr[0].0 } else { -2 };
                partition_change_record(view.topic_id(), view.index(), isr, leader).into()
            })
            .collect();
        if records.is_empty() {
            break;
        }
        let start = Instant::now();
        for record in &records {
            image.apply(record, stamp_at_offset(offset)).expect("the record fits");
            offset += 1;
        }
        elapsed_time += start.elapsed();
        cursor = next_cursor;
    }
    let ns_per_record = elapsed_time.as_nanos() as f64 / in_sync.len() as f64;
    println!(
        "  edit for it      {:8.1} ms: {ns_per_record:.0} ns each",
        elapsed_time.as_secs_f64() * 1e3
    );
    let start = Instant::now();
    let changed_count = image.changed_since(since_offset, ObjectKinds::ALL).count();
    println!("  changed since    {:8.1} ms: {changed_count} found", elapsed_ms(start));
    let start = Instant::now();
    let changed_count = image.changed_since(image.end_offset() - 101, ObjectKinds::ALL).count();
    println!("  the last of them {:8.3} ms: {changed_count} found", elapsed_ms(start));
    drop(old_image);
}

/// Changes partitions all over the place, with a clone kept from every hundredth change on.
fn measure_scattered_changes(image: &mut Image, shape: &Shape) {
    const CHANGES: usize = 100_000;
    let partition_count = shape.partition_count();
    let first_offset: Offset = image.end_offset();
    let mut elapsed_time = Duration::ZERO;
    let mut old_image = image.clone();
    for (offset, change_index) in (first_offset..).zip(0..CHANGES) {
        let position = change_index * 7_368_787 % partition_count;
        let (topic, index) = (position / shape.partition_count, position % shape.partition_count);
        let leader = replica_brokers(topic, index)[1];
        let isr = replica_brokers(topic, index)[1..].to_vec();
        let record = partition_change_record(topic_uuid(topic), index as i32, isr, leader.0).into();
        let start = Instant::now();
        image.apply(&record, stamp_at_offset(offset)).expect("the record fits");
        if change_index % 100 == 99 {
            old_image = image.clone();
        }
        elapsed_time += start.elapsed();
    }
    drop(old_image);
    println!("  scattered change {:8.0} ns", elapsed_time.as_nanos() as f64 / CHANGES as f64);
}

fn elapsed_ms(start: Instant) -> f64 {
    start.elapsed().as_secs_f64() * 1e3
}
