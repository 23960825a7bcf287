//! The value of a record in a batch, and the version in which it is written.
//!
//! The encoding: frame version 1, then the record's number and version as unsigned varints, then the body, and nothing after it
//! (`MetadataRecordSerde`, 4.3.1).

use bytes::BytesMut;

use super::field_codec::{self, DecodeError, EncodeError, MessageCodec, RecordReader};
use super::record_table::{BrokerRegistrationChangeRecord, Record, RegisterBrokerRecord};
use crate::base::features::gate;

/// The only frame version there is.
const FRAME_VERSION: u32 = 1;

impl RegisterBrokerRecord {
    /// The size of its value in the newest version, without encoding it. Errors as [`Record::encode`].
    pub(crate) fn value_size(&self) -> Result<usize, EncodeError> {
        // The frame version, this record's number and its version take one byte each.
        const HEADER_BYTES: usize = 3;
        let version = Self::SCHEMA.version_max;
        self.check_encodable(version).map(|()| HEADER_BYTES + self.encoded_size(version))
    }
}

impl Record {
    /// Appends the encoded value in the version for `metadata_version`. On an error nothing is appended: a
    /// string longer than [`STRING_BYTES_MAX`](crate::base::ids::STRING_BYTES_MAX), a field that is set but does
    /// not exist in the version, or a record that needs a higher metadata.version.
    pub fn encode(&self, metadata_version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
        self.encode_version(self.version_at(metadata_version)?, out)
    }

    /// Appends the encoded value in this version. Errors as [`Record::encode`].
    pub fn encode_version(&self, version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
        self.check_encodable(version)?;
        self.write_value(version, out);
        Ok(())
    }

    /// Decodes a record's value as strictly as Kafka: a version above the newest known one is tried with the
    /// newest layout, and leftover bytes are an error.
    pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        let mut input = RecordReader::new(value);
        let (key, version) = read_header(&mut input)?;
        let record = Self::read_body(key, &mut input, version)?;
        input.expect_end().map_err(|error| error.with_field_context(record.name()))?;
        Ok(record)
    }

    /// The version of an encoded value.
    pub fn version_of(value: &[u8]) -> Result<i16, DecodeError> {
        read_header(&mut RecordReader::new(value)).map(|(_, version)| version)
    }

    /// The version in which Kafka 4.4.0 writes this record with this finalized `metadata_version`
    /// (`MetadataVersion.registerBrokerRecordVersion` and the like). A BrokerRegistrationChange gets the
    /// lowest version that has all fields that are set. An error if brokers with that metadata.version could
    /// not read it.
    pub fn version_at(&self, metadata_version: i16) -> Result<i16, EncodeError> {
        let (version, required_level) = self.version_and_min_level(metadata_version);
        if metadata_version < required_level {
            return Err(EncodeError::new(format!(
                "{} v{version} needs metadata.version {required_level}, but {metadata_version} is finalized",
                self.name()
            )));
        }
        Ok(version)
    }

    /// The version to write, and the lowest metadata.version that allows it. The match names every record, so
    /// a new one does not compile until its metadata.version is given.
    fn version_and_min_level(&self, metadata_version: i16) -> (i16, i16) {
        match self {
            Self::RegisterBroker(_) => (register_broker_version(metadata_version), gate::NONE),
            Self::Partition(_) | Self::PartitionChange(_) => {
                (partition_record_version(metadata_version), gate::NONE)
            }
            Self::BrokerRegistrationChange(change) => registration_change_version(change),
            Self::ZkMigrationState(_) => (0, gate::ZOOKEEPER_MIGRATION),
            Self::UserScramCredential(_) | Self::RemoveUserScramCredential(_) => (0, gate::SCRAM),
            Self::BeginTransaction(_) | Self::EndTransaction(_) | Self::AbortTransaction(_) => {
                (0, gate::TRANSACTIONS)
            }
            Self::DelegationToken(_) | Self::RemoveDelegationToken(_) => {
                (0, gate::DELEGATION_TOKENS)
            }
            Self::RegisterController(_) => (0, gate::CONTROLLER_REGISTRATION),
            Self::ClearElr(_) => (0, gate::ELR),
            Self::UnregisterController(_) => (0, gate::CONTROLLER_UNREGISTRATION),
            Self::UnregisterBroker(_)
            | Self::FenceBroker(_)
            | Self::UnfenceBroker(_)
            | Self::Topic(_)
            | Self::RemoveTopic(_)
            | Self::Config(_)
            | Self::FeatureLevel(_)
            | Self::ClientQuota(_)
            | Self::ProducerIds(_)
            | Self::AccessControlEntry(_)
            | Self::RemoveAccessControlEntry(_)
            | Self::NoOp(_) => (0, gate::NONE),
        }
    }

    /// Checks whether the record can be written in this version.
    pub(crate) fn check_encodable(&self, version: i16) -> Result<(), EncodeError> {
        let check_result = if (0..=self.version_max()).contains(&version) {
            self.check_body(version)
        } else {
            Err(EncodeError::new("no such version"))
        };
        check_result
            .map_err(|error| error.with_field_context(format_args!("{} v{version}", self.name())))
    }

    /// The size of the encoded value in this version.
    pub(crate) fn value_size(&self, version: i16) -> usize {
        let header = field_codec::unsigned_varint_size(FRAME_VERSION)
            + field_codec::unsigned_varint_size(self.key() as u32)
            + field_codec::unsigned_varint_size(version as u32);
        header + self.body_size(version)
    }

    /// Appends the encoded value; [`Record::check_encodable`] must have accepted this version.
    pub(crate) fn write_value(&self, version: i16, out: &mut BytesMut) {
        field_codec::put_unsigned_varint(out, FRAME_VERSION);
        field_codec::put_unsigned_varint(out, self.key() as u32);
        field_codec::put_unsigned_varint(out, version as u32);
        self.write_body(version, out);
    }
}

