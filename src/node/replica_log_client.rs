//! Asks a stock broker for the end and the last leader epoch of logs whose partitions have no leader.
//!
//! ListOffsets with the debugging replica id gives the end, but with the epoch of the partition. OffsetForLeaderEpoch is
//! answered only by leaders. A consumer's Fetch is answered by any replica, and compares its `last_fetched_epoch` with the
//! log: the response has a diverging epoch if the log has this epoch or a later one, and otherwise OFFSET_OUT_OF_RANGE
//! (`Partition.readRecords`, 3.9.2 and 4.4.0). A binary search gives the last epoch. No response contains records, since
//! the fetch offset is beyond every log.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Result, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, TopicName};

use crate::api::message_schemas::{FETCH_RESPONSE, LIST_OFFSETS_RESPONSE};
use crate::client::broker_client::BrokerConnector;
use crate::client::broker_requests::{check_identity, send_checked};
use crate::client::kafka_client::KafkaClient;
use crate::ids::{BrokerId, Epoch};
use crate::image::{BrokerRegistration, Image};
use crate::rules::replica_logs::{LogAnswer, LogQuery, ReplicaLogEnd};

const LIST_OFFSETS_VERSION: i16 = 6;
/// The first version with topic ids. A broker of another cluster does not know them.
const FETCH_VERSION: i16 = 13;
const DEBUGGING_REPLICA_ID: BrokerId = BrokerId(-2);
const LATEST_TIMESTAMP: i64 = -1;
/// Most partitions in one request.
const PARTITIONS_PER_REQUEST_MAX: usize = 5_000;

/// One answer for each query, in their order. The queries of a topic must be consecutive.
pub(super) async fn query_logs(
    connector: &BrokerConnector,
    image: &Image,
    broker: &BrokerRegistration,
    queries: &[LogQuery],
) -> Vec<LogAnswer> {
    let mut answers = Vec::with_capacity(queries.len());
    let failure = match connect(connector, broker).await {
        Err(failure) => failure,
        Ok(mut client) => match query_in_parts(&mut client, image, queries, &mut answers).await {
            Ok(()) => return answers,
            Err(error) => LogAnswer::Failed(format!("{error:#}").into()),
        },
    };
    answers.resize(queries.len(), failure);
    answers
}

async fn connect(
    connector: &BrokerConnector,
    broker: &BrokerRegistration,
) -> Result<KafkaClient, LogAnswer> {
    let failed = |error: anyhow::Error| LogAnswer::Failed(format!("{error:#}").into());
    let security = connector.security().await.map_err(failed)?;
    if let Err(error) = connector.find_listener(&broker.end_points, &security) {
        return Err(LogAnswer::Refused(format!("{error:#}").into()));
    }
    let mut client = connector.connect(&broker.end_points, &security).await.map_err(failed)?;
    if check_identity(&mut client, broker.id).await.map_err(failed)? {
        Ok(client)
    } else {
        let reason = "the controller's principal needs DescribeConfigs on the cluster";
        Err(LogAnswer::Refused(reason.into()))
    }
}

async fn query_in_parts(
    client: &mut KafkaClient,
    image: &Image,
    queries: &[LogQuery],
    answers: &mut Vec<LogAnswer>,
) -> Result<()> {
    for part in queries.chunks(PARTITIONS_PER_REQUEST_MAX) {
        let mut searches = list_end_offsets(client, image, part).await?;
        // Each round halves the ranges, so there are at most 32.
        while searches.iter().any(EpochSearch::is_open) {
            fetch_epochs(client, &mut searches).await?;
        }
        answers.extend(searches.into_iter().map(|search| search.answer));
    }
    Ok(())
}

/// The search for the last epoch of one log.
struct EpochSearch {
    query: LogQuery,
    /// With the highest epoch that the log is known to reach.
    answer: LogAnswer,
    /// The epochs that are not decided yet.
    epochs: Range<Epoch>,
}

impl EpochSearch {
    fn is_open(&self) -> bool {
        matches!(self.answer, LogAnswer::End(_)) && !self.epochs.is_empty()
    }

    fn probed_epoch(&self) -> Epoch {
        self.epochs.start + (self.epochs.end - self.epochs.start) / 2
    }

