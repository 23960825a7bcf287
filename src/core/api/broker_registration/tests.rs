//! Registrations of brokers, and their refusals.

use super::*;
use crate::base::ids::{DivergedBroker, Uuid};
use crate::rules::DisconnectedBroker;
use crate::rules::test_cluster::{CLUSTER_ID, NODE, TestCluster, all_features, directory_id};
use kafka_protocol::protocol::StrBytes;

/// A valid registration of broker `id` with this incarnation.
fn registration_request(id: i32, incarnation: u128) -> BrokerRegistrationRequest {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let feature = |feature: &BrokerFeature| {
        Feature::default()
            .with_name(text(&feature.name))
            .with_min_supported_version(feature.min_supported_version)
            .with_max_supported_version(feature.max_supported_version)
    };
    let listener = Listener::default().with_name(text("PLAINTEXT")).with_host(text("h"));
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(id))
        .with_cluster_id(text(CLUSTER_ID))
        .with_incarnation_id(Uuid::from_u128(incarnation))
        .with_listeners(vec![listener.with_port(9092)])
        .with_features(all_features().iter().map(feature).collect())
        .with_log_dirs(vec![directory_id(id)])
        .with_previous_broker_epoch(-1)
}

#[track_caller]
fn assert_registration(
    fixture: &mut TestCluster,
    request: &BrokerRegistrationRequest,
    code: i16,
    expected_records: &[&str],
) {
    assert_eq!(fixture.send_request(request, 4).error_code, code);
    assert_eq!(fixture.take_records(), expected_records);
}

/// Responses that Apache's controller gave, and YAKt's own rules.
#[test]
fn invalid_registration_gets_kafka_error_code() {
    #[track_caller]
    fn assert_rejected(code: i16, modify: impl FnOnce(&mut BrokerRegistrationRequest)) {
        let mut request = registration_request(3, 1);
        modify(&mut request);
        assert_registration(
            &mut TestCluster::new().with_brokers(2).clear_records(),
            &request,
            code,
            &[],
        );
    }
    let ids = |ids: &[u128]| ids.iter().copied().map(Uuid::from_u128).collect();
    assert_rejected(104, |request| request.cluster_id = StrBytes::from_static_str("other"));
    assert_rejected(101, |request| request.broker_id = BrokerId(1));
    assert_rejected(102, |request| request.is_migrating_zk_broker = true);
    assert_rejected(119, |request| request.log_dirs.clear());
    assert_rejected(119, |request| request.log_dirs = ids(&[2]));
    assert_rejected(119, |request| request.log_dirs = ids(&[700, 701, 700]));
    assert_rejected(119, |request| request.log_dirs = ids(&[101]));
    assert_rejected(42, |request| request.listeners[0].security_protocol = 7);
    assert_rejected(42, |request| request.listeners[0].name = StrBytes::default());
    assert_rejected(119, |request| {
        request.listeners[0].host = StrBytes::from_static_str("http://h:9092")
    });
    assert_rejected(42, |request| {
        request.listeners = vec![request.listeners[0].clone(); ENDPOINTS_MAX + 1]
    });
    assert_rejected(35, |request| request.features[0].max_supported_version = 29);
    assert_rejected(119, |request| {
        request.features.retain(|request| &*request.name != features::METADATA_VERSION)
    });
    assert_rejected(35, |request| {
        request.features.retain(|request| &*request.name != features::ELR_VERSION)
    });
    assert_rejected(35, |request| {
        request.features.retain(|request| &*request.name != features::KRAFT_VERSION)
    });
    assert_rejected(119, |request| request.broker_id = NODE);
    assert_rejected(119, |request| request.broker_id = BrokerId(-1));
}

#[test]
fn registrations_are_refused_while_a_broker_has_diverged() {
    let mut fixture = TestCluster::new().with_brokers(1).clear_records();
    let broker = BrokerId(3);
    let directory_id = directory_id(3);
    let diverged_broker = DivergedBroker {
        broker,
        directory_id,
        end_offset: 900,
        last_epoch: 7,
        divergence_offset: 5,
    };
    fixture.soft_state.broker_logs.diverged = vec![diverged_broker];
    for id in [2, 3] {
        let refusal =
            fixture.decide(&registration_request(id, 1), 4).expect_err("it would cost records");
        assert_eq!(refusal, refusal::broker_has_diverged(&diverged_broker));
        assert!(refusal.text.contains("yakt let-go") && !refusal.text.contains('…'), "{refusal}");
    }
    fixture.soft_state.apply(SoftStateChange::DivergedBrokerAdmitted { broker, directory_id });
    let expected_record = format!("register 3 epoch={} fenced", fixture.image.end_offset());
    assert_registration(&mut fixture, &registration_request(3, 1), 0, &[&expected_record]);
}

/// Each start of a broker leaves a registration in the extra state.
#[test]
fn oversized_registration_is_rejected() {
    let feature =
        |feature_index| Feature::default().with_name(format!("{feature_index:030}").into());
    for (features, code) in [(1_000, 0), (2_000, 42)] {
        let mut request = registration_request(3, 1);
        request.features.extend((0..features).map(feature));
        request.log_dirs = (1_000..2_000).map(Uuid::from_u128).collect();
        assert_eq!(
            TestCluster::new().clear_records().send_request(&request, 4).error_code,
            code,
            "{features}"
        );
    }
}

#[test]
fn id_conflict_error_names_the_voter() {
    let refusal =
        TestCluster::new().decide(&registration_request(NODE.0, 1), 4).expect_err("a voter has it");
    assert!(refusal.text.contains("3000"), "{refusal}");
}

