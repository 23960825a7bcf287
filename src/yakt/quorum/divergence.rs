//! Tells whether another controller's metadata log and this one's are the same log.
//!
//! Raft treats entries with the same term and index as the same entry, and assumes that every voter has a part of one log.
//! If a majority lost its directories and the cluster was created again, two logs exist under one cluster id. Mixing them would
//! destroy acknowledged metadata. No epoch occurs in two logs (`membership/skip_used_terms.rs`), so a log is recognized by
//! the epoch of a record or an entry at its position. All releases keep the start of every epoch, also in snapshots.
//! So nothing new has to be stored, and a log stays recognizable when it is upgraded, rolled back, recovered or migrated.
//!
//! Logs that begin at the same moment, or from the same copy, do share an epoch. They are recognized by two leaders of one epoch, or
//! by two working quorums without a common voter ([`QuorumStanding`]).
//!
//! | contact | check |
//! |---|---|
//! | start; every two seconds; request to join | both report where their committed records end ([`LogReport`]) |
//! | append, first part of a snapshot, from any release | the leader's entries must match those committed here (`RaftLog::contradicts_snapshot`) |
//! | last part of a snapshot, from any release | its epochs must match ([`Divergence::contradicts_snapshot`]) |
//! | vote, leadership transfer, all others | the result of the checks above |
//!
//! A diverged controller gets no requests and no answers, until its log is another one or it does not respond any more.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::BufMut;
use tokio::time::Instant;

use super::encoding::byte_reader::ByteReader;
use super::encoding::peer_messages::ReplicaKey;
use super::encoding::raft_values;
use super::openraft_types::Member;
use super::publisher::Publisher;
use crate::feed::metadata_log::MetadataLog;
use yakt_core::base::ids::{Epoch, Offset, Uuid};
use yakt_core::base::locks::lock;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::settings::listeners::join;

/// A diverged controller that is silent for this long has stopped. The leader contacts it every two seconds.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of controllers that are remembered. A quorum has far fewer.
const PEERS_MAX: usize = 1_000;

/// The relation of two logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Relation {
    /// Not known yet: the other log ends after this one, or one of them has no committed records.
    #[default]
    Unknown,
    /// One log is the beginning of the other.
    Same,
    /// Each log has committed records that the other lacks.
    Diverged,
}

impl Relation {
    fn from_code(code: u8) -> Result<Self> {
        Ok(match code {
            0 => Self::Unknown,
            1 => Self::Same,
            2 => Self::Diverged,
            _ => bail!("unknown relation of two logs: {code}"),
        })
    }
}

/// Where the committed records of a log end, and the epoch of the last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogPosition {
    pub(super) end_offset: Offset,
    pub(super) epoch: Epoch,
}

/// What a controller reports about its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogReport {
    pub(super) position: LogPosition,
    /// The relation to the receiver's log, as far as the sender knows it.
    pub(super) relation: Relation,
    /// An administrator formatted its directory; it was not formatted by an unattended start.
    pub(super) is_formatted: bool,
    /// It follows the receiver but cannot connect to it.
    pub(super) cannot_reach_leader: bool,
}

impl LogReport {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(self.position.end_offset);
        out.put_i32(self.position.epoch);
        out.put_u8(self.relation as u8);
        out.put_u8(u8::from(self.is_formatted));
        out.put_u8(u8::from(self.cannot_reach_leader));
    }

    /// The inverse of [`LogReport::encode`]. Newer releases may add fields.
    pub(super) fn decode(input: &mut ByteReader) -> Result<Self> {
        let position =
            LogPosition { end_offset: input.read_i64()?, epoch: input.read_u32()? as Epoch };
        let relation = Relation::from_code(input.read_u8()?)?;
        let is_formatted = input.read_bool()?;
        let cannot_reach_leader = input.read_bool()?;
        Ok(Self { position, relation, is_formatted, cannot_reach_leader })
    }
}

/// What a controller reports about its quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct QuorumStanding {
    /// It is about to begin a log alone.
    pub(super) is_lone_voter: bool,
    /// Its leader, if it has records of that leader's epoch.
    pub(super) leader: Option<Member>,
    /// The directories of that leader's voters.
    pub(super) voters: Vec<Uuid>,
}

