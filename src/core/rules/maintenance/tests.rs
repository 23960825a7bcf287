//! Demotions and checks of stops on a cluster in memory.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, TopicName,
};

use super::broker_reliability::{BrokerDoubt, RequestMark, check_broker};
use super::demotions::{DemotionState, Demotions};
use super::doubts_for_stop;
use super::leader_transfer::{TransferCursor, transfer_leaders};
use super::protected_replicas::{DeferredRemovals, ProtectedTopics};
use super::stop_check::{AFFECTED_LISTED_MAX, StopEffect, StopReport};
use crate::api::yakt_only::required_acls::check_cluster_permissions;
use crate::api::yakt_only::{MaintenanceAction, MaintenanceRequest, MovesAction, MovesRequest};
use crate::base::features::ELR_VERSION;
use crate::base::ids::{
    BrokerId, ConfigResource, DivergedBroker, ReplicaState, Uuid, Voter, directory,
};
use crate::base::refusal::Refusal;
use crate::image::{BrokerRegistration, PartitionCursor};
use crate::moves::MoveContext;
use crate::moves::scheduler::MoveScheduler;
use crate::records::NoOpRecord;
use crate::rules::brokers::broker_changes;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::elections::catch_up_wait::CATCH_UP_WAIT_MS_MAX;
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::periodic_tasks::{ELECTIONS_PER_RUN_MAX, elect_preferred};
use crate::rules::policy::protection_key;
use crate::rules::stored_state::StoredState;
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::test_cluster::{NODE, TestCluster, broker_ids, raw_ids, topic_id};
use crate::rules::topics::new_partitions;
use crate::rules::{
    BrokerChangePlan, Decision, DisconnectedBroker, LeaderSoftState, SoftStateChange,
};

const NONE: [&str; 0] = [];

fn three_broker_cluster() -> TestCluster {
    let cluster =
        TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2, 3], &[2, 3, 1], &[1, 3, 2]]);
    cluster.with_config(ConfigResource::cluster(), MIN_INSYNC_REPLICAS, "2").clear_records()
}

/// A request with `--strict=false`.
fn maintenance_request(nodes: &[i32], action: MaintenanceAction) -> MaintenanceRequest {
    MaintenanceRequest { is_strict: false, ..MaintenanceRequest::new(nodes.to_vec(), action) }
}

/// Returns the check that has refused the request, if one has.
fn send_request(
    cluster: &mut TestCluster,
    nodes: &[i32],
    action: MaintenanceAction,
) -> Result<Option<StopReport>, Refusal> {
    let request = maintenance_request(nodes, action);
    let decision = request.change_demotions(&cluster.decision_context(0), RequestMark::NONE)?;
    let response = cluster.apply_decision(decision);
    cluster.take_records();
    Ok(response)
}

fn demote_brokers(mut cluster: TestCluster, brokers: &[i32]) -> TestCluster {
    send_request(&mut cluster, brokers, MaintenanceAction::Demote).unwrap();
    receive_all_heartbeats(&mut cluster);
    cluster
}

fn receive_all_heartbeats(cluster: &mut TestCluster) {
    let ids: Vec<_> = cluster.image.brokers().map(|broker| broker.id.0).collect();
    ids.into_iter().for_each(|id| cluster.receive_heartbeat(id));
}

fn demotion_state(cluster: &TestCluster, broker: i32) -> DemotionState {
    Demotions::of(&cluster.image).state(BrokerId(broker))
}

/// Runs the task over all partitions, and returns its changes of partitions.
fn run_leader_transfer(cluster: &mut TestCluster) -> Vec<String> {
    let mut next_cursor = Some(TransferCursor::default());
    while let Some(from) = next_cursor {
        let decision = transfer_leaders(&cluster.decision_context(0), from);
        assert!(decision.records.len() <= ELECTIONS_PER_RUN_MAX + 1);
        next_cursor = cluster.apply_decision(decision);
    }
    cluster.take_records().into_iter().filter(|line| !line.starts_with("Config")).collect()
}

fn run_plan(
    cluster: &mut TestCluster,
    broker: i32,
    plan: fn(&BrokerRegistration) -> BrokerChangePlan,
) -> Vec<String> {
    let plan = plan(cluster.image.broker(BrokerId(broker)).unwrap());
    let decision =
        broker_changes::add_plan(Decision::answer(()), &cluster.decision_context(0), plan);
    cluster.apply_decision(decision);
    cluster.take_records()
}

fn stop_report(cluster: &TestCluster, nodes: &[i32]) -> StopReport {
    let (ctx, request) =
        (cluster.decision_context(0), maintenance_request(nodes, MaintenanceAction::CanStop));
    request.validate(&ctx).unwrap();
    request.stop_report(&ctx, &doubts_for_stop(&ctx, RequestMark::NONE), ctx.now).unwrap()
}

