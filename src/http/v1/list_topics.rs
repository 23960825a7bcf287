//! `GET /v1/topics`: the topics with their state and the settings that people look for, sorted and filtered.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Extension;
use axum::extract::{Query, State};
use axum::response::Response;
use futures::future::OptionFuture;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::describe_brokers_acls_users::parse_limit;
use super::json_views::id;
use super::partition_conditions::{
    self, BrokerRacks, ConditionCounts, PartitionCondition, PartitionConditions,
};
use crate::api::yakt_only::check_permission;
use crate::http::HttpContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::broker_configs::{
    Assumption, BrokerFileCache, BrokerFiles, InheritedConfigs, InheritedValue, UnknownFileJson,
    brokers_with_unknown_file,
};
use crate::http::extractors::{CheckedExtractor, parse_flag};
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::{ITEMS_PER_ELEMENT, ItemBudget, ListQueue};
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply};
use crate::http::size_measurement::{SizeCache, SizeMeasurement};
use crate::ids::{ApiKey, ConfigResource};
use crate::image::{Image, TopicView};
use crate::locks::lock;
use crate::rules::ReadContext;
use crate::rules::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::configs::{MIN_INSYNC_REPLICAS, Overrides, overrides};
use crate::rules::policy::{PolicyCache, TopicPolicy};

/// Maximum number of topics in a response.
const TOPICS_MAX: usize = 10_000;
/// A listed topic needs several lookups of its configuration.
const ITEMS_PER_TOPIC: usize = 2 * ITEMS_PER_ELEMENT;
/// Kafka and its tools begin the names of their own topics with this.
const INTERNAL_PREFIX: &str = "__";
const RETENTION_MS: &str = "retention.ms";
const CLEANUP_POLICY: &str = "cleanup.policy";

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct TopicsQuery {
        /// Only topics whose name contains this text.
        q: Option<String> = Text,
        /// Only topics with a partition in this condition.
        state: Option<String> = Schema(partition_conditions::SCHEMA),
        /// Only topics that set this key themselves, like retention.ms; *: any key.
        config: Option<String> = Text,
        /// false: leave out internal topics, whose names begin with two underscores.
        internal: Option<String> = Flag,
        /// true: ask the brokers for the sizes, which takes up to 15 seconds. Not with at; sort=size implies it.
        sizes: Option<String> = Flag,
        /// Order of the topics.
        sort: Option<String> = OneOf(&["name", "partitions", "replication_factor", "state", "min_insync_replicas", "retention", "cleanup_policy", "settings", "size"]),
        /// asc or desc.
        order: Option<String> = OneOf(&["asc", "desc"]),
        /// Start at this name; only in the order of names.
        from: Option<String> = Text,
        /// Number of topics to skip.
        skip: Option<String> = Range(0, u32::MAX.into()),
        /// Maximum number of topics.
        limit: Option<String> = Limit(TOPICS_MAX),
    }
}

/// Topics.
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicsJson {
    /// In the requested order; by name unless asked otherwise.
    topics: Vec<TopicJson>,
    /// How many match, with those of all pages. With `from`, earlier ones do not count.
    total: usize,
    /// Ask from here on for more; null: that was all.
    #[schema(required = true)]
    next: Option<String>,
    /// The unfenced brokers that have not reported their configuration file; absent if all have, and for a caller that may
    /// not describe the configuration of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    unknown_files: Vec<UnknownFileJson>,
    /// Where the sizes come from; absent unless they are requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    sizes: Option<SizeSourcesJson>,
}

/// The age of the sizes, and why some are unknown.
#[derive(Serialize, ToSchema)]
struct SizeSourcesJson {
    /// When the brokers were asked, in milliseconds since 1970; null: `yakt.moves.sizes` is false.
    #[schema(required = true)]
    measured_at: Option<i64>,
    /// The brokers that have not reported.
    unknown_brokers: Vec<UnknownSizesJson>,
}

/// A broker that has not reported its sizes.
#[derive(Serialize, ToSchema)]
struct UnknownSizesJson {
    /// Its id.
    broker: i32,
    /// The cause.
    reason: String,
}

impl SizeSourcesJson {
    fn new(image: &Image, sizes: &SizeMeasurement) -> Self {
        let unknown_brokers = image.brokers().filter_map(|broker| {
            let reason = sizes.log_dirs(image, broker).err()?.to_owned();
            Some(UnknownSizesJson { broker: broker.id.0, reason })
        });
        Self { measured_at: sizes.measured_at, unknown_brokers: unknown_brokers.collect() }
    }
}

