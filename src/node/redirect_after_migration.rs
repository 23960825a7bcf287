//! After the quorum was transferred to Apache's controllers: notifies them that the last leader has ended, waits for
//! their first leader, and then redirects brokers that only know this node's address.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::feed::{PublishedState, SuccessorQuorum};
use crate::ids::Voter;
use crate::quorum::Quorum;
use crate::security::ConnectionSecurity;
use crate::settings::Settings;
use crate::takeover::end_quorum_epoch;

/// Within this time all followers have fetched the record that names the new controllers.
const FOLLOWER_FETCH_WAIT: Duration = Duration::from_millis(100);
/// Interval between searches for their leader while there is none.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The same once there is a leader.
const LOOK_AGAIN_EVERY: Duration = Duration::from_secs(1);

/// Redirects brokers while the quorum is transferred. This ends only if the node reads a log that was
/// migrated back.
pub(super) async fn run(
    quorum: Quorum,
    mut published: watch::Receiver<Arc<PublishedState>>,
    security: ConnectionSecurity,
    settings: Arc<Settings>,
) {
    let mut known: Option<SuccessorQuorum> = None;
    while published.wait_for(|now| now.is_transferred()).await.is_ok() {
        if known.is_none() {
            sleep(FOLLOWER_FETCH_WAIT).await;
        }
        let now = Arc::clone(&published.borrow());
        if !now.is_transferred() {
            known = None;
            continue;
        }
        if known.is_none()
            && let Some(last_leader) = now.quorum.leader_voter()
        {
            let last = (last_leader, now.quorum.epoch);
            let successors = now.image.features().voters();
            end_quorum_epoch::end_epoch(&security, &settings.cluster_id, last, successors).await;
        }
        // Their voters may have changed since.
        let voters: &[Voter] = match &known {
            Some(known) => &known.voters,
            None => now.image.features().voters(),
        };
        match end_quorum_epoch::find_leader(&security, voters).await {
            Ok(successor) if known.as_ref() != Some(&successor) => {
                tracing::info!(
                    epoch = successor.epoch,
                    "controller {} leads the new controllers",
                    successor.leader.0
                );
                quorum.show_successor(successor.clone());
                known = Some(successor);
            }
            Ok(_) => {}
            Err(error) => tracing::debug!("no leader found among the new controllers: {error:#}"),
        }
        sleep(if known.is_some() { LOOK_AGAIN_EVERY } else { LOOK_EVERY }).await;
    }
}
