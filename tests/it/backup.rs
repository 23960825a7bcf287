//! Tests backup and restore of the metadata of a running cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use kafka_protocol::messages::DeleteAclsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use serde_json::Value;

use crate::cli::{self, directory, printed, yakt};
use crate::ports;
use crate::process::{Node, YAKT};
use crate::requests::{self, ALLOW, READ, TOPIC};
use crate::service_manager::secured;

/// With an authorizer, and super user rights for every client.
const JUDGED: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS";

pub(super) fn create_topic(node: &Node, name: &str) {
    let mut request = requests::create_topic(name, 2, 1);
    let config = CreatableTopicConfig::default().with_name("retention.ms".into());
    request.topics[0].configs = vec![config.with_value(Some("5".into()))];
    assert_eq!(node.ask(&request, 7).topics[0].error_code, 0);
}

/// Sets a topic's retention, a quota, a password and an entry, or takes back what can be taken back.
fn set(node: &Node, retention: &str, rate: f64, password: &str, is_allowed: bool) {
    let configs = requests::set_config(TOPIC, "kept", "retention.ms", retention);
    assert_eq!(node.ask(&configs, 1).responses[0].error_code, 0);
    let quotas = requests::set_quota(Some("alice"), "producer_byte_rate", rate);
    assert_eq!(node.ask(&quotas, 1).entries[0].error_code, 0);
    let users = requests::set_password("alice", &[1; 8], password.as_bytes());
    assert_eq!(node.ask(&users, 0).results[0].error_code, 0);
    if is_allowed {
        let acls = requests::create_acl((TOPIC, "kept"), "User:alice", READ, ALLOW);
        assert_eq!(node.ask(&acls, 3).results[0].error_code, 0);
    } else {
        delete_acls(node, 1);
    }
}

fn delete_acls(node: &Node, count: usize) {
    let all = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_pattern_type_filter(1)
        .with_operation(1)
        .with_permission_type(1);
    let acls = DeleteAclsRequest::default().with_filters(vec![all]);
    assert_eq!(node.ask(&acls, 3).filter_results[0].matching_acls.len(), count);
}

fn delete_topic(node: &Node, name: &str) {
    assert_eq!(node.ask(&requests::delete_topic(name), 6).responses[0].error_code, 0);
}

/// The node's description of a topic.
fn topic(node: &Node, name: &str) -> Value {
    node.json(&format!("/v1/topics/{name}"))
}

#[track_caller]
fn fails(output: Output, expected: &str) {
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains(expected) && said.lines().count() == 1, "{said}");
}

fn backups(root: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(root.join("kept")).unwrap().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = all.filter(|path| path.is_dir()).collect();
    all.sort();
    all
}

#[test]
fn what_was_deleted_before_the_newest_backup_is_found_in_an_older_one() {
    let root = directory();
    let run = |args: &[&str]| yakt(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), JUDGED);
    let address = node.kafka().to_owned();
    let backup = ["backup", &address, "-o", "kept", "--keep", "1"];
    create_topic(&node, "orders");
    create_topic(&node, "kept");
    set(&node, "7", 1e6, "old", true);
    printed(run(&backup));
    let all = backups(root.path());
    delete_topic(&node, "orders");
    set(&node, "7", 1e6, "old", false);
    for _ in 0..3 {
        printed(run(&backup));
    }
    let left = backups(root.path());
    assert!(
        left.len() == 3 && left[0] == all[0],
        "the last with orders, and what shows that: {left:?}"
    );

    let restore = |more: &[&str]| run(&[&["restore", &address, "--from", "kept"], more].concat());
    let shown = printed(restore(&[]));
    let name = all[0].file_name().unwrap().to_str().unwrap();
    let title = format!("Deleted earlier, and still in kept/{name}, taken ");
    let (_, older) = shown.split_once(&title).expect(&shown);
    for line in ["\n  orders", "\n  Allow User:alice READ on topic kept\n", "--topic orders"] {
        assert!(older.contains(line), "{line}: {shown}");
    }
    let done = printed(restore(&["--topic", "orders", "--yes"]));
    assert!(done.contains(name) && done.ends_with("Done.\n"), "{done}");
    assert!(topic(&node, "orders")["id"].is_string());
    fails(restore(&["--topic", "nosuch"]), "the backup has no topic nosuch");
    printed(run(&[&backup[..], &["--keep-deleted", "1s"]].concat()));
    node.stop();
}

