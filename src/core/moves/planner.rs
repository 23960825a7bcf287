//! Decides which replica moves where. The same input gives the same plan.
//!
//! A decommission moves the replicas of its brokers and no others, the largest first. Each goes to the rack with the
//! fewest replicas of its partition, and there to the broker with the lowest load. Then it evens out the preferred
//! leaders of the partitions that it moves. `balance.rs` plans a rebalance, and `replication_factor.rs` another number of
//! replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::balance_leaders::balance_leaders;
use super::model::{ClusterModel, Measure};
use super::notes::{destinations_text, format_partitions};
use super::planned_move::PlannedMove;
use super::rack_spread::RackLoss;
use super::report::size_text;
use super::{MoveContext, PartitionKey, balance, partition_key, replication_factor, unevenness};
use crate::base::ids::{BrokerId, TopicId};
use crate::base::text::phrases::{count_text, first_ids};
use crate::image::PartitionView;
use crate::rules::elections::leader_eligibility::offline_replicas;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::maintenance::min_isr_lookup::MinIsrLookup;
use crate::rules::stored_state::move_intent::Decommission;
use crate::rules::topics::reassignment::target_replicas;

/// A partition below the mean size divided by this is placed by count, because its bytes hardly change the order of the
/// brokers.
const SMALL_PARTITION_DIVISOR: u64 = 4;

/// The moves that fulfil an intent, as far as they are possible.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovePlan {
    /// The moves in the order in which they should start.
    pub moves: Vec<PlannedMove>,
    /// The replicas of decommissioned brokers that have no destination.
    pub obstacles: Vec<MoveObstacle>,
    /// The partitions that cannot get their replication factor: the topic, and the cause with its remedy.
    pub factor_obstacles: Vec<(String, String)>,
    /// What stays uneven or is left out, and why.
    pub notes: Vec<String>,
}

/// Replicas of one broker that cannot move for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveObstacle {
    /// The broker.
    pub broker: BrokerId,
    /// The partitions, the cause and the remedy.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ObstacleCause {
    TooFewBrokers,
    Racks(RackLoss),
    NoSpace,
    ReplacementUnavailable,
}

impl MovePlan {
    /// Whether some requested change has no move.
    pub(super) fn has_obstacles(&self) -> bool {
        !self.obstacles.is_empty() || !self.factor_obstacles.is_empty()
    }
}

/// The plan for the intent: that of the decommissions and replication factors while any are left, then that of the
/// rebalance. `pinned_partitions` are the partitions that other tools have moved. A rebalance leaves them where they are.
pub fn plan(ctx: &MoveContext<'_>, pinned_partitions: &BTreeSet<PartitionKey>) -> MovePlan {
    if ctx.intent.is_emptying(ctx.view.image) || !ctx.intent.factors.is_empty() {
        plan_required_moves(ctx, pinned_partitions)
    } else {
        plan_rebalance(ctx, pinned_partitions, !ctx.intent.rebalance_limits.is_leaders_only)
    }
}

/// The last step of a rebalance, which copies nothing: preferred leaders, and their elections.
pub(crate) fn plan_leaders(
    ctx: &MoveContext<'_>,
    pinned_partitions: &BTreeSet<PartitionKey>,
) -> MovePlan {
    plan_rebalance(ctx, pinned_partitions, false)
}

