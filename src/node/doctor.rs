//! What will not work under a configuration, found before it does not: by looks alone, at this machine and at the
//! other controllers. Nothing is written, and a node that runs is not disturbed.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access, statfs};
use rustix::process::{Resource, geteuid, getrlimit};
use tokio::net::lookup_host;

use super::super::client::kafka_client;
use super::super::client::kafka_client::KafkaClient;
use super::certificate_reload::{EXPIRY_WARNING_MS, warning};
use super::disk_space;
use super::remote::status;
use crate::format::meta_properties::MetaProperties;
use crate::format::{check_owner, directories, files_and_locks, kafka_start_guard};
use crate::ids::{Millis, is_loopback};
use crate::quorum::Quorum;
use crate::security::ConnectionSecurity;
use crate::settings::Settings;
use crate::settings::listeners::join;
use crate::settings::tls::StoreLocation;
use crate::sockets::BoundPort;
use crate::time_and_random::{Clock, SystemClock};

/// The file with which the systemd unit of the package starts the node.
const SERVICE_FILE: &str = "/etc/yakt/controller.properties";
/// The unit has directories of its own in place of these (`PrivateTmp`).
const HIDDEN_FROM_SERVICE: [&str; 2] = ["/tmp", "/var/tmp"];
/// Connections of a few hundred brokers and clients, and the store's own files.
const OPEN_FILES_MIN: u64 = 10_000;
/// Clocks that differ by more make logs hard to compare, and certificates and tokens expire early or late.
const CLOCKS_DIFFER_MS_MAX: Millis = 1_000;
const CLOCK: &str = "clock";
/// Elections fail by chance where the round trip is longer than this part of their time-out.
const ROUND_TRIPS_MIN: u64 = 10;
/// File systems in memory, and what a container writes into its own layer: `statfs(2)` has the numbers.
const PASSING: [(u64, &str); 3] = [
    (0x0102_1994, "memory (tmpfs), and is lost when the host restarts"),
    (0x8584_58f6, "memory (ramfs), and is lost when the host restarts"),
    (0x794c_7630, "a container's own layer, and is lost with the container: mount a volume"),
];

/// How bad something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// It is as it should be.
    Passed,
    /// The node can start, but an operator should check this.
    Warning,
    /// It will not work.
    Error,
}

/// Something that was looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How bad it is.
    pub severity: Severity,
    /// What was looked at, in a word.
    pub about: &'static str,
    /// A sentence without an end.
    pub text: String,
}

/// All that was found so far.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, severity: Severity, about: &'static str, text: impl Into<String>) {
        self.0.push(Finding { severity, about, text: text.into() });
    }

    fn add_passed(&mut self, about: &'static str, text: impl Into<String>) {
        self.add(Severity::Passed, about, text);
    }

    fn add_warning(&mut self, about: &'static str, text: impl Into<String>) {
        self.add(Severity::Warning, about, text);
    }

    fn add_error(&mut self, about: &'static str, text: impl Into<String>) {
        self.add(Severity::Error, about, text);
    }
}

/// Looks at everything that a node with these settings needs. They are from this file.
pub async fn examine(settings: &Settings, file: Option<&Path>) -> Vec<Finding> {
    let mut found = Findings::default();
    let formatted = MetaProperties::read(&settings.metadata_log_dir).ok().flatten();
    configuration(&mut found, settings, formatted.is_some());
    for directory in directories(settings) {
        examine_directory(&mut found, settings, &directory);
    }
    if file.and_then(|it| std::path::absolute(it).ok()).is_some_and(|it| it == *SERVICE_FILE) {
        hidden_from_service(&mut found, settings);
    }
    let worker = files_and_locks::lock_owner(&settings.metadata_log_dir);
    ports(&mut found, settings, worker).await;
    names(&mut found, settings).await;
    open_files(&mut found);
    if let Some(security) = certificates(&mut found, settings) {
        peers(&mut found, settings, &security, formatted.as_ref()).await;
    }
    found.0
}

