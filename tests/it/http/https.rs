//! Tests HTTPS with curl as the client.

use std::fs;
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::Instant;
use yakt::internals::http;
use yakt::internals::security::ConnectionSecurity;
use yakt_core::rules::access::authorize::AclOperation;
use yakt_core::settings::Settings;

use super::client::{Client, TIMEOUT};
use super::node::{Node, leader_context};
use super::users_fixture::{AUTHORIZED, allow_operation, set_password, settings_from_lines};

/// A folder with an authority (`ca.pem`), this node (`node.pem`, and `next.pem` until 2041) and a client called `carol`.
pub(crate) fn create_certificates() -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let params = |name: &str, addresses: &[&str]| {
        let addresses: Vec<String> =
            addresses.iter().map(|address| (*address).to_owned()).collect();
        let mut params = CertificateParams::new(addresses).expect("names");
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let key = KeyPair::generate().expect("a key");
    let mut authority = params("authority", &[]);
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let pem = authority.self_signed(&key).expect("a certificate").pem();
    fs::write(folder.path().join("ca.pem"), pem).expect("it is written");
    let issuer = Issuer::new(authority, key);
    for (file, name, addresses) in [
        ("node", "node", ["127.0.0.1"].as_slice()),
        ("next", "node", &["127.0.0.1"]),
        ("carol", "carol", &[]),
    ] {
        let key = KeyPair::generate().expect("a key");
        let mut params = params(name, addresses);
        if file == "next" {
            params.not_after = rcgen::date_time_ymd(2041, 1, 1);
        }
        let signed_certificate = params.signed_by(&key, &issuer).expect("a certificate");
        let bundle = format!("{}{}", key.serialize_pem(), signed_certificate.pem());
        fs::write(folder.path().join(format!("{file}.pem")), bundle).expect("it is written");
    }
    folder
}

/// A node that also listens by https, not on what counts as loopback, and takes certificates there.
async fn start_https_node(folder: &TempDir, lines: &str) -> Node {
    let lines = format!("listener.name.https.ssl.client.auth=requested\n{lines}");
    Node::with_settings(|config| *config = https_settings(folder, &lines)).await
}

fn https_settings(folder: &TempDir, lines: &str) -> Settings {
    let path = folder.path().display();
    settings_from_lines(&format!(
        "yakt.http.listeners=http://127.0.0.1:0,https://127.1:0\nssl.keystore.location={path}/node.pem\n\
         ssl.truststore.location={path}/ca.pem\n{lines}"
    ))
}

/// The status and all that curl shows.
async fn run_curl(node: &Node, folder: &TempDir, path: &str, extra_args: &[&str]) -> (u16, String) {
    let url = format!("https://127.0.0.1:{}{path}", node.http.addresses()[1].port());
    let mut curl = Command::new("curl");
    curl.args(["-q", "-s", "-S", "-i", "--noproxy", "*", "--cacert", "ca.pem"]);
    curl.args(extra_args).arg(url).current_dir(folder.path());
    let task = tokio::task::spawn_blocking(move || curl.output());
    let output = task.await.expect("no panic").expect("there is curl");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let status = text.split(' ').nth(1).and_then(|code| code.parse().ok());
    (status.unwrap_or_else(|| panic!("no answer: {text}")), text)
}

const TOPIC: &str = r#"{"name": "TopicRecord", "fields": {"name": "Likes"}}"#;

#[tokio::test]
#[ignore = "it needs curl"]
async fn certificate_alone_is_no_login_beside_sasl_listeners() {
    let folder = create_certificates();
    let node = Node::with_settings(|config| *config = https_settings(&folder, AUTHORIZED)).await;
    allow_operation(&node, "CN=carol", AclOperation::Describe, None).await;
    let (status, output) = run_curl(&node, &folder, "/v1/quorum", &["-E", "carol.pem"]).await;
    assert_eq!(status, 401, "{output}");
}