    /// Applies the response for the probed epoch: an error code and the end offset of the diverging epoch.
    fn narrow(&mut self, response: Option<(i16, i64)>) {
        let epoch = self.probed_epoch();
        let LogAnswer::End(end) = &mut self.answer else { return };
        match response.map(|(code, offset)| (ResponseError::try_from_code(code), offset)) {
            Some((None, 0..)) => {
                end.epoch = Some(epoch);
                self.epochs.start = epoch + 1;
            }
            Some((Some(ResponseError::OffsetOutOfRange), _)) => self.epochs.end = epoch,
            Some((Some(error), _)) => self.answer = partition_error(error),
            Some((None, _)) | None => self.answer = incomplete_response(),
        }
    }
}

async fn list_end_offsets(
    client: &mut KafkaClient,
    image: &Image,
    queries: &[LogQuery],
) -> Result<Vec<EpochSearch>> {
    let name = |query: &LogQuery| image.topic(query.topic_id).map_or("", |topic| topic.name());
    let topics = queries.chunk_by(|a, b| a.topic_id == b.topic_id).map(|queries| {
        let partitions = queries.iter().map(|query| {
            ListOffsetsPartition::default()
                .with_partition_index(query.index)
                .with_current_leader_epoch(query.leader_epoch)
                .with_timestamp(LATEST_TIMESTAMP)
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
    let mut results = BTreeMap::new();
    for topic in &response.topics {
        for it in &topic.partitions {
            results.insert((topic.name.as_str(), it.partition_index), (it.error_code, it.offset));
        }
    }
    let search = |query: &LogQuery| {
        let result = results.get(&(name(query), query.index));
        let answer = match result.map(|it| (ResponseError::try_from_code(it.0), it.1)) {
            Some((None, offset @ 0..)) => LogAnswer::End(ReplicaLogEnd { epoch: None, offset }),
            Some((Some(error), _)) => partition_error(error),
            Some((None, _)) | None => incomplete_response(),
        };
        // The current epoch has no leader and so no records. At least one Fetch is sent, which checks the topic id.
        EpochSearch { query: *query, answer, epochs: 0..query.leader_epoch.max(1) }
    };
    Ok(queries.iter().map(search).collect())
}

/// One round of all open searches.
async fn fetch_epochs(client: &mut KafkaClient, searches: &mut [EpochSearch]) -> Result<()> {
    let open_searches: Vec<&mut EpochSearch> =
        searches.iter_mut().filter(|search| search.is_open()).collect();
    let mut topics = Vec::new();
    for searches in open_searches.chunk_by(|a, b| a.query.topic_id == b.query.topic_id) {
        let partitions = searches.iter().map(|search| {
            FetchPartition::default()
                .with_partition(search.query.index)
                .with_current_leader_epoch(search.query.leader_epoch)
                .with_fetch_offset(i64::MAX)
                .with_last_fetched_epoch(search.probed_epoch())
        });
        let topic = FetchTopic::default().with_topic_id(searches[0].query.topic_id);
        topics.push(topic.with_partitions(partitions.collect()));
    }
    let request = FetchRequest::default().with_max_bytes(1).with_topics(topics);
    let response = send_checked(client, &FETCH_RESPONSE, FETCH_VERSION, &request).await?;
    ensure!(response.error_code == 0, "Fetch failed with error code {}", response.error_code);
    let mut results = BTreeMap::new();
    for topic in &response.responses {
        for it in &topic.partitions {
            let result = (it.error_code, it.diverging_epoch.end_offset);
            results.insert((topic.topic_id, it.partition_index), result);
        }
    }
    for search in open_searches {
        search.narrow(results.get(&(search.query.topic_id, search.query.index)).copied());
    }
    Ok(())
}

fn partition_error(error: ResponseError) -> LogAnswer {
    match error {
        ResponseError::TopicAuthorizationFailed => {
            LogAnswer::Refused("the controller's principal needs Read on the topic".into())
        }
        error => LogAnswer::NotReady(format!("it responds with {error}").into()),
    }
}

fn incomplete_response() -> LogAnswer {
    LogAnswer::Failed("its response lacks the partition or its offset".into())
}
