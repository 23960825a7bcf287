//! `/v1/policy` and `/v1/topics/{name}/protection`. Any node shows the policy; the leader answers changes.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, Request, State};
use axum::http::Method;
use axum::response::Response;
use serde::Deserialize;

use super::describe_brokers_acls_users::parse_limit;
use super::dry_run::DryRun;
use super::moves::EmptyBody;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::{CheckedExtractor, read_body};
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::{ITEMS_PER_ELEMENT, ListQueue};
use crate::http::page_cursor;
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::yakt_only::required_acls::CHANGE_POLICY;
use yakt_core::api::yakt_only::{PolicyAction, PolicyRequest};
use yakt_core::image::{Image, TopicView};
use yakt_core::rules::policy::report::{LISTED_MAX, PolicyListing, PolicyPosition, PolicyReport};
use yakt_core::rules::policy::{self, file};

/// The permissions of all changes.
pub(crate) const PERMISSIONS: &str = "Alter and AlterConfigs on the cluster";

/// An example of a file of rules.
pub(crate) const EXAMPLE: &str =
    "all.replication.factor=3..\nprod.topics=prod[.].*\nprod.protect=true\n";

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct PolicyQuery {
        /// Only the violations and the protection of this topic.
        topic: Option<String> = Text,
        /// Start of the page: the next of the previous page.
        from: Option<String> = PageCursor,
        /// Number of violations, and of protected topics, to skip; only with an offset in at.
        skip: Option<String> = Range(0, u32::MAX.into()),
        /// Maximum number of violations, and of protected topics.
        limit: Option<String> = Limit(LISTED_MAX),
    }
}

type Client = Extension<Arc<HttpCaller>>;
type PolicyReply = Result<JsonReply<PolicyReport>, HttpError>;

/// `GET /v1/policy`.
pub(crate) async fn get_policy(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<PolicyQuery>>,
) -> Result<Response, HttpError> {
    let listing = PolicyListing {
        topic: query.topic,
        start: page_cursor::decode(query.from.as_deref())?,
        skip: page_cursor::parse_skip(query.skip.as_deref(), requested_state.is_fixed)?,
        limit: parse_limit(query.limit.as_deref(), LISTED_MAX)?,
    };
    let items = listing_item_count(requested_state.image(), &listing);
    let report = move || {
        let view = client.read_context(&requested_state.latest_state, &context.settings);
        let image = requested_state.image();
        let mut report = PolicyReport::of(&view, None, image, &listing);
        report.next =
            (report.rest != PolicyPosition::default()).then(|| page_cursor::encode(&report.rest));
        JsonReply::at_image_end(image, report)
    };
    Ok(queue.respond(items, report).await)
}

fn listing_item_count(image: &Image, listing: &PolicyListing) -> usize {
    match &listing.topic {
        _ if !policy::has_policy(image) => 0,
        Some(name) => image.topic_by_name(name).map_or(0, TopicView::partition_count),
        None => image.counts().topics * ITEMS_PER_ELEMENT + image.counts().partitions,
    }
}

/// `PUT /v1/policy`.
pub(crate) async fn replace_policy(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    CheckedExtractor(Query(dry_run)): CheckedExtractor<Query<DryRun>>,
    request: Request,
) -> PolicyReply {
    context.authorize_change(&client, CHANGE_POLICY)?;
    let text = file::decode(&read_body(request).await?).map_err(HttpError::bad_request)?;
    submit_policy_action(&context, &client, PolicyAction::Replace(text), None, &dry_run).await
}

/// `DELETE /v1/policy`.
pub(crate) async fn clear_policy(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    CheckedExtractor(Query(dry_run)): CheckedExtractor<Query<DryRun>>,
    body: Result<EmptyBody, HttpError>,
) -> PolicyReply {
    context.authorize_change(&client, CHANGE_POLICY)?;
    body?;
    submit_policy_action(&context, &client, PolicyAction::Clear, None, &dry_run).await
}

/// `PUT` and `DELETE /v1/topics/{name}/protection`.
pub(crate) async fn change_topic_protection(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    CheckedExtractor(Path(topic)): CheckedExtractor<Path<String>>,
    CheckedExtractor(Query(dry_run)): CheckedExtractor<Query<DryRun>>,
    method: Method,
    body: Result<EmptyBody, HttpError>,
) -> PolicyReply {
    context.authorize_change(&client, CHANGE_POLICY)?;
    body?;
    let action = match method {
        Method::DELETE => PolicyAction::Unprotect(vec![topic.clone()]),
        _ => PolicyAction::Protect(vec![topic.clone()]),
    };
    submit_policy_action(&context, &client, action, Some(topic), &dry_run).await
}

async fn submit_policy_action(
    context: &NodeContext,
    client: &HttpCaller,
    action: PolicyAction,
    topic: Option<String>,
    dry_run: &DryRun,
) -> PolicyReply {
    let listing = Some(PolicyListing { topic, limit: LISTED_MAX, ..PolicyListing::default() });
    let request = PolicyRequest { action, is_dry_run: dry_run.is_requested()?, listing };
    context.send_operation(request, client).await
}
