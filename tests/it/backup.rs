//! Tests backup and restore of the metadata of a running cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use kafka_protocol::messages::DeleteAclsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use serde_json::Value;
use testkit::node::Node;

use crate::binary::{
    YAKT, start_node, start_standalone, successful_stdout, temp_directory, yakt_command,
};
use crate::ports;
use crate::requests::{self, ALLOW, READ, TOPIC};
use crate::restore_moment::confirm_plan;
use crate::service_manager::write_sasl_configs;

/// With an authorizer, and super user rights for every client.
pub(super) const AUTHORIZER_CONFIG: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS";

pub(super) fn create_topic(node: &Node, name: &str) {
    let mut request = requests::create_topic_request(name, 2, 1);
    let config = CreatableTopicConfig::default().with_name("retention.ms".into());
    request.topics[0].configs = vec![config.with_value(Some("5".into()))];
    assert_eq!(node.send_request(&request, 7).topics[0].error_code, 0);
}

/// Sets a topic's retention, a quota, a password and an entry, or takes back what can be taken back.
fn change_metadata(node: &Node, retention: &str, rate: f64, password: &str, is_allowed: bool) {
    let configs = requests::set_config_request(TOPIC, "kept", "retention.ms", retention);
    assert_eq!(node.send_request(&configs, 1).responses[0].error_code, 0);
    let quotas = requests::set_quota_request(Some("alice"), "producer_byte_rate", rate);
    assert_eq!(node.send_request(&quotas, 1).entries[0].error_code, 0);
    let users = requests::set_password_request("alice", &[1; 8], password.as_bytes());
    assert_eq!(node.send_request(&users, 0).results[0].error_code, 0);
    if is_allowed {
        let acls = requests::create_acl_request((TOPIC, "kept"), "User:alice", READ, ALLOW);
        assert_eq!(node.send_request(&acls, 3).results[0].error_code, 0);
    } else {
        delete_acls(node, 1);
    }
}

fn delete_acls(node: &Node, count: usize) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_pattern_type_filter(1)
        .with_operation(1)
        .with_permission_type(1);
    let acls = DeleteAclsRequest::default().with_filters(vec![filter]);
    assert_eq!(node.send_request(&acls, 3).filter_results[0].matching_acls.len(), count);
}

pub(super) fn delete_topic(node: &Node, name: &str) {
    assert_eq!(
        node.send_request(&requests::delete_topic_request(name), 6).responses[0].error_code,
        0
    );
}

/// The node's description of a topic.
fn describe_topic(node: &Node, name: &str) -> Value {
    node.get_json(&format!("/v1/topics/{name}"))
}

#[track_caller]
fn assert_fails(output: Output, expected: &str) {
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains(expected) && stderr.lines().count() == 1, "{stderr}");
}

fn list_backups(root: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(root.join("kept")).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| path.is_dir()).collect();
    paths.sort();
    paths
}

#[test]
fn deleted_topic_is_restored_from_older_backup() {
    let root = temp_directory();
    let run_yakt = |args: &[&str]| yakt_command(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), AUTHORIZER_CONFIG);
    let address = node.kafka_address().to_owned();
    let backup = ["backup", &address, "-o", "kept", "--keep", "1"];
    create_topic(&node, "orders");
    create_topic(&node, "kept");
    change_metadata(&node, "7", 1e6, "old", true);
    successful_stdout(run_yakt(&backup));
    let first_backups = list_backups(root.path());
    delete_topic(&node, "orders");
    change_metadata(&node, "7", 1e6, "old", false);
    for _ in 0..3 {
        successful_stdout(run_yakt(&backup));
    }
    let remaining_backups = list_backups(root.path());
    assert!(
        remaining_backups.len() == 3 && remaining_backups[0] == first_backups[0],
        "the last with orders, and what shows that: {remaining_backups:?}"
    );

    let restore = |extra_args: &[&str]| {
        run_yakt(&[&["restore", &address, "--from", "kept"], extra_args].concat())
    };
    let preview = successful_stdout(restore(&[]));
    let name = first_backups[0].file_name().unwrap().to_str().unwrap();
    let title = format!("Deleted earlier, and still in kept/{name}, taken ");
    let (_, older_section) = preview.split_once(&title).expect(&preview);
    for line in ["\n  orders", "\n  Allow User:alice READ on topic kept\n", "--topic orders"] {
        assert!(older_section.contains(line), "{line}: {preview}");
    }
    let output = successful_stdout(restore(&["--topic", "orders", "--yes"]));
    assert!(output.contains(name) && output.ends_with("Done.\n"), "{output}");
    assert!(describe_topic(&node, "orders")["id"].is_string());
    assert_fails(restore(&["--topic", "nosuch"]), "the backup has no topic nosuch");
    successful_stdout(run_yakt(&[&backup[..], &["--keep-deleted", "1s"]].concat()));
    node.stop();
}

