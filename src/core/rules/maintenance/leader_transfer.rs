//! The periodic task that moves leadership off demoted brokers, and back after a cancellation.
//!
//! It holds the same elections as ElectLeaders: the new leader is in the ISR, its broker is active and its directory online,
//! and only the leader changes. In addition its broker must have reported since the demotion, so that a working leader is not
//! replaced by one that has failed and is not fenced yet. A leader that has dropped all its followers hands over to a member
//! of the ELR ([`dropped_follower`]). Leadership returns when the broker has caught up (`catch_up_wait.rs`). The demotions are
//! in the image, so a new controller continues.

use super::broker_reliability::{RequestMark, check_broker};
use super::demotions::{DemotionState, Demotions};
use crate::base::ids::BrokerId;
use crate::image::{Image, PartitionCursor, PartitionView};
use crate::rules::brokers::broker_changes::PARTITIONS_PER_SLICE_MAX;
use crate::rules::elections::catch_up_wait::CatchUpCheck;
use crate::rules::elections::leader_eligibility::{LeaderEligibility, is_online};
use crate::rules::elections::partition_change::Election;
use crate::rules::periodic_tasks::ELECTIONS_PER_RUN_MAX;
use crate::rules::{Decision, DecisionContext};

/// Where a run of the task begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransferCursor {
    broker: i32,
    position: PartitionCursor,
    /// Whether an earlier partition still waits for this broker to return.
    is_waiting: bool,
}

/// Elects other leaders for the partitions that demoted brokers lead, and returning brokers where they are preferred. The
/// response is where to continue, or `None` at the end.
pub fn transfer_leaders(
    ctx: &DecisionContext<'_>,
    from: TransferCursor,
) -> Decision<Option<TransferCursor>> {
    let image = ctx.view.image;
    let demotions = Demotions::of(ctx.view.image);
    // While a broker's log has diverged, the stored ISRs may be outdated.
    if !ctx.soft_state.is_followed(image) {
        return Decision::answer(None);
    }
    let eligibility = LeaderEligibility::of(ctx);
    let catch_up = CatchUpCheck::of(ctx);
    let request = RequestMark::stored_at(demotions.last_change_offset());
    let is_candidate = |id| !demotions.is_demoted(id) && check_broker(ctx, id, request).is_ok();
    let mut records = Vec::new();
    let mut checked_count = 0;
    for broker in demotions.brokers().into_iter().filter(|id| id.0 >= from.broker) {
        let is_returning = demotions.state(broker) == DemotionState::Returning;
        if is_returning && image.broker(broker).is_none() {
            records.extend(demotions.remove(broker));
            continue;
        }
        let has_work =
            if is_returning { is_candidate(broker) } else { image.leader_count(broker) > 0 };
        if !has_work {
            continue;
        }
        let start_cursor = TransferCursor { broker: broker.0, ..TransferCursor::default() };
        let mut cursor = if broker.0 == from.broker { from } else { start_cursor };
        for partition in image.partitions_on_broker(broker, cursor.position) {
            if records.len() >= ELECTIONS_PER_RUN_MAX || checked_count >= PARTITIONS_PER_SLICE_MAX {
                return Decision::write(records, Some(cursor));
            }
            checked_count += 1;
            cursor.position = partition.next();
            let elect = |leader| {
                eligibility.change(partition.topic(), &partition.to_owned(), |change| {
                    if !partition.is_in_sync(leader) {
                        change.leave_isr(broker);
                    }
                    change.election = Election::Replica(leader);
                })
            };
            let change = if is_returning && is_displaced_preferred_leader(image, partition, broker)
            {
                let is_ready = partition.is_in_sync(broker) && !catch_up.postpones(partition);
                let change = is_ready.then(|| elect(broker)).flatten();
                cursor.is_waiting |= change.is_none();
                change
            } else if !is_returning && partition.leader() == Some(broker) {
                next_leader(image, partition, is_candidate)
                    .or_else(|| dropped_follower(partition, demotions, is_candidate))
                    .and_then(elect)
            } else {
                None
            };
            records.extend(change.map(Into::into));
        }
        if is_returning && !cursor.is_waiting {
            records.extend(demotions.remove(broker));
        }
    }
    Decision::write(records, None)
}

/// The first other replica that is in sync and a candidate.
pub(super) fn next_leader(
    image: &Image,
    partition: PartitionView<'_>,
    is_candidate: impl Fn(BrokerId) -> bool,
) -> Option<BrokerId> {
    partition.replicas().iter().copied().find(|id| {
        partition.leader() != Some(*id)
            && partition.is_in_sync(*id)
            && is_candidate(*id)
            && has_online_directory(image, partition, *id)
    })
}

/// A member of the ELR that the only replica in sync had dropped before its demotion, and that has run ever since. It has
/// all committed records, but lacks those with `acks=1` since it was dropped. A replica that has restarted since then is
/// expected to catch up, and is elected only from the ISR.
pub(super) fn dropped_follower(
    partition: PartitionView<'_>,
    demotions: Demotions<'_>,
    is_candidate: impl Fn(BrokerId) -> bool,
) -> Option<BrokerId> {
    let (image, changed_at) = (partition.image(), partition.stamp().offset);
    if partition.isr_count() != 1 || changed_at >= demotions.last_change_offset() {
        return None;
    }
    partition.replicas().iter().copied().find(|id| {
        partition.elr().contains(id)
            && image.broker(*id).is_some_and(|broker| broker.stamp.offset < changed_at)
            && is_candidate(*id)
            && has_online_directory(image, partition, *id)
    })
}

/// Whether this broker is the preferred leader, and does not lead. A replica that a reassignment is still copying, or whose
/// directory has failed, is not waited for.
pub(super) fn is_displaced_preferred_leader(
    image: &Image,
    partition: PartitionView<'_>,
    broker: BrokerId,
) -> bool {
    partition.leader() != Some(broker)
        && partition.preferred_leader() == Some(broker)
        && !partition.adding().contains(&broker)
        && has_online_directory(image, partition, broker)
}

/// Whether this broker is registered, and has the directory of its replica.
pub fn has_online_directory(image: &Image, partition: PartitionView<'_>, broker: BrokerId) -> bool {
    let index = partition.replicas().iter().position(|id| *id == broker);
    let directory = index.and_then(|index| partition.directories().get(index).copied());
    image
        .broker(broker)
        .is_some_and(|registration| directory.is_none_or(|id| is_online(registration, id)))
}
