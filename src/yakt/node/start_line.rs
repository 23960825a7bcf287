//! Logs the line for which Kafka's scripts wait before they go on to the next node.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::http::NodeContext;
use crate::quorum::{StartCondition, describe_former_addresses};
use yakt_core::base::ids::VotingStatus;
use yakt_core::base::locks::lock;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Logs it once. `quorum/membership/machine.rs` decides what the node needs for that.
pub(super) async fn log_when_started(
    condition: watch::Receiver<StartCondition>,
    context: NodeContext,
) {
    let role = || match *condition.borrow() {
        _ if context.voting_status() == VotingStatus::Voter => {
            Some("is a voter, and has caught up")
        }
        StartCondition::CatchUp => Some("is an observer, and has caught up"),
        StartCondition::Vote | StartCondition::Nothing => None,
    };
    let catch_up = async {
        loop {
            // Only the state after catching up has the current voters.
            if role().is_some()
                && context.has_caught_up().await
                && let Some(role) = role()
            {
                return role;
            }
            sleep(CHECK_INTERVAL).await;
        }
    };
    let other_state = async {
        loop {
            if context.published.borrow().is_transferred() {
                return "redirects brokers to the new controllers";
            } else if *condition.borrow() == StartCondition::Nothing {
                warn_of_former_addresses(&context);
                return "has no leader, and waits for the other controllers";
            }
            sleep(CHECK_INTERVAL).await;
        }
    };
    let state = tokio::select! {
        biased;
        state = catch_up => state,
        state = other_state => state,
    };
    tracing::info!("Kafka Server started: controller {} {state}", context.settings.node_id.0);
}

/// A node that has moved alone with the addresses of a later step finds no leader, and still logs its start line.
fn warn_of_former_addresses(context: &NodeContext) {
    let addresses = lock(&context.health.observations().quorum).former_addresses.clone();
    if let Some(text) = describe_former_addresses(&addresses) {
        tracing::warn!("no leader was found: {text}");
    }
}
