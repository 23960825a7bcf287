//! Clients that write, ask for the status and change the voters, over the Kafka protocol. A write sets the quota of a new user.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{
    AddRaftVoterRequest, AlterClientQuotasRequest, RemoveRaftVoterRequest,
};
use kafka_protocol::protocol::Request;
use tokio::task::JoinHandle;

use super::cluster::CLUSTER_ID;
use super::hosts::{Host, PORT};
use super::process::Process;
use super::safety::Observations;
use super::world;
use crate::client::kafka_client::KafkaClient;
use crate::controller::cluster_health_monitor::{
    DESCRIBE_QUORUM_VERSION, HealthAnswer, health_question,
};
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::Uuid;
use yakt_core::base::locks::lock;
use yakt_core::health::HealthAssessment;

/// The names of all users and of short-lived topics begin with this. The timeline leaves out their lines.
pub(super) const NAME_PREFIX: &str = "write-";
/// A write of this size needs a large packet.
pub(super) const LARGE_PACKET_BYTES: usize = 2_000;
/// A longer time without an acknowledged write is noted in the timeline.
const NOTED_GAP: Duration = Duration::from_secs(2);
const IDLE_CONNECTIONS_MAX: usize = 4;

/// Each method sends its request at once, from the host of the clients. Clones share their connections.
#[derive(Clone)]
pub(super) struct Clients(Arc<ClientsInner>);

struct ClientsInner {
    process: Arc<Process>,
    security: ConnectionSecurity,
    idle_connections: Mutex<BTreeMap<Host, Vec<KafkaClient>>>,
    write_count: AtomicU64,
    observations: Arc<Mutex<Observations>>,
}

pub(super) async fn connect(security: &ConnectionSecurity, node: Host) -> Result<KafkaClient> {
    KafkaClient::connect(security, &(node.address().ip().to_string(), PORT)).await
}

impl Clients {
    pub(super) fn new(observations: Arc<Mutex<Observations>>) -> Self {
        Self(Arc::new(ClientsInner {
            process: Process::new(Host::CLIENTS),
            security: ConnectionSecurity::none(),
            idle_connections: Mutex::default(),
            write_count: AtomicU64::new(0),
            observations,
        }))
    }

    /// A number that no other name has.
    pub(super) fn next_number(&self) -> u64 {
        self.0.write_count.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a write of about this size to a node. The result is its error code; `None`: there is no response.
    pub(super) fn write(&self, node: Host, bytes: usize) -> JoinHandle<Option<i16>> {
        let number = self.next_number();
        let name = format!("{NAME_PREFIX}{number}{}", "x".repeat(bytes));
        let (began_at, observations) = (world::elapsed(), Arc::clone(&self.0.observations));
        self.send(node, 1, quota_request([name.clone()], 1), move |response| {
            let (code, now) = (response.entries[0].error_code, world::elapsed());
            let message = response.entries[0].error_message.as_deref().unwrap_or_default();
            let is_outcome_unknown = message.contains("may or may not");
            let mut observed = lock(&observations);
            if code == 0 {
                let (newest_began_at, acknowledged_at) = observed.last_write;
                if now - acknowledged_at > NOTED_GAP {
                    let gap = now - acknowledged_at;
                    world::note(Host::CLIENTS, format_args!("a write succeeds after {gap:.1?}"));
                }
                observed.last_write = (newest_began_at.max(began_at), now);
                observed.acknowledged_writes.push(name);
            } else if code == ResponseError::NotController.code() && !is_outcome_unknown {
                observed.rejected_writes.push(name);
            }
            code
        })
    }

    /// Writes a megabyte. The names repeat, so the log grows by that much, and the state by at most four times that.
    pub(super) fn write_megabyte(&self, node: Host) -> JoinHandle<Option<i16>> {
        let number = self.next_number();
        let name = |part| format!("{NAME_PREFIX}{}-{part}{}", number % 4, "x".repeat(31_000));
        lock(&self.0.observations).burst_megabytes += 1;
        self.send(node, 1, quota_request((0..32).map(name), number + 1), |it| {
            it.entries[0].error_code
        })
    }

    /// The health as this node judges it.
    pub(super) fn status(&self, node: Host) -> JoinHandle<Option<Option<HealthAssessment>>> {
        self.send(node, DESCRIBE_QUORUM_VERSION, health_question(), |response| {
            HealthAnswer::from_response(&response).map(|answer| answer.assessment)
        })
    }

    /// Asks a node to add a voter. The result is the error code.
    pub(super) fn add_voter(&self, node: Host, voter: Host, id: Uuid) -> JoinHandle<Option<i16>> {
        let listener = Listener::default()
            .with_name("CONTROLLER".into())
            .with_host(voter.name().into())
            .with_port(PORT);
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(Some(CLUSTER_ID.into()))
            .with_timeout_ms(30_000)
            .with_voter_id(voter.id())
            .with_voter_directory_id(id)
            .with_listeners(vec![listener]);
        self.send(node, 0, request, |response| response.error_code)
    }

    /// Asks a node to remove a voter. The result is the error code.
    pub(super) fn remove_voter(
        &self,
        node: Host,
        voter: Host,
        id: Uuid,
    ) -> JoinHandle<Option<i16>> {
        let request = RemoveRaftVoterRequest::default()
            .with_cluster_id(Some(CLUSTER_ID.into()))
            .with_voter_id(voter.id())
            .with_voter_directory_id(id);
        self.send(node, 0, request, |response| response.error_code)
    }

    /// Sends any request, and passes its response to `read`.
    pub(super) fn send<R, T>(
        &self,
        node: Host,
        version: i16,
        request: R,
        read: impl FnOnce(R::Response) -> T + Send + 'static,
    ) -> JoinHandle<Option<T>>
    where
        R: Request<Response: Send> + Send + Sync + 'static,
        T: Send + 'static,
    {
        let clients = Arc::clone(&self.0);
        self.0.process.spawn(async move {
            let idle_connection = lock(&clients.idle_connections).entry(node).or_default().pop();
            let mut connection = match idle_connection {
                Some(connection) => connection,
                None => connect(&clients.security, node).await.ok()?,
            };
            let Ok(response) = connection.send(version, &request).await else {
                // The other connections to this node have probably failed, too.
                let _connections = lock(&clients.idle_connections).remove(&node);
                return None;
            };
            let mut idle_connections = lock(&clients.idle_connections);
            let connections = idle_connections.entry(node).or_default();
            connections.extend((connections.len() < IDLE_CONNECTIONS_MAX).then_some(connection));
            Some(read(response))
        })
    }
}

fn quota_request(users: impl IntoIterator<Item = String>, rate: u64) -> AlterClientQuotasRequest {
    let entry = |user: String| {
        let entity = EntityData::default()
            .with_entity_type("user".into())
            .with_entity_name(Some(user.into()));
        let op = OpData::default().with_key("producer_byte_rate".into()).with_value(rate as f64);
        EntryData::default().with_entity(vec![entity]).with_ops(vec![op])
    };
    AlterClientQuotasRequest::default().with_entries(users.into_iter().map(entry).collect())
}
