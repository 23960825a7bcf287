//! When no proposal is in flight, the state that the leader decides on equals the committed state.

use super::World;

pub(super) fn check(world: &mut World) -> Result<(), String> {
    let Some(leader) = world.log.leader else {
        return Ok(());
    };
    let node = &world.nodes[leader];
    let ahead = node.controller.ahead().ok_or("the leader does not lead, although all is calm")?;
    let committed = &node.applied.image;
    if ahead.end_offset() == committed.end_offset() && ahead.records().eq(committed.records()) {
        return Ok(());
    }
    Err(format!(
        "the leader is at {} and the log at {}",
        ahead.end_offset(),
        committed.end_offset()
    ))
}
