//! Decides what a caller may do: the rule of Kafka's `StandardAuthorizer` over the replicated ACLs
//! (`StandardAuthorizerData.authorize`, 4.3.1).
//!
//! 1. Super users may do everything.
//! 2. An entry that denies takes precedence over entries that allow.
//! 3. A resource without entries is allowed if `allow.everyone.if.no.acl.found` is set. For a response that shows the
//!    past, no entry of the resource may have been deleted since, because Kafka would not have shown it at that time.
//! 4. Nothing else is allowed.
//!
//! Nothing is checked without an authorizer, or for a trusted caller ([`Caller::is_trusted`]). Each result is
//! a line in the authorizer's log, in Kafka's format and under Kafka's logger name. If the authorizer is only missing,
//! [`omitted_authorizer`] decides.

mod authorizer_log;
mod denial_message;
mod lockout;
#[cfg(test)]
mod tests;

use std::net::IpAddr;

use kafka_protocol::error::ResponseError;

use super::acls::{self, ALL, ALLOW, CLUSTER_NAME, DENY};
use super::omitted_authorizer;
use crate::base::ids::address_range::AddressRange;
use crate::base::ids::{ApiKey, Offset};
use crate::base::refusal::Refusal;
use crate::image::acls::{LITERAL, WILDCARD};
use crate::image::{Image, NamePatterns};
use crate::records::AccessControlEntryRecord;
use crate::rules::{Caller, ReadContext};
use crate::settings::Settings;

/// An operation on a resource, with Kafka's numbers (`AclOperation`, 4.3.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
#[expect(missing_docs, reason = "Kafka's names say it")]
pub enum AclOperation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

/// The resource of an operation. Only the cluster has no name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclResource<'a> {
    /// A topic.
    Topic(&'a str),
    /// A group of any kind.
    Group(&'a str),
    /// The cluster, for everything that belongs to no other resource.
    Cluster,
    /// A transactional id.
    TransactionalId(&'a str),
    /// A delegation token, by its id.
    DelegationToken(&'a str),
    /// A principal that owns tokens, as `Type:name`.
    User(&'a str),
}

/// Entries for this principal apply to all principals, of any type.
const WILDCARD_PRINCIPAL: &str = "User:*";

impl AclOperation {
    /// Whether permission for this operation includes the other one.
    fn implies(self, other_operation: i8) -> bool {
        match self {
            Self::Describe => [Self::Read, Self::Write, Self::Delete, Self::Alter]
                .map(|operation| operation as i8)
                .contains(&other_operation),
            Self::DescribeConfigs => other_operation == Self::AlterConfigs as i8,
            _ => false,
        }
    }

    /// Whether the entry applies to this operation. Only an allowed operation includes others.
    fn is_covered_by(self, entry: &AccessControlEntryRecord) -> bool {
        [ALL, self as i8].contains(&entry.operation)
            || entry.permission_type == ALLOW && self.implies(entry.operation)
    }
}

impl<'a> AclResource<'a> {
    /// Kafka's number of its type.
    fn resource_type(self) -> i8 {
        match self {
            Self::Topic(_) => acls::TOPIC,
            Self::Group(_) => acls::GROUP,
            Self::Cluster => acls::CLUSTER,
            Self::TransactionalId(_) => acls::TRANSACTIONAL_ID,
            Self::DelegationToken(_) => acls::DELEGATION_TOKEN,
            Self::User(_) => acls::USER,
        }
    }

    fn name(self) -> &'a str {
        match self {
            Self::Cluster => CLUSTER_NAME,
            Self::Topic(name)
            | Self::Group(name)
            | Self::TransactionalId(name)
            | Self::DelegationToken(name)
            | Self::User(name) => name,
        }
    }

    /// The operations on a resource of its type (`AclEntry.supportedOperations`, 4.3.1).
    fn operations(self) -> &'static [AclOperation] {
        use AclOperation::*;
        match self {
            Self::Topic(_) => {
                &[Read, Write, Create, Describe, Delete, Alter, DescribeConfigs, AlterConfigs]
            }
            Self::Group(_) => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[
                Create,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
                Alter,
                Describe,
            ],
            Self::TransactionalId(_) => &[Describe, Write, TwoPhaseCommit],
            Self::DelegationToken(_) => &[Describe],
            Self::User(_) => &[CreateTokens, DescribeTokens],
        }
    }

    /// Kafka's error code and message if an operation on it is denied (`Errors`, 4.3.1).
    pub fn refusal(self) -> Refusal {
        use ResponseError::*;
        let (code, text) = match self {
            Self::Topic(_) => (TopicAuthorizationFailed, "Topic authorization failed."),
            Self::Group(_) => (GroupAuthorizationFailed, "Group authorization failed."),
            Self::Cluster => (ClusterAuthorizationFailed, "Cluster authorization failed."),
            Self::TransactionalId(_) => {
                (TransactionalIdAuthorizationFailed, "Transactional Id authorization failed.")
            }
            Self::DelegationToken(_) | Self::User(_) => {
                (DelegationTokenAuthorizationFailed, "Delegation Token authorization failed.")
            }
        };
        Refusal::new(code, text)
    }
}

/// The rule that decided.
#[derive(Clone, Copy, Debug, PartialEq)]
enum MatchingRule<'a> {
    SuperUser,
    Entry(&'a AccessControlEntryRecord),
    DefaultAllow,
    DefaultDeny,
}

impl MatchingRule<'_> {
    fn is_allowed(self) -> bool {
        match self {
            Self::SuperUser | Self::DefaultAllow => true,
            Self::Entry(entry) => entry.permission_type == ALLOW,
            Self::DefaultDeny => false,
        }
    }
}

/// Decides what one caller may do with one request. The results are counted when it is dropped: one
/// update of the shared counters for a request, however many resources it names. No decision reads them.
pub struct RequestAuthorizer<'a> {
    image: &'a Image,
    settings: &'a Settings,
    caller: &'a Caller,
    api: ApiKey,
    mode: AuthorizerMode,
    /// The caller's address, if its host is one.
    address: Option<IpAddr>,
    /// See [`ReadContext::past_offset`].
    past_offset: Option<Offset>,
    counts: authorizer_log::AuthorizationCounts,
}

