//! FindCoordinator (10): the broker that coordinates a group, a transactional id or a share partition.
//!
//! The response is that of a broker (`KafkaApis.getCoordinator`, 4.3.1): a hash of the key selects a
//! partition of the internal topic, and that partition's leader is the coordinator. If the topic is missing
//! and the request is otherwise valid, a broker is asked to create it (`internal_topics.rs`). From version 4 on, a
//! request has several keys; share partitions need version 6.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use super::internal_topics::InternalTopic;
use crate::api::{ReadRequest, message};
use crate::base::ids::{ApiKey, NO_BROKER, parse_base64};
use crate::base::refusal::Refusal;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::brokers::client_endpoints::{AdvertisedNode, ReachableBrokers, broker_items};
use crate::rules::configs::broker_values::unfenced_kafka_brokers;

impl ReadRequest for FindCoordinatorRequest {
    fn answer(&self, view: &ReadContext<'_>) -> FindCoordinatorResponse {
        let finder = coordinator_topic(self.key_type, view.version)
            .map(|topic| CoordinatorFinder::new(topic, view));
        let authorizer = RequestAuthorizer::of(view, ApiKey::FindCoordinator);
        let find = |key: &StrBytes| {
            let finder = finder.as_ref().map_err(Clone::clone)?;
            let (operation, resource) = required_acl(finder.topic, key);
            authorizer.check(operation, resource)?;
            finder.find_coordinator(key)
        };
        if view.version < 4 {
            return single_key_response(coordinator_row(&self.key, find(&self.key)));
        }
        let coordinators = self.coordinator_keys.iter().map(|key| coordinator_row(key, find(key)));
        FindCoordinatorResponse::default().with_coordinators(coordinators.collect())
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        let topic = coordinator_topic(self.key_type, view.version).ok();
        let topic = topic.and_then(|topic| view.image.topic_by_name(topic.name()));
        let partition_count = topic.map_or(0, |topic| topic.partition_count());
        broker_items(view) + partition_count + self.coordinator_keys.len()
    }

    fn missing_internal_topic(&self, view: &ReadContext<'_>) -> Option<InternalTopic> {
        let topic = coordinator_topic(self.key_type, view.version).ok()?;
        let single_key = std::slice::from_ref(&self.key);
        let keys = if view.version < 4 { single_key } else { &self.coordinator_keys };
        // Empty keys are looked up, as in Kafka, although no group or transaction has an empty id.
        let authorizer = RequestAuthorizer::of(view, ApiKey::FindCoordinator);
        let is_valid_key = |key: &StrBytes| {
            let (operation, resource) = required_acl(topic, key);
            !key.is_empty()
                && check_key(topic, key).is_ok()
                && authorizer.may_also(operation, resource)
        };
        let is_missing = view.image.topic_by_name(topic.name()).is_none();
        let is_needed = is_missing
            && keys.iter().any(is_valid_key)
            && unfenced_kafka_brokers(view.image).next().is_some();
        is_needed.then_some(topic)
    }
}

/// The operation and the resource that the caller needs for this key.
fn required_acl(topic: InternalTopic, key: &str) -> (AclOperation, AclResource<'_>) {
    match topic {
        InternalTopic::Groups => (AclOperation::Describe, AclResource::Group(key)),
        InternalTopic::Transactions => (AclOperation::Describe, AclResource::TransactionalId(key)),
        InternalTopic::ShareGroups => (AclOperation::ClusterAction, AclResource::Cluster),
    }
}

/// COORDINATOR_NOT_AVAILABLE: the only error after which clients retry.
fn coordinator_not_available(text: impl Into<std::borrow::Cow<'static, str>>) -> Refusal {
    Refusal::new(ResponseError::CoordinatorNotAvailable, text)
}

/// The leaders of an internal topic's partitions, which are the coordinators of one type.
struct CoordinatorFinder {
    topic: InternalTopic,
    /// By partition index; `None` if the leader is not available.
    partition_leaders: Result<Vec<Option<AdvertisedNode>>, Refusal>,
}

impl CoordinatorFinder {
    fn new(topic: InternalTopic, view: &ReadContext<'_>) -> Self {
        let reachable_brokers = ReachableBrokers::of(view);
        let unfenced_node =
            |leader| reachable_brokers.get(leader).filter(|node| !node.fenced).cloned();
        let topic_view = view.image.topic_by_name(topic.name());
        let leaders = topic_view
            .map(|view| view.partitions().map(|view| unfenced_node(view.leader()?)).collect());
        Self {
            topic,
            partition_leaders: leaders
                .ok_or_else(|| missing_topic_error(topic, &reachable_brokers)),
        }
    }

