//! How this node comes by a signed token to log in to the other controllers with (`OAuthBearerLoginCallbackHandler`,
//! `DefaultJwtRetriever`, 4.3.1).

use std::path::PathBuf;

use super::oauth::{OauthEndpoint, check_handler_class, parse_endpoint, read_tls_keys};
use super::{JaasEntry, Mechanism, PerListenerKeys, mechanism_value, parse_integer};
use crate::base::ids::Secret;
use crate::settings::tls::TlsKeys;

const HANDLER: &str = "sasl.login.callback.handler.class";
/// The callback handler that requests a token from an identity provider, with its current name and its name
/// before Kafka 4.0. Kafka's default creates unsigned tokens.
const HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
];
const RETRIEVER_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
const ASSERTION_FILE: &str = "assertion.file";

/// Where tokens come from.
#[derive(Clone, Debug)]
pub struct OauthClientKeys {
    /// `sasl.oauthbearer.token.endpoint.url`; a file has the token itself.
    pub token_endpoint_url: OauthEndpoint,
    /// The proof of this node's identity.
    pub proof: OauthClientAuth,
    /// `sasl.oauthbearer.scope`, or `scope` of the JAAS entry.
    pub scope: Option<String>,
    /// `sasl.login.retry.backoff.ms`: the first delay after a failed request.
    pub sasl_login_retry_backoff_ms: i64,
    /// `sasl.login.retry.backoff.max.ms`: and at most.
    pub sasl_login_retry_backoff_max_ms: i64,
    /// `ssl.*` of the JAAS entry: how an https address proves that it is the identity provider's. Without them it is
    /// enough that a public authority knows it.
    pub tls: Option<TlsKeys>,
}

/// How this node authenticates to the identity provider.
#[derive(Clone, Debug, PartialEq)]
pub enum OauthClientAuth {
    /// `sasl.oauthbearer.client.credentials.*`, or `clientId` and `clientSecret` of the JAAS entry.
    Secret {
        /// The client's name at the provider.
        id: String,
        /// Its password.
        secret: Secret,
        /// `sasl.oauthbearer.header.urlencode`: both are sent encoded, as RFC 6749 has it.
        is_encoded: bool,
    },
    /// `sasl.oauthbearer.assertion.file`: a signed statement in the place of the secret (RFC 7523, 2.2).
    Assertion {
        /// The client id, if it is needed in addition to the assertion.
        id: Option<String>,
        /// Where the statement is; read for each token.
        file: PathBuf,
    },
    /// A statement in a file, which is itself exchanged for a token (RFC 7523, 2.1): `JwtBearerJwtRetriever`.
    Exchange(PathBuf),
    /// A file with a token needs none.
    None,
}

impl OauthClientKeys {
    pub(super) fn read(
        listener_keys: &PerListenerKeys<'_>,
        entry: Option<&JaasEntry>,
    ) -> Result<Self, String> {
        let reason = "since without it Kafka creates tokens without a signature";
        check_handler_class(listener_keys, HANDLER, &HANDLERS, reason)?;
        let lookup = |name: &str| {
            let setting = mechanism_value(listener_keys, Mechanism::OauthBearer, name);
            setting.filter(|(_, value)| !value.is_empty())
        };
        let text = |key: &str| lookup(&format!("sasl.oauthbearer.{key}"));
        let millis = |key, default| match lookup(key) {
            Some((name, value)) => parse_integer(&name, value, 0..=i64::MAX),
            None => Ok(default),
        };
        let (name, url) = text("token.endpoint.url").ok_or_else(|| {
            let name = listener_keys.name("sasl.oauthbearer.token.endpoint.url");
            format!(
                "to log in to other controllers OAUTHBEARER needs {name}, the source of this \
             node's token"
            )
        })?;
        let token_endpoint_url = parse_endpoint(&name, url)?;
        // The key takes precedence over the option of the JAAS entry.
        let key_or_option = |key: &str, option: &str| {
            let option_value =
                || entry?.get(option).map(str::trim).filter(|value| !value.is_empty());
            text(key).map(|(_, value)| value).or_else(option_value).map(str::to_owned)
        };
        let is_file = matches!(token_endpoint_url, OauthEndpoint::File(_));
        let class = text("jwt.retriever.class");
        let retriever = class.as_ref().map_or("DefaultJwtRetriever", |(_, class)| {
            class.strip_prefix(RETRIEVER_PACKAGE).unwrap_or_default()
        });
        let assertion = text(ASSERTION_FILE).map(|(_, path)| PathBuf::from(path));
        let id = key_or_option("client.credentials.client.id", "clientId");
        let proof = match (retriever, is_file) {
            ("DefaultJwtRetriever" | "FileJwtRetriever", true) => OauthClientAuth::None,
            ("JwtBearerJwtRetriever", false) => OauthClientAuth::Exchange(
                assertion.ok_or_else(|| missing_assertion_error(listener_keys))?,
            ),
            ("DefaultJwtRetriever" | "ClientCredentialsJwtRetriever", false) => match assertion {
                Some(file) => OauthClientAuth::Assertion { id, file },
                None if text("assertion.claim.iss").is_some() => {
                    return Err(missing_assertion_error(listener_keys));
                }
                None => {
                    let secret = key_or_option("client.credentials.client.secret", "clientSecret");
                    let (Some(id), Some(secret)) = (id, secret) else {
                        return Err(missing_credentials_error(listener_keys));
                    };
                    let urlencode = text("header.urlencode");
                    let is_encoded =
                        urlencode.is_some_and(|(_, value)| value.eq_ignore_ascii_case("true"));
                    OauthClientAuth::Secret { id, secret: secret.into_bytes().into(), is_encoded }
                }
            },
            _ => {
                let (name, class) = class.unwrap_or_default();
                return Err(format!(
                    "{name}={class}: it must be one of Kafka's classes that fits the \
                     token.endpoint.url, or empty, since YAKt cannot run Java classes"
                ));
            }
        };
        Ok(Self {
            token_endpoint_url,
            proof,
            scope: key_or_option("scope", "scope"),
            sasl_login_retry_backoff_ms: millis("sasl.login.retry.backoff.ms", 100)?,
            sasl_login_retry_backoff_max_ms: millis("sasl.login.retry.backoff.max.ms", 10_000)?,
            tls: read_tls_keys(listener_keys, entry)?,
        })
    }
}

fn missing_assertion_error(listener_keys: &PerListenerKeys<'_>) -> String {
    let name = listener_keys.name("sasl.oauthbearer.assertion.file");
    format!("YAKt does not sign assertions: {name} must name a file with a signed one")
}

fn missing_credentials_error(listener_keys: &PerListenerKeys<'_>) -> String {
    let name = listener_keys.name("sasl.oauthbearer.client.credentials.client");
    format!(
        "{name}.id and {name}.secret must be set, with which this node gets its token; or clientId \
         and clientSecret in the JAAS entry"
    )
}
