//! The reasons against a stop that waiting does not end: they hold even if all other nodes run and are in sync.

use std::collections::BTreeSet;

use super::counted_partitions::CountedPartitions;
use super::min_isr_lookup::MinIsrLookup;
use super::stop_effect::StoppedBrokers;
use crate::base::ids::{BrokerId, QuorumView};
use crate::base::text::phrases::count_text;
use crate::image::PartitionView;
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::topics::reassignment::target_replicas;

/// The reason with its remedies, if partitions have too few replicas on the brokers that keep running.
pub(super) fn shortfalls_reason(partitions: &CountedPartitions) -> Option<String> {
    let names = match partitions.topics_text() {
        Some((names, suffix)) => format!("with `--accept-outage {names}`{suffix}"),
        None => "of their topics, which needs Describe on them".to_owned(),
    };
    (partitions.count > 0).then(|| {
        format!(
            "Waiting does not help, because other brokers have too few replicas of {}. Add or move replicas, or \
             accept the outage {names}",
            count_text(partitions.count, "partition")
        )
    })
}

/// Whether a partition that the stop affects now is affected at any later time too. That is unknown while a requested move
/// can still give it other replicas.
pub(super) fn is_shortfall_permanent(
    partition: PartitionView<'_>,
    stopped_brokers: &StoppedBrokers<'_>,
    min_isrs: &MinIsrLookup<'_>,
    intent: &MoveIntent,
) -> bool {
    let (topic, target) = (partition.topic(), target_replicas(partition));
    let is_rebalanced = intent.rebalances(topic.name()) && !intent.rebalance_limits.is_leaders_only;
    let may_move = is_rebalanced
        || intent.requested_factor(topic).is_some()
        || target.iter().any(|id| intent.is_leaving(*id));
    let remaining_count = target.iter().filter(|id| !stopped_brokers.is_requested(**id)).count();
    remaining_count < min_isrs.get(topic, &target).known.min(target.len())
        && (!may_move || intent.paused.is_some())
        && !stopped_brokers.accepts_outage_of(partition)
}

/// The reason if the voters that are not among these nodes are no majority.
pub(super) fn voters_reason(quorum: &QuorumView, nodes: &BTreeSet<BrokerId>) -> Option<String> {
    let stopped_count = quorum.voters.iter().filter(|voter| nodes.contains(&voter.id)).count();
    let remedy = match stopped_count {
        0 => return None,
        1 => "Add voters, or accept the outage with `--strict=false`",
        _ => "Stop fewer controllers together",
    };
    (2 * stopped_count >= quorum.voters.len())
        .then(|| format!("Waiting does not help, because there are too few other voters. {remedy}"))
}
