//! Model brokers, with Kafka's default times. Their disks, partition logs and rules of replication are those of `tests/sim/broker_data`.
//!
//! | file | what a broker does there |
//! |---|---|
//! | `metadata_log` | It finds the leader, and follows its log and snapshots. |
//! | `session` | It registers, sends heartbeats, and shuts down. |
//! | `replication` | It appends, copies and acknowledges records, and changes ISRs. |
//! | `listener` | It answers the controller's queries for its logs. |
//!
//! `acknowledged_records` checks that no leader loses records.

mod acknowledged_records;
mod listener;
mod metadata_log;
mod replication;
mod session;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kafka_protocol::messages::alter_partition_request::TopicData;

use self::acknowledged_records::AcknowledgedRecords;
pub(super) use self::replication::ROUND_TIME;
use super::hosts::Host;
use super::process::Process;
use super::safety::Observations;
use super::world;
use crate::broker_data_sim::disk::Disk;
use crate::broker_data_sim::leadership::Leadership;
use crate::broker_data_sim::partition_log::PartitionLog;
use crate::broker_data_sim::replication::PartitionKey;
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::{BrokerEpoch, BrokerId, Epoch, Offset};
use yakt_core::base::locks::lock;
use yakt_core::image::Image;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Half of `broker.session.timeout.ms`.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(4_500);

/// All brokers, whether they run or not.
pub(super) struct Brokers {
    states: BTreeMap<Host, Mutex<BrokerState>>,
    records: Mutex<AcknowledgedRecords>,
    observations: Arc<Mutex<Observations>>,
    security: ConnectionSecurity,
}

struct BrokerState {
    disk: Disk,
    /// The state at the end of its metadata log.
    image: Image,
    /// The newest epoch of the quorum that it knows.
    leader_epoch: Epoch,
    start_count: u64,
    memory: BrokerMemory,
}

/// What a new process begins without.
#[derive(Default)]
struct BrokerMemory {
    process: Option<Arc<Process>>,
    leader: Option<Host>,
    high_watermark: Option<Offset>,
    epoch: Option<BrokerEpoch>,
    /// Whether it has created its logs, and reported their directory.
    is_ready: bool,
    /// When it was first unfenced. From then on it leads and follows.
    serving_since: Option<Duration>,
    is_stopping: bool,
    leaderships: BTreeMap<PartitionKey, Leadership>,
    /// It repeats these parts of AlterPartition until it knows their outcome.
    isr_changes: BTreeMap<PartitionKey, TopicData>,
}

/// One of the brokers, for its tasks.
#[derive(Clone)]
struct Broker {
    host: Host,
    all: Arc<Brokers>,
}

impl Brokers {
    pub(super) fn new(observations: Arc<Mutex<Observations>>) -> Arc<Self> {
        let state = |host: Host| BrokerState {
            disk: Disk::new(BrokerId(host.id()), 1),
            image: Image::default(),
            leader_epoch: 0,
            start_count: 0,
            memory: BrokerMemory::default(),
        };
        let states = Host::BROKERS.map(|host| (host, Mutex::new(state(host)))).into();
        let (records, security) = (Mutex::default(), ConnectionSecurity::none());
        Arc::new(Self { states, records, observations, security })
    }

    /// Starts a broker with these bootstrap servers. An earlier process is killed.
    pub(super) fn start(self: &Arc<Self>, host: Host, servers: Vec<Host>) -> Arc<Process> {
        let (process, mut state) = (Process::new(host), self.state(host));
        let memory = BrokerMemory { process: Some(Arc::clone(&process)), ..Default::default() };
        if let Some(earlier_process) = std::mem::replace(&mut state.memory, memory).process {
            earlier_process.kill();
            if state.disk.clean_shutdown_epoch.is_none() {
                lock(&self.records).crashed_brokers.insert(BrokerId(host.id()));
            }
        }
        state.start_count += 1;
        state.disk.logs.values_mut().for_each(PartitionLog::reload);
        let broker = Broker { host, all: Arc::clone(self) };
        process.spawn(broker.clone().listen());
        process.spawn(broker.clone().follow_log(servers));
        process.spawn(broker.clone().keep_session());
        process.spawn(broker.replicate());
        process
    }

    /// Begins a controlled shutdown.
    pub(super) fn terminate(&self, host: Host) {
        self.state(host).memory.is_stopping = true;
    }

    pub(super) fn lose_unflushed_data(&self, host: Host) {
        self.state(host).disk.lose_unflushed_data(100, now_ms());
        lock(&self.records).damaged_brokers.insert(BrokerId(host.id()));
    }

    pub(super) fn replace_disk(&self, host: Host) {
        let mut state = self.state(host);
        state.disk.replace();
        (state.image, state.leader_epoch) = (Image::default(), 0);
        lock(&self.records).damaged_brokers.insert(BrokerId(host.id()));
    }

    /// The time since the last process of this broker was first unfenced.
    pub(super) fn serving_time(&self, host: Host) -> Duration {
        self.state(host).memory.serving_since.map_or(Duration::ZERO, |it| world::elapsed() - it)
    }

    /// How many records were acknowledged, and how many of them were lost in faults that Kafka does not survive either.
    pub(super) fn record_counts(&self) -> (usize, usize) {
        let records = lock(&self.records);
        (records.acknowledged_count, records.lost_count)
    }

    fn state(&self, host: Host) -> MutexGuard<'_, BrokerState> {
        lock(&self.states[&host])
    }
}

/// Sends the first Fetch of a broker that starts to this follower, and nothing after it.
pub(super) fn ask_for_leader(host: Host, follower: Host) {
    let broker = Broker { host, all: Brokers::new(Arc::default()) };
    Process::new(host).spawn(async move { broker.fetch_from(follower).await.ok() });
}

impl Broker {
    fn id(&self) -> BrokerId {
        BrokerId(self.host.id())
    }

    fn state(&self) -> MutexGuard<'_, BrokerState> {
        self.all.state(self.host)
    }

    fn report(&self, check: &'static str, text: &str) {
        lock(&self.all.observations).fail_in_one_log(check, &format!("{} {text}", self.host));
    }
}

fn now_ms() -> i64 {
    world::elapsed().as_millis() as i64
}
