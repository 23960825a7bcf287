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

const fn key(name: &'static str, default: &'static str, description: &'static str) -> SecurityKey {
    SecurityKey { name, default, about: description }
}

/// All of them, in the order in which an operator needs them.
#[rustfmt::skip]
pub static SECURITY_KEYS: &[SecurityKey] = &[
    key("ssl.keystore.type", "", "PEM, PKCS12 or JKS; the file's first bytes decide"),
    key("ssl.keystore.location", "", "file with this node's private key and certificates"),
    key("ssl.keystore.password", "", "password of the key store; PEM has none"),
    key("ssl.keystore.key", "", "the private key itself as PEM, instead of a file"),
    key("ssl.keystore.certificate.chain", "", "the certificates for ssl.keystore.key as PEM"),
    key("ssl.key.password", "", "password of the private key"),
    key("ssl.truststore.type", "", "PEM, PKCS12 or JKS; the file's first bytes decide"),
    key("ssl.truststore.location", "", "file with the CA certificates that are trusted"),
    key("ssl.truststore.password", "", "password of the trust store; PEM has none"),
    key("ssl.truststore.certificates", "", "the CA certificates themselves as PEM, instead of a file"),
    key("ssl.client.auth", "none", "whether clients need a certificate: none, requested or required; on a SASL listener only with listener.name"),
    key("ssl.endpoint.identification.algorithm", "https", "https: a server's certificate must be for its host name; empty: no check"),
    key("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", "TLS versions; others are ignored"),
    key("ssl.cipher.suites", "", "allowed cipher suites; unset: all that YAKt has"),
    key("ssl.principal.mapping.rules", "DEFAULT", "how the subject of a certificate becomes a principal"),
    key("ssl.allow.dn.changes", "false", "whether a renewed certificate may have another subject"),
    key("ssl.allow.san.changes", "false", "whether a renewed certificate may lack host names of the old one"),
    key("ssl.engine.factory.class", "", "must be empty: YAKt cannot run Java classes"),
    key("principal.builder.class", "", "must be empty or Kafka's default; with certificates or SCRAM also Strimzi's OAuthKafkaPrincipalBuilder"),

    key("sasl.enabled.mechanisms", "GSSAPI", "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER; must be set, since GSSAPI is not supported"),
    key("sasl.mechanism.controller.protocol", "GSSAPI", "mechanism by which this node logs in to other controllers; must be set"),
    key("sasl.jaas.config", "", "login module with user and password, as listener.name.NAME.MECHANISM.sasl.jaas.config"),
    key("sasl.login.class", "", "must be empty: YAKt cannot run Java classes"),
    key("sasl.login.callback.handler.class", "", "for OAUTHBEARER OAuthBearerLoginCallbackHandler; otherwise empty"),
    key("sasl.server.callback.handler.class", "", "for OAUTHBEARER OAuthBearerValidatorCallbackHandler; otherwise empty"),
    key("sasl.server.max.receive.size", "524288", "longest request in bytes before a client is authenticated"),
    key("connections.max.reauth.ms", "0", "clients must authenticate again after this time; 0: never"),
    key("connection.failed.authentication.delay.ms", "100", "delay of the response to a failed authentication"),
    key("sasl.login.retry.backoff.ms", "100", "first delay before the identity provider is asked for a token again"),
    key("sasl.login.retry.backoff.max.ms", "10000", "longest delay before it is asked again"),

    key("sasl.oauthbearer.jwks.endpoint.url", "", "where the keys are that tokens are signed with: https, http or file"),
    key("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000", "how often these keys are fetched"),
    key("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100", "first delay after a failure"),
    key("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000", "longest delay after failures"),
    key("sasl.oauthbearer.expected.issuer", "", "required claim iss of tokens"),
    key("sasl.oauthbearer.expected.audience", "", "required claim aud of tokens: one of these"),
    key("sasl.oauthbearer.allow.unverified.issuer", "false", "accept any issuer"),
    key("sasl.oauthbearer.allow.unverified.audience", "false", "accept any audience"),
    key("sasl.oauthbearer.clock.skew.seconds", "30", "allowed difference from the issuer's clock"),
    key("sasl.oauthbearer.scope.claim.name", "scope", "name of the claim with the scopes"),
    key("sasl.oauthbearer.sub.claim.name", "sub", "name of the claim with the user"),
    key("sasl.oauthbearer.jwt.validator.class", "", "must be empty or one of Kafka's"),
    key("sasl.oauthbearer.jwt.retriever.class", "", "must be empty or one of Kafka's"),
    key("sasl.oauthbearer.token.endpoint.url", "", "where this node gets its token: https, http or file"),
    key("sasl.oauthbearer.client.credentials.client.id", "", "this node's name at the identity provider"),
    key("sasl.oauthbearer.client.credentials.client.secret", "", "its secret"),
    key("sasl.oauthbearer.header.urlencode", "false", "send both URL-encoded, as RFC 6749 requires"),
    key("sasl.oauthbearer.scope", "", "scope to ask for"),
    key("sasl.oauthbearer.assertion.file", "", "file with a signed assertion, instead of a secret"),
    key("sasl.oauthbearer.assertion.claim.iss", "", "not supported: YAKt signs no assertions"),
];
