//! Resolves host names in the background, with one look-up at a time for each name.
//!
//! The names of the other controllers are *watched*: they are resolved before a connection needs them, and again every
//! few seconds. Their last addresses stay in use while look-ups are slow or fail, so an election does not depend on
//! DNS. An outdated address does no harm, because each request between controllers names its receiver. Only the login
//! comes before the requests: see [`NameResolver::is_missing`].
//!
//! A broker or an identity provider does not prove its identity like that. So a connection to any other name waits for a
//! look-up, whose result is not kept.
//!
//! Each look-up has a thread of its own, which nothing waits for: `getaddrinfo` cannot be interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::system::environment;
use yakt_core::base::locks::lock;
use yakt_core::observations::node_findings::{FindingKind, NodeFindings};

/// A watched name is resolved again after this time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
/// The shortest interval between look-ups of a name while connections to it are being opened, since its host may have moved.
pub(super) const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// The wait for a name that is not watched. The system asks its second name server after five seconds.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
/// A look-up that takes this long is slow.
const SLOW_LOOKUP_TIME: Duration = Duration::from_millis(250);
/// Look-ups are reported when they have been slow or have failed for this long.
const REPORT_DELAY: Duration = Duration::from_secs(5);
/// A name that does not exist is reported if its last address accepts connections for this long. Kubernetes removes the
/// name of a pod that is down, or about to stop.
const MISSING_NAME_REPORT_DELAY: Duration = Duration::from_secs(60);
/// Most addresses of one name.
const ADDRESSES_MAX: usize = 32;
/// Most look-ups of this process at one time. Watched names are resolved all the same.
const LOOKUPS_MAX: usize = 256;
/// How glibc and musl say that a name has no address. The standard library keeps only the text of the error.
const MISSING_NAME_TEXTS: [&str; 4] =
    ["not known", "No address associated", "does not resolve", "no usable address"];

/// The look-ups that are running in this process.
static RUNNING_LOOKUPS: AtomicUsize = AtomicUsize::new(0);

/// Blocks until it has the addresses of a name. Their ports mean nothing.
type LookupFunction = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// Resolves host names. Clones share one state.
#[derive(Clone)]
pub(crate) struct NameResolver(Arc<NameResolverInner>);

struct NameResolverInner {
    look_up: Box<LookupFunction>,
    /// The watched names, and others while their look-up runs.
    hosts: Mutex<BTreeMap<String, watch::Sender<HostState>>>,
    findings: NodeFindings,
}

/// What is known about one name.
#[derive(Default)]
struct HostState {
    is_watched: bool,
    /// The result of the last look-up that succeeded.
    addresses: Vec<SocketAddr>,
    /// Whether the name was reported missing since then.
    is_missing: bool,
    is_resolving: bool,
    /// When the running look-up began, or else the last one.
    lookup_started_at: Option<Instant>,
    /// What was wrong with the last look-up, and since when look-ups are slow or fail.
    fault: Option<(LookupFault, Instant)>,
    /// The address that last accepted a connection, and when.
    last_connection: Option<(SocketAddr, Instant)>,
    is_reported: bool,
}

#[derive(Clone)]
enum LookupFault {
    Slow(Duration),
    /// The name does not exist, with the text of the error.
    Missing(String),
    Failed(String),
}

impl Default for NameResolver {
    fn default() -> Self {
        Self::new(NodeFindings::default())
    }
}

impl fmt::Debug for NameResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(lock(&self.0.hosts).keys()).finish()
    }
}

// A panic leaves only cached addresses behind. The public `IdentityProviderClient` has these traits, and holds a resolver.
impl std::panic::UnwindSafe for NameResolver {}
impl std::panic::RefUnwindSafe for NameResolver {}

impl NameResolver {
    /// Uses the resolver of the system, and reports its faults to these findings.
    pub(super) fn new(findings: NodeFindings) -> Self {
        Self::with_lookup(findings, |host| Ok((host, 0).to_socket_addrs()?.collect()))
    }

    fn with_lookup(
        findings: NodeFindings,
        look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        let look_up = Box::new(look_up);
        Self(Arc::new(NameResolverInner { look_up, hosts: Mutex::default(), findings }))
    }

    /// Watches these names and no others, starts the look-ups that are due, and updates the findings. A node calls this
    /// regularly.
    pub(crate) fn watch_names(&self, names: &BTreeSet<String>) {
        self.watch_names_at(names, Instant::now());
    }