/// A node with a broker that has no listener, and so no records.
pub(super) fn node_with_broker(root: &Path, extra_config: &str) -> Node {
    let node = start_standalone(root, "info", extra_config);
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":1}}"#;
    assert!(node.http_request("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    node
}

#[test]
fn url_as_backup_directory_is_rejected() {
    let root = temp_directory();
    let run_yakt = |args: &[&str]| yakt_command(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), "");
    for url in ["s3://bucket/kafka", "gs:/bucket", "file:///backups"] {
        let reason = format!("{url}: it must be a local directory, not a URL");
        assert_fails(run_yakt(&["backup", node.kafka_address(), "-o", url]), &reason);
        assert_fails(run_yakt(&["restore", node.kafka_address(), "--from", url]), &reason);
    }
    assert!(!root.path().join("s3:").exists());
    successful_stdout(run_yakt(&["backup", node.kafka_address(), "-o", "./s3:/bucket"]));
    node.stop();
}

#[test]
fn topic_option_limits_restored_configs_and_acls() {
    let root = temp_directory();
    let run_yakt = |args: &[&str]| yakt_command(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), AUTHORIZER_CONFIG);
    create_topic(&node, "kept");
    create_topic(&node, "other");
    let acl = requests::create_acl_request((TOPIC, "other"), "User:alice", READ, ALLOW);
    assert_eq!(node.send_request(&acl, 3).results[0].error_code, 0);
    change_metadata(&node, "7", 1e6, "old", true);
    successful_stdout(run_yakt(&["backup", node.kafka_address(), "-o", "kept"]));
    for name in ["kept", "other"] {
        let configs = requests::set_config_request(TOPIC, name, "retention.ms", "9");
        assert_eq!(node.send_request(&configs, 1).responses[0].error_code, 0);
    }
    delete_acls(&node, 2);

    let restore = ["restore", node.kafka_address(), "--from", "kept", "--topic", "kept"];
    let preview = successful_stdout(run_yakt(&restore));
    assert!(preview.contains("  kept: retention.ms now 9, becomes 7: "), "{preview}");
    let output = confirm_plan(root.path(), &[&restore[..], &["--configs", "--acls"]].concat());
    assert!(
        output.contains("  kept: retention.ms now 9, becomes 7: ") && !output.contains("other"),
        "{output}"
    );
    assert_eq!(describe_topic(&node, "kept")["config"]["retention.ms"], "7");
    assert_eq!(describe_topic(&node, "other")["config"]["retention.ms"], "9");
    let acls = node.http_get("/v1/acls");
    assert!(acls.contains("\"kept\"") && !acls.contains("\"other\""), "{acls}");
    assert!(run_yakt(&[&restore[..], &["--users"]].concat()).status.success());
    assert_eq!(describe_topic(&node, "other")["config"]["retention.ms"], "9");
    node.stop();
}