/// The reasons for a refusal of `--if-can-stop`.
fn demote_if_can_stop(cluster: &mut TestCluster, broker: i32, request_id: u128) -> Vec<String> {
    let action = MaintenanceAction::DemoteIfCanStop(Uuid::from_u128(request_id));
    send_request(cluster, &[broker], action).unwrap().map(|it| it.reasons).unwrap_or_default()
}

#[test]
fn demotion_moves_leaders_only_within_isr() {
    let cluster = three_broker_cluster().with_topic("b", &[&[1], &[1, 2]]).with_partition_state(
        "b",
        1,
        &[1],
        1,
        &[],
    );
    let mut cluster = demote_brokers(cluster, &[1]);
    let report = maintenance_request(&[1], MaintenanceAction::Show)
        .preview(&cluster.decision_context(0))
        .unwrap();
    assert_eq!((report.brokers[0].moving_count, report.is_settled()), (2, false));
    assert_eq!(report.brokers[0].waiting, ["b-0", "b-1"]);
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=2", "a-2 leader=3"]);
    assert_eq!(run_leader_transfer(&mut cluster), NONE, "a replica outside the ISR is not elected");
    let mut cluster = cluster.with_partition_state("b", 1, &[1, 2], 1, &[]).clear_records();
    assert_eq!(run_leader_transfer(&mut cluster), ["b-1 leader=2"]);
}

#[test]
fn leadership_does_not_move_between_demoted_brokers() {
    let mut cluster = demote_brokers(three_broker_cluster().with_topic("b", &[&[1, 2]]), &[1, 2]);
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=3", "a-2 leader=3", "a-1 leader=3"]);
    assert_eq!(run_leader_transfer(&mut cluster), NONE);
}

#[test]
fn leadership_skips_unresponsive_and_crashed_brokers() {
    let mut cluster = demote_brokers(three_broker_cluster(), &[1]);
    cluster.advance_clocks(4_501);
    cluster.receive_heartbeat(1);
    assert_eq!(run_leader_transfer(&mut cluster), NONE, "both are silent, and not fenced yet");
    cluster.receive_heartbeat(2);
    cluster.receive_heartbeat(3);
    let epoch = cluster.image.broker(BrokerId(2)).unwrap().epoch;
    let crash = DisconnectedBroker { broker: BrokerId(2), epoch, at: cluster.ticks, refuses: true };
    cluster.soft_state.disconnect(&crash);
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=3", "a-2 leader=3"]);
}

#[test]
fn new_controller_resumes_transfer_after_heartbeats() {
    let mut cluster = demote_brokers(three_broker_cluster(), &[1]);
    cluster.soft_state = LeaderSoftState::begin(&cluster.image, cluster.ticks);
    assert_eq!(run_leader_transfer(&mut cluster), NONE);
    assert!(!stop_report(&cluster, &[1]).can_stop);
    (2..=3).for_each(|id| cluster.receive_heartbeat(id));
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=2", "a-2 leader=3"]);
    assert!(stop_report(&cluster, &[1]).can_stop);
}

/// After a recovery from a backup, the stored ISR may name replicas that lack records.
#[test]
fn diverged_broker_log_blocks_leader_transfer() {
    let mut cluster = demote_brokers(three_broker_cluster(), &[1]);
    cluster.soft_state.broker_logs.diverged.push(DivergedBroker {
        broker: BrokerId(1),
        directory_id: Uuid::from_u128(1),
        end_offset: 900,
        last_epoch: 7,
        divergence_offset: 5,
    });
    assert_eq!(run_leader_transfer(&mut cluster), NONE);
}

#[test]
fn demoted_broker_is_last_isr_candidate() {
    for elr in [0, 1] {
        let cluster = TestCluster::new().with_feature(ELR_VERSION, elr).with_brokers(3);
        let mut cluster = demote_brokers(cluster.with_topic("a", &[&[1, 2, 3]]), &[2]);
        let fence = BrokerChangePlan::fence;
        assert_eq!(run_plan(&mut cluster, 1, fence)[0], "a-0 isr=[2, 3] leader=3");
        assert_eq!(run_plan(&mut cluster, 3, fence)[0], "a-0 isr=[2] leader=2");
    }
    let cluster = three_broker_cluster()
        .with_partition_state("a", 0, &[2, 1], 2, &[])
        .with_partition_state("a", 2, &[1], 1, &[3]);
    let mut cluster = demote_brokers(cluster, &[1]);
    let written_records = run_plan(&mut cluster, 2, BrokerChangePlan::shut_down);
    assert_eq!(written_records[1], "a-0 isr=[1] leader=1 elr=[2]");
    // It keeps a-0, whose other replica has stopped, and hands a-2 to the follower that it had dropped.
    assert_eq!(run_leader_transfer(&mut cluster), ["a-2 isr=[3] leader=3 elr=[1]"]);
}

