//! Maintenance of brokers and controllers: `yakt can-stop` and `yakt demote`. Kafka has neither.
//!
//! A demoted broker comes last among the replicas that an election may choose (`partition_change.rs`,
//! `new_partitions.rs`). Demotion never adds a candidate, and changes neither replicas nor ISRs.
//!
//! | file | contents |
//! |---|---|
//! | [`broker_reliability`] | whether a broker can be counted on |
//! | [`protected_replicas`] | the same condition for the removal of a protected topic's replica |
//! | [`demotions`] | the demoted brokers, as cluster-wide broker configurations |
//! | [`leader_transfer`] | the task that moves leadership off demoted brokers, and back after a cancellation |
//! | [`stop_check`] | whether nodes can be stopped |
//! | [`demotion_report`] | what commands and HTTP show of a demotion |

pub(crate) mod broker_reliability;
pub mod demotion_report;
pub mod demotions;
pub mod leader_transfer;
pub(crate) mod protected_replicas;
pub mod stop_check;
#[cfg(test)]
mod tests;

use super::DecisionContext;
use super::leader_eligibility::is_active;
use crate::ids::BrokerId;
use demotions::{DemotionState, Demotions};

/// A broker counts as silent after half of its session, but not before this time: Kafka's default heartbeat interval
/// and a second.
const HEARTBEAT_TIMEOUT_MS_MIN: i64 = 3_000;

/// Whether this broker is active, and its heartbeats show that its process runs. A broker that has failed stays in the ISR
/// until it is fenced, so the ISR alone does not show that.
///
/// After a failover every broker has a new session, so a first heartbeat is required. After the cancellation of a demotion,
/// a heartbeat must show that the broker has read the cancellation: its process may just have been killed.
pub(super) fn is_responsive(
    ctx: &DecisionContext<'_>,
    demotions: Demotions<'_>,
    id: BrokerId,
) -> bool {
    let Some(broker) = ctx.image.broker(id).filter(|_| is_active(ctx, id)) else { return false };
    let required_offset = match demotions.state(id) {
        DemotionState::Returning => demotions.last_change_offset(),
        DemotionState::None | DemotionState::Demoted => 0,
    };
    let timeout_ms = (ctx.settings.broker_session_timeout_ms / 2).max(HEARTBEAT_TIMEOUT_MS_MIN);
    let sessions = ctx.soft_state;
    let sends_heartbeats = sessions.has_session(id, broker.epoch, ctx.ticks, timeout_ms)
        && sessions.metadata_offset(id) >= Some(required_offset)
        && !sessions.is_crashed_or_stopping(id);
    sends_heartbeats || ctx.image.is_sessionless(id)
}

/// The registered brokers that must not be counted on, although they may be in ISRs.
pub fn unresponsive_brokers(ctx: &DecisionContext<'_>) -> Vec<BrokerId> {
    let demotions = Demotions::of(ctx.image);
    ctx.image
        .brokers()
        .map(|broker| broker.id)
        .filter(|id| !is_responsive(ctx, demotions, *id))
        .collect()
}
