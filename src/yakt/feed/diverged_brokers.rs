//! Brokers whose metadata log holds records that were never committed in this quorum, and what an operator decided
//! about them.
//!
//! Controllers that start on an empty disk or on an older copy would tell brokers that topics are deleted. Brokers hold
//! the data and follow the metadata log, so a broker that diverges is not served (`fetch.rs`). It stays in this list,
//! also while it is silent, until its log agrees with this one or an operator admits it (`yakt let-go`).
//! `rules/brokers/block_registration_on_divergence.rs` decides which brokers can register meanwhile. After an election the new leader learns
//! of a diverged broker from its next Fetch.
//!
//! This file also notes brokers that insist on a later epoch than the leader's. They follow no leader until there is a
//! later one, so the quorum skips past that epoch.
//!
//! The comparison of logs works because no epoch is used twice, not even if a quorum is created again under the same
//! cluster id (`quorum/membership/skip_used_terms.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use tokio::sync::watch;

use super::fetch::DivergenceStatus;
use yakt_core::base::ids::{BrokerId, DivergedBroker, Epoch, Uuid};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Ticks;

/// Most diverged brokers, and most admitted ones, that are remembered. Far more than a cluster has.
const TRACKED_MAX: usize = 10_000;
/// A broker that reports a later epoch for at least this long did not learn it from a current leader.
const CLAIMED_MS_MIN: i64 = 2_000;
/// A broker that has not reported the epoch for this long has found a leader.
const CLAIM_SILENT_MS_MAX: i64 = 1_500;

/// A replica: a broker and its metadata directory.
type Replica = (BrokerId, Uuid);

/// The diverged brokers that this node knows, and the admitted ones.
#[derive(Debug, Default)]
pub struct DivergedBrokers {
    state: Mutex<DivergenceState>,
    epoch_to_exceed: watch::Sender<Epoch>,
}

#[derive(Debug, Default)]
struct DivergenceState {
    diverged_brokers: BTreeMap<Replica, DivergedBroker>,
    admitted_replicas: BTreeSet<Replica>,
    later_epoch_claim: Option<LaterEpochClaim>,
}

/// An epoch later than the leader's that brokers report.
#[derive(Clone, Copy, Debug)]
struct LaterEpochClaim {
    epoch: Epoch,
    first_report_time: Ticks,
    last_report_time: Ticks,
}

impl DivergedBrokers {
    /// Whether this replica is diverged, or was admitted.
    pub(crate) fn status(&self, replica: Replica) -> DivergenceStatus {
        let state = lock(&self.state);
        if state.admitted_replicas.contains(&replica) {
            DivergenceStatus::Admitted
        } else if state.diverged_brokers.contains_key(&replica) {
            DivergenceStatus::Blocked
        } else {
            DivergenceStatus::NotDiverged
        }
    }

    /// Records a diverged broker. Returns whether that is new information.
    pub fn add(&self, diverged_broker: DivergedBroker) -> bool {
        let mut state = lock(&self.state);
        let replica = (diverged_broker.broker, diverged_broker.directory_id);
        let is_full = state.diverged_brokers.len() >= TRACKED_MAX;
        let Some(existing_entry) = state.diverged_brokers.get_mut(&replica) else {
            if !is_full {
                state.diverged_brokers.insert(replica, diverged_broker);
            }
            return !is_full;
        };
        // Only the log after the divergence can have grown meanwhile, so the lowest offset stays right.
        let updated_entry = DivergedBroker {
            divergence_offset: diverged_broker
                .divergence_offset
                .min(existing_entry.divergence_offset),
            ..diverged_broker
        };
        let has_changed = *existing_entry != updated_entry;
        *existing_entry = updated_entry;
        has_changed
    }

    /// Removes this replica, because its log agrees with this one.
    pub(crate) fn remove(&self, replica: Replica) {
        let mut state = lock(&self.state);
        state.diverged_brokers.remove(&replica);
        state.admitted_replicas.remove(&replica);
    }

    /// Admits this replica, because an operator has accepted that some of its replicas become stray.
    pub fn allow_registration(&self, replica: Replica) {
        let mut state = lock(&self.state);
        state.diverged_brokers.retain(|(broker, _), _| *broker != replica.0);
        if state.admitted_replicas.len() < TRACKED_MAX {
            state.admitted_replicas.insert(replica);
        }
    }

