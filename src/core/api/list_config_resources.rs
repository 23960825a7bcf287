//! ListConfigResources (74), v0 and v1: the response of a broker, with all resources that have a
//! configuration or may have one (`KafkaApis.handleListConfigResources`, 4.3.1).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource as ListedResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use super::ReadRequest;
use super::alter_configs_shared::BROKER_LOGGER;
use crate::base::ids::ConfigKind;
use crate::rules::ReadContext;

/// The listed types, in the order of the response: groups, client metrics subscriptions, loggers, brokers,
/// topics.
const TYPES: [i8; 5] = [
    ConfigKind::Group as i8,
    ConfigKind::ClientMetrics as i8,
    BROKER_LOGGER,
    ConfigKind::Broker as i8,
    ConfigKind::Topic as i8,
];

impl ReadRequest for ListConfigResourcesRequest {
    /// Empty `resource_types` mean all types; v0 lists client metrics subscriptions only.
    fn answer(&self, view: &ReadContext<'_>) -> Self::Response {
        let supported_types: &[i8] = if view.version == 0 { &TYPES[1..2] } else { &TYPES };
        let response = ListConfigResourcesResponse::default();
        if self.resource_types.iter().any(|kind| !supported_types.contains(kind)) {
            return response.with_error_code(ResponseError::UnsupportedVersion.code());
        }
        let is_requested =
            |kind: &&i8| self.resource_types.is_empty() || self.resource_types.contains(kind);
        let listed_resources = supported_types
            .iter()
            .filter(is_requested)
            .flat_map(|kind| list_resources(view, *kind));
        response.with_config_resources(listed_resources.collect())
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        let kinds = [ConfigKind::Topic, ConfigKind::Group, ConfigKind::ClientMetrics].into_iter();
        let is_listed = |kind: &ConfigKind| match view.version {
            0 => *kind == ConfigKind::ClientMetrics,
            _ => self.resource_types.is_empty() || self.resource_types.contains(&(*kind as i8)),
        };
        let count = |kind| match kind {
            ConfigKind::Topic => view.image.counts().topics,
            kind => super::count_items(view.image.configs_of_kind(kind)),
        };
        kinds.filter(is_listed).map(count).sum()
    }
}

fn list_resources(view: &ReadContext<'_>, kind: i8) -> Vec<ListedResource> {
    let image = view.image;
    let names: Vec<String> = if kind == ConfigKind::Topic as i8 {
        image.topics().map(|topic| topic.name().to_owned()).collect()
    } else if kind == ConfigKind::Broker as i8 || kind == BROKER_LOGGER {
        let unfenced_brokers = image.brokers().filter(|broker| !broker.fenced);
        unfenced_brokers.map(|broker| broker.id.0.to_string()).collect()
    } else {
        let configured_resources =
            ConfigKind::from_code(kind).into_iter().flat_map(|kind| image.configs_of_kind(kind));
        configured_resources.map(|(resource, _)| resource.name.clone()).collect()
    };
    let entry = |name: String| {
        ListedResource::default().with_resource_name(name.into()).with_resource_type(kind)
    };
    names.into_iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::ConfigResource;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn resources_are_listed_by_type() {
        let resource = |kind, name: &str| ConfigResource { kind, name: name.to_owned() };
        let fixture = TestCluster::new()
            .with_brokers(2)
            .with_fenced_brokers(&[2])
            .with_topic("t", &[&[1]])
            .with_config(
                resource(ConfigKind::Group, "g"),
                "share.isolation.level",
                "read_committed",
            )
            .with_config(resource(ConfigKind::ClientMetrics, "s"), "interval.ms", "100");
        let check = |version: i16, types: &[i8], expected: &[&str]| {
            let request = ListConfigResourcesRequest::default().with_resource_types(types.to_vec());
            let response = request.answer(&fixture.decision_context(version));
            let line = |resource: &ListedResource| {
                format!("{} {}", resource.resource_type, resource.resource_name)
            };
            let actual: Vec<String> = response.config_resources.iter().map(line).collect();
            assert_eq!(actual, expected, "{types:?}");
            response.error_code
        };
        assert_eq!(check(1, &[], &["32 g", "16 s", "8 1", "4 1", "2 t"]), 0);
        assert_eq!(check(1, &[2, 4], &["4 1", "2 t"]), 0);
        assert_eq!(check(0, &[], &["16 s"]), 0);
        assert_eq!(check(1, &[2, 99], &[]), 35);
    }
}
