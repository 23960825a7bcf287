//! The observers that read the log, and their positions, as known to the leader of a term.
//!
//! Their times are monotonic, and become wall-clock times when they are read. So a step of the clock does not change their age.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use super::diverged_brokers::DivergedBrokers;
use yakt_core::base::ids::{BrokerId, Epoch, Millis, Offset, ReplicaState, Uuid};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Ticks;

/// An observer is forgotten after this much silence (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
pub(crate) const OBSERVER_SILENT_MS: i64 = 300_000;
/// Most observers that are remembered: far more than a cluster has. It limits the memory that invented ids
/// can take.
pub(crate) const OBSERVERS_MAX: usize = 10_000;
/// At that limit, requests of unknown observers start a search for silent ones at most this often.
const EXPIRY_CHECK_INTERVAL_MS: i64 = 1_000;

/// All observers of the current term, and the diverged brokers. Shared by all connections.
#[derive(Debug, Default)]
pub struct Observers {
    term_state: Mutex<Term>,
    diverged_brokers: DivergedBrokers,
}

#[derive(Debug, Default)]
struct Term {
    epoch: Epoch,
    observers: BTreeMap<(BrokerId, Uuid), Observer>,
    /// When silent observers were last searched for at the limit.
    last_expiry_check: Option<Ticks>,
    /// Both clocks at the newest fetch.
    clocks: (Ticks, Millis),
}

#[derive(Debug)]
struct Observer {
    end_offset: Offset,
    /// The end of the log at its previous fetch.
    previous_log_end: Offset,
    last_fetch_time: Ticks,
    last_caught_up_time: Option<Ticks>,
}

impl Observers {
    /// Records a valid fetch from `offset` in the term `epoch`, while the log ended at `end`
    /// (`ReplicaState.updateFollowerState`, 4.3.1).
    pub fn fetched(
        &self,
        epoch: Epoch,
        replica: (BrokerId, Uuid),
        offset: Offset,
        end: Offset,
        (now, now_ms): (Ticks, Millis),
    ) {
        let Some(mut term) = self.lock_term(epoch) else {
            // The Fetch was answered in an earlier term, whose positions are gone.
            return;
        };
        let Some(observer) = term.observer(replica, now) else {
            // Consumers are not listed, nor are observers beyond the limit.
            return;
        };
        let previous_fetch_time = observer.last_fetch_time;
        observer.last_fetch_time = now.max(previous_fetch_time);
        if offset >= end {
            observer.last_caught_up_time = Some(observer.last_fetch_time);
        } else if observer.previous_log_end > 0 && offset >= observer.previous_log_end {
            observer.last_caught_up_time = Some(previous_fetch_time);
        }
        observer.end_offset = offset;
        observer.previous_log_end = end;
        term.clocks = (now, now_ms);
        drop(term);
        self.diverged_brokers.remove(replica);
    }

    /// Whether this replica has fetched successfully in the term `epoch`.
    pub fn has_fetched(&self, epoch: Epoch, replica: (BrokerId, Uuid)) -> bool {
        self.lock_term(epoch).is_some_and(|term| {
            term.observers.get(&replica).is_some_and(|observer| observer.end_offset >= 0)
        })
    }

    /// The brokers whose logs have diverged from this one.
    pub fn diverged_brokers(&self) -> &DivergedBrokers {
        &self.diverged_brokers
    }

    /// All observers that fetched in the term `epoch`, ordered by id. Their times follow the wall clock of the newest fetch.
    pub fn rows(&self, epoch: Epoch, now: Ticks) -> Vec<ReplicaState> {
        let (fetch_time, fetch_ms) = self.lock().clocks;
        self.rows_at(epoch, (now, fetch_ms + now.ms_since(fetch_time)))
    }

    /// Works like `rows`, but by the present wall clock.
    pub(crate) fn rows_at(
        &self,
        epoch: Epoch,
        (now, now_ms): (Ticks, Millis),
    ) -> Vec<ReplicaState> {
        let Some(mut term) = self.lock_term(epoch) else {
            // A later term has begun.
            return Vec::new();
        };
        term.remove_expired(now);
        let wall_time = |time: Ticks| now_ms - now.ms_since(time);
        let states = term.observers.iter().map(|(&(id, directory_id), observer)| ReplicaState {
            id,
            directory_id,
            end_offset: observer.end_offset,
            last_fetch_ms: wall_time(observer.last_fetch_time),
            last_caught_up_ms: observer.last_caught_up_time.map_or(-1, wall_time),
        });
        states.filter(|state| state.end_offset >= 0).collect()
    }

    /// The observers of this term; a new term begins without any. `None` if the term is over: the request
    /// began before an election.
    fn lock_term(&self, epoch: Epoch) -> Option<MutexGuard<'_, Term>> {
        let mut term = self.lock();
        if epoch > term.epoch {
            *term = Term { epoch, ..Term::default() };
        }
        (term.epoch == epoch).then_some(term)
    }

    fn lock(&self) -> MutexGuard<'_, Term> {
        // A panic cannot leave an inconsistent state: every change is a sequence of simple assignments.
        lock(&self.term_state)
    }
}

