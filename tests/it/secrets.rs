//! Credentials go only where they are needed. They do not appear in a node's log, even at the most verbose level, and
//! are not served over HTTP.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kafka_protocol::messages::{CreateDelegationTokenRequest, RenewDelegationTokenRequest};
use testkit::node::Node;
use yakt::rules::derive_scram_keys::ScramHash;

use super::requests;
use crate::binary::start_standalone;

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
