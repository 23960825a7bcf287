//! Why a record cannot be applied.

use crate::base::ids::{BrokerEpoch, BrokerId, Offset, PartitionIndex, TopicId, Uuid, base64};
use crate::records::DecodeError;

/// The record contradicts the image. This never happens in a valid log: it means corruption or a bug, and the
/// process stops. The image is then inconsistent and must be dropped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The batch does not begin where the image ends.
    #[error("a batch begins at offset {found}, but {expected} comes next")]
    NotNext {
        /// The offset that comes next.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// The batch cannot be read.
    #[error("a batch cannot be read: {0}")]
    Unreadable(String),
    /// No broker is registered under this id.
    #[error("broker {} is not registered", .0.0)]
    UnknownBroker(BrokerId),
    /// No controller is registered under this id.
    #[error("controller {} is not registered", .0.0)]
    UnknownController(BrokerId),
    /// The record has another epoch than the broker's registration.
    #[error("broker {} has epoch {expected}, the record says {found}", .broker.0)]
    BrokerEpoch {
        /// Which broker.
        broker: BrokerId,
        /// Its epoch in the image.
        expected: BrokerEpoch,
        /// The epoch in the record.
        found: BrokerEpoch,
    },
    /// A listener has no name or an unknown security protocol.
    #[error("node {} has a listener without a name or with an unknown protocol", .0.0)]
    BadListener(BrokerId),
    /// A topic of this name or id is there already.
    #[error("topic {0} exists already")]
    TopicExists(String),
    /// The topic name is longer than Kafka allows.
    #[error("the name of topic {} is too long", base64(*.0))]
    NameTooLong(TopicId),
    /// No topic has this id.
    #[error("no topic has the id {}", base64(*.0))]
    UnknownTopic(TopicId),
    /// No topic has this name.
    #[error("no topic is named {0}")]
    UnknownTopicName(String),
    /// The topic has no partition with this index.
    #[error("topic {} has no partition {}", base64(*.0), .1)]
    UnknownPartition(TopicId, PartitionIndex),
    /// The number of directories differs from that of the replicas, or the index is negative.
    #[error("partition {} of topic {} is malformed", .1, base64(*.0))]
    BadPartition(TopicId, PartitionIndex),
    /// A field has a value that the record does not define.
    #[error("{0} cannot be {1}")]
    BadField(&'static str, i64),
    /// This release does not support the feature's level.
    #[error("feature {0} has no level {1}")]
    BadFeatureLevel(String, i16),
    /// The next producer id must never decrease.
    #[error("the next producer id goes from {expected_above} back to {found}")]
    ProducerIdNotRising {
        /// The next id in the image.
        expected_above: i64,
        /// The next id in the record.
        found: i64,
    },
    /// No access control entry has this id.
    #[error("no access control entry has the id {}", base64(*.0))]
    UnknownAcl(Uuid),
    /// The user has no credential of this mechanism.
    #[error("user {0} has no SCRAM credential of mechanism {1}")]
    UnknownCredential(String, i8),
    /// Begin inside a metadata transaction, or End or Abort outside of one.
    #[error("{0} does not fit the metadata transaction's state")]
    TransactionOrder(&'static str),
    /// The record changes existing state; snapshots contain only complete objects.
    #[error("{0} is not allowed in a snapshot")]
    NotInSnapshots(&'static str),
}

impl From<DecodeError> for ApplyError {
    fn from(error: DecodeError) -> Self {
        Self::Unreadable(error.to_string())
    }
}
