//! Generates invalid `Fetch` and `FetchSnapshot` requests. The log contents are compared after every request anyway.

use anyhow::Result;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchSnapshotRequest, TopicName};
use uuid::Uuid;
use yakt_core::base::ids::{METADATA_TOPIC, METADATA_TOPIC_ID};

use super::{Generator, str_bytes};
use crate::encoded_request::EncodedRequest;

/// The first version that names topics by their ids; older ones cannot ask for this one.
const TOPIC_ID_VERSION_MIN: i16 = 13;

/// Fetch.
pub(crate) fn draw_fetch(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let epoch = generator.image.last_epoch();
    let mut partition = FetchPartition::default()
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(generator.image.end_offset())
        .with_last_fetched_epoch(epoch);
    let mut topic_id = METADATA_TOPIC_ID;
    let mut request = FetchRequest::default()
        .with_replica_state(
            ReplicaState::default().with_replica_id(BrokerId(-1)).with_replica_epoch(-1),
        )
        .with_max_bytes(1);
    match generator.random_below(10) {
        0 => request.cluster_id = Some(str_bytes("another")),
        1 => request.max_wait_ms = -1,
        2 => partition.fetch_offset = -1,
        3 => partition.last_fetched_epoch = -2,
        4 => partition.last_fetched_epoch = epoch + 1,
        5 => {
            partition.current_leader_epoch = epoch - 1;
            partition.last_fetched_epoch = epoch - 1;
        }
        6 => partition.current_leader_epoch = epoch + 1_000,
        7 => partition.partition = 1,
        // As if the leader asked itself.
        8 => request.replica_id = BrokerId(3000),
        _ => topic_id = generator.pick_one(&[Uuid::nil(), Uuid::from_u128(1_000)]),
    }
    let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![
        partition;
        generator
            .pick_one(
                &[1, 1, 1, 1, 2]
            )
    ]);
    request.topics = vec![topic; generator.pick_one(&[1, 1, 1, 1, 0, 2])];
    let version = generator.random_version::<FetchRequest>().max(TOPIC_ID_VERSION_MIN);
    EncodedRequest::new(&request, version)
}

/// FetchSnapshot for a snapshot that does not exist. One without any topic ends the process of Kafka's
/// controller.
pub(crate) fn draw_fetch_snapshot(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let epoch = generator.image.last_epoch();
    let mut partition = PartitionSnapshot::default()
        .with_current_leader_epoch(epoch)
        .with_snapshot_id(SnapshotId::default().with_end_offset(7).with_epoch(epoch));
    let mut request = FetchSnapshotRequest::default().with_max_bytes(1_000);
    let mut name = METADATA_TOPIC;
    match generator.random_below(6) {
        0 => request.cluster_id = Some(str_bytes("another")),
        1 => partition.current_leader_epoch = epoch - 1,
        2 => partition.current_leader_epoch = epoch + 1_000,
        3 => partition.partition = 1,
        4 => name = "t1",
        _ => {}
    }
    let topic = TopicSnapshot::default()
        .with_name(TopicName(name.into()))
        .with_partitions(vec![partition; generator.pick_one(&[1, 1, 1, 2])]);
    request.topics = vec![topic; generator.pick_one(&[1, 1, 1, 2])];
    let version = generator.random_version::<FetchSnapshotRequest>();
    EncodedRequest::new(&request, version)
}
