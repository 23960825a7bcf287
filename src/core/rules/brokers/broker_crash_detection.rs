//! Whether the process of a broker has ended, as far as its connections to the active controller tell.
//!
//! The kernel closes all connections and listeners of a process that ends, however it ends. It closes a connection
//! with FIN unless there is unread data. A firewall that rejects sends resets, and never FIN. So a process has ended if
//!
//! 1. its last heartbeat connection is closed or reset,
//! 2. at the same time it has closed, with FIN, an idle connection that this controller keeps to its listener, and
//! 3. its listeners then refuse connections.
//!
//! A firewall can cause the first and the third, but not the second. The heartbeat connection of an ending process is
//! reset if a response has just arrived; the idle one never has data. A paused process, a lost network and a host
//! without power close nothing. These cases wait for `broker.session.timeout.ms`:
//!
//! | case | recognized by |
//! |---|---|
//! | this controller closed the connection | [`close`](BrokerConnections::close) |
//! | the broker has connected again, or accepts connections | [`forget_live_broker`](BrokerConnections::forget_live_broker) |
//! | a firewall or NAT refuses all connections to the broker | its listeners have not accepted one lately |
//! | a firewall resets the heartbeat connection, or refuses new connections | the idle connection is not closed with FIN |
//! | the heartbeats come from a proxy | no listener of the broker has that address |
//! | one address stands for several brokers | they have the same listener |
//! | the broker closes one of its listeners | another one accepts connections |
//! | a proxy cuts off several brokers | [`SIMULTANEOUS_DISCONNECT_MS`] |
//! | a new active controller had no connection of the broker | the broker is unknown here |
//!
//! `crashed_brokers.rs` decides when a broker whose process has ended is fenced.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use crate::base::ids::{BrokerEpoch, BrokerId};
use crate::base::time_and_random::Ticks;

/// A broker does not count as ended if another one has closed its connections within this time before the decision.
pub(crate) const SIMULTANEOUS_DISCONNECT_MS: i64 = 1_000;
/// The listeners are checked, and the idle connection is replaced, at this interval. It is far below the default of
/// `connections.max.idle.ms`, after which a living broker would close that connection.
pub const SEARCH_INTERVAL_MS: i64 = 30_000;
/// The idle connection of an ending process may be seen closed this much earlier than its heartbeat connection.
const CLOSE_SPREAD_MS: i64 = 50;

/// The connections on which brokers send heartbeats to this controller.
#[derive(Debug, Default)]
pub struct BrokerConnections(BTreeMap<BrokerId, ConnectedBroker>);

#[derive(Debug)]
struct ConnectedBroker {
    epoch: BrokerEpoch,
    /// The number of open connections.
    connection_count: usize,
    /// The listeners of the broker that have accepted connections of this controller.
    listeners: Vec<SocketAddr>,
    /// When the next search for such listeners may begin.
    next_search_at: Ticks,
    /// When the broker closed its last connection.
    closed_at: Option<Ticks>,
    /// When the broker closed the idle connection to its listener.
    idle_closed_at: Option<Ticks>,
    /// The source address and the time of its newest heartbeat.
    last_heartbeat: Option<(IpAddr, Ticks)>,
}

impl BrokerConnections {
    /// Notes the first heartbeat on a connection. The epoch must be the registered one.
    pub fn open(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        let connected_broker = self.0.entry(broker).or_insert_with(|| ConnectedBroker::new(epoch));
        if connected_broker.epoch != epoch {
            *connected_broker = ConnectedBroker::new(epoch);
        }
        connected_broker.connection_count += 1;
        connected_broker.closed_at = None;
    }

    /// Notes a heartbeat on an open connection.
    pub fn note_heartbeat(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        from: IpAddr,
        now: Ticks,
    ) {
        if let Some(connected_broker) = self.get_mut(broker, epoch) {
            connected_broker.last_heartbeat = Some((from, now));
        }
    }

