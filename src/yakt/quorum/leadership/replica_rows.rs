//! The positions of all members and observing controllers, as a leader shows them in DescribeQuorum and in the health.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, Raft};
use tokio::time::Instant;

use crate::quorum::apply::committed_log_reader::StoredLogHistory;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::membership::observers::ObserverFeed;
use crate::quorum::openraft_types::{Member, TypeConfig, kafka_node_id};
use crate::quorum::peers::quorum_context::QuorumContext;
use crate::quorum::publisher::Publisher;
use yakt_core::base::ids::{Millis, ReplicaState};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::{Clock, Ticks};

/// The leader counts as up to date while its own disk is behind by no more than this.
const OWN_LAG_MS_MAX: Millis = 250;
/// The positions are published only this often, since every publication wakes the readers.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);
/// A member that has not acknowledged anything for this long may be syncing. Its answers to other requests then show that it runs.
const SYNC_WAIT_TIME: Duration = Duration::from_secs(1);

/// Clones share the times at which the members were caught up.
#[derive(Clone)]
pub(crate) struct ReplicaRows {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) publisher: Publisher,
    pub(crate) history: StoredLogHistory,
    pub(crate) context: QuorumContext,
    pub(crate) observers: ObserverFeed,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) caught_up_times: Arc<Mutex<BTreeMap<u64, CaughtUpTime>>>,
    pub(crate) published_at: Option<Instant>,
}

/// The last time at which the leader's log ended at an entry that a member has synced by now (`LeaderState.ReplicaState`, 4.3.1).
#[derive(Debug, Default)]
pub(crate) struct CaughtUpTime {
    time: Option<Ticks>,
    /// The end of the leader's log at some later time, which the member has not reached.
    next_goal: Option<(Option<u64>, Ticks)>,
}

impl CaughtUpTime {
    /// The time, for a member that has synced up to `match_index` while the leader's log ends at `last_index`.
    fn update(
        &mut self,
        match_index: Option<u64>,
        last_index: Option<u64>,
        now: Ticks,
    ) -> Option<Ticks> {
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

impl ReplicaRows {
    /// Publishes the rows of an active leader with other controllers.
    pub(super) fn publish_if_due(&mut self, now: Instant) {
        let state = self.publisher.current_state();
        let has_others = self.observers.has_sessions()
            || state.quorum.voters.len() > 1
            || !state.quorum.replicas.is_empty();
        if !state.quorum.active || !has_others {
            self.published_at = None;
            return;
        }
        let rows = self.replica_states();
        // The health of the cluster waits for the first response of each voter.
        let responding_count =
            |rows: &[ReplicaState]| rows.iter().filter(|row| row.last_fetch_ms >= 0).count();
        // After a step back of the clock, the published times would look newer than any request.
        let now_ms = self.clock.now();
        if self.published_at.is_none_or(|time| now - time >= PUBLISH_INTERVAL)
            || state.quorum.replicas.iter().any(|row| row.last_fetch_ms > now_ms)
            || responding_count(&rows) != responding_count(&state.quorum.replicas)
        {
            self.published_at = Some(now);
            self.publisher.edit_state(|published_state| {
                if published_state.quorum.active {
                    published_state.quorum.replicas = Arc::new(rows);
                }
            });
        }
    }

    /// All members of the quorum with their positions; empty on a follower.
    pub(crate) fn replica_states(&self) -> Vec<ReplicaState> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let (Some(match_ids), Some(heartbeats)) = (&metrics.replication, &metrics.heartbeat) else {
            return Vec::new();
        };
        let (ticks, now) = (self.clock.ticks(), self.clock.now());
        let mut last_caught_up = lock(&self.caught_up_times);
        let row = |(id, member): (&u64, &Member)| {
            let is_local = *id == metrics.id;
            let match_index =
                match_ids.get(id).and_then(Option::as_ref).map(|match_index| match_index.index);
            let silence = heartbeats.get(id).and_then(Option::as_ref).map(|time| time.elapsed());
            let time_before = |age: Duration| now - age.as_millis() as Millis;
            let last_ack_ms = if is_local { now } else { silence.map_or(-1, time_before) };
            let is_syncing = silence.is_some_and(|silence| silence > SYNC_WAIT_TIME);
            let answer_age = self.context.round_trips().last_answer_age(*id).filter(|_| is_syncing);
            let last_fetch_ms = last_ack_ms.max(answer_age.map_or(-1, time_before));
            let caught_up_time = last_caught_up.entry(*id).or_default();
            let caught_up_at = caught_up_time.update(match_index, metrics.last_log_index, ticks);
            let last_caught_up_ms = match caught_up_at.map(|time| now - ticks.ms_since(time)) {
                Some(time) if is_local && now - time <= OWN_LAG_MS_MAX => now,
                Some(time) => time.min(last_ack_ms),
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
        let observers = self.observers.rows(now, |index| self.history.end_offset_at(index));
        metrics.membership_config.nodes().map(row).chain(observers).collect()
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
        let times = positions.map(|(synced, last, now)| {
            time.update(Some(synced), Some(last), Ticks(now)).map(|it| it.0)
        });
        assert_eq!(times, [None, None, Some(100), Some(300), Some(300), Some(9_100)]);
    }
}
