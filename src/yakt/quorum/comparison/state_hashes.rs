//! Compares the hashes of the members' states.
//!
//! The leader names an offset that is a little ahead. Each member hashes its state there, and reports its last hashes to all
//! others. So each decides for itself whether it agrees with a majority of the voters. Only hashes of the same version and the same
//! offset are compared; a voter without such a hash counts for no side.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::comparison_report::{HashRequest, StateHash, StateReport};
use super::image_capture::ImageCapture;
use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::image::STATE_HASH_VERSION;

/// How often the states are compared.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(60);
/// The shortest time between two requests. It applies when a member has started, or has missed the offset.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// If two nodes differ, the other voters have this long to decide between them.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that has not reported for this long may run on another directory by now.
const REPORT_AGE_MAX: Duration = Duration::from_secs(15);
/// How many hashes a node keeps, so that one that takes long for a hash still has an offset in common with the others.
const HASHES_MAX: usize = 4;
/// Maximum number of nodes whose reports are kept. A quorum has far fewer.
const PEERS_MAX: usize = 1_000;

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum StateAgreement {
    /// No difference is known.
    #[default]
    NoDifference,
    /// These voters are a majority with one state, and this node has another one.
    Outvoted { end_offset: Offset, majority: Vec<u64> },
    /// These voters have other states than this node, and no majority is known to have one state.
    NoMajority { end_offset: Offset, differing_voters: Vec<u64> },
}

impl StateAgreement {
    /// Whether clients must not read this node's state. Without a majority the leader's state counts, because brokers
    /// follow the leader, and a node that differs from any voter waits for one.
    pub(crate) fn forbids_reads(&self, leader: Option<u64>) -> bool {
        match self {
            Self::NoDifference => false,
            Self::Outvoted { .. } => true,
            Self::NoMajority { differing_voters, .. } => {
                leader.is_none_or(|leader| differing_voters.contains(&leader))
            }
        }
    }
}

/// The hashes of this node and of the others.
#[derive(Debug, Default)]
pub(crate) struct StateHashes {
    pub(crate) image_capture: ImageCapture,
    inner: Mutex<StateHashesInner>,
}

#[derive(Debug, Default)]
struct StateHashesInner {
    /// The newest first, each with the time at which it was ready.
    own_hashes: VecDeque<(StateHash, Instant)>,
    /// The last request of this node as leader, and its time.
    own_request: Option<(HashRequest, Instant)>,
    /// The last request of another node.
    received_request: Option<HashRequest>,
    reports: BTreeMap<u64, (StateReport, Instant)>,
    agreement: StateAgreement,
    /// The offset of `agreement`. The result at an earlier one does not replace it.
    compared_offset: Offset,
}

impl StateHashes {
    /// What this node tells the others.
    pub(crate) fn report(&self) -> StateReport {
        let inner = lock(&self.inner);
        StateReport {
            hash_version: STATE_HASH_VERSION,
            is_outvoted: inner.is_outvoted(),
            request: inner.own_request.map(|(request, _)| request),
            hashes: inner.own_hashes.iter().map(|(state_hash, _)| *state_hash).collect(),
        }
    }

    /// Stores the report of a node. `None`: its state cannot be compared.
    pub(crate) fn on_report(&self, node: u64, report: Option<StateReport>, now: Instant) {
        let mut inner = lock(&self.inner);
        inner.reports.remove(&node);
        let Some(report) = report.filter(|_| inner.reports.len() < PEERS_MAX) else { return };
        if let Some(request) = report.request
            && inner.received_request.replace(request) != Some(request)
        {
            self.image_capture.request(request.offset);
        }
        inner.reports.insert(node, (report, now));
    }

    /// Makes this leader request hashes, if that is due. Returns whether it is.
    pub(crate) fn request_if_due(&self, request: HashRequest, now: Instant) -> bool {
        let mut inner = lock(&self.inner);
        let is_due = inner.is_request_due(now);
        if is_due {
            inner.own_request = Some((request, now));
            self.image_capture.request(request.offset);
        }
        is_due
    }

    /// Notes that this node does not lead.
    pub(crate) fn withdraw_request(&self) {
        lock(&self.inner).own_request = None;
    }

    /// Stores a hash of this node's state.
    pub(crate) fn add_own_hash(&self, state_hash: StateHash, now: Instant) {
        let own_hashes = &mut lock(&self.inner).own_hashes;
        own_hashes.retain(|(old_hash, _)| old_hash.end_offset != state_hash.end_offset);
        own_hashes.push_front((state_hash, now));
        own_hashes.truncate(HASHES_MAX);
    }

