//! The order of the checks, the leader barrier, long polling, and responses that must never be sent.

use kafka_protocol::messages::fetch_request::{FetchTopic, ReplicaState};

use super::*;
use crate::feed::SuccessorQuorum;
use crate::feed::metadata_log::tests::test_batch;
use crate::feed::testing::{
    CLUSTER, LOCAL_ID, OTHER_ID, fetch_context, follower_state, leader_state, state_with_snapshots,
};
use yakt_core::base::ids::Voter;
use yakt_core::records::control::ControlRecord;

/// The tested fields of a Fetch. The others are as a broker of version 18 sends them.
#[derive(Clone, Copy)]
struct FetchParams {
    epoch: Epoch,
    offset: Offset,
    last_epoch: Epoch,
    high_watermark: Offset,
    max_wait_ms: i32,
    max_bytes: i32,
}

/// A broker that has the whole log.
const AT_END: FetchParams = FetchParams {
    epoch: 5,
    offset: 24,
    last_epoch: 5,
    high_watermark: 24,
    max_wait_ms: 500,
    max_bytes: 1_048_576,
};

fn fetch_request(params: FetchParams) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(params.epoch)
        .with_fetch_offset(params.offset)
        .with_last_fetched_epoch(params.last_epoch)
        .with_high_watermark(params.high_watermark);
    let topic =
        FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(1)))
        .with_max_wait_ms(params.max_wait_ms)
        .with_max_bytes(params.max_bytes)
        .with_topics(vec![topic])
}

/// A decision in one line: the action, the wait, the error, the high watermark and the contents.
fn describe_decision(decision: &FetchDecision) -> String {
    let (action, response) = match decision {
        FetchDecision::Answer(response) | FetchDecision::Refuse(response, 0, _) => {
            ("answer".to_owned(), response)
        }
        FetchDecision::Records { response, offset, bytes_max, .. } => {
            (format!("records from {offset} up to {bytes_max} bytes"), response)
        }
        FetchDecision::Park(response, wait_ms) => (format!("park {wait_ms}"), response),
        FetchDecision::Hold(response, wait_ms) | FetchDecision::Refuse(response, wait_ms, _) => {
            (format!("hold {wait_ms}"), response)
        }
        FetchDecision::AwaitSnapshot(response, wait_ms, end) => {
            (format!("await a snapshot at {end} {wait_ms}"), response)
        }
        FetchDecision::Ahead(response, wait_ms, end) => {
            (format!("ahead of {}@{} {wait_ms}", end.offset, end.epoch), response)
        }
        FetchDecision::AwaitNewLeader(wait_ms) => return format!("close after {wait_ms}"),
        FetchDecision::Close => return "close".to_owned(),
    };
    let [topic] = response.responses.as_slice() else {
        return format!("{action}, top level {}", response.error_code);
    };
    let partition = &topic.partitions[0];
    let mut line =
        format!("{action}, error {} hw {}", partition.error_code, partition.high_watermark);
    if partition.diverging_epoch.epoch >= 0 {
        let end = &partition.diverging_epoch;
        line += &format!(" diverging {}@{}", end.end_offset, end.epoch);
    }
    if partition.snapshot_id.epoch >= 0 {
        line += &format!(
            " snapshot {}@{}",
            partition.snapshot_id.end_offset, partition.snapshot_id.epoch
        );
    }
    let leader = &partition.current_leader;
    line + &format!(" leader {}@{}", leader.leader_id.0, leader.leader_epoch)
}

#[track_caller]
fn assert_decision(published_state: &PublishedState, params: FetchParams, expected: &str) {
    assert_eq!(
        describe_decision(&decide_fetch(
            &fetch_request(params),
            published_state,
            &fetch_context(),
            None
        )),
        expected
    );
}

