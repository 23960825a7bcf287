//! The default check of a stop: its yes means no outage but an accepted one, and its no says whether waiting helps.

use kafka_protocol::error::ResponseError;

use super::broker_reliability::RequestMark;
use super::counted_partitions::NAMED_TOPICS_MAX;
use super::doubts_for_stop;
use super::stop_check::StopReport;
use super::tests::reassign;
use crate::api::yakt_only::{MaintenanceAction, MaintenanceRequest};
use crate::base::features::METADATA_VERSION_MIN;
use crate::base::ids::{BrokerId, ConfigResource, Uuid, Voter};
use crate::base::refusal::Refusal;
use crate::records::AccessControlEntryRecord;
use crate::rules::access::authorize::AclOperation;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::stored_state::move_intent::{Decommission, FactorChange, MoveIntent};
use crate::rules::test_cluster::{TestCluster, topic_id};

use Answer::{Never, NotNow, Yes};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Yes,
    NotNow,
    Never,
}

/// Topics with one, two and three replicas and a minimum of 2. Broker 4 is empty.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new()
        .with_brokers(4)
        .with_topic("one", &[&[1]])
        .with_topic("two", &[&[1, 2]])
        .with_topic("three", &[&[1, 2, 3]])
        .with_config(ConfigResource::cluster(), MIN_INSYNC_REPLICAS, "2");
    (1..=4).for_each(|id| cluster.receive_heartbeat(id));
    cluster
}

fn request(nodes: &[i32], action: MaintenanceAction, accepted: &[&str]) -> MaintenanceRequest {
    let accepted_topics = accepted.iter().map(ToString::to_string).collect();
    MaintenanceRequest::new(nodes.to_vec(), action).with_check(None, accepted_topics)
}

fn check(cluster: &TestCluster, nodes: &[i32], accepted: &[&str]) -> Result<StopReport, Refusal> {
    let ctx = cluster.decision_context(0);
    let request = request(nodes, MaintenanceAction::CanStop, accepted);
    request.validate(&ctx)?;
    Ok(request.stop_report(&ctx, &doubts_for_stop(&ctx, RequestMark::NONE), ctx.now).unwrap())
}

fn answer(cluster: &TestCluster, nodes: &[i32], accepted: &[&str]) -> Answer {
    let report = check(cluster, nodes, accepted).unwrap();
    match (report.can_stop, report.is_permanent) {
        (true, _) => Yes,
        (false, false) => NotNow,
        (false, true) => Never,
    }
}

fn last_reason(cluster: &TestCluster, nodes: &[i32], accepted: &[&str]) -> String {
    check(cluster, nodes, accepted).unwrap().reasons.pop().unwrap()
}

#[test]
fn outage_is_refused_and_its_topics_are_named() {
    let report = check(&cluster(), &[1], &[]).unwrap();
    let reasons = [
        "1 partition would be offline: only one replica",
        "1 partition would be below min.insync.replicas: no more replicas than the minimum",
        "Waiting does not help, because other brokers have too few replicas of 2 partitions. Add or move replicas, or accept \
         the outage with `--accept-outage one,two`",
    ];
    assert_eq!(report.reasons, reasons);
    assert_eq!((report.can_stop, report.is_permanent, report.blocking_count), (false, true, 2));
    assert!(last_reason(&cluster(), &[1], &["one"]).ends_with("`--accept-outage two`"));
}

#[test]
fn accepted_topics_leave_the_check_of_the_others() {
    let lagging = cluster().with_partition_state("three", 0, &[1, 2], 1, &[]);
    for (cluster, nodes, accepted, expected) in [
        (&cluster(), &[3][..], &[][..], Yes),
        (&cluster(), &[1], &["two", "missing"], Never),
        (&cluster(), &[1], &["two", "one", "missing"], Yes),
        (&cluster(), &[1, 2], &["two", "one"], Never),
        (&cluster(), &[1, 2], &["two", "one", "three"], Yes),
        (&lagging, &[1], &["two", "one"], NotNow),
        (&lagging, &[1], &["two", "one", "three"], Yes),
    ] {
        assert_eq!(answer(cluster, nodes, accepted), expected, "{nodes:?} {accepted:?}");
    }
}

#[test]
fn conditional_demotion_needs_the_outage_to_be_accepted() {
    let record_count = |accepted| {
        let request = request(&[1], MaintenanceAction::DemoteIfCanStop(Uuid::nil()), accepted);
        let decision = request.change_demotions(&cluster().decision_context(0), RequestMark::NONE);
        decision.unwrap().records.len()
    };
    assert_eq!([&[][..], &["one"], &["one", "two"]].map(record_count), [0, 0, 1]);
}

