//! `GET /v1/topics`: the topics with their state and the settings that people look for, sorted and filtered.

mod topic_filter;
mod topic_lister;
mod topic_order;
mod topic_retention;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Extension;
use axum::extract::{Query, State};
use axum::response::Response;
use futures::future::OptionFuture;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::topic_filter::TopicFilter;
use self::topic_order::TopicOrder;
use self::topic_retention::RetentionLimit;
use super::partition_conditions;
use crate::client::broker_files::BrokerFileCache;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::broker_configs::{Assumption, UnknownFileJson};
use crate::http::extractors::CheckedExtractor;
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::{ItemBudget, ListQueue};
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply};
use crate::http::size_measurement::{SizeCache, SizeMeasurement};
use yakt_core::api::yakt_only::check_permission;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::locks::lock;
use yakt_core::image::Image;
use yakt_core::rules::access::authorize::{AclOperation, AclResource};
use yakt_core::rules::policy::{PolicyCache, TopicPolicy};

/// Maximum number of topics in a response.
const TOPICS_MAX: usize = 10_000;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct TopicsQuery {
        /// Only topics whose name contains this text.
        q: Option<String> = Text,
        /// Only topics with a partition in this condition, or one with unknown_min_isr that may be in it.
        state: Option<String> = OneOf(&partition_conditions::NAMES),
        /// Only topics that set this key themselves, like retention.ms; *: any key.
        config: Option<String> = Text,
        /// Only topics with a setting of their own that contains this text, or has this value, like 30 days.
        setting: Option<String> = Text,
        /// false: leave out internal topics, whose names begin with two underscores.
        internal: Option<String> = Flag,
        /// true: ask the brokers for the sizes, which takes up to 15 seconds. Not with at; sort=size implies it.
        sizes: Option<String> = Flag,
        /// Order of the topics.
        sort: Option<String> = OneOf(&TopicOrder::NAMES),
        /// asc or desc.
        order: Option<String> = OneOf(&["asc", "desc"]),
        /// Start of the page: the next of the previous page. In the ascending order of names, it can be any name.
        from: Option<String> = Text,
        /// Number of topics to skip; only with an offset in at.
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
    /// Pass this as from to get the next page; null: that was all.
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
pub(super) struct SizeSourcesJson {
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
    pub(super) fn new(image: &Image, sizes: &SizeMeasurement) -> Self {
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
    /// `retention.ms` as it applies; -1: no limit of time.
    #[schema(required = true)]
    retention_ms: Option<i64>,
    /// `cleanup.policy` as it applies.
    #[schema(required = true)]
    cleanup_policy: Option<String>,
    /// Those of the three fields before that are null because their value is not known, each with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(required = false)]
    assumed: BTreeMap<&'static str, Assumption>,
    /// `retention.bytes` as it applies, for each partition; -1: no limit of size. Absent if it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    retention_bytes: Option<i64>,
    /// Which of the two limits delete records. Absent if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    retention_limit: Option<RetentionLimit>,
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
    /// The sum of the sizes for all replicas; null: some replica has not reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    disk_bytes: Option<Option<u64>>,
}

/// `GET /v1/topics`.
pub(crate) async fn list_topics(
    State(context): State<Arc<NodeContext>>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    Extension(files): Extension<BrokerFileCache>,
    Extension(size_cache): Extension<SizeCache>,
    Extension(policies): Extension<SharedPolicyCache>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<TopicsQuery>>,
) -> Result<Response, HttpError> {
    let filter = TopicFilter::from_query(query, requested_state.is_fixed)?;
    let settings = Arc::clone(&context.settings);
    let sizes =
        request_sizes(filter.needs_sizes, &context, &http_caller, &requested_state, &size_cache)?;
    let (files, sizes) = tokio::join!(files.unfenced_files(&requested_state), sizes);
    let elected = partition_conditions::uncleanly_elected(&context, &requested_state);
    let list = move |budget: &ItemBudget| {
        let view = http_caller.read_context(&requested_state.latest_state, &settings);
        let image = requested_state.image();
        let policy = TopicPolicy::from_cache(image, &lock(&policies));
        JsonReply::at_image_end(
            image,
            filter.find_topics(
                &view,
                image,
                &files,
                sizes.as_deref(),
                policy,
                elected.clone(),
                budget,
            ),
        )
    };
    Ok(queue.respond_with_budget(list).await)
}

/// The measurement of the sizes, if the request needs them and may have them.
pub(super) fn request_sizes<'a>(
    is_needed: bool,
    context: &NodeContext,
    caller: &HttpCaller,
    state: &'a RequestedState,
    cache: &'a SizeCache,
) -> Result<impl Future<Output = Option<Arc<SizeMeasurement>>> + use<'a>, HttpError> {
    if is_needed {
        let view = caller.read_context(&state.latest_state, &context.settings);
        check_permission(
            &view,
            ApiKey::DescribeLogDirs,
            AclOperation::Describe,
            AclResource::Cluster,
        )?;
        if state.past_state().is_some() {
            return Err(HttpError::bad_request("Sizes are known only for the present."));
        }
    }
    Ok(OptionFuture::from(is_needed.then(|| cache.measure(state.image(), context.clock.now()))))
}

/// The compiled rules, which say whether a topic is protected.
pub(crate) type SharedPolicyCache = Arc<Mutex<PolicyCache>>;
