//! Brings the timestamps of the log back to the present after a wrong clock has put them far into the future.
//!
//! No other batch is older than its predecessor. This one is, and all later batches continue from its time.

use super::{ActiveController, QuorumController, StepEffects, StepTime};
use crate::controller::batch_accumulator::BatchAccumulator;
use crate::controller::{BackgroundTask, RecordOrigin};
use yakt_core::records::NoOpRecord;

impl QuorumController {
    /// Proposes a NoOp record with the present time, if this node leads and the log is far ahead. `is_clock_reliable` is asked
    /// only then: a clock that is behind must not change the log's time.
    pub(crate) fn correct_log_time(
        &mut self,
        now: StepTime,
        is_clock_reliable: impl FnOnce() -> bool,
    ) -> Option<StepEffects> {
        let leader = self.leader.as_mut()?;
        let image = &leader.ahead_image;
        let is_due = image.is_log_time_far_after(now.millis)
            && !leader.is_resyncing()
            && leader.batch.is_none()
            && is_clock_reliable();
        if !is_due {
            // The next step checks again.
            return None;
        }
        tracing::warn!(
            "the timestamps of the log were {} s ahead of the clocks of the voters. From offset {} on, records have the \
             present time again; earlier ones keep their timestamps",
            image.last_time().saturating_sub(now.millis) / 1_000,
            image.end_offset()
        );
        leader.batch = Some(BatchAccumulator::begin_at_time(image, leader.epoch, now.millis));
        let mut effects = StepEffects::default();
        let mut controller =
            ActiveController { leader, node: &mut self.node, effects: &mut effects, now };
        let origin = RecordOrigin::background_task(BackgroundTask::Idle);
        if controller.propose_records(vec![NoOpRecord {}.into()], &[], &origin).is_ok() {
            controller.submit_batch();
        }
        Some(effects)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::controller::quorum_controller::ControllerEvent;
    use crate::controller::{ProposalOutcome, QuorumEvent};
    use yakt_core::base::time_and_random::{RandomSource, Ticks};
    use yakt_core::image::Image;
    use yakt_core::rules::activation_records::default_seeds;

    #[test]
    fn reliable_clock_brings_the_log_back_from_the_future() {
        const NOW: i64 = 1_800_000_000_000;
        const FUTURE: i64 = NOW + 3_600_000;
        let at = |millis, seconds: i64| StepTime { millis, ticks: Ticks(seconds * 1_000_000) };
        let mut controller =
            QuorumController::new(Arc::default(), default_seeds(30), RandomSource::seeded(1));
        let mut follower_image = Image::default();
        // Commits the proposals, because no idle record is written while one is in flight.
        let mut last_time = |effects: StepEffects, controller: &mut QuorumController, now| {
            assert!(!effects.proposals.is_empty());
            for proposal in effects.proposals {
                follower_image.apply_batch(&proposal.batch, &[]).unwrap();
                assert_eq!(follower_image, proposal.after);
                let (ticket, outcome) = (proposal.ticket, ProposalOutcome::Applied);
                controller
                    .step(ControllerEvent::Quorum(QuorumEvent::Outcome { ticket, outcome }), now);
            }
            follower_image.last_time()
        };
        let election = QuorumEvent::Leading { epoch: 1, image: Image::default() };
        let effects = controller.step(ControllerEvent::Quorum(election), at(FUTURE, 0));
        assert_eq!(last_time(effects, &mut controller, at(FUTURE, 0)), FUTURE);
        assert!(controller.correct_log_time(at(NOW, 1), || false).is_none());
        assert!(controller.correct_log_time(at(FUTURE - 50_000, 1), || true).is_none());
        let effects = controller.step(ControllerEvent::Tick, at(NOW, 1));
        assert_eq!(last_time(effects, &mut controller, at(NOW, 1)), FUTURE);
        let effects = controller.correct_log_time(at(NOW, 1), || true).unwrap();
        assert_eq!(last_time(effects, &mut controller, at(NOW, 1)), NOW);
        assert!(controller.correct_log_time(at(NOW, 2), || true).is_none());
        let effects = controller.step(ControllerEvent::Tick, at(NOW + 5_000, 7));
        assert_eq!(last_time(effects, &mut controller, at(NOW + 5_000, 7)), NOW + 5_000);
    }
}
