//! Which controllers may observe at this leader, and how far each has copied the log. It does no
//! I/O; `observers.rs` handles the requests.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::stream::BoxStream;
use tokio::time::Instant;

use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey, SnapshotStep};
use crate::quorum::openraft_types::{Vote, kafka_node_id};
use yakt_core::base::ids::{Millis, Offset, ReplicaState};

/// An observer is listed for this long after its last request (`LeaderState`, 4.3.1).
const SESSION_TIMEOUT: Duration = Duration::from_secs(300);
const OBSERVERS_MAX: usize = 100;

/// The rest of a snapshot that an observer is receiving.
type SnapshotSteps = BoxStream<'static, Result<SnapshotStep>>;

/// What a node knows when another one asks to observe.
#[derive(Clone, Copy)]
pub(super) struct ObserverAdmission {
    pub(super) observer_id: u64,
    pub(super) is_active_leader: bool,
    pub(super) vote: Vote,
    pub(super) is_id_of_member: bool,
    pub(super) is_id_of_broker: bool,
}

impl ObserverAdmission {
    /// The vote under which this leader serves the observer, or the status of its refusal.
    pub(super) fn decide(self) -> Result<Vote, PeerStatus> {
        // The observer takes the vote for that of its leader, so it must have won an election.
        if !self.is_active_leader || !self.vote.committed {
            return Err(PeerStatus::Refused);
        }
        // A leader that is removing itself is no longer a member, but still uses its id.
        let is_id_of_leader = self.observer_id == self.vote.leader_id.voted_for;
        if self.is_id_of_member || self.is_id_of_broker || is_id_of_leader {
            return Err(PeerStatus::UnknownSender);
        }
        Ok(self.vote)
    }
}

#[derive(Default)]
pub(crate) struct ObserverSessions(BTreeMap<ReplicaKey, ObserverSession>);

struct ObserverSession {
    next_index: u64,
    fetched_at: Instant,
    /// The committed entries at that time.
    committed_count: u64,
    caught_up_at: Option<Instant>,
    snapshot_steps: Option<SnapshotSteps>,
}

impl ObserverSessions {
    /// Notes a request. Returns the rest of the snapshot that the observer has begun.
    pub(super) fn note_request(
        &mut self,
        observer: ReplicaKey,
        next_index: u64,
        committed_count: u64,
        now: Instant,
    ) -> Result<Option<SnapshotSteps>> {
        let last = self.0.remove(&observer);
        ensure!(self.0.len() < OBSERVERS_MAX, "there are {OBSERVERS_MAX} observers already");
        let caught_up_at = match &last {
            _ if next_index >= committed_count => Some(now),
            // Under steady writes it never has the end, but it has the end of its last request.
            Some(last) if next_index >= last.committed_count => Some(last.fetched_at),
            Some(last) => last.caught_up_at,
            None => None,
        };
        let session = ObserverSession {
            next_index,
            fetched_at: now,
            committed_count,
            caught_up_at,
            snapshot_steps: None,
        };
        self.0.insert(observer, session);
        Ok(last.and_then(|last| last.snapshot_steps))
    }

    /// Keeps the rest of a snapshot for the observer's next request.
    pub(super) fn keep_snapshot(&mut self, observer: ReplicaKey, steps: SnapshotSteps) {
        if let Some(session) = self.0.get_mut(&observer) {
            session.snapshot_steps = Some(steps);
        }
    }