impl Drop for RequestAuthorizer<'_> {
    fn drop(&mut self) {
        if self.mode != AuthorizerMode::Disabled {
            let metrics = &self.settings.authorizations;
            metrics.allowed.add(self.counts.allowed_count.get());
            metrics.denied.add(self.counts.denied_count.get());
            self.log_omitted_count();
        }
    }
}

/// How much must be checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AuthorizerMode {
    /// Nothing: there is no authorizer, or the caller is trusted.
    Disabled,
    /// Nothing, but the result is logged.
    SuperUser,
    /// Everything.
    ByAcls,
    /// Everything, but not by the ACLs, because the authorizer is omitted.
    Omitted,
}

impl<'a> RequestAuthorizer<'a> {
    /// For the caller of this request, with the ACLs of this state.
    pub fn of(view: &ReadContext<'a>, api: ApiKey) -> Self {
        let ReadContext { image, settings, caller, past_offset, .. } = *view;
        let mode = if omitted_authorizer::is_omitted(settings, image) && !caller.is_trusted() {
            AuthorizerMode::Omitted
        } else if !settings.authorizer_is_set || caller.is_trusted() {
            AuthorizerMode::Disabled
        } else if settings.super_users.contains(&*caller.principal) {
            AuthorizerMode::SuperUser
        } else {
            AuthorizerMode::ByAcls
        };
        let address = match mode {
            AuthorizerMode::Disabled => None,
            _ => caller.host.parse::<IpAddr>().ok().map(|address| address.to_canonical()),
        };
        let counts = authorizer_log::AuthorizationCounts::default();
        Self { image, settings, caller, api, mode, address, past_offset, counts }
    }

    /// Whether everything is allowed.
    pub fn allows_everything(&self) -> bool {
        matches!(self.mode, AuthorizerMode::Disabled | AuthorizerMode::SuperUser)
    }

    /// Whether the caller may do this. A denial is logged as one.
    pub fn may(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        self.authorize_and_log(operation, resource, authorizer_log::ResultEffect::Required)
    }

    /// Works like `may`, but if a denial only changes the response: a part is omitted, or another permission is checked.
    pub fn may_also(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        self.authorize_and_log(operation, resource, authorizer_log::ResultEffect::Filtering)
    }

