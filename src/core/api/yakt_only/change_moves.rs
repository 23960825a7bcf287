//! `yakt decommission`, `yakt rebalance`, `yakt replication-factor` and `yakt moves`: requests that change the intent of
//! `moves`.
//!
//! The decision here only stores the intent. `controller/move_service.rs` receives these requests first, plans them, and
//! makes the response.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::api::{AnyResponse, AnyWriteRequest};
use crate::base::ids::BrokerId;
use crate::base::refusal::{Refusal, invalid_request};
use crate::image::{Image, PartitionView, TopicView};
use crate::moves::round::MoveRound;
use crate::rules::maintenance::min_isr_lookup::MinIsrLookup;
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::stored_state::disk_checks::CheckedOperation;
use crate::rules::stored_state::move_intent::{
    Decommission, FactorChange, MoveIntent, RebalanceLimits,
};
use crate::rules::stored_state::move_throttles;
use crate::rules::stored_state::undersized_topics;
use crate::rules::topics::reassignment::target_replicas;
use crate::rules::{Decision, DecisionContext};

/// Most brokers that are decommissioned at one time. With these limits the stored values stay below the 32,767 bytes of a
/// configuration.
const DECOMMISSIONS_MAX: usize = 500;
/// Most brokers in a decommission, counted together with the brokers that are gone.
const DECOMMISSIONS_AND_GONE_MAX: usize = 1_000;
/// Most topics that a rebalance names, and most whose replication factor changes at one time.
const TOPICS_MAX: usize = 100;

/// A request about the controller's moves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MovesRequest {
    /// What to do.
    pub action: MovesAction,
    /// The new throttle in bytes per second.
    pub throttle: Option<u64>,
    /// Whether the operation that it begins may copy to disks of unknown size; with any other action, all operations. Older
    /// releases ignore it, and allow that anyway.
    #[serde(default)]
    pub allows_unknown_disks: bool,
    /// Whether to return the result without changing anything.
    pub is_dry_run: bool,
    /// Whether a command sends it, and not the HTTP API.
    pub is_command: bool,
}

/// What a [`MovesRequest`] does, apart from its throttle. Older releases refuse a variant that they do not know, but would
/// ignore a new field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MovesAction {
    /// Nothing.
    Show,
    /// Begins to empty brokers.
    Decommission {
        /// Their ids.
        brokers: Vec<i32>,
        /// The broker that gets their replicas.
        to: Option<i32>,
        /// Whether partitions may end up in fewer racks, or with more replicas in one rack.
        allows_fewer_racks: bool,
        /// Whether to begin although some replicas have no destination.
        is_forced: bool,
    },
    /// Ends the decommission of these brokers.
    CancelDecommission(Vec<i32>),
    /// Begins a rebalance of these topics, or of all.
    Rebalance(Vec<String>),
    /// Begins a rebalance that leaves something as it is.
    LimitedRebalance {
        /// The topics; all if there are none.
        topics: Vec<String>,
        /// Topics that stay as they are.
        excluded: Vec<String>,
        /// Whether only leaders change.
        is_leaders_only: bool,
    },
    /// Ends the rebalance.
    CancelRebalance,
    /// Begins to add or remove replicas of topics.
    ChangeReplicationFactor {
        /// Their names.
        topics: Vec<String>,
        /// The number of replicas that each partition is to have.
        factor: i16,
        /// Whether a new replica may share a rack although another rack has a broker that is unavailable.
        allows_fewer_racks: bool,
        /// Whether to begin although some partitions cannot get the factor.
        is_forced: bool,
    },
    /// Ends that change for these topics, or for all.
    CancelReplicationFactor(Vec<String>),
    /// Starts no further move.
    Pause,
    /// Ends a pause.
    Resume,
}

impl MovesAction {
    /// A rebalance. One without limits is the request that older releases know.
    pub fn rebalance(
        topics: Vec<String>,
        excluded_topics: Vec<String>,
        is_leaders_only: bool,
    ) -> Self {
        if excluded_topics.is_empty() && !is_leaders_only {
            Self::Rebalance(topics)
        } else {
            Self::LimitedRebalance { topics, excluded: excluded_topics, is_leaders_only }
        }
    }

