//! Checks that this node syncs, and as a leader, that it commits. It names the cause if not, and a leader then transfers its
//! leadership.
//!
//! A transfer needs evidence that another voter would do better: its disk is much faster, or the voters respond and this leader's
//! entries do not reach them. So leadership stays where it is if all disks are slow.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Raft, ServerState};
use tokio::time::{Instant, sleep};

use super::leader_lease::LeaderLease;
use super::leadership_transfer::{Electorate, LeadershipTransfer};
use crate::locks::lock;
use crate::metrics::node_findings::{FindingKind, NodeFindings};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::latencies::Latencies;
use crate::quorum::openraft_types::TypeConfig;
use crate::quorum::peers::link_progress::PeerLinks;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A leader whose sync takes longer than this, or whose entries are overdue for longer, transfers its leadership.
const STALL_TIME_MAX: Duration = Duration::from_secs(2);
/// The time for overdue entries doubles with each recent transfer for that reason, at most so many times.
const DOUBLINGS_MAX: usize = 4;
/// A voter's disk is much faster if its responses take less than a sync of this node by this factor.
const FASTER_DISK_FACTOR: u32 = 4;
/// A disk is slow if several syncs in a row take longer than this.
const SLOW_SYNC_TIME: Duration = Duration::from_millis(900);
/// A leader that has had entries to commit for this long, and has applied none, reports that.
const COMMIT_STALL_TIME: Duration = Duration::from_secs(5);
/// A leader that has resigned because of its links reports them for this long.
const RESIGNATION_REPORT_TIME: Duration = Duration::from_secs(60);
/// The period in which elections and transfers are counted.
const ELECTIONS_PERIOD: Duration = Duration::from_secs(300);
/// So many lost leaders within that period are reported.
const FREQUENT_ELECTIONS: usize = 4;

/// The check, with what it remembers.
pub(crate) struct ProgressCheck {
    raft: Raft<TypeConfig, StateMachine>,
    leadership_transfer: Arc<LeadershipTransfer>,
    lease: LeaderLease,
    links: PeerLinks,
    latencies: Latencies,
    findings: NodeFindings,
    /// The last applied index of this leader, and since when it has had later entries.
    commit_wait: Option<(Option<u64>, Instant)>,
    /// When this node resigned because of its links, the newest first.
    link_resignations: VecDeque<Instant>,
}

