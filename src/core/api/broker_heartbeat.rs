//! BrokerHeartbeat (63): extends a broker's session, reports its metadata offset, and requests its next
//! state.
//!
//! | state | request or condition | next state |
//! |---|---|---|
//! | fenced | to stop | stopped |
//! | fenced | to be unfenced, and has read its own registration | unfenced |
//! | unfenced | to be fenced, or to be fenced and stop | fenced, stopped |
//! | unfenced | to stop while it leads something | shutting down |
//! | unfenced | to stop while it leads nothing | stopped |
//! | shutting down | anything, leads nothing, and all have read that | stopped |
//!
//! The table follows `BrokerHeartbeatManager.calculateNextBrokerState`, 4.3.1.

use std::collections::BTreeSet;

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use crate::api::{BrokerRequest, WriteRequest};
use crate::base::features::gate;
use crate::base::ids::{BrokerEpoch, BrokerId, Uuid};
use crate::base::refusal::{self, Refusal};
use crate::image::BrokerRegistration;
use crate::records::BrokerRegistrationChangeRecord;
use crate::rules::brokers::broker_changes;
use crate::rules::elections::leader_eligibility::metadata_version;
use crate::rules::{BrokerChangePlan, Decision, DecisionContext, SoftStateChange};

impl WriteRequest for BrokerHeartbeatRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<BrokerHeartbeatResponse>, Refusal> {
        let broker = broker_changes::registered(ctx, self.broker_id, self.broker_epoch)?;
        if ctx.image.is_sessionless(broker.id) {
            return Err(refusal::no_registration(broker.id));
        }
        if ctx.soft_state.is_busy(broker.id) {
            return Err(refusal::broker_is_busy(broker.id));
        }
        let current_state = BrokerControlState::from_registration(ctx, broker);
        let mut new_state = next_state(self, ctx, broker, current_state);
        let offline_dirs_plan =
            BrokerChangePlan::directories_offline(broker, &self.offline_log_dirs)
                .filter(|_| metadata_version(ctx.image) >= gate::DIRECTORIES);
        if offline_dirs_plan.is_some() && new_state == BrokerControlState::Unfenced {
            // If the broker were unfenced now, it would be elected for replicas that it has just lost, as in
            // Kafka, because both changes use the state before the request. Its next heartbeat unfences it.
            new_state = current_state;
        }
        let response = BrokerHeartbeatResponse::default()
            .with_is_caught_up(self.current_metadata_offset >= broker.registered_at)
            .with_is_fenced(matches!(
                new_state,
                BrokerControlState::Fenced | BrokerControlState::Stopped
            ))
            .with_should_shut_down(new_state == BrokerControlState::Stopped);
        let mut decision = Decision::answer(response).with_live(SoftStateChange::Heartbeat {
            broker: broker.id,
            epoch: broker.epoch,
            at: ctx.ticks,
            metadata_offset: self.current_metadata_offset,
        });
        if new_state == BrokerControlState::Stopped {
            decision = decision.with_live(SoftStateChange::MayStop { broker: broker.id });
        }
        if new_state != current_state {
            let plan = match new_state {
                BrokerControlState::Fenced | BrokerControlState::Stopped => {
                    BrokerChangePlan::fence(broker)
                }
                BrokerControlState::Unfenced => BrokerChangePlan::unfence(broker),
                BrokerControlState::ShuttingDown => BrokerChangePlan::shut_down(broker),
            };
            decision = broker_changes::add_plan(decision, ctx, plan);
        }
        // A broker repeats its failed directories in every heartbeat. So they can wait for the next one if
        // another change of its partitions is planned now.
        if decision.plan.is_none()
            && let Some(plan) = offline_dirs_plan
        {
            decision = broker_changes::add_plan(decision, ctx, plan);
        }
        if decision.plan.is_none() && metadata_version(ctx.image) >= gate::CORDONED_DIRECTORIES {
            let cordoned_dirs = self.cordoned_log_dirs.clone();
            decision.records.extend(cordon_record(broker, cordoned_dirs).map(Into::into));
        }
        Ok(decision)
    }

    fn refuse(&self, refusal: &Refusal) -> BrokerHeartbeatResponse {
        BrokerHeartbeatResponse::default().with_error_code(refusal.code())
    }

    fn broker_request(&self) -> Option<BrokerRequest<'_>> {
        Some(BrokerRequest::Heartbeat(self))
    }

    fn broker(&self) -> Option<BrokerId> {
        Some(self.broker_id)
    }

    fn heartbeat(&self) -> Option<(BrokerId, BrokerEpoch)> {
        Some((self.broker_id, self.broker_epoch))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerControlState {
    Fenced,
    Unfenced,
    ShuttingDown,
    /// The broker may end its process.
    Stopped,
}

impl BrokerControlState {
    fn from_registration(ctx: &DecisionContext<'_>, broker: &BrokerRegistration) -> Self {
        if ctx.soft_state.shutdown_offset(broker.id).is_some() {
            Self::ShuttingDown
        } else if broker.fenced {
            Self::Fenced
        } else {
            Self::Unfenced
        }
    }
}

fn next_state(
    request: &BrokerHeartbeatRequest,
    ctx: &DecisionContext<'_>,
    broker: &BrokerRegistration,
    current_state: BrokerControlState,
) -> BrokerControlState {
    let has_no_leaderships = || ctx.image.leader_count(broker.id) == 0;
    match current_state {
        BrokerControlState::Fenced if request.want_shut_down => BrokerControlState::Stopped,
        BrokerControlState::Fenced if request.want_fence => BrokerControlState::Fenced,
        BrokerControlState::Fenced if request.current_metadata_offset >= broker.registered_at => {
            BrokerControlState::Unfenced
        }
        BrokerControlState::Fenced => BrokerControlState::Fenced,
        BrokerControlState::Unfenced if request.want_fence && request.want_shut_down => {
            BrokerControlState::Stopped
        }
        BrokerControlState::Unfenced if request.want_fence => BrokerControlState::Fenced,
        BrokerControlState::Unfenced if request.want_shut_down && has_no_leaderships() => {
            BrokerControlState::Stopped
        }
        BrokerControlState::Unfenced if request.want_shut_down => BrokerControlState::ShuttingDown,
        BrokerControlState::Unfenced => BrokerControlState::Unfenced,
        BrokerControlState::ShuttingDown
            if has_no_leaderships() && have_all_read_shutdown_offset(ctx, broker.id) =>
        {
            BrokerControlState::Stopped
        }
        BrokerControlState::ShuttingDown => BrokerControlState::ShuttingDown,
        BrokerControlState::Stopped => BrokerControlState::Stopped,
    }
}

/// Whether every active broker has read that this one leads no partition, so that none sends clients to it.
fn have_all_read_shutdown_offset(ctx: &DecisionContext<'_>, broker: BrokerId) -> bool {
    let is_unfenced = |other_broker| {
        ctx.view.image.broker(other_broker).is_some_and(|other_broker| !other_broker.fenced)
    };
    let offset = ctx.soft_state.shutdown_offset(broker).unwrap_or(-1);
    offset <= ctx.soft_state.lowest_active_offset(is_unfenced)
}

/// The record for changed cordoned directories, which get no new replicas. A broker that has not read its
/// configuration yet does not send the field.
fn cordon_record(
    broker: &BrokerRegistration,
    cordoned_dirs: Option<Vec<Uuid>>,
) -> Option<BrokerRegistrationChangeRecord> {
    let cordoned_dirs = cordoned_dirs?;
    if let Some(old_dirs) = &broker.cordoned_log_dirs {
        let old_dirs: BTreeSet<_> = old_dirs.iter().collect();
        if old_dirs == cordoned_dirs.iter().collect() {
            return None;
        }
    }
    let cordoned_log_dirs = Some(cordoned_dirs);
    Some(BrokerRegistrationChangeRecord { cordoned_log_dirs, ..broker_changes::change_of(broker) })
}

#[cfg(test)]
mod tests;
