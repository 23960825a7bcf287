//! Tests a node on a small disk: history gives way before the disk is full, and the node starts again on a full one.

use std::path::Path;
use std::time::Duration;

use yakt::controller::{ProposalOutcome, RaftClient};
use yakt::records::{ConfigRecord, Record};

use super::mount::Mount;
use crate::binary::start_standalone;
use crate::quorum::node::{Decider, Node, TIMEOUT};
use crate::quorum::standalone_settings;

const MIB: u64 = 1 << 20;

fn free_bytes(disk: &Path) -> u64 {
    let disk = rustix::fs::statvfs(disk).unwrap();
    disk.f_bavail * disk.f_frsize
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
async fn history_gives_way_before_the_disk_is_full() {
    let Some(disk) = Mount::new("mount -t tmpfs -o size=200m tmpfs $AT") else {
        return;
    };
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
async fn node_starts_on_a_full_disk_with_its_reserve() {
    let Some(mut disk) = Mount::new("mount -t tmpfs -o size=100m tmpfs $AT") else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let config = format!("log.dirs={}", disk.path().join("data").display());
    let node = start_standalone(directory.path(), "info", &config);
    let wait_for_reserve = async {
        while free_bytes(&disk.path()) > 90 * MIB {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait_for_reserve).await.expect("space is reserved");
    node.kill();
    assert!(disk.run_command("! cat /dev/zero >$AT/other"), "100 MiB have no end");
    let node = start_standalone(directory.path(), "info", &config);
    node.wait_for_log("is full, so this node starts with its reserve of 10 MiB");
}
