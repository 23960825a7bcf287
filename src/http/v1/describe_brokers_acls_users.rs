//! `/v1/brokers`, `/v1/acls` and `/v1/users`: registered brokers, ACLs, and users with passwords.

use axum::extract::{Query, State};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::json_views;
use super::json_views::{BrokerJson, CredentialJson};
use crate::http::HttpContext;
use crate::http::extractors::CheckedExtractor;
use crate::http::history::state_at::RequestedState;
use crate::http::openapi::Parameter;
use crate::http::response::{HttpError, JsonReply};
use crate::ids::BrokerId;
use crate::image::{BrokerRegistration, Image};
use crate::records::AccessControlEntryRecord;
use crate::rules::acls::{ALL_USERS, AclFilter, ReadableAcl, names};

/// Maximum number of elements in a response.
pub(crate) const ELEMENTS_MAX: usize = 10_000;

/// The query parameters of all three routes.
pub(crate) const PARAMETERS: &[Parameter] = &[
    Parameter { name: "q", about: "Only entries that contain this text.", kind: "string" },
    Parameter {
        name: "from",
        about: "Start of the page: the next of the previous answer.",
        kind: r#"{"type": "integer", "minimum": 0}"#,
    },
    Parameter {
        name: "limit",
        about: "Maximum number of entries.",
        kind: r#"{"type": "integer", "minimum": 1, "maximum": 10000}"#,
    },
];

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    q: Option<String>,
    from: Option<String>,
    limit: Option<String>,
}

impl ListQuery {
    /// The requested part of a list, and where the next one begins. `unasked`: the number of elements without
    /// `limit`.
    pub(crate) fn page<T>(
        &self,
        all: impl Iterator<Item = T>,
        unasked: usize,
        text: impl Fn(&T) -> String,
    ) -> Result<(Vec<T>, Option<usize>), HttpError> {
        let from = match self.from.as_deref().map(str::parse::<usize>) {
            None => 0,
            Some(Ok(from)) => from,
            Some(Err(_)) => {
                return Err(HttpError::bad(
                    "from must be a number: the next of the previous answer.",
                ));
            }
        };
        let limit = match self.limit.as_deref() {
            None => unasked,
            asked => limit(asked, ELEMENTS_MAX)?,
        };
        let words = self.q.as_deref().unwrap_or_default().to_lowercase();
        let is_found = |it: &T| words.is_empty() || text(it).to_lowercase().contains(&words);
        let mut found = all.filter(is_found).skip(from);
        let page: Vec<T> = found.by_ref().take(limit).collect();
        let next = found.next().map(|_| from.saturating_add(limit));
        Ok((page, next))
    }
}

/// The requested number of elements, up to `max`.
pub(crate) fn limit(text: Option<&str>, max: usize) -> Result<usize, HttpError> {
    match text.map(str::parse) {
        None => Ok(max),
        Some(Ok(limit)) if (1..=max).contains(&limit) => Ok(limit),
        Some(_) => Err(HttpError::bad(format!("limit must be from 1 to {max}."))),
    }
}

/// The registered brokers.
#[derive(Serialize, ToSchema)]
pub(crate) struct BrokersJson {
    /// By id.
    brokers: Vec<BrokerJson>,
    /// Ask from here on for more; absent: that was all.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<usize>,
}

/// `GET /v1/brokers`. The search also finds racks, hosts, ids, and `fenced` brokers.
pub(crate) async fn brokers(
    seen: RequestedState,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<ListQuery>>,
) -> Result<JsonReply<BrokersJson>, HttpError> {
    let image = seen.image();
    let words = |it: &&BrokerRegistration| {
        let hosts: Vec<_> = it.end_points.iter().map(|it| &*it.host).collect();
        let state = if it.fenced { "fenced" } else { "alive" };
        let rack = it.rack.as_deref().unwrap_or_default();
        format!("{} {state} {rack} {}", it.id.0, hosts.join(" "))
    };
    let (page, next) = asked.page(image.brokers(), usize::MAX, words)?;
    let out_of_sync = count_out_of_sync(image);
    let brokers = page.into_iter();
    let brokers = brokers.map(|it| {
        let life = image.incarnation(it.incarnation_id);
        BrokerJson::new(image, it, life).with_counts(
            image,
            it,
            out_of_sync.get(&it.id).copied().unwrap_or(0),
        )
    });
    Ok(JsonReply::at_end(image, BrokersJson { brokers: brokers.collect(), next }))
}

