//! Tests the `yakt recover` command: its output, what it rejects, and that the recovered node runs.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use testkit::node::{CLUSTER, Node};
use yakt::internals::admin::log_files::kafka_quorum_state;
use yakt::internals::format::meta_properties::MetaProperties;
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::records::batch::{Batch, CutTail};

use crate::bad_brokers::registration_request;
use crate::binary::{
    YAKT, assert_refused, start_standalone, successful_stdout, temp_directory, yakt_command,
};
use crate::ports;

const RECOVER: [&str; 3] = ["recover", "-c", "node.properties"];
const RECOVER_FROM_BROKER: [&str; 5] = ["recover", "-c", "node.properties", "--from", "broker"];
/// In a broker's directory.
const LOG: &str = "broker/__cluster_metadata-0";

fn run_yakt(root: &Path, args: &[&str]) -> String {
    successful_stdout(yakt_command(root, args).output().unwrap())
}

/// The log of the stopped node, batch for batch.
fn export_log(root: &Path, to: &str) -> Vec<Batch> {
    let files = run_yakt(root, &["export", "-c", "node.properties", "--log", "-o", to]);
    let log: Vec<u8> = files.lines().flat_map(|name| fs::read(root.join(name)).unwrap()).collect();
    Batch::split(Bytes::from(log), CutTail::Refuse).unwrap()
}

/// The lines of a quorum of one at a port that stays.
pub(crate) fn standalone_config() -> String {
    let address = ports::free_address();
    format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{address}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=3000@{address}\n"
    )
}

#[test]
fn controller_recovers_from_broker_log() {
    let root = temp_directory();
    let root = root.path();
    let lines = standalone_config();
    let start = || {
        let node = Node::spawn(Path::new(YAKT), root, "yakt=info", &lines);
        node.wait_until_ready();
        node
    };
    let node = start();
    let output = yakt_command(root, &RECOVER).output().unwrap();
    let output = String::from_utf8(output.stderr).unwrap();
    assert!(output.contains("data is in use by process"), "{output}");
    node.stop();
    copy_dir(&root.join("data"), &root.join("older"));

    let node = start();
    let epoch = node.send_request(&registration_request(1), 4).broker_epoch;
    assert!(epoch > 0);
    node.stop();
    let newest_log = export_log(root, LOG);
    let meta = MetaProperties::new(CLUSTER.to_owned(), BrokerId(1), Uuid::from_u128(1));
    meta.write(&root.join("broker"), 0).unwrap();
    fs::write(
        root.join(LOG).join(kafka_quorum_state::FILE),
        kafka_quorum_state::text(newest_log[0].epoch()),
    )
    .unwrap();
    fs::remove_dir_all(root.join("data")).unwrap();
    fs::rename(root.join("older"), root.join("data")).unwrap();

    let local_plan = run_yakt(root, &RECOVER);
    assert!(
        local_plan.contains("If none of them is a backup, no acknowledged records are missing."),
        "{local_plan}"
    );
    let plan = run_yakt(root, &RECOVER_FROM_BROKER);
    let selected_line = plan.lines().find(|line| line.ends_with("; selected"));
    assert!(selected_line.unwrap().starts_with("  broker 1 in broker: up to offset"), "{plan}");
    let code = plan.split_whitespace().last().unwrap();
    let confirm = |code| [&RECOVER_FROM_BROKER[..], &["--confirm", code]].concat();
    let expected = "--confirm: the code does not match the current plan; run the command without --confirm to see it";
    assert_refused(root, &[&RECOVER[..], &["--confirm", code]].concat(), expected);
    let stdout = run_yakt(root, &confirm(code));
    assert!(stdout.contains("data/before-epoch-"), "{stdout}");
    assert_refused(root, &confirm(code), expected);

    let log = start().stop();
    assert!(!log.contains("ERROR"), "{log}");
    let recovered_log = export_log(root, "now");
    let from = newest_log
        .iter()
        .position(|batch| *batch == recovered_log[0])
        .expect("it goes back that far");
    assert!(recovered_log.starts_with(&newest_log[from..]));
    assert!(recovered_log.last().unwrap().epoch() >= newest_log.last().unwrap().epoch() + 1_000);
}

