//! Each problem, and a cluster without any.

use std::collections::BTreeSet;

use super::broker_faults::BROKER_FETCH_TIMEOUT_MS;
use super::controller_problems::VOTER_FETCH_TIMEOUT_MS;
use super::node_reports::{CERTIFICATE_WARNING_MS, DISK_LOW_DIVISOR};
use super::*;
use crate::base::ids::{
    BrokerId, ConfigResource, DivergedBroker, Millis, ReplicaState, Uuid, Voter,
};
use crate::moves::report::{MoveState, MovesReport};
use crate::moves::summary::OperationKind;
use crate::rules::brokers::kafka_3_9;
use crate::rules::test_cluster::TestCluster;

const MINUTE_MS: Millis = 60_000;

/// A cluster without problems: three voters, three brokers, and a topic that needs two replicas in sync.
pub(super) fn healthy_cluster() -> TestCluster {
    let mut cluster = TestCluster::new()
        .with_brokers(3)
        .with_topic("a-b", &[&[1, 2, 3], &[2, 3, 1]])
        .with_topic("c", &[&[3]])
        .with_config(ConfigResource::topic("a-b"), "min.insync.replicas", "2");
    let voters = [3000, 3001, 3002].map(|id| Voter {
        id: BrokerId(id),
        directory_id: Uuid::from_u128(id as u128),
        endpoints: Vec::new(),
    });
    cluster.quorum.voters = voters.to_vec().into();
    cluster
}

/// What is known beside the image.
struct KnownState {
    replicas: Vec<ReplicaState>,
    diverged_brokers: Vec<DivergedBroker>,
    refused_brokers: Vec<(BrokerId, String)>,
    divergence_reason: Option<&'static str>,
    nodes: Vec<NodeReport>,
    leadership_duration_ms: Millis,
}

/// The problems of this cluster, in which all voters have just fetched everything, after an edit.
fn problems_after_edit(
    cluster: &TestCluster,
    edit: impl FnOnce(&mut KnownState),
) -> Vec<HealthProblem> {
    let now = cluster.now;
    let mut state = KnownState {
        replicas: cluster
            .quorum
            .voters
            .iter()
            .map(|voter| replica_state(voter, now, now))
            .collect(),
        diverged_brokers: Vec::new(),
        refused_brokers: Vec::new(),
        leadership_duration_ms: 0,
        divergence_reason: None,
        nodes: vec![NodeReport { node_id: 3000, ..NodeReport::default() }],
    };
    edit(&mut state);
    known_problems_of(&HealthEvidence {
        replicas: &state.replicas,
        diverged_brokers: &state.diverged_brokers,
        refused_brokers: &state.refused_brokers,
        leading_ms: state.leadership_duration_ms,
        divergence: state.divergence_reason,
        reports: &state.nodes,
        ..HealthEvidence::of(cluster.decision_context(0).view, now, None)
    })
}

/// The problems that this evidence shows. Evidence that is only missing has none of its own.
pub(super) fn known_problems_of(evidence: &HealthEvidence<'_>) -> Vec<HealthProblem> {
    let mut problems = assess(evidence).problems;
    problems.retain(|it| {
        it.name != ProblemKind::UnconfirmedControllers.name() || !it.objects.is_empty()
    });
    problems
}

pub(super) fn replica_state(
    voter: &Voter,
    last_fetch_ms: Millis,
    last_caught_up_ms: Millis,
) -> ReplicaState {
    let Voter { id, directory_id, .. } = voter;
    ReplicaState {
        id: *id,
        directory_id: *directory_id,
        end_offset: 1,
        last_fetch_ms,
        last_caught_up_ms,
    }
}

/// Name, count and objects of each problem.
pub(super) fn format_problems(problems: &[HealthProblem]) -> Vec<String> {
    let line = |problem: &HealthProblem| {
        format!("{} {}: {}", problem.name, problem.count, problem.objects.join(" "))
    };
    problems.iter().map(line).collect()
}

#[test]
fn healthy_cluster_has_no_problems() {
    assert_eq!(problems_after_edit(&healthy_cluster(), |_| {}), []);
}

