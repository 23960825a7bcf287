mod cursors;
mod paging;

use std::sync::mpsc;
use std::thread;

use axum::response::IntoResponse;
use futures::{FutureExt, StreamExt};

use super::delta_json::change_to_json;
use super::poll_scheduler::SHORT_SEARCH_MAX;
use super::*;
use crate::http::held_responses::HeldPiece;
use crate::http::legacy::changed_records::changed_records_by_key;
use crate::http::response::end_stamp;
use crate::system::response_memory::ResponseMemory;
use yakt_core::base::ids::ConfigResource;
use yakt_core::base::ids::Stamp;
use yakt_core::image::ChangedObject;
use yakt_core::image::visit_counter::measure_visits;
use yakt_core::records::{PartitionRecord, RemoveTopicRecord};
use yakt_core::rules::test_cluster::{TestCluster, topic_id};

/// Old deletions are not known any more, so a caller has to begin with the full state.
#[test]
fn full_page_is_followed_by_incremental_pages() {
    let assignments: Vec<&[i32]> = vec![&[1]; 20_001];
    let mut fixture = TestCluster::new()
        .with_brokers(1)
        .with_topic("a", &[&[1]])
        .with_topic("gone", &assignments);
    fixture.write_records([RemoveTopicRecord { topic_id: topic_id("gone") }]);
    let image = fixture.with_topic("b", &[&[1]]).image;
    let mut cursor = DeltaCursor::Offset(0);
    let mut pages = Vec::new();
    while pages.len() < 5 {
        let page = find_page(&image, cursor, ObjectKinds::TOPIC, 1).expect("a span");
        pages.push((page.start.is_full_state, page.change_count));
        if page.end_stamp.offset == image.end_offset() {
            break;
        }
        cursor = DeltaCursor::Page(page.end_position());
    }
    assert_eq!(pages, [(true, 1), (false, 1)]);
}

#[test]
fn deletion_between_pages_keeps_paging_incremental() {
    let assignments: Vec<&[i32]> = vec![&[1]; 1_999];
    let mut fixture =
        TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]).with_topic("late", &[&[1]]);
    for index in 0..12 {
        let name = format!("gone-{index}");
        fixture = fixture.with_topic(&name, &assignments);
        fixture.write_records([RemoveTopicRecord { topic_id: topic_id(&name) }]);
    }
    let mut fixture = fixture.with_topic("b", &[&[1]]).with_topic("c", &[&[1]]);
    let page = |image: &Image, position| {
        find_page(image, DeltaCursor::Page(position), ObjectKinds::TOPIC, 1).expect("a span")
    };
    let first_page = page(&fixture.image, DeltaPosition::default());
    fixture.write_records([RemoveTopicRecord { topic_id: topic_id("late") }]);
    assert!(
        first_page.start.is_full_state && first_page.end_stamp.offset < fixture.image.end_offset()
    );
    assert!(!page(&fixture.image, first_page.end_position()).start.is_full_state);
}

/// The newest change seems to be an hour ahead of the caller's clock.
#[tokio::test]
async fn future_record_timestamp_does_not_force_full_response() {
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
    let time = fixture.image.last_time();
    fixture
        .image
        .apply(
            &RemoveTopicRecord { topic_id: topic_id("a") }.into(),
            Stamp { offset: fixture.image.end_offset(), time: time + 3_600_000 },
        )
        .expect("it is there");
    let scheduler = PollScheduler::default();
    let is_full_response = async |now| {
        let response = changed_records_by_key(
            &scheduler,
            fixture.image.clone(),
            ReaderRights::default(),
            now,
            DeltaCursor::Time(time + 60_000),
            ObjectKinds::BROKER,
            |_| true,
        );
        response.await.expect("an answer").headers()["YAKt-Full"] == "true"
    };
    assert_eq!(
        [is_full_response(time + 60_000).await, is_full_response(time + 3_600_000).await],
        [false, true]
    );
}

#[test]
fn topic_delta_is_unchanged_by_new_partitions() {
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
    let deltas = |image: &Image| {
        let page = find_page(image, DeltaCursor::Offset(0), ObjectKinds::TOPIC, 1).expect("a span");
        let changes = page.changes(image).flatten();
        changes.map(|change| serde_json::json!(change_to_json(image, &change))).collect::<Vec<_>>()
    };
    let deltas_before = deltas(&fixture.image);
    let first_partition =
        fixture.image.partition(topic_id("a"), 0).expect("it is there").to_owned();
    fixture.write_records([PartitionRecord { partition_id: 1, ..first_partition.to_record() }]);
    assert_eq!(deltas(&fixture.image), deltas_before);
}

/// A slow reader holds no list of its changes.
#[test]
fn delta_page_iterates_changes_lazily() {
    let assignments: Vec<&[i32]> = vec![&[1]; 2_000];
    let image = TestCluster::new().with_brokers(1).with_topic("a", &assignments).image;
    let page = |limit| {
        find_page(&image, DeltaCursor::Offset(0), ObjectKinds::PARTITION, limit).expect("a span")
    };
    assert_eq!(page(1).changes(&image).flatten().count(), 1);
    let whole_page = page(CHANGES_MAX);
    assert_eq!(whole_page.change_count, 2_000);
    assert!(measure_visits(|| whole_page.changes(&image).flatten().take(10).for_each(drop)) < 50);
}

