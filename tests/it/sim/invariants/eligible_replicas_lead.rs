//! After the faults have ended, every partition that has a possible leader has a leader. A possible leader is an active
//! broker that is in sync or eligible (`PartitionChangeBuilder.electLeader`, 4.3.1).

use super::World;

pub(super) fn check_eligible_replicas(simulation: &mut World) -> Result<(), String> {
    let image = &simulation.nodes[0].applied_state.image;
    for partition in image.partitions().filter(|partition| partition.leader().is_none()) {
        let mut candidates = [partition.isr().to_vec(), partition.elr().to_vec()].concat();
        candidates.retain(|id| image.broker(*id).is_some_and(|broker| broker.is_active()));
        if !candidates.is_empty() {
            let (topic, index) = (partition.topic_name(), partition.index());
            return Err(format!("{topic}-{index} has no leader, and {candidates:?} could lead it"));
        }
    }
    Ok(())
}
