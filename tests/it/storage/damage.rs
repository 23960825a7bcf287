//! Tests damaged snapshots. If the log reaches back to an older snapshot, the node starts from that one and reports the
//! damage; otherwise it does not start.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use yakt::internals::controller::RaftClient;
use yakt::internals::quorum::Quorum;
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::clock::SystemClock;
use yakt_core::image::Image;
use yakt_core::records::NoOpRecord;
use yakt_core::settings::Settings;

use super::storage_settings;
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
fn snapshot_files(directory: &Path, part: SnapshotPart) -> Vec<PathBuf> {
    let suffix = match part {
        SnapshotPart::Checkpoint => "checkpoint",
        SnapshotPart::Side => "yakt",
    };
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut matching_files: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == suffix))
        .collect();
    matching_files.sort();
    matching_files
}

/// Flips a bit in the middle.
fn flip_bit(path: &Path) {
    let bytes = fs::read(path).unwrap();
    let position = bytes.len() / 2;
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&[bytes[position] ^ 1], position as u64).unwrap();
}

fn truncate_file(path: &Path) {
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
}

fn remove_file(path: &Path) {
    fs::remove_file(path).unwrap();
}

fn settings_with_history(directory: &Path) -> Settings {
    Settings { yakt_history_retention_ms: -1, ..storage_settings(directory) }
}

/// Creates so many topics and takes a snapshot of them.
async fn create_topics_and_snapshot(node: &mut Node, decider: &mut Decider, count: usize) {
    for _ in 0..count {
        let name = format!("topic-{}", decider.ahead_image.end_offset());
        node.quorum.propose(decider.topic_proposal(&name));
    }
    node.wait_for_outcomes(count).await;
    node.quorum.take_snapshot().await.unwrap();
}

/// A node with two snapshots and a log above them; its image at the end.
async fn create_two_snapshots(settings: Settings, topics: usize) -> Image {
    let mut node = Node::start(settings).await;
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image);
    create_topics_and_snapshot(&mut node, &mut decider, topics).await;
    create_topics_and_snapshot(&mut node, &mut decider, topics).await;
    node.quorum.propose(decider.topic_proposal("above"));
    node.wait_for_outcomes(1).await;
    node.quorum.stop().await.unwrap();
    decider.ahead_image
}

