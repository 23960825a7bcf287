use std::sync::mpsc;
use std::thread;

use futures::StreamExt;

use super::*;
use crate::http::legacy::changed_records::changed_records_by_key;
use crate::records::{PartitionRecord, RemoveTopicRecord};
use crate::rules::test_cluster::{TestCluster, topic_id};

/// Old deletions are not known any more, so a caller has to begin with the full state.
#[test]
fn a_full_page_is_followed_by_incremental_pages() {
    let many: Vec<&[i32]> = vec![&[1]; 20_001];
    let mut fixture = TestCluster::new().brokers(1).topic("a", &[&[1]]).topic("gone", &many);
    fixture.write([RemoveTopicRecord { topic_id: topic_id("gone") }]);
    let image = fixture.topic("b", &[&[1]]).image;
    let mut cursor = DeltaCursor::Offset(0);
    let mut answers = Vec::new();
    while answers.len() < 5 {
        let span = DeltaPage::of(&image, cursor, ObjectKinds::TOPIC, 1).expect("a span");
        answers.push((span.since.full, span.count));
        if span.end.offset == image.end_offset() {
            break;
        }
        cursor = DeltaCursor::Offset(span.end.offset);
    }
    assert_eq!(answers, [(true, 1), (false, 1)]);
}

#[test]
fn a_deletion_between_two_pages_is_no_reason_to_begin_anew() {
    let many: Vec<&[i32]> = vec![&[1]; 1_999];
    let mut fixture = TestCluster::new().brokers(1).topic("a", &[&[1]]).topic("late", &[&[1]]);
    for n in 0..12 {
        let name = format!("gone-{n}");
        fixture = fixture.topic(&name, &many);
        fixture.write([RemoveTopicRecord { topic_id: topic_id(&name) }]);
    }
    let mut fixture = fixture.topic("b", &[&[1]]).topic("c", &[&[1]]);
    let page = |image: &Image, after| {
        DeltaPage::of(image, DeltaCursor::Offset(after), ObjectKinds::TOPIC, 1).expect("a span")
    };
    let first = page(&fixture.image, 0);
    fixture.write([RemoveTopicRecord { topic_id: topic_id("late") }]);
    assert!(first.since.full && first.end.offset < fixture.image.end_offset());
    assert!(!page(&fixture.image, first.end.offset).since.full);
}

/// The newest change seems to be an hour ahead of the caller's clock.
#[test]
fn a_time_from_the_future_is_no_reason_to_tell_everything() {
    let mut fixture = TestCluster::new().brokers(1).topic("a", &[&[1]]);
    let time = fixture.image.last_time();
    fixture
        .image
        .apply(
            &RemoveTopicRecord { topic_id: topic_id("a") }.into(),
            Stamp { offset: fixture.image.end_offset(), time: time + 3_600_000 },
        )
        .expect("it is there");
    let full = |now| {
        let asked = changed_records_by_key(
            fixture.image.clone(),
            now,
            DeltaCursor::Time(time + 60_000),
            ObjectKinds::BROKER,
            |_| true,
        );
        asked.expect("an answer").headers()["YAKt-Full"] == "true"
    };
    assert_eq!([time + 60_000, time + 3_600_000].map(full), [false, true]);
}

#[test]
fn what_is_reported_of_a_topic_stays_true_while_it_grows() {
    let mut fixture = TestCluster::new().brokers(1).topic("a", &[&[1]]);
    let told = |image: &Image| {
        let span =
            DeltaPage::of(image, DeltaCursor::Offset(0), ObjectKinds::TOPIC, 1).expect("a span");
        let told = span.into_changes(image);
        told.iter().map(|it| json(&delta(image, it))).collect::<Vec<_>>()
    };
    let before = told(&fixture.image);
    let first = fixture.image.partition(topic_id("a"), 0).expect("it is there").to_owned();
    fixture.write([PartitionRecord { partition_id: 1, ..first.to_record() }]);
    assert_eq!(told(&fixture.image), before);
}

#[test]
fn an_answer_holds_no_more_changes_than_it_tells() {
    let image = TestCluster::new().brokers(3).topic("a", &[&[1, 2], &[1]]).image;
    let span = DeltaPage::of(&image, DeltaCursor::Offset(0), ObjectKinds::ALL, 1).expect("a span");
    let told = span.into_changes(&image);
    assert_eq!((told.len(), told.capacity()), (1, 1));
}

#[tokio::test]
async fn a_commit_does_not_wait_until_changes_are_counted() {
    let (publisher, published) = watch::channel(Arc::default());
    let look = |image: Image| {
        let (publisher, (done, is_done)) = (publisher.clone(), mpsc::channel());
        thread::spawn(move || {
            publisher.send_replace(Arc::default());
            done.send(())
        });
        is_done.recv_timeout(Duration::from_secs(10)).expect("the next state is published");
        let span = DeltaPage::of(&image, DeltaCursor::Offset(0), ObjectKinds::ALL, 1)?;
        Ok((image, span))
    };
    assert!(wait_for_changes(published, look).await.is_ok());
}

#[tokio::test]
async fn records_by_key_go_out_in_pieces_and_each_key_once() {
    let many: Vec<&[i32]> = vec![&[1]; 1_000];
    let mut fixture = TestCluster::new().brokers(1).topic("a", &many);
    let cursor = DeltaCursor::Offset(fixture.image.end_offset());
    fixture.write([RemoveTopicRecord { topic_id: topic_id("a") }]);
    let image = fixture.topic("a", &[&[1]]).image;
    let response =
        changed_records_by_key(image, 0, cursor, ObjectKinds::BROKER, |_| true).expect("an answer");
    let pieces = response.into_body().into_data_stream();
    let pieces: Vec<_> = pieces.map(|piece| piece.expect("a piece")).collect().await;
    assert!(pieces.len() > 1);
    let text = String::from_utf8(pieces.concat()).expect("text");
    let map: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(map.as_object().map(serde_json::Map::len), Some(1 + 1_000));
    for (key, deleted) in
        [("TopicRecord:a", false), ("PartitionRecord:a-0", false), ("PartitionRecord:a-1", true)]
    {
        assert_eq!(text.matches(&format!("\"{key}\":")).count(), 1, "{key}");
        assert_eq!(map[key]["deleted"].as_bool().unwrap_or_default(), deleted, "{key}");
    }
}
