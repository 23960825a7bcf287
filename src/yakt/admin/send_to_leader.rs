//! Sends one of YAKt's own requests or operations to the leader, from a process that is not a node of the quorum.
//!
//! Apache's controllers know none of them. There, reads and dry runs are answered from their log, and writes are refused.

use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use serde::Serialize;

use super::inspect::observe::ask_read_only_controller;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::kafka_client::KafkaClient;
use crate::client::leader_search::{ELECTION_WAIT, LeaderAnswer};
use crate::controller::forwarded_request_codec::{
    CHANGE_KEY, COMMAND_VERSION, UNKNOWN_REQUEST, decode_report, encode_change, named_operation,
    take_done,
};
use crate::controller::leader_router::LeaderRouter;
use crate::controller::mailbox::read_only_controller::write_refusal;
use crate::controller::operation::Operation;
use crate::system::sockets::host_name;
use yakt_core::api::yakt_only::{YaktRequest, YaktResponse};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::rules::{Caller, CallerKind};

/// Longest wait for the leader's response. A plan of moves asks the brokers first.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Lets the leader carry out an operation, and returns its report.
pub(crate) async fn send_operation<O: Operation>(
    controllers: &BootstrapControllers,
    operation: &O,
) -> Result<O::Report> {
    let Some(response) = send_change(controllers, None, &named_operation(operation)).await? else {
        ensure!(!operation.writes(), write_refusal());
        let caller = Caller::new(CallerKind::TrustedClient, host_name());
        let ask =
            async |router: LeaderRouter| Ok(router.send_operation(operation, &caller).await?.1);
        return ask_read_only_controller(controllers, ask).await;
    };
    if refusal_in(&response) == Some(refusal::unsupported_version(UNKNOWN_REQUEST)) {
        bail!("the active controller runs an older release: {}. Upgrade it", O::OLDER_LEADER);
    }
    Ok(decode_report::<O>(response)?.1)
}

/// Lets the leader decide the request. With a cluster id, a leader of another cluster does not answer.
pub(crate) async fn send_to_leader(
    controllers: &BootstrapControllers,
    cluster_id: Option<&str>,
    change: &YaktRequest,
) -> Result<YaktResponse> {
    let response = send_change(controllers, cluster_id, change).await?.ok_or_else(write_refusal)?;
    Ok(YaktResponse::of(take_done(response)?.1)?)
}

/// The response of the leader. `None`: the controllers are Apache's.
async fn send_change(
    controllers: &BootstrapControllers,
    cluster_id: Option<&str>,
    change: &(impl Serialize + Sync),
) -> Result<Option<Bytes>> {
    // The leader ignores this caller, and uses the user of the connection.
    let caller = Caller::new(CallerKind::TrustedClient, host_name());
    send_encoded_change(controllers, cluster_id, &|id| encode_change(id, &caller, change)).await
}

async fn send_encoded_change(
    controllers: &BootstrapControllers,
    cluster_id: Option<&str>,
    encode: &(dyn Fn(&str) -> Result<Bytes, Refusal> + Sync),
) -> Result<Option<Bytes>> {
    // The first controller that answers says which cluster is meant.
    let known_id = cluster_id.map(str::to_owned).map_or_else(OnceLock::new, OnceLock::from);
    let ask = async |client: &mut KafkaClient| {
        if client.is_apache_controller().await? {
            return Ok(LeaderAnswer::Final(None));
        }
        let cluster_id = match known_id.get() {
            Some(id) => id,
            None => {
                let (id, _) = client.describe_cluster().await?;
                known_id.get_or_init(|| id)
            }
        };
        client.response_timeout = RESPONSE_TIMEOUT;
        let response =
            client.send_private_request(CHANGE_KEY, COMMAND_VERSION, &encode(cluster_id)?).await;
        let response = response.with_context(|| format!("the request for cluster {cluster_id}"))?;
        Ok(match refusal_in(&response) {
            Some(refusal) if refusal.code == ResponseError::NotController => {
                LeaderAnswer::NotLeader(client.describe_cluster().await?.1)
            }
            _ => LeaderAnswer::Final(Some(response)),
        })
    };
    Ok(Box::pin(controllers.find_leader(ELECTION_WAIT, ask)).await?.1)
}

fn refusal_in(response: &Bytes) -> Option<Refusal> {
    YaktResponse::of(take_done(response.clone()).ok()?.1).err()
}