fn plan_rebalance(
    ctx: &MoveContext<'_>,
    pinned_partitions: &BTreeSet<PartitionKey>,
    may_copy: bool,
) -> MovePlan {
    if ctx.intent.rebalance.is_none() {
        return MovePlan::default();
    }
    let image = ctx.view.image;
    let min_isrs = MinIsrLookup::of(&ctx.view);
    let topics = image.topics().filter(|topic| ctx.intent.counts_in_rebalance(topic.name()));
    let mut last_topic: Option<(TopicId, bool)> = None;
    let mut skipped_partitions = unevenness::SkippedPartitions::default();
    let mut replicas_to_replace = Vec::new();
    let mut positions = 0u32..;
    let is_movable = |partition: PartitionView<'_>| {
        let key = partition_key(partition);
        let name = partition.topic_name();
        let position = positions.next();
        last_topic.take_if(|(topic, ..)| *topic != key.0);
        let (_, is_included) =
            *last_topic.get_or_insert_with(|| (key.0, ctx.intent.rebalances(name)));
        let min_isr = min_isrs.get(partition.topic(), &partition.replicas()).known;
        replicas_to_replace
            .extend(offline_replicas(image, partition).filter_map(|(id, _)| Some((position?, id))));
        let is_pinned = pinned_partitions.contains(&key);
        let stops_writes =
            !ctx.intent.rebalance_limits.is_leaders_only && partition.replica_count() < min_isr;
        if is_included {
            skipped_partitions.add(partition, is_pinned, stops_writes);
        }
        is_included
            && partition.leader().is_some()
            && !partition.is_reassigning()
            && !is_pinned
            && !stops_writes
    };
    let mut model = ClusterModel::new(ctx, topics, is_movable);
    model.pin_broker_partitions(|id| {
        image.broker(id).is_none_or(|broker| !broker.is_active()) || image.is_sessionless(id)
    });
    let replicas_to_replace: Vec<_> = replicas_to_replace
        .into_iter()
        .map(|(partition, id)| (partition, model.broker_position(id)))
        .collect();
    for (_, broker) in &replicas_to_replace {
        model.brokers[*broker as usize].can_accept_replicas = false;
    }
    if may_copy {
        replace_offline_replicas(&mut model, &replicas_to_replace);
        balance::balance_cluster(&mut model);
    } else {
        balance_leaders(&mut model);
    }
    let notes = unevenness::rebalance_notes(ctx, &model, &skipped_partitions, &replicas_to_replace);
    if image.counts().not_preferred > 0 {
        for partition in 0..model.partitions.len() as u32 {
            let first_replica = model.replicas(partition).first().copied();
            if model.partition(partition).is_movable
                && needs_election(model.partition_view(partition))
            {
                first_replica
                    .inspect(|first_replica| model.set_preferred_leader(partition, *first_replica));
            }
        }
    }
    MovePlan { moves: collect_moves(model, true), notes, ..MovePlan::default() }
}

/// Moves the replicas in failed log directories to other brokers, as a decommission would.
fn replace_offline_replicas(model: &mut ClusterModel<'_>, replicas_to_replace: &[(u32, u32)]) {
    model.rank_destinations(Measure::Replicas, 0);
    for &(partition, from) in replicas_to_replace {
        if model.partition(partition).is_movable
            && let Ok(to) = find_destination(model, partition, from, Decommission::default())
        {
            model.move_replica(partition, from, to);
        }
    }
}

/// Whether the preferred leader could lead but does not.
pub(super) fn needs_election(partition: PartitionView<'_>) -> bool {
    let preferred_leader = partition.preferred_leader();
    partition.leader() != preferred_leader
        && preferred_leader.is_some_and(|id| {
            partition.is_in_sync(id) && !Demotions::of(partition.image()).is_demoted(id)
        })
}

/// Replication factors come first, because a decommission may be impossible without them.
fn plan_required_moves(
    ctx: &MoveContext<'_>,
    pinned_partitions: &BTreeSet<PartitionKey>,
) -> MovePlan {
    let image = ctx.view.image;
    let intent = ctx.intent;
    // A partition that the controller is moving can get a second move.
    let is_movable = |partition: PartitionView<'_>| {
        !partition.is_reassigning() || !pinned_partitions.contains(&partition_key(partition))
    };
    let mut model = ClusterModel::new(ctx, image.topics(), is_movable);
    // No copy starts to a broker that does not report its free space while others do.
    model.deprioritize_brokers(|id| ctx.sizes.is_known() && ctx.sizes.broker_bytes(id).is_none());
    let factor_obstacles = replication_factor::plan_factor_changes(ctx, &mut model);
    let mut plan = MovePlan { factor_obstacles, ..MovePlan::default() };
    if intent.is_emptying(image) {
        plan.obstacles = drain_brokers(ctx, &mut model);
        model.pin_unchanged_partitions();
        balance_leaders(&mut model);
        if !plan.has_obstacles() && intent.rebalance.is_none() {
            plan.notes.extend(unevenness::decommission_note(&model));
        }
    }
    MovePlan { moves: collect_moves(model, false), ..plan }
}

