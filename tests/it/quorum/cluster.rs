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

use super::node::{Decider, Node, TIMEOUT};
use crate::ports;
use crate::recover::copy_dir;

/// How often something is looked for that comes by itself: as long as [`PATIENCE`], for a `steady` quorum needs
/// most of a minute to elect another leader.
const POLLS_MAX: usize = 12_000;

/// Nodes 1, 2, …, their directories and addresses.
pub(super) struct Cluster {
    pub(super) nodes: Vec<NodeSlot>,
}

pub(super) struct NodeSlot {
    pub(super) settings: Settings,
    pub(super) directory: TempDir,
    pub(super) link: Link,
    running_node: Option<(Runtime, Node)>,
}

/// A change of the voters.
pub(super) enum Change {
    Add(Voter),
    Remove(BrokerId, Uuid),
}

/// How the others reach a node.
#[derive(Clone, Default)]
pub(super) struct Link {
    /// A connection takes one to open, and each answer another one.
    pub(super) round_trip_time: Option<Duration>,
    /// The node grants votes, but receives no appends.
    pub(super) should_block_appends: Arc<AtomicBool>,
    /// A connection on which a larger request arrives stays open and carries nothing more, as when large packets are dropped.
    /// Zero is no limit.
    pub(super) request_bytes_max: Arc<AtomicUsize>,
    /// Makes all open connections carry nothing more, as when a NAT has forgotten them.
    pub(super) silence_signal: Arc<Notify>,
    /// No peer can connect, as when the node's certificate is for another host.
    pub(super) is_closed: Arc<AtomicBool>,
    /// The next request for formats that follows Hello closes its connection, as when the node stops.
    pub(super) should_close_on_formats: Arc<AtomicBool>,
    /// Closes all connections that are open.
    pub(super) close_signal: Arc<Notify>,
    /// The number of open connections whose last answered request was Hello.
    pub(super) hello_idle_count: Arc<AtomicUsize>,
}

impl Cluster {
    pub(super) fn new(size: usize) -> Self {
        Self::with_settings(size, |_| {})
    }

    pub(super) fn with_settings(size: usize, adjust: impl Fn(&mut Settings)) -> Self {
        let ports: Vec<u16> = (0..size).map(|_| ports::allocate_port()).collect();
        let voters = ports.iter().zip(1..);
        let voters: Vec<_> =
            voters.map(|(port, id)| (BrokerId(id), "127.0.0.1".to_owned(), *port)).collect();
        let nodes = voters.iter().map(|(id, _, port)| {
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
            NodeSlot { settings, directory, link: Link::default(), running_node: None }
        });
        Self { nodes: nodes.collect() }
    }

    /// Starts a node that is not running.
    pub(super) fn start_node(&mut self, index: usize) {
        let slot = &mut self.nodes[index];
        assert!(slot.running_node.is_none());
        let runtime = Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
        let (settings, port) = (slot.settings.clone(), slot.settings.listeners[0].port);
        let link = slot.link.clone();
        let node = runtime.block_on(async move {
            let node = Node::start(settings).await;
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            tokio::spawn(accept_connections(listener, node.quorum.clone(), link));
            node
        });
        slot.running_node = Some((runtime, node));
    }

    pub(super) fn start_all(size: usize) -> Self {
        Self::new(size).start_nodes()
    }

    pub(super) fn start_nodes(mut self) -> Self {
        (0..self.nodes.len()).for_each(|index| self.start_node(index));
        self
    }

    /// Ends a node as `kill -9` does: without notifying peers or handing over leadership.
    pub(super) fn kill_node(&mut self, index: usize) {
        let (runtime, node) = self.nodes[index].running_node.take().unwrap();
        runtime.shutdown_timeout(Duration::from_secs(5));
        drop(node);
        // A process that dies gives the store free at once. Threads that end with the last of their handles do
        // so in a moment.
        let store = self.nodes[index].directory.path().join("raft/lock");
        let lock = || File::open(&store).unwrap().try_lock().is_ok();
        assert!((0..POLLS_MAX).any(|_| lock() || {
            sleep_briefly();
            false
        }));
    }

    /// Gives a node that does not run another directory; its id is the answer.
    pub(super) fn wipe_directory(&mut self, index: usize) -> Uuid {
        let slot = &mut self.nodes[index];
        slot.directory = tempfile::tempdir().unwrap();
        slot.settings.metadata_log_dir = slot.directory.path().to_owned();
        slot.settings.directory_id = Uuid::from_u128(slot.settings.directory_id.as_u128() + 0x1000);
        slot.settings.directory_id
    }

    /// The same node with a copy of its directory, as it is now.
    pub(super) fn copy_node(&self, index: usize) -> NodeSlot {
        let directory = tempfile::tempdir().unwrap();
        copy_dir(self.nodes[index].directory.path(), directory.path());
        let metadata_log_dir = directory.path().to_owned();
        let settings = Settings { metadata_log_dir, ..self.nodes[index].settings.clone() };
        NodeSlot { settings, directory, link: Link::default(), running_node: None }
    }

