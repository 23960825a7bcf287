//! RenewDelegationToken (39) and ExpireDelegationToken (40): change the expiry time of a token
//! (`DelegationTokenControlManager.renewDelegationToken` and `expireDelegationToken`, 4.3.1).

use kafka_protocol::messages::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse, RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
};

use crate::api::WriteRequest;
use crate::ids::Millis;
use crate::records::{DelegationTokenRecord, Record};
use crate::refusal::Refusal;
use crate::rules::delegation_tokens;
use crate::rules::delegation_tokens::ERROR_TIMESTAMP;
use crate::rules::{Decision, DecisionContext};

/// The record, and the expiry time for the response.
type RenewedToken = (Record, Millis);

impl WriteRequest for RenewDelegationTokenRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<RenewDelegationTokenResponse>, Refusal> {
        Ok(to_decision(ctx, renew(self, ctx)).map(|(code, expiry)| {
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
        Ok(to_decision(ctx, expire(self, ctx)).map(|(code, expiry)| {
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
fn renew(
    request: &RenewDelegationTokenRequest,
    ctx: &DecisionContext<'_>,
) -> Result<RenewedToken, Refusal> {
    let token = delegation_tokens::find(ctx, delegation_tokens::secret_key(ctx)?, &request.hmac)?;
    delegation_tokens::check_expiry(token, ctx.now)?;
    delegation_tokens::check_renewer(token, &ctx.caller.principal)?;
    let configured = ctx.view.settings.delegation_token_expiry_time_ms;
    let period = delegation_tokens::lifetime(configured, request.renew_period_ms);
    Ok(with_expiry(token, ctx.now.saturating_add(period)))
}

/// Here Kafka checks the owner first, and a negative period expires any token at once.
fn expire(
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
    Ok(with_expiry(token, ctx.now.saturating_add(period)))
}

/// The token with a new expiry time, limited by its maximum.
fn with_expiry(token: &DelegationTokenRecord, end: Millis) -> RenewedToken {
    let expiration_timestamp = end.min(token.max_timestamp);
    let token = DelegationTokenRecord { expiration_timestamp, ..token.clone() };
    (token.into(), expiration_timestamp)
}

/// The error code and the expiry time of the response.
fn to_decision(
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
    use crate::features::METADATA_VERSION_MIN;
    use crate::rules::test_cluster::TestCluster;

    const HOUR: i64 = 3_600_000;

    /// A token that alice owns, bob may renew and carol requested. It expires in one hour, and after three
    /// days at the latest.
    fn fixture_at(metadata_version: i16) -> TestCluster {
        let mut fixture = TestCluster::at_version(metadata_version);
        fixture.settings.delegation_token_secret_key = Some(b"key".to_vec().into());
        fixture.caller.forwarded = true;
        let issue_timestamp = fixture.now;
        let expiry = fixture.now + HOUR;
        fixture.write([DelegationTokenRecord {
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

    fn fixture() -> TestCluster {
        fixture_at(30)
    }

    fn hmac(id: &str) -> bytes::Bytes {
        delegation_tokens::hmac(&b"key".to_vec().into(), id).into()
    }

    /// Renews as this user after this time, and checks the error code and the remaining hours.
    #[track_caller]
    fn renew(
        fixture: TestCluster,
        user: &str,
        delay_ms: i64,
        period: i64,
        code: i16,
        hours_left: i64,
    ) {
        let request = RenewDelegationTokenRequest::default()
            .with_hmac(hmac("id"))
            .with_renew_period_ms(period);
        let mut fixture = as_user_after(fixture, user, delay_ms);
        let response = fixture.send(&request, 2);
        check(&fixture, code, hours_left, response.error_code, response.expiry_timestamp_ms);
    }

    /// The same for ExpireDelegationToken.
    #[track_caller]
    fn expire(
        fixture: TestCluster,
        user: &str,
        delay_ms: i64,
        period: i64,
        code: i16,
        hours_left: i64,
    ) {
        let request = ExpireDelegationTokenRequest::default()
            .with_hmac(hmac("id"))
            .with_expiry_time_period_ms(period);
        let mut fixture = as_user_after(fixture, user, delay_ms);
        let response = fixture.send(&request, 2);
        check(&fixture, code, hours_left, response.error_code, response.expiry_timestamp_ms);
    }

    fn as_user_after(mut fixture: TestCluster, user: &str, delay_ms: i64) -> TestCluster {
        fixture.caller.principal = format!("User:{user}").into();
        fixture.advance_ms(delay_ms);
        fixture
    }

    #[track_caller]
    fn check(fixture: &TestCluster, code: i16, hours_left: i64, actual_code: i16, expiry: i64) {
        assert_eq!(actual_code, code);
        if code == 0 {
            assert_eq!((expiry - fixture.now) / HOUR, hours_left);
            let token = fixture.image.delegation_token("id");
            assert!(token.is_none_or(|token| token.expiration_timestamp == expiry));
        }
    }

    #[test]
    fn owner_and_renewers_may_renew() {
        renew(fixture(), "alice", 0, -1, 0, 24);
        renew(fixture(), "bob", 0, 2 * HOUR, 0, 2);
        renew(fixture(), "bob", 0, 48 * HOUR, 0, 24);
        renew(fixture(), "carol", 0, -1, 63, 0);
        renew(fixture(), "alice", HOUR, -1, 0, 24);
        renew(fixture(), "alice", HOUR + 1, -1, 66, 0);
        renew(fixture(), "mallory", HOUR + 1, -1, 66, 0);
    }

    #[test]
    fn expiry_is_capped_at_max_timestamp() {
        let mut long_expiry = fixture();
        long_expiry.settings.delegation_token_expiry_time_ms = 1_000 * HOUR;
        renew(long_expiry, "alice", 0, -1, 0, 72);
        expire(fixture(), "alice", 0, i64::MAX, 0, 72);
    }

    #[test]
    fn owner_and_renewers_may_expire() {
        expire(fixture(), "bob", 0, 2 * HOUR, 0, 2);
        expire(fixture(), "bob", 0, 0, 0, 0);
        expire(fixture(), "carol", 0, -1, 63, 0);
        expire(fixture(), "alice", HOUR + 1, 5, 66, 0);
        expire(fixture(), "mallory", HOUR + 1, 5, 63, 0);
        let mut expired = fixture();
        expired.caller.principal = "User:alice".into();
        expired.advance_ms(2 * HOUR);
        let request = ExpireDelegationTokenRequest::default()
            .with_hmac(hmac("id"))
            .with_expiry_time_period_ms(-1);
        let response = expired.send(&request, 1);
        assert_eq!((response.error_code, response.expiry_timestamp_ms), (0, expired.now));
        assert_eq!(expired.image.delegation_tokens().count(), 0);
    }

    #[test]
    fn renewal_and_expiry_are_refused_if_a_precondition_fails() {
        let mut direct = fixture();
        direct.caller.forwarded = false;
        let renew = RenewDelegationTokenRequest::default().with_hmac(hmac("id"));
        let expire = ExpireDelegationTokenRequest::default().with_hmac(hmac("id"));
        let response = direct.send(&renew, 2);
        assert_eq!((response.error_code, response.expiry_timestamp_ms), (64, -1));
        let response = direct.send(&expire, 2);
        assert_eq!((response.error_code, response.expiry_timestamp_ms), (64, -1));
        let mut disabled = fixture();
        disabled.settings.delegation_token_secret_key = None;
        assert_eq!(disabled.send(&renew, 2).error_code, 61);
        assert_eq!(disabled.send(&expire, 2).error_code, 61);
        assert_eq!(fixture_at(METADATA_VERSION_MIN).send(&renew, 2).error_code, 35);
        let unknown = renew.clone().with_hmac(hmac("other"));
        assert_eq!(fixture().send(&unknown, 2).error_code, 62);
        assert_eq!(fixture().send(&unknown.with_hmac(vec![0].into()), 2).error_code, 62);
    }
}
