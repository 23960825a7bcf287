//! What a leader knows of the voters, and whether it makes progress with them.
//!
//! A follower responds to a heartbeat only when it has synced all entries that it has received (`peers/link_progress.rs`). So the
//! responses tell a leader's own fault from slow disks of its followers, against which another leader would not help.

use std::time::Duration;

use tokio::time::Instant;

use super::machine::ResignReason;
use super::time_limits::TimeLimits;

/// A voter's disk is much faster if its responses take less than a sync of this node by this factor.
const FASTER_DISK_FACTOR: u32 = 4;
/// The time for stuck entries doubles with each recent resignation for that reason, at most so many times.
const DOUBLINGS_MAX: u32 = 2;

/// The quorum as its leader sees it.
#[derive(Clone, Debug, Default)]
pub(super) struct QuorumProgress {
    pub(super) last_index: Option<u64>,
    pub(super) commit_index: Option<u64>,
    pub(super) applied_index: Option<u64>,
    /// The index up to which this node has synced.
    pub(super) synced_index: Option<u64>,
    /// For how long the current sync of this node has been running.
    pub(super) sync_time: Duration,
    /// The time since a majority last acknowledged this leader; `None`: it never has.
    pub(super) majority_silence: Option<Duration>,
    /// The other voters.
    pub(super) voters: Vec<VoterProgress>,
    /// The ids of all voters; two sets during a change of the voters.
    pub(super) voter_sets: Vec<Vec<u64>>,
    /// Whether there are other members, with or without a vote.
    pub(super) has_followers: bool,
    /// Whether a membership without this node is committed.
    pub(super) is_removed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct VoterProgress {
    pub(super) id: u64,
    /// Whether it has acknowledged a request lately.
    pub(super) is_responsive: bool,
    /// Whether it has answered a request that needs no sync lately.
    pub(super) is_reachable: bool,
    pub(super) response_time: Duration,
    /// Whether its state is not known to differ from that of the other voters.
    pub(super) may_lead: bool,
    /// The index up to which it has synced the leader's log.
    pub(super) match_index: Option<u64>,
    /// What it has acknowledged of a snapshot.
    pub(super) snapshot_bytes: u64,
    /// For how long heartbeats have passed the oldest entries for it.
    pub(super) entries_wait_time: Duration,
    /// By how much that wait exceeds the time that their bytes take on the slowest link.
    pub(super) overdue_time: Duration,
}

/// What a leader remembers of its term.
#[derive(Clone, Debug)]
pub(super) struct TermProgress {
    /// When a majority last acknowledged it, plus the time that slow disks and networks explain.
    pub(super) contact_at: Instant,
    commit_index: Option<u64>,
    /// Since when entries after that index wait.
    committed_at: Instant,
    /// The index and the bytes of a snapshot that each voter has acknowledged.
    positions: Vec<(Option<u64>, u64)>,
    /// Since when later entries wait, although no bytes are on their way.
    advanced_at: Instant,
    /// An entry that is not applied yet, and when this leader had it.
    awaited_entry: Option<(Option<u64>, Instant)>,
    /// How long the last such entry took.
    last_entry_time: Duration,
}

impl QuorumProgress {
    /// Whether these other voters are a majority, together with this node if it counts.
    fn is_majority(&self, counts_self: bool, counts: impl Fn(&VoterProgress) -> bool) -> bool {
        self.voter_sets.iter().all(|voter_set| {
            let is_counted = |id: &&u64| {
                self.voters.iter().find(|it| it.id == **id).map_or(counts_self, &counts)
            };
            2 * voter_set.iter().filter(is_counted).count() > voter_set.len()
        })
    }

    /// How much later than on fast disks and a near network an acknowledgement may come. It counts from the time of its request, so
    /// it is two response times old when the next one arrives. Long times need a majority that still answers.
    fn allowance(&self, limits: &TimeLimits) -> Duration {
        let response_time = self.voters.iter().map(|it| it.response_time).max().unwrap_or_default();
        let allowance = limits.measured.round_time().max(response_time * 2);
        let is_confirmed = self.is_majority(true, |voter| voter.is_reachable);
        if is_confirmed { allowance } else { allowance.min(limits.contact) }
    }

    /// The voter with the longest log among the wanted ones that have the entry with this index, and that a majority can elect.
    pub(super) fn electable_voter(
        &self,
        index: Option<u64>,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let voters = self.voters.iter().filter(|voter| {
            voter.is_responsive
                && voter.may_lead
                && voter.match_index >= index
                && is_wanted(voter.id)
        });
        // Of equal voters the first one is chosen.
        let voter = voters.rev().max_by_key(|voter| voter.match_index)?;
        self.is_majority(true, |voter| voter.is_responsive).then_some(voter.id)
    }

