//! Publishes the addresses of voters to which no broker may be sent (`feed/leader_check.rs`).
//!
//! A controller that has moved, or that runs on a cloned disk, can be elected before the membership has its new address. A broker
//! that is sent to the old one waits there, or joins the original cluster. The leader knows that its own entry is outdated. A
//! follower only knows that the address is a former one (`peers/former_addresses.rs`), which it can also be if the follower's
//! file has other names for the same hosts. A leader corrects its entry at once, so an address that it keeps is its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::quorum::openraft_types::Member;
use crate::quorum::peers::configured_addresses::local_member;
use crate::quorum::peers::former_addresses::FormerAddresses;
use crate::quorum::publisher::Publisher;
use crate::system::sockets::host_name;
use yakt_core::base::ids::{BrokerId, Endpoint};
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::LOCALHOST;
use yakt_core::settings::listeners::join;

/// A leader is named at an address that it has kept for this long. That is less than the default session of a broker.
const CORRECTION_TIME_MAX: Duration = Duration::from_secs(7);

/// A voter with the `host:port` of its first endpoint.
type VoterAddress = (BrokerId, String);

pub(crate) struct OutdatedAddresses {
    settings: Arc<Settings>,
    publisher: Publisher,
    outdated: BTreeSet<VoterAddress>,
    /// The addresses that leaders have kept.
    confirmed: BTreeSet<VoterAddress>,
    /// The leader, since it has had an outdated address.
    awaited_leader: Option<(BrokerId, Instant)>,
}

impl OutdatedAddresses {
    pub(in crate::quorum) fn new(settings: Arc<Settings>, publisher: Publisher) -> Self {
        let (outdated, confirmed) = (BTreeSet::new(), BTreeSet::new());
        Self { settings, publisher, outdated, confirmed, awaited_leader: None }
    }

    /// `entries` are those of the newest membership and of the applied one. It must run before `leader` is published.
    pub(super) fn update(
        &mut self,
        entries: &[(BrokerId, Member)],
        former: &FormerAddresses,
        leader: Option<BrokerId>,
        now: Instant,
    ) {
        let (mut outdated, mut confirmed) = (BTreeSet::new(), BTreeSet::new());
        for (id, entry) in entries {
            let Some(endpoint) = entry.endpoints.first() else { continue };
            let address = (*id, join(&endpoint.host, endpoint.port));
            let is_outdated = if *id == self.settings.node_id {
                self.has_left(entry, endpoint)
            } else {
                // An address is no longer a former one when its change is committed, which is before it is applied.
                former.contains(entry) || self.outdated.contains(&address)
            };
            if self.confirmed.contains(&address) {
                confirmed.insert(address);
            } else if is_outdated {
                outdated.insert(address);
            }
        }
        let leader = leader.filter(|leader| outdated.iter().any(|(id, _)| id == leader));
        let earlier_wait = self.awaited_leader.filter(|(id, _)| Some(*id) == leader);
        self.awaited_leader = earlier_wait.or_else(|| leader.map(|id| (id, now)));
        if let Some((leader, since)) = self.awaited_leader
            && now - since >= CORRECTION_TIME_MAX
        {
            confirmed.extend(outdated.iter().filter(|(id, _)| *id == leader).cloned());
            outdated.retain(|(id, _)| *id != leader);
        }
        if outdated != self.outdated {
            let published = Arc::new(outdated.clone());
            self.publisher.edit_state(|state| state.outdated_addresses = published);
        }
        (self.outdated, self.confirmed) = (outdated, confirmed);
    }

