//! Acknowledged writes survive the crash of any node.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use yakt::controller::{ProposalOutcome, RaftClient};

use super::cluster::{Cluster, topic_names, with_many_snapshots};
use super::node::Decider;

/// One client's view: the writes that were acknowledged as applied.
#[derive(Default)]
pub(super) struct WriteClient {
    pub(super) applied_topics: BTreeSet<String>,
    /// Rise over all attempts, on whichever node.
    run: u32,
    last_proposal_id: u64,
}

impl WriteClient {
    /// Proposes to the current leader what is not known to be applied, and waits for the outcomes;
    /// `kill` dies in the middle of it.
    pub(super) fn propose_pending_topics(
        &mut self,
        cluster: &mut Cluster,
        names: &[String],
        kill: Option<usize>,
    ) {
        let (leader, epoch) = cluster.wait_for_leader();
        let (runtime, node) = cluster.node(leader);
        let Some(ahead_image) = runtime.block_on(node.try_barrier(epoch)) else {
            return kill.into_iter().for_each(|victim| cluster.kill_node(victim));
        };
        self.run += 1;
        let mut decider =
            Decider { epoch, run: self.run, last_proposal_id: self.last_proposal_id, ahead_image };
        let mut tickets = BTreeMap::new();
        for name in names {
            if decider.ahead_image.topic_by_name(name).is_some() {
                // Its outcome was not known then; it is now.
                self.applied_topics.insert(name.clone());
                continue;
            }
            let proposal = decider.topic_proposal(name);
            tickets.insert(proposal.ticket, name.clone());
            node.quorum.propose(proposal);
        }
        self.last_proposal_id = decider.last_proposal_id;
        if let Some(victim) = kill {
            let half = tickets.len() / 2;
            let outcomes = runtime.block_on(node.wait_for_outcomes(half));
            self.record_outcomes(&mut tickets, outcomes);
            cluster.kill_node(victim);
            if victim == leader {
                return;
            }
        }
        let (runtime, node) = cluster.node(leader);
        let outcomes = runtime.block_on(node.wait_for_outcomes(tickets.len()));
        self.record_outcomes(&mut tickets, outcomes);
        assert!(tickets.is_empty(), "without an outcome: {tickets:?}");
    }

    fn record_outcomes(
        &mut self,
        tickets: &mut BTreeMap<u64, String>,
        outcomes: Vec<(u64, ProposalOutcome)>,
    ) {
        for (ticket, outcome) in outcomes {
            let name = tickets.remove(&ticket).expect("each proposal has one outcome");
            if outcome == ProposalOutcome::Applied {
                self.applied_topics.insert(name);
            }
        }
    }
}

#[test]
fn nothing_acknowledged_is_lost_when_any_node_is_killed() {
    let mut cluster = Cluster::with_settings(3, with_many_snapshots).start_nodes();
    let mut random = SmallRng::seed_from_u64(7);
    let mut client = WriteClient::default();
    for round in 0..6 {
        let names = topic_names(&format!("r{round}-"), 60);
        let victim = random.random_range(0..3);
        client.propose_pending_topics(&mut cluster, &names, Some(victim));
        while !names.iter().all(|name| client.applied_topics.contains(name)) {
            client.propose_pending_topics(&mut cluster, &names, None);
        }
        cluster.start_node(victim);
        let (leader, _) = cluster.wait_for_leader();
        let image = cluster.node(leader).1.state_receiver.borrow().image.clone();
        for name in &client.applied_topics {
            assert!(image.topic_by_name(name).is_some(), "{name} was acknowledged and is lost");
        }
        cluster.assert_converged(image.end_offset());
    }
}
