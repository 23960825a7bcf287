//! Real nodes are repaired by the remedies that their status gives, for the causes that the simulation does not have.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{BrokerRegistrationRequest, MetadataRequest};
use rustix::process::Signal;
use serde_json::{Value, json};
use testkit::node::{CLUSTER, Node, encode_request, three_voter_configs};
use testkit::ports::free_address;
use yakt::internals::format::bootstrap_checkpoint::{BOOTSTRAP_FILE, bootstrap, read_beginning};
use yakt_core::base::ids::Uuid;
use yakt_core::records::ConfigRecord;

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::requests::{TOPIC, broker_registration, create_topic_request, set_config_request};

const LONG_SESSIONS: &str = "broker.session.timeout.ms=600000\nyakt.crash.detection.enable=false\n";

pub(crate) fn wait_for_remedy(node: &Node, action: &str, targets: &[i32]) -> Value {
    loop {
        node.wait_for_response_text(
            "/v1/health",
            &format!(r#""action":"{action}","targets":{}"#, json!(targets)),
        );
        let health = node.get_json("/v1/health");
        if let Some(remedy) =
            health["remedies"].as_array().unwrap().iter().find(|it| it["action"] == action)
        {
            return remedy.clone();
        }
    }
}

fn wait_until_healthy(node: &Node) {
    node.wait_for_response_text("/v1/health", r#""status":"healthy""#);
}

fn output_of(directory: &Path, command: &str) -> String {
    let words: Vec<_> = command.strip_prefix("yakt ").unwrap().split(' ').collect();
    let output = yakt_command(directory, &words).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn registration(cluster: &str) -> BrokerRegistrationRequest {
    broker_registration(1, cluster, Uuid::from_u128(1))
}

/// The keys of a listener on which the user `node` logs in with this password.
fn login_keys(listener: &str, password: &str) -> String {
    format!(
        "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.{listener}.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"node\" password=\"{password}\" user_node=\"{password}\";\n"
    )
}

#[test]
#[ignore = "it takes long"]
fn status_and_doctor_name_what_is_wrong_with_running_voters() {
    let (roots, (configs, _)) = ([(); 4].map(|()| temp_directory()), three_voter_configs());
    let start_in = |root: usize, index: usize, lines: &str| {
        let protocol = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n";
        let text = [&configs[index], protocol, &login_keys("controller", "right"), lines].concat();
        Node::spawn(Path::new(YAKT), roots[root].path(), "info", &text)
            .with_token(roots[root].path())
    };
    let start = |index, lines: &str| start_in(index, index, lines);
    let assert_both_say = |index: usize, text: &str| {
        for command in ["yakt status node.properties", "yakt doctor node.properties"] {
            let output = output_of(roots[index].path(), command);
            assert!(output.contains(text), "{output}");
        }
    };
    let [first, second, third] =
        [start(0, ""), start(1, ""), start(2, "default.replication.factor=3")];
    wait_until_healthy(&first);
    assert_both_say(2, "default.replication.factor: controllers 1, 2 have 1; controller 3 has 3");

    [second, third].into_iter().for_each(Node::kill);
    let data = |index: usize, name| roots[index].path().join(name);
    let empty_nodes = [1, 2].map(|index| {
        // A node refuses to start beside its own directory.
        fs::create_dir_all(data(3, "disks/unmounted")).unwrap();
        fs::rename(data(index, "data"), data(3, "disks/unmounted").join(index.to_string()))
            .unwrap();
        start(index, "")
    });
    wait_for_remedy(&first, "mount_controller_disks", &[2, 3]);
    wait_for_remedy(&first, "recover_quorum", &[]);
    wait_for_remedy(&empty_nodes[1], "ask_controller", &[1]);
    assert_both_say(2, "Controllers 2, 3 run on an empty or another data directory");
    wait_until(|| data(2, "data/log-seen-at").exists());
    empty_nodes.into_iter().for_each(Node::kill);
    let output = output_of(roots[2].path(), "yakt doctor node.properties");
    assert!(output.contains("WARN   log: it is empty, and another controller has"), "{output}");
    for index in [1, 2] {
        fs::remove_dir_all(data(index, "data")).unwrap();
        fs::rename(data(3, "disks/unmounted").join(index.to_string()), data(index, "data"))
            .unwrap();
    }

    let other_node = start_in(
        3,
        1,
        &format!(
            "node.id=7\ncontroller.quorum.auto.join.enable=true\ncontroller.quorum.voters=\ncontroller.quorum.bootstrap.servers={}",
            free_address()
        ),
    );
    let third = start(2, &login_keys("controller", "wrong"));
    wait_for_remedy(&first, "correct_controller_identity", &[2]);
    let command = wait_for_remedy(&first, "correct_controller_login", &[3])["command"].clone();
    let output =
        output_of(roots[2].path(), &command.as_str().unwrap().replace("FILE", "node.properties"));
    assert!(output.contains("ERROR") && output.contains("password"), "{output}");
    [other_node, third].into_iter().for_each(Node::kill);
    let _nodes = [start(1, ""), start(2, "")];
    wait_until_healthy(&first);
}

/// The others log in to the third node, so it follows their leader.
#[test]
fn refused_login_at_a_running_voter_is_not_reported_as_a_wrong_address() {
    let (roots, (configs, _)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let start = |index: usize, own_password: &str| {
        let protocol = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n";
        let keys = login_keys("controller", "right")
            .replace("password=\"right\"", &format!("password=\"{own_password}\""));
        let text = [&configs[index], protocol, &keys].concat();
        let root = roots[index].path();
        Node::spawn(Path::new(YAKT), root, "info", &text).with_token(root)
    };
    let [first, _second, third] = [0, 1, 2].map(|index| start(index, "right"));
    wait_until_healthy(&first);
    third.stop();
    let third = start(2, "wrong");
    third.wait_for_log("this node cannot log in to a running voter");
    let command = wait_for_remedy(&third, "correct_controller_login", &[3])["command"].clone();
    let health = third.http_get("/v1/health");
    assert!(
        health.contains("failed_controller_logins") && !health.contains("unreachable_addresses"),
        "{health}"
    );
    let output =
        output_of(roots[2].path(), &command.as_str().unwrap().replace("FILE", "node.properties"));
    assert!(output.contains("ERROR") && output.contains("password"), "{output}");
    third.stop();
    wait_until_healthy(&start(2, "right"));
}

#[test]
fn new_quorum_names_the_missing_voter_and_the_lists_that_differ() {
    let (roots, (configs, addresses)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let start = |index: usize, lines: &str| {
        Node::spawn(Path::new(YAKT), roots[index].path(), "info", lines)
    };
    let output = |command| output_of(roots[0].path(), &format!("yakt {command} node.properties"));
    let [first, _second] = [0, 1].map(|index| start(index, &configs[index]));
    wait_for_remedy(&first, "start_controllers", &[3]);
    wait_until(|| output("status").contains("A new quorum waits for controller 3."));
    let text = output("status") + &output("doctor");
    assert!(["stop it", "recover", "TLS"].iter().all(|it| !text.contains(it)), "{text}");

    let other_spelling = addresses[0].replace("127.0.0.1", "localhost");
    let third = start(2, &configs[2].replace(&addresses[0], &other_spelling));
    let text = wait_for_remedy(&first, "correct_voters", &[3])["text"].to_string();
    assert!(text.contains(&format!("Controller 3 has 1@{other_spelling},")), "{text}");
    assert!(text.contains(&format!(" 1@{},", addresses[0])), "{text}");
    third.stop();
    let _third = start(2, &configs[2]);
    wait_until_healthy(&first);
}

#[test]
#[ignore = "it takes long"]
fn controller_that_has_moved_alone_with_the_final_file_is_not_called_down() {
    let (roots, (configs, addresses)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let (final_configs, final_addresses) = three_voter_configs();
    let start = |index: usize, lines: &str| {
        Node::spawn(Path::new(YAKT), roots[index].path(), "info", lines)
    };
    let output = |command| output_of(roots[0].path(), &format!("yakt {command} node.properties"));
    let [first, second, _third] = [0, 1, 2].map(|index| start(index, &configs[index]));
    wait_until_healthy(&first);
    first.stop();
    let present_voters = format!("2@{},3@{}", addresses[1], addresses[2]);
    let warning =
        format!("this node keeps away from the voters {present_voters} of its metadata log");
    assert!(!output("doctor").contains("keeps away"));
    fs::write(
        roots[0].path().join("node.properties"),
        format!("log.dirs=data\n{}", final_configs[0]),
    )
    .unwrap();
    let text = output("doctor");
    assert!(text.contains(&format!("WARN   quorum: {warning}")), "{text}");

    // The second start has the former addresses from their file.
    for _ in 0..2 {
        let moved = start(0, &final_configs[0]);
        moved.wait_for_log(&format!("no leader was found: {warning}"));
        moved.wait_for_log("Kafka Server started");
        let remedy = wait_for_remedy(&moved, "correct_moved_controller", &[1]);
        assert!(
            remedy["text"].to_string().contains(&present_voters.replace(',', ", ")),
            "{remedy}"
        );
        wait_for_remedy(&second, "start_controllers", &[1]);
        for command in ["status", "status --verbose", "doctor"] {
            let text = output(command).split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(
                text.contains("Controller 1 runs, but keeps away from the addresses"),
                "{text}"
            );
            assert!(!text.contains("Start controller") && !text.contains("remove"), "{text}");
        }
        moved.stop();
    }

    wait_until_healthy(&start(0, &configs[0].replace(&addresses[0], &final_addresses[0])));
}

#[test]
fn broker_that_has_not_registered_since_a_move_is_named_also_after_a_restart() {
    let (root, addresses) = (temp_directory(), [free_address(), free_address()]);
    let start = |address: &str| {
        let keys =
            format!("listeners=CONTROLLER://{address}\ncontroller.quorum.voters=3000@{address}");
        start_standalone(root.path(), "info", &keys)
    };
    let node = start(&addresses[0]);
    node.send_request(&registration(CLUSTER), 4);
    node.stop();
    let node = start(&addresses[0]);
    wait_for_remedy(&node, "check_brokers", &[1]);
    node.stop();
    for _ in 0..2 {
        let node = start(&addresses[1]);
        let text = wait_for_remedy(&node, "set_bootstrap_servers", &[1])["text"].to_string();
        assert!(
            text.contains(&format!("bootstrap.servers={} on broker 1", addresses[1])),
            "{text}"
        );
        node.stop();
    }
}

#[test]
fn controller_without_a_vote_is_a_note_until_it_is_added() {
    let (roots, addresses) = ([(); 2].map(|()| temp_directory()), [free_address(), free_address()]);
    let run = |index: usize, command: &str| {
        let words: Vec<_> = command.split(' ').collect();
        successful_stdout(yakt_command(roots[index].path(), &words).output().unwrap())
    };
    let nodes = [(0, "--standalone"), (1, "--no-initial-controllers")].map(|(id, option)| {
        let lines = format!(
            "process.roles=controller\nnode.id={id}\nlisteners=CONTROLLER://{}\n\
             controller.quorum.bootstrap.servers={}\nlog.dirs=data\n",
            addresses[id], addresses[0]
        );
        fs::write(roots[id].path().join("first.properties"), &lines).unwrap();
        run(id, &format!("format -c first.properties -t {CLUSTER} {option}"));
        Node::spawn(Path::new(YAKT), roots[id].path(), "info", &lines)
    });
    nodes[1].wait_for_response_text("/metrics", "\nyakt_controllers_without_vote 1\n");
    for command in ["status node.properties", "doctor node.properties"] {
        let text = run(1, command);
        assert!(text.contains("Controller 1 runs without a vote"), "{text}");
        assert!(text.contains("`yakt add-controller FILE`"), "{text}");
    }
    run(1, "add-controller node.properties --yes");
    assert!(!run(1, "status node.properties --wait 1m").contains("without a vote"));
}

#[test]
fn broker_with_the_wrong_protocol_is_not_called_down() {
    let (root, [open, secured]) = (temp_directory(), [free_address(), free_address()]);
    let keys = format!(
        "{LONG_SESSIONS}listeners=CONTROLLER://{open},SECURED://{secured}\ncontroller.listener.names=CONTROLLER,SECURED\n\
         controller.quorum.bootstrap.servers={open}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,SECURED:SASL_PLAINTEXT\n{}",
        login_keys("secured", "right")
    );
    let node = start_standalone(root.path(), "info", &keys);
    node.send_request(&registration(CLUSTER), 4);
    wait_for_remedy(&node, "check_brokers", &[1]);
    let frame = encode_request(&MetadataRequest::default(), 12);
    let mut socket = std::net::TcpStream::connect(&secured).unwrap();
    std::io::Write::write_all(
        &mut socket,
        &[&(frame.len() as u32).to_be_bytes()[..], &frame].concat(),
    )
    .unwrap();
    wait_for_remedy(&node, "correct_broker_login", &[1]);
    assert_eq!(node.get_json("/v1/health")["problems"][0]["summary"], "1 broker is fenced");
    node.start_broker(&registration(CLUSTER));
    wait_until_healthy(&node);
}

#[test]
fn refused_registration_and_blocked_moves_end_with_their_remedies() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    node.start_broker(&registration(CLUSTER));
    node.send_request(&create_topic_request("t", 1, 1), 7);
    node.http_request("POST", "/v1/brokers/1/decommission?force=true", "");
    let command = wait_for_remedy(&node, "show_moves", &[])["command"].clone();
    let output =
        output_of(root.path(), &format!("{} {}", command.as_str().unwrap(), node.kafka_address()));
    assert!(output.contains("blocked"), "{output}");

    let request = broker_registration(2, CLUSTER, Uuid::from_u128(2));
    assert_ne!(
        node.send_request(&request.clone().with_cluster_id("other".into()), 4).error_code,
        0
    );
    wait_for_remedy(&node, "correct_registration", &[2]);
    assert_eq!(node.send_request(&request, 4).error_code, 0);
    assert!(!node.http_get("/v1/health").contains("refused_brokers"));
}

/// Returns the lines of the node's file.
fn format_for_kafka_3_9(root: &Path) -> String {
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{0}\ncontroller.quorum.bootstrap.servers={0}\nlog.dirs=data\n",
        free_address()
    );
    fs::write(root.join("first.properties"), &lines).unwrap();
    let format = [
        "format",
        "-c",
        "first.properties",
        "-t",
        CLUSTER,
        "--standalone",
        "--release-version",
        "3.9",
    ];
    successful_stdout(yakt_command(root, &format).output().unwrap());
    lines
}

#[test]
fn raised_segment_bytes_no_longer_block_the_upgrade() {
    let root = temp_directory();
    let lines = format_for_kafka_3_9(root.path());
    let node = start_standalone(root.path(), "info", &(lines + LONG_SESSIONS));
    let mut old_broker = registration(CLUSTER);
    old_broker
        .features
        .iter_mut()
        .filter(|it| &*it.name == "metadata.version")
        .for_each(|it| it.max_supported_version = 21);
    node.start_broker(&old_broker);
    node.send_request(&create_topic_request("t", 1, 1), 7);
    let set = |bytes| node.send_request(&set_config_request(TOPIC, "t", "segment.bytes", bytes), 1);
    set("10000");
    assert!(
        wait_for_remedy(&node, "raise_segment_bytes", &[])["text"]
            .as_str()
            .unwrap()
            .contains("1048576")
    );
    set("1048576");
    assert!(!node.http_get("/v1/health").contains("topics_block_upgrade"));
}

#[test]
fn unreadable_policy_is_explained_and_replaced() {
    let root = temp_directory();
    let (lines, data) = (format_for_kafka_3_9(root.path()), root.path().join("data"));
    // No request can store such an entry. Apache's controller or a later release can.
    let mut records = read_beginning(&data).unwrap().records.unwrap();
    let (name, value) = ("yakt.policy.a.partitions".into(), Some("many".into()));
    records
        .push(ConfigRecord { resource_type: 4, resource_name: String::new(), name, value }.into());
    fs::write(data.join(BOOTSTRAP_FILE), bootstrap(&records, 21, 0).unwrap()).unwrap();
    let node = start_standalone(root.path(), "info", &lines);
    let remedy = wait_for_remedy(&node, "correct_policy", &[]);
    let command = format!("{} {}", remedy["command"].as_str().unwrap(), node.kafka_address());
    let output = output_of(root.path(), &command);
    assert!(output.contains("The entry a.partitions is not enforced"), "{output}");
    fs::write(root.path().join("rules"), "a.partitions=..2\n").unwrap();
    output_of(root.path(), &format!("{command} --file rules --yes"));
    wait_until_healthy(&node);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the length of the pause is the fault")]
#[ignore = "it takes long"]
fn raised_timeouts_outlast_the_pauses_of_leaders() {
    let (roots, (configs, _)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let start = |index: usize, timeout_ms: u32| {
        let lines = format!(
            "{}controller.quorum.election.timeout.ms={timeout_ms}\ncontroller.quorum.fetch.timeout.ms={}\n",
            configs[index],
            timeout_ms.max(2_000)
        );
        Node::spawn(Path::new(YAKT), roots[index].path(), "info", &lines)
    };
    let leader_at =
        |node: &Node| node.get_json("/v1/quorum")["leader"].as_u64().filter(|id| *id > 0);
    // Returns whether the leader was replaced during its pause.
    let pause_leader = |nodes: &[Node]| {
        nodes.iter().for_each(Node::wait_until_ready);
        let Some(id) = leader_at(&nodes[0]) else { return true };
        let (leader, follower) = (&nodes[id as usize - 1], &nodes[id as usize % 3]);
        leader.process.send_signal(Signal::STOP).unwrap();
        std::thread::sleep(Duration::from_secs(2));
        leader.process.send_signal(Signal::CONT).unwrap();
        leader_at(follower) != Some(id)
    };
    let mut nodes = Vec::from([0, 1, 2].map(|index| start(index, 500)));
    wait_until(|| {
        pause_leader(&nodes) && nodes[0].http_get("/v1/health").contains("frequent_elections")
    });
    wait_for_remedy(&nodes[0], "check_controller_pauses", &[]);
    for index in 0..3 {
        nodes.remove(index).stop();
        nodes.insert(index, start(index, 10_000));
        nodes.iter().for_each(Node::wait_until_ready);
    }
    wait_until_healthy(&nodes[0]);
    assert!(!pause_leader(&nodes));
}

#[track_caller]
#[expect(clippy::disallowed_methods, reason = "it polls other processes")]
pub(crate) fn wait_until(mut condition: impl FnMut() -> bool) {
    let started_at = Instant::now();
    while !condition() {
        assert!(started_at.elapsed() < Duration::from_secs(180), "the condition stays false");
        std::thread::sleep(Duration::from_millis(100));
    }
}
