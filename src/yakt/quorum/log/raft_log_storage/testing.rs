//! What the simulation of real nodes reads of a node's store.

use openraft::async_runtime::WatchReceiver;

use crate::quorum::Quorum;
use crate::quorum::encoding::raft_values;
use crate::quorum::log::store_layout;
use crate::quorum::openraft_types::{log_term, term_to_epoch, uniform_voters};
use crate::real_nodes_sim::operator::SeenMembership;
use yakt_core::base::ids::{Epoch, Uuid, Voter};

impl Quorum {
    /// The committed and the newest membership.
    pub(crate) fn memberships(&self) -> [SeenMembership; 2] {
        let metrics = self.0.raft.server_metrics().borrow_watched().clone();
        [metrics.committed_membership_config, metrics.membership_config].map(|stored| {
            SeenMembership {
                position: stored.log_id().map(|id| (log_term(&id), id.index)),
                voter_sets: stored.membership().get_joint_config().clone(),
                directories: stored.nodes().map(|(id, it)| (*id, it.directory_id)).collect(),
            }
        })
    }

    /// Returns the directory id of this node as soon as it is not this one.
    pub(crate) fn wait_for_other_directory_id(
        &self,
        id: Uuid,
    ) -> impl Future<Output = Uuid> + use<> {
        let context = self.0.latencies.context.clone();
        async move {
            let mut signs = context.watch_signs();
            while context.local_key().directory_id == id {
                signs.changed().await.ok();
            }
            context.local_key().directory_id
        }
    }

    /// The epoch of the vote on the disk.
    pub(crate) fn stored_epoch(&self) -> Epoch {
        let vote = self.0.peer_server.log.hard_state().vote;
        vote.map_or(0, |vote| term_to_epoch(vote.leader_id.term))
    }

    /// The last voters of the log, committed or not. `None` while two sets are in effect.
    pub(crate) fn voters_in_effect(&self) -> Option<Vec<Voter>> {
        uniform_voters(self.0.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    /// Why the last entry on the disk cannot follow the one before it.
    pub(crate) fn defect_of_stored_log(&self) -> Option<String> {
        let log = &self.0.peer_server.log;
        let first_index = log.last_purged_id().map_or(0, |id| id.index + 1);
        let items = log.0.keyspace.range(store_layout::log_key(first_index)..).rev();
        let mut ids = items.map_while(|item| {
            let (key, entry) = item.into_inner().ok()?;
            raft_values::peek_log_id(store_layout::log_index(&key)?, &entry).ok()
        });
        let (last, previous) = (ids.next()?, ids.next()?);
        let is_valid = last.index == previous.index + 1 && log_term(&last) >= log_term(&previous);
        (!is_valid).then(|| format!("entry {last} follows entry {previous}"))
    }
}
