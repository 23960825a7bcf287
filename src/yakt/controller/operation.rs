//! The one path of YAKt's own operations, such as `yakt demote`: authorize, preview, commit, report.
//!
//! A command or an HTTP route sends an [`Operation`] to the active controller, where [`run_operation`] carries it out. A
//! preview can read every partition or wait for other nodes, so it runs beside the event loop. Only its decisions pass the
//! controller's queue.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::ChangeSource;
use super::forwarded_request_codec::{encode_report, encode_result};
use super::large_reads::LargeReadQueue;
use super::leader_router::LeaderRouter;
use super::mailbox::Mailbox;
use super::maintenance_command::{CanStop, Demote};
use super::marked_partitions_command::FindMarkedPartitions;
use super::move_service::leader_state;
use super::read_context::view;
use yakt_core::api::yakt_only::required_acls::{ClusterPermissions, check_cluster_permissions};
use yakt_core::api::yakt_only::{
    MaintenanceAction, MaintenanceRequest, MovesRequest, PolicyRequest, YaktRequest, YaktResponse,
};
use yakt_core::api::{AnyResponse, AnyWriteRequest};
use yakt_core::base::ids::Offset;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::rules::configs::broker_values::BrokerValues;
use yakt_core::rules::elections::offline_partitions::election_plan::ElectRequest;
use yakt_core::rules::{Caller, Decision, DecisionContext, ReadContext};

/// Longest wait of an operation for the brokers. It covers two of Kafka's heartbeat intervals, because the first heartbeat may
/// be sent before the broker has applied the newest record. Commands wait ten seconds for a response.
pub(super) const BROKERS_WAIT_MAX: Duration = Duration::from_secs(6);
/// Pause between two looks at the files that brokers have reported.
const FILES_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A request with a report. It is sent as the JSON `{name: request}`, and answered with `{REPORT_NAME: report}`.
pub(crate) trait Operation: Serialize + Send + Sync + Sized + 'static {
    /// The response. A field that older leaders do not send needs a default.
    type Report: Serialize + DeserializeOwned + Send;
    /// What the commit needs from the preview, beside the report.
    type Plan: Send;
    /// The name of the report in the JSON.
    const REPORT_NAME: &'static str;
    /// What a command says about a leader that does not know the request.
    const OLDER_LEADER: &'static str;

    /// The name of its variant in [`AnyOperation`]. Older leaders refuse a name that they do not know, but ignore a field.
    /// So a request that sets a new option needs a new name.
    fn name(&self) -> &'static str;

    /// What the caller needs on the cluster.
    fn permissions(&self) -> ClusterPermissions;

    /// Whether it asks for a change, and is neither a read nor a dry run.
    fn writes(&self) -> bool;

    /// Whether it can take so long that a follower must not forward it in one order with its writes.
    fn is_slow(&self) -> bool {
        true
    }

    /// The report of what the request would do. It changes nothing.
    fn preview(
        run: &OperationRun<Self>,
    ) -> impl Future<Output = Result<(Self::Report, Self::Plan), Refusal>> + Send;

    /// Why the change is not made, if the report says so. It is the message of HTTP's status 409.
    fn obstacle(_report: &Self::Report) -> Option<String> {
        None
    }

    /// Makes the change, and returns the final report. The state may have changed since the preview, so its decision
    /// checks again what must hold.
    fn commit(
        run: &OperationRun<Self>,
        preview: Self::Report,
        plan: Self::Plan,
    ) -> impl Future<Output = Result<Self::Report, Refusal>> + Send;
}

/// The operations that this release knows, by their names.
#[derive(Deserialize)]
pub(super) enum AnyOperation {
    Moves(MovesRequest),
    Policy(PolicyRequest),
    Elect(ElectRequest),
    FindMarkedPartitions(FindMarkedPartitions),
    #[serde(alias = "StrictMaintenance", alias = "MaintenanceWithOutage")]
    Maintenance(MaintenanceRequest),
}

impl AnyOperation {
    /// Carries it out on this node, and returns the encoded response.
    pub(super) async fn run(
        self,
        router: &LeaderRouter,
        caller: Caller,
        source: ChangeSource,
    ) -> Option<Bytes> {
        match self {
            Self::Moves(request) => run_operation(request, router, caller, source).await,
            Self::Policy(request) => run_operation(request, router, caller, source).await,
            Self::Elect(request) => run_operation(request, router, caller, source).await,
            Self::FindMarkedPartitions(request) => {
                run_operation(request, router, caller, source).await
            }
            Self::Maintenance(request) if request.action == MaintenanceAction::CanStop => {
                run_operation(CanStop(request), router, caller, source).await
            }
            Self::Maintenance(request) => {
                run_operation(Demote(request), router, caller, source).await
            }
        }
    }
}

