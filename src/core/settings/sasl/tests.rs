use super::*;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

const VALIDATOR: &str = "@oauthbearer.sasl.server.callback.handler.class=\
    org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler";

/// What `key=value` lines say to the listener CONTROLLER; `@` in front of a key stands for its prefix, and PLAIN
/// and SCRAM in a value for the login module.
fn read_sasl_keys(lines: &[&str], is_outbound: bool) -> Result<SaslKeys, String> {
    let properties = lines.iter().map(|line| {
        let (key, value) = line.split_once('=').expect("key=value");
        let value = value.replace("PLAIN!", PLAIN).replace("SCRAM!", SCRAM);
        (key.replace('@', "listener.name.controller."), value)
    });
    SaslKeys::read(&PerListenerKeys::new(&properties.collect(), "CONTROLLER"), is_outbound)
}

#[test]
fn listener_and_mechanism_keys_are_read() {
    let keys = read_sasl_keys(
        &[
            "sasl.enabled.mechanisms=GSSAPI",
            "@sasl.enabled.mechanisms=PLAIN, SCRAM-SHA-512,PLAIN",
            "@plain.sasl.jaas.config=PLAIN! username=c password=p user_c=p user_b='q r';",
            "@scram-sha-512.sasl.jaas.config=SCRAM! username=c password=s;",
            "@plain.connections.max.reauth.ms=5000",
            "connections.max.reauth.ms=9000",
            "sasl.mechanism.controller.protocol=SCRAM-SHA-512",
            "connection.failed.authentication.delay.ms=0",
            "@sasl.server.max.receive.size=1000",
        ],
        true,
    );
    let keys = keys.expect("valid");
    let user = |username: &str, password: &str| LoginCredentials {
        username: username.to_owned(),
        password: password.as_bytes().to_vec().into(),
    };
    let mechanisms: Vec<_> =
        keys.enabled.iter().map(|enabled_mechanism| enabled_mechanism.mechanism).collect();
    assert_eq!(mechanisms, [Mechanism::Plain, Mechanism::ScramSha512]);
    let plain_mechanism = keys.of(Mechanism::Plain).expect("enabled");
    assert_eq!(plain_mechanism.own, Some(user("c", "p")));
    assert_eq!(plain_mechanism.users.keys().collect::<Vec<_>>(), ["b", "c"]);
    assert_eq!(plain_mechanism.users["b"].0, b"q r");
    let scram = keys.of(Mechanism::ScramSha512).expect("enabled");
    assert_eq!(
        (plain_mechanism.connections_max_reauth_ms, scram.connections_max_reauth_ms),
        (5000, 9000)
    );
    let Some(OutboundLogin::Password(mechanism, login)) = &keys.outbound else {
        panic!("a password")
    };
    assert_eq!((*mechanism, login), (Mechanism::ScramSha512, &user("c", "s")));
    assert_eq!(keys.connection_failed_authentication_delay_ms, 0);
    assert_eq!(keys.sasl_server_max_receive_size, 1000);
    assert!(keys.notes.is_empty() && keys.of(Mechanism::ScramSha256).is_none());
    let debug_output = format!("{keys:?}");
    assert!(
        !debug_output.contains("q r") && !debug_output.contains(&format!("{:?}", b"q r")),
        "{debug_output}"
    );
}

#[test]
fn unset_keys_have_kafka_defaults() {
    let keys = read_sasl_keys(&["sasl.enabled.mechanisms=SCRAM-SHA-256"], false).expect("valid");
    let scram = keys.of(Mechanism::ScramSha256).expect("enabled");
    assert_eq!((scram.connections_max_reauth_ms, &scram.own), (0, &None));
    assert!(keys.outbound.is_none());
    assert_eq!(keys.connection_failed_authentication_delay_ms, 100);
    assert_eq!(keys.sasl_server_max_receive_size, 524_288);
}

