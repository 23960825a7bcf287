//! Answers `yakt can-stop`, `yakt demote` and their HTTP routes on the active controller. Reports are made from the published
//! image in a queue for large reads. So a client that waits for a yes does not delay writes.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use super::ChangeSource;
use super::large_reads::LargeReadQueue;
use super::move_service::LocalController;
use super::quorum_controller::{RequestResult, RequestTimes};
use super::read_context::view;
use crate::api::yakt_only::{
    MaintenanceAction, MaintenanceRequest, NodeLiveness, YaktRequest, YaktResponse,
};
use crate::api::{AnyResponse, AnyWriteRequest};
use crate::feed::PublishedState;
use crate::ids::Offset;
use crate::refusal::{self, Refusal};
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::stop_check::StopCheck;
use crate::rules::{Caller, ReadContext};

/// Longest wait for the other voters, beside two of Raft's heartbeats. The leader publishes their positions once a second.
const VOTERS_WAIT_MAX: Duration = Duration::from_secs(3);

static REPORT_QUEUE: LazyLock<LargeReadQueue> =
    LazyLock::new(|| LargeReadQueue::new("stop-checks"));

/// One request, with the controller that answers it.
pub(super) struct MaintenanceCommand {
    pub(super) controller: LocalController,
    pub(super) request: MaintenanceRequest,
    pub(super) caller: Arc<Caller>,
    pub(super) source: ChangeSource,
}

impl MaintenanceCommand {
    /// The report, once the change, if there is one, is committed.
    pub(super) async fn handle(self) -> RequestResult {
        let (result, offset) = match self.execute().await {
            Ok((response, offset)) => (Ok(Box::new(response) as Box<dyn AnyResponse>), offset),
            Err(refusal) => {
                let response = YaktRequest::Nothing.refuse(&refusal);
                (Err((refusal, response)), 0)
            }
        };
        RequestResult { result, offset, times: RequestTimes::default() }
    }

    async fn execute(&self) -> Result<(YaktResponse, Offset), Refusal> {
        // This checks the permissions, the ids and the leadership, and waits until earlier writes are committed.
        let (YaktResponse::Liveness(liveness), _) = self.submit(true).await? else {
            return Err(refusal::internal());
        };
        self.wait_for_voters(&liveness).await;
        let mut stop_check =
            self.build_report(move |request, view| request.check_stop(view, &liveness)).await?;
        if self.request.action == MaintenanceAction::CanStop {
            let report = stop_check.ok_or_else(refusal::internal)?;
            return Ok((YaktResponse::StopCheck(Box::new(report)), 0));
        }
        let can_stop = stop_check.as_ref().is_none_or(|check| check.can_stop);
        let mut offset = 0;
        if can_stop && !self.request.is_dry_run && !self.request.is_read() {
            match self.submit(false).await? {
                (YaktResponse::StopCheck(failed_check), _) => stop_check = Some(*failed_check),
                (_, end_offset) => offset = end_offset,
            }
        }
        let is_preview = can_stop && self.request.is_dry_run;
        let report = self.build_report(move |request, view| {
            if is_preview {
                request.preview(view)
            } else {
                Ok(DemotionReport::of(view, &request.node_ids()))
            }
        });
        let report = DemotionReport { stop_check, ..report.await?? };
        Ok((YaktResponse::Demotion(Box::new(report)), offset))
    }

    /// Waits until enough of the voters that stay have responded since the request arrived. An earlier response proves
    /// nothing in a rolling restart: that voter may have been stopped since.
    async fn wait_for_voters(&self, liveness: &NodeLiveness) {
        let nodes = self.request.node_ids();
        let check = StopCheck {
            nodes: &nodes,
            unresponsive_brokers: &[],
            demoted_brokers: &[],
            began: liveness.now,
        };
        let heartbeat = Duration::from_millis(self.controller.settings.raft_heartbeat_ms);
        let mut published_state = self.controller.published.clone();
        let is_enough = |state: &Arc<PublishedState>| !check.is_refused_by_quorum(&state.quorum);
        let time_limit = VOTERS_WAIT_MAX + 2 * heartbeat;
        // The report names the voters that have not responded in time.
        let _ = tokio::time::timeout(time_limit, published_state.wait_for(is_enough)).await;
    }

    async fn submit(&self, is_dry_run: bool) -> Result<(YaktResponse, Offset), Refusal> {
        let request = MaintenanceRequest { is_dry_run, ..self.request.clone() };
        let request = YaktRequest::Maintenance(request);
        let caller = Arc::clone(&self.caller);
        let reply = self.controller.mailbox.submit(Box::new(request), caller, self.source, 0);
        let reply = reply.await.map_err(|_| refusal::outcome_unknown())?;
        YaktResponse::of(reply.result).map(|response| (response, reply.offset))
    }

    /// Reads the published state on the thread of [`REPORT_QUEUE`].
    async fn build_report<T: Send + 'static>(
        &self,
        read_report: impl FnOnce(&MaintenanceRequest, &ReadContext<'_>) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let state_receiver = self.controller.published.clone();
        let request = self.request.clone();
        let caller = Arc::clone(&self.caller);
        let settings = Arc::clone(&self.controller.settings);
        let make_report = move || {
            let published_state = Arc::clone(&state_receiver.borrow());
            read_report(&request, &view(&published_state, &settings, &caller, 0))
        };
        REPORT_QUEUE.run(make_report).await
    }
}
