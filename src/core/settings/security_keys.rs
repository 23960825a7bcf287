//! Kafka's keys for TLS and authentication, with their defaults, for `yakt run --help` and the manual.
//!
//! They can differ between listeners. [`super::tls`] and [`super::sasl`] read them.

/// A key for TLS or authentication.
pub struct SecurityKey {
    /// The name without `listener.name.NAME.`
    pub name: &'static str,
    /// The value if it is not set; empty if there is none.
    pub default: &'static str,
    /// A description in one line.
    pub about: &'static str,
}

const fn security_key(
    name: &'static str,
    default: &'static str,
    description: &'static str,
) -> SecurityKey {
    SecurityKey { name, default, about: description }
}

/// All of them, in the order in which an operator needs them.
#[rustfmt::skip]
pub static SECURITY_KEYS: &[SecurityKey] = &[
    security_key("ssl.keystore.type", "", "PEM, PKCS12 or JKS; the file's first bytes decide"),
    security_key("ssl.keystore.location", "", "file with this node's private key and certificates"),
    security_key("ssl.keystore.password", "", "password of the key store; PEM has none"),
    security_key("ssl.keystore.key", "", "the private key itself as PEM, instead of a file"),
    security_key("ssl.keystore.certificate.chain", "", "the certificates for ssl.keystore.key as PEM"),
    security_key("ssl.key.password", "", "password of the private key"),
    security_key("ssl.truststore.type", "", "PEM, PKCS12 or JKS; the file's first bytes decide"),
    security_key("ssl.truststore.location", "", "file with the CA certificates that are trusted"),
    security_key("ssl.truststore.password", "", "password of the trust store; PEM has none"),
    security_key("ssl.truststore.certificates", "", "the CA certificates themselves as PEM, instead of a file"),
    security_key("ssl.client.auth", "none", "whether clients need a certificate: none, requested or required; on a SASL listener only with listener.name"),
    security_key("ssl.endpoint.identification.algorithm", "https", "https: a server's certificate must be for its host name; empty: no check"),
    security_key("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", "TLS versions; others are ignored"),
    security_key("ssl.cipher.suites", "", "allowed cipher suites; unset: all that YAKt has"),
    security_key("ssl.principal.mapping.rules", "DEFAULT", "how the subject of a certificate becomes a principal"),
    security_key("ssl.allow.dn.changes", "false", "whether a renewed certificate may have another subject"),
    security_key("ssl.allow.san.changes", "false", "whether a renewed certificate may lack host names of the old one"),
    security_key("ssl.engine.factory.class", "", "must be empty: YAKt cannot run Java classes"),
    security_key("principal.builder.class", "", "must be empty or Kafka's default; with certificates or SCRAM also Strimzi's OAuthKafkaPrincipalBuilder"),

    security_key("sasl.enabled.mechanisms", "GSSAPI", "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER; must be set, since GSSAPI is not supported"),
    security_key("sasl.mechanism.controller.protocol", "GSSAPI", "mechanism by which this node logs in to other controllers; must be set"),
    security_key("sasl.jaas.config", "", "login module with user and password, as listener.name.NAME.MECHANISM.sasl.jaas.config"),
    security_key("sasl.login.class", "", "must be empty: YAKt cannot run Java classes"),
    security_key("sasl.login.callback.handler.class", "", "for OAUTHBEARER OAuthBearerLoginCallbackHandler; otherwise empty"),
    security_key("sasl.server.callback.handler.class", "", "for OAUTHBEARER OAuthBearerValidatorCallbackHandler; otherwise empty"),
    security_key("sasl.server.max.receive.size", "524288", "longest request in bytes before a client is authenticated"),
    security_key("connections.max.reauth.ms", "0", "clients must authenticate again after this time; 0: never"),
    security_key("connection.failed.authentication.delay.ms", "100", "delay of the response to a failed authentication"),
    security_key("sasl.login.retry.backoff.ms", "100", "first delay before the identity provider is asked for a token again"),
    security_key("sasl.login.retry.backoff.max.ms", "10000", "longest delay before it is asked again"),

    security_key("sasl.oauthbearer.jwks.endpoint.url", "", "where the keys are that tokens are signed with: https, http or file"),
    security_key("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000", "how often these keys are fetched"),
    security_key("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100", "first delay after a failure"),
    security_key("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000", "longest delay after failures"),
    security_key("sasl.oauthbearer.expected.issuer", "", "required claim iss of tokens"),
    security_key("sasl.oauthbearer.expected.audience", "", "required claim aud of tokens: one of these"),
    security_key("sasl.oauthbearer.allow.unverified.issuer", "false", "accept any issuer"),
    security_key("sasl.oauthbearer.allow.unverified.audience", "false", "accept any audience"),
    security_key("sasl.oauthbearer.clock.skew.seconds", "30", "allowed difference from the issuer's clock"),
    security_key("sasl.oauthbearer.scope.claim.name", "scope", "name of the claim with the scopes"),
    security_key("sasl.oauthbearer.sub.claim.name", "sub", "name of the claim with the user"),
    security_key("sasl.oauthbearer.jwt.validator.class", "", "must be empty or one of Kafka's"),
    security_key("sasl.oauthbearer.jwt.retriever.class", "", "must be empty or one of Kafka's"),
    security_key("sasl.oauthbearer.token.endpoint.url", "", "where this node gets its token: https, http or file"),
    security_key("sasl.oauthbearer.client.credentials.client.id", "", "this node's name at the identity provider"),
    security_key("sasl.oauthbearer.client.credentials.client.secret", "", "its secret"),
    security_key("sasl.oauthbearer.header.urlencode", "false", "send both URL-encoded, as RFC 6749 requires"),
    security_key("sasl.oauthbearer.scope", "", "scope to ask for"),
    security_key("sasl.oauthbearer.assertion.file", "", "file with a signed assertion, instead of a secret"),
    security_key("sasl.oauthbearer.assertion.claim.iss", "", "not supported: YAKt signs no assertions"),
];
