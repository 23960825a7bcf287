//! The responses to a Fetch of the metadata partition, without their records.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    SnapshotId as SnapshotIdOnWire,
};

use super::FetchContext;
use crate::feed::PublishedState;
use crate::feed::leader_check::advertised_leader;
use crate::feed::metadata_log::EpochEnd;
use crate::feed::snapshot_file::SnapshotId;
use yakt_core::base::ids::METADATA_TOPIC_ID;

/// Creates responses that contain a partition. All of them name the leader.
#[derive(Clone, Copy)]
pub(super) struct FetchResponses<'a> {
    pub(super) published_state: &'a PublishedState,
    pub(super) ctx: &'a FetchContext<'a>,
}

impl FetchResponses<'_> {
    pub(super) fn error_response(self, error: ResponseError) -> FetchResponse {
        self.build_response(|partition| partition.error_code = error.code())
    }
    /// No error and no content, not even a high watermark.
    pub(super) fn empty_response(self) -> FetchResponse {
        self.build_response(|_| {})
    }
    pub(super) fn records_response(self) -> FetchResponse {
        self.build_response(|partition| partition.high_watermark = self.published_state.log.end())
    }
    pub(super) fn snapshot_response(self, id: SnapshotId) -> FetchResponse {
        self.build_response(|partition| {
            partition.high_watermark = self.published_state.log.end();
            partition.snapshot_id =
                SnapshotIdOnWire::default().with_end_offset(id.end_offset).with_epoch(id.epoch);
        })
    }
    pub(super) fn diverging_response(self, end: EpochEnd) -> FetchResponse {
        self.build_response(|partition| {
            partition.high_watermark = self.published_state.log.end();
            partition.diverging_epoch =
                EpochEndOffset::default().with_epoch(end.epoch).with_end_offset(end.offset);
        })
    }

    fn build_response(self, fill: impl FnOnce(&mut PartitionData)) -> FetchResponse {
        let leader = advertised_leader(self.published_state, self.ctx.listener);
        let current_leader =
            LeaderIdAndEpoch::default().with_leader_id(leader.id).with_leader_epoch(leader.epoch);
        let mut partition = PartitionData::default()
            .with_high_watermark(-1)
            .with_log_start_offset(self.published_state.log_start())
            .with_current_leader(current_leader);
        fill(&mut partition);
        let topic = FetchableTopicResponse::default()
            .with_topic_id(METADATA_TOPIC_ID)
            .with_partitions(vec![partition]);
        // Kafka sends endpoints to followers from version 17 on (`RaftUtil.singletonFetchResponse`).
        let leader_endpoint = leader.endpoint.filter(|_| self.ctx.version >= 17);
        let endpoint = leader_endpoint.map(|endpoint| {
            NodeEndpoint::default()
                .with_node_id(leader.id)
                .with_host(endpoint.host.clone().into())
                .with_port(i32::from(endpoint.port))
        });
        FetchResponse::default()
            .with_responses(vec![topic])
            .with_node_endpoints(endpoint.into_iter().collect())
    }
}
