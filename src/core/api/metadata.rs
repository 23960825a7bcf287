//! Metadata (3): the nodes of the cluster and the requested topics, as in a broker's response.
//!
//! Kafka's controllers do not support this API. YAKt does, on any node and from its own image, so that
//! clients without support for KRaft controllers can bootstrap here (`KafkaApis.handleTopicMetadataRequest`
//! and `KRaftMetadataCache.partitionMetadata`, 4.3.1). [`client_endpoints`] defines how nodes are described.
//! Missing topics are created first if a broker would do so, except for the internal ones.
//!
//! Versions: 0 requests all topics with an empty list, later ones with null. 0 reports unavailable replicas
//! as an error. From 6 on, a leader without a matching listener has its own error. Topic ids can be requested
//! from 12 on. 8 to 10 include the authorized operations of the cluster.

mod response_encoding;

use std::cell::LazyCell;
use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::api::auto_topic_creation::topics_per_request_max;
use crate::api::{AnyResponse, EncodedResponse, ReadRequest, authorized_operations};
use crate::base::ids::{ApiKey, METADATA_TOPIC, NO_BROKER, Uuid};
use crate::image::{PartitionView, TopicView};
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::brokers::client_endpoints;
use crate::rules::brokers::client_endpoints::{AdvertisedNode, ReachableBrokers};
use crate::rules::elections::leader_eligibility::is_online;
use crate::rules::topics::topic_names;

/// A request for more topics than this counts as long, whatever their number of partitions.
const TOPIC_LOOKUPS_MAX: usize = 10_000;

/// Above this number of partitions, the response has only the names of further topics, with an error: each
/// partition takes up to 100 bytes, and all connections together have 512 MB. Clients can request all topics
/// in pages (DescribeTopicPartitions).
const RESPONSE_PARTITIONS_MAX: usize = 3_000_000;

impl ReadRequest for MetadataRequest {
    fn answer(&self, view: &ReadContext<'_>) -> MetadataResponse {
        if let Some(error_response) = reject_topic_ids(self, view.version) {
            return error_response;
        }
        build_response(self, view, RESPONSE_PARTITIONS_MAX)
    }

    /// Encodes the response at once, without its structs.
    fn answer_untyped(&self, view: &ReadContext<'_>) -> Box<dyn AnyResponse> {
        match reject_topic_ids(self, view.version) {
            Some(error_response) => Box::new(error_response),
            None => Box::new(EncodedResponse(response_encoding::encode_response(
                self,
                view,
                RESPONSE_PARTITIONS_MAX,
            ))),
        }
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        let broker_items = client_endpoints::broker_items(view);
        let Some(topic_requests) = requested_topics(self, view.version) else {
            let counts = view.image.counts();
            return broker_items + counts.topics + counts.partitions;
        };
        let existing_topics =
            topic_requests.iter().take(TOPIC_LOOKUPS_MAX).filter_map(|topic| match &topic.name {
                Some(name) if topic.topic_id.is_nil() => view.image.topic_by_name(name),
                _ => view.image.topic(topic.topic_id),
            });
        let partition_count: usize = existing_topics.map(TopicView::partition_count).sum();
        broker_items + topic_requests.len() + partition_count
    }

    fn topics_to_create(&self, view: &ReadContext<'_>) -> Vec<CreatableTopic> {
        let topic_requests = requested_topics(self, view.version).unwrap_or_default();
        let may_create = self.allow_auto_topic_creation && view.settings.auto_create_topics_enable;
        let by_name = topic_requests.iter().all(|topic| topic.topic_id.is_nil());
        if !may_create || !by_name || !view.image.brokers().any(|broker| !broker.fenced) {
            return Vec::new();
        }
        let authorizer = RequestAuthorizer::of(view, ApiKey::Metadata);
        let names =
            topic_requests.iter().take(TOPIC_LOOKUPS_MAX).filter_map(|topic| topic.name.as_deref());
        let missing_names: BTreeSet<&str> = names
            .map(|name| &**name)
            .filter(|name| {
                view.image.topic_by_name(name).is_none() && !topic_names::is_internal(name)
            })
            .filter(|name| *name != METADATA_TOPIC && topic_names::check_topic_name(name).is_ok())
            .filter(|name| {
                let is_allowed = |operation, resource| authorizer.may_also(operation, resource);
                let topic = AclResource::Topic(name);
                is_allowed(AclOperation::Describe, topic)
                    && (is_allowed(AclOperation::Create, AclResource::Cluster)
                        || is_allowed(AclOperation::Create, topic))
            })
            .collect();
        missing_names
            .into_iter()
            .take(topics_per_request_max(view.settings.num_partitions))
            .map(creatable_topic)
            .collect()
    }
}