/// The number of replicas that are not in sync, by broker. Reads all partitions if any has such a replica.
fn count_out_of_sync(image: &Image) -> FxHashMap<BrokerId, usize> {
    let mut counts = FxHashMap::default();
    if image.counts().under_replicated == 0 && image.reassigning().next().is_none() {
        return counts;
    }
    for partition in image.partitions().filter(|it| it.isr_count() < it.replica_count()) {
        let isr = partition.isr();
        for broker in partition.replicas().iter().filter(|it| !isr.contains(it)) {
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
    /// The same in words.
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
    fn from(it: &AccessControlEntryRecord) -> Self {
        let [resource, pattern, operation, permission] = names(it);
        Self {
            id: json_views::id(it.id),
            text: ReadableAcl(it).to_string(),
            principal: it.principal.clone(),
            host: it.host.clone(),
            operation,
            permission,
            resource,
            name: it.resource_name.clone(),
            pattern,
        }
    }
}

/// Access control entries.
#[derive(Serialize, ToSchema)]
pub(crate) struct AclsJson {
    /// Those that match. With a topic, a group or a principal, denials come first.
    acls: Vec<AclEntryJson>,
    /// Ask from here on for more; null: that was all.
    next: Option<usize>,
    /// Principals to which no entry applies, because they may do everything: `super.users` of this controller.
    super_users: Vec<String>,
    /// Whether all users may access a resource without ACLs: `allow.everyone.if.no.acl.found` of this controller.
    everyone_if_no_acl: bool,
    /// Whether this controller has an authorizer. Without one it applies no entry.
    authorizer: bool,
}

/// The query parameters of `/v1/acls` beside those of all lists.
pub(crate) const APPLIES_TO: &[Parameter] = &[
    Parameter {
        name: "topic",
        about: "Only entries that apply to this topic, also by a prefix or to all topics.",
        kind: "string",
    },
    Parameter { name: "group", about: "The same for a group.", kind: "string" },
    Parameter {
        name: "principal",
        about: "Only entries that apply to this principal, like User:alice, also those for all users.",
        kind: "string",
    },
];

#[derive(Deserialize)]
pub(crate) struct AclsQuery {
    topic: Option<String>,
    group: Option<String>,
    principal: Option<String>,
    #[serde(flatten)]
    list: ListQuery,
}

/// `GET /v1/acls`.
pub(crate) async fn acls(
    State(context): State<HttpContext>,
    seen: RequestedState,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<AclsQuery>>,
) -> Result<JsonReply<AclsJson>, HttpError> {
    let AclsQuery { topic, group, principal, list } = asked;
    let image = seen.image();
    let resource = match (&topic, &group) {
        (Some(_), Some(_)) => return Err(HttpError::bad("Give topic or group, not both.")),
        (Some(topic), None) => Some(AclFilter::applying_to_topic(topic)),
        (None, Some(group)) => Some(AclFilter::applying_to_group(group)),
        (None, None) => None,
    };
    let is_about = |it: &&AccessControlEntryRecord| {
        principal.as_ref().is_none_or(|wanted| [wanted, ALL_USERS].contains(&&*it.principal))
    };
    let text = |it: &&AccessControlEntryRecord| ReadableAcl(it).to_string();
    let (page, next) = if resource.is_none() && principal.is_none() {
        list.page(image.acls().map(|it| &it.value), ELEMENTS_MAX, text)?
    } else {
        let mut found: Vec<_> = match &resource {
            Some(filter) => filter.find(image).filter(is_about).collect(),
            None => image.acls_from(i8::MIN, "").map(|it| &it.value).filter(is_about).collect(),
        };
        // Stable: the order of resources stays.
        found.sort_by_key(|it| it.permission_type);
        list.page(found.into_iter(), ELEMENTS_MAX, text)?
    };
    let settings = &context.settings;
    let answer = AclsJson {
        acls: page.into_iter().map(AclEntryJson::from).collect(),
        next,
        super_users: settings.super_users.iter().cloned().collect(),
        everyone_if_no_acl: settings.allow_everyone_if_no_acl_found,
        authorizer: settings.authorizer_is_set,
    };
    Ok(JsonReply::at_end(image, answer))
}

/// Users that have passwords.
#[derive(Serialize, ToSchema)]
pub(crate) struct UsersJson {
    users: Vec<CredentialJson>,
    /// Ask from here on for more; null: that was all.
    next: Option<usize>,
}

/// `GET /v1/users`.
pub(crate) async fn users(
    seen: RequestedState,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<ListQuery>>,
) -> Result<JsonReply<UsersJson>, HttpError> {
    let all = seen.image().scram_credentials().map(|it| &it.value);
    let (page, next) = asked.page(all, ELEMENTS_MAX, |it| it.name.clone())?;
    let users = page.into_iter().map(CredentialJson::from).collect();
    Ok(JsonReply::at_end(seen.image(), UsersJson { users, next }))
}
