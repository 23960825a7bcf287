//! Limits of connections: their number, idle time, and which one is closed first.
//!
//! Every connection begins as a client. If it sends requests of a broker, it becomes that of a broker; if it
//! sends requests of another YAKt node, that of a controller (`connection_admission.rs`). Each class has a limit of
//! its own, so five thousand idle clients cannot block a broker. If a class is full, its longest idle connection
//! is closed. Idle time counts from the last complete request, or from the last progress of a large request or of a
//! response. A client that sends a request byte by byte counts as idle.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Context;

use futures::task::AtomicWaker;
use tokio::sync::Notify;

use crate::system::sockets::open_files::{ClientFiles, OpenFileBudget};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::time_and_random::{Clock, Ticks};

/// The class of a connection, by the requests that it has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConnectionClass {
    /// Any client, and every new connection.
    Client,
    /// A broker or observer: it sent a request that clients do not send, such as a heartbeat, and is authorized for it.
    Broker,
    /// Another YAKt node.
    Controller,
}

/// The largest number of connections of each class.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Clients.
    pub clients: usize,
    /// Brokers and observers. A Kafka broker has up to six connections.
    pub brokers: usize,
    /// Other nodes of the quorum.
    pub controllers: usize,
}

/// Time limit for the authentication.
const AUTHENTICATION_TIMEOUT_MS: i64 = 30_000;

impl ConnectionLimits {
    /// The limits without a shortage of file descriptors.
    pub(crate) const MOST: Self = Self { clients: 8_192, brokers: 4_096, controllers: 128 };

    /// Limits for this total number of connections: a sixteenth for controllers, a third for brokers.
    pub fn within(total: usize) -> Self {
        let Self { clients, brokers, controllers } = Self::MOST;
        let controllers = controllers.min((total / 16).max(1));
        let brokers = brokers.min((total / 3).max(1));
        let remaining_connections = total.saturating_sub(controllers).saturating_sub(brokers);
        Self { clients: clients.min(remaining_connections.max(1)), brokers, controllers }
    }

    /// The limits that `max.connections` and this process's file descriptors allow. Only the latter limit controllers.
    /// The soft limit of file descriptors is first raised to the hard limit, as a JVM does.
    pub fn allowed(max_connections: usize) -> Self {
        let budget = OpenFileBudget::of_process();
        let Self { clients, brokers, .. } = Self::within(max_connections);
        Self {
            clients: clients.min(budget.clients),
            brokers: brokers.min(budget.brokers),
            controllers: budget.controllers,
        }
    }

    fn class_limit(&self, class: ConnectionClass) -> usize {
        match class {
            ConnectionClass::Client => self.clients.min(ClientFiles::of_process().clients_max()),
            ConnectionClass::Broker => self.brokers,
            ConnectionClass::Controller => self.controllers,
        }
    }
}

/// All connections of this node's Kafka listeners.
pub(crate) struct ConnectionRegistry {
    class_limits: ConnectionLimits,
    clock: Arc<dyn Clock>,
    connections: Mutex<ConnectionTable>,
    /// Notified when a connection closes while the node stops.
    connection_closed: Notify,
}

#[derive(Default)]
struct ConnectionTable {
    entries: BTreeMap<u64, Arc<ConnectionEntry>>,
    counts_by_class: [usize; 3],
    next_id: u64,
    is_stopping: bool,
}

const COMMAND_CONTINUE: u8 = 0;
const COMMAND_FINISH: u8 = 1;
const COMMAND_CLOSE: u8 = 2;

/// A command of the registry to a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionCommand {
    /// Continue.
    Continue,
    /// Send the pending responses, then close: the node stops.
    Finish,
    /// Close at once.
    Close(CloseReason),
}

/// Where a connection comes from.
#[derive(Clone)]
pub(super) struct ConnectionOrigin {
    pub(super) listener: Arc<str>,
    pub(super) address: IpAddr,
}

