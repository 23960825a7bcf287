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

use super::peer_connection::PeerConnection;
use crate::ids::{BrokerId, Voter};
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::openraft_types::Member;
use crate::quorum::publisher::Publisher;
use crate::refusal::{self, Refusal};
use crate::security::ConnectionSecurity;

/// Capacity of the queue; further requests are refused.
const QUEUE_MAX: usize = 1_024;
/// Maximum number of requests that wait for a response.
const IN_FLIGHT_MAX: usize = 256;
/// Maximum number of requests on connections of their own; further ones are refused. The leader accepts a
/// limited number of controller connections, and changes its voters one at a time.
const APART_MAX: usize = 4;
/// Time limit for a connection to the leader.
const CONNECT_WITHIN: Duration = Duration::from_millis(500);

type AnswerSender = oneshot::Sender<Result<Bytes>>;

struct Request {
    key: i16,
    body: Bytes,
    answer: AnswerSender,
}

/// Queues requests for the leader.
pub(crate) struct Forwarder {
    queue: mpsc::Sender<Request>,
    publisher: Publisher,
    security: ConnectionSecurity,
    apart: Arc<Semaphore>,
}

impl Forwarder {
    fn new(
        queue: mpsc::Sender<Request>,
        publisher: Publisher,
        security: ConnectionSecurity,
    ) -> Self {
        Self { queue, publisher, security, apart: Arc::new(Semaphore::new(APART_MAX)) }
    }

    pub(crate) fn start(
        publisher: Publisher,
        security: ConnectionSecurity,
        time_limit: Duration,
        fault: &FaultHandler,
    ) -> (Self, JoinHandle<()>) {
        let (queue, requests) = mpsc::channel(QUEUE_MAX);
        let forwarder = Self::new(queue, publisher.clone(), security.clone());
        let task = Task { publisher, security, time_limit, requests, link: None };
        (forwarder, fault.spawn_vital("the forwarder", task.run()))
    }

    /// Queues a request at once, so that requests arrive in the order of the calls. An error that is a
    /// [`Refusal`] means that nothing was sent; after any other error it is unknown whether the request
    /// arrived.
    pub(crate) fn send(
        &self,
        key: i16,
        body: Bytes,
    ) -> impl Future<Output = Result<Bytes>> + Send + use<> {
        let (answer, answered) = oneshot::channel();
        let queued = self.queue.try_send(Request { key, body, answer });
        async move {
            queued.map_err(|_| refusal::overloaded())?;
            answered.await.context("the node is stopping")?
        }
    }

    /// Sends a request on a connection of its own. Errors are as with [`Self::send`].
    pub(crate) fn send_apart(
        &self,
        key: i16,
        body: Bytes,
        time_limit: Duration,
    ) -> impl Future<Output = Result<Bytes>> + Send + use<> {
        let place = Arc::clone(&self.apart).try_acquire_owned();
        let (publisher, security) = (self.publisher.clone(), self.security.clone());
        async move {
            let _place = place.map_err(|_| refusal::overloaded())?;
            let connected = async { connect(&security, &leader(&publisher)?, time_limit).await };
            let mut connection = connected.await.map_err(|error| not_sent(&error))?;
            connection.request(key, |out| out.extend_from_slice(&body)).await
        }
    }
}

/// The error if nothing was sent.
fn not_sent(error: &anyhow::Error) -> Refusal {
    let text = format!("The request could not be forwarded to the leader: {error:#}.");
    Refusal::new(ResponseError::NotController, text)
}

async fn connect(
    security: &ConnectionSecurity,
    leader: &Voter,
    time_limit: Duration,
) -> Result<PeerConnection> {
    let mut connection =
        PeerConnection::open(security, &Member::from(leader), CONNECT_WITHIN).await?;
    connection.time_limit = time_limit;
    Ok(connection)
}

fn leader(publisher: &Publisher) -> Result<Voter> {
    let published = publisher.current();
    let quorum = &published.quorum;
    let leader = quorum.leader_voter().context("the leader is unknown")?;
    anyhow::ensure!(leader.id.0 != quorum.node_id, "this node leads");
    anyhow::ensure!(!published.is_transferred(), "the cluster was migrated to other controllers");
    Ok(leader.clone())
}

struct Task {
    publisher: Publisher,
    security: ConnectionSecurity,
    time_limit: Duration,
    requests: mpsc::Receiver<Request>,
    link: Option<Link>,
}

/// The connection to one leader, and its outstanding requests.
struct Link {
    leader: BrokerId,
    connection: PeerConnection,
    in_flight: VecDeque<SentRequest>,
}

struct SentRequest {
    correlation: i32,
    answer: AnswerSender,
}

