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
fn apply_request(fixture: &mut TestCluster, request: YaktRequest) -> (Vec<String>, Uuid) {
    let decision = request.decide(&fixture.ctx(0)).expect("it is allowed");
    let response = fixture.apply(decision);
    let YaktResponse::Broker { incarnation_id, .. } = response else {
        return (fixture.take_records(), Uuid::nil());
    };
    (fixture.take_records(), incarnation_id)
}

#[track_caller]
fn check_rejected(fixture: &TestCluster, request: YaktRequest, code: ResponseError) {
    let refusal = request.decide(&fixture.ctx(0)).expect_err("it is refused");
    assert_eq!(refusal.code, code, "{refusal}");
}

#[test]
fn sessionless_broker_is_registered_changed_and_unregistered() {
    let mut fixture = TestCluster::new().clear_records();
    let epoch = fixture.image.end_offset();
    let (written, incarnation_id) =
        apply_request(&mut fixture, YaktRequest::RegisterBroker(register(7)));
    assert_eq!(written, [format!("register 7 epoch={epoch} unfenced")]);
    let registered = fixture.image.broker(7.into()).expect("it is there");
    assert!(registered.end_points.is_empty() && registered.log_dirs.len() == 1);
    assert!(fixture.image.is_sessionless(7.into()) && !fixture.soft_state.is_tracked(7.into()));
    let state = |fixture: &TestCluster| {
        let incarnation = fixture.image.incarnation(incarnation_id).expect("its life is kept");
        (fixture.image.status(incarnation), incarnation.changes)
    };
    assert_eq!(state(&fixture), (BrokerStatus::Alive, 0));

    let fenced = UpdateSessionlessBroker {
        status: Some(SessionlessStatus::Fenced),
        ..change(incarnation_id)
    };
    let (written, _) = apply_request(&mut fixture, YaktRequest::ChangeBroker(fenced));
    assert_eq!(written, ["broker 7 fenced=1"]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 1));

    // Changes of address and status together are one change.
    let new_address = UpdateSessionlessBroker {
        host: Some("h".to_owned()),
        port: Some(9092),
        status: Some(SessionlessStatus::Alive),
        ..change(incarnation_id)
    };
    let (written, _) = apply_request(&mut fixture, YaktRequest::ChangeBroker(new_address.clone()));
    assert_eq!(written, [format!("register 7 epoch={epoch} unfenced")]);
    assert_eq!(state(&fixture), (BrokerStatus::Alive, 2));
    let (written, _) = apply_request(
        &mut fixture,
        YaktRequest::ChangeBroker(UpdateSessionlessBroker {
            status: Some(SessionlessStatus::Fenced),
            ..new_address
        }),
    );
    assert_eq!(written, [format!("register 7 epoch={epoch} fenced")]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 3));
    assert!(fixture.image.is_sessionless(7.into()), "a change keeps it so");
    assert_eq!(fixture.image.broker(7.into()).expect("it is there").end_points[0].host, "h");

    // An empty change also counts as a change.
    let (written, _) =
        apply_request(&mut fixture, YaktRequest::ChangeBroker(change(incarnation_id)));
    assert_eq!(written, ["broker 7 fenced=1"]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 4));

    let closed = UpdateSessionlessBroker {
        status: Some(SessionlessStatus::Closed),
        ..change(incarnation_id)
    };
    let (written, _) = apply_request(&mut fixture, YaktRequest::ChangeBroker(closed.clone()));
    assert_eq!(written, ["unregister 7"]);
    assert_eq!(state(&fixture).0, BrokerStatus::Closed);
    check_rejected(&fixture, YaktRequest::ChangeBroker(closed), ResponseError::InvalidRequest);
    apply_request(&mut fixture, YaktRequest::RegisterBroker(register(7)));
}

#[test]
fn broker_changes_encode_at_every_metadata_version() {
    for level in METADATA_VERSION_MIN..=METADATA_VERSION_MAX {
        let mut fixture = TestCluster::at_version(level);
        let (_, incarnation_id) =
            apply_request(&mut fixture, YaktRequest::RegisterBroker(register(7)));
        let fenced = Some(SessionlessStatus::Fenced);
        let alive = Some(SessionlessStatus::Alive);
        for status in [None, fenced, None, alive, Some(SessionlessStatus::Closed)] {
            let request = UpdateSessionlessBroker { status, ..change(incarnation_id) };
            let decision = request.decide(&fixture.ctx(0)).expect("it is allowed");
            for record in &decision.records {
                record.encode(level, &mut BytesMut::new()).expect("brokers can read it");
            }
            fixture.apply(decision);
        }
    }
}

