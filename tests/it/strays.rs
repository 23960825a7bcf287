//! Tests `yakt strays` on the log directories of a stopped broker.

use std::fs;
use std::path::{Path, PathBuf};

use testkit::node::{CLUSTER, Node};
use yakt::internals::format::meta_properties::MetaProperties;
use yakt_core::base::ids::{BrokerId, Uuid, base64};

use crate::bad_brokers::registration_request;
use crate::binary::{YAKT, assert_refused, successful_stdout, temp_directory, yakt_command};
use crate::ports;

const STRAYS: [&str; 3] = ["strays", "-c", "broker.properties"];

/// Creates a stray replica directory of a topic with this id.
fn create_stray(disk: &Path, partition: &str, digit: char, topic_id: u128) {
    let digits = digit.to_string().repeat(32);
    let stray = disk.join(format!("{partition}.{digits}-stray"));
    fs::create_dir(&stray).unwrap();
    let id = base64(Uuid::from_u128(topic_id));
    fs::write(stray.join("partition.metadata"), format!("version: 0\ntopic_id: {id}")).unwrap();
    fs::write(stray.join("leader-epoch-checkpoint"), "0\n1\n7 0\n").unwrap();
    fs::write(stray.join("00000000000000000000.log"), "0123456789").unwrap();
}

/// A controller with one registered broker, and the broker's log directory.
fn controller_with_stopped_broker(root: &Path) -> (Node, PathBuf) {
    let address = ports::free_address();
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{address}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=3000@{address}\n"
    );
    let node = Node::spawn(Path::new(YAKT), root, "info", &lines);
    node.wait_until_ready();
    assert_eq!(node.send_request(&registration_request(1), 4).error_code, 0);
    let disk = root.join("disk");
    fs::create_dir(&disk).unwrap();
    MetaProperties::new(CLUSTER.to_owned(), BrokerId(1), Uuid::from_u128(1))
        .write(&disk, 0)
        .unwrap();
    let properties = format!(
        "process.roles=broker\nnode.id=1\ncontroller.quorum.bootstrap.servers={address}\n\
         controller.listener.names=CONTROLLER\nlog.dirs=disk\n"
    );
    fs::write(root.join("broker.properties"), properties).unwrap();
    (node, disk)
}

#[test]
fn stray_replicas_are_restored_with_topic_id() {
    let root = temp_directory();
    let root = root.path();
    let (node, disk) = controller_with_stopped_broker(root);
    let run_yakt = |args: &[&str]| successful_stdout(yakt_command(root, args).output().unwrap());
    assert_eq!(run_yakt(&STRAYS), "Broker 1 has no stray replicas.\n");

    create_stray(&disk, "orders-0", 'a', 100);
    create_stray(&disk, "orders-1", 'b', 100);
    create_stray(&disk, "nobody-0", 'c', 0);
    create_stray(&disk, "busy-0", 'd', 200);
    fs::create_dir(disk.join("busy-0")).unwrap();
    fs::write(
        disk.join("busy-0/partition.metadata"),
        "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAABw",
    )
    .unwrap();
    let listing = run_yakt(&STRAYS);
    let assert_listed = |partition: &str, status: &str| {
        let line = listing.lines().find(|line| line.starts_with(&format!("  {partition}  id ")));
        assert!(line.is_some_and(|line| line.ends_with(status)), "{partition}: {listing}");
    };
    assert_listed("orders-0", ": can be restored: the topic or partition was deleted");
    assert_listed("orders-1", ": can be restored: the topic or partition was deleted");
    assert_listed("nobody-0", ": cannot be restored: its directory does not identify the topic");
    // The empty directory of another deleted topic gives way to it.
    assert_listed("busy-0", ": can be restored: the topic or partition was deleted");
    assert_eq!(listing.matches("busy-0").count(), 1, "{listing}");
    let expected = "--confirm: the code does not match the current list; run the command without --confirm to see it";
    assert_refused(root, &[&STRAYS[..], &["--confirm", "0"]].concat(), expected);
    let code = listing.split_whitespace().last().unwrap();
    run_yakt(&[&STRAYS[..], &["--confirm", code]].concat());

    let mut remaining_dirs: Vec<_> = fs::read_dir(&disk)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    remaining_dirs.sort();
    assert!(
        remaining_dirs.remove(1).ends_with("-stray"),
        "the empty directory is kept: {remaining_dirs:?}"
    );
    let unidentified_stray = format!("nobody-0.{}-stray", "c".repeat(32));
    assert_eq!(
        remaining_dirs,
        ["busy-0", "meta.properties", &unidentified_stray, "orders-0", "orders-1"]
    );
    let topics = node.http_get("/v1/topics/orders");
    let id = base64(Uuid::from_u128(100)).to_string();
    assert!(topics.contains(&id), "{topics}");

    // What has no place becomes a topic of its own.
    create_stray(&disk, "busy-0", 'e', 300);
    let separate = [&STRAYS[..], &["--separate"]].concat();
    let listing = run_yakt(&separate);
    for name in ["busy", "nobody"] {
        let expected_line = format!(": can be restored as topic {name}-stray-1: ");
        assert!(listing.contains(&expected_line), "{listing}");
    }
    let code = listing.split_whitespace().last().unwrap();
    run_yakt(&[&separate[..], &["--confirm", code]].concat());
    // The empty replica has the lower topic id.
    assert!(node.http_get("/v1/topics/busy-stray-1-2").contains("\"retention.ms\""));
    assert_eq!(
        fs::read(disk.join("busy-stray-1-2-0/00000000000000000000.log")).unwrap(),
        b"0123456789"
    );
    assert_eq!(run_yakt(&STRAYS), "Broker 1 has no stray replicas.\n");
    node.stop();
}

