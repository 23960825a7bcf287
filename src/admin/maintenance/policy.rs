//! `yakt policy` on a running cluster.

use anyhow::{Result, bail};

use crate::admin::send_to_leader::send_to_cluster;
use crate::api::yakt_only::{PolicyRequest, YaktRequest, YaktResponse};
use crate::client::kafka_client::BootstrapControllers;
use crate::controller::forwarded_request_codec::UNKNOWN_REQUEST;
use crate::rules::policy::report::PolicyReport;

/// Sends the request to the leader, and returns its report.
pub async fn change_policy(
    controllers: &BootstrapControllers,
    request: PolicyRequest,
) -> Result<PolicyReport> {
    match send_to_cluster(controllers, &YaktRequest::Policy(request)).await {
        Ok(YaktResponse::Policy(report)) => Ok(*report),
        Ok(other_response) => bail!("unexpected response from the leader: {other_response:?}"),
        Err(error) if error.to_string() == UNKNOWN_REQUEST => bail!(
            "the active controller runs an older release: rules and protection are not enforced while it leads. Upgrade it"
        ),
        Err(error) => Err(error),
    }
}
