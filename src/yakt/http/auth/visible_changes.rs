//! Which objects and which changes a reader with limits sees. Each needs the permission of the Kafka request, or of the
//! list, that shows it. What none of these shows needs `Describe` on the cluster.

use std::borrow::Cow;

use super::reader_rights::{AclRights, Limits, ReaderRights};
use crate::http::response::HttpError;
use yakt_core::base::ids::{ConfigKind, ConfigResource, Offset};
use yakt_core::describe::ChangeDescription;
use yakt_core::describe::resource_name_format::parse_config_key;
use yakt_core::image::acls::{LITERAL, WILDCARD};
use yakt_core::image::{
    ChangedObject, DeletedObject, Image, ObjectChange, ObjectKinds, SelectedChanges,
};
use yakt_core::records::DelegationTokenRecord;
use yakt_core::rules::access::acls::{GROUP, TOPIC};
use yakt_core::rules::access::authorize::AclOperation::{
    Describe, DescribeConfigs, DescribeTokens,
};
use yakt_core::rules::access::authorize::{AclResource, RequestAuthorizer};
use yakt_core::rules::access::delegation_tokens;
use yakt_core::rules::configs::config_keys::topic_default_keys;
use yakt_core::rules::stored_state::{OWN_RESOURCE, can_name_topics};

/// Most objects under the names of a reader's ACLs for which a search begins with those names. A response keeps four bytes
/// for each.
pub(in crate::http) const SELECTED_ITEMS_MAX: usize = 100_000;
/// The search of all changes takes about as long for one record as a selection for this many objects.
const SELECTED_ITEMS_PER_RECORD: usize = 10;

impl ReaderRights {
    /// A test for the objects of deltas. A configuration without a visible key is no part of a full state. In other
    /// responses it is a deletion, because the reader may have had a key of it.
    pub(in crate::http) fn object_filter<'a>(
        &'a self,
        is_full_state: bool,
    ) -> impl FnMut(&ObjectChange<'a>) -> bool + Send + 'a {
        let mut check = self
            .limited()
            .map(|(rights, limits)| PermissionCheck::new(rights, limits, rights.authorizer()));
        move |change| {
            check.as_mut().is_none_or(|check| check.sees_object(&change.what))
                && match change.what {
                    ChangedObject::Config(resource, config) if is_full_state => {
                        config.iter().any(|(key, _)| self.sees_key(resource, key))
                    }
                    // Metadata has only the brokers that are alive. In other responses the others are deletions.
                    ChangedObject::Broker(broker, _) if is_full_state && broker.fenced => {
                        self.describes_cluster()
                    }
                    ChangedObject::Closed(..) if is_full_state => self.describes_cluster(),
                    _ => true,
                }
        }
    }

    /// Those of these kinds of which the reader may see an object.
    pub(in crate::http) fn visible_kinds(&self, kinds: ObjectKinds) -> ObjectKinds {
        let Some((_, limits)) = self.limited() else { return kinds };
        let cluster_kinds = ObjectKinds::FEATURE
            | ObjectKinds::CONTROLLER
            | ObjectKinds::PRODUCER_IDS
            | ObjectKinds::ACL
            | ObjectKinds::CREDENTIAL;
        let kinds = if limits.describes_cluster { kinds } else { kinds.without(cluster_kinds) };
        if limits.describes_cluster_configs { kinds } else { kinds.without(ObjectKinds::QUOTA) }
    }

    /// The changes after this offset under the names of the reader's ACLs, which [`Self::object_filter`] still has to
    /// test. `None`: those names have more than `items_max` objects, or a search of all changes is cheaper.
    pub(in crate::http) fn select_changes(
        &self,
        image: &Image,
        after_offset: Offset,
        items_max: usize,
    ) -> Option<SelectedChanges> {
        let record_count = usize::try_from(image.end_offset() - after_offset).unwrap_or(0);
        let items_max = items_max.min(record_count.saturating_mul(SELECTED_ITEMS_PER_RECORD));
        let (rights, _) = self.limited().filter(|(_, limits)| limits.entry_count <= items_max)?;
        let authorizer = rights.authorizer();
        let topics = authorizer.allowed_names(TOPIC, &[Describe, DescribeConfigs])?;
        let groups = authorizer.allowed_names(GROUP, &[DescribeConfigs])?;
        image.select_changes(after_offset, [&topics, &groups], items_max)
    }

    /// Whether the reader sees this key of a configuration that it sees.
    pub(in crate::http) fn sees_key(&self, resource: &ConfigResource, key: &str) -> bool {
        self.limited().is_none_or(|(_, limits)| limits.sees_key(resource, key))
    }

    /// The part of a change of the history that the reader sees. The change has this offset, or is the difference to a
    /// state that ends with it.
    pub(in crate::http) fn visible_part<'a>(
        &self,
        change: &'a ChangeDescription,
        offset: Offset,
    ) -> Option<Cow<'a, ChangeDescription>> {
        let mut part = Cow::Borrowed(change);
        let Some((rights, limits)) = self.limited() else { return Some(part) };
        let check = PermissionCheck::new(rights, limits, rights.authorizer_at(offset));
        let sees_topic_configs = || check.sees_config(&ConfigResource::topic(&change.key));
        if !check.sees_change(change) {
            return change.first_topic_configs().filter(|_| sees_topic_configs()).map(Cow::Owned);
        }
        if change.includes_topic_configs() && !sees_topic_configs() {
            part.to_mut().remove_topic_configs();
        }
        if change.action.starts_with("config.")
            && let Some(resource) = parse_config_key(&change.key)
        {
            part.to_mut().retain_configs(|key| limits.sees_key(&resource, key));
        }
        Some(part)
    }

    /// The other action that the visible part of a change with this action can have.
    pub(in crate::http) fn action_of_part(&self, action: &str) -> Option<&'static str> {
        (action == "topic.create" && !self.sees_everything()).then_some("config.set")
    }

    /// Refuses a reader for whom every history is empty, so that it does not take that for a cluster without changes.
    pub(in crate::http) fn check_sees_history(&self) -> Result<(), HttpError> {
        let sees_anything = |(rights, limits): (&AclRights, Limits)| {
            PermissionCheck::new(rights, limits, rights.authorizer()).sees_anything()
        };
        match self.limited().is_none_or(sees_anything) {
            true => Ok(()),
            false => self.check_describes_cluster(),
        }
    }
}

