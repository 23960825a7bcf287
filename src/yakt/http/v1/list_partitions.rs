//! `GET /v1/partitions`: the partitions of all topics, by condition, broker and topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::response::Response;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::describe_brokers_acls_users::parse_limit;
use super::json_views::raw_broker_ids;
use super::list_topics::{SizeSourcesJson, request_sizes};
use super::partition_conditions::{
    self, ConditionContext, PartitionCondition, PartitionConditions,
};
use super::partition_search::{BrokerRole, PartitionFilter, PartitionSearch, sort_key};
use crate::client::broker_files::BrokerFileCache;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::broker_configs::InheritedConfigs;
use crate::http::extractors::{CheckedExtractor, parse_flag};
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::{ItemBudget, ListQueue};
use crate::http::page_cursor;
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply};
use crate::http::size_measurement::{SizeCache, SizeMeasurement};
use yakt_core::base::ids::{ApiKey, BrokerId};
use yakt_core::image::PartitionView;
use yakt_core::rules::ReadContext;
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use yakt_core::rules::configs::MIN_INSYNC_REPLICAS;
use yakt_core::rules::configs::broker_values::BrokerValues;

/// Maximum number of partitions in a response.
const PARTITIONS_MAX: usize = 10_000;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct PartitionListQuery {
        /// Only partitions in this condition, and those with unknown_min_isr that may be in it.
        state: Option<String> = OneOf(&partition_conditions::NAMES),
        /// Only partitions of this broker.
        broker: Option<String> = Range(0, i32::MAX.into()),
        /// With broker: only those that it leads, or whose replica on it is out of sync; default: all that it hosts.
        role: Option<String> = OneOf(&["replica", "leader", "out_of_sync"]),
        /// Only partitions of this topic.
        topic: Option<String> = Text,
        /// true: also count the partitions in each condition; state does not restrict these counts.
        counts: Option<String> = Flag,
        /// true: ask the brokers for the sizes, which takes up to 15 seconds. Not with at.
        sizes: Option<String> = Flag,
        /// Start of the page: the next of the previous page.
        from: Option<String> = PageCursor,
        /// Maximum number of partitions.
        limit: Option<String> = Limit(PARTITIONS_MAX),
    }
}

/// Partitions, ordered by topic and index.
#[derive(Serialize, ToSchema)]
pub(crate) struct PartitionsJson {
    partitions: Vec<ListedPartitionJson>,
    /// How many match, with those of all pages.
    total: usize,
    /// Pass this as from to get the next page; null: that was all.
    #[schema(required = true)]
    next: Option<String>,
    /// With the parameter `counts`: how many partitions are in which condition; those with none are left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    counts: Option<BTreeMap<&'static str, usize>>,
    /// Present if `min.insync.replicas` of the brokers is unknown or differs between them: the value of the first broker, or
    /// else that of this node's file.
    #[serde(skip_serializing_if = "Option::is_none")]
    assumed_min_insync_replicas: Option<i32>,
    /// Where the sizes come from; absent unless they are requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    sizes: Option<SizeSourcesJson>,
}

/// A partition in the list.
#[derive(Serialize, ToSchema)]
struct ListedPartitionJson {
    /// Name of its topic.
    topic: String,
    /// Its index.
    partition: i32,
    /// The broker that leads it; null: it is offline.
    #[schema(required = true)]
    leader: Option<i32>,
    /// Brokers that hold it, the preferred leader first.
    replicas: Vec<i32>,
    /// Those in sync.
    isr: Vec<i32>,
    /// Replicas that a reassignment adds.
    adding: Vec<i32>,
    /// Replicas that it removes.
    removing: Vec<i32>,
    /// Its conditions, named as for `state`, the worst first.
    states: Vec<&'static str>,
    /// The size of its largest in-sync replica. Absent unless sizes are requested; null: unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    bytes: Option<Option<u64>>,
    /// The size of all its replicas. Absent unless sizes are requested; null: unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    disk_bytes: Option<Option<u64>>,
}

