//! Brokers without partitions. They find the leader, follow its log, register and send heartbeats, with Kafka's default times.
//!
//! They are those of `tests/gray_failures`: after a failure they ask the next controller for the leader, and not a random one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest, FetchRequest};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep, timeout};

use super::clients::connect;
use super::cluster::CLUSTER_ID;
use super::environment::{bind_socket, spawn};
use super::hosts::{Host, PORT};
use super::process::Process;
use super::safety::Observations;
use super::world;
use crate::features;
use crate::ids::{BrokerId, Epoch, METADATA_TOPIC_ID, Offset, Uuid};
use crate::locks::lock;
use crate::records::batch::{Batch, CutTail};
use crate::security::ConnectionSecurity;

/// `controller.quorum.request.timeout.ms`.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
const FETCH_WAIT_MS: i32 = 500;
const FETCH_BYTES: i32 = 8 << 20;
/// `broker.heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Half of `broker.session.timeout.ms`.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(4_500);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

struct Broker {
    host: Host,
    security: ConnectionSecurity,
    log: Mutex<FollowedLog>,
    observations: Arc<Mutex<Observations>>,
}

#[derive(Clone, Copy, Default)]
struct FollowedLog {
    leader: Option<Host>,
    leader_epoch: Epoch,
    end_offset: Offset,
    last_epoch: Epoch,
    high_watermark: Offset,
}

/// Starts a broker whose bootstrap servers are the first so many nodes.
pub(super) fn start(
    host: Host,
    server_count: usize,
    observations: Arc<Mutex<Observations>>,
) -> Arc<Process> {
    let (security, log) = (ConnectionSecurity::none(), Mutex::default());
    let broker = Broker { host, security, log, observations };
    let process = Process::new(host);
    process.spawn(async move {
        tokio::join!(broker.listen(), broker.follow_log(server_count), broker.keep_session())
    });
    process
}

/// Sends the first Fetch of a broker that starts to this follower, and nothing after it.
pub(super) fn ask_for_leader(host: Host, follower: Host) {
    let (log, observations) = Default::default();
    let broker = Broker { host, security: ConnectionSecurity::none(), log, observations };
    Process::new(host).spawn(async move { broker.fetch_from(follower).await.ok() });
}

impl Broker {
    /// Controllers take a broker whose port refuses connections for crashed. This one closes a connection at its first request.
    async fn listen(&self) {
        let listener = bind_socket(self.host.address()).and_then(|it| it.listen(1)).unwrap();
        while let Ok((mut stream, _)) = listener.accept().await {
            spawn(async move { stream.read_u8().await.ok() });
        }
    }

