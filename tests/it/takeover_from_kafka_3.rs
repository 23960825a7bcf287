//! Migrations from the recorded directories of Kafka 3.x: which are refused, and what the others keep.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::thread;

use crate::binary::{successful_stdout, temp_directory, yakt_command};

const LOG: &str = "__cluster_metadata-0";
const SEGMENT: &str = "00000000000000000000.log";
const TAKE_OVER: [&str; 5] = ["take-over", "-c", "node.properties", "--from", "kafka"];
const OLD_BROKER: &str =
    "these brokers are older than Kafka 3.9, and could not restart with YAKt: 1.";
const UNFINISHED: &str = "the migration from ZooKeeper is not finalized";

/// Copies a recorded directory to `kafka`. YAKt's files are `node.properties` for a new directory, and
/// `in-place.properties` for this one. Returns the cluster id.
fn prepare_directories(root: &Path, name: &str) -> String {
    let recorded_dir =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden/3.x").join(name);
    fs::create_dir_all(root.join("kafka").join(LOG)).unwrap();
    for file in list_files(&recorded_dir) {
        fs::copy(&file, root.join("kafka").join(file.strip_prefix(&recorded_dir).unwrap()))
            .unwrap();
    }
    // No other test uses this address, so its port stays free.
    let address = TcpListener::bind("127.0.45.1:0").unwrap().local_addr().unwrap();
    let lines = format!(
        "process.roles=controller\nnode.id=3001\nlisteners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters=3001@{address}\n"
    );
    fs::write(root.join("node.properties"), format!("{lines}log.dirs=data\n")).unwrap();
    fs::write(root.join("in-place.properties"), format!("{lines}log.dirs=kafka\n")).unwrap();
    let meta = fs::read_to_string(recorded_dir.join("meta.properties")).unwrap();
    meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).unwrap().to_owned()
}

/// The files below a folder, without lock files.
fn list_files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let paths = entries.flat_map(|path| if path.is_dir() { list_files(&path) } else { vec![path] });
    let mut paths: Vec<_> = paths.filter(|path| !path.ends_with(".lock")).collect();
    paths.sort();
    paths
}

#[track_caller]
fn assert_refused(root: &Path, args: &[&str], reason: &str) {
    let contents = || list_files(root).into_iter().map(|path| (fs::read(&path).unwrap(), path));
    let contents_before: Vec<_> = contents().collect();
    let output = yakt_command(root, args).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && error.contains(reason), "{args:?}: {output:?}");
    assert!(contents().eq(contents_before), "{args:?} has changed files: {:?}", list_files(root));
}

#[test]
fn old_brokers_and_unfinished_zookeeper_migrations_are_refused() {
    for (name, reason) in [
        ("kraft-3.7", OLD_BROKER),
        ("kraft-3.8", OLD_BROKER),
        ("zk-pre-migration", UNFINISHED),
        ("zk-dual-write", UNFINISHED),
    ] {
        let root = temp_directory();
        let (root, id) = (root.path(), prepare_directories(root.path(), name));
        assert_refused(root, &[&TAKE_OVER[..], &["--check"]].concat(), reason);
        assert_refused(root, &TAKE_OVER, reason);
        let in_place_args =
            ["migrate-in-place", "in-place.properties", "--cluster-id", &id, "--to", "yakt"];
        assert_refused(root, &in_place_args, reason);
    }
}

#[test]
fn zookeeper_migration_state_is_read_from_snapshot() {
    let root = temp_directory();
    prepare_directories(root.path(), "zk-dual-write");
    fs::remove_file(root.path().join("kafka").join(LOG).join(SEGMENT)).unwrap();
    assert_refused(root.path(), &TAKE_OVER, UNFINISHED);
}

#[test]
fn finalized_zookeeper_cluster_migrates_with_warning() {
    let root = temp_directory();
    let root = root.path();
    prepare_directories(root, "zk-finalized");
    assert_refused(root, &TAKE_OVER, "has ACLs, but authorizer.class.name is not set");
    let lines = fs::read_to_string(root.join("node.properties")).unwrap();
    fs::write(root.join("node.properties"), lines + "authorizer.class.name=\n").unwrap();
    let check_output = successful_stdout(
        yakt_command(root, &[&TAKE_OVER[..], &["--check"]].concat()).output().unwrap(),
    );
    assert!(check_output.contains("raise or delete it for: small_segments.\n"), "{check_output}");
    assert!(check_output.ends_with("No obstacles found.\n"), "{check_output}");
    let stdout = successful_stdout(yakt_command(root, &TAKE_OVER).output().unwrap());
    assert!(stdout.contains("topics 8, partitions 12, brokers 2, ACLs 7"), "{stdout}");
    assert!(stdout.contains("now has all metadata for node 3001"), "{stdout}");
}

#[test]
fn migration_in_place_refuses_acls_without_an_authorizer() {
    let root = temp_directory();
    let id = prepare_directories(root.path(), "zk-finalized");
    let args = ["migrate-in-place", "in-place.properties", "--cluster-id", &id, "--to", "yakt"];
    assert_refused(root.path(), &args, "has ACLs, but authorizer.class.name is not set");
    let file = root.path().join("in-place.properties");
    fs::write(&file, fs::read_to_string(&file).unwrap() + "authorizer.class.name=\n").unwrap();
    let stdout = successful_stdout(yakt_command(root.path(), &args).output().unwrap());
    assert!(stdout.contains("This controller is migrated to YAKt"), "{stdout}");
}

#[test]
fn follow_flag_rejects_controller_older_than_kafka_3_9() {
    let root = temp_directory();
    prepare_directories(root.path(), "kraft-3.8");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    // Like Kafka 3.8, it closes the connection after DescribeQuorum 2, and advertises versions 0 and 1.
    let controller = thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut length) = (stream.unwrap(), [0; 4]);
            stream.read_exact(&mut length).unwrap();
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut request).unwrap();
            if request[..4] == [0, 18, 0, 0] {
                let apis = [0, 0, 0, 0, 0, 1, 0, 55, 0, 0, 0, 1];
                let response = [&[0, 0, 0, 16], &request[4..8], &apis].concat();
                return stream.write_all(&response).unwrap();
            }
        }
    });
    let follow = ["take-over", "-c", "node.properties", "--follow", &address];
    let reason = format!("the controller at {address} is older than Kafka 3.9");
    assert_refused(root.path(), &follow, &reason);
    controller.join().unwrap();
}
