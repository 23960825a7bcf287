//! DescribeCluster, DescribeQuorum, ControllerRegistration, UnregisterController.

use anyhow::Result;
use kafka_protocol::messages::UnregisterControllerRequest;
use kafka_protocol::messages::{
    BrokerId, ControllerRegistrationRequest, DescribeClusterRequest, DescribeQuorumRequest,
    TopicName, controller_registration_request as registered, describe_quorum_request as described,
};
use yakt_core::base::features::{FEATURES, METADATA_VERSION, gate};
use yakt_core::base::ids::METADATA_TOPIC;

use super::{Generator, str_bytes};
use crate::encoded_request::EncodedRequest;

/// DescribeCluster.
pub(crate) fn draw_describe_cluster(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = DescribeClusterRequest::default()
        .with_include_cluster_authorized_operations(generator.percent_chance(50))
        .with_include_fenced_brokers(generator.percent_chance(50))
        .with_endpoint_type(generator.pick_one(&[2, 2, 2, 1, 1, 0, 7, -1]));
    let version = generator.random_version::<DescribeClusterRequest>();
    EncodedRequest::new(&request, version)
}

/// DescribeQuorum.
pub(crate) fn draw_describe_quorum(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let name = generator.pick_one(&[METADATA_TOPIC, METADATA_TOPIC, "t1", ""]);
    let partition =
        described::PartitionData::default().with_partition_index(generator.pick_one(&[0, 0, 1]));
    let topic = described::TopicData::default()
        .with_topic_name(TopicName(str_bytes(name)))
        .with_partitions(vec![partition]);
    let request =
        DescribeQuorumRequest::default()
            .with_topics(vec![topic; generator.pick_one(&[1, 1, 0, 2])]);
    let version = generator.random_version::<DescribeQuorumRequest>();
    EncodedRequest::new(&request, version)
}

/// ControllerRegistration of a controller that is not a voter.
pub(crate) fn draw_register_controller(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut request = controller_registration(generator);
    request.listeners.truncate(generator.pick_one(&[1, 1, 0]));
    EncodedRequest::new(&request, 0)
}

/// ControllerRegistration with a listener that has an unknown security protocol.
pub(crate) fn register_unknown_protocol(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut request = controller_registration(generator);
    request.listeners[0].security_protocol = 9;
    EncodedRequest::new(&request, 0)
}

/// UnregisterController.
pub(crate) fn draw_unregister_controller(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let controller_id = BrokerId(generator.pick_one(&[3001, 3001, 3001, 3000, 1, -1]));
    EncodedRequest::new(
        &UnregisterControllerRequest::default().with_controller_id(controller_id.0),
        0,
    )
}

fn controller_registration(generator: &mut Generator<'_>) -> ControllerRegistrationRequest {
    let listener = registered::Listener::default()
        .with_name(str_bytes("CONTROLLER"))
        .with_host(str_bytes("localhost"))
        .with_port(11_000);
    let feature = registered::Feature::default()
        .with_name(str_bytes("metadata.version"))
        .with_min_supported_version(7)
        .with_max_supported_version(33);
    // Before a controller can be unregistered, only Kafka lets one that is not a voter block a feature.
    let level = generator.image.features().metadata_version().unwrap_or(0);
    let other_features = FEATURES.iter().filter(|feature| feature.name != METADATA_VERSION);
    let other_features =
        other_features.filter(|_| level < gate::CONTROLLER_UNREGISTRATION).map(|feature| {
            registered::Feature::default()
                .with_name(str_bytes(feature.name))
                .with_min_supported_version(feature.min)
                .with_max_supported_version(feature.max)
        });
    ControllerRegistrationRequest::default()
        .with_controller_id(3001)
        .with_incarnation_id(generator.random_uuid())
        .with_listeners(vec![listener])
        .with_features([feature].into_iter().chain(other_features).collect())
}
