//! The rights of a caller that reads changes: deltas, the history, its differences, and its stream.
//!
//! A caller with an ACL for `Alter` on the cluster sees everything, because it could give itself any other. Others see
//! [what Kafka's requests show them](super::visible_changes). The present ACLs decide, also for changes of the past, so a
//! cursor is valid only [while they stay the same](super::rights_changes).
//!
//! Thousands of polls ask after each commit. So what follows from a caller's ACLs as a whole is computed once for each
//! version of the ACLs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;

use super::authorization::HttpCaller;
use super::rights_changes::rights_tag;
use super::visible_changes::sample_names;
use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::open_connections::CONNECTIONS_MAX;
use crate::http::response::HttpError;
use yakt_core::api::yakt_only::check_permission;
use yakt_core::base::ids::{ApiKey, Offset};
use yakt_core::base::locks::lock;
use yakt_core::base::refusal;
use yakt_core::image::ObjectKinds;
use yakt_core::rules::ReadContext;
use yakt_core::rules::access::acls::{CLUSTER, DELEGATION_TOKEN, GROUP, TOPIC, USER};
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// The permissions of these routes, for the documentation.
pub(in crate::http) const PERMISSIONS: &str = "that of the list of each object; other objects are left out. Producer ids and \
    the authors of changes need Describe on the cluster. An ACL for Alter on the cluster shows everything";

/// What the ACLs allow a caller as a whole.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Whether an ACL allows that. `allow.everyone.if.no.acl.found` alone does not open the topics that have ACLs.
    pub(super) alters_cluster: bool,
    pub(super) describes_cluster: bool,
    pub(super) describes_cluster_configs: bool,
    /// Whether it may describe the configuration of some topic, whose synonyms are the defaults of the brokers.
    pub(super) describes_topic_defaults: bool,
    pub(super) describes_all_topics: bool,
    pub(super) describes_all_topic_configs: bool,
    pub(super) describes_all_group_configs: bool,
    pub(super) describes_all_tokens: bool,
    /// The number of ACLs for topics and groups that name it, or all users.
    pub(super) entry_count: usize,
    tag: i64,
}

impl Limits {
    fn of(view: &ReadContext<'_>, authorizer: &RequestAuthorizer<'_>) -> Self {
        use AclOperation::{Alter, Describe, DescribeConfigs, DescribeTokens};
        let may = |operation| authorizer.may_also(operation, AclResource::Cluster);
        Self {
            alters_cluster: may(Alter)
                && authorizer.own_entries(CLUSTER).any(|it| authorizer.is_subject_of(it, Alter)),
            describes_cluster: may(Describe),
            describes_cluster_configs: may(DescribeConfigs),
            describes_topic_defaults: sample_names(authorizer, TOPIC)
                .any(|name| authorizer.may_also(DescribeConfigs, AclResource::Topic(&name))),
            describes_all_topics: authorizer.may_with_all(TOPIC, Describe),
            describes_all_topic_configs: authorizer.may_with_all(TOPIC, DescribeConfigs),
            describes_all_group_configs: authorizer.may_with_all(GROUP, DescribeConfigs),
            describes_all_tokens: authorizer.may_with_all(DELEGATION_TOKEN, Describe)
                || authorizer.may_with_all(USER, DescribeTokens),
            entry_count: authorizer.own_entries(TOPIC).chain(authorizer.own_entries(GROUP)).count(),
            tag: rights_tag(view, authorizer),
        }
    }
}

/// The limits of the callers of a router. Clones share them.
#[derive(Clone)]
pub(in crate::http) struct RightsCache(Arc<(NodeContext, Mutex<CachedLimits>)>);

#[derive(Default)]
struct CachedLimits {
    acl_version: (Offset, usize),
    /// By principal and host.
    by_caller: BTreeMap<(Arc<str>, String), Limits>,
}

impl RightsCache {
    pub(in crate::http) fn new(context: &NodeContext) -> Self {
        Self(Arc::new((context.clone(), Mutex::default())))
    }

    fn context(&self) -> &NodeContext {
        &self.0.0
    }

    fn limits(&self, view: &ReadContext<'_>, authorizer: &RequestAuthorizer<'_>) -> Limits {
        let mut cache = lock(&self.0.1);
        let acl_version = view.image.acl_version();
        if cache.acl_version != acl_version || cache.by_caller.len() >= CONNECTIONS_MAX {
            *cache = CachedLimits { acl_version, by_caller: BTreeMap::new() };
        }
        let caller = (Arc::clone(&view.caller.principal), view.caller.host.clone());
        *cache.by_caller.entry(caller).or_insert_with(|| Limits::of(view, authorizer))
    }
}

/// The caller of a route with changes. It holds no state, so a poll or a stream can keep it.
#[derive(Clone)]
pub(crate) struct ChangeReader {
    client: Arc<HttpCaller>,
    cache: RightsCache,
}

