//! A controller and three stand-ins for brokers that lose power together. The stand-ins answer the requests for the ends of
//! their logs as stock brokers do.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, DescribeConfigsRequest, DescribeConfigsResponse, FetchRequest,
    FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, RequestHeader,
    ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use uuid::Uuid;

use crate::broker::{BrokerIdentity, heartbeat_request, register};
use crate::client::{Client, check_error_code};
use crate::cluster::{Cluster, Environment, Subject};
use crate::controller::Controller;
use crate::http::http_get;

/// The partitions of each topic. The topics are named `t0`, `t1`, and so on.
pub const PARTITIONS_PER_TOPIC: i32 = 100;
/// Stand-ins send heartbeats only to change their state.
const PROPERTIES: &str = "broker.session.timeout.ms=86400000\n";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
const ELECTIONS_TIMEOUT: Duration = Duration::from_secs(120);
/// Small offsets would take less memory in the controller than those of a used cluster.
const USED_OFFSET: i64 = 1_000_000_000;

/// The cluster after the power loss. Broker 3 was the last leader of all partitions, in epoch 2.
pub struct Outage<'a> {
    /// The controller.
    pub cluster: Cluster<'a>,
    /// Brokers 1, 2 and 3.
    pub brokers: Vec<StandIn>,
    topics: i32,
}

/// A broker without records.
pub struct StandIn {
    id: i32,
    /// Its log directory at its next start.
    pub directory: Uuid,
    /// The port that it advertises at its next start.
    pub port: u16,
    /// Its broker epoch.
    pub epoch: i64,
    /// A Fetch with more partitions is throttled.
    pub fetched_partitions_max: Arc<AtomicUsize>,
    log: Arc<Mutex<LogEnd>>,
    server: JoinHandle<()>,
}

/// The last leader epoch and the end offset.
type LogEnd = (i32, i64);

impl<'a> Outage<'a> {
    /// Creates the topics on all three brokers, fences the brokers in the order of their ids, and restarts the controller.
    pub async fn begin(env: &'a Environment, topics: i32, properties: &str) -> Result<Self> {
        Self::begin_with_voters(env, 1, topics, properties).await
    }

    /// Works like `begin`, with so many controllers.
    pub async fn begin_with_voters(
        env: &'a Environment,
        voters: usize,
        topics: i32,
        properties: &str,
    ) -> Result<Self> {
        let properties = format!("{PROPERTIES}{properties}");
        let cluster = Cluster::start(env, Subject::Yakt, voters, &properties).await?;
        let mut outage = Self { cluster, brokers: Vec::new(), topics };
        for id in 1..=3 {
            outage.brokers.push(StandIn::listen(id).await?);
            outage.start_broker(id).await?;
        }
        let mut client = outage.cluster.connect().await?;
        for number in 0..topics {
            let response = client.call_api(&create_topic_request(number)).await?;
            check_error_code(response.topics[0].error_code)?;
        }
        for broker in &outage.brokers {
            broker.send_heartbeat(&mut client, true).await?;
        }
        outage.restart_controller().await?;
        Ok(outage)
    }

    /// Kills all controllers, and starts them again.
    pub async fn restart_controller(&mut self) -> Result<()> {
        self.cluster.nodes.iter_mut().for_each(Controller::kill);
        for node in 0..self.cluster.nodes.len() {
            self.cluster.start_node(node)?;
        }
        self.cluster.wait_for_leader().await.map(drop)
    }

    /// Registers a broker after an unclean shutdown, and unfences it.
    pub async fn start_broker(&mut self, id: i32) -> Result<()> {
        let mut client = self.cluster.connect().await?;
        let broker = &mut self.brokers[id as usize - 1];
        let identity = BrokerIdentity {
            directory: broker.directory,
            ..BrokerIdentity::random(id, broker.port)
        };
        let request =
            identity.registration_request(&self.cluster.id, client.versions().supported_features());
        broker.epoch = register(&mut client, &request).await?;
        broker.send_heartbeat(&mut client, false).await
    }

    /// The leader of the first partition.
    pub async fn first_leader(&self) -> Result<Option<i64>> {
        let address = self.cluster.nodes[0].http_address().await?;
        Ok(http_get(&address, "/v1/topics/t0").await?.json()["partitions"][0]["leader"].as_i64())
    }

    /// Waits until no partition is offline, and returns the leader of the first one.
    pub async fn wait_for_leaders(&self) -> Result<i64> {
        let address = self.cluster.nodes[0].http_address().await?;
        let began = Instant::now();
        loop {
            let asked_at = Instant::now();
            let page = http_get(&address, "/v1/topics?state=offline&limit=1").await?.json();
            if page["topics"].as_array().context("a list of topics")?.is_empty() {
                return self.first_leader().await?.context("the first partition has no leader");
            }
            ensure!(began.elapsed() < ELECTIONS_TIMEOUT, "partitions stay offline: {page}");
            // In a large cluster this list would take CPU time from the elections.
            let pause = (asked_at.elapsed() * 10).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX);
            tokio::time::sleep(pause).await;
        }
    }

    /// Starts the brokers with logs of which that of broker 2 is the best but not the longest. Returns the time from the
    /// start of the first one until all partitions have their leader.
    pub async fn recover(&mut self) -> Result<Duration> {
        let began = Instant::now();
        for (id, (epoch, offset)) in (1..).zip([(0, 150), (1, 130), (1, 110)]) {
            self.brokers[id as usize - 1].set_log(epoch, USED_OFFSET + offset);
            self.start_broker(id).await?;
        }
        self.wait_for_leaders().await?;
        Ok(began.elapsed())
    }

    /// The share of the partitions that broker 2 leads, from 0 to 1.
    pub async fn best_log_share(&mut self) -> Result<f64> {
        let mut client = self.cluster.connect().await?;
        let metadata = client.call_api(&MetadataRequest::default().with_topics(None)).await?;
        let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let best_count = partitions.filter(|partition| partition.leader_id.0 == 2).count();
        Ok(best_count as f64 / f64::from(self.topics * PARTITIONS_PER_TOPIC))
    }
}

