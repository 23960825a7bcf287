//! DescribeCluster, DescribeQuorum, ControllerRegistration, UnregisterController.

use anyhow::Result;
use kafka_protocol::messages::{
    BrokerId, ControllerRegistrationRequest, DescribeClusterRequest, DescribeQuorumRequest,
    TopicName, controller_registration_request as registered, describe_quorum_request as described,
};
use yakt::api::UnregisterControllerRequest;
use yakt::ids::METADATA_TOPIC;

use super::{Generator, text};
use crate::encoded_request::EncodedRequest;

/// DescribeCluster.
pub(crate) fn describe(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = DescribeClusterRequest::default()
        .with_include_cluster_authorized_operations(generator.chance(50))
        .with_include_fenced_brokers(generator.chance(50))
        .with_endpoint_type(generator.one_of(&[2, 2, 2, 1, 1, 0, 7, -1]));
    let version = generator.version::<DescribeClusterRequest>();
    EncodedRequest::new(&request, version)
}

/// DescribeQuorum.
pub(crate) fn describe_quorum(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let name = generator.one_of(&[METADATA_TOPIC, METADATA_TOPIC, "t1", ""]);
    let partition =
        described::PartitionData::default().with_partition_index(generator.one_of(&[0, 0, 1]));
    let topic = described::TopicData::default()
        .with_topic_name(TopicName(text(name)))
        .with_partitions(vec![partition]);
    let request =
        DescribeQuorumRequest::default().with_topics(vec![topic; generator.one_of(&[1, 1, 0, 2])]);
    let version = generator.version::<DescribeQuorumRequest>();
    EncodedRequest::new(&request, version)
}

/// ControllerRegistration of a controller that is no voter.
pub(crate) fn register_controller(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut request = registration(generator);
    request.listeners.truncate(generator.one_of(&[1, 1, 0]));
    EncodedRequest::new(&request, 0)
}

/// ControllerRegistration with a listener that has an unknown security protocol.
pub(crate) fn register_unknown_protocol(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut request = registration(generator);
    request.listeners[0].security_protocol = 9;
    EncodedRequest::new(&request, 0)
}

/// UnregisterController.
pub(crate) fn unregister_controller(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let controller_id = BrokerId(generator.one_of(&[3001, 3001, 3001, 3000, 1, -1]));
    EncodedRequest::new(&UnregisterControllerRequest { controller_id }, 0)
}

fn registration(generator: &mut Generator<'_>) -> ControllerRegistrationRequest {
    let listener = registered::Listener::default()
        .with_name(text("CONTROLLER"))
        .with_host(text("localhost"))
        .with_port(11_000);
    let feature = registered::Feature::default()
        .with_name(text("metadata.version"))
        .with_min_supported_version(7)
        .with_max_supported_version(33);
    ControllerRegistrationRequest::default()
        .with_controller_id(3001)
        .with_incarnation_id(generator.uuid())
        .with_listeners(vec![listener])
        .with_features(vec![feature])
}
