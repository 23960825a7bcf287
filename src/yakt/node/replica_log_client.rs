//! Asks a stock broker for the offsets and epochs of logs whose partitions have no leader.
//!
//! ListOffsets with the debugging replica id gives both ends of a log, but not the epoch of its last record. The epochs come
//! from Fetch requests, which `rules/elections/replica_logs/log_search.rs` chooses. No response contains records.

use anyhow::{Result, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, TopicName};
use rustc_hash::{FxBuildHasher, FxHashMap};

use crate::client::broker_client::BrokerConnector;
use crate::client::broker_requests::{
    DEBUGGING_REPLICA_ID, FETCH_VERSION, LATEST_TIMESTAMP, LIST_OFFSETS_VERSION, check_identity,
    send_checked,
};
use crate::client::kafka_client::KafkaClient;
use crate::client::login_backoff::RefusedOwnLogin;
use yakt_core::api::message_schemas::{FETCH_RESPONSE, LIST_OFFSETS_RESPONSE};
use yakt_core::base::ids::Epoch;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::rules::elections::replica_logs::log_search::{DivergingEpoch, LogSearch};
use yakt_core::rules::elections::replica_logs::{
    LogQuery, QueryFailure, QueryFailureKind, QueryResult,
};

const EARLIEST_TIMESTAMP: i64 = -2;
/// After a throttled Fetch, the next attempt has this many times fewer partitions, but no fewer than the minimum.
const THROTTLE_DIVISOR: usize = 4;
const THROTTLED_PARTITIONS_MIN: usize = 20;

/// A broker sends an empty response in place of one that would exceed the quota, and then mutes the connection.
#[derive(Debug, thiserror::Error)]
#[error("the quota consumer_byte_rate of the controller's principal is too low")]
pub(super) struct Throttled;

/// The search in one log, or the reason why it has ended without a result.
type Search = (LogQuery, Result<LogSearch, QueryFailure>);

/// One result for each query, in their order. The queries of a topic must be consecutive. Under a quota, only the first
/// queries get an answer.
pub(super) async fn query_logs(
    connector: &BrokerConnector,
    image: &Image,
    broker: &BrokerRegistration,
    queries: &[LogQuery],
) -> Vec<QueryResult> {
    let mut count = queries.len();
    let (mut results, failure) = loop {
        let mut client = match connect(connector, broker).await {
            Ok(client) => client,
            Err(failure) => break (Vec::new(), failure),
        };
        match search_logs(&mut client, image, &queries[..count]).await {
            Ok(results) => {
                let reason = Throttled.to_string().into();
                break (results, QueryFailure { reason, kind: QueryFailureKind::Throttled });
            }
            Err(error) if error.is::<Throttled>() && count > THROTTLED_PARTITIONS_MIN => {
                count = THROTTLED_PARTITIONS_MIN.max(count / THROTTLE_DIVISOR);
            }
            Err(error) => break (Vec::new(), QueryFailure::failed(format!("{error:#}"))),
        }
    };
    results.resize(queries.len(), Err(failure));
    results
}

async fn connect(
    connector: &BrokerConnector,
    broker: &BrokerRegistration,
) -> Result<KafkaClient, QueryFailure> {
    let failed = |error: anyhow::Error| QueryFailure::failed(format!("{error:#}"));
    let security = connector.security_with_public_error().await.map_err(failed)?;
    if let Err(error) = connector.routes(&broker.end_points, &security) {
        return Err(QueryFailure::refused(format!("{error:#}")));
    }
    // An election stops waiting for a broker after each of its listeners has refused the controller's own login twice.
    let mut client = connector.connect(broker, &security).await.map_err(|error| {
        match error.downcast_ref::<RefusedOwnLogin>() {
            Some(refusal) if refusal.is_final => QueryFailure::refused(refusal.to_string()),
            _ => failed(error),
        }
    })?;
    if check_identity(&mut client, broker.id).await.map_err(failed)? {
        Ok(client)
    } else {
        Err(QueryFailure::refused(
            "the controller's principal needs DescribeConfigs on the cluster",
        ))
    }
}

async fn search_logs(
    client: &mut KafkaClient,
    image: &Image,
    queries: &[LogQuery],
) -> Result<Vec<QueryResult>> {
    let starts = list_offsets(client, image, queries, EARLIEST_TIMESTAMP).await?;
    let ends = list_offsets(client, image, queries, LATEST_TIMESTAMP).await?;
    let mut searches: Vec<Search> = Vec::with_capacity(queries.len());
    for ((query, start), end) in queries.iter().zip(starts).zip(ends) {
        let search = start.and_then(|start| Ok(LogSearch::new(query, start, end?.0)));
        searches.push((*query, search));
    }
    while fetch_epochs(client, &mut searches).await? {}
    Ok(searches.into_iter().map(|(_, search)| search.map(LogSearch::into_log)).collect())
}

