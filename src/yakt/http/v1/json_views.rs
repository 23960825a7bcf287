//! Converts image types to JSON for `/v1`, with one struct for each kind of object. The records of the
//! original YAKt endpoints are in [`record_json`](super::super::legacy::record_json). The lists of topics and of
//! partitions have structs of their own.
//!
//! Secrets have no field here: salts, keys and token secrets are never read, and values of sensitive
//! configuration keys are null.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

use super::disks::BrokerDisksJson;
use yakt_core::base::ids::{BrokerId, ConfigResource, Endpoint, security_protocol};
use yakt_core::image::{
    BrokerRegistration, BrokerStatus, ConfigurationImage, ControllerRegistration, Image,
    Incarnation, Partition, PartitionView, ProducerBlock, QuotaEntity, Quotas, TopicView,
};
use yakt_core::records::{
    AccessControlEntryRecord, DelegationTokenRecord, UserScramCredentialRecord,
};

pub(in crate::http) use yakt_core::describe::resource_name_format::{
    config_key, id, mechanism, quota_key, resource_type,
};
use yakt_core::rules::configs::config_keys::is_secret;
use yakt_core::rules::maintenance::demotions::Demotions;

/// The name of a security protocol.
pub(crate) fn protocol_name(number: i16) -> String {
    security_protocol(number).map_or_else(|| number.to_string(), str::to_owned)
}

/// A listener as others reach it.
#[derive(Serialize, ToSchema)]
pub(crate) struct EndpointJson {
    /// Listener name.
    pub(crate) name: String,
    /// Host name or address.
    pub(crate) host: String,
    /// TCP port.
    pub(crate) port: u16,
    /// PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL; null where the log does not say.
    pub(crate) security_protocol: Option<String>,
}

impl From<&Endpoint> for EndpointJson {
    fn from(endpoint: &Endpoint) -> Self {
        Self {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: None,
        }
    }
}

/// Levels that a node supports of a feature.
#[derive(Serialize, ToSchema)]
pub(crate) struct SupportedJson {
    /// The lowest.
    min: i16,
    /// The highest.
    max: i16,
}

/// What a broker is at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum StatusJson {
    /// Registered over the Kafka protocol, and no heartbeat has unfenced it yet.
    Init,
    /// Fenced.
    Fenced,
    /// Unfenced.
    Alive,
    /// Unregistered.
    Closed,
}

impl From<BrokerStatus> for StatusJson {
    fn from(status: BrokerStatus) -> Self {
        match status {
            BrokerStatus::Init => Self::Init,
            BrokerStatus::Fenced => Self::Fenced,
            BrokerStatus::Alive => Self::Alive,
            BrokerStatus::Closed => Self::Closed,
        }
    }
}

/// A registered broker.
#[derive(Serialize, ToSchema)]
pub(crate) struct BrokerJson {
    /// Its id.
    id: i32,
    /// Offset of its registration.
    epoch: i64,
    /// New with each start of its process; the `internalUUID` of the original endpoints.
    incarnation_id: String,
    /// What it is at the moment.
    status: StatusJson,
    /// It may neither lead nor be in sync.
    fenced: bool,
    /// It is in a controlled shutdown.
    in_controlled_shutdown: bool,
    /// Registered over HTTP: it has no session and changes only over HTTP.
    sessionless: bool,
    /// Its rack.
    rack: Option<String>,
    /// Its listeners.
    endpoints: Vec<EndpointJson>,
    /// What it supports of each feature.
    features: BTreeMap<String, SupportedJson>,
    /// Its log directories that work.
    log_dirs: Vec<String>,
    /// Those it takes no new replicas into.
    cordoned_log_dirs: Vec<String>,
    /// How many replicas it has; only in `/v1/brokers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    replica_count: Option<usize>,
    /// How many partitions it leads; only in `/v1/brokers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_count: Option<usize>,
    /// How many of its replicas are not in sync, with those that a reassignment adds; only in `/v1/brokers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    out_of_sync_count: Option<usize>,
    /// When its registration changed last, milliseconds since 1970: for a fenced broker, when it was fenced. Only in `/v1/brokers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    changed_at: Option<i64>,
    /// Whether it leads only where no other replica is in sync; only in `/v1/brokers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    demoted: Option<bool>,
    /// By how many percent it leads more partitions than the average of the brokers that are alive and not demoted. Only in
    /// `/v1/brokers`, for such a broker, and if they lead any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) leader_skew_percent: Option<i64>,
    /// The same for its replicas, among all brokers that are alive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replica_skew_percent: Option<i64>,
    /// Its entry of `/v1/disks`; only in `/v1/brokers?sizes=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) disks: Option<Box<BrokerDisksJson>>,
}

