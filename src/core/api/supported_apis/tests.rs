//! Sends each API as callers with a single permission each, and checks which of them are allowed.

use bytes::BytesMut;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::protocol::{Decodable, StrBytes};

use super::*;
use crate::base::ids::Uuid;
use crate::records::AccessControlEntryRecord;
use crate::rules::access::authorize::AclResource;
use crate::rules::test_cluster::{TestCluster, topic_id};

const TOPIC: AclResource<'_> = AclResource::Topic("t");
const GROUP: AclResource<'_> = AclResource::Group("g");
const TRANSACTION: AclResource<'_> = AclResource::TransactionalId("x");
const USER: AclResource<'_> = AclResource::User("User:b");
const CLUSTER: AclResource<'_> = AclResource::Cluster;

const OPERATIONS: [AclOperation; 13] = [
    AclOperation::Read,
    AclOperation::Write,
    AclOperation::Create,
    AclOperation::Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    AclOperation::IdempotentWrite,
    AclOperation::CreateTokens,
    AclOperation::DescribeTokens,
    AclOperation::TwoPhaseCommit,
];

thread_local! {
    /// One cluster for each operation and resource.
    static FIXTURES: Vec<(AclOperation, AclResource<'static>, TestCluster)> =
        [TOPIC, GROUP, TRANSACTION, USER, CLUSTER]
            .into_iter()
            .flat_map(|resource| OPERATIONS.map(|operation| (operation, resource, cluster_with_permission(operation, resource))))
            .collect();
}

/// A cluster with a topic, and User:a, who has only this permission.
fn cluster_with_permission(operation: AclOperation, resource: AclResource<'_>) -> TestCluster {
    let (resource_type, resource_name) = match resource {
        AclResource::Topic(name) => (2, name),
        AclResource::Group(name) => (3, name),
        AclResource::Cluster => (4, "kafka-cluster"),
        AclResource::TransactionalId(name) => (5, name),
        AclResource::DelegationToken(name) => (6, name),
        AclResource::User(name) => (7, name),
    };
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("t", &[&[1]]);
    fixture.write_records([AccessControlEntryRecord {
        id: Uuid::from_u128(1),
        resource_type,
        resource_name: resource_name.to_owned(),
        pattern_type: 3,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: operation as i8,
        permission_type: 3,
    }]);
    fixture.settings.authorizer_is_set = true;
    fixture.settings.delegation_token_secret_key = Some(b"key".to_vec().into());
    fixture.caller.principal = "User:a".into();
    fixture.caller.authenticated = true;
    fixture
}

/// The response as text; empty if another module handles the request.
fn response_text<R: Request>(fixture: &TestCluster, request: &R, version: i16) -> String
where
    R::Response: std::fmt::Debug,
{
    let row = find(R::KEY).expect("the API is in the table");
    let mut body = BytesMut::new();
    request.encode(&mut body, version).expect("the request can be said");
    let body = body.freeze();
    let ctx = fixture.decision_context(version);
    let response = match (row.kind, row.check(&ctx)) {
        (ApiHandler::Write(decode), _) => {
            let write = decode(body, version).expect("it can be read");
            let result = write.decide(&ctx);
            result.map_or_else(|refusal| write.refuse(&refusal), |decision| decision.response)
        }
        (_, Err(refusal)) => row.refuse(body, version, &refusal).expect("it can be refused"),
        (ApiHandler::Read(decode), Ok(())) => {
            decode(body, version).expect("it can be read").answer(&ctx)
        }
        (ApiHandler::Feed | ApiHandler::Quorum | ApiHandler::Session, Ok(())) => {
            return String::new();
        }
    };
    let mut bytes = BytesMut::new();
    response.append_to(&mut bytes, version).expect("the answer can be said");
    let response = R::Response::decode(&mut bytes.freeze(), version).expect("and read by a client");
    format!("{response:?}")
}

fn is_denied(response: &str, code: i16) -> bool {
    let suffixes = [",", " }"];
    suffixes.iter().any(|end| response.contains(&format!("error_code: {code}{end}")))
}

/// Checks that callers with one of these permissions are allowed, and that all others get this error code.
#[track_caller]
fn assert_acls_at_version<R: Request>(
    version: i16,
    code: i16,
    permissions: &[(AclOperation, AclResource<'_>)],
    request: R,
) where
    R::Response: std::fmt::Debug,
{
    let implying_operations = |operation: AclOperation| match operation {
        Describe => {
            vec![Describe, AclOperation::Read, AclOperation::Write, AclOperation::Delete, Alter]
        }
        DescribeConfigs => vec![DescribeConfigs, AlterConfigs],
        other => vec![other],
    };
    for resource in [TOPIC, GROUP, TRANSACTION, USER, CLUSTER] {
        for operation in OPERATIONS {
            let response =
                response_text(&cluster_with_permission(operation, resource), &request, version);
            let expected = permissions.iter().any(|(required_operation, target)| {
                *target == resource && implying_operations(*required_operation).contains(&operation)
            });
            let denial_code =
                [29, 30, 31, 53, 65].into_iter().find(|code| is_denied(&response, *code));
            let expected = (!expected).then_some(code);
            assert_eq!(denial_code, expected, "{operation:?} on {resource:?}: {response}");
        }
    }
}

#[track_caller]
fn assert_required_acls<R: Request>(
    code: i16,
    permissions: &[(AclOperation, AclResource<'_>)],
    request: R,
) where
    R::Response: std::fmt::Debug,
{
    let newest_version = *find(R::KEY).expect("the API is in the table").versions.end();
    assert_acls_at_version(newest_version, code, permissions, request);
}

fn protocol_string<T: From<StrBytes>>(text: &'static str) -> T {
    StrBytes::from_static_str(text).into()
}

#[test]
fn cluster_apis_require_cluster_acls() {
    let action = [(ClusterAction, CLUSTER)];
    assert_required_acls(31, &action, FetchRequest::default());
    assert_required_acls(31, &action, FetchSnapshotRequest::default());
    assert_required_acls(31, &action, EnvelopeRequest::default());
    assert_required_acls(31, &action, UpdateRaftVoterRequest::default());
    assert_required_acls(31, &action, BrokerRegistrationRequest::default());
    assert_required_acls(31, &action, BrokerHeartbeatRequest::default());
    assert_required_acls(31, &action, AlterPartitionRequest::default());
    assert_required_acls(31, &action, AssignReplicasToDirsRequest::default());
    assert_required_acls(31, &action, AllocateProducerIdsRequest::default());
    assert_required_acls(31, &action, ControllerRegistrationRequest::default());
    let describe = [(Describe, CLUSTER)];
    assert_required_acls(31, &describe, DescribeQuorumRequest::default());
    assert_required_acls(31, &describe, ListPartitionReassignmentsRequest::default());
    assert_required_acls(31, &describe, DescribeAclsRequest::default());
    assert_required_acls(31, &describe, DescribeUserScramCredentialsRequest::default());
    assert_required_acls(31, &describe, DescribeLogDirsRequest::default());
    let configs = [(DescribeConfigs, CLUSTER)];
    assert_required_acls(31, &configs, DescribeClientQuotasRequest::default());
    assert_required_acls(31, &configs, ListConfigResourcesRequest::default());
    let alter = [(Alter, CLUSTER)];
    assert_required_acls(31, &alter, ElectLeadersRequest::default());
    assert_required_acls(31, &alter, AlterPartitionReassignmentsRequest::default());
    assert_required_acls(31, &alter, UpdateFeaturesRequest::default());
    assert_required_acls(31, &alter, UnregisterBrokerRequest::default());
    assert_required_acls(31, &alter, UnregisterControllerRequest::default());
    assert_required_acls(31, &alter, AddRaftVoterRequest::default());
    assert_required_acls(31, &alter, RemoveRaftVoterRequest::default());
    assert_required_acls(31, &alter, DescribeClusterRequest::default().with_endpoint_type(2));
    let creations = vec![create_acls_request::AclCreation::default()];
    assert_required_acls(31, &alter, CreateAclsRequest::default().with_creations(creations));
    let filters = vec![delete_acls_request::DeleteAclsFilter::default()];
    assert_required_acls(31, &alter, DeleteAclsRequest::default().with_filters(filters));
    let deletions = vec![alter_user_scram_credentials_request::ScramCredentialDeletion::default()];
    assert_required_acls(
        31,
        &alter,
        AlterUserScramCredentialsRequest::default().with_deletions(deletions),
    );
    let entries = vec![alter_client_quotas_request::EntryData::default()];
    let quotas = AlterClientQuotasRequest::default().with_entries(entries);
    assert_required_acls(31, &[(AlterConfigs, CLUSTER)], quotas);
}

#[test]
fn topic_apis_require_topic_acls() {
    let topic = CreatableTopic::default().with_name(protocol_string("t")).with_num_partitions(1);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]);
    let permissions = [(AclOperation::Create, CLUSTER), (AclOperation::Create, TOPIC)];
    assert_acls_at_version(4, 29, &permissions, create);
    let permissions = [(AclOperation::Delete, CLUSTER), (AclOperation::Delete, TOPIC)];
    let by_name = DeleteTopicsRequest::default().with_topic_names(vec![protocol_string("t")]);
    assert_acls_at_version(5, 29, &permissions, by_name);
    let by_id = delete_topics_request::DeleteTopicState::default()
        .with_name(None)
        .with_topic_id(topic_id("t"));
    assert_required_acls(29, &permissions, DeleteTopicsRequest::default().with_topics(vec![by_id]));
    let partitions = create_partitions_request::CreatePartitionsTopic::default()
        .with_name(protocol_string("t"))
        .with_count(2);
    let partitions = CreatePartitionsRequest::default().with_topics(vec![partitions]);
    assert_required_acls(29, &[(Alter, TOPIC)], partitions);
    let describe = [(Describe, TOPIC)];
    let metadata =
        metadata_request::MetadataRequestTopic::default().with_name(Some(protocol_string("t")));
    assert_required_acls(
        29,
        &describe,
        MetadataRequest::default().with_topics(Some(vec![metadata])),
    );
    let by_id = metadata_request::MetadataRequestTopic::default().with_topic_id(topic_id("t"));
    let by_id = by_id.with_name(None);
    assert_required_acls(29, &describe, MetadataRequest::default().with_topics(Some(vec![by_id])));
    let topic_request =
        describe_topic_partitions_request::TopicRequest::default().with_name(protocol_string("t"));
    assert_required_acls(
        29,
        &describe,
        DescribeTopicPartitionsRequest::default().with_topics(vec![topic_request]),
    );
}

#[test]
fn config_apis_require_resource_acls() {
    let kinds =
        [(2, "t", 29, TOPIC), (32, "g", 30, GROUP), (4, "1", 31, CLUSTER), (16, "s", 31, CLUSTER)];
    for (kind, name, code, owner) in kinds {
        let resource = describe_configs_request::DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(protocol_string(name));
        let describe = DescribeConfigsRequest::default().with_resources(vec![resource]);
        assert_required_acls(code, &[(DescribeConfigs, owner)], describe);
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(protocol_string(name));
        let alter = AlterConfigsRequest::default().with_resources(vec![resource]);
        assert_required_acls(code, &[(AlterConfigs, owner)], alter);
        let resource = incremental_alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(protocol_string(name));
        let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        assert_required_acls(code, &[(AlterConfigs, owner)], alter);
    }
    let logger = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(8)
        .with_resource_name(protocol_string("3000"));
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![logger]);
    assert_required_acls(31, &[(ClusterAction, CLUSTER)], alter);
}

#[test]
fn coordinator_producer_and_token_apis_require_acls() {
    let find = |kind, key| {
        FindCoordinatorRequest::default()
            .with_key_type(kind)
            .with_coordinator_keys(vec![protocol_string(key)])
    };
    assert_required_acls(30, &[(Describe, GROUP)], find(0, "g"));
    assert_required_acls(53, &[(Describe, TRANSACTION)], find(1, "x"));
    assert_required_acls(31, &[(ClusterAction, CLUSTER)], find(2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0"));
    let producer = InitProducerIdRequest::default()
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1)
        .with_transactional_id(None);
    let permissions = [(AclOperation::IdempotentWrite, CLUSTER), (AclOperation::Write, TOPIC)];
    assert_acls_at_version(5, 31, &permissions, producer.clone());
    let producer = producer.with_transactional_id(Some(protocol_string("x")));
    assert_acls_at_version(5, 53, &[(AclOperation::Write, TRANSACTION)], producer);
    let token = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(protocol_string("User")))
        .with_owner_principal_name(Some(protocol_string("b")));
    assert_required_acls(65, &[(AclOperation::CreateTokens, USER)], token);
}

#[test]
fn broker_only_apis_require_same_acls_as_brokers() {
    let partitions = vec![produce_request::PartitionProduceData::default()];
    let topic = produce_request::TopicProduceData::default()
        .with_name(protocol_string("t"))
        .with_partition_data(partitions);
    let produce = ProduceRequest::default().with_acks(1).with_topic_data(vec![topic.clone()]);
    assert_acls_at_version(12, 29, &[(AclOperation::Write, TOPIC)], produce);
    let topic = topic.with_name(protocol_string("")).with_topic_id(topic_id("t"));
    let produce = ProduceRequest::default().with_acks(1).with_topic_data(vec![topic]);
    assert_acls_at_version(13, 29, &[(AclOperation::Write, TOPIC)], produce);
    let topic = list_offsets_request::ListOffsetsTopic::default()
        .with_name(protocol_string("t"))
        .with_partitions(vec![list_offsets_request::ListOffsetsPartition::default()]);
    assert_required_acls(
        29,
        &[(Describe, TOPIC)],
        ListOffsetsRequest::default().with_topics(vec![topic]),
    );
    let topic = delete_records_request::DeleteRecordsTopic::default()
        .with_name(protocol_string("t"))
        .with_partitions(vec![delete_records_request::DeleteRecordsPartition::default()]);
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]);
    assert_required_acls(29, &[(AclOperation::Delete, TOPIC)], delete);

    let read_permission = [(AclOperation::Read, GROUP)];
    assert_required_acls(
        30,
        &read_permission,
        JoinGroupRequest::default().with_group_id(protocol_string("g")),
    );
    assert_required_acls(
        30,
        &read_permission,
        SyncGroupRequest::default().with_group_id(protocol_string("g")),
    );
    assert_required_acls(
        30,
        &read_permission,
        HeartbeatRequest::default().with_group_id(protocol_string("g")),
    );
    assert_required_acls(
        30,
        &read_permission,
        LeaveGroupRequest::default().with_group_id(protocol_string("g")),
    );
    assert_required_acls(
        30,
        &read_permission,
        ConsumerGroupHeartbeatRequest::default().with_group_id(protocol_string("g")),
    );
    assert_required_acls(
        30,
        &[(AclOperation::Delete, GROUP)],
        OffsetDeleteRequest::default().with_group_id(protocol_string("g")),
    );
    let groups = DeleteGroupsRequest::default().with_groups_names(vec![protocol_string("g")]);
    assert_required_acls(30, &[(AclOperation::Delete, GROUP)], groups);
    let groups = DescribeGroupsRequest::default().with_groups(vec![protocol_string("g")]);
    assert_required_acls(30, &[(Describe, GROUP)], groups);
    let group = offset_fetch_request::OffsetFetchRequestGroup::default()
        .with_group_id(protocol_string("g"));
    assert_acls_at_version(
        9,
        30,
        &[(Describe, GROUP)],
        OffsetFetchRequest::default().with_groups(vec![group]),
    );
    let end = EndTxnRequest::default().with_transactional_id(protocol_string("x"));
    assert_required_acls(53, &[(AclOperation::Write, TRANSACTION)], end);
    let describe_request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![protocol_string("x")]);
    assert_required_acls(53, &[(Describe, TRANSACTION)], describe_request);
}

