//! Logs the state of the node at SIGQUIT, which scripts send to a JVM for a thread dump.

use std::sync::Arc;

use anyhow::{Context, Result};
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::feed::PublishedState;
use yakt_core::base::ids::listed;

/// Keeps SIGQUIT from ending the process from now on, also while the node starts and stops.
pub(crate) fn survive_sigquit(runtime: &Runtime) -> Result<()> {
    let _context = runtime.enter();
    // tokio never removes a handler.
    listen_for_sigquit().map(drop)
}

/// The signals that arrive from now on.
pub(crate) fn listen_for_sigquit() -> Result<Signal> {
    signal(SignalKind::quit()).context("cannot listen for SIGQUIT")
}

/// Runs until the process ends. It reads only the published state, so it also works without a leader and while the disk hangs.
pub(crate) async fn log_state_at_signals(
    signals: &mut Signal,
    published: watch::Receiver<Arc<PublishedState>>,
) {
    while signals.recv().await.is_some() {
        let state = describe_state(&published.borrow());
        // A warning also appears with yakt.log=warn.
        tracing::warn!("SIGQUIT: this node keeps running. Its state: {state}");
    }
}

fn describe_state(state: &PublishedState) -> String {
    let PublishedState { quorum, image, .. } = state;
    let role = match quorum.leader {
        _ if quorum.leads() => "leader",
        _ if !quorum.votes() => "observer",
        Some(_) => "follower",
        None => "candidate",
    };
    let counts = image.counts();
    format!(
        "node {}, role {role}, leader {}, epoch {}, voters [{}], committed offset {}, brokers {} ({} fenced), topics {}, \
         partitions {}",
        quorum.node_id,
        quorum.leader.map_or_else(|| "none".to_owned(), |id| id.0.to_string()),
        quorum.epoch,
        listed(quorum.voters.iter().map(|voter| voter.id)),
        image.end_offset(),
        image.brokers().len(),
        image.brokers().filter(|broker| broker.fenced).count(),
        counts.topics,
        counts.partitions,
    )
}
