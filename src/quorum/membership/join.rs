//! How a node joins the quorum, and how it reports a new address: it repeats its node id, directory id and address
//! until the membership agrees.
//!
//! | the node is | it sends | to |
//! |---|---|---|
//! | no member, but may join automatically or is expected | Kafka's AddRaftVoter | any configured server, which forwards it |
//! | a member that no leader calls, or that has moved | Moved | the leader, or all members if it knows none |
//! | no member, and waits until an operator adds it | nothing; it logs what it waits for | |
//!
//! A node is expected if it starts with an empty log and is configured as a voter, or had a log before. The leader that
//! was adding it again may have failed after it had removed the old entry, and no other leader would call the node.
//!
//! These are two requests, because a member that was removed on purpose has to learn that, and must not be added again.
//! All releases know both. On the leader they end in the same function (`add_remove_voters.rs`).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use openraft::Raft;
use tokio::time;

use super::bootstrap_check::{WaitMessage, WaitReason};
use crate::ids::ApiKey;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::{Member, TypeConfig};
use crate::quorum::peers::configured_addresses::local_member;
use crate::quorum::peers::connect;
use crate::quorum::peers::connect::CONNECT_TIMEOUT;
use crate::quorum::peers::hello;
use crate::quorum::peers::hello::probe_bootstrap_servers;
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::settings::Settings;

/// How often a node checks whether it must report something.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for a server to accept a connection, and for a member to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The version of AddRaftVoter that is used. Its headers are flexible, with tagged fields at the end.
const VERSION: i16 = 0;

/// Runs until the node stops. `is_initial`: it is configured as a voter; `is_empty`: it starts without a log.
pub(crate) async fn run_join_loop(
    raft: Raft<TypeConfig, StateMachine>,
    identities: PeerIdentities,
    settings: Arc<Settings>,
    is_initial: bool,
    is_empty: bool,
) {
    let may_join = settings.controller_quorum_auto_join_enable;
    // A node that has a log but is no member was removed on purpose.
    let mut is_expected = is_empty && (is_initial || settings.log_was_lost);
    let mut is_waiting = is_empty && !is_initial;
    let mut wait_reason = WaitReason::new();
    loop {
        time::sleep(CHECK_INTERVAL).await;
        is_expected &= !identities.has_been_voter() && !identities.is_removed();
        is_waiting &= !identities.is_member();
        if raft.is_leader() {
            continue;
        }
        if identities.is_member() {
            announce_address(&raft, &identities, &settings).await;
        } else if may_join || is_expected {
            let failure = request_join(&identities, &settings).await;
            // At the very first start there is no quorum that could add it.
            if let Some(reason) = failure.filter(|_| may_join || settings.log_was_lost) {
                let text = format!("this node has not joined the quorum yet: {}", reason.text);
                wait_reason.log_reason(WaitMessage { text, ..reason });
            }
        } else if is_waiting {
            wait_reason.log_reason(describe_wait(&identities, &settings).await);
        }
    }
}

/// Asks one server after another until one accepts; otherwise returns their errors.
async fn request_join(identities: &PeerIdentities, settings: &Settings) -> Option<WaitMessage> {
    let voters = settings.controller_quorum_voters.iter();
    let other_voters = voters.filter(|(id, ..)| *id != settings.node_id);
    let voter_addresses = other_voters.map(|(_, host, port)| (host, *port));
    let servers = settings.controller_quorum_bootstrap_servers.iter();
    let mut failure: Option<WaitMessage> = None;
    for (host, port) in servers.map(|(host, port)| (host, *port)).chain(voter_addresses) {
        let Err(reason) =
            request_join_at_host(identities, settings, Member::from_address(host, port)).await
        else {
            return None;
        };
        let failure = failure.get_or_insert_default();
        // The server's error code identifies the reason, not the text of a connection error.
        let code = reason.downcast_ref::<JoinRefused>().map_or(0, |refusal| refusal.code);
        failure.reason_key += &format!("{host}:{port} {code}; ");
        let separator = if failure.text.is_empty() { "" } else { "; " };
        failure.text += &format!("{separator}{host}:{port}: {reason:#}");
    }
    failure
}

