//! Asks a broker to create the internal topic that a client's FindCoordinator needs.
//!
//! Some clients repeat that request at the same node until it succeeds, so a refusal alone would leave them without a
//! coordinator. Independent of the number of clients, a node has one request for each topic under way, and pauses between them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::auto_create_missing_topics::RunningBrokers;
use crate::feed::PublishedState;
use crate::system::environment::spawn;
use yakt_core::api::auto_topic_creation::unreached_brokers_text;
use yakt_core::api::internal_topics::InternalTopic;
use yakt_core::base::locks::lock;

/// How long the client that has caused a request waits for the topic. It then gets an error after which it retries.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two requests for one topic.
const REQUEST_PAUSE: Duration = Duration::from_millis(500);

/// The requests of this node. Clones share them.
#[derive(Clone, Default)]
pub(super) struct InternalTopicRequests(Arc<Mutex<BTreeMap<InternalTopic, RequestState>>>);

#[derive(Default)]
struct RequestState {
    is_running: bool,
    /// Why the last request has failed. Each cause is logged once.
    failure: Option<String>,
}

impl InternalTopicRequests {
    /// Asks a broker unless a request is under way, and waits a moment for the topic.
    pub(super) async fn request(
        &self,
        topic: InternalTopic,
        brokers: &dyn RunningBrokers,
        published: &watch::Receiver<Arc<PublishedState>>,
    ) {
        if std::mem::replace(&mut lock(&self.0).entry(topic).or_default().is_running, true) {
            return;
        }
        let state = Arc::clone(&published.borrow());
        let request = brokers.request_internal_topic(&state.image, topic);
        drop(state);
        let (result_sender, has_succeeded) = oneshot::channel();
        let requests = self.clone();
        // A slow broker answers after the client's wait has ended.
        spawn(async move {
            let failure = request.await.err();
            let is_success = failure.is_none();
            requests.note_result(topic, failure);
            let _ = result_sender.send(is_success);
            sleep(REQUEST_PAUSE).await;
            lock(&requests.0).entry(topic).or_default().is_running = false;
        });
        let mut published = published.clone();
        let creation = async {
            if has_succeeded.await == Ok(true) {
                let _ =
                    published.wait_for(|it| it.image.topic_by_name(topic.name()).is_some()).await;
            }
        };
        let _ = timeout(WAIT_TIMEOUT, creation).await;
    }

    fn note_result(&self, topic: InternalTopic, failure: Option<String>) {
        let mut states = lock(&self.0);
        let state = states.entry(topic).or_default();
        if let Some(cause) = failure.as_ref().filter(|_| failure != state.failure) {
            tracing::warn!("{}", unreached_brokers_text(topic, cause));
        }
        state.failure = failure;
    }
}