    /// Gives a stopped node another address, without informing the other nodes.
    pub(super) fn change_port(&mut self, index: usize) -> u16 {
        let settings = &mut self.nodes[index].settings;
        let port = ports::allocate_port();
        settings.listeners[0].port = port;
        let is_this_node = |(id, ..): &&mut (BrokerId, String, u16)| *id == settings.node_id;
        if let Some((.., configured_port)) =
            settings.controller_quorum_voters.iter_mut().find(is_this_node)
        {
            *configured_port = port;
        }
        port
    }

    /// Ends a node in good order.
    pub(super) fn stop_node(&mut self, index: usize) {
        let (runtime, node) = self.nodes[index].running_node.take().unwrap();
        let stop_result = runtime.block_on(async { timeout(TIMEOUT, node.quorum.stop()).await });
        stop_result.expect("it does not stop").unwrap();
        drop(node);
        runtime.shutdown_timeout(Duration::from_secs(5));
    }

    pub(super) fn node(&mut self, index: usize) -> (&Runtime, &mut Node) {
        let (runtime, node) = self.nodes[index].running_node.as_mut().unwrap();
        (runtime, node)
    }

    /// Waits for a leader whose term is above `epoch`.
    pub(super) fn wait_for_newer_leader(&mut self, epoch: Epoch) -> (usize, Epoch, Image) {
        for _ in 0..POLLS_MAX {
            for (index, slot) in self.nodes.iter_mut().enumerate() {
                let Some((_, node)) = &mut slot.running_node else {
                    continue;
                };
                while let Ok(event) = node.events.try_recv() {
                    if let QuorumEvent::Leading { epoch: leader_epoch, image } = event
                        && leader_epoch > epoch
                    {
                        return (index, leader_epoch, image);
                    }
                }
            }
            sleep_briefly();
        }
        panic!("no leader after epoch {epoch}");
    }

    /// Makes this node a voter, or takes it out, by asking its leader until `count` vote: the leader may be
    /// busy with another change, or slower than its answer.
    pub(super) fn change_voters(&mut self, leader: usize, count: usize, change: &Change) {
        let (runtime, node) = self.node(leader);
        let retry_change = async {
            while node.state_receiver.borrow().quorum.voters.len() != count {
                match change {
                    Change::Add(voter) => node.quorum.add_voter(voter.clone()).await.ok(),
                    Change::Remove(id, directory_id) => {
                        node.quorum.remove_voter(*id, *directory_id).await.ok()
                    }
                };
            }
        };
        let change_result = runtime.block_on(async { timeout(TIMEOUT, retry_change).await });
        change_result.expect("the voters do not change");
    }

    /// Waits until a node says that it leads.
    pub(super) fn wait_for_leader(&self) -> (usize, Epoch) {
        for _ in 0..POLLS_MAX {
            for (index, slot) in self.nodes.iter().enumerate() {
                let Some((_, node)) = &slot.running_node else {
                    continue;
                };
                let published_state = node.state_receiver.borrow();
                if published_state.quorum.active {
                    return (index, published_state.quorum.epoch);
                }
            }
            sleep_briefly();
        }
        panic!("nobody leads");
    }

    /// Waits until a leader has its quorum.
    pub(super) fn wait_for_majority_contact(&mut self, leader: usize) {
        let start = Instant::now();
        while !self.node(leader).1.is_leader_with_quorum() {
            assert!(start.elapsed() < TIMEOUT, "it is not in charge any more");
            sleep_briefly();
        }
    }

    /// Proposes topics on the leader, all at once, and ensures that each is applied there. Like the controller, it
    /// resynchronizes after any other outcome, and decides the missing topics again.
    pub(super) fn commit_topics(&mut self, leader: usize, decider: &mut Decider, names: &[String]) {
        let (runtime, node) = self.node(leader);
        loop {
            let missing_topics =
                names.iter().filter(|name| decider.ahead_image.topic_by_name(name).is_none());
            let proposals: Vec<_> = missing_topics.collect();
            for name in &proposals {
                node.quorum.propose(decider.topic_proposal(name));
            }
            let outcomes = runtime.block_on(node.wait_for_outcomes(proposals.len()));
            if outcomes.iter().all(|(_, outcome)| *outcome == ProposalOutcome::Applied) {
                return;
            }
            decider.ahead_image = runtime.block_on(node.wait_for_barrier(decider.epoch));
            decider.run += 1;
        }
    }

