//! Tests `yakt tail`, `yakt dump` and `yakt diff` on a running node, on its directory after it stops, and on Kafka's files.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Output, Stdio};

use serde_json::Value;
use testkit::node::Node;
use testkit::process::Signal;

use super::ports;
use crate::binary::{
    start_node, successful_stdout, temp_directory, write_properties, yakt_command,
};

fn run_yakt(directory: &Path, args: &[&str]) -> Output {
    yakt_command(directory, args).env("TMPDIR", directory).output().expect("yakt runs")
}

fn create_topic(node: &Node, topic: &str) {
    let body = format!(r#"{{"name": "TopicRecord", "fields": {{"name": "{topic}"}}}}"#);
    let response = node.http_request("POST", "/create_topic", &body);
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[test]
fn dump_ends_while_writes_continue() {
    const TOPICS_MAX: usize = 20_000;
    let directory = temp_directory();
    let root = directory.path();
    let kafka = ports::free_address();
    write_properties(
        root,
        &format!("listeners=CONTROLLER://{kafka}\ncontroller.quorum.bootstrap.servers={kafka}"),
    );
    let node = start_node(root, &["run", "node.properties"]);
    node.wait_until_ready();
    create_topic(&node, "Likes");

    std::thread::scope(|scope| {
        let dump = scope.spawn(|| successful_stdout(run_yakt(root, &["dump", &kafka])));
        let has_ended = (0..TOPICS_MAX).any(|number| {
            create_topic(&node, &format!("topic-{number}"));
            dump.is_finished()
        });
        assert!(has_ended, "the dump waited for the end of the writes");
        assert!(dump.join().unwrap().contains("Likes"));
    });
}

#[test]
fn tail_dump_diff_read_nodes_directories_and_files() {
    let directory = temp_directory();
    let root = directory.path();
    let kafka = ports::free_address();
    write_properties(
        root,
        &format!("listeners=CONTROLLER://{kafka}\ncontroller.quorum.bootstrap.servers={kafka}"),
    );
    let node = start_node(root, &["run", "node.properties"]);
    node.wait_until_ready();
    create_topic(&node, "Likes");

    // Changes are printed when they happen, until the reader closes the pipe.
    let web = format!("http://{}", node.banner_value("HTTP"));
    let mut tail = yakt_command(root, &["tail", "--since", "0", &web]);
    let mut tail = tail.stdout(Stdio::piped()).spawn().expect("yakt runs");
    let mut lines = BufReader::new(tail.stdout.take().expect("piped")).lines();
    let mut read_until_suffix =
        |end: &str| lines.by_ref().map(|line| line.expect("text")).find(|line| line.ends_with(end));
    assert!(read_until_suffix("created Likes").is_some());
    create_topic(&node, "Comments");
    assert!(read_until_suffix("created Comments").is_some());
    drop(lines);
    assert_eq!(tail.wait().expect("it ends").code(), Some(0));

    let dump_output = successful_stdout(run_yakt(root, &["dump", &kafka]));
    let topics = dump_output.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let topics = topics
        .filter(|record| record["type"] == "TOPIC_RECORD")
        .map(|record| record["data"]["name"].clone());
    assert_eq!(topics.collect::<Vec<_>>(), ["Comments", "Likes"]);
    assert_eq!(
        run_yakt(root, &["diff", &kafka, &web]).status.code(),
        Some(0),
        "HTTP gives the same"
    );
    assert_eq!(successful_stdout(run_yakt(root, &["dump", &web])), dump_output);
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));

    // The directory gives the same output, and so do Kafka's files, without the principal.
    assert_eq!(successful_stdout(run_yakt(root, &["dump", "data"])), dump_output);
    assert!(
        successful_stdout(run_yakt(root, &["tail", "-c", "node.properties"]))
            .ends_with("created Comments\n")
    );
    let log = successful_stdout(run_yakt(
        root,
        &["export", "--log", "-c", "node.properties", "-o", "out"],
    ));
    let snapshot = successful_stdout(run_yakt(
        root,
        &["export", "--snapshot", "-c", "node.properties", "-o", "out"],
    ));
    let (log, snapshot) = (log.trim_end(), snapshot.trim_end());
    let changes = successful_stdout(run_yakt(root, &["tail", log]));
    assert!(changes.ends_with("Z  created Comments\n"), "{changes}");
    assert_eq!(run_yakt(root, &["diff", snapshot, "data"]).status.code(), Some(0));

    // Of a damaged file comes what can be read, then where it ends.
    let bytes = fs::read(root.join(log)).expect("it is there");
    fs::write(root.join("cut.log"), &bytes[..bytes.len() - 1]).expect("written");
    let truncated_output = run_yakt(root, &["dump", "cut.log"]);
    assert_eq!(truncated_output.status.code(), Some(1));
    let (out, stderr) = (
        String::from_utf8_lossy(&truncated_output.stdout),
        String::from_utf8_lossy(&truncated_output.stderr),
    );
    assert!(
        out.contains("Likes") && stderr.starts_with("yakt: cut.log cannot be read from byte "),
        "{stderr}"
    );
    assert_eq!(run_yakt(root, &["diff", "nowhere", "data"]).status.code(), Some(2));
    let remaining_files =
        fs::read_dir(root).expect("a directory").map(|entry| entry.expect("a file").file_name());
    assert!(remaining_files.into_iter().all(|name| !name.to_string_lossy().starts_with("yakt-")));
}
