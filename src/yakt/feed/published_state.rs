//! The state of a node as all its modules see it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::metadata_log::MetadataLog;
use super::snapshot_file::{Snapshot, SnapshotId};
use super::stale_state_guard::AwaitedSnapshots;
use yakt_core::base::ids::{BrokerId, Epoch, Offset, QuorumView, Uuid, Voter};
use yakt_core::base::time_and_random::Ticks;
use yakt_core::image::Image;
use yakt_core::observations::broker_files::BrokerFileReports;

/// One consistent state of this node, replaced as a whole. Clones take constant time.
#[derive(Clone, Debug, Default)]
pub struct PublishedState {
    /// The committed metadata.
    pub image: Image,
    /// The leader and the voters.
    pub quorum: QuorumView,
    /// The committed log; its end is the high watermark.
    pub log: MetadataLog,
    /// The available snapshots, oldest first.
    pub snapshots: Arc<Vec<Arc<Snapshot>>>,
    /// The snapshots that brokers wait for. Updated without a new publication.
    pub awaited_snapshots: AwaitedSnapshots,
    /// How often the state was loaded from a snapshot: at start, and when the log entries in between were no
    /// longer available.
    pub snapshots_loaded: u64,
    /// When a majority last acknowledged this leader. Updated without a new publication.
    pub contact: QuorumContact,
    /// What brokers have reported of their files. Updated without a new publication.
    pub broker_files: BrokerFileReports,
    /// The leader of the new Kafka controllers after a migration, once it is known.
    pub successor: Option<SuccessorQuorum>,
    /// Which controllers have another metadata log of this cluster, and what to do: a sentence without its full stop.
    pub divergence: Option<Arc<str>>,
    /// Whether a majority of the voters, or else the leader, had another image at the same offset. Clients must not read
    /// this one then.
    pub has_wrong_image: bool,
    /// The voters that may have left the address of their first endpoint, with that address as `host:port`.
    pub outdated_addresses: Arc<BTreeSet<(BrokerId, String)>>,
}

/// The leader of the new Kafka controllers after a migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuccessorQuorum {
    /// Its epoch, later than all epochs of this quorum.
    pub epoch: Epoch,
    /// Its id.
    pub leader: BrokerId,
    /// All voters of that quorum.
    pub voters: Arc<Vec<Voter>>,
}

impl PublishedState {
    /// Whether the cluster was migrated to Kafka's controllers. The log has ended then.
    pub(crate) fn is_transferred(&self) -> bool {
        self.image.features().handed_over_by().is_some()
    }

    /// Whether this replica is one of the new Kafka controllers.
    pub(crate) fn is_transferred_to(&self, (id, directory_id): (BrokerId, Uuid)) -> bool {
        let mut successors = self.image.features().voters().iter();
        self.is_transferred()
            && successors.any(|voter| voter.id == id && voter.directory_id == directory_id)
    }

    /// Sets the leader that clients see after a migration to Kafka's controllers. Elections among the old
    /// nodes do not matter any more. Until the new controllers have a leader, it is the last leader of this
    /// quorum, in the epoch in which the quorum ended.
    pub(crate) fn show_transferred_leader(&mut self) {
        let Some(last_leader) = self.image.features().handed_over_by() else {
            self.successor = None;
            // The quorum is still this one, or a recovery has taken it back.
            return;
        };
        let quorum = &mut self.quorum;
        quorum.active = false;
        quorum.replicas = Arc::default();
        (quorum.epoch, quorum.leader) = (self.image.last_epoch(), Some(last_leader));
        if let Some(SuccessorQuorum { epoch, leader, voters }) = &self.successor {
            (quorum.epoch, quorum.leader) = (*epoch, Some(*leader));
            quorum.voters = Arc::clone(voters);
        }
    }

    /// The log start offset for brokers: the end of the oldest available snapshot. Older entries are history,
    /// which brokers do not get.
    pub fn log_start(&self) -> Offset {
        self.earliest_snapshot().map_or(0, |id| id.end_offset)
    }

    /// The oldest available snapshot.
    pub(crate) fn earliest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.first().map(|snapshot| snapshot.id())
    }

    /// The newest snapshot.
    pub(crate) fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.last().map(|snapshot| snapshot.id())
    }

    /// Whether this node can answer brokers as their leader: it has passed the barrier of its term, and a
    /// majority has responded recently. A single voter needs no responses.
    pub fn leads_with_quorum(&self, now: Ticks, fetch_timeout_ms: i64) -> bool {
        let node_id = self.quorum.node_id;
        let is_only_voter =
            matches!(self.quorum.voters.as_slice(), [voter] if voter.id.0 == node_id);
        self.quorum.active && (is_only_voter || self.contact.is_fresh(now, fetch_timeout_ms))
    }

    /// This state for users: a leader that its quorum does not answer is not a leader.
    pub(crate) fn for_users(self: Arc<Self>, now: Ticks, fetch_timeout_ms: i64) -> Arc<Self> {
        if !self.quorum.leads() || self.leads_with_quorum(now, fetch_timeout_ms) {
            return self;
        }
        let mut state = Self::clone(&self);
        (state.quorum.leader, state.quorum.active) = (None, false);
        Arc::new(state)
    }
}

/// The time at which a majority last acknowledged this node as its leader. Clones share it.
///
/// An isolated openraft leader does not step down by itself. So the node checks this time before it answers
/// brokers, and closes their connections if it is too old, so that they find another controller.
#[derive(Clone, Debug)]
pub struct QuorumContact(Arc<AtomicI64>);

impl Default for QuorumContact {
    fn default() -> Self {
        Self(Arc::new(AtomicI64::new(i64::MIN)))
    }
}

impl QuorumContact {
    /// Records an acknowledgement. The first of a term is the barrier after the election.
    pub fn note_acknowledgement(&self, time: Ticks) {
        self.0.fetch_max(time.0, Ordering::Relaxed);
    }

    /// Whether the last acknowledgement is no older than one and a half fetch timeouts
    /// (`LeaderState.CHECK_QUORUM_TIMEOUT_FACTOR`, 4.3.1).
    pub(crate) fn is_fresh(&self, now: Ticks, fetch_timeout_ms: i64) -> bool {
        let last_ack = Ticks(self.0.load(Ordering::Relaxed));
        now.ms_since(last_ack) <= fetch_timeout_ms.saturating_mul(3) / 2
    }
}