impl StandIn {
    async fn listen(id: i32) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let log = Arc::new(Mutex::new((-1, 0)));
        let served_log = Arc::clone(&log);
        let fetched_partitions_max = Arc::new(AtomicUsize::new(usize::MAX));
        let quota = Arc::clone(&fetched_partitions_max);
        let server = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(serve(
                    stream,
                    id,
                    Arc::clone(&served_log),
                    quota.load(Ordering::Relaxed),
                ));
            }
        });
        Ok(Self {
            id,
            directory: Uuid::new_v4(),
            port,
            epoch: -1,
            fetched_partitions_max,
            log,
            server,
        })
    }

    /// Sets the last leader epoch and the end offset of all its logs. They begin empty.
    pub fn set_log(&self, epoch: i32, offset: i64) {
        *self.log.lock().unwrap_or_else(PoisonError::into_inner) = (epoch, offset);
    }

    async fn send_heartbeat(&self, client: &mut Client, wants_fence: bool) -> Result<()> {
        let request = heartbeat_request(self.id, self.epoch).with_want_fence(wants_fence);
        check_error_code(client.call_api(&request).await?.error_code)
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn create_topic_request(number: i32) -> CreateTopicsRequest {
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids([1, 2, 3].map(BrokerId).to_vec())
    };
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(format!("t{number}"))))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..PARTITIONS_PER_TOPIC).map(assignment).collect());
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000)
}

/// Answers the requests of one connection.
async fn serve(
    mut stream: TcpStream,
    id: i32,
    log: Arc<Mutex<LogEnd>>,
    partitions_max: usize,
) -> Result<()> {
    loop {
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        let mut frame = Bytes::from(frame);
        let header = RequestHeader::decode(&mut frame, 2)?;
        let log = *log.lock().unwrap_or_else(PoisonError::into_inner);
        let version = header.request_api_version;
        let mut out = BytesMut::new();
        out.put_u32(0);
        ResponseHeader::default().with_correlation_id(header.correlation_id).encode(&mut out, 1)?;
        match header.request_api_key {
            DescribeConfigsRequest::KEY => {
                describe_configs(&Decodable::decode(&mut frame, version)?, id)
                    .encode(&mut out, version)
            }
            ListOffsetsRequest::KEY => {
                list_offsets(Decodable::decode(&mut frame, version)?, log).encode(&mut out, version)
            }
            FetchRequest::KEY => {
                fetch(&Decodable::decode(&mut frame, version)?, log, partitions_max)
                    .encode(&mut out, version)
            }
            key => bail!("a stand-in does not answer API {key}"),
        }?;
        let length = u32::try_from(out.len() - 4)?;
        out[..4].copy_from_slice(&length.to_be_bytes());
        stream.write_all(&out).await?;
    }
}

fn describe_configs(request: &DescribeConfigsRequest, id: i32) -> DescribeConfigsResponse {
    let is_own = request.resources.iter().all(|it| it.resource_name.as_str() == id.to_string());
    let roles = DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_static_str("process.roles"))
        .with_value(Some(StrBytes::from_static_str("broker")));
    let result = match is_own {
        true => DescribeConfigsResult::default().with_configs(vec![roles]),
        false => {
            DescribeConfigsResult::default().with_error_code(ResponseError::InvalidRequest.code())
        }
    };
    DescribeConfigsResponse::default().with_results(vec![result])
}

fn list_offsets(request: ListOffsetsRequest, (_, offset): LogEnd) -> ListOffsetsResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            ListOffsetsPartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_offset(offset)
                .with_leader_epoch(partition.current_leader_epoch)
        });
        ListOffsetsTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}

fn fetch(request: &FetchRequest, (epoch, offset): LogEnd, partitions_max: usize) -> FetchResponse {
    if request.topics.iter().map(|it| it.partitions.len()).sum::<usize>() > partitions_max {
        return FetchResponse::default().with_throttle_time_ms(10_000);
    }
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let data = PartitionData::default().with_partition_index(partition.partition);
            if partition.last_fetched_epoch > epoch {
                return data.with_error_code(ResponseError::OffsetOutOfRange.code());
            }
            let end = EpochEndOffset::default().with_epoch(partition.last_fetched_epoch);
            // Half of the records before `USED_OFFSET` are deleted, and all of them are committed.
            let committed = if offset >= USED_OFFSET { USED_OFFSET } else { 0 };
            data.with_diverging_epoch(end.with_end_offset(offset))
                .with_log_start_offset(committed / 2)
                .with_high_watermark(committed)
        });
        FetchableTopicResponse::default()
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    FetchResponse::default().with_responses(topics.collect())
}
