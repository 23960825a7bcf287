//! Changes the configuration, the ISR or the ACLs of a topic, and asks a broker for the last change.

use anyhow::Result;
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionRequest, CreateAclsRequest, CreateTopicsRequest, DescribeAclsRequest,
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use testkit::client::{Client, check_error_code};
use uuid::Uuid;

use super::topics::{TOPIC_RESOURCE, config_change};
use crate::fake_brokers::Broker;

const KEY: &str = "retention.ms";
const TOPICS_PER_REQUEST: usize = 1_000;
/// Kafka's codes of the resource type, the operation and the permission.
const TOPIC: i8 = 2;
const READ: i8 = 3;
const ALLOW: i8 = 3;

#[derive(Clone, Copy)]
pub(super) enum ChangeKind {
    Config,
    Isr,
    Acl,
}

/// Each topic has one key, and one partition on these brokers.
pub(super) async fn create_topics(
    controller: &mut Client,
    count: usize,
    replicas: &[Broker],
) -> Result<Vec<(TopicName, Uuid)>> {
    let replicas = CreatableReplicaAssignment::default()
        .with_broker_ids(replicas.iter().map(|it| it.id).collect());
    let config =
        CreatableTopicConfig::default().with_name(KEY.into()).with_value(Some("-1".into()));
    let topic = CreatableTopic::default()
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas])
        .with_configs(vec![config]);
    let mut created_topics = Vec::new();
    for first in (0..count).step_by(TOPICS_PER_REQUEST) {
        let topics = (first..count)
            .take(TOPICS_PER_REQUEST)
            .map(|it| topic.clone().with_name(TopicName(format!("t{it}").into())));
        for topic in controller
            .call_api(&CreateTopicsRequest::default().with_topics(topics.collect()))
            .await?
            .topics
        {
            check_error_code(topic.error_code)?;
            created_topics.push((topic.name, topic.topic_id));
        }
    }
    Ok(created_topics)
}

/// A connection to the controller that changes one of these topics.
pub(super) struct TopicWriter {
    controller: Client,
    name: TopicName,
    id: Uuid,
    replicas: Vec<Broker>,
    change_count: u64,
    /// The last ISR, with the epochs after it.
    partition: PartitionData,
}

impl TopicWriter {
    pub(super) fn new(
        controller: Client,
        (name, id): (TopicName, Uuid),
        replicas: &[Broker],
    ) -> Self {
        Self {
            controller,
            name,
            id,
            replicas: replicas.to_vec(),
            change_count: 0,
            partition: PartitionData::default(),
        }
    }

    pub(super) async fn change(&mut self, kind: ChangeKind) -> Result<()> {
        self.change_count += 1;
        check_error_code(match kind {
            ChangeKind::Config => {
                let resource =
                    config_change(TOPIC_RESOURCE, self.name.0.clone(), KEY, self.numbered(""));
                let request =
                    IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
                self.controller.call_api(&request).await?.responses[0].error_code
            }
            ChangeKind::Isr => self.toggle_last_replica().await?,
            ChangeKind::Acl => {
                let acl = AclCreation::default()
                    .with_resource_type(TOPIC)
                    .with_resource_name(self.name.0.clone())
                    .with_principal(self.numbered("User:"))
                    .with_host("*".into())
                    .with_operation(READ)
                    .with_permission_type(ALLOW);
                let request = CreateAclsRequest::default().with_creations(vec![acl]);
                self.controller.call_api(&request).await?.results[0].error_code
            }
        })
    }

    /// Returns the error code of the partition.
    async fn toggle_last_replica(&mut self) -> Result<i16> {
        let count = self.replicas.len() - usize::from(self.partition.partition_epoch % 2 == 0);
        let state =
            |it: &Broker| BrokerState::default().with_broker_id(it.id).with_broker_epoch(it.epoch);
        self.partition.new_isr_with_epochs = self.replicas[..count].iter().map(state).collect();
        let topic = TopicData::default()
            .with_topic_id(self.id)
            .with_partitions(vec![self.partition.clone()]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(self.replicas[0].id)
            .with_broker_epoch(self.replicas[0].epoch)
            .with_topics(vec![topic]);
        let response = self.controller.call_api(&request).await?;
        check_error_code(response.error_code)?;
        let result = &response.topics[0].partitions[0];
        self.partition.leader_epoch = result.leader_epoch;
        self.partition.partition_epoch = result.partition_epoch;
        Ok(result.error_code)
    }

    pub(super) async fn is_shown_by(&self, broker: &mut Client, kind: ChangeKind) -> Result<bool> {
        Ok(match kind {
            ChangeKind::Config => {
                let resource = DescribeConfigsResource::default()
                    .with_resource_type(TOPIC)
                    .with_resource_name(self.name.0.clone())
                    .with_configuration_keys(Some(vec![KEY.into()]));
                let response = broker
                    .call_api(&DescribeConfigsRequest::default().with_resources(vec![resource]))
                    .await?;
                response.results[0].configs.iter().any(|it| it.value == Some(self.numbered("")))
            }
            ChangeKind::Isr => {
                let topic = MetadataRequestTopic::default().with_name(Some(self.name.clone()));
                let response = broker
                    .call_api(&MetadataRequest::default().with_topics(Some(vec![topic])))
                    .await?;
                response.topics[0].partitions[0].isr_nodes.len()
                    == self.partition.new_isr_with_epochs.len()
            }
            ChangeKind::Acl => {
                let request = DescribeAclsRequest::default()
                    .with_resource_type_filter(TOPIC)
                    .with_resource_name_filter(Some(self.name.0.clone()))
                    .with_principal_filter(Some(self.numbered("User:")))
                    .with_host_filter(None)
                    .with_operation(READ)
                    .with_permission_type(ALLOW);
                !broker.call_api(&request).await?.resources.is_empty()
            }
        })
    }

    fn numbered(&self, prefix: &str) -> StrBytes {
        format!("{prefix}{}", self.change_count).into()
    }
}
