//! A running node replaces a damaged snapshot, and the commands work on a log that cannot be applied.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde_json::Value;
use testkit::node::Node;
use tokio::time::Instant;
use yakt_core::base::ids::Uuid;
use yakt_core::records::batch::{Batch, CutTail};

use crate::backup::create_topic;
use crate::binary::{YAKT, successful_stdout, temp_directory, yakt_command};
use crate::quorum::node::TIMEOUT;
use crate::recover::standalone_config;
use crate::requests;

const PROPERTIES: &str = "node.properties";

fn start_node(root: &Path, config: &str) -> Node {
    let node = Node::spawn(Path::new(YAKT), root, "info", config);
    node.wait_until_ready();
    node
}

fn run_yakt(root: &Path, args: &[&str]) -> String {
    successful_stdout(yakt_command(root, args).output().unwrap())
}

/// Waits until the controller has registered in its present epoch, which it does at some time after it is ready.
pub(crate) fn wait_for_registration(node: &Node) {
    let newest_offset = |action: &str| {
        node.get_json(&format!("/v1/audit?action={action}"))["entries"][0]["offset"].as_i64()
    };
    let epoch_offset = newest_offset("quorum.leader").expect("the history has the election");
    let deadline = Instant::now() + TIMEOUT;
    while newest_offset("controller.register") < Some(epoch_offset) {
        assert!(Instant::now() < deadline, "the controller does not register");
    }
}

