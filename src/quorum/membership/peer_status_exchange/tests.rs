use super::*;
use crate::quorum::testing::{TestQuorum, wait_until};

#[tokio::test]
async fn starting_node_waits_for_slow_answers_before_it_votes() {
    let mut quorum = TestQuorum::new(2);
    quorum.start_all().await;
    for node in &mut quorum.nodes {
        node.stop().await;
    }
    let answer_delay = Duration::from_millis(1_200);
    quorum.nodes[1].answer_delay = answer_delay;
    quorum.nodes[1].start().await;
    quorum.nodes[0].start().await;
    let identities = quorum.nodes[0].identities().clone();
    wait_until("the check has ended", || !identities.hard_states().is_check_pending()).await;
    assert!(identities.round_trips()[&2] >= answer_delay);
    drop(identities);
    quorum.stop_all().await;
}
