//! After a proposal was not applied, the leader stops deciding until a barrier gives it the committed image.

use super::ActiveController;
use yakt_core::base::ids::Epoch;
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::image::{Image, PartitionCursor};
use yakt_core::rules::LeaderSoftState;

/// Pause between two attempts to pass the barrier.
const BARRIER_RETRY_MS: i64 = 20;

/// The state of a leader that has stopped deciding.
pub(super) struct Resync {
    pub(super) is_barrier_requested: bool,
    pub(super) retry_at: Ticks,
    pub(super) resign_at: Ticks,
    /// Whether the time limit has passed once. Leadership was offered to other voters then, and requests no
    /// longer wait.
    pub(super) has_timed_out: bool,
}

impl ActiveController<'_> {
    /// Stops deciding until the committed image is known.
    pub(super) fn begin_resync(&mut self) {
        if !self.leader.is_resyncing() {
            let time_limit_ms = 2 * self.node.settings.raft_election_max_ms as i64;
            self.leader.pending_resync = Some(Resync {
                is_barrier_requested: false,
                retry_at: self.now.ticks,
                resign_at: self.now.ticks.plus_ms(time_limit_ms),
                has_timed_out: false,
            });
        }
    }

    /// Asks for a barrier once no proposal is in flight.
    pub(super) fn continue_resync(&mut self) {
        if let Some(pending_resync) = &mut self.leader.pending_resync
            && self.leader.deferred_responses.is_empty()
            && !pending_resync.is_barrier_requested
            && pending_resync.retry_at <= self.now.ticks
        {
            pending_resync.is_barrier_requested = true;
            self.effects.barrier = Some(self.leader.epoch);
        }
    }

    pub(super) fn on_barrier(&mut self, epoch: Epoch, image: Option<Image>) {
        if !self.leader.is_awaiting_barrier(epoch) {
            // It answers a request of an earlier term.
            return;
        }
        let Some(image) = image else {
            // No majority responded. Retry after a pause; after the time limit, leadership is offered to
            // other voters.
            if let Some(pending_resync) = &mut self.leader.pending_resync {
                pending_resync.is_barrier_requested = false;
                pending_resync.retry_at = self.now.ticks.plus_ms(BARRIER_RETRY_MS);
            }
            return;
        };
        let had_timed_out = self
            .leader
            .pending_resync
            .take()
            .is_some_and(|pending_resync| pending_resync.has_timed_out);
        self.leader.run_number += 1;
        self.leader.ahead_image = image;
        // Multi-batch operations begin again from the committed image: the broker is still silent, or repeats
        // its request.
        for waiting_request in self.leader.operations.cancel_all(&mut self.leader.soft_state) {
            self.effects.refuse_request(waiting_request, refusal::outcome_unknown());
        }
        // Soft state can depend on records that were not committed, such as a registration or a block of
        // producer ids. Heartbeats remain valid, unless this node has sent brokers to other controllers
        // meanwhile.
        self.leader.soft_state = if had_timed_out {
            LeaderSoftState::begin(&self.leader.ahead_image, self.now.ticks)
        } else {
            self.leader.soft_state.resync(&self.leader.ahead_image, self.now.ticks)
        };
        // The dropped operations may have left partitions without a leader.
        self.leader
            .schedule
            .note_leaderless_elections(Some(PartitionCursor::default()), self.now.ticks);
        tracing::warn!(
            epoch,
            run = self.leader.run_number,
            "resynchronized with the committed log; accepting requests again"
        );
        self.begin_term();
    }

    /// No majority responds, so proposals in flight may never end. The time limit of the resync ends at once.
    pub(super) fn on_majority_unreachable(&mut self, epoch: Epoch) {
        if self.leader.epoch != epoch {
            // The event is about an earlier term.
            return;
        }
        self.begin_resync();
        if let Some(pending_resync) = &mut self.leader.pending_resync
            && !pending_resync.has_timed_out
        {
            pending_resync.resign_at = self.now.ticks;
            self.resign_if_stuck();
        }
    }

    /// If the resync exceeds its time limit, offers leadership to other voters and fails all waiting requests
    /// with an unknown outcome.
    pub(super) fn resign_if_stuck(&mut self) {
        let Some(pending_resync) =
            self.leader.pending_resync.as_mut().filter(|resync| resync.resign_at <= self.now.ticks)
        else {
            // The resync still has time.
            return;
        };
        let time_limit_ms = 2 * self.node.settings.raft_election_max_ms as i64;
        pending_resync.resign_at = self.now.ticks.plus_ms(time_limit_ms);
        pending_resync.has_timed_out = true;
        self.effects.resign = Some(self.leader.epoch);
        for waiting_request in self.leader.take_waiting_requests() {
            self.effects.refuse_request(waiting_request, refusal::outcome_unknown());
        }
    }
}
