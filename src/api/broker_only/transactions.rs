//! Transactions, which only their coordinators serve.

use kafka_protocol::messages::*;

use super::{NOT_COORDINATOR, code, fill_each};
use crate::api::ReadRequest;
use crate::ids::ApiKey;
use crate::rules::ReadContext;
use crate::rules::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// The error for a request of a transaction, and of the group whose offsets belong to it.
fn of_transaction(authorizer: &RequestAuthorizer<'_>, id: &str, group: Option<&str>) -> i16 {
    match authorizer.check(AclOperation::Write, AclResource::TransactionalId(id)) {
        Err(refusal) => refusal.code(),
        Ok(()) => group.map_or(NOT_COORDINATOR, |group| {
            code(authorizer, AclOperation::Read, AclResource::Group(group), NOT_COORDINATOR)
        }),
    }
}

impl ReadRequest for AddOffsetsToTxnRequest {
    fn answer(&self, view: &ReadContext<'_>) -> AddOffsetsToTxnResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::AddOffsetsToTxn);
        let error = of_transaction(&authorizer, &self.transactional_id, Some(&self.group_id));
        AddOffsetsToTxnResponse::default().with_error_code(error)
    }
}

impl ReadRequest for EndTxnRequest {
    fn answer(&self, view: &ReadContext<'_>) -> EndTxnResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::EndTxn);
        let error = of_transaction(&authorizer, &self.transactional_id, None);
        EndTxnResponse::default().with_error_code(error)
    }
}

impl ReadRequest for AddPartitionsToTxnRequest {
    /// From version 4 on, a request may contain several transactions, and comes from brokers only. Older
    /// versions have one transaction in fields of the request itself.
    fn answer(&self, view: &ReadContext<'_>) -> AddPartitionsToTxnResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::AddPartitionsToTxn);
        let mut answer = AddPartitionsToTxnResponse::default();
        if view.version < 4 {
            let error = of_transaction(&authorizer, &self.v3_and_below_transactional_id, None);
            refuse(&self.v3_and_below_topics, &mut answer.results_by_topic_v3_and_below, error);
        } else if let Err(refusal) = authorizer.check_cluster(AclOperation::ClusterAction) {
            answer.error_code = refusal.code();
        } else {
            fill_each(&self.transactions, &mut answer.results_by_transaction, |asked, row| {
                row.transactional_id = asked.transactional_id.clone();
                refuse(&asked.topics, &mut row.topic_results, NOT_COORDINATOR);
            });
        }
        answer
    }
}

fn refuse(
    asked: &[add_partitions_to_txn_request::AddPartitionsToTxnTopic],
    rows: &mut Vec<add_partitions_to_txn_response::AddPartitionsToTxnTopicResult>,
    error: i16,
) {
    fill_each(asked, rows, |asked, topic| {
        topic.name = asked.name.clone();
        fill_each(&asked.partitions, &mut topic.results_by_partition, |index, row| {
            (row.partition_index, row.partition_error_code) = (*index, error);
        });
    });
}

impl ReadRequest for TxnOffsetCommitRequest {
    fn answer(&self, view: &ReadContext<'_>) -> TxnOffsetCommitResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::TxnOffsetCommit);
        let error = of_transaction(&authorizer, &self.transactional_id, Some(&self.group_id));
        let mut answer = TxnOffsetCommitResponse::default();
        fill_each(&self.topics, &mut answer.topics, |asked, topic| {
            topic.name = asked.name.clone();
            fill_each(&asked.partitions, &mut topic.partitions, |asked, partition| {
                partition.partition_index = asked.partition_index;
                partition.error_code = error;
            });
        });
        answer
    }
}
