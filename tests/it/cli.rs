//! Tests the command line: its output and exit status.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use testkit::node::Node;
use testkit::process::Signal;

use crate::binary::{
    assert_refused, start_node, start_standalone, successful_stdout, temp_directory,
    write_properties, yakt_command,
};
use crate::requests::create_topic_request;

#[test]
fn first_start_writes_local_broker_properties() {
    let directory = temp_directory();
    let root = directory.path().canonicalize().unwrap();
    let existing_file = root.join("broker.properties");
    std::fs::write(&existing_file, "node.id=7").unwrap();
    let args = "run --override listeners=CONTROLLER://127.0.0.1:0 \
                --override yakt.http.listeners=http://127.0.0.1:0";
    let node = start_node(&root, &args.split(' ').collect::<Vec<_>>());
    assert_eq!(node.banner_value("Console"), format!("http://{}/", node.banner_value("HTTP")));
    let file = root.join("yakt-broker/broker.properties");
    assert!(
        node.banner_value("kafka-storage.sh format").contains(&format!(" -c {} ", file.display()))
    );
    let servers = format!("\ncontroller.quorum.bootstrap.servers={}\n", node.banner_value("Kafka"));
    assert!(std::fs::read_to_string(file).unwrap().contains(&servers));
    assert_eq!(std::fs::read_to_string(existing_file).unwrap(), "node.id=7");
}

#[test]
fn node_starts_prints_addresses_and_stops() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let node = start_node(directory.path(), &["run", "node.properties"]);
    let kafka = node.banner_value("Kafka").to_owned();
    assert!(kafka.starts_with("127.0.0.1:") && !kafka.ends_with(":0"), "{kafka}");
    assert!(
        node.banner_value("A first broker needs").contains(&format!("bootstrap.servers={kafka}"))
    );
    let cluster = node.banner_value("YAKt node 1 of cluster").replace(" is up.", "");
    assert_eq!(cluster.len(), 22);
    #[cfg(debug_assertions)]
    assert!(node.banner_value("Build").contains("--release"));
    assert!(!directory.path().join("yakt-broker").exists());

    let second_output =
        yakt_command(directory.path(), &["run", "node.properties"]).output().expect("yakt runs");
    let stderr = String::from_utf8_lossy(&second_output.stderr);
    assert!(
        stderr.starts_with("yakt: data is in use by ") && stderr.lines().count() == 1,
        "{stderr}"
    );
    assert_eq!(second_output.status.code(), Some(1));
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));

    let restarted_node =
        start_node(directory.path(), &["run", "node.properties", "--cluster-id", &cluster]);
    assert!(restarted_node.banner[0].contains(&cluster), "{:?}", restarted_node.banner);
    assert!(
        !restarted_node.banner.concat().contains("kafka-storage"),
        "{:?}",
        restarted_node.banner
    );
    assert_eq!(restarted_node.stop_with_signal(Signal::INT), Some(0));
    assert_refused(
        directory.path(),
        &["run", "node.properties", "--cluster-id", "other"],
        &format!("data belongs to cluster {cluster}, but the cluster id given is other"),
    );
    assert_refused(
        directory.path(),
        &["run", "node.properties", "--override", "node.id=2"],
        "data belongs to node 1, but node.id is 2",
    );
}

#[test]
fn node_that_joins_a_quorum_does_not_advise_to_format_a_broker() {
    let ([with_voters, ..], [_, other_address, _]) = testkit::node::three_voter_configs();
    for config in [with_voters, format!("controller.quorum.bootstrap.servers={other_address}")] {
        let directory = temp_directory();
        write_properties(directory.path(), &config);
        let format = ["format", "-t", "c", "-c", "node.properties", "--no-initial-controllers"];
        successful_stdout(yakt_command(directory.path(), &format).output().unwrap());
        let node = start_node(directory.path(), &["run", "node.properties"]);
        assert!(!node.banner.concat().contains("kafka-storage"), "{:?}", node.banner);
    }
}

#[test]
fn topic_without_any_broker_logs_the_remedy_once() {
    let refusal_count = |has_fenced_broker: bool| {
        let directory = temp_directory();
        let node = start_standalone(directory.path(), "warn", "");
        if has_fenced_broker {
            let body = r#"{"name":"RegisterBrokerRecord","fields":{"brokerId":1,"brokerStatus":"FENCED"}}"#;
            node.http_request("POST", "/register_broker", body);
        }
        for name in ["a", "b"] {
            let response = node.send_request(&create_topic_request(name, 1, 1), 7);
            assert_ne!(response.topics[0].error_code, 0);
        }
        node.stop().matches("because no broker is registered. Start a Kafka broker").count()
    };
    assert_eq!((refusal_count(false), refusal_count(true)), (1, 0));
}

