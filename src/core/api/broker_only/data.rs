//! Data of partitions, which only their leaders serve.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::*;

use super::{NOT_LEADER, error_code, fill_response_rows};
use crate::api::ReadRequest;
use crate::base::ids::ApiKey;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

const NO_REPLICA: i16 = ResponseError::ReplicaNotAvailable.code();

impl ReadRequest for ProduceRequest {
    fn answer(&self, view: &ReadContext<'_>) -> ProduceResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::Produce);
        let mut response = ProduceResponse::default();
        fill_response_rows(&self.topic_data, &mut response.responses, |requested_topic, topic| {
            // Newer clients send only the topic id. For an unknown id, the result does not show whether the
            // topic exists.
            let by_id =
                || view.image.topic(requested_topic.topic_id).map_or("", |topic| topic.name());
            let name =
                if requested_topic.name.is_empty() { by_id() } else { &requested_topic.name };
            let error =
                error_code(&authorizer, AclOperation::Write, AclResource::Topic(name), NOT_LEADER);
            topic.name = requested_topic.name.clone();
            topic.topic_id = requested_topic.topic_id;
            fill_response_rows(
                &requested_topic.partition_data,
                &mut topic.partition_responses,
                |requested_partition, partition| {
                    partition.index = requested_partition.index;
                    partition.error_code = error;
                    partition.base_offset = -1;
                },
            );
        });
        response
    }

    /// A producer with `acks=0` reads no response; to report the error, a broker closes the connection.
    fn expects_answer(&self) -> bool {
        self.acks != 0
    }
}

/// Implements the APIs for data of partitions: the operation that they need on the topic, the fields of topic
/// and partition in request and response, and further fields of a refused partition.
macro_rules! not_leader {
    ($($api:ident $request:ty: $operation:ident $topic:ident $index:ident
        $(, $field:ident = $value:expr)?;)*) => { $(
        impl ReadRequest for $request {
            fn answer(&self, view: &ReadContext<'_>) -> Self::Response {
                let authorizer = RequestAuthorizer::of(view, ApiKey::$api);
                let mut response = <Self::Response>::default();
                fill_response_rows(&self.topics, &mut response.topics, |requested, topic| {
                    topic.$topic = requested.$topic.clone();
                    let name = AclResource::Topic(&requested.$topic);
                    let error = error_code(&authorizer, AclOperation::$operation, name, NOT_LEADER);
                    fill_response_rows(&requested.partitions, &mut topic.partitions, |requested, partition| {
                        partition.$index = requested.$index;
                        partition.error_code = error;
                        $(partition.$field = $value;)?
                    });
                });
                response
            }
        }
    )* };
}

not_leader!(
    ListOffsets ListOffsetsRequest: Describe name partition_index;
    DeleteRecords DeleteRecordsRequest: Delete name partition_index, low_watermark = -1;
    OffsetForLeaderEpoch OffsetForLeaderEpochRequest: Describe topic partition;
);

impl ReadRequest for AlterReplicaLogDirsRequest {
    /// The error of a replica that is not on this node (`ReplicaManager.alterReplicaLogDirs`, 4.3.1).
    fn answer(&self, _view: &ReadContext<'_>) -> AlterReplicaLogDirsResponse {
        log_dirs_error_response(self, NO_REPLICA)
    }
}

/// This error for each replica.
pub(in crate::api) fn log_dirs_error_response(
    request: &AlterReplicaLogDirsRequest,
    error: i16,
) -> AlterReplicaLogDirsResponse {
    let mut response = AlterReplicaLogDirsResponse::default();
    for directory in &request.dirs {
        fill_response_rows(&directory.topics, &mut response.results, |requested_topic, topic| {
            topic.topic_name = requested_topic.name.clone();
            fill_response_rows(
                &requested_topic.partitions,
                &mut topic.partitions,
                |index, partition| {
                    (partition.partition_index, partition.error_code) = (*index, error);
                },
            );
        });
    }
    response
}

impl ReadRequest for WriteTxnMarkersRequest {
    fn answer(&self, _view: &ReadContext<'_>) -> WriteTxnMarkersResponse {
        txn_markers_error_response(self, NOT_LEADER)
    }
}

/// This error for each partition.
pub(in crate::api) fn txn_markers_error_response(
    request: &WriteTxnMarkersRequest,
    error: i16,
) -> WriteTxnMarkersResponse {
    let mut response = WriteTxnMarkersResponse::default();
    fill_response_rows(&request.markers, &mut response.markers, |requested_marker, marker| {
        marker.producer_id = requested_marker.producer_id;
        fill_response_rows(
            &requested_marker.topics,
            &mut marker.topics,
            |requested_topic, topic| {
                topic.name = requested_topic.name.clone();
                fill_response_rows(
                    &requested_topic.partition_indexes,
                    &mut topic.partitions,
                    |index, partition| {
                        (partition.partition_index, partition.error_code) = (*index, error);
                    },
                );
            },
        );
    });
    response
}

impl ReadRequest for DescribeProducersRequest {
    fn answer(&self, view: &ReadContext<'_>) -> DescribeProducersResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::DescribeProducers);
        let mut response = DescribeProducersResponse::default();
        fill_response_rows(&self.topics, &mut response.topics, |requested_topic, topic| {
            let error = error_code(
                &authorizer,
                AclOperation::Read,
                AclResource::Topic(&requested_topic.name),
                NOT_LEADER,
            );
            topic.name = requested_topic.name.clone();
            fill_response_rows(
                &requested_topic.partition_indexes,
                &mut topic.partitions,
                |index, partition| {
                    (partition.partition_index, partition.error_code) = (*index, error);
                },
            );
        });
        response
    }
}
