//! Request builders shared by many tests. Each builds one request for one resource. Numeric codes are Kafka's.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, BrokerRegistrationRequest,
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use testkit::broker::BrokerIdentity;
use yakt_core::base::features::FEATURES;
use yakt_core::base::ids::Uuid;

/// Types of resources.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const CLUSTER: i8 = 4;
/// An operation.
pub(crate) const READ: i8 = 3;
/// What an entry may say of it.
pub(crate) const DENY: i8 = 2;
pub(crate) const ALLOW: i8 = 3;

const TIMEOUT_MS: i32 = 60_000;

pub(crate) fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn create_topic_request(
    name: &str,
    partitions: i32,
    replicas: i16,
) -> CreateTopicsRequest {
    let topic = CreatableTopic::default()
        .with_name(TopicName(str_bytes(name)))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas);
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}

pub(crate) fn delete_topic_request(name: &str) -> DeleteTopicsRequest {
    let topic = DeleteTopicState::default().with_name(Some(TopicName(str_bytes(name))));
    DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}

pub(crate) fn set_config_request(
    kind: i8,
    name: &str,
    key: &str,
    value: &str,
) -> IncrementalAlterConfigsRequest {
    let config =
        AlterableConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(str_bytes(name))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// Without a user, this sets the default quota for users that have none of their own.
pub(crate) fn set_quota_request(
    user: Option<&str>,
    key: &str,
    value: f64,
) -> AlterClientQuotasRequest {
    let entity =
        EntityData::default().with_entity_type("user".into()).with_entity_name(user.map(str_bytes));
    let op = OpData::default().with_key(str_bytes(key)).with_value(value);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![op]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

/// By SCRAM-SHA-256, with 4,096 rounds.
pub(crate) fn set_password_request(
    user: &str,
    salt: &[u8],
    salted_password: &[u8],
) -> AlterUserScramCredentialsRequest {
    let upsertion = ScramCredentialUpsertion::default()
        .with_name(str_bytes(user))
        .with_mechanism(1)
        .with_iterations(4_096)
        .with_salt(salt.to_vec().into())
        .with_salted_password(salted_password.to_vec().into());
    AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion])
}

/// An entry about a resource of this very name, from wherever.
pub(crate) fn create_acl_request(
    (kind, name): (i8, &str),
    principal: &str,
    operation: i8,
    permission: i8,
) -> CreateAclsRequest {
    let literal = 3;
    let entry = AclCreation::default()
        .with_resource_type(kind)
        .with_resource_name(str_bytes(name))
        .with_resource_pattern_type(literal)
        .with_principal(str_bytes(principal))
        .with_host("*".into())
        .with_operation(operation)
        .with_permission_type(permission);
    CreateAclsRequest::default().with_creations(vec![entry])
}

/// Of a broker that has one listener and one directory, and can do all that this release knows.
pub(crate) fn broker_registration(
    id: i32,
    cluster: &str,
    incarnation_id: Uuid,
) -> BrokerRegistrationRequest {
    let features = FEATURES.iter().map(|feature| (feature.name.into(), feature.min, feature.max));
    let directory = broker_directory_id(id);
    BrokerIdentity { id, host: "localhost", port: 9092, incarnation_id, directory }
        .registration_request(cluster, features)
}

/// Not one of the first hundred ids, which are reserved.
pub(crate) fn broker_directory_id(broker: i32) -> Uuid {
    Uuid::from_u128(1_000 + broker as u128)
}

pub(crate) fn delete_all_acls_request() -> DeleteAclsRequest {
    let any = 1;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(any)
        .with_pattern_type_filter(any)
        .with_operation(any)
        .with_permission_type(any)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None);
    DeleteAclsRequest::default().with_filters(vec![filter])
}