/// The state that the registry and a connection share.
struct ConnectionEntry {
    /// Set once the connection counts towards the quotas.
    origin: OnceLock<ConnectionOrigin>,
    class: AtomicU8,
    /// When the last complete request arrived, in ticks.
    last_active_at: AtomicI64,
    /// Whether the client waits for a response, which does not count as idle time.
    is_waiting: AtomicBool,
    /// Whether the client has authenticated, or the listener requires no authentication.
    is_authenticated: AtomicBool,
    /// When the connection was accepted.
    accepted_at: Ticks,
    /// Whether it still counts for its class. An evicted connection stops counting at once.
    is_counted: AtomicBool,
    /// [`COMMAND_CONTINUE`], [`COMMAND_FINISH`], or [`COMMAND_CLOSE`] and a [`CloseReason`].
    close_command: AtomicU8,
    waker: AtomicWaker,
}

impl ConnectionEntry {
    fn class(&self) -> ConnectionClass {
        match self.class.load(Ordering::Relaxed) {
            0 => ConnectionClass::Client,
            1 => ConnectionClass::Broker,
            _ => ConnectionClass::Controller,
        }
    }

    fn request_close(&self, reason: CloseReason) {
        self.set_close_command(COMMAND_CLOSE.saturating_add(reason as u8));
    }

    fn set_close_command(&self, close_command: u8) {
        self.close_command.store(close_command, Ordering::Release);
        self.waker.wake();
    }

    fn is_closing(&self) -> bool {
        self.close_command.load(Ordering::Acquire) >= COMMAND_CLOSE
    }
}

impl ConnectionRegistry {
    /// A registry without connections.
    pub(crate) fn new(class_limits: ConnectionLimits, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            class_limits,
            clock,
            connections: Mutex::default(),
            connection_closed: Notify::new(),
        })
    }

    /// Registers a new connection. If the class of clients is full, its longest idle connection is closed,
    /// unauthenticated ones first. `is_authenticated`: this one needs no authentication. `None` if the node stops.
    pub(crate) fn admit(self: &Arc<Self>, is_authenticated: bool) -> Option<ConnectionPermit> {
        let entry = Arc::new(ConnectionEntry {
            origin: OnceLock::new(),
            class: AtomicU8::new(ConnectionClass::Client as u8),
            last_active_at: AtomicI64::new(self.clock.ticks().0),
            is_waiting: AtomicBool::new(false),
            is_authenticated: AtomicBool::new(is_authenticated),
            accepted_at: self.clock.ticks(),
            close_command: AtomicU8::new(COMMAND_CONTINUE),
            is_counted: AtomicBool::new(true),
            waker: AtomicWaker::new(),
        });
        let mut connections = self.lock_table();
        if connections.is_stopping {
            return None;
        }
        connections.evict_if_full(ConnectionClass::Client, &self.class_limits);
        let id = connections.next_id;
        connections.next_id = id.wrapping_add(1);
        connections.entries.insert(id, Arc::clone(&entry));
        connections.adjust_count(ConnectionClass::Client, 1);
        Some(ConnectionPermit { id, entry, registry: Arc::clone(self) })
    }

    /// Closes the longest idle client, because another resource than connections ran out.
    pub(crate) fn evict_one(&self) {
        self.lock_table().evict_connection(ConnectionClass::Client, |_| true);
    }

    /// The number of evicted connections whose sockets are still open.
    pub(super) fn evicted_count(&self) -> usize {
        let connections = self.lock_table();
        connections.entries.len().saturating_sub(connections.counts_by_class.iter().sum())
    }

    /// The number of clients from these origins.
    pub(super) fn count_clients(&self, is_counted: impl Fn(&ConnectionOrigin) -> bool) -> usize {
        let is_client = |entry: &&Arc<ConnectionEntry>| {
            entry.class() == ConnectionClass::Client && !entry.is_closing()
        };
        let connections = self.lock_table();
        connections
            .entries
            .values()
            .filter(is_client)
            .filter(|entry| entry.origin.get().is_some_and(&is_counted))
            .count()
    }

    /// Closes the longest idle client from these origins.
    pub(super) fn evict_client(&self, is_candidate: impl Fn(&ConnectionOrigin) -> bool) {
        self.lock_table().evict_connection(ConnectionClass::Client, |entry| {
            entry.origin.get().is_some_and(&is_candidate)
        });
    }

    /// Closes connections that have been idle for this time (below 0: none), and those that exceed the time
    /// limit for authentication.
    pub(crate) fn close_idle(&self, idle_ms: i64) {
        let now = self.clock.ticks();
        let idle_ms = if idle_ms < 0 { i64::MAX } else { idle_ms };
        for entry in self.lock_table().entries.values() {
            let inactive_ms = now.ms_since(Ticks(entry.last_active_at.load(Ordering::Relaxed)));
            let is_waiting = entry.is_waiting.load(Ordering::Relaxed);
            let age_ms = now.ms_since(entry.accepted_at);
            let is_login_overdue = !entry.is_authenticated.load(Ordering::Relaxed)
                && age_ms >= AUTHENTICATION_TIMEOUT_MS;
            if (is_login_overdue || !is_waiting && inactive_ms >= idle_ms) && !entry.is_closing() {
                entry.request_close(CloseReason::Idle);
            }
        }
    }

    /// Accepts no more connections, and lets those up to this class finish.
    pub(crate) fn stop(&self, max_class: ConnectionClass) {
        let mut connections = self.lock_table();
        connections.is_stopping = true;
        connections
            .entries
            .values()
            .filter(|entry| entry.class() <= max_class && !entry.is_closing())
            .for_each(|entry| entry.set_close_command(COMMAND_FINISH));
    }

    /// Closes all connections.
    pub(crate) fn close_all(&self) {
        self.lock_table()
            .entries
            .values()
            .for_each(|entry| entry.request_close(CloseReason::Stopping));
    }

    /// Waits, after [`Self::stop`], until all connections up to this class are closed.
    pub(crate) async fn wait_until_closed(&self, max_class: ConnectionClass) {
        loop {
            let close_notification = self.connection_closed.notified();
            if self.lock_table().entries.values().all(|entry| entry.class() > max_class) {
                return;
            }
            close_notification.await;
        }
    }

    /// The number of connections.
    pub(crate) fn len(&self) -> usize {
        self.lock_table().entries.len()
    }

    fn lock_table(&self) -> MutexGuard<'_, ConnectionTable> {
        lock(&self.connections)
    }
}

