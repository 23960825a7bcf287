//! Whether brokers and controllers can be stopped now.
//!
//! A stop is refused if it would take a partition offline or below `min.insync.replicas`, take a running replica from a
//! partition without a leader, or leave the quorum without a majority. A check that is not strict only warns of what the stop
//! of any single node causes while all others are healthy, as for a partition with one replica.
//!
//! A `min.insync.replicas` that is unknown counts as any value. So the answer is yes only if it is yes for each of them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::broker_reliability::{BrokerDoubt, BrokerDoubts};
use super::counted_partitions::CountedPartitions;
use super::min_isr_lookup::{MIN_ISR_REMEDY, MinIsrLookup};
use super::permanent_obstacles::{is_shortfall_permanent, shortfalls_reason, voters_reason};
use super::stop_effect::{PartitionOutcome, StoppedBrokers};
use crate::base::ids::{ApiKey, BrokerId, Millis, QuorumView, Voter};
use crate::base::text::phrases::count_text;
use crate::image::{Image, PartitionCursor, PartitionView};
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::stored_state::move_intent::MoveIntent;

pub use crate::base::text::phrases::nodes_text;

/// Most partitions that a report lists.
pub(crate) const AFFECTED_LISTED_MAX: usize = 1_000;
/// If the brokers have more replicas than this part of all partitions, it is faster to read all partitions in their order.
const FULL_SCAN_DIVISOR: usize = 4;

/// Whether nodes can be stopped now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StopReport {
    /// The brokers that were checked.
    pub brokers: Vec<i32>,
    /// The controllers that were checked.
    pub controllers: Vec<i32>,
    /// Whether all of them can be stopped together.
    pub can_stop: bool,
    /// Whether waiting does not help: the answer stays no until replicas or voters change. It is false with `strict=false`.
    #[serde(default)]
    pub is_permanent: bool,
    /// What prevents the stop, one sentence each.
    pub reasons: Vec<String>,
    /// What does not prevent the stop, one sentence each. With `strict=false`, that includes outages.
    pub warnings: Vec<String>,
    /// Number of partitions that prevent the stop.
    pub blocking_count: usize,
    /// With `strict=false`: number of partitions that the stop of any one of their brokers affects.
    pub unavoidable_count: usize,
    /// Up to 1,000 of both kinds, the blocking ones first. Topics that the caller may not describe are left out.
    pub partitions: Vec<AffectedPartition>,
}

/// A partition that a stop would affect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AffectedPartition {
    /// The name of its topic.
    pub topic: String,
    /// Its index.
    pub partition: i32,
    /// What would happen.
    pub effect: StopEffect,
    /// Whether it prevents the stop.
    pub is_blocking: bool,
    /// Its replicas.
    pub replicas: Vec<i32>,
    /// The replicas that are in sync now.
    pub isr: Vec<i32>,
    /// Those that would remain.
    pub isr_after: Vec<i32>,
    /// `min.insync.replicas`, but at most the number of replicas.
    pub min_isr: usize,
    /// Whether `min_isr` is only a lower bound, because a broker has not reported its file, or the caller lacks
    /// DescribeConfigs on the topic. It is omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_min_isr_unknown: bool,
}

/// What a stop does to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StopEffect {
    /// No replica in sync remains.
    Offline,
    /// Fewer than `min.insync.replicas` remain.
    UnderMinIsr,
}

/// The input of a check.
pub struct StopCheck<'a> {
    /// The brokers and controllers to stop.
    pub nodes: &'a BTreeSet<BrokerId>,
    /// Brokers that count as stopped because they cannot be counted on.
    pub unresponsive_brokers: &'a [BrokerId],
    /// Brokers that count as stopped because they are demoted. None of them can be among the nodes to stop.
    pub demoted_brokers: &'a [BrokerId],
    /// The topics whose outage does not prevent the stop.
    pub accepted_topics: &'a [String],
    /// A voter counts as running if it has synced the whole log since this time. That holds for the leader, too.
    pub began: Millis,
}

/// The partitions that a stop would affect.
#[derive(Default)]
struct StopImpact {
    blocking_partitions: AffectedPartitions,
    unavoidable_partitions: AffectedPartitions,
    /// The brokers that count as stopped and are in the ISR of a blocking partition.
    assumed_stopped_brokers: BTreeSet<BrokerId>,
    /// The blocking partitions that are affected only when their reassignments complete.
    reassigning_count: usize,
    /// The partitions that members of their ELRs take over.
    elr_count: usize,
    /// The partitions that a minimum that is unknown can make blocking.
    possibly_blocking: UndecidedPartitions,
    /// Those that it can only make unavoidable.
    possibly_unavoidable: UndecidedPartitions,
    /// The partitions that have too few replicas on the brokers that keep running.
    permanent_shortfalls: CountedPartitions,
    /// The partitions of accepted topics that the stop puts at the risk of a loss.
    endangered_count: usize,
}

