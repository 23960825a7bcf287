//! Asks the brokers for what the Kafka listeners and `yakt doctor` need to have missing topics created.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::client::broker_client::{BrokerConnector, NO_CONNECTIONS};
use crate::client::broker_files::{BrokerFileCache, BrokerFiles, NO_RESPONSE_YET};
use crate::client::coordinator_requests::request_internal_topic;
use crate::controller::BoxedFuture;
use crate::wire::RunningBrokers;
use yakt_core::api::auto_topic_creation::CreationSettings;
use yakt_core::api::internal_topics::InternalTopic;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::rules::configs::broker_values::unfenced_kafka_brokers;
use yakt_core::settings::Settings;

/// Most brokers that are tried for one request of a client. The next request begins with other ones.
const TRIED_BROKERS_MAX: usize = 3;

/// The connections of this node to the running brokers.
pub(super) struct BrokerAccess {
    settings: Arc<Settings>,
    files: BrokerFileCache,
    connector: Option<BrokerConnector>,
    request_count: AtomicUsize,
}

impl BrokerAccess {
    pub(super) fn new(
        settings: &Arc<Settings>,
        files: BrokerFileCache,
        connector: Option<BrokerConnector>,
    ) -> Self {
        Self {
            settings: Arc::clone(settings),
            files,
            connector,
            request_count: AtomicUsize::new(0),
        }
    }
}

impl RunningBrokers for BrokerAccess {
    fn creation_settings(&self, image: &Image) -> (CreationSettings, Option<String>) {
        let files = self.files.files_so_far(image, |broker| !broker.fenced);
        let has_failed = |reason: &str| reason != NO_RESPONSE_YET;
        let cause = unknown_files_cause(image, &files, has_failed);
        (creation_settings(&self.settings, image, &files), cause)
    }

    fn first_answers(&self, image: &Image) -> BoxedFuture<()> {
        Box::pin(self.files.wait_for_first_attempts(image))
    }

    fn request_internal_topic(
        &self,
        image: &Image,
        topic: InternalTopic,
    ) -> BoxedFuture<Result<(), String>> {
        let mut brokers: Vec<_> = unfenced_kafka_brokers(image).collect();
        let start = self.request_count.fetch_add(1, Ordering::Relaxed) % brokers.len().max(1);
        brokers.rotate_left(start);
        let brokers: Vec<_> = brokers.into_iter().take(TRIED_BROKERS_MAX).cloned().collect();
        let connector = self.connector.clone();
        Box::pin(async move {
            let connector = connector.ok_or(NO_CONNECTIONS)?;
            let request = |broker| request_internal_topic(&connector, broker, topic);
            ask_any_broker(&brokers, request).await
        })
    }
}

/// Asks these brokers in turn until one request succeeds. The error is that of the broker with the lowest id.
pub(crate) async fn ask_any_broker<'a, F: Future<Output = anyhow::Result<()>>>(
    brokers: &'a [BrokerRegistration],
    request: impl Fn(&'a BrokerRegistration) -> F,
) -> Result<(), String> {
    let mut failures = Vec::new();
    for broker in brokers.iter().take(TRIED_BROKERS_MAX) {
        match request(broker).await {
            Ok(()) => return Ok(()),
            Err(error) => failures.push((broker.id.0, format!("{error:#}"))),
        }
    }
    failures.into_iter().min().map_or(Ok(()), |(id, reason)| Err(broker_cause(id, &reason)))
}

/// The settings by this node's file and by these files of the brokers.
pub(crate) fn creation_settings(
    settings: &Settings,
    image: &Image,
    files: &BrokerFiles,
) -> CreationSettings {
    let entries =
        |broker: &BrokerRegistration| Some(&files.get(&broker.id)?.as_ref().ok()?.entries);
    CreationSettings::new(settings, &Vec::from_iter(unfenced_kafka_brokers(image).map(entries)))
}

/// Why no running Kafka broker has reported its file: the first reason that counts. `None` if one has.
pub(crate) fn unknown_files_cause(
    image: &Image,
    files: &BrokerFiles,
    counts: impl Fn(&str) -> bool,
) -> Option<String> {
    let mut cause = None;
    for broker in unfenced_kafka_brokers(image) {
        let reason = files.get(&broker.id)?.as_ref().err()?;
        cause = cause.or_else(|| counts(reason).then(|| broker_cause(broker.id.0, reason)));
    }
    cause
}

fn broker_cause(id: i32, reason: &str) -> String {
    format!("broker {id}: {}", escape_line(reason.trim_end_matches('.')))
}
