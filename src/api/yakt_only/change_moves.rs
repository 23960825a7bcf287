//! `yakt decommission`, `yakt rebalance` and `yakt moves`: requests that change the intent of `rules/moves`.
//!
//! The decision here only stores the intent. `controller/move_service.rs` receives these requests first, plans them, and
//! makes the response.

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::api::{AnyResponse, AnyWriteRequest};
use crate::ids::BrokerId;
use crate::image::Image;
use crate::refusal::{Refusal, invalid_request};
use crate::rules::moves::intent::{Decommission, MoveIntent};
use crate::rules::moves::round::MoveRound;
use crate::rules::moves::throttles;
use crate::rules::{Decision, DecisionContext};

/// Most brokers that are decommissioned at one time. With these limits the stored values stay below the 32,767 bytes of a
/// configuration.
const DECOMMISSIONS_MAX: usize = 500;
/// The same with the brokers that are gone.
const DECOMMISSIONS_AND_GONE_MAX: usize = 1_000;
/// Most topics that a rebalance names.
const TOPICS_MAX: usize = 100;

/// A request about decommissions and rebalances.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MovesRequest {
    /// What to do.
    pub action: MovesAction,
    /// The new throttle in bytes per second.
    pub throttle: Option<u64>,
    /// Whether to return the result without changing anything.
    pub is_dry_run: bool,
    /// Whether a command sends it, and not the HTTP API.
    pub is_command: bool,
}

/// What a [`MovesRequest`] does, apart from its throttle.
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
    /// Ends the rebalance.
    CancelRebalance,
    /// Starts no further move.
    Pause,
    /// Ends a pause.
    Resume,
}

impl MovesRequest {
    /// Whether it only reads the state.
    pub fn is_read(&self) -> bool {
        self.action == MovesAction::Show && self.throttle.is_none()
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
                let is_known = |id| intent.is_leaving(id) || intent.gone.contains(&id);
                if let Some(id) = brokers.iter().find(|id| !is_known(BrokerId(**id))) {
                    return Err(invalid_request(format!(
                        "Broker {id} is not being decommissioned."
                    )));
                }
                intent.decommissions.retain(|broker, _| !brokers.contains(&broker.0));
                intent.gone.retain(|broker| !brokers.contains(&broker.0));
            }
            MovesAction::Rebalance(topics) => {
                if topics.len() > TOPICS_MAX {
                    return Err(invalid_request(format!(
                        "A rebalance can name at most {TOPICS_MAX} topics."
                    )));
                }
                if let Some(name) = topics.iter().find(|name| image.topic_by_name(name).is_none()) {
                    let text = format!("Topic {name} does not exist.");
                    return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, text));
                }
                intent.rebalance = Some(topics.iter().cloned().collect());
            }
            MovesAction::CancelRebalance => {
                intent
                    .rebalance
                    .take()
                    .ok_or_else(|| invalid_request("No rebalance is in progress."))?;
            }
        }
        if intent.is_idle() {
            (intent.paused, intent.throttle) = (None, None);
        }
        Ok(intent)
    }

    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        if self.is_dry_run || self.is_read() {
            return Ok(Decision::answer(YaktResponse::Nothing));
        }
        let mut records = self.intent(ctx.image)?.records(ctx.image);
        if let Some(rate) = self.throttle.filter(|_| throttles::has_rates(ctx.image)) {
            records.extend(throttles::set_rates(ctx.image, rate));
        }
        Ok(Decision::write(records, YaktResponse::Nothing))
    }
}

fn add_decommissions(
    intent: &mut MoveIntent,
    image: &Image,
    brokers: &[i32],
    options: Decommission,
) -> Result<(), Refusal> {
    let unknown = |id: BrokerId| {
        Refusal::new(
            ResponseError::BrokerIdNotRegistered,
            format!("Broker {} is not registered.", id.0),
        )
    };
    for id in brokers.iter().copied().map(BrokerId) {
        // A broker that was unregistered with replicas is still in their lists.
        if image.broker(id).is_none() && image.replica_count(id) == 0 {
            return Err(unknown(id));
        }
        intent.decommissions.insert(id, options);
    }
    if brokers.is_empty() || intent.decommissions.len() > DECOMMISSIONS_MAX {
        let text = format!("1 to {DECOMMISSIONS_MAX} brokers can be decommissioned at one time.");
        return Err(invalid_request(text));
    }
    if intent.decommissions.len() + intent.gone.len() > DECOMMISSIONS_AND_GONE_MAX {
        return Err(invalid_request(format!(
            "At most {DECOMMISSIONS_AND_GONE_MAX} brokers can be decommissioned, including those that are unregistered. \
             Wait for yakt.moves.broker.timeout.ms, or cancel their decommissions."
        )));
    }
    match options.to {
        Some(to) if image.broker(to).is_none() => Err(unknown(to)),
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
}