fn configuration(found: &mut Findings, settings: &Settings, is_formatted: bool) {
    const ABOUT: &str = "configuration";
    for formation_error in &settings.formation_errors {
        match is_formatted {
            true => found.add_warning(ABOUT, formation_error),
            false => found.add_error(
                ABOUT,
                format!(
                    "{formation_error}; a new cluster cannot be created with this configuration"
                ),
            ),
        }
    }
    let refuses_all_brokers = settings.refuses_all_brokers();
    for note in &settings.notes {
        match refuses_all_brokers.as_ref() == Some(note) {
            true => found.add_error(ABOUT, note),
            false => found.add_warning(ABOUT, note),
        }
    }
    if settings.formation_errors.is_empty() {
        found.add_passed(ABOUT, format!("it describes node {}", settings.node_id.0));
    }
}

fn examine_directory(found: &mut Findings, settings: &Settings, directory: &Path) {
    const ABOUT: &str = "directory";
    let shown = directory.display();
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    // What is missing is made by the first start.
    let there =
        absolute.ancestors().find(|it| it.exists()).map_or_else(PathBuf::new, Path::to_owned);
    if !there.is_dir() {
        return found.add_error(ABOUT, format!("{} is no directory", there.display()));
    }
    if access(&there, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK).is_err() {
        let user = geteuid().as_raw();
        return found
            .add_error(ABOUT, format!("user {user} may not write into {}", there.display()));
    }
    owners(found, directory, &there);
    match MetaProperties::read(directory) {
        Err(error) => return found.add_error(ABOUT, format!("{error:#}")),
        Ok(None) => {
            found.add_passed(ABOUT, format!("{shown} is not formatted yet, and is writable"))
        }
        Ok(Some(meta)) => match check_owner(directory, &meta, None, settings.node_id) {
            Err(error) => return found.add_error(ABOUT, error.to_string()),
            Ok(()) => {
                found.add_passed(ABOUT, format!("{shown} belongs to cluster {}", meta.cluster_id))
            }
        },
    }
    // A start sets aside a log that Kafka began beside YAKt's own.
    if *directory == settings.metadata_log_dir
        && !Quorum::has_log(directory)
        && let Err(error) = kafka_start_guard::refuse_kafka_log(directory)
    {
        found.add_error(ABOUT, error.to_string());
    }
    if let Err(error) = disk_space::check(&there) {
        found.add_error(ABOUT, error.to_string());
    } else if let Some(free) = disk_space::free_if_low(&there) {
        let free = free >> 20;
        found.add_warning(
            ABOUT,
            format!("{shown} has {free} MiB left; the node stops when the disk is full"),
        );
    }
    let kind = statfs(&there).map_or(0, |it| it.f_type as u64);
    if let Some((_, what)) = PASSING.iter().find(|(number, _)| *number == kind) {
        found.add_warning(ABOUT, format!("{shown} is in {what}"));
    }
}

/// Certificates and data directories that this process sees, and the service does not.
fn hidden_from_service(found: &mut Findings, settings: &Settings) {
    let tls = settings.listener_security.values().filter_map(|it| it.tls.as_ref());
    let stores = tls.chain(&settings.yakt_http_tls).flat_map(|it| [&it.key_store, &it.trust_store]);
    let files = stores.flatten().filter_map(|store| match &store.content {
        StoreLocation::File(path) => Some(path.clone()),
        StoreLocation::Text(_) => None,
    });
    for path in files.chain(directories(settings)).collect::<BTreeSet<_>>() {
        if let Some(hidden) = HIDDEN_FROM_SERVICE.iter().find(|it| path.starts_with(it)) {
            let shown = path.display();
            found.add_warning(
                "service",
                format!(
                    "{shown} is in {hidden}, which the systemd service cannot see: keep certificates in /etc/yakt, and \
                     data in /var/lib/yakt"
                ),
            );
        }
    }
}

