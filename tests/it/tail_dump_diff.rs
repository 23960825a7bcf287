//! Tests `yakt tail`, `yakt dump` and `yakt diff` on a running node, on its directory after it stops, and on Kafka's files.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Output, Stdio};

use serde_json::Value;
use testkit::node::Node;
use testkit::process::Signal;

use super::ports;
use crate::binary::{directory, properties, start_node, stdout_of, yakt};

fn run(directory: &Path, args: &[&str]) -> Output {
    yakt(directory, args).env("TMPDIR", directory).output().expect("yakt runs")
}

fn create(node: &Node, topic: &str) {
    let body = format!(r#"{{"name": "TopicRecord", "fields": {{"name": "{topic}"}}}}"#);
    let response = node.http("POST", "/create_topic", &body);
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[test]
fn dump_ends_while_writes_continue() {
    const TOPICS_MAX: usize = 20_000;
    let directory = directory();
    let root = directory.path();
    let kafka = ports::address();
    properties(
        root,
        &format!("listeners=CONTROLLER://{kafka}\ncontroller.quorum.bootstrap.servers={kafka}"),
    );
    let node = start_node(root, &["run", "node.properties"]);
    node.wait_until_ready();
    create(&node, "Likes");

    std::thread::scope(|scope| {
        let dump = scope.spawn(|| stdout_of(run(root, &["dump", &kafka])));
        let has_ended = (0..TOPICS_MAX).any(|number| {
            create(&node, &format!("topic-{number}"));
            dump.is_finished()
        });
        assert!(has_ended, "the dump waited for the end of the writes");
        assert!(dump.join().unwrap().contains("Likes"));
    });
}

#[test]
fn tail_dump_diff_read_nodes_directories_and_files() {
    let directory = directory();
    let root = directory.path();
    let kafka = ports::address();
    properties(
        root,
        &format!("listeners=CONTROLLER://{kafka}\ncontroller.quorum.bootstrap.servers={kafka}"),
    );
    let node = start_node(root, &["run", "node.properties"]);
    node.wait_until_ready();
    create(&node, "Likes");

    // Changes are printed when they happen, until the reader closes the pipe.
    let web = format!("http://{}", node.banner_value("HTTP"));
    let mut tail = yakt(root, &["tail", "--since", "0", &web]);
    let mut tail = tail.stdout(Stdio::piped()).spawn().expect("yakt runs");
    let mut lines = BufReader::new(tail.stdout.take().expect("piped")).lines();
    let mut read_until =
        |end: &str| lines.by_ref().map(|line| line.expect("text")).find(|line| line.ends_with(end));
    assert!(read_until("created Likes").is_some());
    create(&node, "Comments");
    assert!(read_until("created Comments").is_some());
    drop(lines);
    assert_eq!(tail.wait().expect("it ends").code(), Some(0));

    let dumped = stdout_of(run(root, &["dump", &kafka]));
    let topics = dumped.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let topics = topics
        .filter(|record| record["type"] == "TOPIC_RECORD")
        .map(|record| record["data"]["name"].clone());
    assert_eq!(topics.collect::<Vec<_>>(), ["Comments", "Likes"]);
    assert_eq!(run(root, &["diff", &kafka, &web]).status.code(), Some(0), "HTTP gives the same");
    assert_eq!(stdout_of(run(root, &["dump", &web])), dumped);
    assert_eq!(node.stop_with(Signal::TERM), Some(0));

    // The directory gives the same output, and so do Kafka's files, without the principal.
    assert_eq!(stdout_of(run(root, &["dump", "data"])), dumped);
    assert!(
        stdout_of(run(root, &["tail", "-c", "node.properties"])).ends_with("created Comments\n")
    );
    let log = stdout_of(run(root, &["export", "--log", "-c", "node.properties", "-o", "out"]));
    let snapshot =
        stdout_of(run(root, &["export", "--snapshot", "-c", "node.properties", "-o", "out"]));
    let (log, snapshot) = (log.trim_end(), snapshot.trim_end());
    let changes = stdout_of(run(root, &["tail", log]));
    assert!(changes.ends_with("Z  created Comments\n"), "{changes}");
    assert_eq!(run(root, &["diff", snapshot, "data"]).status.code(), Some(0));

    // Of a damaged file comes what can be read, then where it ends.
    let bytes = fs::read(root.join(log)).expect("it is there");
    fs::write(root.join("cut.log"), &bytes[..bytes.len() - 1]).expect("written");
    let truncated = run(root, &["dump", "cut.log"]);
    assert_eq!(truncated.status.code(), Some(1));
    let (out, stderr) =
        (String::from_utf8_lossy(&truncated.stdout), String::from_utf8_lossy(&truncated.stderr));
    assert!(
        out.contains("Likes") && stderr.starts_with("yakt: cut.log cannot be read from byte "),
        "{stderr}"
    );
    assert_eq!(run(root, &["diff", "nowhere", "data"]).status.code(), Some(2));
    let remaining =
        fs::read_dir(root).expect("a directory").map(|entry| entry.expect("a file").file_name());
    assert!(remaining.into_iter().all(|name| !name.to_string_lossy().starts_with("yakt-")));
}
