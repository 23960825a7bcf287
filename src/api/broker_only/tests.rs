use std::fmt::Debug;

use kafka_protocol::messages::*;

use crate::api::message_schemas::tests::sample_request;
use crate::api::{ReadRequest, decode, find, testing};

/// Checks that the response has this error, where clients expect it, in every advertised version.
#[track_caller]
fn check<R: ReadRequest<Response: Debug>>(error: i16) {
    let row = find(R::KEY).expect("the API is in the table");
    for version in row.versions.clone() {
        let request: R = decode(sample_request(row.key, version), version).expect("a request");
        let response = format!("{:?}", testing::respond(&request, version));
        assert!(response.contains(&format!("error_code: {error}")), "v{version}: {response}");
    }
}

#[test]
fn data_requests_get_not_leader_error() {
    check::<ProduceRequest>(6);
    check::<ListOffsetsRequest>(6);
    check::<DeleteRecordsRequest>(6);
    check::<OffsetForLeaderEpochRequest>(6);
    check::<WriteTxnMarkersRequest>(6);
    check::<DescribeProducersRequest>(6);
    check::<AlterReplicaLogDirsRequest>(9);
}

#[test]
fn group_and_transaction_requests_get_not_coordinator() {
    check::<JoinGroupRequest>(16);
    check::<SyncGroupRequest>(16);
    check::<HeartbeatRequest>(16);
    check::<LeaveGroupRequest>(16);
    check::<OffsetDeleteRequest>(16);
    check::<ConsumerGroupHeartbeatRequest>(16);
    check::<ShareGroupHeartbeatRequest>(16);
    check::<AlterShareGroupOffsetsRequest>(16);
    check::<DeleteShareGroupOffsetsRequest>(16);
    check::<DescribeGroupsRequest>(16);
    check::<DeleteGroupsRequest>(16);
    check::<ConsumerGroupDescribeRequest>(16);
    check::<ShareGroupDescribeRequest>(16);
    check::<DescribeShareGroupOffsetsRequest>(16);
    check::<OffsetCommitRequest>(16);
    check::<OffsetFetchRequest>(16);
    check::<AddOffsetsToTxnRequest>(16);
    check::<EndTxnRequest>(16);
    check::<DescribeTransactionsRequest>(16);
    check::<AddPartitionsToTxnRequest>(16);
    check::<TxnOffsetCommitRequest>(16);
}

#[test]
fn produce_without_acks_expects_no_response() {
    assert!(!ProduceRequest::default().with_acks(0).expects_answer());
    assert!(ProduceRequest::default().with_acks(-1).expects_answer());
    assert!(HeartbeatRequest::default().expects_answer());
}
