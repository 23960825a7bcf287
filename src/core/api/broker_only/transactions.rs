//! Transactions, which only their coordinators serve.

use kafka_protocol::messages::*;

use super::{NOT_COORDINATOR, error_code, fill_response_rows};
use crate::api::ReadRequest;
use crate::base::ids::ApiKey;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// The error for a request of a transaction, and of the group whose offsets belong to it.
fn transaction_error(authorizer: &RequestAuthorizer<'_>, id: &str, group: Option<&str>) -> i16 {
    match authorizer.check(AclOperation::Write, AclResource::TransactionalId(id)) {
        Err(refusal) => refusal.code(),
        Ok(()) => group.map_or(NOT_COORDINATOR, |group| {
            error_code(authorizer, AclOperation::Read, AclResource::Group(group), NOT_COORDINATOR)
        }),
    }
}

impl ReadRequest for AddOffsetsToTxnRequest {
    fn answer(&self, view: &ReadContext<'_>) -> AddOffsetsToTxnResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::AddOffsetsToTxn);
        let error = transaction_error(&authorizer, &self.transactional_id, Some(&self.group_id));
        AddOffsetsToTxnResponse::default().with_error_code(error)
    }
}

impl ReadRequest for EndTxnRequest {
    fn answer(&self, view: &ReadContext<'_>) -> EndTxnResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::EndTxn);
        let error = transaction_error(&authorizer, &self.transactional_id, None);
        EndTxnResponse::default().with_error_code(error)
    }
}

impl ReadRequest for AddPartitionsToTxnRequest {
    /// From version 4 on, a request may contain several transactions, and comes from brokers only. Older
    /// versions have one transaction in fields of the request itself.
    fn answer(&self, view: &ReadContext<'_>) -> AddPartitionsToTxnResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::AddPartitionsToTxn);
        let mut response = AddPartitionsToTxnResponse::default();
        if view.version < 4 {
            let error = transaction_error(&authorizer, &self.v3_and_below_transactional_id, None);
            add_topic_errors(
                &self.v3_and_below_topics,
                &mut response.results_by_topic_v3_and_below,
                error,
            );
        } else if let Err(refusal) = authorizer.check_cluster(AclOperation::ClusterAction) {
            response.error_code = refusal.code();
        } else {
            fill_response_rows(
                &self.transactions,
                &mut response.results_by_transaction,
                |requested_transaction, row| {
                    row.transactional_id = requested_transaction.transactional_id.clone();
                    add_topic_errors(
                        &requested_transaction.topics,
                        &mut row.topic_results,
                        NOT_COORDINATOR,
                    );
                },
            );
        }
        response
    }
}

fn add_topic_errors(
    requested_topics: &[add_partitions_to_txn_request::AddPartitionsToTxnTopic],
    rows: &mut Vec<add_partitions_to_txn_response::AddPartitionsToTxnTopicResult>,
    error: i16,
) {
    fill_response_rows(requested_topics, rows, |requested_topic, topic| {
        topic.name = requested_topic.name.clone();
        fill_response_rows(
            &requested_topic.partitions,
            &mut topic.results_by_partition,
            |index, row| {
                (row.partition_index, row.partition_error_code) = (*index, error);
            },
        );
    });
}

impl ReadRequest for TxnOffsetCommitRequest {
    fn answer(&self, view: &ReadContext<'_>) -> TxnOffsetCommitResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::TxnOffsetCommit);
        let error = transaction_error(&authorizer, &self.transactional_id, Some(&self.group_id));
        let mut response = TxnOffsetCommitResponse::default();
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
