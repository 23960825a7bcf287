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

use crate::api::{WriteRequest, check_count, message};
use crate::ids::Uuid;
use crate::records::{AccessControlEntryRecord, Record, RemoveAccessControlEntryRecord};
use crate::refusal::{self, Refusal};
use crate::rules::acls::{self, AclFilter};
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

impl WriteRequest for DeleteAclsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<DeleteAclsResponse>, Refusal> {
        acls::check_authorizer(ctx.settings)?;
        check_count(self.filters.len())?;
        let mut found = MatchingAcls::default();
        let mut results = Vec::with_capacity(self.filters.len());
        for asked in &self.filters {
            let filter = filter(asked);
            results.push(match filter.check() {
                Ok(()) => found.matching(ctx, &filter)?,
                Err(refusal) => refused(&refusal),
            });
        }
        let records =
            found.removed.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into());
        let response = DeleteAclsResponse::default().with_filter_results(results);
        Ok(Decision::write(records.collect::<Vec<Record>>(), response))
    }

    fn refuse(&self, refusal: &Refusal) -> DeleteAclsResponse {
        let results = self.filters.iter().map(|_| refused(refusal)).collect();
        DeleteAclsResponse::default().with_filter_results(results)
    }
}

fn filter(it: &DeleteAclsFilter) -> AclFilter<'_> {
    AclFilter {
        resource_type: it.resource_type_filter,
        resource_name: it.resource_name_filter.as_deref(),
        pattern_type: it.pattern_type_filter,
        principal: it.principal_filter.as_deref(),
        host: it.host_filter.as_deref(),
        operation: it.operation,
        permission_type: it.permission_type,
    }
}

/// Most entries that the filters of one request may check in total. A single filter may check all existing
/// entries, and so may many filters if there are few entries.
const LOOKED_AT_MAX: usize = 10_000_000;

/// The matches of all filters so far.
#[derive(Default)]
struct MatchingAcls {
    looked_at: usize,
    /// Number of entries in the response. An entry counts once for each filter that matches it.
    told: usize,
    removed: BTreeSet<Uuid>,
}

impl MatchingAcls {
    /// The entries that match a filter, which are then deleted. Above the limits, the whole request is
    /// refused.
    fn matching(
        &mut self,
        ctx: &DecisionContext<'_>,
        filter: &AclFilter<'_>,
    ) -> Result<DeleteAclsFilterResult, Refusal> {
        if self.looked_at > LOOKED_AT_MAX {
            return Err(Refusal::new(
                ResponseError::PolicyViolation,
                "The filters would examine too many ACLs. Specify the resource type and name, or \
                 send fewer filters at once.",
            ));
        }
        let mut matching = Vec::new();
        for entry in filter.candidates(ctx.image) {
            self.looked_at += 1;
            if !filter.matches(entry) {
                continue;
            }
            if self.told == RECORDS_PER_DECISION_MAX {
                return Err(refusal::invalid_request(format!(
                    "Cannot remove more than {RECORDS_PER_DECISION_MAX} acls in a single delete operation."
                )));
            }
            self.told += 1;
            self.removed.insert(entry.id);
            matching.push(matching_acl(entry));
        }
        Ok(DeleteAclsFilterResult::default().with_error_message(None).with_matching_acls(matching))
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

fn refused(refusal: &Refusal) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_code(refusal.code())
        .with_error_message(message(refusal))
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;
    use crate::api::testing::acl;
    use crate::rules::test_cluster::TestCluster;

    /// Topics `a` to `c` with one user each, and a prefixed entry.
    fn fixture() -> TestCluster {
        let mut fixture = TestCluster::new();
        fixture.settings.authorizer_is_set = true;
        fixture.write([
            acl(1, 3, "a", "User:x"),
            acl(2, 3, "b", "User:y"),
            acl(3, 3, "c", "User:x"),
            acl(4, 4, "a", "User:x"),
        ]);
        fixture.begin()
    }

    fn any() -> DeleteAclsFilter {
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
    fn check(
        fixture: &mut TestCluster,
        filters: &[DeleteAclsFilter],
        expected: &[&str],
        left: usize,
    ) {
        let request = DeleteAclsRequest::default().with_filters(filters.to_vec());
        let answer = fixture.send(&request, 3);
        let told = |it: &DeleteAclsFilterResult| {
            let names = it.matching_acls.iter().map(|it| it.resource_name.as_str());
            format!("{}:{}", it.error_code, names.collect::<Vec<_>>().join(""))
        };
        let found: Vec<String> = answer.filter_results.iter().map(told).collect();
        assert_eq!(found, expected);
        assert_eq!(fixture.image.acl_count(), left);
    }

    #[test]
    fn what_a_filter_matches_goes_once() {
        let named = |name: &str| any().with_resource_name_filter(Some(name.to_owned().into()));
        let of_x = any().with_principal_filter(Some("User:x".into()));
        check(&mut fixture(), &[named("a"), of_x.clone()], &["0:aa", "0:aac"], 1);
        check(&mut fixture(), &[named("nosuch")], &["0:"], 4);
        check(&mut fixture(), &[of_x.with_pattern_type_filter(4), any()], &["0:a", "0:aabc"], 0);
        check(&mut fixture(), &[], &[], 4);
    }

    #[test]
    fn an_unknown_kind_spoils_its_filter_only() {
        let unknown = any().with_operation(77);
        let of_y = any().with_principal_filter(Some("User:y".into()));
        check(&mut fixture(), &[unknown, of_y], &["42:", "0:b"], 3);
    }

    #[test]
    fn there_is_a_bound() {
        let mut fixture = fixture();
        let entries =
            |ids: RangeInclusive<u128>| ids.map(|id| acl(id, 3, "d", &format!("User:{id}")));
        fixture.write(entries(5..=5_001));
        check(&mut fixture, &[any(), any()], &["42:", "42:"], 5_001);
        fixture.write(entries(5_002..=10_000));
        let user = any().with_principal_filter(Some("User:10000".into()));
        check(&mut fixture, &[any(), user], &["42:", "42:"], 10_000);
        fixture.write([acl(10_001, 3, "d", "User:new")]);
        check(&mut fixture, &[any()], &["42:"], 10_001);
        let named = any().with_resource_name_filter(Some("a".into()));
        check(&mut fixture, &[named], &["0:aa"], 9_999);
        let request = DeleteAclsRequest::default().with_filters(vec![any()]);
        assert_eq!(fixture.send(&request, 3).filter_results[0].error_code, 0);
        assert_eq!(fixture.image.acl_count(), 0);
    }

    #[test]
    fn a_filter_looks_at_the_resource_it_names() {
        let fixture = fixture();
        let looks = |already: usize, asked: &DeleteAclsFilter| {
            let mut found = MatchingAcls { looked_at: already, ..MatchingAcls::default() };
            let outcome = found.matching(&fixture.ctx(3), &filter(asked));
            outcome.map(|_| found.looked_at - already).map_err(|refusal| refusal.code)
        };
        let topic = any().with_resource_type_filter(2).with_resource_name_filter(Some("a".into()));
        assert_eq!(looks(0, &any()), Ok(4));
        assert_eq!(looks(0, &topic), Ok(2));
        assert_eq!(looks(LOOKED_AT_MAX, &any()), Ok(4));
        assert_eq!(looks(LOOKED_AT_MAX + 1, &topic), Err(ResponseError::PolicyViolation));
    }

    #[test]
    fn without_an_authorizer_there_are_none() {
        let mut fixture = fixture();
        fixture.settings.authorizer_is_set = false;
        check(&mut fixture, &[any()], &["54:"], 4);
    }
}