impl QuorumStanding {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend([u8::from(self.is_lone_voter), u8::from(self.leader.is_some())]);
        self.leader.iter().for_each(|leader| raft_values::write_member(out, leader));
        out.put_u16(self.voters.len() as u16);
        self.voters.iter().for_each(|directory| out.put_u128(directory.as_u128()));
    }

    pub(super) fn decode(input: &mut ByteReader) -> Result<Option<Self>> {
        if input.0.is_empty() {
            return Ok(None);
        }
        let is_lone_voter = input.read_bool()?;
        let leader = input.read_bool()?.then(|| input.read_member()).transpose()?;
        let voters = (0..input.read_u16()?).map(|_| input.read_uuid()).collect::<Result<_>>()?;
        Ok(Some(Self { is_lone_voter, leader, voters }))
    }

    /// Whether both have a leader, and no voter in common.
    pub(super) fn is_other_quorum(&self, other: &Self) -> bool {
        let is_common = |it: &Uuid| !it.is_nil() && other.voters.contains(it);
        self.leader.is_some() && other.leader.is_some() && !self.voters.iter().any(is_common)
    }
}

/// What this node knows about the logs of other controllers. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(super) struct Divergence(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    local_log: OnceLock<LocalLog>,
    /// The leader to which this node cannot connect.
    unreachable_leader: Mutex<Option<u64>>,
    peers: Mutex<BTreeMap<ReplicaKey, PeerLog>>,
    /// How long the last comparison with the known servers has taken, and when the running one has begun.
    comparison_times: Mutex<(Duration, Option<Instant>)>,
}

/// This node's log, as published.
#[derive(Debug)]
struct LocalLog {
    node_id: u64,
    is_formatted: bool,
    publisher: Publisher,
}

#[derive(Debug)]
struct PeerLog {
    relation: Relation,
    report: Option<LogReport>,
    standing: Option<QuorumStanding>,
    last_contact: Instant,
}

impl PeerLog {
    fn leader(&self) -> Option<&Member> {
        self.standing.as_ref()?.leader.as_ref()
    }
}

impl Divergence {
    /// Sets the publisher and the id of this node, whose log the others are compared with.
    pub(super) fn set_local_log(&self, publisher: Publisher, node_id: u64, is_formatted: bool) {
        self.0.local_log.get_or_init(|| LocalLog { node_id, is_formatted, publisher });
    }

    fn local_log(&self) -> LogOutline {
        let Some(local_log) = self.0.local_log.get() else { return LogOutline::default() };
        let published_state = local_log.publisher.current_state();
        let image = &published_state.image;
        let position = LogPosition { end_offset: image.end_offset(), epoch: image.last_epoch() };
        LogOutline { position, metadata_log: published_state.log.clone() }
    }

    /// The quorum of this node.
    pub(super) fn own_standing(&self, is_lone_voter: bool) -> QuorumStanding {
        let Some(local_log) = self.0.local_log.get() else { return QuorumStanding::default() };
        let state = local_log.publisher.current_state();
        let is_current = state.image.last_epoch() == state.quorum.epoch && !state.is_transferred();
        QuorumStanding {
            is_lone_voter,
            leader: state.quorum.leader_voter().filter(|_| is_current).map(Member::from),
            voters: state.quorum.voters.iter().map(|voter| voter.directory_id).collect(),
        }
    }

    pub(super) fn set_standing(&self, from: ReplicaKey, standing: Option<QuorumStanding>) {
        let mut peers = lock(&self.0.peers);
        if peers.len() >= PEERS_MAX && !peers.contains_key(&from) {
            return;
        }
        let new_peer = || PeerLog {
            relation: Relation::Unknown,
            report: None,
            standing: None,
            last_contact: Instant::now(),
        };
        let peer = peers.entry(from).or_insert_with(new_peer);
        let has_other_leader = peer.leader() != standing.as_ref().and_then(|it| it.leader.as_ref());
        peer.standing = standing;
        if has_other_leader && peer.relation == Relation::Diverged {
            self.publish_divergence(&peers);
        }
    }

