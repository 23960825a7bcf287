//! The table of what Kafka answers, and the rule written down a second time, over all entries.

use std::sync::{Arc, Mutex};

use super::*;
use crate::base::ids::Uuid;
use crate::base::time_and_random::RandomSource;
use crate::rules::test_cluster::TestCluster;

/// `A READ User:a t`: allowed, for the topic of this name; `D` denies, `t+` is a prefix, `group:g` another type, and
/// `@10.0.0.1` at the end a host.
fn parse_entry(spec: &str) -> AccessControlEntryRecord {
    let (spec, host) = spec.split_once(" @").unwrap_or((spec, "*"));
    let spec: Vec<&str> = spec.split(' ').collect();
    let [permission, operation, principal, resource] = spec[..] else {
        panic!("{spec:?}");
    };
    let (resource_type, name) = match resource.split_once(':') {
        Some(("group", name)) => (3, name),
        _ => (2, resource),
    };
    let prefix = name.strip_suffix('+');
    AccessControlEntryRecord {
        id: Uuid::nil(),
        resource_type,
        resource_name: prefix.unwrap_or(name).to_owned(),
        pattern_type: if prefix.is_some() { 4 } else { 3 },
        principal: principal.to_owned(),
        host: host.to_owned(),
        operation: operation_code(operation),
        permission_type: if permission == "A" { 3 } else { 2 },
    }
}

fn operation_code(name: &str) -> i8 {
    let has_name = |code: &i8| acls::operation_name(*code) == name;
    (0..16).find(has_name).unwrap_or_else(|| panic!("{name}"))
}

const OPERATIONS: [AclOperation; 13] = [
    AclOperation::Read,
    AclOperation::Write,
    AclOperation::Create,
    AclOperation::Delete,
    AclOperation::Alter,
    AclOperation::Describe,
    AclOperation::ClusterAction,
    AclOperation::DescribeConfigs,
    AclOperation::AlterConfigs,
    AclOperation::IdempotentWrite,
    AclOperation::CreateTokens,
    AclOperation::DescribeTokens,
    AclOperation::TwoPhaseCommit,
];

fn cluster_with_acls(entries: impl Iterator<Item = AccessControlEntryRecord>) -> TestCluster {
    let mut fixture = TestCluster::new();
    fixture.settings.authorizer_is_set = true;
    fixture.settings.super_users.insert("User:super".to_owned());
    fixture.write_records(
        (1..)
            .zip(entries)
            .map(|(id, entry)| AccessControlEntryRecord { id: Uuid::from_u128(id), ..entry }),
    );
    fixture
}

/// Whether these requests (`User:a READ t`, `@` for the host) are allowed with these entries.
#[track_caller]
fn assert_authorization(
    entries: &[&str],
    allow_everyone: bool,
    allowed_requests: &[&str],
    denied_requests: &[&str],
) {
    let mut fixture = cluster_with_acls(entries.iter().map(|spec| parse_entry(spec)));
    fixture.settings.allow_everyone_if_no_acl_found = allow_everyone;
    for (requests, expected) in [(allowed_requests, true), (denied_requests, false)] {
        for request in requests {
            let (spec, host) = request.split_once(" @").unwrap_or((request, "192.168.0.1"));
            let parts: Vec<&str> = spec.split(' ').collect();
            let [principal, operation, resource] = parts[..] else { panic!("{request}") };
            fixture.caller.principal = principal.into();
            fixture.caller.host = host.to_owned();
            let resource = match resource.strip_prefix("group:") {
                Some(name) => AclResource::Group(name),
                None => AclResource::Topic(resource),
            };
            let operation = OPERATIONS
                .into_iter()
                .find(|candidate| *candidate as i8 == operation_code(operation));
            let authorizer = RequestAuthorizer::of(&fixture.decision_context(0), ApiKey::Metadata);
            let actual = authorizer.may(operation.unwrap(), resource);
            assert_eq!(actual, expected, "{request}, under {entries:?}");
        }
    }
}