#[test]
fn preferred_elections_do_not_elect_a_demoted_broker() {
    let mut cluster = demote_brokers(
        three_broker_cluster().with_partition_state("a", 1, &[2, 3, 1], 3, &[]),
        &[1],
    );
    run_leader_transfer(&mut cluster);
    let response =
        cluster.send_request(&ElectLeadersRequest::default().with_topic_partitions(None), 2);
    let results = &response.replica_election_results[0].partition_result;
    assert_eq!(results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [80, 0, 80]);
    assert_eq!(cluster.take_records(), ["a-1 leader=2"]);
    assert!(
        elect_preferred(&cluster.decision_context(0), PartitionCursor::default())
            .records
            .is_empty()
    );
}

#[test]
fn new_partition_avoids_demoted_leader() {
    let cluster = demote_brokers(three_broker_cluster(), &[1]).with_fenced_brokers(&[3]);
    let leader = |replicas: &[i32]| {
        let record = new_partitions::record(
            &cluster.decision_context(0),
            topic_id("a"),
            9,
            broker_ids(replicas),
        );
        let record = record.unwrap();
        assert_eq!(record.replicas, broker_ids(replicas));
        record.leader.0
    };
    assert_eq!([leader(&[1, 3, 2]), leader(&[1, 3]), leader(&[1])], [2, 1, 1]);
}

#[test]
fn completed_reassignment_does_not_elect_demoted_broker() {
    let mut cluster = demote_brokers(three_broker_cluster(), &[3]);
    let ctx = cluster.decision_context(0);
    let view = cluster.image.partition(topic_id("a"), 0).unwrap();
    let record =
        LeaderEligibility::of(&ctx).reassign(view.topic(), &view.to_owned(), &broker_ids(&[3, 2]));
    cluster.write_records(record);
    assert_eq!(cluster.image.partition(topic_id("a"), 0).unwrap().leader(), Some(BrokerId(2)));
}

#[test]
fn rebalance_gives_demoted_broker_no_leadership() {
    let replicas: Vec<&[i32]> = [vec![&[2, 1, 3][..]; 8], vec![&[1, 2, 3][..]]].concat();
    let mut cluster =
        demote_brokers(TestCluster::new().with_brokers(3).with_topic("a", &replicas), &[1]);
    run_leader_transfer(&mut cluster);
    let action = MovesAction::Rebalance(Vec::new());
    let request = MovesRequest::new(action);
    let decision = request.decide(&cluster.decision_context(0)).unwrap();
    cluster.apply_decision(decision).unwrap();
    let mut scheduler = MoveScheduler::default();
    for _ in 0..20 {
        cluster.advance_clocks(100);
        receive_all_heartbeats(&mut cluster);
        let view = cluster.decision_context(0).view;
        let intent = MoveIntent::of(&cluster.image);
        let ctx =
            MoveContext { view, intent: &intent, sizes: &Default::default(), now: cluster.now };
        let decision = scheduler.next_round(&ctx).0.decide(&cluster.decision_context(0));
        cluster.apply_decision(decision);
        assert_eq!(cluster.image.leader_count(BrokerId(1)), 0);
    }
    assert!(MoveIntent::of(&cluster.image).is_idle());
    assert!(cluster.image.leader_count(BrokerId(3)) > 0);
}

#[test]
fn leadership_returns_after_heartbeat_and_catch_up() {
    let mut cluster = demote_brokers(three_broker_cluster(), &[1]);
    run_leader_transfer(&mut cluster);
    let mut cluster = cluster.with_partition_state("a", 2, &[3, 2], 3, &[]);
    send_request(&mut cluster, &[1], MaintenanceAction::Cancel).unwrap();
    assert_eq!(run_leader_transfer(&mut cluster), NONE, "its process may have been killed");
    assert_eq!(
        demote_if_can_stop(&mut cluster, 2, 1)[1],
        "Counted as stopped (no heartbeat with current metadata since the request): broker 1"
    );
    cluster.receive_heartbeat(1);
    assert_eq!(run_leader_transfer(&mut cluster), NONE, "it is behind in a-2");
    assert_eq!(demotion_state(&cluster, 1), DemotionState::Returning);
    let warnings = |cluster: &TestCluster| {
        let request = maintenance_request(&[1], MaintenanceAction::Show);
        request.preview(&cluster.decision_context(0)).unwrap().warnings
    };
    assert_eq!(
        warnings(&cluster),
        [
            "Leadership returns when all replicas of broker 1 are in sync, or after at most 5 minutes"
        ]
    );
    let mut cluster = cluster.with_partition_state("a", 2, &[3, 2, 1], 3, &[]).clear_records();
    assert_eq!(warnings(&cluster), NONE);
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=1", "a-2 leader=1"]);
    assert_eq!(demotion_state(&cluster, 1), DemotionState::None);
}

#[test]
fn leadership_moves_off_demoted_broker_to_one_that_catches_up() {
    let cluster = three_broker_cluster().with_partition_state("a", 2, &[1, 3], 1, &[]);
    let mut cluster = demote_brokers(cluster, &[1]);
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=2", "a-2 leader=3"]);
}