impl ProgressCheck {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        leadership_transfer: Arc<LeadershipTransfer>,
        lease: LeaderLease,
        links: PeerLinks,
        latencies: Latencies,
    ) -> Self {
        let findings = latencies.identities.connection_security().findings().clone();
        let (commit_wait, link_resignations) = (None, VecDeque::new());
        Self {
            raft,
            leadership_transfer,
            lease,
            links,
            latencies,
            findings,
            commit_wait,
            link_resignations,
        }
    }

    /// Checks until the node stops.
    pub(crate) async fn run(mut self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let (is_leader, applied_index, last_index) = {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow_watched();
                // A leader whose disk hangs cannot store the vote for its successor, and remains openraft's leader.
                let is_leader = metrics.state == ServerState::Leader
                    && self.lease.leader_vote() <= Some(metrics.vote);
                (is_leader, metrics.last_applied.map(|id| id.index), metrics.last_log_index)
            };
            self.update_metrics();
            self.check_elections();
            self.check_commits(is_leader && applied_index < last_index, applied_index);
            self.check_disk(is_leader).await;
            self.check_links(is_leader).await;
        }
    }

    fn update_metrics(&self) {
        let Latencies { sync_times, identities } = &self.latencies;
        let metrics = sync_times.metrics();
        metrics.sync_running_ms.set(sync_times.running_time().as_millis() as i64);
        let round_trips = identities.round_trips().into_iter();
        *lock(&metrics.round_trip_seconds) =
            round_trips.map(|(id, time)| (id, time.as_secs_f64())).collect();
    }

    /// Sets or clears the finding of this kind. Returns the observation if it is new.
    fn report(&self, kind: FindingKind, observation: Option<String>) -> Option<String> {
        let Some(observation) = observation else {
            self.findings.clear(kind, "");
            return None;
        };
        self.findings.set(kind, "", observation.clone()).then_some(observation)
    }

    fn check_elections(&self) {
        let count = self.lease.lost_leader_count(ELECTIONS_PERIOD);
        let minutes = ELECTIONS_PERIOD.as_secs() / 60;
        let observation = (count >= FREQUENT_ELECTIONS).then(|| {
            format!("{count} leaders became silent and were replaced in {minutes} minutes")
        });
        if let Some(observation) = self.report(FindingKind::FrequentElections, observation) {
            tracing::warn!("elections are frequent: {observation}");
        }
    }

    fn check_commits(&mut self, is_waiting: bool, applied_index: Option<u64>) {
        let last_wait = self.commit_wait.filter(|(index, _)| *index == applied_index);
        self.commit_wait =
            is_waiting.then(|| last_wait.unwrap_or_else(|| (applied_index, Instant::now())));
        let wait_time = self.commit_wait.map(|(_, since)| since.elapsed());
        let observation = wait_time
            .filter(|time| *time > COMMIT_STALL_TIME)
            .map(|time| format!("no entry has been committed for {} s", time.as_secs()));
        if let Some(observation) = self.report(FindingKind::StalledCommits, observation) {
            tracing::warn!("metadata writes do not complete: {observation}");
        }
    }

    async fn check_disk(&self, is_leader: bool) {
        let sync_times = &self.latencies.sync_times;
        let (running_time, sustained_time) =
            (sync_times.running_time(), sync_times.sustained_time());
        let observation = if running_time > STALL_TIME_MAX {
            Some(format!(
                "a sync of the metadata log has not returned for {} s",
                running_time.as_secs()
            ))
        } else {
            let ms = sustained_time.as_millis();
            (sustained_time > SLOW_SYNC_TIME)
                .then(|| format!("syncs of the metadata log take {ms} ms"))
        };
        if let Some(observation) = self.report(FindingKind::SlowDisk, observation) {
            tracing::warn!("the disk of this node is slow: {observation}");
        }
        // Only while this node syncs do the responses of the others tell how fast they sync.
        if !is_leader || running_time <= STALL_TIME_MAX {
            return;
        }
        let is_faster = |id| {
            self.links.with_link(id, |link| link.response_time()) * FASTER_DISK_FACTOR
                < running_time
        };
        let reason = "its disk is much slower than those of the other voters";
        self.leadership_transfer.resign_for(reason, Electorate::Others, is_faster).await;
    }

    async fn check_links(&mut self, is_leader: bool) {
        self.link_resignations.retain(|time| time.elapsed() <= ELECTIONS_PERIOD);
        let voters = self.latencies.identities.other_voters();
        let overdue_time = |id: &u64| (*id, self.links.with_link(*id, |link| link.overdue_time()));
        let mut overdue_times: BTreeMap<u64, Duration> =
            voters.iter().filter(|_| is_leader).map(overdue_time).collect();
        overdue_times.retain(|_, time| *time > STALL_TIME_MAX);
        let ids: Vec<_> = overdue_times.keys().map(u64::to_string).collect();
        let observation = (!ids.is_empty()).then(|| {
            format!("its heartbeats reach controller {}, but its entries do not", ids.join(" and "))
        });
        let has_just_resigned = self
            .link_resignations
            .front()
            .is_some_and(|time| time.elapsed() <= RESIGNATION_REPORT_TIME);
        if (observation.is_some() || !has_just_resigned)
            && let Some(observation) = self.report(FindingKind::SlowLink, observation)
        {
            tracing::warn!("a link of this node drops data: {observation}");
        }
        // A link that drops data wherever the leader is must not make the leadership go round quickly.
        let time_limit = STALL_TIME_MAX * (1 << self.link_resignations.len().min(DOUBLINGS_MAX));
        let stalled_count = overdue_times.values().filter(|time| **time > time_limit).count();
        let is_committing =
            self.commit_wait.is_none_or(|(_, since)| since.elapsed() < time_limit / 2);
        if stalled_count == 0 || is_committing {
            return;
        }
        let reason = "its entries do not reach a majority of the voters";
        if self.leadership_transfer.resign_for(reason, Electorate::Others, |_| true).await {
            self.link_resignations.push_front(Instant::now());
        }
    }
}