#[test]
fn topic_is_restored_from_history_before_snapshots() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), "");
    create_topic(&node, "orders");
    let id = describe_topic(&node, "orders")["id"].clone();
    delete_topic(&node, "orders");
    let mut ids = Vec::new();
    for _ in 0..4 {
        create_topic(&node, "reused");
        ids.push(describe_topic(&node, "reused")["id"].as_str().unwrap().to_owned());
        delete_topic(&node, "reused");
        assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 20"));
    }
    let restore = |extra_args: &[&str]| {
        yakt_command(
            root.path(),
            &[&["restore", node.kafka_address(), "--topic"], extra_args].concat(),
        )
        .output()
        .unwrap()
    };
    let preview = successful_stdout(restore(&["orders"]));
    assert!(
        preview.starts_with(
            "To be restored:\n  orders: 2 partitions, 1 replica each, retention.ms = 5\n"
        ),
        "{preview}"
    );
    assert!(successful_stdout(restore(&["orders", "--yes"])).ends_with("Done.\n"));
    assert_eq!(describe_topic(&node, "orders")["id"], id);
    assert_eq!(successful_stdout(restore(&["orders", "--yes"])), "Nothing to restore.\n");
    assert_fails(restore(&["nosuch"]), "the history has no deleted topic nosuch");
    assert_fails(
        restore(&["reused", "--yes"]),
        &format!("select one with --topic {} (deleted", ids[0]),
    );
    successful_stdout(restore(&[&ids[1], "--yes"]));
    assert_eq!(describe_topic(&node, "reused")["id"], ids[1]);
    node.stop();
}

