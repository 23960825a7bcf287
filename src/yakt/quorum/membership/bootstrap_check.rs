//! Finds out which configured voters are present before the first start, and why the quorum cannot begin.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::{join, join_all};
use tokio::time::Instant;

use super::status_request;
use crate::quorum::bootstrap_rule::{BootstrapObstacle, VoterState, may_begin};
use crate::quorum::encoding::peer_messages::{HelloResponse, PeerStatus, ReplicaKey};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{Member, kafka_node_id, raft_node_id};
use crate::quorum::peers::configured_addresses::configured_members;
use crate::quorum::peers::connect::contact_after;
use crate::quorum::peers::hello::{RESPONSE_TIMEOUT, send_hello};
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::peer_reply::PeerReply;
use crate::quorum::peers::quorum_context::QuorumContext;
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::{BrokerId, Voter};
use yakt_core::observations::quorum_observation::{HOW_TO_BEGIN_AGAIN, PeerContact};
use yakt_core::settings::Settings;

/// An obstacle is logged after this time, since voters do not start at the same moment.
const LOG_DELAY: Duration = Duration::from_secs(1);

/// The answer of another voter.
#[derive(Debug)]
pub(crate) struct VoterResponse {
    pub(crate) peer_reply: PeerReply,
    hello: Option<HelloResponse>,
    /// An administrator formatted its directory.
    is_formatted: bool,
}

/// The answers of the other voters; an error says why there is none.
pub(crate) type HelloResponses = BTreeMap<u64, Result<VoterResponse>>;

/// What the answer of an initial voter means for the health.
pub(super) fn initial_contact(response: &Result<VoterResponse>) -> PeerContact {
    let VoterResponse { peer_reply, hello, .. } = match response {
        Ok(response) => response,
        Err(error) => return contact_after(error),
    };
    match (peer_reply.status, hello) {
        (PeerStatus::Accepted, Some(HelloResponse { has_same_voters: true, .. })) => {
            PeerContact::Answers
        }
        (PeerStatus::OtherIdentity, Some(_)) => PeerContact::OtherDirectory,
        (PeerStatus::OtherIdentity | PeerStatus::OtherCluster, _) => PeerContact::OtherNode,
        _ => PeerContact::Rejects,
    }
}

/// Asks all other voters. With `log`, voters without data also say how they were formatted.
pub(crate) async fn query_voters(
    context: &QuorumContext,
    voters: &BTreeMap<u64, Member>,
    voters_text: &str,
    log: Option<&RaftLog>,
) -> HelloResponses {
    let other_voters = voters.iter().filter(|(id, _)| **id != context.local_key().node_id);
    let requests = other_voters.map(|(id, member)| async move {
        (*id, query_voter(context, *id, member, voters_text, log).await)
    });
    join_all(requests).await.into_iter().collect()
}

/// The voters that answer and have a log, for a process that is not a member of the quorum. It tries their old
/// and their configured addresses.
pub(crate) async fn voters_with_log(
    settings: &Settings,
    security: ConnectionSecurity,
    voters: &[Voter],
) -> BTreeSet<BrokerId> {
    let local_key = ReplicaKey {
        node_id: raft_node_id(settings.node_id),
        directory_id: settings.identity.directory_id,
    };
    let context = QuorumContext::new(
        settings.identity.cluster_id.clone(),
        local_key,
        security,
        BTreeMap::new(),
    );
    let known_members =
        voters.iter().map(|voter| (raft_node_id(voter.id), Member::from(voter))).collect();
    let configured_voters = configured_members(settings);
    let known_responses = query_voters(&context, &known_members, "", None);
    let (known_responses, configured_responses) =
        join(known_responses, query_voters(&context, &configured_voters, "", None)).await;
    let has_log = |(_, response): &(u64, Result<VoterResponse>)| {
        matches!(
            response,
            Ok(VoterResponse { hello: Some(HelloResponse { is_empty: false, .. }), .. })
        )
    };
    known_responses
        .into_iter()
        .chain(configured_responses)
        .filter(has_log)
        .map(|(id, _)| kafka_node_id(id))
        .collect()
}

