mod stand_in_brokers;

use super::*;
use crate::base::features::{METADATA_VERSION_MAX, METADATA_VERSION_MIN};
use crate::image::BrokerStatus;
use crate::rules::test_cluster::{NODE, TestCluster, topic_id};

fn register_request(id: i32) -> RegisterSessionlessBroker {
    RegisterSessionlessBroker {
        broker_id: id,
        host: None,
        port: None,
        security_protocol: 0,
        rack: None,
        fenced: false,
    }
}

fn update_request(incarnation_id: Uuid) -> UpdateSessionlessBroker {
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
    let decision = request.decide(&fixture.decision_context(0)).expect("it is allowed");
    let response = fixture.apply_decision(decision);
    let YaktResponse::Broker { incarnation_id, .. } = response else {
        return (fixture.take_records(), Uuid::nil());
    };
    (fixture.take_records(), incarnation_id)
}

#[track_caller]
fn assert_rejected(fixture: &TestCluster, request: YaktRequest, code: ResponseError) {
    let refusal = request.decide(&fixture.decision_context(0)).expect_err("it is refused");
    assert_eq!(refusal.code, code, "{refusal}");
}

#[test]
fn sessionless_broker_is_registered_changed_and_unregistered() {
    let mut fixture = TestCluster::new().clear_records();
    let epoch = fixture.image.end_offset();
    let (written_records, incarnation_id) =
        apply_request(&mut fixture, YaktRequest::RegisterBroker(register_request(7)));
    assert_eq!(written_records, [format!("register 7 epoch={epoch} unfenced")]);
    let registration = fixture.image.broker(7.into()).expect("it is there");
    assert!(registration.end_points.is_empty() && registration.log_dirs.len() == 1);
    assert!(fixture.image.is_sessionless(7.into()) && !fixture.soft_state.is_tracked(7.into()));
    let state = |fixture: &TestCluster| {
        let incarnation = fixture.image.incarnation(incarnation_id).expect("its life is kept");
        (fixture.image.status(incarnation), incarnation.changes)
    };
    assert_eq!(state(&fixture), (BrokerStatus::Alive, 0));

    let fence_request = UpdateSessionlessBroker {
        status: Some(SessionlessStatus::Fenced),
        ..update_request(incarnation_id)
    };
    let (written_records, _) =
        apply_request(&mut fixture, YaktRequest::ChangeBroker(fence_request));
    assert_eq!(written_records, ["broker 7 fenced=1"]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 1));

    // Changes of address and status together are one change.
    let new_address = UpdateSessionlessBroker {
        host: Some("h".to_owned()),
        port: Some(9092),
        status: Some(SessionlessStatus::Alive),
        ..update_request(incarnation_id)
    };
    let (written_records, _) =
        apply_request(&mut fixture, YaktRequest::ChangeBroker(new_address.clone()));
    assert_eq!(written_records, [format!("register 7 epoch={epoch} unfenced")]);
    assert_eq!(state(&fixture), (BrokerStatus::Alive, 2));
    let (written_records, _) = apply_request(
        &mut fixture,
        YaktRequest::ChangeBroker(UpdateSessionlessBroker {
            status: Some(SessionlessStatus::Fenced),
            ..new_address
        }),
    );
    assert_eq!(written_records, [format!("register 7 epoch={epoch} fenced")]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 3));
    assert!(fixture.image.is_sessionless(7.into()), "a change keeps it so");
    assert_eq!(fixture.image.broker(7.into()).expect("it is there").end_points[0].host, "h");

    // An empty change also counts as a change.
    let (written_records, _) =
        apply_request(&mut fixture, YaktRequest::ChangeBroker(update_request(incarnation_id)));
    assert_eq!(written_records, ["broker 7 fenced=1"]);
    assert_eq!(state(&fixture), (BrokerStatus::Fenced, 4));

    let close_request = UpdateSessionlessBroker {
        status: Some(SessionlessStatus::Closed),
        ..update_request(incarnation_id)
    };
    let (written_records, _) =
        apply_request(&mut fixture, YaktRequest::ChangeBroker(close_request.clone()));
    assert_eq!(written_records, ["unregister 7"]);
    assert_eq!(state(&fixture).0, BrokerStatus::Closed);
    assert_rejected(
        &fixture,
        YaktRequest::ChangeBroker(close_request),
        ResponseError::InvalidRequest,
    );
    apply_request(&mut fixture, YaktRequest::RegisterBroker(register_request(7)));
}

