//! Many readers that never finish sending: each test keeps what it has read.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use futures::future::join_all;

use super::large_responses::{LARGE_BUFFERS_MAX, PAUSE, REUSE_TIME_MAX, TRANSFER_TIME_MAX};
use super::*;
use crate::feed::metadata_log::tests::{Store, test_batch};
use crate::feed::snapshot_file::SnapshotId;
use yakt_core::base::ids::NO_BROKER;

const MIB: usize = 1024 * 1024;

/// A snapshot file of so many MiB, and its bytes.
fn snapshot_of(mib: usize) -> (Arc<Snapshot>, Vec<u8>) {
    let content = (0..=250).collect::<Vec<u8>>().repeat(mib * MIB / 251);
    let directory = tempfile::tempdir().unwrap();
    let id = SnapshotId { epoch: 1, end_offset: 1 };
    std::fs::write(directory.path().join(id.file_name()), &content).unwrap();
    (Arc::new(Snapshot::open(directory.path(), id).unwrap()), content)
}

/// Puts the same batches in a log on the disk and in a log in memory.
fn logs_of(count: usize, records: usize) -> (Vec<Batch>, MetadataLog, MetadataLog) {
    let batches: Vec<_> =
        (0..count).map(|number| test_batch((number * records) as i64, 1, records)).collect();
    let stored_log =
        MetadataLog::new((count * records) as i64, [], Arc::new(Store(batches.clone())));
    let mut log_in_memory = MetadataLog::default();
    batches.iter().for_each(|batch| log_in_memory.push(batch.clone()));
    (batches, stored_log, log_in_memory)
}

#[tokio::test]
async fn readers_of_one_chunk_share_its_buffer() {
    let (snapshot, content) = snapshot_of(2);
    let reader = FetchReader::default();
    let read = || reader.read_chunk(NO_BROKER, Arc::clone(&snapshot), 0, MIB).map(Result::unwrap);
    let chunks = join_all((0..1_000).map(|_| read())).await;
    assert!(chunks.iter().all(|chunk| *chunk == content[..MIB]));
    let buffers: BTreeSet<_> = chunks.iter().map(|chunk| chunk.as_ptr()).collect();
    assert_eq!(buffers.len(), 1);
    drop(chunks);
    assert_eq!(reader.buffer_bytes.available_permits(), BUFFER_BYTES_MAX);
}

#[tokio::test]
async fn stalled_readers_take_bounded_memory_and_stop_no_download() {
    let (snapshot, content) = snapshot_of(BUFFER_BYTES_MAX / MIB + 2);
    let reader = FetchReader::default();
    let read = |position: usize| {
        reader
            .read_chunk(NO_BROKER, Arc::clone(&snapshot), position as u64, MIB)
            .map(Result::unwrap)
    };
    let mut stalled_chunks = Vec::new();
    for position in (0..content.len()).step_by(MIB) {
        stalled_chunks.push(read(position + 7).await);
    }
    let sizes: Vec<_> = stalled_chunks.iter().map(|chunk| chunk.len() + 7).collect();
    assert_eq!(sizes, [vec![MIB; BUFFER_BYTES_MAX / MIB], vec![SMALL_READ_BYTES; 2]].concat());

    let mut download = Vec::new();
    while download.len() < content.len() {
        download.extend_from_slice(&read(download.len()).await);
    }
    assert!(download == content);
}

#[tokio::test]
async fn batches_are_shared_and_fewer_without_memory() {
    let (batches, stored_log, log_in_memory) = logs_of(40, 100);
    for log in [stored_log, log_in_memory] {
        let reader = FetchReader::default();
        let first = reader.read_batches(NO_BROKER, &log, 0, MIB).await.unwrap();
        assert_eq!((&first.bytes, first.next_offset), (&metadata_log::join(&batches), Some(4_000)));
        let _rest = reader.try_reserve(BUFFER_BYTES_MAX - first.bytes.len()).unwrap();
        let second = reader.read_batches(NO_BROKER, &log, 0, MIB).await.unwrap();
        assert_eq!(second.bytes.as_ptr(), first.bytes.as_ptr());

        let other = reader.read_batches(NO_BROKER, &log, 100, MIB).await.unwrap();
        let count = SMALL_READ_BYTES / batches[0].len();
        assert_eq!(other.bytes, metadata_log::join(&batches[1..=count]));
        assert_eq!(other.next_offset, Some(batches[count].next_offset()));
    }
}

#[tokio::test]
async fn shared_batches_never_pass_the_high_watermark() {
    let (batches, stored_log, _) = logs_of(40, 100);
    let earlier_log = MetadataLog::new(3_000, [], Arc::new(Store(batches)));
    let reader = FetchReader::default();
    let _later_batches = reader.read_batches(NO_BROKER, &stored_log, 0, MIB).await.unwrap();
    assert_eq!(
        reader.read_batches(NO_BROKER, &earlier_log, 0, MIB).await.unwrap().next_offset,
        Some(3_000)
    );
}

