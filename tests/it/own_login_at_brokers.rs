//! A controller without a client configuration tries its own login at secured brokers. Another YAKt node stands in for the
//! broker's listener.

use std::path::Path;

use tempfile::TempDir;
use testkit::node::{CLUSTER, Node};
use testkit::ports::allocate_port;
use yakt_core::base::ids::Uuid;
use yakt_core::rules::access::derive_scram_keys::ScramHash;

use crate::binary::{start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::http::https::create_certificates;
use crate::remedies::wait_until;
use crate::requests::{broker_registration, set_password_request};

const SSL: i16 = 1;
const SASL_SSL: i16 = 3;
const NOTE: &str = "TLS or its own login fails at broker 101";

/// A node whose listeners have this protocol. It has the SCRAM user `node` with this password, shows this certificate, and
/// trusts this authority. Its listener OPEN lets the test register a broker.
fn start(protocol: i16, password: &str, certificate: &Path, authority: &TempDir) -> Secured {
    let (root, port) = (temp_directory(), allocate_port());
    let protocol_name = if protocol == SSL { "SSL\nssl.client.auth=required" } else { "SASL_SSL" };
    let keys = format!(
        "listeners=OPEN://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}\ncontroller.listener.names=CONTROLLER,OPEN\n\
         controller.quorum.voters=3000@127.0.0.1:{port}\nbroker.session.timeout.ms=600000\nyakt.crash.detection.enable=false\n\
         listener.security.protocol.map=OPEN:PLAINTEXT,CONTROLLER:{protocol_name}\n\
         ssl.keystore.location={}\nssl.truststore.location={}/ca.pem\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
         listener.name.controller.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
         required username=\"node\" password=\"{password}\";",
        certificate.display(),
        authority.path().display()
    );
    let node = start_standalone(root.path(), "info", &keys);
    let salted_password = ScramHash::Sha256.salted_password(password.as_bytes(), b"salt", 4_096);
    let response = node.send_request(&set_password_request("node", b"salt", &salted_password), 0);
    assert_eq!(response.results[0].error_code, 0);
    Secured { node, root, port, protocol }
}

struct Secured {
    node: Node,
    root: TempDir,
    port: u16,
    protocol: i16,
}

impl Secured {
    /// Registers broker 101 with the listeners of these nodes.
    fn register(&self, listeners: &[&Self]) {
        let mut request = broker_registration(101, CLUSTER, Uuid::from_u128(1));
        let template = request.listeners.remove(0).with_host("127.0.0.1".into());
        for (index, it) in listeners.iter().enumerate() {
            let listener = template.clone().with_name(format!("L{index}").into());
            request.listeners.push(listener.with_port(it.port).with_security_protocol(it.protocol));
        }
        self.node.start_broker(&request);
    }

    /// The sum of the series that begin with this text.
    fn metric(&self, prefix: &str) -> f64 {
        let metrics = self.node.http_get("/metrics");
        let series = metrics.lines().filter(|line| line.starts_with(prefix));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }

    fn doctor(&self) -> String {
        let output = yakt_command(self.root.path(), &["doctor", "node.properties"]).output();
        successful_stdout(output.unwrap())
    }
}

#[test]
fn own_login_reaches_the_listener_that_accepts_it() {
    let (ours, foreign) = (create_certificates(), create_certificates());
    for protocol in [SSL, SASL_SSL] {
        let start_with = |it: &TempDir| start(protocol, "secret", &it.path().join("node.pem"), it);
        let [controller, public, internal] = [&ours, &foreign, &ours].map(start_with);
        controller.register(&[&public, &internal]);
        let requests = "kafka_network_requestmetrics_requests_total{request=\"DescribeConfigs\"";
        wait_until(|| internal.metric(requests) > 0.0);
        assert_eq!(public.metric("yakt_logins_total"), 0.0);
    }
}

#[test]
#[ignore = "it takes long"]
fn refusal_is_a_note_and_is_not_repeated_for_each_request() {
    let (ours, foreign) = (create_certificates(), create_certificates());
    let (node_pem, other_name) = (ours.path().join("node.pem"), ours.path().join("carol.pem"));
    let cases = [
        (
            start(SASL_SSL, "other", &node_pem, &ours),
            "it does not have this user, or has another password",
        ),
        (start(SASL_SSL, "secret-73915", &other_name, &ours), "is not trusted"),
        (start(SSL, "other", &node_pem, &foreign), "refuses this node"),
    ];
    let controllers = cases.each_ref().map(|(listener, _)| {
        let controller = start(listener.protocol, "secret-73915", &node_pem, &ours);
        controller.register(&[listener]);
        controller
    });
    for (controller, (listener, cause)) in controllers.into_iter().zip(&cases) {
        controller.node.wait_for_response_text("/v1/health", NOTE);
        assert!(!controller.node.http_get("/v1/health").contains("failed_logins_at_brokers"));
        let login_count = listener.metric("yakt_logins_total");
        let disks = controller.node.http_get("/v1/disks");
        assert!(disks.contains("own login fails there") && !disks.contains(cause), "{disks}");
        assert_eq!(listener.metric("yakt_logins_total"), login_count);
        let doctor = controller.doctor();
        assert!(doctor.contains(cause) && doctor.contains("has tried its own login"), "{doctor}");
        let log = controller.node.stop();
        assert!(log.contains(cause) && !(log + &doctor).contains("73915"));
    }
}
