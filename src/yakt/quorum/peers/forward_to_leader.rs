//! Forwards requests from a follower to the leader: pipelined on one connection, in order. Requests that can
//! take long get connections of their own, since responses come in order and would delay all others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use futures::future::{Either, select};
use kafka_protocol::error::ResponseError;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use super::peer_connection::PeerConnection;
use super::quorum_context::QuorumContext;
use crate::quorum::encoding::peer_messages::request_version;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::openraft_types::{Member, raft_node_id};
use crate::quorum::publisher::Publisher;
use yakt_core::base::ids::Voter;
use yakt_core::base::refusal::{self, Refusal};

/// Capacity of the queue; further requests are refused.
const QUEUE_MAX: usize = 1_024;
/// Maximum number of requests that wait for a response.
const IN_FLIGHT_MAX: usize = 256;
/// Maximum number of requests on connections of their own; further ones are refused. The leader accepts a
/// limited number of controller connections, and changes its voters one at a time.
const DEDICATED_MAX: usize = 4;
/// Time limit for a connection to the leader. Requests for a new leader wait for a connection to a silent one, so it is short.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);

/// Longest wait for the next response of a node that still leads. It can have many writes in its queue.
const BUSY_LEADER_WAIT_MAX: Duration = Duration::from_secs(60);
/// A leader reads all requests of a connection until it has 64 unanswered ones. From this many on, it may soon read no more.
const LONG_QUEUE_MIN: usize = 48;
/// While responses are late, the forwarder checks this often whether their node still leads.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How long a node that no longer leads may take for a response. That depends on the measured times of disk and network.
pub(crate) type TimeLimit = Box<dyn Fn() -> Duration + Send + Sync>;

type ResponseSender = oneshot::Sender<Result<Bytes>>;

struct Request {
    api_key: i16,
    body: Bytes,
    response_sender: ResponseSender,
}

/// Queues requests for the leader.
pub(crate) struct Forwarder {
    queue: mpsc::Sender<Request>,
    publisher: Publisher,
    context: QuorumContext,
    dedicated_permits: Arc<Semaphore>,
}

impl Forwarder {
    fn new(queue: mpsc::Sender<Request>, publisher: Publisher, context: QuorumContext) -> Self {
        Self {
            queue,
            publisher,
            context,
            dedicated_permits: Arc::new(Semaphore::new(DEDICATED_MAX)),
        }
    }

    pub(crate) fn start(
        publisher: Publisher,
        context: QuorumContext,
        time_limit: TimeLimit,
        fault: &FaultHandler,
    ) -> (Self, JoinHandle<()>) {
        let (queue, requests) = mpsc::channel(QUEUE_MAX);
        let forwarder = Self::new(queue, publisher.clone(), context.clone());
        let task =
            ForwarderTask { publisher, context, time_limit, requests, leader_connection: None };
        (forwarder, fault.spawn_vital("the forwarder", task.run()))
    }

    /// Queues a request at once, so that requests arrive in the order of the calls. An error that is a
    /// [`Refusal`] means that nothing was sent; after any other error it is unknown whether the request
    /// arrived.
    pub(crate) fn queue_request(
        &self,
        api_key: i16,
        body: Bytes,
    ) -> impl Future<Output = Result<Bytes>> + Send + use<> {
        let (response_sender, receiver) = oneshot::channel();
        let enqueue_result = self.queue.try_send(Request { api_key, body, response_sender });
        async move {
            enqueue_result.map_err(|_| refusal::overloaded())?;
            receiver.await.context("the node is stopping")?
        }
    }

    /// Sends a request on a connection of its own. Errors are as with [`Self::queue_request`].
    pub(crate) fn send_unshared(
        &self,
        key: i16,
        body: Bytes,
        time_limit: Duration,
    ) -> impl Future<Output = Result<Bytes>> + Send + use<> {
        let permit = Arc::clone(&self.dedicated_permits).try_acquire_owned();
        let publisher = self.publisher.clone();
        let context = self.context.clone();
        async move {
            let _permit = permit.map_err(|_| refusal::overloaded())?;
            let connection_attempt = async {
                connect_to_leader(&context, &current_leader(&publisher)?, time_limit).await
            };
            let mut connection =
                connection_attempt.await.map_err(|error| not_sent_refusal(&error))?;
            connection.exchange_request(key, |out| out.extend_from_slice(&body)).await
        }
    }
}

