//! The leader epoch and partition epoch of a partition never decrease, and change only when the partition changes. A
//! broker treats a lower epoch as stale (`PartitionRegistration.merge`, 4.3.1).

use super::World;

pub(super) fn check_partition_epochs(simulation: &mut World) -> Result<(), String> {
    // Nodes are at different points of the same log: the one further on must not be lower.
    let mut nodes: Vec<_> = simulation.nodes.iter().map(|node| &node.applied_state).collect();
    nodes.sort_by_key(|applied_state| applied_state.entry_count);
    for pair in nodes.windows(2) {
        let (older_image, newer_image) = (&pair[0].image, &pair[1].image);
        for partition_before in older_image.partitions() {
            let Some(partition_after) =
                newer_image.partition(partition_before.topic_id(), partition_before.index())
            else {
                continue;
            };
            if partition_after.leader_epoch() < partition_before.leader_epoch()
                || partition_after.partition_epoch() < partition_before.partition_epoch()
            {
                let name = partition_before.topic_name();
                return Err(format!("{name}-{} went back in its epochs", partition_before.index()));
            }
        }
    }
    Ok(())
}
