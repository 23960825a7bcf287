//! Demotions, restarts after `--if-can-stop`, their invariants, and pairs of the controller's own operations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;

use yakt_core::api::yakt_only::{MaintenanceAction, MaintenanceRequest, YaktResponse};
use yakt_core::api::{AnyResponse, AnyWriteRequest};
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::base::refusal::Refusal;
use yakt_core::image::{Image, PartitionView};
use yakt_core::rules::maintenance::broker_reliability::RequestMark;
use yakt_core::rules::maintenance::demotions::{DemotionState, Demotions};
use yakt_core::rules::{Decision, DecisionContext};

use super::checks::Invariant;
use super::cluster::{Cluster, Defect, HEARTBEAT_INTERVAL_MS, Variant};
use super::replication::{PartitionKey, partition_key};
use super::round_range;
use super::schedule::{Fault, FaultEvent, Schedule};
use super::topics::TopicSpec;

/// A demoted broker leads for at most this long beside a healthy replica in sync.
const TRANSFER_MS_MAX: i64 = 3 * HEARTBEAT_INTERVAL_MS;
/// A check waits this long for the heartbeats of the brokers.
const REPORTS_WAIT_MS: i64 = HEARTBEAT_INTERVAL_MS + 1_000;

#[derive(Default)]
pub(super) struct Maintenance {
    /// The next step for each broker, and how long its demotion lasts.
    steps: BTreeMap<BrokerId, (MaintenanceStep, i64)>,
    /// Since when the leadership of each partition could have moved from one broker to another.
    overdue_since_ms: BTreeMap<(PartitionKey, BrokerId, BrokerId), i64>,
    /// The brokers that have had a yes, and whose demotions are not cancelled yet.
    approved_brokers: BTreeSet<BrokerId>,
    /// Whether a broker without a yes has stopped. A yes promises nothing about that.
    has_seen_failure: bool,
}

#[derive(Clone, Copy)]
pub(super) enum MaintenanceStep {
    Demote,
    DemoteIfCanStop,
    /// The request has arrived, and waits for heartbeats.
    AwaitReports {
        arrival: RequestMark,
        arrived_at_ms: i64,
    },
    Restart,
    Cancel {
        at_ms: i64,
    },
}

type Decide = dyn Fn(&DecisionContext<'_>) -> Result<Decision<()>, Refusal> + Send;

/// A decision of an operation, which has no request of its own.
struct DecisionRequest(Box<Decide>);

impl AnyWriteRequest for DecisionRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
        Ok((self.0)(ctx)?.map(|()| Box::new(YaktResponse::Nothing) as Box<dyn AnyResponse>))
    }

    fn refuse(&self, _refusal: &Refusal) -> Box<dyn AnyResponse> {
        Box::new(YaktResponse::Nothing)
    }
    fn needs_confirmation(&self) -> bool {
        false
    }
}

impl Maintenance {
    pub(super) fn begin(&mut self, broker: usize, first_step: MaintenanceStep, duration_ms: i64) {
        self.steps.entry(BrokerId(broker as i32)).or_insert((first_step, duration_ms));
    }

    pub(super) fn is_done(&self) -> bool {
        self.steps.is_empty()
    }
}

