//! A cursor leads to the changes after it only in the log that it comes from.

use super::*;
use crate::feed::metadata_log::{EpochStart, MetadataLog};
use yakt_core::base::ids::{BrokerId, Epoch};
use yakt_core::image::SnapshotLoader;
use yakt_core::records::ProducerIdsRecord;
use yakt_core::rules::epoch_jump::raise_epochs;

/// The state of a node with this image, and with epochs that begin at these offsets.
fn published_state(image: &Image, epochs: &[(Epoch, Offset)]) -> PublishedState {
    let starts = epochs.iter().map(|&(epoch, offset)| EpochStart { epoch, offset });
    let log = MetadataLog::without_records(image.end_offset(), starts);
    PublishedState { image: image.clone(), log, ..PublishedState::default() }
}

/// The bare offset and the cursor of a response of this state that ends at this offset.
fn cursors_at(state: &PublishedState, offset: Offset) -> [ClientCursor; 2] {
    let (writer, position) = (CursorWriter::new(state), DeltaPosition::at_offset(offset));
    let texts = [offset.to_string(), writer.text(position, state.log.end())];
    let cursors = texts.map(|text| ClientCursor::parse(&text).expect("it was given"));
    assert_eq!(cursors.map(|cursor| cursor.position), [position; 2]);
    cursors
}

#[test]
fn cursors_of_a_lost_log_are_recognized() {
    let shared_part = || TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
    let fork = shared_part().image.end_offset();
    let before_loss = published_state(&shared_part().image, &[(1, 0)]);
    let lost_log = published_state(&shared_part().with_topic("lost", &[&[1]]).image, &[(1, 0)]);
    let mut fixture = shared_part();
    let records: Vec<_> = raise_epochs(&fixture.image).collect();
    fixture.write_records(records);
    let mut fixture = fixture.with_topic("new", &[&[1], &[1]]);
    let epochs = [(1, 0), (1_001, fork)];
    let recovered = published_state(&fixture.image, &epochs);
    let judge = |cursors: [ClientCursor; 2], state| cursors.map(|cursor| cursor.is_from_log(state));

    let lost_cursors = cursors_at(&lost_log, lost_log.log.end());
    assert_eq!(judge(lost_cursors, &lost_log), [true, true]);
    assert_eq!(judge(lost_cursors, &recovered), [false, false]);
    // A page that ends before the lost part was made from a state in it.
    assert_eq!(judge(cursors_at(&lost_log, fork), &recovered), [false, false]);
    let older_cursors = cursors_at(&before_loss, fork);
    assert_eq!(judge(older_cursors, &recovered), [false, true]);
    let new_cursors = cursors_at(&recovered, lost_log.log.end());
    assert_eq!(judge(new_cursors, &recovered), [false, true]);
    assert!(!new_cursors[1].is_from_log(&lost_log));
    assert!(ClientCursor::from_number(0).is_from_log(&recovered));

    // A program can return at any time.
    fixture.advance_clocks(24 * 3_600_000);
    let later = published_state(&fixture.with_topic("later", &[&[1]]).image, &epochs);
    assert_eq!(judge(new_cursors, &later), [false, true]);
    assert_eq!(judge(lost_cursors, &later), [false, false]);
}

#[test]
fn malformed_cursors_are_rejected_and_offsets_beyond_the_end_fit_no_log() {
    for text in
        ["", "x", "1-2-3", "1-0-3-4-5-6", "9-0-3-4", "1-9-3-4", "1-0-3-9999999999", "1--3-4"]
    {
        assert_eq!(ClientCursor::parse(text), None, "{text}");
    }
    let state = published_state(&TestCluster::new().with_brokers(1).image, &[(1, 0)]);
    assert!(!ClientCursor::from_number(i64::MAX).is_from_log(&state));
    assert_eq!(ClientCursor::from_number(-1), ClientCursor::from_number(0));
}

fn create_and_delete(mut fixture: TestCluster, topic_count: usize) -> TestCluster {
    for _ in 0..topic_count {
        fixture = fixture.with_topic("goes", &vec![&[1][..]; 4_500]).clear_records();
        fixture.write_records([RemoveTopicRecord { topic_id: topic_id("goes") }]);
    }
    fixture
}

