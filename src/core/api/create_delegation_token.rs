//! CreateDelegationToken (38): creates a password with an expiry time for a user who authenticated otherwise
//! (`ControllerApis.handleCreateDelegationTokenRequest`,
//! `DelegationTokenControlManager.createDelegationToken`, 4.3.1).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::WriteRequest;
use crate::base::ids::{ApiKey, base64};
use crate::base::refusal::Refusal;
use crate::records::DelegationTokenRecord;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::access::delegation_tokens;
use crate::rules::access::delegation_tokens::{ERROR_TIMESTAMP, USER};
use crate::rules::{Decision, DecisionContext};

impl WriteRequest for CreateDelegationTokenRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<CreateDelegationTokenResponse>, Refusal> {
        let requester = &*ctx.caller.principal;
        let requested_owner = owner_principal(self);
        let owner = requested_owner.as_deref().unwrap_or(requester);
        let response = response_with_principals(ctx.version, owner, requester);
        if let Err(refusal) = delegation_tokens::check_caller(ctx.caller) {
            return Ok(Decision::answer(error_without_timestamps(response, &refusal)));
        }
        let authorizer = RequestAuthorizer::of(ctx, ApiKey::CreateDelegationToken);
        let user = AclResource::User(owner);
        if owner != requester && !authorizer.may(AclOperation::CreateTokens, user) {
            return Ok(Decision::answer(error_without_timestamps(response, &user.refusal())));
        }
        let result = create_token(self, ctx, owner.to_owned(), requester.to_owned());
        Ok(match result {
            Ok((token, hmac)) => {
                let response = response
                    .with_issue_timestamp_ms(token.issue_timestamp)
                    .with_expiry_timestamp_ms(token.expiration_timestamp)
                    .with_max_timestamp_ms(token.max_timestamp)
                    .with_token_id(token.token_id.clone().into())
                    .with_hmac(hmac.into());
                Decision::write(vec![token.into()], response)
            }
            Err(refusal) => Decision::answer(response.with_error_code(refusal.code())),
        })
    }

    fn refuse(&self, refusal: &Refusal) -> CreateDelegationTokenResponse {
        // The caller is not known here; Kafka returns User:ANONYMOUS.
        let anonymous_response = CreateDelegationTokenResponse::default()
            .with_principal_type(USER.into())
            .with_principal_name("ANONYMOUS".into());
        error_without_timestamps(anonymous_response, refusal)
    }
}

/// The owner of the token, if it is not the caller.
fn owner_principal(request: &CreateDelegationTokenRequest) -> Option<String> {
    let name = request.owner_principal_name.as_deref().unwrap_or_default();
    let kind = request.owner_principal_type.as_deref().unwrap_or_default();
    (!name.is_empty()).then(|| format!("{kind}:{name}"))
}

/// Kafka fails with an internal error if the type of the owner is null.
fn owner_has_type(request: &CreateDelegationTokenRequest) -> bool {
    owner_principal(request).is_none() || request.owner_principal_type.is_some()
}

/// A new token and its HMAC.
fn create_token(
    request: &CreateDelegationTokenRequest,
    ctx: &DecisionContext<'_>,
    owner: String,
    requester: String,
) -> Result<(DelegationTokenRecord, Vec<u8>), Refusal> {
    let secret_key = delegation_tokens::secret_key(ctx)?;
    let users = request.renewers.iter().map(renewer_principal);
    let renewers = users.collect::<Option<Vec<_>>>();
    let renewers = renewers.filter(|_| owner_has_type(request)).ok_or_else(|| {
        let text = "Supplied principalType is not supported.";
        Refusal::new(ResponseError::InvalidPrincipalType, text)
    })?;
    let settings = ctx.view.settings;
    let now = ctx.now;
    let max_lifetime_ms = settings.delegation_token_max_lifetime_ms;
    let max_timestamp =
        now.saturating_add(delegation_tokens::lifetime(max_lifetime_ms, request.max_lifetime_ms));
    let expiry = now.saturating_add(settings.delegation_token_expiry_time_ms);
    let token_id = base64(ctx.random.uuid()).to_string();
    let hmac = delegation_tokens::hmac(secret_key, &token_id);
    let token = DelegationTokenRecord {
        owner,
        requester,
        renewers,
        issue_timestamp: now,
        max_timestamp,
        expiration_timestamp: expiry.min(max_timestamp),
        token_id,
    };
    Ok((token, hmac))
}

/// `None` if the principal is not a user.
fn renewer_principal(principal: &CreatableRenewers) -> Option<String> {
    let user = principal.principal_name.as_str();
    (principal.principal_type.as_str() == USER).then(|| format!("{USER}:{user}"))
}

/// A response with the owner and, from version 3 on, the requester.
fn response_with_principals(
    version: i16,
    owner: &str,
    requester: &str,
) -> CreateDelegationTokenResponse {
    let (owner_type, owner) = split_principal(owner);
    let response = CreateDelegationTokenResponse::default()
        .with_principal_type(owner_type)
        .with_principal_name(owner);
    if version < 3 {
        return response;
    }
    let (requester_type, requester) = split_principal(requester);
    response
        .with_token_requester_principal_type(requester_type)
        .with_token_requester_principal_name(requester)
}

/// Type and name of a principal.
pub(super) fn split_principal(principal: &str) -> (StrBytes, StrBytes) {
    let (kind, name) = principal.split_once(':').unwrap_or((USER, principal));
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    (text(kind), text(name))
}

