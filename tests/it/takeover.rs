//! A node takes over the metadata on the disks of Apache Kafka controllers, or reports why it cannot.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use bytes::Bytes;
use kafka_protocol::messages::VoteRequest;
use testkit::node::{CLUSTER, Node, encode_request, three_voter_configs};
use testkit::process::Process;
use yakt_core::base::ids::BrokerId;
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::records::control::ControlRecord;

use crate::binary::{
    YAKT, assert_refused, start_node, start_standalone, successful_stdout, temp_directory,
    yakt_command,
};

const LOG: &str = "00000000000000000000.log";
const LATER_SEGMENT: &str = "00000000000000004553.log";
const NEWEST_SNAPSHOT: &str = "00000000000000004962-0000000009.checkpoint";

fn recorded_file(name: &str) -> Vec<u8> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden");
    fs::read(golden.join(name)).unwrap()
}

/// The folder of the log in a controller's directory, as Kafka 4.3.1 left it, with these files of its log.
fn create_kafka_log_dir(root: &Path, id: i32, epoch: i32, files: &[&str]) -> PathBuf {
    let log = root.join(format!("{id}/__cluster_metadata-0"));
    fs::create_dir_all(&log).unwrap();
    let meta =
        format!("version=1\ncluster.id=c\nnode.id={id}\ndirectory.id=2Qw-k9fZRgOOLIEHUcMsnQ\n");
    fs::write(root.join(format!("{id}/meta.properties")), meta).unwrap();
    let state = format!(
        r#"{{"leaderId":-1,"leaderEpoch":{epoch},"votedId":-1,"currentVoters":[{{"voterId":3000}}],"data_version":0}}"#
    );
    fs::write(log.join("quorum-state"), state).unwrap();
    for name in files {
        let folder = if name.ends_with(".log") { "log" } else { "snapshots" };
        fs::write(log.join(name), recorded_file(&format!("{folder}/{name}"))).unwrap();
    }
    log
}

fn write_properties(root: &Path) {
    let text = "process.roles=controller\nnode.id=9000\nlisteners=CONTROLLER://127.0.0.1:9093\n\
                controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n\
                log.dirs=data\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
    fs::write(root.join("node.properties"), text).unwrap();
}

const TAKE_OVER: [&str; 7] =
    ["take-over", "-c", "node.properties", "--from", "3001", "--from", "3000"];

/// The log that a node has, batch for batch.
fn export_log(root: &Path) -> Vec<Batch> {
    let args = ["export", "-c", "node.properties", "--log", "-o", "out"];
    let files = successful_stdout(yakt_command(root, &args).output().unwrap());
    let bytes: Vec<u8> =
        files.lines().flat_map(|name| fs::read(root.join(name)).unwrap()).collect();
    Batch::split(Bytes::from(bytes), CutTail::Refuse).unwrap()
}

#[test]
fn takeover_copies_every_batch() {
    let without_snapshot = vec![LOG];
    let with_snapshot =
        vec![LATER_SEGMENT, "00000000000000004553-0000000008.checkpoint", NEWEST_SNAPSHOT];
    for (files, segment) in [(without_snapshot, LOG), (with_snapshot, LATER_SEGMENT)] {
        let root = temp_directory();
        write_properties(root.path());
        let log = create_kafka_log_dir(root.path(), 3000, 9, &files);
        // Another voter has seen a later election, and has less.
        create_kafka_log_dir(root.path(), 3001, 12, &files);
        // Its last batch was never finished.
        let mut text = recorded_file(&format!("log/{segment}"));
        let batches = Batch::split(text.clone().into(), CutTail::Refuse).unwrap();
        text.extend_from_slice(&batches[0].0[..70]);
        fs::write(log.join(segment), text).unwrap();

        let checked = yakt_command(root.path(), &[&TAKE_OVER[..], &["--check"]].concat());
        let checked = successful_stdout({ checked }.output().unwrap());
        assert!(checked.ends_with("No obstacles found.\n"), "{checked}");
        assert!(!root.path().join("data").exists());
        let stdout = successful_stdout(yakt_command(root.path(), &TAKE_OVER).output().unwrap());
        assert!(stdout.contains("starts after epoch 1012"), "{stdout}");
        assert_eq!(export_log(root.path()), batches, "{segment}");
        assert_refused(root.path(), &TAKE_OVER, "data holds a log already");
    }
}

