//! Adds and removes replicas in the model, so that partitions get the requested replication factor. No other replica moves.
//!
//! A new replica goes to the rack with the fewest replicas of its partition, and there to the broker with the fewest of its
//! topic. It is appended, so the preferred leader stays. [`remove_replicas`] has the order in which replicas are removed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::MoveContext;
use super::balance_topics::TopicSpread;
use super::model::{ClusterModel, Measure};
use super::notes::{destinations_text, format_partitions};
use crate::base::text::phrases::{count_text, first_ids};
use crate::rules::elections::leader_eligibility::offline_replicas;
use crate::rules::maintenance::min_isr_lookup::MinIsrLookup;
use crate::rules::stored_state::move_intent::FactorChange;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FactorObstacle {
    /// The partition has `count` replicas, and would reject writes during the copy.
    StopsWrites {
        count: usize,
        min_isr: usize,
    },
    BelowMinIsr(usize),
    TooFewBrokers,
    /// A rack that lacks the partition has brokers, but none can take it.
    RackUnavailable,
    NoSpace,
}

/// Changes the partitions that can be changed, and pins them. Returns the obstacles of the others, by topic.
pub(super) fn plan_factor_changes(
    ctx: &MoveContext<'_>,
    model: &mut ClusterModel<'_>,
) -> Vec<(String, String)> {
    let min_isrs = MinIsrLookup::of(&ctx.view);
    let mut counts = TopicSpread::new(model);
    let mut obstacles = Vec::new();
    let racks = permanent_brokers(ctx, model);
    model.rank_destinations(Measure::Replicas, 0);
    for topic in 0..model.topics.len() as u32 {
        let view = model.topics[topic as usize].topic_view;
        let Some(change) = ctx.intent.requested_factor(view) else { continue };
        counts.recount_topic(model, topic, Measure::Replicas);
        let mut blocked_partitions = BTreeMap::<_, Vec<u32>>::new();
        for partition in model.topics[topic as usize].partition_range.clone() {
            let count = model.replicas(partition).len();
            if count == change.factor || !model.partition(partition).is_movable {
                continue;
            }
            let min_isr = min_isrs.get(view, &model.partition_view(partition).replicas()).known;
            let is_increase = count < change.factor;
            let replicas = if is_increase && count < min_isr {
                Err(FactorObstacle::StopsWrites { count, min_isr })
            } else if is_increase && change.factor > model.reachable_factor(partition) {
                // Placing a replica on each broker first would give the same result, but takes hours in a large cluster.
                Err(FactorObstacle::TooFewBrokers)
            } else if is_increase {
                add_replicas(model, &mut counts, &racks, partition, change)
            } else if change.factor < min_isr {
                Err(FactorObstacle::BelowMinIsr(min_isr))
            } else {
                Ok(remove_replicas(ctx, model, &counts, partition, change.factor))
            };
            match replicas {
                Ok(replicas) => {
                    replicas.iter().for_each(|broker| counts.increment_count(*broker));
                    model
                        .replicas(partition)
                        .iter()
                        .for_each(|broker| counts.decrement_count(model, *broker));
                    model.set_replicas(partition, &replicas);
                    model.partitions[partition as usize].is_movable = false;
                }
                Err(cause) => blocked_partitions.entry(cause).or_default().push(partition),
            }
        }
        obstacles.extend(blocked_partitions.into_iter().map(|(cause, partitions)| {
            let text = format!(
                "{} cannot get replication factor {} ({}): {}",
                count_text(partitions.len(), "partition"),
                change.factor,
                format_partitions(model, &partitions),
                describe_obstacle(ctx, model, cause)
            );
            (view.name().to_owned(), text)
        }));
    }
    obstacles
}

/// The brokers of each named rack that are not decommissioned. They may be down, cordoned or full.
fn permanent_brokers(ctx: &MoveContext<'_>, model: &ClusterModel<'_>) -> BTreeMap<usize, Vec<u32>> {
    let mut racks = BTreeMap::<_, Vec<_>>::new();
    for (position, broker) in (0..).zip(&model.brokers) {
        if broker.has_rack
            && !ctx.intent.is_leaving(broker.id)
            && !ctx.view.image.is_sessionless(broker.id)
        {
            racks.entry(broker.rack_index).or_default().push(position);
        }
    }
    racks
}