#[test]
fn used_ids_and_incomplete_addresses_are_rejected() {
    let fixture = TestCluster::new().brokers(1);
    let duplicate = ResponseError::DuplicateBrokerRegistration;
    check_rejected(&fixture, YaktRequest::RegisterBroker(register(1)), duplicate);
    check_rejected(
        &fixture,
        YaktRequest::RegisterBroker(register(NODE.0)),
        ResponseError::InvalidRegistration,
    );
    check_rejected(
        &fixture,
        YaktRequest::RegisterBroker(register(-1)),
        ResponseError::InvalidRegistration,
    );
    let without_port = RegisterSessionlessBroker { host: Some("h".to_owned()), ..register(5) };
    check_rejected(
        &fixture,
        YaktRequest::RegisterBroker(without_port),
        ResponseError::InvalidRegistration,
    );
    let unknown = RegisterSessionlessBroker { security_protocol: 9, ..register(5) };
    check_rejected(
        &fixture,
        YaktRequest::RegisterBroker(unknown),
        ResponseError::InvalidRegistration,
    );
    let unknown_broker = YaktRequest::ChangeBroker(change(Uuid::from_u128(1)));
    check_rejected(&fixture, unknown_broker, ResponseError::BrokerIdNotRegistered);
    let with_session = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    check_rejected(
        &fixture,
        YaktRequest::ChangeBroker(change(with_session)),
        ResponseError::InvalidRequest,
    );
}

#[test]
fn partitions_of_a_sessionless_broker_follow_its_status() {
    // Without eligible leader replicas, the partition waits for its last ISR member, even if that is
    // unregistered.
    let mut fixture = TestCluster::at_version(20).brokers(1).clear_records();
    let (_, incarnation_id) = apply_request(&mut fixture, YaktRequest::RegisterBroker(register(7)));
    apply_request(
        &mut fixture,
        YaktRequest::CreateTopic(CreateEmptyTopic { name: "t".to_owned() }),
    );
    let topic = fixture.image.topic_by_name("t").expect("it is there");
    assert_eq!(topic.partition_count(), 0);
    let partition = CreateOnePartition {
        topic_id: topic.id(),
        index: 4,
        replicas: vec![7],
        isr: vec![],
        leader: None,
    };
    apply_request(&mut fixture, YaktRequest::CreatePartition(partition));
    let leader = |fixture: &TestCluster| {
        let topic = fixture.image.topic_by_name("t").expect("it is there");
        topic.partition(4).expect("it is there").leader().map(|id| id.0)
    };
    assert_eq!(leader(&fixture), Some(7));
    let update = |status| {
        let host = Some("h".to_owned());
        let port = Some(1);
        YaktRequest::ChangeBroker(UpdateSessionlessBroker {
            host,
            port,
            status: Some(status),
            ..change(incarnation_id)
        })
    };
    let (written, _) = apply_request(&mut fixture, update(SessionlessStatus::Fenced));
    assert_eq!(written.len(), 2, "the leadership goes before the fence: {written:?}");
    assert_eq!(leader(&fixture), None);
    apply_request(&mut fixture, update(SessionlessStatus::Alive));
    assert_eq!(leader(&fixture), Some(7));
    apply_request(&mut fixture, update(SessionlessStatus::Closed));
    assert_eq!(leader(&fixture), None);
    let (written, _) = apply_request(&mut fixture, YaktRequest::RegisterBroker(register(7)));
    assert_eq!(written.len(), 2, "it leads again what waited for it: {written:?}");
    assert_eq!(leader(&fixture), Some(7));
}

