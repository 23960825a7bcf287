//! The periodic task of decommissions and rebalances, and the responses to requests about them.
//!
//! It runs beside the event loop of the active controller, because a plan for a million partitions takes a second. Twice
//! a second it lets the scheduler of `moves` make a round from the published image, in a queue for large reads, and
//! submits the round like a request. It asks brokers for sizes only while an operation or a dry run needs them, and once
//! when a log directory has failed, for its path.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::sleep;

use super::large_reads::LargeReadQueue;
use super::mailbox::Mailbox;
use super::operation::{Operation, OperationRun, decide_in_loop};
use super::read_context::view;
use super::{BackgroundTask, BoxedFuture, ChangeSource};
use crate::feed::PublishedState;
use yakt_core::api::yakt_only::required_acls::ClusterPermissions;
use yakt_core::api::yakt_only::{MovesAction, MovesRequest};
use yakt_core::base::ids::{BrokerId, Epoch, Millis, listed};
use yakt_core::base::locks::lock;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::Clock;
use yakt_core::health::FailedLogDirs;
use yakt_core::image::Image;
use yakt_core::moves::MoveContext;
use yakt_core::moves::report::{MoveState, MovesReport};
use yakt_core::moves::round::MoveRound;
use yakt_core::moves::scheduler::MoveScheduler;
use yakt_core::moves::sizes::ReplicaSizes;
use yakt_core::moves::summary::{MoveSummary, OperationKind};
use yakt_core::moves::unknown_disks;
use yakt_core::rules::maintenance::broker_reliability::{BrokerDoubts, RequestMark, broker_doubts};
use yakt_core::rules::maintenance::protected_replicas::DeferredRemovals;
use yakt_core::rules::stored_state::move_intent::{MoveIntent, stored_epochs};
use yakt_core::rules::stored_state::move_throttles;
use yakt_core::rules::{Caller, Decision, DecisionContext};
use yakt_core::settings::Settings;

/// The pause between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Sizes are requested again after this time, plus a millisecond for every [`PARTITIONS_PER_MS`].
const MEASURE_INTERVAL_MS: Millis = 3_000;
const PARTITIONS_PER_MS: usize = 20;

/// Asks the brokers for the sizes of their replicas.
pub trait SizeSource: Send + Sync {
    /// Adds the response or the failure of every active broker of this image. It returns within a few seconds.
    fn measure(&self, image: Image, sizes: ReplicaSizes) -> BoxedFuture<ReplicaSizes>;
}

/// The controller of this node.
pub struct LocalController {
    /// The leader, and the state that this node has applied.
    pub published: watch::Receiver<Arc<PublishedState>>,
    /// Requests that this node decides.
    pub mailbox: Arc<dyn Mailbox>,
    /// This node's configuration.
    pub settings: Arc<Settings>,
}

impl LocalController {
    /// The brokers that cannot be counted on now. It returns when earlier writes are committed.
    pub(crate) async fn broker_doubts(&self) -> Result<BrokerDoubts, Refusal> {
        self.decide(|ctx| Decision::answer(broker_doubts(ctx, RequestMark::NONE))).await
    }

    /// Makes a decision of the controller's own in the event loop.
    async fn decide<T: Send + 'static>(
        &self,
        decide: impl Fn(&DecisionContext<'_>) -> Decision<T> + Send + 'static,
    ) -> Result<T, Refusal> {
        let source = ChangeSource::BackgroundTask(BackgroundTask::PartitionMoves);
        let caller =
            Caller { principal: Arc::default(), host: String::new(), ..Caller::internal() };
        decide_in_loop(&*self.mailbox, caller.into(), source, move |ctx| Ok(decide(ctx))).await.1
    }
}