    async fn follow_log(&self, server_count: usize) {
        let mut servers = (1..=server_count).map(Host).cycle().skip(self.host.0);
        let mut named_leader = None;
        loop {
            let node = named_leader.or_else(|| servers.next()).expect("there is a server");
            named_leader = self.fetch_from(node).await.ok();
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Fetches for as long as this node leads. Returns the leader that it names then.
    async fn fetch_from(&self, node: Host) -> Result<Host> {
        let mut connection = timeout(FETCH_TIMEOUT, connect(&self.security, node)).await??;
        loop {
            let request = self.fetch_request();
            let sent_at = Instant::now();
            let mut response = timeout(FETCH_TIMEOUT, connection.send(17, &request)).await??;
            ensure!(sent_at.elapsed() <= FETCH_TIMEOUT, "the request has expired during a pause");
            let topic = response.responses.pop().context("the request is refused")?;
            let partition = topic.partitions.into_iter().next().context("it has no partition")?;
            let mut log = lock(&self.log);
            let leader = &partition.current_leader;
            if leader.leader_epoch >= log.leader_epoch {
                log.leader_epoch = leader.leader_epoch;
                log.leader = usize::try_from(leader.leader_id.0).ok().map(Host);
            }
            if partition.error_code != 0 {
                ensure!(leader.leader_epoch == log.leader_epoch, "the node knows no newer leader");
                return log.leader.context("there is no leader");
            }
            self.append(&mut log, partition);
        }
    }

    fn fetch_request(&self) -> FetchRequest {
        let log = *lock(&self.log);
        let partition = FetchPartition::default()
            .with_current_leader_epoch(log.leader_epoch)
            .with_fetch_offset(log.end_offset)
            .with_last_fetched_epoch(log.last_epoch)
            .with_partition_max_bytes(FETCH_BYTES)
            .with_replica_directory_id(self.directory_id());
        let topic =
            FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
        FetchRequest::default()
            .with_cluster_id(Some(CLUSTER_ID.into()))
            .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(self.host.id())))
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic])
    }

    /// A stock broker would end its process at each of these violations.
    fn append(&self, log: &mut FollowedLog, response: PartitionData) {
        let host = self.host;
        if response.diverging_epoch.epoch >= 0 {
            let end = response.diverging_epoch.end_offset;
            return world::fail("records", format_args!("{host} has to truncate its log to {end}"));
        }
        if response.snapshot_id.epoch >= 0 {
            (log.end_offset, log.last_epoch) =
                (response.snapshot_id.end_offset, response.snapshot_id.epoch);
            return;
        }
        // Kafka's brokers ignore a high watermark of -1, which means that it is unknown.
        let before = log.high_watermark;
        let after = if response.high_watermark < 0 { before } else { response.high_watermark };
        if after < before {
            world::fail(
                "high watermark",
                format_args!("{host} sees it fall from {before} to {after}"),
            );
        }
        log.high_watermark = after;
        let mut observed = lock(&self.observations);
        for batch in Batch::split(response.records.unwrap_or_default(), CutTail::Ignore).unwrap() {
            if batch.base_offset() != log.end_offset {
                world::fail("records", format_args!("{host} reads a gap at {}", log.end_offset));
            }
            observed.note_batch(host, &batch);
            (log.end_offset, log.last_epoch) = (batch.next_offset(), batch.epoch());
        }
        observed.broker_offsets.insert(host, log.end_offset);
    }

    async fn keep_session(&self) {
        let mut broker_epoch = None;
        loop {
            sleep(RETRY_PAUSE).await;
            let leader = lock(&self.log).leader;
            if let Some(leader) = leader {
                self.send_heartbeats(leader, &mut broker_epoch).await.ok();
            }
        }
    }

    /// Registers if necessary, and sends heartbeats until another node leads or a request fails.
    async fn send_heartbeats(&self, leader: Host, broker_epoch: &mut Option<i64>) -> Result<()> {
        let mut connection = timeout(HEARTBEAT_TIMEOUT, connect(&self.security, leader)).await??;
        if broker_epoch.is_none() {
            let request = self.registration();
            let response = timeout(HEARTBEAT_TIMEOUT, connection.send(4, &request)).await??;
            ensure!(response.error_code == 0, "the registration is refused");
            *broker_epoch = Some(response.broker_epoch);
        }
        while lock(&self.log).leader == Some(leader) {
            let request = BrokerHeartbeatRequest::default()
                .with_broker_id(BrokerId(self.host.id()))
                .with_broker_epoch(broker_epoch.expect("it is registered"))
                .with_current_metadata_offset(lock(&self.log).end_offset - 1)
                .with_want_fence(false);
            let response = timeout(HEARTBEAT_TIMEOUT, connection.send(1, &request)).await??;
            ensure!(response.error_code == 0, "the heartbeat is refused");
            sleep(if response.is_fenced { RETRY_PAUSE } else { HEARTBEAT_INTERVAL }).await;
        }
        Ok(())
    }

    fn registration(&self) -> BrokerRegistrationRequest {
        let listener = Listener::default()
            .with_name("PLAINTEXT".into())
            .with_host(self.host.address().ip().to_string().into())
            .with_port(PORT);
        let names = features::FEATURES.iter().map(|feature| feature.name);
        let feature = |name: &'static str| {
            Feature::default().with_name(name.into()).with_max_supported_version(i16::MAX)
        };
        BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(self.host.id()))
            .with_cluster_id(CLUSTER_ID.into())
            .with_incarnation_id(Uuid::from_u128(0x1_0000 + self.host.0 as u128))
            .with_listeners(vec![listener])
            .with_features(names.chain([features::METADATA_VERSION]).map(feature).collect())
            .with_log_dirs(vec![self.directory_id()])
    }

    fn directory_id(&self) -> Uuid {
        Uuid::from_u128(0x2_0000 + self.host.0 as u128)
    }
}
