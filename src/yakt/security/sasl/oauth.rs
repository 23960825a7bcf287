//! OAUTHBEARER: logins with a signed token (RFC 7628; `OAuthBearerSaslServer`, `BrokerJwtValidator`, 4.4.0).
//!
//! Kafka's default also accepts unsigned tokens. YAKt never does.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::signing_keys::SigningKeys;
use super::verify_credentials::{LoginRejection, VerifiedProof};
use super::{ClockReading, LoginRole, name_for_log};
use yakt_core::base::ids::Millis;
use yakt_core::base::metrics::LoginFailure;
use yakt_core::settings::sasl::LoginCredentials;
use yakt_core::settings::sasl::oauth::OauthKeys;

/// The response to every refused token. The client answers with one byte, and then gets the error.
pub(super) const INVALID_TOKEN_RESPONSE: &str = r#"{"status":"invalid_token"}"#;
/// Separates the parts of a message.
const SEPARATOR: char = '\u{1}';

/// The message with a token, which is the password of the login.
pub(super) fn encode_message(login: &LoginCredentials) -> Vec<u8> {
    [b"n,,\x01auth=Bearer ", &*login.password.0, b"\x01\x01"].concat()
}

/// A client's message.
#[derive(Debug, PartialEq)]
struct OauthBearerMessage<'a> {
    authzid: &'a str,
    token: &'a str,
}

impl<'a> OauthBearerMessage<'a> {
    fn parse(message: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (header, remaining_text) = text.split_once(SEPARATOR)?;
        let authzid = header.strip_prefix("n,")?.strip_suffix(',')?;
        let authzid = if authzid.is_empty() { "" } else { authzid.strip_prefix("a=")? };
        let fields = remaining_text.strip_suffix("\u{1}\u{1}")?;
        let mut fields = fields.split(SEPARATOR).filter_map(|field| field.split_once('='));
        let (_, value) = fields.find(|(name, _)| *name == "auth")?;
        let (scheme, token) = value.split_once(' ')?;
        let token = token.trim_start_matches(' ');
        let is_bearer = scheme.eq_ignore_ascii_case("bearer") && !token.is_empty();
        is_bearer.then_some(Self { authzid, token })
    }
}

/// Why a token is refused.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TokenRejection {
    /// The signing key is unknown. The issuer may have a new one, so its keys must be fetched.
    UnknownKey,
    /// The reason, as the rest of a sentence about the token.
    For(String),
}

impl TokenRejection {
    /// The reason for the log.
    pub(crate) fn reason(self) -> String {
        match self {
            Self::UnknownKey => "is signed with a key that the issuer does not publish".to_owned(),
            Self::For(reason) => reason,
        }
    }
}

/// The user of a token that one of these keys signed, and when the token expires.
pub(crate) fn verify_token(
    token: &str,
    config: &OauthKeys,
    keys: &SigningKeys,
    now: Millis,
) -> Result<(String, Millis), TokenRejection> {
    let claims = Claims::from_json(&keys.verified_claims(token)?, config, now)
        .map_err(TokenRejection::For)?;
    Ok((claims.user, claims.expiry_ms))
}

/// Checks a client's message.
pub(super) fn verify_message(
    message: &[u8],
    oauth: Option<&OauthKeys>,
    signing_keys: Option<&SigningKeys>,
    now: ClockReading,
) -> Result<VerifiedProof, LoginRejection> {
    let message = OauthBearerMessage::parse(message).ok_or_else(|| {
        let reason = "its OAUTHBEARER message is invalid".to_owned();
        LoginRejection::without_client_message(reason).with_reason(LoginFailure::Malformed)
    })?;
    let (Some(oauth), Some(signing_keys)) = (oauth, signing_keys) else {
        return Err(LoginRejection::with_client_message(
            INVALID_TOKEN_RESPONSE,
            "the keys to check its token are not loaded yet".to_owned(),
        ));
    };
    let (user, expiry_ms) =
        verify_token(message.token, oauth, signing_keys, now.wall).map_err(|rejection| {
            let is_unknown_key = rejection == TokenRejection::UnknownKey;
            let login_rejection = LoginRejection::with_client_message(
                INVALID_TOKEN_RESPONSE,
                format!("its token {}", rejection.reason()),
            );
            LoginRejection { is_unknown_key, ..login_rejection }
        })?;
    if !message.authzid.is_empty() && message.authzid != user {
        return Err(LoginRejection::authzid_mismatch(&user));
    }
    let is_same_user =
        signing_keys.own_claims().is_some_and(|claims| user_name(oauth, &claims) == Some(&user));
    let role = if is_same_user { LoginRole::SameUser } else { LoginRole::User };
    Ok(VerifiedProof { expiry_ms: Some(expiry_ms), ..VerifiedProof::for_user(&user, role) })
}

