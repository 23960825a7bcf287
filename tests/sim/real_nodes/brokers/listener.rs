//! The answers of a broker to the controller: its identity, the offsets and epochs of its logs, and their sizes.

use anyhow::{Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Broker, BrokerState};
use crate::broker_data_sim::partition_log::PartitionLog;
use crate::broker_data_sim::replication::PartitionKey;
use crate::client::broker_requests::LATEST_TIMESTAMP;
use crate::real_nodes_sim::environment::{TcpStream, bind_socket, spawn};
use yakt_core::base::ids::Epoch;

const RECORD_BYTES: i64 = 1_000;

impl Broker {
    /// Controllers take a broker whose port refuses connections for crashed.
    pub(super) async fn listen(self) {
        let listener = bind_socket(self.host.address()).and_then(|it| it.listen(1)).unwrap();
        while let Ok((stream, _)) = listener.accept().await {
            spawn(self.clone().serve(stream));
        }
    }

    async fn serve(self, mut stream: TcpStream) -> Result<()> {
        loop {
            let mut frame = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut frame).await?;
            let response = self.state().respond(frame.into())?;
            stream
                .write_all(&[&(response.len() as u32).to_be_bytes(), &response[..]].concat())
                .await?;
        }
    }
}

impl BrokerState {
    fn respond(&self, frame: Bytes) -> Result<BytesMut> {
        ensure!(self.memory.serving_since.is_some(), "it has not started");
        match i16::from_be_bytes([frame[0], frame[1]]) {
            DescribeConfigsRequest::KEY => {
                answer(frame, |_: DescribeConfigsRequest| describe_roles())
            }
            DescribeLogDirsRequest::KEY => {
                answer(frame, |_: DescribeLogDirsRequest| self.describe_sizes())
            }
            ListOffsetsRequest::KEY => answer(frame, |it| self.list_offsets(it)),
            FetchRequest::KEY => answer(frame, |it| self.fetch_beyond_end(it)),
            key => bail!("it does not support the API {key}"),
        }
    }

    fn log_in_epoch(
        &self,
        key: PartitionKey,
        epoch: Epoch,
    ) -> Result<&PartitionLog, ResponseError> {
        match self.image.partition(key.0, key.1).zip(self.disk.online_log(key)) {
            None => Err(ResponseError::UnknownTopicOrPartition),
            Some((it, _)) if it.leader_epoch() < epoch => Err(ResponseError::UnknownLeaderEpoch),
            Some((it, _)) if it.leader_epoch() > epoch => Err(ResponseError::FencedLeaderEpoch),
            Some((_, log)) => Ok(log),
        }
    }

    fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let id = self.image.topic_by_name(&topic.name).map(|it| it.id()).unwrap_or_default();
            let partitions = topic.partitions.iter().map(|it| {
                let result = ListOffsetsPartitionResponse::default()
                    .with_partition_index(it.partition_index);
                match self.log_in_epoch((id, it.partition_index), it.current_leader_epoch) {
                    Ok(log) if it.timestamp == LATEST_TIMESTAMP => {
                        result.with_offset(log.end_offset() as i64)
                    }
                    Ok(log) => result
                        .with_offset(log.start_offset as i64)
                        .with_leader_epoch(log.epoch_at_start().unwrap_or(-1)),
                    Err(error) => result.with_error_code(error.code()),
                }
            });
            ListOffsetsTopicResponse::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        ListOffsetsResponse::default().with_topics(topics.collect())
    }

    /// `Partition.readRecords` for an offset beyond the log.
    fn fetch_beyond_end(&self, request: FetchRequest) -> FetchResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                let result = PartitionData::default().with_partition_index(it.partition);
                let log =
                    self.log_in_epoch((topic.topic_id, it.partition), it.current_leader_epoch);
                match log.map(|log| (log, log.end_offset_for(it.last_fetched_epoch))) {
                    Ok((log, Some((epoch, end)))) => result
                        .with_diverging_epoch(
                            EpochEndOffset::default().with_epoch(epoch).with_end_offset(end as i64),
                        )
                        .with_log_start_offset(log.start_offset as i64)
                        .with_high_watermark(log.high_watermark as i64),
                    Ok((_, None)) => result.with_error_code(ResponseError::OffsetOutOfRange.code()),
                    Err(error) => result.with_error_code(error.code()),
                }
            });
            FetchableTopicResponse::default()
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions.collect())
        });
        FetchResponse::default().with_responses(topics.collect())
    }

    fn describe_sizes(&self) -> DescribeLogDirsResponse {
        let topics = self.disk.logs.iter().filter_map(|((id, index), log)| {
            let name = TopicName(self.image.topic(*id)?.name().to_owned().into());
            let partition = DescribeLogDirsPartition::default()
                .with_partition_index(*index)
                .with_partition_size(log.end_offset() as i64 * RECORD_BYTES);
            Some(DescribeLogDirsTopic::default().with_name(name).with_partitions(vec![partition]))
        });
        let directory = DescribeLogDirsResult::default()
            .with_log_dir("/data".into())
            .with_topics(topics.collect());
        DescribeLogDirsResponse::default().with_results(vec![directory])
    }
}

fn describe_roles() -> DescribeConfigsResponse {
    let roles = DescribeConfigsResourceResult::default()
        .with_name("process.roles".into())
        .with_value(Some("broker".into()));
    DescribeConfigsResponse::default()
        .with_results(vec![DescribeConfigsResult::default().with_configs(vec![roles])])
}

fn answer<R: Request>(
    mut frame: Bytes,
    respond: impl FnOnce(R) -> R::Response,
) -> Result<BytesMut> {
    let (version, mut out) = (i16::from_be_bytes([frame[2], frame[3]]), BytesMut::new());
    let header = RequestHeader::decode(&mut frame, R::header_version(version))?;
    let header = ResponseHeader::default().with_correlation_id(header.correlation_id);
    header.encode(&mut out, R::Response::header_version(version))?;
    respond(R::decode(&mut frame, version)?).encode(&mut out, version)?;
    Ok(out)
}
