//! Tests damaged snapshots. If the log reaches back to an older snapshot, the node starts from that one and reports the
//! damage; otherwise it does not start.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use yakt::controller::RaftClient;
use yakt::image::Image;
use yakt::quorum::Quorum;
use yakt::records::NoOpRecord;
use yakt::security::ConnectionSecurity;
use yakt::settings::Settings;
use yakt::time_and_random::SystemClock;

use super::settings;
use crate::quorum::node::{Decider, Node};

/// More entries than history keeps in one piece.
const ENTRIES: usize = 1_200;
/// So many of them are under way at a time.
const STEP: usize = 100;

/// Half of a pair.
#[derive(Clone, Copy)]
enum SnapshotPart {
    Checkpoint,
    Side,
}

/// The files of this half, oldest first.
fn files(directory: &Path, part: SnapshotPart) -> Vec<PathBuf> {
    let suffix = match part {
        SnapshotPart::Checkpoint => "checkpoint",
        SnapshotPart::Side => "yakt",
    };
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut matching: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == suffix))
        .collect();
    matching.sort();
    matching
}

/// Flips a bit in the middle.
fn flip_bit(path: &Path) {
    let bytes = fs::read(path).unwrap();
    let position = bytes.len() / 2;
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&[bytes[position] ^ 1], position as u64).unwrap();
}

fn truncate(path: &Path) {
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
}

fn remove(path: &Path) {
    fs::remove_file(path).unwrap();
}

fn with_history(directory: &Path) -> Settings {
    Settings { yakt_history_retention_ms: -1, ..settings(directory) }
}

/// Creates so many topics and takes a snapshot of them.
async fn topics_and_snapshot(node: &mut Node, decider: &mut Decider, count: usize) {
    for _ in 0..count {
        let name = format!("topic-{}", decider.ahead.end_offset());
        node.quorum.propose(decider.topic(&name));
    }
    node.outcomes(count).await;
    node.quorum.take_snapshot().await.unwrap();
}

/// A node with two snapshots and a log above them; its image at the end.
async fn two_snapshots(settings: Settings, topics: usize) -> Image {
    let mut node = Node::start(settings).await;
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image);
    topics_and_snapshot(&mut node, &mut decider, topics).await;
    topics_and_snapshot(&mut node, &mut decider, topics).await;
    node.quorum.propose(decider.topic("above"));
    node.outcomes(1).await;
    node.quorum.stop().await.unwrap();
    decider.ahead
}

async fn check(label: &str, part: SnapshotPart, damage: fn(&Path)) {
    let directory = tempfile::tempdir().unwrap();
    let before = two_snapshots(with_history(directory.path()), 40).await;
    let newest = files(directory.path(), part).pop().unwrap();
    damage(&newest);
    let mut node = Node::start(with_history(directory.path())).await;
    let (_, image) = node.wait_for_leadership().await;
    assert!(image == before, "{label}: something is missing");
    let published_count = node.published.borrow().snapshots.len();
    assert_eq!(published_count, 1, "{label}: it is shown to brokers");
    assert!(!newest.exists(), "{label}: it is still taken for a snapshot");
    // The snapshot can be taken again, and is then valid.
    node.quorum.take_snapshot().await.unwrap();
    node.quorum.stop().await.unwrap();
    drop(node);
    let mut node = Node::start(with_history(directory.path())).await;
    let (_, image) = node.wait_for_leadership().await;
    assert!(image == before, "{label}: something is missing later");
    assert_eq!(node.published.borrow().snapshots.len(), 2, "{label}");
    node.quorum.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_snapshot_falls_back_to_older_one() {
    check("a bit of the checkpoint", SnapshotPart::Checkpoint, flip_bit).await;
    check("a short checkpoint", SnapshotPart::Checkpoint, truncate).await;
    check("no checkpoint", SnapshotPart::Checkpoint, remove).await;
    check("a bit of the side file", SnapshotPart::Side, flip_bit).await;
    check("a short side file", SnapshotPart::Side, truncate).await;
    check("not a Raft state file", SnapshotPart::Side, remove).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_snapshot_is_renamed() {
    let directory = tempfile::tempdir().unwrap();
    two_snapshots(with_history(directory.path()), 40).await;
    let newest = files(directory.path(), SnapshotPart::Checkpoint).pop().unwrap();
    flip_bit(&newest);
    let damaged = fs::read(&newest).unwrap();
    let node = Node::start(with_history(directory.path())).await;
    node.quorum.stop().await.unwrap();
    let damaged_path = newest.with_extension("checkpoint.damaged");
    assert_eq!(fs::read(damaged_path).unwrap(), damaged);
}

/// With every snapshot damaged, the log is enough as long as all of it is there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_starts_from_log_without_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let before = two_snapshots(with_history(directory.path()), 40).await;
    for path in files(directory.path(), SnapshotPart::Checkpoint) {
        flip_bit(&path);
    }
    // The older one is looked at as well, once the newest is no good.
    let mut node = Node::start(with_history(directory.path())).await;
    let (_, image) = node.wait_for_leadership().await;
    assert!(image == before, "something is missing");
    node.quorum.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_fails_with_purged_log_and_damaged_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::start(settings(directory.path())).await;
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image);
    for _ in 0..2 {
        for _ in 0..ENTRIES / STEP {
            for _ in 0..STEP {
                node.quorum.propose(decider.decide(&[NoOpRecord {}.into()]));
            }
            node.outcomes(STEP).await;
        }
        node.quorum.take_snapshot().await.unwrap();
        // So that the next snapshot is another file.
        let name = format!("topic-{}", decider.ahead.end_offset());
        node.quorum.propose(decider.topic(&name));
        node.outcomes(1).await;
    }
    // History goes in pieces of a thousand entries, once a second.
    let first_offset = |node: &Node| node.published.borrow().log.history().unwrap().first_offset();
    let purged = async {
        while first_offset(&node) == 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), purged).await.expect("history goes");
    // It begins where a state was kept.
    let start_offset = first_offset(&node);
    let history = node.published.borrow().log.history().cloned().unwrap();
    let state = history.state(-1, start_offset).unwrap().expect("a state");
    assert_eq!((state.end_offset(), history.oldest_state()), (start_offset, start_offset));
    drop(history);
    node.quorum.stop().await.unwrap();
    drop(node);

    let checkpoints: Vec<_> = files(directory.path(), SnapshotPart::Checkpoint);
    checkpoints.iter().for_each(|path| flip_bit(path));
    for _ in 0..2 {
        let clock = Arc::new(SystemClock::new());
        let started = Quorum::start(
            Arc::new(settings(directory.path())),
            ConnectionSecurity::none(),
            clock,
            Vec::new(),
        )
        .await;
        let message = format!("{:#}", started.err().expect("it begins on nothing"));
        for part in [
            checkpoints[1].to_str().unwrap(),
            "at byte",
            "but the log begins at",
            "To let this node rejoin",
        ] {
            assert!(message.contains(part), "{part}: {message}");
        }
    }
    assert_eq!(
        files(directory.path(), SnapshotPart::Checkpoint),
        checkpoints,
        "nothing was touched"
    );
}