/// A node with a broker that has no listener, and so no records.
fn node_with_broker(root: &Path, more: &str) -> Node {
    let node = Node::start(root, "info", more);
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":1}}"#;
    assert!(node.http("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    node
}

#[test]
fn a_url_is_refused_as_the_directory_of_backups() {
    let root = directory();
    let run = |args: &[&str]| yakt(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), "");
    for url in ["s3://bucket/kafka", "gs:/bucket", "file:///backups"] {
        let reason = format!("{url}: it must be a local directory, not a URL");
        fails(run(&["backup", node.kafka(), "-o", url]), &reason);
        fails(run(&["restore", node.kafka(), "--from", url]), &reason);
    }
    assert!(!root.path().join("s3:").exists());
    printed(run(&["backup", node.kafka(), "-o", "./s3:/bucket"]));
    node.stop();
}

#[test]
fn a_named_topic_limits_the_configurations_and_acls_that_are_restored() {
    let root = directory();
    let run = |args: &[&str]| yakt(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), JUDGED);
    create_topic(&node, "kept");
    create_topic(&node, "other");
    let acl = requests::create_acl((TOPIC, "other"), "User:alice", READ, ALLOW);
    assert_eq!(node.ask(&acl, 3).results[0].error_code, 0);
    set(&node, "7", 1e6, "old", true);
    printed(run(&["backup", node.kafka(), "-o", "kept"]));
    for name in ["kept", "other"] {
        let configs = requests::set_config(TOPIC, name, "retention.ms", "9");
        assert_eq!(node.ask(&configs, 1).responses[0].error_code, 0);
    }
    delete_acls(&node, 2);

    let restore = ["restore", node.kafka(), "--from", "kept", "--topic", "kept"];
    let shown = printed(run(&restore));
    assert!(shown.contains("  kept: retention.ms now 9, in the backup 7\n"), "{shown}");
    let done = printed(run(&[&restore[..], &["--configs", "--acls", "--yes"]].concat()));
    assert!(
        done.contains("  kept: retention.ms now 9, becomes 7\n") && !done.contains("other"),
        "{done}"
    );
    assert_eq!(topic(&node, "kept")["config"]["retention.ms"], "7");
    assert_eq!(topic(&node, "other")["config"]["retention.ms"], "9");
    let acls = node.get("/v1/acls");
    assert!(acls.contains("\"kept\"") && !acls.contains("\"other\""), "{acls}");
    assert!(run(&[&restore[..], &["--users"]].concat()).status.success());
    assert_eq!(topic(&node, "other")["config"]["retention.ms"], "9");
    node.stop();
}

#[test]
fn a_topic_is_restored_from_the_history_before_the_newest_snapshots() {
    let root = directory();
    let node = node_with_broker(root.path(), "");
    create_topic(&node, "orders");
    let id = topic(&node, "orders")["id"].clone();
    delete_topic(&node, "orders");
    let mut ids = Vec::new();
    for _ in 0..4 {
        create_topic(&node, "reused");
        ids.push(topic(&node, "reused")["id"].as_str().unwrap().to_owned());
        delete_topic(&node, "reused");
        assert!(node.http("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 20"));
    }
    let restore = |more: &[&str]| {
        yakt(root.path(), &[&["restore", node.kafka(), "--topic"], more].concat()).output().unwrap()
    };
    let shown = printed(restore(&["orders"]));
    assert!(
        shown.starts_with(
            "To be restored:\n  orders: 2 partitions, 1 replica each, retention.ms = 5\n"
        ),
        "{shown}"
    );
    assert!(printed(restore(&["orders", "--yes"])).ends_with("Done.\n"));
    assert_eq!(topic(&node, "orders")["id"], id);
    assert_eq!(printed(restore(&["orders", "--yes"])), "Nothing to restore.\n");
    fails(restore(&["nosuch"]), "the history has no deleted topic nosuch");
    fails(restore(&["reused", "--yes"]), &format!("select one with --topic {} (deleted", ids[0]));
    printed(restore(&[&ids[1], "--yes"]));
    assert_eq!(topic(&node, "reused")["id"], ids[1]);
    node.stop();
}