/// Every version can encode a refusal, even without a field for the error code.
#[test]
fn whole_requests_can_be_refused_in_every_version() {
    fn assert_refusable<R: RefusableRequest + Default>() {
        let row = find(R::KEY).expect("the API is in the table");
        for version in row.versions.clone() {
            let response = R::default().error_response(&CLUSTER.refusal(), version);
            let encode_result = AnyResponse::append_to(&response, &mut BytesMut::new(), version);
            encode_result.unwrap_or_else(|error| panic!("{:?} v{version}: {error}", row.key));
        }
    }
    assert_refusable::<AddRaftVoterRequest>();
    assert_refusable::<AlterReplicaLogDirsRequest>();
    assert_refusable::<DescribeAclsRequest>();
    assert_refusable::<DescribeClientQuotasRequest>();
    assert_refusable::<DescribeLogDirsRequest>();
    assert_refusable::<DescribeQuorumRequest>();
    assert_refusable::<DescribeUserScramCredentialsRequest>();
    assert_refusable::<EnvelopeRequest>();
    assert_refusable::<FetchRequest>();
    assert_refusable::<FetchSnapshotRequest>();
    assert_refusable::<ListConfigResourcesRequest>();
    assert_refusable::<ListPartitionReassignmentsRequest>();
    assert_refusable::<RemoveRaftVoterRequest>();
    assert_refusable::<UpdateRaftVoterRequest>();
    assert_refusable::<WriteTxnMarkersRequest>();
}