#[test]
fn topics_and_partitions_are_checked() {
    let fixture = TestCluster::new().brokers(3).topic("t", &[&[1, 2]]).fenced(&[3]);
    let name = |name: &str| YaktRequest::CreateTopic(CreateEmptyTopic { name: name.to_owned() });
    check_rejected(&fixture, name("t"), ResponseError::TopicAlreadyExists);
    check_rejected(&fixture, name("bad name"), ResponseError::InvalidTopicException);
    check_rejected(&fixture, name("__cluster_metadata"), ResponseError::InvalidRequest);

    let valid = CreateOnePartition {
        topic_id: topic_id("t"),
        index: 1,
        replicas: vec![2, 1],
        isr: vec![1],
        leader: Some(1),
    };
    assert!(YaktRequest::CreatePartition(valid.clone()).decide(&fixture.ctx(0)).is_ok());
    let cases = [
        (
            CreateOnePartition { topic_id: Uuid::from_u128(5), ..valid.clone() },
            ResponseError::UnknownTopicId,
        ),
        (CreateOnePartition { index: 0, ..valid.clone() }, ResponseError::InvalidPartitions),
        (CreateOnePartition { index: -1, ..valid.clone() }, ResponseError::InvalidRequest),
        (
            CreateOnePartition { replicas: vec![], ..valid.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { replicas: vec![1, 9], ..valid.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { isr: vec![3], ..valid.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { isr: vec![1, 1], ..valid.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { leader: Some(2), ..valid.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { replicas: vec![3], isr: vec![], leader: None, ..valid.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { replicas: vec![3, 1], isr: vec![3], leader: None, ..valid },
            ResponseError::InvalidReplicaAssignment,
        ),
    ];
    for (request, code) in cases {
        check_rejected(&fixture, YaktRequest::CreatePartition(request), code);
    }
}

#[test]
fn replicas_are_moved_by_reassignments() {
    let fixture = || TestCluster::new().brokers(3).topic("t", &[&[1, 2]]).clear_records();
    let reassign = |adding: &[i32], removing: &[i32]| {
        YaktRequest::MoveReplicas(ChangeReplicas {
            topic_id: None,
            index: 0,
            adding: adding.to_vec(),
            removing: removing.to_vec(),
        })
    };
    let mut added = fixture();
    let (written, _) = apply_request(&mut added, reassign(&[3], &[]));
    assert_eq!(written, ["t-0 replicas=[1, 2, 3] adding=[3] directories=[101, 102, 103]"]);
    let (written, _) = apply_request(&mut added, reassign(&[], &[3]));
    assert_eq!(written, ["t-0 leader=1 replicas=[1, 2] adding=[] directories=[101, 102]"]);

    let (written, _) = apply_request(&mut fixture(), reassign(&[], &[1]));
    assert_eq!(written, ["t-0 isr=[2] leader=2 replicas=[2] directories=[102]"]);

    let invalid_assignment = ResponseError::InvalidReplicaAssignment;
    for (adding, removing) in [
        (vec![], vec![]),
        (vec![1], vec![]),
        (vec![], vec![3]),
        (vec![], vec![1, 2]),
        (vec![9], vec![]),
    ] {
        check_rejected(&fixture(), reassign(&adding, &removing), invalid_assignment);
    }
    let two_topics = TestCluster::new().brokers(3).topic("t", &[&[1]]).topic("u", &[&[1]]);
    check_rejected(&two_topics, reassign(&[2], &[]), ResponseError::InvalidRequest);
    let no_topics = TestCluster::new().brokers(3);
    check_rejected(&no_topics, reassign(&[2], &[]), ResponseError::UnknownTopicOrPartition);
}

#[test]
fn allocation_and_unregistration_use_kafka_handlers() {
    let mut fixture = TestCluster::new().brokers(1).clear_records();
    let incarnation_id = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    let allocate = YaktRequest::AllocateProducerIds { incarnation_id };
    let decision = allocate.decide(&fixture.ctx(0)).expect("it is allowed");
    assert_eq!(fixture.apply(decision), YaktResponse::ProducerIds { first: 0 });
    let unregister = YaktRequest::UnregisterBroker { incarnation_id };
    let decision = unregister.decide(&fixture.ctx(0)).expect("it is allowed");
    assert_eq!(fixture.apply(decision), YaktResponse::Unregistered);
    assert_eq!(fixture.take_records(), ["producer ids of 1 below 1000", "unregister 1"]);
    assert_eq!(allocate.decide(&fixture.ctx(0)).expect_err("it is CLOSED").http_status(), 403);
    check_rejected(&fixture, unregister, ResponseError::InvalidRequest);
    let unknown_broker = YaktRequest::UnregisterBroker { incarnation_id: Uuid::nil() };
    check_rejected(&fixture, unknown_broker, ResponseError::BrokerIdNotRegistered);
}

#[test]
fn refusal_round_trips_through_response() {
    let request = YaktRequest::RegisterBroker(register(7));
    let response = request.refuse(&refusal::invalid_request("no"));
    assert_eq!(YaktResponse::of(Ok(response)), Err(refusal::invalid_request("no")));
}

#[test]
fn https_callers_need_the_acls_of_the_equivalent_kafka_requests() {
    let mut fixture = TestCluster::new().brokers(1).topic("t", &[&[1]]);
    fixture.settings.authorizer_is_set = true;
    let incarnation_id = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    let topic = CreateEmptyTopic { name: "new".to_owned() };
    let partition = CreateOnePartition {
        topic_id: topic_id("t"),
        index: 1,
        replicas: vec![1],
        isr: Vec::new(),
        leader: None,
    };
    let restore = RestoreTopic {
        name: "back".to_owned(),
        topic_id: Uuid::from_u128(99),
        partitions: vec![RestoredPartition { replicas: vec![1], ..RestoredPartition::default() }],
        ..RestoreTopic::default()
    };
    let changes = [
        (YaktRequest::RestoreTopic(restore), 31),
        (YaktRequest::RegisterBroker(register(7)), 31),
        (YaktRequest::UnregisterBroker { incarnation_id }, 31),
        (YaktRequest::AllocateProducerIds { incarnation_id }, 31),
        (YaktRequest::CreateTopic(topic), 29),
        (YaktRequest::CreatePartition(partition), 29),
        (YaktRequest::Nothing, 0),
    ];
    for (change, expected) in changes {
        for (listener, expected) in [("HTTPS", expected), (crate::rules::Caller::HTTP, 0)] {
            fixture.caller.listener = listener.to_owned();
            let result = AnyWriteRequest::decide(&change, &fixture.ctx(0));
            let code = result.err().map_or(0, |refusal| refusal.code());
            assert_eq!(code, expected, "{change:?} by {listener}");
        }
    }
}
