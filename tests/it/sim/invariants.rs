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
    ("acknowledged writes stay", acknowledged_writes_stay::check_acknowledged_writes),
    (
        "an isolated leader keeps nobody waiting",
        an_isolated_leader_keeps_nobody_waiting::check_isolated_leader_responds,
    ),
    ("broker epochs rise", broker_epochs_rise::check_broker_epochs),
    ("leaders are fit", leaders_are_fit::check_partition_leaders),
    ("log time never falls", log_time_never_falls::check_log_time),
    ("nodes agree", nodes_agree::check_nodes_agree),
    ("partition epochs never fall", partition_epochs_never_fall::check_partition_epochs),
    ("producer ids are given out once", producer_ids_once::check_producer_ids_unique),
    ("what was seen stays", what_was_seen_stays::check_observers),
];

/// Asked when everything is committed and applied everywhere.
const WHEN_QUIESCENT: &[(&str, Invariant)] = &[
    ("ahead is committed when idle", ahead_is_committed_when_idle::check_ahead_is_committed),
    ("snapshots lose nothing", snapshots_lose_nothing::check_snapshot_round_trip),
    ("what was seen stays", what_was_seen_stays::check_quiescent_observers),
    ("eligible replicas lead", eligible_replicas_lead::check_eligible_replicas),
];

pub(super) fn check_step_invariants(simulation: &mut World) -> Result<(), String> {
    check_invariants(ALWAYS, simulation)
}

pub(super) fn check_quiescent_invariants(simulation: &mut World) -> Result<(), String> {
    check_invariants(ALWAYS, simulation)?;
    check_invariants(WHEN_QUIESCENT, simulation)
}

fn check_invariants(
    invariants: &[(&str, Invariant)],
    simulation: &mut World,
) -> Result<(), String> {
    for (name, invariant) in invariants {
        invariant(simulation).map_err(|violation| format!("{name}: {violation}"))?;
    }
    Ok(())
}
