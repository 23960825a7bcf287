//! A test cluster of several nodes on localhost. Each node has its own runtime, so that it can be killed.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use yakt::controller::{ProposalOutcome, QuorumEvent, RaftClient};
use yakt::ids::{ApiKey, BrokerId, Endpoint, Epoch, Uuid, Voter};
use yakt::image::Image;
use yakt::quorum::Quorum;
use yakt::settings::Settings;

use super::node::{Decider, Node, PATIENCE};
use crate::ports;
use crate::recover::copy;

/// How often something is looked for that comes by itself: as long as [`PATIENCE`], for a `steady` quorum needs
/// most of a minute to elect another leader.
const LOOKS_MAX: usize = 12_000;

/// Nodes 1, 2, …, their directories and addresses.
pub(super) struct Cluster {
    pub(super) seats: Vec<Seat>,
}

pub(super) struct Seat {
    pub(super) settings: Settings,
    pub(super) directory: TempDir,
    pub(super) way: Way,
    running: Option<(Runtime, Node)>,
}

/// A change of the voters.
pub(super) enum Change {
    Add(Voter),
    Remove(BrokerId, Uuid),
}

/// How the others reach a node.
#[derive(Clone, Default)]
pub(super) struct Way {
    /// A connection takes one to open, and each answer another one.
    pub(super) round_trip: Option<Duration>,
    /// The node grants votes, but receives no appends.
    pub(super) no_appends: Arc<AtomicBool>,
    /// No peer can connect, as when the node's certificate is for another host.
    pub(super) is_closed: Arc<AtomicBool>,
    /// The next request for formats that follows Hello closes its connection, as when the node stops.
    pub(super) closes_on_formats: Arc<AtomicBool>,
    /// Closes all connections that are open.
    pub(super) close_connections: Arc<Notify>,
    /// The number of open connections whose last answered request was Hello.
    pub(super) idle_after_hello: Arc<AtomicUsize>,
}

impl Cluster {
    pub(super) fn new(size: usize) -> Self {
        Self::with(size, |_| {})
    }

    pub(super) fn with(size: usize, adjust: impl Fn(&mut Settings)) -> Self {
        let ports: Vec<u16> = (0..size).map(|_| ports::take()).collect();
        let voters = ports.iter().zip(1..);
        let voters: Vec<_> =
            voters.map(|(port, id)| (BrokerId(id), "127.0.0.1".to_owned(), *port)).collect();
        let seats = voters.iter().map(|(id, _, port)| {
            let directory = tempfile::tempdir().unwrap();
            let mut settings = Settings {
                node_id: *id,
                cluster_id: "test-cluster".to_owned(),
                directory_id: Uuid::from_u128(0x1000 + id.0 as u128),
                metadata_log_dir: directory.path().to_owned(),
                controller_quorum_voters: voters.clone(),
                ..Settings::default()
            };
            settings.listeners[0].port = *port;
            // Many nodes share few processors, so a slow node must not be considered dead too soon.
            (settings.raft_election_min_ms, settings.raft_election_max_ms) = (500, 1_000);
            adjust(&mut settings);
            Seat { settings, directory, way: Way::default(), running: None }
        });
        Self { seats: seats.collect() }
    }

    /// Starts a node that is not running.
    pub(super) fn start(&mut self, at: usize) {
        let seat = &mut self.seats[at];
        assert!(seat.running.is_none());
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (settings, port) = (seat.settings.clone(), seat.settings.listeners[0].port);
        let way = seat.way.clone();
        let node = runtime.block_on(async move {
            let node = Node::start(settings).await;
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            tokio::spawn(listen(listener, node.quorum.clone(), way));
            node
        });
        seat.running = Some((runtime, node));
    }

    pub(super) fn start_all(size: usize) -> Self {
        Self::new(size).start_every()
    }

    pub(super) fn start_every(mut self) -> Self {
        (0..self.seats.len()).for_each(|at| self.start(at));
        self
    }

    /// Ends a node as `kill -9` does: without notifying peers or handing over leadership.
    pub(super) fn kill(&mut self, at: usize) {
        let (runtime, node) = self.seats[at].running.take().unwrap();
        runtime.shutdown_timeout(Duration::from_secs(5));
        drop(node);
        // A process that dies gives the store free at once. Threads that end with the last of their handles do
        // so in a moment.
        let store = self.seats[at].directory.path().join("raft/lock");
        let lock = || File::open(&store).unwrap().try_lock().is_ok();
        assert!((0..LOOKS_MAX).any(|_| lock() || {
            pause();
            false
        }));
    }

    /// Gives a node that does not run another directory; its id is the answer.
    pub(super) fn wipe(&mut self, at: usize) -> Uuid {
        let seat = &mut self.seats[at];
        seat.directory = tempfile::tempdir().unwrap();
        seat.settings.metadata_log_dir = seat.directory.path().to_owned();
        seat.settings.directory_id = Uuid::from_u128(seat.settings.directory_id.as_u128() + 0x1000);
        seat.settings.directory_id
    }

