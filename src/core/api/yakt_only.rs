//! Write requests between YAKt nodes for the HTTP API and for commands. Most have no equivalent in Kafka's
//! protocol: a broker registered without a process, a topic without partitions, a partition with its ISR and
//! leader. The others correspond to Kafka requests and call their `decide`.
//!
//! The active controller decides them like every Kafka request, with the same rules and records. Followers
//! forward them as JSON.
//!
//! A broker that is registered here is *sessionless*: it sends no heartbeats, is never fenced for silence,
//! and is changed only over HTTP. A BrokerRegistration request with the same id replaces it.

mod restore_topic;
mod update_sessionless_broker;
mod create_one_partition;
mod create_empty_topic;
mod migrate_to_kafka;
mod admit_diverged_broker;
mod add_remove_replicas;
pub mod required_acls;
mod dry_run;
mod register_sessionless_broker;
mod restore_scram_credential;
mod change_moves;
mod change_policy;
mod maintain_nodes;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::net::IpAddr;

use bytes::BytesMut;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{AllocateProducerIdsRequest, UnregisterBrokerRequest};
use serde::{Deserialize, Serialize};

use crate::api::broker_registration::parse_broker_host;
use crate::api::{AnyResponse, AnyWriteRequest, ApiResult, WriteRequest};
use crate::base::ids::{self, BrokerId, PARTITION_INDEX_MAX, PartitionIndex, TopicId, Uuid};
use crate::base::refusal::{self, Refusal};
use crate::image::{BrokerRegistration, Incarnation};
use crate::records::BrokerEndpoint;
use crate::rules::brokers::find_stray_replicas::ReplicasOnDisk;
use crate::rules::{Decision, DecisionContext};

pub use add_remove_replicas::ChangeReplicas;
pub use admit_diverged_broker::AdmitDivergedBroker;
pub use change_moves::{MovesAction, MovesRequest};
pub use change_policy::{PolicyAction, PolicyRequest};
pub use create_empty_topic::CreateEmptyTopic;
pub use create_one_partition::CreateOnePartition;
pub use dry_run::{DryRunRequest, DryRunResult};
pub use maintain_nodes::{MaintenanceAction, MaintenanceRequest};
pub use migrate_to_kafka::{MigrateToKafka, NewController};
pub use register_sessionless_broker::RegisterSessionlessBroker;
pub use required_acls::check_permission;
pub use restore_scram_credential::RestoreScramCredential;
pub use restore_topic::{RestoreTopic, RestoredPartition};
pub use update_sessionless_broker::{SessionlessStatus, UpdateSessionlessBroker};

/// A write request between YAKt nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum YaktRequest {
    /// Registers a sessionless broker.
    RegisterBroker(RegisterSessionlessBroker),
    /// Changes or unregisters a sessionless broker.
    ChangeBroker(UpdateSessionlessBroker),
    /// Creates a topic without partitions.
    CreateTopic(CreateEmptyTopic),
    /// Adds one partition to a topic.
    CreatePartition(CreateOnePartition),
    /// Begins a reassignment that adds or removes replicas.
    MoveReplicas(ChangeReplicas),
    /// Kafka's UnregisterBroker for any broker, registered over HTTP or Kafka's protocol.
    UnregisterBroker {
        /// The incarnation id of the broker.
        incarnation_id: Uuid,
    },
    /// Kafka's AllocateProducerIds.
    AllocateProducerIds {
        /// The incarnation id of the broker that gets the block.
        incarnation_id: Uuid,
    },
    /// Writes nothing. The response is sent when all earlier decisions are committed, and a majority has confirmed the leader.
    Nothing,
    /// It is handled like `Nothing`, but refused while registrations are blocked because a broker's log has diverged.
    Ready,
    /// Lists the replicas that a diverged broker would lose, or allows it to register.
    #[serde(rename = "LetGo")]
    AdmitDivergedBroker(AdmitDivergedBroker),
    /// Migrates to Kafka's controllers, which follow as observers.
    #[serde(rename = "HandBack")]
    MigrateToKafka(MigrateToKafka),
    /// Restores a deleted topic under its old id.
    #[serde(rename = "BringBack")]
    RestoreTopic(RestoreTopic),
    /// A dry run of a Kafka request; writes nothing.
    #[serde(rename = "Plan")]
    DryRun(DryRunRequest),
    /// Restores a user's SCRAM credential.
    #[serde(rename = "SetUser")]
    RestoreScramCredential(RestoreScramCredential),
}

