//! The order of the checks, and chunks of a file.

use kafka_protocol::messages::fetch_snapshot_request::{
    SnapshotId as WantedId, TopicSnapshot as WantedTopic,
};

use super::*;
use crate::feed::testing::{
    OTHER_ID, fetch_context, follower_state, leader_state, state_with_snapshots,
};
use yakt_core::base::ids::{Epoch, Offset};
use yakt_core::base::time_and_random::Ticks;

fn snapshot_request(
    epoch: Epoch,
    (id_epoch, end_offset): (Epoch, Offset),
    position: i64,
) -> FetchSnapshotRequest {
    let id = WantedId::default().with_epoch(id_epoch).with_end_offset(end_offset);
    let partition = Wanted::default()
        .with_current_leader_epoch(epoch)
        .with_snapshot_id(id)
        .with_position(position);
    let name = TopicName(METADATA_TOPIC.into());
    let topic = WantedTopic::default().with_name(name).with_partitions(vec![partition]);
    FetchSnapshotRequest::default().with_max_bytes(4).with_topics(vec![topic])
}

/// A decision in one line.
fn describe_decision(decision: &FetchSnapshotDecision) -> String {
    let (action, response) = match decision {
        FetchSnapshotDecision::Answer(response) | FetchSnapshotDecision::Refuse(response, _) => {
            ("answer".to_owned(), response)
        }
        FetchSnapshotDecision::Piece { response, position, bytes_max, .. } => {
            (format!("piece {position}+{bytes_max}"), response)
        }
        FetchSnapshotDecision::Hold(Some(response), wait_ms) => {
            (format!("hold {wait_ms}"), response)
        }
        FetchSnapshotDecision::Hold(None, wait_ms) => return format!("hold {wait_ms}, close"),
        FetchSnapshotDecision::Close => return "close".to_owned(),
    };
    let [topic] = response.topics.as_slice() else {
        return format!("{action}, top level {}", response.error_code);
    };
    let partition = &topic.partitions[0];
    let leader = &partition.current_leader;
    let id = &partition.snapshot_id;
    format!(
        "{action}, error {} {}@{} size {} position {} leader {}@{}",
        partition.error_code,
        id.end_offset,
        id.epoch,
        partition.size,
        partition.position,
        leader.leader_id.0,
        leader.leader_epoch,
    )
}

#[test]
fn checks_run_in_kafka_order() {
    let published_state = state_with_snapshots(leader_state(), &[(0, 0), (2, 4)]);
    let check = |request: &FetchSnapshotRequest, expected: &str| {
        assert_eq!(
            describe_decision(&decide_snapshot_fetch(request, &published_state, &fetch_context())),
            expected
        );
    };
    let valid_request = snapshot_request(5, (2, 4), 3);
    check(&valid_request, "piece 3+4, error 0 4@2 size 10 position 3 leader 3000@5");
    let other_cluster = valid_request.clone().with_cluster_id(Some("other".into()));
    check(&other_cluster.with_topics(vec![]), "answer, top level 104");
    check(&valid_request.clone().with_topics(vec![]), "answer, top level 42");
    let error_line =
        |error, id: &str| format!("answer, error {error} {id} size 0 position 0 leader 3000@5");
    let mut other_topic = snapshot_request(4, (2, 4), 3);
    other_topic.topics[0].name = TopicName("orders".into());
    check(&other_topic, &error_line(3, "4@2"));
    let mut other_partition = valid_request.clone();
    other_partition.topics[0].partitions[0].partition = 1;
    check(&other_partition, &error_line(3, "4@2"));
    check(&snapshot_request(4, (9, 9), 3), &error_line(74, "9@9"));
    check(&snapshot_request(5, (9, 9), 99), &error_line(98, "9@9"));
    check(&snapshot_request(5, (0, 0), 0), &error_line(98, "0@0"));
    check(&snapshot_request(5, (2, 4), -1), &error_line(99, "4@2"));
    check(&snapshot_request(5, (2, 4), 10), &error_line(99, "4@2"));
    check(
        &snapshot_request(6, (2, 4), 3),
        "hold 500, error 75 4@2 size 0 position 0 leader 3000@5",
    );
}

#[test]
fn only_active_leader_serves_chunks() {
    let with_snapshot = |published_state| state_with_snapshots(published_state, &[(2, 4)]);
    let decide_at = |published_state: &PublishedState, ms| {
        let ctx = FetchContext { now: Ticks(0).plus_ms(ms), ..fetch_context() };
        describe_decision(&decide_snapshot_fetch(
            &snapshot_request(5, (2, 4), 0),
            published_state,
            &ctx,
        ))
    };
    assert_eq!(decide_at(&with_snapshot(leader_state()), 3_001), "close");
    let mut before_barrier = with_snapshot(leader_state());
    before_barrier.quorum.active = false;
    assert_eq!(decide_at(&before_barrier, 0), "hold 500, close");
    let mut non_voter = with_snapshot(leader_state());
    non_voter.quorum.voters = Arc::default();
    assert_eq!(decide_at(&non_voter, 0), "close");
    let follower_state = with_snapshot(follower_state(Some(OTHER_ID)));
    assert_eq!(
        decide_at(&follower_state, 0),
        "hold 50, error 6 4@2 size 0 position 0 leader 3001@5"
    );
}
