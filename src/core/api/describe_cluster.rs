//! DescribeCluster (60): the brokers (endpoint type 1) or the controllers (type 2).
//!
//! Kafka's controllers support only type 2, and its brokers only type 1. YAKt supports both, since clients of
//! both kinds bootstrap here (`AuthHelper.computeDescribeClusterResponse`, 4.3.1). If no broker is available,
//! YAKt returns itself as a broker, so that an admin client has a node to send requests to. Version 0 has no
//! endpoint type and means brokers; from version 2 on, fenced brokers are included on request.

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{ReadRequest, authorized_operations, message};
use crate::base::ids::{ApiKey, HTTP_LISTENERS_TAG, NO_BROKER, Uuid};
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::brokers::client_endpoints;
use crate::rules::brokers::client_endpoints::{AdvertisedNode, ReachableBrokers};

const BROKERS: i8 = 1;
pub const CONTROLLERS: i8 = 2;
/// The tagged field with which a backup requests the incarnation ids of the sessionless brokers, 16 bytes each. No record
/// has that mark. It comes only with the controllers.
pub const SESSIONLESS_BROKERS_TAG: i32 = 20_110;

impl ReadRequest for DescribeClusterRequest {
    /// Controllers need Alter on the cluster, as in Kafka; all callers may see brokers.
    fn answer(&self, view: &ReadContext<'_>) -> DescribeClusterResponse {
        let authorizer = RequestAuthorizer::of(view, ApiKey::DescribeCluster);
        if self.endpoint_type == CONTROLLERS
            && let Err(refusal) = authorizer.check_cluster(AclOperation::Alter)
        {
            return DescribeClusterResponse::default()
                .with_error_code(refusal.code())
                .with_error_message(message(&refusal));
        }
        let (nodes, controller) = match self.endpoint_type {
            BROKERS => describe_brokers(view, self.include_fenced_brokers),
            CONTROLLERS => describe_controllers(view),
            other => return unsupported_type_response(other, view.version),
        };
        let is_requested = self.include_cluster_authorized_operations;
        let operations = authorized_operations::cluster_operations(&authorizer, is_requested);
        let is_listed = nodes.iter().any(|node| node.id == controller);
        let include_http = self.unknown_tagged_fields.contains_key(&HTTP_LISTENERS_TAG)
            && authorizer.may_also(AclOperation::Describe, AclResource::Cluster);
        let http = include_http.then(|| {
            let listeners: Vec<_> =
                view.settings.yakt_http_listeners.iter().map(ToString::to_string).collect();
            (HTTP_LISTENERS_TAG, listeners.join(",").into())
        });
        let include_sessionless = self.endpoint_type == CONTROLLERS
            && self.unknown_tagged_fields.contains_key(&SESSIONLESS_BROKERS_TAG);
        let sessionless = include_sessionless.then(|| {
            let ids = view.image.sessionless_incarnations().into_iter();
            (SESSIONLESS_BROKERS_TAG, ids.flat_map(Uuid::into_bytes).collect())
        });
        DescribeClusterResponse::default()
            .with_unknown_tagged_fields(http.into_iter().chain(sessionless).collect())
            .with_endpoint_type(self.endpoint_type)
            .with_cluster_id(view.settings.identity.cluster_id.clone().into())
            .with_controller_id(if is_listed { controller } else { NO_BROKER })
            .with_brokers(nodes.into_iter().map(|node| broker_row(node, view.version)).collect())
            .with_cluster_authorized_operations(operations)
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        client_endpoints::broker_items(view)
    }
}

/// The brokers and the controller, as in a Metadata response.
fn describe_brokers(
    view: &ReadContext<'_>,
    include_fenced: bool,
) -> (Vec<AdvertisedNode>, BrokerId) {
    let reachable_brokers = ReachableBrokers::of(view);
    let mut nodes: Vec<_> =
        reachable_brokers.nodes().filter(|node| include_fenced || !node.fenced).cloned().collect();
    let Some(controller) = client_endpoints::controller_for_clients(view, &reachable_brokers)
    else {
        return (nodes, NO_BROKER);
    };
    let id = controller.id;
    if !nodes.iter().any(|node| node.id == id) {
        nodes.push(controller);
    }
    (nodes, id)
}

