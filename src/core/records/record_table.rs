//! The record table: Kafka 4.4.0's 27 metadata records, one row per field.
//!
//! `record_macros.rs` explains the format. A new field needs one row; `tests/it/schemas.rs` compares the table with
//! Kafka's schemas.

use super::display_value::FieldValue;
use super::field_codec::{self, DecodeError, EncodeError, FieldCodec, MessageCodec, RecordReader};
use super::record_macros::{
    self, FieldSchema, Nullable, Schema, message, or_zero, records, tag_of,
};
use crate::base::ids::{BrokerId, Secret, Uuid};

records! {
    /// Registers a broker: a new registration, or its state in a snapshot.
    0 RegisterBroker RegisterBrokerRecord 0..=4 {
        0+         broker_id: BrokerId,
        2+         is_migrating_zk_broker: bool,
        0+         incarnation_id: Uuid,
        0+         broker_epoch: i64,
        0+         end_points: Vec<BrokerEndpoint>,
        0+         features: Vec<BrokerFeature>,
        /// None means no rack; Kafka's default is the empty string.
        0+         rack: Option<String> = Some(String::new()),
        0+         fenced: bool = true,
        1+         in_controlled_shutdown: bool,
        3+ (tag 0) log_dirs: Vec<Uuid>,
        /// None: the broker has not reported any yet.
        4+ (tag 1) cordoned_log_dirs: Option<Vec<Uuid>> = None,
    }
    /// Removes a broker's registration.
    1 UnregisterBroker UnregisterBrokerRecord 0..=0 {
        0+ broker_id: BrokerId,
        0+ broker_epoch: i64,
    }
    /// Creates a topic without partitions.
    2 Topic TopicRecord 0..=0 {
        0+ name: String,
        0+ topic_id: Uuid,
    }
    /// Sets a whole partition, epochs included: a new one, or its state in a snapshot.
    3 Partition PartitionRecord 0..=2 {
        0+         partition_id: i32 = -1,
        0+         topic_id: Uuid,
        0+         replicas: Vec<BrokerId>,
        0+         isr: Vec<BrokerId>,
        0+         removing_replicas: Vec<BrokerId>,
        0+         adding_replicas: Vec<BrokerId>,
        /// -1: leaderless.
        0+         leader: BrokerId = BrokerId(-1),
        0+         leader_epoch: i32 = -1,
        0+         partition_epoch: i32 = -1,
        /// Parallel to the replicas, or empty.
        1+         directories: Vec<Uuid>,
        0+ (tag 0) leader_recovery_state: i8,
        2+ (tag 1) eligible_leader_replicas: Option<Vec<BrokerId>> = None,
        2+ (tag 2) last_known_elr: Option<Vec<BrokerId>> = None,
    }
    /// Sets one configuration key of a resource.
    4 Config ConfigRecord 0..=0 {
        /// See [`crate::base::ids::ConfigKind`].
        0+ resource_type: i8,
        0+ resource_name: String,
        0+ name: String,
        /// None deletes the key; Kafka's default is the empty string.
        0+ value: Option<String> = Some(String::new()),
    }
    /// Changes a partition. An absent field means no change; the partition epoch always increases.
    5 PartitionChange PartitionChangeRecord 0..=2 {
        0+         partition_id: i32 = -1,
        0+         topic_id: Uuid,
        0+ (tag 0) isr: Option<Vec<BrokerId>> = None,
        /// -2: no change; -1: no leader from now on. Any other value also increases the leader epoch.
        0+ (tag 1) leader: i32 = -2,
        0+ (tag 2) replicas: Option<Vec<BrokerId>> = None,
        0+ (tag 3) removing_replicas: Option<Vec<BrokerId>> = None,
        0+ (tag 4) adding_replicas: Option<Vec<BrokerId>> = None,
        /// -1: no change.
        0+ (tag 5) leader_recovery_state: i8 = -1,
        2+ (tag 6) eligible_leader_replicas: Option<Vec<BrokerId>> = None,
        2+ (tag 7) last_known_elr: Option<Vec<BrokerId>> = None,
        1+ (tag 8) directories: Option<Vec<Uuid>> = None,
    }
    /// Fences a broker; written only before Kafka 3.3.
    7 FenceBroker FenceBrokerRecord 0..=0 {
        0+ id: BrokerId,
        0+ epoch: i64,
    }
    /// Unfences a broker; written only before Kafka 3.3.
    8 UnfenceBroker UnfenceBrokerRecord 0..=0 {
        0+ id: BrokerId,
        0+ epoch: i64,
    }
    /// Removes a topic with its partitions and its configuration.
    9 RemoveTopic RemoveTopicRecord 0..=0 {
        0+ topic_id: Uuid,
    }
    /// Sets a delegation token: a new, renewed or expired one.
    10 DelegationToken DelegationTokenRecord 0..=0 {
        /// Principals have the form `User:alice`.
        0+ owner: String,
        0+ requester: String,
        0+ renewers: Vec<String>,
        0+ issue_timestamp: i64,
        0+ max_timestamp: i64,
        0+ expiration_timestamp: i64,
        0+ token_id: String,
    }
    /// Sets a user's SCRAM credential.
    11 UserScramCredential UserScramCredentialRecord 0..=0 {
        0+ name: String,
        0+ mechanism: i8,
        0+ salt: Secret,
        0+ stored_key: Secret,
        0+ server_key: Secret,
        0+ iterations: i32,
    }
    /// Sets a feature's finalized level; 0 removes the feature.
    12 FeatureLevel FeatureLevelRecord 0..=0 {
        0+ name: String,
        0+ feature_level: i16,
    }
    /// Sets one quota key of an entity.
    14 ClientQuota ClientQuotaRecord 0..=0 {
        0+ entity: Vec<EntityData>,
        0+ key: String,
        0+ value: f64,
        /// Removes the key; the value is then ignored.
        0+ remove: bool,
    }
    /// Allocates a block of producer ids.
    15 ProducerIds ProducerIdsRecord 0..=0 {
        0+ broker_id: BrokerId,
        0+ broker_epoch: i64 = -1,
        /// The first id after the block.
        0+ next_producer_id: i64,
    }
    /// Changes a broker's registration.
    17 BrokerRegistrationChange BrokerRegistrationChangeRecord 0..=3 {
        0+         broker_id: BrokerId,
        0+         broker_epoch: i64,
        /// -1: unfenced; 0: no change; 1: fenced.
        0+ (tag 0) fenced: i8,
        /// 0: no change; 1: the broker is shutting down.
        1+ (tag 1) in_controlled_shutdown: i8,
        /// Empty: no change.
        2+ (tag 2) log_dirs: Vec<Uuid>,
        /// None: no change.
        3+ (tag 3) cordoned_log_dirs: Option<Vec<Uuid>> = None,
    }
    /// Adds an access control entry.
    18 AccessControlEntry AccessControlEntryRecord 0..=0 {
        0+ id: Uuid,
        0+ resource_type: i8,
        0+ resource_name: String,
        0+ pattern_type: i8,
        0+ principal: String,
        0+ host: String,
        0+ operation: i8,
        0+ permission_type: i8,
    }
    /// Removes an access control entry.
    19 RemoveAccessControlEntry RemoveAccessControlEntryRecord 0..=0 {
        0+ id: Uuid,
    }
    /// Changes nothing except the end offset.
    20 NoOp NoOpRecord 0..=0 {}
    /// Progress of the migration from ZooKeeper; without effect in 4.x.
    21 ZkMigrationState ZkMigrationStateRecord 0..=0 {
        0+ zk_migration_state: i8,
    }
    /// Removes a user's SCRAM credential.
    22 RemoveUserScramCredential RemoveUserScramCredentialRecord 0..=0 {
        0+ name: String,
        0+ mechanism: i8,
    }
    /// Begins a metadata transaction: the following records take effect only when it ends.
    23 BeginTransaction BeginTransactionRecord 0..=0 {
        0+ (tag 0) name: Option<String> = None,
    }
    /// Ends the transaction: its records take effect.
    24 EndTransaction EndTransactionRecord 0..=0 {}
    /// Aborts the transaction: its records never take effect.
    25 AbortTransaction AbortTransactionRecord 0..=0 {
        0+ (tag 0) reason: Option<String> = None,
    }
    /// Removes a delegation token.
    26 RemoveDelegationToken RemoveDelegationTokenRecord 0..=0 {
        0+ token_id: String,
    }
    /// Registers a controller.
    27 RegisterController RegisterControllerRecord 0..=0 {
        0+ controller_id: BrokerId,
        0+ incarnation_id: Uuid,
        0+ zk_migration_ready: bool,
        0+ end_points: Vec<ControllerEndpoint>,
        0+ features: Vec<ControllerFeature>,
    }
    /// Clears the eligible leader replicas of one topic, or of all topics if the name is empty.
    28 ClearElr ClearElrRecord 0..=0 {
        0+ topic_name: String,
    }
    /// Removes a controller's registration.
    29 UnregisterController UnregisterControllerRecord 0..=0 {
        0+ controller_id: BrokerId,
    }
}

