//! The addresses at which this node looks for another controller.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::former_addresses::FormerAddresses;
use crate::quorum::openraft_types::Member;
use yakt_core::base::locks::lock;

/// What is known of addresses besides the membership.
#[derive(Debug)]
pub(crate) struct PeerAddresses {
    /// The addresses in the log to which this node must not connect.
    pub(crate) former: FormerAddresses,
    /// Further addresses of nodes: at first those of `controller.quorum.voters`.
    alternates: Mutex<Vec<(u64, Member)>>,
}

impl PeerAddresses {
    pub(super) fn new(configured_members: BTreeMap<u64, Member>, former: FormerAddresses) -> Self {
        Self { former, alternates: Mutex::new(configured_members.into_iter().collect()) }
    }

    /// The possible addresses of a node, the likeliest first: `member_entry` unless it is a former
    /// address, the configured one, and the one where it was found. They differ if nodes moved
    /// while there was no leader.
    pub(crate) fn candidates(&self, node: u64, member_entry: &Member) -> Vec<Member> {
        let first = self.former.permitted_address(node, member_entry).ok();
        let first_address = first.as_ref().and_then(address_of);
        let alternates = lock(&self.alternates);
        let others = alternates
            .iter()
            .filter(|(id, member)| *id == node && address_of(member) != first_address);
        first.iter().chain(others.map(|(_, member)| member)).cloned().collect()
    }

    /// Notes that a member has answered at this bootstrap server.
    pub(crate) fn add(&self, member_id: u64, server: Member) {
        let mut alternates = lock(&self.alternates);
        let is_known = alternates
            .iter()
            .any(|(id, known)| *id == member_id && address_of(known) == address_of(&server));
        if !is_known {
            alternates.push((member_id, server));
        }
    }
}

fn address_of(member: &Member) -> Option<(&str, u16)> {
    member.endpoints.first().map(|endpoint| (endpoint.host.as_str(), endpoint.port))
}
