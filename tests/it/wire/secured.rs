//! A listener with TLS and SASL: which clients can connect, with which principal, and that others cannot block them.

mod controllers;

use std::io::Write;
use std::path::Path;

use rcgen::{CertificateParams, KeyPair};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::sockets::ConnectionStream;
use yakt_core::api::TABLE;
use yakt_core::base::ids::{ApiKey, Endpoint};
use yakt_core::base::metrics::{CloseReason, LoginFailure};
use yakt_core::settings::{Settings, listener_security, parse_properties};

use super::apis::api;
use super::server::{PEER_KEY, Server, TIMEOUT, state_with_large_topic, state_with_leader};

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
/// Their responses have only one error per requested item, so an unauthenticated client gets no error.
const WITHOUT_TOP_LEVEL_ERROR: &[ApiKey] = &[
    ApiKey::Produce,
    ApiKey::ListOffsets,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::FindCoordinator,
    ApiKey::DescribeGroups,
    ApiKey::DeleteRecords,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::AddPartitionsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::DescribeConfigs,
    ApiKey::DeleteGroups,
    ApiKey::OffsetDelete,
    ApiKey::DescribeProducers,
    ApiKey::DescribeTransactions,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::DescribeTopicPartitions,
    ApiKey::ShareGroupDescribe,
    ApiKey::DescribeShareGroupOffsets,
    ApiKey::AlterShareGroupOffsets,
    ApiKey::DeleteShareGroupOffsets,
];
/// Before these versions the same is true of others, and here nothing is asked for.
const TOP_LEVEL_ERROR_SINCE: &[(ApiKey, i16)] = &[
    (ApiKey::Fetch, 7),
    (ApiKey::Metadata, 13),
    (ApiKey::DescribeLogDirs, 3),
    (ApiKey::ElectLeaders, 1),
];
/// Connections that begin with TLS and say no more.
const HALF_OPEN: usize = 500;

/// A listener and the certificate that it shows.
struct SecuredServer {
    server: Server,
    directory: TempDir,
}

impl SecuredServer {
    async fn start() -> Self {
        Self::with_config("").await
    }

    /// The same with more lines in its file.
    async fn with_config(extra_config: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let names = vec!["127.0.0.1".to_owned()];
        let certificate = CertificateParams::new(names).unwrap().self_signed(&key).unwrap().pem();
        std::fs::write(directory.path().join("ca.crt"), &certificate).unwrap();
        let mut keystore = std::fs::File::create(directory.path().join("own.pem")).unwrap();
        keystore.write_all((key.serialize_pem() + &certificate).as_bytes()).unwrap();
        let properties = format!(
            "{}{extra_config}ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n",
            login_properties(directory.path(), "node", "secret"),
            directory.path().join("own.pem").display()
        );
        let config = parse_properties(properties.as_bytes()).unwrap();
        let settings = Settings::from_given(config).unwrap();
        Self { server: Server::with_state(settings, state_with_large_topic()).await, directory }
    }

    /// Connects as this user.
    async fn connect_as_user(
        &self,
        user: &str,
        password: &str,
    ) -> anyhow::Result<ConnectionStream> {
        let properties = login_properties(self.directory.path(), user, password);
        let config = parse_properties(properties.as_bytes()).unwrap();
        let (listener, keys) = listener_security::of_broker(&config).unwrap();
        let port = self.server.address.port();
        let endpoint = Endpoint { name: listener.clone(), host: "127.0.0.1".to_owned(), port };
        ConnectionSecurity::to_dial(listener, &keys).unwrap().connect(&[endpoint], TIMEOUT).await
    }
}

/// What both sides have in their files.
fn login_properties(directory: &Path, user: &str, password: &str) -> String {
    format!(
        "listener.security.protocol.map=CONTROLLER:SASL_SSL\n\
         sasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={MODULE} username=\"{user}\" password=\"{password}\" \
         secondary_password=\"older\" user_node=\"secret\" user_alice=\"hush\";\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n",
        directory.join("ca.crt").display()
    )
}

/// Sends a request without client id and gives back the answer's frame; empty if the connection ends instead.
async fn send_and_receive_frame(
    stream: &mut ConnectionStream,
    key: i16,
    version: i16,
    body: &[u8],
) -> Vec<u8> {
    let header =
        [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 7], &[255; 2]].concat();
    let length = (header.len() + body.len()) as i32;
    stream.write_all(&[&length.to_be_bytes(), &header[..], body].concat()).await.unwrap();
    stream.flush().await.unwrap();
    let Ok(length) = stream.read_i32().await else { return Vec::new() };
    let mut response = vec![0; length as usize];
    stream.read_exact(&mut response).await.unwrap();
    response
}

