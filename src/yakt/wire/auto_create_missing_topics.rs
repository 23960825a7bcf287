//! Creates missing topics that a read names and that a broker would create for it, before the read is
//! answered. It sends CreateTopics ([`auto_topic_creation`]) like any other write, with the client as the
//! caller. Internal topics are left to a broker (`internal_topic_requests.rs`).
//!
//! The brokers' settings decide whether and how a topic is created ([`CreationSettings`]). They are requested
//! when a client first names a missing topic, so no other read waits for a broker.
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

use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::feed::PublishedState;
use yakt_core::api::auto_topic_creation::{self, CreationSettings, unknown_settings_text};
use yakt_core::api::internal_topics::InternalTopic;
use yakt_core::api::{AnyReadRequest, erase};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::locks::lock;
use yakt_core::image::Image;
use yakt_core::rules::{Caller, ReadContext};
use yakt_core::settings::Settings;

use super::context::WireContext;
use super::internal_topic_requests::InternalTopicRequests;

/// Most topics that this node creates at a time for its clients.
const PENDING_TOPICS_MAX: usize = 1_000;

/// How long a client waits for a topic before the response says that it does not exist yet.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the unfenced Kafka brokers.
pub trait RunningBrokers: Send + Sync {
    /// The settings by what they have reported so far, and the cause if none has and a request has failed. It starts the
    /// requests that are due.
    fn creation_settings(&self, image: &Image) -> (CreationSettings, Option<String>);
    /// Ends when the first request to each of them has ended, and at the latest after 2 s.
    fn first_answers(&self, image: &Image) -> BoxedFuture<()>;
    /// Makes one of them create this topic. The error is the cause for which none could be asked.
    fn request_internal_topic(
        &self,
        image: &Image,
        topic: InternalTopic,
    ) -> BoxedFuture<Result<(), String>>;
}

/// The missing topics of a read.
pub(super) enum MissingTopics {
    /// As this node would create them by its own settings. It is empty if the caller may create none of them.
    Ordinary(Vec<CreatableTopic>),
    Internal(InternalTopic),
}

impl MissingTopics {
    /// `None` if this read would create no topic, regardless of the client's permissions.
    pub(super) fn find(request: &dyn AnyReadRequest, view: &ReadContext<'_>) -> Option<Self> {
        if let Some(topic) = request.missing_internal_topic(view) {
            return Some(Self::Internal(topic));
        }
        let topics = request.topics_to_create(view);
        // The brokers' settings also decide which error a caller without the permission gets.
        let lacks_only_permission = || {
            view.settings.authorizer_is_set
                && !request
                    .topics_to_create(&ReadContext { caller: &Caller::internal(), ..*view })
                    .is_empty()
        };
        (!topics.is_empty() || lacks_only_permission()).then_some(Self::Ordinary(topics))
    }
}

/// Creates the missing topics for the clients of this node.
pub(super) struct TopicCreator {
    pending_creations: Arc<PendingTopicCreations>,
    /// `None`: no broker is asked, and this node's own settings decide.
    brokers: Option<Arc<dyn RunningBrokers>>,
    internal_topic_requests: InternalTopicRequests,
    /// Why the settings of the brokers were unknown at the last request. Each cause is logged once.
    unknown_settings_cause: Mutex<Option<String>>,
    /// This node's settings, as they apply while the brokers forbid automatic creation.
    settings_without_creation: Arc<Settings>,
}

/// What has become of the missing topics of a read.
#[derive(Default)]
pub(super) struct CreationResult {
    /// Whether CreateTopics was sent.
    pub(super) was_requested: bool,
    /// The settings by which the read is answered, if they differ from this node's own.
    pub(super) settings_for_response: Option<Arc<Settings>>,
}

impl TopicCreator {
    pub(super) fn new(settings: &Settings, brokers: Option<Arc<dyn RunningBrokers>>) -> Self {
        let settings_without_creation =
            Arc::new(Settings { auto_create_topics_enable: false, ..settings.clone() });
        Self {
            pending_creations: Arc::default(),
            brokers,
            internal_topic_requests: InternalTopicRequests::default(),
            unknown_settings_cause: Mutex::default(),
            settings_without_creation,
        }
    }

    /// Creates those of these topics that the settings allow, and that no other request is creating.
    pub(super) async fn create_topics(
        &self,
        missing_topics: MissingTopics,
        context: &WireContext,
        state: &PublishedState,
        kafka_request: &KafkaRequest,
    ) -> CreationResult {
        let mut topics = match missing_topics {
            MissingTopics::Ordinary(topics) => topics,
            MissingTopics::Internal(topic) => {
                if let Some(brokers) = self.brokers.as_deref() {
                    self.internal_topic_requests.request(topic, brokers, &context.published).await;
                }
                return CreationResult::default();
            }
        };
        let mut settings_for_response = None;
        if let Some(brokers) = &self.brokers {
            if !topics.is_empty() {
                brokers.first_answers(&state.image).await;
            }
            // The brokers may have changed during the wait.
            let newest_state = Arc::clone(&context.published.borrow());
            let (settings, cause) = brokers.creation_settings(&newest_state.image);
            settings.apply_to(&mut topics);
            if !settings.is_enabled {
                settings_for_response = Some(Arc::clone(&self.settings_without_creation));
            }
            self.note_unknown_settings(cause.filter(|_| !settings.is_enabled));
        }

        let _guard = self.pending_creations.begin_creation(&mut topics);
        let request = (!topics.is_empty()).then(|| create_topics_request(topics, kafka_request));
        let Some((request, kafka_request)) = request.flatten() else {
            return CreationResult { was_requested: false, settings_for_response };
        };
        let response = context.leader.write(kafka_request, erase(request));
        let _ = tokio::time::timeout(WAIT_TIMEOUT, response).await;
        CreationResult { was_requested: true, settings_for_response }
    }

    fn note_unknown_settings(&self, cause: Option<String>) {
        let Some(cause) = cause else { return };
        if lock(&self.unknown_settings_cause).replace(cause.clone()).as_ref() != Some(&cause) {
            tracing::warn!("{}", unknown_settings_text(&cause));
        }
    }
}

/// The names of the topics that are being created for clients of this node.
#[derive(Default)]
pub(crate) struct PendingTopicCreations(Mutex<BTreeSet<TopicName>>);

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

/// The CreateTopics request for these topics, with the caller of this request.
fn create_topics_request(
    topics: Vec<CreatableTopic>,
    kafka_request: &KafkaRequest,
) -> Option<(CreateTopicsRequest, KafkaRequest)> {
    let (request, version) = auto_topic_creation::auto_creation_request(topics);
    let request = request.with_timeout_ms(WAIT_TIMEOUT.as_millis() as i32);
    let mut body = BytesMut::new();
    request.encode(&mut body, version).ok()?;
    let caller = Arc::clone(&kafka_request.caller);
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
