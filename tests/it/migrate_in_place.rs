//! `yakt migrate-in-place` with real processes. `scripts/suites/strimzi` runs it with Apache's controllers and a broker.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use testkit::node::{CLUSTER, Node};

use crate::backup::create_topic;
use crate::binary::{YAKT, assert_refused, successful_stdout, temp_directory, yakt_command};

const SEGMENT: &str = "data/__cluster_metadata-0/00000000000000000000.log";

/// The directory of Kafka's controller 3000 after Strimzi's start script has deleted `quorum-state`. Returns the
/// lines of its file; `other_voters` are further voters.
fn create_kafka_directory(root: &Path, other_voters: &str) -> String {
    let recorded_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden/log");
    fs::create_dir_all(root.join("data/__cluster_metadata-0")).unwrap();
    fs::copy(recorded_dir.join("00000000000000000000.log"), root.join(SEGMENT)).unwrap();
    let meta = format!("version=1\ncluster.id={CLUSTER}\nnode.id=3000\n");
    fs::write(root.join("data/meta.properties"), meta).unwrap();
    // No other test uses this address, so its port stays free.
    let address = TcpListener::bind("127.0.36.1:0").unwrap().local_addr().unwrap();
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters=3000@{address}{other_voters}\nauthorizer.class.name=\n"
    );
    fs::write(root.join("node.properties"), format!("log.dirs=data\n{lines}")).unwrap();
    lines
}

fn migrate_args(to: &str) -> [&str; 6] {
    ["migrate-in-place", "node.properties", "--cluster-id", CLUSTER, "--to", to]
}

#[test]
fn single_controller_migrates_both_ways_with_topics() {
    let root = temp_directory();
    let root = root.path();
    let lines = create_kafka_directory(root, "");
    let doctor = yakt_command(root, &["doctor", "node.properties"]).output().unwrap();
    let findings = String::from_utf8_lossy(&doctor.stdout);
    assert!(findings.contains("holds the log of an Apache Kafka controller"), "{findings}");
    assert!(!doctor.status.success());

    let run_migration =
        |to| successful_stdout(yakt_command(root, &migrate_args(to)).output().unwrap());
    assert!(run_migration("yakt").contains("is migrated to YAKt. Its old files are in"));
    assert!(run_migration("yakt").contains("is migrated to YAKt already"));
    let node = Node::spawn(Path::new(YAKT), root, "warn", &lines);
    node.wait_until_ready();
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":77}}"#;
    assert!(node.http_request("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    create_topic(&node, "under-yakt");
    node.wait_for_response_text("/v1/topics", "under-yakt");
    let in_use = yakt_command(root, &migrate_args("kafka")).output().unwrap();
    assert!(!in_use.status.success(), "{in_use:?}");
    node.kill();

    assert!(run_migration("kafka").contains("is migrated to Apache Kafka. Its old files are in"));
    assert!(!root.join("data/raft").exists());
    assert!(run_migration("yakt").contains("is migrated to YAKt. Its old files are in"));
    let node = Node::spawn(Path::new(YAKT), root, "warn", &lines);
    node.wait_for_response_text("/v1/topics", "under-yakt");
    assert_eq!(fs::read_dir(root.join("data/replaced")).unwrap().count(), 3);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs several loopback addresses")]
fn migration_waits_for_unreachable_voter() {
    let root = temp_directory();
    let root = root.path();
    let unreachable_address = TcpListener::bind("127.0.36.2:0").unwrap().local_addr().unwrap();
    create_kafka_directory(root, &format!(",3001@{unreachable_address}"));
    let mut process =
        yakt_command(root, &migrate_args("yakt")).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines().map_while(Result::ok);
    let waiting_line = lines.find(|line| line.starts_with("Waiting"));
    process.kill().unwrap();
    process.wait().unwrap();
    assert!(waiting_line.unwrap().starts_with("Waiting: controller 3001 does not answer"));
    assert!(
        successful_stdout(yakt_command(root, &migrate_args("kafka")).output().unwrap())
            .contains("already")
    );
    assert!(!root.join("data/migration").exists());
    assert_eq!(fs::read_dir(root.join("data/__cluster_metadata-0")).unwrap().count(), 1);

    fs::create_dir(root.join("data/migration")).unwrap();
    fs::write(root.join("data/migration/to-yakt"), "").unwrap();
    let expected = "data is in a migration to YAKt that cannot be undone: finish it with yakt migrate-in-place --to yakt";
    assert_refused(root, &migrate_args("kafka"), expected);
    assert_refused(root, &["run", "node.properties"], expected);
}