#[tokio::test]
#[ignore = "it needs curl"]
async fn acls_authorize_https_requests() {
    let folder = create_certificates();
    let node = start_https_node(&folder, AUTHORIZED).await;
    let carol = ["-E", "carol.pem"];
    let (status, output) = run_curl(&node, &folder, "/v1/quorum", &carol).await;
    assert!(status == 403 && output.contains("User:CN=carol may not"), "{output}");
    allow_operation(&node, "CN=carol", AclOperation::Describe, None).await;
    assert_eq!(run_curl(&node, &folder, "/v1/quorum", &carol).await.0, 200);

    // A browser asks for a password at this answer.
    let (status, output) = run_curl(&node, &folder, "/v1/quorum", &[]).await;
    assert!(status == 401 && output.to_lowercase().contains("www-authenticate: basic"), "{output}");
    assert!(output.contains("or with a client certificate"), "{output}");
    // Curl sends the password only when it is asked for.
    let root = ["--anyauth", "-u", "root:r"];
    let (first_status, output) = run_curl(&node, &folder, "/v1/quorum", &root).await;
    assert!(first_status == 401 && output.contains("HTTP/1.1 200"), "{output}");
    assert_eq!(run_curl(&node, &folder, "/healthz", &[]).await.0, 200);

    set_password(&node, "alice", "a").await;
    let write = ["-u", "alice:a", "-d", TOPIC];
    assert_eq!(run_curl(&node, &folder, "/create_topic", &write).await.0, 403);
    allow_operation(&node, "alice", AclOperation::Create, None).await;
    let (status, output) = run_curl(&node, &folder, "/create_topic", &write).await;
    assert_eq!(status, 200, "without yakt.http.writes: {output}");
    // A name that is given counts before the certificate.
    let cert_and_password = ["-E", "carol.pem", "-u", "alice:a"];
    let (status, output) = run_curl(&node, &folder, "/v1/snapshots", &cert_and_password).await;
    assert!(status == 403 && output.contains("User:alice"), "{output}");
}

