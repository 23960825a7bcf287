//! Finds brokers whose files do not match the listener names and addresses of the voters.
//!
//! Under a static quorum of Apache's controllers, a broker takes the addresses from its own file, and may have any name for the
//! listener. YAKt's voters are in the metadata log. A broker prefers those, and selects a voter's address by the first of its own
//! `controller.listener.names`. A running broker keeps its connections, so it may fail only at its next start.
//!
//! For the same reason, a broker on a cloned disk can join the original cluster, although its file names other controllers. The
//! file of a broker behind a load balancer or a NAT looks the same. So a mismatch is only a note, unless another quorum answers
//! at an address of the file. No broker is refused for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;

use super::host_addresses::{HostAddresses, resolve_hosts};
use super::quorum_at_address::{FoundQuorum, find_quorum_at};
use crate::client::broker_files::BrokerFileCache;
use crate::quorum::{BROKER_REPAIR_SECTION, configured_voter_endpoints};
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::{BrokerId, Endpoint, Voter, is_loopback};
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::input_grammar::{TypedAddress, parse_addresses};
use yakt_core::base::text::phrases::{NAMED_MAX, first_few, nodes_text};
use yakt_core::image::Image;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::LOCALHOST;
use yakt_core::settings::listeners::join;

/// A longer value of a broker is not compared, because the status would quote it.
const VALUE_BYTES_MAX: usize = 4_096;
/// Most addresses of one file that are asked for their quorum.
const ASKED_ADDRESSES_MAX: usize = 3;

/// The values with which a broker finds the controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct QuorumKeys {
    /// The first of its `controller.listener.names`.
    listener_name: Option<String>,
    bootstrap_servers: Option<String>,
    voters: Option<String>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FileMismatch {
    /// Whether the file has an address of a voter, or the mismatch is not about addresses.
    knows_voters: bool,
    /// The end of a sentence about the brokers.
    text: String,
}

/// The brokers that have each mismatch.
type Mismatches = BTreeMap<FileMismatch, Vec<BrokerId>>;

/// What the files of the running brokers show.
#[derive(Default)]
pub(super) struct FileFindings {
    pub(super) notes: Vec<String>,
    /// The brokers whose files name the running controllers of another quorum.
    pub(super) brokers_of_other_quorums: Vec<BrokerId>,
}

impl QuorumKeys {
    pub(super) const NAMES: [&str; 3] = [
        "controller.listener.names",
        "controller.quorum.bootstrap.servers",
        "controller.quorum.voters",
    ];

    /// `file_value` gives the value of a key in the broker's file.
    pub(super) fn read<'a>(file_value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let is_usable = |value: &&str| !value.trim().is_empty() && value.len() <= VALUE_BYTES_MAX;
        let [names, bootstrap_servers, voters] =
            Self::NAMES.map(|key| file_value(key).filter(is_usable));
        Self {
            listener_name: names.and_then(|it| it.split(',').next()).map(|it| it.trim().to_owned()),
            bootstrap_servers: bootstrap_servers.map(str::to_owned),
            voters: voters.map(str::to_owned),
        }
    }

    /// The value that has the addresses, and those addresses.
    fn addresses(&self) -> Option<(&str, Vec<TypedAddress>)> {
        let text = self.bootstrap_servers.as_ref().or(self.voters.as_ref())?;
        Some((text, parse_addresses(text).ok()?))
    }
}

/// What the file of each broker must match after a take-over by the node with these settings.
pub(crate) fn describe_requirement(settings: &Settings) -> String {
    let voters = configured_voter_endpoints(settings);
    let endpoints: Vec<_> = voters.iter().filter_map(|endpoints| endpoints.first()).collect();
    let name = &endpoints.first().copied().unwrap_or_else(|| settings.controller_endpoint()).name;
    format!(
        "each broker needs controller.listener.names={name}, and must reach {}",
        describe_addresses(&endpoints)
    )
}

/// The warnings before a take-over by the node with these settings. It requests the files of the running brokers.
pub(crate) async fn check_before_take_over(
    settings: &Settings,
    image: &Image,
    old_voters: &[BrokerId],
) -> Vec<String> {
    let mut voters = configured_voter_endpoints(settings);
    // The brokers of a dynamic quorum already use the endpoints in its log.
    voters.retain(|new| image.features().voters().iter().all(|old| old.endpoints != *new));
    // A combined server gets a new file from `yakt split`.
    let is_checked = |id: &BrokerId| !old_voters.contains(id) && !image.is_sessionless(*id);
    let mut brokers: Vec<_> = image.brokers().map(|broker| broker.id).filter(is_checked).collect();
    if voters.is_empty() || brokers.is_empty() {
        return Vec::new();
    }
    let mut files = BrokerFileCache::new(&Arc::new(settings.clone())).wait_for_files(image).await;
    files.retain(|id, _| is_checked(id));
    let keys = files.iter().filter_map(|(id, file)| {
        let file = file.as_ref().ok()?;
        Some((*id, QuorumKeys::read(|key| file.entries.get(key)?.as_deref())))
    });
    let mismatches = compare_files(&keys.collect(), &voters, false).await;
    let mut warnings: Vec<_> = (mismatches.iter())
        .map(|(mismatch, ids)| {
            format!("{} {}", Vec::from_iter(names(ids)).join(", "), mismatch.text)
        })
        .collect();
    brokers.retain(|id| !files.get(id).is_some_and(Result::is_ok));
    if let Some(first) = brokers.first() {
        let cause = match files.get(first) {
            Some(Err(cause)) => cause.as_str(),
            _ if settings.yakt_moves_sizes => "it is down",
            _ => "yakt.moves.sizes is false",
        };
        warnings.push(format!(
            "the configuration of {} was not checked (broker {}: {}). Check it yourself: to start again, {}",
            nodes_text("broker", &brokers),
            first.0,
            escape_line(cause),
            describe_requirement(settings)
        ));
    }
    warnings
}