#[test]
fn broker_changes_encode_at_every_metadata_version() {
    for level in METADATA_VERSION_MIN..=METADATA_VERSION_MAX {
        let mut fixture = TestCluster::at_version(level);
        let (_, incarnation_id) =
            apply_request(&mut fixture, YaktRequest::RegisterBroker(register_request(7)));
        let fenced_status = Some(SessionlessStatus::Fenced);
        let alive_status = Some(SessionlessStatus::Alive);
        for status in [None, fenced_status, None, alive_status, Some(SessionlessStatus::Closed)] {
            let request = UpdateSessionlessBroker { status, ..update_request(incarnation_id) };
            let decision = request.decide(&fixture.decision_context(0)).expect("it is allowed");
            for record in &decision.records {
                record.encode(level, &mut BytesMut::new()).expect("brokers can read it");
            }
            fixture.apply_decision(decision);
        }
    }
}

#[test]
fn used_ids_and_incomplete_addresses_are_rejected() {
    let fixture = TestCluster::new().with_brokers(1);
    let duplicate = ResponseError::DuplicateBrokerRegistration;
    assert_rejected(&fixture, YaktRequest::RegisterBroker(register_request(1)), duplicate);
    assert_rejected(
        &fixture,
        YaktRequest::RegisterBroker(register_request(NODE.0)),
        ResponseError::InvalidRegistration,
    );
    assert_rejected(
        &fixture,
        YaktRequest::RegisterBroker(register_request(-1)),
        ResponseError::InvalidRegistration,
    );
    let without_port =
        RegisterSessionlessBroker { host: Some("h".to_owned()), ..register_request(5) };
    assert_rejected(
        &fixture,
        YaktRequest::RegisterBroker(without_port),
        ResponseError::InvalidRegistration,
    );
    let unknown_protocol_request =
        RegisterSessionlessBroker { security_protocol: 9, ..register_request(5) };
    assert_rejected(
        &fixture,
        YaktRequest::RegisterBroker(unknown_protocol_request),
        ResponseError::InvalidRegistration,
    );
    let unknown_broker = YaktRequest::ChangeBroker(update_request(Uuid::from_u128(1)));
    assert_rejected(&fixture, unknown_broker, ResponseError::BrokerIdNotRegistered);
    let with_session = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    assert_rejected(
        &fixture,
        YaktRequest::ChangeBroker(update_request(with_session)),
        ResponseError::InvalidRequest,
    );
}

#[test]
fn partitions_of_a_sessionless_broker_follow_its_status() {
    // Without eligible leader replicas, the partition waits for its last ISR member, even if that is
    // unregistered.
    let mut fixture = TestCluster::at_version(20).with_brokers(1).clear_records();
    let (_, incarnation_id) =
        apply_request(&mut fixture, YaktRequest::RegisterBroker(register_request(7)));
    apply_request(
        &mut fixture,
        YaktRequest::CreateTopic(CreateEmptyTopic { name: "t".to_owned() }),
    );
    let topic = fixture.image.topic_by_name("t").expect("it is there");
    assert_eq!(topic.partition_count(), 0);
    let partition = CreateOnePartition {
        topic_id: topic.id(),
        index: 0,
        replicas: vec![7],
        isr: vec![],
        leader: None,
    };
    apply_request(&mut fixture, YaktRequest::CreatePartition(partition));
    let leader = |fixture: &TestCluster| {
        let topic = fixture.image.topic_by_name("t").expect("it is there");
        topic.partition(0).expect("it is there").leader().map(|id| id.0)
    };
    assert_eq!(leader(&fixture), Some(7));
    let update = |status| {
        let host = Some("h".to_owned());
        let port = Some(1);
        YaktRequest::ChangeBroker(UpdateSessionlessBroker {
            host,
            port,
            status: Some(status),
            ..update_request(incarnation_id)
        })
    };
    let (written_records, _) = apply_request(&mut fixture, update(SessionlessStatus::Fenced));
    assert_eq!(
        written_records.len(),
        2,
        "the leadership goes before the fence: {written_records:?}"
    );
    assert_eq!(leader(&fixture), None);
    apply_request(&mut fixture, update(SessionlessStatus::Alive));
    assert_eq!(leader(&fixture), Some(7));
    apply_request(&mut fixture, update(SessionlessStatus::Closed));
    assert_eq!(leader(&fixture), None);
    let (written_records, _) =
        apply_request(&mut fixture, YaktRequest::RegisterBroker(register_request(7)));
    assert_eq!(written_records.len(), 2, "it leads again what waited for it: {written_records:?}");
    assert_eq!(leader(&fixture), Some(7));
}