#[test]
fn wrong_cluster_or_topic_gets_top_level_error() {
    let top_level = |request: &FetchRequest| {
        describe_decision(&decide_fetch(request, &leader_state(), &fetch_context(), None))
    };
    let valid_request = fetch_request(AT_END);
    let cluster = |id: &str| valid_request.clone().with_cluster_id(Some(id.to_owned().into()));
    assert_eq!(top_level(&cluster("other")), "answer, top level 104");
    assert_eq!(top_level(&cluster(CLUSTER)), "park 500, error 0 hw 24 leader 3000@5");

    let topic = valid_request.topics[0].clone();
    let two_partitions = vec![topic.partitions[0].clone(); 2];
    for topics in [
        vec![],
        vec![topic.clone(), topic.clone()],
        vec![topic.clone().with_topic_id(Uuid::from_u128(2))],
        vec![topic.clone().with_partitions(vec![])],
        vec![topic.clone().with_partitions(two_partitions)],
        vec![topic.clone().with_partitions(vec![FetchPartition::default().with_partition(1)])],
    ] {
        assert_eq!(top_level(&valid_request.clone().with_topics(topics)), "answer, top level 42");
    }
    let doubly_invalid_request = cluster("other").with_topics(vec![]);
    assert_eq!(
        top_level(&doubly_invalid_request),
        "answer, top level 104",
        "the cluster id is looked at first"
    );
}

#[test]
fn invalid_fields_are_rejected_before_leader_check() {
    let leaderless_state = follower_state(None);
    let expected = "answer, error 42 hw -1 leader -1@5";
    assert_decision(&leaderless_state, FetchParams { max_wait_ms: -1, ..AT_END }, expected);
    assert_decision(&leaderless_state, FetchParams { offset: -1, ..AT_END }, expected);
    assert_decision(&leaderless_state, FetchParams { last_epoch: -1, ..AT_END }, expected);
    assert_decision(&leaderless_state, FetchParams { last_epoch: 6, ..AT_END }, expected);
}

#[test]
fn leadership_errors_are_delayed_except_fenced_epoch() {
    let [follower_state, leaderless_state] = [follower_state(Some(OTHER_ID)), follower_state(None)];
    let older_epoch_params = FetchParams { epoch: 4, last_epoch: 4, ..AT_END };
    let newer_epoch_params = FetchParams { epoch: 6, ..AT_END };
    assert_decision(&leader_state(), older_epoch_params, "answer, error 74 hw -1 leader 3000@5");
    assert_decision(&follower_state, older_epoch_params, "answer, error 74 hw -1 leader 3001@5");
    assert_decision(&leaderless_state, older_epoch_params, "answer, error 74 hw -1 leader -1@5");
    assert_decision(&leader_state(), newer_epoch_params, "hold 500, error 75 hw -1 leader 3000@5");
    assert_decision(&leaderless_state, newer_epoch_params, "hold 500, error 75 hw -1 leader -1@5");
    assert_decision(&leaderless_state, AT_END, "hold 500, error 6 hw -1 leader -1@5");
    assert_decision(&follower_state, AT_END, "hold 50, error 6 hw -1 leader 3001@5");
    // Never longer than the request allows.
    assert_decision(
        &leaderless_state,
        FetchParams { max_wait_ms: 20, ..AT_END },
        "hold 20, error 6 hw -1 leader -1@5",
    );
    assert_decision(
        &leaderless_state,
        FetchParams { max_wait_ms: 9_000, ..AT_END },
        "hold 500, error 6 hw -1 leader -1@5",
    );
}

/// The log before that record may contain the migration to Kafka's controllers; then the epoch belongs to one
/// of those.
#[test]
fn leader_is_advertised_after_its_first_record() {
    let [mut follower_state, mut own_leader] = [follower_state(Some(OTHER_ID)), leader_state()];
    for published_state in [&mut follower_state, &mut own_leader] {
        published_state.quorum.epoch = 6;
        assert_decision(published_state, AT_END, "hold 500, error 6 hw -1 leader -1@5");
        assert_decision(
            published_state,
            FetchParams { epoch: 6, ..AT_END },
            "hold 500, error 75 hw -1 leader -1@5",
        );
        published_state.quorum.active = false;
        assert_decision(published_state, AT_END, "hold 500, error 6 hw -1 leader -1@5");
        published_state.log.push(test_batch(24, 6, 1));
    }
    assert_decision(&follower_state, AT_END, "answer, error 74 hw -1 leader 3001@6");
}

