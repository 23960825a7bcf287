//! The supported APIs: their versions, the required ACLs, and the module that handles them.
//!
//! Each API has one row with all its properties. Dispatch ([`find`]), the ApiVersions response, metric labels
//! and the test of all supported versions use these rows. The connection's own task answers reads from the
//! published image; writes go through the controller's queue and are decided there; other APIs name the
//! module that handles them.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use super::{
    AnyReadRequest, AnyResponse, AnyWriteRequest, ReadRequest, RefusableRequest, TypedRequest,
    WriteRequest, decode, erase, message_schemas,
};
use crate::base::ids::ApiKey;
use crate::base::metrics::CloseReason;
use crate::base::refusal::Refusal;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, RequestAuthorizer};
use crate::rules::access::omitted_authorizer;
use AclOperation::{Alter, AlterConfigs, ClusterAction, Describe, DescribeConfigs};
use ApiAccess::{Cluster, Each, Nothing};
use ApiFlag::{ActiveLeaderOnly, Forwarded, LogsDenials, SenderFindsLeader, Throttled};

/// The module that handles an API.
#[derive(Clone, Copy)]
pub enum ApiHandler {
    /// A read from the published image, on any node.
    Read(fn(Bytes, i16) -> anyhow::Result<Box<dyn AnyReadRequest>>),
    /// A write on the active controller; followers forward or refuse it.
    Write(fn(Bytes, i16) -> anyhow::Result<Box<dyn AnyWriteRequest>>),
    /// `feed`: brokers and observers fetch the metadata log.
    Feed,
    /// `controller/voter_requests.rs`: Raft's own state and membership.
    Quorum,
    /// `wire`: the connection itself (Envelope).
    Session,
}

/// The permission that the caller needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiAccess {
    /// None: the API shows and changes no protected data.
    Nothing,
    /// The API checks each topic, group or user in the request.
    Each,
    /// This operation on the cluster. Without it, the whole request is refused before anything else is
    /// checked.
    Cluster(AclOperation),
}

/// Further properties of an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiFlag {
    /// Brokers forward it for their clients in an Envelope (`ApiKeys.forwardable`, 4.4.0).
    Forwarded,
    /// Brokers and controllers send it. They look for the leader themselves, so other nodes must return the
    /// error instead of forwarding the request.
    SenderFindsLeader,
    /// Only a leader with a quorum may answer: a broker would accept the response of an isolated leader and
    /// stay connected to it.
    ActiveLeaderOnly,
    /// Denied requests are logged.
    LogsDenials,
    /// Mutation quotas apply, and the response begins with the throttle time.
    Throttled,
}

/// One API.
pub struct SupportedApi {
    /// Kafka's number and name of the API.
    pub key: ApiKey,
    /// The supported versions, which ApiVersions returns.
    pub versions: RangeInclusive<i16>,
    /// The permission that the caller needs.
    pub needs: ApiAccess,
    /// The module that handles it.
    pub kind: ApiHandler,
    /// Builds the response to a refused request; writes have their own function.
    error_response_builder: Option<RefuseFn>,
    flags: &'static [ApiFlag],
}

type RefuseFn = fn(Bytes, i16, &Refusal) -> anyhow::Result<Box<dyn AnyResponse>>;

impl SupportedApi {
    const fn new<R: Request>(
        versions: RangeInclusive<i16>,
        key: ApiKey,
        access: ApiAccess,
        kind: ApiHandler,
    ) -> Self {
        assert!(key as i16 == R::KEY, "the row names another API than its request type");
        Self { key, versions, needs: access, kind, error_response_builder: None, flags: &[] }
    }

    /// Completes this row, for a request that can be refused as a whole.
    const fn with_error_response<R: RefusableRequest>(self) -> Self {
        let refuse: RefuseFn = |body, version, refusal| {
            let request = decode::<R>(body, version)?;
            Ok(Box::new(request.error_response(refusal, version)))
        };
        Self { error_response_builder: Some(refuse), ..self }
    }

    const fn with_flags(self, flags: &'static [ApiFlag]) -> Self {
        Self { flags, ..self }
    }