#[tokio::test]
async fn only_a_large_batch_from_the_disk_waits_for_memory() {
    let (batches, stored_log, log_in_memory) = logs_of(2, 5_000);
    let reader = FetchReader::default();
    let mut all_memory = reader.try_reserve(BUFFER_BYTES_MAX).unwrap();
    let from_memory = reader.read_batches(NO_BROKER, &log_in_memory, 0, MIB).await.unwrap();
    assert_eq!(from_memory.bytes.as_ptr(), batches[0].0.as_ptr());

    let without_memory = reader.read_within(&stored_log, 0, MIB, None).unwrap();
    assert_eq!(without_memory.err(), Some((0, batches[0].len())));
    let mut from_disk = pin!(join_all((0..10).map(|offset| reader.read_batches(
        NO_BROKER,
        &stored_log,
        offset,
        MIB
    ))));
    let waited = tokio::time::timeout(std::time::Duration::from_millis(50), &mut from_disk).await;
    assert!(waited.is_err());
    drop(all_memory.split(batches[0].len()));
    // The memory for one of them is enough for all.
    let from_disk = from_disk.await;
    assert!(from_disk.iter().all(|read| read.as_ref().unwrap().bytes == batches[0].0));
    assert_eq!(reader.buffer_bytes.available_permits(), 0);
}

#[tokio::test]
async fn disk_reads_count_until_they_end() {
    let reader = FetchReader::default();
    let started_count = Arc::new(AtomicUsize::new(0));
    let disk = Arc::new(tokio::sync::RwLock::new(()));
    let hung_disk = disk.write().await;
    for _ in 0..100 {
        let (started_count, disk) = (Arc::clone(&started_count), Arc::clone(&disk));
        let read = reader.read_disk(move |_| {
            started_count.fetch_add(1, Ordering::Relaxed);
            drop(disk.blocking_read());
            Ok(())
        });
        // The connection closes while the request waits.
        assert!(read.now_or_never().is_none());
    }
    drop(hung_disk);
    let _all_reads = reader.disk_reads.acquire_many(DISK_READS_MAX as u32).await.unwrap();
    assert_eq!(started_count.load(Ordering::Relaxed), DISK_READS_MAX);
}

#[tokio::test(start_paused = true)]
async fn few_readers_get_large_chunks_and_an_abandoned_download_keeps_no_memory() {
    let (snapshot, content) = snapshot_of(20);
    let reader = FetchReader::default();
    let read = |position: usize| {
        reader
            .read_chunk(NO_BROKER, Arc::clone(&snapshot), position as u64, usize::MAX)
            .map(Result::unwrap)
    };
    for (index, expected) in content[7..].chunks(8 * MIB).enumerate() {
        assert!(read(7 + index * 8 * MIB).await == expected);
    }
    let chunks = join_all((0..1_000).map(|_| read(0))).await;
    let buffers: BTreeSet<_> = chunks.iter().map(|it| (it.len() / MIB, it.as_ptr())).collect();
    assert_eq!(Vec::from_iter(buffers.iter().map(|it| it.0)), [1, 8, 8]);
    drop(chunks);
    read(0).await;
    assert_eq!(reader.large_responses.permits.available_permits(), LARGE_BUFFERS_MAX - 1);
    tokio::time::sleep(2 * TRANSFER_TIME_MAX).await;
    assert_eq!(reader.large_responses.permits.available_permits(), LARGE_BUFFERS_MAX);
}

#[tokio::test(start_paused = true)]
async fn downloads_use_two_buffers_again_and_free_them_afterwards() {
    let (snapshot, content) = snapshot_of(36);
    let reader = FetchReader::default();
    let mut addresses = BTreeSet::new();
    for (index, expected) in content[7..].chunks(8 * MIB).enumerate() {
        let position = (7 + index * 8 * MIB) as u64;
        let chunk = reader
            .read_chunk(NO_BROKER, Arc::clone(&snapshot), position, usize::MAX)
            .await
            .unwrap();
        assert!(chunk == expected);
        addresses.insert(chunk.as_ptr());
    }
    assert!(addresses.len() <= LARGE_BUFFERS_MAX, "{addresses:?}");
    let spare_count = || reader.large_responses.spare_buffers().map(|it| lock(&it).len());
    assert_eq!(spare_count(), Some(addresses.len()));
    tokio::time::sleep(2 * REUSE_TIME_MAX).await;
    assert_eq!(spare_count(), None);
}

#[tokio::test(start_paused = true)]
async fn slow_transfer_ends_large_chunks_while_downloads_go_on() {
    let (snapshot, _) = snapshot_of(3);
    let reader = FetchReader::default();
    let read =
        || reader.read_chunk(NO_BROKER, Arc::clone(&snapshot), 0, 2 * MIB).map(Result::unwrap);
    let slow_chunk = read().await;
    tokio::time::sleep(2 * TRANSFER_TIME_MAX).await;
    drop(slow_chunk);
    for (idle_time, mib) in [(PAUSE * 2 / 3, 1), (PAUSE * 2 / 3, 1), (PAUSE * 2, 2)] {
        tokio::time::sleep(idle_time).await;
        assert_eq!(read().await.len(), mib * MIB);
    }
}

#[tokio::test(start_paused = true)]
async fn batches_that_were_read_ahead_never_pass_the_high_watermark() {
    let count = 2 * MIB / test_batch(0, 1, 5_000).len();
    let (batches, stored_log, log_in_memory) = logs_of(count + 2, 5_000);
    let earlier_log =
        MetadataLog::new(batches[count].next_offset(), [], Arc::new(Store(batches.clone())));
    for (log, next_log, end) in
        [(&stored_log, &stored_log, count + 2), (&log_in_memory, &earlier_log, count + 1)]
    {
        let reader = FetchReader::default();
        let first = reader.read_batches(NO_BROKER, log, 0, 2 * MIB).await.unwrap();
        assert!(first.bytes == metadata_log::join(&batches[..count]));
        let rest = reader
            .read_batches(NO_BROKER, next_log, first.next_offset.unwrap(), 2 * MIB)
            .await
            .unwrap();
        assert!(rest.bytes == metadata_log::join(&batches[count..end]));
    }
}
