//! Migrations to Kafka's controllers while partitions are marked. `compat/cases/hand-back-outage` performs the steps of the
//! warning with Apache's controller.

use std::fs;
use std::process::Command;
use std::time::Duration;

use testkit::broker::{BrokerIdentity, heartbeat_request, register};
use testkit::controller::Controller;
use testkit::outage::Outage;
use testkit::process::Process;
use yakt_core::base::ids::Uuid;

use super::{environment, report_directory};
use crate::binary::yakt_command;

const PROPERTIES: &str = "min.insync.replicas=2\nyakt.moves.sizes=false\n";
const VARIABLE: &str = "YAKT_CONFIRM_MARKS";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Broker 2 stays in the ELR, because it returns after a clean shutdown. Its directory has a new id.
async fn mark_partitions(outage: &mut Outage<'_>) {
    let mut client = outage.cluster.connect().await.unwrap();
    let broker = &mut outage.brokers[1];
    broker.directory = Uuid::from_u128(7_777);
    let identity =
        BrokerIdentity { directory: broker.directory, ..BrokerIdentity::random(2, broker.port) };
    let request = identity
        .registration_request(&outage.cluster.id, client.versions().supported_features())
        .with_previous_broker_epoch(broker.epoch);
    broker.epoch = register(&mut client, &request).await.unwrap();
    client.call_api(&heartbeat_request(2, broker.epoch)).await.unwrap();
    report_directory(outage, 2).await;
}

fn migration_command(outage: &Outage<'_>, voter: usize) -> Command {
    let node = &outage.cluster.nodes[voter];
    let args = ["migrate-in-place", "--to", "kafka", "--cluster-id", &outage.cluster.id];
    let mut command = yakt_command(&node.directory, &args);
    command.arg(node.properties_path());
    command
}

/// Kills the voter, and starts its migration with this value of the variable.
fn start_migration(outage: &mut Outage<'_>, voter: usize, code: &str) -> Process {
    outage.cluster.nodes[voter].kill();
    let log = outage.cluster.nodes[voter].directory.join(format!("migration-{code}.log"));
    Process::spawn_with_log(migration_command(outage, voter).env(VARIABLE, code), &log).unwrap()
}

