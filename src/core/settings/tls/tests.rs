use std::collections::BTreeMap;

use super::*;

/// The keys of a listener called CONTROLLER.
fn read_tls_keys(text: &str, is_sasl: bool) -> Result<TlsKeys, String> {
    let entries = text.lines().filter_map(|line| line.trim().split_once('='));
    let properties: BTreeMap<String, String> =
        entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    TlsKeys::read(&PerListenerKeys::new(&properties, "CONTROLLER"), is_sasl)
}

#[track_caller]
fn assert_rejected(text: &str, expected: &str) {
    let error = read_tls_keys(text, false).expect_err(text);
    assert!(error.starts_with(expected), "{text}: {error}");
}

#[test]
fn unset_keys_have_kafka_defaults() {
    let keys = read_tls_keys("", false).unwrap();
    assert_eq!(
        (keys.key_store, keys.trust_store, keys.client_auth),
        (None, None, ClientAuth::None)
    );
    assert!(keys.checks_host_name && keys.speaks_tls_12 && keys.speaks_tls_13);
    assert_eq!(keys.cipher_suites.len(), SUITES.len());
    assert_eq!((keys.rules.name_of("CN=a"), keys.notes.len()), (Some("CN=a".to_owned()), 0));
}

#[test]
fn store_is_a_file_or_inline_pem() {
    let keys = read_tls_keys(
        "listener.name.controller.ssl.keystore.location=/own.jks
        ssl.keystore.location=/other.jks
        ssl.keystore.type=jks
        ssl.keystore.password=secret
        ssl.key.password=
        ssl.truststore.certificates=PEM
        ssl.truststore.location=",
        false,
    );
    let keys = keys.unwrap();
    let key_store = keys.key_store.unwrap();
    assert_eq!(key_store.key, "listener.name.controller.ssl.keystore.location");
    assert_eq!(key_store.content, StoreLocation::File(PathBuf::from("/own.jks")));
    assert_eq!(
        (key_store.password, key_store.key_password),
        (Some(Secret(b"secret".to_vec())), Some(Secret(Vec::new())))
    );
    let trust_store = keys.trust_store.unwrap();
    assert_eq!(trust_store.key, "ssl.truststore.certificates");
    assert_eq!(
        (trust_store.content, trust_store.password),
        (StoreLocation::Text(Secret(b"PEM".to_vec())), None)
    );
}

#[test]
fn debug_output_hides_secrets() {
    let text = "ssl.keystore.key=hush\nssl.keystore.certificate.chain=hush\nssl.key.password=hush
        ssl.truststore.location=/t\nssl.truststore.password=hush";
    let debug_output = format!("{:?}", read_tls_keys(text, false).unwrap());
    assert!(
        debug_output.contains("ssl.key.password") && !debug_output.contains("hush"),
        "{debug_output}"
    );
}

#[test]
fn sasl_listener_needs_prefixed_client_auth_key() {
    let keys = read_tls_keys("ssl.client.auth=required", true).unwrap();
    assert_eq!(keys.client_auth, ClientAuth::None);
    assert_eq!(
        keys.notes,
        ["ssl.client.auth=required has no effect on a listener with SASL; set \
          listener.name.controller.ssl.client.auth instead"]
    );
    let keys = read_tls_keys("listener.name.controller.ssl.client.auth=requested", true).unwrap();
    assert_eq!((keys.client_auth, keys.notes.len()), (ClientAuth::Requested, 0));
    assert_eq!(
        read_tls_keys("ssl.client.auth=required", false).unwrap().client_auth,
        ClientAuth::Required
    );
    // Who somebody is, SASL says there.
    assert!(read_tls_keys("ssl.principal.mapping.rules=RULE:(?=a)/b/", true).is_ok());
}

#[test]
fn unsupported_protocols_and_suites_are_noted() {
    let keys = read_tls_keys(
        "ssl.enabled.protocols=TLSv1.2, TLSv1.1,TLSv1
        ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA,TLS_AES_128_GCM_SHA256
        ssl.endpoint.identification.algorithm=
        ssl.keymanager.algorithm=SunX509
        security.providers=a.b.C",
        false,
    );
    let keys = keys.unwrap();
    assert!(keys.speaks_tls_12 && !keys.speaks_tls_13 && !keys.checks_host_name);
    assert_eq!(keys.cipher_suites, ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]);
    assert_eq!(
        keys.notes,
        [
            "ssl.keymanager.algorithm, security.providers has an effect only in Java",
            "ssl.enabled.protocols=TLSv1.2, TLSv1.1,TLSv1: TLSv1.1, TLSv1 is not supported, only TLSv1.2 and TLSv1.3",
            "ssl.cipher.suites: not supported are TLS_RSA_WITH_AES_128_CBC_SHA, TLS_AES_128_GCM_SHA256"
        ]
    );
}

#[test]
fn invalid_value_error_names_the_key() {
    assert_rejected(
        "ssl.engine.factory.class=a.B",
        "ssl.engine.factory.class=a.B: it must be empty",
    );
    assert_rejected(
        "listener.name.controller.principal.builder.class=a.B",
        "listener.name.controller.principal.builder.class=a.B: it must be empty or org.apache.kafka.",
    );
    assert_rejected(
        "ssl.keystore.location=/a\nssl.keystore.type=BCFKS",
        "ssl.keystore.type=BCFKS: it must be PEM, PKCS12 or JKS; convert other stores",
    );
    assert_rejected(
        "ssl.keystore.key=a",
        "ssl.keystore.key: listener.name.controller.ssl.keystore.certificate.chain must",
    );
    assert_rejected(
        "ssl.truststore.location=/a\nssl.truststore.certificates=b",
        "ssl.truststore.location=/a: ssl.truststore.certificates is set as well; leave one of them out",
    );
    assert_rejected(
        "ssl.client.auth=yes",
        "ssl.client.auth=yes: it must be none, requested or required",
    );
    assert_rejected("ssl.client.auth=", "ssl.client.auth=: it must be none, requested or required");
    assert_rejected(
        "ssl.enabled.protocols=TLSv1.1",
        "ssl.enabled.protocols=TLSv1.1: it must have TLSv1.2 or TLSv1.3",
    );
    assert_rejected(
        "ssl.enabled.protocols=TLSv1.3\nssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA",
        "ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA: it must have one of TLS_AES_256_GCM_SHA384, TLS_AES_128",
    );
    assert_rejected(
        "ssl.endpoint.identification.algorithm=no",
        "ssl.endpoint.identification.algorithm=no: it must be https",
    );
    assert_rejected(
        "ssl.principal.mapping.rules=RULE:(?=a)/b/",
        "ssl.principal.mapping.rules=RULE:(?=a)/b/: its pattern (?=a) cannot be used: lookahead",
    );
    assert_rejected("ssl.allow.dn.changes=1", "ssl.allow.dn.changes=1: it must be true or false");
    // A type without a store is nobody's mistake.
    assert!(read_tls_keys("ssl.truststore.type=BCFKS", false).is_ok());
}
