//! Simulates many brokers that each have their own connections: one for heartbeats, and one that follows the end of the log.
//!
//! A broker learns the leader from its fetches, as a stock broker does. It keeps no metadata, and after each response it
//! continues at the high watermark. Heartbeats and fetches have a thread each, so that large responses delay no heartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use kafka_protocol::protocol::StrBytes;
use testkit::client::{Client, check_error_code};
use testkit::cluster::{Cluster, quorum_state};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, sleep, timeout};

use crate::fake_brokers::{Broker, HEARTBEAT_INTERVAL};
use crate::observer::{LogPosition, fetch_request, metadata_partition};

/// A stock broker waits half of its session for the response to a heartbeat.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(4_500);
/// `controller.quorum.request.timeout.ms`, and the time for which a Fetch can be parked.
const FETCH_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The shortest time between two fetches of a broker. All brokers share the cores of the controllers.
const FETCH_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// A response has one batch, or several up to this size.
const FETCH_BYTES_MAX: i32 = 64 * 1024;
/// All brokers together read no more than this on average: 1 Gbit/s.
const BYTES_PER_SECOND_MAX: f64 = 125e6;

/// Running brokers. Dropping the fleet stops them.
pub(crate) struct BrokerFleet {
    state: Arc<FleetState>,
    threads: Vec<oneshot::Sender<()>>,
}

struct FleetState {
    /// The id and the address of each controller.
    nodes: Vec<(i32, String)>,
    cluster_id: StrBytes,
    started_at: Instant,
    brokers: Vec<BrokerState>,
}

struct BrokerState {
    broker: Broker,
    /// The index of the controller that it takes for the leader.
    leader: AtomicUsize,
    metadata_offset: AtomicI64,
    /// When its last heartbeat was sent, from the start of the fleet.
    last_heartbeat_ms: AtomicU64,
    /// A silent broker keeps its connections, like one whose host has lost power.
    is_silent: AtomicBool,
    was_fenced: AtomicBool,
}

impl BrokerFleet {
    /// Sends the heartbeats of these brokers, which are registered and unfenced.
    pub(crate) async fn start(cluster: &mut Cluster<'_>, brokers: &[Broker]) -> Result<Self> {
        let leader = cluster.wait_for_leader().await?;
        let broker_state = |broker: &Broker| BrokerState {
            broker: *broker,
            leader: leader.into(),
            metadata_offset: broker.epoch.into(),
            last_heartbeat_ms: 0.into(),
            is_silent: false.into(),
            was_fenced: false.into(),
        };
        let state = Arc::new(FleetState {
            nodes: cluster.nodes.iter().map(|node| (node.id(), node.address.clone())).collect(),
            cluster_id: StrBytes::from_string(cluster.id.clone()),
            started_at: Instant::now(),
            brokers: brokers.iter().map(broker_state).collect(),
        });
        let threads = vec![spawn_thread(&state, send_heartbeats)];
        Ok(Self { state, threads })
    }

    /// Lets all brokers follow the log from its present end on.
    pub(crate) async fn follow_log(&mut self, cluster: &mut Cluster<'_>) -> Result<()> {
        let leader = cluster.wait_for_leader().await?;
        let quorum = quorum_state(&cluster.nodes[leader].address).await?;
        let position = LogPosition {
            leader_epoch: quorum.leader_epoch,
            offset: quorum.high_watermark,
            last_epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark,
        };
        let task = move |fleet, index| follow_log(fleet, index, position);
        self.threads.push(spawn_thread(&self.state, task));
        Ok(())
    }

    /// Makes these brokers send nothing more. Returns when the last of them has sent its last heartbeat.
    pub(crate) fn silence(&self, ids: &BTreeSet<i32>) -> Instant {
        let mut last_heartbeat_ms = 0;
        for state in self.state.brokers.iter().filter(|state| ids.contains(&state.broker.id.0)) {
            state.is_silent.store(true, Relaxed);
            last_heartbeat_ms = last_heartbeat_ms.max(state.last_heartbeat_ms.load(Relaxed));
        }
        self.state.started_at + Duration::from_millis(last_heartbeat_ms)
    }

    /// The number of brokers that were told that they are fenced.
    pub(crate) fn fenced_count(&self) -> usize {
        self.state.brokers.iter().filter(|state| state.was_fenced.load(Relaxed)).count()
    }
}