#[test]
fn new_gap_is_refused_while_a_kafka_broker_is_registered() {
    let mut fixture = TestCluster::new();
    apply_request(&mut fixture, YaktRequest::RegisterBroker(register_request(7)));
    apply_request(
        &mut fixture,
        YaktRequest::CreateTopic(CreateEmptyTopic { name: "t".to_owned() }),
    );
    let topic_id = fixture.image.topic_by_name("t").unwrap().id();
    let create = |index| {
        let (replicas, isr) = (vec![7], vec![]);
        YaktRequest::CreatePartition(CreateOnePartition {
            topic_id,
            index,
            replicas,
            isr,
            leader: None,
        })
    };
    apply_request(&mut fixture, create(2));

    let fixture = fixture.with_brokers(1);
    assert_rejected(&fixture, create(4), ResponseError::InvalidPartitions);
    let mut fixture = fixture.with_fenced_brokers(&[1]);
    let refusal =
        create(9).decide(&fixture.decision_context(0)).expect_err("a fenced broker counts");
    assert!(refusal.text.ends_with("Add partition 3 first."), "{refusal}");
    for index in [1, 3, 0, 4] {
        apply_request(&mut fixture, create(index));
    }
    assert_eq!(fixture.image.incomplete_topic_count(), 0);
}

#[test]
fn invalid_topics_and_partitions_are_rejected() {
    let fixture =
        TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2]]).with_fenced_brokers(&[3]);
    let name = |name: &str| YaktRequest::CreateTopic(CreateEmptyTopic { name: name.to_owned() });
    assert_rejected(&fixture, name("t"), ResponseError::TopicAlreadyExists);
    assert_rejected(&fixture, name("bad name"), ResponseError::InvalidTopicException);
    assert_rejected(&fixture, name("__cluster_metadata"), ResponseError::InvalidRequest);

    let valid_request = CreateOnePartition {
        topic_id: topic_id("t"),
        index: 1,
        replicas: vec![2, 1],
        isr: vec![1],
        leader: Some(1),
    };
    assert!(
        YaktRequest::CreatePartition(valid_request.clone())
            .decide(&fixture.decision_context(0))
            .is_ok()
    );
    let cases = [
        (
            CreateOnePartition { topic_id: Uuid::from_u128(5), ..valid_request.clone() },
            ResponseError::UnknownTopicId,
        ),
        (
            CreateOnePartition { index: 0, ..valid_request.clone() },
            ResponseError::InvalidPartitions,
        ),
        (CreateOnePartition { index: -1, ..valid_request.clone() }, ResponseError::InvalidRequest),
        (
            CreateOnePartition { replicas: vec![], ..valid_request.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { replicas: vec![1, 9], ..valid_request.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { isr: vec![3], ..valid_request.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { isr: vec![1, 1], ..valid_request.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition { leader: Some(2), ..valid_request.clone() },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition {
                replicas: vec![3],
                isr: vec![],
                leader: None,
                ..valid_request.clone()
            },
            ResponseError::InvalidReplicaAssignment,
        ),
        (
            CreateOnePartition {
                replicas: vec![3, 1],
                isr: vec![3],
                leader: None,
                ..valid_request
            },
            ResponseError::InvalidReplicaAssignment,
        ),
    ];
    for (request, code) in cases {
        assert_rejected(&fixture, YaktRequest::CreatePartition(request), code);
    }
}

#[test]
fn replicas_are_moved_by_reassignments() {
    let fixture = || TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2]]).clear_records();
    let reassign = |adding: &[i32], removing: &[i32]| {
        YaktRequest::MoveReplicas(ChangeReplicas {
            topic_id: None,
            index: 0,
            adding: adding.to_vec(),
            removing: removing.to_vec(),
        })
    };
    let mut grown_cluster = fixture();
    let (written_records, _) = apply_request(&mut grown_cluster, reassign(&[3], &[]));
    assert_eq!(written_records, ["t-0 replicas=[1, 2, 3] adding=[3] directories=[101, 102, 103]"]);
    let (written_records, _) = apply_request(&mut grown_cluster, reassign(&[], &[3]));
    assert_eq!(written_records, ["t-0 leader=1 replicas=[1, 2] adding=[] directories=[101, 102]"]);

    let (written_records, _) = apply_request(&mut fixture(), reassign(&[], &[1]));
    assert_eq!(written_records, ["t-0 isr=[2] leader=2 replicas=[2] directories=[102]"]);

    let invalid_assignment = ResponseError::InvalidReplicaAssignment;
    for (adding, removing) in [
        (vec![], vec![]),
        (vec![1], vec![]),
        (vec![], vec![3]),
        (vec![], vec![1, 2]),
        (vec![9], vec![]),
    ] {
        assert_rejected(&fixture(), reassign(&adding, &removing), invalid_assignment);
    }
    // A body of 1 MB has so many ids. Comparing each with all earlier ones takes minutes in this build.
    let long_list = Vec::from_iter((3..160_000).chain([3]));
    let refusal = reassign(&long_list, &[]).decide(&fixture().decision_context(0)).unwrap_err();
    assert!(refusal.text.starts_with("Broker 3 is named twice."), "{refusal}");
    let two_topics =
        TestCluster::new().with_brokers(3).with_topic("t", &[&[1]]).with_topic("u", &[&[1]]);
    assert_rejected(&two_topics, reassign(&[2], &[]), ResponseError::InvalidRequest);
    let no_topics = TestCluster::new().with_brokers(3);
    assert_rejected(&no_topics, reassign(&[2], &[]), ResponseError::UnknownTopicOrPartition);
}

