//! The hard states of other voters: the votes that they gave, and the last entry that each is known to have stored.
//!
//! A voter may start on an older copy of its directory, from a cloned disk or a backup. It has then forgotten votes
//! that it gave and entries that it acknowledged, and with its vote a majority could elect a leader that lacks
//! committed entries. The copy is consistent, so the node cannot detect this from its own disk. So the other voters
//! remember what it told them. A node that starts asks all others what they remember of it, before it votes. A leader
//! repeats the exchange as long as it leads (`membership/peer_status_exchange.rs`). A node that finds out that its
//! directory is an older copy tells the others and ends. The hard states are also kept on disk, because all nodes may
//! stop at once (`hard_states_file.rs`).
//!
//! In a quorum of two voters each is needed for every decision, so the other one has all that was committed. There a
//! node may rejoin on an older copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use tokio::sync::watch;

use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages::ReplicaKey;
use crate::quorum::log::quorum_state::HardState;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::LogId;
use yakt_core::base::ids::Uuid;
use yakt_core::base::locks::lock;

/// Maximum number of remembered voters. A quorum has far fewer.
const PEERS_MAX: usize = 1_000;

/// A node's own hard state, and the receiver's as the node remembers it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct HardStateMessage {
    /// What is on its disk.
    pub(crate) hard_state: HardState,
    /// The receiver's hard state, as far as the sender knows it.
    pub(crate) receiver_state: HardState,
    /// It found out that its directory is an older copy, and ends.
    is_outdated: bool,
}

impl HardStateMessage {
    /// The last entry of its log that is committed and on its disk.
    pub(crate) fn watermark(&self) -> Option<LogId> {
        self.hard_state.committed_id
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.hard_state.encode(out);
        self.receiver_state.encode(out);
        out.push(u8::from(self.is_outdated));
    }

    /// The inverse of [`HardStateMessage::encode`]. Newer releases may append fields.
    pub(crate) fn decode(input: &mut ByteReader) -> Result<Self> {
        let hard_state = HardState::decode(input)?;
        let receiver_state = HardState::decode(input)?;
        Ok(Self { hard_state, receiver_state, is_outdated: input.read_bool()? })
    }
}

/// Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerHardStates(Arc<PeerHardStatesInner>);

#[derive(Debug, Default)]
struct PeerHardStatesInner {
    peers: Mutex<BTreeMap<(u64, u128), PeerHardState>>,
    /// This node has just started, and does not know yet what the others remember of it.
    is_check_pending: AtomicBool,
    /// The nodes that have told it so far. `None` once it has accepted entries, or if it needs no check.
    informants: Mutex<Option<BTreeSet<u64>>>,
    /// Why this node must end.
    outdated_reason: watch::Sender<Option<String>>,
}

#[derive(Debug, Default)]
struct PeerHardState {
    hard_state: HardState,
    is_logged: bool,
}

impl PeerHardStates {
    /// Notes that a voter gave this vote, or has this entry on its disk.
    pub(crate) fn record_hard_state(&self, from: ReplicaKey, hard_state: HardState) {
        let mut peers = lock(&self.0.peers);
        let key = (from.node_id, from.directory_id.as_u128());
        if peers.len() < PEERS_MAX || peers.contains_key(&key) {
            peers.entry(key).or_default().hard_state.merge_later(hard_state);
        }
    }

    /// All remembered hard states.
    pub(crate) fn all_hard_states(&self) -> Vec<(ReplicaKey, HardState)> {
        let peers = lock(&self.0.peers);
        let peers = peers.iter().map(|(&(node_id, directory), peer)| {
            (ReplicaKey { node_id, directory_id: Uuid::from_u128(directory) }, peer.hard_state)
        });
        peers.collect()
    }

    /// The message of this node, which has this log, to another one.
    pub(crate) fn message_for_peer(&self, log: &RaftLog, to: ReplicaKey) -> HardStateMessage {
        let peers = lock(&self.0.peers);
        let receiver_state = peers.get(&(to.node_id, to.directory_id.as_u128()));
        let receiver_state = receiver_state.map(|peer| peer.hard_state).unwrap_or_default();
        HardStateMessage {
            hard_state: log.hard_state(),
            receiver_state,
            is_outdated: self.0.outdated_reason.borrow().is_some(),
        }
    }

