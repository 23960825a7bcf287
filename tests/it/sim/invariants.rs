//! The invariants of the simulation, one per file.

mod acknowledged_writes_stay;
mod ahead_is_committed_when_idle;
mod an_isolated_leader_keeps_nobody_waiting;
mod broker_epochs_rise;
mod leaders_are_fit;
mod log_time_never_falls;
mod nodes_agree;
mod partition_epochs_never_fall;
mod producer_ids_once;
mod snapshots_lose_nothing;
mod what_was_seen_stays;
mod eligible_replicas_lead;

use super::world::World;

type Invariant = fn(&mut World) -> Result<(), String>;

/// Asked after every step.
const ALWAYS: &[(&str, Invariant)] = &[
    ("acknowledged writes stay", acknowledged_writes_stay::check),
    ("an isolated leader keeps nobody waiting", an_isolated_leader_keeps_nobody_waiting::check),
    ("broker epochs rise", broker_epochs_rise::check),
    ("leaders are fit", leaders_are_fit::check),
    ("log time never falls", log_time_never_falls::check),
    ("nodes agree", nodes_agree::check),
    ("partition epochs never fall", partition_epochs_never_fall::check),
    ("producer ids are given out once", producer_ids_once::check),
    ("what was seen stays", what_was_seen_stays::check),
];

/// Asked when everything is committed and applied everywhere.
const WHEN_QUIESCENT: &[(&str, Invariant)] = &[
    ("ahead is committed when idle", ahead_is_committed_when_idle::check),
    ("snapshots lose nothing", snapshots_lose_nothing::check),
    ("what was seen stays", what_was_seen_stays::check_quiescent),
    ("eligible replicas lead", eligible_replicas_lead::check),
];

pub(super) fn check(world: &mut World) -> Result<(), String> {
    check_all(ALWAYS, world)
}

pub(super) fn check_quiescent(world: &mut World) -> Result<(), String> {
    check_all(ALWAYS, world)?;
    check_all(WHEN_QUIESCENT, world)
}

fn check_all(invariants: &[(&str, Invariant)], world: &mut World) -> Result<(), String> {
    for (name, invariant) in invariants {
        invariant(world).map_err(|violation| format!("{name}: {violation}"))?;
    }
    Ok(())
}