/// All voters and registered controllers, and the leader.
fn describe_controllers(view: &ReadContext<'_>) -> (Vec<AdvertisedNode>, BrokerId) {
    let mut nodes = BTreeMap::new();
    for controller in view.image.controllers() {
        let end_points = &controller.end_points;
        if let Some(endpoint) =
            end_points.iter().find(|endpoint| endpoint.name == view.caller.listener)
        {
            nodes.insert(controller.id, (endpoint.host.clone(), endpoint.port));
        }
    }
    for voter in view.quorum.voters.iter() {
        if let Some(address) = client_endpoints::voter_address(view, voter.id) {
            nodes.entry(voter.id).or_insert(address);
        }
    }
    if let Some(leader) = client_endpoints::controller_node(view) {
        nodes.entry(leader.id).or_insert((leader.host, leader.port));
    }
    let node = |(id, (host, port))| AdvertisedNode { id, host, port, rack: None, fenced: false };
    let leader = view.quorum.leader.unwrap_or(NO_BROKER);
    (nodes.into_iter().map(node).collect(), leader)
}

fn broker_row(node: AdvertisedNode, version: i16) -> DescribeClusterBroker {
    DescribeClusterBroker::default()
        .with_broker_id(node.id)
        .with_host(node.host.into())
        .with_port(i32::from(node.port))
        .with_rack(node.rack.map(StrBytes::from_string))
        .with_is_fenced(node.fenced && version >= 2)
}

fn unsupported_type_response(endpoint_type: i8, version: i16) -> DescribeClusterResponse {
    let error = if version == 0 {
        ResponseError::InvalidRequest
    } else {
        ResponseError::UnsupportedEndpointType
    };
    let text = format!("Unsupported endpoint type {endpoint_type}");
    DescribeClusterResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::{ReadFixture, broker_record, fence_record};

    /// The nodes as `id@host:port` with `!` if fenced, the controller, the error.
    #[track_caller]
    fn assert_described_nodes(
        fixture: &ReadFixture,
        version: i16,
        endpoint_type: i8,
        include_fenced: bool,
        expected: &str,
    ) {
        let request = DescribeClusterRequest::default()
            .with_endpoint_type(endpoint_type)
            .with_include_fenced_brokers(include_fenced);
        let response = fixture.respond(&request, version);
        let node = |node: &DescribeClusterBroker| {
            let mark = if node.is_fenced { "!" } else { "" };
            format!("{}@{}:{}{mark}", node.broker_id.0, node.host, node.port)
        };
        let mut actual: Vec<_> = response.brokers.iter().map(node).collect();
        actual.push(format!("controller {}", response.controller_id.0));
        if response.error_code != 0 {
            actual.push(format!("error {}", response.error_code));
        }
        assert_eq!(actual.join(" "), expected, "version {version}");
    }

    #[test]
    fn fenced_brokers_are_listed_only_on_request() {
        let fixture =
            ReadFixture::from_records(vec![broker_record(1), broker_record(2), fence_record(1)]);
        for version in 0..=2 {
            assert_described_nodes(&fixture, version, BROKERS, false, "2@host2:9092 controller 2");
        }
        assert_described_nodes(
            &fixture,
            2,
            BROKERS,
            true,
            "1@host1:9092! 2@host2:9092 controller 2",
        );
    }

    #[test]
    fn controller_is_listed_without_unfenced_brokers() {
        let no_brokers = ReadFixture::from_records(vec![]);
        assert_described_nodes(
            &no_brokers,
            1,
            BROKERS,
            false,
            "3000@127.0.0.1:9093 controller 3000",
        );
        let fenced_fixture = ReadFixture::from_records(vec![broker_record(1), fence_record(1)]);
        assert_described_nodes(
            &fenced_fixture,
            2,
            BROKERS,
            false,
            "3000@127.0.0.1:9093 controller 3000",
        );
        assert_described_nodes(
            &fenced_fixture,
            2,
            BROKERS,
            true,
            "1@host1:9092! 3000@127.0.0.1:9093 controller 3000",
        );
    }

    #[test]
    fn controllers_are_the_voters() {
        let mut fixture = ReadFixture::from_records(vec![broker_record(1)]);
        assert_described_nodes(
            &fixture,
            1,
            CONTROLLERS,
            false,
            "3000@127.0.0.1:9093 controller 3000",
        );
        fixture.quorum.leader = None;
        assert_described_nodes(
            &fixture,
            1,
            CONTROLLERS,
            false,
            "3000@127.0.0.1:9093 controller -1",
        );
        assert_described_nodes(&fixture, 1, 3, false, "controller -1 error 115");
    }
}
