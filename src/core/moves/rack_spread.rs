//! Whether a move makes the failure of a rack worse for its partition.
//!
//! The planner, the start of a move and every round of a running move use this rule, because a broker can go down, or
//! restart in another rack, at any time.

use super::planned_move::PlannedMove;
use crate::base::ids::BrokerId;
use crate::image::Image;
use crate::rules::stored_state::move_intent::MoveIntent;

/// Where a replica is.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicaLocation<'a> {
    pub(super) rack: Option<&'a str>,
    /// The rack of an unregistered broker is unknown. It may have been the only broker of that rack.
    pub(super) is_registered: bool,
    pub(super) is_active: bool,
}

/// How a move makes the failure of a rack worse, in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RackLoss {
    /// One rack gets more of the replicas whose brokers are up. It ends when the other brokers return.
    WhileBrokerIsDown,
    /// A replica goes to a broker without `broker.rack`, which may be in any rack.
    UnknownRack,
    /// The largest number of replicas in one rack rises.
    CrowdedRack,
    FewerRacks,
}

impl<'a> ReplicaLocation<'a> {
    pub(super) fn new(image: &'a Image, broker: BrokerId) -> Self {
        let registration = image.broker(broker);
        Self {
            rack: registration.and_then(|broker| broker.rack.as_deref()),
            is_registered: registration.is_some(),
            is_active: registration.is_some_and(|broker| broker.is_active()),
        }
    }

    /// Brokers without a rack share one, as in Kafka's placement.
    fn shares_rack(&self, other_location: &Self) -> bool {
        self.is_registered && other_location.is_registered && self.rack == other_location.rack
    }
}

/// The loss of a move, unless the operator has allowed it for one of the brokers that lose their replica.
pub(super) fn forbidden_rack_loss(
    image: &Image,
    intent: &MoveIntent,
    planned_move: &PlannedMove,
) -> Option<RackLoss> {
    let is_allowed =
        |id| intent.decommissions.get(&id).is_some_and(|options| options.allows_fewer_racks);
    // Further replicas take no rack away.
    if !planned_move.copies()
        || planned_move.changes_factor()
        || planned_move.removing().any(is_allowed)
    {
        return None;
    }
    let locate = |list: &[BrokerId]| -> Vec<_> {
        list.iter().map(|id| ReplicaLocation::new(image, *id)).collect()
    };
    rack_loss(locate(&planned_move.from).iter().copied(), locate(&planned_move.to).iter().copied())
}

/// The loss of a partition whose replicas are `replicas_before` and then `replicas_after`.
pub(super) fn rack_loss<'a>(
    replicas_before: impl Replicas<'a>,
    replicas_after: impl Replicas<'a>,
) -> Option<RackLoss> {
    let is_active = |replica: &ReplicaLocation<'_>| replica.is_active;
    if replicas_before.clone().count() < 2
        || replicas_before.clone().all(|replica| replica.rack.is_none())
    {
        None
    } else if count_rackless_replicas(replicas_after.clone())
        > count_rackless_replicas(replicas_before.clone())
    {
        Some(RackLoss::UnknownRack)
    } else if count_racks(replicas_after.clone()) < count_racks(replicas_before.clone()) {
        Some(RackLoss::FewerRacks)
    } else if count_surviving_replicas(replicas_after.clone())
        < count_surviving_replicas(replicas_before.clone())
    {
        Some(RackLoss::CrowdedRack)
    } else if count_surviving_replicas(replicas_after.filter(is_active))
        < count_surviving_replicas(replicas_before.filter(is_active))
    {
        Some(RackLoss::WhileBrokerIsDown)
    } else {
        None
    }
}

/// The replicas of one partition. The planner has millions, so they are not collected.
pub(super) trait Replicas<'a>: Iterator<Item = ReplicaLocation<'a>> + Clone {}

impl<'a, T: Iterator<Item = ReplicaLocation<'a>> + Clone> Replicas<'a> for T {}

fn count_rackless_replicas<'a>(replicas: impl Replicas<'a>) -> usize {
    replicas.filter(|replica| replica.is_registered && replica.rack.is_none()).count()
}

fn count_racks<'a>(replicas: impl Replicas<'a>) -> usize {
    let racks = replicas.filter_map(|replica| replica.rack);
    let is_first = |(index, rack): &(usize, &str)| {
        !racks.clone().take(*index).any(|other_rack| other_rack == *rack)
    };
    racks.clone().enumerate().filter(is_first).count()
}

/// The replicas that remain if the rack with the most of them fails.
fn count_surviving_replicas<'a>(replicas: impl Replicas<'a>) -> usize {
    let in_rack = |replica| {
        replicas
            .clone()
            .filter(|other_location| other_location.shares_rack(&replica))
            .count()
            .max(1)
    };
    replicas.clone().count() - replicas.clone().map(in_rack).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::RackLoss::*;
    use super::*;

    /// A letter is a rack, `-` no rack and `?` an unregistered broker. `!` follows a broker that is down.
    fn parse_locations(text: &str) -> impl Replicas<'_> {
        text.split(' ').map(|spec| ReplicaLocation {
            rack: Some(&spec[..1]).filter(|rack| !"-?".contains(rack)),
            is_registered: spec != "?",
            is_active: spec != "?" && !spec.ends_with('!'),
        })
    }

    #[test]
    fn rack_loss_is_classified_by_severity() {
        let cases = [
            ("a b c", "d b c", None),
            ("a a b", "b a b", None),
            ("a", "-", None),
            ("? - -", "- - -", None),
            ("- - -", "a a -", None),
            ("? a b b", "a a b b", None),
            ("a! a b", "b a b", None),
            ("a b c", "b b c", Some(FewerRacks)),
            ("c! a b", "a a b", Some(FewerRacks)),
            ("c a b b", "a a b b", Some(FewerRacks)),
            ("a a b b", "b a b b", Some(CrowdedRack)),
            ("? a b", "a a b", Some(CrowdedRack)),
            ("- a b", "a a b", Some(CrowdedRack)),
            ("c a b", "- a b", Some(UnknownRack)),
            ("? a b", "- a b", Some(UnknownRack)),
            ("a a! b", "b a! b", Some(WhileBrokerIsDown)),
        ];
        for (replicas_before, replicas_after, expected) in cases {
            assert_eq!(
                rack_loss(parse_locations(replicas_before), parse_locations(replicas_after)),
                expected,
                "{replicas_before} to {replicas_after}"
            );
        }
    }
}
