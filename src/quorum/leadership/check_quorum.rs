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
//! | half the election timeout, 500 ms | `leader_lease.rs` | before it, a voter that heard its leader elects no other |
//! | the same | here | Hello is sent to the others until a majority acknowledges the leader again |
//! | the election timeout, 1 s | `election_timer.rs` | the other voters ask for votes |
//! | 1.5 fetch timeouts, 3 s | `QuorumContact`, here | brokers get no more answers, and the controller is told to resign |
//!
//! Each is longer by the measured times of disks and network. `check_progress.rs` handles a leader that has its quorum and cannot commit.
//!
//! A leader that lost its quorum before it committed an entry of its term was never announced to the controller. It
//! resigns here after the same time. Otherwise a voter that still hears it would elect no other, and the rest may be no
//! majority without that voter.
//!
//! A leader that has resigned without a successor sends nothing through openraft any more and does not become a
//! candidate. It still sends Hello: an initial voter that returns without its directory, and that no node calls,
//! creates a second quorum.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, Ordering};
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
use crate::quorum::latencies::Latencies;
use crate::quorum::membership::join;
use crate::quorum::openraft_types::{Member, TypeConfig, kafka_node_id};
use crate::quorum::peers::link_progress::PeerLinks;
use crate::quorum::publisher::Publisher;
use crate::time_and_random::{Clock, Ticks};

