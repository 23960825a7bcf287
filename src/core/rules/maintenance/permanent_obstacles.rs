//! The reasons against a stop that waiting does not end: they hold even if all other nodes run and are in sync.

use std::collections::BTreeSet;

use super::min_isr_lookup::MinIsrLookup;
use super::stop_effect::StoppedBrokers;
use crate::base::ids::{BrokerId, QuorumView};
use crate::base::text::phrases::count_text;
use crate::image::PartitionView;
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::topics::reassignment::target_replicas;

/// Most topics that a reason names.
pub(super) const NAMED_TOPICS_MAX: usize = 100;

/// The partitions that have too few replicas on the brokers that keep running.
#[derive(Default)]
pub(super) struct PermanentShortfalls {
    count: usize,
    /// The first of their topics that the caller may describe.
    topics: BTreeSet<String>,
    has_unnamed_topics: bool,
}

impl PermanentShortfalls {
    /// Counts a partition of this topic.
    pub(super) fn add(&mut self, topic: &str, is_visible: bool) {
        self.count += 1;
        if !is_visible {
            self.has_unnamed_topics = true;
        } else if !self.topics.contains(topic) {
            self.topics.insert(topic.to_owned());
        }
        if self.topics.len() > NAMED_TOPICS_MAX {
            self.topics.pop_last();
            self.has_unnamed_topics = true;
        }
    }

    /// The reason with its remedies, if there is such a partition.
    pub(super) fn reason(self) -> Option<String> {
        let names = Vec::from_iter(self.topics).join(",");
        let names = match (names.is_empty(), self.has_unnamed_topics) {
            (true, _) => "of their topics, which needs Describe on them".to_owned(),
            (false, true) => format!("with `--accept-outage {names}`. There are further topics"),
            (false, false) => format!("with `--accept-outage {names}`"),
        };
        (self.count > 0).then(|| {
            format!(
                "Waiting does not help, because other brokers have too few replicas of {}. Add or move replicas, or \
                 accept the outage {names}",
                count_text(self.count, "partition")
            )
        })
    }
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