/// A topic in the list.
#[derive(Serialize, ToSchema)]
struct TopicJson {
    /// Its name.
    name: String,
    /// Its id.
    id: String,
    /// How many partitions it has.
    partition_count: usize,
    /// How many replicas its first partition has; those that a reassignment adds do not count.
    replication_factor: usize,
    /// How many partitions are in which condition, named as for the parameter `state`; those with none are left out.
    states: BTreeMap<&'static str, usize>,
    /// `min.insync.replicas` as it applies; null for a caller that may not describe configurations, as what follows.
    #[schema(required = true)]
    min_insync_replicas: Option<i32>,
    /// `retention.ms` as it applies; -1: no limit.
    #[schema(required = true)]
    retention_ms: Option<i64>,
    /// `cleanup.policy` as it applies.
    #[schema(required = true)]
    cleanup_policy: Option<String>,
    /// Those of the three fields before whose value is not known, each with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(required = false)]
    assumed: BTreeMap<&'static str, Assumption>,
    /// The settings of the topic itself.
    #[schema(required = true)]
    config: Option<BTreeMap<String, String>>,
    /// Present and true if the topic is protected against deletion.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    protected: bool,
    /// The size of one in-sync replica of each partition, without remote storage. Absent unless sizes are requested; null:
    /// for some partition, no such replica has reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    bytes: Option<Option<u64>>,
    /// The same for all replicas; null: some replica has not reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    disk_bytes: Option<Option<u64>>,
}

/// `GET /v1/topics`.
pub(crate) async fn list_topics(
    State(context): State<HttpContext>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    Extension(files): Extension<BrokerFileCache>,
    Extension(size_cache): Extension<SizeCache>,
    Extension(policies): Extension<SharedPolicyCache>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<TopicsQuery>>,
) -> Result<Response, HttpError> {
    let filter = TopicFilter::from_query(query)?;
    let settings = Arc::clone(&context.settings);
    let sizes = if filter.needs_sizes {
        let view = http_caller.read_context(&requested_state.latest_state, &settings);
        check_permission(
            &view,
            ApiKey::DescribeLogDirs,
            AclOperation::Describe,
            AclResource::Cluster,
        )?;
        if requested_state.past_state().is_some() {
            return Err(HttpError::bad_request("Sizes are known only for the present."));
        }
        Some(&size_cache)
    } else {
        None
    };
    let sizes = OptionFuture::from(
        sizes.map(|cache| cache.measure(requested_state.image(), context.clock.now())),
    );
    let (files, sizes) = tokio::join!(files.unfenced_files(&requested_state), sizes);
    let list = move |budget: &ItemBudget| {
        let view = http_caller.read_context(&requested_state.latest_state, &settings);
        let image = requested_state.image();
        let policy = TopicPolicy::from_cache(&ReadContext { image, ..view }, &lock(&policies));
        JsonReply::at_image_end(
            image,
            filter.find_topics(&view, image, &files, sizes.as_deref(), policy, budget),
        )
    };
    Ok(queue.respond_with_budget(list).await)
}

/// The compiled rules, which say whether a topic is protected.
pub(crate) type SharedPolicyCache = Arc<Mutex<PolicyCache>>;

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
struct TopicFilter {
    search_text: String,
    condition: Option<PartitionCondition>,
    config_key: Option<String>,
    includes_internal: bool,
    needs_sizes: bool,
    order: TopicOrder,
    is_descending: bool,
    start_name: String,
    skip_count: usize,
    limit: usize,
}

impl TopicFilter {
    fn from_query(query: TopicsQuery) -> Result<Self, HttpError> {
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
    fn find_topics(
        &self,
        view: &ReadContext<'_>,
        image: &Image,
        files: &BrokerFiles,
        sizes: Option<&SizeMeasurement>,
        policy: Option<Arc<TopicPolicy>>,
        budget: &ItemBudget,
    ) -> TopicsJson {
        let topics = RequestAuthorizer::of(view, ApiKey::Metadata);
        let configs = RequestAuthorizer::of(view, ApiKey::DescribeConfigs);
        let inherited_configs = InheritedConfigs::new(&ReadContext { image, ..*view }, files);
        let lister = TopicLister {
            image,
            min_isr: inherited_configs.value_by_name(MIN_INSYNC_REPLICAS),
            retention: inherited_configs.value_by_name(RETENTION_MS),
            cleanup_policy: inherited_configs.value_by_name(CLEANUP_POLICY),
            racks: BrokerRacks::from_image(image),
            policy,
            sizes,
        };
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

    /// Topics with equal values stay in the order of names. Those with an assumed or unknown value come last in both directions.
    fn sort_topics(&self, topics: &mut [TopicView<'_>], lister: &TopicLister<'_>) {
        let number = |topic: &TopicView<'_>| match self.order {
            TopicOrder::Partitions => Some(topic.partition_count() as i64),
            TopicOrder::ReplicationFactor => Some(replication_factor(*topic) as i64),
            TopicOrder::MinInsyncReplicas => {
                parse_number(value_unless_assumed(lister.min_isr_text(topic.name())))
            }
            // No limit is the longest retention.
            TopicOrder::Retention => {
                parse_number(value_unless_assumed(lister.retention(topic.name())))
                    .map(|ms| if ms == -1 { i64::MAX } else { ms })
            }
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
                sort_by_key(
                    topics,
                    |topic| value_unless_assumed(lister.cleanup_policy(topic.name())),
                    apply_direction,
                );
            }
            _ => sort_by_key(topics, number, apply_direction),
        }
    }
}

/// The value of a key for a topic, and why it is only assumed.
type TopicValue<'a> = (Option<&'a str>, Option<Assumption>);