    /// The epoch of the process that fetches with this id, on a connection whose first Fetch arrived at `fetch_start`.
    ///
    /// A Fetch names no broker epoch, and a new process fetches while it waits for the session of its predecessor. So
    /// the registered process must have sent a heartbeat from the same address after the connection was opened.
    pub fn epoch_of_fetcher(
        &self,
        broker: BrokerId,
        from: IpAddr,
        fetch_start: Ticks,
    ) -> Option<BrokerEpoch> {
        let connected_broker =
            self.0.get(&broker).filter(|connected_broker| connected_broker.connection_count > 0)?;
        let (address, heartbeat_time) = connected_broker.last_heartbeat?;
        (address == from && fetch_start < heartbeat_time).then_some(connected_broker.epoch)
    }

    /// Notes that the broker has closed the idle connection to its listener with FIN.
    pub fn note_idle_close(&mut self, broker: BrokerId, epoch: BrokerEpoch, now: Ticks) {
        if let Some(connected_broker) = self.get_mut(broker, epoch) {
            connected_broker.idle_closed_at = Some(now);
        }
    }

    /// Whether to search now for listeners of this broker that accept connections.
    pub fn begin_search(&mut self, broker: BrokerId, epoch: BrokerEpoch, now: Ticks) -> bool {
        let Some(connected_broker) = self.get_mut(broker, epoch) else { return false };
        let is_due = connected_broker.next_search_at <= now;
        if is_due {
            connected_broker.next_search_at = now.plus_ms(SEARCH_INTERVAL_MS);
        }
        is_due
    }

    /// Notes that these listeners of the broker have accepted connections; none if the search has failed.
    pub fn set_listeners(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        listeners: Vec<SocketAddr>,
    ) {
        if let Some(connected_broker) = self.get_mut(broker, epoch) {
            connected_broker.listeners = listeners;
        }
    }

    /// Notes the end of a connection. Returns whether the broker has no other one and closed this one itself.
    pub fn close(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        by_broker: bool,
        now: Ticks,
    ) -> bool {
        self.0.retain(|_, connected_broker| {
            connected_broker.connection_count > 0 || connected_broker.is_recently_closed(now)
        });
        let Some(connected_broker) = self.get_mut(broker, epoch) else { return false };
        connected_broker.connection_count = connected_broker.connection_count.saturating_sub(1);
        let is_last = connected_broker.connection_count == 0;
        if is_last && by_broker {
            connected_broker.closed_at = Some(now);
        } else if is_last {
            self.0.remove(&broker);
        }
        is_last && by_broker
    }

    /// The listeners that show whether the process of this broker has ended. Empty if the broker has connected
    /// again since it closed its last connection at `closed_at`, or if there are no such listeners.
    pub fn listeners_to_probe(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        closed_at: Ticks,
    ) -> &[SocketAddr] {
        let suspect = self.0.get(&broker).filter(|connected_broker| {
            connected_broker.epoch == epoch && connected_broker.closed_at == Some(closed_at)
        });
        let listeners = suspect.map_or(&[][..], |suspect| &suspect.listeners);
        let mut other_brokers = self.0.iter().filter(|(id, _)| **id != broker);
        let is_shared = other_brokers.any(|(_, other_broker)| {
            other_broker.listeners.iter().any(|listener| listeners.contains(listener))
        });
        if is_shared { &[] } else { listeners }
    }

    /// Whether the process of this suspect has ended, after its listeners have refused all connections.
    pub fn has_ended(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        closed_at: Ticks,
        now: Ticks,
    ) -> bool {
        let mut other_brokers = self.0.iter().filter(|(id, _)| **id != broker);
        let idle_closed_at = self.0.get(&broker).and_then(|suspect| suspect.idle_closed_at);
        !self.listeners_to_probe(broker, epoch, closed_at).is_empty()
            && idle_closed_at.is_some_and(|time| closed_at.ms_since(time) <= CLOSE_SPREAD_MS)
            && !other_brokers.any(|(_, other_broker)| other_broker.is_recently_closed(now))
    }

    /// Notes that a suspect accepts connections, so that its process has not ended.
    pub fn forget_live_broker(&mut self, broker: BrokerId, epoch: BrokerEpoch, closed_at: Ticks) {
        if self.get_mut(broker, epoch).is_some_and(|suspect| suspect.closed_at == Some(closed_at)) {
            self.0.remove(&broker);
        }
    }