impl Limits {
    fn sees_key(self, resource: &ConfigResource, key: &str) -> bool {
        match resource.kind {
            ConfigKind::Broker if self.describes_cluster_configs => {
                self.describes_all_topics || !can_name_topics(key)
            }
            ConfigKind::Broker => topic_default_keys().any(|default| default == key),
            ConfigKind::Topic | ConfigKind::Group | ConfigKind::ClientMetrics => true,
        }
    }
}

/// A name of each own pattern for which no longer pattern exists, and a name that only the wildcard matches.
pub(super) fn sample_names<'a>(
    authorizer: &RequestAuthorizer<'a>,
    resource_type: i8,
) -> impl Iterator<Item = String> + use<'a> {
    let names = authorizer.own_entries(resource_type).map(|entry| match &entry.resource_name {
        name if entry.pattern_type == LITERAL && name != WILDCARD => name.clone(),
        prefix => format!("{prefix}\0"),
    });
    names.chain(["\0".to_owned()])
}

struct PermissionCheck<'a> {
    rights: &'a AclRights,
    limits: Limits,
    authorizer: RequestAuthorizer<'a>,
    /// The last topic with its result. The partitions of a topic mostly follow each other.
    last_topic: Option<(&'a str, bool)>,
}

impl<'a> PermissionCheck<'a> {
    fn new(rights: &'a AclRights, limits: Limits, authorizer: RequestAuthorizer<'a>) -> Self {
        Self { rights, limits, authorizer, last_topic: None }
    }

