//! Logs which peers are reachable, once for each change; openraft reports every attempt.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use crate::locks::lock;

/// Peers whose last request failed. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerReachability(Arc<Mutex<BTreeSet<u64>>>);

impl PeerReachability {
    /// Notes a response of this node. Returns whether it was unreachable before.
    pub(crate) fn note_response(&self, node: u64) -> bool {
        let has_changed = lock(&self.0).remove(&node);
        if has_changed {
            tracing::info!("node {node} answers again");
        }
        has_changed
    }

    /// Notes a failed request. Returns whether the node was reachable before.
    pub(crate) fn note_failure(&self, node: u64, error: &anyhow::Error) -> bool {
        let has_changed = lock(&self.0).insert(node);
        if has_changed {
            tracing::warn!("node {node} does not answer: {error:#}");
        }
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reachability_changes_are_logged() {
        let reachability = PeerReachability::default();
        let error = anyhow::anyhow!("refused");
        assert!(!reachability.note_response(2), "nothing changes for a node that always answered");
        let changes = [2, 2, 3].map(|node| reachability.note_failure(node, &error));
        assert_eq!(changes, [true, false, true]);
        assert_eq!([2, 2].map(|node| reachability.note_response(node)), [true, false]);
    }
}