#[test]
fn migrated_quorum_serves_last_epoch_then_redirects() {
    let voter = |id: i32| Voter {
        id: BrokerId(id),
        directory_id: Uuid::from_u128(id as u128),
        endpoints: leader_state().quorum.voters[0].endpoints.clone(),
    };
    let migration = [
        ControlRecord::KRaftVoters(vec![voter(LOCAL_ID), voter(OTHER_ID)]),
        ControlRecord::KRaftVoters(vec![voter(41), voter(42)]),
    ];
    // Elections among the old nodes do not matter: the quorum ended with leader ME in epoch 5.
    for (node, epoch) in [(LOCAL_ID, 5), (OTHER_ID, 5), (OTHER_ID, 7)] {
        let mut published_state = follower_state(Some(node));
        published_state.image.apply_control(0, 5, 0, &migration).expect("they come first");
        (published_state.quorum.node_id, published_state.quorum.epoch) = (node, epoch);
        published_state.show_transferred_leader();
        assert_decision(&published_state, AT_END, "park 500, error 0 hw 24 leader 3000@5");
        assert_decision(
            &published_state,
            FetchParams { epoch: 6, ..AT_END },
            "hold 500, error 75 hw -1 leader 3000@5",
        );

        let mut successor_fetch = fetch_request(AT_END);
        successor_fetch.replica_state.replica_id = BrokerId(41);
        successor_fetch.topics[0].partitions[0].replica_directory_id = Uuid::from_u128(41);
        assert_eq!(
            describe_decision(&decide_fetch(
                &successor_fetch,
                &published_state,
                &fetch_context(),
                None
            )),
            "close after 500"
        );
        successor_fetch.topics[0].partitions[0].fetch_offset = 22;
        let expected_text = "records from 22 up to 1048576 bytes, error 0 hw 24 leader 3000@5";
        assert_eq!(
            describe_decision(&decide_fetch(
                &successor_fetch,
                &published_state,
                &fetch_context(),
                None
            )),
            expected_text
        );

        let voters = vec![voter(41), voter(42)].into();
        published_state.successor =
            Some(SuccessorQuorum { epoch: 6, leader: BrokerId(42), voters });
        published_state.show_transferred_leader();
        assert_decision(&published_state, AT_END, "answer, error 74 hw -1 leader 42@6");
        // Only a response without an error makes a broker of Kafka 3.9 to 4.1 return to the leader.
        assert_decision(
            &published_state,
            FetchParams { epoch: 6, ..AT_END },
            "hold 50, error 0 hw -1 leader 42@6",
        );
        successor_fetch.topics[0].partitions[0].current_leader_epoch = 6;
        for voter_or_consumer in [41, -1] {
            successor_fetch.replica_state.replica_id = BrokerId(voter_or_consumer);
            let decision = describe_decision(&decide_fetch(
                &successor_fetch,
                &published_state,
                &fetch_context(),
                None,
            ));
            assert_eq!(decision, "hold 50, error 6 hw -1 leader 42@6");
        }
    }
}

#[test]
fn removed_voter_without_leader_closes_connections() {
    let mut leaderless_state = follower_state(None);
    leaderless_state.quorum.voters = std::sync::Arc::default();
    assert_decision(&leaderless_state, AT_END, "close");
    assert_decision(&leaderless_state, FetchParams { epoch: 6, ..AT_END }, "close");
    let mut follower_state = follower_state(Some(OTHER_ID));
    follower_state.quorum.voters = std::sync::Arc::default();
    assert_decision(&follower_state, AT_END, "hold 50, error 6 hw -1 leader -1@5");
}

#[test]
fn leader_before_barrier_returns_empty_responses() {
    let mut published_state = leader_state();
    published_state.quorum.active = false;
    let empty_response = "hold 500, error 0 hw -1 leader 3000@5";
    assert_decision(&published_state, AT_END, empty_response);
    assert_decision(
        &published_state,
        FetchParams { offset: 0, last_epoch: 0, ..AT_END },
        empty_response,
    );
    assert_decision(&published_state, FetchParams { offset: 99, ..AT_END }, empty_response);
    assert_decision(
        &published_state,
        FetchParams { epoch: 4, last_epoch: 4, ..AT_END },
        empty_response,
    );
    assert_decision(&published_state, FetchParams { epoch: 6, ..AT_END }, empty_response);
    let published_state = state_with_snapshots(published_state, &[(2, 4)]);
    assert_decision(
        &published_state,
        FetchParams { offset: 0, last_epoch: 0, ..AT_END },
        empty_response,
    );
    // A leader that cannot be named must not send this response either.
    for published_state in unadvertised_leaders(&published_state) {
        assert_decision(&published_state, AT_END, "close");
        assert_decision(
            &published_state,
            FetchParams { offset: 0, last_epoch: 0, ..AT_END },
            "close",
        );
    }
}

