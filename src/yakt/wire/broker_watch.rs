//! Watches the connections on which brokers send heartbeats, and reports brokers that have closed them.
//!
//! `rules/brokers/broker_crash_detection.rs` decides what a closed connection means. This file observes: it keeps an idle
//! connection to a listener of each broker, and connects again after the broker has closed its connections. It connects
//! only to listeners at the address that the heartbeats came from, and sends nothing. After a crash it reports the
//! Fetches of the other brokers, for `rules/brokers/crashed_brokers.rs`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_protocol::messages::FetchRequest;
use tokio::io::AsyncReadExt;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use crate::controller::kafka_request::KafkaRequest;
use crate::feed::fetch;
use crate::security::name_resolver::NameResolver;
use crate::system::environment::{TcpStream, spawn};
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::base::ids::{BrokerEpoch, BrokerId};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::observations::broker_listeners::ProbeResult;
use yakt_core::records::BrokerEndpoint;
use yakt_core::rules::brokers::broker_crash_detection::{BrokerConnections, SEARCH_INTERVAL_MS};
use yakt_core::rules::{BrokerFetch, DisconnectedBroker};

use super::context::WireContext;

/// The pauses before the connection attempts after a broker has closed its connections. All attempts must be
/// refused. A living broker needs up to 400 ms to reconnect, but its listener accepts connections meanwhile.
/// Kafka's producer asks for new leaders after some 100, 300 and 700 ms, so the sum stays well below 300.
const PROBE_DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(100)];
/// An attempt that takes longer proves nothing.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// A listener that has accepted connections counts as silent if an attempt takes longer. A lost SYN is sent again after 1 s and 3 s.
const SILENT_LISTENER_TIMEOUT: Duration = Duration::from_secs(5);
/// Looking up the host of a listener may take this long. A resolver waits 5 s for each name server that is down.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);
/// A broker with more listeners is not watched.
const LISTENERS_MAX: usize = 16;
/// An idle connection that no newer one has replaced is closed after this time, because its broker sends no heartbeats
/// to this controller any more.
const IDLE_CONNECTION_TIMEOUT: Duration = Duration::from_millis(2 * SEARCH_INTERVAL_MS as u64);
/// Fetches are reported for this time after a crash. By then heartbeats carry the same information.
const FETCH_REPORT_MS: i64 = 2_000;

/// Watches the heartbeat connections of all brokers.
pub struct BrokerWatch {
    context: WireContext,
    connections: Mutex<BrokerConnections>,
    /// The idle connection to each broker is closed when its sender is dropped.
    idle_connections: Mutex<BTreeMap<BrokerId, oneshot::Sender<()>>>,
    /// One permit for each of them. A broker that gets none is fenced when its session ends.
    socket_permits: Semaphore,
    resolver: NameResolver,
    /// Fetches are reported until this time, in [`Ticks`].
    report_fetches_until: AtomicI64,
}

/// A connection on which a broker has sent an authorized heartbeat.
pub struct HeartbeatConnection {
    watch: Arc<BrokerWatch>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    is_closed_by_broker: bool,
}

impl BrokerWatch {
    /// A watch without connections.
    pub fn new(context: WireContext) -> Arc<Self> {
        Arc::new(Self {
            context,
            connections: Mutex::default(),
            idle_connections: Mutex::default(),
            socket_permits: Semaphore::new(OpenFileBudget::of_process().watched_brokers),
            resolver: NameResolver::default(),
            report_fetches_until: AtomicI64::new(i64::MIN),
        })
    }

    /// Notes an authorized heartbeat from this address. `connection` is the state of its connection.
    pub fn note_heartbeat(
        self: &Arc<Self>,
        connection: &mut Option<HeartbeatConnection>,
        from: IpAddr,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) {
        let published_state = Arc::clone(&self.context.published.borrow());
        let current_registration =
            published_state.image.broker(broker).filter(|registration| registration.epoch == epoch);
        let Some(registration) = current_registration.filter(|_| published_state.quorum.active)
        else {
            return;
        };
        let is_same_broker = |connection: &HeartbeatConnection| {
            (connection.broker, connection.epoch) == (broker, epoch)
        };
        if !connection.as_ref().is_some_and(is_same_broker) {
            lock(&self.connections).open(broker, epoch);
            let watch = Arc::clone(self);
            *connection =
                Some(HeartbeatConnection { watch, broker, epoch, is_closed_by_broker: false });
        }
        let now = self.context.clock.ticks();
        lock(&self.connections).note_heartbeat(broker, epoch, from, now);
        // A broker opens its listeners shortly before it is unfenced.
        if !registration.fenced && lock(&self.connections).begin_search(broker, epoch, now) {
            let end_points = registration.end_points.clone();
            spawn(Arc::clone(self).watch_listeners(broker, epoch, from, end_points));
        }
    }