/// The error if nothing was sent.
fn not_sent_refusal(error: &anyhow::Error) -> Refusal {
    let text = format!("The request could not be forwarded to the leader: {error:#}.");
    Refusal::new(ResponseError::NotController, text)
}

async fn connect_to_leader(
    context: &QuorumContext,
    leader: &Voter,
    time_limit: Duration,
) -> Result<PeerConnection> {
    // While this node catches up, the applied voters can have addresses that the newest membership has replaced.
    let id = raft_node_id(leader.id);
    let entry = context.membership().member(id).unwrap_or_else(|| Member::from(leader));
    let address = context.addresses().former.permitted_address(id, &entry)?;
    let mut connection =
        PeerConnection::open(context.connection_security(), &address, CONNECT_TIMEOUT).await?;
    connection.time_limit = time_limit;
    Ok(connection)
}

fn current_leader(publisher: &Publisher) -> Result<Voter> {
    let published_state = publisher.current_state();
    let quorum = &published_state.quorum;
    let leader = quorum.leader_voter().context("the leader is unknown")?;
    anyhow::ensure!(leader.id.0 != quorum.node_id, "this node leads");
    anyhow::ensure!(
        !published_state.is_transferred(),
        "the cluster was migrated to other controllers"
    );
    Ok(leader.clone())
}

struct ForwarderTask {
    publisher: Publisher,
    context: QuorumContext,
    time_limit: TimeLimit,
    requests: mpsc::Receiver<Request>,
    leader_connection: Option<ForwardConnection>,
}

/// The connection to one leader, and its outstanding requests.
struct ForwardConnection {
    leader: Voter,
    connection: PeerConnection,
    in_flight: VecDeque<SentRequest>,
    /// When the next response is late.
    late_at: Instant,
    /// Whether the kernel has the limit of [`Self::limit_unacknowledged_time`] for a short queue.
    has_short_limit: bool,
}

impl ForwardConnection {
    /// The host of a busy leader still acknowledges the bytes of a request. If it does not, the connection is broken, as after a
    /// firewall has forgotten it. Only behind a long queue can the cause be that the leader's receive buffer is full.
    fn limit_unacknowledged_time(&mut self, time_limit: Duration) -> Result<()> {
        let is_queue_short = self.in_flight.len() < LONG_QUEUE_MIN;
        if std::mem::replace(&mut self.has_short_limit, is_queue_short) == is_queue_short {
            return Ok(());
        }
        let time = if is_queue_short { time_limit } else { BUSY_LEADER_WAIT_MAX };
        self.connection.set_unacknowledged_time_max(time)
    }

    /// Returns the correlation id of the request.
    fn begin_request(&mut self, key: i16, body: &[u8], time_limit: Duration) -> Result<i32> {
        if self.in_flight.is_empty() {
            self.late_at = Instant::now() + time_limit;
        }
        self.limit_unacknowledged_time(time_limit)?;
        self.connection.begin_request(key, request_version(key), |out| out.extend_from_slice(body))
    }
}

struct SentRequest {
    correlation_id: i32,
    response_sender: ResponseSender,
}

enum ForwarderStep {
    Send(Option<Request>),
    Response(Result<Bytes>),
}

impl ForwarderTask {
    async fn run(mut self) {
        loop {
            match self.next_step().await {
                ForwarderStep::Send(Some(request)) => self.forward_request(request).await,
                ForwarderStep::Send(None) => return,
                ForwarderStep::Response(Ok(body)) => {
                    let oldest_request =
                        self.leader_connection.as_mut().and_then(|link| link.in_flight.pop_front());
                    if let Some(oldest_request) = oldest_request {
                        oldest_request.response_sender.send(Ok(body)).ok();
                    }
                }
                ForwarderStep::Response(Err(error)) => self.drop_connection(&error),
            }
        }
    }

