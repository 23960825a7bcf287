//! CreateAcls (30): each entry is checked separately, and all valid ones are one batch. An entry that exists
//! already, or is in the request twice, is a success without a record (`AclControlManager.createAcls`,
//! 4.4.0).

use std::collections::BTreeSet;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::api::{WriteRequest, check_count, message};
use crate::ids::Uuid;
use crate::records::{AccessControlEntryRecord, Record};
use crate::refusal::{self, Refusal};
use crate::rules::leader_eligibility::metadata_version;
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX, acls};

impl WriteRequest for CreateAclsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<CreateAclsResponse>, Refusal> {
        acls::check_authorizer(ctx.settings)?;
        check_count(self.creations.len())?;
        let mut results = Vec::with_capacity(self.creations.len());
        let mut records: Vec<Record> = Vec::new();
        let mut seen = BTreeSet::new();
        for creation in &self.creations {
            let entry = entry(creation);
            let checked = acls::check(&entry, metadata_version(ctx.image));
            if checked.is_ok() && !ctx.image.has_acl(&entry) && seen.insert(key(creation)) {
                if records.len() == RECORDS_PER_DECISION_MAX {
                    return Err(refusal::too_many_records());
                }
                let id = unused_id(ctx);
                records.push(AccessControlEntryRecord { id, ..entry }.into());
            }
            results.push(result(checked));
        }
        let response = CreateAclsResponse::default().with_results(results);
        Ok(Decision::write(records, response))
    }

    fn refuse(&self, refusal: &Refusal) -> CreateAclsResponse {
        let refused = || result(Err(refusal.clone()));
        let results = self.creations.iter().map(|_| refused()).collect();
        CreateAclsResponse::default().with_results(results)
    }
}

/// The entry, without its id.
fn entry(it: &AclCreation) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::nil(),
        resource_type: it.resource_type,
        resource_name: it.resource_name.to_string(),
        pattern_type: it.resource_pattern_type,
        principal: it.principal.to_string(),
        host: it.host.to_string(),
        operation: it.operation,
        permission_type: it.permission_type,
    }
}

/// The sort key that finds duplicates in a request.
fn key(it: &AclCreation) -> impl Ord + use<'_> {
    let resource = (it.resource_type, &*it.resource_name, it.resource_pattern_type);
    let access = (&*it.principal, &*it.host, it.operation, it.permission_type);
    (resource, access)
}

fn unused_id(ctx: &DecisionContext<'_>) -> Uuid {
    loop {
        let id = ctx.random.uuid();
        if ctx.image.acl(id).is_none() {
            return id;
        }
    }
}

/// In Kafka, the message of a success is empty, not null.
fn result(outcome: Result<(), Refusal>) -> AclCreationResult {
    let result = AclCreationResult::default();
    match outcome {
        Ok(()) => result.with_error_message(Some("".into())),
        Err(refusal) => {
            result.with_error_code(refusal.code()).with_error_message(message(&refusal))
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use crate::api::NAMED_MAX;
    use crate::rules::test_cluster::TestCluster;

    /// `TYPE:PATTERN:NAME:PRINCIPAL:OPERATION`, for any host, with permission ALLOW; a slash replaces the
    /// colon in the principal.
    fn creation(text: &str) -> AclCreation {
        let fields: Vec<&str> = text.split(':').collect();
        let [resource, pattern, name, principal, operation] = fields[..] else {
            panic!("five fields make an entry");
        };
        let text = |text: &str| StrBytes::from_string(text.replace('/', ":"));
        AclCreation::default()
            .with_resource_type(resource.parse().unwrap())
            .with_resource_pattern_type(pattern.parse().unwrap())
            .with_resource_name(text(name))
            .with_principal(text(principal))
            .with_host(text("*"))
            .with_operation(operation.parse().unwrap())
            .with_permission_type(3)
    }

    fn fixture() -> TestCluster {
        let mut fixture = TestCluster::new();
        fixture.settings.authorizer_is_set = true;
        fixture.begin()
    }

    /// Creates the entries, and checks the error codes and the names in the written records.
    #[track_caller]
    fn check(fixture: &mut TestCluster, entries: &[&str], codes: &[i16], written: &[&str]) {
        let creations = entries.iter().map(|it| creation(it)).collect();
        let request = CreateAclsRequest::default().with_creations(creations);
        let before = fixture.image.acl_count();
        let answer = fixture.send(&request, 3);
        let found: Vec<i16> = answer.results.iter().map(|it| it.error_code).collect();
        assert_eq!(found, codes);
        let names: Vec<String> = fixture.written();
        assert_eq!(names.len(), written.len(), "{names:?}");
        for name in written {
            assert!(names.iter().any(|it| it.contains(name)), "{name} in {names:?}");
        }
        assert_eq!(fixture.image.acl_count(), before + written.len());
    }

    #[test]
    fn entries_are_written_once() {
        let mut fixture = fixture();
        let (read, write) = ("2:3:orders:User/a:3", "2:3:orders:User/a:4");
        check(&mut fixture, &[read], &[0], &["orders"]);
        check(&mut fixture, &[read], &[0], &[]);
        check(&mut fixture, &[write, read, write], &[0, 0, 0], &["operation: 4"]);
        check(&mut fixture, &[], &[], &[]);
    }

    #[test]
    fn invalid_acls_do_not_block_valid_ones() {
        let entries = ["4:3:nope:User/a:3", "2:3:a:nobody:3", "3:4:g:User/a:2", "99:3:a:User/a:3"];
        check(&mut fixture(), &entries, &[42, 42, 0, 42], &["\"g\""]);
    }

    #[test]
    fn there_is_a_bound() {
        let names: Vec<String> = (0..=10_000).map(|it| format!("2:3:t{it}:User/a:3")).collect();
        let creations: Vec<_> = names.iter().map(|it| creation(it)).collect();
        let mut fixture = fixture();
        let request = CreateAclsRequest::default().with_creations(creations.clone());
        let answer = fixture.send(&request, 3);
        assert!(
            answer.results.len() == 10_001 && answer.results.iter().all(|it| it.error_code == 44)
        );
        let request = CreateAclsRequest::default().with_creations(creations[1..].to_vec());
        let answer = fixture.send(&request, 3);
        assert!(answer.results.iter().all(|it| it.error_code == 0));
        assert_eq!(fixture.image.acl_count(), 10_000);
        // Also if nothing would be written.
        let again = vec![creations[1].clone(); NAMED_MAX + 1];
        let answer = fixture.send(&CreateAclsRequest::default().with_creations(again), 3);
        assert!(answer.results.iter().all(|it| it.error_code == 44));
    }

    #[test]
    fn without_an_authorizer_there_are_none() {
        let mut fixture = TestCluster::new().begin();
        check(&mut fixture, &["2:3:a:User/a:3", "2:3:a:nobody:3"], &[54, 54], &[]);
    }
}