async fn query_voter(
    context: &QuorumContext,
    id: u64,
    member: &Member,
    voters_text: &str,
    log: Option<&RaftLog>,
) -> Result<VoterResponse> {
    let mut connection =
        PeerConnection::open(context.connection_security(), member, RESPONSE_TIMEOUT).await?;
    let exchange = async {
        let (peer_reply, hello) =
            send_hello(context, &mut connection, id, member, voters_text).await?;
        if peer_reply.status == PeerStatus::OtherIdentity && peer_reply.identity.node_id == id {
            // It has another directory than the initial voters name. That one may hold the log.
            let reported_member =
                Member { directory_id: peer_reply.identity.directory_id, ..member.clone() };
            let (_, hello) =
                send_hello(context, &mut connection, id, &reported_member, voters_text).await?;
            return Ok(VoterResponse { peer_reply, hello, is_formatted: false });
        }
        let is_empty = hello.is_some_and(|hello| hello.is_empty);
        if let Some(log) = log.filter(|_| is_empty) {
            status_request::request_formats(context, log, &mut connection, id, member).await?;
        }
        let is_formatted = is_empty && context.divergence().is_formatted(id);
        Ok(VoterResponse { peer_reply, hello, is_formatted })
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, exchange)
        .await
        .context("it accepts connections but does not answer")?
}

/// Whether the voters may begin a log with these answers, and if so, whether `local_id` is the one to do it. The
/// error says why not. `is_formatted`: an administrator formatted this node's directory.
pub(crate) fn check_can_bootstrap(
    local_id: u64,
    is_formatted: bool,
    responses: &HelloResponses,
) -> Result<bool, WaitMessage> {
    let mut states = vec![VoterState::Empty { is_formatted }];
    let mut lowest_id = local_id;
    let mut voter_with_log = None;
    let mut missing_text = String::new();
    for (id, response) in responses {
        let VoterResponse { peer_reply, hello, is_formatted } = match response {
            Ok(response) => response,
            Err(reason) => {
                missing_text += &format!("; node {id} does not answer: {reason:#}");
                states.push(VoterState::Missing);
                continue;
            }
        };
        states.push(match (peer_reply.status, hello) {
            (
                PeerStatus::Accepted,
                Some(HelloResponse { is_empty: true, has_same_voters: true, .. }),
            ) => {
                lowest_id = lowest_id.min(*id);
                VoterState::Empty { is_formatted: *is_formatted }
            }
            (
                PeerStatus::Accepted | PeerStatus::OtherIdentity,
                Some(HelloResponse { is_empty: false, .. }),
            ) => {
                voter_with_log = voter_with_log.or(Some(id));
                VoterState::HasLog
            }
            (PeerStatus::Accepted, _) => {
                return Err(format!(
                    "node {id} has different voters in its configuration, or knows of a metadata log of this cluster"
                )
                .into());
            }
            // The leader replaces this voter by the node with its new directory.
            (PeerStatus::OtherIdentity, Some(_)) => {
                missing_text += &format!("; {}", peer_reply.error_reason(*id));
                VoterState::Missing
            }
            (PeerStatus::OtherCluster, _) => {
                missing_text += &format!("; {}", peer_reply.error_reason(*id));
                VoterState::OtherCluster
            }
            _ => return Err(peer_reply.error_reason(*id).into()),
        });
    }
    let is_empty = |state: &&VoterState| matches!(state, VoterState::Empty { .. });
    let empty_count = states.iter().filter(is_empty).count();
    let voters = states.len();
    let text = match may_begin(&states) {
        Ok(()) => return Ok(lowest_id == local_id),
        Err(BootstrapObstacle::HasLog) => {
            describe_existing_log(voter_with_log.copied().unwrap_or_default(), voters)
        }
        Err(BootstrapObstacle::TooFew) => {
            format!("{empty_count} of {voters} voters are present{missing_text}")
        }
        Err(BootstrapObstacle::Missing) => format!(
            "{empty_count} of {voters} voters are present, and a missing one may have the metadata log \
             of this cluster{missing_text}. In a new cluster a majority is enough if yakt format has \
             formatted it"
        ),
    };
    Err(WaitMessage { reason_key: format!("{states:?}"), text })
}

/// What an operator can expect if one of this number of voters has a log.
pub(super) fn describe_existing_log(id: u64, voters: usize) -> String {
    let advice = if voters != 2 {
        "this node waits until its leader adds it"
    } else {
        "one of two voters that lost its directory cannot rejoin"
    };
    format!(
        "node {id} has the metadata log of this cluster; {advice}. If this node still has its old disk, mount it, or \
         correct log.dirs. Only if a majority is lost permanently, use yakt recover, which can lose the newest changes. \
         {HOW_TO_BEGIN_AGAIN}"
    )
}

/// What a node waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaitMessage {
    /// Identifies the reason. It stays the same if only the network's error text changes.
    pub(crate) reason_key: String,
    /// The text for the log.
    pub(crate) text: String,
}

impl WaitMessage {
    /// The errors of servers by their names. `code` identifies the reason of an error.
    pub(super) fn of_failures(
        failures: &BTreeMap<String, anyhow::Error>,
        code: impl Fn(&anyhow::Error) -> i16,
    ) -> Self {
        let texts: Vec<_> = failures.iter().map(|(name, it)| format!("{name}: {it:#}")).collect();
        let text =
            if texts.is_empty() { "none is configured".to_owned() } else { texts.join("; ") };
        Self { reason_key: format!("{:?}", failures.values().map(code).collect::<Vec<_>>()), text }
    }
}

