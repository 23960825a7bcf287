//! What an operator does: a decommission, a rebalance, the removal of a protected replica, and the deletion and restore of a topic.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};
use yakt::internals::controller::read_context::view;
use yakt::internals::feed::PublishedState;
use yakt_core::api::erase;
use yakt_core::api::yakt_only::{
    MovesAction, MovesRequest, PolicyAction, PolicyRequest, RestoreTopic, RestoredPartition,
    YaktRequest,
};
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::image::Image;
use yakt_core::moves::MoveContext;
use yakt_core::moves::report::{MoveState, MovesReport};
use yakt_core::moves::round::MoveRound;
use yakt_core::moves::scheduler::MoveScheduler;
use yakt_core::rules::Caller;
use yakt_core::rules::maintenance::protected_replicas::DeferredRemovals;
use yakt_core::rules::stored_state::move_intent::MoveIntent;
use yakt_core::rules::stored_state::move_throttles;

use super::broker::Broker;
use super::checks::Invariant;
use super::cluster::{BROKERS, Cluster, Defect};
use super::replication::partition_key;
use super::replication_factor::FactorRequest;
use super::requests;
use super::topics::{TOPICS, TopicSpec};

/// The topic that is deleted and restored.
const RESTORED: TopicSpec = TOPICS[1];
/// The topic whose first partition loses a replica under protection.
const PROTECTED: &str = TOPICS[1].name;
/// Brokers start this long after a restore.
const START_DELAY_MS: i64 = 1_000;

#[derive(Default)]
pub(super) struct Operator {
    /// The broker to decommission. Only one can go, because a topic has three replicas.
    decommissioned_broker: Option<BrokerId>,
    is_decommission_stored: bool,
    /// Whether a controller has accepted the rebalance; `None` if none is wanted, or it has ended.
    is_rebalance_stored: Option<bool>,
    /// The broker that keeps its protected replica, and when a controller accepted that.
    protected_removal: Option<(BrokerId, Option<i64>)>,
    scheduler: MoveScheduler,
    pub(super) factor_request: FactorRequest,
    /// The brokers that were reported as empty, each with its disk at that time.
    pub(super) empty_brokers: BTreeMap<BrokerId, Uuid>,
    /// When to restore the topic.
    restore_at_ms: Option<i64>,
    /// The metadata before the deletion.
    backup_image: Option<Image>,
}

impl Operator {
    pub(super) fn begin_decommission(&mut self, broker: usize) {
        self.decommissioned_broker.get_or_insert(BrokerId(broker as i32));
    }

    pub(super) fn begin_rebalance(&mut self) {
        self.is_rebalance_stored = Some(false);
    }

    pub(super) fn begin_protected_removal(&mut self, remaining_broker: usize) {
        self.protected_removal = Some((BrokerId(remaining_broker as i32), None));
    }

    pub(super) fn delete_and_restore(&mut self, restore_at_ms: i64) {
        self.restore_at_ms = Some(restore_at_ms);
    }

    /// A new controller plans again.
    pub(super) fn discard_plan(&mut self) {
        self.scheduler = MoveScheduler::default();
    }

    pub(super) fn is_done(&self) -> bool {
        self.restore_at_ms.is_none()
            && self.is_rebalance_stored.is_none()
            && self.protected_removal.is_none()
            && self.factor_request.is_done()
            && self
                .decommissioned_broker
                .is_none_or(|broker| self.empty_brokers.contains_key(&broker))
    }
}

impl Cluster {
    /// Continues the operations. A request that fails is repeated in the next round.
    pub(super) fn run_operator(&mut self) {
        if self.controller.is_none() {
            return;
        }
        self.run_factor_change();
        self.run_rebalance();
        self.run_protected_removal();
        if let Some(broker) = self.operator.decommissioned_broker {
            self.run_decommission(broker);
        }
        let Some(restore_at_ms) = self.operator.restore_at_ms else { return };
        if self.operator.backup_image.is_none() {
            self.operator.backup_image = Some(self.image.clone());
            self.send_request(erase(requests::delete_topic_request(RESTORED.name)), 6);
        } else if restore_at_ms <= self.now_ms
            && self.brokers.iter().all(|broker| self.can_restore_to_broker(broker))
        {
            self.restore_topic();
        }
    }

    /// The operator waits for silent hosts, and for a decommissioned broker to register again.
    fn can_restore_to_broker(&self, broker: &Broker) -> bool {
        broker.silent_until_ms <= self.now_ms && self.image.broker(broker.id).is_some()
    }

    fn run_rebalance(&mut self) {
        let Some(is_stored) = self.operator.is_rebalance_stored else { return };
        let is_stored = is_stored || self.request_moves(MovesAction::Rebalance(Vec::new()));
        let (round, _) = self.next_move_round();
        self.send_request(Box::new(round), 0);
        let has_ended = is_stored
            && MoveIntent::of(&self.image).rebalance.is_none()
            && !move_throttles::has_rates(&self.image);
        self.operator.is_rebalance_stored = (!has_ended).then_some(is_stored);
    }

