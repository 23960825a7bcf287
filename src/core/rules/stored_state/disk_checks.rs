//! The operations that copy only to disks of known size, as the value of `yakt.moves.disk.checks`:
//! `broker:3,rebalance,topic:ID`.
//!
//! The key lists the operations that check, and not those that were excused, so that an operation which an older release has
//! begun goes on. It is a key of its own, because older releases drop a rebalance with an option that they do not know.

use std::collections::BTreeSet;

use crate::base::ids::{BrokerId, TopicId};
use crate::base::text::normalization::list;

const REBALANCE: &str = "rebalance";

/// An operation that copies only to disks of known size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckedOperation {
    Decommission(BrokerId),
    Rebalance,
    FactorChange(TopicId),
}

pub(super) fn parse(text: &str) -> BTreeSet<CheckedOperation> {
    let parse_entry = |entry: &str| match entry.split_once(':') {
        Some(("broker", id)) => Some(CheckedOperation::Decommission(BrokerId(id.parse().ok()?))),
        Some(("topic", id)) => Some(CheckedOperation::FactorChange(id.parse().ok()?)),
        _ => (entry == REBALANCE).then_some(CheckedOperation::Rebalance),
    };
    list(text).filter_map(parse_entry).collect()
}

/// `None` without operations.
pub(super) fn format(operations: impl Iterator<Item = CheckedOperation>) -> Option<String> {
    let entries = Vec::from_iter(operations.map(|operation| match operation {
        CheckedOperation::Decommission(broker) => format!("broker:{}", broker.0),
        CheckedOperation::Rebalance => REBALANCE.to_owned(),
        CheckedOperation::FactorChange(topic) => format!("topic:{}", topic.simple()),
    }));
    (!entries.is_empty()).then(|| entries.join(","))
}
