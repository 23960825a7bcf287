//! Keeps a copy of a cluster away from the original.
//!
//! The log has the addresses of the members, and a node prefers them to those in its file, so that one voter can move while
//! the others run. But a disk that is cloned for another cluster has the addresses of the original, which would take its
//! requests for those of its own voter.
//!
//! A node with `controller.quorum.voters` therefore compares each membership with its file. If they have no address in common,
//! the quorum was copied or has moved as a whole, and the addresses of that membership are *former addresses*. The node
//! connects to the address in its file instead, as Apache's controller always does. A node that has moved alone still has
//! another member in its file, and is not affected.
//!
//! A member that is down keeps its former address in the log after the others have got their new ones. So the former addresses
//! are stored until no member has them any more.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result};
use tokio::sync::watch;

use super::configured_addresses::{configured_members, local_member};
use crate::quorum::openraft_types::{Member, Membership, kafka_node_id, raft_node_id};
use crate::security::ConnectionSecurity;
use crate::system::environment::spawn_blocking;
use yakt_core::base::files::{read_small_text, write_durably};
use yakt_core::base::ids::{BrokerId, Voter};
use yakt_core::base::locks::lock;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::{join, parse_servers};

/// The file in the metadata directory, with the addresses as `host:port,...`. Older releases ignore it.
pub(crate) const FILE: &str = "former-addresses";

type Address = (String, u16);

/// The default has no configured voters, so it takes no address for a former one.
#[derive(Debug, Default)]
pub(crate) struct FormerAddresses {
    local_id: u64,
    configured_voters: BTreeMap<u64, Member>,
    /// All addresses of controllers in the file of this node, with its own.
    configured_addresses: BTreeSet<Address>,
    addresses: watch::Sender<BTreeSet<Address>>,
    /// The members that the file does not name, and that have sent a request. The original cluster does not know this node.
    calling_members: Mutex<BTreeSet<u64>>,
}

impl FormerAddresses {
    /// Reads those that an earlier process has stored. Blocks.
    pub(crate) fn load(settings: &Settings) -> Self {
        let configured_voters = configured_members(settings);
        if configured_voters.is_empty() {
            return Self::default();
        }
        let own_member = local_member(settings, None);
        let endpoints = configured_voters.values().chain(&own_member).flat_map(|it| &it.endpoints);
        let configured_addresses: BTreeSet<_> = (endpoints.map(|it| (it.host.clone(), it.port)))
            .chain(settings.controller_quorum_bootstrap_servers.iter().cloned())
            .collect();
        let stored_addresses = read_addresses(&settings.metadata_log_dir.join(FILE));
        Self {
            local_id: raft_node_id(settings.node_id),
            configured_voters,
            addresses: watch::Sender::new(&stored_addresses - &configured_addresses),
            configured_addresses,
            calling_members: Mutex::default(),
        }
    }

    /// Compares the newest membership with the file. The committed one comes into effect again if the newest is truncated.
    pub(crate) fn note_memberships(&self, newest: &Membership, committed: &Membership) {
        if self.configured_voters.is_empty() {
            return;
        }
        let (newest_addresses, committed_addresses) = (addresses(newest), addresses(committed));
        let has_other_members = newest.nodes().any(|(id, _)| *id != self.local_id);
        let has_moved = self.has_moved(has_other_members, &newest_addresses);
        self.addresses.send_if_modified(|former| {
            let mut still_used = &*former & &(&newest_addresses | &committed_addresses);
            if has_moved && !newest_addresses.is_subset(former) {
                tracing::info!(
                    "the metadata log has the controllers at {}, and the configuration has none of these addresses. So this node \
                     connects only to controller.quorum.voters. If it has moved alone, that key needs the present addresses of \
                     the other voters",
                    addresses_text(&newest_addresses)
                );
                still_used.extend(newest_addresses.iter().cloned());
            }
            std::mem::replace(former, still_used) != *former
        });
    }

    fn has_moved(&self, has_other_members: bool, log_addresses: &BTreeSet<Address>) -> bool {
        has_other_members && log_addresses.is_disjoint(&self.configured_addresses)
    }

    /// The other members that have a former address, with that address.
    pub(crate) fn of_members(&self, membership: &Membership) -> BTreeMap<BrokerId, String> {
        let others =
            membership.nodes().filter(|(id, it)| **id != self.local_id && self.contains(it));
        let entries =
            others.filter_map(|(id, member)| Some((kafka_node_id(*id), address(member)?)));
        entries.map(|(id, (host, port))| (id, join(&host, port))).collect()
    }

    /// Notes that a member has sent a request to this node.
    pub(crate) fn note_request_of(&self, member_id: u64) {
        if !self.configured_voters.contains_key(&member_id) && !self.addresses.borrow().is_empty() {
            lock(&self.calling_members).insert(member_id);
        }
    }