    fn sees_object(&mut self, object: &ChangedObject<'a>) -> bool {
        use {ChangedObject as Changed, DeletedObject as Deleted};
        let topic = match *object {
            Changed::Topic(topic) => topic.name(),
            Changed::Partition(partition) => partition.topic_name(),
            Changed::Deleted(
                Deleted::Topic { name: topic, .. } | Deleted::Partition { topic, .. },
            ) => topic,
            Changed::Config(resource, _) | Changed::Deleted(Deleted::Config(resource)) => {
                return self.sees_config(resource);
            }
            Changed::Quota(..) | Changed::Deleted(Deleted::Quota(_)) => {
                return self.limits.describes_cluster_configs;
            }
            Changed::Token(token) | Changed::Deleted(Deleted::Token(token)) => {
                return self.sees_token(token);
            }
            // Metadata needs no ACL for them.
            Changed::Broker(..)
            | Changed::Closed(..)
            | Changed::Deleted(Deleted::Broker { .. }) => {
                return true;
            }
            Changed::Feature(..)
            | Changed::Controller(_)
            | Changed::ProducerBlock(_)
            | Changed::Acl(_)
            | Changed::Credential(_)
            | Changed::Deleted(
                Deleted::Feature(_)
                | Deleted::Controller(_)
                | Deleted::Acl(_)
                | Deleted::Credential(_),
            ) => return self.limits.describes_cluster,
        };
        let known_result = self.last_topic.filter(|(last_topic, _)| *last_topic == topic);
        let result = known_result.unwrap_or_else(|| (topic, self.sees_topic(topic)));
        self.last_topic.insert(result).1
    }

    fn sees_change(&self, change: &ChangeDescription) -> bool {
        // The record that clears the eligible leader replicas has its topic as the key, or none for all topics.
        let topic = change.topic.as_deref().unwrap_or(&change.key);
        match change.action.split_once('.').unwrap_or_default() {
            ("topic" | "partition", _) if !topic.is_empty() => self.sees_topic(topic),
            ("config", _) => parse_config_key(&change.key).is_some_and(|resource| {
                let mut keys = change.values.keys();
                self.sees_config(&resource)
                    && match change.values.is_empty() {
                        true => self.limits.describes_cluster_configs,
                        false => keys.any(|key| self.limits.sees_key(&resource, key)),
                    }
            }),
            ("quota", _) => self.limits.describes_cluster_configs,
            ("token", _) => {
                let (image, token_id) = (self.rights.view().image, change.key.clone());
                let token = image.delegation_token(&token_id).map(|token| &token.value);
                match token.or_else(|| image.deleted_token(&token_id)) {
                    Some(token) => self.sees_token(token),
                    // Its tombstone is gone, so its owner is unknown.
                    None => {
                        self.sees_token(&DelegationTokenRecord { token_id, ..Default::default() })
                    }
                }
            }
            _ => self.limits.describes_cluster,
        }
    }

    fn sees_topic(&self, name: &str) -> bool {
        self.authorizer.may_also(Describe, AclResource::Topic(name))
    }

    /// Whether it may see any key of this resource.
    fn sees_config(&self, resource: &ConfigResource) -> bool {
        let ConfigResource { kind, name } = resource;
        match kind {
            ConfigKind::Topic => {
                self.authorizer.may_also(DescribeConfigs, AclResource::Topic(name))
            }
            ConfigKind::Group => {
                self.authorizer.may_also(DescribeConfigs, AclResource::Group(name))
            }
            ConfigKind::Broker => {
                self.limits.describes_cluster_configs
                    || (self.limits.describes_topic_defaults && *resource != *OWN_RESOURCE)
            }
            ConfigKind::ClientMetrics => self.limits.describes_cluster_configs,
        }
    }

    /// The rule of DescribeDelegationToken.
    fn sees_token(&self, token: &DelegationTokenRecord) -> bool {
        let caller = self.rights.view().caller;
        let may = |operation, resource| self.authorizer.may_also(operation, resource);
        delegation_tokens::check_caller(caller).is_ok()
            && (delegation_tokens::is_shown_to(token, &caller.principal)
                || may(Describe, AclResource::DelegationToken(&token.token_id))
                || (!token.owner.is_empty()
                    && may(DescribeTokens, AclResource::User(&token.owner))))
    }

    fn sees_anything(&self) -> bool {
        let sample_names = |resource_type| sample_names(&self.authorizer, resource_type);
        let sees_config = |kind, name| self.sees_config(&ConfigResource { kind, name });
        let image = self.rights.view().image;
        let tokens = image.delegation_tokens().map(|token| &token.value);
        self.limits.describes_cluster
            || self.limits.describes_cluster_configs
            || sample_names(TOPIC)
                .any(|name| self.sees_topic(&name) || sees_config(ConfigKind::Topic, name))
            || sample_names(GROUP).any(|name| sees_config(ConfigKind::Group, name))
            || tokens.chain(image.deleted_tokens()).any(|token| self.sees_token(token))
    }
}
