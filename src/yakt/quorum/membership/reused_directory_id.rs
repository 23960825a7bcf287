//! An empty directory that has the id of a lost one.
//!
//! `format --initial-controllers` takes the directory ids from its command line, and automation repeats that command on a new
//! disk. The other voters then take the empty node for the one that has voted and acknowledged entries. With its vote, a voter
//! that lacks committed entries could be elected.
//!
//! So an empty initial voter takes votes and entries only from a node that has said what it remembers of this directory id
//! (`peers/hard_states.rs`). If any node remembers a vote or an entry, the directory gets a new id, and the leader adds it like
//! any other new disk. The same holds for an id that `yakt recover` has excluded. No node remembers anything of a voter that starts for the first time, so that one votes.

use anyhow::{Context, Result};

use crate::format::lost_log_recovery::renew_directory_id;
use crate::quorum::divergence::QuorumStanding;
use crate::quorum::log::quorum_state::HardState;
use crate::quorum::member_signs::MemberEvent;
use crate::quorum::peers::quorum_context::QuorumContext;
use crate::system::entropy::random_source;
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::Uuid;
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::Settings;

/// With so few voters, the others cannot add one again. They do not have to, because each has all that was committed.
const TOO_FEW_VOTERS: usize = 2;

/// Handles what a peer remembers of this node, while this node has neither a vote nor an entry.
pub(super) fn on_remembered_state(
    context: &QuorumContext,
    peer_id: u64,
    remembered_state: &HardState,
    peer_quorum: &QuorumStanding,
) {
    if *remembered_state == HardState::default() {
        return;
    }
    context.note(MemberEvent::LogSeenAt(peer_id));
    if needs_new_id(context.local_key().directory_id, &peer_quorum.voters) {
        context.note(MemberEvent::DirectoryIdReused);
    }
}

/// `voters` are the directories of the peer's voters.
fn needs_new_id(directory_id: Uuid, voters: &[Uuid]) -> bool {
    voters.len() > TOO_FEW_VOTERS || !voters.contains(&directory_id)
}

/// Gives the directory a new id: first on the disk, and then in this process.
pub(super) async fn renew(context: &QuorumContext, settings: &Settings) -> Result<()> {
    let (directory, now) = (settings.metadata_log_dir.clone(), context.clock().now());
    let new_id = random_source().uuid();
    let write = move || renew_directory_id(&directory, new_id, now);
    spawn_blocking(write).await.context("the node is stopping")??;
    tracing::warn!(
        "the log of {} is missing: the directory was formatted with the id of one that has voted or stored entries. This node has \
         a new directory id now, and waits for the leader to re-add it",
        settings.metadata_log_dir.display()
    );
    context.set_directory_id(new_id);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_of_two_voters_keeps_a_reused_id() {
        let [own, second, third] = [1, 2, 3].map(Uuid::from_u128);
        assert!(needs_new_id(own, &[own, second, third]), "the quorum has grown");
        assert!(needs_new_id(own, &[second, third]), "this voter was removed");
        assert!(!needs_new_id(own, &[own, second]), "the quorum has shrunk");
    }
}