    pub(super) fn standing_of(&self, peer: ReplicaKey) -> Option<QuorumStanding> {
        lock(&self.0.peers).get(&peer)?.standing.clone()
    }

    /// The newest report of a node, whatever its directory.
    fn last_report(&self, node: u64) -> LogReport {
        let peers = lock(&self.0.peers);
        let peers = peers.iter().filter(|(key, _)| key.node_id == node).map(|(_, peer)| peer);
        peers.max_by_key(|peer| peer.last_contact).and_then(|peer| peer.report).unwrap_or_default()
    }

    /// The report to this controller.
    pub(super) fn report_for_peer(&self, to: ReplicaKey) -> LogReport {
        let peers = lock(&self.0.peers);
        let peer = peers.get(&to);
        LogReport {
            position: self.local_log().position,
            relation: peer.map(|peer| peer.relation).unwrap_or_default(),
            is_formatted: self.0.local_log.get().is_some_and(|local_log| local_log.is_formatted),
            cannot_reach_leader: *lock(&self.0.unreachable_leader) == Some(to.node_id),
        }
    }

    /// Handles the report of a controller and returns the relation of the logs. `is_known`: whether its last
    /// committed entry is in this log. Release a25a17f sends only that, and so does a controller without
    /// records.
    pub(super) fn on_log_report(
        &self,
        from: ReplicaKey,
        report: &LogReport,
        is_known: Option<bool>,
    ) -> Relation {
        let by_records = self.local_log().compare(report.position, report.relation);
        let new_relation = match (by_records, is_known) {
            (Relation::Unknown, Some(true)) => Some(Relation::Same),
            (Relation::Unknown, Some(false)) => Some(Relation::Diverged),
            // Its directory may have been deleted since.
            (Relation::Unknown, None) => {
                (report.position.end_offset == 0).then_some(Relation::Unknown)
            }
            (new_relation, _) => Some(new_relation),
        };
        self.update_peer(from, new_relation, Some(report))
    }

    /// Sets the leader that this node follows but cannot connect to; `None`: it can connect.
    pub(super) fn set_unreachable_leader(&self, leader: Option<u64>) {
        *lock(&self.0.unreachable_leader) = leader;
    }

    /// Whether this node reported that it follows this one but cannot connect to it.
    pub(super) fn cannot_reach_leader(&self, node: u64) -> bool {
        self.last_report(node).cannot_reach_leader
    }

    /// Whether this node reported that an administrator formatted its directory.
    pub(super) fn is_formatted(&self, node: u64) -> bool {
        self.last_report(node).is_formatted
    }

    /// Notes that data from this controller contradicts what is committed here.
    pub(super) fn mark_diverged(&self, from: ReplicaKey, report: Option<&LogReport>) -> Relation {
        self.update_peer(from, Some(Relation::Diverged), report)
    }

    /// Stores new findings, if there are any, and returns the current relation.
    fn update_peer(
        &self,
        from: ReplicaKey,
        new_relation: Option<Relation>,
        report: Option<&LogReport>,
    ) -> Relation {
        let mut peers = lock(&self.0.peers);
        let previous = peers.remove(&from);
        let is_compared =
            |peer: &&PeerLog| peer.report.is_some() || peer.relation != Relation::Unknown;
        let relation_before = previous.as_ref().filter(is_compared).map(|peer| peer.relation);
        let relation = new_relation.or(relation_before).unwrap_or_default();
        if relation_before.is_none() && report.is_some_and(|report| report.position.end_offset == 0)
        {
            // An empty directory has probably taken the place of the old one.
            peers.retain(|key, _| key.node_id != from.node_id);
        }
        if peers.len() >= PEERS_MAX {
            return relation;
        }
        let (last_report, standing) =
            previous.map(|it| (it.report, it.standing)).unwrap_or_default();
        let report = report.copied().or(last_report);
        peers.insert(from, PeerLog { relation, report, standing, last_contact: Instant::now() });
        if relation_before != Some(relation) {
            if relation == Relation::Diverged
                && let Some(message) = self.divergence_message(&peers)
            {
                tracing::error!("{message}");
            }
            self.publish_divergence(&peers);
        }
        relation
    }

