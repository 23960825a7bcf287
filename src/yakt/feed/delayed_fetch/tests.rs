//! Long polling with a real watch channel.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use kafka_protocol::messages::{BrokerId, TopicName};

use super::*;
use crate::feed::copied_log_end;
use crate::feed::metadata_log::tests::test_batch;
use crate::feed::snapshot_file::{FileChecksum, Snapshot};
use crate::feed::testing::{CLUSTER, OTHER_ID, follower_state, leader_state, state_with_snapshots};
use yakt_core::base::ids::{METADATA_TOPIC, METADATA_TOPIC_ID};
use yakt_core::base::time_and_random::ManualClock;
use yakt_core::records::batch::{Batch, CutTail};

const MIB: usize = 1024 * 1024;

struct Node {
    published_state: watch::Sender<Arc<PublishedState>>,
    clock: Arc<ManualClock>,
    fetch_server: FetchServer,
}

fn test_node(initial_state: PublishedState) -> Node {
    let (published_state, receiver) = watch::channel(Arc::new(initial_state));
    let clock = Arc::new(ManualClock::at(1_000));
    let fetch_server = FetchServer::new(receiver, clock.clone(), CLUSTER, 2_000);
    Node { published_state, clock, fetch_server }
}

impl Node {
    fn publish(&self, edit: impl FnOnce(&mut PublishedState)) {
        self.published_state.send_modify(|published_state| edit(Arc::make_mut(published_state)));
    }
}

fn fetch_request(epoch: i32, offset: i64, max_wait_ms: i32) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(offset)
        .with_last_fetched_epoch(5);
    let topic =
        FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
    let mut request = FetchRequest::default()
        .with_max_wait_ms(max_wait_ms)
        .with_max_bytes(1_048_576)
        .with_topics(vec![topic]);
    request.replica_state.replica_id = BrokerId(1);
    request
}

/// A request for the snapshot that ends at offset 4.
fn snapshot_request(position: usize) -> FetchSnapshotRequest {
    let id = SnapshotId::default().with_epoch(2).with_end_offset(4);
    let partition = PartitionSnapshot::default()
        .with_current_leader_epoch(5)
        .with_snapshot_id(id)
        .with_position(position as i64);
    let name = TopicName(METADATA_TOPIC.into());
    let topic = TopicSnapshot::default().with_name(name).with_partitions(vec![partition]);
    FetchSnapshotRequest::default().with_topics(vec![topic])
}

/// Error, high watermark and base offsets of the batches in a response.
fn summarize_response(response: Option<FetchResponse>) -> (i16, i64, Vec<i64>) {
    let response = response.expect("an answer");
    let partition = &response.responses[0].partitions[0];
    let records = partition.records.clone().unwrap();
    let batches = Batch::split(records, CutTail::Refuse).unwrap();
    let offsets = batches.iter().map(Batch::base_offset).collect();
    (partition.error_code, partition.high_watermark, offsets)
}

async fn send_fetch(
    server: &FetchServer,
    request: &FetchRequest,
    version: i16,
) -> Option<FetchResponse> {
    Some(server.handle_fetch(request, version, "CONTROLLER").await?.0)
}

async fn send_fetch_snapshot(
    server: &FetchServer,
    request: &FetchSnapshotRequest,
    version: i16,
) -> Option<FetchSnapshotResponse> {
    Some(server.handle_fetch_snapshot(request, version, "CONTROLLER").await?.0)
}

#[tokio::test]
async fn delayed_fetch_gets_next_committed_batch() {
    let node = test_node(leader_state());
    let request = fetch_request(5, 24, 60_000);
    let fetch = send_fetch(&node.fetch_server, &request, 18);
    let commit = async {
        tokio::task::yield_now().await;
        node.publish(|published_state| published_state.log.push(test_batch(24, 5, 3)));
    };
    let (response, ()) = tokio::join!(fetch, commit);
    assert_eq!(summarize_response(response), (0, 27, vec![24]));
    let rows = node.fetch_server.observers().rows(5, node.clock.ticks());
    assert_eq!((rows[0].id, rows[0].end_offset, rows[0].last_fetch_ms), (BrokerId(1), 24, 1_000));
}

