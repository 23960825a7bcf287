//! Tests that a stream gets from a shared part what `/v1/audit` would return, and looks at little else.

use std::sync::Arc;

use super::*;
use crate::feed::PublishedState;
use crate::feed::metadata_log::MetadataLog;
use crate::feed::metadata_log::tests::Store;
use crate::http::history::watch_stream::SharedLogReader;
use crate::http::v1::deltas::cursor::CursorWriter;
use yakt_core::base::ids::BrokerId;
use yakt_core::records::{FenceBrokerRecord, PartitionChangeRecord, Record};
use yakt_core::rules::test_cluster::{TestCluster, topic_id};

const TOPICS: usize = 120;

/// A log with two batches, in each of which a broker is fenced and all topics get another leader.
fn log_of_fencings() -> Arc<CommittedLog> {
    let names: Vec<_> = (0..TOPICS).rev().map(|number| format!("t{number}")).collect();
    let cluster = TestCluster::new().with_brokers(2);
    let cluster = names.iter().fold(cluster, |cluster, name| cluster.with_topic(name, &[&[1, 2]]));
    let election = |name: &String| {
        PartitionChangeRecord {
            topic_id: topic_id(name),
            partition_id: 0,
            leader: 2,
            ..Default::default()
        }
        .into()
    };
    let fencing = FenceBrokerRecord { id: BrokerId(1), epoch: 1 }.into();
    let records: Vec<Record> = names.iter().map(election).chain([fencing]).collect();
    let count = records.len() as Offset;
    let batches = [0, count].map(|offset| Batch::build(offset, 1, 0, 30, &records).unwrap());
    let log = MetadataLog::new(2 * count, [], Arc::new(Store(batches.into())));
    let state = PublishedState { image: cluster.image, log, ..PublishedState::default() };
    Arc::new(CommittedLog::from_state(&state).unwrap())
}

fn filter(query: &str) -> ChangeFilter {
    ChangeFilter::from_query(query).unwrap()
}

#[test]
fn filter_selects_the_entries_of_the_audit_trail_among_few_candidates() {
    let log = log_of_fencings();
    let part = DescribedPart::read(&log, 0).unwrap();
    let batches = log.read_batches(0, part.end_offset).unwrap();
    let all = TOPICS + 1;
    for (query, candidate_count, change_count) in [
        ("", all, all),
        ("topic=t7", 11, 1),
        ("topic=t11*", 11, 11),
        ("topic=t*&key=t119-0", 1, 1),
        ("key=1", 1, 1),
        ("topic=", all, 1),
        ("topic=*T11*", all, 11),
        ("topic=t*7", 0, 0),
        ("topic=u", 0, 0),
        ("action=broker", all, 1),
        ("q=T119", all, all),
        ("q=nothing", all, 0),
        ("by=people", all, 0),
    ] {
        let filter = filter(query);
        let entries = part.entries(&filter, false);
        let expected =
            batches.iter().flat_map(|batch| log.matching_entries(batch, &filter).unwrap());
        assert_eq!(
            serde_json::json!(entries),
            serde_json::json!(Vec::from_iter(expected)),
            "{query}"
        );
        assert_eq!(entries.first().map_or(0, |entry| entry.changes.len()), change_count, "{query}");
        assert_eq!(part.batches[0].1[0].candidates(&filter).len(), candidate_count, "{query}");
    }
}

#[test]
fn long_text_is_shared_after_any_number_of_short_ones() {
    let part = DescribedPart::read(&log_of_fencings(), 0).unwrap();
    let ids = EventIds(CursorWriter::new(&PublishedState::default()));
    let text = |query: &str| part.text(&filter(query), false, &ids);
    let ask_for_each_topic =
        || (0..TOPICS).for_each(|number| drop(text(&format!("topic=t{number}"))));
    ask_for_each_topic();
    let first_text = text("");
    ask_for_each_topic();
    assert_eq!(text("").as_ptr(), first_text.as_ptr());
    assert_eq!(lock(&part.texts).len(), TEXTS_MAX);
}

#[tokio::test]
async fn streams_at_two_positions_do_not_displace_each_other() {
    let (log, reader) = (log_of_fencings(), SharedLogReader::default());
    let read = async |offset| reader.part_at(offset, &log).await.unwrap();
    let second_batch = TOPICS as Offset + 1;
    let (first, same, second) = tokio::join!(read(0), read(0), read(second_batch));
    assert!(Arc::ptr_eq(&first, &same) && Arc::ptr_eq(&first, &read(0).await));
    assert!(Arc::ptr_eq(&second, &read(second_batch).await));
}