#[test]
fn demotion_and_cancellation_move_leaders_beyond_election_batch_limit() {
    let count = 2 * ELECTIONS_PER_RUN_MAX + 5;
    let cluster = TestCluster::new().with_brokers(2).with_topic("a", &vec![&[1, 2][..]; count]);
    let mut cluster = demote_brokers(cluster, &[1]);
    assert_eq!(run_leader_transfer(&mut cluster).len(), count);
    let mut cluster = cluster.with_partition_state("a", 0, &[2], 2, &[]);
    send_request(&mut cluster, &[1], MaintenanceAction::Cancel).unwrap();
    cluster.receive_heartbeat(1);
    assert_eq!(run_leader_transfer(&mut cluster), NONE);
    cluster.advance_clocks(CATCH_UP_WAIT_MS_MAX);
    receive_all_heartbeats(&mut cluster);
    assert_eq!(run_leader_transfer(&mut cluster).len(), count - 1);
    assert_eq!(
        demotion_state(&cluster, 1),
        DemotionState::Returning,
        "the first run has left a partition"
    );
}

#[test]
fn unregistration_removes_demotion() {
    let mut cluster = demote_brokers(three_broker_cluster(), &[1, 2]);
    run_plan(&mut cluster, 1, BrokerChangePlan::unregister);
    assert_eq!(Demotions::of(&cluster.image).brokers(), [BrokerId(2)]);
    // An older release leaves the key.
    let mut cluster = cluster.with_config(ConfigResource::cluster(), "yakt.demoted.1", "true");
    send_request(&mut cluster, &[1], MaintenanceAction::Cancel).unwrap();
    assert_eq!(demotion_state(&cluster, 1), DemotionState::None);
}

#[test]
fn out_of_sync_replica_blocks_broker_stop() {
    let cluster = three_broker_cluster();
    assert!(stop_report(&cluster, &[1]).can_stop);
    let both_report = stop_report(&cluster, &[1, 2]);
    assert_eq!(both_report.reasons, ["3 partitions would be below min.insync.replicas"]);
    assert_eq!(stop_report(&cluster, &[1, 2, 3]).reasons, ["3 partitions would be offline"]);
    let cluster = cluster.with_partition_state("a", 1, &[2, 1], 2, &[]);
    assert_eq!([1, 2, 3].map(|id| stop_report(&cluster, &[id]).can_stop), [false, false, true]);
    let report = stop_report(&cluster, &[1]);
    let [partition] = &report.partitions[..] else { panic!("{report:?}") };
    assert_eq!(
        (partition.partition, &partition.isr_after[..], partition.min_isr),
        (1, &[2][..], 2)
    );
    let cluster = cluster.with_config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, "1");
    assert!(stop_report(&cluster, &[1]).can_stop);
}

#[test]
fn unresponsive_broker_counts_as_stopped() {
    let mut cluster = three_broker_cluster();
    cluster.advance_clocks(4_501);
    (1..=2).for_each(|id| cluster.receive_heartbeat(id));
    let reasons = stop_report(&cluster, &[1]).reasons;
    assert_eq!(reasons[1], "Counted as stopped (no recent heartbeat): broker 3");
    assert!(stop_report(&cluster, &[3]).can_stop);
}

#[test]
fn stop_check_only_warns_about_partitions_with_too_few_replicas() {
    let cluster = three_broker_cluster().with_topic("one", &[&[1]]).with_topic("two", &[&[1, 2]]);
    let report = stop_report(&cluster, &[1]);
    let warnings = [
        "1 partition would be offline: only one replica",
        "1 partition would be below min.insync.replicas: no more replicas than the minimum",
    ];
    assert_eq!((report.can_stop, report.is_permanent, report.unavoidable_count), (true, false, 2));
    assert_eq!(report.warnings, warnings);
    let cluster = cluster.with_partition_state("two", 0, &[1], 1, &[]);
    assert_eq!(stop_report(&cluster, &[1]).reasons, ["1 partition would be offline"]);
}

#[test]
fn stop_check_deduplicates_and_caps_affected_partitions() {
    let count = AFFECTED_LISTED_MAX + 1;
    for other_count in [0, 8 * count] {
        let cluster = TestCluster::new().with_brokers(3).with_topic("a", &vec![&[2, 1][..]; count]);
        let report =
            stop_report(&cluster.with_topic("b", &vec![&[3][..]; other_count]), &[1, 2, 2]);
        assert_eq!((report.blocking_count, report.partitions.len()), (count, AFFECTED_LISTED_MAX));
    }
}

