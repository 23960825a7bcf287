//! When no proposal is in flight, the state that the leader decides on equals the committed state.

use super::World;

pub(super) fn check_ahead_is_committed(simulation: &mut World) -> Result<(), String> {
    let Some(leader) = simulation.log.leader else {
        return Ok(());
    };
    let node = &simulation.nodes[leader];
    let ahead = node.controller.ahead().ok_or("the leader does not lead, although all is calm")?;
    let committed_image = &node.applied_state.image;
    if ahead.end_offset() == committed_image.end_offset()
        && ahead.records().eq(committed_image.records())
    {
        return Ok(());
    }
    Err(format!(
        "the leader is at {} and the log at {}",
        ahead.end_offset(),
        committed_image.end_offset()
    ))
}
