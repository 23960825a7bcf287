//! Tests a node on a small disk: history gives way before the disk is full, and the node starts again on a full one.

use std::path::Path;
use std::time::Duration;

use yakt::internals::controller::{ProposalOutcome, RaftClient};
use yakt_core::records::{ConfigRecord, Record};

use super::mount::Mount;
use crate::binary::{start_standalone, successful_stdout, yakt_command};
use crate::damaged_storage::{recover, wait_for_registration};
use crate::quorum::node::{Decider, Node, TIMEOUT};
use crate::quorum::standalone_settings;
use crate::requests::create_topic_request;

const MIB: u64 = 1 << 20;

fn free_bytes(disk: &Path) -> u64 {
    let disk = rustix::fs::statvfs(disk).unwrap();
    disk.f_bavail * disk.f_frsize
}

/// Waits until a node has taken its reserve on a disk of 100 MiB.
async fn wait_for_reserve(disk: &Mount) {
    let reservation = async {
        while free_bytes(&disk.path()) > 90 * MIB {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, reservation).await.expect("space is reserved");
}

/// Commits a batch of about 1 MB that leaves a small state.
async fn change_one_config(node: &mut Node, decider: &mut Decider) {
    let record = Record::from(ConfigRecord {
        resource_type: 4,
        resource_name: String::new(),
        name: "key".to_owned(),
        value: Some("x".repeat(30_000)),
    });
    node.quorum.propose(decider.decide(&vec![record; 33]));
    assert!(matches!(node.wait_for_outcomes(1).await[..], [(_, ProposalOutcome::Applied)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it needs root for a mount"]
async fn history_gives_way_before_the_disk_is_full() {
    let disk = Mount::new("mount -t tmpfs -o size=200m tmpfs $AT");
    let mut settings = standalone_settings(&disk.path().join("log"));
    // The size of the log triggers no snapshot, and raft retains all entries of this test.
    settings.metadata_log_max_record_bytes_between_snapshots = 1 << 30;
    let mut node = Node::start(settings.clone()).await;
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image);
    let first_offset =
        |node: &Node| node.state_receiver.borrow().log.history().unwrap().first_offset();

    // The clock of the node is decades ahead of the timestamps, and the disk has space.
    for _ in 0..3 {
        for _ in 0..10 {
            change_one_config(&mut node, &mut decider).await;
        }
        node.quorum.take_snapshot().await.unwrap();
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(first_offset(&node), 0);

    for _ in 0..270 {
        change_one_config(&mut node, &mut decider).await;
        // The writer pauses, so that the result does not depend on which thread is faster.
        let wait_for_space = async {
            while free_bytes(&disk.path()) < 40 * MIB {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, wait_for_space).await.expect("space is returned");
    }
    assert!(first_offset(&node) > 0);
    node.quorum.stop().await.unwrap();
    drop(node);

    let mut node = Node::start(settings).await;
    let (_, image) = node.wait_for_leadership().await;
    assert_eq!(image.end_offset(), decider.ahead_image.end_offset());
    node.quorum.stop().await.unwrap();
}

#[tokio::test]
#[ignore = "it needs root for a mount"]
async fn node_starts_on_a_full_disk_with_its_reserve() {
    let mut disk = Mount::new("mount -t tmpfs -o size=100m tmpfs $AT");
    let directory = tempfile::tempdir().unwrap();
    let config = format!("log.dirs={}", disk.path().join("data").display());
    let node = start_standalone(directory.path(), "info", &config);
    wait_for_reserve(&disk).await;
    node.kill();
    assert!(disk.run_command("! cat /dev/zero >$AT/other"), "100 MiB have no end");
    let node = start_standalone(directory.path(), "info", &config);
    node.wait_for_log("is full, so this node starts with its reserve of 10 MiB");
}

/// A single controller with the topic `orders`, on a disk that is full, whose newest snapshot is damaged.
struct DamagedOnFullDisk {
    node: testkit::node::Node,
    directory: tempfile::TempDir,
    config: String,
    _disk: Mount,
}

impl DamagedOnFullDisk {
    /// `is_recovered`: the log begins at the snapshot, as after `yakt recover`.
    async fn start(is_recovered: bool) -> Self {
        let mut disk = Mount::new("mount -t tmpfs -o size=100m tmpfs $AT");
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        // `yakt dump` connects to the port that the node advertises. A write of the log would end the node, so it writes none
        // while it is idle.
        let (data, port) = (disk.path().join("data"), crate::ports::allocate_port());
        let config = format!(
            "log.dirs={}\nlisteners=CONTROLLER://127.0.0.1:{port}\n\
             controller.quorum.voters=3000@127.0.0.1:{port}\nmetadata.max.idle.interval.ms=0",
            data.display()
        );
        let mut node = start_standalone(root, "info", &config);
        let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":1}}"#;
        assert!(node.http_request("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
        node.send_request(&create_topic_request("orders", 2, 1), 7);
        if is_recovered {
            node.stop();
            recover(root, "recover");
            node = start_standalone(root, "info", &config);
        }
        wait_for_registration(&node);
        if !is_recovered {
            assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 200"));
        }
        wait_for_reserve(&disk).await;
        let snapshot = "$(ls $AT/data/0*.checkpoint | tail -n 1)";
        let damage = format!("printf damaged | dd of={snapshot} bs=1 seek=200 conv=notrunc");
        assert!(disk.run_command(&damage));
        assert!(disk.run_command("! cat /dev/zero >$AT/other"), "100 MiB have no end");
        Self { node, directory, config, _disk: disk }
    }

    fn assert_state_after_restart(self) {
        self.node.kill();
        let node = start_standalone(self.directory.path(), "info", &self.config);
        assert_eq!(node.get_json("/v1/cluster")["partitions"], 2);
        let dump = yakt_command(self.directory.path(), &["dump", node.kafka_address()]).output();
        assert!(successful_stdout(dump.unwrap()).contains("orders"));
    }
}

#[tokio::test]
#[ignore = "it needs root for a mount"]
async fn log_before_the_only_snapshot_stays_on_a_full_disk() {
    let setup = DamagedOnFullDisk::start(false).await;
    // Log retention checks a nearly full disk ten times a second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    setup.assert_state_after_restart();
}

/// The node has no other intact copy than its memory, and writes the replacement into the space of its reserve.
#[tokio::test]
#[ignore = "it needs root for a mount"]
async fn damaged_snapshot_is_replaced_on_a_full_disk() {
    let setup = DamagedOnFullDisk::start(true).await;
    let dump = || {
        yakt_command(setup.directory.path(), &["dump", setup.node.kafka_address()])
            .output()
            .unwrap()
    };
    // The node finds the damage when it verifies the file for this command. The command fails or gets the replacement.
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let output = loop {
        let output = dump();
        if output.status.success() || tokio::time::Instant::now() > deadline {
            break output;
        }
    };
    assert!(successful_stdout(output).contains("orders"));
    setup.node.wait_for_log(".checkpoint is damaged");
    setup.assert_state_after_restart();
}