#[test]
fn separate_topic_has_no_gap_in_its_partition_ids() {
    let root = temp_directory();
    let root = root.path();
    let (node, disk) = controller_with_stopped_broker(root);
    create_stray(&disk, "nobody-1", 'a', 0);
    create_stray(&disk, "nobody-3", 'b', 0);
    let separate = [&STRAYS[..], &["--separate"]].concat();
    let listing = successful_stdout(yakt_command(root, &separate).output().unwrap());
    let confirmation = ["--confirm", listing.split_whitespace().last().unwrap()];
    successful_stdout(yakt_command(root, &separate).args(confirmation).output().unwrap());
    let topic = node.get_json("/v1/topics/nobody-stray-1");
    let partitions = topic["partitions"].as_array().unwrap();
    let ids = Vec::from_iter(partitions.iter().map(|it| it["partition"].as_i64().unwrap()));
    assert_eq!(ids, [0, 1, 2, 3]);
    assert!(partitions.iter().all(|it| it["replicas"] == serde_json::json!([1])), "{topic}");
    let records = fs::read(disk.join("nobody-stray-1-3/00000000000000000000.log")).unwrap();
    assert_eq!(records, b"0123456789");
    node.stop();
}

#[test]
fn topic_option_restores_only_that_topic() {
    let root = temp_directory();
    let root = root.path();
    let (node, disk) = controller_with_stopped_broker(root);
    let run_yakt = |extra_args: &[&str]| {
        successful_stdout(yakt_command(root, &[&STRAYS[..], extra_args].concat()).output().unwrap())
    };
    let confirm = |extra_args: &[&str]| {
        let listing = run_yakt(extra_args);
        assert!(
            listing.contains(&format!("broker.properties {} --confirm ", extra_args.join(" "))),
            "{listing}"
        );
        run_yakt(&[extra_args, &["--confirm", listing.split_whitespace().last().unwrap()]].concat())
    };
    create_stray(&disk, "orders-0", 'a', 100);
    create_stray(&disk, "unwanted-0", 'b', 200);
    create_stray(&disk, "reused-0", 'c', 300);
    create_stray(&disk, "reused-0", 'd', 400);
    assert_eq!(run_yakt(&["--topic", "nosuch"]), "Broker 1 has no stray replicas of nosuch.\n");
    assert!(confirm(&["--topic", "orders"]).starts_with("Replicas restored."));
    assert!(disk.join("orders-0").exists() && !disk.join("unwanted-0").exists());
    assert!(!node.http_get("/v1/topics").contains("unwanted"));

    let listing = run_yakt(&["--topic", "reused"]);
    assert!(
        listing.contains("Select the topic by its id") && !listing.contains("--confirm"),
        "{listing}"
    );
    let id = base64(Uuid::from_u128(400)).to_string();
    confirm(&["--topic", &id]);
    assert_eq!(node.get_json("/v1/topics/reused")["id"], id);
    node.stop();
}