fn drain_brokers(ctx: &MoveContext<'_>, model: &mut ClusterModel<'_>) -> Vec<MoveObstacle> {
    let mut replicas: Vec<(u32, u32)> = Vec::new();
    for id in ctx.intent.decommissions.keys() {
        let broker = model.broker_position(*id);
        let partitions = model.broker(broker).partitions.iter();
        replicas.extend(
            partitions
                .filter(|partition| model.partition(**partition).is_movable)
                .map(|partition| (*partition, broker)),
        );
    }
    // A partition with more replicas has fewer possible destinations.
    replicas.sort_by_key(|(partition, _)| {
        Reverse((model.replicas(*partition).len(), model.partition(*partition).size_bytes))
    });
    let small_partition_bytes = model.mean_partition_bytes() / SMALL_PARTITION_DIVISOR;
    let mut ranking_measure = None;
    let mut blocked_partitions = BTreeMap::<_, Vec<u32>>::new();
    for (partition, from) in replicas {
        let measure = if model.partition(partition).size_bytes > small_partition_bytes {
            Measure::Bytes
        } else {
            Measure::Replicas
        };
        if ranking_measure.replace(measure) != Some(measure) {
            model.rank_destinations(measure, 0);
        }
        let id = model.broker(from).id;
        let options = ctx.intent.decommissions.get(&id).copied().unwrap_or_default();
        match find_destination(model, partition, from, options) {
            Ok(to) => model.move_replica(partition, from, to),
            Err(cause) => blocked_partitions.entry((id, cause)).or_default().push(partition),
        }
    }
    let obstacle = |((broker, cause), partitions): ((BrokerId, ObstacleCause), Vec<u32>)| {
        MoveObstacle { broker, text: describe_obstacle(ctx, model, broker, cause, &partitions) }
    };
    blocked_partitions.into_iter().map(obstacle).collect()
}

/// The new place of a replica that must leave its broker.
fn find_destination(
    model: &mut ClusterModel<'_>,
    partition: u32,
    from: u32,
    options: Decommission,
) -> Result<u32, ObstacleCause> {
    let replacement = options.to.map(|to| model.broker_position(to));
    let replicas = model.replicas(partition);
    let loss = |rack| model.rack_loss(partition, from, rack);
    let forbidden_loss = |rack| loss(rack).filter(|_| !options.allows_fewer_racks);
    if let Some(to) = replacement.filter(|to| !replicas.contains(to)) {
        let broker = model.broker(to);
        return match (
            broker.can_accept_replicas,
            forbidden_loss(broker.rack_index),
            model.has_space(partition, to),
        ) {
            (false, _, _) => Err(ObstacleCause::ReplacementUnavailable),
            (_, Some(loss), _) => Err(ObstacleCause::Racks(loss)),
            (_, _, false) => Err(ObstacleCause::NoSpace),
            _ => Ok(to),
        };
    }
    let find_least_loaded = |may_lose: bool| {
        (0..replicas.len()).find_map(|level| {
            let is_allowed = |rack| {
                model.count_other_rack_replicas(partition, from, rack) == level
                    && (may_lose || loss(rack).is_none())
            };
            model.least_loaded_broker(partition, u64::MAX, usize::MAX, is_allowed, |_| true)
        })
    };
    let target = find_least_loaded(false)
        .or_else(|| options.allows_fewer_racks.then(|| find_least_loaded(true))?);
    target.ok_or_else(|| match model.racks_without_replica(partition).map(forbidden_loss).min() {
        None => ObstacleCause::TooFewBrokers,
        Some(None) => ObstacleCause::NoSpace,
        Some(Some(loss)) => ObstacleCause::Racks(loss),
    })
}

