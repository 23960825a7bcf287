//! Access control entries in requests: which are valid, and which ones a filter matches (`AclControlManager`,
//! `AclBindingFilter`, 4.3.1).
//!
//! Types and operations are Kafka's numbers, as in the record. An unknown number means UNKNOWN: an entry with
//! it cannot be created, and it matches nothing.

pub(crate) mod filter_index;
pub mod host;

use std::cmp::Ordering;
use std::fmt;

use kafka_protocol::error::ResponseError;

use crate::base::ids::Uuid;
use crate::base::refusal::{self, Refusal};
use crate::image::acls::{LITERAL, PREFIXED, WILDCARD};
use crate::image::{Image, Stamped};
use crate::records::AccessControlEntryRecord;
use crate::settings::Settings;

// Kafka's numbers for the types of resources (`ResourceType`, 4.3.1).
pub const TOPIC: i8 = 2;
pub const GROUP: i8 = 3;
/// The resource type with a single resource.
pub const CLUSTER: i8 = 4;
pub(crate) const TRANSACTIONAL_ID: i8 = 5;
pub const DELEGATION_TOKEN: i8 = 6;
pub const USER: i8 = 7;

/// The name of the cluster as a resource.
pub(crate) const CLUSTER_NAME: &str = "kafka-cluster";

/// An entry with this operation applies to all operations.
pub const ALL: i8 = 2;
/// An entry that denies.
pub const DENY: i8 = 2;
/// An entry that allows.
pub const ALLOW: i8 = 3;

/// Matches everything; not valid in an entry.
const ANY: i8 = 1;
/// A pattern type of filters: all entries that apply to the resource with this name.
const MATCH: i8 = 2;

/// Names by number, which is the position in the list (`ResourceType`, 4.3.1).
const RESOURCE_TYPES: [&str; 8] =
    ["UNKNOWN", "ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"];
/// `PatternType`.
const PATTERN_TYPES: [&str; 5] = ["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];
/// `AclOperation`.
const OPERATIONS: [&str; 16] = [
    "UNKNOWN",
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];
/// `AclPermissionType`.
const PERMISSION_TYPES: [&str; 4] = ["UNKNOWN", "ANY", "DENY", "ALLOW"];

/// Without an authorizer, ACLs have no effect, and Kafka refuses them (`AclApis`, 4.3.1).
pub fn check_authorizer(settings: &Settings) -> Result<(), Refusal> {
    if settings.authorizer_is_set {
        return Ok(());
    }
    Err(Refusal::new(ResponseError::SecurityDisabled, "No Authorizer is configured."))
}

/// Whether an entry may be created: first the checks of every request handler (`AclApis.handleCreateAcls`),
/// then those of the controller (`AclControlManager.validateNewAcl`, 4.4.0). Kafka's check comes too late for
/// 0, ANY and MATCH, at which it fails earlier; YAKt refuses them like other invalid numbers.
pub fn check(entry: &AccessControlEntryRecord, metadata_version: i16) -> Result<(), Refusal> {
    if entry.resource_type == CLUSTER && entry.resource_name != CLUSTER_NAME {
        return Err(refusal::invalid_request(
            "The only valid name for the CLUSTER resource is kafka-cluster",
        ));
    }
    if entry.resource_name.is_empty() {
        return Err(refusal::invalid_request("Invalid empty resource name"));
    }
    let codes = [
        ("resourceType", entry.resource_type, &RESOURCE_TYPES[..]),
        ("patternType", entry.pattern_type, &PATTERN_TYPES),
        ("operation", entry.operation, &OPERATIONS),
        ("permissionType", entry.permission_type, &PERMISSION_TYPES),
    ];
    for (field, code, names) in codes {
        let name = name_for_code(code, names);
        if ["UNKNOWN", "ANY", "MATCH"].contains(&name) {
            return Err(refusal::invalid_request(format!("Invalid {field} {name}")));
        }
    }
    if !entry.principal.contains(':') {
        return Err(refusal::invalid_request(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type \
             from the principal name)",
            entry.principal
        )));
    }
    host::check_host(&entry.host, metadata_version)
}

/// An entry in Kafka's format (`StandardAcl.toString`, 4.3.1).
pub(crate) struct StandardAclText<'a>(pub(crate) &'a AccessControlEntryRecord);

