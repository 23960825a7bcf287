//! Log time is monotonic across leaders despite clock jumps, so a time can be mapped to an offset.

use super::super::log::Content;
use super::World;

pub(super) fn check_log_time(simulation: &mut World) -> Result<(), String> {
    let committed_entries = &simulation.log.entries[..simulation.log.committed_count];
    let mut last_offset_and_time = (0, 0);
    for entry in committed_entries.iter().rev().take(50).rev() {
        let Content::Batch { batch, .. } = &entry.content else {
            continue;
        };
        // A void batch takes no part: its successor repeats its offset.
        if batch.base_offset() > last_offset_and_time.0 && batch.time() < last_offset_and_time.1 {
            return Err(format!(
                "the batch at {} is older than its predecessor",
                batch.base_offset()
            ));
        }
        last_offset_and_time = (batch.base_offset(), batch.time());
    }
    Ok(())
}
