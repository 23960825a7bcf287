//! A topic whose creation was acknowledged is in the committed log, and stays until a client requests its deletion; the
//! reverse holds for deletions. (Raft's leader completeness, as a client sees it.)

use super::World;

pub(super) fn check(world: &mut World) -> Result<(), String> {
    // The node that has applied most is as far as any acknowledgement can have come.
    let furthest = world.nodes.iter().max_by_key(|node| node.applied.index);
    // Unless it has crashed, and no node has reached that index again yet.
    let furthest = furthest.filter(|node| node.applied.index == world.max_applied);
    let Some(image) = furthest.map(|node| &node.applied.image) else {
        return Ok(());
    };
    let history = &world.history;
    if let Some(name) = history.created.iter().find(|name| image.topic_by_name(name).is_none()) {
        return Err(format!("{name} was created and is gone"));
    }
    match history.deleted.iter().find(|name| image.topic_by_name(name).is_some()) {
        Some(name) => Err(format!("{name} was deleted and is there")),
        None => Ok(()),
    }
}