/// Partitions whose minimum is unknown.
#[derive(Default)]
struct UndecidedPartitions {
    partitions: CountedPartitions,
    /// The first broker that has not reported its file.
    unknown_broker: Option<BrokerId>,
}

#[derive(Default)]
struct AffectedPartitions {
    offline_count: usize,
    under_min_isr_count: usize,
    /// Those without a running leader. They are always blocking.
    leaderless_count: usize,
    listed_partitions: Vec<AffectedPartition>,
}

impl StopReport {
    /// Makes each warning a reason against the stop, and adds the reasons for which waiting does not help.
    pub(crate) fn make_strict(&mut self, permanent_reasons: Vec<String>) {
        self.reasons.append(&mut self.warnings);
        self.can_stop = self.reasons.is_empty();
        self.is_permanent = !permanent_reasons.is_empty();
        debug_assert!(!(self.can_stop && self.is_permanent), "a permanent reason refuses the stop");
        self.reasons.extend(permanent_reasons);
        self.blocking_count += std::mem::take(&mut self.unavoidable_count);
        self.partitions.iter_mut().for_each(|partition| partition.is_blocking = true);
    }
}

impl StopCheck<'_> {
    /// The result with its warnings, and the argument of [`StopReport::make_strict`]. It reads all partitions of the brokers.
    /// `doubts` has the causes for which the unresponsive brokers count as stopped.
    pub(crate) fn report(
        &self,
        view: &ReadContext<'_>,
        doubts: &BrokerDoubts,
    ) -> (StopReport, Vec<String>) {
        let nodes = self.nodes.iter().copied();
        let brokers: Vec<_> = nodes.clone().filter(|id| is_broker(view.image, *id)).collect();
        let StopImpact {
            blocking_partitions,
            unavoidable_partitions: unavoidable,
            assumed_stopped_brokers,
            reassigning_count,
            elr_count,
            possibly_blocking,
            possibly_unavoidable,
            permanent_shortfalls,
            endangered_count,
        } = self.stop_impact(view, &brokers, doubts);
        let mut report = StopReport {
            brokers: raw_ids(&brokers),
            controllers: nodes.filter(|id| is_controller(view, *id)).map(|id| id.0).collect(),
            blocking_count: blocking_partitions.offline_count
                + blocking_partitions.under_min_isr_count
                + blocking_partitions.leaderless_count
                + possibly_blocking.partitions.count,
            unavoidable_count: unavoidable.offline_count
                + unavoidable.under_min_isr_count
                + possibly_unavoidable.partitions.count,
            ..StopReport::default()
        };
        for id in self.demoted_brokers.iter().filter(|id| self.nodes.contains(*id)) {
            report.reasons.push(format!(
                "Broker {0} is demoted already, so another operation may be stopping it. If none is, use `yakt demote {0} --cancel`",
                id.0
            ));
        }
        report.reasons.extend(blocking_partitions.impact_messages("", ""));
        report.reasons.extend((reassigning_count > 0).then(|| {
            format!(
                "For {} that happens when a running reassignment completes",
                partitions_text(reassigning_count)
            )
        }));
        let leaderless_count = blocking_partitions.leaderless_count;
        report.reasons.extend((leaderless_count > 0).then(|| {
            format!(
                "The election of {} without a running leader can need the replicas that would stop",
                partitions_text(leaderless_count)
            )
        }));
        report.reasons.extend((endangered_count > 0).then(|| {
            format!(
                "The accepted outage does not cover {}: a replica that would stop may have records that the others lack",
                partitions_text(endangered_count)
            )
        }));
        report.reasons.extend(possibly_blocking.message(view));
        let mut brokers_by_cause = BTreeMap::<_, Vec<_>>::new();
        for id in assumed_stopped_brokers {
            let cause = match self.demoted_brokers.contains(&id) {
                true => "demoted",
                false => doubts.get(&id).copied().unwrap_or(BrokerDoubt::Silent).text(),
            };
            brokers_by_cause.entry(cause).or_default().push(id);
        }
        report.reasons.extend(brokers_by_cause.into_iter().map(|(cause, ids)| {
            format!("Counted as stopped ({cause}): {}", nodes_text("broker", &ids))
        }));
        report.warnings = unavoidable
            .impact_messages(": only one replica", ": no more replicas than the minimum");
        report.warnings.extend(elr_warning(elr_count));
        report.warnings.extend(possibly_unavoidable.message(view));
        self.check_voters(view.quorum, &mut report);
        report.can_stop = report.reasons.is_empty();
        for mut partitions in [blocking_partitions.listed_partitions, unavoidable.listed_partitions]
        {
            partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            report.partitions.extend(partitions);
        }
        report.partitions.truncate(AFFECTED_LISTED_MAX);
        let permanent_reasons =
            [shortfalls_reason(&permanent_shortfalls), voters_reason(view.quorum, self.nodes)];
        (report, permanent_reasons.into_iter().flatten().collect())
    }

    /// Whether the voters prevent the stop. That can change as soon as the leader publishes newer positions.
    pub fn is_refused_by_quorum(&self, quorum: &QuorumView) -> bool {
        let mut report = StopReport::default();
        self.check_voters(quorum, &mut report);
        !report.reasons.is_empty()
    }

    fn check_voters(&self, quorum: &QuorumView, report: &mut StopReport) {
        let is_running = |voter: &&Voter| {
            let row = quorum.replicas.iter().find(|replica| voter.is_replica(replica));
            // A single voter publishes no positions.
            row.map_or(voter.id == quorum.node_id, |row| row.last_caught_up_ms >= self.began)
        };
        let other_voters = quorum.voters.iter().filter(|voter| !self.nodes.contains(&voter.id));
        let (running_voters, lagging_voters): (Vec<_>, Vec<_>) = other_voters.partition(is_running);
        let voters = quorum.voters.len();
        let remaining_count = running_voters.len();
        let majority = voters / 2 + 1;
        if remaining_count + lagging_voters.len() == voters || remaining_count >= majority {
            return;
        }
        let text = format!(
            "Metadata writes would be unavailable: {remaining_count} of {voters} voters would remain, and a majority is {majority}"
        );
        if remaining_count + 1 == voters {
            return report.warnings.push(text);
        }
        report.reasons.push(text);
        if !lagging_voters.is_empty() {
            let ids: Vec<_> = lagging_voters.iter().map(|voter| voter.id).collect();
            let ids = nodes_text("controller", &ids);
            report.reasons.push(format!("Counted as stopped (down or behind the leader): {ids}"));
        }
    }

    /// `brokers` is sorted.
    fn stop_impact(
        &self,
        view: &ReadContext<'_>,
        brokers: &[BrokerId],
        doubts: &BrokerDoubts,
    ) -> StopImpact {
        let [demoted, unreliable] = [self.demoted_brokers, self.unresponsive_brokers].map(|ids| {
            let mut ids = ids.to_vec();
            ids.sort_unstable();
            ids
        });
        let mut accepted_topics: Vec<_> = self.accepted_topics.iter().map(String::as_str).collect();
        accepted_topics.sort_unstable();
        let stopped_brokers = StoppedBrokers {
            requested: brokers,
            demoted: &demoted,
            unreliable: &unreliable,
            doubts,
            accepted_topics: &accepted_topics,
        };
        let (min_isrs, intent) = (MinIsrLookup::of(view), MoveIntent::of(view.image));
        let authorizer = RequestAuthorizer::of(view, ApiKey::Metadata);
        // The partitions of a topic mostly follow each other.
        let mut last_topic = None;
        let mut is_visible = |partition: PartitionView<'_>| {
            let topic = partition.topic();
            last_topic.take_if(|(id, _)| *id != topic.id());
            let may_describe =
                || authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic.name()));
            last_topic.get_or_insert_with(|| (topic.id(), may_describe())).1
        };
        let mut impact = StopImpact::default();
        let has_unknown_default = min_isrs.has_unknown_default();
        for partition in partitions_with_replica(view.image, brokers) {
            let outcome = stopped_brokers.effect_on(partition, &min_isrs);
            if has_unknown_default
                && let Some(shortfall) =
                    stopped_brokers.possible_effect_on(partition, &min_isrs, outcome.as_ref())
            {
                let undecided = match shortfall.is_blocking {
                    true => &mut impact.possibly_blocking,
                    false => &mut impact.possibly_unavoidable,
                };
                undecided.partitions.add(partition.topic_name(), is_visible(partition));
                undecided.unknown_broker.get_or_insert(shortfall.unknown_broker);
                continue;
            }
            let shortfall = match outcome {
                None => continue,
                Some(PartitionOutcome::ElrTakesOver) => {
                    impact.elr_count += 1;
                    continue;
                }
                Some(PartitionOutcome::Shortfall(shortfall)) => shortfall,
            };
            let is_assumed_stopped = |id: &&BrokerId| {
                !shortfall.isr_after.contains(id) && !stopped_brokers.is_requested(**id)
            };
            impact.assumed_stopped_brokers.extend(shortfall.isr.iter().filter(is_assumed_stopped));
            let affected_partitions = if shortfall.is_blocking {
                impact.reassigning_count += usize::from(shortfall.is_after_reassignment);
                impact.endangered_count +=
                    usize::from(stopped_brokers.accepts_outage_of(partition));
                &mut impact.blocking_partitions
            } else {
                &mut impact.unavoidable_partitions
            };
            match shortfall.effect {
                _ if shortfall.is_before_election => affected_partitions.leaderless_count += 1,
                StopEffect::Offline => affected_partitions.offline_count += 1,
                StopEffect::UnderMinIsr => affected_partitions.under_min_isr_count += 1,
            }
            let topic = partition.topic_name();
            if is_shortfall_permanent(partition, &stopped_brokers, &min_isrs, &intent) {
                impact.permanent_shortfalls.add(topic, is_visible(partition));
            }
            if affected_partitions.listed_partitions.len() < AFFECTED_LISTED_MAX
                && is_visible(partition)
            {
                let sees_minimum =
                    authorizer.may_also(AclOperation::DescribeConfigs, AclResource::Topic(topic));
                let min_isr = if sees_minimum { shortfall.min_isr } else { 1 };
                let is_unreported =
                    min_isrs.get(partition.topic(), &partition.replicas()).unknown_broker.is_some();
                affected_partitions.listed_partitions.push(AffectedPartition {
                    topic: topic.to_owned(),
                    partition: partition.index(),
                    effect: shortfall.effect,
                    is_blocking: shortfall.is_blocking,
                    replicas: raw_ids(&partition.replicas()),
                    isr: raw_ids(&partition.isr()),
                    isr_after: raw_ids(&shortfall.isr_after),
                    min_isr,
                    is_min_isr_unknown: min_isr < partition.replica_count()
                        && (is_unreported || !sees_minimum),
                });
            }
        }
        impact
    }
}

