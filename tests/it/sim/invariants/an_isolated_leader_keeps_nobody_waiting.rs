//! An isolated leader responds to waiting requests in bounded time that their outcome is unknown, whether or not it
//! writes records of its own.

use super::super::faults::CONTACT_MS;
use super::World;

/// From losing contact on: what was settling anyhow may first lose its patience (twice the longest
/// election timeout, 700 ms), events may be delayed 250 ms, and a step of the simulation takes up to 60 ms.
const GRACE_MS: i64 = 1_300;

pub(super) fn check_isolated_leader_responds(simulation: &mut World) -> Result<(), String> {
    let Some(isolation) = &simulation.isolation else {
        return Ok(());
    };
    let index = isolation.node_index;
    // A paused process sends no responses.
    let start_time = isolation.isolated_at.max(simulation.nodes[index].running_since);
    let waits_ms = |sent_at| simulation.now.ticks.ms_since(start_time.max(sent_at));
    if simulation.nodes[index].resumes_at.is_some() {
        return Ok(());
    }
    let overdue =
        simulation.history.request_targets.values().find(|(target, sent_at)| {
            *target == index && waits_ms(*sent_at) > CONTACT_MS + GRACE_MS
        });
    overdue.map_or(Ok(()), |(_, sent_at)| {
        Err(format!("node {index} is cut off and owes an answer for {} ms", waits_ms(*sent_at)))
    })
}