    /// The voter that is named when a leader has failed. One that its entries did not reach is on the other side of the fault.
    pub(super) fn likeliest_successor(&self, limits: &TimeLimits) -> Option<u64> {
        let rank = |it: &&VoterProgress| {
            (it.is_responsive, it.may_lead, it.entries_wait_time > limits.silence, it.match_index)
        };
        self.voters.iter().max_by_key(rank).map(|voter| voter.id)
    }
}

impl TermProgress {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            contact_at: now,
            commit_index: None,
            committed_at: now,
            positions: Vec::new(),
            advanced_at: now,
            awaited_entry: None,
            last_entry_time: Duration::ZERO,
        }
    }

    /// Notes what has changed. `elected_at` counts as an acknowledgement.
    pub(super) fn update(
        &mut self,
        quorum: &QuorumProgress,
        elected_at: Instant,
        limits: &TimeLimits,
        now: Instant,
    ) {
        let is_only_voter = quorum.voters.is_empty();
        let silence = quorum.majority_silence.unwrap_or(now - elected_at);
        let silence = if is_only_voter { Duration::ZERO } else { silence };
        let contact_at = now.checked_sub(silence.saturating_sub(quorum.allowance(limits)));
        self.contact_at = self.contact_at.max(contact_at.unwrap_or(elected_at));

        self.update_replication(quorum, now);
        self.update_entry_time(quorum, now);
    }

    fn update_replication(&mut self, quorum: &QuorumProgress, now: Instant) {
        let is_idle = quorum.commit_index >= quorum.last_index;
        if is_idle || quorum.commit_index != self.commit_index {
            (self.commit_index, self.committed_at) = (quorum.commit_index, now);
        }

        // A voter that catches up commits nothing for a long time, but that is progress too.
        let positions = quorum.voters.iter().map(|voter| (voter.match_index, voter.snapshot_bytes));
        let has_moving_bytes = quorum.voters.iter().any(|voter| {
            voter.is_responsive
                && !voter.entries_wait_time.is_zero()
                && voter.overdue_time.is_zero()
        });
        let has_new_position = !positions.clone().eq(self.positions.iter().copied());
        if self.committed_at == now || has_moving_bytes || has_new_position {
            (self.positions, self.advanced_at) = (positions.collect(), now);
        }
        debug_assert!(self.advanced_at >= self.committed_at, "a commit is progress");
    }

    /// Measures one entry at a time, from its proposal until it is applied.
    fn update_entry_time(&mut self, quorum: &QuorumProgress, now: Instant) {
        if let Some((_, since)) = self.awaited_entry.take_if(|it| quorum.applied_index >= it.0) {
            self.last_entry_time = now - since;
        } else if self.awaited_entry.is_none() {
            self.last_entry_time = Duration::ZERO;
        }
        if quorum.applied_index < quorum.last_index {
            self.awaited_entry.get_or_insert((quorum.last_index, now));
        }
    }

    /// How long an entry takes from its proposal until it is applied.
    pub(super) fn entry_time(&self, now: Instant) -> Duration {
        self.awaited_entry
            .map_or(Duration::ZERO, |(_, since)| (now - since).max(self.last_entry_time))
    }

    pub(super) fn has_contact(&self, limits: &TimeLimits, now: Instant) -> bool {
        now - self.contact_at <= limits.contact
    }

    /// Why this leader makes no progress. `stall_count`: how often it has lately resigned because of its entries.
    pub(super) fn failure(
        &self,
        quorum: &QuorumProgress,
        stall_count: u32,
        limits: &TimeLimits,
        now: Instant,
    ) -> Option<ResignReason> {
        if !self.has_contact(limits, now) {
            return Some(ResignReason::NoMajority);
        }

        // If all disks are slow, another leader would not help.
        let is_faster = |voter: &VoterProgress| {
            voter.is_responsive
                && voter.match_index > quorum.synced_index
                && voter.response_time * FASTER_DISK_FACTOR < quorum.sync_time
        };
        if quorum.sync_time > limits.stall && quorum.voters.iter().any(is_faster) {
            return Some(ResignReason::SlowDisk);
        }

        // Heartbeats pass a link that drops large packets, but entries do not. Bytes that arrive
        // slowly are progress, so a leader tries only once whether another one has faster links.
        let overdue_time_max = limits.stall * (1 << stall_count.min(DOUBLINGS_MAX));
        let is_stuck = |voter: &VoterProgress| {
            let is_link_slow = voter.entries_wait_time > limits.stall * 2;
            voter.overdue_time > overdue_time_max || (is_link_slow && stall_count == 0)
        };
        let do_links_block_commits = now - self.committed_at > limits.stall / 2
            && quorum.voters.iter().any(is_stuck)
            && !quorum.is_majority(true, |voter| voter.is_responsive && !is_stuck(voter));

        // This longer limit covers all causes that the leader cannot see.
        let stands_still = now - self.advanced_at > limits.standstill + quorum.allowance(limits);
        (do_links_block_commits || stands_still).then_some(ResignReason::StuckEntries)
    }
}
