//! Says which kinds of object or field a response leaves out for lack of a right. That follows from the caller's ACLs
//! alone, so it does not reveal whether there are any.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{RawPathParams, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use super::reader_rights::{AclRights, ChangeReader, ReaderRights};
use crate::http::deferred_response;
use crate::http::query_warnings::QueryWarnings;
use yakt_core::rules::access::authorize::AclOperation::DescribeConfigs;
use yakt_core::rules::access::authorize::AclResource;

/// A kind of object or field that needs a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum HiddenKind {
    Topics,
    TopicConfigs,
    GroupConfigs,
    BrokerConfigs,
    Quotas,
    Tokens,
    Brokers,
    Controllers,
    Acls,
    Users,
    ProducerIds,
    Authors,
}

/// A kind of which the response leaves out what the user may not see, if there is any.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct HiddenJson {
    /// topics, topic_configs, group_configs, broker_configs, quotas, tokens, brokers, controllers, acls, users,
    /// producer_ids or authors.
    pub(in crate::http) kind: &'static str,
    /// The permission that shows all of this kind.
    permission: &'static str,
}

impl HiddenKind {
    pub(in crate::http) const ALL: &[Self] = &[
        Self::Topics,
        Self::TopicConfigs,
        Self::GroupConfigs,
        Self::BrokerConfigs,
        Self::Quotas,
        Self::Tokens,
        Self::Brokers,
        Self::Controllers,
        Self::Acls,
        Self::Users,
        Self::ProducerIds,
        Self::Authors,
    ];

    /// `None`: the caller sees all of this kind. `topic` is the only topic of the response, if the path names one.
    fn hidden_from(self, rights: &AclRights, topic: Option<&str>) -> Option<HiddenJson> {
        let limits = rights.limits;
        let cluster = (limits.describes_cluster, "Describe on the cluster");
        let cluster_configs = (limits.describes_cluster_configs, "DescribeConfigs on the cluster");
        let topic_configs = || match topic {
            Some(name) => {
                let may = rights.authorizer().may_also(DescribeConfigs, AclResource::Topic(name));
                (may, "DescribeConfigs on the topic")
            }
            None => (limits.describes_all_topic_configs, "DescribeConfigs on all topics"),
        };
        let (kind, (is_visible, permission)) = match self {
            Self::Topics => ("topics", (limits.describes_all_topics, "Describe on all topics")),
            Self::TopicConfigs => ("topic_configs", topic_configs()),
            Self::GroupConfigs => (
                "group_configs",
                (limits.describes_all_group_configs, "DescribeConfigs on all groups"),
            ),
            Self::BrokerConfigs => ("broker_configs", cluster_configs),
            Self::Quotas => ("quotas", cluster_configs),
            Self::Tokens => {
                ("tokens", (limits.describes_all_tokens, "Describe on all delegation tokens"))
            }
            Self::Brokers => ("brokers", cluster),
            Self::Controllers => ("controllers", cluster),
            Self::Acls => ("acls", cluster),
            Self::Users => ("users", cluster),
            Self::ProducerIds => ("producer_ids", cluster),
            Self::Authors => ("authors", cluster),
        };
        (!is_visible).then_some(HiddenJson { kind, permission })
    }
}

/// The kinds that one route can leave out.
pub(in crate::http) struct RouteKinds {
    pub(in crate::http) kinds: &'static [HiddenKind],
    /// Whether `Alter` on the cluster shows everything, as in the routes with changes.
    pub(in crate::http) shows_changes: bool,
}

impl RouteKinds {
    /// Names the hidden kinds in a successful response. A poll can wait, so the rights after the handler count.
    pub(in crate::http) async fn name_hidden_kinds(
        State(route): State<Arc<Self>>,
        Extension(notes): Extension<QueryWarnings>,
        reader: ChangeReader,
        parameters: Result<RawPathParams, RawPathParamsRejection>,
        request: Request,
        next_handler: Next,
    ) -> Response {
        // The handler refuses a path that is no text.
        let topic = parameters.iter().flatten().find(|(key, _)| *key == "name");
        let topic = topic.map(|(_, name)| name.to_owned());
        deferred_response::map(next_handler.run(request).await, move |response| {
            if response.status().is_success()
                && let Ok((ReaderRights(Some(rights)), _)) = reader.current_rights()
                && !(route.shows_changes && rights.limits.alters_cluster)
            {
                let hidden = |kind: &HiddenKind| kind.hidden_from(&rights, topic.as_deref());
                notes.set_hidden(route.kinds.iter().filter_map(hidden).collect());
            }
            response
        })
    }
}