    /// Waits until all running nodes have applied as much as the one that has most, and at least this much, and
    /// compares their images.
    pub(super) fn assert_converged(&mut self, mut end: i64) {
        loop {
            let images = self.images_at_offset(end);
            let max_offset = images.iter().map(Image::end_offset).max().unwrap();
            if images.iter().all(|image| image.end_offset() == max_offset) {
                assert!(
                    images.windows(2).all(|pair| pair[0] == pair[1]),
                    "the nodes' images differ"
                );
                return;
            }
            end = max_offset;
        }
    }

    fn images_at_offset(&mut self, end: i64) -> Vec<Image> {
        let running_nodes = self.nodes.iter_mut().filter_map(|slot| slot.running_node.as_mut());
        let images = running_nodes.map(|(runtime, node)| {
            let published_state =
                runtime.block_on(node.wait_until(|now| now.image.end_offset() >= end));
            assert_eq!(published_state.log.end(), published_state.image.end_offset());
            published_state.image.clone()
        });
        images.collect()
    }
}

async fn accept_connections(listener: TcpListener, quorum: Quorum, link: Link) {
    while let Ok((stream, _)) = listener.accept().await {
        stream.set_nodelay(true).unwrap();
        tokio::spawn(serve_peer_connection(stream, quorum.clone(), link.clone()));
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
    let mut response = BytesMut::from(&[0][..]);
    AddRaftVoterResponse::default().with_error_code(code).encode(&mut response, 0).unwrap();
    response.freeze()
}

/// Serves a peer connection as the `wire` module does.
pub(super) async fn serve_peer_connection(stream: TcpStream, quorum: Quorum, link: Link) {
    if let Some(round_trip) = link.round_trip_time {
        sleep(round_trip).await;
    }
    let (mut read_half, mut write) = stream.into_split();
    let (frames, mut incoming_frames) = tokio::sync::mpsc::channel::<Bytes>(64);
    tokio::spawn(async move {
        while let Ok(length) = read_half.read_i32().await {
            let mut frame = vec![0; length as usize];
            if read_half.read_exact(&mut frame).await.is_err()
                || frames.send(frame.into()).await.is_err()
            {
                return;
            }
        }
    });
    let mut responses = FuturesOrdered::new();
    let mut connection_guard = None;
    let mut silence = std::pin::pin!(link.silence_signal.notified());
    loop {
        tokio::select! {
            () = link.close_signal.notified() => return,
            () = &mut silence => return std::future::pending().await,
            frame = incoming_frames.recv() => {
                let Some(frame) = frame else { return };
                if (1..frame.len()).contains(&link.request_bytes_max.load(Ordering::Relaxed)) {
                    return std::future::pending().await;
                }
                let key = i16::from_be_bytes(frame[..2].try_into().unwrap());
                let version = i16::from_be_bytes(frame[2..4].try_into().unwrap());
                let correlation = frame.slice(4..8);
                let body = frame.slice(10..);
                let is_cut_off = key == APPEND && link.should_block_appends.load(Ordering::Relaxed);
                let follows_hello = key == FORMATS && connection_guard.is_some();
                let stops = follows_hello && link.should_close_on_formats.swap(false, Ordering::Relaxed);
                if is_cut_off || stops || link.is_closed.load(Ordering::Relaxed) {
                    return;
                }
                let quorum = quorum.clone();
                let due_at = link.round_trip_time.map(|round_trip| Instant::now() + round_trip);
                responses.push_back(async move {
                    let response = match key {
                        ADD_RAFT_VOTER => Some(add_voter(&quorum, body).await),
                        _ => quorum.answer_peer(key, version, body).await,
                    };
                    if let Some(due_at) = due_at {
                        sleep_until(due_at).await;
                    }
                    (key, correlation, response)
                });
            }
            Some((key, correlation, response)) = responses.next(), if !responses.is_empty() => {
                let Some(response) = response else { return };
                let mut out = ((response.len() + 4) as i32).to_be_bytes().to_vec();
                out.extend_from_slice(&correlation);
                out.extend_from_slice(&response);
                if write.write_all(&out).await.is_err() {
                    return;
                }
                connection_guard = (key == HELLO).then(|| Counted::new(&link.hello_idle_count));
            }
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "events of several runtimes cannot be awaited at once"
)]
pub(super) fn sleep_briefly() {
    std::thread::sleep(Duration::from_millis(10));
}

pub(super) fn topic_names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

/// A snapshot every few kilobytes, and little log kept behind it.
pub(super) fn with_many_snapshots(settings: &mut Settings) {
    settings.metadata_log_max_record_bytes_between_snapshots = 4_096;
}

/// Keeps leadership on the first leader under any machine load. Otherwise it moves while two or three nodes change
/// their voters on a few overloaded processors, and the former leader correctly rejects the change.
pub(super) fn with_long_election_timeout(settings: &mut Settings) {
    (settings.raft_election_min_ms, settings.raft_election_max_ms) = (10_000, 20_000);
}
