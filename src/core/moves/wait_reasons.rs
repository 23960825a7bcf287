//! Why a planned move cannot start yet.
//!
//! A move never shrinks the ISR: it replaces replicas one for one, and an old one leaves only when the new one is in
//! sync. But a copy competes with replicas that catch up, so a partition that lacks replicas is moved only if that does
//! not delay its recovery.
//!
//! A lower replication factor is reached in one step, and only while every replica that stays is in sync.
//!
//! A broker requires `min.insync.replicas` in-sync replicas, or all if the partition has fewer. New replicas count from
//! the start of their copy, so a move stops the writes to a partition whose replication factor is below that minimum.
//!
//! A broker that `--if-can-stop` has demoted can stop at any time. No move makes a partition depend on it.

use super::planned_move::PlannedMove;
use super::{partition_name, rack_spread, unknown_disks};
use crate::base::ids::BrokerId;
use crate::image::{Image, PartitionView};
use crate::rules::maintenance::broker_reliability::BrokerDoubt;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::maintenance::min_isr_lookup::{MIN_ISR_REMEDY, MinIsrLookup};
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::topics::new_partitions::has_uncordoned_dirs;

/// Why a move waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MoveDelay {
    NoLeader,
    NoSpace(BrokerId),
    /// The move needs the free space of this broker, which is unknown.
    UnknownDisk(BrokerId),
    StopsWrites,
    BelowMinIsr,
    /// The move is safe only for some values of `min.insync.replicas`, and this broker has not reported its own.
    UnknownMinIsr(BrokerId),
    /// The same, while the first request for a file still runs.
    AwaitsBrokerFiles,
    /// Protection refuses this destination.
    KeepsFewerRecords(BrokerId),
    UnderMinIsr,
    CatchingUp(BrokerId),
    DestinationUnavailable(BrokerId),
    /// One of the move's [`required_brokers`] cannot be counted on.
    Unreliable(BrokerId, BrokerDoubt),
    StopApproved(BrokerId),
    LosesRacks,
    SizesUnknown(BrokerId),
    SpaceReserved(BrokerId),
    /// It is the second move of a partition.
    AfterRunningMove,
}

impl MoveDelay {
    /// Whether only an operator can end it.
    pub(super) fn is_blocking(self) -> bool {
        matches!(
            self,
            Self::NoLeader
                | Self::NoSpace(_)
                | Self::UnknownDisk(_)
                | Self::StopsWrites
                | Self::BelowMinIsr
                | Self::UnknownMinIsr(_)
                | Self::KeepsFewerRecords(_)
        )
    }

    /// The reason, for this partition.
    pub(super) fn reason_text(self, partition: PartitionView<'_>) -> String {
        let name = partition_name(partition);
        match self {
            Self::NoLeader => format!(
                "{name} has no leader, so it cannot be copied. Its data is lost unless one of its brokers ({}) \
                 returns",
                crate::base::ids::listed(partition.replicas().iter().copied())
            ),
            Self::NoSpace(id) => format!(
                "{name} does not fit on the fullest disk of broker {} within yakt.moves.disk.max.percent",
                id.0
            ),
            Self::UnknownDisk(id) => format!(
                "{name} may not fit on broker {}, whose free space is unknown. {} with `yakt moves`",
                id.0,
                unknown_disks::REMEDY
            ),
            Self::StopsWrites => format!(
                "{name} has fewer replicas than min.insync.replicas, so it would reject writes with acks=all \
                 during the copy. Set min.insync.replicas={} for its topic, while all replicas of the topic are in sync",
                partition.replica_count()
            ),
            Self::BelowMinIsr => format!(
                "{name} would have fewer replicas than min.insync.replicas. Lower that setting for its topic, \
                 while all replicas of the topic are in sync"
            ),
            Self::UnknownMinIsr(id) => format!(
                "{name} waits until broker {} reports its file, because min.insync.replicas decides whether its move is \
                 safe. Correct the cause that `yakt doctor` shows on the active controller, or {MIN_ISR_REMEDY}",
                id.0
            ),
            Self::AwaitsBrokerFiles => {
                format!("{name} waits until the brokers report their min.insync.replicas")
            }
            Self::KeepsFewerRecords(id) => format!(
                "{name} is protected, and broker {} would keep fewer of its records. Set the key that differs on the topic, or \
                 change it on that broker",
                id.0
            ),
            Self::AfterRunningMove => format!("{name} waits for the end of its running move"),
            Self::SpaceReserved(id) => {
                format!("{name} does not fit on broker {} beside the running copies", id.0)
            }
            Self::UnderMinIsr => {
                format!("{name} has fewer in-sync replicas than min.insync.replicas")
            }
            Self::CatchingUp(id) => {
                format!("{name} waits until its replica on broker {} is in sync", id.0)
            }
            Self::DestinationUnavailable(id) => {
                format!("{name} waits for broker {}, which is down or cordoned", id.0)
            }
            Self::Unreliable(id, doubt) => {
                format!("{name} waits for broker {} ({})", id.0, doubt.text())
            }
            Self::StopApproved(id) => format!(
                "{name} waits until the demotion of broker {} ends: that broker may be stopped, and the partition would need it",
                id.0
            ),
            Self::LosesRacks => format!(
                "{name} waits for a new plan: with the brokers as they are now, its move would make the failure of a \
                 rack worse"
            ),
            Self::SizesUnknown(id) => {
                format!("{name} waits until broker {} reports its log directories", id.0)
            }
        }
    }
}