    /// [`Self::may`] with the refusal of the resource's type.
    pub fn check(&self, operation: AclOperation, resource: AclResource<'_>) -> Result<(), Refusal> {
        if self.may(operation, resource) { Ok(()) } else { Err(resource.refusal()) }
    }

    /// Checks an operation on the cluster, for requests that need one as a whole.
    pub fn check_cluster(&self, operation: AclOperation) -> Result<(), Refusal> {
        if self.may(operation, AclResource::Cluster) {
            return Ok(());
        }
        if self.mode == AuthorizerMode::Omitted {
            return Err(omitted_authorizer::refusal(self.settings));
        }
        Err(denial_message::authorization_refusal(self.settings, self.caller, operation))
    }

    /// The allowed operations on a resource as the bits in responses: the number of a bit is that of the
    /// operation (`AuthHelper.authorizedOperations`, 4.3.1).
    pub fn operations(&self, resource: AclResource<'_>) -> i32 {
        let entries: Vec<_> = match self.mode {
            AuthorizerMode::ByAcls => self.entries_about(resource).collect(),
            _ => Vec::new(),
        };
        let allowed_operations = resource.operations().iter().filter(|operation| {
            let effect = authorizer_log::ResultEffect::Informational;
            self.authorize_by_entries(**operation, resource, entries.iter().copied(), effect)
        });
        allowed_operations.fold(0, |bits, operation| bits | 1 << *operation as i32)
    }