#[test]
fn dump_of_a_stopped_controller_warns_if_only_a_snapshot_has_its_records() {
    let root = temp_directory();
    write_properties(root.path());
    for id in [3000, 3001] {
        create_kafka_log_dir(root.path(), id, 9, &[NEWEST_SNAPSHOT]);
    }
    successful_stdout(yakt_command(root.path(), &TAKE_OVER).output().unwrap());
    let log = yakt_command(root.path(), &["dump", "--log", "data"]).output().unwrap();
    let warning = b"yakt: this log has no changes before offset 4962 (";
    assert!(log.stderr.starts_with(warning), "{log:?}");
    assert_eq!(successful_stdout(log), "");
}

#[test]
fn damaged_source_is_rejected_without_changes() {
    let check = |change: &dyn Fn(&Path, &Path), expected: &str| {
        let root = temp_directory();
        write_properties(root.path());
        let log = create_kafka_log_dir(root.path(), 3000, 12, &[LATER_SEGMENT, NEWEST_SNAPSHOT]);
        create_kafka_log_dir(root.path(), 3001, 12, &[LATER_SEGMENT, NEWEST_SNAPSHOT]);
        change(root.path(), &log);
        let output = yakt_command(root.path(), &TAKE_OVER).output().unwrap();
        let output = String::from_utf8(output.stderr).unwrap();
        assert!(output.contains(expected) && output.lines().count() == 1, "{expected}: {output}");
        assert!(!root.path().join("data").exists());
    };
    let flip = |path: PathBuf, position: usize| {
        let mut text = fs::read(&path).unwrap();
        text[position] ^= 1;
        fs::write(path, text).unwrap();
    };
    check(&|_, log| flip(log.join(LATER_SEGMENT), 70), "00004553.log at byte 0: checksum");
    check(&|_, log| flip(log.join(NEWEST_SNAPSHOT), 300), "nor a complete snapshot");
    check(&|_, log| fs::remove_file(log.join(NEWEST_SNAPSHOT)).unwrap(), "nor a complete snapshot");
    check(&|_, log| fs::write(log.join("quorum-state"), "{}").unwrap(), "it has no leaderEpoch");
    check(
        &|root, _| fs::write(root.join("3000/meta.properties"), "broker.id=1").unwrap(),
        "version=0",
    );
    let other_meta_file = |root: &Path| root.join("3001/meta.properties");
    let rename = |root: &Path, from: &str, to: &str| {
        let text = fs::read_to_string(other_meta_file(root)).unwrap();
        fs::write(other_meta_file(root), text.replace(from, to)).unwrap();
    };
    check(&|root, _| rename(root, "cluster.id=c", "cluster.id=d"), "to cluster d");
    check(&|root, _| rename(root, "node.id=3001", "node.id=3000"), "a second copy of node 3000");
    check(
        &|root, _| rename(root, "node.id=3001", "node.id=7"),
        "2 are needed to find all committed records",
    );
}

#[test]
fn check_flag_reports_same_errors_as_take_over() {
    let root = temp_directory();
    write_properties(root.path());
    create_kafka_log_dir(root.path(), 3000, 12, &[LATER_SEGMENT, NEWEST_SNAPSHOT]);
    create_kafka_log_dir(root.path(), 3001, 12, &[LATER_SEGMENT, NEWEST_SNAPSHOT]);
    let valid_config = fs::read_to_string(root.path().join("node.properties")).unwrap();
    let check = |from: &str, to: &str, expected: &str| {
        fs::write(root.path().join("node.properties"), valid_config.replace(from, to)).unwrap();
        assert_refused(root.path(), &[&TAKE_OVER[..], &["--check"]].concat(), expected);
        assert_refused(root.path(), &TAKE_OVER, expected);
    };
    check(
        "node.id=9000",
        "node.id=1",
        "node.id=1: a broker has this id; give YAKt one that no broker has",
    );
    check(
        "CONTROLLER://127.0.0.1:9093",
        "CONTROLLER://127.0.0.1:0",
        "listeners: a fixed port is required, so that brokers find this node",
    );
    fs::create_dir_all(root.path().join("data")).unwrap();
    let meta = "version=1\ncluster.id=other\nnode.id=9000\n";
    fs::write(root.path().join("data/meta.properties"), meta).unwrap();
    check("", "", "data belongs to cluster other, but the cluster id given is c");
}

