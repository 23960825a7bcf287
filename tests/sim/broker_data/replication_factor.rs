//! Changes of the replication factor before, between and after the faults of the other schedules.

use yakt_core::api::yakt_only::MovesAction;
use yakt_core::base::time_and_random::RandomSource;
use yakt_core::image::{Image, PartitionView};
use yakt_core::rules::stored_state::move_intent::MoveIntent;
use yakt_core::rules::stored_state::move_throttles;

use super::checks::Invariant;
use super::cluster::{Cluster, Variant};
use super::round_range;
use super::schedule::{Fault, FaultEvent, Schedule, Target};

/// The topic and its new factor. The `broker` of the event selects one.
const CHANGES: [(&str, i16); 4] = [("one", 3), ("two", 1), ("two", 3), ("three", 2)];
/// The request comes this long after a fault: at once, within a heartbeat interval, or within a session.
const GAPS_MS: [i64; 4] = [-1_000, 0, 1_000, 4_000];
/// One of this many pairs of faults gets a change.
const PAIRS_PER_CHANGE: usize = 8;
const SEEDED_SCHEDULES: u64 = 60;

/// The change that the operator wants.
#[derive(Default)]
pub(super) struct FactorRequest {
    change: Option<(&'static str, i16)>,
    /// When a controller accepted it.
    stored_at_ms: Option<i64>,
    has_ended: bool,
}

impl FactorRequest {
    pub(super) fn begin(&mut self, change: usize) {
        *self = Self { change: Some(CHANGES[change]), ..Self::default() };
    }

    pub(super) fn is_done(&self) -> bool {
        self.change.is_none() || self.has_ended
    }
}

impl Cluster {
    /// Sends the request until it is stored, and runs rounds until it has ended without a throttle.
    pub(super) fn run_factor_change(&mut self) {
        let request = &self.operator.factor_request;
        let Some((topic, factor)) = request.change.filter(|_| !request.has_ended) else { return };
        if request.stored_at_ms.is_none() {
            let topics = vec![topic.to_owned()];
            let action = MovesAction::ChangeReplicationFactor {
                topics,
                factor,
                allows_fewer_racks: false,
                is_forced: true,
            };
            self.request_moves(action);
            let is_stored = !MoveIntent::of(&self.image).factors.is_empty();
            self.operator.factor_request.stored_at_ms = is_stored.then_some(self.now_ms);
        }
        let (round, _) = self.next_move_round();
        self.send_request(Box::new(round), 0);
        self.operator.factor_request.has_ended =
            self.operator.factor_request.stored_at_ms.is_some()
                && MoveIntent::of(&self.image).factors.is_empty()
                && !move_throttles::has_rates(&self.image);
    }

    /// A lower factor must not leave a partition to a broker that had failed before the operator requested it.
    pub(super) fn check_lower_factor(
        &mut self,
        partition: PartitionView<'_>,
        image_before: &Image,
    ) {
        let old_partition = image_before.partition(partition.topic_id(), partition.index());
        let is_lowered = old_partition.is_some_and(|old_partition| {
            !old_partition.is_reassigning()
                && old_partition.replica_count() > partition.replica_count()
        });
        let Some(stored_at_ms) = self.operator.factor_request.stored_at_ms.filter(|_| is_lowered)
        else {
            return;
        };
        for id in partition.replicas().iter() {
            let failed_at_ms = self.brokers[id.0 as usize].failed_at_ms;
            if !partition.is_in_sync(*id)
                || failed_at_ms.is_some_and(|failed_ms| failed_ms < stored_at_ms)
            {
                let text =
                    format!("at {} ms {partition:?} is left to broker {}", self.now_ms, id.0);
                self.checks.violations.push((Invariant::FailureOrder, text));
            }
        }
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn replication_factor_change_under_faults_keeps_invariants() {
    for round in round_range() {
        let random = RandomSource::seeded(round);
        let pairs =
            Schedule::all_fault_pairs(round).filter(|_| random.below(PAIRS_PER_CHANGE) == 0);
        let mut completed_counts = [0; CHANGES.len()];
        for mut schedule in
            pairs.chain((0..SEEDED_SCHEDULES).map(|index| Schedule::from_seed(round, index)))
        {
            let (change, preceding_event) =
                (random.below(CHANGES.len()), random.below(schedule.events.len()));
            let at_ms =
                schedule.events[preceding_event].at_ms + GAPS_MS[random.below(GAPS_MS.len())];
            schedule.events.push(FaultEvent {
                at_ms,
                fault: Fault::ReplicationFactor,
                broker: change,
                target: Target::Broker,
                duration_ms: 0,
            });
            schedule.events.sort_by_key(|event| event.at_ms);
            let cluster = Cluster::run_and_check(&schedule, Variant::Product);
            // The request ends when its topic is deleted.
            if schedule.events.iter().all(|event| event.fault != Fault::Restore) {
                let (topic, factor) = CHANGES[change];
                let mut partitions =
                    cluster.image.topic_by_name(topic).expect("it is not deleted").partitions();
                assert!(
                    partitions.all(|partition| partition.replica_count() == factor as usize),
                    "{schedule:?}"
                );
                completed_counts[change] += 1;
            }
        }
        assert!(completed_counts.iter().all(|count| *count > 0), "{completed_counts:?}");
    }
}
