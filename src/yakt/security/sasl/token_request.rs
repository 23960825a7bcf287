//! Requests the token with which this node logs in to other controllers from an identity provider
//! (`ClientCredentialsRequestFormatterFactory`, `JwtResponseParser`, 4.3.1).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use form_urlencoded::Serializer;
use serde_json::{Map, Value};

use super::name_for_log;
use super::signed_token::SignedToken;
use yakt_core::base::ids::{Millis, Secret};
use yakt_core::settings::sasl::oauth_client::{OauthClientAuth, OauthClientKeys};

/// A request to an identity provider.
pub(crate) struct TokenRequest {
    /// The header `Authorization`, if the client has a password.
    pub authorization: Option<String>,
    /// The form fields.
    pub body: String,
}

impl TokenRequest {
    /// Requests a token. `assertion` is the content of the file that the keys name.
    pub(crate) fn new(keys: &OauthClientKeys, assertion: &str) -> Self {
        let mut form = Serializer::new(String::new());
        let mut authorization = None;
        match &keys.proof {
            OauthClientAuth::Secret { id, secret, is_encoded } => {
                let encode = |text: &[u8]| {
                    if *is_encoded {
                        form_urlencoded::byte_serialize(text).collect::<String>().into_bytes()
                    } else {
                        text.to_vec()
                    }
                };
                let credentials = [&encode(id.as_bytes())[..], b":", &encode(&secret.0)].concat();
                authorization = Some(format!("Basic {}", STANDARD.encode(credentials)));
                form.append_pair("grant_type", "client_credentials");
            }
            OauthClientAuth::Assertion { id, .. } => {
                let assertion_type = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
                form.append_pair("grant_type", "client_credentials")
                    .append_pair("client_assertion_type", assertion_type)
                    .append_pair("client_assertion", assertion);
                if let Some(id) = id {
                    form.append_pair("client_id", id);
                }
            }
            OauthClientAuth::Exchange(_) | OauthClientAuth::None => {
                form.append_pair("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer")
                    .append_pair("assertion", assertion);
            }
        }
        if let Some(scope) = &keys.scope {
            form.append_pair("scope", scope);
        }
        Self { authorization, body: form.finish() }
    }
}

/// A signed token for this node.
#[derive(Clone, Debug)]
pub struct OwnToken {
    /// The token.
    pub token: Secret,
    /// Its lifetime in milliseconds, from its issue.
    pub lasts_ms: i64,
}

impl OwnToken {
    /// Reads the response of an identity provider.
    pub fn of_answer(response: &[u8]) -> Result<Self, String> {
        let response: Map<String, Value> = serde_json::from_slice(response)
            .map_err(|_| "its response is not a JSON object".to_owned())?;
        let token =
            ["access_token", "id_token"].iter().find_map(|field| response.get(*field)?.as_str());
        Self::read(token.ok_or("its response has no access_token")?)
    }

    /// Reads a token from a file.
    pub fn read(token: &str) -> Result<Self, String> {
        let token = token.trim();
        let (issued_at, expiry) = issue_and_expiry(token)?;
        let lifetime_ms = ((expiry - issued_at) * 1000.0) as i64;
        Ok(Self { token: token.as_bytes().to_vec().into(), lasts_ms: lifetime_ms })
    }

    /// For how long the token lasts from `now` on. A provider can return a token from its cache, which is not new. If the
    /// clock of this node is behind, the whole lifetime is the limit.
    pub(crate) fn remaining_ms(&self, now: Millis) -> i64 {
        let times = issue_and_expiry(&String::from_utf8_lossy(&self.token.0));
        times.map_or(0, |(_, expiry)| {
            ((expiry * 1000.0) as i64).saturating_sub(now).min(self.lasts_ms)
        })
    }
}

/// The claims `iat` and `exp` of a token, in seconds since 1970.
fn issue_and_expiry(token: &str) -> Result<(f64, f64), &'static str> {
    let token = SignedToken::parse(token).ok_or("its token is not a signed JWT")?;
    let claims = token.unverified_claims().ok_or("the claims of its token are invalid")?;
    let time = |name: &str| claims.get(name).and_then(Value::as_f64);
    time("iat").zip(time("exp")).ok_or("its token has no lifetime (exp, iat)")
}

