//! What will not work under a configuration, found before it does not: by looks alone, at this machine, at the
//! other controllers and at the brokers. A node that runs is not disturbed. The log of a stopped node is opened and applied, as
//! by `yakt dump`; nothing else is written.

mod broker_access;
mod broker_probe;
mod cluster_state;
mod named_files;
mod stored_settings;
mod topic_creation;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Access, access, statfs};
use rustix::process::{Resource, geteuid, getrlimit};
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout};

use super::status;
use crate::admin::backup::fetch_cluster_state::ClusterState;
use crate::client::bootstrap_controllers::{self, BootstrapControllers};
use crate::client::broker_files::BrokerFileCache;
use crate::client::kafka_client::KafkaClient;
use crate::format::meta_properties::MetaProperties;
use crate::format::nearby::NearbyLog;
use crate::format::{check_owner, directories, directory_locks, kafka_start_guard};
use crate::node::certificate_reload::{EXPIRY_WARNING_MS, expiry_warning};
use crate::node::disk_space;
use crate::quorum::{OfflineLog, Quorum, describe_former_addresses, former_addresses_at_start};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use crate::system::sockets::BoundPort;
use yakt_core::base::files::read_small_text;
use yakt_core::base::ids::{Millis, is_loopback};
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::rules::access::omitted_authorizer;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::join;
use yakt_core::settings::tls::StoreLocation;

/// The file with which the systemd unit of the package starts the node.
const SERVICE_FILE: &str = "/etc/yakt/controller.properties";
/// The unit has directories of its own in place of these (`PrivateTmp`).
const HIDDEN_FROM_SERVICE: [&str; 2] = ["/tmp", "/var/tmp"];
/// Connections of a few hundred brokers and clients, and the store's own files.
const OPEN_FILES_MIN: u64 = 10_000;
/// Clocks that differ by more make logs hard to compare, and certificates and tokens expire early or late.
const CLOCK_SKEW_MS_MAX: Millis = 1_000;
const CLOCK: &str = "clock";
/// The time limit for the look-up of a name: resolvers try a server twice, for five seconds each.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
/// A look-up that takes longer has needed a second attempt, or a distant server.
const SLOW_LOOKUP_TIME: Duration = Duration::from_secs(1);
/// One lost packet can cause an election where fewer round trips than this fit into the election timeout.
const ROUND_TRIPS_MIN: u64 = 3;
/// The time limit for reading the metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for the files of all brokers. It suffices for 1,000 brokers with 32 connections and a round trip of 300 ms.
const BROKER_FILES_TIMEOUT: Duration = Duration::from_secs(120);
/// File systems in memory, and what a container writes into its own layer: `statfs(2)` has the numbers.
const VOLATILE_FILE_SYSTEMS: [(u64, &str); 3] = [
    (0x0102_1994, "memory (tmpfs), and is lost when the host restarts"),
    (0x8584_58f6, "memory (ramfs), and is lost when the host restarts"),
    (0x794c_7630, "a container's own layer, and is lost with the container: mount a volume"),
];

/// How bad something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    /// It is as it should be.
    Passed,
    /// The node can start, but an operator should check this.
    Warning,
    /// It will not work.
    Error,
}

/// Something that was looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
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
    fn add(&mut self, severity: Severity, category: &'static str, text: impl Into<String>) {
        self.0.push(Finding { severity, about: category, text: text.into() });
    }

    fn add_passed(&mut self, category: &'static str, text: impl Into<String>) {
        self.add(Severity::Passed, category, text);
    }

    fn add_warning(&mut self, category: &'static str, text: impl Into<String>) {
        self.add(Severity::Warning, category, text);
    }

    fn add_error(&mut self, category: &'static str, text: impl Into<String>) {
        self.add(Severity::Error, category, text);
    }
}

