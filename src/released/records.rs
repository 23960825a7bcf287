//! The released record type: the 27 metadata records of Kafka 4.4.0.
//!
//! Programs match on [`Record`] and construct its structs, so neither can get a variant or a field. Decisions return it too. It
//! has no codec of its own: it is converted to and from the type of the log (`records/current.rs`).

use bytes::BytesMut;

use crate::records::current::MetadataRecord;
use crate::records::{DecodeError, EncodeError, FieldValue};

// The structs that Kafka has not changed since.
pub use crate::records::current::{
    AbortTransactionRecord, AccessControlEntryRecord, BeginTransactionRecord, BrokerEndpoint,
    BrokerFeature, BrokerRegistrationChangeRecord, ClearElrRecord, ClientQuotaRecord, ConfigRecord,
    ControllerEndpoint, ControllerFeature, DelegationTokenRecord, EndTransactionRecord, EntityData,
    FeatureLevelRecord, FenceBrokerRecord, NoOpRecord, PartitionChangeRecord, PartitionRecord,
    ProducerIdsRecord, RegisterBrokerRecord, RegisterControllerRecord,
    RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord, RemoveTopicRecord,
    RemoveUserScramCredentialRecord, TopicRecord, UnfenceBrokerRecord, UnregisterBrokerRecord,
    UnregisterControllerRecord, UserScramCredentialRecord, ZkMigrationStateRecord, schemas,
};

/// Generates [`Record`] and its conversions from rows with the variant and its struct.
macro_rules! released_records {
    ($( $(#[$about:meta])* $variant:ident $record:ident )*) => {
        /// One metadata record.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Record {
            $( $(#[$about])* $variant($record), )*
        }

        $(
            impl From<$record> for Record {
                fn from(record: $record) -> Self {
                    Self::$variant(record)
                }
            }
        )*

        impl From<Record> for MetadataRecord {
            #[allow(clippy::useless_conversion, reason = "a struct is shared until Kafka changes it")]
            fn from(record: Record) -> Self {
                match record { $( Record::$variant(record) => Self::$variant(record.into()), )* }
            }
        }

        impl Record {
            /// The record without the fields that Kafka has added since. An error for a type that it has added since.
            #[allow(clippy::useless_conversion, reason = "a struct is shared until Kafka changes it")]
            #[allow(unreachable_patterns, reason = "Kafka may add a type")]
            pub(crate) fn from_current(record: MetadataRecord) -> Result<Self, DecodeError> {
                match record {
                    $( MetadataRecord::$variant(record) => Ok(Self::$variant(record.into())), )*
                    newer => Err(DecodeError::unknown_record(newer.key().into())),
                }
            }

            /// Kafka's name of the record, for example `PartitionRecord`.
            pub fn name(&self) -> &'static str {
                match self { $( Self::$variant(_) => stringify!($record), )* }
            }
        }
    };
}

released_records! {
    /// Registers a broker: a new registration, or its state in a snapshot.
    RegisterBroker RegisterBrokerRecord
    /// Removes a broker's registration.
    UnregisterBroker UnregisterBrokerRecord
    /// Creates a topic without partitions.
    Topic TopicRecord
    /// Sets a whole partition, epochs included: a new one, or its state in a snapshot.
    Partition PartitionRecord
    /// Sets one configuration key of a resource.
    Config ConfigRecord
    /// Changes a partition. An absent field means no change; the partition epoch always increases.
    PartitionChange PartitionChangeRecord
    /// Fences a broker; written only before Kafka 3.3.
    FenceBroker FenceBrokerRecord
    /// Unfences a broker; written only before Kafka 3.3.
    UnfenceBroker UnfenceBrokerRecord
    /// Removes a topic with its partitions and its configuration.
    RemoveTopic RemoveTopicRecord
    /// Sets a delegation token: a new, renewed or expired one.
    DelegationToken DelegationTokenRecord
    /// Sets a user's SCRAM credential.
    UserScramCredential UserScramCredentialRecord
    /// Sets a feature's finalized level; 0 removes the feature.
    FeatureLevel FeatureLevelRecord
    /// Sets one quota key of an entity.
    ClientQuota ClientQuotaRecord
    /// Allocates a block of producer ids.
    ProducerIds ProducerIdsRecord
    /// Changes a broker's registration.
    BrokerRegistrationChange BrokerRegistrationChangeRecord
    /// Adds an access control entry.
    AccessControlEntry AccessControlEntryRecord
    /// Removes an access control entry.
    RemoveAccessControlEntry RemoveAccessControlEntryRecord
    /// Changes nothing except the end offset.
    NoOp NoOpRecord
    /// Progress of the migration from ZooKeeper; without effect in 4.x.
    ZkMigrationState ZkMigrationStateRecord
    /// Removes a user's SCRAM credential.
    RemoveUserScramCredential RemoveUserScramCredentialRecord
    /// Begins a metadata transaction: the following records take effect only when it ends.
    BeginTransaction BeginTransactionRecord
    /// Ends the transaction: its records take effect.
    EndTransaction EndTransactionRecord
    /// Aborts the transaction: its records never take effect.
    AbortTransaction AbortTransactionRecord
    /// Removes a delegation token.
    RemoveDelegationToken RemoveDelegationTokenRecord
    /// Registers a controller.
    RegisterController RegisterControllerRecord
    /// Clears the eligible leader replicas of one topic, or of all topics if the name is empty.
    ClearElr ClearElrRecord
    /// Removes a controller's registration.
    UnregisterController UnregisterControllerRecord
}

impl Record {
    /// Kafka's number of the record type.
    pub fn key(&self) -> i16 {
        self.to_current().key()
    }

    /// The highest version that YAKt knows.
    pub fn version_max(&self) -> i16 {
        self.to_current().version_max()
    }

    /// The fields of this version, by name, without secrets.
    pub fn show(&self, version: i16) -> Vec<(&'static str, FieldValue)> {
        self.to_current().show(version)
    }

    /// Appends the encoded value in the version for `metadata_version`. On an error nothing is appended.
    pub fn encode(&self, metadata_version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
        self.to_current().encode(metadata_version, out)
    }

    /// Appends the encoded value in this version. On an error nothing is appended.
    pub fn encode_version(&self, version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
        self.to_current().encode_version(version, out)
    }

    /// Decodes a record's value as strictly as Kafka.
    pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        Self::from_current(MetadataRecord::decode(value)?)
    }

    /// The version of an encoded value.
    pub fn version_of(value: &[u8]) -> Result<i16, DecodeError> {
        MetadataRecord::version_of(value)
    }

    /// The version in which Kafka writes this record with this finalized `metadata_version`. An error if brokers with that
    /// metadata.version could not read it.
    pub fn version_at(&self, metadata_version: i16) -> Result<i16, EncodeError> {
        self.to_current().version_at(metadata_version)
    }

    /// A copy in the type of the log. Fields that Kafka has added since have their defaults.
    pub(crate) fn to_current(&self) -> MetadataRecord {
        self.clone().into()
    }
}