#[test]
fn invalid_configuration_error_names_the_fix() {
    let enabled_line = "sasl.enabled.mechanisms=PLAIN";
    let entry = "@plain.sasl.jaas.config=PLAIN! username=c password=p user_c=p;";
    let scram = "@scram-sha-256.sasl.jaas.config=SCRAM! username=c password=p;";
    for (lines, expected) in [
        (&[][..], "listener.name.controller.sasl.enabled.mechanisms is not set: GSSAPI (Kerberos)"),
        (
            &["sasl.enabled.mechanisms=PLAIN,GSSAPI"],
            "sasl.enabled.mechanisms=PLAIN,GSSAPI: GSSAPI (Kerberos)",
        ),
        (&["@sasl.enabled.mechanisms=plain"], "plain must be written PLAIN"),
        (
            &["sasl.enabled.mechanisms=DIGEST-MD5"],
            "YAKt does not support DIGEST-MD5; it supports PLAIN",
        ),
        (&["sasl.enabled.mechanisms="], "sasl.enabled.mechanisms is empty"),
        (
            &[enabled_line],
            "PLAIN needs a line listener.name.controller.plain.sasl.jaas.config=org.apache",
        ),
        (
            &[enabled_line, "sasl.jaas.config=PLAIN! user_a=secret;"],
            "sasl.jaas.config has no effect on this listener; its name must be \
             listener.name.controller.plain.sasl.jaas.config",
        ),
        (
            &[enabled_line, "plain.sasl.jaas.config=PLAIN! user_a=secret;"],
            "plain.sasl.jaas.config has no effect",
        ),
        (
            &[enabled_line, "@sasl.jaas.config=PLAIN! user_a=secret;"],
            "controller.sasl.jaas.config has no effect",
        ),
        (
            &[
                enabled_line,
                "listener.name.CONTROLLER.PLAIN.sasl.jaas.config=PLAIN! user_a=secret;",
            ],
            "listener.name.CONTROLLER.PLAIN.sasl.jaas.config has no effect",
        ),
        (
            &["sasl.enabled.mechanisms=SCRAM-SHA-256", "@scram-sha256.sasl.jaas.config=SCRAM!;"],
            "listener.name.controller.scram-sha256.sasl.jaas.config has no effect",
        ),
        (
            &[enabled_line, "@plain.sasl.jaas.config=PLAIN! user_a=se#cret;"],
            "config: its option 2 cannot",
        ),
        (
            &[enabled_line, "@plain.sasl.jaas.config=SCRAM! user_a=secret;"],
            "its module must be org.apache",
        ),
        (
            &[enabled_line, "@plain.sasl.jaas.config=PLAIN! user_a='';"],
            "must have a name and a password",
        ),
        (
            &[enabled_line, entry, "@plain.sasl.server.callback.handler.class=io.strimzi.X"],
            "controller.plain.sasl.server.callback.handler.class=io.strimzi.X: it must be empty",
        ),
        (
            &[enabled_line, entry, "principal.builder.class=a.B"],
            "principal.builder.class=a.B: it must be empty",
        ),
        (
            &[enabled_line, entry],
            "sasl.mechanism.controller.protocol is not set: GSSAPI (Kerberos)",
        ),
        (
            &[enabled_line, entry, "sasl.mechanism.controller.protocol=Plain"],
            "sasl.mechanism.controller.protocol=Plain: Plain must be written PLAIN",
        ),
        (
            &[enabled_line, entry, "sasl.mechanism.controller.protocol=SCRAM-SHA-256"],
            "SCRAM-SHA-256 needs a line listener.name.controller.scram-sha-256.sasl.jaas.config=",
        ),
        (
            &[
                "sasl.enabled.mechanisms=SCRAM-SHA-256",
                "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
                "@scram-sha-256.sasl.jaas.config=SCRAM! username=c;",
            ],
            "it must have username=\"...\" and password=\"...\"",
        ),
        (
            &[
                "sasl.enabled.mechanisms=SCRAM-SHA-256",
                "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
                "@scram-sha-256.sasl.jaas.config=SCRAM! username=c password=p tokenauth=true;",
            ],
            "tokenauth must not be set",
        ),
        (
            &[
                "sasl.enabled.mechanisms=SCRAM-SHA-256",
                "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
                scram,
                "@scram-sha-256.sasl.login.callback.handler.class=a.B",
            ],
            "scram-sha-256.sasl.login.callback.handler.class=a.B: it must be empty",
        ),
        (
            &[enabled_line, entry, "@plain.connections.max.reauth.ms=soon"],
            "reauth.ms=soon: it must be a",
        ),
        (
            &[
                enabled_line,
                entry,
                "connections.max.idle.ms=50",
                "connection.failed.authentication.delay.ms=50",
                "sasl.mechanism.controller.protocol=PLAIN",
            ],
            "delay.ms=50: it must be a whole number from 0 to 49",
        ),
    ] {
        let error = read_sasl_keys(lines, true).expect_err(expected);
        assert!(error.contains(expected), "{lines:?}: {error}");
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn outbound_oauth_login_is_read_and_validated() {
    let entry = "@oauthbearer.sasl.jaas.config=\
                 org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=c \
                 clientSecret=secret;";
    let handler = "@oauthbearer.sasl.login.callback.handler.class=\
                   org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
    let common_lines = [
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "sasl.mechanism.controller.protocol=OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url=https://h/keys",
        "sasl.oauthbearer.expected.issuer=i",
        "sasl.oauthbearer.expected.audience=a",
        VALIDATOR,
    ];
    let read_with_lines =
        |extra_lines: &[&str]| read_sasl_keys(&[&common_lines[..], extra_lines].concat(), true);
    let url = "@oauthbearer.sasl.oauthbearer.token.endpoint.url=https://h/token?a=secret";
    let keys =
        read_with_lines(&[entry, handler, url, "sasl.login.retry.backoff.ms=7"]).expect("valid");
    let Some(OutboundLogin::Token(client_keys)) = &keys.outbound else { panic!("a token") };
    assert_eq!(client_keys.token_endpoint_url.to_string(), "h/token");
    assert_eq!((client_keys.sasl_login_retry_backoff_ms, client_keys.scope.as_deref()), (7, None));
    assert!(keys.notes.is_empty());
    let class = "sasl.oauthbearer.jwt.retriever.class";
    let retriever =
        format!("{class}=org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever");
    let file = "sasl.oauthbearer.token.endpoint.url=file:/token";
    let file_retriever =
        format!("{class}=org.apache.kafka.common.security.oauthbearer.FileJwtRetriever");
    for extra_lines in [&[entry, handler, file][..], &[entry, handler, file, &file_retriever]] {
        assert!(read_with_lines(extra_lines).is_ok(), "{extra_lines:?}");
    }
    for (extra_lines, expected) in [
        (
            &[handler, url][..],
            "OAUTHBEARER needs a line listener.name.controller.oauthbearer.sasl.j",
        ),
        (&[entry, url], "since without it Kafka creates tokens without a signature"),
        (&[entry, handler], "needs listener.name.controller.sasl.oauthbearer.token.endpoint.url"),
        (&[entry, handler, url, &retriever], "YAKt does not sign assertions"),
        (
            &[entry, handler, url, &file_retriever],
            "FileJwtRetriever: it must be one of Kafka's classes",
        ),
        (&[entry, handler, url, "sasl.oauthbearer.jwt.retriever.class=a.B"], "=a.B: it must be"),
        (
            &[&entry.replace("clientSecret=secret", ""), handler, url],
            "sasl.oauthbearer.client.credentials.client.id and",
        ),
    ] {
        let error = read_with_lines(extra_lines).expect_err(expected);
        assert!(error.contains(expected) && !error.contains("secret\""), "{error}");
    }
}

#[test]
fn mismatched_inter_controller_sasl_config_produces_warning() {
    let outbound_mechanism = "sasl.mechanism.controller.protocol=PLAIN";
    let note = |lines: &[&str]| read_sasl_keys(lines, true).expect("valid").notes.concat();
    let entry = "@plain.sasl.jaas.config=PLAIN! username=c password=p;";
    let missing_user_note = note(&["sasl.enabled.mechanisms=PLAIN", outbound_mechanism, entry]);
    assert!(
        missing_user_note.contains("has no user_c with the password of username=\"c\""),
        "{missing_user_note}"
    );
    let other_mechanism_note =
        note(&["@sasl.enabled.mechanisms=SCRAM-SHA-256", outbound_mechanism, entry]);
    assert!(
        other_mechanism_note
            .contains("listener.name.controller.sasl.enabled.mechanisms does not contain it"),
        "{other_mechanism_note}"
    );
}

#[test]
fn oauth_validation_keys_are_read() {
    let keys = read_sasl_keys(
        &[
            "sasl.enabled.mechanisms=OAUTHBEARER",
            VALIDATOR,
            "@oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
             required ssl.truststore.location='/t' ssl.truststore.password=secret;",
            "sasl.oauthbearer.jwks.endpoint.url=https://h/keys",
            "@sasl.oauthbearer.expected.audience=a, b",
            "@oauthbearer.sasl.oauthbearer.expected.issuer=i",
            "sasl.oauthbearer.clock.skew.seconds=5",
        ],
        false,
    );
    let keys = keys.expect("valid");
    let oauth = keys
        .of(Mechanism::OauthBearer)
        .and_then(|enabled_mechanism| enabled_mechanism.oauth.as_ref())
        .expect("there");
    assert_eq!((oauth.expected_audience.join("+").as_str(), oauth.clock_skew_seconds), ("a+b", 5));
    assert_eq!(
        (oauth.expected_issuer.as_deref(), oauth.sub_claim_name.as_str()),
        (Some("i"), "sub")
    );
    assert_eq!(oauth.jwks_endpoint_refresh_ms, 3_600_000);
    let trust_store = oauth.tls.as_ref().and_then(|tls| tls.trust_store.as_ref()).expect("a store");
    assert_eq!(
        trust_store.password.as_ref().map(|password| password.0.as_slice()),
        Some(&b"secret"[..])
    );
    assert!(!format!("{keys:?}").contains("secret"));
}

/// CVE-2026-110952: without them a token of any other tenant of the same provider gets in.
#[test]
fn unverified_issuer_or_audience_needs_opt_in() {
    let validate = |extra_lines: &[&str]| {
        let common_lines = [
            "sasl.enabled.mechanisms=OAUTHBEARER",
            VALIDATOR,
            "sasl.oauthbearer.jwks.endpoint.url=https://h/keys",
        ];
        read_sasl_keys(&[&common_lines[..], extra_lines].concat(), false).map(|_| ())
    };
    let issuer = "sasl.oauthbearer.expected.issuer=i";
    let audience = "@sasl.oauthbearer.expected.audience=a";
    let any_issuer = "sasl.oauthbearer.allow.unverified.issuer=TRUE";
    let any_audience = "@oauthbearer.sasl.oauthbearer.allow.unverified.audience=true";
    for lines in [[issuer, audience], [any_issuer, audience], [issuer, any_audience]] {
        assert_eq!(validate(&lines), Ok(()), "{lines:?}");
    }
    for (lines, expected) in [
        (&[][..], "needs a line sasl.oauthbearer.expected.issuer=... with the claim iss"),
        (&[issuer], "needs a line sasl.oauthbearer.expected.audience=... with the claim aud"),
        (&[audience], "write sasl.oauthbearer.allow.unverified.issuer=true"),
        (&[audience, "sasl.oauthbearer.allow.unverified.issuer=false"], "expected.issuer=..."),
        (&[audience, "sasl.oauthbearer.allow.unverified.issuer=yes"], "it must be true or false"),
        (
            &[issuer, audience, "sasl.oauthbearer.jwt.validator.class=a.Strict"],
            "=a.Strict: it must",
        ),
    ] {
        let error = validate(lines).expect_err(expected);
        assert!(error.contains(expected), "{lines:?}: {error}");
    }
}