/// The claims that a login needs.
#[derive(Debug, PartialEq)]
struct Claims {
    user: String,
    expiry_ms: Millis,
}

impl Claims {
    fn from_json(
        claims: &Map<String, Value>,
        config: &OauthKeys,
        now: Millis,
    ) -> Result<Self, String> {
        let time = |name: &str| match non_null_claim(claims, name) {
            None => Ok(None),
            // Fractions of a second are ignored.
            Some(value) => match value.as_f64().filter(|seconds| (0.0..1e12).contains(seconds)) {
                Some(seconds) => Ok(Some(seconds as Millis * 1000)),
                None => Err(format!("has no valid time in {name}")),
            },
        };
        let expiry_ms = time("exp")?.ok_or("has no expiry time (exp)")?;
        let issued_ms = time("iat")?.ok_or("has no issue time (iat)")?;
        let not_before_ms = time("nbf")?;
        let skew = config.clock_skew_seconds.saturating_mul(1000);
        if expiry_ms < issued_ms {
            return Err("expires before its issue time".to_owned());
        }
        if not_before_ms.is_some_and(|not_before_ms| expiry_ms < not_before_ms) {
            return Err("expires before it is valid (nbf)".to_owned());
        }
        if expiry_ms.saturating_add(skew) <= now {
            return Err("is over".to_owned());
        }
        if not_before_ms.is_some_and(|not_before_ms| not_before_ms > now.saturating_add(skew)) {
            return Err("is not valid yet; compare the clocks".to_owned());
        }
        // Kafka checks the type of these claims, even if it does not use them.
        for name in ["iss", "sub", "jti"] {
            if non_null_claim(claims, name).is_some_and(|value| !value.is_string()) {
                return Err(format!("has no text in {name}"));
            }
        }
        check_issuer_and_audience(config, claims)?;
        check_scope(config, claims)?;
        let user = user_name(config, claims);
        let user =
            user.ok_or_else(|| format!("has no user in its claim {}", config.sub_claim_name))?;
        Ok(Self { user: user.to_owned(), expiry_ms })
    }
}

/// A claim that exists and is not null.
fn non_null_claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    claims.get(name).filter(|value| !value.is_null())
}

/// As Java's `String.trim`: other white space is part of the name.
fn trim_like_java(text: &str) -> &str {
    text.trim_matches(|ch| ch <= ' ')
}

fn claim_for_log(claim: Option<&str>) -> String {
    claim.map_or_else(|| "none".to_owned(), name_for_log)
}

/// The user of the token.
fn user_name<'a>(keys: &OauthKeys, claims: &'a Map<String, Value>) -> Option<&'a str> {
    let user = claims.get(&keys.sub_claim_name).and_then(Value::as_str).map(trim_like_java);
    user.filter(|user| !user.is_empty())
}

/// Checks issuer and audience.
fn check_issuer_and_audience(keys: &OauthKeys, claims: &Map<String, Value>) -> Result<(), String> {
    let issuer = claims.get("iss").and_then(Value::as_str);
    if keys.expected_issuer.is_some() && issuer != keys.expected_issuer.as_deref() {
        return Err(format!("has the issuer {}, not the expected.issuer", claim_for_log(issuer)));
    }
    if keys.expected_audience.is_empty() {
        return Ok(());
    }
    let audience = match non_null_claim(claims, "aud") {
        None => Some(Vec::new()),
        Some(Value::String(value)) => Some(vec![value.as_str()]),
        Some(Value::Array(values)) => values.iter().map(Value::as_str).collect(),
        Some(_) => None,
    };
    let audience = audience.ok_or("has an invalid aud")?;
    if audience.iter().any(|name| keys.expected_audience.iter().any(|expected| expected == name)) {
        return Ok(());
    }
    let names = claim_for_log(Some(audience.join(", ")).as_deref().filter(|text| !text.is_empty()));
    Err(format!("has the audience {names}, none of expected.audience"))
}

/// A scope must not be empty or occur twice (`ClaimValidationUtils.validateScopes`, 4.4.0).
fn check_scope(keys: &OauthKeys, claims: &Map<String, Value>) -> Result<(), String> {
    let scopes = match claims.get(&keys.scope_claim_name) {
        Some(Value::String(value)) => vec![Some(value.as_str())],
        Some(Value::Array(values)) => values.iter().map(Value::as_str).collect(),
        _ => Vec::new(),
    };
    let mut seen_scopes = BTreeSet::new();
    let is_new = |scope: Option<&str>| {
        scope
            .map(trim_like_java)
            .is_some_and(|scope| !scope.is_empty() && seen_scopes.insert(scope.to_owned()))
    };
    if scopes.into_iter().all(is_new) {
        Ok(())
    } else {
        Err(format!("has an empty or repeated name in {}", keys.scope_claim_name))
    }
}

#[cfg(test)]
mod tests;
