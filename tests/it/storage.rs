//! Tests the store of a whole node that is killed at any moment, or whose disk is full, becomes read-only or fails writes.
//!
//! The node runs in a separate process, which is this test binary again: `child` does nothing unless it is given a
//! directory.

mod damage;
mod low_space;
mod mount;

/// The model of the disk below `scripts/suites/crash`, for its tests' sake.
#[allow(dead_code, reason = "only its own tests use it here")]
#[path = "../system/crash/lossy-fs/src/disk.rs"]
mod disk;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use yakt::internals::controller::{ProposalOutcome, QuorumEvent, RaftClient};
use yakt::internals::quorum::Quorum;
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::clock::SystemClock;
use yakt_core::settings::Settings;

use crate::quorum::node::{Decider, Node};
use crate::quorum::standalone_settings;
use mount::Mount;

const DIRECTORY: &str = "YAKT_TEST_STORAGE_CHILD";
/// A child that still runs after this time is hung and exits, so that no test waits for it indefinitely.
const CHILD_TIMEOUT: Duration = Duration::from_secs(300);
/// Looks at a process that is being stopped.
const POLLS_MAX: usize = 10_000;
/// Proposals that the child keeps under way.
const IN_FLIGHT: usize = 8;

fn storage_settings(directory: &Path) -> Settings {
    Settings {
        // Snapshots, purges and retention have their part in it.
        metadata_log_max_record_bytes_between_snapshots: 16_384,
        yakt_history_retention_ms: 0,
        ..standalone_settings(directory)
    }
}

/// Starts the child; `shell_prefix` is a shell's way of starting it.
fn spawn_child(directory: &Path, shell_prefix: &str) -> Child {
    let exe = std::env::current_exe().unwrap();
    let command = format!(
        "{shell_prefix} exec {} --exact storage::child_process_proposes_topics_until_killed --nocapture",
        exe.display()
    );
    Command::new("sh")
        .args(["-c", &command])
        .env(DIRECTORY, directory)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Reads the child's output, line by line, until `is_enough` is true or it ends: the acknowledged end offsets, and its final
/// message.
fn read_child_output(child: &mut Child, is_enough: impl Fn(i64) -> bool) -> (i64, String) {
    let lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
    let (mut acknowledged_offset, mut message) = (0, String::new());
    for line in lines.map_while(Result::ok) {
        if let Some(offset) = line.strip_prefix("applied ") {
            acknowledged_offset = acknowledged_offset.max(offset.parse().unwrap());
        } else if let Some(text) = line.strip_prefix("ends: ") {
            text.clone_into(&mut message);
        }
        if is_enough(acknowledged_offset) {
            break;
        }
    }
    (acknowledged_offset, message)
}

/// A node that proposes topics for as long as it runs, and prints which are applied.
#[test]
fn child_process_proposes_topics_until_killed() {
    let Ok(directory) = std::env::var(DIRECTORY) else {
        return;
    };
    std::thread::spawn(exit_after_timeout);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let mut node = Node::start(storage_settings(Path::new(&directory))).await;
        let fault = node.quorum.fault().clone();
        tokio::select! {
            () = propose_forever(&mut node) => {}
            message = fault.raised() => println!("ends: {message}"),
        }
    });
    std::process::exit(1);
}

#[expect(clippy::disallowed_methods, reason = "a runtime that hangs wakes nobody")]
fn exit_after_timeout() {
    std::thread::sleep(CHILD_TIMEOUT);
    std::process::exit(2);
}

async fn propose_forever(node: &mut Node) {
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image);
    let mut end_offsets = std::collections::BTreeMap::new();
    loop {
        while end_offsets.len() < IN_FLIGHT {
            let name = format!("topic-{}", decider.ahead_image.end_offset());
            let proposal = decider.topic_proposal(&name);
            end_offsets.insert(proposal.ticket, decider.ahead_image.end_offset());
            node.quorum.propose(proposal);
        }
        // A failed store may end the events before it reports the fault, which then ends the process.
        let Some(event) = node.events.recv().await else { return std::future::pending().await };
        if let QuorumEvent::Outcome { ticket, outcome: ProposalOutcome::Applied } = event {
            println!("applied {}", end_offsets.remove(&ticket).unwrap());
        }
    }
}

/// Starts a node here and looks for every topic up to the offset that was acknowledged.
fn assert_nothing_lost(directory: &Path, acknowledged_offset: i64) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let mut node = Node::start(storage_settings(directory)).await;
        let (_, image) = node.wait_for_leadership().await;
        for offset in 0..acknowledged_offset {
            let name = format!("topic-{offset}");
            assert!(image.topic_by_name(&name).is_some(), "{name} was acknowledged and is lost");
        }
        node.quorum.stop().await.unwrap();
    });
}

