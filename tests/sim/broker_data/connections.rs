//! What the controller sees of the connections of brokers. The rules are the real `BrokerConnections`; this file takes
//! the place of the sockets in `wire/broker_watch.rs`.

use std::collections::VecDeque;
use std::net::SocketAddr;

use yakt::internals::controller::quorum_controller::ControllerEvent;
use yakt_core::base::ids::{BrokerEpoch, BrokerId};
use yakt_core::base::time_and_random::Ticks;
use yakt_core::rules::brokers::broker_crash_detection::BrokerConnections;
use yakt_core::rules::{BrokerFetch, DisconnectedBroker};

use super::cluster::{BROKERS, Cluster, Defect, Variant};

/// The time from a closed connection to the last probe.
const PROBE_MS: i64 = 150;

/// The connections of the active controller.
#[derive(Default)]
pub(super) struct Connections {
    crash_detection: BrokerConnections,
    brokers: [OpenConnections; BROKERS],
    /// Brokers whose listeners are to be probed, in the order of their disconnects.
    disconnected_brokers: VecDeque<DisconnectedBroker>,
    /// The same for those that have closed the idle connection.
    idle_closes: VecDeque<DisconnectedBroker>,
}

/// The connections of one process.
#[derive(Clone, Copy, Default)]
struct OpenConnections {
    heartbeat_connection_epoch: Option<BrokerEpoch>,
    idle_connection_epoch: Option<BrokerEpoch>,
    first_fetch_at: Option<Ticks>,
}

impl Connections {
    pub(super) fn next_probe_ms(&self) -> Option<i64> {
        self.disconnected_brokers
            .front()
            .into_iter()
            .chain(self.idle_closes.front())
            .map(probe_ms)
            .min()
    }
}

fn probe_ms(suspect: &DisconnectedBroker) -> i64 {
    suspect.at.0 / 1000 + PROBE_MS
}

impl Cluster {
    pub(super) fn record_heartbeat(&mut self, index: usize, epoch: BrokerEpoch) {
        let (id, now) = (self.brokers[index].id, self.ticks());
        let registration = self.image.broker(id).filter(|broker| broker.epoch == epoch);
        let Some(registration) = registration.filter(|_| self.variant != Variant::NoCrashDetection)
        else {
            return;
        };
        let accepts = self.accepts_connections(index) == Some(true);
        let Connections { crash_detection: rules, brokers, .. } = &mut self.connections;
        if brokers[index].heartbeat_connection_epoch.replace(epoch).is_none() {
            rules.open(id, epoch);
        }
        rules.note_heartbeat(id, epoch, listener_address(id).ip(), now);
        if !registration.fenced && rules.begin_search(id, epoch, now) {
            rules.set_listeners(
                id,
                epoch,
                accepts.then_some(listener_address(id)).into_iter().collect(),
            );
            brokers[index].idle_connection_epoch =
                accepts.then_some(epoch).or(brokers[index].idle_connection_epoch);
        }
    }

    /// The kernel closes the connections of a process. The controller sees nothing if the host is silent.
    pub(super) fn close_all_connections(&mut self, index: usize) {
        let (id, now) = (self.brokers[index].id, self.ticks());
        if self.brokers[index].silent_until_ms <= self.now_ms {
            if let Some(epoch) = self.connections.brokers[index].idle_connection_epoch {
                self.connections.crash_detection.note_idle_close(id, epoch, now);
                let close = DisconnectedBroker { broker: id, epoch, at: now, refuses: false };
                self.connections.idle_closes.push_back(close);
            }
            self.close_heartbeat_connection(index);
        }
        self.connections.brokers[index] = OpenConnections::default();
    }

