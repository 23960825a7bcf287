//! `GET /v1/topics`: the topics with their state and the settings that people look for, sorted and filtered.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::describe_brokers_acls_users::limit;
use super::json_views::id;
use super::partition_conditions::{
    self, BrokerRacks, ConditionCounts, PartitionCondition, PartitionConditions,
};
use crate::api::describe_configs::effective_layers;
use crate::http::HttpContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::ListQueue;
use crate::http::openapi::Parameter;
use crate::http::response::{HttpError, JsonReply};
use crate::ids::{ApiKey, ConfigResource};
use crate::image::{Image, TopicView};
use crate::rules::ReadContext;
use crate::rules::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::config_keys::{self, TOPIC};
use crate::rules::configs::{ConfigLayers, Overrides, overrides};
use crate::rules::policy::{self, TopicPolicy};

/// Maximum number of topics in a response.
const TOPICS_MAX: usize = 10_000;

/// The parameters.
pub(crate) const PARAMETERS: &[Parameter] = &[
    Parameter { name: "q", about: "Only topics whose name contains this text.", kind: "string" },
    Parameter {
        name: "state",
        about: "Only topics with a partition in this condition.",
        kind: partition_conditions::SCHEMA,
    },
    Parameter {
        name: "config",
        about: "Only topics that set this key themselves, like retention.ms; *: any key.",
        kind: "string",
    },
    Parameter {
        name: "sort",
        about: "Order of the topics.",
        kind: r#"{"type": "string", "enum": ["name", "partitions", "replication_factor", "state", "min_insync_replicas", "retention", "cleanup_policy", "settings"]}"#,
    },
    Parameter {
        name: "order",
        about: "asc or desc.",
        kind: r#"{"type": "string", "enum": ["asc", "desc"]}"#,
    },
    Parameter {
        name: "from",
        about: "Start at this name; only in the order of names.",
        kind: "string",
    },
    Parameter {
        name: "skip",
        about: "Number of topics to skip.",
        kind: r#"{"type": "integer", "minimum": 0, "maximum": 4294967295}"#,
    },
    Parameter {
        name: "limit",
        about: "Maximum number of topics.",
        kind: r#"{"type": "integer", "minimum": 1, "maximum": 10000}"#,
    },
];

#[derive(Deserialize)]
pub(crate) struct TopicsQuery {
    q: Option<String>,
    state: Option<String>,
    config: Option<String>,
    sort: Option<String>,
    order: Option<String>,
    from: Option<String>,
    skip: Option<String>,
    limit: Option<String>,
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
    /// The settings of the topic itself.
    #[schema(required = true)]
    config: Option<BTreeMap<String, String>>,
    /// Present and true if the topic is protected against deletion.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    protected: bool,
}

/// `GET /v1/topics`.
pub(crate) async fn topics(
    State(context): State<HttpContext>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    seen: RequestedState,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<TopicsQuery>>,
) -> Result<JsonReply<TopicsJson>, HttpError> {
    let filter = TopicFilter::read(asked)?;
    let settings = Arc::clone(&context.settings);
    let list = move || {
        let (view, image) = (http_caller.view(&seen.now, &settings), seen.image());
        Ok(JsonReply::at_end(image, filter.find(&view, image)))
    };
    queue.run(list).await
}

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
}

impl TopicOrder {
    const NAMES: [&str; 8] = [
        "name",
        "partitions",
        "replication_factor",
        "state",
        "min_insync_replicas",
        "retention",
        "cleanup_policy",
        "settings",
    ];

    fn named(name: &str) -> Option<Self> {
        let all = [
            Self::Name,
            Self::Partitions,
            Self::ReplicationFactor,
            Self::State,
            Self::MinInsyncReplicas,
            Self::Retention,
            Self::CleanupPolicy,
            Self::Settings,
        ];
        Self::NAMES.iter().zip(all).find(|(known, _)| **known == name).map(|(_, order)| order)
    }
}

