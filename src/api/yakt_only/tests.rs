use super::*;
use crate::features::{METADATA_VERSION_MAX, METADATA_VERSION_MIN};
use crate::image::BrokerStatus;
use crate::rules::test_cluster::{NODE, TestCluster, topic_id};

fn register(id: i32) -> RegisterSessionlessBroker {
    RegisterSessionlessBroker {
        broker_id: id,
        host: None,
        port: None,
        security_protocol: 0,
        rack: None,
        fenced: false,
    }
}

fn change(incarnation_id: Uuid) -> UpdateSessionlessBroker {
    UpdateSessionlessBroker {
        incarnation_id,
        host: None,
        port: None,
        security_protocol: None,
        status: None,
    }
}

/// Decides and applies the request; returns the records and the incarnation id of the broker, if any.
#[track_caller]
fn make(fixture: &mut TestCluster, request: YaktRequest) -> (Vec<String>, Uuid) {
    let decision = request.decide(&fixture.ctx(0)).expect("it is allowed");
    let done = fixture.apply(decision);
    let YaktResponse::Broker { incarnation_id, .. } = done else {
        return (fixture.written(), Uuid::nil());
    };
    (fixture.written(), incarnation_id)
}

#[track_caller]
fn refused(fixture: &TestCluster, request: YaktRequest, code: ResponseError) {
    let refusal = request.decide(&fixture.ctx(0)).expect_err("it is refused");
    assert_eq!(refusal.code, code, "{refusal}");
}

#[test]
fn a_broker_without_a_process_is_registered_changed_and_unregistered() {
    let mut fixture = TestCluster::new().begin();
    let epoch = fixture.image.end_offset();
    let (written, life) = make(&mut fixture, YaktRequest::RegisterBroker(register(7)));
    assert_eq!(written, [format!("register 7 epoch={epoch} unfenced")]);
    let registered = fixture.image.broker(7.into()).expect("it is there");
    assert!(registered.end_points.is_empty() && registered.log_dirs.len() == 1);
    assert!(fixture.image.is_sessionless(7.into()) && !fixture.live.is_tracked(7.into()));
    let state = |fixture: &TestCluster| {
        let life = fixture.image.incarnation(life).expect("its life is kept");
        (fixture.image.status(life), life.changes)
    };
    assert_eq!(state(&fixture), (BrokerStatus::Alive, 0));

    let fenced =
        UpdateSessionlessBroker { status: Some(SessionlessStatus::Fenced), ..change(life) };
    let (written, _) = make(&mut fixture, YaktRequest::ChangeBroker(fenced));
    assert_eq!(written, ["broker 7 fenced=1"]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 1));

    // Changes of address and status together are one change.
    let moved = UpdateSessionlessBroker {
        host: Some("h".to_owned()),
        port: Some(9092),
        status: Some(SessionlessStatus::Alive),
        ..change(life)
    };
    let (written, _) = make(&mut fixture, YaktRequest::ChangeBroker(moved.clone()));
    assert_eq!(written, [format!("register 7 epoch={epoch} unfenced")]);
    assert_eq!(state(&fixture), (BrokerStatus::Alive, 2));
    let (written, _) = make(
        &mut fixture,
        YaktRequest::ChangeBroker(UpdateSessionlessBroker {
            status: Some(SessionlessStatus::Fenced),
            ..moved
        }),
    );
    assert_eq!(written, [format!("register 7 epoch={epoch} fenced")]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 3));
    assert!(fixture.image.is_sessionless(7.into()), "a change keeps it so");
    assert_eq!(fixture.image.broker(7.into()).expect("it is there").end_points[0].host, "h");

    // An empty change also counts as a change.
    let (written, _) = make(&mut fixture, YaktRequest::ChangeBroker(change(life)));
    assert_eq!(written, ["broker 7 fenced=1"]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 4));

    let closed =
        UpdateSessionlessBroker { status: Some(SessionlessStatus::Closed), ..change(life) };
    let (written, _) = make(&mut fixture, YaktRequest::ChangeBroker(closed.clone()));
    assert_eq!(written, ["unregister 7"]);
    assert_eq!(state(&fixture).0, BrokerStatus::Closed);
    refused(&fixture, YaktRequest::ChangeBroker(closed), ResponseError::InvalidRequest);
    make(&mut fixture, YaktRequest::RegisterBroker(register(7)));
}

#[test]
fn every_change_of_a_broker_can_be_written_at_every_metadata_version() {
    for level in METADATA_VERSION_MIN..=METADATA_VERSION_MAX {
        let mut fixture = TestCluster::at(level);
        let (_, life) = make(&mut fixture, YaktRequest::RegisterBroker(register(7)));
        let (fenced, alive) = (Some(SessionlessStatus::Fenced), Some(SessionlessStatus::Alive));
        for status in [None, fenced, None, alive, Some(SessionlessStatus::Closed)] {
            let request = UpdateSessionlessBroker { status, ..change(life) };
            let decision = request.decide(&fixture.ctx(0)).expect("it is allowed");
            for record in &decision.records {
                record.encode(level, &mut BytesMut::new()).expect("brokers can read it");
            }
            fixture.apply(decision);
        }
    }
}