/// How often the leader checks; a small part of any reasonable fetch timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Slow disks extend the contact by no more than this, unless a majority has answered requests that need no sync within this time.
const UNCONFIRMED_ALLOWANCE_MAX: Duration = Duration::from_secs(3);
/// The leader counts as up to date while its own disk is behind by no more than this.
const OWN_LAG_MS_MAX: Millis = 250;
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
    pub(crate) links: PeerLinks,
    pub(crate) latencies: Latencies,
    /// For how long a voter that has heard its leader elects no other.
    pub(crate) lease_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`.
    pub(crate) fetch_timeout_ms: i64,
    pub(crate) clock: Arc<dyn Clock>,
    /// The epoch in which this node leads while no majority answers; -1 if there is none.
    pub(crate) lost_epoch: Arc<AtomicI32>,
    /// When each member last had everything.
    pub(crate) caught_up_times: Arc<Mutex<BTreeMap<u64, CaughtUpTime>>>,
}

/// The last time at which the leader's log ended at an entry that a member has synced by now (`LeaderState.ReplicaState`, 4.3.1).
#[derive(Debug, Default)]
pub(crate) struct CaughtUpTime {
    time: Option<Millis>,
    /// The end of the leader's log at some later time, which the member has not reached.
    next_goal: Option<(Option<u64>, Millis)>,
}

impl CaughtUpTime {
    /// The time, for a member that has synced up to `match_index` while the leader's log ends at `last_index`.
    fn update(
        &mut self,
        match_index: Option<u64>,
        last_index: Option<u64>,
        now: Millis,
    ) -> Option<Millis> {
        if let Some((_, time)) = self.next_goal.take_if(|(index, _)| match_index >= *index) {
            self.time = Some(time);
        }
        if match_index >= last_index {
            (self.time, self.next_goal) = (Some(now), None);
        } else if self.next_goal.is_none_or(|(index, _)| index > last_index) {
            self.next_goal = Some((last_index, now));
        }
        self.time
    }
}

impl QuorumCheck {
    /// Checks until the node stops. A quorum of one node needs no answers. It waits for time only, since
    /// publications happen at every write.
    pub(crate) async fn run(self) {
        tokio::join!(self.check_contact(), self.greet_silent_members());
    }

    /// The time since a majority last acknowledged this leader; `None`: it never has.
    fn time_since_acknowledgement(&self) -> Option<Duration> {
        Some(self.raft.as_leader().ok()?.last_quorum_acked()?.elapsed())
    }

    /// How much later than on fast disks and a near network an acknowledgement may come. It counts from the time of its request,
    /// so it is two response times old when the next one arrives.
    fn allowance(&self) -> Duration {
        let identities = &self.latencies.identities;
        let voters = identities.other_voters();
        let response_time = |id: &u64| self.links.with_link(*id, |link| link.response_time());
        let response_time = voters.iter().map(response_time).max().unwrap_or_default();
        let allowance = self.latencies.round_time().max(response_time * 2);
        let has_answered = |id: &&u64| identities.has_answered(**id, UNCONFIRMED_ALLOWANCE_MAX);
        let answering_count = voters.iter().filter(has_answered).count();
        let has_majority = 2 * (answering_count + 1) > voters.len() + 1;
        if has_majority { allowance } else { allowance.min(UNCONFIRMED_ALLOWANCE_MAX) }
    }

    async fn greet_silent_members(&self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let is_silent = |time| time > self.lease_timeout + self.allowance();
            if self.publisher.current_state().quorum.leads()
                && self.time_since_acknowledgement().is_none_or(is_silent)
            {
                join::send_hello_to_members(&self.latencies.identities).await;
            }
        }
    }

    async fn check_contact(&self) {
        let mut checks = 0;
        let mut term_start = None;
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
            term_start.take_if(|(start_epoch, _)| *start_epoch != epoch);
            let (_, elected_at) =
                *term_start.get_or_insert_with(|| (epoch, tokio::time::Instant::now()));
            let silence = self.time_since_acknowledgement().unwrap_or_else(|| elected_at.elapsed());
            let silence_us = silence.saturating_sub(self.allowance()).as_micros() as i64;
            contact.note_acknowledgement(Ticks(self.clock.ticks().0.saturating_sub(silence_us)));
            let has_lost_quorum = !contact.is_fresh(self.clock.ticks(), self.fetch_timeout_ms);
            if !is_active {
                if has_lost_quorum {
                    self.leadership_transfer.resign().await;
                }
                checks = 0;
                continue;
            }
            let lost_epoch = if has_lost_quorum { epoch } else { -1 };
            if self.lost_epoch.swap(lost_epoch, Ordering::Relaxed) != epoch && has_lost_quorum {
                self.leadership.report_out_of_contact(epoch);
            }
            let rows = self.replica_states();
            // The health of the cluster waits for the first response of each voter.
            let responding_count =
                |rows: &[ReplicaState]| rows.iter().filter(|row| row.last_fetch_ms >= 0).count();
            if checks % CHECKS_PER_PUBLISH == 0
                || responding_count(&rows) != responding_count(&state.quorum.replicas)
            {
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
        let mut last_caught_up = lock(&self.caught_up_times);
        let row = |(id, member): (&u64, &Member)| {
            let is_local = *id == metrics.id;
            let match_index =
                match_ids.get(id).and_then(Option::as_ref).map(|match_index| match_index.index);
            let last_ack_time = heartbeats.get(id).and_then(Option::as_ref);
            let last_ack_time = last_ack_time
                .map(|last_ack_time| now - last_ack_time.elapsed().as_millis() as Millis);
            let last_fetch_ms = if is_local { now } else { last_ack_time.unwrap_or(-1) };
            let caught_up_time = last_caught_up.entry(*id).or_default();
            let caught_up_ms = caught_up_time.update(match_index, metrics.last_log_index, now);
            let last_caught_up_ms = match caught_up_ms {
                Some(time) if is_local && now - time <= OWN_LAG_MS_MAX => now,
                Some(time) => time.min(last_fetch_ms),
                None => -1,
            };
            let end = match_index.map(|match_index| self.history.end_offset_at(match_index));
            ReplicaState {
                id: kafka_node_id(*id),
                directory_id: member.directory_id,
                end_offset: if is_local { self.history.end_offset() } else { end.unwrap_or(-1) },
                last_fetch_ms,
                last_caught_up_ms,
            }
        };
        metrics.membership_config.nodes().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_caught_up_as_of_the_entries_that_it_has_synced() {
        let mut time = CaughtUpTime::default();
        // A distant member is always behind a busy leader, and yet up to date. Then it gets no more entries.
        let positions =
            [(1, 5, 100), (4, 8, 200), (5, 9, 300), (9, 12, 400), (9, 12, 9_000), (12, 12, 9_100)];
        let times = positions.map(|(synced, last, now)| time.update(Some(synced), Some(last), now));
        assert_eq!(times, [None, None, Some(100), Some(300), Some(300), Some(9_100)]);
    }
}
