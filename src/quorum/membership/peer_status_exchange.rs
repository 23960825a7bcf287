//! The leader asks all members at its election, and then every two seconds, which log formats they read, and writes the newest that all of them do
//! (`encoding/log_format_version.rs`). The same request exchanges hard states (`peers/hard_states.rs`) and log positions
//! (`divergence.rs`). A node that has no leader, or that knows of a diverged log, sends it to all members as well.
//!
//! A follower sends it to its leader, to find out whether it can connect: brokers and forwarded requests need that, too.
//! A leader to which no other voter can connect, for example because of its certificate, hears so and resigns,
//! provided that these voters are a majority.
//!
//! Nodes of the first release (cd7b911) do not know this request. They answer Hello and close the connection. They read
//! format 1 only. A node that stops at that moment does the same, but only once.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{self, Instant, error::Elapsed};

use super::skip_used_terms;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::divergence::{LogReport, Relation};
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::log_format_version::{
    OLDEST, SupportedFormats, describe_incompatibility,
};
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey};
use crate::quorum::log::quorum_state;
use crate::quorum::log::quorum_state::REJOIN;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{Member, TypeConfig};
use crate::quorum::peers::hard_states::HardStateMessage;
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::{connect, hello};

/// How often a leader sends the request.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// A member that does not answer within this time counts as one that reads only [`OLDEST`].
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// After this many failed connections in a row a follower reports that to its leader, and logs it.
const FAILURES_BEFORE_REPORT: u32 = 3;

/// Nodes that start at the same time answer within this time. A node that is lost permanently delays this node's
/// first vote by it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between two requests to a node that does not answer yet.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Exchanges formats with the others until the node stops. `resign` gives up leadership.
pub(crate) async fn negotiate_formats<F: Future<Output = ()>>(
    raft: Raft<TypeConfig, StateMachine>,
    identities: PeerIdentities,
    log: RaftLog,
    resign: impl Fn() -> F,
) {
    let (identities, log, level, mut open) = (&identities, &log, log.level(), BTreeMap::new());
    let mut missed = 0;
    let mut role = raft.server_metrics();
    let mut leads = false;
    loop {
        // A new leader begins at once: format 1 has no address for the audit trail.
        let election = async {
            while leads || !role.borrow_and_update().state.is_leader() {
                if role.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        time::timeout(ASK_EVERY, election).await.ok();
        identities.divergence().forget_silent();
        leads = role.borrow_watched().state.is_leader();
        let leader = raft.current_leader().await.filter(|_| !leads);
        let mut others = identities.others();
        if !leads {
            level.set_common(OLDEST);
        }
        if let Some(leader) = leader.filter(|_| !identities.divergence().is_any_separate()) {
            others.retain(|other| *other == leader);
        }
        open.retain(|id, _| others.contains(id));
        let asked = others.into_iter().map(|id| {
            let connection = open.remove(&id);
            async move { (id, ask_member(identities, log, id, connection).await) }
        });
        let heard = join_all(asked).await;
        let to_leader = heard.iter().find(|(id, _)| Some(*id) == leader);
        missed = count_failed_connections(
            identities,
            missed,
            to_leader.map(|(id, answer)| (*id, answer.as_ref().err())),
        );
        let (mut agreed, mut answered) = (level.own().newest, Vec::new());
        for (id, answer) in heard {
            // A member that does not answer may return with the previous release.
            agreed = agreed.min(answer.as_ref().map_or(OLDEST, |(_, theirs)| theirs.newest));
            let Ok((connection, theirs)) = answer else { continue };
            answered.push(id);
            open.extend(connection.map(|connection| (id, connection)));
            if !leads {
                continue;
            }
            let problem =
                describe_incompatibility((identities.me().node, level.own()), (id, theirs));
            level.log_incompatibility(id, problem.as_deref());
            let refuses =
                identities.last_answer(id).is_some_and(|it| it.status == PeerStatus::Refused);
            if refuses && theirs == SupportedFormats::UNREPORTED {
                let term = raft.server_metrics().borrow_watched().vote.leader_id.term;
                if let Err(error) = skip_used_terms::raise_terms(identities, id, term).await {
                    tracing::debug!(%error, "node {id} does not accept this term yet");
                }
            }
        }
        if leads {
            level.set_common(agreed);
            let voters = identities.other_voters();
            answered.retain(|id| voters.contains(id));
            let can_elect_a_successor = answered.len() > voters.len().div_ceil(2);
            if can_elect_a_successor
                && answered.iter().all(|id| identities.divergence().is_cut_off(*id))
            {
                tracing::error!(
                    "no other controller can connect to this one, which can connect to them, so it \
                     resigns. Their logs have the reason; check its certificate and its address \
                     in controller.quorum.voters or advertised.listeners"
                );
                resign().await;
            }
        }
    }
}

/// Counts how often in a row this node failed to connect to its leader, and reports it. Returns the count.
fn count_failed_connections(
    identities: &PeerIdentities,
    missed: u32,
    asked: Option<(u64, Option<&anyhow::Error>)>,
) -> u32 {
    let failed = asked.and_then(|(leader, error)| Some((leader, error?)));
    let failed = failed.filter(|(_, error)| error.is::<NoConnection>());
    let Some((leader, error)) = failed else {
        identities.divergence().miss_leader(None);
        return 0;
    };
    if missed + 1 == FAILURES_BEFORE_REPORT {
        tracing::error!(
            "cannot connect to the leader, controller {leader}: {error:#}. It resigns if no other \
             controller can either"
        );
        identities.divergence().miss_leader(Some(leader));
    }
    missed.saturating_add(1)
}

/// There was no connection to the member.
#[derive(Debug)]
struct NoConnection;

impl fmt::Display for NoConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no connection")
    }
}