    /// Reports an authorized Fetch from this address if a broker has just crashed. `first_fetch_at` is when the first
    /// Fetch arrived on its connection.
    pub(super) fn report_fetch(
        &self,
        first_fetch_at: Ticks,
        from: IpAddr,
        kafka_request: &KafkaRequest,
    ) {
        if self.context.clock.ticks().0 > self.report_fetches_until.load(Ordering::Relaxed) {
            return;
        }
        let Some(request) = kafka_request.request::<FetchRequest>() else { return };
        let (broker, _) = fetch::replica(&request, kafka_request.version);
        let partition = request.topics.first().and_then(|topic| topic.partitions.first());
        let epoch = lock(&self.connections).epoch_of_fetcher(broker, from, first_fetch_at);
        if let Some((epoch, partition)) = epoch.zip(partition) {
            let offset = partition.fetch_offset;
            self.context.leader.mailbox.report_fetch(BrokerFetch { broker, epoch, offset });
        }
    }

    /// Checks that all listeners accept connections, and keeps one of these until the next check.
    async fn watch_listeners(
        self: Arc<Self>,
        broker: BrokerId,
        epoch: BrokerEpoch,
        from: IpAddr,
        end_points: Vec<BrokerEndpoint>,
    ) {
        let Ok(_permit) = self.socket_permits.try_acquire() else {
            return tracing::debug!("broker {} is not watched: too many files are open", broker.0);
        };
        let listeners = listeners_at_address(&self.resolver, from, &end_points).await;
        let (results, stream) = connect_to_listeners(&listeners).await;
        if end_points.len() <= LISTENERS_MAX {
            self.context.observations.broker_listeners.note_check((broker, epoch), from, &results);
        }
        let Some(mut stream) = stream else {
            lock(&self.connections).set_listeners(broker, epoch, Vec::new());
            self.look_for_silent_listener(broker, epoch, &listeners).await;
            return tracing::debug!(
                "the listeners of broker {} at {from} do not all accept connections of this controller: if its \
                 process ends, it is fenced after broker.session.timeout.ms",
                broker.0
            );
        };
        lock(&self.connections).set_listeners(broker, epoch, listeners.clone());
        let (sender, replacement_signal) = oneshot::channel();
        lock(&self.idle_connections).insert(broker, sender);
        let mut byte = [0];
        tokio::select! {
            biased;
            read = timeout(IDLE_CONNECTION_TIMEOUT, stream.read(&mut byte)) => if let Ok(Ok(0)) = read {
                lock(&self.connections).note_idle_close(broker, epoch, self.context.clock.ticks());
                self.look_for_running_host(broker, epoch, &listeners).await;
            },
            _ = replacement_signal => return,
        }
        lock(&self.idle_connections).retain(|_, sender| !sender.is_closed());
    }

    /// Tells later elections if the host still runs after the broker has closed the idle connection and its listeners. That
    /// needs less evidence than a fence, since an error only leads to Kafka's election.
    async fn look_for_running_host(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        listeners: &[SocketAddr],
    ) {
        sleep(PROBE_DELAYS.iter().sum()).await;
        if probe_listeners(listeners).await == Some(ProbeResult::Refused) {
            self.context.observations.ended_processes.note(broker, epoch);
        }
    }

    /// Tells the health of the cluster which listener has failed. One that has never answered may be closed to controllers on purpose.
    async fn look_for_silent_listener(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        listeners: &[SocketAddr],
    ) {
        let known_listeners = &self.context.observations.broker_listeners;
        if !known_listeners.have_accepted(broker, epoch) {
            return;
        }
        for listener in listeners {
            let attempt = timeout(SILENT_LISTENER_TIMEOUT, TcpStream::connect(*listener)).await;
            if !matches!(attempt, Ok(Ok(_))) {
                return known_listeners.note_silent(broker, epoch, Some(*listener));
            }
        }
        known_listeners.note_silent(broker, epoch, None);
    }