    /// Whether the API has this property.
    pub fn is(&self, flag: ApiFlag) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether only brokers and controllers send it, not clients and tools.
    pub fn is_from_nodes(&self) -> bool {
        self.is(SenderFindsLeader) || matches!(self.kind, ApiHandler::Feed)
    }

    /// Whether this caller may send any request of this API.
    pub fn check(&self, view: &ReadContext<'_>) -> Result<(), Refusal> {
        match self.needs {
            Cluster(operation) => RequestAuthorizer::of(view, self.key).check_cluster(operation),
            // Some writes need no ACL, and the errors of single elements would not name the cause.
            Each if matches!(self.kind, ApiHandler::Write(_)) => {
                omitted_authorizer::check_caller(view)
            }
            Nothing | Each => Ok(()),
        }
    }

    /// The response that refuses the whole request. `None` if the body cannot be decoded, if the response has
    /// no field for the error, or if the API is a write.
    pub fn refuse(
        &self,
        body: Bytes,
        version: i16,
        refusal: &Refusal,
    ) -> Option<Box<dyn AnyResponse>> {
        self.error_response_builder.and_then(|refuse| refuse(body, version, refusal).ok())
    }
}

/// [`SupportedApi::check`] for the API with this number. Free if nothing is authorized.
pub(super) fn check_access(key: i16, view: &ReadContext<'_>) -> Result<(), Refusal> {
    if !omitted_authorizer::authorizes(view.settings, view.image) {
        return Ok(());
    }
    find(key).map_or(Ok(()), |row| row.check(view))
}

const fn read_api_entry<R: ReadRequest>(
    key: ApiKey,
    versions: RangeInclusive<i16>,
    access: ApiAccess,
) -> SupportedApi {
    assert!(!matches!(access, Cluster(_)), "it has no way to be refused: see guarded");
    build_read_row::<R>(key, versions, access)
}

/// A read that needs this operation on the cluster.
const fn cluster_read_row<R: ReadRequest + RefusableRequest>(
    key: ApiKey,
    versions: RangeInclusive<i16>,
    access: AclOperation,
) -> SupportedApi {
    refusable_read_row::<R>(key, versions, Cluster(access))
}

/// A read whose response has a field for a general error.
const fn refusable_read_row<R: ReadRequest + RefusableRequest>(
    key: ApiKey,
    versions: RangeInclusive<i16>,
    access: ApiAccess,
) -> SupportedApi {
    build_read_row::<R>(key, versions, access).with_error_response::<R>()
}

const fn build_read_row<R: ReadRequest>(
    key: ApiKey,
    versions: RangeInclusive<i16>,
    access: ApiAccess,
) -> SupportedApi {
    let decode: fn(Bytes, i16) -> anyhow::Result<Box<dyn AnyReadRequest>> =
        |body, version| Ok(Box::new(TypedRequest(decode::<R>(body, version)?)));
    SupportedApi::new::<R>(versions, key, access, ApiHandler::Read(decode))
}

const fn write_api_entry<R: WriteRequest>(
    key: ApiKey,
    versions: RangeInclusive<i16>,
    access: ApiAccess,
) -> SupportedApi {
    let decode: fn(Bytes, i16) -> anyhow::Result<Box<dyn AnyWriteRequest>> =
        |body, version| Ok(erase(decode::<R>(body, version)?));
    SupportedApi::new::<R>(versions, key, access, ApiHandler::Write(decode))
}

/// An API of another module that needs this operation on the cluster.
const fn delegated_api_entry<R: RefusableRequest>(
    key: ApiKey,
    versions: RangeInclusive<i16>,
    access: AclOperation,
    kind: ApiHandler,
) -> SupportedApi {
    SupportedApi::new::<R>(versions, key, Cluster(access), kind).with_error_response::<R>()
}