    /// The coordinator of this key.
    fn find_coordinator(&self, key: &str) -> Result<AdvertisedNode, Refusal> {
        check_key(self.topic, key)?;
        let leaders = self.partition_leaders.as_ref().map_err(Clone::clone)?;
        let index = partition_for_key(key, leaders.len());
        let leader = index.and_then(|index| leaders.get(index)?.clone());
        leader.ok_or_else(|| coordinator_not_available("The coordinator is not available."))
    }
}

/// The internal topic of a `CoordinatorType`.
fn coordinator_topic(key_type: i8, version: i16) -> Result<InternalTopic, Refusal> {
    match key_type {
        0 => Ok(InternalTopic::Groups),
        1 => Ok(InternalTopic::Transactions),
        2 if version >= 6 => Ok(InternalTopic::ShareGroups),
        other => Err(Refusal::new(
            ResponseError::InvalidRequest,
            format!("Coordinators of type {other} cannot be asked for in this version."),
        )),
    }
}

fn missing_topic_error(topic: InternalTopic, reachable_brokers: &ReachableBrokers) -> Refusal {
    if reachable_brokers.nodes().all(|node| node.fenced) {
        return coordinator_not_available(
            "No live broker has a listener that this client can reach.",
        );
    }
    coordinator_not_available(format!("{} does not exist yet.", topic.name()))
}

fn check_key(topic: InternalTopic, key: &str) -> Result<(), Refusal> {
    if topic == InternalTopic::ShareGroups && !is_share_partition(key) {
        return Err(Refusal::new(
            ResponseError::InvalidRequest,
            format!("{key} is not a share partition: group:topic id:partition"),
        ));
    }
    Ok(())
}

/// The partition of a key: `Utils.abs(key.hashCode()) % partitions`. `None` if there are no partitions.
fn partition_for_key(key: &str, partitions: usize) -> Option<usize> {
    let hash = java_hash(key);
    // Java's `abs` cannot represent the absolute value of the lowest integer, so Kafka uses 0 for it.
    let positive = if hash == i32::MIN { 0 } else { hash.unsigned_abs() };
    (positive as usize).checked_rem(partitions)
}

/// `String.hashCode()`: over UTF-16 units, wrapping.
fn java_hash(text: &str) -> i32 {
    let step = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    text.encode_utf16().fold(0, step)
}

/// `group:topic id:partition` (`SharePartitionKey.validate`, 4.4.0). The group can contain colons.
fn is_share_partition(key: &str) -> bool {
    let parts: Vec<_> = key.rsplitn(3, ':').collect();
    let [partition, topic, group] = parts.as_slice() else {
        return false;
    };
    !group.trim().is_empty() && parse_base64(topic).is_some() && partition.parse::<i32>().is_ok()
}

/// The response for versions with a single key.
fn single_key_response(coordinator: Coordinator) -> FindCoordinatorResponse {
    FindCoordinatorResponse::default()
        .with_node_id(coordinator.node_id)
        .with_host(coordinator.host)
        .with_port(coordinator.port)
        .with_error_code(coordinator.error_code)
        .with_error_message(coordinator.error_message)
}