#[test]
fn ids_in_use_and_half_addresses_are_refused() {
    let fixture = TestCluster::new().brokers(1);
    let taken = ResponseError::DuplicateBrokerRegistration;
    refused(&fixture, YaktRequest::RegisterBroker(register(1)), taken);
    refused(
        &fixture,
        YaktRequest::RegisterBroker(register(NODE.0)),
        ResponseError::InvalidRegistration,
    );
    refused(
        &fixture,
        YaktRequest::RegisterBroker(register(-1)),
        ResponseError::InvalidRegistration,
    );
    let half = RegisterSessionlessBroker { host: Some("h".to_owned()), ..register(5) };
    refused(&fixture, YaktRequest::RegisterBroker(half), ResponseError::InvalidRegistration);
    let unknown = RegisterSessionlessBroker { security_protocol: 9, ..register(5) };
    refused(&fixture, YaktRequest::RegisterBroker(unknown), ResponseError::InvalidRegistration);
    let nobody = YaktRequest::ChangeBroker(change(Uuid::from_u128(1)));
    refused(&fixture, nobody, ResponseError::BrokerIdNotRegistered);
    let with_session = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    refused(
        &fixture,
        YaktRequest::ChangeBroker(change(with_session)),
        ResponseError::InvalidRequest,
    );
}

#[test]
fn partitions_of_a_sessionless_broker_follow_its_status() {
    // Without eligible leader replicas, the partition waits for its last ISR member, even if that is
    // unregistered.
    let mut fixture = TestCluster::at(20).brokers(1).begin();
    let (_, life) = make(&mut fixture, YaktRequest::RegisterBroker(register(7)));
    make(&mut fixture, YaktRequest::CreateTopic(CreateEmptyTopic { name: "t".to_owned() }));
    let topic = fixture.image.topic_by_name("t").expect("it is there");
    assert_eq!(topic.partition_count(), 0);
    let partition = CreateOnePartition {
        topic_id: topic.id(),
        index: 4,
        replicas: vec![7],
        isr: vec![],
        leader: None,
    };
    make(&mut fixture, YaktRequest::CreatePartition(partition));
    let leader = |fixture: &TestCluster| {
        let topic = fixture.image.topic_by_name("t").expect("it is there");
        topic.partition(4).expect("it is there").leader().map(|id| id.0)
    };
    assert_eq!(leader(&fixture), Some(7));
    let moved = |status| {
        let (host, port) = (Some("h".to_owned()), Some(1));
        YaktRequest::ChangeBroker(UpdateSessionlessBroker {
            host,
            port,
            status: Some(status),
            ..change(life)
        })
    };
    let (written, _) = make(&mut fixture, moved(SessionlessStatus::Fenced));
    assert_eq!(written.len(), 2, "the leadership goes before the fence: {written:?}");
    assert_eq!(leader(&fixture), None);
    make(&mut fixture, moved(SessionlessStatus::Alive));
    assert_eq!(leader(&fixture), Some(7));
    make(&mut fixture, moved(SessionlessStatus::Closed));
    assert_eq!(leader(&fixture), None);
    let (written, _) = make(&mut fixture, YaktRequest::RegisterBroker(register(7)));
    assert_eq!(written.len(), 2, "it leads again what waited for it: {written:?}");
    assert_eq!(leader(&fixture), Some(7));
}

