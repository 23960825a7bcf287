//! Connects to servers of which a node knows only the address: those in its configuration, and the voters from before a recovery.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use futures::stream::{self, BoxStream, FuturesUnordered, StreamExt};

use super::machine::ServerSurvey;
use super::status_request::request_formats;
use crate::quorum::divergence::QuorumStanding;
use crate::quorum::encoding::peer_messages::ReplicaKey;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::Member;
use crate::quorum::peers::configured_addresses::local_member;
use crate::quorum::peers::connect::contact_after;
use crate::quorum::peers::former_addresses::addresses_before_recovery;
use crate::quorum::peers::hello::{RESPONSE_TIMEOUT, identify_peer};
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::quorum_context::QuorumContext;
use yakt_core::base::ids::Endpoint;
use yakt_core::observations::quorum_observation::PeerContact;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::LOCALHOST;
use yakt_core::settings::listeners::join;

/// Most comparisons at a time.
const COMPARISONS_MAX: usize = 32;

/// Another node of this cluster.
pub(super) struct KnownServer {
    pub(super) connection: PeerConnection,
    pub(super) key: ReplicaKey,
    pub(super) has_log: bool,
}

impl KnownServer {
    /// Compares the logs, and returns what the server says of its quorum. `None`: it has closed the connection.
    pub(super) async fn exchange_status(
        &mut self,
        context: &QuorumContext,
        log: &RaftLog,
    ) -> Result<Option<QuorumStanding>> {
        let member = Member { directory_id: self.key.directory_id, ..Member::default() };
        let (connection, id) = (&mut self.connection, self.key.node_id);
        request_formats(context, log, connection, id, &member).await?;
        Ok(context.divergence().standing_of(self.key))
    }
}

/// The server is this node itself, under another name.
#[derive(Debug, thiserror::Error)]
#[error("it is this node")]
struct OwnAddress(SocketAddr);

/// The bootstrap servers and the configured voters. This node's own entry counts if it advertises another address, because its
/// file may be a copy.
pub(super) fn configured_servers(settings: &Settings) -> Vec<Member> {
    let own_endpoints = local_member(settings, None).unwrap_or_default().endpoints;
    let voters = settings.controller_quorum_voters.iter().filter(|(id, host, _)| {
        *id != settings.node_id
            || own_endpoints.iter().all(|it| it.host != *host) && host != LOCALHOST
    });
    let mut addresses: BTreeSet<_> = voters.map(|(_, host, port)| (host.clone(), *port)).collect();
    addresses.extend(settings.controller_quorum_bootstrap_servers.iter().cloned());
    addresses.iter().map(|(host, port)| Member::from_address(host, *port)).collect()
}

/// Connects to all addresses of these servers at once, except to those of `skipped` and to former ones. Each result comes with the server's name.
pub(super) fn connect_to_servers(
    context: &QuorumContext,
    mut servers: Vec<Member>,
    skipped: &[Member],
) -> BoxStream<'static, (String, Result<KnownServer>)> {
    let security = context.connection_security();
    let name_of = |it: &Member| security.endpoint(&it.endpoints).map(|it| join(&it.host, it.port));
    let skipped = || skipped.iter().flat_map(|member| &member.endpoints);
    let mut names: BTreeSet<_> = skipped().map(|it| join(&it.host, it.port)).collect();
    servers.retain(|server| !context.addresses().former.contains(server));
    servers.retain(|server| name_of(server).is_ok_and(|name| names.insert(name)));
    let addresses_of = |it: &Endpoint| match it.host.parse() {
        Ok(address) => vec![SocketAddr::new(address, it.port)],
        Err(_) => security.name_resolver().known_addresses(&it.host, it.port),
    };
    let skipped: Arc<[_]> =
        skipped().filter(|_| !servers.is_empty()).flat_map(addresses_of).collect();
    let attempts = servers.into_iter().map(|server| {
        let name = name_of(&server).unwrap_or_default();
        let attempts = connect_to_name(context.clone(), server, Arc::clone(&skipped));
        stream::once(attempts).flatten().map(move |result| (name.clone(), result)).boxed()
    });
    stream::select_all(attempts).boxed()
}

