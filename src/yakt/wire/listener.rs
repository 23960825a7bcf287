//! The listening sockets: accept connections, close idle ones, and stop.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, yield_now};

use crate::system::environment::{TcpListener, TcpStream, spawn, spawn_on};
use crate::system::sockets::{self, BoundPort};
use crate::system::worker_threads::WorkerThreads;
use yakt_core::base::ids::Endpoint;
use yakt_core::settings::listeners::join;

use super::authentication::ConnectionAuthenticator;
use super::connection::ConnectionTask;
use super::connection_admission::ConnectionAdmission;
use super::connection_limits::{
    ConnectionClass, ConnectionLimits, ConnectionOrigin, ConnectionRegistry,
};
use super::connection_quotas::{self, QuotaEnforcer};
use super::connection_threads::ConnectionThreads;
use super::dispatch::Dispatcher;
use super::memory_budget::MemoryReservation;
use super::session::ClientSession;

/// How often idle connections are checked.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after accepting failed for lack of file descriptors or memory.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(20);
/// With so many evicted connections still open, their tasks run before the next connection is accepted.
const EVICTED_OPEN_MAX: usize = 16;
/// How long a stop waits for pending responses.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A listener that is bound to its port, but accepts no connections yet.
pub struct BoundListener {
    name: String,
    port: BoundPort,
}

impl BoundListener {
    /// Binds the port of this listener.
    pub async fn to(endpoint: &Endpoint) -> anyhow::Result<Self> {
        let Endpoint { name, host, port } = endpoint;
        let address = format!("{name}://{}", join(host, *port));
        Ok(Self { name: name.clone(), port: BoundPort::take(address, host, *port).await? })
    }

    /// The number of its port.
    pub(crate) fn port(&self) -> io::Result<u16> {
        self.port.number()
    }
}

/// One listening socket.
struct Listener {
    name: Arc<str>,
    socket: TcpListener,
}

/// The running Kafka listeners of a node.
pub struct KafkaListeners {
    registry: Arc<ConnectionRegistry>,
    addresses: Vec<SocketAddr>,
    /// The tasks that accept connections, close idle ones and refresh the quotas.
    tasks: Vec<JoinHandle<()>>,
    /// The threads for logins and for clients, unless the caller has provided them.
    _threads: Option<[WorkerThreads; 2]>,
}

impl KafkaListeners {
    /// Serves these listeners; see [`super::start`].
    pub fn start(
        bound_listeners: Vec<BoundListener>,
        class_limits: ConnectionLimits,
        dispatcher: Dispatcher,
    ) -> anyhow::Result<Self> {
        let thread_count = Handle::current().metrics().num_workers();
        let logins = WorkerThreads::start("kafka-logins", thread_count)?;
        let clients = WorkerThreads::start("kafka-clients", thread_count)?;
        let mut listeners = Self::start_on(
            logins.handle(),
            clients.handle(),
            bound_listeners,
            class_limits,
            dispatcher,
        )?;
        listeners._threads = Some([logins, clients]);
        Ok(listeners)
    }

    /// Works like `start`, but on the threads of these runtimes.
    pub fn start_on(
        login_threads: &Handle,
        client_threads: &Handle,
        bound_listeners: Vec<BoundListener>,
        class_limits: ConnectionLimits,
        dispatcher: Dispatcher,
    ) -> anyhow::Result<Self> {
        let threads =
            Arc::new(ConnectionThreads::new(login_threads.clone(), client_threads.clone()));
        let listen = |BoundListener { name, port }| {
            // A socket belongs to the runtime that serves it.
            let _runtime = login_threads.enter();
            Ok(Listener { name: name.into(), socket: port.listen()? })
        };
        let listeners: Vec<Listener> =
            bound_listeners.into_iter().map(listen).collect::<anyhow::Result<_>>()?;
        let addresses: io::Result<_> =
            listeners.iter().map(|listener| listener.socket.local_addr()).collect();
        let registry = ConnectionRegistry::new(class_limits, Arc::clone(&dispatcher.context.clock));
        let idle_ms = dispatcher.context.settings.connections_max_idle_ms;
        let mut tasks = vec![spawn(close_idle_connections(Arc::clone(&registry), idle_ms))];
        let names = listeners.iter().map(|listener| Arc::clone(&listener.name));
        let quotas = QuotaEnforcer::new(Arc::clone(&registry), names);
        let mut refresh = Box::pin(connection_quotas::refresh_quotas(
            dispatcher.context.clone(),
            Arc::clone(&quotas),
        ));
        // Other threads accept connections at once, so its first round cannot wait for its task.
        (&mut refresh).now_or_never();
        tasks.push(spawn(refresh));
        let dispatcher = Arc::new(dispatcher);
        for listener in listeners {
            let registry = Arc::clone(&registry);
            let dispatcher = Arc::clone(&dispatcher);
            tasks.push(spawn_on(
                login_threads,
                accept_connections(
                    listener,
                    registry,
                    Arc::clone(&quotas),
                    dispatcher,
                    Arc::clone(&threads),
                ),
            ));
        }
        Ok(Self { registry, addresses: addresses?, tasks, _threads: None })
    }