fn error_without_timestamps(
    response: CreateDelegationTokenResponse,
    refusal: &Refusal,
) -> CreateDelegationTokenResponse {
    response
        .with_error_code(refusal.code())
        .with_issue_timestamp_ms(ERROR_TIMESTAMP)
        .with_expiry_timestamp_ms(ERROR_TIMESTAMP)
        .with_max_timestamp_ms(ERROR_TIMESTAMP)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::features::METADATA_VERSION_MIN;
    use crate::rules::test_cluster::TestCluster;

    const HOUR: i64 = 3_600_000;

    fn cluster_fixture(metadata_version: i16) -> TestCluster {
        let mut fixture = TestCluster::at_version(metadata_version).clear_records();
        fixture.settings.delegation_token_secret_key = Some(b"key".to_vec().into());
        fixture.caller.principal = "User:alice".into();
        fixture.caller.forwarded = true;
        fixture
    }

    fn token_request(
        max_lifetime_ms: i64,
        renewers: &[(&'static str, &'static str)],
    ) -> CreateDelegationTokenRequest {
        let renewer = |(kind, name): &(&'static str, &'static str)| {
            CreatableRenewers::default()
                .with_principal_type((*kind).into())
                .with_principal_name((*name).into())
        };
        CreateDelegationTokenRequest::default()
            .with_owner_principal_type(Some("".into()))
            .with_owner_principal_name(Some("".into()))
            .with_max_lifetime_ms(max_lifetime_ms)
            .with_renewers(renewers.iter().map(renewer).collect())
    }

    #[test]
    fn created_token_is_stored_and_hmac_returned() {
        let mut fixture = cluster_fixture(30);
        let response = fixture.send_request(&token_request(-1, &[("User", "bob")]), 3);
        let id = response.token_id.to_string();
        let token = fixture.image.delegation_token(&id).unwrap();
        assert_eq!((token.owner.as_str(), token.requester.as_str()), ("User:alice", "User:alice"));
        assert_eq!(token.renewers, ["User:bob"]);
        let now = fixture.now;
        assert_eq!(
            [token.issue_timestamp, token.expiration_timestamp, token.max_timestamp],
            [now, now + 24 * HOUR, now + 7 * 24 * HOUR]
        );
        let times =
            [response.issue_timestamp_ms, response.expiry_timestamp_ms, response.max_timestamp_ms];
        assert_eq!(times, [token.issue_timestamp, token.expiration_timestamp, token.max_timestamp]);
        assert_eq!(response.hmac, delegation_tokens::hmac(&b"key".to_vec().into(), &id));
        assert_eq!(
            (response.error_code, response.token_requester_principal_name.as_str()),
            (0, "alice")
        );
    }

    #[test]
    fn token_lifetime_is_capped() {
        let lifetimes = |requested_ms| {
            let mut fixture = cluster_fixture(30);
            let response = fixture.send_request(&token_request(requested_ms, &[]), 2);
            [response.expiry_timestamp_ms - fixture.now, response.max_timestamp_ms - fixture.now]
        };
        assert_eq!(lifetimes(HOUR), [HOUR, HOUR]);
        assert_eq!(lifetimes(48 * HOUR), [24 * HOUR, 48 * HOUR]);
        assert_eq!(lifetimes(i64::MAX), [24 * HOUR, 168 * HOUR]);
    }

    #[test]
    fn token_can_be_created_for_another_owner() {
        let mut fixture = cluster_fixture(30);
        let mut create = token_request(-1, &[]);
        create.owner_principal_type = Some("User".into());
        create.owner_principal_name = Some("carol:x".into());
        let response = fixture.send_request(&create, 3);
        assert_eq!(
            (response.principal_name.as_str(), response.token_requester_principal_name.as_str()),
            ("carol:x", "alice")
        );
        let token = fixture.image.delegation_tokens().next().unwrap();
        assert_eq!(
            (token.owner.as_str(), token.requester.as_str()),
            ("User:carol:x", "User:alice")
        );
    }

    #[test]
    fn owner_requires_principal_type() {
        let mut create = token_request(-1, &[]);
        create.owner_principal_name = Some("carol".into());
        assert_eq!(cluster_fixture(30).send_request(&create, 3).error_code, 0);
        create.owner_principal_type = None;
        assert_eq!(cluster_fixture(30).send_request(&create, 3).error_code, 67);
        create.owner_principal_name = None;
        assert_eq!(cluster_fixture(30).send_request(&create, 3).error_code, 0);
    }

    /// Checks the error code and the times of the response, and that nothing is written.
    #[track_caller]
    fn assert_rejected(
        mut fixture: TestCluster,
        request: &CreateDelegationTokenRequest,
        code: i16,
        time: i64,
    ) {
        for version in 1..=3 {
            let response = fixture.send_request(request, version);
            assert_eq!((response.error_code, response.max_timestamp_ms), (code, time));
            assert_eq!((response.principal_name.as_str(), response.hmac.len()), ("alice", 0));
        }
        assert_eq!(fixture.take_records(), [""; 0]);
    }

    #[test]
    fn failed_precondition_rejects_token_creation() {
        let valid_request = token_request(-1, &[]);
        let mut direct = cluster_fixture(30);
        direct.caller.forwarded = false;
        assert_rejected(direct, &valid_request, 64, -1);
        let mut disabled_cluster = cluster_fixture(30);
        disabled_cluster.settings.delegation_token_secret_key = None;
        assert_rejected(disabled_cluster, &valid_request, 61, 0);
        assert_rejected(cluster_fixture(METADATA_VERSION_MIN), &valid_request, 35, 0);
        assert_rejected(
            cluster_fixture(30),
            &token_request(-1, &[("User", "b"), ("Group", "g")]),
            67,
            0,
        );
        let response = valid_request.refuse(&crate::base::refusal::not_controller(None));
        assert_eq!((response.error_code, response.issue_timestamp_ms), (41, -1));
    }
}
