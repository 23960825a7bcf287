//! Sends one of YAKt's own write requests to the leader, from a process that is not a node of the quorum.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use kafka_protocol::error::ResponseError;

use crate::api::yakt_only::{YaktRequest, YaktResponse};
use crate::client::kafka_client::BootstrapControllers;
use crate::controller::forwarded_request_codec::{
    CHANGE_KEY, COMMAND_VERSION, put_change, take_done,
};
use crate::quorum;
use crate::rules::{Caller, CallerKind};
use crate::sockets::host_name;

/// The servers are asked so many times while they answer that they do not lead, which outlasts an election on slow disks.
const ROUNDS_MAX: usize = 40;
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Asks for the cluster id and the leader, and sends the request there first.
pub(crate) async fn send_to_cluster(
    controllers: &BootstrapControllers,
    change: &YaktRequest,
) -> Result<YaktResponse> {
    let cluster = controllers
        .send_to_any_controller(async |mut client| client.describe_cluster().await)
        .await;
    let (cluster_id, leader) = cluster.context("no controller answers")?;
    let servers = leader.into_iter().chain(controllers.servers.iter().cloned()).collect();
    let controllers = BootstrapControllers { servers, security: controllers.security.clone() };
    send_to_leader(&controllers, &cluster_id, change).await
}

/// Tries the servers one after another until the leader decides the request.
pub(crate) async fn send_to_leader(
    controllers: &BootstrapControllers,
    cluster_id: &str,
    change: &YaktRequest,
) -> Result<YaktResponse> {
    // Only leaders of older releases read this caller. Newer ones use the user of the connection.
    let caller = Caller::new(CallerKind::TrustedClient, host_name());
    let request = put_change(cluster_id, &caller, change)?;
    let security = &controllers.security;
    let mut last_error = anyhow!("no controller address was given");
    for _ in 0..ROUNDS_MAX {
        let mut has_follower = false;
        for server in &controllers.servers {
            let (host, port) = server;
            let reply = quorum::send_versioned_request(
                security,
                server,
                CHANGE_KEY,
                COMMAND_VERSION,
                &request,
            )
            .await;
            match reply.and_then(take_done).map(|(_, result)| YaktResponse::of(result)) {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(refusal)) if refusal.code == ResponseError::NotController => {
                    has_follower = true;
                    last_error = anyhow!("{host}:{port} does not lead: {}", refusal.text);
                }
                Ok(Err(refusal)) => bail!("{}", refusal.text),
                Err(error) => {
                    last_error = error
                        .context(format!("{host}:{port} does not answer for cluster {cluster_id}"));
                }
            }
        }
        if !has_follower {
            break;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    Err(last_error).context("no leader found among the given controllers")
}