#[test]
fn unauthorized_topics_are_counted_but_not_named() {
    let mut cluster = demote_brokers(three_broker_cluster().with_topic("one", &[&[1]]), &[1]);
    cluster.settings.authorizer_is_set = true;
    let report = stop_report(&cluster, &[1, 2]);
    assert_eq!((report.blocking_count, report.partitions.len()), (3, 0));
    let report = maintenance_request(&[1], MaintenanceAction::Show)
        .preview(&cluster.decision_context(0))
        .unwrap();
    assert_eq!((report.brokers[0].waiting_count, report.brokers[0].waiting.len()), (1, 0));
    for action in [MaintenanceAction::CanStop, MaintenanceAction::Demote] {
        let permissions = maintenance_request(&[1], action).required_acls();
        assert!(check_cluster_permissions(&cluster.decision_context(0), permissions).is_err());
    }
}

#[test]
fn conditional_demotion_is_exclusive_and_idempotent() {
    let mut cluster = three_broker_cluster();
    assert_eq!(demote_if_can_stop(&mut cluster, 1, 7), NONE);
    assert_eq!(demote_if_can_stop(&mut cluster, 2, 8)[1], "Counted as stopped (demoted): broker 1");
    assert!(demote_if_can_stop(&mut cluster, 1, 8)[0].starts_with("Broker 1 is demoted already"));
    assert_eq!(Demotions::of(&cluster.image).brokers(), [BrokerId(1)]);
    let mut cluster = demote_brokers(cluster, &[1]);
    assert_eq!(demote_if_can_stop(&mut cluster, 1, 7), NONE);
}

#[test]
fn controller_stop_requires_caught_up_majority() {
    let mut cluster = three_broker_cluster();
    let report = stop_report(&cluster, &[NODE.0]);
    assert!(report.can_stop && report.warnings[0].contains("0 of 1 voters"), "{report:?}");
    let voter = |id| Voter { id: BrokerId(id), directory_id: Uuid::nil(), endpoints: Vec::new() };
    let row = |id, caught_up_ms| ReplicaState {
        id: BrokerId(id),
        directory_id: Uuid::nil(),
        end_offset: 0,
        last_fetch_ms: cluster.now,
        last_caught_up_ms: caught_up_ms,
    };
    let now = cluster.now;
    let leader_behind = vec![row(3000, now - 1), row(3001, now), row(3002, now)];
    cluster.quorum.voters = [3000, 3001, 3002].map(voter).to_vec().into();
    cluster.quorum.replicas = vec![row(3001, cluster.now), row(3002, cluster.now - 1)].into();
    let results = [3000, 3001, 3002, 1].map(|id| stop_report(&cluster, &[id]).can_stop);
    assert_eq!(results, [false, false, true, true]);
    assert!(stop_report(&cluster, &[3001]).reasons[1].ends_with("controller 3002"));
    assert!(!stop_report(&cluster, &[3001, 3002]).can_stop);
    cluster.quorum.replicas = leader_behind.into();
    let results = [3000, 3001].map(|id| stop_report(&cluster, &[id]).can_stop);
    assert_eq!(results, [true, false], "the leader has not synced its log");
}

#[test]
fn unknown_node_id_is_rejected() {
    let mut cluster = three_broker_cluster();
    for (nodes, action, expected) in [
        (&[1, 9][..], MaintenanceAction::Demote, "Broker 9 is not registered."),
        (&[9], MaintenanceAction::Cancel, "Broker 9 is not registered."),
        (
            &[3000],
            MaintenanceAction::Demote,
            "Node 3000 is a controller: only brokers can be demoted.",
        ),
        (
            &[-1],
            MaintenanceAction::CanStop,
            "Node -1 is neither a registered broker nor a controller.",
        ),
        (&[], MaintenanceAction::CanStop, "A request must name 1 to 1000 nodes."),
    ] {
        assert_eq!(send_request(&mut cluster, nodes, action).unwrap_err().text, expected);
    }
    assert!(Demotions::of(&cluster.image).brokers().is_empty());
}

fn report_offset(cluster: &mut TestCluster, id: i32, metadata_offset: i64) {
    let (broker, at) = (BrokerId(id), cluster.ticks);
    let epoch = cluster.image.broker(broker).unwrap().epoch;
    cluster.soft_state.apply(SoftStateChange::Heartbeat { broker, epoch, at, metadata_offset });
}

/// For eight seconds the log grows, and all brokers send heartbeats, but this one applies nothing.
fn stall_metadata(cluster: &mut TestCluster, stalled_id: i32) {
    let offset = cluster.image.end_offset() - 1;
    let ids: Vec<_> = cluster.image.brokers().map(|broker| broker.id.0).collect();
    for _ in 0..4 {
        cluster.advance_clocks(2_000);
        cluster.write_records([NoOpRecord {}]);
        ids.iter().filter(|id| **id != stalled_id).for_each(|id| cluster.receive_heartbeat(*id));
        report_offset(cluster, stalled_id, offset);
    }
    cluster.take_records();
}

fn doubt(cluster: &TestCluster, id: i32, request: RequestMark) -> Option<BrokerDoubt> {
    check_broker(&cluster.decision_context(0), BrokerId(id), request).err()
}

