//! RenewDelegationToken (39) and ExpireDelegationToken (40): change the expiry time of a token
//! (`DelegationTokenControlManager.renewDelegationToken` and `expireDelegationToken`, 4.3.1).

use kafka_protocol::messages::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse, RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
};

use crate::api::WriteRequest;
use crate::base::ids::Millis;
use crate::base::refusal::Refusal;
use crate::records::{DelegationTokenRecord, Record};
use crate::rules::access::delegation_tokens;
use crate::rules::access::delegation_tokens::ERROR_TIMESTAMP;
use crate::rules::{Decision, DecisionContext};

/// The record, and the expiry time for the response.
type RenewedToken = (Record, Millis);

impl WriteRequest for RenewDelegationTokenRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<RenewDelegationTokenResponse>, Refusal> {
        Ok(expiry_decision(ctx, renew_token(self, ctx)).map(|(code, expiry)| {
            RenewDelegationTokenResponse::default()
                .with_error_code(code)
                .with_expiry_timestamp_ms(expiry)
        }))
    }

    fn refuse(&self, refusal: &Refusal) -> RenewDelegationTokenResponse {
        RenewDelegationTokenResponse::default().with_error_code(refusal.code())
    }
}

impl WriteRequest for ExpireDelegationTokenRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<ExpireDelegationTokenResponse>, Refusal> {
        Ok(expiry_decision(ctx, expire_token(self, ctx)).map(|(code, expiry)| {
            ExpireDelegationTokenResponse::default()
                .with_error_code(code)
                .with_expiry_timestamp_ms(expiry)
        }))
    }

    fn refuse(&self, refusal: &Refusal) -> ExpireDelegationTokenResponse {
        ExpireDelegationTokenResponse::default().with_error_code(refusal.code())
    }
}

/// Kafka checks the expiry of the token before its owner.
fn renew_token(
    request: &RenewDelegationTokenRequest,
    ctx: &DecisionContext<'_>,
) -> Result<RenewedToken, Refusal> {
    let token = delegation_tokens::find(ctx, delegation_tokens::secret_key(ctx)?, &request.hmac)?;
    delegation_tokens::check_expiry(token, ctx.now)?;
    delegation_tokens::check_renewer(token, &ctx.caller.principal)?;
    let configured_expiry_ms = ctx.view.settings.delegation_token_expiry_time_ms;
    let period = delegation_tokens::lifetime(configured_expiry_ms, request.renew_period_ms);
    Ok(token_with_expiry(token, ctx.now.saturating_add(period)))
}

/// Here Kafka checks the owner first, and a negative period expires any token at once.
fn expire_token(
    request: &ExpireDelegationTokenRequest,
    ctx: &DecisionContext<'_>,
) -> Result<RenewedToken, Refusal> {
    let token = delegation_tokens::find(ctx, delegation_tokens::secret_key(ctx)?, &request.hmac)?;
    delegation_tokens::check_renewer(token, &ctx.caller.principal)?;
    let period = request.expiry_time_period_ms;
    if period < 0 {
        return Ok((delegation_tokens::remove(token), ctx.now));
    }
    delegation_tokens::check_expiry(token, ctx.now)?;
    Ok(token_with_expiry(token, ctx.now.saturating_add(period)))
}

/// The token with a new expiry time, limited by its maximum.
fn token_with_expiry(token: &DelegationTokenRecord, end: Millis) -> RenewedToken {
    let expiration_timestamp = end.min(token.max_timestamp);
    let token = DelegationTokenRecord { expiration_timestamp, ..token.clone() };
    (token.into(), expiration_timestamp)
}

