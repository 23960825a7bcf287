//! `/v1/brokers`, `/v1/acls` and `/v1/users`: registered brokers, ACLs, and users with passwords.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::response::Response;
use rustc_hash::{FxHashMap, FxHashSet};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::disks::BrokerDisksJson;
use super::json_views;
use super::json_views::{BrokerJson, CredentialJson};
use super::list_topics::{SizeSourcesJson, request_sizes};
use super::partition_conditions::are_all_replicas_in_sync;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::{CheckedExtractor, parse_flag};
use crate::http::history::state_at::RequestedState;
use crate::http::history::work_queue::{ITEMS_PER_ELEMENT, ItemBudget, ListQueue};
use crate::http::page_cursor;
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply};
use crate::http::size_measurement::{SizeCache, SizeMeasurement};
use yakt_core::base::ids::BrokerId;
use yakt_core::image::{BrokerRegistration, Image, PartitionCursor};
use yakt_core::records::AccessControlEntryRecord;
use yakt_core::rules::access::acls::{ALL_USERS, AclFilter, ReadableAcl, names};
use yakt_core::rules::maintenance::demotions::Demotions;
use yakt_core::settings::Settings;

/// Maximum number of elements in a response.
pub(crate) const ELEMENTS_MAX: usize = 10_000;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct ListQuery {
        /// Only entries that contain this text.
        q: Option<String> = Text,
        /// Start of the page: the next of the previous page.
        from: Option<String> = PageCursor,
        /// Maximum number of entries.
        limit: Option<String> = Limit(ELEMENTS_MAX),
    }
}

impl ListQuery {
    /// The requested part of a list whose elements are sorted by `key`, and where the next part begins. `default_limit`: the
    /// number of elements without `limit`.
    pub(crate) fn select_page<T, K: Ord + Serialize + DeserializeOwned>(
        &self,
        elements: impl Iterator<Item = T>,
        default_limit: usize,
        key: impl Fn(&T) -> K,
        text: impl Fn(&T) -> String,
        budget: &ItemBudget,
    ) -> Result<(Vec<T>, Option<String>), HttpError> {
        let start: Option<K> = page_cursor::decode(self.from.as_deref())?;
        let limit = match self.limit.as_deref() {
            None => default_limit,
            requested => parse_limit(requested, ELEMENTS_MAX)?,
        };
        let search_text = self.q.as_deref().unwrap_or_default().to_lowercase();
        let is_match = |element: &T| {
            search_text.is_empty() || text(element).to_lowercase().contains(&search_text)
        };
        let items_per_candidate = if search_text.is_empty() { 1 } else { ITEMS_PER_ELEMENT };
        let candidates = elements.take_while(|_| budget.try_consume(items_per_candidate));
        let mut matching_items = candidates
            .skip_while(|element| start.as_ref().is_some_and(|start| key(element) < *start))
            .filter(is_match);
        let page = matching_items
            .by_ref()
            .take(limit)
            .take_while(|_| budget.try_consume(ITEMS_PER_ELEMENT));
        let page: Vec<T> = page.collect();
        let next_start = matching_items.next().map(|element| page_cursor::encode(&key(&element)));
        Ok((page, next_start))
    }
}

/// The requested number of elements, up to `max_limit`.
pub(crate) fn parse_limit(text: Option<&str>, max_limit: usize) -> Result<usize, HttpError> {
    match text.map(str::parse) {
        None => Ok(max_limit),
        Some(Ok(limit)) if (1..=max_limit).contains(&limit) => Ok(limit),
        Some(_) => Err(HttpError::bad_request(format!("limit must be from 1 to {max_limit}."))),
    }
}

