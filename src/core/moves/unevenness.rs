//! The notes of a plan: what stays uneven or is left out, and why.

use std::collections::{BTreeMap, BTreeSet};

use super::balance::LoadBand;
use super::balance_topics::TopicSpread;
use super::model::{ClusterModel, Measure};
use super::notes::format_names;
use super::notes::format_partitions;
use super::report::size_text;
use super::{MoveContext, partition_name};
use crate::base::text::phrases::{count_text, first_ids};
use crate::image::PartitionView;

/// The partitions of the rebalanced topics that a rebalance does not change: by reason, their number and the first one.
#[derive(Default)]
pub(super) struct SkippedPartitions(BTreeMap<&'static str, (usize, String)>);

impl SkippedPartitions {
    /// Counts this partition if it is left out. Those of brokers that are down have a note of their own.
    pub(super) fn add(
        &mut self,
        partition: PartitionView<'_>,
        is_pinned: bool,
        stops_writes: bool,
    ) {
        let reason = if is_pinned {
            "another tool has reassigned them during this operation"
        } else if partition.leader().is_none() {
            "they have no leader"
        } else if stops_writes {
            "they have fewer replicas than min.insync.replicas, and would reject writes with acks=all during a copy"
        } else {
            return;
        };
        self.0.entry(reason).or_insert_with(|| (0, partition_name(partition))).0 += 1;
    }
}

/// The notes on the model after a rebalance. `offline_replicas` are the replicas that were in failed log directories.
pub(super) fn rebalance_notes(
    ctx: &MoveContext<'_>,
    model: &ClusterModel<'_>,
    skipped_partitions: &SkippedPartitions,
    offline_replicas: &[(u32, u32)],
) -> Vec<String> {
    let mut notes = failed_directory_notes(model, offline_replicas);
    notes.extend(skipped_partitions.0.iter().map(|(reason, (count, first_partition))| {
        format!(
            "The rebalance leaves out {}, such as {first_partition}: {reason}",
            count_text(*count, "partition")
        )
    }));
    if !ctx.intent.rebalance_limits.is_leaders_only {
        let replicas =
            uneven_totals_note(model, Measure::Replicas).map(|(text, least_loaded_broker)| {
                let cause = placement_obstacle(model, least_loaded_broker);
                format!(
                    "{text}: {}",
                    cause.unwrap_or("further moves would make bytes or topics less even")
                )
            });
        let bytes = uneven_totals_note(model, Measure::Bytes).map(|(text, least_loaded_broker)| {
            let cause = placement_obstacle(model, least_loaded_broker);
            format!(
                "{text}: {}",
                cause.unwrap_or("partitions are too large to be divided more evenly")
            )
        });
        let topics = uneven_topics_note(ctx, model, Measure::Replicas).map(|text| {
            let fullest =
                model.destinations().min_by_key(|broker| model.broker(*broker).free_space.in_all);
            let cause = fullest.and_then(|broker| placement_obstacle(model, broker));
            format!("{text}: {}", cause.unwrap_or("racks and free space allow no further move"))
        });
        notes.extend([replicas, bytes, topics].into_iter().flatten());
    }
    let leaders = uneven_totals_note(model, Measure::Leaders).map(|(text, _)| text);
    let leaders = leaders.into_iter().chain(uneven_topics_note(ctx, model, Measure::Leaders));
    let cause = if model.partitions.iter().all(|partition| partition.is_movable) {
        "a broker can lead only partitions of which it has a replica"
    } else {
        "some partitions are left out, and a broker can lead only those of which it has a replica"
    };
    notes.extend(leaders.map(|text| format!("{text}: {cause}")));
    notes
}

/// The note on the model after a decommission.
pub(super) fn decommission_note(model: &ClusterModel<'_>) -> Option<String> {
    let (text, _) = uneven_totals_note(model, Measure::Leaders)?;
    Some(format!(
        "{text}: a decommission changes only the partitions of its brokers. `yakt rebalance` changes the others too"
    ))
}

fn failed_directory_notes(
    model: &ClusterModel<'_>,
    offline_replicas: &[(u32, u32)],
) -> Vec<String> {
    let brokers: BTreeSet<_> =
        offline_replicas.iter().map(|(_, broker)| model.broker(*broker).id).collect();
    let stays = |(partition, broker): &&(u32, u32)| model.replicas(*partition).contains(broker);
    let staying_partitions: Vec<_> =
        offline_replicas.iter().filter(stays).map(|(partition, _)| *partition).collect();
    let mut notes = Vec::new();
    if !brokers.is_empty() {
        notes.push(format!(
            "Brokers with a failed log directory get no replicas while it has any: {}. The plan replaces {} of {} there",
            first_ids(brokers),
            offline_replicas.len() - staying_partitions.len(),
            count_text(offline_replicas.len(), "replica")
        ));
    }
    if !staying_partitions.is_empty() {
        notes.push(format!(
            "Replicas stay offline in a failed log directory ({}): their partitions are left out, or no other broker has a \
             suitable rack and the space. Replace the disk and restart the broker, or add a broker",
            format_partitions(model, &staying_partitions)
        ));
    }
    notes
}

/// The statement that a sum is outside its band, and the broker with the lowest one.
fn uneven_totals_note(model: &ClusterModel<'_>, measure: Measure) -> Option<(String, u32)> {
    let band = LoadBand::new(model, measure);
    let load = |broker: &u32| model.broker_load(*broker, measure);
    let (least_loaded_broker, most_loaded_broker) =
        (model.destinations().min_by_key(load)?, model.destinations().max_by_key(load)?);
    let format_load = |broker: u32| {
        let amount = if measure == Measure::Bytes {
            size_text(load(&broker))
        } else {
            load(&broker).to_string()
        };
        format!("{amount} on broker {}", model.broker(broker).id.0)
    };
    let is_even = (band.contains(load(&least_loaded_broker))
        && band.contains(load(&most_loaded_broker)))
        || (measure == Measure::Bytes
            && load(&most_loaded_broker) - load(&least_loaded_broker)
                <= model.mean_partition_bytes());
    (!is_even).then(|| {
        (
            format!(
                "{} stay uneven, from {} to {}",
                measure_name(measure),
                format_load(least_loaded_broker),
                format_load(most_loaded_broker)
            ),
            least_loaded_broker,
        )
    })
}

fn uneven_topics_note(
    ctx: &MoveContext<'_>,
    model: &ClusterModel<'_>,
    measure: Measure,
) -> Option<String> {
    let mut counts = TopicSpread::new(model);
    let name = |topic: u32| model.topics[topic as usize].topic_view.name();
    let is_uneven = |topic: &u32| {
        counts.recount_topic(model, *topic, measure);
        !counts.overloaded_brokers(model).is_empty() && ctx.intent.rebalances(name(*topic))
    };
    let uneven: Vec<_> = (0..model.topics.len() as u32).filter(is_uneven).collect();
    let names = format_names(uneven.iter().map(|topic| name(*topic).to_owned()));
    (!uneven.is_empty()).then(|| {
        format!(
            "{} of {} stay uneven ({names})",
            measure_name(measure),
            count_text(uneven.len(), "topic")
        )
    })
}

/// What keeps further replicas from this broker.
fn placement_obstacle(model: &ClusterModel<'_>, broker: u32) -> Option<&'static str> {
    let mut racks = BTreeMap::<usize, usize>::new();
    model
        .destinations()
        .for_each(|broker| *racks.entry(model.broker(broker).rack_index).or_default() += 1);
    let space = model.broker(broker).free_space;
    if space.in_all.min(space.at_once) < model.mean_partition_bytes().max(1) {
        Some("a broker has no more space within yakt.moves.disk.max.percent")
    } else if racks.values().min() != racks.values().max() {
        Some(
            "the racks have different numbers of usable brokers, and each partition stays in as many racks as possible",
        )
    } else if model.partitions.iter().any(|partition| !partition.is_movable) {
        Some("some partitions are left out")
    } else {
        None
    }
}

fn measure_name(measure: Measure) -> &'static str {
    match measure {
        Measure::Replicas => "Replicas",
        Measure::Bytes => "Bytes",
        Measure::Leaders => "Leaders",
    }
}