/// The topic as a broker would create it for a client (`DefaultAutoTopicCreationManager.creatableTopic`,
/// 4.3.1). The controller's configuration determines the numbers of partitions and replicas, unless the server replaces
/// them with those of the brokers.
fn creatable_topic(name: &str) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
}

/// Versions 10 and 11 have a field for topic ids, but Kafka accepts only names before version 12.
fn reject_topic_ids(request: &MetadataRequest, version: i16) -> Option<MetadataResponse> {
    let topic_requests = request.topics.as_deref().unwrap_or_default();
    let is_by_name = |topic: &MetadataRequestTopic| topic.name.is_some() && topic.topic_id.is_nil();
    if version >= 12 || topic_requests.iter().all(is_by_name) {
        return None;
    }
    let topics = topic_requests.iter().map(|topic| {
        let name = topic.name.clone().unwrap_or_default();
        topic_error(ResponseError::InvalidRequest, Some(name)).with_topic_id(topic.topic_id)
    });
    Some(MetadataResponse::default().with_topics(topics.collect()))
}

/// The available brokers, and the controller unless it is one of them.
fn available_nodes<'a>(
    reachable_brokers: &'a ReachableBrokers,
    controller: Option<&'a AdvertisedNode>,
) -> impl Iterator<Item = &'a AdvertisedNode> {
    let unfenced_nodes = reachable_brokers.nodes().filter(|node| !node.fenced);
    unfenced_nodes.chain(controller.filter(|node| !reachable_brokers.is_live(node.id)))
}

fn broker_row(node: &AdvertisedNode) -> MetadataResponseBroker {
    MetadataResponseBroker::default()
        .with_node_id(node.id)
        .with_host(node.host.clone().into())
        .with_port(i32::from(node.port))
        .with_rack(node.rack.clone().map(StrBytes::from_string))
}

/// The topics in the request; `None` if it requests all.
fn requested_topics(request: &MetadataRequest, version: i16) -> Option<&[MetadataRequestTopic]> {
    request.topics.as_deref().filter(|topic_requests| version > 0 || !topic_requests.is_empty())
}

/// The response without topics.
fn response_without_topics(
    request: &MetadataRequest,
    view: &ReadContext<'_>,
    reachable_brokers: &ReachableBrokers,
) -> MetadataResponse {
    // YAKt's own commands look for the active controller.
    let controller = if view.caller.is_command() {
        client_endpoints::controller_node(view)
    } else {
        client_endpoints::controller_for_clients(view, reachable_brokers)
    };
    let response = MetadataResponse::default()
        .with_cluster_id(Some(view.settings.identity.cluster_id.clone().into()))
        .with_controller_id(controller.as_ref().map_or(NO_BROKER, |node| node.id))
        .with_brokers(
            available_nodes(reachable_brokers, controller.as_ref()).map(broker_row).collect(),
        );
    // Only versions 8 to 10 have the field in the request, so it is false in all others.
    if request.include_cluster_authorized_operations {
        let authorizer = RequestAuthorizer::of(view, ApiKey::Metadata);
        let operations = authorized_operations::cluster_operations(&authorizer, true);
        return response.with_cluster_authorized_operations(operations);
    }
    response
}

/// The response as structs. After `partitions_max` partitions, topics have an error instead of partitions.
fn build_response(
    request: &MetadataRequest,
    view: &ReadContext<'_>,
    partitions_max: usize,
) -> MetadataResponse {
    let reachable_brokers = ReachableBrokers::of(view);
    let topics =
        listed_topics(request, view, partitions_max).into_iter().map(|topic| match topic {
            Ok(topic) => describe_topic(&topic, view, &reachable_brokers),
            Err(error_row) => *error_row,
        });
    response_without_topics(request, view, &reachable_brokers).with_topics(topics.collect())
}