/// Checks brokers that have registered with these voters. `security` is that of this node towards other controllers.
pub(super) async fn check_running_brokers(
    files: &BTreeMap<BrokerId, QuorumKeys>,
    voters: &[Voter],
    security: &ConnectionSecurity,
) -> FileFindings {
    let endpoints: Vec<_> = voters.iter().map(|voter| voter.endpoints.clone()).collect();
    let mut findings = FileFindings::default();
    for (mismatch, ids) in compare_files(files, &endpoints, true).await.into_iter().take(NAMED_MAX)
    {
        let mut addition = "";
        if !mismatch.knows_voters {
            let addresses = ids.first().and_then(|id| files.get(id)?.addresses());
            let mut requests = Vec::new();
            for it in addresses.into_iter().flat_map(|it| it.1).take(ASKED_ADDRESSES_MAX) {
                requests.push(find_quorum_at(security, (it.host, it.port), voters));
            }
            addition = match join_all(requests).await.into_iter().max() {
                Some(FoundQuorum::Own) => continue,
                Some(FoundQuorum::Other) => {
                    findings.brokers_of_other_quorums.extend(&ids);
                    ". Another quorum answers at the addresses in the file"
                }
                Some(FoundQuorum::Unknown) | None => {
                    ". If the addresses in the file lead to these controllers, as through a load balancer or a NAT, nothing \
                     needs to be done"
                }
            };
        }
        let (brokers, text) = (first_few(names(&ids)), mismatch.text);
        let note = format!("a broker's file does not match the voters: {brokers} {text}{addition}");
        findings.notes.push(note);
    }
    findings
}

fn names(brokers: &[BrokerId]) -> impl Iterator<Item = String> {
    brokers.iter().map(|id| format!("broker {}", id.0))
}

/// `voters` has the endpoints of each voter. Names are resolved only if a file differs without that.
async fn compare_files(
    files: &BTreeMap<BrokerId, QuorumKeys>,
    voters: &[Vec<Endpoint>],
    have_registered: bool,
) -> Mismatches {
    let compare = |host_addresses: &HostAddresses| {
        let mut mismatches = Mismatches::new();
        for (id, file) in files {
            let of_addresses = check_addresses(file, voters, host_addresses, have_registered);
            for mismatch in check_listener_name(file, voters).into_iter().chain(of_addresses) {
                let text = escape_line(&mismatch.text).into_owned();
                mismatches.entry(FileMismatch { text, ..mismatch }).or_default().push(*id);
            }
        }
        mismatches
    };
    let mismatches = compare(&HostAddresses::new());
    if mismatches.is_empty() {
        return mismatches;
    }
    let mut hosts: BTreeSet<_> = voters.iter().flatten().map(|it| it.host.clone()).collect();
    for (_, addresses) in mismatches.values().flatten().filter_map(|id| files.get(id)?.addresses())
    {
        hosts.extend(addresses.into_iter().map(|address| address.host));
    }
    compare(&resolve_hosts(hosts).await)
}

fn check_listener_name(file: &QuorumKeys, voters: &[Vec<Endpoint>]) -> Option<FileMismatch> {
    let name = file.listener_name.as_ref()?;
    let voter = voters.iter().find(|endpoints| find_endpoint(endpoints, name).is_none())?;
    let text = format!(
        "will fail at the next restart, because a controller has no listener {name}. Set controller.listener.names={} \
         there, also in the other keys that name the listener. See {BROKER_REPAIR_SECTION}",
        voter.first()?.name
    );
    Some(FileMismatch { knows_voters: true, text })
}