#[test]
fn port_in_use_gives_one_line_error() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let occupied_port = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = occupied_port.local_addr().expect("bound");
    for (key, listener, quorum, prefix) in [
        ("listeners", format!("CONTROLLER://{address}"), address.to_string(), ""),
        (
            "yakt.http.listeners",
            format!("http://{address}"),
            String::new(),
            "yakt.http.listeners: ",
        ),
    ] {
        assert_refused(
            directory.path(),
            &[
                "run",
                "node.properties",
                &format!("--override={key}={listener}"),
                &format!("--override=controller.quorum.bootstrap.servers={quorum}"),
            ],
            &format!(
                "{prefix}cannot listen on {listener}: another process listens there. Stop that process, or configure another port"
            ),
        );
    }
}

#[test]
fn unread_stderr_does_not_block_node() {
    const REQUESTS: usize = 1_000;
    /// ApiVersions of version 0, without a client id.
    const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let mut command = yakt_command(directory.path(), &["run", "node.properties"]);
    command.env("RUST_LOG", "yakt::wire=debug");
    let mut node = Node::from_command(command);
    for _ in 0..REQUESTS {
        // Its end is a line in the log: all of them are more than a pipe holds.
        let mut stream =
            TcpStream::connect(node.banner_value("Kafka")).expect("the listener is up");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
        stream.write_all(&REQUEST).expect("sent");
        let mut response = [0; 8];
        stream.read_exact(&mut response).expect("answered, though nobody reads the log");
        assert_eq!(response[4..], [0, 0, 0, 7]);
    }
    let mut log = node.process.child.stderr.take().expect("piped");
    let reader = std::thread::spawn(move || {
        let mut log_text = String::new();
        log.read_to_string(&mut log_text).map(|_| log_text)
    });
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    let log_text = reader.join().expect("no panic").expect("text");
    assert!(log_text.len() > 1 << 16, "a pipe holds {} bytes", log_text.len());
    let lines = log_text.lines().filter(|line| line.contains("connection closed"));
    assert_eq!(lines.count(), REQUESTS, "what waited is still written");
}

#[test]
fn invalid_configuration_prevents_startup() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let run_yakt = |extra_config: &str| {
        let bad_arg = format!("--override={extra_config}");
        yakt_command(directory.path(), &["run", "node.properties", &bad_arg])
            .output()
            .expect("yakt runs")
    };
    assert_eq!(run_yakt("yakt.http.writes=perhaps").status.code(), Some(1));
    assert_refused(
        directory.path(),
        &["run", "node.properties", "--override", "num.partitions=none"],
        "num.partitions=none: it must be a whole number from 1 to 2147483647",
    );
    assert_refused(
        directory.path(),
        &["run", "missing.properties"],
        "cannot read missing.properties: No such file or directory (os error 2)",
    );
    assert!(!directory.path().join("data").exists(), "nothing is made before all is checked");
    for bad_args in
        [&["run", "--bogus"][..], &["format"], &["export", "-c", "a", "-o", "b"], &["fly"]]
    {
        let output = yakt_command(directory.path(), bad_args).output().expect("yakt runs");
        assert_eq!(output.status.code(), Some(1), "{bad_args:?}");
    }
}

#[test]
fn environment_sets_config_keys() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let mut command = yakt_command(directory.path(), &["run", "node.properties"]);
    let output = command
        .env("KAFKA_NUM_PARTITIONS", "0")
        .env("YAKT_PORT", "tcp://x")
        .output()
        .expect("yakt runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        stderr.trim_end(),
        "yakt: num.partitions=0: it must be a whole number from 1 to 2147483647"
    );
}

#[test]
fn environment_sets_cluster_id() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let run_yakt = |cluster_id: &str, args: &[&str]| {
        let mut command =
            yakt_command(directory.path(), &[&["run", "node.properties"], args].concat());
        command.env("CLUSTER_ID", cluster_id);
        command
    };
    let node = Node::from_command(run_yakt("from-the-environment", &[]));
    assert_eq!(node.banner_value("YAKt node 1 of cluster"), "from-the-environment is up.");
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    for (cluster_id, args, expected_id) in
        [("other", &[][..], "other"), ("from-the-environment", &["--cluster-id=own"], "own")]
    {
        let output = run_yakt(cluster_id, args).output().expect("yakt runs");
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).trim_end(),
            format!(
                "yakt: data belongs to cluster from-the-environment, but the cluster id given is {expected_id}"
            )
        );
    }
}