#[test]
fn a_topic_is_not_restored_empty_while_a_broker_has_its_records() {
    let root = directory();
    let node = Node::start(root.path(), "info", "");
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord",
        "fields":{"brokerId":1,"brokerHost":"127.0.0.1","brokerPort":9092}}"#;
    assert!(node.http("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    let delay = requests::set_config(4, "", "log.segment.delete.delay.ms", "37800000");
    assert_eq!(node.ask(&delay, 1).responses[0].error_code, 0);
    create_topic(&node, "orders");
    delete_topic(&node, "orders");
    let restore = |more: &[&str]| {
        let args = [&["restore", node.kafka(), "--topic", "orders"], more].concat();
        yakt(root.path(), &args).output().unwrap()
    };
    assert_eq!(
        printed(restore(&[])),
        "Brokers still have the records of orders, and delete them in 10 hours (log.segment.delete.delay.ms). To \
         save them:\n  Stop broker 1 now.\n  Before you start broker 1, run there: yakt strays -c \
         server.properties --topic orders\nNothing has changed.\n"
    );
    fails(restore(&["--yes"]), "nothing was restored, because brokers may still have records");
    assert!(
        printed(restore(&["--yes", "--empty"])).ends_with("Restored topics are empty.\nDone.\n")
    );
    node.stop();
}

#[test]
fn a_running_cluster_is_backed_up_and_what_was_deleted_comes_back() {
    let root = directory();
    let run = |args: &[&str]| yakt(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), JUDGED);
    let address = node.kafka().to_owned();
    let backup =
        |more: &[&str]| printed(run(&[&["backup", &address, "-o", "kept"], more].concat()));

    create_topic(&node, "orders");
    assert!(backup(&[]).ends_with(": 1 topic with 2 partitions.\n"));
    let before = topic(&node, "orders");
    create_topic(&node, "kept");
    set(&node, "7", 1e6, "old", true);
    assert!(backup(&["--keep", "1"]).ends_with(": 2 topics with 4 partitions.\n"));
    let [first] = &backups(root.path())[..] else { panic!("one is to be kept") };

    delete_topic(&node, "orders");
    set(&node, "8", 2e6, "new", false);
    create_topic(&node, "new");
    let restore = |more: &[&str]| run(&[&["restore", &address, "--from", "kept"], more].concat());
    let shown = printed(restore(&[]));
    for line in [
        "To be restored:\n  orders: 2 partitions, 1 replica each, retention.ms = 5\n",
        "  kept: retention.ms now 8, becomes 7\n",
        "  Allow User:alice READ on topic kept\n",
        "Created since the backup, and kept:\n  new: 2 partitions",
        "Nothing has changed yet.",
    ] {
        assert!(shown.contains(line), "{line}: {shown}");
    }
    fails(restore(&["--yes"]), "--yes requires --topic NAME");
    fails(restore(&["--topic", "new", "--yes"]), "the backup has no topic new");
    create_topic(&node, "orders");
    fails(restore(&["--topic", "orders", "--yes"]), "another topic has the name orders now");
    delete_topic(&node, "orders");
    assert!(printed(restore(&["--topic", "orders", "--yes"])).ends_with("Done.\n"));
    let (after, id) = (topic(&node, "orders"), |topic: &Value| topic["id"].clone());
    assert!(id(&before).is_string() && id(&before) == id(&after), "{before} {after}");
    let others = ["--topics", "--configs", "--users", "--acls"];
    assert!(printed(restore(&[&others[..], &["--yes"]].concat())).ends_with("Done.\n"));
    let again = printed(restore(&others));
    assert!(again.ends_with("Nothing to restore.\n"), "{again}");
    let told = node.get("/v1/audit?api=yakt&action=topic.create");
    assert!(told.contains("created orders"), "{told}");

    // A damaged backup is left unchanged, and everything is read again.
    let snapshot = fs::read_dir(first).unwrap().map(|entry| entry.unwrap().path());
    let snapshot = snapshot.filter(|path| path.extension().is_some_and(|it| it == "checkpoint"));
    fs::write({ snapshot }.next().unwrap(), "").unwrap();
    fails(restore(&[]), "does not match its checksum");
    assert!(backup(&[]).ends_with(": 3 topics with 6 partitions.\n"));
    node.stop();
    fails(run(&["backup", &address, "-o", "kept"]), "cannot read the cluster metadata");

    // The only controller loses its disk.
    fs::remove_dir_all(root.path().join("data")).unwrap();
    let at = format!("127.0.0.1:{}", ports::take());
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{at}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=3000@{at}\n"
    );
    fs::write(root.path().join("new.properties"), format!("log.dirs=data\n{lines}")).unwrap();
    let recover = ["recover", "-c", "new.properties", "--from", "kept"];
    let shown = printed(run(&recover));
    assert!(shown.contains("  backup in kept: up to offset"), "{shown}");
    printed(
        run(&[&recover[..], &["--confirm", shown.split_whitespace().last().unwrap()]].concat()),
    );
    let node = Node::of(Path::new(YAKT), root.path(), "info", &lines);
    node.wait_until_ready();
    assert_eq!(id(&topic(&node, "orders")), id(&before));
    node.stop();

    let other = directory();
    secured(other.path());
    let at = format!("127.0.0.1:{}", ports::take());
    let more = [format!("listeners=CONTROLLER://{at}"), format!("controller.quorum.voters=1@{at}")];
    let args = ["run", "node.properties", "--override", &more[0], "--override", &more[1]];
    let node = cli::Node::start(other.path(), &args);
    node.wait_until_ready();
    let login = other.path().join("node.properties");
    let by_login =
        ["backup", node.told("Kafka"), "--command-config", login.to_str().unwrap(), "-o"];
    fails(run(&[&by_login[..], &["kept"]].concat()), "not the-cluster");
    assert!(printed(run(&[&by_login[..], &["other"]].concat())).ends_with("0 partitions.\n"));
    fails(run(&["backup", node.told("Kafka"), "-o", "third"]), "cannot read the cluster metadata");
    assert_eq!(backups(root.path()).len(), 2);

    // Another controller authenticates with its own file, and gets the error that this one cannot be followed.
    let text = fs::read_to_string(&login).unwrap().replace("log.dirs=data", "log.dirs=new");
    fs::write(other.path().join("new.properties"), text).unwrap();
    let follow = ["take-over", "-c", "new.properties", "--check", "--follow", node.told("Kafka")];
    let asked = yakt(other.path(), &follow).output().unwrap();
    fails(asked, "--follow needs three or more controllers, not 1");
}