impl ListedPartitionJson {
    fn new(
        (partition, conditions): (PartitionView<'_>, PartitionConditions),
        sizes: Option<&SizeMeasurement>,
    ) -> Self {
        let size = sizes.map(|sizes| sizes.partition_size(partition));
        Self {
            topic: partition.topic_name().to_owned(),
            partition: partition.index(),
            leader: partition.leader().map(|leader| leader.0),
            replicas: raw_broker_ids(&partition.replicas()),
            isr: raw_broker_ids(&partition.isr()),
            adding: raw_broker_ids(partition.adding()),
            removing: raw_broker_ids(partition.removing()),
            states: conditions.names().collect(),
            bytes: size.map(|size| size.bytes),
            disk_bytes: size.map(|size| size.disk_bytes),
        }
    }
}

/// `GET /v1/partitions`.
pub(crate) async fn list_partitions(
    State(context): State<Arc<NodeContext>>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    Extension(files): Extension<BrokerFileCache>,
    Extension(size_cache): Extension<SizeCache>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<PartitionListQuery>>,
) -> Result<Response, HttpError> {
    let needs_sizes = parse_flag("sizes", query.sizes.clone())? == Some(true);
    let filter = PartitionFilter::from_query(query)?;
    let settings = Arc::clone(&context.settings);
    let sizes = request_sizes(needs_sizes, &context, &http_caller, &requested_state, &size_cache)?;
    let (files, sizes) = tokio::join!(files.unfenced_files(&requested_state), sizes);
    let elected = partition_conditions::uncleanly_elected(&context, &requested_state);
    let list = move |budget: &ItemBudget| {
        let view = http_caller.read_context(&requested_state.latest_state, &settings);
        let image = requested_state.image();
        let authorizer = RequestAuthorizer::of(&view, ApiKey::Metadata);
        let view = ReadContext { image, ..view };
        let inherited_min_isr =
            InheritedConfigs::new(&view, &files).value_by_name(MIN_INSYNC_REPLICAS);
        let can_describe =
            |topic: &str| authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic));
        let search = PartitionSearch {
            filter: &filter,
            image,
            context: ConditionContext::new(&BrokerValues::of(&view), &files, elected.clone()),
            can_describe: &can_describe,
            can_describe_all: authorizer.allows_everything(),
            budget,
        };
        let (mut partitions, total) = search.find_page();
        let next = partitions
            .get(filter.limit)
            .map(|(partition, _)| page_cursor::encode(&sort_key(*partition)));
        partitions.truncate(filter.limit);
        let assumed_min_isr = inherited_min_isr.assumption.and(inherited_min_isr.value.as_deref());
        let partitions = partitions
            .into_iter()
            .map(|it| ListedPartitionJson::new(it, sizes.as_deref()))
            .collect();
        let page = PartitionsJson {
            partitions,
            total,
            next,
            counts: filter
                .should_include_counts
                .then(|| search.count_conditions().counts_by_name()),
            assumed_min_insync_replicas: assumed_min_isr.and_then(|value| value.parse().ok()),
            sizes: sizes.as_deref().map(|sizes| SizeSourcesJson::new(image, sizes)),
        };
        JsonReply::at_image_end(image, page)
    };
    Ok(queue.respond_with_budget(list).await)
}

impl PartitionFilter {
    /// The names of conditions and roles are checked before.
    fn from_query(query: PartitionListQuery) -> Result<Self, HttpError> {
        let role = match query.role.as_deref() {
            Some("leader") => BrokerRole::Leader,
            Some("out_of_sync") => BrokerRole::OutOfSync,
            _ => BrokerRole::Replica,
        };
        let broker = query.broker.map(|id| match id.parse() {
            Ok(id) if id >= 0 => Ok((BrokerId(id), role)),
            _ => Err(HttpError::bad_request("broker must be the id of a broker.")),
        });
        if query.role.is_some() && broker.is_none() {
            return Err(HttpError::bad_request("role needs broker."));
        }
        Ok(Self {
            condition: query.state.as_deref().and_then(PartitionCondition::from_name),
            broker: broker.transpose()?,
            topic: query.topic,
            should_include_counts: query
                .counts
                .as_deref()
                .map_or(Ok(false), str::parse)
                .map_err(|_| HttpError::bad_request("counts must be true or false."))?,
            start: page_cursor::decode(query.from.as_deref())?.unwrap_or_default(),
            limit: parse_limit(query.limit.as_deref(), PARTITIONS_MAX)?,
        })
    }
}
