//! Collects what the files of brokers set for topics, while a rule can depend on them: a topic policy, or a
//! `min.insync.replicas` that is not stored for the cluster. Followers do so too, so that a new leader has the files.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::client::broker_files::{BrokerFileCache, NO_RESPONSE_YET};
use crate::feed::PublishedState;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::observations::broker_files::{BrokerFileReports, ReportedFile, ReportedFiles};
use yakt_core::rules::maintenance::min_isr_lookup::depends_on_broker_files;
use yakt_core::rules::policy::has_policy;

/// How often the registrations are compared with the known files. [`BrokerFileCache`] asks each process once.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The task that keeps the files in the published state current. It ends with the publisher.
pub(super) fn collect_broker_files(
    published: watch::Receiver<Arc<PublishedState>>,
    cache: BrokerFileCache,
) -> impl Future<Output = ()> {
    let reports = published.borrow().broker_files.clone();
    reports.begin_collection();
    async move {
        while published.has_changed().is_ok() {
            let state = Arc::clone(&published.borrow());
            let image = &state.image;
            let is_needed =
                reports.is_requested() || has_policy(image) || depends_on_broker_files(image);
            // Without a leader, the node may still be replaying old registrations.
            if state.quorum.leader.is_some() && is_needed {
                update_files(&reports, &cache, image);
            }
            drop(state);
            sleep(CHECK_INTERVAL).await;
        }
    }
}

fn update_files(reports: &BrokerFileReports, cache: &BrokerFileCache, image: &Image) {
    let known_files = reports.current();
    let is_known = |broker: &BrokerRegistration| {
        let file = known_files.get(&broker.id);
        file.is_some_and(|file| file.broker_epoch == broker.epoch && file.values.is_ok())
    };
    let mut changed_files = Vec::new();
    // A fenced broker gets no entry, so that operations wait for its first answer when it is unfenced.
    for (id, result) in cache.files_so_far(image, |broker| !broker.fenced && !is_known(broker)) {
        let Some(broker) = image.broker(id) else { continue };
        if result.as_ref().is_err_and(|reason| reason == NO_RESPONSE_YET) {
            continue;
        }
        let values = result.map(|file| file.topic_defaults());
        let file = ReportedFile { broker_epoch: broker.epoch, values };
        changed_files.extend((known_files.get(&id) != Some(&file)).then_some((id, file)));
    }
    if !changed_files.is_empty() {
        let mut files = ReportedFiles::clone(&known_files);
        files.retain(|id, _| image.broker(*id).is_some());
        files.extend(changed_files);
        reports.replace(files);
    }
}
