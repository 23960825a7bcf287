//! Reports the node's state to systemd (`sd_notify(3)`): ready, its role in the quorum, the watchdog,
//! stopping.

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
use crate::ids::QuorumView;
use crate::rules::health::ClusterHealth;

/// Interval between checks for a new state.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The check for readiness is repeated if it takes longer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// A node that waits for others is reported as ready after this time. Otherwise a service manager that starts
/// controllers one after another would never start the next one.
const READY_WITHIN: Duration = Duration::from_secs(20);

/// The service manager, if it asks for notifications.
#[derive(Debug, Default)]
pub struct ServiceManager {
    socket: Option<UnixDatagram>,
    /// The service manager kills a process that is silent for longer.
    watchdog_timeout: Option<Duration>,
    /// Whether `READY=1` was sent.
    is_ready: AtomicBool,
}

impl ServiceManager {
    /// Reads the environment variables that systemd sets. If its socket cannot be used, notifications do
    /// nothing.
    pub fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let address = variable("NOTIFY_SOCKET").and_then(|name| match name.strip_prefix('@') {
            Some(name) => SocketAddr::from_abstract_name(name).ok(),
            None => SocketAddr::from_pathname(name).ok(),
        });
        let connect = |address: SocketAddr| {
            let socket = UnixDatagram::unbound()?;
            socket.connect_addr(&address)?;
            socket.set_nonblocking(true)?;
            std::io::Result::Ok(socket)
        };
        let socket = address.and_then(|address| {
            let refused = |error| tracing::warn!("sd_notify failed: {error}");
            connect(address).map_err(refused).ok()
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
    pub(super) fn reloading(&self) {
        if self.is_ready.load(Relaxed) {
            self.notify("RELOADING=1");
        }
    }

    /// Reports the end of the reload.
    pub(super) fn reloaded(&self) {
        if self.is_ready.load(Relaxed) {
            self.notify("READY=1");
        }
    }

    pub(super) fn stopping(&self) {
        self.notify("STOPPING=1\nSTATUS=Stopping");
    }

    /// Sends notifications until the node stops.
    pub(super) async fn follow(
        self: Arc<Self>,
        published: watch::Receiver<Arc<PublishedState>>,
        context: http::HttpContext,
    ) {
        if self.socket.is_none() {
            return;
        }
        let begun = Instant::now();
        let (mut told, mut ready, mut alive_at) = (String::new(), false, begun);
        loop {
            let status = match Arc::clone(&*published.borrow()) {
                now if now.is_transferred() => {
                    format!("Node {} redirects brokers to the new controllers", now.quorum.node_id)
                }
                now => status(&now.quorum) + &problems(&context.health.latest()),
            };
            if status != told {
                self.notify(&format!("STATUS={status}"));
                told = status;
            }
            if !ready {
                let of_use = timeout(ANSWER_WITHIN, is_ready(&context)).await;
                ready = of_use == Ok(true) || begun.elapsed() >= READY_WITHIN;
                if ready {
                    self.is_ready.store(true, Relaxed);
                    self.notify("READY=1");
                }
            }
            if self
                .watchdog_timeout
                .is_some_and(|watchdog_timeout| alive_at.elapsed() >= watchdog_timeout / 3)
            {
                alive_at = Instant::now();
                self.notify("WATCHDOG=1");
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

/// The text that `systemctl status` shows.
fn status(quorum: &QuorumView) -> String {
    let QuorumView { node_id, epoch, leader, .. } = quorum;
    match leader {
        Some(_) if quorum.leads() => format!("Node {node_id} leads in epoch {epoch}"),
        Some(leader) => format!("Node {node_id} follows node {} in epoch {epoch}", leader.0),
        None if !quorum.votes() => {
            format!("Node {node_id} is looking for the quorum to join")
        }
        None => {
            let others = quorum.voters.iter().filter(|it| it.id != *node_id);
            let others: Vec<_> = others.map(|it| it.id.0.to_string()).collect();
            format!(
                "Node {node_id} waits for a majority of the voters; the others are {}",
                others.join(", ")
            )
        }
    }
}

/// What follows in the status if the cluster has problems.
fn problems(health: &ClusterHealth) -> String {
    let names: Vec<_> = health.problems.iter().map(|problem| &*problem.name).collect();
    if names.is_empty() {
        return String::new();
    }
    format!("; see yakt status: {}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{BrokerId, Uuid, Voter};

    #[test]
    fn the_status_says_what_a_node_is_or_waits_for() {
        let voter =
            |id| Voter { id: BrokerId(id), directory_id: Uuid::nil(), endpoints: Vec::new() };
        let mut quorum = QuorumView { node_id: 1, epoch: 4, ..QuorumView::default() };
        assert_eq!(status(&quorum), "Node 1 is looking for the quorum to join");
        quorum.voters = Arc::new(vec![voter(1), voter(2), voter(3)]);
        let waits = "Node 1 waits for a majority of the voters; the others are 2, 3";
        assert_eq!(status(&quorum), waits);
        quorum.leader = Some(BrokerId(2));
        assert_eq!(status(&quorum), "Node 1 follows node 2 in epoch 4");
        quorum.leader = Some(BrokerId(1));
        assert_eq!(status(&quorum), "Node 1 leads in epoch 4");
    }

    #[test]
    fn a_reload_does_not_end_the_start() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let listening = UnixDatagram::bind(&path).unwrap();
        listening.set_nonblocking(true).unwrap();
        let manager = ServiceManager::of_environment(|name| {
            (name == "NOTIFY_SOCKET").then(|| path.display().to_string())
        });
        let reload = || {
            manager.reloading();
            manager.reloaded();
        };
        reload();
        assert!(listening.recv(&mut [0; 100]).is_err(), "nothing is said");
        manager.is_ready.store(true, Relaxed);
        reload();
        assert!(listening.recv(&mut [0; 100]).is_ok());
    }

    #[test]
    fn it_is_reported_by_a_path_or_an_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let name = format!("yakt-{}", path.display());
        let listening = [
            UnixDatagram::bind(&path).unwrap(),
            UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap(),
        ];
        for (socket, name) in listening.iter().zip([path.display().to_string(), format!("@{name}")])
        {
            let variable = |it: &str| (it == "NOTIFY_SOCKET").then(|| name.clone());
            ServiceManager::of_environment(variable).stopping();
            let mut heard = [0; 100];
            let length = socket.recv(&mut heard).unwrap();
            assert_eq!(&heard[..length], b"STOPPING=1\nSTATUS=Stopping");
        }
        ServiceManager::of_environment(|_| None).stopping();
    }
}