    /// Whether it begins an operation.
    pub fn begins_operation(&self) -> bool {
        matches!(
            self,
            Self::Decommission { .. }
                | Self::Rebalance(_)
                | Self::LimitedRebalance { .. }
                | Self::ChangeReplicationFactor { .. }
        )
    }
}

impl MovesRequest {
    /// The request of a command, without options.
    pub fn new(action: MovesAction) -> Self {
        Self {
            action,
            throttle: None,
            allows_unknown_disks: false,
            is_dry_run: false,
            is_command: true,
        }
    }

    /// The operations that it begins, by their names in the disk checks.
    pub fn begun_operations(&self, image: &Image) -> Vec<CheckedOperation> {
        match &self.action {
            MovesAction::Decommission { brokers, .. } => {
                brokers.iter().map(|id| CheckedOperation::Decommission(BrokerId(*id))).collect()
            }
            MovesAction::Rebalance(_) | MovesAction::LimitedRebalance { .. } => {
                vec![CheckedOperation::Rebalance]
            }
            MovesAction::ChangeReplicationFactor { topics, .. } => {
                let topics = topics.iter().filter_map(|name| image.topic_by_name(name));
                topics.map(|topic| CheckedOperation::FactorChange(topic.id())).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Whether it only reads the state.
    pub fn is_read(&self) -> bool {
        self.action == MovesAction::Show && self.throttle.is_none() && !self.allows_unknown_disks
    }

    /// The intent after this request.
    pub fn intent(&self, image: &Image) -> Result<MoveIntent, Refusal> {
        let mut intent = MoveIntent::of(image);
        if self.throttle.is_some_and(|rate| rate == 0 || rate > i64::MAX as u64) {
            return Err(invalid_request(
                "The throttle must be a positive number of bytes per second.",
            ));
        }
        intent.throttle = self.throttle.or(intent.throttle);
        match &self.action {
            MovesAction::Show | MovesAction::Pause | MovesAction::Resume if intent.is_idle() => {
                return Err(invalid_request("No decommission or rebalance is in progress."));
            }
            MovesAction::Show => {}
            MovesAction::Pause => {
                _ = intent.paused.get_or_insert_with(|| "an operator requested it".to_owned())
            }
            MovesAction::Resume => intent.paused = None,
            MovesAction::Decommission { brokers, to, allows_fewer_racks, .. } => {
                let options =
                    Decommission { to: to.map(BrokerId), allows_fewer_racks: *allows_fewer_racks };
                add_decommissions(&mut intent, image, brokers, options)?;
            }
            MovesAction::CancelDecommission(brokers) => {
                let is_known = |id| intent.is_leaving(id) || intent.removed_brokers.contains(&id);
                if let Some(id) = brokers.iter().find(|id| !is_known(BrokerId(**id))) {
                    return Err(invalid_request(format!(
                        "Broker {id} is not being decommissioned."
                    )));
                }
                intent.decommissions.retain(|broker, _| !brokers.contains(&broker.0));
                intent.removed_brokers.retain(|broker| !brokers.contains(&broker.0));
            }
            MovesAction::Rebalance(topics) => {
                set_rebalance(&mut intent, image, topics, &[], false)?
            }
            MovesAction::LimitedRebalance { topics, excluded, is_leaders_only } => {
                set_rebalance(&mut intent, image, topics, excluded, *is_leaders_only)?;
            }
            MovesAction::ChangeReplicationFactor { topics, factor, allows_fewer_racks, .. } => {
                add_replication_factors(&mut intent, image, topics, *factor, *allows_fewer_racks)?;
            }
            MovesAction::CancelReplicationFactor(topics) => {
                if let Some(name) = topics.iter().find(|name| !intent.factors.contains_key(*name)) {
                    return Err(invalid_request(format!(
                        "The replication factor of {name} is not being changed."
                    )));
                }
                if intent.factors.is_empty() {
                    return Err(invalid_request("No replication factor is being changed."));
                }
                intent.factors.retain(|name, _| !topics.is_empty() && !topics.contains(name));
            }
            MovesAction::CancelRebalance => {
                intent
                    .rebalance
                    .take()
                    .ok_or_else(|| invalid_request("No rebalance is in progress."))?;
                intent.rebalance_limits = RebalanceLimits::default();
            }
        }
        let begun_operations = self.begun_operations(image);
        intent.disk_checks = intent.current_disk_checks().collect();
        match (self.allows_unknown_disks, self.action.begins_operation()) {
            (false, _) => intent.disk_checks.extend(begun_operations),
            (true, true) => intent.disk_checks.retain(|it| !begun_operations.contains(it)),
            (true, false) => intent.disk_checks.clear(),
        }
        if intent.is_idle() {
            (intent.paused, intent.throttle) = (None, None);
        }
        Ok(intent)
    }

    /// Stores the request. A refusal by a topic policy is in the response, so that its violations are counted.
    pub fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<Result<(), Refusal>>, Refusal> {
        let mut guard = PolicyGuard::of(ctx);
        let mut records = Vec::new();
        if let MovesAction::ChangeReplicationFactor { topics, factor, .. } = &self.action {
            self.intent(ctx.image)?;
            if let Err(refusal) = check_replication_factor(ctx, &mut guard, topics, *factor) {
                return Ok(guard
                    .save_unless_validate_only(self.is_dry_run, Decision::answer(Err(refusal))));
            }
            let names: BTreeSet<_> = topics.iter().collect();
            for name in names {
                records.extend(undersized_topics::removal_record(ctx.image, name));
            }
        }
        if self.is_dry_run || self.is_read() {
            return Ok(Decision::answer(Ok(())));
        }
        records.extend(self.intent(ctx.image)?.records(ctx.image));
        if let Some(rate) = self.throttle.filter(|_| move_throttles::has_rates(ctx.image)) {
            records.extend(move_throttles::set_rates(ctx.image, rate));
        }
        Ok(guard.save_in(Decision::write(records, Ok(()))))
    }
}

fn find_topic<'a>(image: &'a Image, name: &str) -> Result<TopicView<'a>, Refusal> {
    image.topic_by_name(name).ok_or_else(|| {
        Refusal::new(
            ResponseError::UnknownTopicOrPartition,
            format!("Topic {name} does not exist."),
        )
    })
}

fn set_rebalance(
    intent: &mut MoveIntent,
    image: &Image,
    topics: &[String],
    excluded_topics: &[String],
    is_leaders_only: bool,
) -> Result<(), Refusal> {
    if topics.len() + excluded_topics.len() > TOPICS_MAX {
        return Err(invalid_request(format!("A rebalance can name at most {TOPICS_MAX} topics.")));
    }
    topics.iter().chain(excluded_topics).try_for_each(|name| find_topic(image, name).map(drop))?;
    if let Some(name) = topics.iter().find(|name| excluded_topics.contains(name)) {
        return Err(invalid_request(format!(
            "Topic {name} cannot be both rebalanced and excluded."
        )));
    }
    intent.rebalance = Some(topics.iter().cloned().collect());
    intent.rebalance_limits = RebalanceLimits {
        is_leaders_only,
        excluded_topics: excluded_topics.iter().cloned().collect(),
    };
    Ok(())
}

fn add_replication_factors(
    intent: &mut MoveIntent,
    image: &Image,
    topics: &[String],
    factor: i16,
    allows_fewer_racks: bool,
) -> Result<(), Refusal> {
    let brokers = image.brokers().count();
    let factor = usize::try_from(factor).ok().filter(|factor| (1..=brokers).contains(factor)).ok_or_else(|| {
        let text = format!(
            "The replication factor is {factor}. It must be at least 1, and at most the number of registered brokers, which is {brokers}."
        );
        Refusal::new(ResponseError::InvalidReplicationFactor, text)
    })?;
    for name in topics {
        let topic_id = find_topic(image, name)?.id();
        intent.factors.insert(name.clone(), FactorChange { topic_id, factor, allows_fewer_racks });
    }
    if topics.is_empty() || topics.len().max(intent.factors.len()) > TOPICS_MAX {
        return Err(invalid_request(format!(
            "The replication factor of 1 to {TOPICS_MAX} topics can be changed at one time."
        )));
    }
    Ok(())
}

/// Refuses a factor that `min.insync.replicas` or a topic policy forbids.
fn check_replication_factor(
    ctx: &DecisionContext<'_>,
    guard: &mut PolicyGuard<'_>,
    topics: &[String],
    factor: i16,
) -> Result<(), Refusal> {
    let min_isrs = MinIsrLookup::of(ctx);
    let new_count = usize::try_from(factor).unwrap_or(0);
    for name in topics.iter().collect::<BTreeSet<_>>() {
        let topic = find_topic(ctx.image, name)?;
        let count = |partition: PartitionView<'_>| {
            if partition.is_reassigning() {
                target_replicas(partition).len()
            } else {
                partition.replica_count()
            }
        };
        let counts: BTreeSet<_> = topic.partitions().map(count).collect();
        // If the value is unknown, the moves wait for it (`moves/wait_reasons.rs`).
        let min_isrs = topic.partitions().map(|it| min_isrs.get(topic, &it.replicas()).known);
        let min_isr = min_isrs.max().unwrap_or(1);
        if new_count < min_isr && counts.last().is_some_and(|count| *count > new_count) {
            let text = format!(
                "Topic {name} has min.insync.replicas={min_isr}, so its replication factor cannot be lowered to {factor}. \
                 Lower that setting first."
            );
            return Err(Refusal::new(ResponseError::InvalidReplicationFactor, text));
        }
        counts
            .into_iter()
            .try_for_each(|old_count| guard.check_replica_change(name, old_count, new_count))?;
    }
    Ok(())
}