    /// Ends the sessions of silent observers, and of those that are no longer admitted.
    pub(super) fn expire(&mut self, now: Instant, is_admitted: impl Fn(ReplicaKey) -> bool) {
        self.0
            .retain(|key, session| now - session.fetched_at < SESSION_TIMEOUT && is_admitted(*key));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The positions of the observers. `end_offset_at` gives the offset after an entry.
    pub(super) fn rows(
        &self,
        time_of: impl Fn(Instant) -> Millis,
        end_offset_at: impl Fn(u64) -> Offset,
    ) -> Vec<ReplicaState> {
        let row = |(key, session): (&ReplicaKey, &ObserverSession)| ReplicaState {
            id: kafka_node_id(key.node_id),
            directory_id: key.directory_id,
            end_offset: session.next_index.checked_sub(1).map_or(0, &end_offset_at),
            last_fetch_ms: time_of(session.fetched_at),
            last_caught_up_ms: session.caught_up_at.map_or(-1, &time_of),
        };
        self.0.iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;
    use yakt_core::base::ids::Uuid;

    fn key(node_id: u64) -> ReplicaKey {
        ReplicaKey { node_id, directory_id: Uuid::from_u128(7) }
    }

    #[test]
    fn only_an_elected_leader_serves_and_only_an_unused_id() {
        let admitted = ObserverAdmission {
            observer_id: 4,
            is_active_leader: true,
            vote: Vote::new_committed(3, 1),
            is_id_of_member: false,
            is_id_of_broker: false,
        };
        assert_eq!(admitted.decide(), Ok(admitted.vote));
        for (admission, status) in [
            (ObserverAdmission { is_active_leader: false, ..admitted }, PeerStatus::Refused),
            (ObserverAdmission { vote: Vote::new(4, 1), ..admitted }, PeerStatus::Refused),
            (ObserverAdmission { is_id_of_member: true, ..admitted }, PeerStatus::UnknownSender),
            (ObserverAdmission { is_id_of_broker: true, ..admitted }, PeerStatus::UnknownSender),
            (ObserverAdmission { observer_id: 1, ..admitted }, PeerStatus::UnknownSender),
        ] {
            assert_eq!(admission.decide(), Err(status));
        }
    }

    #[test]
    fn observer_was_caught_up_at_the_last_request_whose_end_it_has() {
        let (mut sessions, start) = (ObserverSessions::default(), Instant::now());
        for (second, next_index, committed_count, caught_up_second) in
            [(1, 0, 10, -1), (2, 10, 20, 1), (3, 19, 30, 1), (4, 30, 30, 4)]
        {
            let now = start + Duration::from_secs(second);
            sessions.note_request(key(4), next_index, committed_count, now).unwrap();
            let seconds = |time: Instant| (time - start).as_secs() as Millis;
            let rows = sessions.rows(seconds, |index| 2 * (index as Offset + 1));
            assert_eq!(
                (rows[0].end_offset, rows[0].last_fetch_ms, rows[0].last_caught_up_ms),
                (2 * next_index as Offset, second as Millis, caught_up_second)
            );
        }
    }

    #[test]
    fn limit_refuses_only_new_observers() {
        let (mut sessions, now) = (ObserverSessions::default(), Instant::now());
        let mut is_served = |id| sessions.note_request(key(id), 0, 0, now).is_ok();
        assert!((0..OBSERVERS_MAX as u64).all(&mut is_served));
        assert!(!is_served(OBSERVERS_MAX as u64));
        assert!(is_served(0));
    }

    #[test]
    fn session_ends_after_silence_or_when_the_id_is_taken() {
        for (seconds, is_admitted, ends) in
            [(299, true, false), (300, true, true), (0, false, true)]
        {
            let (mut sessions, start) = (ObserverSessions::default(), Instant::now());
            sessions.note_request(key(4), 0, 0, start).unwrap();
            sessions.expire(start + Duration::from_secs(seconds), |_| is_admitted);
            assert_eq!(sessions.is_empty(), ends);
        }
    }

    #[test]
    fn snapshot_is_kept_for_one_request_of_the_same_observer() {
        let (mut sessions, now) = (ObserverSessions::default(), Instant::now());
        sessions.note_request(key(4), 0, 9, now).unwrap();
        sessions.keep_snapshot(key(4), futures::stream::empty().boxed());
        let has_rest = |id| sessions.note_request(key(id), 0, 9, now).unwrap().is_some();
        assert_eq!([5, 4, 4].map(has_rest), [false, true, false]);
    }
}