message! {
    /// A listener of a broker.
    BrokerEndpoint 0..=4 {
        0+ name: String,
        0+ host: String,
        0+ port: u16,
        0+ security_protocol: i16,
    }
}

message! {
    /// The range of a feature that a broker supports.
    BrokerFeature 0..=4 {
        0+ name: String,
        0+ min_supported_version: i16,
        0+ max_supported_version: i16,
    }
}

message! {
    /// A listener of a controller.
    ControllerEndpoint 0..=0 {
        0+ name: String,
        0+ host: String,
        0+ port: u16,
        0+ security_protocol: i16,
    }
}

message! {
    /// The range of a feature that a controller supports.
    ControllerFeature 0..=0 {
        0+ name: String,
        0+ min_supported_version: i16,
        0+ max_supported_version: i16,
    }
}

message! {
    /// One part of a quota entity: a user, a client id or an address.
    EntityData 0..=0 {
        0+ entity_type: String,
        /// None means the default entity of that type; Kafka's default value is the empty string.
        0+ entity_name: Option<String> = Some(String::new()),
    }
}

/// The schemas: all records by number, then the elements of their arrays.
pub fn schemas() -> impl Iterator<Item = Schema> {
    RECORD_SCHEMAS.iter().copied().chain([
        BrokerEndpoint::SCHEMA,
        BrokerFeature::SCHEMA,
        ControllerEndpoint::SCHEMA,
        ControllerFeature::SCHEMA,
        EntityData::SCHEMA,
    ])
}
