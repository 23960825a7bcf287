//! A quorum on localhost for tests that need the inner parts of its nodes.

use std::sync::atomic::{AtomicI64, Ordering};

use openraft::async_runtime::WatchReceiver;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::encoding::peer_messages::APPEND;
use super::peers::identity_check::PeerIdentities;
use super::*;
use crate::ids::Millis;
use crate::time_and_random::{Clock, SystemClock, Ticks};

/// Nodes 1, 2, … with their directories.
pub(super) struct TestQuorum {
    pub(super) nodes: Vec<TestNode>,
}

pub(super) struct TestNode {
    pub(super) settings: Settings,
    pub(super) clock: Arc<ShiftedClock>,
    /// How long each of its answers takes.
    pub(super) answer_delay: Duration,
    directory: TempDir,
    running: Option<(Quorum, QuorumEvents, JoinHandle<()>)>,
}

/// The system's clock, set wrong by a test.
#[derive(Default)]
pub(super) struct ShiftedClock {
    system_clock: SystemClock,
    pub(super) shift_ms: AtomicI64,
}

impl Clock for ShiftedClock {
    fn now(&self) -> Millis {
        self.system_clock.now() + self.shift_ms.load(Ordering::Relaxed)
    }
    fn ticks(&self) -> Ticks {
        self.system_clock.ticks()
    }
}

impl TestQuorum {
    /// Nodes that do not run yet. Leadership moves only when a test moves it, whatever the load of the machine.
    pub(super) fn new(size: i32) -> Self {
        let voter = |id| (BrokerId(id), "127.0.0.1".to_owned(), testkit::ports::allocate_port());
        let voters: Vec<_> = (1..=size).map(voter).collect();
        let nodes = voters.iter().map(|(id, _, port)| {
            let directory = tempfile::tempdir().unwrap();
            let mut settings = Settings {
                node_id: *id,
                cluster_id: "test-cluster".to_owned(),
                directory_id: Uuid::from_u128(0x1000 + id.0 as u128),
                metadata_log_dir: directory.path().to_owned(),
                controller_quorum_voters: voters.clone(),
                raft_election_min_ms: 10_000,
                raft_election_max_ms: 20_000,
                ..Settings::default()
            };
            settings.listeners[0].port = *port;
            let (clock, answer_delay) = (Arc::default(), Duration::ZERO);
            TestNode { settings, clock, answer_delay, directory, running: None }
        });
        Self { nodes: nodes.collect() }
    }

    /// Starts all nodes, and returns the leader when all voters are known with their directories.
    pub(super) async fn start_all(&mut self) -> usize {
        for node in &mut self.nodes {
            node.start().await;
        }
        let leader = self.wait_for_leader().await;
        wait_until("all directories are known", || {
            self.nodes.iter().all(|node| {
                let voters = &node.quorum().0.publisher.current_state().quorum.voters;
                !voters.is_empty() && voters.iter().all(|voter| !voter.directory_id.is_nil())
            })
        })
        .await;
        leader
    }

    /// Waits for the first leader. It begins elections itself, because the election timeout is long.
    pub(super) async fn wait_for_leader(&self) -> usize {
        let indexes: Vec<usize> = (0..self.nodes.len()).collect();
        let begin_elections = async {
            for round in 0.. {
                sleep(Duration::from_millis(500) * (1 << round)).await;
                let metrics = |node: &TestNode| node.raft().metrics().borrow_watched().clone();
                if self.nodes.iter().all(|node| metrics(node).current_leader.is_none()) {
                    let candidate =
                        self.nodes.iter().max_by_key(|node| metrics(node).last_log_index);
                    candidate.unwrap().raft().trigger().elect(false).await.unwrap();
                }
            }
        };
        tokio::select! {
            leader = self.wait_for_leader_among(&indexes) => leader,
            () = begin_elections => unreachable!("the wait has a time limit"),
        }
    }

    pub(super) async fn wait_for_leader_among(&self, indexes: &[usize]) -> usize {
        let mut leader = None;
        wait_until("a node leads", || {
            leader = indexes.iter().copied().find(|index| self.nodes[*index].is_leader());
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    pub(super) async fn stop_all(mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.running.is_some()) {
            node.stop().await;
        }
    }
}

impl TestNode {
    pub(super) async fn start(&mut self) {
        let settings = Arc::new(self.settings.clone());
        let listener = TcpListener::bind(("127.0.0.1", settings.listeners[0].port)).await.unwrap();
        let start = Quorum::start(settings, ConnectionSecurity::none(), self.clock.clone(), vec![]);
        let (quorum, events, _) = start.await.unwrap();
        let server = tokio::spawn(accept_peers(listener, quorum.clone(), self.answer_delay));
        self.running = Some((quorum, events, server));
    }

    pub(super) async fn stop(&mut self) {
        let (quorum, _events, server) = self.running.take().unwrap();
        quorum.stop().await.unwrap();
        server.abort();
        server.await.ok();
        drop(quorum);
        let lock_path = self.directory.path().join("raft/lock");
        let is_closed = || std::fs::File::open(&lock_path).unwrap().try_lock().is_ok();
        wait_until("the store is closed", is_closed).await;
    }

    /// Gives a stopped node an empty directory.
    pub(super) fn replace_directory(&mut self) {
        self.directory = tempfile::tempdir().unwrap();
        self.settings.metadata_log_dir = self.directory.path().to_owned();
        self.settings.directory_id = Uuid::from_u128(self.settings.directory_id.as_u128() + 0x1000);
    }

    /// Ends the background tasks, so that nothing but the test changes the membership.
    pub(super) async fn stop_background_tasks(&self) {
        let tasks =
            std::mem::take(&mut lock(&self.quorum().0.running_state).as_mut().unwrap().tasks);
        for task in tasks {
            task.abort();
            task.await.ok();
        }
    }

    pub(super) fn id(&self) -> u64 {
        openraft_types::raft_node_id(self.settings.node_id)
    }

    pub(super) fn quorum(&self) -> &Quorum {
        &self.running.as_ref().unwrap().0
    }

    pub(super) fn raft(&self) -> &Raft<TypeConfig, StateMachine> {
        &self.quorum().0.raft
    }

    pub(super) fn identities(&self) -> &PeerIdentities {
        &self.quorum().0.quorum_check.latencies.identities
    }

    pub(super) fn is_leader(&self) -> bool {
        self.running.is_some() && self.quorum().0.publisher.current_state().quorum.active
    }
}

/// Polls until the condition is true, and panics after a timeout.
pub(super) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let poll = async {
        while !condition() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(timeout(Duration::from_secs(120), poll).await.is_ok(), "timed out until {what}");
}

async fn accept_peers(listener: TcpListener, quorum: Quorum, answer_delay: Duration) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        connections.spawn(serve_peer(stream, quorum.clone(), answer_delay));
    }
}

async fn serve_peer(mut stream: TcpStream, quorum: Quorum, answer_delay: Duration) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    loop {
        let mut frame = vec![0; stream.read_u32().await.ok()? as usize];
        stream.read_exact(&mut frame).await.ok()?;
        let frame = Bytes::from(frame);
        let key = Some(i16::from_be_bytes([frame[0], frame[1]])).filter(|key| *key >= APPEND)?;
        let version = i16::from_be_bytes([frame[2], frame[3]]);
        let body = quorum.answer_peer(key, version, frame.slice(10..)).await?;
        if !answer_delay.is_zero() {
            sleep(answer_delay).await;
        }
        let length = (body.len() as u32 + 4).to_be_bytes();
        stream.write_all(&[&length[..], &frame[4..8], &body[..]].concat()).await.ok()?;
    }
}
