//! The operation of `yakt policy` and of the changes in `/v1/policy`.

use std::sync::LazyLock;

use tokio::time::Instant;

use super::large_reads::LargeReadQueue;
use super::operation::{BROKERS_WAIT_MAX, Operation, OperationRun};
use yakt_core::api::yakt_only::PolicyRequest;
use yakt_core::api::yakt_only::required_acls::ClusterPermissions;
use yakt_core::base::refusal::Refusal;
use yakt_core::rules::policy::report::PolicyReport;

static REPORT_QUEUE: LazyLock<LargeReadQueue> =
    LazyLock::new(|| LargeReadQueue::new("policy-reports"));

impl Operation for PolicyRequest {
    type Report = PolicyReport;
    type Plan = ();
    const REPORT_NAME: &'static str = "Policy";
    const OLDER_LEADER: &'static str = "rules and protection are not enforced while it leads";

    fn name(&self) -> &'static str {
        "Policy"
    }
    fn permissions(&self) -> ClusterPermissions {
        self.required_acls()
    }
    fn writes(&self) -> bool {
        !self.is_read()
    }
    fn is_slow(&self) -> bool {
        self.listing.as_ref().is_some_and(|listing| listing.topic.is_none())
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(PolicyReport, ()), Refusal> {
        // A restore needs no report.
        let Some(listing) = run.operation.listing.clone() else { return Ok(Default::default()) };
        // Rules judge the defaults of the brokers, also in a dry run before the first rule is stored.
        run.wait_for_broker_files(Instant::now() + BROKERS_WAIT_MAX).await;
        // The report must know the topics that were just created.
        run.confirm_leader().await?;
        let report = run.read(&REPORT_QUEUE, move |request, view| request.preview(view, &listing));
        Ok((report.await??, ()))
    }

    async fn commit(
        run: &OperationRun<Self>,
        preview: PolicyReport,
        (): (),
    ) -> Result<PolicyReport, Refusal> {
        run.decide(Self::decide).await.map(|()| preview)
    }
}
