//! The operations of `yakt can-stop`, `yakt demote` and their HTTP routes.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use serde::Serialize;

use super::large_reads::LargeReadQueue;
use super::operation::{Operation, OperationRun};
use crate::api::yakt_only::required_acls::ClusterPermissions;
use crate::api::yakt_only::{MaintenanceRequest, YaktRequest, YaktResponse};
use crate::feed::PublishedState;
use crate::refusal::{self, Refusal};
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::stop_check::{StopCheck, StopReport};

/// Longest wait for the other voters, beside two of Raft's heartbeats. The leader publishes their positions once a second.
const VOTERS_WAIT_MAX: Duration = Duration::from_secs(3);
const OLDER_LEADER: &str = "it cannot check a stop, and demotions are not enforced while it leads";

static REPORT_QUEUE: LazyLock<LargeReadQueue> =
    LazyLock::new(|| LargeReadQueue::new("stop-checks"));

/// A request with the action `CanStop`.
#[derive(Serialize)]
pub(crate) struct CanStop(pub(crate) MaintenanceRequest);

impl Operation for CanStop {
    type Report = StopReport;
    type Plan = ();
    const REPORT_NAME: &'static str = "StopCheck";
    const OLDER_LEADER: &'static str = OLDER_LEADER;

    fn name(&self) -> &'static str {
        "Maintenance"
    }
    fn permissions(&self) -> ClusterPermissions {
        self.0.required_acls()
    }
    fn writes(&self) -> bool {
        false
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(StopReport, ()), Refusal> {
        Ok((check_stop(run, &run.operation.0).await?.ok_or_else(refusal::internal)?, ()))
    }

    async fn commit(_: &OperationRun<Self>, _: StopReport, (): ()) -> Result<StopReport, Refusal> {
        Err(refusal::internal())
    }
}

/// A request with any other action.
#[derive(Serialize)]
pub(crate) struct Demote(pub(crate) MaintenanceRequest);

impl Operation for Demote {
    type Report = DemotionReport;
    type Plan = ();
    const REPORT_NAME: &'static str = "Demotion";
    const OLDER_LEADER: &'static str = OLDER_LEADER;

    fn name(&self) -> &'static str {
        "Maintenance"
    }
    fn permissions(&self) -> ClusterPermissions {
        self.0.required_acls()
    }
    fn writes(&self) -> bool {
        !self.0.is_dry_run && !self.0.is_read()
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(DemotionReport, ()), Refusal> {
        let stop_check = check_stop(run, &run.operation.0).await?;
        let can_stop = stop_check.as_ref().is_none_or(|check| check.can_stop);
        let report = run.read(&REPORT_QUEUE, move |Self(request), view| match can_stop {
            true => request.preview(view),
            false => Ok(DemotionReport::of(view, &request.node_ids())),
        });
        Ok((DemotionReport { stop_check, ..report.await?? }, ()))
    }

    fn obstacle(report: &DemotionReport) -> Option<String> {
        Some(format!("{}. Nothing was changed.", report.refusal()?.reasons.join(". ")))
    }

    async fn commit(
        run: &OperationRun<Self>,
        preview: DemotionReport,
        (): (),
    ) -> Result<DemotionReport, Refusal> {
        let stop_check = match run.submit(YaktRequest::Maintenance(run.operation.0.clone())).await?
        {
            YaktResponse::StopCheck(failed_check) => Some(*failed_check),
            _ => preview.stop_check,
        };
        let report = run.read(&REPORT_QUEUE, |Self(request), view| {
            DemotionReport::of(view, &request.node_ids())
        });
        Ok(DemotionReport { stop_check, ..report.await? })
    }
}

/// The result of the check that the request needs, if it needs one.
async fn check_stop<O: Operation>(
    run: &OperationRun<O>,
    request: &MaintenanceRequest,
) -> Result<Option<StopReport>, Refusal> {
    let request = MaintenanceRequest { is_dry_run: true, ..request.clone() };
    // This checks the ids, and waits until earlier writes are committed.
    let YaktResponse::Liveness(liveness) =
        run.submit(YaktRequest::Maintenance(request.clone())).await?
    else {
        return Err(refusal::internal());
    };
    // Enough of the voters that stay must respond after the request has arrived. An earlier response proves nothing in a
    // rolling restart: that voter may have been stopped since.
    let nodes = request.node_ids();
    let began = liveness.now;
    let check = StopCheck { nodes: &nodes, unresponsive_brokers: &[], demoted_brokers: &[], began };
    let heartbeat = Duration::from_millis(run.router.settings.raft_heartbeat_ms);
    let mut published_state = run.router.published.clone();
    let is_enough = |state: &Arc<PublishedState>| !check.is_refused_by_quorum(&state.quorum);
    let time_limit = VOTERS_WAIT_MAX + 2 * heartbeat;
    // The report names the voters that have not responded in time.
    let _ = tokio::time::timeout(time_limit, published_state.wait_for(is_enough)).await;
    run.read(&REPORT_QUEUE, move |_, view| request.check_stop(view, &liveness)).await
}