/// This leader without being a voter, and without known endpoints.
fn unadvertised_leaders(published_state: &PublishedState) -> [PublishedState; 2] {
    let [local_voter, other_voter] = published_state.quorum.voters.as_slice() else {
        panic!("there are two voters")
    };
    [other_voter.clone(), Voter { endpoints: Vec::new(), ..local_voter.clone() }].map(
        |sole_voter| {
            let mut published_state = published_state.clone();
            published_state.quorum.voters = vec![sole_voter].into();
            published_state
        },
    )
}

#[test]
fn leader_at_an_outdated_address_is_not_named_to_brokers() {
    for (mut state, leader) in
        [(leader_state(), LOCAL_ID), (follower_state(Some(OTHER_ID)), OTHER_ID)]
    {
        let usual_decision = |request: &FetchRequest, state: &PublishedState| {
            describe_decision(&decide_fetch(request, state, &fetch_context(), None))
        };
        let request = fetch_request(AT_END);
        let of_consumer = request.clone().with_replica_state(ReplicaState::default());
        let expected = [&request, &of_consumer].map(|it| usual_decision(it, &state));
        assert!(expected[0].ends_with(&format!("leader {leader}@5")), "{expected:?}");

        state.outdated_addresses =
            std::sync::Arc::new([(BrokerId(leader), format!("h{leader}:9093"))].into());
        assert_decision(&state, AT_END, "hold 500, error 6 hw -1 leader -1@5");
        let earlier = FetchParams { epoch: 4, last_epoch: 4, ..AT_END };
        assert_decision(&state, earlier, "answer, error 74 hw -1 leader -1@5");
        assert_eq!(usual_decision(&of_consumer, &state), expected[1]);

        state.outdated_addresses =
            std::sync::Arc::new([(BrokerId(leader), "former:9093".to_owned())].into());
        assert_decision(&state, AT_END, &expected[0]);
    }
}

#[test]
fn removed_leader_closes_connections() {
    let published_state = state_with_snapshots(leader_state(), &[(2, 4)]);
    for published_state in unadvertised_leaders(&published_state) {
        assert_decision(&published_state, AT_END, "close");
        assert_decision(
            &published_state,
            FetchParams { offset: 4, last_epoch: 2, ..AT_END },
            "close",
        );
        assert_decision(
            &published_state,
            FetchParams { offset: 0, last_epoch: 0, ..AT_END },
            "close",
        );
    }
}

#[test]
fn leader_without_quorum_closes_connections() {
    let decide_at = |published_state: &PublishedState, ms| {
        let ctx = FetchContext { now: Ticks(0).plus_ms(ms), ..fetch_context() };
        describe_decision(&decide_fetch(&fetch_request(AT_END), published_state, &ctx, None))
    };
    let served_text = "park 500, error 0 hw 24 leader 3000@5";
    assert_eq!(decide_at(&leader_state(), 3_000), served_text);
    assert_eq!(decide_at(&leader_state(), 3_001), "close");
    let mut single_voter = leader_state();
    let local_voter = single_voter.quorum.voters[0].clone();
    single_voter.quorum.voters = vec![local_voter].into();
    assert_eq!(decide_at(&single_voter, 1_000_000), served_text);
    assert_eq!(
        decide_at(&follower_state(Some(OTHER_ID)), 1_000_000),
        "hold 50, error 6 hw -1 leader 3001@5"
    );
}

#[test]
fn empty_replica_gets_snapshot_if_available() {
    let empty_log_params = FetchParams { offset: 0, last_epoch: 0, high_watermark: -1, ..AT_END };
    assert_decision(
        &leader_state(),
        empty_log_params,
        "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5",
    );
    let bootstrap = state_with_snapshots(leader_state(), &[(0, 0)]);
    assert_decision(
        &bootstrap,
        empty_log_params,
        "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5",
    );
    let published_state = state_with_snapshots(leader_state(), &[(2, 4), (4, 14)]);
    assert_decision(
        &published_state,
        empty_log_params,
        "answer, error 0 hw 24 snapshot 14@4 leader 3000@5",
    );
}