fn add_decommissions(
    intent: &mut MoveIntent,
    image: &Image,
    brokers: &[i32],
    options: Decommission,
) -> Result<(), Refusal> {
    let unregistered_error = |id: BrokerId| {
        Refusal::new(
            ResponseError::BrokerIdNotRegistered,
            format!("Broker {} is not registered.", id.0),
        )
    };
    for id in brokers.iter().copied().map(BrokerId) {
        // A broker that was unregistered with replicas is still in their lists.
        if image.broker(id).is_none() && image.replica_count(id) == 0 {
            return Err(unregistered_error(id));
        }
        intent.decommissions.insert(id, options);
    }
    if brokers.is_empty() || intent.decommissions.len() > DECOMMISSIONS_MAX {
        let text = format!("1 to {DECOMMISSIONS_MAX} brokers can be decommissioned at one time.");
        return Err(invalid_request(text));
    }
    if intent.decommissions.len() + intent.removed_brokers.len() > DECOMMISSIONS_AND_GONE_MAX {
        return Err(invalid_request(format!(
            "At most {DECOMMISSIONS_AND_GONE_MAX} brokers can be decommissioned, including those that are unregistered. \
             Wait for yakt.moves.broker.timeout.ms, or cancel their decommissions."
        )));
    }
    match options.to {
        Some(to) if image.broker(to).is_none() => Err(unregistered_error(to)),
        Some(to) if intent.is_leaving(to) => Err(invalid_request(format!(
            "Broker {} cannot be the replacement, because it is decommissioned itself.",
            to.0
        ))),
        _ => Ok(()),
    }
}

/// Only the leader's own task submits rounds; no listener can decode one.
impl AnyWriteRequest for MoveRound {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
        Ok(self.decide(ctx).map(|()| Box::new(YaktResponse::Nothing) as Box<dyn AnyResponse>))
    }
    fn refuse(&self, refusal: &Refusal) -> Box<dyn AnyResponse> {
        Box::new(YaktResponse::refused(refusal))
    }
    fn needs_confirmation(&self) -> bool {
        false
    }
}
