//! Maintenance of brokers and controllers: `yakt can-stop` and `yakt demote`. Kafka has neither.
//!
//! A demoted broker comes last among the replicas that an election may choose (`partition_change.rs`,
//! `new_partitions.rs`). Demotion changes no replicas, and elects only members of the ISR or the ELR.
//!
//! | file | contents |
//! |---|---|
//! | [`broker_reliability`] | whether a broker can be counted on |
//! | [`protected_replicas`] | the same condition for the removal of a protected topic's replica |
//! | [`demotions`] | the demoted brokers, as keys of the stored state |
//! | [`leader_transfer`] | the task that moves leadership off demoted brokers, and back after a cancellation |
//! | [`stop_check`] `stop_effect` `min_isr_lookup` | whether nodes can be stopped |
//! | `permanent_obstacles` | whether waiting can change a no |
//! | [`demotion_report`] | what commands and HTTP show of a demotion |

// The simulator uses this module and `protected_replicas`.
pub mod broker_reliability;
pub mod demotion_report;
pub mod demotions;
pub mod leader_transfer;
pub mod min_isr_lookup;
mod permanent_obstacles;
mod counted_partitions;
pub mod protected_replicas;
pub mod stop_check;
mod stop_effect;
#[cfg(test)]
mod strict_check_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod unknown_minimum_tests;

use super::DecisionContext;
use broker_reliability::{
    BrokerDoubt, BrokerDoubts, RequestMark, broker_doubts, check_broker, is_starting,
};
use demotions::{DemotionState, Demotions};

/// The brokers that count as stopped in a check that began at `request`. A broker whose demotion was cancelled must also have
/// reported since the cancellation, which can be later: its process may just have been killed.
pub fn doubts_for_stop(ctx: &DecisionContext<'_>, request: RequestMark) -> BrokerDoubts {
    let demotions = Demotions::of(ctx.image);
    let cancellation = RequestMark::stored_at(demotions.last_change_offset());
    let mut doubts = broker_doubts(ctx, request);
    for id in demotions.brokers() {
        if demotions.state(id) == DemotionState::Returning
            && let Err(doubt) = check_broker(ctx, id, cancellation)
        {
            doubts.insert(id, doubt);
        }
    }
    for (_, doubt) in doubts.iter_mut().filter(|(id, _)| is_starting(ctx, **id)) {
        *doubt = BrokerDoubt::Starting;
    }
    doubts
}
