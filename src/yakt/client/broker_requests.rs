//! Requests to brokers whose responses are checked: for their form, and for who has sent them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse, FetchRequest};
use kafka_protocol::protocol::{Decodable, Request};

use super::kafka_client::KafkaClient;
use yakt_core::api::message_schemas::{
    CONFIGS_RESPONSE, FETCH_RESPONSE, MessageSchema, check_response,
};
use yakt_core::base::ids::{BrokerId, ConfigKind, TopicId};
use yakt_core::rules::configs::ConfigSource;
use yakt_core::rules::configs::applied_configs::AppliedConfigs;

/// All brokers since 2.8 have this version.
pub(super) const DESCRIBE_CONFIGS_VERSION: i16 = 4;
/// The largest configuration of a broker that is kept. That of a stock broker has 30 kB.
const CONFIGS_BYTES_MAX: usize = 1 << 20;
/// The queries for logs, and their check in `yakt doctor`, use this version and the next three values.
pub(crate) const LIST_OFFSETS_VERSION: i16 = 6;
/// The first version with topic ids. A broker of another cluster does not know them.
pub(crate) const FETCH_VERSION: i16 = 13;
pub(crate) const DEBUGGING_REPLICA_ID: BrokerId = BrokerId(-2);
pub(crate) const LATEST_TIMESTAMP: i64 = -1;
/// Most memory that one response of [`send_checked`] may take when it is decoded.
const DECODED_BYTES_MAX: usize = 64 << 20;

/// The address of a broker leads to another one.
#[derive(Debug, thiserror::Error)]
#[error("another broker answers at {0}")]
pub(crate) struct WrongBroker(String);

/// Checks that this broker is at the other end of the connection, and not another one behind the same address. A broker
/// refuses DescribeConfigs for any other id. Returns `false` if the controller's principal may not ask.
pub(crate) async fn check_identity(client: &mut KafkaClient, id: BrokerId) -> Result<bool> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigKind::Broker as i8)
        .with_resource_name(id.0.to_string().into())
        .with_configuration_keys(Some(vec!["process.roles".into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response =
        send_checked(client, &CONFIGS_RESPONSE, DESCRIBE_CONFIGS_VERSION, &request).await?;
    let result = response.results.first().context("its response is empty")?;
    match ResponseError::try_from_code(result.error_code) {
        Some(ResponseError::ClusterAuthorizationFailed) => return Ok(false),
        Some(ResponseError::InvalidRequest) => {
            bail!(WrongBroker(client.address.clone()))
        }
        Some(error) => bail!("DescribeConfigs failed: {error}"),
        None => {}
    }
    // A YAKt node also responds for registered brokers, without their files.
    let mut roles = result.configs.iter().filter_map(|config| config.value.as_deref());
    ensure!(roles.any(|roles| roles.contains("broker")), "{} is not a broker", client.address);
    Ok(true)
}

/// The values that this broker applies.
pub(crate) async fn fetch_applied_configs(
    client: &mut KafkaClient,
    id: BrokerId,
) -> Result<AppliedConfigs> {
    Ok(AppliedConfigs::new(id, &describe_broker(client, id).await?))
}

/// All keys of this broker. The synonyms have the value of its file even where a dynamic one hides it.
pub(super) async fn describe_broker(
    client: &mut KafkaClient,
    id: BrokerId,
) -> Result<Vec<DescribeConfigsResourceResult>> {
    let request = describe_node_request(id);
    let mut body = client.send_without_decoding(DESCRIBE_CONFIGS_VERSION, &request).await?;
    ensure!(body.len() <= CONFIGS_BYTES_MAX, "its response is too large");
    // The decoder reserves memory for any length that a response claims.
    check_response(&CONFIGS_RESPONSE, DESCRIBE_CONFIGS_VERSION, &body)
        .context("its response is invalid")?;
    let configs = node_configs(Decodable::decode(&mut body, DESCRIBE_CONFIGS_VERSION)?)?;
    // A YAKt node also responds for registered brokers, without their files.
    let has_file = |config: &DescribeConfigsResourceResult| {
        let mut sources = config.synonyms.iter().map(|synonym| synonym.source);
        config.name.as_str() == "process.roles"
            && sources.any(|source| source == ConfigSource::StaticBroker as i8)
    };
    ensure!(configs.iter().any(has_file), "its address is not that of a broker");
    Ok(configs)
}

pub(super) fn describe_node_request(id: BrokerId) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigKind::Broker as i8)
        .with_resource_name(id.0.to_string().into())
        .with_configuration_keys(None);
    DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true)
}

pub(super) fn node_configs(
    mut response: DescribeConfigsResponse,
) -> Result<Vec<DescribeConfigsResourceResult>> {
    let result = response.results.pop().context("its response is empty")?;
    match ResponseError::try_from_code(result.error_code) {
        None => Ok(result.configs),
        Some(ResponseError::ClusterAuthorizationFailed) => {
            bail!("the user that logs in there needs DescribeConfigs on the cluster")
        }
        Some(error) => bail!("DescribeConfigs failed: {error}"),
    }
}

/// Sends a request, and decodes its response with [`decode_checked`].
pub(crate) async fn send_checked<R: Request>(
    client: &mut KafkaClient,
    schema: &MessageSchema,
    version: i16,
    request: &R,
) -> Result<R::Response> {
    let body = client.send_without_decoding(version, request).await?;
    decode_checked(body, schema, version, DECODED_BYTES_MAX)
}

/// Checks a response against its schema before it is decoded: the decoder reserves memory for any length that a
/// response claims.
pub(super) fn decode_checked<R: Decodable>(
    mut body: Bytes,
    schema: &MessageSchema,
    version: i16,
    decoded_bytes_max: usize,
) -> Result<R> {
    let decoded_bytes =
        check_response(schema, version, &body).context("its response is invalid")?;
    ensure!(decoded_bytes <= decoded_bytes_max, "its response is too large");
    R::decode(&mut body, version)
}

/// The error code of a Fetch for one partition of each topic. No response has records, since the offset is beyond every log.
pub(crate) async fn try_fetch(
    client: &mut KafkaClient,
    partitions: Vec<(TopicId, i32)>,
) -> Result<BTreeMap<TopicId, i16>> {
    let topics = partitions.into_iter().map(|(topic_id, index)| {
        let partition = FetchPartition::default().with_partition(index).with_fetch_offset(i64::MAX);
        FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition])
    });
    let request = FetchRequest::default().with_max_bytes(1).with_topics(topics.collect());
    let fetch = send_checked(client, &FETCH_RESPONSE, FETCH_VERSION, &request).await?;
    ensure!(fetch.error_code == 0, "Fetch failed with error code {}", fetch.error_code);
    let topics = fetch.responses.iter();
    Ok(topics.filter_map(|it| Some((it.topic_id, it.partitions.first()?.error_code))).collect())
}
