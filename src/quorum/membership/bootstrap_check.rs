//! Finds out which configured voters are present before the first start, and why the quorum cannot begin.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::{join, join_all};
use tokio::time::Instant;

use super::peer_status_exchange;
use crate::ids::{BrokerId, Voter};
use crate::quorum::bootstrap_rule::{BootstrapObstacle, VoterState, may_begin};
use crate::quorum::encoding::peer_messages::{HelloResponse, PeerStatus, ReplicaKey};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{Member, kafka_id, raft_id};
use crate::quorum::peers::configured_addresses::configured_members;
use crate::quorum::peers::hello::{ANSWER_WITHIN, send_hello};
use crate::quorum::peers::identity_check::{LastPeerAnswer, PeerIdentities};
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::security::ConnectionSecurity;
use crate::settings::Settings;

/// An obstacle is logged after this time, since voters do not start at the same moment.
const LOG_OBSTACLE_AFTER: Duration = Duration::from_secs(1);

/// The answer of another voter.
#[derive(Debug)]
pub(crate) struct VoterAnswer {
    pub(crate) heard: LastPeerAnswer,
    hello: Option<HelloResponse>,
    /// An administrator formatted its directory.
    is_formatted: bool,
}

/// The answers of the other voters; an error says why there is none.
pub(crate) type HelloAnswers = BTreeMap<u64, Result<VoterAnswer, String>>;

/// Asks all other voters. With `log`, voters without data also say how they were formatted.
pub(crate) async fn ask_all(
    identities: &PeerIdentities,
    voters: &BTreeMap<u64, Member>,
    text: &str,
    log: Option<&RaftLog>,
) -> HelloAnswers {
    let others = voters.iter().filter(|(id, _)| **id != identities.me().node);
    let asked = others.map(|(id, member)| async move {
        let answer = connect_and_ask(identities, *id, member, text, log).await;
        (*id, answer.map_err(|error| format!("{error:#}")))
    });
    join_all(asked).await.into_iter().collect()
}

/// The voters that answer and have a log, for a process that is no member of the quorum. It tries their old
/// and their configured addresses.
pub async fn voters_with_log(
    settings: &Settings,
    security: ConnectionSecurity,
    voters: &[Voter],
) -> BTreeSet<BrokerId> {
    let me = ReplicaKey { node: raft_id(settings.node_id), directory: settings.directory_id };
    let identities =
        PeerIdentities::new(settings.cluster_id.clone(), me, security, BTreeMap::new());
    let known = voters.iter().map(|voter| (raft_id(voter.id), Member::from(voter))).collect();
    let configured = configured_members(settings);
    let there = ask_all(&identities, &known, "", None);
    let (there, here) = join(there, ask_all(&identities, &configured, "", None)).await;
    let has_log = |(_, answer): &(u64, Result<VoterAnswer, String>)| {
        matches!(answer, Ok(VoterAnswer { hello: Some(HelloResponse { empty: false, .. }), .. }))
    };
    there.into_iter().chain(here).filter(has_log).map(|(id, _)| kafka_id(id)).collect()
}

async fn connect_and_ask(
    identities: &PeerIdentities,
    id: u64,
    member: &Member,
    text: &str,
    log: Option<&RaftLog>,
) -> Result<VoterAnswer> {
    let mut connection = PeerConnection::open(identities.security(), member, ANSWER_WITHIN).await?;
    let answer = async {
        let (heard, hello) = send_hello(identities, &mut connection, id, member, text).await?;
        if heard.status == PeerStatus::OtherIdentity && heard.identity.node == id {
            // It has another directory than the initial voters name. That one may hold the log.
            let current = Member { directory_id: heard.identity.directory, ..member.clone() };
            let (_, hello) = send_hello(identities, &mut connection, id, &current, text).await?;
            return Ok(VoterAnswer { heard, hello, is_formatted: false });
        }
        let is_empty = hello.is_some_and(|hello| hello.empty);
        if let Some(log) = log.filter(|_| is_empty) {
            peer_status_exchange::request_formats(identities, log, &mut connection, id, member)
                .await?;
        }
        let is_formatted = is_empty && identities.divergence().is_formatted(id);
        Ok(VoterAnswer { heard, hello, is_formatted })
    };
    tokio::time::timeout(ANSWER_WITHIN, answer)
        .await
        .context("it accepts connections but does not answer")?
}

