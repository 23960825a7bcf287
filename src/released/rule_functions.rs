//! Released functions of `rules` that YAKt no longer calls. Each forwards to the function that has replaced it.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::BrokerId;
use crate::image::{Image, PartitionCursor};
use crate::rules::leader_eligibility::LeaderEligibility;
use crate::rules::maintenance::broker_reliability::BrokerDoubts;
use crate::rules::maintenance::stop_check::{StopCheck, StopReport};
use crate::rules::periodic_tasks::{elect_leaderless_with, elect_unclean_with};
use crate::rules::replica_logs::{LogQuery, PackedQueries, ReplicaLogs};
use crate::rules::{Decision, DecisionContext, ReadContext};
use crate::time_and_random::Ticks;

/// Elects leaders for partitions that have none but could have one. The response is where to continue, or `None` at
/// the end.
pub fn elect_leaderless(
    ctx: &DecisionContext<'_>,
    from: PartitionCursor,
) -> Decision<Option<PartitionCursor>> {
    elect_leaderless_with(ctx, &LeaderEligibility::of(ctx), from)
}

/// Holds unclean elections for partitions without a leader where the topic allows it. The response is where
/// to continue, or `None` at the end.
pub fn elect_unclean(
    ctx: &DecisionContext<'_>,
    from: PartitionCursor,
) -> Decision<Option<PartitionCursor>> {
    elect_unclean_with(ctx, &LeaderEligibility::of(ctx), from)
}

impl ReplicaLogs {
    /// The queries that are due, by broker: for the running replicas of partitions with several replicas and no leader.
    pub fn due_queries(&self, image: &Image, now: Ticks) -> BTreeMap<BrokerId, Vec<LogQuery>> {
        let parts = self.due_queries_except(image, &BTreeSet::new(), now);
        let unpack = |parts: Vec<_>| parts.into_iter().flat_map(PackedQueries::unpack).collect();
        parts.into_iter().map(|(broker, parts)| (broker, unpack(parts))).collect()
    }
}

impl StopCheck<'_> {
    /// The result. It reads all partitions of the brokers.
    pub fn report(&self, view: &ReadContext<'_>) -> StopReport {
        self.report_with_causes(view, &BrokerDoubts::new())
    }
}