impl BrokerJson {
    /// This broker with the numbers of its replicas and leaders.
    pub(crate) fn with_counts(
        self,
        image: &Image,
        broker: &BrokerRegistration,
        out_of_sync: usize,
    ) -> Self {
        Self {
            replica_count: Some(image.replica_count(broker.id)),
            leader_count: Some(image.leader_count(broker.id)),
            out_of_sync_count: Some(out_of_sync),
            changed_at: Some(broker.stamp.time),
            demoted: Some(Demotions::of(image).is_demoted(broker.id)),
            ..self
        }
    }

    pub(crate) fn new(
        image: &Image,
        broker: &BrokerRegistration,
        incarnation: Option<&Incarnation>,
    ) -> Self {
        let end_points = broker.end_points.iter().map(|endpoint| EndpointJson {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: Some(protocol_name(endpoint.security_protocol)),
        });
        let supported_features = broker.features.iter().map(|feature| {
            let range = SupportedJson {
                min: feature.min_supported_version,
                max: feature.max_supported_version,
            };
            (feature.name.clone(), range)
        });
        let default_status = if broker.fenced { StatusJson::Fenced } else { StatusJson::Alive };
        Self {
            id: broker.id.0,
            epoch: broker.epoch,
            incarnation_id: id(broker.incarnation_id),
            status: incarnation
                .map_or(default_status, |incarnation| image.status(incarnation).into()),
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
            sessionless: incarnation.is_some_and(|incarnation| incarnation.sessionless),
            rack: broker.rack.clone(),
            endpoints: end_points.collect(),
            features: supported_features.collect(),
            log_dirs: broker.log_dirs.iter().copied().map(id).collect(),
            cordoned_log_dirs: broker.cordoned_log_dirs.iter().flatten().copied().map(id).collect(),
            replica_count: None,
            leader_count: None,
            out_of_sync_count: None,
            changed_at: None,
            demoted: None,
            leader_skew_percent: None,
            replica_skew_percent: None,
            disks: None,
        }
    }
}

/// A registered controller.
#[derive(Serialize, ToSchema)]
pub(crate) struct ControllerJson {
    /// Its node id.
    id: i32,
    /// New with each start of its process.
    incarnation_id: String,
    /// Its listeners.
    endpoints: Vec<EndpointJson>,
}

impl From<&ControllerRegistration> for ControllerJson {
    fn from(controller: &ControllerRegistration) -> Self {
        let end_points = controller.end_points.iter().map(|endpoint| EndpointJson {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: Some(protocol_name(endpoint.security_protocol)),
        });
        Self {
            id: controller.id.0,
            incarnation_id: id(controller.incarnation_id),
            endpoints: end_points.collect(),
        }
    }
}

/// A topic with all that belongs to it.
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicDetailsJson {
    /// Its name.
    name: String,
    /// Its id.
    id: String,
    /// What was configured for it; sensitive values are null. Empty for a caller that may not describe configurations.
    config: BTreeMap<String, Option<String>>,
    /// Its partitions by index.
    pub(crate) partitions: Vec<PartitionJson>,
    /// How many it has; absent where all were asked for, as what follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) partition_count: Option<usize>,
    /// How many of them lack a leader or a replica, or move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unwell_count: Option<usize>,
    /// The index of the next partition. Pass it as from to get the next page; null: that was all.
    #[schema(required = true)]
    pub(crate) next: Option<i32>,
}

