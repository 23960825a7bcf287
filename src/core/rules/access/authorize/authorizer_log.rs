//! The authorizer's log: a line for each result, in Kafka's format for the tools that read it
//! (`StandardAuthorizerData.logAuditMessage`, 4.3.1).
//!
//! Kafka has no limit, and a request can name 100,000 topics. Here the last line has the number of missing
//! lines.

use std::cell::Cell;
use std::fmt;

use super::{AclOperation, AclResource, MatchingRule, RequestAuthorizer};
use crate::rules::access::acls::{StandardAclText, host, operation_name};

/// Maximum number of lines for one request at each level. Otherwise a client without permissions could fill
/// the disk.
pub(super) const LINES_MAX: u32 = 1_000;

/// The results for one request.
#[derive(Debug, Default)]
pub(super) struct AuthorizationCounts {
    pub(super) allowed_count: Cell<u64>,
    pub(super) denied_count: Cell<u64>,
    /// By level: info, debug, trace.
    line_counts: [Cell<u32>; 3],
}

impl AuthorizationCounts {
    /// Whether another line may be written at this level.
    fn try_count_line(&self, level: usize) -> bool {
        let lines = &self.line_counts[level];
        lines.set(lines.get().saturating_add(1));
        lines.get() <= LINES_MAX
    }
}

/// The effect of a result, which determines the level of its line.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResultEffect {
    /// It decides whether the caller gets what it requested.
    Required,
    /// A denial omits a part of the response, or another permission is checked.
    Filtering,
    /// The response tells the caller its permissions.
    Informational,
}

impl RequestAuthorizer<'_> {
    /// Writes the line of a result if its level is enabled.
    pub(super) fn log_result(
        &self,
        operation: AclOperation,
        resource: AclResource<'_>,
        rule: MatchingRule<'_>,
        effect: ResultEffect,
    ) {
        let counter =
            if rule.is_allowed() { &self.counts.allowed_count } else { &self.counts.denied_count };
        counter.set(counter.get() + 1);
        let line = AuthorizerLogLine { authorizer: self, operation, resource, rule };
        macro_rules! say {
            ($level:ident, $number:literal) => {
                if tracing::enabled!(target: "kafka.authorizer.logger", tracing::Level::$level)
                    && self.counts.try_count_line($number)
                {
                    tracing::event!(target: "kafka.authorizer.logger", tracing::Level::$level, "{line}");
                }
            };
        }
        match (rule.is_allowed(), effect) {
            (true, ResultEffect::Required | ResultEffect::Filtering) => say!(DEBUG, 1),
            (false, ResultEffect::Required) => say!(INFO, 0),
            _ => say!(TRACE, 2),
        }
    }

    /// Writes the number of missing lines.
    pub(super) fn log_omitted_count(&self) {
        macro_rules! say {
            ($level:ident, $number:literal) => {
                let more = self.counts.line_counts[$number].get().saturating_sub(LINES_MAX);
                if more > 0 {
                    let who = OneLine(&self.caller.principal);
                    let api = self.api;
                    tracing::event!(
                        target: "kafka.authorizer.logger",
                        tracing::Level::$level,
                        "Principal = {who} has {more} more answers for request = {api:?} that are not written here"
                    );
                }
            };
        }
        say!(INFO, 0);
        say!(DEBUG, 1);
        say!(TRACE, 2);
    }
}

/// The line of one result.
pub(super) struct AuthorizerLogLine<'a> {
    pub(super) authorizer: &'a RequestAuthorizer<'a>,
    pub(super) operation: AclOperation,
    pub(super) resource: AclResource<'a>,
    pub(super) rule: MatchingRule<'a>,
}

impl fmt::Display for AuthorizerLogLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { authorizer, operation, resource, rule } = self;
        let result = if rule.is_allowed() { "Allowed" } else { "Denied" };
        let host = authorizer
            .address
            .map_or_else(|| authorizer.caller.host.clone(), host::format_java_address);
        let kind = match resource {
            AclResource::Topic(_) => "Topic",
            AclResource::Group(_) => "Group",
            AclResource::Cluster => "Cluster",
            AclResource::TransactionalId(_) => "TransactionalId",
            AclResource::DelegationToken(_) => "DelegationToken",
            AclResource::User(_) => "User",
        };
        write!(
            f,
            "Principal = {} is {result} operation = {} from host = {host} on resource = {kind}:LITERAL:{} \
             for request = {:?} with resourceRefCount = 1 based on rule ",
            OneLine(&authorizer.caller.principal),
            operation_name(*operation as i8),
            OneLine(resource.name()),
            authorizer.api,
        )?;
        match rule {
            MatchingRule::Entry(entry) => {
                write!(f, "MatchingAcl(acl={})", OneLine(&StandardAclText(entry).to_string()))
            }
            other => write!(f, "{other:?}"),
        }
    }
}

/// Escapes a name from the caller, which must not begin a new line.
struct OneLine<'a>(&'a str);

impl fmt::Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| {
            if c.is_control() { write!(f, "{}", c.escape_default()) } else { write!(f, "{c}") }
        })
    }
}