/// A topic that the response has with its partitions.
struct ListedTopic<'a> {
    topic: TopicView<'a>,
    name: &'a str,
    authorized_operations: i32,
}

/// A topic, or the error row in its place.
type TopicOrError<T> = Result<T, Box<MetadataResponseTopic>>;

/// The requested topics without duplicates. Those after `partitions_max` partitions are errors.
fn listed_topics<'a>(
    request: &MetadataRequest,
    view: &'a ReadContext<'_>,
    partitions_max: usize,
) -> Vec<TopicOrError<ListedTopic<'a>>> {
    let authorizer = RequestAuthorizer::of(view, ApiKey::Metadata);
    let mut partition_count = 0;
    let topics = lookup_topics(request, view, &authorizer).into_iter().map(|lookup| {
        let topic = lookup?;
        let name = topic.name();
        let is_requested = request.include_topic_authorized_operations;
        let authorized_operations =
            authorized_operations::topic_operations(&authorizer, name, is_requested);
        if partition_count >= partitions_max {
            let error_row = topic_error(ResponseError::PolicyViolation, Some(topic_name(name)))
                .with_topic_id(topic.id())
                .with_is_internal(topic_names::is_internal(name))
                .with_topic_authorized_operations(authorized_operations);
            return Err(Box::new(error_row));
        }
        partition_count += topic.partition_count();
        Ok(ListedTopic { topic, name, authorized_operations })
    });
    topics.collect()
}

/// All topics, or those with the requested ids if there are any ids, or else those with the requested names.
/// If the caller may not describe a topic, the response shows neither whether a name exists nor the name of
/// an id.
fn lookup_topics<'a>(
    request: &MetadataRequest,
    view: &'a ReadContext<'_>,
    authorizer: &RequestAuthorizer<'_>,
) -> Vec<TopicOrError<TopicView<'a>>> {
    let Some(topic_requests) = requested_topics(request, view.version) else {
        let may_describe = |topic: &TopicView<'_>| {
            authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic.name()))
        };
        return view.image.topics().filter(may_describe).map(Ok).collect();
    };
    let may_describe =
        |name: &str| authorizer.may(AclOperation::Describe, AclResource::Topic(name));
    let denied_error = ResponseError::TopicAuthorizationFailed;
    let ids: BTreeSet<Uuid> =
        topic_requests.iter().map(|entry| entry.topic_id).filter(|entry| !entry.is_nil()).collect();
    if !ids.is_empty() {
        let by_id = ids.into_iter().map(|id| {
            let error = match view.image.topic(id) {
                Some(topic) if may_describe(topic.name()) => return Ok(topic),
                Some(_) => denied_error,
                None => ResponseError::UnknownTopicId,
            };
            Err(Box::new(topic_error(error, None).with_topic_id(id)))
        });
        return by_id.collect();
    }
    let names: BTreeSet<&str> = topic_requests
        .iter()
        .filter_map(|entry| entry.name.as_deref())
        .map(|entry| &**entry)
        .collect();
    let may_create_all =
        LazyCell::new(|| authorizer.may_also(AclOperation::Create, AclResource::Cluster));
    let auto_creates = request.allow_auto_topic_creation && view.settings.auto_create_topics_enable;
    let may_create =
        |name| *may_create_all || authorizer.may(AclOperation::Create, AclResource::Topic(name));
    let by_name = names.into_iter().map(|name| {
        Err(Box::new(match view.image.topic_by_name(name) {
            _ if !may_describe(name) => topic_error(denied_error, Some(topic_name(name))),
            Some(topic) => return Ok(topic),
            None if auto_creates && !may_create(name) => {
                let is_internal = topic_names::is_internal(name);
                topic_error(denied_error, Some(topic_name(name))).with_is_internal(is_internal)
            }
            None => {
                let operations = request.include_topic_authorized_operations;
                let operations =
                    authorized_operations::topic_operations(authorizer, name, operations);
                missing_topic_row(name).with_topic_authorized_operations(operations)
            }
        }))
    });
    by_name.collect()
}