enum ForwarderStep {
    Send(Option<Request>),
    Answered(Result<Bytes>),
}

impl Task {
    async fn run(mut self) {
        loop {
            match self.step().await {
                ForwarderStep::Send(Some(request)) => self.send(request).await,
                ForwarderStep::Send(None) => return,
                ForwarderStep::Answered(Ok(body)) => {
                    let oldest = self.link.as_mut().and_then(|link| link.in_flight.pop_front());
                    if let Some(oldest) = oldest {
                        oldest.answer.send(Ok(body)).ok();
                    }
                }
                ForwarderStep::Answered(Err(error)) => self.drop_link(&error),
            }
        }
    }

    async fn step(&mut self) -> ForwarderStep {
        let Some(Link { connection, in_flight, .. }) = &mut self.link else {
            return ForwarderStep::Send(self.requests.recv().await);
        };
        let Some(oldest) = in_flight.front() else {
            // The leader closes idle connections. A request that is sent at that moment is lost, with an
            // unknown outcome.
            let ended = std::pin::pin!(connection.ended());
            return match select(ended, std::pin::pin!(self.requests.recv())).await {
                Either::Left((error, _)) => ForwarderStep::Answered(Err(error)),
                Either::Right((request, _)) => ForwarderStep::Send(request),
            };
        };
        let request = (in_flight.len() < IN_FLIGHT_MAX).then(|| self.requests.recv());
        match connection.receive_or(oldest.correlation, request).await {
            Either::Left(request) => ForwarderStep::Send(request),
            Either::Right(answer) => ForwarderStep::Answered(answer),
        }
    }

    async fn send(&mut self, Request { key, body, answer }: Request) {
        // The client has disconnected, and does not expect the request to be executed now.
        if answer.is_closed() {
            return;
        }
        let error = match self.link_to_leader().await {
            Ok(Link { connection, in_flight, .. }) => {
                match connection.send(key, |out| out.extend_from_slice(&body)).await {
                    Ok(correlation) => {
                        return in_flight.push_back(SentRequest { correlation, answer });
                    }
                    Err(error) => error,
                }
            }
            Err(error) => {
                let refusal = not_sent(&error);
                self.refuse_queued(&refusal);
                refusal.into()
            }
        };
        self.drop_link(&error);
        answer.send(Err(error)).ok();
    }

    /// Otherwise each of them would wait for the same connection, one after another.
    fn refuse_queued(&mut self, refusal: &Refusal) {
        for _ in 0..self.requests.len() {
            let Ok(request) = self.requests.try_recv() else { return };
            request.answer.send(Err(refusal.clone().into())).ok();
        }
    }

    /// The connection to the current leader.
    async fn link_to_leader(&mut self) -> Result<&mut Link> {
        let mut leader = leader(&self.publisher)?;
        if self.link.as_ref().is_some_and(|link| link.leader != leader.id) {
            self.drop_link(&anyhow!("the leader changed"));
        }
        while self.link.is_none() {
            match connect(&self.security, &leader, self.time_limit).await {
                Ok(connection) => {
                    let in_flight = VecDeque::new();
                    self.link = Some(Link { leader: leader.id, connection, in_flight });
                }
                Err(error) => {
                    let tried = std::mem::replace(&mut leader, self::leader(&self.publisher)?);
                    anyhow::ensure!(leader != tried, error);
                }
            }
        }
        self.link.as_mut().context("there is no connection")
    }