    /// Whether the caller may do this with any topic at all. Included operations do not count
    /// (`Authorizer.authorizeByResourceType`, 4.3.1).
    pub(crate) fn may_with_some_topic(&self, operation: AclOperation) -> bool {
        // Super users, and all callers if no entry applies to all topics. Kafka checks a topic with this
        // name, too.
        let any_topic = AclResource::Topic("hardcode");
        if self.may_also(operation, any_topic) {
            return true;
        }
        if self.mode == AuthorizerMode::Omitted {
            return false;
        }
        let entries = self.own_entries(any_topic.resource_type());
        let applies = |entry: &&AccessControlEntryRecord| {
            [ALL, operation as i8].contains(&entry.operation) && self.matches_host(entry)
        };
        let (deny_entries, allow_entries): (Vec<_>, Vec<_>) =
            entries.filter(applies).partition(|entry| entry.permission_type == DENY);
        let (literal, prefixed_entries): (Vec<_>, Vec<_>) =
            deny_entries.into_iter().partition(|entry| entry.pattern_type == LITERAL);
        let names = |entries: Vec<&'a AccessControlEntryRecord>| {
            let names = entries.into_iter().map(|entry| &*entry.resource_name);
            names.collect::<std::collections::BTreeSet<&str>>()
        };
        let literal = names(literal);
        let denied_prefixes = names(prefixed_entries);
        if literal.contains(WILDCARD) {
            return false;
        }
        let is_not_denied = |entry: &AccessControlEntryRecord| {
            let name = &*entry.resource_name;
            let is_literal = entry.pattern_type == LITERAL;
            let mut ends = name.char_indices().map(|(index, c)| index + c.len_utf8());
            let is_denied = is_literal && literal.contains(name)
                || ends.any(|end| denied_prefixes.contains(&name[..end]));
            is_literal && name == WILDCARD || !is_denied
        };
        allow_entries.into_iter().any(is_not_denied)
    }

    /// Whether the caller may do this with each resource of a type, whatever its name and the ACLs of other users are.
    pub fn may_with_all(&self, resource_type: i8, operation: AclOperation) -> bool {
        if self.mode != AuthorizerMode::ByAcls {
            return self.allows_everything();
        }
        let entries =
            || self.own_entries(resource_type).filter(|it| self.is_subject_of(it, operation));
        entries().all(|entry| entry.permission_type != DENY)
            && entries()
                .any(|entry| entry.pattern_type == LITERAL && entry.resource_name == WILDCARD)
    }

    /// Names that include each resource of this type with which the caller may do one of these operations; `None`: it
    /// can be any resource.
    pub fn allowed_names(
        &self,
        resource_type: i8,
        operations: &[AclOperation],
    ) -> Option<NamePatterns> {
        if self.mode != AuthorizerMode::ByAcls || self.settings.allow_everyone_if_no_acl_found {
            return None;
        }
        let allows = |entry: &&AccessControlEntryRecord| {
            entry.permission_type == ALLOW
                && operations.iter().any(|operation| self.is_subject_of(entry, *operation))
        };
        NamePatterns::of_acls(self.own_entries(resource_type).filter(allows))
    }

    /// Whether this entry allows or denies the caller this operation on its resources.
    pub fn is_subject_of(&self, entry: &AccessControlEntryRecord, operation: AclOperation) -> bool {
        self.principals().any(|principal| principal == entry.principal)
            && operation.is_covered_by(entry)
            && self.matches_host(entry)
    }

    /// The entries for resources of this type that name the caller's principal, or all principals.
    pub fn own_entries(
        &self,
        resource_type: i8,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> + use<'a> {
        let image = self.image;
        self.principals().flat_map(move |principal| image.all_acls_about(resource_type, principal))
    }

    fn authorize_and_log(
        &self,
        operation: AclOperation,
        resource: AclResource<'_>,
        effect: authorizer_log::ResultEffect,
    ) -> bool {
        self.authorize_by_entries(operation, resource, self.entries_about(resource), effect)
    }

    fn authorize_by_entries<'b>(
        &self,
        operation: AclOperation,
        resource: AclResource<'_>,
        entries: impl Iterator<Item = &'b AccessControlEntryRecord>,
        effect: authorizer_log::ResultEffect,
    ) -> bool {
        let rule = match self.mode {
            AuthorizerMode::Disabled => return true,
            AuthorizerMode::Omitted => {
                return omitted_authorizer::grants(self.api, operation, resource);
            }
            AuthorizerMode::SuperUser => MatchingRule::SuperUser,
            AuthorizerMode::ByAcls => self.find_rule(operation, resource, entries),
        };
        self.log_result(operation, resource, rule, effect);
        rule.is_allowed()
    }

    /// The entries that apply to the caller and to this resource.
    fn entries_about<'b>(
        &'b self,
        resource: AclResource<'b>,
    ) -> impl Iterator<Item = &'b AccessControlEntryRecord> {
        let entries = self.principals().flat_map(move |principal| {
            self.image.acls_about(
                resource.resource_type(),
                resource.name(),
                principal,
                self.address,
            )
        });
        entries.filter(|entry| self.address.is_some() || self.matches_host(entry))
    }

    /// The rule for callers that are not super users, from [`Self::entries_about`].
    fn find_rule<'b>(
        &self,
        operation: AclOperation,
        resource: AclResource<'_>,
        entries: impl Iterator<Item = &'b AccessControlEntryRecord>,
    ) -> MatchingRule<'b> {
        let mut allow_entry = None;
        for entry in entries.filter(|entry| operation.is_covered_by(entry)) {
            match entry.permission_type {
                DENY => return MatchingRule::Entry(entry),
                ALLOW => allow_entry = allow_entry.or(Some(entry)),
                _ => {}
            }
        }
        if let Some(entry) = allow_entry {
            return MatchingRule::Entry(entry);
        }
        let (resource_type, name) = (resource.resource_type(), resource.name());
        // The cluster is no object of the past: a right on it is one on the present cluster.
        let past_offset = self.past_offset.filter(|_| resource != AclResource::Cluster);
        if self.settings.allow_everyone_if_no_acl_found
            && !self.image.has_acl_on(resource_type, name)
            && !past_offset.is_some_and(|it| self.image.may_have_lost_acl(resource_type, name, it))
        {
            MatchingRule::DefaultAllow
        } else {
            MatchingRule::DefaultDeny
        }
    }

    /// The principals in entries that apply to the caller.
    fn principals(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let caller: &'a Caller = self.caller;
        [&*caller.principal, WILDCARD_PRINCIPAL].into_iter()
    }

    fn matches_host(&self, entry: &AccessControlEntryRecord) -> bool {
        match self.address {
            Some(address) => AddressRange::of_host(&entry.host).contains(address),
            None => entry.host == "*" || entry.host == self.caller.host,
        }
    }
}
