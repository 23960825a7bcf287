//! Encodes a Metadata response straight from the rows of the image. The structs of kafka-protocol would take several
//! allocations for each partition, and many times the memory of the response.
//!
//! The rules stay in the parent module: this file asks them once for each broker, and keeps the results in a table. Error
//! rows, partitions whose lists do not fit into a row, and the partitions of version 0 are encoded from their structs. A
//! property test compares the bytes with those of the structs.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::protocol::Encodable;

use super::{
    ListedTopic, TopicOrError, is_replica_offline, leader_for_caller, listed_topics, partition_row,
    response_without_topics,
};
use crate::base::ids::BrokerId;
use crate::image::{NumberedPartition, NumberedReplica};
use crate::rules::ReadContext;
use crate::rules::brokers::client_endpoints::ReachableBrokers;
use crate::rules::configs::created_topic_configs::put_length;
use crate::rules::topics::topic_names;

// The first version with each field.
const IS_INTERNAL_SINCE: i16 = 1;
const OFFLINE_REPLICAS_SINCE: i16 = 5;
const LEADER_EPOCH_SINCE: i16 = 7;
const OPERATIONS_SINCE: i16 = 8;
/// Lengths are compact, and each struct ends with its tagged fields.
const COMPACT_SINCE: i16 = 9;
const TOPIC_ID_SINCE: i16 = 10;
const GENERAL_ERROR_SINCE: i16 = 13;
/// The last version with the authorized operations of the cluster.
const CLUSTER_OPERATIONS_UNTIL: i16 = 10;

const REPLICAS_MAX: usize = NumberedPartition::REPLICAS_MAX;
/// Most bytes of a partition without its broker ids: error, index, leader, epoch, and the lengths of three lists.
const PARTITION_FIELDS_BYTES_MAX: usize = 2 + 4 + 4 + 4 + 3 * 4;
/// Most bytes of a [`NumberedPartition`]: each replica can be in all three lists.
const PARTITION_BYTES_MAX: usize = PARTITION_FIELDS_BYTES_MAX + 3 * 4 * REPLICAS_MAX;
/// The bytes that are reserved for a partition. A replica that is offline is rarely in the ISR too.
const PARTITION_BYTES_RESERVED: usize = PARTITION_FIELDS_BYTES_MAX + 2 * 4 * REPLICAS_MAX;
/// Most bytes of a topic without its name and its partitions.
const TOPIC_FIELDS_BYTES_MAX: usize = 32;

/// The body of the response. After `partitions_max` partitions, topics have an error instead of partitions.
pub(super) fn encode_response(
    request: &MetadataRequest,
    view: &ReadContext<'_>,
    partitions_max: usize,
) -> anyhow::Result<Bytes> {
    let version = view.version;
    let is_compact = version >= COMPACT_SINCE;
    let reachable_brokers = ReachableBrokers::of(view);
    let topics = listed_topics(request, view, partitions_max);

    let without_topics = response_without_topics(request, view, &reachable_brokers);
    let topic_bytes: usize = topics.iter().map(reserved_bytes).sum();
    let capacity = without_topics.compute_size(version)? + topic_bytes + PARTITION_BYTES_MAX;
    let mut body = BytesMut::with_capacity(capacity);
    without_topics.encode(&mut body, version)?;

    // The topics replace the empty list, which these fields follow.
    let has_operations = (OPERATIONS_SINCE..=CLUSTER_OPERATIONS_UNTIL).contains(&version);
    let trailer_len = if has_operations { 4 } else { 0 }
        + if version >= GENERAL_ERROR_SINCE { 2 } else { 0 }
        + usize::from(is_compact);
    let trailer_start = body.len().saturating_sub(trailer_len);
    let trailer = body[trailer_start..].to_vec();
    body.truncate(trailer_start.saturating_sub(if is_compact { 1 } else { 4 }));

    let brokers = BrokerTable { view, reachable_brokers: &reachable_brokers, rows: Vec::new() };
    let mut encoder = TopicEncoder { body, version, brokers };
    encoder.put_array_length(topics.len())?;
    for topic in &topics {
        match topic {
            Ok(topic) => encoder.put_topic(topic)?,
            Err(error_row) => error_row.encode(&mut encoder.body, version)?,
        }
    }
    encoder.body.extend_from_slice(&trailer);
    Ok(encoder.body.freeze())
}

/// About the size of this topic in the response, so that the buffer is not copied while it grows.
fn reserved_bytes(topic: &TopicOrError<ListedTopic<'_>>) -> usize {
    TOPIC_FIELDS_BYTES_MAX
        + topic.as_ref().map_or(0, |listed| {
            listed.name.len() + listed.topic.partition_count() * PARTITION_BYTES_RESERVED
        })
}

struct TopicEncoder<'a> {
    body: BytesMut,
    version: i16,
    brokers: BrokerTable<'a>,
}

