//! The operation of `yakt elect` and `/v1/elect`.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::operation::{Operation, OperationRun};
use yakt_core::api::yakt_only::required_acls::{
    ClusterPermissions, DESCRIBE_CLUSTER, ELECT_LEADERS,
};
use yakt_core::base::refusal::Refusal;
use yakt_core::rules::elections::offline_partitions::election_plan::{
    ElectCursor, ElectReport, ElectRequest,
};

/// Longest wait of a plan for replicas that have not been asked for their logs yet.
const REPORTS_WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Operation for ElectRequest {
    type Report = ElectReport;
    type Plan = ();
    const REPORT_NAME: &'static str = "Elections";
    const OLDER_LEADER: &'static str = "it cannot compare the logs of replicas";

    fn name(&self) -> &'static str {
        "Elect"
    }
    fn permissions(&self) -> ClusterPermissions {
        if self.elects { ELECT_LEADERS } else { DESCRIBE_CLUSTER }
    }
    fn writes(&self) -> bool {
        self.elects
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(ElectReport, ()), Refusal> {
        Ok((decide_slices(run, false).await?, ()))
    }

    async fn commit(
        run: &OperationRun<Self>,
        _: ElectReport,
        (): (),
    ) -> Result<ElectReport, Refusal> {
        decide_slices(run, true).await
    }
}

async fn decide_slices(
    run: &OperationRun<ElectRequest>,
    elects: bool,
) -> Result<ElectReport, Refusal> {
    let deadline = Instant::now() + REPORTS_WAIT_MAX;
    let mut report = ElectReport { is_elected: elects, ..ElectReport::default() };
    let mut next = Some(ElectCursor::default());
    while let Some(cursor) = next.clone() {
        let slice =
            run.decide(move |request, ctx| request.decide_slice(ctx, &cursor, elects)).await?;
        if !elects && slice.is_pending && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        } else {
            report.append(slice.report);
            next = slice.next;
        }
    }
    Ok(report)
}
