//! Replaces certificates while the node runs: if their files change, or Kafka's dynamic configuration of this
//! node. Warns before a certificate expires.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use crate::feed::PublishedState;
use crate::ids::{BrokerId, ConfigResource, Millis};
use crate::image::Image;
use crate::image::configs::ConfigurationImage;
use crate::metrics::Metrics;
use crate::security::ConnectionSecurity;
use crate::settings::Settings;
use crate::time_and_random::Clock;
use crate::tls::StoreEvent;

const LOOK_EVERY: Duration = Duration::from_secs(5);
const DAY_MS: Millis = 24 * 3_600_000;
/// A certificate that expires within this time is logged once a day.
pub(super) const EXPIRY_WARNING_MS: Millis = 30 * DAY_MS;

/// Runs until the node stops.
pub(super) async fn watch(
    security: ConnectionSecurity,
    look_now: Arc<Notify>,
    settings: Arc<Settings>,
    published: watch::Receiver<Arc<PublishedState>>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
) {
    let mut told_at = None;
    let (mut known, mut told) = (BTreeMap::new(), Vec::new());
    if let Some(why) = security.needs_super_user(&settings) {
        tracing::warn!("{why}");
    }
    let mut is_new = true;
    loop {
        let now = clock.now();
        if std::mem::take(&mut is_new) {
            security.objections(&settings, now).iter().for_each(|why| tracing::warn!("{why}"));
        }
        if let Some((ends_at, listener)) = security.ends_at() {
            metrics.certificate_ends_ms.set(ends_at);
            let is_due = told_at.is_none_or(|told| now - told >= DAY_MS);
            if is_due && ends_at - now <= EXPIRY_WARNING_MS {
                told_at = Some(now);
                tracing::warn!("{}", warning(listener, ends_at - now));
            }
        }
        tokio::time::timeout(LOOK_EVERY, look_now.notified()).await.ok();
        let configured = configured(&published.borrow().image, settings.node_id);
        let changed = (configured != known)
            .then(|| settings.given.clone().into_iter().chain(configured.clone()).collect());
        let looking = security.clone();
        // If the task panics, there are no events.
        let events = tokio::task::spawn_blocking(move || match changed {
            Some(given) => looking.replace(&given),
            None => looking.refresh(),
        });
        let events = events.await.unwrap_or_default();
        // A store that cannot be loaded is tried again each time, and logged once.
        if !events.iter().any(|event| matches!(event, StoreEvent::Kept(_))) {
            known = configured;
        }
        if events == told {
            continue;
        }
        told.clone_from(&events);
        for event in events {
            match event {
                StoreEvent::Loaded(what) => {
                    (told_at, is_new) = (None, true);
                    tracing::info!("{what}");
                }
                StoreEvent::Kept(why) => tracing::error!("{why}"),
            }
        }
    }
}

/// The certificate settings in the dynamic configuration of this node.
fn configured(image: &Image, node: BrokerId) -> BTreeMap<String, String> {
    let config =
        image.config(&ConfigResource::broker(node)).into_iter().flat_map(ConfigurationImage::iter);
    // `ssl.client.auth` cannot change while a listener is open.
    let is_ours = |key: &str| {
        key.starts_with("listener.name.")
            && key.contains(".ssl.")
            && !key.ends_with(".ssl.client.auth")
    };
    config
        .filter(|(key, _)| is_ours(key))
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}

pub(super) fn warning(listener: &str, left_ms: Millis) -> String {
    let what = format!("the certificate of listener {listener}");
    match left_ms / DAY_MS {
        _ if left_ms <= 0 => {
            format!("{what} has expired: clients that verify it cannot connect; replace its file")
        }
        days => {
            format!("{what} expires in {days} days: replace its file, no restart is needed")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_says_how_long_there_is() {
        assert!(warning("C", 3 * DAY_MS + 1).contains("listener C expires in 3 days"));
        assert!(warning("C", 0).contains("has expired"));
    }
}