fn strict_report(cluster: &TestCluster, nodes: &[i32]) -> StopReport {
    let ctx = cluster.decision_context(0);
    let doubts = doubts_for_stop(&ctx, RequestMark::NONE);
    MaintenanceRequest::new(nodes.to_vec(), MaintenanceAction::CanStop)
        .stop_report(&ctx, &doubts, ctx.now)
        .unwrap()
}

pub(super) fn reassign(cluster: &mut TestCluster, topic: &'static str, target: Option<&[i32]>) {
    let partition = ReassignablePartition::default().with_replicas(target.map(broker_ids));
    let topic = ReassignableTopic::default()
        .with_name(TopicName(topic.into()))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    assert_eq!(cluster.send_request(&request, 0).responses[0].partitions[0].error_code, 0);
}

fn set_protection(cluster: &mut TestCluster, topic: &str, is_protected: bool) {
    let value = is_protected.then(|| "true".to_owned());
    let record = StoredState::of(&cluster.image).change(&protection_key(topic), value);
    cluster.write_records(record);
}

/// The replicas of the first partition after a run of the task.
fn complete_removals(cluster: &mut TestCluster, topic: &str) -> Vec<i32> {
    let decision =
        DeferredRemovals::find(&cluster.image, |_| false).decide(&cluster.decision_context(0));
    cluster.apply_decision(decision);
    raw_ids(&cluster.image.partition(topic_id(topic), 0).unwrap().replicas())
}

#[test]
fn broker_counts_only_after_later_heartbeat_with_current_offset() {
    let mut cluster = three_broker_cluster();
    report_offset(&mut cluster, 1, i64::MAX);
    cluster.receive_heartbeat(2);
    cluster.advance_clocks(1_000);
    let unstored = RequestMark::now(&cluster.decision_context(0));
    let offset = cluster.image.end_offset();
    cluster.write_records([NoOpRecord {}]);
    for request in [unstored, RequestMark::stored_at(offset)] {
        assert_eq!(
            [1, 2].map(|id| doubt(&cluster, id, request)),
            [Some(BrokerDoubt::NoReportYet); 2]
        );
    }
    report_offset(&mut cluster, 2, offset - 2);
    assert_eq!(doubt(&cluster, 2, unstored), Some(BrokerDoubt::NoReportYet));
    cluster.receive_heartbeat(2);
    assert_eq!(
        [unstored, RequestMark::stored_at(offset)].map(|request| doubt(&cluster, 2, request)),
        [None; 2]
    );
}

#[test]
fn metadata_stands_still_only_while_the_log_is_longer() {
    let mut cluster = three_broker_cluster();
    let offset = cluster.image.end_offset() - 1;
    let doubt_after = |cluster: &mut TestCluster, ms| {
        cluster.advance_clocks(ms);
        report_offset(cluster, 1, offset);
        doubt(cluster, 1, RequestMark::NONE)
    };
    assert_eq!([0, 60_000].map(|ms| doubt_after(&mut cluster, ms)), [None; 2], "the log is idle");
    cluster.write_records([NoOpRecord {}, NoOpRecord {}]);
    assert_eq!([2_000, 4_499].map(|ms| doubt_after(&mut cluster, ms)), [None; 2]);
    cluster.soft_state.extend_sessions(30_000);
    assert_eq!(doubt_after(&mut cluster, 30_000), None, "the controller was paused");
    assert_eq!(doubt_after(&mut cluster, 1), Some(BrokerDoubt::MetadataStalled));
    report_offset(&mut cluster, 1, offset + 1);
    assert_eq!(doubt(&cluster, 1, RequestMark::NONE), None);
}

#[test]
fn host_that_failed_just_before_the_request_gets_no_yes_and_no_leader() {
    let mut cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
    receive_all_heartbeats(&mut cluster);
    cluster.advance_clocks(1_000);
    let arrival = RequestMark::now(&cluster.decision_context(0));
    let request = maintenance_request(&[1], MaintenanceAction::DemoteIfCanStop(Uuid::nil()));
    let decision = request.change_demotions(&cluster.decision_context(0), arrival).unwrap();
    assert!(decision.records.is_empty());
    assert_eq!(decision.response.unwrap().reasons[0], "1 partition would be offline");
    send_request(&mut cluster, &[1], MaintenanceAction::Demote).unwrap();
    assert_eq!(run_leader_transfer(&mut cluster), NONE);
    cluster.receive_heartbeat(2);
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=2"]);
}

#[test]
fn stalled_broker_counts_as_stopped_and_is_elected_last() {
    let mut cluster = demote_brokers(three_broker_cluster(), &[1]);
    stall_metadata(&mut cluster, 2);
    let reasons = strict_report(&cluster, &[3]).reasons;
    assert_eq!(reasons[1], "Counted as stopped (its metadata stands still): broker 2");
    assert!(stop_report(&cluster, &[2]).can_stop);
    assert_eq!(run_leader_transfer(&mut cluster), ["a-0 leader=3", "a-2 leader=3"]);
    let leader =
        |cluster: &TestCluster| cluster.image.partition(topic_id("a"), 0).unwrap().leader();
    run_plan(&mut cluster, 3, BrokerChangePlan::fence);
    assert_eq!(leader(&cluster), Some(BrokerId(1)), "a demoted broker comes before it");
    run_plan(&mut cluster, 1, BrokerChangePlan::fence);
    assert_eq!(leader(&cluster), Some(BrokerId(2)));
}