fn value_unless_assumed((value, assumption): TopicValue<'_>) -> Option<&str> {
    value.filter(|_| assumption.is_none())
}

fn parse_number(text: Option<&str>) -> Option<i64> {
    text?.trim().parse().ok()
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

/// What topics are described with.
struct TopicLister<'a> {
    image: &'a Image,
    min_isr: InheritedValue,
    retention: InheritedValue,
    cleanup_policy: InheritedValue,
    racks: BrokerRacks,
    policy: Option<Arc<TopicPolicy>>,
    sizes: Option<&'a SizeMeasurement>,
}

impl<'a> TopicLister<'a> {
    fn topic_overrides(&self, topic: &str) -> Overrides<'a> {
        overrides(self.image, &ConfigResource::topic(topic))
    }

    fn min_isr(&self, topic: &str) -> i32 {
        self.min_isr.min_isr(self.image, topic)
    }

    fn min_isr_text(&self, topic: &str) -> TopicValue<'_> {
        self.min_isr.value_for_topic(self.image, topic, MIN_INSYNC_REPLICAS)
    }

    fn retention(&self, topic: &str) -> TopicValue<'_> {
        self.retention.value_for_topic(self.image, topic, RETENTION_MS)
    }

    fn cleanup_policy(&self, topic: &str) -> TopicValue<'_> {
        self.cleanup_policy.value_for_topic(self.image, topic, CLEANUP_POLICY)
    }

    /// Whether any partition of the topic is in this condition.
    fn has_condition(&self, topic: TopicView<'_>, condition: PartitionCondition) -> bool {
        let min_isr = self.min_isr(topic.name());
        topic
            .partitions()
            .any(|partition| condition.matches_partition(partition, min_isr, &self.racks))
    }

    fn count_conditions(&self, topic: TopicView<'_>) -> ConditionCounts {
        let min_isr = self.min_isr(topic.name());
        let mut counts = ConditionCounts::default();
        for partition in topic.partitions() {
            counts.add(PartitionConditions::new(partition, min_isr, &self.racks));
        }
        counts
    }

    fn topic_json(&self, topic: TopicView<'_>, has_configs: bool) -> TopicJson {
        let name = topic.name();
        let topic_config = || {
            self.topic_overrides(name)
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
        };
        let retention = self.retention(name);
        let cleanup_policy = self.cleanup_policy(name);
        let assumed_fields = [
            ("min_insync_replicas", self.min_isr_text(name).1),
            ("retention_ms", retention.1),
            ("cleanup_policy", cleanup_policy.1),
        ];
        let assumed_fields =
            assumed_fields.into_iter().filter_map(|(field, reason)| Some((field, reason?)));
        let size = self.sizes.map(|sizes| sizes.topic_size(topic));
        TopicJson {
            bytes: size.map(|size| size.bytes),
            disk_bytes: size.map(|size| size.disk_bytes),
            name: name.to_owned(),
            id: id(topic.id()),
            partition_count: topic.partition_count(),
            replication_factor: replication_factor(topic),
            states: self.count_conditions(topic).counts_by_name(),
            min_insync_replicas: has_configs.then(|| self.min_isr(name)),
            retention_ms: parse_number(retention.0).filter(|_| has_configs),
            cleanup_policy: cleanup_policy.0.filter(|_| has_configs).map(str::to_owned),
            assumed: assumed_fields.filter(|_| has_configs).collect(),
            config: has_configs.then(|| topic_config().collect()),
            protected: self.policy.as_ref().is_some_and(|policy| policy.is_protected(name)),
        }
    }
}

fn replication_factor(topic: TopicView<'_>) -> usize {
    let first_partition = topic.partitions().next();
    first_partition
        .map_or(0, |partition| partition.replicas().len().saturating_sub(partition.adding().len()))
}