#[test]
fn replica_below_log_start_gets_latest_snapshot() {
    let published_state = state_with_snapshots(leader_state(), &[(4, 12), (4, 16)]);
    let snapshot = "answer, error 0 hw 24 snapshot 16@4 leader 3000@5";
    let params =
        |offset, last_epoch| FetchParams { offset, last_epoch, high_watermark: -1, ..AT_END };
    assert_decision(&published_state, params(10, 2), snapshot); // below the log start offset
    // Admitted brokers with a diverged log also get the snapshot.
    let fetch_as_admitted = |offset, last_epoch| {
        let ctx = FetchContext { trust: DivergenceStatus::Admitted, ..fetch_context() };
        describe_decision(&decide_fetch(
            &fetch_request(params(offset, last_epoch)),
            &published_state,
            &ctx,
            None,
        ))
    };
    assert_eq!(fetch_as_admitted(12, 2), snapshot, "at its start, in another epoch");
    assert_eq!(fetch_as_admitted(14, 3), snapshot, "an epoch before the oldest snapshot's");
    let records =
        |from| format!("records from {from} up to 1048576 bytes, error 0 hw 24 leader 3000@5");
    assert_decision(&published_state, params(12, 4), &records(12));
    assert_decision(&published_state, params(20, 4), &records(20));
}

/// Checks a broker at this position, with this status.
fn assert_decision_with_status(status: DivergenceStatus, params: FetchParams, expected: &str) {
    let ctx = FetchContext { trust: status, ..fetch_context() };
    assert_eq!(
        describe_decision(&decide_fetch(&fetch_request(params), &leader_state(), &ctx, None)),
        expected,
        "{status:?}"
    );
}

#[test]
fn diverged_broker_gets_no_records() {
    let params =
        |offset, last_epoch| FetchParams { offset, last_epoch, high_watermark: -1, ..AT_END };
    let ahead_text = |end| format!("ahead of {end} 500, error 0 hw -1 leader 3000@5");
    assert_decision(&leader_state(), params(12, 2), &ahead_text("10@2")); // epoch 2 was shorter here
    assert_decision(&leader_state(), params(15, 3), &ahead_text("10@2")); // there was no epoch 3
    assert_decision(&leader_state(), params(30, 5), &ahead_text("24@5")); // beyond the end of this log
    assert_decision(&leader_state(), params(3, 1), &ahead_text("0@1")); // before the first epoch of this log
    assert_decision(
        &leader_state(),
        FetchParams { high_watermark: 30, ..params(30, 5) },
        &ahead_text("24@5"),
    );
    // Loading a snapshot would also make the broker drop topics.
    let published_state = state_with_snapshots(leader_state(), &[(4, 12), (4, 16)]);
    assert_decision(&published_state, params(11, 2), &ahead_text("10@2"));

    // The broker comes back with its metadata log deleted, but still has the data of the missing topics.
    let empty_log_params = FetchParams { offset: 0, last_epoch: 0, ..params(0, 0) };
    let served_text = "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5";
    assert_decision_with_status(DivergenceStatus::NotDiverged, empty_log_params, served_text);
    assert_decision_with_status(DivergenceStatus::Blocked, empty_log_params, &ahead_text("0@0"));
    assert_decision_with_status(DivergenceStatus::Admitted, empty_log_params, served_text);
    // Its log agrees with this one again.
    assert_decision_with_status(
        DivergenceStatus::Blocked,
        AT_END,
        "park 500, error 0 hw 24 leader 3000@5",
    );
}