#[test]
fn partition_and_broker_problems_are_reported() {
    let cluster = healthy_cluster()
        .with_fenced_brokers(&[3])
        .with_partition_state("a-b", 0, &[1, 2], 1, &[])
        .with_partition_state("a-b", 1, &[2], 2, &[])
        .with_partition_state("c", 0, &[3], -1, &[]);
    let problems = problems_after_edit(&cluster, |_| {});
    let expected = [
        "offline_partitions 1: c-0",
        "under_min_isr_partitions 1: a-b-1",
        "under_replicated_partitions 2: a-b-0 a-b-1",
        "fenced_brokers 1: 3",
    ];
    assert_eq!(format_problems(&problems), expected);
    let summaries: Vec<_> = problems.iter().map(|problem| problem.summary.as_str()).collect();
    let expected = [
        "1 partition is offline (no leader)",
        "1 partition is below min.insync.replicas",
        "2 partitions are under-replicated",
        "1 broker is down (fenced)",
    ];
    assert_eq!(summaries, expected);
}

#[test]
fn failed_log_dir_is_named_by_id_or_path() {
    let mut cluster = healthy_cluster().with_partition_state("a-b", 0, &[1, 3], 1, &[]);
    let change = crate::rules::brokers::broker_changes::change_of(
        cluster.image.broker(BrokerId(2)).unwrap(),
    );
    let log_dirs = vec![Uuid::from_u128(777)];
    cluster.write_records([crate::records::BrokerRegistrationChangeRecord { log_dirs, ..change }]);
    let problems = problems_after_edit(&cluster, |_| {});
    assert_eq!(
        format_problems(&problems),
        ["failed_log_dirs 1: 2", "under_replicated_partitions 1: a-b-0"]
    );
    let id = crate::rules::test_cluster::directory_id(2);
    assert!(problems[0].hint.starts_with(&format!(
        "Broker 2: directory.id {}. The broker's log",
        crate::base::ids::base64(id)
    )));
    let health = known_problems_of(&HealthEvidence {
        failed_dir_paths: [(BrokerId(2), vec!["/data/1".to_owned()])].into(),
        ..HealthEvidence::of(cluster.decision_context(0).view, cluster.now, None)
    });
    let hint = "Broker 2: /data/1. The broker's log";
    assert!(health.iter().any(|problem| problem.hint.starts_with(hint)), "{health:?}");
    // A broker that starts with new disks has not assigned its replicas to them yet.
    assert!(
        problems_after_edit(&cluster.with_fenced_brokers(&[2]), |_| {})
            .iter()
            .all(|problem| problem.name != "failed_log_dirs")
    );
}

#[test]
fn only_blocked_reassignments_are_reported_as_health_problem() {
    let health_for_state = |state| {
        let (cluster, operations) = (TestCluster::new(), [OperationKind::Decommission]);
        let report = MovesReport { state, partitions_left: 2, ..MovesReport::default() };
        let evidence = HealthEvidence {
            moves: Some((&report, &operations)),
            ..HealthEvidence::of(cluster.decision_context(0).view, cluster.now, None)
        };
        (assess(&evidence).moves.unwrap(), format_problems(&known_problems_of(&evidence)))
    };
    assert_eq!(
        health_for_state(MoveState::Moving),
        ("decommission: moving, 2 partitions left".to_owned(), vec![])
    );
    assert_eq!(health_for_state(MoveState::Blocked).1, ["blocked_moves 1: decommission"]);
}

#[test]
fn topic_names_require_describe_permission() {
    let mut cluster = healthy_cluster()
        .with_partition_state("a-b", 0, &[1], 1, &[])
        .with_partition_state("c", 0, &[3], -1, &[]);
    let problems = problems_after_edit(&cluster, |_| {});
    let mut health = HealthAssessment { problems, ..HealthAssessment::default() };
    health.hide_topics(&cluster.decision_context(0).view);
    assert_eq!(format_problems(&health.problems)[0], "offline_partitions 1: c-0");
    cluster.settings.authorizer_is_set = true;
    health.hide_topics(&cluster.decision_context(0).view);
    let expected = [
        "offline_partitions 1: ",
        "under_min_isr_partitions 1: ",
        "under_replicated_partitions 1: ",
    ];
    assert_eq!(format_problems(&health.problems), expected);
}

#[test]
fn reason_for_a_refused_registration_stays_on_its_line() {
    let reason = "Expected cluster ID a, but got cluster ID b\nCluster is healthy.";
    let problems = problems_after_edit(&healthy_cluster(), |state| {
        state.refused_brokers.push((BrokerId(4), reason.to_owned()));
    });
    assert_eq!(
        problems[0].hint,
        r"Broker 4: Expected cluster ID a, but got cluster ID b\nCluster is healthy."
    );
}

