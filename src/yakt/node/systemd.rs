//! Reports the node's state to systemd (`sd_notify(3)`): ready, its role in the quorum, the watchdog,
//! stopping.

#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::feed::PublishedState;
use crate::http::{self, is_ready};
use yakt_core::base::ids::QuorumView;
use yakt_core::health::HealthAssessment;

/// Interval between checks for a new state.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The check for readiness is repeated if it takes longer.
const READINESS_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// A node that waits for others is reported as ready after this time. Otherwise a service manager that starts
/// controllers one after another would never start the next one.
const READY_TIMEOUT: Duration = Duration::from_secs(20);

/// The service manager, if it asks for notifications.
#[derive(Debug, Default)]
pub(crate) struct ServiceManager {
    socket: Option<UnixDatagram>,
    /// The service manager kills a process that is silent for longer.
    watchdog_timeout: Option<Duration>,
    /// Whether `READY=1` was sent.
    is_ready: AtomicBool,
}

impl ServiceManager {
    /// Reads the environment variables that systemd sets. If its socket cannot be used, notifications do
    /// nothing.
    pub(crate) fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let address = variable("NOTIFY_SOCKET").and_then(|name| match name.strip_prefix('@') {
            #[cfg(target_os = "linux")]
            Some(name) => SocketAddr::from_abstract_name(name).ok(),
            #[cfg(not(target_os = "linux"))]
            Some(_) => None,
            None => SocketAddr::from_pathname(name).ok(),
        });
        let connect = |address: SocketAddr| {
            let socket = UnixDatagram::unbound()?;
            socket.connect_addr(&address)?;
            socket.set_nonblocking(true)?;
            std::io::Result::Ok(socket)
        };
        let socket = address.and_then(|address| {
            let log_error = |error| tracing::warn!("sd_notify failed: {error}");
            connect(address).map_err(log_error).ok()
        });
        let watchdog_timeout = variable("WATCHDOG_USEC").and_then(|text| text.parse().ok());
        Self {
            socket,
            watchdog_timeout: watchdog_timeout.map(Duration::from_micros),
            is_ready: AtomicBool::new(false),
        }
    }

    fn notify(&self, state: &str) {
        if let Some(socket) = &self.socket {
            // Best effort: the socket may be full, or the service manager may have stopped.
            socket.send(state.as_bytes()).ok();
        }
    }

    /// Reports a reload of the configuration. It reports nothing during the start, because systemd would take
    /// the end of the reload for the end of the start.
    pub(super) fn notify_reloading(&self) {
        if self.is_ready.load(Relaxed) {
            self.notify("RELOADING=1");
        }
    }

    /// Reports the end of the reload.
    pub(super) fn notify_reloaded(&self) {
        if self.is_ready.load(Relaxed) {
            self.notify("READY=1");
        }
    }

    pub(super) fn notify_stopping(&self) {
        self.notify("STOPPING=1\nSTATUS=Stopping");
    }

    /// Sends notifications until the node stops.
    pub(super) async fn run_notifications(
        self: Arc<Self>,
        state_receiver: watch::Receiver<Arc<PublishedState>>,
        context: http::NodeContext,
    ) {
        if self.socket.is_none() {
            return;
        }
        let start = Instant::now();
        let mut last_status = String::new();
        let mut has_notified_ready = false;
        let mut last_watchdog = start;
        loop {
            let state = Arc::clone(&*state_receiver.borrow());
            let status = match state {
                state if state.is_transferred() => {
                    format!(
                        "Node {} redirects brokers to the new controllers",
                        state.quorum.node_id
                    )
                }
                state => {
                    status_text(&state.quorum)
                        + &problems_text(&context.health.latest_health_async().await)
                }
            };
            if status != last_status {
                self.notify(&format!("STATUS={status}"));
                last_status = status;
            }
            if !has_notified_ready {
                let readiness = timeout(READINESS_CHECK_TIMEOUT, is_ready(&context)).await;
                has_notified_ready = readiness == Ok(true) || start.elapsed() >= READY_TIMEOUT;
                if has_notified_ready {
                    self.is_ready.store(true, Relaxed);
                    self.notify("READY=1");
                }
            }
            if self
                .watchdog_timeout
                .is_some_and(|watchdog_timeout| last_watchdog.elapsed() >= watchdog_timeout / 3)
            {
                last_watchdog = Instant::now();
                self.notify("WATCHDOG=1");
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The text that `systemctl status` shows.
fn status_text(quorum: &QuorumView) -> String {
    let QuorumView { node_id, epoch, leader, .. } = quorum;
    match leader {
        Some(_) if quorum.leads() => format!("Node {node_id} leads in epoch {epoch}"),
        Some(leader) => format!("Node {node_id} follows node {} in epoch {epoch}", leader.0),
        None if !quorum.votes() => {
            format!("Node {node_id} is looking for the quorum to join")
        }
        None => {
            let other_voters = quorum.voters.iter().filter(|voter| voter.id != *node_id);
            let other_voters: Vec<_> = other_voters.map(|voter| voter.id.0.to_string()).collect();
            format!(
                "Node {node_id} waits for a majority of the voters; the others are {}",
                other_voters.join(", ")
            )
        }
    }
}

/// What follows in the status if the cluster has problems.
fn problems_text(health: &HealthAssessment) -> String {
    let names: Vec<_> = health.problems.iter().map(|problem| &*problem.name).collect();
    if names.is_empty() {
        return String::new();
    }
    format!("; see yakt status: {}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::{BrokerId, Uuid, Voter};

    #[test]
    fn status_describes_quorum_role() {
        let voter =
            |id| Voter { id: BrokerId(id), directory_id: Uuid::nil(), endpoints: Vec::new() };
        let mut quorum = QuorumView { node_id: 1, epoch: 4, ..QuorumView::default() };
        assert_eq!(status_text(&quorum), "Node 1 is looking for the quorum to join");
        quorum.voters = Arc::new(vec![voter(1), voter(2), voter(3)]);
        let expected = "Node 1 waits for a majority of the voters; the others are 2, 3";
        assert_eq!(status_text(&quorum), expected);
        quorum.leader = Some(BrokerId(2));
        assert_eq!(status_text(&quorum), "Node 1 follows node 2 in epoch 4");
        quorum.leader = Some(BrokerId(1));
        assert_eq!(status_text(&quorum), "Node 1 leads in epoch 4");
    }

    #[test]
    fn reload_before_ready_sends_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let receiver = UnixDatagram::bind(&path).unwrap();
        receiver.set_nonblocking(true).unwrap();
        let manager = ServiceManager::of_environment(|name| {
            (name == "NOTIFY_SOCKET").then(|| path.display().to_string())
        });
        let reload = || {
            manager.notify_reloading();
            manager.notify_reloaded();
        };
        reload();
        assert!(receiver.recv(&mut [0; 100]).is_err(), "nothing is said");
        manager.is_ready.store(true, Relaxed);
        reload();
        assert!(receiver.recv(&mut [0; 100]).is_ok());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn notify_socket_accepts_path_or_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let name = format!("yakt-{}", path.display());
        let receivers = [
            UnixDatagram::bind(&path).unwrap(),
            UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap(),
        ];
        for (socket, name) in receivers.iter().zip([path.display().to_string(), format!("@{name}")])
        {
            let variable = |key: &str| (key == "NOTIFY_SOCKET").then(|| name.clone());
            ServiceManager::of_environment(variable).notify_stopping();
            let mut buffer = [0; 100];
            let length = socket.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], b"STOPPING=1\nSTATUS=Stopping");
        }
        ServiceManager::of_environment(|_| None).notify_stopping();
    }
}