impl TopicDetailsJson {
    /// The topic without its partitions.
    pub(crate) fn new(image: &Image, topic: TopicView<'_>, has_config: bool) -> Self {
        let resource = ConfigResource::topic(topic.name());
        let config = image.config(&resource).filter(|_| has_config);
        Self {
            name: topic.name().to_owned(),
            id: id(topic.id()),
            config: config.map(|config| visible_configs(&resource, config)).unwrap_or_default(),
            partitions: Vec::new(),
            partition_count: None,
            unwell_count: None,
            next: None,
        }
    }
}

/// A partition.
#[derive(Serialize, ToSchema)]
pub(crate) struct PartitionJson {
    /// Name of its topic.
    topic: String,
    /// Id of its topic.
    topic_id: String,
    /// Its index.
    partition: i32,
    /// The broker that leads it; null: no leader.
    leader: Option<i32>,
    /// Grows with each change of the leader.
    leader_epoch: i32,
    /// Grows with each change.
    partition_epoch: i32,
    /// Brokers that hold it, the preferred leader first.
    replicas: Vec<i32>,
    /// Those in sync.
    isr: Vec<i32>,
    /// Those that may be elected though not in sync.
    elr: Vec<i32>,
    /// The last known eligible leader replicas.
    last_known_elr: Vec<i32>,
    /// Replicas that a reassignment adds.
    adding: Vec<i32>,
    /// Replicas that it takes away.
    removing: Vec<i32>,
    /// Log directory of each replica.
    directories: Vec<String>,
    /// Its leader was elected uncleanly and recovers.
    recovering: bool,
}

impl From<PartitionView<'_>> for PartitionJson {
    fn from(partition: PartitionView<'_>) -> Self {
        Self::new(partition.topic_name(), &partition.to_owned())
    }
}

impl PartitionJson {
    pub(crate) fn new(topic: &str, partition: &Partition) -> Self {
        Self {
            topic: topic.to_owned(),
            topic_id: id(partition.topic_id),
            partition: partition.index,
            leader: partition.leader.map(|leader| leader.0),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            replicas: raw_broker_ids(&partition.replicas),
            isr: raw_broker_ids(&partition.isr),
            elr: raw_broker_ids(&partition.elr),
            last_known_elr: raw_broker_ids(&partition.last_known_elr),
            adding: raw_broker_ids(&partition.adding),
            removing: raw_broker_ids(&partition.removing),
            directories: partition.directories.iter().copied().map(id).collect(),
            recovering: partition.recovering,
        }
    }
}