impl ConnectionTable {
    fn evict_if_full(&mut self, class: ConnectionClass, class_limits: &ConnectionLimits) {
        if self
            .counts_by_class
            .get(class as usize)
            .is_some_and(|count| *count >= class_limits.class_limit(class))
        {
            self.evict_connection(class, |_| true);
        }
    }

    /// The evicted connection stops counting at once, although its socket closes a moment later.
    fn evict_connection(
        &mut self,
        class: ConnectionClass,
        is_candidate: impl Fn(&ConnectionEntry) -> bool,
    ) {
        let is_same_class =
            |entry: &&Arc<ConnectionEntry>| entry.class() == class && !entry.is_closing();
        // If more than half of the connections are unauthenticated, those are closed first. If they are few,
        // they are probably new connections that are about to authenticate.
        let is_authenticated =
            |entry: &Arc<ConnectionEntry>| entry.is_authenticated.load(Ordering::Relaxed);
        let unauthenticated_count = self
            .entries
            .values()
            .filter(|entry| is_same_class(entry) && !is_authenticated(entry))
            .count();
        let is_mostly_unauthenticated = self
            .counts_by_class
            .get(class as usize)
            .is_some_and(|total| unauthenticated_count > total / 2);
        let eviction_order = |entry: &&Arc<ConnectionEntry>| {
            (
                is_mostly_unauthenticated && is_authenticated(entry),
                entry.last_active_at.load(Ordering::Relaxed),
            )
        };
        if let Some(entry) = self
            .entries
            .values()
            .filter(|entry| is_same_class(entry) && is_candidate(entry))
            .min_by_key(eviction_order)
        {
            entry.request_close(CloseReason::Evicted);
            entry.is_counted.store(false, Ordering::Relaxed);
            self.adjust_count(class, -1);
        }
    }

