//! Whether the process of a broker has ended, as far as its connections to the active controller tell.
//!
//! The kernel closes all connections and listeners of a process that ends, however it ends. So a broker whose
//! heartbeat connections were all closed by its side, and whose listener refuses connections afterwards, has
//! no process any more. A paused process, a lost network and a host without power close nothing.
//!
//! A closed connection alone proves little: proxies restart, and brokers reconnect. For that reason a session of
//! ZooKeeper, and with it a broker of Pulsar or of Kafka before KRaft, outlives its connection; etcd has only timeouts,
//! too. A controller has a second source, the broker's listeners. These cases wait for `broker.session.timeout.ms`:
//!
//! | case | recognized by |
//! |---|---|
//! | this controller closed the connection | [`close`](BrokerConnections::close) |
//! | the broker has connected again, or accepts connections | [`forget_live_broker`](BrokerConnections::forget_live_broker) |
//! | a firewall or NAT refuses all connections to the broker | its listeners have never accepted one |
//! | the heartbeats come from a proxy | no listener of the broker has that address |
//! | one address stands for several brokers | they have the same listener |
//! | the broker closes one of its listeners | another one accepts connections |
//! | a proxy or network cuts off several brokers | [`SIMULTANEOUS_DISCONNECT_MS`] |
//! | a new active controller had no connection of the broker | the broker is unknown here |

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::ids::{BrokerEpoch, BrokerId};
use crate::time_and_random::Ticks;

/// If two brokers close their connections within this time, neither counts as ended.
pub const SIMULTANEOUS_DISCONNECT_MS: i64 = 1_000;
/// After a search for listeners that accept connections, the next one waits this long.
const SEARCH_EVERY_MS: i64 = 30_000;

/// The connections on which brokers send heartbeats to this controller.
#[derive(Debug, Default)]
pub struct BrokerConnections(BTreeMap<BrokerId, ConnectedBroker>);

#[derive(Debug)]
struct ConnectedBroker {
    epoch: BrokerEpoch,
    /// The number of open connections.
    open: usize,
    /// The listeners of the broker that have accepted connections of this controller.
    listeners: Vec<SocketAddr>,
    /// When the next search for such listeners may begin.
    search_at: Ticks,
    /// When the broker closed its last connection.
    closed: Option<Ticks>,
}

impl BrokerConnections {
    /// Notes the first heartbeat on a connection. The epoch must be the registered one.
    pub fn open(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        let connected = self.0.entry(broker).or_insert_with(|| ConnectedBroker::new(epoch));
        if connected.epoch != epoch {
            *connected = ConnectedBroker::new(epoch);
        }
        connected.open += 1;
        connected.closed = None;
    }

    /// Whether to search now for listeners of this broker that accept connections.
    pub fn begin_search(&mut self, broker: BrokerId, epoch: BrokerEpoch, now: Ticks) -> bool {
        let Some(connected) = self.get_mut(broker, epoch) else { return false };
        let is_due = connected.listeners.is_empty() && connected.search_at <= now;
        if is_due {
            connected.search_at = now.plus_ms(SEARCH_EVERY_MS);
        }
        is_due
    }

    /// Notes that these listeners of the broker have accepted connections.
    pub fn set_listeners(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        listeners: Vec<SocketAddr>,
    ) {
        if let Some(connected) = self.get_mut(broker, epoch) {
            connected.listeners = listeners;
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
        self.0.retain(|_, connected| connected.open > 0 || connected.is_recently_closed(now));
        let Some(connected) = self.get_mut(broker, epoch) else { return false };
        connected.open = connected.open.saturating_sub(1);
        let is_last = connected.open == 0;
        if is_last && by_broker {
            connected.closed = Some(now);
        } else if is_last {
            self.0.remove(&broker);
        }
        is_last && by_broker
    }

    /// The listeners that show whether the process of this broker has ended. Empty if the broker has connected
    /// again since it closed its last connection at `closed`, or if there are no such listeners.
    pub fn listeners_to_probe(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        closed: Ticks,
    ) -> &[SocketAddr] {
        let suspect =
            self.0.get(&broker).filter(|it| it.epoch == epoch && it.closed == Some(closed));
        let listeners = suspect.map_or(&[][..], |suspect| &suspect.listeners);
        let mut others = self.0.iter().filter(|(id, _)| **id != broker);
        let is_shared =
            others.any(|(_, other)| other.listeners.iter().any(|it| listeners.contains(it)));
        if is_shared { &[] } else { listeners }
    }

    /// Whether the process of this suspect has ended, after its listeners have refused all connections.
    pub fn has_ended(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        closed: Ticks,
        now: Ticks,
    ) -> bool {
        let mut others = self.0.iter().filter(|(id, _)| **id != broker);
        !self.listeners_to_probe(broker, epoch, closed).is_empty()
            && !others.any(|(_, other)| other.is_recently_closed(now))
    }

    /// Notes that a suspect accepts connections, so that its process has not ended.
    pub fn forget_live_broker(&mut self, broker: BrokerId, epoch: BrokerEpoch, closed: Ticks) {
        if self.get_mut(broker, epoch).is_some_and(|suspect| suspect.closed == Some(closed)) {
            self.0.remove(&broker);
        }
    }

    fn get_mut(&mut self, broker: BrokerId, epoch: BrokerEpoch) -> Option<&mut ConnectedBroker> {
        self.0.get_mut(&broker).filter(|connected| connected.epoch == epoch)
    }
}

impl ConnectedBroker {
    fn new(epoch: BrokerEpoch) -> Self {
        Self { epoch, open: 0, listeners: Vec::new(), search_at: Ticks(i64::MIN), closed: None }
    }

