//! FetchSnapshot of the metadata log, versions 0 and 1: sends a snapshot file in chunks
//! (`KafkaRaftClient.handleFetchSnapshotRequest`, 4.3.1).
//!
//! Kafka 4.3.1 fails to encode its own partition errors, because a field that may not be null is null. Here
//! they contain an empty chunk.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_snapshot_request::PartitionSnapshot as Wanted;
use kafka_protocol::messages::fetch_snapshot_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionSnapshot, SnapshotId as SnapshotIdOnWire,
    TopicSnapshot,
};
use kafka_protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse, TopicName};

use super::PublishedState;
use super::fetch::FetchContext;
use super::leader_check::{HOLD_MS, LeaderCheck, check_leader, named_leader};
use super::snapshot_file::{Snapshot, SnapshotId};
use crate::ids::METADATA_TOPIC;
use crate::text_normalization;

/// The decision about a FetchSnapshot.
#[derive(Clone, Debug)]
pub enum FetchSnapshotDecision {
    /// Respond now.
    Answer(FetchSnapshotResponse),
    /// Respond now, with a chunk of this file.
    Piece {
        /// The response without the chunk: see [`with_piece`].
        response: FetchSnapshotResponse,
        /// The file.
        snapshot: Arc<Snapshot>,
        /// The position of the chunk in the file.
        position: u64,
        /// The longest allowed chunk in bytes.
        bytes_max: usize,
    },
    /// Nothing new: wait this many milliseconds for a change, then respond, or close the connection if there
    /// is no response.
    Hold(Option<FetchSnapshotResponse>, i64),
    /// Close the connection, so that the broker finds another controller.
    Close,
}

/// Decides a request on this state.
pub fn decide(
    request: &FetchSnapshotRequest,
    published: &PublishedState,
    asked: &FetchContext<'_>,
) -> FetchSnapshotDecision {
    if request
        .cluster_id
        .as_ref()
        .is_some_and(|id| !text_normalization::is_same(id, asked.cluster_id))
    {
        return FetchSnapshotDecision::Answer(top_level(ResponseError::InconsistentClusterId));
    }
    let Some((topic, wanted)) = single_partition(request) else {
        return FetchSnapshotDecision::Answer(top_level(ResponseError::InvalidRequest));
    };
    let answer = FetchSnapshotAnswers { published, asked, topic, wanted };
    if topic.as_str() != METADATA_TOPIC || wanted.partition != 0 {
        return FetchSnapshotDecision::Answer(answer.error(ResponseError::UnknownTopicOrPartition));
    }
    match check_leader(published, wanted.current_leader_epoch, asked.now, asked.fetch_timeout_ms) {
        LeaderCheck::Leads => {}
        LeaderCheck::OutOfContact => return FetchSnapshotDecision::Close,
        LeaderCheck::BeforeBarrier => return FetchSnapshotDecision::Hold(None, HOLD_MS),
        LeaderCheck::Refuses { error, hold_ms: 0 } => {
            return FetchSnapshotDecision::Answer(answer.error(error));
        }
        LeaderCheck::Refuses { error, hold_ms } => {
            return FetchSnapshotDecision::Hold(Some(answer.error(error)), hold_ms);
        }
    }
    let id =
        SnapshotId { epoch: wanted.snapshot_id.epoch, end_offset: wanted.snapshot_id.end_offset };
    let is_wanted = |snapshot: &Arc<Snapshot>| snapshot.id() == id;
    // Only consumers get the older snapshots of the history.
    let history = published.log.history().filter(|_| request.replica_id.0 < 0);
    let kept = published.snapshots.iter().find(|it| is_wanted(it)).cloned();
    let kept = kept.or_else(|| history?.snapshots().into_iter().find(is_wanted));
    let Some(snapshot) = kept.filter(|_| id != SnapshotId::default()) else {
        return FetchSnapshotDecision::Answer(answer.error(ResponseError::SnapshotNotFound));
    };
    match u64::try_from(wanted.position) {
        Ok(position) if position < snapshot.bytes() => FetchSnapshotDecision::Piece {
            response: answer.chunk(&snapshot),
            snapshot,
            position,
            bytes_max: usize::try_from(request.max_bytes).unwrap_or(0),
        },
        _ => FetchSnapshotDecision::Answer(answer.error(ResponseError::PositionOutOfRange)),
    }
}

/// Adds the chunk to the response.
pub fn with_piece(mut response: FetchSnapshotResponse, piece: Bytes) -> FetchSnapshotResponse {
    let partition = response.topics.first_mut().and_then(|topic| topic.partitions.first_mut());
    if let Some(partition) = partition {
        partition.unaligned_records = piece;
    }
    response
}

fn single_partition(request: &FetchSnapshotRequest) -> Option<(&TopicName, &Wanted)> {
    let [topic] = request.topics.as_slice() else {
        return None;
    };
    let [partition] = topic.partitions.as_slice() else {
        return None;
    };
    Some((&topic.name, partition))
}

fn top_level(error: ResponseError) -> FetchSnapshotResponse {
    FetchSnapshotResponse::default().with_error_code(error.code())
}

/// Creates responses that contain a partition. All of them name the leader and repeat the requested position.
#[derive(Clone, Copy)]
struct FetchSnapshotAnswers<'a> {
    published: &'a PublishedState,
    asked: &'a FetchContext<'a>,
    topic: &'a TopicName,
    wanted: &'a Wanted,
}

impl FetchSnapshotAnswers<'_> {
    fn error(self, error: ResponseError) -> FetchSnapshotResponse {
        self.response(|partition| partition.error_code = error.code())
    }
    fn chunk(self, snapshot: &Snapshot) -> FetchSnapshotResponse {
        self.response(|partition| {
            partition.size = i64::try_from(snapshot.bytes()).unwrap_or(i64::MAX);
            partition.position = self.wanted.position;
        })
    }

    fn response(self, fill: impl FnOnce(&mut PartitionSnapshot)) -> FetchSnapshotResponse {
        let leader = named_leader(self.published, self.asked.listener);
        let id = SnapshotIdOnWire::default()
            .with_end_offset(self.wanted.snapshot_id.end_offset)
            .with_epoch(self.wanted.snapshot_id.epoch);
        let named =
            LeaderIdAndEpoch::default().with_leader_id(leader.id).with_leader_epoch(leader.epoch);
        let mut partition = PartitionSnapshot::default()
            .with_index(self.wanted.partition)
            .with_snapshot_id(id)
            .with_current_leader(named);
        fill(&mut partition);
        let topic =
            TopicSnapshot::default().with_name(self.topic.clone()).with_partitions(vec![partition]);
        let named = leader.endpoint.filter(|_| self.asked.version >= 1);
        let endpoint = named.map(|endpoint| {
            NodeEndpoint::default()
                .with_node_id(leader.id)
                .with_host(endpoint.host.clone().into())
                .with_port(endpoint.port)
        });
        FetchSnapshotResponse::default()
            .with_topics(vec![topic])
            .with_node_endpoints(endpoint.into_iter().collect())
    }
}

#[cfg(test)]
mod tests;
