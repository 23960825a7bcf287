//! `min.insync.replicas` for many partitions in a row, as their brokers apply it.

use std::cell::Cell;

use crate::ids::{BrokerId, ConfigResource, TopicId};
use crate::image::TopicView;
use crate::rules::ReadContext;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::configs::broker_values::BrokerValues;

/// [`BrokerValues::min_isr`], computed once for each topic while no broker has a value of its own.
pub(crate) struct MinIsrLookup<'a> {
    values: BrokerValues<'a>,
    differs_by_broker: bool,
    last_topic: Cell<Option<(TopicId, usize)>>,
}

impl<'a> MinIsrLookup<'a> {
    pub(crate) fn of(view: &ReadContext<'a>) -> Self {
        let image = view.image;
        let has_value =
            |id| image.config_value(&ConfigResource::broker(id), MIN_INSYNC_REPLICAS).is_some();
        Self {
            values: BrokerValues::of(view),
            differs_by_broker: image.brokers().any(|broker| has_value(broker.id)),
            last_topic: Cell::new(None),
        }
    }

    /// The highest value among these brokers. It is not limited to their number.
    pub(crate) fn get(&self, topic: TopicView<'_>, brokers: &[BrokerId]) -> usize {
        match self.last_topic.get() {
            Some((id, min_isr)) if id == topic.id() && !self.differs_by_broker => min_isr,
            _ => {
                let min_isr = self.values.min_isr(topic.name(), brokers);
                self.last_topic.set(Some((topic.id(), min_isr)));
                min_isr
            }
        }
    }
}
