//! Copies that protection refuses, because the destination would keep fewer records of the topic than its brokers do.
//!
//! Only a decision knows what brokers have reported of their files. So each round finds the refusals, and the scheduler
//! shows them in the next one.

use std::collections::BTreeMap;

use super::planned_move::PlannedMove;
use crate::base::ids::{BrokerId, TopicId};
use crate::rules::DecisionContext;
use crate::rules::policy::guard::PolicyGuard;

/// Most pairs of a topic and a destination that are kept. The copies of further ones are refused without a reason.
const REFUSALS_MAX: usize = 1_000;

/// The replicas of one partition that was to be copied, and the text of the refusal.
type RefusedCopy = (Box<[BrokerId]>, String);

/// One refused copy for each topic and destination.
#[derive(Clone, Default)]
pub struct RefusedCopies(BTreeMap<(TopicId, BrokerId), RefusedCopy>);

impl RefusedCopies {
    /// Those that are still refused, and those among these moves.
    pub fn update(&self, ctx: &DecisionContext<'_>, moves: &[PlannedMove]) -> Self {
        let mut guard = PolicyGuard::of(ctx);
        let earlier_copies = self.0.iter().map(|(key, (replicas, _))| (*key, replicas));
        let new_copies = moves.iter().flat_map(|planned_move| {
            planned_move
                .adding()
                .map(move |id| ((planned_move.partition.0, id), &planned_move.from))
        });
        let refusals = earlier_copies.chain(new_copies).filter_map(|((topic, id), replicas)| {
            let name = ctx.image.topic(topic)?.name();
            let refusal = guard.check_new_replicas(name, replicas, &[id]).err()?;
            Some(((topic, id), (replicas.clone(), refusal.text.into_owned())))
        });
        Self(refusals.take(REFUSALS_MAX).collect())
    }

    /// A destination of this move that is refused.
    pub(super) fn destination(&self, planned_move: &PlannedMove) -> Option<BrokerId> {
        planned_move.adding().find(|id| self.0.contains_key(&(planned_move.partition.0, *id)))
    }

    /// The text of the first refusal, which names the key and its values.
    pub(super) fn first_text(&self) -> Option<String> {
        self.0.values().next().map(|(_, text)| text.trim_end_matches('.').to_owned())
    }
}