/// Carries out decommissions and rebalances while this node leads.
pub struct MoveService {
    clock: Arc<dyn Clock>,
    size_source: Option<Box<dyn SizeSource>>,
    /// With its term. It is locked for a whole round or request, so that each sees the result of the previous one.
    scheduler: Arc<tokio::sync::Mutex<(Epoch, MoveScheduler)>>,
    /// Locked while brokers are asked.
    size_query_lock: tokio::sync::Mutex<()>,
    /// With the time at which the last broker had responded.
    cached_sizes: Mutex<Option<(Millis, Arc<ReplicaSizes>)>>,
    /// The report of the last round, with its term.
    last_report: Mutex<Option<(Epoch, Arc<MovesReport>)>>,
    failed_dir_paths: Mutex<FailedPaths>,
    planning_queue: LargeReadQueue,
}

/// The paths of failed log directories. The metadata has only their ids.
#[derive(Default)]
struct FailedPaths {
    /// The directories whose paths were requested last.
    requested_dirs: FailedLogDirs,
    /// `None` until the brokers have been asked.
    paths: Option<BTreeMap<BrokerId, Vec<String>>>,
}

impl MoveService {
    /// Without a source, partitions are placed by count.
    pub fn new(clock: Arc<dyn Clock>, size_source: Option<Box<dyn SizeSource>>) -> Arc<Self> {
        Arc::new(Self {
            planning_queue: LargeReadQueue::new("move-plans"),
            clock,
            size_source,
            scheduler: Default::default(),
            size_query_lock: Default::default(),
            cached_sizes: Mutex::default(),
            last_report: Mutex::default(),
            failed_dir_paths: Mutex::default(),
        })
    }

    /// Runs as long as the node does.
    pub async fn run(self: Arc<Self>, controller: LocalController) {
        let rounds = async {
            loop {
                if let Err(refusal) = self.complete_deferred_removals(&controller).await {
                    tracing::trace!("no removal of protected replicas: {}", refusal.text);
                }
                if let Err(refusal) = self.run_round(&controller).await {
                    tracing::trace!("no round of moves: {}", refusal.text);
                }
                sleep(ROUND_INTERVAL).await;
            }
        };
        // A broker that does not respond delays only this loop.
        let measurements = async {
            loop {
                if let Ok(published_state) = leader_state(&controller) {
                    self.find_failed_paths(&published_state.image).await;
                }
                match leader_state(&controller) {
                    Ok(published_state) if !MoveIntent::of(&published_state.image).is_idle() => {
                        self.refresh_replica_sizes(&published_state.image).await;
                    }
                    _ => {
                        _ = lock(&self.cached_sizes)
                            .take_if(|(measured_at, _)| self.is_measurement_stale(*measured_at, 0))
                    }
                }
                sleep(ROUND_INTERVAL).await;
            }
        };
        tokio::join!(rounds, measurements);
    }

    /// The report of the last round, if this node led this term then.
    pub fn latest(&self, epoch: Epoch) -> Option<Arc<MovesReport>> {
        lock(&self.last_report)
            .as_ref()
            .filter(|(report_epoch, _)| *report_epoch == epoch)
            .map(|(_, report)| Arc::clone(report))
    }

    /// Works like `latest`, but for this state, in which a broker that was empty in the last round may have replicas.
    pub(crate) fn current_report(
        &self,
        published_state: &PublishedState,
    ) -> Option<Arc<MovesReport>> {
        let latest_report = self.latest(published_state.quorum.epoch)?;
        Some(latest_report.corrected_report(&published_state.image).map_or(latest_report, Arc::new))
    }

    /// The paths of these directories, by broker. They are unknown at the first call, and on other nodes than the leader.
    pub(super) fn failed_dir_paths(&self, dirs: &FailedLogDirs) -> BTreeMap<BrokerId, Vec<String>> {
        let mut cached_paths = lock(&self.failed_dir_paths);
        if cached_paths.requested_dirs != *dirs {
            *cached_paths = FailedPaths { requested_dirs: dirs.clone(), paths: None };
        }
        cached_paths.paths.clone().unwrap_or_default()
    }