/// Names and existence of topics are hidden from callers who may not describe them.
#[test]
fn unauthorized_topic_names_and_existence_are_hidden() {
    let fixture = cluster_with_permission(AclOperation::Read, AclResource::Topic("other"));
    let by_id = metadata_request::MetadataRequestTopic::default().with_name(None);
    let metadata_request = |topic| MetadataRequest::default().with_topics(Some(vec![topic]));
    let response =
        response_text(&fixture, &metadata_request(by_id.clone().with_topic_id(topic_id("t"))), 12);
    assert!(is_denied(&response, 29) && response.contains("name: None"), "{response}");
    let by_name = |name| by_id.clone().with_name(Some(protocol_string(name)));
    let [existing_topic_text, missing_topic_text] = ["t", "s"].map(|name| {
        let response = response_text(&fixture, &metadata_request(by_name(name)), 12);
        response.replace(&format!("\"{name}\""), "NAME")
    });
    assert_eq!(existing_topic_text, missing_topic_text);
    let response = response_text(&fixture, &MetadataRequest::default().with_topics(None), 12);
    assert!(!response.contains("\"t\""), "{response}");

    let delete = |name: Option<&'static str>, id| {
        let topic = delete_topics_request::DeleteTopicState::default();
        let topic = topic.with_name(name.map(protocol_string)).with_topic_id(id);
        response_text(&fixture, &DeleteTopicsRequest::default().with_topics(vec![topic]), 6)
    };
    let response = delete(None, topic_id("t"));
    assert!(is_denied(&response, 29) && response.contains("name: None"), "{response}");
    let [existing_topic_text, missing_topic_text] = ["t", "s"]
        .map(|name| delete(Some(name), Uuid::nil()).replace(&format!("\"{name}\""), "NAME"));
    assert_eq!(existing_topic_text, missing_topic_text);
}

/// The response to a created topic shows its configurations only to callers who may describe them.
#[test]
fn created_topic_configs_require_describe_configs() {
    let topic = CreatableTopic::default()
        .with_name(protocol_string("new"))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response =
        response_text(&cluster_with_permission(AclOperation::Create, CLUSTER), &request, 7);
    let expected = "error_code: 0, error_message: None, topic_config_error_code: 29, num_partitions: -1, \
                    replication_factor: -1, configs: Some([])";
    assert!(response.contains(expected), "{response}");
}