/// The registered brokers.
#[derive(Serialize, ToSchema)]
pub(crate) struct BrokersJson {
    /// By id.
    brokers: Vec<BrokerJson>,
    /// Pass this as from to get the next page; null: that was all.
    #[schema(required = true)]
    next: Option<String>,
    /// Where the sizes come from; absent unless they are requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    sizes: Option<SizeSourcesJson>,
}

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct BrokersQuery {
        #[serde(flatten)]
        list: ListQuery,
        /// Only the brokers with these ids, separated by commas.
        ids: Option<String> = Schema(r#"{"type": "string", "pattern": "^[0-9]{1,9}(,[0-9]{1,9})*$"}"#),
        /// true: ask the brokers for their sizes and disks, which takes up to 15 seconds. Not with at.
        sizes: Option<String> = Flag,
    }
}

/// `GET /v1/brokers`. The search also finds racks, hosts, ids, and `fenced` brokers.
pub(crate) async fn get_brokers(
    State(context): State<Arc<NodeContext>>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    Extension(size_cache): Extension<SizeCache>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<BrokersQuery>>,
) -> Result<Response, HttpError> {
    let needs_sizes = parse_flag("sizes", query.sizes.clone())? == Some(true);
    let sizes =
        request_sizes(needs_sizes, &context, &http_caller, &requested_state, &size_cache)?.await;
    let list = move |budget: &ItemBudget| {
        list_brokers(requested_state.image(), &query, sizes.as_deref(), budget)
    };
    Ok(queue.respond_with_budget(list).await)
}

fn list_brokers(
    image: &Image,
    query: &BrokersQuery,
    sizes: Option<&SizeMeasurement>,
    budget: &ItemBudget,
) -> Result<JsonReply<BrokersJson>, HttpError> {
    let parse_ids =
        |ids: &str| ids.split(',').map(str::parse).collect::<Result<FxHashSet<i32>, _>>();
    let ids = query.ids.as_deref().map(parse_ids).transpose().map_err(|_| {
        HttpError::bad_request("ids must be the ids of brokers, separated by commas.")
    })?;
    let search_text = |broker: &&BrokerRegistration| {
        let hosts: Vec<_> = broker.end_points.iter().map(|endpoint| &*endpoint.host).collect();
        let state = if broker.fenced { "fenced" } else { "alive" };
        let rack = broker.rack.as_deref().unwrap_or_default();
        format!("{} {state} {rack} {}", broker.id.0, hosts.join(" "))
    };
    let (page, next_page_start) = query.list.select_page(
        image.brokers().filter(|broker| ids.as_ref().is_none_or(|ids| ids.contains(&broker.id.0))),
        usize::MAX,
        |broker| broker.id.0,
        search_text,
        budget,
    )?;
    let out_of_sync = count_out_of_sync_replicas(image, &page, budget);
    let (alive, demotions) = (|| image.brokers().filter(|it| !it.fenced), Demotions::of(image));
    let leading = alive().filter(|broker| !demotions.is_demoted(broker.id));
    let leader_skews = skews(leading.map(|broker| (broker.id, image.leader_count(broker.id))));
    let replica_skews = skews(alive().map(|broker| (broker.id, image.replica_count(broker.id))));
    let brokers = page.into_iter();
    let brokers = brokers.map(|broker| {
        let incarnation = image.incarnation(broker.incarnation_id);
        let mut json = BrokerJson::new(image, broker, incarnation).with_counts(
            image,
            broker,
            out_of_sync.get(&broker.id).copied().unwrap_or(0),
        );
        json.leader_skew_percent = leader_skews.get(&broker.id).copied();
        json.replica_skew_percent = replica_skews.get(&broker.id).copied();
        json.disks = sizes.map(|sizes| Box::new(BrokerDisksJson::new(image, broker, sizes)));
        json
    });
    let sizes = sizes.map(|sizes| SizeSourcesJson::new(image, sizes));
    Ok(JsonReply::at_image_end(
        image,
        BrokersJson { brokers: brokers.collect(), next: next_page_start, sizes },
    ))
}

