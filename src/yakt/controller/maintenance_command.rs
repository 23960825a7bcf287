//! The operations of `yakt can-stop`, `yakt demote` and their HTTP routes.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use super::large_reads::LargeReadQueue;
use super::operation::{BROKERS_WAIT_MAX, Operation, OperationRun};
use crate::feed::PublishedState;
use yakt_core::api::yakt_only::MaintenanceRequest;
use yakt_core::api::yakt_only::required_acls::ClusterPermissions;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::rules::Decision;
use yakt_core::rules::maintenance::broker_reliability::{BrokerDoubt, BrokerDoubts, RequestMark};
use yakt_core::rules::maintenance::demotion_report::DemotionReport;
use yakt_core::rules::maintenance::doubts_for_stop;
use yakt_core::rules::maintenance::min_isr_lookup::depends_on_broker_files;
use yakt_core::rules::maintenance::stop_check::{StopCheck, StopReport, is_broker};

/// Longest wait for the other voters, beside two of Raft's heartbeats. The leader publishes their positions once a second.
const VOTERS_WAIT_MAX: Duration = Duration::from_secs(3);
/// Pause between two looks at the heartbeats.
const BROKERS_POLL_INTERVAL: Duration = Duration::from_millis(100);
const OLDER_LEADER: &str = "it does not know --accept-outage";

static REPORT_QUEUE: LazyLock<LargeReadQueue> =
    LazyLock::new(|| LargeReadQueue::new("stop-checks"));

/// Older leaders would ignore `is_strict`, and say yes. They would ignore `accepted_topics`, and let `--wait` last for ever.
fn operation_name(request: &MaintenanceRequest) -> &'static str {
    match (request.accepted_topics.is_empty(), request.is_strict) {
        (false, _) => "MaintenanceWithOutage",
        (true, true) => "StrictMaintenance",
        (true, false) => "Maintenance",
    }
}

/// A request with the action `CanStop`.
#[derive(Serialize)]
pub(crate) struct CanStop(pub(crate) MaintenanceRequest);

impl Operation for CanStop {
    type Report = StopReport;
    type Plan = ();
    const REPORT_NAME: &'static str = "StopCheck";
    const OLDER_LEADER: &'static str = OLDER_LEADER;

