//! After a proposal was not applied, the leader stops deciding until a barrier gives it the committed image.

use super::{LeaderState, QuorumController, StepEffects, StepTime};
use crate::ids::Epoch;
use crate::image::{Image, PartitionCursor};
use crate::refusal;
use crate::rules::LeaderSoftState;
use crate::time_and_random::Ticks;

/// Pause between two attempts to pass the barrier.
const BARRIER_RETRY_MS: i64 = 20;

/// The state of a leader that has stopped deciding.
pub(super) struct Resync {
    pub(super) barrier_requested: bool,
    pub(super) retry_at: Ticks,
    pub(super) resign_at: Ticks,
    /// Whether the time limit has passed once. Leadership was offered to other voters then, and requests no
    /// longer wait.
    pub(super) timed_out: bool,
}

impl QuorumController {
    /// Stops deciding until the committed image is known.
    pub(super) fn begin_resync(&mut self, now: StepTime) {
        let Some(leader) = &mut self.leader else { return };
        if leader.pending_resync.is_none() {
            let time_limit_ms = 2 * self.node.settings.raft_election_max_ms as i64;
            leader.pending_resync = Some(Resync {
                barrier_requested: false,
                retry_at: now.ticks,
                resign_at: now.ticks.plus_ms(time_limit_ms),
                timed_out: false,
            });
        }
    }

    /// Asks for a barrier once no proposal is in flight.
    pub(super) fn continue_resync(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(leader) = &mut self.leader else { return };
        if let Some(pending_resync) = &mut leader.pending_resync
            && leader.deferred.is_empty()
            && !pending_resync.barrier_requested
            && pending_resync.retry_at <= now.ticks
        {
            pending_resync.barrier_requested = true;
            effects.barrier = Some(leader.epoch);
        }
    }

    pub(super) fn on_barrier(
        &mut self,
        epoch: Epoch,
        image: Option<Image>,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let Some(leader) = &mut self.leader else { return };
        if leader.epoch != epoch || leader.pending_resync.is_none() {
            return;
        }
        let Some(image) = image else {
            // No majority responded. Retry after a pause; after the time limit, leadership is offered to
            // other voters.
            if let Some(pending_resync) = &mut leader.pending_resync {
                pending_resync.barrier_requested = false;
                pending_resync.retry_at = now.ticks.plus_ms(BARRIER_RETRY_MS);
            }
            return;
        };
        if image.features().handed_over_by().is_some() {
            self.drop_leader_state(effects);
            return self.stop_after_migration();
        }
        let had_timed_out =
            leader.pending_resync.take().is_some_and(|pending_resync| pending_resync.timed_out);
        leader.run += 1;
        leader.ahead = image;
        // Multi-batch operations begin again from the committed image: the broker is still silent, or repeats
        // its request.
        for waiting in leader.operations.cancel_all(&mut leader.soft_state) {
            effects.refuse(waiting, refusal::outcome_unknown());
        }
        // Soft state can depend on records that were not committed, such as a registration or a block of
        // producer ids. Heartbeats remain valid, unless this node has sent brokers to other controllers
        // meanwhile.
        leader.soft_state = if had_timed_out {
            LeaderSoftState::begin(&leader.ahead, now.ticks)
        } else {
            leader.soft_state.resync(&leader.ahead, now.ticks)
        };
        // The dropped operations may have left partitions without a leader.
        leader.schedule.note_leaderless_elections(Some(PartitionCursor::default()), now.ticks);
        tracing::warn!(
            epoch,
            run = leader.run,
            "resynchronized with the committed log; accepting requests again"
        );
        self.begin_term(now, effects);
    }

    /// No majority responds, so proposals in flight may never end. The time limit of the resync ends at once.
    pub(super) fn on_out_of_contact(
        &mut self,
        epoch: Epoch,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        if self.leader.as_ref().is_none_or(|leader| leader.epoch != epoch) {
            return;
        }
        self.begin_resync(now);
        if let Some(LeaderState { pending_resync: Some(pending_resync), .. }) = &mut self.leader
            && !pending_resync.timed_out
        {
            pending_resync.resign_at = now.ticks;
            self.resign_if_stuck(now, effects);
        }
    }

    /// If the resync exceeds its time limit, offers leadership to other voters and fails all waiting requests
    /// with an unknown outcome.
    pub(super) fn resign_if_stuck(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(leader) = &mut self.leader else { return };
        let Some(pending_resync) =
            leader.pending_resync.as_mut().filter(|resync| resync.resign_at <= now.ticks)
        else {
            return;
        };
        let time_limit_ms = 2 * self.node.settings.raft_election_max_ms as i64;
        pending_resync.resign_at = now.ticks.plus_ms(time_limit_ms);
        pending_resync.timed_out = true;
        effects.resign = Some(leader.epoch);
        for waiting in leader.take_waiting() {
            effects.refuse(waiting, refusal::outcome_unknown());
        }
    }
}
