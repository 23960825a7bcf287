//! What the offline partitions wait for, summed up by the kind of their wait.

use std::collections::{BTreeMap, BTreeSet};

use super::partition_problems::NamedPartitions;
use crate::base::ids::{BrokerId, Millis};
use crate::base::text::phrases::count_text;
use crate::image::PartitionView;
use crate::rules::DecisionContext;
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::offline_partitions::pending_election::{PendingElection, WaitKind};

/// Most elections that one scan holds. A million would take seconds from the comparison of their logs.
pub(super) const EXAMINED_MAX: usize = 100_000;

#[derive(Default)]
pub struct ElectionWaits {
    groups: BTreeMap<WaitKind, WaitGroup>,
    /// The number of partitions that wait for each broker that is down.
    pub(super) absent_brokers: BTreeMap<BrokerId, usize>,
    /// The number of those among them that have no other replica.
    pub(super) absent_single_replicas: BTreeMap<BrokerId, usize>,
    pub(super) examined_count: usize,
    unexamined_count: usize,
    /// The partitions whose wait depends on what only the active controller knows.
    unknown_count: usize,
    /// The time from which the limits count.
    examined_at: Millis,
}

/// The partitions with one kind of wait.
struct WaitGroup {
    partitions: NamedPartitions,
    /// It has the longest remaining time of the partitions, and the first failure.
    election: PendingElection,
    brokers: BTreeSet<BrokerId>,
}

/// A line for the log about one kind of wait.
pub struct WaitLine {
    /// It stays the same while only time passes, or the number of partitions changes.
    pub key: (WaitKind, BTreeSet<BrokerId>),
    pub text: String,
}

impl ElectionWaits {
    /// Adds a partition without a leader. `is_informed` tells whether `ctx` has all that its election depends on.
    pub(super) fn add(
        &mut self,
        ctx: &DecisionContext<'_>,
        eligibility: &LeaderEligibility<'_>,
        partition: PartitionView<'_>,
        is_informed: bool,
    ) {
        if self.examined_count == EXAMINED_MAX {
            self.unexamined_count += 1;
            return;
        }
        (self.examined_count, self.examined_at) = (self.examined_count + 1, ctx.now);
        let election = PendingElection::of(ctx, eligibility, partition);
        let is_absent = |id: &&BrokerId| ctx.image.broker(**id).is_none_or(|it| !it.is_active());
        for broker in election.awaited.iter().filter(is_absent) {
            *self.absent_brokers.entry(*broker).or_default() += 1;
            if partition.replica_count() == 1 {
                *self.absent_single_replicas.entry(*broker).or_default() += 1;
            }
        }
        if !is_informed && matches!(election.kind, WaitKind::Decision | WaitKind::Election) {
            self.unknown_count += 1;
            return;
        }

        let group = self.groups.entry(election.kind).or_insert_with(|| WaitGroup {
            partitions: NamedPartitions::default(),
            election: election.clone(),
            brokers: BTreeSet::new(),
        });
        group.partitions.add(partition);
        group.brokers.extend(election.named);
        group.election.remaining_ms = group.election.remaining_ms.max(election.remaining_ms);
        group.election.failure = group.election.failure.take().or(election.failure);
    }

    /// The running brokers whose logs a decision would have to do without.
    pub(super) fn unanswering_brokers(&self) -> BTreeSet<BrokerId> {
        let groups = [WaitKind::Decision, WaitKind::AnswersOrDecision];
        let groups = groups.iter().filter_map(|kind| self.groups.get(kind));
        let failed_groups = groups.filter(|group| group.election.failure.is_some());
        failed_groups.flat_map(|group| &group.brokers).copied().collect()
    }

    /// Sentences about all offline partitions.
    pub(super) fn sentences(&self, now: Millis) -> Vec<String> {
        let mut sentences: Vec<_> = self.groups.values().map(|it| self.text(it, now)).collect();
        if self.unknown_count > 0 {
            let partitions = count_text(self.unknown_count, "partition");
            sentences.push(format!("Only an active controller knows the wait of {partitions}."));
        }
        if self.unexamined_count > 0 {
            let partitions = count_text(self.unexamined_count, "further partition");
            sentences
                .push(format!("Only `yakt elect --topic NAME` shows the wait of {partitions}."));
        }
        sentences.extend(self.groups.values().find_map(failure_text));
        sentences
    }

    /// One line for each kind of wait.
    pub fn log_lines(&self, now: Millis) -> Vec<WaitLine> {
        let line = |group: &WaitGroup| {
            let sentences = [Some(self.text(group, now)), failure_text(group)];
            let sentences: Vec<_> = sentences.into_iter().flatten().collect();
            WaitLine {
                key: (group.election.kind, group.brokers.clone()),
                text: format!("{} This concerns {}", sentences.join(" "), group.partitions.list()),
            }
        };
        self.groups.values().filter(|it| it.election.kind != WaitKind::Election).map(line).collect()
    }

    fn text(&self, group: &WaitGroup, now: Millis) -> String {
        // The scan of a large cluster is used for some seconds.
        let age_ms = (now - self.examined_at).max(0);
        let election = PendingElection {
            named: Vec::from_iter(group.brokers.clone()),
            remaining_ms: group.election.remaining_ms.map(|ms| ms - age_ms),
            ..group.election.clone()
        };
        let count = group.partitions.count;
        election.text(&count_text(count, "partition"), count)
    }
}

fn failure_text(group: &WaitGroup) -> Option<String> {
    let (BrokerId(id), reason) = group.election.failure.as_ref()?;
    Some(format!("Broker {id} cannot be asked: {reason}."))
}
