//! `yakt can-stop` and `yakt demote` on a running cluster.

use anyhow::{Result, bail};

use crate::admin::send_to_leader::send_to_cluster;
use crate::api::yakt_only::{MaintenanceAction, MaintenanceRequest, YaktRequest, YaktResponse};
use crate::client::kafka_client::BootstrapControllers;
use crate::controller::forwarded_request_codec::UNKNOWN_REQUEST;
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::stop_check::StopReport;

/// Whether these nodes can be stopped, as the leader reports it.
pub async fn fetch_stop_report(
    controllers: &BootstrapControllers,
    nodes: &[i32],
) -> Result<StopReport> {
    match send_maintenance_request(controllers, nodes, MaintenanceAction::CanStop, false).await? {
        YaktResponse::StopCheck(report) => Ok(*report),
        other => bail!("unexpected response from the leader: {other:?}"),
    }
}

/// Shows or changes the demotion of these brokers.
pub async fn change_demotions(
    controllers: &BootstrapControllers,
    brokers: &[i32],
    action: MaintenanceAction,
    is_dry_run: bool,
) -> Result<DemotionReport> {
    match send_maintenance_request(controllers, brokers, action, is_dry_run).await? {
        YaktResponse::Demotion(report) => Ok(*report),
        other => bail!("unexpected response from the leader: {other:?}"),
    }
}

async fn send_maintenance_request(
    controllers: &BootstrapControllers,
    nodes: &[i32],
    action: MaintenanceAction,
    is_dry_run: bool,
) -> Result<YaktResponse> {
    let request =
        MaintenanceRequest { nodes: nodes.to_vec(), action, is_dry_run, is_command: true };
    match send_to_cluster(controllers, &YaktRequest::Maintenance(request)).await {
        Err(error) if error.to_string() == UNKNOWN_REQUEST => bail!(
            "the active controller runs an older release: it cannot check a stop, and demotions are not enforced while it \
             leads. Upgrade it"
        ),
        response => response,
    }
}