impl AffectedPartitions {
    fn impact_messages(&self, offline_cause: &str, under_min_isr_cause: &str) -> Vec<String> {
        let kinds = [
            (self.offline_count, "offline", offline_cause),
            (self.under_min_isr_count, "below min.insync.replicas", under_min_isr_cause),
        ];
        let message = |(count, effect, cause)| {
            (count > 0).then(|| format!("{} would be {effect}{cause}", partitions_text(count)))
        };
        kinds.into_iter().filter_map(message).collect()
    }
}

impl UndecidedPartitions {
    fn message(&self, view: &ReadContext<'_>) -> Option<String> {
        let broker = self.unknown_broker?;
        // An observer is not a member of the quorum.
        let alternative = match view.quorum.observes_apache() {
            true => "Give `yakt` the properties file of a broker instead of addresses",
            false => "Correct the cause that `yakt doctor` shows on the active controller",
        };
        let topics = self.partitions.topics_text();
        let topics =
            topics.map_or_default(|(names, suffix)| format!("That concerns {names}{suffix}. "));
        Some(format!(
            "{} may be below min.insync.replicas, which is unknown because broker {} has not reported its file. \
             {topics}{alternative}, or {MIN_ISR_REMEDY}",
            partitions_text(self.partitions.count),
            broker.0
        ))
    }
}

