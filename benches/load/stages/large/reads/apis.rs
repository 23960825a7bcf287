//! Lists the Kafka reads: a request for every API that `yakt_core::api::TABLE` marks as a read.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use testkit::client::{Client, Versions};
use yakt_core::api::{ApiHandler, TABLE, find};

use super::{NamedRead, Read};
use crate::kafka_reader::encode_frame;
use crate::results::Results;
use crate::stages::large::LargeCluster;
use crate::stages::topics::{self, TOPIC_RESOURCE};

/// Kafka's code for any value in a filter of ACLs.
const ANY: i8 = 1;

struct ReadList<'a> {
    versions: &'a Versions,
    reads: Vec<NamedRead>,
    api_keys: BTreeSet<i16>,
}

impl ReadList<'_> {
    fn add<R: Request>(&mut self, detail: &str, request: &R) -> Result<()> {
        let name = format!("{:?}{detail}", find(R::KEY).context("the API is unknown")?.key);
        let frame = encode_frame(request, self.versions).with_context(|| name.clone())?;
        self.reads.push((name, Read::Kafka(frame)));
        self.api_keys.insert(R::KEY);
        Ok(())
    }
}

pub(super) async fn list_api_reads(
    node: &LargeCluster<'_>,
    results: &mut Results,
) -> Result<Vec<NamedRead>> {
    let client = Client::connect(&node.address).await?;
    let reads = vec![("Fetch and FetchSnapshot, everything".to_owned(), Read::CatchUp)];
    let mut list = ReadList { versions: client.versions(), reads, api_keys: BTreeSet::new() };
    add_metadata_reads(&mut list)?;
    add_broker_apis(&mut list)?;
    let read_apis = TABLE.iter().filter(|api| matches!(api.kind, ApiHandler::Read(_)));
    let unlisted_apis = read_apis.filter(|api| !list.api_keys.contains(&(api.key as i16)));
    let unlisted_apis: Vec<String> = unlisted_apis.map(|api| format!("{:?}", api.key)).collect();
    results
        .add_remark(format!("APIs that are not measured as reads: {}.", unlisted_apis.join(", ")));
    Ok(list.reads)
}

/// The APIs that a controller serves from its metadata.
fn add_metadata_reads(list: &mut ReadList<'_>) -> Result<()> {
    let name = StrBytes::from_string(topics::topic_name(0, 0));
    let topic_name = TopicName(name.clone());
    let topic =
        metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name.clone()));
    list.add(", all topics", &MetadataRequest::default().with_topics(None))?;
    list.add(", one topic", &MetadataRequest::default().with_topics(Some(vec![topic])))?;
    list.add(", no topic", &MetadataRequest::default().with_topics(Some(Vec::new())))?;
    let topic = describe_topic_partitions_request::TopicRequest::default().with_name(topic_name);
    list.add(", first page", &DescribeTopicPartitionsRequest::default())?;
    list.add(", one topic", &DescribeTopicPartitionsRequest::default().with_topics(vec![topic]))?;
    let resource = describe_configs_request::DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(name)
        .with_configuration_keys(None);
    list.add(", one topic", &DescribeConfigsRequest::default().with_resources(vec![resource]))?;
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![TOPIC_RESOURCE]);
    list.add(", all topics", &request)?;
    list.add(", all topics", &ListPartitionReassignmentsRequest::default().with_topics(None))?;
    list.add(", all topics", &DescribeLogDirsRequest::default().with_topics(None))?;
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    list.add("", &request)?;
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    list.add("", &DescribeQuorumRequest::default().with_topics(vec![topic]))?;
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("yakt-bench"))
        .with_client_software_version(StrBytes::from_static_str("1"));
    list.add("", &request)?;
    list.add("", &DescribeClusterRequest::default())?;
    list.add("", &DescribeClientQuotasRequest::default())?;
    list.add("", &DescribeUserScramCredentialsRequest::default())?;
    list.add("", &DescribeDelegationTokenRequest::default())
}

/// The APIs for records, groups and transactions, which only brokers have. Their requests are empty.
fn add_broker_apis(list: &mut ReadList<'_>) -> Result<()> {
    macro_rules! add_empty {
        ($($request:ty)*) => { $(list.add(", empty", &<$request>::default())?;)* };
    }
    add_empty! {
        ListOffsetsRequest OffsetCommitRequest OffsetFetchRequest FindCoordinatorRequest JoinGroupRequest
        HeartbeatRequest LeaveGroupRequest SyncGroupRequest DescribeGroupsRequest ListGroupsRequest
        DeleteRecordsRequest OffsetForLeaderEpochRequest AddPartitionsToTxnRequest AddOffsetsToTxnRequest
        EndTxnRequest WriteTxnMarkersRequest TxnOffsetCommitRequest AlterReplicaLogDirsRequest DeleteGroupsRequest
        OffsetDeleteRequest DescribeProducersRequest DescribeTransactionsRequest ListTransactionsRequest
        ConsumerGroupHeartbeatRequest ConsumerGroupDescribeRequest GetTelemetrySubscriptionsRequest
        PushTelemetryRequest ShareGroupHeartbeatRequest ShareGroupDescribeRequest DescribeShareGroupOffsetsRequest
        AlterShareGroupOffsetsRequest DeleteShareGroupOffsetsRequest
    }
    // A request without acks has no response.
    list.add(", empty", &ProduceRequest::default().with_acks(1))
}