#[test]
fn refused_and_non_fetching_brokers_are_reported() {
    let cluster = healthy_cluster();
    let now = cluster.now;
    let row = |id: i32, last_caught_up_ms| ReplicaState {
        id: BrokerId(id),
        directory_id: Uuid::from_u128(1),
        end_offset: 1,
        last_fetch_ms: now,
        last_caught_up_ms,
    };
    let problems = problems_after_edit(&cluster, |state| {
        state.replicas.extend([row(1, now), row(2, now - MINUTE_MS)]);
        state.leadership_duration_ms = MINUTE_MS;
        state.refused_brokers.push((BrokerId(4), "It needs metadata.version 30.".to_owned()));
    });
    assert_eq!(
        format_problems(&problems),
        ["refused_brokers 1: 4", "brokers_without_metadata 2: 2 3"]
    );
    assert_eq!(problems[0].hint, "Broker 4: It needs metadata.version 30.");
    let new_leader = problems_after_edit(&cluster, |state| {
        state.leadership_duration_ms = BROKER_FETCH_TIMEOUT_MS
    });
    assert_eq!(new_leader, [], "brokers look for a new leader first");
}

#[test]
fn offline_and_lagging_controllers_are_reported() {
    let cluster = healthy_cluster();
    let now = cluster.now;
    let voters = cluster.quorum.voters.clone();
    let rows = [
        replica_state(&voters[0], now, now),
        replica_state(&voters[1], now - MINUTE_MS, now - MINUTE_MS),
        replica_state(&voters[2], now, now - MINUTE_MS),
    ];
    let problems = problems_after_edit(&cluster, |state| {
        state.replicas = rows.to_vec();
        state.leadership_duration_ms = VOTER_FETCH_TIMEOUT_MS + 1;
    });
    assert_eq!(
        format_problems(&problems),
        ["offline_controllers 1: 3001", "lagging_controllers 1: 3002"]
    );
    let new_leader = problems_after_edit(&cluster, |state| state.replicas = rows[..1].to_vec());
    assert_eq!(format_problems(&new_leader), ["unconfirmed_controllers 2: 3001 3002"]);
    let new_leader = problems_after_edit(&cluster, |state| state.replicas[2].last_fetch_ms = -1);
    assert_eq!(format_problems(&new_leader), ["unconfirmed_controllers 1: 3002"]);
    let timed_out_problems = problems_after_edit(&cluster, |state| {
        state.replicas = rows[..1].to_vec();
        state.leadership_duration_ms = VOTER_FETCH_TIMEOUT_MS + 1;
    });
    assert_eq!(format_problems(&timed_out_problems), ["offline_controllers 2: 3001 3002"]);

    let mut follower = healthy_cluster();
    follower.quorum.active = false;
    let before_barrier = problems_after_edit(&follower, |state| state.replicas.clear());
    assert_eq!(format_problems(&before_barrier), ["unconfirmed_controllers 2: 3001 3002"]);
    follower.quorum.leader = Some(BrokerId(3001));
    assert_eq!(
        problems_after_edit(&follower, |state| state.replicas.clear()),
        [],
        "only the leader knows the others"
    );
    follower.quorum.leader = None;
    assert_eq!(
        format_problems(&problems_after_edit(&follower, |state| state.replicas.clear())),
        ["no_leader 1: "]
    );
}

#[test]
fn node_local_problems_are_reported() {
    let cluster = healthy_cluster();
    let nodes = [
        NodeReport {
            node_id: 3000,
            disk_free_bytes: Some(node_reports::DISK_LOW_BYTES),
            disk_size_bytes: None,
            certificate_ends_ms: cluster.now + CERTIFICATE_WARNING_MS,
            old_controller_leads: false,
            ..NodeReport::default()
        },
        NodeReport {
            node_id: 3001,
            disk_free_bytes: Some(node_reports::DISK_LOW_BYTES - 1),
            disk_size_bytes: Some(node_reports::DISK_LOW_BYTES * DISK_LOW_DIVISOR),
            certificate_ends_ms: cluster.now + CERTIFICATE_WARNING_MS - 1,
            old_controller_leads: true,
            ..NodeReport::default()
        },
    ];
    assert_eq!(problems_after_edit(&cluster, |state| state.nodes = nodes[..1].to_vec()), []);
    let problems = problems_after_edit(&cluster, |state| state.nodes = nodes.to_vec());
    let expected =
        ["old_controllers_active 1: ", "low_disk_space 1: 3001", "expiring_certificates 1: 3001"];
    assert_eq!(format_problems(&problems), expected);
    let small_size = node_reports::DISK_LOW_BYTES / 2;
    assert_eq!(
        low_disk_bytes(Some(small_size)),
        small_size / DISK_LOW_DIVISOR,
        "of a small disk a tenth"
    );
}

