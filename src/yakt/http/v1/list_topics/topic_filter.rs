//! Selects and sorts the topics of the list.

use std::cmp::Ordering;
use std::sync::Arc;

use super::topic_lister::{TopicLister, parse_number, replication_factor};
use super::{SizeSourcesJson, TOPICS_MAX, TopicsJson, TopicsQuery};
use crate::client::broker_files::BrokerFiles;
use crate::http::broker_configs::{InheritedConfigs, brokers_with_unknown_file};
use crate::http::extractors::parse_flag;
use crate::http::history::work_queue::{ITEMS_PER_ELEMENT, ItemBudget};
use crate::http::response::HttpError;
use crate::http::size_measurement::SizeMeasurement;
use crate::http::v1::describe_brokers_acls_users::parse_limit;
use crate::http::v1::partition_conditions::{self, PartitionCondition};
use yakt_core::base::ids::{ApiKey, ConfigResource};
use yakt_core::health::PartitionIds;
use yakt_core::image::{Image, TopicView};
use yakt_core::rules::ReadContext;
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use yakt_core::rules::policy::TopicPolicy;

/// A listed topic needs several lookups of its configuration.
const ITEMS_PER_TOPIC: usize = 2 * ITEMS_PER_ELEMENT;
/// Kafka and its tools begin the names of their own topics with this.
const INTERNAL_PREFIX: &str = "__";