/// By how many percent each count exceeds the average of all; none if that is 0.
fn skews(counts: impl Iterator<Item = (BrokerId, usize)>) -> FxHashMap<BrokerId, i64> {
    let counts = Vec::from_iter(counts);
    let average = counts.iter().map(|(_, count)| *count as f64).sum::<f64>() / counts.len() as f64;
    let percent = |count: usize| ((count as f64 / average - 1.0) * 100.0).round() as i64;
    counts.into_iter().filter(|_| average > 0.0).map(|(id, count)| (id, percent(count))).collect()
}

/// The number of replicas that are not in sync, by broker. If there is any, it reads the partitions of these brokers, or
/// all partitions if those are fewer.
fn count_out_of_sync_replicas(
    image: &Image,
    brokers: &[&BrokerRegistration],
    budget: &ItemBudget,
) -> FxHashMap<BrokerId, usize> {
    let mut counts = FxHashMap::default();
    let replicas: usize = brokers.iter().map(|broker| image.replica_count(broker.id)).sum();
    let partitions = image.counts().partitions;
    if are_all_replicas_in_sync(image) || !budget.try_consume(replicas.min(partitions)) {
        return counts;
    }
    if replicas < partitions {
        for id in brokers.iter().map(|broker| broker.id) {
            let out_of_sync =
                image.partitions_on_broker(id, PartitionCursor::default()).filter(|partition| {
                    !partition.is_in_sync(id) && partition.replicas().contains(&id)
                });
            counts.insert(id, out_of_sync.count());
        }
        return counts;
    }
    for partition in
        image.partitions().filter(|partition| partition.isr_count() < partition.replica_count())
    {
        let isr = partition.isr();
        for broker in partition.replicas().iter().filter(|replica| !isr.contains(replica)) {
            *counts.entry(*broker).or_default() += 1;
        }
    }
    counts
}

/// An access control entry, by the names that Kafka's tools have for its parts.
#[derive(Serialize, ToSchema)]
pub(crate) struct AclEntryJson {
    /// Its id.
    id: String,
    /// The entry in words.
    text: String,
    /// The principal that it applies to.
    principal: String,
    /// From where; `*`: anywhere.
    host: String,
    /// Like READ.
    operation: &'static str,
    /// ALLOW or DENY.
    permission: &'static str,
    /// Like TOPIC.
    resource: &'static str,
    /// Name of the resource, or its beginning.
    name: String,
    /// LITERAL or PREFIXED.
    pattern: &'static str,
}

impl From<&AccessControlEntryRecord> for AclEntryJson {
    fn from(acl: &AccessControlEntryRecord) -> Self {
        let [resource, pattern, operation, permission] = names(acl);
        Self {
            id: json_views::id(acl.id),
            text: ReadableAcl(acl).to_string(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation,
            permission,
            resource,
            name: acl.resource_name.clone(),
            pattern,
        }
    }
}

/// Access control entries.
#[derive(Serialize, ToSchema)]
pub(crate) struct AclsJson {
    /// Those that match. With a topic, a group or a principal, denials come first.
    acls: Vec<AclEntryJson>,
    /// Pass this as from to get the next page; null: that was all.
    next: Option<String>,
    /// Principals to which no entry applies, because they may do everything: `super.users` of this controller.
    super_users: Vec<String>,
    /// Whether all users may access a resource without ACLs: `allow.everyone.if.no.acl.found` of this controller.
    everyone_if_no_acl: bool,
    /// Whether this controller has an authorizer. Without one it applies no entry.
    authorizer: bool,
}

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct AclsQuery {
        #[serde(flatten)]
        list: ListQuery,
        /// Only entries that apply to this topic, also by a prefix or to all topics.
        topic: Option<String> = Text,
        /// The filter like topic, but for a group.
        group: Option<String> = Text,
        /// Only entries that apply to this principal, like User:alice, also those for all users.
        principal: Option<String> = Text,
    }
}

/// `GET /v1/acls`.
pub(crate) async fn get_acls(
    State(context): State<Arc<NodeContext>>,
    Extension(ListQueue(queue)): Extension<ListQueue>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<AclsQuery>>,
) -> Response {
    let list = move |budget: &ItemBudget| {
        list_acls(requested_state.image(), &context.settings, &query, budget)
    };
    queue.respond_with_budget(list).await
}