/// The formats that a member reads, and the connection if it can be used again.
pub(crate) async fn ask_member(
    identities: &PeerIdentities,
    log: &RaftLog,
    id: u64,
    open: Option<PeerConnection>,
) -> Result<(Option<PeerConnection>, SupportedFormats)> {
    let known = identities.member(id).context("it is no longer a member")?;
    let Some(mut connection) = open else {
        let opening = connect::connect(identities, id, known.clone(), ANSWER_WITHIN).await;
        let mut connection = opening.context(NoConnection)?;
        connection.time_limit = ANSWER_WITHIN;
        let asked = hello::send_hello(identities, &mut connection, id, &known, "").await;
        let (heard, _) = asked.context(NoConnection)?;
        if heard.status == PeerStatus::OtherIdentity && heard.identity.node == id {
            // It has a new directory and possibly another log; both must be checked.
            let now = Member { directory_id: heard.identity.directory, ..known };
            request_formats(identities, log, &mut connection, id, &now).await?;
            bail!("it has a new directory");
        }
        ensure!(heard.status == PeerStatus::Fine, "its status is {:?}", heard.status);
        return match request_formats(identities, log, &mut connection, id, &known).await? {
            None => Ok((None, request_formats_again(identities, log, id, &known).await?)),
            Some(theirs) => Ok((Some(connection), theirs)),
        };
    };
    let theirs = request_formats(identities, log, &mut connection, id, &known).await?;
    Ok((Some(connection), theirs.context("it closed the connection")?))
}

/// Distinguishes a node of the first release from one that has stopped, after it closed a new connection.
async fn request_formats_again(
    identities: &PeerIdentities,
    log: &RaftLog,
    id: u64,
    member: &Member,
) -> Result<SupportedFormats> {
    let opening = connect::connect(identities, id, member.clone(), ANSWER_WITHIN).await;
    let mut connection = opening.context(NoConnection)?;
    connection.time_limit = ANSWER_WITHIN;
    hello::send_hello(identities, &mut connection, id, member, "").await.context(NoConnection)?;
    let formats = request_formats(identities, log, &mut connection, id, member).await?;
    Ok(formats.unwrap_or(SupportedFormats::UNREPORTED))
}