    /// Compares the newest hashes that allow a result, and returns the result that holds from now on.
    pub(crate) fn compare(&self, local_id: u64, voters: &[u64], now: Instant) -> StateAgreement {
        let mut inner = lock(&self.inner);
        inner.reports.retain(|_, (_, received_at)| now - *received_at <= REPORT_AGE_MAX);
        let mut own_hashes = inner
            .own_hashes
            .iter()
            .filter(|(own_hash, _)| own_hash.end_offset >= inner.compared_offset);
        let newest_result = own_hashes.find_map(|(own_hash, ready_at)| {
            let agreement = inner.compare_hash(*own_hash, now - *ready_at, local_id, voters)?;
            Some((agreement, own_hash.end_offset))
        });
        if let Some(result) = newest_result {
            (inner.agreement, inner.compared_offset) = result;
        }
        inner.agreement.clone()
    }

    /// Whether the state of this node differs from that of a majority.
    pub(crate) fn is_outvoted(&self) -> bool {
        lock(&self.inner).is_outvoted()
    }

    /// Whether another node has reported that of itself.
    pub(crate) fn is_peer_outvoted(&self, node: u64) -> bool {
        lock(&self.inner).reports.get(&node).is_some_and(|(report, _)| report.is_outvoted)
    }
}

impl StateHashesInner {
    fn is_outvoted(&self) -> bool {
        matches!(self.agreement, StateAgreement::Outvoted { .. })
    }

    fn comparable_reports(&self) -> impl Iterator<Item = (u64, &StateReport)> {
        let reports = self.reports.iter().map(|(node, (report, _))| (*node, report));
        reports.filter(|(_, report)| report.hash_version == STATE_HASH_VERSION)
    }

    fn is_request_due(&self, now: Instant) -> bool {
        let is_recent = |time: Instant, interval| now - time < interval;
        if self.own_request.is_some_and(|(_, time)| is_recent(time, REQUEST_INTERVAL_MIN)) {
            return false;
        }
        let has_recent_hash =
            self.own_hashes.front().is_some_and(|(_, time)| is_recent(*time, COMPARISON_INTERVAL));
        self.comparable_reports().any(|(_, report)| {
            let mut own_offsets = self.own_hashes.iter().map(|(own_hash, _)| own_hash.end_offset);
            !has_recent_hash || own_offsets.all(|offset| hash_at(report, offset).is_none())
        })
    }

    /// The result at one offset; `None` if too few voters have reported a hash for it.
    fn compare_hash(
        &self,
        StateHash { end_offset, hash: own_hash }: StateHash,
        age: Duration,
        local_id: u64,
        voters: &[u64],
    ) -> Option<StateAgreement> {
        let peer_hashes = self
            .comparable_reports()
            .filter_map(|(node, report)| Some((node, hash_at(report, end_offset)?)));
        let mut hashes: BTreeMap<u64, u64> = peer_hashes.chain([(local_id, own_hash)]).collect();
        hashes.retain(|node, _| voters.contains(node));
        let voters_where = |condition: &dyn Fn(u64) -> bool| -> Vec<u64> {
            hashes.iter().filter(|(_, hash)| condition(**hash)).map(|(node, _)| *node).collect()
        };
        for common_hash in hashes.values() {
            let majority = voters_where(&|hash| hash == *common_hash);
            if 2 * majority.len() > voters.len() {
                return Some(if *common_hash == own_hash {
                    StateAgreement::NoDifference
                } else {
                    StateAgreement::Outvoted { end_offset, majority }
                });
            }
        }
        let mut differing_voters = voters_where(&|hash| hash != own_hash);
        if hashes.len() < voters.len() {
            // What a majority has decided holds while some of its voters are missing.
            differing_voters.retain(|node| !self.reports[node].0.is_outvoted);
            let has_peer_hash = hashes.keys().any(|node| *node != local_id);
            if self.is_outvoted() || !has_peer_hash || age < MAJORITY_TIMEOUT {
                return None;
            }
        }
        Some(if differing_voters.is_empty() {
            StateAgreement::NoDifference
        } else {
            StateAgreement::NoMajority { end_offset, differing_voters }
        })
    }
}

fn hash_at(report: &StateReport, end_offset: Offset) -> Option<u64> {
    let state_hash = report.hashes.iter().find(|state_hash| state_hash.end_offset == end_offset);
    state_hash.map(|state_hash| state_hash.hash)
}

#[cfg(test)]
mod tests {
    use super::StateAgreement::{NoDifference, NoMajority, Outvoted};
    use super::*;

    fn report(end_offset: Offset, hash: u64) -> StateReport {
        let hashes = vec![StateHash { end_offset, hash }];
        StateReport { hash_version: STATE_HASH_VERSION, hashes, ..StateReport::default() }
    }