/// The replicas with the new ones behind them. Enough brokers can take replicas.
fn add_replicas(
    model: &ClusterModel<'_>,
    counts: &mut TopicSpread,
    racks: &BTreeMap<usize, Vec<u32>>,
    partition: u32,
    change: FactorChange,
) -> Result<Vec<u32>, FactorObstacle> {
    let mut replicas = model.replicas(partition).to_vec();
    while replicas.len() < change.factor {
        let in_rack = |rack: usize| {
            replicas.iter().filter(|broker| model.broker(**broker).rack_index == rack).count()
        };
        let is_free = |broker: &u32| !replicas.contains(broker);
        let mut find_destination = |level: Option<usize>| {
            let is_allowed =
                |rack: usize| model.brokers[rack].has_rack.then(|| in_rack(rack)) == level;
            counts.find_destination(model, partition, &replicas, u32::MAX, is_allowed)
        };
        // A broker without a rack may be in any rack, so it comes last.
        let mut levels = (0..=replicas.len()).map(Some).chain([None]);
        let candidate = levels.find_map(|level| Some((level, find_destination(level)?)));
        let (level, to) = candidate.ok_or(FactorObstacle::NoSpace)?;
        let is_better = |(rack, brokers): (&usize, &Vec<u32>)| {
            in_rack(*rack) < level.unwrap_or(1) && brokers.iter().any(is_free)
        };
        if level != Some(0) && !change.allows_fewer_racks && racks.iter().any(is_better) {
            return Err(FactorObstacle::RackUnavailable);
        }
        replicas.push(to);
    }
    Ok(replicas)
}

/// The replicas that stay, in their order. Those that are not expected to return go first, then those that share a rack,
/// those of decommissioned brokers, and those that are out of sync. So the leader stays unless it is decommissioned.
///
/// A replica that is only restarting stays if it is the last of its rack. The change then waits for it.
fn remove_replicas(
    ctx: &MoveContext<'_>,
    model: &ClusterModel<'_>,
    counts: &TopicSpread,
    partition: u32,
    factor: usize,
) -> Vec<u32> {
    let view = model.partition_view(partition);
    let mut replicas = model.replicas(partition).to_vec();
    while replicas.len() > factor {
        let removal_priority = |index: &usize| {
            let position = replicas[*index];
            let broker = model.broker(replicas[*index]);
            let is_lagging = !view.is_in_sync(broker.id);
            let is_offline =
                || offline_replicas(ctx.view.image, view).any(|(id, _)| id == broker.id);
            let is_lost = is_lagging && (ctx.is_broker_lost(broker.id) || is_offline());
            let in_rack = replicas
                .iter()
                .filter(|other_replica| {
                    model.broker(**other_replica).rack_index == broker.rack_index
                })
                .count();
            (
                (is_lost, in_rack > 1 && factor > 1, ctx.intent.is_leaving(broker.id), is_lagging),
                (
                    Reverse(view.leader() == Some(broker.id)),
                    Reverse(*index == 0),
                    in_rack,
                    !broker.has_rack,
                ),
                (counts.count_on_broker(position), model.broker_load(position, Measure::Replicas)),
            )
        };
        let Some(index) = (0..replicas.len()).max_by_key(removal_priority) else { break };
        replicas.remove(index);
    }
    replicas
}

fn describe_obstacle(
    ctx: &MoveContext<'_>,
    model: &ClusterModel<'_>,
    cause: FactorObstacle,
) -> String {
    match cause {
        FactorObstacle::StopsWrites { count, min_isr } => format!(
            "they have fewer replicas than min.insync.replicas={min_isr}, so they would reject writes with acks=all during \
             the copy. Set min.insync.replicas={count} for the topic while all its replicas are in sync, \
             and keep that until the change has ended"
        ),
        FactorObstacle::BelowMinIsr(min_isr) => {
            format!(
                "that is below min.insync.replicas={min_isr}. Lower that setting for the topic while all \
                 its replicas are in sync, or cancel the change"
            )
        }
        FactorObstacle::TooFewBrokers => {
            format!("{}. Add or start a broker", destinations_text(ctx, model))
        }
        FactorObstacle::RackUnavailable => {
            let stays = |id| ctx.view.image.broker(id).is_some() && !ctx.intent.is_leaving(id);
            let unusable = model
                .brokers
                .iter()
                .filter(|broker| !broker.can_accept_replicas && stays(broker.id));
            let names = Some(first_ids(unusable.map(|broker| broker.id)))
                .filter(|broker| !broker.is_empty());
            format!(
                "the brokers of a rack that they lack are down, cordoned or full{}. Make one available, or use \
                 --allow-fewer-racks",
                names.map(|names| format!(" ({names})")).unwrap_or_default()
            )
        }
        FactorObstacle::NoSpace => format!(
            "no further broker has the space within yakt.moves.disk.max.percent={}. Add disk space or a broker",
            ctx.view.settings.yakt_moves_disk_max_percent
        ),
    }
}
