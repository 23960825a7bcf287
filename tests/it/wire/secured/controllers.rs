//! A certificate identifies a client as a controller only if the client has a controller's key, whatever names other
//! certificates contain.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::sockets::ConnectionStream;
use yakt_core::base::ids::{BrokerId, Endpoint, Uuid, Voter};
use yakt_core::settings::{Settings, listener_security, parse_properties};

use super::super::server::{PEER_KEY, Server, TIMEOUT, state_with_leader};
use super::send_and_receive_frame;

/// Certificates that one script has made: all have the same subject and the same names.
struct Authority {
    directory: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).unwrap().pem();
        std::fs::write(directory.path().join("ca"), pem).unwrap();
        Self { directory, issuer: Issuer::new(params, key) }
    }

    /// Writes a key and its certificate into this file.
    fn issue_certificate(&self, name: &str, common_name: &str) {
        let key = KeyPair::generate().unwrap();
        let names = ["127.0.0.1", "controller.example.org"].map(str::to_owned);
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        let pem = params.signed_by(&key, &self.issuer).unwrap().pem();
        std::fs::write(self.file_path(name), key.serialize_pem() + &pem).unwrap();
    }

    fn file_path(&self, name: &str) -> std::path::PathBuf {
        let path: &Path = self.directory.path();
        path.join(name)
    }

    fn tls_properties(&self, keystore: &str) -> String {
        format!(
            "listener.security.protocol.map=CONTROLLER:SSL\nssl.client.auth=required\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:CN=admin\nssl.keystore.type=PEM\nssl.keystore.location={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n",
            self.file_path(keystore).display(),
            self.file_path("ca").display()
        )
    }

    async fn start_node(&self, keystore: &str, extra_config: &str) -> Server {
        let text = self.tls_properties(keystore) + extra_config;
        let settings = Settings::from_given(parse_properties(text.as_bytes()).unwrap()).unwrap();
        Server::with_state(settings, state_with_leader(3000)).await
    }

    /// Whether a client with this certificate may speak as a controller there.
    async fn is_accepted_as_controller(&self, keystore: &str, node: &Server) -> bool {
        let mut stream = self.connect(keystore, node).await;
        !send_and_receive_frame(&mut stream, PEER_KEY, 0, b"x").await.is_empty()
    }

    async fn connect(&self, keystore: &str, node: &Server) -> ConnectionStream {
        let config = parse_properties(self.tls_properties(keystore).as_bytes()).unwrap();
        let (listener, keys) = listener_security::of_broker(&config).unwrap();
        let endpoint = node_endpoint(node);
        ConnectionSecurity::to_dial(listener, &keys)
            .unwrap()
            .connect(&[endpoint], TIMEOUT)
            .await
            .unwrap()
    }
}

fn node_endpoint(node: &Server) -> Endpoint {
    let host = "127.0.0.1".to_owned();
    Endpoint { name: "CONTROLLER".to_owned(), host, port: node.address.port() }
}

fn set_voters(node: &Server, voters: &[&Server]) {
    let voter = |(id, server): (i32, &&Server)| {
        let (id, directory_id) = (BrokerId(id), Uuid::from_u128(id as u128));
        Voter { id, directory_id, endpoints: vec![node_endpoint(server)] }
    };
    let voters: Vec<Voter> = (1..).zip(voters).map(voter).collect();
    node.state_sender.send_modify(|published_state| {
        let mut next_state = published_state.as_ref().clone();
        next_state.quorum.voters = voters.into();
        *published_state = next_state.into();
    });
}

#[tokio::test]
async fn controller_is_recognized_by_voter_key() {
    let authority = Authority::new();
    for name in ["own", "voter", "other", "app"] {
        authority.issue_certificate(name, "node");
    }
    authority.issue_certificate("admin", "admin");
    let (node, voter, other_node) = (
        authority.start_node("own", "").await,
        authority.start_node("voter", "").await,
        authority.start_node("other", "").await,
    );
    set_voters(&node, &[&voter]);
    assert!(authority.is_accepted_as_controller("own", &node).await, "it has the same key");
    assert!(
        authority.is_accepted_as_controller("voter", &node).await,
        "it shows the same as a server"
    );
    assert!(authority.is_accepted_as_controller("admin", &node).await, "super.users names it");
    for name in ["app", "other"] {
        assert!(!authority.is_accepted_as_controller(name, &node).await, "{name}");
    }
    set_voters(&node, &[&voter, &other_node]);
    assert!(authority.is_accepted_as_controller("other", &node).await, "it votes by now");

    // What it shows is looked at again when it comes with another key.
    authority.issue_certificate("next", "node");
    let next_node = authority.start_node("next", "").await;
    set_voters(&node, &[&next_node]);
    assert!(authority.is_accepted_as_controller("next", &node).await);
    assert!(!authority.is_accepted_as_controller("other", &node).await, "it votes no more");
}

#[tokio::test]
async fn bootstrap_servers_are_trusted_only_without_voters() {
    let authority = Authority::new();
    authority.issue_certificate("own", "node");
    authority.issue_certificate("server", "balancer");
    let server = authority.start_node("server", "").await;
    let bootstrap_config = format!("controller.quorum.bootstrap.servers={}\n", server.address);
    let node = authority.start_node("own", &bootstrap_config).await;
    let mut stream = authority.connect("server", &node).await;
    assert!(!send_and_receive_frame(&mut stream, PEER_KEY, 0, b"x").await.is_empty());
    let forward_api_key = yakt::internals::controller::forwarded_request_codec::CALL_KEY;
    let mut other_connection = authority.connect("server", &node).await;
    assert!(
        send_and_receive_frame(&mut other_connection, forward_api_key, 0, b"x").await.is_empty(),
        "it speaks for no client"
    );

    authority.issue_certificate("voter", "node");
    let voter = authority.start_node("voter", "").await;
    set_voters(&node, &[&voter]);
    assert!(send_and_receive_frame(&mut stream, PEER_KEY, 0, b"x").await.is_empty());
}
