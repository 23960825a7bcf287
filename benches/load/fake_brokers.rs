//! Simulates brokers at the protocol level: they register, send heartbeats, and are unfenced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use futures::future::try_join_all;
use kafka_protocol::messages::{AllocateProducerIdsRequest, BrokerHeartbeatRequest, BrokerId};
use kafka_protocol::protocol::StrBytes;
use testkit::broker::{BrokerIdentity, heartbeat_request, register};
use testkit::client::{Client, check_error_code};
use testkit::cluster::{Cluster, Environment, Subject, find_leader_id};
use tokio::task::JoinHandle;

/// Between two heartbeats of a broker; the default of both.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Connections over which brokers are registered.
const REGISTRATION_CONNECTIONS: usize = 10;
/// Heartbeats until a broker must be unfenced.
const ATTEMPTS_MAX: usize = 1_000;
/// Between two of them.
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// Brokers 1, 2, … Dropping the fleet stops their heartbeats.
pub(crate) struct FakeBrokers {
    brokers: Vec<Broker>,
    /// Those that send no heartbeat any more.
    stopped_brokers: StoppedBrokers,
    heartbeat_task: JoinHandle<()>,
}

type StoppedBrokers = Arc<Mutex<BTreeSet<BrokerId>>>;

/// A broker as its controller knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Broker {
    pub(crate) id: BrokerId,
    pub(crate) epoch: i64,
}

impl Broker {
    /// A request of this broker's for a block of producer ids.
    pub(crate) fn producer_ids_request(self) -> AllocateProducerIdsRequest {
        AllocateProducerIdsRequest::default().with_broker_id(self.id).with_broker_epoch(self.epoch)
    }

    /// This broker's heartbeat request.
    pub(crate) fn heartbeat_request(self) -> BrokerHeartbeatRequest {
        heartbeat_request(self.id, self.epoch)
    }
}

/// As [`Cluster::start`], with so many brokers that are registered, unfenced and send heartbeats.
pub(crate) async fn start<'a>(
    env: &'a Environment,
    subject: Subject,
    nodes: usize,
    extra_properties: &str,
    brokers: i32,
) -> Result<(Cluster<'a>, FakeBrokers)> {
    let mut cluster = Cluster::start(env, subject, nodes, extra_properties).await?;
    let fake_brokers = FakeBrokers::register(&mut cluster, 1..=brokers).await?;
    Ok((cluster, fake_brokers))
}

impl FakeBrokers {
    /// Registers brokers of these ids, and returns when all are unfenced. Several at a time: the
    /// first session must not be over before the last begins.
    pub(crate) async fn register(
        cluster: &mut Cluster<'_>,
        ids: RangeInclusive<i32>,
    ) -> Result<Self> {
        Self::register_in_racks(cluster, ids, 0).await
    }

    /// The same with racks: that of a broker is the remainder of its id. With 0 racks it has none.
    pub(crate) async fn register_in_racks(
        cluster: &mut Cluster<'_>,
        ids: RangeInclusive<i32>,
        rack_count: i32,
    ) -> Result<Self> {
        let leader = cluster.wait_for_leader().await?;
        let address = &cluster.nodes[leader].address;
        let groups = (0..REGISTRATION_CONNECTIONS)
            .map(|first_index| ids.clone().skip(first_index).step_by(REGISTRATION_CONNECTIONS));
        let registrations =
            groups.map(|group| register_brokers(address, &cluster.id, group, rack_count));
        let mut brokers: Vec<Broker> = try_join_all(registrations).await?.concat();
        brokers.sort_unstable_by_key(|broker| broker.id);
        let addresses =
            cluster.nodes.iter().map(|node| (node.id(), node.address.clone())).collect();
        let stopped_brokers = StoppedBrokers::default();
        let heartbeat_task =
            tokio::spawn(send_heartbeats(addresses, brokers.clone(), Arc::clone(&stopped_brokers)));
        Ok(Self { brokers, stopped_brokers, heartbeat_task })
    }

    /// Sends a broker's last heartbeat now, and returns when it was sent.
    pub(crate) async fn stop_heartbeats(&self, broker: Broker, address: &str) -> Result<Instant> {
        lock_stopped_brokers(&self.stopped_brokers).insert(broker.id);
        let mut client = Client::connect(address).await?;
        // A heartbeat that was in flight when the broker stopped is ordered before this one.
        tokio::time::sleep(RETRY_DELAY).await;
        let sent_at = Instant::now();
        check_error_code(client.call_api(&broker.heartbeat_request()).await?.error_code)?;
        Ok(sent_at)
    }

    /// All of them, in the order of their ids.
    pub(crate) fn brokers(&self) -> &[Broker] {
        &self.brokers
    }

    /// One of the brokers.
    pub(crate) fn broker(&self, index: usize) -> Broker {
        self.brokers[index % self.brokers.len()]
    }
}

impl Drop for FakeBrokers {
    fn drop(&mut self) {
        self.heartbeat_task.abort();
    }
}

/// Registers brokers one after another over one connection, then unfences them.
async fn register_brokers(
    address: &str,
    cluster_id: &str,
    ids: impl Iterator<Item = i32>,
    rack_count: i32,
) -> Result<Vec<Broker>> {
    let mut client = Client::connect(address).await?;
    let mut brokers = Vec::new();
    for id in ids {
        let rack = id.checked_rem(rack_count).map(|it| StrBytes::from_string(format!("rack-{it}")));
        let request = BrokerIdentity::random(id, 30_000 + id as u16)
            .registration_request(cluster_id, client.versions().supported_features())
            .with_rack(rack);
        brokers.push(Broker { id: BrokerId(id), epoch: register(&mut client, &request).await? });
    }
    for broker in &brokers {
        unfence_broker(&mut client, *broker).await?;
    }
    Ok(brokers)
}

async fn unfence_broker(client: &mut Client, broker: Broker) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let response = client.call_api(&broker.heartbeat_request()).await?;
        check_error_code(response.error_code)?;
        if !response.is_fenced {
            return Ok(());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    bail!("broker {} stays fenced", broker.id.0)
}

/// Keeps every session alive at whichever controller leads. Where none does, the sessions run.
async fn send_heartbeats(
    addresses: BTreeMap<i32, String>,
    brokers: Vec<Broker>,
    stopped_brokers: StoppedBrokers,
) {
    let mut client = None;
    // A pause after each heartbeat would add the timer's delay once for each broker.
    let mut ticks = tokio::time::interval(HEARTBEAT_INTERVAL / brokers.len() as u32);
    for broker in brokers.iter().cycle() {
        ticks.tick().await;
        if lock_stopped_brokers(&stopped_brokers).contains(&broker.id) {
            continue;
        }
        if client.is_none() {
            client = connect_to_leader(&addresses).await;
        }
        let Some(connection) = &mut client else { continue };
        let response = connection.call_api(&broker.heartbeat_request()).await;
        if !response.is_ok_and(|response| response.error_code == 0) {
            client = None;
        }
    }
}

fn lock_stopped_brokers(stopped_brokers: &StoppedBrokers) -> MutexGuard<'_, BTreeSet<BrokerId>> {
    stopped_brokers.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn connect_to_leader(addresses: &BTreeMap<i32, String>) -> Option<Client> {
    let leader_id = find_leader_id(addresses.values()).await?;
    Client::connect(addresses.get(&leader_id)?).await.ok()
}
