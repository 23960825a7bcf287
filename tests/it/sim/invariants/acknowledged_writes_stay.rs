//! A topic whose creation was acknowledged is in the committed log, and stays until a client requests its deletion; the
//! reverse holds for deletions. (Raft's leader completeness, as a client sees it.)

use super::World;

pub(super) fn check_acknowledged_writes(simulation: &mut World) -> Result<(), String> {
    // The node that has applied most is as far as any acknowledgement can have come.
    let furthest = simulation.nodes.iter().max_by_key(|node| node.applied_state.entry_count);
    // Unless it has crashed, and no node has reached that index again yet.
    let furthest =
        furthest.filter(|node| node.applied_state.entry_count == simulation.max_applied_index);
    let Some(image) = furthest.map(|node| &node.applied_state.image) else {
        return Ok(());
    };
    let history = &simulation.history;
    if let Some(name) =
        history.created_topics.iter().find(|name| image.topic_by_name(name).is_none())
    {
        return Err(format!("{name} was created and is gone"));
    }
    match history.deleted_topics.iter().find(|name| image.topic_by_name(name).is_some()) {
        Some(name) => Err(format!("{name} was deleted and is there")),
        None => Ok(()),
    }
}