    /// The result on node 1, which has the hash 7 at this offset, when voters 2, 3, … have had time to send these reports.
    fn compare(
        hashes: &StateHashes,
        end_offset: Offset,
        reports: &[Option<StateReport>],
    ) -> StateAgreement {
        let now = Instant::now();
        hashes.add_own_hash(StateHash { end_offset, hash: 7 }, now);
        (2..).zip(reports).for_each(|(node, report)| hashes.on_report(node, report.clone(), now));
        let voters: Vec<u64> = (1..=1 + reports.len() as u64).collect();
        hashes.compare(1, &voters, now + MAJORITY_TIMEOUT)
    }

    #[test]
    fn only_a_majority_with_comparable_hashes_outvotes_a_node() {
        let (same, other, third) =
            (|| Some(report(5, 7)), || Some(report(5, 8)), Some(report(5, 9)));
        let other_version = || Some(StateReport { hash_version: 200, ..report(5, 8) });
        let outvoted = || Some(StateReport { is_outvoted: true, ..report(5, 8) });
        let no_majority =
            |voters: &[u64]| NoMajority { end_offset: 5, differing_voters: voters.to_vec() };
        let cases = [
            (vec![], NoDifference),
            (vec![same(), other()], NoDifference),
            (vec![other(), other()], Outvoted { end_offset: 5, majority: vec![2, 3] }),
            (vec![other()], no_majority(&[2])),
            (vec![other(), third], no_majority(&[2, 3])),
            (vec![other(), None], no_majority(&[2])),
            (vec![other(), other(), None, None], no_majority(&[2, 3])),
            (vec![outvoted(), None], NoDifference),
            (vec![None, None], NoDifference),
            (vec![other_version(), other_version()], NoDifference),
            (vec![Some(report(6, 8)), Some(report(6, 8))], NoDifference),
        ];
        for (reports, expected) in cases {
            let hashes = StateHashes::default();
            assert_eq!(compare(&hashes, 5, &reports), expected, "{reports:?}");
            assert_eq!(hashes.is_outvoted(), matches!(expected, Outvoted { .. }));
        }
    }

    #[test]
    fn without_a_majority_only_the_state_of_the_leader_is_read() {
        let agreement = NoMajority { end_offset: 5, differing_voters: vec![2] };
        let leaders = [Some(1), Some(2), Some(3), None];
        assert_eq!(leaders.map(|it| agreement.forbids_reads(it)), [false, true, false, true]);
        assert_eq!(leaders.map(|it| NoDifference.forbids_reads(it)), [false; 4]);
    }

    #[test]
    fn difference_is_not_reported_while_the_deciding_hash_is_on_its_way() {
        let (hashes, now) = (StateHashes::default(), Instant::now());
        hashes.add_own_hash(StateHash { end_offset: 5, hash: 7 }, now);
        hashes.on_report(2, Some(report(5, 8)), now);
        // A learner decides nothing.
        hashes.on_report(4, Some(report(5, 8)), now);
        assert_eq!(hashes.compare(1, &[1, 2, 3], now), NoDifference);
    }

    #[test]
    fn node_stays_outvoted_until_all_voters_or_a_majority_say_otherwise() {
        let hashes = StateHashes::default();
        assert_eq!(compare(&hashes, 4, &[Some(report(4, 7)), Some(report(4, 7))]), NoDifference);
        let outvoted = compare(&hashes, 5, &[Some(report(5, 8)), Some(report(5, 8))]);
        assert_eq!(compare(&hashes, 5, &[Some(report(4, 7)), None]), outvoted);
        assert_eq!(compare(&hashes, 6, &[Some(report(6, 8)), None]), outvoted);
        let no_majority = NoMajority { end_offset: 7, differing_voters: vec![2] };
        assert_eq!(compare(&hashes, 7, &[Some(report(7, 8))]), no_majority);
        assert_eq!(compare(&hashes, 8, &[Some(report(8, 7))]), NoDifference);
    }

    #[test]
    fn hashes_are_requested_each_minute_and_after_the_start_of_a_member() {
        let (hashes, start) = (StateHashes::default(), Instant::now());
        let request = HashRequest { id: 1, offset: 5 };
        let is_due = |seconds| hashes.request_if_due(request, start + Duration::from_secs(seconds));
        assert!(!is_due(0), "no other node has hashes");
        hashes.on_report(2, Some(report(5, 7)), start);
        assert!(is_due(0));
        hashes.add_own_hash(StateHash { end_offset: 5, hash: 7 }, start);
        assert_eq!([30, 59, 60, 61].map(is_due), [false, false, true, false]);
        hashes.add_own_hash(StateHash { end_offset: 5, hash: 7 }, start + COMPARISON_INTERVAL);
        assert!(!is_due(75));
        hashes.on_report(2, Some(StateReport { hashes: Vec::new(), ..report(5, 7) }), start);
        assert!(is_due(75));
    }
}
