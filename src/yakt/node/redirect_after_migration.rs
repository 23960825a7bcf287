//! After the quorum was transferred to Apache's controllers: notifies them that the last leader has ended, waits for
//! their first leader, and then redirects brokers that only know this node's address.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::client::end_quorum_epoch;
use crate::feed::{PublishedState, SuccessorQuorum};
use crate::quorum::Quorum;
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::Voter;
use yakt_core::settings::Settings;

/// Within this time all followers have fetched the record that names the new controllers.
const FOLLOWER_FETCH_WAIT: Duration = Duration::from_millis(100);
/// Interval between searches for their leader while there is none.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between searches once there is a leader.
const LEADER_RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Redirects brokers while the quorum is transferred. This ends only if the node reads a log that was
/// migrated back.
pub(super) async fn redirect_brokers(
    quorum: Quorum,
    mut state_receiver: watch::Receiver<Arc<PublishedState>>,
    security: ConnectionSecurity,
    settings: Arc<Settings>,
) {
    let mut last_quorum: Option<SuccessorQuorum> = None;
    while state_receiver.wait_for(|state| state.is_transferred()).await.is_ok() {
        if last_quorum.is_none() {
            sleep(FOLLOWER_FETCH_WAIT).await;
        }
        let state = Arc::clone(&state_receiver.borrow());
        if !state.is_transferred() {
            last_quorum = None;
            continue;
        }
        if last_quorum.is_none()
            && let Some(last_leader) = state.quorum.leader_voter()
        {
            let leader_and_epoch = (last_leader, state.quorum.epoch);
            let successors = state.image.features().voters();
            end_quorum_epoch::end_epoch(
                &security,
                &settings.identity.cluster_id,
                leader_and_epoch,
                successors,
            )
            .await;
        }
        // Their voters may have changed since.
        let voters: &[Voter] = match &last_quorum {
            Some(last_quorum) => &last_quorum.voters,
            None => state.image.features().voters(),
        };
        match end_quorum_epoch::describe_successors(&security, voters).await {
            Ok(successor) if last_quorum.as_ref() != Some(&successor) => {
                tracing::info!(
                    epoch = successor.epoch,
                    "controller {} leads the new controllers",
                    successor.leader.0
                );
                quorum.show_successor(successor.clone());
                last_quorum = Some(successor);
            }
            Ok(_) => {}
            Err(error) => tracing::debug!("no leader found among the new controllers: {error:#}"),
        }
        sleep(if last_quorum.is_some() { LEADER_RECHECK_INTERVAL } else { LEADER_POLL_INTERVAL })
            .await;
    }
}