#[test]
fn restore_is_refused_while_broker_has_records() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord",
        "fields":{"brokerId":1,"brokerHost":"127.0.0.1","brokerPort":9092}}"#;
    assert!(node.http_request("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    let delay = requests::set_config_request(4, "", "log.segment.delete.delay.ms", "37800000");
    assert_eq!(node.send_request(&delay, 1).responses[0].error_code, 0);
    create_topic(&node, "orders");
    delete_topic(&node, "orders");
    let restore = |extra_args: &[&str]| {
        let args = [&["restore", node.kafka_address(), "--topic", "orders"], extra_args].concat();
        yakt_command(root.path(), &args).output().unwrap()
    };
    assert_eq!(
        successful_stdout(restore(&[])),
        "Brokers still have the records of orders, and delete them in 10 hours (log.segment.delete.delay.ms). To \
         save them:\n  Stop broker 1 now.\n  Before you start broker 1, run there: yakt strays -c \
         server.properties --topic orders\nNothing has changed.\n"
    );
    assert_fails(
        restore(&["--yes"]),
        "nothing was restored, because brokers may still have records",
    );
    assert!(
        successful_stdout(restore(&["--yes", "--empty"]))
            .ends_with("Restored topics are empty.\nDone.\n")
    );
    node.stop();
}

#[test]
fn running_cluster_is_backed_up_and_restored() {
    let root = temp_directory();
    let run_yakt = |args: &[&str]| yakt_command(root.path(), args).output().unwrap();
    let node = node_with_broker(root.path(), AUTHORIZER_CONFIG);
    let address = node.kafka_address().to_owned();
    let backup = |extra_args: &[&str]| {
        successful_stdout(run_yakt(&[&["backup", &address, "-o", "kept"], extra_args].concat()))
    };

    create_topic(&node, "orders");
    assert!(backup(&[]).ends_with(": 1 topic with 2 partitions.\n"));
    let topic_before = describe_topic(&node, "orders");
    create_topic(&node, "kept");
    change_metadata(&node, "7", 1e6, "old", true);
    assert!(backup(&["--keep", "1"]).ends_with(": 2 topics with 4 partitions.\n"));
    let [only_backup] = &list_backups(root.path())[..] else { panic!("one is to be kept") };

    delete_topic(&node, "orders");
    change_metadata(&node, "8", 2e6, "new", false);
    create_topic(&node, "new");
    let restore = |extra_args: &[&str]| {
        run_yakt(&[&["restore", &address, "--from", "kept"], extra_args].concat())
    };
    let preview = successful_stdout(restore(&[]));
    for line in [
        "To be restored:\n  orders: 2 partitions, 1 replica each, retention.ms = 5\n",
        "  kept: retention.ms now 8, becomes 7: kept can lose records",
        "  Allow User:alice READ on topic kept returns: this gives access\n",
        "Created since, and kept with their settings and quotas:\n  new: 2 partitions",
        "Nothing has changed yet.",
    ] {
        assert!(preview.contains(line), "{line}: {preview}");
    }
    assert_fails(restore(&["--yes"]), "--yes restores only deleted topics that --topic names");
    assert_fails(restore(&["--topic", "new", "--yes"]), "the backup has no topic new");
    create_topic(&node, "orders");
    assert_fails(restore(&["--topic", "orders", "--yes"]), "another topic has the name orders now");
    delete_topic(&node, "orders");
    assert!(successful_stdout(restore(&["--topic", "orders", "--yes"])).ends_with("Done.\n"));
    let (topic_after, id) = (describe_topic(&node, "orders"), |topic: &Value| topic["id"].clone());
    assert!(
        id(&topic_before).is_string() && id(&topic_before) == id(&topic_after),
        "{topic_before} {topic_after}"
    );
    let plan = successful_stdout(restore(&["--users"]));
    assert!(plan.contains("\n  alice gets its old SCRAM-SHA-256 password back: "), "{plan}");
    let kind_flags = ["--topics", "--configs", "--users", "--acls"];
    let all_kinds = [&["restore", &address, "--from", "kept"][..], &kind_flags].concat();
    assert!(confirm_plan(root.path(), &all_kinds).ends_with("Done.\n"));
    let second_output = successful_stdout(restore(&kind_flags));
    assert!(second_output.ends_with("Nothing to restore.\n"), "{second_output}");
    let audit = node.http_get("/v1/audit?api=yakt&action=topic.create");
    assert!(audit.contains("created orders"), "{audit}");

    // A damaged backup is left unchanged, and everything is read again.
    let snapshot = fs::read_dir(only_backup).unwrap().map(|entry| entry.unwrap().path());
    let snapshot =
        snapshot.filter(|path| path.extension().is_some_and(|extension| extension == "checkpoint"));
    fs::write({ snapshot }.next().unwrap(), "").unwrap();
    assert_fails(restore(&[]), "does not match its checksum");
    assert!(backup(&[]).ends_with(": 3 topics with 6 partitions.\n"));
    node.stop();
    assert_fails(run_yakt(&["backup", &address, "-o", "kept"]), "cannot read the cluster metadata");

    // The only controller loses its disk.
    fs::remove_dir_all(root.path().join("data")).unwrap();
    let address = ports::free_address();
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{address}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=3000@{address}\nauthorizer.class.name=\n"
    );
    fs::write(root.path().join("new.properties"), format!("log.dirs=data\n{lines}")).unwrap();
    let recover = ["recover", "-c", "new.properties", "--from", "kept"];
    let preview = successful_stdout(run_yakt(&recover));
    assert!(preview.contains("  backup in kept: up to offset"), "{preview}");
    successful_stdout(run_yakt(
        &[&recover[..], &["--confirm", preview.split_whitespace().last().unwrap()]].concat(),
    ));
    let node = Node::spawn(Path::new(YAKT), root.path(), "info", &lines);
    node.wait_until_ready();
    assert_eq!(id(&describe_topic(&node, "orders")), id(&topic_before));
    node.stop();

    let other_directory = temp_directory();
    write_sasl_configs(other_directory.path());
    let address = ports::free_address();
    let overrides = [
        format!("listeners=CONTROLLER://{address}"),
        format!("controller.quorum.voters=1@{address}"),
    ];
    let args = ["run", "node.properties", "--override", &overrides[0], "--override", &overrides[1]];
    let node = start_node(other_directory.path(), &args);
    node.wait_until_ready();
    let login = other_directory.path().join("node.properties");
    let login_args =
        ["backup", node.banner_value("Kafka"), "--command-config", login.to_str().unwrap(), "-o"];
    assert_fails(run_yakt(&[&login_args[..], &["kept"]].concat()), "not the-cluster");
    assert!(
        successful_stdout(run_yakt(&[&login_args[..], &["other"]].concat()))
            .ends_with("0 partitions.\n")
    );
    assert_fails(
        run_yakt(&["backup", node.banner_value("Kafka"), "-o", "third"]),
        "cannot read the cluster metadata",
    );
    assert_eq!(list_backups(root.path()).len(), 2);

    // Another controller authenticates with its own file, and gets the error that this one cannot be followed.
    let text = fs::read_to_string(&login).unwrap().replace("log.dirs=data", "log.dirs=new");
    fs::write(other_directory.path().join("new.properties"), text).unwrap();
    let follow =
        ["take-over", "-c", "new.properties", "--check", "--follow", node.banner_value("Kafka")];
    let output = yakt_command(other_directory.path(), &follow).output().unwrap();
    assert_fails(output, "--follow needs three or more controllers, not 1");
}