/// The offset of each query at this special timestamp, with its leader epoch.
async fn list_offsets(
    client: &mut KafkaClient,
    image: &Image,
    queries: &[LogQuery],
    timestamp: i64,
) -> Result<Vec<Result<(i64, Option<Epoch>), QueryFailure>>> {
    let name = |query: &LogQuery| image.topic(query.topic_id).map_or("", |topic| topic.name());
    let topics = queries.chunk_by(|a, b| a.topic_id == b.topic_id).map(|queries| {
        let partitions = queries.iter().map(|query| {
            ListOffsetsPartition::default()
                .with_partition_index(query.index)
                .with_current_leader_epoch(query.leader_epoch)
                .with_timestamp(timestamp)
        });
        ListOffsetsTopic::default()
            .with_name(TopicName(name(&queries[0]).to_owned().into()))
            .with_partitions(partitions.collect())
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id(DEBUGGING_REPLICA_ID)
        .with_topics(topics.collect());
    let response =
        send_checked(client, &LIST_OFFSETS_RESPONSE, LIST_OFFSETS_VERSION, &request).await?;
    let mut results = FxHashMap::with_capacity_and_hasher(queries.len(), FxBuildHasher);
    for topic in &response.topics {
        for it in &topic.partitions {
            let result =
                (ResponseError::try_from_code(it.error_code), (it.offset, it.leader_epoch));
            results.insert((topic.name.as_str(), it.partition_index), result);
        }
    }
    let offset = |topic, query: &LogQuery| match results.get(&(topic, query.index)).copied() {
        Some((None, (offset @ 0.., epoch))) => Ok((offset, (epoch >= 0).then_some(epoch))),
        Some((Some(error), _)) => Err(partition_error(error)),
        Some((None, _)) | None => Err(incomplete_response()),
    };
    let mut offsets = Vec::with_capacity(queries.len());
    for queries in queries.chunk_by(|a, b| a.topic_id == b.topic_id) {
        let topic = name(&queries[0]);
        offsets.extend(queries.iter().map(|query| offset(topic, query)));
    }
    Ok(offsets)
}

/// One round of all open searches. Returns `false` if there are none.
async fn fetch_epochs(client: &mut KafkaClient, searches: &mut [Search]) -> Result<bool> {
    let open_searches: Vec<_> = searches
        .iter_mut()
        .filter_map(|(query, search)| Some((*query, search.as_ref().ok()?.next_epoch()?, search)))
        .collect();
    if open_searches.is_empty() {
        return Ok(false);
    }
    let topics = open_searches.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).map(|searches| {
        let partitions = searches.iter().map(|(query, epoch, _)| {
            FetchPartition::default()
                .with_partition(query.index)
                .with_current_leader_epoch(query.leader_epoch)
                .with_fetch_offset(i64::MAX)
                .with_last_fetched_epoch(*epoch)
        });
        FetchTopic::default()
            .with_topic_id(searches[0].0.topic_id)
            .with_partitions(partitions.collect())
    });
    let request = FetchRequest::default().with_max_bytes(1).with_topics(topics.collect());
    let response = send_checked(client, &FETCH_RESPONSE, FETCH_VERSION, &request).await?;
    ensure!(response.error_code == 0, "Fetch failed with error code {}", response.error_code);
    ensure!(response.throttle_time_ms == 0 || !response.responses.is_empty(), Throttled);
    let mut results = FxHashMap::with_capacity_and_hasher(open_searches.len(), FxBuildHasher);
    for topic in &response.responses {
        for it in &topic.partitions {
            let diverging_epoch = DivergingEpoch {
                epoch: it.diverging_epoch.epoch,
                end_offset: it.diverging_epoch.end_offset,
                log_start_offset: it.log_start_offset,
                high_watermark: it.high_watermark,
            };
            let result = (ResponseError::try_from_code(it.error_code), diverging_epoch);
            results.insert((topic.topic_id, it.partition_index), result);
        }
    }
    for (query, _, search) in open_searches {
        let result = match results.get(&(query.topic_id, query.index)).copied() {
            Some((None, it)) if it.end_offset >= 0 => Ok(Some(it)),
            Some((Some(ResponseError::OffsetOutOfRange), _)) => Ok(None),
            Some((Some(error), _)) => Err(partition_error(error)),
            Some((None, _)) | None => Err(incomplete_response()),
        };
        match (search.as_mut(), result) {
            (Ok(search), Ok(response)) => search.note_response(response),
            (_, Err(failure)) => *search = Err(failure),
            (Err(_), Ok(_)) => {}
        }
    }
    Ok(true)
}

fn partition_error(error: ResponseError) -> QueryFailure {
    match error {
        ResponseError::TopicAuthorizationFailed => {
            QueryFailure::refused("the controller's principal needs Read on the topic")
        }
        error => QueryFailure::failed(format!("it responds with {error}")),
    }
}

fn incomplete_response() -> QueryFailure {
    QueryFailure::failed("its response lacks the partition or its offset")
}