    /// The same node with a copy of its directory, as it is now.
    pub(super) fn copy(&self, at: usize) -> Seat {
        let directory = tempfile::tempdir().unwrap();
        copy(self.seats[at].directory.path(), directory.path());
        let metadata_log_dir = directory.path().to_owned();
        let settings = Settings { metadata_log_dir, ..self.seats[at].settings.clone() };
        Seat { settings, directory, way: Way::default(), running: None }
    }

    /// Gives a stopped node another address, without informing the other nodes.
    pub(super) fn move_away(&mut self, at: usize) -> u16 {
        let settings = &mut self.seats[at].settings;
        let port = ports::take();
        settings.listeners[0].port = port;
        let own = |(id, ..): &&mut (BrokerId, String, u16)| *id == settings.node_id;
        if let Some((.., configured)) = settings.controller_quorum_voters.iter_mut().find(own) {
            *configured = port;
        }
        port
    }

    /// Ends a node in good order.
    pub(super) fn stop(&mut self, at: usize) {
        let (runtime, node) = self.seats[at].running.take().unwrap();
        let stopped = runtime.block_on(async { timeout(PATIENCE, node.quorum.stop()).await });
        stopped.expect("it does not stop").unwrap();
        drop(node);
        runtime.shutdown_timeout(Duration::from_secs(5));
    }

    pub(super) fn node(&mut self, at: usize) -> (&Runtime, &mut Node) {
        let (runtime, node) = self.seats[at].running.as_mut().unwrap();
        (runtime, node)
    }

    /// Waits for a leader whose term is above `epoch`.
    pub(super) fn leader_after(&mut self, epoch: Epoch) -> (usize, Epoch, Image) {
        for _ in 0..LOOKS_MAX {
            for (at, seat) in self.seats.iter_mut().enumerate() {
                let Some((_, node)) = &mut seat.running else {
                    continue;
                };
                while let Ok(event) = node.events.try_recv() {
                    if let QuorumEvent::Leading { epoch: led, image } = event
                        && led > epoch
                    {
                        return (at, led, image);
                    }
                }
            }
            pause();
        }
        panic!("no leader after epoch {epoch}");
    }

    /// Makes this node a voter, or takes it out, by asking its leader until `count` vote: the leader may be
    /// busy with another change, or slower than its answer.
    pub(super) fn until_voters(&mut self, leader: usize, count: usize, change: &Change) {
        let (runtime, node) = self.node(leader);
        let changing = async {
            while node.published.borrow().quorum.voters.len() != count {
                match change {
                    Change::Add(voter) => node.quorum.add_voter(voter.clone()).await.ok(),
                    Change::Remove(id, directory_id) => {
                        node.quorum.remove_voter(*id, *directory_id).await.ok()
                    }
                };
            }
        };
        let changed = runtime.block_on(async { timeout(PATIENCE, changing).await });
        changed.expect("the voters do not change");
    }

    /// Waits until a node says that it leads.
    pub(super) fn anybody_leading(&self) -> (usize, Epoch) {
        for _ in 0..LOOKS_MAX {
            for (at, seat) in self.seats.iter().enumerate() {
                let Some((_, node)) = &seat.running else {
                    continue;
                };
                let published = node.published.borrow();
                if published.quorum.active {
                    return (at, published.quorum.epoch);
                }
            }
            pause();
        }
        panic!("nobody leads");
    }

    /// Waits until a leader has its quorum.
    pub(super) fn until_in_charge(&mut self, leader: usize) {
        let begun = Instant::now();
        while !self.node(leader).1.leads_with_quorum() {
            assert!(begun.elapsed() < PATIENCE, "it is not in charge any more");
            pause();
        }
    }

    /// Proposes topics on the leader, all at once, and ensures that each is applied there. Like the controller, it
    /// resynchronizes after any other outcome, and decides the missing topics again.
    pub(super) fn commit(&mut self, leader: usize, decider: &mut Decider, names: &[String]) {
        let (runtime, node) = self.node(leader);
        loop {
            let missing = names.iter().filter(|name| decider.ahead.topic_by_name(name).is_none());
            let proposals: Vec<_> = missing.collect();
            for name in &proposals {
                node.quorum.propose(decider.topic(name));
            }
            let outcomes = runtime.block_on(node.outcomes(proposals.len()));
            if outcomes.iter().all(|(_, outcome)| *outcome == ProposalOutcome::Applied) {
                return;
            }
            decider.ahead = runtime.block_on(node.barrier(decider.epoch));
            decider.run += 1;
        }
    }

    /// Waits until all running nodes have applied as much as the one that has most, and at least this much, and
    /// compares their images.
    pub(super) fn agree_on(&mut self, mut end: i64) {
        loop {
            let images = self.images_at(end);
            let most = images.iter().map(Image::end_offset).max().unwrap();
            if images.iter().all(|image| image.end_offset() == most) {
                assert!(
                    images.windows(2).all(|pair| pair[0] == pair[1]),
                    "the nodes' images differ"
                );
                return;
            }
            end = most;
        }
    }

