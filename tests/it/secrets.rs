//! Credentials go only where they are needed. They do not appear in a node's log, even at the most verbose level, are
//! not served over HTTP, and are not in the report of a fault.

use std::os::unix::fs::PermissionsExt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kafka_protocol::messages::{CreateDelegationTokenRequest, RenewDelegationTokenRequest};
use testkit::node::Node;
use yakt_core::rules::access::derive_scram_keys::ScramHash;

use super::requests;
use crate::binary::{start_standalone, yakt_command};

const SECRET_KEY: &str = "the-secret-key-of-tokens";
const SALT: &str = "the-salt-of-alice";
const SALTED_PASSWORD: &str = "the-salted-password-of-alice";
const KEYSTORE_PASSWORD: &str = "the-password-of-a-keystore";

#[test]
fn no_secret_is_logged_or_reported() {
    let directory = tempfile::tempdir().unwrap();
    let key = format!("delegation.token.secret.key={SECRET_KEY}");
    let node = start_standalone(directory.path(), "trace", &key);
    let (salt, salted_password) = (SALT.as_bytes().to_vec(), SALTED_PASSWORD.as_bytes());
    let credential = ScramHash::Sha256.credential("alice", salt, salted_password, 4096);
    let hmac = write_secrets(&node);

    let mut responses = node.http_get("/v1/deltas?after=-1");
    assert!(responses.contains("alice") && responses.contains("SCRAM-SHA-256"), "{responses}");
    assert!(
        responses.contains("ssl.keystore.password") && responses.contains("User:carol"),
        "{responses}"
    );
    for path in ["/v1/cluster", "/v1/brokers", "/v1/quorum", "/metrics"] {
        responses.push_str(&node.http_get(path));
    }
    // Only principals that may write may read the contents of the log.
    let response = node.http_request("POST", "/v1/snapshots", "");
    let id = response
        .split("\"id\":\"")
        .nth(1)
        .and_then(|remaining_text| remaining_text.split('"').next())
        .expect("an id");
    let snapshot = format!("/v1/snapshots/{id}");
    assert!(node.http_get(&snapshot).contains(KEYSTORE_PASSWORD));
    let mut log = node.stop();
    assert!(log.contains("DEBUG"), "everything is logged");
    let node =
        start_standalone(directory.path(), "trace", &format!("{key}\nyakt.http.writes=false"));
    let refused_response = node.http_request("GET", &snapshot, "");
    assert!(refused_response.starts_with("HTTP/1.1 403"), "{refused_response}");
    responses.push_str(&refused_response);
    log.push_str(&node.stop());

    let secrets = [
        ("the secret key", SECRET_KEY.as_bytes()),
        ("a salt", SALT.as_bytes()),
        ("a salted password", SALTED_PASSWORD.as_bytes()),
        ("a stored key", &credential.stored_key.0),
        ("a server key", &credential.server_key.0),
        ("a token's HMAC", &hmac),
        ("a keystore's password", KEYSTORE_PASSWORD.as_bytes()),
    ];
    for (label, secret) in secrets {
        for encoded_secret in text_encodings(secret) {
            assert!(!log.contains(&encoded_secret), "{label} is in the log: {encoded_secret}");
            assert!(!responses.contains(&encoded_secret), "{label} is told: {encoded_secret}");
        }
    }
}

