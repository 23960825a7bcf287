//! DescribeDelegationToken (41): the tokens that the caller may see, as in a broker's response
//! (`KafkaApis.handleDescribeTokensRequest`, `DelegationTokenManager.filterToken`, 4.3.1).

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

use super::create_delegation_token::split_principal;
use crate::api::ReadRequest;
use crate::base::ids::{ApiKey, Secret};
use crate::base::refusal::Refusal;
use crate::records::DelegationTokenRecord;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::access::delegation_tokens;
use crate::rules::access::delegation_tokens::is_shown_to;

impl ReadRequest for DescribeDelegationTokenRequest {
    /// Owners, renewers and requesters see their own tokens; other callers need permission to describe them.
    fn answer(&self, view: &ReadContext<'_>) -> DescribeDelegationTokenResponse {
        let response = DescribeDelegationTokenResponse::default();
        match visible_tokens(self, view) {
            Ok(tokens) => response.with_tokens(tokens),
            Err(refusal) => response.with_error_code(refusal.code()),
        }
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        view.image.token_count()
    }
}

fn visible_tokens(
    request: &DescribeDelegationTokenRequest,
    view: &ReadContext<'_>,
) -> Result<Vec<DescribedDelegationToken>, Refusal> {
    delegation_tokens::check_caller(view.caller)?;
    let secret_key = delegation_tokens::secret_key(view)?;
    let owners = request.owners.as_ref().map(|owners| {
        let name = |owner: &kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner| {
            format!("{}:{}", owner.principal_type, owner.principal_name)
        };
        owners.iter().map(name).collect::<BTreeSet<_>>()
    });
    let authorizer = RequestAuthorizer::of(view, ApiKey::DescribeDelegationToken);
    let is_requested = |token: &DelegationTokenRecord| {
        let mut principals = delegation_tokens::named_principals(token);
        owners.as_ref().is_none_or(|owners| principals.any(|name| owners.contains(name)))
    };
    let is_visible = |token: &DelegationTokenRecord| {
        is_shown_to(token, &view.caller.principal)
            || authorizer.may(AclOperation::Describe, AclResource::DelegationToken(&token.token_id))
            || authorizer.may(AclOperation::DescribeTokens, AclResource::User(&token.owner))
    };
    let tokens = view.image.delegation_tokens().map(|entry| &entry.value);
    let tokens = tokens.filter(|token| is_requested(token) && is_visible(token));
    Ok(tokens.map(|token| describe_token(token, view.version, secret_key)).collect())
}

fn describe_token(
    token: &DelegationTokenRecord,
    version: i16,
    secret_key: &Secret,
) -> DescribedDelegationToken {
    let renewer = |name: &String| {
        let (kind, name) = split_principal(name);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(kind)
            .with_principal_name(name)
    };
    let (kind, name) = split_principal(&token.owner);
    let description = DescribedDelegationToken::default()
        .with_principal_type(kind)
        .with_principal_name(name)
        .with_issue_timestamp(token.issue_timestamp)
        .with_expiry_timestamp(token.expiration_timestamp)
        .with_max_timestamp(token.max_timestamp)
        .with_token_id(token.token_id.clone().into())
        .with_hmac(delegation_tokens::hmac(secret_key, &token.token_id).into())
        .with_renewers(token.renewers.iter().map(renewer).collect());
    if version < 3 {
        return description;
    }
    let (kind, name) = split_principal(&token.requester);
    description.with_token_requester_principal_type(kind).with_token_requester_principal_name(name)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;

    use super::*;
    use crate::records::AccessControlEntryRecord;
    use crate::rules::test_cluster::TestCluster;

    /// The ids of the tokens that this user sees, of two, when it requests those of these owners.
    fn visible_token_ids(
        user: &str,
        owners: Option<&[&str]>,
        version: i16,
    ) -> Result<Vec<String>, i16> {
        let mut fixture = TestCluster::new();
        fixture.settings.delegation_token_secret_key = Some(b"key".to_vec().into());
        fixture.settings.authorizer_is_set = true;
        let token = |id: &str, owner: &str, renewer: &str| DelegationTokenRecord {
            token_id: id.to_owned(),
            owner: owner.to_owned(),
            requester: format!("User:asked-for-{id}"),
            renewers: vec![renewer.to_owned()],
            ..DelegationTokenRecord::default()
        };
        fixture.write_records([token("1", "User:a", "User:b"), token("2", "User:b", "User:c")]);
        let entry = |id, resource_type, resource_name: &str, principal: &str, operation| {
            AccessControlEntryRecord {
                id: crate::base::ids::Uuid::from_u128(id),
                resource_type,
                resource_name: resource_name.to_owned(),
                pattern_type: 3,
                principal: principal.to_owned(),
                host: "*".to_owned(),
                operation,
                permission_type: 3,
            }
        };
        fixture.write_records([entry(1, 6, "1", "User:x", 8), entry(2, 7, "User:b", "User:y", 14)]);
        fixture.caller.principal = user.into();
        fixture.caller.authenticated = user != "User:ANONYMOUS";
        let owner = |name: &&str| {
            DescribeDelegationTokenOwner::default()
                .with_principal_type("User".into())
                .with_principal_name((*name).to_owned().into())
        };
        let owners = owners.map(|owners| owners.iter().map(owner).collect());
        let request = DescribeDelegationTokenRequest::default().with_owners(owners);
        let response =
            crate::api::testing::read_with_auto_creation(&mut fixture, &request, version);
        match response.error_code {
            0 => Ok(response.tokens.iter().map(|token| token.token_id.to_string()).collect()),
            code => Err(code),
        }
    }

    #[test]
    fn caller_sees_only_authorized_tokens() {
        for version in 1..=3 {
            let visible_ids =
                |user, owners| visible_token_ids(user, owners, version).map(|ids| ids.concat());
            assert_eq!(visible_ids("User:a", None), Ok("1".to_owned()));
            assert_eq!(visible_ids("User:b", None), Ok("12".to_owned()));
            assert_eq!(visible_ids("User:b", Some(&["c"])), Ok("2".to_owned()));
            assert_eq!(visible_ids("User:b", Some(&["z", "c", "a", "c"])), Ok("12".to_owned()));
            assert_eq!(visible_ids("User:b", Some(&[])), Ok(String::new()));
            assert_eq!(visible_ids("User:asked-for-2", None), Ok("2".to_owned()));
            assert_eq!(visible_ids("User:b", Some(&["asked-for-1"])), Ok("1".to_owned()));
            assert_eq!(visible_ids("User:x", None), Ok("1".to_owned()));
            assert_eq!(visible_ids("User:y", None), Ok("2".to_owned()));
            assert_eq!(visible_ids("User:z", None), Ok(String::new()));
            assert_eq!(visible_ids("User:ANONYMOUS", None), Err(64));
        }
    }
}