#[test]
fn authorization_results_match_kafka() {
    assert_authorization(&[], false, &["User:super READ t"], &["User:a READ t"]);
    assert_authorization(&[], true, &["User:a READ t"], &[]);
    assert_authorization(&["A READ User:b t"], true, &["User:a READ t2"], &["User:a READ t"]);
    assert_authorization(
        &["A READ User:b *"],
        true,
        &["User:a READ group:t2"],
        &["User:a READ t2"],
    );
    assert_authorization(
        &["A READ User:b t+"],
        true,
        &["User:a READ s"],
        &["User:a READ t2", "User:a READ t"],
    );
    assert_authorization(
        &["A READ User:a t"],
        false,
        &["User:a READ t", "User:a DESCRIBE t"],
        &["User:a WRITE t", "User:a DESCRIBE_CONFIGS t", "User:a READ t2", "User:a READ group:t"],
    );
    assert_authorization(
        &["A ALTER_CONFIGS User:a t"],
        false,
        &["User:a DESCRIBE_CONFIGS t"],
        &["User:a DESCRIBE t"],
    );
    assert_authorization(
        &["A CREATE User:a t"],
        false,
        &["User:a CREATE t"],
        &["User:a DESCRIBE t"],
    );
    assert_authorization(
        &["A ALL User:a t", "D READ User:a t"],
        false,
        &["User:a DESCRIBE t", "User:a WRITE t"],
        &["User:a READ t"],
    );
    assert_authorization(
        &["A READ User:a t", "D DESCRIBE User:a *"],
        false,
        &["User:a READ t"],
        &["User:a DESCRIBE t"],
    );
    assert_authorization(
        &["A READ User:a t1", "D ALL User:* t+"],
        false,
        &["User:super READ t1"],
        &["User:a READ t1"],
    );
    assert_authorization(
        &["A READ User:* ab+"],
        false,
        &["User:a READ abc", "User:ANONYMOUS READ ab", "Robot:x READ ab"],
        &["User:a READ a", "User:a READ *"],
    );
    assert_authorization(&["A READ Group:* t"], false, &[], &["Group:x READ t", "User:a READ t"]);
    assert_authorization(
        &["A READ User:a t @10.0.0.1"],
        false,
        &["User:a READ t @10.0.0.1", "User:a READ t @::ffff:10.0.0.1"],
        &["User:a READ t @10.0.0.2"],
    );
    assert_authorization(
        &["A READ User:a t @::1"],
        false,
        &["User:a READ t @::1"],
        &["User:a READ t @::2"],
    );
    assert_authorization(
        &["A READ User:a t @0:0:0:0:0:0:0:1"],
        false,
        &["User:a READ t @::1"],
        &[],
    );
    assert_authorization(
        &["A READ User:a t @10.0.0.0/8"],
        false,
        &["User:a READ t @10.9.8.7"],
        &["User:a READ t"],
    );
    assert_authorization(&["A READ User:A t"], false, &[], &["User:a READ t"]);
    assert_authorization(&["A READ User:a *+"], false, &["User:a READ *t"], &["User:a READ t"]);
}

/// The rule as it reads, over all entries one by one.
fn naive_authorize(
    authorizer: &RequestAuthorizer<'_>,
    operation: AclOperation,
    resource: AclResource<'_>,
) -> bool {
    let kind = resource.resource_type();
    let name = resource.name();
    let matches_resource = |entry: &&AccessControlEntryRecord| {
        let matches_name = match entry.pattern_type {
            3 => entry.resource_name == name || entry.resource_name == "*",
            _ => name.starts_with(&entry.resource_name),
        };
        entry.resource_type == kind && matches_name
    };
    let entries: Vec<&AccessControlEntryRecord> =
        authorizer.image.acls().map(|entry| &entry.value).filter(matches_resource).collect();
    let matches_caller = |entry: &&&AccessControlEntryRecord| {
        let matches_principal =
            [&*authorizer.caller.principal, "User:*"].contains(&&*entry.principal);
        matches_principal && (entry.host == "*" || entry.host == authorizer.caller.host)
    };
    let has_operation =
        |entry: &AccessControlEntryRecord, codes: &[i8]| codes.contains(&entry.operation);
    let code = operation as i8;
    let implying_operations: &[i8] = match operation {
        AclOperation::Describe => &[2, 8, 3, 4, 6, 7],
        AclOperation::DescribeConfigs => &[2, 10, 11],
        _ => &[2, code],
    };
    let mut deny_entries =
        entries.iter().filter(matches_caller).filter(|entry| entry.permission_type == 2);
    if deny_entries.any(|entry| has_operation(entry, &[2, code])) {
        return false;
    }
    let mut allow_entries =
        entries.iter().filter(matches_caller).filter(|entry| entry.permission_type == 3);
    allow_entries.any(|entry| has_operation(entry, implying_operations))
        || entries.is_empty() && authorizer.settings.allow_everyone_if_no_acl_found
}