#[test]
fn leader_that_dropped_its_followers_can_stop_and_hands_over_to_the_elr() {
    let cluster = three_broker_cluster().with_partition_state("a", 0, &[1], 1, &[2, 3]);
    let report = stop_report(&cluster, &[1]);
    assert!(report.can_stop && report.warnings[0].contains("acks=1"), "{report:?}");
    assert!(!strict_report(&cluster, &[1]).can_stop);
    let reasons = stop_report(&cluster, &[1, 2]).reasons;
    assert_eq!(reasons, ["3 partitions would be below min.insync.replicas"]);
    let preview = maintenance_request(&[1], MaintenanceAction::Demote)
        .preview(&cluster.decision_context(0))
        .unwrap();
    assert_eq!((preview.brokers[0].moving_count, preview.warnings), (2, report.warnings));
    let mut cluster = demote_brokers(cluster, &[1]);
    assert_eq!(
        run_leader_transfer(&mut cluster),
        ["a-0 isr=[2] leader=2 elr=[1, 3]", "a-2 leader=3"]
    );
}

/// Such a replica catches up by itself, and the leader has records with `acks=1` that it lacks.
#[test]
fn demotion_does_not_hand_over_to_an_elr_member_that_was_down() {
    let cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
    let mut cluster = cluster.with_config(ConfigResource::cluster(), MIN_INSYNC_REPLICAS, "2");
    run_plan(&mut cluster, 2, BrokerChangePlan::fence);
    run_plan(&mut cluster, 2, BrokerChangePlan::unfence);
    assert_eq!(raw_ids(&cluster.image.partition(topic_id("a"), 0).unwrap().elr()), [2]);
    let mut cluster = demote_brokers(cluster, &[1]);
    assert_eq!(run_leader_transfer(&mut cluster), NONE);
}

#[test]
fn replica_that_catches_up_is_needed_below_the_minimum() {
    let mut cluster = three_broker_cluster().with_partition_state("a", 0, &[1], 1, &[]);
    let report = stop_report(&cluster, &[3]);
    assert_eq!(
        (report.can_stop, report.blocking_count, report.partitions[0].partition),
        (false, 1, 0)
    );
    stall_metadata(&mut cluster, 3);
    assert!(stop_report(&cluster, &[3]).can_stop, "it needs the restart");
}

const ELECTION_REASON: &str =
    "The election of 1 partition without a running leader can need the replicas that would stop";

/// Partition a-0 waits for broker 3, which is down. Broker 4 has no replica.
fn cluster_with_offline_partition() -> TestCluster {
    let cluster = TestCluster::new().with_brokers(4).with_topic("a", &[&[3, 2, 1]]);
    let mut cluster = cluster.with_partition_state("a", 0, &[], -1, &[3]).with_fenced_brokers(&[3]);
    cluster.soft_state.apply(SoftStateChange::SessionOver { broker: BrokerId(3) });
    cluster
}

#[test]
fn running_replica_of_offline_partition_prevents_the_stop() {
    let mut cluster = cluster_with_offline_partition();
    for nodes in [&[2][..], &[1, 2], &[2, 3, 4]] {
        for report in [stop_report(&cluster, nodes), strict_report(&cluster, nodes)] {
            assert_eq!(report.reasons, [ELECTION_REASON]);
            let [partition] = &report.partitions[..] else { panic!("{report:?}") };
            assert_eq!((report.can_stop, report.blocking_count), (false, 1));
            assert_eq!((partition.effect, partition.is_blocking), (StopEffect::Offline, true));
        }
    }
    assert_eq!(demote_if_can_stop(&mut cluster, 2, 1), [ELECTION_REASON]);
    assert!(strict_report(&cluster, &[3, 4]).can_stop, "one is down, and one has no replica");
    cluster.receive_heartbeat(3);
    assert_eq!(strict_report(&cluster, &[3]).reasons, [ELECTION_REASON], "it is starting");
}

#[test]
fn replica_that_cannot_take_part_in_the_election_can_stop() {
    for (directory, can_stop) in [(directory::LOST, true), (directory::REPLACED, false)] {
        let mut cluster = cluster_with_offline_partition();
        let mut record = cluster.image.partition(topic_id("a"), 0).unwrap().to_owned().to_record();
        record.directories[1] = directory;
        cluster.write_records([record]);
        assert_eq!(strict_report(&cluster, &[2]).can_stop, can_stop);
    }
    let mut cluster = cluster_with_offline_partition();
    stall_metadata(&mut cluster, 2);
    assert_eq!([1, 2].map(|id| strict_report(&cluster, &[id]).can_stop), [false, true]);
}

