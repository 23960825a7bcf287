//! Tests the store of a whole node that is killed at any moment, or whose disk is full, becomes read-only or fails writes.
//!
//! The node runs in a separate process, which is this test binary again: `child` does nothing unless it is given a
//! directory.

mod damage;
mod mount;

/// The model of the disk below `scripts/suites/crash`, for its tests' sake.
#[allow(dead_code, reason = "only its own tests use it here")]
#[path = "../crash/lossy-fs/src/disk.rs"]
mod disk;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use yakt::controller::{ProposalOutcome, QuorumEvent, RaftClient};
use yakt::quorum::Quorum;
use yakt::security::ConnectionSecurity;
use yakt::settings::Settings;
use yakt::time_and_random::SystemClock;

use crate::quorum::alone;
use crate::quorum::node::{Decider, Node};
use mount::{Mount, skipped};

const DIRECTORY: &str = "YAKT_TEST_STORAGE_CHILD";
/// A child that still runs after this time is hung and exits, so that no test waits for it indefinitely.
const LIFE_MAX: Duration = Duration::from_secs(300);
/// Looks at a process that is being stopped.
const LOOKS_MAX: usize = 10_000;
/// Proposals that the child keeps under way.
const IN_FLIGHT: usize = 8;

fn settings(directory: &Path) -> Settings {
    Settings {
        // Snapshots, purges and retention have their part in it.
        metadata_log_max_record_bytes_between_snapshots: 16_384,
        yakt_history_retention_ms: 0,
        ..alone(directory)
    }
}

/// Starts the child; `under` is a shell's way of starting it.
fn spawn(directory: &Path, under: &str) -> Child {
    let this = std::env::current_exe().unwrap();
    let command = format!("{under} exec {} --exact storage::child --nocapture", this.display());
    Command::new("sh")
        .args(["-c", &command])
        .env(DIRECTORY, directory)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Reads the child's output, line by line, until it has `enough` or ends: the acknowledged end offsets, and its final
/// message.
fn listen(child: &mut Child, enough: impl Fn(i64) -> bool) -> (i64, String) {
    let lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
    let (mut acknowledged, mut sentence) = (0, String::new());
    for line in lines.map_while(Result::ok) {
        if let Some(offset) = line.strip_prefix("applied ") {
            acknowledged = acknowledged.max(offset.parse().unwrap());
        } else if let Some(text) = line.strip_prefix("ends: ") {
            text.clone_into(&mut sentence);
        }
        if enough(acknowledged) {
            break;
        }
    }
    (acknowledged, sentence)
}

/// A node that proposes topics for as long as it runs, and prints which are applied.
#[test]
fn child() {
    let Ok(directory) = std::env::var(DIRECTORY) else {
        return;
    };
    std::thread::spawn(end_some_day);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let mut node = Node::start(settings(Path::new(&directory))).await;
        let fault = node.quorum.fault().clone();
        tokio::select! {
            () = propose_for_ever(&mut node) => {}
            sentence = fault.raised() => println!("ends: {sentence}"),
        }
    });
    std::process::exit(1);
}

#[expect(clippy::disallowed_methods, reason = "a runtime that hangs wakes nobody")]
fn end_some_day() {
    std::thread::sleep(LIFE_MAX);
    std::process::exit(2);
}

#[expect(clippy::print_stdout, reason = "the test that started this process listens")]
async fn propose_for_ever(node: &mut Node) {
    let (epoch, image) = node.leading().await;
    let mut decider = Decider::new(epoch, image);
    let mut ends = std::collections::BTreeMap::new();
    loop {
        while ends.len() < IN_FLIGHT {
            let name = format!("topic-{}", decider.ahead.end_offset());
            let proposal = decider.topic(&name);
            ends.insert(proposal.ticket, decider.ahead.end_offset());
            node.quorum.propose(proposal);
        }
        // A failed store may end the events before it reports the fault, which then ends the process.
        let Some(event) = node.events.recv().await else { return std::future::pending().await };
        if let QuorumEvent::Outcome { ticket, outcome: ProposalOutcome::Applied } = event {
            println!("applied {}", ends.remove(&ticket).unwrap());
        }
    }
}

/// Starts a node here and looks for every topic up to the offset that was acknowledged.
fn nothing_is_lost(directory: &Path, acknowledged: i64) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let mut node = Node::start(settings(directory)).await;
        let (_, image) = node.leading().await;
        for offset in 0..acknowledged {
            let name = format!("topic-{offset}");
            assert!(image.topic_by_name(&name).is_some(), "{name} was acknowledged and is lost");
        }
        node.quorum.stop().await.unwrap();
    });
}

