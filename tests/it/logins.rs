//! Tests how three controllers with an authorizer authenticate each other, also during a rolling configuration change.

mod signed_tokens;

use std::path::Path;
use std::process::Output;

use kafka_protocol::messages::DescribeAclsRequest;
use testkit::node::{CLUSTER, Node};

use super::ports;
use crate::binary::{YAKT, successful_stdout, temp_directory, yakt_command};

const AUTHORIZER: &str = "process.roles=controller\ncontroller.listener.names=CONTROLLER\n\
     authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

/// Three nodes whose files have these lines, the same for all.
struct Quorum {
    directory: tempfile::TempDir,
    ports: [u16; 3],
    nodes: Vec<Node>,
}

impl Quorum {
    fn new() -> Self {
        let ports = [ports::allocate_port(), ports::allocate_port(), ports::allocate_port()];
        Self { directory: temp_directory(), ports, nodes: Vec::new() }
    }

    fn config_lines(&self, id: usize, extra_config: &str) -> String {
        let [port_1, port_2, port_3] = self.ports;
        let voters = format!("1@127.0.0.1:{port_1},2@127.0.0.1:{port_2},3@127.0.0.1:{port_3}");
        let node_lines =
            format!("node.id={id}\nlisteners=CONTROLLER://127.0.0.1:{}\n", self.ports[id - 1]);
        format!("{AUTHORIZER}{node_lines}controller.quorum.voters={voters}\n{extra_config}\n")
    }

    fn node_dir(&self, id: usize) -> std::path::PathBuf {
        self.directory.path().join(id.to_string())
    }

    fn start_node(&self, id: usize, extra_config: &str) -> Node {
        let node_dir = self.node_dir(id);
        std::fs::create_dir_all(&node_dir).unwrap();
        Node::spawn(Path::new(YAKT), &node_dir, "info", &self.config_lines(id, extra_config))
    }

    fn start_all_nodes(&mut self, extra_config: &str) {
        self.nodes = (1..=3).map(|id| self.start_node(id, extra_config)).collect();
        self.nodes.iter().for_each(Node::wait_until_ready);
    }
}

/// Apache's controllers elect no leader with this configuration. YAKt's did when it treated every client as a super
/// user, and must continue to.
#[test]
fn unauthenticated_quorum_elects_leader_and_denies_clients() {
    let mut quorum = Quorum::new();
    quorum.start_all_nodes("super.users=User:admin");
    for node in &quorum.nodes {
        let response =
            node.send_request(&DescribeAclsRequest::default().with_pattern_type_filter(1), 3);
        assert_eq!(response.error_code, 31, "as to User:ANONYMOUS by Apache's controllers");
    }
    let logs = quorum.nodes.into_iter().map(Node::stop).collect::<String>();
    assert!(logs.contains("Set super.users=User:admin;User:ANONYMOUS"), "{logs}");
}

/// As `docs/authentication.md` says it: the user's password is another one by now, and one node after the other gets it.
#[test]
#[ignore = "it takes long"]
fn controller_password_is_rotated_by_rolling_restart() {
    let mut quorum = Quorum::new();
    let config_with_password = |password: &str| {
        format!(
            "super.users=User:ctl\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
             sasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
             listener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
             listener.name.controller.scram-sha-512.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required username=ctl password={password};"
        )
    };
    for id in 1..=3 {
        let node_dir = quorum.node_dir(id);
        std::fs::create_dir(&node_dir).unwrap();
        // As `kafka-storage format`, it asks for no logins.
        let lines =
            quorum.config_lines(id, "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT");
        std::fs::write(node_dir.join("format.properties"), format!("{lines}log.dirs=data\n"))
            .unwrap();
        let scram = "SCRAM-SHA-512=[name=ctl,password=new]";
        let args = ["format", "-t", CLUSTER, "-c", "format.properties", "--add-scram", scram];
        successful_stdout(yakt_command(&node_dir, &args).output().unwrap());
    }
    quorum.start_all_nodes(&config_with_password("old"));
    for id in 1..=3 {
        quorum.nodes.remove(0).stop();
        let node = quorum.start_node(id, &config_with_password("new secondary_password=old"));
        node.wait_until_ready();
        quorum.nodes.push(node);
    }
    for id in 1..=3 {
        quorum.nodes.remove(0).stop();
        let node = quorum.start_node(id, &config_with_password("new"));
        node.wait_until_ready();
        quorum.nodes.push(node);
    }
}

