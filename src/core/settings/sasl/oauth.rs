//! The `sasl.oauthbearer.*` keys: which signed tokens are accepted (`OAuthBearerValidatorCallbackHandler`,
//! `BrokerJwtValidator`, 4.4.0).

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use http::Uri;

use super::{JaasEntry, Mechanism, PerListenerKeys, mechanism_value, parse_integer};
use crate::base::text::normalization::list;
use crate::settings::tls::TlsKeys;

const HANDLER: &str = "sasl.server.callback.handler.class";
/// The handler that checks signatures, by its name and by the one that it had before Kafka 4.0.
const VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];

/// Kafka's validators with the same behaviour.
const JWT_VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];

/// Where an identity provider has something for this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OauthEndpoint {
    /// `file:/path`.
    File(PathBuf),
    /// `http://` or `https://`, with the host and without a user.
    Http(Uri),
}

/// The rules for tokens.
#[derive(Clone, Debug)]
pub struct OauthKeys {
    /// `jwks.endpoint.url`: where the keys are that tokens are signed with.
    pub jwks_endpoint_url: OauthEndpoint,
    /// `jwks.endpoint.refresh.ms`: how often the keys are fetched.
    pub jwks_endpoint_refresh_ms: i64,
    /// `jwks.endpoint.retry.backoff.ms`: how long after a failure, at first.
    pub jwks_endpoint_retry_backoff_ms: i64,
    /// `jwks.endpoint.retry.backoff.max.ms`: and at most.
    pub jwks_endpoint_retry_backoff_max_ms: i64,
    /// `expected.audience`: a token must be for one of these. Empty only with `allow.unverified.audience=true`: then it may
    /// be for anyone.
    pub expected_audience: Vec<String>,
    /// `expected.issuer`. Absent only with `allow.unverified.issuer=true`: then any issuer will do.
    pub expected_issuer: Option<String>,
    /// `clock.skew.seconds`: how much the issuer's clock may differ.
    pub clock_skew_seconds: i64,
    /// `scope.claim.name`: the claim with the scope. YAKt does not use it, but refuses invalid values as
    /// Kafka does.
    pub scope_claim_name: String,
    /// `sub.claim.name`: the claim that names the user.
    pub sub_claim_name: String,
    /// `ssl.*` of the JAAS entry: how an https address proves that it is the identity provider's. Without them it is
    /// enough that a public authority knows it.
    pub tls: Option<TlsKeys>,
}

impl OauthKeys {
    pub(super) fn read(
        listener_keys: &PerListenerKeys<'_>,
        entry: Option<&JaasEntry>,
    ) -> Result<Self, String> {
        // Without it, the same file would work here but leave a Kafka controller open to everyone.
        let reason = "since without it Kafka accepts tokens without a signature";
        check_handler_class(listener_keys, HANDLER, &VALIDATORS, reason)?;
        let text = |key: &str| {
            let setting = mechanism_value(
                listener_keys,
                Mechanism::OauthBearer,
                &format!("sasl.oauthbearer.{key}"),
            );
            setting.filter(|(_, value)| !value.is_empty())
        };
        let number = |key, range, default| match text(key) {
            Some((name, value)) => parse_integer(&name, value, range),
            None => Ok(default),
        };
        let (name, url) = text("jwks.endpoint.url").ok_or_else(|| {
            let name = listener_keys.name("sasl.oauthbearer.jwks.endpoint.url");
            format!("OAUTHBEARER needs {name}, the location of the keys that sign tokens")
        })?;
        if let Some((name, class)) = text("jwt.validator.class")
            && !JWT_VALIDATORS.contains(&class)
        {
            return Err(format!(
                "{name}={class}: it must be {} or empty, since YAKt cannot run Java classes",
                JWT_VALIDATORS[0]
            ));
        }
        let audience = text("expected.audience").map_or("", |(_, value)| value);
        let expected_audience: Vec<String> = list(audience).map(str::to_owned).collect();
        let expected_issuer = text("expected.issuer").map(|(_, value)| value.to_owned());
        // Otherwise a token of another tenant of the same provider would be accepted (CVE-2026-110952).
        let check = |is_set: bool, kind: &str, claim: &str| {
            let allow_key = format!("allow.unverified.{kind}");
            let is_allowed = match text(&allow_key) {
                None => false,
                Some((_, value)) if value.eq_ignore_ascii_case("false") => false,
                Some((_, value)) if value.eq_ignore_ascii_case("true") => true,
                Some((name, value)) => {
                    return Err(format!("{name}={value}: it must be true or false"));
                }
            };
            if is_set || is_allowed {
                return Ok(());
            }
            Err(format!(
                "OAUTHBEARER needs a line sasl.oauthbearer.expected.{kind}=... with the claim {claim} of the tokens to accept, as \
                 since Kafka 4.4. To accept any {kind}, write sasl.oauthbearer.{allow_key}=true"
            ))
        };
        check(expected_issuer.is_some(), "issuer", "iss")?;
        check(!expected_audience.is_empty(), "audience", "aud")?;
        Ok(Self {
            jwks_endpoint_url: parse_endpoint(&name, url)?,
            jwks_endpoint_refresh_ms: number("jwks.endpoint.refresh.ms", 0..=i64::MAX, 3_600_000)?,
            jwks_endpoint_retry_backoff_ms: number(
                "jwks.endpoint.retry.backoff.ms",
                0..=i64::MAX,
                100,
            )?,
            jwks_endpoint_retry_backoff_max_ms: number(
                "jwks.endpoint.retry.backoff.max.ms",
                0..=i64::MAX,
                10_000,
            )?,
            expected_audience,
            expected_issuer,
            clock_skew_seconds: number("clock.skew.seconds", 0..=i64::from(i32::MAX), 30)?,
            scope_claim_name: text("scope.claim.name")
                .map_or("scope", |(_, value)| value)
                .to_owned(),
            sub_claim_name: text("sub.claim.name").map_or("sub", |(_, value)| value).to_owned(),
            tls: read_tls_keys(listener_keys, entry)?,
        })
    }
}

