//! The table of what Kafka answers, and the rule written down a second time, over all entries.

use std::sync::{Arc, Mutex};

use super::*;
use crate::ids::Uuid;
use crate::rules::test_cluster::TestCluster;
use crate::time_and_random::{Clock as _, RandomSource};

/// `A READ User:a t`: allowed, for the topic of this name; `D` denies, `t+` is a prefix, `group:g` another type, and
/// `@10.0.0.1` at the end a host.
fn entry(words: &str) -> AccessControlEntryRecord {
    let (words, host) = words.split_once(" @").unwrap_or((words, "*"));
    let words: Vec<&str> = words.split(' ').collect();
    let [permission, operation, principal, resource] = words[..] else {
        panic!("{words:?}");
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
        operation: operation_of(operation),
        permission_type: if permission == "A" { 3 } else { 2 },
    }
}

fn operation_of(name: &str) -> i8 {
    let named = |code: &i8| super::super::acls::operation_name(*code) == name;
    (0..16).find(named).unwrap_or_else(|| panic!("{name}"))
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

fn fixture(entries: impl Iterator<Item = AccessControlEntryRecord>) -> TestCluster {
    let mut fixture = TestCluster::new();
    fixture.settings.authorizer_is_set = true;
    fixture.settings.super_users.insert("User:super".to_owned());
    fixture.write(
        (1..)
            .zip(entries)
            .map(|(id, it)| AccessControlEntryRecord { id: Uuid::from_u128(id), ..it }),
    );
    fixture
}

/// Whether these requests (`User:a READ t`, `@` for the host) are allowed with these entries.
#[track_caller]
fn check(entries: &[&str], allow_everyone: bool, allowed: &[&str], denied: &[&str]) {
    let mut fixture = fixture(entries.iter().map(|it| entry(it)));
    fixture.settings.allow_everyone_if_no_acl_found = allow_everyone;
    for (questions, expected) in [(allowed, true), (denied, false)] {
        for question in questions {
            let (words, host) = question.split_once(" @").unwrap_or((question, "192.168.0.1"));
            let words: Vec<&str> = words.split(' ').collect();
            let [principal, operation, resource] = words[..] else { panic!("{question}") };
            fixture.caller.principal = principal.into();
            fixture.caller.host = host.to_owned();
            let resource = match resource.strip_prefix("group:") {
                Some(name) => AclResource::Group(name),
                None => AclResource::Topic(resource),
            };
            let operation = OPERATIONS.into_iter().find(|it| *it as i8 == operation_of(operation));
            let authorizer = RequestAuthorizer::of(&fixture.ctx(0), ApiKey::Metadata);
            let answer = authorizer.may(operation.unwrap(), resource);
            assert_eq!(answer, expected, "{question}, under {entries:?}");
        }
    }
}

#[test]
fn the_answers_are_kafkas() {
    check(&[], false, &["User:super READ t"], &["User:a READ t"]);
    check(&[], true, &["User:a READ t"], &[]);
    check(&["A READ User:b t"], true, &["User:a READ t2"], &["User:a READ t"]);
    check(&["A READ User:b *"], true, &["User:a READ group:t2"], &["User:a READ t2"]);
    check(&["A READ User:b t+"], true, &["User:a READ s"], &["User:a READ t2", "User:a READ t"]);
    check(
        &["A READ User:a t"],
        false,
        &["User:a READ t", "User:a DESCRIBE t"],
        &["User:a WRITE t", "User:a DESCRIBE_CONFIGS t", "User:a READ t2", "User:a READ group:t"],
    );
    check(
        &["A ALTER_CONFIGS User:a t"],
        false,
        &["User:a DESCRIBE_CONFIGS t"],
        &["User:a DESCRIBE t"],
    );
    check(&["A CREATE User:a t"], false, &["User:a CREATE t"], &["User:a DESCRIBE t"]);
    check(
        &["A ALL User:a t", "D READ User:a t"],
        false,
        &["User:a DESCRIBE t", "User:a WRITE t"],
        &["User:a READ t"],
    );
    check(
        &["A READ User:a t", "D DESCRIBE User:a *"],
        false,
        &["User:a READ t"],
        &["User:a DESCRIBE t"],
    );
    check(
        &["A READ User:a t1", "D ALL User:* t+"],
        false,
        &["User:super READ t1"],
        &["User:a READ t1"],
    );
    check(
        &["A READ User:* ab+"],
        false,
        &["User:a READ abc", "User:ANONYMOUS READ ab", "Robot:x READ ab"],
        &["User:a READ a", "User:a READ *"],
    );
    check(&["A READ Group:* t"], false, &[], &["Group:x READ t", "User:a READ t"]);
    check(
        &["A READ User:a t @10.0.0.1"],
        false,
        &["User:a READ t @10.0.0.1", "User:a READ t @::ffff:10.0.0.1"],
        &["User:a READ t @10.0.0.2"],
    );
    check(&["A READ User:a t @::1"], false, &["User:a READ t @::1"], &["User:a READ t @::2"]);
    check(&["A READ User:a t @0:0:0:0:0:0:0:1"], false, &["User:a READ t @::1"], &[]);
    check(
        &["A READ User:a t @10.0.0.0/8"],
        false,
        &["User:a READ t @10.9.8.7"],
        &["User:a READ t"],
    );
    check(&["A READ User:A t"], false, &[], &["User:a READ t"]);
    check(&["A READ User:a *+"], false, &["User:a READ *t"], &["User:a READ t"]);
}

/// The rule as it reads, over all entries one by one.
fn naive(
    authorizer: &RequestAuthorizer<'_>,
    operation: AclOperation,
    resource: AclResource<'_>,
) -> bool {
    let (kind, name) = (resource.kind(), resource.name());
    let on = |it: &&AccessControlEntryRecord| {
        let fits = match it.pattern_type {
            3 => it.resource_name == name || it.resource_name == "*",
            _ => name.starts_with(&it.resource_name),
        };
        it.resource_type == kind && fits
    };
    let entries: Vec<&AccessControlEntryRecord> =
        authorizer.image.acls().map(|it| &it.value).filter(on).collect();
    let mine = |it: &&&AccessControlEntryRecord| {
        let who = [&*authorizer.caller.principal, "User:*"].contains(&&*it.principal);
        who && (it.host == "*" || it.host == authorizer.caller.host)
    };
    let is = |entry: &AccessControlEntryRecord, codes: &[i8]| codes.contains(&entry.operation);
    let code = operation as i8;
    let implied_by: &[i8] = match operation {
        AclOperation::Describe => &[2, 8, 3, 4, 6, 7],
        AclOperation::DescribeConfigs => &[2, 10, 11],
        _ => &[2, code],
    };
    let mut denying = entries.iter().filter(mine).filter(|it| it.permission_type == 2);
    if denying.any(|it| is(it, &[2, code])) {
        return false;
    }
    let mut allowing = entries.iter().filter(mine).filter(|it| it.permission_type == 3);
    allowing.any(|it| is(it, implied_by))
        || entries.is_empty() && authorizer.settings.allow_everyone_if_no_acl_found
}

/// Whether this may be done with some topic: one of all that could be.
fn naive_some_topic(authorizer: &RequestAuthorizer<'_>, operation: AclOperation) -> bool {
    let names = authorizer.image.acls().filter(|it| it.resource_type == 2).flat_map(|it| {
        let longer = format!("{}zz", it.resource_name);
        [Some(it.resource_name.clone()), (it.pattern_type == 4).then_some(longer)]
    });
    names
        .flatten()
        .chain(["zz".to_owned()])
        .any(|it| it != "*" && naive(authorizer, operation, AclResource::Topic(&it)))
}

#[test]
fn the_index_answers_what_the_entries_say() {
    for seed in 0..300 {
        let rng = RandomSource::seeded(seed);
        let pick = |list: &[&'static str]| list[rng.below(list.len())];
        let names = ["a", "ab", "abc", "abd", "b", "é", "éa", "*"];
        let principals = ["User:a", "User:b", "User:*", "Group:a"];
        let random = |_| {
            let prefix = if rng.below(2) == 0 { "+" } else { "" };
            let operation = super::super::acls::operation_name(2 + rng.below(14) as i8);
            let operation = if rng.below(3) == 0 { "WRITE" } else { operation };
            entry(&format!(
                "{} {operation} {} {}{}{prefix} @{}",
                pick(&["A", "A", "D"]),
                pick(&principals),
                pick(&["", "", "group:"]),
                pick(&names),
                pick(&["*", "*", "10.0.0.1"]),
            ))
        };
        let count = rng.below(12);
        let mut fixture = fixture((0..count).map(random));
        fixture.settings.allow_everyone_if_no_acl_found = rng.below(2) == 0;
        fixture.caller.principal = pick(&principals).into();
        fixture.caller.host = pick(&["10.0.0.1", "10.0.0.2"]).to_owned();
        let ctx = fixture.ctx(0);
        let authorizer = RequestAuthorizer::of(&ctx, ApiKey::Metadata);
        for name in names.iter().chain(&["abcd", "", "ac", "é "]) {
            for resource in [AclResource::Topic(name), AclResource::Group(name)] {
                for operation in OPERATIONS {
                    let answer = authorizer.may(operation, resource);
                    let expected = naive(&authorizer, operation, resource);
                    assert_eq!(answer, expected, "seed {seed}, {operation:?} {resource:?}");
                }
            }
        }
        let some = authorizer.may_with_some_topic(AclOperation::Write);
        let expected = naive_some_topic(&authorizer, AclOperation::Write);
        assert_eq!(some, expected, "seed {seed}");
    }
}

#[test]
fn a_question_among_many_entries_takes_microseconds() {
    let entries = (0..100_000).map(|it| match it % 3 {
        0 => entry(&format!("A READ User:u{it} topic")),
        1 => entry(&format!("A READ User:a topic-{it}")),
        _ => entry(&format!("A READ User:a topic-{it}+")),
    });
    let mut fixture = fixture(entries);
    fixture.caller.principal = "User:a".into();
    fixture.settings.allow_everyone_if_no_acl_found = true;
    let ctx = fixture.ctx(0);
    let authorizer = RequestAuthorizer::of(&ctx, ApiKey::Metadata);
    let clock = crate::time_and_random::SystemClock::new();
    let began = clock.ticks();
    let asked = (0..1_000).filter(|it| {
        let name = format!("topic-{}{}", it * 7, "x".repeat(200));
        authorizer.may(AclOperation::Read, AclResource::Topic(&name))
    });
    assert!(asked.count() > 300);
    // Over all entries it would take minutes.
    let took_ms = clock.ticks().ms_since(began);
    assert!(took_ms < 5_000, "{took_ms} ms");
}

#[test]
fn operations_are_the_bits_that_a_broker_sends() {
    let mut fixture = fixture([entry("A READ User:a t")].into_iter());
    let bits = |fixture: &TestCluster, resource| {
        RequestAuthorizer::of(&fixture.ctx(0), ApiKey::Metadata).operations(resource)
    };
    fixture.caller.principal = "User:a".into();
    assert_eq!(bits(&fixture, AclResource::Topic("t")), 1 << 3 | 1 << 8);
    fixture.settings.authorizer_is_set = false;
    let all = [AclResource::Topic("t"), AclResource::Cluster].map(|it| bits(&fixture, it));
    assert_eq!(all, [3576, 8096]);
}

#[test]
fn the_audit_log_has_kafkas_lines() {
    let mut fixture = fixture([entry("A READ User:a t")].into_iter());
    fixture.caller.principal = "User:a".into();
    fixture.caller.host = "10.0.0.1".to_owned();
    let ctx = fixture.ctx(0);
    let line = |operation, resource| {
        let authorizer = RequestAuthorizer::of(&ctx, ApiKey::ElectLeaders);
        let rule = authorizer.rule(operation, resource);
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
struct Written(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Written {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_request_that_names_much_writes_so_many_lines_and_all_of_it_is_counted() {
    let mut fixture = fixture([entry("A READ User:a t")].into_iter());
    fixture.caller.principal = "User:a".into();
    let written = Written::default();
    let writer = written.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
    let ctx = fixture.ctx(0);
    tracing::subscriber::with_default(subscriber, || {
        let authorizer = RequestAuthorizer::of(&ctx, ApiKey::DeleteTopics);
        assert!(authorizer.may(AclOperation::Read, AclResource::Topic("t")));
        for _ in 0..authorizer_log::LINES_MAX + 99_000 {
            assert!(!authorizer.may(AclOperation::Delete, AclResource::Topic("t")));
        }
    });
    let written = written.0.lock().unwrap();
    let lines: Vec<&str> = std::str::from_utf8(&written).unwrap().lines().collect();
    assert_eq!(lines.len(), authorizer_log::LINES_MAX as usize + 1);
    let (last, denied) = (lines.last().unwrap(), "User:a is Denied operation = DELETE");
    assert!(lines[lines.len() - 2].contains(denied), "{}", lines[lines.len() - 2]);
    assert!(last.contains("User:a has 99000 more answers for request = DeleteTopics"), "{last}");
    let counted = &fixture.settings.authorizations;
    assert_eq!((counted.allowed.get(), counted.denied.get()), (1, 100_000));
}

#[test]
fn callers_on_a_trusted_listener_skip_authorization() {
    let mut fixture = fixture([entry("D ALL User:* *")].into_iter());
    let may = |fixture: &TestCluster| {
        let ctx = fixture.ctx(0);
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
        assert_eq!(may(&fixture), (expected, expected), "{listener}");
    }
}
