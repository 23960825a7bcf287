//! Which entries are valid, and which ones a filter matches.

use super::*;
use crate::base::ids::Uuid;
use crate::image::acls::LITERAL;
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