impl fmt::Display for StandardAclText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entry = self.0;
        write!(
            f,
            "StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, \
             operation={}, permissionType={}]",
            name_for_code(entry.resource_type, &RESOURCE_TYPES),
            entry.resource_name,
            name_for_code(entry.pattern_type, &PATTERN_TYPES),
            entry.principal,
            entry.host,
            operation_name(entry.operation),
            name_for_code(entry.permission_type, &PERMISSION_TYPES),
        )
    }
}

/// An entry as a sentence: `Allow User:alice READ on topic orders`.
pub struct ReadableAcl<'a>(pub &'a AccessControlEntryRecord);

impl fmt::Display for ReadableAcl<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entry = self.0;
        let is_denied = name_for_code(entry.permission_type, &PERMISSION_TYPES) == "DENY";
        let permission = if is_denied { "Deny" } else { "Allow" };
        let resource_type =
            name_for_code(entry.resource_type, &RESOURCE_TYPES).to_lowercase().replace('_', " ");
        write!(
            f,
            "{permission} {} {} on {resource_type}",
            entry.principal,
            operation_name(entry.operation)
        )?;
        match (entry.resource_type, entry.pattern_type) {
            (CLUSTER, _) => {}
            (_, PREFIXED) => write!(f, "s with prefix {}", entry.resource_name)?,
            (_, _) => write!(f, " {}", entry.resource_name)?,
        }
        if entry.host == WILDCARD { Ok(()) } else { write!(f, " from {}", entry.host) }
    }
}

/// The names of an entry's numbers: resource type, pattern type, operation, permission.
pub fn names(entry: &AccessControlEntryRecord) -> [&'static str; 4] {
    [
        name_for_code(entry.resource_type, &RESOURCE_TYPES),
        name_for_code(entry.pattern_type, &PATTERN_TYPES),
        name_for_code(entry.operation, &OPERATIONS),
        name_for_code(entry.permission_type, &PERMISSION_TYPES),
    ]
}

/// Kafka's name of an operation.
pub fn operation_name(code: i8) -> &'static str {
    name_for_code(code, &OPERATIONS)
}