/// The error code and the expiry time of the response.
fn expiry_decision(
    ctx: &DecisionContext<'_>,
    result: Result<RenewedToken, Refusal>,
) -> Decision<(i16, Millis)> {
    if let Err(refusal) = delegation_tokens::check_caller(ctx.caller) {
        return Decision::answer((refusal.code(), ERROR_TIMESTAMP));
    }
    match result {
        Ok((record, expiry)) => Decision::write(vec![record], (0, expiry)),
        Err(refusal) => Decision::answer((refusal.code(), 0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::features::METADATA_VERSION_MIN;
    use crate::rules::test_cluster::TestCluster;

    const HOUR: i64 = 3_600_000;

    /// A token that alice owns, bob may renew and carol requested. It expires in one hour, and after three
    /// days at the latest.
    fn cluster_at_version(metadata_version: i16) -> TestCluster {
        let mut fixture = TestCluster::at_version(metadata_version);
        fixture.settings.delegation_token_secret_key = Some(b"key".to_vec().into());
        fixture.caller.forwarded = true;
        let issue_timestamp = fixture.now;
        let expiry = fixture.now + HOUR;
        fixture.write_records([DelegationTokenRecord {
            owner: "User:alice".to_owned(),
            requester: "User:carol".to_owned(),
            renewers: vec!["User:bob".to_owned()],
            issue_timestamp,
            max_timestamp: fixture.now + 72 * HOUR,
            expiration_timestamp: expiry,
            token_id: "id".to_owned(),
        }]);
        fixture.clear_records()
    }

    fn cluster_fixture() -> TestCluster {
        cluster_at_version(30)
    }

    fn token_hmac(id: &str) -> bytes::Bytes {
        delegation_tokens::hmac(&b"key".to_vec().into(), id).into()
    }

    /// Renews as this user after this time, and checks the error code and the remaining hours.
    #[track_caller]
    fn assert_renewal(
        fixture: TestCluster,
        user: &str,
        delay_ms: i64,
        period: i64,
        code: i16,
        hours_left: i64,
    ) {
        let request = RenewDelegationTokenRequest::default()
            .with_hmac(token_hmac("id"))
            .with_renew_period_ms(period);
        let mut fixture = switch_user_after_delay(fixture, user, delay_ms);
        let response = fixture.send_request(&request, 2);
        assert_code_and_expiry(
            &fixture,
            code,
            hours_left,
            response.error_code,
            response.expiry_timestamp_ms,
        );
    }

    /// Works like `assert_renewal`, but for ExpireDelegationToken.
    #[track_caller]
    fn assert_expiration(
        fixture: TestCluster,
        user: &str,
        delay_ms: i64,
        period: i64,
        code: i16,
        hours_left: i64,
    ) {
        let request = ExpireDelegationTokenRequest::default()
            .with_hmac(token_hmac("id"))
            .with_expiry_time_period_ms(period);
        let mut fixture = switch_user_after_delay(fixture, user, delay_ms);
        let response = fixture.send_request(&request, 2);
        assert_code_and_expiry(
            &fixture,
            code,
            hours_left,
            response.error_code,
            response.expiry_timestamp_ms,
        );
    }

    fn switch_user_after_delay(mut fixture: TestCluster, user: &str, delay_ms: i64) -> TestCluster {
        fixture.caller.principal = format!("User:{user}").into();
        fixture.advance_clocks(delay_ms);
        fixture
    }

    #[track_caller]
    fn assert_code_and_expiry(
        fixture: &TestCluster,
        code: i16,
        hours_left: i64,
        actual_code: i16,
        expiry: i64,
    ) {
        assert_eq!(actual_code, code);
        if code == 0 {
            assert_eq!((expiry - fixture.now) / HOUR, hours_left);
            let token = fixture.image.delegation_token("id");
            assert!(token.is_none_or(|token| token.expiration_timestamp == expiry));
        }
    }

    #[test]
    fn owner_and_renewers_may_renew() {
        assert_renewal(cluster_fixture(), "alice", 0, -1, 0, 24);
        assert_renewal(cluster_fixture(), "bob", 0, 2 * HOUR, 0, 2);
        assert_renewal(cluster_fixture(), "bob", 0, 48 * HOUR, 0, 24);
        assert_renewal(cluster_fixture(), "carol", 0, -1, 63, 0);
        assert_renewal(cluster_fixture(), "alice", HOUR, -1, 0, 24);
        assert_renewal(cluster_fixture(), "alice", HOUR + 1, -1, 66, 0);
        assert_renewal(cluster_fixture(), "mallory", HOUR + 1, -1, 66, 0);
    }

    #[test]
    fn expiry_is_capped_at_max_timestamp() {
        let mut long_expiry = cluster_fixture();
        long_expiry.settings.delegation_token_expiry_time_ms = 1_000 * HOUR;
        assert_renewal(long_expiry, "alice", 0, -1, 0, 72);
        assert_expiration(cluster_fixture(), "alice", 0, i64::MAX, 0, 72);
    }

    #[test]
    fn owner_and_renewers_may_expire() {
        assert_expiration(cluster_fixture(), "bob", 0, 2 * HOUR, 0, 2);
        assert_expiration(cluster_fixture(), "bob", 0, 0, 0, 0);
        assert_expiration(cluster_fixture(), "carol", 0, -1, 63, 0);
        assert_expiration(cluster_fixture(), "alice", HOUR + 1, 5, 66, 0);
        assert_expiration(cluster_fixture(), "mallory", HOUR + 1, 5, 63, 0);
        let mut expired_cluster = cluster_fixture();
        expired_cluster.caller.principal = "User:alice".into();
        expired_cluster.advance_clocks(2 * HOUR);
        let request = ExpireDelegationTokenRequest::default()
            .with_hmac(token_hmac("id"))
            .with_expiry_time_period_ms(-1);
        let response = expired_cluster.send_request(&request, 1);
        assert_eq!((response.error_code, response.expiry_timestamp_ms), (0, expired_cluster.now));
        assert_eq!(expired_cluster.image.delegation_tokens().count(), 0);
    }

    #[test]
    fn failed_precondition_rejects_renewal_and_expiry() {
        let mut direct = cluster_fixture();
        direct.caller.forwarded = false;
        let renew = RenewDelegationTokenRequest::default().with_hmac(token_hmac("id"));
        let expire = ExpireDelegationTokenRequest::default().with_hmac(token_hmac("id"));
        let response = direct.send_request(&renew, 2);
        assert_eq!((response.error_code, response.expiry_timestamp_ms), (64, -1));
        let response = direct.send_request(&expire, 2);
        assert_eq!((response.error_code, response.expiry_timestamp_ms), (64, -1));
        let mut disabled_cluster = cluster_fixture();
        disabled_cluster.settings.delegation_token_secret_key = None;
        assert_eq!(disabled_cluster.send_request(&renew, 2).error_code, 61);
        assert_eq!(disabled_cluster.send_request(&expire, 2).error_code, 61);
        assert_eq!(cluster_at_version(METADATA_VERSION_MIN).send_request(&renew, 2).error_code, 35);
        let unknown_token_request = renew.clone().with_hmac(token_hmac("other"));
        assert_eq!(cluster_fixture().send_request(&unknown_token_request, 2).error_code, 62);
        assert_eq!(
            cluster_fixture()
                .send_request(&unknown_token_request.with_hmac(vec![0].into()), 2)
                .error_code,
            62
        );
    }
}