#[test]
fn report_has_all_parts_and_no_secret() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let [voter, admin, http] = [(); 3].map(|()| crate::ports::free_address());
    let login = |password: &str| {
        format!(
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=a password={password} user_a=PLANTED1;"
        )
    };
    std::fs::write(root.join("vault"), "key=PLANTED2\n").unwrap();
    let client = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={}\n",
        login("PLANTED1")
    );
    std::fs::write(root.join("client"), client).unwrap();
    let keys = format!(
        "listeners=CONTROLLER://{voter},ADMIN://{admin}\ncontroller.quorum.voters=3000@{voter}\n\
         yakt.http.listeners=http://{http}\ncontroller.listener.names=CONTROLLER,ADMIN\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,ADMIN:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
         listener.name.admin.plain.sasl.jaas.config={}\ndelegation.token.secret.key={SECRET_KEY}\n\
         config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
         ssl.key.password=${{file:vault:key}}\nsasl.oauthbearer.token.endpoint.url=https://a:PLANTED3@idp.invalid/\n\
         plugin.token=PLANTED4\nPLANTED5\nnum.partitions=7",
        login("PLANTED6")
    );
    let node = start_standalone(root, "info", &keys);
    let hmac = write_secrets(&node);
    for (key, value) in [("plugin.dynamic", "PLANTED7"), ("log.retention.ms", "4711")] {
        let request = requests::set_config_request(requests::BROKER, "", key, value);
        assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
    }
    // Returns the report, and the warnings.
    let report = |args: &[&str]| {
        let mut command = yakt_command(root, &["report", "-o", "report"]);
        command
            .args(args)
            .env("KAFKA_SSL_TRUSTSTORE_PASSWORD", "PLANTED8")
            .env("OTHER", "PLANTED9");
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let path = root.join("report");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        let secrets =
            ["PLANTED", SECRET_KEY, SALT, SALTED_PASSWORD, KEYSTORE_PASSWORD].map(str::as_bytes);
        for secret in secrets.into_iter().chain([&*hmac]).flat_map(text_encodings) {
            assert!(!text.contains(&secret), "{secret} is in {text}");
        }
        (text, String::from_utf8(output.stderr).unwrap())
    };
    let version = concat!("\nyakt ", env!("CARGO_PKG_VERSION"), " (commit ");
    let from_file = [version, "\nnum.partitions=7\n", "\nssl.truststore.password=[hidden]\n"];
    let from_node = [
        "node 3000 leads",
        r#""high_watermark""#,
        "\nlog.retention.ms=4711\n",
        "\nyakt_build_info{",
    ];

    let (text, warnings) = report(&["node.properties"]);
    assert!(from_file.iter().chain(&from_node).all(|part| text.contains(part)), "{text}");
    assert_eq!(warnings, "");
    for args in [&[&*admin, "--command-config", "client"][..], &[&http]] {
        let (text, warnings) = report(args);
        assert!(from_node.iter().all(|part| text.contains(part)), "{text}{warnings}");
        assert!(warnings.contains("lacks Configuration: name the properties file"), "{warnings}");
    }
    let output =
        yakt_command(root, &["report", "node.properties", "-o", "vault"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "no file is replaced");

    node.stop();
    let (text, warnings) = report(&["node.properties"]);
    assert!(from_file.iter().all(|part| text.contains(part)), "{text}");
    assert!(
        text.contains("== Status ==\nNot available.") && warnings.contains("Metrics"),
        "{text}{warnings}"
    );
    // The error for this file quotes the password.
    std::fs::write(
        root.join("invalid"),
        "controller.quorum.bootstrap.servers=127.0.0.1:0\\\nssl.key.password=PLANTED\n",
    )
    .unwrap();
    assert!(report(&["invalid"]).0.contains("\ncontroller.quorum.bootstrap.servers=[hidden]\n"));
}

/// The ways in which bytes come into a text.
fn text_encodings(bytes: &[u8]) -> [String; 4] {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let list = format!("{bytes:?}");
    let list = list.trim_matches(['[', ']']).to_owned();
    [bytes.escape_ascii().to_string(), hex, list, STANDARD.encode(bytes)]
}

/// Hands it every secret there is; gives the HMAC of a token.
fn write_secrets(node: &Node) -> Bytes {
    let request =
        requests::set_password_request("alice", SALT.as_bytes(), SALTED_PASSWORD.as_bytes());
    assert_eq!(node.send_request(&request, 0).results[0].error_code, 0);

    let fields =
        r#"{"type": "metadata", "name": "RegisterBrokerRecord", "fields": {"brokerId": 7}}"#;
    assert!(node.http_request("POST", "/register_broker", fields).contains("internalUUID"));
    let (kind, key) = (requests::BROKER, "ssl.keystore.password");
    let request = requests::set_config_request(kind, "7", key, KEYSTORE_PASSWORD);
    assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);

    let token = node.forward_request(&CreateDelegationTokenRequest::default(), 3, "carol");
    assert_eq!((token.error_code, token.hmac.len()), (0, 64));
    let renewal = RenewDelegationTokenRequest::default().with_hmac(token.hmac.clone());
    assert_eq!(node.forward_request(&renewal, 2, "carol").error_code, 0);
    token.hmac
}