impl<S: Sync> FromRequestParts<S> for ChangeReader {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        let (client, cache) = (parts.extensions.get().cloned(), parts.extensions.get().cloned());
        let (client, cache) = client.zip(cache).ok_or_else(refusal::internal)?;
        Ok(Self { client, cache })
    }
}

impl ChangeReader {
    /// Its rights in this state. The error says that its login or its access has ended since the request began.
    pub(in crate::http) fn rights(
        &self,
        state: &Arc<PublishedState>,
    ) -> Result<ReaderRights, HttpError> {
        let context = self.cache.context();
        if !self.client.is_login_current(&state.image, context.clock.now()) {
            return Err(HttpError::new(StatusCode::UNAUTHORIZED, "The login is no longer valid."));
        }
        self.client.check_authorizer_is_not_omitted(state, &context.settings)?;
        // The limits are shared with the caller's requests for the present.
        let view =
            ReadContext { past_offset: None, ..self.client.read_context(state, &context.settings) };
        let authorizer = RequestAuthorizer::of(&view, ApiKey::Metadata);
        Ok(ReaderRights((!authorizer.allows_everything()).then(|| AclRights {
            limits: self.cache.limits(&view, &authorizer),
            reader: self.clone(),
            state: Arc::clone(state),
        })))
    }

    /// Its rights in the newest state, and the end offset of that state.
    pub(in crate::http) fn current_rights(&self) -> Result<(ReaderRights, Offset), HttpError> {
        let state = self.cache.context().current_state();
        Ok((self.rights(&state)?, state.image.end_offset()))
    }

    /// These kinds, and those whose changes can end its login or change its rights.
    pub(in crate::http) fn with_security_kinds(&self, kinds: ObjectKinds) -> ObjectKinds {
        let is_checked =
            self.client.caller.authenticated || self.cache.context().settings.authorizer_is_set;
        if is_checked { kinds | ObjectKinds::ACL | ObjectKinds::CREDENTIAL } else { kinds }
    }
}

/// The rights of a reader in one state, which they keep in memory. By default no ACLs apply, as for a reader of files.
#[derive(Clone, Default)]
pub(crate) struct ReaderRights(pub(super) Option<AclRights>);

#[derive(Clone)]
pub(super) struct AclRights {
    reader: ChangeReader,
    state: Arc<PublishedState>,
    pub(super) limits: Limits,
}

impl AclRights {
    pub(super) fn view(&self) -> ReadContext<'_> {
        self.reader.client.read_context(&self.state, &self.reader.cache.context().settings)
    }

    pub(super) fn authorizer(&self) -> RequestAuthorizer<'_> {
        RequestAuthorizer::of(&self.view(), ApiKey::Metadata)
    }

    /// The authorizer for a change at this offset, or for a state that ends with it.
    pub(super) fn authorizer_at(&self, offset: Offset) -> RequestAuthorizer<'_> {
        let view = ReadContext { past_offset: Some(offset), ..self.view() };
        RequestAuthorizer::of(&view, ApiKey::Metadata)
    }
}

impl ReaderRights {
    /// `None`: the reader sees everything.
    pub(super) fn limited(&self) -> Option<(&AclRights, Limits)> {
        self.0.as_ref().map(|rights| (rights, rights.limits)).filter(|(_, it)| !it.alters_cluster)
    }

    pub(in crate::http) fn sees_everything(&self) -> bool {
        self.limited().is_none()
    }

    /// Whether it sees what belongs to no resource: the registrations of brokers, controllers, producer ids, and the authors of changes.
    pub(in crate::http) fn describes_cluster(&self) -> bool {
        self.limited().is_none_or(|(_, limits)| limits.describes_cluster)
    }

    /// Refuses a reader that does not, and names the ACL.
    pub(in crate::http) fn check_describes_cluster(&self) -> Result<(), HttpError> {
        let Some((rights, _)) = self.limited() else { return Ok(()) };
        let (api, operation) = (ApiKey::DescribeCluster, AclOperation::Describe);
        Ok(check_permission(&rights.view(), api, operation, AclResource::Cluster)?)
    }

    /// The number that exact cursors have for these rights; `None`: the reader sees everything.
    pub(in crate::http) fn tag(&self) -> Option<i64> {
        self.limited().map(|(_, limits)| limits.tag)
    }

    fn identity(&self) -> Option<(&str, &str, (Offset, usize))> {
        let (rights, _) = self.limited()?;
        let ReadContext { caller, image, .. } = rights.view();
        Some((&caller.principal, &caller.host, image.acl_version()))
    }
}

/// Readers with equal rights see the same.
impl PartialEq for ReaderRights {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl fmt::Debug for ReaderRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.identity().fmt(f)
    }
}