    async fn find_failed_paths(&self, image: &Image) {
        let requested_dirs = {
            let cached_paths = lock(&self.failed_dir_paths);
            if cached_paths.requested_dirs.is_empty() || cached_paths.paths.is_some() {
                // No directory has failed, or its path is known already.
                return;
            }
            cached_paths.requested_dirs.clone()
        };
        // Sizes from before the failure do not have it.
        lock(&self.cached_sizes).take_if(|(_, sizes)| {
            !requested_dirs.keys().all(|id| sizes.failed_dirs().contains_key(id))
        });
        let sizes = self.refresh_replica_sizes(image).await;
        let mut cached_paths = lock(&self.failed_dir_paths);
        if cached_paths.requested_dirs == requested_dirs {
            cached_paths.paths = Some(sizes.failed_dirs().clone());
        }
    }

    /// Completes the reassignments of protected topics that have waited for the reports of brokers, if this node leads.
    async fn complete_deferred_removals(
        &self,
        controller: &LocalController,
    ) -> Result<(), Refusal> {
        let state = leader_state(controller)?;
        if state.image.reassigning().next().is_none() {
            // Only a reassignment can have a deferred removal.
            return Ok(());
        }
        let doubts = controller.broker_doubts().await?;
        let find = move || DeferredRemovals::find(&state.image, |id| doubts.contains_key(&id));
        let removals = self.planning_queue.run(find).await?;
        if removals.is_empty() {
            // Each reassignment still waits for a broker.
            return Ok(());
        }
        controller.decide(move |ctx| removals.decide(ctx)).await
    }

    /// One round, if this node leads.
    async fn run_round(&self, controller: &LocalController) -> Result<(), Refusal> {
        let mut guard = self.scheduler.lock().await;
        let published_state =
            leader_state(controller).inspect_err(|_| *guard = Default::default())?;
        let (epoch, intent) =
            (published_state.quorum.epoch, MoveIntent::of(&published_state.image));
        if guard.0 != epoch {
            *guard = (epoch, MoveScheduler::default());
        }
        if self
            .latest(epoch)
            .is_some_and(|report| report.state == MoveState::Idle && report.notes.is_empty())
            && guard.1.is_idle(&published_state.image)
        {
            // No operation is requested, and the report says so already.
            return Ok(());
        }
        let sizes = self.replica_sizes_if_needed(&intent, &published_state.image, false).await;
        if !intent.is_idle() {
            guard.1.set_broker_doubts(controller.broker_doubts().await?);
        }
        let scheduler = std::mem::take(&mut guard.1);
        let (scheduler, round, report) = self
            .schedule_moves(controller, Arc::clone(&published_state), scheduler, intent, sizes)
            .await?;
        let is_idle = scheduler.is_idle(&published_state.image);
        guard.1 = scheduler;
        if !is_idle {
            let removed_brokers = round
                .should_free_broker_ids
                .then(|| listed(round.intent.removed_brokers.iter().copied()));
            let refused_copies = guard.1.refused_copies.clone();
            let decision = controller.decide(move |ctx| {
                round.decide(ctx).map(|()| refused_copies.update(ctx, &round.start))
            });
            guard.1.refused_copies = decision.await?;
            let is_done = || stored_epochs(&controller.published.borrow().image).is_empty();
            if let Some(brokers) = removed_brokers.filter(|_| is_done()) {
                tracing::info!(
                    brokers,
                    "decommission ended: brokers that register with these ids get partitions"
                );
            }
        }
        self.publish_report(epoch, Arc::new(report));
        Ok(())
    }

    async fn schedule_moves(
        &self,
        controller: &LocalController,
        published_state: Arc<PublishedState>,
        mut scheduler: MoveScheduler,
        intent: MoveIntent,
        sizes: Arc<ReplicaSizes>,
    ) -> Result<(MoveScheduler, MoveRound, MovesReport), Refusal> {
        let (settings, time) = (Arc::clone(&controller.settings), self.clock.now());
        let task = self.planning_queue.run(move || {
            let caller = Caller::internal();
            let view = view(&published_state, &settings, &caller, 0);
            let (round, report) = scheduler.next_round(&MoveContext {
                view,
                intent: &intent,
                sizes: &sizes,
                now: time,
            });
            (scheduler, round, report)
        });
        task.await
    }