impl From<String> for WaitMessage {
    fn from(text: String) -> Self {
        Self { reason_key: text.clone(), text }
    }
}

/// Logs what this node waits for, once, if it lasts.
pub(crate) struct WaitReason {
    reason_key: String,
    /// Since when it waits for this.
    reason_started_at: Instant,
    /// Since when it waits for anything without a log line.
    started_at: Option<Instant>,
    is_logged: bool,
}

impl WaitReason {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self {
            reason_key: String::new(),
            reason_started_at: now,
            started_at: None,
            is_logged: false,
        }
    }

    /// Sets what the node waits for now.
    pub(crate) fn log_reason(&mut self, reason: WaitMessage) {
        if self.is_log_due(&reason.reason_key, Instant::now()) {
            tracing::info!("{}", reason.text);
        }
    }

    fn is_log_due(&mut self, key: &str, now: Instant) -> bool {
        if self.reason_key.is_empty() {
            self.started_at = Some(now);
        }
        if self.reason_key != key {
            (self.reason_key, self.reason_started_at, self.is_logged) =
                (key.to_owned(), now, false);
        }
        // The first message does not wait for a stable reason.
        let wait_start = self.started_at.unwrap_or(self.reason_started_at);
        let is_due = !self.is_logged && now.duration_since(wait_start) >= LOG_DELAY;
        if is_due {
            (self.is_logged, self.started_at) = (true, None);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::encoding::peer_messages::ReplicaKey;
    use yakt_core::base::ids::Uuid;

    enum VoterBehavior {
        /// It is empty, and an unattended start formatted its directory.
        Ready,
        /// It is empty, and an administrator formatted its directory.
        Formatted,
        OtherVoters,
        HasLog,
        /// It has another directory than the initial voters name, with a log or without.
        OtherDirectory(bool),
        /// The status of its refusal, and its node id.
        Rejects(PeerStatus, u64),
        Unreachable,
    }
    use VoterBehavior::{
        Formatted, HasLog, OtherDirectory, OtherVoters, Ready, Rejects, Unreachable,
    };

    /// The decision of node `local_id` if the others, with ids from 1 on, answer this.
    fn decide(
        local_id: u64,
        is_formatted: bool,
        responses: Vec<VoterBehavior>,
    ) -> Result<bool, String> {
        let make_reply = |node_id, status| PeerReply {
            identity: ReplicaKey { node_id, directory_id: Uuid::from_u128(9) },
            status,
        };
        let other_voters = (1..).filter(|id| *id != local_id);
        let responses = other_voters.zip(responses).map(|(id, behavior)| {
            let empty_response = |is_formatted, has_same_voters| {
                let hello =
                    Some(HelloResponse { is_empty: true, has_same_voters, is_only_voter: false });
                Ok(VoterResponse {
                    peer_reply: make_reply(id, PeerStatus::Accepted),
                    hello,
                    is_formatted,
                })
            };
            let response = match behavior {
                Ready => empty_response(false, true),
                Formatted => empty_response(true, true),
                OtherVoters => empty_response(true, false),
                HasLog => {
                    let hello = Some(HelloResponse {
                        is_empty: false,
                        has_same_voters: true,
                        is_only_voter: false,
                    });
                    let peer_reply = make_reply(id, PeerStatus::Accepted);
                    Ok(VoterResponse { peer_reply, hello, is_formatted: false })
                }
                OtherDirectory(has_log) => {
                    let hello = Some(HelloResponse {
                        is_empty: !has_log,
                        has_same_voters: false,
                        is_only_voter: false,
                    });
                    Ok(VoterResponse {
                        peer_reply: make_reply(id, PeerStatus::OtherIdentity),
                        hello,
                        is_formatted: false,
                    })
                }
                Rejects(status, node) => {
                    let peer_reply = make_reply(node, status);
                    Ok(VoterResponse { peer_reply, hello: None, is_formatted: false })
                }
                Unreachable => Err(anyhow::anyhow!("c:9093 cannot be reached")),
            };
            (id, response)
        });
        check_can_bootstrap(local_id, is_formatted, &responses.collect())
            .map_err(|reason| reason.text)
    }

    #[test]
    fn wait_reason_is_logged_once_after_delay() {
        let reason_key = |error: &str| {
            let responses = BTreeMap::from([
                (2, Err(anyhow::anyhow!("{error}"))),
                (3, Err(anyhow::anyhow!("{error}"))),
            ]);
            check_can_bootstrap(1, false, &responses).unwrap_err().reason_key
        };
        let error_at =
            |tenth| if tenth % 3 == 0 { "timed out" } else { "Name or service not known" };
        // The tenth of a second, within ten seconds, in which the message is logged.
        let log_times = |key: &dyn Fn(u32) -> String| {
            let mut wait_reason = WaitReason::new();
            let started_at = wait_reason.reason_started_at;
            let is_due = |tenth: &u32| {
                wait_reason.is_log_due(&key(*tenth), started_at + LOG_DELAY / 10 * *tenth)
            };
            (0..100).filter(is_due).collect::<Vec<_>>()
        };
        assert_eq!(log_times(&|tenth| reason_key(error_at(tenth))), [10]);
        // Alternating reasons do not delay the first message.
        assert_eq!(log_times(&|tenth| format!("reason {}", tenth % 2)), [10]);
    }

    #[track_caller]
    fn assert_refused(
        local_id: u64,
        is_formatted: bool,
        responses: Vec<VoterBehavior>,
        expected: &str,
    ) {
        let reason = decide(local_id, is_formatted, responses).expect_err("a log begins");
        assert!(reason.contains(expected), "{reason}");
    }

    #[test]
    fn empty_voters_bootstrap_when_all_respond() {
        assert_eq!(decide(1, false, vec![]), Ok(true));
        assert_eq!(decide(1, false, vec![Ready, Ready]), Ok(true));
        assert_eq!(decide(2, false, vec![Ready, Ready]), Ok(false));
        assert_refused(
            1,
            false,
            vec![Unreachable, Unreachable],
            "1 of 3 voters are present; node 2 does not answer: c:9093",
        );
        assert_refused(1, false, vec![Ready, Unreachable, Unreachable, Unreachable], "2 of 5");
        let needs_all = "2 of 3 voters are present, and a missing one may have the metadata log";
        assert_refused(1, false, vec![Ready, Unreachable], needs_all);
        assert_refused(2, false, vec![Unreachable, Ready], needs_all);
        // A voter that an administrator formatted does not decide for another one.
        assert_refused(1, false, vec![Formatted, Unreachable], needs_all);
        assert_refused(1, true, vec![Ready, Unreachable], needs_all);
    }

    #[test]
    fn formatted_majority_bootstraps_without_missing_voters() {
        assert_eq!(decide(1, true, vec![Formatted, Unreachable]), Ok(true));
        assert_eq!(decide(2, true, vec![Formatted, Unreachable]), Ok(false));
        assert_eq!(decide(2, true, vec![Unreachable, Formatted]), Ok(true));
        assert_eq!(decide(3, true, vec![Unreachable, Formatted]), Ok(false));
        assert_eq!(decide(3, true, vec![Unreachable, Unreachable, Formatted, Formatted]), Ok(true));
        assert_refused(
            2,
            true,
            vec![Unreachable, Formatted, Unreachable, Unreachable],
            "2 of 5 voters are present",
        );
    }

    #[test]
    fn empty_voter_with_other_directory_counts_as_missing() {
        assert_eq!(decide(2, true, vec![OtherDirectory(false), Formatted]), Ok(true));
        assert_refused(1, false, vec![Ready, OtherDirectory(false)], "node 3 has a new directory");
        assert_refused(
            1,
            true,
            vec![Formatted, OtherDirectory(true)],
            "node 3 has the metadata log",
        );
    }

    #[test]
    fn existing_log_prevents_bootstrap() {
        for is_formatted in [false, true] {
            assert_refused(1, is_formatted, vec![Formatted, HasLog], "node 3 has the metadata log");
            assert_refused(
                1,
                is_formatted,
                vec![Formatted, OtherVoters],
                "node 3 has different voters in its configuration",
            );
        }
        assert_refused(1, true, vec![HasLog], "cannot rejoin");
    }

    #[test]
    fn other_cluster_node_does_not_block_bootstrap() {
        let other_cluster = |node| Rejects(PeerStatus::OtherCluster, node);
        assert_eq!(decide(1, false, vec![Ready, other_cluster(3)]), Ok(true));
        assert_eq!(decide(2, false, vec![other_cluster(1), Ready]), Ok(true));
        assert_refused(
            1,
            false,
            vec![other_cluster(2), other_cluster(3)],
            "node 3 was formatted with another cluster id",
        );
        assert_refused(
            1,
            false,
            vec![Ready, other_cluster(3), Unreachable, Ready],
            "a missing one may have",
        );
        // All have the address of the first one.
        let expected = "node 5 answers at the address of node 2";
        assert_refused(1, false, vec![Rejects(PeerStatus::OtherIdentity, 5), Ready], expected);
    }
}