    /// All diverged brokers, ordered by id.
    pub(crate) fn all(&self) -> Vec<DivergedBroker> {
        lock(&self.state).diverged_brokers.values().copied().collect()
    }

    /// Records that a broker sends requests with this epoch, although the leader's is earlier.
    pub(crate) fn report_later_epoch(&self, epoch: Epoch, now: Ticks) {
        let mut state = lock(&self.state);
        let previous_claim = state.later_epoch_claim.filter(|claim| {
            claim.epoch == epoch && now.ms_since(claim.last_report_time) <= CLAIM_SILENT_MS_MAX
        });
        let first_report_time = previous_claim.map_or(now, |claim| claim.first_report_time);
        state.later_epoch_claim =
            Some(LaterEpochClaim { epoch, first_report_time, last_report_time: now });
        if now.ms_since(first_report_time) >= CLAIMED_MS_MIN {
            state.later_epoch_claim = None;
            drop(state);
            self.epoch_to_exceed.send_replace(epoch);
        }
    }

    /// Epochs that brokers keep reporting although the quorum is in an earlier one. They follow no leader
    /// until there is a later epoch.
    pub(crate) fn later_epoch(&self) -> watch::Receiver<Epoch> {
        self.epoch_to_exceed.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: Uuid = Uuid::from_u128(7);

    fn diverged_broker(broker: i32, end_offset: i64) -> DivergedBroker {
        let broker = BrokerId(broker);
        DivergedBroker {
            broker,
            directory_id: DIRECTORY,
            end_offset,
            last_epoch: 3,
            divergence_offset: 5,
        }
    }

    #[test]
    fn diverged_broker_is_tracked_until_removed_or_admitted() {
        let diverged_brokers = DivergedBrokers::default();
        assert!(diverged_brokers.add(diverged_broker(1, 9)));
        assert!(
            !diverged_brokers.add(DivergedBroker { divergence_offset: 6, ..diverged_broker(1, 9) }),
            "no news"
        );
        assert!(diverged_brokers.add(diverged_broker(1, 10)));
        assert!(diverged_brokers.add(diverged_broker(2, 9)));
        let status = |broker| diverged_brokers.status((BrokerId(broker), DIRECTORY));
        assert_eq!(
            [1, 2, 3].map(status),
            [DivergenceStatus::Blocked, DivergenceStatus::Blocked, DivergenceStatus::NotDiverged]
        );
        // Another directory id means another disk, which does not hold the data of the old one.
        diverged_brokers.remove((BrokerId(1), Uuid::from_u128(8)));
        assert_eq!(diverged_brokers.all().len(), 2);
        diverged_brokers.remove((BrokerId(1), DIRECTORY));
        diverged_brokers.allow_registration((BrokerId(2), DIRECTORY));
        assert_eq!(
            [1, 2, 3].map(status),
            [
                DivergenceStatus::NotDiverged,
                DivergenceStatus::Admitted,
                DivergenceStatus::NotDiverged
            ]
        );
        assert!(diverged_brokers.all().is_empty());
        diverged_brokers.remove((BrokerId(2), DIRECTORY));
        assert_eq!(status(2), DivergenceStatus::NotDiverged);
    }

    #[test]
    fn higher_epoch_from_broker_counts_only_after_repeated_reports() {
        let diverged_brokers = DivergedBrokers::default();
        let epoch_to_exceed = |claims: &[(Epoch, i64)]| {
            claims.iter().for_each(|(epoch, ms)| {
                diverged_brokers.report_later_epoch(*epoch, Ticks(ms * 1_000))
            });
            *diverged_brokers.later_epoch().borrow()
        };
        assert_eq!(epoch_to_exceed(&[(9, 0), (9, 500), (9, 1_000)]), 0);
        assert_eq!(
            epoch_to_exceed(&[(9, 9_000), (8, 10_000), (9, 11_000)]),
            0,
            "it was silent, and changed its mind"
        );
        assert_eq!(epoch_to_exceed(&[(9, 12_000), (9, 13_000)]), 9);
    }
}