/// A node whose disk fails under it acknowledges nothing more, and ends with status 1 and a sentence
/// that names the directory. Gives back what it had acknowledged.
fn ends_when(directory: &Path, under: &str, fail: impl FnOnce(&Child)) -> i64 {
    let mut child = spawn(directory, under);
    let (before, sentence) = listen(&mut child, |now| now >= 20);
    assert!(before >= 20, "it never began: {sentence}");
    fail(&child);
    let (after, sentence) = listen(&mut child, |_| false);
    let status: ExitStatus = child.wait().unwrap();
    assert_eq!(status.code(), Some(1));
    assert!(sentence.contains(directory.to_str().unwrap()), "{sentence}");
    before.max(after)
}

#[test]
fn what_was_acknowledged_survives_kill_9_at_any_moment() {
    let directory = tempfile::tempdir().unwrap();
    let mut acknowledged = 0;
    for round in 0..8 {
        let mut child = spawn(directory.path(), "");
        let goal = acknowledged + 37 * (round + 1);
        let (now, sentence) = listen(&mut child, |now| now >= goal);
        assert!(now >= goal, "round {round}: it ended at {now}: {sentence}");
        child.kill().unwrap();
        child.wait().unwrap();
        // Lines that were still in the pipe count, too.
        let (rest, _) = listen(&mut child, |_| false);
        acknowledged = now.max(rest);
    }
    nothing_is_lost(directory.path(), acknowledged);
}

fn shell(line: &str) -> bool {
    let done = Command::new("sh").args(["-c", line]).output();
    done.is_ok_and(|done| done.status.success())
}

#[test]
fn a_file_that_may_not_grow_ends_the_node() {
    if !shell("command -v prlimit") {
        skipped("a file that may not grow, for there is no prlimit");
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let acknowledged = ends_when(directory.path(), "trap '' XFSZ;", |child| {
        let limit = format!("prlimit --pid {} --fsize=1024", child.id());
        assert!(shell(&limit));
    });
    nothing_is_lost(directory.path(), acknowledged);
}

#[test]
fn a_full_disk_ends_the_node_and_with_more_space_it_goes_on() {
    let Some(mut disk) = Mount::new("mount -t tmpfs -o size=32m tmpfs $AT") else {
        return;
    };
    let directory = disk.path().join("log");
    let acknowledged = ends_when(&directory, "", |_| {
        assert!(disk.tell("! cat /dev/zero >$AT/ballast"), "32 MiB have no end");
    });
    // Its start may have tidied up, and then there is a little space again.
    let mut again = spawn(&directory, "");
    let (told, _) = listen(&mut again, |_| false);
    assert!(!again.wait().unwrap().success(), "32 MiB have no end");
    assert!(disk.tell("rm $AT/ballast"));
    nothing_is_lost(&directory, acknowledged.max(told));
}

#[test]
fn a_disk_that_turns_read_only_ends_the_node_and_repaired_it_goes_on() {
    let ext4 = "truncate -s 32M $DISK && mkfs.ext4 -q $DISK && mount -o loop $DISK $AT";
    let Some(mut disk) = Mount::new(ext4) else {
        return;
    };
    let directory = disk.path().join("log");
    // What ext4 does by itself after an error of its device. No sync may be under way meanwhile: to one
    // that is, ext4 may say that all went well (`docs/reliability.md`).
    let acknowledged = ends_when(&directory, "", |child| {
        let threads = format!("/proc/{}/task/*/stat", child.id());
        assert!(shell(&format!("kill -STOP {}", child.id())));
        let all_are = format!("! sed 's/.*) //' {threads} | grep -qv '^T'");
        assert!((0..LOOKS_MAX).any(|_| shell(&all_are)), "it does not stand still");
        assert!(disk.tell("mount -o remount,abort $AT"));
        assert!(shell(&format!("kill -CONT {}", child.id())));
    });
    assert!(disk.tell("umount $AT && mount -o loop $DISK $AT"));
    nothing_is_lost(&directory, acknowledged);

    assert!(disk.tell("mount -o remount,ro $AT"));
    cannot_start(&directory);
}

#[test]
fn a_directory_that_cannot_be_written_is_named() {
    cannot_start(Path::new("/proc/yakt-cannot-be-here"));
}

/// The start fails soon, with a sentence that names the directory.
fn cannot_start(directory: &Path) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let clock = Arc::new(SystemClock::new());
    let started = runtime.block_on(async {
        let start = Quorum::start(
            Arc::new(settings(directory)),
            ConnectionSecurity::none(),
            clock,
            Vec::new(),
        );
        tokio::time::timeout(Duration::from_secs(60), start).await
    });
    let sentence = format!("{:#}", started.unwrap().err().unwrap());
    assert!(sentence.contains(directory.to_str().unwrap()), "{sentence}");
}
