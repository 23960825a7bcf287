//! An isolated leader responds to waiting requests in bounded time that their outcome is unknown, whether or not it
//! writes records of its own.

use super::super::faults::CONTACT_MS;
use super::World;

/// From losing contact on: what was settling anyhow may first lose its patience (twice the longest
/// election timeout, 700 ms), events may be delayed 250 ms, and a step of the simulation takes up to 60 ms.
const GRACE_MS: i64 = 1_300;

pub(super) fn check(world: &mut World) -> Result<(), String> {
    let Some(isolated) = &world.isolated else {
        return Ok(());
    };
    let index = isolated.index;
    // A paused process sends no responses.
    let since = isolated.since.max(world.nodes[index].runs_since);
    let waits_ms = |sent_at| world.now.ticks.ms_since(since.max(sent_at));
    if world.nodes[index].stopped_until.is_some() {
        return Ok(());
    }
    let overdue =
        world.history.pending_at_node.values().find(|(target, sent_at)| {
            *target == index && waits_ms(*sent_at) > CONTACT_MS + GRACE_MS
        });
    overdue.map_or(Ok(()), |(_, sent_at)| {
        Err(format!("node {index} is cut off and owes an answer for {} ms", waits_ms(*sent_at)))
    })
}