/// In a rolling restart, the previous broker lacks the records with `acks=1` of its own outage, and is eligible.
#[test]
fn accepted_outage_is_no_accepted_loss() {
    let all = ["one", "two", "three"];
    let uncovered = "The accepted outage does not cover 1 partition";
    for (topic, isr, leader, elr, nodes, reason) in [
        ("two", &[1][..], 1, &[2][..], &[1][..], uncovered),
        ("two", &[1], 1, &[2], &[1, 2], uncovered),
        ("three", &[1], 1, &[2, 3], &[1], "An eligible leader replica that is out of sync"),
        ("three", &[], -1, &[3], &[1], uncovered),
    ] {
        let cluster = cluster().with_partition_state(topic, 0, isr, leader, elr);
        assert_eq!(answer(&cluster, nodes, &all), NotNow, "{topic} {isr:?} {nodes:?}");
        let reasons = check(&cluster, nodes, &all).unwrap().reasons;
        assert!(reasons.iter().any(|it| it.starts_with(reason)), "{reasons:?}");
    }
    let mut cluster = cluster();
    cluster.advance_clocks(4_501);
    [1, 3].into_iter().for_each(|id| cluster.receive_heartbeat(id));
    assert_eq!(answer(&cluster, &[1], &all), NotNow, "broker 2 is silent, and still in the ISR");
}

#[test]
fn accepted_topic_needs_no_known_minimum() {
    let mut cluster =
        TestCluster::at_version(METADATA_VERSION_MIN).with_brokers(2).with_topic("a", &[&[1, 2]]);
    (1..=2).for_each(|id| cluster.receive_heartbeat(id));
    assert_eq!([&[][..], &["a"]].map(|accepted| answer(&cluster, &[1], accepted)), [NotNow, Yes]);
}

#[test]
fn waiting_helps_while_the_partition_can_get_other_replicas() {
    for (target, expected) in [(&[4][..], [NotNow, Never]), (&[1, 3, 4], [NotNow, NotNow])] {
        let mut cluster = cluster();
        reassign(&mut cluster, "one", Some(target));
        assert_eq!([1, 4].map(|id| answer(&cluster, &[id], &["two"])), expected, "{target:?}");
    }
    let factor = |name: &str| {
        let change =
            FactorChange { topic_id: topic_id(name), factor: 3, allows_fewer_racks: false };
        MoveIntent { factors: [(name.to_owned(), change)].into(), ..MoveIntent::default() }
    };
    let decommission = |id| MoveIntent {
        decommissions: [(BrokerId(id), Decommission::default())].into(),
        ..MoveIntent::default()
    };
    let rebalance = |name: &str| MoveIntent {
        rebalance: Some([name.to_owned()].into()),
        ..MoveIntent::default()
    };
    for (intent, expected) in [
        (factor("one"), NotNow),
        (factor("two"), Never),
        (decommission(1), NotNow),
        (decommission(2), Never),
        (rebalance("one"), NotNow),
        (rebalance("two"), Never),
        (MoveIntent { paused: Some("by hand".to_owned()), ..factor("one") }, Never),
    ] {
        let mut cluster = cluster();
        cluster.write_records(intent.records(&cluster.image));
        assert_eq!(answer(&cluster, &[1], &["two"]), expected, "{intent:?}");
    }
}

#[test]
fn waiting_does_not_help_without_enough_other_voters() {
    let voter = |id| Voter { id: BrokerId(id), directory_id: Uuid::nil(), endpoints: Vec::new() };
    // No other voter has caught up.
    for (voter_count, stopped_count, expected) in
        [(1, 1, Never), (2, 1, Never), (3, 1, NotNow), (3, 2, Never), (4, 2, Never), (5, 2, NotNow)]
    {
        let mut cluster = cluster();
        cluster.quorum.voters = Vec::from_iter((3000..3000 + voter_count).map(voter)).into();
        let nodes = Vec::from_iter(3000..3000 + stopped_count);
        assert_eq!(answer(&cluster, &nodes, &[]), expected, "{stopped_count} of {voter_count}");
    }
    assert!(last_reason(&cluster(), &[3000], &[]).ends_with("`--strict=false`"));
}

#[test]
fn reason_names_a_limited_number_of_topics() {
    let names: Vec<_> = (0..=NAMED_TOPICS_MAX).map(|number| format!("t{number:03}")).collect();
    let cluster = names.iter().rev().fold(cluster(), |it, name| it.with_topic(name, &[&[4]]));
    let expected = format!(" {}`. There are further topics", names[..NAMED_TOPICS_MAX].join(","));
    assert!(last_reason(&cluster, &[4], &[]).ends_with(&expected));
}

#[test]
fn hidden_topics_are_neither_named_nor_found_by_accepting_them() {
    let mut cluster = cluster();
    cluster.write_records([AccessControlEntryRecord {
        id: Uuid::from_u128(1),
        resource_type: 2,
        resource_name: "one".to_owned(),
        pattern_type: 3,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::Describe as i8,
        permission_type: 3,
    }]);
    cluster.settings.authorizer_is_set = true;
    cluster.caller.principal = "User:a".into();
    assert!(last_reason(&cluster, &[1], &[]).ends_with(" one`. There are further topics"));
    for accepted in [&[][..], &["one"]] {
        let report = check(&cluster, &[1], accepted).unwrap();
        assert!(report.is_permanent && !format!("{report:?}").contains("two"), "{report:?}");
    }
    let code = |name| check(&cluster, &[1], &[name]).unwrap_err().code;
    assert_eq!(["two", "missing"].map(code), [ResponseError::TopicAuthorizationFailed; 2]);
    assert_eq!(code("t*"), ResponseError::InvalidTopicException);
}
