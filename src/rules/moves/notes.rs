//! The notes of a report: what the operator should know, although it stops no move.

use super::report::MoveState;
use super::{MoveContext, throttles};
use crate::ids::{BrokerId, ConfigResource, listed};

/// Most brokers in a note.
const NAMED_MAX: usize = 10;

/// The notes of a report in this state.
pub(super) fn notes(ctx: &MoveContext<'_>, state: MoveState) -> Vec<String> {
    let (image, mut notes) = (ctx.view.image, Vec::new());
    if !ctx.intent.gone.is_empty() {
        notes.push(format!(
            "Unregistered brokers stay decommissioned if they start again: {}. Their ids are free {} s after the last \
             decommissioned broker has stopped, or after `yakt decommission ID --cancel`",
            name_brokers(ctx.intent.gone.iter().copied()),
            ctx.view.settings.yakt_moves_broker_timeout_ms / 1_000
        ));
    }
    if matches!(state, MoveState::Empty | MoveState::Idle) {
        return notes;
    }
    let failure =
        ctx.sizes.failures().next().map(|(broker, why)| format!("broker {}: {why}", broker.0));
    if !ctx.sizes.is_known() {
        let why = match ctx.view.settings.yakt_moves_sizes {
            true => failure.unwrap_or_else(|| "no broker has reported".to_owned()),
            false => "yakt.moves.sizes=false".to_owned(),
        };
        notes.push(format!("Sizes are unknown ({why}). Partitions are placed by count, and free space is not checked"));
    } else if let Some(failure) = failure {
        let brokers = name_brokers(ctx.sizes.failures().map(|(broker, _)| broker));
        notes.push(format!(
            "Brokers without sizes get no replicas until they report: {brokers} ({failure})"
        ));
    }
    let has_rate = |id: &BrokerId| {
        throttles::RATES
            .iter()
            .any(|key| image.config_value(&ConfigResource::broker(*id), key).is_some())
    };
    let own: Vec<_> = image.brokers().map(|it| it.id).filter(has_rate).collect();
    if !own.is_empty() {
        notes.push(format!(
            "Brokers with a throttled rate of their own use that one: {}",
            name_brokers(own)
        ));
    }
    let staying = || image.brokers().filter(|it| !ctx.intent.is_leaving(it.id));
    let without_rack: Vec<_> = staying().filter(|it| it.rack.is_none()).map(|it| it.id).collect();
    if !without_rack.is_empty() && image.brokers().any(|it| it.rack.is_some()) {
        notes.push(format!(
            "Brokers without broker.rack may be in any rack, so they do not replace brokers that have one: {}",
            name_brokers(without_rack)
        ));
    }
    if ctx.intent.rebalance.is_some() && ctx.intent.is_emptying(image) {
        notes.push("The rebalance begins when the decommissioned brokers are empty".to_owned());
    }
    notes
}

/// The first ids, and the number of the others.
pub(super) fn name_brokers(brokers: impl IntoIterator<Item = BrokerId>) -> String {
    let mut brokers = brokers.into_iter();
    let named = listed(brokers.by_ref().take(NAMED_MAX));
    match brokers.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