/// Whether the user of the node may do all that this one may, and the other way round.
fn owners(found: &mut Findings, directory: &Path, there: &Path) {
    const ABOUT: &str = "user";
    let owner = std::fs::metadata(there).map_or(0, |it| it.uid());
    if geteuid().is_root() && owner != 0 {
        let owner = user_name(owner);
        found.add_warning(
            ABOUT,
            format!(
                "{} belongs to {owner}, and root may read more files than {owner}: run this as the user of the node, by \
                 runuser -u {owner} -- yakt doctor FILE",
                there.display()
            ),
        );
    }
    // Files of a start by another user, mostly root's.
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
    let is_closed = |path: &PathBuf| access(path, Access::READ_OK | Access::WRITE_OK).is_err();
    if let Some(file) = files.into_iter().find(is_closed) {
        let user = user_name(geteuid().as_raw());
        let directory = directory.display();
        found.add_error(
            ABOUT,
            format!("{user} may not write {}: chown -R {user} {directory}", file.display()),
        );
    }
}

/// The name of a user, or his number where `/etc/passwd` has none.
fn user_name(id: u32) -> String {
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let mut users = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let found = users.find(|user| user.get(2).is_some_and(|it| it.parse() == Ok(id)));
    found.map_or_else(|| id.to_string(), |user| user[0].to_owned())
}

/// Whether the listeners can have their ports. They are released at once, before a client can connect.
async fn ports(found: &mut Findings, settings: &Settings, worker: Option<u32>) {
    const ABOUT: &str = "port";
    if let Some(worker) = worker {
        return found
            .add_passed(ABOUT, format!("process {worker} runs this node, and has its ports"));
    }
    let kafka = settings.listeners.iter();
    let kafka =
        kafka.map(|it| (format!("{}://{}", it.name, join(&it.host, it.port)), &it.host, it.port));
    let http = settings.all_http_listeners();
    for (name, host, port) in kafka.chain(http.map(|it| (it.to_string(), &it.host, it.port))) {
        match BoundPort::take(name.clone(), host, port).await {
            Ok(_) => found.add_passed(ABOUT, format!("{name} is free")),
            Err(error) => found.add_error(ABOUT, format!("{error:#}")),
        }
    }
}

/// Whether the hosts of the quorum have addresses, and addresses that others can use.
async fn names(found: &mut Findings, settings: &Settings) {
    const ABOUT: &str = "name";
    let voters = settings.controller_quorum_voters.iter().map(|(_, host, port)| (host, *port));
    let servers =
        settings.controller_quorum_bootstrap_servers.iter().map(|(host, port)| (host, *port));
    let named: Vec<_> = voters.chain(servers).collect();
    let is_alone = named.iter().all(|(host, _)| is_loopback(host));
    let own = settings.listeners.iter().chain(&settings.advertised_listeners);
    let own = own.filter(|it| !it.is_wildcard()).map(|it| (&it.host, it.port));
    let mut seen = Vec::new();
    for (host, port) in own.chain(named.iter().copied()) {
        if seen.contains(&host) || host.parse::<IpAddr>().is_ok() {
            continue;
        }
        seen.push(host);
        let addresses: Vec<SocketAddr> = match lookup_host((host.as_str(), port)).await {
            Ok(addresses) => addresses.collect(),
            Err(_) => {
                found.add_warning(
                    ABOUT,
                    format!("{host} does not resolve yet; the node keeps retrying"),
                );
                continue;
            }
        };
        let is_here_only = addresses.iter().all(|it| it.ip().is_loopback());
        match is_here_only && !is_alone {
            true => found.add_warning(
                ABOUT,
                format!(
                    "{host} is {} on this host, where other hosts cannot reach it: remove the host from listeners, and \
                     check /etc/hosts",
                    addresses[0].ip()
                ),
            ),
            false => found.add_passed(ABOUT, format!("{host} is {}", addresses[0].ip())),
        }
    }
}

fn open_files(found: &mut Findings) {
    const ABOUT: &str = "open files";
    let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    match most < OPEN_FILES_MIN {
        true => found.add_warning(
            ABOUT,
            format!(
                "this shell allows {most}, and each connection takes one; {OPEN_FILES_MIN} fit a large cluster \
                 (ulimit -n, or LimitNOFILE in a unit)"
            ),
        ),
        false => found.add_passed(ABOUT, format!("{most} are allowed")),
    }
}

