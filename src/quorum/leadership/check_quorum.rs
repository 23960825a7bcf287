//! What a leader knows of the other voters: when a majority last acknowledged it, and how far each has replicated.
//!
//! An isolated openraft leader does not step down by itself. So code that answers brokers first checks
//! `feed::QuorumContact`, and the controller is told when the contact is lost.
//!
//! Several timeouts apply to a leader that loses its quorum. With the defaults they come in this order:
//!
//! | after | where | effect |
//! |---|---|---|
//! | 4 heartbeats, 240 ms | `leadership_transfer.rs` | leadership is not transferred to a voter that was silent for so long |
//! | the longest election timeout, 350 ms | openraft's lease | before it, a voter that heard its leader elects no other |
//! | the same | here | Hello is sent to the others until a majority acknowledges the leader again |
//! | twice that, 700 ms | the controller's resync | the leader resigns if the outcome of a proposal is still unknown |
//! | 1.5 fetch timeouts, 3 s | `QuorumContact`, here | brokers get no more answers, and the controller is told to resign |
//!
//! A leader that lost its quorum before it committed an entry of its term was never announced to the controller. It
//! resigns here after the same time. Otherwise a voter that still hears it would elect no other, and the rest may be no
//! majority without that voter.
//!
//! A leader that has resigned without a successor sends nothing through openraft any more and does not become a
//! candidate. It still sends Hello: an initial voter that returns without its directory, and that no node calls,
//! creates a second quorum.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, Raft};

use super::leadership_transfer::LeadershipTransfer;
use crate::ids::{Millis, ReplicaState};
use crate::locks::lock;
use crate::quorum::apply::committed_log_reader::StoredLogHistory;
use crate::quorum::apply::leader_barrier::Leadership;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::membership::join;
use crate::quorum::openraft_types::{TypeConfig, kafka_node_id};
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::quorum::publisher::Publisher;
use crate::time_and_random::{Clock, Ticks};

/// How often the leader checks; a small part of any reasonable fetch timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The positions are published once in this many checks, since every publication wakes the readers.
const CHECKS_PER_PUBLISH: u32 = 10;

/// Clones share one state.
#[derive(Clone)]
pub(crate) struct QuorumCheck {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) publisher: Publisher,
    pub(crate) history: StoredLogHistory,
    pub(crate) leadership: Leadership,
    pub(crate) leadership_transfer: Arc<LeadershipTransfer>,
    pub(crate) identities: PeerIdentities,
    /// The longest election timeout.
    pub(crate) lease_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`.
    pub(crate) fetch_timeout_ms: i64,
    pub(crate) clock: Arc<dyn Clock>,
    /// When each member last had everything.
    pub(crate) caught_up_times: Arc<Mutex<BTreeMap<u64, Millis>>>,
}

impl QuorumCheck {
    /// Checks until the node stops. A quorum of one node needs no answers. It waits for time only, since
    /// publications happen at every write.
    pub(crate) async fn run(self) {
        let mut checks = 0;
        let mut lost_epoch = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let state = self.publisher.current_state();
            let is_active = state.quorum.active;
            // Before its first term a leader knows no voters.
            if !state.quorum.leads() || is_active && state.quorum.voters.len() <= 1 {
                checks = 0;
                continue;
            }
            let epoch = state.quorum.epoch;
            let contact = &state.contact;
            let last_ack_time =
                self.raft.as_leader().ok().and_then(|leader| leader.last_quorum_acked());
            if let Some(last_ack_time) = last_ack_time {
                let elapsed_us = last_ack_time.elapsed().as_micros() as i64;
                contact
                    .note_acknowledgement(Ticks(self.clock.ticks().0.saturating_sub(elapsed_us)));
            }
            if last_ack_time
                .is_none_or(|last_ack_time| last_ack_time.elapsed() > self.lease_timeout)
            {
                join::send_hello_to_members(&self.identities).await;
            }
            let has_lost_quorum = !contact.is_fresh(self.clock.ticks(), self.fetch_timeout_ms);
            if !is_active {
                if has_lost_quorum {
                    self.leadership_transfer.resign().await;
                }
                checks = 0;
                continue;
            }
            if has_lost_quorum && lost_epoch != Some(epoch) {
                self.leadership.report_out_of_contact(epoch);
            }
            lost_epoch = has_lost_quorum.then_some(epoch);
            let rows = self.replica_states();
            if checks % CHECKS_PER_PUBLISH == 0 {
                self.publisher.edit_state(|published_state| {
                    if published_state.quorum.active {
                        published_state.quorum.replicas = Arc::new(rows);
                    }
                });
            }
            checks = checks.wrapping_add(1);
        }
    }

    /// All members of the quorum with their positions; empty on a follower.
    pub(crate) fn replica_states(&self) -> Vec<ReplicaState> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let (Some(match_ids), Some(heartbeats)) = (&metrics.replication, &metrics.heartbeat) else {
            return Vec::new();
        };
        let now = self.clock.now();
        let commit_index = metrics.local_committed.map(|commit_index| commit_index.index);
        let mut last_caught_up = lock(&self.caught_up_times);
        let row = |(id, member): (&u64, &super::super::openraft_types::Member)| {
            let is_local = *id == metrics.id;
            let match_index =
                match_ids.get(id).and_then(Option::as_ref).map(|match_index| match_index.index);
            let last_ack_time = heartbeats.get(id).and_then(Option::as_ref);
            let last_ack_time = last_ack_time
                .map(|last_ack_time| now - last_ack_time.elapsed().as_millis() as Millis);
            let last_fetch_ms = if is_local { now } else { last_ack_time.unwrap_or(-1) };
            if is_local || match_index >= commit_index {
                last_caught_up.insert(*id, last_fetch_ms);
            }
            let end = match_index.map(|match_index| self.history.end_offset_at(match_index));
            ReplicaState {
                id: kafka_node_id(*id),
                directory_id: member.directory_id,
                end_offset: if is_local { self.history.end_offset() } else { end.unwrap_or(-1) },
                last_fetch_ms,
                last_caught_up_ms: last_caught_up.get(id).copied().unwrap_or(-1),
            }
        };
        metrics.membership_config.nodes().map(row).collect()
    }
}