    /// The replica must not be left to a broker that had failed before the request.
    fn run_protected_removal(&mut self) {
        let Some((broker, requested_at_ms)) = self.operator.protected_removal else { return };
        if requested_at_ms.is_none() {
            let action = PolicyAction::Protect(vec![PROTECTED.to_owned()]);
            let protection = PolicyRequest { action, is_dry_run: false, listing: None };
            assert!(self.decide(move |ctx| protection.decide(ctx)).is_some());
            let topic = ReassignableTopic::default()
                .with_name(TopicName(requests::str_bytes(PROTECTED)))
                .with_partitions(vec![
                    ReassignablePartition::default().with_replicas(Some(vec![broker])),
                ]);
            self.send_request(
                erase(AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])),
                0,
            );
        }
        let requested_at_ms = requested_at_ms.unwrap_or(self.now_ms);
        self.decide(|ctx| Ok(DeferredRemovals::find(ctx.image, |_| false).decide(ctx)));
        let partition = self.image.topic_by_name(PROTECTED).and_then(|topic| topic.partition(0));
        let is_removed = partition.is_some_and(|partition| *partition.replicas() == [broker]);
        let failed_at_ms = self.brokers[broker.0 as usize].failed_at_ms;
        if is_removed && failed_at_ms.is_some_and(|time| time < requested_at_ms) {
            let text = format!("at {} ms {partition:?} is left to a failed broker", self.now_ms);
            self.checks.violations.push((Invariant::FailureOrder, text));
        }
        self.operator.protected_removal = (!is_removed).then_some((broker, Some(requested_at_ms)));
    }

    fn run_decommission(&mut self, broker: BrokerId) {
        let brokers = vec![broker.0];
        if !self.operator.is_decommission_stored {
            let action = MovesAction::Decommission {
                brokers,
                to: None,
                allows_fewer_racks: false,
                is_forced: true,
            };
            self.operator.is_decommission_stored = self.request_moves(action);
        } else if self.has_defect(Defect::ForgetsDecommission)
            && self.operator.empty_brokers.contains_key(&broker)
            && self.image.broker(broker).is_some_and(|registration| registration.fenced)
        {
            self.request_moves(MovesAction::CancelDecommission(brokers));
        }
        let (round, report) = self.next_move_round();
        for empty in
            report.brokers.iter().filter(|entry| entry.decommission == Some(MoveState::Empty))
        {
            self.operator
                .empty_brokers
                .insert(BrokerId(empty.id), self.brokers[empty.id as usize].disk.id());
        }
        self.check_empty_brokers();
        self.send_request(Box::new(round), 0);
    }

    pub(super) fn next_move_round(&mut self) -> (MoveRound, MovesReport) {
        let published_state =
            PublishedState { image: self.image.clone(), ..PublishedState::default() };
        let (caller, intent) = (Caller::internal(), MoveIntent::of(&self.image));
        let view = view(&published_state, &self.settings, &caller, 0);
        let context =
            MoveContext { view, intent: &intent, sizes: &Default::default(), now: self.now_ms };
        self.operator.scheduler.next_round(&context)
    }

    pub(super) fn request_moves(&mut self, action: MovesAction) -> bool {
        let request = MovesRequest {
            allows_unknown_disks: action.begins_operation(),
            ..MovesRequest::new(action)
        };
        self.decide(move |ctx| request.decide(ctx)).is_some()
    }

    /// A new topic must get no replica on a broker that was reported as empty.
    pub(super) fn create_topic_after_decommission(&mut self) {
        if self.operator.decommissioned_broker.is_some() {
            self.send_request(erase(requests::create_topic_request("later", BROKERS as i32, 2)), 7);
            assert!(
                self.image.topic_by_name("later").is_some() || !self.checks.violations.is_empty()
            );
        }
    }

    /// Kills all brokers, and restores the topic on those that have the newest records of each partition.
    fn restore_topic(&mut self) {
        let Some(backup) = self.operator.backup_image.take() else { return };
        (0..BROKERS).for_each(|broker| self.kill_broker(broker, self.now_ms + START_DELAY_MS));
        // The topic returns to the brokers that have its records. A decommission then empties its broker again.
        self.operator.empty_brokers.clear();
        let topic = backup.topic_by_name(RESTORED.name).expect("the backup has the topic");
        let partitions = topic.partitions().map(|partition| {
            let log_end = |replica: &i32| {
                let log = self.brokers[*replica as usize].disk.logs.get(&partition_key(partition));
                log.and_then(|log| Some((log.records.last()?.epoch, log.end_offset())))
            };
            let replicas: Vec<i32> = partition.replicas().iter().map(|replica| replica.0).collect();
            let newest_log_end = replicas.iter().map(log_end).max().flatten();
            let holders: BTreeSet<i32> = replicas
                .iter()
                .copied()
                .filter(|replica| log_end(replica) == newest_log_end)
                .collect();
            RestoredPartition {
                index: partition.index(),
                replicas,
                holders: holders.into_iter().collect(),
                leader_epoch: partition.leader_epoch(),
                partition_epoch: partition.partition_epoch(),
            }
        });
        let request = RestoreTopic {
            name: RESTORED.name.to_owned(),
            topic_id: topic.id(),
            configs: BTreeMap::from([(
                "min.insync.replicas".to_owned(),
                RESTORED.min_isr.to_string(),
            )]),
            partitions: partitions.collect(),
        };
        assert!(
            self.send_request(Box::new(YaktRequest::RestoreTopic(request)), 0).is_some(),
            "{}",
            self.history_text()
        );
        self.operator.restore_at_ms = None;
    }
}