#[test]
fn broker_truncates_records_that_it_has_never_applied() {
    let params = |offset, last_epoch, high_watermark| FetchParams {
        offset,
        last_epoch,
        high_watermark,
        ..AT_END
    };
    let ahead_text = |end| format!("ahead of {end} 500, error 0 hw -1 leader 3000@5");
    let truncate_response = "answer, error 0 hw 24 diverging 10@2 leader 3000@5";
    // A migration takes a snapshot at the end of the copied log.
    for state in [leader_state(), state_with_snapshots(leader_state(), &[(2, 10)])] {
        for high_watermark in [1, 10] {
            assert_decision(&state, params(12, 2, high_watermark), truncate_response);
        }
        for high_watermark in [-1, 0, 11, 12] {
            assert_decision(&state, params(12, 2, high_watermark), &ahead_text("10@2"));
        }
        assert_decision(&state, params(15, 3, 8), &ahead_text("10@2"));
        assert_decision(&state, params(30, 5, 20), &ahead_text("24@5"));
    }
    let trimmed_state = state_with_snapshots(leader_state(), &[(4, 12), (4, 16)]);
    assert_decision(&trimmed_state, params(11, 2, 8), &ahead_text("10@2"));
    assert_decision_with_status(DivergenceStatus::Blocked, params(12, 2, 8), &ahead_text("10@2"));
    let ctx = FetchContext { version: 17, ..fetch_context() };
    let decision = decide_fetch(&fetch_request(params(12, 2, 8)), &leader_state(), &ctx, None);
    assert_eq!(describe_decision(&decision), ahead_text("10@2"));
}

#[test]
fn admitted_broker_truncates_only_at_startup() {
    let params =
        |high_watermark| FetchParams { offset: 12, last_epoch: 2, high_watermark, ..AT_END };
    let truncate_response = "answer, error 0 hw 24 diverging 10@2 leader 3000@5";
    let wait_response = "ahead of 10@2 500, error 0 hw -1 leader 3000@5";
    assert_decision_with_status(DivergenceStatus::Admitted, params(-1), truncate_response);
    // A running broker would end its process when told to truncate, and would delete what a snapshot does not
    // contain.
    assert_decision_with_status(DivergenceStatus::Admitted, params(0), wait_response);
    assert_decision_with_status(DivergenceStatus::Admitted, params(12), wait_response);

    // Older versions do not send their high watermark, so it matters whether they were served before.
    let old_version_decision = |fetched_before| {
        let ctx = FetchContext {
            version: 17,
            fetched_before,
            trust: DivergenceStatus::Admitted,
            ..fetch_context()
        };
        describe_decision(&decide_fetch(
            &fetch_request(params(i64::MAX)),
            &leader_state(),
            &ctx,
            None,
        ))
    };
    assert_eq!(
        [old_version_decision(true), old_version_decision(false)],
        [wait_response, truncate_response]
    );
}

#[test]
fn fetch_at_log_end_waits_unless_watermark_advanced() {
    assert_decision(&leader_state(), AT_END, "park 500, error 0 hw 24 leader 3000@5");
    assert_decision(
        &leader_state(),
        FetchParams { max_wait_ms: 0, ..AT_END },
        "park 0, error 0 hw 24 leader 3000@5",
    );
    assert_decision(
        &leader_state(),
        FetchParams { high_watermark: 23, ..AT_END },
        "park 0, error 0 hw 24 leader 3000@5",
    );
    assert_decision(
        &leader_state(),
        FetchParams { high_watermark: -1, ..AT_END },
        "park 0, error 0 hw 24 leader 3000@5",
    );
    assert_decision(
        &leader_state(),
        FetchParams { high_watermark: i64::MAX, ..AT_END },
        "park 500, error 0 hw 24 leader 3000@5",
    );
    let long_wait_params = FetchParams { max_wait_ms: i32::MAX, ..AT_END };
    assert_decision(&leader_state(), long_wait_params, "park 60000, error 0 hw 24 leader 3000@5");
    let old_version_ctx = FetchContext { version: 17, ..fetch_context() };
    let unknown_watermark_request = fetch_request(FetchParams { high_watermark: -1, ..AT_END });
    assert_eq!(
        describe_decision(&decide_fetch(
            &unknown_watermark_request,
            &leader_state(),
            &old_version_ctx,
            None
        )),
        "park 500, error 0 hw 24 leader 3000@5"
    );
}