/// The error in a refusal of an identity provider (RFC 6749, 5.2), for the log.
pub fn error_in_response(response: &[u8]) -> String {
    let response = serde_json::from_slice::<Map<String, Value>>(response).unwrap_or_default();
    let parts =
        ["error", "error_description"].iter().filter_map(|field| response.get(*field)?.as_str());
    parts.map(name_for_log).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;
    use yakt_core::settings::per_listener_keys::PerListenerKeys;
    use yakt_core::settings::sasl::{OutboundLogin, SaslKeys};

    fn token_request(overrides: &[(&str, &str)]) -> (Option<String>, String) {
        const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
        const HANDLER: &str =
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
        let entry = format!("{MODULE} required clientId=old clientSecret=s scope='a b';");
        let defaults = [
            ("sasl.mechanism.controller.protocol", "OAUTHBEARER"),
            ("listener.name.c.oauthbearer.sasl.jaas.config", &entry),
            ("listener.name.c.oauthbearer.sasl.login.callback.handler.class", HANDLER),
            ("sasl.oauthbearer.token.endpoint.url", "https://h/token"),
        ];
        let entries =
            defaults.iter().chain(overrides).map(|(key, value)| ((*key).into(), (*value).into()));
        let properties: BTreeMap<String, String> = entries.collect();
        let keys = SaslKeys::to_dial(&PerListenerKeys::new(&properties, "C")).expect("valid");
        let Some(OutboundLogin::Token(keys)) = keys.outbound else { panic!("a token") };
        let TokenRequest { authorization, body } = TokenRequest::new(&keys, "x.y.z");
        let decoded_credentials = authorization.map(|header| {
            let credentials =
                STANDARD.decode(header.strip_prefix("Basic ").expect("Basic")).expect("base64");
            String::from_utf8(credentials).expect("text")
        });
        (decoded_credentials, body)
    }

    #[test]
    fn token_request_matches_kafka() {
        let id = "sasl.oauthbearer.client.credentials.client.id";
        let file = "sasl.oauthbearer.assertion.file";
        let retriever = "sasl.oauthbearer.jwt.retriever.class";
        let class = "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever";
        let secret_body = "grant_type=client_credentials&scope=a+b";
        for (overrides, authorization, body) in [
            (&[][..], Some("old:s"), secret_body),
            (&[(id, "new+")], Some("new+:s"), secret_body),
            (
                &[(id, "new+"), ("sasl.oauthbearer.header.urlencode", "true")],
                Some("new%2B:s"),
                secret_body,
            ),
            (
                &[(file, "/a"), ("sasl.oauthbearer.scope", "c")],
                None,
                "grant_type=client_credentials\
                 &client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer\
                 &client_assertion=x.y.z&client_id=old&scope=c",
            ),
            (
                &[(file, "/a"), (retriever, class)],
                None,
                "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=x.y.z&scope=a+b",
            ),
        ] {
            let actual = token_request(overrides);
            assert_eq!((actual.0.as_deref(), actual.1.as_str()), (authorization, body));
        }
    }

    #[test]
    fn token_lasts_until_its_expiry_and_at_most_for_its_lifetime() {
        let parts =
            [r#"{"alg":"RS256"}"#, r#"{"iat":100,"exp":160}"#].map(|it| URL_SAFE_NO_PAD.encode(it));
        let token = OwnToken::read(&format!("{}.{}.c2lnbmVk", parts[0], parts[1])).expect("good");
        let remaining_ms = [0, 100_000, 150_000, 170_000].map(|now| token.remaining_ms(now));
        assert_eq!(remaining_ms, [60_000, 60_000, 10_000, -10_000]);
    }

    #[test]
    fn only_signed_tokens_are_accepted_from_provider() {
        let token = |header: &str, claims: &str| {
            let parts = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part));
            format!("{}.{}.c2lnbmVk", parts[0], parts[1])
        };
        let signed_header = r#"{"alg":"RS256"}"#;
        let valid_token = token(signed_header, r#"{"iat":10,"exp":40.5}"#);
        for key in ["access_token", "id_token"] {
            let response = format!("{{\"{key}\": \" {valid_token}\\n\"}}");
            let parsed_token = OwnToken::of_answer(response.as_bytes()).expect("good");
            assert_eq!(
                (parsed_token.token.0, parsed_token.lasts_ms),
                (valid_token.clone().into_bytes(), 30_500)
            );
        }
        for (token, expected) in [
            (token(r#"{"alg":"none"}"#, r#"{"iat":1,"exp":2}"#), "not a signed JWT"),
            ("opaque".to_owned(), "not a signed JWT"),
            (token(signed_header, "{}"), "has no lifetime"),
            (token(signed_header, "?"), "are invalid"),
        ] {
            let error = OwnToken::read(&token).expect_err(expected);
            assert!(error.contains(expected) && !error.contains(&token), "{error}");
        }
        for response in ["", "[]", "{}", r#"{"access_token": 7}"#] {
            OwnToken::of_answer(response.as_bytes()).expect_err(response);
        }
        let error_response = r#"{"error": "invalid_client", "error_description": "who\n?"}"#;
        assert_eq!(error_in_response(error_response.as_bytes()), "invalid_client: who\\n?");
        assert_eq!(error_in_response(b"<html>"), "");
    }
}