    async fn next_step(&mut self) -> ForwarderStep {
        let Some(ForwardConnection { leader, connection, in_flight, late_at, .. }) =
            &mut self.leader_connection
        else {
            return ForwarderStep::Send(self.requests.recv().await);
        };
        let Some(oldest_request) = in_flight.front() else {
            // The leader closes idle connections. A request that is sent at that moment is lost, with an
            // unknown outcome.
            let connection_closed = std::pin::pin!(connection.wait_closed());
            return match select(connection_closed, std::pin::pin!(self.requests.recv())).await {
                Either::Left((error, _)) => ForwarderStep::Response(Err(error)),
                Either::Right((request, _)) => ForwarderStep::Send(request),
            };
        };
        let request = (in_flight.len() < IN_FLIGHT_MAX).then(|| self.requests.recv());
        let transfer =
            connection.receive_unless_interrupted(oldest_request.correlation_id, request);
        let end_of_leadership = async {
            sleep_until(*late_at).await;
            while current_leader(&self.publisher).is_ok_and(|current| current == *leader) {
                sleep(LEADER_CHECK_INTERVAL).await;
            }
        };
        let step = tokio::select! {
            biased;
            step = transfer => step,
            () = end_of_leadership => Either::Right(Err(anyhow!("the leader does not answer"))),
        };
        match step {
            Either::Left(request) => ForwarderStep::Send(request),
            Either::Right(response) => {
                *late_at = Instant::now() + (self.time_limit)();
                ForwarderStep::Response(response)
            }
        }
    }

    async fn forward_request(
        &mut self,
        Request { api_key: key, body, response_sender: reply }: Request,
    ) {
        // The client has disconnected, and does not expect the request to be executed now.
        if reply.is_closed() {
            return;
        }
        let time_limit = (self.time_limit)();
        let error = match self.leader_connection().await {
            Ok(link) => match link.begin_request(key, &body, time_limit) {
                Ok(correlation_id) => {
                    let request = SentRequest { correlation_id, response_sender: reply };
                    return link.in_flight.push_back(request);
                }
                Err(error) => error,
            },
            Err(error) => {
                let refusal = not_sent_refusal(&error);
                self.refuse_queued_requests(&refusal);
                refusal.into()
            }
        };
        self.drop_connection(&error);
        reply.send(Err(error)).ok();
    }

    /// Otherwise each of them would wait for the same connection, one after another.
    fn refuse_queued_requests(&mut self, refusal: &Refusal) {
        for _ in 0..self.requests.len() {
            let Ok(request) = self.requests.try_recv() else { return };
            request.response_sender.send(Err(refusal.clone().into())).ok();
        }
    }

    /// The connection to the current leader.
    async fn leader_connection(&mut self) -> Result<&mut ForwardConnection> {
        let mut leader = current_leader(&self.publisher)?;
        // A node that reads an old part of the log knows a former address of its leader, which another node can have now.
        let is_outdated = |old: &Voter| old.id != leader.id || old.endpoints != leader.endpoints;
        if self.leader_connection.as_ref().is_some_and(|link| is_outdated(&link.leader)) {
            self.drop_connection(&anyhow!("the leader changed"));
        }
        while self.leader_connection.is_none() {
            match connect_to_leader(&self.context, &leader, BUSY_LEADER_WAIT_MAX).await {
                Ok(connection) => {
                    let in_flight = VecDeque::new();
                    self.leader_connection = Some(ForwardConnection {
                        leader: leader.clone(),
                        connection,
                        in_flight,
                        late_at: Instant::now(),
                        has_short_limit: false,
                    });
                }
                Err(error) => {
                    let previous_leader =
                        std::mem::replace(&mut leader, current_leader(&self.publisher)?);
                    anyhow::ensure!(leader != previous_leader, error);
                }
            }
        }
        self.leader_connection.as_mut().context("there is no connection")
    }