#[test]
fn fetch_size_is_bounded() {
    let params = |max_bytes| FetchParams { offset: 4, last_epoch: 2, max_bytes, ..AT_END };
    assert_decision(
        &leader_state(),
        params(10),
        "records from 4 up to 10 bytes, error 0 hw 24 leader 3000@5",
    );
    assert_decision(
        &leader_state(),
        params(-1),
        "records from 4 up to 0 bytes, error 0 hw 24 leader 3000@5",
    );
    let capped_text = format!(
        "records from 4 up to {LARGE_RESPONSE_BYTES_MAX} bytes, error 0 hw 24 leader 3000@5"
    );
    assert_decision(&leader_state(), params(i32::MAX), &capped_text);
}

#[test]
fn replica_with_leader_id_is_rejected() {
    let state = ReplicaState::default().with_replica_id(BrokerId(LOCAL_ID));
    let duplicate_request = fetch_request(AT_END).with_replica_state(state);
    let FetchDecision::Refuse(response, 1.., FetchError::ControllerId) =
        decide_fetch(&duplicate_request, &leader_state(), &fetch_context(), None)
    else {
        panic!("it is refused")
    };
    let expected =
        FetchResponse::default().with_error_code(ResponseError::DuplicateBrokerRegistration.code());
    assert_eq!(response, expected);
    let consumer = fetch_request(AT_END).with_replica_state(ReplicaState::default());
    assert_eq!(
        describe_decision(&decide_fetch(&consumer, &leader_state(), &fetch_context(), None)),
        "park 500, error 0 hw 24 leader 3000@5"
    );
}

#[test]
fn leader_endpoint_matches_request_listener() {
    let endpoint = |published_state: &PublishedState, ctx: &FetchContext<'_>| {
        let (FetchDecision::Park(response, _) | FetchDecision::Hold(response, _)) =
            decide_fetch(&fetch_request(AT_END), published_state, ctx, None)
        else {
            panic!("an answer without news waits")
        };
        response
            .node_endpoints
            .first()
            .map(|node| (node.node_id.0, node.host.to_string(), node.port))
    };
    let via_listener = |listener| FetchContext { listener, ..fetch_context() };
    let endpoint_at = |port| Some((OTHER_ID, "h3001".to_owned(), port));
    let other = follower_state(Some(OTHER_ID));
    assert_eq!(endpoint(&other, &via_listener("CONTROLLER")), endpoint_at(9093));
    assert_eq!(endpoint(&other, &via_listener("SECURE")), endpoint_at(9094));
    assert_eq!(endpoint(&other, &via_listener("UNKNOWN")), endpoint_at(9093));
    assert_eq!(endpoint(&other, &FetchContext { version: 16, ..fetch_context() }), None);
    // A leader without known endpoints is not named.
    let mut unknown_leader = follower_state(Some(4000));
    assert_eq!(endpoint(&unknown_leader, &fetch_context()), None);
    assert_decision(&unknown_leader, AT_END, "hold 50, error 6 hw -1 leader -1@5");
    unknown_leader.quorum.voters = Default::default();
    assert_decision(&unknown_leader, AT_END, "hold 50, error 6 hw -1 leader -1@5");
}

#[test]
fn only_consumers_read_below_log_start() {
    use crate::feed::metadata_log::MetadataLog;
    use crate::feed::metadata_log::tests::Store;

    let mut published_state = state_with_snapshots(leader_state(), &[(5, 22)]);
    let history = Store(published_state.log.slice(4, usize::MAX).unwrap());
    published_state.log =
        MetadataLog::new(24, published_state.log.epochs().clone(), std::sync::Arc::new(history));
    let gets_records = |replica, offset, last_epoch| {
        let mut request =
            fetch_request(FetchParams { offset, last_epoch, high_watermark: -1, ..AT_END });
        request.replica_state.replica_id = BrokerId(replica);
        matches!(
            decide_fetch(&request, &published_state, &fetch_context(), None),
            FetchDecision::Records { .. }
        )
    };
    assert!(gets_records(-1, 4, 2) && gets_records(-1, 12, 4));
    assert!(!gets_records(1, 12, 4), "a replica gets the snapshot");
    assert!(!gets_records(-1, 2, 2), "the history begins later");
    assert!(!gets_records(-1, 12, 3), "its log is another one");
    assert!(gets_records(HISTORY_READER.0, 12, 4));
    assert!(!gets_records(HISTORY_READER.0, 0, 0), "the history begins with a snapshot");
}