/// The command line has the file that Kafka's tools take, and shows by HTTP what it shows to them.
#[tokio::test]
async fn commands_log_in_as_kafkas_tools_do() {
    let folder = create_certificates();
    let node = start_https_node(&folder, AUTHORIZED).await;
    let url = format!("https://127.0.0.1:{}", node.http.addresses()[1].port());
    let run_with_login = async |login: &str| {
        let file = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.type=PEM\n\
             ssl.truststore.location={}/ca.pem\nsasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required {login};\n",
            folder.path().display()
        );
        fs::write(folder.path().join("client.properties"), file).expect("it is written");
        let mut yakt = Command::new(env!("CARGO_BIN_EXE_yakt"));
        yakt.args(["status", &url, "--command-config", "client.properties"]);
        yakt.current_dir(folder.path());
        let task = tokio::task::spawn_blocking(move || yakt.output());
        let output = task.await.expect("no panic").expect("it runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let output = run_with_login("username=root password=r").await;
    assert!(
        output.contains("node 3000 leads in epoch 1; 1 of 1 voters are up to date"),
        "{output}"
    );
    let output = run_with_login("username=root password=x").await;
    assert!(
        output.contains("answers 401 Unauthorized: The user or the password is wrong."),
        "{output}"
    );
}

/// Resources that are open to all still require an authenticated principal.
#[tokio::test]
#[ignore = "it needs curl"]
async fn anonymous_clients_are_rejected_without_acls() {
    let folder = create_certificates();
    let lines = format!("{AUTHORIZED}allow.everyone.if.no.acl.found=true\n");
    let node = start_https_node(&folder, &lines).await;
    for path in ["/v1/quorum", "/v1/topics", "/v1/deltas", "/v1/snapshots/0-0"] {
        assert_eq!(run_curl(&node, &folder, path, &[]).await.0, 401, "{path}");
    }
    assert_eq!(run_curl(&node, &folder, "/create_topic", &["-d", TOPIC]).await.0, 401);
    assert_eq!(run_curl(&node, &folder, "/v1/quorum", &["-E", "carol.pem"]).await.0, 200);
}

#[tokio::test]
#[ignore = "it needs curl"]
async fn without_an_authorizer_every_authenticated_user_may_write() {
    let folder = create_certificates();
    let node = start_https_node(&folder, "").await;
    assert_eq!(run_curl(&node, &folder, "/v1/quorum", &[]).await.0, 200);
    let (status, output) = run_curl(&node, &folder, "/create_topic", &["-d", TOPIC]).await;
    assert!(status == 401 && output.contains("unless you log in"), "{output}");
    assert_eq!(run_curl(&node, &folder, "/v1/quorum", &["-u", "a:b"]).await.0, 401);
    let carol = ["-E", "carol.pem", "-d", TOPIC];
    assert_eq!(run_curl(&node, &folder, "/create_topic", &carol).await.0, 200);
    // Kafka's requests would not give her the credentials of others either.
    let (status, output) = run_curl(&node, &folder, "/v1/snapshots/0-0", &carol[..2]).await;
    assert!(status == 403 && output.contains("User:CN=carol is not in super.users"), "{output}");
    let plain_client = Client::connect(node.address()).await;
    assert_eq!(plain_client.create_topic("Shares").await.status, 200, "loopback is as ever");
}

#[tokio::test]
#[ignore = "it needs curl"]
async fn snapshots_require_super_user_without_authorizer() {
    let folder = create_certificates();
    let node = start_https_node(&folder, "super.users=User:CN=carol\n").await;
    let (status, output) =
        run_curl(&node, &folder, "/v1/snapshots/0-0", &["-E", "carol.pem"]).await;
    assert_eq!(status, 404, "there is none of this name: {output}");
    assert_eq!(run_curl(&node, &folder, "/v1/snapshots/0-0", &[]).await.0, 401);
}

/// Authenticated users, with or without an authorizer.
#[tokio::test]
#[ignore = "it needs curl"]
async fn disabled_writes_apply_to_all_listeners() {
    let folder = create_certificates();
    for authorizer in ["", AUTHORIZED] {
        let lines = format!("{authorizer}yakt.http.writes=false\nsuper.users=User:CN=carol\n");
        let node = start_https_node(&folder, &lines).await;
        let carol = ["-E", "carol.pem", "-d", TOPIC];
        let (status, output) = run_curl(&node, &folder, "/create_topic", &carol).await;
        assert!(status == 403 && output.contains("yakt.http.writes is false"), "{output}");
        let snapshot =
            run_curl(&node, &folder, "/v1/snapshots", &["-E", "carol.pem", "-X", "POST"]);
        assert_eq!(snapshot.await.0, 403);
        assert_eq!(run_curl(&node, &folder, "/v1/snapshots/0-0", &carol[..2]).await.0, 403);
        assert_eq!(run_curl(&node, &folder, "/v1/quorum", &carol[..2]).await.0, 200);
        let plain_client = Client::connect(node.address()).await;
        let status = if authorizer.is_empty() { 403 } else { 401 };
        assert_eq!(plain_client.create_topic("Shares").await.status, status, "nor does loopback");
        let token = ["--oauth2-bearer", node.http.operator_token(), "-d", TOPIC];
        assert_eq!(run_curl(&node, &folder, "/create_topic", &token).await.0, 403);
    }
}

/// Where no Kafka listener authenticates its clients, Kafka wants them in super.users: that is meant for brokers.
#[tokio::test]
#[ignore = "it needs curl"]
async fn anonymous_super_user_has_no_https_access() {
    let folder = create_certificates();
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\n";
    let node = start_https_node(&folder, authorizer).await;
    assert_eq!(run_curl(&node, &folder, "/create_topic", &["-d", TOPIC]).await.0, 401);
    assert_eq!(run_curl(&node, &folder, "/v1/snapshots/0-0", &[]).await.0, 401);
}

#[tokio::test]
#[ignore = "it needs curl"]
async fn certificate_is_reloaded_without_restart() {
    let folder = create_certificates();
    let (context, state_sender) =
        leader_context(|config| *config = https_settings(&folder, "")).await;
    let security = ConnectionSecurity::load(&context.settings).expect("its certificates are good");
    let ports = http::bind(&context.settings).await.expect("free ports");
    let http = http::start(ports, context.clone(), security.web()).await.expect("it listens");
    let node = Node { http, context, state_sender };
    let ends_2041 = async || {
        let (status, output) = run_curl(&node, &folder, "/healthz", &["-v"]).await;
        assert_eq!(status, 200, "{output}");
        output.contains("2041")
    };
    assert!(!ends_2041().await);
    let path = |name: &str| folder.path().join(name);
    fs::rename(path("next.pem"), path("node.pem")).expect("it is replaced");
    let events = security.refresh();
    assert!(ends_2041().await, "{events:?}");
}

#[tokio::test]
#[ignore = "it needs curl"]
async fn unfinished_tls_handshake_times_out() {
    let folder = create_certificates();
    let node = start_https_node(&folder, "").await;
    let address = node.http.addresses()[1];
    let start = Instant::now();
    let mut connections = Vec::new();
    for _ in 0..200 {
        connections.push(TcpStream::connect(address).await.expect("it listens"));
    }
    assert_eq!(run_curl(&node, &folder, "/healthz", &[]).await.0, 200, "they are in nobody's way");
    let mut last_connection = connections.pop().expect("one of them");
    let close_result =
        tokio::time::timeout(TIMEOUT, last_connection.read_to_end(&mut Vec::new())).await;
    // It may be closed with bytes unread.
    let _ = close_result.expect("a handshake has its time, as the head of a request has");
    assert!(start.elapsed().as_secs() >= 20, "others are slow, and may be");
}
