//! DeleteAcls (31): deletes all entries that match any filter, in one batch. An entry that matches two
//! filters is in the results of both and deleted once (`AclControlManager.deleteAcls`, 4.3.1).

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{WriteRequest, check_element_count, message};
use crate::base::ids::Uuid;
use crate::base::refusal::{self, Refusal};
use crate::records::{AccessControlEntryRecord, Record, RemoveAccessControlEntryRecord};
use crate::rules::access::acls::{self, AclFilter};
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

impl WriteRequest for DeleteAclsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<DeleteAclsResponse>, Refusal> {
        acls::check_authorizer(ctx.settings)?;
        check_element_count(self.filters.len())?;
        let mut matches = MatchingAcls::default();
        let mut results = Vec::with_capacity(self.filters.len());
        for requested_filter in &self.filters {
            let filter = acl_filter(requested_filter);
            results.push(match filter.check() {
                Ok(()) => matches.apply_filter(ctx, &filter)?,
                Err(refusal) => error_result(&refusal),
            });
        }
        let records =
            matches.removed_ids.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into());
        let response = DeleteAclsResponse::default().with_filter_results(results);
        Ok(Decision::write(records.collect::<Vec<Record>>(), response))
    }

    fn refuse(&self, refusal: &Refusal) -> DeleteAclsResponse {
        let results = self.filters.iter().map(|_| error_result(refusal)).collect();
        DeleteAclsResponse::default().with_filter_results(results)
    }
}

fn acl_filter(filter: &DeleteAclsFilter) -> AclFilter<'_> {
    AclFilter {
        resource_type: filter.resource_type_filter,
        resource_name: filter.resource_name_filter.as_deref(),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter.operation,
        permission_type: filter.permission_type,
    }
}

/// Most entries that the filters of one request may check in total. A single filter may check all existing
/// entries, and so may many filters if there are few entries.
const SCANNED_MAX: usize = 10_000_000;

/// The matches of all filters so far.
#[derive(Default)]
struct MatchingAcls {
    scanned_count: usize,
    /// Number of entries in the response. An entry counts once for each filter that matches it.
    matched_count: usize,
    removed_ids: BTreeSet<Uuid>,
}

impl MatchingAcls {
    /// The entries that match a filter, which are then deleted. Above the limits, the whole request is
    /// refused.
    fn apply_filter(
        &mut self,
        ctx: &DecisionContext<'_>,
        filter: &AclFilter<'_>,
    ) -> Result<DeleteAclsFilterResult, Refusal> {
        if self.scanned_count > SCANNED_MAX {
            return Err(Refusal::new(
                ResponseError::PolicyViolation,
                "The filters would examine too many ACLs. Specify the resource type, its name and \
                 the principal, or send fewer filters at once.",
            ));
        }
        let mut matching_acls = Vec::new();
        for entry in filter.candidates(ctx.image) {
            self.scanned_count += 1;
            if !filter.matches(entry) {
                continue;
            }
            if self.matched_count == RECORDS_PER_DECISION_MAX {
                return Err(refusal::invalid_request(format!(
                    "Cannot remove more than {RECORDS_PER_DECISION_MAX} acls in a single delete operation."
                )));
            }
            self.matched_count += 1;
            self.removed_ids.insert(entry.id);
            matching_acls.push(matching_acl(entry));
        }
        Ok(DeleteAclsFilterResult::default()
            .with_error_message(None)
            .with_matching_acls(matching_acls))
    }
}

fn matching_acl(entry: &AccessControlEntryRecord) -> DeleteAclsMatchingAcl {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(entry.resource_type)
        .with_resource_name(text(&entry.resource_name))
        .with_pattern_type(entry.pattern_type)
        .with_principal(text(&entry.principal))
        .with_host(text(&entry.host))
        .with_operation(entry.operation)
        .with_permission_type(entry.permission_type)
}

