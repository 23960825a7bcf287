//! The simulation for the tests in `src/yakt/quorum` that need private parts of several nodes.

use super::*;
use crate::controller::{Proposal, RaftClient};
use crate::quorum::Quorum;
use yakt_core::records::batch::Batch;

/// Nodes by their ids.
pub(crate) struct SimulatedNodes<'a>(&'a Cluster);

/// Runs a test with a quorum that has just formed, and whose log stands still. The test gets the id of the leader.
#[track_caller]
pub(crate) fn simulate_quorum(
    voter_count: usize,
    test: impl AsyncFnOnce(&SimulatedNodes<'_>, u64) + Send,
) {
    simulate(Setup::voters(voter_count).with(NO_IDLE_RECORDS), async move |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        let nodes = SimulatedNodes(cluster);
        run_on_host(Host::CLIENTS, async || test(&nodes, leader.0 as u64).await).await;
    });
}

pub(crate) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, || condition().then_some(())).await;
}

impl SimulatedNodes<'_> {
    /// It keeps the store open, so a test drops it before the node starts again.
    pub(crate) fn quorum(&self, id: u64) -> Quorum {
        self.0.quorum(Host(id as usize))
    }

    pub(crate) async fn start(&self, id: u64) {
        self.0.start_nodes(&[Host(id as usize)]).await;
    }

    pub(crate) async fn stop(&self, id: u64) {
        self.0.stop_node(Host(id as usize)).await;
    }

    pub(crate) fn wipe_disk(&self, id: u64) {
        self.0.wipe_disk(Host(id as usize));
    }

    pub(crate) async fn write(&self, id: u64) {
        self.0.write(Host(id as usize), 1).await;
    }

    /// Delays all that this node sends to the others.
    pub(crate) fn delay_packets(&self, id: u64, delay: Duration) {
        let fault = Slow { ms: delay.as_millis() as u64 }.at(node(Host(id as usize)));
        self.0.begin(Fault { direction: Direction::Outgoing, ..fault });
    }

    /// See [`Cluster::propose`].
    pub(crate) fn propose(&self, id: u64, batch: Batch, leader_batch: &Batch) {
        self.0.propose(Host(id as usize), batch, leader_batch);
    }
}

impl Cluster {
    /// Proposes a batch that the controller has not decided. The leader's own state gets `leader_batch` instead.
    pub(super) fn propose(&self, leader: Host, batch: Batch, leader_batch: &Batch) {
        let (mut after, epoch) = self.read(leader, |it| (it.image.clone(), it.quorum.epoch));
        after.apply_batch(leader_batch, &[]).unwrap();
        let (sessionless, origins) = (Vec::new(), Vec::new());
        let proposal =
            Proposal { ticket: u64::MAX, epoch, run: 1, batch, sessionless, origins, after };
        on_host(leader, || self.quorum(leader).propose(proposal));
    }
}
