//! Sends one of YAKt's own requests or operations to the leader, from a process that is not a node of the quorum.
//!
//! Apache's controllers know none of them. There, reads and dry runs are answered from their log, and writes are refused.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use serde::Serialize;

use super::inspect::observe::ask_read_only_controller;
use crate::client::awaited_responses::AwaitedResponse;
use crate::client::kafka_client::BootstrapControllers;
use crate::controller::forwarded_request_codec::{
    CHANGE_KEY, COMMAND_VERSION, UNKNOWN_REQUEST, decode_report, encode_change, named_operation,
    take_done,
};
use crate::controller::leader_router::LeaderRouter;
use crate::controller::mailbox::read_only_controller::write_refusal;
use crate::controller::operation::Operation;
use crate::quorum;
use crate::system::sockets::host_name;
use yakt_core::api::yakt_only::{YaktRequest, YaktResponse};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::rules::{Caller, CallerKind};

/// The servers are asked so many times while they answer that they do not lead, which outlasts an election on slow disks.
const ROUNDS_MAX: usize = 40;
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Lets the leader carry out an operation, and returns its report.
pub(crate) async fn send_operation<O: Operation>(
    controllers: &BootstrapControllers,
    operation: &O,
) -> Result<O::Report> {
    let Some((controllers, cluster_id)) = with_leader_first(controllers).await? else {
        ensure!(!operation.writes(), write_refusal());
        let caller = Caller::new(CallerKind::TrustedClient, host_name());
        let ask =
            async |router: LeaderRouter| Ok(router.send_operation(operation, &caller).await?.1);
        return ask_read_only_controller(controllers, ask).await;
    };
    let change = named_operation(operation);
    match send_change(&controllers, &cluster_id, &change, decode_report::<O>).await {
        Err(error)
            if error.downcast_ref::<Refusal>()
                == Some(&refusal::unsupported_version(UNKNOWN_REQUEST)) =>
        {
            bail!("the active controller runs an older release: {}. Upgrade it", O::OLDER_LEADER)
        }
        result => result.map(|(_, report)| report),
    }
}

/// Finds the leader, and sends the request there first.
pub(crate) async fn send_to_cluster(
    controllers: &BootstrapControllers,
    change: &YaktRequest,
) -> Result<YaktResponse> {
    let (controllers, cluster_id) =
        with_leader_first(controllers).await?.ok_or_else(write_refusal)?;
    send_change(&controllers, &cluster_id, change, decode_response).await
}

/// Tries the servers one after another until the leader decides the request.
pub(crate) async fn send_to_leader(
    controllers: &BootstrapControllers,
    cluster_id: &str,
    change: &YaktRequest,
) -> Result<YaktResponse> {
    // A restore sends a request for each topic, so a process checks only until it has met one of YAKt's controllers.
    static HAS_MET_YAKT: AtomicBool = AtomicBool::new(false);
    if !HAS_MET_YAKT.load(Ordering::Relaxed)
        && let Ok(are_apache) = controllers.are_apache().await
    {
        ensure!(!are_apache, write_refusal());
        HAS_MET_YAKT.store(true, Ordering::Relaxed);
    }
    send_change(controllers, cluster_id, change, decode_response).await
}

fn decode_response(body: Bytes) -> Result<YaktResponse> {
    Ok(YaktResponse::of(take_done(body)?.1)?)
}

/// The servers with the leader before them, and the cluster id. `None`: they are Apache's controllers.
pub(super) async fn with_leader_first(
    controllers: &BootstrapControllers,
) -> Result<Option<(BootstrapControllers, String)>> {
    let cluster = controllers.send_to_any_controller(async |mut client| {
        if client.is_apache_controller().await? {
            return Ok(None);
        }
        client.describe_cluster().await.map(Some)
    });
    let Some((cluster_id, leader)) = cluster.await.context("no controller answers")? else {
        return Ok(None);
    };
    let servers = leader.into_iter().chain(controllers.servers.iter().cloned()).collect();
    Ok(Some((
        BootstrapControllers {
            servers,
            security: controllers.security.clone(),
            file: controllers.file.clone(),
        },
        cluster_id,
    )))
}

/// `decode` fails with a [`Refusal`] if the server has refused the request.
async fn send_change<T>(
    controllers: &BootstrapControllers,
    cluster_id: &str,
    change: &impl Serialize,
    decode: fn(Bytes) -> Result<T>,
) -> Result<T> {
    // Only leaders of older releases read this caller. Newer ones use the user of the connection.
    let caller = Caller::new(CallerKind::TrustedClient, host_name());
    let request = encode_change(cluster_id, &caller, change)?;
    let security = &controllers.security;
    let mut last_error = anyhow!("no controller address was given");
    let mut pending = None;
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
            match reply.and_then(decode).map_err(anyhow::Error::downcast::<Refusal>) {
                Ok(response) => return Ok(response),
                Err(Ok(refusal)) if refusal.code == ResponseError::NotController => {
                    has_follower = true;
                    last_error = anyhow!("{host}:{port} does not lead: {}", refusal.text);
                }
                Err(Ok(refusal)) => return Err(refusal.into()),
                Err(Err(error)) => {
                    last_error = error
                        .context(format!("{host}:{port} does not answer for cluster {cluster_id}"));
                }
            }
        }
        if !has_follower {
            break;
        }
        pending.get_or_insert_with(AwaitedResponse::begin_for_leader);
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    Err(last_error).context("no leader found among the given controllers")
}
