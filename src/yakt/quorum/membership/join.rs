//! The requests with which a node asks to be added (Kafka's AddRaftVoter, which any server forwards), and reports its address (Moved).
//!
//! These are two requests, because a member that was removed on purpose has to learn that, and must not be added again.
//! All releases know both. On the leader they end in the same function (`add_remove_voters.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::future::join_all;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use openraft::Raft;
use tokio::time;

use super::bootstrap_check::WaitMessage;
use super::known_servers::{KnownServer, configured_servers, connect_to_servers};
use super::machine::TaskOutcome;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::TypeConfig;
use crate::quorum::peers::configured_addresses::local_member;
use crate::quorum::peers::connect;
use crate::quorum::peers::connect::CONNECT_TIMEOUT;
use crate::quorum::peers::hello;
use crate::quorum::peers::quorum_context::QuorumContext;
use yakt_core::base::ids::ApiKey;
use yakt_core::settings::Settings;

/// Time limit for a member to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The version of AddRaftVoter that is used. Its headers are flexible, with tagged fields at the end.
const VERSION: i16 = 0;

/// Asks the servers in the order in which they answer, until one accepts.
pub(super) async fn request_join(context: &QuorumContext, settings: &Settings) -> TaskOutcome {
    let mut servers = connect_to_servers(context, configured_servers(settings), &[]);
    let mut failures = BTreeMap::<String, anyhow::Error>::new();
    while let Some((name, server)) = servers.next().await {
        if context.membership().local().status().is_member() || context.signs().has_been_voter {
            return TaskOutcome::Done;
        }
        let Err(error) = send_add_voter(context, settings, server).await else {
            return TaskOutcome::Done;
        };
        // A refusal is more useful than the silence at another address of the name.
        if error.is::<JoinRefused>() || !failures.contains_key(&name) {
            failures.insert(name, error);
        }
    }
    let code = |error: &anyhow::Error| error.downcast_ref::<JoinRefused>().map_or(0, |it| it.code);
    TaskOutcome::Failed(WaitMessage::of_failures(&failures, code))
}

/// AddRaftVoter was refused.
#[derive(Debug, thiserror::Error)]
#[error("error {code}, {text}")]
struct JoinRefused {
    code: i16,
    text: String,
}

async fn send_add_voter(
    context: &QuorumContext,
    settings: &Settings,
    server: Result<KnownServer>,
) -> Result<()> {
    let mut connection = server?.connection;
    let mut body = BytesMut::new();
    let directory_id = context.local_key().directory_id;
    request_to_add_node(settings)?
        .with_voter_directory_id(directory_id)
        .encode(&mut body, VERSION)?;
    let response = connection.exchange_request(ApiKey::AddRaftVoter as i16, |out| {
        out.push(0); // no tagged fields in the header
        out.extend_from_slice(&body);
    });
    let mut response: Bytes = response.await?;
    ensure!(!response.is_empty(), "the response is empty");
    let _no_tagged_fields = response.split_to(1);
    let response = AddRaftVoterResponse::decode(&mut response, VERSION)?;
    let (code, text) =
        (response.error_code, response.error_message.unwrap_or_default().to_string());
    ensure!(code == 0, JoinRefused { code, text });
    Ok(())
}

/// The request that makes the node of these settings a voter.
pub(crate) fn request_to_add_node(settings: &Settings) -> Result<AddRaftVoterRequest> {
    let own_member = local_member(settings, None).context("this node has no advertised address")?;
    let listeners = own_member.endpoints.iter().map(|endpoint| {
        Listener::default()
            .with_name(endpoint.name.clone().into())
            .with_host(endpoint.host.clone().into())
            .with_port(endpoint.port)
    });
    Ok(AddRaftVoterRequest::default()
        .with_cluster_id(Some(settings.identity.cluster_id.clone().into()))
        .with_timeout_ms(RESPONSE_TIMEOUT.as_millis() as i32)
        .with_voter_id(settings.node_id.0)
        .with_voter_directory_id(own_member.directory_id)
        .with_listeners(listeners.collect()))
}

/// Reports the address of a member that has no contact with a leader, or that has moved: to the leader if it
/// is known, otherwise to all members.
pub(super) async fn announce_address(
    raft: &Raft<TypeConfig, StateMachine>,
    context: &QuorumContext,
    settings: &Settings,
) {
    let Some(registered_member) = context.membership().member(context.local_key().node_id) else {
        return;
    };
    let own_member = local_member(settings, Some(&registered_member))
        .unwrap_or_else(|| registered_member.clone());
    let timeout_ms = settings.controller_quorum_fetch_timeout_ms.unsigned_abs();
    let has_contact = context.membership().has_leader_contact(Duration::from_millis(timeout_ms));
    let leader = raft.current_leader().await.filter(|_| has_contact);
    for id in leader.map_or_else(|| context.membership().other_members(), |leader| vec![leader]) {
        let write_body = |out: &mut Vec<u8>| raft_values::write_member(out, &own_member);
        match connect::exchange_request(
            context,
            id,
            RESPONSE_TIMEOUT,
            peer_messages::UPDATE_ENDPOINTS,
            write_body,
        )
        .await
        {
            Ok((PeerStatus::Accepted, _)) => break,
            Ok((PeerStatus::UnknownSender, _)) => {
                context.membership().set_removed(true);
                break;
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!("cannot report this node's address to node {id}: {error:#}")
            }
        }
    }
}

/// Sends Hello to all members and waits for each only as long as a connection takes. A node that learns that
/// it is known under another directory id does not create a quorum.
pub(crate) async fn send_hello_to_members(context: &QuorumContext) {
    let announcements = context.membership().other_members().into_iter().map(|id| async move {
        let registered_member =
            context.membership().member(id).context("it is no longer a member")?;
        let connect_attempt =
            connect::connect_to_member(context, id, registered_member.clone(), CONNECT_TIMEOUT);
        hello::send_hello(context, &mut connect_attempt.await?, id, &registered_member, "").await
    });
    time::timeout(CONNECT_TIMEOUT, join_all(announcements)).await.ok();
}
