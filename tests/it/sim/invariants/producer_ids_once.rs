//! No block of producer ids is allocated twice, across all leaders.

use super::World;

pub(super) fn check(world: &mut World) -> Result<(), String> {
    match world.history.duplicate_producer_id {
        Some(first) => Err(format!("the block from {first} was given to two brokers")),
        None => Ok(()),
    }
}
