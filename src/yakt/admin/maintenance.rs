//! Planned changes of a running cluster: partition moves, topic policies, and stops of nodes.

use anyhow::Result;

use crate::admin::send_to_leader::send_operation;
use crate::client::kafka_client::BootstrapControllers;
use crate::controller::maintenance_command::CanStop;
use yakt_core::api::yakt_only::{
    MaintenanceAction, MaintenanceRequest, MovesRequest, PolicyRequest,
};
use yakt_core::moves::report::MovesReport;
use yakt_core::rules::maintenance::stop_check::StopReport;
use yakt_core::rules::policy::report::PolicyReport;

/// Sends the request to the leader. Returns its report, and the obstacle that prevents the request, if any.
pub(crate) async fn change_moves(
    controllers: &BootstrapControllers,
    request: MovesRequest,
) -> Result<(MovesReport, Option<String>)> {
    send_operation(controllers, &request).await.map(|outcome| (outcome.report, outcome.refusal))
}

/// Sends the request to the leader, and returns its report.
pub(crate) async fn change_policy(
    controllers: &BootstrapControllers,
    request: PolicyRequest,
) -> Result<PolicyReport> {
    send_operation(controllers, &request).await
}

/// Whether these nodes can be stopped, as the leader reports it.
pub(crate) async fn fetch_stop_report(
    controllers: &BootstrapControllers,
    nodes: &[i32],
) -> Result<StopReport> {
    let (nodes, action) = (nodes.to_vec(), MaintenanceAction::CanStop);
    let request =
        MaintenanceRequest { nodes, action, is_dry_run: false, is_command: true, is_strict: false };
    send_operation(controllers, &CanStop(request)).await
}
