//! `yakt decommission`, `yakt rebalance` and `yakt moves` on a running cluster.

use anyhow::{Result, bail};

use crate::admin::send_to_leader::send_to_cluster;
use crate::api::yakt_only::{MovesRequest, YaktRequest, YaktResponse};
use crate::client::kafka_client::BootstrapControllers;
use crate::rules::moves::report::MovesReport;

/// Sends the request to the leader. Returns its report, and the obstacle that prevents the request, if any.
pub async fn change_moves(
    controllers: &BootstrapControllers,
    request: MovesRequest,
) -> Result<(MovesReport, Option<String>)> {
    match send_to_cluster(controllers, &YaktRequest::Moves(request)).await? {
        YaktResponse::Moves { report, refusal } => Ok((*report, refusal)),
        other => bail!("unexpected response from the leader: {other:?}"),
    }
}