fn list_acls(
    image: &Image,
    settings: &Settings,
    query: &AclsQuery,
    budget: &ItemBudget,
) -> Result<JsonReply<AclsJson>, HttpError> {
    let AclsQuery { topic, group, principal, list } = query;
    let resource = match (topic, group) {
        (Some(_), Some(_)) => return Err(HttpError::bad_request("Give topic or group, not both.")),
        (Some(topic), None) => Some(AclFilter::applying_to_topic(topic)),
        (None, Some(group)) => Some(AclFilter::applying_to_group(group)),
        (None, None) => None,
    };
    let matches_principal = |acl: &&AccessControlEntryRecord| {
        principal.as_ref().is_none_or(|name| [name, ALL_USERS].contains(&&*acl.principal))
    };
    let text = |acl: &&AccessControlEntryRecord| ReadableAcl(acl).to_string();
    let (page, next_start) = if resource.is_none() && principal.is_none() {
        list.select_page(
            image.acls().map(|acl| &acl.value),
            ELEMENTS_MAX,
            |acl| acl.id,
            text,
            budget,
        )?
    } else {
        let mut matching_acls: Vec<_> = match &resource {
            _ if !budget.try_consume(image.acl_count()) => Vec::new(),
            Some(filter) => filter.find(image).filter(matches_principal).collect(),
            None => image
                .acls_from(i8::MIN, "")
                .map(|acl| &acl.value)
                .filter(matches_principal)
                .collect(),
        };
        let key = |acl: &&AccessControlEntryRecord| {
            let resource = (acl.resource_type, acl.resource_name.clone(), acl.pattern_type);
            (
                acl.permission_type,
                resource,
                acl.principal.clone(),
                acl.host.clone(),
                acl.operation,
                acl.id,
            )
        };
        matching_acls.sort_by_cached_key(key);
        list.select_page(matching_acls.into_iter(), ELEMENTS_MAX, key, text, budget)?
    };
    let body = AclsJson {
        acls: page.into_iter().map(AclEntryJson::from).collect(),
        next: next_start,
        super_users: settings.super_users.iter().cloned().collect(),
        everyone_if_no_acl: settings.allow_everyone_if_no_acl_found,
        authorizer: settings.authorizer_is_set,
    };
    Ok(JsonReply::at_image_end(image, body))
}

/// Users that have passwords.
#[derive(Serialize, ToSchema)]
pub(crate) struct UsersJson {
    users: Vec<CredentialJson>,
    /// Pass this as from to get the next page; null: that was all.
    next: Option<String>,
}

/// `GET /v1/users`.
pub(crate) async fn list_users(
    Extension(ListQueue(queue)): Extension<ListQueue>,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<ListQuery>>,
) -> Response {
    let list = move |budget: &ItemBudget| {
        let credentials =
            requested_state.image().scram_credentials().map(|credential| &credential.value);
        let (page, next_page_start) = query.select_page(
            credentials,
            ELEMENTS_MAX,
            |credential| (credential.mechanism, credential.name.clone()),
            |credential| credential.name.clone(),
            budget,
        )?;
        let users = page.into_iter().map(CredentialJson::from).collect();
        Ok::<_, HttpError>(JsonReply::at_image_end(
            requested_state.image(),
            UsersJson { users, next: next_page_start },
        ))
    };
    queue.respond_with_budget(list).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_is_the_difference_from_the_average_in_percent() {
        let skews_of = |counts: [usize; 3]| {
            let skews = skews((1..).map(BrokerId).zip(counts));
            [1, 2, 3].map(|id| skews.get(&BrokerId(id)).copied())
        };
        assert_eq!(skews_of([0, 4, 5]), [Some(-100), Some(33), Some(67)]);
        assert_eq!(skews_of([0; 3]), [None; 3]);
    }
}
