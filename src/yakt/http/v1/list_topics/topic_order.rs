//! The orders of the list of topics, and where a page begins in each.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::topic_lister::{TopicLister, parse_number, replication_factor};
use crate::http::page_cursor;
use crate::http::response::HttpError;
use crate::http::v1::partition_conditions::ConditionCounts;
use yakt_core::image::TopicView;

/// The orders of the list.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum TopicOrder {
    Name,
    Partitions,
    ReplicationFactor,
    State,
    MinInsyncReplicas,
    Retention,
    CleanupPolicy,
    Settings,
    Size,
}

impl TopicOrder {
    pub(super) const NAMES: [&str; 9] = [
        "name",
        "partitions",
        "replication_factor",
        "state",
        "min_insync_replicas",
        "retention",
        "cleanup_policy",
        "settings",
        "size",
    ];

    pub(super) fn from_name(name: &str) -> Option<Self> {
        let orders = [
            Self::Name,
            Self::Partitions,
            Self::ReplicationFactor,
            Self::State,
            Self::MinInsyncReplicas,
            Self::Retention,
            Self::CleanupPolicy,
            Self::Settings,
            Self::Size,
        ];
        Self::NAMES
            .iter()
            .zip(orders)
            .find(|(order_name, _)| **order_name == name)
            .map(|(_, order)| order)
    }
}

/// The value of a topic in one order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum SortValue {
    Number(i64),
    Text(String),
    Conditions(ConditionCounts),
}

/// An order, whether it is descending, and the value and the name of a topic in it.
type TopicCursor = ((TopicOrder, bool), (Option<SortValue>, String));

/// Whether this is a [`TopicCursor`]. In the ascending order of names, all other texts are names.
fn is_cursor(text: &str) -> bool {
    matches!(page_cursor::decode::<TopicCursor>(Some(text)), Ok(Some(_)))
}

/// An order with its direction, and the start of the requested page.
pub(super) struct TopicSorting {
    pub(super) order: TopicOrder,
    is_descending: bool,
    /// The value and the name at which the page begins.
    start: Option<(Option<SortValue>, String)>,
}

impl TopicSorting {
    pub(super) fn new(
        order: TopicOrder,
        is_descending: bool,
        from: Option<String>,
    ) -> Result<Self, HttpError> {
        let mut sorting = Self { order, is_descending, start: None };
        if sorting.is_order_of_image() && !from.as_deref().is_some_and(is_cursor) {
            sorting.start = from.map(|name| (None, name));
        } else if let Some((of_list, start)) = page_cursor::decode::<TopicCursor>(from.as_deref())?
        {
            if of_list != (order, is_descending) {
                return Err(HttpError::bad_request("from is the next of a list in another order."));
            }
            sorting.start = Some(start);
        }
        Ok(sorting)
    }

    /// Whether the topics come by ascending name, so that nothing has to be sorted.
    pub(super) fn is_order_of_image(&self) -> bool {
        self.order == TopicOrder::Name && !self.is_descending
    }

    /// The page has no topic with a lower name.
    pub(super) fn first_name(&self) -> &str {
        self.start.as_ref().filter(|_| self.is_order_of_image()).map_or("", |(_, name)| name)
    }

    /// The `next` of a page that ends before this topic.
    pub(super) fn cursor(
        &self,
        topic: TopicView<'_>,
        lister: &TopicLister<'_>,
        has_configs: &dyn Fn(&str) -> bool,
    ) -> String {
        if self.is_order_of_image() && !is_cursor(topic.name()) {
            return topic.name().to_owned();
        }
        page_cursor::encode(&(
            (self.order, self.is_descending),
            (self.value(topic, lister, has_configs), topic.name()),
        ))
    }

    /// Sorts topics that come by ascending name, and leaves out those before the page.
    pub(super) fn sort<'a>(
        &self,
        topics: Vec<TopicView<'a>>,
        lister: &TopicLister<'_>,
        has_configs: &dyn Fn(&str) -> bool,
    ) -> Vec<TopicView<'a>> {
        if self.is_order_of_image() {
            return topics;
        }
        let mut rows: Vec<_> = topics
            .into_iter()
            .map(|topic| (self.value(topic, lister, has_configs), topic.name(), topic))
            .collect();
        if let Some((first_value, first_name)) = &self.start {
            rows.retain(|(value, name, _)| {
                self.compare((value, name), (first_value, first_name)).is_ge()
            });
        }
        rows.sort_by(|left, right| self.compare((&left.0, left.1), (&right.0, right.1)));
        rows.into_iter().map(|(.., topic)| topic).collect()
    }

    /// Topics with equal values stay in the order of names. Those with an unknown value come last in both directions.
    fn compare(
        &self,
        left: (&Option<SortValue>, &str),
        right: (&Option<SortValue>, &str),
    ) -> Ordering {
        let directed =
            |ordering: Ordering| if self.is_descending { ordering.reverse() } else { ordering };
        let by_value =
            left.0.is_none().cmp(&right.0.is_none()).then_with(|| directed(left.0.cmp(right.0)));
        by_value.then_with(|| {
            if self.order == TopicOrder::Name {
                directed(left.1.cmp(right.1))
            } else {
                left.1.cmp(right.1)
            }
        })
    }

    /// A configuration that the caller may not describe is unknown, or the order and the cursor would reveal it.
    fn value(
        &self,
        topic: TopicView<'_>,
        lister: &TopicLister<'_>,
        has_configs: &dyn Fn(&str) -> bool,
    ) -> Option<SortValue> {
        let name = topic.name();
        let number = match self.order {
            TopicOrder::Name => None,
            TopicOrder::State => {
                return Some(SortValue::Conditions(lister.count_conditions(topic)));
            }
            TopicOrder::Partitions => Some(topic.partition_count() as i64),
            TopicOrder::ReplicationFactor => Some(replication_factor(topic) as i64),
            TopicOrder::Size => lister
                .sizes?
                .topic_size(topic)
                .bytes
                .map(|bytes| bytes.try_into().unwrap_or(i64::MAX)),
            _ if !has_configs(name) => None,
            TopicOrder::CleanupPolicy => {
                return lister.cleanup_policy(name).0.map(|text| SortValue::Text(text.to_owned()));
            }
            TopicOrder::MinInsyncReplicas => parse_number(lister.min_isr_text(name).0),
            TopicOrder::Retention => lister.retention(name).sort_value(),
            TopicOrder::Settings => Some(lister.topic_overrides(name).len() as i64),
        };
        number.map(SortValue::Number)
    }
}