/// Checks that a handler's class is one of these, by the name that it has or had: its default does without signatures.
pub(super) fn check_handler_class(
    listener_keys: &PerListenerKeys<'_>,
    key: &str,
    classes: &[&str; 2],
    reason: &str,
) -> Result<(), String> {
    let name = Mechanism::OauthBearer.name();
    let full_key = listener_keys.name_of(name, key);
    match listener_keys.of(name, key) {
        Some(class) if classes.contains(&class) => Ok(()),
        None | Some("") => {
            Err(format!("OAUTHBEARER needs a line {full_key}={}, {reason}", classes[0]))
        }
        Some(class) => Err(format!(
            "{full_key}={class}: it must be {}, since YAKt cannot run Java classes",
            classes[0]
        )),
    }
}

/// The TLS options of the JAAS entry for https addresses.
pub(super) fn read_tls_keys(
    listener_keys: &PerListenerKeys<'_>,
    entry: Option<&JaasEntry>,
) -> Result<Option<TlsKeys>, String> {
    let options = entry.into_iter().flat_map(JaasEntry::options);
    let options = options.filter(|(option, _)| option.starts_with("ssl."));
    let properties: BTreeMap<String, String> =
        options.map(|(option, value)| (option.to_owned(), value.to_owned())).collect();
    let keys = (!properties.is_empty())
        .then(|| TlsKeys::read(&PerListenerKeys::new(&properties, ""), false));
    let key = listener_keys.name_of(Mechanism::OauthBearer.name(), "sasl.jaas.config");
    keys.transpose().map_err(|reason| format!("{key}: {reason}"))
}

/// Parses the URL in this key.
pub(super) fn parse_endpoint(name: &str, url: &str) -> Result<OauthEndpoint, String> {
    OauthEndpoint::parse(url).ok_or_else(|| {
        format!(
            "{name} must be like https://host/path, http://host/path or file:/path, without a user"
        )
    })
}

impl OauthEndpoint {
    fn parse(url: &str) -> Option<Self> {
        if let Some(path) = url.strip_prefix("file:") {
            // file:/path and file:///path are the same.
            let path = path.strip_prefix("//").unwrap_or(path);
            return path.starts_with('/').then(|| Self::File(path.into()));
        }
        let uri: Uri = url.parse().ok()?;
        let is_http = matches!(uri.scheme_str(), Some("http" | "https"));
        let has_host = uri.host().is_some_and(|host| !host.is_empty());
        let has_user = uri.authority().is_some_and(|authority| authority.as_str().contains('@'));
        (is_http && has_host && !has_user).then_some(Self::Http(uri))
    }
}

/// For logs: a query may have a secret in it.
impl fmt::Display for OauthEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Http(uri) => {
                write!(
                    f,
                    "{}{}",
                    uri.authority().map_or("", |authority| authority.as_str()),
                    uri.path()
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_urls_are_parsed() {
        for (url, path) in [("file:/a/b", "/a/b"), ("file:///a/b", "/a/b")] {
            assert_eq!(OauthEndpoint::parse(url), Some(OauthEndpoint::File(path.into())));
        }
        for url in ["https://h/keys?a=b", "http://h:8080", "https://[::1]:1/"] {
            assert!(matches!(OauthEndpoint::parse(url), Some(OauthEndpoint::Http(_))), "{url}");
        }
        for url in ["", "h/keys", "ftp://h/", "https://", "file:a", "file://h/a", "https://a:b@h/"]
        {
            assert_eq!(OauthEndpoint::parse(url), None, "{url}");
        }
    }
}
