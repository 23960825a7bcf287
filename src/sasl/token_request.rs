//! Requests the token with which this node logs in to other controllers from an identity provider
//! (`ClientCredentialsRequestFormatterFactory`, `JwtResponseParser`, 4.3.1).

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use form_urlencoded::Serializer;
use serde_json::{Map, Value};

use super::name_for_log;
use crate::ids::Secret;
use crate::settings::sasl::oauth_client::{OauthClientAuth, OauthClientKeys};

/// A request to an identity provider.
pub struct TokenRequest {
    /// The header `Authorization`, if the client has a password.
    pub authorization: Option<String>,
    /// The form fields.
    pub body: String,
}

impl TokenRequest {
    /// Requests a token. `assertion` is the content of the file that the keys name.
    pub fn new(keys: &OauthClientKeys, assertion: &str) -> Self {
        let mut form = Serializer::new(String::new());
        let mut authorization = None;
        match &keys.proof {
            OauthClientAuth::Secret { id, secret, is_encoded } => {
                let encoded = |text: &[u8]| match is_encoded {
                    true => form_urlencoded::byte_serialize(text).collect::<String>().into_bytes(),
                    false => text.to_vec(),
                };
                let both = [&encoded(id.as_bytes())[..], b":", &encoded(&secret.0)].concat();
                authorization = Some(format!("Basic {}", STANDARD.encode(both)));
                form.append_pair("grant_type", "client_credentials");
            }
            OauthClientAuth::Assertion { id, .. } => {
                let kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
                form.append_pair("grant_type", "client_credentials")
                    .append_pair("client_assertion_type", kind)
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
    pub fn of_answer(answer: &[u8]) -> Result<Self, String> {
        let answer: Map<String, Value> = serde_json::from_slice(answer)
            .map_err(|_| "its response is not a JSON object".to_owned())?;
        let token = ["access_token", "id_token"].iter().find_map(|it| answer.get(*it)?.as_str());
        Self::read(token.ok_or("its response has no access_token")?)
    }

    /// Reads a token from a file.
    pub fn read(token: &str) -> Result<Self, String> {
        let token = token.trim();
        // This decoder does not know the algorithm `none`.
        jsonwebtoken::decode_header(token).map_err(|_| "its token is not a signed JWT")?;
        let claims = token.split('.').nth(1).and_then(|it| URL_SAFE_NO_PAD.decode(it).ok());
        let claims = claims.and_then(|it| serde_json::from_slice::<Map<String, Value>>(&it).ok());
        let claims = claims.ok_or("the claims of its token are invalid")?;
        let time = |name: &str| claims.get(name).and_then(Value::as_f64);
        let (Some(ends), Some(issued)) = (time("exp"), time("iat")) else {
            return Err("its token has no lifetime (exp, iat)".to_owned());
        };
        let lasts_ms = ((ends - issued) * 1000.0) as i64;
        Ok(Self { token: token.as_bytes().to_vec().into(), lasts_ms })
    }
}

/// The error in a refusal of an identity provider (RFC 6749, 5.2), for the log.
pub fn error_in_response(answer: &[u8]) -> String {
    let answer = serde_json::from_slice::<Map<String, Value>>(answer).unwrap_or_default();
    let words = ["error", "error_description"].iter().filter_map(|it| answer.get(*it)?.as_str());
    words.map(name_for_log).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::settings::per_listener_keys::PerListenerKeys;
    use crate::settings::sasl::{OutboundLogin, SaslKeys};

    fn token_request(more: &[(&str, &str)]) -> (Option<String>, String) {
        const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
        const HANDLER: &str =
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
        let entry = format!("{MODULE} required clientId=old clientSecret=s scope='a b';");
        let own = [
            ("sasl.mechanism.controller.protocol", "OAUTHBEARER"),
            ("listener.name.c.oauthbearer.sasl.jaas.config", &entry),
            ("listener.name.c.oauthbearer.sasl.login.callback.handler.class", HANDLER),
            ("sasl.oauthbearer.token.endpoint.url", "https://h/token"),
        ];
        let all = own.iter().chain(more).map(|(key, value)| ((*key).into(), (*value).into()));
        let given: BTreeMap<String, String> = all.collect();
        let keys = SaslKeys::to_dial(&PerListenerKeys::new(&given, "C")).expect("valid");
        let Some(OutboundLogin::Token(keys)) = keys.outbound else { panic!("a token") };
        let TokenRequest { authorization, body } = TokenRequest::new(&keys, "x.y.z");
        let decoded = authorization.map(|it| {
            let both = STANDARD.decode(it.strip_prefix("Basic ").expect("Basic")).expect("base64");
            String::from_utf8(both).expect("text")
        });
        (decoded, body)
    }

    #[test]
    fn a_provider_is_asked_as_kafka_asks_it() {
        let id = "sasl.oauthbearer.client.credentials.client.id";
        let file = "sasl.oauthbearer.assertion.file";
        let retriever = "sasl.oauthbearer.jwt.retriever.class";
        let class = "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever";
        let by_word = "grant_type=client_credentials&scope=a+b";
        for (more, authorization, body) in [
            (&[][..], Some("old:s"), by_word),
            (&[(id, "new+")], Some("new+:s"), by_word),
            (
                &[(id, "new+"), ("sasl.oauthbearer.header.urlencode", "true")],
                Some("new%2B:s"),
                by_word,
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
            let found = token_request(more);
            assert_eq!((found.0.as_deref(), found.1.as_str()), (authorization, body));
        }
    }

    #[test]
    fn only_signed_tokens_are_taken_from_it() {
        let token = |head: &str, claims: &str| {
            let parts = [head, claims].map(|it| URL_SAFE_NO_PAD.encode(it));
            format!("{}.{}.c2lnbmVk", parts[0], parts[1])
        };
        let signed = r#"{"alg":"RS256"}"#;
        let good = token(signed, r#"{"iat":10,"exp":40.5}"#);
        for key in ["access_token", "id_token"] {
            let answer = format!("{{\"{key}\": \" {good}\\n\"}}");
            let read = OwnToken::of_answer(answer.as_bytes()).expect("good");
            assert_eq!((read.token.0, read.lasts_ms), (good.clone().into_bytes(), 30_500));
        }
        for (token, expected) in [
            (token(r#"{"alg":"none"}"#, r#"{"iat":1,"exp":2}"#), "not a signed JWT"),
            ("opaque".to_owned(), "not a signed JWT"),
            (token(signed, "{}"), "has no lifetime"),
            (token(signed, "?"), "are invalid"),
        ] {
            let error = OwnToken::read(&token).expect_err(expected);
            assert!(error.contains(expected) && !error.contains(&token), "{error}");
        }
        for answer in ["", "[]", "{}", r#"{"access_token": 7}"#] {
            OwnToken::of_answer(answer.as_bytes()).expect_err(answer);
        }
        let refused = r#"{"error": "invalid_client", "error_description": "who\n?"}"#;
        assert_eq!(error_in_response(refused.as_bytes()), "invalid_client: who\\n?");
        assert_eq!(error_in_response(b"<html>"), "");
    }
}
