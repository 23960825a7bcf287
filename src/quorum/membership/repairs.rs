//! What a leader changes in the membership without a request. The decision does no I/O; `add_remove_voters.rs` carries it out.

use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::openraft_types::{Member, StoredMembership};
use crate::quorum::peers::identity_check::PeerReply;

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
    if membership.get_joint_config().len() > 1 {
        return vec![MembershipRepair::FinishChange];
    }
    let is_first = stored.log_id().is_some_and(|log_id| log_id.index == 0);
    if is_first && may_begin_twice && membership.voter_ids().count() > 1 {
        return vec![MembershipRepair::RewriteFirstEntry];
    }
    let repair = |(&id, member): (&u64, &Member)| match report(id, member) {
        MemberReport::Own(own) => {
            own.filter(|own| own != member).map(|own| MembershipRepair::Complete(id, own))
        }
        MemberReport::Peer { last_reply, is_responsive } => {
            let PeerReply { identity, status } =
                last_reply.filter(|it| it.identity.node_id == id)?;
            let reported = Member { directory_id: identity.directory_id, ..member.clone() };
            let is_learner = membership.voter_ids().all(|voter| voter != id);
            match status {
                PeerStatus::OtherIdentity if reported != *member => {
                    Some(MembershipRepair::Replace(id, reported))
                }
                PeerStatus::Accepted if member.directory_id.is_nil() => {
                    Some(MembershipRepair::Complete(id, reported))
                }
                _ => (is_learner && is_responsive)
                    .then(|| MembershipRepair::Complete(id, member.clone())),
            }
        }
    };
    membership.nodes().filter_map(repair).collect()
}