#[tokio::test]
async fn only_controllers_may_send_peer_requests() {
    let secured_server = SecuredServer::start().await;
    let metrics = &secured_server.server.metrics;
    let error = secured_server.connect_as_user("alice", "guessed").await.err().unwrap();
    assert!(format!("{error:#}").contains("refuses this node"), "{error:#}");
    assert_eq!(metrics.logins_failed(LoginFailure::Credentials), 1);

    let mut alice = secured_server.connect_as_user("alice", "hush").await.unwrap();
    assert!(
        !send_and_receive_frame(&mut alice, 18, 0, &[]).await.is_empty(),
        "ApiVersions is for everybody"
    );
    assert!(
        send_and_receive_frame(&mut alice, PEER_KEY, 0, b"x").await.is_empty(),
        "she is not a controller"
    );
    secured_server.server.wait_for_closed_connections(CloseReason::Peer, 1).await;

    let mut node = secured_server.connect_as_user("node", "secret").await.unwrap();
    assert!(
        !send_and_receive_frame(&mut node, PEER_KEY, 0, b"x").await.is_empty(),
        "super.users need not name it"
    );
    // What Kafka's requests may do they may by its name alone.
    let body = (api(ApiKey::DescribeAcls).sample_request)(1).unwrap();
    for client in [&mut node, &mut secured_server.connect_as_user("alice", "hush").await.unwrap()] {
        let response = send_and_receive_frame(client, ApiKey::DescribeAcls as i16, 1, &body).await;
        assert_eq!(
            response.get(8..10),
            Some(&[0, 31][..]),
            "behind correlation id and throttle time"
        );
    }
}

/// Kafka refuses it, and so does this node to a client.
#[tokio::test]
async fn secondary_password_allows_only_peer_requests_from_voters() {
    for (voter, expected) in [("127.0.0.1", true), ("192.0.2.1", false)] {
        let voters = format!("3000@127.0.0.1:9093,3001@{voter}:9093");
        let lines = format!("node.id=3000\ncontroller.quorum.voters={voters}\n");
        let secured_server = SecuredServer::with_config(&lines).await;
        secured_server
            .connect_as_user("node", "older")
            .await
            .err()
            .expect("it is no client's password");
        let store = secured_server.directory.path().join("own.pem").display().to_string();
        let properties = login_properties(secured_server.directory.path(), "node", "older")
            + &format!("ssl.keystore.type=PEM\nssl.keystore.location={store}\n");
        let controller =
            Settings::from_given(parse_properties(properties.as_bytes()).unwrap()).unwrap();
        let security = ConnectionSecurity::load(&controller).unwrap();
        let port = secured_server.server.address.port();
        let name = "CONTROLLER".to_owned();
        let endpoint = [Endpoint { name, host: "127.0.0.1".to_owned(), port }];
        // The first attempt has the hosts resolved.
        let mut is_served = false;
        for _ in 0..100 {
            let mut peer = security.connect(&endpoint, TIMEOUT).await.unwrap();
            is_served = !send_and_receive_frame(&mut peer, PEER_KEY, 0, b"x").await.is_empty();
            if is_served || secured_server.server.metrics.connections_closed(CloseReason::Peer) > 0
            {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        assert_eq!(is_served, expected, "{voter}");
        let mut peer = security.connect(&endpoint, TIMEOUT).await.unwrap();
        let body = (api(ApiKey::DescribeAcls).sample_request)(1).unwrap();
        let response =
            send_and_receive_frame(&mut peer, ApiKey::DescribeAcls as i16, 1, &body).await;
        assert!(response.is_empty(), "no request of Kafka's is answered");
    }
}

#[tokio::test]
async fn half_open_handshakes_do_not_block_other_clients() {
    let secured_server = SecuredServer::start().await;
    let mut plain_stream = TcpStream::connect(secured_server.server.address).await.unwrap();
    plain_stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255]).await.unwrap();
    secured_server.server.wait_for_closed_connections(CloseReason::Tls, 1).await;

    let mut half_open = Vec::new();
    for _ in 0..HALF_OPEN {
        let mut stream = TcpStream::connect(secured_server.server.address).await.unwrap();
        // The beginning of a record that never ends.
        stream.write_all(&[22, 3, 1, 2, 0, 1]).await.unwrap();
        half_open.push(stream);
    }
    let mut alice = secured_server.connect_as_user("alice", "hush").await.unwrap();
    assert!(!send_and_receive_frame(&mut alice, 18, 0, &[]).await.is_empty());
}

/// A client that begins authentication and then sends another request does not expect an authentication response.
#[tokio::test]
async fn request_during_login_gets_illegal_sasl_state() {
    let lines = format!(
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\nconnection.failed.authentication.delay.ms=0\n\
         listener.name.controller.plain.sasl.jaas.config={MODULE} username=n password=p user_n=p;\n"
    );
    let settings = Settings::from_given(parse_properties(lines.as_bytes()).unwrap()).unwrap();
    let server = Server::with_state(settings, state_with_leader(3000)).await;
    let mut failures = Vec::new();
    for row in TABLE.iter().filter(|row| row.key != ApiKey::SaslAuthenticate) {
        for version in row.versions.clone() {
            let mut client = server.connect().await;
            let handshake =
                client.send_and_receive(ApiKey::SaslHandshake, 1, b"\0\x05PLAIN").await.unwrap();
            assert_eq!(handshake[..2], [0, 0]);
            let (api, body) = (api(row.key), (api(row.key).sample_request)(version).unwrap());
            let response = client.send_and_receive(row.key, version, &body).await;
            let text = response.map(|bytes| (api.read_response)(bytes, version));
            let is_expected = match &text {
                None => WITHOUT_TOP_LEVEL_ERROR.contains(&row.key),
                Some(Ok(_))
                    if TOP_LEVEL_ERROR_SINCE
                        .iter()
                        .any(|since_entry| since_entry.0 == row.key && version < since_entry.1) =>
                {
                    true
                }
                // What asks for nothing is refused nothing.
                Some(Ok(text)) => !text.contains("error_code: ") || text.contains("error_code: 34"),
                Some(Err(_)) => false,
            };
            if !is_expected || client.receive_frame().await.is_some() {
                failures.push(format!("{:?} {version}: {text:?}", row.key));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