/// Looks at everything that a node with these settings needs. They are from this file.
pub(crate) async fn examine(settings: &Settings, file: Option<&Path>) -> Vec<Finding> {
    let mut findings = Findings::default();
    let meta_properties = MetaProperties::read(&settings.metadata_log_dir).ok().flatten();
    check_configuration(&mut findings, settings, meta_properties.is_some());
    for directory in directories(settings) {
        check_directory(&mut findings, settings, &directory);
    }
    check_nearby_log(&mut findings, settings, meta_properties.as_ref());
    if file
        .and_then(|path| std::path::absolute(path).ok())
        .is_some_and(|path| path == *SERVICE_FILE)
    {
        check_service_paths(&mut findings, settings);
    }
    let pid = directory_locks::lock_owner(&settings.metadata_log_dir);
    if pid.is_none() {
        check_log(&mut findings, settings).await;
    }
    check_ports(&mut findings, settings, pid).await;
    check_host_names(&mut findings, settings).await;
    check_open_files(&mut findings);
    named_files::check_files(&mut findings, settings);
    if let Some(security) = check_certificates(&mut findings, settings) {
        let mut controllers =
            check_peers(&mut findings, settings, &security, meta_properties.as_ref()).await;
        if pid.is_some() {
            controllers.extend(own_addresses(settings));
        }
        let lacks_leader = Box::pin(cluster_state::check_cluster(
            &mut findings,
            &security,
            &controllers,
            pid.map(|_| settings.node_id),
        ))
        .await;
        // The node of a new cluster has no metadata and no brokers to check.
        let cluster = if controllers.is_empty() && meta_properties.is_none() {
            None
        } else if lacks_leader {
            // Only a leader serves the metadata log. Other nodes can close the connection.
            Some(Err("there is no active controller. Repeat this when there is one".to_owned()))
        } else {
            Some(Box::pin(read_metadata(&security, &controllers)).await)
        };
        Box::pin(broker_access::check_brokers(&mut findings, settings, cluster.as_ref())).await;
        if let Some(Ok(ClusterState { image, .. })) = &cluster {
            check_authorizer(&mut findings, settings, image);
            let cache = BrokerFileCache::new(&Arc::new(settings.clone()));
            let files = timeout(BROKER_FILES_TIMEOUT, cache.wait_for_files(image)).await.ok();
            stored_settings::check_stored_settings(
                &mut findings,
                settings,
                image,
                &controllers,
                files.as_ref(),
            );
            let check = topic_creation::check_topic_creation(
                &mut findings,
                settings,
                image,
                files.as_ref(),
            );
            Box::pin(check).await;
        }
    }
    findings.0
}

/// Reads the metadata from these controllers. The error is the cause, as the end of a sentence.
async fn read_metadata(
    security: &ConnectionSecurity,
    controllers: &[(String, u16)],
) -> Result<ClusterState, String> {
    if controllers.is_empty() {
        return Err("no controller answers. Repeat this when the cluster runs".to_owned());
    }
    let seconds = METADATA_TIMEOUT.as_secs();
    let controllers = BootstrapControllers::new(controllers.to_vec(), security.clone());
    timeout(METADATA_TIMEOUT, ClusterState::read(&controllers, None))
        .await
        .map_err(|_| format!("the metadata was not read within {seconds} seconds"))?
        .map_err(|error| format!("the metadata cannot be read: {error:#}"))
}

fn check_configuration(findings: &mut Findings, settings: &Settings, is_formatted: bool) {
    const CATEGORY: &str = "configuration";
    for formation_error in &settings.formation_errors {
        if is_formatted {
            findings.add_warning(CATEGORY, formation_error)
        } else {
            findings.add_error(
                CATEGORY,
                format!(
                    "{formation_error}; a new cluster cannot be created with this configuration"
                ),
            )
        }
    }
    let refuses_all_brokers = settings.refuses_all_brokers();
    for note in &settings.notes {
        if refuses_all_brokers.as_ref() == Some(note) {
            findings.add_error(CATEGORY, note)
        } else {
            findings.add_warning(CATEGORY, note)
        }
    }
    if settings.formation_errors.is_empty() {
        findings.add_passed(CATEGORY, format!("it describes node {}", settings.node_id.0));
    }
}