#[test]
fn first_registration_is_fenced_with_offset_as_epoch() {
    let mut fixture = TestCluster::new().with_brokers(2).clear_records();
    let offset = fixture.image.end_offset();
    let response = fixture.send_request(&registration_request(3, 1), 4);
    assert_eq!(response.broker_epoch, offset);
    assert_eq!(fixture.take_records(), [format!("register 3 epoch={offset} fenced")]);
    let broker = fixture.image.broker(BrokerId(3)).expect("it is registered");
    assert_eq!((broker.registered_at, broker.log_dirs.len()), (offset, 1));
    // It has no session before its first heartbeat, so another process may take its id.
    assert_eq!(fixture.send_request(&registration_request(3, 2), 4).error_code, 0);
}

#[test]
fn registrations_that_wait_for_an_earlier_plan_get_different_epochs() {
    let mut fixture = TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2, 3]]);
    fixture.advance_clocks(2 * fixture.settings.broker_session_timeout_ms);
    let (broker, kind) = (BrokerId(1), crate::rules::PlanKind::Fence);
    fixture.soft_state.apply(SoftStateChange::PlanBegun { broker, kind, directories: vec![] });
    let offset = fixture.image.end_offset();
    // Broker 4 has no replica, so it does not wait.
    let epochs = [2, 3, 4].map(|id| {
        let mut decision = fixture.decide(&registration_request(id, 77), 4).unwrap();
        assert_eq!(decision.plan.take().is_some(), id != 4);
        fixture.apply_decision(decision).broker_epoch
    });
    assert_eq!(epochs, [offset, offset + 1, offset + 2]);
    assert!(fixture.image.partitions().all(|it| it.isr_count() == 3));
}

#[test]
fn reregistration_before_session_expiry_needs_fenced_broker_and_same_directory() {
    for (is_fenced, directory, code) in [(false, 1, 101), (true, 9, 101), (true, 1, 0)] {
        let fenced_brokers: &[i32] = if is_fenced { &[1] } else { &[] };
        let mut fixture =
            TestCluster::new().with_brokers(2).with_fenced_brokers(fenced_brokers).clear_records();
        let broker = BrokerId(1);
        let epoch = fixture.image.broker(broker).expect("the fixture has it").epoch;
        let start_ticks = fixture.ticks;
        fixture.soft_state.touch(broker, epoch, start_ticks);
        let request = registration_request(1, 7).with_log_dirs(vec![directory_id(directory)]);
        assert_eq!(fixture.send_request(&request, 4).error_code, 101, "its process may be alive");
        fixture.soft_state.disconnect(&DisconnectedBroker {
            broker,
            epoch,
            at: start_ticks,
            refuses: true,
        });
        assert_eq!(fixture.send_request(&request, 4).error_code, code, "{is_fenced} {directory}");
    }
}

#[test]
fn same_incarnation_keeps_its_epoch() {
    let mut fixture = TestCluster::new().with_brokers(2).clear_records();
    let (incarnation, epoch) = {
        let broker = fixture.image.broker(BrokerId(2)).expect("the fixture has it");
        (broker.incarnation_id.as_u128(), broker.epoch)
    };
    let amended_request = registration_request(2, incarnation).with_rack(Some("r".into()));
    assert_registration(
        &mut fixture,
        &amended_request,
        0,
        &[&format!("register 2 epoch={epoch} unfenced")],
    );
    let broker = fixture.image.broker(BrokerId(2)).expect("it is registered");
    assert_eq!(broker.rack.as_deref(), Some("r"));
    let timeout_ms = fixture.settings.broker_session_timeout_ms;
    assert!(fixture.soft_state.has_session(BrokerId(2), epoch, fixture.ticks, timeout_ms));
}

/// The effect of a new process on the partitions of the previous one: (version, previous epoch) ->
/// records.
#[test]
fn clean_shutdown_keeps_broker_in_elr() {
    #[track_caller]
    fn assert_restart(version: i16, knows_epoch: bool, expected: &str) {
        let fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
        let mut fixture = fixture.with_partition_state("a", 0, &[1], 1, &[]).clear_records();
        let epoch = fixture.image.broker(BrokerId(1)).expect("the fixture has it").epoch;
        fixture.advance_clocks(9_001);
        let mut request = registration_request(1, 7);
        request.previous_broker_epoch = if knows_epoch { epoch } else { -1 };
        let first_offset = fixture.image.end_offset();
        assert_eq!(fixture.send_request(&request, version).broker_epoch, first_offset);
        let register = format!("register 1 epoch={first_offset} fenced");
        assert_eq!(fixture.take_records(), [expected.to_owned(), register]);
    }
    assert_restart(4, true, "a-0 isr=[] leader=-1 elr=[1] last=[1]");
    assert_restart(4, false, "a-0 isr=[] leader=-1 last=[1]");
    assert_restart(2, true, "a-0 isr=[] leader=-1 last=[1]");
}

#[test]
fn old_metadata_version_needs_no_directories() {
    let mut fixture = TestCluster::at_version(16).with_brokers(1);
    let mut request = registration_request(2, 1);
    request.log_dirs.clear();
    assert_eq!(fixture.send_request(&request, 1).error_code, 0);
}

#[test]
fn size_of_a_registration_is_that_of_its_encoded_value() {
    let registration = RegisterBrokerRecord { rack: Some("a".repeat(200)), ..Default::default() };
    let (record, mut value) =
        (crate::records::Record::from(registration.clone()), bytes::BytesMut::new());
    record.encode_version(record.version_max(), &mut value).unwrap();
    assert_eq!(registration.value_size().unwrap(), value.len());
}