/// Which topics are wanted, and in which order.
struct TopicFilter {
    words: String,
    condition: Option<PartitionCondition>,
    config: Option<String>,
    order: TopicOrder,
    is_falling: bool,
    from: String,
    skip: usize,
    limit: usize,
}

impl TopicFilter {
    fn read(asked: TopicsQuery) -> Result<Self, HttpError> {
        let one_of = |name: &str, values: &[&str]| {
            HttpError::bad(format!("{name} must be one of {}.", values.join(", ")))
        };
        let condition = asked.state.map(|name| {
            let known = PartitionCondition::named(&name);
            known.ok_or_else(|| one_of("state", &partition_conditions::NAMES))
        });
        let order = TopicOrder::named(asked.sort.as_deref().unwrap_or("name"));
        let order = order.ok_or_else(|| one_of("sort", &TopicOrder::NAMES))?;
        let is_falling = match asked.order.as_deref() {
            None | Some("asc") => false,
            Some("desc") => true,
            Some(_) => return Err(one_of("order", &["asc", "desc"])),
        };
        let from = asked.from.unwrap_or_default();
        if !from.is_empty() && (order != TopicOrder::Name || is_falling) {
            return Err(HttpError::bad("from works only in the order of names; use skip."));
        }
        let skip = asked.skip.as_deref().map_or(Ok(0), str::parse::<u32>);
        Ok(Self {
            words: asked.q.unwrap_or_default().to_lowercase(),
            condition: condition.transpose()?,
            config: asked.config.filter(|key| !key.is_empty()),
            order,
            is_falling,
            from,
            skip: skip.map_err(|_| HttpError::bad("skip must be a whole number."))? as usize,
            limit: limit(asked.limit.as_deref(), TOPICS_MAX)?,
        })
    }

    /// `view` says who asks; `image` is the state that is shown.
    fn find(&self, view: &ReadContext<'_>, image: &Image) -> TopicsJson {
        let topics = RequestAuthorizer::of(view, ApiKey::Metadata);
        let configs = RequestAuthorizer::of(view, ApiKey::DescribeConfigs);
        let lister = TopicLister {
            image,
            layers: effective_layers(&ReadContext { image, ..*view }),
            racks: BrokerRacks::of(image),
            policy: policy::is_in_use(image)
                .then(|| TopicPolicy::of(&ReadContext { image, ..*view })),
        };
        let has_configs =
            |name: &str| configs.may_also(AclOperation::DescribeConfigs, AclResource::Topic(name));
        let is_wanted = |topic: &TopicView<'_>| {
            let name = topic.name();
            (self.words.is_empty() || name.to_lowercase().contains(&self.words))
                && topics.may_also(AclOperation::Describe, AclResource::Topic(name))
                && self.config.as_ref().is_none_or(|key| {
                    let own = image.config(&ConfigResource::topic(name));
                    own.is_some_and(|own| key == "*" || own.get(key).is_some()) && has_configs(name)
                })
                && self.condition.is_none_or(|it| lister.has(*topic, it))
        };
        let mut found = match self.condition.is_some_and(|it| it.is_nowhere(image)) {
            true => Vec::new(),
            false => image.topics_from(&self.from).filter(is_wanted).collect(),
        };
        self.sort(&mut found, &lister);
        let total = found.len();
        let mut rest = found.into_iter().skip(self.skip);
        let page = rest.by_ref().take(self.limit);
        let topics = page.map(|it| lister.topic(it, has_configs(it.name()))).collect();
        TopicsJson { topics, total, next: rest.next().map(|topic| topic.name().to_owned()) }
    }

    /// Topics with equal values stay in the order of names.
    fn sort(&self, topics: &mut [TopicView<'_>], lister: &TopicLister<'_>) {
        let number = |topic: &TopicView<'_>| match self.order {
            TopicOrder::Partitions => topic.partition_count() as i64,
            TopicOrder::ReplicationFactor => replication_factor(*topic) as i64,
            TopicOrder::MinInsyncReplicas => i64::from(lister.min_isr(topic.name())),
            // No limit is the longest retention.
            TopicOrder::Retention => match lister.number(topic.name(), "retention.ms") {
                Some(-1) | None => i64::MAX,
                Some(ms) => ms,
            },
            TopicOrder::Settings => lister.own(topic.name()).len() as i64,
            TopicOrder::Name | TopicOrder::State | TopicOrder::CleanupPolicy => 0,
        };
        let direct = |order: Ordering| if self.is_falling { order.reverse() } else { order };
        match self.order {
            TopicOrder::Name if self.is_falling => topics.reverse(),
            TopicOrder::Name => {}
            TopicOrder::State => sort_by_key(topics, |it| lister.conditions(*it), direct),
            TopicOrder::CleanupPolicy => {
                sort_by_key(topics, |it| lister.text(it.name(), "cleanup.policy"), direct);
            }
            _ => sort_by_key(topics, number, direct),
        }
    }
}