fn check_directory(findings: &mut Findings, settings: &Settings, directory: &Path) {
    const CATEGORY: &str = "directory";
    let path_text = directory.display();
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    // What is missing is made by the first start.
    let existing_ancestor =
        absolute.ancestors().find(|path| path.exists()).map_or_else(PathBuf::new, Path::to_owned);
    if !existing_ancestor.is_dir() {
        return findings
            .add_error(CATEGORY, format!("{} is not a directory", existing_ancestor.display()));
    }
    if access(&existing_ancestor, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK).is_err() {
        let user = geteuid().as_raw();
        return findings.add_error(
            CATEGORY,
            format!("user {user} may not write into {}", existing_ancestor.display()),
        );
    }
    check_ownership(findings, directory, &existing_ancestor);
    match MetaProperties::read(directory) {
        Err(error) => return findings.add_error(CATEGORY, format!("{error:#}")),
        Ok(None) => findings
            .add_passed(CATEGORY, format!("{path_text} is not formatted yet, and is writable")),
        Ok(Some(meta)) => match check_owner(directory, &meta, None, settings.node_id) {
            Err(error) => return findings.add_error(CATEGORY, error.to_string()),
            Ok(()) => findings.add_passed(
                CATEGORY,
                format!("{path_text} belongs to cluster {}", meta.cluster_id),
            ),
        },
    }
    // A start sets aside a log that Kafka began beside YAKt's own.
    if *directory == settings.metadata_log_dir
        && !Quorum::has_log(directory)
        && let Err(error) = kafka_start_guard::refuse_kafka_log(directory)
    {
        findings.add_error(CATEGORY, error.to_string());
    }
    if let Err(error) = disk_space::check_free_space(&existing_ancestor) {
        findings.add_error(CATEGORY, error.to_string());
    } else if let Some(free) = disk_space::free_bytes_if_low(&existing_ancestor) {
        let free = free >> 20;
        findings.add_warning(
            CATEGORY,
            format!("{path_text} has {free} MiB left; the node stops when the disk is full"),
        );
    }
    let kind = statfs(&existing_ancestor).map_or(0, |stat| stat.f_type as u64);
    if let Some((_, description)) = VOLATILE_FILE_SYSTEMS.iter().find(|(number, _)| *number == kind)
    {
        findings.add_warning(CATEGORY, format!("{path_text} is in {description}"));
    }
}

/// Whether the node has no log in its metadata directory, but one in another directory.
fn check_nearby_log(findings: &mut Findings, settings: &Settings, meta: Option<&MetaProperties>) {
    let directory = &settings.metadata_log_dir;
    let is_empty = !Quorum::has_log(directory) || crate::quorum::has_empty_hard_state(directory);
    let cluster_id = meta.map(|meta| meta.cluster_id.as_str());
    if is_empty && let Some(log) = NearbyLog::find(settings, cluster_id) {
        findings.add_warning("directory", log.describe());
    }
}

/// Whether the log of a stopped node can be read and applied, as a start has to.
async fn check_log(findings: &mut Findings, settings: &Settings) {
    const CATEGORY: &str = "log";
    let directory = &settings.metadata_log_dir;
    let Some(owner) = OfflineLog::store_owner(directory) else { return };
    if owner != geteuid().as_raw() {
        let owner = user_name(owner);
        return findings
            .add_warning(CATEGORY, format!("it is checked only for its owner, {owner}"));
    }
    let check = async {
        let _lock = directory_locks::LockedDirectory::take(directory)?;
        OfflineLog::check(directory, settings.log_format, Arc::new(SystemClock::new())).await
    };
    match check.await {
        Ok((0, _)) if crate::quorum::has_seen_log(directory) => findings.add_warning(
            CATEGORY,
            "it is empty, and another controller has the metadata of this cluster. If this node still has its old disk, mount \
             it, or correct log.dirs",
        ),
        Ok((end_offset, state)) => {
            findings.add_passed(CATEGORY, format!("it applies up to its end, offset {end_offset}"));
            check_authorizer(findings, settings, &state.image);
            let former_addresses = former_addresses_at_start(settings, &state.quorum.voters);
            if let Some(text) = describe_former_addresses(&former_addresses) {
                findings.add_warning("quorum", text);
            }
        }
        Err(error) => findings.add_error(CATEGORY, format!("{error:#}").trim_end_matches('.')),
    }
}

/// The node's own log and the running cluster can both show the ACLs, and that is one finding.
fn check_authorizer(findings: &mut Findings, settings: &Settings, image: &Image) {
    const CATEGORY: &str = "authorizer";
    if let Some(obstacle) = omitted_authorizer::obstacle(settings, image)
        && findings.0.iter().all(|finding| finding.about != CATEGORY)
    {
        findings.add_error(CATEGORY, obstacle);
    }
}