fn check_addresses(
    file: &QuorumKeys,
    voters: &[Vec<Endpoint>],
    host_addresses: &HostAddresses,
    has_registered: bool,
) -> Option<FileMismatch> {
    let (name, (text, known)) = (file.listener_name.as_ref()?, file.addresses()?);
    let is_in_file =
        |endpoint: &Endpoint| known.iter().any(|it| leads_to(it, endpoint, host_addresses));
    let is_on_other_host = |endpoint: &Endpoint| {
        endpoint.is_loopback() && !known.iter().any(|it| is_loopback(&it.host))
    };
    let endpoints = voters.iter().filter_map(|it| find_endpoint(it, name).or_else(|| it.first()));
    let mut endpoints: Vec<_> = endpoints.collect();
    if has_registered
        && !endpoints.is_empty()
        && !voters.iter().flatten().any(is_in_file)
        && !endpoints.iter().any(|it| is_on_other_host(it))
    {
        let text = format!(
            "may belong to another cluster: the file there has {text}, but the controllers advertise {}. Stop a broker on a \
             cloned disk at once, because its clients change this cluster: see \"Clone a cluster\" in docs/recover.md",
            describe_addresses(&endpoints)
        );
        return Some(FileMismatch { knows_voters: false, text });
    }
    // Bootstrap servers need not be the voters.
    endpoints.retain(|it| match file.bootstrap_servers {
        Some(_) => is_on_other_host(it),
        None => !is_in_file(it),
    });
    (!endpoints.is_empty()).then(|| {
        let text = format!(
            "may fail at the next restart: the file there has {text}, but the controllers advertise {}. If a broker cannot \
             reach that, correct advertised.listeners and controller.quorum.voters on the controllers. See {BROKER_REPAIR_SECTION}",
            describe_addresses(&endpoints)
        );
        FileMismatch { knows_voters: true, text }
    })
}

/// Whether this address in a broker's file is that of the endpoint, perhaps under another name.
fn leads_to(address: &TypedAddress, endpoint: &Endpoint, host_addresses: &HostAddresses) -> bool {
    if address.port != endpoint.port {
        return false;
    }
    if endpoint.is_loopback() {
        // Two loopback addresses can belong to two clusters on one host. Any other name may mean this host only here.
        let has_name = [&address.host, &endpoint.host].iter().any(|host| *host == LOCALHOST);
        return address.host == endpoint.host || has_name && is_loopback(&address.host);
    }
    let addresses = host_addresses.get(&address.host).zip(host_addresses.get(&endpoint.host));
    // A broker on the host of a controller can call it localhost.
    is_loopback(&address.host)
        || address.host.eq_ignore_ascii_case(&endpoint.host)
        || addresses.is_some_and(|(in_file, of_endpoint)| !in_file.is_disjoint(of_endpoint))
}

fn find_endpoint<'a>(endpoints: &'a [Endpoint], name: &str) -> Option<&'a Endpoint> {
    endpoints.iter().find(|endpoint| endpoint.name.eq_ignore_ascii_case(name))
}

fn describe_addresses(endpoints: &[&Endpoint]) -> String {
    let addresses: Vec<_> = endpoints.iter().map(|it| join(&it.host, it.port)).collect();
    let note = if endpoints.iter().any(|endpoint| endpoint.is_loopback()) {
        " (a loopback address works only on the controller's own host)"
    } else {
        ""
    };
    addresses.join(", ") + note
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first words of the mismatch of a registered broker with this value.
    fn mismatch(key: &str, value: &str, voter_hosts: &[&str]) -> String {
        let file = QuorumKeys::read(|name| match name.strip_prefix("controller.quorum.") {
            Some(name) => (name == key).then_some(value),
            None => Some("CONTROLLER"),
        });
        let endpoints = |host: &&str| {
            vec![Endpoint { name: "CONTROLLER".into(), host: (*host).to_owned(), port: 9093 }]
        };
        let voters: Vec<_> = voter_hosts.iter().map(endpoints).collect();
        let host_addresses = [("c1", 1), ("c2", 2), ("alias1", 1), ("192.0.2.2", 2), ("x1", 11)]
            .map(|(host, number)| (host.to_owned(), [[192, 0, 2, number].into()].into()));
        let text = check_addresses(&file, &voters, &host_addresses.into(), true);
        text.map(|it| it.text).unwrap_or_default().split(':').next().unwrap().to_owned()
    }

    #[test]
    fn file_without_any_controller_is_told_from_other_names_for_them() {
        let (foreign, doubtful) = ("may belong to another cluster", "may fail at the next restart");
        let (remote, local): (&[_], &[_]) = (&["c1", "c2"], &["127.0.0.1"]);
        for (key, value, voters, expected) in [
            ("voters", "1@c1:9093,2@C2:9093", remote, ""),
            ("voters", "1@alias1:9093,2@192.0.2.2:9093", remote, ""),
            ("voters", "1@c1:9093,2@x2:9093", remote, doubtful),
            ("voters", "1@x1:9093,2@x2:9093", remote, foreign),
            ("voters", "1@c1:9193,2@c2:9193", remote, foreign),
            ("voters", "1@localhost:9093", local, ""),
            ("voters", "1@127.0.0.1:9193", local, foreign),
            ("voters", "1@127.0.0.2:9093", local, foreign),
            ("voters", "1@c1:9093", local, doubtful),
            ("bootstrap.servers", "c2:9093", remote, ""),
            ("bootstrap.servers", "x1:9093,alias1:9093", remote, ""),
            ("bootstrap.servers", "localhost:9093", remote, ""),
            ("bootstrap.servers", "x1:9093,x2:9093", remote, foreign),
            ("bootstrap.servers", "c1:9093", local, doubtful),
        ] {
            assert_eq!(mismatch(key, value, voters), expected, "{key}={value}");
        }
    }
}