#[tokio::test]
async fn delayed_fetch_returns_empty_on_timeout() {
    let node = test_node(leader_state());
    let request = fetch_request(5, 24, 1);
    let fetch = send_fetch(&node.fetch_server, &request, 18);
    let advance_clock = async {
        tokio::task::yield_now().await;
        node.clock.advance_ms(1);
    };
    let (response, ()) = tokio::join!(fetch, advance_clock);
    assert_eq!(summarize_response(response), (0, 24, vec![]));
}

#[tokio::test]
async fn immediate_empty_fetch_updates_caught_up_time() {
    let node = test_node(leader_state());
    let mut stale_request = fetch_request(5, 24, 500);
    stale_request.topics[0].partitions[0].high_watermark = 22;
    for (at_ms, request) in [(1_000, fetch_request(5, 24, 0)), (1_001, stale_request)] {
        assert_eq!(
            summarize_response(send_fetch(&node.fetch_server, &request, 18).await),
            (0, 24, vec![])
        );
        let caught_up_times: Vec<_> =
            node.fetch_server.observer_rows(5).iter().map(|row| row.last_caught_up_ms).collect();
        assert_eq!(caught_up_times, [at_ms]);
        node.clock.advance_ms(1);
    }
}

#[tokio::test]
async fn delayed_fetch_resumes_after_leader_barrier() {
    let mut state_before = leader_state();
    state_before.quorum.active = false;
    let node = test_node(state_before);
    let request = fetch_request(5, 22, 60_000);
    let fetch = send_fetch(&node.fetch_server, &request, 18);
    let pass_barrier = async {
        tokio::task::yield_now().await;
        node.publish(|published_state| published_state.quorum.active = true);
    };
    let (response, ()) = tokio::join!(fetch, pass_barrier);
    assert_eq!(summarize_response(response), (0, 24, vec![22]));
}

#[tokio::test]
async fn delayed_error_completes_on_leader_election() {
    let node = test_node(follower_state(None));
    let request = fetch_request(5, 24, 60_000);
    let fetch = send_fetch(&node.fetch_server, &request, 18);
    let elect = async {
        tokio::task::yield_now().await;
        node.publish(|published_state| {
            published_state.quorum.epoch = 6;
            published_state.quorum.leader = Some(BrokerId(OTHER_ID));
            published_state.log.push(test_batch(24, 6, 1));
        });
    };
    let (response, ()) = tokio::join!(fetch, elect);
    assert_eq!(summarize_response(response), (74, -1, vec![]));
}

#[tokio::test]
async fn delayed_fetch_closes_on_quorum_loss_or_shutdown() {
    let isolated_node = test_node(leader_state());
    let request = fetch_request(5, 24, 60_000);
    let fetch = send_fetch(&isolated_node.fetch_server, &request, 18);
    let lose_contact = async {
        tokio::task::yield_now().await;
        isolated_node.clock.advance_ms(3_001);
        isolated_node.publish(|_| {});
    };
    assert_eq!(tokio::join!(fetch, lose_contact).0, None);

    let Node { published_state, fetch_server, clock: _clock } = test_node(leader_state());
    let fetch = send_fetch(&fetch_server, &request, 18);
    let stop = async {
        tokio::task::yield_now().await;
        drop(published_state);
    };
    assert_eq!(tokio::join!(fetch, stop).0, None);
}