    /// Handles the message of a voter. If its directory is an older copy, it is logged once. Only the voter
    /// itself can tell, since messages may arrive here in another order.
    pub(crate) fn on_message(&self, from: ReplicaKey, message: &HardStateMessage) {
        self.record_hard_state(from, message.hard_state);
        let mut peers = lock(&self.0.peers);
        if let Some(peer) = peers.get_mut(&(from.node_id, from.directory_id.as_u128()))
            && message.is_outdated
            && !std::mem::replace(&mut peer.is_logged, true)
        {
            tracing::error!(
                "controller {} runs on an older copy of its data directory and is excluded: votes \
                 and acknowledged entries are missing",
                from.node_id
            );
        }
    }

    /// Notes that this node's directory is an older copy, for this reason.
    pub(crate) fn mark_outdated(&self, reason: String) {
        self.0.outdated_reason.send_if_modified(|outdated_reason| {
            let is_first = outdated_reason.is_none();
            outdated_reason.get_or_insert(reason);
            is_first
        });
    }

    /// Waits until this node must end, and returns the reason.
    pub(crate) async fn wait_until_outdated(&self) -> String {
        let mut outdated_reason = self.0.outdated_reason.subscribe();
        let reason =
            outdated_reason.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        match reason {
            Some(reason) => reason,
            // The sender lives as long as self.
            None => std::future::pending().await,
        }
    }

    /// Whether this node still waits for what the others remember of it. It must not vote before.
    pub(crate) fn is_check_pending(&self) -> bool {
        self.0.is_check_pending.load(Ordering::Acquire) || self.0.outdated_reason.borrow().is_some()
    }

    /// Makes this node refuse entries until their sender has said what it remembers. If an older copy acknowledged entries, the
    /// current directory would be outdated too.
    pub(crate) fn require_check_before_entries(&self) {
        *lock(&self.0.informants) = Some(BTreeSet::new());
    }

    pub(crate) fn note_informant(&self, node: u64) {
        if let Some(nodes) = lock(&self.0.informants).as_mut().filter(|it| it.len() < PEERS_MAX) {
            nodes.insert(node);
        }
    }

    /// Whether this node has said what it remembers, or does not have to.
    pub(crate) fn is_informed_by(&self, node: u64) -> bool {
        lock(&self.0.informants).as_ref().is_none_or(|nodes| nodes.contains(&node))
    }

    pub(crate) fn accepts_entries_of(&self, leader: u64) -> bool {
        let mut informants = lock(&self.0.informants);
        informants.take_if(|nodes| nodes.contains(&leader));
        informants.is_none() && self.0.outdated_reason.borrow().is_none()
    }

    /// Sets whether this node waits for the check before its first vote.
    pub(crate) fn set_check_pending(&self, is_check_pending: bool) {
        self.0.is_check_pending.store(is_check_pending, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::openraft_types::{Vote, log_id};

    #[test]
    fn message_encoding_is_stable_and_optional() {
        let hard_state = HardState { vote: Some(Vote::new_committed(7, 3)), committed_id: None };
        let receiver_state = HardState { vote: None, committed_id: Some(log_id(6, 8)) };
        let message = HardStateMessage { hard_state, receiver_state, is_outdated: true };
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let vote = "010000000000000007000000000000000301";
        let watermark = "0100000000000000060000000000000008";
        assert_eq!(hex, format!("{vote}0000{watermark}01"));
        assert_eq!(
            HardStateMessage::decode(&mut ByteReader(bytes.clone().into())).unwrap(),
            message
        );
        assert!(
            HardStateMessage::decode(&mut ByteReader(bytes[..bytes.len() - 1].to_vec().into()))
                .is_err()
        );
    }

    #[test]
    fn recorded_hard_state_never_decreases() {
        let peer_hard_states = PeerHardStates::default();
        let from = ReplicaKey { node_id: 2, directory_id: Uuid::from_u128(2) };
        let message = |term, index| {
            let vote = Some(Vote::new(term, 2));
            let committed_id = Some(log_id(term, index));
            HardStateMessage {
                hard_state: HardState { vote, committed_id },
                ..HardStateMessage::default()
            }
        };
        let stored_state =
            || lock(&peer_hard_states.0.peers).values().next().map(|peer| peer.hard_state);
        for (reported, expected) in
            [((3, 9), (3, 9)), ((3, 8), (3, 9)), ((2, 10), (3, 9)), ((4, 9), (4, 9))]
        {
            peer_hard_states.on_message(from, &message(reported.0, reported.1));
            assert_eq!(
                stored_state(),
                Some(message(expected.0, expected.1).hard_state),
                "{reported:?}"
            );
        }
    }
}