    fn drop_link(&mut self, error: &anyhow::Error) {
        let Some(link) = self.link.take() else { return };
        for waiting in link.in_flight {
            waiting.answer.send(Err(anyhow!("{error:#}"))).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::Arc;

    use super::*;
    use crate::feed::PublishedState;
    use crate::ids::{Endpoint, QuorumView, Uuid};

    /// A publisher whose leader is at this port.
    fn leader_at(port: u16) -> Publisher {
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        let (id, directory_id) = (BrokerId(2), Uuid::from_u128(2));
        let voters = Arc::new(vec![Voter { id, directory_id, endpoints: vec![endpoint] }]);
        let quorum = QuorumView { node_id: 1, leader: Some(id), voters, ..QuorumView::default() };
        Publisher::new(PublishedState { quorum, ..PublishedState::default() })
    }

    /// A task that has not started, and its sender.
    fn idle(publisher: Publisher) -> (Forwarder, Task) {
        let (queue, requests) = mpsc::channel(2);
        let time_limit = Duration::from_secs(60);
        let security = ConnectionSecurity::none();
        let task = Task {
            publisher: publisher.clone(),
            security: security.clone(),
            time_limit,
            requests,
            link: None,
        };
        (Forwarder::new(queue, publisher, security), task)
    }

    /// A port without a listener.
    fn closed_port() -> u16 {
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
    }

    /// Sends a request to a leader at this port, which is the first step of a task.
    async fn send_error(port: u16) -> anyhow::Error {
        let (forwarder, task) = idle(leader_at(port));
        let answer = forwarder.send(0, Bytes::new());
        drop(forwarder);
        let ((), answer) = tokio::join!(task.run(), answer);
        answer.expect_err("nobody answers")
    }

    #[tokio::test]
    async fn what_was_not_sent_is_distinguished_from_what_got_no_answer() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let hangs_up = std::thread::spawn(move || drop(listener.accept()));
        let lost = send_error(port).await;
        assert!(!lost.is::<Refusal>(), "{lost:#}");
        hangs_up.join().unwrap();
        let refused = send_error(port).await;
        assert!(refused.is::<Refusal>(), "the port is closed: {refused:#}");

        let (queue, _requests) = mpsc::channel(1);
        let full = Forwarder::new(queue, leader_at(port), ConnectionSecurity::none());
        let _first = full.send(0, Bytes::new());
        assert!(full.send(0, Bytes::new()).await.expect_err("it is full").is::<Refusal>());
    }

    #[tokio::test]
    async fn a_connection_that_the_leader_closes_while_it_is_idle_is_not_used_again() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let publisher = leader_at(listener.local_addr().unwrap().port());
        let hangs_up = std::thread::spawn(move || drop(listener.accept()));
        let (_forwarder, mut task) = idle(publisher);
        task.link_to_leader().await.unwrap();
        let step = tokio::time::timeout(task.time_limit, task.step()).await;
        assert!(matches!(step, Ok(ForwarderStep::Answered(Err(_)))), "nobody notices");
        hangs_up.join().unwrap();
    }

    #[tokio::test]
    async fn a_leader_that_cannot_be_reached_is_tried_once_for_all_who_wait() {
        let (forwarder, mut task) = idle(leader_at(closed_port()));
        let waiting = [(); 2].map(|()| forwarder.send(0, Bytes::new()));
        let first = task.requests.recv().await.unwrap();
        task.send(first).await;
        assert!(task.requests.is_empty(), "the second one waits for another attempt");
        for answer in waiting {
            assert!(answer.await.expect_err("nobody answers").is::<Refusal>());
        }
    }

    #[tokio::test]
    async fn a_leader_that_is_elected_during_a_connection_attempt_is_used_instead() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let next = leader_at(listener.local_addr().unwrap().port()).current();
        let publisher = leader_at(closed_port());
        let (_forwarder, mut task) = idle(publisher.clone());
        let elect = async { publisher.edit(|now| now.quorum = next.quorum.clone()) };
        let (linked, ()) = tokio::join!(task.link_to_leader(), elect);
        assert!(linked.is_ok());
    }

    #[tokio::test]
    async fn an_abandoned_request_is_not_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (forwarder, mut task) = idle(leader_at(listener.local_addr().unwrap().port()));
        drop(forwarder.send(0, Bytes::new()));
        let left = task.requests.recv().await.unwrap();
        task.send(left).await;
        assert!(task.link.is_none());
    }

    #[tokio::test]
    async fn so_many_have_connections_of_their_own_at_most() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let publisher = leader_at(silent.local_addr().unwrap().port());
        let forwarder = Forwarder::new(mpsc::channel(1).0, publisher, ConnectionSecurity::none());
        let send = || forwarder.send_apart(0, Bytes::new(), Duration::from_millis(1));
        let under_way: Vec<_> = (0..APART_MAX).map(|_| send()).collect();
        assert!(send().await.expect_err("there is no place").is::<Refusal>());
        drop(under_way);
        let lost = send().await.expect_err("nobody answers");
        assert!(!lost.is::<Refusal>(), "it had a place: {lost:#}");
    }

    #[tokio::test]
    async fn new_requests_do_not_put_off_the_end_of_a_silent_connection() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let publisher = leader_at(silent.local_addr().unwrap().port());
        let time_limit = Duration::from_millis(100);
        let (forwarder, _task) = Forwarder::start(
            publisher,
            ConnectionSecurity::none(),
            time_limit,
            &FaultHandler::new(),
        );
        let mut first = std::pin::pin!(forwarder.send(1, Bytes::new()));
        let mut others = Vec::new();
        // Each one comes long before the time limit of the previous one.
        while tokio::time::timeout(time_limit / 10, &mut first).await.is_err() {
            others.push(forwarder.send(1, Bytes::new()));
            assert!(others.len() < IN_FLIGHT_MAX / 2, "the first one waits for ever");
        }
    }
}