/// Checks what the metadata says about the start of a move.
pub(super) fn check_move_start(
    image: &Image,
    intent: &MoveIntent,
    min_isrs: &MinIsrLookup<'_>,
    partition: PartitionView<'_>,
    planned_move: &PlannedMove,
) -> Result<(), MoveDelay> {
    if partition.is_reassigning() {
        return Err(MoveDelay::AfterRunningMove);
    }
    if partition.leader().is_none() {
        return Err(MoveDelay::NoLeader);
    }
    let accepts_replicas = |id| {
        image.broker(id).is_some_and(|broker| broker.is_active() && has_uncordoned_dirs(broker))
    };
    if let Some(broker) = planned_move.adding().find(|broker| !accepts_replicas(*broker)) {
        return Err(MoveDelay::DestinationUnavailable(broker));
    }
    if rack_spread::forbidden_rack_loss(image, intent, planned_move).is_some() {
        return Err(MoveDelay::LosesRacks);
    }
    let brokers = [&*planned_move.from, &*planned_move.to].concat();
    let min_isr = min_isrs.get(partition.topic(), &brokers);
    let check_with = |min_isr| {
        check_replica_counts(image, partition, planned_move, min_isr)?;
        needed_stoppable_broker(partition, &planned_move.to, min_isr)
            .map_or(Ok(()), |id| Err(MoveDelay::StopApproved(id)))
    };
    check_with(min_isr.known)?;
    // Waiting would leave such a partition with fewer copies of its records.
    let replaces_lost_replica =
        planned_move.copies() && planned_move.removing().any(|id| !partition.is_in_sync(id));
    match min_isr.unknown_broker {
        Some(broker) if !replaces_lost_replica && check_with(min_isr.highest()).is_err() => {
            Err(match min_isrs.has_pending_file {
                true => MoveDelay::AwaitsBrokerFiles,
                false => MoveDelay::UnknownMinIsr(broker),
            })
        }
        _ => Ok(()),
    }
}

/// The brokers that must have reported since the request before a move starts: the replicas that stay if others are removed
/// at once, else the destinations, else the new leader.
pub(super) fn required_brokers(
    partition: PartitionView<'_>,
    planned_move: &PlannedMove,
) -> Vec<BrokerId> {
    if planned_move.to.len() < planned_move.from.len() {
        planned_move.to.to_vec()
    } else if planned_move.copies() {
        planned_move.adding().collect()
    } else {
        Vec::from_iter(planned_move.to.first().copied().filter(|id| partition.is_in_sync(*id)))
    }
}

/// A broker in `target` whose stop was approved, if that stop would leave the partition below its minimum with these
/// replicas, and with fewer than its present ones would.
pub(super) fn needed_stoppable_broker(
    partition: PartitionView<'_>,
    target: &[BrokerId],
    min_isr: usize,
) -> Option<BrokerId> {
    let demotions = Demotions::of(partition.image());
    let stays = |id: &&BrokerId| !demotions.has_stop_approval(**id);
    let stoppable_broker = *target.iter().find(|id| !stays(id))?;
    let (replicas, isr) = (partition.replicas(), partition.isr());
    let will_be_in_sync = |id: &&BrokerId| {
        isr.contains(id) || !replicas.contains(id) || partition.adding().contains(id)
    };
    let count_after = target.iter().filter(stays).filter(will_be_in_sync).count();
    let count_now =
        replicas.iter().filter(stays).filter(|id| !partition.adding().contains(id)).count();
    (count_after < min_isr.min(target.len()).min(count_now)).then_some(stoppable_broker)
}

fn check_replica_counts(
    image: &Image,
    partition: PartitionView<'_>,
    planned_move: &PlannedMove,
    min_isr: usize,
) -> Result<(), MoveDelay> {
    if planned_move.to.len() < planned_move.from.len() {
        return match planned_move.to.iter().find(|id| !partition.is_in_sync(**id)) {
            _ if planned_move.to.len() < min_isr => Err(MoveDelay::BelowMinIsr),
            Some(broker) => Err(MoveDelay::CatchingUp(*broker)),
            None => Ok(()),
        };
    }
    if planned_move.copies()
        && partition.replica_count() < min_isr
        && !partition.is_under_replicated()
    {
        return Err(MoveDelay::StopsWrites);
    }
    // A move that replaces a replica outside the ISR adds a member to it.
    if !partition.is_under_replicated()
        || planned_move.removing().any(|id| !partition.is_in_sync(id))
    {
        return Ok(());
    }
    // So does a further replica.
    if partition.isr_count() < min_isr && !planned_move.changes_factor() {
        return Err(MoveDelay::UnderMinIsr);
    }
    crate::rules::stored_state::move_throttles::recovering_replica(image, &partition.to_owned())
        .map_or(Ok(()), |id| Err(MoveDelay::CatchingUp(id)))
}
