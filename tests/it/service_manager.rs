//! Tests a node that runs as a service: its notifications to the service manager, its machine-readable log, and the
//! output of `yakt status` and `yakt doctor`.

use std::io::Read;
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use super::cli::{Node, directory, printed, refused, yakt};

const PATIENCE: Duration = Duration::from_secs(60);

/// A file for one node that asks for a password, on ports that the system chooses; and one for alice, who has one.
pub(super) fn secured(directory: &Path) {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let node = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\nlog.dirs=data\n\
         yakt.http.listeners=http://127.0.0.1:0\n\
         listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={module} username=\"node\" password=\"secret\" \
         user_node=\"secret\" user_alice=\"hush\";\n"
    );
    std::fs::write(directory.join("node.properties"), node).expect("written");
    let alice = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={module} username=\"alice\" password=\"hush\";\n"
    );
    std::fs::write(directory.join("alice.properties"), alice).expect("written");
}

fn run(directory: &Path, args: &[&str]) -> Output {
    yakt(directory, args).output().expect("yakt runs")
}

#[test]
fn a_node_is_looked_at_with_a_login_or_without() {
    let directory = directory();
    let here = directory.path();
    secured(here);
    let doctor = printed(run(here, &["doctor", "-c", "node.properties"]));
    assert!(doctor.contains("data is not formatted yet, and is writable"), "{doctor}");
    assert!(!here.join("data").exists(), "it only looks");

    let node = Node::start(here, &["run", "node.properties"]);
    node.wait_until_ready();
    let kafka = node.told("Kafka").to_owned();
    // With the file of a user that has credentials, and with the node's own file.
    for login in ["alice.properties", "node.properties"] {
        let status = printed(run(here, &["status", &kafka, "--command-config", login]));
        assert!(status.contains("1 of 1 voters are up to date"), "{status}");
        assert!(status.ends_with("Cluster is healthy.\n"), "{status}");
    }
    let doctor = printed(run(here, &["doctor", "node.properties"]));
    assert!(doctor.contains("runs this node, and has its ports"), "{doctor}");

    let over_http = printed(run(here, &["status", node.told("HTTP")]));
    assert!(over_http.contains("1 of 1 voters are up to date"), "{over_http}");
    let stranger = run(here, &["status", &kafka]);
    assert_eq!(stranger.status.code(), Some(1), "{stranger:?}");
    std::fs::write(here.join("odd.properties"), "security.protocol=TLS\n").expect("written");
    refused(
        here,
        &["status", &kafka, "--command-config", "odd.properties"],
        "security.protocol=TLS: it must be one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL",
    );
    assert_eq!(node.stop("TERM"), Some(0));
    let gone = run(here, &["status", &kafka, "--command-config", "alice.properties"]);
    let said = String::from_utf8_lossy(&gone.stderr);
    assert!(said.contains("cannot be reached") && said.lines().count() == 1, "{said}");
    assert_eq!(gone.status.code(), Some(1));
}

#[test]
fn the_doctor_names_what_will_not_work() {
    let directory = directory();
    let holder = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = holder.local_addr().expect("bound");
    std::fs::write(directory.path().join("file"), "").expect("written");
    let text = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://{taken}\nlog.dirs=file/data\n\
         controller.quorum.voters=1@{taken},2@127.0.0.1:1\nyakt.http.listeners=\n"
    );
    std::fs::write(directory.path().join("node.properties"), text).expect("written");
    let output = run(directory.path(), &["doctor", "-c", "node.properties"]);
    let said = String::from_utf8(output.stdout).expect("text");
    assert_eq!(output.status.code(), Some(1), "{said}");
    for line in [
        format!(
            "ERROR  port: cannot listen on CONTROLLER://{taken}: another process listens there"
        ),
        "WARN   controller: 127.0.0.1:1 cannot be reached".to_owned(),
    ] {
        assert!(said.lines().any(|it| it.starts_with(&line)), "{line} is not in\n{said}");
    }
    assert!(said.contains("file is no directory\n"), "{said}");
    assert!(said.ends_with("Configuration errors: 2.\n"), "{said}");
}

#[test]
fn the_doctor_refuses_two_listeners_on_one_port() {
    let directory = directory();
    let text = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
                controller.quorum.voters=1@127.0.0.1:9093\nyakt.http.listeners=http://0.0.0.0:9093\n";
    std::fs::write(directory.path().join("node.properties"), text).expect("written");
    refused(
        directory.path(),
        &["doctor", "node.properties"],
        "yakt.http.listeners=http://0.0.0.0:9093: CONTROLLER://127.0.0.1:9093 in listeners has the same port; give \
         each one of its own",
    );
}

#[test]
fn the_service_manager_hears_how_the_node_is() {
    let directory = directory();
    let here = directory.path();
    secured(here);
    let manager = UnixDatagram::bind(here.join("notify")).expect("a socket");
    manager.set_read_timeout(Some(PATIENCE)).expect("set");
    // Waits until all of these notifications have arrived, in this order.
    let hears = |wanted: &[&str]| {
        for wanted in wanted {
            let mut heard = [0; 1_000];
            while {
                let length = manager.recv(&mut heard).unwrap_or_else(|_| panic!("no {wanted}"));
                !String::from_utf8_lossy(&heard[..length]).contains(wanted)
            } {}
        }
    };
    let mut command = yakt(here, &["run", "node.properties"]);
    command.env("NOTIFY_SOCKET", here.join("notify")).env("WATCHDOG_USEC", "300000");
    command.env("YAKT_LOG_FORMAT", "json");
    let mut node = Node::of(command);
    hears(&["STATUS=Node 1 leads in epoch", "READY=1", "WATCHDOG=1"]);

    let mut text = std::fs::read_to_string(here.join("node.properties")).expect("it is there");
    text += "yakt.log=yakt::wire=debug,yakt::cli=info\n";
    std::fs::write(here.join("node.properties"), text).expect("written");
    let pid = node.process.id().to_string();
    Command::new("kill").args(["-s", "HUP", &pid]).status().expect("kill runs");
    hears(&["RELOADING=1", "READY=1"]);
    let mut client = TcpStream::connect(node.told("Kafka")).expect("it listens");
    client.shutdown(Shutdown::Write).expect("it is open");
    client.read_to_end(&mut Vec::new()).expect("the node closes it as well");

    let mut log = node.process.stderr.take().expect("piped");
    assert_eq!(node.stop("TERM"), Some(0));
    hears(&["STOPPING=1"]);
    let mut said = String::new();
    log.read_to_string(&mut said).expect("text");
    let lines: Vec<serde_json::Value> =
        said.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let has = |text: &str| {
        lines.iter().any(|line| line["message"].as_str().is_some_and(|it| it.contains(text)))
    };
    assert!(has("SIGHUP: reloading yakt.log and certificates"), "{said}");
    assert!(has("connection closed"), "the new filter counts: {said}");
}
