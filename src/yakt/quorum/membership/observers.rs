//! Controllers that copy the log without being members: both sides of the request Observe.
//!
//! An observer fetches committed entries, or a snapshot step by step, and handles them as if the leader had sent them. The
//! membership does not know it. So it holds back no commit and no log format, and no leader of any release can promote it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::BufMut;
use futures::future::BoxFuture;
use futures::stream::StreamExt;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::RaftLogReader;
use openraft::{LogIdOptionExt, Raft};
use tokio::time::{Instant, timeout};

use super::bootstrap_check::WaitMessage;
use super::known_servers::{KnownServer, configured_servers, connect_to_servers};
use super::machine::TaskOutcome;
use super::observer_sessions::{ObserverAdmission, ObserverSessions};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages::{self, PeerStatus, ReplicaKey};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{TypeConfig, Vote, kafka_node_id, log_id};
use crate::quorum::peers::quorum_context::QuorumContext;
use crate::quorum::publisher::Publisher;
use yakt_core::base::ids::{Millis, Offset, ReplicaState};
use yakt_core::base::locks::lock;
use yakt_core::settings::Settings;

/// Longest wait for a new entry.
const FETCH_WAIT: Duration = Duration::from_millis(250);
/// Most entries in one response. The log also limits their size.
const ENTRIES_MAX: u64 = 1_024;

/// Stores what an observer has fetched from this leader. The result says whether a snapshot is half received.
pub(crate) trait FetchedDataSink: Send + Sync {
    fn store(&self, leader: ReplicaKey, response: ByteReader) -> BoxFuture<'_, Result<bool>>;
}

/// The leader's side. Clones share one state.
#[derive(Clone)]
pub(crate) struct ObserverFeed {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) context: QuorumContext,
    pub(crate) log: RaftLog,
    pub(crate) publisher: Publisher,
    pub(crate) sessions: Arc<Mutex<ObserverSessions>>,
}

impl ObserverFeed {
    /// The vote under which this leader serves the observer, or the status of its refusal.
    pub(crate) fn admit(&self, observer: ReplicaKey) -> Result<Vote, PeerStatus> {
        let (state, id) = (self.publisher.current_state(), observer.node_id);
        let vote = self.raft.server_metrics().borrow_watched().vote;
        let admission = ObserverAdmission {
            observer_id: id,
            is_active_leader: state.quorum.active,
            vote,
            is_id_of_member: self.context.membership().member(id).is_some(),
            is_id_of_broker: state.image.broker(kafka_node_id(id)).is_some(),
        };
        admission.decide()
    }

    /// The body of the response.
    pub(crate) async fn serve(
        &self,
        observer: ReplicaKey,
        vote: Vote,
        request: &mut ByteReader,
    ) -> Result<Vec<u8>> {
        let (next_index, continues_snapshot) = (request.read_u64()?, request.read_bool()?);
        let (committed_count, now) = (committed_count(&self.raft), Instant::now());
        let begun_snapshot =
            lock(&self.sessions).note_request(observer, next_index, committed_count, now)?;

        let mut steps = begun_snapshot.filter(|_| continues_snapshot);
        let are_entries_deleted = next_index < self.log.last_purged_id().next_index();
        if steps.is_none() && are_entries_deleted {
            let snapshot = self.raft.get_snapshot().await?.context("there is no snapshot")?;
            steps = Some(snapshot.snapshot.transfer_steps(vote, snapshot.meta)?.boxed());
        }
        let mut out = vec![u8::from(steps.is_some())];
        if let Some(mut steps) = steps {
            let step = steps.next().await.context("the snapshot has ended")??;
            peer_messages::write_snapshot_request(&mut out, &step);
            lock(&self.sessions).keep_snapshot(observer, steps);
        } else {
            let entries = self.next_entries(vote, next_index).await?;
            peer_messages::write_append_request(&mut out, &entries);
        }
        Ok(out)
    }

    /// The committed entries from this index on. It waits a moment if there are none yet.
    async fn next_entries(
        &self,
        vote: Vote,
        next: u64,
    ) -> Result<AppendEntriesRequest<TypeConfig>> {
        let mut metrics = self.raft.data_metrics();
        let commit = async {
            while committed_count(&self.raft) <= next && metrics.changed().await.is_ok() {}
        };
        timeout(FETCH_WAIT, commit).await.ok();
        let end = committed_count(&self.raft).min(next.saturating_add(ENTRIES_MAX));
        let previous_index = next.min(end).checked_sub(1);
        let prev_log_id = previous_index.and_then(|it| Some(log_id(self.log.term_at(it)?, it)));
        let entries = self.log.clone().limited_get_log_entries(next, end).await?;
        let leader_commit = entries.last().map(|entry| entry.log_id).or(prev_log_id);
        Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
    }

