//! Tells the active controller what the files of brokers set for topics, while a topic is protected. Protection refuses a
//! change that depends on an unknown file (`rules/policy/protection.rs`).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::feed::PublishedState;
use crate::http::broker_configs::BrokerFileCache;
use crate::rules::configs::broker_values::{ReportedFile, ReportedFiles};
use crate::rules::policy::may_protect_topics;

/// How often the registrations are compared with the known files. [`BrokerFileCache`] asks each process once.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the node stops.
pub(super) async fn report_broker_files(
    published: watch::Receiver<Arc<PublishedState>>,
    cache: BrokerFileCache,
    sender: watch::Sender<Arc<ReportedFiles>>,
) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let state = published.borrow().clone();
        if !state.quorum.active || !may_protect_topics(&state.image) {
            continue;
        }
        let image = &state.image;
        let known_files = sender.borrow().clone();
        let is_known = |id, epoch| {
            known_files
                .get(&id)
                .is_some_and(|file| file.broker_epoch == epoch && file.values.is_ok())
        };
        let mut changed_files = Vec::new();
        for (id, result) in cache.files_so_far(image, |broker| !is_known(broker.id, broker.epoch)) {
            let Some(broker) = image.broker(id) else { continue };
            let values = result.map(|file| file.topic_defaults());
            let file = ReportedFile { broker_epoch: broker.epoch, values };
            changed_files.extend((known_files.get(&id) != Some(&file)).then_some((id, file)));
        }
        if !changed_files.is_empty() {
            let mut files = ReportedFiles::clone(&known_files);
            files.retain(|id, _| image.broker(*id).is_some());
            files.extend(changed_files);
            sender.send_replace(Arc::new(files));
        }
    }
}
