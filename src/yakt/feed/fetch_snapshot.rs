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
use super::fetch::{FetchContext, FetchError};
use super::leader_check::{
    HOLD_MS, LeaderCheck, advertised_leader, check_leader, state_for_sender,
};
use super::snapshot_file::{Snapshot, SnapshotId};
use yakt_core::base::ids::METADATA_TOPIC;
use yakt_core::base::text::normalization;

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
    /// The sender is refused for good.
    Refuse(FetchSnapshotResponse, FetchError),
}

/// Decides a request on this state.
pub fn decide_snapshot_fetch(
    request: &FetchSnapshotRequest,
    published_state: &PublishedState,
    ctx: &FetchContext<'_>,
) -> FetchSnapshotDecision {
    let refuse = |error| FetchSnapshotDecision::Refuse(top_level_error(error), error);
    if request.cluster_id.as_ref().is_some_and(|id| !normalization::is_same(id, ctx.cluster_id)) {
        return refuse(FetchError::OtherCluster);
    }
    let Some((topic, requested_partition)) = single_partition(request) else {
        return refuse(FetchError::InvalidRequest);
    };
    let published_state = &*state_for_sender(published_state, request.replica_id);
    decide_chunk(
        request,
        FetchSnapshotResponses { published_state, ctx, topic, requested_partition },
    )
}

/// Decides a well-formed request.
fn decide_chunk(
    request: &FetchSnapshotRequest,
    responses: FetchSnapshotResponses<'_>,
) -> FetchSnapshotDecision {
    let FetchSnapshotResponses { published_state, ctx, topic, requested_partition } = responses;
    if topic.as_str() != METADATA_TOPIC || requested_partition.partition != 0 {
        return FetchSnapshotDecision::Answer(
            responses.error_response(ResponseError::UnknownTopicOrPartition),
        );
    }
    match check_leader(
        published_state,
        requested_partition.current_leader_epoch,
        ctx.now,
        ctx.fetch_timeout_ms,
    ) {
        LeaderCheck::Leads => {}
        LeaderCheck::OutOfContact => return FetchSnapshotDecision::Close,
        LeaderCheck::BeforeBarrier => return FetchSnapshotDecision::Hold(None, HOLD_MS),
        LeaderCheck::Refuses { error, delay_ms: 0 } => {
            return FetchSnapshotDecision::Answer(responses.error_response(error));
        }
        LeaderCheck::Refuses { error, delay_ms: hold_ms } => {
            return FetchSnapshotDecision::Hold(Some(responses.error_response(error)), hold_ms);
        }
    }
    let id = SnapshotId {
        epoch: requested_partition.snapshot_id.epoch,
        end_offset: requested_partition.snapshot_id.end_offset,
    };
    let is_requested = |snapshot: &Arc<Snapshot>| snapshot.id() == id;
    // Only consumers get the older snapshots of the history.
    let history = published_state.log.history().filter(|_| request.replica_id.0 < 0);
    let snapshot =
        published_state.snapshots.iter().find(|snapshot| is_requested(snapshot)).cloned();
    let snapshot = snapshot.or_else(|| history?.snapshots().into_iter().find(is_requested));
    let Some(snapshot) = snapshot.filter(|_| id != SnapshotId::default()) else {
        return FetchSnapshotDecision::Answer(
            responses.error_response(ResponseError::SnapshotNotFound),
        );
    };
    if snapshot.damage().is_some() {
        // Its replacement may have the same id. If not, the broker asks for a snapshot again.
        let response = responses.error_response(ResponseError::SnapshotNotFound);
        return FetchSnapshotDecision::Hold(Some(response), HOLD_MS);
    }
    match u64::try_from(requested_partition.position) {
        Ok(position) if position < snapshot.bytes() => FetchSnapshotDecision::Piece {
            response: responses.chunk_response(&snapshot),
            snapshot,
            position,
            bytes_max: usize::try_from(request.max_bytes).unwrap_or(0),
        },
        _ => FetchSnapshotDecision::Answer(
            responses.error_response(ResponseError::PositionOutOfRange),
        ),
    }
}

/// Adds the chunk to the response.
pub fn with_piece(mut response: FetchSnapshotResponse, chunk: Bytes) -> FetchSnapshotResponse {
    let partition = response.topics.first_mut().and_then(|topic| topic.partitions.first_mut());
    if let Some(partition) = partition {
        partition.unaligned_records = chunk;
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

fn top_level_error(error: FetchError) -> FetchSnapshotResponse {
    FetchSnapshotResponse::default().with_error_code(error.response_error().code())
}

/// Creates responses that contain a partition. All of them name the leader and repeat the requested position.
#[derive(Clone, Copy)]
struct FetchSnapshotResponses<'a> {
    published_state: &'a PublishedState,
    ctx: &'a FetchContext<'a>,
    topic: &'a TopicName,
    requested_partition: &'a Wanted,
}

impl FetchSnapshotResponses<'_> {
    fn error_response(self, error: ResponseError) -> FetchSnapshotResponse {
        self.build_response(|partition| partition.error_code = error.code())
    }
    fn chunk_response(self, snapshot: &Snapshot) -> FetchSnapshotResponse {
        self.build_response(|partition| {
            partition.size = i64::try_from(snapshot.bytes()).unwrap_or(i64::MAX);
            partition.position = self.requested_partition.position;
        })
    }

    fn build_response(self, fill: impl FnOnce(&mut PartitionSnapshot)) -> FetchSnapshotResponse {
        let leader = advertised_leader(self.published_state, self.ctx.listener);
        let id = SnapshotIdOnWire::default()
            .with_end_offset(self.requested_partition.snapshot_id.end_offset)
            .with_epoch(self.requested_partition.snapshot_id.epoch);
        let current_leader =
            LeaderIdAndEpoch::default().with_leader_id(leader.id).with_leader_epoch(leader.epoch);
        let mut partition = PartitionSnapshot::default()
            .with_index(self.requested_partition.partition)
            .with_snapshot_id(id)
            .with_current_leader(current_leader);
        fill(&mut partition);
        let topic =
            TopicSnapshot::default().with_name(self.topic.clone()).with_partitions(vec![partition]);
        let leader_endpoint = leader.endpoint.filter(|_| self.ctx.version >= 1);
        let endpoint = leader_endpoint.map(|endpoint| {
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
