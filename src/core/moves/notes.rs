//! The notes of a report: what the operator should know, although it stops no move.

use std::collections::BTreeSet;

use super::model::ClusterModel;
use super::report::{MoveState, size_text};
use super::{MoveContext, partition_name};
use crate::base::ids::BrokerId;
use crate::base::text::phrases::{count_text, first_ids};
use crate::rules::stored_state::move_throttles;
use crate::rules::topics::new_partitions::has_uncordoned_dirs;

/// Most brokers in a note.
const LISTED_BROKERS_MAX: usize = 10;
/// Most partitions or topics in a text.
const NAMES_MAX: usize = 3;

/// The notes of a report in this state.
pub(super) fn build_report_notes(ctx: &MoveContext<'_>, state: MoveState) -> Vec<String> {
    let image = ctx.view.image;
    let mut notes = Vec::new();
    if !ctx.intent.removed_brokers.is_empty() {
        notes.push(format!(
            "Unregistered brokers stay decommissioned if they start again: {}. Their ids are free {} s after the last \
             decommissioned broker has stopped, or after `yakt decommission ID --cancel`",
            first_ids(ctx.intent.removed_brokers.iter().copied()),
            ctx.view.settings.yakt_moves_broker_timeout_ms / 1_000
        ));
    }
    if matches!(state, MoveState::Empty | MoveState::Idle) {
        return notes;
    }
    let failure = ctx
        .sizes
        .failures()
        .next()
        .map(|(broker, reason)| format!("broker {}: {reason}", broker.0));
    if !ctx.sizes.is_known() {
        let reason = if ctx.view.settings.yakt_moves_sizes {
            failure.unwrap_or_else(|| "no broker has reported".to_owned())
        } else {
            "yakt.moves.sizes=false".to_owned()
        };
        notes.push(format!("Sizes are unknown ({reason}). Partitions are placed by count, and free space is not checked"));
    } else if let Some(failure) = failure {
        let brokers = first_ids(ctx.sizes.failures().map(|(broker, _)| broker));
        notes.push(format!(
            "Brokers without sizes get no replicas until they report: {brokers} ({failure})"
        ));
    }
    let broker_rate = |id| {
        [true, false]
            .into_iter()
            .filter_map(|receives| move_throttles::broker_throttle_rate(image, id, receives))
            .min()
    };
    let overridden: Vec<_> =
        image.brokers().filter_map(|broker| Some((broker.id, broker_rate(broker.id)?))).collect();
    if let Some(lowest_rate) = overridden.iter().map(|(_, rate)| *rate).min() {
        notes.push(format!(
            "Brokers with a throttled rate of their own use that one, the lowest being {}/s: {}",
            size_text(lowest_rate),
            first_ids(overridden.iter().map(|(id, _)| *id))
        ));
    }
    notes.extend(unusable_broker_notes(ctx));
    if ctx.intent.rebalance.is_some() && ctx.intent.is_emptying(image) {
        notes.push("The rebalance begins when the decommissioned brokers are empty".to_owned());
    } else if ctx.intent.rebalance.is_some() && !ctx.intent.factors.is_empty() {
        notes.push("The rebalance begins when the replication factors are changed".to_owned());
    }
    notes
}

/// The brokers that a plan leaves out, although they are not decommissioned.
pub(super) fn unusable_broker_notes(ctx: &MoveContext<'_>) -> Vec<String> {
    let image = ctx.view.image;
    let mut notes = Vec::new();
    let stays = |id: &BrokerId| !ctx.intent.is_leaving(*id);
    let without_rack =
        image.brokers().filter(|broker| broker.rack.is_none()).map(|broker| broker.id);
    let without_rack: Vec<_> = without_rack.filter(stays).collect();
    if !without_rack.is_empty() && image.brokers().any(|broker| broker.rack.is_some()) {
        notes.push(format!(
            "Brokers without broker.rack may be in any rack, so they do not replace brokers that have one: {}",
            first_ids(without_rack)
        ));
    }
    let cordoned_brokers =
        image.brokers().filter(|broker| !has_uncordoned_dirs(broker)).map(|broker| broker.id);
    let cordoned_brokers: Vec<_> = cordoned_brokers.filter(stays).collect();
    if !cordoned_brokers.is_empty() {
        notes.push(format!(
            "Brokers whose log directories are all cordoned get no replicas: {}. Change their cordoned.log.dirs with \
             kafka-configs; it outlasts a registration",
            first_ids(cordoned_brokers)
        ));
    }
    let sessionless_brokers = sessionless_broker_ids(ctx);
    if !sessionless_brokers.is_empty() {
        notes.push(format!(
            "Brokers that were registered over HTTP get no replicas, because they send no heartbeats and copy no \
             records: {sessionless_brokers}"
        ));
    }
    if ctx.intent.rebalance.is_none() {
        let inactive_brokers = image.brokers().filter(|it| !it.is_active()).map(|it| it.id);
        let inactive_brokers: Vec<_> = inactive_brokers.filter(stays).collect();
        if !inactive_brokers.is_empty() {
            notes.push(format!(
                "Brokers that are down or still starting get no replicas: {}",
                first_ids(inactive_brokers)
            ));
        }
        return notes;
    }
    let brokers = image
        .brokers()
        .map(|broker| broker.id)
        .chain(image.closed_brokers().map(|(_, broker)| broker.id));
    let is_down = |id: &BrokerId| match image.broker(*id) {
        Some(broker) => !broker.is_active(),
        None => image.replica_count(*id) > 0,
    };
    let down_brokers: BTreeSet<_> = brokers.filter(stays).filter(is_down).collect();
    notes.extend(down_brokers.iter().take(LISTED_BROKERS_MAX).map(|id| {
        format!(
            "Broker {0} is down, so the rebalance gives it nothing and leaves its {1} unchanged. Start it, or use \
             `yakt decommission {0}`",
            id.0,
            count_text(image.replica_count(*id), "partition")
        )
    }));
    let omitted_count = down_brokers.len().saturating_sub(LISTED_BROKERS_MAX);
    notes.extend((omitted_count > 0).then(|| format!("The same holds for {omitted_count} more")));
    notes
}

/// `2 brokers can take replicas`, and which ones cannot although they are up.
pub(super) fn destinations_text(ctx: &MoveContext<'_>, model: &ClusterModel<'_>) -> String {
    let text = format!("{} can take replicas", count_text(model.destinations().count(), "broker"));
    match sessionless_broker_ids(ctx) {
        ids if ids.is_empty() => text,
        ids => format!("{text} (brokers that were registered over HTTP cannot: {ids})"),
    }
}

/// The first brokers that were registered over HTTP and are not decommissioned.
fn sessionless_broker_ids(ctx: &MoveContext<'_>) -> String {
    let image = ctx.view.image;
    let ids = image.brokers().map(|broker| broker.id);
    first_ids(ids.filter(|id| image.is_sessionless(*id) && !ctx.intent.is_leaving(*id)))
}

/// `a-0, a-1, a-2, …`.
pub(super) fn format_partitions(model: &ClusterModel<'_>, partitions: &[u32]) -> String {
    format_names(
        partitions.iter().map(|partition| partition_name(model.partition_view(*partition))),
    )
}

/// The first names, and `…` if there are more.
pub(super) fn format_names(mut names: impl Iterator<Item = String>) -> String {
    let mut first_names: Vec<_> = names.by_ref().take(NAMES_MAX).collect();
    first_names.extend(names.next().map(|_| "…".to_owned()));
    first_names.join(", ")
}
