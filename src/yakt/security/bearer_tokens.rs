//! Authenticates HTTP clients with a signed token.

use std::sync::Arc;

use crate::security::sasl::{SigningKeys, TokenRejection, verify_token};
use yakt_core::base::ids::Millis;
use yakt_core::settings::sasl::oauth::OauthKeys;

/// The issuers that any listener accepts tokens of.
#[derive(Clone, Default)]
pub struct TokenValidator(pub(super) Arc<[(OauthKeys, Arc<SigningKeys>)]>);

impl TokenValidator {
    /// Whether no tokens are accepted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The principal of a token, and the time from which it is refused. The error is the rest of a sentence about
    /// the token, for the log. If the token has an unknown key, the issuer's keys are fetched first.
    pub async fn principal(&self, token: &str, now: Millis) -> Result<(String, Millis), String> {
        let mut reason = "has no accepted issuer".to_owned();
        for (rule, keys) in self.0.iter() {
            let mut result = verify_token(token, rule, keys, now);
            if result == Err(TokenRejection::UnknownKey)
                && let Some(refresh) = keys.request_refresh()
            {
                refresh.await;
                result = verify_token(token, rule, keys, now);
            }
            match result {
                Ok((user, expiry)) => {
                    let skew_ms = rule.clock_skew_seconds.saturating_mul(1_000);
                    return Ok((format!("User:{user}"), expiry.saturating_add(skew_ms)));
                }
                Err(rejection) => reason = rejection.reason(),
            }
        }
        Err(reason)
    }
}