    /// Whether this controller has a diverged log. Also notes that it is still running.
    pub(super) fn has_diverged(&self, from: ReplicaKey) -> bool {
        lock(&self.0.peers).get_mut(&from).is_some_and(|peer| {
            peer.last_contact = Instant::now();
            peer.relation == Relation::Diverged
        })
    }

    /// Whether a node had a diverged log at its last contact. A nil directory id stands for any.
    pub(super) fn is_node_diverged(&self, node: u64, directory: Uuid) -> bool {
        lock(&self.0.peers).iter().any(|(key, peer)| {
            (key.node_id, peer.relation) == (node, Relation::Diverged)
                && (directory.is_nil() || directory == key.directory_id)
        })
    }

    /// Runs a comparison with the known servers. Its slowest server delays the next request to all of them.
    pub(super) async fn time_comparison<T>(&self, comparison: impl Future<Output = T>) -> T {
        let started_at = Instant::now();
        lock(&self.0.comparison_times).1 = Some(started_at);
        let result = comparison.await;
        *lock(&self.0.comparison_times) = (started_at.elapsed(), None);
        result
    }

    /// Removes controllers that have stopped. The time of the comparisons does not count as their silence.
    pub(super) fn remove_stopped_peers(&self) {
        let (last_time, started_at) = *lock(&self.0.comparison_times);
        let time_limit =
            PEER_TIMEOUT + last_time + started_at.map_or(Duration::ZERO, |it| it.elapsed());
        let mut peers = lock(&self.0.peers);
        let stopped: Vec<_> =
            peers.extract_if(.., |_, peer| peer.last_contact.elapsed() > time_limit).collect();
        for (key, _) in stopped.iter().filter(|(_, peer)| peer.relation == Relation::Diverged) {
            let node = key.node_id;
            tracing::info!("controller {node}, which has a diverged metadata log, has stopped");
            self.publish_divergence(&peers);
        }
    }

    /// Whether the log of this snapshot lacks records that are committed here.
    pub(super) fn contradicts_snapshot(&self, snapshot: &LogOutline) -> bool {
        let local_outline = self.local_log();
        let by_snapshot = snapshot.compare(local_outline.position, Relation::Unknown);
        local_outline.compare(snapshot.position, by_snapshot) == Relation::Diverged
    }

    /// Publishes the findings.
    fn publish_divergence(&self, peers: &BTreeMap<ReplicaKey, PeerLog>) {
        let Some(local_log) = self.0.local_log.get() else { return };
        let message = self.divergence_message(peers).map(Arc::from);
        if local_log.publisher.current_state().divergence != message {
            local_log.publisher.edit_state(|published_state| published_state.divergence = message);
        }
    }

    /// The message about diverged controllers with the remedy; `None` if there are none.
    fn divergence_message(&self, peers: &BTreeMap<ReplicaKey, PeerLog>) -> Option<String> {
        let local_log = self.0.local_log.get()?;
        let position_text = |position: &LogPosition| {
            format!(" (up to offset {}, epoch {})", position.end_offset, position.epoch)
        };
        let diverged_peers = peers.iter().filter(|(_, peer)| peer.relation == Relation::Diverged);
        let diverged_peers = diverged_peers.map(|(key, peer)| {
            let position = peer.report.map(|report| position_text(&report.position));
            // The id can be that of a member, for example if a backup was started on a spare host.
            let leader = peer.leader().and_then(|leader| leader.endpoints.first());
            let leader = leader
                .map(|it| format!(" with a leader at {}", escape_line(&join(&it.host, it.port))));
            let details = [position, leader].into_iter().flatten().collect::<String>();
            format!("controller {}{details}", key.node_id)
        });
        let diverged_peers: Vec<_> = diverged_peers.collect();
        (!diverged_peers.is_empty()).then(|| {
            format!(
                "Controller {}{} and {} have different metadata logs of the same cluster. They do not replicate to each \
                 other or vote for each other. Keep the data directories of all. Before you stop a controller or run yakt recover, \
                 read \"Two metadata logs of one cluster\" in docs/recover.md",
                local_log.node_id,
                position_text(&self.local_log().position),
                diverged_peers.join(" and ")
            )
        })
    }
}