/// Sends the request on a connection that has been used. `None`: the node closes the connection.
pub(crate) async fn request_formats(
    identities: &PeerIdentities,
    log: &RaftLog,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
) -> Result<Option<SupportedFormats>> {
    let address = identities.address(id, member.directory_id);
    let mut formats = None;
    // If the other log ends before this one, the other node cannot compare them. A second request gives it
    // the result.
    for _ in 0..2 {
        let answer = connection.request(peer_messages::FORMATS, |out| {
            peer_messages::put_address(out, &address);
            peer_messages::put_formats(out, log.level().own());
            identities.hard_states().message_to(log, address.to).put(out);
            identities.divergence().report_to(address.to).put(out);
        });
        let answer = match answer.await {
            Ok(answer) => answer,
            Err(silent) if silent.is::<Elapsed>() => return Err(silent),
            Err(_) => return Ok(None),
        };
        let mut input = ByteReader(answer);
        let (status, identity) = peer_messages::take_answer(&mut input)?;
        ensure!(status == PeerStatus::Fine, "its status is {status:?}");
        formats = Some(peer_messages::take_formats(&mut input)?);
        let (told, report) = (HardStateMessage::take(&mut input)?, LogReport::take(&mut input)?);
        let found = on_peer_hard_state(identities, log, identity, &told, report.as_ref());
        if report.is_none_or(|report| report.relation == found) {
            break;
        }
    }
    Ok(formats)
}

/// Checks whether a node that answered Hello on this connection can follow this leader. The error says why
/// not.
pub(crate) async fn check(
    identities: &PeerIdentities,
    log: &RaftLog,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
) -> Result<()> {
    let theirs = match request_formats(identities, log, connection, id, member).await? {
        Some(formats) => formats,
        None => request_formats_again(identities, log, id, member).await?,
    };
    ensure!(
        !identities.divergence().is_separate(id),
        "its metadata log has diverged from that of this quorum"
    );
    match describe_incompatibility((identities.me().node, log.level().own()), (id, theirs)) {
        None => Ok(()),
        Some(problem) => Err(anyhow::anyhow!(problem)),
    }
}

/// Makes a node that has just started ask the others, before it votes, which hard state they remember of it
/// and whether they have the same log.
pub(crate) fn begin_asking(identities: &PeerIdentities, log: &RaftLog) {
    let has_begun = log.vote().is_some() || log.last().is_some();
    identities
        .hard_states()
        .set_asking(has_begun && identities.is_voter() && !identities.other_voters().is_empty());
}

/// Asks the others at start. Ends this node if its directory is an older copy, after it has told the others.
pub(crate) async fn check_own_hard_state(identities: PeerIdentities, log: RaftLog) {
    if identities.hard_states().is_asking() {
        let until = Instant::now() + RESPONSE_TIMEOUT;
        let mut silent = identities.others();
        loop {
            silent = ask_all(&identities, &log, silent).await;
            if silent.is_empty() || Instant::now() >= until {
                break;
            }
            time::sleep(ASK_AGAIN_AFTER).await;
        }
        identities.hard_states().set_asking(false);
    }
    let why = identities.hard_states().wait_until_broken().await;
    ask_all(&identities, &log, identities.others()).await;
    log.writer().fault().raise(why);
}

/// Asks these members once, and returns those that do not answer.
async fn ask_all(identities: &PeerIdentities, log: &RaftLog, members: Vec<u64>) -> Vec<u64> {
    let asked = members.into_iter().map(|id| async move {
        let asking = ask_member(identities, log, id, None);
        let answered = time::timeout(hello::ANSWER_WITHIN, asking).await;
        (!answered.is_ok_and(|answer| answer.is_ok())).then_some(id)
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Handles the hard state and the log position of another node, and returns the relation of the logs. This
/// node must end if the other one remembers more of it than its own log has, unless the logs have diverged.
pub(crate) fn on_peer_hard_state(
    identities: &PeerIdentities,
    log: &RaftLog,
    from: ReplicaKey,
    told: &HardStateMessage,
    report: Option<&LogReport>,
) -> Relation {
    let is_known = told.watermark().and_then(|watermark| log.holds(&watermark));
    let relation = identities.divergence().on_log_report(from, report, is_known);
    if relation == Relation::Diverged {
        return relation;
    }
    identities.hard_states().on_message(from, told);
    let is_kept = quorum_state::check(&told.remembered, log.vote(), log.last()).is_ok();
    if !is_kept && others_form_a_majority(identities) {
        let (me, other) = (identities.me().node, from.node);
        identities.hard_states().mark_outdated(format!(
            "this directory is an older copy: node {other} has received votes or acknowledgements \
             of node {me} that are missing here. If node {me} runs elsewhere, do not start the \
             copy. If all controllers have only copies, use yakt recover with the newest one. {REJOIN}"
        ));
    }
    relation
}

/// Whether the others can decide without this voter, so that its hard state matters to them.
fn others_form_a_majority(identities: &PeerIdentities) -> bool {
    identities.is_voter() && identities.other_voters().len() > 1
}
