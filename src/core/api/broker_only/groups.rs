//! Groups, which only their coordinators serve.

use kafka_protocol::messages::*;

use super::{NOT_COORDINATOR, error_code, fill_response_rows};
use crate::api::ReadRequest;
use crate::base::ids::ApiKey;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// Implements the APIs whose response has one error for the whole request, with the operation that they need
/// on the group.
macro_rules! not_coordinator {
    ($($api:ident $request:ty: $operation:ident),* $(,)?) => { $(
        impl ReadRequest for $request {
            fn answer(&self, view: &ReadContext<'_>) -> Self::Response {
                let authorizer = RequestAuthorizer::of(view, ApiKey::$api);
                let group = AclResource::Group(&self.group_id);
                let error = error_code(&authorizer, AclOperation::$operation, group, NOT_COORDINATOR);
                <Self::Response>::default().with_error_code(error)
            }
        }
    )* };
}

not_coordinator!(
    Heartbeat HeartbeatRequest: Read,
    LeaveGroup LeaveGroupRequest: Read,
    SyncGroup SyncGroupRequest: Read,
    OffsetDelete OffsetDeleteRequest: Delete,
    ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest: Read,
    ShareGroupHeartbeat ShareGroupHeartbeatRequest: Read,
    AlterShareGroupOffsets AlterShareGroupOffsetsRequest: Read,
    DeleteShareGroupOffsets DeleteShareGroupOffsetsRequest: Delete,
);

/// Implements the APIs for several groups, each with its own error: the operation that they need on a group,
/// and the fields of request and response.
macro_rules! not_coordinator_per_row {
    ($($api:ident $request:ty: $operation:ident $kind:ident $request_rows:ident, $rows:ident $id:ident;)*) => { $(
        impl ReadRequest for $request {
            fn answer(&self, view: &ReadContext<'_>) -> Self::Response {
                let authorizer = RequestAuthorizer::of(view, ApiKey::$api);
                let mut response = <Self::Response>::default();
                fill_response_rows(&self.$request_rows, &mut response.$rows, |id, row| {
                    let resource = AclResource::$kind(id);
                    row.error_code = error_code(&authorizer, AclOperation::$operation, resource, NOT_COORDINATOR);
                    row.$id = id.clone();
                });
                response
            }
        }
    )* };
}

not_coordinator_per_row!(
    DescribeGroups DescribeGroupsRequest: Describe Group groups, groups group_id;
    ConsumerGroupDescribe ConsumerGroupDescribeRequest: Describe Group group_ids, groups group_id;
    ShareGroupDescribe ShareGroupDescribeRequest: Describe Group group_ids, groups group_id;
    DeleteGroups DeleteGroupsRequest: Delete Group groups_names, results group_id;
    DescribeTransactions DescribeTransactionsRequest:
        Describe TransactionalId transactional_ids, transaction_states transactional_id;
);

impl ReadRequest for DescribeShareGroupOffsetsRequest {
    fn answer(&self, view: &ReadContext<'_>) -> DescribeShareGroupOffsetsResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::DescribeShareGroupOffsets);
        let mut response = DescribeShareGroupOffsetsResponse::default();
        fill_response_rows(&self.groups, &mut response.groups, |requested_group, row| {
            let group = AclResource::Group(&requested_group.group_id);
            row.error_code =
                error_code(&authorizer, AclOperation::Describe, group, NOT_COORDINATOR);
            row.group_id = requested_group.group_id.clone();
        });
        response
    }
}

impl ReadRequest for JoinGroupRequest {
    fn answer(&self, view: &ReadContext<'_>) -> JoinGroupResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::JoinGroup);
        let error = error_code(
            &authorizer,
            AclOperation::Read,
            AclResource::Group(&self.group_id),
            NOT_COORDINATOR,
        );
        // From version 7 on, null means "no protocol".
        let no_protocol = if view.version >= 7 { None } else { Some("".into()) };
        JoinGroupResponse::default()
            .with_error_code(error)
            .with_generation_id(-1)
            .with_protocol_name(no_protocol)
    }
}

impl ReadRequest for OffsetCommitRequest {
    fn answer(&self, view: &ReadContext<'_>) -> OffsetCommitResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::OffsetCommit);
        let error = error_code(
            &authorizer,
            AclOperation::Read,
            AclResource::Group(&self.group_id),
            NOT_COORDINATOR,
        );
        let mut response = OffsetCommitResponse::default();
        fill_response_rows(&self.topics, &mut response.topics, |requested_topic, topic| {
            topic.name = requested_topic.name.clone();
            fill_response_rows(
                &requested_topic.partitions,
                &mut topic.partitions,
                |requested_partition, partition| {
                    partition.partition_index = requested_partition.partition_index;
                    partition.error_code = error;
                },
            );
        });
        response
    }
}

impl ReadRequest for OffsetFetchRequest {
    /// Version 1 has errors of partitions only, versions 2 to 7 one for the whole response, later ones one
    /// for each group.
    fn answer(&self, view: &ReadContext<'_>) -> OffsetFetchResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::OffsetFetch);
        let error = |group: &str| {
            error_code(
                &authorizer,
                AclOperation::Describe,
                AclResource::Group(group),
                NOT_COORDINATOR,
            )
        };
        let mut response = OffsetFetchResponse::default();
        match view.version {
            ..=1 => {
                let topics = self.topics.as_deref().unwrap_or_default();
                fill_response_rows(topics, &mut response.topics, |requested_topic, topic| {
                    topic.name = requested_topic.name.clone();
                    fill_response_rows(
                        &requested_topic.partition_indexes,
                        &mut topic.partitions,
                        |index, row| {
                            (row.partition_index, row.committed_offset) = (*index, -1);
                            row.metadata = Some("".into());
                            row.error_code = error(&self.group_id);
                        },
                    );
                });
            }
            2..=7 => response.error_code = error(&self.group_id),
            _ => {
                fill_response_rows(&self.groups, &mut response.groups, |requested_group, group| {
                    group.group_id = requested_group.group_id.clone();
                    group.error_code = error(&requested_group.group_id);
                })
            }
        }
        response
    }
}