/// A node whose disk fails under it acknowledges nothing more, and ends with status 1 and a sentence
/// that names the directory. Gives back what it had acknowledged.
fn assert_exits_on_failure(directory: &Path, shell_prefix: &str, fail: impl FnOnce(&Child)) -> i64 {
    let mut child = spawn_child(directory, shell_prefix);
    let (offset_before, message) = read_child_output(&mut child, |offset| offset >= 20);
    assert!(offset_before >= 20, "it never began: {message}");
    fail(&child);
    let (offset_after, message) = read_child_output(&mut child, |_| false);
    let status: ExitStatus = child.wait().unwrap();
    assert_eq!(status.code(), Some(1));
    assert!(message.contains(directory.to_str().unwrap()), "{message}");
    offset_before.max(offset_after)
}

#[test]
#[ignore = "it takes long"]
fn acknowledged_writes_survive_kill_9() {
    let directory = tempfile::tempdir().unwrap();
    let mut acknowledged_offset = 0;
    for round in 0..8 {
        let mut child = spawn_child(directory.path(), "");
        let goal = acknowledged_offset + 37 * (round + 1);
        let (offset, message) = read_child_output(&mut child, |offset| offset >= goal);
        assert!(offset >= goal, "round {round}: it ended at {offset}: {message}");
        child.kill().unwrap();
        child.wait().unwrap();
        // Lines that were still in the pipe count, too.
        let (final_offset, _) = read_child_output(&mut child, |_| false);
        acknowledged_offset = offset.max(final_offset);
    }
    assert_nothing_lost(directory.path(), acknowledged_offset);
}

fn run_shell(line: &str) -> bool {
    let output = Command::new("sh").args(["-c", line]).output();
    output.is_ok_and(|output| output.status.success())
}

#[test]
#[ignore = "it needs prlimit"]
fn file_size_limit_stops_the_node() {
    let directory = tempfile::tempdir().unwrap();
    let acknowledged_offset = assert_exits_on_failure(directory.path(), "trap '' XFSZ;", |child| {
        let limit = format!("prlimit --pid {} --fsize=1024", child.id());
        assert!(run_shell(&limit));
    });
    assert_nothing_lost(directory.path(), acknowledged_offset);
}

#[test]
#[ignore = "it needs root for a mount"]
fn full_disk_stops_node_without_loss() {
    let mut disk = Mount::new("mount -t tmpfs -o size=32m tmpfs $AT");
    let directory = disk.path().join("log");
    let acknowledged_offset = assert_exits_on_failure(&directory, "", |_| {
        assert!(disk.run_command("! cat /dev/zero >$AT/ballast"), "32 MiB have no end");
    });
    // Its start may have tidied up, and then there is a little space again.
    let mut restarted_child = spawn_child(&directory, "");
    let (restarted_offset, _) = read_child_output(&mut restarted_child, |_| false);
    assert!(!restarted_child.wait().unwrap().success(), "32 MiB have no end");
    assert!(disk.run_command("rm $AT/ballast"));
    assert_nothing_lost(&directory, acknowledged_offset.max(restarted_offset));
}

#[test]
#[ignore = "it needs root for a mount"]
fn read_only_disk_stops_node_without_loss() {
    let ext4 = "truncate -s 32M $DISK && mkfs.ext4 -q $DISK && mount -o loop $DISK $AT";
    let mut disk = Mount::new(ext4);
    let directory = disk.path().join("log");
    // What ext4 does by itself after an error of its device. No sync may be under way meanwhile: to one
    // that is, ext4 may say that all went well (`docs/reliability.md`).
    let acknowledged_offset = assert_exits_on_failure(&directory, "", |child| {
        let threads = format!("/proc/{}/task/*/stat", child.id());
        assert!(run_shell(&format!("kill -STOP {}", child.id())));
        let all_stopped_check = format!("! sed 's/.*) //' {threads} | grep -qv '^T'");
        assert!((0..POLLS_MAX).any(|_| run_shell(&all_stopped_check)), "it does not stand still");
        assert!(disk.run_command("mount -o remount,abort $AT"));
        assert!(run_shell(&format!("kill -CONT {}", child.id())));
    });
    assert!(disk.run_command("umount $AT && mount -o loop $DISK $AT"));
    assert_nothing_lost(&directory, acknowledged_offset);

    assert!(disk.run_command("mount -o remount,ro $AT"));
    assert_cannot_start(&directory);
}

#[test]
fn unwritable_directory_is_reported() {
    assert_cannot_start(Path::new("/proc/yakt-cannot-be-here"));
}

/// The start fails soon, with a sentence that names the directory.
fn assert_cannot_start(directory: &Path) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let clock = Arc::new(SystemClock::new());
    let start_result = runtime.block_on(async {
        let start = Quorum::start(
            Arc::new(storage_settings(directory)),
            ConnectionSecurity::none(),
            clock,
            Vec::new(),
        );
        tokio::time::timeout(Duration::from_secs(60), start).await
    });
    let message = format!("{:#}", start_result.unwrap().err().unwrap());
    assert!(message.contains(directory.to_str().unwrap()), "{message}");
}
