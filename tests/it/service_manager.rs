//! Tests a node that runs as a service: its notifications to the service manager, its machine-readable log, and the
//! output of `yakt status` and `yakt doctor`.

use std::io::Read;
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use testkit::node::Node;
use testkit::process::Signal;

use crate::binary::{assert_refused, start_node, successful_stdout, temp_directory, yakt_command};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A file for one node that asks for a password, on ports that the system chooses; and one for alice, who has one.
pub(super) fn write_sasl_configs(directory: &Path) {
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

fn run_yakt(directory: &Path, args: &[&str]) -> Output {
    yakt_command(directory, args).output().expect("yakt runs")
}

#[test]
fn status_and_doctor_inspect_secured_node() {
    let directory = temp_directory();
    let root = directory.path();
    write_sasl_configs(root);
    let doctor = successful_stdout(run_yakt(root, &["doctor", "-c", "node.properties"]));
    assert!(doctor.contains("data is not formatted yet, and is writable"), "{doctor}");
    assert!(!root.join("data").exists(), "it only looks");

    let node = start_node(root, &["run", "node.properties"]);
    node.wait_until_ready();
    let kafka = node.banner_value("Kafka").to_owned();
    // With the file of a user that has credentials, and with the node's own file.
    for login in ["alice.properties", "node.properties"] {
        let status =
            successful_stdout(run_yakt(root, &["status", &kafka, "--command-config", login]));
        assert!(status.contains("1 of 1 voters are up to date"), "{status}");
        assert!(status.ends_with("Cluster is healthy.\n"), "{status}");
    }
    let doctor = successful_stdout(run_yakt(root, &["doctor", "node.properties"]));
    assert!(doctor.contains("runs this node, and has its ports"), "{doctor}");

    let http = node.banner_value("HTTP");
    let anonymous_output = run_yakt(root, &["status", http]);
    assert!(
        String::from_utf8_lossy(&anonymous_output.stderr).contains("401"),
        "{anonymous_output:?}"
    );
    let over_http = successful_stdout(run_yakt(
        root,
        &["status", http, "--command-config", "alice.properties"],
    ));
    assert!(over_http.contains("1 of 1 voters are up to date"), "{over_http}");
    let anonymous_output = run_yakt(root, &["status", &kafka]);
    assert_eq!(anonymous_output.status.code(), Some(1), "{anonymous_output:?}");
    std::fs::write(root.join("odd.properties"), "security.protocol=TLS\n").expect("written");
    assert_refused(
        root,
        &["status", &kafka, "--command-config", "odd.properties"],
        "security.protocol=TLS: it must be one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL",
    );
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    let after_stop = run_yakt(root, &["status", &kafka, "--command-config", "alice.properties"]);
    let stderr = String::from_utf8_lossy(&after_stop.stderr);
    assert!(stderr.contains("cannot be reached") && stderr.lines().count() == 1, "{stderr}");
    assert_eq!(after_stop.status.code(), Some(1));
}

#[test]
fn doctor_checks_a_controller_that_only_variables_configure() {
    let (directory, address) = (temp_directory(), testkit::ports::free_address());
    let root = directory.path();
    assert_refused(
        root,
        &["doctor"],
        "no environment variable configures a controller: name its properties file",
    );
    let doctor = |advertised_port: &str| {
        let variables = [
            ("KAFKA_PROCESS_ROLES", "controller"),
            ("KAFKA_NODE_ID", "1"),
            ("KAFKA_LISTENERS", &format!("CONTROLLER://{address}")),
            ("KAFKA_ADVERTISED_LISTENERS", &format!("CONTROLLER://:{advertised_port}")),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", &format!("1@{address}")),
            ("YAKT_HTTP_LISTENERS", "http://127.0.0.1:0"),
        ];
        yakt_command(root, &["doctor"]).envs(variables).output().unwrap()
    };
    let output = successful_stdout(doctor(address.rsplit_once(':').unwrap().1));
    assert!(output.contains(&format!("CONTROLLER://{address} is free")), "{output}");
    let error = String::from_utf8(doctor("1").stderr).unwrap();
    assert!(error.contains("it needs a host, because listeners has another port"), "{error}");
}

#[test]
fn doctor_reports_configuration_errors() {
    let directory = temp_directory();
    let occupied_port = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = occupied_port.local_addr().expect("bound");
    std::fs::write(directory.path().join("file"), "").expect("written");
    let text = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://{address}\nlog.dirs=file/data\n\
         controller.quorum.voters=1@{address},2@127.0.0.1:1\nyakt.http.listeners=\n"
    );
    std::fs::write(directory.path().join("node.properties"), text).expect("written");
    let output = run_yakt(directory.path(), &["doctor", "-c", "node.properties"]);
    let stdout = String::from_utf8(output.stdout).expect("text");
    assert_eq!(output.status.code(), Some(1), "{stdout}");
    for line in [
        format!(
            "ERROR  port: cannot listen on CONTROLLER://{address}: another process listens there"
        ),
        "WARN   controller: 127.0.0.1:1 cannot be reached".to_owned(),
    ] {
        assert!(
            stdout.lines().any(|actual| actual.starts_with(&line)),
            "{line} is not in\n{stdout}"
        );
    }
    assert!(stdout.contains("file is not a directory\n"), "{stdout}");
    assert!(stdout.ends_with("Configuration errors: 2.\n"), "{stdout}");
}

