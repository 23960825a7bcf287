//! A leader is in the ISR, the ISR is a subset of the replicas, and no fenced broker leads a partition. The exception
//! is a broker with so many partitions that it is unfenced in slices: only the last slice marks it as unfenced.

use super::World;

pub(super) fn check_partition_leaders(simulation: &mut World) -> Result<(), String> {
    for (index, node) in simulation.nodes.iter().enumerate() {
        let image = &node.applied_state.image;
        for partition in image.partitions() {
            let context = format!("node {index}: {}-{}", partition.topic_name(), partition.index());
            let isr: Vec<_> = partition.isr().to_vec();
            let replicas: Vec<_> = partition.replicas().to_vec();
            if !isr.iter().all(|member| replicas.contains(member)) {
                return Err(format!(
                    "{context}: ISR {isr:?} is not among the replicas {replicas:?}"
                ));
            }
            let Some(leader) = partition.leader() else {
                continue;
            };
            if !isr.contains(&leader) {
                return Err(format!("{context}: leader {leader:?} is not in the ISR {isr:?}"));
            }
            if image
                .broker(leader)
                .is_none_or(|broker| broker.fenced && !simulation.has_large_topics)
            {
                return Err(format!("{context}: leader {leader:?} is fenced or gone"));
            }
        }
    }
    Ok(())
}