    /// Reports that a broker has closed its last connection at `closed_at`, and again if its process has ended.
    async fn probe_after_disconnect(
        self: Arc<Self>,
        broker: BrokerId,
        epoch: BrokerEpoch,
        closed_at: Ticks,
    ) {
        let disconnected_broker =
            DisconnectedBroker { broker, epoch, at: closed_at, refuses: false };
        let mailbox = &self.context.leader.mailbox;
        mailbox.disconnect(disconnected_broker);
        for delay in PROBE_DELAYS {
            sleep(delay).await;
            let listeners =
                lock(&self.connections).listeners_to_probe(broker, epoch, closed_at).to_vec();
            match probe_listeners(&listeners).await {
                Some(ProbeResult::Refused) => {}
                Some(ProbeResult::Accepted) => {
                    return lock(&self.connections).forget_live_broker(broker, epoch, closed_at);
                }
                _ => return,
            }
        }
        let now = self.context.clock.ticks();
        if lock(&self.connections).has_ended(broker, epoch, closed_at, now) {
            self.report_fetches_until.fetch_max(now.plus_ms(FETCH_REPORT_MS).0, Ordering::Relaxed);
            mailbox.disconnect(DisconnectedBroker { refuses: true, ..disconnected_broker });
        }
    }
}

impl HeartbeatConnection {
    /// Notes why the connection closes.
    pub(crate) fn set_close_reason(&mut self, reason: CloseReason) {
        self.is_closed_by_broker = reason == CloseReason::ByClient;
    }
}

impl Drop for HeartbeatConnection {
    fn drop(&mut self) {
        let Self { watch, broker, epoch, is_closed_by_broker: closed_by_broker } = self;
        let now = watch.context.clock.ticks();
        if lock(&watch.connections).close(*broker, *epoch, *closed_by_broker, now) {
            spawn(Arc::clone(watch).probe_after_disconnect(*broker, *epoch, now));
        }
    }
}

/// The listeners of a broker whose hosts have this address. Empty if the broker has too many.
async fn listeners_at_address(
    resolver: &NameResolver,
    address: IpAddr,
    end_points: &[BrokerEndpoint],
) -> Vec<SocketAddr> {
    let mut listeners = Vec::new();
    if end_points.len() > LISTENERS_MAX {
        return listeners;
    }
    for end_point in end_points {
        let lookup = resolver.resolve(&end_point.host, end_point.port, LOOKUP_TIMEOUT);
        let Ok(addresses) = lookup.await else { continue };
        if addresses.iter().any(|resolved_address| resolved_address.ip().to_canonical() == address)
        {
            listeners.push(SocketAddr::new(address, end_point.port));
        }
    }
    listeners
}

/// The result at each listener, and a connection to the last one if all of them accept one.
async fn connect_to_listeners(
    listeners: &[SocketAddr],
) -> (Vec<(SocketAddr, ProbeResult)>, Option<TcpStream>) {
    let (mut results, mut last_stream) = (Vec::new(), None);
    for listener in listeners {
        // A broker has a permit for one socket.
        drop(last_stream.take());
        let (result, stream) = connect_to_listener(*listener).await;
        results.push((*listener, result));
        last_stream = stream;
    }
    let do_all_accept = results.iter().all(|(_, result)| *result == ProbeResult::Accepted);
    (results, if do_all_accept { last_stream } else { None })
}

/// The result that all attempts have in common. `None` if they differ, or without listeners.
async fn probe_listeners(listeners: &[SocketAddr]) -> Option<ProbeResult> {
    let mut common_result = None;
    for listener in listeners {
        let result = connect_to_listener(*listener).await.0;
        if common_result.is_some_and(|common_result| common_result != result) {
            return None;
        }
        common_result = Some(result);
    }
    common_result
}

async fn connect_to_listener(listener: SocketAddr) -> (ProbeResult, Option<TcpStream>) {
    match timeout(PROBE_TIMEOUT, TcpStream::connect(listener)).await {
        Ok(Ok(stream)) => (ProbeResult::Accepted, Some(stream)),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            (ProbeResult::Refused, None)
        }
        _ => (ProbeResult::Unknown, None),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn probe_needs_same_result_from_all_listeners() {
        let remaining_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let removed_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let both_addresses =
            [&remaining_listener, &removed_listener].map(|listener| listener.local_addr().unwrap());
        assert_eq!(probe_listeners(&both_addresses).await, Some(ProbeResult::Accepted));
        drop(removed_listener);
        assert_eq!(
            probe_listeners(&both_addresses).await,
            None,
            "the broker has closed one of its listeners"
        );
        drop(remaining_listener);
        assert_eq!(probe_listeners(&both_addresses).await, Some(ProbeResult::Refused));
        assert_eq!(probe_listeners(&[]).await, None);
    }
}
