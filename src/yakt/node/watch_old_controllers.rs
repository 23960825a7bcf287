//! Asks the addresses of replaced controllers whether one of them is active again, for example because it was started
//! by mistake. The error in the log and a metric tell the operator to stop it before a broker follows it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::client::detect_returned_controller::leader_at;
use crate::feed::PublishedState;
use crate::quorum::addresses_before_recovery;
use crate::security::ConnectionSecurity;
use yakt_core::base::locks::lock;
use yakt_core::observations::NodeObservations;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::join;

/// Interval between requests to each address.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between repeated errors while one of them is active.
const LOG_REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// Runs until the node stops.
pub(super) async fn watch_old_controllers(
    settings: Arc<Settings>,
    security: ConnectionSecurity,
    state_receiver: watch::Receiver<Arc<PublishedState>>,
    observations: Arc<NodeObservations>,
) {
    let is_recovered = !settings.identity.left_behind.is_empty();
    let addresses = if is_recovered {
        addresses_before_recovery(&settings, &security)
    } else {
        &settings.identity.earlier_controllers
    };
    if addresses.is_empty() {
        return;
    }
    let mut last_log_time: Option<Instant> = None;
    loop {
        let epoch = state_receiver.borrow().quorum.epoch;
        let security = &security;
        let settings = &*settings;
        let probes = addresses.iter().map(|server| async move {
            // A controller that cannot be reached, or does not answer such requests, is not the leader.
            let leader = leader_at(security, settings, server, epoch).await.ok()??;
            Some((server, leader))
        });
        let active_controller = join_all(probes).await.into_iter().flatten().next();
        lock(&observations.host).old_controller_leads = active_controller.is_some();
        match active_controller {
            None if last_log_time.take().is_some() => {
                tracing::info!("the old Kafka controllers are inactive again");
            }
            Some(((host, port), (leader, old_epoch)))
                if last_log_time
                    .is_none_or(|last_log_time| last_log_time.elapsed() >= LOG_REPEAT_INTERVAL) =>
            {
                last_log_time = Some(Instant::now());
                let remedy = if is_recovered {
                    "If this quorum has your topics and your brokers, stop the old controllers at once"
                } else {
                    "Stop the old controllers at once"
                };
                tracing::error!(
                    "split control plane: old Kafka controller {} at {} is active again in epoch {old_epoch}, but \
                     YAKt controls this cluster in epoch {epoch}. {remedy}, and prevent them \
                     from starting: brokers may register with them, and mark replicas of unknown topics stray",
                    leader.0,
                    join(host, *port)
                );
            }
            _ => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}
