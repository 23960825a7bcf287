//! CreateAcls (30): each entry is checked separately, and all valid ones are one batch. An entry that exists
//! already, or is in the request twice, is a success without a record (`AclControlManager.createAcls`,
//! 4.4.0).

use std::collections::BTreeSet;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::api::{WriteRequest, check_element_count, message};
use crate::base::ids::Uuid;
use crate::base::refusal::{self, Refusal};
use crate::records::{AccessControlEntryRecord, Record};
use crate::rules::access::acls;
use crate::rules::elections::leader_eligibility::metadata_version;
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

impl WriteRequest for CreateAclsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<CreateAclsResponse>, Refusal> {
        acls::check_authorizer(ctx.settings)?;
        check_element_count(self.creations.len())?;
        let mut results = Vec::with_capacity(self.creations.len());
        let mut records: Vec<Record> = Vec::new();
        let mut seen_keys = BTreeSet::new();
        for creation in &self.creations {
            let entry = acl_record(creation);
            let check_result = acls::check(&entry, metadata_version(ctx.image));
            if check_result.is_ok()
                && !ctx.image.has_acl(&entry)
                && seen_keys.insert(sort_key(creation))
            {
                if records.len() == RECORDS_PER_DECISION_MAX {
                    return Err(refusal::too_many_records());
                }
                let id = unused_acl_id(ctx);
                records.push(AccessControlEntryRecord { id, ..entry }.into());
            }
            results.push(creation_result(check_result));
        }
        let response = CreateAclsResponse::default().with_results(results);
        Ok(Decision::write(records, response))
    }

    fn refuse(&self, refusal: &Refusal) -> CreateAclsResponse {
        let error_result = || creation_result(Err(refusal.clone()));
        let results = self.creations.iter().map(|_| error_result()).collect();
        CreateAclsResponse::default().with_results(results)
    }
}

/// The entry, without its id.
fn acl_record(creation: &AclCreation) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::nil(),
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.to_string(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    }
}

/// The sort key that finds duplicates in a request.
fn sort_key(creation: &AclCreation) -> impl Ord + use<'_> {
    let resource =
        (creation.resource_type, &*creation.resource_name, creation.resource_pattern_type);
    let access =
        (&*creation.principal, &*creation.host, creation.operation, creation.permission_type);
    (resource, access)
}

fn unused_acl_id(ctx: &DecisionContext<'_>) -> Uuid {
    loop {
        let id = ctx.random.uuid();
        if ctx.image.acl(id).is_none() {
            return id;
        }
    }
}

/// In Kafka, the message of a success is empty, not null.
fn creation_result(outcome: Result<(), Refusal>) -> AclCreationResult {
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
    use crate::api::REQUEST_ELEMENTS_MAX;
    use crate::rules::test_cluster::TestCluster;

    /// `TYPE:PATTERN:NAME:PRINCIPAL:OPERATION`, for any host, with permission ALLOW; a slash replaces the
    /// colon in the principal.
    fn parse_creation(text: &str) -> AclCreation {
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

    fn cluster_fixture() -> TestCluster {
        let mut fixture = TestCluster::new();
        fixture.settings.authorizer_is_set = true;
        fixture.clear_records()
    }

    /// Creates the entries, and checks the error codes and the names in the written records.
    #[track_caller]
    fn assert_create_acls(
        fixture: &mut TestCluster,
        entries: &[&str],
        codes: &[i16],
        expected_names: &[&str],
    ) {
        let creations = entries.iter().map(|text| parse_creation(text)).collect();
        let request = CreateAclsRequest::default().with_creations(creations);
        let count_before = fixture.image.acl_count();
        let response = fixture.send_request(&request, 3);
        let actual: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(actual, codes);
        let names: Vec<String> = fixture.take_records();
        assert_eq!(names.len(), expected_names.len(), "{names:?}");
        for name in expected_names {
            assert!(names.iter().any(|record| record.contains(name)), "{name} in {names:?}");
        }
        assert_eq!(fixture.image.acl_count(), count_before + expected_names.len());
    }

    #[test]
    fn duplicate_acls_are_written_once() {
        let mut fixture = cluster_fixture();
        let read_acl = "2:3:orders:User/a:3";
        let write = "2:3:orders:User/a:4";
        assert_create_acls(&mut fixture, &[read_acl], &[0], &["orders"]);
        assert_create_acls(&mut fixture, &[read_acl], &[0], &[]);
        assert_create_acls(&mut fixture, &[write, read_acl, write], &[0, 0, 0], &["operation: 4"]);
        assert_create_acls(&mut fixture, &[], &[], &[]);
    }

    #[test]
    fn invalid_acls_do_not_block_valid_ones() {
        let entries = ["4:3:nope:User/a:3", "2:3:a:nobody:3", "3:4:g:User/a:2", "99:3:a:User/a:3"];
        assert_create_acls(&mut cluster_fixture(), &entries, &[42, 42, 0, 42], &["\"g\""]);
    }

    #[test]
    fn oversized_request_is_rejected() {
        let names: Vec<String> =
            (0..=10_000).map(|index| format!("2:3:t{index}:User/a:3")).collect();
        let creations: Vec<_> = names.iter().map(|text| parse_creation(text)).collect();
        let mut fixture = cluster_fixture();
        let request = CreateAclsRequest::default().with_creations(creations.clone());
        let response = fixture.send_request(&request, 3);
        assert!(
            response.results.len() == 10_001
                && response.results.iter().all(|result| result.error_code == 44)
        );
        let request = CreateAclsRequest::default().with_creations(creations[1..].to_vec());
        let response = fixture.send_request(&request, 3);
        assert!(response.results.iter().all(|result| result.error_code == 0));
        assert_eq!(fixture.image.acl_count(), 10_000);
        // Also if nothing would be written.
        let duplicates = vec![creations[1].clone(); REQUEST_ELEMENTS_MAX + 1];
        let response =
            fixture.send_request(&CreateAclsRequest::default().with_creations(duplicates), 3);
        assert!(response.results.iter().all(|result| result.error_code == 44));
    }

    #[test]
    fn create_acls_fails_without_authorizer() {
        let mut fixture = TestCluster::new().clear_records();
        assert_create_acls(&mut fixture, &["2:3:a:User/a:3", "2:3:a:nobody:3"], &[54, 54], &[]);
    }
}