/// Starts a new node with a broker and the topic `orders`, and takes a snapshot. Returns the id of the topic.
fn start_with_snapshot(root: &Path, config: &str) -> (Node, Uuid) {
    let node = start_node(root, config);
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":1}}"#;
    assert!(node.http_request("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    let response = node.send_request(&requests::create_topic_request("orders", 2, 1), 7);
    assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 200"));
    (node, response.topics[0].topic_id)
}

fn files_with_extension(root: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(root.join("data")).unwrap().map(|entry| entry.unwrap().path());
    let is_snapshot = |path: &PathBuf| {
        path.extension().is_some_and(|actual| actual == extension)
            && !path.ends_with("bootstrap.checkpoint")
    };
    paths.filter(is_snapshot).collect()
}

#[test]
fn backup_succeeds_although_the_snapshot_is_damaged() {
    let root = temp_directory();
    let root = root.path();
    let config = standalone_config();
    let (node, _) = start_with_snapshot(root, &config);
    let mut damaged_names = Vec::new();
    // The second damage comes after the file was downloaded.
    for folder in ["first", "second"] {
        let path = files_with_extension(root, "checkpoint").into_iter().max().unwrap();
        let bytes = fs::read(&path).unwrap();
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.write_all_at(&[bytes[200] ^ 1], 200).unwrap();
        run_yakt(root, &["backup", node.kafka_address(), "-o", folder]);
        assert!(run_yakt(root, &["dump", node.kafka_address()]).contains("orders"));
        damaged_names.push(path.file_name().unwrap().to_str().unwrap().to_owned());
    }
    let log = node.stop();
    for name in damaged_names {
        assert!(log.contains(&format!("{name} is damaged: the block at byte 0")), "{log}");
    }
    let log = start_node(root, &config).stop();
    assert!(!log.contains("damaged"), "{log}");
}

fn replace_bytes(bytes: &mut [u8], old: &[u8], new: &[u8]) {
    while let Some(position) = bytes.windows(old.len()).position(|window| window == old) {
        bytes[position..position + old.len()].copy_from_slice(new);
    }
}

/// Gives a topic another id in all snapshots, under right checksums.
fn falsify_snapshots(root: &Path, topic_id: Uuid) {
    let crc_bytes = |bytes: &[u8]| crc32c::crc32c(bytes).to_be_bytes();
    for path in files_with_extension(root, "checkpoint") {
        let old_bytes = Bytes::from(fs::read(&path).unwrap());
        let mut new_bytes = Vec::new();
        for batch in Batch::split(old_bytes.clone(), CutTail::Refuse).unwrap() {
            let mut batch = batch.0.to_vec();
            replace_bytes(&mut batch, topic_id.as_bytes(), &[7; 16]);
            let crc = crc_bytes(&batch[21..]);
            batch[17..21].copy_from_slice(&crc);
            new_bytes.extend(batch);
        }
        fs::write(&path, &new_bytes).unwrap();
        for path in files_with_extension(root, "yakt") {
            let mut raft_state = fs::read(&path).unwrap();
            raft_state.truncate(raft_state.len() - 4);
            replace_bytes(&mut raft_state, &crc_bytes(&old_bytes), &crc_bytes(&new_bytes));
            fs::write(&path, [&raft_state[..], &crc_bytes(&raft_state)].concat()).unwrap();
        }
    }
}

/// Creates `early`, deletes `orders`, creates `late`, and stops the node. Then the deletion fits no snapshot.
/// Returns the records of the log.
fn make_log_inapplicable(root: &Path, node: Node, orders_id: Uuid) -> Vec<Value> {
    create_topic(&node, "early");
    let response = node.send_request(&requests::delete_topic_request("orders"), 6);
    assert_eq!(response.responses[0].error_code, 0);
    create_topic(&node, "late");
    node.stop();
    let doctor = run_yakt(root, &["doctor", PROPERTIES]);
    assert!(doctor.contains("OK     log: it applies up to its end"), "{doctor}");
    let records = run_yakt(root, &["dump", "--log", "data"]);
    falsify_snapshots(root, orders_id);
    assert_eq!(run_yakt(root, &["dump", "--log", "data"]), records);
    assert_eq!(run_yakt(root, &["dump", "--log", PROPERTIES]), records);
    records.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Carries out the plan that this command shows, by the command that it prints. Returns the output of both.
pub(crate) fn recover(root: &Path, command: &str) -> (String, String) {
    let plan = run_yakt(root, &[command, PROPERTIES]);
    let confirmation: Vec<_> = plan.lines().last().unwrap().split_whitespace().skip(1).collect();
    let result = run_yakt(root, &confirmation);
    (plan, result)
}

/// Runs the command that both a start and `yakt doctor` advise.
fn follow_advice(root: &Path) -> (String, String) {
    let [start, doctor] = ["run", "doctor"]
        .map(|command| yakt_command(root, &[command, PROPERTIES]).output().unwrap());
    assert_eq!((start.status.code(), doctor.status.code()), (Some(1), Some(1)));
    let [start, doctor] =
        [start.stderr, doctor.stdout].map(|text| String::from_utf8(text).unwrap());
    let commands = [start.lines().last(), doctor.lines().next()].map(|message| {
        let message = message.unwrap();
        assert!(message.contains("cannot apply the log: entry "), "{message}");
        message.split_once("run `yakt ").expect(message).1.split('`').next().unwrap()
    });
    assert_eq!(commands[0], commands[1]);
    recover(root, commands[0])
}

/// Which of the three topics the node has after a start.
fn existing_topics(root: &Path, config: &str) -> Vec<&'static str> {
    let node = start_node(root, config);
    create_topic(&node, "new");
    let exists = |name: &&str| {
        node.http_request("GET", &format!("/v1/topics/{name}"), "").starts_with("HTTP/1.1 200")
    };
    ["orders", "early", "late"].into_iter().filter(exists).collect()
}

#[test]
fn recovery_skips_a_snapshot_that_the_log_does_not_fit() {
    let root = temp_directory();
    let root = root.path();
    let config = standalone_config();
    let (node, orders_id) = start_with_snapshot(root, &config);
    make_log_inapplicable(root, node, orders_id);
    let (plan, result) = follow_advice(root);
    assert!(plan.contains(".checkpoint is not used: the log does not apply to it."), "{plan}");
    assert!(plan.contains("No record is left out.") && !result.contains("left out"), "{plan}");
    assert_eq!(existing_topics(root, &config), ["early", "late"]);
}

#[test]
fn recovery_names_the_records_that_apply_to_no_snapshot() {
    let root = temp_directory();
    let root = root.path();
    let config = standalone_config();
    let (node, orders_id) = start_with_snapshot(root, &config);
    node.stop();
    // After a recovery the log begins at the snapshot.
    recover(root, "recover");
    let node = start_node(root, &config);
    wait_for_registration(&node);
    let records = make_log_inapplicable(root, node, orders_id);
    let deletion = records.iter().find(|record| record["type"] == "REMOVE_TOPIC_RECORD").unwrap();
    let offsets = format!("{} to {}", deletion["offset"], records.last().unwrap()["offset"]);
    let (plan, result) = follow_advice(root);
    for part in [
        &format!("Offsets {offsets} are left out: 1 CONFIG_RECORD, "),
        "2 PARTITION_RECORD, 1 REMOVE_TOPIC_RECORD, 1 TOPIC_RECORD.",
        &format!("The records at offsets {offsets} would be lost"),
        "no other acknowledged records are missing",
    ] {
        assert!(plan.contains(part), "{part}: {plan}");
    }
    assert!(
        result.contains(&format!("The records at offsets {offsets} were left out.")),
        "{result}"
    );
    assert_eq!(existing_topics(root, &config), ["orders", "early"]);
}