fn describe_obstacle(
    ctx: &MoveContext<'_>,
    model: &ClusterModel<'_>,
    broker: BrokerId,
    cause: ObstacleCause,
    partitions: &[u32],
) -> String {
    let names = format_partitions(model, partitions);
    let reason = match cause {
        ObstacleCause::TooFewBrokers => {
            let factor = partitions
                .iter()
                .map(|partition| model.replicas(*partition).len())
                .max()
                .unwrap_or(0);
            format!(
                "the replication factor is {factor}, and {}. Add or start a broker, or lower the replication factor",
                destinations_text(ctx, model)
            )
        }
        ObstacleCause::Racks(loss) => describe_rack_loss(ctx, broker, loss),
        ObstacleCause::NoSpace => {
            let bytes = partitions
                .iter()
                .map(|partition| model.partition(*partition).size_bytes)
                .fold(0, u64::saturating_add);
            format!(
                "no suitable broker has space for {} within yakt.moves.disk.max.percent={}. Add disk space or a \
                 broker",
                size_text(bytes),
                ctx.view.settings.yakt_moves_disk_max_percent
            )
        }
        ObstacleCause::ReplacementUnavailable => {
            let to = ctx
                .intent
                .decommissions
                .get(&broker)
                .and_then(|options| options.to)
                .unwrap_or(broker);
            format!(
                "broker {} is down, cordoned or being decommissioned. Make it available, or decommission \
                 without --to",
                to.0
            )
        }
    };
    let count = count_text(partitions.len(), "replica");
    format!("{count} of broker {} cannot move ({names}): {reason}", broker.0)
}

fn describe_rack_loss(ctx: &MoveContext<'_>, broker: BrokerId, loss: RackLoss) -> String {
    let image = ctx.view.image;
    let rack = image.broker(broker).map(|broker| broker.rack.as_deref());
    let other_brokers = || image.brokers().filter(|other_broker| other_broker.id != broker);
    let down_brokers = other_brokers().filter(|broker| !broker.is_active());
    let (cause, remedy) = match (loss, rack) {
        (RackLoss::WhileBrokerIsDown, _) => (
            "one rack would have more of the replicas whose brokers are up".to_owned(),
            format!("Start the brokers that are down ({})", first_ids(down_brokers.map(|broker| broker.id))),
        ),
        (RackLoss::UnknownRack, _) => {
            let without_rack = other_brokers().filter(|broker| broker.rack.is_none()).map(|broker| broker.id);
            (
                "they would go to a broker without a rack, which may share one with their other replicas".to_owned(),
                format!("Set broker.rack on the brokers without one ({})", first_ids(without_rack)),
            )
        }
        (_, Some(Some(rack))) => {
            let mut spare = down_brokers.filter(|broker| broker.rack.as_deref() == Some(rack) && !ctx.intent.is_leaving(broker.id));
            (
                match loss {
                    RackLoss::FewerRacks => format!("they would be in fewer racks without rack {rack}"),
                    _ => format!("outside rack {rack}, the failure of one rack would take more of their replicas"),
                },
                spare.next().map_or_else(|| "Add a broker to that rack".to_owned(), |broker| {
                    format!("Start broker {} of that rack", broker.id.0)
                }),
            )
        }
        _ => (
            "the rack of the broker is unknown, and the failure of one rack might take more of their replicas".to_owned(),
            "Add a broker to a rack that they lack".to_owned(),
        ),
    };
    format!("{cause}. {remedy}, or use --allow-fewer-racks")
}

/// The changes of the model. Partitions that lack a replica come first. Internal topics come last, because a new leader
/// of theirs interrupts groups and transactions. Otherwise the largest come first, because they determine the end.
fn collect_moves(mut model: ClusterModel<'_>, with_elections: bool) -> Vec<PlannedMove> {
    // Their memory is needed for the moves.
    model.brokers.iter_mut().for_each(|broker| broker.partitions = Vec::new());
    let mut moves = Vec::with_capacity(model.changed_partitions().count());
    for partition in model.changed_partitions() {
        let view = model.partition_view(partition);
        let from: Box<[BrokerId]> = if view.is_reassigning() {
            target_replicas(view).into()
        } else {
            view.replicas().iter().copied().collect()
        };
        let to =
            model.replicas(partition).iter().map(|replica| model.broker(*replica).id).collect();
        if from != to || (with_elections && needs_election(view)) {
            let is_internal = view.topic_name().starts_with("__");
            let bytes = model.partition(partition).size_bytes;
            let order = (!view.is_under_replicated(), is_internal, Reverse(bytes), partition);
            moves
                .push((order, PlannedMove { partition: model.partition_key(partition), from, to }));
        }
    }
    moves.sort_unstable_by_key(|(order, _)| *order);
    moves.into_iter().map(|(_, planned_move)| planned_move).collect()
}
