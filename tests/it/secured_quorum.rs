//! Three controllers that use TLS and are not in `super.users` keep their quorum during a rolling upgrade and a rolling
//! replacement of their certificates.
//!
//! `YAKT_RELEASED` names the release that they start with; the default is the last one, built from git.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use testkit::node::{Node, three_voter_configs};

use crate::binary::YAKT;

/// Whose certificates there are.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Certificates {
    /// All nodes have one and the same.
    Shared,
    /// Each has its own key, and all the same subject: older releases know each other by that.
    PerNode,
}

struct Quorum {
    directory: TempDir,
    issuer: Issuer<'static, KeyPair>,
    node_properties: Vec<String>,
}

impl Quorum {
    fn new(kind: Certificates) -> Self {
        let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = directory.path().join("ca");
        fs::write(&ca, params.self_signed(&key).unwrap().pem()).unwrap();
        let lines = (1..).zip(three_voter_configs().0).map(|(id, lines)| {
            let keystore = directory.path().join(id.to_string()).join("own");
            fs::create_dir(directory.path().join(id.to_string())).unwrap();
            format!(
                "{lines}listener.security.protocol.map=CONTROLLER:SSL\nssl.client.auth=required\n\
                 ssl.keystore.type=PEM\nssl.keystore.location={}\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                 super.users=User:CN=admin\n",
                keystore.display(),
                ca.display()
            )
        });
        let node_properties = lines.collect();
        let quorum = Self { directory, issuer: Issuer::new(params, key), node_properties };
        let first_certificate = quorum.issue_certificate(2_100);
        for node in 0..3 {
            let certificate = if kind == Certificates::PerNode {
                quorum.issue_certificate(2_100)
            } else {
                first_certificate.clone()
            };
            quorum.install_certificate(node, &certificate);
        }
        quorum
    }

    /// A new key with a certificate that ends in this year.
    fn issue_certificate(&self, year: i32) -> String {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "controller");
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        key.serialize_pem() + &params.signed_by(&key, &self.issuer).unwrap().pem()
    }

    fn node_dir(&self, node: usize) -> PathBuf {
        self.directory.path().join((node + 1).to_string())
    }

    fn install_certificate(&self, node: usize, certificate: &str) {
        let node_dir = self.node_dir(node);
        fs::write(node_dir.join("next"), certificate).unwrap();
        fs::rename(node_dir.join("next"), node_dir.join("own")).unwrap();
    }

    fn start_node(&self, program: &Path, node: usize) -> Node {
        let directory = self.node_dir(node);
        let node = Node::spawn(program, &directory, "info", &self.node_properties[node]);
        if directory.join("data/http-token").exists() { node.with_token(&directory) } else { node }
    }
}

/// Each node can have something written, whichever leads. A node without a token can only while no node has one.
fn assert_writable(nodes: &[Node], name: &str) {
    for (number, node) in nodes.iter().enumerate() {
        node.wait_until_ready();
        if node.authorization.is_none() && nodes.iter().any(|it| it.authorization.is_some()) {
            continue;
        }
        let topic =
            format!(r#"{{"name": "TopicRecord", "fields": {{"name": "{name}-{number}"}}}}"#);
        let is_written = (0..100).any(|_| {
            node.wait_until_ready();
            let response = node.http_request("POST", "/create_topic", &topic);
            // The first response may have been lost in an election.
            response.starts_with("HTTP/1.1 200") || response.contains("exists")
        });
        assert!(is_written, "{name}-{number}");
    }
}

/// The second route is forwarded as a Kafka request. A leader refuses that without a response, which gives 504.
fn assert_refuses_writes_without_login(node: &mut Node) {
    node.wait_until_ready();
    let authorization = node.authorization.take();
    let record = r#"{"name": "TopicRecord", "fields": {"name": "anonymous"}}"#;
    for (path, body) in [("/create_topic", record), ("/v1/topics", r#"{"name": "anonymous"}"#)] {
        let response = node.http_request("POST", path, body);
        assert!(["401", "403", "504"].contains(&&response[9..12]), "{response}");
    }
    node.authorization = authorization;
}

fn assert_quorum_survives_upgrade(kind: Certificates) {
    let released_binary = crate::binary::released_binary("YAKT_RELEASED", "last");
    let quorum = Quorum::new(kind);
    let mut nodes: Vec<Node> =
        (0..3).map(|node| quorum.start_node(&released_binary, node)).collect();
    assert_writable(&nodes, "before");
    for number in 0..3 {
        nodes.remove(number).stop();
        nodes.insert(number, quorum.start_node(Path::new(YAKT), number));
        assert_writable(&nodes, &format!("upgraded-{number}"));
        if number == 1 {
            // After its restart, the last node of the earlier release follows an upgraded leader.
            nodes.remove(2).stop();
            assert_writable(&nodes, "without-the-last");
            nodes.push(quorum.start_node(&released_binary, 2));
            assert_refuses_writes_without_login(&mut nodes[2]);
        }
    }
    assert_quorum_survives_renewal(&quorum, nodes, kind);
}

fn assert_quorum_survives_renewal(quorum: &Quorum, mut nodes: Vec<Node>, kind: Certificates) {
    let shared_certificate = quorum.issue_certificate(2_200);
    for number in 0..3 {
        let certificate = if kind == Certificates::PerNode {
            quorum.issue_certificate(2_200)
        } else {
            shared_certificate.clone()
        };
        quorum.install_certificate(number, &certificate);
        // 2200-01-01.
        nodes[number].wait_for_response_text("/metrics", "yakt_certificate_end_seconds 7258118400");
        // A restart re-establishes all connections from and to the node.
        nodes.remove(number).kill();
        nodes.insert(number, quorum.start_node(Path::new(YAKT), number));
        assert_writable(&nodes, &format!("renewed-{number}"));
    }
    for node in nodes {
        let log = node.stop();
        assert!(!log.contains("may not act as a broker or a controller"), "{log}");
    }
}

#[test]
fn plaintext_command_reports_tls_listener() {
    let quorum = Quorum::new(Certificates::Shared);
    let node = quorum.start_node(Path::new(YAKT), 0);
    let output =
        crate::binary::yakt_command(&quorum.node_dir(0), &["status", node.kafka_address()])
            .output()
            .unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(
        stderr.contains("the listener uses TLS; name a file with security.protocol"),
        "{stderr}"
    );
}

#[test]
#[ignore = "it needs an earlier release"]
fn quorum_survives_upgrade_with_shared_certificate() {
    assert_quorum_survives_upgrade(Certificates::Shared);
}

#[test]
#[ignore = "it needs an earlier release"]
fn quorum_survives_upgrade_with_per_node_certificates() {
    assert_quorum_survives_upgrade(Certificates::PerNode);
}

#[test]
#[ignore = "it takes long"]
fn quorum_survives_renewal_of_its_certificates() {
    for kind in [Certificates::Shared, Certificates::PerNode] {
        let quorum = Quorum::new(kind);
        let nodes: Vec<_> = (0..3).map(|node| quorum.start_node(Path::new(YAKT), node)).collect();
        assert_writable(&nodes, "before");
        assert_quorum_survives_renewal(&quorum, nodes, kind);
    }
}