#[test]
fn replica_out_of_sync_is_needed_once_the_only_one_in_sync_is_silent() {
    let cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
    let mut cluster = cluster.with_partition_state("a", 0, &[1], 1, &[]);
    assert!(strict_report(&cluster, &[2]).can_stop);
    cluster.advance_clocks(4_501);
    cluster.receive_heartbeat(2);
    assert_eq!(
        strict_report(&cluster, &[2]).reasons,
        [ELECTION_REASON, "Counted as stopped (no recent heartbeat): broker 1"]
    );
}

#[test]
fn stop_check_uses_the_minimum_of_the_partitions_brokers() {
    let cluster = TestCluster::new().with_feature(ELR_VERSION, 0).with_brokers(4);
    let cluster = cluster.with_topic("a", &[&[1, 2, 4], &[1, 2, 3], &[1, 4, 2]]).with_config(
        ConfigResource::broker(BrokerId(3)),
        MIN_INSYNC_REPLICAS,
        "2",
    );
    let report = stop_report(&cluster, &[1, 2]);
    let [partition] = &report.partitions[..] else { panic!("{report:?}") };
    assert_eq!((report.can_stop, partition.partition, partition.min_isr), (false, 1, 2));
}

#[test]
fn stop_check_includes_the_result_of_a_running_reassignment() {
    let mut cluster = TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 3]]);
    reassign(&mut cluster, "a", Some(&[1, 2]));
    assert_eq!(demote_if_can_stop(&mut cluster, 1, 1), NONE);
    let reasons = [
        "1 partition would be offline",
        "For 1 partition that happens when a running reassignment completes",
        "Counted as stopped (demoted): broker 1",
    ];
    assert_eq!(demote_if_can_stop(&mut cluster, 2, 2), reasons);
}

#[test]
fn protected_topic_loses_replicas_only_after_the_others_have_reported() {
    let mut cluster = TestCluster::new()
        .with_brokers(3)
        .with_topic("a", &[&[1, 2, 3]])
        .with_topic("b", &[&[1, 2]]);
    set_protection(&mut cluster, "a", true);
    receive_all_heartbeats(&mut cluster);
    reassign(&mut cluster, "a", Some(&[1, 2]));
    reassign(&mut cluster, "b", Some(&[1]));
    assert_eq!(
        raw_ids(&cluster.image.partition(topic_id("b"), 0).unwrap().replicas()),
        [1],
        "as in Kafka"
    );
    cluster.receive_heartbeat(1);
    assert_eq!(complete_removals(&mut cluster, "a"), [1, 2, 3]);
    cluster.soft_state = LeaderSoftState::begin(&cluster.image, cluster.ticks);
    receive_all_heartbeats(&mut cluster);
    assert_eq!(complete_removals(&mut cluster, "a"), [1, 2], "a new controller continues");

    // The host of broker 1 has failed.
    reassign(&mut cluster, "a", Some(&[1]));
    cluster.receive_heartbeat(2);
    run_plan(&mut cluster, 1, BrokerChangePlan::fence);
    assert_eq!(complete_removals(&mut cluster, "a"), [1, 2]);
    assert_eq!(cluster.image.partition(topic_id("a"), 0).unwrap().leader(), Some(BrokerId(2)));
    reassign(&mut cluster, "a", Some(&[2]));
    assert_eq!(complete_removals(&mut cluster, "a"), [2, 1]);
    set_protection(&mut cluster, "a", false);
    assert_eq!(complete_removals(&mut cluster, "a"), [2]);
}

#[test]
fn one_decision_tells_protected_topics_from_others() {
    let mut cluster =
        TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]).with_topic("b", &[&[1]]);
    set_protection(&mut cluster, "a", true);
    let ctx = cluster.decision_context(0);
    let protected_topics = ProtectedTopics::of(&ctx);
    let is_protected = |name| protected_topics.contains(cluster.image.topic_by_name(name).unwrap());
    assert_eq!(["b", "a", "a", "b", "b"].map(is_protected), [false, true, true, false, false]);
}

#[test]
fn cancelled_reassignment_of_protected_topic_keeps_complete_copy_until_report() {
    let mut cluster = TestCluster::new().with_brokers(3).with_topic("a", &[&[1]]);
    set_protection(&mut cluster, "a", true);
    reassign(&mut cluster, "a", Some(&[2, 3]));
    let mut cluster = cluster.with_partition_state("a", 0, &[1, 2], 1, &[]);
    receive_all_heartbeats(&mut cluster);
    reassign(&mut cluster, "a", None);
    assert_eq!(complete_removals(&mut cluster, "a"), [1, 2, 3]);
    cluster.receive_heartbeat(1);
    assert_eq!(complete_removals(&mut cluster, "a"), [1]);
}