/// Files and data directories that this process sees, and the service does not.
fn check_service_paths(findings: &mut Findings, settings: &Settings) {
    let tls = settings.listener_security.values().filter_map(|keys| keys.tls.as_ref());
    let stores =
        tls.chain(&settings.yakt_http_tls).flat_map(|keys| [&keys.key_store, &keys.trust_store]);
    let files = stores.flatten().filter_map(|store| match &store.content {
        StoreLocation::File(path) => Some(path.clone()),
        StoreLocation::Text(_) => None,
    });
    let files = files.chain(named_files::files_read_later(settings).into_iter().map(|it| it.1));
    for path in files.chain(directories(settings)).collect::<BTreeSet<_>>() {
        if let Some(hidden_prefix) =
            HIDDEN_FROM_SERVICE.iter().find(|prefix| path.starts_with(prefix))
        {
            let path_text = path.display();
            findings.add_warning(
                "service",
                format!(
                    "{path_text} is in {hidden_prefix}, which the systemd service cannot see: keep certificates in /etc/yakt, and \
                     data in /var/lib/yakt"
                ),
            );
        }
    }
}

/// Whether the user of the node may do all that this one may, and the other way round.
fn check_ownership(findings: &mut Findings, directory: &Path, existing_ancestor: &Path) {
    const CATEGORY: &str = "user";
    let owner = std::fs::metadata(existing_ancestor).map_or(0, |metadata| metadata.uid());
    if geteuid().is_root() && owner != 0 {
        let owner = user_name(owner);
        findings.add_warning(
            CATEGORY,
            format!(
                "{} belongs to {owner}, and root may read more files than {owner}: run this as the user of the node, by \
                 runuser -u {owner} -- yakt doctor FILE",
                existing_ancestor.display()
            ),
        );
    }
    // Files of a start by another user, mostly root's.
    let files =
        std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_inaccessible =
        |path: &PathBuf| access(path, Access::READ_OK | Access::WRITE_OK).is_err();
    if let Some(file) = files.into_iter().find(is_inaccessible) {
        let user = user_name(geteuid().as_raw());
        let directory = directory.display();
        findings.add_error(
            CATEGORY,
            format!("{user} may not write {}: chown -R {user} {directory}", file.display()),
        );
    }
}

/// The name of a user, or his number where `/etc/passwd` has none.
fn user_name(id: u32) -> String {
    let users = read_small_text("/etc/passwd").unwrap_or_default();
    let mut users = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let entry = users.find(|user| user.get(2).is_some_and(|field| field.parse() == Ok(id)));
    entry.map_or_else(|| id.to_string(), |user| user[0].to_owned())
}

/// Whether the listeners can have their ports. They are released at once, before a client can connect.
async fn check_ports(findings: &mut Findings, settings: &Settings, pid: Option<u32>) {
    const CATEGORY: &str = "port";
    if let Some(pid) = pid {
        return findings
            .add_passed(CATEGORY, format!("process {pid} runs this node, and has its ports"));
    }
    let kafka = settings.listeners.iter();
    let kafka = kafka.map(|listener| {
        (
            format!("{}://{}", listener.name, join(&listener.host, listener.port)),
            &listener.host,
            listener.port,
        )
    });
    let http = settings.all_http_listeners();
    for (name, host, port) in
        kafka.chain(http.map(|listener| (listener.to_string(), &listener.host, listener.port)))
    {
        match BoundPort::take(name.clone(), host, port).await {
            Ok(_) => findings.add_passed(CATEGORY, format!("{name} is free")),
            Err(error) => findings.add_error(CATEGORY, format!("{error:#}")),
        }
    }
}