#[test]
fn topics_and_partitions_are_checked() {
    let fixture = TestCluster::new().brokers(3).topic("t", &[&[1, 2]]).fenced(&[3]);
    let name = |name: &str| YaktRequest::CreateTopic(CreateEmptyTopic { name: name.to_owned() });
    refused(&fixture, name("t"), ResponseError::TopicAlreadyExists);
    refused(&fixture, name("bad name"), ResponseError::InvalidTopicException);
    refused(&fixture, name("__cluster_metadata"), ResponseError::InvalidRequest);

    let good = CreateOnePartition {
        topic_id: topic_id("t"),
        index: 1,
        replicas: vec![2, 1],
        isr: vec![1],
        leader: Some(1),
    };
    assert!(YaktRequest::CreatePartition(good.clone()).decide(&fixture.ctx(0)).is_ok());
    let cases = [
        (
            CreateOnePartition { topic_id: Uuid::from_u128(5), ..good.clone() },
            ResponseError::UnknownTopicId,
        ),
        (CreateOnePartition { index: 0, ..good.clone() }, ResponseError::InvalidPartitions),
        (CreateOnePartition { index: -1, ..good.clone() }, ResponseError::InvalidRequest),
        (
            CreateOnePartition { replicas: vec![], ..good.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { replicas: vec![1, 9], ..good.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { isr: vec![3], ..good.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { isr: vec![1, 1], ..good.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { leader: Some(2), ..good.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { replicas: vec![3], isr: vec![], leader: None, ..good.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { replicas: vec![3, 1], isr: vec![3], leader: None, ..good },
            ResponseError::InvalidReplicaAssignment,
        ),
    ];
    for (request, code) in cases {
        refused(&fixture, YaktRequest::CreatePartition(request), code);
    }
}

#[test]
fn replicas_are_moved_by_reassignments() {
    let fixture = || TestCluster::new().brokers(3).topic("t", &[&[1, 2]]).begin();
    let moved = |adding: &[i32], removing: &[i32]| {
        YaktRequest::MoveReplicas(ChangeReplicas {
            topic_id: None,
            index: 0,
            adding: adding.to_vec(),
            removing: removing.to_vec(),
        })
    };
    let mut added = fixture();
    let (written, _) = make(&mut added, moved(&[3], &[]));
    assert_eq!(written, ["t-0 replicas=[1, 2, 3] adding=[3] directories=[101, 102, 103]"]);
    let (written, _) = make(&mut added, moved(&[], &[3]));
    assert_eq!(written, ["t-0 leader=1 replicas=[1, 2] adding=[] directories=[101, 102]"]);

    let (written, _) = make(&mut fixture(), moved(&[], &[1]));
    assert_eq!(written, ["t-0 isr=[2] leader=2 replicas=[2] directories=[102]"]);

    let wrong = ResponseError::InvalidReplicaAssignment;
    for (adding, removing) in [
        (vec![], vec![]),
        (vec![1], vec![]),
        (vec![], vec![3]),
        (vec![], vec![1, 2]),
        (vec![9], vec![]),
    ] {
        refused(&fixture(), moved(&adding, &removing), wrong);
    }
    let two = TestCluster::new().brokers(3).topic("t", &[&[1]]).topic("u", &[&[1]]);
    refused(&two, moved(&[2], &[]), ResponseError::InvalidRequest);
    let none = TestCluster::new().brokers(3);
    refused(&none, moved(&[2], &[]), ResponseError::UnknownTopicOrPartition);
}

#[test]
fn kafkas_own_requests_go_by_their_own_decisions() {
    let mut fixture = TestCluster::new().brokers(1).begin();
    let incarnation_id = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    let allocate = YaktRequest::AllocateProducerIds { incarnation_id };
    let decision = allocate.decide(&fixture.ctx(0)).expect("it is allowed");
    assert_eq!(fixture.apply(decision), YaktResponse::ProducerIds { first: 0 });
    let unregister = YaktRequest::UnregisterBroker { incarnation_id };
    let decision = unregister.decide(&fixture.ctx(0)).expect("it is allowed");
    assert_eq!(fixture.apply(decision), YaktResponse::Unregistered);
    assert_eq!(fixture.written(), ["producer ids of 1 below 1000", "unregister 1"]);
    assert_eq!(allocate.decide(&fixture.ctx(0)).expect_err("it is CLOSED").http_status(), 403);
    refused(&fixture, unregister, ResponseError::InvalidRequest);
    let nobody = YaktRequest::UnregisterBroker { incarnation_id: Uuid::nil() };
    refused(&fixture, nobody, ResponseError::BrokerIdNotRegistered);
}

#[test]
fn a_refusal_goes_there_and_back() {
    let request = YaktRequest::RegisterBroker(register(7));
    let refused = request.refuse(&refusal::invalid_request("no"));
    assert_eq!(YaktResponse::of(Ok(refused)), Err(refusal::invalid_request("no")));
}

#[test]
fn https_callers_need_the_acls_of_the_equivalent_kafka_requests() {
    let mut fixture = TestCluster::new().brokers(1).topic("t", &[&[1]]);
    fixture.settings.authorizer_is_set = true;
    let life = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    let topic = CreateEmptyTopic { name: "new".to_owned() };
    let partition = CreateOnePartition {
        topic_id: topic_id("t"),
        index: 1,
        replicas: vec![1],
        isr: Vec::new(),
        leader: None,
    };
    let back = RestoreTopic {
        name: "back".to_owned(),
        topic_id: Uuid::from_u128(99),
        partitions: vec![RestoredPartition { replicas: vec![1], ..RestoredPartition::default() }],
        ..RestoreTopic::default()
    };
    let changes = [
        (YaktRequest::RestoreTopic(back), 31),
        (YaktRequest::RegisterBroker(register(7)), 31),
        (YaktRequest::UnregisterBroker { incarnation_id: life }, 31),
        (YaktRequest::AllocateProducerIds { incarnation_id: life }, 31),
        (YaktRequest::CreateTopic(topic), 29),
        (YaktRequest::CreatePartition(partition), 29),
        (YaktRequest::Nothing, 0),
    ];
    for (change, expected) in changes {
        for (listener, expected) in [("HTTPS", expected), (crate::rules::Caller::HTTP, 0)] {
            fixture.caller.listener = listener.to_owned();
            let decided = AnyWriteRequest::decide(&change, &fixture.ctx(0));
            let code = decided.err().map_or(0, |refusal| refusal.code());
            assert_eq!(code, expected, "{change:?} by {listener}");
        }
    }
}