#[tokio::test]
async fn diverged_broker_is_tracked_until_logs_match() {
    let node = test_node(leader_state());
    let mut request = fetch_request(5, 30, 0);
    request.topics[0].partitions[0].high_watermark = 30;
    let response = send_fetch(&node.fetch_server, &request, 18).await;
    assert_eq!(summarize_response(response), (0, -1, vec![]));
    let diverged_brokers = node.fetch_server.observers().diverged_brokers();
    let [diverged_broker] = diverged_brokers.all()[..] else { panic!("one broker knows more") };
    assert_eq!((diverged_broker.end_offset, diverged_broker.divergence_offset), (30, 24));
    // The replica may be silent for any time.
    node.clock.advance_ms(1_000_000);
    assert_eq!(diverged_brokers.all(), [diverged_broker]);
    request.topics[0].partitions[0].fetch_offset = 22;
    node.publish(|published_state| {
        published_state.contact.note_acknowledgement(node.clock.ticks())
    });
    send_fetch(&node.fetch_server, &request, 17).await.unwrap();
    assert!(diverged_brokers.all().is_empty());
}

#[tokio::test]
async fn broker_truncates_what_it_has_after_a_followed_copy() {
    let directory = tempfile::tempdir().unwrap();
    let (copy_end, other_end) =
        (EpochEnd { epoch: 2, offset: 10 }, EpochEnd { epoch: 2, offset: 11 });
    // The stored end, the version, the broker's last epoch and high watermark, and whether it truncates.
    for (stored_end, version, last_epoch, high_watermark, truncates) in [
        (None, 17, 2, -1, false),
        (Some(copy_end), 17, 2, -1, true),
        (Some(copy_end), 18, 2, -1, true),
        (Some(copy_end), 18, 2, 12, false),
        // The old controllers have run again.
        (Some(copy_end), 17, 3, -1, false),
        // This log is not the copy.
        (Some(other_end), 17, 2, -1, false),
    ] {
        stored_end.inspect(|end| copied_log_end::write(directory.path(), *end).unwrap());
        let node = test_node(state_with_snapshots(leader_state(), &[(2, 10)]));
        let server = node.fetch_server.with_copied_log_end(copied_log_end::read(directory.path()));
        let mut request = fetch_request(5, 12, 0);
        let partition = &mut request.topics[0].partitions[0];
        (partition.last_fetched_epoch, partition.high_watermark) = (last_epoch, high_watermark);
        let response = send_fetch(&server, &request, version).await.unwrap();
        let truncation_offset = response.responses[0].partitions[0].diverging_epoch.end_offset;
        let blocked_count = server.observers().diverged_brokers().all().len();
        let expected = if truncates { (10, 0) } else { (-1, 1) };
        let case = (stored_end, version, last_epoch, high_watermark);
        assert_eq!((truncation_offset, blocked_count), expected, "{case:?}");
    }
}

#[tokio::test]
async fn snapshot_is_fetched_in_chunks() {
    let node = test_node(state_with_snapshots(leader_state(), &[(2, 4)]));
    let mut file = Vec::new();
    while file.len() < 10 {
        let request = snapshot_request(file.len()).with_max_bytes(4);
        let response = send_fetch_snapshot(&node.fetch_server, &request, 1).await.unwrap();
        let partition = &response.topics[0].partitions[0];
        assert_eq!((partition.error_code, partition.size), (0, 10));
        assert!(partition.unaligned_records.len() <= 4);
        file.extend_from_slice(&partition.unaligned_records);
    }
    assert_eq!(file, b"0123456789");
    assert!(node.published_state.borrow().snapshots[0].is_being_downloaded(node.clock.ticks()));
}