    fn name(&self) -> &'static str {
        operation_name(&self.0)
    }
    fn permissions(&self) -> ClusterPermissions {
        self.0.required_acls()
    }
    fn writes(&self) -> bool {
        false
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(StopReport, ()), Refusal> {
        let (report, _) = check_stop(run, |Self(request)| request).await?;
        Ok((report.ok_or_else(refusal::internal)?, ()))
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
    type Plan = RequestMark;
    const REPORT_NAME: &'static str = "Demotion";
    const OLDER_LEADER: &'static str = OLDER_LEADER;

    fn name(&self) -> &'static str {
        operation_name(&self.0)
    }
    fn permissions(&self) -> ClusterPermissions {
        self.0.required_acls()
    }
    fn writes(&self) -> bool {
        !self.0.is_dry_run && !self.0.is_read()
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(DemotionReport, RequestMark), Refusal> {
        let (stop_check, arrival) = check_stop(run, |Self(request)| request).await?;
        let can_stop = stop_check.as_ref().is_none_or(|check| check.can_stop);
        let report = run.read(&REPORT_QUEUE, move |Self(request), view| match can_stop {
            true => request.preview(view),
            false => Ok(DemotionReport::of(view, &request.node_ids())),
        });
        Ok((DemotionReport { stop_check, ..report.await?? }, arrival))
    }

    fn obstacle(report: &DemotionReport) -> Option<String> {
        Some(format!("{}. Nothing was changed.", report.refusal()?.reasons.join(". ")))
    }

    async fn commit(
        run: &OperationRun<Self>,
        preview: DemotionReport,
        arrival: RequestMark,
    ) -> Result<DemotionReport, Refusal> {
        let failed_check =
            run.decide(move |Self(request), ctx| request.change_demotions(ctx, arrival));
        let stop_check = failed_check.await?.or(preview.stop_check);
        let report = run.read(&REPORT_QUEUE, |Self(request), view| {
            DemotionReport::of(view, &request.node_ids())
        });
        Ok(DemotionReport { stop_check, ..report.await? })
    }
}

/// The result of the check that the request needs, if it needs one, and when the request arrived.
///
/// Brokers and voters that stay must respond after that time. An earlier response proves nothing: the node may have failed
/// since, or have been stopped by the previous step of a rolling restart.
async fn check_stop<O: Operation>(
    run: &OperationRun<O>,
    request_of: fn(&O) -> &MaintenanceRequest,
) -> Result<(Option<StopReport>, RequestMark), Refusal> {
    let started_at = Instant::now();
    // This also waits until earlier writes are committed.
    let first_decision = run.decide(move |operation, ctx| {
        let request = request_of(operation);
        request.validate(ctx)?;
        let needs_brokers = request.needs_stop_check(ctx.image)
            && request.node_ids().iter().any(|id| is_broker(ctx.image, *id));
        Ok(Decision::answer((RequestMark::now(ctx), ctx.now, needs_brokers)))
    });
    let (arrival, began, needs_brokers) = first_decision.await?;
    let nodes = request_of(&run.operation).node_ids();
    let check = StopCheck {
        nodes: &nodes,
        unresponsive_brokers: &[],
        demoted_brokers: &[],
        accepted_topics: &[],
        began,
    };
    let heartbeat = Duration::from_millis(run.router.settings.raft_heartbeat_ms);
    let mut published_state = run.router.published.clone();
    let is_enough = |state: &Arc<PublishedState>| !check.is_refused_by_quorum(&state.quorum);
    let deadline = Instant::now() + VOTERS_WAIT_MAX + 2 * heartbeat;
    // The report names the voters that have not responded in time.
    let _ = timeout_at(deadline, published_state.wait_for(is_enough)).await;
    if needs_brokers && depends_on_broker_files(&run.router.published.borrow().image) {
        run.wait_for_broker_files(started_at + BROKERS_WAIT_MAX).await;
    }
    let doubts = match needs_brokers {
        true => wait_for_brokers(run, arrival, started_at + BROKERS_WAIT_MAX).await?,
        false => BrokerDoubts::new(),
    };
    let report = run.read(&REPORT_QUEUE, move |operation, view| {
        request_of(operation).stop_report(view, &doubts, began)
    });
    Ok((report.await?, arrival))
}

/// The brokers that cannot be counted on, once each other one has reported since `arrival`, or at the deadline.
async fn wait_for_brokers<O: Operation>(
    run: &OperationRun<O>,
    arrival: RequestMark,
    deadline: Instant,
) -> Result<BrokerDoubts, Refusal> {
    loop {
        let doubts =
            run.decide(move |_, ctx| Ok(Decision::answer(doubts_for_stop(ctx, arrival)))).await?;
        let is_waiting = doubts.values().any(|doubt| *doubt == BrokerDoubt::NoReportYet);
        if !is_waiting || Instant::now() >= deadline {
            return Ok(doubts);
        }
        sleep(BROKERS_POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::api::yakt_only::MaintenanceAction;

    #[test]
    fn older_leaders_refuse_a_check_whose_options_they_do_not_know() {
        let name = |action, is_strict, topics: &[&str]| {
            let topics = topics.iter().map(ToString::to_string).collect();
            operation_name(&MaintenanceRequest::new(vec![1], action).with_check(is_strict, topics))
        };
        let conditional_demotion = MaintenanceAction::DemoteIfCanStop(Default::default());
        for action in [MaintenanceAction::CanStop, conditional_demotion] {
            assert_eq!(name(action, None, &[]), "StrictMaintenance");
            assert_eq!(name(action, Some(false), &[]), "Maintenance");
            assert_eq!(name(action, None, &["a"]), "MaintenanceWithOutage");
        }
        assert_eq!(name(MaintenanceAction::Cancel, None, &[]), "Maintenance");
    }

    /// Requests travel between releases. These are from 0.7.0.
    #[test]
    fn requests_keep_their_json() {
        let lenient = r#"{"nodes":[1],"action":"CanStop","is_dry_run":false,"is_command":true}"#;
        let strict = lenient.replace('}', r#","is_strict":true}"#);
        for (json, name) in [(lenient, "Maintenance"), (&strict, "StrictMaintenance")] {
            let operation = CanStop(serde_json::from_str(json).unwrap());
            assert_eq!(
                (operation.name(), &*serde_json::to_string(&operation).unwrap()),
                (name, json)
            );
        }
    }
}
