//! Repairs the damage that readers find on the disk of a running node, from the state in memory.
//!
//! A damaged snapshot is replaced by a new one. An unreadable log entry is covered by a snapshot, and then the log
//! begins after that snapshot for controllers and brokers, so that those who need the entry get the snapshot.

use std::time::Duration;

use anyhow::Result;
use openraft::Raft;
use tokio::time::{Instant, sleep};

use super::committed_log_reader::StoredLogHistory;
use super::state_machine::StateMachine;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::log::unreadable_entries::UnreadableEntry;
use crate::quorum::openraft_types::TypeConfig;
use crate::quorum::snapshot::SnapshotStore;
use yakt_core::observations::node_findings::{FindingKind, NodeFindings};

/// How often the reports of readers are checked. A broker's request for a damaged snapshot waits longer than this.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The finding stays for this time after damage was last met, so that an alert fires although it is repaired.
const FINDING_DURATION: Duration = Duration::from_secs(15 * 60);
/// The subjects of the findings.
const SNAPSHOT: &str = "snapshot";
const LOG: &str = "log";

/// Everything that the task needs.
pub(crate) struct DamageRepair {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) history: StoredLogHistory,
    pub(crate) log: RaftLog,
    pub(crate) restart_replication: Box<dyn Fn() + Send + Sync>,
    pub(crate) findings: NodeFindings,
}

impl DamageRepair {
    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        let mut snapshot_finding = ExpiringFinding::new(self.findings.clone(), SNAPSHOT);
        let mut log_finding = ExpiringFinding::new(self.findings.clone(), LOG);
        let mut unreadable_index = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            snapshot_finding.update(self.snapshots.take_damage_report(), Instant::now());
            let entry = self.take_unreadable_entry();
            if log_finding.update(entry.as_ref().map(ToString::to_string), Instant::now())
                && let Some(entry) = &entry
            {
                tracing::error!(
                    "{entry}. Controllers and brokers that need this entry get a snapshot instead, and the history \
                     of this node has a gap. Check this disk"
                );
            }
            unreadable_index = unreadable_index.max(entry.map(|entry| entry.index));
            if self.repair(&mut unreadable_index).await.is_err() {
                // Raft has stopped, and so does the node.
                return;
            }
        }
    }

    fn take_unreadable_entry(&self) -> Option<UnreadableEntry> {
        let reports = [self.log.unreadable_entries(), self.history.unreadable_entries()];
        reports.into_iter().filter_map(|report| report.take()).max_by_key(|entry| entry.index)
    }

    /// Requests a snapshot if one is needed. Once a snapshot covers the unreadable entry, purges the log up to that snapshot and
    /// clears `unreadable_index`. An error means that raft has stopped.
    async fn repair(&self, unreadable_index: &mut Option<u64>) -> Result<()> {
        let newest_index = self.snapshots.last_log_id().map(|id| id.index);
        if self.snapshots.has_damaged_snapshot() || *unreadable_index > newest_index {
            return Ok(self.raft.trigger().snapshot().await?);
        }
        let Some((index, newest_index)) = unreadable_index.take().zip(newest_index) else {
            // No entry is unreadable.
            return Ok(());
        };
        if Some(index) > self.snapshots.oldest_snapshot_index() {
            self.snapshots.serve_only_newest();
        }
        if Some(index) > self.log.last_purged_id().map(|id| id.index) {
            self.raft.trigger().purge_log(newest_index).await?;
            (self.restart_replication)();
        }
        Ok(())
    }
}

/// A finding that is cleared [`FINDING_DURATION`] after its last observation.
struct ExpiringFinding {
    findings: NodeFindings,
    subject: &'static str,
    expires_at: Option<Instant>,
}

impl ExpiringFinding {
    fn new(findings: NodeFindings, subject: &'static str) -> Self {
        Self { findings, subject, expires_at: None }
    }

    /// Sets, keeps or clears the finding. Returns whether it is new.
    fn update(&mut self, observation: Option<String>, now: Instant) -> bool {
        if let Some(observation) = observation {
            self.expires_at = Some(now + FINDING_DURATION);
            return self.findings.set(FindingKind::DamagedStorage, self.subject, observation);
        }
        if self.expires_at.take_if(|expires_at| *expires_at <= now).is_some() {
            self.findings.clear(FindingKind::DamagedStorage, self.subject);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_ends_some_time_after_the_last_damage() {
        let findings = NodeFindings::default();
        let mut finding = ExpiringFinding::new(findings.clone(), SNAPSHOT);
        let start = Instant::now();
        assert!(finding.update(Some("first".to_owned()), start));
        assert!(!finding.update(Some("second".to_owned()), start + FINDING_DURATION / 2));
        finding.update(None, start + FINDING_DURATION);
        assert_eq!(findings.all()[0].observation, "second");
        finding.update(None, start + FINDING_DURATION * 3 / 2);
        assert_eq!(findings.all(), []);
    }
}