/// The warning for partitions whose leadership goes to a member of the ELR, if there are any.
pub(super) fn elr_warning(count: usize) -> Option<String> {
    (count > 0).then(|| {
        format!(
            "An eligible leader replica that is out of sync takes over {}: records written with acks=1 since it left the \
             ISR are lost",
            partitions_text(count)
        )
    })
}

fn partitions_text(count: usize) -> String {
    count_text(count, "partition")
}

/// The partitions that have a replica on one of these brokers, each once. `brokers` is sorted.
fn partitions_with_replica<'a>(
    image: &'a Image,
    brokers: &'a [BrokerId],
) -> Box<dyn Iterator<Item = PartitionView<'a>> + 'a> {
    let first_match = move |partition: &PartitionView<'_>| {
        partition.replicas().iter().copied().find(|id| brokers.binary_search(id).is_ok())
    };
    let replicas: usize = brokers.iter().map(|id| image.replica_count(*id)).sum();
    if brokers.len() > 1 && replicas > image.counts().partitions / FULL_SCAN_DIVISOR {
        return Box::new(
            image.partitions().filter(move |partition| first_match(partition).is_some()),
        );
    }
    Box::new(brokers.iter().flat_map(move |id| {
        let partitions = image.partitions_on_broker(*id, PartitionCursor::default());
        partitions.filter(move |partition| first_match(partition) == Some(*id))
    }))
}

/// Whether this id is that of a broker. One that was unregistered can still have replicas.
pub fn is_broker(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some() || image.replica_count(id) > 0
}

/// Whether this id is that of a voter, or of another controller that is not a broker by now.
pub fn is_controller(view: &ReadContext<'_>, id: BrokerId) -> bool {
    view.quorum.voters.iter().any(|voter| voter.id == id)
        || view.image.controller(id).is_some() && !is_broker(view.image, id)
}

fn raw_ids(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}