/// The orders of the list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TopicOrder {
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
    const NAMES: [&str; 9] = [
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

    fn from_name(name: &str) -> Option<Self> {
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

/// Which topics are wanted, and in which order.
pub(super) struct TopicFilter {
    search_text: String,
    condition: Option<PartitionCondition>,
    config_key: Option<String>,
    includes_internal: bool,
    pub(super) needs_sizes: bool,
    order: TopicOrder,
    is_descending: bool,
    start_name: String,
    skip_count: usize,
    limit: usize,
}

impl TopicFilter {
    pub(super) fn from_query(query: TopicsQuery) -> Result<Self, HttpError> {
        let invalid_choice_error = |name: &str, values: &[&str]| {
            HttpError::bad_request(format!("{name} must be one of {}.", values.join(", ")))
        };
        let condition = query.state.map(|name| {
            let condition = PartitionCondition::from_name(&name);
            condition.ok_or_else(|| invalid_choice_error("state", &partition_conditions::NAMES))
        });
        let order = TopicOrder::from_name(query.sort.as_deref().unwrap_or("name"));
        let order = order.ok_or_else(|| invalid_choice_error("sort", &TopicOrder::NAMES))?;
        let is_descending = match query.order.as_deref() {
            None | Some("asc") => false,
            Some("desc") => true,
            Some(_) => return Err(invalid_choice_error("order", &["asc", "desc"])),
        };
        let from = query.from.unwrap_or_default();
        if !from.is_empty() && (order != TopicOrder::Name || is_descending) {
            return Err(HttpError::bad_request("from works only in the order of names; use skip."));
        }
        let skip = query.skip.as_deref().map_or(Ok(0), str::parse::<u32>);
        Ok(Self {
            search_text: query.q.unwrap_or_default().to_lowercase(),
            condition: condition.transpose()?,
            config_key: query.config.filter(|key| !key.is_empty()),
            includes_internal: parse_flag("internal", query.internal)?.unwrap_or(true),
            needs_sizes: parse_flag("sizes", query.sizes)? == Some(true)
                || order == TopicOrder::Size,
            order,
            is_descending,
            start_name: from,
            skip_count: skip.map_err(|_| HttpError::bad_request("skip must be a whole number."))?
                as usize,
            limit: parse_limit(query.limit.as_deref(), TOPICS_MAX)?,
        })
    }

    /// `view` says who asks; `image` is the state that is shown.
    pub(super) fn find_topics(
        &self,
        view: &ReadContext<'_>,
        image: &Image,
        files: &BrokerFiles,
        sizes: Option<&SizeMeasurement>,
        policy: Option<Arc<TopicPolicy>>,
        uncleanly_elected: PartitionIds,
        budget: &ItemBudget,
    ) -> TopicsJson {
        let topics = RequestAuthorizer::of(view, ApiKey::Metadata);
        let configs = RequestAuthorizer::of(view, ApiKey::DescribeConfigs);
        let inherited_configs = InheritedConfigs::new(&ReadContext { image, ..*view }, files);
        let lister = TopicLister::new(image, &inherited_configs, policy, sizes, uncleanly_elected);
        let has_configs =
            |name: &str| configs.may_also(AclOperation::DescribeConfigs, AclResource::Topic(name));
        let is_match = |topic: &TopicView<'_>| {
            let name = topic.name();
            (self.search_text.is_empty() || name.to_lowercase().contains(&self.search_text))
                && (self.includes_internal || !name.starts_with(INTERNAL_PREFIX))
                && topics.may_also(AclOperation::Describe, AclResource::Topic(name))
                && self.config_key.as_ref().is_none_or(|key| {
                    let topic_config = image.config(&ConfigResource::topic(name));
                    topic_config
                        .is_some_and(|topic_config| key == "*" || topic_config.get(key).is_some())
                        && has_configs(name)
                })
                && self.condition.is_none_or(|condition| lister.has_condition(*topic, condition))
        };
        let is_unfiltered = self.search_text.is_empty()
            && self.condition.is_none()
            && self.config_key.is_none()
            && self.includes_internal
            && topics.allows_everything();
        let (total, matching_topics): (_, Box<dyn Iterator<Item = TopicView<'_>>>) =
            if self.condition.is_some_and(|condition| condition.is_ruled_out_by_counters(image)) {
                (0, Box::new(std::iter::empty()))
            } else if is_unfiltered && self.order == TopicOrder::Name && !self.is_descending {
                let candidates =
                    image.topics_from(&self.start_name).take_while(|_| budget.try_consume(1));
                (image.topic_count_from(&self.start_name), Box::new(candidates))
            } else {
                let reads_partitions = self.condition.is_some() || self.order == TopicOrder::State;
                let candidates = image.topics_from(&self.start_name).take_while(|topic| {
                    budget
                        .try_consume(1 + if reads_partitions { topic.partition_count() } else { 0 })
                });
                let mut matching_topics: Vec<_> = candidates.filter(is_match).collect();
                if !budget.is_exceeded() {
                    self.sort_topics(&mut matching_topics, &lister);
                }
                (matching_topics.len(), Box::new(matching_topics.into_iter()))
            };
        let mut remaining_topics = matching_topics.skip(self.skip_count);
        let page = remaining_topics.by_ref().take(self.limit);
        let page =
            page.take_while(|topic| budget.try_consume(ITEMS_PER_TOPIC + topic.partition_count()));
        let topics =
            page.map(|topic| lister.topic_json(topic, has_configs(topic.name()))).collect();
        let next_topic = remaining_topics.next().map(|topic| topic.name().to_owned());
        let may_describe_brokers =
            configs.may_also(AclOperation::DescribeConfigs, AclResource::Cluster);
        let unknown_files =
            if may_describe_brokers { brokers_with_unknown_file(files) } else { Vec::new() };
        let sizes = sizes.map(|sizes| SizeSourcesJson::new(image, sizes));
        TopicsJson { topics, total, next: next_topic, unknown_files, sizes }
    }

    /// Topics with equal values stay in the order of names. Those with an unknown value come last in both directions.
    fn sort_topics(&self, topics: &mut [TopicView<'_>], lister: &TopicLister<'_>) {
        let number = |topic: &TopicView<'_>| match self.order {
            TopicOrder::Partitions => Some(topic.partition_count() as i64),
            TopicOrder::ReplicationFactor => Some(replication_factor(*topic) as i64),
            TopicOrder::MinInsyncReplicas => parse_number(lister.min_isr_text(topic.name()).0),
            // No limit is the longest retention.
            TopicOrder::Retention => parse_number(lister.retention(topic.name()).0)
                .map(|ms| if ms == -1 { i64::MAX } else { ms }),
            TopicOrder::Settings => Some(lister.topic_overrides(topic.name()).len() as i64),
            TopicOrder::Size => lister
                .sizes?
                .topic_size(*topic)
                .bytes
                .map(|bytes| bytes.try_into().unwrap_or(i64::MAX)),
            TopicOrder::Name | TopicOrder::State | TopicOrder::CleanupPolicy => None,
        };
        let apply_direction =
            |order: Ordering| if self.is_descending { order.reverse() } else { order };
        match self.order {
            TopicOrder::Name if self.is_descending => topics.reverse(),
            TopicOrder::Name => {}
            TopicOrder::State => {
                sort_by_key(topics, |topic| Some(lister.count_conditions(*topic)), apply_direction)
            }
            TopicOrder::CleanupPolicy => {
                sort_by_key(topics, |topic| lister.cleanup_policy(topic.name()).0, apply_direction);
            }
            _ => sort_by_key(topics, number, apply_direction),
        }
    }
}

/// Sorts by a key that is computed once for each topic. Topics without a key come last.
fn sort_by_key<'a, K: Ord>(
    topics: &mut [TopicView<'a>],
    key: impl Fn(&TopicView<'a>) -> Option<K>,
    apply_direction: impl Fn(Ordering) -> Ordering,
) {
    let mut keyed_topics: Vec<_> = topics.iter().map(|topic| (key(topic), *topic)).collect();
    keyed_topics.sort_by(|(left_key, _), (right_key, _)| {
        left_key.is_none().cmp(&right_key.is_none()).then(apply_direction(left_key.cmp(right_key)))
    });
    for (slot, (_, topic)) in topics.iter_mut().zip(keyed_topics) {
        *slot = topic;
    }
}
