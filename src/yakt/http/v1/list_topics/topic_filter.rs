//! Selects the topics of the list.

use std::sync::Arc;

use super::topic_lister::TopicLister;
use super::topic_order::{TopicOrder, TopicSorting};
use super::{SizeSourcesJson, TOPICS_MAX, TopicsJson, TopicsQuery};
use crate::client::broker_files::BrokerFiles;
use crate::http::broker_configs::{InheritedConfigs, brokers_with_unknown_file};
use crate::http::extractors::parse_flag;
use crate::http::history::change_filter::SearchText;
use crate::http::history::work_queue::{ITEMS_PER_ELEMENT, ItemBudget};
use crate::http::page_cursor;
use crate::http::response::HttpError;
use crate::http::size_measurement::SizeMeasurement;
use crate::http::v1::describe_brokers_acls_users::parse_limit;
use crate::http::v1::partition_conditions::{ConditionContext, PartitionCondition};
use yakt_core::base::ids::{ApiKey, ConfigResource};
use yakt_core::health::PartitionIds;
use yakt_core::image::{Image, TopicView};
use yakt_core::rules::ReadContext;
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use yakt_core::rules::configs::broker_values::BrokerValues;
use yakt_core::rules::policy::TopicPolicy;

/// A listed topic needs several lookups of its configuration.
const ITEMS_PER_TOPIC: usize = 2 * ITEMS_PER_ELEMENT;
/// Kafka and its tools begin the names of their own topics with this.
const INTERNAL_PREFIX: &str = "__";

/// Which topics are wanted, and in which order.
pub(super) struct TopicFilter {
    search_text: String,
    condition: Option<PartitionCondition>,
    config_key: Option<String>,
    setting_text: Option<SearchText>,
    includes_internal: bool,
    pub(super) needs_sizes: bool,
    sorting: TopicSorting,
    skip_count: usize,
    limit: usize,
}

impl TopicFilter {
    /// The names of conditions and orders are checked before.
    pub(super) fn from_query(query: TopicsQuery, is_state_fixed: bool) -> Result<Self, HttpError> {
        let order =
            query.sort.as_deref().and_then(TopicOrder::from_name).unwrap_or(TopicOrder::Name);
        Ok(Self {
            search_text: query.q.unwrap_or_default().to_lowercase(),
            condition: query.state.as_deref().and_then(PartitionCondition::from_name),
            config_key: query.config.filter(|key| !key.is_empty()),
            setting_text: query.setting.filter(|text| !text.is_empty()).map(SearchText::from),
            includes_internal: parse_flag("internal", query.internal)?.unwrap_or(true),
            needs_sizes: parse_flag("sizes", query.sizes)? == Some(true)
                || order == TopicOrder::Size,
            sorting: TopicSorting::new(order, query.order.as_deref() == Some("desc"), query.from)?,
            skip_count: page_cursor::parse_skip(query.skip.as_deref(), is_state_fixed)?,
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
        let values = BrokerValues::of(&ReadContext { image, ..*view });
        let context = ConditionContext::new(&values, files, uncleanly_elected);
        let lister = TopicLister::new(image, &inherited_configs, policy, sizes, context);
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
                && self.setting_text.as_ref().is_none_or(|text| {
                    let mut settings = lister.topic_overrides(name).into_iter();
                    settings.any(|(key, value)| text.is_in_setting(key, value)) && has_configs(name)
                })
                && self.condition.is_none_or(|condition| lister.has_condition(*topic, condition))
        };
        let is_unfiltered = self.search_text.is_empty()
            && self.condition.is_none()
            && self.config_key.is_none()
            && self.setting_text.is_none()
            && self.includes_internal
            && topics.allows_everything();
        let (total, matching_topics): (_, Box<dyn Iterator<Item = TopicView<'_>>>) = if self
            .condition
            .is_some_and(|condition| condition.is_ruled_out_by_counters(image))
        {
            (0, Box::new(std::iter::empty()))
        } else if is_unfiltered && self.sorting.is_order_of_image() {
            let candidates =
                image.topics_from(self.sorting.first_name()).take_while(|_| budget.try_consume(1));
            (image.topic_count_from(self.sorting.first_name()), Box::new(candidates))
        } else {
            let reads_partitions =
                self.condition.is_some() || self.sorting.order == TopicOrder::State;
            let candidates = image.topics_from(self.sorting.first_name()).take_while(|topic| {
                budget.try_consume(1 + if reads_partitions { topic.partition_count() } else { 0 })
            });
            let mut matching_topics: Vec<_> = candidates.filter(is_match).collect();
            if !budget.is_exceeded() {
                matching_topics = self.sorting.sort(matching_topics, &lister, &has_configs);
            }
            (matching_topics.len(), Box::new(matching_topics.into_iter()))
        };
        let mut remaining_topics = matching_topics.skip(self.skip_count);
        let page = remaining_topics.by_ref().take(self.limit);
        let page =
            page.take_while(|topic| budget.try_consume(ITEMS_PER_TOPIC + topic.partition_count()));
        let topics =
            page.map(|topic| lister.topic_json(topic, has_configs(topic.name()))).collect();
        let next_topic =
            remaining_topics.next().map(|topic| self.sorting.cursor(topic, &lister, &has_configs));
        let may_describe_brokers =
            configs.may_also(AclOperation::DescribeConfigs, AclResource::Cluster);
        let unknown_files =
            if may_describe_brokers { brokers_with_unknown_file(files) } else { Vec::new() };
        let sizes = sizes.map(|sizes| SizeSourcesJson::new(image, sizes));
        TopicsJson { topics, total, next: next_topic, unknown_files, sizes }
    }
}