/// Whether this may be done with some topic: one of all that could be.
fn naive_authorize_any_topic(authorizer: &RequestAuthorizer<'_>, operation: AclOperation) -> bool {
    let names =
        authorizer.image.acls().filter(|entry| entry.resource_type == 2).flat_map(|entry| {
            let longer_name = format!("{}zz", entry.resource_name);
            [Some(entry.resource_name.clone()), (entry.pattern_type == 4).then_some(longer_name)]
        });
    names.flatten().chain(["zz".to_owned()]).any(|name| {
        name != "*" && naive_authorize(authorizer, operation, AclResource::Topic(&name))
    })
}

#[test]
fn acl_index_matches_naive_scan() {
    for seed in 0..300 {
        let rng = RandomSource::seeded(seed);
        let pick = |list: &[&'static str]| list[rng.below(list.len())];
        let names = ["a", "ab", "abc", "abd", "b", "é", "éa", "*"];
        let principals = ["User:a", "User:b", "User:*", "Group:a"];
        let random = |_| {
            let prefix = if rng.below(2) == 0 { "+" } else { "" };
            let operation = acls::operation_name(2 + rng.below(14) as i8);
            let operation = if rng.below(3) == 0 { "WRITE" } else { operation };
            parse_entry(&format!(
                "{} {operation} {} {}{}{prefix} @{}",
                pick(&["A", "A", "D"]),
                pick(&principals),
                pick(&["", "", "group:"]),
                pick(&names),
                pick(&["*", "*", "10.0.0.1"]),
            ))
        };
        let count = rng.below(12);
        let mut fixture = cluster_with_acls((0..count).map(random));
        fixture.settings.allow_everyone_if_no_acl_found = rng.below(2) == 0;
        fixture.caller.principal = pick(&principals).into();
        fixture.caller.host = pick(&["10.0.0.1", "10.0.0.2"]).to_owned();
        let ctx = fixture.decision_context(0);
        let authorizer = RequestAuthorizer::of(&ctx, ApiKey::Metadata);
        for name in names.iter().chain(&["abcd", "", "ac", "é "]) {
            for resource in [AclResource::Topic(name), AclResource::Group(name)] {
                for operation in OPERATIONS {
                    let actual = authorizer.may(operation, resource);
                    let expected = naive_authorize(&authorizer, operation, resource);
                    assert_eq!(actual, expected, "seed {seed}, {operation:?} {resource:?}");
                }
            }
        }
        let actual = authorizer.may_with_some_topic(AclOperation::Write);
        let expected = naive_authorize_any_topic(&authorizer, AclOperation::Write);
        assert_eq!(actual, expected, "seed {seed}");
    }
}

#[test]
fn authorization_is_fast_with_many_acls() {
    let entries = (0..100_000).map(|i| match i % 3 {
        0 => parse_entry(&format!("A READ User:u{i} topic")),
        1 => parse_entry(&format!("A READ User:a topic-{i}")),
        _ => parse_entry(&format!("A READ User:a topic-{i}+")),
    });
    let mut fixture = cluster_with_acls(entries);
    fixture.caller.principal = "User:a".into();
    fixture.settings.allow_everyone_if_no_acl_found = true;
    let ctx = fixture.decision_context(0);
    let authorizer = RequestAuthorizer::of(&ctx, ApiKey::Metadata);
    #[expect(clippy::disallowed_methods, reason = "a search of all entries must fail the test")]
    let start = std::time::Instant::now();
    let allowed_count = (0..1_000).filter(|i| {
        let name = format!("topic-{}{}", i * 7, "x".repeat(200));
        authorizer.may(AclOperation::Read, AclResource::Topic(&name))
    });
    assert!(allowed_count.count() > 300);
    // Over all entries it would take minutes.
    let elapsed_ms = start.elapsed().as_millis();
    assert!(elapsed_ms < 5_000, "{elapsed_ms} ms");
}

#[test]
fn authorized_operations_bits_match_broker() {
    let mut fixture = cluster_with_acls([parse_entry("A READ User:a t")].into_iter());
    let bits = |fixture: &TestCluster, resource| {
        RequestAuthorizer::of(&fixture.decision_context(0), ApiKey::Metadata).operations(resource)
    };
    fixture.caller.principal = "User:a".into();
    assert_eq!(bits(&fixture, AclResource::Topic("t")), 1 << 3 | 1 << 8);
    (fixture.settings.authorizer_is_set, fixture.settings.authorizer_is_declined) = (false, true);
    let all_bits =
        [AclResource::Topic("t"), AclResource::Cluster].map(|resource| bits(&fixture, resource));
    assert_eq!(all_bits, [3576, 8096]);
}

#[test]
fn authorizer_log_lines_match_kafka() {
    let mut fixture = cluster_with_acls([parse_entry("A READ User:a t")].into_iter());
    fixture.caller.principal = "User:a".into();
    fixture.caller.host = "10.0.0.1".to_owned();
    let ctx = fixture.decision_context(0);
    let line = |operation, resource| {
        let authorizer = RequestAuthorizer::of(&ctx, ApiKey::ElectLeaders);
        let rule = authorizer.find_rule(operation, resource, authorizer.entries_about(resource));
        authorizer_log::AuthorizerLogLine { authorizer: &authorizer, operation, resource, rule }
            .to_string()
    };
    assert_eq!(
        line(AclOperation::Alter, AclResource::Cluster),
        "Principal = User:a is Denied operation = ALTER from host = 10.0.0.1 on resource = \
         Cluster:LITERAL:kafka-cluster for request = ElectLeaders with resourceRefCount = 1 based on rule \
         DefaultDeny"
    );
    assert_eq!(
        line(AclOperation::Describe, AclResource::Topic("t")),
        "Principal = User:a is Allowed operation = DESCRIBE from host = 10.0.0.1 on resource = Topic:LITERAL:t \
         for request = ElectLeaders with resourceRefCount = 1 based on rule \
         MatchingAcl(acl=StandardAcl[resourceType=TOPIC, resourceName=t, patternType=LITERAL, \
         principal=User:a, host=*, operation=READ, permissionType=ALLOW])"
    );
    assert!(
        line(AclOperation::Read, AclResource::Topic("a\nb")).contains("Topic:LITERAL:a\\nb for")
    );
}

/// Where the audit log goes.
#[derive(Clone, Default)]
struct LogBuffer(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for LogBuffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn large_request_caps_log_lines_but_counts_all() {
    let mut fixture = cluster_with_acls([parse_entry("A READ User:a t")].into_iter());
    fixture.caller.principal = "User:a".into();
    // With only one dispatcher, tracing asks the thread that first reaches a log line, and that can be another test.
    let _second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
    let output = LogBuffer::default();
    let writer = output.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
    let ctx = fixture.decision_context(0);
    tracing::subscriber::with_default(subscriber, || {
        let authorizer = RequestAuthorizer::of(&ctx, ApiKey::DeleteTopics);
        assert!(authorizer.may(AclOperation::Read, AclResource::Topic("t")));
        for _ in 0..authorizer_log::LINES_MAX + 99_000 {
            assert!(!authorizer.may(AclOperation::Delete, AclResource::Topic("t")));
        }
    });
    let output = output.0.lock().unwrap();
    let lines: Vec<&str> = std::str::from_utf8(&output).unwrap().lines().collect();
    assert_eq!(lines.len(), authorizer_log::LINES_MAX as usize + 1);
    let last_line = lines.last().unwrap();
    let denied_line = "User:a is Denied operation = DELETE";
    assert!(lines[lines.len() - 2].contains(denied_line), "{}", lines[lines.len() - 2]);
    assert!(
        last_line.contains("User:a has 99000 more answers for request = DeleteTopics"),
        "{last_line}"
    );
    let metrics = &fixture.settings.authorizations;
    assert_eq!((metrics.allowed.get(), metrics.denied.get()), (1, 100_000));
}

#[test]
fn callers_on_a_trusted_listener_skip_authorization() {
    let mut fixture = cluster_with_acls([parse_entry("D ALL User:* *")].into_iter());
    let authorize = |fixture: &TestCluster| {
        let ctx = fixture.decision_context(0);
        let authorizer = RequestAuthorizer::of(&ctx, ApiKey::Metadata);
        (
            authorizer.may(AclOperation::Read, AclResource::Topic("t")),
            authorizer.may_with_some_topic(AclOperation::Write),
        )
    };
    for (listener, expected) in
        [("CONTROLLER", false), ("HTTP", false), ("http", true), ("node", true)]
    {
        fixture.caller.listener = listener.to_owned();
        assert_eq!(authorize(&fixture), (expected, expected), "{listener}");
    }
}
