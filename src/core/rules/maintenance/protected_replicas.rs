//! A reassignment removes a replica of a protected topic only when the replicas that stay can be counted on.
//!
//! Kafka completes a reassignment at once if the replicas that stay are in the ISR, even if their hosts have just failed.
//! The removed replicas then delete the only copies. Here such a reassignment stays in progress until the brokers that stay
//! have reported, and [`DeferredRemovals`] completes it. Any controller can continue, because that state is Kafka's own.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;

use super::broker_reliability::{RequestMark, check_broker};
use crate::base::ids::PartitionKey;
use crate::base::ids::{BrokerId, TopicId};
use crate::image::{Image, PartitionView, TopicView};
use crate::records::Record;
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::partition_change::{Election, PartitionChange};
use crate::rules::periodic_tasks::ELECTIONS_PER_RUN_MAX;
use crate::rules::policy::TopicPolicy;
use crate::rules::topics::reassignment;
use crate::rules::{Decision, DecisionContext};

/// The protected topics, for all partition changes of one decision.
pub(crate) struct ProtectedTopics<'a> {
    ctx: &'a DecisionContext<'a>,
    /// Read when a first partition needs it.
    policy: OnceCell<Option<Arc<TopicPolicy>>>,
    /// The last topic, because consecutive partitions often belong to the same one.
    last_topic: Cell<Option<(TopicId, bool)>>,
}

impl<'a> ProtectedTopics<'a> {
    pub(crate) fn of(ctx: &'a DecisionContext<'a>) -> Self {
        Self { ctx, policy: OnceCell::new(), last_topic: Cell::new(None) }
    }

    /// Whether a name or an enforced rule protects this topic.
    pub(crate) fn contains(&self, topic: TopicView<'_>) -> bool {
        if let Some((id, is_protected)) = self.last_topic.get()
            && id == topic.id()
        {
            return is_protected;
        }
        let read_policy =
            || TopicPolicy::from_cache(self.ctx.image, &self.ctx.soft_state.policy_cache);
        let policy = self.policy.get_or_init(read_policy).as_ref();
        let is_protected = policy.is_some_and(|policy| policy.is_protected(topic.name()));
        self.last_topic.set(Some((topic.id(), is_protected)));
        is_protected
    }

    /// Whether this change may complete the reassignment of its partition, if Kafka's rules allow that.
    pub(crate) fn may_complete_reassignment(
        &self,
        topic: TopicView<'_>,
        change: &PartitionChange<'_>,
    ) -> bool {
        if change.removing.is_empty() || !self.contains(topic) {
            return true;
        }
        let ctx = self.ctx;
        let partition = change.partition;
        let mut remaining_isr = change.isr.iter().filter(|id| !change.removing.contains(id));
        // A replica that joins the ISR has just fetched all records.
        if remaining_isr.clone().any(|id| !partition.isr.contains(id)) {
            return true;
        }
        let stored_partition = topic.partition(partition.index);
        let request_offset = stored_partition
            .filter(|stored_partition| *stored_partition.removing() == *change.removing)
            .map_or_else(
                || ctx.image.end_offset(),
                |stored_partition| stored_partition.stamp().offset,
            );
        remaining_isr
            .all(|id| check_broker(ctx, *id, RequestMark::stored_at(request_offset)).is_ok())
    }
}

/// The partitions whose reassignments only wait for the reports of brokers.
#[derive(Debug)]
pub struct DeferredRemovals(Vec<PartitionKey>);

impl DeferredRemovals {
    /// Those of this image, up to the limit of one decision. Those that wait for a broker that `is_doubted` come last, so that
    /// they do not delay the others. It reads all partitions that are being reassigned.
    pub fn find(image: &Image, is_doubted: impl Fn(BrokerId) -> bool) -> Self {
        let waits_for_broker = |partition: PartitionView<'_>| {
            let (adding, removing) = (partition.adding(), partition.removing());
            let end =
                reassignment::complete(&partition.replicas(), adding, removing, &partition.isr())?;
            Some((end.isr.into_iter().any(&is_doubted), (partition.topic_id(), partition.index())))
        };
        let mut partitions: Vec<_> = image.reassigning().filter_map(waits_for_broker).collect();
        partitions.sort_by_key(|(is_waiting, _)| *is_waiting);
        Self(partitions.into_iter().take(ELECTIONS_PER_RUN_MAX).map(|(_, key)| key).collect())
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The records that complete those whose brokers have reported, or whose topics are no longer protected.
    pub fn decide(&self, ctx: &DecisionContext<'_>) -> Decision<()> {
        // While a broker's log has diverged, the stored ISRs may be outdated.
        if !ctx.soft_state.is_followed(ctx.image) {
            return Decision::answer(());
        }
        let eligibility = LeaderEligibility::of(ctx);
        let complete = |(topic, index): &PartitionKey| {
            let view = ctx.image.partition(*topic, *index).filter(|view| view.is_reassigning())?;
            let edit = |change: &mut PartitionChange<'_>| change.election = Election::Online;
            eligibility.change(view.topic(), &view.to_owned(), edit).map(Record::from)
        };
        Decision::write(self.0.iter().filter_map(complete).collect(), ())
    }
}