    fn watch_names_at(&self, names: &BTreeSet<String>, now: Instant) {
        let mut hosts = lock(&self.0.hosts);
        for name in names.iter().filter(|name| name.parse::<IpAddr>().is_err()) {
            hosts.entry(name.clone()).or_default();
        }
        let mut is_logged = hosts.values().any(|state| state.borrow().is_reported);
        hosts.retain(|host, state| {
            let is_watched = names.contains(host);
            let observation = state.borrow().observation(host, now).filter(|_| is_watched);
            update_silently(state, |state| {
                (state.is_watched, state.is_reported) = (is_watched, observation.is_some());
            });
            self.update_finding(host, observation, &mut is_logged);
            if is_watched {
                self.start_lookup_if_due(host, state, REFRESH_INTERVAL, now);
            }
            is_watched || state.borrow().is_resolving
        });
    }

    /// A fault of the name server concerns all names, so only the first one is logged.
    fn update_finding(&self, host: &str, observation: Option<String>, is_logged: &mut bool) {
        let Some(observation) = observation else {
            self.0.findings.clear(FindingKind::NameResolution, host);
            return;
        };
        if !std::mem::replace(is_logged, true) {
            tracing::warn!(
                "name resolution is slow or fails: {observation}. This node uses the last known \
                 addresses until it is restarted. Check the name servers of this host"
            );
        }
        self.0.findings.set(FindingKind::NameResolution, host, observation);
    }

