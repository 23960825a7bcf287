//! Creates missing topics that a read names and that a broker would create for it, before the read is
//! answered. It sends CreateTopics ([`auto_topic_creation`]) like any other write, with the client as the
//! caller. For internal topics the caller is the node itself.
//!
//! Independent of the number of clients, a node requests each name only once at a time, and few names at
//! once. Each client gets the response that the topic does not exist yet, as from a broker, and retries.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::Encodable;

use crate::api::{AnyReadRequest, auto_topic_creation, erase};
use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::feed::PublishedState;
use crate::ids::ApiKey;
use crate::locks::lock;
use crate::rules::{Caller, CallerKind, topic_names};

use super::context::{WireContext, read_context};

/// Most topics that this node creates at a time for its clients.
const PENDING_TOPICS_MAX: usize = 1_000;

/// How long a client waits for a topic before the response says that it does not exist yet.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The names of the topics that are being created for clients of this node.
#[derive(Default)]
pub struct PendingTopicCreations(Mutex<BTreeSet<TopicName>>);

/// Names that no other request creates until this is dropped.
struct TopicCreationGuard {
    names: Vec<TopicName>,
    pending_creations: Arc<PendingTopicCreations>,
}

impl PendingTopicCreations {
    /// Removes topics that are being created already, or that exceed the limit.
    fn begin_creation(self: &Arc<Self>, topics: &mut Vec<CreatableTopic>) -> TopicCreationGuard {
        let mut names = lock(&self.0);
        topics.retain(|topic| names.len() < PENDING_TOPICS_MAX && names.insert(topic.name.clone()));
        let names = topics.iter().map(|topic| topic.name.clone()).collect();
        TopicCreationGuard { names, pending_creations: Arc::clone(self) }
    }
}

impl Drop for TopicCreationGuard {
    fn drop(&mut self) {
        let mut pending_names = lock(&self.pending_creations.0);
        self.names.iter().for_each(|name| {
            pending_names.remove(name);
        });
    }
}

impl PendingTopicCreations {
    /// Creates the topics that this read misses. `None` if there is nothing to wait for.
    pub(super) fn create_missing_topics(
        self: &Arc<Self>,
        request: &dyn AnyReadRequest,
        context: &WireContext,
        published_state: &PublishedState,
        kafka_request: &KafkaRequest,
    ) -> Option<BoxedFuture<()>> {
        let mut topics =
            request.topics_to_create(&read_context(context, published_state, kafka_request));
        if topics.is_empty() {
            return None;
        }
        let guard = self.begin_creation(&mut topics);
        if topics.is_empty() {
            return None;
        }
        let (request, kafka_request) = create_topics_request(topics, kafka_request)?;
        let response = context.leader.write(kafka_request, erase(request));
        Some(Box::pin(async move {
            let _ = tokio::time::timeout(WAIT_TIMEOUT, response).await;
            drop(guard);
        }))
    }
}

/// The CreateTopics request for these topics, with the caller of this request.
fn create_topics_request(
    topics: Vec<CreatableTopic>,
    kafka_request: &KafkaRequest,
) -> Option<(CreateTopicsRequest, KafkaRequest)> {
    let (request, version) = auto_topic_creation::auto_creation_request(topics);
    let request = request.with_timeout_ms(WAIT_TIMEOUT.as_millis() as i32);
    let mut body = BytesMut::new();
    request.encode(&mut body, version).ok()?;
    let are_internal = request.topics.iter().all(|topic| topic_names::is_internal(&topic.name));
    let caller = if are_internal {
        Arc::new(Caller::clone(&kafka_request.caller).with_kind(CallerKind::Node))
    } else {
        Arc::clone(&kafka_request.caller)
    };
    Some((
        request,
        KafkaRequest { api: ApiKey::CreateTopics, version, body: body.freeze(), caller },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn creatable_topics(names: impl Iterator<Item = usize>) -> Vec<CreatableTopic> {
        let topic_name = |index: usize| TopicName(format!("t{index}").into());
        names.map(|index| CreatableTopic::default().with_name(topic_name(index))).collect()
    }

    #[test]
    fn pending_creations_are_deduplicated_and_limited() {
        let pending_creations = Arc::new(PendingTopicCreations::default());
        let mut first_topics = creatable_topics(0..2);
        let guard = pending_creations.begin_creation(&mut first_topics);
        assert_eq!(first_topics.len(), 2);
        let mut second_topics = creatable_topics(1..3);
        let second_guard = pending_creations.begin_creation(&mut second_topics);
        assert_eq!(second_topics, creatable_topics(2..3), "t1 is under way");
        drop(guard);
        let mut many_topics = creatable_topics(0..2 * PENDING_TOPICS_MAX);
        let _many_guard = pending_creations.begin_creation(&mut many_topics);
        assert_eq!(many_topics.len(), PENDING_TOPICS_MAX - 1, "t2 is under way");
        drop(second_guard);
        let mut retried_topics = creatable_topics(2..4);
        let _retry_guard = pending_creations.begin_creation(&mut retried_topics);
        assert_eq!(retried_topics, creatable_topics(2..3), "there is room for one");
    }
}