#[test]
fn help_lists_commands_and_keys() {
    let directory = temp_directory();
    let help = |args: &[&str]| {
        successful_stdout(yakt_command(directory.path(), args).output().expect("yakt runs"))
    };
    for command in ["run", "format", "random-uuid", "info", "export", "accept-loss"] {
        assert!(help(&["--help"]).contains(&format!("  {command} ")), "{command}");
    }
    let run_help = help(&["run", "--help"]);
    assert!(run_help.contains("yakt.http.listeners (YAKT_HTTP_LISTENERS)"), "{run_help}");
    assert!(help(&["--version"]).starts_with("yakt "));
    assert_eq!(help(&["random-uuid"]).trim_end().len(), 22);
}

/// If the system enables huge pages for all processes, an idle node would use more than twice the memory.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn node_disables_huge_pages() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let node = start_node(directory.path(), &["run", "node.properties"]);
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.process.id()));
    let status = status.expect("it runs");
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}

#[test]
fn directory_with_log_is_not_formatted() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let node = start_node(directory.path(), &["run", "node.properties"]);
    node.wait_until_ready();
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    let meta = directory.path().join("data/meta.properties");
    std::fs::remove_file(&meta).expect("it is there");
    let format = ["format", "-t", "other", "-c", "node.properties", "--standalone"];
    let errors = [&["run", "node.properties"][..], &format].map(|args| {
        let output = yakt_command(directory.path(), args).output().expect("yakt runs");
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).expect("text")
    });
    assert_eq!(errors[0], errors[1]);
    assert!(!meta.exists());

    // What it says is enough to write the file again.
    let (_, lines) = errors[0].split_once("with the lines ").expect("it knows them");
    let (lines, _) = lines.split_once(" and cluster.id=").expect("they end with the cluster");
    let text = format!("{}\ncluster.id=other\n", lines.replace(", ", "\n"));
    std::fs::write(&meta, text).expect("written");
    let node = start_node(directory.path(), &["run", "node.properties"]);
    assert_eq!(node.banner_value("YAKt node 1 of cluster"), "other is up.");
    node.wait_until_ready();
}

#[test]
fn format_of_formatted_directory_warns_of_ignored_options() {
    for (options, has_warning) in [
        ("", false),
        ("--release-version 4.0", true),
        ("--feature group.version=1", true),
        ("--add-scram SCRAM-SHA-512=[name=a,password=b]", true),
    ] {
        let directory = temp_directory();
        write_properties(directory.path(), "");
        let format = |options: &str| {
            let command = format!("format -t cluster -c node.properties --standalone {options}");
            let args: Vec<&str> = command.split_whitespace().collect();
            successful_stdout(yakt_command(directory.path(), &args).output().expect("yakt runs"))
        };
        format("--ignore-formatted");
        let output = format(options);
        assert!(output.contains("was formatted by a start and holds no log yet"), "{output}");
        assert_eq!(output.contains("have no effect"), has_warning, "{options}: {output}");
    }
}

#[test]
fn accept_loss_restarts_controller_without_quorum_state() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let start = || {
        let node = start_node(directory.path(), &["run", "node.properties"]);
        node.wait_until_ready();
        assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    };
    start();
    std::fs::remove_file(directory.path().join("data/quorum-state")).expect("it is there");
    let output =
        yakt_command(directory.path(), &["run", "node.properties"]).output().expect("yakt runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.trim_end().ends_with("See docs/lost-controller.md."), "{stderr}");
    let accept = yakt_command(directory.path(), &["accept-loss", "-c", "node.properties"]).output();
    let stdout = successful_stdout(accept.expect("yakt runs"));
    assert!(stdout.starts_with("Node 1 continues with its log"), "{stdout}");
    start();
}

#[test]
fn stopped_node_exports_log_and_snapshot() {
    let directory = temp_directory();
    write_properties(directory.path(), "");
    let export = |kind| {
        yakt_command(directory.path(), &["export", kind, "-c", "node.properties", "-o", "out"])
            .output()
    };
    assert_refused(
        directory.path(),
        &["export", "--log", "-c", "node.properties", "-o", "out"],
        "data is not formatted for node 1",
    );
    let node = start_node(directory.path(), &["run", "node.properties"]);
    node.wait_until_ready();
    assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    let log = successful_stdout(export("--log").expect("yakt runs"));
    assert_eq!(log, "out/00000000000000000000.log\n");
    let snapshot = successful_stdout(export("--snapshot").expect("yakt runs"));
    assert!(snapshot.starts_with("out/0000") && snapshot.ends_with(".checkpoint\n"), "{snapshot}");
    assert_eq!(export("--log").expect("yakt runs").status.code(), Some(1), "the file is there");

    // A log that is lost is not replaced by an empty one: the node must notice.
    let store = directory.path().join("data/raft");
    std::fs::remove_dir_all(&store).expect("it is there");
    let output = export("--snapshot").expect("yakt runs");
    assert!(String::from_utf8_lossy(&output.stderr).contains("data holds no log"));
    assert!(!store.exists());
}