impl Term {
    /// The entry of this replica. `None` for consumers, and for unknown observers at the limit.
    fn observer(&mut self, replica: (BrokerId, Uuid), now: Ticks) -> Option<&mut Observer> {
        let (id, _) = replica;
        if id.0 < 0 || (!self.observers.contains_key(&replica) && !self.has_capacity(now)) {
            return None;
        }
        Some(self.observers.entry(replica).or_insert(Observer {
            end_offset: -1,
            previous_log_end: -1,
            last_fetch_time: now,
            last_caught_up_time: None,
        }))
    }

    /// Whether another observer can be added.
    fn has_capacity(&mut self, now: Ticks) -> bool {
        let is_full = |term: &Self| term.observers.len() >= OBSERVERS_MAX;
        if is_full(self)
            && self
                .last_expiry_check
                .is_none_or(|last_check| now.ms_since(last_check) >= EXPIRY_CHECK_INTERVAL_MS)
        {
            self.last_expiry_check = Some(now);
            self.remove_expired(now);
        }
        !is_full(self)
    }

    fn remove_expired(&mut self, now: Ticks) {
        self.observers
            .retain(|_, observer| now.ms_since(observer.last_fetch_time) < OBSERVER_SILENT_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICA: (BrokerId, Uuid) = (BrokerId(1), Uuid::from_u128(7));

    fn clock_readings(ms: i64) -> (Ticks, Millis) {
        (Ticks(ms * 1000), ms)
    }

    #[test]
    fn observer_progress_matches_kafka() {
        let observers = Observers::default();
        let check = |offset, end, ms, expected: (Offset, Millis, Millis)| {
            observers.fetched(3, REPLICA, offset, end, clock_readings(ms));
            let rows = observers.rows(3, clock_readings(ms).0);
            let [row] = rows.as_slice() else { panic!("{rows:?}") };
            assert_eq!((row.end_offset, row.last_fetch_ms, row.last_caught_up_ms), expected);
        };
        check(0, 10, 100, (0, 100, -1));
        check(10, 12, 200, (10, 200, 100)); // it now has what was the end one fetch ago
        check(11, 13, 300, (11, 300, 100));
        check(13, 13, 400, (13, 400, 400));
        assert!(observers.has_fetched(3, REPLICA));
        assert!(observers.rows(4, clock_readings(500).0).is_empty(), "a new term knows nobody");
        assert!(!observers.has_fetched(3, REPLICA));
    }

    #[test]
    fn step_of_the_wall_clock_does_not_change_the_age_of_a_fetch() {
        for step_ms in [-600_000, 600_000] {
            let observers = Observers::default();
            let after_step = |ms: i64| (Ticks(ms * 1000), ms + step_ms);
            let ages_at = |ms| {
                let row = observers.rows_at(3, after_step(ms)).remove(0);
                [row.last_fetch_ms, row.last_caught_up_ms].map(|time| ms + step_ms - time)
            };
            observers.fetched(3, REPLICA, 10, 10, clock_readings(900_000));
            assert_eq!(ages_at(907_000), [7_000, 7_000]);
            observers.fetched(3, REPLICA, 10, 12, after_step(908_000));
            assert_eq!(ages_at(909_000), [1_000, 9_000]);
        }
    }

    #[test]
    fn fetch_from_older_term_is_ignored() {
        let observers = Observers::default();
        observers.fetched(4, REPLICA, 10, 10, clock_readings(0));
        observers.fetched(3, REPLICA, 5, 5, clock_readings(1));
        assert!(observers.rows(3, clock_readings(1).0).is_empty());
        assert_eq!(
            observers.rows(4, clock_readings(1).0).first().map(|row| row.end_offset),
            Some(10)
        );
    }

    #[test]
    fn expired_observers_and_consumers_are_not_listed() {
        let observers = Observers::default();
        observers.fetched(1, (BrokerId(-1), Uuid::nil()), 0, 1, clock_readings(0));
        observers.fetched(1, REPLICA, 0, 1, clock_readings(0));
        assert_eq!(observers.rows(1, clock_readings(OBSERVER_SILENT_MS - 1).0).len(), 1);
        assert!(observers.rows(1, clock_readings(OBSERVER_SILENT_MS).0).is_empty());
    }

    #[test]
    fn observer_count_is_bounded() {
        let observers = Observers::default();
        for id in 0..OBSERVERS_MAX as i32 + 10 {
            observers.fetched(1, (BrokerId(id), Uuid::nil()), 0, 1, clock_readings(0));
        }
        assert_eq!(observers.rows(1, clock_readings(0).0).len(), OBSERVERS_MAX);
    }

    #[test]
    fn expiry_checks_are_rate_limited_at_observer_limit() {
        let observers = Observers::default();
        for id in 0..OBSERVERS_MAX as i32 {
            observers.fetched(1, (BrokerId(id), Uuid::nil()), 0, 1, clock_readings(0));
        }
        let unknown_id = (BrokerId(1), Uuid::from_u128(7));
        let is_tracked_at = |ms| {
            observers.fetched(1, unknown_id, 0, 1, clock_readings(ms));
            observers.has_fetched(1, unknown_id)
        };
        let timeout_ms = OBSERVER_SILENT_MS;
        let results = [timeout_ms - 1, timeout_ms, timeout_ms - 1 + EXPIRY_CHECK_INTERVAL_MS]
            .map(is_tracked_at);
        assert_eq!(results, [false, false, true]);
    }
}
