//! Builds the requests that the loads send.

use anyhow::{Context, Result};
use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest, BrokerRegistrationResponse,
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    TopicName,
};
use kafka_protocol::protocol::{Decodable, StrBytes};
use testkit::broker::BrokerIdentity;
use testkit::client::{Versions, check_error_code};

use crate::closed_loop::Job;
use crate::fake_brokers::Broker;

/// Copies of every partition.
const REPLICAS: i16 = 3;
const TIMEOUT_MS: i32 = 20_000;
/// The newest version, which both subjects speak.
const CREATE_TOPICS_VERSION: i16 = 7;

/// Creates topics: in each request so many, with so many partitions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Create {
    pub(super) topic_count: u64,
    pub(super) partition_count: i32,
}

/// One topic of one partition.
pub(super) const CREATE_ONE_TOPIC: Create = Create { topic_count: 1, partition_count: 1 };

/// The text before the number in the name of a topic.
pub(super) const NAME_PREFIX: &str = "bench-";

/// The name of one topic in one request.
pub(super) fn topic_name(number: u64, topic: u64) -> String {
    format!("{NAME_PREFIX}{number}-{topic}-topic")
}

impl Job for Create {
    type Request = CreateTopicsRequest;

    fn build_request(self, number: u64) -> CreateTopicsRequest {
        let topics = (0..self.topic_count).map(|topic| {
            CreatableTopic::default()
                .with_name(TopicName(StrBytes::from_string(topic_name(number, topic))))
                .with_num_partitions(self.partition_count)
                .with_replication_factor(REPLICAS)
        });
        CreateTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS)
    }

    fn check_response(self, response: &CreateTopicsResponse) -> Result<()> {
        let mut topics = response.topics.iter();
        topics.try_for_each(|topic| check_error_code(topic.error_code))
    }

    /// Most of an answer is the configurations of the topics.
    fn check_body(self, mut body: Bytes, version: i16) -> Result<()> {
        if self.topic_count == 1 && version == CREATE_TOPICS_VERSION {
            return check_error_code(first_error_code(&body)?);
        }
        self.check_response(&CreateTopicsResponse::decode(&mut body, version)?)
    }
}

/// The error code of the first topic: behind the throttle time, the number of topics, its name and
/// its id. Number and name are short, so that each length is one byte.
fn first_error_code(body: &[u8]) -> Result<i16> {
    let name_len = body.get(5).context("an answer without topics")?;
    let position = 5 + usize::from(*name_len) + 16;
    let code = body.get(position..position + 2).context("an answer that is cut")?;
    Ok(i16::from_be_bytes([code[0], code[1]]))
}

/// Deletes what [`Create`] has made with the same numbers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delete {
    pub(super) topic_count: u64,
}

impl Job for Delete {
    type Request = DeleteTopicsRequest;

    fn build_request(self, number: u64) -> DeleteTopicsRequest {
        delete_request((0..self.topic_count).map(|topic| topic_name(number, topic)))
    }

    fn check_response(self, response: &DeleteTopicsResponse) -> Result<()> {
        response.responses.iter().try_for_each(|topic| check_error_code(topic.error_code))
    }
}

/// The request that deletes these topics.
pub(super) fn delete_request(names: impl Iterator<Item = String>) -> DeleteTopicsRequest {
    let names = names.map(|name| TopicName(StrBytes::from_string(name)));
    let topics = names.map(|name| DeleteTopicState::default().with_name(Some(name)));
    DeleteTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS)
}

/// Kafka's codes for the types of resources that have a configuration.
pub(super) const TOPIC_RESOURCE: i8 = 2;
pub(super) const BROKER_RESOURCE: i8 = 4;

/// The part of IncrementalAlterConfigs that sets one key of a topic or a broker.
pub(super) fn config_change(
    resource_type: i8,
    name: StrBytes,
    key: &'static str,
    value: StrBytes,
) -> AlterConfigsResource {
    let config = AlterableConfig::default().with_name(key.into()).with_value(Some(value));
    AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(name)
        .with_configs(vec![config])
}

/// Creates topics that one broker leads; brokers 1 to `follower_count` hold the other two replicas by turns.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assigned {
    pub(super) leader: i32,
    pub(super) follower_count: i32,
}

impl Assigned {
    /// Of one request: ten topics of a hundred each.
    pub(super) const PARTITIONS: usize = 1_000;
    const PARTITIONS_PER_TOPIC: i32 = 100;

    fn partition_assignment(self, index: i32) -> CreatableReplicaAssignment {
        let follower = |shift| 1 + (index + shift) % self.follower_count;
        let replicas = [self.leader, follower(0), follower(1)];
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.map(BrokerId).to_vec())
    }
}

impl Job for Assigned {
    type Request = CreateTopicsRequest;

    fn build_request(self, number: u64) -> CreateTopicsRequest {
        let topics = Self::PARTITIONS / Self::PARTITIONS_PER_TOPIC as usize;
        let topics = (0..topics as u64).map(|topic| {
            let partitions =
                (0..Self::PARTITIONS_PER_TOPIC).map(|index| self.partition_assignment(index));
            CreatableTopic::default()
                .with_name(TopicName(StrBytes::from_string(topic_name(number, topic))))
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_assignments(partitions.collect())
        });
        CreateTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS)
    }

    fn check_response(self, response: &CreateTopicsResponse) -> Result<()> {
        CREATE_ONE_TOPIC.check_response(response)
    }
}

/// Asks for blocks of producer ids, for one broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allocate(pub(super) Broker);

impl Job for Allocate {
    type Request = AllocateProducerIdsRequest;

    fn build_request(self, _: u64) -> AllocateProducerIdsRequest {
        self.0.producer_ids_request()
    }

    fn check_response(self, response: &AllocateProducerIdsResponse) -> Result<()> {
        check_error_code(response.error_code)
    }
}

/// Registers 64 brokers in turn, each always as the same process.
#[derive(Clone, Copy)]
pub(super) struct Register(&'static [BrokerRegistrationRequest]);

impl Register {
    pub(super) fn new(cluster_id: &str, versions: &Versions) -> Self {
        let requests = (1..=64).map(|id| {
            BrokerIdentity::random(id, 30_000)
                .registration_request(cluster_id, versions.supported_features())
        });
        Self(requests.collect::<Vec<_>>().leak())
    }
}

impl Job for Register {
    type Request = BrokerRegistrationRequest;

    fn build_request(self, number: u64) -> BrokerRegistrationRequest {
        self.0[number as usize % self.0.len()].clone()
    }

    fn check_response(self, response: &BrokerRegistrationResponse) -> Result<()> {
        check_error_code(response.error_code)
    }
}

/// A heartbeat of this broker.
#[derive(Clone, Copy)]
pub(super) struct Heartbeat(pub(super) Broker);

impl Job for Heartbeat {
    type Request = BrokerHeartbeatRequest;

    fn build_request(self, _: u64) -> BrokerHeartbeatRequest {
        self.0.heartbeat_request()
    }

    fn check_response(self, response: &BrokerHeartbeatResponse) -> Result<()> {
        check_error_code(response.error_code)
    }
}