/// The result of a [`YaktRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum YaktResponse {
    /// The broker that was registered or changed.
    Broker {
        /// Its incarnation id.
        incarnation_id: Uuid,
        /// Its id.
        broker_id: i32,
    },
    /// The topic that was created.
    Topic {
        /// Its id.
        topic_id: TopicId,
    },
    /// The partition that was created or changed.
    Partition {
        /// Its index.
        index: PartitionIndex,
    },
    /// The broker is unregistered.
    Unregistered,
    /// A block of producer ids.
    ProducerIds {
        /// Its first id.
        first: i64,
    },
    /// All earlier decisions are committed.
    Nothing,
    /// The replicas that the broker would lose.
    #[serde(rename = "LetGo")]
    StrayReplicas {
        /// The broker's replicas that this cluster does not assign to it, by topic.
        strays: Vec<ReplicasOnDisk>,
    },
    /// The migration to Kafka's controllers, or its checks.
    #[serde(rename = "HandedBack")]
    MigrationToKafka {
        /// The new controllers and their state.
        successors: Vec<NewController>,
        /// Why the migration is not possible, one sentence each.
        obstacles: Vec<String>,
        /// Whether the migration is done.
        is_done: bool,
        /// Whether it ends a decommission or a rebalance.
        #[serde(default)]
        ends_moves: bool,
        /// Whether the cluster has rules for topics, or protected topics.
        #[serde(default)]
        has_policy: bool,
        /// Whether it ends the demotion of a broker.
        #[serde(default)]
        ends_demotions: bool,
    },
    /// The topic was restored.
    #[serde(rename = "BroughtBack")]
    RestoredTopic {
        /// The partitions that were missing.
        partitions: Vec<PartitionIndex>,
    },
    /// The result of a dry run.
    Planned(DryRunResult),
    /// The request was refused.
    Refused {
        /// Kafka's error code.
        code: i16,
        /// The message.
        text: String,
    },
}

/// Who sends a [`YaktRequest`].
enum Senders {
    /// HTTP routes. They have further restrictions, since the request can do what Kafka refuses: a gap between
    /// partitions, for example.
    HttpRoutes,
    /// Commands whose user has the permissions of a controller.
    PrivilegedCommands,
    /// Commands of any user; its ACLs decide.
    Commands,
}

impl YaktRequest {
    fn allowed_senders(&self) -> Senders {
        match self {
            Self::RegisterBroker(_)
            | Self::ChangeBroker(_)
            | Self::CreateTopic(_)
            | Self::CreatePartition(_)
            | Self::MoveReplicas(_)
            | Self::UnregisterBroker { .. }
            | Self::AllocateProducerIds { .. }
            | Self::Nothing
            | Self::Ready
            | Self::DryRun(_) => Senders::HttpRoutes,
            Self::RestoreTopic(_) | Self::RestoreScramCredential(_) => Senders::PrivilegedCommands,
            Self::AdmitDivergedBroker(_) | Self::MigrateToKafka(_) => Senders::Commands,
        }
    }

    /// Whether only commands like `yakt restore` send it, never the HTTP API.
    pub fn is_command(&self) -> bool {
        !matches!(self.allowed_senders(), Senders::HttpRoutes)
    }

    /// Whether a client without the permissions of a controller may send it.
    pub fn is_open_to_clients(&self) -> bool {
        matches!(self.allowed_senders(), Senders::Commands)
    }

    /// Decides; see [`AnyWriteRequest::decide`].
    pub fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<YaktResponse>, Refusal> {
        match self {
            Self::RegisterBroker(request) => request.decide(ctx),
            Self::ChangeBroker(request) => request.decide(ctx),
            Self::CreateTopic(request) => request.decide(ctx),
            Self::CreatePartition(request) => request.decide(ctx),
            Self::MoveReplicas(request) => request.decide(ctx),
            Self::UnregisterBroker { incarnation_id } => {
                let (_, broker) = registered_broker(ctx, *incarnation_id)?;
                let request = UnregisterBrokerRequest::default().with_broker_id(broker.id);
                Ok(request.decide(ctx)?.map(|_| YaktResponse::Unregistered))
            }
            Self::AllocateProducerIds { incarnation_id } => {
                let map_closed_error = |refusal: Refusal| match refusal.code {
                    ResponseError::InvalidRequest => {
                        Refusal::new(ResponseError::StaleBrokerEpoch, refusal.text)
                    }
                    _ => refusal,
                };
                let (_, broker) =
                    registered_broker(ctx, *incarnation_id).map_err(map_closed_error)?;
                let request = AllocateProducerIdsRequest::default()
                    .with_broker_id(broker.id)
                    .with_broker_epoch(broker.epoch);
                let block = request.decide(ctx)?;
                Ok(block
                    .map(|block| YaktResponse::ProducerIds { first: block.producer_id_start.0 }))
            }
            Self::Nothing => Ok(Decision::answer(YaktResponse::Nothing)),
            Self::Ready => match ctx.soft_state.broker_logs.unresolved_divergence(ctx.image) {
                Some(diverged_broker) => Err(refusal::broker_has_diverged(diverged_broker)),
                None => Ok(Decision::answer(YaktResponse::Nothing)),
            },
            Self::AdmitDivergedBroker(request) => request.decide(ctx),
            Self::MigrateToKafka(request) => Ok(request.decide(ctx)),
            Self::RestoreTopic(request) => request.decide(ctx),
            Self::DryRun(request) => request.decide(ctx),
            Self::RestoreScramCredential(request) => request.decide(ctx),
        }
    }
}