    /// The bound addresses, in the order of the configuration.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.registry.len()
    }

    /// Accepts no more connections and requests, sends the pending responses, and closes. Connections that
    /// take too long are closed without them.
    pub async fn stop(mut self) {
        self.close_connections(ConnectionClass::Controller).await;
        self.registry.close_all();
        self.registry.wait_until_closed(ConnectionClass::Controller).await;
    }

    /// Works like `stop`, but for all connections except those of other controllers, which pending responses may depend on.
    /// Connections that take too long stay open.
    pub async fn close_client_connections(&mut self) {
        self.close_connections(ConnectionClass::Broker).await;
    }

    async fn close_connections(&mut self, max_class: ConnectionClass) {
        self.registry.stop(max_class);
        for task in self.tasks.drain(..) {
            task.abort();
            let _ = task.await;
        }
        let _ =
            tokio::time::timeout(STOP_TIMEOUT, self.registry.wait_until_closed(max_class)).await;
    }
}

impl Drop for KafkaListeners {
    /// The connections on the threads of the quorum cannot go on without the other threads.
    fn drop(&mut self) {
        self.registry.close_all();
    }
}

/// Accepts each connection at once, since it may be a voter's. Quotas apply later, in the task of the connection.
async fn accept_connections(
    listener: Listener,
    registry: Arc<ConnectionRegistry>,
    quotas: Arc<QuotaEnforcer>,
    dispatcher: Arc<Dispatcher>,
    threads: Arc<ConnectionThreads>,
) {
    loop {
        while registry.evicted_count() >= EVICTED_OPEN_MAX {
            yield_now().await;
        }
        match listener.socket.accept().await {
            Ok((stream, peer)) => {
                let origin = ConnectionOrigin {
                    listener: Arc::clone(&listener.name),
                    address: peer.ip().to_canonical(),
                };
                if let Err(error) = start_connection(
                    stream,
                    peer,
                    origin,
                    &quotas,
                    &registry,
                    &dispatcher,
                    &threads,
                ) {
                    tracing::debug!(%peer, %error, "a connection closed before it was accepted");
                }
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                // Without free file descriptors, an idle connection must be closed before a new one can be
                // accepted.
                tracing::warn!(listener = &*listener.name, %error, "cannot accept");
                registry.evict_one();
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

fn start_connection(
    stream: TcpStream,
    peer: SocketAddr,
    origin: ConnectionOrigin,
    quotas: &Arc<QuotaEnforcer>,
    registry: &Arc<ConnectionRegistry>,
    dispatcher: &Arc<Dispatcher>,
    threads: &Arc<ConnectionThreads>,
) -> io::Result<()> {
    sockets::set_accepted_stream_options(&stream)?;
    let local_address = stream.local_addr()?;
    let security = dispatcher.security.at(&origin.listener);
    let authenticator = ConnectionAuthenticator::new(security.clone(), &dispatcher.logins);
    let Some(permit) = registry.admit(authenticator.requires_no_authentication()) else {
        return Ok(());
    };
    let memory = MemoryReservation::none(&dispatcher.budget);
    let session = ClientSession::new(permit, memory, &origin.listener, peer, local_address);
    let metrics = &dispatcher.context.metrics;
    metrics.connections_accepted.inc();
    metrics.connections.add(1);
    let connection = ConnectionTask::new(
        security.accept(stream),
        authenticator,
        ConnectionAdmission::new(Arc::clone(quotas), origin),
        session,
        Arc::clone(dispatcher),
        Arc::clone(threads),
    );
    Box::new(connection).spawn();
    Ok(())
}

async fn close_idle_connections(registry: Arc<ConnectionRegistry>, idle_ms: i64) {
    let mut interval = tokio::time::interval(IDLE_CHECK_INTERVAL);
    loop {
        interval.tick().await;
        registry.close_idle(idle_ms);
    }
}