/// The error for an unknown or invalid name.
fn missing_topic_row(name: &str) -> MetadataResponseTopic {
    let error = topic_names::check_topic_name(name)
        .map_or_else(|refusal| refusal.code, |()| ResponseError::UnknownTopicOrPartition);
    topic_error(error, Some(topic_name(name))).with_is_internal(topic_names::is_internal(name))
}

fn topic_error(error: ResponseError, name: Option<TopicName>) -> MetadataResponseTopic {
    MetadataResponseTopic::default().with_error_code(error.code()).with_name(name)
}

pub(super) fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}

fn describe_topic(
    listed: &ListedTopic<'_>,
    view: &ReadContext<'_>,
    reachable_brokers: &ReachableBrokers,
) -> MetadataResponseTopic {
    let partitions = listed.topic.partitions();
    MetadataResponseTopic::default()
        .with_name(Some(topic_name(listed.name)))
        .with_topic_id(listed.topic.id())
        .with_is_internal(topic_names::is_internal(listed.name))
        .with_partitions(partitions.map(|it| partition_row(it, view, reachable_brokers)).collect())
        .with_topic_authorized_operations(listed.authorized_operations)
}

fn partition_row(
    partition: PartitionView<'_>,
    view: &ReadContext<'_>,
    reachable_brokers: &ReachableBrokers,
) -> MetadataResponsePartition {
    let mut replicas = partition.replicas().to_vec();
    let mut isr = partition.isr().to_vec();
    if view.version == 0 {
        replicas.retain(|id| reachable_brokers.is_live(*id));
        isr.retain(|id| reachable_brokers.is_live(*id));
    }
    let is_fully_available =
        replicas.len() == partition.replicas().len() && isr.len() == partition.isr().len();
    let (leader, error) = match leader_for_caller(partition.leader(), view, reachable_brokers) {
        (leader, 0) if !is_fully_available => (leader, ResponseError::ReplicaNotAvailable.code()),
        leader_and_error => leader_and_error,
    };
    MetadataResponsePartition::default()
        .with_error_code(error)
        .with_partition_index(partition.index())
        .with_leader_id(leader)
        .with_leader_epoch(partition.leader_epoch())
        .with_replica_nodes(replicas)
        .with_isr_nodes(isr)
        .with_offline_replicas(offline_replicas(partition, view, reachable_brokers))
}

/// The leader and the error code that the caller gets for a partition with this leader.
fn leader_for_caller(
    leader: Option<BrokerId>,
    view: &ReadContext<'_>,
    reachable_brokers: &ReachableBrokers,
) -> (BrokerId, i16) {
    match leader {
        Some(id) if reachable_brokers.get(id).is_some() => (id, 0),
        Some(id) if view.image.broker(id).is_some() && view.version >= 6 => {
            (NO_BROKER, ResponseError::ListenerNotFound.code())
        }
        _ => (NO_BROKER, ResponseError::LeaderNotAvailable.code()),
    }
}

/// The replicas of this partition that are offline, in their order.
pub(super) fn offline_replicas(
    partition: PartitionView<'_>,
    view: &ReadContext<'_>,
    reachable_brokers: &ReachableBrokers,
) -> Vec<BrokerId> {
    let (replicas, directories) = (partition.replicas(), partition.directories());
    (replicas.iter().zip(directories.iter()))
        .filter(|(id, directory)| is_replica_offline(**id, **directory, view, reachable_brokers))
        .map(|(id, _)| *id)
        .collect()
}

/// Whether the broker of a replica is unregistered, fenced or without a matching listener, or its log directory has
/// failed (`KRaftMetadataCache.getOfflineReplicas`, 4.3.1).
fn is_replica_offline(
    id: BrokerId,
    directory: Uuid,
    view: &ReadContext<'_>,
    reachable_brokers: &ReachableBrokers,
) -> bool {
    let is_dir_online = view.image.broker(id).is_some_and(|broker| is_online(broker, directory));
    !is_dir_online || !reachable_brokers.is_live(id)
}

#[cfg(test)]
mod tests;
