use super::*;
use crate::real_nodes_sim::scenarios::quorum_access::{simulate_quorum, wait_until};

#[test]
fn starting_node_waits_for_slow_answers_before_it_votes() {
    simulate_quorum(2, async |nodes, _| {
        nodes.stop(1).await;
        nodes.stop(2).await;
        let answer_delay = Duration::from_millis(1_200);
        nodes.delay_packets(2, answer_delay);
        nodes.start(2).await;
        nodes.start(1).await;
        let context = nodes.quorum(1).0.latencies.context.clone();
        assert!(context.hard_states().is_check_pending());
        wait_until("the check has ended", || !context.hard_states().is_check_pending()).await;
        assert!(context.round_trips().recent()[&2] >= answer_delay);
    });
}
