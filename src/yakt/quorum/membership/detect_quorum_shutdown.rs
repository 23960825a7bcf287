//! Finds out whether the whole quorum is shutting down.
//!
//! If one controller stops alone, brokers can use the others. If so many stop that no quorum remains, the brokers are
//! probably stopping as well and still need this controller for their controlled shutdown. So a controller that stops
//! tells the other voters, and learns whether they are stopping too.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::join_all;
use tokio::time::{Instant, timeout};

use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::peers::connect;
use crate::quorum::peers::quorum_context::QuorumContext;
use yakt_core::base::locks::lock;

/// A voter that does not answer within this time is not reachable. It allows a connection, TLS and a request at a
/// round trip of 300 ms, and is shorter than the wait for brokers (`node/wait_for_broker_shutdown.rs`).
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_200);
/// A shutdown that was reported longer ago does not count.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(10);

/// Which members are shutting down. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuorumShutdown(Arc<QuorumShutdownInner>);

#[derive(Debug, Default)]
struct QuorumShutdownInner {
    /// This node is shutting down.
    is_local_stopping: AtomicBool,
    /// Members that reported their shutdown, and when.
    stopping_peers: Mutex<BTreeMap<u64, Instant>>,
}

impl QuorumShutdown {
    /// Notes that a member is shutting down. Returns whether this node is, too.
    pub(crate) fn on_member_shutdown(&self, node: u64) -> bool {
        lock(&self.0.stopping_peers).insert(node, Instant::now());
        self.0.is_local_stopping.load(Ordering::SeqCst)
    }

    /// Reports the shutdown of this node to the other voters. Returns whether so many of them are shutting
    /// down that no quorum remains.
    pub(crate) async fn is_quorum_stopping(&self, context: &QuorumContext) -> bool {
        // Before the others are asked: if two nodes ask each other at once, at least one of them learns about
        // the other.
        self.0.is_local_stopping.store(true, Ordering::SeqCst);
        let other_voters = context.membership().other_voters();
        let requests = other_voters.iter().map(|id| async {
            match timeout(RESPONSE_TIMEOUT, announce_shutdown(context, *id)).await {
                Ok(Ok(true)) => VoterShutdownState::Stopping,
                Ok(Ok(false)) => VoterShutdownState::Running,
                _ if self.is_stopping(*id) => VoterShutdownState::Stopping,
                _ => VoterShutdownState::Unknown,
            }
        });
        is_majority_lost(&join_all(requests).await)
    }

    fn is_stopping(&self, node: u64) -> bool {
        let notice_time = lock(&self.0.stopping_peers).get(&node).copied();
        notice_time.is_some_and(|time| time.elapsed() <= NOTICE_TIMEOUT)
    }
}

/// The state of another voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VoterShutdownState {
    Running,
    Stopping,
    /// It does not answer, or does not know this request.
    Unknown,
}

fn is_majority_lost(other_voters: &[VoterShutdownState]) -> bool {
    let voters = other_voters.len() + 1;
    let running_count =
        other_voters.iter().filter(|state| **state == VoterShutdownState::Running).count();
    2 * running_count <= voters && other_voters.contains(&VoterShutdownState::Stopping)
}

/// Reports the shutdown of this node to another one. Returns whether that one is shutting down, too.
async fn announce_shutdown(context: &QuorumContext, id: u64) -> Result<bool> {
    let request = connect::exchange_request(
        context,
        id,
        RESPONSE_TIMEOUT,
        peer_messages::SHUTDOWN_NOTICE,
        |_| {},
    );
    let (status, mut response) = request.await?;
    ensure!(status == PeerStatus::Accepted, "its status is {status:?}");
    peer_messages::read_shutdown_flag(&mut response)
}

#[cfg(test)]
mod tests {
    use super::VoterShutdownState::{Running, Stopping, Unknown};
    use super::*;

    #[test]
    fn quorum_shutdown_needs_lost_majority_and_stopping_peer() {
        for (other_voters, expected) in [
            (&[][..], false),
            (&[Running, Running], false),
            (&[Running, Stopping], true),
            (&[Stopping, Stopping], true),
            (&[Stopping, Unknown], true),
            // It stopped for another reason, and this is a rolling restart.
            (&[Running, Unknown], false),
            (&[Stopping], true),
            (&[Running], false),
            (&[Running, Running, Running, Stopping], false),
            (&[Running, Running, Stopping, Stopping], true),
        ] {
            assert_eq!(is_majority_lost(other_voters), expected, "{other_voters:?}");
        }
    }

    #[test]
    fn shutdown_notice_is_recorded_and_returns_local_state() {
        let shutdown = QuorumShutdown::default();
        assert!(
            !shutdown.is_stopping(2) && !shutdown.on_member_shutdown(2) && shutdown.is_stopping(2)
        );
        shutdown.0.is_local_stopping.store(true, Ordering::SeqCst);
        assert!(shutdown.on_member_shutdown(2));
    }
}
