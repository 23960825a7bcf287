//! Generates requests at the size limit of Kafka's controller, and one element above it. Random runs use those that
//! write nothing, so that a run does not accumulate their records; the epilogue has the others.

use anyhow::Result;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, CreateAclsRequest, CreatePartitionsRequest,
    IncrementalAlterConfigsRequest, alter_configs_request as legacy,
    incremental_alter_configs_request as incremental,
};

use super::{Generator, TIMEOUT_MS, security, str_bytes, to_topic_name};
use crate::encoded_request::EncodedRequest;

/// Most records of one decision (`QuorumController.MAX_RECORDS_PER_USER_OP`, 4.3.1).
pub(crate) const RECORDS_MAX: usize = 10_000;
/// A broker's configuration may have any keys.
const BROKER: i8 = 4;

/// One of them, at the edge or past it.
pub(crate) fn draw_large_request(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let count = RECORDS_MAX + generator.random_below(2);
    let broker = generator.registered_broker().map_or(7, |id| id.0).to_string();
    match generator.random_below(5) {
        0 => large_incremental_alter_configs(&broker, count),
        1 => large_alter_configs(&broker, count),
        2 => large_alter_quotas(count),
        3 => large_create_partitions(count),
        // At the edge they would be written.
        _ => large_create_acls(RECORDS_MAX + 1),
    }
}

fn large_incremental_alter_configs(broker: &str, count: usize) -> Result<EncodedRequest> {
    let configs = (0..count).map(|index| {
        incremental::AlterableConfig::default()
            .with_name(str_bytes(&format!("key{index}")))
            .with_value(Some(str_bytes("1")))
    });
    let resource = incremental::AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(str_bytes(broker))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(true);
    EncodedRequest::new(&request, 1)
}

fn large_alter_configs(broker: &str, count: usize) -> Result<EncodedRequest> {
    let configs = (0..count).map(|index| {
        legacy::AlterableConfig::default()
            .with_name(str_bytes(&format!("key{index}")))
            .with_value(Some(str_bytes("1")))
    });
    let resource = legacy::AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(str_bytes(broker))
        .with_configs(configs.collect());
    let request =
        AlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(true);
    EncodedRequest::new(&request, 2)
}

fn large_alter_quotas(count: usize) -> Result<EncodedRequest> {
    let entries = (0..count).map(|index| {
        let user = EntityData::default()
            .with_entity_type(str_bytes("user"))
            .with_entity_name(Some(str_bytes(&format!("user{index}"))));
        let op = OpData::default().with_key(str_bytes("producer_byte_rate")).with_value(1.0);
        EntryData::default().with_entity(vec![user]).with_ops(vec![op])
    });
    let request = AlterClientQuotasRequest::default()
        .with_entries(entries.collect())
        .with_validate_only(true);
    EncodedRequest::new(&request, 1)
}

/// CreatePartitions for topics that do not exist: Kafka's limit also applies to the results.
fn large_create_partitions(count: usize) -> Result<EncodedRequest> {
    let topics = (0..count).map(|index| {
        let name = to_topic_name(str_bytes(&format!("nobodys{index}")));
        CreatePartitionsTopic::default().with_name(name).with_count(1).with_assignments(None)
    });
    let request = CreatePartitionsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(TIMEOUT_MS);
    EncodedRequest::new(&request, 3)
}

/// CreateAcls of so many that differ.
pub(crate) fn large_create_acls(count: usize) -> Result<EncodedRequest> {
    let creations = (0..count).map(|index| security::valid_acl(&format!("t{index}")));
    let request = CreateAclsRequest::default().with_creations(creations.collect());
    EncodedRequest::new(&request, 3)
}