async fn connect_to_name(
    context: QuorumContext,
    server: Member,
    skipped: Arc<[SocketAddr]>,
) -> BoxStream<'static, Result<KnownServer>> {
    let security = context.connection_security();
    match PeerConnection::resolve_addresses(security, &server, RESPONSE_TIMEOUT).await {
        Err(error) => stream::iter([Err(error)]).boxed(),
        Ok(addresses) => (addresses.into_iter().filter(|address| !skipped.contains(address)))
            .map(|address| connect_at(context.clone(), server.clone(), address))
            .collect::<FuturesUnordered<_>>()
            .boxed(),
    }
}

async fn connect_at(
    context: QuorumContext,
    server: Member,
    address: SocketAddr,
) -> Result<KnownServer> {
    let security = context.connection_security();
    let mut connection =
        PeerConnection::open_at_address(security, &server, address, RESPONSE_TIMEOUT).await?;
    let usual_limit = std::mem::replace(&mut connection.time_limit, 2 * RESPONSE_TIMEOUT);
    let (reply, hello) = identify_peer(&context, &mut connection, &server).await?;
    let hello = hello.with_context(|| reply.error_reason(reply.identity.node_id))?;
    ensure!(reply.identity != context.local_key(), OwnAddress(address));
    // While the quorum works, a node that only has a member's id must not get that member's requests.
    let membership = context.membership();
    let may_be_member =
        membership.accepts_directory(reply.identity) || context.signs().leader.is_none();
    // Only the addresses of members are stored, which limits their number.
    if may_be_member && membership.member(reply.identity.node_id).is_some() {
        context.addresses().add(reply.identity.node_id, server);
    }
    connection.time_limit = usual_limit;
    Ok(KnownServer { connection, key: reply.identity, has_log: !hello.is_empty })
}

/// Compares this node's log with those of all known servers but `skipped`. A server that does not answer is not a problem.
pub(super) fn compare_logs(
    context: &QuorumContext,
    log: &RaftLog,
    settings: &Settings,
    skipped: &[Member],
) -> impl Future<Output = ServerSurvey> + Send + use<> {
    let mut servers = configured_servers(settings);
    // Only a recovery excludes directories. After a migration, the earlier controllers are Apache's.
    if !settings.identity.left_behind.is_empty() {
        let addresses = addresses_before_recovery(settings, context.connection_security());
        servers.extend(addresses.iter().map(|(host, port)| Member::from_address(host, *port)));
    }
    let (context, log) = (context.clone(), log.clone());
    let answers = connect_to_servers(&context, servers, skipped).map(move |(_, server)| {
        let (context, log) = (context.clone(), log.clone());
        async move {
            let mut server = server?;
            let standing = server.exchange_status(&context, &log).await?;
            let is_lone_voter = standing.is_some_and(|it| it.is_lone_voter);
            let is_diverged = context.divergence().has_diverged(server.key);
            anyhow::Ok((
                is_lone_voter.then_some(server.key.node_id),
                server.has_log.then_some(is_diverged),
            ))
        }
    });
    let mut answers = answers.buffer_unordered(COMPARISONS_MAX).boxed();
    async move {
        let mut survey = ServerSurvey::default();
        while let Some(answer) = answers.next().await {
            let error = answer.as_ref().err().and_then(|it| it.downcast_ref::<OwnAddress>());
            survey.own_address = error.map(|it| it.0).or(survey.own_address);
            let contact = answer.as_ref().err().filter(|_| error.is_none()).map(contact_after);
            survey.has_silent_server |= contact == Some(PeerContact::Silent);
            let (lone_voter, is_diverged) = answer.unwrap_or_default();
            survey.lone_voters.extend(lone_voter);
            survey.are_logs_diverged.extend(is_diverged);
        }
        survey
    }
}