/// Whether the hosts of the quorum have addresses, and addresses that others can use.
async fn check_host_names(findings: &mut Findings, settings: &Settings) {
    const CATEGORY: &str = "name";
    let voters = settings.controller_quorum_voters.iter().map(|(_, host, port)| (host, *port));
    let servers =
        settings.controller_quorum_bootstrap_servers.iter().map(|(host, port)| (host, *port));
    let quorum_hosts: Vec<_> = voters.chain(servers).collect();
    let is_alone = quorum_hosts.iter().all(|(host, _)| is_loopback(host));
    if !is_alone
        && settings
            .listeners
            .iter()
            .all(|it| it.host.parse().is_ok_and(|it: IpAddr| it.is_loopback()))
    {
        findings.add_warning(CATEGORY, "all listeners are on loopback, where other hosts cannot reach them: remove the host from listeners");
    }
    let listeners = settings.listeners.iter().chain(&settings.advertised_listeners);
    let listeners = listeners
        .filter(|listener| !listener.is_wildcard())
        .map(|listener| (&listener.host, listener.port));
    let mut seen_hosts = Vec::new();
    for (host, port) in listeners.chain(quorum_hosts.iter().copied()) {
        if seen_hosts.contains(&host) || host.parse::<IpAddr>().is_ok() {
            continue;
        }
        seen_hosts.push(host);
        let start = Instant::now();
        let lookup = timeout(LOOKUP_TIMEOUT, lookup_host((host.as_str(), port))).await;
        if start.elapsed() >= SLOW_LOOKUP_TIME {
            let took_ms = start.elapsed().as_millis();
            findings.add_warning(
                CATEGORY,
                format!(
                    "the look-up of {host} took {took_ms} ms: check the DNS servers of this host"
                ),
            );
        }
        let addresses: Vec<SocketAddr> = match lookup {
            Ok(Ok(addresses)) => addresses.collect(),
            Ok(Err(_)) | Err(_) => {
                findings.add_warning(
                    CATEGORY,
                    format!("{host} does not resolve yet; the node keeps retrying"),
                );
                continue;
            }
        };
        let is_local_only = addresses.iter().all(|address| address.ip().is_loopback());
        if is_local_only && !is_alone {
            findings.add_warning(
                CATEGORY,
                format!(
                    "{host} is {} on this host, where other hosts cannot reach it: remove the host from listeners, and \
                     check /etc/hosts",
                    addresses[0].ip()
                ),
            )
        } else {
            findings.add_passed(CATEGORY, format!("{host} is {}", addresses[0].ip()))
        }
    }
}

fn check_open_files(findings: &mut Findings) {
    const CATEGORY: &str = "open files";
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if limit < OPEN_FILES_MIN {
        findings.add_warning(
            CATEGORY,
            format!(
                "this shell allows {limit}, and each connection takes one; {OPEN_FILES_MIN} fit a large cluster \
                 (ulimit -n, or LimitNOFILE in a unit)"
            ),
        )
    } else {
        findings.add_passed(CATEGORY, format!("{limit} are allowed"))
    }
}

/// None: they cannot be used.
fn check_certificates(findings: &mut Findings, settings: &Settings) -> Option<ConnectionSecurity> {
    const CATEGORY: &str = "certificates";
    let security = match ConnectionSecurity::load(settings) {
        Ok(security) => security,
        Err(error) => {
            findings.add_error(CATEGORY, format!("{error:#}"));
            return None;
        }
    };
    let now = SystemClock::new().now();
    let problems = security.objections(settings, now);
    let has_no_problems = problems.is_empty();
    problems.into_iter().for_each(|reason| findings.add_error(CATEGORY, reason));
    if let Some(reason) = security.needs_super_user(settings) {
        findings.add_warning(CATEGORY, reason);
    }
    if let Some(expiry) = security.first_expiry() {
        let remaining_ms = expiry.ends_at - now;
        match remaining_ms {
            _ if remaining_ms <= 0 => {
                findings.add_error(CATEGORY, expiry_warning(&expiry, remaining_ms))
            }
            _ if remaining_ms <= EXPIRY_WARNING_MS => {
                findings.add_warning(CATEGORY, expiry_warning(&expiry, remaining_ms))
            }
            _ if has_no_problems => {
                findings.add_passed(CATEGORY, "they are valid for more than 30 days")
            }
            _ => {}
        }
    }
    Some(security)
}