    /// Keeps the report, and logs a change of its state.
    fn publish_report(&self, epoch: Epoch, report: Arc<MovesReport>) {
        let previous_report = lock(&self.last_report).replace((epoch, Arc::clone(&report)));
        if previous_report.map_or(MoveState::Idle, |(_, report)| report.state) == report.state {
            // The log has this state already.
            return;
        }
        let reason = report.reasons.first().map_or("", String::as_str);
        match report.state {
            MoveState::Blocked => tracing::warn!("partition moves are blocked: {reason}"),
            state => tracing::info!(reason, "state of partition moves: {}", state.name()),
        }
    }

    /// The sizes, if the intent needs any. Known ones suffice unless they `needs_fresh_sizes`.
    async fn replica_sizes_if_needed(
        &self,
        intent: &MoveIntent,
        image: &Image,
        needs_fresh_sizes: bool,
    ) -> Arc<ReplicaSizes> {
        let cached_sizes = lock(&self.cached_sizes).clone().filter(|_| !needs_fresh_sizes);
        match cached_sizes {
            _ if intent.is_idle() => Arc::default(),
            Some((_, sizes)) => sizes,
            None => self.refresh_replica_sizes(image).await,
        }
    }

    /// The newest sizes. The brokers are asked if those are old.
    async fn refresh_replica_sizes(&self, image: &Image) -> Arc<ReplicaSizes> {
        let _guard = self.size_query_lock.lock().await;
        let partitions = image.counts().partitions;
        if let Some((_, sizes)) = lock(&self.cached_sizes)
            .clone()
            .filter(|(measured_at, _)| !self.is_measurement_stale(*measured_at, partitions))
        {
            return sizes;
        }
        let sizes = ReplicaSizes::new(self.clock.now());
        let sizes = Arc::new(match &self.size_source {
            Some(source) => source.measure(image.clone(), sizes).await,
            None => sizes,
        });
        *lock(&self.cached_sizes) = Some((self.clock.now(), Arc::clone(&sizes)));
        sizes
    }

    fn is_measurement_stale(&self, measured_at: Millis, partitions: usize) -> bool {
        let age_ms = (self.clock.now() - measured_at).abs();
        age_ms >= MEASURE_INTERVAL_MS + (partitions / PARTITIONS_PER_MS) as Millis
    }
}

/// The report of a [`MovesRequest`].
#[derive(Serialize, Deserialize)]
pub(crate) struct MovesOutcome {
    /// The state after the request.
    pub(crate) report: MovesReport,
    /// The obstacle because of which the request is not carried out.
    pub(crate) refusal: Option<String>,
}

impl Operation for MovesRequest {
    type Report = MovesOutcome;
    /// The locked scheduler, and the one that replaces it. A read has none.
    type Plan = Option<(OwnedMutexGuard<(Epoch, MoveScheduler)>, (Epoch, MoveScheduler))>;
    const REPORT_NAME: &'static str = "Moves";
    const OLDER_LEADER: &'static str = "it does not know this kind of move";

