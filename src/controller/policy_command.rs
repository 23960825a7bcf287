//! Answers `yakt policy` on the active controller. The report reads all topics, so it is made from the published image in a
//! queue for large reads; only the records of a change pass the controller's queue.

use std::sync::{Arc, LazyLock};

use super::ChangeSource;
use super::large_reads::LargeReadQueue;
use super::move_service::LocalController;
use super::quorum_controller::{RequestResult, RequestTimes};
use super::read_context::view;
use crate::api::yakt_only::{PolicyRequest, YaktRequest, YaktResponse};
use crate::api::{AnyResponse, AnyWriteRequest};
use crate::ids::Offset;
use crate::refusal::{self, Refusal};
use crate::rules::Caller;
use crate::rules::policy::report::PolicyListing;

static REPORT_QUEUE: LazyLock<LargeReadQueue> =
    LazyLock::new(|| LargeReadQueue::new("policy-reports"));

/// The report, once the change, if there is one, is committed.
pub(super) async fn handle_policy_request(
    controller: LocalController,
    request: PolicyRequest,
    listing: PolicyListing,
    caller: Caller,
) -> RequestResult {
    let (result, offset) = match execute_policy_request(&controller, request, listing, caller).await
    {
        Ok((response, offset)) => (Ok(Box::new(response) as Box<dyn AnyResponse>), offset),
        Err(refusal) => {
            let response = YaktRequest::Nothing.refuse(&refusal);
            (Err((refusal, response)), 0)
        }
    };
    RequestResult { result, offset, times: RequestTimes::default() }
}

async fn execute_policy_request(
    controller: &LocalController,
    request: PolicyRequest,
    listing: PolicyListing,
    caller: Caller,
) -> Result<(YaktResponse, Offset), Refusal> {
    let caller = Arc::new(caller);
    // This checks the permissions and the leadership, and waits until earlier writes are committed.
    let dry_run = PolicyRequest { is_dry_run: true, ..request.clone() };
    submit_policy_change(controller, dry_run, &caller).await?;
    let preview = {
        let published_state = Arc::clone(&controller.published.borrow());
        let request = request.clone();
        let caller = Arc::clone(&caller);
        let settings = Arc::clone(&controller.settings);
        move || request.preview(&view(&published_state, &settings, &caller, 0), &listing)
    };
    let report = REPORT_QUEUE.run(preview).await??;
    let offset = if request.is_read() {
        0
    } else {
        submit_policy_change(controller, request, &caller).await?
    };
    Ok((YaktResponse::Policy(Box::new(report)), offset))
}

async fn submit_policy_change(
    controller: &LocalController,
    request: PolicyRequest,
    caller: &Arc<Caller>,
) -> Result<Offset, Refusal> {
    let request = Box::new(YaktRequest::Policy(request));
    let reply =
        controller.mailbox.submit(request, Arc::clone(caller), ChangeSource::Command, 0).await;
    let reply = reply.map_err(|_| refusal::outcome_unknown())?;
    YaktResponse::of(reply.result).map(|_| reply.offset)
}
