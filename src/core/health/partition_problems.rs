//! The partitions without a leader, without enough replicas in sync, and without all of them; the failed log
//! directories that have some of them.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::{HashMap, HashSet};
use rustc_hash::FxBuildHasher;

use crate::base::ids::{BrokerId, Millis, Uuid, base64, directory};
use crate::base::text::escaping::escape_line;
use crate::base::text::phrases::count_text;
use crate::base::time_and_random::Ticks;
use crate::image::partition_marks::contains_replaced_directory;
use crate::image::{Image, PartitionView};
use crate::rules::brokers::leader_soft_state::ElectionState;
use crate::rules::elections::leader_eligibility::{LeaderEligibility, offline_replicas_among};
use crate::rules::elections::offline_partitions::is_deferred;
use crate::rules::maintenance::min_isr_lookup::MinIsrLookup;
use crate::rules::{DecisionContext, ReadContext};

use super::NAMED_MAX;
use super::diagnosis::Diagnosis;
use super::election_waits::ElectionWaits;
use super::notes::{HealthNote, NoteKind};
use super::problem_kinds::ProblemKind;
use super::remedy_actions::RemedyAction::{CheckLogDirs, ReplaceBrokerDisk};
use super::throttled_replicas::ThrottledReplicas;

/// The ids of the failed log directories that have replicas, by broker.
pub type FailedLogDirs = BTreeMap<BrokerId, BTreeSet<Uuid>>;

/// A leader and one of its followers.
pub(super) type ReplicationLink = (BrokerId, BrokerId);

/// The partitions with problems, counted.
#[derive(Default)]
pub struct PartitionProblems {
    /// They have no leader.
    pub(super) offline_partitions: NamedPartitions,
    /// What they wait for.
    pub waits: ElectionWaits,
    /// The brokers that Kafka would elect for offline partitions, but whose replicas are in another directory than before.
    pub(super) brokers_with_new_dirs: BTreeSet<BrokerId>,
    /// They have a leader, but fewer replicas in sync than `min.insync.replicas`.
    pub(super) under_min_isr: MissingReplicas,
    /// The number of partitions for which that is unknown, by their leader.
    unknown_min_isr: BTreeMap<BrokerId, usize>,
    /// Some replicas are out of sync.
    pub(super) under_replicated: MissingReplicas,
    pub failed_dirs: FailedLogDirs,
}

/// Partitions with replicas that are out of sync, and the brokers of these replicas.
#[derive(Default)]
pub(super) struct MissingReplicas {
    pub(super) partitions: NamedPartitions,
    /// The brokers that are fenced, shutting down or not registered.
    pub(super) absent_brokers: HashSet<BrokerId, FxBuildHasher>,
    pub(super) brokers_with_failed_dirs: BTreeSet<BrokerId>,
    /// The other brokers, each with the leaders that it does not keep up with.
    pub(super) links: BTreeSet<ReplicationLink>,
    /// The leaders and followers among them that throttle the replication.
    pub(super) throttling_brokers: BTreeSet<BrokerId>,
    /// The active brokers whose new replicas a partition needs to reach its minimum.
    pub(super) copying_brokers: BTreeSet<BrokerId>,
}

/// A number of partitions, and the names of the first ones.
#[derive(Clone, Default)]
pub(super) struct NamedPartitions {
    pub(super) count: usize,
    names: Vec<String>,
}

impl PartitionProblems {
    /// Whether the counters of the image show any.
    pub fn may_exist_in_image(image: &Image) -> bool {
        image.counts().leaderless > 0 || image.counts().under_replicated > 0
    }

    /// Whether no partition is offline or lacks a replica.
    pub fn is_empty(&self) -> bool {
        self.offline_partitions.count + self.under_replicated.partitions.count == 0
    }

    /// Looks at all partitions if the counters show a problem, and else at the reassignments.
    /// Only the active controller has `elections`, with the time at which they were read.
    pub fn from_context(
        view: &ReadContext<'_>,
        now: Millis,
        elections: Option<(ElectionState, Ticks)>,
    ) -> Self {
        let mut problems = Self::default();
        let (mut all_partitions, mut reassigning) =
            (view.image.partitions(), view.image.reassigning().peekable());
        let partitions: &mut dyn Iterator<Item = PartitionView<'_>> =
            if Self::may_exist_in_image(view.image) {
                &mut all_partitions
            } else if reassigning.peek().is_some() {
                &mut reassigning
            } else {
                return problems;
            };
        let mut throttles = ThrottledReplicas::of_leaders_and_followers(view.image);
        let min_isrs = MinIsrLookup::of(view);
        let (state, ticks) = elections.unzip();
        let (has_state, ticks) = (state.is_some(), ticks.unwrap_or_default());
        let soft_state = &state.map(ElectionState::into_soft_state).unwrap_or_default();
        let ctx = DecisionContext { view: *view, soft_state, now, ticks, random: &(view.random)() };
        // Other nodes know only Kafka's rules. Those are all that Apache's controllers have.
        let eligibility = LeaderEligibility::of(&ctx);
        let eligibility = if has_state { eligibility } else { eligibility.without_comparison() };
        let is_informed = has_state || view.quorum.observes_apache();
        let active_brokers = view.image.brokers().filter(|broker| broker.is_active());
        let active_brokers: HashMap<_, _, FxBuildHasher> =
            active_brokers.map(|it| (it.id, it)).collect();
        let active_broker = |id| active_brokers.get(&id).copied();
        let mut failed_brokers = Vec::new();
        for partition in partitions {
            let leader = partition.leader();
            if leader.is_none() {
                problems.offline_partitions.add(partition);
                problems.waits.add(&ctx, &eligibility, partition, is_informed);
                if contains_replaced_directory(&partition.directories()) {
                    let config = eligibility.topic(partition.topic());
                    let state = partition.to_owned();
                    let brokers = state
                        .replicas
                        .iter()
                        .filter(|id| is_deferred(&state, **id, config.unclean));
                    problems.brokers_with_new_dirs.extend(brokers);
                }
            }
            failed_brokers.clear();
            for (broker, id) in offline_replicas_among(partition, active_broker) {
                problems.failed_dirs.entry(broker).or_default().insert(id);
                failed_brokers.push(broker);
            }
            let is_active = |id| active_brokers.contains_key(&id);
            if partition.is_under_replicated() {
                problems.under_replicated.add(
                    partition,
                    is_active,
                    &failed_brokers,
                    &mut throttles,
                );
            }
            // Brokers count the new replicas of a reassignment from the start of their copy.
            let lacks_replicas = partition.isr_count() < partition.replica_count();
            if leader.is_none() || !lacks_replicas {
                continue;
            }
            let min_isr = min_isrs.of_partition(partition);
            if partition.isr_count() < min_isr.at_least {
                problems.under_min_isr.add(partition, is_active, &failed_brokers, &mut throttles);
                if !partition.is_under_replicated() {
                    problems.under_min_isr.add_new_replicas(partition, is_active);
                }
            } else if let Some(leader) = min_isr.unknown_leader {
                *problems.unknown_min_isr.entry(leader).or_default() += 1;
            }
        }
        problems
    }