fn name_for_code(code: i8, names: &[&'static str]) -> &'static str {
    let index = usize::try_from(code).ok();
    index.and_then(|index| names.get(index)).copied().unwrap_or("UNKNOWN")
}

/// A filter for entries. `None` matches any name, principal or host.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    /// The number of the resource type.
    pub resource_type: i8,
    /// Name of the resource.
    pub resource_name: Option<&'a str>,
    /// The pattern type of the name.
    pub pattern_type: i8,
    /// The principal of the entry.
    pub principal: Option<&'a str>,
    /// The host of the entry.
    pub host: Option<&'a str>,
    /// Number of the operation.
    pub operation: i8,
    /// Whether it is denied or allowed.
    pub permission_type: i8,
}

/// The principal of entries that apply to all users (`StandardAuthorizerData.WILDCARD_PRINCIPAL`, 4.3.1).
pub const ALL_USERS: &str = "User:*";

/// A filter reads so many entries of one resource before it searches for its next match. A search costs about as much.
const ENTRIES_BETWEEN_SEARCHES: usize = 32;

impl<'a> AclFilter<'a> {
    /// The entries that apply to the topic of this name, for any principal.
    pub fn applying_to_topic(name: &'a str) -> Self {
        Self::for_resource(TOPIC, name)
    }

    /// Works like `applying_to_topic`, but for a group.
    pub fn applying_to_group(name: &'a str) -> Self {
        Self::for_resource(GROUP, name)
    }

    fn for_resource(resource_type: i8, name: &'a str) -> Self {
        Self {
            resource_type,
            resource_name: Some(name),
            pattern_type: MATCH,
            principal: None,
            host: None,
            operation: ANY,
            permission_type: ANY,
        }
    }

    /// The entries that are meant, in the order of resources.
    pub fn find(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> + use<'_, 'a> {
        self.candidates(image).map(|entry| &entry.value).filter(|entry| self.matches(entry))
    }

    /// Refuses unknown numbers (`AclControlManager.validateFilter`, 4.3.1).
    pub fn check(&self) -> Result<(), Refusal> {
        let is_unknown = |code, names| name_for_code(code, names) == "UNKNOWN";
        if is_unknown(self.resource_type, &RESOURCE_TYPES)
            || is_unknown(self.pattern_type, &PATTERN_TYPES)
        {
            return Err(refusal::invalid_request("Unknown patternFilter."));
        }
        if is_unknown(self.operation, &OPERATIONS)
            || is_unknown(self.permission_type, &PERMISSION_TYPES)
        {
            return Err(refusal::invalid_request("Unknown entryFilter."));
        }
        Ok(())
    }

    /// The entries that the filter can match, ordered by resource: those with its type and name. If the name
    /// can match others, it does not narrow them down. In a resource with many entries, most of those with another principal or
    /// host are left out, because `kafka-acls.sh --remove` sends one filter for each entry.
    pub fn candidates(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = &'a Stamped<AccessControlEntryRecord>> + use<'a> {
        let kind = Some(self.resource_type).filter(|kind| *kind != ANY);
        let name = self.resource_name.filter(|_| kind.is_some() && self.pattern_type != MATCH);
        let resource = (kind.unwrap_or(i8::MIN), name.unwrap_or_default(), i8::MIN);
        let mut entries = image.acls_from_entry(search_key(resource, "", ""));
        let (filter, mut last_resource, mut read_count) = (*self, resource, 0);
        std::iter::from_fn(move || {
            let entry = entries.next().filter(|entry| {
                kind.is_none_or(|kind| entry.resource_type == kind)
                    && name.is_none_or(|name| entry.resource_name == name)
            })?;
            let resource = resource_of(entry);
            read_count = if resource == last_resource { read_count + 1 } else { 1 };
            last_resource = resource;
            if read_count % ENTRIES_BETWEEN_SEARCHES == 0
                && let Some(key) = filter.next_possible_match(entry)
            {
                entries = image.acls_from_entry(key);
            }
            Some(entry)
        })
    }

    /// A key after this entry, such that nothing between them matches. `None` if the next entry can match.
    fn next_possible_match(
        &self,
        entry: &AccessControlEntryRecord,
    ) -> Option<AccessControlEntryRecord> {
        let resource @ (kind, name, pattern_type) = resource_of(entry);
        let next_resource = || Some(search_key((kind, name, pattern_type.checked_add(1)?), "", ""));
        if !self.matches_pattern(entry) {
            return next_resource();
        }
        let principal = self.principal?;
        let host_order = self.host.map_or(Ordering::Equal, |host| entry.host.as_str().cmp(host));
        match entry.principal.as_str().cmp(principal).then(host_order) {
            Ordering::Less => Some(search_key(resource, principal, self.host.unwrap_or_default())),
            Ordering::Equal => None,
            Ordering::Greater => next_resource(),
        }
    }

    /// Whether the filter matches this entry (`AclBindingFilter.matches`, 4.3.1).
    pub fn matches(&self, entry: &AccessControlEntryRecord) -> bool {
        let matches_text = |expected: Option<&str>, actual: &str| {
            expected.is_none_or(|expected| expected == actual)
        };
        let matches_code = |expected, actual| expected == ANY || expected == actual;
        matches_code(self.resource_type, entry.resource_type)
            && self.matches_pattern(entry)
            && matches_text(self.principal, &entry.principal)
            && matches_text(self.host, &entry.host)
            && matches_code(self.operation, entry.operation)
            && matches_code(self.permission_type, entry.permission_type)
    }

    fn matches_pattern(&self, entry: &AccessControlEntryRecord) -> bool {
        let is_same_type = self.pattern_type == entry.pattern_type;
        if !is_same_type && ![ANY, MATCH].contains(&self.pattern_type) {
            return false;
        }
        let (Some(expected), actual) = (self.resource_name, &entry.resource_name) else {
            return true;
        };
        match entry.pattern_type {
            _ if is_same_type || self.pattern_type == ANY => expected == actual,
            LITERAL => expected == actual || actual == WILDCARD,
            PREFIXED => expected.starts_with(actual),
            _ => false,
        }
    }
}

/// The type, the name and the pattern type of a resource.
type ResourcePattern<'a> = (i8, &'a str, i8);

fn resource_of(entry: &AccessControlEntryRecord) -> ResourcePattern<'_> {
    (entry.resource_type, &entry.resource_name, entry.pattern_type)
}

/// The least of all possible entries with this resource, principal and host.
fn search_key(
    (resource_type, name, pattern_type): ResourcePattern<'_>,
    principal: &str,
    host: &str,
) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::nil(),
        resource_type,
        resource_name: name.to_owned(),
        pattern_type,
        principal: principal.to_owned(),
        host: host.to_owned(),
        operation: i8::MIN,
        permission_type: i8::MIN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    /// An entry from text: `TOPIC LITERAL orders User:alice * READ ALLOW`.
    fn parse_entry(spec: &str) -> AccessControlEntryRecord {
        let parts: Vec<&str> = spec.split(' ').collect();
        let [resource, pattern, name, principal, host, operation, permission] = parts[..] else {
            panic!("seven words make an entry");
        };
        AccessControlEntryRecord {
            resource_type: code_for_name(resource, &RESOURCE_TYPES),
            pattern_type: code_for_name(pattern, &PATTERN_TYPES),
            resource_name: name.to_owned(),
            principal: principal.to_owned(),
            host: host.to_owned(),
            operation: code_for_name(operation, &OPERATIONS),
            permission_type: code_for_name(permission, &PERMISSION_TYPES),
            ..AccessControlEntryRecord::default()
        }
    }

    fn code_for_name(word: &str, names: &[&str]) -> i8 {
        let index = names.iter().position(|name| *name == word);
        index.map_or_else(|| word.parse().unwrap(), |index| index as i8)
    }

    #[track_caller]
    fn assert_refused(spec: &str, text: &str) {
        let refusal = check(&parse_entry(spec), 30).unwrap_err();
        assert_eq!((refusal.code, &*refusal.text), (ResponseError::InvalidRequest, text));
    }

    #[test]
    fn entries_are_checked_in_kafkas_order() {
        for valid_spec in [
            "TOPIC LITERAL orders User:alice * READ ALLOW",
            "GROUP PREFIXED g User:* 10.0.0.1 ALL DENY",
            "CLUSTER LITERAL kafka-cluster Group:a:b h CREATE ALLOW",
            "USER LITERAL User:a : * TWO_PHASE_COMMIT ALLOW",
        ] {
            assert_eq!(check(&parse_entry(valid_spec), 30), Ok(()), "{valid_spec}");
        }
        assert_refused(
            "CLUSTER ANY other noone * ANY ANY",
            "The only valid name for the CLUSTER resource is kafka-cluster",
        );
        assert_refused("ANY ANY  noone * ANY ANY", "Invalid empty resource name");
        assert_refused("ANY ANY a noone * ANY ANY", "Invalid resourceType ANY");
        assert_refused("8 ANY a noone * ANY ANY", "Invalid resourceType UNKNOWN");
        assert_refused("-1 ANY a noone * ANY ANY", "Invalid resourceType UNKNOWN");
        assert_refused("TOPIC MATCH a noone * ANY ANY", "Invalid patternType MATCH");
        assert_refused("TOPIC 5 a noone * ANY ANY", "Invalid patternType UNKNOWN");
        assert_refused("TOPIC LITERAL a noone * 16 ANY", "Invalid operation UNKNOWN");
        assert_refused("TOPIC LITERAL a noone * READ ANY", "Invalid permissionType ANY");
        assert_refused(
            "TOPIC LITERAL a noone * READ DENY",
            "Could not parse principal from `noone` (no colon is present separating the principal \
             type from the principal name)",
        );
        assert_refused("TOPIC LITERAL a User:a  READ DENY", "Host pattern cannot be null or empty");
    }

    /// Which of five entries match a filter from this text; `-` is null.
    #[track_caller]
    fn assert_matches(spec: &str, expected: &str) {
        let filter = parse_entry(spec);
        let parse_nullable =
            |null: &'static str, actual: &str| (actual != null).then(|| actual.to_owned());
        let name = parse_nullable("-", &filter.resource_name);
        let principal = parse_nullable("-", &filter.principal);
        let host = parse_nullable("-", &filter.host);
        let filter = AclFilter {
            resource_type: filter.resource_type,
            resource_name: name.as_deref(),
            pattern_type: filter.pattern_type,
            principal: principal.as_deref(),
            host: host.as_deref(),
            operation: filter.operation,
            permission_type: filter.permission_type,
        };
        let entries = [
            "TOPIC LITERAL orders User:a * READ ALLOW",
            "TOPIC LITERAL * User:a * READ ALLOW",
            "TOPIC PREFIXED ord User:b * WRITE DENY",
            "TOPIC PREFIXED orders User:b h ALL ALLOW",
            "GROUP LITERAL orders User:a * READ ALLOW",
        ];
        let mut fixture = TestCluster::new();
        fixture.write_records((1..).zip(entries).map(|(id, spec)| AccessControlEntryRecord {
            id: Uuid::from_u128(id),
            ..parse_entry(spec)
        }));
        let ids = filter.candidates(&fixture.image).filter(|entry| filter.matches(entry));
        let mut ids: Vec<String> = ids.map(|entry| entry.id.as_u128().to_string()).collect();
        ids.sort();
        assert_eq!(ids.concat(), expected, "{spec}");
    }

    #[test]
    fn filters_match_like_kafka() {
        assert_matches("ANY ANY - - - ANY ANY", "12345");
        assert_matches("TOPIC ANY orders - - ANY ANY", "14");
        assert_matches("TOPIC MATCH orders - - ANY ANY", "1234");
        assert_matches("TOPIC MATCH order - - ANY ANY", "23");
        assert_matches("TOPIC MATCH - - - ANY ANY", "1234");
        assert_matches("TOPIC LITERAL orders - - ANY ANY", "1");
        assert_matches("TOPIC LITERAL * - - ANY ANY", "2");
        assert_matches("ANY PREFIXED orders - - ANY ANY", "4");
        assert_matches("ANY PREFIXED - - - ANY ANY", "34");
        assert_matches("ANY ANY - User:b - ANY ANY", "34");
        assert_matches("ANY ANY - - h ANY ANY", "4");
        assert_matches("ANY ANY - - - READ ANY", "125");
        assert_matches("ANY ANY - - - ANY DENY", "3");
        assert_matches("99 ANY - - - ANY ANY", "");
        assert_matches("ANY 99 - - - ANY ANY", "");
    }

    #[test]
    fn candidates_include_every_match_in_the_order_of_resources() {
        let mut fixture = TestCluster::new();
        // Each of the eight resources has 4 principals with 6 hosts and 3 operations.
        fixture.write_records((0..576).map(|id: usize| AccessControlEntryRecord {
            id: Uuid::from_u128(id as u128 + 1),
            resource_type: [TOPIC, GROUP][id % 2],
            resource_name: ["a", "ab"][id / 2 % 2].to_owned(),
            pattern_type: [LITERAL, PREFIXED][id / 4 % 2],
            principal: format!("User:{}", id / 8 % 4),
            host: format!("h{}", id / 32 % 6),
            operation: [3, 4, 5][id / 192],
            permission_type: ALLOW,
        }));
        let principals = [None, Some("User:"), Some("User:1"), Some("User:3"), Some("User:4")];
        for number in 0..2 * 3 * 4 * 5 * 4 {
            let filter = AclFilter {
                resource_type: [ANY, GROUP][number % 2],
                resource_name: [None, Some("a"), Some("ab")][number / 2 % 3],
                pattern_type: [ANY, MATCH, LITERAL, PREFIXED][number / 6 % 4],
                principal: principals[number / 24 % 5],
                host: [None, Some("h0"), Some("h4"), Some("h5")][number / 120],
                operation: ANY,
                permission_type: ANY,
            };
            let matches = fixture.image.acls_from(i8::MIN, "").filter(|it| filter.matches(it));
            let found_ids = filter.find(&fixture.image).map(|it| it.id);
            assert!(found_ids.eq(matches.map(|it| it.id)), "{filter:?}");
        }
    }

    #[test]
    fn filters_of_unknown_kinds_are_refused() {
        let match_all_filter = AclFilter {
            resource_type: ANY,
            resource_name: None,
            pattern_type: ANY,
            principal: None,
            host: None,
            operation: ANY,
            permission_type: ANY,
        };
        assert_eq!(match_all_filter.check(), Ok(()));
        let error_text = |filter: AclFilter<'_>| filter.check().unwrap_err().text;
        let resource_type = 99;
        assert_eq!(
            error_text(AclFilter { resource_type, ..match_all_filter }),
            "Unknown patternFilter."
        );
        let permission_type = 0;
        assert_eq!(
            error_text(AclFilter { permission_type, ..match_all_filter }),
            "Unknown entryFilter."
        );
    }
}
