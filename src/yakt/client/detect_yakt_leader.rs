//! Finds out whether YAKt controls a cluster already. A second `yakt take-over` would give that cluster a second leader.

use anyhow::{Context, ensure};

use super::bootstrap_controllers::BootstrapControllers;
use super::kafka_client::HostAndPort;
use super::log_fetcher::fetch_cluster_id;
use super::quorum_description::{QuorumDescription, describe_quorum};

/// One of these controllers that is a YAKt controller of this cluster and has a leader, with its quorum.
pub(crate) async fn find_yakt_leader(
    controllers: &BootstrapControllers,
    cluster_id: &str,
) -> Option<(HostAndPort, QuorumDescription)> {
    let quorum = controllers.send_to_any_controller(async |client| {
        ensure!(!client.has_apache_apis().await?, "it is one of Apache's controllers");
        ensure!(fetch_cluster_id(client).await? == cluster_id, "it has another cluster");
        let quorum = describe_quorum(client).await?;
        Ok((client.server.clone(), quorum.context("it has no leader")?))
    });
    quorum.await.ok()
}
