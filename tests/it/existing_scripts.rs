//! What the scripts of Apache's controllers do to a node: signals for thread dumps, and backups by root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use testkit::node::{Node, three_voter_configs};
use testkit::process::Signal;

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory};

const ROOT: u32 = 0;
const SERVICE_USER: u32 = 65_534;

#[test]
fn sigquit_logs_the_state_and_does_not_end_the_node() {
    let directory = temp_directory();
    let node = start_standalone(directory.path(), "warn", "");
    node.process.send_signal(Signal::QUIT).unwrap();
    node.wait_for_log("Its state: node 3000, role leader, leader 3000, epoch");
    node.http_request("POST", "/create_topic", r#"{"name":"TopicRecord","fields":{"name":"a"}}"#);
    node.process.send_signal(Signal::QUIT).unwrap();
    node.wait_for_log("topics 1, partitions 0");
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
}

#[test]
fn sigquit_logs_the_state_without_a_quorum() {
    let directory = temp_directory();
    let node = Node::spawn(Path::new(YAKT), directory.path(), "warn", &three_voter_configs().0[0]);
    node.process.send_signal(Signal::QUIT).unwrap();
    node.wait_for_log("leader none");
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
}

#[test]
#[ignore = "it needs root"]
fn backup_by_root_does_not_block_the_service_user() {
    let directory = temp_directory();
    let root = directory.path();
    assert_eq!(fs::metadata(root).unwrap().uid(), ROOT, "the test needs root");
    fs::set_permissions(root, Permissions::from_mode(0o755)).unwrap();
    // The service user may be unable to reach the build directory. A copy by this process could not be run while a child
    // of another test has inherited its file descriptor.
    successful_stdout(Command::new("install").arg(YAKT).arg(root).output().unwrap());
    let node = start_standalone(root, "info", "");
    let back_up = |user: u32, folder: &str| {
        let script =
            format!("umask 077; ./yakt backup {} -o {folder} --keep 1", node.kafka_address());
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &script]).env_clear().current_dir(root).uid(user).gid(user);
        successful_stdout(command.output().unwrap())
    };
    let create = |folder: &str, owner: u32| {
        fs::create_dir(root.join(folder)).unwrap();
        fs::set_permissions(root.join(folder), Permissions::from_mode(0o770)).unwrap();
        chown(root.join(folder), Some(owner), Some(SERVICE_USER)).unwrap();
    };
    create("own", SERVICE_USER);
    create("home", SERVICE_USER);
    for folder in ["own", "home/new/backups"] {
        back_up(ROOT, folder);
        let output = back_up(SERVICE_USER, folder);
        assert!(!output.contains("Warning"), "{output}");
        assert_eq!(fs::read_dir(root.join(folder)).unwrap().count(), 2, "one backup, and the lock");
    }

    // Here the files stay root's, with those of an interrupted backup.
    create("shared", ROOT);
    back_up(ROOT, "shared");
    fs::create_dir_all(root.join("shared/a.unfinished/b")).unwrap();
    let output = back_up(SERVICE_USER, "shared");
    assert!(output.contains("cannot remove shared/a.unfinished"), "{output}");
}
