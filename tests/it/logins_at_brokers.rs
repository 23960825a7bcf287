//! A refused login at the brokers is a problem while all nodes run. Another YAKt node stands in for the broker's listener.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use testkit::node::{CLUSTER, Node, three_voter_configs};
use testkit::ports::allocate_port;
use yakt_core::base::ids::Uuid;

use crate::binary::{YAKT, start_standalone, temp_directory, yakt_command};
use crate::health::assert_problems_reported;
use crate::remedies::{wait_for_remedy, wait_until};
use crate::requests::broker_registration;

const PROBLEM: &str = "failed_logins_at_brokers";
const KEYS: &str = "broker.session.timeout.ms=600000\nyakt.crash.detection.enable=false\n\
                    yakt.moves.client.config=login\n";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SASL_PLAINTEXT: i16 = 2;

/// A listener at this port that accepts the user `yakt` with this password.
fn start_listener(port: u16, password: &str) -> (Node, TempDir) {
    let root = temp_directory();
    let keys = format!(
        "listeners=CONTROLLER://127.0.0.1:{port}\ncontroller.quorum.voters=3000@127.0.0.1:{port}\n\
         listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\nlistener.name.controller.plain.sasl.jaas.config={PLAIN} \
         username=\"yakt\" password=\"{password}\" user_yakt=\"{password}\";"
    );
    (start_standalone(root.path(), "info", &keys), root)
}

fn write_login(root: &TempDir, password: &str) {
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={PLAIN} username=\"yakt\" password=\"{password}\";\n"
    );
    fs::write(root.path().join("login.new"), text).unwrap();
    fs::rename(root.path().join("login.new"), root.path().join("login")).unwrap();
}

fn register_broker(leader: &Node, port: u16) {
    let mut request = broker_registration(101, CLUSTER, Uuid::from_u128(1));
    let listener = &mut request.listeners[0];
    (listener.host, listener.port) = ("127.0.0.1".into(), port);
    listener.security_protocol = SASL_PLAINTEXT;
    leader.start_broker(&request);
}

fn wait_until_healthy(node: &Node) {
    node.wait_for_response_text("/v1/health", r#""status":"healthy""#);
}

#[test]
fn outdated_password_is_a_problem_until_its_file_is_corrected() {
    let (root, port, address) = (temp_directory(), allocate_port(), testkit::ports::free_address());
    let _listener = start_listener(port, "new-73915");
    write_login(&root, "old-73915");
    let keys =
        format!("{KEYS}listeners=CONTROLLER://{address}\ncontroller.quorum.voters=3000@{address}");
    let node = start_standalone(root.path(), "info", &keys);
    register_broker(&node, port);
    let remedy = wait_for_remedy(&node, "correct_login_at_brokers", &[3000]);
    assert_problems_reported(&node, &[PROBLEM]);
    let health = node.http_get("/v1/health");
    assert!(health.contains("its login fails at broker 101"), "{health}");

    let command = remedy["command"].as_str().unwrap().replace("FILE", "node.properties");
    let words: Vec<_> = command.split(' ').skip(1).collect();
    let doctor = yakt_command(root.path(), &words).output().unwrap().stdout;
    let doctor = String::from_utf8(doctor).unwrap();
    assert!(doctor.contains("Correct the login or the certificates"), "{doctor}");
    write_login(&root, "new-73915");
    wait_until_healthy(&node);
    let log = node.stop();
    assert_eq!(log.matches("this node cannot log in to broker 101: ").count(), 1, "{log}");
    assert!(!(log + &health).contains("73915"));
}

#[test]
#[ignore = "it waits for the next login"]
fn password_that_changes_while_all_nodes_run_is_a_problem_of_each_controller() {
    let (roots, (configs, _)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let port = allocate_port();
    let (listener, _root) = start_listener(port, "old");
    let nodes = [0, 1, 2].map(|index| {
        write_login(&roots[index], "old");
        Node::spawn(Path::new(YAKT), roots[index].path(), "info", &(configs[index].clone() + KEYS))
    });
    wait_until_healthy(&nodes[0]);
    let leader = nodes[0].get_json("/v1/quorum")["leader"].as_u64().unwrap() as usize - 1;
    register_broker(&nodes[leader], port);
    let login_count = || {
        let metrics = listener.http_get("/metrics");
        let counts = metrics.lines().filter(|line| line.starts_with("yakt_logins_total"));
        counts.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum::<f64>()
    };
    // The cluster does not stay healthy, because the broker never reads the metadata log.
    let has_problem = || nodes[leader].http_get("/v1/health").contains(PROBLEM);
    wait_until(|| login_count() >= 3.0);
    assert!(!has_problem());

    listener.kill();
    let _listener = start_listener(port, "new");
    wait_for_remedy(&nodes[leader], "correct_login_at_brokers", &[1, 2, 3]);
    let follower = (leader + 1) % 3;
    (0..3).filter(|it| *it != follower).for_each(|it| write_login(&roots[it], "new"));
    wait_for_remedy(&nodes[leader], "correct_login_at_brokers", &[follower as i32 + 1]);
    write_login(&roots[follower], "new");
    wait_until(|| !has_problem());
}