/// Runs a task for each broker on a new thread, until the result is dropped. They begin evenly within one heartbeat interval.
fn spawn_thread<F: Future<Output = ()> + Send + 'static>(
    state: &Arc<FleetState>,
    task: impl Fn(Arc<FleetState>, usize) -> F + Send + 'static,
) -> oneshot::Sender<()> {
    let (stop_sender, stop_receiver) = oneshot::channel();
    let state = Arc::clone(state);
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime can be made").block_on(async {
            let mut tasks = JoinSet::new();
            for index in 0..state.brokers.len() {
                let delay = HEARTBEAT_INTERVAL * index as u32 / state.brokers.len() as u32;
                let work = task(Arc::clone(&state), index);
                tasks.spawn(async move {
                    sleep(delay).await;
                    work.await;
                });
            }
            stop_receiver.await.ok();
        });
    });
    stop_sender
}

impl BrokerState {
    async fn wait_forever_if_silent(&self) {
        if self.is_silent.load(Relaxed) {
            std::future::pending::<()>().await;
        }
    }

    async fn send_heartbeat(&self, client: &mut Option<Client>, address: &str) -> Result<()> {
        let client = match client {
            Some(client) => client,
            None => client.insert(Client::connect(address).await?),
        };
        let offset = self.metadata_offset.load(Relaxed);
        let request = self.broker.heartbeat_request().with_current_metadata_offset(offset);
        let response = client.call_api(&request).await?;
        check_error_code(response.error_code)?;
        self.was_fenced.fetch_or(response.is_fenced, Relaxed);
        Ok(())
    }
}

async fn send_heartbeats(fleet: Arc<FleetState>, index: usize) {
    let state = &fleet.brokers[index];
    let (mut client, mut connected_node) = (None, usize::MAX);
    let mut ticks = tokio::time::interval(HEARTBEAT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        state.wait_forever_if_silent().await;
        let leader = state.leader.load(Relaxed);
        if std::mem::replace(&mut connected_node, leader) != leader {
            client = None;
        }
        state.last_heartbeat_ms.store(fleet.started_at.elapsed().as_millis() as u64, Relaxed);
        let heartbeat = state.send_heartbeat(&mut client, &fleet.nodes[leader].1);
        if !matches!(timeout(HEARTBEAT_TIMEOUT, heartbeat).await, Ok(Ok(()))) {
            client = None;
            ticks.reset_after(RETRY_DELAY);
        }
    }
}

async fn follow_log(fleet: Arc<FleetState>, index: usize, mut position: LogPosition) {
    let state = &fleet.brokers[index];
    let mut node = state.leader.load(Relaxed);
    loop {
        if let Ok(leader) = follow_node(&fleet, state, node, &mut position).await {
            node = leader;
        } else {
            sleep(RETRY_DELAY).await;
            node = (node + 1) % fleet.nodes.len();
        }
    }
}

/// Fetches from one controller until that names another leader, whose index is returned.
async fn follow_node(
    fleet: &FleetState,
    state: &BrokerState,
    node: usize,
    position: &mut LogPosition,
) -> Result<usize> {
    let mut client = timeout(FETCH_TIMEOUT, Client::connect(&fleet.nodes[node].1)).await??;
    loop {
        state.wait_forever_if_silent().await;
        let started_at = Instant::now();
        let request =
            fetch_request(&fleet.cluster_id, state.broker.id.0, *position, FETCH_BYTES_MAX);
        let response = timeout(FETCH_TIMEOUT, client.call_api(&request)).await??;
        let partition = metadata_partition(response)?;
        if partition.error_code != 0 {
            let leader = &partition.current_leader;
            position.leader_epoch = position.leader_epoch.max(leader.leader_epoch);
            let index = fleet.nodes.iter().position(|(id, _)| *id == leader.leader_id.0);
            return index.context("no leader is known");
        }
        let snapshot = &partition.snapshot_id;
        if snapshot.epoch >= 0 {
            (position.offset, position.last_epoch) = (snapshot.end_offset, snapshot.epoch);
        } else if partition.high_watermark > position.offset {
            // A leader has a high watermark only after it has committed a record of its own epoch.
            position.offset = partition.high_watermark;
            position.last_epoch = position.leader_epoch;
        }
        position.high_watermark = position.offset;
        state.leader.store(node, Relaxed);
        state.metadata_offset.fetch_max(position.offset - 1, Relaxed);
        let bytes = partition.records.as_ref().map_or(0, |records| records.len());
        drop(partition);
        let pause = (bytes * fleet.brokers.len()) as f64 / BYTES_PER_SECOND_MAX;
        let pause = Duration::from_secs_f64(pause).max(FETCH_INTERVAL_MIN);
        tokio::time::sleep_until((started_at + pause).into()).await;
    }
}