    /// With FIN or with a reset: the controller does not distinguish them.
    pub(super) fn close_heartbeat_connection(&mut self, index: usize) {
        let Some(epoch) = self.connections.brokers[index].heartbeat_connection_epoch.take() else {
            return;
        };
        let (broker, closed_at) = (self.brokers[index].id, self.ticks());
        if self.has_defect(Defect::TrustsRefusals) {
            self.connections.crash_detection.note_idle_close(broker, epoch, closed_at);
        }
        if self.connections.crash_detection.close(broker, epoch, true, closed_at) {
            let suspect = DisconnectedBroker { broker, epoch, at: closed_at, refuses: false };
            self.connections.disconnected_brokers.push_back(suspect);
            self.step_controller(ControllerEvent::Disconnected(suspect));
        }
    }

    pub(super) fn probe_listeners(&mut self) {
        let now_ms = self.now_ms;
        let is_due = |it: &mut DisconnectedBroker| probe_ms(it) <= now_ms;
        while let Some(DisconnectedBroker { broker, epoch, .. }) =
            self.connections.idle_closes.pop_front_if(is_due)
        {
            if self.accepts_connections(broker.0 as usize) == Some(false) {
                self.log_queries.ended_processes.insert((broker, epoch));
                self.brokers[broker.0 as usize].crash_sightings_ms.insert(epoch, Some(self.now_ms));
                self.log_event(format!("the host of broker {} is seen alive", broker.0));
            }
        }
        while let Some(suspect) = self.connections.disconnected_brokers.pop_front_if(is_due) {
            let DisconnectedBroker { broker, epoch, at: closed_at, .. } = suspect;
            match self.accepts_connections(broker.0 as usize) {
                Some(true) => {
                    self.connections.crash_detection.forget_live_broker(broker, epoch, closed_at)
                }
                Some(false)
                    if self.connections.crash_detection.has_ended(
                        broker,
                        epoch,
                        closed_at,
                        self.ticks(),
                    ) =>
                {
                    self.step_controller(ControllerEvent::Disconnected(DisconnectedBroker {
                        refuses: true,
                        ..suspect
                    }));
                }
                _ => {}
            }
        }
    }

    /// Every process that reaches the controller gets the new metadata, and sends its next Fetch.
    pub(super) fn fetch_metadata(&mut self) {
        let (now, offset) = (self.ticks(), self.image.end_offset());
        let mut fetches = Vec::new();
        for index in 0..BROKERS {
            let id = self.brokers[index].id;
            let has_fetched = self.controller.is_some()
                && self.brokers[index].reaches_controller(self.now_ms)
                && self.brokers[index].stalled_until_ms <= self.now_ms;
            let mut epoch = None;
            if let Some(process) = self.brokers[index].process.as_mut().filter(|_| has_fetched) {
                let first_fetch_at =
                    *self.connections.brokers[index].first_fetch_at.get_or_insert(now);
                if process.image.end_offset() == offset {
                    continue;
                }
                process.image = self.image.clone();
                epoch = self.connections.crash_detection.epoch_of_fetcher(
                    id,
                    listener_address(id).ip(),
                    first_fetch_at,
                );
            }
            if self.has_defect(Defect::FencesWithoutProof)
                || has_fetched && self.has_defect(Defect::CreditsFetchesById)
            {
                epoch = self.image.broker(id).map(|broker| broker.epoch);
            }
            fetches.extend(epoch.map(|epoch| BrokerFetch { broker: id, epoch, offset }));
        }
        if !fetches.is_empty() {
            self.step_controller(ControllerEvent::Fetches(fetches));
        }
    }

    /// Whether the listener of a broker accepts or refuses a connection of the controller. `None`: it times out.
    fn accepts_connections(&self, index: usize) -> Option<bool> {
        let broker = &self.brokers[index];
        let is_blocked = broker.resets_until_ms.max(broker.refuses_until_ms) > self.now_ms;
        let listens = broker.process.as_ref().is_some_and(|process| process.is_serving);
        (broker.silent_until_ms <= self.now_ms).then_some(listens && !is_blocked)
    }
}

/// No socket is opened for this address.
fn listener_address(broker: BrokerId) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1 + broker.0 as u8], 9092))
}