    /// The addresses of a host, at least one. A watched name that has never been resolved is waited for up to
    /// `time_limit`, and its look-up continues after that.
    pub(crate) async fn resolve(
        &self,
        host: &str,
        port: u16,
        time_limit: Duration,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        let mut state = {
            let mut hosts = lock(&self.0.hosts);
            let state = hosts.entry(host.to_owned()).or_default();
            self.start_lookup_if_due(host, state, REFRESH_INTERVAL_MIN, Instant::now());
            let state = state.subscribe();
            if !state.borrow().is_watched && !state.borrow().is_resolving {
                hosts.remove(host);
            }
            state
        };
        let time_limit =
            if state.borrow().is_watched { time_limit } else { time_limit.max(LOOKUP_TIMEOUT) };
        let has_result = |state: &HostState| !state.addresses.is_empty() || !state.is_resolving;
        let Ok(Ok(state)) = timeout(time_limit, state.wait_for(has_result)).await else {
            let text = format!("the look-up of its name takes more than {time_limit:?}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        };
        match state.lookup_error() {
            Some(text) if state.addresses.is_empty() => Err(io::Error::other(text)),
            _ => Ok(state.addresses_with_port(port)),
        }
    }

    /// The last addresses of a watched name, without a wait. It is resolved again, for the next caller.
    pub(crate) fn known_addresses(&self, host: &str, port: u16) -> Vec<SocketAddr> {
        let hosts = lock(&self.0.hosts);
        let Some(state) = hosts.get(host).filter(|state| state.borrow().is_watched) else {
            return Vec::new();
        };
        self.start_lookup_if_due(host, state, REFRESH_INTERVAL_MIN, Instant::now());
        state.borrow().addresses_with_port(port)
    }

    /// Notes that this address of a host has accepted a connection.
    pub(super) fn note_connection(&self, host: &str, address: SocketAddr) {
        if let Some(state) = lock(&self.0.hosts).get(host) {
            update_silently(state, |state| state.last_connection = Some((address, Instant::now())));
        }
    }

    /// The address of a watched name that last accepted a connection.
    pub(super) fn last_connected_address(&self, host: &str) -> Option<SocketAddr> {
        lock(&self.0.hosts).get(host)?.borrow().last_connection.map(|(address, _)| address)
    }

    /// Why the addresses of a watched name may be outdated: the error of its last look-up.
    pub(super) fn lookup_error(&self, host: &str) -> Option<String> {
        lock(&self.0.hosts).get(host)?.borrow().lookup_error().map(str::to_owned)
    }

    /// Whether a watched name has ceased to exist. Its last addresses may belong to others now, as those of a deleted pod do.
    pub(super) fn is_missing(&self, host: &str) -> bool {
        lock(&self.0.hosts).get(host).is_some_and(|state| state.borrow().is_missing)
    }

    /// The caller holds the lock of the hosts.
    fn start_lookup_if_due(
        &self,
        host: &str,
        state: &watch::Sender<HostState>,
        interval: Duration,
        now: Instant,
    ) {
        update_silently(state, |state| {
            let is_recent = |started_at| now.duration_since(started_at) < interval;
            if state.is_resolving || state.lookup_started_at.is_some_and(is_recent) {
                return;
            }
            (state.is_resolving, state.lookup_started_at) = (true, Some(now));
            if let Err(error) = self.spawn_lookup(host, state.is_watched) {
                state.finish_lookup(Err(error), Duration::ZERO);
            }
        });
    }

    fn spawn_lookup(&self, host: &str, is_watched: bool) -> io::Result<()> {
        let running_lookup = RunningLookup::begin();
        if !is_watched && RUNNING_LOOKUPS.load(Ordering::Relaxed) > LOOKUPS_MAX {
            return Err(io::Error::other(format!("{LOOKUPS_MAX} other look-ups have not ended")));
        }
        let (resolver, host) = (Arc::clone(&self.0), host.to_owned());
        let look_up = async move {
            let started_at = Instant::now();
            let result = environment::look_up(&host, &resolver.look_up).await;
            let duration = started_at.elapsed();
            drop(running_lookup);
            let mut hosts = lock(&resolver.hosts);
            let Some(state) = hosts.get(&host) else { return };
            state.send_modify(|state| state.finish_lookup(result, duration));
            if !state.borrow().is_watched {
                hosts.remove(&host);
            }
        };
        environment::spawn_thread("name-lookup", look_up).map(drop)
    }
}

/// Updates the state without notifying the tasks that wait for a look-up.
fn update_silently(state: &watch::Sender<HostState>, update: impl FnOnce(&mut HostState)) {
    state.send_if_modified(|state| {
        update(state);
        false
    });
}

impl HostState {
    fn finish_lookup(&mut self, result: io::Result<Vec<SocketAddr>>, duration: Duration) {
        let fault = match result.map_err(|error| error.to_string()) {
            Ok(addresses) if addresses.is_empty() => {
                Some(LookupFault::Missing("its name has no address".to_owned()))
            }
            Ok(mut addresses) => {
                addresses.truncate(ADDRESSES_MAX);
                (self.addresses, self.is_missing) = (addresses, false);
                (duration >= SLOW_LOOKUP_TIME).then_some(LookupFault::Slow(duration))
            }
            Err(text) if MISSING_NAME_TEXTS.iter().any(|known_text| text.contains(known_text)) => {
                Some(LookupFault::Missing(text))
            }
            Err(text) => Some(LookupFault::Failed(text)),
        };
        let is_missing = |fault: &LookupFault| matches!(fault, LookupFault::Missing(_));
        self.is_missing |= fault.as_ref().is_some_and(is_missing);
        self.fault = fault.zip(self.lookup_started_at).map(|(fault, started_at)| {
            let earlier =
                self.fault.take().filter(|(last, _)| is_missing(last) == is_missing(&fault));
            (fault, earlier.map_or(started_at, |(_, since)| since))
        });
        self.is_resolving = false;
    }

    /// What an operator has to know about this name.
    fn observation(&self, host: &str, now: Instant) -> Option<String> {
        let started_at = self.lookup_started_at?;
        let running_time = now.duration_since(started_at);
        if self.is_resolving && running_time >= REPORT_DELAY {
            let seconds = running_time.as_secs();
            return Some(format!("a look-up of {host} has not returned for {seconds} s"));
        }
        let (fault, since) = self.fault.as_ref()?;
        // One look-up that fails, and whose successor has not begun, is not a lasting fault.
        let is_lasting = self.is_reported || started_at.duration_since(*since) >= REPORT_DELAY;
        match fault {
            LookupFault::Slow(duration) => {
                is_lasting.then(|| format!("a look-up of {host} takes {} ms", duration.as_millis()))
            }
            LookupFault::Failed(text) => {
                is_lasting.then(|| format!("look-ups of {host} fail: {text}"))
            }
            LookupFault::Missing(_) => {
                let (address, connected_at) = self.last_connection?;
                let is_running = connected_at.duration_since(*since) >= MISSING_NAME_REPORT_DELAY
                    && now.duration_since(connected_at) < MISSING_NAME_REPORT_DELAY;
                is_running.then(|| {
                    format!(
                        "the name {host} does not exist, but {address} still accepts connections"
                    )
                })
            }
        }
    }

    fn lookup_error(&self) -> Option<&str> {
        match &self.fault.as_ref()?.0 {
            LookupFault::Slow(_) => None,
            LookupFault::Missing(text) | LookupFault::Failed(text) => Some(text),
        }
    }

    fn addresses_with_port(&self, port: u16) -> Vec<SocketAddr> {
        let mut addresses = self.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        addresses
    }
}

/// Counts in [`RUNNING_LOOKUPS`] until it is dropped.
struct RunningLookup;

impl RunningLookup {
    fn begin() -> Self {
        RUNNING_LOOKUPS.fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for RunningLookup {
    fn drop(&mut self) {
        RUNNING_LOOKUPS.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
