//! What the connections of crash detection have shown of the listeners of brokers.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;

use crate::base::ids::{BrokerEpoch, BrokerId};
use crate::base::locks::lock;

/// A port that refuses connections counts after so many checks in a row, because a broker opens it only when it is unfenced.
const FAILED_CHECKS_MIN: u32 = 2;

/// It has one entry for each registered broker at most.
#[derive(Debug, Default)]
pub struct BrokerListeners(Mutex<BTreeMap<BrokerId, CheckedBroker>>);

/// The result of an attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    Accepted,
    /// The host answers that nothing listens there.
    Refused,
    Unknown,
}

#[derive(Debug)]
struct CheckedBroker {
    epoch: BrokerEpoch,
    /// The address from which it sends its heartbeats.
    source: IpAddr,
    /// Its listeners at that address, by port.
    ports: BTreeMap<u16, CheckedPort>,
    /// Whether any of its processes has advertised the address of its heartbeats.
    has_advertised_source: bool,
    /// Whether all listeners of this process have accepted connections in one check.
    have_all_accepted: bool,
    /// A listener that has failed since.
    silent_listener: Option<SocketAddr>,
}

#[derive(Clone, Copy, Debug, Default)]
struct CheckedPort {
    has_accepted: bool,
    failure_count: u32,
    is_unreachable: bool,
}

impl BrokerListeners {
    /// Notes a check of the listeners that a broker advertises at `source`, the address of its heartbeats.
    pub fn note_check(
        &self,
        (broker, epoch): (BrokerId, BrokerEpoch),
        source: IpAddr,
        results: &[(SocketAddr, ProbeResult)],
    ) {
        let mut brokers = lock(&self.0);
        let previous = brokers.remove(&broker);
        let has_advertised_source =
            !results.is_empty() || previous.as_ref().is_some_and(|it| it.has_advertised_source);
        let previous = previous.filter(|it| it.epoch == epoch && it.source == source);
        let port = |(address, result): &(SocketAddr, ProbeResult)| {
            let before = previous.as_ref().and_then(|it| it.ports.get(&address.port()).copied());
            (address.port(), before.unwrap_or_default().after(*result))
        };
        let ports: BTreeMap<_, _> = results.iter().map(port).collect();
        let do_all_accept = !ports.is_empty() && ports.values().all(|it| it.failure_count == 0);
        let checked_broker = CheckedBroker {
            epoch,
            source,
            ports,
            has_advertised_source,
            have_all_accepted: do_all_accept
                || previous.as_ref().is_some_and(|it| it.have_all_accepted),
            silent_listener: previous.filter(|_| !do_all_accept).and_then(|it| it.silent_listener),
        };
        brokers.insert(broker, checked_broker);
    }

    /// Notes a listener that no longer accepts connections, or that there is none.
    pub fn note_silent(&self, broker: BrokerId, epoch: BrokerEpoch, silent: Option<SocketAddr>) {
        if let Some(checked) = lock(&self.0).get_mut(&broker).filter(|it| it.epoch == epoch) {
            checked.silent_listener = silent;
        }
    }

    /// Whether the listeners of this process of the broker have ever accepted connections.
    pub fn have_accepted(&self, broker: BrokerId, epoch: BrokerEpoch) -> bool {
        lock(&self.0).get(&broker).is_some_and(|it| it.epoch == epoch && it.have_all_accepted)
    }

    /// Whether this process of the broker is known to accept no connection at this port. A broker
    /// whose listeners have all worked is among the [`silent_listeners`](Self::silent_listeners) instead.
    pub fn is_unreachable(&self, broker: BrokerId, epoch: BrokerEpoch, port: u16) -> bool {
        let brokers = lock(&self.0);
        let checked = brokers.get(&broker).filter(|it| it.epoch == epoch && !it.have_all_accepted);
        checked.and_then(|it| it.ports.get(&port)).is_some_and(|it| it.is_unreachable)
    }

    pub fn remove_unregistered(&self, is_registered: impl Fn(BrokerId) -> bool) {
        lock(&self.0).retain(|broker, _| is_registered(*broker));
    }

    /// The listeners that no longer accept connections, of the processes that are current.
    pub fn silent_listeners(
        &self,
        is_current: impl Fn(BrokerId, BrokerEpoch) -> bool,
    ) -> BTreeMap<BrokerId, SocketAddr> {
        let brokers = lock(&self.0);
        let current = brokers.iter().filter(|(id, it)| is_current(**id, it.epoch));
        current.filter_map(|(id, it)| Some((*id, it.silent_listener?))).collect()
    }

