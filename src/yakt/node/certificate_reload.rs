//! Replaces certificates while the node runs: if their files change, or Kafka's dynamic configuration of this
//! node. Warns before a certificate expires.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use crate::feed::PublishedState;
use crate::security::tls::StoreEvent;
use crate::security::{CertificateExpiry, ConnectionSecurity};
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::{BrokerId, ConfigResource, Millis};
use yakt_core::base::locks::lock;
use yakt_core::base::text::phrases::count_text;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::image::configs::ConfigurationImage;
use yakt_core::observations::NodeObservations;
use yakt_core::settings::Settings;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const DAY_MS: Millis = 24 * 3_600_000;
/// A certificate that expires within this time is logged once a day.
pub(crate) const EXPIRY_WARNING_MS: Millis = 30 * DAY_MS;

/// Runs until the node stops.
pub(super) async fn watch_certificates(
    security: ConnectionSecurity,
    reload_now: Arc<Notify>,
    settings: Arc<Settings>,
    state_receiver: watch::Receiver<Arc<PublishedState>>,
    clock: Arc<dyn Clock>,
    observations: Arc<NodeObservations>,
) {
    let mut last_warning_time = None;
    let mut applied_config = BTreeMap::new();
    let mut last_events = Vec::new();
    if let Some(reason) = security.needs_super_user(&settings) {
        tracing::warn!("{reason}");
    }
    let mut is_new = true;
    loop {
        let now = clock.now();
        if std::mem::take(&mut is_new) {
            security
                .objections(&settings, now)
                .iter()
                .for_each(|reason| tracing::warn!("{reason}"));
        }
        if let Some(expiry) = security.first_expiry() {
            let expires_at = expiry.ends_at;
            lock(&observations.host).certificate_ends_ms = expires_at;
            let is_due =
                last_warning_time.is_none_or(|last_warning_time| now - last_warning_time >= DAY_MS);
            if is_due && expires_at - now <= EXPIRY_WARNING_MS {
                last_warning_time = Some(now);
                tracing::warn!("{}", expiry_warning(&expiry, expires_at - now));
            }
        }
        tokio::time::timeout(CHECK_INTERVAL, reload_now.notified()).await.ok();
        let dynamic_config = dynamic_tls_config(&state_receiver.borrow().image, settings.node_id);
        let changed_config = (dynamic_config != applied_config)
            .then(|| settings.given.clone().into_iter().chain(dynamic_config.clone()).collect());
        let reloader = security.clone();
        // If the task panics, there are no events.
        let events = spawn_blocking(move || match changed_config {
            Some(properties) => reloader.replace(&properties),
            None => reloader.refresh(),
        });
        let events = events.await.unwrap_or_default();
        // A store that cannot be loaded is tried again each time, and logged once.
        if !events.iter().any(|event| matches!(event, StoreEvent::Kept(_))) {
            applied_config = dynamic_config;
        }
        if events == last_events {
            continue;
        }
        last_events.clone_from(&events);
        for event in events {
            match event {
                StoreEvent::Loaded(message) => {
                    (last_warning_time, is_new) = (None, true);
                    tracing::info!("{message}");
                }
                StoreEvent::Kept(reason) => tracing::error!("{reason}"),
            }
        }
    }
}

/// The certificate settings in the dynamic configuration of this node.
fn dynamic_tls_config(image: &Image, node: BrokerId) -> BTreeMap<String, String> {
    let config =
        image.config(&ConfigResource::broker(node)).into_iter().flat_map(ConfigurationImage::iter);
    // `ssl.client.auth` cannot change while a listener is open.
    let is_reloadable = |key: &str| {
        key.starts_with("listener.name.")
            && key.contains(".ssl.")
            && !key.ends_with(".ssl.client.auth")
    };
    config
        .filter(|(key, _)| is_reloadable(key))
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}

pub(crate) fn expiry_warning(expiry: &CertificateExpiry<'_>, remaining_ms: Millis) -> String {
    let (listener, has_expired) = (expiry.listener, remaining_ms <= 0);
    let remaining_time = match usize::try_from(remaining_ms / DAY_MS) {
        Ok(days @ 1..) => count_text(days, "day"),
        _ => "less than a day".to_owned(),
    };
    if let Some(authority) = &expiry.authority {
        let state = if has_expired {
            "has expired".to_owned()
        } else {
            format!("expires in {remaining_time}")
        };
        return format!(
            "{authority}, the CA of the certificate of listener {listener}, {state}. Clients such as curl and librdkafka \
             refuse an expired CA: see \"Change the CA\" in docs/authentication.md"
        );
    }
    let subject = format!("the certificate of listener {listener}");
    if has_expired {
        format!("{subject} has expired: clients that verify it cannot connect; replace its file")
    } else {
        format!("{subject} expires in {remaining_time}: replace its file, no restart is needed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_warning_shows_remaining_days() {
        let mut expiry = CertificateExpiry { ends_at: 0, listener: "C", authority: None };
        assert!(expiry_warning(&expiry, 3 * DAY_MS + 1).contains("listener C expires in 3 days"));
        assert!(expiry_warning(&expiry, DAY_MS).contains("expires in 1 day:"));
        assert!(expiry_warning(&expiry, 1).contains("expires in less than a day:"));
        assert!(expiry_warning(&expiry, 0).contains("has expired"));
        expiry.authority = Some("CN=ca".to_owned());
        let expected = "CN=ca, the CA of the certificate of listener C, has expired.";
        assert!(expiry_warning(&expiry, 0).starts_with(expected));
    }
}