    fn adjust_count(&mut self, class: ConnectionClass, delta: isize) {
        if class == ConnectionClass::Client {
            ClientFiles::of_process().adjust_client_count(delta);
        }
        if let Some(count) = self.counts_by_class.get_mut(class as usize) {
            *count = count.saturating_add_signed(delta);
        }
    }
}

/// The registration of a connection, released when dropped.
pub struct ConnectionPermit {
    id: u64,
    entry: Arc<ConnectionEntry>,
    registry: Arc<ConnectionRegistry>,
}

impl ConnectionPermit {
    /// The class of the connection.
    pub(super) fn class(&self) -> ConnectionClass {
        self.entry.class()
    }

    /// Notes where the connection comes from. From now on it counts towards the quotas, while it is a client.
    pub(super) fn set_origin(&self, origin: ConnectionOrigin) {
        self.entry.origin.get_or_init(|| origin);
    }

    /// Notes that a complete request has arrived.
    pub(crate) fn note_request(&self, now: Ticks) {
        self.entry.last_active_at.store(now.0, Ordering::Relaxed);
    }

    /// Notes that the client has authenticated.
    pub(crate) fn set_authenticated(&self) {
        self.entry.is_authenticated.store(true, Ordering::Relaxed);
    }

    /// Sets whether the client waits for a response.
    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.entry.is_waiting.store(is_waiting, Ordering::Relaxed);
    }

    /// Raises the class of the connection. It never decreases.
    pub(crate) fn raise_class(&self, class: ConnectionClass) {
        let class_before = self.entry.class();
        if class <= class_before {
            return;
        }
        let mut connections = self.registry.lock_table();
        if !self.entry.is_counted.load(Ordering::Relaxed) {
            return;
        }
        connections.evict_if_full(class, &self.registry.class_limits);
        self.entry.class.store(class as u8, Ordering::Relaxed);
        connections.adjust_count(class_before, -1);
        connections.adjust_count(class, 1);
    }

    /// The current command. The task is woken when it changes.
    pub(crate) fn command(&self, cx: &Context<'_>) -> ConnectionCommand {
        self.entry.waker.register(cx.waker());
        match self.entry.close_command.load(Ordering::Acquire) {
            COMMAND_CONTINUE => ConnectionCommand::Continue,
            COMMAND_FINISH => ConnectionCommand::Finish,
            code => {
                let reason = CloseReason::ALL.get(usize::from(code.saturating_sub(COMMAND_CLOSE)));
                ConnectionCommand::Close(reason.copied().unwrap_or(CloseReason::Stopping))
            }
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut connections = self.registry.lock_table();
        connections.entries.remove(&self.id);
        if self.entry.is_counted.load(Ordering::Relaxed) {
            connections.adjust_count(self.entry.class(), -1);
        }
        if connections.is_stopping {
            self.registry.connection_closed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ConnectionCommand::{Close, Continue, Finish};
    use super::*;
    use yakt_core::base::time_and_random::ManualClock;

    const LIMITS: ConnectionLimits = ConnectionLimits { clients: 3, brokers: 2, controllers: 1 };

    const EVICTED: ConnectionCommand = Close(CloseReason::Evicted);

    fn pending_commands(permits: &[ConnectionPermit]) -> Vec<ConnectionCommand> {
        let cx = Context::from_waker(std::task::Waker::noop());
        permits.iter().map(|permit| permit.command(&cx)).collect()
    }

    #[test]
    fn longest_idle_client_is_evicted() {
        let clock = Arc::new(ManualClock::at(0));
        let registry = ConnectionRegistry::new(LIMITS, clock.clone());
        let mut permits: Vec<ConnectionPermit> = Vec::new();
        for _ in 0..3 {
            permits.push(registry.admit(true).unwrap());
            clock.advance_ms(1);
        }
        permits[0].note_request(clock.ticks());
        permits.push(registry.admit(true).unwrap());
        assert_eq!(pending_commands(&permits), [Continue, EVICTED, Continue, Continue]);
        // The connection is still open, but a further one evicts another connection and not this one again.
        permits.push(registry.admit(true).unwrap());
        assert_eq!(pending_commands(&permits)[2], EVICTED);
        permits.clear();
        assert_eq!(registry.len(), 0);
        assert_eq!(registry.lock_table().counts_by_class, [0; 3]);
    }

    #[test]
    fn unauthenticated_connections_are_evicted_first_when_numerous() {
        let clock = Arc::new(ManualClock::at(0));
        let registry = ConnectionRegistry::new(LIMITS, clock.clone());
        let admit = |is_authenticated| {
            clock.advance_ms(1);
            registry.admit(is_authenticated).unwrap()
        };
        let permits = [admit(true), admit(true), admit(false), admit(true)];
        assert_eq!(
            pending_commands(&permits),
            [EVICTED, Continue, Continue, Continue],
            "one is just coming in"
        );
        let extra_permits = [admit(false), admit(false)];
        assert_eq!(
            pending_commands(&permits),
            [EVICTED, EVICTED, EVICTED, Continue],
            "they are many now"
        );
        let _next = admit(true);
        assert_eq!(pending_commands(&extra_permits), [EVICTED, Continue]);
        assert_eq!(pending_commands(&permits[3..]), [Continue]);
    }

    #[test]
    fn brokers_and_controllers_are_not_evicted_for_clients() {
        let clock = Arc::new(ManualClock::at(0));
        let registry = ConnectionRegistry::new(LIMITS, clock.clone());
        let broker = registry.admit(true).unwrap();
        broker.raise_class(ConnectionClass::Broker);
        broker.raise_class(ConnectionClass::Broker);
        let peer = registry.admit(true).unwrap();
        peer.raise_class(ConnectionClass::Broker);
        peer.raise_class(ConnectionClass::Controller);
        clock.advance_ms(10);
        let clients: Vec<ConnectionPermit> =
            (0..50).map(|_| registry.admit(true).unwrap()).collect();
        assert_eq!(pending_commands(&[broker, peer]), [Continue, Continue]);
        let evicted_count = pending_commands(&clients)
            .iter()
            .filter(|close_command| **close_command == EVICTED)
            .count();
        assert_eq!(evicted_count, 47);
    }

    #[test]
    fn idle_connections_close_unless_awaiting_response() {
        let clock = Arc::new(ManualClock::at(0));
        let registry = ConnectionRegistry::new(LIMITS, clock.clone());
        let permits =
            [true, true, true].map(|is_authenticated| registry.admit(is_authenticated).unwrap());
        permits[1].set_waiting(true);
        clock.advance_ms(600);
        permits[2].note_request(clock.ticks());
        clock.advance_ms(400);
        registry.close_idle(1000);
        assert_eq!(pending_commands(&permits), [Close(CloseReason::Idle), Continue, Continue]);
        registry.stop(ConnectionClass::Controller);
        assert_eq!(pending_commands(&permits), [Close(CloseReason::Idle), Finish, Finish]);
        assert!(registry.admit(true).is_none());
        registry.close_all();
        assert_eq!(pending_commands(&permits), [Close(CloseReason::Stopping); 3]);
    }

    #[test]
    fn limits_reserve_share_for_brokers_and_controllers() {
        let check = |total, clients, brokers, controllers| {
            let class_limits = ConnectionLimits::within(total);
            let actual = (class_limits.clients, class_limits.brokers, class_limits.controllers);
            assert_eq!(actual, (clients, brokers, controllers), "{total}");
        };
        check(usize::MAX, 8_192, 4_096, 128);
        check(20_000, 8_192, 4_096, 128);
        check(768, 464, 256, 48);
        check(16, 10, 5, 1);
        check(0, 1, 1, 1);
        assert!(ConnectionLimits::allowed(100).clients <= 100);
        let controllers = |max_connections| ConnectionLimits::allowed(max_connections).controllers;
        assert_eq!(controllers(0), controllers(usize::MAX));
    }
}