#[test]
fn doctor_rejects_two_listeners_on_one_port() {
    let directory = temp_directory();
    let text = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
                controller.quorum.voters=1@127.0.0.1:9093\nyakt.http.listeners=http://0.0.0.0:9093\n";
    std::fs::write(directory.path().join("node.properties"), text).expect("written");
    assert_refused(
        directory.path(),
        &["doctor", "node.properties"],
        "yakt.http.listeners=http://0.0.0.0:9093: CONTROLLER://127.0.0.1:9093 in listeners has the same port; give \
         each one of its own",
    );
}

#[test]
fn service_manager_receives_status_notifications() {
    let directory = temp_directory();
    let root = directory.path();
    write_sasl_configs(root);
    let manager = UnixDatagram::bind(root.join("notify")).expect("a socket");
    manager.set_read_timeout(Some(TIMEOUT)).expect("set");
    // Waits until all of these notifications have arrived, in this order.
    let expect_notifications = |expected: &[&str]| {
        for expected in expected {
            let mut buffer = [0; 1_000];
            while {
                let length = manager.recv(&mut buffer).unwrap_or_else(|_| panic!("no {expected}"));
                !String::from_utf8_lossy(&buffer[..length]).contains(expected)
            } {}
        }
    };
    let mut command = yakt_command(root, &["run", "node.properties"]);
    command.env("NOTIFY_SOCKET", root.join("notify")).env("WATCHDOG_USEC", "300000");
    command.env("YAKT_LOG_FORMAT", "json");
    let mut node = Node::from_command(command);
    expect_notifications(&["STATUS=Node 1 leads in epoch", "READY=1", "WATCHDOG=1"]);

    let mut text = std::fs::read_to_string(root.join("node.properties")).expect("it is there");
    text += "yakt.log=yakt::wire=debug,yakt::cli=info\n";
    std::fs::write(root.join("node.properties"), text).expect("written");
    node.process.send_signal(Signal::HUP).expect("it runs");
    expect_notifications(&["RELOADING=1", "READY=1"]);
    let mut client = TcpStream::connect(node.banner_value("Kafka")).expect("it listens");
    client.shutdown(Shutdown::Write).expect("it is open");
    client.read_to_end(&mut Vec::new()).expect("the node closes it as well");

    let mut log = node.process.child.stderr.take().expect("piped");
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    expect_notifications(&["STOPPING=1"]);
    let mut log_text = String::new();
    log.read_to_string(&mut log_text).expect("text");
    let lines: Vec<serde_json::Value> =
        log_text.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let has_message = |text: &str| {
        lines
            .iter()
            .any(|line| line["message"].as_str().is_some_and(|message| message.contains(text)))
    };
    assert!(has_message("SIGHUP: reloading yakt.log and certificates"), "{log_text}");
    assert!(has_message("connection closed"), "the new filter counts: {log_text}");
}