#[test]
fn allocation_and_unregistration_use_kafka_handlers() {
    let mut fixture = TestCluster::new().with_brokers(1).clear_records();
    let incarnation_id = fixture.image.broker(1.into()).expect("it is there").incarnation_id;
    let allocate = YaktRequest::AllocateProducerIds { incarnation_id };
    let decision = allocate.decide(&fixture.decision_context(0)).expect("it is allowed");
    assert_eq!(fixture.apply_decision(decision), YaktResponse::ProducerIds { first: 0 });
    let unregister = YaktRequest::UnregisterBroker { incarnation_id };
    let decision = unregister.decide(&fixture.decision_context(0)).expect("it is allowed");
    assert_eq!(fixture.apply_decision(decision), YaktResponse::Unregistered);
    assert_eq!(fixture.take_records(), ["producer ids of 1 below 1000", "unregister 1"]);
    assert_eq!(
        allocate.decide(&fixture.decision_context(0)).expect_err("it is CLOSED").http_status(),
        403
    );
    assert_rejected(&fixture, unregister, ResponseError::InvalidRequest);
    let unknown_broker = YaktRequest::UnregisterBroker { incarnation_id: Uuid::nil() };
    assert_rejected(&fixture, unknown_broker, ResponseError::BrokerIdNotRegistered);
}

#[test]
fn refusal_round_trips_through_response() {
    let request = YaktRequest::RegisterBroker(register_request(7));
    let response = request.refuse(&refusal::invalid_request("no"));
    assert_eq!(YaktResponse::of(Ok(response)), Err(refusal::invalid_request("no")));
}

#[test]
fn https_callers_need_equivalent_kafka_acls() {
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("t", &[&[1]]);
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
        (YaktRequest::RegisterBroker(register_request(7)), 31),
        (YaktRequest::UnregisterBroker { incarnation_id }, 31),
        (YaktRequest::AllocateProducerIds { incarnation_id }, 31),
        (YaktRequest::CreateTopic(topic), 29),
        (YaktRequest::CreatePartition(partition), 29),
        (YaktRequest::Nothing, 0),
    ];
    for (change, expected) in changes {
        for (listener, expected) in [("HTTPS", expected), (crate::rules::Caller::HTTP, 0)] {
            fixture.caller.listener = listener.to_owned();
            let result = AnyWriteRequest::decide(&change, &fixture.decision_context(0));
            let code = result.err().map_or(0, |refusal| refusal.code());
            assert_eq!(code, expected, "{change:?} by {listener}");
        }
    }
}