impl Cluster {
    /// Continues the maintenance of each broker. A request that fails is repeated in the next round.
    pub(super) fn run_maintenance(&mut self) {
        self.maintenance.has_seen_failure |= self.brokers.iter().any(|broker| {
            !broker.is_healthy(self.now_ms)
                && !self.maintenance.approved_brokers.contains(&broker.id)
        });
        for (broker, (step, duration_ms)) in std::mem::take(&mut self.maintenance.steps) {
            let cancel = MaintenanceStep::Cancel { at_ms: self.now_ms + duration_ms };
            let next_step = match step {
                MaintenanceStep::Demote
                    if self.request_maintenance(broker, MaintenanceAction::Demote, None) =>
                {
                    cancel
                }
                MaintenanceStep::DemoteIfCanStop => self
                    .decide(|ctx| Ok(Decision::answer(RequestMark::now(ctx))))
                    .map_or(step, |arrival| MaintenanceStep::AwaitReports {
                        arrival,
                        arrived_at_ms: self.now_ms,
                    }),
                MaintenanceStep::AwaitReports { arrival, arrived_at_ms } => {
                    if self.demote_if_can_stop(broker, arrival, arrived_at_ms) {
                        MaintenanceStep::Restart
                    } else if arrived_at_ms + REPORTS_WAIT_MS <= self.now_ms {
                        MaintenanceStep::DemoteIfCanStop
                    } else {
                        step
                    }
                }
                MaintenanceStep::Restart => {
                    self.brokers[broker.0 as usize].begin_shutdown(self.now_ms);
                    cancel
                }
                MaintenanceStep::Cancel { at_ms } if at_ms <= self.now_ms => {
                    if Demotions::of(&self.image).state(broker) == DemotionState::None {
                        self.maintenance.approved_brokers.remove(&broker);
                        continue;
                    }
                    self.maintenance.approved_brokers.remove(&broker);
                    self.request_maintenance(broker, MaintenanceAction::Cancel, None);
                    step
                }
                _ => step,
            };
            self.maintenance.steps.insert(broker, (next_step, duration_ms));
        }
        self.check_demoted_leaders();
    }

    /// Lets the controller make this decision. `None` if there is no controller, or if the decision is a refusal.
    pub(super) fn decide<T: Send + 'static>(
        &mut self,
        decide: impl Fn(&DecisionContext<'_>) -> Result<Decision<T>, Refusal> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = mpsc::channel();
        let request = DecisionRequest(Box::new(move |ctx| {
            Ok(decide(ctx)?.map(|value| sender.send(value).expect("the receiver waits")))
        }));
        self.send_request(Box::new(request), 0)?;
        receiver.try_recv().ok()
    }

    fn request_maintenance(
        &mut self,
        broker: BrokerId,
        action: MaintenanceAction,
        arrival: Option<RequestMark>,
    ) -> bool {
        let request = MaintenanceRequest {
            is_strict: false,
            ..MaintenanceRequest::new(vec![broker.0], action)
        };
        let refusal = self.decide(move |ctx| {
            request.change_demotions(ctx, arrival.unwrap_or_else(|| RequestMark::now(ctx)))
        });
        let is_accepted = refusal == Some(None);
        self.log_event(format!("{action:?} of broker {}: {is_accepted}", broker.0));
        is_accepted
    }

    /// After a yes, each partition of the broker keeps its minimum, or all its other replicas, without the demoted brokers and
    /// those that had failed before the request.
    fn demote_if_can_stop(
        &mut self,
        broker: BrokerId,
        arrival: RequestMark,
        arrived_at_ms: i64,
    ) -> bool {
        let action = if self.has_defect(Defect::SkipsStopCheck) {
            MaintenanceAction::Demote
        } else {
            MaintenanceAction::DemoteIfCanStop(Uuid::from_u128(self.now_ms as u128))
        };
        if !self.request_maintenance(broker, action, Some(arrival)) {
            return false;
        }
        self.maintenance.approved_brokers.insert(broker);
        let demotions = Demotions::of(&self.image);
        let remains = |id: &&BrokerId| {
            let failed_at_ms = self.brokers[id.0 as usize].failed_at_ms;
            !demotions.is_demoted(**id) && failed_at_ms.is_none_or(|time| time >= arrived_at_ms)
        };
        let partitions = self.image.partitions();
        for partition in partitions
            .filter(|partition| partition.leader().is_some() && partition.is_in_sync(broker))
        {
            let remaining_count = match partition.isr().iter().filter(remains).count() {
                0 => partition.elr().iter().filter(remains).count(),
                count => count,
            };
            if remaining_count < required_replica_count(partition) {
                let text = format!("at {} ms {broker:?} may stop: {partition:?}", self.now_ms);
                self.checks.violations.push((Invariant::StopKeepsMinimum, text));
            }
        }
        true
    }