/// One row per API, ordered by number: API, versions, required permission.
#[rustfmt::skip]
pub const TABLE: &[SupportedApi] = &[
    read_api_entry::<ProduceRequest>(ApiKey::Produce, 3..=13, Each),
    delegated_api_entry::<FetchRequest>(ApiKey::Fetch, 4..=18, ClusterAction, ApiHandler::Feed).with_flags(&[LogsDenials]),
    read_api_entry::<ListOffsetsRequest>(ApiKey::ListOffsets, 1..=10, Each),
    refusable_read_row::<MetadataRequest>(ApiKey::Metadata, 0..=13, Each),
    read_api_entry::<OffsetCommitRequest>(ApiKey::OffsetCommit, 2..=9, Each),
    read_api_entry::<OffsetFetchRequest>(ApiKey::OffsetFetch, 1..=9, Each),
    read_api_entry::<FindCoordinatorRequest>(ApiKey::FindCoordinator, 0..=6, Each),
    refusable_read_row::<JoinGroupRequest>(ApiKey::JoinGroup, 0..=9, Each),
    refusable_read_row::<HeartbeatRequest>(ApiKey::Heartbeat, 0..=4, Each),
    refusable_read_row::<LeaveGroupRequest>(ApiKey::LeaveGroup, 0..=5, Each),
    refusable_read_row::<SyncGroupRequest>(ApiKey::SyncGroup, 0..=5, Each),
    read_api_entry::<DescribeGroupsRequest>(ApiKey::DescribeGroups, 0..=6, Each),
    refusable_read_row::<ListGroupsRequest>(ApiKey::ListGroups, 0..=5, Nothing),
    read_api_entry::<SaslHandshakeRequest>(ApiKey::SaslHandshake, 0..=1, Nothing),
    read_api_entry::<ApiVersionsRequest>(ApiKey::ApiVersions, 0..=5, Nothing),
    write_api_entry::<CreateTopicsRequest>(ApiKey::CreateTopics, 2..=7, Each).with_flags(&[Forwarded, Throttled]),
    write_api_entry::<DeleteTopicsRequest>(ApiKey::DeleteTopics, 1..=6, Each).with_flags(&[Forwarded, Throttled]),
    read_api_entry::<DeleteRecordsRequest>(ApiKey::DeleteRecords, 0..=2, Each),
    write_api_entry::<InitProducerIdRequest>(ApiKey::InitProducerId, 0..=5, Each),
    read_api_entry::<OffsetForLeaderEpochRequest>(ApiKey::OffsetForLeaderEpoch, 2..=4, Each),
    read_api_entry::<AddPartitionsToTxnRequest>(ApiKey::AddPartitionsToTxn, 0..=5, Each),
    refusable_read_row::<AddOffsetsToTxnRequest>(ApiKey::AddOffsetsToTxn, 0..=4, Each),
    refusable_read_row::<EndTxnRequest>(ApiKey::EndTxn, 0..=5, Each),
    cluster_read_row::<WriteTxnMarkersRequest>(ApiKey::WriteTxnMarkers, 1..=1, ClusterAction),
    read_api_entry::<TxnOffsetCommitRequest>(ApiKey::TxnOffsetCommit, 0..=5, Each),
    cluster_read_row::<DescribeAclsRequest>(ApiKey::DescribeAcls, 1..=3, Describe),
    write_api_entry::<CreateAclsRequest>(ApiKey::CreateAcls, 1..=3, Cluster(Alter)).with_flags(&[Forwarded]),
    write_api_entry::<DeleteAclsRequest>(ApiKey::DeleteAcls, 1..=3, Cluster(Alter)).with_flags(&[Forwarded]),
    read_api_entry::<DescribeConfigsRequest>(ApiKey::DescribeConfigs, 1..=4, Each),
    write_api_entry::<AlterConfigsRequest>(ApiKey::AlterConfigs, 0..=2, Each).with_flags(&[Forwarded]),
    cluster_read_row::<AlterReplicaLogDirsRequest>(ApiKey::AlterReplicaLogDirs, 1..=2, Alter),
    cluster_read_row::<DescribeLogDirsRequest>(ApiKey::DescribeLogDirs, 1..=4, Describe),
    read_api_entry::<SaslAuthenticateRequest>(ApiKey::SaslAuthenticate, 0..=2, Nothing),
    write_api_entry::<CreatePartitionsRequest>(ApiKey::CreatePartitions, 0..=3, Each).with_flags(&[Forwarded, Throttled]),
    write_api_entry::<CreateDelegationTokenRequest>(ApiKey::CreateDelegationToken, 1..=3, Each).with_flags(&[Forwarded]),
    write_api_entry::<RenewDelegationTokenRequest>(ApiKey::RenewDelegationToken, 1..=2, Each).with_flags(&[Forwarded]),
    write_api_entry::<ExpireDelegationTokenRequest>(ApiKey::ExpireDelegationToken, 1..=2, Each).with_flags(&[Forwarded]),
    refusable_read_row::<DescribeDelegationTokenRequest>(ApiKey::DescribeDelegationToken, 1..=3, Each),
    read_api_entry::<DeleteGroupsRequest>(ApiKey::DeleteGroups, 0..=2, Each),
    write_api_entry::<ElectLeadersRequest>(ApiKey::ElectLeaders, 0..=2, Cluster(Alter)).with_flags(&[Forwarded]),
    write_api_entry::<IncrementalAlterConfigsRequest>(ApiKey::IncrementalAlterConfigs, 0..=1, Each).with_flags(&[Forwarded]),
    write_api_entry::<AlterPartitionReassignmentsRequest>(ApiKey::AlterPartitionReassignments, 0..=1, Cluster(Alter)).with_flags(&[Forwarded]),
    cluster_read_row::<ListPartitionReassignmentsRequest>(ApiKey::ListPartitionReassignments, 0..=0, Describe).with_flags(&[Forwarded]),
    read_api_entry::<OffsetDeleteRequest>(ApiKey::OffsetDelete, 0..=0, Each),
    cluster_read_row::<DescribeClientQuotasRequest>(ApiKey::DescribeClientQuotas, 0..=1, DescribeConfigs),
    write_api_entry::<AlterClientQuotasRequest>(ApiKey::AlterClientQuotas, 0..=1, Cluster(AlterConfigs)).with_flags(&[Forwarded]),
    cluster_read_row::<DescribeUserScramCredentialsRequest>(ApiKey::DescribeUserScramCredentials, 0..=0, Describe),
    write_api_entry::<AlterUserScramCredentialsRequest>(ApiKey::AlterUserScramCredentials, 0..=0, Cluster(Alter)).with_flags(&[Forwarded]),
    delegated_api_entry::<DescribeQuorumRequest>(ApiKey::DescribeQuorum, 0..=2, Describe, ApiHandler::Quorum).with_flags(&[Forwarded]),
    write_api_entry::<AlterPartitionRequest>(ApiKey::AlterPartition, 2..=3, Cluster(ClusterAction)).with_flags(&[SenderFindsLeader]),
    write_api_entry::<UpdateFeaturesRequest>(ApiKey::UpdateFeatures, 0..=2, Cluster(Alter)).with_flags(&[Forwarded]),
    delegated_api_entry::<EnvelopeRequest>(ApiKey::Envelope, 0..=0, ClusterAction, ApiHandler::Session).with_flags(&[LogsDenials]),
    delegated_api_entry::<FetchSnapshotRequest>(ApiKey::FetchSnapshot, 0..=1, ClusterAction, ApiHandler::Feed).with_flags(&[LogsDenials]),
    refusable_read_row::<DescribeClusterRequest>(ApiKey::DescribeCluster, 0..=2, Each),
    read_api_entry::<DescribeProducersRequest>(ApiKey::DescribeProducers, 0..=0, Each),
    write_api_entry::<BrokerRegistrationRequest>(ApiKey::BrokerRegistration, 0..=4, Cluster(ClusterAction)).with_flags(&[SenderFindsLeader, ActiveLeaderOnly]),
    write_api_entry::<BrokerHeartbeatRequest>(ApiKey::BrokerHeartbeat, 0..=2, Cluster(ClusterAction)).with_flags(&[SenderFindsLeader, ActiveLeaderOnly]),
    write_api_entry::<UnregisterBrokerRequest>(ApiKey::UnregisterBroker, 0..=0, Cluster(Alter)).with_flags(&[Forwarded]),
    read_api_entry::<DescribeTransactionsRequest>(ApiKey::DescribeTransactions, 0..=0, Each),
    refusable_read_row::<ListTransactionsRequest>(ApiKey::ListTransactions, 0..=2, Nothing),
    write_api_entry::<AllocateProducerIdsRequest>(ApiKey::AllocateProducerIds, 0..=0, Cluster(ClusterAction)).with_flags(&[Forwarded, SenderFindsLeader]),
    refusable_read_row::<ConsumerGroupHeartbeatRequest>(ApiKey::ConsumerGroupHeartbeat, 0..=1, Each),
    read_api_entry::<ConsumerGroupDescribeRequest>(ApiKey::ConsumerGroupDescribe, 0..=1, Each),
    write_api_entry::<ControllerRegistrationRequest>(ApiKey::ControllerRegistration, 0..=0, Cluster(ClusterAction)).with_flags(&[SenderFindsLeader]),
    refusable_read_row::<GetTelemetrySubscriptionsRequest>(ApiKey::GetTelemetrySubscriptions, 0..=0, Nothing),
    refusable_read_row::<PushTelemetryRequest>(ApiKey::PushTelemetry, 0..=0, Nothing),
    write_api_entry::<AssignReplicasToDirsRequest>(ApiKey::AssignReplicasToDirs, 0..=0, Cluster(ClusterAction)).with_flags(&[SenderFindsLeader]),
    cluster_read_row::<ListConfigResourcesRequest>(ApiKey::ListConfigResources, 0..=1, DescribeConfigs),
    read_api_entry::<DescribeTopicPartitionsRequest>(ApiKey::DescribeTopicPartitions, 0..=0, Each),
    refusable_read_row::<ShareGroupHeartbeatRequest>(ApiKey::ShareGroupHeartbeat, 1..=1, Each),
    read_api_entry::<ShareGroupDescribeRequest>(ApiKey::ShareGroupDescribe, 1..=1, Each),
    delegated_api_entry::<AddRaftVoterRequest>(ApiKey::AddRaftVoter, 0..=1, Alter, ApiHandler::Quorum).with_flags(&[Forwarded]),
    delegated_api_entry::<RemoveRaftVoterRequest>(ApiKey::RemoveRaftVoter, 0..=0, Alter, ApiHandler::Quorum).with_flags(&[Forwarded]),
    delegated_api_entry::<UpdateRaftVoterRequest>(ApiKey::UpdateRaftVoter, 0..=0, ClusterAction, ApiHandler::Quorum),
    read_api_entry::<DescribeShareGroupOffsetsRequest>(ApiKey::DescribeShareGroupOffsets, 0..=0, Each),
    read_api_entry::<AlterShareGroupOffsetsRequest>(ApiKey::AlterShareGroupOffsets, 0..=0, Each),
    read_api_entry::<DeleteShareGroupOffsetsRequest>(ApiKey::DeleteShareGroupOffsets, 0..=0, Each),
    write_api_entry::<UnregisterControllerRequest>(ApiKey::UnregisterController, 0..=0, Cluster(Alter)).with_flags(&[Forwarded]),
];

/// The row of this API, whatever the version; `None` if the API is not supported.
pub fn find(key: i16) -> Option<&'static SupportedApi> {
    let index = TABLE.binary_search_by_key(&key, |row| row.key as i16);
    index.ok().and_then(|index| TABLE.get(index))
}

/// Checks a request before it is decoded: its version, and its body by its schema. Returns the row of the API,
/// and the maximum memory that the decoded request takes beyond the frame, in bytes.
pub fn check_request(
    api: ApiKey,
    version: i16,
    body: &[u8],
) -> Result<(&'static SupportedApi, usize), CloseReason> {
    let row = find(api as i16).filter(|row| row.versions.contains(&version));
    let row = row.ok_or(CloseReason::UnsupportedVersion)?;
    let decoded_bytes = message_schemas::check_body(api, version, body).map_err(|malformed| {
        tracing::debug!(?api, version, %malformed, "refused a malformed request");
        CloseReason::Malformed
    })?;
    Ok((row, decoded_bytes))
}

#[cfg(test)]
mod tests;