/// Whether the other controllers answer this one, as members of its cluster, soon enough and with the same time. Returns
/// those that answer as members.
async fn check_peers(
    findings: &mut Findings,
    settings: &Settings,
    security: &ConnectionSecurity,
    meta: Option<&MetaProperties>,
) -> Vec<(String, u16)> {
    const CATEGORY: &str = "controller";
    let (local_host, local_port) = bootstrap_controllers::local_address(settings);
    let voters = settings.controller_quorum_voters.iter();
    let voters = voters
        .filter(|voter| voter.0 != settings.node_id)
        .map(|(_, host, port)| (host.clone(), *port));
    let servers = settings.controller_quorum_bootstrap_servers.iter().cloned();
    let other_controllers =
        voters.chain(servers.filter(|server| *server != (local_host.clone(), local_port)));
    let mut members = Vec::new();
    for server in other_controllers {
        let address = join(&server.0, server.1);
        let mut client = match KafkaClient::connect(security, &server).await {
            Ok(client) => client,
            Err(error) if error.chain().any(|cause| cause.is::<std::io::Error>()) => {
                findings.add_warning(
                    CATEGORY,
                    format!("{error:#}. Check that it runs, and that no firewall blocks the port"),
                );
                continue;
            }
            Err(error) => {
                findings.add_error(CATEGORY, format!("{error:#}"));
                continue;
            }
        };
        let probe =
            async { Ok((client.measure_round_trip().await?, client.describe_cluster().await)) };
        let (round_trip, cluster) = match probe.await {
            Ok((round_trip, Ok((cluster, _)))) => (round_trip, cluster),
            Ok((_, Err(_))) if settings.logs_in_by_scram() => {
                findings.add_warning(
                    CATEGORY,
                    format!(
                        "{address} accepts this node as a controller, and answers nothing else: the password in its \
                         sasl.jaas.config is not the one that the cluster has for this user. Set it with kafka-configs"
                    ),
                );
                continue;
            }
            Ok((_, Err(error))) | Err(error) => {
                let error: anyhow::Error = error;
                findings.add_error(CATEGORY, format!("{error:#}"));
                continue;
            }
        };
        let round_trip = round_trip.as_millis() as u64;
        let foreign_meta = meta.filter(|meta| meta.cluster_id != cluster);
        members.extend(foreign_meta.is_none().then_some(server));
        match foreign_meta {
            Some(meta) => findings.add_error(
                CATEGORY,
                format!("{address} belongs to cluster {cluster}, and this node to {}", meta.cluster_id),
            ),
            None if round_trip * ROUND_TRIPS_MIN > settings.raft_election_max_ms => findings.add_warning(
                CATEGORY,
                format!(
                    "{address} answers after {round_trip} ms: set controller.quorum.election.timeout.ms to three times the \
                     round trip, on all controllers"
                ),
            ),
            None => findings.add_passed(CATEGORY, format!("{address} answers")),
        }
        let is_clock_checked = findings.0.iter().any(|finding| finding.about == CLOCK);
        if !is_clock_checked && let Ok(Some(quorum)) = status::describe_quorum(&mut client).await {
            check_clock_skew(findings, &address, SystemClock::new().now() - quorum.now);
        }
    }
    members
}

/// The addresses of this node. Its certificate may be valid only for the one that it advertises.
fn own_addresses(settings: &Settings) -> Vec<(String, u16)> {
    let voters =
        settings.controller_quorum_voters.iter().filter(|voter| voter.0 == settings.node_id);
    let advertised = settings.advertised_listeners.iter().map(|it| (it.host.clone(), it.port));
    let mut addresses = vec![bootstrap_controllers::local_address(settings)];
    addresses.extend(voters.map(|(_, host, port)| (host.clone(), *port)).chain(advertised));
    addresses.dedup();
    addresses
}

/// The leader tells the time with its answer.
fn check_clock_skew(findings: &mut Findings, address: &str, ahead_ms: Millis) {
    if ahead_ms.abs() <= CLOCK_SKEW_MS_MAX {
        return findings.add_passed(CLOCK, "it agrees with the leader's");
    }
    let skew_ms = ahead_ms.abs();
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    findings.add_warning(
        CLOCK,
        format!(
            "it is {skew_ms} ms {direction} the leader's, as reported by {address}: synchronize both with NTP"
        ),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn listeners_on_loopback_are_reported_if_the_quorum_has_other_hosts() {
        for (host, warning_count) in [("127.0.0.2", 0), ("192.0.2.1", 1)] {
            let settings = Settings {
                controller_quorum_bootstrap_servers: vec![(host.to_owned(), 9093)],
                ..Settings::default()
            };
            let mut findings = Findings::default();
            check_host_names(&mut findings, &settings).await;
            assert_eq!(
                findings.0.iter().filter(|it| it.severity == Severity::Warning).count(),
                warning_count
            );
        }
    }
}
