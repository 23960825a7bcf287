//! Planned changes of a running cluster: partition moves, topic policies, and stops of nodes.

use anyhow::Result;

use crate::admin::send_to_leader::send_operation;
use crate::client::bootstrap_controllers::BootstrapControllers;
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

/// Whether these nodes can be stopped, as the leader reports it. The check is not strict, so that one of two voters can be
/// removed.
pub(crate) async fn fetch_stop_report(
    controllers: &BootstrapControllers,
    nodes: &[i32],
) -> Result<StopReport> {
    let request = MaintenanceRequest::new(nodes.to_vec(), MaintenanceAction::CanStop);
    send_operation(controllers, &CanStop(MaintenanceRequest { is_strict: false, ..request })).await
}