    fn images_at(&mut self, end: i64) -> Vec<Image> {
        let running = self.seats.iter_mut().filter_map(|seat| seat.running.as_mut());
        let reached = running.map(|(runtime, node)| {
            let published = runtime.block_on(node.until(|now| now.image.end_offset() >= end));
            assert_eq!(published.log.end(), published.image.end_offset());
            published.image.clone()
        });
        reached.collect()
    }
}

async fn listen(listener: TcpListener, quorum: Quorum, way: Way) {
    while let Ok((stream, _)) = listener.accept().await {
        stream.set_nodelay(true).unwrap();
        tokio::spawn(serve(stream, quorum.clone(), way.clone()));
    }
}

/// REQUEST_TIMED_OUT.
pub(super) const TIMED_OUT: i16 = 7;
const ADD_RAFT_VOTER: i16 = ApiKey::AddRaftVoter as i16;
/// What a leader sends, heartbeats too.
const APPEND: i16 = 20_000;
/// The API key with which peers ask for a node's identity.
pub(super) const HELLO: i16 = 20_005;
const FORMATS: i16 = 20_007;

/// Adds one to a counter until it is dropped.
struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn new(counter: &Arc<AtomicUsize>) -> Self {
        counter.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(counter))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What the controller does with AddRaftVoter; header and body are flexible.
async fn add_voter(quorum: &Quorum, mut body: Bytes) -> Bytes {
    body.advance(1);
    let request = AddRaftVoterRequest::decode(&mut body, 0).unwrap();
    assert_eq!(request.cluster_id.unwrap().as_str(), "test-cluster");
    let endpoints = request.listeners.iter().map(|listener| Endpoint {
        name: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
    });
    let voter = Voter {
        id: BrokerId(request.voter_id),
        directory_id: request.voter_directory_id,
        endpoints: endpoints.collect(),
    };
    let code = quorum.add_voter(voter).await.map_or_else(|refusal| refusal.code(), |()| 0);
    let mut answer = BytesMut::from(&[0][..]);
    AddRaftVoterResponse::default().with_error_code(code).encode(&mut answer, 0).unwrap();
    answer.freeze()
}

/// Serves a peer connection as the `wire` module does.
pub(super) async fn serve(stream: TcpStream, quorum: Quorum, way: Way) {
    if let Some(round_trip) = way.round_trip {
        sleep(round_trip).await;
    }
    let (mut read, mut write) = stream.into_split();
    let (frames, mut arrived) = tokio::sync::mpsc::channel::<Bytes>(64);
    tokio::spawn(async move {
        while let Ok(length) = read.read_i32().await {
            let mut frame = vec![0; length as usize];
            if read.read_exact(&mut frame).await.is_err()
                || frames.send(frame.into()).await.is_err()
            {
                return;
            }
        }
    });
    let mut answers = FuturesOrdered::new();
    let mut counted = None;
    loop {
        tokio::select! {
            () = way.close_connections.notified() => return,
            frame = arrived.recv() => {
                let Some(frame) = frame else { return };
                let key = i16::from_be_bytes(frame[..2].try_into().unwrap());
                let version = i16::from_be_bytes(frame[2..4].try_into().unwrap());
                let correlation = frame.slice(4..8);
                let body = frame.slice(10..);
                let is_cut_off = key == APPEND && way.no_appends.load(Ordering::Relaxed);
                let follows_hello = key == FORMATS && counted.is_some();
                let stops = follows_hello && way.closes_on_formats.swap(false, Ordering::Relaxed);
                if is_cut_off || stops || way.is_closed.load(Ordering::Relaxed) {
                    return;
                }
                let quorum = quorum.clone();
                let due = way.round_trip.map(|round_trip| Instant::now() + round_trip);
                answers.push_back(async move {
                    let answer = match key {
                        ADD_RAFT_VOTER => Some(add_voter(&quorum, body).await),
                        _ => quorum.answer_peer(key, version, body).await,
                    };
                    if let Some(due) = due {
                        sleep_until(due).await;
                    }
                    (key, correlation, answer)
                });
            }
            Some((key, correlation, answer)) = answers.next(), if !answers.is_empty() => {
                let Some(answer) = answer else { return };
                let mut out = ((answer.len() + 4) as i32).to_be_bytes().to_vec();
                out.extend_from_slice(&correlation);
                out.extend_from_slice(&answer);
                if write.write_all(&out).await.is_err() {
                    return;
                }
                counted = (key == HELLO).then(|| Counted::new(&way.idle_after_hello));
            }
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "events of several runtimes cannot be awaited at once"
)]
pub(super) fn pause() {
    std::thread::sleep(Duration::from_millis(10));
}

pub(super) fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

/// A snapshot every few kilobytes, and little log kept behind it.
pub(super) fn with_many_snapshots(settings: &mut Settings) {
    settings.metadata_log_max_record_bytes_between_snapshots = 4_096;
}

/// Keeps leadership on the first leader under any machine load. Otherwise it moves while two or three nodes change
/// their voters on a few overloaded processors, and the former leader correctly rejects the change.
pub(super) fn steady(settings: &mut Settings) {
    (settings.raft_election_min_ms, settings.raft_election_max_ms) = (10_000, 20_000);
}