    fn name(&self) -> &'static str {
        "Moves"
    }
    fn permissions(&self) -> ClusterPermissions {
        self.required_acls()
    }
    fn writes(&self) -> bool {
        !self.is_dry_run && !self.is_read()
    }
    fn is_slow(&self) -> bool {
        !self.is_read()
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(MovesOutcome, Self::Plan), Refusal> {
        let (request, service) = (&*run.operation, &run.router.moves);
        let controller = &run.router.local_controller();
        let state = leader_state(controller)?;
        if request.is_read() {
            // A read never waits, because followers forward it in one order with their writes.
            let report = service.current_report(&state).map(Arc::unwrap_or_clone);
            let report = report.unwrap_or_else(|| report_before_first_round(&state.image));
            return Ok((MovesOutcome { report, refusal: None }, None));
        }
        let (is_start, intent) = (request.action.begins_operation(), request.intent(&state.image)?);
        let sizes = service.replica_sizes_if_needed(&intent, &state.image, is_start).await;
        let guard = Arc::clone(&service.scheduler).lock_owned().await;
        let state = leader_state(controller)?;
        let (epoch, intent) = (state.quorum.epoch, request.intent(&state.image)?);
        let mut trial_scheduler =
            if guard.0 == epoch { guard.1.clone() } else { MoveScheduler::default() };
        if is_start {
            trial_scheduler.discard_plan();
        }
        let begun_operations = request.begun_operations(&state.image);
        let (trial_scheduler, _, mut report) =
            service.schedule_moves(controller, state, trial_scheduler, intent, sizes).await?;
        report.throttle = request.throttle.unwrap_or(report.throttle);
        let refusal = match &request.action {
            MovesAction::Decommission { brokers, is_forced: false, .. } => trial_scheduler
                .obstacles()
                .iter()
                .find(|obstacle| brokers.contains(&obstacle.broker.0))
                .map(|obstacle| obstacle.text.clone()),
            MovesAction::ChangeReplicationFactor { topics, is_forced: false, .. } => {
                let obstacle = trial_scheduler
                    .factor_obstacles()
                    .iter()
                    .find(|(topic, _)| topics.contains(topic));
                obstacle.map(|(_, text)| text.clone())
            }
            _ => None,
        };
        // A plan is still shown, because an operator needs it to check the disks.
        let unknown_disk =
            begun_operations.into_iter().find_map(|it| trial_scheduler.unknown_disk(it));
        let refusal = unknown_disk
            .filter(|_| !request.is_dry_run)
            .map(unknown_disks::refusal_text)
            .or(refusal);
        if (request.is_dry_run || refusal.is_some())
            && matches!(request.action, MovesAction::ChangeReplicationFactor { .. })
        {
            // A refusal by min.insync.replicas or a topic policy comes first, and only a decision knows the policies.
            run.decide(|request, ctx| Self { is_dry_run: true, ..request.clone() }.decide(ctx))
                .await??;
        }
        Ok((MovesOutcome { report, refusal }, Some((guard, (epoch, trial_scheduler)))))
    }

    fn obstacle(outcome: &MovesOutcome) -> Option<String> {
        let reason = outcome.refusal.as_ref()?;
        let option = match unknown_disks::is_refusal(reason) {
            true => "that option is allow_unknown_disks=true",
            false => "force=true begins with the others",
        };
        Some(format!("{reason}. Nothing was changed; {option}."))
    }

    async fn commit(
        run: &OperationRun<Self>,
        MovesOutcome { report, .. }: MovesOutcome,
        plan: Self::Plan,
    ) -> Result<MovesOutcome, Refusal> {
        let (mut guard, scheduler) = plan.ok_or_else(refusal::internal)?;
        run.decide(Self::decide).await??;
        // The plan of the response is the one that is carried out.
        *guard = scheduler;
        run.router.moves.publish_report(guard.0, Arc::new(report.clone()));
        let state = Arc::clone(&run.router.published.borrow());
        let report = report.corrected_report(&state.image).unwrap_or(report);
        Ok(MovesOutcome { report, refusal: None })
    }
}

/// The published state, if this node leads.
pub(super) fn leader_state(controller: &LocalController) -> Result<Arc<PublishedState>, Refusal> {
    let published_state = Arc::clone(&controller.published.borrow());
    match published_state.quorum.active && !published_state.is_transferred() {
        true => Ok(published_state),
        false => Err(not_leader_refusal(&published_state)),
    }
}

/// The response of a node that does not lead.
pub(super) fn not_leader_refusal(state: &PublishedState) -> Refusal {
    match state.is_transferred() {
        true => refusal::quorum_handed_over(),
        false => refusal::not_controller(state.quorum.leader),
    }
}

fn report_before_first_round(image: &Image) -> MovesReport {
    let intent = MoveIntent::of(image);
    let (throttle, last_summary) = (move_throttles::rate(image, &intent), MoveSummary::of(image));
    let report = MovesReport { throttle, last: last_summary, ..MovesReport::default() };
    if intent.is_idle() {
        return report;
    }
    let reasons = vec!["The active controller has changed, and the new one is planning".to_owned()];
    MovesReport {
        state: MoveState::Waiting,
        reasons,
        operations: OperationKind::requested_operations(&intent, image)
            .iter()
            .map(|operation| operation.describe(&intent))
            .collect(),
        is_rebalancing: intent.rebalance.is_some(),
        ..report
    }
}
