//! DescribeAcls (29): the entries that match a filter, by resource (`AclApis.handleDescribeAcls`, 4.3.1).

use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::ReadRequest;
use crate::records::AccessControlEntryRecord;
use crate::rules::ReadContext;
use crate::rules::access::acls::{self, AclFilter};

impl ReadRequest for DescribeAclsRequest {
    fn answer(&self, view: &ReadContext<'_>) -> DescribeAclsResponse {
        let response = DescribeAclsResponse::default();
        if let Err(refusal) = acls::check_authorizer(view.settings) {
            let text = "No Authorizer is configured on the broker";
            return response.with_error_code(refusal.code()).with_error_message(Some(text.into()));
        }
        let filter = acl_filter(self);
        let mut resources: Vec<DescribeAclsResource> = Vec::new();
        for entry in filter.candidates(view.image).filter(|entry| filter.matches(entry)) {
            match resources.last_mut().filter(|resource| is_same_resource(resource, entry)) {
                Some(resource) => resource.acls.push(acl_description(entry)),
                None => resources.push(described_resource(entry)),
            }
        }
        response.with_error_message(Some("".into())).with_resources(resources)
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        super::count_items(acl_filter(self).candidates(view.image))
    }
}

fn acl_filter(request: &DescribeAclsRequest) -> AclFilter<'_> {
    AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission_type: request.permission_type,
    }
}

fn is_same_resource(resource: &DescribeAclsResource, entry: &AccessControlEntryRecord) -> bool {
    resource.resource_type == entry.resource_type
        && resource.pattern_type == entry.pattern_type
        && resource.resource_name.as_str() == entry.resource_name
}

fn described_resource(entry: &AccessControlEntryRecord) -> DescribeAclsResource {
    DescribeAclsResource::default()
        .with_resource_type(entry.resource_type)
        .with_resource_name(str_bytes(&entry.resource_name))
        .with_pattern_type(entry.pattern_type)
        .with_acls(vec![acl_description(entry)])
}

fn acl_description(entry: &AccessControlEntryRecord) -> AclDescription {
    AclDescription::default()
        .with_principal(str_bytes(&entry.principal))
        .with_host(str_bytes(&entry.host))
        .with_operation(entry.operation)
        .with_permission_type(entry.permission_type)
}

fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::{ReadFixture, acl_record};

    fn match_all_request() -> DescribeAclsRequest {
        DescribeAclsRequest::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1)
    }

    /// The response as `NAME/PATTERN PRINCIPALS` for each resource, in every version.
    #[track_caller]
    fn assert_described_acls(request: DescribeAclsRequest, expected: &[&str]) {
        let mut fixture = ReadFixture::from_records(vec![
            acl_record(4, 3, "b", "User:y").into(),
            acl_record(3, 3, "a", "User:z").into(),
            acl_record(2, 4, "a", "User:x").into(),
            acl_record(1, 3, "a", "User:x").into(),
        ]);
        fixture.settings.authorizer_is_set = true;
        for version in 1..=3 {
            let response = fixture.respond(&request, version);
            let format_resource = |resource: DescribeAclsResource| {
                let principals: Vec<_> =
                    resource.acls.iter().map(|entry| entry.principal.as_str()).collect();
                format!(
                    "{}/{} {}",
                    resource.resource_name,
                    resource.pattern_type,
                    principals.join(" ")
                )
            };
            let actual: Vec<_> = response.resources.into_iter().map(format_resource).collect();
            assert_eq!(response.error_code, 0);
            assert_eq!(actual, expected);
        }
    }

    #[test]
    fn acls_are_grouped_by_resource() {
        assert_described_acls(
            match_all_request(),
            &["a/3 User:x User:z", "a/4 User:x", "b/3 User:y"],
        );
        let user_y = match_all_request().with_principal_filter(Some("User:y".into()));
        assert_described_acls(user_y, &["b/3 User:y"]);
        let match_filter = match_all_request()
            .with_resource_name_filter(Some("apples".into()))
            .with_pattern_type_filter(2);
        assert_described_acls(match_filter, &["a/4 User:x"]);
        assert_described_acls(match_all_request().with_operation(99), &[]);
    }

    #[test]
    fn describe_acls_fails_without_authorizer() {
        let response = ReadFixture::from_records(vec![acl_record(1, 3, "a", "User:x").into()])
            .respond(&match_all_request(), 3);
        assert_eq!((response.error_code, response.resources.len()), (54, 0));
    }
}
