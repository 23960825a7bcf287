//! `GET /v1/topics/{name}`: one topic with its partitions.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use serde::Deserialize;

use super::describe_brokers_acls_users;
use super::json_views::{PartitionJson, TopicDetailsJson};
use super::partition_conditions::are_all_replicas_in_sync;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::{ITEMS_PER_ELEMENT, ItemBudget, ListQueue};
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::yakt_only::check_permission;
use yakt_core::base::ids::ApiKey;
use yakt_core::image::PartitionView;
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// Maximum number of partitions in a response with a part of them.
const PARTITIONS_MAX: usize = 10_000;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct PartitionsQuery {
        /// true: only partitions that have no leader, are under-replicated, or are being reassigned.
        unhealthy: Option<String> = Flag,
        /// Start at this partition.
        from: Option<String> = Range(i32::MIN.into(), i32::MAX.into()),
        /// Maximum number of partitions; default: all.
        limit: Option<String> = Limit(PARTITIONS_MAX),
    }
}

/// `GET /v1/topics/{name}`.
pub(crate) async fn get_topic(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    requested_state: RequestedState,
    CheckedExtractor(Path(name)): CheckedExtractor<Path<String>>,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<PartitionsQuery>>,
) -> Response {
    let describe = move |budget: &ItemBudget| {
        let view = client.read_context(&requested_state.latest_state, &context.settings);
        let image = requested_state.image();
        let resource = AclResource::Topic(&name);
        check_permission(&view, ApiKey::Metadata, AclOperation::Describe, resource)?;
        let topic = image.topic_by_name(&name);
        let topic =
            topic.ok_or_else(|| HttpError::not_found(format!("There is no topic {name}.")))?;
        let authorizer = RequestAuthorizer::of(&view, ApiKey::DescribeConfigs);
        let has_config = authorizer.may_also(AclOperation::DescribeConfigs, resource);
        let mut details = TopicDetailsJson::new(image, topic, has_config);
        let is_listed = |_: &PartitionView<'_>| budget.try_consume(ITEMS_PER_ELEMENT);
        let Some(selection) = query.parse_selection()? else {
            details.partitions =
                topic.partitions().take_while(is_listed).map(PartitionJson::from).collect();
            return Ok(JsonReply::at_image_end(image, details));
        };
        let is_healthy_cluster = image.counts().leaderless == 0 && are_all_replicas_in_sync(image);
        let unwell_count = if is_healthy_cluster || !budget.try_consume(topic.partition_count()) {
            0
        } else {
            topic.partitions().filter(|partition| !is_healthy_partition(*partition)).count()
        };
        if !selection.is_unhealthy_only || unwell_count > 0 {
            let mut matching_partitions =
                topic.partitions_from(selection.first_partition).filter(|partition| {
                    !selection.is_unhealthy_only || !is_healthy_partition(*partition)
                });
            let page = matching_partitions.by_ref().take(selection.limit).take_while(is_listed);
            details.partitions = page.map(PartitionJson::from).collect();
            details.next = matching_partitions.next().map(PartitionView::index);
        }
        details.partition_count = Some(topic.partition_count());
        details.unwell_count = Some(unwell_count);
        Ok::<_, HttpError>(JsonReply::at_image_end(image, details))
    };
    queue.respond_with_budget(describe).await
}

/// The requested partitions.
struct PartitionSelection {
    is_unhealthy_only: bool,
    first_partition: i32,
    limit: usize,
}

impl PartitionsQuery {
    /// `None`: the whole topic.
    fn parse_selection(&self) -> Result<Option<PartitionSelection>, HttpError> {
        let Self { unhealthy, from, limit } = self;
        let unhealthy_text = unhealthy.as_deref();
        if unhealthy_text.is_none() && from.is_none() && limit.is_none() {
            return Ok(None);
        }
        let is_unhealthy_only = match unhealthy_text {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => return Err(HttpError::bad_request("unhealthy must be true or false.")),
        };
        let from = from.as_deref().map_or(Ok(0), str::parse);
        let first_partition =
            from.map_err(|_| HttpError::bad_request("from must be the number of a partition."))?;
        Ok(Some(PartitionSelection {
            is_unhealthy_only,
            first_partition,
            limit: describe_brokers_acls_users::parse_limit(limit.as_deref(), PARTITIONS_MAX)?,
        }))
    }
}

/// Whether it has a leader, no reassignment, and all replicas in sync. After an unclean election the leader reports
/// the end of its recovery only with the next change of the ISR, which a single replica never has: that does not count.
fn is_healthy_partition(partition: PartitionView<'_>) -> bool {
    partition.leader().is_some()
        && !partition.is_reassigning()
        && partition.replicas().iter().all(|id| partition.is_in_sync(*id))
}