    fn drop_connection(&mut self, error: &anyhow::Error) {
        let Some(link) = self.leader_connection.take() else { return };
        for request in link.in_flight {
            request.response_sender.send(Err(anyhow!("{error:#}"))).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::Arc;

    use super::*;
    use crate::feed::PublishedState;
    use crate::quorum::encoding::peer_messages::ReplicaKey;
    use crate::security::ConnectionSecurity;
    use yakt_core::base::ids::{BrokerId, Endpoint, QuorumView, Uuid};

    fn local_identities() -> QuorumContext {
        let key = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(1) };
        QuorumContext::new("c".to_owned(), key, ConnectionSecurity::none(), Default::default())
    }

    /// A publisher whose leader is at this port.
    fn publisher_with_leader(port: u16) -> Publisher {
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        let (id, directory_id) = (BrokerId(2), Uuid::from_u128(2));
        let voters = Arc::new(vec![Voter { id, directory_id, endpoints: vec![endpoint] }]);
        let quorum = QuorumView { node_id: 1, leader: Some(id), voters, ..QuorumView::default() };
        Publisher::new(PublishedState { quorum, ..PublishedState::default() })
    }

    /// A task that has not started, and its sender.
    fn unstarted_forwarder(publisher: Publisher) -> (Forwarder, ForwarderTask) {
        let (queue, requests) = mpsc::channel(2);
        let time_limit = Duration::from_secs(60);
        let context = local_identities();
        let task = ForwarderTask {
            publisher: publisher.clone(),
            context: context.clone(),
            time_limit: Box::new(move || time_limit),
            requests,
            leader_connection: None,
        };
        (Forwarder::new(queue, publisher, context), task)
    }

    /// A port without a listener.
    fn closed_port() -> u16 {
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
    }

    /// Sends a request to a leader at this port, which is the first step of a task.
    async fn forwarding_error(port: u16) -> anyhow::Error {
        let (forwarder, task) = unstarted_forwarder(publisher_with_leader(port));
        let response = forwarder.queue_request(0, Bytes::new());
        drop(forwarder);
        let ((), response) = tokio::join!(task.run(), response);
        response.expect_err("nobody answers")
    }

    #[tokio::test]
    async fn unsent_request_is_distinguished_from_lost_response() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let closing_peer = std::thread::spawn(move || drop(listener.accept()));
        let error = forwarding_error(port).await;
        assert!(!error.is::<Refusal>(), "{error:#}");
        closing_peer.join().unwrap();
        let refusal = forwarding_error(port).await;
        assert!(refusal.is::<Refusal>(), "the port is closed: {refusal:#}");

        let (queue, _requests) = mpsc::channel(1);
        let full_forwarder = Forwarder::new(queue, publisher_with_leader(port), local_identities());
        let _first = full_forwarder.queue_request(0, Bytes::new());
        assert!(
            full_forwarder
                .queue_request(0, Bytes::new())
                .await
                .expect_err("it is full")
                .is::<Refusal>()
        );
    }