fn coordinator_row(key: &StrBytes, result: Result<AdvertisedNode, Refusal>) -> Coordinator {
    let response = Coordinator::default().with_key(key.clone());
    match result {
        Ok(node) => response
            .with_node_id(node.id)
            .with_host(node.host.into())
            .with_port(i32::from(node.port))
            .with_error_message(None),
        Err(refusal) => response
            .with_node_id(NO_BROKER)
            .with_port(-1)
            .with_error_code(refusal.code())
            .with_error_message(message(&refusal)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::read_with_auto_creation;
    use crate::base::ids::BrokerId;
    use crate::rules::Decision;
    use crate::rules::test_cluster::TestCluster;

    fn request(version: i16, key_type: i8, keys: &[&str]) -> FindCoordinatorRequest {
        let text = |key: &&str| StrBytes::from_string((*key).to_owned());
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        if version < 4 {
            request.with_key(text(&keys[0]))
        } else {
            request.with_coordinator_keys(keys.iter().map(text).collect())
        }
    }

    /// Requests these keys, and returns `id@host:port` or the error of each key.
    fn find_coordinators(
        fixture: &mut TestCluster,
        version: i16,
        key_type: i8,
        keys: &[&str],
    ) -> Vec<String> {
        let request = request(version, key_type, keys);
        let response = read_with_auto_creation(fixture, &request, version);
        if version < 4 {
            let result = match response.error_code {
                0 => format!("{}@{}:{}", response.node_id.0, response.host, response.port),
                error => format!("!{error}"),
            };
            return vec![result];
        }
        let format_coordinator = |coordinator: &Coordinator| match coordinator.error_code {
            0 => format!(
                "{} {}@{}:{}",
                coordinator.key, coordinator.node_id.0, coordinator.host, coordinator.port
            ),
            error => format!("{} !{error}", coordinator.key),
        };
        response.coordinators.iter().map(format_coordinator).collect()
    }

    #[test]
    fn keys_are_hashed_as_in_java() {
        let cases = [("", 0), ("a", 97), ("my-group", -1906497762), ("\u{1F600}", 1772899)];
        for (text, hash) in cases {
            assert_eq!(java_hash(text), hash, "{text}");
        }
        // The hash of "polygenelubricants" is the lowest integer, whose absolute value does not fit.
        assert_eq!(java_hash("polygenelubricants"), i32::MIN);
        assert_eq!(partition_for_key("polygenelubricants", 50), Some(0));
        assert_eq!(partition_for_key("a", 50), Some(47));
        assert_eq!(partition_for_key("a", 0), None);
    }

    #[test]
    fn partition_leader_is_coordinator() {
        let fixture = TestCluster::new()
            .with_brokers(2)
            .with_topic("__consumer_offsets", &[&[1], &[2], &[1]]);
        // 97 mod 3 is 1, 98 mod 3 is 2.
        let mut fixture =
            fixture.with_partition_state("__consumer_offsets", 2, &[], -1, &[]).clear_records();
        assert_eq!(
            find_coordinators(&mut fixture, 6, 0, &["a", "b"]),
            ["a 2@localhost:9002", "b !15"]
        );
        for version in 0..=3 {
            assert_eq!(find_coordinators(&mut fixture, version, 0, &["a"]), ["2@localhost:9002"]);
            assert_eq!(find_coordinators(&mut fixture, version, 0, &["b"]), ["!15"]);
        }
        assert!(fixture.take_records().is_empty());
        let mut fixture = fixture.with_fenced_brokers(&[2]);
        assert_eq!(find_coordinators(&mut fixture, 4, 0, &["a"]), ["a !15"]);
    }

    #[test]
    fn only_a_valid_key_asks_for_the_missing_topic() {
        let mut fixture = TestCluster::new().with_brokers(1).clear_records();
        let share_key = &format!(
            "g:{}:0",
            crate::base::ids::base64(crate::base::ids::Uuid::from_u128(1 << 100))
        )[..];
        let cases: [(i16, i8, &[&str], _, &[&str]); 10] = [
            (0, 0, &["g"], Some(InternalTopic::Groups), &["!15"]),
            (4, 1, &["", "t"], Some(InternalTopic::Transactions), &["!15", "!15"]),
            (6, 2, &["bad", share_key], Some(InternalTopic::ShareGroups), &["!42", "!15"]),
            (6, 0, &[], None, &[]),
            (6, 0, &[""], None, &["!15"]),
            (3, 1, &[""], None, &["!15"]),
            (6, 2, &["bad"], None, &["!42"]),
            (5, 2, &[share_key], None, &["!42"]),
            (6, 3, &["g"], None, &["!42"]),
            (3, -1, &["g"], None, &["!42"]),
        ];
        for (version, key_type, keys, topic, errors) in cases {
            let view = fixture.decision_context(version);
            assert_eq!(request(version, key_type, keys).missing_internal_topic(&view), topic);
            let results = find_coordinators(&mut fixture, version, key_type, keys);
            let codes: Vec<_> = results.iter().filter_map(|it| it.rsplit(' ').next()).collect();
            assert_eq!(codes, errors, "{keys:?}");
        }
        assert_eq!(fixture.take_records(), [""; 0], "the controller creates nothing");
    }

    #[test]
    fn share_group_can_contain_colons() {
        let mut fixture =
            TestCluster::new().with_brokers(1).with_topic("__share_group_state", &[&[1]]);
        for (key, expected) in [
            ("team:app:ID:0", "1@localhost:9001"),
            ("::ID:0", "1@localhost:9001"),
            (":ID:0", "!42"),
            ("ID:0", "!42"),
            ("team:ID:app:0", "!42"),
            ("team:app:ID:x", "!42"),
        ] {
            let key = key.replace("ID", "AAAAAAAAAAAAAAAAAAAAAQ");
            assert_eq!(
                find_coordinators(&mut fixture, 6, 2, &[&key]),
                [format!("{key} {expected}")]
            );
        }
    }

    #[test]
    fn missing_topic_needs_a_running_kafka_broker() {
        let missing_topic = |fixture: &TestCluster| {
            request(4, 0, &["g"]).missing_internal_topic(&fixture.decision_context(4))
        };
        let mut fixture = TestCluster::new().with_brokers(2);
        fixture.apply_decision(Decision { sessionless: vec![BrokerId(2)], ..Decision::answer(()) });
        assert_eq!(missing_topic(&fixture), Some(InternalTopic::Groups));
        assert_eq!(missing_topic(&fixture.with_fenced_brokers(&[1])), None);
        let fixture = TestCluster::new().with_brokers(1).with_topic("__consumer_offsets", &[&[1]]);
        assert_eq!(missing_topic(&fixture), None);
    }
}
