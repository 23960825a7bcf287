//! The order of the checks, the leader barrier, long polling, and responses that must never be sent.

use kafka_protocol::messages::fetch_request::{FetchTopic, ReplicaState};

use super::*;
use crate::feed::SuccessorQuorum;
use crate::feed::metadata_log::tests::batch;
use crate::feed::testing::{
    CLUSTER, LOCAL_ID, OTHER_ID, fetch_context, follower, leader, with_snapshots,
};
use crate::ids::Voter;
use crate::records::control::ControlRecord;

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

fn request(params: FetchParams) -> FetchRequest {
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
fn describe(decision: &FetchDecision) -> String {
    let (action, response) = match decision {
        FetchDecision::Answer(response) => ("answer".to_owned(), response),
        FetchDecision::Records { response, offset, bytes_max, .. } => {
            (format!("records from {offset} up to {bytes_max} bytes"), response)
        }
        FetchDecision::Park(response, wait_ms) => (format!("park {wait_ms}"), response),
        FetchDecision::Hold(response, wait_ms) => (format!("hold {wait_ms}"), response),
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
fn check(published: &PublishedState, params: FetchParams, expected: &str) {
    assert_eq!(describe(&decide(&request(params), published, &fetch_context())), expected);
}

#[test]
fn wrong_cluster_or_topic_gets_top_level_error() {
    let top_level =
        |request: &FetchRequest| describe(&decide(request, &leader(), &fetch_context()));
    let valid_request = request(AT_END);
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
    let doubly_invalid = cluster("other").with_topics(vec![]);
    assert_eq!(
        top_level(&doubly_invalid),
        "answer, top level 104",
        "the cluster id is looked at first"
    );
}

#[test]
fn invalid_fields_are_rejected_before_leader_check() {
    let leaderless = follower(None);
    let expected = "answer, error 42 hw -1 leader -1@5";
    check(&leaderless, FetchParams { max_wait_ms: -1, ..AT_END }, expected);
    check(&leaderless, FetchParams { offset: -1, ..AT_END }, expected);
    check(&leaderless, FetchParams { last_epoch: -1, ..AT_END }, expected);
    check(&leaderless, FetchParams { last_epoch: 6, ..AT_END }, expected);
}

#[test]
fn leadership_errors_are_delayed_except_fenced_epoch() {
    let [other, leaderless] = [follower(Some(OTHER_ID)), follower(None)];
    let older = FetchParams { epoch: 4, last_epoch: 4, ..AT_END };
    let newer = FetchParams { epoch: 6, ..AT_END };
    check(&leader(), older, "answer, error 74 hw -1 leader 3000@5");
    check(&other, older, "answer, error 74 hw -1 leader 3001@5");
    check(&leaderless, older, "answer, error 74 hw -1 leader -1@5");
    check(&leader(), newer, "hold 500, error 75 hw -1 leader 3000@5");
    check(&leaderless, newer, "hold 500, error 75 hw -1 leader -1@5");
    check(&leaderless, AT_END, "hold 500, error 6 hw -1 leader -1@5");
    check(&other, AT_END, "hold 50, error 6 hw -1 leader 3001@5");
    // Never longer than the request allows.
    check(
        &leaderless,
        FetchParams { max_wait_ms: 20, ..AT_END },
        "hold 20, error 6 hw -1 leader -1@5",
    );
    check(
        &leaderless,
        FetchParams { max_wait_ms: 9_000, ..AT_END },
        "hold 500, error 6 hw -1 leader -1@5",
    );
}

/// The log before that record may contain the migration to Kafka's controllers; then the epoch belongs to one
/// of those.
#[test]
fn leader_is_advertised_after_its_first_record() {
    let [mut other, mut own_leader] = [follower(Some(OTHER_ID)), leader()];
    for published in [&mut other, &mut own_leader] {
        published.quorum.epoch = 6;
        check(published, AT_END, "hold 500, error 6 hw -1 leader -1@5");
        check(
            published,
            FetchParams { epoch: 6, ..AT_END },
            "hold 500, error 75 hw -1 leader -1@5",
        );
        published.quorum.active = false;
        check(published, AT_END, "hold 500, error 6 hw -1 leader -1@5");
        published.log.push(batch(24, 6, 1));
    }
    check(&other, AT_END, "answer, error 74 hw -1 leader 3001@6");
}

#[test]
fn migrated_quorum_serves_last_epoch_then_redirects() {
    let voter = |id: i32| Voter {
        id: BrokerId(id),
        directory_id: Uuid::from_u128(id as u128),
        endpoints: leader().quorum.voters[0].endpoints.clone(),
    };
    let migration = [
        ControlRecord::KRaftVoters(vec![voter(LOCAL_ID), voter(OTHER_ID)]),
        ControlRecord::KRaftVoters(vec![voter(41), voter(42)]),
    ];
    // Elections among the old nodes do not matter: the quorum ended with leader ME in epoch 5.
    for (node, epoch) in [(LOCAL_ID, 5), (OTHER_ID, 5), (OTHER_ID, 7)] {
        let mut published = follower(Some(node));
        published.image.apply_control(0, 5, 0, &migration).expect("they come first");
        (published.quorum.node_id, published.quorum.epoch) = (node, epoch);
        published.show_transferred_leader();
        check(&published, AT_END, "park 500, error 0 hw 24 leader 3000@5");
        check(
            &published,
            FetchParams { epoch: 6, ..AT_END },
            "hold 500, error 75 hw -1 leader 3000@5",
        );

        let mut successor_fetch = request(AT_END);
        successor_fetch.replica_state.replica_id = BrokerId(41);
        successor_fetch.topics[0].partitions[0].replica_directory_id = Uuid::from_u128(41);
        assert_eq!(
            describe(&decide(&successor_fetch, &published, &fetch_context())),
            "close after 500"
        );
        successor_fetch.topics[0].partitions[0].fetch_offset = 22;
        let rest = "records from 22 up to 1048576 bytes, error 0 hw 24 leader 3000@5";
        assert_eq!(describe(&decide(&successor_fetch, &published, &fetch_context())), rest);

        let voters = vec![voter(41), voter(42)].into();
        published.successor = Some(SuccessorQuorum { epoch: 6, leader: BrokerId(42), voters });
        published.show_transferred_leader();
        check(&published, AT_END, "answer, error 74 hw -1 leader 42@6");
        // Only a response without an error makes a broker of Kafka 3.9 to 4.1 return to the leader.
        check(&published, FetchParams { epoch: 6, ..AT_END }, "hold 50, error 0 hw -1 leader 42@6");
        successor_fetch.topics[0].partitions[0].current_leader_epoch = 6;
        for voter_or_consumer in [41, -1] {
            successor_fetch.replica_state.replica_id = BrokerId(voter_or_consumer);
            let decision = describe(&decide(&successor_fetch, &published, &fetch_context()));
            assert_eq!(decision, "hold 50, error 6 hw -1 leader 42@6");
        }
    }
}

#[test]
fn removed_voter_without_leader_closes_connections() {
    let mut leaderless = follower(None);
    leaderless.quorum.voters = std::sync::Arc::default();
    check(&leaderless, AT_END, "close");
    check(&leaderless, FetchParams { epoch: 6, ..AT_END }, "close");
    let mut other = follower(Some(OTHER_ID));
    other.quorum.voters = std::sync::Arc::default();
    check(&other, AT_END, "hold 50, error 6 hw -1 leader -1@5");
}

#[test]
fn leader_before_barrier_returns_empty_responses() {
    let mut published = leader();
    published.quorum.active = false;
    let empty_response = "hold 500, error 0 hw -1 leader 3000@5";
    check(&published, AT_END, empty_response);
    check(&published, FetchParams { offset: 0, last_epoch: 0, ..AT_END }, empty_response);
    check(&published, FetchParams { offset: 99, ..AT_END }, empty_response);
    check(&published, FetchParams { epoch: 4, last_epoch: 4, ..AT_END }, empty_response);
    check(&published, FetchParams { epoch: 6, ..AT_END }, empty_response);
    let published = with_snapshots(published, &[(2, 4)]);
    check(&published, FetchParams { offset: 0, last_epoch: 0, ..AT_END }, empty_response);
    // A leader that cannot be named must not send this response either.
    for published in unadvertised_leaders(&published) {
        check(&published, AT_END, "close");
        check(&published, FetchParams { offset: 0, last_epoch: 0, ..AT_END }, "close");
    }
}

/// This leader without being a voter, and without known endpoints.
fn unadvertised_leaders(published: &PublishedState) -> [PublishedState; 2] {
    let [local_voter, other] = published.quorum.voters.as_slice() else {
        panic!("there are two voters")
    };
    [other.clone(), Voter { endpoints: Vec::new(), ..local_voter.clone() }].map(|sole_voter| {
        let mut published = published.clone();
        published.quorum.voters = vec![sole_voter].into();
        published
    })
}

#[test]
fn removed_leader_closes_connections() {
    let published = with_snapshots(leader(), &[(2, 4)]);
    for published in unadvertised_leaders(&published) {
        check(&published, AT_END, "close");
        check(&published, FetchParams { offset: 4, last_epoch: 2, ..AT_END }, "close");
        check(&published, FetchParams { offset: 0, last_epoch: 0, ..AT_END }, "close");
    }
}

#[test]
fn leader_without_quorum_closes_connections() {
    let decide_at = |published: &PublishedState, ms| {
        let ctx = FetchContext { now: Ticks(0).plus_ms(ms), ..fetch_context() };
        describe(&decide(&request(AT_END), published, &ctx))
    };
    let served = "park 500, error 0 hw 24 leader 3000@5";
    assert_eq!(decide_at(&leader(), 3_000), served);
    assert_eq!(decide_at(&leader(), 3_001), "close");
    let mut single_voter = leader();
    let local_voter = single_voter.quorum.voters[0].clone();
    single_voter.quorum.voters = vec![local_voter].into();
    assert_eq!(decide_at(&single_voter, 1_000_000), served);
    assert_eq!(
        decide_at(&follower(Some(OTHER_ID)), 1_000_000),
        "hold 50, error 6 hw -1 leader 3001@5"
    );
}

#[test]
fn empty_replica_gets_snapshot_if_available() {
    let empty = FetchParams { offset: 0, last_epoch: 0, high_watermark: -1, ..AT_END };
    check(&leader(), empty, "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5");
    let bootstrap = with_snapshots(leader(), &[(0, 0)]);
    check(&bootstrap, empty, "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5");
    let published = with_snapshots(leader(), &[(2, 4), (4, 14)]);
    check(&published, empty, "answer, error 0 hw 24 snapshot 14@4 leader 3000@5");
}

#[test]
fn replica_below_log_start_gets_latest_snapshot() {
    let published = with_snapshots(leader(), &[(4, 12), (4, 16)]);
    let snapshot = "answer, error 0 hw 24 snapshot 16@4 leader 3000@5";
    let params =
        |offset, last_epoch| FetchParams { offset, last_epoch, high_watermark: -1, ..AT_END };
    check(&published, params(10, 2), snapshot); // below the log start offset
    // Admitted brokers with a diverged log also get the snapshot.
    let fetch_as_admitted = |offset, last_epoch| {
        let ctx = FetchContext { trust: DivergenceStatus::Admitted, ..fetch_context() };
        describe(&decide(&request(params(offset, last_epoch)), &published, &ctx))
    };
    assert_eq!(fetch_as_admitted(12, 2), snapshot, "at its start, in another epoch");
    assert_eq!(fetch_as_admitted(14, 3), snapshot, "an epoch before the oldest snapshot's");
    let records =
        |from| format!("records from {from} up to 1048576 bytes, error 0 hw 24 leader 3000@5");
    check(&published, params(12, 4), &records(12));
    check(&published, params(20, 4), &records(20));
}

/// Checks a broker at this position, with this status.
fn check_with_status(status: DivergenceStatus, params: FetchParams, expected: &str) {
    let ctx = FetchContext { trust: status, ..fetch_context() };
    assert_eq!(describe(&decide(&request(params), &leader(), &ctx)), expected, "{status:?}");
}

#[test]
fn diverged_broker_gets_no_records() {
    let params =
        |offset, last_epoch| FetchParams { offset, last_epoch, high_watermark: -1, ..AT_END };
    let ahead = |end| format!("ahead of {end} 500, error 0 hw -1 leader 3000@5");
    check(&leader(), params(12, 2), &ahead("10@2")); // epoch 2 was shorter here
    check(&leader(), params(15, 3), &ahead("10@2")); // there was no epoch 3
    check(&leader(), params(30, 5), &ahead("24@5")); // beyond the end of this log
    check(&leader(), params(3, 1), &ahead("0@1")); // before the first epoch of this log
    check(&leader(), FetchParams { high_watermark: 30, ..params(30, 5) }, &ahead("24@5"));
    // Loading a snapshot would also make the broker drop topics.
    let published = with_snapshots(leader(), &[(4, 12), (4, 16)]);
    check(&published, params(11, 2), &ahead("10@2"));

    // The broker comes back with its metadata log deleted, but still has the data of the missing topics.
    let empty = FetchParams { offset: 0, last_epoch: 0, ..params(0, 0) };
    let served = "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5";
    check_with_status(DivergenceStatus::NotDiverged, empty, served);
    check_with_status(DivergenceStatus::Blocked, empty, &ahead("0@0"));
    check_with_status(DivergenceStatus::Admitted, empty, served);
    // Its log agrees with this one again.
    check_with_status(DivergenceStatus::Blocked, AT_END, "park 500, error 0 hw 24 leader 3000@5");
}

#[test]
fn admitted_broker_truncates_only_at_startup() {
    let params =
        |high_watermark| FetchParams { offset: 12, last_epoch: 2, high_watermark, ..AT_END };
    let truncate_response = "answer, error 0 hw 24 diverging 10@2 leader 3000@5";
    let wait_response = "ahead of 10@2 500, error 0 hw -1 leader 3000@5";
    check_with_status(DivergenceStatus::Admitted, params(-1), truncate_response);
    // A running broker would end its process when told to truncate, and would delete what a snapshot does not
    // contain.
    check_with_status(DivergenceStatus::Admitted, params(0), wait_response);
    check_with_status(DivergenceStatus::Admitted, params(12), wait_response);

    // Older versions do not send their high watermark, so it matters whether they were served before.
    let old = |fetched_before| {
        let ctx = FetchContext {
            version: 17,
            fetched_before,
            trust: DivergenceStatus::Admitted,
            ..fetch_context()
        };
        describe(&decide(&request(params(i64::MAX)), &leader(), &ctx))
    };
    assert_eq!([old(true), old(false)], [wait_response, truncate_response]);
}

#[test]
fn fetch_at_log_end_waits_unless_watermark_advanced() {
    check(&leader(), AT_END, "park 500, error 0 hw 24 leader 3000@5");
    check(
        &leader(),
        FetchParams { max_wait_ms: 0, ..AT_END },
        "park 0, error 0 hw 24 leader 3000@5",
    );
    check(
        &leader(),
        FetchParams { high_watermark: 23, ..AT_END },
        "park 0, error 0 hw 24 leader 3000@5",
    );
    check(
        &leader(),
        FetchParams { high_watermark: -1, ..AT_END },
        "park 0, error 0 hw 24 leader 3000@5",
    );
    check(
        &leader(),
        FetchParams { high_watermark: i64::MAX, ..AT_END },
        "park 500, error 0 hw 24 leader 3000@5",
    );
    let long = FetchParams { max_wait_ms: i32::MAX, ..AT_END };
    check(&leader(), long, "park 60000, error 0 hw 24 leader 3000@5");
    let old = FetchContext { version: 17, ..fetch_context() };
    let unknown = request(FetchParams { high_watermark: -1, ..AT_END });
    assert_eq!(
        describe(&decide(&unknown, &leader(), &old)),
        "park 500, error 0 hw 24 leader 3000@5"
    );
}

#[test]
fn fetch_size_is_bounded() {
    let params = |max_bytes| FetchParams { offset: 4, last_epoch: 2, max_bytes, ..AT_END };
    check(&leader(), params(10), "records from 4 up to 10 bytes, error 0 hw 24 leader 3000@5");
    check(&leader(), params(-1), "records from 4 up to 0 bytes, error 0 hw 24 leader 3000@5");
    let capped =
        format!("records from 4 up to {FETCH_BYTES_MAX} bytes, error 0 hw 24 leader 3000@5");
    check(&leader(), params(i32::MAX), &capped);
}

#[test]
fn replica_with_leader_id_is_rejected() {
    let state = ReplicaState::default().with_replica_id(BrokerId(LOCAL_ID));
    let duplicate_request = request(AT_END).with_replica_state(state);
    let FetchDecision::Hold(response, _) = decide(&duplicate_request, &leader(), &fetch_context())
    else {
        panic!("it is refused")
    };
    let expected =
        FetchResponse::default().with_error_code(ResponseError::DuplicateBrokerRegistration.code());
    assert_eq!(response, expected);
    let consumer = request(AT_END).with_replica_state(ReplicaState::default());
    assert_eq!(
        describe(&decide(&consumer, &leader(), &fetch_context())),
        "park 500, error 0 hw 24 leader 3000@5"
    );
}

#[test]
fn leader_endpoint_matches_request_listener() {
    let endpoint = |published: &PublishedState, ctx: &FetchContext<'_>| {
        let (FetchDecision::Park(response, _) | FetchDecision::Hold(response, _)) =
            decide(&request(AT_END), published, ctx)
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
    let other = follower(Some(OTHER_ID));
    assert_eq!(endpoint(&other, &via_listener("CONTROLLER")), endpoint_at(9093));
    assert_eq!(endpoint(&other, &via_listener("SECURE")), endpoint_at(9094));
    assert_eq!(endpoint(&other, &via_listener("UNKNOWN")), endpoint_at(9093));
    assert_eq!(endpoint(&other, &FetchContext { version: 16, ..fetch_context() }), None);
    // A leader without known endpoints is not named.
    let mut unknown_leader = follower(Some(4000));
    assert_eq!(endpoint(&unknown_leader, &fetch_context()), None);
    check(&unknown_leader, AT_END, "hold 50, error 6 hw -1 leader -1@5");
    unknown_leader.quorum.voters = Default::default();
    check(&unknown_leader, AT_END, "hold 50, error 6 hw -1 leader -1@5");
}

#[test]
fn only_consumers_read_below_log_start() {
    use crate::feed::metadata_log::MetadataLog;
    use crate::feed::metadata_log::tests::Store;

    let mut published = with_snapshots(leader(), &[(5, 22)]);
    let history = Store(published.log.slice(4, usize::MAX).unwrap());
    published.log =
        MetadataLog::new(24, published.log.epochs().clone(), std::sync::Arc::new(history));
    let gets_records = |replica, offset, last_epoch| {
        let mut request = request(FetchParams { offset, last_epoch, high_watermark: -1, ..AT_END });
        request.replica_state.replica_id = BrokerId(replica);
        matches!(decide(&request, &published, &fetch_context()), FetchDecision::Records { .. })
    };
    assert!(gets_records(-1, 4, 2) && gets_records(-1, 12, 4));
    assert!(!gets_records(1, 12, 4), "a replica gets the snapshot");
    assert!(!gets_records(-1, 2, 2), "the history begins later");
    assert!(!gets_records(-1, 12, 3), "its log is another one");
    assert!(gets_records(HISTORY_READER.0, 12, 4));
    assert!(!gets_records(HISTORY_READER.0, 0, 0), "the history begins with a snapshot");
}
