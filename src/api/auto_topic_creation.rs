//! Automatic topic creation: a read finds that a topic is missing
//! ([`ReadRequest::topics_to_create`](super::ReadRequest::topics_to_create)), and YAKt creates it for the
//! client, as a broker does (`DefaultAutoTopicCreationManager`, 4.3.1).
//!
//! The request is CreateTopics with a tagged field of YAKt's own. It is refused while the controllers may
//! lack topics that brokers still have: a new topic with the same name and another id would make the brokers
//! delete their data.

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use crate::refusal::Refusal;
use crate::rules::{DecisionContext, topic_names};

/// Newest version of CreateTopics; the client's mutation quota applies.
const VERSION: i16 = 7;
/// Newest version without mutation quotas: internal topics are not the client's request.
const UNLIMITED_VERSION: i16 = 5;
/// The tagged field that marks the request; Kafka numbers its own fields from 0.
const TAG: i32 = 5_012;

/// The CreateTopics request for these topics, and its version.
pub fn auto_creation_request(topics: Vec<CreatableTopic>) -> (CreateTopicsRequest, i16) {
    let all_internal = topics.iter().all(|topic| topic_names::is_internal(&topic.name));
    let version = if all_internal { UNLIMITED_VERSION } else { VERSION };
    let mut request = CreateTopicsRequest::default().with_topics(topics);
    request.unknown_tagged_fields.insert(TAG, Bytes::new());
    (request, version)
}

/// Whether a YAKt node has made this request.
pub(super) fn is_automatic(request: &CreateTopicsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG)
}

/// Refuses automatic creation until a broker has shown that it follows this log, and while a diverged broker
/// is known.
pub(super) fn check_creation_allowed(
    request: &CreateTopicsRequest,
    ctx: &DecisionContext<'_>,
) -> Result<(), Refusal> {
    if !is_automatic(request) || ctx.soft_state.is_followed(ctx.image) {
        return Ok(());
    }
    Err(Refusal::new(
        ResponseError::BrokerNotAvailable,
        "Topics are not created automatically yet: no broker follows this metadata log, or a \
         broker is ahead of it.",
    ))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;

    use super::*;
    use crate::api::WriteRequest;
    use crate::rules::LeaderSoftState;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn auto_creation_waits_for_non_diverged_brokers() {
        let topic = || CreatableTopic::default().with_name(TopicName("new".into()));
        let topics = || vec![topic().with_num_partitions(1).with_replication_factor(1)];
        let is_created = |fixture: &TestCluster| {
            let (request, version) = auto_creation_request(topics());
            let result = request.decide(&fixture.decision_context(version));
            result.is_ok_and(|decision| !decision.records.is_empty())
        };
        let mut fixture = TestCluster::new().with_brokers(2).clear_records();
        assert!(is_created(&fixture));
        // A new leader, perhaps with an older log, has no heartbeats or fetches yet.
        fixture.soft_state = LeaderSoftState::begin(&fixture.image, fixture.ticks);
        assert!(!is_created(&fixture));
        let explicit = CreateTopicsRequest::default().with_topics(topics());
        assert!(
            !explicit.decide(&fixture.decision_context(7)).expect("as ever").records.is_empty()
        );
        fixture.receive_heartbeat(1);
        assert!(is_created(&fixture));
        let mut other_cluster = TestCluster::new().with_brokers(3).with_topic("new", &[&[1]]);
        other_cluster.receive_heartbeat(2);
        std::mem::swap(&mut fixture.soft_state, &mut other_cluster.soft_state);
        assert!(!is_created(&fixture), "broker 2 knows a topic that is missing here");
    }
}
