use std::fmt::Debug;

use kafka_protocol::messages::*;

use crate::api::message_schemas::tests::sample_request;
use crate::api::{ReadRequest, decode, find, testing};

/// Checks that the response has this error, where clients expect it, in every advertised version.
#[track_caller]
fn assert_error_in_all_versions<R: ReadRequest<Response: Debug>>(error: i16) {
    let row = find(R::KEY).expect("the API is in the table");
    for version in row.versions.clone() {
        let request: R = decode(sample_request(row.key, version), version).expect("a request");
        let response = format!("{:?}", testing::respond_with_empty_image(&request, version));
        assert!(response.contains(&format!("error_code: {error}")), "v{version}: {response}");
    }
}

#[test]
fn data_requests_get_not_leader_error() {
    assert_error_in_all_versions::<ProduceRequest>(6);
    assert_error_in_all_versions::<ListOffsetsRequest>(6);
    assert_error_in_all_versions::<DeleteRecordsRequest>(6);
    assert_error_in_all_versions::<OffsetForLeaderEpochRequest>(6);
    assert_error_in_all_versions::<WriteTxnMarkersRequest>(6);
    assert_error_in_all_versions::<DescribeProducersRequest>(6);
    assert_error_in_all_versions::<AlterReplicaLogDirsRequest>(9);
}

#[test]
fn group_and_transaction_requests_get_not_coordinator() {
    assert_error_in_all_versions::<JoinGroupRequest>(16);
    assert_error_in_all_versions::<SyncGroupRequest>(16);
    assert_error_in_all_versions::<HeartbeatRequest>(16);
    assert_error_in_all_versions::<LeaveGroupRequest>(16);
    assert_error_in_all_versions::<OffsetDeleteRequest>(16);
    assert_error_in_all_versions::<ConsumerGroupHeartbeatRequest>(16);
    assert_error_in_all_versions::<ShareGroupHeartbeatRequest>(16);
    assert_error_in_all_versions::<AlterShareGroupOffsetsRequest>(16);
    assert_error_in_all_versions::<DeleteShareGroupOffsetsRequest>(16);
    assert_error_in_all_versions::<DescribeGroupsRequest>(16);
    assert_error_in_all_versions::<DeleteGroupsRequest>(16);
    assert_error_in_all_versions::<ConsumerGroupDescribeRequest>(16);
    assert_error_in_all_versions::<ShareGroupDescribeRequest>(16);
    assert_error_in_all_versions::<DescribeShareGroupOffsetsRequest>(16);
    assert_error_in_all_versions::<OffsetCommitRequest>(16);
    assert_error_in_all_versions::<OffsetFetchRequest>(16);
    assert_error_in_all_versions::<AddOffsetsToTxnRequest>(16);
    assert_error_in_all_versions::<EndTxnRequest>(16);
    assert_error_in_all_versions::<DescribeTransactionsRequest>(16);
    assert_error_in_all_versions::<AddPartitionsToTxnRequest>(16);
    assert_error_in_all_versions::<TxnOffsetCommitRequest>(16);
}

#[test]
fn produce_without_acks_expects_no_response() {
    assert!(!ProduceRequest::default().with_acks(0).expects_answer());
    assert!(ProduceRequest::default().with_acks(-1).expects_answer());
    assert!(HeartbeatRequest::default().expects_answer());
}