    #[tokio::test]
    async fn request_waits_for_as_long_as_its_node_leads() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let publisher = publisher_with_leader(listener.local_addr().unwrap().port());
        let (forwarder, mut task) = unstarted_forwarder(publisher.clone());
        task.time_limit = Box::new(|| Duration::from_millis(1));
        let task = tokio::spawn(task.run());
        let mut response = std::pin::pin!(forwarder.queue_request(0, Bytes::new()));
        assert!(tokio::time::timeout(4 * LEADER_CHECK_INTERVAL, &mut response).await.is_err());
        publisher.edit_state(|state| state.quorum.leader = None);
        assert_eq!(response.await.unwrap_err().to_string(), "the leader does not answer");
        task.abort();
    }

    #[tokio::test]
    async fn closed_idle_connection_is_not_reused() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let publisher = publisher_with_leader(listener.local_addr().unwrap().port());
        let closing_peer = std::thread::spawn(move || drop(listener.accept()));
        let (_forwarder, mut task) = unstarted_forwarder(publisher);
        task.leader_connection().await.unwrap();
        let step = tokio::time::timeout((task.time_limit)(), task.next_step()).await;
        assert!(matches!(step, Ok(ForwarderStep::Response(Err(_)))), "nobody notices");
        closing_peer.join().unwrap();
    }

    #[tokio::test]
    async fn unreachable_leader_fails_all_queued_requests() {
        let (forwarder, mut task) = unstarted_forwarder(publisher_with_leader(closed_port()));
        let responses = [(); 2].map(|()| forwarder.queue_request(0, Bytes::new()));
        let first_request = task.requests.recv().await.unwrap();
        task.forward_request(first_request).await;
        assert!(task.requests.is_empty(), "the second one waits for another attempt");
        for response in responses {
            assert!(response.await.expect_err("nobody answers").is::<Refusal>());
        }
    }

    #[tokio::test]
    async fn connect_switches_to_newly_elected_leader() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let next_state =
            publisher_with_leader(listener.local_addr().unwrap().port()).current_state();
        let publisher = publisher_with_leader(closed_port());
        let (_forwarder, mut task) = unstarted_forwarder(publisher.clone());
        let elect =
            async { publisher.edit_state(|state| state.quorum = next_state.quorum.clone()) };
        let (result, ()) = tokio::join!(task.leader_connection(), elect);
        assert!(result.is_ok());
    }

    #[tokio::test]
    async fn connection_follows_the_leader_to_its_new_address() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = listeners.each_ref().map(|it| it.local_addr().unwrap().port());
        let publisher = publisher_with_leader(ports[0]);
        let (_forwarder, mut task) = unstarted_forwarder(publisher.clone());
        for port in ports {
            let quorum = publisher_with_leader(port).current_state().quorum.clone();
            publisher.edit_state(|state| state.quorum = quorum);
            assert_eq!(task.leader_connection().await.unwrap().leader.endpoints[0].port, port);
        }
    }

    #[tokio::test]
    async fn abandoned_request_is_not_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (forwarder, mut task) =
            unstarted_forwarder(publisher_with_leader(listener.local_addr().unwrap().port()));
        drop(forwarder.queue_request(0, Bytes::new()));
        let abandoned_request = task.requests.recv().await.unwrap();
        task.forward_request(abandoned_request).await;
        assert!(task.leader_connection.is_none());
    }

    #[tokio::test]
    async fn dedicated_connections_are_limited() {
        let unresponsive_listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let publisher = publisher_with_leader(unresponsive_listener.local_addr().unwrap().port());
        let forwarder = Forwarder::new(mpsc::channel(1).0, publisher, local_identities());
        let send = || forwarder.send_unshared(0, Bytes::new(), Duration::from_millis(1));
        let in_flight: Vec<_> = (0..DEDICATED_MAX).map(|_| send()).collect();
        assert!(send().await.expect_err("there is no place").is::<Refusal>());
        drop(in_flight);
        let error = send().await.expect_err("nobody answers");
        assert!(!error.is::<Refusal>(), "it had a place: {error:#}");
    }

    #[tokio::test]
    async fn new_requests_do_not_extend_response_timeout() {
        let unresponsive_listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let publisher = publisher_with_leader(unresponsive_listener.local_addr().unwrap().port());
        let time_limit = Duration::from_millis(100);
        let (forwarder, _task) = Forwarder::start(
            publisher.clone(),
            local_identities(),
            Box::new(move || time_limit),
            &FaultHandler::new(),
        );
        let mut first_request = std::pin::pin!(forwarder.queue_request(1, Bytes::new()));
        assert!(tokio::time::timeout(time_limit / 2, &mut first_request).await.is_err());
        // The same node leads, but with another disk, so its requests are still sent.
        publisher.edit_state(|state| {
            Arc::make_mut(&mut state.quorum.voters)[0].directory_id = Uuid::from_u128(3)
        });
        let mut other_requests = Vec::new();
        // Each one comes long before the time limit of the previous one.
        while tokio::time::timeout(time_limit / 10, &mut first_request).await.is_err() {
            other_requests.push(forwarder.queue_request(1, Bytes::new()));
            assert!(other_requests.len() < IN_FLIGHT_MAX / 2, "the first one waits for ever");
        }
    }
}