#[test]
fn limit_bounds_the_pages_that_are_older_than_all_tombstones() {
    let fixture = TestCluster::new().with_brokers(1).with_topic("stays", &vec![&[1][..]; 250]);
    let fixture = create_and_delete(fixture, 5);
    let writer = CursorWriter::new(&published_state(&fixture.image, &[(1, 0)]));
    let page_after = |image: &Image, text: &str| {
        let cursor = DeltaCursor::Page(ClientCursor::parse(text).unwrap().position);
        find_page(image, cursor, ObjectKinds::PARTITION, 100).expect("a page")
    };
    let cursor_of = |page: &DeltaPage| writer.text(page.end_position(), fixture.image.end_offset());
    let first_page = page_after(&fixture.image, "0");
    let first_cursor = cursor_of(&first_page);
    let second_page = page_after(&fixture.image, &first_cursor);
    let third_page = page_after(&fixture.image, &cursor_of(&second_page));
    let summary = |page: &DeltaPage| {
        let changes = page.changes(&fixture.image).flatten();
        let existing = changes.filter(|change| matches!(change.what, ChangedObject::Partition(_)));
        (page.start.is_full_state, existing.count())
    };
    assert_eq!(
        [&first_page, &second_page, &third_page].map(summary),
        [(true, 100), (false, 100), (false, 50)]
    );
    assert_eq!(third_page.end_position(), DeltaPosition::at_offset(third_page.end_stamp.offset));

    // The deletions since the first page are not all known any more.
    assert!(page_after(&create_and_delete(fixture, 5).image, &first_cursor).start.is_full_state);
}

/// Whether the response of `broker_mgmt` is full, and its keys of producer ids with `-` for a deletion.
async fn producer_keys(image: &Image, offset: Offset) -> (bool, Vec<String>) {
    let (scheduler, cursor) = (PollScheduler::default(), DeltaCursor::Offset(offset));
    let kinds = ObjectKinds::PRODUCER_IDS;
    let response = changed_records_by_key(
        &scheduler,
        image.clone(),
        ReaderRights::default(),
        0,
        cursor,
        kinds,
        |_| true,
    );
    let response = response.await.expect("a response");
    let is_full = response.headers()["YAKt-Full"] == "true";
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    let records: serde_json::Map<_, _> = serde_json::from_slice(&body).expect("JSON");
    let key = |(key, record): (&String, &serde_json::Value)| {
        key.replace("ProducerIdsRecord:", if record["deleted"] == true { "-" } else { "" })
    };
    (is_full, records.iter().map(key).collect())
}

#[tokio::test]
async fn replaced_producer_blocks_are_deleted_also_after_a_restart() {
    let mut fixture = TestCluster::new().with_brokers(2);
    let allocate = |fixture: &mut TestCluster, broker| {
        let next_producer_id = fixture.image.next_producer_id().unwrap_or(0) + 1_000;
        let broker_id = BrokerId(broker);
        fixture.write_records([ProducerIdsRecord { broker_id, broker_epoch: 1, next_producer_id }]);
        fixture.image.end_offset()
    };
    let offsets = [1, 2, 2, 1].map(|broker| allocate(&mut fixture, broker));
    let image = fixture.image.clone();
    let extra_state = Some(image.side_bytes().into());
    let mut loader =
        SnapshotLoader::new(image.end_offset(), image.last_epoch(), extra_state).expect("it reads");
    image
        .snapshot_records()
        .for_each(|record| loader.load_record(&record).expect("the record fits"));
    for image in [loader.finish().expect("nothing is left over"), image] {
        assert_eq!(producer_keys(&image, 0).await.1, ["2000", "3000"]);
        assert_eq!(producer_keys(&image, offsets[1]).await.1, ["-0", "-1000", "2000", "3000"]);
        assert_eq!(producer_keys(&image, offsets[2]).await.1, ["-0", "3000"]);
    }

    let later_offsets: Vec<_> = (0..2_000).map(|_| allocate(&mut fixture, 1)).collect();
    assert!(producer_keys(&fixture.image, offsets[2]).await.0);
    assert!(!producer_keys(&fixture.image, later_offsets[0]).await.0);
}