    /// Whether this broker runs, and has had the time to report that it applies metadata.
    fn is_fit_to_lead(&self, id: BrokerId) -> bool {
        let broker = &self.brokers[id.0 as usize];
        broker.failed_at_ms.is_none()
            && broker.stalled_until_ms + HEARTBEAT_INTERVAL_MS < self.now_ms
    }

    /// Checks that leadership leaves demoted brokers.
    fn check_demoted_leaders(&mut self) {
        let overdue_before = std::mem::take(&mut self.maintenance.overdue_since_ms);
        let image = self.image.clone();
        let demotions = Demotions::of(&image);
        for partition in image.partitions() {
            let Some(leader) = partition.leader().filter(|id| demotions.is_demoted(*id)) else {
                continue;
            };
            for successor in leader_candidates(&image, partition) {
                if !self.is_fit_to_lead(successor) {
                    continue;
                }
                let key = (partition_key(partition), leader, successor);
                let since_ms = overdue_before
                    .get(&key)
                    .map_or(self.now_ms, |since_ms| self.elected_at_ms.max(*since_ms));
                self.maintenance.overdue_since_ms.insert(key, since_ms);
                let last_heartbeat_ms = self.brokers[successor.0 as usize].last_heartbeat_ms;
                if last_heartbeat_ms - since_ms > TRANSFER_MS_MAX {
                    let text =
                        format!("at {} ms {leader:?} still leads {partition:?}", self.now_ms);
                    self.checks.violations.push((Invariant::DemotedBrokerComesLast, text));
                }
            }
        }
    }

    /// A move must not leave a partition to the brokers that have had a yes.
    fn check_approved_stops(
        &mut self,
        old_partition: PartitionView<'_>,
        new_partition: PartitionView<'_>,
    ) {
        let stays = |id: &&BrokerId| !self.maintenance.approved_brokers.contains(*id);
        if !self.maintenance.has_seen_failure
            && new_partition.replica_count() < old_partition.replica_count()
            && new_partition.replicas().iter().filter(stays).count()
                < required_replica_count(new_partition)
        {
            let text = format!("at {} ms a move ends a yes: {new_partition:?}", self.now_ms);
            self.checks.violations.push((Invariant::StopKeepsMinimum, text));
        }
    }

    /// Checks the replicas of a changed partition, and its new leader if it has one.
    pub(super) fn check_election(
        &mut self,
        old_partition: PartitionView<'_>,
        new_partition: PartitionView<'_>,
    ) {
        self.check_approved_stops(old_partition, new_partition);
        let Some(leader) = new_partition.leader().filter(|id| Some(*id) != old_partition.leader())
        else {
            return;
        };
        let text = || format!("at {} ms {old_partition:?} becomes {new_partition:?}", self.now_ms);
        let is_safe = old_partition.is_in_sync(leader)
            || self.checks.is_leader_changing_isr
            || new_partition.isr_count() == 1 && old_partition.elr().contains(&leader);
        if !is_safe {
            self.checks.violations.push((Invariant::ElectionIsSafe, text()));
        }
        // A demotion does not replace a working leader by a broker that would not learn of its election.
        let successor = &self.brokers[leader.0 as usize];
        let is_missed = |id: BrokerId| {
            new_partition.is_in_sync(id)
                && Demotions::of(&self.image).is_demoted(id)
                && successor
                    .process
                    .as_ref()
                    .is_some_and(|process| !Demotions::of(&process.image).is_demoted(id))
        };
        if successor.stalled_until_ms > self.now_ms && old_partition.leader().is_some_and(is_missed)
        {
            self.checks.violations.push((Invariant::ElectionIsSafe, text()));
        }
        // Brokers that are fenced in the same batch are still active in the image.
        let is_healthy = |id: BrokerId| self.is_fit_to_lead(id);
        if Demotions::of(&self.image).is_demoted(leader)
            && leader_candidates(&self.image, new_partition).into_iter().any(is_healthy)
        {
            self.checks.violations.push((Invariant::DemotedBrokerComesLast, text()));
        }
    }
}

