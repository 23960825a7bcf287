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
use std::time::Duration;

use anyhow::{Context, Result};
use openraft::Raft;
use openraft::errors::{InitializeError, RaftError};

use super::bootstrap_check::HelloResponses;
use super::skip_used_terms;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::openraft_types::{Member, TypeConfig, log_id, raft_node_id};
use crate::quorum::peers::configured_addresses::configured_members;
use yakt_core::base::ids::{Endpoint, Millis, Voter};
use yakt_core::settings::Settings;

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
    if settings.identity.log_was_lost {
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
        own_member.directory_id = settings.identity.directory_id;
    }
    let own_member = members.get(&raft_node_id(settings.node_id));
    if members.len() > 1
        && own_member
            .is_some_and(|own_member| own_member.directory_id != settings.identity.directory_id)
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
pub(super) fn leader_wait_time(settings: &Settings, needs_handshake: bool) -> Duration {
    if settings.identity.cluster_is_new || settings.listeners.iter().all(Endpoint::is_loopback) {
        return Duration::ZERO;
    }
    let wait_ms = settings.raft_election_max_ms + 3 * settings.raft_heartbeat_ms;
    let handshake_time = if needs_handshake { HANDSHAKE_TIME } else { Duration::ZERO };
    LEADER_WAIT_MIN.max(Duration::from_millis(wait_ms)) + handshake_time
}

/// The initial voters with the directory ids in their responses.
pub(super) fn with_directories(
    members: &BTreeMap<u64, Member>,
    responses: Option<&HelloResponses>,
) -> BTreeMap<u64, Member> {
    let mut members = members.clone();
    for (id, result) in responses.into_iter().flatten() {
        if let (Some(member), Ok(response)) = (members.get_mut(id), result)
            && response.peer_reply.status == PeerStatus::Accepted
        {
            member.directory_id = response.peer_reply.identity.directory_id;
        }
    }
    members
}

/// Writes the first entry of a log.
pub(super) async fn begin_log(
    raft: &Raft<TypeConfig, StateMachine>,
    members: BTreeMap<u64, Member>,
    now: Millis,
) -> Result<()> {
    // Both calls are made at once, so that there is no leader in between.
    let term = skip_used_terms::term_from_clock(now);
    let term_skip = skip_used_terms::skip_past_term(raft, term, log_id(0, 0));
    let (init_result, term_skip) = tokio::join!(raft.initialize(members), term_skip);
    match init_result {
        // Another voter has begun the log while this one waited for the responses.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => term_skip,
        Err(error) => Err(error).context("cannot create the quorum"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::settings::NodeIdentity;

    #[test]
    fn only_non_loopback_node_of_existing_cluster_waits_for_leader() {
        let waits = |host: &str, cluster_is_new| {
            let listener =
                Endpoint { name: "CONTROLLER".to_owned(), host: host.to_owned(), port: 9093 };
            let listeners = vec![listener];
            !leader_wait_time(
                &Settings {
                    identity: NodeIdentity { cluster_is_new, ..NodeIdentity::default() },
                    listeners,
                    ..Settings::default()
                },
                true,
            )
            .is_zero()
        };
        assert!(waits("", false));
        assert!(!waits("", true));
        assert!(!waits("127.0.0.1", false));
    }
}