/// None: they cannot be used.
fn certificates(found: &mut Findings, settings: &Settings) -> Option<ConnectionSecurity> {
    const ABOUT: &str = "certificates";
    let security = match ConnectionSecurity::load(settings) {
        Ok(security) => security,
        Err(error) => {
            found.add_error(ABOUT, format!("{error:#}"));
            return None;
        }
    };
    let now = SystemClock::new().now();
    let objections = security.objections(settings, now);
    let are_taken = objections.is_empty();
    objections.into_iter().for_each(|why| found.add_error(ABOUT, why));
    if let Some(why) = security.needs_super_user(settings) {
        found.add_warning(ABOUT, why);
    }
    if let Some((ends_at, listener)) = security.ends_at() {
        let left = ends_at - now;
        match left {
            _ if left <= 0 => found.add_error(ABOUT, warning(listener, left)),
            _ if left <= EXPIRY_WARNING_MS => found.add_warning(ABOUT, warning(listener, left)),
            _ if are_taken => found.add_passed(ABOUT, "they are valid for more than 30 days"),
            _ => {}
        }
    }
    Some(security)
}

/// Whether the other controllers answer this one, as members of its cluster, soon enough and with the same time.
async fn peers(
    found: &mut Findings,
    settings: &Settings,
    security: &ConnectionSecurity,
    own: Option<&MetaProperties>,
) {
    const ABOUT: &str = "controller";
    let (own_host, own_port) = kafka_client::own_address(settings);
    let voters = settings.controller_quorum_voters.iter();
    let voters =
        voters.filter(|it| it.0 != settings.node_id).map(|(_, host, port)| (host.clone(), *port));
    let servers = settings.controller_quorum_bootstrap_servers.iter().cloned();
    let others = voters.chain(servers.filter(|it| *it != (own_host.clone(), own_port)));
    for server in others {
        let address = join(&server.0, server.1);
        let mut client = match KafkaClient::connect(security, &server).await {
            Ok(client) => client,
            Err(error) if error.chain().any(|it| it.is::<std::io::Error>()) => {
                found.add_warning(
                    ABOUT,
                    format!("{error:#}. Check that it runs, and that no firewall blocks the port"),
                );
                continue;
            }
            Err(error) => {
                found.add_error(ABOUT, format!("{error:#}"));
                continue;
            }
        };
        let asked = async { Ok((client.round_trip().await?, client.cluster().await)) };
        let (trip, cluster) = match asked.await {
            Ok((trip, Ok((cluster, _)))) => (trip, cluster),
            Ok((_, Err(_))) if settings.logs_in_by_scram() => {
                found.add_warning(
                    ABOUT,
                    format!(
                        "{address} accepts this node as a controller, and answers nothing else: the password in its \
                         sasl.jaas.config is not the one that the cluster has for this user. Set it with kafka-configs"
                    ),
                );
                continue;
            }
            Ok((_, Err(error))) | Err(error) => {
                let error: anyhow::Error = error;
                found.add_error(ABOUT, format!("{error:#}"));
                continue;
            }
        };
        let trip = trip.as_millis() as u64;
        match own.filter(|own| own.cluster_id != cluster) {
            Some(own) => found.add_error(
                ABOUT,
                format!("{address} belongs to cluster {cluster}, and this node to {}", own.cluster_id),
            ),
            None if trip * ROUND_TRIPS_MIN > settings.raft_election_max_ms => found.add_warning(
                ABOUT,
                format!(
                    "{address} answers after {trip} ms: set controller.quorum.election.timeout.ms to ten times the \
                     round trip, on all controllers"
                ),
            ),
            None => found.add_passed(ABOUT, format!("{address} answers")),
        }
        let is_told = found.0.iter().any(|it| it.about == CLOCK);
        if !is_told && let Ok(Some(quorum)) = status::describe(&mut client).await {
            clocks(found, &address, SystemClock::new().now() - quorum.now);
        }
    }
}

/// The leader tells the time with its answer.
fn clocks(found: &mut Findings, address: &str, ahead: Millis) {
    if ahead.abs() <= CLOCKS_DIFFER_MS_MAX {
        return found.add_passed(CLOCK, "it agrees with the leader's");
    }
    let (by, which) = (ahead.abs(), if ahead > 0 { "ahead of" } else { "behind" });
    found.add_warning(
        CLOCK,
        format!(
            "it is {by} ms {which} the leader's, as reported by {address}: synchronize both with NTP"
        ),
    );
}