/// The replicas that a partition must keep during a stop: its minimum, or all but one.
fn required_replica_count(partition: PartitionView<'_>) -> usize {
    TopicSpec::of(partition).min_isr.min(partition.replica_count() - 1)
}

/// The replicas in sync whose brokers are active and not demoted, and have the replica's directory.
fn leader_candidates(image: &Image, partition: PartitionView<'_>) -> Vec<BrokerId> {
    let mut isr = partition.isr().to_vec();
    isr.retain(|id| {
        let directory = partition.to_owned().directory(*id);
        let is_usable = image.broker(*id).is_some_and(|broker| {
            broker.is_active() && directory.is_some_and(|dir| broker.log_dirs.contains(&dir))
        });
        is_usable && !Demotions::of(image).is_demoted(*id)
    });
    isr
}

/// Runs these operations and faults, each with its broker, at this distance from each other.
fn run_in_sequence(round: u64, steps: &[(Fault, usize)], gap_ms: i64) {
    let mut schedule = Schedule::single_fault(round, Fault::Demotion);
    let first_event = schedule.events[0];
    let event = |(position, &(fault, broker)): (i64, &(Fault, usize))| FaultEvent {
        at_ms: first_event.at_ms + position * gap_ms,
        fault,
        broker,
        ..first_event
    };
    schedule.events = (0..).zip(steps).map(event).collect();
    Cluster::run_and_check(&schedule, Variant::Product);
}

#[test]
#[ignore = "it is a long simulation"]
fn pairs_of_operations_violate_no_invariant() {
    let each = |fault, count| (0..count).map(move |index| (fault, index));
    let moves: Vec<_> = each(Fault::Decommission, 3)
        .chain(each(Fault::ReplicationFactor, 4))
        .chain([(Fault::Rebalance, 0)])
        .collect();
    let stops: Vec<_> = each(Fault::Maintenance, 4).collect();
    let operations = [&moves[..], &stops, &[(Fault::Demotion, 0), (Fault::Restore, 0)]].concat();
    for round in round_range() {
        for (first, gap_ms) in
            operations.iter().flat_map(|first| [0, 1_000, 4_000].map(|gap| (*first, gap)))
        {
            for second in &operations {
                run_in_sequence(round, &[first, *second], gap_ms);
            }
        }
        // A move can end a yes only beside a second one, or by a lower replication factor.
        for (index, first) in stops.iter().enumerate() {
            for (second, a_move) in
                stops[..index].iter().flat_map(|stop| moves.iter().map(move |it| (*stop, *it)))
            {
                run_in_sequence(round, &[*first, second, a_move], 2_000);
                run_in_sequence(round, &[a_move, *first, second], 0);
            }
        }
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn operations_do_not_count_on_a_failed_or_stalled_broker() {
    let faults = [
        Fault::HostReplaced,
        Fault::PowerLoss,
        Fault::Crash,
        Fault::Pause,
        Fault::MetadataStall,
        Fault::Failover,
    ];
    let operations =
        [Fault::ProtectedRemoval, Fault::Maintenance, Fault::Demotion, Fault::Rebalance];
    for round in round_range() {
        for (fault, operation) in
            faults.into_iter().flat_map(|fault| operations.map(|it| (fault, it)))
        {
            for (broker, gap_ms) in
                (0..2).flat_map(|broker| [0, 1_000, 4_000].map(|gap| (broker, gap)))
            {
                run_in_sequence(round, &[(fault, 0), (operation, broker)], gap_ms);
                run_in_sequence(round, &[(operation, broker), (fault, 0)], gap_ms);
            }
        }
    }
}