/// Sorts by a key that is computed once for each topic.
fn sort_by_key<'a, K: Ord>(
    topics: &mut [TopicView<'a>],
    key: impl Fn(&TopicView<'a>) -> K,
    direct: impl Fn(Ordering) -> Ordering,
) {
    let mut keyed: Vec<_> = topics.iter().map(|topic| (key(topic), *topic)).collect();
    keyed.sort_by(|(one, _), (other, _)| direct(one.cmp(other)));
    for (place, (_, topic)) in topics.iter_mut().zip(keyed) {
        *place = topic;
    }
}

/// What topics are described with.
struct TopicLister<'a> {
    image: &'a Image,
    layers: ConfigLayers<'a>,
    racks: BrokerRacks,
    policy: Option<TopicPolicy>,
}

impl<'a> TopicLister<'a> {
    fn own(&self, topic: &str) -> Overrides<'a> {
        overrides(self.image, &ConfigResource::topic(topic))
    }

    fn min_isr(&self, topic: &str) -> i32 {
        self.layers.min_insync_replicas(&self.own(topic))
    }

    /// The value of a key as it applies to this topic.
    fn text(&self, topic: &str, key: &str) -> Option<String> {
        let key = config_keys::find(TOPIC, key)?;
        self.layers.topic(key, &self.own(topic)).value.map(|text| text.into_owned())
    }

    fn number(&self, topic: &str, key: &str) -> Option<i64> {
        self.text(topic, key)?.trim().parse().ok()
    }

    /// Whether any partition of the topic is in this condition.
    fn has(&self, topic: TopicView<'_>, condition: PartitionCondition) -> bool {
        let min_isr = self.min_isr(topic.name());
        topic.partitions().any(|it| condition.holds(it, min_isr, &self.racks))
    }

    fn conditions(&self, topic: TopicView<'_>) -> ConditionCounts {
        let min_isr = self.min_isr(topic.name());
        let mut counts = ConditionCounts::default();
        for partition in topic.partitions() {
            counts.add(PartitionConditions::of(partition, min_isr, &self.racks));
        }
        counts
    }

    fn topic(&self, topic: TopicView<'_>, has_configs: bool) -> TopicJson {
        let name = topic.name();
        let own =
            || self.own(name).into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
        TopicJson {
            name: name.to_owned(),
            id: id(topic.id()),
            partition_count: topic.partition_count(),
            replication_factor: replication_factor(topic),
            states: self.conditions(topic).by_name(),
            min_insync_replicas: has_configs.then(|| self.min_isr(name)),
            retention_ms: self.number(name, "retention.ms").filter(|_| has_configs),
            cleanup_policy: self.text(name, "cleanup.policy").filter(|_| has_configs),
            config: has_configs.then(|| own().collect()),
            protected: self.policy.as_ref().is_some_and(|it| it.is_protected(name)),
        }
    }
}

fn replication_factor(topic: TopicView<'_>) -> usize {
    let first = topic.partitions().next();
    first.map_or(0, |it| it.replicas().len().saturating_sub(it.adding().len()))
}
