//! Finds brokers whose files do not match the listener names and addresses of the voters.
//!
//! Under a static quorum of Apache's controllers, a broker takes the addresses from its own file, and may have any name for the
//! listener. YAKt's voters are in the metadata log. A broker prefers those, and selects a voter's address by the first of its own
//! `controller.listener.names`. A running broker keeps its connections, so it may fail only at its next start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::feed::PublishedState;
use crate::http::broker_configs::{BrokerFile, BrokerFileCache, BrokerFiles};
use crate::ids::{BrokerId, Endpoint, is_loopback};
use crate::image::Image;
use crate::input_grammar::parse_addresses;
use crate::quorum::{BROKER_REPAIR_SECTION, configured_voter_endpoints};
use crate::settings::Settings;
use crate::settings::listeners::join;
use crate::text_escaping::escape_line;
use crate::text_phrases::nodes_text;

/// How often a running node looks for a change of the voters.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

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
    let mut warnings = compare_files(&files, &voters);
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

/// Runs on a node that has replaced other controllers, until it stops. It checks at the start, and when the voters change.
pub(super) async fn log_mismatched_brokers(
    published: watch::Receiver<Arc<PublishedState>>,
    settings: Arc<Settings>,
) {
    let cache = BrokerFileCache::new(&settings);
    let mut checked_voters = Vec::new();
    let mut logged_warnings = BTreeSet::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let state = Arc::clone(&published.borrow());
        let voters: Vec<_> =
            state.quorum.voters.iter().map(|voter| voter.endpoints.clone()).collect();
        if state.quorum.leader.is_none() || state.is_transferred() || voters == checked_voters {
            continue;
        }
        let files = cache.wait_for_files(&state.image).await;
        let warnings = BTreeSet::from_iter(compare_files(&files, &voters));
        for warning in warnings.difference(&logged_warnings) {
            tracing::warn!("a broker's file does not match the voters: {warning}");
        }
        (checked_voters, logged_warnings) = (voters, warnings);
    }
}

/// One warning for all brokers with the same mismatch. `voters` has the endpoints of each voter.
fn compare_files(files: &BrokerFiles, voters: &[Vec<Endpoint>]) -> Vec<String> {
    let mut brokers_by_mismatch = BTreeMap::<String, Vec<BrokerId>>::new();
    for (id, file) in files {
        let Ok(file) = file else { continue };
        let mismatches = [check_listener_name(file, voters), check_addresses(file, voters)];
        for mismatch in mismatches.into_iter().flatten() {
            brokers_by_mismatch.entry(mismatch).or_default().push(*id);
        }
    }
    let warnings = brokers_by_mismatch.iter().map(|(mismatch, ids)| {
        let brokers =
            ids.iter().map(|id| format!("broker {}", id.0)).collect::<Vec<_>>().join(", ");
        format!("{brokers} {}. See {BROKER_REPAIR_SECTION}", escape_line(mismatch))
    });
    warnings.collect()
}

fn check_listener_name(file: &BrokerFile, voters: &[Vec<Endpoint>]) -> Option<String> {
    let name = listener_name(file)?;
    let voter = voters.iter().find(|endpoints| find_endpoint(endpoints, name).is_none())?;
    Some(format!(
        "will fail at the next restart, because a controller has no listener {name}. Set controller.listener.names={} \
         there, also in the other keys that name the listener",
        voter.first()?.name
    ))
}

fn check_addresses(file: &BrokerFile, voters: &[Vec<Endpoint>]) -> Option<String> {
    let name = listener_name(file)?;
    let bootstrap_servers = file_value(file, "controller.quorum.bootstrap.servers");
    let text = bootstrap_servers.or_else(|| file_value(file, "controller.quorum.voters"))?;
    let known = parse_addresses(text).ok()?;
    let is_doubtful = |endpoint: &&Endpoint| match bootstrap_servers {
        // Bootstrap servers need not be the voters.
        Some(_) => endpoint.is_loopback() && !known.iter().any(|it| is_loopback(&it.host)),
        None => !known
            .iter()
            .any(|it| it.host.eq_ignore_ascii_case(&endpoint.host) && it.port == endpoint.port),
    };
    let endpoints = voters.iter().filter_map(|it| find_endpoint(it, name).or_else(|| it.first()));
    let endpoints: Vec<_> = endpoints.filter(is_doubtful).collect();
    (!endpoints.is_empty()).then(|| {
        format!(
            "may fail at the next restart: the file there has {text}, but the controllers advertise {}. If a broker cannot \
             reach that, correct advertised.listeners and controller.quorum.voters on the controllers",
            describe_addresses(&endpoints)
        )
    })
}

fn file_value<'a>(file: &'a BrokerFile, key: &str) -> Option<&'a str> {
    file.entries.get(key)?.as_deref().filter(|value| !value.trim().is_empty())
}

fn listener_name(file: &BrokerFile) -> Option<&str> {
    file_value(file, "controller.listener.names")?.split(',').next().map(str::trim)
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
