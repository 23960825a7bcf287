//! Access control entries in requests: which are valid (`AclControlManager`, 4.3.1), and their texts.
//!
//! Types and operations are Kafka's numbers, as in the record. An unknown number means UNKNOWN: an entry with
//! it cannot be created, and it matches nothing.

mod filter;
pub(crate) mod filter_index;
pub mod host;

use std::fmt;

use kafka_protocol::error::ResponseError;

use crate::base::refusal::{self, Refusal};
use crate::image::acls::{PREFIXED, WILDCARD};
use crate::records::AccessControlEntryRecord;
use crate::settings::Settings;

pub use filter::AclFilter;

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

/// The principal of entries that apply to all users (`StandardAuthorizerData.WILDCARD_PRINCIPAL`, 4.3.1).
pub const ALL_USERS: &str = "User:*";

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

#[cfg(test)]
mod tests;