#[test]
fn follow_flag_is_rejected_for_single_controller_quorum() {
    let (old_root, root) = (temp_directory(), temp_directory());
    let node =
        Node::spawn(Path::new(YAKT), old_root.path(), "info", &crate::recover::standalone_config());
    node.wait_until_ready();
    write_properties(root.path());
    let follow =
        ["take-over", "-c", "node.properties", "--follow", node.kafka_address(), "--check"];
    let expected = "--follow needs three or more controllers, not 1: stop them, and name their directories with --from";
    assert_refused(root.path(), &follow, expected);
    assert_refused(root.path(), &follow[..5], expected);
}

/// Each node has one volume, so YAKt's directory is a folder of Kafka's.
#[test]
#[ignore = "it takes long"]
fn migration_inside_the_old_directories_has_one_leader() {
    let root = temp_directory();
    let (root, (_, addresses)) = (root.path(), three_voter_configs());
    let ids = [3000, 3001, 3002];
    let voters = ids.iter().zip(&addresses).map(|(id, address)| format!("{id}@{address}"));
    let voters = voters.collect::<Vec<_>>().join(",");
    for (id, address) in ids.iter().zip(&addresses) {
        create_kafka_log_dir(root, *id, 9, &[LOG]);
        let text = format!(
            "process.roles=controller\nnode.id={id}\nlisteners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.voters={voters}\nlog.dirs={id}/yakt\nyakt.http.listeners=http://127.0.0.1:0\n\
             authorizer.class.name=\n"
        );
        fs::write(root.join(format!("{id}.properties")), text).unwrap();
    }
    let start =
        |id: i32| start_node(root, &["run", &format!("{id}.properties"), "--cluster-id", "c"]);
    let run =
        |args: &str| yakt_command(root, &args.split(' ').collect::<Vec<_>>()).output().unwrap();
    let take_over = |id: i32| run(&format!("take-over -c {id}.properties --from 3000 --from 3001"));
    let error_of = |id: i32| {
        let output = take_over(id);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };

    // All are started too early, and begin no empty cluster.
    let [first, second, third] = ids.map(start);
    for node in [&first, &second, &third] {
        node.wait_for_response_text("/v1/health", "holds Apache Kafka's metadata log of cluster c");
        assert!(node.get_json("/v1/quorum")["leader"].is_null());
    }
    let findings = String::from_utf8(run("doctor 3000.properties").stdout).unwrap();
    assert!(findings.contains("run yakt take-over on one node only"), "{findings}");
    assert!(error_of(3000).ends_with("3000/yakt: stop it first\n"));
    [first, third].into_iter().for_each(Node::kill);

    successful_stdout(take_over(3000));
    let first = start(3000);
    [&first, &second].into_iter().for_each(Node::wait_until_ready);
    let error = error_of(3002);
    assert!(error.contains("has cluster c already, with node 3000 as its leader"), "{error}");
    start(3002).wait_until_ready();
    first.wait_for_response_text("/metrics", "\nkafka_server_raft_metrics_number_of_voters 3\n");
}