    /// Whether this server has a former address.
    pub(crate) fn contains(&self, server: &Member) -> bool {
        address(server).is_some_and(|it| self.addresses.borrow().contains(&it))
    }

    /// Where this node may connect to a member with this entry in the log.
    pub(crate) fn permitted_address(&self, id: u64, entry: &Member) -> Result<Member> {
        if !self.contains(entry) || lock(&self.calling_members).contains(&id) {
            return Ok(entry.clone());
        }
        let configured = self.configured_voters.get(&id).with_context(|| {
            format!("node {id} has a former address, and controller.quorum.voters does not name it")
        })?;
        Ok(Member { directory_id: entry.directory_id, ..configured.clone() })
    }

    /// Writes the file in this directory after each change, until the node stops.
    pub(crate) fn write_changes(&self, directory: &Path) -> impl Future<Output = ()> + use<> {
        let (mut addresses, path) = (self.addresses.subscribe(), directory.join(FILE));
        // The first membership may have been noted already.
        if !addresses.borrow().is_empty() || path.exists() {
            addresses.mark_changed();
        }
        async move {
            while addresses.changed().await.is_ok() {
                let text = addresses_text(&addresses.borrow_and_update());
                if let Err(error) = write_addresses(path.clone(), text).await {
                    tracing::warn!(
                        "cannot save the former addresses of the controllers: {error:#}"
                    );
                }
            }
        }
    }
}

/// The other voters of its log that a stopped node would keep away from, with their addresses there. Blocks.
pub(crate) fn former_addresses_at_start(
    settings: &Settings,
    voters: &[Voter],
) -> BTreeMap<BrokerId, String> {
    let node = FormerAddresses::load(settings);
    let entry =
        |voter: &Voter| voter.endpoints.first().map(|it| (voter.id, (it.host.clone(), it.port)));
    let mut entries: BTreeMap<BrokerId, Address> = voters.iter().filter_map(entry).collect();
    let log_addresses = entries.values().cloned().collect();
    entries.remove(&settings.node_id);
    let has_moved =
        !node.configured_voters.is_empty() && node.has_moved(!entries.is_empty(), &log_addresses);
    entries.retain(|_, address| has_moved || node.addresses.borrow().contains(address));
    entries.into_iter().map(|(id, (host, port))| (id, join(&host, port))).collect()
}

/// What the log and `yakt doctor` say about these former addresses of other voters; `None` without any.
pub(crate) fn describe_former_addresses(addresses: &BTreeMap<BrokerId, String>) -> Option<String> {
    let entries: Vec<_> = addresses.iter().map(|(id, it)| format!("{}@{it}", id.0)).collect();
    (!entries.is_empty()).then(|| {
        format!(
            "this node keeps away from the voters {} of its metadata log, because its file has no address of that log. That \
             is right on a copy of a cluster, and if all voters have moved. If it has moved alone, give it the present \
             addresses of the other voters in controller.quorum.voters",
            entries.join(",")
        )
    })
}

/// The addresses at which this node looks for the controllers that its recovery has replaced.
pub(crate) fn addresses_before_recovery<'a>(
    settings: &'a Settings,
    security: &ConnectionSecurity,
) -> &'a [Address] {
    let (addresses, voters) =
        (&settings.identity.earlier_controllers, &settings.controller_quorum_voters);
    // A recovery also stores the voters of the file. If the file has none of them any more, the
    // disk may be a clone, and the original cluster may run at these addresses.
    let may_be_clone = !voters.is_empty()
        && voters.iter().all(|(_, host, port)| !addresses.contains(&(host.clone(), *port)));
    // The addresses of lost hosts may have new owners, which must not get a password.
    if may_be_clone || security.sends_secret() { &[] } else { addresses }
}

/// The address to which other controllers connect.
fn address(member: &Member) -> Option<Address> {
    member.endpoints.first().map(|it| (it.host.clone(), it.port))
}

fn addresses(membership: &Membership) -> BTreeSet<Address> {
    membership.nodes().filter_map(|(_, member)| address(member)).collect()
}

fn addresses_text(addresses: &BTreeSet<Address>) -> String {
    addresses.iter().map(|(host, port)| join(host, *port)).collect::<Vec<_>>().join(",")
}

fn read_addresses(path: &Path) -> BTreeSet<Address> {
    let Ok(text) = read_small_text(path) else { return BTreeSet::new() };
    let addresses = parse_servers(&text)
        .inspect_err(|error| tracing::warn!("ignored {}: {error}", path.display()));
    addresses.unwrap_or_default().into_iter().collect()
}