/// Connections to these addresses come from 127.0.0.1, unless their sockets are bound.
#[test]
#[ignore = "it takes long"]
fn scram_quorum_forms_and_repairs_itself_on_a_host_with_several_addresses() {
    let quorum = Quorum::new();
    let address = |id: usize| format!("127.0.0.5{id}:{}", quorum.ports[id - 1]);
    let start = |id: usize| {
        let lines = format!(
            "{AUTHORIZER}node.id={id}\nlisteners=CONTROLLER://{}\ncontroller.quorum.voters=1@{},2@{},3@{}\n\
             super.users=User:ctl\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
             sasl.mechanism.controller.protocol=SCRAM-SHA-512\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
             listener.name.controller.scram-sha-512.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required username=ctl password=secret;\n",
            address(id),
            address(1),
            address(2),
            address(3)
        );
        std::fs::create_dir(quorum.node_dir(id)).unwrap();
        Node::spawn(Path::new(YAKT), &quorum.node_dir(id), "info", &lines)
    };
    let mut nodes: Vec<_> = (1..=3).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    nodes.remove(2).stop();
    std::fs::remove_dir_all(quorum.node_dir(3)).unwrap();
    start(3).wait_until_ready();
}

/// Apache's controllers cannot log in to each other with SCRAM before they have a leader. A single one needs no login.
#[test]
fn export_for_a_kafka_quorum_warns_about_scram() {
    let directory = temp_directory();
    let warns = |mechanism: &str, module: &str, controllers: &str| {
        let port = ports::allocate_port();
        let key = mechanism.to_lowercase();
        let file = format!(
            "process.roles=controller\nnode.id=1\nlog.dirs=data\ncontroller.listener.names=CONTROLLER\n\
             listeners=CONTROLLER://127.0.0.1:{port}\ncontroller.quorum.voters=1@127.0.0.1:{port}\n\
             listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
             sasl.mechanism.controller.protocol={mechanism}\nsasl.enabled.mechanisms={mechanism}\n\
             listener.name.controller.{key}.sasl.jaas.config=org.apache.kafka.common.security.{module} \
             required username=ctl password=secret user_ctl=secret;\n"
        );
        std::fs::write(directory.path().join("c.properties"), file).unwrap();
        let export = ["export", "-c", "c.properties", "--controllers", controllers, "-o", "out"];
        let output = yakt_command(directory.path(), &export).output().unwrap();
        String::from_utf8_lossy(&output.stderr).contains("KAFKA-15513")
    };
    let three_voters = "4@a:9093,5@b:9093,6@c:9093";
    assert!(warns("SCRAM-SHA-512", "scram.ScramLoginModule", three_voters));
    assert!(!warns("SCRAM-SHA-512", "scram.ScramLoginModule", "4@a:9093"));
    assert!(!warns("PLAIN", "plain.PlainLoginModule", three_voters));
}

/// As in Apache's documentation.
#[test]
fn jaas_file_from_kafka_opts_is_used() {
    let directory = temp_directory();
    let root = directory.path();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let sections = format!(
        "KafkaServer {{\n  {module}\n  username=\"super\"\n  password=\"${{super.password}}\"\n  user_super=\"${{super.password}}\"\n  user_app=\"a1\";\n}};\n\
         KafkaClient {{ {module} username=super password=s1; }};\n"
    );
    std::fs::write(root.join("jaas.conf"), sections).unwrap();
    let node = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\nlog.dirs=data\n\
                yakt.http.listeners=http://127.0.0.1:0\n\
                listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                sasl.mechanism.controller.protocol=PLAIN\nsuper.users=User:super\n\
                authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
    std::fs::write(root.join("node.properties"), node).unwrap();
    let client = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
    std::fs::write(root.join("client.properties"), client).unwrap();
    let file_option = "-Djava.security.auth.login.config=jaas.conf";
    let without_password =
        yakt_command(root, &["doctor", "node.properties"]).env("KAFKA_OPTS", file_option).output();
    let Output { status, stdout, stderr } = without_password.unwrap();
    let refusal = String::from_utf8([stdout, stderr].concat()).unwrap();
    assert!(!status.success() && refusal.contains("option password: a system"), "{refusal}");
    let with_file = |args: &[&str]| {
        let mut command = yakt_command(root, args);
        command.env("KAFKA_OPTS", format!("-Xmx1g {file_option} -Dsuper.password=s1"));
        command
    };
    let node = Node::from_command(with_file(&["run", "node.properties"]));
    node.wait_until_ready();
    let kafka = node.banner_value("Kafka");
    for login in ["client.properties", "node.properties"] {
        let output = with_file(&["status", kafka, "--command-config", login]).output();
        let status = successful_stdout(output.unwrap());
        assert!(status.contains("1 of 1 voters are up to date"), "{status}");
    }
    let placeholder =
        format!("sasl.jaas.config={module} username=super password=\"${{super.password}}\";");
    std::fs::write(root.join("placeholder.properties"), format!("{client}{placeholder}")).unwrap();
    let args = ["status", kafka, "--command-config", "placeholder.properties"];
    let refusal = String::from_utf8(with_file(&args).output().unwrap().stderr).unwrap();
    assert!(refusal.contains("Invalid username or password"), "{refusal}");
    let doctor = successful_stdout(with_file(&["doctor", "node.properties"]).output().unwrap());
    assert!(!doctor.contains("WRONG"), "{doctor}");
}