#[tokio::test(start_paused = true)]
async fn broker_that_repeats_a_position_gets_small_chunks_for_that_download() {
    let directory = tempfile::tempdir().unwrap();
    let id = crate::feed::snapshot_file::SnapshotId { epoch: 2, end_offset: 4 };
    std::fs::write(directory.path().join(id.file_name()), vec![7; 4 * MIB]).unwrap();
    let snapshots = Arc::new(vec![Arc::new(Snapshot::open(directory.path(), id).unwrap())]);
    let node = test_node(PublishedState { snapshots, ..leader_state() });
    // The pause before the request in seconds, the broker, and the position and the size of the response in MiB.
    for (pause, broker, position, expected) in [
        (0, 1, 0, 2),
        (2, 1, 0, 1),
        (40, 1, 1, 1),
        (40, 1, 2, 1),
        // A broker can also begin again when a later response is lost.
        (2, 2, 0, 2),
        (2, 2, 2, 2),
        (2, 2, 0, 1),
        // All consumers have the same id.
        (2, -1, 0, 2),
        (2, -1, 0, 2),
        // This is another download.
        (60, 1, 0, 2),
    ] {
        tokio::time::sleep(Duration::from_secs(pause)).await;
        let request = snapshot_request(position * MIB)
            .with_replica_id(BrokerId(broker))
            .with_max_bytes(2 * MIB as i32);
        let response = send_fetch_snapshot(&node.fetch_server, &request, 1).await.unwrap();
        let chunk = &response.topics[0].partitions[0].unaligned_records;
        assert_eq!(chunk.len(), expected * MIB, "broker {broker} at {position} MiB");
    }
}

#[tokio::test(start_paused = true)]
async fn broker_that_repeats_an_offset_gets_small_responses_unless_it_was_idle() {
    let node = test_node(leader_state());
    let batch_count = async |offset| {
        let request = fetch_request(5, offset, 0).with_max_bytes(8 * MIB as i32);
        summarize_response(send_fetch(&node.fetch_server, &request, 17).await).2.len()
    };
    // Two of these batches exceed 1 MiB.
    let records = 50_000;
    assert_eq!([batch_count(24).await, batch_count(24).await], [0, 0]);
    node.publish(|state| {
        (0..3).for_each(|_| state.log.push(test_batch(state.log.end(), 5, records)));
    });
    assert_eq!([batch_count(24).await, batch_count(24).await], [3, 1]);
    assert_eq!(batch_count(24 + records as i64).await, 1);
}

#[tokio::test]
async fn fetch_of_damaged_snapshot_waits_for_its_replacement() {
    let directory = tempfile::tempdir().unwrap();
    let id = crate::feed::snapshot_file::SnapshotId { epoch: 2, end_offset: 4 };
    let path = directory.path().join(id.file_name());
    let checksum = FileChecksum { bytes: 10, crc: crc32c::crc32c(b"0123456789") };
    let snapshots_with = |content: &[u8]| {
        std::fs::write(&path, content).unwrap();
        let snapshot = Snapshot::open(directory.path(), id).unwrap();
        Arc::new(vec![Arc::new(snapshot.with_written_checksum(checksum))])
    };
    let partition = PartitionSnapshot::default()
        .with_current_leader_epoch(5)
        .with_snapshot_id(SnapshotId::default().with_epoch(2).with_end_offset(4));
    let topic = TopicSnapshot::default()
        .with_name(TopicName(METADATA_TOPIC.into()))
        .with_partitions(vec![partition]);
    let request = FetchSnapshotRequest::default().with_max_bytes(100).with_topics(vec![topic]);
    for (is_replaced, expected) in [(true, (0, &b"0123456789"[..])), (false, (98, b""))] {
        let snapshots = snapshots_with(b"01234X6789");
        let node = test_node(PublishedState { snapshots: snapshots.clone(), ..leader_state() });
        let fetch = send_fetch_snapshot(&node.fetch_server, &request, 1);
        let replace_or_wait = async {
            while snapshots[0].damage().is_none() {
                tokio::task::yield_now().await;
            }
            if is_replaced {
                node.publish(|state| state.snapshots = snapshots_with(b"0123456789"));
            } else {
                node.clock.advance_ms(1_000);
                node.publish(|_| {});
            }
        };
        let response = tokio::join!(fetch, replace_or_wait).0.unwrap();
        let partition = &response.topics[0].partitions[0];
        assert_eq!((partition.error_code, &partition.unaligned_records[..]), expected);
    }
}