    /// Whether this node no longer has the address of `endpoint`, which is in its `entry`.
    fn has_left(&self, entry: &Member, endpoint: &Endpoint) -> bool {
        // Formatting writes "localhost" for a listener on all interfaces, and the first start replaces that by the host name.
        let is_same = |own: &Endpoint| {
            own.port == endpoint.port
                && (own.host == endpoint.host
                    || endpoint.host == LOCALHOST && own.host == host_name())
        };
        local_member(&self.settings, Some(entry))
            .is_some_and(|own| !own.endpoints.iter().any(is_same))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::feed::PublishedState;
    use crate::quorum::openraft_types::Membership;

    /// Node 1, whose file has the voters from 1 on at these hosts.
    struct TestNode {
        addresses: OutdatedAddresses,
        former: FormerAddresses,
        started_at: Instant,
    }

    impl TestNode {
        fn with_file(hosts: &[&str]) -> Self {
            let voter = |(id, host): (i32, &&str)| (BrokerId(id), (*host).to_owned(), 9093);
            let settings = Settings {
                node_id: BrokerId(1),
                controller_quorum_voters: (1..).zip(hosts).map(voter).collect(),
                ..Settings::default()
            };
            let former = FormerAddresses::load(&settings);
            let publisher = Publisher::new(PublishedState::default());
            let addresses = OutdatedAddresses::new(Arc::new(settings), publisher);
            Self { addresses, former, started_at: Instant::now() }
        }

        /// The published addresses, after the committed and the applied membership have had these hosts.
        fn outdated(&mut self, [committed, applied]: [&[&str]; 2], leader: i32, s: u64) -> String {
            let member = |host: &&str| Member::from_address(host, 9093);
            let members: BTreeMap<u64, _> = (1..).zip(committed.iter().map(member)).collect();
            let membership = Membership::new(vec![members.keys().copied().collect()], members);
            let membership = membership.unwrap();
            self.former.note_memberships(&membership, &membership);
            let entries =
                [committed, applied].map(|it| (1..).map(BrokerId).zip(it.iter().map(member)));
            let entries: Vec<_> = entries.into_iter().flatten().collect();
            let now = self.started_at + Duration::from_secs(s);
            self.addresses.update(&entries, &self.former, Some(BrokerId(leader)), now);
            let state = self.addresses.publisher.current_state();
            let hosts = state.outdated_addresses.iter().map(|(_, it)| it.replace(":9093", ""));
            hosts.collect::<Vec<_>>().join(" ")
        }
    }

    #[test]
    fn address_of_the_original_is_outdated_until_its_change_is_applied() {
        let (old, new): (&[_], &[_]) = (&["a", "b", "c"], &["x", "y", "z"]);
        let mut clone = TestNode::with_file(new);
        assert_eq!(clone.outdated([old, old], 2, 0), "a b c");
        assert_eq!(clone.outdated([new, old], 2, 1), "a b c");
        assert_eq!(clone.outdated([new, &["a", "y", "z"]], 2, 2), "a");
        assert_eq!(clone.outdated([new, new], 2, 3), "");
    }

    #[test]
    fn node_that_has_moved_alone_doubts_only_its_own_address() {
        let old: &[_] = &["a", "b", "c"];
        assert_eq!(TestNode::with_file(old).outdated([old, old], 1, 0), "");
        assert_eq!(TestNode::with_file(&["x", "b", "c"]).outdated([old, old], 1, 0), "a");
        assert_eq!(TestNode::with_file(&["x"]).outdated([&["a"], &["a"]], 1, 0), "a");
    }

    #[test]
    fn address_that_a_leader_keeps_is_its_own() {
        let (old, renamed): (&[_], &[_]) = (&["a", "b", "c"], &["x", "b", "c"]);
        let mut node = TestNode::with_file(&["x", "alias-of-b", "alias-of-c"]);
        assert_eq!(node.outdated([old, old], 2, 0), "a b c");
        for (leader, second, expected) in
            [(2, 6, "b c"), (2, 7, "c"), (3, 20, "c"), (2, 21, "c"), (3, 30, "c"), (3, 37, "")]
        {
            assert_eq!(node.outdated([renamed, renamed], leader, second), expected, "{second}");
        }
    }
}
