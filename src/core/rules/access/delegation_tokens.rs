//! Delegation tokens: permissions, authentication, lifetime (`DelegationTokenControlManager`,
//! `ControllerApis.allowTokenRequests`, 4.3.1).
//!
//! The HMAC of a token is its password. Only its creator receives it, and it is not stored: every node
//! derives it from the token's id and the shared secret key.

use hmac::{Hmac, KeyInit as _, Mac as _};
use kafka_protocol::error::ResponseError;
use sha2::Sha512;

use crate::base::features::gate;
use crate::base::ids::{Millis, Secret};
use crate::base::refusal::{self, Refusal};
use crate::records::{DelegationTokenRecord, Record, RemoveDelegationTokenRecord};
use crate::rules::{Caller, DecisionContext, ReadContext};

/// The only principal type that may renew another's token.
pub const USER: &str = "User";

/// The times in the response to a caller that may not request tokens at all; other errors have 0
/// (`DelegationTokenManager.ErrorTimestamp`, 4.3.1).
pub(crate) const ERROR_TIMESTAMP: Millis = -1;

/// Whether the caller may request tokens at all: it must be authenticated, and not with a token. For
/// forwarded requests the broker has checked that.
pub fn check_caller(caller: &Caller) -> Result<(), Refusal> {
    if caller.token_authenticated || !(caller.forwarded || caller.authenticated) {
        let text = "Delegation Token requests are not allowed on PLAINTEXT/1-way SSL channels and on \
                    delegation token authenticated channels.";
        return Err(Refusal::new(ResponseError::DelegationTokenRequestNotAllowed, text));
    }
    Ok(())
}

/// The secret key, if it is configured and the cluster supports tokens.
pub fn secret_key<'a>(view: &ReadContext<'a>) -> Result<&'a Secret, Refusal> {
    let secret = view.settings.delegation_token_secret_key.as_ref();
    let secret = secret.ok_or_else(|| {
        let text = "Delegation Token feature is not enabled.";
        Refusal::new(ResponseError::DelegationTokenAuthDisabled, text)
    })?;
    if view.image.features().metadata_version() < Some(gate::DELEGATION_TOKENS) {
        let text = "The current metadata.version does not support delegation tokens.";
        return Err(refusal::unsupported_version(text));
    }
    Ok(secret)
}

/// The HMAC of a token: HMAC-SHA-512 of its id.
pub fn hmac(secret_key: &Secret, token_id: &str) -> Vec<u8> {
    let mac = new_hmac(secret_key).chain_update(token_id);
    mac.finalize().into_bytes().to_vec()
}

fn new_hmac(secret_key: &Secret) -> Hmac<Sha512> {
    Hmac::new_from_slice(&secret_key.0).expect("HMAC takes keys of any length")
}

/// The token with this HMAC. All tokens are tried; each takes a microsecond, and there are at most thousands.
pub fn find<'a>(
    ctx: &DecisionContext<'a>,
    secret_key: &Secret,
    hmac: &[u8],
) -> Result<&'a DelegationTokenRecord, Refusal> {
    let image = ctx.view.image;
    let mac = new_hmac(secret_key);
    let matches_hmac = |id: &str| mac.clone().chain_update(id).verify_slice(hmac).is_ok();
    let token = image.delegation_tokens().find(|token| matches_hmac(&token.token_id));
    token.map(|token| &token.value).ok_or_else(|| {
        let text = "Delegation Token is not found on server.";
        Refusal::new(ResponseError::DelegationTokenNotFound, text)
    })
}

/// Whether it has expired.
pub fn is_expired(token: &DelegationTokenRecord, now: Millis) -> bool {
    token.max_timestamp < now || token.expiration_timestamp < now
}

/// An error if it has expired.
pub(crate) fn check_expiry(token: &DelegationTokenRecord, now: Millis) -> Result<(), Refusal> {
    if is_expired(token, now) {
        let text = "Delegation Token is expired.";
        return Err(Refusal::new(ResponseError::DelegationTokenExpired, text));
    }
    Ok(())
}

/// Only the owner and its renewers may change a token, not the one who requested it for another owner.
pub(crate) fn check_renewer(token: &DelegationTokenRecord, principal: &str) -> Result<(), Refusal> {
    if is_renewer(token, principal) {
        return Ok(());
    }
    let text = "Specified Principal is not valid Owner/Renewer.";
    Err(Refusal::new(ResponseError::DelegationTokenOwnerMismatch, text))
}

/// Whether this principal owns the token or may renew it.
fn is_renewer(token: &DelegationTokenRecord, principal: &str) -> bool {
    token.owner == principal || token.renewers.iter().any(|renewer| renewer == principal)
}

/// Whether this principal may see the token without further permissions: its renewers, and the one who
/// requested it (`TokenInformation.ownerOrRenewer`, 4.4.0).
pub fn is_shown_to(token: &DelegationTokenRecord, principal: &str) -> bool {
    named_principals(token).any(|name| name == principal)
}

/// The owner, the requester and the renewers.
pub(crate) fn named_principals(token: &DelegationTokenRecord) -> impl Iterator<Item = &String> {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers)
}

/// The record that deletes a token.
pub fn remove(token: &DelegationTokenRecord) -> Record {
    RemoveDelegationTokenRecord { token_id: token.token_id.clone() }.into()
}

/// The shorter of the configured and the requested lifetime; 0 and less mean that none was requested.
pub fn lifetime(configured_ms: Millis, requested_ms: Millis) -> Millis {
    if requested_ms > 0 { configured_ms.min(requested_ms) } else { configured_ms }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// The response of Kafka 4.3.1 with this key.
    #[test]
    fn hmac_matches_kafka() {
        let secret_key = b"golden-secret".to_vec().into();
        assert_eq!(
            STANDARD.encode(hmac(&secret_key, "fQKswJHYQgeLeL_ZSLi3zA")),
            "3PtmfoMawhW7e7tjVt7elQ2ot3KxVRhdM0d+YIpkWt/cJi3lrmkxss+FxxB/K6XaLnKg1ZpkWc8OP9l15/zmNw=="
        );
    }

    #[test]
    fn token_requests_need_non_token_authentication() {
        let is_allowed = |is_forwarded, is_authenticated, token_authenticated| {
            let caller = Caller {
                forwarded: is_forwarded,
                authenticated: is_authenticated,
                token_authenticated,
                ..Caller::internal()
            };
            check_caller(&caller).is_ok()
        };
        assert!(is_allowed(true, false, false) && is_allowed(false, true, false));
        assert!(!is_allowed(false, false, false) && !is_allowed(false, false, true));
        assert!(!is_allowed(true, false, true) && !is_allowed(false, true, true));
    }

    #[test]
    fn requested_lifetime_is_capped() {
        assert_eq!(lifetime(100, 50), 50);
        assert_eq!(lifetime(100, 500), 100);
        assert_eq!([lifetime(100, 0), lifetime(100, -1)], [100, 100]);
    }
}
