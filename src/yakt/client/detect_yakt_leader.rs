//! Finds out whether YAKt controls a cluster already. A second `yakt take-over` would give that cluster a second leader.

use anyhow::{Result, ensure};
use futures::future::select_ok;
use kafka_protocol::messages::ApiVersionsRequest;

use super::log_fetcher::fetch_cluster_id;
use super::quorum_description::{HostAndPort, QuorumDescription, describe_quorum};
use super::single_controller_connection::ControllerConnection;
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::ApiKey;

/// One of these servers that is a YAKt controller of this cluster and has a leader, with its quorum.
pub(crate) async fn find_yakt_leader<'a>(
    security: &ConnectionSecurity,
    servers: &'a [HostAndPort],
    cluster_id: &str,
) -> Option<(&'a HostAndPort, QuorumDescription)> {
    if servers.is_empty() {
        return None;
    }
    let attempts = servers.iter().map(|server| {
        Box::pin(
            async move { anyhow::Ok((server, quorum_at(security, server, cluster_id).await?)) },
        )
    });
    select_ok(attempts).await.ok().map(|(found, _)| found)
}

async fn quorum_at(
    security: &ConnectionSecurity,
    server: &HostAndPort,
    cluster_id: &str,
) -> Result<QuorumDescription> {
    let mut connection = ControllerConnection::open(security, server).await?;
    let apis = connection.send(&ApiVersionsRequest::default(), 0).await?.api_keys;
    let offers_metadata = apis.iter().any(|api| api.api_key == ApiKey::Metadata as i16);
    ensure!(offers_metadata, "it is one of Apache's controllers");
    ensure!(fetch_cluster_id(&mut connection).await? == cluster_id, "it has another cluster");
    describe_quorum(&mut connection).await
}
