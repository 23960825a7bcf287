//! The first start of a quorum.
//!
//! The voters begin a log once all of them have answered that they have no log, the same cluster id and the same
//! configured voters. If an administrator formatted the directories, a majority is enough (`bootstrap_rule.rs`). Of the
//! voters that are present the one with the lowest id begins the log. The others wait for the leader and log what is
//! missing (`bootstrap_check.rs`).
//!
//! If voters start and stop at that moment, two may begin at once. Both write the same first entry, the configured
//! voters, and only one of them is elected, so there is one log all the same. They may know different directory ids in
//! that entry, so the leader writes the voters a second time (`add_remove_voters.rs`).
//!
//! A node that is configured as the only voter may have belonged to a quorum that grew, and may have lost its directory
//! since. So it first asks at `controller.quorum.bootstrap.servers` and waits for a call of a leader. It skips this if
//! only its own machine can reach it, or if the cluster id was created at this start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use openraft::Raft;
use openraft::errors::{InitializeError, RaftError};
use tokio::time::Instant;

use super::bootstrap_check;
use super::bootstrap_check::{WaitMessage, WaitReason};
use super::skip_used_terms;
use crate::ids::{Endpoint, Millis, Voter};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{Member, TypeConfig, log_id, raft_node_id};
use crate::quorum::peers::configured_addresses::configured_members;
use crate::quorum::peers::hello::probe_bootstrap_servers;
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::settings::Settings;

/// How often the voters are asked until the quorum exists.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The minimum time for which a node waits for a leader before it creates a quorum alone: a leader without
/// followers sends twice in that time.
const LEADER_WAIT_MIN: Duration = Duration::from_millis(600);

/// The further time that the leader needs for TLS and a login, up to six round trips.
const HANDSHAKE_TIME: Duration = Duration::from_secs(2);

/// The initial voters: those that the directory was formatted with, otherwise those of
/// `controller.quorum.voters`, whose directory ids are unknown. Empty: the node joins an existing quorum.
pub(crate) fn initial_members(
    settings: &Settings,
    formatted_voters: &[Voter],
) -> BTreeMap<u64, Member> {
    if settings.log_was_lost {
        // All of them may have lost their directories, and a new quorum would be another one.
        return BTreeMap::new();
    }
    let mut members: BTreeMap<u64, Member> = formatted_voters
        .iter()
        .map(|voter| (raft_node_id(voter.id), Member::from(voter)))
        .collect();
    if members.is_empty() {
        members = configured_members(settings);
    }
    if let Some(own_member) = members.get_mut(&raft_node_id(settings.node_id))
        && own_member.directory_id.is_nil()
    {
        own_member.directory_id = settings.directory_id;
    }
    let own_member = members.get(&raft_node_id(settings.node_id));
    if members.len() > 1
        && own_member.is_some_and(|own_member| own_member.directory_id != settings.directory_id)
    {
        // This directory is not the voter's, so it must not begin the log. A leader adds it.
        return BTreeMap::new();
    }
    members
}

/// Ids and addresses of the voters, to compare configurations.
pub(crate) fn voters_text(members: &BTreeMap<u64, Member>) -> String {
    let text = |(id, member): (&u64, &Member)| {
        let endpoint = member.endpoints.first();
        let host = endpoint.map_or("", |endpoint| endpoint.host.as_str());
        format!("{id}@{host}:{}", endpoint.map_or(0, |endpoint| endpoint.port))
    };
    members.iter().map(text).collect::<Vec<_>>().join(",")
}

/// How long this node waits for a leader before it creates a quorum alone: until the others have elected one,
/// and it has sent some heartbeats.
fn leader_wait_time(settings: &Settings, needs_handshake: bool) -> Duration {
    if settings.cluster_is_new || settings.listeners.iter().all(Endpoint::is_loopback) {
        return Duration::ZERO;
    }
    let wait_ms = settings.raft_election_max_ms + 3 * settings.raft_heartbeat_ms;
    let handshake_time = if needs_handshake { HANDSHAKE_TIME } else { Duration::ZERO };
    LEADER_WAIT_MIN.max(Duration::from_millis(wait_ms)) + handshake_time
}

/// Creates the quorum if that is this node's task, and returns when any node has created it.
pub(crate) async fn bootstrap_quorum(
    raft: Raft<TypeConfig, StateMachine>,
    identities: PeerIdentities,
    mut members: BTreeMap<u64, Member>,
    settings: Arc<Settings>,
    log: RaftLog,
    now: impl Fn() -> Millis,
) -> Result<()> {
    let local_id = identities.local_key().node_id;
    let started_at = Instant::now();
    let text = voters_text(&members);
    let is_formatted = settings.is_formatted_by_administrator;
    let mut wait_reason = WaitReason::new();
    loop {
        if raft.is_initialized().await.context("raft has stopped")? {
            return Ok(());
        }
        let responses = bootstrap_check::query_voters(
            &identities,
            &members,
            &text,
            Some(&log).filter(|_| is_formatted),
        )
        .await;
        let decision = match members.len() {
            1 => {
                let check = check_can_bootstrap_alone(&identities, &settings, started_at).await;
                check.map(|()| true).map_err(WaitMessage::from)
            }
            _ => bootstrap_check::check_can_bootstrap(local_id, is_formatted, &responses),
        };
        match decision {
            Ok(true) => {
                for (id, result) in &responses {
                    if let (Some(member), Ok(response)) = (members.get_mut(id), result)
                        && response.peer_reply.status == PeerStatus::Accepted
                    {
                        member.directory_id = response.peer_reply.identity.directory_id;
                    }
                }
                // Both calls are made at once, so that there is no leader in between.
                let term_skip = skip_used_terms::skip_past_term(
                    &raft,
                    skip_used_terms::term_from_clock(now()),
                    log_id(0, 0),
                );
                let (init_result, term_skip) =
                    tokio::join!(raft.initialize(members.clone()), term_skip);
                return match init_result {
                    // Another voter has begun the log while this one waited for the responses.
                    Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => term_skip,
                    Err(error) => Err(error).context("cannot create the quorum"),
                };
            }
            // Another voter is about to begin the log.
            Ok(false) => {}
            Err(reason) => {
                let text = format!("waiting to create the quorum: {}", reason.text);
                wait_reason.log_reason(WaitMessage { text, ..reason });
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Whether a node that has waited since then may create a quorum alone. The error says why not.
async fn check_can_bootstrap_alone(
    identities: &PeerIdentities,
    settings: &Settings,
    started_at: Instant,
) -> Result<(), String> {
    probe_bootstrap_servers(identities, settings).await;
    let needs_handshake = identities.connection_security().needs_handshake();
    if identities.is_excluded() {
        Err("other nodes have a quorum without this one, and their leader may add it".to_owned())
    } else if started_at.elapsed() < leader_wait_time(settings, needs_handshake) {
        Err("this node first waits for a leader of an existing quorum".to_owned())
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_non_loopback_node_of_existing_cluster_waits_for_leader() {
        let waits = |host: &str, cluster_is_new| {
            let listener =
                Endpoint { name: "CONTROLLER".to_owned(), host: host.to_owned(), port: 9093 };
            let listeners = vec![listener];
            !leader_wait_time(&Settings { cluster_is_new, listeners, ..Settings::default() }, true)
                .is_zero()
        };
        assert!(waits("", false));
        assert!(!waits("", true));
        assert!(!waits("127.0.0.1", false));
    }
}