    fn is_recently_closed(&self, now: Ticks) -> bool {
        self.closed.is_some_and(|closed| now.ms_since(closed) < SIMULTANEOUS_DISCONNECT_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: BrokerId = BrokerId(1);
    const B: BrokerId = BrokerId(2);
    const EPOCH: BrokerEpoch = 10;

    fn ms(ms: i64) -> Ticks {
        Ticks(ms * 1000)
    }

    fn listener(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    /// Brokers 1 and 2 with one connection each. Their listeners accept connections.
    fn two() -> BrokerConnections {
        let mut connections = BrokerConnections::default();
        for (broker, port) in [(A, 9092), (B, 9093)] {
            connections.open(broker, EPOCH);
            connections.set_listeners(broker, EPOCH, vec![listener(port)]);
        }
        connections
    }

    #[test]
    fn a_broker_that_closed_its_connection_and_refuses_others_has_ended() {
        let mut connections = two();
        assert!(connections.close(A, EPOCH, true, ms(0)));
        assert_eq!(connections.listeners_to_probe(A, EPOCH, ms(0)), [listener(9092)]);
        assert!(connections.has_ended(A, EPOCH, ms(0), ms(300)));
        assert!(!connections.has_ended(B, EPOCH, ms(0), ms(300)), "it is connected");
    }

    #[test]
    fn only_the_last_connection_counts_and_only_if_the_broker_closed_it() {
        let mut connections = two();
        connections.open(A, EPOCH);
        assert!(!connections.close(A, EPOCH, true, ms(0)), "it has another one");
        assert!(!connections.close(A, EPOCH, false, ms(1)), "this controller closed it");
        assert!(!connections.close(A, EPOCH, true, ms(2)), "it has none");
        assert!(!connections.close(B, EPOCH - 1, true, ms(3)), "an earlier process closed it");
        assert!(connections.close(B, EPOCH, true, ms(4)));
    }

    #[test]
    fn a_broker_that_connects_again_or_accepts_connections_lives() {
        let mut connections = two();
        connections.close(A, EPOCH, true, ms(0));
        connections.open(A, EPOCH);
        assert_eq!(connections.listeners_to_probe(A, EPOCH, ms(0)), []);
        connections.close(A, EPOCH, true, ms(5));
        assert!(!connections.has_ended(A, EPOCH, ms(0), ms(300)), "it has connected since");
        connections.forget_live_broker(A, EPOCH, ms(5));
        assert!(!connections.has_ended(A, EPOCH, ms(5), ms(300)));
        connections.close(B, EPOCH, true, ms(100));
        assert!(connections.has_ended(B, EPOCH, ms(100), ms(400)), "the other one lives");
    }

    #[test]
    fn several_brokers_at_once_are_cut_off_and_have_not_ended() {
        let mut connections = two();
        connections.close(A, EPOCH, true, ms(0));
        connections.close(B, EPOCH, true, ms(250));
        assert!(!connections.has_ended(A, EPOCH, ms(0), ms(300)));
        assert!(!connections.has_ended(B, EPOCH, ms(250), ms(550)));
        let mut connections = two();
        connections.close(A, EPOCH, true, ms(0));
        connections.close(B, EPOCH, true, ms(SIMULTANEOUS_DISCONNECT_MS));
        assert!(connections.has_ended(
            B,
            EPOCH,
            ms(SIMULTANEOUS_DISCONNECT_MS),
            ms(SIMULTANEOUS_DISCONNECT_MS + 300)
        ));
    }

    #[test]
    fn a_listener_proves_nothing_if_it_never_accepted_or_belongs_to_several() {
        let mut connections = BrokerConnections::default();
        connections.open(A, EPOCH);
        connections.close(A, EPOCH, true, ms(0));
        assert!(!connections.has_ended(A, EPOCH, ms(0), ms(300)));
        let mut connections = two();
        connections.set_listeners(B, EPOCH, vec![listener(9093), listener(9092)]);
        connections.close(A, EPOCH, true, ms(0));
        assert!(!connections.has_ended(A, EPOCH, ms(0), ms(300)));
    }

    #[test]
    fn listeners_are_searched_for_seldom_and_anew_for_each_process() {
        let mut connections = BrokerConnections::default();
        assert!(!connections.begin_search(A, EPOCH, ms(0)), "it is not connected");
        connections.open(A, EPOCH);
        let searches =
            [0, 2_000, SEARCH_EVERY_MS].map(|at| connections.begin_search(A, EPOCH, ms(at)));
        assert_eq!(searches, [true, false, true]);
        connections.set_listeners(A, EPOCH, vec![listener(9092)]);
        assert!(!connections.begin_search(A, EPOCH, ms(1_000_000)));
        connections.open(A, EPOCH + 1);
        assert!(connections.begin_search(A, EPOCH + 1, ms(1_000_000)));
        assert!(!connections.close(A, EPOCH, true, ms(1_000_000)), "the earlier process");
    }
}