    fn get_mut(&mut self, broker: BrokerId, epoch: BrokerEpoch) -> Option<&mut ConnectedBroker> {
        self.0.get_mut(&broker).filter(|connected_broker| connected_broker.epoch == epoch)
    }
}

impl ConnectedBroker {
    fn new(epoch: BrokerEpoch) -> Self {
        Self {
            epoch,
            connection_count: 0,
            listeners: Vec::new(),
            next_search_at: Ticks(i64::MIN),
            closed_at: None,
            idle_closed_at: None,
            last_heartbeat: None,
        }
    }

    fn is_recently_closed(&self, now: Ticks) -> bool {
        self.closed_at.is_some_and(|closed_at| now.ms_since(closed_at) < SIMULTANEOUS_DISCONNECT_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: BrokerId = BrokerId(1);
    const B: BrokerId = BrokerId(2);
    const EPOCH: BrokerEpoch = 10;

    fn ticks_from_ms(ms: i64) -> Ticks {
        Ticks(ms * 1000)
    }

    fn listener_address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    /// Brokers 1 and 2 with one connection each. Their listeners accept connections.
    fn two_broker_connections() -> BrokerConnections {
        let mut connections = BrokerConnections::default();
        for (broker, port) in [(A, 9092), (B, 9093)] {
            connections.open(broker, EPOCH);
            connections.set_listeners(broker, EPOCH, vec![listener_address(port)]);
        }
        connections
    }

    /// Closes both connections of a broker, as the end of its process does.
    fn crash_broker(connections: &mut BrokerConnections, broker: BrokerId, time_ms: i64) -> bool {
        connections.note_idle_close(broker, EPOCH, ticks_from_ms(time_ms));
        connections.close(broker, EPOCH, true, ticks_from_ms(time_ms))
    }

    #[test]
    fn crash_requires_both_connections_to_close() {
        for (idle_closed_at, has_ended) in
            [(None, false), (Some(900), false), (Some(990), true), (Some(1_100), true)]
        {
            let mut connections = two_broker_connections();
            connections.close(A, EPOCH, true, ticks_from_ms(1_000));
            idle_closed_at
                .into_iter()
                .for_each(|time_ms| connections.note_idle_close(A, EPOCH, ticks_from_ms(time_ms)));
            let actual =
                connections.has_ended(A, EPOCH, ticks_from_ms(1_000), ticks_from_ms(1_150));
            assert_eq!(actual, has_ended, "{idle_closed_at:?}");
        }
    }

    #[test]
    fn fetch_of_new_process_has_no_broker_epoch() {
        let mut connections = two_broker_connections();
        let address = listener_address(0).ip();
        connections.note_heartbeat(A, EPOCH, address, ticks_from_ms(100));
        assert_eq!(connections.epoch_of_fetcher(A, address, ticks_from_ms(99)), Some(EPOCH));
        assert_eq!(connections.epoch_of_fetcher(A, address, ticks_from_ms(101)), None);
        assert_eq!(
            connections.epoch_of_fetcher(A, IpAddr::from([127, 0, 0, 2]), ticks_from_ms(99)),
            None
        );
        crash_broker(&mut connections, A, 200);
        assert_eq!(connections.epoch_of_fetcher(A, address, ticks_from_ms(99)), None);
    }

    #[test]
    fn closed_and_refused_connections_indicate_crash() {
        let mut connections = two_broker_connections();
        assert!(crash_broker(&mut connections, A, 0));
        assert_eq!(
            connections.listeners_to_probe(A, EPOCH, ticks_from_ms(0)),
            [listener_address(9092)]
        );
        assert!(connections.has_ended(A, EPOCH, ticks_from_ms(0), ticks_from_ms(300)));
        assert!(
            !connections.has_ended(B, EPOCH, ticks_from_ms(0), ticks_from_ms(300)),
            "it is connected"
        );
    }

    #[test]
    fn crash_is_suspected_only_when_broker_closes_last_connection() {
        let mut connections = two_broker_connections();
        connections.open(A, EPOCH);
        assert!(!connections.close(A, EPOCH, true, ticks_from_ms(0)), "it has another one");
        assert!(!connections.close(A, EPOCH, false, ticks_from_ms(1)), "this controller closed it");
        assert!(!connections.close(A, EPOCH, true, ticks_from_ms(2)), "it has none");
        assert!(
            !connections.close(B, EPOCH - 1, true, ticks_from_ms(3)),
            "an earlier process closed it"
        );
        assert!(connections.close(B, EPOCH, true, ticks_from_ms(4)));
    }

    #[test]
    fn reconnecting_or_listening_broker_is_alive() {
        let mut connections = two_broker_connections();
        crash_broker(&mut connections, A, 0);
        connections.open(A, EPOCH);
        assert_eq!(connections.listeners_to_probe(A, EPOCH, ticks_from_ms(0)), []);
        crash_broker(&mut connections, A, 5);
        assert!(
            !connections.has_ended(A, EPOCH, ticks_from_ms(0), ticks_from_ms(300)),
            "it has connected since"
        );
        connections.forget_live_broker(A, EPOCH, ticks_from_ms(5));
        assert!(!connections.has_ended(A, EPOCH, ticks_from_ms(5), ticks_from_ms(300)));
        crash_broker(&mut connections, B, 100);
        assert!(
            connections.has_ended(B, EPOCH, ticks_from_ms(100), ticks_from_ms(400)),
            "the other one lives"
        );
    }

    #[test]
    fn simultaneous_disconnects_are_not_crashes() {
        let mut connections = two_broker_connections();
        crash_broker(&mut connections, A, 0);
        crash_broker(&mut connections, B, 250);
        assert!(!connections.has_ended(A, EPOCH, ticks_from_ms(0), ticks_from_ms(300)));
        assert!(!connections.has_ended(B, EPOCH, ticks_from_ms(250), ticks_from_ms(550)));
        let mut connections = two_broker_connections();
        crash_broker(&mut connections, A, 0);
        crash_broker(&mut connections, B, SIMULTANEOUS_DISCONNECT_MS);
        assert!(connections.has_ended(
            B,
            EPOCH,
            ticks_from_ms(SIMULTANEOUS_DISCONNECT_MS),
            ticks_from_ms(SIMULTANEOUS_DISCONNECT_MS + 300)
        ));
    }

    #[test]
    fn unverified_or_shared_listener_is_ignored() {
        let mut connections = BrokerConnections::default();
        connections.open(A, EPOCH);
        crash_broker(&mut connections, A, 0);
        assert!(!connections.has_ended(A, EPOCH, ticks_from_ms(0), ticks_from_ms(300)));
        let mut connections = two_broker_connections();
        connections.set_listeners(B, EPOCH, vec![listener_address(9093), listener_address(9092)]);
        crash_broker(&mut connections, A, 0);
        assert!(!connections.has_ended(A, EPOCH, ticks_from_ms(0), ticks_from_ms(300)));
    }

    #[test]
    fn listener_search_is_rate_limited_per_epoch() {
        let mut connections = BrokerConnections::default();
        assert!(!connections.begin_search(A, EPOCH, ticks_from_ms(0)), "it is not connected");
        connections.open(A, EPOCH);
        let searches = [0, 2_000, SEARCH_INTERVAL_MS]
            .map(|time_ms| connections.begin_search(A, EPOCH, ticks_from_ms(time_ms)));
        assert_eq!(searches, [true, false, true]);
        connections.set_listeners(A, EPOCH, vec![listener_address(9092)]);
        assert!(
            connections.begin_search(A, EPOCH, ticks_from_ms(1_000_000)),
            "evidence is renewed"
        );
        connections.open(A, EPOCH + 1);
        assert!(connections.begin_search(A, EPOCH + 1, ticks_from_ms(1_000_000)));
        assert!(
            !connections.close(A, EPOCH, true, ticks_from_ms(1_000_000)),
            "the earlier process"
        );
    }
}