    /// It is no problem of its own, because that would make a cluster unhealthy during each reassignment.
    pub(super) fn unknown_min_isr_note(&self) -> Option<HealthNote> {
        let count = self.unknown_min_isr.values().sum();
        let text = format!(
            "{} may be below min.insync.replicas, and refuse writes with acks=all. {{Broker}} {{has|have}} not reported \
             that setting; `yakt doctor` on the active controller shows what keeps it from asking brokers.",
            count_text(count, "partition")
        );
        let note = NoteKind::UnknownMinIsr.about(&text, self.unknown_min_isr.keys().copied())?;
        Some(HealthNote { count, ..note })
    }
}

/// The problem of failed log directories. It names them by their paths, or by their ids where the path is unknown.
pub(super) fn failed_log_dirs(
    dirs: &FailedLogDirs,
    paths: &BTreeMap<BrokerId, Vec<String>>,
) -> Option<Diagnosis> {
    let format_id = |id: &Uuid| match *id {
        directory::LOST => "a directory that failed before the broker started".to_owned(),
        id => format!("directory.id {}", base64(id)),
    };
    let format_broker = |(broker, ids): (&BrokerId, &BTreeSet<Uuid>)| {
        let names: Vec<_> = match paths.get(broker) {
            Some(paths) => {
                paths.iter().take(NAMED_MAX).map(|path| escape_line(path).into_owned()).collect()
            }
            None => ids.iter().take(NAMED_MAX).map(format_id).collect(),
        };
        format!("Broker {}: {}.", broker.0, names.join(", "))
    };
    let brokers: Vec<_> = dirs.keys().copied().collect();
    let problem =
        ProblemKind::FailedLogDirs.with_actions_at(&brokers, &[CheckLogDirs, ReplaceBrokerDisk])?;
    Some(problem.state(dirs.iter().take(NAMED_MAX).map(format_broker)))
}

impl MissingReplicas {
    fn add_new_replicas(
        &mut self,
        partition: PartitionView<'_>,
        is_active: impl Fn(BrokerId) -> bool,
    ) {
        for id in partition.adding().iter().copied().filter(|id| !partition.is_in_sync(*id)) {
            if is_active(id) {
                self.copying_brokers.insert(id);
            } else {
                self.absent_brokers.insert(id);
            }
        }
    }

    fn add<'a>(
        &mut self,
        partition: PartitionView<'a>,
        is_active: impl Fn(BrokerId) -> bool,
        failed_brokers: &[BrokerId],
        [throttled_leaders, throttled_followers]: &mut [ThrottledReplicas<'a>; 2],
    ) {
        self.partitions.add(partition);
        let isr = partition.isr();
        let is_missing = |id: &BrokerId| !isr.contains(id) && !partition.adding().contains(id);
        for id in partition.replicas().iter().copied().filter(is_missing) {
            if !is_active(id) {
                self.absent_brokers.insert(id);
            } else if failed_brokers.contains(&id) {
                self.brokers_with_failed_dirs.insert(id);
            } else if let Some(leader) = partition.leader() {
                self.links.insert((leader, id));
                if throttled_leaders.contains(partition, leader) {
                    self.throttling_brokers.insert(leader);
                }
                if throttled_followers.contains(partition, id) {
                    self.throttling_brokers.insert(id);
                }
            }
        }
    }
}

impl NamedPartitions {
    pub(super) fn add(&mut self, partition: PartitionView<'_>) {
        self.count += 1;
        if self.names.len() < NAMED_MAX {
            self.names.push(format!("{}-{}", partition.topic_name(), partition.index()));
        }
    }

    /// The names, and the number of the others.
    pub(super) fn list(&self) -> String {
        match self.count - self.names.len() {
            0 => self.names.join(", "),
            other_count => format!("{} and {other_count} more", self.names.join(", ")),
        }
    }

    pub(super) fn to_problem(&self, kind: ProblemKind) -> Option<Diagnosis> {
        (self.count > 0).then(|| kind.of(self.count, self.names.iter().cloned()))
    }
}