async fn write_addresses(path: PathBuf, text: String) -> Result<()> {
    let write = move || match text.is_empty() {
        true if !path.exists() => Ok(()),
        true => Ok(std::fs::remove_file(&path)?),
        false => write_durably(&path, text.as_bytes()),
    };
    spawn_blocking(write).await.context("the node is stopping")?
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::settings::NodeIdentity;

    fn node_with_file(hosts: &[&str]) -> FormerAddresses {
        FormerAddresses::load(&settings_with_voters(hosts))
    }

    /// Those of node 1, whose file has the voters from 1 on at these hosts.
    fn settings_with_voters(hosts: &[&str]) -> Settings {
        let voter = |(id, host): (i32, &&str)| (BrokerId(id), (*host).to_owned(), 9093);
        Settings {
            node_id: BrokerId(1),
            controller_quorum_voters: (1..).zip(hosts).map(voter).collect(),
            ..Settings::default()
        }
    }

    fn membership(hosts: &[&str]) -> Membership {
        let members: BTreeMap<u64, _> =
            (1..).zip(hosts.iter().map(|host| Member::from_address(host, 9093))).collect();
        Membership::new(vec![members.keys().copied().collect()], members).unwrap()
    }

    /// The hosts at which the node calls the other members once its log has them at these hosts.
    fn called_hosts(node: &FormerAddresses, hosts: &[&str]) -> String {
        let membership = membership(hosts);
        node.note_memberships(&membership, &membership);
        let host = |(id, entry): (&u64, &Member)| match node.permitted_address(*id, entry) {
            Ok(member) => member.endpoints[0].host.clone(),
            Err(_) => "none".to_owned(),
        };
        membership.nodes().skip(1).map(host).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn file_takes_precedence_only_if_it_has_no_address_of_the_log() {
        for (file, expected) in [
            (&["a", "b", "c"][..], "b c"),
            (&["x", "b", "c"], "b c"),
            (&["x", "outdated", "c"], "b c"),
            (&["a", "y", "z"], "b c"),
            (&[], "b c"),
            (&["x", "y", "z"], "y z"),
            (&["x", "y"], "y none"),
        ] {
            let node = node_with_file(file);
            assert_eq!(called_hosts(&node, &["a", "b", "c"]), expected, "{file:?}");

            let membership = membership(&["a", "b", "c"]);
            let former = node.of_members(&membership);
            let former_count = if expected == "b c" { 0 } else { 2 };
            assert_eq!(former.len(), former_count, "{file:?}");
            let voter = |(id, member): (&u64, &Member)| Voter {
                id: kafka_node_id(*id),
                directory_id: member.directory_id,
                endpoints: member.endpoints.clone(),
            };
            let voters: Vec<_> = membership.nodes().map(voter).collect();
            assert_eq!(former_addresses_at_start(&settings_with_voters(file), &voters), former);
        }
    }

    #[test]
    fn addresses_before_a_recovery_are_called_unless_the_file_has_only_other_voters() {
        for (file, called_count) in [
            (&["a", "b", "c"][..], 3),
            (&["a"], 3),
            (&["x", "y", "c"], 3),
            (&[], 3),
            (&["x", "y", "z"], 0),
            (&["x"], 0),
        ] {
            let earlier_controllers = ["a", "b", "c"].map(|host| (host.to_owned(), 9093)).to_vec();
            let settings = Settings {
                identity: NodeIdentity { earlier_controllers, ..NodeIdentity::default() },
                ..settings_with_voters(file)
            };
            let addresses = addresses_before_recovery(&settings, &ConnectionSecurity::none());
            assert_eq!(addresses.len(), called_count, "{file:?}");
        }
    }

    #[test]
    fn former_address_counts_until_its_member_has_another() {
        let node = node_with_file(&["x", "y", "z"]);
        assert_eq!(called_hosts(&node, &["a", "b", "c"]), "y z");
        assert_eq!(called_hosts(&node, &["x", "y", "c"]), "y z");
        node.note_memberships(&membership(&["x", "y", "z"]), &membership(&["x", "y", "c"]));
        assert_eq!(called_hosts(&node, &["x", "y", "c"]), "y z", "the change was truncated");
        assert_eq!(called_hosts(&node, &["x", "moved", "z"]), "moved z");
        assert_eq!(called_hosts(&node, &["x", "y", "c"]), "y c", "node 3 has moved back");
    }

    #[test]
    fn member_that_is_not_in_the_file_is_called_after_its_first_request() {
        let node = node_with_file(&["x", "y"]);
        assert_eq!(called_hosts(&node, &["a", "b", "c"]), "y none");
        [2, 3].into_iter().for_each(|id| node.note_request_of(id));
        assert_eq!(called_hosts(&node, &["a", "b", "c"]), "y c");
    }
}