#[test]
fn recovery_reports_unusable_metadata_log_copies() {
    let root = temp_directory();
    let root = root.path();
    start_standalone(root, "info", "").stop();
    export_log(root, LOG);
    let write_meta = |cluster: &str| {
        let meta = MetaProperties::new(cluster.to_owned(), BrokerId(1), Uuid::from_u128(1));
        meta.write(&root.join("broker"), 0).unwrap();
    };
    write_meta("another");
    fs::write(root.join(LOG).join(kafka_quorum_state::FILE), kafka_quorum_state::text(1)).unwrap();
    let stderr =
        String::from_utf8(yakt_command(root, &RECOVER_FROM_BROKER).output().unwrap().stderr)
            .unwrap();
    assert!(stderr.contains("cluster another") && stderr.lines().count() == 1, "{stderr}");

    write_meta(CLUSTER);
    let segment = fs::read_dir(root.join(LOG)).unwrap().map(|entry| entry.unwrap().path());
    let segment = segment
        .into_iter()
        .find(|path| path.extension().is_some_and(|extension| extension == "log"));
    let segment = segment.unwrap();
    let mut log = fs::read(&segment).unwrap();
    log[70] ^= 1;
    fs::write(&segment, log).unwrap();
    let plan = run_yakt(root, &RECOVER_FROM_BROKER);
    assert!(plan.contains("  Not usable: broker: "), "{plan}");
    let selected_line = plan.lines().find(|line| line.ends_with("; selected"));
    assert!(selected_line.unwrap().starts_with("  controller 3000 in data"), "{plan}");
}

/// A broker without metadata may follow them, and rename what they do not know.
#[test]
fn reactivated_old_controllers_are_reported() {
    let (old_root, new_root) = (temp_directory(), temp_directory());
    let start = |root: &Path, lines: &str| {
        let node = Node::spawn(Path::new(YAKT), root, "yakt=info", lines);
        node.wait_until_ready();
        node
    };
    let old_lines = standalone_config();
    let old_controller = start(old_root.path(), &old_lines);
    let old_address = old_controller.kafka_address().to_owned();
    old_controller.stop();
    copy_dir(&old_root.path().join("data"), &new_root.path().join("data"));
    let lines = standalone_config();
    fs::write(new_root.path().join("node.properties"), format!("log.dirs=data\n{lines}")).unwrap();
    let data = new_root.path().join("data");
    let read_meta = || MetaProperties::read(&data).unwrap().unwrap();
    let older_address = ("127.0.0.1".to_owned(), 1);
    MetaProperties { earlier_controllers: vec![older_address.clone()], ..read_meta() }
        .write(&data, 0)
        .unwrap();
    let plan = run_yakt(new_root.path(), &RECOVER);
    let code = plan.split_whitespace().last().unwrap();
    run_yakt(new_root.path(), &[&RECOVER[..], &["--confirm", code]].concat());
    assert!(read_meta().earlier_controllers.contains(&older_address), "{:?}", read_meta());

    let old_controller = start(old_root.path(), &old_lines);
    let node = start(new_root.path(), &lines);
    let wait_for_metric = |value| {
        node.wait_for_response_text(
            "/metrics",
            &format!("\nyakt_earlier_controllers_lead {value}\n"),
        )
    };
    wait_for_metric(1);
    let problems = ["diverged_controllers", "old_controllers_active"];
    crate::health::assert_problems_reported(&node, &problems);
    crate::remedies::wait_for_remedy(&node, "stop_old_controllers", &[]);
    old_controller.stop();
    wait_for_metric(0);
    // From its second start on it is in a later epoch than ours.
    let old_controller = start(old_root.path(), &old_lines);
    wait_for_metric(1);
    old_controller.stop();
    let log = node.stop();
    let expected = format!("old Kafka controller 3000 at {old_address} is active again in epoch ");
    assert_eq!(log.matches(&expected).count(), 2, "{log}");
}

pub(crate) fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (from, to) = (entry.as_ref().unwrap().path(), to.join(entry.unwrap().file_name()));
        if from.is_dir() {
            copy_dir(&from, &to);
        } else {
            fs::copy(from, to).unwrap();
        }
    }
}
