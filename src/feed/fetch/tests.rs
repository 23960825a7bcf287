//! The order of the checks, the leader barrier, long polling, and responses that must never be sent.

use kafka_protocol::messages::fetch_request::{FetchTopic, ReplicaState};

use super::*;
use crate::feed::SuccessorQuorum;
use crate::feed::metadata_log::tests::batch;
use crate::feed::testing::{CLUSTER, ME, OTHER, fetch_context, follower, leader, with_snapshots};
use crate::ids::Voter;
use crate::records::control::ControlRecord;

/// The tested fields of a Fetch. The others are as a broker of version 18 sends them.
#[derive(Clone, Copy)]
struct Ask {
    epoch: Epoch,
    offset: Offset,
    last_epoch: Epoch,
    high_watermark: Offset,
    max_wait_ms: i32,
    max_bytes: i32,
}

/// A broker that has the whole log.
const AT_END: Ask = Ask {
    epoch: 5,
    offset: 24,
    last_epoch: 5,
    high_watermark: 24,
    max_wait_ms: 500,
    max_bytes: 1_048_576,
};

fn request(ask: Ask) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(ask.epoch)
        .with_fetch_offset(ask.offset)
        .with_last_fetched_epoch(ask.last_epoch)
        .with_high_watermark(ask.high_watermark);
    let topic =
        FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(1)))
        .with_max_wait_ms(ask.max_wait_ms)
        .with_max_bytes(ask.max_bytes)
        .with_topics(vec![topic])
}