/// Whether the voters may begin a log with these answers, and if so, whether `me` is the one to do it. The
/// error says why not. `is_formatted`: an administrator formatted this node's directory.
pub(crate) fn may_bootstrap(
    me: u64,
    is_formatted: bool,
    answers: &HelloAnswers,
) -> Result<bool, WaitMessage> {
    let mut states = vec![VoterState::Empty { is_formatted }];
    let mut first = me;
    let (mut with_log, mut absent) = (None, String::new());
    for (id, answer) in answers {
        let VoterAnswer { heard, hello, is_formatted } = match answer {
            Ok(answer) => answer,
            Err(why) => {
                absent += &format!("; node {id} does not answer: {why}");
                states.push(VoterState::Missing);
                continue;
            }
        };
        states.push(match (heard.status, hello) {
            (PeerStatus::Fine, Some(HelloResponse { empty: true, same_voters: true, .. })) => {
                first = first.min(*id);
                VoterState::Empty { is_formatted: *is_formatted }
            }
            (
                PeerStatus::Fine | PeerStatus::OtherIdentity,
                Some(HelloResponse { empty: false, .. }),
            ) => {
                with_log = with_log.or(Some(id));
                VoterState::HasLog
            }
            (PeerStatus::Fine, _) => {
                return Err(format!("node {id} has different voters in its configuration").into());
            }
            // The leader replaces this voter by the node with its new directory.
            (PeerStatus::OtherIdentity, Some(_)) => {
                absent += &format!("; {}", heard.error_reason(*id));
                VoterState::Missing
            }
            (PeerStatus::OtherCluster, _) => {
                absent += &format!("; {}", heard.error_reason(*id));
                VoterState::OtherCluster
            }
            _ => return Err(heard.error_reason(*id).into()),
        });
    }
    let is_empty = |state: &&VoterState| matches!(state, VoterState::Empty { .. });
    let (ready, voters) = (states.iter().filter(is_empty).count(), states.len());
    let text = match may_begin(&states) {
        Ok(()) => return Ok(first == me),
        Err(BootstrapObstacle::HasLog) => {
            let id = with_log.copied().unwrap_or_default();
            format!("node {id} has the metadata log of this cluster; {}", next_step(voters))
        }
        Err(BootstrapObstacle::TooFew) => format!("{ready} of {voters} voters are present{absent}"),
        Err(BootstrapObstacle::Missing) => format!(
            "{ready} of {voters} voters are present, and a missing one may have the metadata log \
             of this cluster{absent}. In a new cluster a majority is enough if yakt format has \
             formatted it"
        ),
    };
    Err(WaitMessage { what: format!("{states:?}"), text })
}

/// What an operator can expect if one of this number of voters has a log.
fn next_step(voters: usize) -> &'static str {
    if voters > 2 {
        "this node waits until its leader adds it. If a majority of the voters has lost its \
         directories, there is no leader: keep that node's directory, and recover the cluster \
         from it with yakt recover"
    } else {
        "one of two voters that lost its directory cannot rejoin: restore it from a backup, or \
         recover the cluster from the other one's directory with yakt recover"
    }
}

/// What a node waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaitMessage {
    /// Identifies the reason. It stays the same if only the network's error text changes.
    pub(crate) what: String,
    /// The text for the log.
    pub(crate) text: String,
}

impl From<String> for WaitMessage {
    fn from(text: String) -> Self {
        Self { what: text.clone(), text }
    }
}

/// Logs what this node waits for, once, if it lasts.
pub(crate) struct WaitReason {
    what: String,
    /// Since when it waits for this.
    since: Instant,
    /// Since when it waits for anything without a log line.
    begun: Option<Instant>,
    is_told: bool,
}