/// Broker ids as numbers.
pub(crate) fn raw_broker_ids(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

/// What was configured for a resource.
#[derive(Serialize, ToSchema)]
pub(crate) struct ConfigJson {
    /// topic, broker, client-metrics or group.
    resource_type: &'static str,
    /// Its name; empty: the default of all brokers.
    resource_name: String,
    /// The keys that are set; sensitive values are null.
    pub(super) config: BTreeMap<String, Option<String>>,
}

impl ConfigJson {
    pub(crate) fn new(resource: &ConfigResource, config: &ConfigurationImage) -> Self {
        Self {
            resource_type: resource_type(resource.kind),
            resource_name: resource.name.clone(),
            config: visible_configs(resource, config),
        }
    }
}

/// Keys and values; secret values are null.
fn visible_configs(
    resource: &ConfigResource,
    config: &ConfigurationImage,
) -> BTreeMap<String, Option<String>> {
    let pair = |(key, value): (&str, &str)| {
        (key.to_owned(), (!is_secret(resource.kind, key)).then(|| value.to_owned()))
    };
    config.iter().map(pair).collect()
}

/// Quotas of an entity.
#[derive(Serialize, ToSchema)]
pub(crate) struct QuotaJson {
    /// Its parts by type (user, client-id, ip); null: the default of that type.
    entity: BTreeMap<String, Option<String>>,
    /// Its quotas by key.
    quotas: BTreeMap<String, f64>,
}

impl QuotaJson {
    pub(crate) fn new(entity: &QuotaEntity, quotas: &Quotas) -> Self {
        Self { entity: entity.0.iter().cloned().collect(), quotas: quotas.clone() }
    }
}

/// A block of producer ids.
#[derive(Serialize, ToSchema)]
pub(crate) struct ProducerIdsJson {
    /// The broker that it was allocated to.
    broker_id: i32,
    /// The epoch it asked with.
    broker_epoch: i64,
    /// Its first id.
    first: i64,
    /// The first id behind it.
    next: i64,
}

impl From<&ProducerBlock> for ProducerIdsJson {
    fn from(block: &ProducerBlock) -> Self {
        Self {
            broker_id: block.broker_id.0,
            broker_epoch: block.broker_epoch,
            first: block.first,
            next: block.next,
        }
    }
}

/// An access control entry, with Kafka's numbers for types and operations.
#[derive(Serialize, ToSchema)]
pub(crate) struct AclJson {
    /// Its id.
    id: String,
    /// Number of its resource type.
    resource_type: i8,
    /// Name of its resource, or the prefix.
    resource_name: String,
    /// 3: literal, 4: prefixed.
    pattern_type: i8,
    /// The principal that it applies to.
    principal: String,
    /// From where; `*`: anywhere.
    host: String,
    /// Number of its operation.
    operation: i8,
    /// 2: denied, 3: allowed.
    permission_type: i8,
}

impl From<&AccessControlEntryRecord> for AclJson {
    fn from(acl: &AccessControlEntryRecord) -> Self {
        Self {
            id: id(acl.id),
            resource_type: acl.resource_type,
            resource_name: acl.resource_name.clone(),
            pattern_type: acl.pattern_type,
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }
    }
}

/// A user's SCRAM credential, without its salt and keys.
#[derive(Serialize, ToSchema)]
pub(crate) struct CredentialJson {
    /// The user.
    user: String,
    /// SCRAM-SHA-256 or SCRAM-SHA-512.
    mechanism: String,
    /// How often its hash is iterated.
    iterations: i32,
}

impl From<&UserScramCredentialRecord> for CredentialJson {
    fn from(credential: &UserScramCredentialRecord) -> Self {
        Self {
            user: credential.name.clone(),
            mechanism: mechanism(credential.mechanism),
            iterations: credential.iterations,
        }
    }
}

/// A delegation token, without its secret.
#[derive(Serialize, ToSchema)]
pub(crate) struct TokenJson {
    /// Its id.
    token_id: String,
    /// Its owner.
    owner: String,
    /// The principal that requested it.
    requester: String,
    /// The principals that may renew it.
    renewers: Vec<String>,
    /// When it was issued, milliseconds since 1970.
    issue_timestamp: i64,
    /// When it expires unless renewed.
    expiration_timestamp: i64,
    /// Until when it can be renewed.
    max_timestamp: i64,
}

impl From<&DelegationTokenRecord> for TokenJson {
    fn from(token: &DelegationTokenRecord) -> Self {
        Self {
            token_id: token.token_id.clone(),
            owner: token.owner.clone(),
            requester: token.requester.clone(),
            renewers: token.renewers.clone(),
            issue_timestamp: token.issue_timestamp,
            expiration_timestamp: token.expiration_timestamp,
            max_timestamp: token.max_timestamp,
        }
    }
}

/// The finalized level of a feature.
#[derive(Serialize, ToSchema)]
pub(crate) struct FeatureJson {
    /// Its name.
    pub(crate) name: String,
    /// Its level; 0 where it is gone.
    pub(crate) level: i16,
}