impl AnyWriteRequest for YaktRequest {
    /// Authorizes the request here, against the state on which it is decided, whichever node received it.
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
        self.check(&ctx.view)?;
        Ok(self.decide(ctx)?.map(|response| Box::new(response) as Box<dyn AnyResponse>))
    }
    fn refuse(&self, refusal: &Refusal) -> Box<dyn AnyResponse> {
        Box::new(YaktResponse::refused(refusal))
    }
    fn needs_observer_positions(&self) -> bool {
        matches!(self, Self::MigrateToKafka(_))
    }
    fn needs_confirmation(&self) -> bool {
        matches!(self, Self::Nothing | Self::Ready | Self::DryRun(_))
    }
}

impl YaktResponse {
    /// Converts the result of a [`YaktRequest`] into its response or its error.
    pub fn of(result: ApiResult) -> Result<Self, Refusal> {
        let response = result.map_err(|(refusal, _)| refusal)?;
        match *response.into_any().downcast().map_err(|_| refusal::internal())? {
            Self::Refused { code, text } => {
                let code = ResponseError::try_from_code(code);
                Err(Refusal {
                    code: code.unwrap_or(ResponseError::UnknownServerError),
                    text: text.into(),
                })
            }
            other => Ok(other),
        }
    }

    /// The response for an error.
    pub fn refused(refusal: &Refusal) -> Self {
        Self::Refused { code: refusal.code(), text: refusal.text.to_string() }
    }
}

impl AnyResponse for YaktResponse {
    fn append_to(&self, _out: &mut BytesMut, _version: i16) -> anyhow::Result<()> {
        anyhow::bail!("responses to YAKt's own requests are not Kafka messages")
    }
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// The registered broker with this incarnation id.
fn registered_broker<'a>(
    ctx: &DecisionContext<'a>,
    incarnation_id: Uuid,
) -> Result<(&'a Incarnation, &'a BrokerRegistration), Refusal> {
    let incarnation = ctx.image.incarnation(incarnation_id);
    let incarnation = incarnation.ok_or_else(|| refusal::no_incarnation(incarnation_id))?;
    match ctx.image.broker(incarnation.broker_id) {
        Some(broker) if broker.incarnation_id == incarnation.id => Ok((incarnation, broker)),
        Some(broker) => Err(refusal::invalid_request(format!(
            "This registration of broker {} is CLOSED. Use its current internalUUID, {}.",
            broker.id.0,
            ids::base64(broker.incarnation_id)
        ))),
        None => Err(refusal::invalid_request(
            "The broker is CLOSED. POST /register_broker registers it again.",
        )),
    }
}

/// Kafka's error for an unknown topic id, with a message for the HTTP routes.
pub fn unknown_topic_uuid(id: impl std::fmt::Display) -> Refusal {
    let text = format!(
        "No topic has the id {id}. POST /get_topic_by_name returns the topicUUID for a name."
    );
    Refusal::new(refusal::unknown_topic_id().code, text)
}

fn check_partition_index(index: PartitionIndex) -> Result<(), Refusal> {
    if (0..=PARTITION_INDEX_MAX).contains(&index) {
        return Ok(());
    }
    Err(refusal::invalid_request(format!(
        "A partition's id must be from 0 to {PARTITION_INDEX_MAX}."
    )))
}

fn broker_ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

/// The endpoint of a broker at this address. Its listener name is the security protocol, as by default in
/// Kafka. Host and port must be given together; without them, the broker can have replicas but is not
/// returned to clients.
fn broker_endpoints(
    host: Option<&str>,
    port: Option<u16>,
    security_protocol: i16,
) -> Result<Vec<BrokerEndpoint>, Refusal> {
    let name = ids::security_protocol(security_protocol).ok_or_else(|| {
        refusal::invalid_registration(format!("No security protocol is {security_protocol}."))
    })?;
    match (host, port) {
        (None, None) => Ok(Vec::new()),
        (Some(host), Some(port)) if port > 0 => {
            let host = parse_broker_host(host)?;
            if host.parse().is_ok_and(|address: IpAddr| address.is_unspecified()) {
                return Err(refusal::invalid_registration(format!(
                    "{host} is every interface of a machine; clients need the one that they can connect to."
                )));
            }
            Ok(vec![BrokerEndpoint { name: name.to_owned(), host, port, security_protocol }])
        }
        _ => Err(refusal::invalid_registration(
            "A broker that can be reached has a host and a port above 0; one for placement only has \
             neither.",
        )),
    }
}