async fn wait_for_output(process: &Process, texts: &[&str]) -> String {
    let output = async {
        loop {
            let output = process.read_log().unwrap();
            if texts.iter().any(|text| output.contains(text)) {
                return output;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let output = tokio::time::timeout(TIMEOUT, output).await;
    output.unwrap_or_else(|_| panic!("no {texts:?} in: {}", process.log_tail()))
}

/// The voter with the newest log ends only when Kafka runs on the others.
async fn wait_until_migrated(process: &Process) -> String {
    wait_for_output(process, &["is migrated to Apache Kafka", "offers it to the others"]).await
}

/// Waits until each voter has a record beyond the present high watermark, so that it also knows that watermark.
async fn wait_until_voters_have_the_log(outage: &mut Outage<'_>) {
    let leader = outage.cluster.wait_for_leader().await.unwrap();
    let address = &outage.cluster.nodes[leader].address;
    let replication = async {
        let mut first_watermark = None;
        loop {
            if let Ok(state) = testkit::cluster::quorum_state(address).await {
                let watermark = *first_watermark.get_or_insert(state.high_watermark);
                if state.current_voters.iter().all(|voter| voter.log_end_offset > watermark + 1) {
                    return;
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, replication).await.expect("the voters catch up");
}

fn printed_code(output: &str) -> String {
    let (_, rest) = output.rsplit_once("--confirm ").unwrap_or_else(|| panic!("{output}"));
    rest.split_whitespace().next().unwrap().to_owned()
}

/// The exit status and the output.
fn run(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[tokio::test]
async fn every_migration_names_the_marked_partitions_and_needs_their_code() {
    let env = environment();
    let mut outage = Outage::begin(&env, 1, PROPERTIES).await.unwrap();
    let node = &outage.cluster.nodes[0];
    let (address, file, directory, data) =
        (node.address.clone(), node.properties_path(), node.directory.clone(), node.data_dir());
    let hand_back = || yakt_command(&directory, &["hand-back", &address, "--to", "4001"]);
    let export = || {
        let file = file.to_str().unwrap();
        yakt_command(&directory, &["export", file, "--controllers", "4001@c1:9093", "-o", "back"])
    };
    let (_, output) = run(&mut hand_back());
    assert!(output.contains("does not follow") && !output.contains("Warning"), "{output}");

    mark_partitions(&mut outage).await;
    let mut refusals = vec![run(&mut hand_back()), run(hand_back().arg("--yes"))];
    let code = printed_code(&refusals[0].1);
    let (_, output) = run(hand_back().args(["--yes", "--confirm", &code]));
    assert!(output.contains("Warning: some") && !output.contains("--confirm"), "{output}");
    outage.cluster.nodes[0].kill();
    refusals.push(run(&mut export()));
    refusals.push(run(export().env(VARIABLE, &code).args(["--confirm", "0000abcd"])));
    refusals.push(run(migration_command(&outage, 0).env(VARIABLE, "")));
    refusals.push(run(migration_command(&outage, 0).env(VARIABLE, "0000abcd")));
    assert_eq!(Vec::from_iter(refusals.iter().map(|it| it.0)), [1, 1, 1, 1, 2, 2]);
    let names = Vec::from_iter((0..50).map(|index| format!("t0-{index}"))).join(", ");
    for (position, (_, output)) in refusals.iter().enumerate() {
        for part in [
            format!("marked as changed:\n  broker 2: {names} and 50 more\nThey"),
            format!("has a second broker:\n  broker 3: {names} and 50 more\nIf"),
            "4. Start the brokers of step 1".to_owned(),
        ] {
            assert!(output.contains(&part), "{output}");
        }
        assert_eq!(printed_code(output), code);
        assert_eq!(output.contains("the code does not match"), [3, 5].contains(&position));
        assert!(!output.contains("is ready for the migration"), "{output}");
    }
    assert!(!directory.join("back").exists() && !data.join("migration").exists());
    outage.restart_controller().await.unwrap();
    outage.cluster.nodes[0].kill();

    let (status, output) = run(export().args(["--confirm", &code]));
    assert!(status == 0 && output.contains("4. Start the brokers of step 1"), "{output}");
    assert!(directory.join("back/4001/meta.properties").exists());
    let (status, output) = run(migration_command(&outage, 0).env(VARIABLE, format!("{code}\n")));
    assert!(status == 0 && output.contains("is migrated to Apache Kafka"), "{output}");
}

#[tokio::test]
async fn all_voters_give_up_if_one_lacks_the_code() {
    let env = environment();
    let mut outage = Outage::begin_with_voters(&env, 3, 1, PROPERTIES).await.unwrap();
    let follower = (outage.cluster.wait_for_leader().await.unwrap() + 1) % 3;
    let [second, third] = [1, 2].map(|distance| (follower + distance) % 3);
    let waiting_voter = start_migration(&mut outage, follower, "");
    wait_for_output(&waiting_voter, &["is ready for the migration"]).await;
    mark_partitions(&mut outage).await;
    let hand_back = ["hand-back", &outage.cluster.nodes[third].address, "--to", "4001"];
    let code = printed_code(&run(&mut yakt_command(env.work_dir(), &hand_back)).1);

    let confirmed_voter = start_migration(&mut outage, second, &code);
    wait_for_output(&confirmed_voter, &["is ready for the migration"]).await;
    let objecting_voter = start_migration(&mut outage, third, "");
    let cause = format!("log of controller {} are not confirmed", outage.cluster.nodes[third].id());
    for (mut process, text) in
        [(waiting_voter, &cause), (confirmed_voter, &cause), (objecting_voter, &code)]
    {
        assert_eq!(process.wait_for_exit(TIMEOUT).await.unwrap().code(), Some(2));
        assert!(process.read_log().unwrap().contains(text), "{}", process.log_tail());
    }
    for voter in 0..3 {
        assert!(!outage.cluster.nodes[voter].data_dir().join("migration").exists());
        outage.cluster.start_node(voter).unwrap();
    }
    // A voter that has only a part of the marks would need another code. One that catches up can get all entries at once,
    // and stores how far they are committed only with later ones.
    for _ in 0..2 {
        wait_until_voters_have_the_log(&mut outage).await;
    }

    for process in &[0, 1, 2].map(|voter| start_migration(&mut outage, voter, &code)) {
        wait_until_migrated(process).await;
    }
}

#[tokio::test]
async fn migration_finishes_without_the_code_after_a_seal() {
    let env = environment();
    let mut outage = Outage::begin_with_voters(&env, 3, 1, PROPERTIES).await.unwrap();
    mark_partitions(&mut outage).await;
    let leader = outage.cluster.wait_for_leader().await.unwrap();
    outage.cluster.nodes.iter_mut().for_each(Controller::kill);
    let sealed_folder = outage.cluster.nodes[(leader + 1) % 3].data_dir().join("migration");
    fs::create_dir(&sealed_folder).unwrap();
    fs::write(sealed_folder.join("to-kafka"), "").unwrap();

    let objecting_voter = start_migration(&mut outage, leader, "");
    wait_for_output(&objecting_voter, &["Waiting: the migration cannot continue"]).await;
    let others = [1, 2].map(|distance| start_migration(&mut outage, (leader + distance) % 3, ""));
    for process in &others {
        wait_until_migrated(process).await;
    }
    let output = wait_until_migrated(&objecting_voter).await;
    assert!(output.contains("the migration finishes with the marked partitions"), "{output}");
}