    /// The current processes that send their heartbeats from an address which they do not advertise, with that address.
    ///
    /// That is usual behind a NAT, and with several networks. So it counts only if this broker has advertised the address of
    /// its heartbeats before, or if others do.
    pub fn unadvertised_sources(
        &self,
        is_current: impl Fn(BrokerId, BrokerEpoch) -> bool,
    ) -> BTreeMap<BrokerId, IpAddr> {
        let brokers = lock(&self.0);
        let do_others_advertise = brokers.values().any(|it| !it.ports.is_empty());
        let is_unusual = |it: &CheckedBroker| {
            // A broker on the controller's host can reach it over loopback.
            it.has_advertised_source || (do_others_advertise && !it.source.is_loopback())
        };
        let current = brokers.iter().filter(|(id, it)| is_current(**id, it.epoch));
        let moved = current.filter(|(_, it)| it.ports.is_empty() && is_unusual(it));
        moved.map(|(id, it)| (*id, it.source)).collect()
    }
}

impl CheckedPort {
    fn after(self, result: ProbeResult) -> Self {
        if result == ProbeResult::Accepted {
            return Self { has_accepted: true, ..Self::default() };
        }
        let failure_count = self.failure_count.saturating_add(1);
        let has_never_responded = result == ProbeResult::Unknown && !self.has_accepted;
        let is_unreachable = has_never_responded || failure_count >= FAILED_CHECKS_MIN;
        Self { failure_count, is_unreachable, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::ProbeResult::*;
    use super::*;

    /// A check of a broker at this host, whose listeners have the ports from 1 on.
    fn check(listeners: &BrokerListeners, process: (i32, i64), host: &str, all: &[ProbeResult]) {
        let source: IpAddr = host.parse().unwrap();
        let addresses = (1..).map(|port| SocketAddr::new(source, port));
        let results: Vec<_> = addresses.zip(all.iter().copied()).collect();
        listeners.note_check((BrokerId(process.0), process.1), source, &results);
    }

    #[test]
    fn port_is_unreachable_if_it_never_responds_or_fails_twice() {
        let cases: [(&[[ProbeResult; 2]], [bool; 2]); 7] = [
            (&[[Unknown, Accepted]], [true, false]),
            // The broker is opening its listeners.
            (&[[Refused, Refused]], [false, false]),
            (&[[Refused, Accepted], [Refused, Accepted]], [true, false]),
            // One packet is lost.
            (&[[Unknown, Accepted], [Unknown, Unknown]], [true, false]),
            (&[[Unknown, Accepted], [Unknown, Unknown], [Unknown, Unknown]], [true, true]),
            (&[[Unknown, Unknown], [Accepted, Accepted]], [false, false]),
            // That is the problem `unreachable_brokers`.
            (&[[Accepted, Accepted], [Unknown, Unknown], [Unknown, Unknown]], [false, false]),
        ];
        for (checks, expected) in cases {
            let listeners = BrokerListeners::default();
            checks.iter().for_each(|results| check(&listeners, (1, 5), "192.0.2.1", results));
            let unreachable =
                |epoch| [1, 2].map(|port| listeners.is_unreachable(BrokerId(1), epoch, port));
            assert_eq!([unreachable(5), unreachable(6)], [expected, [false; 2]], "{checks:?}");
        }
    }

    #[test]
    fn unadvertised_source_counts_only_where_sources_are_advertised() {
        // The listeners at the source of broker 1 before its restart, and at that of broker 2.
        let cases: [(&[ProbeResult], &[ProbeResult], &str, bool); 5] = [
            (&[Accepted], &[], "192.0.2.9", true),
            (&[], &[Accepted], "192.0.2.9", true),
            (&[], &[Unknown], "192.0.2.9", true),
            (&[], &[], "192.0.2.9", false),
            (&[], &[Accepted], "127.0.0.1", false),
        ];
        for (earlier, of_other, source, is_named) in cases {
            let listeners = BrokerListeners::default();
            check(&listeners, (1, 5), "192.0.2.1", earlier);
            check(&listeners, (2, 5), "192.0.2.2", of_other);
            check(&listeners, (1, 6), source, &[]);
            let expected = is_named.then(|| (BrokerId(1), source.parse().unwrap()));
            let sources = listeners.unadvertised_sources(|id, _| id.0 == 1);
            assert_eq!(sources, BTreeMap::from_iter(expected), "{earlier:?} {of_other:?} {source}");
        }
    }
}
