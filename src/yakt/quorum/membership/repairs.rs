//! What a leader changes in the membership without a request. The decision does no I/O; `add_remove_voters.rs` carries it out.

use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::openraft_types::{Member, StoredMembership};
use crate::quorum::peers::peer_reply::PeerReply;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum MembershipRepair {
    /// A failed leader has left a change of the voters half done.
    FinishChange,
    /// Another voter may have begun the log as well, with other known directory ids (`quorum_bootstrap.rs`).
    RewriteFirstEntry,
    /// A member gets its directory id or its new address, and a learner its vote.
    Complete(u64, Member),
    /// A member answers with another directory, which takes the place of the old one.
    Replace(u64, Member),
}

/// What the leader knows of a member.
pub(super) enum MemberReport {
    /// It is the leader, and should have this entry.
    Own(Option<Member>),
    Peer {
        last_reply: Option<PeerReply>,
        is_responsive: bool,
    },
}

/// The repairs that this committed membership needs. `may_begin_twice`: a majority of the voters was enough to begin the log.
pub(super) fn needed_repairs(
    stored: &StoredMembership,
    may_begin_twice: bool,
    report: impl Fn(u64, &Member) -> MemberReport,
) -> Vec<MembershipRepair> {
    let membership = stored.membership();
    // Raft allows one change at a time, so an unfinished one comes before all others.
    let is_joint = membership.get_joint_config().len() > 1;
    if is_joint {
        return vec![MembershipRepair::FinishChange];
    }
    let is_first_entry = stored.log_id().is_some_and(|log_id| log_id.index == 0);
    if is_first_entry && may_begin_twice && membership.voter_ids().count() > 1 {
        return vec![MembershipRepair::RewriteFirstEntry];
    }

    let repair = |(&id, member): (&u64, &Member)| match report(id, member) {
        MemberReport::Own(own) => {
            own.filter(|own| own != member).map(|own| MembershipRepair::Complete(id, own))
        }
        MemberReport::Peer { last_reply, is_responsive } => {
            let is_learner = membership.voter_ids().all(|voter| voter != id);
            repair_peer(id, member, last_reply?, is_learner && is_responsive)
        }
    };
    membership.nodes().filter_map(repair).collect()
}

fn repair_peer(
    id: u64,
    member: &Member,
    PeerReply { identity, status }: PeerReply,
    is_responsive_learner: bool,
) -> Option<MembershipRepair> {
    // Another node at the member's address says nothing about the member.
    if identity.node_id != id {
        return None;
    }
    let reported = Member { directory_id: identity.directory_id, ..member.clone() };
    let has_new_directory = status == PeerStatus::OtherIdentity && reported != *member;
    let reports_missing_id = status == PeerStatus::Accepted && member.directory_id.is_nil();

    if has_new_directory {
        Some(MembershipRepair::Replace(id, reported))
    } else if reports_missing_id {
        Some(MembershipRepair::Complete(id, reported))
    } else if is_responsive_learner {
        // Observers are not members, so every learner is on its way to a vote.
        Some(MembershipRepair::Complete(id, member.clone()))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::MembershipRepair::*;
    use super::*;
    use crate::quorum::encoding::peer_messages::PeerStatus::{
        Accepted, OtherCluster, OtherIdentity,
    };
    use crate::quorum::encoding::peer_messages::ReplicaKey;
    use crate::quorum::openraft_types::{Membership, log_id};
    use yakt_core::base::ids::Uuid;

    fn member(directory: u128) -> Member {
        Member { directory_id: Uuid::from_u128(directory), ..Member::from_address("a", 9093) }
    }

    /// The entry at this index with the nodes 1 and 2, of which the second has this directory.
    fn stored(index: u64, voter_sets: &[&[u64]], directory: u128) -> StoredMembership {
        let voter_sets = voter_sets.iter().map(|set| set.iter().copied().collect()).collect();
        let nodes = BTreeMap::from([(1, member(1)), (2, member(directory))]);
        StoredMembership::new(Some(log_id(1, index)), Membership::new(voter_sets, nodes).unwrap())
    }

    /// The repairs of leader 1 if this node and directory answer at the address of node 2.
    fn repairs(
        stored: &StoredMembership,
        (node_id, directory, status): (u64, u128, PeerStatus),
        is_responsive: bool,
    ) -> Vec<MembershipRepair> {
        let identity = ReplicaKey { node_id, directory_id: Uuid::from_u128(directory) };
        let last_reply = Some(PeerReply { identity, status });
        needed_repairs(stored, true, |id, _| match id {
            1 => MemberReport::Own(Some(member(1))),
            _ => MemberReport::Peer { last_reply, is_responsive },
        })
    }

    #[test]
    fn unfinished_change_comes_before_all_other_repairs() {
        let joint = stored(5, &[&[1], &[1, 2]], 2);
        assert_eq!(repairs(&joint, (2, 9, OtherIdentity), false), [FinishChange]);
    }

    #[test]
    fn first_entry_is_rewritten_only_if_another_voter_may_have_written_one() {
        let first = stored(0, &[&[1, 2]], 2);
        assert_eq!(repairs(&first, (2, 2, Accepted), true), [RewriteFirstEntry]);
        assert_eq!(needed_repairs(&first, false, |_, _| MemberReport::Own(None)), []);
        assert_eq!(repairs(&stored(0, &[&[1]], 2), (2, 2, Accepted), false), []);
        assert_eq!(repairs(&stored(1, &[&[1, 2]], 2), (2, 2, Accepted), true), []);
    }

    #[test]
    fn voter_is_replaced_only_by_a_new_directory_of_its_own_node_and_cluster() {
        let voters = stored(5, &[&[1, 2]], 2);
        assert_eq!(repairs(&voters, (2, 9, OtherIdentity), false), [Replace(2, member(9))]);
        for reply in [(3, 9, OtherIdentity), (2, 9, OtherCluster), (2, 2, OtherIdentity)] {
            assert_eq!(repairs(&voters, reply, false), []);
        }
    }

    #[test]
    fn voter_without_a_directory_id_gets_the_one_that_it_reports() {
        let voters = stored(5, &[&[1, 2]], 0);
        assert_eq!(repairs(&voters, (2, 9, Accepted), false), [Complete(2, member(9))]);
        assert_eq!(repairs(&voters, (2, 9, OtherCluster), false), []);
    }

    #[test]
    fn learner_gets_its_vote_only_while_it_responds() {
        let with_learner = stored(5, &[&[1]], 2);
        assert_eq!(repairs(&with_learner, (2, 2, Accepted), true), [Complete(2, member(2))]);
        assert_eq!(repairs(&with_learner, (2, 2, Accepted), false), []);
    }

    #[test]
    fn leader_stores_its_new_address_and_leaves_a_silent_member_alone() {
        let moved = Member { directory_id: Uuid::from_u128(1), ..Member::from_address("b", 9093) };
        let repairs = needed_repairs(&stored(5, &[&[1]], 0), true, |id, _| match id {
            1 => MemberReport::Own(Some(moved.clone())),
            _ => MemberReport::Peer { last_reply: None, is_responsive: true },
        });
        assert_eq!(repairs, [Complete(1, moved)]);
    }
}