#[tokio::test]
async fn stale_time_cursor_gets_full_response_only_after_relevant_change() {
    let mut fixture = TestCluster::new().with_brokers(1);
    fixture.advance_clocks(60_000);
    let time = fixture.now;
    let scheduler = PollScheduler::default();
    let is_full = async |fixture: &TestCluster| {
        let (image, cursor) = (fixture.image.clone(), DeltaCursor::Time(time));
        let response = changed_records_by_key(
            &scheduler,
            image,
            ReaderRights::default(),
            fixture.now,
            cursor,
            ObjectKinds::BROKER,
            |_| true,
        );
        response.await.expect("a response").headers()["YAKt-Full"] == "true"
    };
    fixture.advance_clocks(600_000);
    let mut fixture = fixture.with_topic("a", &[&[1]]);
    fixture.advance_clocks(1);
    let fixture = fixture.with_config(ConfigResource::topic("a"), "retention.ms", "1");
    assert!(!is_full(&fixture).await, "the response has no configurations");
    assert!(is_full(&fixture.with_partition_state("a", 0, &[1], -1, &[])).await);
}

#[tokio::test]
async fn counting_changes_does_not_block_commits() {
    let (publisher, state_receiver) = watch::channel(Arc::default());
    let compute_page = |state: Arc<PublishedState>, cursor| {
        let image = state.image.clone();
        let (publisher, (done_sender, is_done)) = (publisher.clone(), mpsc::channel());
        thread::spawn(move || {
            publisher.send_replace(Arc::default());
            done_sender.send(())
        });
        is_done.recv_timeout(Duration::from_secs(10)).expect("the next state is published");
        let page = find_page(&image, cursor, ObjectKinds::ALL, 1);
        std::future::ready(page.map(|page| (image, page)))
    };
    let (scheduler, wait) = (PollScheduler::default(), Duration::from_secs(WAIT_SECONDS_MAX));
    let result = wait_for_changes(
        &scheduler,
        &state_receiver,
        None,
        ObjectKinds::ALL,
        wait,
        DeltaCursor::Offset(0),
        compute_page,
    );
    assert!(result.await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn keyed_records_of_many_brokers_wait_for_memory_and_are_then_complete() {
    let memory = ResponseMemory::new(400_000);
    let scheduler = PollScheduler::with_memory(Arc::clone(&memory));
    let poll = async |broker_count| {
        let image = TestCluster::new().with_brokers(broker_count).with_topic("a", &[&[1]]).image;
        let (rights, cursor) = (ReaderRights::default(), DeltaCursor::Offset(0));
        let response = changed_records_by_key(
            &scheduler,
            image,
            rights,
            0,
            cursor,
            ObjectKinds::BROKER,
            |_| true,
        );
        let response = response.await.map_err(|error| error.into_response().status().as_u16())?;
        Ok(axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("a body"))
    };
    let expected = poll(100).await.expect("the memory is free");
    let unread_response = memory.try_reserve(100_000).expect("the first response has left");
    assert!(poll(3).await.is_ok(), "a small response does not wait");
    assert_eq!(poll(100).await, Err(503));
    let mut waiting_poll = Box::pin(poll(100));
    assert!((&mut waiting_poll).now_or_never().is_none());
    drop(unread_response);
    assert_eq!(waiting_poll.await, Ok(expected));
}

#[tokio::test]
async fn keyed_records_stream_in_chunks_without_duplicates() {
    let assignments: Vec<&[i32]> = vec![&[1]; 1_000];
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &assignments);
    let cursor = DeltaCursor::Offset(fixture.image.end_offset());
    fixture.write_records([RemoveTopicRecord { topic_id: topic_id("a") }]);
    let image = fixture.with_topic("a", &[&[1]]).image;
    let scheduler = PollScheduler::default();
    let response = changed_records_by_key(
        &scheduler,
        image,
        ReaderRights::default(),
        0,
        cursor,
        ObjectKinds::BROKER,
        |_| true,
    );
    let mut response = response.await.expect("an answer");
    let HeldPiece(memory) = response.extensions_mut().remove().expect("the deletions are large");
    let chunks = response.into_body().into_data_stream();
    let mut chunks: Vec<_> = chunks.map(|chunk| chunk.expect("a piece")).collect().await;
    let text = String::from_utf8(chunks.concat()).expect("text");
    let deletions = chunks.swap_remove(1);
    assert!(memory.is_shared());
    drop(deletions);
    assert!(!memory.is_shared());
    let map: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(map.as_object().map(serde_json::Map::len), Some(1 + 1_000));
    for (key, deleted) in
        [("TopicRecord:a", false), ("PartitionRecord:a-0", false), ("PartitionRecord:a-1", true)]
    {
        assert_eq!(text.matches(&format!("\"{key}\":")).count(), 1, "{key}");
        assert_eq!(map[key]["deleted"].as_bool().unwrap_or_default(), deleted, "{key}");
    }
}

/// The page of a reader that sees everything.
fn find_page(
    image: &Image,
    cursor: DeltaCursor,
    kinds: ObjectKinds,
    limit: usize,
) -> Result<DeltaPage, HttpError> {
    let start = Since::new(image, cursor)?;
    Ok(DeltaPage::new(image, ReaderRights::default(), start, kinds, None, limit))
}