/// YAKt nodes substitute for Apache's controllers here; `compat/run take-over-live` uses the real ones.
#[test]
fn live_takeover_follows_majority_and_adds_voters() {
    let (lines, addresses) = three_voter_configs();
    let spawn_node = |root: &Path, lines: &str| Node::spawn(Path::new(YAKT), root, "info", lines);
    let roots = [temp_directory(), temp_directory()];
    let start_formatted_node = |index: usize| {
        // Without its follower the leader answers for a minute.
        let lines = format!("{}controller.quorum.fetch.timeout.ms=40000\n", lines[index]);
        let root = roots[index].path();
        fs::write(root.join("node.properties"), format!("{lines}log.dirs=data\n")).unwrap();
        successful_stdout(
            yakt_command(root, &["format", "-t", CLUSTER, "-c", "node.properties"])
                .output()
                .unwrap(),
        );
        spawn_node(root, &lines)
    };
    let mut old_controllers = vec![start_formatted_node(0), start_formatted_node(1)];
    old_controllers.iter().for_each(Node::wait_until_ready);
    let leader = old_controllers[0].get_json("/v1/quorum")["leader"].as_u64().unwrap() as usize;

    let servers = addresses.join(",");
    let dynamic = |index: usize| {
        let (id, address) = (11 + index, &addresses[index]);
        format!(
            "process.roles=controller\nnode.id={id}\nlisteners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={servers}\ncontroller.quorum.auto.join.enable=true\n"
        )
    };
    let roots = [temp_directory(), temp_directory()];
    let root = roots[0].path();
    fs::write(root.join("node.properties"), dynamic(0) + "log.dirs=data\n").unwrap();
    let follow = ["take-over", "-c", "node.properties", "--follow", &servers];
    let check_output =
        successful_stdout(yakt_command(root, &follow).arg("--check").output().unwrap());
    assert!(
        check_output.contains(&format!("controller 3 at {} does not run", addresses[2])),
        "{check_output}"
    );

    let mut first_process =
        Process::spawn(yakt_command(root, &follow).stdout(Stdio::piped())).unwrap();
    let mut stdout =
        BufReader::new(first_process.child.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(stdout.any(|line| line.starts_with("Stop all controllers except the leader")));
    let second_output = yakt_command(root, &follow).output().unwrap();
    let refusal = format!("is in use by process {}", first_process.id());
    assert!(String::from_utf8_lossy(&second_output.stderr).contains(&refusal), "{second_output:?}");
    assert!(
        second_output.stdout.is_empty() && !second_output.status.success(),
        "{second_output:?}"
    );
    old_controllers.remove(2 - leader).kill();
    let next_line = stdout.next().unwrap();
    assert!(next_line.ends_with(&format!("Stop controller {leader} now.")), "{next_line}");
    old_controllers.remove(0).kill();
    assert!(stdout.any(|line| line.contains("now has all metadata for node 11")));
    assert!(first_process.child.wait().unwrap().success());

    let first_node = spawn_node(root, &dynamic(0));
    first_node.wait_until_ready();
    let _second = spawn_node(roots[1].path(), &dynamic(1));
    first_node
        .wait_for_response_text("/metrics", "\nkafka_server_raft_metrics_number_of_voters 2\n");
}

#[test]
fn vote_from_old_controller_is_logged_once() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    for _ in 0..3 {
        node.assert_closes_on(&encode_request(&VoteRequest::default(), 2));
    }
    let log = node.stop();
    let expected = "Vote of a controller at 127.0.0.1 is refused";
    assert_eq!(log.matches(expected).count(), 1, "{log}");
}

#[test]
fn empty_kafka_log_in_data_directory_is_moved() {
    let root = temp_directory();
    let data = root.path().join("data");
    let log = data.join("__cluster_metadata-0");
    start_standalone(root.path(), "info", "").stop();
    let guard = || fs::read_to_string(log.join("leader-epoch-checkpoint")).unwrap();
    assert!(guard().contains("belongs to a YAKt controller"));

    // As Kafka 4.3.1 leaves it, if no guard keeps it out.
    let leader = BrokerId(3000);
    let (voters, granting_voters) = (vec![leader], vec![leader]);
    let record = ControlRecord::LeaderChange { leader, voters, granting_voters };
    let far_future = 10_000_000_000_000;
    let first_batch = Batch::control(0, 1, far_future, &[record]).unwrap();
    let state = r#"{"leaderId":3000,"leaderEpoch":1,"votedId":3000,"currentVoters":[{"voterId":3000}],"data_version":0}"#;
    let begin_log = |segment: &[u8]| {
        fs::write(log.join("leader-epoch-checkpoint"), "0\n1\n1 0\n").unwrap();
        fs::write(log.join("quorum-state"), state).unwrap();
        fs::write(log.join(LOG), segment).unwrap();
    };
    begin_log(&first_batch.0);
    let output = start_standalone(root.path(), "info", "").stop();
    assert!(
        output.contains("began an empty metadata log there. It was moved to data/kafka-log-"),
        "{output}"
    );
    assert!(guard().contains("belongs to a YAKt controller") && !log.join(LOG).exists());
    let folders = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
    let moved_log = { folders }.find(|path| path.to_string_lossy().contains("kafka-log-")).unwrap();
    assert_eq!(fs::read(moved_log.join(LOG)).unwrap(), first_batch.0);

    // A cluster that was given to Kafka in place, and one that Kafka has had since.
    let args = ["export", "-c", "node.properties", "--log", "-o", "out"];
    successful_stdout(yakt_command(root.path(), &args).output().unwrap());
    let format = ["format", "-t", CLUSTER, "-c", "node.properties", "--standalone"];
    for segment in [
        fs::read(root.path().join("out").join(LOG)).unwrap(),
        recorded_file("log/00000000000000000000.log"),
    ] {
        begin_log(&segment);
        let output = yakt_command(root.path(), &format).output().unwrap();
        let output = String::from_utf8(output.stderr).unwrap();
        assert!(output.contains("If it is YAKt's, move __cluster_metadata-0 away"), "{output}");
        assert_eq!(fs::read(log.join(LOG)).unwrap(), segment);
    }
}