async fn run_operation<O: Operation>(
    operation: O,
    router: &LeaderRouter,
    caller: Caller,
    source: ChangeSource,
) -> Option<Bytes> {
    let run = OperationRun {
        operation: Arc::new(operation),
        router: router.clone(),
        caller: Arc::new(caller),
        source,
        decided_offset: AtomicI64::new(0),
    };
    let steps = async {
        let state = leader_state(&router.local_controller())?;
        let permissions = run.operation.permissions();
        check_cluster_permissions(&view(&state, &router.settings, &run.caller, 0), permissions)?;
        // HTTP confirms its reads before it sends them.
        if source == ChangeSource::Command {
            run.confirm_leader().await?;
        }
        let (preview, plan) = O::preview(&run).await?;
        if !run.operation.writes() || O::obstacle(&preview).is_some() {
            return Ok((preview, 0));
        }
        let report = O::commit(&run, preview, plan).await?;
        Ok::<_, Refusal>((report, run.decided_offset.load(Ordering::Relaxed)))
    };
    match steps.await {
        Ok((report, offset)) => encode_report(O::REPORT_NAME, &report, offset),
        Err(refusal) => encode_result(Err(refusal), 0),
    }
}

/// An operation that the active controller is carrying out.
pub(crate) struct OperationRun<O> {
    /// The request.
    pub(super) operation: Arc<O>,
    /// The published state, the settings and the services of this node.
    pub(super) router: LeaderRouter,
    /// Who has sent it.
    pub(super) caller: Arc<Caller>,
    source: ChangeSource,
    /// The end offset from which an image holds the result of the last decision.
    decided_offset: AtomicI64,
}

impl<O: Operation> OperationRun<O> {
    /// Decides in the event loop, where the permissions are checked again. Returns when the records of this decision and of
    /// all earlier ones are committed.
    pub(super) async fn decide<T: Send + 'static>(
        &self,
        decide: impl Fn(&O, &DecisionContext<'_>) -> Result<Decision<T>, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let operation = Arc::clone(&self.operation);
        let step = move |ctx: &DecisionContext<'_>| {
            check_cluster_permissions(&ctx.view, operation.permissions())?;
            decide(&operation, ctx)
        };
        let (offset, result) =
            decide_in_loop(&*self.router.mailbox, Arc::clone(&self.caller), self.source, step)
                .await;
        self.decided_offset.store(offset, Ordering::Relaxed);
        result
    }

    /// Returns when the published state has all earlier decisions, and a majority has confirmed that this node still leads.
    pub(super) async fn confirm_leader(&self) -> Result<(), Refusal> {
        let (request, caller) = (Box::new(YaktRequest::Nothing), Arc::clone(&self.caller));
        let reply = self.router.mailbox.submit(request, caller, self.source, 0).await;
        YaktResponse::of(reply.map_err(|_| refusal::outcome_unknown())?.result).map(drop)
    }

    /// Waits until each running broker has reported its file or failed to, but not beyond the deadline.
    pub(super) async fn wait_for_broker_files(&self, deadline: Instant) {
        let is_pending = || {
            let state = Arc::clone(&self.router.published.borrow());
            let view = view(&state, &self.router.settings, &self.caller, 0);
            state.broker_files.request() && BrokerValues::of(&view).has_pending_file()
        };
        while is_pending() && Instant::now() < deadline {
            sleep(FILES_POLL_INTERVAL).await;
        }
    }

    /// Reads the published state on the thread of this queue.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        queue: &LargeReadQueue,
        read: impl FnOnce(&O, &ReadContext<'_>) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let (operation, caller) = (Arc::clone(&self.operation), Arc::clone(&self.caller));
        let controller = self.router.local_controller();
        let read_state = move || {
            let state = Arc::clone(&controller.published.borrow());
            read(&operation, &view(&state, &controller.settings, &caller, 0))
        };
        queue.run(read_state).await
    }
}

/// Decides in the event loop. Returns the end offset from which an image holds the result, and the response.
pub(super) async fn decide_in_loop<T: Send + 'static>(
    mailbox: &dyn Mailbox,
    caller: Arc<Caller>,
    source: ChangeSource,
    decide: impl Fn(&DecisionContext<'_>) -> Result<Decision<T>, Refusal> + Send + 'static,
) -> (Offset, Result<T, Refusal>) {
    let request = Box::new(OperationStep(Box::new(move |ctx| {
        Ok(decide(ctx)?.map(|value| Box::new(StepValue(Box::new(value))) as Box<dyn AnyResponse>))
    })));
    let Ok(reply) = mailbox.submit(request, caller, source, 0).await else {
        return (0, Err(refusal::outcome_unknown()));
    };
    let value = reply
        .result
        .map_err(|(refusal, _)| refusal)
        .and_then(|response| response.into_any().downcast::<T>().map_err(|_| refusal::internal()));
    (reply.offset, value.map(|value| *value))
}

type StepResult = Result<Decision<Box<dyn AnyResponse>>, Refusal>;

/// One decision of an operation, as a request in the controller's queue.
struct OperationStep(Box<dyn Fn(&DecisionContext<'_>) -> StepResult + Send>);

impl AnyWriteRequest for OperationStep {
    fn decide(&self, ctx: &DecisionContext<'_>) -> StepResult {
        (self.0)(ctx)
    }
    fn refuse(&self, refusal: &Refusal) -> Box<dyn AnyResponse> {
        Box::new(YaktResponse::refused(refusal))
    }
    /// An operation that needs a confirmation calls [`OperationRun::confirm_leader`].
    fn needs_confirmation(&self) -> bool {
        false
    }
}

/// The response to an [`OperationStep`].
struct StepValue(Box<dyn Any + Send>);

impl AnyResponse for StepValue {
    fn append_to(&self, _out: &mut BytesMut, _version: i16) -> anyhow::Result<()> {
        anyhow::bail!("the steps of an operation do not leave the active controller")
    }
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self.0
    }
}