fn error_result(refusal: &Refusal) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_code(refusal.code())
        .with_error_message(message(refusal))
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;
    use crate::api::testing::acl_record;
    use crate::rules::test_cluster::TestCluster;

    /// Topics `a` to `c` with one user each, and a prefixed entry.
    fn cluster_fixture() -> TestCluster {
        let mut fixture = TestCluster::new();
        fixture.settings.authorizer_is_set = true;
        fixture.write_records([
            acl_record(1, 3, "a", "User:x"),
            acl_record(2, 3, "b", "User:y"),
            acl_record(3, 3, "c", "User:x"),
            acl_record(4, 4, "a", "User:x"),
        ]);
        fixture.clear_records()
    }

    fn match_all_filter() -> DeleteAclsFilter {
        DeleteAclsFilter::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1)
    }

    /// Deletes entries, and checks `CODE:NAMES` of each filter and the number of remaining entries.
    #[track_caller]
    fn assert_delete_acls(
        fixture: &mut TestCluster,
        filters: &[DeleteAclsFilter],
        expected: &[&str],
        remaining_count: usize,
    ) {
        let request = DeleteAclsRequest::default().with_filters(filters.to_vec());
        let response = fixture.send_request(&request, 3);
        let format_result = |result: &DeleteAclsFilterResult| {
            let names = result.matching_acls.iter().map(|entry| entry.resource_name.as_str());
            format!("{}:{}", result.error_code, names.collect::<Vec<_>>().join(""))
        };
        let actual: Vec<String> = response.filter_results.iter().map(format_result).collect();
        assert_eq!(actual, expected);
        assert_eq!(fixture.image.acl_count(), remaining_count);
    }

    #[test]
    fn matching_acls_are_deleted_once() {
        let by_name =
            |name: &str| match_all_filter().with_resource_name_filter(Some(name.to_owned().into()));
        let user_x = match_all_filter().with_principal_filter(Some("User:x".into()));
        assert_delete_acls(
            &mut cluster_fixture(),
            &[by_name("a"), user_x.clone()],
            &["0:aa", "0:aac"],
            1,
        );
        assert_delete_acls(&mut cluster_fixture(), &[by_name("nosuch")], &["0:"], 4);
        assert_delete_acls(
            &mut cluster_fixture(),
            &[user_x.with_pattern_type_filter(4), match_all_filter()],
            &["0:a", "0:aabc"],
            0,
        );
        assert_delete_acls(&mut cluster_fixture(), &[], &[], 4);
    }

    #[test]
    fn unknown_operation_fails_only_its_filter() {
        let invalid_filter = match_all_filter().with_operation(77);
        let user_y = match_all_filter().with_principal_filter(Some("User:y".into()));
        assert_delete_acls(&mut cluster_fixture(), &[invalid_filter, user_y], &["42:", "0:b"], 3);
    }

    #[test]
    fn too_many_matches_are_rejected() {
        let mut fixture = cluster_fixture();
        let entries =
            |ids: RangeInclusive<u128>| ids.map(|id| acl_record(id, 3, "d", &format!("User:{id}")));
        fixture.write_records(entries(5..=5_001));
        assert_delete_acls(
            &mut fixture,
            &[match_all_filter(), match_all_filter()],
            &["42:", "42:"],
            5_001,
        );
        fixture.write_records(entries(5_002..=10_000));
        let user = match_all_filter().with_principal_filter(Some("User:10000".into()));
        assert_delete_acls(&mut fixture, &[match_all_filter(), user], &["42:", "42:"], 10_000);
        fixture.write_records([acl_record(10_001, 3, "d", "User:new")]);
        assert_delete_acls(&mut fixture, &[match_all_filter()], &["42:"], 10_001);
        let by_name = match_all_filter().with_resource_name_filter(Some("a".into()));
        assert_delete_acls(&mut fixture, &[by_name], &["0:aa"], 9_999);
        let request = DeleteAclsRequest::default().with_filters(vec![match_all_filter()]);
        assert_eq!(fixture.send_request(&request, 3).filter_results[0].error_code, 0);
        assert_eq!(fixture.image.acl_count(), 0);
    }

    #[test]
    fn named_filter_scans_only_its_resource() {
        let fixture = cluster_fixture();
        let scan_count = |initial_count: usize, requested_filter: &DeleteAclsFilter| {
            let mut matches =
                MatchingAcls { scanned_count: initial_count, ..MatchingAcls::default() };
            let outcome =
                matches.apply_filter(&fixture.decision_context(3), &acl_filter(requested_filter));
            outcome.map(|_| matches.scanned_count - initial_count).map_err(|refusal| refusal.code)
        };
        let topic = match_all_filter()
            .with_resource_type_filter(2)
            .with_resource_name_filter(Some("a".into()));
        assert_eq!(scan_count(0, &match_all_filter()), Ok(4));
        assert_eq!(scan_count(0, &topic), Ok(2));
        assert_eq!(scan_count(SCANNED_MAX, &match_all_filter()), Ok(4));
        assert_eq!(scan_count(SCANNED_MAX + 1, &topic), Err(ResponseError::PolicyViolation));
    }

    #[test]
    fn filter_with_a_principal_reads_few_of_the_acls_of_a_resource() {
        let mut fixture = cluster_fixture();
        // 500 users, and one user with 500 hosts.
        let entry = |id: u128| match id {
            ..600 => acl_record(id, 3, "b", &format!("User:{id}")),
            _ => AccessControlEntryRecord {
                host: format!("h{id}"),
                ..acl_record(id, 3, "b", "User:300-hosts")
            },
        };
        fixture.write_records((100..1_100).map(entry));
        for entry in (100..1_100).step_by(37).map(entry) {
            let by_principal = match_all_filter()
                .with_principal_filter(Some(entry.principal.into()))
                .with_host_filter(Some(entry.host.into()));
            let by_name = by_principal
                .clone()
                .with_resource_type_filter(2)
                .with_resource_name_filter(Some("b".into()));
            let by_pattern = |pattern| by_name.clone().with_pattern_type_filter(pattern);
            for filter in [by_pattern(3), by_pattern(2), by_pattern(1), by_principal] {
                let mut matches = MatchingAcls::default();
                matches.apply_filter(&fixture.decision_context(3), &acl_filter(&filter)).unwrap();
                assert_eq!(Vec::from_iter(matches.removed_ids), [entry.id]);
                assert!(matches.scanned_count < 110, "{}: {filter:?}", matches.scanned_count);
            }
        }
    }

    #[test]
    fn delete_acls_fails_without_authorizer() {
        let mut fixture = cluster_fixture();
        fixture.settings.authorizer_is_set = false;
        assert_delete_acls(&mut fixture, &[match_all_filter()], &["54:"], 4);
    }
}
