//! No block of producer ids is allocated twice, across all leaders.

use super::World;

pub(super) fn check_producer_ids_unique(simulation: &mut World) -> Result<(), String> {
    match simulation.history.duplicate_producer_id {
        Some(first_id) => Err(format!("the block from {first_id} was given to two brokers")),
        None => Ok(()),
    }
}