async fn assert_recovers_from_damage(label: &str, part: SnapshotPart, damage: fn(&Path)) {
    let directory = tempfile::tempdir().unwrap();
    let image_before =
        Box::pin(create_two_snapshots(settings_with_history(directory.path()), 40)).await;
    let newest_file = snapshot_files(directory.path(), part).pop().unwrap();
    damage(&newest_file);
    let mut node = Node::start(settings_with_history(directory.path())).await;
    let (_, image) = node.wait_for_leadership().await;
    assert!(image == image_before, "{label}: something is missing");
    let published_count = node.state_receiver.borrow().snapshots.len();
    assert_eq!(published_count, 1, "{label}: it is shown to brokers");
    assert!(!newest_file.exists(), "{label}: it is still taken for a snapshot");
    // The snapshot can be taken again, and is then valid.
    node.quorum.take_snapshot().await.unwrap();
    node.quorum.stop().await.unwrap();
    drop(node);
    let mut node = Node::start(settings_with_history(directory.path())).await;
    let (_, image) = node.wait_for_leadership().await;
    assert!(image == image_before, "{label}: something is missing later");
    assert_eq!(node.state_receiver.borrow().snapshots.len(), 2, "{label}");
    node.quorum.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_snapshot_falls_back_to_older_one() {
    Box::pin(assert_recovers_from_damage(
        "a bit of the checkpoint",
        SnapshotPart::Checkpoint,
        flip_bit,
    ))
    .await;
    Box::pin(assert_recovers_from_damage(
        "a short checkpoint",
        SnapshotPart::Checkpoint,
        truncate_file,
    ))
    .await;
    Box::pin(assert_recovers_from_damage("no checkpoint", SnapshotPart::Checkpoint, remove_file))
        .await;
    Box::pin(assert_recovers_from_damage("a bit of the side file", SnapshotPart::Side, flip_bit))
        .await;
    Box::pin(assert_recovers_from_damage("a short side file", SnapshotPart::Side, truncate_file))
        .await;
    Box::pin(assert_recovers_from_damage("not a Raft state file", SnapshotPart::Side, remove_file))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_snapshot_is_renamed() {
    let directory = tempfile::tempdir().unwrap();
    Box::pin(create_two_snapshots(settings_with_history(directory.path()), 40)).await;
    let newest_file = snapshot_files(directory.path(), SnapshotPart::Checkpoint).pop().unwrap();
    flip_bit(&newest_file);
    let damaged_bytes = fs::read(&newest_file).unwrap();
    let node = Node::start(settings_with_history(directory.path())).await;
    node.quorum.stop().await.unwrap();
    let damaged_path = newest_file.with_extension("checkpoint.damaged");
    assert_eq!(fs::read(damaged_path).unwrap(), damaged_bytes);
}

/// With every snapshot damaged, the log is enough as long as all of it is there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_starts_from_log_without_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let image_before =
        Box::pin(create_two_snapshots(settings_with_history(directory.path()), 40)).await;
    for path in snapshot_files(directory.path(), SnapshotPart::Checkpoint) {
        flip_bit(&path);
    }
    // The older one is looked at as well, once the newest is no good.
    let mut node = Node::start(settings_with_history(directory.path())).await;
    let (_, image) = node.wait_for_leadership().await;
    assert!(image == image_before, "something is missing");
    node.quorum.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_fails_with_purged_log_and_damaged_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::start(storage_settings(directory.path())).await;
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image);
    // With two snapshots, a batch follows the older one, and the history can begin exactly there.
    node.quorum.take_snapshot().await.unwrap();
    for _ in 0..2 {
        for _ in 0..ENTRIES / STEP {
            for _ in 0..STEP {
                node.quorum.propose(decider.decide(&[NoOpRecord {}.into()]));
            }
            node.wait_for_outcomes(STEP).await;
        }
        node.quorum.take_snapshot().await.unwrap();
        // So that the next snapshot is another file.
        let name = format!("topic-{}", decider.ahead_image.end_offset());
        node.quorum.propose(decider.topic_proposal(&name));
        node.wait_for_outcomes(1).await;
    }
    // History goes in pieces of a thousand entries, once a second.
    let first_offset =
        |node: &Node| node.state_receiver.borrow().log.history().unwrap().first_offset();
    let wait_for_purge = async {
        while first_offset(&node) == 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait_for_purge).await.expect("history goes");
    // It begins where a state was kept. Retention may delete a second piece between these reads.
    let history = node.state_receiver.borrow().log.history().cloned().unwrap();
    loop {
        let start_offset = history.first_offset();
        let state_end = history.state(-1, start_offset).unwrap().map(|state| state.end_offset());
        let oldest_state = history.oldest_state();
        if history.first_offset() == start_offset {
            assert_eq!((state_end, oldest_state), (Some(start_offset), start_offset));
            break;
        }
    }
    drop(history);
    node.quorum.stop().await.unwrap();
    drop(node);

    let checkpoints: Vec<_> = snapshot_files(directory.path(), SnapshotPart::Checkpoint);
    checkpoints.iter().for_each(|path| flip_bit(path));
    for _ in 0..2 {
        let clock = Arc::new(SystemClock::new());
        let start_result = Quorum::start(
            Arc::new(storage_settings(directory.path())),
            ConnectionSecurity::none(),
            clock,
            Vec::new(),
        )
        .await;
        let message = format!("{:#}", start_result.err().expect("it begins on nothing"));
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
        snapshot_files(directory.path(), SnapshotPart::Checkpoint),
        checkpoints,
        "nothing was touched"
    );
}