impl TopicEncoder<'_> {
    fn put_topic(&mut self, listed: &ListedTopic<'_>) -> anyhow::Result<()> {
        let ListedTopic { topic, name, authorized_operations } = *listed;
        let version = self.version;
        self.body.put_i16(0);
        if version >= COMPACT_SINCE {
            put_length(&mut self.body, name.len());
        } else {
            self.body.put_i16(i16::try_from(name.len())?);
        }
        self.body.extend_from_slice(name.as_bytes());
        if version >= TOPIC_ID_SINCE {
            self.body.extend_from_slice(topic.id().as_bytes());
        }
        if version >= IS_INTERNAL_SINCE {
            self.body.put_u8(u8::from(topic_names::is_internal(name)));
        }
        self.put_array_length(topic.partition_count())?;
        topic.try_for_each_partition(|partition| {
            // Version 0 removes unavailable replicas from the lists.
            if let Some(numbered_partition) = partition.numbered().filter(|_| version > 0) {
                self.put_partition(numbered_partition);
                return Ok(());
            }
            let BrokerTable { view, reachable_brokers, .. } = self.brokers;
            partition_row(partition, view, reachable_brokers).encode(&mut self.body, version)
        })?;
        if version >= OPERATIONS_SINCE {
            self.body.put_i32(authorized_operations);
        }
        if version >= COMPACT_SINCE {
            self.body.put_u8(0);
        }
        Ok(())
    }

    fn put_array_length(&mut self, length: usize) -> anyhow::Result<()> {
        if self.version >= COMPACT_SINCE {
            put_length(&mut self.body, length);
        } else {
            self.body.put_i32(i32::try_from(length)?);
        }
        Ok(())
    }

    /// This runs for each partition, so it grows the buffer once and then writes in place.
    #[inline]
    fn put_partition(&mut self, partition: NumberedPartition<'_>) {
        let (leader, error_code) = match partition.leader() {
            Some(number) => self.brokers.row(number).as_leader,
            None => leader_for_caller(None, self.brokers.view, self.brokers.reachable_brokers),
        };
        let mut replicas = [BrokerId(0); REPLICAS_MAX];
        let mut offline_replicas = [BrokerId(0); REPLICAS_MAX];
        let (mut replica_count, mut offline_count) = (0, 0);
        while let Some(NumberedReplica { broker, directory }) = partition.replica(replica_count) {
            let row = self.brokers.row(broker);
            replicas[replica_count] = row.id;
            replica_count += 1;
            if row.offline_directories.contains(directory) {
                offline_replicas[offline_count] = row.id;
                offline_count += 1;
            }
        }
        let mut isr = [BrokerId(0); REPLICAS_MAX];
        let mut isr_count = 0;
        for position in partition.isr_positions() {
            isr[isr_count] = replicas[usize::from(position)];
            isr_count += 1;
        }

        let start = self.body.len();
        self.body.extend_from_slice(&[0; PARTITION_BYTES_MAX]);
        let bytes = self.body.last_chunk_mut().expect("these bytes were just added");
        let mut out = PartitionBytes { bytes, len: 0, is_compact: self.version >= COMPACT_SINCE };
        out.put(error_code.to_be_bytes());
        out.put(partition.index().to_be_bytes());
        out.put(leader.0.to_be_bytes());
        if self.version >= LEADER_EPOCH_SINCE {
            out.put(partition.leader_epoch().to_be_bytes());
        }
        out.put_list(replicas, replica_count);
        out.put_list(isr, isr_count);
        if self.version >= OFFLINE_REPLICAS_SINCE {
            out.put_list(offline_replicas, offline_count);
        }
        if out.is_compact {
            out.put([0]);
        }
        let end = start + out.len;
        self.body.truncate(end);
    }
}

/// The space for one partition, of which `len` bytes are written.
struct PartitionBytes<'a> {
    bytes: &'a mut [u8; PARTITION_BYTES_MAX],
    len: usize,
    is_compact: bool,
}

impl PartitionBytes<'_> {
    #[inline]
    fn put<const N: usize>(&mut self, field: [u8; N]) {
        self.bytes[self.len..self.len + N].copy_from_slice(&field);
        self.len += N;
    }

    /// Writes the first `count` ids. It copies all of them, which needs no branch, and the next field overwrites the rest.
    #[inline]
    fn put_list(&mut self, ids: [BrokerId; REPLICAS_MAX], count: usize) {
        if self.is_compact {
            self.put([count as u8 + 1]);
        } else {
            self.put((count as i32).to_be_bytes());
        }
        let end = self.len + 4 * count;
        for id in ids {
            self.put(id.0.to_be_bytes());
        }
        self.len = end;
    }
}

/// What the response says of each broker, by its number in the image. A row is made when a partition first needs it.
struct BrokerTable<'a> {
    view: &'a ReadContext<'a>,
    reachable_brokers: &'a ReachableBrokers,
    rows: Vec<Option<BrokerRow>>,
}

#[derive(Clone)]
struct BrokerRow {
    id: BrokerId,
    /// The leader and the error code of a partition that this broker leads.
    as_leader: (BrokerId, i16),
    /// The directories whose replicas are offline.
    offline_directories: DirectoryNumbers,
}

impl BrokerTable<'_> {
    #[inline]
    fn row(&mut self, number: usize) -> &BrokerRow {
        if !matches!(self.rows.get(number), Some(Some(_))) {
            self.add_row(number);
        }
        self.rows[number].as_ref().expect("the row was just added")
    }

    #[cold]
    fn add_row(&mut self, number: usize) {
        let Self { view, reachable_brokers, .. } = *self;
        let id = view.image.numbered_broker(number);
        let mut offline_directories = DirectoryNumbers::default();
        for (position, directory) in (0..=u8::MAX).zip(view.image.numbered_directories(number)) {
            if is_replica_offline(id, directory, view, reachable_brokers) {
                offline_directories.insert(position);
            }
        }
        let as_leader = leader_for_caller(Some(id), view, reachable_brokers);
        self.rows.resize(self.rows.len().max(number + 1), None);
        self.rows[number] = Some(BrokerRow { id, as_leader, offline_directories });
    }
}

/// A set with one bit for each number of a directory.
#[derive(Clone, Default)]
struct DirectoryNumbers([u64; 4]);

impl DirectoryNumbers {
    fn insert(&mut self, number: u8) {
        self.0[usize::from(number / 64)] |= 1 << (number % 64);
    }

    #[inline]
    fn contains(&self, number: u8) -> bool {
        self.0[usize::from(number / 64)] >> (number % 64) & 1 == 1
    }
}

#[cfg(test)]
mod tests;