    /// Ends the sessions that are over, and returns whether any remains.
    pub(crate) fn has_sessions(&self) -> bool {
        let mut sessions = lock(&self.sessions);
        sessions.expire(Instant::now(), |observer| self.admit(observer).is_ok());
        !sessions.is_empty()
    }

    /// The positions of the observers. `end_offset_at` gives the offset after an entry.
    pub(crate) fn rows(
        &self,
        now: Millis,
        end_offset_at: impl Fn(u64) -> Offset,
    ) -> Vec<ReplicaState> {
        self.has_sessions();
        let time = |instant: Instant| now - instant.elapsed().as_millis() as Millis;
        lock(&self.sessions).rows(time, end_offset_at)
    }
}

fn committed_count(raft: &Raft<TypeConfig, StateMachine>) -> u64 {
    raft.data_metrics().borrow_watched().local_committed.next_index()
}

/// Finds the leader, and copies its log until a request fails.
pub(super) async fn observe(
    raft: &Raft<TypeConfig, StateMachine>,
    context: &QuorumContext,
    log: &RaftLog,
    settings: &Settings,
    sink: &dyn FetchedDataSink,
) -> TaskOutcome {
    let known_servers = [context.membership().members(), configured_servers(settings)].concat();
    let mut servers = connect_to_servers(context, known_servers, &[]);
    let mut failures = BTreeMap::new();
    while let Some((name, server)) = servers.next().await {
        match connect_to_leader(context, log, server).await {
            Ok(leader) => {
                drop(servers);
                let result = fetch_log(raft, context, leader, sink).await;
                return result.unwrap_or_else(|it| TaskOutcome::Failed(format!("{it:#}").into()));
            }
            Err(error) => drop(failures.insert(name, error)),
        }
    }
    let mut reason = WaitMessage::of_failures(&failures, |_| 0);
    if context.signs().log_holder.is_none() {
        reason.text += ". For a new quorum, format one controller with --standalone";
    }
    TaskOutcome::Failed(reason)
}

/// Connects to the leader that this server names.
async fn connect_to_leader(
    context: &QuorumContext,
    log: &RaftLog,
    server: Result<KnownServer>,
) -> Result<KnownServer> {
    let mut server = server?;
    for is_referred in [false, true] {
        let (standing, id) = (server.exchange_status(context, log).await?, server.key.node_id);
        let standing = standing.with_context(|| format!("node {id} closed the connection"))?;
        ensure!(!context.divergence().has_diverged(server.key), "node {id} has another log");
        let leader = standing.leader.with_context(|| format!("node {id} knows no leader"))?;
        // Initial voters may have the same directory id. Then only the address tells which of them leads.
        let owner_count = standing.voters.iter().filter(|it| **it == leader.directory_id).count();
        if leader.directory_id == server.key.directory_id && (is_referred || owner_count <= 1) {
            return Ok(server);
        }
        let mut attempts = connect_to_servers(context, vec![leader], &[]);
        let mut result = Err(anyhow::anyhow!("the leader has no address"));
        while result.is_err()
            && let Some((_, attempt)) = attempts.next().await
        {
            result = attempt;
        }
        server = result?;
    }
    anyhow::bail!("the leader has changed")
}

async fn fetch_log(
    raft: &Raft<TypeConfig, StateMachine>,
    context: &QuorumContext,
    KnownServer { mut connection, key: leader, .. }: KnownServer,
    sink: &dyn FetchedDataSink,
) -> Result<TaskOutcome> {
    let header = context.request_header(leader.node_id, leader.directory_id);
    let mut continues_snapshot = false;
    loop {
        let response = connection.exchange_request(peer_messages::OBSERVE, |out| {
            peer_messages::write_request_header(out, &header);
            out.put_u64(committed_count(raft));
            out.put_u8(u8::from(continues_snapshot));
        });
        let Ok(mut response) = response.await.map(ByteReader) else { return Ok(TaskOutcome::Done) };
        match peer_messages::read_response_header(&mut response)?.0 {
            PeerStatus::Accepted => continues_snapshot = sink.store(leader, response).await?,
            PeerStatus::UnknownSender => return Ok(TaskOutcome::IdInUse),
            _ => return Ok(TaskOutcome::Done),
        }
    }
}
