//! What a scenario waits for, and how long.

use std::panic::Location;

use super::*;
use crate::feed::PublishedState;
use yakt_core::base::ids::Voter;

pub(super) async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// Asserts that a step takes no longer than this.
#[track_caller]
pub(super) fn within_ms<T>(ms: u64, step: impl Future<Output = T>) -> impl Future<Output = T> {
    let (location, step) = (Location::caller(), Box::pin(step));
    async move {
        let result = tokio::time::timeout(Duration::from_millis(ms), step).await;
        result.unwrap_or_else(|_| panic!("{location} takes longer than {ms} ms"))
    }
}

impl Cluster {
    /// Reads what a running node has published. A state that a scenario holds would keep the store open.
    pub(super) fn read<T>(&self, host: Host, read: impl FnOnce(&PublishedState) -> T) -> T {
        read(&self.state(host).expect("the node runs"))
    }

    /// The number of the clients' writes that a node has applied.
    pub(super) fn write_count(&self, host: Host) -> usize {
        self.read(host, |state| state.image.quotas().count())
    }

    pub(super) async fn wait_until(
        &self,
        host: Host,
        what: &str,
        condition: impl Fn(&PublishedState) -> bool,
    ) {
        wait_for(what, || self.state(host).is_some_and(|it| condition(&it)).then_some(())).await;
    }

    /// The active leader with the newest epoch among the running nodes.
    fn active_leader(&self) -> Option<(Host, Epoch)> {
        let epoch_as_leader = |host| {
            let state = self.state(host).filter(|state| state.quorum.active)?;
            Some((host, state.quorum.epoch))
        };
        self.hosts().into_iter().filter_map(epoch_as_leader).max_by_key(|(_, epoch)| *epoch)
    }

    pub(super) async fn wait_for_leader(&self) -> (Host, Epoch) {
        self.wait_for_leader_after(0).await
    }

    pub(super) async fn wait_for_leader_after(&self, epoch: Epoch) -> (Host, Epoch) {
        wait_for("a new leader", || self.active_leader().filter(|leader| leader.1 > epoch)).await
    }

    /// Waits until the leader's log has exactly these voters, with the directories and addresses that they have now.
    pub(super) async fn wait_for_voters(&self, hosts: &[Host]) {
        let has_voter = |voters: &[Voter], host: Host| {
            let directory_id = self.observed().directory_ids.get(&host).copied();
            let is_there = |it: &Voter| it.endpoints[0].host == host.name();
            voters.iter().any(|it| Some(it.directory_id) == directory_id && is_there(it))
        };
        wait_for(&format!("the voters are {hosts:?}"), || {
            let state = self.state(self.active_leader()?.0)?;
            let voters = state.image.features().voters();
            let has_all = hosts.iter().all(|host| has_voter(voters, *host));
            (has_all && voters.len() == hosts.len() && *voters == state.quorum.voters).then_some(())
        })
        .await;
    }

    /// Asserts that this node still leads in this epoch, and that no election has begun since.
    #[track_caller]
    pub(super) fn assert_leads(&self, leader: Host, epoch: Epoch) {
        assert_eq!(self.active_leader(), Some((leader, epoch)));
        assert_eq!(self.observed().epochs.keys().next_back(), Some(&epoch), "the newest epoch");
    }
}

/// Waits for a line of a node's log with this text, and returns it.
pub(super) async fn wait_for_line(text: &str) -> String {
    wait_for(text, || world::logged_lines(text).pop()).await
}
