//! Tests how three controllers with an authorizer authenticate each other, also during a rolling configuration change.

use std::path::Path;

use kafka_protocol::messages::DescribeAclsRequest;

use super::cli::{self, directory, printed, yakt};
use super::ports;
use super::process::{CLUSTER, Node, YAKT};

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
        let ports = [ports::take(), ports::take(), ports::take()];
        Self { directory: directory(), ports, nodes: Vec::new() }
    }

    fn lines(&self, id: usize, more: &str) -> String {
        let [one, two, three] = self.ports;
        let voters = format!("1@127.0.0.1:{one},2@127.0.0.1:{two},3@127.0.0.1:{three}");
        let own =
            format!("node.id={id}\nlisteners=CONTROLLER://127.0.0.1:{}\n", self.ports[id - 1]);
        format!("{AUTHORIZER}{own}controller.quorum.voters={voters}\n{more}\n")
    }

    fn place(&self, id: usize) -> std::path::PathBuf {
        self.directory.path().join(id.to_string())
    }

    fn start(&self, id: usize, more: &str) -> Node {
        let place = self.place(id);
        std::fs::create_dir_all(&place).unwrap();
        Node::of(Path::new(YAKT), &place, "info", &self.lines(id, more))
    }

    fn start_all(&mut self, more: &str) {
        self.nodes = (1..=3).map(|id| self.start(id, more)).collect();
        self.nodes.iter().for_each(Node::wait_until_ready);
    }
}

/// Apache's controllers elect no leader with this configuration. YAKt's did when it treated every client as a super
/// user, and must continue to.
#[test]
fn controllers_without_authentication_elect_a_leader_and_give_no_rights_to_others() {
    let mut quorum = Quorum::new();
    quorum.start_all("super.users=User:admin");
    for node in &quorum.nodes {
        let answer = node.ask(&DescribeAclsRequest::default().with_pattern_type_filter(1), 3);
        assert_eq!(answer.error_code, 31, "as to User:ANONYMOUS by Apache's controllers");
    }
    let logs = quorum.nodes.into_iter().map(Node::stop).collect::<String>();
    assert!(logs.contains("Set super.users=User:admin;User:ANONYMOUS"), "{logs}");
}

/// As `docs/authentication.md` says it: the user's password is another one by now, and one node after the other gets it.
#[test]
fn controllers_get_another_password_one_by_one() {
    let mut quorum = Quorum::new();
    let with = |password: &str| {
        format!(
            "super.users=User:ctl\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
             sasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
             listener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
             listener.name.controller.scram-sha-512.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required username=ctl password={password};"
        )
    };
    for id in 1..=3 {
        let place = quorum.place(id);
        std::fs::create_dir(&place).unwrap();
        // As `kafka-storage format`, it asks for no logins.
        let lines = quorum.lines(id, "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT");
        std::fs::write(place.join("format.properties"), format!("{lines}log.dirs=data\n")).unwrap();
        let scram = "SCRAM-SHA-512=[name=ctl,password=new]";
        let args = ["format", "-t", CLUSTER, "-c", "format.properties", "--add-scram", scram];
        printed(yakt(&place, &args).output().unwrap());
    }
    quorum.start_all(&with("old"));
    for id in 1..=3 {
        quorum.nodes.remove(0).stop();
        let node = quorum.start(id, &with("new secondary_password=old"));
        node.wait_until_ready();
        quorum.nodes.push(node);
    }
    for id in 1..=3 {
        quorum.nodes.remove(0).stop();
        let node = quorum.start(id, &with("new"));
        node.wait_until_ready();
        quorum.nodes.push(node);
    }
}

/// Apache's controllers cannot log in to each other with SCRAM before they have a leader. A single one needs no login.
#[test]
fn a_migration_to_several_of_apaches_controllers_warns_of_scram() {
    let directory = directory();
    let warns = |mechanism: &str, module: &str, controllers: &str| {
        let port = ports::take();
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
        let ids: Vec<_> = controllers.split(',').map(|it| &it[..1]).collect();
        let hand_back = ["hand-back", "c.properties", "--to", &ids.join(",")];
        let export = ["export", "-c", "c.properties", "--controllers", controllers, "-o", "out"];
        [&hand_back[..], &export].map(|args| {
            let output = yakt(directory.path(), args).output().unwrap();
            String::from_utf8_lossy(&output.stderr).contains("KAFKA-15513")
        })
    };
    let three = "4@a:9093,5@b:9093,6@c:9093";
    assert_eq!(warns("SCRAM-SHA-512", "scram.ScramLoginModule", three), [true; 2]);
    assert_eq!(warns("SCRAM-SHA-512", "scram.ScramLoginModule", "4@a:9093"), [false; 2]);
    assert_eq!(warns("PLAIN", "plain.PlainLoginModule", three), [false; 2]);
}

/// As in Apache's documentation.
#[test]
fn logins_may_be_in_the_jaas_file_that_kafka_opts_names() {
    let directory = directory();
    let here = directory.path();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let sections = format!(
        "KafkaServer {{\n  {module}\n  username=\"super\"\n  password=\"s1\"\n  user_super=\"s1\"\n  user_app=\"a1\";\n}};\n\
         KafkaClient {{ {module} username=super password=s1; }};\n"
    );
    std::fs::write(here.join("jaas.conf"), sections).unwrap();
    let node = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\nlog.dirs=data\n\
                yakt.http.listeners=http://127.0.0.1:0\n\
                listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                sasl.mechanism.controller.protocol=PLAIN\nsuper.users=User:super\n\
                authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
    std::fs::write(here.join("node.properties"), node).unwrap();
    let client = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
    std::fs::write(here.join("client.properties"), client).unwrap();
    let with_file = |args: &[&str]| {
        let mut command = yakt(here, args);
        command.env("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config=jaas.conf");
        command
    };
    let node = cli::Node::of(with_file(&["run", "node.properties"]));
    node.wait_until_ready();
    let kafka = node.told("Kafka");
    for login in ["client.properties", "node.properties"] {
        let asked = with_file(&["status", kafka, "--command-config", login]).output();
        let status = printed(asked.unwrap());
        assert!(status.contains("1 of 1 voters are up to date"), "{status}");
    }
    let doctor = printed(with_file(&["doctor", "node.properties"]).output().unwrap());
    assert!(!doctor.contains("WRONG"), "{doctor}");
}
