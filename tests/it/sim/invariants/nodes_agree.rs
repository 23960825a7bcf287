//! Two nodes that have applied the same entries hold the same image and the same end offset.
//! (Raft's state machine safety; it also shows that apply depends on nothing but the log.)

use super::World;

pub(super) fn check_nodes_agree(simulation: &mut World) -> Result<(), String> {
    for (index, node) in simulation.nodes.iter().enumerate() {
        for (other_index, other_node) in simulation.nodes.iter().enumerate().skip(index + 1) {
            if node.applied_state.entry_count != other_node.applied_state.entry_count {
                continue;
            }
            let (image, other_image) = (&node.applied_state.image, &other_node.applied_state.image);
            if image.end_offset() != other_image.end_offset()
                || !image.records().eq(other_image.records())
            {
                return Err(format!(
                    "nodes {index} and {other_index} differ at {}",
                    image.end_offset()
                ));
            }
        }
    }
    Ok(())
}
