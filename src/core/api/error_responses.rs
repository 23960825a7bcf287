//! Responses to reads that are refused as a whole: the error is in the field where the clients of that API
//! expect it (the requests' `getErrorResponse`, 4.3.1).

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use super::{broker_only, message};
use crate::base::refusal::Refusal;

/// A request that can be refused as a whole.
pub(crate) trait RefusableRequest: Request<Response: Send + 'static> {
    /// The response with this error, in this version.
    fn error_response(&self, refusal: &Refusal, version: i16) -> Self::Response;
}

/// Implements the responses with a field for a general error code, and optionally one for a message.
macro_rules! at_the_top {
    ($($request:ty: $($field:ident)?),* $(,)?) => { $(
        impl RefusableRequest for $request {
            fn error_response(&self, refusal: &Refusal, _version: i16) -> Self::Response {
                let response = Self::Response::default().with_error_code(refusal.code());
                $(let response = response.$field(message(refusal));)?
                response
            }
        }
    )* };
}

at_the_top!(
    AddOffsetsToTxnRequest: ,
    AddRaftVoterRequest: with_error_message,
    ConsumerGroupHeartbeatRequest: with_error_message,
    DescribeAclsRequest: with_error_message,
    DescribeClusterRequest: with_error_message,
    DescribeDelegationTokenRequest: ,
    DescribeLogDirsRequest: ,
    DescribeUserScramCredentialsRequest: with_error_message,
    EndTxnRequest: ,
    EnvelopeRequest: ,
    FetchSnapshotRequest: ,
    GetTelemetrySubscriptionsRequest: ,
    HeartbeatRequest: ,
    JoinGroupRequest: ,
    LeaveGroupRequest: ,
    ListConfigResourcesRequest: ,
    ListGroupsRequest: ,
    ListTransactionsRequest: ,
    PushTelemetryRequest: ,
    RemoveRaftVoterRequest: with_error_message,
    ShareGroupHeartbeatRequest: with_error_message,
    SyncGroupRequest: ,
    UpdateRaftVoterRequest: ,
);

impl RefusableRequest for DescribeQuorumRequest {
    fn error_response(&self, refusal: &Refusal, version: i16) -> DescribeQuorumResponse {
        let response = DescribeQuorumResponse::default().with_error_code(refusal.code());
        if version < 2 { response } else { response.with_error_message(message(refusal)) }
    }
}

impl RefusableRequest for DescribeClientQuotasRequest {
    fn error_response(&self, refusal: &Refusal, _version: i16) -> DescribeClientQuotasResponse {
        DescribeClientQuotasResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
            .with_entries(None)
    }
}

impl RefusableRequest for FetchRequest {
    /// Before version 13, clients also read the error of each partition; before version 7, there is no other
    /// error.
    fn error_response(&self, refusal: &Refusal, version: i16) -> FetchResponse {
        let code = refusal.code();
        let response = FetchResponse::default().with_session_id(self.session_id);
        let response = if version < 7 { response } else { response.with_error_code(code) };
        if version >= 13 {
            return response;
        }
        let partition = |partition: &fetch_request::FetchPartition| {
            PartitionData::default()
                .with_partition_index(partition.partition)
                .with_error_code(code)
                .with_high_watermark(-1)
                .with_records(Some(Bytes::new()))
        };
        let topic = |topic: &fetch_request::FetchTopic| {
            FetchableTopicResponse::default()
                .with_topic(topic.topic.clone())
                .with_partitions(topic.partitions.iter().map(partition).collect())
        };
        response.with_responses(self.topics.iter().map(topic).collect())
    }
}

impl RefusableRequest for MetadataRequest {
    /// The error is in each requested topic: before version 13, the response has no general error.
    fn error_response(&self, refusal: &Refusal, version: i16) -> MetadataResponse {
        let topic = |topic: &metadata_request::MetadataRequestTopic| {
            // Older clients cannot decode a topic without a name.
            let name = topic.name.clone().or_else(|| (version < 12).then(TopicName::default));
            MetadataResponseTopic::default()
                .with_error_code(refusal.code())
                .with_name(name)
                .with_topic_id(topic.topic_id)
        };
        let response = MetadataResponse::default()
            .with_topics(self.topics.iter().flatten().map(topic).collect());
        if version < 13 { response } else { response.with_error_code(refusal.code()) }
    }
}

impl RefusableRequest for ListPartitionReassignmentsRequest {
    fn error_response(
        &self,
        refusal: &Refusal,
        _version: i16,
    ) -> ListPartitionReassignmentsResponse {
        let partition =
            |index: &i32| OngoingPartitionReassignment::default().with_partition_index(*index);
        let topic =
            |topic: &list_partition_reassignments_request::ListPartitionReassignmentsTopics| {
                OngoingTopicReassignment::default()
                    .with_name(topic.name.clone())
                    .with_partitions(topic.partition_indexes.iter().map(partition).collect())
            };
        let topics = self.topics.iter().flatten().map(topic);
        ListPartitionReassignmentsResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
            .with_topics(topics.collect())
    }
}

impl RefusableRequest for WriteTxnMarkersRequest {
    fn error_response(&self, refusal: &Refusal, _version: i16) -> WriteTxnMarkersResponse {
        broker_only::txn_markers_error_response(self, refusal.code())
    }
}

impl RefusableRequest for AlterReplicaLogDirsRequest {
    fn error_response(&self, refusal: &Refusal, _version: i16) -> AlterReplicaLogDirsResponse {
        broker_only::log_dirs_error_response(self, refusal.code())
    }
}
