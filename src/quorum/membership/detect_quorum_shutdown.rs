//! Finds out whether the whole quorum is shutting down.
//!
//! If one controller stops alone, brokers can use the others. If so many stop that no quorum remains, the brokers are
//! probably stopping as well and still need this controller for their controlled shutdown. So a controller that stops
//! tells the other voters, and learns whether they are stopping too.
//!
//! Nodes of the first release (cd7b911) close the connection at this request. Their state is unknown.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::join_all;
use tokio::time::{Instant, timeout};

use crate::locks::lock;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::peers::connect;
use crate::quorum::peers::identity_check::PeerIdentities;

/// A voter that does not answer within this time is not reachable.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// A shutdown that was reported longer ago does not count.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// Which members are shutting down. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuorumShutdown(Arc<QuorumShutdownInner>);

#[derive(Debug, Default)]
struct QuorumShutdownInner {
    /// This node is shutting down.
    own: AtomicBool,
    /// Members that reported their shutdown, and when.
    others: Mutex<BTreeMap<u64, Instant>>,
}

impl QuorumShutdown {
    /// Notes that a member is shutting down. Returns whether this node is, too.
    pub(crate) fn on_shutdown_of(&self, node: u64) -> bool {
        lock(&self.0.others).insert(node, Instant::now());
        self.0.own.load(Ordering::SeqCst)
    }

    /// Reports the shutdown of this node to the other voters. Returns whether so many of them are shutting
    /// down that no quorum remains.
    pub(crate) async fn is_of_all(&self, identities: &PeerIdentities) -> bool {
        // Before the others are asked: if two nodes ask each other at once, at least one of them learns about
        // the other.
        self.0.own.store(true, Ordering::SeqCst);
        let others = identities.other_voters();
        let asked = others.iter().map(|id| async {
            match timeout(ANSWER_WITHIN, announce_shutdown(identities, *id)).await {
                Ok(Ok(true)) => Other::Leaves,
                Ok(Ok(false)) => Other::Stays,
                _ if self.is_stopping(*id) => Other::Leaves,
                _ => Other::Unknown,
            }
        });
        no_majority_remains(&join_all(asked).await)
    }

    fn is_stopping(&self, node: u64) -> bool {
        let told = lock(&self.0.others).get(&node).copied();
        told.is_some_and(|at| at.elapsed() <= REMEMBERED_FOR)
    }
}

/// The state of another voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Other {
    Stays,
    Leaves,
    /// It does not answer, or does not know this request.
    Unknown,
}

fn no_majority_remains(others: &[Other]) -> bool {
    let voters = others.len() + 1;
    let staying = others.iter().filter(|it| **it == Other::Stays).count();
    2 * staying <= voters && others.contains(&Other::Leaves)
}

/// Reports the shutdown of this node to another one. Returns whether that one is shutting down, too.
async fn announce_shutdown(identities: &PeerIdentities, id: u64) -> Result<bool> {
    let asked =
        connect::request_once(identities, id, ANSWER_WITHIN, peer_messages::LEAVING, |_| {});
    let (status, mut answer) = asked.await?;
    ensure!(status == PeerStatus::Fine, "its status is {status:?}");
    peer_messages::take_leaving(&mut answer)
}

#[cfg(test)]
mod tests {
    use super::Other::{Leaves, Stays, Unknown};
    use super::*;

    #[test]
    fn a_quorum_stops_as_a_whole_when_too_few_stay_because_others_leave() {
        for (others, expected) in [
            (&[][..], false),
            (&[Stays, Stays], false),
            (&[Stays, Leaves], true),
            (&[Leaves, Leaves], true),
            (&[Leaves, Unknown], true),
            // It stopped for another reason, and this is a rolling restart.
            (&[Stays, Unknown], false),
            (&[Leaves], true),
            (&[Stays], false),
            (&[Stays, Stays, Stays, Leaves], false),
            (&[Stays, Stays, Leaves, Leaves], true),
        ] {
            assert_eq!(no_majority_remains(others), expected, "{others:?}");
        }
    }

    #[test]
    fn a_shutdown_notice_is_recorded_and_answered_with_the_own_state() {
        let leaving = QuorumShutdown::default();
        assert!(!leaving.is_stopping(2) && !leaving.on_shutdown_of(2) && leaving.is_stopping(2));
        leaving.0.own.store(true, Ordering::SeqCst);
        assert!(leaving.on_shutdown_of(2));
    }
}