impl WaitReason {
    pub(crate) fn nothing() -> Self {
        let now = Instant::now();
        Self { what: String::new(), since: now, begun: Some(now), is_told: false }
    }

    /// Sets what the node waits for now.
    pub(crate) fn log_reason(&mut self, reason: WaitMessage) {
        if self.is_due(&reason.what, Instant::now()) {
            tracing::info!("{}", reason.text);
        }
    }

    fn is_due(&mut self, what: &str, now: Instant) -> bool {
        if self.what != what {
            (self.what, self.since, self.is_told) = (what.to_owned(), now, false);
        }
        // The first message does not wait for a stable reason.
        let since = self.begun.unwrap_or(self.since);
        let is_due = !self.is_told && now.duration_since(since) >= LOG_OBSTACLE_AFTER;
        if is_due {
            (self.is_told, self.begun) = (true, None);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;
    use crate::quorum::encoding::peer_messages::ReplicaKey;

    enum Says {
        /// It is empty, and an unattended start formatted its directory.
        Ready,
        /// It is empty, and an administrator formatted its directory.
        Formatted,
        OtherVoters,
        HasLog,
        /// It has another directory than the initial voters name, with a log or without.
        OtherDirectory(bool),
        /// The status of its refusal, and its node id.
        No(PeerStatus, u64),
        Nothing,
    }
    use Says::{Formatted, HasLog, No, Nothing, OtherDirectory, OtherVoters, Ready};

    /// The decision of node `me` if the others, with ids from 1 on, answer this.
    fn judged(me: u64, is_formatted: bool, answers: Vec<Says>) -> Result<bool, String> {
        let heard = |node, status| LastPeerAnswer {
            identity: ReplicaKey { node, directory: Uuid::from_u128(9) },
            status,
        };
        let others = (1..).filter(|id| *id != me);
        let answers = others.zip(answers).map(|(id, says)| {
            let empty = |is_formatted, same_voters| {
                let hello = Some(HelloResponse { empty: true, same_voters, alone: false });
                Ok(VoterAnswer { heard: heard(id, PeerStatus::Fine), hello, is_formatted })
            };
            let answer = match says {
                Ready => empty(false, true),
                Formatted => empty(true, true),
                OtherVoters => empty(true, false),
                HasLog => {
                    let hello =
                        Some(HelloResponse { empty: false, same_voters: true, alone: false });
                    let heard = heard(id, PeerStatus::Fine);
                    Ok(VoterAnswer { heard, hello, is_formatted: false })
                }
                OtherDirectory(has_log) => {
                    let hello =
                        Some(HelloResponse { empty: !has_log, same_voters: false, alone: false });
                    Ok(VoterAnswer {
                        heard: heard(id, PeerStatus::OtherIdentity),
                        hello,
                        is_formatted: false,
                    })
                }
                No(status, node) => {
                    let heard = heard(node, status);
                    Ok(VoterAnswer { heard, hello: None, is_formatted: false })
                }
                Nothing => Err("c:9093 cannot be reached".to_owned()),
            };
            (id, answer)
        });
        may_bootstrap(me, is_formatted, &answers.collect()).map_err(|reason| reason.text)
    }

    #[test]
    fn what_it_waits_for_is_reported_after_a_second_and_once_whatever_the_resolver_answers() {
        let because = |words: &str| {
            let answers = BTreeMap::from([(2, Err(words.to_owned())), (3, Err(words.to_owned()))]);
            may_bootstrap(1, false, &answers).unwrap_err().what
        };
        let answer = |tenth| if tenth % 3 == 0 { "timed out" } else { "Name or service not known" };
        // The tenth of a second, within ten seconds, in which the message is logged.
        let told_at = |what: &dyn Fn(u32) -> String| {
            let mut told = WaitReason::nothing();
            let begun = told.since;
            let is_due =
                |tenth: &u32| told.is_due(&what(*tenth), begun + LOG_OBSTACLE_AFTER / 10 * *tenth);
            (0..100).filter(is_due).collect::<Vec<_>>()
        };
        assert_eq!(told_at(&|tenth| because(answer(tenth))), [10]);
        // Alternating reasons do not delay the first message.
        assert_eq!(told_at(&|tenth| format!("reason {}", tenth % 2)), [10]);
    }

    #[track_caller]
    fn refused(me: u64, is_formatted: bool, answers: Vec<Says>, expected: &str) {
        let why = judged(me, is_formatted, answers).expect_err("a log begins");
        assert!(why.contains(expected), "{why}");
    }

    #[test]
    fn empty_voters_begin_a_log_when_all_are_there() {
        assert_eq!(judged(1, false, vec![]), Ok(true));
        assert_eq!(judged(1, false, vec![Ready, Ready]), Ok(true));
        assert_eq!(judged(2, false, vec![Ready, Ready]), Ok(false));
        refused(
            1,
            false,
            vec![Nothing, Nothing],
            "1 of 3 voters are present; node 2 does not answer: c:9093",
        );
        refused(1, false, vec![Ready, Nothing, Nothing, Nothing], "2 of 5");
        let needs_all = "2 of 3 voters are present, and a missing one may have the metadata log";
        refused(1, false, vec![Ready, Nothing], needs_all);
        refused(2, false, vec![Nothing, Ready], needs_all);
        // A voter that an administrator formatted does not decide for another one.
        refused(1, false, vec![Formatted, Nothing], needs_all);
        refused(1, true, vec![Ready, Nothing], needs_all);
    }

    #[test]
    fn a_majority_that_an_administrator_formatted_begins_a_log_whichever_voter_is_missing() {
        assert_eq!(judged(1, true, vec![Formatted, Nothing]), Ok(true));
        assert_eq!(judged(2, true, vec![Formatted, Nothing]), Ok(false));
        assert_eq!(judged(2, true, vec![Nothing, Formatted]), Ok(true));
        assert_eq!(judged(3, true, vec![Nothing, Formatted]), Ok(false));
        assert_eq!(judged(3, true, vec![Nothing, Nothing, Formatted, Formatted]), Ok(true));
        refused(2, true, vec![Nothing, Formatted, Nothing, Nothing], "2 of 5 voters are present");
    }

    #[test]
    fn voter_with_another_directory_counts_as_missing_unless_it_has_a_log() {
        assert_eq!(judged(2, true, vec![OtherDirectory(false), Formatted]), Ok(true));
        refused(1, false, vec![Ready, OtherDirectory(false)], "node 3 has a new directory");
        refused(1, true, vec![Formatted, OtherDirectory(true)], "node 3 has the metadata log");
    }

    #[test]
    fn no_second_log_begins_beside_one_that_is_there() {
        for is_formatted in [false, true] {
            refused(1, is_formatted, vec![Formatted, HasLog], "node 3 has the metadata log");
            refused(
                1,
                is_formatted,
                vec![Formatted, OtherVoters],
                "node 3 has different voters in its configuration",
            );
        }
        refused(1, true, vec![HasLog], "restore it from a backup");
    }

    #[test]
    fn a_node_of_another_cluster_does_not_block_the_bootstrap() {
        let of_another = |node| No(PeerStatus::OtherCluster, node);
        assert_eq!(judged(1, false, vec![Ready, of_another(3)]), Ok(true));
        assert_eq!(judged(2, false, vec![of_another(1), Ready]), Ok(true));
        refused(
            1,
            false,
            vec![of_another(2), of_another(3)],
            "node 3 was formatted with another cluster id",
        );
        refused(1, false, vec![Ready, of_another(3), Nothing, Ready], "a missing one may have");
        // All have the address of the first one.
        let another = "node 5 answers at the address of node 2";
        refused(1, false, vec![No(PeerStatus::OtherIdentity, 5), Ready], another);
    }
}