/// A decision in one line: the action, the wait, the error, the high watermark and the contents.
fn line(verdict: &FetchDecision) -> String {
    let (what, response) = match verdict {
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
        return format!("{what}, top level {}", response.error_code);
    };
    let partition = &topic.partitions[0];
    let mut line =
        format!("{what}, error {} hw {}", partition.error_code, partition.high_watermark);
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
fn check(published: &PublishedState, ask: Ask, expected: &str) {
    assert_eq!(line(&decide(&request(ask), published, &fetch_context())), expected);
}

#[test]
fn a_request_for_something_else_is_refused_as_a_whole() {
    let top_level = |request: &FetchRequest| line(&decide(request, &leader(), &fetch_context()));
    let good = request(AT_END);
    let cluster = |id: &str| good.clone().with_cluster_id(Some(id.to_owned().into()));
    assert_eq!(top_level(&cluster("other")), "answer, top level 104");
    assert_eq!(top_level(&cluster(CLUSTER)), "park 500, error 0 hw 24 leader 3000@5");

    let topic = good.topics[0].clone();
    let two_partitions = vec![topic.partitions[0].clone(); 2];
    for topics in [
        vec![],
        vec![topic.clone(), topic.clone()],
        vec![topic.clone().with_topic_id(Uuid::from_u128(2))],
        vec![topic.clone().with_partitions(vec![])],
        vec![topic.clone().with_partitions(two_partitions)],
        vec![topic.clone().with_partitions(vec![FetchPartition::default().with_partition(1)])],
    ] {
        assert_eq!(top_level(&good.clone().with_topics(topics)), "answer, top level 42");
    }
    let both = cluster("other").with_topics(vec![]);
    assert_eq!(top_level(&both), "answer, top level 104", "the cluster id is looked at first");
}

#[test]
fn numbers_that_cannot_be_are_refused_before_leadership_is_looked_at() {
    let nobody = follower(None);
    let expected = "answer, error 42 hw -1 leader -1@5";
    check(&nobody, Ask { max_wait_ms: -1, ..AT_END }, expected);
    check(&nobody, Ask { offset: -1, ..AT_END }, expected);
    check(&nobody, Ask { last_epoch: -1, ..AT_END }, expected);
    check(&nobody, Ask { last_epoch: 6, ..AT_END }, expected);
}

#[test]
fn errors_about_leadership_are_held_unless_they_are_news() {
    let [other, nobody] = [follower(Some(OTHER)), follower(None)];
    let older = Ask { epoch: 4, last_epoch: 4, ..AT_END };
    let newer = Ask { epoch: 6, ..AT_END };
    check(&leader(), older, "answer, error 74 hw -1 leader 3000@5");
    check(&other, older, "answer, error 74 hw -1 leader 3001@5");
    check(&nobody, older, "answer, error 74 hw -1 leader -1@5");
    check(&leader(), newer, "hold 500, error 75 hw -1 leader 3000@5");
    check(&nobody, newer, "hold 500, error 75 hw -1 leader -1@5");
    check(&nobody, AT_END, "hold 500, error 6 hw -1 leader -1@5");
    check(&other, AT_END, "hold 50, error 6 hw -1 leader 3001@5");
    // Never longer than the request allows.
    check(&nobody, Ask { max_wait_ms: 20, ..AT_END }, "hold 20, error 6 hw -1 leader -1@5");
    check(&nobody, Ask { max_wait_ms: 9_000, ..AT_END }, "hold 500, error 6 hw -1 leader -1@5");
}

/// The log before that record may contain the migration to Kafka's controllers; then the epoch belongs to one
/// of those.
#[test]
fn a_leader_is_named_from_its_first_record_on() {
    let [mut other, mut itself] = [follower(Some(OTHER)), leader()];
    for published in [&mut other, &mut itself] {
        published.quorum.epoch = 6;
        check(published, AT_END, "hold 500, error 6 hw -1 leader -1@5");
        check(published, Ask { epoch: 6, ..AT_END }, "hold 500, error 75 hw -1 leader -1@5");
        published.quorum.active = false;
        check(published, AT_END, "hold 500, error 6 hw -1 leader -1@5");
        published.log.push(batch(24, 6, 1));
    }
    check(&other, AT_END, "answer, error 74 hw -1 leader 3001@6");
}

#[test]
fn a_quorum_that_was_given_away_ends_as_it_was_and_then_shows_the_way() {
    let voter = |id: i32| Voter {
        id: BrokerId(id),
        directory_id: Uuid::from_u128(id as u128),
        endpoints: leader().quorum.voters[0].endpoints.clone(),
    };
    let given = [
        ControlRecord::KRaftVoters(vec![voter(ME), voter(OTHER)]),
        ControlRecord::KRaftVoters(vec![voter(41), voter(42)]),
    ];
    // Elections among the old nodes do not matter: the quorum ended with leader ME in epoch 5.
    for (node, epoch) in [(ME, 5), (OTHER, 5), (OTHER, 7)] {
        let mut published = follower(Some(node));
        published.image.apply_control(0, 5, 0, &given).expect("they come first");
        (published.quorum.node_id, published.quorum.epoch) = (node, epoch);
        published.show_transferred_leader();
        check(&published, AT_END, "park 500, error 0 hw 24 leader 3000@5");
        check(&published, Ask { epoch: 6, ..AT_END }, "hold 500, error 75 hw -1 leader 3000@5");

        let mut successor = request(AT_END);
        successor.replica_state.replica_id = BrokerId(41);
        successor.topics[0].partitions[0].replica_directory_id = Uuid::from_u128(41);
        assert_eq!(line(&decide(&successor, &published, &fetch_context())), "close after 500");
        successor.topics[0].partitions[0].fetch_offset = 22;
        let rest = "records from 22 up to 1048576 bytes, error 0 hw 24 leader 3000@5";
        assert_eq!(line(&decide(&successor, &published, &fetch_context())), rest);

        let voters = vec![voter(41), voter(42)].into();
        published.successor = Some(SuccessorQuorum { epoch: 6, leader: BrokerId(42), voters });
        published.show_transferred_leader();
        check(&published, AT_END, "answer, error 74 hw -1 leader 42@6");
        // Only a response without an error makes a broker of Kafka 3.9 to 4.1 return to the leader.
        check(&published, Ask { epoch: 6, ..AT_END }, "hold 50, error 0 hw -1 leader 42@6");
        successor.topics[0].partitions[0].current_leader_epoch = 6;
        for voter_or_consumer in [41, -1] {
            successor.replica_state.replica_id = BrokerId(voter_or_consumer);
            let decision = line(&decide(&successor, &published, &fetch_context()));
            assert_eq!(decision, "hold 50, error 6 hw -1 leader 42@6");
        }
    }
}

#[test]
fn a_removed_voter_without_a_leader_closes_fetch_connections() {
    let mut nobody = follower(None);
    nobody.quorum.voters = std::sync::Arc::default();
    check(&nobody, AT_END, "close");
    check(&nobody, Ask { epoch: 6, ..AT_END }, "close");
    let mut other = follower(Some(OTHER));
    other.quorum.voters = std::sync::Arc::default();
    check(&other, AT_END, "hold 50, error 6 hw -1 leader -1@5");
}

#[test]
fn a_leader_before_its_barrier_says_nothing_real() {
    let mut published = leader();
    published.quorum.active = false;
    let nothing = "hold 500, error 0 hw -1 leader 3000@5";
    check(&published, AT_END, nothing);
    check(&published, Ask { offset: 0, last_epoch: 0, ..AT_END }, nothing);
    check(&published, Ask { offset: 99, ..AT_END }, nothing);
    check(&published, Ask { epoch: 4, last_epoch: 4, ..AT_END }, nothing);
    check(&published, Ask { epoch: 6, ..AT_END }, nothing);
    let published = with_snapshots(published, &[(2, 4)]);
    check(&published, Ask { offset: 0, last_epoch: 0, ..AT_END }, nothing);
    // A leader that cannot be named must not send this response either.
    for published in unnamed(&published) {
        check(&published, AT_END, "close");
        check(&published, Ask { offset: 0, last_epoch: 0, ..AT_END }, "close");
    }
}

/// This leader without being a voter, and without known endpoints.
fn unnamed(published: &PublishedState) -> [PublishedState; 2] {
    let [me, other] = published.quorum.voters.as_slice() else { panic!("there are two voters") };
    [other.clone(), Voter { endpoints: Vec::new(), ..me.clone() }].map(|only| {
        let mut published = published.clone();
        published.quorum.voters = vec![only].into();
        published
    })
}

#[test]
fn a_leader_that_took_itself_out_sends_askers_away() {
    let published = with_snapshots(leader(), &[(2, 4)]);
    for published in unnamed(&published) {
        check(&published, AT_END, "close");
        check(&published, Ask { offset: 4, last_epoch: 2, ..AT_END }, "close");
        check(&published, Ask { offset: 0, last_epoch: 0, ..AT_END }, "close");
    }
}

#[test]
fn a_leader_without_its_quorum_closes() {
    let decide_at = |published: &PublishedState, ms| {
        let asked = FetchContext { now: Ticks(0).plus_ms(ms), ..fetch_context() };
        line(&decide(&request(AT_END), published, &asked))
    };
    let good = "park 500, error 0 hw 24 leader 3000@5";
    assert_eq!(decide_at(&leader(), 3_000), good);
    assert_eq!(decide_at(&leader(), 3_001), "close");
    let mut alone = leader();
    let me = alone.quorum.voters[0].clone();
    alone.quorum.voters = vec![me].into();
    assert_eq!(decide_at(&alone, 1_000_000), good);
    assert_eq!(
        decide_at(&follower(Some(OTHER)), 1_000_000),
        "hold 50, error 6 hw -1 leader 3001@5"
    );
}

#[test]
fn an_empty_replica_takes_the_snapshot_where_there_is_one() {
    let empty = Ask { offset: 0, last_epoch: 0, high_watermark: -1, ..AT_END };
    check(&leader(), empty, "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5");
    let bootstrap = with_snapshots(leader(), &[(0, 0)]);
    check(&bootstrap, empty, "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5");
    let published = with_snapshots(leader(), &[(2, 4), (4, 14)]);
    check(&published, empty, "answer, error 0 hw 24 snapshot 14@4 leader 3000@5");
}

#[test]
fn a_replica_behind_the_log_takes_the_newest_snapshot() {
    let published = with_snapshots(leader(), &[(4, 12), (4, 16)]);
    let snapshot = "answer, error 0 hw 24 snapshot 16@4 leader 3000@5";
    let ask = |offset, last_epoch| Ask { offset, last_epoch, high_watermark: -1, ..AT_END };
    check(&published, ask(10, 2), snapshot); // below the log start offset
    // Admitted brokers with a diverged log also get the snapshot.
    let let_in = |offset, last_epoch| {
        let asked = FetchContext { trust: DivergenceStatus::Admitted, ..fetch_context() };
        line(&decide(&request(ask(offset, last_epoch)), &published, &asked))
    };
    assert_eq!(let_in(12, 2), snapshot, "at its start, in another epoch");
    assert_eq!(let_in(14, 3), snapshot, "an epoch before the oldest snapshot's");
    let records =
        |from| format!("records from {from} up to 1048576 bytes, error 0 hw 24 leader 3000@5");
    check(&published, ask(12, 4), &records(12));
    check(&published, ask(20, 4), &records(20));
}

/// Checks a broker at this position, with this status.
fn check_trusted(trust: DivergenceStatus, ask: Ask, expected: &str) {
    let asked = FetchContext { trust, ..fetch_context() };
    assert_eq!(line(&decide(&request(ask), &leader(), &asked)), expected, "{trust:?}");
}

#[test]
fn a_broker_that_knows_more_gets_nothing() {
    let ask = |offset, last_epoch| Ask { offset, last_epoch, high_watermark: -1, ..AT_END };
    let ahead = |end| format!("ahead of {end} 500, error 0 hw -1 leader 3000@5");
    check(&leader(), ask(12, 2), &ahead("10@2")); // epoch 2 was shorter here
    check(&leader(), ask(15, 3), &ahead("10@2")); // there was no epoch 3
    check(&leader(), ask(30, 5), &ahead("24@5")); // beyond the end of this log
    check(&leader(), ask(3, 1), &ahead("0@1")); // before the first epoch of this log
    check(&leader(), Ask { high_watermark: 30, ..ask(30, 5) }, &ahead("24@5"));
    // Loading a snapshot would also make the broker drop topics.
    let published = with_snapshots(leader(), &[(4, 12), (4, 16)]);
    check(&published, ask(11, 2), &ahead("10@2"));

    // The broker comes back with its metadata log deleted, but still has the data of the missing topics.
    let empty = Ask { offset: 0, last_epoch: 0, ..ask(0, 0) };
    let served = "records from 0 up to 1048576 bytes, error 0 hw 24 leader 3000@5";
    check_trusted(DivergenceStatus::NotDiverged, empty, served);
    check_trusted(DivergenceStatus::Blocked, empty, &ahead("0@0"));
    check_trusted(DivergenceStatus::Admitted, empty, served);
    // Its log agrees with this one again.
    check_trusted(DivergenceStatus::Blocked, AT_END, "park 500, error 0 hw 24 leader 3000@5");
}

#[test]
fn an_admitted_broker_learns_where_to_truncate_when_it_starts() {
    let ask = |high_watermark| Ask { offset: 12, last_epoch: 2, high_watermark, ..AT_END };
    let truncates = "answer, error 0 hw 24 diverging 10@2 leader 3000@5";
    let waits = "ahead of 10@2 500, error 0 hw -1 leader 3000@5";
    check_trusted(DivergenceStatus::Admitted, ask(-1), truncates);
    // A running broker would end its process when told to truncate, and would delete what a snapshot does not
    // contain.
    check_trusted(DivergenceStatus::Admitted, ask(0), waits);
    check_trusted(DivergenceStatus::Admitted, ask(12), waits);

    // Older versions do not send their high watermark, so it matters whether they were served before.
    let old = |fetched_before| {
        let asked = FetchContext {
            version: 17,
            fetched_before,
            trust: DivergenceStatus::Admitted,
            ..fetch_context()
        };
        line(&decide(&request(ask(i64::MAX)), &leader(), &asked))
    };
    assert_eq!([old(true), old(false)], [waits, truncates]);
}

#[test]
fn a_fetch_at_the_end_waits_unless_there_is_something_to_say() {
    check(&leader(), AT_END, "park 500, error 0 hw 24 leader 3000@5");
    check(&leader(), Ask { max_wait_ms: 0, ..AT_END }, "park 0, error 0 hw 24 leader 3000@5");
    check(&leader(), Ask { high_watermark: 23, ..AT_END }, "park 0, error 0 hw 24 leader 3000@5");
    check(&leader(), Ask { high_watermark: -1, ..AT_END }, "park 0, error 0 hw 24 leader 3000@5");
    check(
        &leader(),
        Ask { high_watermark: i64::MAX, ..AT_END },
        "park 500, error 0 hw 24 leader 3000@5",
    );
    let long = Ask { max_wait_ms: i32::MAX, ..AT_END };
    check(&leader(), long, "park 60000, error 0 hw 24 leader 3000@5");
    let old = FetchContext { version: 17, ..fetch_context() };
    let unknown = request(Ask { high_watermark: -1, ..AT_END });
    assert_eq!(line(&decide(&unknown, &leader(), &old)), "park 500, error 0 hw 24 leader 3000@5");
}

#[test]
fn sizes_are_bounded() {
    let ask = |max_bytes| Ask { offset: 4, last_epoch: 2, max_bytes, ..AT_END };
    check(&leader(), ask(10), "records from 4 up to 10 bytes, error 0 hw 24 leader 3000@5");
    check(&leader(), ask(-1), "records from 4 up to 0 bytes, error 0 hw 24 leader 3000@5");
    let most = format!("records from 4 up to {FETCH_BYTES_MAX} bytes, error 0 hw 24 leader 3000@5");
    check(&leader(), ask(i32::MAX), &most);
}

#[test]
fn a_replica_under_the_leaders_own_id_is_refused() {
    let state = ReplicaState::default().with_replica_id(BrokerId(ME));
    let mine = request(AT_END).with_replica_state(state);
    let FetchDecision::Hold(answer, _) = decide(&mine, &leader(), &fetch_context()) else {
        panic!("it is refused")
    };
    let named_nobody =
        FetchResponse::default().with_error_code(ResponseError::DuplicateBrokerRegistration.code());
    assert_eq!(answer, named_nobody);
    let consumer = request(AT_END).with_replica_state(ReplicaState::default());
    assert_eq!(
        line(&decide(&consumer, &leader(), &fetch_context())),
        "park 500, error 0 hw 24 leader 3000@5"
    );
}

#[test]
fn the_leader_is_named_as_the_listener_reaches_it() {
    let endpoint = |published: &PublishedState, asked: &FetchContext<'_>| {
        let (FetchDecision::Park(response, _) | FetchDecision::Hold(response, _)) =
            decide(&request(AT_END), published, asked)
        else {
            panic!("an answer without news waits")
        };
        response
            .node_endpoints
            .first()
            .map(|node| (node.node_id.0, node.host.to_string(), node.port))
    };
    let by = |listener| FetchContext { listener, ..fetch_context() };
    let at = |port| Some((OTHER, "h3001".to_owned(), port));
    let other = follower(Some(OTHER));
    assert_eq!(endpoint(&other, &by("CONTROLLER")), at(9093));
    assert_eq!(endpoint(&other, &by("SECURE")), at(9094));
    assert_eq!(endpoint(&other, &by("UNKNOWN")), at(9093));
    assert_eq!(endpoint(&other, &FetchContext { version: 16, ..fetch_context() }), None);
    // A leader without known endpoints is not named.
    let mut unknown_leader = follower(Some(4000));
    assert_eq!(endpoint(&unknown_leader, &fetch_context()), None);
    check(&unknown_leader, AT_END, "hold 50, error 6 hw -1 leader -1@5");
    unknown_leader.quorum.voters = Default::default();
    check(&unknown_leader, AT_END, "hold 50, error 6 hw -1 leader -1@5");
}

#[test]
fn only_a_consumer_continues_in_the_history_before_the_log_start() {
    use crate::feed::metadata_log::MetadataLog;
    use crate::feed::metadata_log::tests::Store;

    let mut published = with_snapshots(leader(), &[(5, 22)]);
    let history = Store(published.log.slice(4, usize::MAX).unwrap());
    published.log =
        MetadataLog::new(24, published.log.epochs().clone(), std::sync::Arc::new(history));
    let gets_records = |replica, offset, last_epoch| {
        let mut request = request(Ask { offset, last_epoch, high_watermark: -1, ..AT_END });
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