/// The record's number and version, which precede its body.
pub(super) fn read_header(input: &mut RecordReader<'_>) -> Result<(u32, i16), DecodeError> {
    let frame = input.read_unsigned_varint()?;
    if frame != FRAME_VERSION {
        return Err(DecodeError::new(format!("unknown frame version {frame}")));
    }
    let key = input.read_unsigned_varint()?;
    let version = input.read_unsigned_varint()?;
    let version = i16::try_from(version)
        .map_err(|_| DecodeError::new(format!("record version {version} is too large")))?;
    Ok((key, version))
}

/// `MetadataVersion.registerBrokerRecordVersion`, 4.3.1.
fn register_broker_version(metadata_version: i16) -> i16 {
    match metadata_version {
        ..gate::ZOOKEEPER_MIGRATION => 1,
        gate::ZOOKEEPER_MIGRATION..gate::DIRECTORIES => 2,
        gate::DIRECTORIES..gate::CORDONED_DIRECTORIES => 3,
        gate::CORDONED_DIRECTORIES.. => 4,
    }
}

/// `MetadataVersion.partitionRecordVersion` and `partitionChangeRecordVersion`, 4.3.1.
fn partition_record_version(metadata_version: i16) -> i16 {
    match metadata_version {
        ..gate::DIRECTORIES => 0,
        gate::DIRECTORIES..gate::ELR => 1,
        gate::ELR.. => 2,
    }
}

/// An empty change means that a broker's last directory went offline: Kafka writes the empty directory list
/// as version 2 (`ClusterControlManager.handleDirectoriesOffline`).
fn registration_change_version(change: &BrokerRegistrationChangeRecord) -> (i16, i16) {
    if change.cordoned_log_dirs.is_some() {
        (3, gate::CORDONED_DIRECTORIES)
    } else if !change.log_dirs.is_empty() {
        (2, gate::DIRECTORIES)
    } else if change.in_controlled_shutdown != 0 {
        (1, gate::NONE)
    } else if change.fenced != 0 {
        (0, gate::NONE)
    } else {
        (2, gate::DIRECTORIES)
    }
}
