//! A certificate identifies a client as a controller only if the client has a controller's key, whatever names other
//! certificates contain.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use yakt::ids::{BrokerId, Endpoint, Uuid, Voter};
use yakt::security::ConnectionSecurity;
use yakt::settings::{Settings, listener_security, parse_properties};
use yakt::sockets::ConnectionStream;

use super::super::server::{PEER_KEY, Server, TIMEOUT, leader};
use super::exchange;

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
    fn sign(&self, name: &str, common_name: &str) {
        let key = KeyPair::generate().unwrap();
        let names = ["127.0.0.1", "controller.example.org"].map(str::to_owned);
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        let pem = params.signed_by(&key, &self.issuer).unwrap().pem();
        std::fs::write(self.path_of(name), key.serialize_pem() + &pem).unwrap();
    }

    fn path_of(&self, name: &str) -> std::path::PathBuf {
        let path: &Path = self.directory.path();
        path.join(name)
    }

    fn properties(&self, keystore: &str) -> String {
        format!(
            "listener.security.protocol.map=CONTROLLER:SSL\nssl.client.auth=required\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:CN=admin\nssl.keystore.type=PEM\nssl.keystore.location={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n",
            self.path_of(keystore).display(),
            self.path_of("ca").display()
        )
    }

    async fn node(&self, keystore: &str, extra_config: &str) -> Server {
        let text = self.properties(keystore) + extra_config;
        let settings = Settings::from_given(parse_properties(text.as_bytes()).unwrap()).unwrap();
        Server::with_state(settings, leader(3000)).await
    }

    /// Whether a client with this certificate may speak as a controller there.
    async fn is_controller(&self, keystore: &str, node: &Server) -> bool {
        let mut stream = self.connect(keystore, node).await;
        !exchange(&mut stream, PEER_KEY, 0, b"x").await.is_empty()
    }

    async fn connect(&self, keystore: &str, node: &Server) -> ConnectionStream {
        let config = parse_properties(self.properties(keystore).as_bytes()).unwrap();
        let (listener, keys) = listener_security::of_broker(&config).unwrap();
        let endpoint = endpoint(node);
        ConnectionSecurity::to_dial(listener, &keys)
            .unwrap()
            .connect(&[endpoint], TIMEOUT)
            .await
            .unwrap()
    }
}

fn endpoint(node: &Server) -> Endpoint {
    let host = "127.0.0.1".to_owned();
    Endpoint { name: "CONTROLLER".to_owned(), host, port: node.address.port() }
}

fn set_voters(node: &Server, voters: &[&Server]) {
    let voter = |(id, server): (i32, &&Server)| {
        let (id, directory_id) = (BrokerId(id), Uuid::from_u128(id as u128));
        Voter { id, directory_id, endpoints: vec![endpoint(server)] }
    };
    let voters: Vec<Voter> = (1..).zip(voters).map(voter).collect();
    node.published.send_modify(|published| {
        let mut next = published.as_ref().clone();
        next.quorum.voters = voters.into();
        *published = next.into();
    });
}

#[tokio::test]
async fn controller_is_recognized_by_voter_key() {
    let authority = Authority::new();
    for name in ["own", "voter", "other", "app"] {
        authority.sign(name, "node");
    }
    authority.sign("admin", "admin");
    let (node, voter, other) = (
        authority.node("own", "").await,
        authority.node("voter", "").await,
        authority.node("other", "").await,
    );
    set_voters(&node, &[&voter]);
    assert!(authority.is_controller("own", &node).await, "it has the same key");
    assert!(authority.is_controller("voter", &node).await, "it shows the same as a server");
    assert!(authority.is_controller("admin", &node).await, "super.users names it");
    for name in ["app", "other"] {
        assert!(!authority.is_controller(name, &node).await, "{name}");
    }
    set_voters(&node, &[&voter, &other]);
    assert!(authority.is_controller("other", &node).await, "it votes by now");

    // What it shows is looked at again when it comes with another key.
    authority.sign("next", "node");
    let next = authority.node("next", "").await;
    set_voters(&node, &[&next]);
    assert!(authority.is_controller("next", &node).await);
    assert!(!authority.is_controller("other", &node).await, "it votes no more");
}

#[tokio::test]
async fn bootstrap_servers_are_trusted_only_without_voters() {
    let authority = Authority::new();
    authority.sign("own", "node");
    authority.sign("server", "balancer");
    let server = authority.node("server", "").await;
    let bootstrap_config = format!("controller.quorum.bootstrap.servers={}\n", server.address);
    let node = authority.node("own", &bootstrap_config).await;
    let mut stream = authority.connect("server", &node).await;
    assert!(!exchange(&mut stream, PEER_KEY, 0, b"x").await.is_empty());
    let forwarded = yakt::controller::forwarded_request_codec::CALL_KEY;
    let mut other = authority.connect("server", &node).await;
    assert!(exchange(&mut other, forwarded, 0, b"x").await.is_empty(), "it speaks for no client");

    authority.sign("voter", "node");
    let voter = authority.node("voter", "").await;
    set_voters(&node, &[&voter]);
    assert!(exchange(&mut stream, PEER_KEY, 0, b"x").await.is_empty());
}
