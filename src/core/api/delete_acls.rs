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
use crate::image::Image;
use crate::records::{AccessControlEntryRecord, Record, RemoveAccessControlEntryRecord};
use crate::rules::access::acls::filter_index::FilterIndex;
use crate::rules::access::acls::{self, AclFilter};
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

impl WriteRequest for DeleteAclsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<DeleteAclsResponse>, Refusal> {
        acls::check_authorizer(ctx.settings)?;
        check_element_count(self.filters.len())?;
        let filters: Vec<_> = self.filters.iter().map(acl_filter).collect();
        let mut search = AclSearch::new(&filters);
        search.run(ctx.image)?;
        let removed_ids: BTreeSet<Uuid> =
            search.matches.iter().flatten().map(|entry| entry.id).collect();
        let results = filters.iter().zip(search.matches).map(|(filter, entries)| {
            filter.check().map_or_else(|refusal| error_result(&refusal), |()| result(&entries))
        });
        let response = DeleteAclsResponse::default().with_filter_results(results.collect());
        let records =
            removed_ids.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into());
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

/// Most comparisons of a filter with an entry for one request.
const COMPARISONS_MAX: usize = 20_000_000;

/// Finds the entries that match each valid filter.
struct AclSearch<'a> {
    filters: &'a [AclFilter<'a>],
    /// The entries of each filter, in the order of resources.
    matches: Vec<Vec<&'a AccessControlEntryRecord>>,
    /// Number of entries in the response. An entry counts once for each filter that matches it.
    match_count: usize,
    comparison_count: usize,
}

impl<'a> AclSearch<'a> {
    fn new(filters: &'a [AclFilter<'a>]) -> Self {
        let matches = vec![Vec::new(); filters.len()];
        Self { filters, matches, match_count: 0, comparison_count: 0 }
    }

    /// Each filter looks up its entries, until that has cost as much as a pass over all. Then one pass serves the other filters.
    /// Above the limits, the whole request is refused.
    fn run(&mut self, image: &'a Image) -> Result<(), Refusal> {
        let filters = self.filters.iter().copied().enumerate();
        let mut filters = filters.filter(|(_, filter)| filter.check().is_ok()).peekable();
        while self.comparison_count < image.acl_count()
            && let Some((position, filter)) = filters.next()
        {
            filter.candidates(image).try_for_each(|entry| self.compare(position, entry))?;
        }
        if filters.peek().is_some() {
            let index = FilterIndex::new(filters);
            for entry in image.acls_from(i8::MIN, "") {
                index.candidates(entry).try_for_each(|position| self.compare(position, entry))?;
            }
        }
        Ok(())
    }

    fn compare(
        &mut self,
        position: usize,
        entry: &'a AccessControlEntryRecord,
    ) -> Result<(), Refusal> {
        if self.comparison_count == COMPARISONS_MAX {
            return Err(Refusal::new(
                ResponseError::PolicyViolation,
                "The filters would examine too many ACLs. Specify the resource type, its name and \
                 the principal, or send fewer filters at once.",
            ));
        }
        self.comparison_count += 1;
        if self.filters[position].matches(entry) {
            if self.match_count == RECORDS_PER_DECISION_MAX {
                return Err(refusal::invalid_request(format!(
                    "Cannot remove more than {RECORDS_PER_DECISION_MAX} acls in a single delete operation."
                )));
            }
            self.match_count += 1;
            self.matches[position].push(entry);
        }
        Ok(())
    }
}

fn result(entries: &[&AccessControlEntryRecord]) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_message(None)
        .with_matching_acls(entries.iter().copied().map(matching_acl).collect())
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

    /// The ids that each filter matches, and the number of comparisons.
    fn search(image: &Image, filters: &[DeleteAclsFilter]) -> (Vec<Vec<Uuid>>, usize) {
        let filters: Vec<_> = filters.iter().map(acl_filter).collect();
        let mut search = AclSearch::new(&filters);
        search.run(image).unwrap();
        let ids = search.matches.iter().map(|entries| entries.iter().map(|it| it.id).collect());
        (ids.collect(), search.comparison_count)
    }

    #[test]
    fn named_filter_scans_only_its_resource() {
        let image = cluster_fixture().image;
        let topic = match_all_filter()
            .with_resource_type_filter(2)
            .with_resource_name_filter(Some("a".into()));
        assert_eq!(search(&image, &[match_all_filter()]).1, 4);
        assert_eq!(search(&image, &[topic]).1, 2);
    }

    #[test]
    fn too_many_comparisons_are_rejected() {
        let (image, filter) = (cluster_fixture().image, match_all_filter());
        let filters = [acl_filter(&filter)];
        let outcome = |comparison_count| {
            let mut search = AclSearch { comparison_count, ..AclSearch::new(&filters) };
            search.run(&image).map_err(|refusal| refusal.code)
        };
        assert_eq!(outcome(COMPARISONS_MAX - 4), Ok(()));
        assert_eq!(outcome(COMPARISONS_MAX - 3), Err(ResponseError::PolicyViolation));
    }

    #[test]
    fn filters_for_many_users_share_one_pass() {
        let mut fixture = cluster_fixture();
        let entry = |id: u128| acl_record(id, 3, &format!("t{id}"), &format!("User:{id}"));
        fixture.write_records((100..1_096).map(entry));
        let by_user =
            |id| match_all_filter().with_principal_filter(Some(entry(id).principal.into()));
        let (ids, comparison_count) =
            search(&fixture.image, &Vec::from_iter((100..600).map(by_user)));
        assert_eq!(ids, Vec::from_iter((100..600).map(|id| [entry(id).id])));
        assert_eq!(comparison_count, 1_000 + 499);
    }

    #[test]
    fn filters_of_all_kinds_match_the_same_in_one_pass() {
        let mut fixture = TestCluster::new();
        fixture.write_records((0..64).map(|id: usize| AccessControlEntryRecord {
            resource_type: [2, 3][id % 2],
            host: ["*", "h"][id / 2 % 2].to_owned(),
            ..acl_record(
                id as u128 + 1,
                [3, 4][id / 4 % 2],
                ["*", "a", "ab", "b"][id / 8 % 4],
                ["User:*", "User:x"][id / 32],
            )
        }));
        let text = |text: Option<&'static str>| text.map(StrBytes::from_static_str);
        let filter = |number: usize| {
            let names = [None, Some("*"), Some("a"), Some("ab"), Some("abc")];
            match_all_filter()
                .with_resource_type_filter([1, 3][number % 2])
                .with_pattern_type_filter([1, 2, 3, 4][number / 2 % 4])
                .with_resource_name_filter(text(names[number / 8 % 5]))
                .with_principal_filter(text(
                    [None, Some("User:*"), Some("User:x")][number / 40 % 3],
                ))
                .with_host_filter(text([None, Some("*"), Some("h")][number / 120 % 3]))
                .with_operation([1, 3, 4][number / 360])
        };
        // The first filter compares all entries, so all others are in the pass.
        let filters = Vec::from_iter((0..1_080).map(filter));
        for (filter, ids) in filters.iter().zip(search(&fixture.image, &filters).0) {
            let expected_ids =
                Vec::from_iter(acl_filter(filter).find(&fixture.image).map(|it| it.id));
            assert_eq!(ids, expected_ids, "{filter:?}");
        }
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
                let (ids, comparison_count) = search(&fixture.image, std::slice::from_ref(&filter));
                assert_eq!(ids, [[entry.id]]);
                assert!(comparison_count < 110, "{comparison_count}: {filter:?}");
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