/// Asks the nodes at all addresses of this name until one accepts.
async fn request_join_at_host(
    identities: &PeerIdentities,
    settings: &Settings,
    server: Member,
) -> Result<()> {
    let mut last_error = anyhow!("no other node answers");
    for address in PeerConnection::resolve_addresses(
        identities.connection_security(),
        &server,
        RESPONSE_TIMEOUT,
    )
    .await?
    {
        match send_add_voter(identities, settings, &server, address).await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            // A server's refusal is more useful than the silence of another one.
            Err(error) if last_error.is::<JoinRefused>() && !error.is::<JoinRefused>() => {}
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// AddRaftVoter was refused.
#[derive(Debug, thiserror::Error)]
#[error("error {code}, {text}")]
struct JoinRefused {
    code: i16,
    text: String,
}

/// Whether the server adds this node; `false`: the server is this node itself.
async fn send_add_voter(
    identities: &PeerIdentities,
    settings: &Settings,
    server: &Member,
    address: SocketAddr,
) -> Result<bool> {
    let connect_attempt = PeerConnection::open_at_address(
        identities.connection_security(),
        server,
        address,
        RESPONSE_TIMEOUT,
    );
    let mut connection = connect_attempt.await?;
    let (peer_reply, _) = hello::identify_peer(identities, &mut connection, server).await?;
    if peer_reply.identity == identities.local_key() {
        return Ok(false);
    }
    let mut body = BytesMut::new();
    request_to_add_node(settings)?.encode(&mut body, VERSION)?;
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
    Ok(true)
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
        .with_cluster_id(Some(settings.cluster_id.clone().into()))
        .with_timeout_ms(RESPONSE_TIMEOUT.as_millis() as i32)
        .with_voter_id(settings.node_id.0)
        .with_voter_directory_id(own_member.directory_id)
        .with_listeners(listeners.collect()))
}

/// What a node waits for that is no voter and does not join automatically.
async fn describe_wait(identities: &PeerIdentities, settings: &Settings) -> WaitMessage {
    let probes = probe_bootstrap_servers(identities, settings).await;
    let failure_text = match probes.iter().find_map(|probe| probe.as_ref().err()) {
        Some(failure_text) => format!(". The configuration may prevent that: {failure_text}"),
        None if identities.is_excluded() => String::new(),
        None => {
            ". None of controller.quorum.bootstrap.servers belongs to a quorum either: format one \
             controller with --standalone"
                .to_owned()
        }
    };
    let text = format!(
        "this node is not a member of a quorum yet. Add it with yakt add-controller{failure_text}"
    );
    let outcomes = probes.iter().map(|probe| if probe.is_ok() { 'y' } else { 'n' });
    WaitMessage {
        reason_key: format!("{} {}", identities.is_excluded(), outcomes.collect::<String>()),
        text,
    }
}

/// Reports the address of a member that has no contact with a leader, or that has moved: to the leader if it
/// is known, otherwise to all members.
async fn announce_address(
    raft: &Raft<TypeConfig, StateMachine>,
    identities: &PeerIdentities,
    settings: &Settings,
) {
    let Some(registered_member) = identities.member(identities.local_key().node_id) else {
        return;
    };
    let own_member = local_member(settings, Some(&registered_member))
        .unwrap_or_else(|| registered_member.clone());
    let timeout_ms = settings.controller_quorum_fetch_timeout_ms.unsigned_abs();
    let has_contact = identities.has_leader_contact(Duration::from_millis(timeout_ms));
    if has_contact && registered_member.endpoints == own_member.endpoints {
        return;
    }
    if !has_contact {
        // If all nodes have moved at once, none is at the address in the membership.
        probe_bootstrap_servers(identities, settings).await;
    }
    let leader = raft.current_leader().await.filter(|_| has_contact);
    for id in leader.map_or_else(|| identities.other_members(), |leader| vec![leader]) {
        let write_body = |out: &mut Vec<u8>| raft_values::write_member(out, &own_member);
        match connect::exchange_request(
            identities,
            id,
            RESPONSE_TIMEOUT,
            peer_messages::UPDATE_ENDPOINTS,
            write_body,
        )
        .await
        {
            Ok((PeerStatus::Accepted, _)) => break,
            Ok((PeerStatus::UnknownSender, _)) => {
                identities.mark_removed();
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
pub(crate) async fn send_hello_to_members(identities: &PeerIdentities) {
    let announcements = identities.other_members().into_iter().map(|id| async move {
        let registered_member = identities.member(id).context("it is no longer a member")?;
        let connect_attempt =
            connect::connect_to_member(identities, id, registered_member.clone(), CONNECT_TIMEOUT);
        hello::send_hello(identities, &mut connect_attempt.await?, id, &registered_member, "").await
    });
    time::timeout(CONNECT_TIMEOUT, join_all(announcements)).await.ok();
}