/// The error for a snapshot of a diverged log.
#[derive(Debug, thiserror::Error)]
#[error("it is of another metadata log")]
pub(super) struct OtherLog;

/// Where a log ends, and where each of its epochs begins.
#[derive(Debug, Default)]
pub(super) struct LogOutline {
    pub(super) position: LogPosition,
    pub(super) metadata_log: MetadataLog,
}

impl LogOutline {
    /// The relation of this log to one that ends at this position. Only the longer log can decide it; `reported_relation`
    /// is what the other controller found.
    fn compare(
        &self,
        LogPosition { end_offset, epoch }: LogPosition,
        reported_relation: Relation,
    ) -> Relation {
        if end_offset == 0 || self.position.end_offset == 0 {
            Relation::Unknown
        } else if end_offset > self.position.end_offset {
            reported_relation
        } else if self.metadata_log.holds(end_offset, epoch) {
            Relation::Same
        } else {
            Relation::Diverged
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::PublishedState;
    use crate::feed::metadata_log::EpochStart;
    use yakt_core::records::batch::Batch;
    use yakt_core::records::{FeatureLevelRecord, Record};

    /// A log with these numbers of records in these epochs.
    fn state_with_epochs(epochs: &[(Epoch, Offset)]) -> PublishedState {
        let mut published_state = PublishedState::default();
        let mut starts = Vec::new();
        for (epoch, records) in epochs {
            let offset = published_state.image.end_offset();
            starts.push(EpochStart { epoch: *epoch, offset });
            let record = |_| -> Record {
                let name = "metadata.version".to_owned();
                FeatureLevelRecord { name, feature_level: 30 }.into()
            };
            let records: Vec<_> = (0..*records).map(record).collect();
            let batch = Batch::build(offset, *epoch, 1_000, 30, &records).unwrap();
            published_state.image.apply_batch(&batch, &[]).unwrap();
        }
        published_state.log =
            MetadataLog::without_records(published_state.image.end_offset(), starts);
        published_state
    }

    #[tokio::test(start_paused = true)]
    async fn other_log_is_not_forgotten_during_a_slow_comparison() {
        let (divergence, ..) = node_with_log(1, &[(1, 1)]);
        let (_, peer, _) = node_with_log(2, &[(2, 1)]);
        let is_known_after = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            divergence.remove_stopped_peers();
            divergence.is_node_diverged(2, Uuid::nil())
        };
        divergence.mark_diverged(peer, None);
        assert!(divergence.time_comparison(is_known_after(14)).await);
        assert!(is_known_after(3).await);
        assert!(divergence.time_comparison(is_known_after(14)).await);
        assert!(!is_known_after(3).await, "it has not answered the second comparison");
    }

    fn node_with_log(id: u64, epochs: &[(Epoch, Offset)]) -> (Divergence, ReplicaKey, Publisher) {
        let divergence = Divergence::default();
        let publisher = Publisher::new(state_with_epochs(epochs));
        divergence.set_local_log(publisher.clone(), id, false);
        (
            divergence,
            ReplicaKey { node_id: id, directory_id: Uuid::from_u128(id.into()) },
            publisher,
        )
    }

    /// Lets two controllers exchange reports until both know the relation.
    #[track_caller]
    fn assert_log_relation(
        first_epochs: &[(Epoch, Offset)],
        second_epochs: &[(Epoch, Offset)],
        expected: Relation,
    ) {
        for (first_epochs, second_epochs) in
            [(first_epochs, second_epochs), (second_epochs, first_epochs)]
        {
            let (first_node, a_id, a_publisher) = node_with_log(1, first_epochs);
            let (second_node, b_id, b_publisher) = node_with_log(3, second_epochs);
            for _ in 0..2 {
                second_node.on_log_report(a_id, &first_node.report_for_peer(b_id), None);
                first_node.on_log_report(b_id, &second_node.report_for_peer(a_id), None);
            }
            let actual = [
                first_node.report_for_peer(b_id).relation,
                second_node.report_for_peer(a_id).relation,
            ];
            assert_eq!(actual, [expected; 2], "{first_epochs:?} {second_epochs:?}");
            let is_diverged = expected == Relation::Diverged;
            assert_eq!(
                [first_node.has_diverged(b_id), second_node.has_diverged(a_id)],
                [is_diverged; 2]
            );
            for (publisher, peer_name) in
                [(a_publisher, "controller 3"), (b_publisher, "controller 1")]
            {
                let message = publisher.current_state().divergence.clone();
                assert_eq!(message.is_some_and(|message| message.contains(peer_name)), is_diverged);
            }
        }
    }

    #[test]
    fn log_divergence_check_is_symmetric_between_controllers() {
        assert_log_relation(&[(100, 5)], &[(100, 5)], Relation::Same);
        assert_log_relation(&[(100, 5)], &[(100, 3)], Relation::Same);
        assert_log_relation(&[(100, 5), (120, 5)], &[(100, 5), (120, 1)], Relation::Same);
        // Two of three voters created a new log.
        assert_log_relation(&[(100, 50)], &[(900, 5)], Relation::Diverged);
        assert_log_relation(&[(100, 5)], &[(900, 50)], Relation::Diverged);
        // One continued from an older copy.
        assert_log_relation(&[(100, 50)], &[(100, 20), (900, 5)], Relation::Diverged);
        assert_log_relation(&[(100, 20)], &[(100, 20), (900, 5)], Relation::Same);
        assert_log_relation(&[], &[(900, 5)], Relation::Unknown);
    }

    #[test]
    fn new_directory_resets_divergence() {
        let (divergence, _, publisher) = node_with_log(1, &[(100, 50)]);
        let (other_node, other_id, _) = node_with_log(3, &[(900, 5)]);
        divergence.on_log_report(other_id, &other_node.report_for_peer(other_id), None);
        assert!(!divergence.is_node_diverged(3, Uuid::from_u128(9)));
        assert!(
            divergence.is_node_diverged(3, Uuid::nil())
                && publisher.current_state().divergence.is_some()
        );
        let wiped_replica = ReplicaKey { directory_id: Uuid::from_u128(9), ..other_id };
        assert!(!divergence.has_diverged(wiped_replica));
        divergence.on_log_report(wiped_replica, &LogReport::default(), None);
        assert!(
            !divergence.is_node_diverged(3, Uuid::nil())
                && publisher.current_state().divergence.is_none()
        );
    }

    #[test]
    fn snapshot_of_diverged_log_is_detected() {
        let outline = |epochs: &[(Epoch, Offset)]| node_with_log(2, epochs).0.local_log();
        let (divergence, ..) = node_with_log(1, &[(100, 50)]);
        for diverged_epochs in [&[(900, 5)][..], &[(900, 500)], &[(100, 20), (900, 500)]] {
            assert!(
                divergence.contradicts_snapshot(&outline(diverged_epochs)),
                "{diverged_epochs:?}"
            );
        }
        for matching_epochs in [&[(100, 20)][..], &[(100, 500)], &[(100, 50), (900, 1)]] {
            assert!(
                !divergence.contradicts_snapshot(&outline(matching_epochs)),
                "{matching_epochs:?}"
            );
        }
    }

    #[test]
    fn log_report_encoding_is_stable_and_optional() {
        let position = LogPosition { end_offset: 7, epoch: 5 };
        let relation = Relation::Diverged;
        let report =
            LogReport { position, relation, is_formatted: true, cannot_reach_leader: true };
        let mut bytes = Vec::new();
        report.encode(&mut bytes);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "000000000000000700000005020101");
        let take = |bytes: &[u8]| LogReport::decode(&mut ByteReader(bytes.to_vec().into()));
        assert_eq!(take(&bytes).unwrap(), report);
        assert!((1..bytes.len()).all(|length| take(&bytes[..length]).is_err()));
    }
}