#[test]
fn upgrade_blocking_topic_names_require_describe() {
    let mut cluster = kafka_3_9::tests::cluster_with_levels(&[21]).with_config(
        ConfigResource::topic("t"),
        "segment.bytes",
        "14",
    );
    let mut health =
        HealthAssessment { problems: problems_after_edit(&cluster, |_| {}), ..Default::default() };
    assert_eq!(format_problems(&health.problems), ["topics_block_upgrade 1: t"]);
    cluster.settings.authorizer_is_set = true;
    health.hide_topics(&cluster.decision_context(0).view);
    assert_eq!(format_problems(&health.problems), ["topics_block_upgrade 1: "]);
}

#[test]
fn diverged_logs_are_reported() {
    let diverged_broker = DivergedBroker {
        broker: BrokerId(2),
        directory_id: Uuid::from_u128(2),
        end_offset: 900,
        last_epoch: 7,
        divergence_offset: 5,
    };
    let problems = problems_after_edit(&healthy_cluster(), |state| {
        state.diverged_brokers.push(diverged_broker);
        state.divergence_reason = Some("Controller 3002 has another metadata log");
    });
    assert_eq!(format_problems(&problems), ["diverged_controllers 1: ", "diverged_brokers 1: 2"]);
    assert_eq!(problems[0].summary, "Controller 3002 has another metadata log");
}

#[test]
fn recovered_node_advises_to_stop_the_old_quorum_only_if_it_has_all_brokers() {
    let mut cluster = healthy_cluster();
    cluster.advance_clocks(1);
    for (broker_count, remedy) in [(usize::MAX, "Stop them at once"), (1, "Ask each controller")] {
        let problems = problems_after_edit(&cluster, |state| {
            state.divergence_reason = Some("Controller 3002 has another metadata log");
            state.nodes[0].old_controller_leads = true;
            let row = state.replicas[0].clone();
            let brokers = cluster.image.brokers().take(broker_count);
            state.replicas.extend(brokers.map(|it| ReplicaState { id: it.id, ..row.clone() }));
        });
        assert_eq!(problems[1].name, "old_controllers_active");
        assert!(problems[1].hint.contains(remedy), "{problems:?}");
    }
}

#[test]
fn observer_that_is_cut_off_reports_only_that() {
    let mut cluster = healthy_cluster();
    (cluster.quorum.node_id, cluster.quorum.leader, cluster.quorum.active) = (-1, None, false);
    let problems =
        problems_after_edit(&cluster, |state| state.divergence_reason = Some("It is 9 s old"));
    assert_eq!(format_problems(&problems), ["stale_observer 1: "]);
    assert_eq!(problems[0].summary, "It is 9 s old");
}

#[test]
fn problem_names_are_unique_valid_labels() {
    let names: Vec<_> = known_problems().map(|(name, _)| name).collect();
    let distinct: BTreeSet<_> = names.iter().collect();
    assert_eq!(distinct.len(), names.len());
    let is_label_char = |c: char| c.is_ascii_lowercase() || c == '_';
    assert!(names.iter().all(|name| name.chars().all(is_label_char)), "{names:?}");
}

#[test]
fn minimum_of_a_partition_is_that_of_its_brokers() {
    let cluster = healthy_cluster()
        .with_feature(crate::base::features::ELR_VERSION, 0)
        .with_topic("d", &[&[1, 2], &[1, 3]])
        .with_partition_state("d", 0, &[1], 1, &[])
        .with_partition_state("d", 1, &[1], 1, &[])
        .with_config(ConfigResource::broker(BrokerId(3)), "min.insync.replicas", "2");
    assert_eq!(
        format_problems(&problems_after_edit(&cluster, |_| {})),
        ["under_min_isr_partitions 1: d-1", "under_replicated_partitions 2: d-0 d-1"]
    );
}
