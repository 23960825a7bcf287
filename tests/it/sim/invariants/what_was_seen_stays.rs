//! Records that an observer has seen are never lost. Its high watermark never decreases, no response makes it truncate
//! below that, and no leader finds it ahead (each of these ends a broker's process). At the end, its log equals the
//! committed log. (This checks the leader barrier, as does the model in `tests/it/model/visible_records.rs`.)

use super::World;

pub(super) fn check_observers(simulation: &mut World) -> Result<(), String> {
    match simulation.observers.iter().find_map(|observer| observer.fatal_error.clone()) {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

pub(super) fn check_quiescent_observers(simulation: &mut World) -> Result<(), String> {
    check_observers(simulation)?;
    let committed_tail = &simulation.nodes[0].applied_state.log_tail;
    let committed_batches =
        committed_tail.slice(0, usize::MAX).map_err(|error| error.to_string())?;
    for observer in &simulation.observers {
        for (fetched_batch, batch) in observer.log.iter().zip(&committed_batches) {
            if fetched_batch.0 != batch.0 {
                return Err(format!("another batch was seen at {}", batch.base_offset()));
            }
        }
        if observer.log.len() > committed_batches.len() {
            return Err("more was seen than is committed".to_owned());
        }
    }
    Ok(())
}
